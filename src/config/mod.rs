//! Loads the agent's configuration from a file, the environment and command-line flags. Flags
//! override the environment, which overrides the file, which overrides the defaults. Each value
//! records where it came from.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use log::LevelFilter;

use crate::limits::{
    AGENT_LOG_BYTES, BODY_BYTES, IMAGE_GC_HIGH_PERCENT, IMAGE_GC_LOW_PERCENT, LOCAL_API_PORT,
    WORKERS,
};

use crate::util::duration::format_ms;
use crate::util::feature::Feature;
use crate::util::size::format_size;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Schema};
use crate::yaml::nearest::did_you_mean;
use crate::yaml::{self, Bounds, Diagnostics};

mod alerts;
mod api;
mod cluster;
mod engine_recovery;
mod images;
mod keys;
mod paths;
mod policy;
mod telemetry;
mod trust;
mod values;

pub use alerts::AlertsConfig;
pub use api::AccessConfig;
pub use cluster::{ClusterConfig, ClusterRoles};
pub use engine_recovery::EngineRecoveryConfig;
pub use images::ImagesConfig;
use keys::{
    ALERTS, API, CLUSTER, CONTROLLER, ENGINE_RECOVERY, IMAGE_GC, IMAGES, KEYS, Key, LOG, POLICY,
    ROOT, SHUTDOWN,
};
pub use paths::Paths;
pub(crate) use paths::SYSTEM_SOCKETS;
pub use policy::PolicyConfig;
pub use telemetry::TelemetryConfig;
use values::{STDERR, or_none};

#[cfg(test)]
mod tests;

/// The key of the command that reboots the device, which the configuration file may give as a list.
const REBOOT_COMMAND_KEY: &str = "controller.rebootCommand";
const LOCAL_API_PORT_KEY: &str = "controller.localApiPort";

/// The unparsed configuration flags of `bargee agent`. The comments on the fields are help text.
#[derive(Clone, PartialEq, Eq, Debug, Default, clap::Args)]
pub struct Flags {
    /// Name of this device [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Container engine: docker, podman, containerd or auto [default: auto]
    #[arg(long, value_name = "NAME")]
    pub engine: Option<String>,
    /// Engine socket, or a comma-separated list for 'auto' [default: the standard locations]
    #[arg(long, value_name = "URL")]
    pub engine_url: Option<String>,
    /// Directory for the agent's state [default: /var/lib/bargee, or ~/.local/share/bargee]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Directory of manifests to keep in sync [default: manifests.d in /etc/bargee or
    /// ~/.config/bargee]
    #[arg(long, value_name = "DIR")]
    pub manifests_dir: Option<String>,
    /// Maximum number of concurrent engine operations [default: 4]
    #[arg(long, value_name = "N")]
    pub workers: Option<String>,
    /// Log level: error, warn, info, debug or trace [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Log to this file instead of stderr
    #[arg(long, value_name = "FILE")]
    pub log_file: Option<String>,
    /// Rotate the log file to FILE.1 above this size [default: 1Mi]
    #[arg(long, value_name = "SIZE")]
    pub log_max_size: Option<String>,
    /// Log a summary every N reconcile passes [default: 0, never]
    #[arg(long = "log-reconcile-every", value_name = "N")]
    pub reconcile_every: Option<String>,
    /// The global `--socket` option, which the CLI fills in.
    #[arg(skip)]
    pub api_socket: Option<String>,
}

