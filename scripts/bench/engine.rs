//! Measures the agent's memory, idle cost and event latency on a real engine, through a recording
//! proxy.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bargee::domain::ids::{ContainerId, EngineKind};
use bargee::engine::{Engine, Timeouts};
use bargee::limits;

use crate::Result;
use crate::agent::{Agent, AgentLauncher, manifests, string_field};
use crate::process::{self, MemoryGoals, report_memory};
use crate::proxy::{HTTP2_CALL, Proxy};
use crate::report::{Report, median};
use crate::stopwatch::{now, pause};

const WORKLOADS: usize = 100;
const EVENTS: usize = 20;
const LIST: &str = "GET /containers/json";
const MEMORY_GOALS: MemoryGoals = MemoryGoals { rss: Some(12.0), anonymous: Some(4.0) };

/// A real container engine to run the benchmarks on.
#[derive(Clone)]
pub struct TargetEngine {
    pub name: EngineKind,
    /// Path of the engine's Unix socket.
    pub socket: PathBuf,
}

impl TargetEngine {
    /// Parses `KIND=SOCKET`, for example `docker=/run/docker.sock`.
    pub fn parse(text: &str) -> Result<Self> {
        let (name, socket) = text.split_once('=').ok_or("expected an engine as KIND=SOCKET")?;
        let name = EngineKind::parse(name).ok_or("unknown engine kind")?;
        Ok(Self { name, socket: socket.into() })
    }

    /// Returns the same engine client that the agent uses.
    pub fn client(&self) -> Result<Engine> {
        let directory = std::env::temp_dir();
        Ok(Engine::new(self.name, &self.socket, &directory, Timeouts::default())?)
    }
}

/// Runs the benchmarks on a real engine and prints the results.
pub fn measure(
    report: &mut Report,
    program: &Path,
    target: &TargetEngine,
    quick: bool,
) -> Result<()> {
    let engine = target.client()?;
    let proxy = Proxy::start(target)?;
    let launcher =
        AgentLauncher::new(program, &TargetEngine { socket: proxy.socket(), ..target.clone() })?;
    let agent = launcher.start()?;
    // Wait until the agent has taken its first sample of workload CPU and memory usage.
    pause(Duration::from_secs(if quick { 2 } else { 12 }));
    report_memory(report, "0 workloads", agent.pid(), MemoryGoals::default())?;

    agent.apply(&manifests("idle", WORKLOADS))?;
    agent.wait_for("Running", WORKLOADS as u64)?;
    // Once a container has run long enough to count as stable, the agent writes that to the store
    // after a short delay. Wait for these writes so that they do not fall into the minute in which
    // the agent's idle cost is measured.
    let stable_written_ms = limits::MIN_STABLE_MS + limits::ROW_WRITE_INTERVAL_MS + 2_000;
    pause(Duration::from_millis(if quick { 2_000 } else { stable_written_ms }));
    if quick {
        report.note("--quick: skipped the idle minute");
    } else {
        measure_idle_minute(report, &agent, &proxy)?;
    }
    report_memory(report, "100 workloads", agent.pid(), MEMORY_GOALS)?;
    measure_event_latency(report, &agent, &proxy, &engine)?;
    agent.stop_without_shutdown_exits();

    let agent = launcher.start()?;
    agent.wait_for("Running", (WORKLOADS - EVENTS) as u64)?;
    pause(Duration::from_secs(if quick { 2 } else { 12 }));
    report_memory(report, "100 workloads, after agent restart", agent.pid(), MEMORY_GOALS)?;
    agent.remove_all()
}

