//! Tests how the reconciler acts on health check results, and which results it ignores.

use super::*;
use crate::domain::record::RunHealth;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, CrashLoopPolicy, HealthCheck, OnUnhealthy, RestartSpec, Test};
use Health::{Healthy, Starting, Unhealthy};
use world::{CrashPoint, CrashTiming, Interleaving};

const UNHEALTHY_MESSAGE: &str = "unhealthy: exitCode=1 output=bad";
const MINUTE: u64 = 60_000;

fn with_health_check(
    on_unhealthy: OnUnhealthy,
    change: impl FnOnce(&mut Spec),
) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        let check = Check::new(Test::Shell("probe".to_owned()));
        spec.health_check = Some(HealthCheck::On(Check { on_unhealthy, ..check }));
        change(spec);
    })
}

/// Returns a test world in which `web`, which has a health check, has just started.
fn started_world(on_unhealthy: OnUnhealthy, change: impl FnOnce(&mut Spec)) -> World {
    let mut world = World::new();
    world.apply(&[&with_health_check(on_unhealthy, change)]);
    world
}

/// Returns a test world in which `web` has been healthy for over a minute and is restarted when
/// unhealthy.
fn healthy_world() -> World {
    let mut world = started_world(OnUnhealthy::Restart, |_| {});
    world.set_health("web", Healthy);
    world.advance(70_000);
    world
}

/// Makes `web` unhealthy and has it ignore the resulting SIGTERM, so that its stop stays in
/// progress.
fn begin_unhealthy_stop(mut world: World) -> World {
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.set_health("web", Unhealthy);
    assert_eq!(world.state("web"), State::StoppingRequestedAtRuntime);
    world
}

fn restart_count(world: &World) -> u64 {
    world.status_of("web").failures.restart_count
}

fn assert_running(world: &World, health: Health) {
    assert_eq!(
        (world.state("web"), world.status_of("web").health),
        (State::RunningOk, Some(health))
    );
}

#[test]
fn b41_unhealthy_workload_restarts_in_place_and_counts_once() {
    let mut world = healthy_world();
    let id = world.container_id("web");
    world.engine.calls.clear();
    world.set_health("web", Unhealthy);
    assert_eq!(
        world.engine.calls,
        ["inspect", "SIGTERM", "inspect", "start"],
        "the restart should be immediate"
    );
    assert_running(&world, Starting);
    assert_eq!((restart_count(&world), world.container_id("web")), (1, id));
    let status = world.status_of("web");
    assert_eq!(
        (&*status.failures.message, &*status.failures.last_error),
        (UNHEALTHY_MESSAGE, UNHEALTHY_MESSAGE)
    );
    assert_eq!(status.failures.last_error_at_ms, world.now);
    // As with any failure, the workload's status keeps the health check error until the container
    // has been healthy for 30 s.
    world.advance(40_000);
    assert_eq!(world.status_of("web").failures.message, UNHEALTHY_MESSAGE);
    world.set_health("web", Healthy);
    world.advance(29_999);
    assert_eq!(world.status_of("web").failures.message, UNHEALTHY_MESSAGE);
    world.advance(1);
    let status = world.status_of("web");
    assert_eq!((&*status.failures.message, &*status.failures.last_error), ("", UNHEALTHY_MESSAGE));
}

#[test]
fn unhealthy_container_gets_grace_period_and_reports_reason() {
    let mut world = begin_unhealthy_stop(healthy_world());
    let status = world.status_of("web");
    assert_eq!((status.runtime_state, status.health), (RuntimeState::Stopping, Some(Unhealthy)));
    let cause = StopCause::Unhealthy { error: unhealthy_error(), rollback: false };
    assert_eq!(status.reason, StatusReason::Stopping { cause, killed: false });
    assert_eq!(status.next_attempt, Some(BootInstant(world.now + 10_000)));
    world.advance(9_999);
    assert_eq!(world.call_count("SIGKILL"), 0);
    world.advance(1);
    assert_running(&world, Starting);
    assert_eq!((world.call_count("SIGKILL"), restart_count(&world)), (1, 1));
}

