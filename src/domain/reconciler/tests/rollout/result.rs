//! Tests the result that clients read while they wait for a deploy.

use super::*;
use crate::domain::deploy_result::DeployReason::{
    self, ContainerFailed, Pending, Ready, RolledBack, Verifying, WaitingForUptime,
};
use crate::domain::deploy_result::{DeployResult, deploy_result};
use crate::domain::spec::{Condition, Dependency};
use crate::domain::status::NodeStatus;

const UPTIME: u64 = limits::DEPLOY_MIN_RUNNING_MS;

fn result(world: &World) -> DeployResult {
    let node = NodeStatus { engine_up: true, ..Default::default() };
    deploy_result(world.status_of("web"), [], &node, BootInstant(world.now))
}

fn reason_after(world: &mut World, ms: u64) -> DeployReason {
    world.advance(ms);
    result(world).reason
}

#[test]
fn first_deploy_is_ready_after_the_minimum_uptime_without_a_restart() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    assert_eq!(reason_after(&mut world, UPTIME - 1), WaitingForUptime);
    world.request_action("web", WorkloadAction::Restart);
    assert_eq!(reason_after(&mut world, UPTIME - 1), WaitingForUptime);
    assert_eq!(reason_after(&mut world, 1), Ready);
}

#[test]
fn change_that_keeps_the_container_needs_the_minimum_uptime_again() {
    let mut world = stable_world(0, 0);
    world.apply(&[&workload("web", |spec| spec.resources.memory_bytes = Some(64 << 20))]);
    assert_eq!(world.call_count("start"), 0);
    assert_eq!(reason_after(&mut world, UPTIME - 1), WaitingForUptime);
    assert_eq!(reason_after(&mut world, 1), Ready);
}

#[test]
fn result_of_an_update_survives_agent_restarts() {
    let rolled_back = RolledBack.because("exited with code 1");
    for (exit_ms, expected) in [(20_000, rolled_back), (MINUTE, Ready.because(""))] {
        let mut world = stable_world(exit_ms, 1);
        world.apply(&[&web_manifest(2)]);
        assert_eq!(reason_after(&mut world, 10_000), Verifying);
        world.crash_and_restart();
        assert_eq!(result(&world).reason, Verifying);
        world.advance(30_000);
        assert_eq!(result(&world), expected);
        world.crash_and_restart();
        assert_eq!(result(&world), expected);
    }
}

/// A client's first poll must not see the failure that its request has just addressed.
#[test]
fn new_generation_or_retry_clears_a_failure_at_once() {
    let failed_job = || {
        let mut world = World::new();
        world.apply(&[&job_manifest(1)]);
        world.exit("web", 3);
        assert_eq!(result(&world), ContainerFailed.because("exited with code 3"));
        world
    };
    let failed_update = || {
        let mut world = stable_world(1_000, 1);
        world.apply(&[&web_manifest(2)]);
        assert_eq!(reason_after(&mut world, 2_000), RolledBack);
        world
    };
    for (mut world, manifest, start) in [
        (failed_job(), job_manifest(2), false),
        (failed_job(), job_manifest(1), true),
        (failed_update(), web_manifest(3), false),
        (failed_update(), web_manifest(2), true),
    ] {
        let Request::Apply(mut apply) = world.build_apply(&[&manifest]) else { unreachable!() };
        apply.start = start;
        // Every engine call hangs, so the status stays as it was when the request was answered.
        world.faults.hanging_calls.push("");
        world.send_request(Request::Apply(apply));
        assert_eq!(result(&world).reason, Pending, "{} {start}", manifest.spec.image);
    }
}

#[test]
fn old_failure_does_not_fail_a_generation_that_waits_for_a_dependency() {
    let mut world = World::new();
    world.apply(&[&job_manifest(1)]);
    world.exit("web", 3);
    let migration = workload("migration", |spec| spec.restart.policy = RestartPolicy::Never);
    let mut fixed = WorkloadManifest::clone(&job_manifest(2));
    let condition = Condition::Succeeded;
    let dependency = Dependency::new(condition);
    fixed.spec.depends_on.insert(migration.key.clone(), dependency);
    // The removal of the old container hangs, so its exit stays the workload's state.
    world.faults.hanging_calls.push("");
    let apply = world.build_apply(&[&migration, &Arc::new(fixed)]);
    world.send_request(apply);
    assert_eq!(world.status_of("web").state, State::FailedExecFailed);
    assert_eq!(result(&world).reason, Pending);
}
