//! What holds once everything has come to rest, whatever died before: one container for each
//! workload that is to run, of a generation that was declared as a whole; nothing of ours beside
//! them; an empty journal.
//!
//! The check is pure: a test takes a [`Scene`] from its engine and its agent, and says what it
//! wants of each workload.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use bargee::api::wire::{Entry, List, Status, Workload};

use super::until;

/// Engine, records, journal and log at one time.
#[derive(Clone, Debug, Default)]
pub struct SystemState {
    /// Identity of the store.
    pub store: String,
    /// All containers with this node's label.
    pub containers: Vec<EngineContainer>,
    /// Names of all networks with this node's label.
    pub networks: Vec<String>,
    /// `GET /v1/ms`.
    pub workloads: Vec<Workload>,
    /// `GET /v1/journal`.
    pub journal: Vec<Entry>,
    /// Why the agent has still something to do; empty: it has not.
    pub busy_reason: String,
    /// What the agent logged.
    pub log: String,
}

/// A container that an engine holds for a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct EngineContainer {
    /// The engine's id.
    pub id: String,
    /// Without the slash.
    pub name: String,
    /// All labels.
    pub labels: BTreeMap<String, String>,
    /// The engine's word for its state.
    pub status: String,
    /// The engine's word for its last start: another one after each.
    pub started: String,
    /// Network it is on, as it was asked for.
    pub network: String,
}

/// What is wanted of a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedWorkload {
    key: String,
    /// One of these, whole. More than one: what asked for the last one was not answered.
    any_of: Vec<ExpectedState>,
}

/// How a workload may be found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpectedState {
    /// It runs, in this generation.
    Running(u64),
    /// It runs, in the older of these generations, because the newer one could not be made.
    RolledBack {
        /// The one that runs.
        running: u64,
        /// The one that is declared.
        desired: u64,
    },
    /// It is to run, in this generation, cannot be made, and nothing older is there.
    Waiting(u64),
    /// It is stopped, in this generation, and its container does not run if there is one.
    Stopped(u64),
    /// There is no such workload.
    Gone,
}

impl ExpectedWorkload {
    /// This, because it was answered.
    pub fn exactly(key: &str, outcome: ExpectedState) -> Self {
        Self::any_of(key, &[outcome])
    }

    /// One of these, because nobody knows whether the last one was accepted.
    pub fn any_of(key: &str, outcomes: &[ExpectedState]) -> Self {
        Self { key: key.to_owned(), any_of: outcomes.to_vec() }
    }
}

impl From<(&str, ExpectedState)> for ExpectedWorkload {
    fn from((key, outcome): (&str, ExpectedState)) -> Self {
        Self::exactly(key, outcome)
    }
}

impl fmt::Display for EngineContainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, id, status, started, .. } = self;
        write!(f, "{name} ({id:.12}, {status}, started {started})")
    }
}

impl EngineContainer {
    fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    fn is_running(&self) -> bool {
        self.status == "running"
    }

    /// Its process does not exist, for sure.
    fn is_down(&self) -> bool {
        matches!(self.status.as_str(), "created" | "exited")
    }
}

impl SystemState {
    /// What the API says, asked by `get`; `None`: nobody answered, or it is replaying still.
    /// Containers, networks and log are for the caller to add.
    pub fn read(get: impl Fn(&str) -> Option<(u16, String)>) -> Option<Self> {
        let body = |path| get(path).filter(|(status, _)| *status == 200).map(|(_, body)| body);
        let status: Status = serde_json::from_str(&body("/v1/system/status")?).unwrap();
        let journal: List<Entry> = serde_json::from_str(&body("/v1/journal")?).unwrap();
        let workloads: List<Workload> = serde_json::from_str(&body("/v1/ms")?).unwrap();
        Some(Self {
            busy_reason: busy_reason(&status),
            store: status.store_id,
            workloads: workloads.items,
            journal: journal.items,
            ..Self::default()
        })
    }

