//! Tests when a failed update is retried, and what is checked before the old container is stopped.

use super::*;
use crate::domain::record::Retry;
use crate::domain::spec::{Port, Protocol};

#[test]
fn b106_failed_update_retries_after_5_10_20_40_then_60_minutes() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    let mut failed = world.now;
    let mut expected = Vec::new();
    for minutes in [5, 10, 20, 40, 60, 60, 60] {
        expected.push(failed + minutes * MINUTE);
        failed += minutes * MINUTE + 3_000;
    }
    assert_eq!(update_attempt_times(&mut world, 256 * MINUTE), expected);
    assert_eq!(world.live_duplicates, [""; 0]);
    // After every failed update attempt, the old container is started again. This does not increase
    // the workload's restart count.
    assert_eq!(running_image(&world), "image:1");
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn stable_retry_clears_failed_update() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    world.engine.exiting_images.clear();
    world.advance(5 * MINUTE);
    // While a failed update is retried, the status keeps reporting the failure until the new
    // container has become stable.
    assert_eq!((running_image(&world), world.status_of("web").observed_generation), ("image:2", 2));
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
    world.advance(30_000);
    let status = world.status_of("web");
    assert_eq!((status.rollout.failed_update.as_ref(), status.failures.message.full()), (None, ""));
    assert_eq!(status.failures.last_error, "exited with code 1");
    assert_eq!(container_images(&world), ["image:2"]);
}

#[test]
fn only_a_generation_that_is_replaced_while_failed_is_marked_in_the_history() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    world.apply(&[&web_manifest(3)]);
    world.apply(&[&web_manifest(4)]);
    assert_eq!(world.store.durable.failed_generations, [2]);
}

#[test]
fn rejected_update_is_not_retried_until_new_generation() {
    for call in [FaultPoint::Create, FaultPoint::Start] {
        let mut world = stable_world(600_000, 1);
        world.fail_next(call, &[EngineErrorKind::InvalidSpec]);
        world.apply(&[&web_manifest(2)]);
        assert_eq!(running_image(&world), "image:1", "{call:?}");
        assert_eq!(world.status_of("web").next_attempt, None);
        assert_reason!(world.status_of("web"), StatusReason::RolledBack { next_attempt: None, .. });
        let creates = world.call_count("create image:2");
        world.advance(24 * 60 * MINUTE);
        assert_eq!(world.call_count("create image:2"), creates);
        let mut world = world.restart_agent(BOOT);
        assert_eq!(update_attempt_times(&mut world, 60 * MINUTE), [0; 0]);
        world.apply(&[&web_manifest(3)]);
        assert_eq!(
            (running_image(&world), &world.status_of("web").rollout.failed_update),
            ("image:3", &None)
        );
    }
}

#[test]
fn update_retry_backoff_survives_agent_restart() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    let failed = world.now;
    world.advance(2 * MINUTE);
    let mut world = world.restart_agent(BOOT);
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
    assert_eq!(update_attempt_times(&mut world, 4 * MINUTE), [failed + 5 * MINUTE]);
    // The number of failed update attempts survives an agent restart, so the next retry delay
    // doubles to 10 minutes.
    let failed = failed + 5 * MINUTE + 3_000;
    world.advance(failed + MINUTE - world.now);
    let mut world = world.restart_agent(BOOT);
    assert_eq!(update_attempt_times(&mut world, 10 * MINUTE), [failed + 10 * MINUTE]);
}

#[test]
fn reboot_retries_update_after_5_minutes_and_keeps_attempt_count() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    update_attempt_times(&mut world, 16 * MINUTE);
    for container in world.engine.all_mut() {
        container.state = ContainerState::Exited;
    }
    world.now = 1_000;
    let mut world = world.restart_agent("boot-2");
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
    assert_eq!(running_image(&world), "image:1", "the old revision should start immediately");
    assert_eq!(update_attempt_times(&mut world, 6 * MINUTE), [1_000 + 5 * MINUTE]);
    let failed = world.stored_record("web").errors.failed_update.as_ref().unwrap();
    assert_eq!(failed.attempts, 4);
    let Retry::At(at) = &failed.retry else { panic!("{failed:?}") };
    assert_eq!(at.instant, BootInstant(1_000 + 5 * MINUTE + 3_000 + 40 * MINUTE));
}

/// The name of a way for an update to fail, and the function that injects the failure.
type FailureCase = (&'static str, fn(&mut World));

/// However the new revision fails, exactly one container must be running at every second across
/// many retries.
#[test]
fn service_stays_up_through_repeated_update_failures() {
    let cases: [FailureCase; 6] = [
        ("exits after 3 s", |world| crash_new_revision_after(world, 3_000)),
        ("exits after 29 s", |world| crash_new_revision_after(world, 29_000)),
        ("exits immediately", |world| world.engine.crashing_images.push("image:2".to_owned())),
        ("cannot be pulled", |world| {
            world.engine.missing_images.push("image:2".to_owned());
            world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 9]);
        }),
        ("cannot be created", |world| {
            world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient; 9])
        }),
        ("is rejected", |world| world.engine.rejected_images.push("image:2".to_owned())),
    ];
    for (case, inject_failure) in cases {
        let mut world = stable_world(600_000, 1);
        let old = world.container_id("web");
        inject_failure(&mut world);
        world.apply(&[&web_manifest(2)]);
        let until = world.now + 80 * MINUTE;
        while world.now < until {
            world.advance(1_000);
            running_image(&world);
        }
        assert_eq!((world.container_id("web"), running_image(&world)), (old, "image:1"), "{case}");
        let attempts = world.stored_record("web").errors.failed_update.as_ref().unwrap().attempts;
        assert_eq!(attempts, if case == "is rejected" { 1 } else { 5 }, "{case}");
        assert_eq!(
            (world.status_of("web").failures.restart_count, world.container_count()),
            (0, 1)
        );
    }
}

