//! The agent's own log file, with size-based rotation. One rotated file is kept, so the log uses at
//! most twice the configured size. Writes are never synced, because a log line is not worth the
//! flash wear.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;

/// The log file's permissions. The owner's group may read it, because the log contains workload
/// names but no secrets.
const MODE: u32 = 0o640;

/// A size-limited log file. It is opened when the first line is written, and reopened whenever it
/// has been removed or replaced.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    rotated_path: PathBuf,
    max_bytes: u64,
    file: Option<File>,
}

impl LogFile {
    /// Creates a log at `path`. When the file would exceed `max_bytes`, it is renamed with the
    /// suffix `.1` and a new file is started.
    pub fn new(path: PathBuf, max_bytes: u64) -> Self {
        let mut rotated_path = OsString::from(&path);
        rotated_path.push(".1");
        Self { path, rotated_path: rotated_path.into(), max_bytes, file: None }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Appends `line`, which must end in a newline, to the log file.
    ///
    /// # Errors
    /// Fails if the disk is full or read-only, the directory is missing, or the path is not a
    /// regular file. No part of the line is left in the file.
    pub fn append(&mut self, line: &str) -> io::Result<()> {
        let length = u64::try_from(line.len()).unwrap_or(u64::MAX);
        let mut file = self.current()?;
        let mut size = file.metadata()?.len();
        if size > 0 && size.saturating_add(length) > self.max_bytes {
            (file, size) = (self.rotate(file)?, 0);
        }
        if let Err(error) = file.write_all(line.as_bytes()) {
            // Truncate the partially written line, which would otherwise corrupt the next one.
            let _ = file.set_len(size);
            return Err(error);
        }
        self.file = Some(file);
        Ok(())
    }

    /// Returns the file that is currently at the log path. If the open file was removed, moved or
    /// replaced externally, the path is reopened so that the next line goes to the new file.
    fn current(&mut self) -> io::Result<File> {
        let Some(file) = self.file.take() else { return open(&self.path) };
        let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        let on_disk = fs::symlink_metadata(&self.path).map(id);
        let is_same_file =
            on_disk.is_ok_and(|on_disk| file.metadata().map(id).ok() == Some(on_disk));
        if is_same_file { Ok(file) } else { open(&self.path) }
    }

    /// Renames the full log file to its `.1` name and returns a new, empty one. If the rename
    /// fails, truncates the file instead, so that the size limit always holds.
    fn rotate(&self, file: File) -> io::Result<File> {
        match fs::rename(&self.path, &self.rotated_path) {
            Ok(()) => open(&self.path),
            Err(_) => file.set_len(0).map(|()| file),
        }
    }
}

/// Opens a log file for appending, creating it if needed. Symlinks and anything else but regular
/// files are rejected, because a full log gets renamed, and that must not happen to a device or
/// other special file.
fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    options.append(true).custom_flags(flags.bits()).mode(MODE);
    match options.clone().create_new(true).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => {
            let file = created?;
            // The mode passed to `open` is restricted by the umask, so set the permissions
            // explicitly.
            file.set_permissions(Permissions::from_mode(MODE))?;
            return Ok(file);
        }
    }
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::Error::other(
            "the log path is not a regular file; use a path where a regular file exists or can \
             be created",
        ));
    }
    options.open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct LogDir(tempfile::TempDir);

    impl LogDir {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn path(&self) -> PathBuf {
            self.0.path().join("a.log")
        }

        fn log(&self, max_bytes: u64) -> LogFile {
            LogFile::new(self.path(), max_bytes)
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
        }
    }

    #[test]
    fn appends_to_existing_file_that_is_not_world_readable() {
        let dir = LogDir::new();
        dir.log(1_000).append("one\n").unwrap();
        dir.log(1_000).append("two\n").unwrap();
        assert_eq!(dir.read("a.log"), "one\ntwo\n");
        let mode = fs::metadata(dir.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
    }

    #[test]
    fn keeps_one_rotated_file_and_stays_within_twice_the_size() {
        let dir = LogDir::new();
        let mut log = dir.log(100);
        for number in 0..1_000 {
            log.append(&format!("line {number:4}\n")).unwrap();
            let sizes = ["a.log", "a.log.1"].map(|name| dir.read(name).len());
            assert!(sizes.iter().all(|size| *size <= 100), "{sizes:?}");
        }
        assert_eq!(dir.read("a.log").lines().last(), Some("line  999"));
        let all = dir.read("a.log.1") + &dir.read("a.log");
        let first: usize = all.lines().next().unwrap()[5..].trim().parse().unwrap();
        let expected: String = (first..1_000).map(|n| format!("line {n:4}\n")).collect();
        assert_eq!(all, expected, "lines must be in order with none missing");
        assert_eq!(fs::read_dir(dir.0.path()).unwrap().count(), 2);
    }

    #[test]
    fn keeps_logging_after_file_is_removed_moved_or_truncated() {
        let dir = LogDir::new();
        let mut log = dir.log(1_000);
        log.append("one\n").unwrap();
        fs::remove_file(dir.path()).unwrap();
        log.append("two\n").unwrap();
        assert_eq!(dir.read("a.log"), "two\n");
        fs::rename(dir.path(), dir.0.path().join("b")).unwrap();
        log.append("three\n").unwrap();
        assert_eq!((dir.read("b").as_str(), dir.read("a.log").as_str()), ("two\n", "three\n"));
        OpenOptions::new().write(true).open(dir.path()).unwrap().set_len(0).unwrap();
        log.append("four\n").unwrap();
        assert_eq!(dir.read("a.log"), "four\n");
    }

    #[test]
    fn truncates_file_when_rotation_rename_fails() {
        let dir = LogDir::new();
        // Put a non-empty directory at the rotated file's path, so that renaming the log file
        // fails.
        fs::create_dir_all(dir.0.path().join("a.log.1/x")).unwrap();
        let mut log = dir.log(10);
        log.append("123456\n").unwrap();
        log.append("654321\n").unwrap();
        assert_eq!(dir.read("a.log"), "654321\n");
    }

    #[test]
    fn fails_until_missing_directory_is_created() {
        let dir = LogDir::new();
        let subdir = dir.0.path().join("later");
        let mut log = LogFile::new(subdir.join("a.log"), 1_000);
        assert_eq!(log.append("lost\n").unwrap_err().kind(), ErrorKind::NotFound);
        fs::create_dir(&subdir).unwrap();
        log.append("kept\n").unwrap();
        assert_eq!(dir.read("later/a.log"), "kept\n");
    }

    #[test]
    fn special_files_are_neither_written_nor_renamed() {
        let dir = LogDir::new();
        assert!(LogFile::new("/dev/null".into(), 1).append("x\n").is_err());
        assert!(Path::new("/dev/null").exists() && !Path::new("/dev/null.1").exists());
        std::os::unix::fs::symlink("elsewhere", dir.path()).unwrap();
        assert!(dir.log(1_000).append("x\n").is_err());
        assert!(!dir.0.path().join("elsewhere").exists());
        fs::remove_file(dir.path()).unwrap();
        // A blocking open of a FIFO without a reader would hang, so appending to one must fail
        // instead.
        nix::unistd::mkfifo(&dir.path(), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(dir.log(1_000).append("x\n").is_err());
    }
}
