//! Tests how dependencies between workloads order their starts, updates and removals.

use super::*;
use crate::domain::spec::{Condition, Dependency, OnUpdate};

mod files;
mod interactions;
mod namespace_owner;
mod random_walk;
mod removal;
mod start;
mod update;
mod update_order;

/// Builds a manifest for `name` that depends on each listed workload with the given condition.
fn dependent(name: &str, others: &[(&str, Condition)]) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        others.iter().for_each(|(other, condition)| add_dependency(spec, other, *condition))
    })
}

fn add_dependency(spec: &mut Spec, other: &str, condition: Condition) {
    let dependency = Dependency::new(condition);
    spec.depends_on.insert(key(other), dependency);
}

fn key(name: &str) -> WorkloadKey {
    workload(name, |_| {}).key.clone()
}

fn standalone(name: &str) -> Arc<WorkloadManifest> {
    workload(name, |_| {})
}

fn with_image(manifest: &Arc<WorkloadManifest>, tag: u32) -> Arc<WorkloadManifest> {
    let mut manifest = WorkloadManifest::clone(manifest);
    manifest.spec.image = format!("image:{tag}");
    Arc::new(manifest)
}

/// Returns the names of the workloads in the order in which they entered the running state.
fn start_order(world: &World) -> Vec<String> {
    let runs = world.transitions.iter().filter(|t| t.to == State::RunningOk);
    runs.map(|t| t.key.split('/').next_back().unwrap().to_owned()).collect()
}
