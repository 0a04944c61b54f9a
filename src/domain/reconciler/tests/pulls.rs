//! Tests the scheduling of image pulls: concurrency limits, cancellation, stall detection and
//! status messages.

use super::*;

use crate::domain::runtime::PullErrorReason;
use crate::domain::status::{PullPace, PullPhase, PullProgress, PullTraffic};
use crate::limits::PULL_STALL_MS;

/// Returns a test world in which pulls hang until the test releases their responses.
fn world_with_hanging_pulls() -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("pull");
    world
}

fn with_image(name: &str, image: &str) -> Arc<WorkloadManifest> {
    workload(name, |spec| image.clone_into(&mut spec.image))
}

/// Applies a workload whose image is not on the device yet.
fn apply_with_missing_image(world: &mut World, name: &str, image: &str) {
    world.engine.missing_images.push(image.to_owned());
    world.apply(&[&with_image(name, image)]);
}

fn pulls(world: &World) -> Vec<&str> {
    world.engine.calls.iter().filter_map(|call| call.strip_prefix("pull ")).collect()
}

fn cancels(world: &World) -> Vec<&str> {
    world.engine.calls.iter().filter_map(|call| call.strip_prefix("cancel ")).collect()
}

/// Completes the oldest image pull whose response the test is still withholding from the
/// reconciler.
fn finish_oldest_pull(world: &mut World) {
    let response = world.in_flight.withheld_responses.remove(0);
    world.feed(response);
}

#[test]
fn runs_at_most_two_pulls_and_one_per_registry() {
    let mut world = world_with_hanging_pulls();
    for (name, image) in [
        ("a", "r1:5000/a"),
        ("b", "r1:5000/b"),
        ("c", "r2:5000/c"),
        ("d", "r3:5000/d"),
        ("e", "nginx"),
    ] {
        apply_with_missing_image(&mut world, name, image);
    }
    assert_eq!(
        pulls(&world),
        ["r1:5000/a", "r2:5000/c"],
        "b should wait for r1's slot, and c should come before d"
    );
    finish_oldest_pull(&mut world);
    assert_eq!(pulls(&world)[2..], ["r1:5000/b"], "pulls should start in request order");
    finish_oldest_pull(&mut world);
    assert_eq!(pulls(&world)[3..], ["r3:5000/d"]);
    finish_oldest_pull(&mut world);
    finish_oldest_pull(&mut world);
    finish_oldest_pull(&mut world);
    assert_eq!((world.running_count(), world.call_count("pull")), (5, 5));
}

#[test]
fn workloads_with_same_image_share_one_pull() {
    let mut world = world_with_hanging_pulls();
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&with_image("a", "image:2"), &with_image("b", "image:2")]);
    assert_eq!(world.call_count("pull"), 1);
    // The pull continues as long as at least one workload waits for it.
    world.request_action("a", WorkloadAction::Stop);
    assert!(cancels(&world).is_empty());
    world.release_responses();
    assert_eq!((world.running_count(), world.state("a")), (1, State::StoppedOk));
}

#[test]
fn hanging_registry_does_not_block_other_registries() {
    let mut world = world_with_hanging_pulls();
    for n in 0..5 {
        apply_with_missing_image(&mut world, &format!("h{n}"), &format!("hangs:5000/{n}"));
    }
    for n in 0..5 {
        apply_with_missing_image(&mut world, &format!("w{n}"), &format!("works:5000/{n}"));
        // Complete the newest image pull. The older pull from the hanging registry stays
        // unanswered.
        let response = world.in_flight.withheld_responses.pop().unwrap();
        world.feed(response);
        assert_eq!(world.state(&format!("w{n}")), State::RunningOk);
    }
    assert_eq!(world.call_count("pull hangs"), 1);
}

