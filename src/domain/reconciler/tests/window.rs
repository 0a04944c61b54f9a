//! Tests how `update.window` postpones an update. The wall clock starts at 00:16 UTC.

use jiff::civil::time;
use jiff::tz::TimeZone;

use super::*;
use crate::domain::spec::{Condition, Dependency, UpdateStrategy, UpdateWindow};
use crate::domain::status::WindowWait;
use crate::domain::status::inventory::workload_usage;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// Sets a window from 02:00 to 03:00 UTC.
pub(super) fn at_night(spec: &mut Spec) {
    let (start, end) = (time(2, 0, 0, 0), time(3, 0, 0, 0));
    let window = UpdateWindow { days: Vec::new(), start, end, time_zone: TimeZone::UTC };
    spec.update.window = Some(Box::new(window));
}

fn version(number: u32, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.image = format!("image:{number}");
        at_night(spec);
        change(spec);
    })
}

/// Runs version 1, which does not wait for the window, and deploys version 2.
fn updated(mut world: World, change: fn(&mut Spec)) -> World {
    world.feed(Event::ClockSet);
    world.apply(&[&version(1, change)]);
    world.advance(MINUTE);
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&version(2, change)]);
    world
}

fn both_engines() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()]
}

impl World {
    fn advance_to(&mut self, wall_ms: u64) {
        self.advance(wall_ms - self.clocks().wall_ms);
    }

    fn running_generation(&self, name: &str) -> u64 {
        assert_eq!(self.state(name), State::RunningOk);
        self.status_of(name).observed_generation
    }

    #[track_caller]
    fn assert_postponed(&self, wait: WindowWait) {
        let step = UpdateStep::Blocked(Blocker::UpdateWindow(wait));
        assert_eq!(self.status_of("web").reason, StatusReason::Updating(2, step));
    }
}

#[test]
fn window_delays_the_switch_but_not_the_pull_or_a_restart() {
    for world in both_engines() {
        let mut world = updated(world, |_| {});
        assert_eq!(world.call_count("pull image:2"), 1);
        world.exit("web", 1);
        world.advance_to(2 * HOUR - 1);
        world.assert_postponed(WindowWait::OpensAt(2 * HOUR));
        assert_eq!((world.running_generation("web"), world.call_count("create image:2")), (1, 0));
        world.advance(1);
        assert_eq!((world.running_generation("web"), world.call_count("pull")), (2, 1));
    }
}

#[test]
fn window_is_closed_until_the_clock_is_set_and_follows_its_jumps() {
    let mut world = updated(World::new(), |_| {}).restart_agent(BOOT);
    world.advance_to(2 * HOUR + MINUTE);
    world.assert_postponed(WindowWait::ClockNotSet);
    world.advance(HOUR);
    world.feed(Event::ClockSet);
    world.assert_postponed(WindowWait::OpensAt(26 * HOUR));
    world.engine.clock_ahead = (23 * HOUR).cast_signed();
    world.feed(Event::Deadline);
    assert_eq!(world.running_generation("web"), 2);
}

#[test]
fn pull_that_outlasts_the_window_waits_for_the_next_one() {
    let mut world = World::new();
    world.faults.hanging_calls.push("pull");
    let mut world = updated(world, |_| {});
    for minutes in [30, 3 * 60 - 1, 3 * 60] {
        world.engine.clock_ahead = (minutes * MINUTE).cast_signed() - world.now.cast_signed();
        world.feed(Event::Deadline);
    }
    world.release_responses();
    world.assert_postponed(WindowWait::OpensAt(26 * HOUR));
}

#[test]
fn switch_that_has_begun_is_finished_after_the_window_closes() {
    for world in both_engines() {
        let mut world = updated(world, |spec| spec.stop.grace = Millis(2 * HOUR));
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.advance_to(4 * HOUR + MINUTE);
        assert_eq!(world.running_generation("web"), 2);
    }
}

#[test]
fn rebuild_and_rollback_do_not_wait_but_a_retry_does() {
    for world in both_engines() {
        let mut world = updated(world, |_| {});
        world.request_action("web", WorkloadAction::Rebuild);
        assert_eq!(world.running_generation("web"), 3);
        world.exit("web", 1);
        world.advance_to(2 * HOUR - 1);
        assert_eq!(world.running_generation("web"), 1);
        world.advance(1);
        assert_eq!(world.running_generation("web"), 3);
    }
}

#[test]
fn remove_first_pulls_nothing_before_the_window() {
    let mut world =
        updated(World::new(), |spec| spec.update.strategy = UpdateStrategy::RemoveFirst);
    world.assert_postponed(WindowWait::OpensAt(2 * HOUR));
    assert_eq!(world.call_count("pull"), 0);
    world.advance_to(2 * HOUR);
    assert_eq!(world.running_generation("web"), 2);
}

