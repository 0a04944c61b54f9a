//! Tests of the local API, through which microservices read their configuration.

use std::io::Read;
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use serde_json::{Value, json};

use super::controller::{Controller, TIMING, images};
use crate::support::agent::Agent;
use crate::support::device::Device;
use crate::support::engine::{IMAGE, shared};
use crate::support::{DEADLINE, NO_LOCAL_API, close_listener, free_port, thread_count, until};

const CONDITION: &str = "LocalApiUnavailable";

/// Asserts that the agent closes a connection from the host without waiting for a request.
fn assert_host_is_refused(port: u16) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

#[test]
fn port_is_open_only_while_provisioned_and_is_retried_if_taken() {
    let (controller, mut device, port) = (Controller::start(), Device::new(), free_port());
    device.set_timing(TIMING);
    device.set_env(NO_LOCAL_API.0, port.to_string());
    device.start();
    let other_program = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    controller.provision(&device);
    until("the condition", || device.condition(CONDITION));
    close_listener(other_program);
    until("the condition to clear", || device.condition(CONDITION).is_none().then_some(()));
    assert_host_is_refused(port);

    assert_eq!(device.cli(&["deprovision"]).code, 0);
    assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err());
    until("the thread to exit", || (thread_count(device.pid(), "local-api") == 0).then_some(()));
}

/// Returns a microservice that reads its configuration into `/first` as soon as it starts, and then
/// copies everything that it receives on a control socket to `/control`.
fn microservice(name: &str, port: u16, is_on_host_network: bool) -> Value {
    let script = format!(
        r#"trap exit TERM
        {} > /first
        {{
            printf 'GET /v2/control/socket/id/%s HTTP/1.1\r\nHost: iofog\r\n' $SELFNAME
            printf 'Connection: Upgrade\r\nUpgrade: websocket\r\n'
            printf 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n'
            sleep 9999
        }} | nc iofog {port} > /control & wait"#,
        get_config(port, "$SELFNAME"),
    );
    json!({
        "name": name, "images": images(IMAGE), "cmd": ["sh", "-c", script],
        "config": json!({"of": name}).to_string(), "hostNetworkMode": is_on_host_network,
    })
}

fn get_config(port: u16, id: &str) -> String {
    format!(r#"wget -qO- --post-data "{{\"id\":\"{id}\"}}" http://iofog:{port}/v2/config/get"#)
}

#[test]
#[ignore = "test.sh smoke"]
fn microservice_reads_only_its_own_config_and_is_told_of_a_change() {
    let (controller, port) = (Controller::start(), free_port());
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_timing(TIMING);
    agent.set_env(NO_LOCAL_API.0, port.to_string());
    agent.start();
    agent.ok(&["provision", "--controller", &controller.proxy.url, &controller.key()]);
    controller.deploy(&[microservice("bridge", port, false), microservice("host", port, true)]);
    let shell = |name, script: &str| agent.run(&["exec", name, "--", "sh", "-c", script]);
    let response = |config: Value| json!({"config": config.to_string()}).to_string();
    // What follows the handshake: 0x82 0x01 begins a binary message of one byte.
    let frames = |name| {
        let received = shell(name, "od -An -v -tx1 /control | tr -d ' \\n'").out;
        received.split_once("0d0a0d0a").map(|(_, frames)| frames.to_owned())
    };
    for (name, other) in [("bridge", "host"), ("host", "bridge")] {
        controller.until_reported(name, "RUNNING");
        assert_eq!(until("the control socket", || frames(name)), "");
        assert_eq!(shell(name, "cat /first").out, response(json!({"of": name})));
        let refused = shell(name, &get_config(port, &controller.uuid(other)));
        assert!(refused.out.is_empty() && refused.err.contains("403"), "{refused:?}");
    }
    // The host shares its network namespace with a microservice.
    assert_host_is_refused(port);

    controller.update("bridge", json!({"config": r#"{"a":2}"#}));
    until("the signal", || (frames("bridge")? == "82010c").then_some(()));
    assert_eq!(shell("bridge", &get_config(port, "$SELFNAME")).out, response(json!({"a": 2})));
    assert_eq!(frames("host").unwrap(), "");
}
