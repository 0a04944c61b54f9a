//! Helpers shared by the crash tests.

use crate::crash::database;
use crate::support::converged::{ExpectedWorkload, SystemState, until_converged};
use crate::support::device::{Device, TIMING};
use crate::support::scripted_engine::Route;
use crate::support::timing::SHORT;
use bargee::domain::timing::Timing;

/// Short delays that let a restarted agent finish its journaled operations quickly. Do not use them
/// if the engine may still be creating a container for the killed agent, because the restarted
/// agent would stop looking for that container too early.
pub const QUICK_RECOVERY: Timing = Timing { stable: SHORT, late_create: SHORT, ..TIMING };

/// Kills and restarts the agent, and asserts that the new agent changes nothing.
pub fn assert_restart_changes_nothing(
    device: &mut Device,
    expected: &[ExpectedWorkload],
    before: &SystemState,
) {
    device.kill9();
    device.engine.clear_requests();
    device.launch();
    let after = until_converged(expected, || device.system_state());
    assert_eq!(after.stable_state(), before.stable_state());
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());
    assert_eq!(device.engine.count(Route::CreateNetwork), 0);
    assert_eq!(device.engine.count(Route::RemoveNetwork), 0);
}

/// Asserts that the database mentions every container on the engine, in a workload record or a
/// journal entry. This must hold no matter which writes were lost.
pub fn assert_all_containers_recorded(device: &Device) {
    let database = device.data("bargee.db");
    let known = [database::workloads(&database), database::entries(&database)].concat();
    for container in device.engine.containers() {
        let is_known = known.iter().any(|(_, text)| text.contains(&container.name));
        assert!(is_known, "the database does not mention container {}: {known:?}", container.name);
    }
}
