//! Loads the agent's configuration from a file, the environment and command-line flags. Flags
//! override the environment, which overrides the file, which overrides the defaults. Each value
//! records where it came from.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use log::LevelFilter;

use crate::limits::{AGENT_LOG_BYTES, BODY_BYTES, WORKERS};
use crate::util::size::format_size;
use crate::util::text::quoted;
use crate::yaml::field::{Field, Schema};
use crate::yaml::nearest::did_you_mean;
use crate::yaml::{self, Bounds, Diagnostics};

mod api;
mod keys;
mod telemetry;
mod values;

pub use api::AccessConfig;
use keys::*;
pub use telemetry::TelemetryConfig;

#[cfg(test)]
mod tests;

/// The configuration file that is read unless another one is specified.
pub const DEFAULT_PATH: &str = "/etc/bargee/config.yaml";

/// The default sockets of Docker, Podman and containerd, in that order.
pub const DEFAULT_SOCKETS: [&str; 3] =
    ["/var/run/docker.sock", "/run/podman/podman.sock", "/run/containerd/containerd.sock"];

/// The unparsed values of the configuration flags given on the command line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flags {
    /// `--node`
    pub node: Option<String>,
    /// `--engine`
    pub engine: Option<String>,
    /// `--engine-url`
    pub engine_url: Option<String>,
    /// `--data-dir`
    pub data_dir: Option<String>,
    /// `--manifests-dir`
    pub manifests_dir: Option<String>,
    /// `--socket`
    pub api_socket: Option<String>,
    /// `--workers`
    pub workers: Option<String>,
    /// `--log-level`
    pub log_level: Option<String>,
    /// `--log-file`
    pub log_file: Option<String>,
    /// `--log-max-size`
    pub log_max_size: Option<String>,
    /// `--log-reconcile-every`
    pub reconcile_every: Option<String>,
}

/// The agent's complete, validated configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The name of this node. Defaults to the host name.
    pub node: Setting<String>,
    pub engine: Setting<EngineSetting>,
    /// The sockets from `engineUrl` at which to look for the engine, in order of preference.
    pub engine_sockets: Setting<Vec<PathBuf>>,
    /// The directory that holds the store.
    pub data_dir: Setting<PathBuf>,
    /// A directory of manifests that the agent keeps applied for as long as their files exist.
    pub manifests_dir: Setting<PathBuf>,
    /// The Unix socket on which the API is served.
    pub api_socket: Setting<PathBuf>,
    /// The API's access control and TCP settings.
    pub access: AccessConfig,
    /// The statsd, Sentry and debugging settings.
    pub telemetry: TelemetryConfig,
    /// The number of worker threads that make engine calls.
    pub workers: Setting<usize>,
    /// The lowest severity that is logged.
    pub log_level: Setting<LevelFilter>,
    /// The log file, or `None` to log to standard error.
    pub log_file: Setting<Option<PathBuf>>,
    /// The maximum size in bytes of the log file, and of the rotated file next to it.
    pub log_max_bytes: Setting<u64>,
    /// The number of reconcile passes summarized in one log line. 0 disables the summary.
    pub reconcile_every: Setting<u64>,
    /// The total memory in bytes that workloads may reserve, or `None` for 80% of the device's
    /// memory.
    pub memory: Setting<Option<u64>>,
    /// Whether workloads are stopped when the agent shuts down.
    pub shutdown_policy: Setting<ShutdownPolicy>,
    /// The grace period for each container when workloads are stopped at shutdown, or `None` to use
    /// each manifest's `stop.grace`.
    pub shutdown_per_container: Setting<Option<Duration>>,
}

/// A configuration value and where it came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting<T> {
    pub value: T,
    pub origin: Origin,
}

/// The source of a configuration value. Displayed as the flag name, the variable name, `file:line`
/// or `default`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A command-line flag, including its leading dashes.
    Flag(&'static str),
    /// An environment variable.
    Environment(&'static str),
    /// A configuration file and line number.
    File(PathBuf, usize),
    /// The built-in default.
    Default,
}

/// The value of the `engine` setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineSetting {
    /// Detect the container engine automatically.
    Auto,
    Docker,
    Podman,
    Containerd,
}

impl EngineSetting {
    /// Returns the name used in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
        }
    }

    /// Returns the sockets to probe when `engineUrl` is not set.
    fn default_sockets(self) -> Vec<PathBuf> {
        let [docker, podman, containerd] = DEFAULT_SOCKETS.map(PathBuf::from);
        match self {
            Self::Auto => vec![docker, podman, containerd],
            Self::Docker => vec![docker],
            Self::Podman => vec![podman],
            Self::Containerd => vec![containerd],
        }
    }
}

/// The policy for running workloads when the agent shuts down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShutdownPolicy {
    /// Workloads keep running after the agent exits.
    LeaveRunning,
    /// Workloads are stopped, and are started again when the agent next starts.
    Drain,
}

impl ShutdownPolicy {
    /// Returns the name used in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::LeaveRunning => "leave-running",
            Self::Drain => "drain",
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) | Self::Environment(name) => f.write_str(name),
            Self::File(path, line) => write!(f, "{}:{line}", path.display()),
            Self::Default => f.write_str("default"),
        }
    }
}

