//! Creates, restores and removes the Docker and Podman networks that bargee manages.

use std::collections::BTreeSet;
use std::path::Path;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};

use super::transport::{ApiRequest, Transport};
use super::{create, url, wire};
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, NetworkNotFound, Transient};
use crate::domain::runtime::container::{NETWORK_PREFIX, label};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::os::containers_conf;
use crate::os::disk::is_read_only;

/// The maximum number of attempts to create a network. The engine scans the host's interfaces for a
/// free subnet, and fails if one disappears during the scan, which happens whenever a container
/// exits (Podman 4.3.1: `no such network interface`). Each attempt scans again.
const MAX_CREATE_ATTEMPTS: usize = 5;

/// A cache of the names of networks that are known to exist. The lock is held while a network is
/// created, so that concurrent workers create it only once.
#[derive(Debug, Default)]
pub(super) struct Networks(Mutex<BTreeSet<String>>);

impl Networks {
    /// Creates a network unless it is known to exist. Succeeds if the engine reports that it
    /// already exists.
    pub fn ensure(
        &self,
        transport: &Transport,
        name: &str,
        labels: impl Serialize,
    ) -> EngineResult<()> {
        let mut known = self.0.lock();
        if known.contains(name) {
            return Ok(());
        }
        create(transport, name, &create_body(name, labels))?;
        known.insert(name.to_owned());
        Ok(())
    }

    /// Clears the cache of networks that are known to exist, so that each network is checked with
    /// the engine on its next use.
    pub fn clear_cache(&self) {
        self.0.lock().clear();
    }

    /// Removes a network. Also succeeds if the network does not exist, or is in use and therefore
    /// kept.
    pub fn remove(&self, transport: &Transport, name: &str) -> EngineResult<()> {
        // Hold the network cache's lock during the removal, so that no other worker finds the
        // network in the cache meanwhile.
        let mut known = self.0.lock();
        known.remove(name);
        let request = ApiRequest::delete("remove network", name, url::network(name));
        let mut reply = transport.call(&request)?;
        if reply.status == 400 && remove_duplicates(transport, name)? {
            reply = transport.call(&request)?;
        }
        reply.check(&request, &[200, 204, 403, 404, 409], &[]).map(drop)
    }

    /// Restores every network of a Podman container after one of them was found missing. Podman
    /// refers to networks by name, so the container does not need to be reconnected. The network
    /// mode cannot identify the network, because Podman reports `bridge` for all of them.
    pub fn restore_all(
        &self,
        transport: &Transport,
        container: &wire::Container,
    ) -> EngineResult<()> {
        let mut names = container.network_settings.networks.keys();
        names.try_for_each(|name| self.restore(transport, name, container))
    }

    /// Recreates a container's network if bargee manages it. An external network is never created:
    /// if it is missing, this fails with a `Transient` error so that the start is retried.
    fn restore(
        &self,
        transport: &Transport,
        name: &str,
        container: &wire::Container,
    ) -> EngineResult<()> {
        if !name.starts_with(NETWORK_PREFIX) {
            return check_exists(transport, name);
        }
        self.0.lock().remove(name);
        let labels =
            container.config.as_ref().map(|config| create::shared_resource_labels(&config.labels));
        self.ensure(transport, name, labels.unwrap_or_default())
    }

    /// Restores the removed network of a stopped Docker container, and reconnects the container.
    /// Reconnecting is necessary because Docker refers to the network by its old ID.
    pub fn reconnect(
        &self,
        transport: &Transport,
        container: &wire::Container,
    ) -> EngineResult<()> {
        let name = &container.host_config.network_mode;
        self.restore(transport, name, container)?;
        let endpoint = container.network_settings.networks.get(name);
        let mut aliases = endpoint.map(|endpoint| endpoint.aliases.clone()).unwrap_or_default();
        // Do not pass the short container ID as a network alias, because Docker adds it itself.
        aliases.retain(|alias| !container.id.starts_with(alias.as_str()));
        let body = json!({"Container": container.id, "EndpointConfig": {"Aliases": aliases}});
        let target = format!("{}/connect", url::network(name));
        let request = ApiRequest::post("connect to network", name, target).json(body);
        transport.call(&request)?.check(&request, &[200], &[(404, NetworkNotFound)]).map(drop)
    }
}

