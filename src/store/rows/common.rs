//! Encodings shared by database rows and `workloads.json`: manifests, secret digests, `bargee run`
//! options and enum values.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::assignment::AssignmentRow;
use crate::domain::ids::{Origin, Source};
use crate::domain::record::{AppliedAssignment, Desired, OneOffRun};
use crate::domain::spec::WorkloadManifest;
use crate::domain::time::Millis;
use crate::store::StoredManifestParser;

/// Validates a JSON manifest and wraps it so that it can be embedded verbatim in other JSON.
pub fn as_raw_json(manifest: &str) -> Result<&RawValue, String> {
    serde_json::from_str(manifest).map_err(|error| format!("manifest is not valid JSON: {error}"))
}

/// Digests of the environment values that a workload reads from secret files, keyed as in
/// `Spec::secret_files`. The digests are not part of the manifest text.
pub type SecretDigests = BTreeMap<String, String>;

/// Collects the digests of the secret files that a manifest refers to.
pub fn secret_digests(manifest: &WorkloadManifest) -> SecretDigests {
    let files = manifest.spec.secret_files();
    files.filter_map(|(key, file)| Some((key, file.secret_digest.clone()?))).collect()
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
    for (key, file) in parsed.spec.secret_files_mut() {
        file.secret_digest = digests.remove(&key);
    }
    Ok(Arc::new(parsed))
}

/// Returns true if a field has its default value and can be omitted from the stored JSON, which
/// keeps most workload rows below 1.5 KiB.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The stored form of a reference to a file in the manifests directory.
#[derive(Serialize, Deserialize, PartialEq)]
pub struct OriginRow {
    file: String,
    #[serde(default, skip_serializing_if = "is_default")]
    mount: String,
}

impl OriginRow {
    pub fn from_domain(origin: &Origin) -> Self {
        Self { file: origin.file.to_string(), mount: origin.mount.to_string() }
    }

    pub fn into_domain(self) -> Origin {
        Origin { file: self.file.into(), mount: self.mount.into() }
    }
}

/// The stored form of how a workload was submitted: its source and, if it has them, its manifest
/// file, its assignment and its `bargee run` options.
#[derive(Serialize, Deserialize)]
pub struct SubmissionRow {
    pub source: String,
    #[serde(skip_serializing_if = "is_default")]
    pub origin: Option<OriginRow>,
    #[serde(skip_serializing_if = "is_default")]
    pub assignment: Option<AssignmentRow>,
    /// The options of a job started with `bargee run`. The JSON key is part of the on-disk format
    /// and must not change.
    #[serde(rename = "errand", skip_serializing_if = "is_default")]
    pub one_off: Option<OneOffRunRow>,
}

impl SubmissionRow {
    pub fn new(
        source: Source,
        origin: Option<&Origin>,
        assignment: Option<&AppliedAssignment>,
        one_off: Option<OneOffRun>,
    ) -> Self {
        let (origin, one_off) =
            (origin.map(OriginRow::from_domain), one_off.map(OneOffRunRow::from_domain));
        let assignment = assignment.map(AssignmentRow::from_domain);
        Self { source: source.as_str().to_owned(), origin, assignment, one_off }
    }
}

/// The stored form of the options of a job started with `bargee run`.
#[derive(Serialize, Deserialize, PartialEq)]
pub struct OneOffRunRow {
    #[serde(rename = "removes", default, skip_serializing_if = "is_default")]
    auto_remove: bool,
    #[serde(rename = "timeoutMs", skip_serializing_if = "is_default")]
    timeout_ms: Option<u64>,
    #[serde(rename = "isLate", default, skip_serializing_if = "is_default")]
    timed_out: bool,
}

impl OneOffRunRow {
    fn from_domain(OneOffRun { auto_remove, timeout, timed_out }: OneOffRun) -> Self {
        Self { auto_remove, timeout_ms: timeout.map(|timeout| timeout.0), timed_out }
    }

    pub fn into_domain(self) -> OneOffRun {
        let Self { auto_remove, timeout_ms, timed_out } = self;
        OneOffRun { auto_remove, timeout: timeout_ms.map(Millis), timed_out }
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
