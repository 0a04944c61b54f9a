//! Tests `deploy --atomic` on real engines.

use bargee::api::wire::Reason;
use serde_json::json;

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::until;

fn version(name: &str, number: &str, verify_for: &str) -> Manifest {
    let line = "trap 'exit 0' TERM; until test -e /tmp/fail; do sleep 0.1; done; exit 1";
    Manifest::shell(name, line)
        .application("atomic")
        .with("env", json!({"VERSION": number}))
        .with("update", json!({"verifyFor": verify_for}))
}

#[test]
#[ignore = "test.sh smoke"]
fn failure_of_one_workload_returns_the_whole_application() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[version("api", "1", "1s"), version("ui", "1", "1s")]);
    agent.until_running(&["api", "ui"]);
    let release = [version("api", "2", "1s"), version("new", "2", "1s"), version("ui", "2", "1h")];
    assert_eq!(agent.deploy_with(&["--atomic", "--wait-for=running"], &release).code, 0);
    agent.kill9_and_start();
    agent.until("api", "held", |api| api.reason == Reason::VerifyingRollout);
    agent.until("ui", "verifying", |ui| ui.reason == Reason::VerifyingRollout);
    agent.run(&["exec", "ui", "--", "touch", "/tmp/fail"]);
    for name in ["api", "new", "ui"] {
        let workload = agent.until(name, "rolled back", |it| it.reason == Reason::RolledBack);
        assert_eq!(workload.failed_update.unwrap().caused_by.as_deref(), Some("atomic/ui"));
    }
    for name in ["api", "ui"] {
        assert_eq!(agent.ok(&["exec", name, "--", "sh", "-c", "echo $VERSION"]).trim(), "1");
    }
    until("the new containers to be removed", || (agent.containers().len() == 2).then_some(()));
}
