//! The health check that a manifest defines, and the agent's response to an unhealthy container.

use crate::domain::time::Millis;
use crate::limits;

/// The `healthCheck` setting of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HealthCheck {
    /// Disables health checks, including the image's own.
    Off,
    /// Runs the manifest's health check instead of the image's own.
    On(Check),
}

/// A health check that runs periodically in a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Check {
    /// The health check command to run in the container.
    pub test: Test,
    /// Time from the end of one health probe to the start of the next.
    pub interval: Millis,
    /// A health probe that runs longer than this is killed and counts as failed.
    pub timeout: Millis,
    /// Failed health probes do not count during this period after the container starts.
    pub start_period: Millis,
    /// Replaces `interval` during the start period, until a health probe has passed.
    pub start_interval: Option<Millis>,
    /// Number of consecutive failed probes after which the container is unhealthy.
    pub retries: u32,
    /// The agent's response when the container becomes unhealthy.
    pub on_unhealthy: OnUnhealthy,
}

/// The command of a health check. Exit code 0 means healthy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Test {
    /// A health check command given as a program and its arguments, run without a shell.
    Exec(Vec<String>),
    /// A health check command line for the container's shell.
    Shell(String),
    /// The command of the image's `HEALTHCHECK`. Only Docker runs it, never the agent.
    Image,
}

impl Test {
    /// Returns the health check command in the list form that manifests and engines use: `CMD` or
    /// `CMD-SHELL`, then the arguments. The list is empty for the image's command.
    pub fn to_list(&self) -> Vec<&str> {
        match self {
            Self::Exec(args) => {
                std::iter::once("CMD").chain(args.iter().map(String::as_str)).collect()
            }
            Self::Shell(line) => vec!["CMD-SHELL", line],
            Self::Image => Vec::new(),
        }
    }

    /// Returns the program and arguments to execute for a health probe.
    pub fn command(&self) -> Vec<String> {
        match self {
            Self::Exec(args) => args.clone(),
            Self::Shell(line) => ["/bin/sh", "-c", line].map(str::to_owned).to_vec(),
            Self::Image => Vec::new(),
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
            start_interval: None,
            retries: limits::HEALTH_RETRIES,
            on_unhealthy: OnUnhealthy::Restart,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::runtime::health::{failure_message, redact_secrets};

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
