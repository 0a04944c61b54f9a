//! Where the API is served, and for whom.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;

use super::AgentError;
use super::tokens::Tokens;
use crate::api::Setup;
use crate::api::access::Access;
use crate::config::Settled;
use crate::os::{group, tcp};

/// Makes the socket, and the port with its tokens if the config wants one. Nobody is served yet.
///
/// # Errors
/// One of them cannot be had.
pub fn listen(config: &Settled) -> Result<(Setup, Tokens), AgentError> {
    let wanted = &config.access;
    let hosts = [&wanted.hosts.value[..], std::slice::from_ref(&config.node.value)].concat();
    let access = Arc::new(Access::new(hosts, wanted.public.value.clone()));
    let tokens = Tokens::new(Arc::clone(&access));
    let group = wanted.group.value.as_deref().map(|name| {
        let missing = format!("api.group: there is no group {name}; make it, or name its number");
        group::id(name).ok_or(AgentError::Config(missing))
    });
    let group = group.transpose()?;
    let mut network = None;
    if let Some(address) = wanted.listen.value {
        tokens.load(wanted).map_err(AgentError::Config)?;
        let failed = |error| format!("api.listen: cannot listen on {address}: {error}");
        let listener = tcp::listen(address).map_err(|error| AgentError::Config(failed(error)))?;
        log::info!("the API is served on TCP at {}", listener.local_addr()?);
        network = Some(listener);
    }
    let local = socket(&config.api_socket.value, group)?;
    let (private, debug) = (config.data_dir.value.clone(), config.watching.debug.value);
    Ok((Setup { local, network, private, access, debug }, tokens))
}

/// Binds the API's socket for owner and group. A socket left by a dead agent is replaced; that no
/// living one holds it is what the lock on the data directory says, and a connect tells the rest.
fn socket(path: &Path, group: Option<u32>) -> Result<UnixListener, AgentError> {
    let failed = |cause| AgentError::Socket { path: path.to_owned(), cause };
    let hinted = |cause: io::Error| {
        failed(io::Error::other(format!("{cause}; is the directory there and writable?")))
    };
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).map_err(hinted)?;
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(failed(io::Error::other(
            "another agent answers there already; stop it, or name another `api.socket`",
        )));
    }
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path).map_err(hinted)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660)).map_err(hinted)?;
    if group.is_some() {
        chown(path, None, group).map_err(|cause| {
            failed(io::Error::other(format!("it cannot be given to api.group: {cause}")))
        })?;
    }
    Ok(listener)
}
