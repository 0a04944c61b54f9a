//! An agent that comes back finds its containers again.

use serde_json::json;

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::proxy::Proxy;

/// What has to be the same after the agent is back: each container and its run.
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

    // At once: what was seen last is not written yet.
    agent.kill9_and_start();
    agent.until_running(&names);
    assert_eq!(container_runs(&agent), before);

    // An ordered stop writes what was seen; the start after it finds nothing new.
    agent.restart();
    agent.until_running(&names);
    agent.kill9();
    proxy.take_requests();
    agent.start();
    agent.until_running(&names);
    assert_eq!(container_runs(&agent), before);
    if Kind::from_env() == Kind::Containerd {
        // What is asked of it no test can read.
        return;
    }
    let requests = proxy.take_requests();
    assert!(requests.iter().all(|line| line.starts_with("GET ")), "{requests:#?}");
    let container_requests = requests.iter().filter(|line| line.contains("/containers/"));
    let container_requests: Vec<_> = container_requests.collect();
    assert_eq!(container_requests.len(), 1, "{requests:#?}");
    assert!(container_requests[0].contains("/containers/json?"), "{requests:#?}");
}

/// Values that YAML readers take for something else, limits and a restart policy that somebody
/// changed by hand, and everything that the engine filled in.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b113_differences_reported_by_engine_do_not_replace_containers() {
    let mut agent = Agent::on(shared());
    let [web, file] = [Manifest::service("web"), Manifest::service("file")].map(|manifest| {
        let env = json!({"A": "no", "B": "off", "C": "08", "D": "1e3", "E": "22:22", "F": "~"});
        Manifest::to_yaml(&[manifest.with("env", env)])
    });
    // Without quotes they are the same text.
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
            // It tells nobody of such a change.
            Kind::Containerd => continue,
        };
        agent.docker().post(&format!("{route}/containers/{id}/update"), &manual_update);
    }
    let before = container_runs(&agent);
    for _ in 0..3 {
        // Each start holds all of it against the manifests.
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
