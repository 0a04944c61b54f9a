//! What a manifest asks for, once valid.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::dependencies::Dependency;
use super::health_check::HealthCheck;
use super::isolation::SecurityContext;
use super::names::WorkloadKey;
use super::time::Millis;
use crate::limits;

/// One workload as its owner declared it, defaults filled in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkloadManifest {
    /// Its key.
    pub key: WorkloadKey,
    /// The owner's labels, copied to the container when it is made.
    pub labels: BTreeMap<String, String>,
    /// What is to run and how.
    pub spec: Spec,
    /// The same as a manifest in JSON, defaults filled in: what is stored and shown.
    pub json: Arc<str>,
}

impl WorkloadManifest {
    /// The same, with the hashes of `other` where a value is in the same file as there.
    pub fn with_secret_digests_from(&self, other: &Self) -> Cow<'_, Self> {
        if self.spec.env_files.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut merged = self.clone();
        for (name, file) in &mut merged.spec.env_files {
            let known = other.spec.env_files.get(name).filter(|known| known.path == file.path);
            if let Some(known) = known {
                file.secret_digest.clone_from(&known.secret_digest);
            }
        }
        Cow::Owned(merged)
    }
}

/// The `spec` of a manifest. Field meanings are in `docs/manifest.md`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Spec {
    /// Image reference as written.
    pub image: String,
    /// When the registry is asked.
    pub pull: PullPolicy,
    /// Platform of the image as `linux/arm64`; `None`: the device's.
    pub platform: Option<String>,
    /// `None`: the image's.
    pub entrypoint: Option<Vec<String>>,
    /// `None`: the image's.
    pub command: Option<Vec<String>>,
    /// `None`: the image's.
    pub working_dir: Option<String>,
    /// `None`: the image's.
    pub user: Option<String>,
    /// Environment, beside the injected `BARGEE_` variables.
    pub env: BTreeMap<String, String>,
    /// Variables whose values are in files of the host, read when a container is made.
    pub env_files: BTreeMap<String, EnvFile>,
    /// Published ports.
    pub ports: Vec<Port>,
    /// Bind mounts and named volumes.
    pub mounts: Vec<Mount>,
    /// The network it is on.
    pub network: Network,
    /// What follows an exit.
    pub restart: RestartSpec,
    /// When a job that Succeeded runs again.
    pub rerun: Rerun,
    /// How it is stopped.
    pub stop: StopSpec,
    /// The health check; `None`: the image's own, which is only reported.
    pub health_check: Option<HealthCheck>,
    /// Limits.
    pub resources: Resources,
    /// What it may do and see of the device.
    pub security_context: SecurityContext,
    /// What it waits for before it starts, of which workload.
    pub depends_on: BTreeMap<WorkloadKey, Dependency>,
    /// Among workloads that are due together, lower starts first.
    pub schedule: u32,
    /// Log limits.
    pub log: LogSpec,
}

/// An image as it is pulled.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Image {
    /// Its reference.
    pub name: Arc<str>,
    /// Its platform; `None`: the device's.
    pub platform: Option<Arc<str>>,
}

/// When the registry is asked for the image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PullPolicy {
    /// When it is not on the device.
    Missing,
    /// Once for each new generation.
    Always,
    /// Never.
    Never,
}

/// A variable whose value is in a file of the host. The value is never stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnvFile {
    /// Absolute path.
    pub path: String,
    /// The keyed hash of the value when it was declared; `None`: it could not be read then.
    pub secret_digest: Option<String>,
}

/// A published port.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Port {
    /// Address on the host; `None`: all.
    pub host_ip: Option<IpAddr>,
    /// Port on the host; `None`: the engine picks one.
    pub host_port: Option<u16>,
    /// Port in the container.
    pub container_port: u16,
    /// TCP or UDP.
    pub protocol: Protocol,
}

/// Transport of a port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

impl Protocol {
    /// As engines and manifests write it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// Something mounted into the container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Mount {
    /// Where it comes from.
    pub source: MountSource,
    /// Absolute path in the container.
    pub target: String,
    /// Mounted read-only.
    pub read_only: bool,
}

/// Where a mount comes from.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MountSource {
    /// A named volume, without the application's prefix.
    Volume(String),
    /// An absolute path of the host, which must exist before a start.
    Host {
        /// The path.
        path: String,
        /// It must also be on another file system than `/`.
        mounted: bool,
    },
}

