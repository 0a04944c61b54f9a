//! Resolves a user-supplied name, `application/name` or UID prefix to a workload.

use std::sync::Arc;

use super::backend::StatusReader;
use super::backend::role::Role;
use super::error::{ApiError, ApiResult, Code};
use super::wire;
use crate::domain::ids::{Source, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::status::WorkloadStatus;
use crate::yaml::nearest::nearest;

/// Minimum number of hex digits in a UID prefix that selects a workload.
const MIN_PREFIX_DIGITS: usize = 4;

/// A workload that a client can select by name.
pub trait Selectable {
    /// Returns the workload's `application/name`.
    fn key(&self) -> &WorkloadKey;
    /// Returns the workload's unique ID.
    fn uid(&self) -> &str;
    /// Returns true if the workload is being removed, and a new one may already have its name.
    fn is_deleted(&self) -> bool {
        false
    }
}

impl Selectable for Arc<WorkloadStatus> {
    fn key(&self) -> &WorkloadKey {
        &self.manifest.key
    }

    fn uid(&self) -> &str {
        self.uid.as_str()
    }

    fn is_deleted(&self) -> bool {
        self.desired == Desired::Deleted
    }
}

/// Returns the agent's workloads that a client with `role` may see. A coordinator sees only
/// cluster workloads, and an ioFog Controller only its microservices.
pub fn visible_workloads(backend: &dyn StatusReader, role: Role) -> Vec<Arc<WorkloadStatus>> {
    let mut workloads = backend.workloads();
    workloads.retain(|workload| match role {
        Role::Proxy => workload.source == Source::Cluster,
        Role::Controller => workload.source == Source::Managed,
        _ => true,
    });
    workloads
}

/// Finds a workload like [`find`], among those that a client with `role` may know of.
pub fn find_visible(
    backend: &dyn StatusReader,
    name: &str,
    role: Role,
) -> ApiResult<Arc<WorkloadStatus>> {
    match role {
        Role::Proxy | Role::Controller => select(&visible_workloads(backend, role), name).cloned(),
        _ => find(backend, name),
    }
}

/// Finds the agent's workload that `name` refers to, by name, `application/name`, UID or UID
/// prefix. See [`select`].
pub fn find(backend: &dyn StatusReader, name: &str) -> ApiResult<Arc<WorkloadStatus>> {
    select(&backend.workloads(), name).cloned().map_err(|error| match error.code {
        Code::NotFound => explain_rejection(backend, name).unwrap_or(error),
        _ => error,
    })
}

/// Returns an error with the reason if `name` refers to a microservice from the ioFog Controller
/// that the agent has rejected.
fn explain_rejection(backend: &dyn StatusReader, name: &str) -> Option<ApiError> {
    let status = backend.status();
    let (uid, rejection) = status.managed.rejections.iter().find(|(uid, rejection)| {
        let full_name = rejection.display_name.as_str();
        [Some(uid.as_str()), Some(full_name), full_name.rsplit('/').next()].contains(&Some(name))
    })?;
    let details = wire::RejectedMicroservice {
        id: uid.as_str().to_owned(),
        name: rejection.display_name.clone(),
        message: rejection.message.clone(),
    };
    let message = format!(
        "workload '{name}' not found: the agent rejected the ioFog Controller's microservice: {}",
        details.message
    );
    Some(ApiError::not_found(message).with_details(&details))
}

/// Finds the workload that `name` refers to: a UID, `application/name`, `application.name`, a
/// unique bare name, a UID prefix, or as a last resort the Compose spelling of a name. An exact
/// match is preferred to a prefix match. A workload that is being removed is ignored if a new one
/// has the same `application/name`.
///
/// # Errors
/// Fails if no workload matches, or if several do; the error details then list them.
pub fn select<'a, T: Selectable>(workloads: &'a [T], name: &str) -> ApiResult<&'a T> {
    let matching =
        |matches: Matcher| workloads.iter().filter(|item| matches(*item, name)).collect();
    let mut by_matcher = MATCHERS.into_iter().map(matching);
    let found: Vec<&T> = by_matcher.find(|found: &Vec<_>| !found.is_empty()).unwrap_or_default();
    let is_replaced = |old: &T| {
        let mut active = found.iter().filter(|new| !new.is_deleted());
        old.is_deleted() && active.any(|new| new.key() == old.key())
    };
    let candidates: Vec<_> = found.iter().copied().filter(|found| !is_replaced(found)).collect();
    match *candidates {
        [only] => Ok(only),
        [] => {
            let suggestion = suggest(name, workloads.iter().map(Selectable::key));
            let suggestion = suggestion.map(|key| format!("; did you mean '{key}'?"));
            let suggestion = suggestion.unwrap_or_default();
            Err(ApiError::not_found(format!("workload '{name}' not found{suggestion}")))
        }
        _ => Err(ambiguous(name, &candidates)),
    }
}