#[test]
fn never_healthy_container_restarts_with_backoff() {
    let mut world = started_world(OnUnhealthy::Restart, |_| {});
    for delay in [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000] {
        // Run for longer than the 30 s after which a container without a health check would count
        // as stable.
        world.advance(90_000);
        world.set_health("web", Unhealthy);
        let status = world.status_of("web");
        assert_eq!((status.state, status.health), (State::PendingStarting, None));
        assert_reason!(
            status,
            StatusReason::Restarting { ref exit, restart }
                if exit.unhealthy && restart == status.failures.restart_count + 1
        );
        assert_eq!(status.next_attempt, Some(BootInstant(world.now + delay)));
        assert_eq!(status.failures.message, UNHEALTHY_MESSAGE);
        world.advance(delay);
        assert_running(&world, Starting);
    }
    assert_eq!(restart_count(&world), 7);
}

#[test]
fn backoff_resets_after_30s_healthy() {
    let mut world = started_world(OnUnhealthy::Restart, |_| {});
    for _ in 0..3 {
        world.set_health("web", Unhealthy);
        world.advance(40_000);
    }
    assert_running(&world, Starting);
    assert_eq!(world.stored_record("web").backoff.exponent, 3);
    world.advance(MINUTE);
    assert_eq!(
        world.stored_record("web").backoff.exponent,
        3,
        "running without being healthy should not reset the backoff"
    );
    world.set_health("web", Healthy);
    world.advance(20_000);
    // The restart backoff resets only after the container has been healthy for 30 s without
    // interruption. A brief return to the `starting` health status resets that timer.
    world.set_health("web", Starting);
    world.set_health("web", Healthy);
    world.advance(29_999);
    assert_eq!(world.reconciler.cx.workloads.iter().next().unwrap().record().backoff.exponent, 3);
    world.advance(1);
    assert_eq!(world.reconciler.cx.workloads.iter().next().unwrap().record().backoff.exponent, 0);
    // If a container crashes after being healthy for 30 s, the agent restarts it immediately. If it
    // crashes again before becoming healthy, the agent delays the restart.
    world.exit("web", 1);
    assert_running(&world, Starting);
    world.advance(MINUTE);
    world.exit("web", 1);
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 10_000)));
}

#[test]
fn unhealthy_restart_follows_policy_regardless_of_exit_code() {
    for (policy, should_restart) in [
        (RestartPolicy::Always, true),
        (RestartPolicy::OnFailure, true),
        (RestartPolicy::Never, false),
    ] {
        let mut world = started_world(OnUnhealthy::Restart, |spec| spec.restart.policy = policy);
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.set_health("web", Unhealthy);
        assert_eq!(world.call_count("SIGTERM"), usize::from(should_restart), "{policy:?}");
        if should_restart {
            // The unhealthy container's process handles SIGTERM and exits with code 0.
            world.exit("web", 0);
            assert_eq!(world.state("web"), State::PendingStarting, "{policy:?}");
            world.advance(10_000);
        }
        assert_eq!(
            (world.state("web"), restart_count(&world)),
            (State::RunningOk, u64::from(should_restart))
        );
    }
}

#[test]
fn b41_on_unhealthy_none_reports_without_restarting() {
    let mut world = started_world(OnUnhealthy::Report, |_| {});
    world.set_health("web", Unhealthy);
    world.advance(10 * MINUTE);
    assert_running(&world, Unhealthy);
    let status = world.status_of("web");
    assert_eq!(
        status.reason,
        StatusReason::Running { unhealthy: Some(unhealthy_error()), crash_looping: false }
    );
    assert_eq!(status.failures.message, UNHEALTHY_MESSAGE);
    assert_eq!((world.call_count("SIG"), restart_count(&world)), (0, 0));
    // Repeated unhealthy events count as a single failure.
    let at = status.failures.last_error_at_ms;
    world.set_health("web", Unhealthy);
    assert_eq!(world.status_of("web").failures.last_error_at_ms, at);
    world.set_health("web", Healthy);
    assert_eq!(world.status_of("web").reason, RUNS_NORMALLY);
    world.advance(30_000);
    assert_eq!(world.status_of("web").failures.message, "");
}

