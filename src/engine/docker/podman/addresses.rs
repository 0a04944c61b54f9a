//! Gives a workload the addresses that it had before, when one of its containers starts on Podman.
//!
//! Podman takes the next address of the subnet at every start, and a random MAC address. Programs
//! such as nginx resolve a name only once, and would keep calling the old address. Podman cannot
//! change a container's addresses, so the stopped container is disconnected and connected again.
//!
//! An address is not reserved while the workload is down. If another container has taken it, the
//! workload gets a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::domain::ids::ContainerId;
use crate::domain::protocol::AppNetwork;
use crate::domain::runtime::container::label;
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::StaticAddresses;
use crate::engine::docker::{Docker, convert, create, wire};
use crate::os::atomic_file;

/// The addresses that each workload's containers had last.
#[derive(Debug, Default)]
pub struct LastAddresses {
    /// The file that keeps the addresses across restarts of the agent, if any.
    file: Option<PathBuf>,
    table: Mutex<Table>,
}

#[derive(Serialize, Deserialize, Debug, Default)]
struct Table {
    /// The networks of each workload, by its UID.
    workloads: BTreeMap<String, Vec<AppNetwork>>,
    /// The workloads that had no container in the last container list.
    #[serde(skip)]
    unlisted: BTreeSet<String>,
}

impl LastAddresses {
    /// Reads the addresses from `file`. A missing or damaged file only means new addresses.
    pub fn load(file: PathBuf) -> Self {
        let table = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { file: Some(file), table: Mutex::new(table.unwrap_or_default()) }
    }

    /// Remembers the addresses of an inspected container, if it is running.
    pub(in crate::engine::docker) fn on_inspected(&self, container: &wire::Container) {
        let labels = container.config.as_ref().map(|config| &config.labels);
        let found = labels.and_then(|labels| assigned(labels, &container.network_settings));
        let Some((uid, networks)) = found else { return };
        let mut table = self.table.lock();
        table.unlisted.remove(&uid);
        if table.workloads.insert(uid, networks.clone()) != Some(networks) {
            self.save(&table);
        }
    }

    /// Adds the running containers of a list whose workloads are not known yet, and forgets the
    /// workloads that two lists in a row lack. One list may fall between two containers.
    pub(in crate::engine::docker) fn on_listed(&self, listed: &[wire::ListedContainer]) {
        let mut table = self.table.lock();
        let Table { workloads, unlisted } = &mut *table;
        let uids: BTreeSet<&String> =
            listed.iter().filter_map(|it| it.labels.get(label::UID)).collect();
        workloads.retain(|uid, _| uids.contains(uid) || !unlisted.contains(uid));
        *unlisted = workloads.keys().filter(|uid| !uids.contains(uid)).cloned().collect();
        let known = workloads.len();
        for (uid, networks) in
            listed.iter().filter_map(|it| assigned(&it.labels, &it.network_settings))
        {
            workloads.entry(uid).or_insert(networks);
        }
        if workloads.len() > known {
            self.save(&table);
        }
    }

    fn save(&self, table: &Table) {
        let Some(file) = &self.file else { return };
        let written =
            atomic_file::replace(file, 0o600, &mut |out| Ok(serde_json::to_writer(out, table)?));
        if let Err(error) = written {
            log::warn!("failed to save the workloads' addresses in {}: {error}", file.display());
        }
    }
}

/// Returns the UID of a container's workload, and the networks on which Podman has chosen the
/// container's addresses. Returns `None` if there are none, as for a stopped container.
fn assigned(
    labels: &BTreeMap<String, String>,
    settings: &wire::NetworkSettings,
) -> Option<(String, Vec<AppNetwork>)> {
    let networks = settings.networks.iter().filter(|(name, _)| !has_static_address(labels, name));
    let networks = networks.filter_map(|(name, endpoint)| {
        let addresses = StaticAddresses {
            ipv4: endpoint.ip_address.parse().ok(),
            ipv6: endpoint.ipv6_address.parse().ok(),
            mac: Some(endpoint.mac_address.clone()).filter(|mac| !mac.is_empty()),
        };
        let (name, aliases) = (name.clone(), endpoint.aliases.clone());
        let has_address = addresses.ipv4.is_some() || addresses.ipv6.is_some();
        has_address.then(|| AppNetwork { name, aliases, addresses, ..AppNetwork::default() })
    });
    let networks: Vec<AppNetwork> = networks.collect();
    Some((labels.get(label::UID)?.clone(), networks)).filter(|(_, networks)| !networks.is_empty())
}

