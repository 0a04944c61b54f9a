//! The ten-node scenario of an application: a Compose project of three services, with a private
//! registry, a secret and a per-node value. All commands go to a coordinator.

use bargee::api::wire::{ClusterRelease, ClusterRolloutPhase as Phase, MissingReason};
use bargee::os::clock;
use serde_json::json;
use tempfile::TempDir;

use super::harness::{fingerprint, until};
use super::rollouts::{DEAD, Fleet, NODES, SLOW, creations, record_events};
use super::secrets::{MARKER, assert_reveals_nothing, is_on_disk};
use crate::support::agent::{Agent, Output, write_file};
use crate::support::registry::Registry;

const SERVICES: [&str; 3] = ["db", "api", "web"];
/// The index of the node with the label `ring=test`. Its name alone would not put it first.
const CANARY: usize = 5;
const KEEPS_RUNNING: &str = "trap 'exit 0' TERM; /busybox sleep 100000 & wait";
const CRASHES_AFTER_TWO_MINUTES: &str = "/busybox sleep 120; exit 1";

struct Project<'a> {
    fleet: &'a Fleet,
    registry: Registry,
    directory: TempDir,
}

/// Returns the value of the secret in release `version`.
fn token(version: &str) -> String {
    format!("{MARKER}-{version}-{version}-token")
}

impl Project<'_> {
    /// Deploys a release with a new image and a new secret, in which `api` runs `script`, and waits
    /// for its rollout.
    fn deploy(&self, version: &str, script: &str, soak: &str) -> Output {
        // The image has only the 2 MB of busybox.
        self.registry.publish_large(version, 0);
        let service = |script: &str, depends_on: &[&str]| {
            json!({
                "image": self.registry.image(version), "command": ["/busybox", "sh", "-c", script],
                "restart": "always", "network_mode": "host", "stop_grace_period": "1s",
                "depends_on": depends_on, "environment": {"VERSION": version},
                "env_file": "shop.env", "x-bargee": {"env": {"STORE": {"nodeEnv": "STORE_ID"}}},
            })
        };
        // The download on the slow link takes longer than `progressDeadline`.
        let rollout = json!({
            "canary": {"ring": "test"}, "batch": "50%", "soak": soak, "onFailure": "rollback",
            "progressDeadline": "2m",
        });
        let compose = json!({
            "name": "shop",
            "x-bargee": {"placement": {"selector": {"fleet": "test"}}, "rollout": rollout},
            "services": {
                "db": service(KEEPS_RUNNING, &[]),
                "api": service(script, &["db"]),
                "web": service(KEEPS_RUNNING, &["api"]),
            },
        });
        let login = self.registry.manifest("private", "{secret: shop/login}");
        let [compose, login, _] = [
            ("compose.yaml", compose.to_string()),
            ("registry.yaml", login + "  insecure: true\n"),
            ("shop.env", format!("TOKEN={}\n", token(version))),
        ]
        .map(|(name, text)| {
            let path = self.directory.path().join(name);
            write_file(&path, text.as_bytes());
            path.display().to_string()
        });
        let started_ms = clock::boot_ms();
        let args = ["deploy", "--cluster", "-f", &compose, "-f", &login, "--wait"];
        let output = self.fleet.api().run(&args);
        let seconds = (clock::boot_ms() - started_ms) / 1_000;
        println!("release {version} took {seconds} s:\n{}{}", output.out, output.err);
        output
    }

    fn status(&self) -> ClusterRelease {
        self.fleet.api().json(&["rollout", "status", "--application", "shop"])
    }

    /// Asserts that a release that fails in its soak is rolled back, and touches only the canary.
    fn assert_late_crash_reaches_only_the_canary(&self) {
        let nodes = &self.fleet.nodes;
        let before: Vec<_> = nodes.iter().map(fingerprint).collect();
        let (events, started_ms) = (record_events(nodes), clock::boot_ms());
        self.deploy("bad", CRASHES_AFTER_TWO_MINUTES, "3m").expect(1, &["deploy"]);
        assert!(clock::boot_ms() - started_ms > 120_000, "the release failed before the crash");
        until("the rollback", || (self.status().summary.phase == Phase::RolledBack).then_some(()));
        for (index, node) in nodes.iter().enumerate() {
            until_release(node, "one");
            let created = creations(&events[index], node).len();
            if index == CANARY {
                assert!(created >= SERVICES.len(), "{created}");
            } else {
                assert_eq!((created, &fingerprint(node)), (0, &before[index]), "{}", node.node());
                assert!(!is_on_disk(&node.data_dir(), &token("bad")), "{}", node.node());
            }
        }
    }

    /// Asserts that a release completes despite a dead engine and a slow link, and that the node
    /// with the dead engine catches up.
    fn assert_sick_nodes_do_not_stop_a_release(&self) {
        let Fleet { nodes, own_engine, link, .. } = self.fleet;
        own_engine.kill();
        until("the coordinator to learn of the dead engine", || {
            self.fleet.api().cluster_condition("EngineUnreachable")
        });
        let bytes_before = link.set(json!({"kbit": 100, "rtt": 0.2})).bytes;
        self.deploy("two", KEEPS_RUNNING, "0s").expect(0, &["deploy"]);
        let status = self.status().summary;
        let missing: Vec<_> = status.missing.iter().map(|it| (&*it.node, it.reason)).collect();
        assert_eq!((status.phase, status.updated), (Phase::Complete, NODES - 1), "{status:?}");
        assert_eq!(missing, [(nodes[DEAD].node(), MissingReason::Unhealthy)]);
        until_release(&nodes[SLOW], "two");
        let bytes = link.set(json!({"kbit": 0, "rtt": 0})).bytes - bytes_before;
        assert!(bytes > 1 << 20, "the image did not cross the slow link: {bytes} bytes");

        own_engine.start_again();
        for node in nodes {
            until_release(node, "two");
            until(format_args!("{} to delete the unused secrets", node.node()), || {
                let is_kept = |version| is_on_disk(&node.data_dir(), &token(version));
                (!is_kept("one") && !is_kept("bad") && is_kept("two")).then_some(())
            });
        }
    }
}

