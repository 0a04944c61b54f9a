//! Mutation tests for the invariant checkers: each planted bug must be detected. The reconciler is
//! not modified; its effects are altered before they are executed.

use std::sync::Arc;

use bargee::domain::ids::{CommitId, ContainerId, OperationId, Source};
use bargee::domain::protocol::{
    Commit, ContainerRef, Effect, Event, Level, Operation, OperationKind, Response, Signal, Write,
};
use bargee::domain::record::WorkloadRecord;
use bargee::domain::runtime::Health;
use bargee::domain::status::{State, TaskState, WorkloadStatus};
use bargee::testkit::FakeEngine;

use super::{run, shrink};
use crate::generate;
use crate::images::image_id;
use crate::invariants::containers::is_ours;
use crate::script::Script;

/// A bug that a mutation test plants to prove that the invariant checkers detect it, and the state
/// needed to simulate it.
#[derive(Clone, Debug)]
pub struct Mutation {
    bug: PlantedBug,
    last_id: u64,
    drains: u64,
}

/// A bug that the simulator plants by altering the reconciler's effects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlantedBug {
    /// Planted bug: starting a container also starts all other containers of its workload.
    StartsSiblings,
    /// Planted bug: the container of a stopped workload is started again.
    StartsStopped,
    /// Planted bug: a container that has run before is never started again.
    NeverRestarts,
    /// Planted bug: an update removes the old container before it creates the new one.
    RemovesOldFirst,
    /// Planted bug: the manifests needed for a rollback are not written to the store.
    DropsRollbackManifests,
    /// Planted bug: an update removes the old container as soon as the new one is inspected, before
    /// it is stable.
    RemovesOldTooSoon,
    /// Planted bug: a container is started right after the agent acknowledges a request to pause
    /// reconciliation.
    IgnoresQuiesce,
    /// Planted bug: a container that exited with code 0 is never started again.
    NeverReruns,
    /// Planted bug: a container is started after the agent has stopped all workloads to shut down.
    StartsDrained,
    /// Planted bug: stopping all workloads for the agent's shutdown increases their reported
    /// restart counts.
    CountsDrained,
    /// Planted bug: container removals are reported as successful but not executed.
    SkipsRemovals,
    /// Planted bug: containers are created before their journal entry is durable.
    SkipsIntents,
    /// Planted bug: signals are also sent to containers that do not belong to this agent.
    SignalsForeignContainers,
    /// Planted bug: changes of the desired state are reported as durable but not stored.
    LosesDesiredState,
    /// Planted bug: a workload's reported generation is sometimes higher than the real one.
    InflatesGeneration,
    /// Planted bug: an API response is sent before the workload status that it refers to is visible
    /// to clients.
    RespondsBeforePublishing,
    /// Planted bug: accepted API requests get no response.
    DropsResponses,
    /// Planted bug: every API request gets two responses.
    RespondsTwice,
    /// Planted bug: the tasks that track user requests are never reported as done.
    KeepsTasks,
    /// Planted bug: journal entries are never reported as resolved.
    KeepsEntries,
    /// Planted bug: the agent reports no status for workloads from the manifests directory.
    HidesDirectoryWorkloads,
    /// Planted bug: every container list causes a store commit.
    CommitsWhenIdle,
    /// Planted bug: the backoff of a workload changes in memory but not in the store.
    ForgetsToSaveBackoff,
    /// Planted bug: container restarts are counted twice.
    CountsTwice,
    /// Planted bug: unhealthy containers are not stopped.
    IgnoresHealth,
    /// Planted bug: a workload that is waiting for its dependencies is started.
    StartsWaiting,
    /// Planted bug: a workload is stopped for removal while its dependents still need it.
    StopsNeeded,
    /// Planted bug: a workload's reported manifest has a dependency on itself.
    AllowsCycles,
    /// Planted bug: a workload that has succeeded is reported as waiting for dependencies.
    WaitsForNothing,
    /// Planted bug: the agent keeps reporting the status of removed workloads.
    KeepsRemoved,
    /// Planted bug: every failed engine call is followed by an inspect at once.
    RetriesWithoutDelay,
    /// Planted bug: garbage collection may remove an image that bargee did not pull.
    CollectsAnyImage,
    /// Planted bug: a workload's status omits the manifests that a rollback needs.
    HidesRollbackManifests,
    /// Planted bug: the reconciler logs an internal `bug:` message.
    LogsBug,
}

