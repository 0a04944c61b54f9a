//! Another engine on purpose.

use bargee::api::wire::{Status, Workload};
use bargee::domain::names::EngineName;
use bargee::domain::time::Span;
use bargee::domain::timing::Timing;
use bargee::engine::{Engine, Timeouts};

use crate::support::agent::Agent;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::timing::SHORT;
use crate::support::until;

/// An agent that knows where these engines are, and works with the first one.
fn among(engines: &[&TestEngine]) -> Agent {
    let urls: Vec<String> = engines.iter().map(|engine| engine.url()).collect();
    let mut agent = Agent::new(engines[0], &urls.join(","));
    let (old_engine_wait, old_engine_cleanup) = (Span::seconds(10), SHORT);
    agent.set_timing(Timing { old_engine_wait, old_engine_cleanup, ..Timing::DEFAULT });
    agent.start();
    agent
}

/// The agent as it says itself; it does not answer while it goes over.
fn status(agent: &Agent) -> Option<Status> {
    serde_json::from_str(&agent.get("/v1/system/status")?.1).ok()
}

fn condition(agent: &Agent, kind: &str) -> Option<String> {
    let mut all = status(agent)?.conditions.into_iter();
    all.find(|one| one.kind == kind).map(|one| one.message)
}

/// Starts it anew with another engine in its config. Killed: an agent that is told to stop takes
/// the crashes of the last seconds for interruptions.
fn restart_with(agent: &mut Agent, kind: Kind) {
    agent.kill9();
    agent.set("BARGEE_ENGINE", kind.name());
    agent.launch();
}

fn until_on(agent: &Agent, kind: Kind) {
    until(format_args!("the agent to be on {}", kind.name()), || {
        status(agent).filter(|status| status.engine.name == kind.name() && status.engine.up)
    });
}

