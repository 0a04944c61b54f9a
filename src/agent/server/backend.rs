//! Implements the API's backend traits on top of the running agent. `Inventory` has its own module.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use parking_lot::Mutex;

use super::outdated;
use super::tokens::Tokens;
use crate::agent::cluster::Setup;
use crate::agent::iofog::ControllerLink;
use crate::agent::sources::directory::random_uid;
use crate::agent::stats::stale_mounts;
use crate::agent::stats::usage::UsageSamples;
use crate::agent::{AgentContext, now, other_writers};
use crate::api::backend::counters::Counters;
use crate::api::backend::role::Role;
use crate::api::backend::usage_history::UsageHistory;
use crate::api::backend::{
    AppliedSecret, ApplyOptions, BackendError, BackendResult, Changes, Commands, Exec, Identity,
    LogEntries, LogRequest, ManifestFile, NumberedTransition, PendingAttach, ProvisionRequest,
    SetupRequest, StatusReader, Streams, Usage,
};
use crate::api::wire::{Accepted, MessageResponse, Settings, SetupResult};
use crate::config::Config;
use crate::domain::admission::secrets::{bind_secrets, merge_secrets};
use crate::domain::ids::{ContainerId, Source, TaskId, Uid};
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::protocol::{
    Apply, Change, Event, Found, HostListener, Rejection, Request, Response,
};
use crate::domain::record::history::HistoryEntry;
use crate::domain::record::{Entry, OneOffRun};
use crate::domain::runtime::{
    Attach, EngineErrorKind, EngineResult, ExecCommand, Size, StaleMount,
};
use crate::domain::spec::{ItemKind, NewSecret, WorkloadManifest};
use crate::domain::status::{ItemStatus, NodeStatus, Task, WorkloadStatus};
use crate::domain::time::{Millis, Now};
use crate::engine::LogOptions;
use crate::engine::host::ports;
use crate::limits;
use crate::manifest::{self, Documents};
use crate::os::cancel::Cancel;
use crate::store::Store;
use crate::store::error::StoreError;

/// The API backend of a running agent. Serves reads from the `StatusCache`, and forwards requests
/// that change state to the monitor thread, which owns the reconciler.
pub struct AgentBackend {
    pub identity: Identity,
    /// The configuration in effect. A reload (SIGHUP) replaces it.
    pub config: Mutex<Config>,
    pub tokens: Tokens,
    pub context: AgentContext,
    pub usage_samples: UsageSamples,
    pub controller: Arc<ControllerLink>,
    pub setup: Arc<Setup>,
}

