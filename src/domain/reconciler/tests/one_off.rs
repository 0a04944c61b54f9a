//! Tests one-off workloads started with `bargee run`: automatic removal, timeouts and exit codes.

use super::*;

use crate::domain::protocol::Rejection;
use crate::domain::record::OneOffRun;
use crate::domain::runtime::PullErrorReason;
use crate::limits::{MAX_ONE_OFF_ATTEMPTS, ONE_OFF_RETENTION_MS};

const AUTO_REMOVE: OneOffRun = OneOffRun { auto_remove: true, timeout: None, timed_out: false };

fn job(name: &str) -> Arc<WorkloadManifest> {
    workload_with_policy(name, RestartPolicy::Never)
}

fn try_run(
    world: &mut World,
    manifest: &Arc<WorkloadManifest>,
    uid: &str,
    one_off: OneOffRun,
) -> Response {
    world.send_request(Request::Run(manifest.clone(), Uid::new(uid), one_off))
}

/// Starts a job called `name`, as `bargee run` does, and asserts that this created a new workload.
fn run(world: &mut World, name: &str, one_off: OneOffRun) {
    match try_run(world, &job(name), name, one_off) {
        Response::Applied(applied, ..) => assert_eq!(applied[0].change, Change::Created),
        other => panic!("{other:?}"),
    }
}

fn with_timeout(ms: u64) -> OneOffRun {
    OneOffRun { timeout: Some(Millis(ms)), ..OneOffRun::default() }
}

#[test]
fn auto_remove_deletes_run_after_retention_period() {
    for code in [0, 7] {
        let mut world = World::new();
        run(&mut world, "job", AUTO_REMOVE);
        world.advance(200_000);
        world.exit("job", code);
        world.advance(ONE_OFF_RETENTION_MS - 1);
        assert_eq!(
            (world.status_of("job").container.exit_code, world.call_count("start")),
            (Some(code), 1)
        );
        world.advance(1);
        assert!(world.workload_statuses.is_empty() && world.store.durable.rows.is_empty());
        assert!(world.engine.model.containers.is_empty(), "{:?}", world.engine.model.containers);
    }
}

#[test]
fn auto_remove_also_deletes_stopped_run() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    world.request_action("job", WorkloadAction::Stop);
    assert_eq!(world.state("job"), State::StoppedOk);
    world.advance(ONE_OFF_RETENTION_MS);
    assert!(world.workload_statuses.is_empty());
}

#[test]
fn run_without_auto_remove_is_kept() {
    let mut world = World::new();
    run(&mut world, "job", OneOffRun::default());
    world.exit("job", 7);
    world.advance(10 * ONE_OFF_RETENTION_MS);
    assert_eq!(
        (world.state("job"), world.status_of("job").container.exit_code),
        (State::FailedExecFailed, Some(7))
    );
}

#[test]
fn agent_restart_resets_retention_period() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    world.exit("job", 7);
    world.advance(ONE_OFF_RETENTION_MS - 1);
    world.crash_and_restart();
    world.advance(ONE_OFF_RETENTION_MS - 1);
    assert_eq!(world.status_of("job").container.exit_code, Some(7));
    world.advance(1);
    assert!(world.workload_statuses.is_empty() && world.engine.model.containers.is_empty());
}

#[test]
fn auto_remove_is_retried_after_store_failure() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    world.exit("job", 0);
    world.advance(10_000);
    world.store.fails = true;
    world.advance(ONE_OFF_RETENTION_MS);
    assert_eq!(world.state("job"), State::SucceededOk);
    world.store.fails = false;
    world.advance(10_000);
    assert!(world.workload_statuses.is_empty());
}

