//! Measures a coordinator with many simulated nodes on a real cluster store: how long an apply
//! takes to reach all nodes, compared with the bare store, and the coordinator's memory.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bargee::cluster::backup::{Backup, restore};
use bargee::cluster::store::ClusterStore;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::{EngineKind, NodeName};
use bargee::domain::report::InstanceReport;
use bargee::testkit::cluster::{FakePlatform, MemoryStore};

use crate::agent::{Agent, IMAGE};
use crate::engine::TargetEngine;
use crate::nodes::{Nodes, Templates};
use crate::report::{Report, median};
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause, wait_until};
use crate::stores::Cluster;
use crate::{Result, bare_store, process};

pub const APPLY: &str = "/v1/cluster/deploy/microservices:apply";
const WORKLOADS: usize = 10;
/// How long the coordinator gets to finish a rollout before the next measurement.
const SETTLE: Duration = Duration::from_secs(2);

/// The kinds of apply that are timed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Round {
    Deploy,
    Update,
    /// An update during which the nodes write no reports, so the store has no other load.
    QuietUpdate,
}

/// Runs the benchmark with `count` nodes on a store of this `kind`, and prints the results.
pub fn measure(
    report: &mut Report,
    program: &Path,
    kind: &str,
    count: usize,
    quick: bool,
) -> Result<()> {
    report.prefix = format!("{kind}, {count} nodes: ");
    let updates = [Round::Update, Round::QuietUpdate].repeat(if quick { 1 } else { 3 });
    let rounds = &[vec![Round::Deploy], updates].concat();
    let engine = ScriptedEngine::start()?;
    let target = TargetEngine { name: EngineKind::Docker, socket: engine.socket() };
    let templates = record_reports(program, &target, WORKLOADS)?;
    let (mut cluster, coordinator) = Cluster::init(program, &target, kind, "coordinator")?;
    let nodes = Nodes::start(&coordinator, count, &templates)?;
    pause(SETTLE);

    let (mut applied, mut contents) = (Vec::new(), vec![Vec::new()]);
    for (generation, round) in (1..).zip(rounds) {
        nodes.set_reporting(*round != Round::QuietUpdate)?;
        let started = now();
        coordinator.post(APPLY, &manifests(WORKLOADS, generation))?;
        applied.push((nodes.wait_until_received(generation)? - started).as_secs_f64());
        nodes.set_reporting(true)?;
        contents.push(wait_until_reported(&coordinator, count * WORKLOADS, generation)?);
    }
    // Each connection may take 64 KiB.
    let goal_mib = 64.0 + count as f64 / 16.0;
    let mut peak = |agent: &Agent, when: &str| {
        let mib = process::memory(agent.pid())?.peak as f64 / 1_024.0;
        report.figure(&format!("coordinator peak memory, {when}"), mib, "MiB", Some(goal_mib));
        Result::Ok(())
    };
    list_instances(&coordinator, count)?;
    peak(&coordinator, "applies, backups, ps")?;
    // A coordinator lists the whole store again after an outage, while it still has its old copy.
    if let Some(server) = &mut cluster.server {
        server.restart()?;
        let last = rounds.len() as u64 + 1;
        let apply = || coordinator.post(APPLY, &manifests(WORKLOADS, last)).ok();
        wait_until("the coordinator to reconnect", apply)?;
        nodes.wait_until_received(last)?;
        list_instances(&coordinator, count)?;
        peak(&coordinator, "then a store restart")?;
    }
    drop(coordinator);
    let coordinator = cluster.start("coordinator")?;
    list_instances(&coordinator, count)?;
    peak(&coordinator, "new process and ps")?;
    drop((nodes, coordinator));

    let directory = tempfile::tempdir()?;
    let (store, mut bare) = (cluster.open_bare_store(directory.path())?, Vec::new());
    for (pair, round) in contents.windows(2).zip(rounds) {
        pause(SETTLE);
        bare.push(bare_store::time(&*store, &pair[0], &pair[1], *round != Round::QuietUpdate)?);
    }
    for (round, name) in [
        (Round::Deploy, "deploy"),
        (Round::Update, "update"),
        (Round::QuietUpdate, "update without reports"),
    ] {
        let [applied, bare] = [&applied, &bare].map(|times| {
            let own = times.iter().zip(rounds).filter(|(_, other)| **other == round);
            median(&own.map(|(seconds, _)| *seconds).collect::<Vec<_>>())
        });
        report.figure(&format!("{name}, coordinator"), applied, "s", None);
        report.figure(&format!("{name}, bare store"), bare, "s", None);
        report.figure(&format!("{name}, ratio"), applied / bare, "x", Some(3.0));
    }
    report.prefix.clear();
    Ok(())
}

