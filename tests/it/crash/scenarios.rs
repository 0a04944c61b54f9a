//! The workload operations during which the crash tests kill the agent.

use crate::crash::helpers::QUICK_RECOVERY;
use crate::support::converged::{ExpectedState, ExpectedWorkload};
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::until;

/// An operation to crash the agent in, with its setup and expected results.
pub struct Scenario {
    /// Sets up the crash scenario's initial state on a test device where the unrelated workload
    /// `other` is already running.
    pub prepare: fn(&Device),
    /// Triggers the operation during which the agent will be killed. Returns true if the agent
    /// acknowledged the request.
    pub trigger: fn(&Device) -> bool,
    /// The state of workload `web` before the operation under test. Also a valid final state if the
    /// agent died before acknowledging the request.
    pub before: ExpectedState,
    /// The required final state of workload `web` if the agent acknowledged the request before it
    /// was killed.
    pub after: ExpectedState,
    /// True if the scenario's request, once the agent has acknowledged it, must restart or replace
    /// the container.
    pub expects_new_run: bool,
}

/// Crash scenario: the agent is killed while a new workload is deployed.
pub const CREATE: Scenario = Scenario {
    prepare: |_| {},
    trigger: |device| accepted(device.request("POST", APPLY, &service("web"))),
    before: ExpectedState::Gone,
    after: ExpectedState::Running(1),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while a running workload is stopped.
pub const STOP: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| accepted(device.request("POST", "/v1/ms/web/stop", "")),
    before: ExpectedState::Running(1),
    after: ExpectedState::Stopped(1),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while a stopped workload is started.
pub const START: Scenario = Scenario {
    prepare: stop_web,
    trigger: |device| accepted(device.request("POST", "/v1/ms/web/start", "")),
    before: ExpectedState::Stopped(1),
    after: ExpectedState::Running(1),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while a running workload is restarted.
pub const RESTART: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| accepted(device.request("POST", "/v1/ms/web/restart", "")),
    before: ExpectedState::Running(1),
    after: ExpectedState::Running(1),
    expects_new_run: true,
};

/// Crash scenario: the agent is killed while a running workload gets a new container from the same
/// manifest.
pub const REBUILD: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| accepted(device.request("POST", "/v1/ms/web/rebuild", "")),
    before: ExpectedState::Running(1),
    after: ExpectedState::Running(2),
    expects_new_run: true,
};

/// Crash scenario: the agent is killed while a running workload is updated to a changed manifest.
pub const UPDATE: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| accepted(device.request("POST", APPLY, &updated_manifest())),
    before: ExpectedState::Running(1),
    after: ExpectedState::Running(2),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while it retries the failed removal of an updated workload's
/// old container.
pub const REPLACE: Scenario = Scenario {
    prepare: update_web_with_failing_removal,
    trigger: |device| {
        device.engine.clear_faults();
        accepted(device.request("POST", "/v1/journal/replay", ""))
    },
    before: ExpectedState::Running(2),
    after: ExpectedState::Running(2),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while it recreates a container that was removed externally.
pub const RECREATE: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| {
        device.engine.force_remove("bargee-web-");
        false
    },
    before: ExpectedState::Running(1),
    after: ExpectedState::Running(1),
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while a running workload is removed.
pub const REMOVE: Scenario = Scenario {
    prepare: run_web,
    trigger: |device| accepted(device.request("DELETE", "/v1/ms/web", "")),
    before: ExpectedState::Running(1),
    after: ExpectedState::Gone,
    expects_new_run: false,
};

/// Crash scenario: the agent is killed while a stopped workload is removed.
pub const REMOVE_STOPPED: Scenario = Scenario {
    prepare: stop_web,
    trigger: |device| accepted(device.request("DELETE", "/v1/ms/web", "")),
    before: ExpectedState::Stopped(1),
    after: ExpectedState::Gone,
    expects_new_run: false,
};

/// The `application/name` of an unrelated workload, which no crash scenario may affect.
const OTHER: &str = "beside/other";
const APPLY: &str = "/v1/deploy/microservices:apply";

impl Scenario {
    /// Returns the expected final state of both workloads, `web` and the unaffected `other`.
    pub fn expected_workloads(&self, acknowledged: bool) -> [ExpectedWorkload; 2] {
        let web = match acknowledged {
            true => ExpectedWorkload::exactly("default/web", self.after),
            false => ExpectedWorkload::any_of("default/web", &[self.before, self.after]),
        };
        [web, ExpectedWorkload::exactly(OTHER, ExpectedState::Running(1))]
    }
}

/// Returns a test device (an agent and a fake engine) in the crash scenario's initial state.
pub fn prepare_device(scenario: &Scenario) -> Device {
    let device = Device::with_timing(QUICK_RECOVERY);
    // Put the unrelated workload `other` in a different application, so that creating and removing
    // `web` also creates and removes its application's network.
    let other = service("other").replace("{name: other}", "{name: other, application: beside}");
    device.deploy(&other);
    device.until_running(&["other"]);
    (scenario.prepare)(&device);
    device.engine.clear_requests();
    device
}

fn run_web(device: &Device) {
    device.deploy(&service("web"));
    device.until_running(&["web"]);
}

fn stop_web(device: &Device) {
    run_web(device);
    assert_eq!(device.cli(&["stop", "web"]).code, 0);
    device.until_state("web", "Stopped(Ok)");
}

/// Updates `web` so that the new container runs but the engine fails to remove the old one.
fn update_web_with_failing_removal(device: &Device) {
    run_web(device);
    device.engine.inject_for(Route::Remove, "bargee-web-", InjectedFault::Status(500));
    device.deploy(&updated_manifest());
    until("the removal to fail", || {
        let journal = device.journal();
        journal.iter().any(|entry| !entry.error.is_empty()).then_some(())
    });
    device.until_running(&["web"]);
}

/// Returns a changed manifest for `web` that requires a new container.
fn updated_manifest() -> String {
    service("web").replace("[serve]", "[serve, again]")
}

fn accepted(response: Option<(u16, String)>) -> bool {
    match response {
        Some((200 | 202, _)) => true,
        Some((status, body)) => panic!("unexpected response {status}: {body}"),
        None => false,
    }
}
