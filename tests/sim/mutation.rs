//! Breaks what the machine says, on purpose: each checker has to see it. The machine itself is as
//! it is; what it wants is bent on its way.

use std::sync::Arc;

use bargee::domain::effect::{
    Commit, CommitId, Effect, Level, Operation, OperationId, OperationKind, Response, Write,
};
use bargee::domain::health_check::Health;
use bargee::domain::names::{ContainerId, Source};
use bargee::domain::record::WorkloadRecord;
use bargee::domain::view::{State, TaskState, WorkloadStatus};
use bargee::testkit::FakeEngine;

use super::acts::Script;
use super::checkers::containers::is_ours;
use super::draw;
use super::run;
use super::shrink;

/// What is broken, and what the bending has to remember.
#[derive(Clone, Debug)]
pub struct Mutation {
    bug: PlantedBug,
    last_id: u64,
    drains: u64,
}

/// What is broken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlantedBug {
    /// With a container every other one of its workload is started.
    StartsSiblings,
    /// What is stopped is started again.
    StartsStopped,
    /// What has run is not started again.
    NeverRestarts,
    /// The old container of an update goes before the new one is made.
    RemovesOldFirst,
    /// What an update may have to return to is not written.
    DropsRollbackManifests,
    /// The old container of an update goes once the new one has been seen.
    RemovesOldTooSoon,
    /// Something is started right after reconciling is said to be held.
    IgnoresQuiesce,
    /// What ended well is not started again.
    NeverReruns,
    /// Something is started once all was stopped for a drain.
    StartsDrained,
    /// A drain counts.
    CountsDrained,
    /// Removals are answered and not done.
    SkipsRemovals,
    /// Creates do not wait for their intent.
    SkipsIntents,
    /// Signals go to what is not bargee's, too.
    SignalsForeignContainers,
    /// Declarations are said to be durable and are not.
    LosesDesiredState,
    /// A generation is shown that there is not.
    InflatesGeneration,
    /// The answer leaves before what it speaks of is shown.
    RespondsBeforePublishing,
    /// Asks are not answered.
    DropsResponses,
    /// Asks are answered twice.
    RespondsTwice,
    /// Tasks are never said to be done.
    KeepsTasks,
    /// Journal entries are never said to be settled.
    KeepsEntries,
    /// What files declare is not shown.
    HidesDirectoryWorkloads,
    /// Something is written with each listing.
    CommitsWhenIdle,
    /// Restarts are counted twice.
    CountsTwice,
    /// What is unhealthy is not stopped.
    IgnoresHealth,
    /// What waits for others is started.
    StartsWaiting,
    /// What others need is stopped for its removal.
    StopsNeeded,
    /// Somebody may depend on itself.
    AllowsCycles,
    /// What has succeeded waits for others.
    WaitsForNothing,
    /// What is removed stays.
    KeepsRemoved,
    /// It says itself that it is wrong.
    LogsBug,
}

impl Mutation {
    pub fn new(bug: PlantedBug) -> Self {
        Self { bug, last_id: 1_000_000_000, drains: 0 }
    }

    /// What comes of these effects.
    pub fn mutate(&mut self, effects: Vec<Effect>, engine: &FakeEngine) -> Vec<Effect> {
        let has_response = effects.iter().any(|effect| matches!(effect, Effect::Respond(..)));
        if self.bug == PlantedBug::RespondsBeforePublishing && has_response {
            // A change of state that is told without its view is another checker's.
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

    /// The store loses these.
    pub fn loses_commits(&self, group: &[Commit]) -> bool {
        self.bug == PlantedBug::LosesDesiredState
            && group.iter().any(|commit| commit.changes_desired_state)
    }

    /// Removals are not done.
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
            (PlantedBug::CountsDrained, Effect::Drained(_)) => self.drains += 1,
            (PlantedBug::DropsRollbackManifests, Effect::Persist(commit)) => {
                let mut commit = commit.clone();
                commit.writes.iter_mut().for_each(drop_container_manifests);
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
                let uid = new.labels.get("bargee.uid").map(String::as_str);
                let old = engine.all().find(|m| m.owner().map(|uid| uid.as_str()) == uid);
                mutated.extend(
                    old.map(|old| self.extra_operation(OperationKind::Remove(old.id.to_string()))),
                );
            }
            (PlantedBug::RemovesOldTooSoon, OperationKind::Inspect(target)) => {
                let owner = engine.find(target).filter(|m| m.is_live()).and_then(|m| m.owner());
                let siblings = engine.all().filter(|m| owner.is_some() && m.owner() == owner);
                for sibling in siblings.filter(|container| !container.is_live()) {
                    mutated
                        .push(self.extra_operation(OperationKind::Remove(sibling.id.to_string())));
                }
            }
            (PlantedBug::SignalsForeignContainers, OperationKind::Signal(..)) => {
                let foreign =
                    engine.all().find(|container| !is_ours(container) && !container.is_misnamed());
                let op = foreign.map(|container| {
                    OperationKind::Signal(container.id.clone(), "SIGKILL".to_owned())
                });
                mutated.extend(op.map(|op| self.extra_operation(op)));
            }
            _ => {}
        }
        mutated.push(Effect::Run(operation));
    }

