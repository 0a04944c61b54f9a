//! The settings of cluster mode. `bargee cluster init` and `bargee join` need none of them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::values::{absolute_path, optional, or_none};
use super::{ConfigBuilder, Entry, Setting};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::time::Millis;
use crate::limits::{
    COORDINATOR_TTL_MAX_MS, COORDINATOR_TTL_MIN_MS, STREAM_DRAIN_DEFAULT_MS, STREAM_DRAIN_MAX_MS,
};
use crate::util::address::split_address;
use crate::util::duration::{format_ms, parse_ms};
use crate::util::feature::Feature;
use crate::util::store_url::{StoreUrl, check_prefix};
use crate::util::text::must_be;
use crate::yaml::field::Field;

/// The key of the agent's roles, which the configuration file may give as a list.
pub(super) const ROLES_KEY: &str = "cluster.roles";

const ADVERTISE_KEY: &str = "cluster.advertise";

/// The keys that only a coordinator reads.
const COORDINATOR_KEYS: [&str; 5] = [
    "cluster.listen",
    ADVERTISE_KEY,
    "cluster.streamDrainTimeout",
    "cluster.registrationTtl",
    "cluster.leaderTtl",
];

/// The keys that configure the client of etcd or Redis.
const STORE_KEYS: [&str; 5] = [
    "cluster.prefix",
    "cluster.credentialsFile",
    "cluster.caFile",
    "cluster.certFile",
    "cluster.keyFile",
];

/// The value of `cluster.roles` and `cluster.listen` that follows `bargee cluster init`.
const AUTO: &str = "auto";

/// The settings of cluster mode.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// The address of a coordinator's cluster store, or `None` for the embedded one.
    pub store: Setting<Option<StoreUrl>>,
    /// The prefix of all of the cluster's keys in the store.
    pub prefix: Setting<String>,
    /// The roles that this agent has in the cluster.
    pub roles: Setting<ClusterRoles>,
    /// The address on which a coordinator accepts nodes, or `None` for all interfaces.
    pub listen: Setting<Option<SocketAddr>>,
    /// The `host:port` at which other coordinators reach this one's `listen` address.
    pub advertise: Setting<Option<String>>,
    /// The file with the join token that an agent outside a cluster uses by itself.
    pub join_token_file: Setting<Option<PathBuf>>,
    /// Whether coordinators may run commands in this node's containers.
    pub remote_exec: Setting<bool>,
    /// How long a stopping coordinator lets the streams of `logs`, `exec` and `run` finish.
    pub stream_drain_timeout: Setting<Duration>,
    /// How long a coordinator stays registered after it has died.
    pub registration_ttl: Setting<Millis>,
    /// How long a coordinator stays the leader after it has died.
    pub leader_ttl: Setting<Millis>,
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
    /// The agent is a node, and also a coordinator after `bargee cluster init` or `restore`.
    Auto,
    /// The agent runs the workloads that are assigned to it.
    Node,
    /// The agent serves the cluster API and runs no workloads.
    Coordinator,
    /// The agent is a node and a coordinator.
    Both,
}

impl ClusterRoles {
    /// Returns true if the setting alone makes the agent a coordinator.
    pub fn names_coordinator(self) -> bool {
        matches!(self, Self::Coordinator | Self::Both)
    }
}

impl ClusterConfig {
    /// Returns true if the agent runs workloads, either standalone or as a node of a cluster.
    pub fn runs_workloads(&self) -> bool {
        self.roles.value != ClusterRoles::Coordinator
    }

    /// Returns the host name or IP address in `cluster.advertise`.
    pub fn advertised_host(&self) -> Option<&str> {
        Some(split_address(self.advertise.value.as_deref()?)?.0)
    }

    /// Returns the port in `cluster.advertise`.
    pub fn advertised_port(&self) -> Option<u16> {
        Some(split_address(self.advertise.value.as_deref()?)?.1)
    }

    /// Returns the periods of cluster mode, with the configured TTLs.
    pub fn timing(&self) -> ClusterTiming {
        let (service_ttl, leader_ttl) = (self.registration_ttl.value, self.leader_ttl.value);
        ClusterTiming { service_ttl, leader_ttl, takeover: service_ttl, ..ClusterTiming::DEFAULT }
    }

