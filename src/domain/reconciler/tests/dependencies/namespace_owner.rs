//! Tests that a workload with `network: workload:NAME` runs only while the workload `NAME` (its
//! namespace owner) is running, and joins the new network namespace after that workload restarts.

use super::*;
use crate::domain::spec::{Ipc, Network};

/// Returns the workload `app` in the network namespace of `vpn`, as the manifest parser builds it.
fn app(policy: RestartPolicy) -> Arc<WorkloadManifest> {
    workload("app", |spec| {
        spec.restart.policy = policy;
        spec.network = Network::Workload(key("vpn").name);
        let implied = Dependency {
            condition: Condition::Running,
            on_update: OnUpdate::Ignore,
            required: true,
        };
        spec.depends_on.insert(key("vpn"), implied);
    })
}

/// Returns a test environment in which the workloads `vpn` and `app` have run long enough to count
/// as stable.
fn running_pair(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&app(policy), &standalone("vpn")]);
    world.advance(60_000);
    assert_shares_network(&world);
    world
}

fn container<'a>(world: &'a World, name: &str) -> &'a FakeContainer {
    &world.engine.model.containers[&world.container_id(name)]
}

#[track_caller]
fn assert_shares_network(world: &World) {
    let (vpn, app) = (container(world, "vpn"), container(world, "app"));
    assert!(vpn.is_live() && app.is_live(), "{vpn:?} {app:?}");
    let owner = &app.labels().namespace_owners[0];
    assert_eq!((&owner.container, owner.started_at_ns), (&vpn.id, vpn.started_at_ns));
    assert_eq!(world.running_count(), 2);
}

#[track_caller]
fn assert_waits_for_owner(world: &World) {
    assert_reason!(
        world.status_of("app"),
        StatusReason::Blocked(Blocker::Dependencies(ref unmet)) if unmet[0].key == key("vpn")
    );
    assert_eq!(world.running_count(), 0);
}

#[test]
fn follows_its_owner_through_a_crash_an_update_and_a_rollback() {
    for policy in [RestartPolicy::Always, RestartPolicy::Never] {
        let mut world = running_pair(policy);
        world.exit("vpn", 1);
        assert_shares_network(&world);
        world.advance(60_000);
        world.apply(&[&with_image(&standalone("vpn"), 2)]);
        assert_shares_network(&world);
        world.exit("vpn", 1);
        assert_eq!(&*container(&world, "vpn").image, "image:1");
        assert_shares_network(&world);
        assert_eq!(world.container_count(), 2);
        assert_eq!(world.stored_record("app").runs.restart_count, 0);
    }
}

#[test]
fn stops_while_its_owner_is_stopped_and_keeps_its_log() {
    let mut world = running_pair(RestartPolicy::Always);
    world.request_action("vpn", WorkloadAction::Stop);
    world.advance(600_000);
    assert_waits_for_owner(&world);
    assert_eq!(world.container_count(), 2);
    world.request_action("vpn", WorkloadAction::Start);
    assert_shares_network(&world);
}

#[test]
fn keeps_its_container_across_its_own_crash_and_an_agent_restart() {
    let mut world = running_pair(RestartPolicy::Always);
    world.exit("app", 1);
    world.advance(60_000);
    world.crash_and_restart();
    world.advance(60_000);
    assert_shares_network(&world);
    assert_eq!((world.call_count("create"), container(&world, "app").runs), (2, 2));
}

#[test]
fn follows_its_owner_after_an_agent_outage_and_a_reboot() {
    let mut world = running_pair(RestartPolicy::Always);
    world.exit_silently("vpn", 1);
    world.crash_and_restart();
    world.advance(60_000);
    assert_shares_network(&world);

    world.cut_power();
    world.crash_and_restart();
    world.advance(1_000);
    assert_shares_network(&world);
}

#[test]
fn rolled_back_container_follows_an_owner_that_the_manifest_no_longer_names() {
    let mut world = running_pair(RestartPolicy::Always);
    world.apply(&[&standalone("app")]);
    world.exit("app", 1);
    assert_shares_network(&world);
    world.request_action("vpn", WorkloadAction::Stop);
    assert_waits_for_owner(&world);
    world.request_action("vpn", WorkloadAction::Start);
    assert_shares_network(&world);
}

/// Podman cannot remove a container while another container shares its network namespace.
#[test]
fn finished_container_is_removed_with_the_container_of_its_owner() {
    let mut world = running_pair(RestartPolicy::Never);
    world.exit("app", 0);
    world.exit("vpn", 1);
    assert_eq!(world.container_count(), 2);
    world.request_action("vpn", WorkloadAction::Remove);
    assert_eq!((world.state("app"), world.container_count()), (State::SucceededOk, 0));
}

#[test]
fn follows_the_owners_of_both_its_network_and_its_ipc_namespace() {
    let mut app = app(RestartPolicy::Always);
    let spec = &mut Arc::make_mut(&mut app).spec;
    spec.security_context_mut().ipc = Ipc::Workload(key("cache").name);
    spec.depends_on.insert(key("cache"), spec.depends_on[&key("vpn")]);
    let mut world = World::new();
    world.apply(&[&app, &standalone("vpn"), &standalone("cache")]);
    for crashed in ["cache", "vpn"] {
        world.advance(60_000);
        world.exit(crashed, 1);
        let app = container(&world, "app");
        let joined = app.labels().namespace_owners.iter();
        let joined: Vec<_> = joined.map(|it| (&it.container, it.started_at_ns)).collect();
        let owners = ["vpn", "cache"].map(|name| container(&world, name));
        assert_eq!(joined, owners.map(|it| (&it.id, it.started_at_ns)));
        assert_eq!(world.running_count(), 3);
    }
    world.request_action("cache", WorkloadAction::Stop);
    assert_eq!(world.running_count(), 1);
}
