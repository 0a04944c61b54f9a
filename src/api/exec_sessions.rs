//! Tracks the exec sessions in progress, so that they can be listed and terminated.

use parking_lot::Mutex;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::backend::Backend;
use crate::api::error::ApiError;
use crate::api::http::connection::Connection;
use crate::api::http::response::Reply;
use crate::api::select::select;
use crate::api::wire::{Done, List, Session};
use crate::domain::ids::Uid;

/// The exec sessions in progress, keyed by request number.
#[derive(Debug, Default)]
pub struct Sessions(pub Mutex<BTreeMap<u64, OpenSession>>);

/// An exec session's workload, its description for the API, and its client connection.
type OpenSession = (Uid, Session, Arc<Connection>);

impl Sessions {
    /// Lists the exec sessions of the workload `name`. Fails if the workload does not exist.
    pub fn list(&self, backend: &dyn Backend, name: &str) -> Result<Reply, ApiError> {
        let uid = select(&backend.workloads(), name)?.uid.clone();
        let all = self.0.lock();
        let matching = all.values().filter(|(workload_uid, ..)| *workload_uid == uid);
        Ok(Reply::json(
            200,
            &List { items: matching.map(|(_, session, _)| session.clone()).collect() },
        ))
    }

    /// Terminates an exec session and all processes that it started. Fails if the workload or
    /// session does not exist.
    pub fn terminate(&self, backend: &dyn Backend, name: &str, id: u64) -> Result<Reply, ApiError> {
        let view = select(&backend.workloads(), name)?.clone();
        let key = &view.manifest.key;
        let all = self.0.lock();
        let Some((_, _, connection)) =
            all.get(&id).filter(|(workload_uid, ..)| *workload_uid == view.uid)
        else {
            return Err(ApiError::not_found(format!(
                "{key} has no session {id}; it may have ended"
            )));
        };
        connection.cancel.cancel();
        Ok(Reply::json(200, &Done { message: format!("terminating session {id} of {key}") }))
    }
}

/// Removes an exec session from the session list when dropped.
pub struct SessionGuard<'a>(pub &'a Sessions, pub u64);

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
