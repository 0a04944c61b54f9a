//! Tests the `/metrics` endpoint, including validation with Prometheus's `promtool`.

use std::io::Write;
use std::process::{Command, Stdio};

use bargee::domain::runtime::Health;

use crate::api::cluster::Cluster;
use crate::api::http::get;
use crate::support::fake_backend::{FakeBackend, WEB, modified, serve, view};

const NAMES: &str = "workload_state workload_restarts_total workload_last_exit_code \
    workload_cpu_seconds_total workload_memory_bytes workload_health deploys_total \
    deploys_in_flight node_up node_memory_capacity_bytes node_memory_reserved_bytes \
    workload_rolled_back node_disk_pressure image_downloaded_bytes_total \
    image_saved_bytes_total \
    node_gpu_capacity node_gpu_reserved node_storage_capacity_bytes node_storage_reserved_bytes \
    alerts_webhook_up alerts_queued alerts_sent_total alerts_dropped_total \
    node_cpu_capacity_cores node_cpu_reserved_cores journal_entries journal_replayed_total \
    journal_oldest_entry_age_seconds task_queue_length engine_up \
    engine_call_duration_seconds_count reconcile_step_duration_seconds_count \
    reconcile_loop_overruns_total \
    process_cpu_seconds_total process_resident_memory_bytes process_threads process_open_fds";

fn scrape(workloads: usize) -> String {
    let workload = |number| {
        let plain = view("shop", &format!("w{number}"), WEB);
        modified(plain, |status| {
            status.container.exit_code = Some(137);
            status.failures.restart_count = 2;
            status.health = Some(Health::Healthy);
        })
    };
    get(&serve(FakeBackend::new().with((0..workloads).map(workload))).socket, "/metrics").body
}

#[test]
#[ignore = "test.sh system"]
fn promtool_accepts_metrics_for_0_1_and_200_workloads() {
    for workloads in [0, 1, 200] {
        let mut check = Command::new("promtool");
        check.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut check =
            check.spawn().expect("promtool should be installed (Debian package prometheus)");
        check.stdin.take().unwrap().write_all(scrape(workloads).as_bytes()).unwrap();
        let checked = check.wait_with_output().unwrap();
        assert!(checked.status.success() && checked.stderr.is_empty(), "{checked:?}");
    }
}

#[test]
#[ignore = "test.sh system"]
fn promtool_accepts_the_example_rules_and_their_tests_pass() {
    for args in [
        ["check", "rules", "examples/prometheus/rules.yaml"],
        ["test", "rules", "tests/fixtures/prometheus-rules-test.yaml"],
    ] {
        let mut promtool = Command::new("promtool");
        let output = promtool.args(args).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn example_rules_use_only_exported_metrics() {
    let coordinator = Cluster::with_nodes(&["n1"]);
    let exported = scrape(1) + &get(&coordinator.server.socket, "/metrics").body;
    let rules = include_str!("../../../examples/prometheus/rules.yaml");
    let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names: Vec<_> = words.filter(|word| word.starts_with("bargee_")).collect();
    assert!(!names.is_empty());
    for name in names {
        assert!(exported.contains(&format!("# TYPE {name} ")), "{name} is not exported");
    }
}

#[test]
fn metrics_have_documented_names_labels_and_values() {
    let text = scrape(1);
    for name in NAMES.split_whitespace() {
        assert!(text.contains(&format!("\nbargee_{name}{{node=\"gate-1\"")), "{name}: {text}");
    }
    let labels =
        text.split(['{', ',']).filter_map(|part| part.split_once("=\"")).map(|pair| pair.0);
    for label in labels {
        assert!(["node", "application", "workload", "engine", "le"].contains(&label), "{label}");
    }
    let workload_labels = r#"{node="gate-1",application="shop",workload="w0"}"#;
    for line in [
        format!("workload_state{workload_labels} 1"),
        format!("workload_restarts_total{workload_labels} 2"),
        format!("workload_last_exit_code{workload_labels} 137"),
        format!("workload_cpu_seconds_total{workload_labels} 1.5"),
        format!("workload_memory_bytes{workload_labels} 3145728"),
        format!("workload_health{workload_labels} 1"),
        r#"reconcile_step_duration_seconds_bucket{node="gate-1",le="0.00001"} 0"#.to_owned(),
        r#"reconcile_step_duration_seconds_bucket{node="gate-1",le="0.0001"} 1"#.to_owned(),
    ] {
        assert!(text.contains(&format!("\nbargee_{line}\n")), "{line}: {text}");
    }
}
