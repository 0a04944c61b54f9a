//! Tracks the exec sessions in progress, so that they can be listed and terminated.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::http::connection::Connection;
use super::wire;
use crate::domain::ids::Uid;

/// The exec sessions in progress, keyed by session ID.
#[derive(Debug, Default)]
pub struct Sessions(Mutex<BTreeMap<u64, OpenSession>>);

#[derive(Debug)]
pub struct OpenSession {
    pub workload: Uid,
    pub description: wire::ExecSession,
    pub connection: Arc<Connection>,
}

/// Removes an exec session from the table of sessions in progress when dropped.
pub struct SessionGuard<'a> {
    sessions: &'a Sessions,
    id: u64,
}

impl Sessions {
    pub fn insert(&self, session: OpenSession) -> SessionGuard<'_> {
        let id = session.description.id;
        self.0.lock().insert(id, session);
        SessionGuard { sessions: self, id }
    }

    pub fn list(&self, workload: &Uid) -> Vec<wire::ExecSession> {
        let all = self.0.lock();
        let matching = all.values().filter(|session| session.workload == *workload);
        matching.map(|session| session.description.clone()).collect()
    }

    /// Terminates an exec session and all processes that it started. Returns false if the workload
    /// has no such session.
    pub fn terminate(&self, workload: &Uid, id: u64) -> bool {
        let all = self.0.lock();
        let session = all.get(&id).filter(|session| session.workload == *workload);
        session.inspect(|session| session.connection.cancel.cancel()).is_some()
    }
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        self.sessions.0.lock().remove(&self.id);
    }
}
