//! Secrets, and the references to them in manifests.
//!
//! A manifest never holds a secret's value. Admission *binds* each reference to the secret's
//! current version, a random ID that is part of the stored manifest and of the spec hash. A changed
//! secret is therefore an ordinary update, and a rollback gets the old value.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use super::mount::ConfigContent;
use super::registry::{Login, Password, Registry};
use super::workload::{Spec, WorkloadManifest};
use crate::domain::ids::{DnsLabel, Origin, Source, Token, WorkloadKey};
use crate::limits::SECRET_BYTES;

/// A secret's full name, `application/name`.
pub type SecretKey = WorkloadKey;

/// The value of a secret, which is hidden from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretValue(Arc<[u8]>);

impl SecretValue {
    /// Wraps `bytes`. Fails with a one-sentence message if there are more than [`SECRET_BYTES`].
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Result<Self, String> {
        let bytes = bytes.into();
        if bytes.len() > SECRET_BYTES {
            return Err(format!("the secret is larger than {} KiB", SECRET_BYTES >> 10));
        }
        Ok(Self(bytes))
    }

    /// Returns the value. Use it only to store the secret or to hand it to its user.
    pub fn reveal(&self) -> &[u8] {
        &self.0
    }

    /// Returns the value as an environment variable or a password, without the trailing newline
    /// that `echo` and editors add. Returns `None` if it is not UTF-8 text or contains NUL.
    pub fn reveal_text(&self) -> Option<&str> {
        let text = str::from_utf8(&self.0).ok().filter(|text| !text.contains('\0'))?;
        Some(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text))
    }
}

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue")
    }
}

/// A manifest document of kind `Secret`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecretDocument {
    /// The secret's `application/name`.
    pub key: SecretKey,
    /// The secret's new value.
    pub value: SecretValue,
}

/// A version of a secret whose value is on the device. The agent keeps the value while a clone of
/// this handle exists, which covers the time until a workload's record refers to the version.
pub type HeldVersion = Arc<Token>;

/// A secret whose value the agent has written to disk, but that admission has not accepted yet.
pub type NewSecret = (SecretKey, HeldVersion);

/// The device's own secrets. Those of a cluster exist on a node only as versions.
pub type LocalSecrets = BTreeMap<SecretKey, LocalSecret>;

/// One of the device's own secrets, without its value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalSecret {
    /// The current version.
    pub version: HeldVersion,
    /// When the version was accepted, in Unix milliseconds.
    pub updated_at_ms: u64,
    /// The file in the manifests directory that defines the secret, if any.
    pub origin: Option<Origin>,
}

impl LocalSecret {
    /// Returns the secret that replaces `old` when `version` is set at `wall_ms`.
    pub fn new(version: &HeldVersion, old: Option<&Self>, wall_ms: u64) -> Self {
        let same = old.filter(|old| old.version == *version);
        let updated_at_ms = same.map_or(wall_ms, |old| old.updated_at_ms);
        Self { version: version.clone(), updated_at_ms, origin: None }
    }

    /// Returns whether the secret came from the API or from the manifests directory.
    pub fn source(&self) -> Source {
        if self.origin.is_some() { Source::Directory } else { Source::Local }
    }
}

/// A workload's reference to a secret of its own application.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecretRef {
    /// The secret's name within the application.
    pub name: DnsLabel,
    /// The version that the reference is bound to, or `None` if the secret does not exist.
    pub version: Option<Token>,
}

impl SecretRef {
    /// Returns the secret's full name, for a reference in a workload of `application`.
    pub fn key(&self, application: &DnsLabel) -> SecretKey {
        SecretKey { application: application.clone(), name: self.name.clone() }
    }
}

/// Returns true if `text` can be the version of a secret, which is also used as a file name.
pub fn is_secret_version(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=128).contains(&text.len()) && text.bytes().all(is_plain)
}