impl Mutation {
    pub fn new(bug: PlantedBug) -> Self {
        Self { bug, last_id: 1_000_000_000, drains: 0 }
    }

    /// Applies the planted bug to the effects of one reconciler step.
    pub fn mutate(&mut self, effects: Vec<Effect>, engine: &FakeEngine) -> Vec<Effect> {
        let has_response = effects.iter().any(|effect| matches!(effect, Effect::Respond(..)));
        if self.bug == PlantedBug::RespondsBeforePublishing && has_response {
            // Drop the state transition events along with the workload statuses. A transition
            // without its status would trigger a different invariant checker than the one under
            // test.
            let is_hidden = |effect: &Effect| {
                matches!(effect, Effect::Publish(_, Some(_)) | Effect::Transition(_))
            };
            return effects.into_iter().filter(|effect| !is_hidden(effect)).collect();
        }
        let mut mutated = Vec::new();
        for effect in effects {
            self.mutate_effect(effect, engine, &mut mutated);
        }
        mutated
    }

    /// Returns the engine calls that a deliberately injected bug makes in response to `event`, in
    /// addition to those of the reconciler. The simulator's invariants must detect them.
    pub fn react_to(&mut self, event: &Event) -> Vec<Effect> {
        let has_failed = matches!(event, Event::OperationDone(_, Err(_)));
        let retries = has_failed && self.bug == PlantedBug::RetriesWithoutDelay;
        let inspect = || OperationKind::Inspect(ContainerRef::Id(ContainerId::new("any")));
        retries.then(|| self.extra_operation(inspect())).into_iter().collect()
    }

    /// Returns true if the bug planted by the mutation test makes the store lose this group of
    /// commits.
    pub fn loses_commits(&self, group: &[Commit]) -> bool {
        self.bug == PlantedBug::LosesDesiredState
            && group.iter().any(|commit| commit.changes_desired_state)
    }

    /// Returns true if the planted bug makes stored records wrong in order to test another checker
    /// than `clean-records`, which would otherwise end the run first.
    pub fn damages_store_for_other_checker(&self) -> bool {
        matches!(self.bug, PlantedBug::LosesDesiredState | PlantedBug::DropsRollbackManifests)
    }

    /// Returns true if the bug planted by the mutation test makes the engine skip container
    /// removals.
    pub fn skips_removals(&self) -> bool {
        self.bug == PlantedBug::SkipsRemovals
    }