/// Returns true if the manifest of the container with `labels` sets an address on `network`.
fn has_static_address(labels: &BTreeMap<String, String>, network: &str) -> bool {
    let listed = labels.get(label::NETWORKS).and_then(|text| serde_json::from_str(text).ok());
    let listed: Vec<AppNetwork> = listed.unwrap_or_default();
    listed.iter().any(|it| it.name == network && it.addresses != StaticAddresses::default())
}

/// Returns true if a start failed because an address is taken or is outside the network's subnets.
/// Podman has no error code for either.
fn is_address_refused(error: &EngineError) -> bool {
    let text = error.message.to_lowercase();
    text.contains("requested ip address") || text.contains("requested static ip")
}

impl Docker {
    /// Starts a container with its workload's last addresses, or with new ones if those are taken.
    pub(in crate::engine::docker) fn start_with_last_addresses(
        &self,
        id: &ContainerId,
    ) -> EngineResult<()> {
        let networks = self.networks_with_last_addresses(id)?;
        networks.iter().try_for_each(|network| self.reconnect(id, network))?;
        match self.start_container(id) {
            Err(error) if !networks.is_empty() && is_address_refused(&error) => {
                for network in networks {
                    let addresses = StaticAddresses::default();
                    self.reconnect(id, &AppNetwork { addresses, ..network })?;
                }
                self.start_container(id)
            }
            result => result,
        }
    }

    /// Returns the networks of a stopped container on which its workload has had addresses.
    fn networks_with_last_addresses(&self, id: &ContainerId) -> EngineResult<Vec<AppNetwork>> {
        if self.last_addresses.table.lock().workloads.is_empty() {
            return Ok(Vec::new());
        }
        let container = self.transport.inspect(id.as_str())?;
        let container = container.filter(|it| {
            let is_live = convert::parse_state(&it.state.status).is_live();
            it.host_config.network_mode == "bridge" && !is_live
        });
        let Some(container) = container else { return Ok(Vec::new()) };
        let labels = container.config.map(|config| config.labels).unwrap_or_default();
        let table = self.last_addresses.table.lock();
        let last = labels.get(label::UID).and_then(|uid| table.workloads.get(uid));
        let mut networks = last.cloned().unwrap_or_default();
        let connected = container.network_settings.networks;
        // If the agent died between a disconnect and its connect, Podman would start the container
        // without a network.
        if !connected.is_empty() {
            networks.retain(|it| {
                connected.contains_key(&it.name) && !has_static_address(&labels, &it.name)
            });
        }
        for network in &mut networks {
            if let Some(endpoint) = connected.get(&network.name) {
                network.aliases.clone_from(&endpoint.aliases);
            }
            // Podman adds the short container ID itself.
            network.aliases.retain(|alias| alias.len() != 12 || !id.as_str().starts_with(alias));
        }
        Ok(networks)
    }

    /// Connects a stopped container to `network` with new settings.
    fn reconnect(&self, id: &ContainerId, network: &AppNetwork) -> EngineResult<()> {
        let (name, mut body) = (network.name.as_str(), json!({"Container": id.as_str()}));
        let disconnected =
            self.post_to_network("disconnect from network", name, "disconnect", body.clone());
        if disconnected.as_ref().is_err_and(|error| error.kind.is_result_unknown()) {
            return disconnected;
        }
        body["EndpointConfig"] = create::endpoint(network);
        let connected = self.post_to_network("connect to network", name, "connect", body);
        if connected.is_err() && disconnected.is_err() && self.is_connected(id, name)? {
            // The network itself is missing, which the start repairs.
            return Ok(());
        }
        connected
    }

    fn is_connected(&self, id: &ContainerId, network: &str) -> EngineResult<bool> {
        let container = self.transport.inspect(id.as_str())?;
        Ok(container.is_some_and(|it| it.network_settings.networks.contains_key(network)))
    }
}