    /// Everything that is not as it has to be, a sentence each. `wanted` names every workload.
    pub fn problems(&self, expected: &[ExpectedWorkload]) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.busy_reason.is_empty() {
            problems.push(self.busy_reason.clone());
        }
        let entries = self.journal.iter().map(|entry| format!("left in the journal: {entry:?}"));
        problems.extend(entries);
        problems.extend(expected.iter().filter_map(|expected| self.check_workload(expected)));
        problems.extend(self.leftovers(expected));
        let bugs = self.log.lines().filter(|line| line.contains("bug:") || line.contains("panick"));
        problems.extend(bugs.map(|line| format!("in the log: {line}")));
        problems
    }

    /// Why none of the outcomes is there.
    fn check_workload(&self, expected: &ExpectedWorkload) -> Option<String> {
        let mismatches: Vec<String> = expected
            .any_of
            .iter()
            .map(|outcome| self.describe_mismatch(&expected.key, *outcome))
            .collect::<Option<_>>()?;
        let mismatches = mismatches.iter().zip(&expected.any_of);
        let mismatches: Vec<_> =
            mismatches.map(|(reason, outcome)| format!("{outcome:?}: {reason}")).collect();
        Some(format!(
            "{} matches none of its expected states: {}",
            expected.key,
            mismatches.join("; ")
        ))
    }

    /// Why a workload is not as `outcome` says; `None`: it is.
    fn describe_mismatch(&self, key: &str, outcome: ExpectedState) -> Option<String> {
        let workload = self.workloads.iter().find(|item| item.key() == key);
        let containers = self.containers_of(key);
        let container_list =
            || containers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let (desired, state, generation) = match outcome {
            ExpectedState::Gone => {
                let workload_exists = workload
                    .map(|item| format!("the workload still exists: {}", item.full_state()));
                let containers_exist = (!containers.is_empty())
                    .then(|| format!("the workload still has containers: {}", container_list()));
                return workload_exists.or(containers_exist);
            }
            ExpectedState::Running(generation) => ("running", "Running(Ok)", generation),
            ExpectedState::RolledBack { desired: desired_generation, .. } => {
                ("running", "Running(Ok)", desired_generation)
            }
            ExpectedState::Waiting(generation) => ("running", "Pending(Starting)", generation),
            ExpectedState::Stopped(generation) => ("stopped", "Stopped(Ok)", generation),
        };
        let Some(workload) = workload else {
            return Some("the workload does not exist".to_owned());
        };
        let found = (&*workload.desired_state, &*workload.full_state(), workload.generation);
        if found != (desired, state, generation) {
            return Some(format!("the workload is {found:?}"));
        }
        // One that was stopped before it proved itself keeps the container to return to, ended.
        let stopped = matches!(outcome, ExpectedState::Stopped(_));
        let may_keep_rollback = stopped && containers.iter().all(|item| !item.is_running());
        if containers.len() > 1 + usize::from(may_keep_rollback) {
            return Some(format!(
                "the workload has {} containers: {}",
                containers.len(),
                container_list()
            ));
        }
        match (outcome, containers.first()) {
            (ExpectedState::Running(_) | ExpectedState::RolledBack { .. }, None) => {
                Some("the workload has no container".to_owned())
            }
            (ExpectedState::Running(generation), Some(container)) => {
                self.check_running_container(workload, container, generation)
            }
            (
                ExpectedState::RolledBack { running, desired: desired_generation },
                Some(container),
            ) => {
                let failed = workload.failed_update.as_ref().map(|failed| failed.generation);
                let wrong_failed_update = (failed != Some(desired_generation))
                    .then(|| format!("the failed update has generation {failed:?}"));
                wrong_failed_update
                    .or_else(|| self.check_running_container(workload, container, running))
            }
            (ExpectedState::Waiting(_), Some(container)) => {
                Some(format!("the workload has the unexpected container {container}"))
            }
            (_, Some(container)) if !container.is_down() => {
                Some(format!("{container} is not stopped"))
            }
            _ => None,
        }
    }

    /// Why `held` is not the workload's own container, of that generation; `None`: it is.
    fn check_running_container(
        &self,
        workload: &Workload,
        container: &EngineContainer,
        generation: u64,
    ) -> Option<String> {
        let expected = generation.to_string();
        let mut observed = workload.observed_generation.to_string();
        if generation < workload.generation {
            // It may have come to run only after the newer one was declared.
            observed.clone_from(&expected);
        }
        let mismatch = [
            ("container", &*workload.container_id, &*container.id),
            ("uid", &*workload.uid, container.label("bargee.uid")),
            ("generation", &*expected, container.label("bargee.generation")),
            ("observed generation", &*expected, &*observed),
            ("name", container.label("bargee.instance"), &*container.name),
            ("store", &*self.store, container.label("bargee.store")),
        ]
        .into_iter()
        .find(|(_, expected, found)| expected != found)
        .map(|(what, expected, found)| format!("{what} {expected:?} and {found:?}: {container}"));
        mismatch.or_else(|| (!container.is_running()).then(|| format!("{container} does not run")))
    }

    fn containers_of(&self, key: &str) -> Vec<&EngineContainer> {
        let belongs_to_workload = |container: &&EngineContainer| {
            key == format!(
                "{}/{}",
                container.label("bargee.application"),
                container.label("bargee.name")
            )
        };
        self.containers.iter().filter(belongs_to_workload).collect()
    }

    /// Workloads, containers and networks that nobody wants.
    fn leftovers(&self, expected: &[ExpectedWorkload]) -> Vec<String> {
        let is_expected = |key: &str| expected.iter().any(|expected| expected.key == key);
        let workloads = self.workloads.iter().map(Workload::key).filter(|key| !is_expected(key));
        let workloads = workloads.map(|key| format!("unexpected workload {key}"));
        let has_expected_owner = |container: &&EngineContainer| {
            expected.iter().any(|item| self.containers_of(&item.key).contains(container))
        };
        let containers = self.containers.iter().filter(|container| !has_expected_owner(container));
        let containers = containers.map(|container| format!("left on the engine: {container}"));
        let networks = self.networks.iter().filter(|name| !self.is_network_used(name));
        let networks = networks.map(|name| format!("left on the engine: network {name}"));
        workloads.chain(containers).chain(networks).collect()
    }

    /// A container is on the network, or a workload that has none yet will be.
    fn is_network_used(&self, network: &str) -> bool {
        let suffix = |item: &Workload| format!("-{}", item.application);
        let without_container = self.workloads.iter().filter(|item| item.container_id.is_empty());
        self.containers.iter().any(|container| container.network == *network)
            || without_container.map(suffix).any(|suffix| network.ends_with(&suffix))
    }

    /// What must not change at all while nothing is asked for.
    pub fn stable_state(&self) -> StableState {
        let mut containers = self.containers.clone();
        containers.sort();
        let workloads = self.workloads.iter();
        let workloads =
            workloads.map(|item| (item.uid.clone(), item.generation, item.restart_count));
        StableState { containers, workloads: workloads.collect(), networks: self.networks.clone() }
    }
}