/// The agent's complete, validated configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The configuration file, which need not exist.
    pub file: PathBuf,
    /// The paths that the defaults come from.
    pub paths: Paths,
    /// The name of this node. Defaults to the host name.
    pub node: Setting<String>,
    /// The container engine to use, or `Auto` to detect it.
    pub engine: Setting<EngineSetting>,
    /// The sockets from `engineUrl` at which to look for the engine, in order of preference.
    pub engine_sockets: Setting<Vec<PathBuf>>,
    /// The command that restarts the engine, and how often it may run.
    pub engine_recovery: EngineRecoveryConfig,
    /// The directory that holds the agent's state database.
    pub data_dir: Setting<PathBuf>,
    /// The manifests directory. The agent deploys each manifest in it, and removes a workload when
    /// its file is deleted.
    pub manifests_dir: Setting<PathBuf>,
    /// The Unix socket on which the API is served.
    pub api_socket: Setting<PathBuf>,
    /// The API's access control and TCP settings.
    pub access: AccessConfig,
    /// The statsd, Sentry and debugging settings.
    pub telemetry: TelemetryConfig,
    /// The settings of the alert webhook.
    pub alerts: AlertsConfig,
    /// The port of the local API for ioFog microservices, or `None` if that API is turned off.
    pub local_api_port: Setting<Option<u16>>,
    /// The program that reboots the device at an ioFog Controller's request, followed by its
    /// arguments. Empty if such requests are ignored.
    pub reboot_command: Setting<Vec<String>>,
    /// Whether an ioFog Controller may read its microservices' logs and run commands in them.
    pub controller_remote_exec: Setting<bool>,
    /// The settings of cluster mode.
    pub cluster: ClusterConfig,
    /// The access to the host that workloads may have.
    pub policy: PolicyConfig,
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
    /// The CDI names of the GPUs that workloads may reserve, or `None` for those in the device's
    /// CDI specifications.
    pub gpus: Setting<Option<Vec<String>>>,
    /// The total storage in bytes that workloads may reserve, or `None` for 80% of the data
    /// directory's file system.
    pub storage: Setting<Option<u64>>,
    /// Whether workloads are stopped when the agent shuts down.
    pub shutdown_policy: Setting<ShutdownPolicy>,
    /// The grace period for each container when workloads are stopped at shutdown, or `None` to use
    /// each manifest's `stop.grace`.
    pub shutdown_per_container: Setting<Option<Duration>>,
    /// The settings for downloading images.
    pub images: ImagesConfig,
    /// The disk usage in percent at which unused images are removed. 100 disables the removal.
    pub image_gc_high_percent: Setting<u8>,
    /// The disk usage in percent down to which unused images are removed.
    pub image_gc_low_percent: Setting<u8>,
}

/// A configuration value and where it came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting<T> {
    /// The setting's effective value, after applying overrides and defaults.
    pub value: T,
    /// The source of the setting's effective value: a flag, an environment variable, the config
    /// file or the default.
    pub origin: Origin,
}

/// The source of a configuration value. Displayed as the flag name, the variable name, `file:line`
/// or `default`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// The setting comes from this command-line flag, given with its leading dashes.
    Flag(&'static str),
    /// The setting comes from this environment variable.
    Environment(&'static str),
    /// The setting comes from this configuration file and line number.
    File(PathBuf, usize),
    /// The setting has its built-in default value.
    Default,
}

/// The container engine selected by the `engine` configuration setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineSetting {
    /// Detect the container engine automatically.
    Auto,
    /// Docker Engine, through its HTTP API.
    Docker,
    /// Podman, through its API service.
    Podman,
    /// containerd, through its CRI plugin.
    Containerd,
}

