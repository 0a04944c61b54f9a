//! Flushes whole file systems to disk, to make data written by other processes durable.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::unistd;

/// Flushes all cached writes of the file system that contains `directory`. Blocks, without a
/// timeout, until the disk has finished.
pub fn sync_file_system(directory: &Path) -> io::Result<()> {
    Ok(unistd::syncfs(File::open(directory)?)?)
}

/// Flushes the cached writes of every file system on the host. The kernel does not report errors
/// for this call.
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