/// Why an agent with this status has still something to do; empty: it has not.
fn busy_reason(status: &Status) -> String {
    if !status.ready || !status.recovering.is_empty() {
        return format!("not ready; recovering {:?}", status.recovering);
    }
    match status.queue.tasks {
        0 => String::new(),
        tasks => format!("{tasks} tasks are in progress"),
    }
}

/// What an agent that starts at rest leaves as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StableState {
    containers: Vec<EngineContainer>,
    networks: Vec<String>,
    workloads: Vec<(String, u64, u64)>,
}

/// Looks until everything is at rest; what was seen then. `look` gives nothing while nobody
/// answers.
pub fn until_converged(
    expected: &[ExpectedWorkload],
    mut capture: impl FnMut() -> Option<SystemState>,
) -> SystemState {
    let last = RefCell::new(vec!["the agent did not respond".to_owned()]);
    until(LastProblems(&last), || {
        let state = capture()?;
        let problems = state.problems(expected);
        let has_converged = problems.is_empty();
        last.replace(problems);
        has_converged.then_some(state)
    })
}

/// What was wrong at the last look.
struct LastProblems<'a>(&'a RefCell<Vec<String>>);

impl fmt::Display for LastProblems<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the system to converge: {:#?}", self.0.borrow())
    }
}
