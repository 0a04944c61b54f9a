//! Tests of updates whose new container fails before it has run long enough to count as stable.
//! They check that the old version is restored and measure how long the service is down.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bargee::api::wire;
use bargee::limits;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::docker_api::{Container, EventRecorder};
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::{free_port, until};

/// A background client that keeps sending HTTP requests to the service under test and counts the
/// failures.
struct LoadGenerator {
    port: u16,
    stop_sender: Sender<()>,
    thread: JoinHandle<(usize, usize)>,
}

impl LoadGenerator {
    /// Waits until the service on `port` responds, and then starts sending requests to it.
    fn start(port: u16) -> Self {
        until("the service to respond", || responds_to_http(port).then_some(()));
        let (stop_sender, stop_receiver) = mpsc::channel();
        let pause = Duration::from_millis(20);
        let send_requests = move || {
            let (mut total, mut failed) = (0, 0);
            while stop_receiver.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                total += 1;
                failed += usize::from(!responds_to_http(port));
            }
            (total, failed)
        };
        Self { port, stop_sender, thread: thread::Builder::new().spawn(send_requests).unwrap() }
    }

    /// Waits until the service responds again, and stops sending requests. Returns the total number
    /// of requests and the number that failed.
    fn finish(self) -> (usize, usize) {
        until("the service to respond again", || responds_to_http(self.port).then_some(()));
        drop(self.stop_sender);
        self.thread.join().unwrap()
    }
}

fn responds_to_http(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { return false };
    let _ = stream.set_read_timeout(Some(Duration::from_secs(5)));
    let mut response = [0; 9];
    let sent = stream.write_all(b"GET / HTTP/1.0\r\n\r\n");
    sent.is_ok() && stream.read_exact(&mut response).is_ok() && response.starts_with(b"HTTP/1.")
}

/// Returns the manifest of a service that serves HTTP on host port `port` and also runs the shell
/// command `line`.
fn web(port: u16, line: &str) -> Manifest {
    let server = "echo hello >/tmp/index.html; httpd -p 80 -h /tmp;";
    let line = format!("{server} trap 'exit 0' TERM; {line}");
    let ports = json!([format!("127.0.0.1:{port}:80")]);
    Manifest::shell("web", &line).bridged().with("ports", ports)
}

const RUN_FOREVER: &str = "sleep 100000 & wait";

/// Deploys the first version of the HTTP service and returns its container, which is running but
/// has not yet run long enough to count as stable.
fn deploy_first(agent: &Agent, port: u16) -> Container {
    agent.deploy(&[web(port, RUN_FOREVER)]);
    agent.until_running(&["web"]);
    agent.container("web")
}

/// Starts recording the engine's events. Returns `None` on containerd, whose events the tests
/// cannot read.
fn history(agent: &Agent) -> Option<EventRecorder<'_>> {
    (Kind::from_env() != Kind::Containerd).then(|| agent.docker().record_events())
}

/// Returns the total time during which no container of the workload was running, according to the
/// engine's events.
fn downtime(history: Option<&EventRecorder>, agent: &Agent) -> Duration {
    let (mut running, mut since, mut down) = (0, None, 0);
    for event in history.map_or(Vec::new(), |history| history.for_node(agent.node())) {
        let at = event["timeNano"].as_u64().unwrap();
        match event["Action"].as_str() {
            Some("start") => {
                down += since.take().map_or(0, |since| at - since);
                running += 1;
                assert_eq!(running, 1, "two containers of one workload are running at once");
            }
            Some("die") => {
                running -= 1;
                since = Some(at);
            }
            _ => {}
        }
    }
    Duration::from_nanos(down)
}

fn start_count(history: &EventRecorder, agent: &Agent) -> usize {
    let is_start = |event: &&Value| event["Action"] == "start";
    history.for_node(agent.node()).iter().filter(is_start).count()
}

