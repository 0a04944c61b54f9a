//! Measures a coordinator with many simulated nodes on a real cluster store: how long an apply takes
//! to reach all nodes, compared with making its writes directly, and the coordinator's memory.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bargee::cluster::store::{self, ClusterStore, StoreOptions, StoreUrl};
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::transaction::{Entry, Transaction};
use bargee::domain::ids::{EngineKind, NodeName};
use bargee::domain::report::InstanceReport;
use bargee::limits;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::agent::{Agent, AgentLauncher, IMAGE};
use crate::cluster::StoreServer;
use crate::engine::TargetEngine;
use crate::nodes::{Nodes, Templates};
use crate::report::{Report, median};
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause, wait_until};
use crate::{Result, process};

const WORKLOADS: usize = 10;
const APPLY: &str = "/v1/cluster/deploy/microservices:apply";
const PREFIX: &str = "/fleet";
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

/// Runs the benchmark with `count` nodes on etcd and Redis, and prints the results.
pub fn measure(report: &mut Report, program: &Path, count: usize, quick: bool) -> Result<()> {
    // Each node has two connections. The store's server inherits this limit.
    let (_, maximum) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, maximum, maximum)?;
    let updates = [Round::Update, Round::QuietUpdate].repeat(if quick { 1 } else { 3 });
    let rounds = [vec![Round::Deploy], updates].concat();
    for kind in ["etcd", "redis"] {
        report.prefix = format!("{kind}, {count} nodes: ");
        measure_store(report, program, kind, count, &rounds)?;
    }
    report.prefix.clear();
    Ok(())
}

fn measure_store(
    report: &mut Report,
    program: &Path,
    kind: &str,
    count: usize,
    rounds: &[Round],
) -> Result<()> {
    let (mut server, engine) = (StoreServer::start(kind)?, ScriptedEngine::start()?);
    let url = format!("{kind}://{}", server.address);
    let target = TargetEngine { name: EngineKind::Docker, socket: engine.socket() };
    let templates = record_reports(report, &AgentLauncher::new(program, &target)?, &url)?;
    let launcher = AgentLauncher::new(program, &target)?;
    let start = || start_agent(&launcher, &url, PREFIX, "coordinator");
    let (coordinator, options) = (start()?, store_options(&url, PREFIX)?);
    let (store, nodes) = (store::connect(&options)?, Nodes::start(&options, count, templates)?);
    pause(SETTLE);

    let (mut applied, mut writes) = (Vec::new(), Vec::new());
    for (generation, round) in (1..).zip(rounds) {
        let text = manifests(generation);
        applied.push(time(&nodes, generation, *round, || coordinator.post(APPLY, &text))?);
        writes.push([store.list("alloc/")?, store.list("assign/")?].concat());
    }
    let mut peak = |agent: &Agent, when: &str| {
        let mib = process::memory(agent.pid())?.peak as f64 / 1_024.0;
        report.figure(&format!("coordinator peak memory, {when}"), mib, "MiB", Some(64.0));
        Result::Ok(())
    };
    peak(&coordinator, "applies")?;
    list_instances(&coordinator, count)?;
    peak(&coordinator, "then ps")?;
    // A coordinator lists the whole store again after an outage, while it still has its old copy.
    server.restart()?;
    let last = rounds.len() as u64 + 1;
    wait_until("the coordinator to reconnect", || coordinator.post(APPLY, &manifests(last)).ok())?;
    nodes.wait_until_reported(last)?;
    list_instances(&coordinator, count)?;
    peak(&coordinator, "then a store restart")?;
    drop(coordinator);
    let coordinator = start()?;
    list_instances(&coordinator, count)?;
    peak(&coordinator, "new process and ps")?;
    drop(coordinator);

    let bare = replay(&*store, &nodes, rounds, &writes)?;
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
    Ok(())
}

/// Returns the seconds from the start of `write` until all nodes have `generation`. Also waits for
/// their reports, which does not count.
fn time<T>(
    nodes: &Nodes,
    generation: u64,
    round: Round,
    write: impl FnOnce() -> Result<T>,
) -> Result<f64> {
    if round == Round::QuietUpdate {
        nodes.hold_reports();
    }
    let started = now();
    write()?;
    let received_at = nodes.wait_until_received(generation)?;
    nodes.wait_until_reported(generation)?;
    pause(SETTLE);
    Ok((received_at - started).as_secs_f64())
}

