//! Starts the agent: opens the store, creates the reconciler, and spawns and connects the threads.

use std::mem::take;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use crossbeam_channel::{Receiver, Sender, bounded, never};

use super::cluster::{RoleThreads, Roles, Setup};
use super::config_files::with_file_check;
use super::credentials::registry_auth::RegistryCredentials;
use super::credentials::secret_files::Secrets;
use super::credentials::secret_store::SecretStore;
use super::engine::detect::{EngineDetector, EngineHandle};
use super::engine::events;
use super::engine::migration::PendingMigration;
use super::engine::previous::{self, PreviousEngine};
use super::engine::recovery::RecoveryCommand;
use super::engine::volume_names::VolumeNames;
use super::images::journaled_pull::PullJournals;
use super::images::origins::Origins;
use super::images::staging::Downloads;
use super::images::trust;
use super::iofog::ControllerLink;
use super::monitor::message::Message;
use super::monitor::{self, EffectSenders};
use super::own_files::OwnFiles;
use super::policy::Policy;
use super::pools::PoolActivity;
use super::server::backend::AgentBackend;
use super::server::tokens::Tokens;
use super::shutdown::threads::Threads;
use super::snapshots::journal::SnapshotJournal;
use super::sources::directory;
use super::stats::{statsd, usage};
use super::status_cache::StatusCache;
use super::workers::inline_configs::InlineConfigs;
use super::workers::store_writer::StoreRead;
use super::workers::{operation, prober, puller, store_writer};
use super::{AgentContext, AgentError, alerts, capacity, now};
use crate::catalog::Catalog;
use crate::config::{Config, ConfigLoader};
use crate::domain::engine::migration::MigrationDecision;
use crate::domain::engine::migration_planner::EngineSwitch;
use crate::domain::engine::pid_check;
use crate::domain::ids::{BootId, EngineKind, Source, StoreId};
use crate::domain::protocol::{DrainOutcome, Effect};
use crate::domain::reconciler::{InitialState, Reconciler};
use crate::domain::resources::Capacity;
use crate::domain::runtime::ImageGcThresholds;
use crate::domain::timing::Timing;
use crate::os::liveness::LivenessSocket;
use crate::os::lock_file::LockFile;
use crate::os::{boot, cgroup, clock, random};
use crate::store::{self, OpenedStore, RemovalReserve};
use crate::util::feature::Feature;
use crate::{api, limits, manifest};

/// The container engine that the agent uses, and the work pending on other engines.
pub struct EnginePlan {
    /// The container engine to use, or `None` if it has to be detected.
    pub active: Option<EngineKind>,
    /// The pending migration to another engine, if any.
    pub switch: Option<EngineSwitch>,
    /// Engines that the agent has migrated away from and that may still have containers.
    pub previous: Vec<PreviousEngine>,
}

/// The parts of a running agent that the main thread needs for reloads and for the shutdown.
pub struct Agent {
    pub threads: Threads,
    pub services: Services,
    pub manifests: directory::Watcher,
    pub drained: Receiver<DrainOutcome>,
    pub engine_switch: Receiver<MigrationDecision>,
    _liveness: Option<LivenessSocket>,
}

/// The parts of a running agent that exist even if it runs no workloads.
pub struct Services {
    pub server: api::Server,
    pub backend: Arc<AgentBackend>,
    pub roles: RoleThreads,
    _statsd: Option<Sender<()>>,
    _alerts: Option<Sender<()>>,
}

