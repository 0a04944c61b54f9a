//! The I/O shell around the pure reconciler: the threads and channels that feed `step(now, event)
//! -> effects` and execute its effects.
//!
//! `run` starts the agent's components in order and stops them in order. By default, workloads keep
//! running when the agent exits.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fs, io};

use crossbeam_channel::{Receiver, Sender, bounded, never};
use engine::{events, previous};
use server::listeners;
use shutdown::{signals, threads};
use sources::directory;
use stats::{statsd, usage};
use workers::{operation, prober, puller, store_writer};

use crate::config::Config;
use crate::domain::ids::{BootId, EngineKind, StoreId};
use crate::domain::protocol::effect::{DrainOutcome, Effect};
use crate::domain::reconciler::{InitialState, Reconciler};
use crate::domain::record::WorkloadRecord;
use crate::domain::resources::{Capacity, cpuset};
use crate::domain::spec::workload::ValidationError;
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Timing;
use crate::manifest::{self, Documents};
use crate::os::liveness::LivenessSocket;
use crate::os::lock_file::LockFile;
use crate::os::{self, boot, cgroup, clock, descriptors, random, signal};
use crate::store::{self, OpenedStore, Store};
use crate::{api, limits};

use credentials::registry_auth::RegistryCredentials;
use credentials::secret_files::Secrets;
use engine::detect::{EngineDetector, EngineHandle, configured_engine};
use engine::migration::{PendingMigration, commit_migration};
use engine::previous::PreviousEngine;
use monitor::message::Message;
use reload::{ConfigLoader, Reload};
use server::backend::AgentBackend;
use server::tokens::Tokens;
use shutdown::signals::ShutdownSignals;
use shutdown::threads::Threads;
use status_cache::StatusCache;

pub use engine::migration::{MIGRATION_FAILURES_VAR, migration_failures};
pub use shutdown::signals::ExitReason;

mod credentials;
mod engine;
mod monitor;
mod reload;
mod server;
mod shutdown;
mod sources;
mod stats;
mod status_cache;
mod workers;

/// An error that prevents the agent from starting or makes it exit.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The data directory is locked by another agent or is not writable.
    #[error("{0}")]
    DataDir(String),
    /// The store could not be opened.
    #[error("{0}")]
    Store(#[from] store::error::StoreError),
    /// The configuration refers to a resource that cannot be used.
    #[error("{0}")]
    Config(String),
    /// The API's Unix socket could not be bound.
    #[error("failed to listen on {path}: {cause}")]
    Socket { path: PathBuf, cause: io::Error },
    /// A basic system resource is unavailable, such as a new thread, `/proc` or `/dev`.
    #[error("failed to acquire a system resource: {0}")]
    System(#[from] io::Error),
    /// The monitor thread, which owns the agent's state, exited unexpectedly. This is a bug.
    #[error("the monitor thread exited unexpectedly; see the log above and report this as a bug")]
    MonitorExited,
}

/// Returns the current time on both the boot clock and the wall clock.
pub fn now() -> Now {
    Now { instant: BootInstant(clock::boot_ms()), wall_ms: clock::wall_ms() }
}

/// Runs the agent until SIGTERM or SIGINT, or until it must re-execute itself to switch container
/// engines. `load_config` is called to reload the configuration on SIGHUP. Fails if the agent
/// cannot start or a bug stops it.
pub fn run(config: &Config, load_config: ConfigLoader) -> Result<ExitReason, AgentError> {
    descriptors::raise_limit(limits::OPEN_FILES);
    let (signals, reloads) = signal::stop_and_reload_signals()?;
    let data_dir = &config.data_dir.value;
    prepare_data_dir(data_dir)?;
    let _lock = LockFile::acquire(&data_dir.join("lock"), "bargee agent")
        .map_err(|error| AgentError::DataDir(error.to_string()))?;
    let mut opened = open_store(config)?;
    let has_workloads = !opened.records.is_empty();
    let known_kind = opened.engine_kind;
    let (active_engine, to) =
        opened.migration.select_engines(configured_engine(config), known_kind, has_workloads);
    let previous_engines = previous::stop_previous_engines(config, &opened);
    let migration_pair = active_engine.zip(to);
    let migration =
        migration_pair.map(|migration_pair| PendingMigration::new(config, &opened, migration_pair));
    let (setup, tokens) = listeners::listen(config)?;
    let inputs =
        ExternalInputs { setup, tokens, signals: &signals, reloads: &reloads, load_config };
    let outcome = run_components(
        config,
        EnginePlan { active: active_engine, migration, previous: previous_engines },
        opened,
        inputs,
    );
    let _ = fs::remove_file(&config.api_socket.value);
    let mut exit_reason = outcome?;
    if let (ExitReason::EngineMigrated, Some(migration_pair)) = (exit_reason, migration_pair)
        && let Err(error) =
            open_store(config).and_then(|opened| commit_migration(opened, migration_pair))
    {
        log::error!("failed to switch container engines: {error}");
        exit_reason = ExitReason::MigrationFailed;
    }
    Ok(signals::override_if_signaled(exit_reason, &signals))
}

/// The container engine that the agent uses, and the work pending on other engines.
struct EnginePlan {
    /// The engine to use, or `None` if it has to be detected.
    active: Option<EngineKind>,
    /// The pending migration to another engine, if any.
    migration: Option<PendingMigration>,
    /// Engines that the agent has migrated away from and that may still have containers.
    previous: Vec<PreviousEngine>,
}

/// The agent's external inputs: API listeners and tokens, signals, and the configuration loader.
struct ExternalInputs<'a> {
    setup: api::ServerOptions,
    tokens: Tokens,
    signals: &'a Receiver<i32>,
    reloads: &'a Receiver<i32>,
    load_config: ConfigLoader<'a>,
}

