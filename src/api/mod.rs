//! The HTTP API, on the local socket and, if that is configured, on TCP.
//!
//! All that comes from outside meets the [`guard`], which reads it within bounds and has [`access`]
//! judge who is calling. Requests with a whole answer go on to tiny_http, behind which a fixed
//! number of threads answers from the published snapshot or by asking the agent. A [`stream`] stays
//! with the guard's thread, since tiny_http can neither tell that a client has left nor read while
//! it writes.

pub mod backend;

pub mod wire;

pub mod settings;

pub mod registry;

pub mod reply;

pub mod url;

pub mod route;

pub mod access;

pub mod select;

pub mod dependencies;

pub mod workload;

pub mod journal;

pub mod set;

pub mod node;

pub mod metrics;

pub mod debug;

pub mod body;

pub mod places;

pub mod stream;

pub mod events;

pub mod logs;

pub mod exec;

pub mod output;

pub mod stock;

pub mod handle;

mod inner;

pub mod guard;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender};

use self::access::AccessControl;
use self::backend::Backend;
use self::exec::Sessions;
use self::guard::lobby::{self, AcceptorHandle};
use self::inner::TinyHttpServer;
use self::places::Quotas;
use crate::limits;
use crate::os::{clock, thread};

/// Where and for whom the API is served.
#[derive(Debug)]
pub struct ServerOptions {
    /// The local socket.
    pub local: UnixListener,
    /// The port, if there is one.
    pub network: Option<TcpListener>,
    /// A folder that nobody but the agent can enter, for the socket of tiny_http.
    pub private_dir: PathBuf,
    /// Who may do what.
    pub access: Arc<AccessControl>,
    /// Stacks and profiles are given out.
    pub debug: bool,
}

/// The API, being served.
pub struct Server {
    shared: Arc<ApiState>,
    /// Disconnected once every thread of the guard has ended.
    front_end_exited: Receiver<()>,
    /// The same of those behind it.
    workers_exited: Receiver<()>,
}

/// What all threads of the API share.
struct ApiState {
    backend: Arc<dyn Backend>,
    access: Arc<AccessControl>,
    debug: bool,
    acceptor: AcceptorHandle,
    http_server: TinyHttpServer,
    quotas: Quotas,
    sessions: Sessions,
}

/// Held by a thread of the API as long as it runs. The fields are dropped in their order, so the
/// server has the last word on what they share once all threads are gone.
#[derive(Clone)]
struct ThreadGuard {
    shared: Arc<ApiState>,
    _alive: Sender<()>,
}

/// Serves the API.
///
/// # Errors
/// A thread could not be started, or the private socket not be made.
pub fn serve(options: ServerOptions, backend: Arc<dyn Backend>) -> io::Result<Server> {
    let ServerOptions { local, network, private_dir: private, access, debug } = options;
    let (acceptor, http_server) = (AcceptorHandle::new()?, TinyHttpServer::new(&private)?);
    let (quotas, sessions) = (Quotas::default(), Sessions::default());
    let shared =
        Arc::new(ApiState { backend, access, debug, acceptor, http_server, quotas, sessions });
    let new_guard = || {
        let (alive, ended) = crossbeam_channel::bounded(0);
        (ThreadGuard { shared: Arc::clone(&shared), _alive: alive }, ended)
    };
    let ((front_end_guard, front_end_exited), (worker_guard, workers_exited)) =
        (new_guard(), new_guard());
    // Made first: if a thread cannot be started, those before it are stopped.
    let server = Server { shared, front_end_exited, workers_exited };
    let started = (1..=limits::API_THREADS).try_for_each(move |number| {
        let held = worker_guard.clone();
        thread::spawn(&format!("api-{number}"), move || inner::run_worker(&held)).map(drop)
    });
    match started.and_then(|()| lobby::start(local, network, front_end_guard)) {
        Ok(()) => Ok(server),
        Err(error) => {
            server.stop();
            Err(error)
        }
    }
}

impl Server {
    /// Stops serving: no request is taken any more, streams end. Returns once every thread has
    /// ended, or after a second without those that wait for the engine.
    pub fn stop(self) {
        let deadline_ms = clock::boot_ms() + limits::API_STOP_MS;
        // Nothing is ever sent: it ends by the last thread or by the deadline.
        let times_out = |ended: &Receiver<()>| {
            let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
            ended.recv_timeout(remaining).is_err_and(|error| error.is_timeout())
        };
        self.shared.acceptor.close();
        self.shared.access.cancel_all();
        let front_end_timed_out = times_out(&self.front_end_exited);
        self.shared.http_server.stop();
        if times_out(&self.workers_exited) || front_end_timed_out {
            log::warn!(
                "API: a request or stream did not finish within 1s; shutting down without it"
            );
        }
    }
}
