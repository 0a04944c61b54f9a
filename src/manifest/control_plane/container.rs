//! Builds the container of the ioFog Controller from the settings of a `ControlPlane` manifest.

use std::net::IpAddr;

use super::fields::{DATABASE_VOLUME, TLS_FILES};
use crate::domain::ids::WorkloadKey;
use crate::domain::spec::{
    Check, HealthCheck, Mount, MountSource, OnUnhealthy, Port, Protocol, Spec, StringMap, Test,
};
use crate::domain::time::Millis;

const API_PORT: u16 = 51_121;
const CONSOLE_PORT: u16 = 8_008;
const CONSOLE_HOST_PORT: u16 = 80;
const LOG_VOLUME: &str = "iofog-controller-log";
/// The directory in the container to which the ioFog Controller writes its log files.
pub const LOG_PATH: &str = "/var/log/iofog-controller";
/// The directory in the container at which `spec.tls.path` is mounted.
pub const TLS_PATH: &str = "/etc/iofog/controller-cert";
/// The directory in which the images of Controller 3.8 and later keep their SQLite database.
const DATABASE_PATH: &str =
    "/home/runner/.npm-global/lib/node_modules/controller/src/data/sqlite_files";

/// The shell script of the ioFog Controller's health check. `$1` is the status URL and `$2` the
/// database directory. The check fails if that directory is empty: the Controller then keeps its
/// database outside the volume, where an update would lose it.
const PROBE: &str = r#"curl -fsSk --noproxy '*' -o /dev/null "$1" || exit 1
[ "${DB_PROVIDER:-sqlite}" != sqlite ] || [ -n "$(ls -A "$2")" ] || {
  echo "the Controller's database is not on its volume; set spec.controller.databasePath"; exit 1
}"#;
const PROBE_INTERVAL: Millis = Millis(10_000);
const PROBE_RETRIES: u32 = 6;
/// How long the Controller may take to start. Rolling back an update does not undo its database
/// migrations, so a slow start must not count as a failure.
const START_PERIOD: Millis = Millis(10 * 60_000);

/// The host address, or `None` for all addresses, and the host port of a published port.
pub type HostPort = (Option<IpAddr>, u16);

/// The decoded `spec` of a `ControlPlane` manifest.
pub struct Settings {
    /// The image, how to pull it, and the environment variables that the manifest sets.
    pub spec: Spec,
    pub database_path: Option<String>,
    pub api_host_port: Option<HostPort>,
    pub console_host_port: Option<HostPort>,
    /// The host directory that contains the TLS certificate and key.
    pub tls_path: Option<String>,
}

/// Returns the spec of the workload that runs the ioFog Controller. Its first port is for the API,
/// and its second for the web console.
pub fn build(key: &WorkloadKey, settings: Settings) -> Spec {
    let Settings { mut spec, database_path, api_host_port, console_host_port, tls_path } = settings;
    let api = port(&spec.env, "API_PORT", API_PORT, api_host_port.unwrap_or((None, API_PORT)));
    let console_host_port = console_host_port.unwrap_or((None, CONSOLE_HOST_PORT));
    let console = port(&spec.env, "CONSOLE_PORT", CONSOLE_PORT, console_host_port);

    let has_tls = tls_path.is_some() || spec.env.contains_key("TLS_BASE64_CERT");
    let mut variables = vec![
        ("CONTROL_PLANE", "Remote".to_owned()),
        ("CONTROLLER_NAME", key.name.to_string()),
        ("CONTROLLER_NAMESPACE", key.application.to_string()),
    ];
    if has_tls {
        variables.push(("SERVER_DEV_MODE", "false".to_owned()));
    }
    let database_path = database_path.unwrap_or_else(|| DATABASE_PATH.to_owned());
    spec.mounts = vec![volume(DATABASE_VOLUME, &database_path), volume(LOG_VOLUME, LOG_PATH)];
    if let Some(path) = tls_path {
        let source = MountSource::Host { path, mounted: false };
        spec.mounts.push(Mount {
            source,
            target: TLS_PATH.to_owned(),
            read_only: true,
            options: Default::default(),
        });
        variables
            .extend(TLS_FILES.iter().map(|(name, file)| (*name, format!("{TLS_PATH}/{file}"))));
    }
    spec.env.extend(variables.into_iter().map(|(name, value)| (name.to_owned(), value)));

    let scheme = if has_tls { "https" } else { "http" };
    let url = format!("{scheme}://127.0.0.1:{}/api/v3/status", api.container_port);
    let command = ["/bin/sh", "-c", PROBE, "probe", &url, &database_path];
    spec.health_check = Some(HealthCheck::On(Check {
        test: Test::Exec(command.map(str::to_owned).to_vec()),
        interval: PROBE_INTERVAL,
        timeout: PROBE_INTERVAL,
        start_period: START_PERIOD,
        start_interval: None,
        retries: PROBE_RETRIES,
        on_unhealthy: OnUnhealthy::Report,
    }));
    spec.ports = vec![api, console];
    spec.security_context_mut().cap_add = vec!["NET_RAW".to_owned()];
    spec
}

/// Returns a port mapping from `host` to the container port in the environment variable `variable`,
/// or to the port `default` if that variable is not set.
fn port(env: &StringMap, variable: &str, default: u16, host: HostPort) -> Port {
    let container_port = env.get(variable).and_then(|text| text.parse().ok()).unwrap_or(default);
    Port { host_ip: host.0, host_port: Some(host.1), container_port, protocol: Protocol::Tcp }
}

fn volume(name: &str, target: &str) -> Mount {
    let source = MountSource::Volume(name.to_owned());
    Mount::new(source, target)
}
