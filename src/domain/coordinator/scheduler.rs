//! Decides whether a workload may be placed on a node. The filters apply to new placements only:
//! an instance stays on its node until an operator changes its placement or the node's labels.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::rollout::members::competitors;
use super::view::{ClusterView, NodeView};
use crate::domain::cluster::assignment::{Allocation, Instance, Tombstone, placement_digest};
use crate::domain::cluster::desired::{ParsedWorkload, Placement};
use crate::domain::ids::NodeName;
use crate::domain::report::NodeReport;
use crate::domain::spec::{WorkloadManifest, engine_support};
use crate::util::text::count_of;

/// Why a workload cannot be placed on a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mismatch {
    /// The node's labels or pool do not match the selector.
    Selector,
    /// The node waits for `bargee node approve`.
    PendingApproval,
    /// The node lacks a value that the manifest refers to as `{nodeEnv: KEY}`.
    NodeEnv,
    /// The node's architecture is not that of `spec.platform`.
    Architecture,
    /// The node's engine does not support a field of the manifest.
    Engine,
    /// Another workload on the node has one of the host ports.
    HostPort,
    /// The node has too little memory left for the reservation.
    Memory,
    /// The node has too few CPUs, or too few that are not dedicated through `cpuBind`.
    Cpus,
    /// The node has too few GPUs left.
    Gpus,
    /// The node has too little storage left for the reservation.
    Storage,
    /// The node is not up. Ignored for a workload whose placement names the node.
    Down,
    /// The node is cordoned.
    Cordoned,
    /// The node is pinned to the workloads that it has.
    Pinned,
    /// The node has an old version of a dependency, whose update waits for other workloads.
    DependencyUpdate,
    /// The node already has one of the workload's replicas.
    HasReplica,
}

impl Mismatch {
    /// Describes the mismatch as the predicate of a sentence about this many `nodes`.
    pub(super) fn predicate(self, nodes: usize) -> String {
        let (singular, plural, object) = match self {
            Self::Selector => ("does not match", "do not match", "the selector"),
            Self::PendingApproval => ("is", "are", "waiting for `bargee node approve`"),
            Self::NodeEnv => ("lacks", "lack", "a value; set it with `bargee node env`"),
            Self::Architecture => ("has", "have", "another architecture"),
            Self::Engine => ("has", "have", "an engine that does not support the manifest"),
            Self::HostPort => ("has", "have", "a host port in use"),
            Self::Memory => ("lacks", "lack", "memory"),
            Self::Cpus => ("lacks", "lack", "CPUs"),
            Self::Gpus => ("lacks", "lack", "GPUs"),
            Self::Storage => ("lacks", "lack", "storage"),
            Self::Down => ("is", "are", "down"),
            Self::Cordoned => ("is", "are", "cordoned"),
            Self::Pinned => ("is", "are", "pinned"),
            Self::DependencyUpdate => ("is", "are", "waiting to update a dependency"),
            Self::HasReplica => ("already has", "already have", "a replica"),
        };
        let verb = if nodes == 1 { singular } else { plural };
        format!("{verb} {object}")
    }
}

/// Why a workload has no instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotScheduled {
    /// The workload's manifest has no placement.
    NoPlacement,
    /// The workload is not placed until `bargee cluster confirm`.
    Unconfirmed,
    /// No node fits. Counts the nodes by the first filter that each of them fails.
    NoNodeFits(BTreeMap<Mismatch, usize>),
}

