//! A simulated human operator, who sends requests to the coordinators and records which deploys
//! they have acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::cluster::coordinator::{ClusterError, NotServing};
use bargee::domain::cluster::desired::{ClusterDocuments, Deletion, NodeSettings, OneOff};
use bargee::domain::coordinator::admission::{
    ActionRequest, ClusterAction, ClusterApply, ClusterRequest, NodeEdit, RunRequest,
};
use bargee::domain::ids::{Uid, WorkloadKey};
use bargee::domain::spec::WorkloadManifest;
use bargee::manifest::parse_for_cluster;

use super::{Cluster, NODES};

/// The name of a workload on the first node that the operator never changes, so it must never
/// restart.
pub const ANCHOR: &str = "anchor";
/// A workload on every node that the operator updates, but never removes.
pub const FLEET: &str = "fleet";
/// The names of three workloads, each placed on a single node. Each depends on the one before it.
pub const CHAIN: [&str; 3] = ["db", "api", "web"];
/// A workload on the nodes whose `site` label the operator keeps changing.
const SITE: &str = "site";
/// The application whose workloads are always applied together, in an apply that is too large for
/// one store transaction.
pub const BATCH: &str = "batch";
/// The number of workloads in [`BATCH`], which the leader cannot assign in one transaction. All are
/// on the first node. They wait for a missing dependency, so they need no containers.
pub const BATCH_SIZE: usize = 115;
/// The application of the jobs of `bargee run`.
pub const JOBS: &str = "jobs";

/// The simulated operator's record of the acknowledged deploys, and of the events that change which
/// invariants apply.
#[derive(Default)]
pub struct Operator {
    /// The number of operator requests and cluster store data losses so far. An apply uses it as
    /// the `VERSION` environment variable of its manifests.
    events: u64,
    /// The version that each workload must have, if the outcome of its last change is known.
    pub acknowledged: BTreeMap<WorkloadKey, u64>,
    /// True if the store was wiped or restored.
    pub has_lost_data: bool,
    /// True if a node was removed by force, which deletes its labels.
    pub has_removed_node: bool,
    /// True if a `bargee cluster confirm` may have taken effect after the store lost data.
    pub has_confirmed: bool,
    /// True once the operator has begun to remove workloads that must otherwise never disappear,
    /// such as [`ANCHOR`] and [`FLEET`].
    pub is_removing: bool,
    /// True once faults and forced changes have ended, so that updates and removals must follow the
    /// dependency order of [`CHAIN`].
    pub expects_order: bool,
}

impl Operator {
    pub fn on_data_loss(&mut self) {
        self.acknowledged.clear();
        self.events += 1;
        self.has_lost_data = true;
    }

    /// Returns the `VERSION` for the manifests of the next apply.
    pub fn next_version(&self) -> u64 {
        self.events + 1
    }

    /// Returns true if a node may have to be readmitted, and may run instances without an assignment.
    pub fn may_have_unassigned(&self) -> bool {
        self.has_lost_data || self.has_removed_node
    }
}

pub fn key(name: &str) -> WorkloadKey {
    WorkloadKey::parse(&format!("sim/{name}")).unwrap()
}

/// Returns the manifest's `VERSION` environment variable, which identifies the apply it came from.
pub fn version(manifest: &WorkloadManifest) -> u64 {
    manifest.spec.env[&"VERSION".to_owned()].parse().unwrap()
}

pub(super) fn manifest(application: &str, name: &str, version: u64, fields: &str) -> String {
    let image = if application == JOBS { "job:0" } else { "app:0" };
    format!(
        "---\napiVersion: bargee/v1\nkind: Workload\n\
         metadata: {{application: {application}, name: {name}}}\n\
         spec: {{image: '{image}', env: {{VERSION: '{version}'}}, \
         resources: {{memoryReservation: 8Mi}}, {fields}}}\n"
    )
}