/// Asserts that the update was rolled back: only the old container is running, and the update will
/// be retried in 5 minutes.
fn assert_rolled_back(agent: &Agent, old: &Container, cause: &str) {
    let web = agent.until("web", "rolled back", |workload| {
        let is_old = workload.container_id == old.id || Kind::from_env().recreates_on_restart();
        workload.state == wire::State::Running && is_old && workload.failed_update.is_some()
    });
    assert_eq!((web.generation, web.observed_generation, web.restart_count), (2, 1, 0));
    let failed = web.failed_update.unwrap();
    assert!(failed.generation == 2 && failed.message.contains(cause), "{failed:?}");
    assert!(failed.will_retry);
    let next = web.next_attempt_at.saturating_sub(web.last_error_at);
    // The retry of a failed pull has jitter.
    let delay = limits::UPDATE_RETRY_DELAYS_MS[0];
    let earliest = delay - delay / 100 * limits::PULL_JITTER_PERCENT;
    assert!((earliest - 5_000..delay + 5_000).contains(&next), "next attempt after {next} ms");
    let table = agent.ok(&["ps"]);
    assert!(table.contains(cause) && table.contains("; attempt 2 in "), "{table}");
    until("the new container to be removed", || (agent.containers().len() == 1).then_some(()));
}

fn assert_update_completes(agent: &Agent) {
    until("the old container to be removed", || (agent.containers().len() == 1).then_some(()));
    agent.until("web", "stable", |workload| {
        workload.state == wire::State::Running && workload.reason == wire::Reason::Running
    });
    let web = agent.workload("web");
    assert_eq!((web.observed_generation, web.failed_update), (web.generation, None));
    assert_eq!((web.error_message.as_str(), web.restart_count), ("", 0));
    agent.ok(&["rm", "web"]);
    agent.assert_engine_clean();
}

/// The restart delay configured for the failing new version of a workload. A rollback must take
/// less time than this.
const RESTART_DELAY: Duration = Duration::from_secs(60);

/// Updates a service to a version that runs the shell command `line` and exits with code 3, and
/// asserts that it is rolled back promptly. The `deploy` callback performs the update.
fn assert_rolls_back_from(line: &str, deploy: impl FnOnce(&Agent, Manifest)) {
    let agent = Agent::on(shared());
    let history = history(&agent);
    let port = free_port();
    let old = deploy_first(&agent, port);
    let load = LoadGenerator::start(port);
    deploy(&agent, web(port, line).with("restart.delay", "1m"));
    assert_rolled_back(&agent, &old, "exited with code 3");
    assert_ne!(agent.container("web").started_at, old.started_at);
    let (total, failed) = load.finish();
    let down = downtime(history.as_ref(), &agent);
    assert!(history.is_none_or(|history| start_count(&history, &agent) == 3));
    // During a rollback, the service may be down only while the new container starts and the old
    // one restarts. The agent must not wait for the restart delay.
    assert!(down < RESTART_DELAY, "down for {down:?}, {failed} of {total} requests failed");
    agent.ok(&["rm", "web"]);
    agent.assert_engine_clean();
}

/// An update is rolled back even if the new container crashes long after `deploy --wait` has first
/// seen it running.
#[test]
#[ignore = "test.sh smoke"]
fn b106_rolls_back_when_new_container_exits() {
    assert_rolls_back_from("sleep 12; exit 3", |agent, revision| {
        let output = agent.deploy_with(&["--wait"], &[revision]);
        assert_eq!(output.code, 1, "{output:?}");
        let message = "update to generation 2 failed and was rolled back: \
                       exited with code 3 (will be retried)";
        assert!(output.err.contains(message), "{output:?}");
    });
}