#[test]
fn run_request_is_idempotent_and_rejects_conflicts() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    let again = try_run(&mut world, &job("job"), "job", AUTO_REMOVE);
    let Response::Applied(applied, ..) = again else { panic!("{again:?}") };
    assert_eq!(applied[0].change, Change::Unchanged);
    let other = try_run(&mut world, &job("job"), "another", AUTO_REMOVE);
    assert!(matches!(other, Response::Rejected(Rejection::Conflict(_))), "{other:?}");
    let service = try_run(&mut world, &workload("web", |_| {}), "web", AUTO_REMOVE);
    assert!(matches!(service, Response::Rejected(Rejection::Manifest(_))), "{service:?}");
    assert_eq!((world.call_count("create"), world.workload_statuses.len()), (1, 1));
}

#[test]
fn run_exceeding_timeout_is_stopped_with_exit_code_124() {
    let mut world = World::new();
    run(&mut world, "job", with_timeout(60_000));
    world.advance(59_999);
    assert_eq!((world.state("job"), world.call_count("SIG")), (State::RunningOk, 0));
    world.advance(1);
    assert_eq!(world.state("job"), State::FailedExecFailed);
    let status = world.status_of("job");
    assert_eq!(status.container.exit_code, Some(124));
    assert_eq!(status.container.exit_error, "the command timed out after 60s and was stopped");
    world.advance(600_000);
    assert_eq!(world.call_count("start"), 1);
    // Starting a timed-out `bargee run` job again gives it the full timeout.
    world.request_action("job", WorkloadAction::Start);
    world.advance(59_999);
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 3);
    assert_eq!(world.status_of("job").container.exit_code, Some(3));
}

#[test]
fn run_timeout_survives_agent_crash() {
    let mut world = World::new();
    run(&mut world, "job", with_timeout(60_000));
    world.advance(30_000);
    world.crash_and_restart();
    world.advance(29_999);
    assert_eq!(world.state("job"), State::RunningOk);
    world.advance(1);
    assert_eq!(world.status_of("job").container.exit_code, Some(124));
}

#[test]
fn permanent_start_failure_ends_run_with_exit_code() {
    let table = [
        (FaultPoint::Start, EngineErrorKind::InvalidSpec, 127),
        (FaultPoint::Create, EngineErrorKind::InvalidSpec, 125),
        (FaultPoint::Create, EngineErrorKind::HostPath, 125),
        (FaultPoint::Pull, EngineErrorKind::Pull(PullErrorReason::NotFound), 125),
    ];
    for (call, kind, code) in table {
        let mut world = World::new();
        if call == FaultPoint::Pull {
            world.engine.missing_images.push("image:1".to_owned());
        }
        world.fail_next(call, &[kind]);
        run(&mut world, "job", AUTO_REMOVE);
        let (state, status) = (world.state("job"), world.status_of("job"));
        assert_eq!(
            (state, status.container.exit_code),
            (State::FailedExecFailed, Some(code)),
            "{call:?}"
        );
        assert!(!status.container.exit_error.is_empty());
        world.cut_power();
        world.crash_and_restart();
        assert_eq!(world.status_of("job").container.exit_code, Some(code), "{call:?}");
        world.advance(ONE_OFF_RETENTION_MS - 1);
        assert_eq!(world.running_count(), 0, "{call:?}");
        world.advance(1);
        assert!(
            world.workload_statuses.is_empty() && world.engine.model.containers.is_empty(),
            "{call:?}"
        );
    }
}

#[test]
fn transient_start_failure_is_retried_a_limited_number_of_times() {
    let errors = [EngineErrorKind::Transient; MAX_ONE_OFF_ATTEMPTS as usize];
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &errors[1..]);
    run(&mut world, "job", OneOffRun::default());
    world.advance(60_000);
    assert_eq!(world.state("job"), State::RunningOk);

    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &errors);
    run(&mut world, "job", OneOffRun::default());
    world.advance(600_000);
    assert_eq!(world.status_of("job").container.exit_code, Some(125));
}

#[test]
fn run_restarts_after_power_cut() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    world.advance(10_000);
    world.cut_power();
    world.crash_and_restart();
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 7);
    assert_eq!(world.status_of("job").container.exit_code, Some(7));
}

