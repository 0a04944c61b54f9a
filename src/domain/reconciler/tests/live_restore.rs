//! Tests engines whose containers survive an engine restart (live restore). On these engines, a
//! container exit during an engine outage follows the restart policy and is not blamed on the
//! outage.

use super::engine::kill_engine;
use super::*;
use crate::domain::runtime::Capabilities;

fn unreachable_error() -> EngineError {
    EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused")
}

fn connect_live_restore_engine(world: &mut World) {
    let capabilities = Capabilities { live_restore: true, ..Capabilities::default() };
    world.engine.is_unreachable = false;
    world.feed(Event::StreamUp(EngineInfo { capabilities, ..EngineInfo::default() }));
}

fn running_world() -> World {
    let mut world = World::new();
    connect_live_restore_engine(&mut world);
    world.apply(&[
        &workload_with_policy("always", RestartPolicy::Always),
        &workload_with_policy("on-failure", RestartPolicy::OnFailure),
        &workload_with_policy("never", RestartPolicy::Never),
        &workload_with_policy("job", RestartPolicy::OnFailure),
    ]);
    world.advance(40_000);
    world
}

fn mark_exited(world: &mut World, name: &str, code: i32) {
    let container = world.engine.find_mut(world.container_id(name).clone().as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, code);
}

fn mark_all_exited(world: &mut World) {
    for (name, code) in [("always", 1), ("on-failure", 1), ("never", 1), ("job", 0)] {
        mark_exited(world, name, code);
    }
}

fn assert_exits_follow_policy(world: &World) {
    assert_eq!(world.state("never"), State::FailedExecFailed);
    assert_eq!(world.state("job"), State::SucceededOk);
    for name in ["always", "on-failure"] {
        assert_eq!(world.state(name), State::RunningOk, "{name}");
        assert_eq!(world.status_of(name).failures.restart_count, 1, "{name}");
        assert_eq!(
            world.status_of(name).failures.last_error,
            "exitCode=1 oomKilled=false",
            "{name}"
        );
    }
}

#[test]
fn exit_during_engine_outage_follows_restart_policy() {
    let mut world = running_world();
    world.engine.is_unreachable = true;
    world.feed(Event::StreamDown(unreachable_error()));
    mark_all_exited(&mut world);
    world.advance(20_000);
    connect_live_restore_engine(&mut world);
    world.advance(1_000);
    assert_exits_follow_policy(&world);
}

/// An agent that starts during an engine outage does not know yet whether the engine's containers
/// survive engine restarts.
#[test]
fn exit_during_outage_at_agent_start_follows_restart_policy() {
    let mut world = running_world();
    world.engine.is_unreachable = true;
    mark_all_exited(&mut world);
    let mut world = world.restart_agent(BOOT);
    world.feed(Event::StreamDown(unreachable_error()));
    world.advance(20_000);
    connect_live_restore_engine(&mut world);
    world.advance(1_000);
    assert_exits_follow_policy(&world);
}

/// A reboot stops all containers, even on an engine whose containers survive engine restarts.
#[test]
fn exit_across_reboot_is_still_an_interruption() {
    let mut world = running_world();
    kill_engine(&mut world);
    let mut world = world.restart_agent("another boot");
    connect_live_restore_engine(&mut world);
    world.advance(1_000);
    for name in ["always", "on-failure", "never", "job"] {
        assert_eq!(world.state(name), State::RunningOk, "{name}");
        assert_eq!(world.status_of(name).failures.restart_count, 0, "{name}");
    }
}
