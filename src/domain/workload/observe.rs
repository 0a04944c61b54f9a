//! Stores what the engine last reported about a workload's containers, and updates the workload
//! with the results of inspects.

use crate::domain::ids::ContainerId;
use crate::domain::record::{
    Backoff, BootScopedInstant, ContainerRecord, Desired, NextStart, Run, RunHealth,
};
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, Observation, StaleMount,
};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// The last observed state of the workload's containers, and whether it may be outdated.
#[derive(Debug, Default)]
pub(super) struct ObservedState {
    /// The last observed state of each of the workload's containers, indexed by `Slot`.
    slots: [SlotState; 4],
    /// Containers in the last container list that have this workload's labels but are not in its
    /// record.
    pub(super) untracked: Vec<ContainerSummary>,
    /// Containers for which an event arrived while an operation was in flight. The operation's
    /// result may predate those events.
    pub(super) events_during_op: Vec<ContainerId>,
    /// Sequence number of the workload's last event, operation start or operation result. A
    /// container list requested before that is outdated for this workload.
    pub(super) last_activity_seq: u64,
    /// True if the workload's record has no container and the engine's last container list may
    /// predate an event for this workload. The workload then waits for the next list.
    pub(super) needs_relist: bool,
    /// True if the event stream was lost, so an exit discovered now happened while no events were
    /// received.
    pub(super) missed_events: bool,
    /// The container that this agent process last started or observed running, so that the cause of
    /// its exit is known.
    pub(super) last_seen_running: Option<ContainerId>,
    pub(super) start_expected: Option<ExpectedStart>,
    /// True if the engine's start event has already arrived for the container start that is in
    /// flight.
    pub(super) start_event_received: bool,
    /// The times of this agent process's last two requests to start the workload's container,
    /// newest first, in Unix milliseconds.
    pub(super) start_calls_ms: [u64; 2],
    /// The PID of a run of the current container, and the stale mount that the run has.
    pub(super) stale_mount: Option<Box<(u32, StaleMount)>>,
    /// Whether the current container is being removed outside the agent.
    external_removal: ExternalRemoval,
}

/// The last observed state of one of a workload's containers.
#[derive(Debug, Default)]
struct SlotState {
    observation: Observation,
    /// True if an event arrived since the container was last inspected. A stale observation is
    /// still shown in the status, but no decision is based on it.
    stale: bool,
}

/// Whether a workload's current container is being removed outside the agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum ExternalRemoval {
    /// The container is not being removed.
    #[default]
    None,
    /// An external removal of the container was first observed at this time.
    Since(BootInstant),
    /// A removal of the container outside the agent has taken so long that the agent no longer
    /// waits for it.
    Stuck,
}

/// A container start by the agent, which the engine must report on its event stream by a deadline.
#[derive(Debug)]
pub(super) struct ExpectedStart {
    pub(super) container: ContainerId,
    pub(super) deadline: BootInstant,
}

impl Workload {
    /// Returns the last observed state of the workload's current, next, previous or retired
    /// container, as `slot` selects.
    pub fn observation(&self, slot: Slot) -> &Observation {
        &self.observed.slots[slot as usize].observation
    }

    /// Returns the last observed details of one of the workload's containers, if the engine found
    /// it. `slot` says which container, such as the current one or its replacement.
    pub fn details(&self, slot: Slot) -> Option<&ContainerDetails> {
        self.observation(slot).details()
    }

    /// Returns true if the given container of the workload was last observed in `state`. `slot`
    /// says which container, such as the current one or its replacement.
    pub fn is_in_state(&self, slot: Slot, state: &ContainerState) -> bool {
        self.details(slot).is_some_and(|details| details.state == *state)
    }

    /// Returns true if the engine reported that the given container of the workload does not exist.
    /// `slot` says which container, such as the current one or its replacement.
    pub fn is_absent(&self, slot: Slot) -> bool {
        *self.observation(slot) == Observation::Absent
    }

    /// Returns true if the given container of the workload may have a live process, including when
    /// its state is unknown. `slot` says which container, such as the current one or its
    /// replacement.
    pub fn may_be_running(&self, slot: Slot) -> bool {
        match self.observation(slot) {
            Observation::Unknown => self.container(slot).is_some(),
            Observation::Absent => false,
            Observation::Present(details) => details.state.is_live(),
        }
    }

    /// Returns true if the given container of the workload must be inspected before any decision
    /// about it is made. `slot` says which container, such as the current one or its replacement.
    pub fn needs_inspect(&self, slot: Slot) -> bool {
        let is_outdated = self.is_stale(slot) || *self.observation(slot) == Observation::Unknown;
        is_outdated && self.container(slot).is_some()
    }

    pub(super) fn is_stale(&self, slot: Slot) -> bool {
        self.observed.slots[slot as usize].stale
    }