/// Returns the body of a request that creates a network with the engine's default options.
pub(super) fn create_body(name: &str, labels: impl Serialize) -> Value {
    // Without `CheckDuplicate`, old Docker versions create a second network with the same name.
    json!({"Name": name, "CheckDuplicate": true, "Labels": labels})
}

/// Creates a network. Succeeds if the engine reports that it already exists.
pub(super) fn create(transport: &Transport, name: &str, body: &Value) -> EngineResult<()> {
    let request = ApiRequest::post("create network", name, "/networks/create").json(body.clone());
    let mut reply = transport.call(&request)?;
    for _ in 1..MAX_CREATE_ATTEMPTS {
        if reply.status != 500 {
            break;
        }
        reply = transport.call(&request)?;
    }
    reply.check(&request, &[201, 409], &[(400, InvalidSpec)])?;
    check_stored(transport, name)
}

/// Fails if Podman has the network `name` only in memory. Podman reports success if it cannot
/// create its directory for networks, and ports and names then stop working when it restarts.
fn check_stored(transport: &Transport, name: &str) -> EngineResult<()> {
    let directory = containers_conf::network_directory();
    // Without `/etc/containers`, Podman is not installed, or the agent is in a container.
    if !Path::new("/etc/containers").exists() || directory.exists() || !is_read_only(&directory) {
        return Ok(());
    }
    // Docker does not have this route, and a rootless Podman uses another directory.
    let request = ApiRequest::get("get engine data directory", "", "/libpod/info");
    let reply = transport.call(&request)?;
    if reply.status != 200 || reply.json::<Value>(&request)?["host"]["security"]["rootless"] == true
    {
        return Ok(());
    }
    // Otherwise the next attempt would find the network, and use it.
    transport.call(&ApiRequest::delete("remove network", name, url::network(name)))?;
    let text = format!(
        "Podman cannot store networks, because {} is read-only; {}",
        directory.display(),
        containers_conf::NETWORK_DIRECTORY_REMEDY
    );
    Err(EngineError::new(Transient, "create network", name, text))
}

/// Returns the error for a missing external network. The error is `Transient`, so that the
/// workload waits for the network.
pub(super) fn not_found(name: &str) -> EngineError {
    let text = "no such network; create it, or use another network in the manifest";
    EngineError::new(Transient, "inspect network", name, text)
}

/// Checks that an external network, which bargee does not create, exists. Fails with a `Transient`
/// error if it is missing or cannot be inspected.
pub(super) fn check_exists(transport: &Transport, name: &str) -> EngineResult<()> {
    if exists(transport, name)? { Ok(()) } else { Err(not_found(name)) }
}

pub(super) fn exists(transport: &Transport, name: &str) -> EngineResult<bool> {
    let request = ApiRequest::get("inspect network", name, url::network(name));
    Ok(transport.call(&request)?.check(&request, &[200, 404], &[])?.status == 200)
}

/// Removes duplicates of one of bargee's networks until one is left. Returns true if any was
/// removed.
///
/// The engine can create two networks with the same name for concurrent requests, such as one from
/// a killed agent and one from its successor. The name is then ambiguous, so starting a container
/// on it and removing it both fail. The engine never removes a network that is in use, so no
/// running container loses its network.
pub(super) fn remove_duplicates(transport: &Transport, name: &str) -> EngineResult<bool> {
    let filter = url::escape(&format!(r#"{{"name":["{name}"],"label":["{}"]}}"#, label::STORE));
    let request = ApiRequest::get("list networks", name, format!("/networks?filters={filter}"));
    let mut found: Vec<wire::Network> = transport.get_json(&request)?;
    // The engine's filter on network names also matches substrings, so keep only exact matches.
    found.retain(|network| network.name == name);
    let mut remaining = found.len();
    for network in &found {
        if remaining <= 1 {
            break;
        }
        let request = ApiRequest::delete("remove network", &network.id, url::network(&network.id));
        if matches!(transport.call(&request)?.status, 200 | 204 | 404) {
            remaining -= 1;
        }
    }
    Ok(remaining < found.len())
}
