//! Dependencies, while things happen: nobody starts before what it depends on, and nothing is
//! removed from under those who depend on it.
//!
//! What is promised of a start: since it was asked for, all conditions held at the same time, as
//! people were shown and as the engine had it. After that it is not called back, and neither
//! restarts by policy nor tries after a failed one wait again. Whoever was stopped for the update
//! of another one waits for all of it once more, or for a minute.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bargee::domain::dependencies::{Condition, OnUpdate};
use bargee::domain::effect::{Effect, OperationKind, Response};
use bargee::domain::event::{Request, WorkloadAction};
use bargee::domain::names::{ContainerId, Uid, WorkloadKey};
use bargee::domain::record::Desired;
use bargee::domain::spec_hash::spec_hash;
use bargee::domain::view::{State, WorkloadStatus};
use bargee::limits;

use crate::engine::Run;
use crate::world::World;

/// What is remembered of who may start.
#[derive(Debug, Default)]
pub struct OrderChecker {
    /// Something in this world depends on something.
    pub enabled: bool,
    /// How much later than it happens an agent of this world may know of something.
    pub lag_ms: u64,
    /// Nothing keeps an agent of this world from going on with an update.
    pub is_strict: bool,
    /// The generation of each that needs no more to start.
    admitted: BTreeMap<Uid, u64>,
    /// Those that were stopped for the update of another one, and when.
    stopped_for_update: BTreeMap<Uid, u64>,
    /// Their removal waits for nobody.
    forced: BTreeSet<Uid>,
    /// The same, and the agent died before or after it was taken in.
    maybe_forced: BTreeSet<Uid>,
    /// What was wanted in this turn: starts, and stops of what ran on.
    starts: Vec<ContainerId>,
    stops: Vec<ContainerId>,
    /// The last generation that was shown of each, and whether one is new in this turn.
    generations: BTreeMap<Uid, u64>,
    generation_changed: bool,
}

impl OrderChecker {
    pub fn on_request(&mut self, request: &Request) {
        if let Request::Action(WorkloadAction::RemoveNow, uid) = request {
            self.forced.insert(uid.clone());
        }
    }

    pub fn on_rejection(&mut self, request: &Request) {
        if let Request::Action(WorkloadAction::RemoveNow, uid) = request {
            self.forced.remove(uid);
            // The store may have it all the same.
            self.maybe_forced.insert(uid.clone());
        }
    }

    pub fn on_agent_exit(&mut self) {
        let mut maybe_forced = mem::take(&mut self.maybe_forced);
        maybe_forced.append(&mut self.forced);
        let Self { enabled: matters, lag_ms, is_strict, .. } = *self;
        *self = Self { enabled: matters, lag_ms, is_strict, maybe_forced, ..Self::default() };
    }

    /// It has to wait again before it starts.
    fn revoke_admission(&mut self, uid: &Uid) {
        self.admitted.remove(uid);
        self.stopped_for_update.remove(uid);
    }

    /// It had all that it needs, and does not wait for that once more.
    fn is_admitted(&self, status: &WorkloadStatus, now: u64) -> bool {
        let stopped_at = self.stopped_for_update.get(&status.uid);
        let waits = stopped_at.is_some_and(|at| now < at + limits::DEPENDENTS_WAIT_MS);
        !waits && self.admitted.get(&status.uid) == Some(&status.generation)
    }

    /// Somebody said that it is to go now, and that was taken in for certain.
    pub fn is_surely_forced(&self, uid: &Uid) -> bool {
        self.forced.contains(uid)
    }

    /// Somebody said that it is to go now.
    pub fn may_be_forced(&self, uid: &Uid) -> bool {
        self.forced.contains(uid) || self.maybe_forced.contains(uid)
    }
}

impl World {
    /// What the agent wants next, before any of it is shown or done.
    pub fn before_effects(&mut self, effects: &[Effect]) {
        if !self.checkers.order.enabled {
            return;
        }
        for effect in effects {
            let Effect::Respond(request_id, Response::Accepted(_)) = effect else { continue };
            let Some(Request::Action(WorkloadAction::Start, uid)) =
                self.checkers.durability.pending_request(*request_id)
            else {
                continue;
            };
            let uid = uid.clone();
            let starts = self.agent.as_ref().is_some_and(|agent| agent.has_pending_start());
            let mut owned =
                self.engine.model.all().filter(|container| container.owner() == Some(&uid));
            // What the agent takes to run goes on.
            let published_as_running = self.checkers.published.may_be_running(&uid);
            if !starts && !published_as_running && !owned.any(|container| container.state.is_live())
            {
                self.checkers.order.revoke_admission(&uid);
            }
        }
    }