pub(super) fn parse(text: String) -> ClusterDocuments {
    parse_for_cluster(&[("sim.yaml".to_owned(), text)], None).unwrap()
}

fn batch_manifests(count: usize, version: u64) -> String {
    let fields = "placement: {node: n0}, dependsOn: {missing: running}";
    (0..count).map(|index| manifest(BATCH, &format!("w{index}"), version, fields)).collect()
}

fn fleet_label() -> (String, String) {
    (FLEET.to_owned(), "all".to_owned())
}

impl Cluster {
    pub(super) fn execute(
        self: &Arc<Self>,
        what: String,
        request: ClusterRequest,
    ) -> Result<(), ClusterError> {
        self.operator.lock().events += 1;
        let coordinator = self.pick(&self.coordinators);
        let Some(api) = coordinator.api() else {
            return Err(ClusterError::NotServing(NotServing::Starting));
        };
        self.log(format!("{} is asked to {what}", coordinator.connection.name()));
        let result = api.execute(request).map(drop);
        coordinator.connection.wake();
        self.log(format!("{what:.40}: {result:?}"));
        result
    }

    /// Applies new versions of the workloads in `names`. If they include [`ANCHOR`], also gives all
    /// nodes the label that [`FLEET`] selects.
    fn apply(self: &Arc<Self>, names: &[&str]) {
        let event = self.operator.lock().next_version();
        let mut documents =
            parse(names.iter().map(|name| self.manifests_of(name, event)).collect());
        if names.contains(&ANCHOR) {
            let settings = NodeSettings { labels: [fleet_label()].into(), ..Default::default() };
            let nodes = self.nodes.iter().map(|node| (node.name.clone(), settings.clone()));
            documents.nodes = nodes.collect();
        }
        let versions =
            documents.workloads.iter().map(|it| (it.manifest.key.clone(), version(&it.manifest)));
        let versions: BTreeMap<_, _> = versions.collect();
        let placements: Vec<_> =
            documents.workloads.iter().take(3).map(|it| &it.placement).collect();
        let what = format!("apply version {event} of {names:?} to {placements:?}");
        let apply = ClusterApply { documents, allow_removal: true, ..ClusterApply::default() };
        let result = self.execute(what, ClusterRequest::Apply(apply));
        let mut operator = self.operator.lock();
        match result {
            // Requests that overlap may take effect in either order.
            Ok(()) if operator.events == event => operator.acknowledged.extend(versions),
            Ok(()) | Err(ClusterError::OutcomeUnknown(_)) => {
                operator.acknowledged.retain(|key, _| !versions.contains_key(key));
            }
            Err(_) => {}
        }
    }

    fn manifests_of(&self, name: &str, version: u64) -> String {
        let fields = match name {
            BATCH => return batch_manifests(BATCH_SIZE, version),
            ANCHOR => return manifest("sim", name, 0, "placement: {node: n0}"),
            FLEET => "placement: {selector: {fleet: all}}".to_owned(),
            SITE => "placement: {selector: {site: a}}, dependsOn: {fleet: running}".to_owned(),
            _ => {
                // Keep a workload on one node most of the time, so that it is updated in place.
                let index = CHAIN.iter().position(|other| *other == name).unwrap();
                let node = if self.below(3) == 0 { self.below(NODES as u64) } else { index as u64 };
                let needs =
                    index.checked_sub(1).map(|before| format!("{}: running", CHAIN[before]));
                let needs = format!("dependsOn: {{{}}}", needs.unwrap_or_default());
                match self.operator.lock().expects_order {
                    // A manifest without a placement keeps the stored one.
                    true => needs,
                    false => format!("placement: {{node: n{node}}}, {needs}"),
                }
            }
        };
        manifest("sim", name, version, &fields)
    }

    pub(super) fn deploy_everything(self: &Arc<Self>) {
        self.apply(&[&[ANCHOR, FLEET, SITE][..], &CHAIN].concat());
        assert_eq!(self.operator.lock().acknowledged.len(), 6, "the first apply failed");
    }

