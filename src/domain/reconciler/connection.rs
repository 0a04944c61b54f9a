//! Handles the engine's event stream. Container events are hints that a workload needs inspecting,
//! and the state of the stream shows whether the engine is reachable.

use std::mem;

use super::Reconciler;
use super::requests::OldManifests;
use crate::domain::ids::{ContainerId, ListId, Uid};
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::event::{ContainerAction, ContainerEvent};
use crate::domain::record::container::ContainerRecord;
use crate::domain::runtime::capabilities::EngineInfo;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::status::condition::ConditionType;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::Slot;
use crate::domain::workload::timeouts::LastTimeout;
use crate::limits;

impl Reconciler {
    pub(super) fn on_stream_up(&mut self, info: EngineInfo) {
        self.engine_identity.invalidate();
        self.engine.stream_up = true;
        self.engine.stream_since = self.cx.now();
        // The engine's capabilities were unknown during the outage. With live restore, the outage
        // did not stop any container.
        self.engine.missed_events &= !info.capabilities.live_restore;
        self.engine_identity.set_reported_kind(&info.name);
        let capabilities = info.capabilities;
        self.engine.info = info;
        self.engine.has_info = true;
        self.cx.workloads.iter_mut().for_each(|workload| workload.set_capabilities(capabilities));
        // Only a container list can show what happened before the event stream was opened.
        self.engine.next_list_at = Some(self.cx.now());
        self.engine.list_in_flight = None;
        self.recheck_lost();
    }

    /// Returns whether containers must keep their own manifest when the spec changes. They must if
    /// the engine recreates containers to restart them, if the agent runs the health checks, or if
    /// the engine's capabilities are not known yet.
    pub(super) fn old_manifest_policy(&self) -> OldManifests {
        let capabilities = &self.engine.info.capabilities;
        let needed = capabilities.recreate_on_restart || capabilities.agent_runs_probes;
        let dropped = self.engine.has_info && !needed;
        if dropped { OldManifests::Dropped } else { OldManifests::Kept }
    }

    pub(super) fn on_stream_down(&mut self, error: &EngineError) {
        let is_unreachable =
            matches!(error.kind, EngineErrorKind::Unreachable | EngineErrorKind::Timeout);
        // An unreachable engine without live restore may have stopped its containers, whether or
        // not this agent saw it go down. If only the event stream was lost, exits are treated as
        // real. Otherwise a flapping stream would rerun a finished job again and again.
        self.engine.missed_events |= is_unreachable && !self.engine.info.capabilities.live_restore;
        self.engine.stream_up = false;
        // Discard the container list in flight, because it cannot show what happened after the
        // stream was lost.
        self.engine.list_in_flight = None;
        if is_unreachable {
            self.set_engine_unreachable(error);
            // No polling is needed, because the event watcher's reconnect attempts detect when the
            // engine is back.
            self.engine.next_list_at = None;
        } else {
            let text = format!("the engine's event stream is down, polling instead: {error}");
            self.cx.warn_condition(ConditionType::EventStreamDegraded, text);
            if self.engine_identity.is_verified() {
                self.schedule_relist();
            } else {
                self.engine.next_list_at = Some(self.cx.now());
            }
        }
    }

    /// Marks the engine as unreachable. Logs once, and not again until it has reconnected.
    pub(super) fn set_engine_unreachable(&mut self, error: &EngineError) {
        if self.engine.up || !self.engine.listed && self.engine.error != error.message {
            self.cx
                .out
                .warn(format!("container engine is unreachable, retrying every 5s: {error}"));
        }
        self.engine_identity.invalidate();
        self.engine.up = false;
        self.engine.error.clone_from(&error.message);
        self.engine.unreachable_since.get_or_insert(self.cx.now());
    }

    pub(super) fn set_engine_connected(&mut self) {
        if self.engine.up {
            return;
        }
        let info = &self.engine.info;
        let text = format!(
            "connected to container engine {} {} (API {})",
            info.name, info.version, info.api_version
        );
        self.cx.out.info(text);
        self.engine.up = true;
        self.engine.error.clear();
        self.engine.unreachable_since = None;
        // The engine is back, so cancel the retry delays that its outage caused.
        for workload in self.cx.workloads.iter_mut() {
            workload.operation.retry_at = None;
            workload.operation.unknown_results = 0;
            workload.operation.last_timeout = LastTimeout::None;
        }
        self.cx.workloads.mark_all();
    }

    // --- container events ----------------------------------------------------------------------

