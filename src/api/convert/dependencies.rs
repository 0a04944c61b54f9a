//! Describes a workload's dependencies in API responses, using the state of the other workloads at
//! the time of the request.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use crate::api::wire;
use crate::domain::cluster::assignment::{AGENT_DISCONNECTED, RemoteDependency};
use crate::domain::deploy_result::AwaitedDependency;
use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::spec::{Condition, UnmetDependency};
use crate::domain::status::blocker::list_dependents;
use crate::domain::status::{Blocker, StatusReason, WorkloadStatus};
use crate::domain::time::{BootInstant, Millis, Now};

/// Lookup table of the dependencies of all workloads in one API response, built in a single pass.
pub struct DependencyIndex<'a>(BTreeMap<&'a WorkloadKey, Option<&'a WorkloadStatus>>);

/// The state of a cluster workload's dependency that is not on this node.
enum Remote<'a> {
    /// The cluster has reported the dependency's state.
    Known(&'a RemoteDependency),
    /// The agent has received no dependency states from a coordinator since it started.
    Unknown,
}

impl Remote<'_> {
    fn state(&self) -> &str {
        match self {
            Self::Known(remote) => &remote.state,
            Self::Unknown => "Unknown",
        }
    }
}

impl<'a> DependencyIndex<'a> {
    /// Builds a lookup table of the workloads that the `shown` workloads depend on. `workloads` is
    /// the list of all workloads.
    pub fn new(workloads: &'a [Arc<WorkloadStatus>], shown: &[&'a Arc<WorkloadStatus>]) -> Self {
        let mut found = BTreeMap::new();
        for status in shown {
            found.extend(status.manifest.spec.depends_on.keys().map(|key| (key, None)));
            found.extend(status.waits.unmet_dependencies.iter().map(|unmet| (&unmet.key, None)));
        }
        if !found.is_empty() {
            for status in workloads {
                let Some(entry) = found.get_mut(&status.manifest.key) else { continue };
                // If a workload is being removed and a new one has the same name, prefer the new
                // one.
                if entry.is_none() || status.desired != Desired::Deleted {
                    *entry = Some(&**status);
                }
            }
        }
        Self(found)
    }

    fn find(&self, key: &WorkloadKey) -> Option<&'a WorkloadStatus> {
        self.0.get(key).copied().flatten()
    }

    /// Returns the state on other nodes of `key`, a dependency of the workload `status`. Returns
    /// `None` if the dependency runs on this node, or if the cluster does not track it for this
    /// workload.
    fn find_remote<'s>(&self, status: &'s WorkloadStatus, key: &WorkloadKey) -> Option<Remote<'s>> {
        if self.find(key).is_some_and(|local| local.desired != Desired::Deleted) {
            return None;
        }
        match &status.instance.as_ref()?.remote {
            Some(states) => states.get(key).map(Remote::Known),
            None => Some(Remote::Unknown),
        }
    }

    /// Returns the dependencies that a workload waits for, except for those on other nodes.
    pub fn awaited<'s>(
        &'s self,
        status: &'s WorkloadStatus,
    ) -> impl Iterator<Item = AwaitedDependency<'s>> {
        let declared = &status.manifest.spec.depends_on;
        status.waits.unmet_dependencies.iter().filter_map(move |UnmetDependency { key, .. }| {
            let condition = declared.get(key).filter(|it| it.required)?.condition;
            let is_local = self.find_remote(status, key).is_none();
            is_local.then(|| AwaitedDependency { key, condition, status: self.find(key) })
        })
    }

    /// Returns the dependencies of a workload, each with its current state.
    pub fn dependencies(&self, status: &WorkloadStatus, now: Now) -> Vec<wire::Dependency> {
        let all = status.manifest.spec.depends_on.iter().map(|(key, dependency)| {
            let (condition, other) = (dependency.condition, self.find(key));
            let awaited = status.waits.unmet_dependencies.iter().any(|unmet| unmet.key == *key);
            if let Some(remote) = self.find_remote(status, key) {
                return wire::Dependency {
                    name: key.to_string(),
                    condition: condition.into(),
                    met: matches!(remote, Remote::Known(known) if known.met.contains(&condition)),
                    state: remote.state().to_owned(),
                    node_down: remote.state() == AGENT_DISCONNECTED,
                    awaited,
                    optional: !dependency.required,
                    ..wire::Dependency::default()
                };
            }
            wire::Dependency {
                name: key.to_string(),
                condition: condition.into(),
                met: condition.is_met_by(other),
                state: other.map(|other| other.state.text()).unwrap_or_default(),
                since: other.map_or(0, |other| to_wall_ms(other.state_since, now)),
                awaited,
                blocked_reason: condition
                    .blocked_reason(other)
                    .filter(|_| awaited && dependency.required)
                    .unwrap_or_default(),
                unsatisfiable: awaited
                    && other.is_some_and(|other| condition.is_ruled_out_by_spec(other)),
                node_down: false,
                optional: !dependency.required,
            }
        });
        all.collect()
    }

    /// Builds a workload's status message for the API, including the states of the dependencies
    /// that the workload waits for. `wait` is the time until the workload's next retry.
    pub fn status_message(
        &self,
        status: &WorkloadStatus,
        wait: Option<Millis>,
        now: Now,
    ) -> Message {
        let unmet = status
            .waits
            .unmet_dependencies
            .iter()
            .map(|unmet| self.describe_unmet(status, unmet, now));
        let unmet = unmet.fold(Message::default(), Message::and);
        if !status.waits.blocking_dependents.is_empty() {
            let operation = match status.desired {
                Desired::Deleted => "removal",
                Desired::Stopped => "stop",
                Desired::Running => "update",
            };
            let blockers = &status.waits.blocking_dependents;
            return unmet.and(blocked_by_message(operation, &blockers.listed, blockers.unlisted));
        }
        match status.reason {
            StatusReason::Blocked(Blocker::Dependencies(_) | Blocker::UpdateWindow(_)) => unmet,
            _ => unmet.and(status.reason.message(wait)),
        }
    }

    fn describe_unmet(&self, status: &WorkloadStatus, unmet: &UnmetDependency, now: Now) -> String {
        let key = &unmet.key;
        let expectation = match unmet.condition {
            // The dependency is still running its old spec, and an update is about to replace its
            // container.
            _ if unmet.is_being_replaced => "to be replaced",
            Condition::Running => "to be running",
            Condition::Healthy => "to be healthy",
            Condition::Succeeded => "to succeed",
            Condition::Failed => "to fail",
            Condition::Started => "to start",
        };
        if let Some(remote) = self.find_remote(status, key) {
            let state = match &remote {
                Remote::Known(_) => &wire::plain_state(remote.state(), None),
                Remote::Unknown => "no state from a coordinator yet",
            };
            return format!("waiting for {key} {expectation} ({state})");
        }
        let Some(other) = self.find(key) else { return format!("workload {key} does not exist") };
        if let StatusReason::JobUpdateFailed { generation, .. } = other.reason {
            // The dependency's state describes the job's run before the failed update.
            let failure = format!("its update to generation {generation} failed");
            return format!("waiting for {key} {expectation} ({failure})");
        }
        let state = other.state.plain_name();
        let seconds = now.instant.since(other.state_since).0 / 1_000;
        let health = other.health.filter(|_| unmet.condition == Condition::Healthy);
        let health = health.map(|health| format!(", health {}", health.as_str()));
        let health = health.unwrap_or_default();
        format!("waiting for {key} {expectation} ({state} for {seconds}s{health})")
    }
}

/// Converts a boot-clock instant to Unix milliseconds, using the current setting of the wall clock.
pub(super) fn to_wall_ms(instant: BootInstant, now: Now) -> u64 {
    now.wall_ms.saturating_sub(now.instant.since(instant).0)
}

/// Returns a message saying that `operation` (such as a removal) is blocked by the dependent
/// workloads in `names` and `unlisted` others. Only the first few names are listed.
pub fn blocked_by_message(operation: &str, names: &[impl Display], unlisted: usize) -> String {
    format!("{operation} is waiting for {} on this workload", list_dependents(names, unlisted))
}
