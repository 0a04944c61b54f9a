//! Workloads whose calls time out: they share one worker, so that what hangs holds up what is like
//! it and nothing else.

use super::lifecycle::InFlightKind;

/// Which calls for a workload are known to hang.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LastTimeout {
    /// None.
    #[default]
    None,
    /// The last look timed out.
    Read,
    /// The last call that was to change something timed out. A look that is answered says nothing
    /// of the next such call.
    Write,
}

impl LastTimeout {
    /// What is known after a call of this kind.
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