impl fmt::Display for NotScheduled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPlacement => f.write_str("the manifest has no spec.placement"),
            Self::Unconfirmed => f.write_str(
                "waiting for `bargee cluster confirm`, because the cluster store was wiped \
                 or restored",
            ),
            Self::NoNodeFits(counts) if counts.is_empty() => {
                f.write_str("the cluster has no nodes")
            }
            Self::NoNodeFits(counts) => {
                let reasons = counts.iter().map(|(reason, nodes)| {
                    format!("{} {}", count_of(*nodes, "node", "nodes"), reason.predicate(*nodes))
                });
                write!(f, "{}", reasons.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// Returns true if the workload's placement includes the node.
pub(super) fn selects(workload: &ParsedWorkload, name: &NodeName, node: &NodeView) -> bool {
    let placement = workload.stored.placement.as_ref();
    placement.is_some_and(|placement| placement.includes(name, node.settings.as_ref()))
}

/// Returns true if an operator's change has excluded the node from the workload's placement. The
/// cluster store may have lost a node's settings (labels and pool), so a selector excludes a node
/// without them only if the placement has changed since the node was assigned the workload.
/// `bargee cluster confirm` excludes a node by withdrawing its assignment.
pub(crate) fn excludes(workload: &ParsedWorkload, name: &NodeName, node: &NodeView) -> bool {
    let is_placement_changed = || {
        let current = workload.stored.placement.as_ref().map(placement_digest);
        let assigned = node.instances.values().filter_map(Instance::assignment);
        let mut own = assigned.filter(|assigned| assigned.workload == workload.manifest.key);
        own.any(|assigned| assigned.placement.is_some() && assigned.placement != current)
    };
    let withdrawn = node.settings.iter().flat_map(|settings| &settings.withdrawn);
    let mut withdrawn = withdrawn.filter_map(|id| node.instances.get(id));
    withdrawn.any(|instance| *instance.workload() == workload.manifest.key)
        || !selects(workload, name, node)
            && (!has_selector(workload) || node.settings.is_some() || is_placement_changed())
}

/// Returns true if the workload is placed by a selector, and so may have several instances.
pub(super) fn has_selector(workload: &ParsedWorkload) -> bool {
    matches!(workload.stored.placement, Some(Placement::Selector { .. }))
}

/// Returns true if no new instance of the workload is placed until `bargee cluster confirm`.
pub(super) fn awaits_confirm(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    workload.stored.replicas().is_some() && view.is_unconfirmed() || view.is_restored()
}

/// A node together with the resources that are taken on it.
pub(super) struct NodeLoad<'a> {
    name: &'a NodeName,
    node: &'a NodeView,
    /// The resources of assignments and of the node's non-cluster workloads.
    used: Allocation,
    assignments: u64,
    tombstones: Vec<Tombstone>,
}

impl<'a> NodeLoad<'a> {
    /// Returns the load that the node has with `instances`.
    pub fn new<'b>(
        name: &'a NodeName,
        node: &'a NodeView,
        instances: impl IntoIterator<Item = &'b Instance>,
    ) -> Self {
        let used = Allocation::sum(node.report.as_ref().map(|report| &report.other_sources));
        let mut load = Self { name, node, used, assignments: 0, tombstones: Vec::new() };
        for instance in instances {
            match instance {
                Instance::Assignment(assignment) => load.add(&assignment.allocation),
                Instance::Tombstone(tombstone) => load.tombstones.push(tombstone.clone()),
            }
        }
        load
    }

    /// Adds the resources of a newly placed instance to the node's load.
    pub fn add(&mut self, allocation: &Allocation) {
        self.used.add(allocation);
        self.assignments += 1;
    }

    /// Checks whether a new instance of the workload may be placed on the node.
    pub fn check(&self, workload: &ParsedWorkload) -> Result<(), Mismatch> {
        let (node, manifest) = (self.node, &*workload.manifest);
        require(selects(workload, self.name, node), Mismatch::Selector)?;
        require(!node.is_pending(), Mismatch::PendingApproval)?;
        require(node.missing_env(manifest).is_empty(), Mismatch::NodeEnv)?;
        // After the store has lost data, a node may already run the workload without an assignment.
        // Assigning it there takes no new resources, so skip the filters.
        if node.has_confirmed_claim(&manifest.key) {
            return Ok(());
        }
        // The node starts a new instance only after the workload's old instance is gone, so that
        // one's resources count as free.
        let others = self.tombstones.iter().filter(|tombstone| tombstone.workload != manifest.key);
        let used = Allocation::sum(others.map(|other| &other.allocation).chain([&self.used]));
        let wanted = Allocation::of(manifest);
        let is_taken = wanted.ports.iter().any(|port| port.overlaps_any(&used.ports));
        require(!is_taken, Mismatch::HostPort)?;
        if let Some(report) = &node.report {
            check_device(report, manifest, &wanted, &used)?;
        }
        // A joining node has its heartbeat before the report that the filters above need.
        let is_joining = node.is_connected() && node.report.is_none();
        require(node.is_up() && !is_joining || !has_selector(workload), Mismatch::Down)?;
        require(!node.is_pinned() || workload.stored.one_off.is_some(), Mismatch::Pinned)?;
        require(!node.is_cordoned(), Mismatch::Cordoned)
    }

    /// Orders nodes by their share of reserved memory and their number of instances. The number
    /// comes first for a workload that reserves no memory, or all such workloads would choose the
    /// same node.
    pub fn rank(&self, workload: &ParsedWorkload) -> (u64, u64) {
        let total = self.node.report.as_ref().map_or(0, |report| report.memory_bytes);
        let percent = self.used.memory_bytes.saturating_mul(100).checked_div(total);
        match (percent, workload.manifest.spec.resources.memory_reservation_bytes) {
            (None, _) => (u64::MAX, self.assignments),
            (Some(percent), Some(_)) => (percent, self.assignments),
            (Some(percent), None) => (self.assignments, percent),
        }
    }
}

