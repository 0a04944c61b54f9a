//! Handles the engine's event stream and schedules container lists. Container events are hints that
//! a workload needs inspecting, and the state of the stream shows whether the engine is reachable.

use std::mem;

use super::EngineMonitor;
use crate::domain::ids::{ListId, Uid};
use crate::domain::protocol::{ContainerAction, ContainerEvent, Effect};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineInfo, ProbeResult};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{EventOutcome, Workload};
use crate::limits;

impl EngineMonitor {
    pub fn on_stream_up(&mut self, cx: &mut Cx, info: EngineInfo) {
        self.identity.invalidate();
        self.stream_up = true;
        self.outage_suspected = false;
        if info.started_at != self.info.started_at {
            self.restarted_at = info.started_at;
            // With socket activation, the engine can restart without ever being unreachable.
            if info.started_at.and(self.info.started_at).is_some()
                && !info.capabilities.live_restore
            {
                cx.workloads.iter_mut().for_each(Workload::recheck_dependencies);
            }
        }
        self.may_have_restarted |= self.restarted_at.is_some() || info.started_at.is_none();
        self.stream_since = cx.now();
        // The engine's capabilities were unknown while it was unreachable. If it has live restore,
        // which keeps containers running without the daemon, the outage did not stop any container.
        self.missed_events &= !info.capabilities.live_restore;
        self.identity.set_reported_kind(&info.name);
        cx.env.capabilities = info.capabilities;
        self.info = info;
        // Only a container list can show what happened before the event stream was opened.
        self.next_list_at = Some(cx.now());
        self.list_in_flight = None;
        // A container whose process had disappeared may have been restarted while the event stream
        // was down. A container list cannot show that, because it says `running` either way.
        cx.workloads.mark_if(Workload::recheck_lost_processes);
    }

    pub fn on_stream_down(&mut self, cx: &mut Cx, error: &EngineError) {
        let is_unreachable =
            matches!(error.kind, EngineErrorKind::Unreachable | EngineErrorKind::Timeout);
        // An engine without live restore may have stopped its containers while it was unreachable,
        // so blame their exits on the outage. Do not do so if only the event stream was lost, or
        // each reconnect would rerun finished jobs.
        self.missed_events |= is_unreachable && !self.info.capabilities.live_restore;
        self.stream_up = false;
        self.outage_suspected = false;
        // Discard the container list in flight, because it cannot show what happened after the
        // stream was lost.
        self.list_in_flight = None;
        if is_unreachable {
            self.set_unreachable(cx, error);
            // No polling is needed, because the event watcher's reconnect attempts detect when the
            // engine is back.
            self.next_list_at = None;
        } else {
            let text = format!("the engine's event stream is down, polling instead: {error}");
            cx.warn_condition(ConditionType::EventStreamDegraded, text);
            if self.identity.verified {
                self.schedule_relist(cx);
            } else {
                self.next_list_at = Some(cx.now());
            }
        }
    }

    pub fn on_stream_lost(&mut self) {
        // Only losing an open event stream suggests that the engine may have been replaced. A
        // failed attempt to open one says nothing new.
        if self.stream_up {
            self.outage_suspected = true;
            self.identity.invalidate();
            self.list_in_flight = None;
        }
    }

    /// Marks the engine as unreachable. Logs once, and not again until it has reconnected.
    pub(super) fn set_unreachable(&mut self, cx: &mut Cx, error: &EngineError) {
        if self.up || !self.listed && self.error != error.message {
            let retry = cx.env.timing.retry;
            let text = format!("container engine is unreachable, retrying every {retry}: {error}");
            cx.out.warn(text);
        }
        // A daemon that is shutting down can still answer the ping that follows the end of its
        // event stream. A later call that cannot reach it is then the only sign of the outage.
        self.missed_events |= !self.stream_up
            && error.kind == EngineErrorKind::Unreachable
            && !self.info.capabilities.live_restore;
        self.identity.invalidate();
        self.up = false;
        self.error.clone_from(&error.message);
        self.unreachable_since.get_or_insert(cx.now());
    }

