//! The life cycle of one workload, with an ARM release binary under qemu.
//! `scripts/test.sh --full arm` passes the binary in `BARGEE_BIN` and qemu in `BARGEE_RUNNER`.

use serde_json::json;

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::{until, wait_past_shutdown_exit_window};
use bargee::api::wire;

#[test]
#[ignore = "test.sh --full arm"]
fn arm_binary_handles_full_workload_lifecycle() {
    let mut agent = Agent::on(shared());
    let web = Manifest::service("web").bridged().fast_restart();
    let job = Manifest::job("job");
    agent.deploy_with(&["--wait"], &[web.clone(), job]).expect(0, &["deploy"]);
    agent.until_state("job", "Succeeded(Ok)");

    // A killed container is restarted in place, and the restart is counted.
    let first = agent.workload("web");
    agent.ok(&["kill", "web"]);
    let again = agent.until("web", "running again", |workload| {
        workload.state == wire::State::Running && workload.started_at > first.started_at
    });
    assert_eq!((again.container_id, again.restart_count), (first.container_id, 1));

    // Neither killing the agent nor restarting it gracefully affects the containers.
    let before = container_runs(&agent);
    agent.kill9_and_start();
    agent.until_running(&["web"]);
    assert_eq!(container_runs(&agent), before);
    wait_past_shutdown_exit_window();
    agent.restart();
    agent.until_running(&["web"]);
    assert_eq!(container_runs(&agent), before);
    assert_eq!(agent.workload("web").restart_count, 1);

    // An update with an invalid command is rolled back, and a valid update then succeeds.
    let wrong = web.clone().with("command", json!(["/no/such/command"]));
    let output = agent.deploy_with(&["--wait"], &[wrong]);
    assert_eq!(output.code, 1, "{output:?}");
    agent.until_running(&["web"]);
    let good = web.with("env", json!({"COLOUR": "blue"}));
    agent.deploy_with(&["--wait"], &[good]).expect(0, &["deploy"]);
    let updated = agent.workload("web");
    assert_eq!((updated.uid, updated.observed_generation), (first.uid, 3));
    until("one container per workload", || (agent.containers().len() == 2).then_some(()));

    agent.ok(&["stop", "web"]);
    assert!(!agent.container("web").is_running());
    agent.ok(&["rm", "web", "job"]);
    agent.assert_engine_clean();
}