#[test]
fn unhealthy_restarts_count_toward_crash_loop() {
    let fast_restart = |stuck| {
        let (delay, max_delay) = (Millis::seconds(1), Millis::seconds(30));
        RestartSpec {
            policy: RestartPolicy::Always,
            delay,
            max_delay,
            crash_loop_policy: stuck,
            max_retries: None,
            recreate: None,
        }
    };
    let mut world = started_world(OnUnhealthy::Restart, |spec| {
        spec.restart = fast_restart(CrashLoopPolicy::Retry)
    });
    for _ in 0..10 {
        world.set_health("web", Unhealthy);
        world.advance(30_000);
    }
    assert_eq!((restart_count(&world), world.stored_record("web").runs.crash_looping), (10, true));
    world.set_health("web", Unhealthy);
    assert_eq!(world.status_of("web").runtime_state, RuntimeState::StuckInRestart);
    assert_reason!(
        world.status_of("web"),
        StatusReason::CrashLoop { ref exit, restart: Some(11) } if exit.unhealthy
    );
    // With `CrashLoopPolicy::GiveUp`, the agent does not stop a crash-looping workload for being
    // unhealthy, because the workload would never be started again.
    let mut world = started_world(OnUnhealthy::Restart, |spec| {
        spec.restart = fast_restart(CrashLoopPolicy::GiveUp)
    });
    for _ in 0..10 {
        world.set_health("web", Unhealthy);
        world.advance(30_000);
    }
    assert!(world.stored_record("web").runs.crash_looping);
    world.set_health("web", Unhealthy);
    assert_running(&world, Unhealthy);
    assert_eq!(
        world.status_of("web").reason,
        StatusReason::Running { unhealthy: Some(unhealthy_error()), crash_looping: true }
    );
}

#[test]
fn image_health_check_is_reported_but_not_acted_on() {
    for health_check in [None, Some(HealthCheck::Off)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |spec| spec.health_check = health_check)]);
        let id = world.container_id("web");
        world.engine.find_mut(id.as_str()).health = Some(Unhealthy);
        world.set_health("web", Unhealthy);
        world.advance(MINUTE);
        assert_running(&world, Unhealthy);
        let status = world.status_of("web");
        assert_eq!(
            status.reason,
            StatusReason::Running { unhealthy: Some(unhealthy_error()), crash_looping: false }
        );
        assert_eq!(status.failures.message, "");
        assert_eq!((world.call_count("SIG"), world.call_count("start")), (0, 1));
        // A failing health check that comes from the image does not prevent the container from
        // counting as stable, so its next crash is restarted without backoff.
        world.exit("web", 1);
        assert_eq!(world.status_of("web").next_attempt, None);
    }
}

#[test]
fn ignores_health_events_of_previous_run() {
    let mut world = healthy_world();
    let id = world.container_id("web");
    let uid = world.status_of("web").uid.clone();
    let event = ContainerEvent { id, uid, action: ContainerAction::Changed };
    // The container crashes. A health event from before the crash arrives twice after it has been
    // restarted.
    world.exit("web", 1);
    assert_running(&world, Starting);
    for _ in 0..2 {
        world.feed(Event::Container(event.clone()));
    }
    assert_running(&world, Starting);
    // The health that the engine reports for an exited container is ignored.
    world.exit("web", 1);
    world.engine.find_mut(event.id.as_str()).health = Some(Unhealthy);
    world.feed(Event::Container(event));
    assert_eq!((world.state("web"), world.status_of("web").health), (State::PendingStarting, None));
    assert_eq!(world.status_of("web").failures.message, "exitCode=1 oomKilled=false");
    assert_eq!((world.call_count("SIG"), restart_count(&world)), (0, 1));
}

/// The container is restarted externally while the agent is down, and its health check fails again.
#[test]
fn unhealthy_result_of_new_run_is_a_new_failure() {
    let mut world = started_world(OnUnhealthy::Report, |_| {});
    world.set_health("web", Unhealthy);
    world.advance(10_000);
    let before = world.status_of("web").failures.last_error_at_ms;
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).started_at_ns += 1;
    let world = world.restart_agent(BOOT);
    assert_running(&world, Unhealthy);
    assert_eq!(world.status_of("web").failures.last_error_at_ms, before + 10_000);
}

#[test]
fn health_of_exited_container_is_ignored() {
    let known =
        RunHealth { health: Healthy, since: BootInstant(1), was_stable: false, was_healthy: false };
    let mut container = healthy_world().engine.model.containers.into_values().next().unwrap();
    container.health = Some(Unhealthy);
    let stable = crate::domain::timing::Timing::DEFAULT.stable;
    let follow = |container: &FakeContainer| {
        RunHealth::after_inspect(Some(&known), &container.details(), BootInstant(9), stable)
    };
    let unhealthy =
        RunHealth { health: Unhealthy, since: BootInstant(9), was_healthy: true, ..known };
    assert_eq!(follow(&container), Some(unhealthy));
    container.state = ContainerState::Exited;
    assert_eq!(follow(&container), Some(known.clone()));
}

