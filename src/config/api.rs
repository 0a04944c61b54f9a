//! The settings that control who can use the API. By default, the agent listens only on its Unix
//! socket.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::values::{absolute_path, list, node, optional};
use super::{ConfigBuilder, Setting};
use crate::util::feature::Feature;
use crate::util::text::must_be;

/// The settings that control who can use the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AccessConfig {
    /// The group that owns the API socket, by name or ID, or `None` for the agent's own group.
    pub group: Setting<Option<String>>,
    /// The TCP address on which the API is served, if any.
    pub listen: Setting<Option<SocketAddr>>,
    /// The dotted host names under which clients may reach this device's API.
    pub hosts: Setting<Vec<String>>,
    /// The endpoints that need no token over TCP: `health`, `metrics` or both.
    pub public: Setting<Vec<&'static str>>,
    /// The file of tokens with full access to the API.
    pub token_file: Setting<PathBuf>,
    /// The file of tokens with read-only access to the API.
    pub read_token_file: Setting<PathBuf>,
    /// The PEM certificate chain with which the TCP address serves HTTPS instead of HTTP.
    pub cert_file: Setting<Option<PathBuf>>,
    /// The PEM private key of `cert_file`. Either both are set or neither is.
    pub key_file: Setting<Option<PathBuf>>,
    /// Whether the TCP address serves HTTPS with a certificate from the cluster's CA.
    pub cluster_tls: Setting<bool>,
}

impl ConfigBuilder {
    pub(super) fn access(&mut self, data_dir: &Path) -> AccessConfig {
        let token = data_dir.join("token");
        let read_token = data_dir.join("read-token");
        let access = AccessConfig {
            // Group and host names follow the same rules as node names.
            group: self.resolve("api.group", None, |text| optional(text, node)),
            listen: self.resolve("api.listen", None, |text| optional(text, address)),
            hosts: self.resolve("api.hosts", Vec::new(), |text| list(text, node)),
            public: self.resolve("api.public", Vec::new(), |text| list(text, public)),
            token_file: self.resolve("api.tokenFile", token, absolute_path),
            read_token_file: self.resolve("api.readTokenFile", read_token, absolute_path),
            cert_file: self.resolve("api.certFile", None, |text| optional(text, tls_file)),
            key_file: self.resolve("api.keyFile", None, |text| optional(text, tls_file)),
            cluster_tls: self.resolve("api.clusterTls", false, cluster_tls),
        };
        if access.cluster_tls.value && access.cert_file.value.is_some() {
            self.errors.push("set either api.clusterTls or api.certFile, not both".to_owned());
        }
        if access.cert_file.value.is_some() != access.key_file.value.is_some() {
            self.errors.push("api.certFile and api.keyFile must be set together".to_owned());
        }
        if access.token_file.value == access.read_token_file.value {
            self.errors
                .push("api.tokenFile and api.readTokenFile must be two different files".to_owned());
        }
        access
    }
}

fn cluster_tls(text: &str) -> Result<bool, String> {
    let is_enabled: bool = text.parse().map_err(|_| must_be("true or false", text))?;
    if is_enabled {
        Feature::Cluster.require()?;
    }
    Ok(is_enabled)
}

fn address(text: &str) -> Result<SocketAddr, String> {
    let expected = "an address and a port, such as 127.0.0.1:7373, 0.0.0.0:7373 or [::]:7373";
    text.parse().map_err(|_| must_be(expected, text))
}

fn tls_file(text: &str) -> Result<PathBuf, String> {
    Feature::Tls.require()?;
    absolute_path(text)
}

fn public(text: &str) -> Result<&'static str, String> {
    let found = ["health", "metrics"].into_iter().find(|word| *word == text);
    found.ok_or_else(|| must_be("health, metrics, both or none", text))
}
