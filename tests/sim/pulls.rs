//! Images that are brought from a registry.

use std::sync::Arc;

use bargee::domain::effect::PullId;
use bargee::domain::event::Event;
use bargee::domain::fault::{Fault, FaultKind};
use bargee::domain::view::PullProgress;
use bargee::limits;

use super::acts::{Way, Word};
use super::wishes;
use super::world::{Happening, World};

impl World {
    pub fn send_pull(&mut self, id: PullId, image: Arc<str>) {
        let Some(life) = self.agent.as_ref().map(|agent| agent.life) else { return };
        self.log_operation(|| format!("pull {image}"));
        let takes = 50 + self.random.below(4_000);
        let way = self.faults.befalls(Word::Fetch);
        let (ms, fault) = match way {
            _ if !self.engine.up => (1, Some(FaultKind::Away)),
            None if wishes::is_ghost(&image) && !self.faults.over => {
                (takes, Some(FaultKind::Trouble))
            }
            None | Some(Way::Later(..)) => (takes, None),
            Some(Way::Takes(ms)) => (ms, None),
            Some(Way::NotDone(kind) | Way::Done(kind)) => (takes, Some(kind)),
            // Nothing moves, and the call ends by itself.
            Some(Way::Hangs) => (limits::ENGINE_PULL_MS, Some(FaultKind::Timeout)),
        };
        if way != Some(Way::Hangs) {
            for part in 1..=ms / 20_000 {
                let progress = PullProgress { done_bytes: part, total_bytes: 100 };
                self.hears(life, part * 20_000, Event::PullProgress(id, progress));
            }
        }
        self.after(ms, Happening::Pulled(life, id, image, fault));
    }

    pub fn pulled(&mut self, life: u64, id: PullId, image: Arc<str>, fault: Option<FaultKind>) {
        let fault = if self.engine.up { fault } else { Some(FaultKind::Away) };
        if let Some(kind) = fault {
            let fault = Fault::new(kind, "pull image", &*image, "a mishap");
            return self.hears(life, 0, Event::PullDone(id, Err(fault)));
        }
        if self.engine.model.images.insert(image) {
            self.hears(life, 0, Event::PullSyncs(id));
        }
        let soon = self.moment();
        self.hears(life, soon, Event::PullDone(id, Ok(())));
    }

    /// The connection of a pull is closed.
    pub fn cancel_pull(&mut self, pull: PullId) {
        let Some(agent) = &mut self.agent else { return };
        let life = agent.life;
        if agent.forget_pull(pull) {
            return;
        }
        self.log_operation(|| "cancel-pull".to_owned());
        let mine =
            move |one: &Happening| matches!(one, Happening::Pulled(_, id, ..) if *id == pull);
        if !self.take_back(mine).is_empty() {
            let fault = Fault::new(FaultKind::Away, "pull image", "", "cancelled");
            self.hears(life, 1, Event::PullDone(pull, Err(fault)));
        }
    }
}