#[test]
fn stale_unhealthy_inspect_after_exit_counts_one_restart() {
    let mut world = healthy_world();
    world.faults.hanging_calls.push("inspect");
    world.set_health("web", Unhealthy);
    world.exit("web", 3);
    // The delayed inspect result shows the container running and unhealthy, although it has exited
    // since.
    world.release_responses();
    assert_eq!((restart_count(&world), world.running_count()), (1, 1));
    assert_eq!(world.call_count("start"), 2);
    assert!(world.call_count("SIGTERM") <= 1);
}

#[test]
fn ignores_unhealthy_result_during_requested_stop() {
    for action in [WorkloadAction::Stop, WorkloadAction::Restart, WorkloadAction::Remove] {
        let mut world = healthy_world();
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.request_action("web", action.clone());
        world.set_health("web", Unhealthy);
        assert_eq!(world.status_of("web").failures.message, "", "{action:?}");
        assert_eq!(world.status_of("web").failures.last_error, "", "{action:?}");
        world.advance(10_000);
        match action {
            WorkloadAction::Stop => assert_eq!(world.state("web"), State::StoppedOk),
            WorkloadAction::Restart => assert_running(&world, Starting),
            _ => assert!(world.workload_statuses.is_empty()),
        }
        if action != WorkloadAction::Remove {
            assert_eq!(restart_count(&world), 0, "{action:?}");
        }
        assert_eq!(world.call_count("SIGTERM"), 1, "{action:?}");
    }
}

#[test]
fn user_request_overrides_unhealthy_restart_in_progress() {
    let mut world = begin_unhealthy_stop(healthy_world());
    world.request_action("web", WorkloadAction::Stop);
    world.advance(10_000);
    assert_eq!((world.state("web"), restart_count(&world)), (State::StoppedOk, 0));
    let mut world = begin_unhealthy_stop(healthy_world());
    world.request_action("web", WorkloadAction::Restart);
    world.advance(10_000);
    assert_running(&world, Starting);
    assert_eq!((restart_count(&world), world.call_count("SIGTERM")), (0, 1));
    let mut world = begin_unhealthy_stop(healthy_world());
    world.apply(&[&with_health_check(OnUnhealthy::Restart, |spec| {
        spec.image = "image:2".to_owned()
    })]);
    world.advance(10_000);
    assert_running(&world, Starting);
    assert_eq!((world.status_of("web").observed_generation, restart_count(&world)), (2, 0));
}

#[test]
fn container_being_replaced_is_not_restarted_for_health() {
    let mut world = healthy_world();
    world.faults.hanging_calls.push("create");
    world.apply(&[&with_health_check(OnUnhealthy::Restart, |spec| {
        spec.image = "image:2".to_owned()
    })]);
    world.set_health("web", Unhealthy);
    // The new container fails to start, so the update rolls back to the old one.
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec]);
    world.release_responses();
    assert_running(&world, Starting);
    assert_eq!((world.status_of("web").observed_generation, restart_count(&world)), (1, 0));
}

#[test]
fn restarts_unhealthy_container_while_update_is_pulling() {
    let mut world = healthy_world();
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&with_health_check(OnUnhealthy::Restart, |spec| {
        spec.image = "image:2".to_owned()
    })]);
    world.set_health("web", Unhealthy);
    assert_eq!((restart_count(&world), world.running_count()), (1, 1));
    world.release_responses();
    assert_eq!((world.status_of("web").observed_generation, restart_count(&world)), (2, 1));
}

#[test]
fn changing_on_unhealthy_keeps_container_and_applies_immediately() {
    let mut world = started_world(OnUnhealthy::Report, |_| {});
    let id = world.container_id("web");
    world.set_health("web", Unhealthy);
    world.advance(MINUTE);
    let change = world.apply(&[&with_health_check(OnUnhealthy::Restart, |_| {})]);
    assert_eq!(change, [(2, Change::UpdatedInPlace)]);
    world.advance(10_000);
    assert_running(&world, Starting);
    assert_eq!((restart_count(&world), world.container_id("web")), (1, id));
    let other = with_health_check(OnUnhealthy::Restart, |spec| {
        let check = Check::new(Test::Shell("other".to_owned()));
        spec.health_check = Some(HealthCheck::On(check));
    });
    assert_eq!(world.apply(&[&other]), [(3, Change::Replaced)]);
    let off = workload("web", |spec| spec.health_check = Some(HealthCheck::Off));
    assert_eq!(world.apply(&[&off]), [(4, Change::Replaced)]);
    assert_eq!(world.apply(&[&workload("web", |_| {})]), [(5, Change::Replaced)]);
    assert_eq!(world.status_of("web").health, None);
}