    pub(super) fn on_container_event(&mut self, event: &ContainerEvent) {
        if mem::take(&mut self.engine.stream_unreliable) {
            // The event stream delivers events again. List the containers once more to catch up on
            // the events it missed.
            self.engine.next_list_at = Some(self.cx.now());
        }
        self.handle_container_event(event);
    }

    /// Handles a hint that a container has changed: flags it for inspection and marks its workload
    /// as due.
    pub(super) fn handle_container_event(&mut self, event: &ContainerEvent) {
        let known = self.cx.workloads.container_owners().get(&event.id).or_else(|| {
            // The container's ID is not indexed until its create call returns, so fall back to the
            // workload UID in the event.
            self.cx.workloads.contains(&event.uid).then_some(&event.uid)
        });
        let Some(uid) = known.cloned() else { return };
        let activity_seq = self.cx.workloads.activity_seq();
        let Some(workload) = self.cx.workloads.get_mut(&uid) else { return };
        workload.observed.last_activity_seq = activity_seq;
        if event.action == ContainerAction::Started && workload.consume_own_start_event(&event.id) {
            return;
        }
        if workload.operation.in_flight.is_some()
            && !workload.observed.events_during_op.contains(&event.id)
        {
            workload.observed.events_during_op.push(event.id.clone());
        }
        let is_event_container = |i: &ContainerRecord| i.id.as_ref() == Some(&event.id);
        let matters = match event.action {
            ContainerAction::Died | ContainerAction::Removed => {
                !workload.cleanup.running_retired.is_empty()
            }
            // A retired container that starts running blocks the start of the workload's other
            // containers.
            ContainerAction::Started => true,
            ContainerAction::OutOfMemory | ContainerAction::Changed => false,
        };
        if matters && workload.record().retired.iter().any(is_event_container) {
            workload.retry_removals();
            return self.cx.workloads.mark(&uid);
        }
        let Some(slot) = workload.slot_of(&event.id) else { return };
        workload.operation.retry_at = None;
        if slot == Slot::Retired && event.action == ContainerAction::Removed {
            workload.pop_retired_if_idle();
            self.cx.workloads.forget_container(&event.id);
        } else {
            workload.mark_stale(slot);
        }
        self.cx.workloads.mark(&uid);
    }

    /// Sets a deadline by which the agent's own start of a container must appear on the event
    /// stream. A missed deadline marks the stream as unreliable.
    pub(super) fn expect_start_event(&mut self, uid: &Uid, id: &ContainerId) {
        let deadline = self.cx.deadline_in(limits::START_EVENT_MS);
        let stream_up = self.engine.stream_up;
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let already_received = mem::take(&mut workload.observed.start_event_received);
        workload.observed.start_expected =
            (stream_up && !already_received).then(|| (id.clone(), deadline));
    }

    pub(super) fn check_start_event_received(&mut self, uid: &Uid) {
        let now = self.cx.now();
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        let Some((_, deadline)) =
            workload.observed.start_expected.take_if(|(_, deadline)| *deadline <= now)
        else {
            return;
        };
        // An event stream that was opened after the start could not have reported it.
        let was_open = self.engine.stream_since + Millis(limits::START_EVENT_MS) <= deadline;
        if self.engine.stream_up && was_open && !self.engine.stream_unreliable {
            self.engine.stream_unreliable = true;
            let text = "a container start did not appear on the engine's event stream within 5 s, \
                     polling instead";
            self.cx.warn_condition(ConditionType::EventStreamDegraded, text.to_owned());
            self.engine.next_list_at = Some(now);
            self.cx.out.emit(Effect::ReopenStream);
        }
    }

    // --- container lists ---

    /// Requests a container list when one is due: once a minute, or every 5 s while the event
    /// stream is down or unreliable.
    pub(super) fn check_list_deadline(&mut self) {
        let due = self.engine.next_list_at.is_some_and(|at| at <= self.cx.now());
        if !due || self.engine.list_in_flight.is_some() {
            return;
        }
        self.engine.last_list_id += 1;
        let id = ListId(self.engine.last_list_id);
        self.engine.list_in_flight = Some((id, self.cx.workloads.activity_seq()));
        if !self.engine_identity.is_verified() {
            self.cx.out.emit(Effect::Identify);
        }
        self.cx.out.emit(Effect::List(id));
    }

    pub(super) fn next_list_time(&self, failed: bool) -> Option<BootInstant> {
        let must_poll = failed || !self.engine.stream_up || self.engine.stream_unreliable;
        let interval =
            if must_poll { self.cx.env.timing.retry } else { self.cx.env.timing.full_compare };
        Some(self.cx.now() + interval)
    }
}
