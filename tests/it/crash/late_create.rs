//! Tests late creates: the engine finishes creating a container after the agent that requested it
//! has died and the next agent has failed to find it.

use crate::crash::helpers::assert_restart_changes_nothing;
use crate::support::converged::{ExpectedState, ExpectedWorkload, until_converged};
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::{run_in_parallel, until};

/// Returns a device whose agent was killed while the engine was still creating the container for
/// `web`, and that container's name. The create is still pending and the agent is not restarted.
pub fn crash_during_pending_create() -> (Device, String) {
    let mut device = Device::running(&["other"]);
    device.engine.inject_next(Route::Create, 1, InjectedFault::Postponed);
    device.engine.clear_requests();
    device.deploy(&service("web"));
    let name = until("the create request to reach the engine", || {
        let requests = device.engine.requests();
        requests.into_iter().find(|(route, _)| *route == Route::Create).map(|(_, name)| name)
    });
    device.kill9();
    device.engine.clear_requests();
    (device, name)
}

/// Waits until the agent has sent an inspect, remove or create request for the container `name`.
pub fn until_container_requested(device: &Device, name: &str) {
    until("a request about the container", || {
        let requests = device.engine.requests();
        let is_about_container = |(route, target): &(Route, String)| {
            target == name && matches!(route, Route::Inspect | Route::Remove | Route::Create)
        };
        requests.iter().any(is_about_container).then_some(())
    });
}

/// Returns true if the engine has a container with this name.
pub fn container_exists(device: &Device, name: &str) -> bool {
    device.engine.containers().iter().any(|container| container.name == name)
}

/// A test step that runs while the engine is still creating a container for a killed agent. Returns
/// the expected final workloads.
type BeforeLateCreate = fn(&Device) -> Vec<ExpectedWorkload>;

/// Keeps the workload `web`, and deploys another, while the killed agent's request to create its
/// container is still pending.
fn keep_workload(device: &Device) -> Vec<ExpectedWorkload> {
    // A container create request of the killed agent that may still complete must not block any
    // workload.
    device.deploy(&service("more"));
    device.until_running(&["other", "more", "web"]);
    let keys = ["default/other", "default/more", "default/web"];
    keys.map(|key| ExpectedWorkload::exactly(key, ExpectedState::Running(1))).into()
}

/// Removes the workload `web` while the killed agent's request to create its container is still
/// pending.
fn remove_workload(device: &Device) -> Vec<ExpectedWorkload> {
    let removed = device.cli(&["rm", "web"]);
    assert_eq!(removed.code, 0, "{}", removed.err);
    let web = ExpectedWorkload::exactly("default/web", ExpectedState::Gone);
    vec![ExpectedWorkload::exactly("default/other", ExpectedState::Running(1)), web]
}

#[test]
fn late_create_leaves_no_extra_container() {
    let cases: [(&str, BeforeLateCreate); 2] =
        [("workload kept", keep_workload), ("workload removed", remove_workload)];
    run_in_parallel(&cases, |case| {
        let (mut device, name) = crash_during_pending_create();
        device.start();
        until_container_requested(&device, &name);
        let expected = case(&device);
        device.engine.clear_faults();
        until("the late create to complete", || container_exists(&device, &name).then_some(()));
        let state = until_converged(&expected, || device.system_state());
        assert_restart_changes_nothing(&mut device, &expected, &state);
    });
}
