//! Tests `stopAfterDisconnect`: a workload that runs only while its node renews its heartbeat lease.

use super::*;
use crate::domain::cluster::assignment::HeartbeatLease;
use crate::domain::record::Desired;
use crate::domain::status::LeaseProblem;
use crate::limits::{CLUSTER_LEASE_GRACE_MS, START_COMMIT_WAIT_MS};

const LIMIT_MS: u64 = 60_000;
const TTL_MS: u64 = 30_000;

fn lease_from(sent_ms: u64) -> HeartbeatLease {
    HeartbeatLease { renewed_at: BootInstant(sent_ms), expires_at: BootInstant(sent_ms + TTL_MS) }
}

impl Cluster {
    /// Sends the assignments under a new heartbeat lease.
    fn connect(&mut self, world: &mut World) {
        self.0.lease = lease_from(world.now);
        self.send(world);
    }
}

impl World {
    /// Lets `seconds` pass with a keep-alive every 10 seconds.
    fn stay_connected(&mut self, seconds: u64) {
        for _ in 0..seconds / 10 {
            self.advance(10_000);
            self.feed(Event::HeartbeatRenewed(lease_from(self.now)));
        }
    }

    #[track_caller]
    fn assert_waits(&self, problem: LeaseProblem) {
        let status = self.status_of("db");
        assert_eq!(status.reason, StatusReason::Blocked(Blocker::Cluster(problem)));
        assert_eq!(status.state, State::PendingWaitingToStart);
    }
}

/// Returns a node that has just renewed its lease and runs `db` with `stopAfterDisconnect`.
fn connected(mut world: World) -> (World, Cluster) {
    world.cluster_identifier = Some("store".to_owned());
    let mut cluster = Cluster::new("a");
    cluster.assign(&plain("db")).edit("db", |it| it.stop_after_disconnect = Some(Millis(LIMIT_MS)));
    cluster.connect(&mut world);
    world.stay_connected(120);
    assert_eq!((world.state("db"), world.call_count("start")), (State::RunningOk, 1));
    (world, cluster)
}

#[test]
fn stops_on_time_without_a_failure_and_starts_again_after_reconnecting() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let (mut world, mut cluster) = connected(world);
        let commits = world.store.commits;
        world.stay_connected(120);
        assert_eq!(world.store.commits, commits, "a keep-alive wrote to the disk");
        let sent_ms = world.now;
        world.advance(2_000);
        world.feed(Event::HeartbeatRenewed(lease_from(sent_ms)));
        world.advance(LIMIT_MS - 2_001);
        assert_eq!(world.running_count(), 1);
        world.advance(1);
        assert_eq!(world.running_count(), 0);
        world.advance(600_000);
        world.assert_waits(LeaseProblem::Disconnected);
        assert_eq!(world.stored_record("db").desired, Desired::Running);

        cluster.connect(&mut world);
        let status = world.status_of("db");
        assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
        assert!(status.failures.last_error.is_empty());
    }
}

#[test]
fn nothing_delays_the_stop() {
    let obstacles: [fn(&mut World, &mut Cluster); 5] = [
        |world, _| world.quiesce(600_000),
        |world, _| world.store.fails = true,
        |world, _| world.faults.store_hangs = true,
        // A dependent job blocks both an update and a removal.
        |world, cluster| cluster.assign(&with_image("db", "image:2")).connect(world),
        |world, cluster| cluster.remove("db", Deletion::default()).connect(world),
    ];
    for (index, obstacle) in obstacles.into_iter().enumerate() {
        let (mut world, mut cluster) = connected(World::new());
        let mut job = (*dependent("job", "db")).clone();
        job.spec.restart.policy = RestartPolicy::Never;
        cluster.assign(&Arc::new(job)).connect(&mut world);
        world.engine.ignores_sigterm.push("db");
        obstacle(&mut world, &mut cluster);
        world.advance(LIMIT_MS - 1);
        assert_eq!(world.running_count(), 2, "obstacle {index}");
        let grace = plain("db").spec.stop.grace;
        let delay = world.reconciler.cx.env.timing.retry.0.max(START_COMMIT_WAIT_MS);
        world.advance(1 + delay + grace.0);
        assert_eq!((world.running_count(), world.state("job")), (1, State::RunningOk), "{index}");
    }
}

