//! Describes the entries of all coordinators' journals for an operator.

use super::view::ClusterView;
use crate::domain::cluster::coordination::{JournalEntry, JournalEvent};
use crate::domain::cluster::keys::{JOURNALS_PREFIX, Key};
use crate::domain::ids::format_names;

/// An unfinished operation of a coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntrySummary {
    /// The address of the coordinator that wrote the entry.
    pub coordinator: String,
    /// The entry's number in that coordinator's journal.
    pub seq: u64,
    /// The stored name of the operation. Empty if the entry has none.
    pub kind: String,
    /// The apply, workload or nodes that the operation concerns. Empty if that is unknown.
    pub object: String,
    /// Why the entry cannot be replayed, if that is known.
    pub error: Option<String>,
}

/// Returns all entries, sorted by coordinator and number.
pub fn entries(view: &ClusterView) -> Vec<EntrySummary> {
    let summaries = view.entries(JOURNALS_PREFIX).filter_map(|(key, value)| {
        let Key::Journal(coordinator, seq) = Key::parse(key)? else { return None };
        // Untyped JSON also gives the name of an operation of a later version.
        let json: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
        let kind = json["event"].as_str().unwrap_or_default().to_owned();
        let (object, error) = match serde_json::from_value::<JournalEntry>(json) {
            Ok(entry) => (object_of(&entry.event), entry.error),
            Err(_) => (String::new(), Some("this version of bargee cannot decode it".to_owned())),
        };
        Some(EntrySummary { coordinator, seq, kind, object, error })
    });
    summaries.collect()
}

fn object_of(event: &JournalEvent) -> String {
    match event {
        JournalEvent::CreateWorkload { apply }
        | JournalEvent::ReplaceWorkload { apply }
        | JournalEvent::CreateProcessing { apply } => format!("apply {apply}"),
        JournalEvent::AllocateWorkload { nodes } => {
            format_names(&nodes.iter().map(ToString::to_string).collect::<Vec<_>>())
        }
        JournalEvent::ReallocWorkload { workload }
        | JournalEvent::CreateLambda { workload, .. } => workload.to_string(),
    }
}
