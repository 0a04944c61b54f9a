//! What a version wrote last that failed is kept, though its container goes.

use super::*;
use crate::domain::last_output::LastOutput;
use crate::limits;

fn output(world: &World) -> (&str, bool) {
    let view = world.view("web");
    (&view.failed_output, view.awaits_output)
}

fn calls(world: &World) -> Vec<&str> {
    let calls = world.engine.calls.iter().map(String::as_str);
    calls.filter(|call| !["list", "inspect", "SIGTERM"].contains(call)).collect()
}

#[test]
fn the_last_lines_of_what_failed_are_kept_with_its_removal() {
    for (make, back) in [
        (World::new as fn() -> World, &["start", "read output", "remove"][..]),
        (World::once, &["read output", "remove", "create image:1", "start"]),
    ] {
        let mut world = proved_in(make(), 3_000, 1);
        world.apply(&[&image(2)]);
        world.engine.calls.clear();
        let commits = world.store.commits;
        world.pass(3_000);
        assert_eq!(calls(&world), back);
        // Before the start, before the removal with what was read, and after it.
        assert_eq!(world.store.commits - commits, 3);
        assert_eq!((runs(&world), output(&world)), ("image:1", ("words of image:2", false)));
        let kept = world.row("web").failed_update.as_ref().unwrap().output.clone();
        assert_eq!(kept, LastOutput::Known("words of image:2".into()));
        let mut world = world.restart_agent(BOOT);
        assert_eq!(output(&world), ("words of image:2", false));
        world.engine.calls.clear();
        world.engine.mortal_images.clear();
        world.pass(6 * MINUTE);
        assert_eq!((runs(&world), output(&world)), ("image:2", ("", false)));
        assert_eq!(world.count("read output"), 0);
    }
}

#[test]
fn what_cannot_be_read_holds_nothing_up() {
    for make in [World::new, World::once] {
        let mut world = proved_in(make(), 3_000, 1);
        world.fail_next("output", &[FaultKind::Trouble]);
        world.apply(&[&image(2)]);
        world.pass(3_000);
        assert_eq!((images(&world), output(&world)), (vec!["image:1"], ("", false)));

        let mut world = proved_in(make(), 3_000, 1);
        world.unanswered.push("read output");
        world.apply(&[&image(2)]);
        world.engine.calls.clear();
        world.pass(3_000);
        assert_eq!(output(&world), ("", true));
        let is_back = world.engine.running() == 1;
        assert_eq!(
            is_back, !world.engine.model.behavior.runs_once,
            "one that runs once makes room first"
        );
        world.pass(limits::FAILED_OUTPUT_MS - 1);
        assert_eq!(world.count("remove"), 0);
        world.pass(1);
        assert_eq!((images(&world), output(&world)), (vec!["image:1"], ("", false)));
        world.answer_late();
        assert_eq!((runs(&world), output(&world)), ("image:1", ("", false)));
    }
}

#[test]
fn an_agent_that_dies_before_the_removal_leaves_the_reading_to_the_next_one() {
    let mut world = proved(3_000, 1);
    world.unanswered.push("read output");
    world.apply(&[&image(2)]);
    world.pass(3_000);
    let world = world.restart_agent(BOOT);
    assert_eq!((images(&world), output(&world)), (vec!["image:1"], ("words of image:2", false)));
}

#[test]
fn nobody_reads_what_is_not_asked_for_any_more() {
    for verb in [Verb::Remove, Verb::Rebuild] {
        let mut world = proved(3_000, 1);
        world.fail_next("remove", &[FaultKind::Trouble]);
        world.apply(&[&image(1)]);
        world.verb("web", verb);
        world.pass(10 * MINUTE);
        assert_eq!(world.count("read output"), 0);
    }
}
