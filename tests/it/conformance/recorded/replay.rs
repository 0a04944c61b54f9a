//! Replays recorded Docker responses through the in-memory engine, and checks how the Docker client
//! interprets them.

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::ContainerAction::{self, Died, OutOfMemory, Removed, Started};
use bargee::domain::protocol::{ContainerEvent, NewContainer};
use bargee::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, EngineError, EngineErrorKind, Health,
    PullErrorReason,
};
use bargee::domain::status::PullProgress;
use bargee::engine::LogOptions;
use bargee::os::cancel::Cancel;

use super::fields;
use crate::conformance::engines::{EngineUnderTest, memory};
use crate::conformance::helpers::{container, on_network};
use crate::support::recorded::{RecordedResponse, replay_fault};
use crate::support::scripted_engine::Route;

const WEB: &str = "0002000200020002000200020002000200020002000200020002000200020002";

/// Returns an in-memory engine that answers each given API route with the named recorded Docker
/// response.
fn replaying(responses: &[(Route, &str)]) -> EngineUnderTest {
    let engine = memory();
    for (route, name) in responses {
        engine.memory().inject(*route, replay_fault(name));
    }
    engine
}

/// Returns an in-memory engine that replays the recorded Docker response `name`, reduced to the
/// fields that `fields::paths_read` says bargee reads.
fn replaying_listed_fields(route: Route, name: &str) -> EngineUnderTest {
    let mut response = RecordedResponse::read(name);
    let paths = fields::paths_read(name, response.status);
    response.body = fields::retain_paths(&response.body, paths);
    response.lines.iter_mut().for_each(|line| *line = fields::retain_paths(line, paths));
    let engine = memory();
    engine.memory().inject(route, response.to_fault());
    engine
}

fn inspect_web(engine: &EngineUnderTest) -> ContainerDetails {
    engine.inspect(WEB).unwrap().unwrap()
}

fn inspect_recording(name: &str) -> ContainerDetails {
    inspect_web(&replaying(&[(Route::Inspect, name)]))
}

#[test]
fn parses_engine_name_and_version() {
    let info = replaying(&[(Route::Ping, "ping"), (Route::Version, "version")]).ping().unwrap();
    assert_eq!((info.name.as_str(), info.version.as_str()), ("docker", "20.10.24+dfsg1"));
    assert_eq!(info.api_version, "1.41");
    assert_eq!(replaying_listed_fields(Route::Version, "version").ping().unwrap(), info);
}

#[test]
fn parses_container_in_each_state() {
    let created = inspect_recording("inspect-created");
    assert_eq!((created.id.as_str(), &created.state), (WEB, &ContainerState::Created));
    assert_eq!((created.started_at_ns, created.pid, created.exit_code), (0, 0, 0));
    assert_eq!(created.stop_signal.as_deref(), Some("SIGINT"));

    let running = inspect_recording("inspect-running");
    assert_eq!((&running.state, running.pid), (&ContainerState::Running, 4_711));
    assert_eq!(running.ip.as_deref(), Some("10.239.0.2"));
    assert_eq!(crate::support::port_texts(&running.ports), ["127.0.0.1:49153->8080/tcp"]);
    assert!(running.started_at_ns > 0 && running.image_id.starts_with("sha256:"));
    let tags = running.labels.unwrap();
    assert_eq!((tags.uid.as_str(), tags.node.as_str()), ("recorded-web", "node"));
    assert_eq!(tags.key.to_string(), "recorded/recorded-web");

    let exited = inspect_recording("inspect-exited");
    assert_eq!((exited.state, exited.exit_code, exited.pid), (ContainerState::Exited, 7, 0));
    assert!(!exited.oom_killed && exited.started_at_ns > 0 && exited.ip.is_none());
    assert!(exited.ended_at_ns > exited.started_at_ns);

    let killed = inspect_recording("inspect-oom-killed");
    assert_eq!((killed.state, killed.exit_code), (ContainerState::Exited, 137));
    assert!(killed.oom_killed);

    let healthy = inspect_recording("inspect-healthy");
    assert_eq!(healthy.state, ContainerState::Running);
    assert_eq!(healthy.health.unwrap().health, Health::Healthy);
}

#[test]
fn parses_container_that_failed_to_start() {
    let failed = inspect_recording("inspect-start-failed");
    assert_eq!((failed.state, failed.started_at_ns), (ContainerState::Created, 0));
    assert!(failed.error.contains("/no/such/command"), "{}", failed.error);
    let without_network = inspect_recording("inspect-without-network");
    assert_eq!((without_network.state, without_network.pid), (ContainerState::Created, 0));
    assert_eq!(without_network.error, "network bargee-recorded-gone not found");
}

