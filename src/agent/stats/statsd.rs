//! Sends the agent's metrics to a statsd server every 10 s. Failures do not affect the rest of the
//! agent.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Weak;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};

use crate::agent::server::backend::AgentBackend;
use crate::api::{ClusterOptions, metrics};
use crate::limits::STATSD_BYTES;
use crate::os::thread;

/// Starts the thread that sends the metrics to `address` every `interval`. The thread exits when
/// the returned sender is dropped. It is not joined, because it may be blocked in a DNS lookup.
pub fn start(
    address: String,
    interval: Duration,
    backend: Weak<AgentBackend>,
    cluster: Option<ClusterOptions>,
) -> io::Result<Sender<()>> {
    let (stop, stopped) = bounded(0);
    thread::spawn("statsd", move || {
        let (mut socket, mut failure_logged) = (None, false);
        while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let Some(agent) = backend.upgrade() else { return };
            let lines =
                metrics::statsd::render(&metrics::collect::snapshot(&*agent, cluster.as_ref()));
            // Release the API backend before resolving the statsd address, because a blocked DNS
            // lookup must not keep the backend alive.
            drop(agent);
            let connected = socket.take().map_or_else(|| connect(&address), Ok);
            match connected.and_then(|connected| send(&connected, &lines).map(|()| connected)) {
                Ok(connected) => socket = Some(connected),
                // Log only the first failure to send metrics to statsd. When no server is
                // listening, every second UDP send appears to succeed, so logging each new failure
                // would flood the log.
                Err(error) if !std::mem::replace(&mut failure_logged, true) => {
                    log::warn!(
                        "failed to send metrics to statsd at {address}: {error} (further \
                         failures are not logged)"
                    );
                }
                Err(_) => {}
            }
        }
    })?;
    Ok(stop)
}

fn connect(address: &str) -> io::Result<UdpSocket> {
    let to = address.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
    let from: SocketAddr = match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(from)?;
    socket.connect(to)?;
    Ok(socket)
}

fn send(socket: &UdpSocket, lines: &[String]) -> io::Result<()> {
    let mut datagram = String::new();
    for line in lines {
        if datagram.len() + line.len() > STATSD_BYTES {
            socket.send(std::mem::take(&mut datagram).as_bytes())?;
        }
        datagram.push_str(line);
    }
    socket.send(datagram.as_bytes()).map(drop)
}
