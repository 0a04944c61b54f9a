//! Renders metrics in the statsd format.

use super::collect::{Family, Metrics, Values, seconds};

/// Renders the metrics as statsd gauges: `bargee.NODE.NAME[.APPLICATION.WORKLOAD]:VALUE|g`.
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
            Values::Durations(histogram) => {
                line("_sum", seconds(histogram.sum_us));
                line("_count", histogram.count as f64);
            }
        }
    }
    lines
}
