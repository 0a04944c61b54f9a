//! Tests how the Docker client handles Podman's differences, using a scripted Podman server.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::domain::ids::ContainerId;
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::{ContainerState, EngineErrorKind, PullErrorReason};
use crate::domain::spec::Resources;
use crate::os::http::stub::{begin_chunks, chunk, until_closed};

/// Starts a scripted Podman server, and returns it with a client configured for `flavor`. `serve`
/// handles every request other than `/_ping`.
fn podman(
    flavor: Flavor,
    serve: impl Fn(&StubRequest, &mut UnixStream) -> AfterResponse + Send + Sync + 'static,
) -> (HttpStub, Docker) {
    let server = HttpStub::new(move |request, stream| {
        if request.line != "GET /_ping" {
            return serve(request, stream);
        }
        let head = "HTTP/1.1 200 OK\r\nApi-Version: 1.41\r\nLibpod-Api-Version: 4.3.1";
        stream.write_all(format!("{head}\r\nContent-Length: 2\r\n\r\nOK").as_bytes()).unwrap();
        AfterResponse::Keep
    });
    let docker = Docker::new(flavor, &server.socket(), LONG_TIMEOUTS);
    (server, docker)
}

/// Sends an error response as Podman does: status 500, a `cause` field, and the header that
/// identifies Podman.
fn fail(stream: &mut UnixStream, cause: &str) -> AfterResponse {
    let body = format!(r#"{{"cause":"{cause}","message":"so it is: {cause}","response":500}}"#);
    let head = "HTTP/1.1 500 Oh\r\nLibpod-Api-Version: 4.3.1";
    let length = body.len();
    stream
        .write_all(format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes())
        .unwrap();
    AfterResponse::Keep
}

#[test]
fn ping_gets_podman_version_from_headers() {
    let (server, docker) = podman(Flavor::Podman, |_, stream| send_response(stream, 500, "{}"));
    let info = docker.ping().unwrap();
    assert_eq!((info.name.as_str(), info.version.as_str()), ("podman", "4.3.1"));
    assert_eq!(info.api_version, "1.41");
    assert!(info.capabilities.live_restore);
    assert_eq!(
        server.requests().len(),
        1,
        "must not request /version, which takes 0.3 s on Podman"
    );
}

#[test]
fn retries_inspect_that_races_with_process_exit() {
    let has_failed = std::sync::atomic::AtomicBool::new(false);
    let (_server, docker) =
        podman(Flavor::Podman, move |_, stream| match has_failed.swap(true, Ordering::SeqCst) {
            false => fail(stream, "no such process"),
            true => send_response(stream, 404, "{}"),
        });
    assert_eq!(docker.inspect("c1"), Ok(None));
}

#[test]
fn pull_succeeds_only_if_the_stream_ends_with_the_id_of_the_tagged_image() {
    for (last_id, expected) in [("0123", Ok(true)), ("4567", Err(EngineErrorKind::Transient))] {
        let (_server, docker) = podman(Flavor::Podman, move |request, stream| {
            let line = format!("{{\"status\":\"Download complete\",\"id\":\"{last_id}\"}}\n");
            let is_pull = request.line.starts_with("POST");
            send_response(stream, 200, if is_pull { &line } else { r#"{"Id":"sha256:0123ab"}"# })
        });
        let result = docker.pull("shop/web:2".into(), &Cancel::default(), &mut |_| {});
        assert_eq!(result.map_err(|error| error.kind), expected);
    }
}

#[test]
fn silent_pull_fails_if_the_registry_is_rate_limiting() {
    // Podman's native pull endpoint sends the response headers at once, and its Docker-compatible
    // one only with the first progress message. Test both.
    for sends_headers in [false, true] {
        let (server, _) = podman(Flavor::Podman, move |request, stream| {
            if request.line.contains("/libpod/manifests/docker.io%2Fshop%2Fweb%3A2/json") {
                return send_response(stream, 404, r#"{"message":"toomanyrequests: slow down"}"#);
            }
            if sends_headers {
                begin_chunks(stream);
                chunk(stream, b"{\"stream\":\"Trying to pull\"}\n");
            }
            until_closed(stream)
        });
        let timeouts = Timeouts { read: SHORT, ..LONG_TIMEOUTS };
        let docker = Docker::new(Flavor::Podman, &server.socket(), timeouts);
        let error = docker.pull("shop/web:2".into(), &Cancel::default(), &mut |_| {}).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::Pull(PullErrorReason::RateLimited), "{error}");
    }
}

const PUBLISHED_PORT: &str = r#"{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"8080"}]}"#;

/// Returns Podman's inspect response for a container that has exited.
fn exited_container(status: &str, ports: &str) -> String {
    let time = "2026-01-01T00:00:00Z";
    format!(
        r#"{{"Id":"c1","State":{{"Status":"{status}","ExitCode":3,"StartedAt":"{time}",
        "FinishedAt":"{time}"}},"NetworkSettings":{{"Ports":{ports}}}}}"#
    )
}