#[test]
fn unneeded_pull_is_canceled_and_frees_its_slot() {
    let stop = |world: &mut World| {
        world.request_action("a", WorkloadAction::Stop);
    };
    let remove = |world: &mut World| {
        world.request_action("a", WorkloadAction::Remove);
    };
    let change_image = |world: &mut World| {
        world.apply(&[&with_image("a", "image:1")]);
    };
    let never = |world: &mut World| {
        let never = workload("a", |spec| {
            spec.image = "r1:5000/a".to_owned();
            spec.pull = PullPolicy::Never;
        });
        world.apply(&[&never]);
    };
    let cases: [fn(&mut World); 4] = [stop, remove, change_image, never];
    for trigger in cases {
        let mut world = world_with_hanging_pulls();
        apply_with_missing_image(&mut world, "a", "r1:5000/a");
        apply_with_missing_image(&mut world, "b", "r1:5000/b");
        trigger(&mut world);
        assert_eq!(cancels(&world), ["1"]);
        assert_eq!(pulls(&world), ["r1:5000/a", "r1:5000/b"]);
        // The late result of the canceled pull is ignored.
        finish_oldest_pull(&mut world);
        assert_eq!(world.status_of("b").runtime_state, RuntimeState::Pulling);
        finish_oldest_pull(&mut world);
        assert_eq!(world.state("b"), State::RunningOk);
        assert_eq!(world.status_of("b").failures.last_error, "");
    }
}

#[test]
fn pull_that_waits_for_the_thread_of_a_canceled_pull_does_not_stall() {
    let mut world = world_with_hanging_pulls();
    for (name, image) in [("a", "r1:5000/a"), ("b", "r2:5000/b"), ("c", "r3:5000/c")] {
        apply_with_missing_image(&mut world, name, image);
    }
    world.feed(Event::PullPhase(PullId(1), PullPhase::Syncing));
    world.feed(Event::PullPhase(PullId(2), PullPhase::Syncing));
    world.request_action("a", WorkloadAction::Stop);
    world.advance(10 * PULL_STALL_MS);
    assert_eq!((cancels(&world), world.status_of("c").failures.attempts), (vec!["1"], 0));
    finish_oldest_pull(&mut world);
    assert_eq!(pulls(&world)[2..], ["r3:5000/c"]);
}

#[test]
fn queued_pull_is_dropped_without_engine_call() {
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "r1:5000/a");
    apply_with_missing_image(&mut world, "b", "r1:5000/b");
    let status = world.status_of("b");
    assert_eq!(
        (status.state, status.runtime_state),
        (State::PendingStarting, RuntimeState::Queued)
    );
    assert_reason!(status, StatusReason::Pulling(Pull { stage: PullStage::Queued, .. }));
    world.request_action("b", WorkloadAction::Remove);
    world.release_responses();
    assert_eq!((world.call_count("pull"), world.call_count("cancel")), (1, 0));
}

#[test]
fn new_generation_with_same_image_keeps_running_pull() {
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "image:2");
    let again = workload("a", |spec| {
        spec.image = "image:2".to_owned();
        spec.user = Some("1".to_owned());
    });
    world.apply(&[&again]);
    assert_eq!((world.call_count("pull"), world.call_count("cancel")), (1, 0));
    world.release_responses();
    assert_eq!((world.status_of("a").observed_generation, world.call_count("pull")), (2, 1));
}

#[test]
fn reverting_update_cancels_its_pull() {
    let mut world = world_with_hanging_pulls();
    world.apply(&[&with_image("a", "image:1")]);
    apply_with_missing_image(&mut world, "a", "image:2");
    assert_eq!(world.status_of("a").runtime_state, RuntimeState::Updating);
    world.apply(&[&with_image("a", "image:1")]);
    assert_eq!(cancels(&world), ["1"]);
    assert_eq!(
        (world.state("a"), world.status_of("a").runtime_state),
        (State::RunningOk, RuntimeState::Running)
    );
}

