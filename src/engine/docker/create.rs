//! Builds the body of Docker's container create request from a workload's spec. Performs no I/O.

use std::collections::BTreeMap;

use serde::Serialize;

use super::health::Healthcheck;
use super::resources::Limits;
use super::security::SecurityFields;
use super::wire::HostPort;
use crate::domain::protocol::operation::{AppNetwork, NewContainer};
use crate::domain::runtime::container::label;
use crate::domain::spec::health_check::HealthCheck;
use crate::domain::spec::workload::{LogSpec, Mount, MountSource, Network, Port, Spec};

/// Body of `POST /containers/create`.
#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CreateRequest<'a> {
    image: &'a str,
    entrypoint: Option<&'a [String]>,
    cmd: Option<&'a [String]>,
    env: Vec<String>,
    working_dir: Option<&'a str>,
    user: Option<&'a str>,
    hostname: Option<&'a str>,
    labels: &'a BTreeMap<String, String>,
    exposed_ports: BTreeMap<String, Empty>,
    stop_signal: Option<&'a str>,
    /// The grace period in seconds that the engine gives the container when the engine itself shuts
    /// down.
    stop_timeout: u64,
    healthcheck: Option<Healthcheck<'a>>,
    host_config: HostConfig<'a>,
    networking_config: NetworkingConfig<'a>,
}

#[derive(Serialize, Debug)]
struct Empty {}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct HostConfig<'a> {
    port_bindings: BTreeMap<String, Vec<HostPort>>,
    mounts: Vec<WireMount<'a>>,
    network_mode: &'a str,
    restart_policy: RestartPolicy,
    #[serde(flatten)]
    limits: Limits<'a>,
    #[serde(flatten)]
    security: SecurityFields<'a>,
    log_config: LogConfig<'a>,
}

/// Docker's restart policy. It is always `no`, because bargee restarts containers itself.
#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct RestartPolicy {
    name: &'static str,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct LogConfig<'a> {
    #[serde(rename = "Type")]
    driver: &'a str,
    config: BTreeMap<&'static str, String>,
}

/// An entry of Docker's `HostConfig.Mounts`. This form fails if a bind source is missing, whereas
/// the older `Binds` form creates the source.
#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct WireMount<'a> {
    #[serde(rename = "Type")]
    kind: &'static str,
    source: String,
    target: &'a str,
    read_only: bool,
    volume_options: Option<VolumeOptions<'a>>,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct VolumeOptions<'a> {
    labels: BTreeMap<&'static str, &'a str>,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct NetworkingConfig<'a> {
    endpoints_config: BTreeMap<&'a str, Endpoint<'a>>,
}

/// The requested settings for a container's attachment to a network.
#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Endpoint<'a> {
    pub aliases: &'a [String],
}

impl<'a> CreateRequest<'a> {
    /// Builds the create request body for the container `new`.
    pub fn new(new: &'a NewContainer) -> Self {
        let spec = &new.manifest.spec;
        Self {
            image: &spec.image,
            entrypoint: spec.entrypoint.as_deref(),
            cmd: spec.command.as_deref(),
            env: new.env.iter().map(|(name, value)| format!("{name}={value}")).collect(),
            working_dir: spec.working_dir.as_deref(),
            user: spec.user.as_deref(),
            hostname: spec.security_context.hostname.as_deref(),
            labels: &new.labels,
            exposed_ports: spec.ports.iter().map(|port| (port_key(port), Empty {})).collect(),
            stop_signal: spec.stop.signal.as_deref(),
            stop_timeout: spec.stop.grace.0.div_ceil(1_000),
            healthcheck: spec.health_check.as_ref().map(Healthcheck::new),
            host_config: host_config(new, spec),
            networking_config: networking_config(new.network.as_ref()),
        }
    }

    /// Replaces the request's health check with `check`. Does nothing if the manifest has no health
    /// check.
    pub fn with_health_check(self, check: &'a HealthCheck) -> Self {
        let healthcheck = self.healthcheck.map(|_| Healthcheck::new(check));
        Self { healthcheck, ..self }
    }
}

fn host_config<'a>(new: &'a NewContainer, spec: &'a Spec) -> HostConfig<'a> {
    HostConfig {
        port_bindings: port_bindings(&spec.ports),
        mounts: spec.mounts.iter().map(|mount| wire_mount(new, mount)).collect(),
        network_mode: network_mode(new, spec),
        restart_policy: RestartPolicy { name: "no" },
        limits: Limits::new(&spec.resources),
        security: SecurityFields::new(&spec.security_context),
        log_config: log_config(&spec.log),
    }
}

fn network_mode<'a>(new: &'a NewContainer, spec: &Spec) -> &'a str {
    match (&new.network, &spec.network) {
        (Some(network), _) => &network.name,
        (None, Network::None) => "none",
        (None, _) => "host",
    }
}

fn networking_config(network: Option<&AppNetwork>) -> NetworkingConfig<'_> {
    let endpoints = network
        .iter()
        .map(|AppNetwork { name, aliases, .. }| (name.as_str(), Endpoint { aliases }));
    NetworkingConfig { endpoints_config: endpoints.collect() }
}

fn port_key(port: &Port) -> String {
    format!("{}/{}", port.container_port, port.protocol.as_str())
}

fn port_bindings(ports: &[Port]) -> BTreeMap<String, Vec<HostPort>> {
    let mut bindings: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for port in ports {
        let host = HostPort {
            host_ip: port.host_ip.map(|ip| ip.to_string()).unwrap_or_default(),
            host_port: port.host_port.map(|number| number.to_string()).unwrap_or_default(),
        };
        bindings.entry(port_key(port)).or_default().push(host);
    }
    bindings
}

fn wire_mount<'a>(new: &'a NewContainer, mount: &'a Mount) -> WireMount<'a> {
    let (kind, source, volume_options) = match &mount.source {
        MountSource::Host { path, .. } => ("bind", path.clone(), None),
        MountSource::Volume(name) => {
            let labels = shared_resource_labels(&new.labels);
            ("volume", format!("{}{name}", new.volume_prefix), Some(VolumeOptions { labels }))
        }
    };
    let Mount { target, read_only, .. } = mount;
    WireMount { kind, source, target, read_only: *read_only, volume_options }
}

/// Returns the subset of a container's labels that also applies to shared resources, namely its
/// volumes and network.
pub(super) fn shared_resource_labels(
    labels: &BTreeMap<String, String>,
) -> BTreeMap<&'static str, &str> {
    [label::STORE, label::APPLICATION, label::NODE]
        .into_iter()
        .filter_map(|name| Some((name, labels.get(name)?.as_str())))
        .collect()
}

fn log_config(log: &LogSpec) -> LogConfig<'_> {
    let driver = if log.driver.is_empty() { "json-file" } else { &log.driver };
    let mut config = BTreeMap::new();
    // Other log drivers store nothing on the device and reject these options.
    if matches!(driver, "json-file" | "local") {
        config.insert("max-size", log.max_size_bytes.to_string());
        config.insert("max-file", log.max_files.to_string());
    }
    if driver == "local" && log.max_files == 1 {
        // The `local` driver compresses rotated files by default, and fails to start if there can
        // be none.
        config.insert("compress", "false".to_owned());
    }
    LogConfig { driver, config }
}
