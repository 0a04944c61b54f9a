//! Tests when `postStart` and `preStop` hooks run, and what follows from their outcomes.

use super::*;
use crate::domain::protocol::{HookOutcome, HookRun};
use crate::domain::spec::HookPhase::{self, PostStart, PreStop};
use crate::domain::spec::{Condition, Hook, Hooks};
use crate::limits::{
    ENGINE_STATE_LAG_MS, MAX_HOOK_INTERRUPTIONS, POST_START_TIMEOUT_MS, PRE_STOP_TIMEOUT_MS,
    STOP_GRACE_MS,
};

const MINUTE: u64 = 60_000;

/// Adds a hook that runs `program`.
pub(super) fn add_hook(spec: &mut Spec, phase: HookPhase, program: &str) {
    let Hooks { post_start, pre_stop, .. } = &mut **spec.hooks.get_or_insert_default();
    let hooks = if phase == PostStart { post_start } else { pre_stop };
    hooks.push(Hook { command: vec![program.to_owned()], ..Hook::default() });
}

fn web(phase: HookPhase, program: &str, image: &str) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.image = image.to_owned();
        add_hook(spec, phase, program);
    })
}

fn worlds_with(manifest: &Arc<WorkloadManifest>) -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.apply(&[manifest]);
        world
    })
}

pub(super) fn failure() -> HookOutcome {
    HookOutcome::Failed("broken".into())
}

impl World {
    /// Ends the only run of hooks, and returns the program of its first hook.
    #[track_caller]
    pub(super) fn end_hooks(&mut self, outcome: HookOutcome) -> String {
        assert_eq!(self.hook_runs.len(), 1);
        let HookRun { id, uid, manifest, phase, .. } = self.hook_runs.remove(0);
        self.feed(Event::HooksDone(uid, id, outcome));
        manifest.spec.hooks_of(phase)[0].command[0].clone()
    }
}

#[test]
fn workload_is_not_ready_until_post_start_succeeds_after_each_start() {
    for mut world in worlds_with(&web(PostStart, "init", "image:1")) {
        for _ in 0..2 {
            world.advance(MINUTE);
            let status = world.status_of("web");
            assert_eq!(status.reason, StatusReason::PostStartHooks);
            assert!(!Condition::Started.is_met_by(Some(status)));
            world.end_hooks(HookOutcome::Succeeded);
            assert!(Condition::Running.is_met_by(Some(world.status_of("web"))));
            assert!(world.hook_runs.is_empty());
            world.exit("web", 1);
        }
    }
}

#[test]
fn failed_or_slow_post_start_stops_the_container_and_the_restart_policy_applies() {
    for policy in [RestartPolicy::OnFailure, RestartPolicy::Never] {
        let manifest = workload("web", |spec| {
            spec.restart.policy = policy;
            add_hook(spec, PostStart, "init");
        });
        for (index, mut world) in worlds_with(&manifest).into_iter().enumerate() {
            match index {
                0 => drop(world.end_hooks(failure())),
                _ => world.advance(POST_START_TIMEOUT_MS),
            }
            assert!(world.hook_runs.is_empty());
            assert_reason!(world.status_of("web"), StatusReason::PostStartFailed(_));
            world.advance(ENGINE_STATE_LAG_MS);
            let status = world.status_of("web");
            assert!(status.container.last_exit.as_ref().unwrap().post_start_failed);
            assert!(!Condition::Started.is_met_by(Some(status)));
            assert_eq!((world.running_count(), status.failures.message.is_empty()), (0, false));
            world.advance(MINUTE);
            assert_eq!(world.hook_runs.len(), usize::from(policy == RestartPolicy::OnFailure));
        }
    }
}

#[test]
fn update_is_verified_only_after_post_start_and_rolls_back_if_it_fails() {
    for mut world in worlds_with(&web(PostStart, "old", "image:1")) {
        world.end_hooks(HookOutcome::Succeeded);
        world.advance(MINUTE);
        world.apply(&[&web(PostStart, "new", "image:1")]);
        world.advance(2 * MINUTE);
        assert_eq!(world.end_hooks(failure()), "new");
        world.advance(ENGINE_STATE_LAG_MS);
        assert_eq!(world.end_hooks(HookOutcome::Succeeded), "old");
        let status = world.status_of("web");
        assert_eq!(status.state, State::RunningOk);
        assert_eq!(status.rollout.failed_update, Some((2, "broken".into())));
    }
}

#[test]
fn new_agent_repeats_post_start_only_if_it_had_not_ended() {
    for mut world in worlds_with(&web(PostStart, "init", "image:1")) {
        world.advance(MINUTE);
        world.crash_and_restart();
        world.end_hooks(HookOutcome::Succeeded);
        world.advance(1_000);
        world.crash_and_restart();
        assert_eq!((world.state("web"), world.hook_runs.len()), (State::RunningOk, 0));
        assert_eq!(world.call_count("start"), 1);
    }
}