/// Starts all of the agent's threads, the API server last.
pub fn start(
    config: &Config,
    load_config: &ConfigLoader,
    mut opened: OpenedStore,
    plan: EnginePlan,
    mut server_options: api::ServerOptions,
    tokens: Tokens,
) -> Result<Agent, AgentError> {
    let engine = EngineHandle::from_config(config, plan.active).map_err(AgentError::Config)?;
    let roles = Roles::prepare(config, &mut server_options)?;
    add_missing_feature_notices(&mut opened);
    for notice in &opened.notices {
        log::warn!("{notice}");
    }
    let (transitions, last_transition) = opened.store.load_events();
    let status_cache = StatusCache::new(transitions, last_transition);
    let (context, messages, reads) =
        create_context(config, engine, status_cache, opened.store_id.clone())?;
    let timing = context.timing;
    context.status_cache.set_revision(opened.store.revision());
    context.credentials.set_registries(opened.registries.clone());
    let _liveness = announce_store_in_use(&context.store);

    // Create the engine detector and the pending engine migration first. Both read the stored
    // workload records, which are then moved into the reconciler.
    let detector = EngineDetector::new(config, &opened, plan.active);
    let migration =
        plan.switch.map(|switch| PendingMigration::new(config, &opened, switch, timing));
    let (capacity, cluster) = (capacity::detect(config), roles.joined_cluster());
    let (reconciler, effects) =
        create_reconciler(config, timing, capacity.clone(), plan.active, cluster, &mut opened)?;
    // Fill the status cache before the API serves any request. Clients then see the stored
    // workloads, and how far the agent is in replaying unfinished container operations.
    let effects =
        effects.into_iter().filter_map(|e| context.status_cache.apply_effect(e)).collect();
    // Workloads loaded from the store at startup do not count toward the deploys metric.
    context.status_cache.update_counters(|counters| counters.deploys = 0);

    let (batches, writer) = store_writer::start(&context, opened.store, reads)?;
    let (mut others, workers) = (Vec::new(), config.workers.value);
    let jobs = context.spawn_pool("worker", workers, operation::run_on_worker, &mut others)?;
    let starts = context.spawn_pool(
        "start",
        limits::MAX_CONCURRENT_STARTS,
        operation::run_start,
        &mut others,
    )?;
    let pulls = context.spawn_pool("pull", limits::PULLERS, puller::run, &mut others)?;
    let (probes, prober) = prober::start(&context)?;
    let (drain_sender, drained) = bounded(1);
    let senders = EffectSenders { batches, jobs, starts, pulls, probes, drained: drain_sender };
    let monitor = monitor::start(&context, config, reconciler, effects, messages, senders)?;

    let (stop, stopped) = bounded(0);
    let usage_samples = usage::UsageSamples::default();
    others.push(events::start(&context, detector, stopped.clone())?);
    others.push(usage::start(&context, usage_samples.clone(), stopped)?);
    let (manifests, manifests_thread) = directory::start(&context, config)?;
    others.push(manifests_thread);
    let threads = Threads { stop, monitor, prober, writer, others };
    previous::start(&context, plan.previous)?;
    let engine_switch = migration.map_or(Ok(never()), |migration| migration.start(&context))?;

    let setup = roles.setup(config, with_file_check(load_config), &context);
    let identity = api_identity(config, &context, opened.token, capacity);
    let backend =
        create_backend(config, context, setup, identity, tokens, usage_samples, &server_options);
    backend.controller.start();
    let services = start_services(config, backend, roles, server_options)?;
    Ok(Agent { threads, services, manifests, drained, engine_switch, _liveness })
}

/// Adds a notice for stored objects that this build keeps as they are, but cannot update.
fn add_missing_feature_notices(opened: &mut OpenedStore) {
    if let Err(error) = Feature::Cluster.require()
        && opened.records.iter().any(|record| record.source == Source::Cluster)
    {
        opened.notices.push(format!(
            "workloads assigned by a cluster keep running, but cannot be updated: {error}"
        ));
    }
    if let Err(error) = Feature::Catalog.require()
        && !opened.catalog.is_empty()
    {
        opened.notices.push(format!(
            "models and knowledge bases stay mounted, but cannot be updated: {error}"
        ));
    }
}

/// Starts an agent that has only the coordinator role. The API rejects all routes of a node, so its
/// backend needs neither a container engine nor a local database nor a monitor thread.
pub fn start_coordinator_only(
    config: &Config,
    load_config: &ConfigLoader,
    mut server_options: api::ServerOptions,
    tokens: Tokens,
) -> Result<Services, AgentError> {
    let roles = Roles::prepare(config, &mut server_options)?;
    let status_cache = StatusCache::new(Vec::new(), 0);
    let (context, ..) =
        create_context(config, EngineHandle::default(), status_cache, StoreId::new(""))?;
    let setup = roles.setup(config, with_file_check(load_config), &context);
    let identity = api_identity(config, &context, String::new(), capacity::detect(config));
    let backend = create_backend(
        config,
        context,
        setup,
        identity,
        tokens,
        Default::default(),
        &server_options,
    );
    start_services(config, backend, roles, server_options)
}