impl EngineSetting {
    /// Returns the container engine's name as written in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
        }
    }

    /// Returns the container engine sockets to probe when the `engineUrl` setting is absent.
    fn default_sockets(self, paths: &Paths) -> Vec<PathBuf> {
        let [docker, podman, containerd] = paths.engine_sockets();
        match self {
            // bargee supports containerd only as root.
            Self::Auto if *paths != Paths::System => vec![docker, podman],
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
    /// Workloads are stopped when the agent shuts down, and are started again when it next starts.
    Drain,
}

impl ShutdownPolicy {
    /// Returns the shutdown policy's name as written in the configuration file.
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

/// A configuration key, its value and the source of that value, formatted for display.
type Entry = (&'static str, String, String);

impl<T> Setting<T> {
    fn entry(&self, key: &'static str, format: impl Fn(&T) -> String) -> Entry {
        (key, format(&self.value), self.origin.to_string())
    }
}

impl Config {
    /// Returns `(key, value, origin)` for every configuration key, in the order of the
    /// documentation.
    pub fn entries(&self) -> Vec<Entry> {
        let Self { access, engine_recovery: recovery, telemetry, .. } = self;
        let path = |path: &PathBuf| path.display().to_string();
        let mut entries = vec![
            self.node.entry("node", String::clone),
            self.engine.entry("engine", |engine| engine.as_str().to_owned()),
            self.engine_sockets.entry("engineUrl", |sockets| values::format_engine_urls(sockets)),
            recovery.command.entry(engine_recovery::COMMAND_KEY, |words| {
                engine_recovery::format_command(words)
            }),
            recovery.min_interval_ms.entry("engineRecovery.minInterval", |ms| format_ms(*ms)),
            self.data_dir.entry("dataDir", path),
            self.manifests_dir.entry("manifestsDir", path),
            self.api_socket.entry("api.socket", path),
            access.group.entry("api.group", |group| or_none(group.as_slice())),
            access.listen.entry("api.listen", |address| or_none(address.as_slice())),
            access.hosts.entry("api.hosts", |hosts| or_none(hosts)),
            access.public.entry("api.public", |endpoints| or_none(endpoints)),
            access.token_file.entry("api.tokenFile", path),
            access.read_token_file.entry("api.readTokenFile", path),
            access
                .cert_file
                .entry("api.certFile", |file| or_none(file.as_ref().map(path).as_slice())),
            access
                .key_file
                .entry("api.keyFile", |file| or_none(file.as_ref().map(path).as_slice())),
            access.cluster_tls.entry("api.clusterTls", bool::to_string),
            self.workers.entry("workers", usize::to_string),
            self.log_level.entry("log.level", |level| level.as_str().to_ascii_lowercase()),
            self.log_file.entry("log.file", |file| file.as_ref().map_or(STDERR.to_owned(), path)),
            self.log_max_bytes.entry("log.maxSize", |bytes| format_size(*bytes)),
            self.reconcile_every.entry("log.reconcileEvery", u64::to_string),
            self.memory.entry("memory", |bytes| values::format_budget(*bytes)),
            self.gpus.entry("gpus", |names| values::format_gpus(names.as_deref())),
            self.storage.entry("storage", |bytes| values::format_budget(*bytes)),
            self.shutdown_policy.entry("shutdown.policy", |policy| policy.as_str().to_owned()),
            self.shutdown_per_container
                .entry("shutdown.perContainer", |grace| values::format_per_container(*grace)),
        ];
        entries.extend(self.images.entries());
        entries.extend([
            self.image_gc_high_percent.entry("imageGc.highThresholdPercent", u8::to_string),
            self.image_gc_low_percent.entry("imageGc.lowThresholdPercent", u8::to_string),
            telemetry.statsd.entry("statsd", |server| or_none(server.as_slice())),
            telemetry.sentry_dsn.entry("sentryDsn", |dsn| or_none(dsn.as_slice())),
        ]);
        entries.extend(self.alerts.entries());
        entries.extend([
            telemetry.debug.entry("debug", bool::to_string),
            self.local_api_port.entry(LOCAL_API_PORT_KEY, |port| or_none(port.as_slice())),
            self.reboot_command
                .entry(REBOOT_COMMAND_KEY, |words| engine_recovery::format_command(words)),
            self.controller_remote_exec.entry("controller.remoteExec", bool::to_string),
        ]);
        entries.extend(self.cluster.entries());
        entries.extend(self.policy.entries());
        entries
    }
}

/// A function that loads the agent's configuration again, with the same result as [`load`].
pub type ConfigLoader = Arc<dyn Fn() -> Result<(Config, Vec<String>), Vec<String>> + Send + Sync>;

/// Loads the configuration and returns it with any warnings. Reads `file` if given, and otherwise
/// the installer's defaults and `config.yaml` in the default [`Paths`], as far as this user may
/// read them.
///
/// # Errors
/// One message per problem, each naming the file and line, variable or flag.
pub fn load(
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &Flags,
) -> Result<(Config, Vec<String>), Vec<String>> {
    let environment: Vec<_> = environment.collect();
    let paths = Paths::detect(&environment);
    let (defaults, default_file) = (paths.installer_defaults(), paths.config_file());
    let mut builder = ConfigBuilder { paths, ..ConfigBuilder::default() };
    // If the directory is not readable, the warning about the configuration file is enough.
    if file.is_none() && defaults.exists() {
        builder.add_file(&defaults, false);
    }
    builder.add_file(file.unwrap_or(&default_file), file.is_some());
    builder.add_environment(environment.into_iter());
    builder.add_flags(flags);
    builder.build(nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok()))
}

/// Collects unparsed configuration values from all sources. For each key, the value with the
/// highest precedence comes last.
#[derive(Default)]
struct ConfigBuilder {
    paths: Paths,
    file: Option<PathBuf>,
    values: BTreeMap<&'static str, Vec<(String, Origin)>>,
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl ConfigBuilder {
    fn add(&mut self, key: &Key, text: &str, origin: Origin) {
        self.values.entry(key.name).or_default().push((text.to_owned(), origin));
    }

    fn add_file(&mut self, path: &Path, required: bool) {
        self.file = Some(path.to_owned());
        self.add_read_result(path, read(path), required);
    }

    fn add_read_result(&mut self, path: &Path, result: std::io::Result<Vec<u8>>, required: bool) {
        let bytes = match result {
            Err(error) if error.kind() == ErrorKind::NotFound && !required => return,
            // Ignore a default configuration file that this user cannot read. It is private to root
            // because its directory may hold secrets, but other users must still be able to use the
            // CLI and to run their own agent.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && !required => {
                let warning = format!("{}: not readable by this user, ignored", path.display());
                return self.warnings.push(warning);
            }
            Err(error) => return self.errors.push(format!("{}: {error}", path.display())),
            Ok(bytes) => bytes,
        };
        let (diagnostics, more) = match yaml::text(bytes, BODY_BYTES) {
            Ok(text) => self.add_documents(&text, path).into_parts(),
            Err(diagnostic) => (vec![diagnostic], 0),
        };
        self.errors.extend(diagnostics.iter().map(|error| error.format_with_file(&path.display())));
        if more > 0 {
            self.errors.push(format!("{}: and {more} more", path.display()));
        }
    }

    fn add_documents(&mut self, text: &str, path: &Path) -> Diagnostics {
        let mut diagnostics = RefCell::new(Diagnostics::default());
        let documents = yaml::read(text, Bounds::FILE, diagnostics.get_mut());
        if let Some(second) = documents.get(1) {
            let message = "unexpected second YAML document; a config file must have only one";
            diagnostics.get_mut().add(second.line, String::new, message);
        }
        if let Some(node) = documents.first() {
            self.add_mapping(&Field::root(node, &diagnostics), &ROOT, path);
        }
        diagnostics.take()
    }

    fn add_mapping(&mut self, field: &Field<'_>, schema: &Schema, path: &Path) {
        let Some(members) = field.members(schema) else { return };
        for (name, value) in members.all().filter(|(name, _)| schema.keys.contains(name)) {
            let inner = [
                &API,
                &ENGINE_RECOVERY,
                &LOG,
                &SHUTDOWN,
                &IMAGES,
                &IMAGE_GC,
                &ALERTS,
                &CONTROLLER,
                &CLUSTER,
                &POLICY,
            ]
            .into_iter()
            .find(|inner| inner.path == name);
            if let Some(inner) = inner.filter(|_| schema.path.is_empty()) {
                self.add_mapping(&value, inner, path);
                continue;
            }
            let full = value.path();
            let Some(key) = KEYS.into_iter().find(|key| key.name == full) else { continue };
            let text = match key.name {
                engine_recovery::COMMAND_KEY | REBOOT_COMMAND_KEY if value.is_list() => {
                    engine_recovery::command_text(&value)
                }
                cluster::ROLES_KEY if value.is_list() => cluster::roles_text(&value),
                images::HELPERS_KEY if value.is_mapping() => images::helpers_text(&value),
                trust::KEY if value.is_mapping() => trust::text(&value),
                "gpus" if value.is_list() => policy::list_text(&value),
                name if name.starts_with(policy::LIST_KEY_PREFIX) && value.is_list() => {
                    policy::list_text(&value)
                }
                _ => value.text("a value").map(str::to_owned),
            };
            if let Some(text) = text {
                self.add(key, &text, Origin::File(path.to_owned(), value.line()));
            }
        }
    }

    fn add_environment(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, value) in variables.filter(|(name, _)| name.starts_with("BARGEE_")) {
            if let Some(key) = KEYS.into_iter().find(|key| key.variable == name) {
                self.add(key, &value, Origin::Environment(key.variable));
            } else if !keys::CLI_VARIABLES.contains(&name.as_str()) {
                let hint = did_you_mean(&name, KEYS.into_iter().map(|key| key.variable));
                self.warnings.push(format!("{name}: unknown variable, ignored{hint}"));
            }
        }
    }

    fn add_flags(&mut self, flags: &Flags) {
        // The flags must be listed in the same order as the configuration keys in `KEYS`, because
        // the two are zipped.
        let Flags { node, engine, engine_url, data_dir, manifests_dir, api_socket, .. } = flags;
        let Flags { workers, log_level, log_file, log_max_size, reconcile_every, .. } = flags;
        let values = [node, engine, engine_url, data_dir, manifests_dir, api_socket].into_iter();
        let values = values.chain([workers, log_level, log_file, log_max_size, reconcile_every]);
        for (key, value) in KEYS.into_iter().filter(|key| !key.flag.is_empty()).zip(values) {
            if let Some(value) = value {
                self.add(key, value, Origin::Flag(key.flag));
            }
        }
    }

    fn build(mut self, host_name: Option<String>) -> Result<(Config, Vec<String>), Vec<String>> {
        let paths = self.paths.clone();
        let (manifests_dir, api_socket) = (paths.manifests_dir(), paths.api_socket());
        let node = self.resolve("node", String::new(), values::node);
        let engine = self.resolve("engine", EngineSetting::Auto, values::engine);
        let sockets =
            self.resolve("engineUrl", engine.value.default_sockets(&paths), values::engine_urls);
        let data_dir = self.resolve("dataDir", paths.data_dir(), values::absolute_path);
        let policy = ShutdownPolicy::LeaveRunning;
        let (image_gc_high_percent, image_gc_low_percent) = self.image_gc_thresholds();
        let access = self.access(&data_dir.value);
        let mut config = Config {
            file: self.file.take().unwrap_or_else(|| paths.config_file()),
            paths,
            node,
            engine,
            engine_recovery: self.engine_recovery(&sockets.value),
            engine_sockets: sockets,
            manifests_dir: self.resolve("manifestsDir", manifests_dir, values::absolute_path),
            api_socket: self.resolve("api.socket", api_socket, values::socket),
            workers: self.resolve("workers", WORKERS, values::workers),
            log_level: self.resolve("log.level", LevelFilter::Info, values::log_level),
            log_file: self.resolve("log.file", None, values::log_file),
            log_max_bytes: self.resolve("log.maxSize", AGENT_LOG_BYTES, values::log_max_size),
            reconcile_every: self.resolve("log.reconcileEvery", 0, values::reconcile_every),
            memory: self.resolve("memory", None, values::budget),
            gpus: self.resolve("gpus", None, values::gpus),
            storage: self.resolve("storage", None, values::budget),
            shutdown_policy: self.resolve("shutdown.policy", policy, values::shutdown_policy),
            shutdown_per_container: self.resolve(
                "shutdown.perContainer",
                None,
                values::per_container,
            ),
            images: self.images(),
            image_gc_high_percent,
            image_gc_low_percent,
            telemetry: self.telemetry(),
            alerts: self.alerts(),
            local_api_port: self.resolve(LOCAL_API_PORT_KEY, Some(LOCAL_API_PORT), |text| {
                values::optional(text, values::local_api_port)
            }),
            reboot_command: self.resolve(REBOOT_COMMAND_KEY, Vec::new(), |text| {
                let command = engine_recovery::parse_command(text, r#"["systemctl", "reboot"]"#)?;
                if !command.is_empty() {
                    Feature::Iofog.require()?;
                }
                Ok(command)
            }),
            controller_remote_exec: self.resolve("controller.remoteExec", true, |text| {
                text.parse().map_err(|_| must_be("true or false", text))
            }),
            cluster: self.cluster(access.listen.value),
            policy: self.policy(),
            access,
            data_dir,
        };
        if config.node.origin == Origin::Default {
            config.node.value = self.default_node_name(host_name);
        }
        if self.errors.is_empty() { Ok((config, self.warnings)) } else { Err(self.errors) }
    }

    /// Returns the high and the low threshold of image garbage collection.
    fn image_gc_thresholds(&mut self) -> (Setting<u8>, Setting<u8>) {
        let (high_key, low_key) = ("imageGc.highThresholdPercent", "imageGc.lowThresholdPercent");
        let high = self.resolve(high_key, IMAGE_GC_HIGH_PERCENT, values::percent);
        let low = self.resolve(low_key, IMAGE_GC_LOW_PERCENT, values::percent);
        if low.value >= high.value {
            let origin = if low.origin == Origin::Default { &high.origin } else { &low.origin };
            self.errors.push(format!(
                "{origin}: {low_key} ({}) must be less than {high_key} ({})",
                low.value, high.value
            ));
        }
        (high, low)
    }

    /// Returns the value of the configuration key `key` from the source with the highest
    /// precedence. Overridden values are validated too, so that removing an override later does not
    /// reveal a surprise error.
    fn resolve<T>(
        &mut self,
        key: &str,
        default: T,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Setting<T> {
        let mut setting = Setting { value: default, origin: Origin::Default };
        for (text, origin) in self.values.remove(key).unwrap_or_default() {
            match parse(&text) {
                Ok(value) => setting = Setting { value, origin },
                Err(error) if matches!(origin, Origin::File(..)) => {
                    self.errors.push(format!("{origin}: {key}: {error}"));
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

/// Reads the config file, up to one byte more than its size limit, so that an oversized file can be
/// detected.
fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();

    File::open(path)?.take(BODY_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
