//! Tests pulls that users request, and the record of which images bargee has pulled.

use super::*;
use crate::domain::ids::{EngineId, ImageId, TaskId};
use crate::domain::protocol::{MigrationProgress, Rejection};
use crate::domain::record::EngineMigration;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::Image;
use crate::domain::status::PullProgress;

fn image(name: &str) -> Image {
    Image::new(name)
}

fn request_pull(world: &mut World, name: &str) -> TaskId {
    match world.send_request(Request::Pull(image(name))) {
        Response::Accepted(task) => task,
        other => panic!("{other:?}"),
    }
}

/// Returns a test world in which pulls hang until the test releases their responses.
fn world_with_hanging_pulls() -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("pull");
    world
}

fn report_pulled(world: &mut World, pull: u64, id: &str) {
    world.feed(Event::ImagePulled(PullId(pull), ImageId::new(format!("sha256:{id}"))));
}

fn managed_images(world: &World) -> String {
    world.store.durable.managed_images.id_prefixes().join(" ")
}

#[test]
fn requested_pull_reports_progress_and_result() {
    let mut world = world_with_hanging_pulls();
    let (first, second) =
        (request_pull(&mut world, "r1:5000/a"), request_pull(&mut world, "r1:5000/b"));
    assert_eq!(world.task_state(first), TaskState::Running);
    assert_eq!(
        world.task_state(second),
        TaskState::Pending,
        "the second pull should wait for the registry's slot"
    );
    let progress = PullProgress { done_bytes: 1, total_bytes: 2 };
    world.feed(Event::PullProgress(PullId(1), progress));
    assert_eq!(world.tasks[&first].progress, Some(progress));
    report_pulled(&mut world, 1, "aa");
    let response = world.in_flight.withheld_responses.remove(0);
    world.feed(response);
    assert_eq!(world.task_state(first), TaskState::Done);
    assert_eq!(world.tasks[&first].message, "r1:5000/a was pulled");
    assert_eq!(
        managed_images(&world),
        "aa",
        "the image should be persisted even without another write"
    );
    let kind = EngineErrorKind::Pull(PullErrorReason::NotFound);
    world.feed(Event::PullDone(PullId(2), Err(EngineError::new(kind, "pull", "r1:5000/b", "no"))));
    let failed = &world.tasks[&second];
    assert_eq!(
        (failed.state, failed.pull_error_reason),
        (TaskState::Failed, Some(PullErrorReason::NotFound))
    );
    assert!(failed.message.starts_with("pull r1:5000/b: "), "{failed:?}");
}

#[test]
fn canceled_pull_continues_only_if_a_workload_needs_it() {
    let mut world = world_with_hanging_pulls();
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&workload("a", |spec| "image:2".clone_into(&mut spec.image))]);
    let (shared, alone) =
        (request_pull(&mut world, "image:2"), request_pull(&mut world, "r1:5000/b"));
    assert_eq!(world.call_count("pull"), 2, "expected one pull per image");
    for name in ["image:2", "r1:5000/b"] {
        let cancel = world.send_request(Request::CancelPull(name.to_owned()));
        assert!(matches!(cancel, Response::Done(_)), "{cancel:?}");
    }
    assert_eq!(
        (world.task_state(shared), world.task_state(alone)),
        (TaskState::Failed, TaskState::Failed)
    );
    assert_eq!(world.call_count("cancel"), 1);
    world.release_responses();
    assert_eq!(world.state("a"), State::RunningOk);
    let again = world.send_request(Request::CancelPull("image:2".to_owned()));
    assert!(matches!(again, Response::Rejected(Rejection::NotFound(_))), "{again:?}");
}

#[test]
fn recording_image_pulled_for_workload_needs_no_extra_commit() {
    let commits = |downloads_image: bool| {
        let mut world = world_with_hanging_pulls();
        world.engine.missing_images.push("image:2".to_owned());
        world.apply(&[&workload("a", |spec| "image:2".clone_into(&mut spec.image))]);
        let before = world.store.commits;
        if downloads_image {
            report_pulled(&mut world, 1, "aa");
        }
        assert_eq!((managed_images(&world), world.store.commits), (String::new(), before));
        world.release_responses();
        assert_eq!(world.state("a"), State::RunningOk);
        assert_eq!(managed_images(&world), if downloads_image { "aa" } else { "" });
        world.store.commits
    };
    assert_eq!(commits(true), commits(false));
}

#[test]
fn failed_managed_image_write_is_retried_with_next_commit() {
    let mut world = world_with_hanging_pulls();
    request_pull(&mut world, "a");
    report_pulled(&mut world, 1, "aa");
    world.store.fails = true;
    world.release_responses();
    assert_eq!(managed_images(&world), "");
    world.store.fails = false;
    world.apply(&[&workload("b", |_| {})]);
    assert_eq!(managed_images(&world), "aa");
    let mut world = world.restart_agent("boot-1");
    world.feed(Event::ImageRemoved(ImageId::new("sha256:aa")));
    world.apply(&[&workload("c", |_| {})]);
    assert_eq!(managed_images(&world), "");
}

#[test]
fn managed_images_are_cleared_when_engine_is_replaced() {
    let mut world = world_with_hanging_pulls();
    world.engine.identity = Some(EngineId::new("one"));
    let mut world = world.restart_agent("boot-1");
    world.faults.hanging_calls.push("pull");
    request_pull(&mut world, "a");
    report_pulled(&mut world, 1, "aa");
    world.release_responses();
    assert_eq!(managed_images(&world), "aa");
    world.engine.identity = Some(EngineId::new("two"));
    let world = world.restart_agent("boot-1");
    assert_eq!(managed_images(&world), "");
}

#[test]
fn images_pulled_for_migration_become_managed_on_new_engine() {
    let mut world = world_with_hanging_pulls();
    world.engine.identity = Some(EngineId::new("one"));
    let mut world = world.restart_agent("boot-1");
    world.feed(Event::Migration(MigrationProgress::ImagePulled(ImageId::new("sha256:bb"))));
    let mut world = world.restart_agent("boot-1");
    assert_eq!(managed_images(&world), "", "the image is not on the old engine");
    world.engine.identity = Some(EngineId::new("two"));
    let world = world.restart_agent("boot-1");
    assert_eq!(managed_images(&world), "bb");
    assert_eq!(world.store.durable.migration, EngineMigration::default());
}