/// Creates the handles that the agent's threads share. Also returns the receivers for the monitor
/// thread and for the store writer.
fn create_context(
    config: &Config,
    engine: EngineHandle,
    status_cache: StatusCache,
    store: StoreId,
) -> Result<(AgentContext, Receiver<Message>, Receiver<StoreRead>), AgentError> {
    let (inbox, messages) = bounded(limits::INBOX_CAPACITY);
    let (store_reads, reads) = bounded(0);
    let meter = Arc::default();
    let catalog =
        Catalog::new(config.data_dir.value.join("catalog")).with_meter(Arc::clone(&meter));
    let secret_store = Arc::new(SecretStore::new(&config.data_dir.value));
    let status_cache = Arc::new(status_cache);
    let policy = Arc::new(Policy::new(config, Arc::clone(&status_cache)));
    let context = AgentContext {
        engine: Arc::new(engine),
        status_cache,
        policy: Arc::clone(&policy),
        inbox,
        store,
        pools: Arc::new(PoolActivity::new(config.workers.value)),
        own_files: Arc::new(OwnFiles::new(config).into()),
        waiting_clients: Arc::default(),
        data_dir: Arc::from(config.data_dir.value.as_path()),
        secrets: Arc::new(Secrets::new(&config.data_dir.value)),
        credentials: Arc::new(RegistryCredentials::new(
            &config.data_dir.value,
            policy,
            &secret_store,
        )),
        catalog: Arc::new(catalog),
        inline_configs: Arc::new(InlineConfigs::new(&config.data_dir.value, &secret_store)),
        secret_store,
        volume_names: Arc::new(VolumeNames::new(&config.data_dir.value)),
        snapshots: Arc::new(SnapshotJournal::new(&config.data_dir.value)),
        pull_journals: Arc::new(PullJournals::new(&config.data_dir.value, boot::boot_id()?)),
        images_config: Arc::new(config.images.clone().into()),
        trust_policy: Arc::new(trust::load_policy(config).into()),
        origins: Arc::new(Origins::load(&config.data_dir.value)),
        meter,
        downloads: Arc::new(Downloads::new(&config.data_dir.value)),
        removal_reserve: Arc::new(RemovalReserve::new(&config.data_dir.value)),
        removal_lock: Arc::default(),
        store_reads,
        timing: timing().map_err(AgentError::Config)?,
    };
    context.set_images_config(&config.images);
    Ok((context, messages, reads))
}

fn api_identity(
    config: &Config,
    context: &AgentContext,
    process_token: String,
    capacity: Capacity,
) -> api::backend::Identity {
    api::backend::Identity {
        node: config.node.value.clone(),
        store_id: context.store.to_string(),
        version: env!("CARGO_PKG_VERSION"),
        token: process_token,
        // The agent already read the boot ID during startup, and would have exited on failure.
        boot_id: boot::boot_id().unwrap_or_default(),
        capacity,
    }
}

fn create_backend(
    config: &Config,
    context: AgentContext,
    setup: Arc<Setup>,
    identity: api::backend::Identity,
    tokens: Tokens,
    usage_samples: usage::UsageSamples,
    server_options: &api::ServerOptions,
) -> Arc<AgentBackend> {
    let streams = server_options.remote_streams.clone();
    Arc::new(AgentBackend {
        controller: ControllerLink::new(config, context.clone(), usage_samples.clone(), streams),
        identity,
        config: config.clone().into(),
        tokens,
        context,
        usage_samples,
        setup,
    })
}

