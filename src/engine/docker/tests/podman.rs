//! A scripted Podman: what the client makes of what is not as with Docker.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::domain::declared::Resources;
use crate::domain::fault::FaultKind;
use crate::domain::given::Relimit;
use crate::domain::names::ContainerId;
use crate::domain::observed::Phase;

/// A Podman, which answers what else it is asked by `serve`.
fn podman(
    flavour: Flavour,
    serve: impl Fn(&Heard, &mut UnixStream) -> Then + Send + Sync + 'static,
) -> (Scripted, Docker) {
    let server = Scripted::new(move |heard, stream| {
        if heard.line != "GET /_ping" {
            return serve(heard, stream);
        }
        let head = "HTTP/1.1 200 OK\r\nApi-Version: 1.41\r\nLibpod-Api-Version: 4.3.1";
        stream.write_all(format!("{head}\r\nContent-Length: 2\r\n\r\nOK").as_bytes()).unwrap();
        Then::Keep
    });
    let url = format!("unix://{}", server.socket().display());
    let docker = Docker::with_timeouts(flavour, &url, PATIENT_TIMEOUTS).unwrap();
    (server, docker)
}

/// As Podman answers: it is told by a header of each answer.
fn fail(stream: &mut UnixStream, cause: &str) -> Then {
    let body = format!(r#"{{"cause":"{cause}","message":"so it is: {cause}","response":500}}"#);
    let head = "HTTP/1.1 500 Oh\r\nLibpod-Api-Version: 4.3.1";
    let length = body.len();
    stream
        .write_all(format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes())
        .unwrap();
    Then::Keep
}

#[test]
fn a_ping_says_all_of_it() {
    let (server, docker) = podman(Flavour::Podman, |_, stream| answer(stream, 500, "{}"));
    let info = docker.ping().unwrap();
    assert_eq!((info.name.as_str(), info.version.as_str()), ("podman", "4.3.1"));
    assert_eq!(info.api_version, "1.41");
    assert!(info.capabilities.containers_outlive);
    assert_eq!(server.heard().len(), 1, "the way to ask Docker takes Podman 0.3 s");
}

#[test]
fn an_inspect_that_meets_the_end_of_the_process_is_made_once_more() {
    let has_failed = std::sync::atomic::AtomicBool::new(false);
    let (_server, docker) =
        podman(Flavour::Podman, move |_, stream| match has_failed.swap(true, Ordering::SeqCst) {
            false => fail(stream, "no such process"),
            true => answer(stream, 404, "{}"),
        });
    assert_eq!(docker.inspect("c1"), Ok(None));
}

const PUBLISHED_PORT: &str = r#"{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"8080"}]}"#;

/// The inspect response for a container that has exited.
fn exited_container(status: &str, ports: &str) -> String {
    let time = "2026-01-01T00:00:00Z";
    format!(
        r#"{{"Id":"c1","State":{{"Status":"{status}","ExitCode":3,"StartedAt":"{time}",
        "FinishedAt":"{time}"}},"NetworkSettings":{{"Ports":{ports}}}}}"#
    )
}

