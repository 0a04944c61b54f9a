//! The validated contents of a workload manifest: the workload's desired state.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use litemap::LiteMap;
use serde::{Deserialize, Serialize};

use super::catalog::{CatalogMounts, ItemKey};
use super::compose::ComposeService;
use super::cron::Cron;
use super::dependency::Dependency;
use super::digest::Digest;
use super::health_check::HealthCheck;
use super::hooks::Hooks;
use super::image_ref;
use super::mount::{InlineConfig, MountOptions, VolumeNaming};
use super::network::Network;
use super::secret::SecretRef;
use super::security::SecurityContext;
use super::update::UpdateSpec;
use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::FileLine;

/// Labels or environment variables, sorted by name.
pub type StringMap = LiteMap<String, String>;

/// Converts `map` to a [`StringMap`] without spare capacity.
pub fn string_map(map: BTreeMap<String, String>) -> StringMap {
    let mut compact = StringMap::with_capacity(map.len());
    compact.extend(map);
    compact
}

/// A validated workload manifest, with defaults filled in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkloadManifest {
    /// The workload's `application/name`, by which users and dependencies refer to it.
    pub key: WorkloadKey,
    /// User-defined labels of the container.
    pub labels: StringMap,
    /// The container to run, and the rules for starting, restarting and updating it.
    pub spec: Spec,
    /// The whole manifest as JSON, with defaults filled in. This text is stored and returned by the
    /// API.
    pub json: Arc<str>,
}

impl WorkloadManifest {
    /// Returns true if the manifests differ at most in the spelling of the image reference.
    pub fn is_equivalent_to(&self, other: &Self) -> bool {
        self.labels == other.labels && self.with_image_spelling_of(other).spec == other.spec
    }

    /// Returns true if the manifests differ at most in `spec.compose`, which older agents did not
    /// store.
    pub fn equals_except_compose(&self, other: &Self) -> bool {
        let spec = || Spec { compose: other.spec.compose.clone(), ..self.spec.clone() };
        self.labels == other.labels && spec() == other.spec
    }

    /// Returns this manifest with the image reference of `other`, if both name the same image.
    pub(super) fn with_image_spelling_of(&self, other: &Self) -> Cow<'_, Self> {
        let (own, spelling) = (&self.spec.image, &other.spec.image);
        let mut respelled = Cow::Borrowed(self);
        if own != spelling && image_ref::is_same(own, spelling) {
            respelled.to_mut().spec.image.clone_from(spelling);
        }
        respelled
    }

    /// Returns this manifest with the hashes of secret values taken from `other`, for each secret
    /// file that both manifests read in the same way.
    pub fn with_secret_digests_from(&self, other: &Self) -> Cow<'_, Self> {
        if self.spec.secret_files().next().is_none() {
            return Cow::Borrowed(self);
        }
        let known: BTreeMap<_, _> = other.spec.secret_files().collect();
        let mut merged = self.clone();
        for (key, file) in merged.spec.secret_files_mut() {
            if let Some(known) = known.get(&key).filter(|known| known.path == file.path) {
                file.secret_digest.clone_from(&known.secret_digest);
            }
        }
        Cow::Owned(merged)
    }

    /// Returns the name of the Compose project that the workload belongs to, if any.
    pub fn compose_project(&self) -> Option<&str> {
        Some(&self.spec.compose.as_ref()?.project)
    }

    /// Returns the `application/name` that the first replica of a Compose service has at the other
    /// scale.
    pub fn alternate_key(&self) -> Option<WorkloadKey> {
        let name = self.spec.compose.as_ref()?.alternate_name.clone()?;
        Some(WorkloadKey { application: self.key.application.clone(), name })
    }

    /// Returns true if both manifests are the first replica of one Compose service, at different
    /// scales.
    pub fn is_alternate_of(&self, other: &Self) -> bool {
        let names = |one: &Self, other: &Self| one.alternate_key().as_ref() == Some(&other.key);
        names(self, other) && names(other, self)
    }

    /// Returns true if the workload's first container may start on data of another replica that
    /// `update.snapshot` protects.
    pub fn takes_over_snapshot_data(&self) -> bool {
        self.alternate_key().is_some() && !self.spec.update.snapshot.is_empty()
    }

    /// Returns the manifest with the assigned `gpus` among its CDI devices, as the engine and the
    /// device's policy must see it.
    pub fn with_gpus(self: &Arc<Self>, gpus: &[String]) -> Arc<Self> {
        let mut manifest = Arc::clone(self);
        for gpu in gpus.iter().filter(|gpu| !self.spec.security_context.cdi_devices.contains(gpu)) {
            Arc::make_mut(&mut manifest).spec.security_context_mut().cdi_devices.push(gpu.clone());
        }
        manifest
    }
}

