//! Tests that the agent keeps tracking container states when the engine's event stream disconnects,
//! loses events or never opens.

use std::time::Duration;

use crate::support::device::{Device, TIMING, service, workload};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::timing::{NEVER, SHORT};
use crate::support::until;
use bargee::domain::timing::Timing;
use bargee::os::clock;

/// Agent timing that disables the periodic listing of all containers, so that only events and
/// fallback polling can reveal a container exit.
const NO_FULL_COMPARE: Timing = Timing { full_compare: NEVER, ..TIMING };

#[test]
fn tracks_states_when_stream_disconnects_every_200_ms() {
    let device = Device::running_with(NO_FULL_COMPARE, &["web", "db"]);
    let (logged, start_ms) = (device.log().len(), clock::boot_ms());
    device.engine.close_event_streams_after(Duration::from_millis(200));
    until("the event stream to be reported as degraded", || {
        device.condition("EventStreamDegraded")
    });
    for round in 1..=2 {
        let before = device.container("web");
        device.engine.exit(&before.name, round);
        device.until_started_again("web", &before);
    }
    device.deploy(&service("late"));
    device.until_running(&["web", "db", "late"]);
    assert_eq!(
        device.not_ready_reason(),
        None,
        "the agent must stay ready while the engine responds"
    );
    assert_eq!(device.engine.containers().len(), 3);
    let log = device.log()[logged..].to_owned();
    let stream_lines: Vec<&str> = log.lines().filter(|line| line.contains("stream")).collect();
    assert_eq!(stream_lines.len(), 1, "{stream_lines:?}");
    let streams = device.engine.count(Route::Events);
    let retries = (clock::boot_ms() - start_ms) / device.timing().retry.0;
    assert!(streams as u64 <= retries + 2, "{streams} streams opened in {retries} retry intervals");
}

#[test]
fn tracks_states_when_stream_never_opens() {
    for fault in
        [InjectedFault::Status(500), InjectedFault::TruncatedResponse, InjectedFault::Garbage]
    {
        let device = Device::with_timing(NO_FULL_COMPARE);
        device.engine.inject(Route::Events, fault);
        device.engine.close_event_streams();
        until("the event stream to be reported as degraded", || {
            device.condition("EventStreamDegraded")
        });
        device.deploy(&service("web"));
        device.until_running(&["web"]);
        let before = device.container("web");
        device.engine.exit(&before.name, 1);
        device.until_started_again("web", &before);
        assert_eq!(device.not_ready_reason(), None);
        device.expect_logged("event stream is down", 1);
    }
}

#[test]
fn missing_start_event_causes_polling_and_reconnect() {
    let device = Device::with_timing(NO_FULL_COMPARE);
    for action in ["create", "start", "die", "destroy", "kill"] {
        device.engine.drop_events(action);
    }
    device.engine.clear_requests();
    device.deploy(&workload("web", "serve", "restart: {delay: 1s, recreate: false}"));
    device.until_running(&["web"]);
    until("the event stream to be reported as degraded", || {
        device.condition("EventStreamDegraded")
    });
    until("the stream to be opened again", || {
        (device.engine.count(Route::Events) > 0).then_some(())
    });
    // The reopened event stream delivers no events either, so each exit must be detected by
    // polling.
    for round in 1..=2 {
        let before = device.container("web");
        device.engine.exit(&before.name, round);
        device.until_started_again("web", &before);
    }
    device.expect_logged("did not appear on the engine's event stream", 1);

    // As soon as the event stream delivers an event, the agent trusts it again and stops polling.
    device.engine.clear_faults();
    let before = device.container("web");
    device.engine.exit(&before.name, 1);
    device.until_started_again("web", &before);
    until("the stream to be trusted", || (device.status().event_stream == "up").then_some(()));
    device.until_state("web", "Running(Ok)");
    device.engine.clear_requests();
    device.allow_retries(4);
    // Allow one container list request, because the agent may have scheduled a poll before the
    // event stream recovered.
    assert!(device.engine.count(Route::List) <= 1, "{}", device.engine.request_summary());
}

#[test]
fn each_container_list_advances_observed_at_without_a_transition() {
    let device = Device::running_with(Timing { full_compare: SHORT, ..TIMING }, &["web"]);
    let (first, events) = (device.workload("web").observed_at, device.get("/v1/events"));
    assert_ne!(first, 0);
    device.until("web", |web| web.observed_at >= first + 2 * SHORT.0);
    assert_eq!(device.get("/v1/events"), events);
}
