//! Creates the networks of `spec.networks` on Docker and Podman, and connects containers to them.
//!
//! Docker before API 1.44 accepts only one network in a create request. The container therefore
//! gets a label that lists all its networks, and is connected to the missing ones before every
//! start. If the agent crashes partway through, the next start makes the remaining connections.
//!
//! A network cannot be modified, so one whose options have changed is removed and created again.
//! That also happens before the start, when an update has already stopped the old container.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::transport::ApiRequest;
use super::version::ApiVersion;
use super::{Docker, convert, create, networks, url, wire};
use crate::domain::ids::ContainerId;
use crate::domain::protocol::{AppNetwork, NewContainer};
use crate::domain::runtime::EngineErrorKind::{ContainerNotFound, InvalidSpec, Transient};
use crate::domain::runtime::container::label;
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::network::HOST_GATEWAY;
use crate::domain::spec::network::Subnet;
use crate::domain::spec::{HostAddress, Network, NetworkOptions, Spec};

/// The oldest version of Podman's native API for which current Podman releases still serve the
/// network endpoints.
const PODMAN_NETWORK_API: ApiVersion = ApiVersion::new(4, 0);

/// A guard that prevents the agent from recreating a container's networks. Hold it until the
/// container has started.
#[derive(Debug, Default)]
pub struct NetworkLease {
    _container: Option<Arc<str>>,
}

/// The IDs of the containers for which a [`NetworkLease`] exists. The lock is held while a network
/// of `spec.networks` is created, removed or connected to.
#[derive(Debug, Default)]
pub(super) struct Leases(Mutex<Vec<Weak<str>>>);

/// Describes the container that needs a network, for deciding whether an outdated network can be
/// recreated now.
#[derive(Clone, Copy)]
struct Requester<'a> {
    /// All networks that the container joins.
    networks: &'a [AppNetwork],
    /// The UID of the container's workload while the container is being created, or `None` while it
    /// is being started. During creation, the workload's old container may still use the network
    /// without causing an error, because it is stopped before the new one starts.
    updated_workload: Option<&'a String>,
    leases: &'a [Weak<str>],
}

impl Docker {
    /// Checks that the external networks of `spec` exist.
    pub(in crate::engine) fn check_creatable(&self, spec: &Spec) -> EngineResult<()> {
        let check = |name: &str| networks::check_exists(&self.transport, name);
        if let Network::Named(name) = &spec.network {
            return check(name);
        }
        let external = spec.network.attachments().filter(|(_, attachment)| attachment.external);
        external.filter_map(|(key, attachment)| attachment.fixed_name(key)).try_for_each(check)
    }

    /// Creates the missing networks of a container that is about to be created.
    pub(super) fn ensure_networks(&self, new: &NewContainer) -> EngineResult<()> {
        if !new.manifest.spec.network.is_customized() {
            return new.networks.iter().try_for_each(|network| match &network.labels {
                Some(labels) => self.networks.ensure(&self.transport, &network.name, labels),
                None => networks::check_exists(&self.transport, &network.name),
            });
        }
        let leases = self.leases.0.lock();
        let updated_workload = new.labels.get(label::UID);
        let requester = Requester { networks: &new.networks, updated_workload, leases: &leases };
        new.networks.iter().try_for_each(|network| self.provide(network, requester).map(drop))
    }

    pub(in crate::engine) fn attach_networks(
        &self,
        id: &ContainerId,
    ) -> EngineResult<NetworkLease> {
        let inspect = || {
            let missing = "no such container";
            let error =
                EngineError::new(ContainerNotFound, "start container", id.as_str(), missing);
            self.transport.inspect(id.as_str())?.ok_or(error)
        };
        let Some(networks) = listed_networks(&inspect()?) else {
            return Ok(NetworkLease::default());
        };
        let mut leases = self.leases.0.lock();
        leases.retain(|lease| lease.strong_count() > 0);
        let requester = Requester { networks: &networks, updated_workload: None, leases: &leases };
        let provided = networks.iter().map(|network| self.provide(network, requester));
        let provided: Vec<wire::Network> = provided.collect::<EngineResult<_>>()?;
        // Inspect again, because recreating a network on Podman disconnects its containers.
        let endpoints = inspect()?.network_settings.networks;
        for (network, found) in networks.iter().zip(provided) {
            // Once a container has run, Docker refers to its networks by ID. Podman uses names.
            let is_connected = endpoints.get(&network.name).is_some_and(|endpoint| {
                self.is_podman() || ["", found.id.as_str()].contains(&endpoint.network_id.as_str())
            });
            if !is_connected {
                let endpoint = create::endpoint(network);
                let body = json!({"Container": id.as_str(), "EndpointConfig": endpoint});
                self.post_to_network("connect to network", &network.name, "connect", body)?;
            }
        }
        let lease: Arc<str> = id.as_str().into();
        leases.push(Arc::downgrade(&lease));
        Ok(NetworkLease { _container: Some(lease) })
    }

