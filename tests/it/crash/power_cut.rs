//! Simulates a power cut at each disk sync while manifests are applied: the agent is killed and all
//! unsynced data is discarded. An acknowledged apply must survive, and no apply may be stored
//! partially.

use std::thread;

use crate::crash::database;
use crate::crash::helpers::{
    QUICK_RECOVERY, assert_all_containers_recorded, assert_restart_changes_nothing,
};
use crate::crash::power_cut_model::{Disk, WAL_FILE};
use crate::support::converged::{ExpectedState, ExpectedWorkload, SystemState, until_converged};
use crate::support::device::{Device, services};
use crate::support::strace::{SYNCS, kill_at_sync};
use crate::support::{run_each_in_parallel, until};

const NAMES: [&str; 3] = ["a", "b", "c"];
const APPLY: &str = "/v1/deploy/microservices:apply";

fn expected_workloads(acknowledged: bool) -> Vec<ExpectedWorkload> {
    let running = ExpectedState::Running(1);
    let outcomes = if acknowledged { vec![running] } else { vec![running, ExpectedState::Gone] };
    let applied = NAMES.map(|name| ExpectedWorkload::any_of(&format!("default/{name}"), &outcomes));
    let before = ExpectedWorkload::exactly("default/before", running);
    applied.into_iter().chain([before]).collect()
}

fn converged_state(device: &Device) -> Option<SystemState> {
    device.system_state().filter(|state| state.problems(&expected_workloads(true)).is_empty())
}

/// Returns the number of disk syncs that applying manifests causes, and asserts that each SQLite
/// transaction has its own sync.
fn count_syncs() -> usize {
    let device = Device::running(&["before"]);
    let (mut disk, strace) = Disk::watch(&device, &[]);
    device.deploy(&services(&NAMES));
    until("all workloads to run", || converged_state(&device));
    let syncs = strace.count(SYNCS);
    disk.replay(&strace.detach());
    println!("an apply of {} workloads: {:?}", NAMES.len(), disk.syncs);
    let wal_syncs = disk.syncs.iter().filter(|name| *name == WAL_FILE).count();
    // Exactly one sync of the write-ahead log must separate each transaction from the next.
    let one_each: Vec<_> = (0..disk.commits.len()).collect();
    assert_eq!(disk.commits, one_each, "one sync for each transaction");
    assert!(
        disk.commits.len() <= wal_syncs + 1,
        "only one transaction may be waiting for its sync"
    );
    syncs
}

/// Simulates a power cut at the disk sync with index `number` while manifests are applied, and
/// checks that the agent recovers.
fn cut_power_at_sync(number: usize) {
    let mut device = Device::running_with(QUICK_RECOVERY, &["before"]);
    let (mut disk, strace) = Disk::watch(&device, &["-e", &kill_at_sync(number)]);
    let response = thread::scope(|scope| {
        let apply = scope.spawn(|| device.request("POST", APPLY, &services(&NAMES)));
        until("the agent to die", || {
            let finished = apply.is_finished() && converged_state(&device).is_some();
            (device.is_dead() || finished).then_some(())
        });
        device.send_sigkill();
        apply.join().unwrap()
    });
    assert!(response.as_ref().is_none_or(|(status, _)| *status == 200), "{response:?}");
    device.kill9();
    disk.replay(&strace.wait());
    disk.cut_power();
    assert_all_containers_recorded(&device);
    // Check the database directly, because the agent would restore lost workloads from the backup
    // file `workloads.json` and hide the loss.
    let written = database::workloads(&device.data("bargee.db")).len();
    assert!(
        response.is_none() || written == 1 + NAMES.len(),
        "only {written} workloads were stored"
    );

    let expected = expected_workloads(response.is_some());
    device.launch();
    let state = until_converged(&expected, || device.system_state());
    let workload_count = state.workloads.len();
    assert!(
        [1, 1 + NAMES.len()].contains(&workload_count),
        "an apply must be atomic, but found {workload_count} workloads"
    );
    assert_restart_changes_nothing(&mut device, &expected, &state);
    println!(
        "power cut at sync {number}: acknowledged {}, {workload_count} workloads",
        response.is_some()
    );
}

#[test]
#[ignore = "test.sh crash"]
fn b22_acknowledged_apply_survives_power_cut_at_any_sync() {
    let syncs = count_syncs();
    assert!(
        syncs >= 4,
        "expected syncs for the manifests, the snapshot file, and adding and resolving journal \
         entries, but got {syncs}"
    );
    let cases: Vec<_> = (0..syncs).collect();
    run_each_in_parallel(&cases, |number| cut_power_at_sync(*number));
}
