//! Convergence invariants, checked some time after the last fault: every workload matches its
//! manifest, there are no leftover containers, and no work is in progress.

use std::collections::BTreeSet;

use bargee::domain::ids::{ContainerId, Source, Uid};
use bargee::domain::protocol::{FileState, ScanResult};
use bargee::domain::record::Desired;
use bargee::domain::resources::cpuset;
use bargee::domain::spec::{CrashLoopPolicy, RestartPolicy};
use bargee::domain::status::{
    Blocker, JournalCounts, RuntimeState, State, StatusReason, WorkloadStatus,
};
use bargee::testkit::FakeContainer;

use super::Violation;
use super::containers::is_ours;
use crate::agent::Agent;
use crate::engine::Run;
use crate::workloads;
use crate::world::{ExitCause, World};

impl World {
    /// Returns all violations of the convergence invariants.
    pub fn convergence_violations(&self) -> Vec<Violation> {
        let Some(agent) = &self.agent else {
            return vec![new_violation("steady-state", "no agent is running")];
        };
        let mut all = Vec::new();
        let broken = self.checkers.durability.find_violation(&agent.statuses);
        all.extend(broken.map(|(checker, text)| Violation { checker, text }));
        for status in agent.statuses.values() {
            all.extend(self.check_converged(status).map(|text| {
                let WorkloadStatus { manifest, state, runtime_state, reason, .. } = &**status;
                new_violation(
                    "converge",
                    format!(
                        "{} {}: {text}; {state:?} {runtime_state:?} {reason:?}",
                        status.uid, manifest.key
                    ),
                )
            }));
        }
        all.extend(self.check_directory(agent));
        all.extend(self.check_no_leftovers(agent));
        all.extend(self.check_no_pending_work(agent));
        all
    }

    /// Describes how a workload differs from its desired state, or returns `None` if it has
    /// converged.
    fn check_converged(&self, status: &WorkloadStatus) -> Option<String> {
        let live: Vec<&FakeContainer> = self
            .engine
            .model
            .all()
            .filter(|container| is_live_container_of(container, status))
            .collect();
        match (status.desired, &live[..]) {
            (Desired::Deleted, _) => (!self.is_legitimately_blocked(status))
                .then(|| "should have been removed".to_owned()),
            (_, [_, _, ..]) => Some(format!("has {} running containers", live.len())),
            (Desired::Stopped, []) => (status.state != State::StoppedOk)
                .then(|| "is stopped but not published as stopped".to_owned()),
            (Desired::Stopped, [item]) => {
                Some(format!("should be stopped, but {} is running", item.name))
            }
            (Desired::Running, [item]) => self.check_running(status, item),
            (Desired::Running, []) => self.check_not_running(status),
        }
    }

    /// Checks a workload whose desired state is `Running` but that has no running container.
    /// Returns `None` if there is a valid reason for that.
    fn check_not_running(&self, status: &WorkloadStatus) -> Option<String> {
        let spec = &status.manifest.spec;
        let image = &spec.image;
        let waits_for_port = matches!(status.reason, StatusReason::Blocked(Blocker::HostPort(_)));
        if self.port_is_blocked(status, 9) || waits_for_port && self.update_failed_for_good(status)
        {
            return None;
        }
        if status.state == State::PendingWaitingToStart {
            return (!self.waits_for_dependency(status, 9) && !self.is_held_by_release(status, 9))
                .then(|| "is waiting although all its dependencies are met".to_owned());
        }
        if status.state == State::PendingStartingFailed {
            return (!self.may_have_been_rejected(image))
                .then(|| "failed to start although the engine never rejected it".to_owned());
        }
        if status.runtime_state == RuntimeState::StuckInRestart {
            let may_give_up = spec.restart.crash_loop_policy == CrashLoopPolicy::GiveUp;
            return (!may_give_up).then(|| {
                "is no longer restarted although its crash-loop policy is to retry".to_owned()
            });
        }
        let policy = spec.restart.policy;
        let explains = |ended: Option<(ExitCause, u64, i32)>| match (status.state, ended) {
            (_, Some((ExitCause::Reboot, ..))) => false,
            // The container was restarted outside the agent and exited again without the agent
            // noticing, so the workload's state still reflects the earlier exit.
            (State::SucceededOk, Some((ExitCause::External, ..) | (_, _, 0))) => {
                policy != RestartPolicy::Always
            }
            (State::FailedExecFailed, Some((ExitCause::External, ..))) => {
                policy == RestartPolicy::Never
            }
            (State::FailedExecFailed, Some((_, _, code))) => {
                code != 0 && policy == RestartPolicy::Never
            }
            (State::FailedLost, _) => policy == RestartPolicy::Never,
            _ => false,
        };
        // To explain why a workload is not running, the checker usually needs only the last exit of
        // its current container. It considers all containers that the workload ever had in two
        // cases where the relevant one is gone:
        //
        // - The workload was rolled back to a revision whose container had been removed.
        // - The simulation swapped the engine's data root directory.
        let runs = self.engine.runs.iter();
        let is_owned = |id: &ContainerId| self.engine.owners.get(id) == Some(&status.uid);
        let owned = runs.filter(|(id, _)| match &status.container.id {
            _ if self.engine.has_swapped_data_root() => is_owned(id),
            Some(container) => *id == container,
            None => self.engine.may_recreate(id) && is_owned(id),
        });
        let effective_cause = |run: &Run, cause| match cause {
            ExitCause::Spontaneous | ExitCause::Engine if !run.started_by_agent => {
                ExitCause::External
            }
            cause => cause,
        };
        let ended =
            |run: &Run| run.exit.map(|(cause, at, code)| (effective_cause(run, cause), at, code));
        let exits: Vec<_> = owned.map(|(_, run)| ended(run)).collect();
        let is_explained = match exits.as_slice() {
            [] => explains(None),
            ends => ends.iter().any(|ended| explains(*ended)),
        };
        (!is_explained)
            .then(|| format!("is not running despite restart policy {policy:?}; exits: {exits:?}"))
    }