/// The `spec` section of a manifest. The fields are documented in `docs/manifest.md`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Spec {
    /// The image reference as written in the manifest.
    pub image: String,
    /// The name of the Registry resource whose credentials are used to pull the image. `None`
    /// selects the registry by the image's host.
    pub registry: Option<DnsLabel>,
    /// When the image is pulled from its registry.
    pub pull: PullPolicy,
    /// The image platform, such as `linux/arm64`. `None` uses the device's platform.
    pub platform: Option<String>,
    /// The container's entrypoint. `None` uses the image's entrypoint, and an empty list clears it.
    pub entrypoint: Option<Vec<String>>,
    /// The container's command. `None` uses the image's command.
    pub command: Option<Vec<String>>,
    /// The container's working directory. `None` uses the image's working directory.
    pub working_dir: Option<String>,
    /// The user that the container runs as. `None` uses the image's user.
    pub user: Option<String>,
    /// If true, the container's main process gets a pseudo-terminal.
    pub tty: bool,
    /// If true, the standard input of the container's main process stays open.
    pub stdin: bool,
    /// The engine's name for the OCI runtime that runs the container. `None` uses the default.
    pub runtime: Option<String>,
    /// Environment variables, in addition to the `BARGEE_` variables that the agent injects.
    pub env: StringMap,
    /// Environment variables whose values are read from host files when a container is created.
    pub env_files: BTreeMap<String, EnvFile>,
    /// Host files with `NAME=value` lines, which are read when a container is created. A later file
    /// overrides an earlier one, and `env` and `env_files` override them all.
    pub dotenv_files: Vec<EnvFile>,
    /// Environment variables whose values are secrets.
    pub env_secrets: BTreeMap<String, SecretRef>,
    /// Secrets with `NAME=value` lines, which are read after `dotenv_files` and in the same way.
    pub dotenv_secrets: Vec<SecretRef>,
    /// Environment variables whose values differ per cluster node, each with its key in the node's
    /// settings. A node moves them to `env` when it receives the manifest.
    pub node_env: BTreeMap<String, String>,
    /// The container ports to publish on the host.
    pub ports: Vec<Port>,
    /// The container ports that are declared to the engine without being published.
    pub expose: BTreeSet<(u16, Protocol)>,
    /// The container's bind mounts and named volumes.
    pub mounts: Vec<Mount>,
    /// The files that the manifest defines inline.
    pub configs: Vec<InlineConfig>,
    /// The models and knowledge bases that are mounted into the container.
    pub catalog: CatalogMounts,
    /// The network or networks that the container joins.
    pub network: Network,
    /// Whether and when the container is restarted after it exits.
    pub restart: RestartSpec,
    /// Whether a job that succeeded runs again after a reboot.
    pub rerun: Rerun,
    /// The times at which the workload runs, if it is a scheduled job.
    pub cron: Option<Box<Cron>>,
    /// How an update replaces the container, and what happens if it fails.
    pub update: UpdateSpec,
    /// The signal that stops the container, and the grace period before SIGKILL.
    pub stop: StopSpec,
    /// The commands that run in the container after its start and before its stop.
    pub hooks: Option<Box<Hooks>>,
    /// The container's health check. With `None`, the image's own check applies, and its result is
    /// reported but never acted on.
    pub health_check: Option<HealthCheck>,
    /// The container's CPU, memory and process limits.
    pub resources: Resources,
    /// The GPUs and storage that the workload reserves.
    pub reservations: Reservations,
    /// The container's privileges and its access to the host.
    pub security_context: Arc<SecurityContext>,
    /// The workloads that this one depends on, each with the condition it must meet before this one
    /// starts.
    pub depends_on: BTreeMap<WorkloadKey, Dependency>,
    /// Start order. Among workloads that are ready to start at the same time, lower values start
    /// first.
    pub schedule: u32,
    /// The container's log driver and log size limits.
    pub log: LogSpec,
    /// The Compose service that the workload was converted from, if any.
    pub compose: Option<Box<ComposeService>>,
}

