//! Measures what cluster mode adds on a node: the delay before a container is created, and the cost
//! of being idle. The cluster stores are real, and the engine is simulated, so that its own delays
//! do not hide the difference.

use std::path::Path;
use std::time::Duration;

use bargee::domain::ids::EngineKind;
use bargee::limits;

use crate::agent::{Agent, AgentLauncher, manifests};
use crate::engine::TargetEngine;
use crate::proxy::Proxy;
use crate::report::{Report, median};
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause};
use crate::stores::Cluster;
use crate::{Result, process};

const ROUNDS: u64 = 25;
const IDLE_MINUTES: u32 = 2;
const CLUSTER_APPLY: &str = "/v1/cluster/deploy/microservices:apply?node=bench";

/// Runs the cluster benchmarks on a store of this `kind` and prints the results.
pub fn measure(report: &mut Report, program: &Path, kind: &str, quick: bool) -> Result<()> {
    report.prefix = format!("{kind}: ");
    let engine = ScriptedEngine::start()?;
    let proxy = Proxy::start(&TargetEngine { name: EngineKind::Docker, socket: engine.socket() })?;
    let target = TargetEngine { name: EngineKind::Docker, socket: proxy.socket() };
    let (_cluster, coordinator) = Cluster::init(program, &target, kind, "coordinator")?;
    let launcher = AgentLauncher::new(program, &target)?;
    let node = launcher.start()?;
    node.run(&["join", coordinator.run(&["node", "token", "create"])?.trim()])?;
    measure_apply(report, &coordinator, &node, &proxy)?;
    if !quick {
        measure_idle(report, &coordinator, &node)?;
    }
    report.prefix.clear();
    Ok(())
}

/// Measures the time from a deploy to the engine's container create request. Deploys to `node`
/// alternately through its own API and through `coordinator`.
fn measure_apply(
    report: &mut Report,
    coordinator: &Agent,
    node: &Agent,
    proxy: &Proxy,
) -> Result<()> {
    let (mut local, mut remote) = (Vec::new(), Vec::new());
    let mut running = 0;
    let mut milliseconds_to_create = |apply: &dyn Fn() -> Result<serde_json::Value>| {
        proxy.clear();
        let started = now();
        apply()?;
        running += 1;
        node.wait_for("Running", running)?;
        let create = proxy.exchanges().into_iter().find(|x| x.line.ends_with("/containers/create"));
        let create = create.ok_or("the engine got no create request")?;
        pause(Duration::from_millis(100));
        Result::Ok((create.requested_at - started).as_secs_f64() * 1_000.0)
    };
    for round in 0..ROUNDS {
        let manifest = |source| manifests(&format!("{source}-{round}"), 1);
        local.push(milliseconds_to_create(&|| node.apply(&manifest("local")))?);
        remote.push(milliseconds_to_create(&|| {
            coordinator.post(CLUSTER_APPLY, &manifest("cluster"))
        })?);
    }
    let (local, remote) = (median(&local), median(&remote));
    report.figure("apply to container create, local", local, "ms", None);
    report.figure("apply to container create, cluster", remote, "ms", None);
    report.figure(
        "apply to container create, cluster minus local",
        remote - local,
        "ms",
        Some(50.0),
    );
    Ok(())
}

/// Measures an idle node's CPU, disk and memory use, and its coordinator's disk use.
fn measure_idle(report: &mut Report, coordinator: &Agent, node: &Agent) -> Result<()> {
    // The agent writes once more when a new container has run long enough to count as stable.
    pause(Duration::from_millis(limits::MIN_STABLE_MS + 2 * limits::ROW_WRITE_INTERVAL_MS));
    let (usage, before) = (process::usage(node.pid())?, process::usage(coordinator.pid())?);
    pause(Duration::from_secs(60) * IDLE_MINUTES);
    let usage = process::usage(node.pid())?.since(&usage);
    let written = process::usage(coordinator.pid())?.since(&before).bytes_written;
    report.figure("idle coordinator, written to disk", written as f64, "bytes", Some(0.0));
    let cpu_percent = usage.cpu_ns.values().sum::<u64>() as f64 / 6e8 / f64::from(IDLE_MINUTES);
    report.figure("idle node, CPU", cpu_percent, "%", Some(0.1));
    report.figure("idle node, written to disk", usage.bytes_written as f64, "bytes", Some(0.0));
    let mib = process::memory(node.pid())?.rss as f64 / 1_024.0;
    report.figure(
        &format!("idle node, resident memory, {} workloads", 2 * ROUNDS),
        mib,
        "MiB",
        None,
    );
    Ok(())
}
