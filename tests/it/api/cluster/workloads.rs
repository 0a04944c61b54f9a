//! Tests the routes that deploy, list and act on cluster workloads.

use bargee::domain::deploy_result::DeployReason;
use bargee::domain::report::{AssignmentRejection, Details};
use serde_json::{Value, json};

use super::{Cluster, manifest};
use crate::cli::terminal::Terminal;

const PROGRESS: [&str; 3] = ["/node", "/state", "/cluster/pending"];

#[test]
fn list_has_one_item_per_instance_and_follows_the_reports() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    let applied = cluster.deploy("web", "selector=site%3Doslo");
    let states = || cluster.list("/ms", &PROGRESS);
    assert_eq!(states(), json!([["n1", "Pending", true], ["n2", "Pending", true]]));
    cluster.report("n1", |_| {});
    cluster.expire_heartbeat("n2");
    assert_eq!(states(), json!([["n1", "Running", null], ["n2", "AgentDisconnected", true]]));
    assert_eq!(cluster.get("/ms/web?node=n2")["cluster"]["nodeOffline"], true);

    let item = cluster.get("/ms/web?node=n1");
    assert_eq!(item["uid"], applied["items"][0]["uid"]);
    assert_eq!((&item["containerId"], &item["source"]), (&json!("c-web"), &json!("cluster")));
    assert_eq!(item["cluster"]["placement"], "selector site=oslo");
    assert_eq!(item["manifest"]["spec"]["image"], "nginx:1");
    assert_eq!(cluster.list("/ms?state=agentdisconnected", &["/node"]), json!([["n2"]]));
    assert_eq!(cluster.list("/ms?node=n1", &["/node"]), json!([["n1"]]));
}

#[test]
fn workload_without_a_placement_is_not_scheduled() {
    let cluster = Cluster::with_nodes(&["n1"]);
    assert_eq!(cluster.deploy("web", "")["warnings"].as_array().unwrap().len(), 1);
    let fields = ["/node", "/state", "/reason", "/desiredState"];
    assert_eq!(
        cluster.list("/ms", &fields),
        json!([["", "NotScheduled", "NotScheduled", "running"]])
    );
    assert_eq!(cluster.call("GET", "/ms/web/logs", "").status, 409);
}

#[test]
fn result_is_the_nodes_only_while_its_report_is_current() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let result = || cluster.list("/ms", &["/result/generation", "/result/reason"]);
    cluster.deploy("web", "node=n1");
    cluster.report("n1", |report| {
        let details =
            Details { result_reason: Some(DeployReason::Completed), ..Default::default() };
        report.status.as_mut().unwrap().details = details.into();
    });
    assert_eq!(result(), json!([[1, "Completed"]]));
    cluster.change("POST", "/deploy/microservices:apply", &manifest("web", "user: app"));
    assert_eq!(result(), json!([[2, "WaitingForNode"]]));
    // A report that is too large has no details, but says whether the generation is verified.
    cluster.report("n1", |report| report.status.as_mut().unwrap().details = Default::default());
    assert_eq!(result(), json!([[2, "Ready"]]));
    cluster.expire_heartbeat("n1");
    assert_eq!(result(), json!([[2, "WaitingForNode"]]));
}

#[test]
fn several_instances_need_a_node() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    cluster.deploy("web", "selector=site%3Doslo");
    let response = cluster.call("GET", "/ms/web", "");
    assert_eq!(response.status, 409);
    assert!(response.message().contains("n1, n2"), "{response:?}");
    assert_eq!(response.json()["error"]["details"][1]["node"], "n2");
    assert_eq!(cluster.list("/ms?name=shop.web", &["/node"]), json!([["n1"], ["n2"]]));
    for missing in ["/ms/web?node=n3", "/ms/db", "/ms?name=db"] {
        assert_eq!(cluster.call("GET", missing, "").status, 404, "{missing}");
    }
}

#[test]
fn action_is_pending_until_its_node_reports_it() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    let web = manifest("web", "placement: {selector: {}}, rollout: {batch: 100%}");
    let uid =
        cluster.change("POST", "/deploy/microservices:apply", &web)["items"][0]["uid"].clone();
    let report_all = || ["n1", "n2"].map(|node| cluster.report(node, |_| {}));
    let pending = || cluster.list("/ms", &["/desiredState", "/cluster/pending"]);
    report_all();
    for action in ["start", "restart", "rebuild"] {
        let accepted = cluster.change("POST", &format!("/ms/web/{action}"), "");
        assert_eq!((&accepted["uid"], &accepted["key"]), (&uid, &json!("shop/web")));
        assert_eq!(pending(), json!([["running", true], ["running", true]]), "{action}");
        report_all();
        assert_eq!(pending(), json!([["running", null], ["running", null]]), "{action}");
    }
    cluster.change("POST", "/ms/web/stop?node=n2", "");
    assert_eq!(pending(), json!([["running", null], ["stopped", true]]));

    cluster.change("DELETE", "/ms/web", "");
    assert_eq!(pending(), json!([["deleted", true], ["deleted", true]]));
    report_all();
    assert_eq!(cluster.call("GET", "/ms?name=web", "").status, 404);
}

