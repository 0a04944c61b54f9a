//! Compares a workload with its entries in the engine's container list, and flags the containers
//! that must be inspected.

use crate::domain::message::Message;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, Health, HealthResult,
};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// The result of comparing a workload with its entries in the engine's container list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// The engine's container list says nothing new about the workload.
    Same,
    /// The engine's container list shows a change, so the reconciler must plan the workload's next
    /// action again.
    Changed,
    /// The engine's container list has containers with the workload's labels that are not in its
    /// persisted record.
    Untracked,
}

impl Workload {
    /// Returns true if the workload cannot act before it has been compared with a newer container
    /// list from the engine.
    pub fn needs_relist(&self) -> bool {
        self.observed.needs_relist
    }

    /// Compares the workload with its entries in the engine's container list. `sent_at` is the
    /// sequence number of the last event or operation before the list was requested, and shows
    /// whether the list is outdated. `missed_events` is true if the list is the first after an
    /// engine outage.
    pub fn compare(
        &mut self,
        summaries: &[&ContainerSummary],
        sent_at: u64,
        missed_events: bool,
        context: Context,
    ) -> Comparison {
        if self.is_engine_lost() {
            // The workload's containers are on an engine that was replaced, so the new engine's
            // container list says nothing about them.
            return Comparison::Same;
        }
        let is_running = summaries.iter().any(|summary| summary.state == ContainerState::Running);
        if missed_events && !is_running && self.is_admitted() {
            // The engine's outage may have stopped the workload's dependencies, so a start that was
            // allowed before the outage must wait for them again.
            self.dependencies.revoke_admission();
        }
        if self.observed.last_activity_seq > sent_at || self.is_busy() {
            self.observed.missed_events |= missed_events;
            if missed_events && !is_running && self.may_be_running(Slot::Current) {
                // No event reports an exit during the outage, and the call in flight may concern
                // another container. Dependents must not take this one for running.
                self.mark_stale(Slot::Current);
            }
            self.on_outdated_list(summaries);
            return Comparison::Changed;
        }
        let mut changed = std::mem::take(&mut self.observed.needs_relist);
        for slot in Slot::ALL {
            let Some(container) = self.container(slot) else { continue };
            let summary = summaries.iter().copied().find(|summary| container.matches(summary));
            changed |= self.compare_slot(slot, summary, missed_events, context);
        }
        let untracked = summaries.iter().filter(|summary| !self.is_tracked(summary));
        self.observed.untracked = untracked.copied().cloned().collect();
        if !self.observed.untracked.is_empty() {
            Comparison::Untracked
        } else if changed {
            Comparison::Changed
        } else {
            Comparison::Same
        }
    }

    /// Handles a container list from the engine that may be outdated, by inspecting the workload's
    /// containers instead. If the workload may have a container that is missing from its record,
    /// the agent starts nothing until it has a newer list.
    fn on_outdated_list(&mut self, summaries: &[&ContainerSummary]) {
        let has_untracked = summaries.iter().any(|summary| !self.is_tracked(summary));
        let has_created = self.record.containers().any(|container| container.id.is_some());
        self.observed.needs_relist = !self.is_busy() && (has_untracked || !has_created);
        for slot in Slot::IN_USE {
            if !self.is_busy() && self.container(slot).is_some() {
                self.mark_stale(slot);
            }
        }
    }

    fn is_tracked(&self, summary: &ContainerSummary) -> bool {
        self.record.containers().any(|container| container.matches(summary))
    }

