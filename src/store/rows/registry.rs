//! Serializes registry configurations for the database and for `workloads.json`. Only their owner
//! can read these two files, and the store writes passwords nowhere else.

use serde::{Deserialize, Serialize};

use super::common::{self, OriginRow};
use crate::domain::ids::{DnsLabel, Token};
use crate::domain::spec::{
    CaCertificate, Login, Password, Registries, Registry, RegistryKind, Secret, SecretKey,
};

/// The stored JSON form of a registry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegistryRow {
    name: String,
    /// The registry's protocol. Omitted for an OCI registry.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<RegistryKind>,
    host: String,
    source: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<OriginRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password_secret: Option<(SecretKey, Option<Token>)>,
    /// The registry's CA certificate: the path of a file, or PEM text.
    #[serde(skip_serializing_if = "Option::is_none")]
    ca: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    insecure: bool,
}

impl RegistryRow {
    fn from_domain(registry: &Registry) -> Self {
        let login = registry.login.as_ref();
        let (password, password_file) = match login.map(|login| &login.password) {
            None | Some(Password::Secret { .. }) => (None, None),
            Some(Password::Text(text)) => (Some(text.reveal().into()), None),
            Some(Password::File(path)) => (None, Some(path.clone())),
        };
        Self {
            name: registry.name.as_str().into(),
            kind: Some(registry.kind).filter(|kind| *kind != RegistryKind::Oci),
            host: registry.host.clone(),
            source: registry.source.as_str().into(),
            origin: registry.origin.as_ref().map(OriginRow::from_domain),
            username: login.map(|login| login.username.clone()),
            password,
            password_file,
            password_secret: registry.secret_ref().map(|(key, at)| (key.clone(), at.cloned())),
            ca: registry.ca.clone().map(CaCertificate::into_text),
            insecure: registry.insecure,
        }
    }

    fn into_domain(self) -> Result<Registry, String> {
        let password = match (self.password, self.password_file) {
            (Some(text), _) => Some(Password::Text(Secret::new(text))),
            (None, path) => path.map(Password::File),
        };
        let secret = self.password_secret.map(|(name, version)| Password::Secret { name, version });
        let login = self.username.zip(password.or(secret));
        Ok(Registry {
            name: DnsLabel::parse(&self.name).map_err(|rule| format!("name {rule}"))?,
            kind: self.kind.unwrap_or_default(),
            host: self.host,
            login: login.map(|(username, password)| Login { username, password }),
            ca: self.ca.map(CaCertificate::from_text),
            insecure: self.insecure,
            source: common::parse_source(&self.source)?,
            origin: self.origin.map(OriginRow::into_domain),
        })
    }
}

/// Converts stored rows to registries. The error describes the first invalid row.
pub fn from_rows(rows: Vec<RegistryRow>) -> Result<Registries, String> {
    let registries = rows.into_iter().map(RegistryRow::into_domain);
    registries.map(|result| result.map(|registry| (registry.name.clone(), registry))).collect()
}

/// Serializes the registries as JSON for the database.
pub fn encode(all: &Registries) -> String {
    let rows: Vec<_> = all.values().map(RegistryRow::from_domain).collect();
    serde_json::to_string(&rows).expect("registry rows should serialize to JSON")
}

/// Parses registries that were serialized by [`encode`]. Returns `None` if the text is invalid.
pub fn decode(text: &str) -> Option<Registries> {
    from_rows(serde_json::from_str(text).ok()?).ok()
}