fn open_store(config: &Config) -> Result<OpenedStore, AgentError> {
    // Get the random bytes before opening the store, so that a failure cannot interrupt the opening
    // halfway.
    let mut seed = [0; 32];
    random::fill(&mut seed)?;
    let mut fill = |bytes: &mut [u8]| {
        for (byte, random) in bytes.iter_mut().zip(seed.iter().cycle()) {
            *byte = *random;
        }
    };
    let settings = store::Settings {
        directory: &config.data_dir.value,
        address: &config.node.value,
        token: format!("{:016x}", random::number()?),
        wall_ms: clock::wall_ms(),
        parse: &manifest::parse_stored,
        random: &mut fill,
    };
    Ok(store::open(settings)?)
}

fn run_components(
    config: &Config,
    plan: EnginePlan,
    mut opened: OpenedStore,
    inputs: ExternalInputs,
) -> Result<ExitReason, AgentError> {
    let engine =
        Arc::new(EngineHandle::from_config(config, plan.active).map_err(AgentError::Config)?);
    for notice in &opened.notices {
        log::warn!("{notice}");
    }
    let status_cache =
        Arc::new(StatusCache::new(opened.store.revision(), opened.store.load_events()));
    let detector = EngineDetector::new(config, &opened, plan.active);
    let timing = timing().map_err(AgentError::Config)?;
    let (reconciler, initial_effects) =
        create_reconciler(config, timing, plan.active, &mut opened)?;
    // Publish the stored workloads and the journal replay status before the API serves any request.
    let initial_effects = initial_effects
        .into_iter()
        .filter_map(|effect| status_cache.apply_effect(effect))
        .collect();
    let (inbox, messages) = bounded(limits::INBOX_CAPACITY);
    let (exit_guard, monitor_exited) = bounded(0);
    let (drained, drain_finished) = bounded(1);
    status_cache.reset_deploy_count();
    let identity = identity(config, &opened);
    let store = opened.store_id.clone();
    let _liveness_socket = announce_store_in_use(&store);
    let (row_checks, checks) = bounded(0);
    let context = AgentContext {
        row_checks,
        timing,
        engine: engine.clone(),
        status_cache: status_cache.clone(),
        inbox: inbox.clone(),
        store,
        secrets: Arc::new(Secrets::new(&config.data_dir.value)),
        credentials: Arc::new(RegistryCredentials::new(&config.data_dir.value)),
    };
    context.credentials.set_registries(opened.registries.clone());
    let reconcile_every = config.reconcile_every.value;
    let monitor_init =
        MonitorInit { reconciler, initial_effects, messages, drained, exit_guard, reconcile_every };
    let mut threads =
        start_threads(&context, config, (opened.store, checks), monitor_init, detector)?;
    let (reader, mut manifests) = directory::start(&context, config)?;
    threads.manifests = Some(reader);
    let engine_switch = start_migration_threads(&context, plan)?;
    let ExternalInputs { setup, tokens, signals, reloads, load_config } = inputs;
    let usage_samples = threads.usage.clone();
    let backend = Arc::new(AgentBackend::new(identity, config, tokens, context, usage_samples));
    let statsd = config.telemetry.statsd.value.clone();
    let statsd = statsd.map(|to| statsd::start(to, timing.statsd.into(), Arc::downgrade(&backend)));
    let _statsd = statsd.transpose()?;
    let server = api::serve(setup, backend.clone())?;
    let socket = config.api_socket.value.display();
    log::info!("bargee {} listens on {socket}", env!("CARGO_PKG_VERSION"));
    let AgentBackend { config: current_config, tokens, .. } = &*backend;
    let mut reload =
        Reload { load_config, config: current_config, tokens, manifests: &mut manifests };
    let shutdown_signals = ShutdownSignals {
        signals,
        monitor: &monitor_exited,
        drained: &drain_finished,
        engine_switch: &engine_switch,
    };
    let outcome = shutdown_signals.wait(config, &inbox, (reloads, &mut || reload.run()));
    // The shutdown deadline includes the time it takes to stop the API server.
    let deadline_ms = clock::boot_ms() + limits::STOP_MS;
    status_cache.stopping.store(true, Ordering::Release);
    status_cache.wake_readers();
    server.stop();
    drop(manifests);
    let written = threads::stop(threads, &engine, &inbox, deadline_ms);
    // Do not switch engines unless all writes have finished, because the outstanding writes
    // describe the old engine.
    outcome.map(|exit_reason| {
        if exit_reason == ExitReason::EngineMigrated && !written {
            ExitReason::MigrationFailed
        } else {
            exit_reason
        }
    })
}

