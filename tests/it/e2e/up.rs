//! Tests `bargee up` and `down` on real engines.

use bargee::api::wire::{DeployReason, List, State, Volume};
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::engine::{IMAGE, shared};

fn service(line: &str) -> Value {
    let line = format!("trap 'exit 0' TERM; {line}; while :; do sleep 0.1; done");
    json!({"image": IMAGE, "pull_policy": "never", "command": ["sh", "-c", line]})
}

#[test]
#[ignore = "test.sh smoke"]
fn attached_up_shows_logs_and_stops_the_services_on_sigint() {
    let agent = Agent::on(shared());
    let mut web = service("echo run >> /data/runs; echo runs=$$(wc -l < /data/runs)");
    web["volumes"] = json!(["data:/data"]);
    let text = json!({"name": "attached", "services": {"web": web}, "volumes": {"data": {}}});
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &text).unwrap();
    let file = file.path().to_str().unwrap();
    for expected in ["web | runs=1", "web | runs=2"] {
        let mut up = agent.follow(&["up", "-f", file]);
        let first = std::iter::from_fn(|| up.next()).find(|line| line.starts_with("web | runs"));
        assert_eq!(first.as_deref(), Some(expected));
        up.signal("SIGINT");
        assert_eq!(up.wait_for_exit_code(), 130);
        assert_eq!(agent.workload("web").state, State::Stopped);
    }
    let has_volume = || {
        let volumes: List<Volume> = agent.json(&["volume", "ls"]);
        volumes.items.iter().any(|volume| volume.engine_name == "attached_data")
    };
    agent.ok(&["down", "-f", file]);
    assert!(agent.workloads().is_empty() && has_volume());
    agent.ok(&["down", "-v", "-f", file]);
    assert!(!has_volume());
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn unhealthy_dependency_fails_the_wait_and_blocks_only_those_that_require_it() {
    let agent = Agent::on(shared());
    let [mut db, mut web, mut tolerant] = ["true"; 3].map(service);
    db["healthcheck"] = json!({"test": ["CMD", "false"], "interval": "1s", "retries": 1});
    web["depends_on"] = json!({"db": {"condition": "service_healthy"}});
    tolerant["depends_on"] = json!({"db": {"condition": "service_healthy", "required": false}});
    let text = json!({"name": "sick", "services": {"db": db, "web": web, "tolerant": tolerant}});
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &text).unwrap();
    let mut up =
        agent.follow(&["up", "--wait", "--wait-timeout=1h", "-f", file.path().to_str().unwrap()]);
    // Reading would time out if the command waited for its own timeout.
    while up.next().is_some() {}
    assert_eq!(up.wait_for_exit_code(), 1);
    assert_eq!(agent.workload("web").result.reason, DeployReason::DependencyBlocked);
    assert_eq!(agent.workload("tolerant").state, State::Running);
}