/// What the agent has on an engine: a name for each container.
fn containers(agent: &Agent, engine: &TestEngine) -> Vec<String> {
    let name = EngineName::parse(engine.kind().name()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let client = Engine::of(name, &engine.socket(), folder.path(), Timeouts::default()).unwrap();
    let all = client.list().unwrap();
    let mine = all.iter().filter(|line| line.tags.node == agent.node());
    let mut names: Vec<String> = mine.map(|line| line.tags.key.name.to_string()).collect();
    names.sort();
    names
}

/// What was left goes while all runs on the new engine.
fn until_empty(agent: &Agent, engine: &TestEngine) {
    until(format_args!("nothing to be left on {}", engine.kind().name()), || {
        containers(agent, engine).is_empty().then_some(())
    });
}

/// What has to outlive a change.
fn lasting(one: &Workload) -> (String, String, u64, u64) {
    (one.uid.clone(), one.state_words(), one.restart_count, one.generation)
}

#[test]
#[ignore = "test.sh --full docker"]
fn everything_goes_over_and_keeps_its_state_and_counters() {
    let engines = [Kind::Docker, Kind::Podman, Kind::Containerd].map(shared_of);
    let mut agent = among(&engines);
    // Crashes once in its life, and in no later one.
    let folder = tempfile::tempdir().unwrap();
    let mark = folder.path().display().to_string();
    let line = "[ -e /m/crashed ] || { touch /m/crashed; exit 3; }; \
                trap 'exit 0' TERM; sleep 100000 & wait";
    let crashed =
        Manifest::shell("crashed", line).hasty().with("volumes", vec![format!("{mark}:/m")]);
    agent.deploy(&[
        crashed,
        Manifest::service("web"),
        Manifest::job("job"),
        Manifest::service("off"),
    ]);
    agent.until_running(&["web", "off"]);
    agent.until("crashed", "restarted", |one| {
        one.restart_count == 1 && one.state_words() == "Running(Ok)"
    });
    agent.until_state("job", "Succeeded(Ok)");
    agent.ok(&["stop", "off"]);
    agent.until_state("off", "Stopped(Ok)");
    let before: Vec<_> = agent.workloads().iter().map(lasting).collect();

    let mut from = engines[0];
    for to in [engines[1], engines[2], engines[0]] {
        restart_with(&mut agent, to.kind());
        until_on(&agent, to.kind());
        agent.until_running(&["crashed", "web"]);
        let after: Vec<_> = agent.workloads().iter().map(lasting).collect();
        assert_eq!(after, before, "on {}", to.kind().name());
        assert_eq!(containers(&agent, to), ["crashed", "web"]);
        until_empty(&agent, from);
        assert_eq!(agent.condition("engineLeft"), None);
        from = to;
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn named_volumes_are_left_only_when_somebody_says_so() {
    let (podman, docker) = (shared_of(Kind::Podman), shared_of(Kind::Docker));
    let mut agent = among(&[podman, docker]);
    agent.deploy(&[Manifest::service("db").with("volumes", vec!["data:/data"])]);
    let before = agent.until_state("db", "Running(Ok)");
    restart_with(&mut agent, Kind::Docker);
    let told = until("the question", || condition(&agent, "engineChange").filter(|t| is_asked(t)));
    assert!(told.contains("named volumes stay on podman with their data"), "{told}");
    assert_eq!(agent.until_state("db", "Running(Ok)").container_id, before.container_id);
    let answer = agent.ok(&["confirm"]);
    assert!(answer.contains("the engine is changed to docker"), "{answer}");
    until_on(&agent, Kind::Docker);
    agent.until_running(&["db"]);
    until_empty(&agent, podman);
}

fn is_asked(text: &str) -> bool {
    text.contains("bargee confirm") && text.contains("(data)")
}

#[test]
#[ignore = "test.sh --full docker"]
fn nothing_is_stopped_before_the_new_engine_is_there_and_has_the_images() {
    let (docker, podman) = (shared_of(Kind::Docker), TestEngine::of(Kind::Podman));
    let mut agent = among(&[docker, &podman]);
    DockerApi::new(&docker.socket()).make_image("localtest/moved", "ENV MOVED=1");
    agent.deploy(&[Manifest::service("web").with("image", "localtest/moved:1")]);
    let before = agent.until_running(&["web"]);
    podman.stop();
    restart_with(&mut agent, Kind::Podman);
    let told = |words: &str| {
        until(format_args!("{words} to be told"), || {
            condition(&agent, "engineChange").filter(|text| text.contains(words))
        })
    };
    told("looking for podman");
    podman.start_again();
    told("default/web: the image localtest/moved:1 is not on podman");
    assert_eq!(agent.until_running(&["web"])[0].container_id, before[0].container_id);
    DockerApi::new(&podman.socket()).make_image("localtest/moved", "ENV MOVED=1");
    until_on(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    until_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn images_come_to_the_new_engine_with_the_login_of_their_registry() {
    let (docker, podman) = (shared_of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = among(&[docker, podman]);
    let registry = Registry::start();
    registry.want_login("me:s3cret");
    agent.run_with(&["deploy", "-f", "-"], &registry.declared("corp", "s3cret")).expect(0, &[]);
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"]).with("pull", "missing");
    agent.deploy(&[web.with("image", registry.image("1")).with("stop.signal", "SIGKILL")]);
    agent.until_running(&["web"]);
    restart_with(&mut agent, Kind::Podman);
    until_on(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    until_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn what_is_on_an_engine_that_is_away_is_named_and_removed_when_it_comes_back() {
    let (docker, podman) = (TestEngine::of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = among(&[&docker, podman]);
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let name =
        agent.container("web").inspect["Name"].as_str().unwrap().trim_matches('/').to_owned();
    docker.stop();
    restart_with(&mut agent, Kind::Podman);
    until_on(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    let told = until("what is left", || agent.condition("engineLeft"));
    assert!(told.contains(&format!("docker ({name})")), "{told}");
    // It is known to the next agent, too.
    agent.kill9_and_start();
    until("it to be told again", || agent.condition("engineLeft").filter(|t| t.contains(&name)));
    docker.start_again();
    until("the rest to be removed", || agent.condition("engineLeft").is_none().then_some(()));
    assert_eq!(containers(&agent, &docker), [""; 0]);
    assert_eq!(containers(&agent, podman), ["web"]);
}

#[test]
#[ignore = "test.sh --full docker"]
fn an_agent_that_is_killed_on_the_way_gets_there_all_the_same() {
    let (docker, podman) = (shared_of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = among(&[docker, podman]);
    // Its stop takes a while.
    let slow = Manifest::shell("slow", "trap 'sleep 2; exit 0' TERM; sleep 100000 & wait");
    agent.deploy(&[slow, Manifest::service("web")]);
    agent.until_running(&["slow", "web"]);
    restart_with(&mut agent, Kind::Podman);
    for sign in ["gets the image", "draining", "the engine is changed from docker to podman"] {
        until(sign, || agent.log().contains(sign).then_some(()));
        agent.kill9();
        agent.launch();
    }
    until_on(&agent, Kind::Podman);
    let all = agent.until_running(&["slow", "web"]);
    assert!(all.iter().all(|one| one.restart_count == 0), "{all:?}");
    assert_eq!(containers(&agent, podman), ["slow", "web"]);
    until_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn what_lives_on_when_its_engine_dies_on_the_way_is_started_nowhere_else() {
    let (podman, docker) = (TestEngine::of(Kind::Podman), shared_of(Kind::Docker));
    let mut agent = among(&[&podman, docker]);
    // It ends long after Podman's service, which its container outlives.
    let slow = Manifest::shell("slow", "trap '' TERM; while :; do sleep 1; done");
    agent.deploy(&[slow.with("stop.grace", "60s")]);
    let before = agent.until_running(&["slow"]);
    restart_with(&mut agent, Kind::Docker);
    until("the drain", || agent.log().contains("draining").then_some(()));
    podman.stop();
    until("it to be given up", || agent.log().contains("the drain ends after").then_some(()));
    let told = until("the agent to stay", || {
        condition(&agent, "engineChange").filter(|text| text.contains("its containers still run"))
    });
    assert!(told.contains("podman does not answer"), "{told}");
    assert_eq!(containers(&agent, docker), [""; 0]);
    podman.start_again();
    let told = until("the next try to be announced", || {
        condition(&agent, "engineChange")
            .filter(|text| text.contains("tried again within the hour"))
    });
    assert!(told.contains("not all that runs on podman could be stopped"), "{told}");
    let after = agent.until_running(&["slow"]);
    assert_eq!(after[0].container_id, before[0].container_id);
    assert_eq!(
        (containers(&agent, docker), containers(&agent, &podman)),
        (vec![], vec!["slow".to_owned()])
    );
}