impl Spec {
    /// Returns the references to secrets in `env`, `envFile` and `configs`.
    pub fn secret_refs(&self) -> impl Iterator<Item = &SecretRef> {
        let files = self.configs.iter().filter_map(|config| match &config.content {
            ConfigContent::Secret(secret) => Some(secret),
            ConfigContent::Text(_) => None,
        });
        self.env_secrets.values().chain(&self.dotenv_secrets).chain(files)
    }

    fn secret_refs_mut(&mut self) -> impl Iterator<Item = &mut SecretRef> {
        let files = self.configs.iter_mut().filter_map(|config| match &mut config.content {
            ConfigContent::Secret(secret) => Some(secret),
            ConfigContent::Text(_) => None,
        });
        self.env_secrets.values_mut().chain(&mut self.dotenv_secrets).chain(files)
    }
}

impl WorkloadManifest {
    /// Returns the full name and the bound version of each secret that the workload refers to. A
    /// secret that is used in several places is repeated.
    pub fn secret_refs(&self) -> impl Iterator<Item = (SecretKey, Option<&Token>)> {
        let refs = self.spec.secret_refs();
        refs.map(|secret| (secret.key(&self.key.application), secret.version.as_ref()))
    }

    /// Returns a secret that the workload refers to, and that did not exist when it was bound.
    pub fn missing_secret(&self) -> Option<SecretKey> {
        self.secret_refs().find_map(|(key, version)| version.is_none().then_some(key))
    }

    /// Returns this manifest with each reference to a secret bound to the version that `lookup`
    /// returns, whichever version the reference had.
    pub fn bind_secrets(&self, lookup: impl Fn(&SecretKey) -> Option<Token>) -> Self {
        let mut bound = self.clone();
        for secret in bound.spec.secret_refs_mut() {
            secret.version = lookup(&secret.key(&self.key.application));
        }
        if bound.spec.secret_refs().ne(self.spec.secret_refs()) {
            bound.json = bind_json(&self.json, &bound.spec).into();
        }
        bound
    }
}

/// Returns the rendered manifest `json` with the secret versions of `spec`. Only the fields with
/// references are rendered again, because [`Value`] would sort the keys of the others.
fn bind_json(json: &str, spec: &Spec) -> String {
    let mut document: Value = serde_json::from_str(json).unwrap_or_default();
    let mut json = json.to_owned();
    for field in ["env", "envFile", "configs"] {
        let Some(value) = document.pointer_mut(&format!("/spec/{field}")) else { continue };
        let before = format!("\"{field}\":{value}");
        let items: Vec<&mut Value> = match &mut *value {
            Value::Object(entries) => entries.values_mut().collect(),
            Value::Array(items) => items.iter_mut().collect(),
            _ => continue,
        };
        for item in items.into_iter().filter_map(Value::as_object_mut) {
            let name = item.get("secret").and_then(Value::as_str);
            let secret = spec.secret_refs().find(|secret| name == Some(secret.name.as_str()));
            match secret.and_then(|secret| secret.version.as_ref()) {
                Some(version) => item.insert("version".to_owned(), version.as_str().into()),
                None => item.remove("version"),
            };
        }
        json = json.replacen(&before, &format!("\"{field}\":{value}"), 1);
    }
    json
}

impl Login {
    /// Returns the full name and the bound version of the secret that holds the password, if any.
    pub fn secret_ref(&self) -> Option<(&SecretKey, Option<&Token>)> {
        match &self.password {
            Password::Secret { name, version } => Some((name, version.as_ref())),
            Password::Text(_) | Password::File(_) => None,
        }
    }

    /// Binds the secret that holds the password, if any, to the version that `lookup` returns.
    pub fn bind_secret(&mut self, lookup: impl Fn(&SecretKey) -> Option<Token>) {
        if let Password::Secret { name, version } = &mut self.password {
            *version = lookup(name);
        }
    }
}

impl Registry {
    /// See [`Login::secret_ref`].
    pub fn secret_ref(&self) -> Option<(&SecretKey, Option<&Token>)> {
        self.login.as_ref()?.secret_ref()
    }
}
