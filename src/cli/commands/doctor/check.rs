//! The results that `bargee doctor` reports.

use serde::Serialize;

/// The result of one check of `bargee doctor`.
#[derive(Serialize, Debug)]
pub(super) struct Check {
    pub name: &'static str,
    pub result: Severity,
    pub message: String,
    /// How to fix the problem. Empty if the check passed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remedy: String,
}

#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    Ok,
    /// Workloads can run, but a feature is unavailable or a failure is likely.
    Warning,
    /// Workloads cannot run, or the device is insecure.
    Error,
}

impl Check {
    pub fn ok(name: &'static str, message: impl Into<String>) -> Self {
        Self { name, result: Severity::Ok, message: message.into(), remedy: String::new() }
    }

    pub fn warning(
        name: &'static str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { result: Severity::Warning, remedy: remedy.into(), ..Self::ok(name, message) }
    }

    pub fn error(
        name: &'static str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { result: Severity::Error, ..Self::warning(name, message, remedy) }
    }
}
