//! Tests which workloads and jobs run again after the device reboots.

use super::*;
use crate::domain::spec::Rerun;

fn job(name: &str, rerun: Rerun) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.restart.policy = RestartPolicy::OnFailure;
        spec.rerun = rerun;
    })
}

fn reboot(world: &mut World) {
    world.cut_power();
    world.crash_and_restart();
}

#[test]
fn succeeded_job_with_rerun_boot_runs_once_per_boot() {
    let mut world = World::new();
    world.apply(&[&job("each", Rerun::Boot), &job("once", Rerun::Never)]);
    world.exit("each", 0);
    world.exit("once", 0);
    for boots in 1..3 {
        reboot(&mut world);
        assert_eq!(world.state("each"), State::RunningOk);
        assert_eq!(world.state("once"), State::SucceededOk);
        world.exit("each", 0);
        assert_eq!(world.state("each"), State::SucceededOk);
        // Restarting the agent within the same boot does not run the job again.
        world = world.restart_agent(&format!("boot-{}", boots + 1));
        world.advance(120_000);
        assert_eq!(world.state("each"), State::SucceededOk);
        assert_eq!(
            (
                world.status_of("each").failures.restart_count,
                world.status_of("each").failures.attempts
            ),
            (0, 0)
        );
    }
}

#[test]
fn failed_rerun_after_boot_is_retried() {
    let mut world = World::new();
    world.apply(&[&job("each", Rerun::Boot)]);
    world.exit("each", 0);
    world.cut_power();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.crash_and_restart();
    assert_eq!(world.state("each"), State::PendingStarting);
    let boot = world.boot.clone();
    let mut world = world.restart_agent(&boot);
    world.advance(20_000);
    assert_eq!(world.state("each"), State::RunningOk);
}

#[test]
fn failed_or_stopped_job_is_not_rerun_after_boot() {
    let mut world = World::new();
    let never = workload("failed", |spec| {
        spec.restart.policy = RestartPolicy::Never;
        spec.rerun = Rerun::Boot;
    });
    world.apply(&[&never, &job("stopped", Rerun::Boot)]);
    world.exit("failed", 3);
    world.exit("stopped", 0);
    world.request_action("stopped", WorkloadAction::Stop);
    reboot(&mut world);
    assert_eq!(world.state("failed"), State::FailedExecFailed);
    assert_eq!(world.state("stopped"), State::StoppedOk);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn enabling_rerun_takes_effect_at_next_boot() {
    let mut world = World::new();
    world.apply(&[&job("job", Rerun::Never)]);
    world.exit("job", 0);
    reboot(&mut world);
    world.advance(10_000);
    let before = world.container_id("job");
    world.apply(&[&job("job", Rerun::Boot)]);
    let boot = world.boot.clone();
    let mut world = world.restart_agent(&boot);
    assert_eq!(world.state("job"), State::SucceededOk);
    reboot(&mut world);
    assert_eq!((world.state("job"), world.container_id("job")), (State::RunningOk, before));
}

#[test]
fn b37_reboot_clears_restart_backoff() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    for _ in 0..5 {
        world.exit("web", 1);
        while world.state("web") != State::RunningOk {
            world.advance(1_000);
        }
    }
    world.exit("web", 1);
    world.advance(6_000);
    assert!(world.status_of("web").next_attempt.is_some());
    let count = world.status_of("web").failures.restart_count;
    reboot(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(
        world.status_of("web").failures.restart_count,
        count + 1,
        "the crash before the reboot should be counted"
    );
}

#[test]
fn run_after_earlier_clean_exit_is_resumed_after_reboot() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("web", RestartPolicy::Always)]);
    world.advance(40_000);
    world.exit("web", 0);
    world.advance(40_000);
    world.apply(&[&workload_with_policy("web", RestartPolicy::Never)]);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 1)
    );
    reboot(&mut world);
    assert_eq!(
        (world.state("web"), world.status_of("web").failures.restart_count),
        (State::RunningOk, 1)
    );
    assert_eq!(world.status_of("web").failures.last_error, "");
}