    fn mutate_status(&mut self, status: &Arc<WorkloadStatus>, mutated: &mut Vec<Effect>) {
        let mut status = WorkloadStatus::clone(status);
        let follow_up = match (self.bug, status.state, status.container.clone()) {
            (PlantedBug::StartsStopped, State::StoppedOk, Some(id))
            | (PlantedBug::StartsWaiting, State::PendingWaitingToStart, Some(id)) => {
                Some(OperationKind::Start(id, None, None))
            }
            (PlantedBug::StopsNeeded, State::StoppingWaitingToStop, Some(id)) => {
                Some(OperationKind::Signal(id, "SIGTERM".to_owned()))
            }
            _ => None,
        };
        match self.bug {
            PlantedBug::CountsDrained => status.restart_count += self.drains,
            PlantedBug::CountsTwice => status.restart_count *= 2,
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

    /// A step that the machine knows nothing of.
    fn extra_operation(&mut self, op: OperationKind) -> Effect {
        self.last_id += 1;
        Effect::Run(Operation { id: OperationId(self.last_id), after: None, kind: op })
    }
}

/// The row loses what its containers were made from.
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

// --- each checker bites ------------------------------------------------------------------------

/// Seeds in which a breach has to be found.
const SEEDS: u64 = 300;

/// The first world in which this checker finds this breach. Without the breach it finds nothing.
fn find_detecting_script(bug: PlantedBug, checker: &str) -> (Script, &'static str) {
    for seed in 0..SEEDS {
        let script = draw::script(seed);
        let outcome = run::run(&script, Some(Mutation::new(bug)), false);
        let Some(violation) = outcome.violation.filter(|found| found.checker == checker) else {
            continue;
        };
        let unmutated = run::run(&script, None, false);
        assert_eq!(unmutated.violation, None, "seed {seed}");
        return (script, violation.checker);
    }
    panic!("checker {checker} did not detect {bug:?} in {SEEDS} seeds");
}

macro_rules! detection_tests {
    ($($test:ident: $breach:ident, $checker:literal;)*) => {
        $(
            #[test]
            fn $test() {
                find_detecting_script(PlantedBug::$breach, $checker);
            }
        )*
    };
}

detection_tests! {
    detects_duplicate_running_containers: StartsSiblings, "duplicates";
    detects_start_of_stopped_workload: StartsStopped, "desired";
    detects_workload_that_is_never_restarted: NeverRestarts, "converge";
    detects_old_container_removed_before_create: RemovesOldFirst, "working";
    detects_missing_rollback_manifest: DropsRollbackManifests, "working";
    detects_old_container_removed_before_new_is_stable: RemovesOldTooSoon, "working";
    detects_start_during_quiesce: IgnoresQuiesce, "quiesce";
    detects_start_during_drain: StartsDrained, "drain";
    detects_drain_counted_as_restart: CountsDrained, "drain";
    detects_job_not_rerun_after_reboot: NeverReruns, "boot";
    detects_leftover_container: SkipsRemovals, "leftovers";
    detects_create_without_journal_entry: SkipsIntents, "intents";
    detects_signal_to_foreign_container: SignalsForeignContainers, "foreign-container";
    detects_lost_acknowledged_change: LosesDesiredState, "durability";
    detects_decreasing_generation: InflatesGeneration, "published-status";
    detects_response_before_status_is_published: RespondsBeforePublishing, "responses";
    detects_missing_response: DropsResponses, "requests";
    detects_duplicate_response: RespondsTwice, "requests";
    detects_task_that_never_finishes: KeepsTasks, "tasks";
    detects_unresolved_journal_entry: KeepsEntries, "journal";
    detects_ignored_manifest_file: HidesDirectoryWorkloads, "directory";
    detects_commits_while_idle: CommitsWhenIdle, "idle";
    detects_unhealthy_container_not_restarted: IgnoresHealth, "health";
    detects_wrong_restart_count: CountsTwice, "counts";
    detects_start_before_dependencies: StartsWaiting, "order";
    detects_removal_before_dependents: StopsNeeded, "order";
    detects_dependency_cycle: AllowsCycles, "cycles";
    detects_wait_without_unmet_dependency: WaitsForNothing, "converge";
    detects_removal_that_never_completes: KeepsRemoved, "converge";
    detects_logged_bug_message: LogsBug, "bug";
}

#[test]
fn failing_script_shrinks_to_the_necessary_actions() {
    let mutation = Mutation::new(PlantedBug::StartsStopped);
    let (script, checker) = find_detecting_script(PlantedBug::StartsStopped, "desired");
    let shrunk = shrink::shrink(&script, checker, Some(&mutation));
    let violation = run::run(&shrunk, Some(mutation), false).violation;
    assert_eq!(violation.map(|found| found.checker), Some(checker));
    // It takes one that is declared, and one that is stopped.
    assert!(shrunk.actions.len() <= 3, "{shrunk:?}");
}