    pub(super) fn set_connected(&mut self, cx: &mut Cx) {
        let may_have_restarted = mem::take(&mut self.may_have_restarted);
        if self.up {
            return;
        }
        let EngineInfo { name, version, api_version, .. } = &self.info;
        cx.out.info(format!("connected to container engine {name} {version} (API {api_version})"));
        self.up = true;
        self.error.clear();
        let noticed_at = self.unreachable_since.take().unwrap_or(cx.now());
        // The engine is back, so cancel the retry delays that its outage caused.
        let context = cx.env.context();
        for workload in cx.workloads.iter_mut() {
            workload.on_engine_connected();
            // A call that timed out also makes the engine count as unreachable. An update that
            // needs a restart of the engine must keep waiting for one.
            if may_have_restarted {
                workload.on_engine_restarted();
            }
            workload.retry_update_after_outage(noticed_at, context);
        }
        cx.workloads.mark_all();
    }

    pub fn on_container_event(&mut self, cx: &mut Cx, event: &ContainerEvent) {
        if mem::take(&mut self.stream_unreliable) {
            // The event stream delivers events again. List the containers once more to catch up on
            // the events it missed.
            self.next_list_at = Some(cx.now());
        }
        handle_container_event(cx, event);
    }

    /// Returns the deadline by which a container start made at `now` must appear on the engine's
    /// event stream, or `None` if the stream is down. A missed deadline marks the stream as
    /// unreliable.
    pub fn start_event_deadline(&self, now: BootInstant) -> Option<BootInstant> {
        self.stream_up.then(|| now + Millis(limits::START_EVENT_MS))
    }

    pub fn check_start_event_received(&mut self, cx: &mut Cx, uid: &Uid) {
        let now = cx.now();
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        let Some(deadline) = workload.take_missed_start_event(now) else { return };
        // An event stream that was opened after the container started could not have reported that
        // start.
        let was_open = self.stream_since + Millis(limits::START_EVENT_MS) <= deadline;
        if self.stream_up && was_open && !self.stream_unreliable {
            self.stream_unreliable = true;
            let text = format!(
                "a container start did not appear on the engine's event stream within {}, polling \
                 instead",
                Millis(limits::START_EVENT_MS)
            );
            cx.warn_condition(ConditionType::EventStreamDegraded, text);
            self.next_list_at = Some(now);
            cx.out.emit(Effect::ReopenStream);
        }
    }

    /// Requests a list of the engine's containers once a minute, or every 5 s while the engine's
    /// event stream is down or unreliable.
    pub fn check_list_deadline(&mut self, cx: &mut Cx) {
        let due = self.next_list_at.is_some_and(|at| at <= cx.now());
        if !due || self.list_in_flight.is_some() {
            return;
        }
        self.last_list_id += 1;
        let id = ListId(self.last_list_id);
        self.list_in_flight = Some((id, cx.workloads.activity_seq()));
        if !self.identity.verified {
            cx.out.emit(Effect::Identify);
        }
        cx.out.emit(Effect::List(id));
    }

    /// Schedules a request for the engine's container list in 5 s, unless one is already scheduled
    /// earlier.
    pub fn schedule_relist(&mut self, cx: &Cx) {
        let soon = cx.retry_at();
        self.next_list_at = Some(self.next_list_at.map_or(soon, |at| at.min(soon)));
    }

    /// Requests a new container list now, unless the engine is unreachable.
    pub fn relist_if_up(&mut self, cx: &Cx) {
        if self.up {
            self.list_in_flight = None;
            self.next_list_at = Some(cx.now());
        }
    }
}

/// Handles an engine event for a container: flags the container for inspection and queues its
/// workload for reconciliation.
pub(crate) fn handle_container_event(cx: &mut Cx, event: &ContainerEvent) {
    // The container's ID is not indexed until its create call returns, so fall back to the workload
    // UID in the event.
    let uid = cx.workloads.container_owners().get(&event.id).unwrap_or(&event.uid).clone();
    let activity_seq = cx.workloads.activity_seq();
    let Some(workload) = cx.workloads.get_mut(&uid) else { return };
    match workload.on_container_event(event, activity_seq) {
        EventOutcome::Ignored => return,
        EventOutcome::Changed => {}
        EventOutcome::Removed => cx.workloads.forget_container(&event.id),
    }
    cx.workloads.mark(&uid);
}

/// Handles the result of a health check that the agent ran because the engine does not. Like a
/// health event from the engine, it is only a hint and triggers an inspect.
pub(crate) fn handle_probe_result(cx: &mut Cx, uid: Uid, result: ProbeResult) {
    let Some(workload) = cx.workloads.get_mut(&uid) else { return };
    let id = result.container.clone();
    if workload.on_probe_result(result, cx.env.context()) {
        handle_container_event(cx, &ContainerEvent { id, uid, action: ContainerAction::Changed });
    }
}
