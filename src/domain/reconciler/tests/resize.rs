//! Tests in-place changes to the resource limits of existing containers.

use super::*;
use crate::domain::protocol::Rejection;
use crate::limits::UPDATE_RETRY_DELAYS_MS;

const MIB: u64 = 1 << 20;

fn with_memory_limit(mib: u64) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.resources.memory_bytes = Some(mib * MIB))
}

/// Returns the memory limit, in MiB, that the engine has for `web`'s container.
fn memory_limit_mib(world: &World) -> u64 {
    let id = world.container_id("web");
    let container = world.engine.model.all().find(|container| container.id == id).unwrap();
    container.limits.memory_bytes.unwrap_or_default() / MIB
}

fn set_memory_limit(world: &mut World, mib: u64) -> Response {
    let row = world.stored_record("web");
    let request = Request::SetResources(row.uid.clone(), row.generation, with_memory_limit(mib));
    world.send_request(request)
}

#[test]
fn new_limits_apply_immediately_without_recreating_container() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    let original_id = world.container_id("web");
    world.engine.calls.clear();
    assert_eq!(world.apply(&[&with_memory_limit(32)]), [(2, Change::UpdatedInPlace)]);
    assert_eq!((world.container_id("web"), memory_limit_mib(&world)), (original_id, 32));
    assert_eq!(world.engine.calls, ["limit"]);
    assert_eq!(world.status_of("web").observed_generation, 2);
    // A restarted agent does not apply the container's resource limits again.
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    world.advance(120_000);
    assert_eq!(world.call_count("limit"), 0);
}

#[test]
fn stopped_container_is_resized_before_it_starts() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(20_000);
    world.apply(&[&with_memory_limit(32)]);
    assert_eq!((memory_limit_mib(&world), world.status_of("web").observed_generation), (64, 2));
    world.engine.calls.clear();
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(memory_limit_mib(&world), 32);
    assert_eq!(world.engine.calls[..2], ["limit", "start"]);
    // Some engines forget updated limits when the container exits, so the agent applies them again
    // before a restart.
    world.exit("web", 1);
    world.advance(20_000);
    assert_eq!(world.call_count("limit"), 2);
}

#[test]
fn rejected_set_restores_record_and_leaves_container_unchanged() {
    for kind in [EngineErrorKind::InvalidSpec, EngineErrorKind::Transient] {
        let mut world = World::new();
        world.apply(&[&with_memory_limit(64)]);
        let original_id = world.container_id("web");
        world.fail_next(FaultPoint::Resize, &[kind]);
        assert!(matches!(set_memory_limit(&mut world, 1), Response::Applied(..)));
        let status = world.status_of("web");
        assert_eq!((status.generation, status.observed_generation), (3, 3), "{kind:?}");
        assert_eq!((&status.rollout.failed_update, &*status.failures.message), (&None, ""));
        assert!(
            status.failures.last_error.contains(&format!("{kind:?}")),
            "{:?}",
            status.failures.last_error
        );
        assert_eq!(world.stored_record("web").manifest, with_memory_limit(64));
        assert_eq!(world.stored_record("web").pre_resize_manifest, None);
        assert_eq!((world.container_id("web"), memory_limit_mib(&world)), (original_id, 64));
        assert_eq!(world.store.durable.failed_generations, [2]);
        world.engine.calls.clear();
        world.advance(7_200_000);
        assert_eq!(world.call_count("limit"), 0, "{kind:?}");
    }
}

#[test]
fn manifest_with_rejected_limits_is_kept_and_retried() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::Transient]);
    world.apply(&[&with_memory_limit(1)]);
    let status = world.status_of("web");
    assert_eq!((status.generation, status.observed_generation), (2, 1));
    assert_eq!((memory_limit_mib(&world), world.state("web")), (64, State::RunningOk));
    world.advance(UPDATE_RETRY_DELAYS_MS[0]);
    assert_eq!((memory_limit_mib(&world), world.status_of("web").observed_generation), (1, 2));
    assert_eq!(world.status_of("web").rollout.failed_update, None);
    assert_eq!(world.status_of("web").failures.message, "");
}

/// The call that changes a container's resource limits times out, so its result is unknown, and the
/// agent may crash before it retries.
#[test]
fn limits_are_reapplied_after_unconfirmed_resize() {
    for agent_crashes in [false, true] {
        let mut world = World::new();
        world.apply(&[&with_memory_limit(64)]);
        world.fail_next(FaultPoint::Resize, &[EngineErrorKind::Timeout]);
        world.apply(&[&with_memory_limit(32)]);
        assert_eq!(world.status_of("web").observed_generation, 1);
        if agent_crashes {
            world.crash_and_restart();
            world.start_agent();
            world.connect_engine();
        }
        // Apply the original memory limit again. The workload's record still shows that limit, but
        // the resize call that timed out has changed the container.
        world.apply(&[&with_memory_limit(64)]);
        world.advance(60_000);
        assert_eq!(
            (memory_limit_mib(&world), world.status_of("web").observed_generation),
            (64, 3),
            "{agent_crashes}"
        );
    }
}

