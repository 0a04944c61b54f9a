//! The file of an unfinished download, which keeps its bytes through crashes and power cuts.
//!
//! The side file `PATH.synced` holds the kernel's boot ID and the length that was last synced.
//! Within one boot the whole file is valid, even if the agent was killed. After a reboot, the part
//! beyond that length may be garbage, and is cut off.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::error::{self, Result};
use crate::domain::runtime::PullErrorReason;
use crate::limits::{DOWNLOAD_DISK_RESERVE_BYTES, DOWNLOAD_SYNC_BYTES, DOWNLOAD_SYNCS};
use crate::os::atomic_file::sync_directory;
use crate::os::{boot, disk};

/// Turns the path of an unfinished download into that of its side file.
pub const SIDE_FILE_SUFFIX: &str = ".synced";

pub(super) struct StagedFile<'a> {
    path: &'a Path,
    file: File,
    /// The length of the complete file.
    size: u64,
    length: u64,
    /// The length in the side file, once this value has written one.
    synced_length: Option<u64>,
}

impl<'a> StagedFile<'a> {
    /// Opens or creates the file for a download of `size` bytes.
    pub fn open(path: &'a Path, size: u64) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let (length, trusted) = (file.metadata()?.len(), trusted_length(path));
        let mut staged = Self { path, file, size, length, synced_length: None };
        if length > trusted.min(size) {
            staged.truncate(if length > size { 0 } else { trusted })?;
        }
        Ok(staged)
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.file.set_len(length)?;
        (self.length, self.synced_length) = (length, None);
        Ok(())
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let interval = DOWNLOAD_SYNC_BYTES.max(self.size / DOWNLOAD_SYNCS);
        // A small file gets no side file. If a power cut damages it, its digest shows that.
        if self.size > interval && self.synced_length.is_none_or(|at| self.length - at >= interval)
        {
            // Another download or a container may have filled the disk since this one began.
            require_space(self.path, self.size - self.length)?;
            self.sync()?;
        }
        self.file.write_all(bytes)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Makes the bytes so far durable.
    pub fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        if self.size <= DOWNLOAD_SYNC_BYTES {
            return Ok(());
        }
        let path = side_path(self.path);
        let side = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        // Overwritten in place with a fixed width, which is cheaper than a rename.
        side.write_all_at(format!("{} {:020}\n", boot::boot_id()?, self.length).as_bytes(), 0)?;
        side.sync_data()?;
        if self.synced_length.replace(self.length).is_none() {
            self.path.parent().map_or(Ok(()), sync_directory)?;
        }
        Ok(())
    }

    /// Makes the complete file durable, and removes the side file.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_data()?;
        match fs::remove_file(side_path(self.path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    pub fn remove(self) -> io::Result<()> {
        fs::remove_file(self.path)?;
        self.finish()
    }
}

/// Returns the number of bytes that a download to `path` already has.
pub fn staged_bytes(path: &Path) -> u64 {
    path.metadata().map_or(0, |metadata| metadata.len().min(trusted_length(path)))
}

/// Fails with `Pull(DiskFull)` unless `bytes` more fit on the file system of `path`, which is in
/// the data directory, with a reserve left over.
pub fn require_space(path: &Path, bytes: u64) -> Result<()> {
    let (needed, free) =
        (bytes.saturating_add(DOWNLOAD_DISK_RESERVE_BYTES), disk::free_bytes(path)?);
    if free >= needed {
        return Ok(());
    }
    let message = format!(
        "the agent's data directory needs {} MiB of free disk space, but has {} MiB",
        needed.div_ceil(1 << 20),
        free >> 20
    );
    Err(error::pull(PullErrorReason::DiskFull, message))
}

/// Returns how much of the file at `path` a power cut cannot have damaged. Without a readable side
/// file, the digest has to decide.
fn trusted_length(path: &Path) -> u64 {
    let text = fs::read_to_string(side_path(path)).unwrap_or_default();
    let earlier =
        text.split_once(' ').filter(|(id, _)| boot::boot_id().is_ok_and(|now| now != *id));
    earlier.and_then(|(_, length)| length.trim().parse().ok()).unwrap_or(u64::MAX)
}

fn side_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(SIDE_FILE_SUFFIX);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsynced_bytes_survive_a_crash_but_not_a_reboot() {
        let directory = tempfile::tempdir().unwrap();
        let (path, size) = (directory.path().join("blob"), 2 * DOWNLOAD_SYNC_BYTES);
        let mut staged = StagedFile::open(&path, size).unwrap();
        staged.append(&vec![1; DOWNLOAD_SYNC_BYTES as usize]).unwrap();
        staged.append(b"unsynced").unwrap();
        assert_eq!(StagedFile::open(&path, size).unwrap().length(), DOWNLOAD_SYNC_BYTES + 8);

        let side = OpenOptions::new().write(true).open(side_path(&path)).unwrap();
        side.write_all_at(b"other", 0).unwrap();
        assert_eq!(staged_bytes(&path), DOWNLOAD_SYNC_BYTES);
        let mut staged = StagedFile::open(&path, size).unwrap();
        staged.append(b"new").unwrap();
        assert_eq!(path.metadata().unwrap().len(), DOWNLOAD_SYNC_BYTES + 3);
        assert_eq!(staged_bytes(&path), DOWNLOAD_SYNC_BYTES + 3);
        staged.finish().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
