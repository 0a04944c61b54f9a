//! Safely opens paths for reading that another process may replace at any moment.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::fcntl::OFlag;

/// Opens a directory for reading. Fails if the path is missing, unreadable or not a directory.
pub fn directory(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(OFlag::O_DIRECTORY.bits()).open(path)
}

/// Opens a file for reading. Does not block if the file has been replaced by a FIFO that has no
/// writer.
pub fn file(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_regular_file_as_directory_fails() {
        let dir = tempfile::tempdir().unwrap();
        assert!(directory(dir.path()).is_ok());
        let plain = dir.path().join("a");
        File::create(&plain).unwrap();
        assert_eq!(directory(&plain).unwrap_err().kind(), io::ErrorKind::NotADirectory);
        assert!(file(&plain).is_ok());
    }

    #[test]
    fn opening_fifo_without_writer_does_not_block() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(file(&pipe).is_ok());
    }
}