    pub(super) fn act(self: &Arc<Self>, request: ActionRequest) -> Result<(), ClusterError> {
        let ActionRequest { workload, action, node, cascade } = request.clone();
        let what = format!("{action:?} {workload} on {node:?}, cascade {cascade}");
        let result = self.execute(what, ClusterRequest::Action(request));
        if matches!(action, ClusterAction::Remove(_)) && node.is_none() {
            let acknowledged = &mut self.operator.lock().acknowledged;
            acknowledged.retain(|key, _| {
                *key != workload && !(cascade && CHAIN.contains(&key.name.as_str()))
            });
        }
        result
    }

    fn run_job(self: &Arc<Self>) {
        let name = format!("job{}", self.operator.lock().events);
        let fields = "placement: {selector: {fleet: all}}, restart: {policy: never}";
        let job = parse(manifest(JOBS, &name, 0, fields)).workloads.remove(0);
        let (uid, one_off) = (Uid::new(name.as_str()), OneOff::default());
        let request =
            RunRequest { manifest: job.manifest, placement: job.placement.unwrap(), uid, one_off };
        let _ = self.execute(format!("run {name}"), ClusterRequest::Run(Box::new(request)));
    }

    pub(super) fn confirm(self: &Arc<Self>) -> Result<(), ClusterError> {
        self.operator.lock().has_confirmed = true;
        self.execute("confirm".to_owned(), ClusterRequest::Confirm)
    }

    /// Joins the nodes again that were removed, and approves those that the store has lost.
    pub(super) fn readmit_nodes(self: &Arc<Self>) {
        self.nodes.iter().filter(|node| node.is_refused()).for_each(|node| node.join(self));
        let _ = self.execute("approve".to_owned(), ClusterRequest::ApproveNodes(Vec::new()));
    }

    pub(super) fn send_random_request(self: &Arc<Self>) {
        if self.scenario.has_batch && self.below(3) == 0 {
            return self.apply(&[BATCH]);
        }
        let name = *self.pick(&[CHAIN[0], CHAIN[1], CHAIN[2], SITE]);
        let node = self.pick(&self.nodes).name.clone();
        let act = |action, node, cascade| {
            let _ = self.act(ActionRequest { workload: key(name), action, node, cascade });
        };
        let send = |request: ClusterRequest| drop(self.execute(format!("{request:?}"), request));
        let edit = |edit: NodeEdit| send(ClusterRequest::EditNode(node.clone(), edit));
        match self.below(if self.scenario.may_lose_data { 45 } else { 41 }) {
            0..11 => self.apply(&[name]),
            11..15 => self.apply(&CHAIN),
            15..18 => self.apply(&[FLEET]),
            18..20 => self.run_job(),
            20..23 => act(ClusterAction::Stop, None, self.below(2) == 0),
            23..27 => act(ClusterAction::Start, None, false),
            27 => act(ClusterAction::Restart, None, false),
            28 => act(ClusterAction::Rebuild, None, false),
            29 => act(ClusterAction::Restart, Some(node.clone()), false),
            30..34 => {
                let deletion = Deletion { force: self.below(3) == 0, volumes: false };
                act(ClusterAction::Remove(deletion), None, self.below(3) == 0);
            }
            34..39 => {
                let site = (SITE.to_owned(), (self.below(3) > 0).then(|| "a".to_owned()));
                let (fleet, all) = fleet_label();
                edit(NodeEdit {
                    labels: [site, (fleet, Some(all))].into(),
                    create: true,
                    ..Default::default()
                });
            }
            // Cordoning a node could legitimately leave the `BATCH` workloads partly assigned,
            // which the atomicity check would report.
            39 if !self.scenario.has_batch => {
                edit(NodeEdit { bypass: Some(self.below(2) == 0), ..NodeEdit::default() });
            }
            39 | 40 => send(ClusterRequest::RepairNode(node.clone())),
            41 => self.apply(&[ANCHOR, FLEET]),
            42 => {
                self.operator.lock().has_removed_node = true;
                send(ClusterRequest::RemoveNode { node: node.clone(), force: true });
            }
            _ if self.operator.lock().may_have_unassigned() => drop(self.confirm()),
            _ => {}
        }
    }

