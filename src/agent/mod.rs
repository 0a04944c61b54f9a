//! The I/O shell around the pure reconciler: the threads and channels that feed `step(now, event)
//! -> effects` and execute its effects.
//!
//! `run` starts the agent's components in order and stops them in order. By default, workloads keep
//! running when the agent exits.

use std::path::PathBuf;
use std::{fs, io};

use context::AgentContext;
use crossbeam_channel::{Receiver, never};
use engine::detect::configured_engine;
use engine::migration::commit_migration;
use shutdown::signals::{self, ShutdownSignals};
use startup::Agent;
use watchdog::Watchdog;

use crate::config::{Config, ConfigLoader};
use crate::domain::engine::migration_planner::EngineSwitch;
use crate::domain::time::{BootInstant, Now};
use crate::os::service_manager::ServiceManager;
use crate::os::signal::{SIGINT, SIGQUIT, SIGTERM};
use crate::os::{clock, descriptors, signal, umask};
use crate::{limits, store};

pub use config_files::check_config_files;
pub use engine::migration::{MIGRATION_FAILURES_VAR, migration_failures};
pub use namespace_helper::run_if_helper;
pub use shutdown::signals::ExitReason;

mod alerts;
mod attach;
mod capacity;
#[cfg_attr(not(feature = "cluster"), path = "cluster/disabled.rs")]
mod cluster;
mod config_files;
mod context;
mod credentials;
mod engine;
mod images;
mod inventory;
#[cfg_attr(not(feature = "iofog"), path = "iofog/disabled.rs")]
mod iofog;
mod monitor;
mod namespace_helper;
mod other_writers;
mod own_files;
mod panic;
mod policy;
mod pools;
mod reload;
mod server;
mod shutdown;
mod snapshots;
mod sources;
mod startup;
mod stats;
mod status_cache;
mod watchdog;
mod workers;

