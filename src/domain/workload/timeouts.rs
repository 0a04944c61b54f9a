//! Tracks workloads whose engine calls time out. They share one worker, so that hanging calls only
//! delay each other.

use super::InFlightKind;

/// Which kind of engine call last timed out for a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LastTimeout {
    /// The workload's engine calls are not timing out.
    #[default]
    None,
    /// The last read-only call, such as an inspect, timed out.
    Read,
    /// The last call that modifies a container timed out. A successful read does not clear this,
    /// because it does not show that the next modifying call will work.
    Write,
}

impl LastTimeout {
    /// Returns the new timeout state after an engine call of this kind has finished.
    pub fn after(self, kind: InFlightKind, timed_out: bool) -> Self {
        let is_read = matches!(
            kind,
            InFlightKind::Inspect(_)
                | InFlightKind::CheckPaths
                | InFlightKind::Preflight(_)
                | InFlightKind::ReadOutput(_)
        );
        match (is_read, timed_out) {
            (false, true) => Self::Write,
            (true, _) if self == Self::Write => Self::Write,
            (true, true) => Self::Read,
            (_, false) => Self::None,
        }
    }
}
