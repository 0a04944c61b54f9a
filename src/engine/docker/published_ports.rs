//! Finds the host ports that running containers publish, whether or not bargee manages them.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::Docker;
use super::transport::ApiRequest;
use crate::domain::runtime::{EngineResult, OwnerLabels};
use crate::domain::spec::{Port, Protocol};

/// One entry in the response of `GET /containers/json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    names: Option<Vec<String>>,
    labels: Option<BTreeMap<String, String>>,
    ports: Option<Vec<ListedPort>>,
}

#[derive(Deserialize)]
struct ListedPort {
    /// The host address. Podman leaves it out if the port is published on all addresses.
    #[serde(rename = "IP", default)]
    host_ip: String,
    #[serde(rename = "PublicPort")]
    host_port: Option<u16>,
    #[serde(rename = "Type", default)]
    protocol: String,
}

impl ListedPort {
    /// Returns the host's side of the port, or `None` if bargee does not support its protocol.
    fn host_side(&self) -> Option<Port> {
        let protocol = Protocol::parse(&self.protocol)?;
        let (host_ip, host_port) = (self.host_ip.parse().ok(), self.host_port);
        Some(Port { host_ip, host_port, container_port: 0, protocol })
    }
}

impl Docker {
    /// Returns the host ports of the running containers that have no bargee labels, each with the
    /// container's name.
    pub(in crate::engine) fn unmanaged_ports(&self) -> EngineResult<Vec<(Port, String)>> {
        let mut found = Vec::new();
        for Container { names, labels, ports } in self.running_containers()? {
            let owner = OwnerLabels::read(|name| labels.as_ref()?.get(name).map(String::as_str));
            if let (None, Some(name)) = (owner, names.iter().flatten().next()) {
                let ports = ports.iter().flatten().filter_map(ListedPort::host_side);
                found.extend(ports.map(|port| (port, name.trim_start_matches('/').to_owned())));
            }
        }
        Ok(found)
    }

    /// Returns the host port numbers of all running containers.
    pub(super) fn published_ports(&self) -> EngineResult<Vec<u16>> {
        let ports = self.running_containers()?.into_iter().filter_map(|listed| listed.ports);
        Ok(ports.flatten().filter_map(|port| port.host_port).collect())
    }

    fn running_containers(&self) -> EngineResult<Vec<Container>> {
        self.transport.get_json(&ApiRequest::get("list containers", "", "/containers/json"))
    }
}
