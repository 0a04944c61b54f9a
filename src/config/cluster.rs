//! The settings of cluster mode, which is off unless `cluster.store` is set.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use super::values::{self, absolute_path, optional, or_none};
use super::{ConfigBuilder, Entry, Origin, Setting};
use crate::util::feature::Feature;
use crate::util::store_url::{StoreUrl, check_prefix};
use crate::util::text::{digits, must_be};
use crate::yaml::field::Field;

/// The key of the agent's roles, which the configuration file may give as a list.
pub(super) const ROLES_KEY: &str = "cluster.roles";

/// The settings of cluster mode.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// The address of the cluster store, or `None` for a standalone agent.
    pub store: Setting<Option<StoreUrl>>,
    /// The prefix of all of the cluster's keys in the store.
    pub prefix: Setting<String>,
    /// The roles that this agent has in the cluster.
    pub roles: Setting<ClusterRoles>,
    /// The address at which other machines reach this agent's API, if it is not `api.listen`.
    pub advertise: Setting<Option<String>>,
    /// The file that holds the user name and password for the cluster store.
    pub credentials_file: Setting<Option<PathBuf>>,
    /// The CA certificates that are trusted in addition to the system's.
    pub ca_file: Setting<Option<PathBuf>>,
    /// The client certificate for the cluster store.
    pub cert_file: Setting<Option<PathBuf>>,
    /// The private key of the client certificate.
    pub key_file: Setting<Option<PathBuf>>,
}

/// The roles that an agent has in a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterRoles {
    /// The agent runs the workloads that are assigned to it.
    Node,
    /// The agent serves the cluster API and runs no workloads.
    Coordinator,
    /// The agent is a node and a coordinator.
    Both,
}

impl ClusterConfig {
    /// Returns true if the agent runs workloads, either standalone or as a node of a cluster.
    pub fn runs_workloads(&self) -> bool {
        self.store.value.is_none() || self.roles.value != ClusterRoles::Coordinator
    }

    /// Returns true if the agent is a coordinator of a cluster.
    pub fn is_coordinator(&self) -> bool {
        self.store.value.is_some() && self.roles.value != ClusterRoles::Node
    }

    /// Returns the host name or IP address in `cluster.advertise`.
    pub fn advertised_host(&self) -> Option<&str> {
        host_of(self.advertise.value.as_deref()?)
    }

    pub(super) fn entries(&self) -> [Entry; 8] {
        let file =
            |path: &Option<PathBuf>| or_none(path.as_ref().map(|path| path.display()).as_slice());
        [
            self.store.entry("cluster.store", |url| or_none(url.as_slice())),
            self.prefix.entry("cluster.prefix", String::clone),
            self.roles.entry(ROLES_KEY, |roles| match roles {
                ClusterRoles::Node => "node".to_owned(),
                ClusterRoles::Coordinator => "coordinator".to_owned(),
                ClusterRoles::Both => "node, coordinator".to_owned(),
            }),
            self.advertise.entry("cluster.advertise", |address| or_none(address.as_slice())),
            self.credentials_file.entry("cluster.credentialsFile", file),
            self.ca_file.entry("cluster.caFile", file),
            self.cert_file.entry("cluster.certFile", file),
            self.key_file.entry("cluster.keyFile", file),
        ]
    }

    /// Returns an error message for the first invalid combination of `cluster` settings, if any.
    /// `listen` is the value of `api.listen`.
    fn conflict(&self, listen: Option<SocketAddr>) -> Option<&'static str> {
        let uses_tls = self.store.value.as_ref()?.uses_tls();
        let (has_cert, has_key) = (self.cert_file.value.is_some(), self.key_file.value.is_some());
        let is_advertised = self.advertise.value.is_some();
        if has_cert != has_key {
            Some("cluster.certFile and cluster.keyFile must be set together")
        } else if has_cert && !uses_tls {
            Some("cluster.certFile requires an etcds:// or rediss:// address in cluster.store")
        } else if self.is_coordinator() {
            let is_wildcard = listen.is_some_and(|address| address.ip().is_unspecified());
            (is_wildcard && !is_advertised).then_some(
                "cluster.advertise is required for a coordinator whose api.listen is a wildcard \
                 address; set it to the host and port at which clients reach this agent",
            )
        } else if self.ca_file.value.is_some() && !uses_tls {
            Some("cluster.caFile requires an etcds:// or rediss:// address in cluster.store")
        } else {
            (is_advertised && listen.is_none()).then_some("cluster.advertise requires api.listen")
        }
    }
}

impl ConfigBuilder {
    pub(super) fn cluster(&mut self, listen: Option<SocketAddr>) -> ClusterConfig {
        let has_store = self.values.contains_key("cluster.store");
        let file = |text: &str| optional(text, absolute_path);
        let cluster = ClusterConfig {
            store: self.resolve("cluster.store", None, |text| optional(text, store)),
            prefix: self.resolve("cluster.prefix", "/bargee".to_owned(), prefix),
            roles: self.resolve(ROLES_KEY, ClusterRoles::Node, roles),
            advertise: self.resolve("cluster.advertise", None, |text| optional(text, advertise)),
            credentials_file: self.resolve("cluster.credentialsFile", None, file),
            ca_file: self.resolve("cluster.caFile", None, file),
            cert_file: self.resolve("cluster.certFile", None, file),
            key_file: self.resolve("cluster.keyFile", None, file),
        };
        for (key, _, origin) in cluster.entries() {
            if !has_store && origin != Origin::Default.to_string() {
                self.errors.push(format!("{origin}: {key} requires cluster.store"));
            }
        }
        // A setting that failed to parse counts as unset, which could cause a false conflict error.
        if self.errors.is_empty() {
            self.errors.extend(cluster.conflict(listen).map(str::to_owned));
        }
        cluster
    }
}

/// Converts the roles from a YAML list to the comma-separated form of their environment variable.
pub(super) fn roles_text(list: &Field<'_>) -> Option<String> {
    Some(list.list_of("a list", |_, role| role.text("a role").map(str::to_owned))?.join(","))
}

fn store(text: &str) -> Result<StoreUrl, String> {
    Feature::Cluster.require()?;
    StoreUrl::parse(text).map_err(str::to_owned)
}

fn prefix(text: &str) -> Result<String, String> {
    check_prefix(text).map(|()| text.to_owned()).map_err(str::to_owned)
}

fn roles(text: &str) -> Result<ClusterRoles, String> {
    match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
        ["node"] => Ok(ClusterRoles::Node),
        ["coordinator"] => Ok(ClusterRoles::Coordinator),
        ["node", "coordinator"] | ["coordinator", "node"] => Ok(ClusterRoles::Both),
        _ => Err(must_be("node, coordinator, or a list of both", text)),
    }
}

fn advertise(text: &str) -> Result<String, String> {
    let expected = "a host and a port, such as 10.0.0.7:7373 or https://gateway-7.example:7373";
    host_of(text).map(|_| text.to_owned()).ok_or_else(|| must_be(expected, text))
}

/// Returns the host of `[http[s]://]host:port`, or `None` if other machines cannot connect to that.
fn host_of(address: &str) -> Option<&str> {
    let rest = address.strip_prefix("https://").or(address.strip_prefix("http://"));
    let (host, port) = rest.unwrap_or(address).rsplit_once(':')?;
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok_and(|ip| !ip.is_unspecified()),
        None => values::node(host).is_ok() && host != "0.0.0.0",
    };
    (is_valid && digits::<u16>(port)? != 0).then_some(host)
}
