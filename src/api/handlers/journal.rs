//! Handlers for reading, replaying and dropping journal entries, and for the adopt, confirm,
//! quiesce and resume requests.

use std::collections::HashMap;

use crate::api::backend::Backend;
use crate::api::error::ApiError;
use crate::api::http::response::Reply;
use crate::api::select::select;
use crate::api::wire;
use crate::domain::ids::Uid;
use crate::domain::protocol::request::Request;
use crate::domain::record::journal_entry::{Entry, Intent, Seq};
use crate::domain::time::Millis;

/// Lists all journal entries in sequence order.
pub fn list(backend: &dyn Backend) -> Reply {
    let entries = backend.journal();
    // The journal is usually empty, so avoid fetching the workloads in that case.
    let views = if entries.is_empty() { Vec::new() } else { backend.workloads() };
    let keys: HashMap<&Uid, String> =
        views.iter().map(|view| (&view.uid, view.manifest.key.to_string())).collect();
    let items = entries
        .iter()
        .map(|entry| wire_entry(backend, entry, |uid| keys.get(uid).cloned()))
        .collect();
    Reply::json(200, &wire::List { items })
}

/// Returns one journal entry, including its raw text if it could not be parsed. Fails if the entry
/// does not exist.
pub fn show(backend: &dyn Backend, seq: Seq) -> Result<Reply, ApiError> {
    let entries = backend.journal();
    let Some(entry) = entries.iter().find(|entry| entry.seq == seq) else {
        let number = seq.0;
        return Err(ApiError::not_found(format!(
            "journal entry {number} not found: it was resolved or never written"
        )));
    };
    let key = |uid: &Uid| {
        let views = backend.workloads();
        views.iter().find(|view| view.uid == *uid).map(|view| view.manifest.key.to_string())
    };
    let mut shown = wire_entry(backend, entry, key);
    if let Intent::Unreadable { text, .. } = &entry.intent {
        shown.text.clone_from(text);
    }
    Ok(Reply::json(200, &shown))
}

fn wire_entry(
    backend: &dyn Backend,
    entry: &Entry,
    key_of: impl Fn(&Uid) -> Option<String>,
) -> wire::Entry {
    let identity = backend.identity();
    let intent = &entry.intent;
    let new = match intent {
        Intent::Replace { new, .. } => new.to_string(),
        _ => String::new(),
    };
    wire::Entry {
        key: format!("/wal/{}/{:020}", identity.node, entry.seq.0),
        seq: entry.seq.0,
        kind: intent.kind().to_owned(),
        direction: intent.direction().unwrap_or_default().to_owned(),
        uid: intent.uid().map(ToString::to_string).unwrap_or_default(),
        workload: intent.uid().and_then(key_of).unwrap_or_default(),
        instance: intent.container_name().map(ToString::to_string).unwrap_or_default(),
        new,
        at: entry.at_ms,
        tries: entry.attempts,
        error: entry.error.clone(),
        own: entry.token == identity.token,
        text: String::new(),
    }
}

/// Replays one journal entry now, or all failed entries if `seq` is `None`.
pub fn replay(backend: &dyn Backend, seq: Option<Seq>) -> Result<Reply, ApiError> {
    submit_request(backend, Request::Replay(seq))
}

/// Deletes a journal entry without replaying it.
pub fn drop_entry(backend: &dyn Backend, seq: Seq) -> Result<Reply, ApiError> {
    submit_request(backend, Request::DropEntry(seq))
}

/// Adopts containers that were created under another store, either for the workload `name` or for
/// all workloads blocked by such containers. Fails if `name` is unknown or ambiguous.
pub fn adopt(backend: &dyn Backend, name: Option<&str>) -> Result<Reply, ApiError> {
    let uid = match name {
        Some(name) => Some(select(&backend.workloads(), name)?.uid.clone()),
        None => None,
    };
    submit_request(backend, Request::Adopt(uid))
}

/// Acknowledges a condition that blocks reconciliation. Without a name, acknowledges the only
/// condition that awaits confirmation.
pub fn confirm(backend: &dyn Backend, kind: Option<String>) -> Result<Reply, ApiError> {
    submit_request(backend, Request::Confirm(kind))
}

/// Pauses reconciliation for `duration`.
pub fn quiesce(backend: &dyn Backend, duration: Millis) -> Result<Reply, ApiError> {
    submit_request(backend, Request::Quiesce(duration))
}

/// Resumes reconciliation after a quiesce.
pub fn resume(backend: &dyn Backend) -> Result<Reply, ApiError> {
    submit_request(backend, Request::Resume)
}

/// Sends a request to the agent and responds with the agent's one-sentence result.
pub fn submit_request(backend: &dyn Backend, request: Request) -> Result<Reply, ApiError> {
    let message = backend.submit_request(request)?;
    Ok(Reply::json(200, &wire::Done { message }))
}
