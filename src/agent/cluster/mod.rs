//! Sets up the agent's cluster roles from its configuration and from the files under
//! `{dataDir}/cluster`, and runs each role on its own threads.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, never};

use self::coordinator::OpenStore;
pub use self::coordinator::is_coordinator;
use self::platform::SystemPlatform;
pub use self::setup::Setup;
use self::setup::{CurrentRoles, RunningCoordinator};
use self::streams::NodeListener;
use super::{AgentContext, AgentError};
use crate::api::{ClusterOptions, ServerOptions};
use crate::cluster::coordinator::CoordinatorLoop;
use crate::cluster::identity::IdentityFile;
use crate::cluster::net::{NodeDialer, api_server_config};
use crate::cluster::{Platform, store};
use crate::config::{Config, ConfigLoader};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::ids::NodeName;
use crate::domain::protocol::Effect;
use crate::domain::status::{ConditionType, NodeStatus};
use crate::limits;
use crate::os::thread;

mod auto_join;
mod coordinator;
mod join;
mod node;
mod platform;
mod setup;
mod streams;
mod tags;

/// The agent's cluster roles before their threads start.
pub struct Roles {
    current: CurrentRoles,
    timing: ClusterTiming,
    node: NodeRole,
    coordinator: Option<(CoordinatorLoop, NodeListener)>,
    /// Why the agent starts without its coordinator role.
    coordinator_error: Option<String>,
    stream_drain_timeout: Duration,
}

/// How far the agent is from being a node of a cluster.
enum NodeRole {
    /// The agent is standalone, or only a coordinator.
    None,
    /// The agent is meant to be a node, but needs the user's help. Holds the cause and the advice.
    NotJoined(String),
    /// The agent is only a coordinator, but has a node's identity. Holds the warning.
    Dropped(String),
    /// The agent joins with the token in this file, and then restarts.
    TokenFile(PathBuf),
    /// The agent joins its own coordinator under this name, and then connects.
    OwnCoordinator(NodeName, NodeParts),
    Joined(NodeParts),
}

/// The values that the agent's startup passes to the thread of the node role.
struct NodeParts {
    identity: Arc<IdentityFile>,
    dialer: NodeDialer,
    open_stream: Box<dyn Fn(String) + Send>,
}

/// The threads of the agent's cluster roles.
pub struct RoleThreads {
    /// Dropping this sender stops the threads, except those of the listener.
    stop: Sender<()>,
    /// The coordinator's port, and a channel that disconnects when its thread exits.
    coordinator: Option<(NodeListener, Receiver<()>)>,
    stream_drain_timeout: Duration,
}

impl Roles {
    /// Creates the agent's roles and adds them to the API's options. Contacts no other machine, but
    /// fails if an agent that is only a coordinator cannot open its port or its files.
    pub fn prepare(config: &Config, server: &mut ServerOptions) -> Result<Self, AgentError> {
        let (platform, timing): (Arc<dyn Platform>, _) =
            (Arc::new(SystemPlatform::new()?), timing(config)?);
        let identity = IdentityFile::open(&config.data_dir.value).map(Arc::new).map_err(|error| {
            format!("{error}; repair or delete it, restart the agent, and join again if needed")
        });
        let mut options =
            ClusterOptions { is_node: config.cluster.runs_workloads(), ..Default::default() };
        let mut current = CurrentRoles { platform, identity, coordinator: None };
        let (mut coordinator, mut local) = (None, None);
        if is_coordinator(config) {
            match coordinator::open_port(config) {
                Ok(port) => {
                    local = Some(coordinator::local_address(port.local_addr()?).to_string());
                    coordinator = Some(prepare_coordinator(
                        config,
                        port,
                        timing,
                        &mut current,
                        &mut options,
                    )?);
                }
                Err(cause) if options.is_node => {
                    log::error!("cluster: failed to start the coordinator, retrying: {cause}");
                    options.coordinator_error = Some(cause);
                }
                Err(cause) => return Err(config_error(cause)),
            }
        }
        if config.access.cluster_tls.value && server.network.is_some() {
            if !is_coordinator(config) {
                log::warn!(
                    "api.clusterTls: TCP clients cannot connect until `bargee cluster init`"
                );
            }
            server.tls = Some(api_server_config(options.coordinator.clone())?);
        }
        let node = NodeRole::prepare(config, &current.identity, local, server)?;
        let coordinator_error = options.coordinator_error.clone();
        if is_coordinator(config) || matches!(node, NodeRole::Joined(_)) {
            options.identity = current.identity.clone().ok().filter(|_| options.is_node);
            server.cluster = Some(options);
        }
        let stream_drain_timeout = config.cluster.stream_drain_timeout.value;
        Ok(Self { current, timing, node, coordinator, coordinator_error, stream_drain_timeout })
    }

    /// Returns the identifier of the cluster that the agent has joined as a node.
    pub fn joined_cluster(&self) -> Option<String> {
        let NodeRole::Joined(parts) = &self.node else { return None };
        Some(parts.identity.enrollment()?.identifier)
    }

