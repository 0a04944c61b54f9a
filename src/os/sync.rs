//! Making durable what others wrote.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::unistd;

/// Writes everything that the kernel still holds back of the file system on which `directory` is.
/// Waits for the disk, for as long as that takes.
///
/// # Errors
/// The directory cannot be opened, or the disk fails.
pub fn sync_file_system(directory: &Path) -> io::Result<()> {
    Ok(unistd::syncfs(File::open(directory)?)?)
}

/// The same for every file system of the device. The kernel tells of no failure.
pub fn sync_all() {
    unistd::sync();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_fails_only_for_missing_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert!(sync_file_system(dir.path()).is_ok());
        assert!(sync_file_system(&dir.path().join("none")).is_err());
    }
}
