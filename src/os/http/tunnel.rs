//! Opens tunnels through the HTTP proxy that `HTTPS_PROXY` names.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::limits::{CLUSTER_HANDSHAKE_TIMEOUT_MS, CLUSTER_PROXY_RESPONSE_BYTES};
use crate::os::clock;
use crate::os::http::proxy;
use crate::util::text::digits;

/// An HTTP proxy that supports `CONNECT`.
pub struct Proxy {
    /// The proxy's `host:port`.
    pub address: String,
    /// The `Proxy-Authorization` header line, or nothing.
    authorization: String,
}

impl Proxy {
    /// Returns the proxy through which the environment says to reach `host`.
    pub fn from_env(host: &str) -> io::Result<Option<Self>> {
        Ok(proxy::for_host(host)?.as_ref().map(Self::new))
    }

    /// Returns the proxy for a request to `url`, by the rules of [`proxy::for_url`].
    pub fn for_url(url: &ureq::http::Uri) -> io::Result<Option<Self>> {
        Ok(proxy::for_url(url)?.as_ref().map(Self::new))
    }

    fn new(proxy: &ureq::Proxy) -> Self {
        let authorization = proxy.username().map(|user| {
            let pair = format!("{user}:{}", proxy.password().unwrap_or_default());
            format!("Proxy-Authorization: Basic {}\r\n", STANDARD.encode(pair))
        });
        let address = format!("{}:{}", proxy.host(), proxy.port());
        Self { address, authorization: authorization.unwrap_or_default() }
    }

    /// Asks the proxy at the other end of `socket` for a tunnel to the `host:port` in `target`.
    pub fn open_tunnel(&self, mut socket: &TcpStream, target: &str) -> io::Result<()> {
        let authorization = &self.authorization;
        let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n");
        socket.set_write_timeout(Some(Duration::from_millis(CLUSTER_HANDSHAKE_TIMEOUT_MS)))?;
        socket.write_all(request.as_bytes())?;
        let head = read_head(socket)?;
        let mut words = head.split_ascii_whitespace();
        let is_http = words.next().is_some_and(|version| version.starts_with("HTTP/"));
        match words.next().filter(|_| is_http).and_then(digits::<u16>) {
            Some(200..=299) => Ok(()),
            Some(407) => Err(io::Error::other(
                "the proxy answered with status 407; check the user and password in HTTPS_PROXY",
            )),
            Some(code) => Err(io::Error::other(format!("the proxy answered with status {code}"))),
            None => Err(io::Error::other("the proxy did not answer with HTTP")),
        }
    }
}

/// Reads the head of a response one byte at a time, so that nothing of the tunnel is consumed.
fn read_head(mut socket: &TcpStream) -> io::Result<String> {
    let deadline_ms = clock::boot_ms() + CLUSTER_HANDSHAKE_TIMEOUT_MS;
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        let remaining_ms = deadline_ms.saturating_sub(clock::boot_ms());
        if remaining_ms == 0 {
            return Err(io::Error::new(ErrorKind::TimedOut, "the proxy did not answer in time"));
        } else if head.len() >= CLUSTER_PROXY_RESPONSE_BYTES {
            return Err(io::Error::other("the proxy's answer is too long"));
        }
        socket.set_read_timeout(Some(Duration::from_millis(remaining_ms)))?;
        let mut byte = [0];
        match socket.read(&mut byte) {
            Ok(0) => return Err(io::Error::other("the proxy closed the connection")),
            Ok(_) => head.extend(byte),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn tunnel_opens_only_after_a_success_and_loses_no_data() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Proxy::new(&ureq::Proxy::new("http://a:b%40c@proxy:3128").unwrap());
        assert_eq!(proxy.address, "proxy:3128");
        for (status, is_open) in [("HTTP/1.0 200 OK", true), ("HTTP/1.1 403 No", false)] {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (mut server, _) = listener.accept().unwrap();
            write!(server, "{status}\r\nVia: x\r\n\r\n!").unwrap();
            assert_eq!(proxy.open_tunnel(&client, "fleet:7443").is_ok(), is_open);
            let expected = "CONNECT fleet:7443 HTTP/1.1\r\nHost: fleet:7443\r\n\
                            Proxy-Authorization: Basic YTpiQGM=\r\n\r\n";
            assert_eq!(read_head(&server).unwrap(), expected);
            let mut next = [0];
            client.read_exact(&mut next).unwrap();
            assert_eq!(&next, b"!");
        }
    }
}