#[test]
fn client_reads_only_the_listed_fields() {
    for name in [
        "inspect-created",
        "inspect-running",
        "inspect-exited",
        "inspect-oom-killed",
        "inspect-start-failed",
        "inspect-without-network",
        "inspect-healthy",
    ] {
        assert_eq!(
            inspect_web(&replaying_listed_fields(Route::Inspect, name)),
            inspect_recording(name),
            "{name}"
        );
    }
    let listed = replaying_listed_fields(Route::List, "list").list().unwrap();
    assert_eq!(listed, replaying(&[(Route::List, "list")]).list().unwrap());
    let reduced_events = events(&replaying_listed_fields(Route::Events, "events"));
    assert_eq!(reduced_events, events(&replaying(&[(Route::Events, "events")])));
    for name in ["pull", "pull-again", "pull-cut"] {
        assert_eq!(
            pull(&replaying_listed_fields(Route::Pull, name)),
            pull(&replaying(&[(Route::Pull, name)]))
        );
    }
}

#[test]
fn parses_list_with_containers_in_each_state() {
    let listed = replaying(&[(Route::List, "list")]).list().unwrap();
    let phase = |uid: &str| {
        let mut all = listed.iter().filter(|item| item.labels.uid.as_str() == uid);
        all.next()
            .map(|ContainerSummary { state: phase, misnamed, .. }| (phase.clone(), *misnamed))
            .unwrap()
    };
    assert_eq!(listed.len(), 7);
    assert_eq!(phase("recorded-web"), (ContainerState::Running, false));
    assert_eq!(phase("recorded-healthy"), (ContainerState::Running, false));
    assert_eq!(phase("recorded-nothing"), (ContainerState::Created, false));
    assert_eq!(phase("recorded-portless"), (ContainerState::Created, false));
    for exited in ["recorded-exit", "recorded-greedy", "recorded-lonely"] {
        assert_eq!(phase(exited), (ContainerState::Exited, false), "{exited}");
    }
}

/// Reads all events until the recorded event stream ends.
fn events(engine: &EngineUnderTest) -> Vec<ContainerEvent> {
    let mut stream = engine.events().unwrap();
    let events: Vec<_> = std::iter::from_fn(|| stream.next().ok()).collect();
    assert_eq!(stream.next().unwrap_err().kind, EngineErrorKind::Unreachable);
    events
}

#[test]
fn parses_events_from_start_to_removal() {
    let events = events(&replaying(&[(Route::Events, "events")]));
    let actions_of = |uid: &str| -> Vec<ContainerAction> {
        let matching = events.iter().filter(|event| event.uid.as_str() == uid);
        matching.map(|event| event.action).collect()
    };
    assert_eq!(actions_of("recorded-web"), [Started, Died, Removed]);
    assert_eq!(actions_of("recorded-exit"), [Started, Died, Removed]);
    assert_eq!(actions_of("recorded-greedy"), [Started, OutOfMemory, Died, Removed]);
    assert_eq!(actions_of("recorded-nothing"), [Removed]);
    assert_eq!(actions_of("recorded-lonely"), [Started, Died, Removed]);
    let web = events.iter().find(|event| event.uid.as_str() == "recorded-web").unwrap();
    assert_eq!(web.id.as_str(), WEB);
}

/// Runs `call` on an engine that replays the given recorded Docker responses, and returns the error
/// kind, or `None` on success.
fn error_kind<T>(
    responses: &[(Route, &str)],
    call: impl Fn(&EngineUnderTest) -> Result<T, EngineError>,
) -> Option<EngineErrorKind> {
    call(&replaying(responses)).err().map(|error| error.kind)
}

fn create(engine: &EngineUnderTest) -> Result<ContainerId, EngineError> {
    engine.create(&simple_container())
}

fn simple_container() -> NewContainer {
    container("recorded", &["true"])
}

#[test]
fn classifies_create_responses() {
    let created = create(&replaying(&[(Route::Create, "create")])).unwrap();
    assert_eq!(created.as_str(), WEB);
    for (name, expected) in [
        ("create-no-image", EngineErrorKind::ImageNotFound),
        ("create-name-taken", EngineErrorKind::NameConflict),
        ("create-bad-reference", EngineErrorKind::InvalidSpec),
        ("create-missing-mount", EngineErrorKind::InvalidSpec),
    ] {
        assert_eq!(error_kind(&[(Route::Create, name)], create), Some(expected), "{name}");
    }
    for network in ["network-made", "network-taken"] {
        let responses = [(Route::CreateNetwork, network), (Route::Create, "create")];
        let on_network = |engine: &EngineUnderTest| {
            engine.create(&on_network(simple_container(), "bargee-recorded", &["web"]))
        };
        assert_eq!(error_kind(&responses, on_network), None, "{network}");
    }
}

