//! Rotates the log files of one containerd container, which the CRI leaves to its client.
//! [`log_watcher`](super::log_watcher) decides when to check a log.
//!
//! containerd keeps writing between two checks, so files overshoot `maxSize`. A log stays within
//! twice its limit (`maxSize` times `maxFiles`) because the current file and the rotated files may
//! each overshoot by half of that limit.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::config::LOG_FILE;

/// A lock that is held while container log files are rotated or opened, so that a reader sees each
/// file exactly once.
static RENAME_LOCK: Mutex<()> = Mutex::new(());

/// The log files of a container, and their limits.
#[derive(Clone, Debug)]
pub(super) struct LogFiles {
    pub dir: PathBuf,
    pub max_file_bytes: u64,
    pub max_files: u32,
}

/// The result of asking containerd to start a new log file for a container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reopen {
    Done,
    /// The container has exited, so its log does not grow any more.
    Exited,
    Failed,
}

impl LogFiles {
    /// Returns by how many bytes the current log file, and also the rotated files together, may
    /// exceed their limit.
    pub fn allowed_overshoot_bytes(&self) -> u64 {
        self.size_of(self.max_files) / 2
    }

    /// Rotates the log if its current file is full, and discards the oldest output that exceeds the
    /// limits. `reopen` must have containerd start a new file.
    pub fn enforce_limits(&self, reopen: impl FnOnce() -> Reopen) -> io::Result<()> {
        let _guard = RENAME_LOCK.lock();
        let count = (1..).take_while(|age| self.path(*age).exists()).count();
        let oldest = u32::try_from(count).unwrap_or(u32::MAX);
        let shifted = match fs::metadata(self.path(0)) {
            Ok(current) if current.len() < self.max_file_bytes => return Ok(()),
            Ok(_) => {
                (0..=oldest).rev().try_for_each(|age| self.rename(age, age + 1))?;
                oldest + 1
            }
            // The container has not been started, so it has no log yet.
            Err(_) if oldest == 0 => return Ok(()),
            // The current log file is missing because an agent crashed during a rotation.
            // containerd still writes to the renamed file.
            Err(_) => oldest,
        };
        let outcome = reopen();
        // containerd may have created the new log file even if the call to reopen the log failed.
        if outcome == Reopen::Done || self.path(0).exists() {
            return self.prune(1, self.allowed_overshoot_bytes());
        }
        (1..=shifted).try_for_each(|age| self.rename(age, age - 1))?;
        match outcome {
            Reopen::Exited => self.prune(0, self.size_of(self.max_files)),
            _ => Err(io::Error::other("containerd failed to reopen the log")),
        }
    }

