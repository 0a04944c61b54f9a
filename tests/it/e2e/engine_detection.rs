//! Tests of automatic container engine detection (`engine: auto`).

use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::until;

/// Returns an agent, not yet started, that auto-detects its engine among the sockets of `engines`.
/// The test itself inspects containers on `expected_engine`.
fn detecting_agent(engines: &[&TestEngine], expected_engine: &TestEngine) -> Agent {
    let urls: Vec<String> = engines.iter().map(|engine| engine.url()).collect();
    let mut agent = Agent::new(expected_engine, &urls.join(","));
    agent.set_env("BARGEE_ENGINE", "auto");
    agent
}

fn assert_detects_only_engine(kind: Kind) {
    let engine = shared_of(kind);
    let mut agent = detecting_agent(&[engine], engine);
    agent.start();
    agent.deploy(&[Manifest::shell("web", "echo on $BARGEE_ENGINE; sleep 100000")]);
    agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, kind.name());
    // The container's `BARGEE_ENGINE` variable must name the detected engine, not `auto`.
    let expected = format!("on {}", kind.name());
    until("the container to log the engine name", || {
        agent.ok(&["logs", "web"]).contains(&expected).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker"]
fn detects_docker() {
    assert_detects_only_engine(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn detects_podman() {
    assert_detects_only_engine(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full docker"]
fn detects_containerd() {
    assert_detects_only_engine(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full docker"]
fn picks_first_engine_and_keeps_it_while_unreachable() {
    let (docker, podman) = (TestEngine::start_kind(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = detecting_agent(&[&docker, podman], &docker);
    agent.start();
    agent.deploy(&[Manifest::service("web")]);
    let before = agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, "docker");

    // Simulate a boot on which Docker starts later than the agent and Podman.
    agent.sigterm();
    docker.stop();
    agent.launch();
    let error = until("the engine detection error", || {
        Some(agent.status().engine.error).filter(|error| is_detection_error(error))
    });
    assert!(error.starts_with("looking for docker: "), "{error}");
    assert!(error.contains("set `engine: podman` to migrate to it"), "{error}");
    docker.start_again();
    agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, "docker");
    assert_eq!(agent.workload("web").container_id, before[0].container_id);
}

fn is_detection_error(error: &str) -> bool {
    error.starts_with("looking for")
}

#[test]
#[ignore = "test.sh --full docker"]
fn accepts_manifests_until_late_engine_is_detected() {
    let engine = TestEngine::start_kind(Kind::Podman);
    engine.stop();
    let mut agent = detecting_agent(&[&engine], &engine);
    agent.launch();
    let message = until("the readiness check to report the missing engine", || {
        let (status, text) = agent.get("/health/ready")?;
        (status == 503 && text.contains("looking for an engine")).then_some(text)
    });
    assert!(message.contains(&engine.socket().display().to_string()), "{message}");
    agent.deploy(&[Manifest::service("web")]);
    assert!(agent.workload("web").full_state().starts_with("Pending"));
    engine.start_again();
    agent.until_running(&["web"]);
    assert_eq!(agent.get("/health/ready").unwrap().0, 200);
}
