//! Tests of the agent's observability: Prometheus metrics, statsd, Sentry reports and the debug
//! commands.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::thread;

use bargee::domain::timing::Timing;
use bargee::os::log_context;
use bargee::telemetry::sentry::dsn::Dsn;
use bargee::telemetry::sentry::{self, ErrorReporter};
use serde_json::{Value, json};

use crate::support::certificates::Certificates;
use crate::support::device::{Device, TIMING, service};
use crate::support::scripted_engine::Route;
use crate::support::timing::SHORT;
use crate::support::{DEADLINE, until};

/// Fetches `/metrics` and returns the value of each Prometheus series.
fn scrape(device: &Device) -> BTreeMap<String, String> {
    let text = device.get("/metrics").unwrap().1;
    let series =
        text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
    series.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[test]
#[ignore = "test.sh --full scale"]
fn removed_workloads_leak_no_series_and_scrapes_skip_the_engine() {
    let device = Device::running(&["other"]);
    let (baseline_count, mut series_with_web) = (scrape(&device).len(), None);
    for _ in 0..100 {
        device.deploy(&service("web"));
        device.until_running(&["web"]);
        let series: Vec<_> = scrape(&device).into_keys().collect();
        assert!(series.len() > baseline_count);
        assert_eq!(series_with_web.get_or_insert(series.clone()), &series);
        device.request("DELETE", "/v1/ms/web", "");
        until("the workload to be removed", || (device.workloads().len() == 1).then_some(()));
    }
    let engine_reads = device.engine.count(Route::Inspect) + device.engine.count(Route::List);
    let all: Vec<_> = (0..20).map(|_| scrape(&device)).collect();
    // Allow a few engine requests, because the agent's periodic container list may run during the
    // scrapes.
    assert!(
        device.engine.count(Route::Inspect) + device.engine.count(Route::List) <= engine_reads + 3
    );
    assert_eq!(
        (all[0].len(), &*all[0][r#"bargee_deploys_total{node="device"}"#]),
        (baseline_count, "101")
    );
}

/// Receives statsd datagrams until they hold one complete batch of metrics in which the workload
/// `web` is running.
fn next_statsd_round(listener: &UdpSocket) -> String {
    let (mut buffer, mut sent) = ([0; 2_000], String::new());
    while !sent.contains("workload_state.default.web:1|") || !sent.contains("process_open_fds") {
        let length = listener.recv(&mut buffer).unwrap();
        let datagram = std::str::from_utf8(&buffer[..length]).unwrap();
        sent =
            if datagram.contains("workload_state") { datagram.to_owned() } else { sent + datagram };
    }
    sent
}

/// Returns the statsd line for a Prometheus sample, without the value if that changes constantly.
/// Histogram buckets are not sent to statsd.
fn statsd_line((series, value): (String, String)) -> Option<String> {
    let name = series["bargee_".len()..].split('{').next().unwrap();
    let workload = if series.contains("workload=") { ".default.web" } else { "" };
    let changes = ["process_", "engine_call", "step_"].iter().any(|start| name.starts_with(start));
    let value = if changes { String::new() } else { format!("{value}|g\n") };
    (!name.ends_with("_bucket")).then(|| format!("bargee.device.{name}{workload}:{value}"))
}

#[test]
fn statsd_matches_prometheus_and_may_be_unavailable() {
    let listener = UdpSocket::bind("127.0.0.1:0").unwrap();
    listener.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut device = Device::new();
    device.set_timing(Timing { statsd: SHORT, ..TIMING });
    device.set_env("BARGEE_STATSD", listener.local_addr().unwrap().to_string());
    device.start();
    device.deploy(&service("web"));
    device.until_running(&["web"]);
    // The first batches of statsd metrics show the deploy in progress, so compare each batch with
    // the current Prometheus values.
    until("statsd to get the values of a scrape", || {
        let sent = next_statsd_round(&listener);
        let expected = scrape(&device).into_iter().filter_map(statsd_line);
        let unsent: Vec<_> = expected.filter(|line| !sent.contains(line)).collect();
        println!("not sent: {unsent:?}");
        unsent.is_empty().then_some(())
    });
    drop(listener);
    until("a warning", || device.log().contains("failed to send metrics to statsd").then_some(()));
    assert_eq!(device.not_ready_reason(), None);
}

/// Starts a fake Sentry server and returns its listener and DSN.
fn fake_sentry() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let dsn = format!("http://the-key@{}/7", listener.local_addr().unwrap());
    (listener, dsn)
}

/// Waits for the next Sentry report and returns its event payload.
fn next_report(sink: &TcpListener) -> Value {
    read_report(until("a report", || sink.accept().ok()).0)
}

fn read_report(stream: impl Read + Write) -> Value {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> =
        (&mut stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    assert_eq!(head[0], "POST /api/7/envelope/ HTTP/1.1");
    assert!(head.iter().any(|line| line.ends_with("sentry_key=the-key")), "{head:?}");
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut body).unwrap();
    // Sending the fake Sentry server's response may fail if the reporting process has already
    // exited, which is fine.
    let _ = stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    serde_json::from_slice(body.split(|byte| *byte == b'\n').nth(2).unwrap()).unwrap()
}

#[test]
fn errors_and_fatal_exits_are_reported_to_sentry() {
    let (sink, dsn) = fake_sentry();
    let mut device = Device::new();
    device.configure(&format!("sentryDsn: {dsn}"));
    device.start();
    device.configure("workers: many");
    device.reload();
    let error = next_report(&sink);
    assert_eq!((&error["level"], &error["server_name"]), (&json!("error"), &json!("device")));
    assert!(
        error["exception"]["values"][0]["value"].as_str().unwrap().contains("workers: must be")
    );
    assert!(error["culprit"].as_str().unwrap().starts_with("src/agent/reload.rs:"));
    assert!(!device.get("/v1/system/config").unwrap().1.contains("the-key"));

    // A second agent on the same data directory fails to start, and must report that as a fatal
    // error.
    device.configure(&format!("sentryDsn: {dsn}"));
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(device.fail_to_start().code, 1));
        assert_eq!(next_report(&sink)["level"], "fatal");
    });
}

