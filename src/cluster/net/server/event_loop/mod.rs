//! Accepts connections, authenticates them, and moves their data.
//!
//! Sockets are edge-triggered. Each round gives every ready connection one bounded turn, and a
//! connection that has more to do sets its timer to the current time.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io::{self, ErrorKind};
use std::mem;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossbeam_channel::Receiver;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustls::{ServerConfig, ServerConnection};

use super::budget::Budget;
use super::node::NodeConnection;
use super::transient::{Stage, Transient, TransientSet};
use super::workers::{Outcome, Workers};
use super::{LISTENER, Peer, Signals, StreamHandler, WAKER};
use crate::cluster::Platform;
use crate::cluster::coordinator::{Coordinator, NodeChanges};
use crate::cluster::net::channel::Channel;
use crate::cluster::net::tls::{self, Credentials};
use crate::domain::cluster::membership::Authority;
use crate::domain::ids::NodeName;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use crate::os::descriptors;

mod handshake;
mod index;

/// Number of socket events that are fetched at a time.
const EVENTS_PER_ROUND: usize = 1_024;

/// The state of the listener's thread.
pub(super) struct EventLoop {
    poll: Poll,
    listener: TcpListener,
    coordinator: Coordinator,
    platform: Arc<dyn Platform>,
    streams: StreamHandler,
    signals: Arc<Signals>,
    workers: Workers,
    authority: Option<Arc<Authority>>,
    /// The TLS settings for `authority`.
    config: Option<Arc<ServerConfig>>,
    /// When to accept connections. `None` until the listener's next event.
    accept_at: Option<BootInstant>,
    /// All connections other than the one that is having its turn.
    connections: HashMap<Token, Box<Connection>>,
    last_token: Token,
    transient: TransientSet,
    /// The connections of each node, oldest first.
    nodes: HashMap<NodeName, Vec<Token>>,
    node_connections: usize,
    max_node_connections: usize,
    /// The budgets of the nodes, by public key.
    budgets: HashMap<Vec<u8>, Budget>,
    /// When full budgets are next forgotten.
    sweep_at: BootInstant,
    /// When the log may next say that there are too many connections.
    warn_at: BootInstant,
    timers: BTreeSet<(BootInstant, Token)>,
    /// The connections that get a turn in this round.
    ready: BTreeSet<Token>,
    /// The connections whose sessions wait for a worker.
    due: VecDeque<Token>,
}

struct Connection {
    token: Token,
    address: SocketAddr,
    channel: Channel,
    state: State,
    /// The time of the connection's entry in [`EventLoop::timers`].
    timer: Option<BootInstant>,
}

enum State {
    Transient(Transient),
    Node(NodeConnection),
}

/// The next step of a connection after its turn.
enum Next {
    /// The connection gets another turn at its next event, or at this time.
    Wait(Option<BootInstant>),
    /// The connection goes to the stream handler, with this first frame.
    Stream(Peer, Vec<u8>),
    Close,
}

impl EventLoop {
    pub fn new(
        poll: Poll,
        listener: TcpListener,
        coordinator: Coordinator,
        platform: Arc<dyn Platform>,
        streams: StreamHandler,
        signals: Arc<Signals>,
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let socket = listener.as_raw_fd();
        poll.registry().register(&mut SourceFd(&socket), LISTENER, Interest::READABLE)?;
        // A quarter of the descriptors is left for the store, the API and streams.
        let max_connections = descriptors::raise_limit(limits::OPEN_FILES) as usize / 4 * 3;
        let max_transient = limits::CLUSTER_TRANSIENT_CONNECTIONS.min(max_connections / 4);
        Ok(Self {
            workers: Workers::start(&coordinator, &signals)?,
            poll,
            listener,
            coordinator,
            platform,
            streams,
            signals,
            authority: None,
            config: None,
            accept_at: Some(BootInstant(0)),
            connections: HashMap::new(),
            last_token: WAKER,
            transient: TransientSet::new(max_transient),
            nodes: HashMap::new(),
            node_connections: 0,
            max_node_connections: max_connections - max_transient,
            budgets: HashMap::new(),
            sweep_at: BootInstant(0),
            warn_at: BootInstant(0),
            timers: BTreeSet::new(),
            ready: BTreeSet::new(),
            due: VecDeque::new(),
        })
    }

