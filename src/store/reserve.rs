//! Reserves disk space in two files that are released when the disk fills up: one so that in-flight
//! operations can still be journaled, and one so that the user can still remove workloads, images
//! and volumes.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use parking_lot::Mutex;

use crate::limits::{
    REMOVAL_RESERVE_BYTES, REMOVAL_RESERVE_STEP_BYTES, STORE_RESERVE_BYTES,
    STORE_RESERVE_POLL_INTERVAL_MS,
};
use crate::os::{atomic_file, disk};

/// A file that reserves disk space. Deleting it lets the store still write its operation journal
/// when the disk is full.
#[derive(Debug)]
pub struct ReserveFile {
    file: PathBuf,
    exists: bool,
    was_released: bool,
    /// Earliest time for the next attempt to create the file that reserves disk space, in
    /// boot-clock milliseconds.
    next_attempt_ms: u64,
}

impl ReserveFile {
    /// Checks whether the file that reserves disk space exists. A truncated file counts as missing.
    pub fn inspect(file: &Path) -> Self {
        let exists = fs::metadata(file).is_ok_and(|found| found.len() == STORE_RESERVE_BYTES);
        Self { file: file.to_owned(), exists, was_released: false, next_attempt_ms: 0 }
    }

    /// Returns true if the file that reserves disk space is absent although this process did not
    /// delete it to free the space.
    pub fn is_missing(&self) -> bool {
        !self.exists && !self.was_released
    }

    /// Returns true if the file that reserves disk space exists. If the file is missing, any free
    /// disk space should be kept for the journal of unfinished operations.
    pub fn exists(&self) -> bool {
        self.exists
    }

    pub fn path(&self) -> &Path {
        &self.file
    }

    /// Creates the file that reserves disk space. Fails if the disk is full or failing, or if the
    /// file would use up the last free space.
    pub fn create(&mut self) -> io::Result<()> {
        let directory = self.file.parent().unwrap_or(Path::new("."));
        // Require twice as much free disk space as is to be reserved, so that reserving it cannot
        // make other programs run out of space.
        if disk::free_bytes(directory)? < 2 * STORE_RESERVE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        atomic_file::replace(&self.file, 0o600, &mut |out| fill(out, STORE_RESERVE_BYTES))?;
        self.exists = true;
        Ok(())
    }

    /// Frees the reserved disk space by deleting the file that holds it. Returns false if there was
    /// nothing to free.
    pub fn release(&mut self) -> bool {
        let is_freed = std::mem::take(&mut self.exists) && fs::remove_file(&self.file).is_ok();
        self.was_released |= is_freed;
        is_freed
    }

    /// Returns the message that tells the operator that the disk is full and the store's reserved
    /// disk space was released.
    pub fn release_notice(&self) -> String {
        let file = self.file.display();
        format!(
            "the disk is full: released the reserved space in {file} so that in-flight \
             operations can still be recorded; free some space"
        )
    }

    /// Recreates the file that reserves disk space if it is missing and enough time has passed
    /// since the last attempt. Returns true if it was created. `now_ms` is the boot-clock time.
    pub fn recreate_if_due(&mut self, now_ms: u64) -> bool {
        if self.exists || now_ms < self.next_attempt_ms {
            return false;
        }
        self.next_attempt_ms = now_ms.saturating_add(STORE_RESERVE_POLL_INTERVAL_MS);
        self.create().is_ok()
    }
}

/// A file that reserves disk space for removals. Both the store and the engine must write before
/// they can delete anything, and Docker and Podman lose track of an image or container whose
/// removal runs out of space. The space is therefore released before each removal.
///
/// The reserve is separate from [`ReserveFile`], which routine journal writes may have used up.
#[derive(Debug)]
pub struct RemovalReserve {
    directory: PathBuf,
    /// Held while the file that reserves disk space is resized.
    lock: Mutex<()>,
}

/// The origin of a removal, which decides how much of the [`RemovalReserve`] it may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Requester {
    /// The user's removals may use the whole reserve.
    User,
    /// The agent's own removals leave half of the reserve to the user.
    Agent,
}