/// Returns the policy periods. Only a debug build for tests reads them from the environment.
fn timing() -> Result<Timing, String> {
    #[cfg(all(feature = "testkit", debug_assertions))]
    if let Ok(text) = std::env::var(crate::testkit::timing::VARIABLE) {
        return crate::testkit::timing::decode(&text);
    }
    Ok(Timing::DEFAULT)
}

fn identity(config: &Config, opened: &OpenedStore) -> api::backend::Identity {
    api::backend::Identity {
        node: config.node.value.clone(),
        store_id: opened.store_id.to_string(),
        version: env!("CARGO_PKG_VERSION"),
        token: opened.token.clone(),
        capacity: capacity(config),
    }
}

/// Starts the threads that clean up previous engines and prepare a pending engine migration. The
/// returned channel receives a value when it is time to switch engines: true if the running
/// workloads must be stopped first.
fn start_migration_threads(context: &AgentContext, plan: EnginePlan) -> io::Result<Receiver<bool>> {
    previous::start(context, plan.previous)?;
    let Some(migration) = plan.migration else { return Ok(never()) };
    let (switch_sender, switch_receiver) = bounded(1);
    migration.start(context, switch_sender)?;
    Ok(switch_receiver)
}

/// The handles that most of the agent's threads share.
#[derive(Clone)]
struct AgentContext {
    engine: Arc<EngineHandle>,
    status_cache: Arc<StatusCache>,
    inbox: Sender<Message>,
    store: StoreId,
    secrets: Arc<Secrets>,
    credentials: Arc<RegistryCredentials>,
    row_checks: Sender<store_writer::RowCheck>,
    timing: Timing,
}

impl AgentContext {
    /// Parses manifest files and validates them against the engine's capabilities, if the engine
    /// kind is known.
    fn parse_manifests(
        &self,
        files: &[(String, String)],
    ) -> Result<Documents, Vec<ValidationError>> {
        self.secrets.parse_manifests(files, self.status_cache.engine_kind())
    }
}

/// Opens a liveness socket that shows other agents on this host that this store is in use, so that
/// they leave its containers alone.
fn announce_store_in_use(store: &StoreId) -> Option<LivenessSocket> {
    let log_failure = |error: io::Error| {
        log::warn!(
            "failed to mark store {store} as in use: {error}; if another agent is running with a \
             copy of this data directory, stop it, because both would manage the same containers"
        );
    };
    LivenessSocket::bind(&operation::liveness_socket_name(store)).map_err(log_failure).ok()
}

/// The state that is moved into the monitor thread when it starts.
struct MonitorInit {
    reconciler: Reconciler,
    initial_effects: Vec<Effect>,
    messages: Receiver<Message>,
    /// Signals the end of a drain: true if all workloads were stopped.
    drained: Sender<DrainOutcome>,
    /// Dropped when the monitor thread exits for any reason, which wakes the main thread.
    exit_guard: Sender<()>,
    /// The number of reconcile passes summarized in one log line. 0 disables the summary.
    reconcile_every: u64,
}

