//! Who waits for whom.

use super::*;
use crate::domain::dependencies::{Condition, Dependency, OnUpdate};

mod amid;

mod any;

mod files;

mod removing;

mod starting;

mod updating;

/// `name` depends on others, under these conditions.
fn dependent(name: &str, others: &[(&str, Condition)]) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        others.iter().for_each(|(other, condition)| add_dependency(spec, other, *condition))
    })
}

fn add_dependency(spec: &mut Spec, other: &str, condition: Condition) {
    let dependency = Dependency { condition, on_update: condition.default_on_update() };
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

/// The names of those that came to run, in that order.
fn start_order(world: &World) -> Vec<String> {
    let runs = world.transitions.iter().filter(|t| t.to == State::RunningOk);
    runs.map(|t| t.key.split('/').next_back().unwrap().to_owned()).collect()
}
