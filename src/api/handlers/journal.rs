//! API handlers for reading the journal of unfinished container operations.

use crate::api::backend::StatusReader;
use crate::api::backend::role::Role;
use crate::api::convert::message::visible_text;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::domain::record::{Entry, Intent, Seq};

/// Lists all entries in the journal of unfinished container operations, in sequence order.
pub fn list(backend: &dyn StatusReader, role: Role) -> Reply {
    Reply::list(backend.journal().iter().map(|entry| to_wire(backend, entry, role)))
}

/// Returns one entry of the journal of unfinished container operations, including for
/// administrators its raw text if it could not be parsed.
pub fn show(backend: &dyn StatusReader, seq: Seq, role: Role) -> ApiResult<Reply> {
    let Some(entry) = backend.journal().into_iter().find(|entry| entry.seq == seq) else {
        let reason = "the journaled operation has finished, or the entry never existed";
        return Err(ApiError::not_found(format!("journal entry {} not found: {reason}", seq.0)));
    };
    let mut shown = to_wire(backend, &entry, role);
    if let Intent::Unreadable { text, .. } = &entry.intent
        && role == Role::Admin
    {
        shown.text.clone_from(text);
    }
    Ok(Reply::ok(&shown))
}

fn to_wire(backend: &dyn StatusReader, entry: &Entry, role: Role) -> wire::JournalEntry {
    let identity = backend.identity();
    let intent = &entry.intent;
    let workload = intent.uid().and_then(|uid| backend.workload(uid));
    let replacement_name = match intent {
        Intent::Replace { new, .. } => new.to_string(),
        _ => String::new(),
    };
    wire::JournalEntry {
        key: format!("/wal/{}/{:020}", identity.node, entry.seq.0),
        seq: entry.seq.0,
        kind: intent.kind().to_owned(),
        direction: intent.direction().unwrap_or_default().to_owned(),
        uid: intent.uid().map(ToString::to_string).unwrap_or_default(),
        workload: workload.map(|status| status.manifest.key.to_string()).unwrap_or_default(),
        container_name: intent.container_name().map(ToString::to_string).unwrap_or_default(),
        replacement_name,
        at: entry.at_ms,
        attempts: entry.attempts,
        error: visible_text(&entry.error.as_str().into(), role),
        claimed: entry.token == identity.token,
        text: String::new(),
    }
}
