//! Converts state transitions to the lines of the event stream.

use crate::api::backend::role::Role;
use crate::api::convert::message::visible_text;
use crate::api::wire;
use crate::domain::status::{State, Transition};

/// Converts a state transition to one line of the event stream.
pub fn transition(seq: u64, transition: &Transition, role: Role) -> wire::Transition {
    wire::Transition {
        seq,
        at: transition.at_ms,
        uptime_ms: transition.at.0,
        boot_id: transition.boot.to_string(),
        reason: transition.reason.into(),
        uid: transition.uid.as_str().to_owned(),
        key: transition.key.clone(),
        generation: transition.generation,
        from: transition.from.map(State::text).unwrap_or_default(),
        to: transition.to.text(),
        health: transition.health.map(Into::into),
        message: visible_text(&transition.message, role),
        exit_code: transition.exit_code,
        container_id: transition.container.as_ref().map(ToString::to_string).unwrap_or_default(),
        downloaded_bytes: transition.traffic.downloaded_bytes,
        saved_bytes: transition.traffic.saved_bytes,
        node: String::new(),
    }
}
