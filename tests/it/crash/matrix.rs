//! The crash matrix: for each scenario, the agent is killed at every engine request and every sync
//! of the store, and the next agent must reach the desired state.

use std::thread;

use crate::crash::database;
use crate::crash::helpers::{assert_all_containers_recorded, assert_restart_changes_nothing};
use crate::crash::power_cut_model::Disk;
use crate::crash::scenarios::{self, Scenario, prepare_device};
use crate::support::converged::{EngineContainer, SystemState, until_converged};
use crate::support::device::Device;
use crate::support::scripted_engine::{Route, Side};
use crate::support::strace::{SYNCS, Strace, kill_at_sync};
use crate::support::{run_in_parallel, until};

/// The point at which a crash test kills the agent. Engine requests and disk syncs are counted from
/// 0, starting with the operation under test.
#[derive(Clone, Copy, Debug)]
enum CrashPoint {
    /// Kill the agent just before or just after the engine handles the request with this index.
    Request(usize, Side),
    /// Kill the agent when its store makes the disk sync call with this index. The sync is not
    /// executed.
    Sync(usize),
    /// Kill the agent when its store makes the disk sync call with this index, and then discard all
    /// unsynced data.
    PowerCut(usize),
}

fn trace_syncs(device: &Device, strace_args: &[&str]) -> Strace {
    let traced = format!("trace={SYNCS}");
    let strace_args = [&["-e", &*traced], strace_args].concat();
    Strace::attach(device.pid(), &strace_args, &device.path("strace"))
}

/// Runs a crash scenario and kills the agent at `point`, or after convergence if the point is never
/// reached. Returns whether the agent acknowledged the scenario's API request, and whether the
/// point was reached.
fn run_until_crash(device: &mut Device, scenario: &Scenario, point: CrashPoint) -> (bool, bool) {
    let watch = match point {
        CrashPoint::Request(number, side) => {
            device.engine.set_breakpoint(number, side);
            None
        }
        CrashPoint::Sync(number) => {
            Some((None, trace_syncs(device, &["-e", &kill_at_sync(number)])))
        }
        CrashPoint::PowerCut(number) => {
            let (disk, strace) = Disk::watch(device, &["-e", &kill_at_sync(number)]);
            Some((Some(disk), strace))
        }
    };
    let result = thread::scope(|scope| {
        let alive = &*device;
        let act = scope.spawn(|| (scenario.trigger)(alive));
        let reached_point = until("the agent to reach the crash point", || {
            if alive.engine.paused_at().is_some() || alive.is_dead() {
                return Some(true);
            }
            let has_converged = act.is_finished() && !alive.engine.requests().is_empty() && {
                let expected = scenario.expected_workloads(true);
                alive.system_state().is_some_and(|state| state.problems(&expected).is_empty())
            };
            has_converged.then_some(false)
        });
        alive.send_sigkill();
        (act.join().unwrap(), reached_point)
    });
    device.kill9();
    assert_intent_journaled(device);
    if let Some((Some(mut disk), strace)) = watch {
        disk.replay(&strace.wait());
        disk.cut_power();
        assert_all_containers_recorded(device);
    }
    device.engine.release();
    result
}

/// Asserts that if the engine is paused at a create or remove request, the journal already has a
/// durable entry for that container.
fn assert_intent_journaled(device: &Device) {
    let (kinds, object): (&[&str], _) = match device.engine.paused_at() {
        Some((Route::Create, object)) => (&["create-workload"], object),
        Some((Route::Remove, object)) => (&["create-workload", "replace-workload"], object),
        _ => return,
    };
    let entries = database::entries(&device.data("bargee.db"));
    let is_about =
        |(kind, body): &(String, String)| kinds.contains(&&**kind) && body.contains(&object);
    assert!(entries.iter().any(is_about), "no journal entry for {object}: {entries:?}");
}

/// Returns the containers of the workload `name`.
fn containers_of(name: &str, state: &SystemState) -> Vec<EngineContainer> {
    let prefix = format!("bargee-{name}-");
    let matching = state.containers.iter().filter(|container| container.name.starts_with(&prefix));
    matching.cloned().collect()
}

/// Crashes the agent at `point` and asserts that the next agent converges. Returns whether the
/// point was reached.
fn crash_and_recover(scenario: &Scenario, point: CrashPoint) -> bool {
    let mut device = prepare_device(scenario);
    let before = device.system_state().unwrap();
    let (acknowledged, reached_point) = run_until_crash(&mut device, scenario, point);
    let expected = scenario.expected_workloads(acknowledged);
    // The agent may have persisted a restart or rebuild request even though the client got no
    // response.
    let expects_new_run = scenario.expects_new_run
        && (acknowledged || database::has_pending_restart_or_rebuild(&device.data("bargee.db")));
    device.launch();
    // The restarted agent may not have resumed the requested restart or rebuild yet, and the old
    // container would then pass the convergence check. So also wait until the container has been
    // restarted or replaced.
    let is_new = |state: &SystemState| {
        !expects_new_run || containers_of("web", state) != containers_of("web", &before)
    };
    let state = until_converged(&expected, || device.system_state().filter(is_new));
    assert_eq!(containers_of("other", &state), containers_of("other", &before));
    assert_restart_changes_nothing(&mut device, &expected, &state);
    reached_point
}

/// A function that returns the point at which to kill the agent, given the index of an engine
/// request or disk sync.
type PointAt = fn(usize) -> CrashPoint;

/// Repeats a scenario, killing the agent at each engine request and disk sync in turn, until the
/// scenario ends before the crash point.
///
/// The number of crash points varies, because the agent batches writes and inspects. `min_requests`
/// and `min_syncs` catch a scenario that is wrongly taken to have ended early.
fn crash_at_every_point(scenario: &Scenario, min_requests: usize, min_syncs: usize) {
    let kinds: [(&str, (PointAt, usize)); 4] = [
        ("before a request", (|index| CrashPoint::Request(index, Side::Before), min_requests)),
        ("after a request", (|index| CrashPoint::Request(index, Side::After), min_requests)),
        ("at a sync", (CrashPoint::Sync, min_syncs)),
        ("power cut at a sync", (CrashPoint::PowerCut, min_syncs)),
    ];
    run_in_parallel(&kinds, |(point_at, minimum)| {
        let points = (0..).map(point_at).inspect(|point| println!("crashing at {point:?}"));
        let reached = points.take_while(|point| crash_and_recover(scenario, *point)).count();
        assert!(reached >= *minimum, "the scenario ended before {:?}", point_at(reached));
    });
}

#[test]
#[ignore = "test.sh crash"]
fn crash_during_update() {
    crash_at_every_point(&scenarios::UPDATE, 6, 4);
}

macro_rules! recovers_from {
    ($($test:ident: $scenario:ident, requests >= $requests:literal, syncs >= $syncs:literal;)*) => {
        $(
            #[test]
            #[ignore = "test.sh --full crash-full"]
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
    crash_during_replace: REPLACE, requests >= 1, syncs >= 1;
    crash_during_recreate: RECREATE, requests >= 3, syncs >= 1;
    crash_during_remove: REMOVE, requests >= 3, syncs >= 4;
    crash_during_remove_stopped: REMOVE_STOPPED, requests >= 2, syncs >= 4;
}
