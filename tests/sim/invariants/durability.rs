//! Invariant: acknowledged changes survive crashes and power cuts, and rejected changes never take
//! effect. A change without a clear result, because the agent died or the commit result was
//! unknown, may or may not take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bargee::domain::ids::{RequestId, Source, Uid, WorkloadKey};
use bargee::domain::protocol::{
    Applied, Apply, Change, Rejection, Request, Response, WorkloadAction,
};
use bargee::domain::record::Desired;
use bargee::domain::spec::WorkloadManifest;
use bargee::domain::status::{RuntimeState, WorkloadStatus};

/// Tracks what the agent has acknowledged about each workload, and the requests that have no
/// response yet.
#[derive(Debug, Default)]
pub struct DurabilityChecker {
    by_uid: BTreeMap<Uid, Expectation>,
    pending: BTreeMap<RequestId, Request>,
}

/// The states that a client may expect of one workload, given the responses that it has received.
#[derive(Clone, Debug)]
struct Expectation {
    key: WorkloadKey,
    source: Source,
    /// The workload's generation and manifest that the agent acknowledged last.
    acknowledged: Option<(u64, Arc<WorkloadManifest>)>,
    /// The workload's manifests that were applied since the last acknowledged one, and that the
    /// agent may or may not have stored.
    unconfirmed: Vec<Arc<WorkloadManifest>>,
    /// The workload's possible desired states. There is only one if the last request was
    /// acknowledged.
    desired: Vec<Desired>,
}