#[test]
fn classifies_start_signal_and_remove_responses() {
    let id = &ContainerId::new(WEB);
    for (name, expected) in [
        ("start", None),
        ("start-again", None),
        ("start-absent", Some(EngineErrorKind::ContainerNotFound)),
        ("start-no-command", Some(EngineErrorKind::InvalidSpec)),
        ("start-port-taken", Some(EngineErrorKind::Transient)),
    ] {
        assert_eq!(
            error_kind(&[(Route::Start, name)], |engine| engine.start(id)),
            expected,
            "{name}"
        );
    }
    for (name, expected) in [
        ("kill", None),
        ("kill-absent", Some(EngineErrorKind::ContainerNotFound)),
        ("kill-stopped", Some(EngineErrorKind::Conflict)),
        ("kill-bad-signal", Some(EngineErrorKind::InvalidSpec)),
    ] {
        let signal = |engine: &EngineUnderTest| engine.signal(id, "SIGTERM");
        assert_eq!(error_kind(&[(Route::Kill, name)], signal), expected, "{name}");
    }
    for name in ["remove", "remove-absent"] {
        assert_eq!(
            error_kind(&[(Route::Remove, name)], |engine| engine.remove(WEB)),
            None,
            "{name}"
        );
    }
    for name in ["network-removed", "network-in-use", "network-absent"] {
        let remove = |engine: &EngineUnderTest| engine.remove_network("bargee-recorded");
        assert_eq!(error_kind(&[(Route::RemoveNetwork, name)], remove), None, "{name}");
    }
    let absent = replaying(&[(Route::Inspect, "inspect-absent")]);
    assert_eq!(absent.inspect(WEB).unwrap(), None);
    let error = absent.logs(id, LogOptions { follow: true, tail: None }).map(drop).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::ContainerNotFound);
}

#[test]
fn start_recreates_and_reconnects_missing_network() {
    let engine = replaying(&[
        (Route::Inspect, "inspect-without-network"),
        (Route::CreateNetwork, "network-made"),
        (Route::ConnectNetwork, "join"),
    ]);
    engine.memory().inject_next(Route::Start, 1, replay_fault("start-without-network"));
    engine.memory().inject(Route::Start, replay_fault("start"));
    engine.start(&ContainerId::new(WEB)).unwrap();
    assert_eq!(engine.memory().count(Route::ConnectNetwork), 1);
    assert_eq!(engine.memory().count(Route::Start), 2);
}

#[test]
fn rejected_start_does_not_remove_unique_network() {
    let engine =
        replaying(&[(Route::Inspect, "inspect-running"), (Route::Start, "start-no-command")]);
    engine.memory().inject(Route::ListNetworks, replay_fault("networks"));
    let error = engine.start(&ContainerId::new(WEB)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::InvalidSpec);
    assert_eq!(engine.memory().count(Route::ListNetworks), 1);
    assert_eq!(engine.memory().count(Route::RemoveNetwork), 0);
}

/// Pulls an image, and returns the result together with all progress reports.
fn pull(engine: &EngineUnderTest) -> (Result<bool, EngineError>, Vec<PullProgress>) {
    engine.memory().inject(Route::Image, replay_fault("image"));
    let mut reports = Vec::new();
    let on_progress = &mut |progress| reports.push(progress);
    let result = engine.pull("shop/web:1", &Cancel::default(), on_progress);
    (result, reports)
}

#[test]
fn parses_pull_progress_and_classifies_errors() {
    let (result, reports) = pull(&replaying(&[(Route::Pull, "pull")]));
    assert!(result.unwrap());
    let last = *reports.last().unwrap();
    assert_eq!(last, PullProgress { done_bytes: 3_147_776, total_bytes: 3_147_776 });
    assert!(reports.len() > 2 && reports[0].done_bytes < last.done_bytes, "{reports:?}");
    let (second_result, reports) = pull(&replaying(&[(Route::Pull, "pull-again")]));
    assert_eq!((second_result.unwrap(), reports), (false, Vec::new()));

    for (name, expected, fragment) in [
        ("pull-cut", EngineErrorKind::Transient, "unknown blob"),
        ("pull-no-tag", EngineErrorKind::Pull(PullErrorReason::NotFound), "manifest unknown"),
        ("pull-no-registry", EngineErrorKind::Pull(PullErrorReason::Connect), "connection refused"),
        ("pull-bad-reference", EngineErrorKind::InvalidSpec, "invalid reference format"),
    ] {
        let error = pull(&replaying(&[(Route::Pull, name)])).0.unwrap_err();
        assert_eq!(error.kind, expected, "{name}");
        assert!(error.message.contains(fragment), "{error}");
    }
    let engine = replaying(&[(Route::Pull, "pull"), (Route::Image, "image-absent")]);
    let error = engine.pull("shop/web:1", &Cancel::default(), &mut |_| {}).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Transient);
}

#[test]
fn image_sync_queries_engine_data_directory() {
    let engine = replaying(&[(Route::Info, "info")]);
    engine.sync_images().unwrap();
    assert_eq!(engine.memory().count(Route::Info), 1);
}
