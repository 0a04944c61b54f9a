//! Handlers for the device's own secrets. No response has a value.

use std::collections::BTreeMap;

use crate::api::backend::{ApplyOptions, Backend, ManifestFile, StatusReader};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::domain::admission::secrets::uses_local_secrets;
use crate::domain::protocol::Request;
use crate::domain::record::Desired;
use crate::domain::spec::{SecretKey, SecretValue};
use crate::manifest::{parse_secret_key, render_secret};

/// Lists the secrets and their users.
pub fn list(backend: &dyn StatusReader) -> Reply {
    let node = backend.status();
    let mut users: BTreeMap<SecretKey, Vec<String>> = BTreeMap::new();
    for status in backend.workloads() {
        if uses_local_secrets(status.source) && status.desired != Desired::Deleted {
            for (key, _) in status.manifest.secret_refs() {
                users.entry(key).or_default().push(status.manifest.key.to_string());
            }
        }
    }
    for registry in node.registries.iter().filter(|registry| uses_local_secrets(registry.source)) {
        if let Some(key) = registry.secret.clone() {
            users.entry(key).or_default().push(format!("registry {}", registry.name));
        }
    }
    let items = node.secrets.iter().map(|(key, secret)| {
        let mut used_by = users.remove(key).unwrap_or_default();
        used_by.sort();
        used_by.dedup();
        wire::Secret {
            key: key.to_string(),
            version: secret.version.to_string(),
            updated_at: secret.updated_at_ms,
            source: secret.source().as_str().to_owned(),
            used_by,
        }
    });
    Reply::list(items.collect::<Vec<_>>())
}

/// Sets the secret `name` to `value`, and updates the workloads that use it.
pub fn set(backend: &dyn Backend, name: &str, value: &[u8]) -> ApiResult<Reply> {
    let key = secret_key(name)?;
    SecretValue::new(value).map_err(ApiError::invalid)?;
    let file = ManifestFile { name: key.to_string(), text: render_secret(&key, value) };
    super::deploy::apply(backend, &[file], ApplyOptions::default())
}

/// Removes a secret. Without `force`, fails if a workload or registry refers to it.
pub fn remove(backend: &dyn Backend, name: &str, force: bool) -> ApiResult<Reply> {
    Ok(Reply::ok(&backend.submit(Request::RemoveSecret { key: secret_key(name)?, force })?))
}

/// Parses a secret's name. The error does not quote it, because it may be a misplaced value.
pub(super) fn secret_key(name: &str) -> ApiResult<SecretKey> {
    parse_secret_key(name).map_err(|rule| ApiError::invalid(format!("a secret's name {rule}")))
}
