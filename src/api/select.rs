//! Resolves a user-supplied name, `application/name` or UID prefix to a workload.

use std::sync::Arc;

use super::backend::StatusReader;
use super::error::{ApiError, ApiResult};
use super::wire;
use crate::domain::record::Desired;
use crate::domain::status::WorkloadStatus;

/// Minimum number of hex digits in a UID prefix that selects a workload.
const MIN_PREFIX_DIGITS: usize = 4;

/// Finds the agent's workload that `name` refers to, by name, `application/name`, UID or UID
/// prefix. See [`select`].
pub fn find(backend: &dyn StatusReader, name: &str) -> ApiResult<Arc<WorkloadStatus>> {
    select(&backend.workloads(), name).cloned()
}

/// Finds the workload that `name` refers to: a UID, `application/name`, `application.name`, a
/// unique bare name, or a UID prefix. An exact match is preferred to a prefix match. A workload
/// that is being removed is ignored if a new one has the same `application/name`.
///
/// # Errors
/// Fails if no workload matches, or if several do; the error details then list them.
pub fn select<'a>(
    workloads: &'a [Arc<WorkloadStatus>],
    name: &str,
) -> ApiResult<&'a Arc<WorkloadStatus>> {
    let matching = |matches: Matcher| workloads.iter().filter(|item| matches(item, name)).collect();
    let mut by_matcher = MATCHERS.into_iter().map(matching);
    let found: Vec<_> = by_matcher.find(|found: &Vec<_>| !found.is_empty()).unwrap_or_default();
    let is_replaced = |old: &WorkloadStatus| {
        let mut active = found.iter().filter(|new| new.desired != Desired::Deleted);
        old.desired == Desired::Deleted && active.any(|new| new.manifest.key == old.manifest.key)
    };
    let candidates: Vec<_> = found.iter().copied().filter(|found| !is_replaced(found)).collect();
    match *candidates {
        [only] => Ok(only),
        [] => Err(ApiError::not_found(format!("workload '{name}' not found"))),
        _ => Err(ambiguous(name, &candidates)),
    }
}

type Matcher = fn(&WorkloadStatus, &str) -> bool;

/// The ways in which a name can refer to a workload, in order of precedence.
const MATCHERS: [Matcher; 4] = [
    matches_key,
    |workload, name| workload.uid.as_str() == name,
    |workload, name| workload.manifest.key.name.as_str() == name,
    matches_uid_prefix,
];

fn matches_key(workload: &WorkloadStatus, name: &str) -> bool {
    let key = &workload.manifest.key;
    // Application and workload names cannot contain '/' or '.', so the first such character
    // separates the two names.
    name.split_once(['/', '.']) == Some((key.application.as_str(), key.name.as_str()))
}

fn matches_uid_prefix(workload: &WorkloadStatus, prefix: &str) -> bool {
    prefix.bytes().filter(u8::is_ascii_hexdigit).count() >= MIN_PREFIX_DIGITS
        && workload.uid.as_str().starts_with(&prefix.to_ascii_lowercase())
}

fn ambiguous(name: &str, candidates: &[&Arc<WorkloadStatus>]) -> ApiError {
    let to_match = |workload: &&Arc<WorkloadStatus>| wire::NameMatch {
        uid: workload.uid.to_string(),
        key: workload.manifest.key.to_string(),
        node: String::new(),
    };
    let matches: Vec<_> = candidates.iter().map(to_match).collect();
    let listed: Vec<_> =
        matches.iter().map(|item| format!("{} ({})", item.key, item.uid)).collect();
    let message = format!("'{name}' is ambiguous; it matches {}", listed.join(", "));
    ApiError::conflict(message).with_details(&matches)
}
