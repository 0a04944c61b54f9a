//! Works out which writes make the reports in the cluster store match a node's current state.

use std::collections::BTreeMap;

use crate::cluster::store::{ClusterStore, StoreResult};
use crate::domain::cluster::keys::{Key, reports_prefix};
use crate::domain::cluster::transaction::{Entry, Value, encode};
use crate::domain::ids::{InstanceId, NodeName};
use crate::domain::report::{InstanceReport, NodeReport};
use crate::limits::{CLUSTER_REPORT_BYTES, CLUSTER_REPORT_MESSAGE_BYTES};
use crate::util::text::truncate;

/// The status that a node writes to the cluster store, about itself and its instances.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Reports {
    /// The node's description of itself.
    pub node: NodeReport,
    /// The reports about the node's instances. Stored reports about other instances are deleted.
    pub instances: BTreeMap<InstanceId, InstanceReport>,
}

/// The reports that the cluster store holds for a node.
pub(super) struct StoredReports {
    node: NodeName,
    node_report: Entry,
    others: BTreeMap<String, Value>,
    /// The index in `others` of the instance report that was last sampled.
    sampled: usize,
}

impl StoredReports {
    /// Lists the reports of `node`.
    pub fn list(store: &dyn ClusterStore, node: &NodeName) -> StoreResult<Self> {
        let entries = store.list(&reports_prefix(node))?.into_iter();
        let mut others: BTreeMap<_, _> =
            entries.filter_map(|entry| Some((entry.key, entry.value?))).collect();
        others.remove(&Key::Heartbeat(node.clone()).to_string());
        let key = Key::NodeReport(node.clone()).to_string();
        let node_report = Entry { value: others.remove(&key), key };
        Ok(Self { node: node.clone(), node_report, others, sampled: 0 })
    }

    /// Returns reports to compare with the cluster store: the node report, and one instance report
    /// after another. Comparing all reports every time would cost too much traffic.
    pub fn next_sample(&mut self) -> impl Iterator<Item = Entry> {
        self.sampled = (self.sampled + 1) % self.others.len().max(1);
        let instance = self.others.iter().nth(self.sampled);
        let instance =
            instance.map(|(key, value)| Entry { key: key.clone(), value: Some(value.clone()) });
        std::iter::once(self.node_report.clone()).chain(instance)
    }

    /// Records `reports` as stored, and returns the writes that store them. The node report comes
    /// last, because it acknowledges the change that the instance reports describe.
    pub fn replace(&mut self, reports: Reports) -> Vec<Entry> {
        let instances = reports.instances.into_iter().map(|(id, report)| {
            (Key::InstanceReport(self.node.clone(), id).to_string(), encode_instance(report))
        });
        let wanted: BTreeMap<String, Value> = instances.collect();
        let stale = self.others.keys().filter(|key| !wanted.contains_key(*key));
        let changed = wanted.iter().filter(|(key, value)| self.others.get(*key) != Some(*value));
        let mut writes: Vec<Entry> = stale
            .chain(changed.map(|(key, _)| key))
            .map(|key| Entry { key: key.clone(), value: wanted.get(key).cloned() })
            .collect();
        self.others = wanted;
        let node_report = Some(encode_node(reports.node));
        if self.node_report.value != node_report {
            self.node_report.value = node_report;
            writes.push(self.node_report.clone());
        }
        writes
    }
}

/// Encodes an instance report, without its details if coordinators would ignore it as too large.
fn encode_instance(mut report: InstanceReport) -> Value {
    if let Some(rejection) = &mut report.rejection {
        shorten(&mut rejection.message);
    }
    let value = encode(&report);
    match &mut report.status {
        Some(status) if value.len() > CLUSTER_REPORT_BYTES => status.details = Default::default(),
        _ => return value,
    }
    encode(&report)
}

/// Encodes a node report, and shortens its lists until coordinators accept its size. A host port
/// that is left out is harmless, because the node checks for port conflicts itself.
fn encode_node(mut report: NodeReport) -> Value {
    report.conditions.iter_mut().for_each(|condition| shorten(&mut condition.message));
    loop {
        let value = encode(&report);
        let ports = &mut report.other_sources.ports;
        if value.len() <= CLUSTER_REPORT_BYTES {
            return value;
        } else if !ports.is_empty() {
            ports.truncate(ports.len() / 2);
        } else if report.conditions.pop().is_none() {
            return value;
        }
    }
}

fn shorten(message: &mut String) {
    message.truncate(truncate(message, CLUSTER_REPORT_MESSAGE_BYTES).len());
}
