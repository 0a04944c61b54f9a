//! The handles that the agent's threads share.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, TrySendError, bounded};
use parking_lot::Mutex;

use super::attach::WaitingClients;
use super::credentials::registry_auth::{self, RegistryCredentials};
use super::credentials::secret_files::Secrets;
use super::credentials::secret_store::SecretStore;
use super::engine::detect::EngineHandle;
use super::engine::volume_names::VolumeNames;
use super::images::journaled_pull::PullJournals;
use super::images::origins::Origins;
use super::images::staging::Downloads;
use super::monitor::message::Message;
use super::own_files::OwnFiles;
use super::policy::Policy;
use super::pools::PoolActivity;
use super::snapshots::journal::SnapshotJournal;
use super::status_cache::StatusCache;
use super::workers::inline_configs::InlineConfigs;
use super::workers::store_writer::StoreRead;
use crate::api::backend::BackendError;
use crate::catalog::Catalog;
use crate::config::ImagesConfig;
use crate::domain::ids::{StoreId, Token};
use crate::domain::protocol::{Event, Rejection, Request, Response};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::trust::TrustPolicy;
use crate::domain::spec::{
    DownloadSettings, Image, NewSecret, SecretDocument, Spec, ValidationError, WorkloadManifest,
};
use crate::domain::timing::Timing;
use crate::limits;
use crate::manifest::Documents;
use crate::os::cancel::Cancel;
use crate::os::thread;
use crate::os::writable_mounts::WritableMounts;
use crate::registry::{Meter, Repository};
use crate::store::RemovalReserve;

/// The handles that most of the agent's threads need. Cloning is cheap.
#[derive(Clone)]
pub struct AgentContext {
    pub engine: Arc<EngineHandle>,
    pub status_cache: Arc<StatusCache>,
    /// The inbox of the monitor thread, which runs the reconciler.
    pub inbox: Sender<Message>,
    pub store: StoreId,
    pub data_dir: Arc<Path>,
    pub pools: Arc<PoolActivity>,
    pub own_files: Arc<Mutex<OwnFiles>>,
    pub policy: Arc<Policy>,
    pub waiting_clients: Arc<WaitingClients>,
    pub secrets: Arc<Secrets>,
    pub secret_store: Arc<SecretStore>,
    pub credentials: Arc<RegistryCredentials>,
    /// The downloaded models and knowledge bases, in the data directory.
    pub catalog: Arc<Catalog>,
    pub inline_configs: Arc<InlineConfigs>,
    pub volume_names: Arc<VolumeNames>,
    pub snapshots: Arc<SnapshotJournal>,
    pub pull_journals: Arc<PullJournals>,
    pub downloads: Arc<Downloads>,
    /// The `images` section of the configuration, as last reloaded.
    pub images_config: Arc<Mutex<ImagesConfig>>,
    /// `images.trust` with its keys, as last reloaded.
    pub trust_policy: Arc<Mutex<TrustPolicy>>,
    pub origins: Arc<Origins>,
    /// Limits the rate of all downloads together.
    pub meter: Arc<Meter>,
    pub removal_reserve: Arc<RemovalReserve>,
    /// Locked while an image or volume is being removed, so that only one removal runs at a time.
    pub removal_lock: Arc<Mutex<()>>,
    /// Asks the store writer thread, which owns the database, to read from it.
    pub store_reads: Sender<StoreRead>,
    pub timing: Timing,
}

impl AgentContext {
    /// Spawns a named thread that has its own copy of the agent's shared handles.
    pub fn spawn(
        &self,
        name: &str,
        run: impl FnOnce(Self) + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let context = self.clone();
        thread::spawn(name, move || run(context))
    }

