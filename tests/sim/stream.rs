//! Simulates the engine's event stream and the agent thread that reads it.

use bargee::domain::ids::{ContainerId, Uid};
use bargee::domain::protocol::{ContainerAction, ContainerEvent, Event};
use bargee::domain::runtime::{EngineError, EngineErrorKind, EngineInfo};
use bargee::limits;

use super::engine::Stream;
use super::world::{SimEvent, World};

/// The maximum event delay, in milliseconds, on engines that normally delay their events.
const MAX_EVENT_DELAY_MS: u64 = 400;

impl World {
    /// Simulates the agent's attempt to open the event stream, and schedules a retry if the engine
    /// is down.
    pub fn connect_stream(&mut self, agent_id: u64) {
        if !self.is_current_agent(agent_id) || self.engine.stream.is_some() {
            return;
        }
        if !self.engine.up {
            let fault = EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
            self.deliver_after(agent_id, 0, Event::StreamDown(fault));
            return self.schedule_after(
                limits::ENGINE_POLL_INTERVAL_MS,
                SimEvent::ConnectStream(agent_id),
            );
        }
        self.engine.stream = Some(Stream { agent_id, silent: false, last_delivery_at: self.now });
        let behavior = self.engine.model.behavior;
        let (name, capabilities) = (behavior.name.to_owned(), behavior.capabilities());
        let info = EngineInfo { name, capabilities, ..EngineInfo::default() };
        self.deliver_after(agent_id, 0, Event::StreamUp(info));
    }

    /// Closes the event stream with an error and schedules a reconnect. Until then, the agent can
    /// only poll the engine.
    pub fn close_stream(&mut self, kind: EngineErrorKind) {
        let Some(stream) = self.engine.stream.take() else { return };
        let fault = EngineError::new(kind, "read events", "", "the stream ended");
        let latency = self.random_latency();
        let at = (self.now + latency).max(stream.last_delivery_at);
        self.schedule_at(at, SimEvent::Deliver(stream.agent_id, Event::StreamLost));
        self.schedule_at(at, SimEvent::Deliver(stream.agent_id, Event::StreamDown(fault)));
        self.schedule_at(
            at + limits::ENGINE_POLL_INTERVAL_MS,
            SimEvent::ConnectStream(stream.agent_id),
        );
    }

    /// Simulates the agent deliberately closing and reopening the event stream.
    pub fn reopen_stream(&mut self) {
        if let Some(stream) = self.engine.stream.take() {
            let latency = self.random_latency();
            self.schedule_after(latency, SimEvent::ConnectStream(stream.agent_id));
        }
    }

    /// Sends an engine event for an unrelated container, because any event shows the agent that its
    /// event stream works.
    pub fn send_unrelated_event(&mut self) {
        let Some(agent_id) = self.agent.as_ref().map(|agent| agent.id) else { return };
        let (id, uid) = (ContainerId::new("foreign-container"), Uid::new("unknown-uid"));
        let event = ContainerEvent { id, uid, action: ContainerAction::Changed };
        self.schedule_after(0, SimEvent::StreamEvent(agent_id, event));
    }

    /// Schedules the delivery of the engine's pending events, applying injected delays, drops and
    /// duplicates.
    pub fn deliver_events(&mut self) {
        for event in self.engine.model.take_events() {
            let delays_events = self.engine.model.behavior.delays_events;
            let delay_ms = if delays_events { self.random.below(MAX_EVENT_DELAY_MS) } else { 0 };
            let twice = delays_events && self.random.one_in(4);
            let latency = self.random_latency() + self.faults.event_delay_ms + delay_ms;
            let (now, faults) = (self.now, &mut self.faults);
            let Some(stream) = self.engine.stream.as_mut().filter(|stream| !stream.silent) else {
                continue;
            };
            if faults.events_to_drop > 0 {
                faults.events_to_drop -= 1;
                continue;
            }
            // Never schedule an engine event before the previous one, so that events arrive in
            // order.
            stream.last_delivery_at = stream.last_delivery_at.max(now + latency);
            let (agent_id, at) = (stream.agent_id, stream.last_delivery_at);
            if twice || faults.events_to_duplicate > 0 {
                faults.events_to_duplicate =
                    faults.events_to_duplicate.saturating_sub(u8::from(!twice));
                self.schedule_at(at, SimEvent::StreamEvent(agent_id, event.clone()));
            }
            self.schedule_at(at, SimEvent::StreamEvent(agent_id, event));
        }
    }
}
