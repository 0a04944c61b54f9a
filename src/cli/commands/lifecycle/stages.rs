//! Selects the workloads of `--application`, and orders them by their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::wire::{Action, Dependency, DesiredState, State, Workload};

/// A workload to act on.
pub(super) struct Target {
    pub name: String,
    /// The dependencies that the workload's start may wait for.
    awaited: Vec<Dependency>,
}

impl Target {
    /// Returns a target whose dependencies are left to the agent.
    pub(super) fn named(name: String) -> Self {
        Self { name, awaited: Vec::new() }
    }

    /// Returns the dependency for which the workload's start may wait indefinitely: one that is
    /// `not_started`, or one that has to fail first.
    pub(super) fn blocked_by(&self, not_started: &BTreeSet<&str>) -> Option<&str> {
        let blocks = |dependency: &&Dependency| {
            not_started.contains(&*dependency.name) != (dependency.condition == "failed")
        };
        self.awaited.iter().find(blocks).map(|dependency| &*dependency.name)
    }
}

/// Groups the workloads of an application into stages, each of which must finish before the next
/// begins. Dependencies start first and stop last. If there are `names`, only those workloads are
/// included; an unknown name is kept, so that the agent reports it.
pub(super) fn plan(workloads: &[Workload], names: &[String], action: Action) -> Vec<Vec<Target>> {
    let starts = !matches!(action, Action::Stop | Action::Remove);
    let is_included = |workload: &&Workload| match names {
        // As in Compose, starting an application does not repeat its one-off runs.
        [] if starts && workload.one_off => false,
        [] => action == Action::Remove || workload.desired_state != DesiredState::Deleted,
        _ => names.contains(&workload.key()),
    };
    let included: BTreeSet<_> = workloads.iter().filter(is_included).map(Workload::key).collect();
    // The workloads that are not included still count, because a dependency can be indirect.
    let mut remaining: BTreeMap<_, _> = workloads.iter().map(|item| (item.key(), item)).collect();
    let unknown = names.iter().filter(|name| !remaining.contains_key(*name));
    let unknown = unknown.cloned().map(Target::named).collect();
    let mut stages: Vec<Vec<Target>> = Vec::new();
    while !remaining.is_empty() {
        let waits = |workload: &Workload| {
            workload.dependencies.iter().any(|other| remaining.contains_key(&other.name))
        };
        let (mut ready, mut waiting): (BTreeMap<_, _>, BTreeMap<_, _>) =
            remaining.clone().into_iter().partition(|(_, workload)| !waits(workload));
        if ready.is_empty() {
            // The agent rejects dependency cycles, but its response is not trusted to have none.
            ready = std::mem::take(&mut waiting);
        }
        let target = |(name, workload): (String, &Workload)| {
            let may_wait = starts && workload.state != State::Running;
            Target { name, awaited: if may_wait { workload.dependencies.clone() } else { vec![] } }
        };
        let ready = ready.into_iter().filter(|(key, _)| included.contains(key));
        stages.push(ready.map(target).collect());
        remaining = waiting;
    }
    if !starts {
        stages.reverse();
    }
    stages.insert(0, unknown);
    stages
}
