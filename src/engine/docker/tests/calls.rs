//! Tests which requests the Docker client sends, and how it interprets each HTTP status.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind;
use crate::domain::spec::LogSpec;
use crate::os::cancel::Cancel;

#[test]
fn negotiates_version_on_first_call_and_on_every_ping() {
    let (server, docker) = engine(LONG_TIMEOUTS, |_, stream| send_response(stream, 404, "{}"));
    assert_eq!(docker.inspect("c1").unwrap(), None);
    assert_eq!(docker.inspect("a b").unwrap(), None);
    let info = docker.ping().unwrap();
    assert_eq!((info.version.as_str(), info.api_version.as_str()), ("20.10", "1.41"));
    assert_eq!(
        server.requests(),
        [
            "GET /_ping",
            "GET /version",
            "GET /v1.41/containers/c1/json",
            "GET /v1.41/containers/a%20b/json",
            "GET /_ping",
            "GET /version",
        ]
    );
    assert_eq!(server.connections(), 1);
}

#[test]
fn uses_engine_minimum_version_if_newer_than_tested() {
    let server = HttpStub::new(|request, stream| {
        if !serve_version(request, stream, "1.52", "1.44") {
            send_response(stream, 200, "[]");
        }
        AfterResponse::Keep
    });
    assert!(client(&server, LONG_TIMEOUTS).list().unwrap().is_empty());
    assert_eq!(
        requests(&server),
        ["GET /v1.44/containers/json?all=1&filters=%7B%22label%22%3A%5B%22bargee.uid%22%5D%7D"]
    );
}

