//! Renders metrics in the Prometheus text format and the statsd format. Label values are not
//! escaped, because node and workload names cannot contain characters that need it.

use super::{Family, Metrics, Values};
use crate::limits::BUCKETS_US;

/// The HTTP content type of the Prometheus text format.
pub const PROMETHEUS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

/// Renders the metrics in the Prometheus text format.
pub fn prometheus(metrics: &Metrics) -> String {
    let mut lines = Vec::new();
    for Family { name, help, values } in &metrics.families {
        let kind = match values {
            Values::Durations(_) => "histogram",
            _ if name.ends_with("_total") => "counter",
            _ => "gauge",
        };
        lines.push(format!("# HELP bargee_{name} {help}\n# TYPE bargee_{name} {kind}\n"));
        let mut labels = format!("node=\"{}\"", metrics.node);
        if name.starts_with("engine_") {
            labels.push_str(&format!(",engine=\"{}\"", metrics.engine));
        }
        let mut line = |suffix: &str, extra_labels: &str, value: f64| {
            lines.push(format!("bargee_{name}{suffix}{{{labels}{extra_labels}}} {value}\n"));
        };
        match values {
            Values::Node(value) => value.iter().for_each(|value| line("", "", *value)),
            Values::Workloads(all) => {
                for (view, value) in all {
                    let (application, name) =
                        (&view.manifest.key.application, &view.manifest.key.name);
                    line(
                        "",
                        &format!(",application=\"{application}\",workload=\"{name}\""),
                        *value,
                    );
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

/// Renders the metrics as statsd gauges: `bargee.NODE.NAME[.APPLICATION.WORKLOAD]:VALUE|g`.
/// Counters are sent as running totals, so a lost datagram loses no data. Histograms send only
/// their sum and count.
pub fn statsd(metrics: &Metrics) -> Vec<String> {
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
                for (view, value) in all {
                    let key = &view.manifest.key;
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
