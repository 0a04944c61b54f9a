//! The persisted settings of a one-off workload started by `bargee run`.

use crate::domain::time::Millis;

/// Options and state of a workload started by `bargee run`, which a client waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OneOffRun {
    /// If true, the `bargee run` job is removed after it finishes. The client that waits for the
    /// job normally removes it; otherwise the agent does.
    pub auto_remove: bool,
    /// Maximum time that the job may run.
    pub timeout: Option<Millis>,
    /// True if the job exceeded its timeout and is being stopped for that reason.
    pub timed_out: bool,
}
