//! Helpers that snapshot an agent and its real engine, and check that they have converged to the
//! expected state.

use std::thread;
use std::time::Duration;

use crate::support::agent::Agent;
use crate::support::converged::{
    EngineContainer, ExpectedWorkload, StableState, SystemState, until_converged,
};
use crate::support::docker_api::Container;
use crate::support::permits::{Permit, Permits};
use crate::support::proxy::{Proxy, is_change};

/// The pause between two reads of the agent's and the engine's state. Each read makes about a dozen
/// calls to the engine, which other tests share.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Limits how many agent crash scenarios do work at the same time, across all tests.
pub static CRASH_TEST_PERMITS: Permits = Permits::new(6);

fn to_container_snapshot(container: Container) -> EngineContainer {
    let Container { id, inspect, status, started_at: started, .. } = container;
    let text = |pointer: &str| inspect.pointer(pointer).unwrap().as_str().unwrap().to_owned();
    let labels = serde_json::from_value(inspect["Config"]["Labels"].clone()).unwrap();
    let name = text("/Name").trim_start_matches('/').to_owned();
    // Podman reports the network mode `bridge` for every bridge network, so prefer the name of the
    // network that the container joined.
    let joined = inspect["NetworkSettings"]["Networks"].as_object();
    let joined = joined.and_then(|all| all.keys().next()).cloned();
    let network = joined.unwrap_or_else(|| text("/HostConfig/NetworkMode"));
    EngineContainer { id, name, labels, status, started, network }
}

/// Reads the agent's current state. If the agent is idle, also reads its containers, networks and
/// log. Returns `None` if the agent does not respond.
pub fn read_system_state(agent: &Agent) -> Option<SystemState> {
    thread::park_timeout(POLL_INTERVAL);
    let state = SystemState::read(|path| agent.get(path))?;
    if !state.busy_reason.is_empty() || !state.journal.is_empty() {
        return Some(state);
    }
    Some(SystemState {
        containers: agent.containers().into_iter().map(to_container_snapshot).collect(),
        networks: agent.networks(),
        log: agent.log(),
        ..state
    })
}

/// Waits until the system has converged to the expected states. Then kills and restarts the agent,
/// and asserts that neither the restart nor a journal replay sends a mutating request to the
/// engine.
pub fn assert_converged(
    agent: &mut Agent,
    proxy: &Proxy,
    expected: &[ExpectedWorkload],
    permit: &mut Permit<'_>,
) -> SystemState {
    let state = permit.until_converged(expected, || read_system_state(agent));
    agent.kill9();
    proxy.take_requests();
    agent.start();
    // The journal replay request returns only after the agent has finished all the work triggered
    // by its startup.
    assert_eq!(agent.post("/v1/journal/replay").0, 200);
    let again = until_converged(expected, || read_system_state(agent));
    assert_eq!(durable_state(again.clone()), durable_state(state));
    let mut changes = proxy.take_requests();
    changes.retain(|line| is_change(line) && !is_create_retry(&again, line));
    assert!(
        changes.is_empty(),
        "an agent restarted in a converged state sent mutating requests: {changes:#?}"
    );
    again
}

/// Returns whether an engine request is the periodic retry for a workload whose container cannot be
/// created.
fn is_create_retry(state: &SystemState, line: &str) -> bool {
    state.workloads.iter().filter(|workload| workload.container_id.is_empty()).any(|workload| {
        let name = format!("/containers/create?name=bargee-{}-", workload.name);
        line.contains(&name) || line.ends_with("/networks/create")
    })
}

/// Returns the parts of the agent's and the engine's state that must survive an agent crash.
/// Restart counts are excluded: they are persisted only every 5 s, so a killed agent may lose the
/// latest ones.
fn durable_state(mut state: SystemState) -> StableState {
    state.workloads.iter_mut().for_each(|workload| workload.restart_count = 0);
    state.stable_state()
}