/// An image to pull: its reference, its platform and the registry to log in to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Image {
    /// The image reference, such as `nginx:1.27`.
    pub name: Arc<str>,
    /// The image platform. `None` uses the device's platform.
    pub platform: Option<Arc<str>>,
    /// The name of the Registry resource whose credentials are used. `None` selects the Registry by
    /// the image's host.
    pub registry: Option<DnsLabel>,
    /// The index or manifest to pull, which then gets the tag `name`. `None` pulls whatever `name`
    /// refers to in the registry.
    pub digest: Option<Digest>,
}

impl Image {
    /// Returns the image `name` for the device's platform, with the registry selected by host.
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self { name: name.into(), platform: None, registry: None, digest: None }
    }
}

/// When a workload's image is pulled from its registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PullPolicy {
    /// Pull only if the image is not on the device.
    Missing,
    /// Pull the image once for each new generation of the manifest.
    Always,
    /// Never pull; the image must already be on the device.
    Never,
}

/// A host file from which environment values are read. The agent never stores the values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnvFile {
    /// Absolute path of the host file that holds the environment values.
    pub path: String,
    /// Keyed hash of the secret file's contents when the manifest was applied, used to detect
    /// changes. `None` if the file was unreadable then.
    pub secret_digest: Option<String>,
}

/// A container port published on the host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Port {
    /// The host address that the published port binds to. `None` binds all addresses.
    pub host_ip: Option<IpAddr>,
    /// The host port that the container port is published on. `None` lets the engine pick one.
    pub host_port: Option<u16>,
    /// The port inside the container that traffic is forwarded to.
    pub container_port: u16,
    /// Whether TCP or UDP traffic is forwarded.
    pub protocol: Protocol,
}

impl Port {
    /// Returns true if both ports need the same host port and protocol on a common address. A port
    /// whose host port the engine picks overlaps no other.
    pub fn overlaps(&self, other: &Self) -> bool {
        let shares_address = match (self.host_ip, other.host_ip) {
            // Podman and containerd publish both `0.0.0.0` and `::` on every address.
            (Some(a), Some(b)) => a == b || a.is_unspecified() || b.is_unspecified(),
            _ => true,
        };
        let is_same_port = (self.host_port, self.protocol) == (other.host_port, other.protocol);
        self.host_port.is_some() && is_same_port && shares_address
    }

    /// Returns true if the port [overlaps](Self::overlaps) one of `others`.
    pub fn overlaps_any<'a>(&self, others: impl IntoIterator<Item = &'a Self>) -> bool {
        others.into_iter().any(|other| self.overlaps(other))
    }

    /// Formats the host's side of the port for a message, as in `80/tcp` or `127.0.0.1:53/udp`.
    pub fn host_side(&self) -> String {
        let (number, protocol) = (self.host_port.unwrap_or_default(), self.protocol.as_str());
        match self.host_ip {
            Some(ip) => format!("{}/{protocol}", SocketAddr::new(ip, number)),
            None => format!("{number}/{protocol}"),
        }
    }
}

/// The transport protocol of a published port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// Forwards TCP connections, as in `8080:80/tcp`.
    Tcp,
    /// Forwards UDP datagrams, as in `53:53/udp`.
    Udp,
}