#[test]
fn interrupted_post_start_is_repeated_a_few_times() {
    let [mut world, _] = worlds_with(&web(PostStart, "init", "image:1"));
    for _ in 0..MAX_HOOK_INTERRUPTIONS {
        world.advance(MINUTE);
        assert_eq!(world.status_of("web").reason, StatusReason::PostStartHooks);
        world.end_hooks(HookOutcome::Interrupted("lost".into()));
        assert!(world.hook_runs.is_empty());
    }
    assert_reason!(world.status_of("web"), StatusReason::PostStartFailed(_));
}

#[test]
fn exit_or_stop_during_post_start_is_not_a_hook_failure() {
    let [mut world, _] = worlds_with(&web(PostStart, "init", "image:1"));
    world.end_hooks(failure());
    world.exit("web", 3);
    world.advance(ENGINE_STATE_LAG_MS);
    let exit = world.status_of("web").container.last_exit.clone().unwrap();
    assert_eq!((exit.code(), exit.post_start_failed), (Some(3), false));
    world.advance(MINUTE);
    assert_eq!(world.hook_runs.len(), 1);
    world.request_action("web", WorkloadAction::Stop);
    assert_eq!((world.state("web"), world.hook_runs.len()), (State::StoppedOk, 0));
}

#[test]
fn pre_stop_of_the_running_revision_precedes_every_stop_even_if_it_fails() {
    let stops: [fn(&mut World); 5] = [
        |world| _ = world.request_action("web", WorkloadAction::Stop),
        |world| _ = world.request_action("web", WorkloadAction::Restart),
        |world| _ = world.request_action("web", WorkloadAction::Remove),
        |world| drop(world.apply(&[&web(PreStop, "new", "image:2")])),
        |world| world.drain(),
    ];
    for (index, stop) in stops.into_iter().enumerate() {
        for mut world in worlds_with(&web(PreStop, "old", "image:1")) {
            world.advance(MINUTE);
            stop(&mut world);
            world.advance(PRE_STOP_TIMEOUT_MS - 1);
            assert_eq!(world.status_of("web").reason, StatusReason::PreStopHooks, "{index}");
            assert_eq!(world.call_count("SIG"), 0, "{index}");
            assert_eq!(world.end_hooks(failure()), "old");
            assert_eq!((world.call_count("SIGTERM"), world.hook_runs.len()), (1, 0), "{index}");
            assert!(world.workload_statuses.values().all(|it| it.failures.message.is_empty()));
        }
    }
}

#[test]
fn pre_stop_runs_when_a_release_rolls_a_running_container_back() {
    let [mut world, _] = worlds_with(&web(PreStop, "old", "image:1"));
    world.apply(&[&releases::member("api:1")]);
    world.advance(MINUTE);
    let members = [&web(PreStop, "new", "image:2"), &releases::member("api:2")];
    let Request::Apply(apply) = world.build_apply(&members) else { unreachable!() };
    world.send_request(Request::Apply(Apply { atomic: true, ..apply }));
    assert_eq!(world.end_hooks(HookOutcome::Succeeded), "old");
    world.exit("api", 1);
    assert_eq!(world.end_hooks(HookOutcome::Succeeded), "new");
    assert_eq!(releases::running(&world), "api:1 image:1");
}

#[test]
fn slow_pre_stop_is_canceled_and_leaves_the_whole_grace_period() {
    for (drain, timeout, grace) in
        [(None, PRE_STOP_TIMEOUT_MS, STOP_GRACE_MS), (Some(Millis(2_000)), 2_000, 2_000)]
    {
        let [mut world, _] = worlds_with(&web(PreStop, "slow", "image:1"));
        world.engine.ignores_sigterm.push("web");
        world.feed(Event::Drain(drain));
        world.advance(timeout);
        assert_eq!((world.call_count("SIGTERM"), world.hook_runs.len()), (1, 0));
        assert!(!world.status_of("web").failures.last_error.is_empty());
        world.advance(grace - 1);
        assert_eq!(world.running_count(), 1);
        world.advance(1);
        assert_eq!(world.running_count(), 0);
    }
}

#[test]
fn pre_stop_waits_for_the_store_and_is_repeated_by_a_new_agent() {
    let [mut world, _] = worlds_with(&web(PreStop, "quit", "image:1"));
    world.advance(MINUTE);
    world.faults.store_hangs = true;
    world.drain();
    assert!(world.hook_runs.is_empty());

    let mut world = world.restart_agent(BOOT);
    world.request_action("web", WorkloadAction::Restart);
    world.crash_and_restart();
    assert_eq!(world.hook_runs.len(), 1);
    // The hook ends the container.
    world.exit("web", 1);
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
    assert_eq!((world.call_count("SIG"), world.hook_runs.len()), (0, 0));
}
