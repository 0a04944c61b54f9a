//! Tests the agent against responses that were recorded from a real container engine.

use crate::support::device::{Device, workload};
use crate::support::recorded::replay_fault;
use crate::support::scripted_engine::{PULLED_IMAGE, Route};
use crate::support::until;
use bargee::api::wire;

/// Starts an agent whose fake engine replays a real engine's ping, version, info and container list
/// responses.
fn device_with_recordings() -> Device {
    let mut device = Device::new();
    device.engine.inject(Route::Ping, replay_fault("ping"));
    device.engine.inject(Route::Version, replay_fault("version"));
    device.engine.inject(Route::Info, replay_fault("info"));
    device.engine.inject_next(Route::List, 1, replay_fault("list"));
    device.start();
    device
}

#[test]
fn workload_recovers_from_recorded_engine_errors() {
    let device = device_with_recordings();
    // The containers in the recorded Docker response belong to another node, so the agent must not
    // touch them.
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());

    device.engine.inject_next(Route::Image, 1, replay_fault("image-absent"));
    device.engine.inject_next(Route::Pull, 1, replay_fault("pull-no-tag"));
    device.engine.inject_next(Route::Start, 1, replay_fault("start-port-taken"));
    let web = workload("web", "serve", "restart: {delay: 100ms}, stop: {grace: 1s}");
    let web = web.replace("never", "missing");
    let web = web.replace(crate::support::scripted_engine::IMAGE, PULLED_IMAGE);
    device.deploy(&web);
    let wait_for_error = |fragment: &str| {
        device.until("web", |workload| workload.last_error.contains(fragment));
    };
    wait_for_error("manifest unknown");
    wait_for_error("address already in use");
    device.until_state("web", "Running(Ok)");
    assert_eq!(device.engine.count(Route::Pull), 2);
    assert_eq!(device.engine.count(Route::Start), 2);
    let container = device.container("web");

    // The engine rejects one kill request with "not running". The agent must inspect the container
    // instead of trusting that.
    device.engine.inject_next(Route::Kill, 1, replay_fault("kill-stopped"));
    assert_eq!(device.cli(&["stop", "web"]).code, 0);
    device.until("web", |workload| workload.state == wire::State::Stopped);
    assert_eq!(device.container("web").id, container.id);
}

#[test]
fn missing_command_is_reported_with_recorded_engine_message() {
    let device = device_with_recordings();
    device.engine.inject(Route::Start, replay_fault("start-no-command"));
    device.deploy(&workload("web", "serve", "restart: {delay: 100ms}"));
    let failed = until("the agent to give up on the workload", || {
        Some(device.workload("web"))
            .filter(|workload| workload.runtime_state == wire::RuntimeState::Failed)
    });
    assert_eq!(failed.full_state(), "Pending(StartingFailed)");
    assert!(failed.error_message.contains("/no/such/command"), "{}", failed.error_message);
}
