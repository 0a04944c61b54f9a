//! Translates a container's user and group IDs to the host's, and works on the files of a rootless
//! engine's containers.
//!
//! Those files belong to subordinate IDs, over which the unprivileged agent has no rights. The
//! agent's user owns the engine's user namespace, however, and is root inside it. A process with
//! threads cannot enter a namespace, so the agent starts its own executable as a helper.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::signal::{Signal, raise};
use nix::unistd::geteuid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{ffi, thread};

/// The first argument of the helper process. The second one is its [`Task`] as JSON.
pub const HELPER_ARGUMENT: &str = "user-namespace-helper";
/// Interval for checking whether the helper's task is still wanted.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_ERROR_BYTES: u64 = 8_192;

/// The namespace of the rootless engine that was found last, for code that knows no engine.
static ENGINE: Mutex<Option<Arc<UserNamespace>>> = Mutex::new(None);

/// A user ID and a group ID.
pub type Owner = (u32, u32);

/// How an engine maps the IDs in its containers to those of the host.
#[derive(Clone, Debug, Default)]
pub enum IdMapping {
    /// Containers use the host's IDs.
    #[default]
    Identity,
    /// Docker's `userns-remap`: the IDs count up from this owner, which is the container's root.
    Remapped(Owner),
    /// The engine and its containers run in this namespace.
    Rootless(Arc<UserNamespace>),
}

impl IdMapping {
    /// Returns the mapping of the rootless engine that runs as the process `pid`, and remembers its
    /// namespace for [`run_in_engine`].
    pub fn of_rootless_engine(pid: u32) -> io::Result<Self> {
        let file = File::open(format!("/proc/{pid}/ns/user"))?;
        if file.metadata()?.ino() == fs::metadata("/proc/self/ns/user")?.ino() {
            return Ok(Self::Identity);
        }
        let read = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}"));
        let (uid_map, gid_map) = (read("uid_map")?, read("gid_map")?);
        let namespace = Arc::new(UserNamespace { file, uid_map, gid_map });
        *ENGINE.lock() = Some(Arc::clone(&namespace));
        Ok(Self::Rootless(namespace))
    }

    fn host_owner(&self, (uid, gid): Owner) -> io::Result<Owner> {
        let owner = match self {
            Self::Identity => Some((uid, gid)),
            Self::Remapped(root) => root.0.checked_add(uid).zip(root.1.checked_add(gid)),
            Self::Rootless(it) => host_id(&it.uid_map, uid).zip(host_id(&it.gid_map, gid)),
        };
        owner.ok_or_else(|| {
            io::Error::other(format!(
                "the engine does not map the owner {uid}:{gid}; use lower IDs, or extend the \
                 ranges in /etc/subuid and /etc/subgid"
            ))
        })
    }

    /// Returns the owner that the agent must give to its new files, so that they belong to the
    /// container's root. Returns `None` if they already do, or if the agent cannot change them.
    pub fn container_root(&self) -> Option<Owner> {
        self.host_owner((0, 0)).ok().filter(|root| *root != (0, 0) && geteuid().is_root())
    }

    /// Returns the namespace in which work on containers' files must run, if the agent's own rights
    /// are not enough.
    pub fn helper_namespace(&self) -> Option<&UserNamespace> {
        match self {
            Self::Rootless(namespace) if !geteuid().is_root() => Some(&**namespace),
            _ => None,
        }
    }

    /// Makes containers see `owner` as the owner of `path`, unless they already do. No container
    /// may be able to replace `path`.
    pub fn chown(&self, path: &Path, owner: Owner) -> io::Result<()> {
        let ((uid, gid), metadata) = (self.host_owner(owner)?, fs::metadata(path)?);
        // An agent that is not root cannot give a file to a rootful engine's root, so it keeps it.
        let helper = self.helper_namespace();
        let can_give_to_root = helper.is_some() || geteuid().is_root();
        let changed = |inside: u32, wanted: u32, actual: u32| {
            (wanted != actual && (inside != 0 || can_give_to_root)).then_some(wanted)
        };
        let ids = (changed(owner.0, uid, metadata.uid()), changed(owner.1, gid, metadata.gid()));
        match (ids, helper) {
            ((None, None), _) => Ok(()),
            (_, Some(namespace)) => namespace.run(&Task::Chown(path.to_owned(), owner), &|| true),
            ((uid, gid), None) => chown(path, uid, gid),
        }
    }
}

