//! Tests of logs and exec through an ioFog Controller. Each test plays the Controller's end of the
//! WebSocket, with the frames that Controller 3.7.3 sends.

use bargee::api::wire::{AuditEntry, ExecSession, List};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tungstenite::Message;

use super::controller::{Controller, TIMING, images, until_only_running};
use super::proxy::AgentSocket;
use crate::support::agent::Agent;
use crate::support::certificates::Certificates;
use crate::support::device::{Device, service};
use crate::support::engine::{IMAGE, shared};
use crate::support::{thread_count, until};

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const CLOSE: u8 = 4;
const ACTIVATION: u8 = 5;
const LOG_LINE: u8 = 6;
const LOG_START: u8 = 7;
const LOG_STOP: u8 = 8;
const LOG_ERROR: u8 = 9;

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Frame {
    #[serde(rename = "type")]
    kind: Option<u8>,
    data: Bytes,
    microservice_uuid: Option<String>,
    exec_id: Option<String>,
    session_id: Option<String>,
    timestamp: u64,
}

/// The Controller's end of a session.
struct Session {
    socket: AgentSocket,
    /// The IDs that each frame must have.
    ids: Frame,
}

impl Session {
    /// Asks for the logs of `uuid`, which is a microservice or the agent.
    fn logs(controller: &Controller, uuid: &str, options: Value) -> Self {
        let created = controller.call("GET", &format!("/microservices/{uuid}/logs"), options);
        let session_id = created["sessionId"].as_str().map(str::to_owned);
        let ids = Frame { session_id, ..Frame::default() };
        let mut session = Self { socket: controller.proxy.accept_websocket(), ids };
        session.send(LOG_START, "{}");
        session
    }

    fn exec(controller: &Controller, name: &str) -> Self {
        controller.call("POST", &format!("{}/exec", controller.path(name)), Value::Null);
        let mut socket = controller.proxy.accept_websocket();
        let ids = receive(&mut socket).unwrap();
        assert!(ids.kind.is_none() && ids.exec_id.is_some(), "{ids:?}");
        assert_eq!(ids.microservice_uuid, Some(controller.uuid(name)));
        let mut session = Self { socket, ids };
        // A Controller with a router activates a session twice.
        (0..2).for_each(|_| session.send(ACTIVATION, "{}"));
        session
    }

    fn send(&mut self, kind: u8, data: &'static str) {
        let frame = Frame { kind: Some(kind), data: data.into(), ..self.ids.clone() };
        self.socket.send(Message::binary(rmp_serde::to_vec_named(&frame).unwrap())).unwrap();
    }

    fn next(&mut self) -> Option<Frame> {
        let frame = receive(&mut self.socket)?;
        assert_eq!((&frame.exec_id, &frame.session_id), (&self.ids.exec_id, &self.ids.session_id));
        Some(frame)
    }

    /// Reads frames of type `kind` until their text contains `end`, and returns that text.
    fn read_until(&mut self, kind: u8, end: &str) -> String {
        let mut text = String::new();
        while !text.contains(end) {
            let frame = self.next().unwrap();
            assert_eq!(frame.kind, Some(kind), "{frame:?} after {text:?}");
            text += std::str::from_utf8(&frame.data).unwrap();
        }
        text
    }

    /// Reads until the agent closes the connection. Returns the frames' types, except `STDOUT`.
    fn rest(mut self) -> Vec<u8> {
        let kinds = std::iter::from_fn(|| self.next()?.kind);
        kinds.filter(|kind| *kind != STDOUT).collect()
    }
}

fn receive(socket: &mut AgentSocket) -> Option<Frame> {
    loop {
        match socket.read().unwrap() {
            Message::Binary(bytes) => return Some(rmp_serde::from_slice(&bytes).unwrap()),
            Message::Close(_) => return None,
            _ => {}
        }
    }
}

/// Returns the statuses of the Controller's requests in the device's audit log.
fn audited(device: &Device) -> Vec<u16> {
    let log: List<AuditEntry> = serde_json::from_str(&device.get("/v1/audit").unwrap().1).unwrap();
    log.items.iter().filter(|entry| entry.user == "controller").map(|entry| entry.status).collect()
}