/// A key with its formatted value and origin.
type Row<'a> = (&'static Key, String, &'a Origin);

impl Config {
    /// Returns `(key, value, origin)` for every configuration key, in the order of the
    /// documentation.
    pub fn entries(&self) -> Vec<(&'static str, String, String)> {
        let urls = values::format_engine_urls(&self.engine_sockets.value);
        let level = self.log_level.value.as_str().to_ascii_lowercase();
        let path = |path: &Path| path.display().to_string();
        let every = self.reconcile_every.value.to_string();
        let policy = self.shutdown_policy.value.as_str().to_owned();
        let per_container = values::format_per_container(self.shutdown_per_container.value);
        let rows = [
            (&NODE, self.node.value.clone(), &self.node.origin),
            (&ENGINE, self.engine.value.as_str().to_owned(), &self.engine.origin),
            (&ENGINE_URL, urls, &self.engine_sockets.origin),
            (&DATA_DIR, path(&self.data_dir.value), &self.data_dir.origin),
            (&MANIFESTS_DIR, path(&self.manifests_dir.value), &self.manifests_dir.origin),
            (&API_SOCKET, path(&self.api_socket.value), &self.api_socket.origin),
            (&WORKER_COUNT, self.workers.value.to_string(), &self.workers.origin),
            (&LOG_LEVEL, level, &self.log_level.origin),
            (&LOG_FILE, values::format_log_file(self), &self.log_file.origin),
            (&LOG_MAX_SIZE, format_size(self.log_max_bytes.value), &self.log_max_bytes.origin),
            (&RECONCILE_EVERY, every, &self.reconcile_every.origin),
            (&MEMORY, values::format_memory(self.memory.value), &self.memory.origin),
            (&SHUTDOWN_POLICY, policy, &self.shutdown_policy.origin),
            (&SHUTDOWN_PER_CONTAINER, per_container, &self.shutdown_per_container.origin),
        ];
        let rows: Vec<_> = [&rows[..], &self.access.rows(), &self.telemetry.rows()].concat();
        let entry = |key: &Key| {
            let (_, value, origin) = rows.iter().find(|(row_key, ..)| row_key.name == key.name)?;
            Some((key.name, value.clone(), origin.to_string()))
        };
        KEYS.into_iter().filter_map(entry).collect()
    }
}

/// Loads the configuration and returns it with any warnings. Reads `file` if given, and otherwise
/// [`DEFAULT_PATH`] if it exists.
///
/// # Errors
/// One message per problem, each naming the file and line, variable or flag.
pub fn load(
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &Flags,
) -> Result<(Config, Vec<String>), Vec<String>> {
    let mut builder = ConfigBuilder::default();
    match file {
        Some(path) => builder.add_file(path, true),
        None => builder.add_file(Path::new(DEFAULT_PATH), false),
    }
    builder.add_environment(environment);
    builder.add_flags(flags);
    builder.build(host_name())
}

fn host_name() -> Option<String> {
    nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok())
}

/// Collects unparsed configuration values from all sources. For each key, the value with the
/// highest precedence comes last.
#[derive(Default)]
struct ConfigBuilder {
    values: BTreeMap<&'static str, Vec<(String, Origin)>>,
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl ConfigBuilder {
    fn add(&mut self, key: &Key, text: &str, origin: Origin) {
        self.values.entry(key.name).or_default().push((text.to_owned(), origin));
    }

    fn add_file(&mut self, path: &Path, required: bool) {
        let bytes = match read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound && !required => return,
            Err(error) => return self.errors.push(format!("{}: {error}", path.display())),
            Ok(bytes) => bytes,
        };
        let mut diagnostics = Diagnostics::default();
        match yaml::text(bytes, BODY_BYTES) {
            Ok(text) => self.add_documents(&text, path, &mut diagnostics),
            Err(diagnostic) => diagnostics.add(diagnostic.line, String::new, diagnostic.message),
        }
        let (diagnostics, more) = diagnostics.into_parts();
        self.errors.extend(
            diagnostics.iter().map(|diagnostic| diagnostic.format_with_file(&path.display())),
        );
        if more > 0 {
            self.errors.push(format!("{}: and {more} more", path.display()));
        }
    }

    fn add_documents(&mut self, text: &str, path: &Path, diagnostics: &mut Diagnostics) {
        let documents = yaml::read(text, Bounds::FILE, diagnostics);
        let Some((node, others)) = documents.split_first() else { return };
        if let Some(other) = others.first() {
            let message = "unexpected second YAML document; a config file must have only one";
            diagnostics.add(other.line, String::new, message);
        }
        let root = Field::root(node);
        self.add_mapping(&root, &ROOT, path, diagnostics);
    }

