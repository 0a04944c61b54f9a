//! Tests of updates whose new version converts the data in a volume.

use bargee::api::wire::{DeployReason, Reason};
use serde_json::json;

use crate::support::agent::Agent;
use crate::support::engine::{MIN_PROBE_TIMEOUT_S, shared};
use crate::support::manifest::Manifest;

/// Returns a service that runs `setup` in the named `volume`, and then keeps running.
fn db(volume: &str, setup: &str) -> Manifest {
    let line = format!("trap 'exit 0' TERM; cd /data; {setup}; sleep 100000 & wait");
    Manifest::shell("db", &line).with("volumes", json!([format!("{volume}:/data")]))
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn migration_that_takes_three_times_what_the_health_check_allows_finishes() {
    let agent = Agent::on(shared());
    let timeout = format!("{MIN_PROBE_TIMEOUT_S}s");
    let check =
        json!({"test": "test -e /ready", "interval": "1s", "timeout": timeout, "retries": 3});
    let deploy = |setup| {
        let manifest = db("slow-migration", setup).with("healthCheck", check.clone());
        agent.deploy_with(&["--wait"], &[manifest]).expect(0, &["deploy"]);
    };
    deploy("echo one >log; touch /ready");
    deploy("echo begin >>log; sleep 10; echo end >>log; touch /ready");
    assert_eq!(agent.ok(&["exec", "db", "--", "cat", "/data/log"]), "one\nbegin\nend\n");
    assert!(agent.workload("db").last_error_at > 0, "the migration should have been unhealthy");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn old_version_that_cannot_read_the_converted_data_is_not_restored_twice() {
    let agent = Agent::on(shared());
    let old = db("converted", "if test -e converted; then echo old >>log; exit 2; fi; : >log");
    agent.deploy_with(&["--wait"], &[old.restart("always")]).expect(0, &["deploy"]);
    let new =
        db("converted", "touch converted; echo new >>log; test $(wc -l <log) -gt 3 || exit 1");
    agent.deploy(&[new.fast_restart().with("update.verifyFor", "5m")]);
    let kept = agent.until("db", "kept and restarted", |db| {
        db.reason == Reason::UpdateFailed && db.restart_count > 0
    });
    assert_eq!(kept.result.reason, DeployReason::UpdateFailed);
    crate::support::until("the third run of the new version", || {
        let output = agent.run(&["exec", "db", "--", "cat", "/data/log"]);
        (output.out == "new\nold\nnew\nnew\n").then_some(())
    });
}