#[test]
fn pre_stop_hooks_share_the_stop_grace_period() {
    let (mut world, mut cluster) = connected(World::new());
    let mut db = (*plain("db")).clone();
    hooks::add_hook(&mut db.spec, crate::domain::spec::HookPhase::PreStop, "slow");
    let grace = db.spec.stop.grace.0;
    cluster.assign(&Arc::new(db)).connect(&mut world);
    world.engine.ignores_sigterm.push("db");
    world.advance(LIMIT_MS);
    assert_eq!(world.hook_runs.len(), 1);
    world.advance(grace / 2);
    assert_eq!((world.call_count("SIGTERM"), world.running_count()), (1, 1));
    world.advance(grace / 2);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn shutdown_cannot_lengthen_the_stop_grace_period() {
    let (mut world, _) = connected(World::new());
    let grace = plain("db").spec.stop.grace;
    world.engine.ignores_sigterm.push("db");
    world.feed(Event::Drain(Some(Millis(10 * grace.0))));
    world.advance(grace.0 - 1);
    assert_eq!(world.running_count(), 1);
    world.advance(1);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn stop_does_not_fail_an_update_that_is_being_verified() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let (mut world, mut cluster) = connected(world);
        world.reconciler.cx.env.timing.stable = Millis(2 * LIMIT_MS);
        world.engine.ignores_sigterm.push("db");
        cluster.assign(&with_image("db", "image:2")).connect(&mut world);
        world.advance(LIMIT_MS);
        let reason = StatusReason::Stopping { cause: StopCause::Disconnect, killed: false };
        assert_eq!(world.status_of("db").reason, reason);
        world.advance(600_000);
        assert_eq!(world.running_count(), 0);

        cluster.connect(&mut world);
        assert_eq!(world.status_of("db").rollout.phase, RolloutPhase::Verifying);
        world.stay_connected(130);
        assert_eq!(world.status_of("db").rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn does_not_start_once_the_lease_may_have_expired() {
    let (mut world, mut cluster) = connected(World::new());
    world.advance(TTL_MS);
    world.exit("db", 1);
    world.assert_waits(LeaseProblem::Disconnected);
    world.request_action("db", WorkloadAction::Start);
    world.cut_power();
    world.start_agent();
    world.connect_engine();
    world.advance(600_000);
    world.assert_waits(LeaseProblem::Disconnected);
    assert_eq!(world.call_count("start"), 1);
    cluster.connect(&mut world);
    assert_eq!(world.state("db"), State::RunningOk);
}

#[test]
fn update_keeps_the_old_container_while_the_new_one_may_not_start() {
    let (mut world, mut cluster) = connected(World::new());
    world.quiesce(TTL_MS);
    cluster.assign(&with_image("db", "image:2")).connect(&mut world);
    world.advance(TTL_MS + 1_000);
    let step = UpdateStep::Blocked(Blocker::Cluster(LeaseProblem::Disconnected));
    assert_eq!(world.status_of("db").reason, StatusReason::Updating(2, step));
    assert_eq!((world.running_count(), world.call_count("start")), (1, 0));
}

#[test]
fn failing_start_is_not_reported_as_retried_while_the_lease_holds_it_back() {
    let (mut world, _) = connected(World::new());
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Timeout; 100]);
    world.exit("db", 1);
    world.stay_connected(120);
    assert_reason!(world.status_of("db"), StatusReason::EngineCallFailing(_));
    world.advance(600_000);
    world.assert_waits(LeaseProblem::Disconnected);
}

#[test]
fn lease_does_not_count_with_ignored_assignments_or_an_uncommitted_tombstone() {
    let (mut world, mut cluster) = connected(World::new());
    let mut foreign = Cluster::new("b");
    foreign.assign(&plain("db")).connect(&mut world);
    world.stay_connected(LIMIT_MS / 1_000);
    world.assert_waits(LeaseProblem::StoreChanged);

    world.store.fails = true;
    cluster.remove("db", Deletion::default()).connect(&mut world);
    world.stay_connected(60);
    world.assert_waits(LeaseProblem::Unassigned);
    assert_eq!(world.call_count("start"), 1);
}

#[test]
fn restarted_agent_has_a_short_grace_to_regain_the_lease() {
    let (mut world, mut cluster) = connected(World::new());
    world.crash_and_restart();
    world.advance(CLUSTER_LEASE_GRACE_MS - 1);
    cluster.connect(&mut world);
    world.stay_connected(60);
    assert_eq!((world.running_count(), world.call_count("start")), (1, 1));
    world.crash_and_restart();
    world.advance(CLUSTER_LEASE_GRACE_MS);
    world.assert_waits(LeaseProblem::Disconnected);
}

#[test]
fn restarted_agent_does_not_grant_a_second_stop_grace_period() {
    let (mut world, _) = connected(World::new());
    world.engine.ignores_sigterm.push("db");
    world.advance(LIMIT_MS + 1);
    assert_eq!(world.running_count(), 1);
    world.crash_and_restart();
    world.advance(CLUSTER_LEASE_GRACE_MS);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn node_without_a_cluster_store_runs_the_workload_only_after_leaving() {
    let (mut world, _) = connected(World::new());
    world.cluster_identifier = None;
    world.crash_and_restart();
    world.advance(CLUSTER_LEASE_GRACE_MS);
    world.assert_waits(LeaseProblem::NotConfigured);
    let response = world.send_request(Request::LeaveCluster);
    assert!(matches!(response, Response::Done(text) if text.contains(&key("db").to_string())));
    world.advance(600_000);
    assert_eq!(world.state("db"), State::RunningOk);
}

#[test]
fn setting_is_added_and_removed_without_a_restart() {
    let (mut world, mut cluster) = node_with(&[&plain("db")]);
    world.advance(600_000);
    cluster.edit("db", |it| it.stop_after_disconnect = Some(Millis(LIMIT_MS))).connect(&mut world);
    world.advance(LIMIT_MS - 1);
    cluster.edit("db", |it| it.stop_after_disconnect = None).send(&mut world);
    world.advance(600_000);
    assert_eq!((world.running_count(), world.call_count("start")), (1, 1));
}
