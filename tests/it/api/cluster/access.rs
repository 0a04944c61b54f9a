//! Tests of named tokens, the operator role and the audit log.

use bargee::domain::cluster::api_token::{ApiToken, TokenRole};
use bargee::domain::cluster::membership::secret_hash;
use bargee::domain::ids::DnsLabel;
use bargee::os::clock;
use serde_json::{Value, json};

use super::{Cluster, manifest};
use crate::api::dashboard_access::{Session, send};
use crate::api::http::{self, Connection};
use crate::api::openapi::operations;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, READ_ONLY_TOKEN, TestServer, serve};
use crate::support::until;

const DEPLOY: &str = "/deploy/microservices:apply?node=n1";

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

/// Creates the token `alice`. The API's clock is years ahead of the coordinator's fake one.
fn create(cluster: &Cluster, role: &str) -> String {
    let command = format!("token create alice --role {role} --ttl 36500d");
    let output = Terminal::of(&cluster.server).run(&command);
    assert_eq!(output.exit, 0, "{output:?}");
    output.out.trim().to_owned()
}

/// Makes `server` accept the named token `secret`.
fn accept(server: &TestServer, role: TokenRole, expires_ms: u64) {
    let (name, hash) = (DnsLabel::parse("alice").unwrap(), secret_hash("secret"));
    server.access.set_named_tokens(Ok(vec![ApiToken {
        name,
        hash,
        role,
        created_ms: 0,
        expires_ms,
    }]));
}

#[test]
fn operator_may_only_read_and_manage_the_workloads_of_the_cluster() {
    let server = serve(FakeBackend::new());
    accept(&server, TokenRole::Operator, u64::MAX);
    let managed = ["ms", "applications", "deploy", "secrets", "registries", "export"];
    for operation in operations() {
        let is_denied = |token| {
            let (method, target) = (&operation.method, operation.target(false));
            send(server.address, method, &target, &bearer(token)).head().status == 403
        };
        let group = operation.path.strip_prefix("/v1/cluster/").and_then(|it| it.split('/').next());
        let is_managed = group.is_some_and(|group| managed.contains(&group));
        let expected = !is_managed && is_denied(READ_ONLY_TOKEN);
        assert_eq!(is_denied("secret"), expected, "{} {}", operation.method, operation.path);
    }
}

#[test]
fn operator_sees_manifests_but_cannot_deploy_nodes_or_use_the_files_and_logins_of_devices() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let operator = bearer(&create(&cluster, "operator"));
    let deploy = |text: &str| cluster.send("POST", DEPLOY, &operator, text).head().status;
    let document = |kind: &str, spec: String| {
        format!("{{apiVersion: bargee/v1, kind: {kind}, metadata: {{name: n1}}, spec: {spec}}}")
    };
    assert_eq!(deploy(&document("Node", "{}".into())), 403);
    let registry =
        |host: &str, fields: &str| document("Registry", format!("{{url: {host}, {fields}}}"));
    for fields in ["username: u, password: {file: /p}", "ca: /a", "ca: /b", "insecure: true"] {
        let text = registry("r.example", fields);
        assert_eq!(deploy(&text), 403, "{fields}");
        assert_eq!(cluster.call("POST", DEPLOY, &text).status, 200);
        assert_eq!(deploy(&text), 200, "an admin's {fields} may stay");
        assert_eq!(deploy(&registry("other.example", fields)), 403, "{fields}");
    }
    assert_eq!(deploy(&registry("other.example", "username: u, password: {secret: pw}")), 200);
    assert_eq!(deploy(&manifest("web", "")), 200);
    cluster.settle();
    let shown = cluster.send("GET", "/ms/web", &operator, "").read_response().json();
    assert!(shown["manifest"].is_object(), "{shown}");
}

