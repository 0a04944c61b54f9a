//! A file whose space is given up when the disk is full, so that what is in flight can still be
//! noted.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::limits::{STORE_RESERVE_BYTES, STORE_RESERVE_POLL_INTERVAL_MS};
use crate::os::{atomic_file, space};

/// The reserve of a store.
#[derive(Debug)]
pub struct ReserveFile {
    file: PathBuf,
    exists: bool,
    was_released: bool,
    /// Boot clock in milliseconds of the next try to make it.
    next_attempt_ms: u64,
}

impl ReserveFile {
    /// The reserve in `file` as it is now. One that was cut short counts as missing.
    pub fn inspect(file: &Path) -> Self {
        let exists = fs::metadata(file).is_ok_and(|found| found.len() == STORE_RESERVE_BYTES);
        Self { file: file.to_owned(), exists, was_released: false, next_attempt_ms: 0 }
    }

    /// Whether it is missing though nobody gave it up.
    pub fn is_missing(&self) -> bool {
        !self.exists && !self.was_released
    }

    /// Whether it is there. If not, what space is left is for the journal.
    pub fn exists(&self) -> bool {
        self.exists
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.file
    }

    /// Makes it.
    ///
    /// # Errors
    /// It is not there: the disk is full or failing, or the reserve would take the last space.
    pub fn create(&mut self) -> io::Result<()> {
        let directory = self.file.parent().unwrap_or(Path::new("."));
        // Others on this disk must not run out of space while it is tried.
        if space::free_bytes(directory)? < 2 * STORE_RESERVE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        atomic_file::replace(&self.file, 0o600, &mut fill)?;
        self.exists = true;
        Ok(())
    }

    /// Frees its space; false if there is none to free.
    pub fn release(&mut self) -> bool {
        let is_freed = std::mem::take(&mut self.exists) && fs::remove_file(&self.file).is_ok();
        self.was_released |= is_freed;
        is_freed
    }

    /// What to tell when it was given up.
    pub fn release_notice(&self) -> String {
        let file = self.file.display();
        format!(
            "the disk is full: released the reserved space in {file} so that in-flight \
             operations can still be recorded; free some space"
        )
    }

    /// Makes it anew if it is missing and the last try is long enough ago; whether it was made.
    /// `now_ms` is the boot clock.
    pub fn recreate_if_due(&mut self, now_ms: u64) -> bool {
        if self.exists || now_ms < self.next_attempt_ms {
            return false;
        }
        self.next_attempt_ms = now_ms.saturating_add(STORE_RESERVE_POLL_INTERVAL_MS);
        self.create().is_ok()
    }
}

/// Bytes that no file system can store in less space: flash is often compressed.
fn fill(out: &mut dyn io::Write) -> io::Result<()> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..STORE_RESERVE_BYTES / 8 {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out.write_all(&state.to_le_bytes())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;

    #[test]
    fn reserve_file_is_fully_allocated_and_owner_only() {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = ReserveFile::inspect(&dir.path().join("reserve"));
        assert!(reserve.is_missing() && !reserve.release());
        reserve.create().unwrap();
        let found = fs::metadata(reserve.path()).unwrap();
        assert_eq!(found.len(), STORE_RESERVE_BYTES);
        assert!(found.blocks() * 512 >= STORE_RESERVE_BYTES);
        assert_eq!(found.permissions().mode() & 0o777, 0o600);
        assert!(!ReserveFile::inspect(reserve.path()).is_missing());
    }

    #[test]
    fn reserve_is_released_once_and_recreated_at_most_once_a_minute() {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = ReserveFile::inspect(&dir.path().join("reserve"));
        assert!(reserve.recreate_if_due(5));
        assert!(reserve.release() && !reserve.release());
        assert!(!reserve.path().exists());
        assert!(!reserve.recreate_if_due(4 + STORE_RESERVE_POLL_INTERVAL_MS));
        assert!(reserve.recreate_if_due(5 + STORE_RESERVE_POLL_INTERVAL_MS));
    }

    #[test]
    fn truncated_reserve_file_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = ReserveFile::inspect(&dir.path().join("reserve"));
        reserve.create().unwrap();
        let file = fs::OpenOptions::new().write(true).open(reserve.path()).unwrap();
        file.set_len(STORE_RESERVE_BYTES - 1).unwrap();
        assert!(ReserveFile::inspect(reserve.path()).is_missing());
    }
}