    /// Returns the engine's description of `network`, after creating or recreating it if necessary.
    fn provide(&self, network: &AppNetwork, requester: Requester) -> EngineResult<wire::Network> {
        let name = network.name.as_str();
        if let Some(found) = self.find_network(name)?
            && !(is_outdated(&found, network) && self.remove_outdated(name, requester)?)
        {
            return Ok(found);
        }
        if let Some(labels) = &network.labels {
            let body = create_body(network, labels);
            match networks::create(&self.transport, name, &body) {
                Err(error) if !error.kind.is_result_unknown() => {
                    // Creation may have failed because an unused network from before an update has
                    // the same subnet. Remove unused networks and retry.
                    let store = labels.get(label::STORE).map_or("", String::as_str);
                    self.remove_unused(store, requester.networks)?;
                    networks::create(&self.transport, name, &body)?;
                }
                other => other?,
            }
        }
        self.find_network(name)?.ok_or_else(|| networks::not_found(name))
    }

    /// Removes a network whose options have changed, so that it can be recreated. Returns false
    /// without removing it if only the old container of the workload being updated still uses it.
    /// Fails if another container uses it.
    fn remove_outdated(&self, name: &str, requester: Requester) -> EngineResult<bool> {
        let users = self.containers_on(name)?;
        let is_leased =
            |id: &str| requester.leases.iter().any(|it| it.upgrade().as_deref() == Some(id));
        // A stopped container also blocks the removal if it has no `bargee.networks` label, because
        // the agent could not reconnect it to the recreated network.
        let mut blockers = users.iter().filter(|user| {
            convert::parse_state(&user.state).is_live()
                || is_leased(&user.id)
                || !user.labels.contains_key(label::NETWORKS)
        });
        if blockers.clone().next().is_some() {
            let is_own = |uid| requester.updated_workload == Some(uid);
            let other = blockers.find(|user| !user.labels.get(label::UID).is_some_and(is_own));
            let Some(other) = other else { return Ok(false) };
            let container = other.names.first().map_or("", |name| name.trim_start_matches('/'));
            let message = format!(
                "the network exists with other options, and container {container} still uses it; \
                 remove the workloads on the network, then deploy them again"
            );
            return Err(EngineError::new(Transient, "recreate network", name, message));
        }
        // Podman refuses to remove a network that a stopped container refers to.
        for user in users.iter().filter(|_| self.is_podman()) {
            let body = json!({"Container": user.id});
            self.post_to_network("disconnect from network", name, "disconnect", body)?;
        }
        let request = ApiRequest::delete("recreate network", name, url::network(name));
        self.transport.call(&request)?.check(&request, &[200, 204, 404], &[]).map(|_| true)
    }

    pub(in crate::engine) fn prune_networks(&self, store: &str) -> EngineResult<()> {
        let _leases = self.leases.0.lock();
        self.remove_unused(store, &[])
    }

    /// Removes the unused networks that this agent (identified by its `store` ID) created for
    /// `spec.networks`, except those in `keep`.
    fn remove_unused(&self, store: &str, keep: &[AppNetwork]) -> EngineResult<()> {
        let filter =
            url::escape(&json!({"label": [format!("{}={store}", label::STORE)]}).to_string());
        let path = if self.is_podman() { "/libpod/networks/json" } else { "/networks" };
        let request = self.network_query("list networks", "", format!("{path}?filters={filter}"));
        let listed: Option<Vec<wire::Network>> = self.transport.get_json(&request)?;
        for network in listed.into_iter().flatten() {
            if network.labels.get(label::STORE).is_some_and(|owner| owner == store)
                && network.labels.contains_key(label::NETWORK_OPTIONS)
                && keep.iter().all(|kept| kept.name != network.name)
                && self.containers_on(&network.name)?.is_empty()
            {
                self.networks.remove(&self.transport, &network.name)?;
            }
        }
        Ok(())
    }

