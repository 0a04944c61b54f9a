//! Watches a directory with inotify. A wait ends on a file change, a change to the mount table, a
//! deadline or a stop request, whichever comes first.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent, WatchDescriptor};

use super::clock;

/// Maximum number of reads from the inotify queue before the collected directory changes are
/// returned.
const MANIFEST_CHANGE_READS: usize = 64;

const NEW_ENTRY: AddWatchFlags = AddWatchFlags::IN_CREATE.union(AddWatchFlags::IN_MOVED_TO);
const REMOVED: AddWatchFlags = AddWatchFlags::IN_DELETE.union(AddWatchFlags::IN_MOVED_FROM);
const CONTENTS: AddWatchFlags =
    AddWatchFlags::IN_MODIFY.union(AddWatchFlags::IN_ATTRIB).union(AddWatchFlags::IN_CLOSE_WRITE);
const SELF_REMOVED: AddWatchFlags =
    AddWatchFlags::IN_DELETE_SELF.union(AddWatchFlags::IN_MOVE_SELF);
/// Adds to the events of an existing inotify watch on the same inode instead of replacing them.
const MASK_ADD: AddWatchFlags = AddWatchFlags::from_bits_retain(libc::IN_MASK_ADD);

/// An inotify watch on one directory at a time, which can also report changes to individual files
/// elsewhere and to the mount table.
#[derive(Debug)]
pub struct DirectoryWatch {
    /// The inotify instance, or `None` if the system could not provide one.
    inotify: Option<Inotify>,
    watched: Option<WatchDescriptor>,
    /// The files passed to `watch_files`, keyed by the inotify watch on the file itself or on one
    /// of its parent directories.
    files: BTreeMap<WatchDescriptor, Vec<WatchedFile>>,
    /// The open `/proc/self/mountinfo`, which signals `POLLPRI` when the mount table changes.
    mounts: Option<File>,
    stop: PipeReader,
}

/// A file whose changes an inotify watch reports.
#[derive(Debug)]
struct WatchedFile {
    path: String,
    /// If the watch is on a parent directory, the name of the next path component toward the file.
    entry: Option<OsString>,
}

/// The reason why [`DirectoryWatch::wait`] returned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WakeReason {
    /// The directory watch was asked to stop: another thread dropped its stop handle.
    Stopped,
    /// The deadline passed without any change in the watched directory.
    TimedOut,
    /// Files in the watched directory changed.
    Changed(Vec<Change>),
    /// A file system was mounted or unmounted, anywhere in the mount table.
    MountsChanged,
}

/// One change in a watched directory. The variants carry the name of the affected file, or its
/// whole path if it was passed to [`DirectoryWatch::watch_files`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// A process wrote to a file in the watched directory and may still be writing.
    Written(String),
    /// A process closed a file in the watched directory that it had open for writing.
    Closed(String),
    /// A file was renamed to this name in the watched directory. It may still be open for writing.
    RenamedTo(String),
    /// A file in the watched directory was deleted or renamed to another name.
    Removed(String),
    /// A file in the watched directory was created, or its attributes changed.
    Other(String),
    /// The inotify event queue overflowed or the watched directory itself changed, so any file in
    /// it may have changed.
    Unknown,
}

impl DirectoryWatch {
    /// Creates a directory watch and a stop handle. Dropping the handle makes current and future
    /// waits return [`WakeReason::Stopped`]. Fails if the pipe behind the handle cannot be created.
    pub fn new() -> io::Result<(Self, PipeWriter)> {
        let (stop, stopper) = io::pipe()?;
        // Without inotify, the caller polls the directory periodically, which is slower but just as
        // reliable.
        let flags = InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC;
        let inotify = Inotify::init(flags).ok();
        let mounts = File::open("/proc/self/mountinfo").ok();
        Ok((Self { inotify, watched: None, files: BTreeMap::new(), mounts, stop }, stopper))
    }

    /// Returns whether both directory changes and mount changes are being reported, so that the
    /// caller does not have to poll for either.
    pub fn is_watching(&self) -> bool {
        self.watched.is_some() && self.mounts.is_some()
    }

    /// Watches the open `directory` for all file changes, replacing any previous watch. Costs one
    /// system call if the directory is already watched.
    pub fn watch(&mut self, directory: &File) {
        self.watch_for(directory, NEW_ENTRY | CONTENTS | REMOVED);
    }

