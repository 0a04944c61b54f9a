//! The fixed sequence of Docker API requests whose responses are recorded. It can run against any
//! engine that serves that API.

use std::net::TcpListener;
use std::sync::mpsc::Receiver;

use serde_json::{Value, json};

use super::recorder::Recorder;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::DEADLINE;
use crate::support::engine::IMAGE;
use crate::support::recorded::RecordedResponse;
use crate::support::until;

/// The URL-encoded filter `{"label":["bargee.uid"]}`, which bargee uses to list its containers.
const LIST_FILTER: &str = "%7B%22label%22%3A%5B%22bargee.uid%22%5D%7D";
/// The URL-encoded event filter `{"type":["container"],"label":["bargee.uid"]}`.
const EVENT_FILTER: &str =
    "%7B%22type%22%3A%5B%22container%22%5D%2C%22label%22%3A%5B%22bargee.uid%22%5D%7D";
const SECOND_NS: u64 = 1_000_000_000;
const NETWORK: &str = "bargee-recorded";

/// Sends the fixed sequence of Docker API requests and returns each response with its fixture name.
/// Removes everything that it created, except the pulled image.
pub fn record(target: &EngineUnderTest) -> Vec<(&'static str, RecordedResponse)> {
    let mut recorder = Recorder::new(target);
    let events = recorder.events(EVENT_FILTER);
    engine_info(&mut recorder);
    let web = running_container(&mut recorder);
    rejected_creates(&mut recorder);
    let others = [
        exited(&mut recorder),
        out_of_memory(&mut recorder),
        without_command(&mut recorder),
        port_conflict(&mut recorder),
        without_network(&mut recorder),
        healthy(&mut recorder),
    ];
    let ids = [&[web.clone()][..], &others].concat();
    lists(&mut recorder, &ids);
    missing_objects(&mut recorder);
    pulls(&mut recorder);
    recorder.record("remove", &format!("DELETE /containers/{web}?force=1&v=1"), &Value::Null);
    for id in &others {
        recorder.send(&format!("DELETE /containers/{id}?force=1&v=1"), &Value::Null);
    }
    recorder.record("network-removed", &format!("DELETE /networks/{NETWORK}"), &Value::Null);
    let lines = events_until_removed(&events, &ids);
    let request = "GET /events?filters=".to_owned() + EVENT_FILTER;
    recorder
        .responses
        .push(("events", RecordedResponse { request, status: 200, body: Value::Null, lines }));
    recorder.responses
}

fn engine_info(recorder: &mut Recorder) {
    for (name, request) in
        [("ping", "GET /_ping"), ("version", "GET /version"), ("info", "GET /info")]
    {
        recorder.record(name, request, &Value::Null);
    }
}

/// Returns a container create request body like the one that bargee sends.
fn create_body(name: &str, command: &[&str]) -> Value {
    json!({
        "Image": IMAGE, "Cmd": command, "Env": ["A=1"], "ExposedPorts": {}, "StopTimeout": 1,
        "Labels": {
            "bargee.uid": name, "bargee.application": "recorded", "bargee.name": name,
            "bargee.instance": container_name(name), "bargee.generation": "1",
            "bargee.spec-hash": "1-abc", "bargee.store": "recorded", "bargee.node": "node",
            "bargee.source": "local"
        },
        "HostConfig": {
            "PortBindings": {}, "Mounts": [], "NetworkMode": "host",
            "RestartPolicy": {"Name": "no"},
            "LogConfig": {"Type": "json-file", "Config": {"max-size": "1048576", "max-file": "2"}}
        },
        "NetworkingConfig": {"EndpointsConfig": {}}
    })
}

fn on_network(mut body: Value, network: &str, alias: &str) -> Value {
    body["HostConfig"]["NetworkMode"] = network.into();
    body["NetworkingConfig"]["EndpointsConfig"][network] = json!({"Aliases": [alias]});
    body
}

fn with_port(mut body: Value, host_port: &str) -> Value {
    body["ExposedPorts"]["8080/tcp"] = json!({});
    let binding = json!([{"HostIp": "127.0.0.1", "HostPort": host_port}]);
    body["HostConfig"]["PortBindings"]["8080/tcp"] = binding;
    body
}

fn container_name(name: &str) -> String {
    format!("bargee-{name}-00000001")
}

fn create(name: &str) -> String {
    format!("POST /containers/create?name={}", container_name(name))
}

fn create_container(recorder: &Recorder, name: &str, body: &Value) -> String {
    let created = recorder.send(&create(name), body);
    created.body["Id"].as_str().unwrap_or_else(|| panic!("{created:?}")).to_owned()
}

fn inspect(id: &str) -> String {
    format!("GET /containers/{id}/json")
}

