//! Invariants that must hold once the system has converged, regardless of when and how often the
//! agent crashed.

use super::super::*;
use super::scenario::{ExpectedState, ExpectedWorkload};
use crate::domain::record::{Desired, WorkloadRecord};

/// Returns a description of every invariant that is violated after a crash test. The simulated
/// system must match at least one of the `acceptable` end states.
pub fn find_violations(world: &World, acceptable: &[ExpectedState]) -> Vec<String> {
    let mut violations = Vec::new();
    let per_state: Vec<Vec<String>> =
        acceptable.iter().map(|model| state_mismatches(world, model)).collect();
    if per_state.iter().all(|mismatches| !mismatches.is_empty()) {
        violations.push(format!("matches none of {acceptable:?}: {per_state:?}"));
    }
    violations.extend(leftovers(world));
    violations.extend(inconsistencies(world));
    violations
}

/// Returns the differences between the simulated system and one expected end state of a crash test.
fn state_mismatches(world: &World, model: &ExpectedState) -> Vec<String> {
    let rows = &world.store.durable.rows;
    let Some(workload) = &model.workload else {
        return if rows.is_empty() { Vec::new() } else { vec![format!("rows: {:?}", rows.keys())] };
    };
    let row = match rows.get(&workload.uid) {
        Some(row) if rows.len() == 1 => row,
        _ => return vec![format!("rows: {:?}", rows.keys())],
    };
    let mut mismatches = Vec::new();
    if row.manifest.spec.image != workload.desired_image || row.desired != workload.desired {
        mismatches.push(format!("desired state is {} {:?}", row.manifest.spec.image, row.desired));
    }
    let state = world.status_of("web").state;
    let expected = match workload.desired {
        Desired::Running => State::RunningOk,
        Desired::Stopped => State::StoppedOk,
        Desired::Deleted => State::Removed,
    };
    if state != expected {
        mismatches.push(format!("is {state:?}: {}", world.status_of("web").reason));
    }
    mismatches.extend(container_mismatches(world, workload));
    mismatches
}

fn container_mismatches(world: &World, workload: &ExpectedWorkload) -> Vec<String> {
    let owned = world.engine.model.all().filter(|container| container.labels().uid == workload.uid);
    let running: Vec<&FakeContainer> =
        owned.filter(|container| container.state == ContainerState::Running).collect();
    match (&running[..], workload.desired) {
        ([container], Desired::Running) => {
            let mut mismatches = Vec::new();
            if &*container.image != workload.running_image {
                mismatches.push(format!("runs {}", container.image));
            }
            let same_boot = world.boot == world::BOOT;
            if same_boot && container.started_at_ns / 1_000_000 < workload.started_after_ms {
                mismatches.push("was not restarted".to_owned());
            }
            mismatches
        }
        ([], Desired::Stopped) => Vec::new(),
        _ => vec![format!("running containers: {running:?}")],
    }
}

/// Returns a violation for each container that no workload record refers to.
pub fn leftovers(world: &World) -> Vec<String> {
    let rows = &world.store.durable.rows;
    let untracked = world.engine.model.all().filter(|container| {
        let row = rows.get(&container.labels().uid);
        let current = row.and_then(|row| row.current.as_ref());
        // A workload that was stopped before its updated container became stable keeps the old
        // container for rollback. The agent checks the update again when the workload next starts.
        let stopped = row.filter(|row| row.desired == Desired::Stopped);
        let previous =
            stopped.and_then(|row| row.previous.as_ref()).map(|stored| &stored.container);
        !current.into_iter().chain(previous).any(|stored| {
            stored.name.as_str() == container.name && stored.id.as_ref() == Some(&container.id)
        })
    });
    untracked.map(|container| format!("{} is left behind: {container:?}", container.name)).collect()
}

/// Returns violations for unfinished work, records that differ between memory and the store,
/// duplicate containers and logged bugs.
fn inconsistencies(world: &World) -> Vec<String> {
    let mut violations = Vec::new();
    let stored = &world.store.durable;
    if !stored.entries.is_empty() {
        violations.push(format!("entries are left: {:?}", stored.entries));
    }
    if !stored.is_complete {
        violations.push("the store is not marked complete".to_owned());
    }
    for (uid, row) in &stored.rows {
        let is_verifying = row.previous.is_some() && row.desired != Desired::Stopped;
        if row.next.is_some() || !row.retired.is_empty() || is_verifying {
            let WorkloadRecord { next, retired: discards, previous, .. } = row;
            violations.push(format!(
                "{uid} has next {next:?}, retired {discards:?}, rollback target {previous:?}"
            ));
        }
        let in_memory = world.reconciler.cx.workloads.get(uid).map(|workload| workload.record());
        if in_memory != Some(row) {
            violations
                .push(format!("stored record {row:?} differs from in-memory record {in_memory:?}"));
        }
    }
    if !world.reconciler.operations.ids().is_empty() {
        violations
            .push(format!("operations still in flight: {:?}", world.reconciler.operations.ids()));
    }
    violations.extend(
        world
            .live_duplicates
            .iter()
            .map(|pair| format!("duplicate containers were live at once: {pair}")),
    );
    violations.extend(world.logs.iter().filter(|line| line.contains("bug")).cloned());
    violations
}
