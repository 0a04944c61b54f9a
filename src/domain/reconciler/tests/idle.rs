//! Tests that an idle reconciler does no work, by counting its effects over a simulated hour.

use super::*;
use crate::domain::protocol::Effect;
use crate::domain::time::Now;
use crate::limits::FULL_COMPARE_MS;

const MINUTE: u64 = 60_000;

/// The activity of the reconciler during an idle period.
#[derive(Default)]
struct IdleActivity {
    /// The number of times the reconciler woke up for a deadline.
    wakeups: u64,
    list_calls: u64,
    /// All effects that the reconciler emitted while idle, other than container list calls.
    effects: Vec<Effect>,
}

/// Advances the clock by `ms`, firing only the reconciler's deadlines and responding only to its
/// container list calls. Returns what the reconciler did.
fn run_idle(world: &mut World, ms: u64) -> IdleActivity {
    let mut activity = IdleActivity::default();
    let end = world.now + ms;
    while let Some(next) = world.reconciler.next_deadline().filter(|next| next.0 <= end) {
        world.now = next.0;
        let now = Now { instant: next, wall_ms: next.0 };
        activity.wakeups += 1;
        let mut effects = world.reconciler.step(now, Event::Deadline);
        while !effects.is_empty() {
            let mut responses = Vec::new();
            for effect in effects {
                match effect {
                    Effect::List(id) => {
                        activity.list_calls += 1;
                        responses.push(Event::ListDone(id, world.engine.list(world.now)));
                    }
                    other => activity.effects.push(other),
                }
            }
            let steps = responses.into_iter().map(|event| world.reconciler.step(now, event));
            effects = steps.flatten().collect();
        }
    }
    world.now = end;
    activity
}

/// Returns a converged test world with 50 running workloads, one succeeded job, one failed job and
/// one stopped workload.
fn converged_world() -> World {
    let mut world = World::new();
    let running: Vec<_> = (0..50).map(|n| workload(&format!("w{n:02}"), |_| {})).collect();
    world.apply(&running.iter().collect::<Vec<_>>());
    let job = workload_with_policy("job", RestartPolicy::OnFailure);
    let failed = workload_with_policy("failed", RestartPolicy::Never);
    world.apply(&[&job, &failed, &workload("stopped", |_| {})]);
    world.exit("job", 0);
    world.exit("failed", 1);
    world.request_action("stopped", WorkloadAction::Stop);
    assert_eq!(world.state("job"), State::SucceededOk);
    assert_eq!(world.state("failed"), State::FailedExecFailed);
    assert_eq!(world.state("stopped"), State::StoppedOk);
    world.advance(2 * MINUTE);
    assert_eq!(world.running_count(), 50);
    world
}

#[test]
fn idle_hour_makes_60_list_calls_and_nothing_else() {
    let mut world = converged_world();
    let activity = run_idle(&mut world, 60 * MINUTE);
    assert_eq!((activity.wakeups, activity.list_calls), (60, 60));
    assert!(activity.effects.is_empty(), "{:?}", activity.effects);
    assert_eq!(world.reconciler.flush_all(), [], "no writes should be pending");
}

/// The engine keeps reporting a container as running although its process is gone. This must cause
/// no extra work, before or after an agent restart.
#[test]
fn stays_idle_with_lost_process() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("gone", RestartPolicy::Never)]);
    world.advance(2 * MINUTE);
    let id = world.container_id("gone");
    world.feed(Event::ProcessGone(id, 1));
    world.advance(MINUTE);
    for _ in 0..2 {
        assert_eq!(world.state("gone"), State::FailedLost);
        let activity = run_idle(&mut world, 60 * MINUTE);
        assert_eq!((activity.wakeups, activity.list_calls), (60, 60));
        assert!(activity.effects.is_empty(), "{:?}", activity.effects);
        world = world.restart_agent(BOOT);
        world.advance(MINUTE);
    }
}

/// A restarted agent, which knows only what the previous one persisted, must also do nothing but
/// list containers.
#[test]
fn stays_idle_after_agent_restart() {
    let mut world = converged_world().restart_agent(BOOT);
    // Running containers that match their records are not inspected. Each exited container is
    // inspected once to learn how it exited.
    assert_eq!(world.engine.calls, ["list", "inspect", "inspect", "inspect"]);
    world.advance(MINUTE);
    let activity = run_idle(&mut world, 60 * MINUTE);
    assert_eq!((activity.wakeups, activity.list_calls), (60, 60));
    assert!(activity.effects.is_empty(), "{:?}", activity.effects);
}

/// A container change that produces no engine event is detected by the next periodic comparison of
/// the container list with the desired state.
#[test]
fn change_without_event_is_detected_within_a_minute() {
    let mut world = converged_world();
    let id = world.container_id("w07");
    run_idle(&mut world, FULL_COMPARE_MS / 2);
    world.engine.find_mut(id.as_str()).state = ContainerState::Exited;
    world.advance(FULL_COMPARE_MS);
    assert_eq!((world.state("w07"), world.running_count()), (State::RunningOk, 50));
}