/// Runs `call` once for each HTTP status and returns the resulting error kinds, with `None` for
/// success.
fn error_kinds(
    statuses: &'static [u16],
    call: impl Fn(&Docker) -> Result<(), crate::domain::runtime::error::EngineError>,
) -> Vec<Option<EngineErrorKind>> {
    let next = std::sync::atomic::AtomicUsize::new(0);
    let (_server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
        if request.line.starts_with("GET") {
            // Fail the follow-up GET requests with which the Docker client looks for the cause of
            // an error.
            return send_response(stream, 500, r#"{"message":"words"}"#);
        }
        let call_index = next.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        let status = statuses[call_index];
        let body = if matches!(status, 204 | 304) { "" } else { r#"{"message":"words"}"# };
        send_response(stream, status, body)
    });
    statuses.iter().map(|_| call(&docker).err().map(|error| error.kind)).collect()
}

#[test]
fn maps_http_statuses_to_error_kinds() {
    use EngineErrorKind::{
        Conflict, ContainerNotFound, ImageNotFound, InvalidSpec, NameConflict, Transient,
    };
    let id = ContainerId::new("c1");
    assert_eq!(
        error_kinds(&[204, 400, 404, 409, 500], |docker| docker.signal(&id, "SIGTERM")),
        [None, Some(InvalidSpec), Some(ContainerNotFound), Some(Conflict), Some(Transient)]
    );
    assert_eq!(
        error_kinds(&[204, 404, 409, 500], |docker| docker.remove("c1")),
        [None, None, Some(Conflict), Some(Transient)]
    );
    assert_eq!(
        error_kinds(&[204, 404, 403, 409, 500], |docker| docker.remove_network("n1")),
        [None, None, None, None, Some(Transient)]
    );
    assert_eq!(
        error_kinds(&[204, 304, 400, 403, 409, 500], |docker| docker.start(&id)),
        [None, None, Some(InvalidSpec), Some(InvalidSpec), Some(Conflict), Some(Transient)]
    );
    let mut new = full_container();
    new.networks.clear();
    assert_eq!(
        error_kinds(&[400, 404, 409, 500, 503], |docker| docker.create(&new).map(drop)),
        [
            Some(InvalidSpec),
            Some(ImageNotFound),
            Some(NameConflict),
            Some(Transient),
            Some(Transient)
        ]
    );
    assert_eq!(
        error_kinds(&[400, 401, 404, 500], |docker| docker
            .pull("nginx".into(), &Cancel::default(), &mut |_| {})
            .map(drop)),
        [Some(InvalidSpec), Some(Transient), Some(Transient), Some(Transient)]
    );
}

fn serve_create(request: &StubRequest, stream: &mut UnixStream) -> AfterResponse {
    if request.line.contains("/networks/create") {
        send_response(stream, 409, r#"{"message":"network exists already"}"#)
    } else if request.line.starts_with("DELETE") {
        send_response(stream, 204, "")
    } else {
        send_response(stream, 201, r#"{"Id":"c1","Warnings":null}"#)
    }
}

#[test]
fn limit_that_docker_would_drop_is_rejected() {
    let (_server, docker) = engine(LONG_TIMEOUTS, |request, stream| {
        if request.line.ends_with("/info") {
            return send_response(stream, 200, r#"{"MemoryLimit":true,"CPUSet":false}"#);
        }
        serve_create(request, stream)
    });
    docker.identity().unwrap();
    assert_eq!(docker.create(&full_container()).unwrap_err().kind, EngineErrorKind::InvalidSpec);
    let update = |from, to| {
        let update = crate::domain::record::ResourceUpdate { from, to };
        docker.update_resources(&ContainerId::new("c1"), &update).map_err(|error| error.kind)
    };
    assert_eq!(update(Resources::default(), full_resources()), Err(EngineErrorKind::InvalidSpec));
    assert_eq!(update(full_resources(), Resources { cpuset: None, ..full_resources() }), Ok(()));
}

#[test]
fn concurrent_creates_create_the_network_once() {
    let (server, docker) = engine(LONG_TIMEOUTS, serve_create);
    docker.ping().unwrap();
    let create = || docker.create(&full_container()).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(create);
        }
    });
    let network_requests =
        |lines: &[String]| lines.iter().filter(|line| line.contains("/networks/")).count();
    assert_eq!(network_requests(&requests(&server)), 1);
    // After the application's network has been removed, creating the next container recreates it.
    docker.remove_network("bargee-s1-shop").unwrap();
    create();
    assert_eq!(network_requests(&requests(&server)), 3);
}

#[test]
fn b107_create_request_includes_every_manifest_field() {
    let bodies: Arc<parking_lot::Mutex<Vec<String>>> = Arc::default();
    let log = Arc::clone(&bodies);
    let (server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
        log.lock().push(request.body.clone());
        serve_create(request, stream)
    });
    assert_eq!(docker.create(&full_container()).unwrap().as_str(), "c1");
    assert_eq!(
        requests(&server),
        [
            "POST /v1.41/networks/create",
            "POST /v1.41/containers/create?name=bargee-web-1a2b3c4d&platform=linux%2Farm%2Fv7",
        ]
    );
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
    assert_eq!(
        json(&bodies.lock()[0]),
        json(r#"{"Name":"bargee-s1-shop","CheckDuplicate":true,"Labels":{"bargee.store":"s1"}}"#)
    );
    assert_eq!(
        json(&bodies.lock()[1]),
        json(
            r#"{
            "Image":"nginx:1","Entrypoint":["/init"],"Cmd":["serve","-v"],"Env":["A=1","B=x=y z"],
            "WorkingDir":"/srv","User":"101:101","Hostname":"till",
            "StopSignal":"SIGINT","StopTimeout":3,
            "Healthcheck":{"Test":["CMD-SHELL","probe"],"Interval":30000000000,
            "Timeout":30000000000,"StartPeriod":0,"Retries":3},
            "Labels":{"bargee.application":"shop","bargee.node":"boat","bargee.store":"s1",
                "bargee.uid":"u1"},
            "ExposedPorts":{"80/tcp":{},"53/udp":{}},
            "HostConfig":{
                "PortBindings":{
                    "80/tcp":[{"HostIp":"","HostPort":"8080"},{"HostIp":"127.0.0.1","HostPort":""}],
                    "53/udp":[{"HostIp":"","HostPort":"53"}]},
                "Mounts":[
                    {"Type":"volume","Source":"bargee-shop.data","Target":"/data",
                        "ReadOnly":false,"VolumeOptions":{"Labels":{"bargee.application":"shop",
                        "bargee.node":"boat","bargee.store":"s1"}}},
                    {"Type":"bind","Source":"/etc/shop","Target":"/etc/shop","ReadOnly":true}],
                "NetworkMode":"bargee-s1-shop","RestartPolicy":{"Name":"no"},
                "CpuPeriod":100000,"CpuQuota":25000,"Memory":67108864,
                "MemoryReservation":33554432,"MemorySwap":100663296,
                "CpusetCpus":"0-1","PidsLimit":64,
                "GroupAdd":["dialout","20"],"Privileged":true,"ReadonlyRootfs":true,
                "CapAdd":["NET_ADMIN"],"CapDrop":["ALL"],
                "SecurityOpt":["no-new-privileges","seccomp=unconfined","apparmor=shop",
                    "label=disable"],
                "Sysctls":{"net.core.somaxconn":"1024"},
                "Ulimits":[{"Name":"nofile","Soft":1024,"Hard":-1}],
                "PidMode":"host","IpcMode":"host","ShmSize":1048576,"Init":true,
                "ExtraHosts":["plc1:10.20.0.11","plc2:::1"],"Dns":["10.0.0.1"],
                "Tmpfs":{"/run":"noexec","/tmp":"size=8388608,mode=1777,exec"},
                "Devices":[{"PathOnHost":"/dev/ttyUSB0","PathInContainer":"/dev/ttyS0",
                    "CgroupPermissions":"rw"}],
                "LogConfig":{"Type":"json-file",
                    "Config":{"max-size":"10485760","max-file":"3"}}},
            "NetworkingConfig":{"EndpointsConfig":{
                "bargee-s1-shop":{"Aliases":["web","web.shop"]}}}}"#
        )
    );
}

