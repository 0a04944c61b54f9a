//! Tests of the agent's limits on concurrent engine operations, and that hanging operations do not
//! block unrelated ones.

use std::thread;
use std::time::Duration;

use bargee::api::wire;
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use bargee::limits;

use crate::support::device::{Device, TIMING, service, services};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::timing::{NEVER, SHORT};
use crate::support::{pause, until};

/// Returns the manifest of a service whose image has to be pulled.
fn service_with_image(name: &str, image: &str) -> String {
    service(name).replace("pull: never", "pull: missing").replace("scripted/image:1", image)
}

#[test]
fn hanging_starts_are_limited_to_four_and_block_nothing_else() {
    let device = Device::running(&["runs", "goes", "crashes"]);
    device.engine.inject(Route::Start, InjectedFault::Hang);
    let names: Vec<String> = (0..30).map(|number| format!("w{number:02}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    device.deploy(&services(&names));
    until("all containers to be created", || {
        (device.engine.containers().len() == 33).then_some(())
    });
    until("four starts", || (device.engine.in_flight(Route::Start) == 4).then_some(()));
    let waiting = device.until("w29", |workload| workload.reason == wire::Reason::Queued);
    assert_eq!(waiting.full_state(), "Pending(Starting)");
    // Stopping, removing and inspecting containers must still work while four container start
    // requests hang.
    for args in [["stop", "runs"], ["rm", "goes"], ["rm", "w29"]] {
        let output = device.cli(&args);
        assert_eq!(output.code, 0, "{args:?}: {}", output.err);
    }
    device.engine.exit(&device.container("crashes").name, 3);
    device.until("crashes", |workload| workload.exit_code == Some(3));
    assert_eq!(device.engine.in_flight(Route::Start), 4);
    // The hanging start requests end without effect, and the agent sends them again.
    device.engine.clear_faults();
    device.until_running(&names[..29]);
    assert_eq!(device.engine.max_in_flight(Route::Start), limits::MAX_CONCURRENT_STARTS);
}

#[test]
fn pool_without_progress_is_a_condition() {
    let device = Device::with_timing(Timing { stats: SHORT, monitor_stall: SHORT, ..TIMING });
    device.engine.inject(Route::Start, InjectedFault::Hang);
    device.deploy(&services(&["a", "b", "c", "d"]));
    until("the condition", || device.condition("WorkersStalled"));
    device.engine.clear_faults();
    until("the condition to end", || device.condition("WorkersStalled").is_none().then_some(()));
}

#[test]
fn status_requests_are_not_blocked_by_hanging_exec_and_logs() {
    let device = Device::running(&["web"]);
    device.engine.inject(Route::CreateExec, InjectedFault::Hang);
    device.engine.inject(Route::Logs, InjectedFault::Hang);
    thread::scope(|scope| {
        scopeguard::defer!(device.engine.clear_faults());
        for _ in 0..limits::API_THREADS {
            scope.spawn(|| device.cli(&["exec", "web", "--", "true"]));
            scope.spawn(|| device.cli(&["logs", "web"]));
        }
        let hanging = || {
            let engine = &device.engine;
            engine.in_flight(Route::CreateExec) + engine.in_flight(Route::Logs)
        };
        let all = 2 * limits::API_THREADS;
        until("all requests to hang", || (hanging() == all).then_some(()));
        assert_eq!(device.cli(&["ps"]).code, 0);
        assert_eq!(hanging(), all);
    });
}

#[test]
fn lower_schedules_start_first() {
    let device = Device::started();
    device.engine.inject(Route::Start, InjectedFault::DelayedResponse(Duration::from_millis(200)));
    let scheduled = |name: &str, schedule| {
        service(name).replace("pull: never", &format!("pull: never, schedule: {schedule}"))
    };
    let names: Vec<String> = (0..12).map(|number| format!("w{number:02}")).collect();
    let manifests: String =
        names.iter().enumerate().map(|(n, name)| scheduled(name, 12 - n)).collect();
    device.deploy(&manifests);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    device.until_running(&names);
    let mut order: Vec<_> =
        names.iter().map(|name| (device.container(name).started, *name)).collect();
    order.sort_unstable();
    // The agent sends container start requests in order, but several run in parallel. A container
    // can therefore start early by fewer positions than the limit on concurrent starts. It can
    // start late by any number of positions.
    for (at, (_, name)) in order.iter().enumerate() {
        let expected_position = names.iter().rev().position(|other| other == name).unwrap();
        assert!(expected_position < at + limits::MAX_CONCURRENT_STARTS, "{order:?}");
    }
}

#[test]
fn hanging_registry_blocks_no_other_and_unneeded_pulls_are_canceled() {
    let device = Device::running(&["runs"]);
    for image in ["works:5000/a:1", "works:5000/b:1", "hangs:5000/a:1", "hangs:5000/b:1"] {
        device.engine.publish(image);
    }
    device.engine.inject_for(Route::Pull, "hangs", InjectedFault::StalledPull);
    device.deploy(&service_with_image("ha", "hangs:5000/a:1"));
    device.until("ha", |workload| workload.pull_progress.is_some_and(|pull| pull.done_bytes == 1));
    device.deploy(&service_with_image("hb", "hangs:5000/b:1"));
    let info = "waiting for other pulls to finish before pulling hangs:5000/b:1";
    device.until("hb", |workload| workload.state_info == info);
    device.deploy(&service_with_image("wa", "works:5000/a:1"));
    device.deploy(&service_with_image("wb", "works:5000/b:1"));
    device.until_running(&["wa", "wb"]);
    assert_eq!(device.engine.in_flight(Route::Pull), 1);

    // Stopping a workload cancels its image pull, so that the next queued pull can begin.
    assert_eq!(device.cli(&["stop", "ha"]).code, 0);
    until("the pull to be canceled", || (device.engine.canceled_pulls() == 1).then_some(()));
    device.until("hb", |workload| workload.pull_progress.is_some_and(|pull| pull.done_bytes == 1));
    // Deploying a new generation with a different image cancels the pull of the old image.
    device.deploy(&service("hb"));
    device.until_running(&["hb"]);
    until("the pull to be canceled", || (device.engine.canceled_pulls() == 2).then_some(()));
    // Removing a workload cancels its image pull.
    assert_eq!(device.cli(&["start", "--no-wait", "ha"]).code, 0);
    device.until("ha", |workload| workload.pull_progress.is_some_and(|pull| pull.done_bytes == 1));
    assert_eq!(device.cli(&["rm", "ha"]).code, 0);
    until("the pull to be canceled", || (device.engine.canceled_pulls() == 3).then_some(()));
    let requests = device.engine.requests().into_iter().filter(|(route, _)| *route == Route::Pull);
    assert_eq!(requests.count(), 5, "{}", device.engine.request_summary());
    assert_eq!(device.engine.max_in_flight(Route::Pull), 2);
    // Stopping the agent cancels its image pulls.
    device.deploy(&service_with_image("hc", "hangs:5000/b:1"));
    device.until("hc", |workload| workload.pull_progress.is_some_and(|pull| pull.done_bytes == 1));
    let mut device = device;
    device.sigterm();
    until("the pull to be canceled", || (device.engine.canceled_pulls() == 4).then_some(()));
}

/// Simulates a pull for which the engine keeps sending status messages but downloads no data.
#[test]
fn stalled_pull_releases_its_slot_and_is_retried() {
    let device = Device::with_timing(Timing { pull_stall: Millis::seconds(5), ..TIMING });
    device.engine.publish("hangs:5000/a:1");
    device.engine.publish("hangs:5000/b:1");
    device.engine.inject_for(Route::Pull, "hangs:5000/a", InjectedFault::StalledPull);
    device.deploy(&service_with_image("a", "hangs:5000/a:1"));
    device.until("a", |workload| workload.runtime_state == wire::RuntimeState::Pulling);
    device.deploy(&service_with_image("b", "hangs:5000/b:1"));
    device.until_running(&["b"]);
    // The engine notices the agent's disconnect only after a short delay.
    until("the stalled pull to be canceled", || {
        (device.engine.canceled_pulls() == 1).then_some(())
    });
    let a = device.workload("a");
    let stalled = format!(" (stalled for {} s)", device.timing().pull_stall.0 / 1_000);
    assert!(a.error_message.ends_with(&stalled), "{}", a.error_message);
    assert_eq!(a.pull_error, "stalled");
    assert_eq!((a.full_state().as_str(), a.restart_count), ("Pending(Starting)", 0));
    device.engine.clear_faults();
    device.until_running(&["a"]);
}

/// A host shutdown signals the containers and the agent at the same time. The agent therefore does
/// not count a container exit just before its own shutdown as a crash. Completed jobs stay
/// completed in this test, because the host does not actually reboot.
#[test]
fn exit_just_before_agent_shutdown_counts_as_interruption() {
    let job = service("job").replace("restart: {delay: 1s}", "restart: {policy: never}");
    let done = job.replace("name: job", "name: done");
    let mut device = Device::running_with(Timing { shutdown_exit: SHORT, ..TIMING }, &["web"]);
    device.deploy(&job);
    device.deploy(&done);
    device.until_running(&["job", "done"]);
    device.engine.exit(&device.container("done").name, 0);
    device.until_state("done", "Succeeded(Ok)");
    pause(Duration::from(device.timing().shutdown_exit) * 2);
    let before = device.fingerprint();
    device.sigterm();
    // Make the agent treat every container exit as caused by the agent's next shutdown, no matter
    // how long before that shutdown the container exits.
    device.set_timing(Timing { shutdown_exit: NEVER, ..TIMING });
    device.start();
    device.engine.exit(&device.container("job").name, 0);
    device.until_state("job", "Succeeded(Ok)");
    device.engine.exit(&device.container("web").name, 143);
    device.until("web", |workload| workload.exit_code == Some(143));
    device.sigterm();
    device.start();
    device.until_running(&["web"]);
    for name in ["job", "done"] {
        assert_eq!(device.until_state(name, "Succeeded(Ok)").restart_count, 0);
    }
    let web = device.workload("web");
    assert_eq!((web.restart_count, web.last_error.as_str()), (0, ""));
    let started = |name: &str| {
        let start_time = |all: &[(String, String, u64)]| {
            all.iter().find(|entry| entry.0.contains(name)).unwrap().2
        };
        start_time(&device.fingerprint()) > start_time(&before)
    };
    assert_eq!((started("-web-"), started("-job-"), started("-done-")), (true, false, false));
}