fn start(id: &str) -> String {
    format!("POST /containers/{id}/start")
}

/// Records the responses for creating, starting and signaling a container on its own network.
/// Returns the ID of the container, which is left running.
fn running_container(recorder: &mut Recorder) -> String {
    let network = json!({
        "Name": NETWORK, "CheckDuplicate": true, "Labels": {"bargee.store": "recorded"}
    });
    recorder.record("network-made", "POST /networks/create", &network);
    recorder.record("network-taken", "POST /networks/create", &network);
    let sleeper = create_body("recorded-web", &["sleep", "1000"]);
    let mut web = on_network(with_port(sleeper, ""), NETWORK, "web");
    web["StopSignal"] = "SIGINT".into();
    let created = recorder.record("create", &create("recorded-web"), &web);
    let id = created["Id"].as_str().unwrap().to_owned();
    recorder.record("create-name-taken", &create("recorded-web"), &web);
    recorder.record("inspect-created", &inspect(&id), &Value::Null);
    recorder.record("start", &start(&id), &Value::Null);
    recorder.record("start-again", &start(&id), &Value::Null);
    recorder.record("inspect-running", &inspect(&id), &Value::Null);
    let kill = format!("POST /containers/{id}/kill?signal=");
    recorder.record("kill", &(kill.clone() + "SIGUSR1"), &Value::Null);
    recorder.record("kill-bad-signal", &(kill + "SIGNOPE"), &Value::Null);
    recorder.record("network-in-use", &format!("DELETE /networks/{NETWORK}"), &Value::Null);
    id
}

fn rejected_creates(recorder: &mut Recorder) {
    let request = create("recorded-refused");
    let mut absent = create_body("recorded-refused", &["true"]);
    absent["Image"] = "localtest/absent:1".into();
    recorder.record("create-no-image", &request, &absent);
    absent["Image"] = "No Image//".into();
    recorder.record("create-bad-reference", &request, &absent);
    let mut missing_mount = create_body("recorded-refused", &["true"]);
    missing_mount["HostConfig"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/srv/absent", "Target": "/in", "ReadOnly": false}]);
    recorder.record("create-missing-mount", &request, &missing_mount);
}

/// Creates and starts a container, waits for it to exit, and returns its ID.
fn run(recorder: &Recorder, name: &str, body: &Value) -> String {
    let id = create_container(recorder, name, body);
    assert_eq!(recorder.send(&start(&id), &Value::Null).status, 204);
    wait_for_state(recorder, &id, |state| state["Status"] == "exited");
    id
}

fn wait_for_state(recorder: &Recorder, id: &str, predicate: impl Fn(&Value) -> bool) {
    until("the container to reach the expected state", || {
        predicate(&recorder.send(&inspect(id), &Value::Null).body["State"]).then_some(())
    });
}

fn exited(recorder: &mut Recorder) -> String {
    let id = run(recorder, "recorded-exit", &create_body("recorded-exit", &["sh", "-c", "exit 7"]));
    recorder.record("inspect-exited", &inspect(&id), &Value::Null);
    let kill = format!("POST /containers/{id}/kill?signal=SIGTERM");
    recorder.record("kill-stopped", &kill, &Value::Null);
    id
}

fn out_of_memory(recorder: &mut Recorder) -> String {
    let mut memory_hog = create_body("recorded-greedy", &["tail", "/dev/zero"]);
    memory_hog["HostConfig"]["Memory"] = (16 << 20).into();
    let id = run(recorder, "recorded-greedy", &memory_hog);
    recorder.record("inspect-oom-killed", &inspect(&id), &Value::Null);
    id
}

fn without_command(recorder: &mut Recorder) -> String {
    let id = create_container(
        recorder,
        "recorded-nothing",
        &create_body("recorded-nothing", &["/no/such/command"]),
    );
    recorder.record("start-no-command", &start(&id), &Value::Null);
    recorder.record("inspect-start-failed", &inspect(&id), &Value::Null);
    id
}

fn port_conflict(recorder: &mut Recorder) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let number = listener.local_addr().unwrap().port().to_string();
    let sleeper = create_body("recorded-portless", &["sleep", "1000"]);
    let portless = on_network(with_port(sleeper, &number), NETWORK, "portless");
    let id = create_container(recorder, "recorded-portless", &portless);
    recorder.record("start-port-taken", &start(&id), &Value::Null);
    id
}

