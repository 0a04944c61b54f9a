//! Finds the store, the port and the address of the coordinator role, from the configuration and
//! from what `bargee cluster init` has left in `{dataDir}/cluster/coordinator`.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cluster::Platform;
use crate::cluster::store::{self, ClusterStore, ConnectError, Credentials, StoreOptions};
use crate::config::{ClusterConfig, ClusterRoles, Config};
use crate::domain::cluster::membership::ClusterSettings;
use crate::limits;
use crate::os::{atomic_file, open, tcp, tls};
use crate::util::address::split_address;

/// The choices of `bargee cluster init` or `restore`. With the default `cluster.roles`, the
/// existence of this file makes the agent a coordinator.
#[derive(Serialize, Deserialize, Clone, Copy, Default)]
pub struct RoleFile {
    /// The port of the cluster's first address at that time. A later change of the addresses must
    /// not move the listener, because nodes may still use the old one.
    pub port: Option<u16>,
}

impl RoleFile {
    fn path(config: &Config) -> PathBuf {
        directory(config).join("role.json")
    }

    /// Returns the file's contents, or `None` if it does not exist.
    pub fn read(config: &Config) -> io::Result<Option<Self>> {
        let path = Self::path(config);
        let text = open::file(&path).and_then(|it| open::read_text(it, limits::TOKEN_FILE_BYTES));
        match text.and_then(|text| Ok(serde_json::from_str::<Self>(&text)?)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::other(format!(
                "failed to read {}: {error}; replace its contents with {{\"port\": PORT}}, using \
                 the port that nodes connect to",
                path.display()
            ))),
        }
    }

    /// Durably replaces the file with `contents`, or deletes it.
    pub fn write(config: &Config, contents: Option<Self>) -> io::Result<()> {
        let path = Self::path(config);
        let written = create_directory(config).and_then(|directory| match contents {
            Some(contents) => atomic_file::replace(&path, 0o600, &mut |out| {
                Ok(serde_json::to_writer(out, &contents)?)
            }),
            None => fs::remove_file(&path).and_then(|()| atomic_file::sync_directory(&directory)),
        });
        written.map_err(|error| {
            io::Error::other(format!("failed to write {}: {error}", path.display()))
        })
    }
}

/// Returns true if the agent has the coordinator role.
pub fn is_coordinator(config: &Config) -> bool {
    match config.cluster.roles.value {
        ClusterRoles::Auto => RoleFile::path(config).exists(),
        roles => roles.names_coordinator(),
    }
}

/// Returns the error for an `action` that a coordinator cannot take, with how to give up that role.
pub fn refusal(config: &Config, action: &str) -> String {
    let steps = match config.cluster.roles.value {
        ClusterRoles::Auto => format!(
            "to undo `bargee cluster init`, which destroys the cluster unless it has a backup, \
             stop the agent, delete {}, start the agent",
            directory(config).display()
        ),
        _ => "to give up that role, set cluster.roles to node, restart the agent".to_owned(),
    };
    format!(
        "this agent is a coordinator, so it cannot {action}; {steps}, and run `bargee cluster \
         leave`"
    )
}

pub fn directory(config: &Config) -> PathBuf {
    config.data_dir.value.join("cluster/coordinator")
}

/// Creates the coordinator's directory if it is missing, and returns its path.
fn create_directory(config: &Config) -> io::Result<PathBuf> {
    let directory = directory(config);
    atomic_file::create_private_directory(&directory).map_err(|error| {
        io::Error::other(format!("failed to create {}: {error}", directory.display()))
    })?;
    Ok(directory)
}

/// A coordinator's cluster store.
#[derive(Clone)]
pub struct OpenStore {
    pub client: Arc<dyn ClusterStore>,
    /// The settings of etcd or Redis, or `None` for the embedded store.
    pub options: Option<StoreOptions>,
}

