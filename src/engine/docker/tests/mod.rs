//! Tests the Docker client against a scripted HTTP server. This module holds the shared helpers and
//! fixtures.

mod anonymous_volumes;
mod calls;
mod failures;
mod podman;
mod streams;

use std::collections::BTreeMap;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use super::{ApiRequest, Docker, Flavor, Timeouts};
use crate::domain::ids::{ContainerId, ContainerName, DnsLabel, WorkloadKey};
use crate::domain::protocol::{AppNetwork, NewContainer};
use crate::domain::runtime::EngineError;
use crate::domain::spec::{
    Check, Device, HealthCheck, Mount, MountSource, Network, Port, Protocol, Resources,
    SecurityContext, SecurityOpt, Spec, StopSpec, Test, Tmpfs, Ulimit, WorkloadManifest,
};
use crate::domain::time::Millis;
use crate::engine::{LogOptions, LogRequest};
use crate::os::cancel::Cancel;
use crate::os::http::stub::{AfterResponse, HttpStub, StubRequest, send_response};

fn open_log(
    docker: &Docker,
    id: &ContainerId,
    options: LogOptions,
) -> Result<Box<dyn Read + Send>, EngineError> {
    docker.open_log(id, LogRequest { options, with_timestamps: false, cancel: &Cancel::default() })
}

/// A timeout that is never reached in a test that expects a response.
const LONG: Duration = Duration::from_secs(60);
/// A timeout that expires quickly, for tests that expect no response.
const SHORT: Duration = Duration::from_millis(100);

const SHORT_TIMEOUTS: Timeouts =
    Timeouts { connect: LONG, read: SHORT, write: SHORT, stall: SHORT };
/// A timeout for tests that need both a response and an expired timeout. It is long enough for a
/// heavily loaded machine.
const MEDIUM: Duration = Duration::from_secs(4);
const MEDIUM_TIMEOUTS: Timeouts =
    Timeouts { connect: LONG, read: MEDIUM, write: LONG, stall: Duration::from_millis(4_500) };
const LONG_TIMEOUTS: Timeouts = Timeouts { connect: LONG, read: LONG, write: LONG, stall: LONG };

/// Starts a scripted Docker engine with API version 1.41, and returns it with a client. `serve`
/// handles every request other than version negotiation.
fn engine(
    timeouts: Timeouts,
    serve: impl Fn(&StubRequest, &mut UnixStream) -> AfterResponse + Send + Sync + 'static,
) -> (HttpStub, Docker) {
    let server = HttpStub::new(move |request, stream| {
        if serve_version(request, stream, "1.41", "1.12") {
            AfterResponse::Keep
        } else {
            serve(request, stream)
        }
    });
    let docker = client(&server, timeouts);
    (server, docker)
}

fn client(server: &HttpStub, timeouts: Timeouts) -> Docker {
    Docker::new(Flavor::Docker, &server.socket(), timeouts)
}

/// Responds to the `/_ping` and `/version` requests. Returns false for any other request.
fn serve_version(
    request: &StubRequest,
    stream: &mut UnixStream,
    newest: &str,
    oldest: &str,
) -> bool {
    match request.line.as_str() {
        "GET /_ping" => {
            let head = format!("HTTP/1.1 200 OK\r\nApi-Version: {newest}\r\nContent-Length: 2");
            std::io::Write::write_all(stream, format!("{head}\r\n\r\nOK").as_bytes()).unwrap();
        }
        "GET /version" => {
            let body = format!(r#"{{"Version":"20.10","MinAPIVersion":"{oldest}"}}"#);
            send_response(stream, 200, &body);
        }
        _ => return false,
    }
    true
}

/// Returns Docker's inspect response for an exited container on the given network.
fn inspect_response(network: &str) -> String {
    let never = "0001-01-01T00:00:00Z";
    format!(
        r#"{{"Id":"0123456789abcdef","State":{{"Status":"exited","ExitCode":3,
        "StartedAt":"{never}","FinishedAt":"{never}"}},"HostConfig":{{"NetworkMode":"{network}"}},
        "Config":{{"Labels":{{"bargee.store":"s1","bargee.uid":"u1"}}}},"NetworkSettings":
        {{"Networks":{{"{network}":{{"Aliases":["web","0123456789ab"]}}}}}}}}"#
    )
}

/// Returns the HTTP request lines that the scripted engine received, except those for API version
/// negotiation.
fn requests(server: &HttpStub) -> Vec<String> {
    let mut lines = server.requests();
    lines.retain(|line| line != "GET /_ping" && line != "GET /version");
    lines
}

/// Returns `body` as the JSON that the Docker client would send, with null fields omitted.
pub(super) fn request_body(body: &impl serde::Serialize) -> serde_json::Value {
    let request = ApiRequest::post("", "", String::new()).json(serde_json::json!(body));
    serde_json::from_slice(&request.body.unwrap()).unwrap()
}

