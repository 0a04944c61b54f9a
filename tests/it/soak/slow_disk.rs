//! Checks that crashed containers are still restarted when every disk sync takes 20 s, as on slow
//! flash storage.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bargee::os::clock;
use scopeguard::defer;
use serde_json::Value;

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::strace::{SYNCS, Strace};
use crate::support::timing::assert_within;
use crate::support::{pause, until, wait_past_shutdown_exit_window};

const NAMES: [&str; 3] = ["a", "b", "c"];
const CRASHES: u64 = 3;
/// The maximum time that an API read may take. The limit is shorter than the time until a workload
/// is reported as `STUCK_IN_RESTART`, and well below the 20 s by which the test delays each disk
/// sync.
const MAX_READ_TIME: Duration = Duration::from_secs(10);

/// Polls the agent's read-only API routes until `done` is set. Returns the duration of the slowest
/// request.
fn poll_api(agent: &Agent, done: &AtomicBool) -> Duration {
    let mut longest = Duration::ZERO;
    while !done.load(Ordering::SeqCst) {
        for path in ["/health/live", "/v1/ms", "/v1/ms/a", "/v1/system/status", "/v1/journal"] {
            let start_ms = clock::boot_ms();
            let (status, body) = agent.get(path).unwrap();
            assert_eq!(status, 200, "{path}: {body}");
            longest = longest.max(Duration::from_millis(clock::boot_ms() - start_ms));
        }
        pause(Duration::from_millis(200));
    }
    longest
}

/// Kills each workload's container and waits until the engine reports it running again.
fn crash_all(agent: &Agent) {
    let before = NAMES.map(|name| agent.container(name));
    for container in &before {
        agent.docker().post(&format!("/containers/{}/kill", container.id), &Value::Null);
    }
    for container in &before {
        until(format_args!("{} to be started again", container.workload), || {
            let now = agent.docker().container(&container.id)?;
            (now.is_running() && now.started_at != container.started_at).then_some(())
        });
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn b158_restarts_and_counts_crashes_while_each_sync_takes_20_s() {
    let mut agent = Agent::on(shared());
    let service = |name| {
        Manifest::service(name).restart("always").fast_restart().with("restart.maxDelay", "1s")
    };
    agent.deploy(&NAMES.map(service));
    agent.until_running(&NAMES);
    let dir = tempfile::tempdir().unwrap();
    let inject = format!("inject={SYNCS}:delay_enter=20000000");
    let args = ["-e", &format!("trace={SYNCS}"), "-e", &inject];
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        defer!(done.store(true, Ordering::SeqCst));
        let strace = Strace::attach(agent.pid(), &args, &dir.path().join("log"));
        let reads = scope.spawn(|| poll_api(&agent, &done));
        let start_ms = clock::boot_ms();
        (0..CRASHES).for_each(|_| crash_all(&agent));
        let took = Duration::from_millis(clock::boot_ms() - start_ms);
        let syncs = strace.count(SYNCS);
        let max_syncs = usize::try_from(took.as_secs() / 20).unwrap() + 1;
        assert!((1..=max_syncs).contains(&syncs), "{syncs} syncs in {took:?}: {}", strace.log());
        drop(strace);
        for name in NAMES {
            let workload = agent
                .until(name, "showing all restarts", |workload| workload.restart_count == CRASHES);
            assert_eq!(workload.last_error, "exitCode=137 oomKilled=false");
        }
        done.store(true, Ordering::SeqCst);
        let longest = reads.join().unwrap();
        assert_within("an API read", longest, MAX_READ_TIME);
    });
    let before = container_runs(&agent);
    wait_past_shutdown_exit_window();
    agent.restart();
    for workload in agent.until_running(&NAMES) {
        assert_eq!(workload.restart_count, CRASHES, "{}", workload.name);
    }
    assert_eq!(container_runs(&agent), before);
}
