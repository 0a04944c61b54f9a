//! The actions that the reconciler can choose as a workload's next step, such as pull, create,
//! start or stop.

use crate::domain::protocol::SnapshotStep;
use crate::domain::record::Desired;
use crate::domain::status::Blocker;
use crate::domain::workload::{Slot, Workload};

/// The next step for a workload: an engine operation, or a change to its record only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// There is nothing to do for the workload until an event arrives or a deadline passes.
    Nothing,
    /// The workload has pending work, but reconciliation is paused.
    Quiesced,
    /// The workload has pending work, but must wait for its dependencies or dependents.
    WaitForDependencies,
    /// Inspect the workload's current container, its replacement, its predecessor or one queued for
    /// removal.
    Inspect(Slot),
    /// Mark the workload as blocked for the given reason, or as no longer blocked.
    Block(Option<Blocker>),
    /// Pull the image from its registry.
    Pull,
    /// Check the preconditions of an update before the old container is stopped.
    Preflight,
    /// Check the preconditions of an update with the strategy `remove-first`, and look up the
    /// digest of the old image.
    FindRepoDigest,
    /// Remove the image that the workload is leaving, to free disk space for the one it needs next.
    EvictImage,
    /// Undo the changes to the engine that remain after a rollback.
    UndoUpdate,
    /// Check, take, restore or delete the snapshot of the workload's data.
    Snapshot(SnapshotStep),
    /// Create a container, reserving a name for it first unless one is already reserved.
    Create,
    /// Start the specified container of the workload, such as its current container or the
    /// replacement created by an update.
    Start(Slot),
    /// Persist a stop request, then send the stop signal to the workload's current container, its
    /// replacement, its predecessor or one queued for removal.
    Stop(Slot),
    /// Send the stop signal to a container whose `preStop` hooks have ended or timed out.
    SignalAfterHooks(Slot),
    /// Send SIGKILL to one of the workload's containers, because its stop grace period has expired.
    Kill(Slot),
    /// Change the resource limits of the running container.
    Resize,
    /// Send the signal that a user requested with `bargee kill`.
    OperatorKill,
    /// Read the last log lines of a failed update's container before it is removed.
    ReadOutput,
    /// Remove the first of the workload's containers that are queued for removal.
    Remove,
    /// Queue one of the workload's containers for removal, because it is superseded or partly
    /// removed, or because the workload is being deleted.
    Retire(Slot),
    /// Queue the exited container for removal, then create another one from the same spec.
    RetireForRestart,
    /// Queue the exited container for removal, then create one from the updated spec.
    RetireForUpdate,
    /// Make the new container of a scheduled job the current one, without starting it.
    Promote,
    /// Roll back to the previous container, because it matches the desired spec again.
    RollBack,
    /// Record a rollback that has already happened: an earlier agent process restarted the
    /// container from before the update, and crashed before recording that.
    AdoptRollback,
    /// The container no longer exists and must be created again.
    Recreate,
    /// Mark a requested restart as completed, because there is no running container to stop.
    RestartDone,
    /// Delete anonymous volumes of the workload that is being removed.
    RemoveVolumes,
    /// Remove the application's network.
    RemoveNetwork,
    /// Delete the workload's record from the store.
    DeleteRecord,
}

/// How a workload's dependencies and dependents restrict what it may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DependencyGate {
    /// Neither its dependencies nor its dependents keep the workload from starting or stopping.
    #[default]
    Open,
    /// The workload may not start, because a dependency's condition is not met.
    WaitingForDependency,
    /// The workload must stop while one of its dependencies is updated.
    StopForDependencyUpdate,
    /// The workload may not be stopped or removed yet, because other workloads depend on it.
    WaitingForDependents,
}

/// Returns a decision to inspect the first container whose observed state is unknown or stale.
/// `slots` selects which of the workload's containers to consider, such as the current one and its
/// replacement.
pub(crate) fn plan_inspect(workload: &Workload, slots: &[Slot]) -> Option<Decision> {
    slots.iter().find(|&&slot| workload.needs_inspect(slot)).map(|&slot| Decision::Inspect(slot))
}

/// Returns true if `decision` starts a container, or stops the old one during an update. Such
/// decisions wait for the workload's dependencies.
pub fn begins_new_run(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        // An update may create its new container while the old one still runs, without waiting for
        // dependencies. The new container is then ready to start as soon as the old one may be
        // stopped.
        Decision::Create => !workload.may_be_running(Slot::Current),
        _ => leads_to_start(workload, decision) || *decision == Decision::RetireForUpdate,
    }
}

/// Returns true if `decision` starts a container, or stops the old container during an update. Both
/// are subject to the limit on concurrent starts, so an update never stops the old container before
/// the new one may start.
pub fn leads_to_start(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        Decision::Start(_) => true,
        Decision::Stop(Slot::Current) => {
            workload.record().desired == Desired::Running
                && workload.needs_update()
                && !workload.is_pulling()
                && !workload.has_lost_namespace(Slot::Current)
        }
        _ => false,
    }
}
