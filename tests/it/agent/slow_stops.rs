//! Tests that containers which stop slowly, or never, do not block the agent's other work.

use std::collections::BTreeSet;

use crate::support::device::{Device, TIMING, service, services, workload};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::timing::SHORT;
use crate::support::until;
use bargee::api::wire;
use bargee::domain::timing::Timing;

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:03}")).collect()
}

fn as_strs(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

/// Returns the manifests of workloads that ignore their stop signal and have a grace period
/// that outlasts any test.
fn ignoring_sigterm(names: &[String], extra_spec: &str) -> String {
    let spec = format!("stop: {{grace: 1h}}{extra_spec}");
    names.iter().map(|name| workload(name, "stubborn", &spec)).collect()
}

fn until_running(device: &Device, count: usize) {
    until(format_args!("{count} workloads to run"), || {
        (device.status().counts.get("Running") == Some(&count)).then_some(())
    });
}

/// Asserts that routine operations work: a deploy, recovery from a crash, a restart, a stop and a
/// removal.
fn assert_routine_operations_work(device: &Device) {
    let fresh = names("fresh", 20);
    device.deploy(&services(&as_strs(&fresh)));
    device.until_running(&as_strs(&fresh));
    let crashed = device.container("crashes");
    device.engine.exit(&crashed.name, 3);
    device.until_started_again("crashes", &crashed);
    for args in [["restart", "fresh000"], ["stop", "fresh001"], ["rm", "fresh002"]] {
        let output = device.cli(&args);
        assert_eq!(output.code, 0, "{args:?}: {}", output.err);
    }
}

#[test]
#[ignore = "test.sh --full scale"]
fn two_hundred_slow_stops_block_nothing_else() {
    let device = Device::running_with(Timing { stable: SHORT, ..TIMING }, &["crashes"]);
    // The agent cannot queue 200 stop requests from clients. The test therefore sends stop requests
    // for 60 workloads, and updates the other 140, which also stops their containers.
    let (stopped, updated) = (names("stopped", 60), names("updated", 140));
    device.deploy(&(ignoring_sigterm(&stopped, "") + &ignoring_sigterm(&updated, "")));
    until_running(&device, 201);
    let old: BTreeSet<String> =
        device.engine.containers().into_iter().map(|container| container.id).collect();
    device.engine.clear_requests();
    let output = device.cli(&[&["stop", "--no-wait"], &as_strs(&stopped)[..]].concat());
    assert_eq!(output.code, 0, "{}", output.err);
    device.deploy(&ignoring_sigterm(&updated, ", workingDir: /other"));
    until("all containers to be signaled", || {
        (device.engine.count(Route::Kill) == 200).then_some(())
    });
    let stopping = device.workload("stopped000");
    assert_eq!(stopping.full_state(), "Stopping(RequestedAtRuntime)");
    let info = "stop signal sent, SIGKILL follows in ";
    assert!(stopping.state_info.starts_with(info), "{}", stopping.state_info);
    assert_eq!(device.workload("updated000").full_state(), "Stopping(RequestedAtRuntime)");

    assert_routine_operations_work(&device);
    let requests = device.engine.requests();
    let signals = requests.iter().filter(|(route, id)| *route == Route::Kill && old.contains(id));
    let signals: Vec<&str> = signals.map(|(_, id)| id.as_str()).collect();
    let signalled: BTreeSet<&str> = signals.iter().copied().collect();
    assert_eq!(
        (signals.len(), signalled.len()),
        (200, 200),
        "each container must be signaled once"
    );
    assert!(
        device.engine.max_in_flight(Route::Kill) < 4,
        "a stop must not occupy a worker for long"
    );
    assert_eq!(device.status().queue.tasks, 60);

    // Let all containers that were sent their stop signal exit.
    for container in
        device.engine.containers().iter().filter(|container| signalled.contains(&*container.id))
    {
        device.engine.exit(&container.name, 0);
    }
    // 159 workloads should run: the 140 updated ones, 18 of the 20 new ones, and the one that
    // crashed.
    until_running(&device, 159);
    assert_eq!(device.status().counts.get("Stopped"), Some(&61));
    until("the old containers to be removed", || {
        (device.engine.containers().len() == 220).then_some(())
    });
    assert_eq!(device.engine.count(Route::Start), 140 + 20 + 2);
}

#[test]
fn unkillable_containers_are_reported_and_block_nothing_else() {
    let device = Device::running(&["crashes"]);
    let unkillable = names("undying", 12);
    let manifests = unkillable.iter().map(|name| workload(name, "undying", "stop: {grace: 1s}"));
    device.deploy(&manifests.collect::<String>());
    until_running(&device, 13);
    let (stopped, removed) = unkillable.split_at(6);
    for (action, names) in [("stop", stopped), ("rm", removed)] {
        let output = device.cli(&[&[action, "--no-wait"], &as_strs(names)[..]].concat());
        assert_eq!(output.code, 0, "{}", output.err);
    }
    let killed = "SIGKILL sent";
    for name in &unkillable {
        let stopping = device.until(name, |workload| workload.state_info.contains(killed));
        assert_eq!(
            stopping.full_state(),
            "Stopping(RequestedAtRuntime)",
            "{}",
            stopping.state_info
        );
        assert!(stopping.next_attempt_at > 0, "SIGKILL must be scheduled again");
    }
    assert_routine_operations_work(&device);
    // A redeployed workload must wait for its unkillable old container, or both would run at the
    // same time.
    device.deploy(&service(&removed[0]));
    let waiting =
        device.until(&removed[0], |workload| workload.desired_state == wire::DesiredState::Running);
    assert_eq!(waiting.full_state(), "Pending(WaitingToStart)");
    for container in
        device.engine.containers().iter().filter(|container| container.name.contains("undying"))
    {
        device.engine.exit(&container.name, 137);
    }
    for name in stopped {
        device.until_state(name, "Stopped(Ok)");
    }
    device.until_state(&removed[0], "Running(Ok)");
}

#[test]
#[ignore = "test.sh system"]
fn hanging_stop_requests_block_nothing_else() {
    let device = Device::running(&["crashes"]);
    let hung = names("hung", 8);
    device.deploy(&services(&as_strs(&hung)));
    until_running(&device, 9);
    device.engine.inject_for(Route::Kill, "hung", InjectedFault::Hang);
    let output = device.cli(&[&["stop", "--no-wait"], &as_strs(&hung)[..]].concat());
    assert_eq!(output.code, 0, "{}", output.err);
    until("the stop requests to hang", || (device.engine.in_flight(Route::Kill) > 2).then_some(()));
    assert_routine_operations_work(&device);
    assert!(device.engine.in_flight(Route::Kill) > 0, "the stop requests must still be hanging");
    device.engine.clear_faults();
    for name in &hung {
        device.until_state(name, "Stopped(Ok)");
    }
}