    /// Also watches the files at the absolute `paths`, which need not exist, replacing any previous
    /// set. Writes to other files in their directories cause no wake-up. Call this again after a
    /// file was created or replaced. Returns false if a file cannot be watched.
    pub fn watch_files(&mut self, paths: &BTreeSet<PathBuf>) -> bool {
        let Some(inotify) = &self.inotify else { return paths.is_empty() };
        let previous = std::mem::take(&mut self.files);
        let mut is_complete = true;
        for path in paths {
            let mut add = |target: &Path, flags: AddWatchFlags, entry: Option<&OsStr>| {
                let watch = inotify.add_watch(target, flags | SELF_REMOVED | MASK_ADD)?;
                let (path, entry) = (path.display().to_string(), entry.map(OsStr::to_owned));
                self.files.entry(watch).or_default().push(WatchedFile { path, entry });
                Ok::<(), Errno>(())
            };
            // Watch the nearest existing directory on the path for the creation, replacement or
            // removal of the entry that leads to the file.
            let flags = NEW_ENTRY | REMOVED | AddWatchFlags::IN_ONLYDIR;
            let directory = path
                .ancestors()
                .filter_map(|entry| Some(add(entry.parent()?, flags, entry.file_name())))
                .find(|result| !matches!(result, Err(Errno::ENOENT | Errno::ENOTDIR)));
            is_complete &= directory == Some(Ok(()));
            is_complete &= !path.is_file() || add(path, CONTENTS, None).is_ok();
        }
        for old in previous.into_keys() {
            if !self.files.contains_key(&old) && self.watched != Some(old) {
                // Removing the inotify watch fails harmlessly if its file has been deleted.
                let _ = inotify.rm_watch(old);
            }
        }
        is_complete
    }

    /// Watches `directory` only for newly created or moved-in entries, replacing any previous
    /// watch.
    pub fn watch_for_new_entries(&mut self, directory: &File) {
        self.watch_for(directory, NEW_ENTRY);
    }

    /// Stops watching the directory. Changes to the mount table are still reported.
    pub fn unwatch(&mut self) {
        if let Some((inotify, old)) = self.inotify.as_ref().zip(self.watched.take()) {
            // Removing the inotify watch fails harmlessly if its directory has been deleted.
            let _ = inotify.rm_watch(old);
        }
    }

    fn watch_for(&mut self, directory: &File, flags: AddWatchFlags) {
        let Some(inotify) = &self.inotify else { return };
        // Add the inotify watch through the directory's open descriptor, so that the right
        // directory is watched even if its path has since been moved or replaced.
        let path = format!("/proc/self/fd/{}", directory.as_raw_fd());
        let watched = inotify.add_watch(path.as_str(), flags | SELF_REMOVED).ok();
        if let Some(old) = self.watched.filter(|old| watched != Some(*old)) {
            // Removing the previous inotify watch fails harmlessly if its directory has been
            // deleted.
            let _ = inotify.rm_watch(old);
        }
        self.watched = watched;
    }

    /// Waits for a directory change or a stop request, at most until `deadline_ms` on the boot
    /// clock. Changes to the mount table end the wait only if `include_mounts` is true. Fails if
    /// `poll` fails.
    pub fn wait(&self, deadline_ms: u64, include_mounts: bool) -> io::Result<WakeReason> {
        loop {
            let remaining_ms = deadline_ms.saturating_sub(clock::boot_ms());
            let timeout = PollTimeout::try_from(remaining_ms).unwrap_or(PollTimeout::MAX);
            let mounts = self.mounts.as_ref().filter(|_| include_mounts);
            let mut poll_fds = vec![PollFd::new(self.stop.as_fd(), PollFlags::POLLIN)];
            poll_fds
                .extend(self.inotify.iter().map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLIN)));
            poll_fds.extend(mounts.map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLPRI)));
            match poll(&mut poll_fds, timeout) {
                Err(Errno::EINTR) => continue,
                result => result?,
            };
            let mut ready = poll_fds.iter().map(|fd| fd.any().unwrap_or(true));
            if ready.next() == Some(true) {
                return Ok(WakeReason::Stopped);
            }
            if self.inotify.is_some() && ready.next() == Some(true) {
                let changes = self.changes();
                if !changes.is_empty() {
                    return Ok(WakeReason::Changed(changes));
                }
            }
            if ready.next() == Some(true) {
                return Ok(WakeReason::MountsChanged);
            }
            if clock::boot_ms() >= deadline_ms {
                return Ok(WakeReason::TimedOut);
            }
        }
    }

    /// Reads the pending inotify events. The number of reads is bounded, because another process
    /// may be writing to the directory continuously.
    fn changes(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        let Some(inotify) = &self.inotify else { return changes };
        for _ in 0..MANIFEST_CHANGE_READS {
            match inotify.read_events() {
                Ok(events) => {
                    for event in events {
                        changes.extend(self.file_changes(&event));
                        changes.extend(self.change(event));
                    }
                }
                Err(Errno::EINTR) => {}
                Err(_) => break,
            }
        }
        changes.dedup();
        changes
    }

    /// Converts an inotify event to a [`Change`]. Returns `None` for an event from a directory that
    /// is no longer watched.
    fn change(&self, event: InotifyEvent) -> Option<Change> {
        let mask = event.mask;
        if mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
            return Some(Change::Unknown);
        }
        if self.watched != Some(event.wd) {
            return None;
        }
        let Some(name) = event.name.and_then(|name| name.into_string().ok()) else {
            return Some(Change::Unknown);
        };
        Some(classify(mask, name))
    }

    /// Converts an inotify event to changes of the files that were passed to `watch_files`.
    fn file_changes(&self, event: &InotifyEvent) -> Vec<Change> {
        let files = self.files.get(&event.wd).into_iter().flatten();
        let affected = files.filter(|file| event.name.is_none() || event.name == file.entry);
        affected.map(|file| classify(event.mask, file.path.clone())).collect()
    }
}