impl RemovalReserve {
    pub fn new(data_dir: &Path) -> Self {
        Self { directory: data_dir.to_owned(), lock: Mutex::new(()) }
    }

    fn path(&self) -> PathBuf {
        self.directory.join("reserve-removals")
    }

    fn len(&self) -> u64 {
        fs::metadata(self.path()).map_or(0, |found| found.len())
    }

    /// Grows the file that reserves disk space for removals back to its full size, if the disk has
    /// enough space. Writes nothing if the file already has that size.
    pub fn replenish(&self) {
        let _guard = self.lock.lock();
        let has_space = |free| free >= 2 * REMOVAL_RESERVE_BYTES;
        if self.len() < REMOVAL_RESERVE_BYTES
            && disk::free_bytes(&self.directory).is_ok_and(has_space)
            && let Err(error) = allocate(&self.path(), REMOVAL_RESERVE_BYTES)
        {
            log::debug!("failed to reserve disk space in {}: {error}", self.path().display());
        }
    }

    /// Releases a part of the reserved disk space if the disk is full. Call this right before
    /// removing a workload, image or volume.
    pub fn make_room(&self, requester: Requester) {
        let _guard = self.lock.lock();
        if self.has_space_for(requester) && self.is_disk_full() {
            let file = self.path();
            match self.release_step() {
                Ok(()) => log::warn!("the disk is full: released space in {}", file.display()),
                Err(error) => log::warn!("failed to release space in {}: {error}", file.display()),
            }
        }
    }

    fn has_space_for(&self, requester: Requester) -> bool {
        match requester {
            Requester::User => self.len() > 0,
            Requester::Agent => {
                self.len() >= REMOVAL_RESERVE_BYTES / 2 + REMOVAL_RESERVE_STEP_BYTES
            }
        }
    }

    fn release_step(&self) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(self.path())?;
        file.set_len(self.len().saturating_sub(REMOVAL_RESERVE_STEP_BYTES))?;
        file.sync_all()
    }

    fn is_disk_full(&self) -> bool {
        let needed = REMOVAL_RESERVE_STEP_BYTES / 2;
        if disk::free_bytes(&self.directory).is_ok_and(|free| free >= needed) {
            return false;
        }
        // The reported free space excludes the blocks reserved for root, which the agent may be
        // able to use. Only a trial allocation shows whether the disk is really full.
        let probe = self.directory.join("reserve-probe");
        let is_full = allocate(&probe, needed).is_err();
        let _ = fs::remove_file(probe);
        is_full
    }
}

/// Makes the file at `path` occupy `bytes` on the disk.
pub fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let file: File =
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let length = bytes.try_into().map_err(io::Error::other)?;
    match fallocate(&file, FallocateFlags::empty(), 0, length) {
        // Flash file systems such as UBIFS cannot allocate space without writing it.
        Err(Errno::EOPNOTSUPP) => {
            let mut out = io::BufWriter::new(file);
            fill(&mut out, bytes).and_then(|()| out.flush())
        }
        result => Ok(result?),
    }
}

/// Fills a file that reserves disk space with incompressible pseudo-random bytes, because flash
/// file systems often compress data.
fn fill(out: &mut dyn Write, bytes: u64) -> io::Result<()> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..bytes / 8 {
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
    fn removal_reserve_is_released_in_steps_only_on_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = RemovalReserve::new(dir.path());
        reserve.replenish();
        reserve.make_room(Requester::User);
        assert!(fs::metadata(reserve.path()).unwrap().blocks() * 512 >= REMOVAL_RESERVE_BYTES);
        reserve.release_step().unwrap();
        assert_eq!(reserve.len(), REMOVAL_RESERVE_BYTES - REMOVAL_RESERVE_STEP_BYTES);
        reserve.replenish();
        assert_eq!(reserve.len(), REMOVAL_RESERVE_BYTES);
    }

    #[test]
    fn automatic_removals_leave_half_of_the_removal_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = RemovalReserve::new(dir.path());
        reserve.replenish();
        while reserve.has_space_for(Requester::Agent) {
            reserve.release_step().unwrap();
        }
        assert_eq!(reserve.len(), REMOVAL_RESERVE_BYTES / 2);
        assert!(reserve.has_space_for(Requester::User));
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
