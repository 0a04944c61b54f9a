//! Checks whether host ports are available, finds the processes that use them, and finds free
//! ones.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, slice};

use crate::domain::protocol::HostListener;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{Port, Protocol};
use crate::os::{random, sockets};

/// The host ports that the agent assigns on containerd. CNI binds no socket to a published port, so
/// the range lies above Linux's default ephemeral ports, which the kernel may give to any process.
const ASSIGNED_PORTS: RangeInclusive<u16> = 61_000..=65_535;

/// Prefixes of the names of the processes that hold a published port for a container engine. Such a
/// port belongs to a container, or the engine has failed to release it.
const ENGINE_PROCESSES: &[&str] =
    &["dockerd", "docker-proxy", "conmon", "podman", "rootless", "slirp4netns", "pasta", "passt"];

/// Returns the processes and unmanaged containers that listen on one of `ports`.
///
/// If the listening process belongs to a container engine, or the agent may not inspect it, the
/// port counts as in use only if `find_container` names an unmanaged container that publishes it.
pub fn find_listeners<'a>(
    ports: impl Iterator<Item = &'a Port>,
    find_container: impl Fn(&Port) -> Option<String>,
) -> Vec<HostListener> {
    let ports: Vec<&Port> = ports.filter(|port| port.host_port.is_some()).collect();
    if ports.is_empty() {
        return Vec::new();
    }
    let mut blocked = Vec::new();
    for (protocol, all) in [(Protocol::Tcp, sockets::tcp()), (Protocol::Udp, sockets::udp())] {
        for socket in all {
            let (ip, host_port) = (socket.address.ip(), Some(socket.address.port()));
            let bound = Port { host_ip: Some(ip), host_port, container_port: 0, protocol };
            // A socket that listens on `::` usually occupies the IPv4 port too, but the only way to
            // find out is to try to bind that port.
            let is_dual_stack = |port: &Port| {
                ip.is_ipv6()
                    && ip.is_unspecified()
                    && Port { host_ip: None, ..bound }.overlaps(port)
                    && check(slice::from_ref(port)).is_err()
            };
            let is_same_family =
                |port: &Port| port.host_ip.is_none_or(|own| own.is_ipv4() == ip.is_ipv4());
            let same = ports
                .iter()
                .filter(|port| is_same_family(port) && bound.overlaps(port) || is_dual_stack(port));
            blocked.extend(same.map(|port| (*port, socket.inode)));
        }
    }
    let owners = sockets::owners(&blocked.iter().map(|(_, inode)| *inode).collect::<BTreeSet<_>>());
    let listeners = blocked.into_iter().filter_map(|(port, inode)| {
        let is_engine = |name: &str| ENGINE_PROCESSES.iter().any(|prefix| name.starts_with(prefix));
        let owner = match owners.get(&inode).filter(|process| !is_engine(&process.name)) {
            Some(process) => format!("process {} (PID {})", process.name, process.pid),
            None => format!("container {}", find_container(port)?),
        };
        Some(HostListener { port: port.clone(), owner })
    });
    listeners.collect()
}

/// Checks that the host ports in `ports` are free by briefly binding each one. Fails with a
/// `Transient` error that names the first unavailable port.
///
/// A port that only the engine may bind, such as a privileged port, counts as free. Any conflict on
/// it shows up when the container starts.
pub fn check(ports: &[Port]) -> EngineResult<()> {
    for port in ports {
        let Some(number) = port.host_port else { continue };
        if let Err(error) = try_bind(port)
            && matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable)
        {
            let object = format!("{}:{number}/{}", address(port), port.protocol.as_str());
            let text = format!("the host port is not available: {error}");
            return Err(EngineError::new(EngineErrorKind::Transient, "check port", object, text));
        }
    }
    Ok(())
}

