//! Tests scheduled jobs. The job runs at every full hour, and is deployed at half past.

use jiff::tz::TimeZone;

use super::*;
use crate::domain::deploy_result::{DeployReason, deploy_result};
use crate::domain::spec::{Condition, CrashLoopPolicy, Cron, Dependency};
use crate::domain::status::CronStatus;
use crate::limits::EARLIEST_PLAUSIBLE_TIME_MS;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
pub(super) const MIDNIGHT: u64 = EARLIEST_PLAUSIBLE_TIME_MS + 100 * DAY;

pub(super) fn schedule(spec: &mut Spec, expression: &str) {
    spec.cron = Some(Box::new(Cron::new(expression, TimeZone::UTC).unwrap()));
}

fn job(change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("job", |spec| {
        spec.restart.policy = RestartPolicy::Never;
        schedule(spec, "@hourly");
        change(spec);
    })
}

fn second_version() -> Arc<WorkloadManifest> {
    job(|spec| spec.image = "image:2".to_owned())
}

/// Returns a test world for each kind of engine, in which `manifest` has just been deployed.
fn deployed(manifest: Arc<WorkloadManifest>) -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.jump_to(MIDNIGHT + 30 * MINUTE);
        world.apply(&[&manifest]);
        world
    })
}

impl World {
    pub(super) fn jump_to(&mut self, wall_ms: u64) {
        self.engine.clock_ahead = wall_ms.cast_signed() - self.now.cast_signed();
        self.feed(Event::Deadline);
    }

    fn power_on_at(&mut self, wall_ms: u64) {
        self.cut_power();
        self.engine.clock_ahead = wall_ms.cast_signed() - self.now.cast_signed();
        self.crash_and_restart();
    }

    fn cron(&self) -> &CronStatus {
        self.status_of("job").cron.as_ref().unwrap()
    }

    fn deploy_with(&mut self, manifests: &[&Arc<WorkloadManifest>], edit: fn(&mut Apply)) {
        let Request::Apply(mut apply) = self.build_apply(manifests) else { unreachable!() };
        edit(&mut apply);
        let response = self.send_request(Request::Apply(apply));
        assert!(matches!(response, Response::Applied(..)), "{response:?}");
    }

    /// Asserts that the latest generation is deployed, and waits until `hours` after midnight.
    #[track_caller]
    fn assert_waits_until(&self, hours: u64) {
        let status = self.status_of("job");
        assert_reason!(status, StatusReason::Scheduled { .. });
        assert_eq!(self.cron().next_run_ms, Some(MIDNIGHT + hours * HOUR));
        let result = deploy_result(status, [], &self.status, BootInstant(self.now));
        assert_eq!(result.reason, DeployReason::Scheduled);
    }
}

#[test]
fn job_runs_at_its_times_even_after_a_failure_and_costs_nothing_in_between() {
    for mut world in deployed(job(|_| {})) {
        world.advance(MINUTE);
        let (commits, inspects) = (world.store.commits, world.call_count("inspect"));
        world.advance(29 * MINUTE - 1);
        assert_eq!((world.store.commits, world.call_count("inspect")), (commits, inspects));
        assert_eq!(world.call_count("start"), 0);
        world.advance(1);
        for (hour, code, state) in [(2, 1, State::FailedExecFailed), (3, 0, State::SucceededOk)] {
            world.exit("job", code);
            world.assert_waits_until(hour);
            assert_eq!(world.state("job"), state);
            assert_eq!(world.status_of("job").failures.message.is_empty(), code == 0);
            world.advance(HOUR);
        }
        let restarts = world.status_of("job").failures.restart_count;
        assert_eq!((world.call_count("start"), restarts), (3, 0));
    }
}

#[test]
fn times_that_pass_during_a_run_or_while_the_device_is_off_cause_one_run() {
    for mut world in deployed(job(|_| {})) {
        world.advance(3 * HOUR);
        assert_eq!(world.call_count("start"), 1);
        world.exit("job", 0);
        world.exit("job", 0);
        world.assert_waits_until(4);

        world.power_on_at(MIDNIGHT + 3 * HOUR + 50 * MINUTE);
        world.assert_waits_until(4);
        world.power_on_at(MIDNIGHT + 9 * HOUR + MINUTE);
        // The repetition of an interrupted run also covers the times since.
        world.advance(MINUTE);
        world.power_on_at(MIDNIGHT + 20 * HOUR + MINUTE);
        world.exit("job", 0);
        world.assert_waits_until(21);
        assert_eq!(world.call_count("start"), 4);
    }
}

#[test]
fn wrong_clock_causes_no_burst_and_does_not_silence_the_job() {
    for mut world in deployed(job(|_| {})) {
        world.power_on_at(1_000);
        world.advance(2 * HOUR);
        assert_reason!(world.status_of("job"), StatusReason::Scheduled { next_run: None, .. });
        world.jump_to(MIDNIGHT + 5 * HOUR + MINUTE);
        world.exit("job", 0);
        world.jump_to(MIDNIGHT + 4 * HOUR + 59 * MINUTE);
        world.advance(2 * MINUTE);
        world.assert_waits_until(6);

        world.jump_to(MIDNIGHT + 3_000 * DAY + MINUTE);
        world.exit("job", 0);
        world.jump_to(MIDNIGHT + 7 * HOUR + MINUTE);
        world.assert_waits_until(8);
        assert_eq!(world.call_count("start"), 2);
    }
}

