//! A create that the engine finishes when the agent that asked for it is dead, and the next one has
//! looked for it in vain.

use crate::crash::kit::assert_restart_changes_nothing;
use crate::support::at_rest::{ExpectedState, ExpectedWorkload, until_converged};
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::{run_in_parallel, until};

/// A device whose agent died in the middle of the create of `web`, which is not done yet, and does
/// not run again yet; the name of the instance.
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

/// Waits until the agent has looked for the instance.
pub fn until_container_requested(device: &Device, name: &str) {
    until("a request about the container", || {
        let requests = device.engine.requests();
        let is_about_container = |(route, target): &(Route, String)| {
            target == name && matches!(route, Route::Inspect | Route::Remove | Route::Create)
        };
        requests.iter().any(is_about_container).then_some(())
    });
}

/// Whether a container of this name is there.
pub fn container_exists(device: &Device, name: &str) -> bool {
    device.engine.containers().iter().any(|container| container.name == name)
}

/// What happens before it comes, and what is wanted then.
type BeforeLateCreate = fn(&Device) -> Vec<ExpectedWorkload>;

/// Its workload is declared still.
fn keep_workload(device: &Device) -> Vec<ExpectedWorkload> {
    // Nothing is held up by what may still come.
    device.deploy(&service("more"));
    device.until_running(&["other", "more", "web"]);
    let keys = ["default/other", "default/more", "default/web"];
    keys.map(|key| ExpectedWorkload::exactly(key, ExpectedState::Running(1))).into()
}

/// Its workload is removed before it comes.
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
