//! Encodings shared by database rows and `workloads.json`: manifests, secret digests, one-off run
//! options and enum values.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::domain::ids::{Origin, Source};
use crate::domain::record::Desired;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::spec::workload::WorkloadManifest;
use crate::domain::time::Millis;
use crate::store::StoredManifestParser;

/// Validates a JSON manifest and wraps it so that it can be embedded verbatim in other JSON.
pub fn as_raw_json(manifest: &str) -> Result<&RawValue, String> {
    serde_json::from_str(manifest).map_err(|error| format!("manifest is not valid JSON: {error}"))
}

/// Digests of environment values read from secret files, keyed by variable name. They are not part
/// of the manifest text.
pub type SecretDigests = BTreeMap<String, String>;

/// Collects the digests of the secret files that a manifest refers to.
pub fn secret_digests(manifest: &WorkloadManifest) -> SecretDigests {
    let files = manifest.spec.env_files.iter();
    files.filter_map(|(name, file)| Some((name.clone(), file.secret_digest.clone()?))).collect()
}

/// Parses a stored manifest and attaches its secret digests. Fails if the manifest no longer passes
/// validation.
pub fn parse_manifest(
    manifest: &RawValue,
    mut digests: SecretDigests,
    parse: StoredManifestParser<'_>,
) -> Result<Arc<WorkloadManifest>, String> {
    let mut parsed =
        parse(manifest.get()).map_err(|error| format!("manifest is no longer valid: {error}"))?;
    for (name, file) in &mut parsed.spec.env_files {
        file.secret_digest = digests.remove(name);
    }
    Ok(Arc::new(parsed))
}

/// The stored form of a reference to a file in the manifests directory.
#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct OriginRow<'a> {
    #[serde(borrow)]
    file: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "str::is_empty")]
    mount: Cow<'a, str>,
}

impl<'a> OriginRow<'a> {
    pub fn from_domain(origin: &'a Origin) -> Self {
        Self { file: origin.file.as_ref().into(), mount: origin.mount.as_ref().into() }
    }

    pub fn into_domain(self) -> Origin {
        Origin { file: self.file.into(), mount: self.mount.into() }
    }
}

/// The stored form of a one-off run's options.
#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct OneOffRunRow {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removes: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_late: bool,
}

impl OneOffRunRow {
    pub fn from_domain(one_off: &OneOffRun) -> Self {
        let OneOffRun { auto_remove: removes, timeout, timed_out: is_late } = *one_off;
        Self { removes, timeout_ms: timeout.map(|span| span.0), is_late }
    }

    pub fn into_domain(self) -> OneOffRun {
        let Self { removes, timeout_ms, is_late } = self;
        OneOffRun { auto_remove: removes, timeout: timeout_ms.map(Millis), timed_out: is_late }
    }
}

/// Parses the stored name of a manifest source, such as `local` or `directory`.
pub fn parse_source(text: &str) -> Result<Source, String> {
    Source::parse(text).ok_or_else(|| format!("unknown source {text:?}"))
}

/// Parses the stored name of a workload's desired state.
pub fn parse_desired(text: &str) -> Result<Desired, String> {
    Desired::parse(text).ok_or_else(|| format!("unknown desired state {text:?}"))
}
