//! Advertises that a process is alive by binding an abstract Unix socket, which every process in
//! the same network namespace can see. The socket disappears when the process exits for any reason,
//! and leaves no file behind.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// An abstract Unix socket that shows other processes that its owner is alive, until this value is
/// dropped.
#[derive(Debug)]
pub struct LivenessSocket {
    _socket: UnixDatagram,
}

impl LivenessSocket {
    /// Binds the abstract Unix socket `name`. Fails if the name is already bound or is too long
    /// (about 100 bytes).
    pub fn bind(name: &str) -> io::Result<Self> {
        let address = SocketAddr::from_abstract_name(name)?;
        Ok(Self { _socket: UnixDatagram::bind_addr(&address)? })
    }
}

/// Returns whether a live process has bound the abstract Unix socket `name`.
pub fn is_bound(name: &str) -> bool {
    let connect = || {
        let address = SocketAddr::from_abstract_name(name)?;
        // Connecting to a datagram socket queues nothing on the owner's side, so liveness checks
        // cannot accumulate there.
        UnixDatagram::unbound()?.connect_addr(&address)
    };
    connect().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_bound_until_socket_is_dropped() {
        let name = format!("bargee-test/{}", std::process::id());
        assert!(!is_bound(&name));
        let held = LivenessSocket::bind(&name).unwrap();
        assert!(is_bound(&name) && !is_bound(&format!("{name}x")));
        let error = LivenessSocket::bind(&name).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(held);
        assert!(!is_bound(&name));
    }
}
