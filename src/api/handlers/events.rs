//! Streams workload state transitions to the client, one JSON object per line.

use std::io;
use std::time::Duration;

use crossbeam_channel::Receiver;

use crate::api::context::{BodyWriter, RequestContext, wait_for_change};
use crate::api::convert::event;
use crate::api::error::{ApiError, ApiResult};
use crate::api::route::EventsQuery;
use crate::api::wire;
use crate::domain::ids::NodeName;
use crate::domain::time::{BootInstant, Now};
use crate::limits::{CLOCK_JUMP_MS, EVENT_HEARTBEAT_MS};

/// Streams the retained workload state transitions to the client and, with `follow`, new ones as
/// they happen. Fails if `since` is higher than any sequence number issued so far.
pub fn send(context: &RequestContext, events: EventsQuery) -> ApiResult<()> {
    let (backend, role) = (context.backend(), context.principal.role);
    stream(context, events, backend.last_transition(), None, &backend.subscribe(), &|since| {
        let transitions = backend.transitions(since, Duration::ZERO).into_iter();
        transitions.map(|one| event::transition(one.seq, &one.transition, role)).collect()
    })
}

/// Returns the events after a sequence number, without waiting.
type EventSource<'a> = &'a dyn Fn(u64) -> Vec<wire::Transition>;

/// Streams the events from `source`, whose latest sequence number is `last`. With `node`, streams
/// only the events of that node. `changes` must become ready when `source` has new events.
pub(super) fn stream(
    context: &RequestContext,
    events: EventsQuery,
    last: u64,
    node: Option<&NodeName>,
    changes: &Receiver<()>,
    source: EventSource,
) -> ApiResult<()> {
    let since = events.since;
    if since > last {
        let text = format!(
            "since={since}: the latest event is {last}, so this number comes from another \
             agent or an earlier database; retry without it"
        );
        return Err(ApiError::conflict(text));
    }
    let events = EventsQuery { since: skip_old_events(context, events, source), ..events };
    context.stream_response("application/x-ndjson", |body| {
        write_events(body, events, node, changes, source)
    });
    Ok(())
}

/// Returns the sequence number after which to start sending events, so that events older than the
/// time filter of `query` are skipped.
fn skip_old_events(context: &RequestContext, query: EventsQuery, source: EventSource) -> u64 {
    if query.since_ms.is_none() && query.within.is_none() {
        return query.since;
    }
    let (now, boot_id) = (context.backend().now(), &context.backend().identity().boot_id);
    let retained = source(query.since);
    let last_old = retained.iter().rfind(|event| is_too_old(event, query, now, boot_id));
    last_old.map_or(query.since, |event| event.seq)
}

/// Returns true if `event` is too old for the time filter of `query`. The age of an event from the
/// current boot is computed from the uptime, because the wall clock may have been changed since.
fn is_too_old(event: &wire::Transition, query: EventsQuery, now: Now, boot_id: &str) -> bool {
    let (mut at_ms, mut age_ms) = (event.at, now.wall_ms.saturating_sub(event.at));
    if event.boot_id == boot_id {
        age_ms = now.instant.0.saturating_sub(event.uptime_ms);
        let then = Now { instant: BootInstant(event.uptime_ms), wall_ms: event.at };
        if now.clock_jump_since(then).unsigned_abs() >= CLOCK_JUMP_MS {
            at_ms = now.wall_ms.saturating_sub(age_ms);
        }
    } else if !event.boot_id.is_empty() {
        age_ms = age_ms.max(now.instant.0);
    }
    query.since_ms.is_some_and(|since_ms| at_ms < since_ms)
        || query.within.is_some_and(|within| age_ms > within.0)
}

fn write_events(
    body: &BodyWriter,
    events: EventsQuery,
    node: Option<&NodeName>,
    changes: &Receiver<()>,
    source: EventSource,
) -> io::Result<()> {
    let now_ms = || body.context.backend().now().instant.0;
    let (mut since, mut heartbeat_at_ms) = (events.since, now_ms() + EVENT_HEARTBEAT_MS);
    loop {
        let transitions = source(since);
        if !events.follow && transitions.is_empty() {
            return Ok(());
        }
        body.check_not_canceled()?;
        let mut lines = Vec::new();
        for transition in &transitions {
            since = transition.seq;
            if node.is_none_or(|node| node.as_str() == transition.node) {
                serde_json::to_writer(&mut lines, transition)?;
                lines.push(b'\n');
            }
        }
        let until_heartbeat_ms = heartbeat_at_ms.saturating_sub(now_ms());
        if lines.is_empty() && until_heartbeat_ms == 0 {
            lines.push(b'\n');
        }
        if !lines.is_empty() {
            body.write_chunk(&lines)?;
            heartbeat_at_ms = now_ms() + EVENT_HEARTBEAT_MS;
        } else if transitions.is_empty() {
            wait_for_change(changes, &body.context.connection.cancel, until_heartbeat_ms);
        }
    }
}
