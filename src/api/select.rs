//! NAME to workload: which one is meant by a name, an `application/name` or a piece of a uid.

use std::sync::Arc;

use super::reply::{ApiError, Code};
use super::wire;
use crate::domain::record::Desired;
use crate::domain::view::WorkloadStatus;

/// Fewest hex digits of a uid that stand for it.
const MIN_PREFIX_DIGITS: usize = 4;

/// The workload that `name` means: its uid, `application/name` or `application.name`, its name
/// where that is unique, or a piece of its uid from the beginning. An exact name wins. One that is
/// being removed gives way to the one that was declared in its place.
///
/// # Errors
/// None is meant, or more than one; the details then list them.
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

/// Those that are called exactly `name`; `None`: no one is.
fn exact_matches<'a>(
    views: &'a [Arc<WorkloadStatus>],
    name: &str,
) -> Option<Vec<&'a Arc<WorkloadStatus>>> {
    let matching = |predicate: &dyn Fn(&WorkloadStatus) -> bool| {
        let found: Vec<_> = views.iter().filter(|view| predicate(view)).collect();
        (!found.is_empty()).then_some(found)
    };
    // Labels hold neither '/' nor '.', so the first of them separates.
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