impl Protocol {
    /// Parses the name that [`Self::as_str`] returns.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Tcp, Self::Udp].into_iter().find(|protocol| protocol.as_str() == text)
    }

    /// Returns the protocol name used by engines and manifests.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// A named volume or host path mounted into the container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Mount {
    /// The named volume or host path that holds the data.
    pub source: MountSource,
    /// Absolute path of the mount point in the container.
    pub target: String,
    /// True if the container may not write to the mount.
    pub read_only: bool,
    /// The mount's other settings, such as its SELinux label and propagation mode.
    pub options: MountOptions,
}

impl Mount {
    /// Returns a writable mount of `source` at `target`, without options.
    pub fn new(source: MountSource, target: impl Into<String>) -> Self {
        Self { source, target: target.into(), read_only: false, options: MountOptions::default() }
    }

    /// Returns the host path of a bind mount, or of a named volume with the driver option `bind`.
    pub fn bound_path(&self) -> Option<&str> {
        if let MountSource::Host { path, .. } = &self.source {
            return Some(path.as_str());
        }
        let options = &self.options.driver_options;
        let is_bind = options.get("o")?.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
        options.get("device").filter(|_| is_bind).map(String::as_str)
    }

    /// Returns the engine's name for the mounted volume, or `None` for a bind mount. `prefix` is
    /// the per-application prefix for volume names.
    pub fn volume_name(&self, prefix: &str) -> Option<String> {
        let MountSource::Volume(name) = &self.source else { return None };
        Some(match &self.options.naming {
            VolumeNaming::Prefixed => format!("{prefix}{name}"),
            VolumeNaming::EngineName(engine_name) => engine_name.clone(),
            VolumeNaming::External => name.clone(),
        })
    }
}

/// The source of a mount: a named volume or a host path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MountSource {
    /// A named volume, by its name in the manifest, without the application prefix that it has on
    /// the engine.
    Volume(String),
    /// An absolute host path, which must exist before the container starts.
    Host {
        /// The file or directory on the host to bind-mount.
        path: String,
        /// If true, the host path must also be on a different file system than `/`.
        mounted: bool,
    },
}

/// Whether and when a container is restarted after it exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestartSpec {
    /// Which container exits are followed by a restart.
    pub policy: RestartPolicy,
    /// How often a failed container is restarted before the workload fails. `None` is unlimited.
    pub max_retries: Option<u32>,
    /// Initial delay of the restart backoff.
    pub delay: Millis,
    /// Maximum delay of the restart backoff.
    pub max_delay: Millis,
    /// The behavior when the container is in a crash loop.
    pub crash_loop_policy: CrashLoopPolicy,
    /// Whether the container is replaced after a few failed restarts. The default depends on
    /// whether the workload is a Compose service.
    pub recreate: Option<bool>,
}

/// How the agent treats a container that is in a crash loop, that is, restarted many times in a
/// short period.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashLoopPolicy {
    /// Log a warning and keep restarting the container, waiting the maximum backoff delay each
    /// time.
    Retry,
    /// Stop restarting a container that is in a crash loop.
    GiveUp,
}

/// Which container exits lead to a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestartPolicy {
    /// Restart the container after every exit.
    Always,
    /// Restart the container after a non-zero exit code.
    OnFailure,
    /// Never restart the container after it exits.
    Never,
}

/// When a job that succeeded runs again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Rerun {
    /// The job runs again only on a user's request or when its manifest changes.
    #[default]
    Never,
    /// The job runs once after every boot of the device.
    Boot,
}

/// How a workload's container is stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopSpec {
    /// The stop signal, with its `SIG` prefix. `None` uses the image's stop signal, or SIGTERM if
    /// it has none.
    pub signal: Option<String>,
    /// Time between the stop signal and SIGKILL.
    pub grace: Millis,
}

