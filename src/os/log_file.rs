//! The file of the agent's own log. With the older file beside it, it takes at most twice the size
//! that it may have. Nothing is synced: a line is not worth the wear of a flash.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;

/// For its owner and group: a log names workloads, not their secrets.
const MODE: u32 = 0o640;

/// A log file. It is opened at the first line, and again whenever it is not there any more.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    rotated_path: PathBuf,
    max_bytes: u64,
    file: Option<File>,
}

impl LogFile {
    /// A file at `path` of at most `max_bytes`; what does not fit any more becomes `path` with
    /// `.1` at its end.
    pub fn new(path: PathBuf, max_bytes: u64) -> Self {
        let mut rotated_path = OsString::from(&path);
        rotated_path.push(".1");
        Self { path, rotated_path: rotated_path.into(), max_bytes, file: None }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends a line, which ends in a newline.
    ///
    /// # Errors
    /// Nothing of the line was written: the disk is full or read-only, the directory is not there,
    /// or the path names something else than a file.
    pub fn append(&mut self, line: &str) -> io::Result<()> {
        let length = u64::try_from(line.len()).unwrap_or(u64::MAX);
        let mut file = self.current()?;
        let mut size = file.metadata()?.len();
        if size > 0 && size.saturating_add(length) > self.max_bytes {
            (file, size) = (self.rotate(file)?, 0);
        }
        if let Err(error) = file.write_all(line.as_bytes()) {
            // The half of a line that found room would spoil the next one.
            let _ = file.set_len(size);
            return Err(error);
        }
        self.file = Some(file);
        Ok(())
    }

    /// The file at the path. Who removed, moved or replaced the one that is open meant the next
    /// line to go into a new one.
    fn current(&mut self) -> io::Result<File> {
        let Some(file) = self.file.take() else { return open(&self.path) };
        let is_same_file = fs::symlink_metadata(&self.path).is_ok_and(|on_disk| {
            file.metadata()
                .is_ok_and(|ours| (on_disk.dev(), on_disk.ino()) == (ours.dev(), ours.ino()))
        });
        if is_same_file { Ok(file) } else { open(&self.path) }
    }

    /// An empty file, with the present one beside it, or without it where that cannot be: the bound
    /// holds in any case.
    fn rotate(&self, file: File) -> io::Result<File> {
        match fs::rename(&self.path, &self.rotated_path) {
            Ok(()) => open(&self.path),
            Err(_) => file.set_len(0).map(|()| file),
        }
    }
}

/// Opens a file to append to, made if it is not there. Links are not followed and nothing but a
/// file is taken: when it is full it is renamed, and what it is not may not be.
fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    options.append(true).custom_flags(flags.bits()).mode(MODE);
    match options.clone().create_new(true).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => {
            let file = created?;
            // The mode of an open is narrowed by the umask; this one is not.
            file.set_permissions(Permissions::from_mode(MODE))?;
            return Ok(file);
        }
    }
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::Error::other(
            "not a regular file; use a path where a regular file exists or can be created",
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
        // A folder with something in it cannot be replaced by a file.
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
        // A pipe that nobody reads would hold up whoever opens it.
        nix::unistd::mkfifo(&dir.path(), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(dir.log(1_000).append("x\n").is_err());
    }
}
