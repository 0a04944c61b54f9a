//! Raises this process's limit on open file descriptors.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the soft limit on open files to the hard limit, but not above `max`. Leaves the limit
/// unchanged if it cannot be raised.
pub fn raise_limit(max: u32) {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    let target = hard.min(max.into());
    if target > soft {
        // If the open-file limit cannot be raised, the agent still works; it can just hold fewer
        // connections.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, target, hard);
    }
}
