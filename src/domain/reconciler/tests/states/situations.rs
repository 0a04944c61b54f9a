//! Builders for test worlds in which workload `w`, with a given restart policy, is in one specific
//! situation from `docs/states.md`.

use super::*;
use crate::domain::engine::recovery::RecoveryRateLimit;
use crate::domain::ids::EngineId;
use crate::domain::protocol::HookOutcome;
use crate::domain::runtime::{Health, MountCheck, StaleMount};
use crate::domain::spec::HookPhase;
use crate::domain::spec::{
    Check, Condition, Dependency, HealthCheck, OnUnhealthy, OnUpdateFailure, RestartSpec, Test,
};
use crate::domain::status::PullPhase;

pub(super) fn base_manifest(
    policy: RestartPolicy,
    change: impl FnOnce(&mut Spec),
) -> Arc<WorkloadManifest> {
    workload("w", |spec| {
        spec.restart.policy = policy;
        change(spec);
    })
}

pub(super) fn updated_manifest(policy: RestartPolicy) -> Arc<WorkloadManifest> {
    base_manifest(policy, |spec| spec.image = "image:2".to_owned())
}

/// Returns a test world in which `w` has been running for 5 s.
pub(super) fn running(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&base_manifest(policy, |_| {})]);
    world.advance(5_000);
    world
}

/// Returns a test world in which `call` hangs during a failing update with `update.snapshot`.
pub(super) fn updating_with_snapshot(policy: RestartPolicy, call: &'static str) -> World {
    let mut world = running(policy);
    world.engine.crashing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push(call);
    world.apply(&[&base_manifest(policy, |spec| {
        spec.image = "image:2".to_owned();
        spec.update.snapshot = vec!["/data".to_owned()];
    })]);
    world
}

pub(super) fn lose_engine(world: &mut World) {
    world.engine.is_unreachable = true;
    let error = EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
    world.feed(Event::StreamDown(error));
}

pub(super) fn accepted_without_engine(policy: RestartPolicy) -> World {
    let mut world = World::new();
    lose_engine(&mut world);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn not_yet_inspected(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.start_agent();
    world
}

pub(super) fn mount_missing(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::HostPath]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn mount_replaced(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    let (uid, pid) = (world.status_of("w").uid.clone(), world.status_of("w").container.pid);
    let stale = Some(StaleMount::Replaced("PATH".to_owned()));
    world.feed(Event::MountsChecked(vec![MountCheck { uid, pid, stale }]));
    world
}

pub(super) fn volume_missing(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::VolumeNotFound]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn secret_missing(policy: RestartPolicy) -> World {
    let mut world = World::new();
    let secrets = super::super::secrets::user("w", None).spec.env_secrets.clone();
    world.apply(&[&base_manifest(policy, |spec| spec.env_secrets = secrets)]);
    world
}

pub(super) fn data_in_use(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::DataInUse]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

/// Returns a copy of the manifest that depends on the workload `other` being running.
fn with_dependency(manifest: Arc<WorkloadManifest>, other: &str) -> Arc<WorkloadManifest> {
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    let mut manifest = WorkloadManifest::clone(&manifest);
    manifest.spec.depends_on.insert(workload(other, |_| {}).key.clone(), dependency);
    Arc::new(manifest)
}

pub(super) fn waiting_for_dependency(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&with_dependency(base_manifest(policy, |_| {}), "db")]);
    world
}

/// Returns a test world in which `w` is stopped for an update of its dependency, while another
/// dependent has not stopped yet.
pub(super) fn stopped_for_dependency_update(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.engine.ignores_sigterm.push("other");
    let other = with_dependency(workload("other", |_| {}), "db");
    world.apply(&[
        &workload("db", |_| {}),
        &with_dependency(base_manifest(policy, |_| {}), "db"),
        &other,
    ]);
    world.advance(5_000);
    world.apply(&[&workload("db", |spec| spec.image = "image:2".to_owned())]);
    world
}

/// Returns a test world in which `w` has a running dependent that ignores SIGTERM.
fn with_slow_dependent(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.engine.ignores_sigterm.push("other");
    world
        .apply(&[&base_manifest(policy, |_| {}), &with_dependency(workload("other", |_| {}), "w")]);
    world.advance(5_000);
    world
}