    fn mutate_effect(&mut self, effect: Effect, engine: &FakeEngine, mutated: &mut Vec<Effect>) {
        match (self.bug, &effect) {
            (PlantedBug::DropsResponses, Effect::Respond(_, Response::Accepted(_))) => return,
            (PlantedBug::KeepsEntries, Effect::PublishEntry(_, None)) => return,
            (PlantedBug::RespondsTwice, Effect::Respond(..)) => mutated.push(effect.clone()),
            (PlantedBug::KeepsTasks, Effect::PublishTask(task))
                if task.state == TaskState::Done =>
            {
                return;
            }
            (PlantedBug::HidesDirectoryWorkloads, Effect::Publish(_, Some(status)))
                if status.source == Source::Directory =>
            {
                return;
            }
            (
                PlantedBug::HidesDirectoryWorkloads
                | PlantedBug::WaitsForNothing
                | PlantedBug::KeepsRemoved,
                Effect::Transition(_),
            )
            | (PlantedBug::KeepsRemoved, Effect::Publish(_, None)) => return,
            (PlantedBug::LogsBug, Effect::List(_)) => {
                mutated
                    .push(Effect::Log(Level::Warn, "bug: planted by the mutation test".to_owned()));
            }
            (PlantedBug::CommitsWhenIdle, Effect::List(_)) => {
                self.last_id += 1;
                let id = CommitId(self.last_id);
                mutated.push(Effect::Persist(Commit {
                    id,
                    changes_desired_state: false,
                    writes: Vec::new(),
                }));
            }
            (PlantedBug::IgnoresQuiesce, Effect::Respond(_, Response::Done(text)))
                if text.contains("reconciliation paused") =>
            {
                let any = engine.all().find(|container| is_ours(container));
                let op =
                    any.map(|container| OperationKind::Start(container.id.clone(), None, None));
                mutated.push(effect);
                return mutated.extend(op.map(|op| self.extra_operation(op)));
            }
            (PlantedBug::StartsDrained, Effect::Drained(_)) => {
                let any = engine.all().find(|container| is_ours(container));
                let op =
                    any.map(|container| OperationKind::Start(container.id.clone(), None, None));
                mutated.extend(op.map(|op| self.extra_operation(op)));
            }
            (PlantedBug::CollectsAnyImage, Effect::RemoveUnusedImage(_)) => {
                let all = engine.images.iter().map(|image| image_id(image));
                return mutated.push(Effect::RemoveUnusedImage(all.collect()));
            }
            (PlantedBug::CountsDrained, Effect::Drained(_)) => self.drains += 1,
            (PlantedBug::DropsRollbackManifests, Effect::Persist(commit)) => {
                let mut commit = commit.clone();
                commit.writes.iter_mut().for_each(drop_container_manifests);
                return mutated.push(Effect::Persist(commit));
            }
            (PlantedBug::ForgetsToSaveBackoff, Effect::Persist(commit)) => {
                let mut commit = commit.clone();
                for write in &mut commit.writes {
                    if let Write::Update(record) = write {
                        Arc::make_mut(record).backoff = Default::default();
                    }
                }
                return mutated.push(Effect::Persist(commit));
            }
            (_, Effect::Run(operation)) => {
                return self.mutate_operation(operation, engine, mutated);
            }
            (_, Effect::Publish(_, Some(status))) => return self.mutate_status(status, mutated),
            _ => {}
        }
        mutated.push(effect);
    }

    fn mutate_operation(
        &mut self,
        operation: &Operation,
        engine: &FakeEngine,
        mutated: &mut Vec<Effect>,
    ) {
        let operation = operation.clone();
        let find = |id: &ContainerId| engine.find(id.as_str());
        match (self.bug, &operation.kind) {
            (PlantedBug::NeverRestarts, OperationKind::Start(id, ..))
                if find(id).is_some_and(|m| m.runs > 0) =>
            {
                return;
            }
            (PlantedBug::NeverReruns, OperationKind::Start(id, ..))
                if find(id)
                    .is_some_and(|container| container.runs > 0 && container.exit_code == 0) =>
            {
                return;
            }
            (PlantedBug::IgnoresHealth, OperationKind::Signal(id, _))
                if find(id)
                    .is_some_and(|container| container.health == Some(Health::Unhealthy)) =>
            {
                return;
            }
            (PlantedBug::SkipsIntents, OperationKind::Create(_)) => {
                return mutated.push(Effect::Run(Operation { after: None, ..operation }));
            }
            (PlantedBug::StartsSiblings, OperationKind::Start(id, ..)) => {
                let owner = find(id).and_then(|container| container.owner().cloned());
                let siblings = engine.all().filter(|container| container.owner() == owner.as_ref());
                for sibling in siblings.filter(|container| container.id != *id && owner.is_some()) {
                    mutated.push(self.extra_operation(OperationKind::Start(
                        sibling.id.clone(),
                        None,
                        None,
                    )));
                }
            }
            (PlantedBug::RemovesOldFirst, OperationKind::Create(new)) => {
                let old = engine.all().find(|m| m.owner() == Some(&new.uid));
                mutated.extend(old.map(|old| {
                    self.extra_operation(OperationKind::Remove(ContainerRef::Id(old.id.clone())))
                }));
            }
            (PlantedBug::RemovesOldTooSoon, OperationKind::Inspect(target)) => {
                let owner =
                    engine.find(target.as_str()).filter(|m| m.is_live()).and_then(|m| m.owner());
                let siblings = engine.all().filter(|m| owner.is_some() && m.owner() == owner);
                for sibling in siblings.filter(|container| !container.is_live()) {
                    mutated.push(self.extra_operation(OperationKind::Remove(ContainerRef::Id(
                        sibling.id.clone(),
                    ))));
                }
            }
            (PlantedBug::SignalsForeignContainers, OperationKind::Signal(..)) => {
                let foreign =
                    engine.all().find(|container| !is_ours(container) && !container.is_misnamed());
                let op = foreign
                    .map(|container| OperationKind::Signal(container.id.clone(), Signal::Kill));
                mutated.extend(op.map(|op| self.extra_operation(op)));
            }
            _ => {}
        }
        mutated.push(Effect::Run(operation));
    }