/// Deletes all assignments, and then times writing the keys that changed in each round directly to
/// the store. `contents` has the leader's keys after each round.
fn replay(
    store: &dyn ClusterStore,
    nodes: &Nodes,
    rounds: &[Round],
    contents: &[Vec<Entry>],
) -> Result<Vec<f64>> {
    let write = |entries: &[Entry]| {
        for chunk in entries.chunks(limits::CLUSTER_TRANSACTION_OPERATIONS) {
            store.commit(&Transaction { expected: Vec::new(), writes: chunk.to_vec() })?;
        }
        Ok(())
    };
    let deletions: Vec<Entry> = contents[0].iter().map(Entry::deletion).collect();
    time(nodes, 0, Round::QuietUpdate, || write(&deletions))?;
    let (mut stored, mut times) = (BTreeMap::new(), Vec::new());
    for ((generation, round), entries) in (1..).zip(rounds).zip(contents) {
        let changed = entries.iter().filter(|it| stored.insert(&it.key, *it) != Some(*it));
        let changed: Vec<Entry> = changed.cloned().collect();
        times.push(time(nodes, generation, *round, || write(&changed))?);
    }
    Ok(times)
}

/// Runs the workloads on a real agent, in a cluster of its own, and returns that node's reports.
fn record_reports(report: &Report, launcher: &AgentLauncher, url: &str) -> Result<Templates> {
    let agent = start_agent(launcher, url, "/template", "node,coordinator")?;
    agent.post(APPLY, &manifests(1))?;
    let store = store::connect(&store_options(url, "/template")?)?;
    let is_running = |report: &InstanceReport| {
        report.status.as_ref().is_some_and(|status| status.state == "Running(Ok)")
    };
    let (instances, bytes) = wait_until("a real node to report", || {
        let values = store.list("report/bench/").ok()?.into_iter().filter_map(|it| it.value);
        let reports = values.filter_map(|it| Some((serde_json::from_slice(&it).ok()?, it.len())));
        let running = reports.filter(|(report, _)| is_running(report));
        let (instances, bytes): (BTreeMap<_, _>, Vec<_>) =
            running.map(|(report, bytes)| ((report.workload.clone(), report), bytes)).unzip();
        (instances.len() == WORKLOADS).then(|| (instances, bytes[0]))
    })?;
    report.note(&format!("an instance report has {bytes} bytes"));
    let node = store.get(&Key::NodeReport(NodeName::parse("bench")?).to_string())?;
    Ok(Templates { node: serde_json::from_slice(&node.ok_or("no node report")?)?, instances })
}

/// Starts an agent with the coordinator role, and waits until it serves cluster requests.
fn start_agent(launcher: &AgentLauncher, url: &str, prefix: &str, roles: &str) -> Result<Agent> {
    let agent = launcher.start_with(&[
        ("BARGEE_CLUSTER_STORE", url),
        ("BARGEE_CLUSTER_PREFIX", prefix),
        ("BARGEE_CLUSTER_ROLES", roles),
    ])?;
    wait_until("the coordinator to start", || agent.get("/v1/cluster/pools").ok())?;
    Ok(agent)
}

fn store_options(url: &str, prefix: &str) -> Result<StoreOptions> {
    let (url, prefix) = (StoreUrl::parse(url)?, prefix.to_owned());
    Ok(StoreOptions { url, prefix, credentials: None, tls: Default::default() })
}

/// Makes the request of `bargee ps --cluster`, and checks that it lists every instance.
fn list_instances(coordinator: &Agent, nodes: usize) -> Result<()> {
    let list = wait_until("the list of instances", || coordinator.get("/v1/cluster/ms").ok())?;
    match list["items"].as_array().map_or(0, Vec::len) {
        count if count == nodes * WORKLOADS => Ok(()),
        count => Err(format!("the coordinator lists {count} instances on {nodes} nodes").into()),
    }
}

/// Returns the manifests of workloads that run on every node and are updated in one batch.
fn manifests(version: u64) -> String {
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
    (0..WORKLOADS).map(manifest).collect::<Vec<_>>().join("---\n")
}
