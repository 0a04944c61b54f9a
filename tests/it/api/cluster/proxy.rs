//! Tests the logs, exec and output requests that a coordinator forwards to a node, and what the
//! node allows a coordinator to do.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use bargee::cluster::{NodeStream, NodeStreams, StreamError};
use bargee::domain::ids::{NodeName, Source};
use bargee::domain::runtime::Output;
use bargee::domain::status::State;
use bargee::os::cancel::Cancel;
use crossbeam_channel::Receiver;
use parking_lot::Mutex;
use serde_json::json;

use super::{Cluster, manifest, options};
use crate::api::http::Connection;
use crate::api::openapi::operations;
use crate::support::fake_backend::{
    ADMIN_TOKEN, DB, FakeBackend, TestServer, WEB, modified, serve_in_cluster, view,
};

type ServeStream = Box<dyn Fn(UnixStream) + Send>;

/// Opens streams as socket pairs. Without a function that takes the node's end, no node answers.
#[derive(Default)]
pub(super) struct FakeStreams(Mutex<Option<ServeStream>>);

impl NodeStreams for FakeStreams {
    fn open(&self, _: &NodeName, _: &Cancel, _: u64) -> Result<NodeStream, StreamError> {
        let (socket, node) = UnixStream::pair()?;
        self.0.lock().as_ref().ok_or(StreamError::TimedOut)?(node);
        Ok(NodeStream { socket, guard: Box::new(()) })
    }
}

/// Returns the API of a node with the cluster workload `shop/web` and the local workload `shop/db`.
fn node() -> TestServer {
    let web = modified(view("shop", "web", WEB), |status| status.source = Source::Cluster);
    let mut workloads = [web, view("shop", "db", DB)];
    workloads.iter_mut().for_each(|status| status.container.limits.pids = Some(9));
    serve_in_cluster(FakeBackend::new().with(workloads), options())
}

fn served_by(node: &TestServer, remote_exec: bool) -> ServeStream {
    let api = node.remote_streams.clone();
    Box::new(move |socket| api.serve(socket, remote_exec))
}

/// Like [`cluster_with`], for a test that plays the node on the streams from the channel.
fn cluster_with_raw_node() -> (Cluster, Receiver<UnixStream>) {
    let (sender, streams) = crossbeam_channel::unbounded();
    (cluster_with(Box::new(move |socket| sender.send(socket).unwrap())), streams)
}

/// Returns a cluster in which `shop/web` runs on the node `n1`, whose streams go to `serve`.
fn cluster_with(serve: ServeStream) -> Cluster {
    let cluster = Cluster::with_nodes(&["n1"]);
    *cluster.streams.0.lock() = Some(serve);
    cluster.deploy("web", "node=n1");
    cluster.report("n1", |_| {});
    cluster
}

/// Reads from `stream` until it has received `end`, and returns everything up to there.
fn read_until(stream: &mut UnixStream, end: &str) -> String {
    let (mut text, mut byte) = (String::new(), [0]);
    while !text.ends_with(end) {
        stream.read_exact(&mut byte).unwrap();
        text.push(byte[0].into());
    }
    text
}

#[test]
fn followed_log_is_cut_off_when_the_node_goes_down() {
    let (node, (log, pieces)) = (node(), crossbeam_channel::unbounded());
    node.fake.set(|state| state.streams.log = Some(pieces));
    let cluster = cluster_with(served_by(&node, true));
    let mut stream = cluster.send("GET", "/ms/web/logs?follow&tail=5", "", "");
    assert_eq!(stream.head().status, 200);
    log.send(b"one\n".to_vec()).unwrap();
    assert_eq!(stream.chunk(), "one\n");
    assert_eq!(
        node.fake.set(|state| state.streams.logs.clone()),
        [("c-web".into(), true, Some(5))]
    );
    cluster.expire_heartbeat("n1");
    assert_eq!(stream.read_to_end(), "", "an aborted stream has no final chunk");
    assert_eq!(cluster.call("GET", "/ms/web/logs", "").status, 503);
}

