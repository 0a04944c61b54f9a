//! Measures what cluster mode adds on a node: the delay before a container is created, and the cost
//! of being idle. The cluster stores are real, and the engine is simulated, so that its own delays
//! do not hide the difference.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bargee::domain::ids::EngineKind;
use bargee::limits;
use tempfile::TempDir;

use crate::agent::{Agent, AgentLauncher, manifests};
use crate::engine::TargetEngine;
use crate::proxy::Proxy;
use crate::report::{Report, median};
use crate::scripted::ScriptedEngine;
use crate::stopwatch::{now, pause};
use crate::{Result, process};

const ROUNDS: u64 = 25;
const IDLE_MINUTES: u32 = 2;
const CLUSTER_APPLY: &str = "/v1/cluster/deploy/microservices:apply?node=bench";

/// Runs the cluster benchmarks on etcd and Redis and prints the results.
pub fn measure(report: &mut Report, program: &Path, quick: bool) -> Result<()> {
    for kind in ["etcd", "redis"] {
        report.prefix = format!("{kind}: ");
        let store = StoreServer::start(kind)?;
        let url = format!("{kind}://{}", store.address);
        let engine = ScriptedEngine::start()?;
        let proxy =
            Proxy::start(&TargetEngine { name: EngineKind::Docker, socket: engine.socket() })?;
        let target = TargetEngine { name: EngineKind::Docker, socket: proxy.socket() };
        let launchers =
            [AgentLauncher::new(program, &target)?, AgentLauncher::new(program, &target)?];
        let store_setting = ("BARGEE_CLUSTER_STORE", url.as_str());
        let coordinator =
            launchers[0].start_with(&[store_setting, ("BARGEE_CLUSTER_ROLES", "coordinator")])?;
        let node = launchers[1].start_with(&[store_setting])?;
        measure_apply(report, &coordinator, &node, &proxy)?;
        if !quick {
            // Stop the coordinator, so that the store's request counters count only the node.
            drop(coordinator);
            measure_idle(report, &node, (kind == "etcd").then_some(&store))?;
        }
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

/// Measures an idle node's CPU, disk and memory use. Its requests to the cluster store are counted
/// only if `etcd` is given, because etcd's metrics count each type of request.
fn measure_idle(report: &mut Report, node: &Agent, etcd: Option<&StoreServer>) -> Result<()> {
    // The agent writes once more when a new container has run long enough to count as stable.
    pause(Duration::from_millis(limits::MIN_STABLE_MS + 2 * limits::ROW_WRITE_INTERVAL_MS));
    let requests = || etcd.map(StoreServer::etcd_requests).transpose();
    let (usage, before) = (process::usage(node.pid())?, requests()?);
    pause(Duration::from_secs(60) * IDLE_MINUTES);
    let usage = process::usage(node.pid())?.since(&usage);
    if let Some((before, after)) = before.zip(requests()?) {
        let per_minute = |index: usize| (after[index] - before[index]) / f64::from(IDLE_MINUTES);
        report.figure("idle node, keep-alives", per_minute(0), "/min", Some(6.0));
        report.figure("idle node, other requests", per_minute(1), "/min", Some(1.0));
    }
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

/// An etcd or Redis server on loopback that syncs each write to disk. Dropping it kills the server.
pub struct StoreServer {
    command: Command,
    process: Child,
    pub address: String,
    _directory: TempDir,
}

impl StoreServer {
    /// Starts a server of the `kind` `etcd` or `redis`.
    pub fn start(kind: &str) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let (client, peer) = (listeners[0].local_addr()?, listeners[1].local_addr()?);
        drop(listeners);
        let line = match kind {
            "etcd" => format!(
                "etcd --listen-client-urls http://{client} --advertise-client-urls http://{client} \
                 --listen-peer-urls http://{peer}"
            ),
            _ => format!(
                "redis-server --bind 127.0.0.1 --port {} --appendonly yes --appendfsync always",
                client.port()
            ),
        };
        let words: Vec<&str> = line.split(' ').collect();
        let log = File::create(directory.path().join("log"))?;
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(directory.path()).stdin(Stdio::null());
        let process = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Self { command, process, address: client.to_string(), _directory: directory })
    }

    /// Kills the server and starts it again with its data.
    pub fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = self.command.spawn()?;
        Ok(())
    }

    /// Returns how many lease keep-alives, and how many other requests, etcd has received.
    fn etcd_requests(&self) -> Result<[f64; 2]> {
        let http = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
        let response = http.get(format!("http://{}/metrics", self.address)).call()?;
        let mut counts = [0.0; 2];
        for line in response.into_body().read_to_string()?.lines() {
            if let Some((series, count)) = line.rsplit_once(' ')
                && series.starts_with("grpc_server_started_total{")
            {
                counts[usize::from(!series.contains("LeaseKeepAlive"))] += count.parse::<f64>()?;
            }
        }
        Ok(counts)
    }
}

impl Drop for StoreServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
