//! Transitions, one line of JSON each.

use std::time::Duration;

use super::access::Rights;
use super::reply::{ApiError, Code};
use super::route::EventsSince;
use super::stream::{Body, Call, Ended};
use super::workload;
use crate::limits::{EVENT_HEARTBEAT_MS, EVENT_TICK_MS};

/// Sends those that are kept, and with `follow` those that come.
///
/// # Errors
/// No transition has had the number after which they are wanted.
pub(super) fn send(call: &Call, events: EventsSince) -> Result<(), ApiError> {
    let (since, last) = (events.since, call.backend().last_transition());
    if since > last {
        let text = format!(
            "since={since}: the last event is {last}, so that number is of another store; ask \
             without it"
        );
        return Err(ApiError::new(Code::Conflict, text));
    }
    call.send("application/x-ndjson", |body| lines(call, body, events));
    Ok(())
}

fn lines(call: &Call, body: &Body, events: EventsSince) -> Result<(), Ended> {
    let tick = Duration::from_millis(if events.follow { EVENT_TICK_MS } else { 0 });
    let (mut since, mut quiet_ms) = (events.since, 0);
    let sees_all = call.caller.rights == Rights::Full;
    loop {
        let news = call.backend().transitions(since, tick);
        if !events.follow && news.is_empty() {
            return Ok(());
        }
        call.expect_wanted()?;
        let mut lines = Vec::new();
        for (seq, transition) in &news {
            since = *seq;
            serde_json::to_writer(&mut lines, &workload::transition(*seq, transition, sees_all))?;
            lines.push(b'\n');
        }
        quiet_ms = if news.is_empty() { quiet_ms + EVENT_TICK_MS } else { 0 };
        if quiet_ms >= EVENT_HEARTBEAT_MS {
            quiet_ms = 0;
            lines.push(b'\n');
        }
        body.piece(&lines)?;
    }
}
