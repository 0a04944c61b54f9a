//! Validates a request against the cluster's desired state, and turns it into writes to the cluster
//! store. The coordinator commits them only if no other change was committed in between.

use std::collections::BTreeMap;

use serde::Serialize;

use super::view::ClusterView;
use crate::domain::cluster::coordination::JournalEvent;
use crate::domain::cluster::desired::{ClusterWorkload, NodeSettings};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::transaction::{Entry, Value, encode};
use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::protocol::{Applied, Change, Rejection};
use crate::limits;

mod actions;
mod api_tokens;
mod apply;
pub mod authority;
mod impact;
pub mod join;
mod nodes;
mod poll;
mod release;
mod request;
mod rollout;
mod secrets;
pub mod tokens;

pub use apply::export;
pub use nodes::is_node_removed;
pub use request::{
    ActionRequest, AppliedNode, ClusterAction, ClusterApply, ClusterRequest, ClusterResponse,
    InstanceCounts, NodeEdit, PolledTag, RolloutAction, RolloutTarget, RunRequest, SettingsEdit,
};

/// New values of objects of the desired state. `None` deletes the object.
pub type ObjectChanges = BTreeMap<ObjectKey, Option<Value>>;

/// The arrival time and random seed of one request. They are reused if the request is validated
/// again after a conflicting commit, so that timestamps and new UIDs stay the same.
#[derive(Clone, Copy, Debug)]
pub struct RequestInputs {
    /// When the request arrived, in Unix milliseconds.
    pub now_ms: u64,
    /// The random bytes from which the UIDs of new workloads are derived.
    pub seed: [u8; 16],
}

/// The cluster store writes and the response that result from a valid request.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Proposal {
    /// The changes to the desired state, which take effect together or not at all.
    pub objects: ObjectChanges,
    /// The writes to other keys, which take effect together with `objects`.
    pub writes: Vec<Entry>,
    /// The entries that the store must still hold, for keys that change without `apply/head`.
    pub expected: Vec<Entry>,
    /// The nodes whose allocated resources the leader must recompute from their assignments.
    pub repairs: Vec<NodeName>,
    /// The entry to add to the coordinator's journal before committing `objects`, so that a crash
    /// can be recovered from. Only `bargee set` and `bargee run` have one.
    pub intent: Option<JournalEvent>,
    /// The response to send once the changes are committed.
    pub response: ClusterResponse,
}

impl Proposal {
    fn with_message(message: String) -> Self {
        Self { response: ClusterResponse { message, ..Default::default() }, ..Self::default() }
    }

    /// Adds a write that takes effect only if its key still has the value that `view` shows.
    fn replace(&mut self, view: &ClusterView, key: &Key, value: Option<Value>) {
        self.expected.push(view.entry(key));
        self.writes.push(Entry { key: key.to_string(), value });
    }

    /// Adds a write of `object` to the proposal. Fails if `value` exceeds the object size limit.
    fn put(&mut self, object: ObjectKey, value: &impl Serialize) -> Result<(), Rejection> {
        let (value, max) = (encode(value), limits::CLUSTER_OBJECT_BYTES);
        if value.len() > max {
            return Err(Rejection::Manifest(format!(
                "{object} would take {} bytes in the cluster store; at most {max} are allowed",
                value.len()
            )));
        }
        self.objects.insert(object, Some(value));
        Ok(())
    }

    /// Adds a workload to the response and, unless it is unchanged, to the objects to write.
    fn set_workload(
        &mut self,
        key: &WorkloadKey,
        workload: &ClusterWorkload,
        change: Change,
    ) -> Result<(), Rejection> {
        let (uid, generation) = (workload.uid.clone(), workload.generation);
        self.response.workloads.push(Applied { key: key.clone(), uid, generation, change });
        match change {
            Change::Unchanged => Ok(()),
            _ => self.put_workload(key, workload),
        }
    }