#[test]
fn start_runs_the_job_now_and_stop_suspends_it() {
    for mut world in deployed(job(|_| {})) {
        let task = world.request_action("job", WorkloadAction::Start);
        assert_eq!(world.task_state(task), TaskState::Done);
        world.request_action("job", WorkloadAction::Start);
        world.exit("job", 1);
        world.deploy_with(&[&job(|_| {})], |apply| apply.start = true);
        let task = world.request_action("job", WorkloadAction::Rebuild);
        assert_eq!(world.task_state(task), TaskState::Done);
        world.assert_waits_until(1);

        world.request_action("job", WorkloadAction::Stop);
        world.advance(2 * HOUR);
        assert_eq!(world.cron().next_run_ms, None);
        world.deploy_with(&[&job(|_| {})], |apply| apply.start = true);
        world.assert_waits_until(3);
        assert_eq!(world.call_count("start"), 1);
    }
}

#[test]
fn update_runs_nothing_unless_it_interrupts_a_run() {
    for mut world in deployed(job(|spec| schedule(spec, "@yearly"))) {
        world.advance(HOUR);
        world.apply(&[&job(|_| {})]);
        world.assert_waits_until(2);
        world.apply(&[&second_version()]);
        world.assert_waits_until(2);
        assert_eq!(world.call_count("start"), 0);

        world.advance(30 * MINUTE);
        world.apply(&[&job(|spec| spec.image = "image:3".to_owned())]);
        assert_eq!(releases::running(&world), "image:3");
        world.exit("job", 1);
        world.advance(MINUTE);
        world.assert_waits_until(3);
        assert_eq!(world.container_count(), 1);
    }
}

#[test]
fn old_version_keeps_its_schedule_after_a_failed_update() {
    for mut world in deployed(job(|_| {})) {
        world.engine.rejected_images.push("image:2".to_owned());
        world.apply(&[&second_version()]);
        assert_eq!(world.status_of("job").rollout.phase, RolloutPhase::RolledBack);
        assert_eq!(world.call_count("start"), 0);
        world.advance(30 * MINUTE);
        assert_eq!(releases::running(&world), "image:1");

        world.exit("job", 0);
        let task = world.request_action("job", WorkloadAction::Start);
        assert_eq!(world.task_state(task), TaskState::Done);
        assert_eq!(releases::running(&world), "image:1");
    }
}

#[test]
fn run_whose_starts_were_rejected_does_not_end_the_schedule() {
    for mut world in deployed(job(|_| {})) {
        world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec; 5]);
        world.advance(HOUR);
        assert_reason!(world.status_of("job"), StatusReason::Rejected { is_scheduled: true, .. });
        world.advance(30 * MINUTE);
        world.exit("job", 0);
        world.assert_waits_until(3);
        assert_eq!(world.call_count("start"), 6);
    }
}

#[test]
fn run_that_is_held_in_a_crash_loop_does_not_end_the_schedule() {
    let manifest = job(|spec| {
        spec.restart.policy = RestartPolicy::OnFailure;
        spec.restart.max_delay = spec.restart.delay;
        spec.restart.crash_loop_policy = CrashLoopPolicy::GiveUp;
    });
    for mut world in deployed(manifest) {
        world.engine.crashing_images.push("image:1".to_owned());
        world.advance(HOUR);
        assert_reason!(world.status_of("job"), StatusReason::CrashLoop { .. });
        world.engine.crashing_images.clear();
        world.advance(29 * MINUTE);
        assert_eq!(world.running_count(), 0);
        world.advance(MINUTE);
        world.exit("job", 0);
        world.assert_waits_until(3);
    }
}

#[test]
fn release_does_not_wait_for_a_run() {
    for mut world in deployed(job(|_| {})) {
        world.apply(&[&releases::member("web:1")]);
        world.advance(MINUTE);
        let release = [&second_version(), &releases::member("web:2")];
        world.deploy_with(&release, |apply| apply.atomic = true);
        world.advance(MINUTE);
        world.assert_waits_until(1);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
        assert_eq!(releases::running(&world), "web:2");
    }
}

#[test]
fn each_run_waits_for_its_dependencies_and_has_its_own_retries() {
    let db = workload("db", |_| {});
    let manifest = job(|spec| {
        (spec.restart.policy, spec.restart.max_retries) = (RestartPolicy::OnFailure, Some(1));
        spec.depends_on.insert(db.key.clone(), Dependency::new(Condition::Running));
    });
    for mut world in deployed(manifest) {
        world.apply(&[&db]);
        for hour in [2, 3] {
            world.request_action("db", WorkloadAction::Stop);
            world.advance(HOUR - MINUTE);
            assert_reason!(world.status_of("job"), StatusReason::Blocked(Blocker::Dependencies(_)));
            world.request_action("db", WorkloadAction::Start);
            world.exit("job", 1);
            world.advance(MINUTE);
            world.exit("job", 1);
            world.assert_waits_until(hour);
        }
    }
}

#[test]
fn container_that_is_pruned_between_runs_is_created_for_the_next_one() {
    for mut world in deployed(job(|_| {})) {
        let id = world.container_id("job");
        world.engine.take(id.as_str());
        world.advance(2 * MINUTE);
        world.assert_waits_until(1);
        world.advance(28 * MINUTE);
        assert_eq!((world.state("job"), world.call_count("start")), (State::RunningOk, 1));
    }
}