impl AgentBackend {
    /// Runs `read` on the thread that owns the database, and waits for the result.
    fn read_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Store) -> Result<T, StoreError> + Send + 'static,
    ) -> BackendResult<T> {
        let (response_sender, response_receiver) = bounded(1);
        // Sending the result fails only if the API request has timed out.
        let job = Box::new(move |store: &mut Store| drop(response_sender.send(read(store))));
        let timeout = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
        let sent = self.context.store_reads.send_timeout(job, timeout).ok();
        let result = sent.and_then(|()| response_receiver.recv_timeout(timeout).ok());
        let failed =
            |reason| BackendError::Unavailable(format!("failed to read the store: {reason}"));
        let result =
            result.ok_or_else(|| failed("timed out waiting for the store writer".to_owned()))?;
        result.map_err(|error| failed(error.to_string()))
    }

    /// Returns the host processes and unmanaged containers that have a host port of `manifests`.
    /// The engine is asked only about a port that is in use and that no running workload declares,
    /// so that an ordinary deploy does not depend on the engine.
    fn find_listeners(&self, manifests: &[WorkloadManifest]) -> Vec<HostListener> {
        let cache = &self.context.status_cache;
        let workloads = LazyCell::new(|| cache.workloads());
        let unmanaged = LazyCell::new(|| {
            let engine = self.context.engine.get().ok().filter(|_| cache.status().engine_up);
            engine.and_then(|engine| engine.unmanaged_ports().ok()).unwrap_or_default()
        });
        let wanted = manifests.iter().flat_map(|manifest| &manifest.spec.ports);
        ports::find_listeners(wanted, |port| {
            let mut running = workloads.iter().filter(|status| status.container.pid != 0);
            if running.any(|status| port.overlaps_any(&status.manifest.spec.ports)) {
                return None;
            }
            unmanaged.iter().find(|(other, _)| other.overlaps(port)).map(|(_, name)| name.clone())
        })
    }

    /// Tells the reconciler which of the deployed workloads have stale mounts. The periodic check
    /// would miss a file that was replaced just before the deploy. Returns the replaced paths.
    fn check_mounts(&self, manifests: &[WorkloadManifest]) -> BTreeMap<Uid, String> {
        let keys: BTreeSet<_> = manifests.iter().map(|manifest| &manifest.key).collect();
        let workloads = self.context.status_cache.workloads();
        let deployed = workloads.iter().filter(|status| keys.contains(&status.manifest.key));
        let Some(Event::MountsChecked(checks)) = stale_mounts::check(deployed) else {
            return BTreeMap::new();
        };
        let replaced = checks.iter().filter_map(|check| match &check.stale {
            Some(StaleMount::Replaced(path)) => Some((check.uid.clone(), path.clone())),
            _ => None,
        });
        let replaced = replaced.collect();
        self.context.try_send(Event::MountsChecked(checks));
        replaced
    }

    /// Rejects `manifests` if a container outside bargee uses their data. A deploy must work while
    /// the engine is unreachable, so a failed check is left to the one before each start.
    fn check_other_writers(&self, manifests: &[WorkloadManifest]) -> Result<(), Rejection> {
        let is_up = self.context.status_cache.status().engine_up;
        let Some(engine) = self.context.engine.get().ok().filter(|_| is_up) else { return Ok(()) };
        match other_writers::check(engine, &Vec::from_iter(manifests)) {
            Err(error) if error.kind == EngineErrorKind::DataInUse => {
                Err(Rejection::Conflict(format!("{}: {}", error.object, error.message)))
            }
            _ => Ok(()),
        }
    }

    /// Returns `manifests` as admission will bind them, and the change to each `new` secret.
    fn preview_secrets(
        &self,
        manifests: &[Arc<WorkloadManifest>],
        new: &[NewSecret],
    ) -> Result<(Vec<Arc<WorkloadManifest>>, Vec<AppliedSecret>), Rejection> {
        let (before, workloads) = (self.status().secrets.clone(), self.workloads());
        let after = merge_secrets(&before, new, 0)?;
        let stored: BTreeMap<_, _> =
            workloads.iter().map(|status| (&status.manifest.key, &*status.manifest)).collect();
        let bound =
            manifests.iter().map(|it| bind_secrets(it, stored.get(&it.key).copied(), &after));
        let changes = new.iter().map(|(key, version)| match before.get(key) {
            None => (key.clone(), Change::Created),
            Some(old) if old.version == *version => (key.clone(), Change::Unchanged),
            Some(_) => (key.clone(), Change::UpdatedInPlace),
        });
        Ok((bound.collect(), changes.collect()))
    }

    /// Parses and validates the manifest files.
    fn parse(&self, files: &[ManifestFile]) -> Result<Documents, BackendError> {
        let files: Vec<(String, String)> =
            files.iter().map(|file| (file.name.clone(), file.text.clone())).collect();
        let documents = self.context.parse_manifests(&files).map_err(BackendError::Invalid)?;
        self.context.policy.admit_all(&documents).map_err(Rejection::Policy)?;
        Ok(documents)
    }

    /// Sends the reconciler a request to apply manifests, and returns the resulting changes.
    fn send_apply(&self, request: Request) -> BackendResult<Changes> {
        match self.context.send_request(request)? {
            (Response::Applied(workloads, registries, items), revision) => Ok(Changes {
                workloads,
                registries,
                items,
                revision,
                manifests: Vec::new(),
                secrets: Vec::new(),
                found: Found::default(),
            }),
            (other, _) => Err(unexpected(&other)),
        }
    }

    /// Parses manifest files that must contain one workload and nothing else.
    fn parse_one_workload(&self, files: &[ManifestFile]) -> BackendResult<Arc<WorkloadManifest>> {
        let Documents { workloads, registries, items, secrets, control_plane, .. } =
            self.parse(files)?;
        let is_alone = registries.is_empty()
            && secrets.is_empty()
            && items.is_empty()
            && control_plane.is_none();
        match <[_; 1]>::try_from(workloads) {
            Ok([workload]) if is_alone => Ok(Arc::new(workload)),
            _ => {
                let text = "a one-off run takes exactly one workload and no other documents";
                Err(Rejection::Manifest(text.to_owned()).into())
            }
        }
    }
}

fn unexpected(response: &Response) -> BackendError {
    BackendError::Unavailable(format!("bug: unexpected response {response:?}"))
}

