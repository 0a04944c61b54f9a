//! Dependency invariants that are checked throughout a simulation: no workload starts before its
//! dependencies are ready, and no workload is removed while its dependents need it.
//!
//! The agent may start a workload if all its dependency conditions were met at the same moment
//! since the start was requested, both in the published status and on the engine. Later restarts by
//! policy and retries of a failed start do not wait again. A workload that was stopped for a
//! dependency's update must wait for its conditions again, or for one minute.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bargee::domain::cluster::assignment::AssignmentSnapshot;
use bargee::domain::ids::{ContainerId, InstanceId, Uid, WorkloadKey};
use bargee::domain::protocol::{Effect, OperationKind, Request, Response, WorkloadAction};
use bargee::domain::record::Desired;
use bargee::domain::spec::{Condition, OnUpdate};
use bargee::domain::status::{State, WorkloadStatus};
use bargee::limits;

use crate::engine::Run;
use crate::world::World;

/// Tracks which workloads their dependencies allow to start or stop.
#[derive(Debug, Default)]
pub struct OrderChecker {
    /// True if any workload in this simulation has dependencies.
    pub enabled: bool,
    /// The longest time, in milliseconds, that the agent may take to notice a change in this
    /// simulation.
    pub lag_ms: u64,
    /// True if no injected fault can delay the agent during an update, which allows stricter
    /// checks.
    pub is_strict: bool,
    /// For each workload, the generation whose dependency conditions have been met.
    admitted: BTreeMap<Uid, u64>,
    /// When each workload was stopped for the update of one of its dependencies.
    stopped_for_update: BTreeMap<Uid, u64>,
    /// Workloads whose removal was forced, so it does not wait for their dependents.
    forced: BTreeSet<Uid>,
    /// Workloads for which a request to remove them without waiting for dependents may or may not
    /// have been stored, because the request failed or the agent died.
    maybe_forced: BTreeSet<Uid>,
    /// The cluster workload instances for which the node has received a forced removal.
    forced_instances: BTreeSet<InstanceId>,
    /// The containers that the current reconciler step starts. The `stops` field lists the running
    /// containers that the step signals.
    starts: Vec<ContainerId>,
    stops: Vec<ContainerId>,
    /// The generation that the agent last reported for each workload. The `generation_changed`
    /// field says whether one changed in the current reconciler step.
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
            // The agent may have stored a request to remove the workload without waiting for its
            // dependents, even though it responded with an error.
            self.maybe_forced.insert(uid.clone());
        }
    }

    pub fn on_assignments(&mut self, snapshot: &AssignmentSnapshot) {
        let forced = snapshot.tombstones.iter().filter(|(_, tombstone)| tombstone.deletion.force);
        self.forced_instances.extend(forced.map(|(id, _)| id.clone()));
    }

    pub fn on_agent_exit(&mut self) {
        let mut maybe_forced = mem::take(&mut self.maybe_forced);
        maybe_forced.append(&mut self.forced);
        let forced_instances = mem::take(&mut self.forced_instances);
        let Self { enabled, lag_ms, is_strict, .. } = *self;
        *self =
            Self { enabled, lag_ms, is_strict, maybe_forced, forced_instances, ..Self::default() };
    }

    /// Makes every workload wait for its dependencies again, because the agent has stopped them by
    /// restarting the engine.
    pub fn on_engine_restarted(&mut self) {
        self.admitted.clear();
    }

    /// Makes the workload wait for its dependencies again before its next start.
    fn revoke_admission(&mut self, uid: &Uid) {
        self.admitted.remove(uid);
        self.stopped_for_update.remove(uid);
    }

    /// Returns true if the workload's current generation has had its dependency conditions met and
    /// need not wait for them again.
    fn is_admitted(&self, status: &WorkloadStatus, now: u64) -> bool {
        let stopped_at = self.stopped_for_update.get(&status.uid);
        let waits = stopped_at.is_some_and(|at| now < at + limits::DEPENDENTS_WAIT_MS);
        !waits && self.admitted.get(&status.uid) == Some(&status.generation)
    }

    /// Returns true if the agent has certainly accepted a request to remove the workload without
    /// waiting for its dependents.
    pub fn is_surely_forced(&self, uid: &Uid) -> bool {
        self.forced.contains(uid)
    }

    /// Returns true if the agent may have accepted a request to remove the workload without waiting
    /// for its dependents.
    pub fn may_be_forced(&self, uid: &Uid) -> bool {
        self.forced.contains(uid) || self.maybe_forced.contains(uid)
    }
}