    /// Uncordons all nodes and removes the jobs. After a loss of data, also readmits the nodes,
    /// confirms the store and removes the instances that have no assignment.
    pub(super) fn clean_up(self: &Arc<Self>) {
        if self.operator.lock().may_have_unassigned() {
            self.readmit_nodes();
            self.run_for(10_000);
        }
        for node in &self.nodes {
            // With `create`, the request also succeeds for a node that was removed.
            let edit = NodeEdit { bypass: Some(false), create: true, ..NodeEdit::default() };
            let request = ClusterRequest::EditNode(node.name.clone(), edit);
            self.execute("uncordon".to_owned(), request).unwrap();
        }
        self.remove_all(|key| key.application.as_str() == JOBS);
        if !self.operator.lock().may_have_unassigned() {
            return;
        }
        self.confirm().unwrap();
        self.run_for(70_000);
        for (node, workload) in self.unassigned_instances() {
            self.operator.lock().is_removing = true;
            let action = ClusterAction::Remove(Deletion { force: true, volumes: false });
            self.act(ActionRequest { workload, action, node: Some(node), cascade: false }).unwrap();
        }
    }

    /// Deploys and starts all [`CHAIN`] workloads, on random nodes.
    pub(super) fn start_chain(self: &Arc<Self>) {
        self.apply(&CHAIN);
        for workload in CHAIN.map(key) {
            let action = ClusterAction::Start;
            self.act(ActionRequest { workload, action, node: None, cascade: false }).unwrap();
        }
    }

    /// Updates a random subset of the [`CHAIN`] workloads in one apply.
    pub(super) fn update_chain_in_place(self: &Arc<Self>) {
        let [db, api, web] = CHAIN;
        let subsets: [&[&str]; 5] = [&[db], &[api], &[db, api], &[db, web], &CHAIN];
        let names = *self.pick(&subsets);
        self.apply(names);
    }

    /// Updates a [`CHAIN`] workload that has dependents to an image that cannot be pulled or
    /// started, so that its device rolls the update back.
    pub(super) fn deploy_failing_image(self: &Arc<Self>) {
        let (name, image) = (*self.pick(&CHAIN[..2]), *self.pick(&["unpullable:0", "inert:0"]));
        let event = self.operator.lock().next_version();
        let documents = parse(self.manifests_of(name, event).replace("app:0", image));
        let request = ClusterRequest::Apply(ClusterApply { documents, ..ClusterApply::default() });
        self.execute(format!("update {name} to {image}"), request).unwrap();
    }

    pub(super) fn remove_everything(self: &Arc<Self>) {
        self.operator.lock().is_removing = true;
        if self.scenario.has_batch {
            let documents = parse(batch_manifests(1, 0));
            let prune = ClusterApply {
                documents,
                prune: true,
                allow_removal: true,
                ..ClusterApply::default()
            };
            self.execute("prune the batch".to_owned(), ClusterRequest::Apply(prune)).unwrap();
        }
        self.remove_all(|_| true);
    }

    fn remove_all(self: &Arc<Self>, filter: impl Fn(&WorkloadKey) -> bool) {
        for (key, workload) in self.view().workloads() {
            if workload.stored.deletion.is_none() && filter(key) {
                let (workload, action) = (key.clone(), ClusterAction::Remove(Deletion::default()));
                self.act(ActionRequest { workload, action, node: None, cascade: false }).unwrap();
            }
        }
    }
}