/// CPU, memory and process limits of a container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resources {
    /// CPU limit in thousandths of a CPU.
    pub cpus_milli: Option<u32>,
    /// The container's weight when containers compete for CPU time.
    pub cpu_shares: Option<u32>,
    /// Memory limit in bytes.
    pub memory_bytes: Option<u64>,
    /// Memory in bytes that the container keeps when the device is low on memory.
    pub memory_reservation_bytes: Option<u64>,
    /// Limit for memory plus swap, in bytes.
    pub memory_swap_bytes: Option<u64>,
    /// CPUs that the container may run on, such as `0-1,3`.
    pub cpuset: Option<String>,
    /// If true, the container gets dedicated CPUs, as many as `cpus_milli` specifies.
    pub cpu_bind: bool,
    /// Maximum number of processes and threads.
    pub pids: Option<u32>,
}

/// The fields of `spec.resources` that the agent accounts for, and that are no limits of a
/// container.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reservations {
    /// The number of GPUs that the workload gets for itself.
    pub gpus: u32,
    /// The disk space in bytes that the workload expects to use. Not enforced.
    pub storage_bytes: u64,
}

/// A container's log driver and log size limits. Every container has these settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSpec {
    /// The engine's name for the log driver. Empty selects the default driver, which writes files
    /// on the device.
    pub driver: String,
    /// Maximum size of one log file in bytes.
    pub max_size_bytes: u64,
    /// Number of rotated log files to keep for the container.
    pub max_files: u32,
    /// Further options for the log driver, passed to the engine unchanged.
    pub options: BTreeMap<String, String>,
}

impl Default for RestartSpec {
    fn default() -> Self {
        Self {
            policy: RestartPolicy::Always,
            max_retries: None,
            delay: Millis(limits::RESTART_DELAY_MS),
            max_delay: Millis(limits::RESTART_MAX_DELAY_MS),
            crash_loop_policy: CrashLoopPolicy::Retry,
            recreate: None,
        }
    }
}

impl Default for StopSpec {
    fn default() -> Self {
        Self { signal: None, grace: Millis(limits::STOP_GRACE_MS) }
    }
}

impl Default for LogSpec {
    fn default() -> Self {
        let (max_size_bytes, max_files) = (limits::LOG_FILE_BYTES, limits::LOG_FILES_KEPT);
        Self { driver: String::new(), max_size_bytes, max_files, options: BTreeMap::new() }
    }
}

impl Spec {
    /// Returns the spec of a manifest that sets only `image`.
    pub fn new(image: impl Into<String>) -> Self {
        Self {
            image: image.into(),
            registry: None,
            pull: PullPolicy::Missing,
            platform: None,
            entrypoint: None,
            command: None,
            working_dir: None,
            user: None,
            tty: false,
            stdin: false,
            runtime: None,
            env: StringMap::new(),
            env_files: BTreeMap::new(),
            dotenv_files: Vec::new(),
            env_secrets: BTreeMap::new(),
            dotenv_secrets: Vec::new(),
            node_env: BTreeMap::new(),
            ports: Vec::new(),
            expose: BTreeSet::new(),
            mounts: Vec::new(),
            configs: Vec::new(),
            catalog: CatalogMounts::new(),
            network: Network::Bridge,
            restart: RestartSpec::default(),
            rerun: Rerun::default(),
            cron: None,
            update: UpdateSpec::default(),
            stop: StopSpec::default(),
            hooks: None,
            health_check: None,
            resources: Resources::default(),
            reservations: Reservations::default(),
            security_context: Arc::default(),
            depends_on: BTreeMap::new(),
            schedule: limits::DEFAULT_SCHEDULE,
            log: LogSpec::default(),
            compose: None,
        }
    }

    /// Returns the security context for modification, after copying it if other specs share it.
    pub fn security_context_mut(&mut self) -> &mut SecurityContext {
        Arc::make_mut(&mut self.security_context)
    }