#[test]
fn b41_agent_crash_during_unhealthy_restart_restarts_exactly_once() {
    // While restarting an unhealthy container, the agent crashes either before the stop is
    // persisted or after SIGTERM is sent. In both cases the next agent completes the restart.
    for crash_during in ["commit", "SIGTERM"] {
        let mut world = healthy_world();
        if crash_during == "commit" {
            world.faults.store_hangs = true;
            world.set_health("web", Unhealthy);
            assert_eq!(world.call_count("SIGTERM"), 0);
        } else {
            world = begin_unhealthy_stop(world);
        }
        let mut world = world.restart_agent(BOOT);
        assert_eq!((restart_count(&world), world.running_count()), (1, 1), "{crash_during}");
        assert_running(&world, Starting);
        assert_eq!(world.status_of("web").failures.last_error, UNHEALTHY_MESSAGE, "{crash_during}");
        world.advance(10 * MINUTE);
        assert_eq!((restart_count(&world), world.call_count("start")), (1, 1), "{crash_during}");
    }
}

/// Crashes the agent just before and just after each commit and engine call involved in restarting
/// an unhealthy container.
#[test]
fn b41_unhealthy_restart_happens_once_at_every_crash_point() {
    for interleaving in [Interleaving::InOrder, Interleaving::SlowStore, Interleaving::SlowEngine] {
        let mut points = 0;
        for at in 1.. {
            let crashes = [CrashTiming::Before, CrashTiming::After].map(|timing| {
                let mut world = healthy_world();
                world.faults.interleaving = interleaving;
                world.io_count = 0;
                world.faults.crash_point = Some(CrashPoint { at, timing });
                world.set_health("web", Unhealthy);
                world.advance(4_000);
                let crashed_at = world.crashed_at.take();
                if crashed_at.is_some() {
                    world.faults.crash_point = None;
                    world.crash_and_restart();
                    world.advance(MINUTE);
                }
                let context = format!("{interleaving:?} {crashed_at:?}: {:?}", world.engine.calls);
                assert_running(&world, Starting);
                assert_eq!((restart_count(&world), world.call_count("start")), (1, 2), "{context}");
                crashed_at
            });
            if crashes == [None, None] {
                break;
            }
            points += 1;
        }
        assert!(points >= 5, "{interleaving:?}: {points}");
    }
}

#[test]
fn b41_unhealthy_stop_finishing_while_agent_is_down_counts_once() {
    let mut world = begin_unhealthy_stop(healthy_world());
    let id = world.container_id("web");
    let container = world.engine.find_mut(id.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 0);
    let mut world = world.restart_agent(BOOT);
    world.advance(10_000);
    assert_running(&world, Starting);
    assert_eq!(
        (restart_count(&world), world.call_count("start"), world.call_count("SIG")),
        (1, 1, 0)
    );
    // A second agent crash must not restart the formerly unhealthy container again or count its
    // restart twice.
    let mut world = world.restart_agent(BOOT);
    world.advance(MINUTE);
    assert_eq!((restart_count(&world), world.call_count("start")), (1, 0));
}

#[test]
fn new_agent_adopts_healthy_container_without_inspect() {
    let mut world = healthy_world().restart_agent(BOOT);
    assert_running(&world, Healthy);
    assert_eq!(world.engine.calls, ["list"]);
    // A restarted agent remembers how long the container has been healthy, so it restarts the
    // container without backoff after a crash.
    world.exit("web", 1);
    assert_running(&world, Starting);
    assert_eq!(restart_count(&world), 1);
}

