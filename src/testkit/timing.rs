//! Passes a [`Timing`] (the agent's intervals and timeouts) or a [`ClusterTiming`] from a test to
//! the agent process that the test starts.

use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::time::Millis;
use crate::domain::timing::Timing;

/// The environment variable through which a test overrides the agent's intervals and timeouts. The
/// leading underscore keeps it apart from the `BARGEE_*` settings.
pub const VARIABLE: &str = "_BARGEE_TIMING";

/// The environment variable through which a test overrides cluster mode's intervals and TTLs.
pub const CLUSTER_VARIABLE: &str = "_BARGEE_CLUSTER_TIMING";

/// Returns each interval and timeout in `timing`, with the name it has in the `_BARGEE_TIMING`
/// environment variable.
fn periods(timing: &mut Timing) -> [(&'static str, &mut Millis); 19] {
    let Timing {
        stable,
        full_compare,
        retry,
        orphan,
        late_create,
        row_write,
        shutdown_exit,
        stats,
        statsd,
        alert_pending,
        alert_resolve,
        alert_group,
        pull_stall,
        old_engine_wait,
        old_engine_cleanup,
        monitor_stall,
        slow_event,
        controller_request,
        controller_second,
    } = timing;
    [
        ("stable", stable),
        ("full_compare", full_compare),
        ("retry", retry),
        ("orphan", orphan),
        ("late_create", late_create),
        ("row_write", row_write),
        ("shutdown_exit", shutdown_exit),
        ("stats", stats),
        ("statsd", statsd),
        ("alert_pending", alert_pending),
        ("alert_resolve", alert_resolve),
        ("alert_group", alert_group),
        ("pull_stall", pull_stall),
        ("old_engine_wait", old_engine_wait),
        ("old_engine_cleanup", old_engine_cleanup),
        ("monitor_stall", monitor_stall),
        ("slow_event", slow_event),
        ("controller_request", controller_request),
        ("controller_second", controller_second),
    ]
}

fn cluster_periods(timing: &mut ClusterTiming) -> [(&'static str, &mut Millis); 12] {
    let ClusterTiming {
        heartbeat,
        min_heartbeat_ttl,
        max_reconnect,
        refused_retry,
        challenge_wait,
        service_ttl,
        leader_ttl,
        replay_lock_ttl,
        takeover,
        resync,
        reconnect_grace,
        max_retry,
    } = timing;
    [
        ("heartbeat", heartbeat),
        ("min_heartbeat_ttl", min_heartbeat_ttl),
        ("max_reconnect", max_reconnect),
        ("refused_retry", refused_retry),
        ("challenge_wait", challenge_wait),
        ("service_ttl", service_ttl),
        ("leader_ttl", leader_ttl),
        ("replay_lock_ttl", replay_lock_ttl),
        ("takeover", takeover),
        ("resync", resync),
        ("reconnect_grace", reconnect_grace),
        ("max_retry", max_retry),
    ]
}

/// Encodes the agent's intervals and timeouts as a comma-separated list of `name=duration` pairs.
pub fn encode(mut timing: Timing) -> String {
    periods(&mut timing).map(|(name, period)| format!("{name}={period}")).join(",")
}

/// Encodes the intervals and TTLs of cluster mode in the format of [`encode`].
pub fn encode_cluster(mut timing: ClusterTiming) -> String {
    cluster_periods(&mut timing).map(|(name, period)| format!("{name}={period}")).join(",")
}

/// Decodes the agent's intervals and timeouts from a list such as `stable=2s,orphan=1h`. Omitted
/// ones keep their default.
///
/// # Errors
/// An item has an unknown name, or its value is not a positive duration.
pub fn decode(text: &str) -> Result<Timing, String> {
    let mut timing = Timing::DEFAULT;
    set_periods(&mut periods(&mut timing), VARIABLE, text)?;
    Ok(timing)
}

/// Decodes the intervals and TTLs of cluster mode, with the format and the errors of [`decode`].
pub fn decode_cluster(text: &str) -> Result<ClusterTiming, String> {
    let mut timing = ClusterTiming::DEFAULT;
    set_periods(&mut cluster_periods(&mut timing), CLUSTER_VARIABLE, text)?;
    Ok(timing)
}

fn set_periods(all: &mut [(&str, &mut Millis)], variable: &str, text: &str) -> Result<(), String> {
    for item in text.split(',') {
        let invalid = || format!("invalid item '{item}' in {variable}: expected PERIOD=DURATION");
        let (name, value) = item.split_once('=').ok_or_else(invalid)?;
        let (_, period) = all.iter_mut().find(|(known, _)| *known == name).ok_or_else(invalid)?;
        **period = Millis::parse(value).ok_or_else(invalid)?;
    }
    Ok(())
}

/// Returns `timing` with every interval or timeout that is shorter than its default reset to the
/// default.
pub fn without_shortened_periods(mut timing: Timing) -> Timing {
    let mut defaults = Timing::DEFAULT;
    for ((_, period), (_, default)) in periods(&mut timing).into_iter().zip(periods(&mut defaults))
    {
        *period = (*period).max(*default);
    }
    timing
}

#[cfg(test)]
mod tests {
    use super::*;

    const CUSTOM: Timing =
        Timing { stable: Millis(1_500), orphan: Millis::seconds(3_600), ..Timing::DEFAULT };

    #[test]
    fn decodes_full_and_partial_lists() {
        assert_eq!(decode(&encode(CUSTOM)), Ok(CUSTOM));
        assert_eq!(decode("stable=1500ms,orphan=1h"), Ok(CUSTOM));
    }

    #[test]
    fn rejects_unknown_names_and_invalid_durations() {
        for text in ["", "stable", "stabel=1s", "stable=0s", "stable=soon"] {
            assert!(decode(text).is_err(), "{text}");
        }
    }

    #[test]
    fn resets_only_shortened_periods() {
        let expected = Timing { orphan: CUSTOM.orphan, ..Timing::DEFAULT };
        assert_eq!(without_shortened_periods(CUSTOM), expected);
    }
}
