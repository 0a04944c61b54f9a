//! Simulates image pulls, with their latency, progress reports and injected faults.

use std::sync::Arc;

use bargee::domain::ids::{ImageId, PullId};
use bargee::domain::protocol::Event;
use bargee::domain::runtime::{EngineError, EngineErrorKind, PullErrorReason};
use bargee::domain::status::{PullPhase, PullProgress};
use bargee::limits;

use super::images::{IMAGE_SIZE_PERCENT, image_id, tag_of};
use super::world::{SimEvent, World};
use crate::script::{CallFault, CallKind};
use crate::workloads;

impl World {
    pub fn send_pull(&mut self, id: PullId, image: Arc<str>) {
        let Some(agent_id) = self.agent.as_ref().map(|agent| agent.id) else { return };
        self.log_operation(|| format!("pull {image}"));
        let duration_ms = 50 + self.random.below(4_000);
        let call_fault = self.faults.take_call_fault(CallKind::Pull, self.now);
        let (ms, fault) = match call_fault {
            _ if !self.engine.up => (1, Some(EngineErrorKind::Unreachable)),
            None if workloads::is_unpullable(&image) && !self.faults.ended => {
                (duration_ms, Some(EngineErrorKind::Transient))
            }
            None | Some(CallFault::ExecutedLate(..)) => (duration_ms, None),
            Some(CallFault::Delayed(ms)) => (ms, None),
            Some(CallFault::NotExecuted(kind) | CallFault::ResponseLost(kind)) => {
                (duration_ms, Some(kind))
            }
            // The image pull makes no progress and eventually times out.
            Some(CallFault::Hangs) => (limits::ENGINE_PULL_MS, Some(EngineErrorKind::Timeout)),
        };
        if call_fault != Some(CallFault::Hangs) {
            if fault.is_none() && !self.engine.model.images.contains(tag_of(&image)) {
                let progress = PullProgress { done_bytes: 0, total_bytes: 100 };
                self.deliver_after(agent_id, ms / 2, Event::PullProgress(id, progress));
            }
            for part in 1..=ms / 20_000 {
                let progress = PullProgress { done_bytes: part, total_bytes: 100 };
                self.deliver_after(agent_id, part * 20_000, Event::PullProgress(id, progress));
            }
        }
        self.schedule_after(ms, SimEvent::PullFinished(agent_id, id, image, fault));
    }

    pub fn finish_pull(
        &mut self,
        agent_id: u64,
        id: PullId,
        image: &str,
        fault: Option<EngineErrorKind>,
    ) {
        let fault = if self.engine.up { fault } else { Some(EngineErrorKind::Unreachable) };
        let is_new = !self.engine.model.images.contains(tag_of(image));
        let used_percent = self.engine.disk_used_percent.map(|used| used + IMAGE_SIZE_PERCENT);
        let disk_full = EngineErrorKind::Pull(PullErrorReason::DiskFull);
        if let Some(kind) = fault.or((is_new && used_percent > Some(100)).then_some(disk_full)) {
            let fault = EngineError::new(kind, "pull image", image, "injected fault");
            return self.deliver_after(agent_id, 0, Event::PullDone(id, Err(fault)));
        }
        if is_new {
            self.engine.model.images.insert(tag_of(image).into());
            self.engine.disk_used_percent = used_percent;
            self.checkers.image_gc.on_image_pulled(image);
            self.deliver_after(agent_id, 0, Event::PullPhase(id, PullPhase::Syncing));
        }
        let latency = self.random_latency();
        let event = if is_new { Event::ImagePulled } else { Event::ImageUpToDate };
        self.deliver_after(agent_id, latency, event(id, ImageId::new(image_id(image))));
        self.deliver_after(agent_id, latency, Event::PullDone(id, Ok(())));
    }

    /// Cancels a pull: removes it from the agent's queue, or closes its connection if it has
    /// already started.
    pub fn cancel_pull(&mut self, pull: PullId) {
        let Some(agent) = &mut self.agent else { return };
        let agent_id = agent.id;
        let was_queued = agent.remove_queued_pull(pull);
        self.log_operation(|| "cancel-pull".to_owned());
        let is_this_pull = move |event: &SimEvent| match event {
            SimEvent::PullFinished(_, id, ..) => *id == pull,
            _ => false,
        };
        if was_queued || !self.cancel_events(is_this_pull).is_empty() {
            let fault =
                EngineError::new(EngineErrorKind::Unreachable, "pull image", "", "cancelled");
            self.deliver_after(agent_id, 1, Event::PullDone(pull, Err(fault)));
        }
    }
}