/// Measures the agent during one idle minute, in which it lists all containers once and samples
/// their resource usage six times.
fn measure_idle_minute(report: &mut Report, agent: &Agent, proxy: &Proxy) -> Result<()> {
    proxy.clear();
    let (started, before) = (now(), process::usage(agent.pid())?);
    pause(Duration::from_secs(60));
    let usage = process::usage(agent.pid())?.since(&before);
    let minute = started.elapsed().as_nanos() as f64;
    let percent = |ns: u64| ns as f64 / minute * 100.0;
    let total: u64 = usage.cpu_ns.values().sum();
    let stats = usage.cpu_ns.get("stats").copied().unwrap_or(0);
    let name = |what| format!("idle minute, 100 workloads: {what}");
    report.figure(&name("CPU without stats"), percent(total - stats), "%", None);
    report.figure(&name("CPU with stats"), percent(total), "%", Some(0.05));
    report.figure(&name("bytes written"), usage.bytes_written as f64, "B", Some(0.0));
    report.figure(&name("wakeups"), usage.wakeups.values().sum::<u64>() as f64, "", None);

    let mut calls: BTreeMap<String, usize> = BTreeMap::new();
    for exchange in proxy.exchanges() {
        *calls.entry(exchange.line).or_default() += 1;
    }
    // containerd needs two list calls: one for sandboxes and one for containers.
    let (list, max_calls) =
        if calls.contains_key(HTTP2_CALL) { (HTTP2_CALL, 2.0) } else { (LIST, 1.0) };
    let lists = calls.remove(list).unwrap_or(0);
    report.figure(&name("list calls"), lists as f64, "calls", Some(max_calls));
    report.figure(&name("other calls"), calls.values().sum::<usize>() as f64, "calls", Some(0.0));
    for (thread, wakes) in usage.wakeups.iter().filter(|(_, wakes)| **wakes > 0) {
        let cpu = usage.cpu_ns.get(thread).copied().unwrap_or(0) as f64 / 1e6;
        report.note(&format!("idle minute: thread {thread} woke {wakes} times, {cpu:.2} ms CPU"));
    }
    Ok(())
}

/// Measures the time from when the proxy forwards a container's exit event until the API shows the
/// new state.
fn measure_event_latency(
    report: &mut Report,
    agent: &Agent,
    proxy: &Proxy,
    engine: &Engine,
) -> Result<()> {
    let all = agent.get("/v1/ms")?;
    let all = all["items"].as_array().cloned().unwrap_or_default();
    let mut transitions = agent.transitions()?;
    let (mut total_ms, mut agent_ms) = (Vec::new(), Vec::new());
    let exit_marker = match engine.kind() {
        // Some Podman versions name the container exit event `died` instead of `die`, so only the
        // prefix is matched.
        EngineKind::Docker | EngineKind::Podman => r#""Action":"die"#,
        EngineKind::Containerd => "/tasks/exit",
    };
    for item in all.iter().take(EVENTS) {
        let (uid, id) = (string_field(item, "uid"), string_field(item, "containerId"));
        proxy.clear();
        engine.signal(&ContainerId::new(id.as_str()), "SIGKILL").map_err(|f| f.to_string())?;
        while string_field(&transitions.next()?, "uid") != uid {}
        let workload = agent.get(&format!("/v1/ms/{uid}"))?;
        let end = now();
        if string_field(&workload, "state") != "Failed" {
            return Err(format!("the workload is not reported as failed: {workload}").into());
        }
        let forwarded_at = proxy
            .event_forwarded_at(&[&id, exit_marker])
            .ok_or("the proxy did not see the exit event")?;
        let mut requests = proxy.exchanges();
        requests.retain(|request| request.requested_at > forwarded_at);
        let first_sent = requests.iter().map(|request| request.requested_at).min();
        let last_response = requests.iter().map(|request| request.responded_at).max();
        let waited = first_sent
            .zip(last_response)
            .map(|(first_sent, last_response)| last_response - first_sent);
        let waited = waited.ok_or("the agent sent no request after the exit event")?;
        total_ms.push((end - forwarded_at).as_secs_f64() * 1e3);
        agent_ms.push((end - forwarded_at).saturating_sub(waited).as_secs_f64() * 1e3);
    }
    report.figure("event to API, including engine calls", median(&total_ms), "ms", None);
    report.figure("event to API, excluding engine calls", median(&agent_ms), "ms", Some(5.0));
    let worst = total_ms.iter().copied().fold(0.0, f64::max);
    report.figure("event to API, slowest of 20", worst, "ms", None);
    Ok(())
}
