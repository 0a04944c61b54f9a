//! A coordinator's listener for nodes.
//!
//! One thread runs the event loop, which owns every socket and never calls the cluster store. It
//! lends a node's `Session` to a fixed pool of workers whenever the session has something to do.

mod budget;
mod event_loop;
mod node;
mod transient;
mod workers;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use crossbeam_channel::{Sender, bounded};
use mio::{Poll, Token, Waker};

use self::event_loop::EventLoop;
use super::TlsStream;
use crate::cluster::Platform;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::membership::NodePeer;
use crate::domain::ids::NodeName;
use crate::limits;
use crate::os::{clock, thread};

const LISTENER: Token = Token(0);
const WAKER: Token = Token(1);

/// The other end of a stream. Its certificate is valid, but a node may have been revoked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Peer {
    /// A node.
    Node(NodePeer),
    /// Another coordinator of the cluster.
    Coordinator,
}

/// Takes over a stream after its first frame. It runs on the event loop, and so must not block.
pub type StreamHandler = Box<dyn Fn(Peer, Vec<u8>, TlsStream) + Send + Sync>;

/// A running listener. Dropping it closes the port and all connections other than streams.
pub struct Server {
    handle: ServerHandle,
    thread: Option<JoinHandle<()>>,
}

/// Passes requests to a [`Server`] from any thread.
#[derive(Clone)]
pub struct ServerHandle {
    signals: Arc<Signals>,
    tickets: Sender<(NodeName, String)>,
}

/// The flags through which other threads get the event loop's attention.
struct Signals {
    waker: Waker,
    has_node_changes: AtomicBool,
    is_stopping: AtomicBool,
}

impl Signals {
    fn wake(&self) {
        // Writing to an open eventfd does not fail.
        let _ = self.waker.wake();
    }

    fn raise(&self, flag: &AtomicBool) {
        flag.store(true, Ordering::SeqCst);
        self.wake();
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }
}

impl Server {
    /// Starts the threads that serve `listener`. Connections are closed at once while the cluster
    /// has no CA.
    pub fn start(
        listener: TcpListener,
        coordinator: Coordinator,
        platform: Arc<dyn Platform>,
        streams: StreamHandler,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let signals = Arc::new(Signals {
            waker: Waker::new(poll.registry(), WAKER)?,
            has_node_changes: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
        });
        let shared = Arc::clone(&signals);
        coordinator.on_node_changes(Box::new(move || shared.raise(&shared.has_node_changes)));
        let (tickets, requested) = bounded(limits::CLUSTER_TICKET_QUEUE);
        let shared = Arc::clone(&signals);
        let event_loop = EventLoop::new(poll, listener, coordinator, platform, streams, shared)?;
        let thread = thread::spawn("cluster-listen", move || event_loop.run(&requested))?;
        Ok(Self { handle: ServerHandle { signals, tickets }, thread: Some(thread) })
    }

    /// Returns a handle, which does nothing once the server has stopped.
    pub fn handle(&self) -> ServerHandle {
        self.handle.clone()
    }

    /// Stops the server. A store call that a worker has begun may end after this returns.
    pub fn stop(self) {
        drop(self);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let signals = &self.handle.signals;
        signals.raise(&signals.is_stopping);
        let deadline_ms = clock::boot_ms() + limits::CLUSTER_SHUTDOWN_WAIT_MS;
        if self.thread.take().is_some_and(|it| thread::join_until(it, deadline_ms).is_err()) {
            log::warn!("the listener for nodes did not stop in time");
        }
    }
}

impl ServerHandle {
    /// Passes `ticket` to the session that holds the lease of `node`. The request is dropped if
    /// this coordinator has no such session, or if too many requests are waiting.
    pub fn request_stream(&self, node: &NodeName, ticket: String) {
        if self.tickets.try_send((node.clone(), ticket)).is_ok() {
            self.signals.wake();
        }
    }
}
