//! What rows and `workloads.json` have in common: how manifests, values from files and words are
//! written.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::StoredManifestParser;
use crate::domain::declared::WorkloadManifest;
use crate::domain::errand::OneOffRun;
use crate::domain::gather::Gather;
use crate::domain::names::Source;
use crate::domain::record::{Desired, Origin};
use crate::domain::time::Millis;

/// A manifest as it is embedded in other JSON, neither parsed nor escaped.
pub fn as_raw_json(manifest: &str) -> Result<&RawValue, String> {
    serde_json::from_str(manifest).map_err(|error| format!("manifest is not valid JSON: {error}"))
}

/// The hashes of values from files, by variable; manifests do not have them.
pub type SecretDigests = BTreeMap<String, String>;

/// Those of what was declared.
pub fn secret_digests(manifest: &WorkloadManifest) -> SecretDigests {
    let files = manifest.spec.env_files.iter();
    files.filter_map(|(name, file)| Some((name.clone(), file.secret_digest.clone()?))).gather()
}

/// What was declared, from a manifest that was accepted before.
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

/// A file of the manifests directory, in rows and in `workloads.json`.
#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct OriginRow<'a> {
    #[serde(borrow)]
    file: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "str::is_empty")]
    mount: Cow<'a, str>,
}

impl<'a> OriginRow<'a> {
    /// `origin` as it is written.
    pub fn from_domain(origin: &'a Origin) -> Self {
        Self { file: origin.file.as_ref().into(), mount: origin.mount.as_ref().into() }
    }

    /// The origin that was written.
    pub fn into_domain(self) -> Origin {
        Origin { file: self.file.into(), mount: self.mount.into() }
    }
}

/// How a workload is run that somebody waits for, in rows and in `workloads.json`.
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
    /// `errand` as it is written.
    pub fn from_domain(one_off: &OneOffRun) -> Self {
        let OneOffRun { auto_remove: removes, timeout, timed_out: is_late } = *one_off;
        Self { removes, timeout_ms: timeout.map(|span| span.0), is_late }
    }

    /// The errand that was written.
    pub fn into_domain(self) -> OneOffRun {
        let Self { removes, timeout_ms, is_late } = self;
        OneOffRun { auto_remove: removes, timeout: timeout_ms.map(Millis), timed_out: is_late }
    }
}

/// The source that `text` names.
pub fn parse_source(text: &str) -> Result<Source, String> {
    Source::parse(text).ok_or_else(|| format!("unknown source {text:?}"))
}

/// The desired state that `text` names.
pub fn parse_desired(text: &str) -> Result<Desired, String> {
    Desired::parse(text).ok_or_else(|| format!("unknown desired state {text:?}"))
}
