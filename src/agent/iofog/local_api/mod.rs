//! Serves ioFog's local API, through which a microservice reads its configuration and learns of
//! changes to it.
//!
//! The protocol has no credentials, so `caller` asks the kernel which container has opened a
//! connection. One thread accepts connections, and each connection has a thread of its own.

mod caller;
mod request;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use crate::agent::AgentContext;
use crate::domain::ids::Uid;
use crate::domain::iofog::local_api::{Client, ConnectionCounts};
use crate::domain::protocol::Event;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::{tcp, thread};

/// The running local API. Dropping it closes the port and the control sockets.
pub struct LocalApi {
    server: Arc<Server>,
    acceptor: Option<JoinHandle<()>>,
}

/// The state that the threads of the local API share.
struct Server {
    context: AgentContext,
    /// The directory that has a subdirectory with the configuration of each microservice.
    config_dir: PathBuf,
    stop: Cancel,
    connections: Mutex<ConnectionCounts>,
    /// A token for each microservice, which is canceled when its configuration changes. A canceled
    /// token stays until the microservice has read the change or has been sent a signal.
    changes: Mutex<BTreeMap<Uid, Arc<Cancel>>>,
}

/// Counts a connection against the limit of its client until it is dropped.
struct Permit {
    server: Arc<Server>,
    client: Client,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.server.connections.lock().remove(&self.client);
    }
}

impl LocalApi {
    /// Starts to serve on `port`. If that fails, sets a node condition and keeps trying.
    pub fn start(context: &AgentContext, config_dir: PathBuf, port: u16) -> Self {
        let server = Arc::new(Server {
            context: context.clone(),
            config_dir,
            stop: Cancel::default(),
            connections: Mutex::default(),
            changes: Mutex::default(),
        });
        let shared = Arc::clone(&server);
        let acceptor = thread::spawn("local-api", move || shared.run(port)).inspect_err(|error| {
            let problem = format!("failed to start its thread: {error}; restart the agent");
            context.send(Event::LocalApiProblem(Some(problem)));
        });
        Self { server, acceptor: acceptor.ok() }
    }

    /// Signals the microservice `uid` that its configuration has changed: now, or when it next
    /// opens a control socket.
    pub fn signal_change(&self, uid: &Uid) {
        self.server.changes.lock().entry(uid.clone()).or_default().cancel();
    }

    /// Forgets the microservices that are no longer defined and have no control socket.
    pub fn retain(&self, is_defined: impl Fn(&Uid) -> bool) {
        let mut changes = self.server.changes.lock();
        changes.retain(|uid, token| is_defined(uid) || Arc::strong_count(token) > 1);
    }
}

impl Drop for LocalApi {
    fn drop(&mut self) {
        self.server.stop.cancel();
        // Wait until the port is free, so that the device can be provisioned again at once.
        let _ = self.acceptor.take().map(JoinHandle::join);
        self.server.context.send(Event::LocalApiProblem(None));
    }
}

impl Server {
    fn run(self: &Arc<Self>, port: u16) {
        let listener = loop {
            let error = match listen(port) {
                Ok(listener) => break listener,
                Err(error) => error,
            };
            let problem =
                format!("failed to listen on port {port}: {error}; the agent keeps retrying");
            self.context.send(Event::LocalApiProblem(Some(problem)));
            if !self.stop.sleep(Duration::from_millis(self.context.timing.retry.0)) {
                return;
            }
        };
        self.context.send(Event::LocalApiProblem(None));
        while !self.stop.is_cancelled() {
            match listener.accept().and_then(|(stream, peer)| self.admit(stream, peer)) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.stop.wait_readable(&[listener.as_fd()], Duration::MAX);
                }
                Err(error) => {
                    log::debug!("local API: failed to accept a connection: {error}");
                    self.stop.sleep(Duration::from_millis(limits::ACCEPT_BACKOFF_MS));
                }
            }
        }
    }

    /// Starts the thread that serves a connection. A connection that is not from a microservice, or
    /// exceeds a limit, is closed without being read.
    fn admit(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr) -> io::Result<()> {
        if tcp::is_from_other_machine(peer) {
            return Ok(());
        }
        let Some(mut permit) = self.permit(Client::Unidentified(peer.ip())) else {
            return Ok(());
        };
        let server = Arc::clone(self);
        let serve = move || {
            // A connection that waits must not keep running microservices from being identified.
            let waiting = Client::Waiting(peer.ip());
            let may_wait = || {
                if permit.client != waiting {
                    let Some(next) = server.permit(waiting.clone()) else { return false };
                    permit = next;
                }
                true
            };
            let caller =
                caller::identify(&server.context.status_cache, &stream, &server.stop, may_wait);
            drop(permit);
            let Some(uid) = caller else {
                return log::debug!("local API: refused {peer}, which is not a microservice");
            };
            if let Some(_permit) = server.permit(Client::Microservice(uid.clone())) {
                request::serve(&server, &uid, stream);
            }
        };
        thread::spawn("local-api-client", serve).map(drop)
    }

    fn permit(self: &Arc<Self>, client: Client) -> Option<Permit> {
        if !self.connections.lock().try_add(&client) {
            log::debug!("local API: too many connections for {client:?}");
            return None;
        }
        Some(Permit { server: Arc::clone(self), client })
    }

    /// Returns a token that is canceled at the next change of a microservice's configuration, or
    /// when the local API stops. Also returns true if there was a change since the last call.
    fn watch(&self, uid: &Uid) -> (Arc<Cancel>, bool) {
        let mut changes = self.changes.lock();
        let token = changes.entry(uid.clone()).or_insert_with(|| self.stop.child());
        let has_changed = token.is_cancelled();
        if has_changed {
            *token = self.stop.child();
        }
        (Arc::clone(token), has_changed)
    }
}

/// Listens on all addresses, because the engines create their bridges only when they need them.
fn listen(port: u16) -> io::Result<TcpListener> {
    let listener = tcp::listen((Ipv4Addr::UNSPECIFIED, port).into())?;
    listener.set_nonblocking(true)?;
    tcp::set_options(&listener)?;
    Ok(listener)
}