fn generate_uid() -> Result<Uid, BackendError> {
    let describe = |error| format!("failed to generate a workload UID: {error}");
    random_uid().map_err(|error| BackendError::Unavailable(describe(error)))
}

impl StatusReader for AgentBackend {
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        self.context.status_cache.workloads()
    }

    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.context.status_cache.workload(uid)
    }

    fn usage(&self, uid: &Uid) -> Option<Usage> {
        self.usage_samples.read().latest.get(uid).copied()
    }

    fn usage_history(&self, uid: &Uid) -> Option<UsageHistory> {
        self.usage_samples.read().history.get(uid).map(|history| (**history).clone())
    }

    fn revision(&self) -> u64 {
        self.context.status_cache.revision()
    }

    fn status(&self) -> Arc<NodeStatus> {
        self.context.status_cache.status()
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.context.status_cache.task(id)
    }

    fn journal(&self) -> Vec<Arc<Entry>> {
        self.context.status_cache.entries()
    }

    fn counters(&self) -> Counters {
        self.context.status_cache.counters()
    }

    fn config(&self) -> Settings {
        let entries = self.config.lock().entries();
        Settings(entries.into_iter().map(|(key, value, _)| (key.to_owned(), value)).collect())
    }

    fn now(&self) -> Now {
        now()
    }

    fn monitor_stall(&self) -> Option<Millis> {
        let lag = self.context.status_cache.heartbeat.lag();
        (lag > self.context.timing.monitor_stall).then_some(lag)
    }
}

impl Commands for AgentBackend {
    fn apply(&self, files: &[ManifestFile], options: ApplyOptions) -> BackendResult<Changes> {
        let Documents { mut workloads, registries, items, secrets, control_plane, .. } =
            self.parse(files)?;
        let control_plane_key = control_plane.as_ref().map(|manifest| manifest.key.clone());
        workloads.splice(..0, control_plane);
        let uids = workloads.iter().map(|_| generate_uid()).collect::<Result<_, _>>()?;
        self.check_other_writers(&workloads)?;
        let host_listeners = self.find_listeners(&workloads);
        let replaced_paths = self.check_mounts(&workloads);
        let manifests: Vec<_> = workloads.into_iter().map(Arc::new).collect();
        let ApplyOptions {
            dry_run,
            prune,
            keep,
            recreate,
            rerun,
            start,
            atomic,
            overcommit,
            image_choice,
        } = options;
        let found = Found { replaced_paths, ..outdated::find(&self.context, self, &manifests) };
        let secrets = match dry_run {
            true => self.context.secret_versions(&secrets),
            false => self.context.store_secrets(&secrets),
        };
        let secrets = secrets.map_err(Rejection::Store)?;
        let (bound, secret_changes) = self.preview_secrets(&manifests, &secrets)?;
        let source = Source::Local;
        let apply = Apply {
            source,
            manifests,
            secrets,
            control_plane: control_plane_key,
            registries,
            items,
            uids,
            dry_run,
            prune,
            keep,
            recreate,
            rerun,
            start,
            atomic,
            overcommit,
            host_listeners,
            image_choice: image_choice.clone(),
            found: Box::new(found.clone()),
        };
        let changes = self.send_apply(Request::Apply(apply));
        if !secret_changes.is_empty() {
            self.context.delete_unused_secrets();
        }
        let changes = changes?;
        outdated::restore_tags(&self.context, &image_choice, &found);
        Ok(Changes { manifests: bound, secrets: secret_changes, found, ..changes })
    }

    fn set_resources(
        &self,
        current: &WorkloadStatus,
        file: ManifestFile,
    ) -> BackendResult<Changes> {
        let resized = self.parse_one_workload(&[file])?;
        self.send_apply(Request::SetResources(current.uid.clone(), current.generation, resized))
    }

    fn run_one_off(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        id: Option<u128>,
    ) -> BackendResult<Changes> {
        let manifest = self.parse_one_workload(files)?;
        let uid = id.map_or_else(generate_uid, |id| Ok(Uid::from_random(id.to_be_bytes())))?;
        self.send_apply(Request::Run(manifest, uid, one_off))
    }

