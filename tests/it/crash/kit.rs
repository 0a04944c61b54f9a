//! What the tests of crashes share.

use crate::crash::database;
use crate::support::at_rest::{Scene, Wanted, until_at_rest};
use crate::support::device::{Device, TIMING};
use crate::support::scripted_engine::Route;
use crate::support::timing::SHORT;
use bargee::domain::timing::Timing;

/// Short delays, so that a restarted agent empties its journal quickly. Use them only if no create
/// request of the killed agent can still complete: the new agent soon stops checking for that.
pub const QUICK_RECOVERY: Timing = Timing { stable: SHORT, late_create: SHORT, ..TIMING };

/// Starts the agent once more, which must not change anything.
pub fn start_again_and_compare(device: &mut Device, wanted: &[Wanted], before: &Scene) {
    device.kill9();
    device.engine.forget_requests();
    device.launch();
    let after = until_at_rest(wanted, || device.scene());
    assert_eq!(after.still(), before.still());
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.told());
    assert_eq!(device.engine.count(Route::MakeNetwork), 0);
    assert_eq!(device.engine.count(Route::RemoveNetwork), 0);
}

/// Whatever was lost, the database knows of every container: by its workload, or by an entry.
pub fn expect_all_known(device: &Device) {
    let database = device.data("bargee.db");
    let known = [database::workloads(&database), database::entries(&database)].concat();
    for made in device.engine.containers() {
        let is_known = known.iter().any(|(_, text)| text.contains(&made.name));
        assert!(is_known, "nothing is written about {}: {known:?}", made.name);
    }
}