    /// Returns true if the engine may have rejected a container of this image as invalid during the
    /// simulation.
    fn may_have_been_rejected(&self, image: &str) -> bool {
        workloads::is_create_rejected(image)
            || workloads::is_unstartable(image)
            || self.injects_rejection
    }

    /// Returns true if the workload's update failed, and may never be retried because the engine
    /// rejected it as invalid or the new version may run only once.
    pub fn update_failed_for_good(&self, status: &WorkloadStatus) -> bool {
        let spec = &status.manifest.spec;
        let is_run_once = spec.restart.policy == RestartPolicy::Never || spec.has_writable_mount();
        status.rollout.failed_update.as_ref().is_some_and(|(g, _)| *g == status.generation)
            && (self.may_have_been_rejected(&status.manifest.spec.image)
                || is_run_once && !status.rollout.will_retry)
    }

    /// Checks that a workload with one running container has converged. Test images stop crashing
    /// once fault injection ends, so the agent must have retried any failed update successfully.
    /// The exception is an update that the agent retries only on request.
    fn check_running(&self, status: &WorkloadStatus, container: &FakeContainer) -> Option<String> {
        if status.state != State::RunningOk || status.container.id.as_ref() != Some(&container.id) {
            return Some(format!("{} is running but not published as running", container.name));
        }
        let image = &status.manifest.spec.image;
        let created_from = self.engine.manifests.get(&container.id);
        let has_old_ports =
            created_from.is_some_and(|old| old.spec.ports != status.manifest.spec.ports);
        if *container.image != **image || has_old_ports {
            let is_explained =
                self.update_failed_for_good(status) || self.update_is_blocked(status);
            return (!is_explained).then(|| format!("runs the outdated {}", container.name));
        }
        self.check_resources(status, container)
    }

    /// Checks that a container has the desired memory limit, and exclusive CPUs if its manifest
    /// asks for them.
    fn check_resources(
        &self,
        status: &WorkloadStatus,
        container: &FakeContainer,
    ) -> Option<String> {
        let (desired, actual) = (&status.manifest.spec.resources, &container.limits);
        // While an update is waiting, the container keeps the resource limits of its old manifest.
        let is_current = status.observed_generation == status.generation;
        if is_current && actual.memory_bytes != desired.memory_bytes {
            return Some(format!("has the limits {actual:?} instead of {desired:?}"));
        }
        let cpus = |container: &FakeContainer| {
            cpuset::parse(container.limits.cpuset.as_deref().unwrap_or("0-63"))
        };
        let own = cpus(container);
        let others = self.engine.model.all().filter(|other| other.is_live() && is_ours(other));
        let mut others = others.filter(|other| other.id != container.id);
        let shares = others.find(|other| cpus(other).iter().any(|cpu| own.contains(cpu)));
        let shares = shares.filter(|_| desired.cpu_bind);
        shares
            .map(|other| format!("should have exclusive CPUs, but shares them with {}", other.name))
    }

