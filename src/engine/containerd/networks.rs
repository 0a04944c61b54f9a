//! Provides networks and name resolution on containerd, where all pods join the one CNI network.
//!
//! A network only decides which names a container resolves. containerd gives each pod sandbox a
//! hosts file, which the adapter updates whenever a pod on one of the same networks comes or goes.
//! The sandboxes' annotations are the only stored state.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use parking_lot::Mutex;

use super::annotations::Annotations;
use super::client::Rpc;
use super::hosts_file::{self, Names, Pod};
use super::wire::cri;
use super::{Containerd, remove};
use crate::domain::ids::{StoreId, WorkloadKey};
use crate::domain::runtime::EngineErrorKind::Transient;
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::{EngineResult, OwnerLabels};

/// The directory of the pod sandboxes' files, relative to containerd's data directory.
const SANDBOXES_DIR: &str = "io.containerd.grpc.v1.cri/sandboxes";
/// The number of workloads whose address is remembered. Removed workloads count too.
const MAX_ADDRESSES: usize = 4096;

/// The adapter's in-memory state for name resolution.
#[derive(Debug, Default)]
pub(super) struct Networks {
    /// Held from listing the pods until their hosts files are written, so that an older list never
    /// overwrites a newer one.
    update_lock: Mutex<()>,
    /// The address of each workload's latest pod sandbox.
    addresses: Mutex<BTreeMap<WorkloadKey, PodAddress>>,
}

/// The address of a pod sandbox on the CNI network.
#[derive(Clone, Debug)]
pub(super) struct PodAddress {
    sandbox_id: String,
    pub ip: IpAddr,
    /// Set only once the sandbox has been stopped, because CNI does not check that a MAC address is
    /// free.
    pub mac: Option<String>,
}

impl Networks {
    /// Returns the address that the workload had last, as far as this process has seen.
    pub fn last_address(&self, workload: &WorkloadKey) -> Option<PodAddress> {
        self.addresses.lock().get(workload).cloned()
    }

    /// Remembers and returns the address of a workload's pod sandbox, if it has one.
    fn remember(
        &self,
        workload: &WorkloadKey,
        sandbox: &cri::PodSandboxStatus,
        mac: Option<String>,
    ) -> Option<IpAddr> {
        let ip = sandbox.network.as_ref()?.ip.parse().ok()?;
        let mut addresses = self.addresses.lock();
        if addresses.len() >= MAX_ADDRESSES {
            addresses.clear();
        }
        addresses.insert(workload.clone(), PodAddress { sandbox_id: sandbox.id.clone(), ip, mac });
        Some(ip)
    }
}

impl Containerd {
    /// Writes the hosts files of the pod sandbox `id` and its peers, before its container starts.
    /// Fails with a `Transient` error if the sandbox's own file cannot be written.
    pub(super) fn join_networks(
        &self,
        rpc: &Rpc,
        id: &str,
        container: &cri::ContainerStatus,
    ) -> EngineResult<()> {
        let Some((owner, names)) = identify(&container.labels, &container.annotations) else {
            return Ok(());
        };
        self.update_hosts_files(rpc, &owner.store, id, &names)
    }

    /// Stops the pod sandbox `id`, and removes its names from the hosts files of its peers. Call
    /// this before removing the sandbox, so that the update is repeated after a crash.
    pub(super) fn leave_networks(&self, id: &str) -> EngineResult<()> {
        // Name resolution must never prevent a removal.
        let sandbox = self.client.sandbox_status(id).ok().flatten().unwrap_or_default();
        let network = sandbox.network.as_ref().filter(|network| !network.ip.is_empty());
        let mac = network.and_then(|_| self.client.sandbox_mac(id));
        remove::stop_sandbox(&self.client, id)?;
        let Some((owner, names)) = identify(&sandbox.labels, &sandbox.annotations) else {
            return Ok(());
        };
        self.networks.remember(&owner.key, &sandbox, mac);
        let rpc = Rpc::write("remove the host names of", owner.container_name.as_str(), "");
        if let Err(error) = self.update_hosts_files(&rpc, &owner.store, id, &names) {
            log::warn!("{error}");
        }
        Ok(())
    }

