//! Tests that workloads exceeding the device's CPU or memory capacity are rejected, and how CPUs
//! are assigned to workloads.

use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::reconciler::tests::world::Engine;
use crate::domain::status::ConditionType;
use crate::limits;

fn with_resources(
    name: &str,
    change: impl FnOnce(&mut crate::domain::spec::workload::Resources),
) -> Arc<WorkloadManifest> {
    workload(name, |spec| change(&mut spec.resources))
}

fn with_exclusive_cpus(name: &str, milli: u32) -> Arc<WorkloadManifest> {
    with_resources(name, |resources| {
        (resources.cpus_milli, resources.cpu_bind) = (Some(milli), true)
    })
}

/// Returns the workload name and cpuset of each running container, sorted by name.
fn cpusets(world: &World) -> Vec<(String, String)> {
    let running =
        world.engine.model.all().filter(|container| container.state == ContainerState::Running);
    let set = |container: &FakeContainer| {
        container.limits.cpuset.clone().unwrap_or_else(|| "all".to_owned())
    };
    let mut all: Vec<_> = running
        .map(|container| (container.labels().key.name.to_string(), set(container)))
        .collect();
    all.sort();
    all
}

fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
    all.iter().map(|(name, set)| ((*name).to_owned(), (*set).to_owned())).collect()
}

