//! `engine: auto`.

use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::until;

/// An agent that does not run yet and looks for its engine where these have their sockets.
fn looking_at(engines: &[&TestEngine], has: &TestEngine) -> Agent {
    let urls: Vec<String> = engines.iter().map(|engine| engine.url()).collect();
    let mut agent = Agent::new(has, &urls.join(","));
    agent.set("BARGEE_ENGINE", "auto");
    agent
}

fn expect_alone(kind: Kind) {
    let engine = shared_of(kind);
    let mut agent = looking_at(&[engine], engine);
    agent.start();
    agent.deploy(&[Manifest::shell("web", "echo on $BARGEE_ENGINE; sleep 100000")]);
    agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, kind.name());
    // What it is told is what was found.
    let told = format!("on {}", kind.name());
    until("its log", || agent.ok(&["logs", "web"]).contains(&told).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker"]
fn docker_alone_is_found() {
    expect_alone(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn podman_alone_is_found() {
    expect_alone(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full docker"]
fn containerd_alone_is_found() {
    expect_alone(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full docker"]
fn of_two_the_first_is_chosen_and_kept_while_it_is_away() {
    let (docker, podman) = (TestEngine::of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = looking_at(&[&docker, podman], &docker);
    agent.start();
    agent.deploy(&[Manifest::service("web")]);
    let before = agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, "docker");

    // As after a boot on which Docker is slow.
    agent.sigterm();
    docker.stop();
    agent.launch();
    let error = until("what is looked for", || {
        Some(agent.status().engine.error).filter(|error| is_told(error))
    });
    assert!(error.starts_with("looking for docker: "), "{error}");
    assert!(error.contains("only `engine: podman` goes over to it"), "{error}");
    docker.start_again();
    agent.until_running(&["web"]);
    assert_eq!(agent.status().engine.name, "docker");
    assert_eq!(agent.workload("web").container_id, before[0].container_id);
}

fn is_told(error: &str) -> bool {
    error.starts_with("looking for")
}

#[test]
#[ignore = "test.sh --full docker"]
fn an_engine_that_comes_later_is_taken_and_meanwhile_manifests_are_accepted() {
    let engine = TestEngine::of(Kind::Podman);
    engine.stop();
    let mut agent = looking_at(&[&engine], &engine);
    agent.launch();
    let told = until("the cause", || {
        let (status, text) = agent.get("/health/ready")?;
        (status == 503 && text.contains("looking for an engine")).then_some(text)
    });
    assert!(told.contains(&engine.socket().display().to_string()), "{told}");
    agent.deploy(&[Manifest::service("web")]);
    assert!(agent.workload("web").state_words().starts_with("Pending"));
    engine.start_again();
    agent.until_running(&["web"]);
    assert_eq!(agent.get("/health/ready").unwrap().0, 200);
}
