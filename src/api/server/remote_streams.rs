//! Lets a cluster node serve its API on the connections that it opens to a coordinator.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock, Weak};

use super::handoff::{PendingConnection, Phase};
use crate::api::auth::Listener;
use crate::api::http::connection::Connection;
use crate::api::state::ApiState;

/// A handle that passes a node's streams to the API server. Clones refer to the same server.
#[derive(Clone, Default)]
pub struct RemoteStreams(Arc<OnceLock<Weak<ApiState>>>);

impl RemoteStreams {
    pub(crate) fn bind(&self, state: &Arc<ApiState>) {
        self.0.get_or_init(|| Arc::downgrade(state));
    }

    /// Serves the routes that coordinators proxy on `socket`, whose peer must be an authenticated
    /// coordinator. Closes the socket if the server is not running.
    pub fn serve(&self, socket: UnixStream, remote_exec: bool) {
        let Some(state) = self.0.get().and_then(Weak::upgrade) else { return };
        state.acceptor.return_connection(PendingConnection {
            connection: Arc::new(Connection::new(socket.into())),
            peer: "coordinator".to_owned(),
            listener: Listener::Coordinator { remote_exec },
            unread: Vec::new(),
            phase: Phase::ReadingHead,
            deadline_ms: 0,
        });
    }
}