    /// Runs until the server stops. `tickets` has the requests for streams.
    pub fn run(mut self, tickets: &Receiver<(NodeName, String)>) {
        let mut events = Events::with_capacity(EVENTS_PER_ROUND);
        self.signals.raise(&self.signals.has_node_changes);
        while !self.signals.is_stopping() {
            self.wait(&mut events);
            if self.signals.has_node_changes.swap(false, Ordering::SeqCst) {
                self.notify_sessions();
            }
            for (token, outcome) in self.workers.take_outcomes() {
                self.with_connection(token, |this, connection| this.finish(connection, outcome));
            }
            for (name, ticket) in tickets.try_iter().take(tickets.len()) {
                self.request_stream(&name, ticket);
            }
            if self.accept_at.is_some_and(|at| at <= self.now()) {
                self.accept();
            }
            self.transient.begin_round();
            for token in mem::take(&mut self.ready) {
                self.with_connection(token, Self::take_turn);
                self.dispatch();
            }
            self.dispatch();
        }
    }

    fn now(&self) -> BootInstant {
        self.platform.now().instant
    }

    /// Waits for events or a timer, and marks the connections that they are for as ready.
    fn wait(&mut self, events: &mut Events) {
        let next = self.timers.first().map(|(at, _)| *at).into_iter().chain(self.accept_at).min();
        let timeout = next.map(|at| Duration::from(at.since(self.now())));
        // A poll that a signal interrupts reports no events.
        let _ = self.poll.poll(events, timeout);
        let now = self.now();
        for event in events.iter() {
            if event.token() == LISTENER {
                self.accept_at.get_or_insert(now);
            } else if event.token() != WAKER {
                self.ready.insert(event.token());
            }
        }
        let expired = self.timers.iter().take_while(|(at, _)| *at <= now);
        self.ready.extend(expired.map(|(_, token)| *token));
        if self.sweep_at <= now {
            self.budgets.retain(|_, budget| !budget.is_full(now));
            self.sweep_at = now + Millis(limits::CLUSTER_LISTENER_UPKEEP_MS);
        }
    }

    /// Follows a change of the cluster's CAs. Closes all connections if they are another cluster's.
    fn update_authority(&mut self) {
        let authority = self.coordinator.authority();
        if authority == self.authority {
            return;
        }
        if authority.as_ref().map(|new| &new.id) != self.authority.as_ref().map(|old| &old.id) {
            let tokens: Vec<Token> = self.connections.keys().copied().collect();
            tokens.into_iter().for_each(|token| self.close(token));
        }
        self.config = authority.as_deref().and_then(|authority| {
            let credentials = Credentials::coordinator(authority).map_err(io::Error::other);
            let config = credentials.and_then(tls::server_config);
            config.inspect_err(|error| log::error!("failed to use the cluster's CA: {error}")).ok()
        });
        self.authority = authority;
    }

    fn notify_sessions(&mut self) {
        let changes = self.coordinator.take_node_changes();
        self.update_authority();
        let tokens: Vec<Token> = match changes {
            NodeChanges::All => self.nodes.values().flatten().copied().collect(),
            NodeChanges::Nodes(names) => {
                names.iter().filter_map(|name| self.nodes.get(name)).flatten().copied().collect()
            }
        };
        for token in tokens {
            if let Some(node) = self.node_mut(token) {
                node.notify();
                self.ready.insert(token);
            }
        }
    }

    fn request_stream(&mut self, name: &NodeName, ticket: String) {
        // An older connection may not have noticed yet that it has lost the lease.
        let holder = self.connections_of(name).filter(|(_, node)| node.holds_lease()).last();
        let Some(token) = holder.map(|(token, _)| token) else { return };
        if let Some(node) = self.node_mut(token) {
            node.request_stream(ticket);
            self.ready.insert(token);
        }
    }

    /// Hands due sessions to the workers, in the order in which they became due.
    fn dispatch(&mut self) {
        while self.workers.can_tick()
            && let Some(token) = self.due.pop_front()
        {
            if let Some(job) = self.node_mut(token).and_then(NodeConnection::begin_tick) {
                self.workers.submit(token, job);
            }
        }
    }

