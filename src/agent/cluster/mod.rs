//! Sets up the agent's cluster roles from the configuration, and runs each on its own thread.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, never};
use platform::SystemPlatform;

use super::{AgentContext, AgentError};
use crate::api::backend::role::Role;
use crate::api::{ClusterOptions, ServerOptions};
use crate::cluster::coordinator::CoordinatorLoop;
use crate::cluster::node::{NodeIdentity, NodeLink};
use crate::cluster::store::{self, Credentials, StoreOptions};
use crate::config::{ClusterConfig, Config};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::ids::NodeName;
use crate::domain::report::NodeApi;
use crate::limits;
use crate::os::{boot, random, thread, tls};
use crate::util::feature::Feature;

mod node;
mod platform;

/// The agent's cluster roles before their threads start. A standalone agent has none.
#[derive(Default)]
pub struct Roles {
    node: Option<(NodeLink, Option<NodeApi>)>,
    coordinator: Option<CoordinatorLoop>,
}

/// The threads of the agent's cluster roles.
pub struct RoleThreads {
    /// Dropping this sender stops the threads.
    stop: Sender<()>,
    /// Disconnects when the coordinator's thread exits. `None` without that role.
    coordinator_exited: Option<Receiver<()>>,
}

impl Roles {
    /// Creates the configured roles and adds them to the API's options. Does not contact the
    /// cluster store, but fails if the credentials or certificates cannot be loaded.
    pub fn prepare(config: &Config, server: &mut ServerOptions) -> Result<Self, AgentError> {
        if !Feature::Cluster.is_enabled() {
            return Ok(Self::default());
        }
        let cluster = &config.cluster;
        let Some(options) = store_options(cluster)? else { return Ok(Self::default()) };
        let store = store::connect(&options).map_err(config_error)?;
        if let Some(warning) = credentials_warning(cluster) {
            log::warn!("{warning}");
        }
        let (platform, timing) = (Arc::new(SystemPlatform::new()?), timing()?);
        let bound = server.network.as_ref().map(TcpListener::local_addr).transpose()?;
        let address =
            advertised_address(cluster.advertise.value.as_deref(), bound, server.tls.is_some());
        let mut roles = Self::default();
        if cluster.runs_workloads() {
            let identity = NodeIdentity {
                name: NodeName::parse(&config.node.value).map_err(config_error)?,
                boot_id: boot::boot_id()?,
                data_dir_inode: fs::metadata(&config.data_dir.value)?.ino(),
            };
            let mut api = None;
            if let Some(address) = address.clone().filter(|_| bound.is_some()) {
                let token = random::token()?;
                server.access.set_tokens(Role::Proxy, std::slice::from_ref(&token));
                api = Some(NodeApi { address, token });
            }
            let link = NodeLink::new(store.clone(), platform.clone(), identity, timing);
            roles.node = Some((link, api));
        }
        if cluster.is_coordinator() {
            let address = address.unwrap_or_else(|| config.node.value.clone());
            roles.coordinator = Some(CoordinatorLoop::new(store, platform, address, timing));
        }
        server.cluster = Some(ClusterOptions {
            store: options.url.to_string(),
            identifier: options.identifier(),
            is_node: roles.node.is_some(),
            coordinator: roles.coordinator.as_ref().map(CoordinatorLoop::handle),
            proxy_tls: tls::ClientOptions { ca_file: options.tls.ca_file, ..Default::default() },
        });
        Ok(roles)
    }

    /// Starts a thread for each role.
    pub fn start(self, context: &AgentContext) -> Result<RoleThreads, AgentError> {
        let (stop, stopped) = bounded(0);
        if !Feature::Cluster.is_enabled() {
            return Ok(RoleThreads { stop, coordinator_exited: None });
        }
        if let Some((link, api)) = self.node {
            node::start(context, link, api, stopped.clone())?;
        }
        let mut coordinator_exited = None;
        if let Some(mut role) = self.coordinator {
            let (alive, exited) = bounded::<()>(0);
            thread::spawn("coordinator", move || {
                let _alive = alive;
                loop {
                    let deadline = role.tick();
                    if !role.wait(deadline, &stopped) {
                        return role.shutdown();
                    }
                }
            })?;
            coordinator_exited = Some(exited);
        }
        Ok(RoleThreads { stop, coordinator_exited })
    }
}

