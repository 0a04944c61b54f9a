//! Runs a thousand workloads and checks that the number of engine requests does not grow with the
//! number of unchanged workloads.

use std::time::Duration;

use crate::support::device::{Device, TIMING, services};
use crate::support::scripted_engine::Route;
use crate::support::timing::{NEVER, SHORT};
use crate::support::{pause, until};
use bargee::api::wire;
use bargee::domain::timing::Timing;

const WORKLOAD_COUNT: usize = 1_000;

/// Agent timing for counting engine requests: containers soon count as stable, and the periodic
/// listing of all containers is off. Stats sampling is off too, because it reads the fake `/proc`,
/// and the access times of those files count as disk writes.
const QUIET: Timing = Timing { stable: SHORT, full_compare: NEVER, stats: NEVER, ..TIMING };

#[test]
#[ignore = "test.sh system"]
fn thousand_workloads_are_created_adopted_and_removed() {
    let names: Vec<String> = (0..WORKLOAD_COUNT).map(|number| format!("w{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut device = Device::with_timing(QUIET);
    device.deploy(&services(&names));
    until_all_run(&device);
    assert_eq!(device.engine.count(Route::Create), WORKLOAD_COUNT);
    assert_eq!(device.engine.count(Route::Start), WORKLOAD_COUNT);
    assert_eq!(device.engine.count(Route::CreateNetwork), 1);
    let before = device.fingerprint();
    println!("resident memory with {WORKLOAD_COUNT} workloads: {} KiB", device.memory_kib("VmRSS"));

    check_restart(&mut device);
    println!("after a restart: {} KiB", device.memory_kib("VmRSS"));
    assert_eq!(device.fingerprint(), before);
    check_single_exit(&mut device);
    check_full_compare(&mut device);
    remove_all(&device, &names);
}

fn until_all_run(device: &Device) {
    until("all workloads to run", || {
        let counts = device.status().counts;
        (counts.get("Running") == Some(&WORKLOAD_COUNT)).then_some(())
    });
}

/// Restarts the agent and asserts that it needs only one container list, preceded by the requests
/// that identify the engine. Ping and version are requested twice, because engine detection sends
/// them too.
fn check_restart(device: &mut Device) {
    // Wait until every container has run long enough to count as stable, so that the agent's clean
    // shutdown records that in the store.
    pause(device.timing().stable.into());
    device.sigterm();
    device.use_fake_proc();
    device.engine.clear_requests();
    device.start();
    until_all_run(device);
    pause(Duration::from_secs(1));
    let requests: Vec<Route> =
        device.engine.requests().into_iter().map(|(route, _)| route).collect();
    let handshake = [Route::Ping, Route::Version];
    // The ping after the event stream has opened reads the start time of the engine's daemon.
    let rest = [Route::Events, Route::Ping, Route::Info, Route::List];
    assert_eq!(requests, [&handshake[..], &handshake, &rest].concat());
}

/// Asserts that the periodic comparison of all containers with the desired state takes one list
/// request and writes nothing to disk.
fn check_full_compare(device: &mut Device) {
    until("w500 to be stable", || device.workload("w500").error_message.is_empty().then_some(()));
    device.sigterm();
    device.set_timing(Timing { full_compare: SHORT, ..QUIET });
    device.start();
    until_all_run(device);
    device.allow_batched_writes();
    device.engine.clear_requests();
    let before = (device.bytes_written(), device.files());
    // The second container list request shows that the agent has processed the result of the first.
    for count in 1..=2 {
        until("a full compare", || (device.engine.count(Route::List) >= count).then_some(()));
    }
    let requests = device.engine.requests();
    assert!(requests.iter().all(|(route, _)| *route == Route::List), "{requests:?}");
    assert_eq!((device.bytes_written(), device.files()), before);
}

/// Asserts that the agent handles one container exit with only four engine requests: an inspect to
/// classify the exit, a start, an inspect of the restarted container, and a ping.
fn check_single_exit(device: &mut Device) {
    let before = device.container("w500");
    // A deploy's result changes with time alone until it has succeeded.
    let workloads_before = until("all deploys to succeed", || {
        let has_succeeded = |it: &wire::Workload| it.result.status == wire::DeployStatus::Succeeded;
        Some(device.workloads()).filter(|all| all.iter().all(has_succeeded))
    });
    device.engine.clear_requests();
    device.engine.exit(&before.name, 1);
    device.until_started_again("w500", &before);
    // Add the restarted container's process to the fake `/proc`. Otherwise the agent would find the
    // processes of all other containers there, and conclude that this container's process has died.
    device.use_fake_proc();
    device.until("w500", |workload| {
        workload.state == wire::State::Running && workload.restart_count == 1
    });
    pause(Duration::from_secs(1));
    let now = device.workloads();
    // The periodic container list advances `observed_at` of every workload, so leave it out.
    let text = |workload: &wire::Workload| {
        serde_json::to_string(&wire::Workload { observed_at: 0, ..workload.clone() }).unwrap()
    };
    let changed =
        now.iter().zip(&workloads_before).filter(|(now, before)| text(now) != text(before));
    assert_eq!(changed.map(|(now, _)| now.key()).collect::<Vec<_>>(), ["default/w500"]);
    let requests = device.engine.requests();
    let request_count =
        |route| requests.iter().filter(|request| **request == (route, before.id.clone())).count();
    assert_eq!(
        (request_count(Route::Inspect), request_count(Route::Start)),
        (2, 1),
        "{requests:?}"
    );
    // The agent pings the engine once to check that the container's exit was not caused by the
    // engine shutting down.
    assert_eq!(device.engine.count(Route::Ping), 1, "{requests:?}");
    assert_eq!(requests.len(), 4, "{requests:?}");
}

fn remove_all(device: &Device, names: &[&str]) {
    let args = [&["rm"], names].concat();
    let removed = device.cli(&args);
    assert_eq!(removed.code, 0, "{:.2000}", removed.err);
    assert_eq!(device.workloads().len(), 0);
    assert_eq!(device.engine.containers(), []);
    assert_eq!(device.engine.networks(), [] as [String; 0]);
    assert_eq!(device.engine.count(Route::Remove), WORKLOAD_COUNT);
}