#[test]
fn stalled_pull_frees_its_slot_and_is_retried() {
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "r1:5000/a");
    apply_with_missing_image(&mut world, "b", "r1:5000/b");
    world.advance(PULL_STALL_MS - 1);
    // A pull progress event resets the timer that detects stalled pulls even if the byte count is
    // unchanged, as happens while layers are unpacked.
    world.feed(Event::PullProgress(PullId(1), PullProgress::default()));
    world.advance(PULL_STALL_MS - 1);
    assert_eq!(world.call_count("cancel"), 0);
    world.advance(1);
    assert_eq!((cancels(&world), pulls(&world)), (vec!["1"], vec!["r1:5000/a", "r1:5000/b"]));
    let status = world.status_of("a");
    assert!(
        status.failures.last_error.ends_with(" (stalled for 300 s)"),
        "{:?}",
        status.failures.last_error
    );
    assert_eq!(status.pull.error_reason, Some(PullErrorReason::Stalled));
    assert_eq!((status.state, status.failures.attempts), (State::PendingStarting, 1));
    // The late result of the canceled pull must not be taken for the result of the next attempt.
    finish_oldest_pull(&mut world);
    assert_eq!(world.status_of("a").failures.attempts, 1);
    finish_oldest_pull(&mut world);
    world.engine.missing_images.push("r1:5000/a".to_owned());
    world.advance(world.status_of("a").next_attempt.unwrap().0 - world.now);
    assert_eq!(pulls(&world)[2..], ["r1:5000/a"]);
    let (status, now) = (world.status_of("a"), BootInstant(world.now));
    let stage = PullStage::Downloading { attempt: 2, last_failure: Some(PullErrorReason::Stalled) };
    assert_eq!(status.reason, StatusReason::Pulling(Pull { image: "r1:5000/a".into(), stage }));
    assert_eq!(status.pull.pace, Some(PullPace { progress_at: now, bytes_per_second: 0 }));
    world.release_responses();
    assert_eq!((world.running_count(), world.status_of("a").failures.restart_count), (2, 0));
    assert_eq!(world.status_of("a").pull.error_reason, None);
}

#[test]
fn traffic_is_in_one_event_per_pull_and_in_the_total_even_if_the_pull_is_canceled() {
    let traffic = |downloaded_bytes, saved_bytes| PullTraffic { downloaded_bytes, saved_bytes };
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "r1:5000/shared");
    apply_with_missing_image(&mut world, "b", "r1:5000/shared");
    apply_with_missing_image(&mut world, "c", "r2:5000/stalls");
    world.feed(Event::PullTraffic(PullId(1), traffic(1, 0)));
    world.feed(Event::PullTraffic(PullId(1), traffic(2, 40)));
    world.feed(Event::ImagePulled(PullId(1), crate::domain::ids::ImageId::new("sha256:1")));
    finish_oldest_pull(&mut world);
    world.advance(PULL_STALL_MS);
    assert_eq!(cancels(&world), ["2"]);
    world.feed(Event::PullTraffic(PullId(2), traffic(500, 0)));

    let events = world.transitions.iter().map(|event| event.traffic);
    assert_eq!(events.filter(|it| *it != traffic(0, 0)).collect::<Vec<_>>(), [traffic(3, 40)]);
    assert_eq!(world.status.pull_traffic, traffic(503, 40));
}

#[test]
fn stall_timeout_starts_again_after_a_slow_repair() {
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "image:2");
    world.feed(Event::PullPhase(PullId(1), PullPhase::Repairing));
    world.advance(10 * PULL_STALL_MS);
    world.feed(Event::PullPhase(PullId(1), PullPhase::Downloading));
    world.advance(PULL_STALL_MS - 1);
    assert_eq!(world.call_count("cancel"), 0);
    world.advance(1);
    assert_eq!(world.call_count("cancel"), 1);
}

#[test]
fn slow_unpacking_or_disk_sync_is_not_a_stall() {
    let mut world = world_with_hanging_pulls();
    apply_with_missing_image(&mut world, "a", "image:2");
    for (phase, stage) in
        [(PullPhase::Unpacking, PullStage::Unpacking), (PullPhase::Syncing, PullStage::Syncing)]
    {
        world.feed(Event::PullPhase(PullId(1), phase));
        world.advance(10 * PULL_STALL_MS);
        let status = world.status_of("a");
        assert_eq!(status.reason, StatusReason::Pulling(Pull { image: "image:2".into(), stage }));
        assert_eq!(status.pull.pace, None);
    }
    assert_eq!(world.call_count("cancel"), 0);
    world.release_responses();
    assert_eq!(world.state("a"), State::RunningOk);
}