fn check_device(
    report: &NodeReport,
    manifest: &WorkloadManifest,
    wanted: &Allocation,
    used: &Allocation,
) -> Result<(), Mismatch> {
    let spec = &manifest.spec;
    let architecture = spec.platform.as_ref().and_then(|platform| platform.split('/').nth(1));
    require(architecture.is_none_or(|name| name == report.architecture), Mismatch::Architecture)?;
    let unsupported = |engine| engine_support::unsupported(spec, engine).next();
    require(report.engine.and_then(unsupported).is_none(), Mismatch::Engine)?;
    let fits = |wanted: u64, used: u64, total: u64| wanted <= total.saturating_sub(used);
    require(fits(wanted.memory_bytes, used.memory_bytes, report.memory_bytes), Mismatch::Memory)?;
    // A node keeps one CPU for the workloads without `cpuBind`.
    let bindable = u64::from(report.cpus.saturating_sub(1)) * 1_000;
    let has_cpus = spec.resources.cpus_milli.unwrap_or(0).div_ceil(1_000) <= report.cpus
        && fits(wanted.bound_cpus_milli, used.bound_cpus_milli, bindable);
    require(has_cpus, Mismatch::Cpus)?;
    require(fits(wanted.gpus, used.gpus, report.gpus), Mismatch::Gpus)?;
    require(fits(wanted.storage_bytes, used.storage_bytes, report.storage_bytes), Mismatch::Storage)
}

fn require(condition: bool, otherwise: Mismatch) -> Result<(), Mismatch> {
    if condition { Ok(()) } else { Err(otherwise) }
}

/// Returns the least allocated node on which a one-off job fits.
pub(super) fn choose_node<'a>(view: &'a ClusterView, job: &ParsedWorkload) -> Option<&'a NodeName> {
    let nodes = view.nodes().iter();
    let loads = nodes.map(|(name, node)| NodeLoad::new(name, node, node.instances.values()));
    let best = loads.filter(|load| load.check(job).is_ok()).min_by_key(|load| load.rank(job))?;
    Some(best.name)
}

/// Returns why the leader can place no new instance of the workload, or `None` if one fits on a
/// node. The nodes in `hosts` already have an instance and are skipped. `is_updating` tells whether
/// a node waits to update one of the workload's dependencies.
pub(super) fn explain(
    view: &ClusterView,
    workload: &ParsedWorkload,
    hosts: &BTreeSet<&NodeName>,
    is_updating: impl Fn(&NodeName) -> bool,
) -> Option<NotScheduled> {
    let unknown = NodeView::default();
    let nodes: Vec<_> = match &workload.stored.placement {
        None => return Some(NotScheduled::NoPlacement),
        _ if awaits_confirm(view, workload) => return Some(NotScheduled::Unconfirmed),
        Some(Placement::Node(name)) => vec![(name, view.nodes().get(name).unwrap_or(&unknown))],
        Some(Placement::Selector { .. }) => view.nodes().iter().collect(),
    };
    let mut counts = BTreeMap::new();
    if workload.stored.replicas().is_some() && !hosts.is_empty() {
        counts.insert(Mismatch::HasReplica, hosts.len());
    }
    for (name, node) in nodes.into_iter().filter(|(name, _)| !hosts.contains(name)) {
        // Check the selector first, because adding up a node's load takes much longer.
        let result = require(selects(workload, name, node), Mismatch::Selector).and_then(|()| {
            NodeLoad::new(name, node, competitors(view, workload, node)).check(workload)
        });
        let result = result.and_then(|()| require(!is_updating(name), Mismatch::DependencyUpdate));
        *counts.entry(result.err()?).or_default() += 1;
    }
    Some(NotScheduled::NoNodeFits(counts))
}