#[test]
fn logs_of_a_microservice_are_sent_over_tls_and_no_others() {
    let (certificates, device) = (Certificates::new(), Device::with_timing(TIMING));
    let controller = Controller::start_fake(Some(certificates.server_config()));
    device.engine.add_shell_image("shell:1");
    device.deploy(&service("local"));
    let command = ["sh", "-c", "seq 3; sleep 9999"];
    controller.deploy(&[json!({"name": "web", "images": images("shell:1"), "cmd": command})]);
    let (url, ca) = (&controller.proxy.url, certificates.ca.to_str().unwrap());
    let provision = device.cli(&["provision", "--controller", url, "--ca", ca, &controller.key()]);
    assert_eq!(provision.code, 0, "{provision:?}");
    until_only_running(&device, &["local", "web"]);
    let web = controller.uuid("web");

    let mut finite = Session::logs(&controller, &web, json!({"lines": 2, "follow": false}));
    assert_eq!(finite.read_until(LOG_LINE, "3\n"), "2\n3\n");
    assert_eq!(finite.rest(), [LOG_STOP]);
    for other in [&device.workload("local").uid, &controller.agent] {
        assert_eq!(Session::logs(&controller, other, json!({})).rest(), [LOG_ERROR, LOG_STOP]);
    }
    assert_eq!(audited(&device), [200, 404]);

    let mut followed = Session::logs(&controller, &web, json!({"lines": 1, "follow": true}));
    followed.read_until(LOG_LINE, "3\n");
    assert_eq!(device.cli(&["deprovision"]).code, 0);
    assert_eq!(followed.rest(), [LOG_STOP]);
    let has_exited = || thread_count(device.pid(), "iofog-session") == 0;
    until("the sessions' threads to exit", || has_exited().then_some(()));
}

#[test]
fn device_without_remote_exec_refuses_logs_and_exec() {
    let (controller, mut device) = (Controller::start_fake(None), Device::new());
    device.set_timing(TIMING);
    device.set_env("BARGEE_CONTROLLER_REMOTE_EXEC", "false");
    device.start();
    controller.deploy(&[json!({"name": "web"})]);
    controller.provision(&device);
    until_only_running(&device, &["web"]);
    let logs = Session::logs(&controller, &controller.uuid("web"), json!({}));
    assert_eq!(logs.rest(), [LOG_ERROR, LOG_STOP]);
    assert_eq!(Session::exec(&controller, "web").rest(), [STDERR, CLOSE]);
    let is_recorded = || audited(&device) == [403, 403];
    until("both denials to be recorded", || is_recorded().then_some(()));
}

#[test]
#[ignore = "test.sh smoke"]
fn shell_runs_until_it_exits_or_the_controller_disables_exec() {
    let (controller, agent) = (Controller::start_fake(None), Agent::with_timing(shared(), TIMING));
    agent.ok(&["provision", "--controller", &controller.proxy.url, &controller.key()]);
    let command = ["sh", "-c", "trap exit TERM; echo ready; sleep 9999 & wait"];
    controller.deploy(&[json!({"name": "web", "images": images(IMAGE), "cmd": command})]);
    let shells = || agent.json::<List<ExecSession>>(&["exec", "--list", "web"]).items.len();
    let path = format!("{}/exec", controller.path("web"));
    let disable_exec = || controller.call("DELETE", &path, Value::Null);

    // Exec is enabled before the container exists.
    let mut session = Session::exec(&controller, "web");
    session.send(STDIN, "echo $((6 * 7))x\n");
    session.read_until(STDOUT, "42x");
    assert_eq!(shells(), 1);
    session.send(STDIN, "exit\n");
    while session.next().unwrap().kind != Some(CLOSE) {}
    // A Controller disables exec at the end of a session, before it closes the connection.
    disable_exec();
    assert!(session.rest().is_empty());

    let mut session = Session::exec(&controller, "web");
    session.read_until(STDOUT, "#");
    disable_exec();
    assert_eq!(session.rest(), [CLOSE]);
    until("the shell to be killed", || (shells() == 0).then_some(()));

    let web = controller.uuid("web");
    Session::logs(&controller, &web, json!({"follow": false})).read_until(LOG_LINE, "ready\n");
    let earlier = json!({"follow": true, "until": "2020-01-01T00:00:00Z"});
    assert_eq!(Session::logs(&controller, &web, earlier).rest(), [LOG_STOP]);
    agent.ok(&["deprovision"]);
    until("the container to be removed", || agent.containers().is_empty().then_some(()));
}