#[test]
fn unclassified_pull_failure_is_reported_until_a_container_is_created() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    apply_with_missing_image(&mut world, "a", "r1:5000/a");
    let pull = world.status_of("a").pull.clone();
    assert_eq!((pull.failed, pull.error_reason), (true, None));

    // The user loads the image by hand, so the workload's next attempt gets past the pull and fails
    // at the container start instead.
    world.engine.missing_images.clear();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.advance(10_000);
    let status = world.status_of("a");
    assert_eq!((status.failures.attempts, status.pull.failed), (2, false));
}

#[test]
fn later_failure_replaces_the_pull_failure() {
    let denied = EngineErrorKind::Pull(PullErrorReason::Auth);
    for is_update in [false, true] {
        for point in [FaultPoint::Create, FaultPoint::Start] {
            let mut world = World::new();
            if is_update {
                world.apply(&[&with_image("a", "image:1")]);
            }
            world.fail_next(FaultPoint::Pull, &[denied]);
            apply_with_missing_image(&mut world, "a", "image:2");
            assert_eq!(world.status_of("a").pull.error_reason, Some(PullErrorReason::Auth));

            world.engine.missing_images.clear();
            world.fail_next(point, &[EngineErrorKind::Transient]);
            world.feed(Event::TagLoaded("image:2".to_owned()));
            let pull = world.status_of("a").pull.clone();
            assert_eq!((pull.failed, pull.error_reason), (false, None), "{is_update} {point:?}");
        }
    }
}

#[test]
fn providing_the_missing_image_ends_the_backoff() {
    let denied = EngineErrorKind::Pull(PullErrorReason::Auth);
    for (policy, is_loaded) in
        [(PullPolicy::Missing, true), (PullPolicy::Missing, false), (PullPolicy::Never, true)]
    {
        let mut world = World::new();
        world.engine.missing_images.push("image:2".to_owned());
        world.fail_next(FaultPoint::Pull, &[denied]);
        world.apply(&[&workload("a", |spec| (spec.image, spec.pull) = ("image:2".into(), policy))]);
        world.feed(Event::TagLoaded("image:3".to_owned()));
        assert_eq!(world.status_of("a").failures.attempts, 1);

        if is_loaded {
            world.engine.missing_images.clear();
            world.feed(Event::TagLoaded("docker.io/library/image:2".to_owned()));
        } else {
            world.send_request(Request::Pull(crate::domain::spec::Image::new("image:2")));
        }
        let status = world.status_of("a");
        assert_eq!((status.state, status.pull.error_reason), (State::RunningOk, None));
    }
}

#[test]
fn failed_pull_is_an_event_and_is_retried_with_jitter() {
    for (is_update, full_delay_ms) in [(false, 10_000), (true, 300_000)] {
        let mut world = World::new();
        let mut delays = Vec::new();
        for name in ["a", "b", "c"] {
            if is_update {
                world.apply(&[&with_image(name, "image:1")]);
            }
            world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
            apply_with_missing_image(&mut world, name, &format!("r1:5000/{name}"));
            let (status, event) = (world.status_of(name), world.transitions.last().unwrap());
            assert_eq!((&event.uid, event.from), (&status.uid, Some(status.state)));
            assert_eq!(event.reason, crate::domain::status::TransitionReason::Engine);
            delays.push(status.next_attempt.unwrap().0 - world.now);
        }
        let range = full_delay_ms * 8 / 10..=full_delay_ms;
        assert!(delays.iter().all(|delay| range.contains(delay)), "{delays:?}");
        assert!(delays[0] != delays[1] && delays[1] != delays[2], "{delays:?}");
    }
}
