//! Serializes registry configurations for the database and for `workloads.json`. Only their owner
//! can read these two files, and the store writes passwords nowhere else.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::common::{self, OriginRow};
use crate::domain::ids::DnsLabel;
use crate::domain::spec::registry::{Login, Password, Registries, Registry, Secret};

/// The stored JSON form of a registry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegistryRow<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(borrow)]
    host: Cow<'a, str>,
    #[serde(borrow)]
    source: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    origin: Option<OriginRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    username: Option<Cow<'a, str>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    password: Option<Cow<'a, str>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    password_file: Option<Cow<'a, str>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    ca: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    insecure: bool,
}

impl<'a> RegistryRow<'a> {
    fn from_domain(registry: &'a Registry) -> Self {
        let login = registry.login.as_ref();
        let (password, password_file) = match login.map(|login| &login.password) {
            None => (None, None),
            Some(Password::Text(text)) => (Some(text.reveal().into()), None),
            Some(Password::File(path)) => (None, Some(path.as_str().into())),
        };
        Self {
            name: registry.name.as_str().into(),
            host: registry.host.as_str().into(),
            source: registry.source.as_str().into(),
            origin: registry.origin.as_ref().map(OriginRow::from_domain),
            username: login.map(|login| login.username.as_str().into()),
            password,
            password_file,
            ca: registry.ca.as_deref().map(Cow::from),
            insecure: registry.insecure,
        }
    }

    fn into_domain(self) -> Result<Registry, String> {
        let password = match (self.password, self.password_file) {
            (Some(text), _) => Some(Password::Text(Secret::new(text))),
            (None, path) => path.map(|path| Password::File(path.into_owned())),
        };
        let login = self.username.zip(password);
        Ok(Registry {
            name: DnsLabel::parse(&self.name).map_err(|rule| format!("name {rule}"))?,
            host: self.host.into_owned(),
            login: login.map(|(username, password)| {
                let username = username.into_owned();
                Login { username, password }
            }),
            ca: self.ca.map(Cow::into_owned),
            insecure: self.insecure,
            source: common::parse_source(&self.source)?,
            origin: self.origin.map(OriginRow::into_domain),
        })
    }
}

/// Converts all registries to their stored form.
pub fn to_rows(registries: &Registries) -> Vec<RegistryRow<'_>> {
    registries.values().map(RegistryRow::from_domain).collect()
}

/// Converts stored rows to registries. The error describes the first invalid row.
pub fn from_rows(rows: Vec<RegistryRow<'_>>) -> Result<Registries, String> {
    let mut all = Registries::new();
    for row in rows {
        let registry = row.into_domain()?;
        all.insert(registry.name.clone(), registry);
    }
    Ok(all)
}

/// Serializes the registries as JSON for the database.
pub fn encode(all: &Registries) -> String {
    serde_json::to_string(&to_rows(all)).expect("registry rows should serialize to JSON")
}

/// Parses registries that were serialized by [`encode`]. Returns `None` if the text is invalid.
pub fn decode(text: &str) -> Option<Registries> {
    from_rows(serde_json::from_str(text).ok()?).ok()
}
