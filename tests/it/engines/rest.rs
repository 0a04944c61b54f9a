//! An agent and its engine at one time, for the check of what holds at rest.

use std::thread;
use std::time::Duration;

use crate::support::agent::Agent;
use crate::support::at_rest::{
    EngineContainer, ExpectedWorkload, StableState, SystemState, until_converged,
};
use crate::support::docker_api::Container;
use crate::support::places::{Permit, Permits};
use crate::support::proxy::{Proxy, is_change};

/// Between two looks. Each asks the engine a dozen times, while other tests need it too.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// For agents that die, in whichever tests.
pub static CRASH_TEST_PERMITS: Permits = Permits::new(6);

fn to_container_snapshot(container: Container) -> EngineContainer {
    let Container { id, inspect, status, started_at: started, .. } = container;
    let text = |pointer: &str| inspect.pointer(pointer).unwrap().as_str().unwrap().to_owned();
    let labels = serde_json::from_value(inspect["Config"]["Labels"].clone()).unwrap();
    let name = text("/Name").trim_start_matches('/').to_owned();
    // The mode is `bridge` on Podman for each of them.
    let joined = inspect["NetworkSettings"]["Networks"].as_object();
    let joined = joined.and_then(|all| all.keys().next()).cloned();
    let network = joined.unwrap_or_else(|| text("/HostConfig/NetworkMode"));
    EngineContainer { id, name, labels, status, started, network }
}

/// Everything that is there now; `None`: nobody answers.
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

/// Waits until everything is as `wanted`, and then holds that an agent which is killed and started
/// leaves it so: it asks the engine for no change, and neither does a replay of its journal.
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
    // It is answered after all that the start itself led to.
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

/// What cannot be made is tried again and again.
fn is_create_retry(state: &SystemState, line: &str) -> bool {
    state.workloads.iter().filter(|workload| workload.container_id.is_empty()).any(|one| {
        let name = format!("/containers/create?name=bargee-{}-", one.name);
        line.contains(&name) || line.ends_with("/networks/create")
    })
}

/// What must be the same. Counters are written every 5 s, so that an agent that is killed may lose
/// the newest.
fn durable_state(mut state: SystemState) -> StableState {
    state.workloads.iter_mut().for_each(|workload| workload.restart_count = 0);
    state.stable_state()
}
