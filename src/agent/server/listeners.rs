//! Opens the API's listeners, a Unix socket and an optional TCP port, and sets up their access
//! control.

use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use super::tokens::Tokens;
use crate::agent::AgentError;
use crate::api::ServerOptions;
use crate::api::auth::AccessControl;
use crate::config::{AccessConfig, Config};
use crate::os::tls::{self, ServerConfig};
use crate::os::{group, tcp};

/// Binds the API's Unix socket. If `api.listen` is set, also loads the tokens and the TLS
/// certificate, and binds the TCP port. No requests are served yet.
pub fn listen(config: &Config) -> Result<(ServerOptions, Tokens), AgentError> {
    let settings = &config.access;
    let mut hosts = [&settings.hosts.value[..], std::slice::from_ref(&config.node.value)].concat();
    hosts.extend(config.cluster.advertised_host().map(str::to_owned));
    let access = Arc::new(AccessControl::new(hosts, settings.public.value.clone()));
    let tokens = Tokens::new(Arc::clone(&access));
    let group = socket_group(settings)?;
    let (mut network, mut tls) = (None, None);
    if let Some(address) = settings.listen.value {
        tokens.load(settings).map_err(AgentError::Config)?;
        tls = load_certificate(settings)?;
        let failed = |error| format!("api.listen: failed to listen on {address}: {error}");
        let listener = tcp::listen(address).map_err(|error| AgentError::Config(failed(error)))?;
        log::info!("API listening on TCP address {}", listener.local_addr()?);
        network = Some(listener);
    }
    let local = bind_unix_socket(&config.api_socket.value, group)?;
    let (private_dir, debug) = (config.data_dir.value.clone(), config.telemetry.debug.value);
    let options = ServerOptions {
        local,
        network,
        tls,
        private_dir,
        access,
        debug,
        cluster: None,
        remote_streams: Default::default(),
    };
    Ok((options, tokens))
}

/// Returns the ID of the group that `api.group` names, or `None` if it is not set.
pub fn socket_group(settings: &AccessConfig) -> Result<Option<u32>, AgentError> {
    let Some(name) = &settings.group.value else { return Ok(None) };
    let missing =
        format!("api.group: group {name} does not exist; create it or use a numeric group ID");
    group::id(name).map(Some).ok_or(AgentError::Config(missing))
}

/// Returns the TLS settings of the API's TCP listener, or `None` if it serves plain HTTP.
pub fn load_certificate(settings: &AccessConfig) -> Result<Option<Arc<ServerConfig>>, AgentError> {
    let files = settings.cert_file.value.as_deref().zip(settings.key_file.value.as_deref());
    let failed = |error| AgentError::Config(format!("api.certFile, api.keyFile: {error}"));
    files.map(|(cert, key)| tls::server_config(cert, key).map_err(failed)).transpose()
}

/// Binds the API's Unix socket, accessible to its owner and group. A stale socket left by a dead
/// agent is replaced. The data directory lock rules out a live agent with the same data directory,
/// and a test connection rules out any other.
fn bind_unix_socket(path: &Path, group: Option<u32>) -> Result<UnixListener, AgentError> {
    let failed = |cause| AgentError::Socket { path: path.to_owned(), cause };
    let failed_with = |text: String| failed(io::Error::other(text));
    let hint = "check that the directory exists and is writable";
    let failed_with_hint = |cause: io::Error| failed_with(format!("{cause}; {hint}"));
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).map_err(failed_with_hint)?;
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        let text = "another agent is already listening on this socket; stop it or set a different \
             `api.socket`";
        return Err(failed_with(text.to_owned()));
    }
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path).map_err(failed_with_hint)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660)).map_err(failed_with_hint)?;
    if group.is_some() {
        let text = "failed to change the socket's group to api.group";
        chown(path, None, group).map_err(|cause| failed_with(format!("{text}: {cause}")))?;
    }
    Ok(listener)
}
