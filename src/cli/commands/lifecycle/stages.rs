//! Selects the workloads of `--application`, and orders them by their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::wire::{Action, Dependency, DependencyCondition, DesiredState, State, Workload};

/// A workload that a command such as `bargee start`, `stop` or `rm` acts on.
pub(super) struct Target {
    pub name: String,
    /// The dependencies that may delay the workload's start. Empty if the workload is already
    /// running, or the command does not start it.
    awaited: Vec<Dependency>,
}

impl Target {
    /// Selects a workload by name only. The CLI does not check the workload's dependencies; the
    /// agent still enforces them.
    pub(super) fn named(name: String) -> Self {
        Self { name, awaited: Vec::new() }
    }

    /// Returns the name of a dependency that may delay this workload's start indefinitely: either a
    /// workload in `not_started`, or one that was started but must fail first (condition `failed`).
    pub(super) fn blocked_by(&self, not_started: &BTreeSet<&str>) -> Option<&str> {
        let blocks = |dependency: &&Dependency| {
            not_started.contains(&*dependency.name)
                != (dependency.condition == DependencyCondition::Failed)
        };
        self.awaited.iter().find(blocks).map(|dependency| &*dependency.name)
    }
}

/// Groups the workloads of an application into stages, each of which must finish before the next
/// begins. Dependencies start first and stop last. If `names` is not empty, only those workloads
/// are included. Unknown names are included too, so that the agent reports them as not found.
pub(super) fn plan(workloads: &[Workload], names: &[String], action: Action) -> Vec<Vec<Target>> {
    let starts = !matches!(action, Action::Stop | Action::Remove);
    let is_included = |workload: &&Workload| match names {
        // As in Compose, starting an application does not rerun its `bargee run` jobs.
        [] if starts && workload.one_off => false,
        [] => action == Action::Remove || workload.desired_state != DesiredState::Deleted,
        _ => names.contains(&workload.key()),
    };
    let included: BTreeSet<_> = workloads.iter().filter(is_included).map(Workload::key).collect();
    // Sort all workloads, not only the selected ones, because two selected workloads may depend on
    // each other through an unselected one.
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
            // The agent rejects dependency cycles, but avoid an endless loop if it reports one.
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
