//! What is set up to go wrong.

use bargee::domain::effect::OperationKind;
use bargee::domain::names::ContainerId;

use super::acts::{CallFault, CallKind, Side};

/// What is set up to go wrong next.
#[derive(Debug, Default)]
pub struct Faults {
    /// Calls that do not go as usual, after so many of their kind.
    call_faults: Vec<(CallKind, u8, CallFault)>,
    /// The agent dies when so much has left it, and another one starts so much later.
    pub crash_point: Option<(u8, Side, u64)>,
    /// Events that are lost, and that come twice.
    pub events_to_drop: u8,
    pub events_to_duplicate: u8,
    /// How late events are.
    pub event_delay_ms: u64,
    /// Listings that leave something out.
    pub incomplete_lists: u8,
    pub unremovable: Vec<ContainerId>,
    /// Containers that hear no signal before this.
    pub ignoring_signals: Vec<(ContainerId, u64)>,
    /// The disk that some are made with is not there.
    pub disk_missing: bool,
    /// The next create finds its name taken.
    pub name_conflicts: u8,
    /// The faults are over: what ended because of its image runs from now on.
    pub ended: bool,
}

impl Faults {
    /// A call of this kind goes this way, after so many.
    pub fn add(&mut self, call_kind: CallKind, skip: u8, fault: CallFault) {
        self.call_faults.push((call_kind, skip, fault));
    }

    /// What befalls a call of this kind.
    pub fn take_call_fault(&mut self, call_kind: CallKind) -> Option<CallFault> {
        let first = self.call_faults.iter().position(|(kind, ..)| *kind == call_kind)?;
        match &mut self.call_faults[first].1 {
            0 => Some(self.call_faults.remove(first).2),
            skip => {
                *skip -= 1;
                None
            }
        }
    }

    /// All faults are over.
    pub fn end(&mut self) {
        *self = Self { ended: true, ..Self::default() };
    }

    /// Until when the container hears nothing.
    pub fn ignores_signals_until(&self, id: &ContainerId) -> u64 {
        let matching = self.ignoring_signals.iter().filter(|(container_id, _)| container_id == id);
        matching.map(|(_, until)| *until).max().unwrap_or(0)
    }
}

/// What a call that nobody waits for any more does: no limits, since they would come after later
/// ones, of which nobody could know.
pub fn without_resource_update(op: OperationKind) -> OperationKind {
    match op {
        OperationKind::Start(id, manifest, _) => OperationKind::Start(id, manifest, None),
        OperationKind::Resize(id, _) => OperationKind::Inspect(id.to_string()),
        op => op,
    }
}

/// What kind of call it is.
pub fn call_kind_of(op: &OperationKind) -> CallKind {
    match op {
        OperationKind::Inspect(_)
        | OperationKind::CheckPaths(_)
        | OperationKind::Preflight(..)
        | OperationKind::ReadOutput(..) => CallKind::Inspect,
        OperationKind::Create(_) => CallKind::Create,
        OperationKind::Start(..) => CallKind::Start,
        OperationKind::Signal(..) | OperationKind::Resize(..) => CallKind::Signal,
        OperationKind::Remove(_) => CallKind::Remove,
        OperationKind::RemoveNetwork(_) => CallKind::Network,
    }
}
