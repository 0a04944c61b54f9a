//! Lets a cluster node serve its API on the connections that it opens to a coordinator, and an
//! agent relay the sessions of its ioFog Controller.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock, Weak};

use super::handoff::{PendingConnection, Phase};
use crate::api::auth::Listener;
use crate::api::http::connection::Connection;
use crate::api::state::ApiState;

/// A handle that passes such streams to the API server. Clones refer to the same server.
#[derive(Clone, Default)]
pub struct RemoteStreams(Arc<OnceLock<Weak<ApiState>>>);

impl RemoteStreams {
    pub(crate) fn bind(&self, state: &Arc<ApiState>) {
        self.0.get_or_init(|| Arc::downgrade(state));
    }

    /// Serves the routes that coordinators proxy on `socket`, whose peer must be an authenticated
    /// coordinator. Closes the socket if the server is not running.
    pub fn serve(&self, socket: UnixStream, remote_exec: bool) {
        self.serve_as(socket, "coordinator", Listener::Coordinator { remote_exec });
    }

    /// Like [`Self::serve`], for a logs or exec session of the agent's ioFog Controller.
    pub fn serve_controller(&self, socket: UnixStream, remote_exec: bool) {
        self.serve_as(socket, "controller", Listener::Controller { remote_exec });
    }

    fn serve_as(&self, socket: UnixStream, peer: &str, listener: Listener) {
        let Some(state) = self.0.get().and_then(Weak::upgrade) else { return };
        state.acceptor.return_connection(PendingConnection {
            connection: Arc::new(Connection::new(socket.into())),
            peer: peer.to_owned(),
            listener,
            unread: Vec::new(),
            phase: Phase::ReadingHead,
            deadline_ms: 0,
        });
    }
}