#[test]
fn set_resizes_paused_container_and_rejects_stale_generation() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    let uid = world.stored_record("web").uid.clone();
    let response = world.send_request(Request::SetResources(uid.clone(), 7, with_memory_limit(32)));
    assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
    let response =
        world.send_request(Request::SetResources(Uid::new("gone"), 1, with_memory_limit(32)));
    assert!(matches!(response, Response::Rejected(Rejection::NotFound(_))), "{response:?}");
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).state = ContainerState::Paused;
    world.advance(120_000);
    assert!(matches!(set_memory_limit(&mut world, 32), Response::Applied(..)));
    assert_eq!(memory_limit_mib(&world), 32);
}

#[test]
fn recreated_container_gets_resized_limits() {
    let mut world = World::with_recreate_on_restart();
    world.apply(&[&with_memory_limit(64)]);
    set_memory_limit(&mut world, 32);
    assert_eq!(memory_limit_mib(&world), 32);
    world.exit("web", 1);
    world.advance(20_000);
    assert_eq!(memory_limit_mib(&world), 32);
    assert_eq!(world.call_count("limit"), 1);
}

/// The engine rejects both a container's new resource limits and its previous ones. The agent must
/// not retry in a tight loop.
#[test]
fn backs_off_when_engine_rejects_all_limits() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::Transient; 100]);
    world.apply(&[&with_memory_limit(32)]);
    world.advance(120_000);
    assert_eq!((world.state("web"), world.call_count("limit")), (State::RunningOk, 2));
    world.advance(86_400_000);
    assert!(world.call_count("limit") < 80, "{}", world.call_count("limit"));

    // To give one workload exclusive CPUs, the agent changes another workload's resource limits. If
    // the engine rejects that change, the agent also retries with backoff.
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::InvalidSpec; 100]);
    world.apply(&[&workload("plc", |spec| {
        (spec.resources.cpus_milli, spec.resources.cpu_bind) = (Some(1_000), true);
    })]);
    world.advance(120_000);
    assert_eq!(world.call_count("limit"), 1);
    assert_eq!(world.status_of("web").rollout.failed_update, None);
}

#[test]
fn set_skips_resize_backoff() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::InvalidSpec]);
    set_memory_limit(&mut world, 1);
    assert_eq!(world.status_of("web").rollout.rejected_resize.as_ref().unwrap().generation, 2);
    // The engine rejects the new resource limits, and also the attempt to restore the previous
    // ones.
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::InvalidSpec; 2]);
    set_memory_limit(&mut world, 1);
    assert_eq!(world.stored_record("web").manifest, with_memory_limit(64));
    set_memory_limit(&mut world, 32);
    assert_eq!(memory_limit_mib(&world), 32);
}

#[test]
fn rejected_limits_do_not_prevent_start() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(20_000);
    set_memory_limit(&mut world, 1);
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::InvalidSpec; 2]);
    world.request_action("web", WorkloadAction::Start);
    // The engine rejected the new resource limits, so the container starts with its old limits and
    // the previous manifest is restored.
    assert_eq!((world.state("web"), memory_limit_mib(&world)), (State::RunningOk, 64));
    assert_eq!(world.stored_record("web").manifest, with_memory_limit(64));
}

#[test]
fn rejection_of_superseded_limits_does_not_affect_newer_ones() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    world.faults.hanging_calls.push("limit");
    world.fail_next(FaultPoint::Resize, &[EngineErrorKind::InvalidSpec]);
    set_memory_limit(&mut world, 1);
    set_memory_limit(&mut world, 2);
    world.release_responses();
    assert_eq!(
        (memory_limit_mib(&world), world.stored_record("web").manifest.clone()),
        (2, with_memory_limit(2))
    );
}

/// Simulates a record written by an older bargee version, which computed the spec hash differently
/// and did not record the applied limits.
#[test]
fn agent_upgrade_leaves_running_container_unchanged() {
    let mut world = World::new();
    world.apply(&[&with_memory_limit(64)]);
    let other = workload("web", |spec| {
        spec.resources.memory_bytes = Some(64 * MIB);
        spec.stop.grace = Millis::seconds(3);
    });
    world.apply(&[&other]);
    world.advance(60_000);
    let original_id = world.container_id("web");
    for row in world.store.durable.rows.values_mut() {
        let current = row.current.as_mut().unwrap();
        current.spec_hash = crate::domain::ids::SpecHash::new("1-0123");
        current.resources = Default::default();
    }
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    world.advance(120_000);
    assert_eq!((world.container_id("web"), memory_limit_mib(&world)), (original_id, 64));
    let changes = world.engine.calls.iter().filter(|call| !["list", "inspect"].contains(&&***call));
    assert_eq!(changes.count(), 0, "{:?}", world.engine.calls);
    set_memory_limit(&mut world, 32);
    assert_eq!((world.call_count("limit"), memory_limit_mib(&world)), (1, 32));
}
