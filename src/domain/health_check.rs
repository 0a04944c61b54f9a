//! Health checks: what a manifest may declare, and what an engine says of a run.

use super::time::Millis;
use crate::limits;

/// The check that a manifest declares.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HealthCheck {
    /// None, not even the image's own.
    Off,
    /// This one, in place of the image's.
    On(Check),
}

/// A check that is run again and again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Check {
    /// What is run in the container.
    pub test: Test,
    /// Time from the end of a probe to the next one.
    pub interval: Millis,
    /// A probe that takes longer has failed, and is killed.
    pub timeout: Millis,
    /// Failures within this time after a start do not count.
    pub start_period: Millis,
    /// Failures in a row that make it unhealthy.
    pub retries: u32,
    /// What follows when it is unhealthy.
    pub on_unhealthy: OnUnhealthy,
}

/// What is run in the container; exit code 0 is good.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Test {
    /// A program and its arguments.
    Exec(Vec<String>),
    /// A line for the container's shell.
    Shell(String),
}

impl Test {
    /// As manifests and engines write it: its form, then its words.
    pub fn to_list(&self) -> Vec<&str> {
        match self {
            Self::Exec(args) => {
                std::iter::once("CMD").chain(args.iter().map(String::as_str)).collect()
            }
            Self::Shell(line) => vec!["CMD-SHELL", line],
        }
    }

    /// What is run, as program and arguments.
    pub fn command(&self) -> Vec<String> {
        match self {
            Self::Exec(args) => args.clone(),
            Self::Shell(line) => ["/bin/sh", "-c", line].map(str::to_owned).to_vec(),
        }
    }
}

/// What follows when a workload is unhealthy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnUnhealthy {
    /// It is stopped and started again, like one that crashed.
    Restart,
    /// It is only reported.
    Report,
}

impl Check {
    /// `test` with the times that engines use where a check names none.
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

/// What the check of a container came to in its present run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// No verdict yet.
    Starting,
    /// The last probes went well.
    Healthy,
    /// As many probes in a row failed as the check allows.
    Unhealthy,
}

impl Health {
    /// As it stands in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// The inverse of [`Health::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Starting, Self::Healthy, Self::Unhealthy].into_iter().find(|h| h.as_str() == text)
    }
}

/// What is kept of a probe that failed: `exitCode=1 output=connection refused`.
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

/// What stands before the output of a probe.
const OUTPUT_MARKER: &str = " output=";

/// A line that may have such [`words`] in it, up to where the probe's output begins, and the rest.
pub fn split_output(line: &str) -> (&str, &str) {
    line.find(OUTPUT_MARKER)
        .map_or((line, ""), |at| (&line[..at], &line[at + OUTPUT_MARKER.len()..]))
}

/// Such [`words`] without the `secrets` in the output, nor the beginning of one where it was cut.
pub fn redact_secrets(message: &str, secrets: &[&str]) -> String {
    let (code, output) = split_output(message);
    let mut redacted = super::last_output::last_lines(output.as_bytes(), secrets);
    let parts = super::environment::secret_fragments(secrets);
    let is_secret_prefix = |end: &str| parts.iter().any(|part| part.starts_with(end));
    let cut =
        redacted.char_indices().map(|(at, _)| at).find(|at| is_secret_prefix(&redacted[*at..]));
    // The last character may not have fitted.
    if let Some(at) = cut.filter(|_| output.len() + 4 > limits::MAX_HEALTH_MESSAGE_BYTES) {
        redacted.replace_range(at.., "***");
    }
    if redacted.is_empty() { code.to_owned() } else { format!("{code}{OUTPUT_MARKER}{redacted}") }
}

/// What the check says of a run, by an inspect or by the agent's own probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthResult {
    /// The verdict.
    pub health: Health,
    /// What the last probe that failed said, in one bounded line; empty while none counts.
    pub last_failure: String,
}

impl HealthResult {
    /// What it is called in `errorMessage` and `stateInfo`; `None`: nothing is wrong.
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
