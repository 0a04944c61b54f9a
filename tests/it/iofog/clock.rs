//! Tests of a device whose wall clock starts in 1970. libfaketime shifts the agent's clock.

use std::fs;

use bargee::os::clock;
use serde_json::{Value, json};

use super::controller::{Controller, TIMING, until_connection, until_only_running};
use super::fake::Version;
use crate::support::agent::write_file;
use crate::support::certificates::Certificates;
use crate::support::device::Device;
use crate::support::timing::faketime_library;

/// Returns a started device whose wall clock shows the second day of 1970.
fn device_in_1970() -> Device {
    let mut device = Device::new();
    device.set_timing(TIMING);
    device.set_env("LD_PRELOAD", faketime_library());
    device.set_env("FAKETIME_TIMESTAMP_FILE", device.path("clock").to_str().unwrap());
    device.set_env("FAKETIME_NO_CACHE", "1");
    device.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    set_clock_to_1970(&device);
    device.start();
    device
}

fn set_clock_to_1970(device: &Device) {
    set_clock_back(device, clock::wall_ms() / 1_000 - 86_400);
}

/// Makes the device's wall clock lag behind the real time by `seconds`.
fn set_clock_back(device: &Device, seconds: u64) {
    write_file(&device.path("new-clock"), format!("-{seconds}\n").as_bytes());
    fs::rename(device.path("new-clock"), device.path("clock")).unwrap();
}

#[test]
#[ignore = "test.sh system"]
fn device_in_1970_provisions_and_reports_in_the_controllers_time() {
    let (controller, mut device) = (Controller::start(), device_in_1970());
    let started_ms = clock::wall_ms();
    controller.provision(&device);
    // After a restart, the agent has to learn the Controller's time again.
    device.kill9();
    device.start();
    controller.deploy(&[json!({"name": "web"})]);
    controller.until_reported("web", "RUNNING");
    assert!(device.workload("web").created_at < 2 * 86_400_000, "the clock was not set back");
    let agent = controller.call("GET", &format!("/iofog/{}", controller.agent), Value::Null);
    assert!(agent["lastStatusTime"].as_u64().unwrap() >= started_ms, "{agent}");
}

#[test]
#[ignore = "test.sh system"]
fn tls_failure_names_the_clock_and_ends_when_the_time_is_set() {
    let (certificates, mut device) = (Certificates::new(), device_in_1970());
    let controller = Controller::start_with(Version::V3_7, Some(certificates.server_config()));
    let (ca, key) = (certificates.ca.to_str().unwrap(), controller.key());
    let provision = ["provision", "--controller", &controller.proxy.url, "--ca", ca, &key];
    let refused = device.cli(&provision);
    assert!(refused.code == 1 && refused.err.contains("clock"), "{refused:?}");
    set_clock_back(&device, 0);
    assert_eq!(device.cli(&provision).code, 0);

    device.kill9();
    set_clock_to_1970(&device);
    device.start();
    controller.deploy(&[json!({"name": "web"})]);
    until_connection(&device, "reason", "ClockSkew");
    set_clock_back(&device, 0);
    until_only_running(&device, &["web"]);
    until_connection(&device, "state", "connected");
}
