//! Makes system calls on paths that users supply without letting a hung mount, such as that of an
//! unreachable NFS server, block the calling thread.
//!
//! Such a call cannot be canceled, so it runs on a thread of its own, and the caller stops waiting
//! after a timeout. Until that thread returns, all calls that reach the same mount fail at once.
//! A hung mount therefore costs one timeout, and only the threads that were using it at the time.
//!
//! The root file system has no timeout: if it is slow, so is everything else.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use nix::errno::Errno;
use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;

use super::mount_table::{Mount, MountTable};
use super::{clock, mount, thread};
use crate::limits::{
    HOST_PATH_GRACE_MS, HOST_PATH_TIMEOUT_MS, MAX_HUNG_PATH_CALLS, MAX_SYMBOLIC_LINKS,
};

/// The calls that have timed out. A call has returned once its guard is gone.
static HUNG: Mutex<Vec<(Step, Weak<Guard>)>> = Mutex::new(Vec::new());

/// The cause of an I/O error for a path on a mount that does not respond.
#[derive(Debug, thiserror::Error)]
#[error("the file system mounted at {} does not respond", .mount_point.display())]
pub struct NotResponding {
    mount_point: PathBuf,
    /// True if the mount has been silent so briefly that it may only be slow, like a disk that is
    /// spinning up.
    pub is_recent: bool,
}

impl NotResponding {
    /// Returns the cause of `error`, if it is a mount that does not respond.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// A mount that a call is using, and when the call last made progress on the boot clock.
#[derive(Clone, Debug)]
struct Step {
    mount: Mount,
    since_ms: u64,
}

impl Step {
    fn error(&self) -> io::Error {
        let is_recent = clock::boot_ms().saturating_sub(self.since_ms) < HOST_PATH_GRACE_MS;
        let cause = NotResponding { mount_point: self.mount.point.clone(), is_recent };
        io::Error::new(ErrorKind::TimedOut, cause)
    }
}

/// Tracks which mount a call is using, so that a timeout is attributed to the right one.
#[derive(Debug)]
pub struct Guard {
    mounts: Arc<MountTable>,
    step: Mutex<Option<Step>>,
}

impl Guard {
    /// Returns this process's mounts as of the start of the call.
    pub fn mounts(&self) -> &MountTable {
        &self.mounts
    }

    /// Announces an access to `path`, which must be absolute and free of symlinks, and restarts the
    /// timeout. Fails if the path's mount does not respond, or if the caller has stopped waiting.
    pub fn enter(&self, path: &Path) -> io::Result<()> {
        let Some(mount) = self.mounts.containing(path) else { return Ok(()) };
        let step = Step { mount: mount.clone(), since_ms: clock::boot_ms() };
        let mut hung = HUNG.lock();
        hung.retain(|(_, guard)| guard.strong_count() > 0);
        let same = hung.iter().find(|(earlier, guard)| {
            earlier.mount.id == mount.id || std::ptr::eq(guard.as_ptr(), self)
        });
        if let Some((earlier, _)) = same {
            return Err(earlier.error());
        }
        if hung.len() >= MAX_HUNG_PATH_CALLS && !mount.is_root() && !mount::is_local(&mount.kind) {
            return Err(io::Error::other("too many file systems do not respond"));
        }
        *self.step.lock() = Some(step);
        Ok(())
    }

    /// Like [`fs::canonicalize`], but announces each component with [`Self::enter`].
    pub fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let (mut real, mut rest, mut links) = (PathBuf::new(), std::path::absolute(path)?, 0);
        loop {
            let mut components = rest.components();
            let Some(component) = components.next() else { return Ok(real) };
            let remaining = components.as_path().to_owned();
            match component {
                Component::CurDir => {}
                Component::ParentDir => drop(real.pop()),
                other => real.push(other),
            }
            rest = remaining;
            self.enter(&real)?;
            if fs::symlink_metadata(&real)?.is_symlink() {
                links += 1;
                if links > MAX_SYMBOLIC_LINKS {
                    return Err(Errno::ELOOP.into());
                }
                rest = fs::read_link(&real)?.join(rest);
                real.pop();
            }
        }
    }

    /// Returns the milliseconds until the call times out. If it has, records its mount as hung.
    fn remaining_ms(self: &Arc<Self>) -> io::Result<u64> {
        let mut hung = HUNG.lock();
        let step = self.step.lock().clone().filter(|step| !step.mount.is_root());
        let Some(step) = step else { return Ok(HOST_PATH_TIMEOUT_MS) };
        let remaining_ms = (step.since_ms + HOST_PATH_TIMEOUT_MS).saturating_sub(clock::boot_ms());
        if remaining_ms > 0 {
            return Ok(remaining_ms);
        }
        let error = step.error();
        hung.push((step, Arc::downgrade(self)));
        Err(error)
    }
}

/// Runs `call`, which must announce the paths that it accesses to the [`Guard`].
///
/// # Errors
/// The error of `call`, or `TimedOut` with the cause [`NotResponding`].
pub fn run_guarded<T: Send + 'static>(
    call: impl FnOnce(&Guard) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let guard = Arc::new(Guard { mounts: MountTable::own(), step: Mutex::new(None) });
    let ((sender, receiver), shared) = (bounded(1), Arc::clone(&guard));
    thread::spawn("host-path", move || drop(sender.send(call(&shared))))?;
    let mut wait_ms = HOST_PATH_TIMEOUT_MS;
    loop {
        match receiver.recv_timeout(Duration::from_millis(wait_ms)) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) => wait_ms = guard.remaining_ms()?,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("bug: panic while accessing the path"));
            }
        }
    }
}

/// Calls `call` with `path`, which need not exist. Fails like [`run_guarded`].
pub fn run<T: Send + 'static>(
    path: impl AsRef<Path>,
    call: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let path = path.as_ref().to_owned();
    run_guarded(move |guard| match guard.resolve(&path) {
        Err(error) if error.raw_os_error().is_none() => Err(error),
        // Leave the errors of the system to `call`, which may expect a missing file.
        _ => call(&path),
    })
}

/// Like [`fs::metadata`], but also makes sure that the file system responds right now.
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    run(path, |path| {
        // NFS and FUSE answer `stat` from a cache, but always pass `statfs` on to the server.
        let _ = statvfs(path);
        fs::metadata(path)
    })
}

/// Returns the error for `path` if it is on a mount that does not respond.
pub fn hang_of(path: impl AsRef<Path>) -> Option<io::Error> {
    metadata(path).err().filter(|error| NotResponding::of(error).is_some())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn resolves_paths_like_the_kernel() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("a/b")).unwrap();
        symlink("./a/b", at("relative")).unwrap();
        symlink(at("relative"), at("absolute")).unwrap();
        symlink("loop", at("loop")).unwrap();
        for name in ["a/b", "relative", "absolute/../b/", "a/missing/b", "loop"] {
            let path = at(name);
            let resolved = run_guarded(move |guard| guard.resolve(&path));
            let [actual, expected] = [resolved, fs::canonicalize(at(name))]
                .map(|result| result.map_err(|error| error.raw_os_error()));
            assert_eq!(actual, expected, "{name}");
        }
    }
}
