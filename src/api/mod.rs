//! The HTTP API, served on a Unix socket and optionally on TCP.
//!
//! Every request first passes a hardened front end that enforces size and time limits and
//! authorizes the client. Ordinary requests are then forwarded to tiny_http, where a fixed pool of
//! threads responds from the published status or by calling the agent. Streaming requests stay on
//! the front end's thread, because tiny_http can neither detect a client disconnect nor read while
//! it writes.

mod audit;
pub mod auth;
pub mod backend;
mod cluster;
mod context;
pub(crate) mod convert;
#[cfg(feature = "dashboard")]
mod dashboard;
mod dispatch;
pub(crate) mod error;
mod exec_sessions;
mod handlers;
pub mod http;
pub(crate) mod metrics;
mod quota;
mod route;
pub mod select;
mod server;
mod state;
pub mod wire;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Receiver;

use self::audit::AuditLog;
use self::auth::AccessControl;
use self::backend::Backend;
pub use self::cluster::ClusterOptions;
pub use self::convert::cluster::details::cluster_details;
pub use self::route::parse::parse_route;
use self::server::handoff::AcceptorHandle;
pub use self::server::remote_streams::RemoteStreams;
use self::server::tiny_http::TinyHttpServer;
use self::server::{acceptor, pool};
use self::state::{ApiState, ThreadGuard};
use crate::limits;
use crate::os::tls::ServerConfig;
use crate::os::{clock, thread};

/// The listeners and access settings with which the API is served.
pub struct ServerOptions {
    /// The listener on the API's Unix socket.
    pub local: UnixListener,
    /// The TCP listener, if one is configured.
    pub network: Option<TcpListener>,
    /// If set, the TCP listener serves HTTPS instead of HTTP.
    pub tls: Option<Arc<ServerConfig>>,
    /// A directory that only the agent can access, for the audit log and the socket of the
    /// internal tiny_http server.
    pub private_dir: PathBuf,
    /// The tokens and host names that clients may use.
    pub access: Arc<AccessControl>,
    /// Whether the thread dump and profiling endpoints are enabled.
    pub debug: bool,
    /// The agent's cluster roles. `None` for a standalone agent.
    pub cluster: Option<ClusterOptions>,
    /// The handle through which the node role and ioFog sessions pass streams to the server.
    pub remote_streams: RemoteStreams,
}

/// A running API server.
pub struct Server {
    state: Arc<ApiState>,
    /// Disconnects once the acceptor thread and all per-request threads have exited.
    front_end_exited: Receiver<()>,
    /// Disconnects once all tiny_http worker threads have exited.
    workers_exited: Receiver<()>,
}

/// Starts the API server. Fails if a thread cannot be spawned or the internal socket cannot be
/// created.
pub fn serve(options: ServerOptions, backend: Arc<dyn Backend>) -> io::Result<Server> {
    let ServerOptions { local, network, tls, private_dir, access, debug, cluster, .. } = options;
    let (acceptor, http_server) = (AcceptorHandle::new()?, TinyHttpServer::new(&private_dir)?);
    let (quotas, sessions) = Default::default();
    let coordinator = cluster.as_ref().and_then(|it| it.coordinator.clone());
    if let Some(coordinator) = &coordinator {
        let access = Arc::clone(&access);
        coordinator.watch_api_tokens(move |tokens| {
            access.set_named_tokens(tokens.map_err(|reason| reason.to_string()));
        });
    }
    let state = Arc::new(ApiState {
        backend,
        access,
        audit: AuditLog::new(&private_dir, coordinator),
        debug,
        has_tls: tls.is_some(),
        cluster,
        acceptor,
        http_server,
        quotas,
        sessions,
    });
    options.remote_streams.bind(&state);
    let new_guard = || {
        let (alive, exited) = crossbeam_channel::bounded(0);
        (ThreadGuard { state: Arc::clone(&state), _alive: alive }, exited)
    };
    let (front_end_guard, front_end_exited) = new_guard();
    let (worker_guard, workers_exited) = new_guard();
    // Create the API's `Server` value before spawning its threads, so that it can stop those
    // already running if a spawn fails.
    let server = Server { state, front_end_exited, workers_exited };
    let started = (1..=limits::API_THREADS).try_for_each(move |number| {
        let guard = worker_guard.clone();
        thread::spawn(&format!("api-{number}"), move || pool::run_worker(&guard)).map(drop)
    });
    let started = started.and_then(|()| acceptor::start(local, network, tls, front_end_guard));
    if let Err(error) = started {
        server.stop();
        return Err(error);
    }
    Ok(server)
}

impl Server {
    /// Stops accepting requests and ends all streams. Returns once every API thread has exited, or
    /// after one second if some are still waiting for the engine.
    pub fn stop(self) {
        let deadline_ms = clock::boot_ms() + limits::API_STOP_MS;
        // Nothing is ever sent on the channels that signal the exit of API threads: a receive ends
        // when the last thread drops its sender or the deadline passes.
        let times_out = |ended: &Receiver<()>| {
            let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
            ended.recv_timeout(remaining).is_err_and(|error| error.is_timeout())
        };
        self.state.acceptor.close();
        self.state.access.cancel_all();
        let front_end_timed_out = times_out(&self.front_end_exited);
        self.state.http_server.stop();
        if times_out(&self.workers_exited) || front_end_timed_out {
            log::warn!("API: a request did not finish within 1s; shutting down without it");
        }
    }
}
