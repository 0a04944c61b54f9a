//! Tests of syncing workloads from the manifests directory, on a real container engine.

use std::fs;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::until;

#[test]
#[ignore = "test.sh --full docker"]
fn syncs_added_changed_and_removed_files_across_agent_crash() {
    let mut agent = Agent::new(shared(), &shared().url());
    let directory = agent.use_manifests_dir();
    let write_manifest = |name: &str, manifests: &[Manifest]| {
        // Write a temporary file and rename it into place, as text editors do.
        let temporary = directory.join(".new");
        write_file(&temporary, Manifest::to_yaml(manifests).as_bytes());
        fs::rename(&temporary, directory.join(name)).unwrap();
    };
    write_manifest("a.yaml", &[Manifest::service("web"), Manifest::service("db")]);
    agent.start();
    until("both workloads to be applied", || (agent.workloads().len() == 2).then_some(()));
    agent.until_running(&["web", "db"]);
    let db = agent.container("db");

    agent.kill9();
    write_manifest(
        "a.yaml",
        &[Manifest::service("web").with("user", "1"), Manifest::service("db")],
    );
    agent.start();
    agent.until("web", "updated", |workload| {
        workload.generation == 2 && workload.observed_generation == 2
    });
    agent.until_running(&["web", "db"]);
    assert_eq!(agent.container("db").id, db.id);

    write_manifest("b.yaml", &[Manifest::service("other")]);
    until("the third workload to be applied", || (agent.workloads().len() == 3).then_some(()));
    fs::remove_file(directory.join("a.yaml")).unwrap();
    until("the deleted file's workloads to be removed", || {
        (agent.workloads().len() == 1).then_some(())
    });
    agent.until_running(&["other"]);
    let left = agent.containers();
    assert!(
        left.iter().all(|container| container.workload == "other") && left.len() == 1,
        "{left:?}"
    );
}