    /// Replaces `host-gateway` in the body of a create request with the host's address on the
    /// container's first bridge network, because Podman 4 does not know that keyword.
    pub(super) fn resolve_host_gateway(
        &self,
        new: &NewContainer,
        body: &mut Value,
    ) -> EngineResult<()> {
        let security = &new.manifest.spec.security_context;
        if !security.host_entries().any(|(_, address)| address == HostAddress::Gateway) {
            return Ok(());
        }
        let mut gateway = (new.manifest.spec.network == Network::Host).then(|| "127.0.0.1".into());
        for network in &new.networks {
            let found = self.find_network(&network.name)?;
            let found = found.filter(|it| it.driver == "bridge" && !is_outdated(it, network));
            let mut gateways = found.into_iter().flat_map(|it| it.subnets).map(|it| it.gateway);
            gateway = gateway.or_else(|| gateways.find(|address| !address.is_empty()));
        }
        let gateway: String = gateway.ok_or_else(|| {
            let message = format!(
                "on Podman, {HOST_GATEWAY} requires the host network, or a bridge network whose \
                 options this update does not change"
            );
            EngineError::new(InvalidSpec, "create container", new.name.as_str(), message)
        })?;
        let entries = security.host_entries().map(|(name, address)| match address {
            HostAddress::Ip(address) => format!("{name}:{address}"),
            HostAddress::Gateway => format!("{name}:{gateway}"),
        });
        body["HostConfig"]["ExtraHosts"] = entries.collect();
        Ok(())
    }

    fn find_network(&self, name: &str) -> EngineResult<Option<wire::Network>> {
        let path = url::network(name);
        let path = if self.is_podman() { format!("/libpod{path}/json") } else { path };
        let request = self.network_query("inspect network", name, path);
        let mut reply = self.transport.call(&request)?;
        if reply.status == 400 && networks::remove_duplicates(&self.transport, name)? {
            reply = self.transport.call(&request)?;
        }
        // Compare the names, because the engine also matches `name` as a prefix of a network ID.
        Ok(reply.json_if_found::<wire::Network>(&request)?.filter(|found| found.name == name))
    }

    /// Returns a request that lists or inspects networks. On Podman, `path` must belong to the
    /// native API, because the Docker-compatible API inspects every container and fails if one is
    /// removed during the request.
    fn network_query<'a>(&self, call: &'static str, name: &'a str, path: String) -> ApiRequest<'a> {
        let min_version = self.is_podman().then_some(PODMAN_NETWORK_API);
        ApiRequest { min_version, ..ApiRequest::get(call, name, path) }
    }

    /// Returns all containers that refer to a network, including stopped ones.
    fn containers_on(&self, name: &str) -> EngineResult<Vec<wire::ListedContainer>> {
        let filter = url::escape(&json!({"network": [name]}).to_string());
        let target = format!("/containers/json?all=1&filters={filter}");
        self.transport.get_json(&ApiRequest::get("list the containers on network", name, target))
    }

    pub(super) fn post_to_network(
        &self,
        call: &'static str,
        name: &str,
        action: &str,
        body: Value,
    ) -> EngineResult<()> {
        let target = format!("{}/{action}", url::network(name));
        let request = ApiRequest::post(call, name, target).json(body);
        self.transport.call(&request)?.check(&request, &[200], &[]).map(drop)
    }
}

/// Returns the networks that a container's label lists, or `None` if it has no such label.
pub(super) fn listed_networks(container: &wire::Container) -> Option<Vec<AppNetwork>> {
    serde_json::from_str(container.config.as_ref()?.labels.get(label::NETWORKS)?).ok()
}

/// Returns true if this agent created the existing network `found`, and its options differ from
/// those of `wanted`.
fn is_outdated(found: &wire::Network, wanted: &AppNetwork) -> bool {
    let (Some(labels), Some(options)) = (&wanted.labels, &wanted.options) else { return false };
    let actual = found.labels.get(label::NETWORK_OPTIONS);
    let actual: Option<NetworkOptions> = actual.and_then(|text| serde_json::from_str(text).ok());
    found.labels.get(label::STORE) == labels.get(label::STORE) && actual.as_ref() != Some(options)
}

/// Returns the body of `POST /networks/create`.
fn create_body(network: &AppNetwork, labels: &BTreeMap<String, String>) -> Value {
    let mut body = networks::create_body(&network.name, labels);
    let Some(options) = &network.options else { return body };
    let NetworkOptions { driver, driver_options, internal, ipv6, subnets } = options;
    let ipam_config = subnets.iter().map(|Subnet { subnet, gateway, ip_range }| {
        let range = ip_range.map(|range| range.to_string());
        json!({"Subnet": subnet.to_string(), "Gateway": gateway, "IPRange": range})
    });
    body["Labels"][label::NETWORK_OPTIONS] = json!(options).to_string().into();
    body["Driver"] = json!(driver);
    body["Options"] = json!(driver_options);
    body["Internal"] = json!(internal);
    body["EnableIPv6"] = json!(ipv6);
    if !subnets.is_empty() {
        body["IPAM"] = json!({"Driver": "default", "Config": ipam_config.collect::<Vec<_>>()});
    }
    body
}
