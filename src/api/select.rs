//! Resolves a user-supplied name, `application/name` or UID prefix to a workload.

use std::sync::Arc;

use super::error::{ApiError, Code};
use super::wire;
use crate::domain::record::Desired;
use crate::domain::status::workload::WorkloadStatus;

/// Minimum number of hex digits in a UID prefix that selects a workload.
const MIN_PREFIX_DIGITS: usize = 4;

/// Finds the workload that `name` refers to: a UID, `application/name`, `application.name`, a
/// unique bare name, or a UID prefix. An exact match wins over a prefix. A workload that is being
/// removed is ignored if a new one has the same `application/name`.
///
/// # Errors
/// Fails if no workload matches, or if several do; the error details then list them.
pub fn select<'a>(
    views: &'a [Arc<WorkloadStatus>],
    name: &str,
) -> Result<&'a Arc<WorkloadStatus>, ApiError> {
    let mut candidates =
        exact_matches(views, name).unwrap_or_else(|| uid_prefix_matches(views, name));
    let active: Vec<_> =
        candidates.iter().copied().filter(|view| !is_being_removed(view)).collect();
    candidates.retain(|view| {
        !(is_being_removed(view) && active.iter().any(|other| same_key(view, other)))
    });
    match candidates.as_slice() {
        [one] => Ok(*one),
        [] => Err(ApiError::not_found(format!("workload '{name}' not found"))),
        many => Err(ambiguous(name, many)),
    }
}

fn is_being_removed(view: &WorkloadStatus) -> bool {
    view.desired == Desired::Deleted
}

fn same_key(a: &WorkloadStatus, b: &WorkloadStatus) -> bool {
    a.manifest.key == b.manifest.key
}

/// Returns the workloads whose UID, `application/name` or name equals `name`, or `None` if there
/// are none.
fn exact_matches<'a>(
    views: &'a [Arc<WorkloadStatus>],
    name: &str,
) -> Option<Vec<&'a Arc<WorkloadStatus>>> {
    let matching = |predicate: &dyn Fn(&WorkloadStatus) -> bool| {
        let found: Vec<_> = views.iter().filter(|view| predicate(view)).collect();
        (!found.is_empty()).then_some(found)
    };
    // Application and workload names cannot contain '/' or '.', so the first one is the separator.
    if let Some((application, name)) = name.split_once(['/', '.']) {
        return matching(&|view| {
            let key = &view.manifest.key;
            key.application.as_str() == application && key.name.as_str() == name
        });
    }
    matching(&|view| view.uid.as_str() == name)
        .or_else(|| matching(&|view| view.manifest.key.name.as_str() == name))
}

fn uid_prefix_matches<'a>(
    views: &'a [Arc<WorkloadStatus>],
    name: &str,
) -> Vec<&'a Arc<WorkloadStatus>> {
    let prefix = name.to_ascii_lowercase();
    let digits = prefix.bytes().filter(u8::is_ascii_hexdigit).count();
    if digits < MIN_PREFIX_DIGITS || !prefix.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-') {
        return Vec::new();
    }
    views.iter().filter(|view| view.uid.as_str().starts_with(&prefix)).collect()
}

fn ambiguous(name: &str, many: &[&Arc<WorkloadStatus>]) -> ApiError {
    let matches: Vec<wire::Match> = many
        .iter()
        .map(|view| wire::Match {
            uid: view.uid.as_str().to_owned(),
            key: view.manifest.key.to_string(),
        })
        .collect();
    let listed: Vec<String> =
        matches.iter().map(|one| format!("{} ({})", one.key, one.uid)).collect();
    let message = format!("'{name}' is ambiguous; it matches {}", listed.join(", "));
    ApiError::new(Code::Conflict, message).with_details(&matches)
}
