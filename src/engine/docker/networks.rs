//! Networks of bargee's own.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use serde::Serialize;

use super::transport::{ApiRequest, Transport};
use super::{create, url, wire};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::observed::{NETWORK_PREFIX, label};

/// How often an engine is asked to make a network. It looks at all interfaces of the machine for a
/// free range, and fails when one of them goes meanwhile, as that of any container that ends does
/// (Podman 4.3.1: `no such network interface`). Asked again, it looks again.
const MAX_CREATE_ATTEMPTS: usize = 5;

/// Body of `POST /networks/create`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct CreateNetwork<'a, L> {
    name: &'a str,
    /// Without it old engines make a second network of the same name.
    check_duplicate: bool,
    labels: L,
}

/// Body of `POST /networks/{name}/connect`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Connect<'a> {
    container: &'a str,
    endpoint_config: create::Endpoint<'a>,
}

/// The networks that were seen to exist. The lock is held while one is made, so that workers who
/// need it at the same time do not all make it.
#[derive(Debug, Default)]
pub(super) struct Networks(Mutex<BTreeSet<String>>);

impl Networks {
    /// Makes a network unless it is known to exist. One that exists already is as good.
    ///
    /// # Errors
    /// `Refused`, `Trouble` and those of the connection.
    pub fn ensure(
        &self,
        transport: &Transport,
        name: &str,
        labels: impl Serialize,
    ) -> Result<(), EngineError> {
        let mut known = self.0.lock();
        if known.contains(name) {
            return Ok(());
        }
        let body = CreateNetwork { name, check_duplicate: true, labels };
        let request =
            ApiRequest::post("create network", name, "/networks/create".into()).json(&body)?;
        let mut reply = transport.call(&request)?;
        for _ in 1..MAX_CREATE_ATTEMPTS {
            if reply.status != 500 {
                break;
            }
            reply = transport.call(&request)?;
        }
        match reply.status {
            201 | 409 => {
                known.insert(name.to_owned());
                Ok(())
            }
            400 => Err(reply.to_error(EngineErrorKind::InvalidSpec, &request)),
            _ => Err(reply.to_error(EngineErrorKind::Transient, &request)),
        }
    }

    /// Believes of no network any more that it exists.
    pub fn clear_cache(&self) {
        self.0.lock().clear();
    }

    /// Removes a network; one in use is left, one that is not there is as good.
    ///
    /// # Errors
    /// `Trouble` and those of the connection.
    pub fn remove(&self, transport: &Transport, name: &str) -> Result<(), EngineError> {
        // Held, so that nobody finds it known while it goes.
        let mut known = self.0.lock();
        known.remove(name);
        let request =
            ApiRequest::delete("remove network", name, format!("/networks/{}", url::escape(name)));
        let mut reply = transport.call(&request)?;
        if reply.status == 400 && remove_duplicates(transport, name)? {
            reply = transport.call(&request)?;
        }
        match reply.status {
            200 | 204 | 403 | 404 | 409 => Ok(()),
            _ => Err(reply.to_error(EngineErrorKind::Transient, &request)),
        }
    }

    /// Sees to each network that Podman has the container on, one of which is gone. The container
    /// knows it by name, and is on it again by that; what it says of the mode of its network is
    /// `bridge` for each.
    ///
    /// # Errors
    /// As for [`Networks::restore`].
    pub fn restore_all(
        &self,
        transport: &Transport,
        container: &wire::Container,
    ) -> Result<(), EngineError> {
        let mut names = container.network_settings.networks.keys();
        names.try_for_each(|name| self.restore(transport, name, container))
    }

    /// Makes a network of the container again that was removed meanwhile, if it is one of bargee's:
    /// those of others are waited for.
    ///
    /// # Errors
    /// As for [`Networks::ensure`], and `Trouble` when one of somebody else's is not there.
    fn restore(
        &self,
        transport: &Transport,
        name: &str,
        container: &wire::Container,
    ) -> Result<(), EngineError> {
        if !name.starts_with(NETWORK_PREFIX) {
            return check_exists(transport, name);
        }
        self.0.lock().remove(name);
        let labels =
            container.config.as_ref().map(|config| create::shared_resource_labels(&config.labels));
        self.ensure(transport, name, labels.unwrap_or_default())
    }

    /// Puts a container that does not run back onto its network, which was removed meanwhile and
    /// is made again: the container knows it by an id that is gone.
    ///
    /// # Errors
    /// As for [`Networks::restore`].
    pub fn reconnect(
        &self,
        transport: &Transport,
        container: &wire::Container,
    ) -> Result<(), EngineError> {
        let name = &container.host_config.network_mode;
        self.restore(transport, name, container)?;
        let mut aliases = match container.network_settings.networks.get(name) {
            Some(endpoint) => endpoint.aliases.clone(),
            None => Vec::new(),
        };
        // The engine adds the short id by itself.
        aliases.retain(|alias| !container.id.starts_with(alias.as_str()));
        let body = Connect {
            container: &container.id,
            endpoint_config: create::Endpoint { aliases: &aliases },
        };
        let target = format!("/networks/{}/connect", url::escape(name));
        let request = ApiRequest::post("connect to network", name, target).json(&body)?;
        let reply = transport.call(&request)?;
        match reply.status {
            200 => Ok(()),
            404 => Err(reply.to_error(EngineErrorKind::NetworkNotFound, &request)),
            _ => Err(reply.to_error(EngineErrorKind::Transient, &request)),
        }
    }
}

/// Checks that a network which somebody else has to make is there.
///
/// # Errors
/// `Trouble` when it is not, or cannot be looked at, and those of the connection.
pub(super) fn check_exists(transport: &Transport, name: &str) -> Result<(), EngineError> {
    let target = format!("/networks/{}", url::escape(name));
    let request = ApiRequest::get("inspect network", name, target);
    let reply = transport.call(&request)?;
    match reply.status {
        200 => Ok(()),
        404 => {
            let text = "no such network; create it, or use another network in the manifest";
            Err(request.error(EngineErrorKind::Transient, text))
        }
        _ => Err(reply.to_error(EngineErrorKind::Transient, &request)),
    }
}

/// Leaves one of our networks of this name, if there are more. Engines make a second one for two
/// requests that come at the same time, as from an agent that was killed and from the next, and
/// then neither start a container on it nor remove it: its name is ambiguous. One that is in use
/// they refuse to remove, so that no container loses its own. Whether there is one less.
///
/// # Errors
/// `Trouble` and those of the connection.
pub(super) fn remove_duplicates(transport: &Transport, name: &str) -> Result<bool, EngineError> {
    let filter = url::escape(&format!(r#"{{"name":["{name}"],"label":["{}"]}}"#, label::STORE));
    let request = ApiRequest::get("list networks", name, format!("/networks?filters={filter}"));
    let reply = transport.call(&request)?;
    if reply.status != 200 {
        return Err(reply.to_error(EngineErrorKind::Transient, &request));
    }
    let mut found: Vec<wire::Network> = reply.json(&request)?;
    // The engine's filter also finds names that this one is a part of.
    found.retain(|network| network.name == name);
    let mut remaining = found.len();
    for network in &found {
        if remaining <= 1 {
            break;
        }
        let target = format!("/networks/{}", url::escape(&network.id));
        let request = ApiRequest::delete("remove network", &network.id, target);
        if matches!(transport.call(&request)?.status, 200 | 204 | 404) {
            remaining -= 1;
        }
    }
    Ok(remaining < found.len())
}
