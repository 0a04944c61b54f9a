//! Connects both ends of a stream for `logs`, `exec` or `run` to the API: a coordinator's API opens
//! streams, and a node's API serves them.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use crate::api::ServerOptions;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::net::streams::{SendTicket, Streams};
use crate::cluster::net::{NodeDialer, Server, ServerHandle};
use crate::cluster::{NodeStreams, Platform};
use crate::limits;
use crate::os::tls::relay::RelayThread;
use crate::os::{tcp, thread};

/// A coordinator's server for the connections and streams of nodes.
pub struct NodeListener {
    server: Server,
    streams: Arc<Streams>,
}

/// Serves nodes and other coordinators on `listener`.
pub fn start_server(
    listener: TcpListener,
    coordinator: Coordinator,
    platform: Arc<dyn Platform>,
) -> io::Result<NodeListener> {
    let handle = Arc::new(OnceLock::<ServerHandle>::new());
    let sessions = Arc::clone(&handle);
    let send_ticket: SendTicket = Box::new(move |node, ticket| {
        if let Some(sessions) = sessions.get() {
            sessions.request_stream(node, ticket);
        }
    });
    let streams = Streams::start(coordinator.clone(), Arc::clone(&platform), send_ticket)?;
    let server = Server::start(listener, coordinator, platform, streams.handler())?;
    handle.get_or_init(|| server.handle());
    Ok(NodeListener { server, streams })
}

impl NodeListener {
    /// Returns the handle with which the API opens streams.
    pub fn streams(&self) -> Arc<dyn NodeStreams> {
        self.streams.clone()
    }

    /// Lets the running streams finish for up to `drain`, then closes all connections. The nodes
    /// keep their leases until then, so call this while the coordinator and the API still run.
    pub fn stop(self, drain: Duration) {
        self.streams.drain(drain);
        self.server.stop();
    }
}

/// Returns the function that a node calls with each ticket that it receives. The function connects
/// to a coordinator in the background, and lets the API serve the connection.
pub fn node_opener(
    dialer: NodeDialer,
    remote_exec: bool,
    server: &ServerOptions,
) -> Box<dyn Fn(String) + Send> {
    let api = server.remote_streams.clone();
    let connecting = Arc::new(Mutex::new(BTreeSet::<String>::new()));
    Box::new(move |ticket| {
        let mut tickets = connecting.lock();
        // A coordinator repeats its request until the stream arrives.
        if tickets.len() >= limits::CLUSTER_STREAMS_PER_NODE || tickets.contains(&ticket) {
            return;
        }
        let (dialer, api, connecting) = (dialer.clone(), api.clone(), Arc::clone(&connecting));
        let presented = ticket.clone();
        let spawned = thread::spawn("stream-dial", move || {
            match connect(&dialer, &presented) {
                Ok(socket) => api.serve(socket, remote_exec),
                Err(error) => log::warn!("failed to open a stream to a coordinator: {error}"),
            }
            connecting.lock().remove(&presented);
        });
        match spawned {
            Ok(_) => tickets.extend([ticket]),
            Err(error) => log::warn!("failed to open a stream to a coordinator: {error}"),
        }
    })
}

/// Presents `ticket` on a new connection, and returns its plaintext socket.
fn connect(dialer: &NodeDialer, ticket: &str) -> Result<UnixStream, Box<dyn Error>> {
    let (tls, network) = dialer.open_stream(ticket.as_bytes())?;
    tcp::set_stream_options(&network)?;
    // The relay thread exits with the stream, so an idle node has none.
    Ok(RelayThread::spawn(())?.add(tls, network)?)
}