/// The network of a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Network {
    /// bargee's own of the application; names resolve on it.
    Bridge,
    /// The host's.
    Host,
    /// None but itself.
    None,
    /// One that somebody else made, by its name on the engine: used, never made or removed.
    Named(String),
}

/// What follows an exit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestartSpec {
    /// Which exits are restarted.
    pub policy: RestartPolicy,
    /// First delay of the backoff.
    pub delay: Millis,
    /// Longest delay of the backoff.
    pub max_delay: Millis,
    /// What follows many restarts in a short time.
    pub crash_loop_policy: CrashLoopPolicy,
}

/// What follows many restarts in a short time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashLoopPolicy {
    /// A warning and a pace: every further try waits for the longest delay.
    Retry,
    /// It is left alone.
    GiveUp,
}

/// Which exits are restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestartPolicy {
    /// Any exit.
    Always,
    /// Exit codes other than 0.
    OnFailure,
    /// None.
    Never,
}

/// When a job that Succeeded runs again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Rerun {
    /// Only for an operator or a new generation.
    #[default]
    Never,
    /// Once after every boot of the device.
    Boot,
}

/// How a workload is stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopSpec {
    /// Signal name with `SIG`; `None`: the image's, else SIGTERM.
    pub signal: Option<String>,
    /// Time until SIGKILL.
    pub grace: Millis,
}

/// Limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resources {
    /// CPU time in thousandths of a core.
    pub cpus_milli: Option<u32>,
    /// Memory in bytes.
    pub memory_bytes: Option<u64>,
    /// Memory in bytes that is kept when the device runs short of it.
    pub memory_reservation_bytes: Option<u64>,
    /// Memory and swap together in bytes.
    pub memory_swap_bytes: Option<u64>,
    /// Processors it may run on, as `0-1,3`.
    pub cpuset: Option<String>,
    /// It has processors of its own, as many as `cpus_milli` says.
    pub cpu_bind: bool,
    /// Processes and threads.
    pub pids: Option<u32>,
}

/// Log limits; every container gets them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSpec {
    /// Log driver by the engine's name; empty: the one that keeps files on the device.
    pub driver: String,
    /// Size of one log file in bytes.
    pub max_size_bytes: u64,
    /// Log files kept.
    pub max_files: u32,
}

impl Default for RestartSpec {
    fn default() -> Self {
        Self {
            policy: RestartPolicy::Always,
            delay: Millis(limits::RESTART_DELAY_MS),
            max_delay: Millis(limits::RESTART_MAX_DELAY_MS),
            crash_loop_policy: CrashLoopPolicy::Retry,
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
        Self { driver: String::new(), max_size_bytes, max_files }
    }
}

impl Spec {
    /// What a manifest that names nothing but the image asks for.
    pub fn new(image: impl Into<String>) -> Self {
        Self {
            image: image.into(),
            pull: PullPolicy::Missing,
            platform: None,
            entrypoint: None,
            command: None,
            working_dir: None,
            user: None,
            env: BTreeMap::new(),
            env_files: BTreeMap::new(),
            ports: Vec::new(),
            mounts: Vec::new(),
            network: Network::Bridge,
            restart: RestartSpec::default(),
            rerun: Rerun::default(),
            stop: StopSpec::default(),
            health_check: None,
            resources: Resources::default(),
            security_context: SecurityContext::default(),
            depends_on: BTreeMap::new(),
            schedule: limits::DEFAULT_SCHEDULE,
            log: LogSpec::default(),
        }
    }

    /// What is pulled for it.
    pub fn image_ref(&self) -> Image {
        let name = self.image.as_str().into();
        Image { name, platform: self.platform.as_deref().map(Arc::from) }
    }

    /// Host paths that must exist before a start.
    pub fn host_paths(&self) -> impl Iterator<Item = (&str, bool)> {
        self.mounts.iter().filter_map(|m| match &m.source {
            MountSource::Host { path, mounted } => Some((path.as_str(), *mounted)),
            MountSource::Volume(_) => None,
        })
    }
}

/// What is wrong with a manifest, and where.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ValidationError {
    /// File as named by the caller.
    pub file: String,
    /// Line, from 1; 0: the file as a whole.
    pub line: usize,
    /// Path of the field, as `spec.ports[1]`; empty: the document as a whole.
    pub field: String,
    /// What was found and what is allowed, as one sentence.
    pub message: String,
}

impl std::fmt::Display for ValidationError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.file)?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        if self.field.is_empty() {
            write!(f, ": {}", self.message)
        } else {
            write!(f, ": {}: {}", self.field, self.message)
        }
    }
}