#[test]
fn report_is_sent_over_https_to_a_server_in_the_trust_store() {
    let ((sink, dsn), certificates) = (fake_sentry(), Certificates::new());
    let mut device = Device::new();
    device.set_env("SSL_CERT_FILE", certificates.ca.to_str().unwrap());
    device.configure(&format!("sentryDsn: {}", dsn.replace("http", "https")));
    device.start();
    device.configure("workers: many");
    device.reload();
    let tls = rustls::ServerConnection::new(certificates.server_config()).unwrap();
    let stream = rustls::StreamOwned::new(tls, until("a report", || sink.accept().ok()).0);
    assert_eq!(read_report(stream)["level"], "error");
}

/// A logger that forwards to Sentry only the records of the test's panicking thread.
struct SingleThreadLogger(ErrorReporter);

impl log::Log for SingleThreadLogger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        thread::current().name() == Some("doomed")
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            self.0.report(record);
        }
    }

    fn flush(&self) {}
}

/// The agent cannot be made to panic on demand, so this test panics in the test process instead.
#[test]
fn panic_is_reported_with_stack_caller_and_task() {
    fn has_a_bug() {
        log_context::set("10.0.0.7:4711", "request 9".to_owned());
        panic!("on purpose");
    }
    let (sink, dsn) = fake_sentry();
    let reports = ErrorReporter::start(Dsn::parse(&dsn).unwrap(), "device".to_owned()).unwrap();
    log::set_boxed_logger(Box::new(SingleThreadLogger(reports))).unwrap();
    log::set_max_level(log::LevelFilter::Error);
    sentry::log_panics();
    bargee::os::thread::spawn("doomed", has_a_bug).unwrap().join().unwrap_err();
    let event = next_report(&sink);
    let tags = json!([["caller", "10.0.0.7:4711"], ["task", "request 9"], ["thread", "doomed"]]);
    assert_eq!((&event["level"], &event["tags"]), (&json!("fatal"), &tags));
    let panic = &event["exception"]["values"][0];
    assert!(panic["value"].as_str().unwrap().ends_with("on purpose"), "{panic}");
    assert!(panic["stacktrace"].to_string().contains("has_a_bug"), "{panic}");

    let secret = String::from("hunter2");
    bargee::os::thread::spawn("doomed", move || secret[..99].len()).unwrap().join().unwrap_err();
    let event = next_report(&sink).to_string();
    assert!(event.contains("telemetry.rs") && !event.contains("hunter2"), "{event}");
}

#[test]
fn debug_commands_need_opt_in_and_resolve_symbol_names() {
    let mut device = Device::started();
    let rejected = device.cli(&["debug", "threads"]);
    assert!(rejected.code == 3 && rejected.err.contains("set `debug: true`"), "{rejected:?}");
    device.sigterm();
    device.set_env("BARGEE_DEBUG", "true");
    device.start();
    device.deploy(&service("web"));
    let threads = device.cli(&["debug", "threads"]).out;
    for fragment in
        ["\nmonitor: ", "    bargee::agent::monitor::Monitor::run\n", "\napi-acceptor: "]
    {
        assert!(threads.contains(fragment), "{fragment}: {threads}");
    }
    // Keep the agent busy parsing manifests, so that the parser shows up in the profile.
    let many: String = (0..300).map(|number| service(&format!("w{number}"))).collect();
    let saved = thread::scope(|scope| {
        let profile =
            scope.spawn(|| device.cli(&["debug", "profile", "--seconds", "2", "-o", "json"]));
        while !profile.is_finished() {
            device.post("/v1/deploy/microservices:apply?dryRun", many.as_bytes());
        }
        profile.join().unwrap().out
    });
    // The parsed manifests have been freed again.
    let memory = device.cli(&["debug", "memory", "-o", "json"]).out;
    let memory: bargee::api::wire::AgentMemory = serde_json::from_str(&memory).unwrap();
    assert!(0 < memory.heap_bytes && memory.heap_bytes < memory.peak_heap_bytes, "{memory:?}");
    assert!(memory.peak_heap_bytes < 64 << 20, "{memory:?}");
    device.sigterm();
    crate::support::agent::write_file(&device.path("profile"), saved.as_bytes());
    let (from, symbols) = (device.path("profile"), env!("CARGO_BIN_EXE_bargee"));
    let read =
        device.cli(&["debug", "profile", "--from", from.to_str().unwrap(), "--symbols", symbols]);
    assert!(read.out.contains("%  ") && read.out.contains("bargee::manifest::parse"), "{read:?}");
}
