//! An exclusive lock file that protects a directory. A second process that tries to take the lock
//! gets an error that names the holder.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::poll::{PollTimeout, poll};

/// Delay between attempts to acquire a file lock.
const LOCK_PAUSE_MS: u8 = 50;

/// Number of attempts to acquire a file lock that another process holds.
const LOCK_ATTEMPTS: u8 = 40;
/// The maximum number of bytes read from a lock file to identify the process that holds it.
const MAX_HOLDER_BYTES: u64 = 256;

/// An exclusive file lock, held until this value is dropped or the process exits for any reason.
#[derive(Debug)]
pub struct LockFile {
    _held: Flock<File>,
}

/// Why a lock could not be taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error(
        "{} is locked by {holder}: stop that process first, or use another directory",
        file.display()
    )]
    Held {
        file: PathBuf,
        /// The PID and command that the lock holder wrote to the lock file, formatted like `process
        /// 712 (bargee)`.
        holder: String,
    },
    /// The lock file could not be created, written or locked.
    #[error("failed to lock {}: {source}", file.display())]
    File { file: PathBuf, source: io::Error },
}

impl LockFile {
    /// Locks `file` and writes this process's PID and `command` into it. If the file is already
    /// locked, retries briefly, because a killed process keeps its lock until the kernel has
    /// finished cleaning up that process.
    ///
    /// # Errors
    /// Returns [`LockError::Held`], which names the other process, if the file stays locked, and
    /// [`LockError::File`] for I/O errors.
    pub fn acquire(file: &Path, command: &str) -> Result<Self, LockError> {
        let failed = |source| LockError::File { file: file.to_owned(), source };
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        match lock(options.open(file).map_err(failed)?) {
            Ok(mut held) => {
                write_holder(&mut held, command).map_err(failed)?;
                // The lock file is never deleted: that would let two processes lock two different
                // files with the same name.
                Ok(Self { _held: held })
            }
            Err((unlocked_file, Errno::EWOULDBLOCK)) => {
                Err(LockError::Held { file: file.to_owned(), holder: read_holder(unlocked_file) })
            }
            Err((_, errno)) => Err(failed(errno.into())),
        }
    }
}

fn lock(mut file: File) -> Result<Flock<File>, (File, Errno)> {
    for _ in 0..LOCK_ATTEMPTS {
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Err((unlocked_file, Errno::EWOULDBLOCK)) => file = unlocked_file,
            other => return other,
        }
        // Nothing signals that another process has released a lock, so poll.
        let _ = poll(&mut [], PollTimeout::from(LOCK_PAUSE_MS));
    }
    Flock::lock(file, FlockArg::LockExclusiveNonblock)
}

fn write_holder(held: &mut File, command: &str) -> io::Result<()> {
    held.set_len(0)?;
    // Write the PID and the command to the lock file in one call, so that another process reads
    // either both or neither.
    held.write_all(format!("{} {command}\n", std::process::id()).as_bytes())
}

fn read_holder(file: File) -> String {
    let mut text = String::new();
    let read = file.take(MAX_HOLDER_BYTES).read_to_string(&mut text);
    match (read, text.trim().split_once(' ')) {
        (Ok(_), Some((pid, command))) => format!("process {pid} ({command})"),
        _ => "another process".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_lock_attempt_reports_holder() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let first = LockFile::acquire(&path, "bargee agent").unwrap();
        let error = LockFile::acquire(&path, "another").unwrap_err().to_string();
        let holder = format!("process {} (bargee agent)", std::process::id());
        assert!(error.contains(&holder), "{error}");
        assert!(error.contains(path.to_str().unwrap()), "{error}");
        drop(first);
        let _again = LockFile::acquire(&path, "b").unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text, format!("{} b\n", std::process::id()));
    }

    #[test]
    fn waits_for_lock_that_is_released_shortly() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let first = LockFile::acquire(&path, "killed").unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // Keep the lock file locked for one retry interval, so that the test's second
                // `LockFile::acquire` call has to retry.
                let _ = poll(&mut [], PollTimeout::from(LOCK_PAUSE_MS));
                drop(first);
            });
            assert!(LockFile::acquire(&path, "next").is_ok());
        });
    }

    #[test]
    fn empty_lock_file_reports_holder_as_another_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let file = File::create(&path).unwrap();
        let _held = Flock::lock(file, FlockArg::LockExclusiveNonblock).unwrap();
        let error = LockFile::acquire(&path, "b").unwrap_err().to_string();
        assert!(error.contains("locked by another process"), "{error}");
    }

    #[test]
    fn missing_directory_returns_file_error() {
        let dir = tempfile::tempdir().unwrap();
        let error = LockFile::acquire(&dir.path().join("none/lock"), "b").unwrap_err();
        assert!(matches!(error, LockError::File { .. }), "{error}");
    }
}