#[test]
fn inspect_waits_for_the_cleanup_of_published_ports_only() {
    // Podman 5.8 reports `stopped` only in its native API.
    for (ports, hides_stopped, expected_calls) in [
        (PUBLISHED_PORT, false, 6),
        (PUBLISHED_PORT, true, 6),
        (r#"{"80/tcp":null}"#, false, 1),
        ("{}", true, 1),
    ] {
        let calls = AtomicUsize::new(0);
        let (server, docker) = podman(Flavor::Podman, move |request, stream| {
            let is_clean = calls.fetch_add(1, Ordering::SeqCst) >= 4;
            let is_hidden = hides_stopped && !request.line.contains("/libpod/");
            let status = if is_clean || is_hidden { "exited" } else { "stopped" };
            send_response(stream, 200, &exited_container(status, ports))
        });
        assert_eq!(docker.inspect("c1").unwrap().unwrap().state, ContainerState::Exited);
        assert_eq!(requests(&server).len(), expected_calls, "{ports}");
    }
}

#[test]
fn limits_for_the_next_run_are_set_after_the_cleanup() {
    let inspects = AtomicUsize::new(0);
    let (server, docker) = podman(Flavor::Podman, move |request, stream| {
        if request.line.ends_with("/json") {
            let is_clean = inspects.fetch_add(1, Ordering::SeqCst) > 0;
            let status = if is_clean { "exited" } else { "stopped" };
            return send_response(stream, 200, &exited_container(status, "{}"));
        }
        send_response(stream, if request.line.ends_with("/init") { 204 } else { 201 }, "")
    });
    let limits = ResourceUpdate { from: Resources::default(), to: Resources::default() };
    docker.update_resources_for_next_start(&ContainerId::new("c1"), &limits).unwrap();
    let lines = requests(&server);
    let calls: Vec<_> = lines.iter().filter_map(|line| line.rsplit('/').next()).collect();
    assert_eq!(calls, ["json", "json", "json", "init", "update"]);
}

#[test]
fn inspect_reports_the_exit_if_the_cleanup_never_finishes() {
    let (_server, docker) = podman(Flavor::Podman, |_, stream| {
        send_response(stream, 200, &exited_container("stopped", PUBLISHED_PORT))
    });
    let details = docker.inspect("c1").unwrap().unwrap();
    assert_eq!((details.state, details.exit_code), (ContainerState::Exited, 3));
}

#[test]
fn rejects_engine_of_the_wrong_kind_with_a_hint() {
    let (server, docker) = podman(Flavor::Docker, |_, stream| send_response(stream, 500, "{}"));
    let error = docker.ping().unwrap_err();
    let socket = server.socket().display().to_string();
    assert_eq!(error.kind, EngineErrorKind::Unreachable);
    assert_eq!(
        error.message,
        format!(
            "found podman on {socket}, expected docker: set engine to podman, or engineUrl to \
             the docker socket"
        )
    );
    assert_eq!(
        docker.list().unwrap_err().kind,
        EngineErrorKind::Unreachable,
        "every call must fail in the same way"
    );
    let server = HttpStub::new(|request, stream| {
        assert!(serve_version(request, stream, "1.41", "1.12"));
        AfterResponse::Keep
    });
    let docker = Docker::new(Flavor::Podman, &server.socket(), LONG_TIMEOUTS);
    assert!(docker.ping().unwrap_err().message.starts_with("found docker on"));
}

/// Returns a container create request without a health check or mounts, so that the Docker client
/// does not reject it before sending it to Podman.
fn plain_container() -> NewContainer {
    let mut new = full_container();
    let spec = &mut Arc::make_mut(&mut new.manifest).spec;
    spec.health_check = Some(HealthCheck::Off);
    spec.mounts.clear();
    new
}

#[test]
fn recreates_missing_network_on_create_and_start() {
    let failed: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::default();
    let (server, docker) = podman(Flavor::Podman, move |request, stream| {
        if request.line.contains("/networks/create") {
            return send_response(stream, 201, r#"{"Id":"n1"}"#);
        }
        if request.line.starts_with("GET") {
            // Podman reports the mode `bridge` for every bridge network, whatever its name.
            let mode = r#""NetworkMode":"bridge""#;
            let body = inspect_response("bargee-n").replace(r#""NetworkMode":"bargee-n""#, mode);
            return send_response(stream, 200, &body);
        }
        let mut failed = failed.lock();
        if !failed.contains(&request.line) {
            failed.push(request.line.clone());
            return fail(stream, "network not found");
        }
        match request.line.ends_with("/start") {
            true => send_response(stream, 204, ""),
            false => send_response(stream, 201, r#"{"Id":"c1"}"#),
        }
    });
    docker.ping().unwrap();
    docker.create(&plain_container()).unwrap();
    docker.start(&ContainerId::new("c1")).unwrap();
    let create = "POST /v1.41/containers/create?name=bargee-web-1a2b3c4d&platform=linux%2Farm%2Fv7";
    let (network, start) = ("POST /v1.41/networks/create", "POST /v1.41/containers/c1/start");
    let inspect = "GET /v1.41/containers/c1/json";
    let expected = [network, create, network, create, start, inspect, network, start];
    assert_eq!(requests(&server), expected);
}

#[test]
fn rejects_missing_mount_source_before_podman_creates_it() {
    let (server, docker) = podman(Flavor::Podman, |_, stream| send_response(stream, 201, "{}"));
    let mut new = plain_container();
    new.networks.clear();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("disk").display().to_string();
    Arc::make_mut(&mut new.manifest).spec.mounts = vec![Mount {
        source: MountSource::Host { path: path.clone(), mounted: false },
        target: "/in".into(),
        read_only: false,
        options: Default::default(),
    }];
    let error = docker.create(&new).unwrap_err();
    assert_eq!((error.kind, error.object), (EngineErrorKind::InvalidSpec, path));
    assert_eq!(server.requests(), Vec::<String>::new());
}

#[test]
fn start_does_not_create_missing_external_network() {
    let (server, docker) = podman(Flavor::Podman, |request, stream| {
        if request.line.contains("/networks/lan-1") {
            return send_response(stream, 404, r#"{"cause":"network not found"}"#);
        }
        match request.line.starts_with("GET") {
            true => send_response(stream, 200, &inspect_response("lan-1")),
            false => fail(stream, "network not found"),
        }
    });
    docker.ping().unwrap();
    let error = docker.start(&ContainerId::new("c1")).unwrap_err();
    assert_eq!(
        (error.kind, error.object.as_str()),
        (EngineErrorKind::Transient, "lan-1"),
        "{error}"
    );
    let [start, inspect] = ["POST /v1.41/containers/c1/start", "GET /v1.41/containers/c1/json"];
    assert_eq!(requests(&server), [start, inspect, "GET /v1.41/networks/lan-1"]);
}

/// Starts a scripted Podman whose only container, `c1`, is damaged and in the given state.
fn podman_with_damaged_container(state: &'static str) -> (HttpStub, Docker) {
    podman(Flavor::Podman, move |request, stream| {
        if request.line.ends_with("/volumes") {
            let volumes = r#"{"Volumes":[{"Name":"bargee-shop.data","Mountpoint":"/v"}]}"#;
            return send_response(stream, 200, volumes);
        }
        if !request.line.contains("/libpod/containers/json") {
            let message = "getting graph driver info: readlink /overlay: invalid argument";
            let body = serde_json::json!({"cause": "invalid argument", "message": message});
            return send_response(stream, 500, &body.to_string());
        }
        let list = serde_json::json!([{
            "Id": "c1", "Names": ["web-1"], "State": state, "ImageID": "0a", "Mounts": ["/data"],
            "Labels": {
                "bargee.uid": "u1", "bargee.application": "shop", "bargee.name": "web",
                "bargee.instance": "web-1", "bargee.generation": "1", "bargee.spec-hash": "h",
                "bargee.store": "s1", "bargee.node": "boat",
            },
        }]);
        send_response(stream, 200, &list.to_string())
    })
}

#[test]
fn damaged_container_is_listed_and_reported_as_damaged() {
    let (_server, docker) = podman_with_damaged_container("exited");
    assert_eq!(docker.list().unwrap()[0].id.as_str(), "c1");
    for name_or_id in ["c1", "web-1"] {
        assert_eq!(docker.inspect(name_or_id).unwrap().unwrap().state, ContainerState::Damaged);
    }
    assert!(docker.inspect("foreign").is_err());
    let user = docker.resource_users().unwrap().remove(0);
    assert_eq!((user.image.as_str(), user.volumes), ("sha256:0a", vec!["bargee-shop.data".into()]));

    let (_server, docker) = podman_with_damaged_container("running");
    assert!(docker.inspect("c1").is_err(), "a running container must not be replaced");
}

#[test]
fn publishes_wildcard_addresses_as_one_binding_without_an_address() {
    let (sender, bodies) = crossbeam_channel::unbounded();
    let (_server, docker) = podman(Flavor::Podman, move |request, stream| {
        sender.send(request.body.clone()).unwrap();
        send_response(stream, 201, r#"{"Id":"c1"}"#)
    });
    let port = |ip: &str| Port {
        host_ip: ip.parse().ok(),
        host_port: Some(8080),
        container_port: 80,
        protocol: Protocol::Tcp,
    };
    let mut new = NewContainer { networks: Vec::new(), ..plain_container() };
    Arc::make_mut(&mut new.manifest).spec.ports = vec![port("0.0.0.0"), port("::")];
    docker.create(&new).unwrap();
    let body: serde_json::Value = serde_json::from_str(&bodies.recv().unwrap()).unwrap();
    let expected = serde_json::json!({"80/tcp": [{"HostIp": "", "HostPort": "8080"}]});
    assert_eq!(body["HostConfig"]["PortBindings"], expected);
}

#[test]
fn legacy_volume_is_adopted_despite_damage_and_a_failed_alias_is_retried_before_removal() {
    let creates = AtomicUsize::new(0);
    let (server, docker) = podman(Flavor::Podman, move |request, stream| {
        let mut container = serde_json::json!({
            "Id": "c1", "Names": ["web-1"], "State": "exited",
            "Labels": {
                "bargee.uid": "u1", "bargee.application": "shop", "bargee.name": "web",
                "bargee.instance": "web-1", "bargee.generation": "1", "bargee.spec-hash": "h",
                "bargee.store": "s1", "bargee.node": "boat",
            },
        });
        let line = request.line.as_str();
        if line.contains("/libpod/containers/json") {
            send_response(stream, 200, &format!("[{container}]"))
        } else if line.contains("%22c1%22") {
            container["Mounts"] =
                serde_json::json!([{"Name": "a".repeat(64), "Destination": "/d"}]);
            send_response(stream, 200, &format!("[{container}]"))
        } else if line.contains("/containers/json") {
            send_response(stream, 500, r#"{"message":"getting graph driver info"}"#)
        } else if line.ends_with("/volumes/create") {
            let is_first = creates.fetch_add(1, Ordering::SeqCst) == 0;
            send_response(stream, if is_first { 500 } else { 201 }, "{}")
        } else {
            send_response(stream, 404, "{}")
        }
    });
    docker.list().unwrap();
    docker.remove("c1").unwrap();
    let mut writes = requests(&server);
    writes.retain(|line| !line.starts_with("GET"));
    let create = "POST /v1.41/volumes/create";
    assert_eq!(writes, [create, create, "DELETE /v1.41/containers/c1?force=1"]);
    let calls = requests(&server).len();
    docker.list().unwrap();
    assert_eq!(requests(&server).len(), calls + 2, "an idle agent should only try both lists");
}
