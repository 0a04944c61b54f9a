//! Tests pausing reconciliation (quiesce). During the pause, the agent persists requests and
//! observes containers, but changes nothing on the engine. The pause ends when it expires, the user
//! resumes reconciliation or the device reboots.

use super::directory::valid_file;
use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::record::Desired;
use crate::domain::status::JournalCounts;
use crate::limits;

const MINUTE: u64 = 60_000;

impl World {
    /// Pauses reconciliation for `ms` milliseconds and clears the log of engine calls.
    pub(super) fn quiesce(&mut self, ms: u64) {
        match self.send_request(Request::Quiesce(Millis(ms))) {
            Response::Done(_) => self.engine.calls.clear(),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn resume(&mut self) -> String {
        match self.send_request(Request::Resume) {
            Response::Done(text) => text,
            other => panic!("{other:?}"),
        }
    }

    fn is_quiesced(&self) -> bool {
        self.status.quiesced.is_some()
    }

    /// Asserts that the engine has received only list and inspect calls.
    fn assert_only_read_calls(&self) {
        let is_mutating = |call: &&String| !matches!(call.as_str(), "list" | "inspect");
        assert_eq!(
            self.engine.calls.iter().filter(is_mutating).count(),
            0,
            "{:?}",
            self.engine.calls
        );
    }
}

fn with_image(name: &str, image: &str) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.image = image.to_owned())
}

/// Returns a test world with three running workloads, `a`, `b` and `c`, and reconciliation paused.
fn quiesced_world() -> World {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {}), &workload("b", |_| {}), &workload("c", |_| {})]);
    world.advance(MINUTE);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world
}

#[test]
fn crash_while_quiesced_is_restarted_and_counted_on_resume() {
    let mut world = quiesced_world();
    world.exit("a", 1);
    world.advance(5 * MINUTE);
    assert_eq!(world.engine.calls, ["inspect", "list", "list", "list", "list", "list"]);
    let status = world.status_of("a");
    assert!(status.waits.awaits_resume, "{status:?}");
    assert_eq!((status.state, status.container.exit_code), (State::PendingStarting, Some(1)));
    assert_eq!(status.failures.restart_count, 0);
    assert!(!world.status_of("b").waits.awaits_resume);
    world.resume();
    assert_eq!(
        (world.state("a"), world.status_of("a").failures.restart_count),
        (State::RunningOk, 1)
    );
    assert!(!world.status_of("a").waits.awaits_resume);
    assert_eq!(world.call_count("list"), 6, "resuming should trigger a full compare");
}

#[test]
fn requests_while_quiesced_are_persisted_and_run_on_resume() {
    let mut world = quiesced_world();
    world.apply(&[&with_image("a", "image:2"), &workload("d", |_| {})]);
    let tasks = [
        world.request_action("b", WorkloadAction::Stop),
        world.request_action("c", WorkloadAction::Remove),
    ];
    world.advance(MINUTE);
    world.assert_only_read_calls();
    assert_eq!((world.stored_record("a").generation, world.stored_record("d").generation), (2, 1));
    assert_eq!(world.stored_record("b").desired, Desired::Stopped);
    assert_eq!(world.stored_record("c").desired, Desired::Deleted);
    assert_eq!(tasks.map(|task| world.task_state(task)), [TaskState::Pending; 2]);
    for name in ["a", "b", "c", "d"] {
        assert!(world.status_of(name).waits.awaits_resume, "{name}");
    }
    assert_eq!(world.running_count(), 3);
    world.resume();
    world.advance(MINUTE);
    assert_eq!(tasks.map(|task| world.task_state(task)), [TaskState::Done; 2]);
    assert_eq!((world.state("a"), world.state("b")), (State::RunningOk, State::StoppedOk));
    assert_eq!((world.status_of("a").observed_generation, world.state("d")), (2, State::RunningOk));
    assert_eq!(world.workload_statuses.len(), 3);
}

#[test]
fn already_satisfied_request_completes_while_quiesced() {
    let mut world = quiesced_world();
    let task = world.request_action("a", WorkloadAction::Start);
    assert_eq!(world.task_state(task), TaskState::Done);
    world.assert_only_read_calls();
}