    pub(super) fn entries(&self) -> [Entry; 14] {
        let file =
            |path: &Option<PathBuf>| or_none(path.as_ref().map(|path| path.display()).as_slice());
        [
            self.store.entry("cluster.store", |url| or_none(url.as_slice())),
            self.prefix.entry("cluster.prefix", String::clone),
            self.roles.entry(ROLES_KEY, |roles| match roles {
                ClusterRoles::Auto => AUTO.to_owned(),
                ClusterRoles::Node => "node".to_owned(),
                ClusterRoles::Coordinator => "coordinator".to_owned(),
                ClusterRoles::Both => "node, coordinator".to_owned(),
            }),
            self.listen.entry("cluster.listen", |address| {
                address.map_or(AUTO.to_owned(), |address| address.to_string())
            }),
            self.advertise.entry(ADVERTISE_KEY, |address| or_none(address.as_slice())),
            self.join_token_file.entry("cluster.joinTokenFile", file),
            self.remote_exec.entry("cluster.remoteExec", bool::to_string),
            self.stream_drain_timeout.entry("cluster.streamDrainTimeout", |timeout| {
                format_ms(timeout.as_millis().try_into().unwrap_or(u64::MAX))
            }),
            self.registration_ttl.entry("cluster.registrationTtl", |ttl| format_ms(ttl.0)),
            self.leader_ttl.entry("cluster.leaderTtl", |ttl| format_ms(ttl.0)),
            self.credentials_file.entry("cluster.credentialsFile", file),
            self.ca_file.entry("cluster.caFile", file),
            self.cert_file.entry("cluster.certFile", file),
            self.key_file.entry("cluster.keyFile", file),
        ]
    }

    /// Returns an error message for the first invalid combination of `cluster` settings, if any.
    /// `api_listen` is the value of `api.listen`.
    fn conflict(&self, api_listen: Option<SocketAddr>) -> Option<&'static str> {
        let lacks_tls = self.store.value.as_ref().is_some_and(|store| !store.uses_tls());
        let (has_cert, has_key) = (self.cert_file.value.is_some(), self.key_file.value.is_some());
        let is_coordinator = self.roles.value.names_coordinator();
        let advertises_api = self.listen.value.is_none()
            && api_listen.is_some_and(|api| Some(api.port()) == self.advertised_port());
        if has_cert != has_key {
            Some("cluster.certFile and cluster.keyFile must be set together")
        } else if has_cert && lacks_tls {
            Some("cluster.certFile requires an etcds:// or rediss:// address in cluster.store")
        } else if self.ca_file.value.is_some() && lacks_tls && is_coordinator {
            Some("cluster.caFile requires an etcds:// or rediss:// address in cluster.store")
        } else if is_coordinator && advertises_api {
            Some(
                "cluster.advertise has the port of api.listen, but must have the port on which \
                 this coordinator accepts nodes, such as 7443",
            )
        } else if is_coordinator && self.join_token_file.value.is_some() {
            Some("cluster.joinTokenFile is for nodes; a coordinator joins its own cluster")
        } else {
            None
        }
    }

    /// Returns a warning for each setting that has no effect with the agent's roles and store.
    fn unused(&self) -> Vec<String> {
        let mut groups: Vec<(&[&str], &str)> = Vec::new();
        match self.roles.value {
            ClusterRoles::Node => groups.push((&COORDINATOR_KEYS, "the coordinator role")),
            ClusterRoles::Coordinator => groups.push((&["cluster.remoteExec"], "the node role")),
            ClusterRoles::Auto | ClusterRoles::Both => {}
        }
        if self.store.value.is_none() {
            groups.push((&STORE_KEYS, "cluster.store"));
        }
        let defaults = ConfigBuilder::default().resolve_cluster().entries();
        let entries = self.entries().into_iter().zip(defaults);
        let set = entries.filter(|(entry, default)| entry.1 != default.1).map(|(entry, _)| entry);
        let warning = |(key, _, origin): Entry| {
            let (_, missing) = groups.iter().find(|(keys, _)| keys.contains(&key))?;
            Some(format!("{origin}: {key} has no effect without {missing}"))
        };
        set.filter_map(warning).collect()
    }
}

impl ConfigBuilder {
    pub(super) fn cluster(&mut self, api_listen: Option<SocketAddr>) -> ClusterConfig {
        let cluster = self.resolve_cluster();
        // A setting that failed to parse counts as unset, which could cause a false conflict error.
        if self.errors.is_empty() {
            self.errors.extend(cluster.conflict(api_listen).map(str::to_owned));
            self.warnings.extend(cluster.unused());
        }
        cluster
    }

