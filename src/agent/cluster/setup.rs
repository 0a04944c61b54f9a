//! Executes `cluster init`, `cluster restore`, `join` and `cluster leave`.
//!
//! An agent's roles are fixed while it runs. Each command therefore changes the files under
//! `{dataDir}/cluster`, and then makes the agent re-execute itself, which restarts no container.

use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use crossbeam_channel::{Receiver, Sender, bounded};
use parking_lot::{Mutex, MutexGuard};

use super::coordinator::{self, OpenStore, RoleFile, is_coordinator};
use super::join::{self, Naming};
use crate::agent::AgentContext;
use crate::api::backend::{BackendError, BackendResult, SetupRequest};
use crate::api::wire::{JoinErrorReason, SetupResult};
use crate::cluster::Platform;
use crate::cluster::backup::{self, Backup, RestoreError};
use crate::cluster::coordinator::{Coordinator, InitError, initialize};
use crate::cluster::identity::IdentityFile;
use crate::config::{ClusterRoles, Config, ConfigLoader, Origin};
use crate::domain::cluster::membership::{ClusterSettings, Der, JoinToken};
use crate::domain::protocol::{Rejection, Request, Response};
use crate::domain::status::ClusterConnection;
use crate::limits;
use crate::os::atomic_file;
use crate::util::human;
use crate::util::text::count_of;

/// The parts of the running coordinator role that the set-up commands use.
#[derive(Clone)]
pub struct RunningCoordinator {
    pub handle: Coordinator,
    pub store: OpenStore,
    /// The port on which the coordinator accepts nodes.
    pub port: u16,
}

/// The agent's cluster roles as they were when it started.
#[derive(Clone)]
pub struct CurrentRoles {
    pub platform: Arc<dyn Platform>,
    /// The node's identity, or why it cannot be read.
    pub identity: Result<Arc<IdentityFile>, String>,
    pub coordinator: Option<RunningCoordinator>,
}

/// Changes the agent's cluster roles.
pub struct Setup {
    /// The configuration with which the agent has started.
    config: Config,
    load_config: ConfigLoader,
    context: AgentContext,
    roles: CurrentRoles,
    /// True once the agent must restart. Locked during a command, so only one runs at a time.
    has_changed: Mutex<bool>,
    restart: (Sender<()>, Receiver<()>),
}

impl Setup {
    /// `load_config` must load the configuration as a restart of the agent would, and fail if the
    /// agent could not start with it.
    pub fn new(
        config: &Config,
        load_config: ConfigLoader,
        context: &AgentContext,
        roles: CurrentRoles,
    ) -> Self {
        let (config, context) = (config.clone(), context.clone());
        Self { config, load_config, context, roles, has_changed: false.into(), restart: bounded(1) }
    }

    /// Returns a channel that receives a message when the agent must re-execute itself.
    pub fn roles_changed(&self) -> Receiver<()> {
        self.restart.1.clone()
    }

    /// Executes a command. Call [`Self::restart_if_changed`] after the client has its response.
    pub fn execute(&self, request: SetupRequest<'_>) -> BackendResult<SetupResult> {
        let (mut has_changed, config) = self.begin()?;
        let done = match request {
            SetupRequest::Init(addresses) => self.init(&config, addresses)?,
            SetupRequest::Restore(file) => self.restore(&config, file)?,
            SetupRequest::Join(token) => {
                self.join(&config, &join::parse_token(&token)?, Naming::Exact(&config.node.value))?
            }
            SetupRequest::Leave => return self.leave(&config, &mut has_changed),
        };
        if done.restarts {
            self.mark_changed(&mut has_changed);
        }
        Ok(done)
    }

    /// Joins with the contents of `cluster.joinTokenFile`. Call [`Self::restart_if_changed`] next.
    pub fn join_unattended(&self, token: &str) -> BackendResult<()> {
        let (mut has_changed, config) = self.begin()?;
        let naming = match config.node.origin {
            Origin::Default => Naming::Unique(&config.node.value),
            _ => Naming::Exact(&config.node.value),
        };
        self.join(&config, &join::parse_token(token)?, naming)?;
        self.mark_changed(&mut has_changed);
        Ok(())
    }

    /// Restarts an agent that has started without its coordinator role because of `cause`, unless
    /// the role would fail in the same way.
    pub fn retry_coordinator(&self, cause: &str) {
        if !coordinator::open_port(&self.config).is_err_and(|error| error == cause)
            && let Ok((mut has_changed, _)) = self.begin()
        {
            self.mark_changed(&mut has_changed);
            self.restart_if_changed();
        }
    }

    /// Makes the main thread re-execute the agent, if a command has changed its roles.
    pub fn restart_if_changed(&self) {
        if self.context.status_cache.is_stopping() {
            // A full channel means that the restart is already requested.
            let _ = self.restart.0.try_send(());
        }
    }