impl RoleThreads {
    /// Returns a channel that disconnects when the coordinator's thread exits.
    pub fn coordinator_exited(&self) -> Receiver<()> {
        self.coordinator_exited.clone().unwrap_or_else(never)
    }

    /// Stops the threads. Waits for a bounded time while a coordinator unregisters, resigns and
    /// finishes its requests.
    pub fn stop(self) {
        drop(self.stop);
        let Some(exited) = self.coordinator_exited else { return };
        let timeout = Duration::from_millis(limits::COORDINATOR_STOP_MS);
        if exited.recv_timeout(timeout).is_err_and(|error| error.is_timeout()) {
            log::warn!("timed out unregistering the coordinator; its registration will expire");
        }
    }
}

/// Fails if the cluster store's credentials or certificates cannot be loaded. Does not contact the
/// store.
pub fn check_files(cluster: &ClusterConfig) -> Result<(), AgentError> {
    let Some(options) = store_options(cluster)? else { return Ok(()) };
    store::connect(&options).map(drop).map_err(config_error)
}

/// Returns a warning if other users can access the cluster store's credentials file.
pub fn credentials_warning(cluster: &ClusterConfig) -> Option<String> {
    let path = cluster.store.value.as_ref().and(cluster.credentials_file.value.as_ref())?;
    let mode = fs::metadata(path).ok()?.mode() & 0o777;
    (mode & 0o077 != 0).then(|| {
        format!(
            "cluster.credentialsFile: {} has mode {mode:o}, so other users can access it; run \
             chmod 600 on it",
            path.display()
        )
    })
}

fn store_options(cluster: &ClusterConfig) -> Result<Option<StoreOptions>, AgentError> {
    let Some(url) = cluster.store.value.clone() else { return Ok(None) };
    let credentials = cluster.credentials_file.value.as_deref().map(Credentials::read);
    Ok(Some(StoreOptions {
        url,
        prefix: cluster.prefix.value.clone(),
        credentials: credentials.transpose().map_err(config_error)?,
        tls: tls::ClientOptions {
            ca_file: cluster.ca_file.value.clone(),
            ca_pem: None,
            cert_file: cluster.cert_file.value.clone(),
            key_file: cluster.key_file.value.clone(),
        },
    }))
}

fn config_error(cause: impl std::fmt::Display) -> AgentError {
    AgentError::Config(format!("failed to set up cluster mode: {cause}"))
}

/// Returns the address at which other machines reach the API: `cluster.advertise`, or else the
/// address that the listener is `bound` to. An address without a scheme means plain HTTP.
fn advertised_address(
    advertise: Option<&str>,
    bound: Option<SocketAddr>,
    uses_tls: bool,
) -> Option<String> {
    let bound = bound.filter(|bound| !bound.ip().is_unspecified()).map(|bound| bound.to_string());
    let address = advertise.map(str::to_owned).or(bound)?;
    Some(if uses_tls && !address.contains("://") { format!("https://{address}") } else { address })
}

/// Returns the intervals and timeouts of cluster mode. Only a debug build for tests can override
/// them from the environment.
fn timing() -> Result<ClusterTiming, AgentError> {
    #[cfg(all(feature = "testkit", debug_assertions))]
    if let Ok(text) = std::env::var(crate::testkit::timing::CLUSTER_VARIABLE) {
        return crate::testkit::timing::decode_cluster(&text).map_err(AgentError::Config);
    }
    Ok(ClusterTiming::DEFAULT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_address_defaults_to_a_specific_listener() {
        for (advertise, bound, uses_tls, expected) in [
            (None, "10.0.0.7:1", false, Some("10.0.0.7:1")),
            (None, "[::]:1", false, None),
            (Some("a:2"), "10.0.0.7:1", true, Some("https://a:2")),
            (Some("http://a:2"), "[::]:1", true, Some("http://a:2")),
        ] {
            let address = advertised_address(advertise, bound.parse().ok(), uses_tls);
            assert_eq!(address.as_deref(), expected);
        }
    }
}