    /// Marks the observed state of one of the workload's containers as outdated, so that it is
    /// inspected again. `slot` says which container, such as the current one or its replacement.
    pub fn mark_stale(&mut self, slot: Slot) {
        self.observed.slots[slot as usize].stale = true;
    }

    /// Replaces the observed state of one of the workload's containers, and returns the old state.
    /// `slot` says which container, such as the current one or its replacement.
    pub(super) fn set_observation(&mut self, slot: Slot, observation: Observation) -> Observation {
        let state = SlotState { observation, stale: false };
        std::mem::replace(&mut self.observed.slots[slot as usize], state).observation
    }

    /// Clears and returns the observed state of the workload's current, next, previous or retired
    /// container, as `slot` selects. Returns `Unknown` if that state was outdated.
    pub(super) fn take_observation(&mut self, slot: Slot) -> Observation {
        let SlotState { observation, stale } =
            std::mem::take(&mut self.observed.slots[slot as usize]);
        if stale { Observation::Unknown } else { observation }
    }

    /// Returns true if a removal of the current container outside the agent seems to hang.
    pub fn is_external_removal_stuck(&self) -> bool {
        self.observed.external_removal == ExternalRemoval::Stuck
    }

    /// Handles an inspect that found one of the workload's containers. If the engine's events were
    /// missed, the container may have exited because the engine went down. `slot` says which
    /// container, such as the current one or its replacement.
    pub fn on_container_found(
        &mut self,
        slot: Slot,
        details: ContainerDetails,
        missed_events: bool,
        context: Context,
    ) {
        self.observed.missed_events |= missed_events && slot.may_run();
        self.observe(slot, details, context);
        self.promote_if_created();
    }

    /// Updates the workload with the result of inspecting one of its containers. `slot` says which
    /// container, such as the current one or its replacement.
    pub(super) fn observe(&mut self, slot: Slot, mut details: ContainerDetails, context: Context) {
        use ContainerState::{Damaged, Dead, Exited, ProcessLost, Removing, Running, Stopping};
        if details.state == Damaged {
            // The engine cannot report a damaged container's start time and image. Use the recorded
            // ones, to recognize an exit that was already handled and to recreate the container.
            let run = self.container(slot).and_then(|container| container.run.as_ref());
            details.started_at_ns = run.map_or(0, |run| run.started_at_ns);
            details.image_id = run.map(|run| run.image_id.clone()).unwrap_or_default();
        }
        self.add_probe_result(slot, &mut details, context);
        self.operation.reset_retries();
        self.record_id(slot, &details);
        self.record_anonymous_volumes(&details);
        let state = details.state.clone();
        let ran = details.started_at_ns != 0;
        let health = self.known_health(slot, &details);
        if slot.may_run() && ran {
            self.record_run(slot, &details, context);
        }
        if state == Running && slot.may_run() {
            // The container is running, so its next exit cannot stem from an earlier gap in the
            // event stream or from a previous boot, regardless of who started it.
            self.observed.missed_events = false;
            self.record_boot(context);
            self.restart.may_be_damaged = false;
            self.observed.last_seen_running = Some(details.id.clone());
        }
        if matches!(state, Removing | Stopping) {
            let interval = Millis(limits::TRANSITIONAL_STATE_POLL_INTERVAL_MS);
            self.postpone_until(context.now.instant + interval);
        }
        // Drop the labels to save memory. Keep them if they name the containers whose namespaces
        // this one joined, which `joined_owners` reads.
        details.labels.take_if(|labels| labels.namespace_owners.is_empty());
        self.set_observation(slot, Observation::Present(Box::new(details)));
        match slot {
            Slot::Current => {
                self.record_health_change(health, context);
                self.track_external_removal(&state, context);
                match state {
                    Exited | Dead | Damaged | ProcessLost if ran => self.classify_exit(context),
                    Running if self.is_verifying_rollout() && self.is_stable(context) => {
                        self.mark_stable()
                    }
                    _ => {}
                }
            }
            Slot::Next => self.evaluate_next(context),
            Slot::Retired if !state.is_live() => self.mark_retired_not_running(),
            Slot::Previous if !state.is_live() => self.stop.previous_deadline = None,
            Slot::Retired | Slot::Previous => {}
        }
        self.update_observed_generation();
    }

    /// Records the ID of a container that was inspected by name, which confirms its create.
    fn record_id(&mut self, slot: Slot, details: &ContainerDetails) {
        let is_new = |known: &ContainerRecord| known.id.as_ref() != Some(&details.id);
        if self.container_or_revision(slot).is_some_and(is_new)
            && let Some(container) = self.edit_container(slot)
        {
            container.id = Some(details.id.clone());
            let name = container.name.clone();
            // A partially created container, such as a pod sandbox without its container, does not
            // confirm the create. The engine may still create the missing part, even after the
            // agent has removed the rest.
            if !(details.is_partially_created() && self.names.unconfirmed_creates.contains(&name)) {
                self.confirm_create(slot, name);
            }
        } else if slot == Slot::Next && !details.is_partially_created() {
            // The container create was repeated under the same name, so its crash-recovery journal
            // entry can be resolved.
            self.names.resolved.extend(self.record.next.as_ref().map(|next| next.name.clone()));
        }
    }

