//! Tracks whether the agent is reconciling, quiesced (paused by the user) or draining (stopping all
//! workloads before it exits).

use crate::domain::reconcile::plan::Mode;
use crate::domain::record::Quiesce;
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use drain::Drain;

mod drain;
mod quiesce;

pub(crate) use drain::draining_rejection;

/// Whether the user has paused reconciliation, or the agent is stopping all workloads before it
/// exits.
#[derive(Debug, Default)]
pub(crate) struct NodeMode {
    quiesced: Option<Quiesce>,
    drain: Option<Drain>,
}

impl NodeMode {
    /// Returns the current pause of reconciliation, if there is one.
    pub fn quiesced(&self) -> Option<&Quiesce> {
        self.quiesced.as_ref()
    }

    /// Returns true from the moment the agent starts stopping all workloads for shutdown until it
    /// exits.
    pub fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Returns whether the workload is reconciled normally, paused, or being stopped for shutdown.
    /// At shutdown, the result also says whether it is this workload's turn to stop.
    pub fn mode_for(&self, workload: &Workload) -> Mode {
        match (&self.drain, &self.quiesced) {
            (Some(drain), _) => Mode::Draining { may_stop: drain.may_stop(workload) },
            (None, Some(_)) => Mode::Quiesced,
            (None, None) => Mode::Reconciling,
        }
    }

    /// Returns when the pause of reconciliation expires, or when stopping all workloads at shutdown
    /// times out.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let quiesce = self.quiesced.as_ref().map(|quiesced| quiesced.until);
        quiesce.into_iter().chain(self.drain.as_ref().and_then(Drain::next_deadline)).min()
    }
}
