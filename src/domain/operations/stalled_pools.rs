//! Raises the `WorkersStalled` condition while a pool of threads makes no progress.

use crate::domain::protocol::Pool;
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;

/// Sets or clears the condition, given the pools that are `stalled` now.
pub(crate) fn report_stalled_pools(cx: &mut Cx, stalled: &[Pool]) {
    if stalled.is_empty() {
        cx.out.conditions.clear(ConditionType::WorkersStalled);
        return;
    }
    let activity = |pool: &Pool| match pool {
        Pool::Workers => "calling the engine",
        Pool::Starts => "starting containers",
        Pool::ManifestScan => "reading the manifests directory",
    };
    let activities: Vec<&str> = stalled.iter().map(activity).collect();
    let text = format!(
        "all threads for {} have been blocked for at least {}; check the engine, and look for a \
         mount that does not respond",
        activities.join(" and for "),
        cx.env.timing.monitor_stall
    );
    cx.warn_condition(ConditionType::WorkersStalled, text);
}