    /// Accepts some connections. The others wait in the kernel until the next round, so that a
    /// flood cannot keep the loop from serving nodes.
    fn accept(&mut self) {
        self.update_authority();
        for _ in 0..limits::CLUSTER_ACCEPTS_PER_ROUND {
            match self.listener.accept() {
                Ok((socket, address)) => {
                    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                    if let Err(error) = self.add(socket, address) {
                        log::debug!("closed the connection from {address}: {error}");
                    }
                }
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.accept_at = None;
                    return;
                }
                Err(error) => {
                    self.warn(&format!("failed to accept a connection from a node: {error}"));
                    self.accept_at = Some(self.now() + Millis(limits::CLUSTER_ACCEPT_RETRY_MS));
                    return;
                }
            }
        }
    }

    fn warn(&mut self, message: &str) {
        if self.warn_at <= self.now() {
            self.warn_at = self.now() + Millis(limits::CLUSTER_LISTENER_UPKEEP_MS);
            log::warn!("{message}");
        }
    }

    fn add(&mut self, socket: TcpStream, address: SocketAddr) -> io::Result<()> {
        let config =
            self.config.clone().ok_or_else(|| io::Error::other("the cluster has no CA"))?;
        let tls = ServerConnection::new(config).map_err(io::Error::other)?;
        let channel = Channel::new(tls.into(), socket)?;
        let token = self.next_token();
        channel.register(self.poll.registry(), token)?;
        let state = State::Transient(Transient::new(Stage::Handshake, self.now()));
        let connection = Box::new(Connection { token, address, channel, state, timer: None });
        self.index(&connection);
        self.connections.insert(token, connection);
        self.ready.insert(token);
        Ok(())
    }

    /// Returns a token that is not in use. On a 32-bit system, the numbers can wrap around.
    fn next_token(&mut self) -> Token {
        loop {
            self.last_token = Token(self.last_token.0.wrapping_add(1));
            if self.last_token > WAKER && !self.connections.contains_key(&self.last_token) {
                return self.last_token;
            }
        }
    }

    /// Calls `action` with the connection `token`, if it is still open, and carries out the result.
    fn with_connection(
        &mut self,
        token: Token,
        action: impl FnOnce(&mut Self, &mut Connection) -> io::Result<Next>,
    ) {
        let Some(mut connection) = self.connections.remove(&token) else { return };
        if let Some(at) = connection.timer.take() {
            self.timers.remove(&(at, token));
        }
        // A bug that one peer triggers must not disconnect the fleet.
        let result = catch_unwind(AssertUnwindSafe(|| action(self, &mut connection)));
        match result.unwrap_or(Ok(Next::Close)) {
            Ok(Next::Wait(timer)) => {
                self.timers.extend(timer.map(|at| (at, token)));
                connection.timer = timer;
                self.connections.insert(token, connection);
            }
            Ok(Next::Stream(peer, first)) => {
                self.unindex(&connection);
                if let Ok(stream) = connection.channel.into_stream(self.poll.registry()) {
                    let _ = catch_unwind(AssertUnwindSafe(|| (self.streams)(peer, first, stream)));
                }
            }
            Ok(Next::Close) => self.unindex(&connection),
            Err(error) => {
                log::debug!("closed the connection from {}: {error}", connection.address);
                self.unindex(&connection);
            }
        }
    }

    fn close(&mut self, token: Token) {
        self.with_connection(token, |_, _| Ok(Next::Close));
    }

    fn take_turn(&mut self, connection: &mut Connection) -> io::Result<Next> {
        let now = self.now();
        let State::Node(node) = &mut connection.state else {
            return self.take_transient_turn(connection, now);
        };
        let budget = self.budgets.entry(node.peer.key.0.clone()).or_default();
        let resume_at = node.transfer(&mut connection.channel, budget, now);
        if node.is_finished(now) {
            return Ok(Next::Close);
        } else if node.enqueue(now) {
            self.due.push_back(connection.token);
        }
        Ok(Next::Wait(resume_at.into_iter().chain(node.deadline()).min()))
    }

    /// Sends what a worker has produced.
    fn finish(&mut self, connection: &mut Connection, outcome: Outcome) -> io::Result<Next> {
        match (outcome, &mut connection.state) {
            (Outcome::Ticked(session, output), State::Node(node)) => {
                connection.channel.send(&output.messages)?;
                if output.close {
                    return Ok(self.begin_close(connection));
                }
                node.end_tick(session, output.deadline);
                self.ready.insert(connection.token);
                Ok(Next::Wait(None))
            }
            (Outcome::Joined(response), _) => self.answer_join(connection, &response),
            (Outcome::Ticked(..) | Outcome::Panicked, _) => Ok(Next::Close),
        }
    }

    fn begin_close(&mut self, connection: &mut Connection) -> Next {
        let now = self.now();
        connection.channel.finish();
        self.set_state(connection, State::Transient(Transient::new(Stage::Close, now)));
        Next::Wait(Some(now))
    }
}
