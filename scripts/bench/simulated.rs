//! Measures the agent on the fake engine: deploying and restarting with 1,000 workloads, and the
//! agent's own share of event latency.

use std::path::Path;
use std::time::Duration;

use bargee::domain::ids::EngineKind;

use crate::Result;
use crate::agent::{Agent, AgentLauncher, manifests, string_field};
use crate::engine::TargetEngine;
use crate::process::{MemoryGoals, report_memory};
use crate::report::{Report, median};
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause, seconds_since};

const WORKLOADS: usize = 1_000;
const EVENTS: usize = 50;
/// Long enough for the agent to list all containers, after which it releases free memory.
const SETTLE_TIME: Duration = Duration::from_secs(70);
const MEMORY_GOALS: MemoryGoals = MemoryGoals { rss: None, anonymous: Some(12.0) };

/// Runs the benchmarks on the fake engine and prints the results.
pub fn measure(report: &mut Report, program: &Path) -> Result<()> {
    let engine = ScriptedEngine::start()?;
    let target = TargetEngine { name: EngineKind::Docker, socket: engine.socket() };
    let launcher = AgentLauncher::new(program, &target)?;
    let agent = launcher.start()?;
    let started = now();
    // Apply the manifests in four requests, because a request body is limited to one megabyte.
    for part in 0..4 {
        agent.apply(&manifests(&format!("app-{part}"), WORKLOADS / 4))?;
    }
    // Poll the number of running workloads instead of following the stream of state transitions:
    // the agent does not retain all transitions when 1,000 workloads start at once.
    agent.wait_for("Running", WORKLOADS as u64)?;
    report.figure("scripted engine: 1000 to RUNNING", seconds_since(started), "s", None);
    report_memory(report, "1000 workloads, after deploy", agent.pid(), MemoryGoals::default())?;
    pause(SETTLE_TIME);
    report_memory(report, "1000 workloads, idle", agent.pid(), MEMORY_GOALS)?;
    measure_event_latency(report, &engine, &agent)?;
    agent.stop_without_shutdown_exits();

    engine.take_calls();
    let started = now();
    let agent = launcher.start()?;
    agent.wait_for("Running", (WORKLOADS - EVENTS) as u64)?;
    let took = started.elapsed().as_secs_f64();
    report.figure("agent restart, 1000 workloads: time to ready", took, "s", None);
    let calls = engine.take_calls();
    let calls = |name: &str| calls.get(name).copied().unwrap_or(0) as f64;
    let name = |what| format!("agent restart, 1000 workloads: {what}");
    report.figure(&name("lists"), calls("GET /containers/json"), "calls", Some(1.0));
    // The agent has to inspect the containers that exited during the latency benchmark, but should
    // not inspect running ones.
    let inspects = (calls("GET json") - EVENTS as f64).max(0.0);
    report.figure(&name("inspects of running ones"), inspects, "calls", Some(0.0));
    report.figure(&name("starts"), calls("POST start"), "calls", Some(0.0));
    pause(SETTLE_TIME);
    report_memory(report, "1000 workloads, after agent restart", agent.pid(), MEMORY_GOALS)
}

/// Measures the time from when the fake engine sends a container exit event until the API shows the
/// workload's new state. This includes the agent's inspect call.
fn measure_event_latency(
    report: &mut Report,
    engine: &ScriptedEngine,
    agent: &Agent,
) -> Result<()> {
    let all = agent.get("/v1/ms")?;
    let all = all["items"].as_array().cloned().unwrap_or_default();
    let mut transitions = agent.transitions()?;
    let mut durations = Vec::new();
    for item in all.iter().take(EVENTS) {
        let uid = string_field(item, "uid");
        let started = engine.exit_container(&string_field(item, "containerId"))?;
        while string_field(&transitions.next()?, "uid") != uid {}
        let workload = agent.get(&format!("/v1/ms/{uid}"))?;
        durations.push(started.elapsed().as_secs_f64() * 1e3);
        if string_field(&workload, "state") != "Failed" {
            return Err(format!("the workload is not reported as failed: {workload}").into());
        }
    }
    let worst = durations.iter().copied().fold(0.0, f64::max);
    report.figure("event line to API, scripted engine", median(&durations), "ms", Some(5.0));
    report.figure("event line to API, scripted engine, slowest of 50", worst, "ms", None);
    Ok(())
}
