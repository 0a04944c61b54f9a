//! Measures one coordinator on SQLite with thousands of idle nodes: its memory for each node, and
//! how the nodes come back after it restarts.

use std::path::Path;
use std::time::Duration;

use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::ids::EngineKind;

use crate::agent::Agent;
use crate::engine::TargetEngine;
use crate::fleet::{APPLY, manifests, record_reports};
use crate::nodes::Nodes;
use crate::report::Report;
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause, seconds_since};
use crate::stores::Cluster;
use crate::{Result, process};

/// The time in which each node sends two heartbeats, and its session reads the store once.
const IDLE: Duration = Duration::from_secs(60);

/// Runs the benchmark with `count` nodes, each with one workload, and prints the results.
pub fn measure(report: &mut Report, program: &Path, count: usize, quick: bool) -> Result<()> {
    report.prefix = format!("sqlite, {count} connections: ");
    let engine = ScriptedEngine::start()?;
    let target = TargetEngine { name: EngineKind::Docker, socket: engine.socket() };
    let templates = record_reports(program, &target, 1)?;
    let (cluster, coordinator) = Cluster::init(program, &target, "sqlite", "coordinator")?;
    let empty_kib = process::memory(coordinator.pid())?.anonymous;
    let started = now();
    let nodes = Nodes::start(&coordinator, count, &templates)?;
    report.figure("all join and connect", seconds_since(started), "s", None);
    coordinator.post(APPLY, &manifests(1, 1))?;
    nodes.wait_until_received(1)?;

    let idle = if quick { IDLE / 6 } else { IDLE };
    pause(idle);
    let before = process::usage(coordinator.pid())?;
    pause(idle);
    let usage = process::usage(coordinator.pid())?.since(&before);
    let kib = process::memory(coordinator.pid())?.anonymous.saturating_sub(empty_kib);
    report.figure("memory per idle node", kib as f64 / count as f64, "KiB", Some(64.0));
    let cpu_percent = usage.cpu_ns.values().sum::<u64>() as f64 / 1e7 / idle.as_secs_f64();
    report.figure("idle CPU", cpu_percent, "%", None);
    report.figure("idle, written to disk", usage.bytes_written as f64, "bytes", Some(0.0));

    drop(coordinator);
    let restarted = now();
    let coordinator = cluster.start("coordinator")?;
    // A node that does not come back is marked down only when the grace period ends.
    let grace = Duration::from(ClusterTiming::DEFAULT.reconnect_grace);
    let observed = if quick { idle } else { grace + Duration::from_secs(15) };
    let (synced_at, most_down) = std::thread::scope(|scope| {
        let synced_at = scope.spawn(|| nodes.wait_until_synced(restarted));
        let mut most_down = 0;
        while !synced_at.is_finished() || now() < restarted + observed {
            most_down = most_down.max(count_down(&coordinator)?);
            pause(Duration::from_secs(1));
        }
        Result::Ok((synced_at.join().map_err(|_| "waiting for the nodes panicked")??, most_down))
    })?;
    let seconds = (synced_at - restarted).as_secs_f64();
    report.figure("all back after a restart", seconds, "s", Some(120.0));
    report.figure("marked down after a restart", most_down as f64, "nodes", Some(0.0));
    report.prefix.clear();
    Ok(())
}

fn count_down(coordinator: &Agent) -> Result<u64> {
    let info = coordinator.get("/v1/cluster")?;
    let (all, up) = info["nodes"].as_u64().zip(info["nodesUp"].as_u64()).ok_or("no node counts")?;
    Ok(all - up)
}
