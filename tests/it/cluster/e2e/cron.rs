//! Tests of scheduled jobs in a cluster.

use bargee::api::wire::Reason;

use super::harness::{SHORT_HEARTBEAT, TestCluster, until};
use crate::e2e::cron::{last_result, scheduled_job};

#[test]
#[ignore = "test.sh --full cluster-full"]
fn scheduled_job_is_rolled_out_and_drained_without_running() {
    let cluster = TestCluster::start(SHORT_HEARTBEAT);
    let coordinator = cluster.coordinator();
    let first = cluster.node(&coordinator);
    let deploy = |code| {
        let job = scheduled_job(code, true).with("placement.replicas", 1);
        coordinator.deploy_with(&["--cluster", "--wait", "--start"], &[job]).expect(0, &["deploy"]);
    };
    deploy(1);
    coordinator.ok(&["stop", "--cluster", "backup"]);
    deploy(0);
    let job = first.until("backup", "scheduled", |job| job.reason == Reason::Scheduled);
    assert_eq!(last_result(&job), None);

    let second = cluster.node(&coordinator);
    coordinator.ok(&["node", "drain", first.node()]);
    coordinator.ok(&["start", "--cluster", "backup"]);
    until("the run to be reported", || {
        let mut all = coordinator.instances("backup")?.into_iter();
        all.find(|job| job.node == second.node() && last_result(job) == Some(true))
    });
}