fn labels(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Returns a workload spec that sets every field.
fn full_spec() -> Spec {
    let text = |texts: &[&str]| Some(texts.iter().map(|text| (*text).to_owned()).collect());
    let volume = |source, target: &str, read_only| Mount {
        source,
        target: target.into(),
        read_only,
        options: Default::default(),
    };
    Spec {
        platform: Some("linux/arm/v7".into()),
        entrypoint: text(&["/init"]),
        command: text(&["serve", "-v"]),
        working_dir: Some("/srv".into()),
        user: Some("101:101".into()),
        ports: vec![
            Port {
                host_ip: None,
                host_port: Some(8080),
                container_port: 80,
                protocol: Protocol::Tcp,
            },
            Port {
                host_ip: Some("127.0.0.1".parse().unwrap()),
                host_port: None,
                container_port: 80,
                protocol: Protocol::Tcp,
            },
            Port {
                host_ip: None,
                host_port: Some(53),
                container_port: 53,
                protocol: Protocol::Udp,
            },
        ],
        mounts: vec![
            volume(MountSource::Volume("data".into()), "/data", false),
            volume(
                MountSource::Host { path: "/etc/shop".into(), mounted: false },
                "/etc/shop",
                true,
            ),
        ],
        network: Network::Bridge,
        stop: StopSpec { signal: Some("SIGINT".into()), grace: Millis(2_500) },
        health_check: Some(HealthCheck::On(Check::new(Test::Shell("probe".into())))),
        resources: full_resources(),
        security_context: full_isolation().into(),
        ..Spec::new("nginx:1")
    }
}

fn full_resources() -> Resources {
    Resources {
        cpus_milli: Some(250),
        cpu_shares: None,
        memory_bytes: Some(64 << 20),
        memory_reservation_bytes: Some(32 << 20),
        memory_swap_bytes: Some(96 << 20),
        cpuset: Some("0-1".into()),
        pids: Some(64),
        cpu_bind: false,
    }
}

fn full_isolation() -> SecurityContext {
    let ip = |text: &str| text.parse().unwrap();
    let host = |text: &str| vec![text.parse().unwrap()];
    SecurityContext {
        groups: vec!["dialout".into(), "20".into()],
        privileged: true,
        read_only: true,
        cap_add: vec!["NET_ADMIN".into()],
        cap_drop: vec!["ALL".into()],
        security_opts: vec![
            SecurityOpt::NoNewPrivileges,
            SecurityOpt::SeccompUnconfined,
            SecurityOpt::AppArmor("shop".into()),
            SecurityOpt::Label("disable".into()),
        ],
        sysctls: labels(&[("net.core.somaxconn", "1024")]),
        ulimits: [("nofile".into(), Ulimit { soft: Some(1_024), hard: None })].into(),
        host_pid: true,
        ipc: crate::domain::spec::Ipc::Host,
        userns: None,
        annotations: Default::default(),
        shm_bytes: Some(1 << 20),
        init: true,
        oom_score_adj: 0,
        cdi_devices: Vec::new(),
        device_cgroup_rules: Vec::new(),
        hostname: Some("till".into()),
        extra_hosts: [("plc1".into(), host("10.20.0.11")), ("plc2".into(), host("::1"))].into(),
        dns: vec![ip("10.0.0.1")],
        dns_search: Vec::new(),
        dns_options: Vec::new(),
        domainname: None,
        tmpfs: vec![
            Tmpfs {
                target: "/tmp".into(),
                size_bytes: Some(8 << 20),
                mode: Some(0o1777),
                exec: true,
                ..Tmpfs::default()
            },
            Tmpfs { target: "/run".into(), ..Tmpfs::default() },
        ],
        devices: vec![Device {
            path: "/dev/ttyUSB0".into(),
            target: "/dev/ttyS0".into(),
            permissions: "rw".into(),
        }],
    }
}

/// Returns a container create request that sets every field.
fn full_container() -> NewContainer {
    NewContainer {
        name: ContainerName::new("bargee-web-1a2b3c4d"),
        manifest: Arc::new(WorkloadManifest {
            key: WorkloadKey {
                application: DnsLabel::parse("shop").unwrap(),
                name: DnsLabel::parse("web").unwrap(),
            },
            labels: Default::default(),
            spec: full_spec(),
            json: "{}".into(),
        }),
        image_id: None,
        attach: None,
        former_tag: None,
        labels: labels(&[
            ("bargee.application", "shop"),
            ("bargee.node", "boat"),
            ("bargee.store", "s1"),
            ("bargee.uid", "u1"),
        ]),
        env: labels(&[("A", "1"), ("B", "x=y z")]),
        networks: vec![AppNetwork {
            name: "bargee-s1-shop".into(),
            labels: Some(labels(&[("bargee.store", "s1")])),
            aliases: vec!["web".into(), "web.shop".into()],
            ..AppNetwork::default()
        }],
        volume_prefix: "bargee-shop.".into(),
        ports_to_check: Vec::new(),
    }
}
