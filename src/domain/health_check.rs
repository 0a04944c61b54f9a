//! Health check types: the check that a manifest defines, and the results reported for a container.

use super::time::Millis;
use crate::limits;

/// The `healthCheck` setting of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HealthCheck {
    /// Disables health checks, including the image's own.
    Off,
    /// Runs this check instead of the image's own.
    On(Check),
}

/// A health check that runs periodically in a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Check {
    /// The command to run in the container.
    pub test: Test,
    /// Time from the end of one health probe to the start of the next.
    pub interval: Millis,
    /// A health probe that runs longer than this is killed and counts as failed.
    pub timeout: Millis,
    /// Failed health probes do not count during this period after the container starts.
    pub start_period: Millis,
    /// Number of consecutive failed probes after which the container is unhealthy.
    pub retries: u32,
    pub on_unhealthy: OnUnhealthy,
}

/// The command of a health check. Exit code 0 means healthy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Test {
    /// A program and its arguments.
    Exec(Vec<String>),
    /// A command line for the container's shell.
    Shell(String),
}

impl Test {
    /// Returns the health check command in the list form that manifests and engines use: `CMD` or
    /// `CMD-SHELL`, then the arguments.
    pub fn to_list(&self) -> Vec<&str> {
        match self {
            Self::Exec(args) => {
                std::iter::once("CMD").chain(args.iter().map(String::as_str)).collect()
            }
            Self::Shell(line) => vec!["CMD-SHELL", line],
        }
    }

    /// Returns the program and arguments to execute for a health probe.
    pub fn command(&self) -> Vec<String> {
        match self {
            Self::Exec(args) => args.clone(),
            Self::Shell(line) => ["/bin/sh", "-c", line].map(str::to_owned).to_vec(),
        }
    }
}

/// How the agent reacts when a container is unhealthy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnUnhealthy {
    /// Stop and restart the container, as if it had crashed.
    Restart,
    /// Only report the container as unhealthy.
    Report,
}

impl Check {
    /// Creates a health check that runs `test` with the engines' default timings.
    pub fn new(test: Test) -> Self {
        Self {
            test,
            interval: Millis(limits::HEALTH_INTERVAL_MS),
            timeout: Millis(limits::HEALTH_TIMEOUT_MS),
            start_period: Millis(0),
            retries: limits::HEALTH_RETRIES,
            on_unhealthy: OnUnhealthy::Restart,
        }
    }
}

/// The health status of a container's current run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// The health check has no result yet.
    Starting,
    /// The most recent health probes passed.
    Healthy,
    /// The number of consecutive failed probes reached the health check's `retries`.
    Unhealthy,
}

impl Health {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// Parses a name produced by [`Health::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Starting, Self::Healthy, Self::Unhealthy].into_iter().find(|h| h.as_str() == text)
    }
}

/// Formats a failed health probe as one line of bounded length, such as `exitCode=1
/// output=connection refused`.
pub fn failure_message(exit_code: i64, output: &str) -> String {
    let mut excerpt = String::new();
    for c in output.trim().chars() {
        if excerpt.len() + c.len_utf8() > limits::MAX_HEALTH_MESSAGE_BYTES {
            break;
        }
        excerpt.push(if c.is_control() { ' ' } else { c });
    }
    match excerpt.trim() {
        "" => format!("exitCode={exit_code}"),
        excerpt => format!("exitCode={exit_code}{OUTPUT_MARKER}{excerpt}"),
    }
}

/// The marker that precedes a health probe's output in a failure message.
const OUTPUT_MARKER: &str = " output=";

/// Splits a line that may contain a [`failure_message`] into the text before the health probe's
/// output and the output itself.
pub fn split_output(line: &str) -> (&str, &str) {
    line.find(OUTPUT_MARKER)
        .map_or((line, ""), |at| (&line[..at], &line[at + OUTPUT_MARKER.len()..]))
}

/// Redacts `secrets` from the probe output in a [`failure_message`]. If the output was truncated in
/// the middle of a secret, that partial secret is redacted too.
pub fn redact_secrets(message: &str, secrets: &[&str]) -> String {
    let (code, output) = split_output(message);
    let mut redacted = super::last_output::last_lines(output.as_bytes(), secrets);
    let parts = super::environment::secret_fragments(secrets);
    let is_secret_prefix = |end: &str| parts.iter().any(|part| part.starts_with(end));
    let cut =
        redacted.char_indices().map(|(at, _)| at).find(|at| is_secret_prefix(&redacted[*at..]));
    // Output within 4 bytes of the limit may have been truncated, because its next UTF-8 character
    // may not have fit.
    if let Some(at) = cut.filter(|_| output.len() + 4 > limits::MAX_HEALTH_MESSAGE_BYTES) {
        redacted.replace_range(at.., "***");
    }
    if redacted.is_empty() { code.to_owned() } else { format!("{code}{OUTPUT_MARKER}{redacted}") }
}

/// The result of a container's health check, from an inspect or from the agent's own probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthResult {
    pub health: Health,
    /// Exit code and output of the last failed probe, as one line of bounded length. Empty while no
    /// failure counts.
    pub last_failure: String,
}

impl HealthResult {
    /// Returns the text for `errorMessage` and `stateInfo` if the container is unhealthy, and
    /// `None` otherwise.
    pub fn error_message(&self) -> Option<String> {
        match (self.health, self.last_failure.as_str()) {
            (Health::Starting | Health::Healthy, _) => None,
            (Health::Unhealthy, "") => Some("unhealthy".to_owned()),
            (Health::Unhealthy, failure) => Some(format!("unhealthy: {failure}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_partial_secrets_are_redacted_from_probe_output() {
        let redact =
            |output: &str| redact_secrets(&failure_message(1, output), &["1", "horse", "a\tb "]);
        assert_eq!(redact("no login with horse; oh"), "exitCode=1 output=no login with ***; oh");
        let cut = format!("{}horse", "x".repeat(limits::MAX_HEALTH_MESSAGE_BYTES - 3));
        assert!(redact(&cut).ends_with("x***"));
        assert_eq!(redact("it is a\tb "), "exitCode=1 output=it is *** ***");
        assert_eq!(redact(""), "exitCode=1");
    }
}