    fn run_attached(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        size: Size,
    ) -> BackendResult<PendingAttach> {
        let manifest = self.parse_one_workload(files)?;
        let (has_input, terminal) = (manifest.spec.stdin, manifest.spec.tty.then_some(size));
        if !has_input && terminal.is_none() {
            let text = "an attached run requires spec.stdin or spec.tty";
            return Err(Rejection::Manifest(text.to_owned()).into());
        }
        let uid = generate_uid()?;
        let clients = &self.context.waiting_clients;
        let registration = clients.register(uid.clone(), Attach { has_input, terminal });
        self.send_apply(Request::Run(manifest, uid.clone(), one_off))?;
        Ok(PendingAttach { uid, wait: Box::new(move |timeout| registration.wait(timeout)) })
    }

    fn start_task(&self, request: Request) -> BackendResult<Accepted> {
        match self.context.send_request(request)? {
            (Response::Accepted(task), revision) => Ok(Accepted { task: task.0, revision }),
            (other, _) => Err(unexpected(&other)),
        }
    }

    fn submit(&self, request: Request) -> BackendResult<MessageResponse> {
        let removes_secret = matches!(request, Request::RemoveSecret { .. });
        let response = self.context.send_request(request)?;
        if removes_secret {
            self.context.delete_unused_secrets();
        }
        match response {
            (Response::Done(message), _) => Ok(MessageResponse::new(message)),
            (other, _) => Err(unexpected(&other)),
        }
    }

    fn prune_items(&self, kind: ItemKind, dry_run: bool) -> BackendResult<Vec<ItemStatus>> {
        match self
            .context
            .send_request(Request::Catalog(CatalogRequest::Prune { kind, dry_run }))?
        {
            (Response::PrunedItems(items), _) => Ok(items),
            (other, _) => Err(unexpected(&other)),
        }
    }

    fn find_damaged_rows(&self) -> Result<Vec<Uid>, BackendError> {
        self.read_store(Store::damaged_rows)
    }

    fn history(&self, uid: &Uid) -> BackendResult<Vec<HistoryEntry>> {
        let uid = uid.clone();
        self.read_store(move |store| store.history(&uid, &manifest::parse_stored))
    }

    fn provision(&self, request: &ProvisionRequest) -> BackendResult<String> {
        self.controller.provision(request)
    }

    fn deprovision(&self) -> BackendResult<String> {
        self.controller.deprovision()
    }

    fn set_up_cluster(&self, request: SetupRequest<'_>) -> BackendResult<SetupResult> {
        self.setup.execute(request)
    }

    fn restart_after_setup(&self) {
        self.setup.restart_if_changed();
    }

    fn rotate_token(&self, role: Role) -> BackendResult<String> {
        self.tokens.rotate(role)
    }
}

impl Streams for AgentBackend {
    fn logs(&self, request: LogRequest) -> EngineResult<LogEntries> {
        let LogRequest { container, follow, tail, cancel } = request;
        let engine = self.context.engine.get()?;
        Ok(Box::new(engine.log_entries(container, LogOptions { follow, tail }, cancel)?))
    }

    fn framed_logs(&self, request: LogRequest) -> EngineResult<Box<dyn Read + Send>> {
        let LogRequest { container, follow, tail, cancel } = request;
        self.context.engine.get()?.framed_logs(container, LogOptions { follow, tail }, cancel)
    }

    fn container_with_kept_log(&self, workload: &Uid) -> Option<ContainerId> {
        self.context.engine.get().ok()?.container_with_kept_log(workload)
    }

    fn exec(&self, id: &ContainerId, command: &ExecCommand, attach: Attach) -> EngineResult<Exec> {
        self.context.policy.check_exec(id)?;
        let mut exec = self.context.engine.get()?.exec_with(id, command, attach)?;
        let input = exec.take_input();
        let output = move |cancel: &Cancel| {
            let output = exec.next(Duration::from_millis(limits::EXEC_POLL_INTERVAL_MS));
            if matches!(output, Ok(None)) {
                exec.wait_until_ready(cancel, Duration::MAX);
            }
            output
        };
        Ok(Exec { output: Box::new(output), input })
    }

    fn transitions(&self, since: u64, wait: Duration) -> Vec<NumberedTransition> {
        let transitions = self.context.status_cache.transitions(since, wait).into_iter();
        transitions.map(|(seq, transition)| NumberedTransition { seq, transition }).collect()
    }

    fn subscribe(&self) -> Receiver<()> {
        self.context.status_cache.subscribe()
    }

    fn last_transition(&self) -> u64 {
        self.context.status_cache.last_transition()
    }

    fn is_stopping(&self) -> bool {
        self.context.status_cache.is_stopping()
    }
}
