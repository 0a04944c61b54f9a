//! What the agent does to containers, held against what the engine really has.

use std::sync::Arc;

use bargee::domain::effect::{Effect, Operation, OperationId, OperationKind};
use bargee::domain::health_check::Health;
use bargee::domain::intent::Entry;
use bargee::domain::names::ContainerId;
use bargee::domain::observed::ContainerState;
use bargee::domain::record::{ContainerRecord, Desired, WorkloadRecord};
use bargee::domain::spec_hash::spec_hash;
use bargee::domain::view::State;
use bargee::testkit::FakeContainer;

use crate::agent::STORE_ID;
use crate::world::{ExitCause, World};

type CheckResult = Option<(&'static str, String)>;

/// How old a listing may be when something follows from it.
const MAX_LIST_AGE_MS: u64 = 5_000;

/// Made by this store, with labels that count.
pub fn is_ours(container: &FakeContainer) -> bool {
    container.owner().is_some()
        && container.labels.as_ref().is_some_and(|labels| labels.store.as_str() == STORE_ID)
}

/// The last exit that was written of a workload is that of this container.
fn records_exit_of(record: &WorkloadRecord, id: &ContainerId) -> bool {
    record.last_exit.as_ref().is_some_and(|exit| exit.container == *id)
}

impl World {
    /// Two containers of one workload, or of one key, live at the same time.
    ///
    /// That is nobody's fault where one of the two was started by hand, or by a call that the
    /// engine carried out after the agent had been told that it failed, or had died: by then the
    /// agent may have looked, seen that it does not run, and gone on. A call whose answer was lost,
    /// or that only takes long, is no excuse: the agent has to look before it goes on.
    ///
    /// Nor can an agent see what no row and no listing shows.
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

    /// It was made while the store could not write, so that only listings show it, and not all of
    /// them did: another one may stand for the workload by now.
    fn is_hidden_from_agent(&self, container: &FakeContainer) -> bool {
        let record = container.owner().and_then(|uid| self.store.durable.records.get(uid));
        let recorded = record.is_some_and(|record| {
            let mut known = record.current.iter().chain(&record.next).chain(&record.retired);
            known.any(|instance| instance.name.as_str() == container.name)
        });
        !recorded && self.engine.omitted_from_list.contains(&container.id)
    }

    /// A start is wanted of a container whose workload is wanted otherwise, as was acknowledged.
    pub fn check_start_is_desired(&self, id: &ContainerId) -> CheckResult {
        let container = self.engine.model.find(id.as_str())?;
        let desired = self.checkers.durability.desired(container.owner()?)?;
        (desired != Desired::Running).then(|| {
            (
                "desired",
                format!("{} was started although its desired state is {desired:?}", container.name),
            )
        })
    }

    /// A removal is wanted of a container that has proved itself, and that stopped only because the
    /// agent stopped it or still runs, while nothing that ran in its place has proved itself. A
    /// container that lost its network can only be made anew.
    ///
    /// Of two that run, or did when they were listed, one of them by a hand, either may go.
    ///
    /// Where containers run once, nothing can be kept but what it was made from, which has to be in
    /// the row: see [`World::unkept`].
    pub fn check_removal_is_safe(&self, target: &str) -> CheckResult {
        let container = self.engine.model.find(target)?;
        let is_running = self.engine.runs.get(&container.id).is_some_and(|run| run.exit.is_none());
        let applies = !self.engine.model.behavior.recreate_on_restart || is_running;
        if applies { self.find_premature_removal(target) } else { None }
    }

    /// The removal of a container that works leaves, and no row has what it is made from anew.
    pub fn check_rollback_manifest_kept(&self, op: &OperationKind) -> CheckResult {
        let OperationKind::Remove(target) = op else { return None };
        if !self.engine.model.behavior.recreate_on_restart {
            return None;
        }
        let violation = self.find_premature_removal(target)?;
        let container = self.engine.model.find(target)?;
        let (uid, labels) = (container.owner()?, container.labels.as_ref()?);
        let record = self.store.durable.records.get(uid)?;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let kept = record.current.iter().chain(previous).chain(&record.next).any(|instance| {
            let from = instance.manifest.as_ref().unwrap_or(&record.manifest);
            instance.spec_hash == labels.spec_hash && spec_hash(from) == labels.spec_hash
        });
        let is_current_manifest =
            record.current.is_none() && spec_hash(&record.manifest) == labels.spec_hash;
        (!kept && !is_current_manifest).then_some(violation)
    }

    /// Notes what no row knows for certain: what an earlier agent had in flight, what it made while
    /// the store could not write, and what is back with a disk that was away; all of that where
    /// rows do not count any more, since nobody waited for it.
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
        if self.checkers.durability.desired(uid)? != Desired::Running {
            return None;
        }
        let run = self.engine.runs.get(&container.id)?;
        let works = match run.exit {
            // What somebody has frozen does not work, for all that an agent can tell.
            None => container.state != ContainerState::Paused,
            Some((cause, ..)) => {
                cause == ExitCause::Signal && !self.engine.missing_network.contains(&container.id)
            }
        };
        let replacement_is_stable = self.engine.runs.iter().any(|(id, other)| {
            let is_later = *id != container.id && other.started_at >= run.started_at;
            is_later && self.engine.owners.get(id) == Some(uid) && other.is_stable_at(self.now)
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
        // What a listing left out may have got a twin, of which the other one was kept.
        // And what no row knew goes, whatever it did until an agent heard of it.
        let has_unknown_history = self.checkers.unknown_history.contains(&container.name);
        let was_hidden =
            has_unknown_history || self.engine.omitted_from_list.contains(&container.id);
        if was_hidden
            || !works
            || run.was_paused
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

    /// Keeps in mind when a run is shown, and when its end was wanted.
    pub fn track_run(&mut self, effect: &Effect) {
        match effect {
            Effect::Publish(_, Some(status)) if status.state == State::RunningOk => {
                let container =
                    status.container.as_ref().and_then(|id| self.engine.model.find(id.as_str()));
                let has_health_check =
                    container.is_some_and(|container| container.health.is_some());
                let run = status.container.as_ref().and_then(|id| self.engine.runs.get_mut(id));
                if let Some(run) = run.filter(|run| run.exit.is_none()) {
                    if run.stop_requested_at.take().is_some() {
                        // What goes on although it was told to end has to be seen anew.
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

    /// The agent dies, and nobody knows any more of runs that it could not write to a row, or had
    /// no time to: they have to be seen again for as long. Nor of processes that it had missed.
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

    /// People are shown an entry about this instance: it was durable. A drop by an operator whose
    /// outcome the store did not know has taken it since, perhaps.
    fn publishes_entry_for(&self, name: &str) -> bool {
        let is_about = |entry: &Arc<Entry>| {
            entry.intent.container_name().is_some_and(|instance| instance.as_str() == name)
        };
        self.agent.as_ref().is_some_and(|agent| agent.journal_entries.values().any(is_about))
    }

    /// No intent, no step; but a store that cannot write keeps nothing from being made.
    pub fn check_intent_is_durable(&self, id: OperationId, op: &OperationKind) -> CheckResult {
        match op {
            OperationKind::Create(new) => {
                let agent = self.agent.as_ref()?;
                let store_was_failing = agent.unjournaled.contains(&id);
                let name = new.name.as_str();
                let intended = self.store.intends_create(name) || self.publishes_entry_for(name);
                // An operator may drop an entry while what it tells of is under way.
                let intended = intended || self.checkers.dropped_entries.contains(name);
                (!store_was_failing && !intended).then(|| {
                    ("intents", format!("{} was created without a journal entry", new.name))
                })
            }
            OperationKind::Remove(target) => {
                let container = self.engine.model.find(target)?;
                let is_published = self.publishes_entry_for(&container.name);
                let entry_was_dropped = self.checkers.dropped_entries.contains(&container.name);
                let intended = is_published
                    || entry_was_dropped
                    || self.store.intends_removal(&container.name);
                (!intended).then(|| {
                    ("intents", format!("{} was removed without a journal entry", container.name))
                })
            }
            OperationKind::Signal(target, signal) if signal == "SIGTERM" => {
                let container = self.engine.model.find(target.as_str())?;
                let record = self.store.durable.records.get(container.owner()?)?;
                let status = self.agent.as_ref()?.statuses.get(container.owner()?)?;
                let is_current = status.container.as_ref() == Some(target);
                let recorded =
                    record.stop_request.as_ref().is_some_and(|stop| stop.container == *target);
                (is_current && !recorded).then(|| {
                    (
                        "intents",
                        format!("{} was stopped before the stop was recorded", container.name),
                    )
                })
            }
            _ => None,
        }
    }

    /// What is not bargee's, or is another store's, is left alone.
    pub fn check_target_is_ours(&self, op: &OperationKind) -> CheckResult {
        let target = match op {
            OperationKind::Start(id, ..)
            | OperationKind::Signal(id, _)
            | OperationKind::Resize(id, _) => id.as_str(),
            OperationKind::Remove(target) => target,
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
