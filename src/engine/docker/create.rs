//! Builds the body of Docker's container create request from a workload's spec. Performs no I/O.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::resources::Limits;
use super::wire::HostPort;
use super::{health, mounts, security};
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::{AppNetwork, NewContainer};
use crate::domain::runtime::container::{NamespaceOwner, label};
use crate::domain::spec::{
    HealthCheck, Ipc, LogSpec, Network, Port, Protocol, Spec, StaticAddresses, StopSpec,
};

/// Returns the body of `POST /containers/create`. Null fields are omitted when it is sent.
pub(super) fn request_body(new: &NewContainer, health_check: Option<&HealthCheck>) -> Value {
    #[rustfmt::skip]
    let Spec {
        image, entrypoint, command, working_dir, user, tty, stdin, runtime, ports, expose, mounts,
        network, stop: StopSpec { signal, grace }, resources, security_context, log,
        // The caller chooses the health check, which differs by engine.
        health_check: _,
        // The agent has resolved these into `new.env` and the mounts.
        env: _, env_files: _, dotenv_files: _, configs: _, catalog: _, compose: _,
        env_secrets: _, dotenv_secrets: _,
        node_env: _,
        // The agent has added the GPUs to the CDI devices.
        reservations: _,
        // The agent implements these itself.
        hooks: _,
        registry: _, pull: _, platform: _, restart: _, rerun: _, update: _, depends_on: _,
        cron: _,
        schedule: _,
    } = &new.manifest.spec;
    let env: Vec<_> = new.env.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let exposed = ports.iter().map(|port| (port.container_port, port.protocol));
    let exposed = exposed.chain(expose.iter().copied());
    let exposed_ports: Value = exposed.map(|port| (port_key(port), json!({}))).collect();
    let mut labels = new.labels.clone();
    if network.is_customized() {
        labels.insert(label::NETWORKS.to_owned(), json!(new.networks).to_string());
    }
    let mut host_config = json!(Limits::new(resources));
    host_config["PortBindings"] = json!(port_bindings(ports));
    mounts::add_to_host_config(&mut host_config, mounts, new);
    host_config["NetworkMode"] = network_mode(new, network).into();
    host_config["IpcMode"] = json!(ipc_mode(new, &security_context.ipc));
    // Disable the engine's restart policy, because bargee restarts containers itself.
    host_config["RestartPolicy"] = json!({"Name": "no"});
    host_config["LogConfig"] = log_config(log);
    host_config["Runtime"] = json!(runtime);
    for (name, value) in security::host_config_fields(security_context) {
        host_config[name] = value;
    }
    // Before API 1.44, Docker accepts only one network, and its MAC address in a separate field.
    let first_network = new.networks.first();
    json!({
        "Image": image,
        "Entrypoint": entrypoint,
        "Cmd": command,
        "Env": env,
        "WorkingDir": working_dir,
        "User": user,
        "Tty": tty.then_some(true),
        "OpenStdin": stdin.then_some(true),
        "Hostname": security_context.hostname,
        "Domainname": security_context.domainname,
        "MacAddress": first_network.and_then(|network| network.addresses.mac.as_ref()),
        "Labels": labels,
        "ExposedPorts": exposed_ports,
        "StopSignal": signal,
        // `StopTimeout` is the container's grace period in seconds, which applies when the engine
        // itself shuts down.
        "StopTimeout": grace.0.div_ceil(1_000),
        "Healthcheck": health_check.map(health::request_field),
        "HostConfig": host_config,
        "NetworkingConfig": {"EndpointsConfig": endpoints(first_network)},
    })
}

/// Returns the mode with which `new` joins a namespace of the workload `owner`.
fn container_mode(new: &NewContainer, owner: Option<&DnsLabel>) -> Option<String> {
    let owners = NamespaceOwner::from_label(new.labels.get(label::NAMESPACE_OWNERS)?);
    let found = owners.iter().find(|it| Some(&it.name) == owner)?;
    Some(format!("container:{}", found.container.as_str()))
}

fn ipc_mode(new: &NewContainer, ipc: &Ipc) -> Option<String> {
    match ipc {
        Ipc::Private => None,
        Ipc::Shareable | Ipc::Host => Some(ipc.to_string()),
        Ipc::Workload(owner) => container_mode(new, Some(owner)),
    }
}

fn network_mode(new: &NewContainer, network: &Network) -> String {
    match (new.networks.first(), container_mode(new, network.owner()), network) {
        (Some(network), ..) => network.name.clone(),
        (None, Some(mode), _) => mode,
        (None, None, Network::None | Network::Workload(_)) => "none".to_owned(),
        (None, None, _) => "host".to_owned(),
    }
}

/// Returns Docker's `NetworkingConfig.EndpointsConfig`.
pub(super) fn endpoints<'a>(networks: impl IntoIterator<Item = &'a AppNetwork>) -> Value {
    networks.into_iter().map(|network| (network.name.as_str(), endpoint(network))).collect()
}

/// Returns a container's settings on one network, for a create or connect request.
pub(super) fn endpoint(network: &AppNetwork) -> Value {
    let StaticAddresses { ipv4, ipv6, mac } = &network.addresses;
    let addresses = json!({"IPv4Address": ipv4, "IPv6Address": ipv6});
    let addresses = (ipv4.is_some() || ipv6.is_some()).then_some(addresses);
    json!({"Aliases": network.aliases, "IPAMConfig": addresses, "MacAddress": mac})
}

fn port_key((number, protocol): (u16, Protocol)) -> String {
    format!("{number}/{}", protocol.as_str())
}

/// Returns Docker's `HostConfig.PortBindings`.
pub(super) fn port_bindings(ports: &[Port]) -> BTreeMap<String, Vec<HostPort>> {
    let mut bindings: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &Port { host_ip, host_port, container_port, protocol } in ports {
        let host = HostPort {
            host_ip: host_ip.map(|ip| ip.to_string()).unwrap_or_default(),
            host_port: host_port.map(|number| number.to_string()).unwrap_or_default(),
        };
        bindings.entry(port_key((container_port, protocol))).or_default().push(host);
    }
    bindings
}

/// Returns the subset of a container's labels that also applies to shared resources, namely its
/// volumes and network.
pub(super) fn shared_resource_labels(labels: &BTreeMap<String, String>) -> BTreeMap<&str, &str> {
    let shared = [label::STORE, label::APPLICATION, label::NODE];
    shared.into_iter().filter_map(|name| Some((name, labels.get(name)?.as_str()))).collect()
}

fn log_config(LogSpec { driver, max_size_bytes, max_files, options }: &LogSpec) -> Value {
    let driver = if driver.is_empty() { "json-file" } else { driver.as_str() };
    let mut config = BTreeMap::new();
    // Log drivers other than `json-file` and `local` store nothing on the device and reject
    // `max-size` and `max-file`.
    if matches!(driver, "json-file" | "local") {
        config.insert("max-size", max_size_bytes.to_string());
        config.insert("max-file", max_files.to_string());
    }
    if driver == "local" && *max_files == 1 {
        // Docker's `local` log driver compresses rotated files by default, and fails to start if
        // `max-file` allows none.
        config.insert("compress", "false".to_owned());
    }
    config.extend(options.iter().map(|(name, value)| (name.as_str(), value.clone())));
    json!({"Type": driver, "Config": config})
}