fn without_network(recorder: &mut Recorder) -> String {
    const GONE: &str = "bargee-recorded-gone";
    let sleeper = create_body("recorded-lonely", &["sleep", "1000"]);
    let id = create_container(recorder, "recorded-lonely", &on_network(sleeper, GONE, "lonely"));
    recorder.record("start-without-network", &start(&id), &Value::Null);
    recorder.record("inspect-without-network", &inspect(&id), &Value::Null);
    let join = format!("POST /networks/{GONE}/connect");
    let names = json!({"Container": id, "EndpointConfig": {"Aliases": ["lonely"]}});
    recorder.record("join-absent", &join, &names);
    let network = json!({"Name": GONE, "CheckDuplicate": true, "Labels": {}});
    recorder.send("POST /networks/create", &network);
    recorder.record("join", &join, &names);
    assert_eq!(recorder.send(&start(&id), &Value::Null).status, 204);
    // Stop the container and remove its network, so that the network is missing again the next time
    // the Docker responses are recorded.
    recorder.send(&format!("POST /containers/{id}/kill?signal=SIGKILL"), &Value::Null);
    wait_for_state(recorder, &id, |state| state["Status"] == "exited");
    recorder.send(&format!("DELETE /networks/{GONE}"), &Value::Null);
    id
}

fn healthy(recorder: &mut Recorder) -> String {
    let mut healthy = create_body("recorded-healthy", &["sleep", "1000"]);
    healthy["Healthcheck"] = json!({
        "Test": ["CMD", "true"], "Interval": SECOND_NS, "Timeout": 60 * SECOND_NS, "Retries": 100
    });
    let id = create_container(recorder, "recorded-healthy", &healthy);
    recorder.send(&start(&id), &Value::Null);
    wait_for_state(recorder, &id, |state| state["Health"]["Status"] == "healthy");
    recorder.record("inspect-healthy", &inspect(&id), &Value::Null);
    id
}

/// Records Docker's container and network lists, filtered to the objects that this test created.
fn lists(recorder: &mut Recorder, ids: &[String]) {
    let is_ours = |item: &Value| ids.iter().any(|id| item["Id"] == id.as_str());
    let request = format!("GET /containers/json?all=1&filters={LIST_FILTER}");
    let mut list = recorder.send(&request, &Value::Null);
    list.body.as_array_mut().unwrap().retain(is_ours);
    recorder.responses.push(("list", list));
    let mut networks = recorder.send("GET /networks", &Value::Null);
    networks.body.as_array_mut().unwrap().retain(|item| item["Name"] == NETWORK);
    recorder.responses.push(("networks", networks));
}

fn missing_objects(recorder: &mut Recorder) {
    for (name, request) in [
        ("inspect-absent", "GET /containers/recorded-absent/json"),
        ("start-absent", "POST /containers/recorded-absent/start"),
        ("kill-absent", "POST /containers/recorded-absent/kill?signal=SIGTERM"),
        ("remove-absent", "DELETE /containers/recorded-absent?force=1&v=1"),
        ("network-absent", "DELETE /networks/recorded-absent"),
        ("image-absent", "GET /images/localtest%2Fabsent:1/json"),
    ] {
        recorder.record(name, request, &Value::Null);
    }
    let image = format!("GET /images/{}/json", IMAGE.replace('/', "%2F"));
    recorder.record("image", &image, &Value::Null);
}

fn pulls(recorder: &mut Recorder) {
    let pullable = recorder.engine.pullable_image();
    let pull = |image: &str| {
        let (name, tag) = image.rsplit_once(':').unwrap();
        format!("POST /images/create?fromImage={}&tag={tag}", name.replace(' ', "%20"))
    };
    recorder.record_lines("pull", &pull(&pullable.image));
    recorder.record_lines("pull-again", &pull(&pullable.image));
    recorder.record("pull-no-tag", &pull(&pullable.missing_tag), &Value::Null);
    recorder.record("pull-no-registry", &pull("127.0.0.1:1/nobody/listens:1"), &Value::Null);
    recorder.record("pull-bad-reference", &pull("Not An Image//:1"), &Value::Null);
    if let Some(cut) = pullable.without_layers() {
        recorder.record_lines("pull-cut", &pull(&cut));
    }
}

/// Collects the events of the containers in `ids` until all of them have been removed.
fn events_until_removed(events: &Receiver<Value>, ids: &[String]) -> Vec<Value> {
    let is_about = |line: &Value, id: &String| line["Actor"]["ID"] == id.as_str();
    let mut lines: Vec<Value> = Vec::new();
    let is_removed = |lines: &[Value], id| {
        lines.iter().any(|line| is_about(line, id) && line["Action"] == "destroy")
    };
    while !ids.iter().all(|id| is_removed(&lines, id)) {
        let line = events.recv_timeout(DEADLINE).unwrap();
        if ids.iter().any(|id| is_about(&line, id)) {
            lines.push(line);
        }
    }
    // Drop the exec events of health probes from the recorded event stream, because their number
    // depends on how long the test took.
    lines.retain(|line| !line["Action"].as_str().unwrap().starts_with("exec_"));
    lines
}