/// Returns a number in [`ASSIGNED_PORTS`] that is not in `published`, and that no socket uses with
/// the address and protocol of `port`. Fails if there is none, or if the address is not local.
pub(crate) fn find_free(port: &Port, published: &BTreeSet<u16>) -> io::Result<u16> {
    // Concurrent creates share this counter, so they get different ports. The random start keeps
    // two agents on one host apart.
    static NEXT: LazyLock<AtomicUsize> =
        LazyLock::new(|| AtomicUsize::new(random::number().unwrap_or_default() as usize));
    for _ in ASSIGNED_PORTS {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed) % ASSIGNED_PORTS.len();
        let number = ASSIGNED_PORTS.start() + offset as u16;
        if published.contains(&number) {
            continue;
        }
        match try_bind(&Port { host_port: Some(number), ..port.clone() }) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            result => return result.map(|()| number),
        }
    }
    let (first, last) = ASSIGNED_PORTS.into_inner();
    Err(io::Error::other(format!("all ports from {first} to {last} are in use")))
}

/// Returns `ports` with the wildcard host addresses `0.0.0.0` and `::` removed, and without the
/// duplicates that this creates.
///
/// Podman and CNI publish ports with firewall rules, where no address means every address of the
/// host. Podman 4 matches `0.0.0.0` literally, and `::` gets no rule on an IPv4-only network.
pub(crate) fn without_wildcards(ports: &[Port]) -> Vec<Port> {
    let mut merged = Vec::new();
    for port in ports {
        let port = Port { host_ip: port.host_ip.filter(|ip| !ip.is_unspecified()), ..port.clone() };
        if !merged.contains(&port) {
            merged.push(port);
        }
    }
    merged
}

/// Binds a host port and releases it again.
fn try_bind(port: &Port) -> io::Result<()> {
    let address = (address(port), port.host_port.unwrap_or_default());
    match port.protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    }
}

fn address(port: &Port) -> IpAddr {
    port.host_ip.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    fn port(protocol: Protocol, number: u16) -> Port {
        let host_ip = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
        Port { host_ip, host_port: Some(number), container_port: 80, protocol }
    }

    #[test]
    fn port_is_unavailable_while_bound() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let number = listener.local_addr().unwrap().port();
        let error = check(&[port(Protocol::Tcp, number)]).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::Transient);
        assert_eq!(error.object, format!("127.0.0.1:{number}/tcp"));
        // Binding a port on all addresses conflicts with a listener on that port on any one
        // address.
        let all = Port { host_ip: None, ..port(Protocol::Tcp, number) };
        assert!(check(&[all]).is_err());
        drop(listener);
        check(&[port(Protocol::Tcp, number)]).unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let number = socket.local_addr().unwrap().port();
        assert!(check(&[port(Protocol::Udp, number)]).is_err());
    }

    #[test]
    fn finds_the_process_that_listens_on_a_port() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        for (protocol, address) in
            [(Protocol::Tcp, tcp.local_addr()), (Protocol::Udp, udp.local_addr())]
        {
            let same = port(protocol, address.unwrap().port());
            let all = Port { host_ip: None, ..same };
            let other = Port { host_ip: Some(Ipv4Addr::new(127, 0, 0, 2).into()), ..same };
            let found = find_listeners([&same, &all, &other].into_iter(), |_| None);
            let pid = format!("(PID {})", std::process::id());
            assert!(found.iter().all(|found| found.owner.ends_with(&pid)), "{found:?}");
            assert_eq!(found.into_iter().map(|found| found.port).collect::<Vec<_>>(), [same, all]);
        }
    }

    #[test]
    fn port_on_non_local_address_is_unavailable() {
        let host_ip = Some(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)));
        let non_local = Port { host_ip, ..port(Protocol::Tcp, 8080) };
        assert!(check(&[non_local]).is_err());
        let any = Port { host_port: None, ..port(Protocol::Tcp, 0) };
        check(std::slice::from_ref(&any)).unwrap();
    }

    #[test]
    fn assigned_port_is_not_ephemeral_published_or_bound() {
        let any = Port { host_port: None, ..port(Protocol::Tcp, 0) };
        let number = find_free(&any, &BTreeSet::new()).unwrap();
        assert!(number > 60_999, "{number}");
        assert_ne!(find_free(&any, &BTreeSet::new()).unwrap(), number);
        let others = ASSIGNED_PORTS.filter(|other| *other != number).collect();
        assert_eq!(find_free(&any, &others).unwrap(), number);
        let _listener = TcpListener::bind(("127.0.0.1", number)).unwrap();
        assert!(find_free(&any, &others).is_err());
    }
}