    /// Waits for other commands, and returns the configuration that the restarted agent will have.
    fn begin(&self) -> BackendResult<(MutexGuard<'_, bool>, Config)> {
        let lock = self.has_changed.try_lock_for(Duration::from_millis(limits::SETUP_LOCK_MS));
        let busy =
            || Rejection::Busy("the agent is still joining or creating a cluster".to_owned());
        let has_changed = lock.ok_or_else(busy)?;
        if *has_changed {
            return Err(unavailable("the agent is restarting; repeat the command in a moment"));
        }
        let (config, _) = (self.load_config)().map_err(|errors| {
            conflict(format!(
                "this command restarts the agent, which would fail with its current configuration: \
                 {}",
                errors.join("; ")
            ))
        })?;
        if config.data_dir.value != self.config.data_dir.value
            || config.api_socket.value != self.config.api_socket.value
        {
            return Err(conflict("dataDir or api.socket has changed; restart the agent first"));
        }
        Ok((has_changed, config))
    }

    fn mark_changed(&self, has_changed: &mut bool) {
        *has_changed = true;
        self.context.status_cache.begin_shutdown();
    }

    fn init(&self, config: &Config, addresses: Vec<String>) -> BackendResult<SetupResult> {
        self.check_may_coordinate(config)?;
        let message = format!("created the cluster; nodes connect to {}", addresses.join(", "));
        let settings = ClusterSettings { addresses, ..ClusterSettings::default() };
        let platform = &*self.roles.platform;
        self.become_coordinator(config, coordinator::public_port(&settings), |store| {
            // The containers of a cluster that had no CA yet keep a valid label.
            let identifier = match &store.options {
                Some(options) => options.identifier(),
                None => Der(platform.random().to_vec()).fingerprint(),
            };
            initialize(&*store.client, platform, settings, identifier).map_err(
                |error| match error {
                    InitError::AlreadyInitialized => conflict(self.already_initialized()),
                    error => unavailable(format!("failed to create the cluster: {error}")),
                },
            )
        })?;
        Ok(SetupResult { message, restarts: true, ..SetupResult::default() })
    }

