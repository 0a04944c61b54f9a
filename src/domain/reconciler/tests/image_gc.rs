//! Tests image garbage collection: its thresholds, its conditions, and the retry of a pull that
//! failed for lack of space.

use super::*;
use crate::domain::ids::ImageId;
use crate::domain::protocol::ImageGcStep;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::Image;
use crate::domain::status::ConditionType::{DiskPressure, ImageGcFailed};
use crate::limits::{IMAGE_GC_RETRY_MS, STAGED_IMAGE_MS};

const DISK_FULL: EngineErrorKind = EngineErrorKind::Pull(PullErrorReason::DiskFull);

/// Returns a test world in which bargee has pulled the images `cc`, `aa` and `bb`, in that order.
fn world_with_images() -> World {
    let mut world = World::new();
    for id in ["cc", "aa", "bb"] {
        world.feed(Event::ImagePulled(PullId(0), ImageId::new(id)));
    }
    world
}

/// Returns the candidate images of each garbage collection step that the reconciler has requested.
fn removals(world: &World) -> Vec<&str> {
    world.engine.calls.iter().filter_map(|call| call.strip_prefix("remove-image ")).collect()
}

fn report_removed(world: &mut World, id: &str, used_percent: u8) {
    world.feed(Event::ImageRemoved(ImageId::new(id)));
    world.feed(Event::ImageDiskUsage(used_percent));
    world.feed(Event::ImageGcStepDone(ImageGcStep::Removed));
}

fn conditions(world: &World) -> [bool; 2] {
    [DiskPressure, ImageGcFailed].map(|kind| world.status.conditions.contains(kind))
}

#[test]
fn removes_oldest_images_from_the_high_down_to_the_low_threshold() {
    let mut world = world_with_images();
    world.feed(Event::ImageDiskUsage(84));
    assert_eq!((removals(&world), conditions(&world)), (vec![], [false, false]));
    world.feed(Event::ImageDiskUsage(85));
    assert_eq!(conditions(&world), [true, false]);
    report_removed(&mut world, "cc", 76);
    report_removed(&mut world, "aa", 75);
    assert_eq!((removals(&world), conditions(&world)), (vec!["cc aa bb", "aa bb"], [false, false]));
}

#[test]
fn run_that_frees_nothing_is_repeated_only_after_a_change() {
    let mut world = world_with_images();
    world.feed(Event::ImageDiskUsage(90));
    world.feed(Event::ImageGcStepDone(ImageGcStep::NothingUnused));
    assert_eq!(conditions(&world), [true, true]);
    let commits = world.store.commits;
    world.advance(2 * IMAGE_GC_RETRY_MS);
    world.feed(Event::ImageDiskUsage(91));
    assert_eq!((removals(&world).len(), world.store.commits), (1, commits));
    world.apply(&[&workload("a", |_| {})]);
    world.feed(Event::ImageDiskUsage(91));
    assert_eq!(removals(&world).len(), 2);
    report_removed(&mut world, "cc", 50);
    assert_eq!(conditions(&world), [false, false]);
}

#[test]
fn image_that_cannot_be_removed_is_skipped_and_retried_later() {
    let mut world = world_with_images();
    world.feed(Event::ImageDiskUsage(90));
    let error = EngineError::new(EngineErrorKind::Transient, "remove image", "cc", "busy");
    world.feed(Event::ImageGcStepDone(ImageGcStep::RemovalFailed(ImageId::new("cc"), error)));
    world.feed(Event::ImageGcStepDone(ImageGcStep::NothingUnused));
    world.feed(Event::ImageDiskUsage(90));
    assert_eq!((removals(&world), conditions(&world)), (vec!["cc aa bb", "aa bb"], [true, true]));
    world.advance(IMAGE_GC_RETRY_MS);
    world.feed(Event::ImageDiskUsage(90));
    assert_eq!(removals(&world)[2..], ["cc aa bb"]);
}

#[test]
fn nothing_is_removed_while_reconciliation_is_paused() {
    let mut world = world_with_images();
    world.send_request(Request::Quiesce(Millis(60_000)));
    world.feed(Event::ImageDiskUsage(90));
    assert_eq!((removals(&world), conditions(&world)), (vec![], [true, false]));
}

#[test]
fn staged_images_are_protected_for_an_hour_even_after_a_reboot() {
    let mut world = world_with_images();
    world.faults.hanging_calls.push("pull");
    world.send_request(Request::Pull(Image::new("web:2")));
    world.feed(Event::ImageUpToDate(PullId(1), ImageId::new("cc")));
    world.release_responses();
    world.feed(Event::ImageLoaded(ImageId::new("bb")));
    let mut world = world.restart_agent("boot-2");
    world.feed(Event::ImageDiskUsage(90));
    world.feed(Event::ImageGcStepDone(ImageGcStep::NothingUnused));
    world.advance(STAGED_IMAGE_MS);
    world.feed(Event::ImageDiskUsage(90));
    assert_eq!(removals(&world), ["aa", "cc aa bb"]);
}

#[test]
fn pull_that_lacks_space_is_retried_once_if_images_were_removed() {
    for (frees_space, failures, pulls, state) in [
        (true, 1, 2, State::RunningOk),
        (true, 2, 2, State::PendingStarting),
        (false, 1, 1, State::PendingStarting),
    ] {
        let mut world = world_with_images();
        world.fail_next(FaultPoint::Pull, &[DISK_FULL; 2][..failures]);
        world.engine.missing_images.push("image:2".to_owned());
        world.apply(&[&workload("a", |spec| "image:2".clone_into(&mut spec.image))]);
        if frees_space {
            // Garbage collection continues even at 10 % disk usage, because that figure excludes
            // the space that the failed pull needs.
            report_removed(&mut world, "cc", 10);
        }
        assert_eq!(world.call_count("pull"), 1);
        world.feed(Event::ImageGcStepDone(ImageGcStep::NothingUnused));
        assert_eq!((world.call_count("pull"), world.state("a")), (pulls, state));
        let error = (state != State::RunningOk).then_some(PullErrorReason::DiskFull);
        assert_eq!(world.status_of("a").pull.error_reason, error);
    }
}
