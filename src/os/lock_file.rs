//! The lock of a directory: one process holds it, and whoever comes second is told who that is.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::poll::{PollTimeout, poll};

use crate::limits;

/// Longest text about its holder that is read from a lock file.
const MAX_HOLDER_BYTES: u64 = 256;

/// A lock that is held until the value is dropped or the process ends, however it ends.
#[derive(Debug)]
pub struct LockFile {
    _held: Flock<File>,
}

/// Why a lock could not be taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds it.
    #[error(
        "{} is locked by {holder}: stop that process first, or use another directory",
        file.display()
    )]
    Held {
        /// The lock file.
        file: PathBuf,
        /// Pid and command of the holder as it wrote them: `process 712 (bargee)`.
        holder: String,
    },
    /// The file cannot be made, written or locked.
    #[error("failed to lock {}: {source}", file.display())]
    File {
        /// The lock file.
        file: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

impl LockFile {
    /// Takes the lock `file`, and writes the own pid and `command` into it. One that is held is
    /// waited for a moment: a process that was killed holds it until the kernel has cleared it
    /// away.
    ///
    /// # Errors
    /// [`LockError::Held`] names who holds it; [`LockError::File`] is the system's answer.
    pub fn acquire(file: &Path, command: &str) -> Result<Self, LockError> {
        let failed = |source| LockError::File { file: file.to_owned(), source };
        let opened = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(file)
            .map_err(failed)?;
        match lock(opened) {
            Ok(mut held) => {
                write_holder(&mut held, command).map_err(failed)?;
                // The file itself stays for good: removing it would let two processes lock two
                // files of the same name.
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
    for _ in 0..limits::LOCK_ATTEMPTS {
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Err((unlocked_file, Errno::EWOULDBLOCK)) => file = unlocked_file,
            other => return other,
        }
        pause();
    }
    Flock::lock(file, FlockArg::LockExclusiveNonblock)
}

/// Nothing tells when a lock is free that others hold.
fn pause() {
    let _ = poll(&mut [], PollTimeout::from(limits::LOCK_PAUSE_MS));
}

fn write_holder(held: &mut File, command: &str) -> io::Result<()> {
    held.set_len(0)?;
    // One write, so that a second taker reads both or nothing.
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
                pause();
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
