//! Dependencies between workloads: what has to be so before one starts, and who waits for whom.
//!
//! They gate starts, not lives: what runs goes on when what it depends on fails.

use super::names::WorkloadKey;

mod condition;

pub mod cycle;

pub mod links;

mod endless;

/// What a workload depends on of another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dependency {
    /// What has to be so before it starts.
    pub condition: Condition,
    /// What happens to it while the other one is replaced by a new version.
    pub on_update: OnUpdate,
}

/// What has to be so of the other workload before a start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Condition {
    /// It runs.
    Running,
    /// It runs, and its health check passes.
    Healthy,
    /// It ended with 0 and is not started again.
    Succeeded,
    /// It failed for good, or for the time being cannot be started.
    Failed,
}

/// What happens to a workload while one that it depends on is replaced by a new version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnUpdate {
    /// It is stopped before, and started again after it.
    Restart,
    /// The other one waits until it has ended.
    Wait,
    /// Nothing.
    Ignore,
}

impl Condition {
    /// All of them, with the words that manifests have for them.
    pub const NAMES: &'static [(&'static str, Self)] = &[
        ("running", Self::Running),
        ("healthy", Self::Healthy),
        ("succeeded", Self::Succeeded),
        ("failed", Self::Failed),
    ];

    /// As it stands in manifests and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Healthy => "healthy",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }

    /// What the other workload has to do, as in `waits for it to run`.
    pub fn verb_phrase(self) -> &'static str {
        match self {
            Self::Running => "run",
            Self::Healthy => "be healthy",
            Self::Succeeded => "succeed",
            Self::Failed => "fail",
        }
    }

    /// It is about a workload that goes on, and not about one that has come to an end.
    pub fn requires_running(self) -> bool {
        matches!(self, Self::Running | Self::Healthy)
    }

    /// What happens at an update where the manifest does not say.
    pub fn default_on_update(self) -> OnUpdate {
        if self.requires_running() { OnUpdate::Restart } else { OnUpdate::Ignore }
    }
}

/// A condition that does not hold, and keeps a workload from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnmetDependency {
    /// The workload that it is about; there may be none of this name.
    pub key: WorkloadKey,
    /// What has to be so.
    pub condition: Condition,
    /// It is so, but of a version that is about to be replaced.
    pub is_being_replaced: bool,
}

/// What a start waits for, in words.
pub fn unmet_message(unmet: &[UnmetDependency]) -> String {
    let phrases =
        unmet.iter().map(|UnmetDependency { key, condition, is_being_replaced: is_replaced }| {
            match is_replaced {
                true => format!("for the update of {key}"),
                false => format!("for {key} to {}", condition.verb_phrase()),
            }
        });
    format!("waiting {}", phrases.collect::<Vec<_>>().join(", "))
}

/// Names that are told of many.
const MAX_DEPENDENTS_LISTED: usize = 5;

/// What keeps a workload that is to be `done` something to, in words.
pub fn blocked_message(action: &str, dependents: &[WorkloadKey]) -> String {
    let names: Vec<String> =
        dependents.iter().take(MAX_DEPENDENTS_LISTED).map(ToString::to_string).collect();
    let more = match dependents.len().saturating_sub(MAX_DEPENDENTS_LISTED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let depend = if dependents.len() == 1 { "depends" } else { "depend" };
    format!("will be {action} after {}{more}, which {depend} on it", names.join(", "))
}