/// Waits until the node's only containers are the running services of release `version`, with that
/// release's secret and the node's own value.
fn until_release(node: &Agent, version: &str) {
    let variables = [
        format!("VERSION={version}"),
        format!("TOKEN={}", token(version)),
        format!("STORE=store-{}", node.node()),
    ];
    until(format_args!("{} to run all of release {version}", node.node()), || {
        let containers = node.containers();
        let is_current = containers.iter().all(|container| {
            let env = container.inspect["Config"]["Env"].as_array().unwrap();
            container.is_running() && variables.iter().all(|it| env.contains(&json!(it)))
        });
        (is_current && containers.len() == SERVICES.len()).then_some(())
    });
}

pub fn compose_project_is_released_as_a_unit(fleet: &Fleet) {
    let (api, registry) = (fleet.api(), Registry::start());
    let password = format!("{MARKER}-login");
    registry.require_login(&format!("me:{password}"));
    let args = ["secret", "set", "--cluster", "shop/login"];
    api.run_with_stdin(&args, &password).expect(0, &args);
    for node in &fleet.nodes {
        api.ok(&["node", "env", node.node(), &format!("STORE_ID=store-{}", node.node())]);
    }
    api.ok(&["node", "label", fleet.nodes[CANARY].node(), "ring=test"]);
    let project = Project { fleet, registry, directory: tempfile::tempdir().unwrap() };
    project.deploy("one", KEEPS_RUNNING, "3m").expect(0, &["deploy"]);
    fleet.nodes.iter().for_each(|node| until_release(node, "one"));
    until("all nodes to verify the release", || {
        (project.status().summary.updated == NODES).then_some(())
    });

    project.assert_late_crash_reaches_only_the_canary();
    project.assert_sick_nodes_do_not_stop_a_release();
    for agent in [api, &fleet.nodes[CANARY]] {
        assert_reveals_nothing(agent, &fleet.nodes[CANARY]);
    }
    for name in SERVICES.iter().rev() {
        api.ok(&["rm", "--cluster", name]);
        api.until_no_instance(name);
    }
}
