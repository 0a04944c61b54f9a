//! Raises this process's limit on open file descriptors.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the soft limit on open files to the hard limit, but not above `max`. Leaves the limit
/// unchanged if it cannot be raised. Returns how many of `max` files the process may open.
pub fn raise_limit(max: u32) -> u32 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return max };
    let target = hard.min(max.into());
    // If the open-file limit cannot be raised, the agent still works; it can just hold fewer
    // connections.
    let is_raised = target <= soft || setrlimit(Resource::RLIMIT_NOFILE, target, hard).is_ok();
    u32::try_from(if is_raised { target } else { soft }).unwrap_or(max)
}
