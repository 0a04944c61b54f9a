//! Polls the agent until an accepted request has taken effect.

pub(crate) mod action;
pub(crate) mod catalog;
pub(crate) mod cluster;
pub(crate) mod deploy;
pub(crate) mod instance;
pub(crate) mod rollout;
pub(crate) mod staged;
pub(crate) mod task;

use std::fmt::Display;

use super::context::Context;
use super::error::{CliError, Exit};
use crate::limits;

const DEPENDENTS_HINT: &str = "\
the removal continues once the dependents are gone; use `bargee rm --cascade` to remove them \
first, or `bargee rm --force` to ignore them";

/// A node-wide condition that stops the agent from making progress for an unknown time.
#[derive(Clone, Copy)]
pub(crate) enum Blocker {
    Quiesced,
    EngineUnreachable,
}

impl Blocker {
    /// Asks the agent whether reconciliation is paused or the container engine is unreachable.
    /// Returns `None` if neither is the case or the request fails.
    pub(crate) fn current(cx: &mut Context) -> Option<Self> {
        let status = cx.status().ok()?;
        if status.quiesced.is_some() {
            return Some(Self::Quiesced);
        }
        status.engine.is_unreachable().then_some(Self::EngineUnreachable)
    }

    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Quiesced => "reconciliation is paused",
            Self::EngineUnreachable => "the container engine is unreachable",
        }
    }

    pub(crate) fn hint(self) -> &'static str {
        match self {
            Self::Quiesced => "run `bargee resume` to resume reconciliation now",
            Self::EngineUnreachable => "run `bargee status` to check the container engine",
        }
    }

    /// Returns the CLI error for a blocked request, in the form `<consequence>: <why the agent is
    /// blocked>`.
    pub(crate) fn error(self, consequence: &str) -> CliError {
        CliError::new(Exit::Conflict, format!("{consequence}: {}", self.reason()))
            .with_hint(self.hint())
    }
}

/// Sleeps between two polls of an action, then doubles the delay. Polling starts fast, because most
/// actions take milliseconds.
pub(crate) fn back_off(cx: &Context, delay_ms: &mut u64) {
    cx.io.clock.sleep_ms(*delay_ms);
    *delay_ms = (*delay_ms * 2).min(limits::TASK_POLL_MS);
}

/// Returns the CLI error for a request, such as a stop, that the agent has stored but cannot
/// execute yet.
fn queued_error(target: &str, action: impl Display, reason: &str) -> CliError {
    CliError::new(Exit::Conflict, format!("{target}: {action} is queued: {reason}"))
}