#[test]
fn inspect_waits_for_the_cleanup_of_published_ports_only() {
    for (ports, expected_calls) in [(PUBLISHED_PORT, 3), (r#"{"80/tcp":null}"#, 1), ("{}", 1)] {
        let calls = AtomicUsize::new(0);
        let (server, docker) = podman(Flavour::Podman, move |_, stream| {
            let status =
                if calls.fetch_add(1, Ordering::SeqCst) < 2 { "stopped" } else { "exited" };
            answer(stream, 200, &exited_container(status, ports))
        });
        assert_eq!(docker.inspect("c1").unwrap().unwrap().phase, Phase::Exited);
        assert_eq!(asked(&server).len(), expected_calls, "{ports}");
    }
}

#[test]
fn limits_for_the_next_run_are_set_after_the_cleanup() {
    let inspects = AtomicUsize::new(0);
    let (server, docker) = podman(Flavour::Podman, move |heard, stream| {
        if heard.line.ends_with("/json") {
            let is_clean = inspects.fetch_add(1, Ordering::SeqCst) > 0;
            let status = if is_clean { "exited" } else { "stopped" };
            return answer(stream, 200, &exited_container(status, "{}"));
        }
        answer(stream, if heard.line.ends_with("/init") { 204 } else { 201 }, "")
    });
    let limits = Relimit { from: Resources::default(), to: Resources::default() };
    docker.limit_next_run(&ContainerId::new("c1"), &limits).unwrap();
    let asked = asked(&server);
    let calls: Vec<_> = asked.iter().filter_map(|line| line.rsplit('/').next()).collect();
    assert_eq!(calls, ["json", "json", "init", "update"]);
}

#[test]
fn inspect_reports_the_exit_if_the_cleanup_never_finishes() {
    let (_server, docker) = podman(Flavour::Podman, |_, stream| {
        answer(stream, 200, &exited_container("stopped", PUBLISHED_PORT))
    });
    let reading = docker.inspect("c1").unwrap().unwrap();
    assert_eq!((reading.phase, reading.exit_code), (Phase::Exited, 3));
}

#[test]
fn the_other_kind_of_engine_is_refused_in_one_sentence() {
    let (server, docker) = podman(Flavour::Docker, |_, stream| answer(stream, 500, "{}"));
    let fault = docker.ping().unwrap_err();
    let socket = server.socket().display().to_string();
    assert_eq!(fault.kind, FaultKind::Away);
    assert_eq!(
        fault.message,
        format!(
            "podman answers on {socket}, not docker: set engine to podman, or engineUrl to the \
             socket of docker"
        )
    );
    assert_eq!(docker.list().unwrap_err().kind, FaultKind::Away, "and so for every call");
    let server = Scripted::new(|heard, stream| {
        assert!(versions(heard, stream, "1.41", "1.12"));
        Then::Keep
    });
    let url = format!("unix://{}", server.socket().display());
    let docker = Docker::with_timeouts(Flavour::Podman, &url, PATIENT_TIMEOUTS).unwrap();
    assert!(docker.ping().unwrap_err().message.starts_with("docker answers on"));
}

/// What Podman can make here.
fn plain_container() -> NewContainer {
    let mut new = full_container();
    let spec = &mut Arc::make_mut(&mut new.declared).spec;
    spec.health_check = Some(HealthCheck::Off);
    spec.mounts.clear();
    new
}

#[test]
fn a_network_that_is_gone_is_made_again_for_a_create_and_a_start() {
    let failed: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::default();
    let (server, docker) = podman(Flavour::Podman, move |heard, stream| {
        if heard.line.contains("/networks/create") {
            return answer(stream, 201, r#"{"Id":"n1"}"#);
        }
        if heard.line.starts_with("GET") {
            // Podman tells this mode of every network of its kind.
            let mode = r#""NetworkMode":"bridge""#;
            let said = inspected("bargee-n").replace(r#""NetworkMode":"bargee-n""#, mode);
            return answer(stream, 200, &said);
        }
        let mut failed = failed.lock();
        if !failed.contains(&heard.line) {
            failed.push(heard.line.clone());
            return fail(stream, "network not found");
        }
        match heard.line.ends_with("/start") {
            true => answer(stream, 204, ""),
            false => answer(stream, 201, r#"{"Id":"c1"}"#),
        }
    });
    docker.ping().unwrap();
    docker.create(&plain_container()).unwrap();
    docker.start(&ContainerId::new("c1")).unwrap();
    let create = "POST /v1.41/containers/create?name=bargee-web-1a2b3c4d&platform=linux%2Farm%2Fv7";
    let (network, start) = ("POST /v1.41/networks/create", "POST /v1.41/containers/c1/start");
    let look = "GET /v1.41/containers/c1/json";
    let wanted = [network, create, network, create, start, look, network, start];
    assert_eq!(asked(&server), wanted);
}

#[test]
fn a_mount_source_that_is_missing_is_refused_before_podman_makes_it() {
    let (server, docker) = podman(Flavour::Podman, |_, stream| answer(stream, 201, "{}"));
    let mut new = plain_container();
    new.network = None;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("disk").display().to_string();
    Arc::make_mut(&mut new.declared).spec.mounts = vec![Mount {
        source: MountSource::Host { path: path.clone(), mounted: false },
        target: "/in".into(),
        read_only: false,
    }];
    let fault = docker.create(&new).unwrap_err();
    assert_eq!((fault.kind, fault.object), (FaultKind::Refused, path));
    assert_eq!(server.heard(), Vec::<String>::new());
}

#[test]
fn a_network_of_somebody_else_is_not_made_for_a_start() {
    let (server, docker) = podman(Flavour::Podman, |heard, stream| {
        if heard.line.contains("/networks/lan-1") {
            return answer(stream, 404, r#"{"cause":"network not found"}"#);
        }
        match heard.line.starts_with("GET") {
            true => answer(stream, 200, &inspected("lan-1")),
            false => fail(stream, "network not found"),
        }
    });
    docker.ping().unwrap();
    let fault = docker.start(&ContainerId::new("c1")).unwrap_err();
    assert_eq!((fault.kind, fault.object.as_str()), (FaultKind::Trouble, "lan-1"), "{fault}");
    let [start, look] = ["POST /v1.41/containers/c1/start", "GET /v1.41/containers/c1/json"];
    assert_eq!(asked(&server), [start, look, "GET /v1.41/networks/lan-1"]);
}