fn rejection_message(world: &mut World, manifests: &[&Arc<WorkloadManifest>]) -> String {
    let request = world.build_apply(manifests);
    match world.send_request(request) {
        Response::Rejected(Rejection::Conflict(text) | Rejection::Manifest(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn exclusive_cpus_are_assigned_and_released() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload("db", |_| {})]);
    assert_eq!(cpusets(&world), pairs(&[("db", "all"), ("web", "all")]));

    world.engine.calls.clear();
    world.apply(&[&with_exclusive_cpus("plc", 1_500)]);
    assert_eq!(cpusets(&world), pairs(&[("db", "0-61"), ("plc", "62-63"), ("web", "0-61")]));
    assert_eq!(world.call_count("limit"), 2, "each other workload should be resized exactly once");

    // Workload `plc` uses only half of one of its dedicated CPUs. Workload `cam` fits into the
    // other half, so no other workload's cpuset changes.
    world.engine.calls.clear();
    world.apply(&[&with_exclusive_cpus("cam", 500)]);
    assert_eq!(world.call_count("limit"), 0, "{:?}", world.engine.calls);
    let assigned = cpusets(&world);
    assert_eq!(assigned[..3], pairs(&[("cam", "62"), ("db", "0-61"), ("plc", "62-63")]));

    // Once the CPU assignments are persisted, a restarted agent does not change them.
    world.advance(60_000);
    let mut world = world.restart_agent(BOOT);
    world.advance(120_000);
    assert_eq!((cpusets(&world), world.call_count("limit")), (assigned, 0));

    world.request_action("plc", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!(cpusets(&world), pairs(&[("cam", "62"), ("db", "0-61,63"), ("web", "0-61,63")]));
    world.request_action("cam", WorkloadAction::Remove);
    world.advance(60_000);
    assert_eq!(cpusets(&world), pairs(&[("db", "all"), ("web", "all")]));
}

#[test]
fn rejects_workload_exceeding_capacity_and_reports_amounts() {
    let mut world = World::new();
    let text = rejection_message(&mut world, &[&with_exclusive_cpus("plc", 64_000)]);
    assert!(text.contains("64 of 64 CPUs"), "{text}");
    let text =
        rejection_message(&mut world, &[&with_resources("web", |r| r.cpus_milli = Some(64_001))]);
    assert!(text.contains("cpus is 64.001, but this node only has 64"), "{text}");

    let reserving = |name: &str, mib: u64| {
        with_resources(name, |resources| resources.memory_reservation_bytes = Some(mib << 20))
    };
    world.apply(&[&reserving("db", 1_000)]);
    let text = rejection_message(&mut world, &[&reserving("web", 100)]);
    assert!(
        text.contains("1100Mi") && text.contains("1024Mi") && text.contains("1000Mi"),
        "{text}"
    );
    let Request::Apply(apply) = world.build_apply(&[&reserving("web", 100)]) else { panic!() };
    let response = world.send_request(Request::Apply(Apply { overcommit: true, ..apply }));
    assert!(matches!(response, Response::Applied(..)), "{response:?}");
    // Memory is already overcommitted, but an apply that reduces a reservation is accepted.
    world.apply(&[&reserving("db", 990)]);
}

#[test]
fn storage_is_reserved_without_touching_the_container() {
    let reserving =
        |name: &str, mib: u64| workload(name, |spec| spec.reservations.storage_bytes = mib << 20);
    let mut world = World::new();
    world.apply(&[&reserving("db", 1_000)]);
    let text = rejection_message(&mut world, &[&reserving("web", 100)]);
    assert!(text.contains("storage would be 1100Mi"), "{text}");
    let id = world.container_id("db");
    world.apply(&[&reserving("db", 900), &reserving("web", 100)]);
    assert_eq!((world.container_id("db"), world.call_count("limit")), (id, 0));
    assert_eq!(world.running_count(), 2);
}

#[test]
fn reapply_resources_restores_externally_changed_limits() {
    let mut world = World::new();
    world.apply(&[&with_resources("web", |resources| resources.memory_bytes = Some(64 << 20))]);
    let uid = world.stored_record("web").uid.clone();
    world.engine.all_mut().for_each(|container| container.limits.memory_bytes = Some(1));
    assert!(matches!(world.send_request(Request::ReapplyResources(vec![uid])), Response::Done(_)));
    let container = world.engine.model.all().next().unwrap();
    assert_eq!(container.limits.memory_bytes, Some(64 << 20));
}

#[test]
fn rejects_unknown_cpus_and_reports_cpu_shortage() {
    let mut world = World::new();
    let text = rejection_message(
        &mut world,
        &[&with_resources("web", |r| r.cpuset = Some("1,64".to_owned()))],
    );
    assert!(text.contains("cpuset is 1,64, but this node only has CPUs 0-63"), "{text}");
    // Simulate a CPU shortage that the capacity check on apply cannot prevent, such as a board that
    // now has fewer CPUs, or a manifest file that is not rejected.
    world.apply(&[&with_exclusive_cpus("plc", 1_000)]);
    let row = world.store.durable.rows.values_mut().next().unwrap();
    row.manifest = with_exclusive_cpus("plc", 64_000);
    let mut world = world.restart_agent(BOOT);
    world.advance(1_000);
    assert!(world.status.conditions.contains(ConditionType::InsufficientCpu));
    world.request_action("plc", WorkloadAction::Remove);
    world.advance(60_000);
    assert!(!world.status.conditions.contains(ConditionType::InsufficientCpu));
}

#[test]
fn exclusive_assignment_avoids_cpus_named_in_a_cpuset() {
    let mut world = World::new();
    world.apply(&[&with_resources("old", |resources| resources.cpuset = Some("63".to_owned()))]);
    world.apply(&[&with_exclusive_cpus("plc", 1_000)]);
    assert_eq!(cpusets(&world), pairs(&[("old", "63"), ("plc", "62")]));
}

#[test]
fn resizing_exclusive_workloads_moves_only_affected_containers() {
    let mut world = World::new();
    let others: Vec<_> = (0..10).map(|number| workload(&format!("w{number}"), |_| {})).collect();
    world.apply(&others.iter().collect::<Vec<_>>());
    // Each case gives the manifest to apply, the expected cpusets of `cam`, `plc` and the other
    // workloads, and the number of resized containers.
    for (change, cam, plc, pool, moved) in [
        (with_exclusive_cpus("plc", 2_000), None, "62-63", "0-61", 10),
        (with_exclusive_cpus("cam", 500), Some("61"), "62-63", "0-60", 10),
        (with_exclusive_cpus("plc", 2_500), Some("61"), "61-63", "0-60", 1),
        (with_exclusive_cpus("plc", 500), Some("61"), "63", "0-60,62", 11),
    ] {
        world.engine.calls.clear();
        world.apply(&[&change]);
        world.advance(60_000);
        let mut sets: Vec<_> = cpusets(&world).into_iter().map(|(_, set)| set).collect();
        let rest = sets.split_off(sets.len() - 10);
        assert_eq!(sets, cam.into_iter().chain([plc]).collect::<Vec<_>>());
        assert_eq!((rest, world.call_count("limit")), (vec![pool.to_owned(); 10], moved));
    }
}

#[test]
fn workload_limit_counts_the_removals_of_the_same_apply() {
    let mut world = World::unconnected(Store::new(), Engine::default());
    let all: Vec<_> =
        (0..limits::MAX_WORKLOADS + 2).map(|n| workload(&format!("w{n}"), |_| {})).collect();
    let all: Vec<_> = all.iter().collect();
    let mut apply_from = |first: usize, prune: bool| {
        let manifests = &all[first..first + limits::MAX_WORKLOADS];
        let Request::Apply(apply) = world.build_apply(manifests) else { unreachable!() };
        match world.send_request(Request::Apply(Apply { prune, ..apply })) {
            Response::Applied(..) => true,
            Response::Rejected(Rejection::Conflict(_)) => false,
            other => panic!("{other:?}"),
        }
    };
    assert!(apply_from(0, false));
    assert!(!apply_from(1, false), "a full node should reject one more workload");
    assert!(apply_from(1, true), "a full node should swap one workload for another");
    // The previous apply pruned a workload, but that workload still exists because the engine is
    // unreachable and cannot remove its container.
    assert!(apply_from(1, true), "an apply that adds nothing should always be accepted");
    assert!(!apply_from(2, true), "unfinished removals should not pile up without bound");
}