    fn resolve_cluster(&mut self) -> ClusterConfig {
        let file = |text: &str| optional(text, absolute_path);
        let roles = self.resolve(ROLES_KEY, ClusterRoles::Auto, roles);
        if !roles.value.names_coordinator() {
            self.ignore_advertised_urls();
        }
        let drain = Duration::from_millis(STREAM_DRAIN_DEFAULT_MS);
        let ClusterTiming { service_ttl, leader_ttl, .. } = ClusterTiming::DEFAULT;
        ClusterConfig {
            store: self.resolve("cluster.store", None, |text| optional(text, store)),
            prefix: self.resolve("cluster.prefix", "/bargee".to_owned(), prefix),
            roles,
            listen: self.resolve("cluster.listen", None, listen),
            advertise: self.resolve(ADVERTISE_KEY, None, |text| optional(text, advertise)),
            join_token_file: self
                .resolve("cluster.joinTokenFile", None, |text| optional(text, join_token_file)),
            remote_exec: self.resolve("cluster.remoteExec", true, |text| {
                text.parse().map_err(|_| must_be("true or false", text))
            }),
            stream_drain_timeout: self.resolve("cluster.streamDrainTimeout", drain, drain_timeout),
            registration_ttl: self.resolve("cluster.registrationTtl", service_ttl, lease_ttl),
            leader_ttl: self.resolve("cluster.leaderTtl", leader_ttl, lease_ttl),
            credentials_file: self.resolve("cluster.credentialsFile", None, file),
            ca_file: self.resolve("cluster.caFile", None, file),
            cert_file: self.resolve("cluster.certFile", None, file),
            key_file: self.resolve("cluster.keyFile", None, file),
        }
    }

    /// Drops the URL with which a node used to advertise its API. An error would keep an upgraded
    /// node from managing its workloads.
    fn ignore_advertised_urls(&mut self) {
        let Some(values) = self.values.get_mut(ADVERTISE_KEY) else { return };
        for (_, origin) in values.extract_if(.., |(text, _)| text.contains("://")) {
            self.warnings.push(format!(
                "{origin}: {ADVERTISE_KEY} is ignored, because nodes no longer accept connections"
            ));
        }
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
    let roles = match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
        [AUTO] => ClusterRoles::Auto,
        ["node"] => ClusterRoles::Node,
        ["coordinator"] => ClusterRoles::Coordinator,
        ["node", "coordinator"] | ["coordinator", "node"] => ClusterRoles::Both,
        _ => return Err(must_be("auto, node, coordinator, or a list of both roles", text)),
    };
    if roles.names_coordinator() {
        Feature::Cluster.require()?;
    }
    Ok(roles)
}

fn listen(text: &str) -> Result<Option<SocketAddr>, String> {
    if text == AUTO {
        return Ok(None);
    }
    let expected = "auto, or an IP address and a port, such as 0.0.0.0:7443";
    text.parse().map(Some).map_err(|_| must_be(expected, text))
}

fn advertise(text: &str) -> Result<String, String> {
    let expected = "a host and a port, such as 10.0.0.7:7443";
    split_address(text).map(|_| text.to_owned()).ok_or_else(|| must_be(expected, text))
}

fn join_token_file(text: &str) -> Result<PathBuf, String> {
    Feature::Cluster.require()?;
    // The value is not quoted, because it may be the token instead of a path.
    absolute_path(text).map_err(|_| "must be the absolute path of a file".to_owned())
}

fn drain_timeout(text: &str) -> Result<Duration, String> {
    let ms = parse_ms(text).filter(|ms| *ms <= STREAM_DRAIN_MAX_MS);
    let expected = format!("a duration such as 30s, at most {}", format_ms(STREAM_DRAIN_MAX_MS));
    ms.map(Duration::from_millis).ok_or_else(|| must_be(&expected, text))
}

fn lease_ttl(text: &str) -> Result<Millis, String> {
    let (min, max) = (COORDINATOR_TTL_MIN_MS, COORDINATOR_TTL_MAX_MS);
    let expected = format!("a duration from {} to {}", format_ms(min), format_ms(max));
    let ms = parse_ms(text).filter(|ms| (min..=max).contains(ms));
    ms.map(Millis).ok_or_else(|| must_be(&expected, text))
}