    /// Checks that the workloads from the manifests directory are exactly those in its files.
    fn check_directory(&self, agent: &Agent) -> Option<Violation> {
        let ScanResult::Present(listing) = &self.directory else { return None };
        let mut expected = BTreeSet::new();
        for content in listing.files.values() {
            let FileState::Valid(good) = content else { return None };
            expected.extend(good.workloads.iter().map(|d| (d.key.clone(), d.spec.image.clone())));
        }
        let from_directory = agent.statuses.values().filter(|status| {
            status.source == Source::Directory && status.desired != Desired::Deleted
        });
        let actual: BTreeSet<_> = from_directory
            .map(|status| (status.manifest.key.clone(), status.manifest.spec.image.clone()))
            .collect();
        let text = || {
            let conditions = &agent.status.conditions;
            format!("the files define {expected:?}, but the agent has {actual:?}; {conditions:?}")
        };
        (actual != expected).then(|| new_violation("directory", text()))
    }

    /// Returns an invariant violation for each of the agent's containers that no workload needs.
    fn check_no_leftovers(&self, agent: &Agent) -> Vec<Violation> {
        let mut known: BTreeSet<_> =
            agent.statuses.values().filter_map(|v| v.container.id.as_ref()).collect();
        // The old container is kept for a rollback until the new one has run long enough to be
        // stable.
        let not_running = agent.statuses.values().filter(|status| {
            status.state != State::RunningOk || self.is_held_by_release(status, 9)
        });
        let records = not_running.filter_map(|status| self.store.durable.records.get(&status.uid));
        known.extend(records.filter_map(|record| record.previous.as_ref()?.container.id.as_ref()));
        // The container for the workload's new manifest may already exist while the update waits
        // for dependencies.
        let waiting = agent.statuses.values().filter(|status| self.is_legitimately_blocked(status));
        let records = waiting.filter_map(|status| self.store.durable.records.get(&status.uid));
        known.extend(records.filter_map(|record| record.next.as_ref()?.id.as_ref()));
        let leftover = self
            .engine
            .model
            .all()
            .filter(|container| is_ours(container) && !known.contains(&container.id));
        leftover
            .map(|container| {
                new_violation("leftovers", format!("{} is left behind", container.name))
            })
            .collect()
    }

    fn check_no_pending_work(&self, agent: &Agent) -> Vec<Violation> {
        let mut all = Vec::new();
        let pending_requests = self.checkers.requests.pending();
        if !pending_requests.is_empty() {
            all.push(new_violation("requests", format!("no response to {pending_requests:?}")));
        }
        let waits = |uid: &Uid| {
            agent.statuses.get(uid).is_some_and(|status| self.is_legitimately_blocked(status))
        };
        let mut tasks = self.checkers.published.open_tasks();
        let all_tasks = tasks.len();
        tasks.retain(|id| {
            let uid = agent.tasks.get(id).and_then(|task| task.uid.as_ref());
            !uid.is_some_and(waits)
        });
        let waiting = all_tasks - tasks.len();
        if !tasks.is_empty() {
            let tasks: Vec<_> = tasks.iter().map(|id| agent.tasks.get(id)).collect();
            all.push(new_violation("tasks", format!("unfinished tasks: {tasks:?}")));
        }
        if agent.status.tasks != waiting {
            all.push(new_violation(
                "tasks",
                format!("the node status reports {} open tasks", agent.status.tasks),
            ));
        }
        let stored = &self.store.durable.entries;
        if !stored.is_empty()
            || !agent.journal_entries.is_empty()
            || agent.status.journal != JournalCounts::default()
        {
            let counts = agent.status.journal;
            all.push(new_violation(
                "journal",
                format!("{counts:?}: {stored:?}, {:?}", agent.journal_entries),
            ));
        }
        if agent.status.recovering.is_some() {
            all.push(new_violation(
                "journal",
                "the agent is still replaying its journal".to_owned(),
            ));
        }
        if !agent.is_idle() {
            all.push(new_violation(
                "steady-state",
                format!("in flight: {}", agent.describe_in_flight()),
            ));
        }
        all
    }
}

fn new_violation(checker: &'static str, text: impl Into<String>) -> Violation {
    Violation { checker, text: text.into() }
}

fn is_live_container_of(container: &FakeContainer, status: &WorkloadStatus) -> bool {
    container.is_live() && is_ours(container) && container.owner() == Some(&status.uid)
}
