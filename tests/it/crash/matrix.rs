//! The crash matrix: for each scenario, the agent is killed at every engine request and every sync
//! of the store, and the next agent must reach the desired state.

use std::thread;

use crate::crash::database;
use crate::crash::durable::Disk;
use crate::crash::kit::{expect_all_known, start_again_and_compare};
use crate::crash::scenarios::{self, Scenario, prepared};
use crate::support::at_rest::{Held, Scene, until_at_rest};
use crate::support::device::Device;
use crate::support::scripted_engine::{Route, Side};
use crate::support::strace::{SYNCS, Strace, die_at_sync};
use crate::support::{side_by_side, until};

/// Where the agent dies, counted from when it is asked.
#[derive(Clone, Copy, Debug)]
enum Point {
    /// On this side of this request to the engine.
    Request(usize, Side),
    /// When the store calls for this sync, which does not come to pass.
    Sync(usize),
    /// There, and with it goes all that no sync made durable.
    PowerCut(usize),
}

fn trace(device: &Device, words: &[&str]) -> Strace {
    let traced = format!("trace={SYNCS}");
    let words = [&["-e", &*traced], words].concat();
    Strace::attach(device.pid(), &words, &device.path("strace"))
}

/// Runs the scenario until the agent is dead. Whether it was answered, and whether it came to the
/// point; if not, the agent dies at rest.
fn die_at(device: &mut Device, scenario: &Scenario, point: Point) -> (bool, bool) {
    let watch = match point {
        Point::Request(number, side) => {
            device.engine.stand_still_at(number, side);
            None
        }
        Point::Sync(number) => Some((None, trace(device, &["-e", &die_at_sync(number)]))),
        Point::PowerCut(number) => {
            let (disk, strace) = Disk::watch(device, &["-e", &die_at_sync(number)]);
            Some((Some(disk), strace))
        }
    };
    let ended = thread::scope(|scope| {
        let alive = &*device;
        let act = scope.spawn(|| (scenario.act)(alive));
        let came = until("the agent to come to the point", || {
            if alive.engine.stands_still().is_some() || alive.is_dead() {
                return Some(true);
            }
            let is_over = act.is_finished() && !alive.engine.heard().is_empty() && {
                let wanted = scenario.wanted(true);
                alive.scene().is_some_and(|scene| scene.problems(&wanted).is_empty())
            };
            is_over.then_some(false)
        });
        alive.send_sigkill();
        (act.join().unwrap(), came)
    });
    device.kill9();
    expect_intent(device);
    if let Some((Some(mut disk), strace)) = watch {
        disk.replay(&strace.wait());
        disk.cut_power();
        expect_all_known(device);
    }
    device.engine.release();
    ended
}

/// No container is made or removed without an entry that was durable before.
fn expect_intent(device: &Device) {
    let (kinds, object): (&[&str], _) = match device.engine.stands_still() {
        Some((Route::Create, object)) => (&["create-workload"], object),
        Some((Route::Remove, object)) => (&["create-workload", "replace-workload"], object),
        _ => return,
    };
    let entries = database::entries(&device.data("bargee.db"));
    let is_about =
        |(kind, body): &(String, String)| kinds.contains(&&**kind) && body.contains(&object);
    assert!(entries.iter().any(is_about), "no intent about {object}: {entries:?}");
}

/// The containers of a workload.
fn of(name: &str, scene: &Scene) -> Vec<Held> {
    let prefix = format!("bargee-{name}-");
    let held = scene.containers.iter().filter(|held| held.name.starts_with(&prefix));
    held.cloned().collect()
}

/// Whether the agent came to the point.
fn survives(scenario: &Scenario, point: Point) -> bool {
    let mut device = prepared(scenario);
    let before = device.scene().unwrap();
    let (answered, came) = die_at(&mut device, scenario, point);
    let wanted = scenario.wanted(answered);
    // What was not answered may have become durable all the same.
    let runs_anew = scenario.runs_anew && (answered || database::owes(&device.data("bargee.db")));
    device.launch();
    // What runs as before may be at rest as well, for a moment before it is taken up again.
    let is_new = |scene: &Scene| !runs_anew || of("web", scene) != of("web", &before);
    let scene = until_at_rest(&wanted, || device.scene().filter(is_new));
    assert_eq!(of("other", &scene), of("other", &before));
    start_again_and_compare(&mut device, &wanted, &scene);
    came
}

/// Returns the crash point with this index, among the points of one kind.
type PointAt = fn(usize) -> Point;

/// Crashes the agent at one point after another, until the scenario ends before the point.
///
/// The number of points varies, because the agent batches writes and inspects. The two minimums
/// catch a scenario that is wrongly taken to have ended early.
fn crash_at_every_point(scenario: &Scenario, min_requests: usize, min_syncs: usize) {
    let kinds: [(&str, (PointAt, usize)); 4] = [
        ("before a request", (|index| Point::Request(index, Side::Before), min_requests)),
        ("after a request", (|index| Point::Request(index, Side::After), min_requests)),
        ("at a sync", (Point::Sync, min_syncs)),
        ("power cut at a sync", (Point::PowerCut, min_syncs)),
    ];
    side_by_side(&kinds, |(point_at, minimum)| {
        let points = (0..).map(point_at).inspect(|point| println!("crashing at {point:?}"));
        let reached = points.take_while(|point| survives(scenario, *point)).count();
        assert!(reached >= *minimum, "the scenario ended before {:?}", point_at(reached));
    });
}

macro_rules! recovers_from {
    ($($test:ident: $scenario:ident, requests >= $requests:literal, syncs >= $syncs:literal;)*) => {
        $(
            #[test]
            #[ignore = "test.sh crash"]
            fn $test() {
                crash_at_every_point(&scenarios::$scenario, $requests, $syncs);
            }
        )*
    };
}

recovers_from! {
    crash_during_create: CREATE, requests >= 3, syncs >= 3;
    crash_during_stop: STOP, requests >= 2, syncs >= 2;
    crash_during_start: START, requests >= 1, syncs >= 2;
    crash_during_restart: RESTART, requests >= 3, syncs >= 2;
    crash_during_rebuild: REBUILD, requests >= 6, syncs >= 3;
    crash_during_update: UPDATE, requests >= 6, syncs >= 4;
    crash_during_replace: REPLACE, requests >= 1, syncs >= 1;
    crash_during_recreate: RECREATE, requests >= 3, syncs >= 1;
    crash_during_remove: REMOVE, requests >= 3, syncs >= 4;
    crash_during_remove_stopped: REMOVE_STOPPED, requests >= 2, syncs >= 4;
}