    /// Compares one of the workload's containers with its entry in the engine's container list.
    /// Returns true if the workload's next action has to be planned again. `slot` says which
    /// container, such as the current one or its replacement.
    fn compare_slot(
        &mut self,
        slot: Slot,
        summary: Option<&ContainerSummary>,
        missed_events: bool,
        context: Context,
    ) -> bool {
        let is_running = summary.is_some_and(|summary| summary.state == ContainerState::Running);
        if self.is_stale(slot) {
            // The container may have run since it was last inspected, for example if a start timed
            // out, so the engine's outage may have stopped it even if its state looks unchanged.
            self.observed.missed_events |= missed_events && !is_running && slot.may_run();
        }
        let seen = self.details(slot).map(|details| &details.state);
        match (seen, summary) {
            (_, None) if self.is_absent(slot) => return false,
            // The container's process is known to be gone, so ignore that the engine still lists it
            // as running. A real restart would show on the event stream.
            (Some(ContainerState::ProcessLost), Some(listed)) if listed.state.claims_process() => {
                return false;
            }
            // The engine's container list does not show that a container is damaged.
            (Some(ContainerState::Damaged), Some(listed)) if !listed.state.is_live() => {
                return false;
            }
            (Some(ContainerState::Running), Some(listed))
                if is_running && self.was_restarted(slot, listed, context) => {}
            (Some(ContainerState::Running), Some(listed)) if is_running => {
                return self.inspect_if_health_differs(slot, listed, context);
            }
            (Some(seen), Some(listed)) if *seen == listed.state => return false,
            // The container's exit was already observed, and it has only moved from one non-running
            // state to another since.
            (Some(seen), Some(_)) if *seen != ContainerState::Running && !is_running => {}
            (None, Some(listed)) if is_running && slot == Slot::Current => {
                if !self.was_restarted(slot, listed, context)
                    && self.trust_recorded_run(listed, context)
                {
                    return true;
                }
            }
            // Missing from the engine's container list does not prove that a container is gone,
            // because unreadable entries are omitted. Only an inspect is authoritative.
            _ => self.observed.missed_events |= missed_events && !is_running && slot.may_run(),
        }
        self.mark_stale(slot);
        true
    }

    /// Returns true if the uptime in the engine's container list is too short for the recorded run,
    /// so the container was restarted outside the agent.
    fn was_restarted(&self, slot: Slot, listed: &ContainerSummary, context: Context) -> bool {
        let run = self.container(slot).and_then(|container| container.run.as_ref());
        run.filter(|_| slot.may_run()).zip(listed.max_uptime).is_some_and(|(run, max_uptime)| {
            let uptime_ms = context.now.wall_ms.saturating_sub(run.started_at_ns / 1_000_000);
            uptime_ms > max_uptime.0 + limits::LIST_LATENCY_MS
        })
    }

    /// Assumes that the workload's current container is still running as recorded, so that a
    /// restarted agent need not inspect unchanged containers. Returns false if the container was
    /// seen to exit, was started in another boot, or belongs to an update that is still being
    /// verified.
    fn trust_recorded_run(&mut self, listed: &ContainerSummary, context: Context) -> bool {
        let run = self.container(Slot::Current).and_then(|current| current.run.as_ref());
        let run = run.filter(|run| run.since.boot == *context.boot && run.pid != 0);
        let Some(run) = run.filter(|_| !self.is_verifying_rollout()).cloned() else { return false };
        let health = run
            .health
            .map(|known| HealthResult { health: known.health, last_failure: Message::default() });
        let details = ContainerDetails {
            labels: Some(Box::new(listed.labels.clone())),
            started_at_ns: run.started_at_ns,
            pid: run.pid,
            ip: run.ip,
            ports: run.ports,
            image_id: run.image_id,
            stop_signal: run.stop_signal,
            health,
            ..ContainerDetails::new(listed.id.clone(), ContainerState::Running)
        };
        self.observe(Slot::Current, details, context);
        self.inspect_if_health_differs(Slot::Current, listed, context);
        true
    }

    /// Flags the container for inspection if the engine's container list shows a different health
    /// than was last observed, and returns true if so. A health event was then lost, or arrived
    /// while no agent ran.
    fn inspect_if_health_differs(
        &mut self,
        slot: Slot,
        listed: &ContainerSummary,
        context: Context,
    ) -> bool {
        if self.is_probed(slot, context) {
            // The agent runs the container's health check itself, so the engine's container list
            // says nothing about its health.
            return false;
        }
        let known = self.details(slot).and_then(|details| details.health.as_ref());
        // An unhealthy state restored from the store lacks the health probe's output, so treat the
        // health as unknown to fetch the output again.
        let known = known
            .filter(|known| known.health != Health::Unhealthy || !known.last_failure.is_empty());
        let differs = known.map(|known| known.health) != listed.health && slot.may_run();
        if differs {
            self.mark_stale(slot);
        }
        differs
    }
}
