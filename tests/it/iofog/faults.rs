//! Tests of an agent whose ioFog Controller fails, on the fake engine.

use std::fs;

use bargee::domain::timing::Timing;
use serde_json::{Value, json};

use super::controller::{Controller, TIMING, until_connection, until_only_running};
use super::proxy::Fault;
use crate::support::device::Device;
use crate::support::timing::NEVER;
use crate::support::{run_each_in_parallel, run_in_parallel, until};

/// Returns an ioFog Controller, and a device that is provisioned with it and runs a microservice
/// named `web`.
fn running_web() -> (Controller, Device) {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    controller.deploy(&[json!({"name": "web", "env": [{"key": "A", "value": "1"}]})]);
    controller.provision(&device);
    until_only_running(&device, &["web"]);
    (controller, device)
}

/// Changes the config of `web` in the Controller, which must not restart its container.
fn change_config(controller: &Controller) {
    controller.update("web", json!({"config": r#"{"new":true}"#}));
}

fn until_config_changed(controller: &Controller, device: &Device) {
    let file = device.data(&format!("iofog/config/{}/config.json", controller.uuid("web")));
    until("the new config", || fs::read_to_string(&file).ok()?.contains("new").then_some(()));
}

#[test]
fn torn_list_restarts_nothing() {
    let cases = [
        ("variables missing", Fault::TearNextList(|list| list[0]["env"] = json!([]))),
        ("microservice missing", Fault::TearNextList(|list| *list = json!([]))),
    ];
    run_in_parallel(&cases, |tear| {
        let (controller, device) = running_web();
        let before = device.fingerprint();
        controller.proxy.set_fault(Some(*tear));
        change_config(&controller);
        until_config_changed(&controller, &device);
        assert_eq!(controller.proxy.affected(), 1);
        assert_eq!((device.fingerprint(), device.workload("web").generation), (before, 1));
    });
}

#[test]
fn failing_controller_removes_nothing_and_sync_resumes_afterwards() {
    let cases = [
        (Fault::Disconnect, "Unreachable"),
        (Fault::Respond(401, r#"{"name":"AuthenticationError"}"#), "Unauthorized"),
        (Fault::Respond(200, "<html>Sign in to this network</html>"), "BadResponse"),
        (Fault::RespondToList(200, "{}"), "BadResponse"),
        (Fault::RespondToList(500, r#"{"microservices":[]}"#), "BadResponse"),
    ];
    run_each_in_parallel(&cases, |(fault, reason)| {
        let (controller, device) = running_web();
        let before = device.fingerprint();
        controller.proxy.set_fault(Some(*fault));
        change_config(&controller);
        until_connection(&device, "reason", reason);
        until("a retry", || (controller.proxy.affected() >= 2).then_some(()));
        controller.proxy.set_fault(None);
        until_config_changed(&controller, &device);
        until_connection(&device, "state", "connected");
        assert_eq!(device.fingerprint(), before);
    });
}

#[test]
fn stalled_controller_delays_no_restart_shutdown_or_boot() {
    let timing = Timing { controller_request: NEVER, ..TIMING };
    let (controller, mut device) = (Controller::start(), Device::running_with(timing, &["local"]));
    controller.deploy(&[json!({"name": "web"})]);
    controller.provision(&device);
    until_only_running(&device, &["local", "web"]);
    controller.proxy.set_fault(Some(Fault::Stall));
    until("a stalled request", || (controller.proxy.affected() == 1).then_some(()));
    let crashed = device.container("local");
    device.engine.exit("bargee-local-", 1);
    device.until_started_again("local", &crashed);

    assert_eq!(device.cli(&["stop", "web"]).code, 0);
    device.sigterm();
    device.start();
    assert_eq!(device.cli(&["start", "web"]).code, 0);
    until_only_running(&device, &["local", "web"]);
    until_connection(&device, "state", "connecting");
}

#[test]
fn stop_is_reported_after_an_outage_and_a_crash_of_the_agent() {
    let (controller, mut device) = running_web();
    controller.until_reported("web", "RUNNING");
    controller.proxy.set_fault(Some(Fault::DropStatusReports));
    controller.set_active(false);
    until_only_running(&device, &[]);
    device.kill9();
    controller.proxy.set_fault(None);
    device.start();
    controller.until_reported("web", "STOPPED");
}

#[test]
fn agent_that_the_operator_deleted_keeps_its_workloads_until_deprovision() {
    let (controller, device) = running_web();
    let before = device.fingerprint();
    controller.call("DELETE", &format!("/iofog/{}", controller.agent), Value::Null);
    until_connection(&device, "reason", "Unauthorized");
    assert_eq!(device.fingerprint(), before);
    assert_eq!(device.cli(&["deprovision"]).code, 0);
    until_only_running(&device, &[]);
}