    /// Records one execution of a container, from start to exit, identified by container ID and
    /// start time. Each execution is counted when the agent first observes it, even if it has
    /// already ended.
    fn record_run(&mut self, slot: Slot, details: &ContainerDetails, context: Context) {
        let since = BootScopedInstant::after(Millis(0), context);
        let Some(container) = self.container_or_revision(slot) else { return };
        let known = container.run.as_ref().filter(|run| run.started_at_ns == details.started_at_ns);
        let health = known.and_then(|run| run.health.as_ref());
        let stable = self.stable_period(context);
        let run = Run {
            started_at_ns: details.started_at_ns,
            since: known.map_or(since, |run| run.since.clone()),
            since_ms: known.map_or(context.now.wall_ms, |run| run.since_ms),
            pid: details.pid,
            ip: details.ip.clone(),
            ports: details.ports.clone(),
            image_id: details.image_id.clone(),
            stop_signal: details.stop_signal.clone(),
            health: RunHealth::after_inspect(health, details, context.now.instant, stable),
            post_start: known.and_then(|run| run.post_start.clone()),
        };
        if known == Some(&run) {
            return;
        }
        let is_new = known.is_none();
        let Some(container) = self.edit_container(slot) else { return };
        // Some engines forget resource limits that were changed in place when a container starts,
        // regardless of who started it.
        if is_new && container.resources.resized {
            container.resources.unconfirmed.get_or_insert_default();
        }
        container.run = Some(run);
        let hash = container.spec_hash.clone();
        if hash == self.desired_hash && !details.image_id.is_empty() {
            self.record.edit().revision.image_id = Some(details.image_id.clone());
        }
        if is_new {
            if slot == Slot::Current && self.record.runs.next_start == NextStart::Restart {
                self.count_restart(context);
            }
            self.rollout.stopped_until_pulled = false;
            self.on_cron_run_started(context);
            self.record.edit().runs.next_start = NextStart::Fresh;
            self.record.edit().backoff =
                Backoff { exponent: self.record.backoff.exponent, ..Backoff::default() };
            self.blocked_on = None;
        }
    }

    /// Updates the workload after an inspect found that one of its containers does not exist.
    /// `slot` says which container, such as the current one or its replacement.
    pub fn observe_absent(&mut self, slot: Slot, context: Context) {
        self.operation.reset_retries();
        match slot {
            // The container name was reserved, but the container was never created or is gone, so
            // the name can be released.
            Slot::Next => {
                self.set_observation(slot, Observation::Absent);
                self.release_reserved_name();
            }
            Slot::Retired => self.pop_retired(),
            Slot::Previous => self.on_previous_vanished(),
            Slot::Current => {
                if self.record.desired == Desired::Running {
                    let is_verifying = self.is_verifying_rollout();
                    self.classify_vanished(context);
                    if is_verifying && !self.is_verifying_rollout() {
                        // The update was rolled back, so the previous container is already the
                        // current one.
                        return;
                    }
                } else if context.engine.recreate_on_restart || self.keeps_old_revision() {
                    self.set_observation(slot, Observation::Absent);
                    self.retire_for_restart(context);
                    self.clear_stop();
                } else {
                    self.record.edit().current = None;
                    self.clear_stop();
                }
                self.set_observation(slot, Observation::Absent);
            }
        }
    }

    /// Tracks a removal of the workload's current container that the agent did not request. Engines
    /// sometimes never finish a removal, so after a timeout the agent stops waiting and handles the
    /// container's last exit as usual.
    fn track_external_removal(&mut self, state: &ContainerState, context: Context) {
        let now = context.now.instant;
        self.observed.external_removal = match (state, self.observed.external_removal) {
            (ContainerState::Removing, ExternalRemoval::None) => ExternalRemoval::Since(now),
            (ContainerState::Removing, ExternalRemoval::Since(at))
                if now.since(at) >= Millis(limits::EXTERNAL_REMOVAL_TIMEOUT_MS) =>
            {
                ExternalRemoval::Stuck
            }
            (ContainerState::Removing, removal) => removal,
            _ => ExternalRemoval::None,
        };
        // A container that never ran has no exit to handle.
        let ran = self.details(Slot::Current).is_some_and(|details| details.started_at_ns != 0);
        if ran && self.is_external_removal_stuck() {
            self.classify_exit(context);
        }
    }
}
