//! Conformance cases for networks, name resolution and published ports.

use std::io::Read;
use std::net::{SocketAddr, TcpListener, TcpStream};

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::ContainerAction;
use bargee::domain::runtime::{ContainerState, EngineError, EngineErrorKind};
use bargee::domain::spec::{Port, Protocol};

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, on_network, read_log, run, run_to_exit, shell,
    with_spec,
};
use crate::support::port_texts;
use crate::support::{close_listener, until};

fn server(name: &str) -> bargee::domain::protocol::operation::NewContainer {
    container(name, &["httpd", "-f", "-p", "8080", "-h", "/etc"])
}

/// Returns a container that fetches a file from `host`, retrying until the server is listening.
fn http_client(name: &str, host: &str) -> bargee::domain::protocol::operation::NewContainer {
    let line = format!(
        "for n in $(seq 200); do wget -qO- http://{host}:8080/group && exit; sleep 0.1; done; \
         exit 9"
    );
    shell(name, &line)
}

fn port(host_port: Option<u16>) -> Port {
    let host_ip = Some("127.0.0.1".parse().unwrap());
    Port { host_ip, host_port, container_port: 8080, protocol: Protocol::Tcp }
}

pub fn resolves_aliases_on_application_network(engine: &EngineUnderTest) {
    let id = run(engine, &on_network(server("named"), "bargee-names", &["web", "web.shop"]));
    assert!(inspect_existing(engine, &id).ip.is_some());
    for (name, host) in [("short", "web"), ("long", "web.shop")] {
        let new = on_network(http_client(name, host), "bargee-names", &[name]);
        let details = run_to_exit(engine, &new);
        assert_eq!(details.exit_code, 0, "{host}");
        // The log can also have the errors of failed attempts, before or after the response.
        let output = read_log(engine, &details.id, None);
        assert!(output.contains("root:x:0:"), "{output}");
    }
}

/// Simulates `docker network prune` removing the network while its containers are stopped.
pub fn resolves_aliases_on_recreated_network(engine: &EngineUnderTest) {
    let fresh = on_network(server("unstarted"), "bargee-pruned", &["web"]);
    let fresh = engine.create(&fresh).unwrap();
    let ran = on_network(http_client("ran", "web"), "bargee-pruned", &["ran"]);
    let ran = run(engine, &ran);
    kill(engine, &ran);

    engine.remove_network("bargee-pruned").unwrap();
    let watcher = EventWatcher::new(engine);
    engine.start(&ran).unwrap();
    engine.start(&fresh).unwrap();
    watcher.wait_for(&ran, ContainerAction::Died);
    assert_eq!(inspect_existing(engine, &ran).exit_code, 0);
}

fn kill(engine: &EngineUnderTest, id: &ContainerId) {
    engine.signal(id, "SIGKILL").unwrap();
    until("the container to exit", || {
        (inspect_existing(engine, id).state != ContainerState::Running).then_some(())
    });
}

/// Creates and starts a container that publishes port 8080 on a free host port. Returns the host
/// address and port.
fn publish(engine: &EngineUnderTest, name: &str, line: &str) -> String {
    // Each test case needs its own network, because Docker creates two networks with the same name
    // if two clients request it at once.
    let new = on_network(shell(name, line), &format!("bargee-{name}"), &[name]);
    let id = engine.create(&with_spec(new, |spec| spec.ports = vec![port(None)])).unwrap();
    // Retry starting the container: Docker gives up after trying ten occupied host ports, and
    // another engine on this machine may be using them.
    until("a free port", || {
        let started = engine.start(&id);
        let is_taken = |error: &EngineError| error.kind == EngineErrorKind::Transient;
        (!started.as_ref().is_err_and(is_taken)).then_some(started)
    })
    .unwrap();
    let ports = inspect_existing(engine, &id).ports;
    let [published] = &ports[..] else { panic!("{ports:?}") };
    published.to_string().strip_suffix("->8080/tcp").unwrap().to_owned()
}

pub fn inspect_reports_published_port(engine: &EngineUnderTest) {
    let address: SocketAddr = publish(engine, "told", "sleep 1000").parse().unwrap();
    assert!(address.ip().is_loopback() && address.port() > 0, "{address}");
}

pub fn published_port_accepts_connections(engine: &EngineUnderTest) {
    let address = publish(engine, "published", "while :; do echo served | nc -l -p 8080; done");
    // Retry until the server responds. Before the container listens, some engines accept and drop
    // connections, and others refuse them.
    let response = until("the server to respond", || {
        let mut text = String::new();
        TcpStream::connect(&address).ok()?.read_to_string(&mut text).ok()?;
        (!text.is_empty()).then_some(text)
    });
    assert_eq!(response, "served\n");
}

pub fn port_conflict_is_a_transient_error(engine: &EngineUnderTest) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let number = listener.local_addr().unwrap().port();
    let new = on_network(server("portless"), "bargee-portless", &["portless"]);
    let new = with_spec(new, |spec| spec.ports = vec![port(Some(number))]);
    let id = engine.create(&new).unwrap();
    assert_eq!(engine.start(&id).unwrap_err().kind, EngineErrorKind::Transient);
    assert_eq!(inspect_existing(engine, &id).pid, 0);
    close_listener(listener);
    engine.start(&id).unwrap();
    assert_eq!(
        port_texts(&inspect_existing(engine, &id).ports),
        [format!("127.0.0.1:{number}->8080/tcp")]
    );
}

pub fn host_network_container_has_no_ip_or_ports(engine: &EngineUnderTest) {
    let id = run(engine, &container("hosted", &["sleep", "1000"]));
    let details = inspect_existing(engine, &id);
    assert_eq!((details.ip, details.ports), (None, Vec::new()));
}

pub fn does_not_remove_network_in_use(engine: &EngineUnderTest) {
    let id = run(engine, &on_network(server("user"), "bargee-used", &["user"]));
    let network = || {
        let all = engine.api().read("/networks");
        let mut all = all.as_array().unwrap().iter();
        all.find(|item| item["Name"] == "bargee-used").map(|item| item["Id"].clone())
    };
    let before = network();
    assert!(before.is_some());
    engine.remove_network("bargee-used").unwrap();
    engine.remove_network("bargee-never-was").unwrap();
    assert_eq!(network(), before);
    let next = on_network(server("next"), "bargee-used", &["next"]);
    assert!(inspect_existing(engine, &run(engine, &next)).ip.is_some());
    assert_eq!(network(), before);
    assert_eq!(inspect_existing(engine, &id).state, ContainerState::Running);
}

/// Simulates `docker network prune` removing the network of one stopped container and one that was
/// never started.
pub fn start_recreates_removed_network(engine: &EngineUnderTest) {
    let fresh = on_network(server("awaits"), "bargee-gone", &["awaits"]);
    let fresh = engine.create(&fresh).unwrap();
    let ran = run(engine, &on_network(server("once"), "bargee-gone", &["once"]));
    kill(engine, &ran);

    engine.remove_network("bargee-gone").unwrap();
    for (id, alias) in [(&ran, "once"), (&fresh, "awaits")] {
        engine.start(id).unwrap();
        assert!(inspect_existing(engine, id).ip.is_some());
        let inspect = engine.api().container(id.as_str()).unwrap().inspect;
        let aliases = &inspect["NetworkSettings"]["Networks"]["bargee-gone"]["Aliases"];
        assert!(aliases.as_array().unwrap().iter().any(|name| name == alias), "{aliases}");
    }
}
