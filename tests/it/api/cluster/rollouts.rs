//! Tests of the routes and metrics of staged rollouts.

use bargee::domain::report::UpdateState;
use serde_json::{Value, json};

use super::{Cluster, manifest};
use crate::api::http::Connection;

const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];

/// Returns a cluster in which the rollout of `shop/web` is paused, because it failed on `n2`.
fn failed_rollout() -> Cluster {
    let cluster = Cluster::with_nodes(&NODES);
    cluster.deploy("web", "selector=site%3Doslo");
    NODES.iter().for_each(|node| cluster.report(node, |_| {}));
    let update = manifest("web", "env: {KEY: hunter2}, rollout: {batch: 2}");
    cluster.change("POST", "/deploy/microservices:apply", &update);
    cluster.report("n1", |_| {});
    cluster.report("n2", |report| {
        report.status.as_mut().unwrap().update = UpdateState::Failed("a\n\u{1b}[2J".into());
    });
    cluster
}

#[test]
fn rollout_has_a_bounded_number_of_instances_and_no_control_characters() {
    let cluster = failed_rollout();
    let instances = |count: usize| {
        let rollout = cluster.get(&format!("/ms/web/rollout?instances={count}"));
        assert_eq!(rollout["failures"], json!([{"node": "n2", "message": "a ?[2J"}]));
        let all = rollout["instances"].as_array().unwrap();
        assert!(all.iter().all(|instance| instance.get("manifest").is_none()), "{rollout}");
        json!(all.iter().map(|instance| &instance["node"]).collect::<Vec<_>>())
    };
    assert_eq!(instances(1), json!(["n2"]));
    assert_eq!(instances(9), json!(["n2", "n1"]));
}

#[test]
fn read_only_token_sees_the_history_without_secrets() {
    let cluster = failed_rollout();
    assert!(cluster.get("/ms/web/history").to_string().contains("hunter2"));
    for path in ["/ms/web/history", "/ms/web/rollout?instances=9", "/rollouts"] {
        let response = cluster.get_read_only(path);
        assert!(response.contains(r#""generation":2"#), "{response}");
        assert!(!response.contains("hunter2"), "{response}");
    }
}

#[test]
fn metrics_show_a_failed_rollout() {
    let cluster = failed_rollout();
    let mut connection = Connection::open(&cluster.server.socket);
    connection.request("GET", "/metrics", "Connection: close\r\n", b"");
    let text = connection.read_to_end();
    let series = text.lines().filter_map(|line| line.strip_prefix("bargee_cluster_rollout_"));
    let values: Vec<_> = series
        .map(|line| (line.split('{').next().unwrap(), line.rsplit(' ').next().unwrap()))
        .collect();
    let expected = [
        ("in_progress", "0"),
        ("paused", "1"),
        ("failed", "1"),
        ("nodes", "4"),
        ("updated_nodes", "1"),
        ("failed_nodes", "1"),
    ];
    assert_eq!(values, expected);
}

/// Returns the counts in `rollout` that are not zero, and its missing nodes with their reasons.
fn counts(rollout: &Value) -> Value {
    let names = "total updated updating waiting failed unreachable skipped unscheduled".split(' ');
    let counts = names.map(|name| (name, rollout[name].clone())).filter(|(_, count)| *count != 0);
    let missing = rollout["missing"].as_array().into_iter().flatten();
    let missing = missing.map(|one| (one["node"].as_str().unwrap(), one["reason"].clone()));
    counts.chain(missing).collect()
}

#[test]
fn counts_cover_every_matching_node_and_say_why_one_is_missing() {
    let cluster = Cluster::with_nodes(&["a", "b", "c", "d", "e", "f", "g"]);
    for node in ["a", "b", "c", "d", "e"] {
        cluster.change("POST", &format!("/nodes/{node}/set"), r#"{"env":{"ID":"1"}}"#);
    }
    cluster.edit_node_report("b", |report| report.memory_bytes = 1 << 20);
    cluster.expire_heartbeat("c");
    cluster.change("POST", "/nodes/d/cordon", "");
    cluster.change("POST", "/nodes/e/set", r#"{"pinned":true}"#);
    cluster.change("POST", "/nodes/g/set", r#"{"labels":{"site":"rome"}}"#);
    let web = manifest("web", "env: {ID: {nodeEnv: ID}}, resources: {memoryReservation: 8Mi}");
    cluster.change("POST", "/deploy/microservices:apply?selector=site%3Doslo", &web);
    cluster.report("a", |_| {});
    let expected = json!({
        "total": 6, "updated": 1, "unreachable": 1, "skipped": 2, "unscheduled": 2,
        "b": "DoesNotFit", "c": "Down", "d": "Cordoned", "e": "Pinned", "f": "MissingNodeValue",
    });
    assert_eq!(counts(&cluster.get("/ms/web/rollout")), expected);

    let api = manifest("api", "env: {KEY: {secret: key}}, placement: {node: a}");
    cluster.change("POST", "/deploy/microservices:apply", &api);
    let expected = json!({"total": 1, "skipped": 1, "a": "MissingSecret"});
    assert_eq!(counts(&cluster.get("/ms/api/rollout")), expected);
}

#[test]
fn application_counts_each_node_once_by_its_worst_workload() {
    let cluster = Cluster::with_nodes(&NODES[..3]);
    cluster.deploy("api", "selector=site%3Doslo");
    cluster.deploy("ui", "selector=site%3Doslo");
    cluster.report("n1", |_| {});
    for (node, update) in [("n2", UpdateState::Progressing), ("n3", UpdateState::Failed("".into()))]
    {
        cluster.report(node, |report| {
            if report.workload.name.as_str() == "ui" {
                report.status.as_mut().unwrap().update = update.clone();
            }
        });
    }
    let release = cluster.get("/applications/shop/rollout");
    let expected = json!({"total": 3, "updated": 1, "updating": 1, "failed": 1});
    assert_eq!(counts(&release["summary"]), expected);
    assert_eq!(counts(&release["workloads"][0]), json!({"total": 3, "updated": 3}));
    assert_eq!(cluster.call("GET", "/applications/other/rollout", "").status, 404);
}
