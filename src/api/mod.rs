//! The HTTP API, served on a Unix socket and optionally on TCP.
//!
//! Every request first passes a hardened front end that enforces size and time limits and
//! authorizes the client. Ordinary requests are then proxied to tiny_http, where a fixed pool of
//! threads responds from the published status or by calling the agent. Streaming requests stay on
//! the front end's thread, because tiny_http can neither detect a client disconnect nor read while
//! it writes.

pub mod auth;
pub mod backend;
pub mod context;
pub mod convert;
pub mod dispatch;
pub mod error;
pub mod exec_sessions;
pub mod handlers;
pub mod http;
pub mod metrics;
pub mod quota;
pub mod route;
pub mod select;
pub mod server;
pub mod state;
pub mod wire;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::api::state::{ApiState, ThreadGuard};
use crossbeam_channel::Receiver;
use server::pool;

use crate::api::auth::AccessControl;
use crate::api::backend::Backend;
use crate::api::exec_sessions::Sessions;
use crate::api::quota::Quotas;
use crate::api::server::acceptor;
use crate::api::server::handoff::AcceptorHandle;
use crate::api::server::tiny_http::TinyHttpServer;
use crate::limits;
use crate::os::{clock, thread};

/// The listeners and access settings with which the API is served.
#[derive(Debug)]
pub struct ServerOptions {
    pub local: UnixListener,
    /// The TCP listener, if one is configured.
    pub network: Option<TcpListener>,
    /// A directory that only the agent can access, for the socket of the internal tiny_http server.
    pub private_dir: PathBuf,
    pub access: Arc<AccessControl>,
    /// Whether the thread dump and profiling endpoints are enabled.
    pub debug: bool,
}

/// A running API server.
pub struct Server {
    shared: Arc<ApiState>,
    /// Disconnects once the acceptor thread and all per-request threads have exited.
    front_end_exited: Receiver<()>,
    /// Disconnects once all tiny_http worker threads have exited.
    workers_exited: Receiver<()>,
}

/// Starts the API server. Fails if a thread cannot be spawned or the internal socket cannot be
/// created.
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
    // Create the server before spawning threads, so that it can stop those already running if a
    // spawn fails.
    let server = Server { shared, front_end_exited, workers_exited };
    let started = (1..=limits::API_THREADS).try_for_each(move |number| {
        let held = worker_guard.clone();
        thread::spawn(&format!("api-{number}"), move || pool::run_worker(&held)).map(drop)
    });
    match started.and_then(|()| acceptor::start(local, network, front_end_guard)) {
        Ok(()) => Ok(server),
        Err(error) => {
            server.stop();
            Err(error)
        }
    }
}

impl Server {
    /// Stops accepting requests and ends all streams. Returns once every API thread has exited, or
    /// after one second if some are still waiting for the engine.
    pub fn stop(self) {
        let deadline_ms = clock::boot_ms() + limits::API_STOP_MS;
        // Nothing is ever sent on these channels: the receive ends when the last thread drops its
        // sender or the deadline passes.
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