/// An update's new container crashes 5 s before it would count as stable and the old container
/// would be removed. The margin is needed because, on a busy machine, starting the command and
/// reporting its exit can each take seconds.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b106_rolls_back_when_new_container_exits_just_before_stable() {
    let almost = limits::MIN_STABLE_MS / 1_000 - 5;
    assert_rolls_back_from(&format!("sleep {almost}; exit 3"), |agent, revision| {
        agent.deploy(&[revision]);
        // Until the new container crashes, the update looks successful.
        agent.until("web", "updated", |workload| workload.observed_generation == 2);
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b109_update_with_stalled_pull_causes_no_downtime() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    registry.stall();
    let history = history(&agent);
    let port = free_port();
    let old = deploy_first(&agent, port);
    let load = LoadGenerator::start(port);
    let args = ["/busybox", "httpd", "-f", "-p", "80", "-h", "/"];
    let pulled = Manifest::new("web", &args)
        .with("image", registry.image("1"))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .bridged()
        .with("ports", json!([format!("127.0.0.1:{port}:80")]));
    agent.deploy(&[pulled]);
    agent.until("web", "half pulled", |workload| workload.reason == wire::Reason::PullingImage);
    // The agent fails the update when it abandons the image pull for making no progress.
    assert_rolled_back(&agent, &old, "stalled");
    assert_eq!(
        agent.container("web").started_at,
        old.started_at,
        "the old container must not have been stopped"
    );
    let (total, failed) = load.finish();
    println!("{failed} of {total} requests failed");
    assert_eq!((failed, downtime(history.as_ref(), &agent)), (0, Duration::ZERO));

    registry.resume();
    agent.ok(&["rebuild", "web"]);
    until("the service to respond", || responds_to_http(port).then_some(()));
    assert_update_completes(&agent);
}

/// The updated manifest publishes an additional host port that another process is using. The deploy
/// must be rejected. If the process takes the port after the deploy, the update must fail without
/// stopping the old container.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn update_with_host_port_in_use_causes_no_downtime() {
    let agent = Agent::on(shared());
    let history = history(&agent);
    let port = free_port();
    let old = deploy_first(&agent, port);
    let load = LoadGenerator::start(port);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().port();
    let ports = json!([format!("127.0.0.1:{port}:80"), format!("127.0.0.1:{taken}:80")]);
    let two = web(port, RUN_FOREVER).with("ports", ports);
    let output = agent.deploy_with(&[], std::slice::from_ref(&two));
    assert!(output.err.contains(&format!("(PID {})", std::process::id())), "{output:?}");
    drop(listener);
    agent.ok(&["quiesce"]);
    agent.deploy(&[two]);
    let listener = TcpListener::bind(("127.0.0.1", taken)).unwrap();
    agent.ok(&["resume"]);
    assert_rolled_back(&agent, &old, &taken.to_string());
    assert_eq!(
        agent.container("web").started_at,
        old.started_at,
        "the old container must not have been stopped"
    );
    let (total, failed) = load.finish();
    println!("{failed} of {total} requests failed");
    assert_eq!((failed, downtime(history.as_ref(), &agent)), (0, Duration::ZERO));

    drop(listener);
    agent.ok(&["rebuild", "web"]);
    for port in [port, taken] {
        until("the service to respond", || responds_to_http(port).then_some(()));
    }
    assert_update_completes(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn one_deploy_swaps_the_host_ports_of_two_workloads() {
    let agent = Agent::on(shared());
    let ports = [free_port(), free_port()];
    let server = |name: &str, port: u16| {
        Manifest::new(name, &["httpd", "-f", "-p", "80", "-h", "/"])
            .with("stop.signal", "SIGKILL")
            .bridged()
            .with("ports", json!([format!("127.0.0.1:{port}:80")]))
    };
    for (a, b) in [(ports[0], ports[1]), (ports[1], ports[0])] {
        agent.deploy_with(&["--wait"], &[server("a", a), server("b", b)]).expect(0, &["deploy"]);
        for port in ports {
            until("the service to respond", || responds_to_http(port).then_some(()));
        }
    }
}

/// A crash of the agent or of the engine while an update's new container is not yet stable must not
/// count as a failure of the update.
// Not on containerd, where the agent treats a container exit that happens while the engine is down
// as a crash of that container.
#[test]
#[ignore = "test.sh --full docker podman"]
fn update_under_verification_survives_agent_and_engine_crash() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    agent.deploy(&[Manifest::service("web").with("env", json!({"COLOUR": "blue"}))]);
    let new = agent.until("web", "updated", |workload| workload.observed_generation == 2);
    assert_eq!(new.reason, wire::Reason::VerifyingRollout);

    agent.kill9_and_start();
    let adopted = agent.until_state("web", "Running(Ok)");
    assert_eq!((&adopted.container_id, adopted.started_at), (&new.container_id, new.started_at));
    let kept = if engine.kind().recreates_on_restart() { 1 } else { 2 };
    assert_eq!(agent.containers().len(), kept);

    // Kill the engine together with all its containers.
    engine.kill();
    until("the engine to be unreachable", || (!agent.status().engine.up).then_some(()));
    engine.start_again();
    let again = agent.until("web", "running again", |workload| {
        workload.state == wire::State::Running && workload.started_at != new.started_at
    });
    assert_eq!((&again.container_id, &again.failed_update), (&new.container_id, &None));
    assert_update_completes(&agent);
}