#[test]
fn signal_request_is_rejected_while_quiesced() {
    let mut world = quiesced_world();
    let uid = world.status_of("a").uid.clone();
    match world.send_request(Request::Action(WorkloadAction::Kill("SIGHUP".to_owned()), uid)) {
        Response::Rejected(Rejection::Conflict(text)) => {
            assert!(text.starts_with("reconciliation is paused for another 900 s"), "{text}");
        }
        other => panic!("{other:?}"),
    }
    world.assert_only_read_calls();
}

#[test]
fn quiesce_expires_with_one_full_compare() {
    let mut world = quiesced_world();
    world.apply(&[&with_image("a", "image:2")]);
    world.advance(limits::DEFAULT_QUIESCE_MS - 1);
    world.assert_only_read_calls();
    let lists = world.call_count("list");
    assert!(world.is_quiesced());
    world.advance(1);
    assert!(!world.is_quiesced());
    assert_eq!(
        (world.call_count("list"), world.status_of("a").observed_generation),
        (lists + 1, 2)
    );
    assert_eq!(world.store.durable.quiesce, None);
    let lines = world.logs.iter().filter(|line| line.starts_with("reconciliation "));
    assert_eq!(lines.count(), 2, "{:?}", world.logs);
}

#[test]
fn repeated_quiesce_replaces_deadline() {
    for (second, end) in [(MINUTE, 2 * MINUTE), (30 * MINUTE, 31 * MINUTE)] {
        let mut world = quiesced_world();
        let began = world.status.quiesced.as_ref().unwrap().since;
        world.advance(MINUTE);
        world.quiesce(second);
        let quiesced = world.status.quiesced.clone().unwrap();
        assert_eq!((quiesced.since, quiesced.until), (began, began + Millis(end)));
        world.advance(second - 1);
        assert!(world.is_quiesced());
        world.advance(1);
        assert!(!world.is_quiesced());
    }
}

#[test]
fn quiesce_survives_agent_restart_but_not_reboot() {
    let mut world = quiesced_world();
    world.exit("a", 1);
    world.advance(MINUTE);
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    world.request_action("b", WorkloadAction::Stop);
    world.advance(13 * MINUTE);
    world.assert_only_read_calls();
    let until = world.status.quiesced.as_ref().map(|quiesced| quiesced.until.0 - world.now);
    assert_eq!(until, Some(MINUTE));

    let mut world = world.restart_agent("boot-2");
    assert!(!world.is_quiesced());
    assert_eq!(world.store.durable.quiesce, None);
    world.advance(MINUTE);
    let states = ["a", "b", "c"].map(|name| world.state(name));
    assert_eq!(states, [State::RunningOk, State::StoppedOk, State::RunningOk]);
}

#[test]
fn quiesce_that_expired_while_agent_was_down_is_cleared() {
    let mut world = quiesced_world();
    world.exit("a", 1);
    world.now += 15 * MINUTE;
    let world = world.restart_agent(BOOT);
    assert_eq!((world.is_quiesced(), world.state("a")), (false, State::RunningOk));
    assert_eq!(world.store.durable.quiesce, None);
}

#[test]
fn in_flight_operation_completes_after_quiesce_begins() {
    for call in ["create", "start"] {
        let mut world = World::new();
        world.faults.hanging_calls.push(call);
        world.apply(&[&workload("a", |_| {})]);
        world.quiesce(limits::DEFAULT_QUIESCE_MS);
        world.release_responses();
        world.assert_only_read_calls();
        let (is_created, state) = (world.stored_record("a").current.is_some(), world.state("a"));
        match call {
            "create" => assert_eq!((is_created, state), (true, State::PendingStarting)),
            _ => assert_eq!((is_created, state), (true, State::RunningOk)),
        }
        world.resume();
        assert_eq!(world.state("a"), State::RunningOk, "{call}");
        assert_eq!(world.container_count(), 1);
    }
}

