//! Opens the directories that hold the copies and the reserved space.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::os::file_tree::Node;

/// Opens a directory that holds copies. Only the agent's user may have access to it, because a copy
/// is no longer protected by the permissions of the directories around the original.
pub fn open_store(path: &Path) -> io::Result<Node> {
    let store = Node::open(path)?;
    let is_own = store.metadata.uid() == nix::unistd::geteuid().as_raw();
    if store.metadata.is_dir() && is_own && store.metadata.mode() & 0o077 == 0 {
        return Ok(store);
    }
    let path = path.display();
    Err(io::Error::other(format!("{path} must be a directory that only the agent can access")))
}