    fn mutate_status(&mut self, status: &Arc<WorkloadStatus>, mutated: &mut Vec<Effect>) {
        let mut status = WorkloadStatus::clone(status);
        let follow_up = match (self.bug, status.state, status.container.id.clone()) {
            (PlantedBug::StartsStopped, State::StoppedOk, Some(id))
            | (PlantedBug::StartsWaiting, State::PendingWaitingToStart, Some(id)) => {
                Some(OperationKind::Start(id, None, None))
            }
            (PlantedBug::StopsNeeded, State::StoppingWaitingToStop, Some(id)) => {
                Some(OperationKind::Signal(id, Signal::Term))
            }
            _ => None,
        };
        match self.bug {
            PlantedBug::CountsDrained => status.failures.restart_count += self.drains,
            PlantedBug::HidesRollbackManifests => status.rollout.rollback_manifests.clear(),
            PlantedBug::CountsTwice => status.failures.restart_count *= 2,
            PlantedBug::WaitsForNothing if status.state == State::SucceededOk => {
                status.state = State::PendingWaitingToStart;
            }
            PlantedBug::AllowsCycles => {
                let manifest = Arc::make_mut(&mut status.manifest);
                let dependencies = &mut manifest.spec.depends_on;
                if let Some(dependency) = dependencies.values().next().copied() {
                    dependencies.insert(manifest.key.clone(), dependency);
                }
            }
            PlantedBug::InflatesGeneration => {
                self.last_id += 1;
                status.generation += self.last_id % 2;
            }
            _ => {}
        }
        mutated.push(Effect::Publish(status.uid.clone(), Some(Arc::new(status))));
        mutated.extend(follow_up.map(|op| self.extra_operation(op)));
    }

    /// Returns an effect for an engine operation that the reconciler did not request.
    fn extra_operation(&mut self, op: OperationKind) -> Effect {
        self.last_id += 1;
        Effect::Run(Operation { id: OperationId(self.last_id), after: None, kind: op })
    }
}

/// Removes the manifests of a workload's current and previous containers from a store write that
/// updates the workload's record.
fn drop_container_manifests(write: &mut Write) {
    if let Write::Update(record) = write {
        let mut stripped = WorkloadRecord::clone(record);
        let previous = stripped.previous.as_mut().map(|previous| &mut previous.container);
        for instance in stripped.current.iter_mut().chain(previous) {
            instance.manifest = None;
        }
        *record = Arc::new(stripped);
    }
}

/// The number of seeds within which each planted bug must be detected.
const SEEDS: u64 = 300;

/// Returns a simulation script in which the invariant checker `checker` detects the planted bug,
/// and asserts that the script passes without the bug.
///
/// The search covers all [`SEEDS`] seeds but begins at `first_seed`, which only saves time. If a
/// test becomes slow, run it with `--nocapture` and use the seed that it prints.
fn find_detecting_script(
    bug: PlantedBug,
    checker: &str,
    first_seed: u64,
) -> (Script, &'static str) {
    for seed in (first_seed..SEEDS).chain(0..first_seed) {
        let script = generate::script(seed);
        let outcome = run::run(&script, Some(Mutation::new(bug)), false);
        let Some(violation) = outcome.violation.filter(|found| found.checker == checker) else {
            continue;
        };
        let unmutated = run::run(&script, None, false);
        assert_eq!(unmutated.violation, None, "seed {seed}");
        println!("{checker} detects {bug:?} with seed {seed}");
        return (script, violation.checker);
    }
    panic!("checker {checker} did not detect {bug:?} in {SEEDS} seeds");
}