fn classify(mask: AddWatchFlags, name: String) -> Change {
    if mask.intersects(REMOVED | SELF_REMOVED) {
        Change::Removed(name)
    } else if mask.contains(AddWatchFlags::IN_MOVED_TO) {
        Change::RenamedTo(name)
    } else if mask.contains(AddWatchFlags::IN_CLOSE_WRITE) {
        Change::Closed(name)
    } else if mask.contains(AddWatchFlags::IN_MODIFY) {
        Change::Written(name)
    } else {
        Change::Other(name)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::Command;

    use super::*;

    /// Collects the reported changes until the watched directory has been quiet for 100 ms.
    fn collect_changes(watch: &DirectoryWatch) -> Vec<Change> {
        let mut all = Vec::new();
        while let WakeReason::Changed(changes) = watch.wait(clock::boot_ms() + 100, false).unwrap()
        {
            all.extend(changes);
        }
        all.dedup();
        all
    }

    #[test]
    fn distinguishes_write_close_and_rename() {
        let directory = tempfile::tempdir().unwrap();
        let (mut watch, _stop) = DirectoryWatch::new().unwrap();
        watch.watch(&File::open(directory.path()).unwrap());
        let a = || "a".to_owned();
        let mut file = File::create(directory.path().join("a")).unwrap();
        file.write_all(b"1").unwrap();
        assert_eq!(collect_changes(&watch), [Change::Other(a()), Change::Written(a())]);
        drop(file);
        assert_eq!(collect_changes(&watch), [Change::Closed(a())]);
        std::fs::rename(directory.path().join("a"), directory.path().join("b")).unwrap();
        assert_eq!(
            collect_changes(&watch),
            [Change::Removed(a()), Change::RenamedTo("b".to_owned())]
        );
    }

    #[test]
    fn new_watch_replaces_previous_directory() {
        let (first, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (mut watch, _stop) = DirectoryWatch::new().unwrap();
        watch.watch(&File::open(first.path()).unwrap());
        watch.watch(&File::open(two.path()).unwrap());
        File::create(first.path().join("a")).unwrap();
        assert_eq!(collect_changes(&watch), []);
        File::create(two.path().join("b")).unwrap();
        let b = "b".to_owned();
        assert_eq!(collect_changes(&watch), [Change::Other(b.clone()), Change::Closed(b)]);
    }

    #[test]
    fn watch_for_new_entries_ignores_writes_and_removals() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let mut file = File::create(path("a")).unwrap();
        let (mut watch, _stop) = DirectoryWatch::new().unwrap();
        watch.watch_for_new_entries(&File::open(directory.path()).unwrap());
        file.write_all(b"1").unwrap();
        drop(file);
        std::fs::remove_file(path("a")).unwrap();
        assert_eq!(collect_changes(&watch), []);
        std::fs::create_dir(path("b")).unwrap();
        assert_eq!(collect_changes(&watch), [Change::Other("b".to_owned())]);
        watch.unwatch();
        std::fs::create_dir(path("c")).unwrap();
        assert_eq!((collect_changes(&watch), watch.is_watching()), (vec![], false));
    }

    #[test]
    #[ignore = "test.sh system"]
    fn reports_mount_changes_only_when_requested() {
        let directory = tempfile::tempdir().unwrap();
        let (watch, _stop) = DirectoryWatch::new().unwrap();
        let run = |args: &[&str]| {
            let done = Command::new(args[0]).args(&args[1..]).arg(directory.path()).output();
            done.is_ok_and(|output| output.status.success())
        };
        assert!(run(&["mount", "-t", "tmpfs", "none"]));
        // Other processes may mount file systems at the same time, so the test only checks that a
        // mount ends the wait.
        let woken = watch.wait(clock::boot_ms() + 10_000, true).unwrap();
        assert!(run(&["umount", "-l"]));
        assert_eq!(woken, WakeReason::MountsChanged);
        assert_eq!(watch.wait(clock::boot_ms(), false).unwrap(), WakeReason::TimedOut);
    }

    #[test]
    fn dropping_stop_handle_ends_wait() {
        let (watch, stop) = DirectoryWatch::new().unwrap();
        assert_eq!(watch.wait(0, true).unwrap(), WakeReason::TimedOut);
        drop(stop);
        assert_eq!(watch.wait(u64::MAX, true).unwrap(), WakeReason::Stopped);
    }
}