    /// Creates the executor of the commands that change the roles. `load_config` must fail if the
    /// agent could not start with the configuration.
    pub fn setup(
        &self,
        config: &Config,
        load_config: ConfigLoader,
        context: &AgentContext,
    ) -> Arc<Setup> {
        Arc::new(Setup::new(config, load_config, context, self.current.clone()))
    }

    /// Starts the threads of each role.
    pub fn start(
        self,
        context: &AgentContext,
        setup: &Arc<Setup>,
    ) -> Result<RoleThreads, AgentError> {
        let (stop, stopped) = bounded(0);
        self.node.start(context, setup, self.current, self.timing, stopped.clone())?;
        if let Some(cause) = self.coordinator_error {
            let (setup, stopped, pause) =
                (Arc::clone(setup), stopped.clone(), self.timing.max_retry);
            thread::spawn("coordinator", move || {
                while stopped.recv_timeout(pause.into()).is_err_and(|error| error.is_timeout()) {
                    setup.retry_coordinator(&cause);
                }
            })?;
        }
        let mut coordinator = None;
        if let Some((mut role, listener)) = self.coordinator {
            let context = context.clone();
            role.handle().set_tag_resolver(Arc::new(move |lookup| tags::resolve(&context, lookup)));
            let (alive, exited) = bounded::<()>(0);
            thread::spawn("coordinator", move || {
                let _alive = alive;
                loop {
                    let deadline = role.tick();
                    if !role.wait(deadline, &stopped) {
                        return role.shutdown();
                    }
                }
            })?;
            coordinator = Some((listener, exited));
        }
        Ok(RoleThreads { stop, coordinator, stream_drain_timeout: self.stream_drain_timeout })
    }
}

/// Opens the coordinator's store and serves `port`, which closes connections until the coordinator
/// has the cluster's CA. Records the role in `current` and `options`.
fn prepare_coordinator(
    config: &Config,
    port: TcpListener,
    timing: ClusterTiming,
    current: &mut CurrentRoles,
    options: &mut ClusterOptions,
) -> Result<(CoordinatorLoop, NodeListener), AgentError> {
    let (platform, bound) = (current.platform.clone(), port.local_addr()?);
    let store = OpenStore::open(config, platform.clone()).map_err(config_error)?;
    if let Some(warning) = credentials_warning(config) {
        log::warn!("{warning}");
    }
    let advertise = config.cluster.advertise.value.as_deref();
    let address = coordinator::registered_address(advertise, &config.node.value, bound);
    let role = CoordinatorLoop::new(store.client.clone(), platform.clone(), address, timing);
    let role = role.with_trust_cache(coordinator::directory(config));
    let listener = streams::start_server(port, role.handle(), platform)?;
    log::info!("cluster: accepting nodes on {bound}");
    options.store = store.name();
    options.identifier = store.options.as_ref().map(|it| it.identifier()).unwrap_or_default();
    (options.coordinator, options.streams) = (Some(role.handle()), Some(listener.streams()));
    current.coordinator =
        Some(RunningCoordinator { handle: role.handle(), store, port: bound.port() });
    Ok((role, listener))
}

impl NodeRole {
    /// `local` is the address of the agent's own coordinator, if that is running.
    fn prepare(
        config: &Config,
        identity: &Result<Arc<IdentityFile>, String>,
        local: Option<String>,
        server: &ServerOptions,
    ) -> Result<Self, AgentError> {
        let cluster = &config.cluster;
        let identity = match identity {
            Ok(identity) if !cluster.runs_workloads() => return Ok(Self::unused(config, identity)),
            _ if !cluster.runs_workloads() => return Ok(Self::None),
            Ok(identity) => identity.clone(),
            Err(problem) => return Ok(Self::NotJoined(problem.clone())),
        };
        let (has_joined, is_coordinator) =
            (identity.enrollment().is_some(), is_coordinator(config));
        if !has_joined && !is_coordinator {
            return Ok(Self::without_identity(config));
        }
        if has_joined && let Err(problem) = setup::delete_token_file(config) {
            log::error!("cluster: {problem}");
        }
        if !is_coordinator && cluster.store.value.is_some() {
            log::warn!(
                "{}: cluster.store has no effect on a node; remove it",
                cluster.store.origin
            );
        }
        let dialer = NodeDialer::new(identity.clone(), local);
        let open_stream = streams::node_opener(dialer.clone(), cluster.remote_exec.value, server);
        let parts = NodeParts { identity, dialer, open_stream };
        if has_joined {
            return Ok(Self::Joined(parts));
        }
        Ok(Self::OwnCoordinator(NodeName::parse(&config.node.value).map_err(config_error)?, parts))
    }

    /// Returns the role of an agent that is only a coordinator, but may have been a node before.
    fn unused(config: &Config, identity: &IdentityFile) -> Self {
        let Some(name) = identity.enrollment().map(|it| it.name) else { return Self::None };
        Self::Dropped(format!(
            "this agent was node {name}, but cluster.roles no longer includes node, so its \
             containers are unmanaged; add that role again, or remove the containers, run `bargee \
             node rm --force {name}`, delete {} and restart the agent",
            config.data_dir.value.join("cluster/node").display()
        ))
    }