#[test]
fn cdi_devices_and_start_interval_are_sent_with_api_1_44() {
    let server = HttpStub::new(|request, stream| {
        if serve_version(request, stream, "1.47", "1.24") {
            return AfterResponse::Keep;
        }
        let expected =
            [r#""StartInterval":1000000000"#, r#"[{"DeviceIDs":["a/b=0"],"Driver":"cdi"}]"#];
        let is_complete = expected.iter().all(|part| request.body.contains(part));
        send_response(stream, if is_complete { 201 } else { 400 }, r#"{"Id":"c1"}"#)
    });
    let mut new = NewContainer { networks: Vec::new(), ..full_container() };
    let spec = &mut Arc::make_mut(&mut new.manifest).spec;
    let check = Check { start_interval: Some(Millis(1_000)), ..Check::new(Test::Image) };
    spec.health_check = Some(HealthCheck::On(check));
    spec.security_context_mut().cdi_devices = vec!["a/b=0".into()];
    client(&server, LONG_TIMEOUTS).create(&new).unwrap();
    assert!(requests(&server)[0].starts_with("POST /v1.44/containers/create"));
}

#[test]
fn create_request_omits_unset_fields() {
    let mut new = full_container();
    new.networks.clear();
    let manifest = Arc::make_mut(&mut new.manifest);
    let spec = &mut manifest.spec;
    (spec.entrypoint, spec.command, spec.working_dir, spec.user) = (None, None, None, None);
    spec.resources = Resources::default();
    *spec.security_context_mut() = SecurityContext::default();
    spec.stop.signal = None;
    spec.log = LogSpec {
        driver: "local".into(),
        max_files: 1,
        max_size_bytes: 1 << 20,
        ..LogSpec::default()
    };
    let body = request_body(&super::super::create::request_body(&new, None));
    for absent in ["Entrypoint", "Cmd", "WorkingDir", "User", "StopSignal", "Hostname"] {
        assert!(body.get(absent).is_none(), "{absent}");
    }
    let host = &body["HostConfig"];
    let names: Vec<&String> = host.as_object().unwrap().keys().collect();
    let always = ["LogConfig", "Mounts", "NetworkMode", "PortBindings", "RestartPolicy"];
    assert_eq!(names, always);
    assert_eq!(host["NetworkMode"], "host");
    assert_eq!(body["NetworkingConfig"]["EndpointsConfig"], serde_json::json!({}));
    assert_eq!(host["LogConfig"]["Config"]["compress"], "false");

    Arc::make_mut(&mut new.manifest).spec.network = Network::None;
    let body = request_body(&super::super::create::request_body(&new, None));
    assert_eq!(body["HostConfig"]["NetworkMode"], "none");

    Arc::make_mut(&mut new.manifest).spec.log.driver = "journald".into();
    let body = request_body(&super::super::create::request_body(&new, None));
    assert_eq!(
        body["HostConfig"]["LogConfig"],
        serde_json::json!({"Type": "journald", "Config": {}})
    );
}

#[test]
fn start_recreates_pruned_network() {
    let bodies: Arc<parking_lot::Mutex<Vec<String>>> = Arc::default();
    let log = Arc::clone(&bodies);
    let (server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
        let joined = log.lock().len() == 2;
        if request.line.ends_with("/start") {
            return match joined {
                true => send_response(stream, 204, ""),
                false => send_response(stream, 404, r#"{"message":"network 17 not found"}"#),
            };
        }
        if request.line.starts_with("GET") {
            return send_response(stream, 200, &inspect_response("bargee-s1-shop"));
        }
        log.lock().push(request.body.clone());
        send_response(stream, if joined || log.lock().len() == 2 { 200 } else { 201 }, "{}")
    });
    docker.start(&ContainerId::new("c1")).unwrap();
    assert_eq!(
        requests(&server),
        [
            "POST /v1.41/containers/c1/start",
            "GET /v1.41/containers/c1/json",
            "POST /v1.41/networks/create",
            "POST /v1.41/networks/bargee-s1-shop/connect",
            "POST /v1.41/containers/c1/start",
        ]
    );
    let connect: serde_json::Value = serde_json::from_str(&bodies.lock()[1]).unwrap();
    assert_eq!(connect["EndpointConfig"]["Aliases"], serde_json::json!(["web"]));
}

/// Podman fails to create a network if another container's interface disappears at the same time.
#[test]
fn retries_network_creation_after_server_error() {
    let create_with = |failures: usize| {
        let call_index = AtomicUsize::new(0);
        let (server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
            let network = request.line.ends_with("/networks/create");
            match network && call_index.fetch_add(1, Ordering::SeqCst) < failures {
                true => send_response(stream, 500, r#"{"message":"no such network interface"}"#),
                false => send_response(stream, 201, r#"{"Id":"c1"}"#),
            }
        });
        let result = docker.create(&full_container()).map_err(|error| error.kind);
        (result, requests(&server).len())
    };
    assert_eq!(create_with(2), (Ok(ContainerId::new("c1")), 4));
    assert_eq!(create_with(usize::MAX), (Err(EngineErrorKind::Transient), 5));
}

/// Starts a scripted engine that has two networks with the same name, the first of them in use, and
/// a third network with a similar name.
fn with_duplicate_networks() -> (HttpStub, Docker) {
    let ambiguous = AtomicBool::new(true);
    engine(LONG_TIMEOUTS, move |request, stream| {
        let list = r#"[{"Name":"bargee-s1-shop-2","Id":"n0"},{"Name":"bargee-s1-shop","Id":"n1"},
            {"Name":"bargee-s1-shop","Id":"n2"}]"#;
        let (method, path) = request.line.split_once(' ').unwrap();
        match (method, path.trim_start_matches("/v1.41/")) {
            ("GET", "containers/c1/json") => {
                send_response(stream, 200, &inspect_response("bargee-s1-shop"))
            }
            ("GET", _) => send_response(stream, 200, list),
            ("DELETE", "networks/n1") => send_response(stream, 403, r#"{"message":"in use"}"#),
            ("DELETE", "networks/n2") => {
                ambiguous.store(false, Ordering::SeqCst);
                send_response(stream, 204, "")
            }
            _ if ambiguous.load(Ordering::SeqCst) => {
                send_response(stream, 400, r#"{"message":"network is ambiguous"}"#)
            }
            _ => send_response(stream, 204, ""),
        }
    })
}

#[test]
fn removes_unused_duplicate_network() {
    let list = "GET /v1.41/networks?filters=%7B%22name%22%3A%5B%22bargee-s1-shop%22%5D%2C\
                %22label%22%3A%5B%22bargee.store%22%5D%7D";
    let deduplicate = [list, "DELETE /v1.41/networks/n1", "DELETE /v1.41/networks/n2"];
    let (server, docker) = with_duplicate_networks();
    docker.start(&ContainerId::new("c1")).unwrap();
    let start = "POST /v1.41/containers/c1/start";
    let first_attempt = [start, "GET /v1.41/containers/c1/json"];
    assert_eq!(requests(&server), [&first_attempt[..], &deduplicate, &[start]].concat());

    let (server, docker) = with_duplicate_networks();
    docker.remove_network("bargee-s1-shop").unwrap();
    let remove = "DELETE /v1.41/networks/bargee-s1-shop";
    assert_eq!(requests(&server), [&[remove], &deduplicate[..], &[remove]].concat());
}

#[test]
fn start_distinguishes_missing_container_from_other_404s() {
    let kind = |status| {
        let (_server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
            if request.line.starts_with("GET") {
                send_response(stream, status, &inspect_response("host"))
            } else {
                send_response(stream, 404, r#"{"message":"not found"}"#)
            }
        });
        docker.start(&ContainerId::new("c1")).unwrap_err().kind
    };
    assert_eq!(kind(404), EngineErrorKind::ContainerNotFound);
    assert_eq!(kind(500), EngineErrorKind::Transient);
    // Docker answered the start with 404, but the container exists and uses no bargee network. The
    // cause is unknown, so the error counts as transient and the start is retried.
    assert_eq!(kind(200), EngineErrorKind::Transient);
}

/// A Docker daemon that is shutting down still responds on existing connections, but accepts no new
/// ones.
#[test]
fn reports_exit_only_if_engine_accepts_new_connections() {
    let (server, docker) =
        engine(LONG_TIMEOUTS, |_, stream| send_response(stream, 200, &inspect_response("host")));
    assert_eq!(docker.inspect("c1").unwrap().unwrap().exit_code, 3);
    assert_eq!(server.connections(), 2);
    std::fs::remove_file(server.socket()).unwrap();
    assert_eq!(docker.inspect("c1").unwrap_err().kind, EngineErrorKind::Unreachable);
    assert_eq!(server.connections(), 2);
}

#[test]
fn only_stale_daemon_state_requires_a_restart() {
    use EngineErrorKind::{RestartRequired, Transient};
    for (status, message, expected) in [
        (500, "Bind for 0.0.0.0:81 failed: port is already allocated", RestartRequired),
        (500, "Bind for :::80 failed: port is already allocated", Transient),
        (500, "listen tcp4 0.0.0.0:81: bind: address already in use", Transient),
        (403, "endpoint with name web already exists in network shop", RestartRequired),
        (500, "iptables -t nat -A DOCKER: No chain/target/match by that name.", RestartRequired),
    ] {
        let (_server, docker) = engine(LONG_TIMEOUTS, move |request, stream| {
            if request.line.ends_with("/containers/json") {
                let list = r#"[{"Ports":null},{"Ports":[{"PrivatePort":81},{"PublicPort":80}]}]"#;
                return send_response(stream, 200, list);
            }
            send_response(stream, status, &format!(r#"{{"message":"{message}"}}"#))
        });
        assert_eq!(docker.start(&ContainerId::new("c1")).unwrap_err().kind, expected, "{message}");
    }
}

#[test]
fn port_conflict_has_unknown_result_if_the_daemon_goes_down() {
    let (_server, docker) = engine(LONG_TIMEOUTS, |request, stream| {
        if request.line.ends_with("/containers/json") {
            return AfterResponse::Close;
        }
        send_response(
            stream,
            500,
            r#"{"message":"Bind for :80 failed: port is already allocated"}"#,
        )
    });
    assert!(docker.start(&ContainerId::new("c1")).unwrap_err().kind.is_result_unknown());
}

#[test]
fn lists_the_ports_of_unmanaged_containers_only() {
    let (_server, docker) = engine(LONG_TIMEOUTS, |_, stream| {
        let list = r#"[
            {"Names":["/proxy"],"Labels":null,"Ports":[{"PublicPort":80,"Type":"tcp"},
                {"IP":"127.0.0.1","PublicPort":53,"Type":"udp"},{"PublicPort":9,"Type":"sctp"}]},
            {"Names":["/web"],"Ports":[{"PublicPort":81,"Type":"tcp"}],"Labels":{
                "bargee.uid":"u","bargee.application":"shop","bargee.name":"web",
                "bargee.instance":"web","bargee.generation":"1","bargee.spec-hash":"1-a",
                "bargee.store":"s","bargee.node":"n"}}]"#;
        send_response(stream, 200, list)
    });
    let ports = docker.unmanaged_ports().unwrap().into_iter();
    let ports: Vec<_> = ports.map(|(port, name)| format!("{name} {}", port.host_side())).collect();
    assert_eq!(ports, ["proxy 80/tcp", "proxy 127.0.0.1:53/udp"]);
}

#[test]
fn reports_the_start_time_of_the_responding_process() {
    let (_server, docker) = engine(LONG_TIMEOUTS, |_, _| AfterResponse::Close);
    let started_at_ms = crate::os::process::started_at_ms(std::process::id()).unwrap();
    assert_eq!(docker.started_at().map(|at| at.0), Some(started_at_ms));
    assert!((1..=crate::os::clock::boot_ms()).contains(&started_at_ms));
}

/// The engine's ID, read from `/info`, is only used to detect a replaced engine. All other work
/// waits for that request, so its failure must not block an engine that otherwise works.
#[test]
fn engine_is_usable_if_identity_request_fails() {
    let (_server, docker) = engine(MEDIUM_TIMEOUTS, |request, stream| {
        if request.line.contains("/info") {
            AfterResponse::Keep
        } else {
            send_response(stream, 200, "[]")
        }
    });
    assert_eq!(docker.identity().unwrap(), None);
    assert!(docker.list().unwrap().is_empty());
    for (status, body) in [(200, "<html>"), (200, "[]"), (500, "{}")] {
        let (_server, docker) =
            engine(LONG_TIMEOUTS, move |_, stream| send_response(stream, status, body));
        assert_eq!(docker.identity().unwrap(), None, "{status} {body}");
    }
    let (_server, docker) = engine(LONG_TIMEOUTS, |_, _| AfterResponse::Close);
    assert_eq!(docker.identity().unwrap_err().kind, EngineErrorKind::Unreachable);
}
