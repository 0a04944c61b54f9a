//! The TLS connections between nodes and coordinators, all of which use one port.
//!
//! The client chooses a protocol through ALPN, and both sides then exchange length-prefixed
//! frames. This module authenticates the peers and bounds their traffic. The meaning of a node's
//! messages is left to `cluster::node` and `cluster::session`.

mod api_certificate;
mod channel;
mod dial;
mod server;
pub mod streams;
#[cfg(test)]
mod tests;
mod tls;

pub use api_certificate::api_server_config;
pub use dial::{DialError, DialErrorKind, NodeDialer, dial_coordinator, join};
pub use server::{Peer, Server, ServerHandle, StreamHandler};

/// A connection whose handshake is done, for `os::tls::relay::RelayThread::add`.
pub type TlsStream = (rustls::Connection, std::net::TcpStream);

/// The purpose of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Protocol {
    /// A node's heartbeats, assignments and reports.
    Node,
    /// One request to join and its response, as JSON.
    Join,
    /// One frame that identifies the stream, followed by its bytes.
    Stream,
}

impl Protocol {
    const ALL: [Self; 3] = [Self::Node, Self::Join, Self::Stream];

    /// Returns the ALPN name. An incompatible change of a protocol needs a new one, which
    /// coordinators must offer next to the old one.
    fn alpn(self) -> &'static [u8] {
        match self {
            Self::Node => b"bargee-node/1",
            Self::Join => b"bargee-join/1",
            Self::Stream => b"bargee-stream/1",
        }
    }
}