    fn without_identity(config: &Config) -> Self {
        let cluster = &config.cluster;
        match &cluster.join_token_file.value {
            Some(path) if path.exists() || cluster.store.value.is_none() => {
                Self::TokenFile(path.clone())
            }
            _ if cluster.store.value.is_some() => Self::NotJoined(format!(
                "nodes no longer use cluster.store; workloads keep running; run `bargee node token \
                 create --name {}` on a coordinator and `bargee join TOKEN` here, then remove the \
                 setting",
                config.node.value
            )),
            _ => Self::None,
        }
    }

    fn start(
        self,
        context: &AgentContext,
        setup: &Arc<Setup>,
        CurrentRoles { platform, coordinator, .. }: CurrentRoles,
        timing: ClusterTiming,
        stop: Receiver<()>,
    ) -> std::io::Result<()> {
        match self {
            Self::None => {}
            Self::NotJoined(cause) => auto_join::report_not_joined(context, cause),
            // Without the node role, there is no reconciler to publish the condition.
            Self::Dropped(warning) => {
                log::warn!("cluster: {warning}");
                let mut status = NodeStatus::default();
                status.conditions.set(
                    ConditionType::ClusterNotJoined,
                    warning,
                    platform.now().instant,
                );
                context.status_cache.apply_effect(Effect::PublishStatus(Arc::new(status)));
            }
            Self::TokenFile(path) => {
                let setup = Arc::clone(setup);
                context.spawn("cluster-join", move |context| {
                    auto_join::with_token_file(&context, &setup, &path, &*platform, timing, &stop);
                })?;
            }
            Self::OwnCoordinator(name, parts) => {
                let Some(RunningCoordinator { handle, .. }) = coordinator else { return Ok(()) };
                context.spawn("cluster-join", move |context| {
                    let identity = &parts.identity;
                    if auto_join::to_own_coordinator(
                        &context, &handle, identity, &name, timing, &stop,
                    ) && let Err(error) = parts.start(&context, platform, timing, stop)
                    {
                        let cause = format!("failed to start the node: {error}; restart the agent");
                        auto_join::report_not_joined(&context, cause);
                    }
                })?;
            }
            Self::Joined(parts) => parts.start(context, platform, timing, stop)?,
        }
        Ok(())
    }
}

impl NodeParts {
    fn start(
        self,
        context: &AgentContext,
        platform: Arc<dyn Platform>,
        timing: ClusterTiming,
        stop: Receiver<()>,
    ) -> std::io::Result<()> {
        let Self { identity, dialer, open_stream } = self;
        node::start(context, Box::new(dialer), identity, open_stream, platform, timing, stop)
    }
}

impl RoleThreads {
    /// Returns a channel that disconnects when the coordinator's thread exits.
    pub fn coordinator_exited(&self) -> Receiver<()> {
        self.coordinator.as_ref().map_or_else(never, |(_, exited)| exited.clone())
    }

    /// Stops the threads. Waits for a bounded time while a coordinator lets its streams finish,
    /// unregisters, resigns and finishes its requests.
    pub fn stop(self) {
        let Some((listener, exited)) = self.coordinator else { return };
        listener.stop(self.stream_drain_timeout);
        drop(self.stop);
        let timeout = Duration::from_millis(limits::COORDINATOR_STOP_MS);
        if exited.recv_timeout(timeout).is_err_and(|error| error.is_timeout()) {
            log::warn!("timed out unregistering the coordinator; its registration will expire");
        }
    }
}

/// Fails if a coordinator's credentials or certificates for etcd or Redis cannot be loaded. Does
/// not contact the store.
pub fn check_files(config: &Config) -> Result<(), AgentError> {
    if !is_coordinator(config) {
        return Ok(());
    }
    let options = coordinator::store_options(&config.cluster).map_err(config_error)?;
    options.map_or(Ok(()), |options| store::connect(&options).map(drop).map_err(config_error))
}

/// Returns a warning if other users can access the cluster store's credentials file.
pub fn credentials_warning(config: &Config) -> Option<String> {
    let cluster = &config.cluster;
    let path = cluster.store.value.as_ref().and(cluster.credentials_file.value.as_ref())?;
    let mode = fs::metadata(path).ok()?.mode() & 0o777;
    (mode & 0o077 != 0).then(|| {
        format!(
            "cluster.credentialsFile: {} has mode {mode:o}, so other users can access it; run \
             chmod 600 on it",
            path.display()
        )
    })
}

fn config_error(cause: impl std::fmt::Display) -> AgentError {
    AgentError::Config(format!("failed to set up cluster mode: {cause}"))
}

/// Returns the intervals and timeouts of cluster mode. Only a debug build for tests can override
/// all of them from the environment.
fn timing(config: &Config) -> Result<ClusterTiming, AgentError> {
    #[cfg(all(feature = "testkit", debug_assertions))]
    if let Ok(text) = std::env::var(crate::testkit::timing::CLUSTER_VARIABLE) {
        return crate::testkit::timing::decode_cluster(&text).map_err(AgentError::Config);
    }
    Ok(config.cluster.timing())
}
