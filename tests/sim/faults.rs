//! The faults that are currently injected into the simulated engine and agent.

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::{ContainerRef, OperationKind};
use bargee::domain::runtime::EngineErrorKind;

use crate::script::{CallFault, CallKind, Side};

/// The injected faults that are active or waiting to trigger.
#[derive(Debug, Default)]
pub struct Faults {
    /// Pending faults of engine calls, each with the call kind and the number of such calls to let
    /// pass first.
    call_faults: Vec<(CallKind, u8, CallFault)>,
    /// The kind of engine call that keeps failing, its error, and the time until which it fails.
    pub failing_calls: Option<(CallKind, EngineErrorKind, u64)>,
    /// The planned crash of the agent: the number of engine calls and store commits until the
    /// crash, whether the agent dies before or after sending the last of them, and the restart
    /// delay in milliseconds.
    pub crash_point: Option<(u8, Side, u64)>,
    /// The number of upcoming engine events to drop.
    pub events_to_drop: u8,
    pub events_to_duplicate: u8,
    /// Extra delay of every engine event, in milliseconds.
    pub event_delay_ms: u64,
    /// The number of upcoming container lists that omit a container.
    pub incomplete_lists: u8,
    pub unremovable: Vec<ContainerId>,
    /// Containers that ignore all signals, each with the time until which it ignores them.
    pub ignoring_signals: Vec<(ContainerId, u64)>,
    /// True if the host disk that some workloads bind-mount is missing.
    pub disk_missing: bool,
    /// The number of upcoming container create calls that find their container name taken.
    pub name_conflicts: u8,
    /// True once the simulation has stopped injecting faults. Images that used to crash run
    /// normally from then on.
    pub ended: bool,
}

impl Faults {
    /// Injects a fault into an engine call of this kind, after letting `skip` such calls pass.
    pub fn add(&mut self, call_kind: CallKind, skip: u8, fault: CallFault) {
        self.call_faults.push((call_kind, skip, fault));
    }

    /// Counts an engine call of this kind, and returns the fault to inject into it, if any.
    pub fn take_call_fault(&mut self, call_kind: CallKind, now: u64) -> Option<CallFault> {
        if let Some((kind, error, until)) = self.failing_calls
            && kind == call_kind
            && now < until
        {
            return Some(CallFault::NotExecuted(error));
        }
        let first = self.call_faults.iter().position(|(kind, ..)| *kind == call_kind)?;
        match &mut self.call_faults[first].1 {
            0 => Some(self.call_faults.remove(first).2),
            skip => {
                *skip -= 1;
                None
            }
        }
    }

    /// Clears all injected faults and marks the simulation's fault injection phase as ended.
    pub fn end(&mut self) {
        *self = Self { ended: true, ..Self::default() };
    }

    /// Returns the time until which the container ignores signals, or 0 if it never does.
    pub fn ignores_signals_until(&self, id: &ContainerId) -> u64 {
        let matching = self.ignoring_signals.iter().filter(|(container_id, _)| container_id == id);
        matching.map(|(_, until)| *until).max().unwrap_or(0)
    }
}

/// Removes the resource limit update from an engine call that the engine executes after the agent
/// stopped waiting for it. The late update could overwrite newer limits without the agent noticing.
pub fn without_resource_update(op: OperationKind) -> OperationKind {
    match op {
        OperationKind::Start(id, manifest, _) => OperationKind::Start(id, manifest, None),
        OperationKind::Resize(id, _) => OperationKind::Inspect(ContainerRef::Id(id.clone())),
        op => op,
    }
}

/// Returns the kind of engine call that an operation counts as for fault injection.
pub fn call_kind_of(op: &OperationKind) -> CallKind {
    match op {
        OperationKind::Inspect(_)
        | OperationKind::FindObjects(_)
        | OperationKind::CheckPaths(_)
        | OperationKind::Preflight(..)
        | OperationKind::FindRepoDigest(..)
        | OperationKind::ReadOutput(..) => CallKind::Inspect,
        OperationKind::Create(_) | OperationKind::Snapshot(_) => CallKind::Create,
        OperationKind::Start(..) => CallKind::Start,
        OperationKind::Signal(..) | OperationKind::Resize(..) => CallKind::Signal,
        OperationKind::Remove(_)
        | OperationKind::RemoveVolumes(..)
        | OperationKind::UndoUpdate(_)
        | OperationKind::EvictImage(_) => CallKind::Remove,
        OperationKind::RemoveNetwork(_) => CallKind::Network,
    }
}
