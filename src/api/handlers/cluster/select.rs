//! Resolves a user-supplied name to a cluster workload and its instances.
//!
//! A node can report an unassigned instance (one that the cluster store does not know) under any
//! name. Such an instance is therefore selected only if the cluster has no matching workload, or
//! none on the node that the client names.

use crate::api::backend::role::Role;
use crate::api::convert::cluster::instance::instance;
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::route::coordinator::Target;
use crate::api::select::{Selectable, select};
use crate::api::wire::{self, DesiredState};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::status::{self, InstanceSummary};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey, format_names};

/// A workload and those of its instances that a request addresses.
#[derive(Clone)]
pub struct Selection {
    pub key: WorkloadKey,
    /// The workload's UID, which all of `items` share.
    pub uid: String,
    /// The instance's node, if the selection is one instance that the cluster store does not know.
    pub unassigned_on: Option<NodeName>,
    /// The selected instances. Never empty: a workload without instances has one item with no node.
    pub items: Vec<wire::Workload>,
}

impl Selectable for Selection {
    fn key(&self) -> &WorkloadKey {
        &self.key
    }

    fn uid(&self) -> &str {
        &self.uid
    }
}

impl Selectable for &ParsedWorkload {
    fn key(&self) -> &WorkloadKey {
        &self.manifest.key
    }

    fn uid(&self) -> &str {
        self.stored.uid.as_str()
    }
}

/// Finds the cluster workload that `name` refers to, by the rules for local workloads.
pub fn find_workload<'a>(view: &'a ClusterView, name: &str) -> ApiResult<&'a ParsedWorkload> {
    let all: Vec<&ParsedWorkload> = view.workloads().values().collect();
    select(&all, name).copied()
}

/// Finds the instances that `target` refers to. Fails if there are none, or if the name matches
/// several workloads.
pub fn find_instances(view: &ClusterView, target: &Target, role: Role) -> ApiResult<Selection> {
    let is_on_node =
        |one: &&InstanceSummary| target.node.is_none() || one.node == target.node.as_ref();
    let not_found = match find_workload(view, &target.name) {
        Ok(workload) => {
            let (key, uid) = (workload.manifest.key.clone(), workload.stored.uid.to_string());
            let all = status::instances_of(view, &key);
            let assigned = all.iter().filter(is_on_node).filter(|one| one.record.is_some());
            let items: Vec<_> = assigned.map(|one| instance(view, one, role)).collect();
            if !items.is_empty() {
                return Ok(Selection { key, uid, unassigned_on: None, items });
            }
            let node = target.node.as_ref().map_or("", NodeName::as_str);
            ApiError::not_found(format!("{key} has no instance on node {node}"))
        }
        Err(error) if error.code == Code::NotFound => error,
        Err(error) => return Err(error),
    };
    let all = status::instances(view);
    let unassigned = all.iter().filter(is_on_node).filter(|one| one.record.is_none()).map(|one| {
        let (key, item) = (one.workload.clone(), instance(view, one, role));
        let (uid, unassigned_on) = (item.uid.clone(), one.node.cloned());
        Selection { key, uid, unassigned_on, items: vec![item] }
    });
    let unassigned: Vec<Selection> = unassigned.collect();
    let found = select(&unassigned, &target.name).cloned();
    found.map_err(|error| if error.code == Code::NotFound { not_found } else { error })
}

/// Finds the one instance that `target` refers to. Instances that are being removed count only if
/// there are no others. Fails if several remain; the error then lists their nodes.
pub fn find_instance(view: &ClusterView, target: &Target, role: Role) -> ApiResult<wire::Workload> {
    only_instance(find_instances(view, target, role)?)
}

/// Like [`find_instance`], for a request that opens a stream to the instance's node. Any node can
/// claim an unassigned instance, so `target` must name the node of one.
pub fn find_for_stream(view: &ClusterView, target: &Target) -> ApiResult<wire::Workload> {
    let found = find_instances(view, target, Role::Admin)?;
    if let (Some(node), None) = (&found.unassigned_on, &target.node) {
        return Err(ApiError::conflict(format!(
            "{} is not deployed, but node {node} reports it; use --node {node} if you trust that \
             node",
            found.key
        )));
    }
    only_instance(found)
}

fn only_instance(Selection { key, uid, mut items, .. }: Selection) -> ApiResult<wire::Workload> {
    let is_kept = |item: &wire::Workload| item.desired_state != DesiredState::Deleted;
    if items.iter().any(is_kept) {
        items.retain(is_kept);
    }
    if items.len() > 1 {
        // Skip the item that stands for the instances that the leader has yet to assign.
        items.retain(|item| !item.node.is_empty());
    }
    let nodes: Vec<String> = match <[wire::Workload; 1]>::try_from(items) {
        Ok([only]) => return Ok(only),
        Err(several) => several.into_iter().map(|item| item.node).collect(),
    };
    let message = format!(
        "{key} has instances on the nodes {}; choose one with --node",
        format_names(&nodes)
    );
    let to_match = |node| wire::NameMatch { uid: uid.clone(), key: key.to_string(), node };
    let matches: Vec<_> = nodes.into_iter().map(to_match).collect();
    Err(ApiError::conflict(message).with_details(&matches))
}