    /// Spawns a pool of `size` threads, `name-1` and so on, and adds them to `threads`. Each thread
    /// calls `run` on jobs from the returned channel, sends the results to the reconciler, and
    /// exits when the channel closes.
    pub fn spawn_pool<Job: Send + 'static>(
        &self,
        name: &str,
        size: usize,
        run: fn(&Self, Job) -> Event,
        threads: &mut Vec<JoinHandle<()>>,
    ) -> io::Result<Sender<Job>> {
        let (sender, jobs) = bounded(size);
        for number in 1..=size {
            let jobs = jobs.clone();
            let work = move |context: Self| {
                while jobs.recv().is_ok_and(|job| context.send(run(&context, job))) {}
            };
            threads.push(self.spawn(&format!("{name}-{number}"), work)?);
        }
        Ok(sender)
    }

    /// Sends an event to the reconciler, waiting while the inbox is full. Returns false if the
    /// monitor thread has exited. This cannot deadlock, because the monitor never waits for others.
    pub fn send(&self, event: Event) -> bool {
        self.inbox.send(Message::Event(Box::new(event))).is_ok()
    }

    /// Sends an event to the reconciler, or drops it if the inbox is full.
    pub fn try_send(&self, event: Event) {
        let _ = self.inbox.try_send(Message::Event(Box::new(event)));
    }

    /// Sends an API request to the monitor thread and waits for the response. Returns the response
    /// together with the store's revision (its count of desired-state changes) after the request.
    pub fn send_request(&self, request: Request) -> Result<(Response, u64), BackendError> {
        let (response_sender, response_receiver) = bounded(1);
        match self.inbox.try_send(Message::Request(Box::new(request), response_sender)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                let text = "the agent is busy; retry in a few seconds".to_owned();
                return Err(Rejection::Busy(text).into());
            }
            Err(TrySendError::Disconnected(_)) => return Err(stopping_error()),
        }
        match response_receiver.recv_timeout(Duration::from_millis(limits::REQUEST_TIMEOUT_MS)) {
            Ok((Response::Rejected(rejection), _)) => Err(rejection.into()),
            Ok(response) => Ok(response),
            Err(RecvTimeoutError::Timeout) => Err(BackendError::Timeout),
            Err(RecvTimeoutError::Disconnected) => Err(stopping_error()),
        }
    }

    /// Applies the `images` section of the configuration. The rate limit also applies to the
    /// downloads that are running.
    pub fn set_images_config(&self, config: &ImagesConfig) {
        self.meter.set_rate(config.max_download_rate.value);
        self.credentials.set_logins(registry_auth::logins(config));
        *self.images_config.lock() = config.clone();
    }

    pub fn download_settings(&self) -> DownloadSettings {
        self.images_config.lock().download_settings()
    }

    /// Returns a client for the repository of `image`, with its credentials and the rate limit.
    pub fn open_repository(&self, image: &Image, cancel: &Cancel) -> EngineResult<Repository> {
        let registry = self.credentials.registry_for(image, &self.writable_mounts())?;
        Repository::open(&registry, &image.name, self.meter.clone(), cancel)
            .map_err(|error| error.into_engine_error(&image.name))
    }

    /// Parses manifest files and validates them against the engine's capabilities, if the engine
    /// kind is known. Rejects a workload that could write the agent's own files.
    pub fn parse_manifests(
        &self,
        files: &[(String, String)],
    ) -> Result<Documents, Vec<ValidationError>> {
        let status = self.status_cache.status();
        let (engine, mounts) = (status.engine_kind, self.writable_mounts());
        let documents = self.secrets.parse_manifests(files, engine, &status.registries, &mounts)?;
        for manifest in documents.workloads.iter().chain(&documents.control_plane) {
            self.check_mounts(manifest).map_err(|message| {
                let file = files.first().map(|(name, _)| name.clone()).unwrap_or_default();
                vec![ValidationError::new(file, 0, String::new(), message)]
            })?;
        }
        Ok(documents)
    }

    /// Returns the version that each of the device's own `secrets` has once it is applied.
    pub fn secret_versions(&self, secrets: &[SecretDocument]) -> Result<Vec<NewSecret>, String> {
        let current = self.status_cache.status().secrets.clone();
        let versions = secrets.iter().map(|SecretDocument { key, value }| {
            let version =
                self.secret_store.version_for(value, current.get(key).map(|it| &*it.version));
            let failed = |error| format!("failed to generate a version for secret {key}: {error}");
            Ok((key.clone(), Arc::new(version.map_err(failed)?)))
        });
        versions.collect()
    }

    /// Like [`Self::secret_versions`], but also writes the values to disk.
    pub fn store_secrets(&self, secrets: &[SecretDocument]) -> Result<Vec<NewSecret>, String> {
        let mut versions = self.secret_versions(secrets)?;
        for ((key, version), secret) in versions.iter_mut().zip(secrets) {
            let held = self.secret_store.write(version, &secret.value);
            *version = held.map_err(|error| format!("failed to store secret {key}: {error}"))?;
        }
        Ok(versions)
    }

    /// Deletes the values that no secret, registry, workload or rollback target has.
    pub fn delete_unused_secrets(&self) {
        self.secret_store.delete_unused(|| {
            // Read the secrets first: a version is replaced only after its users are published.
            let secrets = self.status_cache.status().secrets.clone();
            let mut used = self.credentials.secret_versions();
            used.extend(secrets.values().map(|secret| Token::clone(&secret.version)));
            for status in self.status_cache.workloads() {
                for manifest in status.rollout.rollback_manifests.iter().chain([&status.manifest]) {
                    used.extend(manifest.spec.secret_refs().filter_map(|it| it.version.clone()));
                }
            }
            used
        });
    }

    /// Fails if the workload's container could write the agent's own files.
    pub fn check_mounts(&self, manifest: &WorkloadManifest) -> Result<(), String> {
        let own_files = self.own_files.lock().clone();
        own_files.check(manifest)
    }

    /// Returns the host paths that the containers of all workloads can write, including stopped
    /// containers and those that are kept for a rollback.
    pub fn writable_mounts(&self) -> WritableMounts {
        let mut mounts = WritableMounts::with_volumes_in(self.own_files.lock().volumes_dir());
        for status in self.status_cache.workloads() {
            for manifest in status.rollout.rollback_manifests.iter().chain([&status.manifest]) {
                mounts.add(&manifest.key, manifest.spec.untrusted_host_paths());
            }
        }
        mounts
    }

    /// Like [`Self::writable_mounts`], but includes `spec`, whose status may not be published yet.
    pub fn writable_mounts_with(&self, spec: &Spec) -> WritableMounts {
        let mut mounts = self.writable_mounts();
        mounts.add("this workload", spec.untrusted_host_paths());
        mounts
    }
}

fn stopping_error() -> BackendError {
    BackendError::Unavailable("the agent is stopping".to_owned())
}
