//! Tests the API routes for nodes, node pools and the cluster itself, and which routes an agent
//! serves as a coordinator, as a node, and outside a cluster.

use bargee::cluster::store::ClusterStoreError;
use bargee::domain::cluster::assignment::Allocation;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::Token;
use bargee::domain::report::ReportedCondition;
use bargee::domain::status::ClusterConnection;
use bargee::testkit::cluster::{Call, Phase};
use serde_json::json;

use super::{Cluster, manifest, node_name, options};
use crate::api::http::{call, get};
use crate::support::fake_backend::{FakeBackend, serve, serve_in_cluster};

#[test]
fn settings_can_be_changed_one_at_a_time() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let settings = || cluster.list("/nodes", &["/labels", "/pool", "/test", "/bypass"]);
    cluster.change("POST", "/nodes/n1/set", r#"{"labels":{"a":"b"},"pool":"edge","test":true}"#);
    cluster.change("POST", "/nodes/n1/cordon", "");
    assert_eq!(settings(), json!([[{"a": "b", "site": "oslo"}, "edge", true, true]]));
    cluster.change("POST", "/nodes/n1/set", r#"{"labels":{"site":null},"pool":""}"#);
    cluster.change("POST", "/nodes/n1/uncordon", "");
    assert_eq!(settings(), json!([[{"a": "b"}, null, true, null]]));
    for body in ["", r#"{"pool":"Edge"}"#, r#"{"drain":true}"#, r#"{"heartbeat":"soon"}"#] {
        assert_eq!(cluster.call("POST", "/nodes/n1/set", body).status, 400, "{body}");
    }
    assert_eq!(cluster.call("POST", "/nodes/n1/set", r#"{"heartbeat":"1ms"}"#).status, 422);
    assert_eq!(cluster.call("GET", "/nodes/n2", "").status, 404);
}

#[test]
fn pool_sums_its_nodes_without_overflowing() {
    let cluster = Cluster::with_nodes(&["n1", "n2", "n3"]);
    for node in ["n1", "n2"] {
        cluster.change("POST", &format!("/nodes/{node}/set"), r#"{"pool":"edge"}"#);
    }
    cluster.edit_node_report("n2", |report| report.memory_bytes = u64::MAX);
    cluster.expire_heartbeat("n2");
    let fields = ["/name", "/nodes", "/nodesUp", "/resources/cpus", "/resources/memory"];
    assert_eq!(cluster.list("/pools", &fields), json!([["edge", 2, 1, 8, u64::MAX]]));
    assert_eq!(cluster.list("/pools/edge/resources", &["/node"]), json!([["n1"], ["n2"]]));
    assert_eq!(cluster.call("GET", "/pools/core/resources", "").status, 404);
}

#[test]
fn resource_check_finds_and_fixes_a_wrong_allocation() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let text = manifest("web", "resources: {memoryReservation: 64Mi}");
    cluster.change("POST", "/deploy/microservices:apply?node=n1", &text);
    cluster.report("n1", |_| {});
    let wrong = Allocation { memory_bytes: 1, ..Default::default() };
    cluster.store.put(Entry::json(&Key::Allocation(node_name("n1")), &wrong));
    // Validating a request refreshes the coordinator's in-memory copy of the cluster store. It does
    // not run the leader, so the wrong allocation is still there for the next request.
    assert_eq!(cluster.call("POST", "/confirm", "").status, 200);

    let fixed = cluster.change("POST", "/nodes/n1/resources:fix", "");
    assert_eq!(
        (fixed["differences"].as_array().unwrap().len(), &fixed["fixed"]),
        (1, &json!(true))
    );
    let check = cluster.get("/nodes/n1/resources");
    assert_eq!(check["differences"], json!([]));
    assert_eq!(check["resources"]["allocatedMemory"], 64 << 20);
    assert!(
        check["engineCheckError"].as_str().unwrap().contains("failed to reach node"),
        "{check}"
    );
}

#[test]
fn info_shows_the_leader_and_conditions_until_they_are_confirmed() {
    let cluster = Cluster::with_nodes(&["n1"]);
    cluster.edit_node_report("n1", |report| {
        report.applied_change = Some(Token::new("lost"));
        report.conditions =
            vec![ReportedCondition { kind: "DiskPressure".into(), message: "".into() }];
    });
    let info = cluster.get("");
    assert_eq!((&info["leader"], &info["coordinators"]), (&json!("c1:7373"), &json!(["c1:7373"])));
    assert_eq!((&info["identifier"], &info["nodesUp"]), (&json!("1d"), &json!(1)));
    assert_eq!(info["conditions"][0]["type"], "NodesNeedConfirm");
    cluster.change("POST", "/confirm", "");
    let conditions = json!([{"type": "DiskPressure", "message": "", "node": "n1"}]);
    assert_eq!(cluster.get("")["conditions"], conditions);
}

#[test]
fn metrics_are_documented_and_a_removed_node_has_no_series() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    cluster.change("POST", "/nodes/n1/set", r#"{"pool":"edge"}"#);
    cluster.change("POST", "/nodes/n2/cordon", "");
    cluster.deploy("web", "node=n1");
    let scrape = || get(&cluster.server.socket, "/metrics").body;
    let text = scrape();
    for line in [
        r#"deploys_total{hostname="gate-1"} 1"#,
        r#"leader{hostname="gate-1"} 1"#,
        r#"node_up{hostname="gate-1",pool="edge",node="n1"} 1"#,
        r#"node_up{hostname="gate-1",pool="",node="n2"} 0"#,
        r#"node_down{hostname="gate-1",pool="",node="n2"} 0"#,
        r#"node_cpu_capacity_cores{hostname="gate-1",pool="",node="n2"} 4"#,
    ] {
        assert!(text.contains(&format!("\nbargee_cluster_{line}\n")), "{line}: {text}");
    }
    let names =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE bargee_")?.split_once(' '));
    for (name, _) in names {
        let prefixes = ["cluster_", "process_", "alerts_"];
        assert!(prefixes.iter().any(|prefix| name.starts_with(prefix)), "{name}");
        let reference = include_str!("../../../../docs/reference/metrics.md");
        assert!(reference.contains(&format!("`{name}`")), "{name} is not documented");
    }
    cluster.change("DELETE", "/nodes/n2", "");
    assert!(!scrape().contains("\"n2\""));
}

#[test]
fn agent_with_only_the_coordinator_role_is_ready_once_it_serves() {
    let cluster = Cluster::starting();
    let status = |path| get(&cluster.server.socket, path).status;
    let paths = ["/health/live", "/metrics", "/v1/system/config", "/health/ready", "/v1/cluster"];
    assert_eq!(paths.map(status), [200, 200, 200, 503, 503]);
    cluster.settle();
    assert_eq!(paths.map(status), [200; 5]);
    assert_eq!(["/v1/ms", "/v1/events", "/v1/images"].map(status), [409; 3]);
    let status = get(&cluster.server.socket, "/v1/system/status").json();
    let expected = json!({
        "roles": ["coordinator"], "store": "etcd://store:2379", "identifier": "1d",
        "connected": true, "leader": true,
    });
    assert_eq!((&status["ready"], &status["cluster"]), (&json!(true), &expected));
}

#[test]
fn store_that_rejects_writes_is_shown_until_it_stores_one() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let shown = || {
        let status = get(&cluster.server.socket, "/v1/system/status").json();
        [status["problems"][0].clone(), cluster.get("")["conditions"][0].clone()]
    };
    // The embedded store keeps the leadership in memory, and so accepts it on a full disk.
    cluster.client.set_hook(|call, phase| match (call, phase) {
        (Call::Commit(_), Phase::Before) => Err(ClusterStoreError::Rejected("no space".into())),
        _ => Ok(()),
    });
    assert_eq!(cluster.call("POST", "/nodes/n1/cordon", "").status, 503);
    cluster.store.put(Entry::absent(&Key::Leader));
    cluster.settle();
    assert!(!cluster.store.keys(&Key::Leader.to_string()).is_empty());
    for (item, kind) in shown().iter().zip(["CoordinatorUnavailable", "WritesRejected"]) {
        assert_eq!(item["type"], kind);
        assert!(item["message"].as_str().unwrap().ends_with("no space"), "{item}");
    }
    cluster.client.clear_hook();
    cluster.change("POST", "/nodes/n1/cordon", "");
    assert_eq!(shown(), [json!(null), json!(null)]);
}

#[test]
fn node_is_ready_without_its_cluster_and_serves_no_cluster_routes() {
    let node = serve_in_cluster(FakeBackend::new(), options());
    let connection = ClusterConnection::Unreachable("timed out".into());
    node.fake.set(|state| state.status.cluster.connection = Some(connection));
    let status = get(&node.socket, "/v1/system/status").json();
    assert_eq!((&status["ready"], &status["cluster"]["roles"]), (&json!(true), &json!(["node"])));
    assert_eq!(status["cluster"]["connected"], false);
    assert!(status["cluster"]["error"].as_str().unwrap().ends_with(": timed out"));
    assert!(get(&node.socket, "/v1/cluster/ms").message().contains("--host"));
}

#[test]
fn agent_outside_a_cluster_serves_only_the_setup_routes() {
    let agent = serve(FakeBackend::new());
    assert!(get(&agent.socket, "/v1/cluster").message().contains("cluster init"));
    assert_eq!(call(&agent.socket, "POST", "/v1/cluster/leave").status, 200);
}