impl World {
    /// Examines the effects of a reconciler step before they are executed. An accepted start
    /// request for a stopped workload makes it wait for its dependencies again.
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
            // A workload that the agent believes to be running keeps running, and does not wait for
            // its dependencies again.
            let published_as_running = self.checkers.published.may_be_running(&uid);
            if !starts && !published_as_running && !owned.any(|container| container.state.is_live())
            {
                self.checkers.order.revoke_admission(&uid);
            }
        }
    }

    /// Updates the dependency order checker with one effect of the reconciler.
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
                    Some(status) if status.desired == Desired::Running && !is_held(status) => {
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

    /// Checks the container starts and stops of a reconciler step against the workloads'
    /// dependencies, after all of the step's status changes have been published.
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

    /// Records that a waiting workload may start, for each one whose dependency conditions are now
    /// met.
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
        if is_held(status)
            || order.is_strict
                && order.stopped_for_update.contains_key(&status.uid)
                && self.must_stop_for_update(status)
        {
            return false;
        }
        let since = self.now.saturating_sub(self.checkers.order.lag_ms);
        let mut dependencies = status.manifest.spec.depends_on.iter();
        dependencies.all(|(key, dependency)| {
            self.condition_holds(key, dependency.condition, since)
                || self.holds_remotely(status, key, dependency.condition)
        })
    }

    /// Returns true if a cluster workload's dependency `key` is not on this node, and the cluster
    /// reports that it meets `condition`. While the node has no dependency states from the cluster,
    /// returns true if the workload has run before.
    fn holds_remotely(
        &self,
        status: &WorkloadStatus,
        key: &WorkloadKey,
        condition: Condition,
    ) -> bool {
        let instance = status.instance.as_ref().filter(|_| self.status_by_key(key).is_none());
        instance.is_some_and(|instance| match &instance.remote {
            Some(remote) => remote.get(key).is_some_and(|state| state.met.contains(&condition)),
            None => status.observed_generation > 0,
        })
    }

    /// Returns true if the agent's published status shows that the workload `key` meets
    /// `condition`, and the engine's real state confirmed that at some time after `since`.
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
            Condition::Started => true,
            Condition::Succeeded => is_new(run) || ended(run).is_some_and(|(.., code)| code == 0),
            Condition::Failed => is_new(run) || ended(run).is_some_and(|(.., code)| code != 0),
        };
        let failed_without_running =
            condition == Condition::Failed && status.state != State::FailedExecFailed;
        condition.is_met_by(Some(status))
            && (failed_without_running || runs.any(|(_, run)| met_condition(run)))
    }

    /// Returns the status of the workload with this application and name, ignoring one that is
    /// being removed.
    fn status_by_key(&self, key: &WorkloadKey) -> Option<&WorkloadStatus> {
        let mut statuses = self.agent.as_ref()?.statuses.values();
        let status = statuses.find(|v| v.manifest.key == *key && v.desired != Desired::Deleted);
        status.map(|status| &**status)
    }

    /// Returns true if the workload has to stay stopped because a direct or indirect dependency has
    /// a pending update that is ready to proceed.
    fn must_stop_for_update(&self, status: &WorkloadStatus) -> bool {
        // Track visited workloads, because the published dependencies may form a cycle in the
        // middle of a reconciler step.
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
        // The container of the workload's previous manifest may be started while the update waits
        // for its dependencies.
        let desired = self.store.durable.records.get(&status.uid)?.desired_hash();
        let is_old = container.labels.as_ref()?.spec_hash != desired;
        (status.desired == Desired::Running && !admitted && !is_old).then(|| {
            let dependencies = &status.manifest.spec.depends_on;
            format!(
                "{} was started although its dependency conditions were never met: \
                     {dependencies:?}",
                container.name
            )
        })
    }

    /// Records the stop of container `id` if its cause is the update of a dependency.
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

    /// Describes the violation if container `id` is stopped, for its workload's removal or the
    /// agent's shutdown, while a dependent is still running.
    fn find_premature_stop(&self, id: &ContainerId) -> Option<String> {
        let container = self.engine.model.find(id.as_str())?;
        let agent = self.agent.as_ref()?;
        let status = agent.statuses.get(container.owner()?)?;
        let key = &status.manifest.key;
        if status.container.id.as_ref() != Some(id) {
            // The agent may stop a workload's other containers at any time, because dependents rely
            // only on the container shown in the workload's status.
            return None;
        }
        let order = &self.checkers.order;
        let mut instance = status.instance.iter().map(|instance| &instance.assignment.instance);
        let may_stop = order.may_be_forced(&status.uid)
            || instance.any(|id| order.forced_instances.contains(id))
            || self.status_by_key(key).is_some();
        if !agent.draining && (status.desired != Desired::Deleted || may_stop) {
            return None;
        }
        let mut others = agent.statuses.values().filter(|other| {
            let dependency = other.manifest.spec.depends_on.get(key);
            dependency
                .is_some_and(|dependency| agent.draining || dependency.condition.requires_running())
        });
        // Skip dependents with a pending update while the agent stops all workloads to shut down. A
        // manifest applied just as the shutdown began may have changed the order in which they must
        // stop.
        let is_new = |other: &WorkloadStatus| agent.draining && has_pending_update(other);
        let other = others.find(|other| self.keeps_running(other) && !is_new(other))?;
        Some(format!("{} was stopped before its dependent {}", container.name, other.manifest.key))
    }

    /// Returns true if the workload is running, is reported as running by the agent, and has not
    /// been signaled to stop.
    fn keeps_running(&self, status: &WorkloadStatus) -> bool {
        let run = status.container.id.as_ref().and_then(|id| self.engine.runs.get(id));
        let is_unsignaled =
            run.is_some_and(|run| run.exit.is_none() && run.stop_requested_at.is_none());
        status.state == State::RunningOk && is_unsignaled
    }

    /// Describes a dependency cycle among the published workloads, if there is one.
    fn find_cycle(&self) -> Option<String> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        // Leave unacknowledged manifests out of the dependency cycle check: an apply that was
        // reported as failed may take effect after a crash, regardless of what was applied since.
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

/// Returns the workloads that are in a dependency cycle or depend on one. They are what remains
/// after repeatedly removing all workloads that have no remaining dependency.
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

/// Returns true if the workload has reached its desired generation without a failed update.
pub fn is_up_to_date(status: &WorkloadStatus) -> bool {
    status.observed_generation == status.generation && status.rollout.failed_update.is_none()
}

/// Returns true if the workload has an update that has neither completed nor failed.
pub fn has_pending_update(status: &WorkloadStatus) -> bool {
    status.observed_generation < status.generation && status.rollout.failed_update.is_none()
}

/// Returns true if the cluster's leader keeps the workload stopped for a dependency's update.
fn is_held(status: &WorkloadStatus) -> bool {
    status.instance.as_ref().is_some_and(|instance| !instance.assignment.stopped_for.is_empty())
}

fn is_task_finished(state: bargee::domain::status::task::TaskState) -> bool {
    super::published_status::is_finished(state)
}