#[test]
fn instance_is_leaving_as_soon_as_its_placement_excludes_its_node() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    cluster.deploy("web", "node=n1");
    cluster.report("n1", |_| {});
    cluster.call("POST", "/deploy/microservices:apply?node=n2", &manifest("web", ""));
    let items = cluster.list("/ms", &["/node", "/desiredState", "/cluster/pending"]);
    assert_eq!(items, json!([["", "running", true], ["n1", "deleted", true]]));
    cluster.settle();
    assert_eq!(cluster.list("/ms", &["/desiredState"]), json!([["deleted"], ["running"]]));
    assert_eq!(cluster.get("/ms/web")["node"], "n2");
}

#[test]
fn new_limits_are_a_generation_that_the_node_may_reject() {
    let cluster = Cluster::with_nodes(&["n1"]);
    cluster.deploy("web", "node=n1");
    cluster.report("n1", |_| {});
    assert_eq!(cluster.call("POST", "/ms/web/set", r#"{"memory":"much"}"#).status, 422);
    let applied = cluster.change("POST", "/ms/web/set", r#"{"memory":"64Mi"}"#);
    assert_eq!(applied["items"][0]["generation"], 2);
    let fields = ["/generation", "/observedGeneration", "/rollout/phase", "/cluster/rejection"];
    assert_eq!(cluster.list("/ms", &fields), json!([[2, 1, "Progressing", null]]));
    cluster.report("n1", |report| {
        report.status.as_mut().unwrap().generation = 1;
        report.rejection = Some(AssignmentRejection { generation: 2, message: "no room".into() });
    });
    assert_eq!(cluster.list("/ms", &fields), json!([[2, 1, "Progressing", "no room"]]));
    cluster.report("n1", |_| {});
    assert_eq!(cluster.list("/ms", &fields), json!([[2, 2, "Complete", null]]));
    assert_eq!(cluster.get("/ms/web")["cluster"]["placement"], "node n1");
}

#[test]
fn invalid_deploys_change_nothing() {
    let cluster = Cluster::with_nodes(&[]);
    let apply = |query: &str, text: &str| {
        cluster.call("POST", &format!("/deploy/microservices:apply?{query}"), text).status
    };
    let web = manifest("web", "");
    for query in ["node=a&selector=b%3Dc", "selector=a", "selector=a%3D1,a%3D2", "node=a%2Fb"] {
        assert_eq!(apply(query, &web), 400, "{query}");
    }
    assert_eq!(apply("", &manifest("web", "unknown: 1")), 422);
    assert_eq!(apply("dryRun&node=n1", &web), 200);
    assert_eq!(cluster.get("/ms"), json!({"items": []}));
}

#[test]
fn export_can_be_deployed_into_an_empty_cluster() {
    let cluster = Cluster::with_nodes(&["n1"]);
    cluster.deploy("web", "selector=pool%3Dedge");
    let registry = "{apiVersion: bargee/v1, kind: Registry, metadata: {name: hub}, \
                    spec: {url: hub.example}}";
    cluster.change("POST", "/deploy/microservices:apply", registry);
    let (export, copy) = (cluster.get("/export"), Cluster::with_nodes(&[]));
    let applied =
        copy.change("POST", "/deploy/microservices:apply", export["text"].as_str().unwrap());
    assert_eq!(applied["nodes"], json!([{"name": "n1", "change": "created"}]));
    assert_eq!(copy.list("/ms", &["/cluster/placement"]), json!([["selector pool=edge"]]));
    assert_eq!(copy.list("/registries", &["/host"]), json!([["hub.example"]]));
    copy.change("DELETE", "/registries/hub", "");
    assert_eq!(copy.list("/registries", &["/host"]), json!([]));
}

#[test]
fn report_cannot_pose_as_another_workload_or_carry_escape_sequences() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let uid = cluster.deploy("web", "node=n1")["items"][0]["uid"].clone();
    cluster.report("n1", |report| {
        let status = report.status.as_mut().unwrap();
        status.state = "\u{1b}[2J".into();
        let details = json!({
            "uid": "other", "application": "bank", "name": "vault", "node": "n2", "generation": 9,
            "manifest": {"forged": true}, "stateInfo": ["\u{1b}[2Ja\nb"], "ports": ["\u{9b}"],
        });
        status.details = serde_json::from_value(details).unwrap();
    });
    cluster.edit_node_report("n1", |report| report.version = "\u{1b}[2J".into());
    let fields = ["/uid", "/application", "/name", "/node", "/generation", "/manifest/forged"];
    assert_eq!(cluster.list("/ms", &fields), json!([[uid, "shop", "web", "n1", 1, null]]));
    assert_eq!(cluster.list("/ms", &["/stateInfo", "/ports"]), json!([["?[2Ja b", ["?"]]]));
    assert_eq!(cluster.get("/nodes/n1")["version"], "?[2J");
    let events = cluster.get_read_only("/events");
    assert!(events.contains(r#""to":"?[2J""#), "{events}");
}

#[test]
fn unassigned_instance_never_stands_in_for_the_workload_of_its_name() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    let uid = cluster.deploy("web", "node=n1")["items"][0]["uid"].clone();
    let id = uid.as_str().unwrap();
    cluster.report_unassigned("n2", id, "shop/web");
    assert_eq!(cluster.get("/ms/web")["node"], "n1");
    assert_eq!(cluster.list(&format!("/ms?name={id}"), &["/node"]), json!([["n1"]]));
    let stray = cluster.get("/ms/web?node=n2");
    assert_eq!(
        (&stray["state"], &stray["uid"]),
        (&json!("Unassigned"), &json!(format!("n2:{id}")))
    );

    cluster.change("DELETE", &format!("/ms/n2:{id}"), "");
    let desired = cluster.list("/ms", &["/node", "/desiredState"]);
    assert_eq!(desired, json!([["n1", "running"], ["n2", "deleted"]]));
}

#[test]
fn stream_to_an_unassigned_instance_requires_its_node() {
    let cluster = Cluster::with_nodes(&["n1"]);
    cluster.report_unassigned("n1", "made-up", "shop/web");
    cluster.expire_heartbeat("n1");
    for (method, path) in [("GET", "/ms/web/logs"), ("POST", "/ms/web/exec/sessions")] {
        let body = if method == "POST" { r#"{"command":["sh"]}"# } else { "" };
        assert_eq!(cluster.call(method, path, body).status, 409);
        assert_eq!(cluster.call(method, &format!("{path}?node=n1"), body).status, 503);
    }
}

#[test]
fn read_only_token_sees_no_manifest_or_output() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let text = manifest("web", "env: {PASSWORD: secret}");
    let text = text.replace("name: web", "name: web, labels: {auth: secret}");
    cluster.change("POST", "/deploy/microservices:apply?node=n1", &text);
    cluster.change("POST", "/nodes/n1/set", r#"{"pool":"edge"}"#);
    let probe = ["exitCode=1", " output=secret"];
    cluster.report("n1", |report| {
        let details = json!({
            "stateInfo": probe, "errorMessage": probe, "lastError": probe,
            "failedUpdate": {"generation": 1, "message": probe, "output": ["secret"]},
            "resultReason": "RolledBack", "resultMessage": probe,
            "lastExit": {"message": "exec: \"secret\": permission denied"},
        });
        report.status.as_mut().unwrap().details = serde_json::from_value(details).unwrap();
    });
    let paths = "/ms /ms/web /events /nodes /nodes/n1 /nodes/n1/resources /pools/edge/resources";
    for path in paths.split(' ').chain([""]) {
        let response = cluster.get_read_only(path);
        assert!(response.starts_with("HTTP/1.1 200") && !response.contains("secret"), "{response}");
    }
    assert!(cluster.get_read_only("/ms").contains("exitCode=1"));
    assert_eq!(cluster.get("/ms/web").to_string().matches("secret").count(), 10);
    assert!(!cluster.get("/nodes/n1").to_string().contains("secret"));
}

#[test]
fn events_name_their_node_and_can_be_limited_to_one() {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    cluster.deploy("web", "selector=site%3Doslo");
    cluster.expire_heartbeat("n2");
    let mut stream = cluster.send("GET", "/events?node=n2", "", "");
    assert_eq!(stream.head().status, 200);
    let summarize = |line: &str| -> Value {
        let event: Value = serde_json::from_str(line).unwrap();
        json!([event["node"], event["key"], event["reason"], event["to"]])
    };
    let expected = json!([
        ["n2", "", "heartbeat", "Up"],
        ["n2", "shop/web", "report", "Pending(Initial)"],
        ["n2", "", "heartbeat", "Down"],
        ["n2", "shop/web", "report", "AgentDisconnected"],
    ]);
    assert_eq!(stream.chunk().lines().map(summarize).collect::<Value>(), expected);
    assert_eq!(cluster.call("GET", "/events?since=999", "").status, 409);
}

#[test]
fn cli_commands_work_against_a_real_coordinator() {
    let (cluster, web) = (Cluster::with_nodes(&["n1"]), manifest("web", ""));
    let mut terminal = Terminal::of(&cluster.server).on_sleep(|_| {
        cluster.settle();
        cluster.report("n1", |_| {});
    });
    terminal.stdin = &web;
    for command in [
        "node update n1 --pool edge",
        "node label n1 a=b",
        "deploy --cluster -f - --selector pool=edge,a=b --wait",
        "ps --cluster -a",
        "inspect --cluster web",
        "graph --cluster",
        "start --cluster web --node n1",
        "set --cluster web --memory 64Mi",
        "events --cluster",
        "registry ls --cluster",
        "node ls",
        "node resources n1 --fix",
        "pool ls",
        "pool resources edge",
        "cluster info",
        "cluster export",
        "status",
        "rm --cluster web",
    ] {
        let output = terminal.run(command);
        assert_eq!(output.exit, 0, "{command}: {output:?}");
    }
    assert_eq!(cluster.get("/ms"), json!({"items": []}));
}
