//! Streams workload state transitions to the client, one JSON object per line.

use std::io;
use std::time::Duration;

use crate::api::backend::NumberedTransition;
use crate::api::context::{BodyWriter, RequestContext};
use crate::api::convert::event;
use crate::api::error::{ApiError, ApiResult};
use crate::api::route::EventsQuery;
use crate::limits::{EVENT_HEARTBEAT_MS, EVENT_POLL_INTERVAL_MS};

/// Streams the retained workload state transitions to the client and, with `follow`, new ones as
/// they happen. Fails if `since` is higher than any sequence number issued so far.
pub fn send(context: &RequestContext, events: EventsQuery) -> ApiResult<()> {
    let (since, last) = (events.since, context.backend().last_transition());
    if since > last {
        let text = format!(
            "since={since}: the latest event is {last}, so this number comes from another \
             agent or an earlier database; retry without it"
        );
        return Err(ApiError::conflict(text));
    }
    context.stream_response("application/x-ndjson", |body| write_events(body, events));
    Ok(())
}

fn write_events(body: &BodyWriter, events: EventsQuery) -> io::Result<()> {
    let tick = Duration::from_millis(if events.follow { EVENT_POLL_INTERVAL_MS } else { 0 });
    let (mut since, mut idle_ms, role) = (events.since, 0, body.context.principal.role);
    loop {
        let transitions = body.context.backend().transitions(since, tick);
        if !events.follow && transitions.is_empty() {
            return Ok(());
        }
        body.check_not_canceled()?;
        let mut lines = Vec::new();
        for NumberedTransition { seq, transition } in &transitions {
            since = *seq;
            serde_json::to_writer(&mut lines, &event::transition(*seq, transition, role))?;
            lines.push(b'\n');
        }
        idle_ms = if transitions.is_empty() { idle_ms + EVENT_POLL_INTERVAL_MS } else { 0 };
        if idle_ms >= EVENT_HEARTBEAT_MS {
            idle_ms = 0;
            lines.push(b'\n');
        }
        body.write_chunk(&lines)?;
    }
}