type Statuses = BTreeMap<Uid, Arc<WorkloadStatus>>;
type CheckResult = Option<(&'static str, String)>;

impl DurabilityChecker {
    /// Returns the workload's desired state, or `None` if it is uncertain.
    pub fn desired(&self, uid: &Uid) -> Option<Desired> {
        let expectation = self.by_uid.get(uid)?;
        // A request that has no response yet may already have changed the workload's desired state.
        let is_about = |request: &Request| match request {
            Request::Action(action, target) => {
                target == uid && desired_state_after(action).is_some()
            }
            Request::Cascade(..) => true,
            Request::Apply(apply) => apply.start || apply.prune,
            _ => false,
        };
        match expectation.desired[..] {
            [desired] if !self.pending.values().any(is_about) => Some(desired),
            _ => None,
        }
    }

    /// Returns true if the manifest in the workload's status comes from an apply request that the
    /// agent never acknowledged.
    pub fn is_unconfirmed(&self, status: &WorkloadStatus) -> bool {
        let expectation = self.by_uid.get(&status.uid);
        expectation.is_some_and(|expectation| expectation.unconfirmed.contains(&status.manifest))
    }

    /// Returns the API request with this ID if it has no response yet.
    pub fn pending_request(&self, request_id: RequestId) -> Option<&Request> {
        self.pending.get(&request_id)
    }

    pub fn on_request(&mut self, request_id: RequestId, request: &Request, statuses: &Statuses) {
        let is_affected = |status: &&Arc<WorkloadStatus>| match request {
            Request::Action(_, uid) => status.uid == *uid,
            Request::Cascade(..) => true,
            _ => false,
        };
        for status in statuses.values().filter(is_affected) {
            // A workload from the manifests directory was never acknowledged to a client, so the
            // checker has no expected state for it yet.
            self.by_uid.entry(status.uid.clone()).or_insert_with(|| Expectation {
                key: status.manifest.key.clone(),
                source: status.source,
                acknowledged: None,
                unconfirmed: Vec::new(),
                desired: vec![status.desired, Desired::Deleted],
            });
        }
        self.pending.insert(request_id, request.clone());
    }

    pub fn on_response(
        &mut self,
        request_id: RequestId,
        response: &Response,
        statuses: &Statuses,
    ) -> CheckResult {
        let request = self.pending.remove(&request_id)?;
        match (request, response) {
            (Request::Apply(apply), Response::Applied(applied, ..)) => {
                return self.on_applied(&apply, applied, statuses);
            }
            (Request::Action(action, uid), Response::Accepted(_)) => {
                if let Some(desired) = desired_state_after(&action)
                    && let Some(expectation) = self.by_uid.get_mut(&uid)
                {
                    expectation.desired = vec![desired];
                    expectation.allow_removal_by_directory();
                    let published = statuses.get(&uid).map(|status| status.desired);
                    if published.is_some_and(|published| published != desired) {
                        let text = format!(
                            "{uid} is published as {published:?} after {desired:?} was acknowledged"
                        );
                        return Some(("responses", text));
                    }
                }
            }
            (Request::Cascade(action, uid), Response::Accepted(_))
                if statuses.contains_key(&uid) =>
            {
                return self.on_cascade_accepted(desired_state_after(&action)?, &uid, statuses);
            }
            // The checker cannot tell which dependents a cascading stop or removal included if the
            // targeted workload is already gone. Treat the request's result as unknown.
            (request @ Request::Cascade(..), Response::Accepted(_))
            | (request, Response::Rejected(Rejection::Store(_))) => {
                self.on_unknown_result(&request)
            }
            _ => {}
        }
        None
    }

    /// Handles a stop or removal that the agent accepted for a workload and its dependents. Checks
    /// that the agent included all running dependents, and updates the expected desired state of
    /// each included workload.
    fn on_cascade_accepted(
        &mut self,
        desired: Desired,
        uid: &Uid,
        statuses: &Statuses,
    ) -> CheckResult {
        let mut stack = vec![statuses.get(uid)?];
        let mut visited = BTreeSet::new();
        while let Some(status) = stack.pop() {
            if !visited.insert(&status.uid) {
                continue;
            }
            let is_included = status.desired == desired;
            if let Some(expectation) = self.by_uid.get_mut(&status.uid).filter(|_| is_included) {
                expectation.desired = vec![desired];
                expectation.allow_removal_by_directory();
            }
            for other in statuses.values() {
                let dependency = other.manifest.spec.depends_on.get(&status.manifest.key);
                if !dependency.is_some_and(|dependency| dependency.condition.requires_running()) {
                    continue;
                }
                // A stop or removal that cascades to dependents does not change those that have
                // already stopped or failed.
                let is_done = matches!(
                    other.runtime_state,
                    RuntimeState::Stopped | RuntimeState::Failed | RuntimeState::StuckInRestart
                );
                if other.desired == Desired::Running && status.uid == *uid && !is_done {
                    let text = format!(
                        "{} keeps running without its dependency {}",
                        other.uid, status.uid
                    );
                    return Some(("responses", text));
                }
                // When a stop or removal cascades to dependents, also visit dependents that are
                // already being removed. Their removal waits for their own dependents, which the
                // request may affect.
                if [desired, Desired::Deleted].contains(&other.desired) {
                    stack.push(other);
                }
            }
        }
        None
    }

    fn on_applied(
        &mut self,
        apply: &Apply,
        applied: &[Applied],
        statuses: &Statuses,
    ) -> CheckResult {
        for item in applied {
            let published = statuses.get(&item.uid).map_or(0, |status| status.generation);
            if published < item.generation && item.change != Change::Removed {
                let text = format!(
                    "{} is still published with generation {published} after {item:?}",
                    item.uid
                );
                return Some(("responses", text));
            }
        }
        for (manifest, item) in apply.manifests.iter().zip(applied) {
            let acknowledged = Some((item.generation, manifest.clone()));
            if item.change == Change::Created {
                if let Some(violation) = self.check_key_not_lost(&item.key) {
                    return Some(violation);
                }
                let expectation = Expectation {
                    key: item.key.clone(),
                    source: apply.source,
                    acknowledged,
                    unconfirmed: Vec::new(),
                    desired: vec![Desired::Running],
                };
                self.by_uid.insert(item.uid.clone(), expectation);
                continue;
            }
            let Some(expectation) = self.by_uid.get_mut(&item.uid) else { continue };
            expectation.acknowledged = acknowledged;
            if item.change == Change::Unchanged {
                // Applying an unchanged manifest causes no store write, so the manifest of an
                // earlier, unacknowledged apply may still be the stored one.
                continue;
            }
            expectation.unconfirmed.clear();
            if apply.start {
                expectation.desired = vec![Desired::Running];
            }
            // Applying a workload whose removal is still waiting cancels the removal.
            if expectation.desired == [Desired::Deleted] {
                expectation.desired = vec![Desired::Running];
            } else if expectation.desired.contains(&Desired::Deleted) {
                expectation.allow(Desired::Running);
            }
        }
        for item in applied.iter().filter(|item| item.change == Change::Removed) {
            if let Some(expectation) = self.by_uid.get_mut(&item.uid) {
                expectation.desired = vec![Desired::Deleted];
            }
        }
        None
    }

    /// Reports a violation if a workload was newly created under `key` although an acknowledged
    /// workload with that key should still exist.
    fn check_key_not_lost(&self, key: &WorkloadKey) -> CheckResult {
        let mut holders = self.by_uid.iter().filter(|(_, expectation)| expectation.key == *key);
        let (uid, expectation) = holders.find(|(_, expectation)| {
            expectation.acknowledged.is_some() && !expectation.desired.contains(&Desired::Deleted)
        })?;
        Some((
            "durability",
            format!("{key} was newly created, but {uid} should still exist: {expectation:?}"),
        ))
    }

    /// Handles an API request whose result is unknown, by accepting both the old and the new state
    /// of the affected workloads from now on.
    fn on_unknown_result(&mut self, request: &Request) {
        match request {
            Request::Apply(apply) => {
                for (manifest, new_uid) in apply.manifests.iter().zip(&apply.uids) {
                    self.allow_manifest(manifest, new_uid, apply);
                }
                if apply.prune {
                    for expectation in self.by_uid.values_mut() {
                        let mut applications = apply.manifests.iter().map(|d| &d.key.application);
                        if applications
                            .any(|application| *application == expectation.key.application)
                        {
                            expectation.allow(Desired::Deleted);
                        }
                    }
                }
            }
            Request::Action(action, uid) => {
                if let Some(desired) = desired_state_after(action)
                    && let Some(expectation) = self.by_uid.get_mut(uid)
                {
                    expectation.allow(desired);
                }
            }
            Request::Cascade(action, _) => {
                let desired = desired_state_after(action);
                let each = self.by_uid.values_mut();
                each.for_each(|expectation| {
                    desired.iter().for_each(|desired| expectation.allow(*desired))
                });
            }
            _ => {}
        }
    }

    fn allow_manifest(&mut self, manifest: &Arc<WorkloadManifest>, new_uid: &Uid, apply: &Apply) {
        for expectation in self.by_uid.values_mut().filter(|p| p.key == manifest.key) {
            expectation.unconfirmed.push(manifest.clone());
            if apply.start || expectation.desired.contains(&Desired::Deleted) {
                expectation.allow(Desired::Running);
            }
        }
        let expectation = Expectation {
            key: manifest.key.clone(),
            source: apply.source,
            acknowledged: None,
            unconfirmed: vec![manifest.clone()],
            desired: vec![Desired::Running, Desired::Deleted],
        };
        self.by_uid.insert(new_uid.clone(), expectation);
    }

    pub fn on_agent_exit(&mut self) {
        for request in std::mem::take(&mut self.pending).into_values() {
            self.on_unknown_result(&request);
        }
    }

    /// Handles a change of the manifests directory, which can at any time remove a workload that
    /// came from a file, or cancel its pending removal.
    pub fn on_directory_changed(&mut self) {
        for expectation in self.by_uid.values_mut().filter(|p| p.source == Source::Directory) {
            if expectation.desired.contains(&Desired::Deleted) {
                expectation.allow(Desired::Running);
            }
            expectation.allow(Desired::Deleted);
        }
    }

    /// Returns the first workload change that the agent acknowledged to a client but does not show
    /// in its workload statuses.
    pub fn find_violation(&self, statuses: &Statuses) -> CheckResult {
        self.by_uid.iter().find_map(|(uid, expectation)| {
            let text = expectation.find_violation(statuses.get(uid).map(|status| &**status))?;
            Some(("durability", format!("{uid} {}: {text}", expectation.key)))
        })
    }
}

impl Expectation {
    fn allow(&mut self, desired: Desired) {
        if !self.desired.contains(&desired) {
            self.desired.push(desired);
        }
    }

    fn allow_removal_by_directory(&mut self) {
        if self.source == Source::Directory {
            self.allow(Desired::Deleted);
        }
    }

    fn find_violation(&self, status: Option<&WorkloadStatus>) -> Option<String> {
        let Some(status) = status else {
            let may_be_gone = self.desired.contains(&Desired::Deleted);
            return (!may_be_gone).then(|| {
                format!("the workload is missing, but its desired state was {:?}", self.desired)
            });
        };
        if !self.desired.contains(&status.desired) {
            return Some(format!(
                "the desired state is {:?}, expected one of {:?}",
                status.desired, self.desired
            ));
        }
        let Some((generation, manifest)) = &self.acknowledged else { return None };
        // A rebuild gives the same manifest a higher generation.
        let is_acknowledged = status.generation >= *generation && status.manifest == *manifest;
        let is_unconfirmed =
            status.generation > *generation && self.unconfirmed.contains(&status.manifest);
        if is_acknowledged || is_unconfirmed {
            return None;
        }
        Some(format!(
            "found generation {} with image {}, but generation {generation} with image {} was \
             acknowledged",
            status.generation, status.manifest.spec.image, manifest.spec.image
        ))
    }
}

fn desired_state_after(action: &WorkloadAction) -> Option<Desired> {
    match action {
        WorkloadAction::Start | WorkloadAction::Restart | WorkloadAction::Rebuild => {
            Some(Desired::Running)
        }
        WorkloadAction::Stop => Some(Desired::Stopped),
        WorkloadAction::Remove
        | WorkloadAction::RemoveNow
        | WorkloadAction::RemoveWithVolumes { .. } => Some(Desired::Deleted),
        WorkloadAction::Kill(_) => None,
    }
}
