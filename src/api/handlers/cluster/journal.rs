//! Handlers for the coordinators' journals of unfinished operations.

use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::journal::{EntrySummary, entries};
use crate::util::untrusted;

pub fn list(coordinator: &Coordinator) -> ApiResult<Reply> {
    Ok(Reply::list(coordinator.read(entries)?.into_iter().map(|entry| {
        let EntrySummary { coordinator, seq, kind, object, error } = entry;
        let (kind, error) = (untrusted::text(&kind), error.unwrap_or_default());
        wire::ClusterJournalEntry { coordinator, seq, kind, object, error }
    })))
}

/// Drops entry `seq` of the coordinator `address`, by default of the only one with such an entry.
pub fn discard(coordinator: &Coordinator, seq: u64, address: Option<&str>) -> ApiResult<Reply> {
    let matching = coordinator.read(entries)?.into_iter().filter(|entry| {
        entry.seq == seq && address.is_none_or(|address| address == entry.coordinator)
    });
    match matching.map(|entry| entry.coordinator).collect::<Vec<_>>().as_slice() {
        [] => Err(ApiError::not_found(format!("journal entry {seq} not found"))),
        [address] => {
            coordinator.drop_journal_entry(address.clone(), seq)?;
            let message = format!("dropped journal entry {seq} of coordinator {address}");
            Ok(Reply::ok(&wire::MessageResponse::new(message)))
        }
        several => Err(ApiError::conflict(format!(
            "several coordinators have a journal entry {seq}: {}; choose one with --coordinator",
            several.join(", ")
        ))),
    }
}
