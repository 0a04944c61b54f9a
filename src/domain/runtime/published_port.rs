//! A port that a running container publishes on the host.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use crate::domain::spec::Protocol;

/// A published port as the engine reports it. Unlike a port in a manifest, it always has a host
/// port. Ports sort by container port first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PublishedPort {
    /// The port inside the container that traffic is forwarded to.
    pub container_port: u16,
    /// Whether TCP or UDP traffic is forwarded.
    pub protocol: Protocol,
    /// The host address. Podman reports none for a port that is published on all addresses.
    pub host_ip: Option<IpAddr>,
    /// The port on the host.
    pub host_port: u16,
}

impl PublishedPort {
    /// Reads a port that was stored in its `Display` form.
    pub fn from_stored(text: &str) -> Option<Self> {
        let (host, container_side) = text.split_once("->")?;
        let (container_port, protocol) = container_side.split_once('/')?;
        let (host_ip, host_port) = match host.strip_prefix(':') {
            Some(number) => (None, number.parse().ok()?),
            None => host.parse().map(|host: SocketAddr| (Some(host.ip()), host.port())).ok()?,
        };
        let (container_port, protocol) = (container_port.parse().ok()?, Protocol::parse(protocol)?);
        Some(Self { container_port, protocol, host_ip, host_port })
    }
}

/// Formats the port as `docker ps` does: `0.0.0.0:8080->80/tcp`. The store and containerd's
/// annotations hold this text, so it must not change.
impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host_ip {
            Some(ip) => write!(f, "{}", SocketAddr::new(ip, self.host_port))?,
            None => write!(f, ":{}", self.host_port)?,
        }
        write!(f, "->{}/{}", self.container_port, self.protocol.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets unit tests compare a port with its text.
    impl PartialEq<&str> for PublishedPort {
        fn eq(&self, other: &&str) -> bool {
            format!("{self}").as_str() == *other
        }
    }

    #[test]
    fn stored_text_round_trips() {
        for text in ["0.0.0.0:8080->80/tcp", "[::]:53->5353/udp", ":8080->80/tcp"] {
            assert_eq!(PublishedPort::from_stored(text).unwrap(), text);
        }
    }
}