pub(super) fn update_blocked_by_dependent(policy: RestartPolicy) -> World {
    let mut world = with_slow_dependent(policy);
    world.apply(&[&updated_manifest(policy)]);
    world
}

/// Returns a test world in which `w` is a scheduled job whose last run, if any, exited with `code`.
pub(super) fn scheduled(policy: RestartPolicy, code: Option<i32>) -> World {
    use crate::domain::reconciler::tests::cron::{MIDNIGHT, schedule};
    let mut world = World::new();
    world.jump_to(MIDNIGHT);
    world.apply(&[&base_manifest(policy, |spec| schedule(spec, "30 2 * * *"))]);
    if let Some(code) = code {
        world.request_action("w", WorkloadAction::Start);
        world.exit("w", code);
    }
    world
}

pub(super) fn waiting_for_window(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.feed(Event::ClockSet);
    world.apply(&[&base_manifest(policy, |spec| {
        spec.image = "image:2".to_owned();
        crate::domain::reconciler::tests::window::at_night(spec);
    })]);
    world
}

/// Returns a world in which `w` is updated in one release with a workload whose image is missing.
pub(super) fn waiting_for_release(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.engine.missing_images.push("large:1".to_owned());
    world.faults.hanging_calls.push("pull");
    let other = workload("other", |spec| spec.image = "large:1".to_owned());
    let request = world.build_apply(&[&updated_manifest(policy), &other]);
    let Request::Apply(apply) = request else { unreachable!() };
    world.send_request(Request::Apply(Apply { atomic: true, ..apply }));
    world
}

pub(super) fn stop_blocked_by_dependent(policy: RestartPolicy) -> World {
    let mut world = with_slow_dependent(policy);
    let uid = world.status_of("w").uid.clone();
    world.send_request(Request::Cascade(WorkloadAction::Stop, uid));
    world
}

pub(super) fn removal_blocked_by_dependent(policy: RestartPolicy) -> World {
    let mut world = with_slow_dependent(policy);
    world.request_action("w", WorkloadAction::Remove);
    world
}

pub(super) fn waiting_for_old_workload(policy: RestartPolicy) -> World {
    let mut world = ignoring_sigterm(policy, WorkloadAction::Remove);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn waiting_for_host_port(policy: RestartPolicy) -> World {
    let publish = |spec: &mut Spec| spec.ports = vec![tcp_port(80)];
    let mut world = World::new();
    world.engine.ignores_sigterm.push("old");
    world.apply(&[&workload("old", publish)]);
    world.request_action("old", WorkloadAction::Stop);
    world.apply(&[&base_manifest(policy, publish)]);
    world
}

pub(super) fn waiting_for_gpu(policy: RestartPolicy) -> World {
    let reserve = |spec: &mut Spec| spec.reservations.gpus = 2;
    let mut world = World::new();
    world.engine.ignores_sigterm.push("old");
    world.apply(&[&workload("old", reserve)]);
    world.request_action("old", WorkloadAction::Remove);
    world.apply(&[&base_manifest(policy, reserve)]);
    world
}

pub(super) fn blocked_by_foreign_container(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    for container in world.engine.all_mut() {
        container.labels_mut().store = StoreId::new("ffffffffffffffff");
    }
    world.store = Store::default();
    world.crash_and_restart();
    world.apply(&[&updated_manifest(policy)]);
    world
}

pub(super) fn on_lost_engine(policy: RestartPolicy, with_volumes: bool) -> World {
    let mut world = World::new();
    world.apply(&[&base_manifest(policy, |spec| {
        let source = MountSource::Volume("data".to_owned());
        let mount = Mount::new(source, "/data");
        spec.mounts.extend(with_volumes.then_some(mount));
    })]);
    replace_engine(&mut world);
    world
}

/// Replaces the engine with an empty one that has a different ID, and restarts the agent.
pub(in crate::domain::reconciler::tests) fn replace_engine(world: &mut World) {
    world.store.durable.engine = Some(EngineId::new("before"));
    world.engine.identity = Some(EngineId::new("now"));
    world.engine.model.containers.clear();
    world.crash_and_restart();
}

pub(super) fn stopped_on_lost_engine(policy: RestartPolicy) -> World {
    let mut world = stopped(policy);
    replace_engine(&mut world);
    world
}

pub(super) fn process_lost(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    let id = world.container_id("w");
    world.feed(Event::ProcessGone(id, 1));
    world
}

pub(super) fn pulling(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.engine.missing_images.push("image:1".to_owned());
    apply_with_hanging_call(world, policy, "pull")
}

pub(super) fn repairing(policy: RestartPolicy) -> World {
    let mut world = pulling(policy);
    world.feed(Event::PullPhase(PullId(1), PullPhase::Repairing));
    world
}

/// Returns a test world in which `w` was deployed while the engine restart command is running.
pub(super) fn waiting_for_engine_restart(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.engine_recovery =
        Some(RecoveryRateLimit { min_interval: Millis(600_000), last_run: None });
    world.crash_and_restart();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::RestartRequired; 2]);
    world.apply(&[&workload("other", |_| {})]);
    world.advance(15_000);
    assert_eq!(world.call_count("recover"), 1);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn syncing(policy: RestartPolicy) -> World {
    let mut world = pulling(policy);
    world.feed(Event::PullPhase(PullId(1), PullPhase::Syncing));
    world
}

