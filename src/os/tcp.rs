//! Opens TCP listening sockets, and sets the options and checks the origin of API connections.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{
    self, AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, setsockopt, sockopt,
};

use crate::limits::{CLUSTER_STREAM_PROBES, KEEP_ALIVE_PROBE_S};

/// Listens on `address`, even if no network interface has that address yet. The network may come up
/// long after the agent, which must not wait for it.
///
/// # Errors
/// Fails if the port is in use or this user may not bind it.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let fd = socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&fd, sockopt::ReuseAddr, &true)?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // Accept IPv4 too, whatever `net.ipv6.bindv6only` says.
        setsockopt(&fd, sockopt::Ipv6V6Only, &false)?;
    }
    // If the kernel does not support `IP_FREEBIND`, binding still works as long as the address
    // already exists.
    let _ = setsockopt(&fd, sockopt::IpFreebind, &true);
    socket::bind(fd.as_raw_fd(), &SockaddrStorage::from(address))?;
    socket::listen(&fd, Backlog::MAXCONN)?;
    Ok(fd.into())
}

/// Listens on `port` of all interfaces, with IPv6 too if the kernel has it.
pub fn listen_on_all_interfaces(port: u16) -> io::Result<TcpListener> {
    listen((Ipv6Addr::UNSPECIFIED, port).into())
        .or_else(|_| listen((Ipv4Addr::UNSPECIFIED, port).into()))
}

/// Returns true if the route to the IPv4 address `peer` leaves through a physical network
/// interface. False does not prove that the peer is local: it may be behind a VPN or a bridge.
pub fn is_from_other_machine(peer: SocketAddr) -> bool {
    let interface = || {
        // Connecting a UDP socket sends nothing, but chooses the source address of the route.
        let probe = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        probe.connect(peer).ok()?;
        let source = probe.local_addr().ok().filter(|source| source.ip() != peer.ip())?.ip();
        getifaddrs().ok()?.find(|interface| {
            let address = interface.address.as_ref().and_then(SockaddrStorage::as_sockaddr_in);
            address.is_some_and(|address| address.ip() == source)
        })
    };
    interface().is_some_and(|interface| {
        Path::new("/sys/class/net").join(interface.interface_name).join("device").exists()
    })
}

/// Turns off the Nagle delay, so that keystrokes are sent at once, and turns on keepalive, to
/// detect a peer whose link dropped silently. Connections inherit both from their listener.
pub fn set_options(socket: &impl AsFd) -> nix::Result<()> {
    setsockopt(socket, sockopt::TcpNoDelay, &true)?;
    setsockopt(socket, sockopt::KeepAlive, &true)?;
    setsockopt(socket, sockopt::TcpKeepIdle, &KEEP_ALIVE_PROBE_S)?;
    setsockopt(socket, sockopt::TcpKeepInterval, &KEEP_ALIVE_PROBE_S)?;
    setsockopt(socket, sockopt::TcpKeepCount, &3)
}

/// Like [`set_options`], for a stream between a cluster node and a coordinator. The probes also
/// keep the NAT mapping of an idle stream alive.
pub fn set_stream_options(socket: &impl AsFd) -> io::Result<()> {
    set_options(socket)?;
    Ok(setsockopt(socket, sockopt::TcpKeepCount, &CLUSTER_STREAM_PROBES)?)
}