    /// Updates the hosts file of the pod sandbox `id`, which has `names`, and those of its peers.
    fn update_hosts_files(
        &self,
        rpc: &Rpc,
        store: &StoreId,
        id: &str,
        names: &Names,
    ) -> EngineResult<()> {
        if names.networks.is_empty() && names.extra_hosts.is_empty() {
            return Ok(());
        }
        let settings = self.client.settings()?;
        let Some(root) = settings.visible_root() else {
            log::warn!("workload names do not resolve: containerd's data directory is not visible");
            return Ok(());
        };
        let Some(_lock) = self.networks.update_lock.try_lock_for(self.client.timeouts.read) else {
            return Err(rpc.error(Transient, "timed out waiting for another update of /etc/hosts"));
        };
        let pods = self.pods(store)?;
        let mut result = Ok(());
        for pod in pods.iter().filter(|pod| pod.id == id || pod.names.shares_network(names)) {
            let path = root.join(SANDBOXES_DIR).join(&pod.id).join("hosts");
            let entries = hosts_file::entries(pod, &pods, || host_address(pod.address));
            let Err(error) = entries.and_then(|text| hosts_file::write(&path, &text)) else {
                continue;
            };
            let message = format!("failed to update {}: {error}", path.display());
            if pod.id == id {
                result = Err(rpc.error(Transient, message));
            } else if error.kind() != io::ErrorKind::NotFound {
                // A container controls its own file, so this failure must not affect the others.
                log::warn!("{message}");
            }
        }
        result
    }

    /// Lists the ready pod sandboxes of the agent with this store ID, ordered by address.
    fn pods(&self, store: &StoreId) -> EngineResult<Vec<Pod>> {
        let mut pods = Vec::new();
        for cri::PodSandbox { id, state, labels, annotations, .. } in
            self.client.list_sandboxes(None)?
        {
            let Some((owner, names)) = identify(&labels, &annotations) else { continue };
            if state != cri::sandbox_state::READY || owner.store != *store {
                continue;
            }
            let address = match self.networks.last_address(&owner.key) {
                Some(known) if known.sandbox_id == id => Some(known.ip),
                _ if names.networks.is_empty() => None,
                _ => {
                    let status = self.client.sandbox_status(&id)?;
                    status.and_then(|status| self.networks.remember(&owner.key, &status, None))
                }
            };
            pods.push(Pod { id, names, address });
        }
        pods.sort_by_key(|pod| pod.address);
        Ok(pods)
    }
}

/// Returns the owner and the names of a container or sandbox, or `None` if it is not bargee's.
fn identify(
    labels: &BTreeMap<String, String>,
    annotations: &BTreeMap<String, String>,
) -> Option<(OwnerLabels, Names)> {
    let owner = OwnerLabels::read(|name| labels.get(name).map(String::as_str))?;
    // Older agents stored no names, and allowed only the application's network.
    let names = Annotations::decode(annotations).names.unwrap_or_else(|| {
        let WorkloadKey { application, name } = &owner.key;
        let aliases = vec![name.to_string(), format!("{name}.{application}")];
        let networks = [(app_network_name(&owner.store, application), aliases)].into();
        Names { networks, ..Names::default() }
    });
    Some((owner, names))
}

/// Returns the address under which the pod with the address `pod` reaches the host: the one that
/// the host uses to reach the pod. A pod without an address is on the host network.
fn host_address(pod: Option<IpAddr>) -> io::Result<IpAddr> {
    let Some(pod) = pod else { return Ok(Ipv4Addr::LOCALHOST.into()) };
    let socket = UdpSocket::bind(if pod.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    // Connecting a UDP socket only looks up the route, so the port does not matter.
    socket.connect((pod, 9))?;
    Ok(socket.local_addr()?.ip())
}
