//! The client's side of a connection to a coordinator: a node's connection, a join, or a stream.

use std::io::{self, ErrorKind};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crossbeam_channel::bounded;
use mio::{Events, Poll, Token};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection};

use super::channel::{Channel, Received};
use super::tls::{self, Credentials, Trust};
use super::{Protocol, TlsStream};
use crate::cluster::identity::IdentityFile;
use crate::cluster::node::{Connection, Dialer};
use crate::cluster::pki;
use crate::domain::cluster::membership::{
    Authority, Der, JoinRequest, JoinResponse, JoinToken, RefusalReason,
};
use crate::domain::ids::NodeName;
use crate::limits;
use crate::os::http::remote::RemoteUrl;
use crate::os::http::tunnel::Proxy;
use crate::os::{clock, thread};

/// Why there is no connection to a coordinator.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct DialError {
    /// The reason, for programs. With several addresses, it is the most specific one.
    pub kind: DialErrorKind,
    /// The error at each address, for the user.
    pub message: String,
}

/// The kinds of [`DialError`], from the least specific to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DialErrorKind {
    /// The name lookup, the proxy or the network failed, or the server closed the connection.
    Unreachable,
    /// The server is not a coordinator, or supports no protocol version of this agent.
    Incompatible,
    /// The server has no coordinator's certificate from a CA that the client trusts.
    WrongCa,
    /// The client's own key or certificate is missing or unusable.
    Identity,
}

impl DialError {
    fn identity(cause: impl ToString) -> Self {
        Self { kind: DialErrorKind::Identity, message: cause.to_string() }
    }

    pub(super) fn at(address: &str, error: &io::Error) -> Self {
        use DialErrorKind::{Incompatible, Unreachable, WrongCa};
        use rustls::Error::{AlertReceived, InvalidCertificate};
        let text = error.to_string();
        let tls_error = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        let (kind, cause) = match tls_error {
            None => (Unreachable, text.as_str()),
            Some(InvalidCertificate(CertificateError::InvalidPurpose)) => {
                (WrongCa, "the server has a node's certificate, not a coordinator's")
            }
            Some(InvalidCertificate(_)) => (
                WrongCa,
                "the server's certificate is not from the expected CA: the server belongs to \
                 another cluster, or the cluster's CA has been replaced",
            ),
            Some(AlertReceived(AlertDescription::NoApplicationProtocol)) => {
                (Incompatible, "the server supports no protocol version of this agent")
            }
            Some(_) => (Incompatible, "the server is not a bargee coordinator's port for nodes"),
        };
        Self { kind, message: format!("failed to connect to {address}: {cause}") }
    }
}

/// Connects a node to its cluster. Clones share what they learn about the addresses.
#[derive(Clone)]
pub struct NodeDialer {
    identity: Arc<IdentityFile>,
    local: Option<String>,
    /// The number of attempts since a coordinator last served the node. Each attempt starts one
    /// address further, because a coordinator that accepts connections may have lost its store.
    attempts: Arc<AtomicUsize>,
}

impl NodeDialer {
    /// Creates a dialer that honors `HTTPS_PROXY`, and tries the last address that worked and then
    /// the cluster's addresses. If `local` is the address of the agent's own coordinator, the
    /// dialer uses only that, without a proxy.
    pub fn new(identity: Arc<IdentityFile>, local: Option<String>) -> Self {
        Self { identity, local, attempts: Arc::default() }
    }

    /// Opens a stream, and sends `first` as one frame.
    pub fn open_stream(&self, first: &[u8]) -> Result<TlsStream, DialError> {
        let (client, address) = self.connect(Protocol::Stream, 0)?;
        client.into_stream(first).map_err(|error| DialError::at(&address, &error))
    }

    fn connect(&self, protocol: Protocol, attempt: usize) -> Result<(Client, String), DialError> {
        let not_joined = || DialError::identity("this device has not joined a cluster");
        let (enrollment, key) = self.identity.credentials().ok_or_else(not_joined)?;
        let credentials = Credentials { chain: vec![enrollment.certificate], key };
        let trust = Trust::Authorities(enrollment.authorities);
        let config =
            tls::client_config(protocol, credentials, trust).map_err(DialError::identity)?;
        let (mut addresses, route) = match &self.local {
            Some(local) => (vec![local.clone()], Route::Direct),
            None => {
                let last = self.identity.last_address();
                let others = enrollment.addresses.iter().filter(|&a| Some(a) != last.as_ref());
                (last.iter().chain(others).cloned().collect(), Route::FromEnvironment)
            }
        };
        let round = attempt / addresses.len().max(1);
        rotate(&mut addresses, attempt);
        try_each(&addresses, |address| Client::connect(&config, address, route, round))
    }

