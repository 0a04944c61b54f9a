//! Container listings, with their latency and injected faults.

use bargee::domain::effect::ListId;
use bargee::domain::event::Event;
use bargee::domain::fault::{Fault, FaultKind};
use bargee::domain::names::EngineId;
use bargee::limits;

use super::acts::{Way, Word};
use super::world::{Happening, World};

impl World {
    pub fn send_list(&mut self, life: u64, id: ListId) {
        self.engine.lists += 1;
        let soon = self.moment();
        if !self.engine.up {
            return self.list(life, id, Some(FaultKind::Away));
        }
        match self.faults.befalls(Word::List) {
            None => self.after(soon, Happening::List(life, id, None)),
            Some(Way::Takes(ms)) => self.after(ms.min(14_000), Happening::List(life, id, None)),
            Some(Way::NotDone(kind) | Way::Done(kind) | Way::Later(kind, _)) => {
                self.after(soon, Happening::List(life, id, Some(kind)));
            }
            Some(Way::Hangs) => {
                let timeout = Some(FaultKind::Timeout);
                self.after(limits::ENGINE_READ_MS, Happening::List(life, id, timeout));
            }
        }
    }

    /// Lists the containers now and delivers the response later, when it may be out of date.
    pub fn list(&mut self, life: u64, id: ListId, fault: Option<FaultKind>) {
        let soon = self.moment();
        let fault = if self.engine.up { fault } else { Some(FaultKind::Away) };
        if let Some(kind) = fault {
            let fault = Fault::new(kind, "list containers", "", "a mishap");
            return self.hears(life, soon, Event::Listing(id, Err(fault)));
        }
        if self.agent.as_mut().is_some_and(|agent| std::mem::take(&mut agent.identifies)) {
            let name = if self.engine.on_other_disk { "other" } else { "engine" };
            self.hears(life, soon, Event::Identity(Some(EngineId::new(name))));
        }
        let mut lines = self.engine.model.list();
        if self.faults.short_lists > 0 && !lines.is_empty() {
            self.faults.short_lists -= 1;
            let n = self.random.below(lines.len() as u64);
            let line = lines.remove(usize::try_from(n).expect("a length"));
            self.engine.left_out.insert(line.id);
        }
        self.hears(life, soon, Event::Listing(id, Ok(lines)));
    }
}
