//! Tests of updating a workload by deploying a changed manifest.

use serde_json::json;

use crate::e2e::adoption::container_runs;
use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::timing::SHORT;
use crate::support::until;
use bargee::api::wire;
use bargee::domain::timing::Timing;

/// Deploys an update that must fail. Asserts that the failure is reported with `cause` and that the
/// previous generation is running afterward.
fn assert_update_fails(agent: &Agent, generation: u64, manifest: Manifest, cause: &str) {
    let before = agent.container("web");
    let output = agent.deploy_with(&["--wait"], &[manifest]);
    assert_eq!(output.code, 1, "{output:?}");
    let expected_error = format!("update to generation {generation} failed");
    assert!(output.err.contains(&expected_error) && output.err.contains(cause), "{output:?}");

    let web = agent.until("web", "running again", |workload| {
        workload.state == wire::State::Running && workload.failed_update.is_some()
    });
    // containerd cannot restart an exited container, so an old container that was stopped for the
    // update is recreated there.
    assert!(web.container_id == before.id || Kind::from_env().recreates_on_restart());
    assert_eq!((web.generation, web.observed_generation), (generation, 1));
    let failed = web.failed_update.unwrap();
    assert_eq!(failed.generation, generation);
    assert!(failed.message.contains(cause), "{}", failed.message);
    assert!(web.error_message.contains(cause), "{}", web.error_message);
    assert!(agent.ok(&["ps"]).contains(cause));
    until("the new container to be removed", || (agent.containers().len() == 1).then_some(()));
    assert!(agent.container("web").is_running());
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn failed_update_leaves_old_container_running() {
    let mut agent = Agent::on(shared());
    let good = Manifest::service("web");
    agent.deploy(std::slice::from_ref(&good));
    agent.until_running(&["web"]);
    let first = agent.container("web");

    let no_image = "127.0.0.1:1/nobody/listens:1";
    let missing_image = good.clone().with("image", no_image).with("pull", "missing");
    assert_update_fails(&agent, 2, missing_image, no_image);
    // An update that fails to pull its image must not even stop the old container.
    assert_eq!(agent.container("web").started_at, first.started_at);

    let wrong = good.clone().with("command", json!(["/no/such/command"]));
    assert_update_fails(&agent, 3, wrong, "/no/such/command");

    let disk = agent.data_dir().join("disk");
    let with_disk = good.clone().with("volumes", json!([format!("{}:/disk", disk.display())]));
    assert_update_fails(&agent, 4, with_disk.clone(), disk.to_str().unwrap());

    // A restarted agent remembers the failed update and does not retry it immediately.
    let last = agent.container("web");
    agent.restart();
    let web = agent.until_state("web", "Running(Ok)");
    assert_eq!(web.failed_update.unwrap().generation, 4);
    assert_eq!((&web.container_id, web.restart_count), (&last.id, 0));

    std::fs::create_dir(&disk).unwrap();
    let better = with_disk.with("env", json!({"TRY": "again"}));
    agent.deploy_with(&["--wait"], &[better]).expect(0, &["deploy"]);
    let web = agent.workload("web");
    assert_eq!((web.generation, web.observed_generation), (5, 5));
    assert_eq!(web.failed_update, None);
    until("the old container to be removed", || (agent.containers().len() == 1).then_some(()));
    assert_eq!(agent.container("web").id, web.container_id);

    agent.ok(&["rm", "web"]);
    agent.assert_engine_clean();
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn failed_update_keeps_last_output_after_container_is_removed() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let password = agent.data_dir().join("password");
    write_file(&password, b"hunter2\n");
    let script = "exec 2>&1; for n in $(seq 30); do echo line $n; done; echo no $PW; exit 3";
    let bad = Manifest::shell("web", script).with("env", json!({"PW": {"file": password}}));
    let deployed = agent.deploy_with(&["--wait"], &[bad]);
    assert_eq!(deployed.code, 1, "{deployed:?}");

    let lines: Vec<String> = (12..=30).map(|n| format!("line {n}")).collect();
    let lines = [lines, vec!["no ***".to_owned()]].concat();
    let expected_error = format!("last output:\n  {}\nhint: ", lines.join("\n  "));
    assert!(deployed.err.contains(&expected_error), "{deployed:?}");
    until("the new container to be removed", || (agent.containers().len() == 1).then_some(()));
    agent.kill9_and_start();
    assert_eq!(agent.workload("web").failed_update.unwrap().output, lines);
    let shown = agent.ok(&["inspect", "web"]);
    assert!(shown.contains("- line 30\n") && !shown.contains("hunter2"), "{shown}");
}

#[test]
#[ignore = "test.sh smoke"]
fn update_replaces_container_once_and_keeps_workload_uid() {
    let agent = Agent::with_timing(shared(), Timing { stable: SHORT, ..Timing::DEFAULT });
    agent.deploy(&[Manifest::service("web")]);
    let before = agent.until_state("web", "Running(Ok)");
    let events = agent.events();
    let changed = Manifest::service("web").with("env", json!({"COLOUR": "blue"}));
    agent.deploy_with(&["--wait"], &[changed]).expect(0, &["deploy"]);
    let after = agent.workload("web");
    assert_eq!(after.uid, before.uid);
    assert_ne!(after.container_id, before.container_id);
    assert_eq!((after.generation, after.observed_generation), (2, 2));
    assert_eq!(after.restart_count, 0);
    until("the old container to be removed", || (agent.containers().len() == 1).then_some(()));

    agent.ok(&["rm", "web"]);
    let transitions = events.until("default/web", "Removed");
    let mut containers: Vec<_> =
        transitions.iter().map(|workload| workload.container_id.as_str()).collect();
    containers.retain(|id| !id.is_empty());
    containers.dedup();
    assert_eq!(containers, [&before.container_id, &after.container_id], "{transitions:#?}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn changes_outside_container_config_keep_the_container() {
    let agent = Agent::on(shared());
    let web = Manifest::service("web");
    agent.deploy(std::slice::from_ref(&web));
    agent.until_running(&["web"]);
    let before = container_runs(&agent);
    let changes = [
        web.clone().restart("on-failure"),
        web.clone().with("pull", "missing"),
        web.clone().with("stop", json!({"signal": "SIGINT", "grace": "3s"})),
    ];
    for (change, generation) in changes.iter().zip(2..) {
        agent.deploy_with(&["--wait"], std::slice::from_ref(change)).expect(0, &["deploy"]);
        let workload = agent.workload("web");
        assert_eq!((workload.generation, workload.observed_generation), (generation, generation));
        assert_eq!(container_runs(&agent), before, "{change:?}");
    }
    // Deploying the same manifest again does not create a new generation.
    let same = agent.deploy_with(&[], &[changes[2].clone()]).expect(0, &["deploy"]);
    assert!(same.contains("unchanged (generation 4)"), "{same}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn dry_run_reports_changes_without_applying_them() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web"), Manifest::service("same")]);
    agent.until_running(&["web", "same"]);
    let before = container_runs(&agent);
    let changed = Manifest::service("web").with("env", json!({"COLOUR": "blue"}));
    let all = [changed, Manifest::service("same"), Manifest::service("new")];
    let output = agent.deploy_with(&["--dry-run"], &all).expect(0, &["deploy"]);
    let expected = [
        "default/web would be replaced (generation 2)",
        "default/same would stay unchanged (generation 1)",
        "default/new would be created (generation 1)",
    ];
    assert_eq!(output.lines().collect::<Vec<_>>(), expected);
    let now: Vec<_> = agent
        .workloads()
        .into_iter()
        .map(|workload| (workload.name, workload.generation))
        .collect();
    assert_eq!(now, [("same".to_owned(), 1), ("web".to_owned(), 1)]);
    assert_eq!(container_runs(&agent), before);
}