/// Looks up `id` in the text of a `uid_map` or `gid_map` file; see user_namespaces(7).
fn host_id(map: &str, id: u32) -> Option<u32> {
    map.lines().find_map(|line| {
        let mut numbers = line.split_whitespace().map(|number| number.parse::<u32>().ok());
        let (inside, outside, count) = (numbers.next()??, numbers.next()??, numbers.next()??);
        outside.checked_add(id.checked_sub(inside).filter(|offset| *offset < count)?)
    })
}

/// The work of one helper process.
#[derive(Serialize, Deserialize, Debug)]
pub enum Task {
    /// Changes the owner of a file. The IDs are those inside the namespace.
    Chown(PathBuf, Owner),
    /// Removes a directory tree.
    Remove(PathBuf),
    /// Runs a step of a snapshot, which the agent defines.
    Snapshot(serde_json::Value),
}

/// A rootless engine's user namespace. It stays usable while the engine is down.
#[derive(Debug)]
pub struct UserNamespace {
    file: File,
    uid_map: String,
    gid_map: String,
}

impl UserNamespace {
    /// Runs `task` as the namespace's root, and waits for it. Asks the helper to give up once
    /// `is_wanted` returns false.
    pub fn run(&self, task: &Task, is_wanted: &dyn Fn() -> bool) -> io::Result<()> {
        let (socket, helper_socket) = UnixStream::pair()?;
        socket.set_read_timeout(Some(CANCEL_POLL_INTERVAL))?;
        // This path is the agent's own version, even after an upgrade has replaced the file.
        let mut helper = Command::new("/proc/self/exe")
            .arg0("bargee")
            .args([HELPER_ARGUMENT, serde_json::to_string(task)?.as_str()])
            .stdin(self.file.try_clone()?)
            .stdout(OwnedFd::from(helper_socket))
            .process_group(0)
            .spawn()?;
        let (mut reader, mut message) = ((&socket).take(MAX_ERROR_BYTES), Vec::new());
        let mut is_canceled = false;
        while reader.read_to_end(&mut message).is_err_and(|it| it.kind() == ErrorKind::WouldBlock) {
            is_canceled = is_canceled || !is_wanted() && (&socket).write_all(b"x").is_ok();
        }
        match helper.wait()? {
            status if status.success() => Ok(()),
            status if message.is_empty() => {
                Err(io::Error::other(format!("the helper process ended with {status}")))
            }
            _ => Err(io::Error::other(String::from_utf8_lossy(&message).into_owned())),
        }
    }
}

/// Runs `task` in the rootless engine's namespace. Returns `None` if no such engine is known.
pub fn run_in_engine(task: &Task) -> Option<io::Result<()>> {
    let namespace = ENGINE.lock().clone()?;
    Some(namespace.run(task, &|| true))
}

/// Runs the helper's side of [`UserNamespace::run`], and returns true on success. `execute` gets
/// the task, and a function that tells whether it is still wanted.
///
/// Must be called before any other thread is started.
pub fn serve(task: &str, execute: impl FnOnce(Task, &dyn Fn() -> bool) -> io::Result<()>) -> bool {
    let Ok(mut socket) = io::stdout().as_fd().try_clone_to_owned().map(File::from) else {
        return false;
    };
    let run = || -> io::Result<()> {
        ffi::enter_user_namespace(io::stdin().as_fd()).map_err(|error| {
            io::Error::other(format!("failed to enter the engine's user namespace: {error}"))
        })?;
        let is_wanted = Arc::new(AtomicBool::new(true));
        let (mut from_agent, flag) = (socket.try_clone()?, Arc::clone(&is_wanted));
        thread::spawn("helper-cancel", move || {
            while from_agent.read_exact(&mut [0]).is_ok() {
                flag.store(false, Ordering::Relaxed);
            }
            // The agent is gone. The next one repeats the task, and the two must not overlap.
            let _ = raise(Signal::SIGKILL);
        })?;
        execute(serde_json::from_str(task)?, &|| is_wanted.load(Ordering::Relaxed))
    };
    let Err(error) = run() else { return true };
    let _ = socket.write_all(error.to_string().as_bytes());
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_looked_up_in_every_range() {
        let map = "         0       1500          1\n         1     100000      65536\n";
        let found = [0, 1, 1_000, 65_536, 65_537].map(|id| host_id(map, id));
        assert_eq!(found, [Some(1_500), Some(100_000), Some(100_999), Some(165_535), None]);
    }
}
