//! Connects to the API of an agent on another device, over HTTP or HTTPS. Used by the CLI's
//! `--host` and by a coordinator that proxies a request to a node.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::ServerName;

use super::tunnel::Proxy;
use super::unix::Endpoint;
use crate::limits::CLI_CONNECT_TIMEOUT_MS;
use crate::os::tcp;
use crate::os::tls::{self, ClientConfig, ClientOptions, TlsError};
use crate::util::text::digits;

/// The address of a remote agent's API, or of an ioFog Controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteUrl {
    uses_tls: bool,
    /// A DNS name or an IP address, without brackets.
    host: String,
    port: u16,
}

impl RemoteUrl {
    /// Parses `http://HOST[:PORT]`, `https://HOST[:PORT]`, or `HOST:PORT` for plain HTTP. The error
    /// message does not include the input, which may contain a password.
    pub fn parse(text: &str) -> Result<Self, String> {
        let url = || {
            let (uses_tls, default_port, rest) = match text.split_once("://") {
                Some(("http", rest)) => (false, Some(80), rest),
                Some(("https", rest)) => (true, Some(443), rest),
                Some(_) => return None,
                None => (false, None, text),
            };
            let authority = rest.strip_suffix('/').unwrap_or(rest);
            let (host, port) = match authority.rsplit_once(':') {
                Some((host, port)) if !port.ends_with(']') => (host, digits(port)?),
                _ => (authority, default_port?),
            };
            let host = match host.strip_prefix('[') {
                Some(ip) => ip.strip_suffix(']').filter(|ip| ip.parse::<Ipv6Addr>().is_ok())?,
                None if host.contains(':') || ServerName::try_from(host).is_err() => return None,
                None => host,
            };
            Some(Self { uses_tls, host: host.to_owned(), port })
        };
        url().ok_or_else(|| "must be http://HOST:PORT, https://HOST:PORT or HOST:PORT".to_owned())
    }

    /// Returns the DNS name or IP address, without brackets or port.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns true if the scheme is `https`.
    pub fn uses_tls(&self) -> bool {
        self.uses_tls
    }

    /// Returns true if the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    /// Returns `HOST:PORT`, as in a `Host` header.
    fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl fmt::Display for RemoteUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.uses_tls { "https" } else { "http" }, self.authority())
    }
}

/// Why there is no connection to a remote agent. No request has been sent in any of these cases.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    /// The token cannot be sent in an HTTP header.
    #[error("invalid API token: a token must consist of printable ASCII characters without spaces")]
    Token,
    /// A certificate or key file cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The name lookup, the TCP connection or the TLS handshake failed.
    #[error("failed to connect to {url}: {}", tls::explain(cause))]
    Connect {
        /// The agent's address.
        url: RemoteUrl,
        /// The error of the step that failed.
        cause: io::Error,
    },
}

/// A remote agent's API, with the token and the TLS settings that are used to reach it.
pub struct Remote {
    url: RemoteUrl,
    token: Option<String>,
    tls: Option<Arc<ClientConfig>>,
}

impl Remote {
    /// Prepares connections to `url`. Reads the files in `tls` only if the URL uses HTTPS.
    pub fn new(
        url: RemoteUrl,
        token: Option<&str>,
        tls: &ClientOptions,
    ) -> Result<Self, RemoteError> {
        if token.is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(RemoteError::Token);
        }
        let tls = url.uses_tls.then(|| tls::client_config(tls)).transpose()?;
        Ok(Self { url, token: token.map(str::to_owned), tls })
    }

    /// Returns the agent's address.
    pub fn url(&self) -> &RemoteUrl {
        &self.url
    }

    /// Opens a connection and returns a blocking socket for its plaintext. Each of the host's
    /// addresses, and then the TLS handshake, may take up to `timeout`.
    ///
    /// Without TLS the result is really a TCP socket, on which everything except the address
    /// methods of `UnixStream` works the same way.
    pub fn open(&self, timeout: Duration) -> Result<UnixStream, RemoteError> {
        self.open_through(None, timeout)
    }

    /// Like [`Self::open`], but connects through a tunnel if there is a `proxy`.
    pub fn open_through(
        &self,
        proxy: Option<&Proxy>,
        timeout: Duration,
    ) -> Result<UnixStream, RemoteError> {
        let open = || -> io::Result<UnixStream> {
            let stream = match proxy {
                None => Self::connect_tcp((self.url.host(), self.url.port), timeout)?,
                Some(proxy) => {
                    let stream = Self::connect_tcp(proxy.address.as_str(), timeout)?;
                    proxy.open_tunnel(&stream, &self.url.authority())?;
                    stream
                }
            };
            tcp::set_options(&stream)?;
            let Some(config) = &self.tls else { return Ok(OwnedFd::from(stream).into()) };
            tls::connect(config, &self.url.host, stream, timeout)
        };
        open().map_err(|cause| RemoteError::Connect { url: self.url.clone(), cause })
    }

    fn connect_tcp(host: impl ToSocketAddrs, timeout: Duration) -> io::Result<TcpStream> {
        let mut result = Err(io::Error::other("the host name has no address"));
        for address in host.to_socket_addrs()? {
            result = result.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        result
    }
}

impl Endpoint for Remote {
    /// Opens a connection. If that fails, the error is `ureq::Error::Other` with a [`RemoteError`].
    fn connect(&self, wait: Option<Duration>) -> Result<UnixStream, ureq::Error> {
        let limit = Duration::from_millis(CLI_CONNECT_TIMEOUT_MS);
        let stream = self.open(wait.map_or(limit, |wait| wait.min(limit)));
        let stream = stream.map_err(|error| ureq::Error::Other(error.into()))?;
        stream.set_write_timeout(wait)?;
        Ok(stream)
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        let bearer = self.token.iter().map(|token| ("Authorization", format!("Bearer {token}")));
        [("Host", self.url.authority())].into_iter().chain(bearer).collect()
    }
}

/// Formats the address only, because the token is a secret.
impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Remote({})", self.url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_has_only_a_scheme_a_host_and_a_port() {
        let parse = |text| RemoteUrl::parse(text).ok().map(|url| url.to_string());
        for (text, canonical) in [
            ("gate-1:7373", "http://gate-1:7373"),
            ("http://10.0.0.1", "http://10.0.0.1:80"),
            ("https://gate.example:7373/", "https://gate.example:7373"),
            ("https://[::1]", "https://[::1]:443"),
            ("[::1]:7373", "http://[::1]:7373"),
        ] {
            assert_eq!(parse(text).as_deref(), Some(canonical));
        }
        let invalid =
            "gate,:1,::1:1,[a]:1,a:65536,a:+1,tcp://a:1,http://u:p@a:1,http://a/v1,a\r\nb:1";
        for text in invalid.split(',') {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn token_cannot_inject_a_header() {
        let url = RemoteUrl::parse("a:1").unwrap();
        let remote = Remote::new(url, Some("x\r\nHost:b"), &ClientOptions::default());
        assert!(matches!(remote, Err(RemoteError::Token)));
    }
}
