//! Simulates the agent's container list calls, with their latency and injected faults.

use bargee::domain::ids::{EngineId, ListId};
use bargee::domain::protocol::Event;
use bargee::domain::runtime::{EngineError, EngineErrorKind};
use bargee::limits;

use super::world::{SimEvent, World};
use crate::script::{CallFault, CallKind};

impl World {
    pub fn send_list(&mut self, agent_id: u64, id: ListId) {
        self.engine.lists += 1;
        let latency = self.random_latency();
        if !self.engine.up {
            return self.execute_list(agent_id, id, Some(EngineErrorKind::Unreachable));
        }
        match self.faults.take_call_fault(CallKind::List, self.now) {
            None => self.schedule_after(latency, SimEvent::List(agent_id, id, None)),
            Some(CallFault::Delayed(ms)) => {
                self.schedule_after(ms.min(14_000), SimEvent::List(agent_id, id, None))
            }
            Some(
                CallFault::NotExecuted(kind)
                | CallFault::ResponseLost(kind)
                | CallFault::ExecutedLate(kind, _),
            ) => {
                self.schedule_after(latency, SimEvent::List(agent_id, id, Some(kind)));
            }
            Some(CallFault::Hangs) => {
                let timeout = Some(EngineErrorKind::Timeout);
                self.schedule_after(limits::ENGINE_READ_MS, SimEvent::List(agent_id, id, timeout));
            }
        }
    }

    /// Lists the simulated engine's containers now and delivers the response later, when it may be
    /// out of date.
    pub fn execute_list(&mut self, agent_id: u64, id: ListId, fault: Option<EngineErrorKind>) {
        let latency = self.random_latency();
        let fault = if self.engine.up { fault } else { Some(EngineErrorKind::Unreachable) };
        if let Some(kind) = fault {
            let fault = EngineError::new(kind, "list containers", "", "injected fault");
            return self.deliver_after(agent_id, latency, Event::ListDone(id, Err(fault)));
        }
        if self.agent.as_mut().is_some_and(|agent| std::mem::take(&mut agent.identity_requested)) {
            let name = if self.engine.on_other_data_root { "other" } else { "engine" };
            let identity =
                Event::Identity { id: Some(EngineId::new(name)), is_in_data_root: false };
            self.deliver_after(agent_id, latency, identity);
        }
        self.report_disk_usage(agent_id);
        let mut containers = self.engine.model.list();
        if self.faults.incomplete_lists > 0 && !containers.is_empty() {
            self.faults.incomplete_lists -= 1;
            let n = self.random.below(containers.len() as u64);
            let line = containers.remove(usize::try_from(n).expect("the index fits in usize"));
            self.engine.omitted_from_list.insert(line.id);
        }
        self.deliver_after(agent_id, latency, Event::ListDone(id, Ok(containers)));
    }
}
