//! Invariants on the agent's container operations, checked against the real state of the simulated
//! engine.

use std::sync::Arc;

use bargee::domain::ids::{ContainerId, OperationId, Uid};
use bargee::domain::protocol::{Effect, Operation, OperationKind, Signal};
use bargee::domain::record::{ContainerRecord, Desired, Entry, MemberChange, WorkloadRecord};
use bargee::domain::runtime::{ContainerState, Health};
use bargee::domain::spec::OnUpdateFailure;
use bargee::domain::spec::hash::{spec_hash, without_generation};
use bargee::domain::status::State;
use bargee::testkit::FakeContainer;

use crate::agent::STORE_ID;
use crate::world::{ExitCause, World};

type CheckResult = Option<(&'static str, String)>;

/// The maximum age, in milliseconds, of a container list that the agent may still be acting on.
const MAX_LIST_AGE_MS: u64 = 5_000;

/// Returns true if the container has valid owner labels from this agent's store.
pub fn is_ours(container: &FakeContainer) -> bool {
    container.owner().is_some()
        && container.labels.as_ref().is_some_and(|labels| labels.store.as_str() == STORE_ID)
}

/// Returns true if the last exit in the workload's record belongs to the container `id`.
fn records_exit_of(record: &WorkloadRecord, id: &ContainerId) -> bool {
    record.runs.last_exit.as_ref().is_some_and(|exit| exit.container.as_ref() == Some(id))
}

impl World {
    /// Reports a violation if container `id` runs at the same time as another container of the same
    /// workload or key.
    ///
    /// The agent is not at fault if one of them was started externally, or by a call that the
    /// engine executed after the agent had received an error for it or had died. By then the agent
    /// may have inspected the container, found it stopped, and moved on. A lost response or a slow
    /// call is no excuse, because the agent must inspect before it continues.
    ///
    /// Containers that appear in no record and were omitted from a container list are also exempt,
    /// because the agent cannot know about them.
    pub fn find_running_duplicate(&self, id: &ContainerId) -> CheckResult {
        let container =
            self.engine.model.find(id.as_str()).filter(|container| is_ours(container))?;
        let labels = container.labels.as_ref()?;
        let started_by_agent = |container: &FakeContainer| {
            self.engine.runs.get(&container.id).is_some_and(|run| run.started_by_agent)
        };
        if !started_by_agent(container) {
            return None;
        }
        let mut others = self.engine.model.all().filter(|other| {
            let same = other.labels.as_ref();
            let same = same.is_some_and(|o| o.uid == labels.uid || o.key == labels.key);
            same && other.id != *id && other.is_live() && is_ours(other)
        });
        let duplicate =
            others.find(|other| started_by_agent(other) && !self.is_hidden_from_agent(other))?;
        Some((
            "duplicates",
            format!("{} was started while {} is running", container.name, duplicate.name),
        ))
    }

    /// Returns true if the agent cannot know about the container: the store was failing when it was
    /// created, and the engine has omitted it from a container list. The agent may then have
    /// created a replacement.
    fn is_hidden_from_agent(&self, container: &FakeContainer) -> bool {
        let record = container.owner().and_then(|uid| self.store.durable.records.get(uid));
        let recorded = record.is_some_and(|record| {
            let mut known =
                record.current.iter().chain(record.next.as_deref()).chain(&record.retired);
            known.any(|instance| instance.name.as_str() == container.name)
        });
        !recorded && self.engine.omitted_from_list.contains(&container.id)
    }

    /// Returns the workload's acknowledged desired state, or `None` if it is uncertain. No API
    /// client gets a response for a cluster workload, so its desired state counts as acknowledged
    /// once it is both in the local database and in the published status.
    fn acknowledged_desired(&self, uid: &Uid) -> Option<Desired> {
        self.checkers.durability.desired(uid).or_else(|| {
            let status = self.agent.as_ref()?.statuses.get(uid)?;
            let stored = self.store.durable.records.get(uid)?.desired;
            (status.instance.is_some() && status.desired == stored).then_some(stored)
        })
    }

    /// Reports a violation if the agent starts a container although the acknowledged desired state
    /// of its workload is not `Running`.
    pub fn check_start_is_desired(&self, id: &ContainerId) -> CheckResult {
        let container = self.engine.model.find(id.as_str())?;
        let desired = self.acknowledged_desired(container.owner()?)?;
        (desired != Desired::Running).then(|| {
            (
                "desired",
                format!("{} was started although its desired state is {desired:?}", container.name),
            )
        })
    }

    /// Reports a violation if the agent removes a working container before a replacement has become
    /// stable. A container is working if it was stable and is still running or was stopped only by
    /// the agent. One that lost its network does not count, because it has to be recreated.
    ///
    /// If two containers are running, or were when they were listed, and one of them was started
    /// externally, the agent may remove either.
    ///
    /// If the agent may recreate an exited container instead of restarting it, only its manifest
    /// has to be kept; [`World::check_rollback_manifest_kept`] checks that.
    pub fn check_removal_is_safe(&self, target: &str) -> CheckResult {
        let container = self.engine.model.find(target)?;
        let is_running = self.engine.runs.get(&container.id).is_some_and(|run| run.exit.is_none());
        let applies = !self.engine.may_recreate(&container.id) || is_running;
        if applies { self.find_premature_removal(target) } else { None }
    }

    /// Reports a violation if the agent removes a working container that it may recreate, without
    /// storing the manifest needed for that.
    pub fn check_rollback_manifest_kept(&self, op: &OperationKind) -> CheckResult {
        let OperationKind::Remove(target) = op else { return None };
        let target = target.as_str();
        let container = self.engine.model.find(target)?;
        if !self.engine.may_recreate(&container.id) {
            return None;
        }
        let violation = self.find_premature_removal(target)?;
        let (uid, labels) = (container.owner()?, container.labels.as_ref()?);
        let record = self.store.durable.records.get(uid)?;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let kept =
            record.current.iter().chain(previous).chain(record.next.as_deref()).any(|instance| {
                let from = instance.manifest.as_ref().unwrap_or(&record.manifest);
                instance.spec_hash == labels.spec_hash
                    && spec_hash(from).as_str() == without_generation(&labels.spec_hash)
            });
        let is_current_manifest =
            record.current.is_none() && record.desired_hash() == labels.spec_hash;
        (!kept && !is_current_manifest).then_some(violation)
    }

    /// Records the containers whose history the agent cannot know:
    ///
    /// - those that an earlier agent process was still creating or removing
    /// - those created while the store was failing
    /// - those that reappeared when the engine's original data root directory was restored
    ///
    /// If `trust_records` is false, records every container. Pass false if the agent was not
    /// waiting for that directory to return.
    pub fn mark_unknown_history(&mut self, trust_records: bool) {
        let entries = self.store.durable.entries.values();
        let in_flight = entries.filter_map(|entry| entry.intent.container_name());
        let is_known =
            |container: &&FakeContainer| trust_records && self.store.is_known(&container.name);
        let unknown = self.engine.model.all().filter(|container| !is_known(container));
        let names = in_flight
            .map(ToString::to_string)
            .chain(unknown.map(|container| container.name.clone()));
        self.checkers.unknown_history.extend(names);
    }

    fn find_premature_removal(&self, target: &str) -> CheckResult {
        let container = self.engine.model.find(target).filter(|container| is_ours(container))?;
        let uid = container.owner()?;
        if self.acknowledged_desired(uid)? != Desired::Running {
            return None;
        }
        let run = self.engine.runs.get(&container.id)?;
        let works = match run.exit {
            // As far as the agent can tell, a paused container is not working.
            None => container.state != ContainerState::Paused,
            Some((cause, ..)) => {
                cause == ExitCause::Signal && !self.engine.missing_network.contains(&container.id)
            }
        };
        // With `onFailure: keep`, a replacement that has run stays even if it fails.
        let manifest = self.store.durable.records.get(uid).map(|record| &record.manifest);
        let is_kept = manifest.is_some_and(|it| it.spec.update.on_failure == OnUpdateFailure::Keep);
        let replacement_is_stable = self.engine.runs.iter().any(|(id, other)| {
            let is_later = *id != container.id && other.started_at >= run.started_at;
            is_later
                && self.engine.owners.get(id) == Some(uid)
                && (is_kept || other.is_stable_at(self.now))
        });
        let is_duplicate =
            |other: &FakeContainer| other.owner() == Some(uid) && other.id != container.id;
        let started_externally = |m: &FakeContainer| {
            let run = self.engine.runs.get(&m.id);
            let entry_was_dropped = self.checkers.dropped_entries.contains(&m.name);
            entry_was_dropped
                || m.name.contains("-by-hand-")
                || run.is_none_or(|run| !run.started_by_agent)
        };
        let until = run.exit.map_or(self.now, |(_, at, _)| at);
        let ran_recently = |m: &FakeContainer| {
            let run = self.engine.runs.get(&m.id);
            let is_fresh = |(_, at, _)| until < at + MAX_LIST_AGE_MS;
            m.is_live()
                || run.is_some_and(|run| run.exit_undetected || run.exit.is_some_and(is_fresh))
        };
        let replaced = replacement_is_stable
            || self
                .engine
                .model
                .all()
                .any(|m| is_duplicate(m) && ran_recently(m) && started_externally(m));
        // The agent may remove a working container that was hidden from it. If the engine omitted
        // the container from a list, the agent may have created a duplicate and kept that instead.
        // If the container was in no stored workload record, the agent cannot know how long it had
        // been running.
        let has_unknown_history = self.checkers.unknown_history.contains(&container.name);
        let was_hidden =
            has_unknown_history || self.engine.omitted_from_list.contains(&container.id);
        if was_hidden
            || !works
            || run.was_paused
            || run.may_return_port
            || run.may_fail_with_release
            || !run.started_by_agent
            || !run.was_observed_stable(self.now)
            || replaced
        {
            return None;
        }
        Some((
            "working",
            format!("{} was working and was removed without a stable replacement", container.name),
        ))
    }

    /// Records when the agent's workload status first shows a container as running and healthy, and
    /// when the agent asks to stop it.
    pub fn track_run(&mut self, effect: &Effect) {
        // A member that a release adds again may still have its stopped container.
        if let Effect::Publish(_, Some(status)) = effect
            && let Some(record) = self.store.durable.records.get(&status.uid)
            && record.release.as_ref().is_some_and(|member| member.change == MemberChange::Added)
        {
            for id in record.containers().filter_map(|container| container.id.as_ref()) {
                if let Some(run) = self.engine.runs.get_mut(id) {
                    run.may_fail_with_release = true;
                }
            }
        }
        match effect {
            Effect::Publish(_, Some(status)) if status.state == State::RunningOk => {
                let container =
                    status.container.id.as_ref().and_then(|id| self.engine.model.find(id.as_str()));
                let has_health_check =
                    container.is_some_and(|container| container.health.is_some());
                let has_ports =
                    container.is_some_and(|it| !self.engine.ports_of(&it.id).is_empty());
                let run = status.container.id.as_ref().and_then(|id| self.engine.runs.get_mut(id));
                if let Some(run) = run.filter(|run| run.exit.is_none()) {
                    run.may_return_port = has_ports && status.rollout.is_verifying;
                    let record = self.store.durable.records.get(&status.uid);
                    let member = record.and_then(|record| record.release.as_ref());
                    let soak = record.and_then(|record| record.assignment.as_ref()?.soak);
                    run.may_fail_with_release = soak.is_some() && status.rollout.is_verifying
                        || member.is_some_and(|member| {
                            status.rollout.is_verifying || member.change == MemberChange::Added
                        });
                    if run.stop_requested_at.take().is_some() {
                        // The container keeps running although it was signaled to stop, so the
                        // agent must again observe it long enough to count as stable.
                        run.published_at = None;
                    }
                    if has_health_check && status.health != Some(Health::Healthy) {
                        run.published_at = None;
                    } else {
                        run.published_at.get_or_insert(self.now);
                    }
                }
            }
            Effect::Run(Operation { kind: OperationKind::Signal(id, _), .. }) => {
                if let Some(run) = self.engine.runs.get_mut(id) {
                    run.stop_requested_at.get_or_insert(self.now);
                }
            }
            _ => {}
        }
    }

    /// Updates the invariant checkers when the agent dies and loses what it had not stored. If a
    /// container's start was not stored, the next agent must again watch the container long enough
    /// to count it as stable. If the exit of a vanished process was not stored, the next agent must
    /// detect it again.
    pub fn forget_unwritten_runs(&mut self) {
        let records = &self.store.durable.records;
        for (id, run) in &mut self.engine.runs {
            let process_is_lost =
                self.engine.model.find(id.as_str()).is_some_and(|container| container.process_lost);
            run.exit_undetected |=
                process_is_lost && !records.values().any(|record| records_exit_of(record, id));
            let Some(container) = self.engine.model.find(id.as_str()) else { continue };
            let records_this_run = |instance: &ContainerRecord| {
                let recorded = instance.run.as_ref();
                let run_is_recorded = recorded.is_some_and(|recorded| {
                    let healthy = recorded.health.as_ref().map(|recorded| recorded.health);
                    let is_healthy = container.health.is_none() || healthy == Some(Health::Healthy);
                    recorded.started_at_ns == container.started_at_ns && is_healthy
                });
                instance.id.as_ref() == Some(id) && run_is_recorded
            };
            let record = container.owner().and_then(|uid| records.get(uid));
            if !record.is_some_and(|record| record.containers().any(records_this_run)) {
                run.published_at = None;
            }
        }
    }

    /// Returns true if the agent reports a journal entry for the container `name`. A reported entry
    /// was durable at some point. The store may no longer have it, if an operator asked to drop it
    /// and the agent does not know whether that commit succeeded.
    fn publishes_entry_for(&self, name: &str) -> bool {
        let is_about = |entry: &Arc<Entry>| {
            entry.intent.container_name().is_some_and(|instance| instance.as_str() == name)
        };
        self.agent.as_ref().is_some_and(|agent| agent.journal_entries.values().any(is_about))
    }

    /// Reports a violation if the agent sends a container create, remove or stop to the engine
    /// before it has durably recorded its intent to do so. Creates are exempt while the store is
    /// failing.
    pub fn check_intent_is_durable(&self, id: OperationId, op: &OperationKind) -> CheckResult {
        match op {
            OperationKind::Create(new) => {
                let agent = self.agent.as_ref()?;
                let store_was_failing = agent.unjournaled.contains(&id);
                let name = new.name.as_str();
                let intended = self.store.intends_create(name) || self.publishes_entry_for(name);
                // An operator may drop a journal entry while its operation is in flight.
                let intended = intended || self.checkers.dropped_entries.contains(name);
                (!store_was_failing && !intended).then(|| {
                    ("intents", format!("{} was created without a journal entry", new.name))
                })
            }
            OperationKind::Remove(target) => {
                let container = self.engine.model.find(target.as_str())?;
                let is_published = self.publishes_entry_for(&container.name);
                let entry_was_dropped = self.checkers.dropped_entries.contains(&container.name);
                let intended = is_published
                    || entry_was_dropped
                    || self.store.intends_removal(&container.name);
                (!intended).then(|| {
                    ("intents", format!("{} was removed without a journal entry", container.name))
                })
            }
            OperationKind::Signal(target, Signal::Term) => {
                let container = self.engine.model.find(target.as_str())?;
                let record = self.store.durable.records.get(container.owner()?)?;
                let status = self.agent.as_ref()?.statuses.get(container.owner()?)?;
                let is_current = status.container.id.as_ref() == Some(target);
                let recorded =
                    record.requests.stop.as_ref().is_some_and(|stop| stop.container == *target);
                // `stopAfterDisconnect` stops a container even if the store is failing.
                let limit = record.assignment.as_ref().and_then(|it| it.stop_after_disconnect);
                let is_urgent = limit.is_some() && self.agent.as_ref()?.unjournaled.contains(&id);
                (is_current && !recorded && !is_urgent).then(|| {
                    (
                        "intents",
                        format!("{} was stopped before the stop was recorded", container.name),
                    )
                })
            }
            _ => None,
        }
    }

    /// Reports a violation if an operation changes a container that belongs to another store or not
    /// to bargee at all.
    pub fn check_target_is_ours(&self, op: &OperationKind) -> CheckResult {
        let target = match op {
            OperationKind::Start(id, ..)
            | OperationKind::Signal(id, _)
            | OperationKind::Resize(id, _) => id.as_str(),
            OperationKind::Remove(target) => target.as_str(),
            _ => return None,
        };
        let container = self.engine.model.find(target)?;
        let ours =
            container.labels.as_ref().is_some_and(|labels| labels.store.as_str() == STORE_ID);
        (!ours).then(|| {
            (
                "foreign-container",
                format!("{op:?} targets the foreign container {}", container.name),
            )
        })
    }
}