#[test]
fn no_pull_starts_while_quiesced() {
    let mut world = World::new();
    world.engine.missing_images.extend(["image:1", "image:2", "image:3"].map(str::to_owned));
    world.faults.hanging_calls.extend(["create", "pull"]);
    // Set up three image pulls from one registry, which allows one pull at a time: one is running,
    // one is queued, and one is about to be requested.
    world.apply(&[&with_image("a", "image:1")]);
    world.release_responses();
    world.faults.hanging_calls.extend(["create", "pull"]);
    world.apply(&[&with_image("b", "image:2")]);
    world.release_responses();
    world.faults.hanging_calls.extend(["create", "pull"]);
    world.apply(&[&with_image("c", "image:3")]);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.release_responses();
    world.advance(MINUTE);
    world.assert_only_read_calls();
    world.engine.missing_images.clear();
    world.resume();
    world.advance(MINUTE);
    assert_eq!(world.running_count(), 3, "{:?}", world.engine.calls);
}

#[test]
fn sigkill_escalation_waits_for_resume() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("a", WorkloadAction::Stop);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.advance(MINUTE);
    world.assert_only_read_calls();
    assert_eq!(world.state("a"), State::StoppingRequestedAtRuntime);
    world.resume();
    assert_eq!((world.call_count("SIGKILL"), world.state("a")), (1, State::StoppedOk));
}

#[test]
fn drift_is_detected_while_quiesced_and_repaired_on_resume() {
    let mut world = quiesced_world();
    let name = world.engine.names().remove(0);
    world.engine.take(&name);
    // No event is emitted, so only the periodic comparison of the container list with the desired
    // state detects that the container was removed.
    world.advance(2 * MINUTE);
    world.assert_only_read_calls();
    assert_eq!(world.status_of("a").runtime_state, RuntimeState::Queued);
    world.resume();
    assert_eq!((world.state("a"), world.running_count()), (State::RunningOk, 3));
}

#[test]
fn directory_change_while_quiesced_takes_effect_on_resume() {
    let mut world = quiesced_world();
    world.scan_files(&[("d.yaml", valid_file(&[&workload("d", |_| {})]))]);
    world.advance(MINUTE);
    world.assert_only_read_calls();
    assert!(world.status_of("d").waits.awaits_resume);
    world.resume();
    assert_eq!(world.state("d"), State::RunningOk);
}

#[test]
fn quiesced_agent_stays_idle() {
    let mut world = quiesced_world();
    world.exit("a", 1);
    world.apply(&[&with_image("b", "image:2")]);
    world.advance(MINUTE);
    world.engine.calls.clear();
    let commits = world.store.commits;
    world.advance(10 * MINUTE);
    assert_eq!(world.engine.calls, ["list"; 10]);
    assert_eq!(world.store.commits, commits);
    let next = world.reconciler.next_deadline().unwrap();
    assert!(next.0 > world.now, "the next deadline should be in the future");
}

#[test]
fn engine_restart_while_quiesced_is_handled_on_resume() {
    let mut world = quiesced_world();
    super::engine::kill_engine(&mut world);
    world.advance(MINUTE);
    super::engine::revive_engine(&mut world);
    world.advance(MINUTE);
    world.assert_only_read_calls();
    assert_eq!(world.running_count(), 0);
    assert!(world.status.engine_up && world.status.listed);
    world.resume();
    assert_eq!(world.running_count(), 3);
    assert_eq!(
        world.status_of("a").failures.restart_count,
        0,
        "an interruption should not count as a restart"
    );
}

#[test]
fn journal_replay_waits_for_resume_without_blocking_requests() {
    let mut world = World::new();
    world.faults.hanging_calls.push("create");
    world.apply(&[&workload("a", |_| {})]);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    assert_eq!(
        (world.status.recovering, world.status.journal),
        (None, JournalCounts { entries: 1, failing: 0 })
    );
    world.request_action("a", WorkloadAction::Stop);
    world.advance(5 * MINUTE);
    world.assert_only_read_calls();
    assert_eq!(
        (world.status.journal, world.container_count()),
        (JournalCounts { entries: 1, failing: 0 }, 1)
    );
    world.request_action("a", WorkloadAction::Start);
    world.resume();
    world.advance(5 * MINUTE);
    assert_eq!(
        (world.state("a"), world.status.journal),
        (State::RunningOk, JournalCounts::default())
    );
    assert_eq!(world.container_count(), 1);
}