/// Converts a Compose project or service name to a valid bargee name: `My_App` becomes `my-app`.
pub fn compose_spelling(name: &str) -> String {
    name.to_ascii_lowercase().replace(['_', '.'], "-")
}

/// Returns the workload among `keys` that the user probably meant by the unknown `name`.
fn suggest<'a>(
    name: &str,
    keys: impl Iterator<Item = &'a WorkloadKey> + Clone,
) -> Option<&'a WorkloadKey> {
    let closest = |word: &str, known: Vec<&'a str>| {
        let converted = compose_spelling(word);
        known.iter().copied().find(|known| *known == converted).or_else(|| nearest(word, known))
    };
    let find = |name: &str, application: Option<&str>| {
        let is_included = |key: &&WorkloadKey| {
            application.is_none_or(|application| key.application.as_str() == application)
        };
        let mut keys = keys.clone().filter(is_included);
        let name = closest(name, keys.clone().map(|key| key.name.as_str()).collect())?;
        keys.find(|key| key.name.as_str() == name)
    };
    let Some((application, own_name)) = name.split_once('/').or_else(|| name.split_once('.'))
    else {
        return find(name, None);
    };
    // The dot may be part of a Compose service name instead of a separator.
    closest(application, keys.clone().map(|key| key.application.as_str()).collect())
        .and_then(|application| find(own_name, Some(application)))
        .or_else(|| find(name, None))
        .or_else(|| find(own_name, None))
}

type Matcher = fn(&dyn Selectable, &str) -> bool;

/// The ways in which a name can refer to a workload, in order of precedence.
const MATCHERS: [Matcher; 5] = [
    matches_key,
    |workload, name| workload.uid() == name,
    |workload, name| workload.key().name.as_str() == name,
    matches_uid_prefix,
    matches_compose_spelling,
];

fn matches_key(workload: &dyn Selectable, name: &str) -> bool {
    let key = workload.key();
    // Application and workload names cannot contain '/' or '.', so the first such character
    // separates the two names.
    name.split_once(['/', '.']) == Some((key.application.as_str(), key.name.as_str()))
}

fn matches_compose_spelling(workload: &dyn Selectable, name: &str) -> bool {
    let converted = compose_spelling(name);
    workload.key().name.as_str() == converted || matches_key(workload, &converted)
}

fn matches_uid_prefix(workload: &dyn Selectable, prefix: &str) -> bool {
    prefix.bytes().filter(u8::is_ascii_hexdigit).count() >= MIN_PREFIX_DIGITS
        && workload.uid().starts_with(&prefix.to_ascii_lowercase())
}

fn ambiguous<T: Selectable>(name: &str, candidates: &[&T]) -> ApiError {
    let to_match = |workload: &&T| wire::NameMatch {
        uid: workload.uid().to_owned(),
        key: workload.key().to_string(),
        node: String::new(),
    };
    let matches: Vec<_> = candidates.iter().map(to_match).collect();
    let listed: Vec<_> =
        matches.iter().map(|item| format!("{} ({})", item.key, item.uid)).collect();
    let message = format!("'{name}' is ambiguous; it matches {}", listed.join(", "));
    ApiError::conflict(message).with_details(&matches)
}
