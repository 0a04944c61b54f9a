//! The entry point of the helper process that works on files in a rootless engine's user namespace.

use std::ffi::OsString;
use std::os::unix::fs::lchown;

use super::snapshots;
use crate::os::projected_dir;
use crate::os::user_namespace::{self, HELPER_ARGUMENT, Task};

/// Runs the task in `arguments`, which exclude the program's name, and returns whether it
/// succeeded. Returns `None` if an agent did not start this process as its helper.
///
/// Must be called before any other thread is started.
pub fn run_if_helper(mut arguments: impl Iterator<Item = OsString>) -> Option<bool> {
    arguments.next().filter(|first| first == HELPER_ARGUMENT)?;
    let task = arguments.next()?.into_string().ok()?;
    Some(user_namespace::serve(&task, |task, is_wanted| match task {
        Task::Chown(path, (uid, gid)) => lchown(path, Some(uid), Some(gid)),
        Task::Remove(path) => projected_dir::remove(&path),
        Task::Snapshot(step) => snapshots::worker::execute_in_helper(step, is_wanted),
    }))
}