#[test]
fn orphan_removal_waits_for_resume() {
    let mut world = quiesced_world();
    // Add a container that belongs to no workload, as the engine leaves behind when it completes a
    // create call after the agent has crashed.
    let mut labels = world.engine.model.all().next().unwrap().labels().clone();
    labels.uid = Uid::new("no-workload");
    labels.container_name = crate::domain::ids::ContainerName::new("bargee-x-00000000");
    let orphan = fake_container("stray", labels, ContainerState::Running);
    world.engine.insert("bargee-x-00000000", orphan);
    world.advance(10 * MINUTE);
    world.assert_only_read_calls();
    assert_eq!(world.container_count(), 4);
    world.resume();
    world.advance(10 * MINUTE);
    assert_eq!(world.container_count(), 3);
}

#[test]
fn store_failure_rejects_quiesce_and_does_not_prevent_its_end() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.store.fails = true;
    assert!(matches!(
        world.send_request(Request::Quiesce(Millis(MINUTE))),
        Response::Rejected(Rejection::Store(_))
    ));
    assert!(!world.is_quiesced());
    world.store.fails = false;
    world.quiesce(MINUTE);
    world.exit("a", 1);
    world.store.fails = true;
    assert!(matches!(world.send_request(Request::Resume), Response::Rejected(Rejection::Store(_))));
    world.advance(10_000);
    assert_eq!((world.is_quiesced(), world.state("a")), (false, State::RunningOk));
}

#[test]
fn resume_without_quiesce_reports_nothing_to_do() {
    let mut world = World::new();
    assert_eq!(world.resume(), "reconciliation is not paused, so there is nothing to resume");
}

#[test]
fn quiesce_response_reports_requested_duration_despite_slow_commit() {
    let mut world = World::new();
    world.faults.interleaving = world::Interleaving::SlowStore;
    world.faults.store_hangs = true;
    let request_id = world.next_request_id();
    world.feed(Event::Request(request_id, Request::Quiesce(Millis(900_000))));
    let hung = world.in_flight.hung_commit.take().expect("a commit should be pending");
    assert!(!world.is_quiesced());
    world.now += 40;
    world.feed(Event::Committed(hung, Ok(())));
    match &world.responses[&request_id] {
        Response::Done(text) => {
            assert!(text.starts_with("reconciliation paused for 15m; "), "{text}")
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn update_failing_while_quiesced_rolls_back_on_resume() {
    let mut world = World::new();
    world.apply(&[&with_image("a", "image:1")]);
    world.advance(MINUTE);
    world.apply(&[&with_image("a", "image:2")]);
    world.advance(10_000);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.exit("a", 1);
    // Keep reconciliation paused for less than the retry delay of the failed update.
    world.advance(3 * MINUTE);
    world.assert_only_read_calls();
    assert_eq!(world.running_count(), 0);
    world.resume();
    assert_eq!((world.state("a"), world.status_of("a").observed_generation), (State::RunningOk, 1));
    assert!(world.status_of("a").rollout.failed_update.is_some());
}

#[test]
fn unhealthy_workload_restarts_on_resume() {
    use crate::domain::runtime::Health;
    use crate::domain::spec::{Check, HealthCheck, Test};
    let check = Check::new(Test::Shell("probe".to_owned()));
    let mut world = World::new();
    world.apply(&[&workload("a", |spec| spec.health_check = Some(HealthCheck::On(check)))]);
    world.set_health("a", Health::Healthy);
    world.advance(MINUTE);
    world.quiesce(limits::DEFAULT_QUIESCE_MS);
    world.set_health("a", Health::Unhealthy);
    world.advance(MINUTE);
    world.assert_only_read_calls();
    assert_eq!((world.running_count(), world.status_of("a").waits.awaits_resume), (1, true));
    world.resume();
    assert_eq!((world.running_count(), world.status_of("a").failures.restart_count), (1, 1));
}