    /// Returns the workloads whose network or IPC namespace the container shares, each once.
    pub fn namespace_owners(&self) -> impl Iterator<Item = &DnsLabel> {
        let (network, ipc) = (self.network.owner(), self.security_context.ipc.owner());
        network.into_iter().chain(ipc.filter(|_| ipc != network))
    }

    /// Returns the image to pull for this spec.
    pub fn image_ref(&self) -> Image {
        let platform = self.platform.as_deref().map(Arc::from);
        Image { platform, registry: self.registry.clone(), ..Image::new(self.image.as_str()) }
    }

    /// Returns the models and knowledge bases that the container mounts.
    pub fn catalog_items(&self) -> impl Iterator<Item = ItemKey> {
        self.catalog.iter().flat_map(|(&kind, mount)| {
            mount.items.iter().map(move |name| ItemKey { kind, name: name.clone() })
        })
    }

    /// Returns the files that environment values are read from, each with the key under which its
    /// digest is stored. The key is the variable's name, or `=` and the path for a file with
    /// `NAME=value` lines. A variable name cannot contain `=`.
    pub fn secret_files(&self) -> impl Iterator<Item = (String, &EnvFile)> {
        let variables = self.env_files.iter().map(|(name, file)| (name.clone(), file));
        variables.chain(self.dotenv_files.iter().map(|file| (format!("={}", file.path), file)))
    }

    /// Like [`Self::secret_files`], but allows changing the digests of the files.
    pub fn secret_files_mut(&mut self) -> impl Iterator<Item = (String, &mut EnvFile)> {
        let keys: Vec<String> = self.secret_files().map(|(key, _)| key).collect();
        keys.into_iter().zip(self.env_files.values_mut().chain(&mut self.dotenv_files))
    }

    /// Returns the host paths that the container can write, and whose contents the agent therefore
    /// must not trust. A privileged container has none, because it controls the device anyway.
    pub fn untrusted_host_paths(&self) -> impl Iterator<Item = &str> {
        let is_confined = !self.security_context.privileged;
        let writable = self.mounts.iter().filter(move |mount| is_confined && !mount.read_only);
        writable.filter_map(Mount::bound_path)
    }

    /// Returns the host paths that must exist before the container starts, each with a flag that is
    /// true if the path must be on a different file system than `/`.
    pub fn host_paths(&self) -> impl Iterator<Item = (&str, bool)> {
        self.mounts.iter().filter_map(|m| match &m.source {
            MountSource::Host { path, mounted } => Some((path.as_str(), *mounted)),
            MountSource::Volume(_) => None,
        })
    }
}

/// An error in a manifest, with its location.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ValidationError {
    /// Name of the manifest file, as given by the caller.
    pub file: String,
    /// The line of the manifest that has the error, starting at 1. 0 means the whole file.
    pub line: usize,
    /// Path of the invalid manifest field, such as `spec.ports[1]`. Empty means the whole document.
    pub field: String,
    /// One sentence that says what is wrong in the manifest and what is allowed.
    pub message: String,
    /// If a name, port or network is defined twice, the location of the earlier definition.
    pub conflict: Option<FileLine>,
}

impl ValidationError {
    /// Creates an error that is not a conflict between two definitions.
    pub fn new(file: String, line: usize, field: String, message: String) -> Self {
        Self { file, line, field, message, conflict: None }
    }

    /// Returns `FILE:LINE`, or only the file if the error concerns the whole file.
    pub fn location(&self) -> String {
        if self.line > 0 { format!("{}:{}", self.file, self.line) } else { self.file.clone() }
    }

    /// Returns the field, if any, and the full message.
    pub fn details(&self) -> String {
        let separator = if self.field.is_empty() { "" } else { ": " };
        format!("{}{separator}{}", self.field, self.full_message())
    }

    /// Returns the message, followed by ` in FILE:LINE` for a conflict.
    pub fn full_message(&self) -> String {
        match &self.conflict {
            Some(other) => format!("{} in {other}", self.message),
            None => self.message.clone(),
        }
    }
}

impl std::fmt::Display for ValidationError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.location(), self.details())
    }
}