/// Starts the cluster roles, the statsd sender, the alerts thread and the API server.
fn start_services(
    config: &Config,
    backend: Arc<AgentBackend>,
    roles: Roles,
    server_options: api::ServerOptions,
) -> Result<Services, AgentError> {
    let roles = roles.start(&backend.context, &backend.setup)?;
    let interval = backend.context.timing.statsd.into();
    let start_statsd =
        |to| statsd::start(to, interval, Arc::downgrade(&backend), server_options.cluster.clone());
    let _statsd = config.telemetry.statsd.value.clone().map(start_statsd).transpose()?;
    let coordinator = server_options.cluster.as_ref().and_then(|it| it.coordinator.clone());
    let _alerts = alerts::start(config, &backend.context, coordinator)?;
    let server = api::serve(server_options, backend.clone())?;
    let socket = config.api_socket.value.display();
    log::info!("bargee {} listens on {socket}", env!("CARGO_PKG_VERSION"));
    Ok(Services { server, backend, roles, _statsd, _alerts })
}

/// Creates the data directory with owner-only access, and locks it against other agents.
pub fn lock_data_dir(dir: &Path) -> Result<LockFile, AgentError> {
    let created = fs::create_dir_all(dir)
        .and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o700)));
    created.map_err(|cause| AgentError::DataDir { path: dir.to_owned(), cause })?;
    LockFile::acquire(&dir.join("lock"), "bargee agent")
        .map_err(|error| AgentError::Locked(error.to_string()))
}

/// Opens the store in the data directory, which the caller must have locked.
pub fn open_store(config: &Config) -> Result<OpenedStore, AgentError> {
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

/// Returns the agent's intervals and timeouts. Only a debug build for tests can override them from
/// the environment.
fn timing() -> Result<Timing, String> {
    #[cfg(all(feature = "testkit", debug_assertions))]
    if let Ok(text) = std::env::var(crate::testkit::timing::VARIABLE) {
        return crate::testkit::timing::decode(&text);
    }
    Ok(Timing::DEFAULT)
}

/// Opens a socket whose presence tells other agents on this host that this agent is running. The
/// other agents then leave this agent's containers alone.
fn announce_store_in_use(store: &StoreId) -> Option<LivenessSocket> {
    let log_failure = |error: io::Error| {
        log::warn!(
            "failed to mark store {store} as in use: {error}; if another agent is running with a \
             copy of this data directory, stop it, because both would manage the same containers"
        );
    };
    LivenessSocket::bind(&operation::liveness_socket_name(store)).map_err(log_failure).ok()
}

fn create_reconciler(
    config: &Config,
    timing: Timing,
    capacity: Capacity,
    active_engine: Option<EngineKind>,
    cluster_identifier: Option<String>,
    opened: &mut OpenedStore,
) -> Result<(Reconciler, Vec<Effect>), AgentError> {
    pid_check::clear_stale_pids(&mut opened.records, |id, pid| {
        cgroup::is_in_container(Path::new("/proc"), pid, id.as_str())
    });
    let initial_state = InitialState {
        node: config.node.value.clone(),
        engine: active_engine,
        engine_recovery: RecoveryCommand::from_config(config).map(|command| command.rate_limit()),
        store: opened.store_id.clone(),
        store_complete: opened.is_complete,
        known_engine: opened.engine.clone(),
        known_engine_kind: opened.engine_kind,
        boot: BootId::new(boot::boot_id()?),
        token: opened.token.clone(),
        entries: take(&mut opened.entries),
        next_seq: opened.next_seq,
        seed: random::number()?,
        records: take(&mut opened.records),
        notices: take(&mut opened.notices),
        manifests: directory::configured_path(config),
        cluster_identifier,
        applied_change: opened.applied_change.take(),
        quiesce: opened.quiesce.take(),
        registries: opened.registries.clone(),
        secrets: take(&mut opened.secrets),
        catalog: opened.catalog.clone(),
        pulled: take(&mut opened.managed_images),
        image_gc: ImageGcThresholds {
            high_percent: config.image_gc_high_percent.value,
            low_percent: config.image_gc_low_percent.value,
        },
        migration: opened.migration.clone(),
        capacity,
        timing,
    };
    Ok(Reconciler::new(initial_state, now()))
}