    fn on_served(&self, address: &str) {
        self.attempts.store(0, Ordering::Relaxed);
        if self.local.is_none()
            && let Err(error) = self.identity.set_last_address(address)
        {
            log::warn!("{error}");
        }
    }
}

impl Dialer for NodeDialer {
    fn dial(&mut self) -> Result<Connection, String> {
        let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
        let (client, address) = self.connect(Protocol::Node, attempt).map_err(|e| e.message)?;
        let dialer = self.clone();
        client
            .into_connection(move || dialer.on_served(&address))
            .map_err(|error| format!("failed to start a thread: {error}"))
    }
}

/// Opens a stream to another coordinator, and sends `first` as one frame.
pub fn dial_coordinator(
    authority: &Authority,
    address: &str,
    first: &[u8],
) -> Result<TlsStream, DialError> {
    let credentials = Credentials::coordinator(authority).map_err(DialError::identity)?;
    let trust = Trust::Authorities(tls::trusted_certificates(authority));
    let config =
        tls::client_config(Protocol::Stream, credentials, trust).map_err(DialError::identity)?;
    Client::connect(&config, address, Route::Direct, 0)
        .and_then(|client| client.into_stream(first))
        .map_err(|error| DialError::at(address, &error))
}

/// Asks to join with the private key `key`, and returns the answer and the address that gave it.
/// The token's secret is sent only to a coordinator whose CA has a fingerprint from the token.
pub fn join(
    token: &JoinToken,
    key: &Der,
    name: &NodeName,
) -> Result<(JoinResponse, String), DialError> {
    let certificate = pki::self_signed(key).map_err(DialError::identity)?;
    let credentials = Credentials { chain: vec![certificate], key: key.clone() };
    let trust = Trust::Fingerprints(token.authorities.clone());
    let config =
        tls::client_config(Protocol::Join, credentials, trust).map_err(DialError::identity)?;
    let request = JoinRequest { secret: token.secret.clone(), name: name.clone() };
    let mut unavailable = None;
    let answer = try_each(&token.addresses, |address| {
        let mut client = Client::connect(&config, address, Route::FromEnvironment, 0)?;
        let answer = client.request(&serde_json::to_vec(&request)?)?;
        match serde_json::from_slice::<JoinResponse>(&answer)? {
            Err(refusal) if refusal.reason == RefusalReason::Unavailable => {
                unavailable = Some((Err(refusal), address.to_owned()));
                Err(io::Error::other("the coordinator is unavailable"))
            }
            response => Ok(response),
        }
    });
    answer.or_else(|error| unavailable.ok_or(error))
}

/// Returns the first success of `attempt` and its address, or else all errors.
fn try_each<T>(
    addresses: &[String],
    mut attempt: impl FnMut(&str) -> io::Result<T>,
) -> Result<(T, String), DialError> {
    let mut errors = Vec::new();
    for address in addresses {
        match attempt(address) {
            Ok(value) => return Ok((value, address.clone())),
            Err(error) => errors.push(DialError::at(address, &error)),
        }
    }
    let all = errors
        .into_iter()
        .reduce(|a, b| DialError { kind: a.kind.max(b.kind), message: format!("{a}; {b}") });
    let message = "the cluster has no address".to_owned();
    Err(all.unwrap_or(DialError { kind: DialErrorKind::Unreachable, message }))
}

fn rotate<T>(items: &mut [T], steps: usize) {
    items.rotate_left(steps % items.len().max(1));
}

/// Whether a connection may use a proxy.
#[derive(Clone, Copy)]
pub(super) enum Route {
    Direct,
    FromEnvironment,
}

/// Opens a TCP connection to `address`. The host's IP addresses are tried in an order that depends
/// on `round`.
fn connect_tcp(address: &str, round: usize) -> io::Result<TcpStream> {
    let timeout = Duration::from_millis(limits::CLUSTER_CONNECT_TIMEOUT_MS);
    let mut resolved: Vec<_> = address.to_socket_addrs()?.collect();
    rotate(&mut resolved, round);
    let none = Err(io::Error::other("the host name has no address"));
    resolved.iter().fold(none, |result, address| {
        result.or_else(|_| TcpStream::connect_timeout(address, timeout))
    })
}

/// Waits for the events of one socket.
struct Waiter {
    poll: Poll,
    events: Events,
}

impl Waiter {
    /// Returns after an event, a signal or `timeout`.
    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() != ErrorKind::Interrupted => Err(error),
            _ => Ok(()),
        }
    }
}

/// A connection to a server that has proved to be a coordinator.
pub(super) struct Client {
    channel: Channel,
    waiter: Waiter,
}

