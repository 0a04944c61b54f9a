//! The metrics in a form that does not depend on the output format.

use crate::api::backend::counters::Histogram;
use crate::domain::ids::{DnsLabel, NodeName, WorkloadKey};
use crate::domain::spec::ItemKind;

/// A snapshot of all metrics.
#[derive(Debug)]
pub struct Metrics {
    pub node: String,
    pub engine: &'static str,
    pub families: Vec<Family>,
}

/// All samples that share one metric name. A name that ends in `_total` denotes a counter.
#[derive(Debug)]
pub struct Family {
    /// Metric name without the `bargee_` prefix.
    pub name: &'static str,
    pub help: &'static str,
    pub values: Values,
}

#[derive(Debug)]
pub enum Values {
    /// A metric with a single value for the whole node, or `None` if the value is unknown.
    Node(Option<f64>),
    /// One value for each workload to which the metric applies.
    Workloads(Vec<(WorkloadKey, f64)>),
    /// One value for each node of the cluster.
    ClusterNodes(Vec<NodeSample>),
    /// The number of models, and of knowledge bases, in each download state (in lower case).
    CatalogItems(Vec<(ItemKind, String, f64)>),
    Durations(Histogram),
}

/// The value of a metric for one node of the cluster.
#[derive(Debug)]
pub struct NodeSample {
    pub node: NodeName,
    pub pool: Option<DnsLabel>,
    pub value: f64,
}

pub(super) fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
