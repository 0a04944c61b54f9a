//! Tests that a restarted agent adopts its existing containers instead of recreating them.

use bargee::limits;
use bargee::os::clock;
use serde_json::json;

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::proxy::Proxy;
use crate::support::timing::is_real_time;

/// Returns the workload name, ID and start time of each of the agent's containers. Tests compare
/// two such lists to check that no container was restarted or replaced.
pub fn container_runs(agent: &Agent) -> Vec<(String, String, String)> {
    let run = |container: Container| (container.workload, container.id, container.started_at);
    agent.containers().into_iter().map(run).collect()
}

#[test]
#[ignore = "test.sh smoke"]
fn b02_restarted_agent_adopts_containers_with_one_list_and_no_inspect() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    let names: Vec<String> = (0..10).map(|n| format!("w{n}")).collect();
    let manifests: Vec<Manifest> = names.iter().map(|n| Manifest::service(n).bridged()).collect();
    agent.deploy(&manifests);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    agent.until_running(&names);
    let before = container_runs(&agent);
    assert_eq!(before.len(), 10);

    // Kill the agent immediately, before it has persisted the container state that it last
    // observed.
    agent.kill9_and_start();
    agent.until_running(&names);
    assert_eq!(container_runs(&agent), before);

    // A graceful shutdown persists the observed container state, so the next start finds nothing
    // that it has to inspect.
    agent.restart();
    agent.until_running(&names);
    agent.kill9();
    proxy.take_requests();
    let started_ms = clock::boot_ms();
    agent.start();
    let is_list_recent = clock::boot_ms() - started_ms < limits::LIST_LATENCY_MS;
    agent.until_running(&names);
    assert_eq!(container_runs(&agent), before);
    if Kind::from_env() == Kind::Containerd {
        // The test proxy cannot decode containerd's gRPC requests, so skip the request checks.
        return;
    }
    let mut requests = proxy.take_requests();
    assert!(requests.iter().all(|line| line.starts_with("GET ")), "{requests:#?}");
    // Podman is also asked which containers have been given a restart policy.
    requests.retain(|line| !line.contains("restart-policy"));
    let count = |path: &str| requests.iter().filter(|line| line.contains(path)).count();
    assert_eq!(count("/containers/json?"), 1, "{requests:#?}");
    // If the container list arrives late, its uptimes look too short, so the agent suspects a
    // restart and inspects. Only the full tier may assume a fast machine.
    if is_list_recent || is_real_time() {
        assert_eq!(count("/containers/"), 1, "{requests:#?}");
    }
}

/// Checks that containers are not replaced because of differences in what the engine reports back:
/// values that YAML parsers read as non-strings, limits and a restart policy changed outside
/// bargee, and defaults filled in by the engine.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b113_differences_reported_by_engine_do_not_replace_containers() {
    let mut agent = Agent::on(shared());
    let [web, file] = [Manifest::service("web"), Manifest::service("file")].map(|manifest| {
        let env = json!({"A": "no", "B": "off", "C": "08", "D": "1e3", "E": "22:22", "F": "~"});
        Manifest::to_yaml(&[manifest.with("env", env)])
    });
    // Ambiguous YAML values such as `no` and `22:22` must produce the same strings with and without
    // quotes.
    let unquoted = ["no", "off", "08", "1e3", "22:22"];
    let file =
        unquoted.iter().fold(file, |text, value| text.replace(&format!("\"{value}\""), value));
    assert!(file.contains("22:22,") && !file.contains("\"off\""), "{file}");
    let both = web + &file;
    agent.run_with_stdin(&["deploy", "-f", "-"], &both).expect(0, &["deploy"]);
    agent.until_running(&["web", "file"]);
    for name in ["web", "file"] {
        let env = agent.ok(&["exec", name, "--", "env"]);
        for variable in ["A=no", "B=off", "C=08", "D=1e3", "E=22:22", "F=~"] {
            assert!(env.lines().any(|line| line == variable), "{variable} is not in {env}");
        }
        let id = agent.container(name).id;
        let (route, manual_update) = match Kind::from_env() {
            Kind::Docker => {
                let policy = json!({"Name": ""});
                ("", json!({"Memory": 64 << 20, "MemorySwap": -1, "RestartPolicy": policy}))
            }
            Kind::Podman => ("/v4.0.0/libpod", json!({"memory": {"limit": 64 << 20}})),
            // containerd does not report limits that were changed externally, so there is nothing
            // to test.
            Kind::Containerd => continue,
        };
        agent.docker().post(&format!("{route}/containers/{id}/update"), &manual_update);
    }
    let before = container_runs(&agent);
    for _ in 0..3 {
        // On every start, the agent compares all existing containers with their manifests.
        agent.restart();
        agent.until_running(&["web", "file"]);
        assert_eq!(container_runs(&agent), before);
        let again = agent.run_with_stdin(&["deploy", "-f", "-"], &both).expect(0, &["deploy"]);
        assert_eq!(again.matches("unchanged (generation 1)").count(), 2, "{again}");
        assert_eq!(container_runs(&agent), before);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn second_agent_on_same_data_dir_fails_and_names_lock_holder() {
    let agent = Agent::on(shared());
    let data_dir = agent.data_dir();
    let other = Agent::new(shared(), &shared().url());
    let rejected = other.run(&["agent", "--data-dir", data_dir.to_str().unwrap()]);
    assert_eq!(rejected.code, 1);
    let fragments = ["bargee agent", &format!("{}", agent.pid())];
    assert!(fragments.iter().all(|word| rejected.err.contains(word)), "{}", rejected.err);
    assert_eq!(agent.run(&["status"]).code, 0);
}