/// An error that prevents the agent from starting or makes it exit.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The data directory cannot be created or is not writable.
    #[error(
        "failed to use data directory {path}: {cause}; make it a directory that this user can \
         write to, or set a different `dataDir`"
    )]
    DataDir {
        /// The path of the agent's data directory, from the `dataDir` setting.
        path: PathBuf,
        /// The failure to create the data directory or to restrict its permissions.
        cause: io::Error,
    },
    /// The data directory cannot be locked, usually because another agent is using it.
    #[error("{0}")]
    Locked(String),
    /// The store could not be opened.
    #[error("{0}")]
    Store(#[from] store::error::StoreError),
    /// The configuration refers to a resource that cannot be used.
    #[error("{0}")]
    Config(String),
    /// The API's Unix socket could not be bound.
    #[error("failed to listen on {path}: {cause}")]
    Socket {
        /// The path of the API's Unix socket, from the `api.socket` setting.
        path: PathBuf,
        /// Why the API socket could not be bound, with a hint for the user.
        cause: io::Error,
    },
    /// A basic system resource is unavailable, such as a new thread, `/proc` or `/dev`.
    #[error("failed to acquire a system resource: {0}")]
    System(#[from] io::Error),
    /// The monitor thread, which owns the agent's state, exited unexpectedly. This is a bug.
    #[error("the monitor thread exited unexpectedly; see the log above and report this as a bug")]
    MonitorExited,
    /// The thread of the coordinator role exited unexpectedly. This is a bug.
    #[error("the coordinator exited unexpectedly; see the log above and report this as a bug")]
    CoordinatorExited,
}

impl AgentError {
    /// Returns true if the data directory can only be read by a newer version of bargee.
    pub fn is_version_mismatch(&self) -> bool {
        matches!(self, Self::Store(store::error::StoreError::TooNew { .. }))
    }
}

/// Returns the current time on both the boot clock and the wall clock.
pub fn now() -> Now {
    Now { instant: BootInstant(clock::boot_ms()), wall_ms: clock::wall_ms() }
}

/// Runs the agent until SIGTERM or SIGINT, or until it must re-execute itself to switch container
/// engines or cluster roles. `load_config` is called to reload the configuration on SIGHUP, and to
/// check it before a change of roles. Fails if the agent cannot start or a bug stops it.
pub fn run(
    config: &Config,
    load_config: ConfigLoader,
    service_manager: &ServiceManager,
) -> Result<ExitReason, AgentError> {
    umask::deny_write_by_others();
    descriptors::raise_limit(limits::OPEN_FILES);
    let mut stop_signals = vec![SIGTERM, SIGINT];
    stop_signals.extend(cluster::is_coordinator(config).then_some(SIGQUIT));
    let (stops, reloads) = signal::stop_and_reload_signals(&stop_signals)?;
    let watchdog = Watchdog::start(service_manager)?;
    alerts::check_files(config).map_err(AgentError::Config)?;
    let _lock = startup::lock_data_dir(&config.data_dir.value)?;
    if !config.cluster.runs_workloads() {
        return run_coordinator_only(config, &load_config, service_manager, &stops, &reloads);
    }
    let mut opened = startup::open_store(config)?;
    let (configured, has_workloads) = (configured_engine(config), !opened.records.is_empty());
    let (active, target) =
        opened.migration.select_engines(configured, opened.engine_kind, has_workloads);
    let switch = active.zip(target).map(|(from, to)| EngineSwitch { from, to });

    let previous = engine::previous::stop_previous_engines(config, &opened);
    let (api, tokens) = server::listeners::listen(config)?;
    let plan = startup::EnginePlan { active, switch, previous };
    let started = startup::start(config, &load_config, opened, plan, api, tokens);
    let outcome = started.and_then(|mut agent| {
        watchdog.watch(&agent.services.backend);
        service_manager.notify_ready();
        let signals = ShutdownSignals {
            service_manager,
            stops: &stops,
            reloads: &reloads,
            drained: &agent.drained,
            engine_switch: &agent.engine_switch,
            coordinator_exited: &agent.services.roles.coordinator_exited(),
            roles_changed: &agent.services.backend.setup.roles_changed(),
            inbox: &agent.services.backend.context.inbox,
        };
        let reload =
            || reload::run(&load_config, &agent.services.backend, Some(&mut agent.manifests));
        let outcome = signals.wait(config, reload);
        let is_everything_written = stop(agent);
        match outcome? {
            // Do not switch container engines while store writes are outstanding: those writes
            // describe the old engine and must not land after the switch.
            ExitReason::EngineMigrated if !is_everything_written => Ok(ExitReason::MigrationFailed),
            exit_reason => Ok(exit_reason),
        }
    });
    let _ = fs::remove_file(&config.api_socket.value);

    let mut exit_reason = outcome?;
    if let (ExitReason::EngineMigrated, Some(switch)) = (exit_reason, switch)
        && let Err(error) =
            startup::open_store(config).and_then(|opened| commit_migration(opened, switch))
    {
        log::error!("failed to switch container engines: {error}");
        exit_reason = ExitReason::MigrationFailed;
    }
    Ok(signals::override_if_signaled(exit_reason, &stops))
}

/// Runs an agent that has only the coordinator role, and therefore no container engine, local
/// database or monitor thread.
fn run_coordinator_only(
    config: &Config,
    load_config: &ConfigLoader,
    service_manager: &ServiceManager,
    stops: &Receiver<i32>,
    reloads: &Receiver<i32>,
) -> Result<ExitReason, AgentError> {
    let (api, tokens) = server::listeners::listen(config)?;
    let started = startup::start_coordinator_only(config, load_config, api, tokens);
    let outcome = started.and_then(|services| {
        service_manager.notify_ready();
        let signals = ShutdownSignals {
            service_manager,
            stops,
            reloads,
            drained: &never(),
            engine_switch: &never(),
            coordinator_exited: &services.roles.coordinator_exited(),
            roles_changed: &services.backend.setup.roles_changed(),
            inbox: &services.backend.context.inbox,
        };
        let outcome = signals.wait(config, || reload::run(load_config, &services.backend, None));
        services.roles.stop();
        services.backend.context.status_cache.begin_shutdown();
        services.server.stop();
        outcome
    });
    let _ = fs::remove_file(&config.api_socket.value);
    Ok(signals::override_if_signaled(outcome?, stops))
}

/// Stops the cluster roles, the API server and then all other threads. Returns true if all state
/// was written.
fn stop(agent: Agent) -> bool {
    agent.services.roles.stop();
    let deadline_ms = clock::boot_ms() + limits::SHUTDOWN_TIMEOUT_MS;
    let context = &agent.services.backend.context;
    context.status_cache.begin_shutdown();
    agent.services.server.stop();
    drop(agent.manifests);
    agent.threads.stop(&context.engine, &context.inbox, deadline_ms)
}
