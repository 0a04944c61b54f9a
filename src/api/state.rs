//! The state that all API threads share.

use crossbeam_channel::Sender;

use std::sync::Arc;

use crate::api::auth::AccessControl;
use crate::api::backend::Backend;
use crate::api::exec_sessions::Sessions;
use crate::api::quota::Quotas;
use crate::api::server::handoff::AcceptorHandle;
use crate::api::server::tiny_http::TinyHttpServer;

/// State shared by all API threads.
pub(crate) struct ApiState {
    pub backend: Arc<dyn Backend>,
    pub access: Arc<AccessControl>,
    pub debug: bool,
    pub acceptor: AcceptorHandle,
    pub http_server: TinyHttpServer,
    pub quotas: Quotas,
    pub sessions: Sessions,
}

/// Held by each API thread while it runs, so that shutdown can wait for the thread. Field order
/// matters: the shared state is released before the exit is signaled, so the [`Server`] holds the
/// last reference once all threads have exited.
#[derive(Clone)]
pub(crate) struct ThreadGuard {
    pub shared: Arc<ApiState>,
    pub _alive: Sender<()>,
}