fn crash_new_revision_after(world: &mut World, ms: u64) {
    world.engine.exiting_images.insert("image:2".to_owned(), (ms, 1));
}

#[test]
fn port_conflict_fails_update_without_stopping_old_container() {
    let published = |ports: &[u16], tag: u32| {
        workload("web", |spec| {
            spec.image = format!("image:{tag}");
            spec.ports = ports
                .iter()
                .map(|&port| Port {
                    host_ip: None,
                    host_port: Some(port),
                    container_port: port,
                    protocol: Protocol::Tcp,
                })
                .collect();
        })
    };
    let mut world = World::new();
    world.apply(&[&published(&[80], 1)]);
    world.advance(MINUTE);
    world.engine.host.published_ports =
        vec![crate::domain::runtime::PublishedPort::from_stored("0.0.0.0:80->80/tcp").unwrap()];
    let id = world.container_id("web");
    let uid = world.status_of("web").uid.clone();
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Changed }));
    // Port 80 is in use by the old container itself, so only port 443 is a conflict.
    world.engine.host.taken_ports = vec![80, 443];
    world.apply(&[&published(&[80, 443], 2)]);
    assert_eq!((world.call_count("SIG"), running_image(&world)), (0, "image:1"));
    let cause = "check port 443: taken".to_owned();
    assert_eq!(world.status_of("web").rollout.failed_update, Some((2, cause.into())));
    // The update is retried, but the old container is not stopped while the port check fails.
    world.advance(40 * MINUTE);
    assert_eq!((world.call_count("SIG"), world.call_count("create image:2")), (0, 4));
    world.engine.host.taken_ports = vec![80];
    world.advance(40 * MINUTE);
    assert_eq!(
        (running_image(&world), &world.status_of("web").rollout.failed_update),
        ("image:2", &None)
    );
}

#[test]
fn rolls_back_when_port_conflict_appears_only_at_start() {
    let mut world = stable_world(600_000, 1);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    assert_eq!((world.container_id("web"), running_image(&world)), (old, "image:1"));
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 5 * MINUTE)));
    world.advance(5 * MINUTE + 30_000);
    assert_eq!(
        (container_images(&world), &world.status_of("web").rollout.failed_update),
        (vec!["image:2"], &None)
    );
}

/// The agent cancels an update's image pull when it stalls. The delay before retrying the update is
/// counted from the cancellation.
#[test]
fn stalled_update_pull_is_retried_without_downtime() {
    let mut world = stable_world(600_000, 1);
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    let status = world.status_of("web");
    assert_eq!((status.runtime_state, running_image(&world)), (RuntimeState::Updating, "image:1"));
    for (attempts, minutes) in [5, 10, 20, 40, 60, 60].into_iter().enumerate() {
        world.advance(limits::PULL_STALL_MS);
        let status = world.status_of("web");
        let (delay, full_delay) = (status.next_attempt.unwrap().0 - world.now, minutes * MINUTE);
        assert!((full_delay * 8 / 10..=full_delay).contains(&delay), "{delay}");
        let (generation, cause) = status.rollout.failed_update.as_ref().unwrap();
        assert!(*generation == 2 && cause.contains("stalled"), "{cause:?}");
        assert_eq!(world.call_count("pull"), attempts + 1);
        let canceled_pull_result = world.in_flight.withheld_responses.remove(0);
        world.feed(canceled_pull_result);
        world.advance(delay - 1);
        assert_eq!((running_image(&world), world.call_count("pull")), ("image:1", attempts + 1));
        world.engine.missing_images.push("image:2".to_owned());
        world.advance(1);
    }
    assert_eq!((world.call_count("SIG"), world.call_count("create image:2")), (0, 7));
    world.faults.hanging_calls.clear();
    world.advance(limits::PULL_STALL_MS + 60 * MINUTE + limits::MIN_STABLE_MS);
    assert_eq!(
        (running_image(&world), &world.status_of("web").rollout.failed_update),
        ("image:2", &None)
    );
}

#[test]
fn update_retry_pulls_again_with_pull_policy_always() {
    let always = workload("web", |spec| {
        spec.image = "image:2".to_owned();
        spec.pull = PullPolicy::Always;
    });
    let mut world = stable_world(3_000, 1);
    world.apply(&[&always]);
    world.advance(3_000 + 5 * MINUTE);
    assert_eq!(world.call_count("pull"), 2);
}

fn apply_and_start(world: &mut World, manifest: &Arc<WorkloadManifest>) {
    let Request::Apply(mut apply) = world.build_apply(&[manifest]) else { panic!() };
    apply.start = true;
    world.send_request(Request::Apply(apply));
}

#[test]
fn apply_with_start_runs_failed_job_but_not_succeeded_job() {
    for (code, state) in [(0, State::SucceededOk), (1, State::RunningOk)] {
        let mut world = World::new();
        world.apply(&[&job_manifest(1)]);
        world.exit("web", code);
        apply_and_start(&mut world, &job_manifest(1));
        assert_eq!(world.state("web"), state);
    }
}

#[test]
fn apply_with_start_retries_failed_update_without_starting_old_revision() {
    for is_stopped in [false, true] {
        let mut world = stable_world(600_000, 1);
        world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
        world.apply(&[&web_manifest(2)]);
        if is_stopped {
            world.request_action("web", WorkloadAction::Stop);
        }
        apply_and_start(&mut world, &web_manifest(2));
        assert_eq!((running_image(&world), world.call_count("start")), ("image:2", 1));
    }
}