pub(super) fn queued_pull(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("pull");
    for image in ["image:0", "image:1"] {
        world.engine.missing_images.push(image.to_owned());
    }
    world.apply(&[&workload("other", |spec| spec.image = "image:0".to_owned())]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn queued_start(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("start");
    for name in ["a", "b", "c", "d"] {
        world.apply(&[&workload(name, |_| {})]);
    }
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn with_hanging_call(policy: RestartPolicy, call: &'static str) -> World {
    apply_with_hanging_call(World::new(), policy, call)
}

pub(super) fn apply_with_hanging_call(
    mut world: World,
    policy: RestartPolicy,
    call: &'static str,
) -> World {
    world.faults.hanging_calls.push(call);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

pub(super) fn pull_failed(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.engine.missing_images.push("image:1".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    world
}

/// Returns a test world in which starting `w` has failed `attempts` times and the next attempt, if
/// any, is still pending.
pub(super) fn start_failed(policy: RestartPolicy, kind: EngineErrorKind, attempts: usize) -> World {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &vec![kind; attempts]);
    world.apply(&[&base_manifest(policy, |_| {})]);
    while world.call_count("start") < attempts {
        world.advance(10_000);
    }
    world
}

/// Returns a test world in which an update of `w` hangs at the engine call `call`. If `call` is
/// empty, the new container starts normally.
pub(super) fn updating(policy: RestartPolicy, call: &'static str) -> World {
    let mut world = running(policy);
    match call {
        "" => {}
        "SIGTERM" => world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]),
        call => world.faults.hanging_calls.push(call),
    }
    world.apply(&[&updated_manifest(policy)]);
    world
}

pub(super) fn update_failed(policy: RestartPolicy, kind: EngineErrorKind) -> World {
    let mut world = running(policy);
    world.fail_next(FaultPoint::Create, &[kind]);
    world.apply(&[&updated_manifest(policy)]);
    world
}

fn with_hook(policy: RestartPolicy, phase: HookPhase) -> World {
    let mut world = World::new();
    world.apply(&[&base_manifest(policy, |spec| hooks::add_hook(spec, phase, "hook"))]);
    world
}

pub(super) fn post_start_running(policy: RestartPolicy) -> World {
    with_hook(policy, HookPhase::PostStart)
}

pub(super) fn post_start_failed(policy: RestartPolicy) -> World {
    let mut world = post_start_running(policy);
    world.end_hooks(HookOutcome::Failed("CAUSE".into()));
    world
}

pub(super) fn pre_stop_running(policy: RestartPolicy) -> World {
    let mut world = with_hook(policy, HookPhase::PreStop);
    world.request_action("w", WorkloadAction::Restart);
    world
}

pub(super) fn migrating(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.apply(&[&base_manifest(policy, |spec| {
        spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
        spec.mounts.push(Mount::new(MountSource::Volume("data".to_owned()), "/data"));
    })]);
    world
}

pub(super) fn update_kept(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.apply(&[&base_manifest(policy, |spec| {
        (spec.image, spec.update.on_failure) = ("image:2".to_owned(), OnUpdateFailure::Keep);
    })]);
    world.exit("w", 1);
    world.advance(10_000);
    world
}

/// The situation to set up for a workload after it becomes unhealthy.
#[derive(PartialEq)]
pub(super) enum UnhealthyCase {
    Stopping,
    Exited,
    ReportOnly,
    RollingBack,
}

pub(super) fn unhealthy(policy: RestartPolicy, case: UnhealthyCase) -> World {
    let mut world = World::new();
    let mut check = Check::new(Test::Shell("probe".to_owned()));
    if case == UnhealthyCase::ReportOnly {
        check.on_unhealthy = OnUnhealthy::Report;
    }
    let check = Some(HealthCheck::On(check));
    if case == UnhealthyCase::RollingBack {
        world = running(policy);
    }
    world.apply(&[&base_manifest(policy, |spec| spec.health_check = check)]);
    world.advance(5_000);
    if matches!(case, UnhealthyCase::Stopping | UnhealthyCase::RollingBack) {
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    }
    world.set_health("w", Health::Unhealthy);
    world
}

pub(super) fn exited(policy: RestartPolicy, code: i32) -> World {
    let mut world = running(policy);
    world.exit("w", code);
    world
}

/// Returns a test world in which `w` has been restarted ten times within a minute.
pub(super) fn restarted_often(policy: RestartPolicy, stuck: CrashLoopPolicy) -> World {
    let mut world = World::new();
    let (delay, max_delay) = (Millis::seconds(1), Millis::seconds(2));
    let restart = RestartSpec {
        policy,
        delay,
        max_delay,
        crash_loop_policy: stuck,
        ..RestartSpec::default()
    };
    world.apply(&[&workload("w", |spec| spec.restart = restart)]);
    for _ in 0..10 {
        world.exit("w", 1);
        world.advance(2_000);
    }
    world
}

pub(super) fn crash_looping(policy: RestartPolicy, stuck: CrashLoopPolicy) -> World {
    let mut world = restarted_often(policy, stuck);
    world.exit("w", 1);
    world
}

pub(super) fn vanished(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    vanish(&mut world);
    world
}

pub(super) fn vanish(world: &mut World) {
    let id = world.container_id("w");
    world.engine.take(id.as_str());
    send_container_event(world, id, ContainerAction::Removed);
}

pub(super) fn send_container_event(world: &mut World, id: ContainerId, action: ContainerAction) {
    let uid = world.status_of("w").uid.clone();
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
}

pub(super) fn interrupted(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    lose_engine(&mut world);
    world.faults.hanging_calls.push("start");
    restart_engine(&mut world);
    world
}

/// Reconnects the engine with all its containers exited, as happens when Docker comes back after a
/// crash.
pub(super) fn restart_engine(world: &mut World) {
    for container in
        world.engine.all_mut().filter(|container| container.state == ContainerState::Running)
    {
        container.state = ContainerState::Exited;
        container.exit_code = 137;
    }
    world.engine.is_unreachable = false;
    world.feed(world.stream_up_event());
}

pub(super) fn in_container_state(policy: RestartPolicy, phase: ContainerState) -> World {
    let mut world = running(policy);
    let id = world.container_id("w");
    world.engine.find_mut(id.as_str()).state = phase;
    send_container_event(&mut world, id, ContainerAction::Changed);
    world
}

pub(super) fn stopped(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    world.request_action("w", WorkloadAction::Stop);
    world
}

pub(super) fn stopped_not_yet_inspected(policy: RestartPolicy) -> World {
    let mut world = stopped(policy);
    world.start_agent();
    world
}

pub(super) fn stop_without_engine(policy: RestartPolicy) -> World {
    let mut world = running(policy);
    lose_engine(&mut world);
    world.request_action("w", WorkloadAction::Stop);
    world
}

/// Returns a test world in which `action` has sent SIGTERM to `w`, whose process ignores it.
pub(super) fn ignoring_sigterm(policy: RestartPolicy, action: WorkloadAction) -> World {
    let mut world = running(policy);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("w", action);
    world
}

/// Returns a test world in which `action` has sent SIGTERM and then SIGKILL to `w`, whose process
/// survives both.
pub(super) fn surviving_sigkill(policy: RestartPolicy, action: WorkloadAction) -> World {
    let mut world = running(policy);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient; 2]);
    world.request_action("w", action);
    world.advance(10_000);
    world
}

pub(super) fn removal(policy: RestartPolicy, hangs: bool) -> World {
    let mut world = running(policy);
    if hangs {
        world.faults.hanging_calls.push("remove");
    } else {
        world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    }
    world.request_action("w", WorkloadAction::Remove);
    world
}