    fn already_initialized(&self) -> &'static str {
        match self.roles.coordinator {
            Some(_) => {
                "the cluster already exists; add devices with `bargee node token create`, or \
                 change its addresses with `bargee cluster update`"
            }
            None => {
                "the cluster store already holds a cluster; to add this agent as a coordinator, \
                 set cluster.roles and restart it"
            }
        }
    }

    fn restore(&self, config: &Config, file: &mut dyn Read) -> BackendResult<SetupResult> {
        self.check_may_coordinate(config)?;
        let failed = |error: RestoreError| {
            let message = format!("failed to restore the cluster: {error}");
            match error {
                RestoreError::Read(_) | RestoreError::Invalid(_) => {
                    BackendError::InvalidBody(message)
                }
                RestoreError::Store(_) => unavailable(message),
                _ => conflict(message),
            }
        };
        let backup = Backup::read(file).map_err(failed)?;
        let port = coordinator::public_port(&backup.settings());
        let restored = self.become_coordinator(config, port, |store| {
            backup::restore(&*store.client, &*self.roles.platform, backup).map_err(failed)
        })?;
        let message = format!(
            "restored {} and {} from a backup that is {} old; nodes connect to {}",
            count_of(restored.workloads, "workload", "workloads"),
            count_of(restored.nodes, "node", "nodes"),
            human::duration(restored.age.0),
            restored.settings.addresses.join(", ")
        );
        let needs_confirm = restored.needs_confirm;
        Ok(SetupResult { message, needs_confirm, restarts: true, ..SetupResult::default() })
    }

    fn check_may_coordinate(&self, config: &Config) -> BackendResult<()> {
        let roles = &config.cluster.roles;
        if roles.value == ClusterRoles::Node {
            return Err(conflict(format!(
                "this agent cannot be a coordinator, because {} sets cluster.roles to node; remove \
                 that setting, or run the command on the server",
                roles.origin
            )));
        }
        if is_coordinator(config) {
            return Ok(());
        }
        self.identity()?.enrollment().map_or(Ok(()), |enrollment| {
            Err(conflict(format!(
                "this device is already node {} of the cluster at {}; run `bargee cluster leave` \
                 first",
                enrollment.name,
                enrollment.addresses.join(", ")
            )))
        })
    }

    /// Records the coordinator role, and calls `fill` to write to its store. The role comes first:
    /// after a crash, the command can then be repeated, or has left a working coordinator.
    fn become_coordinator<T>(
        &self,
        config: &Config,
        port: Option<u16>,
        fill: impl FnOnce(&OpenStore) -> BackendResult<T>,
    ) -> BackendResult<T> {
        let (file, running) = (RoleFile { port }, self.roles.coordinator.as_ref());
        if running.is_none_or(|it| it.port != coordinator::listen_port(&config.cluster, file)) {
            coordinator::listen(&config.cluster, file).map_err(conflict)?;
        }
        // The embedded store can be open only once.
        let store = match running.map(|running| &running.store) {
            Some(store) if store.options.is_none() && config.cluster.store.value.is_none() => {
                store.clone()
            }
            _ => OpenStore::open(config, self.roles.platform.clone()).map_err(unavailable)?,
        };
        let previous = RoleFile::read(config).map_err(unavailable)?;
        // The port of an existing coordinator must survive a crash during a command that fails.
        RoleFile::write(config, previous.or(Some(file))).map_err(unavailable)?;
        let result = fill(&store);
        let written = RoleFile::write(config, if result.is_ok() { Some(file) } else { previous });
        result.and_then(|value| written.map(|()| value).map_err(unavailable))
    }

    fn join(
        &self,
        config: &Config,
        token: &JoinToken,
        naming: Naming,
    ) -> BackendResult<SetupResult> {
        if !config.cluster.runs_workloads() {
            return Err(conflict(
                "this agent has only the coordinator role; run `bargee join` on a device, or add \
                 node to cluster.roles",
            ));
        }
        if is_coordinator(config) && !self.is_own_token(token) {
            let message = coordinator::refusal(config, "join another cluster");
            return Err(BackendError::Join(JoinErrorReason::OtherCluster, message));
        }
        let joined = join::join(self.identity()?, token, naming)?;
        let node = joined.enrollment.name.to_string();
        let message = match joined.was_member {
            true => format!("this device is already node {node}, so the token was not used"),
            false => format!("joined the cluster as node {node}"),
        };
        // A member that is not connected may need the addresses that it has just received.
        let connection = &self.context.status_cache.status().cluster.connection;
        let restarts = !joined.was_member || *connection != Some(ClusterConnection::Connected);
        let needs_approval = !joined.approved;
        Ok(SetupResult { message, node, needs_approval, restarts, needs_confirm: false })
    }

    fn is_own_token(&self, token: &JoinToken) -> bool {
        let authority = self.roles.coordinator.as_ref().and_then(|it| it.handle.authority());
        authority.is_some_and(|authority| {
            authority.trusted().any(|ca| token.authorities.contains(&ca.certificate.fingerprint()))
        })
    }

    /// Deletes the identity first, so that a node that crashes in between receives no assignments
    /// for workloads that have become local.
    fn leave(&self, config: &Config, has_changed: &mut bool) -> BackendResult<SetupResult> {
        if self.roles.coordinator.is_some() || is_coordinator(config) {
            return Err(conflict(coordinator::refusal(config, "leave its cluster")));
        }
        let had_token = delete_token_file(config).map_err(conflict)?;
        let enrollment = self.roles.identity.as_ref().ok().and_then(|it| it.enrollment());
        match &self.roles.identity {
            Ok(identity) => identity.delete().map_err(unavailable)?,
            Err(_) => fs::remove_dir_all(config.data_dir.value.join("cluster/node"))
                .map_err(|error| unavailable(format!("failed to delete the identity: {error}")))?,
        }
        let restarts = had_token || enrollment.is_some() || self.roles.identity.is_err();
        let response = self.context.send_request(Request::LeaveCluster);
        if restarts {
            self.mark_changed(has_changed);
        }
        let (Response::Done(mut message), _) = response? else {
            return Err(unavailable("bug: unexpected response to leaving the cluster"));
        };
        // A clone shares its name with a node that must stay.
        let connection = &self.context.status_cache.status().cluster.connection;
        let needs_removal = !matches!(
            connection,
            Some(ClusterConnection::NameInUse | ClusterConnection::Refused(_))
        );
        if let Some(enrollment) = enrollment.filter(|_| needs_removal) {
            let name = enrollment.name;
            message += &format!("; run `bargee node rm --force {name}` on a coordinator");
        }
        Ok(SetupResult { message, restarts, ..SetupResult::default() })
    }

    fn identity(&self) -> BackendResult<&IdentityFile> {
        self.roles.identity.as_deref().map_err(conflict)
    }
}

/// Durably deletes `cluster.joinTokenFile`. Returns false if there is none.
pub fn delete_token_file(config: &Config) -> Result<bool, String> {
    let Some(path) = &config.cluster.join_token_file.value else { return Ok(false) };
    // On a read-only file system, deleting fails even if the file does not exist.
    let deleted = fs::symlink_metadata(path)
        .and_then(|_| fs::remove_file(path))
        .and_then(|()| path.parent().map_or(Ok(()), atomic_file::sync_directory));
    match deleted {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(format!(
            "failed to delete the join token in {}: {error}; delete the file by hand",
            path.display()
        )),
    }
}

fn conflict(message: impl fmt::Display) -> BackendError {
    Rejection::Conflict(message.to_string()).into()
}

fn unavailable(message: impl fmt::Display) -> BackendError {
    BackendError::Unavailable(message.to_string())
}