#[test]
fn exec_session_can_be_listed_and_ended() {
    let (node, (process, output)) = (node(), crossbeam_channel::unbounded());
    node.fake.set(|state| state.streams.command = Some(output));
    let cluster = cluster_with(served_by(&node, true));
    assert_eq!(cluster.call("POST", "/ms/web/exec/sessions", "{}").status, 400);
    let mut stream = cluster.send("POST", "/ms/web/exec/sessions", "", r#"{"command":["top"]}"#);
    assert_eq!(stream.head().status, 200);
    process.send(Ok(Output::Out(b"hello".to_vec()))).unwrap();
    assert!(stream.chunk().ends_with("hello"));
    let session = cluster.get("/ms/web/exec/sessions")["items"][0].clone();
    assert_eq!(session["command"], json!(["top"]));
    cluster.change("DELETE", &format!("/ms/web/exec/sessions/{}", session["id"]), "");
    let rest = stream.read_to_end();
    assert!(rest.contains("the session was terminated") && rest.ends_with("0\r\n\r\n"), "{rest}");
}

#[test]
fn node_without_remote_exec_refuses_exec_but_serves_logs() {
    let node = node();
    let cluster = cluster_with(served_by(&node, false));
    for (method, path, body) in
        [("POST", "", r#"{"command":["ls"]}"#), ("GET", "", ""), ("DELETE", "/1", "")]
    {
        let response = cluster.call(method, &format!("/ms/web/exec/sessions{path}"), body);
        assert_eq!(response.status, 403, "{response:?}");
    }
    assert_eq!(cluster.send("GET", "/ms/web/logs", "", "").head().status, 200);
}

#[test]
fn upgraded_exec_is_relayed_both_ways_without_the_headers_of_either_side() {
    let (cluster, streams) = cluster_with_raw_node();
    let headers = "Connection: Upgrade\r\nUpgrade: tcp\r\nX-Client: 1\r\n";
    let mut client = cluster.send("POST", "/ms/web/exec/sessions", headers, "{body}");
    let mut node = streams.recv().unwrap();
    let request = read_until(&mut node, "{body}");
    assert!(request.starts_with("POST /v1/ms/shop%2Fweb/exec/sessions "), "{request}");
    assert!(request.contains("Upgrade: tcp"), "{request}");
    assert!(!request.contains("X-Client"), "{request}");

    node.write_all(b"HTTP/1.1 101 Switching Protocols\r\nX-Node: 1\r\n\r\noutput\n").unwrap();
    let head = client.head();
    assert_eq!((head.status, head.header("X-Node")), (101, None));
    assert_eq!(client.line(), "output");
    client.send(b"input");
    assert_eq!(read_until(&mut node, "input"), "input");
    drop(client);
    assert_eq!(node.read(&mut [0]).unwrap(), 0);
}

#[test]
fn bad_responses_are_errors_of_the_node() {
    let (cluster, streams) = cluster_with_raw_node();
    let respond = |response: &str| {
        let mut client = cluster.send("GET", "/ms/web/logs", "", "");
        let mut node = streams.recv().unwrap();
        read_until(&mut node, "\r\n\r\n");
        node.write_all(response.as_bytes()).unwrap();
        drop(node);
        client.read_response()
    };
    assert_eq!(respond("SSH-2.0\r\n").status, 503);
    let body = r#"{"error":{"code":"CONFLICT","message":"\u001b[2J"}}"#;
    let error = respond(&format!("HTTP/1.1 409 X\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    assert_eq!((error.status, error.message()), (409, "node n1: ?[2J".to_owned()));
    let unauthorized = respond("HTTP/1.1 401 X\r\nContent-Length: 0\r\n\r\n");
    assert_eq!(unauthorized.status, 503, "a 401 would blame the client's token");
}

#[test]
fn output_of_a_job_waits_for_its_node() {
    let node = node();
    let finished = modified(view("shop", "web", WEB), |status| {
        (status.source, status.state, status.is_one_off) =
            (Source::Cluster, State::SucceededOk, true);
        status.container.exit_code = Some(0);
    });
    node.fake.set(|state| state.views = vec![finished.into()]);
    let cluster = Cluster::with_nodes(&["n1"]);
    *cluster.streams.0.lock() = Some(served_by(&node, true));
    let job = manifest("web", "restart: {policy: never}");
    let run = || cluster.change("POST", "/deploy/microservices:run?id=a1", &job)["items"][0].take();
    assert_eq!(run()["uid"], run()["uid"]);

    let mut stream = cluster.send("GET", "/ms/web/output?run", "", "");
    assert_eq!(stream.head().status, 200);
    assert!(stream.chunk().contains("stateInfo"));
    cluster.report("n1", |_| {});
    let rest = stream.read_to_end();
    assert!(rest.contains(r#"{"exitCode":0}"#) && rest.ends_with("0\r\n\r\n"), "{rest}");

    cluster.expire_heartbeat("n1");
    let mut stream = cluster.send("GET", "/ms/web/output?run", "", "");
    assert!(stream.read_to_end().contains(r#"{"error":"node n1 is down"}"#));
}

#[test]
fn resource_check_includes_the_cluster_workloads_of_the_nodes_own_check() {
    let node = node();
    let check = cluster_with(served_by(&node, true)).get("/nodes/n1/resources");
    assert_eq!(check["engineCheck"]["workloads"], json!([{"name": "shop/web", "bound": false}]));
}

#[test]
fn coordinator_reaches_only_the_proxied_routes_of_cluster_workloads() {
    let node = node();
    let status = |method: &str, target: &str| {
        let (socket, served) = UnixStream::pair().unwrap();
        node.remote_streams.serve(served, true);
        let mut client = Connection::from_stream(socket);
        let body: &[u8] = if method == "POST" { br#"{"command":["ls"]}"# } else { b"" };
        // Not even the admin token widens a coordinator's access.
        client.request(method, target, &format!("Authorization: Bearer {ADMIN_TOKEN}\r\n"), body);
        client.head().status
    };
    let mut allowed = Vec::new();
    for operation in operations() {
        let (method, target) = (&operation.method, operation.target(false));
        if status(method, &target) != 403 {
            allowed.push(format!("{method} {}", operation.path));
        }
        let local = status(method, &target.replace("/web", "/db"));
        assert!([403, 404].contains(&local) || !target.contains("/web"), "{method} {target}");
    }
    allowed.sort();
    let expected = [
        "DELETE /v1/ms/{id}/exec/sessions/{session}",
        "GET /v1/ms/{id}/exec/sessions",
        "GET /v1/ms/{id}/logs",
        "GET /v1/ms/{id}/output",
        "GET /v1/node/resources",
        "POST /v1/ms/{id}/exec/sessions",
    ];
    assert_eq!(allowed, expected);
}
