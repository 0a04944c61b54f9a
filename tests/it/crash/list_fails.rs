//! Tests crash recovery when the engine's container list fails, hangs, or is empty while pings fail
//! too. The agent must leave interrupted operations alone until it gets a reliable list.

use bargee::api::wire::JournalEntry;

use crate::crash::helpers::{QUICK_RECOVERY, assert_restart_changes_nothing};
use crate::support::converged::{ExpectedState, ExpectedWorkload, SystemState, until_converged};
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::{run_in_parallel, until};

/// Returns a device whose agent was killed while creating `web` and removing `old`. The workload
/// `other` is running.
fn crashed_device() -> Device {
    let mut device = Device::running_with(QUICK_RECOVERY, &["other", "old"]);
    device.engine.clear_requests();
    device.engine.inject_for(Route::Create, "bargee-web-", InjectedFault::LostResponse);
    device.engine.inject_for(Route::Inspect, "bargee-web-", InjectedFault::Hang);
    device.engine.inject_for(Route::Remove, "bargee-old-", InjectedFault::Hang);
    device.deploy(&service("web"));
    assert_eq!(device.request("DELETE", "/v1/ms/old", "").unwrap().0, 202);
    until("the create and remove requests to reach the engine", || {
        let count = |route| device.engine.count(route);
        (count(Route::Create) == 1 && count(Route::Remove) == 1).then_some(())
    });
    device.kill9();
    device.engine.clear_faults();
    device.engine.clear_requests();
    device
}

/// Makes the engine's container list fail in each of several ways, and calls `check` for each. The
/// engine is never healthy between two failures.
fn for_each_list_failure(device: &Device, check: impl Fn(&str)) {
    let failures: [(&str, &[(Route, InjectedFault)]); 3] = [
        ("list returns 500", &[(Route::List, InjectedFault::Status(500))]),
        ("list hangs", &[(Route::List, InjectedFault::Hang)]),
        (
            "list is empty and ping fails",
            &[
                (Route::List, InjectedFault::Body("[]".to_owned())),
                (Route::Ping, InjectedFault::Status(500)),
            ],
        ),
    ];
    for (failure, faults) in failures {
        device.engine.replace_faults(faults);
        device.engine.close_connections();
        check(failure);
    }
    device.engine.clear_faults();
}

const EXPECTED: [(&str, ExpectedState); 3] = [
    ("default/other", ExpectedState::Running(1)),
    ("default/web", ExpectedState::Running(1)),
    ("default/old", ExpectedState::Gone),
];

/// A test case that makes the engine's container list fail, and returns the final state of the
/// agent and the engine.
type Case = fn(&mut Device) -> SystemState;

/// Makes the engine's container list requests fail from the moment the agent starts.
fn list_fails_at_startup(device: &mut Device) -> SystemState {
    let fingerprint = device.fingerprint();
    device.engine.inject(Route::List, InjectedFault::Status(500));
    device.launch();
    let entries = device.journal();
    assert_eq!(entries.len(), 2, "{entries:?}");
    for_each_list_failure(device, |failure| {
        device.allow_retries(2);
        assert_eq!(
            device.engine.count_changes(),
            0,
            "{failure}: {}",
            device.engine.request_summary()
        );
        assert_eq!(device.fingerprint(), fingerprint, "{failure}");
        assert_eq!(entry_summaries(&device.journal()), entry_summaries(&entries), "{failure}");
    });
    until_converged(&EXPECTED.map(ExpectedWorkload::from), || device.system_state())
}

/// Makes the engine's container list requests fail after the agent has reached the desired state.
fn list_fails_while_running(device: &mut Device) -> SystemState {
    device.launch();
    let expected = EXPECTED.map(ExpectedWorkload::from);
    let before = until_converged(&expected, || device.system_state());
    device.engine.clear_requests();
    for_each_list_failure(device, |failure| {
        device.allow_retries(2);
        assert_eq!(
            device.engine.count_changes(),
            0,
            "{failure}: {}",
            device.engine.request_summary()
        );
    });
    let after = until_converged(&expected, || device.system_state());
    assert_eq!(after.stable_state(), before.stable_state());
    after
}

#[test]
fn changes_nothing_while_container_list_is_unreliable() {
    let cases: [(&str, Case); 2] =
        [("at startup", list_fails_at_startup), ("while running", list_fails_while_running)];
    run_in_parallel(&cases, |case| {
        let mut device = crashed_device();
        let state = case(&mut device);
        assert_restart_changes_nothing(&mut device, &EXPECTED.map(ExpectedWorkload::from), &state);
    });
}

/// Returns the sequence number, direction (`create` or `remove`) and container name of each journal
/// entry.
fn entry_summaries(entries: &[JournalEntry]) -> Vec<(u64, &str, &str)> {
    entries.iter().map(|entry| (entry.seq, &*entry.direction, &*entry.container_name)).collect()
}
