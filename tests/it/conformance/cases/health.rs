//! Conformance cases for health checks that the engine runs itself.
//!
//! Each case removes its container. The cases share one engine, and probes that keep running
//! every 100 ms would overload a slow machine for the rest of the suite.

use std::io::{BufRead, BufReader};

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::ContainerAction::Changed;
use bargee::domain::runtime::{ContainerState, Health};
use bargee::domain::spec::{Check, HealthCheck, Test};
use bargee::domain::time::Millis;

use super::exec;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, run, spawn_blocking, with_spec,
};
use crate::support::engine::MIN_PROBE_TIMEOUT_S;

/// Returns a container whose health check runs the shell command `line` ten times per second.
fn with_health_check(name: &str, line: &str) -> bargee::domain::protocol::operation::NewContainer {
    let mut check = Check::new(Test::Shell(line.to_owned()));
    (check.interval, check.retries) = (Millis(100), 2);
    with_spec(container(name, &["sleep", "1000"]), |spec| {
        spec.health_check = Some(HealthCheck::On(check));
    })
}

fn health(engine: &EngineUnderTest, id: &ContainerId) -> Option<Health> {
    inspect_existing(engine, id).health.map(|health_result| health_result.health)
}

fn listed_health(engine: &EngineUnderTest, id: &ContainerId) -> Option<Health> {
    engine.list().unwrap().into_iter().find(|listed| listed.id == *id).unwrap().health
}

pub fn reports_healthy_status(engine: &EngineUnderTest) {
    let watcher = EventWatcher::new(engine);
    let good = run(engine, &with_health_check("healthy", "exit 0"));
    watcher.wait_for(&good, Changed);
    assert_eq!(health(engine, &good), Some(Health::Healthy));
    assert_eq!(listed_health(engine, &good), Some(Health::Healthy));
    engine.remove(good.as_str()).unwrap();
}

pub fn reports_unhealthy_status_with_probe_output(engine: &EngineUnderTest) {
    let watcher = EventWatcher::new(engine);
    let bad = run(engine, &with_health_check("unhealthy", "echo broken; exit 5"));
    watcher.wait_for(&bad, Changed);
    let health_result = inspect_existing(engine, &bad).health.unwrap();
    assert_eq!(health_result.health, Health::Unhealthy);
    assert_eq!(health_result.last_failure.full(), "exitCode=5 output=broken");
    assert_eq!(listed_health(engine, &bad), Some(Health::Unhealthy));
    engine.remove(bad.as_str()).unwrap();
}

pub fn restart_resets_health_status(engine: &EngineUnderTest) {
    let watcher = EventWatcher::new(engine);
    // The probe blocks until the file exists, and each start mounts an empty `/dev/shm`. A started
    // container therefore has no health result, however slow the machine is.
    let line = "until [ -e /dev/shm/fail ]; do sleep 0.1; done; exit 1";
    let mut new = with_health_check("restarted", line);
    let spec = &mut std::sync::Arc::make_mut(&mut new.manifest).spec;
    let Some(HealthCheck::On(check)) = &mut spec.health_check else { panic!("{spec:?}") };
    (check.interval, check.timeout, check.retries) = (Millis(500), Millis::seconds(1_000), 1);
    let id = run(engine, &new);
    let inspect = engine.api().container(id.as_str()).unwrap().inspect;
    assert_eq!(inspect["Config"]["Healthcheck"]["Interval"], 500_000_000);
    assert_eq!(health(engine, &id), Some(Health::Starting));
    exec::run_shell(engine, &id, "touch /dev/shm/fail");
    watcher.wait_for(&id, Changed);
    let first = inspect_existing(engine, &id);
    assert_eq!(first.health.unwrap().health, Health::Unhealthy);
    engine.signal(&id, "SIGKILL").unwrap();
    watcher.wait_for(&id, bargee::domain::protocol::event::ContainerAction::Died);
    assert_eq!(listed_health(engine, &id), None);
    engine.start(&id).unwrap();
    let second = inspect_existing(engine, &id);
    assert_eq!(second.state, ContainerState::Running);
    assert!(second.started_at_ns > first.started_at_ns);
    assert_eq!(second.health.unwrap().health, Health::Starting);
    engine.remove(id.as_str()).unwrap();
}

pub fn disabled_health_check_reports_no_status(engine: &EngineUnderTest) {
    let new = with_spec(container("unchecked", &["sleep", "1000"]), |spec| {
        spec.health_check = Some(HealthCheck::Off);
    });
    let id = run(engine, &new);
    assert_eq!((health(engine, &id), listed_health(engine, &id)), (None, None));
}

pub fn timed_out_probe_counts_as_failure(engine: &EngineUnderTest) {
    let mut new = with_health_check("slowcheck", "sleep 1000");
    let spec = &mut std::sync::Arc::make_mut(&mut new.manifest).spec;
    let Some(HealthCheck::On(check)) = &mut spec.health_check else { panic!("{spec:?}") };
    (check.timeout, check.retries) = (Millis::seconds(MIN_PROBE_TIMEOUT_S), 1);
    let watcher = EventWatcher::new(engine);
    let id = run(engine, &new);
    watcher.wait_for(&id, Changed);
    assert_eq!(health(engine, &id), Some(Health::Unhealthy));
    engine.remove(id.as_str()).unwrap();
}

/// The container prints `seen` once its health check has failed more often than the retry limit
/// allows.
pub fn ignores_probe_failures_during_start_period(engine: &EngineUnderTest) {
    let line = "until [ $(cat /tmp/failed 2>/dev/null | wc -l) -ge 5 ]; do sleep 0.1; done; \
                echo seen; sleep 1000";
    let mut new = with_health_check("starts", "echo failed >> /tmp/failed; exit 1");
    let spec = &mut std::sync::Arc::make_mut(&mut new.manifest).spec;
    spec.command = Some(vec!["sh".into(), "-c".into(), line.into()]);
    let Some(HealthCheck::On(check)) = &mut spec.health_check else { panic!("{spec:?}") };
    check.start_period = Millis::seconds(1_000);
    let id = run(engine, &new);
    let options = bargee::engine::LogOptions { follow: true, tail: None };
    let mut output = BufReader::new(engine.logs(&id, options).unwrap()).lines();
    assert!(spawn_blocking(move || output.any(|line| line.unwrap() == "seen")).join());
    assert_eq!(health(engine, &id), Some(Health::Starting));
    engine.remove(id.as_str()).unwrap();
}