/// Clears the recorded PIDs that no longer belong to their container. Those containers are then
/// inspected again, while the other records are trusted without an engine call. If no PID can be
/// found at all, the agent sees a different `/proc` than the engine, and nothing is cleared.
fn clear_stale_pids(records: &mut [WorkloadRecord]) {
    let proc = Path::new("/proc");
    let mut found_any = false;
    let mut stale_pids = Vec::new();
    for current in records.iter_mut().filter_map(|record| record.current.as_mut()) {
        let (Some(id), Some(run)) = (&current.id, &mut current.run) else { continue };
        if run.pid != 0 && !cgroup::is_in_container(proc, run.pid, id.as_str()) {
            stale_pids.push(&mut run.pid);
        } else {
            found_any |= run.pid != 0;
        }
    }
    if found_any {
        stale_pids.into_iter().for_each(|pid| *pid = 0);
    }
}

fn create_reconciler(
    config: &Config,
    timing: Timing,
    active_engine: Option<EngineKind>,
    opened: &mut OpenedStore,
) -> Result<(Reconciler, Vec<Effect>), AgentError> {
    clear_stale_pids(&mut opened.records);
    let initial_state = InitialState {
        node: config.node.value.clone(),
        engine: active_engine,
        store: opened.store_id.clone(),
        store_complete: opened.is_complete,
        known_engine: opened.engine.clone(),
        known_engine_kind: opened.engine_kind,
        boot: BootId::new(boot::boot_id()?),
        token: opened.token.clone(),
        entries: std::mem::take(&mut opened.entries),
        next_seq: opened.next_seq,
        seed: random::number()?,
        records: std::mem::take(&mut opened.records),
        notices: std::mem::take(&mut opened.notices),
        manifests: directory::configured_path(config),
        quiesce: opened.quiesce.take(),
        registries: opened.registries.clone(),
        pulled: std::mem::take(&mut opened.managed_images),
        migration: opened.migration.clone(),
        capacity: capacity(config),
        timing,
    };
    Ok(Reconciler::new(initial_state, now()))
}

/// Returns the resources available to workloads: all online CPUs, and the configured amount of
/// memory or else 80% of the device's memory.
fn capacity(config: &Config) -> Capacity {
    let cpus = os::capacity::cpus_online().map(|online| cpuset::parse(&online));
    let memory = os::capacity::memory_bytes().map(|bytes| bytes / 100 * limits::MEMORY_PERCENT);
    Capacity {
        cpus: cpus.filter(|cpus| !cpus.is_empty()).unwrap_or_else(|| vec![0]),
        memory_bytes: config.memory.value.or(memory).unwrap_or(u64::MAX),
    }
}

fn start_threads(
    context: &AgentContext,
    config: &Config,
    (store, checks): (Store, Receiver<store_writer::RowCheck>),
    monitor_init: MonitorInit,
    detector: EngineDetector,
) -> Result<Threads, AgentError> {
    let mut threads = Threads::default();
    let workers = config.workers.value;
    let (batches, batches_in) = bounded(1);
    threads.writer = Some(store_writer::start(store, batches_in, checks, context)?);
    let (jobs, jobs_in) = bounded(workers);
    for number in 1..=workers {
        threads.workers.push(operation::start(
            &format!("worker-{number}"),
            context,
            jobs_in.clone(),
        )?);
    }
    let (starts, starts_in) = bounded(limits::MAX_CONCURRENT_STARTS);
    for number in 1..=limits::MAX_CONCURRENT_STARTS {
        threads.workers.push(operation::start(
            &format!("start-{number}"),
            context,
            starts_in.clone(),
        )?);
    }
    let (pulls, pulls_in) = bounded(limits::PULLERS);
    for number in 1..=limits::PULLERS {
        threads.workers.push(puller::start(number, context, pulls_in.clone())?);
    }
    let (probes, prober) = prober::start(context)?;
    threads.prober = Some(prober);
    let senders = monitor::EffectSenders { batches, jobs, workers, starts, pulls, probes };
    threads.monitor = Some(monitor::start(monitor_init, senders, context)?);
    let (stop, stopped) = bounded(0);
    threads.watcher = Some(events::start(context, detector, stopped.clone())?);
    threads.stats = Some(usage::start(context, threads.usage.clone(), stopped)?);
    threads.stop = Some(stop);
    Ok(threads)
}

fn prepare_data_dir(dir: &Path) -> Result<(), AgentError> {
    let result = fs::create_dir_all(dir)
        .and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o700)));
    result.map_err(|cause| {
        let dir = dir.display();
        let text = "make it a directory that this user can write to, or set a different `dataDir`";
        AgentError::DataDir(format!("failed to use data directory {dir}: {cause}; {text}"))
    })
}
