//! Tests the convergence check that the crash tests rely on: it must report every way in which the
//! agent and the engine differ from the expected state.

use std::collections::BTreeMap;

use bargee::api::wire;
use bargee::api::wire::{FailedUpdate, JournalEntry, Workload};

use crate::support::converged::{EngineContainer, ExpectedState, ExpectedWorkload, SystemState};

const KEY: &str = "shop/web";

fn container(id: &str, generation: u64) -> EngineContainer {
    let name = format!("bargee-web-{id}");
    let generation = generation.to_string();
    let labels = [
        ("uid", "u"),
        ("application", "shop"),
        ("name", "web"),
        ("instance", &name),
        ("generation", &generation),
        ("store", "s"),
    ];
    let labels = labels.map(|(name, value)| (format!("bargee.{name}"), value.to_owned()));
    EngineContainer {
        id: id.to_owned(),
        labels: BTreeMap::from(labels),
        name,
        status: "running".to_owned(),
        started: "1".to_owned(),
        network: "n".to_owned(),
    }
}

/// Returns a converged state in which generation 2 of one workload is running.
fn converged_state() -> SystemState {
    let web = Workload {
        uid: "u".to_owned(),
        application: "shop".to_owned(),
        name: "web".to_owned(),
        desired_state: wire::DesiredState::Running,
        state: wire::State::Running,
        substate: wire::Substate::Ok,
        generation: 2,
        observed_generation: 2,
        container_id: "c".to_owned(),
        ..Workload::default()
    };
    SystemState {
        store: "s".to_owned(),
        containers: vec![container("c", 2)],
        networks: vec!["n".to_owned()],
        workloads: vec![web],
        ..SystemState::default()
    }
}

type Change = fn(&mut SystemState);

/// Applies `change` to a converged state and returns the problems reported when generation 2 is
/// expected to run.
fn problems_after(change: impl FnOnce(&mut SystemState)) -> String {
    let mut state = converged_state();
    change(&mut state);
    state.problems(&[(KEY, ExpectedState::Running(2)).into()]).join("; ")
}

#[test]
fn reports_each_kind_of_unconverged_state() {
    assert_eq!(problems_after(|_| {}), "");
    let cases: [(&str, Change); 12] = [
        ("no container", |state| state.containers.clear()),
        ("2 containers", |state| state.containers.push(container("d", 2))),
        ("does not run", |state| state.containers[0].status = "exited".to_owned()),
        ("container \"c\" and \"d\"", |state| state.containers = vec![container("d", 2)]),
        ("generation \"2\" and \"1\"", |state| state.containers = vec![container("c", 1)]),
        ("observed generation", |state| state.workloads[0].observed_generation = 1),
        ("the workload does not exist", |state| state.workloads.clear()),
        ("Starting", |state| state.workloads[0].substate = wire::Substate::Starting),
        ("network m", |state| state.networks.push("m".to_owned())),
        ("in the journal", |state| state.journal.push(JournalEntry::default())),
        ("in progress", |state| state.busy_reason = "1 tasks are in progress".to_owned()),
        ("bug: x", |state| state.log = "a\nbug: x\n".to_owned()),
    ];
    for (expected_text, change) in cases {
        let problems = problems_after(change);
        assert!(problems.contains(expected_text), "{expected_text}: {problems:?}");
    }
}

#[test]
fn compares_state_with_acknowledged_outcomes() {
    let state = converged_state();
    let matches = |outcomes: &[ExpectedState]| {
        state.problems(&[ExpectedWorkload::any_of(KEY, outcomes)]).is_empty()
    };
    assert!(matches(&[ExpectedState::Running(1), ExpectedState::Running(2)]));
    assert!(!matches(&[ExpectedState::Running(1), ExpectedState::Gone]));
    assert!(!matches(&[ExpectedState::Stopped(2)]));
    let problems = state.problems(&[]).join("; ");
    assert!(problems.contains("unexpected workload shop/web"), "{problems}");
    assert!(problems.contains("left on the engine: bargee-web-c"), "{problems}");
}

#[test]
fn distinguishes_rolled_back_and_never_created_workloads() {
    let matches = |outcome: ExpectedState, change: Change| {
        let mut state = converged_state();
        change(&mut state);
        state.problems(&[(KEY, outcome).into()]).is_empty()
    };
    let failed = |state: &mut SystemState| {
        state.containers = vec![container("c", 1)];
        let failed =
            FailedUpdate { generation: 2, message: "x".to_owned(), ..FailedUpdate::default() };
        state.workloads[0].failed_update = Some(failed);
    };
    let rolled_back = |running| ExpectedState::RolledBack { running, desired: 2 };
    assert!(matches(rolled_back(1), failed));
    assert!(!matches(ExpectedState::Running(2), failed));
    assert!(!matches(rolled_back(2), failed));
    // The older generation runs, but the workload reports no failed update, so this is not a
    // rollback.
    assert!(!matches(rolled_back(1), |scene| scene.containers = vec![container("c", 1)]));

    let without_container = |state: &mut SystemState| {
        state.containers.clear();
        state.networks = vec!["bargee-s-shop".to_owned()];
        let web = &mut state.workloads[0];
        (web.state, web.substate) = (wire::State::Pending, wire::Substate::Starting);
        web.container_id.clear();
    };
    assert!(matches(ExpectedState::Waiting(2), without_container));
    assert!(!matches(ExpectedState::Waiting(1), without_container));
    assert!(!matches(ExpectedState::Waiting(2), |_| {}));
}