impl OpenStore {
    /// Opens the embedded store, or creates the client of etcd or Redis without contacting it.
    pub fn open(config: &Config, platform: Arc<dyn Platform>) -> Result<Self, String> {
        let options = store_options(&config.cluster).map_err(|error| error.to_string())?;
        let client = match &options {
            Some(options) => store::connect(options),
            None => {
                let directory = create_directory(config).map_err(|error| error.to_string())?;
                store::open_embedded(&directory.join("store.db"), platform)
            }
        };
        Ok(Self { client: client.map_err(|error| error.to_string())?, options })
    }

    /// Returns the store's URL without credentials, or `embedded`.
    pub fn name(&self) -> String {
        self.options.as_ref().map_or("embedded".to_owned(), |options| options.url.to_string())
    }
}

/// Returns the settings of etcd or Redis, or `None` if `cluster.store` is not set.
pub fn store_options(cluster: &ClusterConfig) -> Result<Option<StoreOptions>, ConnectError> {
    let Some(url) = cluster.store.value.clone() else { return Ok(None) };
    let credentials = cluster.credentials_file.value.as_deref().map(Credentials::read);
    Ok(Some(StoreOptions {
        url,
        prefix: cluster.prefix.value.clone(),
        credentials: credentials.transpose()?,
        tls: tls::ClientOptions {
            ca_file: cluster.ca_file.value.clone(),
            cert_file: cluster.cert_file.value.clone(),
            key_file: cluster.key_file.value.clone(),
            ..Default::default()
        },
    }))
}

/// Returns the port of the cluster's first public address.
pub fn public_port(settings: &ClusterSettings) -> Option<u16> {
    Some(split_address(settings.addresses.first()?)?.1)
}

/// Returns the port on which the coordinator accepts nodes.
pub fn listen_port(cluster: &ClusterConfig, file: RoleFile) -> u16 {
    let configured = cluster.listen.value.map(|address| address.port());
    configured.or(cluster.advertised_port()).or(file.port).unwrap_or(limits::CLUSTER_DEFAULT_PORT)
}

/// Opens the port on which the coordinator accepts nodes. The error includes advice.
pub fn listen(cluster: &ClusterConfig, file: RoleFile) -> Result<TcpListener, String> {
    let port = listen_port(cluster, file);
    let (listener, place) = match cluster.listen.value {
        Some(address) => (tcp::listen(address), address.to_string()),
        None => (tcp::listen_on_all_interfaces(port), format!("port {port}")),
    };
    listener.map_err(|error| {
        format!(
            "failed to listen for nodes on {place}: {error}; choose another port, or set \
             cluster.listen if a proxy or load balancer forwards to this agent"
        )
    })
}

/// Prepares the coordinator's directory, and opens the port that its [`RoleFile`] calls for.
pub fn open_port(config: &Config) -> Result<TcpListener, String> {
    let file = create_directory(config).and_then(|_| RoleFile::read(config));
    listen(&config.cluster, file.map_err(|error| error.to_string())?.unwrap_or_default())
}

/// Returns the address under which the coordinator registers, and at which other coordinators reach
/// the listener that is `bound`.
pub fn registered_address(advertise: Option<&str>, node: &str, bound: SocketAddr) -> String {
    match advertise {
        Some(address) => address.to_owned(),
        None if bound.ip().is_unspecified() => format!("{node}:{}", bound.port()),
        None => bound.to_string(),
    }
}

/// Returns the address at which this device reaches the listener that is `bound`.
pub fn local_address(bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, bound.port()).into() } else { bound }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_address_is_never_a_wildcard() {
        for (advertise, bound, expected) in [
            (None, "10.0.0.7:1", "10.0.0.7:1"),
            (None, "[::]:1", "host:1"),
            (Some("a:2"), "10.0.0.7:1", "a:2"),
        ] {
            assert_eq!(registered_address(advertise, "host", bound.parse().unwrap()), expected);
        }
    }
}
