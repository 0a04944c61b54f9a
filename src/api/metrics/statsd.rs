//! Renders metrics in the statsd format.

use super::family::{Family, Metrics, NodeSample, Values, seconds};

/// Renders the metrics as statsd gauges: `bargee.NODE.NAME[.APPLICATION.WORKLOAD]:VALUE|g`.
/// A coordinator's metrics about the nodes of its cluster end in the name of that node instead.
/// Counters are sent as running totals, so a lost datagram loses no data. Histograms send only
/// their sum and count.
pub fn render(metrics: &Metrics) -> Vec<String> {
    let (node, mut lines) = (metrics.node.replace('.', "_"), Vec::new());
    for Family { name, values, .. } in &metrics.families {
        let mut line = |suffix: &str, value: f64| {
            let key = format!("bargee.{node}.{name}{suffix}");
            // statsd treats a signed gauge value as a delta, so reset the gauge to zero before
            // sending a negative value.
            let zero = if value < 0.0 { format!("{key}:0|g\n") } else { String::new() };
            lines.push(format!("{zero}{key}:{value}|g\n"));
        };
        match values {
            Values::Node(value) => value.iter().for_each(|value| line("", *value)),
            Values::Workloads(all) => {
                for (key, value) in all {
                    line(&format!(".{}.{}", key.application, key.name), *value);
                }
            }
            Values::ClusterNodes(all) => {
                for NodeSample { node, value, .. } in all {
                    line(&format!(".{}", node.as_str().replace('.', "_")), *value);
                }
            }
            Values::CatalogItems(all) => {
                for (kind, state, count) in all {
                    line(&format!(".{}.{state}", kind.as_str()), *count);
                }
            }
            Values::Durations(histogram) => {
                line("_sum", seconds(histogram.sum_us));
                line("_count", histogram.count as f64);
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::ids::NodeName;

    #[test]
    fn name_of_a_cluster_node_is_one_segment_of_the_key() {
        let sample = NodeSample { node: NodeName::parse("n.1").unwrap(), pool: None, value: 1.0 };
        let values = Values::ClusterNodes(vec![sample]);
        let families = vec![Family { name: "cluster_node_up", help: "", values }];
        let metrics = Metrics { node: "c.1".into(), engine: "none", families };
        assert_eq!(render(&metrics), ["bargee.c_1.cluster_node_up.n_1:1|g\n"]);
    }
}