#[test]
fn detects_health_change_that_happened_while_agent_was_down() {
    let mut world = healthy_world();
    world.set_health_silently("web", Unhealthy);
    let world = world.restart_agent(BOOT);
    assert_eq!(world.engine.calls, ["list", "inspect", "SIGTERM", "inspect", "start"]);
    assert_eq!(restart_count(&world), 1);
    // An unhealthy container that is left running is inspected once, to read the output of its
    // health check.
    let mut world = started_world(OnUnhealthy::Report, |_| {});
    world.set_health("web", Unhealthy);
    world.advance(10_000);
    let mut world = world.restart_agent(BOOT);
    assert_eq!(world.engine.calls, ["list", "inspect"]);
    assert_eq!(
        world.status_of("web").reason,
        StatusReason::Running { unhealthy: Some(unhealthy_error()), crash_looping: false }
    );
    let at = world.status_of("web").failures.last_error_at_ms;
    world.advance(10 * MINUTE);
    assert_eq!(
        (world.call_count("inspect"), world.status_of("web").failures.last_error_at_ms),
        (1, at)
    );
}

#[test]
fn unhealthy_stop_interrupted_by_reboot_is_not_counted() {
    let mut world = begin_unhealthy_stop(healthy_world());
    world.cut_power();
    let world = world.restart_agent("boot-2");
    assert_running(&world, Starting);
    assert_eq!(restart_count(&world), 0);
}

#[test]
fn full_compare_detects_missed_health_event_without_idle_inspects() {
    let mut world = healthy_world();
    world.apply(&[&workload("db", |_| {})]);
    world.engine.calls.clear();
    world.advance(10 * MINUTE);
    assert_eq!(world.engine.calls, ["list"; 10]);
    world.set_health_silently("web", Unhealthy);
    world.advance(MINUTE);
    let expected_calls = ["list", "inspect", "SIGTERM", "inspect", "start"];
    assert_eq!(world.engine.calls[10..], expected_calls);
    assert_eq!(restart_count(&world), 1);
}

#[test]
fn b46_inspects_for_health_when_container_list_omits_it() {
    let mut world = healthy_world();
    world.engine.quirks.list_without_health = true;
    world.apply(&[&workload("db", |_| {})]);
    world.engine.calls.clear();
    world.advance(3 * MINUTE);
    assert_eq!(
        world.engine.calls,
        ["list", "inspect"].repeat(3),
        "only the workload with a health check should be inspected"
    );
    assert_running(&world, Healthy);
    world.set_health_silently("web", Unhealthy);
    world.advance(MINUTE);
    assert_eq!(restart_count(&world), 1);
}

#[test]
fn rechecks_health_after_engine_outage_before_stopping() {
    let mut world = healthy_world();
    world.engine.is_unreachable = true;
    world.set_health("web", Unhealthy);
    let unreachable = EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
    world.feed(Event::StreamDown(unreachable));
    world.advance(MINUTE);
    assert_eq!((world.call_count("SIG"), restart_count(&world)), (0, 0));
    // The container becomes healthy again while the engine is unreachable.
    world.set_health_silently("web", Healthy);
    world.engine.is_unreachable = false;
    world.feed(world.stream_up_event());
    assert_running(&world, Healthy);
    assert_eq!((world.call_count("SIG"), restart_count(&world)), (0, 0));
}

#[test]
fn unconfirmed_unhealthy_stop_is_resent_and_counted_once() {
    let mut world = healthy_world();
    world.fail_next(FaultPoint::Signal, &[EngineErrorKind::Timeout, EngineErrorKind::Unreachable]);
    world.set_health("web", Unhealthy);
    world.advance(MINUTE);
    assert_running(&world, Starting);
    assert_eq!(restart_count(&world), 1);
}

#[test]
fn health_changes_emit_transitions() {
    let mut world = started_world(OnUnhealthy::Report, |_| {});
    let take_transitions = |world: &mut World| {
        let transitions = std::mem::take(&mut world.transitions);
        transitions.into_iter().map(|t| (t.from, t.to, t.health, t.message)).collect::<Vec<_>>()
    };
    let running = State::RunningOk;
    let start = take_transitions(&mut world).pop().unwrap();
    assert_eq!(start, (Some(State::PendingStarting), running, Some(Starting), Message::default()));
    world.set_health("web", Healthy);
    world.set_health("web", Healthy);
    world.set_health("web", Unhealthy);
    let expected = [
        (Some(running), running, Some(Healthy), Message::default()),
        (Some(running), running, Some(Unhealthy), unhealthy_error()),
    ];
    assert_eq!(take_transitions(&mut world), expected);
}
