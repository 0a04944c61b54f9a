//! Parses the `unix://` URL of a container engine's socket.

use std::path::{Path, PathBuf};

use crate::os::unix_socket;

/// Returns the socket path in an engine URL. Fails with a message for the user unless `url` is
/// `unix://` followed by an absolute path that fits in a socket address.
pub(super) fn path(url: &str) -> Result<PathBuf, String> {
    let path = url.strip_prefix("unix://").ok_or_else(|| {
        format!("invalid engine URL {url:?}: expected unix:// followed by a socket path")
    })?;
    let socket = PathBuf::from(path);
    if !socket.is_absolute() {
        return Err(format!("invalid engine URL {url:?}: the socket path must be absolute"));
    }
    if !unix_socket::path_fits(Path::new(path)) {
        return Err(format!(
            "invalid engine URL {url:?}: the socket path is longer than 107 bytes"
        ));
    }
    Ok(socket)
}
