//! Tests that the last output of a failed revision is saved before its container is removed.

use super::*;
use crate::domain::record::FailureOutput;
use crate::limits;

fn failed_output(world: &World) -> (&str, bool) {
    let status = world.status_of("web");
    (&status.rollout.failed_output, status.rollout.output_pending)
}

fn relevant_calls(world: &World) -> Vec<&str> {
    let calls = world.engine.calls.iter().map(String::as_str);
    calls.filter(|call| !["list", "inspect", "SIGTERM"].contains(call)).collect()
}

#[test]
fn saves_last_output_before_removing_failed_container() {
    for (new_world, rollback_calls) in [
        (World::new as fn() -> World, &["start", "read output", "remove"][..]),
        (World::with_recreate_on_restart, &["read output", "remove", "create image:1", "start"]),
    ] {
        let mut world = make_stable(new_world(), 3_000, 1);
        world.apply(&[&web_manifest(2)]);
        world.engine.calls.clear();
        let commits = world.store.commits;
        world.advance(3_000);
        assert_eq!(relevant_calls(&world), rollback_calls);
        // The rollback makes three store commits: before the old container starts, before the
        // failed container is removed (with its saved output), and after that removal.
        assert_eq!(world.store.commits - commits, 3);
        assert_eq!(
            (running_image(&world), failed_output(&world)),
            ("image:1", ("output of image:2", false))
        );
        let kept = world.stored_record("web").errors.failed_update.as_ref().unwrap().output.clone();
        assert_eq!(kept, FailureOutput::Captured("output of image:2".into()));
        let mut world = world.restart_agent(BOOT);
        assert_eq!(failed_output(&world), ("output of image:2", false));
        world.engine.calls.clear();
        world.engine.exiting_images.clear();
        world.advance(6 * MINUTE);
        assert_eq!((running_image(&world), failed_output(&world)), ("image:2", ("", false)));
        assert_eq!(world.call_count("read output"), 0);
    }
}

#[test]
fn failed_or_hanging_output_read_does_not_block_rollback() {
    for new_world in [World::new, World::with_recreate_on_restart] {
        let mut world = make_stable(new_world(), 3_000, 1);
        world.fail_next(FaultPoint::ReadOutput, &[EngineErrorKind::Transient]);
        world.apply(&[&web_manifest(2)]);
        world.advance(3_000);
        assert_eq!(
            (container_images(&world), failed_output(&world)),
            (vec!["image:1"], ("", false))
        );

        let mut world = make_stable(new_world(), 3_000, 1);
        world.faults.hanging_calls.push("read output");
        world.apply(&[&web_manifest(2)]);
        world.engine.calls.clear();
        world.advance(3_000);
        assert_eq!(failed_output(&world), ("", true));
        let is_rolled_back = world.engine.running_count() == 1;
        assert_eq!(
            is_rolled_back, !world.engine.model.behavior.recreate_on_restart,
            "with recreate_on_restart, the rollback should wait for the failed container's removal"
        );
        world.advance(limits::FAILED_OUTPUT_MS - 1);
        assert_eq!(world.call_count("remove"), 0);
        world.advance(1);
        assert_eq!(
            (container_images(&world), failed_output(&world)),
            (vec!["image:1"], ("", false))
        );
        world.release_responses();
        assert_eq!((running_image(&world), failed_output(&world)), ("image:1", ("", false)));
    }
}

#[test]
fn next_agent_reads_output_after_crash_before_removal() {
    let mut world = stable_world(3_000, 1);
    world.faults.hanging_calls.push("read output");
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    let world = world.restart_agent(BOOT);
    assert_eq!(
        (container_images(&world), failed_output(&world)),
        (vec!["image:1"], ("output of image:2", false))
    );
}

#[test]
fn pending_output_is_not_read_after_workload_is_removed() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    // The failed container's output is read only after the rollback has started the old container,
    // so a hanging start call delays the read.
    world.faults.hanging_calls.push("start");
    world.advance(3_000);
    assert_eq!(failed_output(&world), ("", true));
    world.request_action("web", WorkloadAction::Remove);
    world.release_responses();
    world.advance(10 * MINUTE);
    assert_eq!((world.container_count(), world.call_count("read output")), (0, 0));
}
