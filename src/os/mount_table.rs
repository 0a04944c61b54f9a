//! Reads the mounts that a process sees from its `mountinfo` file (see proc_pid_mountinfo(5)).
//! Reading that file asks no file system, so it works while a mount hangs.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::Mutex;

const OWN_FILE: &str = "/proc/self/mountinfo";

/// The mounts of this process, and the open file on which the kernel reports that they changed.
static OWN: Mutex<Option<(File, Arc<MountTable>)>> = Mutex::new(None);

/// One mount of a file system.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mount {
    /// The mount's ID, which the kernel does not reuse while a system call is using the mount.
    pub id: u64,
    parent: u64,
    /// The file system's device number, as `MAJOR:MINOR`.
    pub device: String,
    /// The file or directory that is mounted, as a path within the file system. The path follows
    /// a rename, and ends in `//deleted` after a deletion.
    pub root: PathBuf,
    /// The mount point.
    pub point: PathBuf,
    /// The file system type, such as `ext4`.
    pub kind: String,
}

impl Mount {
    /// Returns true if this is the root file system.
    pub fn is_root(&self) -> bool {
        self.point.parent().is_none()
    }

    fn parse(line: &[u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b' ');
        let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
        Some(Self {
            id: text(fields.next()?).parse().ok()?,
            parent: text(fields.next()?).parse().ok()?,
            device: text(fields.next()?),
            root: unescape(fields.next()?),
            point: unescape(fields.next()?),
            kind: text(fields.skip_while(|field| *field != b"-").nth(1)?),
        })
    }
}

/// Decodes a path in which the kernel has written white space and backslashes as `\NNN` in octal.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at(part.len().min(3));
        path.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8).ok());
        path.extend_from_slice(rest);
    }
    OsString::from_vec(path).into()
}

/// The mounts of one process, by mount point.
#[derive(Debug, Default)]
pub struct MountTable(HashMap<PathBuf, Vec<Mount>>);

impl MountTable {
    /// Returns the mounts of this process, or none if `/proc` is not available. The file is read
    /// again only after a change.
    pub fn own() -> Arc<Self> {
        let mut own = OWN.lock();
        if let Some((file, table)) = &*own
            && poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLPRI)], PollTimeout::ZERO)
                == Ok(0)
        {
            return Arc::clone(table);
        }
        // Open the file before reading the mounts, so that no change in between is missed.
        *own = File::open(OWN_FILE).ok().and_then(|file| {
            let table = Self::parse(&fs::read(OWN_FILE).ok()?);
            Some((file, Arc::new(table)))
        });
        own.as_ref().map(|(_, table)| Arc::clone(table)).unwrap_or_default()
    }

    /// Returns the mounts of process `pid`, with mount points relative to its root directory.
    pub fn of_process(pid: u32) -> io::Result<Self> {
        Ok(Self::parse(&fs::read(format!("/proc/{pid}/mountinfo"))?))
    }

    /// Parses the contents of a `mountinfo` file.
    pub fn parse(contents: &[u8]) -> Self {
        let mut table = Self::default();
        for mount in contents.split(|byte| *byte == b'\n').filter_map(Mount::parse) {
            table.0.entry(mount.point.clone()).or_default().push(mount);
        }
        table
    }

    /// Returns all mounts, including those that others hide.
    pub fn iter(&self) -> impl Iterator<Item = &Mount> {
        self.0.values().flatten()
    }

    /// Returns the mount that contains `path`, which must be absolute and free of symlinks.
    pub fn containing(&self, path: &Path) -> Option<&Mount> {
        let mut found = self.0.get(Path::new("/"))?.first()?;
        let prefixes: Vec<&Path> = path.ancestors().collect();
        for stacked in prefixes.into_iter().rev().filter_map(|prefix| self.0.get(prefix)) {
            // A mount that hides another one at the same mount point is its child.
            for _ in stacked {
                let child = stacked.iter().find(|it| it.parent == found.id && it.id != found.id);
                found = child.unwrap_or(found);
            }
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_visible_mount_of_a_path() {
        let table = MountTable::parse(
            b"21 20 0:5 / /dev rw shared:2 - devtmpfs udev rw\n\
              20 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
              22 20 0:30 / /mnt/hidden rw - tmpfs none rw\n\
              23 20 0:31 / /mnt rw - autofs systemd-1 rw\n\
              24 23 0:32 /export /mnt rw - nfs4 nas:/export rw\n\
              25 20 8:17 / /media/my\\040disk rw - vfat /dev/sdb1 rw\n",
        );
        for (path, id) in [
            ("/", 20),
            ("/devices", 20),
            ("/dev/null", 21),
            ("/mnt/hidden/file", 24),
            ("/media/my disk/file", 25),
        ] {
            assert_eq!(table.containing(Path::new(path)).unwrap().id, id, "{path}");
        }
    }
}