#[test]
fn only_the_roles_that_see_manifests_see_the_values_of_nodes() {
    for (role, shown) in [("read-only", "***"), ("operator", "17")] {
        let cluster = Cluster::with_nodes(&["n1"]);
        assert_eq!(cluster.call("POST", "/nodes/n1/set", r#"{"env": {"ID": "17"}}"#).status, 200);
        let token = bearer(&create(&cluster, role));
        let get = |path| cluster.send("GET", path, &token, "").read_response().json();
        assert_eq!(get("/nodes/n1")["env"], json!({"ID": shown}));
        assert_eq!(get("/nodes")["items"][0]["env"], json!({"ID": shown}));
    }
}

#[test]
fn removing_a_token_ends_its_streams_and_sessions() {
    let cluster = Cluster::with_nodes(&[]);
    let (token, terminal) = (create(&cluster, "read-only"), Terminal::of(&cluster.server));
    assert_eq!(terminal.run("token create alice --role admin").exit, 5);
    let listed = terminal.run("token ls -o json");
    assert_eq!(listed.json()["items"][0]["role"], "read-only");
    assert!(!listed.out.contains(&token));
    let session = Session::start(cluster.server.address, &json!({"token": token}));
    assert_eq!(session.status("GET", "/ui/pages/cluster/nodes"), 200);
    let mut stream = cluster.send("GET", "/events?follow", &bearer(&token), "");
    assert_eq!(stream.head().status, 200);

    assert_eq!(terminal.run("token rm alice").exit, 0);
    stream.read_to_end();
    assert_eq!(session.status("GET", "/ui/pages/cluster/nodes"), 401);
    assert_eq!(cluster.send("GET", "", &bearer(&token), "").head().status, 401);
    assert_eq!(terminal.run("token rm alice").exit, 4);
}

#[test]
fn expiry_ends_a_stream_while_the_api_is_idle() {
    let server = serve(FakeBackend::new());
    accept(&server, TokenRole::ReadOnly, u64::MAX);
    let mut stream = send(server.address, "GET", "/v1/events?follow", &bearer("secret"));
    assert_eq!(stream.head().status, 200);
    accept(&server, TokenRole::ReadOnly, clock::wall_ms() + 200);
    // The acceptor normally learns of a token's expiry from the request that uses the token.
    http::get(&server.socket, "/health/live");
    assert_eq!(stream.read_to_end(), "", "an aborted stream has no final chunk");
    assert_eq!(send(server.address, "GET", "/v1/ms", &bearer("secret")).head().status, 401);
}

#[test]
fn coordinator_without_its_store_accepts_no_named_token_until_it_is_back() {
    let cluster = Cluster::with_nodes(&[]);
    let admin = bearer(&create(&cluster, "admin"));
    let status = || send(cluster.server.address, "GET", "/v1/system/config", &admin).head().status;
    let mut stream = cluster.send("GET", "/events?follow", &admin, "");
    assert_eq!(stream.head().status, 200);
    cluster.client.set_unreachable(true);
    cluster.pass_seconds(60);
    assert_eq!(status(), 503);
    // Another coordinator may remove the token meanwhile, so the stream must end.
    stream.read_to_end();
    cluster.client.set_unreachable(false);
    cluster.pass_seconds(60);
    assert_eq!(status(), 200);
}

#[test]
fn request_that_ends_by_itself_survives_the_loss_of_the_store() {
    let server = serve(FakeBackend::new());
    accept(&server, TokenRole::Admin, u64::MAX);
    let mut request = Connection::tcp(server.address);
    let head = "POST /v1/system/resume HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n";
    request.send(format!("{head}Expect: 100-continue\r\n{}\r\n", bearer("secret")).as_bytes());
    assert_eq!(request.head().status, 100);
    server.access.set_named_tokens(Err("the store is unreachable".into()));
    request.send(b"{}");
    assert_eq!(request.head().status, 200);
}

#[test]
fn audit_log_says_which_settings_nodes_were_given() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let run = |command| Terminal::of(&cluster.server).run(command);
    for command in
        ["node label n1 ring=test old-", "node env n1 PIN=hunter2", "node pin -l ring=test"]
    {
        assert_eq!(run(command).exit, 0, "{command}");
    }
    let log = run("audit --cluster").out;
    for end in [
        "/nodes/n1/set (label old removed, label ring=test)",
        "/nodes/n1/set (env PIN)",
        "/nodes:set?selector=ring=test (pinned)",
    ] {
        assert!(log.lines().any(|line| line.ends_with(end)), "{log}");
    }
}

#[test]
fn audit_log_says_who_did_what_on_the_device_and_in_the_cluster() {
    let cluster = Cluster::with_nodes(&[]);
    let token = create(&cluster, "operator");
    let text = manifest("web", "env: {PASSWORD: hunter2}");
    cluster.send("POST", DEPLOY, &bearer(&token), &text).read_response();
    cluster.send("POST", "/ms/none/stop", &bearer(&token), "").read_response();
    cluster.send("POST", "/backup", &bearer(&token), "").read_response();
    let mut anonymous = Connection::tcp(cluster.server.address);
    anonymous.request("GET", "/v1/cluster/nodes", "", b"");

    let uid = format!("uid:{}", nix::unistd::geteuid());
    let expected = [
        json!([uid, "POST /v1/cluster/api-tokens/alice", 200, null]),
        json!([
            "token:alice",
            "POST /v1/cluster/deploy/microservices:apply",
            200,
            ["shop/web created"]
        ]),
        json!(["token:alice", "POST /v1/cluster/ms/none/stop", 404, null]),
        json!(["token:alice", "POST /v1/cluster/backup", 403, null]),
        json!(["anonymous", "GET /v1/cluster/nodes", 401, null]),
    ];
    let row = |it: &Value| {
        let request = it["request"].as_str().unwrap().split('?').next();
        json!([it["user"], request, it["status"], it["changes"]])
    };
    for command in ["audit -o json", "audit --cluster -o json"] {
        // Denials are written in the background.
        let output = until("all entries", || {
            let output = Terminal::of(&cluster.server).run(command);
            (output.json()["items"].as_array()?.len() >= expected.len()).then_some(output)
        });
        let rows: Vec<_> = output.json()["items"].as_array().unwrap().iter().map(row).collect();
        assert_eq!(rows.len(), expected.len(), "{rows:?}");
        assert!(expected.iter().all(|row| rows.contains(row)), "{rows:?}");
        assert!(!output.out.contains("hunter2") && !output.out.contains(&token));
    }
}
