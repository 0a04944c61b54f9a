//! Renders metrics in the Prometheus text format. Label values are not escaped, because node,
//! pool and workload names cannot contain characters that need it.

use super::family::{Family, Metrics, NodeSample, Values, seconds};
use crate::domain::ids::WorkloadKey;
use crate::limits::BUCKETS_US;

/// The HTTP content type of the Prometheus text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Renders the metrics in the Prometheus text format.
pub fn render(metrics: &Metrics) -> String {
    let mut lines = Vec::new();
    for Family { name, help, values } in &metrics.families {
        let kind = match values {
            Values::Durations(_) => "histogram",
            _ if name.ends_with("_total") => "counter",
            _ => "gauge",
        };
        lines.push(format!("# HELP bargee_{name} {help}\n# TYPE bargee_{name} {kind}\n"));
        // In a coordinator's metrics, `node` is the node that a series describes.
        let agent_label = if name.starts_with("cluster_") { "hostname" } else { "node" };
        let mut labels = format!("{agent_label}=\"{}\"", metrics.node);
        if name.starts_with("engine_") {
            labels.push_str(&format!(",engine=\"{}\"", metrics.engine));
        }
        let mut line = |suffix: &str, extra_labels: &str, value: f64| {
            lines.push(format!("bargee_{name}{suffix}{{{labels}{extra_labels}}} {value}\n"));
        };
        match values {
            Values::Node(value) => value.iter().for_each(|value| line("", "", *value)),
            Values::Workloads(all) => {
                for (WorkloadKey { application, name }, value) in all {
                    let extra = format!(",application=\"{application}\",workload=\"{name}\"");
                    line("", &extra, *value);
                }
            }
            Values::ClusterNodes(all) => {
                for NodeSample { node, pool, value } in all {
                    let pool = pool.as_ref().map_or("", |pool| pool.as_str());
                    line("", &format!(",pool=\"{pool}\",node=\"{node}\""), *value);
                }
            }
            Values::CatalogItems(all) => {
                for (kind, state, count) in all {
                    line("", &format!(",kind=\"{}\",state=\"{state}\"", kind.as_str()), *count);
                }
            }
            Values::Durations(histogram) => {
                for (upper_bound, count) in BUCKETS_US.into_iter().zip(histogram.bucket_counts) {
                    line("_bucket", &format!(",le=\"{}\"", seconds(upper_bound)), count as f64);
                }
                line("_bucket", ",le=\"+Inf\"", histogram.count as f64);
                line("_sum", "", seconds(histogram.sum_us));
                line("_count", "", histogram.count as f64);
            }
        }
    }
    lines.concat()
}