    fn put_workload(
        &mut self,
        key: &WorkloadKey,
        workload: &ClusterWorkload,
    ) -> Result<(), Rejection> {
        let object = ObjectKey::Workload(key.clone());
        if workload.deletion.is_none() {
            return self.put(object, workload);
        }
        // Skip the size check, so that a workload at the size limit can still be removed.
        self.objects.insert(object, Some(encode(workload)));
        Ok(())
    }

    /// Adds a node's settings to the response and, if they differ from those in `view`, to the
    /// objects to write.
    fn set_node(
        &mut self,
        view: &ClusterView,
        name: &NodeName,
        settings: &NodeSettings,
    ) -> Result<(), Rejection> {
        let change = match view.nodes().get(name).and_then(|node| node.settings.as_ref()) {
            None => Change::Created,
            Some(existing) if existing == settings => Change::Unchanged,
            Some(_) => Change::UpdatedInPlace,
        };
        self.response.nodes.push(AppliedNode { name: name.clone(), change });
        match change {
            Change::Unchanged => Ok(()),
            _ => self.put(ObjectKey::Node(name.clone()), settings),
        }
    }
}

/// Validates `request` against the cluster state in `view`, and returns the writes to commit and
/// the response to send.
pub fn admit(
    view: &ClusterView,
    request: &ClusterRequest,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let mut proposal = plan(view, request, inputs)?;
    release::group(view, &mut proposal)?;
    let (allow_removal, dry_run) = match request {
        ClusterRequest::Apply(apply) => (apply.allow_removal, apply.dry_run),
        ClusterRequest::EditNode(_, edit) | ClusterRequest::EditNodes(_, edit) => {
            (edit.allow_removal, false)
        }
        ClusterRequest::Rollout(_, RolloutAction::Undo { allow_removal, .. }) => {
            (*allow_removal, false)
        }
        _ => return Ok(proposal),
    };
    proposal.response.instances = impact::count(view, &proposal);
    match impact::check(&proposal.response.instances) {
        Err(rejection) if !allow_removal && !dry_run => return Err(rejection),
        Err(rejection) if !allow_removal => {
            proposal.response.warnings.push(rejection.message().to_owned());
        }
        _ => {}
    }
    if dry_run {
        proposal.objects.clear();
    }
    Ok(proposal)
}

fn plan(
    view: &ClusterView,
    request: &ClusterRequest,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    match request {
        ClusterRequest::Apply(request) => secrets::bind_and_apply(view, request, inputs),
        ClusterRequest::Action(request) => actions::act(view, request),
        ClusterRequest::SetResources { generation, manifest } => {
            apply::set_resources(view, *generation, manifest)
        }
        ClusterRequest::Rollout(target, action) => rollout::act(view, target, *action),
        ClusterRequest::Poll(polled) => poll::record(view, polled),
        ClusterRequest::Run(request) => secrets::bind_and_run(view, request, inputs),
        ClusterRequest::RemoveSecret { key, force } => secrets::remove(view, key, *force),
        ClusterRequest::RemoveRegistry(name) => apply::remove_registry(view, name),
        ClusterRequest::EditNode(node, edit) => nodes::edit(view, node, edit),
        ClusterRequest::EditNodes(selector, edit) => nodes::edit_selected(view, selector, edit),
        ClusterRequest::RemoveNode { node, force } => nodes::remove(view, node, *force, inputs),
        ClusterRequest::ApproveNodes(names) => nodes::approve(view, names),
        ClusterRequest::RemoveJoinToken(id) => tokens::remove(view, id),
        ClusterRequest::CreateApiToken(token) => api_tokens::create(view, token),
        ClusterRequest::RemoveApiToken(name) => api_tokens::remove(view, name),
        ClusterRequest::UpdateSettings(edit) => authority::update_settings(view, edit),
        ClusterRequest::RotateCa(next) => authority::rotate(view, next, inputs),
        ClusterRequest::RetireCa => authority::force_retirement(view, inputs),
        ClusterRequest::RepairNode(node) => nodes::repair_node(view, node),
        ClusterRequest::RepairPool(pool) => nodes::repair_pool(view, pool),
        ClusterRequest::Confirm => nodes::confirm(view),
    }
}
