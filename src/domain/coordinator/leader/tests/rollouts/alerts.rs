//! Tests which rollouts fire an alert.

use super::*;
use crate::domain::alerts::{Alert, Alerts};
use crate::domain::timing::Timing;

/// Returns the alerts that a leader sends within a minute of seeing the cluster.
fn fired(cluster: &Cluster) -> Vec<Alert> {
    let mut alerts = Alerts::new(Timing::DEFAULT, &[]);
    alerts.observe_cluster(cluster.now, &cluster.view);
    let due = alerts.advance(cluster.now).due(cluster.now + Millis::seconds(60));
    due.into_iter().map(|notification| notification.alert).collect()
}

#[test]
fn failed_rollout_fires_an_alert_for_the_failed_generation() {
    for (spec, alert) in [
        (IN_PAIRS, Alert::RolloutPaused(key("web"), 2)),
        (ROLLING_BACK, Alert::RolloutRolledBack(key("web"), 2)),
    ] {
        let mut cluster = rolling_out(spec);
        cluster.sync("b");
        assert!(fired(&cluster).is_empty());
        cluster.report_update("a", crashed());
        assert_eq!(fired(&cluster), [alert]);
    }
}

#[test]
fn rollout_that_an_operator_paused_fires_no_alert() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    assert_eq!(cluster.rollout().phase, Phase::Paused);
    assert!(fired(&cluster).is_empty());
}

#[test]
fn failed_release_fires_one_alert() {
    let mut cluster = Cluster::new(&NODES);
    for tag in [1, 2] {
        cluster.sync_all();
        cluster.deploy_all(&[("api", tag, ONE_BY_ONE), ("web", tag, ONE_BY_ONE)]);
    }
    cluster.report_update("a", crashed());
    assert_eq!(fired(&cluster), [Alert::RolloutPaused(key("api"), 2)]);
}