    /// Keeps in mind what this effect means for the order.
    pub fn track_order(&mut self, effect: &Effect) {
        if !self.checkers.order.enabled {
            return;
        }
        match effect {
            Effect::Publish(uid, status) => {
                self.admit_ready_workloads();
                let order = &mut self.checkers.order;
                let generation = status.as_ref().map_or(0, |status| status.generation);
                let before = order.generations.insert(uid.clone(), generation);
                order.generation_changed |= before != Some(generation);
                match status {
                    Some(status) if status.desired == Desired::Running => {
                        let runs = status.state == State::RunningOk;
                        if runs && status.observed_generation == status.generation {
                            order.admitted.insert(uid.clone(), status.generation);
                            order.stopped_for_update.remove(uid);
                        }
                    }
                    _ => order.revoke_admission(uid),
                }
            }
            Effect::Run(operation) => match &operation.kind {
                OperationKind::Start(id, ..) => self.checkers.order.starts.push(id.clone()),
                OperationKind::Signal(id, _) => {
                    let run = self.engine.runs.get(id);
                    if run.is_some_and(|run| run.exit.is_none() && run.stop_requested_at.is_none())
                    {
                        self.checkers.order.stops.push(id.clone());
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// All that the agent wanted in this turn was shown.
    pub fn after_effects(&mut self) {
        if !self.checkers.order.enabled {
            return;
        }
        let order = &mut self.checkers.order;
        let (starts, stops) = (mem::take(&mut order.starts), mem::take(&mut order.stops));
        if mem::take(&mut order.generation_changed)
            && let Some(text) = self.find_cycle()
        {
            return self.report_violation("cycles", text);
        }
        for id in stops {
            if let Some(text) = self.find_premature_stop(&id) {
                return self.report_violation("order", text);
            }
            self.track_stop_for_update(&id);
        }
        if !starts.is_empty() {
            self.admit_ready_workloads();
        }
        for id in starts {
            if let Some(text) = self.find_premature_start(&id) {
                return self.report_violation("order", text);
            }
        }
    }

    // --- starts --------------------------------------------------------------------------------

    /// Notes who has all that it needs.
    fn admit_ready_workloads(&mut self) {
        let Some(agent) = &self.agent else { return };
        let order = &self.checkers.order;
        let waits = |status: &WorkloadStatus| {
            status.desired == Desired::Running && !order.is_admitted(status, self.now)
        };
        let statuses = agent.statuses.values().filter(|status| waits(status));
        let admitted = statuses.filter(|status| self.may_start(status));
        let admitted: Vec<(Uid, u64)> = admitted.map(|v| (v.uid.clone(), v.generation)).collect();
        for (uid, generation) in admitted {
            self.checkers.order.stopped_for_update.remove(&uid);
            self.checkers.order.admitted.insert(uid, generation);
        }
    }

    fn may_start(&self, status: &WorkloadStatus) -> bool {
        let order = &self.checkers.order;
        if order.is_strict
            && order.stopped_for_update.contains_key(&status.uid)
            && self.must_stop_for_update(status)
        {
            return false;
        }
        let since = self.now.saturating_sub(self.checkers.order.lag_ms);
        let mut dependencies = status.manifest.spec.depends_on.iter();
        dependencies.all(|(key, dependency)| self.condition_holds(key, dependency.condition, since))
    }

    /// Whether that is so of the workload of this name: people see it, and it was so since then.
    pub fn condition_holds(&self, key: &WorkloadKey, condition: Condition, since: u64) -> bool {
        let Some(status) = self.status_by_key(key) else { return false };
        let runs = self.engine.runs.iter();
        let mut runs = runs.filter(|(id, _)| self.engine.owners.get(id) == Some(&status.uid));
        let ended = |run: &Run| run.exit.filter(|_| !run.exit_undetected);
        let is_new = |run: &Run| run.started_at >= since;
        let met_condition = |run: &Run| match condition {
            Condition::Running => ended(run).is_none_or(|(_, at, _)| at >= since),
            Condition::Healthy => {
                let was_healthy =
                    run.healthy_since.is_some() || run.healthy_until.is_some_and(|at| at >= since);
                was_healthy && ended(run).is_none_or(|(_, at, _)| at >= since)
            }
            Condition::Succeeded => is_new(run) || ended(run).is_some_and(|(.., code)| code == 0),
            Condition::Failed => is_new(run) || ended(run).is_some_and(|(.., code)| code != 0),
        };
        let failed_without_running =
            condition == Condition::Failed && status.state != State::FailedExecFailed;
        condition.is_met_by(Some(status))
            && (failed_without_running || runs.any(|(_, run)| met_condition(run)))
    }

    /// The workload that is wanted under this name.
    fn status_by_key(&self, key: &WorkloadKey) -> Option<&WorkloadStatus> {
        let mut statuses = self.agent.as_ref()?.statuses.values();
        let status = statuses.find(|v| v.manifest.key == *key && v.desired != Desired::Deleted);
        status.map(|status| &**status)
    }

    /// One that it depends on, and for whose update it is stopped, is to be replaced yet, and waits
    /// for nobody else.
    fn must_stop_for_update(&self, status: &WorkloadStatus) -> bool {
        // What is shown in the middle of a turn may be a circle.
        let (mut stack, mut visited) = (vec![status], BTreeSet::new());
        while let Some(status) = stack.pop() {
            let dependencies = status.manifest.spec.depends_on.iter();
            let dependencies =
                dependencies.filter(|(_, dependency)| dependency.on_update != OnUpdate::Ignore);
            let others = dependencies.filter_map(|(key, _)| self.status_by_key(key));
            for other in others.filter(|other| other.desired == Desired::Running) {
                let ran = other.observed_generation > 0;
                if ran && has_pending_update(other) && !self.update_is_blocked(other) {
                    return true;
                }
                if visited.insert(&other.uid) {
                    stack.push(other);
                }
            }
        }
        false
    }

    fn find_premature_start(&self, id: &ContainerId) -> Option<String> {
        let container = self.engine.model.find(id.as_str())?;
        let status = self.agent.as_ref()?.statuses.get(container.owner()?)?;
        let admitted = self.checkers.order.is_admitted(status, self.now);
        // What there was before stands in for a version that waits.
        let is_old = container.labels.as_ref()?.spec_hash != spec_hash(&status.manifest);
        (status.desired == Desired::Running && !admitted && !is_old).then(|| {
            let dependencies = &status.manifest.spec.depends_on;
            format!(
                "{} was started although its dependency conditions were never met: \
                     {dependencies:?}",
                container.name
            )
        })
    }

    // --- stops ---------------------------------------------------------------------------------

    /// It was stopped because another one is to be replaced.
    fn track_stop_for_update(&mut self, id: &ContainerId) {
        let Some((agent, container)) = self.agent.as_ref().zip(self.engine.model.find(id.as_str()))
        else {
            return;
        };
        let Some(status) = container.owner().and_then(|uid| agent.statuses.get(uid)) else {
            return;
        };
        let has_open_task =
            agent.tasks.values().any(|t| t.belongs_to(&status.uid) && !is_task_finished(t.state));
        if status.desired == Desired::Running && !has_open_task && self.must_stop_for_update(status)
        {
            let uid = status.uid.clone();
            self.checkers.order.stopped_for_update.insert(uid, self.now);
        }
    }

    /// Something that needs it goes on.
    fn find_premature_stop(&self, id: &ContainerId) -> Option<String> {
        let container = self.engine.model.find(id.as_str())?;
        let agent = self.agent.as_ref()?;
        let status = agent.statuses.get(container.owner()?)?;
        let key = &status.manifest.key;
        if status.container.as_ref() != Some(id) {
            // It is one beside that which stands for the workload.
            return None;
        }
        let may_stop =
            self.checkers.order.may_be_forced(&status.uid) || self.status_by_key(key).is_some();
        if !agent.draining && (status.desired != Desired::Deleted || may_stop) {
            return None;
        }
        let mut others = agent.statuses.values().filter(|other| {
            let dependency = other.manifest.spec.depends_on.get(key);
            dependency
                .is_some_and(|dependency| agent.draining || dependency.condition.requires_running())
        });
        // A declaration that was on its way when a drain began may change the order.
        let is_new = |other: &WorkloadStatus| agent.draining && has_pending_update(other);
        let other = others.find(|other| self.keeps_running(other) && !is_new(other))?;
        Some(format!("{} was stopped before its dependent {}", container.name, other.manifest.key))
    }

    /// It runs, people see that, and nobody wants it to end.
    fn keeps_running(&self, status: &WorkloadStatus) -> bool {
        let run = status.container.as_ref().and_then(|id| self.engine.runs.get(id));
        let is_unsignaled =
            run.is_some_and(|run| run.exit.is_none() && run.stop_requested_at.is_none());
        status.state == State::RunningOk && is_unsignaled
    }

    // --- circles -------------------------------------------------------------------------------

    /// Workloads that wait for each other.
    fn find_cycle(&self) -> Option<String> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        // What was said to have failed may hold after a death, whatever was declared since.
        let is_unconfirmed =
            |status: &WorkloadStatus| self.checkers.durability.is_unconfirmed(status);
        let statuses =
            statuses.filter(|status| status.desired != Desired::Deleted && !is_unconfirmed(status));
        let dependencies =
            statuses.map(|v| (&v.manifest.key, v.manifest.spec.depends_on.keys().collect()));
        let cyclic = keys_blocked_by_cycles(dependencies.collect());
        (!cyclic.is_empty()).then(|| format!("dependency cycle among {cyclic:?}"))
    }
}

/// What is left when all are taken away, again and again, that depend on nothing that is left.
pub fn keys_blocked_by_cycles<'a>(
    mut dependencies: BTreeMap<&'a WorkloadKey, Vec<&'a WorkloadKey>>,
) -> Vec<&'a WorkloadKey> {
    loop {
        let remaining: BTreeSet<&WorkloadKey> = dependencies.keys().copied().collect();
        dependencies.retain(|_, others| others.iter().any(|other| remaining.contains(other)));
        if dependencies.len() == remaining.len() {
            return dependencies.into_keys().collect();
        }
    }
}

/// It is of the version that is declared.
pub fn is_up_to_date(status: &WorkloadStatus) -> bool {
    status.observed_generation == status.generation && status.failed_update.is_none()
}

/// Another version of it is to come.
pub fn has_pending_update(status: &WorkloadStatus) -> bool {
    status.observed_generation < status.generation && status.failed_update.is_none()
}

fn is_task_finished(state: bargee::domain::view::TaskState) -> bool {
    super::shown::is_finished(state)
}
