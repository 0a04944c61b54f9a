//! The state that all API threads share.

use std::sync::Arc;

use crossbeam_channel::Sender;

use super::audit::AuditLog;
use super::auth::AccessControl;
use super::backend::Backend;
use super::cluster::ClusterOptions;
use super::exec_sessions::Sessions;
use super::quota::Quotas;
use super::server::handoff::AcceptorHandle;
use super::server::tiny_http::TinyHttpServer;

/// State shared by all API threads.
pub(crate) struct ApiState {
    pub backend: Arc<dyn Backend>,
    pub access: Arc<AccessControl>,
    pub audit: AuditLog,
    /// Whether the thread dump and profiling endpoints are enabled.
    pub debug: bool,
    /// Whether the TCP listener serves HTTPS.
    pub has_tls: bool,
    pub cluster: Option<ClusterOptions>,
    pub acceptor: AcceptorHandle,
    pub http_server: TinyHttpServer,
    pub quotas: Quotas,
    pub sessions: Sessions,
}

/// A guard that each API thread owns while it runs, so that shutdown can wait for the thread.
///
/// `state` must be declared first: it is then dropped before the thread's exit is signaled, which
/// leaves the server with the last reference to the shared state.
#[derive(Clone)]
pub(crate) struct ThreadGuard {
    pub state: Arc<ApiState>,
    pub _alive: Sender<()>,
}
