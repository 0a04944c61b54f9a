//! The limit of open files.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the soft limit of open files to the hard one, at most `most`. Where it cannot be raised
/// it stays as it is.
pub fn raise_limit(max: u64) {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    let target = hard.min(max);
    if target > soft {
        // Left as it is: the agent works, with room for fewer connections.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, target, hard);
    }
}
