//! Safely opens paths for reading that another process may replace at any moment.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::fcntl::OFlag;

use crate::util::text;

/// Opens a directory for reading. Fails if the path is missing, unreadable or not a directory.
pub fn directory(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(OFlag::O_DIRECTORY.bits()).open(path)
}

/// Opens a file for reading. Does not block if the file has been replaced by a FIFO that has no
/// writer.
pub fn file(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)
}

/// Reads a text file of at most `max_bytes`, without its byte order mark. Fails if
/// the file is larger or is not UTF-8 text. The error contains nothing from the file.
pub fn read_text(file: File, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if file.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        return Err(io::Error::other(format!("the file has more than {max_bytes} bytes")));
    }
    let text = text::decode(&bytes).map_err(|why| io::Error::other(format!("the file {why}")))?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn text_arrives_unchanged_except_for_a_byte_order_mark_or_is_rejected() {
        let utf16 = Err("the file is UTF-16 text; save it as UTF-8");
        for (bytes, expected) in [
            (&b"\xef\xbb\xbfpw\r\n"[..], Ok("pw\r\n")),
            (b"\xff\xfep\0w\0", utf16),
            (b"\0p\0w", utf16),
            (b"p\xe4ss", Err("the file is not UTF-8 text")),
            (b"123456789", Err("the file has more than 8 bytes")),
        ] {
            let mut written = tempfile::NamedTempFile::new().unwrap();
            written.write_all(bytes).unwrap();
            let text = read_text(file(written.path()).unwrap(), 8).map_err(|e| e.to_string());
            assert_eq!(text.as_deref().map_err(String::as_str), expected);
        }
    }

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
