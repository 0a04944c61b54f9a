//! The worker threads. A worker runs one engine operation at a time and sends its result to the
//! monitor thread. A panic is reported as an error result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{
    catalog, devices, failure_output, file_owners, image_swap, path_watch, preflight,
    restart_policy, undo_update, volume_cleanup,
};
use crate::agent::AgentContext;
use crate::agent::attach::Client;
use crate::agent::credentials::secret_files::FileValues;
use crate::agent::images::download;
use crate::agent::images::journaled_pull::Puller;
use crate::agent::images::trust;
use crate::agent::inventory::report_disk_usage;
use crate::agent::other_writers;
use crate::agent::panic::catch_panic;
use crate::agent::snapshots;
use crate::domain::ids::{ContainerId, ListId, StoreId, Uid};
use crate::domain::protocol::{
    CreateRequest, Event, NewContainer, Operation, OperationKind, OperationResult, Pool,
    StartLimits,
};
use crate::domain::record::Desired;
use crate::domain::runtime::container::label;
use crate::domain::runtime::redact::redact_driver_options;
use crate::domain::runtime::{ContainerSummary, EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{Port, Spec, WorkloadManifest, engine_support};
use crate::engine::Engine;
use crate::engine::host::ports;
use crate::limits;
use crate::os::writable_mounts::WritableMounts;
use crate::os::{clock, liveness, log_context};
use crate::store::Requester;

/// A unit of work for a worker thread.
#[derive(Debug)]
pub enum Job {
    /// An engine operation for one workload.
    Operation(Operation),
    /// An engine call that lists all containers.
    List(ListId),
}

/// Runs one job on a worker thread and returns its result as an event.
pub fn run_on_worker(context: &AgentContext, job: Job) -> Event {
    context.pools.track(Pool::Workers, || run(context, job))
}

/// Like [`run_on_worker`], for the threads that start containers.
pub fn run_start(context: &AgentContext, job: Job) -> Event {
    context.pools.track(Pool::Starts, || run(context, job))
}

fn run(context: &AgentContext, job: Job) -> Event {
    let started_at = clock::boot_us();
    let event = match job {
        Job::Operation(Operation { id, kind, .. }) => {
            log_context::set("", format!("operation {}", id.0));
            let result = catch_panic("run an engine operation", || {
                let engine = context.engine.get()?;
                context.policy.check_operation(&kind, |name| engine.volume_may_reach_host(name))?;
                check_image_is_synced(context, engine, &kind)?;
                check_other_writers(engine, &kind)?;
                if matches!(kind, OperationKind::Remove(..) | OperationKind::RemoveNetwork(_)) {
                    context.removal_reserve.make_room(removal_requester(context));
                }
                execute(context, &kind).map_err(|error| redact_error(&kind, error))
            });
            Event::OperationDone(id, result.map(|outcome| redact_secrets(context, outcome)))
        }
        Job::List(id) => {
            log_context::set("", format!("container list {}", id.0));
            Event::ListDone(id, list(context))
        }
    };
    let elapsed_micros = clock::boot_us().saturating_sub(started_at);
    context.status_cache.update_counters(|counters| counters.engine_calls.add(elapsed_micros));
    event
}

/// Attributes container and network removals to the user while any workload is being deleted.
fn removal_requester(context: &AgentContext) -> Requester {
    let workloads = context.status_cache.workloads();
    let is_deleting = workloads.iter().any(|status| status.desired == Desired::Deleted);
    if is_deleting { Requester::User } else { Requester::Agent }
}

/// Redacts volume driver options from the error of an operation that creates or mounts volumes.
fn redact_error(op: &OperationKind, error: EngineError) -> EngineError {
    let spec = match op {
        OperationKind::Create(request) => Some(&request.manifest.spec),
        OperationKind::Start(_, manifest, _) => manifest.as_ref().map(|manifest| &manifest.spec),
        _ => return error,
    };
    EngineError { message: redact_driver_options(&error.message, spec), ..error }
}

fn redact_secrets(context: &AgentContext, mut outcome: OperationResult) -> OperationResult {
    if let OperationResult::Found(details)
    | OperationResult::Started(details)
    | OperationResult::StartedWithOldResources(details) = &mut outcome
        && let Some(labels) = &details.labels
    {
        if let Some(health) = &mut details.health {
            failure_output::redact_health_output(context, &labels.uid, &details.id, health);
        }
        // The engine also stores the error of a failed start with the container.
        let status = context.status_cache.workload(&labels.uid);
        let spec = status.as_ref().map(|status| &status.manifest.spec);
        details.error = redact_driver_options(&details.error, spec);
    }
    outcome
}

/// Lists the engine's containers. First sends the monitor thread the information needed to
/// interpret the list: the engine's ID, if requested, and which other agents are running on this
/// host. Fails if the engine's ID cannot be read.
fn list(context: &AgentContext) -> EngineResult<Vec<ContainerSummary>> {
    context.delete_unused_secrets();
    let engine = context.engine.get()?;
    if context.engine.identity_requested.swap(false, Ordering::AcqRel) {
        // The agent has just connected, so it has missed the engine's events until now.
        restart_policy::request_check(context);
        let id = catch_panic("identify the engine", || engine.identity())?;
        let is_in_data_root = id.as_ref().is_some_and(|id| engine.is_id_in_data_root(id));
        context.send(Event::Identity { id, is_in_data_root });
    }
    let items = catch_panic("list containers", || {
        // Remove images that a power cut damaged here. The agent lists containers before any other
        // operation, so no container is created from such an image.
        if context.status_cache.status().quiesced.is_none() {
            Puller::new(context, engine).recover();
        }
        engine.list()
    })?;
    context.removal_reserve.replenish();
    context.inline_configs.delete_unused(|| manifests_in_use(context, &items));
    download::expire(context, limits::DOWNLOAD_EXPIRY_MS);
    report_disk_usage(context, engine);
    restart_policy::check(context, engine, &items);
    if let Some(peers) = peer_agents(&items, &context.store) {
        context.send(Event::PeerAgents(peers));
    }
    Ok(items)
}

/// Returns the manifests of all existing containers and of those that may still be started. Returns
/// `None` if `items` has a container of this agent that belongs to no known workload, because that
/// container's manifest is unknown.
fn manifests_in_use(
    context: &AgentContext,
    items: &[ContainerSummary],
) -> Option<Vec<Arc<WorkloadManifest>>> {
    let mut own = items.iter().filter(|item| item.labels.store == context.store);
    if own.any(|item| context.status_cache.workload(&item.labels.uid).is_none()) {
        return None;
    }
    let mut manifests = Vec::new();
    for status in context.status_cache.workloads() {
        manifests
            .extend(status.rollout.rollback_manifests.iter().chain([&status.manifest]).cloned());
    }
    Some(manifests)
}

/// Returns the store IDs of the other agents that are running on this host and own a container in
/// `items`, or `None` if no container is labeled with another store ID.
fn peer_agents(items: &[ContainerSummary], own: &StoreId) -> Option<BTreeSet<StoreId>> {
    let others = items.iter().map(|summary| &summary.labels.store).filter(|store| *store != own);
    let others: BTreeSet<&StoreId> = others.collect();
    let has_live_agent = |store: &&StoreId| liveness::is_bound(&liveness_socket_name(store));
    (!others.is_empty()).then(|| others.into_iter().filter(has_live_agent).cloned().collect())
}

/// Returns the name of the liveness socket that shows that the agent of `store` is running.
pub fn liveness_socket_name(store: &StoreId) -> String {
    format!("bargee/{store}")
}

/// Fails with `ImageNotFound` if `op` would use an image whose pull has not been synced to disk.
/// The workload then waits for a pull.
fn check_image_is_synced(
    context: &AgentContext,
    engine: &Engine,
    op: &OperationKind,
) -> EngineResult<()> {
    let manifest = match op {
        OperationKind::Preflight(manifest, ..) => manifest,
        OperationKind::Create(request) if request.image_id.is_none() => &request.manifest,
        _ => return Ok(()),
    };
    Puller::new(context, engine).check_is_synced(&manifest.spec.image)
}

/// Fails with `DataInUse` if `op` prepares or starts a container whose data another tool's container
/// or a stray process writes to. The check before a create lets an update fail while the old
/// container still runs.
fn check_other_writers(engine: &Engine, op: &OperationKind) -> EngineResult<()> {
    let Some(manifest) = op.manifest_to_run() else { return Ok(()) };
    other_writers::check(engine, &[manifest])?;
    other_writers::check_processes(engine, manifest)
}

/// Checks that a container can be created from `spec` and that `ports` are free. Returns the
/// environment variables that come from secret files.
fn check_preconditions(
    context: &AgentContext,
    spec: &Spec,
    ports: &[Port],
) -> EngineResult<FileValues> {
    let engine = context.engine.get()?;
    // Check again that the engine supports every field of the spec. When the manifest was applied,
    // the engine may not have been detected yet, or a different engine may have been in use.
    if let Some(support) = engine_support::unsupported(spec, engine.kind()).next() {
        let text = support.unsupported_message(engine.kind());
        let kind = EngineErrorKind::InvalidSpec;
        return Err(EngineError::new(kind, "create container", support.field, text));
    }
    let mounts = context.writable_mounts_with(spec);
    check_paths(context, spec, &mounts)?;
    preflight::check_external_volumes(engine, spec)?;
    write_configs(context, spec)?;
    ports::check(ports).map_err(|error| engine.explain_port_conflict(ports, error))?;
    FileValues::read(spec, &mounts, &context.secret_store)
}

fn check_paths(context: &AgentContext, spec: &Spec, mounts: &WritableMounts) -> EngineResult<()> {
    preflight::check(spec, mounts, &|| file_owners::id_mapping(context, spec).container_root())
}

fn write_configs(context: &AgentContext, spec: &Spec) -> EngineResult<()> {
    if spec.configs.is_empty() {
        return Ok(());
    }
    context.inline_configs.write(spec, &file_owners::id_mapping(context, spec))
}

/// Checks the preconditions of a new container, adds the mounts and environment variables that the
/// agent provides, and creates the container.
fn create(context: &AgentContext, request: &CreateRequest) -> EngineResult<OperationResult> {
    let mut new = request.build();
    for warning in engine_support::warnings(&new.manifest.spec, context.engine.get()?.kind()) {
        log::warn!("{}: {warning}", request.key);
    }
    add_catalog_mounts(context, &mut new);
    devices::add_linked_devices(&mut new);
    new.attach = waiting_client(context, &new.manifest)?.map(|client| client.attach);
    check_preconditions(context, &new.manifest.spec, &new.ports_to_check)?.add_to(&mut new);
    file_owners::hand_over_mounts(context, &new.manifest.spec)?;
    if !new.manifest.spec.configs.is_empty() {
        let mounts = context.inline_configs.bind_mounts(&new.manifest.spec);
        Arc::make_mut(&mut new.manifest).spec.mounts.extend(mounts);
    }
    trust::choose_image(context, context.engine.get()?, &mut new, request)?;
    context.volume_names.record(&new.manifest.spec);
    let manifest = Arc::clone(&new.manifest);
    path_watch::call_engine(context, Some(&manifest.spec), move |engine| engine.create(&new))
        .map(OperationResult::Created)
}

fn start(
    context: &AgentContext,
    id: ContainerId,
    manifest: Option<&WorkloadManifest>,
) -> EngineResult<()> {
    path_watch::call_engine(context, manifest.map(|it| &it.spec), move |engine| engine.start(&id))
}

fn waiting_client(
    context: &AgentContext,
    manifest: &WorkloadManifest,
) -> EngineResult<Option<Client>> {
    context.waiting_clients.find(manifest, || context.status_cache.workloads())
}

/// Turns a new container's `spec.models` and `spec.knowledge` into ordinary bind mounts.
fn add_catalog_mounts(context: &AgentContext, new: &mut NewContainer) {
    if let Some(uid) = new.labels.get(label::UID)
        && !new.manifest.spec.catalog.is_empty()
    {
        let spec = &mut Arc::make_mut(&mut new.manifest).spec;
        let mounts = catalog::bind_mounts(&context.catalog, &Uid::new(uid.as_str()), &spec.catalog);
        spec.mounts.extend(mounts);
    }
}

/// Checks that every host path that a new container for `manifest` would mount exists, including
/// the directories of its models and knowledge bases.
fn check_host_paths(
    context: &AgentContext,
    manifest: &WorkloadManifest,
    mounts: &WritableMounts,
) -> EngineResult<()> {
    if manifest.spec.catalog.is_empty() {
        return check_paths(context, &manifest.spec, mounts);
    }
    let mut spec = manifest.spec.clone();
    let mut workloads = context.status_cache.workloads().into_iter();
    // A workload that is being removed may have the same name, but gets no new container.
    if let Some(owner) = workloads
        .find(|status| status.manifest.key == manifest.key && status.desired != Desired::Deleted)
    {
        spec.mounts.extend(catalog::bind_mounts(&context.catalog, &owner.uid, &spec.catalog));
    }
    check_paths(context, &spec, mounts)
}

fn execute(context: &AgentContext, op: &OperationKind) -> EngineResult<OperationResult> {
    let engine = context.engine.get()?;
    match op {
        OperationKind::Inspect(container) => Ok(match engine.inspect(container.as_str())? {
            Some(details) => {
                restart_policy::reset(context, engine, &details);
                OperationResult::Found(Box::new(details))
            }
            None => OperationResult::NotFound,
        }),
        OperationKind::FindObjects(all) => engine.has_all(all).map(OperationResult::ObjectsFound),
        OperationKind::CheckPaths(manifest) => {
            let mounts = context.writable_mounts_with(&manifest.spec);
            check_host_paths(context, manifest, &mounts)?;
            preflight::check_external_volumes(engine, &manifest.spec)?;
            write_configs(context, &manifest.spec)?;
            FileValues::read(&manifest.spec, &mounts, &context.secret_store)
                .map(|_| OperationResult::HostPathsOk)
        }
        OperationKind::Preflight(manifest, ports, image_id) => {
            check_preconditions(context, &manifest.spec, ports)?;
            engine.check_creatable(&manifest.spec)?;
            let reference = image_id.as_ref().map_or(&*manifest.spec.image, |id| id.as_str());
            trust::find_image(context, engine, &manifest.spec, reference)?;
            Ok(OperationResult::PreflightOk)
        }
        OperationKind::FindRepoDigest(manifest, ports, swap) => {
            check_preconditions(context, &manifest.spec, ports)?;
            engine.check_creatable(&manifest.spec)?;
            let removable = image_swap::find_removable(context, swap)?;
            Ok(OperationResult::RepoDigest(removable.map(|(_, digest)| digest)))
        }
        OperationKind::EvictImage(swap) => {
            image_swap::evict(context, swap).map(|()| OperationResult::Removed)
        }
        OperationKind::UndoUpdate(leftovers) => {
            undo_update::run(context, leftovers).map(|()| OperationResult::Undone)
        }
        OperationKind::Snapshot(request) => {
            snapshots::worker::run(context, request).map(|()| OperationResult::SnapshotStepDone)
        }
        OperationKind::Create(request) => create(context, request),
        OperationKind::Start(id, manifest, update) => {
            if let Some(manifest) = manifest {
                snapshots::worker::check_not_restoring(&context.snapshots, manifest)?;
                check_paths(
                    context,
                    &manifest.spec,
                    &context.writable_mounts_with(&manifest.spec),
                )?;
                write_configs(context, &manifest.spec)?;
                context.volume_names.record(&manifest.spec);
            }
            let is_customized = manifest.as_ref().is_some_and(|it| it.spec.network.is_customized());
            let _lease = is_customized.then(|| engine.attach_networks(id)).transpose()?;
            let resize = |update| engine.update_resources_for_next_start(id, update);
            let limits = StartLimits::after_resize(update.as_deref().map_or(Ok(()), resize))?;
            let client = manifest.as_ref().map(|manifest| waiting_client(context, manifest));
            match client.transpose()?.flatten() {
                Some(client) => client.start(engine, id)?,
                None => start(context, id.clone(), manifest.as_deref())?,
            }
            let details = engine.inspect(id.as_str())?.ok_or_else(|| {
                let text = "the container disappeared right after it was started";
                let kind = EngineErrorKind::ContainerNotFound;
                EngineError::new(kind, "inspect container", id.as_str(), text)
            })?;
            engine.redirect_udp_flows(&details);
            Ok(limits.started(details))
        }
        OperationKind::Resize(id, limits) => {
            engine.update_resources(id, limits).map(|()| OperationResult::Resized)
        }
        OperationKind::Signal(id, signal) => {
            engine.signal(id, signal.as_str()).map(|()| OperationResult::Signaled)
        }
        OperationKind::ReadOutput(id, manifest) => {
            failure_output::read(context, id, manifest).map(OperationResult::Output)
        }
        OperationKind::Remove(container) => {
            let stays = |uid: &Uid| {
                let status = context.status_cache.workload(uid);
                status.is_some_and(|status| status.desired != Desired::Deleted)
            };
            engine.remove_keeping_log(container.as_str(), &stays).map(|()| OperationResult::Removed)
        }
        OperationKind::RemoveVolumes(owner, cleanup) => {
            volume_cleanup::run(engine, owner, *cleanup).map(|()| OperationResult::VolumesRemoved)
        }
        OperationKind::RemoveNetwork(name) => {
            engine.remove_network(name)?;
            engine.prune_networks(&context.store).map(|()| OperationResult::NetworkRemoved)
        }
    }
}