#[test]
fn run_waits_for_missing_mount_after_power_cut() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    world.advance(10_000);
    world.cut_power();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::HostPath; 2]);
    world.crash_and_restart();
    assert_eq!(world.state("job"), State::PendingWaitingToStart);
    world.advance(60_000);
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 7);
    assert_eq!(world.status_of("job").container.exit_code, Some(7));
}

#[test]
fn rebuild_resets_run_timeout() {
    // A rebuild also resets the timeout of a `bargee run` job that is already being stopped for
    // exceeding it.
    for ignores_sigterm in [vec![], vec!["job"]] {
        let mut world = World::new();
        let was_running = ignores_sigterm.len();
        world.engine.ignores_sigterm = ignores_sigterm;
        run(&mut world, "job", with_timeout(60_000));
        world.advance(60_000);
        assert_eq!(world.running_count(), was_running);
        world.request_action("job", WorkloadAction::Rebuild);
        world.advance(50_000);
        assert_eq!(world.state("job"), State::RunningOk);
        world.exit("job", 3);
        assert_eq!(world.status_of("job").container.exit_code, Some(3));
    }
}

#[test]
fn applying_manifest_turns_run_into_regular_workload() {
    for manifest in [job("job"), workload_with_policy("job", RestartPolicy::Always)] {
        let mut world = World::new();
        run(&mut world, "job", AUTO_REMOVE);
        assert!(world.status_of("job").is_one_off);
        let (generation, change) = world.apply(&[&manifest])[0];
        assert_ne!(change, Change::Unchanged);
        assert_eq!(generation, world.status_of("job").generation);
        assert!(!world.status_of("job").is_one_off);
        world.exit("job", 0);
        world.advance(2 * ONE_OFF_RETENTION_MS);
        assert_eq!(world.workload_statuses.len(), 1);
    }
}

#[test]
fn apply_with_prune_keeps_one_off_runs() {
    let mut world = World::new();
    run(&mut world, "job", AUTO_REMOVE);
    let Request::Apply(apply) = world.build_apply(&[&workload("web", |_| {})]) else { panic!() };
    world.send_request(Request::Apply(Apply { prune: true, ..apply }));
    assert_eq!(world.state("job"), State::RunningOk);
}

#[test]
#[ignore = "test.sh --full scale"]
fn finished_runs_do_not_leak_memory() {
    let mut world = World::new();
    let mut sizes = Vec::new();
    for round in 0..250 {
        let names: Vec<_> = (0..10).map(|number| format!("job-{round}-{number}")).collect();
        names.iter().for_each(|name| run(&mut world, name, AUTO_REMOVE));
        names.iter().for_each(|name| world.exit(name, 0));
        world.advance(ONE_OFF_RETENTION_MS + 60_000);
        assert!(world.workload_statuses.is_empty() && world.store.durable.rows.is_empty());
        assert!(world.engine.model.containers.is_empty(), "{:?}", world.engine.model.containers);
        if round % 25 == 24 {
            // The reconciler's `Debug` output contains all of its state, so its length approximates
            // memory use.
            sizes.push(format!("{:?}", world.reconciler).len());
        }
    }
    assert!(sizes[9] < sizes[0] + sizes[0] / 10, "{sizes:?}");
}

#[test]
fn interactive_run_ends_when_the_agent_restarts() {
    let mut world = World::new();
    for (name, one_off) in [("removed", AUTO_REMOVE), ("kept", OneOffRun::default())] {
        let mut manifest = job(name);
        Arc::make_mut(&mut manifest).spec.stdin = true;
        try_run(&mut world, &manifest, name, one_off);
    }
    run(&mut world, "detached", AUTO_REMOVE);
    assert_eq!(world.running_count(), 3);
    world.crash_and_restart();
    world.advance(60_000);
    let states = (world.state("kept"), world.state("detached"), world.workload_statuses.len());
    assert_eq!(states, (State::StoppedOk, State::RunningOk, 2));
}