macro_rules! detection_tests {
    ($($test:ident: $breach:ident, $checker:literal, $first_seed:literal;)*) => {
        $(
            #[test]
            fn $test() {
                find_detecting_script(PlantedBug::$breach, $checker, $first_seed);
            }
        )*
    };
}

detection_tests! {
    detects_duplicate_running_containers: StartsSiblings, "duplicates", 0;
    detects_start_of_stopped_workload: StartsStopped, "desired", 0;
    detects_workload_that_is_never_restarted: NeverRestarts, "converge", 2;
    detects_old_container_removed_before_create: RemovesOldFirst, "working", 24;
    detects_missing_rollback_manifest: DropsRollbackManifests, "working", 1;
    detects_old_container_removed_before_new_is_stable: RemovesOldTooSoon, "working", 48;
    detects_start_during_quiesce: IgnoresQuiesce, "quiesce", 7;
    detects_start_during_drain: StartsDrained, "drain", 0;
    detects_drain_counted_as_restart: CountsDrained, "drain", 0;
    detects_job_not_rerun_after_reboot: NeverReruns, "boot", 94;
    detects_leftover_container: SkipsRemovals, "leftovers", 0;
    detects_create_without_journal_entry: SkipsIntents, "intents", 0;
    detects_signal_to_foreign_container: SignalsForeignContainers, "foreign-container", 3;
    detects_lost_acknowledged_change: LosesDesiredState, "durability", 0;
    detects_change_that_is_never_saved: ForgetsToSaveBackoff, "clean-records", 0;
    detects_decreasing_generation: InflatesGeneration, "published-status", 0;
    detects_response_before_status_is_published: RespondsBeforePublishing, "responses", 0;
    detects_missing_response: DropsResponses, "requests", 2;
    detects_duplicate_response: RespondsTwice, "requests", 0;
    detects_task_that_never_finishes: KeepsTasks, "tasks", 0;
    detects_unresolved_journal_entry: KeepsEntries, "journal", 0;
    detects_ignored_manifest_file: HidesDirectoryWorkloads, "directory", 0;
    detects_commits_while_idle: CommitsWhenIdle, "idle", 0;
    detects_unhealthy_container_not_restarted: IgnoresHealth, "health", 7;
    detects_wrong_restart_count: CountsTwice, "counts", 1;
    detects_start_before_dependencies: StartsWaiting, "order", 12;
    detects_removal_before_dependents: StopsNeeded, "order", 24;
    detects_dependency_cycle: AllowsCycles, "cycles", 1;
    detects_wait_without_unmet_dependency: WaitsForNothing, "converge", 0;
    detects_removal_that_never_completes: KeepsRemoved, "converge", 0;
    detects_start_while_port_is_in_use: StartsWaiting, "ports", 15;
    detects_removal_of_image_that_was_not_pulled: CollectsAnyImage, "image-gc", 1;
    detects_removal_of_rollback_image: HidesRollbackManifests, "image-in-use", 142;
    detects_hot_loop: RetriesWithoutDelay, "call-rate", 23;
    detects_logged_bug_message: LogsBug, "bug", 0;
}

#[test]
fn failing_script_shrinks_to_the_necessary_actions() {
    let mutation = Mutation::new(PlantedBug::StartsStopped);
    let (script, checker) = find_detecting_script(PlantedBug::StartsStopped, "desired", 0);
    let shrunk = shrink::shrink(&script, checker, Some(&mutation));
    let violation = run::run(&shrunk, Some(mutation), false).violation;
    assert_eq!(violation.map(|found| found.checker), Some(checker));
    // Reproducing the planted bug, which restarts a stopped workload, needs only one apply and one
    // stop.
    assert!(shrunk.actions.len() <= 3, "{shrunk:?}");
}