/// Returns the contents of a coordinator's store. They come from a backup, because no other process
/// can open the SQLite store.
fn read_store(coordinator: &Agent) -> Result<MemoryStore> {
    let (directory, platform) = (tempfile::tempdir()?, FakePlatform::new(1));
    let (file, store) = (directory.path().join("backup"), MemoryStore::new(&platform));
    coordinator.run(&["cluster", "backup", &file.to_string_lossy()])?;
    restore(&store, &platform, Backup::read(File::open(file)?)?)?;
    Ok(store)
}

/// Waits until the store has reports of `count` running instances with `generation`. Returns the
/// store's contents.
fn wait_until_reported(coordinator: &Agent, count: usize, generation: u64) -> Result<Vec<Entry>> {
    let contents = wait_until("the nodes to report", || {
        pause(SETTLE);
        let contents = read_store(coordinator).ok()?.list("").ok()?;
        (running(&contents, generation).count() == count).then_some(contents)
    })?;
    pause(SETTLE);
    Ok(contents)
}

fn running(contents: &[Entry], generation: u64) -> impl Iterator<Item = InstanceReport> {
    let reports = contents.iter().filter(|entry| entry.key.starts_with("report/"));
    let reports = reports.filter_map(|entry| serde_json::from_slice(entry.value.as_ref()?).ok());
    reports.filter(move |report: &InstanceReport| {
        let status = report.status.as_ref();
        status.is_some_and(|it| it.state == "Running(Ok)" && it.generation == generation)
    })
}

/// Runs `count` workloads on a real agent, in its own cluster, and returns that node's reports.
pub fn record_reports(
    program: &Path,
    engine: &TargetEngine,
    count: usize,
) -> Result<Arc<Templates>> {
    let (_cluster, agent) = Cluster::init(program, engine, "sqlite", "node,coordinator")?;
    agent.post(APPLY, &manifests(count, 1))?;
    let contents = wait_until_reported(&agent, count, 1)?;
    let instances = running(&contents, 1).map(|it| (it.workload.clone(), it)).collect();
    let key = Key::NodeReport(NodeName::parse("bench")?).to_string();
    let node = contents.iter().find(|entry| entry.key == key).and_then(|it| it.value.as_ref());
    let node = serde_json::from_slice(node.ok_or("no node report")?)?;
    Ok(Arc::new(Templates { node, instances }))
}

/// Makes the request of `bargee ps --cluster`, and checks that it lists every instance.
fn list_instances(coordinator: &Agent, nodes: usize) -> Result<()> {
    let list = wait_until("the list of instances", || coordinator.get("/v1/cluster/ms").ok())?;
    match list["items"].as_array().map_or(0, Vec::len) {
        count if count == nodes * WORKLOADS => Ok(()),
        count => Err(format!("the coordinator lists {count} instances on {nodes} nodes").into()),
    }
}

/// Returns the manifests of `count` workloads that run on every node and are updated in one batch.
pub fn manifests(count: usize, version: u64) -> String {
    let manifest = |number| {
        format!(
            "apiVersion: bargee/v1\n\
             kind: Workload\n\
             metadata: {{name: service-{number}, application: plant, labels: {{tier: edge}}}}\n\
             spec:\n  \
               placement: {{selector: {{}}}}\n  \
               rollout: {{batch: 100%}}\n  \
               image: {IMAGE}\n  \
               pull: never\n  \
               command: [sleep, \"86400\"]\n  \
               env: {{TZ: UTC, BROKER: \"mqtts://broker.example.com\", VERSION: v{version}}}\n"
        )
    };
    (0..count).map(manifest).collect::<Vec<_>>().join("---\n")
}
