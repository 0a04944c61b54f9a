//! Finds the condition that holds back a workload's start. The planner and the status both ask
//! [`find_blocker`], so a workload does not wait for one reason while it reports another.

use crate::domain::reconcile::decision::{Decision, DependencyGate, begins_new_run};
use crate::domain::status::{Blocker, CatalogWait, WindowWait};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// Selects the blockers that count.
#[derive(Clone, Copy)]
pub(super) enum Query<'a> {
    /// The blockers that hold back this planned step, given the state of the dependencies.
    Step(&'a Decision, DependencyGate),
    /// All of them, including those that will only hold back a later step.
    Status,
}

/// The planned steps that a blocker holds back.
#[derive(Clone, Copy)]
enum Holds {
    /// Steps that start a container, or stop the old one for an update.
    NewRun,
    /// Steps that create or start a container.
    CreateOrStart,
    /// None. The blocker was recorded by a check that needs the engine or other workloads, and the
    /// step must be planned again for that check to be repeated.
    UntilRechecked,
}

/// Returns the first blocker of a workload that should run. The order decides which one the status
/// shows if there are several.
pub(super) fn find_blocker(workload: &Workload, query: Query, context: Context) -> Option<Blocker> {
    let lease = workload.lease_problem(context.now.instant);
    let will_start = workload.needs_update() || !stays_down(workload, context);
    let blockers = [
        (workload.snapshot_wait().map(Blocker::Snapshot), Holds::UntilRechecked),
        (lease.filter(|_| will_start).map(Blocker::Cluster), Holds::NewRun),
        (missing_secret(workload, context), Holds::CreateOrStart),
        (workload.release_blocker().filter(|_| will_start), Holds::NewRun),
        (other_window(workload), Holds::UntilRechecked),
        (unmet_dependencies(workload, query), Holds::NewRun),
        (workload.blocked_on().cloned(), Holds::UntilRechecked),
        (catalog_wait(workload, context).cloned().map(Blocker::Catalog), Holds::CreateOrStart),
        (workload.deferral().cloned(), Holds::UntilRechecked),
        (blocking_dependents(workload), Holds::UntilRechecked),
        (workload.window_wait().cloned().map(Blocker::UpdateWindow), Holds::UntilRechecked),
    ];
    let counts = |holds| match (query, holds) {
        (Query::Status, _) => true,
        (Query::Step(step, _), Holds::NewRun) => begins_new_run(workload, step),
        (Query::Step(step, _), Holds::CreateOrStart) => {
            matches!(step, Decision::Create | Decision::Start(_))
        }
        (Query::Step(..), Holds::UntilRechecked) => false,
    };
    blockers.into_iter().find_map(|(blocker, holds)| blocker.filter(|_| counts(holds)))
}

/// Returns true if only an update can make the workload start a container again.
fn stays_down(workload: &Workload, context: Context) -> bool {
    let has_ended = workload.record().current.is_some() || workload.is_finished_one_off();
    has_ended && workload.will_not_restart(context)
}

/// Returns the missing secret of the workload's next container. An old container that is being
/// restarted has its own secrets.
fn missing_secret(workload: &Workload, context: Context) -> Option<Blocker> {
    let is_restart = || !workload.may_be_running(Slot::Current) && !stays_down(workload, context);
    let secret = match workload.record().current {
        None => workload.record().manifest.missing_secret(),
        Some(_) => workload.update_secret_wait().filter(|_| !is_restart()),
    };
    secret.map(Blocker::Secret)
}

/// Returns the window behind a wait for a dependency or a host port, if the workload has no old
/// revision to run meanwhile.
fn other_window(workload: &Workload) -> Option<Blocker> {
    let state = workload.dependencies();
    let waits = !workload.is_window_closed() && (!state.unmet.is_empty() || workload.awaits_port());
    let other = state.awaited_window.clone().filter(|_| waits)?;
    Some(Blocker::UpdateWindow(WindowWait::OtherWorkload(other)))
}

/// The list of unmet dependencies is recorded after planning, so the planner goes by the gate.
fn unmet_dependencies(workload: &Workload, query: Query) -> Option<Blocker> {
    let unmet = &workload.dependencies().unmet;
    // If the engine rejected the container, the status shows that error instead.
    let is_rejected = workload.record().backoff.rejections > 0 && !workload.needs_update();
    let waits = match query {
        Query::Step(_, gate) => gate != DependencyGate::Open,
        Query::Status => !unmet.is_empty() && !is_rejected,
    };
    waits.then(|| Blocker::Dependencies(unmet.clone()))
}

/// Returns what the workload's next container waits for. If none is due, returns what has postponed
/// its update.
fn catalog_wait<'a>(workload: &'a Workload, context: Context) -> Option<&'a CatalogWait> {
    let updates = workload.needs_update() && !workload.is_pulling();
    let restarts = !workload.may_be_running(Slot::Current) && !stays_down(workload, context);
    if updates || restarts {
        return workload.catalog_wait();
    }
    workload.update_catalog_wait().filter(|_| !workload.update_in_backoff())
}

fn blocking_dependents(workload: &Workload) -> Option<Blocker> {
    let dependents = &workload.dependencies().blocking_dependents;
    (!dependents.is_empty()).then(|| Blocker::Dependents(dependents.clone()))
}
