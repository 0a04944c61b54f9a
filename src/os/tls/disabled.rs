//! Replaces `backend.rs` in a build without the `tls` feature. No TLS settings can be created, so
//! the types have no values.

use std::io;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::{ClientOptions, TlsError};
use crate::util::feature::{Feature, NotCompiledIn};

/// The TLS settings of a client.
pub enum ClientConfig {}

/// The TLS settings of a server.
pub enum ServerConfig {}

/// The server side of a listener's TLS connections.
pub enum TlsServer {}

/// Fails, because this build has no TLS.
pub fn client_config(_: &ClientOptions) -> Result<Arc<ClientConfig>, TlsError> {
    Err(TlsError::new(Path::new("the settings for https"), NotCompiledIn(Feature::Tls)))
}

/// Fails, because this build has no TLS.
pub fn server_config(cert_file: &Path, _: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    Err(TlsError::new(cert_file, NotCompiledIn(Feature::Tls)))
}

pub(crate) fn connect(
    config: &Arc<ClientConfig>,
    _: &str,
    _: TcpStream,
    _: Duration,
) -> io::Result<UnixStream> {
    match **config {}
}

impl TlsServer {
    pub(crate) fn start(config: Arc<ServerConfig>, _: impl Send + 'static) -> io::Result<Self> {
        match *config {}
    }

    pub(crate) fn accept(&self, _: TcpStream) -> io::Result<UnixStream> {
        match *self {}
    }
}