#[test]
fn polled_image_is_deployed_in_the_window_without_the_registry() {
    let mut world = World::new();
    world.engine.tags.insert("image:1".to_owned(), "one".to_owned());
    world.move_tag("second", "two");
    world.apply(&[&version(1, |spec| spec.update.poll = Some(Millis(HOUR)))]);
    world.advance(2 * MINUTE);
    let mut world = world.restart_agent(BOOT);
    world.polled_image = None;
    world.feed(Event::ClockSet);
    assert_eq!(world.web_version(), (2, "one"));
    // The image is kept even if its tag moves to another one.
    let users = workload_usage(world.status_of("web"), |_| Ok::<_, ()>("other".to_owned()));
    assert!(users.unwrap().iter().any(|user| user.image == "two"));
    world.advance_to(2 * HOUR);
    assert_eq!((world.web_version(), world.pulled_digests.len()), ((2, "two"), 1));
}

#[test]
fn dependent_starts_its_old_version_after_a_reboot_and_is_updated_after_its_dependency() {
    let api = |number: u32| {
        let condition = Condition::Running;
        let edge = Dependency::new(condition);
        workload("api", |spec| {
            spec.image = format!("api:{number}");
            spec.depends_on = [(version(1, |_| {}).key.clone(), edge)].into();
            at_night(spec);
        })
    };
    let mut world = World::new();
    world.apply(&[&version(1, |_| {}), &api(1)]);
    world.advance(MINUTE);
    world.apply(&[&version(2, |_| {}), &api(2)]);
    world.cut_power();
    world.crash_and_restart();
    world.feed(Event::ClockSet);
    world.advance(MINUTE);
    assert_eq!((world.running_generation("web"), world.running_generation("api")), (1, 1));
    world.engine.calls.clear();
    world.advance_to(2 * HOUR + MINUTE);
    assert_eq!((world.running_generation("web"), world.running_generation("api")), (2, 2));
    assert_eq!(world.call_count("start"), 2);
}

#[test]
fn updates_and_first_starts_behind_a_window_report_it_and_old_versions_survive_a_reboot() {
    let dependent = |name: &str, number: u32, of: &str| {
        let condition = Condition::Running;
        let edge = Dependency::new(condition);
        workload(name, |spec| {
            spec.image = format!("{name}:{number}");
            spec.depends_on = [(workload(of, |_| {}).key.clone(), edge)].into();
        })
    };
    for mut world in both_engines() {
        world.apply(&[&version(1, |_| {}), &dependent("api", 1, "web")]);
        world.advance(MINUTE);
        let (api, new) = (dependent("api", 2, "web"), dependent("new", 1, "api"));
        world.apply(&[&version(2, |_| {}), &api, &new]);
        for _ in 0..2 {
            assert_eq!(
                world.status_of("api").reason,
                StatusReason::Updating(2, UpdateStep::Blocked(behind_web()))
            );
            assert_eq!(world.status_of("new").reason, StatusReason::Blocked(behind_web()));
            assert_eq!(["web", "api"].map(|name| world.running_generation(name)), [1, 1]);
            world.cut_power();
            world.crash_and_restart();
            world.feed(Event::ClockSet);
            world.advance(MINUTE);
        }
        world.advance_to(2 * HOUR + MINUTE);
        assert_eq!(["web", "api", "new"].map(|name| world.running_generation(name)), [2, 2, 1]);
    }
}

fn behind_web() -> Blocker {
    Blocker::UpdateWindow(WindowWait::OtherWorkload(Box::new(version(1, |_| {}).key.clone())))
}

#[test]
fn host_ports_stay_with_the_old_versions_until_the_window_opens() {
    let web = |number, port| version(number, |spec| spec.ports = vec![tcp_port(port)]);
    let other = |name, port| workload(name, |spec| spec.ports = vec![tcp_port(port)]);
    let names = ["web", "a", "z"];
    for mut world in both_engines() {
        world.feed(Event::ClockSet);
        world.apply(&[&web(1, 80), &other("a", 81), &other("z", 82)]);
        world.advance(MINUTE);
        world.engine.calls.clear();
        world.apply(&[&web(2, 82), &other("a", 80), &other("z", 81)]);
        world.advance(MINUTE);
        assert_eq!(world.call_count("SIG"), 0);
        for name in names {
            world.exit(name, 1);
            world.advance(MINUTE);
            assert_eq!(names.map(|name| world.running_generation(name)), [1, 1, 1]);
        }
        world.cut_power();
        world.crash_and_restart();
        world.feed(Event::ClockSet);
        world.advance_to(2 * HOUR - 1);
        assert_eq!(names.map(|name| world.running_generation(name)), [1, 1, 1]);
        assert_eq!(
            world.status_of("z").reason,
            StatusReason::Updating(2, UpdateStep::Blocked(behind_web()))
        );
        world.advance(MINUTE);
        assert_eq!(names.map(|name| world.running_generation(name)), [2, 2, 2]);
        assert_eq!(world.call_count("port conflict"), 0);
    }
}

#[test]
fn snapshot_is_taken_only_once_the_window_opens() {
    for world in both_engines() {
        let mut world = updated(world, |spec| {
            spec.mounts = vec![disk_mount()];
            spec.update.snapshot = vec!["/data".to_owned()];
        });
        world.exit("web", 1);
        world.advance_to(2 * HOUR - 1);
        assert_eq!((world.call_count("data"), world.call_count("SIG")), (0, 0));
        assert_eq!(world.running_generation("web"), 1);
        world.advance(1);
        assert_eq!((world.running_generation("web"), world.call_count("data Take")), (2, 1));
    }
}
