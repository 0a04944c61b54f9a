//! Runs a coordinator on each kind of cluster store.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use bargee::cluster::store::{self, ClusterStore, StoreOptions, StoreUrl};
use tempfile::TempDir;

use crate::Result;
use crate::agent::{Agent, AgentLauncher};
use crate::engine::TargetEngine;
use crate::nodes::BenchPlatform;
use crate::stopwatch::wait_until;

/// The kinds of cluster store.
pub const KINDS: [&str; 3] = ["sqlite", "etcd", "redis"];

/// A cluster's store, and the data directory of its coordinator.
pub struct Cluster {
    launcher: AgentLauncher,
    /// The address at which the coordinator accepts nodes.
    address: String,
    /// `None` for SQLite.
    pub server: Option<StoreServer>,
}

impl Cluster {
    /// Starts a store of one of the [`KINDS`] and an agent with `roles`, and runs `cluster init`.
    pub fn init(
        program: &Path,
        engine: &TargetEngine,
        kind: &str,
        roles: &str,
    ) -> Result<(Self, Agent)> {
        let server = (kind != "sqlite").then(|| StoreServer::start(kind)).transpose()?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let cluster = Self { launcher: AgentLauncher::new(program, engine)?, address, server };
        let agent = cluster.start(roles)?;
        agent.run(&["cluster", "init", "--address", &cluster.address])?;
        Ok((cluster, agent))
    }

    /// Starts the coordinator, and waits until it serves cluster requests.
    pub fn start(&self, roles: &str) -> Result<Agent> {
        let mut variables = vec![
            ("BARGEE_CLUSTER_ROLES", roles),
            ("BARGEE_CLUSTER_LISTEN", self.address.as_str()),
            ("BARGEE_CLUSTER_ADVERTISE", self.address.as_str()),
        ];
        variables.extend(self.server.as_ref().map(|it| ("BARGEE_CLUSTER_STORE", it.url.as_str())));
        let agent = self.launcher.start_with(&variables)?;
        wait_until("the coordinator to start", || agent.get("/v1/cluster/pools").ok())?;
        Ok(agent)
    }

    /// Opens an empty store of the same kind. SQLite keeps its file in `directory`.
    pub fn open_bare_store(&self, directory: &Path) -> Result<Arc<dyn ClusterStore>> {
        let Some(server) = &self.server else {
            let platform = Arc::new(BenchPlatform::default());
            return Ok(store::open_embedded(&directory.join("store.db"), platform)?);
        };
        let (url, prefix) = (StoreUrl::parse(&server.url)?, "/bare".to_owned());
        let options = StoreOptions { url, prefix, credentials: None, tls: Default::default() };
        Ok(store::connect(&options)?)
    }
}

/// An etcd or Redis server on loopback that syncs each write to disk. Dropping it kills the server.
pub struct StoreServer {
    command: Command,
    process: Child,
    url: String,
    _directory: TempDir,
}

impl StoreServer {
    /// Starts a server of the `kind` `etcd` or `redis`.
    fn start(kind: &str) -> Result<Self> {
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
        Ok(Self { command, process, url: format!("{kind}://{client}"), _directory: directory })
    }

    /// Kills the server and starts it again with its data.
    pub fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = self.command.spawn()?;
        Ok(())
    }
}

impl Drop for StoreServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
