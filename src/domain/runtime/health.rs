//! The health of a container and the result of its last failed probe.

use serde::{Deserialize, Serialize};

use crate::domain::message::Message;
use crate::limits;

/// The health status of a container since its latest start.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Health {
    /// The health check has no result yet.
    Starting,
    /// The most recent health probes passed.
    Healthy,
    /// The number of consecutive failed probes reached the health check's `retries`.
    Unhealthy,
}

impl Health {
    /// Returns the health status's name in the API: `starting`, `healthy` or `unhealthy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// Parses a health status from the name that [`Health::as_str`] returns.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Starting, Self::Healthy, Self::Unhealthy].into_iter().find(|h| h.as_str() == text)
    }
}

/// Formats a failed health probe as one line of bounded length, such as `exitCode=1
/// output=connection refused`.
pub fn failure_message(exit_code: i64, output: &str) -> Message {
    let mut excerpt = String::new();
    for c in output.trim().chars() {
        if excerpt.len() + c.len_utf8() > limits::MAX_HEALTH_MESSAGE_BYTES {
            break;
        }
        excerpt.push(if c.is_control() { ' ' } else { c });
    }
    Message::from(format!("exitCode={exit_code}")).with_probe_output(excerpt.trim())
}

/// Redacts `secrets` from the probe output in a [`failure_message`]. If the output was truncated in
/// the middle of a secret, that partial secret is redacted too.
pub fn redact_secrets(message: &Message, secrets: &[&str]) -> Message {
    let output = message.probe_output().unwrap_or_default();
    let mut redacted = crate::domain::runtime::redact::last_lines(output.as_bytes(), secrets);
    let parts = crate::domain::runtime::redact::secret_fragments(secrets);
    let is_secret_prefix = |end: &str| parts.iter().any(|part| part.starts_with(end));
    let cut =
        redacted.char_indices().map(|(at, _)| at).find(|at| is_secret_prefix(&redacted[*at..]));
    // Health probe output that is within 4 bytes of the length limit may have been truncated,
    // because its next UTF-8 character may not have fit.
    if let Some(at) = cut.filter(|_| output.len() + 4 > limits::MAX_HEALTH_MESSAGE_BYTES) {
        redacted.replace_range(at.., "***");
    }
    Message::from(message.redacted()).with_probe_output(&redacted)
}

/// The result of a container's health check, from an inspect or from the agent's own probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthResult {
    /// Whether the container is still starting, healthy or unhealthy.
    pub health: Health,
    /// Exit code and output of the last failed health probe, as one line of bounded length. Empty
    /// if no probe has failed, or if the failure no longer affects the container's health.
    pub last_failure: Message,
}

impl HealthResult {
    /// Returns the error text for the workload's status (`errorMessage` and `stateInfo`) if the
    /// container is unhealthy, and `None` otherwise.
    pub fn error_message(&self) -> Option<Message> {
        let prefix = if self.last_failure.is_empty() { "unhealthy" } else { "unhealthy: " };
        (self.health == Health::Unhealthy).then(|| Message::from(prefix).then(&self.last_failure))
    }
}