impl Client {
    /// Connects to the `host:port` in `address`, and completes the handshake.
    pub fn connect(
        config: &Arc<ClientConfig>,
        address: &str,
        route: Route,
        round: usize,
    ) -> io::Result<Self> {
        let url = RemoteUrl::parse(address).map_err(|_| io::Error::other("expected HOST:PORT"))?;
        let proxy = match route {
            Route::Direct => None,
            Route::FromEnvironment => Proxy::from_env(url.host())?,
        };
        let socket = match proxy {
            None => connect_tcp(address, round)?,
            Some(proxy) => connect_tcp(&proxy.address, round)
                .and_then(|socket| proxy.open_tunnel(&socket, address).map(|()| socket))
                .map_err(|error| io::Error::other(format!("proxy {}: {error}", proxy.address)))?,
        };
        let name = ServerName::try_from(url.host().to_owned()).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        let (channel, poll) = (Channel::new(tls.into(), socket)?, Poll::new()?);
        channel.register(poll.registry(), Token(0))?;
        let waiter = Waiter { poll, events: Events::with_capacity(1) };
        let mut client = Self { channel, waiter };
        let deadline_ms = clock::boot_ms() + limits::CLUSTER_HANDSHAKE_TIMEOUT_MS;
        while client.channel.is_handshaking() {
            client.step(deadline_ms)?;
        }
        match client.channel.protocol() {
            Some(_) => Ok(client),
            None => Err(io::Error::other(rustls::Error::NoApplicationProtocol)),
        }
    }

    /// Sends `message`, and returns the answer.
    pub fn request(&mut self, message: &[u8]) -> io::Result<Vec<u8>> {
        self.channel.send(&[message])?;
        let deadline_ms = clock::boot_ms() + limits::CLUSTER_HANDSHAKE_TIMEOUT_MS;
        loop {
            if let Some(answer) = self.step(deadline_ms)? {
                return Ok(answer);
            }
        }
    }

    /// Receives something, or waits for the socket. Returns a message if one is complete.
    fn step(&mut self, deadline_ms: u64) -> io::Result<Option<Vec<u8>>> {
        let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
        if remaining.is_zero() {
            return Err(io::Error::new(ErrorKind::TimedOut, "the server did not answer in time"));
        }
        match self.channel.receive(limits::CLUSTER_MESSAGE_BYTES)? {
            Received::Message(message) => return Ok(Some(message)),
            Received::Bytes(_) => {}
            Received::Nothing => {
                self.channel.flush()?;
                self.waiter.wait(Some(remaining))?;
            }
        }
        Ok(None)
    }

    /// Sends `first` as one frame, and gives up the connection.
    pub fn into_stream(mut self, first: &[u8]) -> io::Result<TlsStream> {
        self.channel.send(&[first])?;
        self.channel.into_stream(self.waiter.poll.registry())
    }

    /// Starts a thread that receives messages until either side closes the connection. The thread
    /// calls `on_served` at the second message, because a refusal is a coordinator's only one.
    pub fn into_connection(self, on_served: impl Fn() + Send + 'static) -> io::Result<Connection> {
        let Self { channel, mut waiter } = self;
        let channel = Arc::new(Mutex::new(channel));
        let (sending, receiving) = (Half(Arc::clone(&channel)), Half(channel));
        let (messages, incoming) = bounded(limits::CLUSTER_RECEIVE_QUEUE);
        thread::spawn("cluster-link", move || {
            for count in 1_u64.. {
                let received = receiving.receive(&mut waiter);
                let received = received.inspect_err(|error| {
                    log::debug!("the connection to the coordinator has ended: {error}");
                });
                let Ok(message) = received else { return };
                if count == 2 {
                    on_served();
                }
                if messages.send(message).is_err() {
                    return;
                }
            }
        })?;
        Ok(Connection { incoming, send: Box::new(move |message: Vec<u8>| sending.send(&message)) })
    }
}

/// One direction of a node's connection. Dropping either half ends the connection.
struct Half(Arc<Mutex<Channel>>);

impl Half {
    fn send(&self, message: &[u8]) -> bool {
        let mut channel = self.0.lock();
        channel.send(&[message]).inspect_err(|_| channel.shut_down()).is_ok()
    }

    /// Waits for the next message. Meanwhile, writes what [`Self::send`] had to buffer.
    fn receive(&self, waiter: &mut Waiter) -> io::Result<Vec<u8>> {
        loop {
            let mut channel = self.0.lock();
            match channel.receive(limits::CLUSTER_MESSAGE_BYTES)? {
                Received::Message(message) => return Ok(message),
                Received::Bytes(_) => {}
                Received::Nothing => {
                    channel.flush()?;
                    drop(channel);
                    waiter.wait(None)?;
                }
            }
        }
    }
}

impl Drop for Half {
    fn drop(&mut self) {
        self.0.lock().shut_down();
    }
}