    /// Deletes the oldest log files until the rest fit the limit on their number, and the size
    /// limit plus `overshoot_bytes`. Only files of age `newest` or older count, where age 0 is the
    /// current file. If the file of age `newest` alone is too large, its end is kept.
    fn prune(&self, newest: u32, overshoot_bytes: u64) -> io::Result<()> {
        let limit_bytes = self.size_of(self.max_files.saturating_sub(newest));
        let mut total_bytes = 0;
        for age in newest.. {
            let path = self.path(age);
            let Ok(file) = fs::metadata(&path) else { break };
            total_bytes += file.len();
            let has_slot = age < self.max_files;
            if has_slot && total_bytes <= limit_bytes.saturating_add(overshoot_bytes) {
                continue;
            }
            // Trimming a log file to its last lines needs a copy, which fails on a full disk.
            // Delete the file in that case, to free space.
            if !has_slot || age > newest || keep_end(&path, limit_bytes).is_err() {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn size_of(&self, files: u32) -> u64 {
        self.max_file_bytes.saturating_mul(files.into())
    }

    fn path(&self, age: u32) -> PathBuf {
        log_path(&self.dir, age)
    }

    fn rename(&self, from_age: u32, to_age: u32) -> io::Result<()> {
        fs::rename(self.path(from_age), self.path(to_age))
    }
}

/// Replaces a log file with a copy of the whole lines in its last `bytes` bytes. A reader that has
/// the file open can still read all of it.
fn keep_end(path: &Path, bytes: u64) -> io::Result<()> {
    let mut source = File::open(path)?;
    source.seek(SeekFrom::Start(source.metadata()?.len().saturating_sub(bytes + 1)))?;
    let mut source = BufReader::new(source);
    source.skip_until(b'\n')?;
    let temp = path.with_file_name(format!("{LOG_FILE}.tmp"));
    let mut copy =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o640).open(&temp)?;
    io::copy(&mut source, &mut copy).and_then(|_| fs::rename(&temp, path)).inspect_err(|_| {
        let _ = fs::remove_file(&temp);
    })
}

/// Opens the existing files of a container's log, newest first. The current file may be missing if
/// an agent crashed during a rotation.
pub(super) fn open_files(dir: &Path) -> Vec<File> {
    let _guard = RENAME_LOCK.lock();
    let open = |age| File::open(log_path(dir, age)).ok();
    open(0).into_iter().chain((1..).map_while(open)).collect()
}

/// Returns the path of the log file that has been rotated `age` times.
pub(super) fn log_path(dir: &Path, age: u32) -> PathBuf {
    match age {
        0 => dir.join(LOG_FILE),
        _ => dir.join(format!("{LOG_FILE}.{age}")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    /// Enforces a limit of `max_files` files of 4 bytes on a log whose files have the contents
    /// `before`, newest first. `None` is a missing file. Returns the contents afterward.
    fn enforce(before: &[Option<&str>], max_files: u32, outcome: Reopen) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let log = LogFiles { dir: dir.path().to_owned(), max_file_bytes: 4, max_files };
        for (age, text) in (0..).zip(before) {
            if let Some(text) = text {
                File::create(log.path(age)).unwrap().write_all(text.as_bytes()).unwrap();
            }
        }
        let result = log.enforce_limits(|| {
            if outcome == Reopen::Done {
                File::create(log.path(0)).unwrap();
            }
            outcome
        });
        assert_eq!(result.is_err(), outcome == Reopen::Failed);
        let files = open_files(dir.path());
        assert_eq!(files.len(), fs::read_dir(dir.path()).unwrap().count());
        let read = |mut file: File| {
            let mut text = String::new();
            file.read_to_string(&mut text).unwrap();
            text
        };
        files.into_iter().map(read).collect()
    }

    const FULL: [Option<&str>; 3] = [Some("cccc\n"), Some("bbbb\n"), Some("aaaa\n")];
    const FLOOD: Option<&str> = Some("111\n222\n333\n444\n555\n666\n777\n");

    #[test]
    fn rotates_only_a_full_file_and_keeps_the_configured_number() {
        assert_eq!(enforce(&[Some("a\n")], 3, Reopen::Done), ["a\n"]);
        assert_eq!(enforce(&FULL, 3, Reopen::Done), ["", "cccc\n", "bbbb\n"]);
        assert_eq!(enforce(&FULL[..1], 1, Reopen::Done), [""]);
    }

    #[test]
    fn oversized_files_displace_older_ones() {
        let before = [Some("111\n222\n333\n"), Some("bbbb\n")];
        assert_eq!(enforce(&before, 3, Reopen::Done), ["", "111\n222\n333\n"]);
    }

    #[test]
    fn keeps_the_last_lines_of_a_file_that_exceeds_the_whole_limit() {
        let before = [FLOOD, Some("b\n")];
        assert_eq!(enforce(&before, 3, Reopen::Done), ["", "666\n777\n"]);
        assert_eq!(enforce(&before, 3, Reopen::Exited), ["555\n666\n777\n"]);
    }

    #[test]
    fn keeps_all_files_if_the_log_is_not_reopened() {
        for outcome in [Reopen::Failed, Reopen::Exited] {
            assert_eq!(enforce(&FULL, 3, outcome), FULL.map(Option::unwrap));
        }
    }

    #[test]
    fn finishes_an_interrupted_rotation() {
        assert_eq!(enforce(&[None, Some("a\n")], 3, Reopen::Done), ["", "a\n"]);
    }
}