    fn add_mapping(
        &mut self,
        field: &Field<'_>,
        schema: &Schema,
        path: &Path,
        diagnostics: &mut Diagnostics,
    ) {
        let Some(members) = field.members(schema, diagnostics) else { return };
        for (name, value) in members.all().filter(|(name, _)| schema.keys.contains(name)) {
            let inner = [&API, &LOG, &SHUTDOWN].into_iter().find(|inner| inner.path == name);
            if let Some(inner) = inner.filter(|_| schema.path.is_empty()) {
                self.add_mapping(&value, inner, path, diagnostics);
                continue;
            }
            let full = value.path();
            let Some(key) = KEYS.into_iter().find(|key| key.name == full) else { continue };
            if let Some(text) = value.text("a value", diagnostics) {
                self.add(key, text, Origin::File(path.to_owned(), value.line()));
            }
        }
    }

    fn add_environment(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, value) in variables.filter(|(name, _)| name.starts_with("BARGEE_")) {
            if let Some(key) = KEYS.into_iter().find(|key| key.variable == name) {
                self.add(key, &value, Origin::Environment(key.variable));
            } else {
                let hint = did_you_mean(&name, KEYS.into_iter().map(|key| key.variable));
                self.warnings.push(format!("{name}: unknown variable, ignored{hint}"));
            }
        }
    }

    fn add_flags(&mut self, flags: &Flags) {
        let Flags { node, engine, engine_url, data_dir, .. } = flags;
        let Flags { manifests_dir, api_socket, workers, log_level, .. } = flags;
        let Flags { log_file, log_max_size, reconcile_every, .. } = flags;
        let first = [node, engine, engine_url, data_dir];
        let values = first.into_iter().chain([manifests_dir, api_socket, workers, log_level]);
        let values = values.chain([log_file, log_max_size, reconcile_every]);
        for (key, value) in KEYS.into_iter().filter(|key| !key.flag.is_empty()).zip(values) {
            if let Some(value) = value {
                self.add(key, value, Origin::Flag(key.flag));
            }
        }
    }

    fn build(mut self, host_name: Option<String>) -> Result<(Config, Vec<String>), Vec<String>> {
        let manifests_dir = PathBuf::from("/etc/bargee/manifests.d");
        let api_socket = PathBuf::from("/run/bargee/bargee.sock");
        let node = self.resolve(&NODE, String::new(), values::node);
        let engine = self.resolve(&ENGINE, EngineSetting::Auto, values::engine);
        let sockets =
            self.resolve(&ENGINE_URL, engine.value.default_sockets(), values::engine_urls);
        let data_dir = self.resolve(&DATA_DIR, "/var/lib/bargee".into(), values::absolute_path);
        let policy = ShutdownPolicy::LeaveRunning;
        let mut config = Config {
            node,
            engine,
            engine_sockets: sockets,
            manifests_dir: self.resolve(&MANIFESTS_DIR, manifests_dir, values::absolute_path),
            api_socket: self.resolve(&API_SOCKET, api_socket, values::socket),
            workers: self.resolve(&WORKER_COUNT, WORKERS, values::workers),
            log_level: self.resolve(&LOG_LEVEL, LevelFilter::Info, values::log_level),
            log_file: self.resolve(&LOG_FILE, None, values::log_file),
            log_max_bytes: self.resolve(&LOG_MAX_SIZE, AGENT_LOG_BYTES, values::log_max_size),
            reconcile_every: self.resolve(&RECONCILE_EVERY, 0, values::reconcile_every),
            memory: self.resolve(&MEMORY, None, values::memory),
            shutdown_policy: self.resolve(&SHUTDOWN_POLICY, policy, values::shutdown_policy),
            shutdown_per_container: self.resolve(
                &SHUTDOWN_PER_CONTAINER,
                None,
                values::per_container,
            ),
            access: self.access(&data_dir.value),
            telemetry: self.telemetry(),
            data_dir,
        };
        if config.node.origin == Origin::Default {
            config.node.value = self.default_node_name(host_name);
        }
        if self.errors.is_empty() { Ok((config, self.warnings)) } else { Err(self.errors) }
    }

    /// Returns the value of `key` from the source with the highest precedence. Overridden values
    /// are validated too, so that removing an override later does not reveal a surprise error.
    fn resolve<T>(
        &mut self,
        key: &Key,
        default: T,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Setting<T> {
        let mut setting = Setting { value: default, origin: Origin::Default };
        for (text, origin) in self.values.remove(key.name).unwrap_or_default() {
            match parse(&text) {
                Ok(value) => setting = Setting { value, origin },
                Err(error) if matches!(origin, Origin::File(..)) => {
                    self.errors.push(format!("{origin}: {}: {error}", key.name));
                }
                Err(error) => self.errors.push(format!("{origin}: {error}")),
            }
        }
        setting
    }

    /// Derives the node name from the host name, falling back to `localhost`. Boards without a
    /// valid host name are common and must still be able to run containers.
    fn default_node_name(&mut self, host_name: Option<String>) -> String {
        let name = host_name.unwrap_or_default();
        values::node(&name).unwrap_or_else(|_| {
            let name = quoted(&name);
            self.warnings.push(format!(
                "node: host name {name} is not a valid node name, using localhost; set node to \
                 override"
            ));
            "localhost".to_owned()
        })
    }
}

/// Reads a file, up to one byte more than the size limit.
fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(BODY_BYTES).unwrap_or(u64::MAX);
    File::open(path)?.take(limit + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
