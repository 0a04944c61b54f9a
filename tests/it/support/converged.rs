//! Checks that the system has converged, no matter what crashed before: each workload that should
//! run has one container from a single applied generation, no other containers or networks of this
//! node exist, and the journal is empty.
//!
//! The check is pure. A test captures a [`SystemState`] from its engine and agent, and passes the
//! state that it expects for each workload.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use bargee::api::wire::{JournalEntry, List, Status, Workload};

use super::until;

/// A snapshot of the engine's containers and networks, and of the agent's workloads, journal and
/// log.
#[derive(Clone, Debug, Default)]
pub struct SystemState {
    /// The ID of the agent's store.
    pub store: String,
    /// All containers with this node's label.
    pub containers: Vec<EngineContainer>,
    /// Names of all networks with this node's label.
    pub networks: Vec<String>,
    /// The workloads returned by `GET /v1/ms`.
    pub workloads: Vec<Workload>,
    /// The journal entries returned by `GET /v1/journal`.
    pub journal: Vec<JournalEntry>,
    /// Why the agent is still busy, or an empty string if it is idle.
    pub busy_reason: String,
    /// The agent's log output.
    pub log: String,
}

/// A container of the node under test, as reported by the engine.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct EngineContainer {
    pub id: String,
    /// The container name, without Docker's leading slash.
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The container state that the engine reports, such as `running`.
    pub status: String,
    /// The time of the container's last start, in the engine's format. It changes with every start.
    pub started: String,
    /// The network that the container was created with.
    pub network: String,
}

/// The states in which a test expects to find one workload after convergence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedWorkload {
    key: String,
    /// The acceptable states of the workload, one of which must fully match. There are several if
    /// the test's last request got no response, because the agent may or may not have applied it.
    any_of: Vec<ExpectedState>,
}

/// A state in which a workload can be found after convergence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpectedState {
    /// The workload is running the given generation.
    Running(u64),
    /// The workload is running an older generation, because the update to the desired one failed.
    RolledBack {
        /// The older workload generation that is running after the rollback.
        running: u64,
        /// The workload generation that was applied last, and whose update failed.
        desired: u64,
    },
    /// The workload should run the given generation, but the agent cannot create its container and
    /// has no older generation to roll back to.
    Waiting(u64),
    /// The workload is stopped at the given generation. If it has a container, that container is
    /// not running.
    Stopped(u64),
    /// The workload does not exist.
    Gone,
}

impl ExpectedWorkload {
    /// Expects the workload `key` to converge to exactly one state. Use this when the agent
    /// acknowledged the last request.
    pub fn exactly(key: &str, outcome: ExpectedState) -> Self {
        Self::any_of(key, &[outcome])
    }

    /// Expects the workload `key` to converge to any of several states. Use this when it is unknown
    /// whether the agent accepted the last request.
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

    /// Returns true if the container certainly has no process.
    fn is_down(&self) -> bool {
        matches!(self.status.as_str(), "created" | "exited")
    }
}

impl SystemState {
    /// Reads the agent's status, workloads and journal through the API function `get`. Returns
    /// `None` if the agent does not respond or is still replaying its journal. The caller has to
    /// add containers, networks and the log.
    pub fn read(get: impl Fn(&str) -> Option<(u16, String)>) -> Option<Self> {
        let body = |path| get(path).filter(|(status, _)| *status == 200).map(|(_, body)| body);
        let status: Status = serde_json::from_str(&body("/v1/system/status")?).unwrap();
        let journal: List<JournalEntry> = serde_json::from_str(&body("/v1/journal")?).unwrap();
        let workloads: List<Workload> = serde_json::from_str(&body("/v1/ms")?).unwrap();
        Some(Self {
            busy_reason: busy_reason(&status),
            store: status.store_id,
            workloads: workloads.items,
            journal: journal.items,
            ..Self::default()
        })
    }

    /// Returns one message for each way in which the system has not converged. `expected` must list
    /// every workload.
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

    /// Explains why a workload matches none of its expected states, or returns `None` if it matches
    /// one.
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

    /// Explains how the workload `key` differs from one expected state, or returns `None` if it
    /// matches.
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
        let found =
            (&*workload.desired_state.to_string(), &*workload.full_state(), workload.generation);
        if found != (desired, state, generation) {
            return Some(format!("the workload is {found:?}"));
        }
        // If a workload is stopped before the new container of its update has run long enough to
        // count as stable, the agent also keeps the old, exited container for a rollback.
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

    /// Explains why `container` is not the workload's running container of `generation`, or returns
    /// `None` if it is.
    fn check_running_container(
        &self,
        workload: &Workload,
        container: &EngineContainer,
        generation: u64,
    ) -> Option<String> {
        let expected = generation.to_string();
        let mut observed = workload.observed_generation.to_string();
        if generation < workload.generation {
            // After a rollback, do not check the workload's observed generation: the old
            // generation's container may have started only after the new manifest was applied.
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

    /// Returns a message for each workload, container and network that the test does not expect.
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

    /// Returns true if a container is on the network, or if the network belongs to the application
    /// of a workload that has no container yet.
    fn is_network_used(&self, network: &str) -> bool {
        let suffix = |item: &Workload| format!("-{}", item.application);
        let without_container = self.workloads.iter().filter(|item| item.container_id.is_empty());
        self.containers.iter().any(|container| container.network == *network)
            || without_container.map(suffix).any(|suffix| network.ends_with(&suffix))
    }

    /// Returns the containers, networks and workload counters, which must not change while no
    /// requests are made.
    pub fn stable_state(&self) -> StableState {
        let mut containers = self.containers.clone();
        containers.sort();
        let workloads = self.workloads.iter();
        let workloads =
            workloads.map(|item| (item.uid.clone(), item.generation, item.restart_count));
        StableState { containers, workloads: workloads.collect(), networks: self.networks.clone() }
    }
}

/// Returns why an agent with this status is still busy, or an empty string if it is idle.
fn busy_reason(status: &Status) -> String {
    if !status.ready || !status.recovering.is_empty() {
        return format!("not ready; recovering {:?}", status.recovering);
    }
    match status.queue.tasks {
        0 => String::new(),
        tasks => format!("{tasks} tasks are in progress"),
    }
}

/// The parts of a converged system that an agent restart must not change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StableState {
    containers: Vec<EngineContainer>,
    networks: Vec<String>,
    workloads: Vec<(String, u64, u64)>,
}

/// Polls until the system has converged, and returns that state. `capture` returns `None` while the
/// agent does not respond.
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

/// Formats the reasons why the system had not converged at the last poll, for the timeout message.
struct LastProblems<'a>(&'a RefCell<Vec<String>>);

impl fmt::Display for LastProblems<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the system to converge: {:#?}", self.0.borrow())
    }
}
