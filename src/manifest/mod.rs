//! Parses and validates manifest files.
//!
//! All errors in all files are reported, each with file, line and field. No field is silently
//! ignored. `docs/manifest.md` documents the fields.

use std::cell::RefCell;

use self::placement::ClusterFields;
use crate::domain::cluster::desired::{ClusterDocuments, Placement, WorkloadDocument};
use crate::domain::ids::EngineKind;
use crate::domain::spec::{
    CatalogItem, NewSecret, Registry, SecretDocument, ValidationError, WorkloadManifest,
};
use crate::domain::status::RegistryStatus;
use crate::limits::{BODY_BYTES, MANIFEST_ERRORS, STORED_MANIFEST_BYTES};
use crate::yaml::field::Field;
use crate::yaml::{self, Bounds, Diagnostic, Diagnostics};

mod catalog;
mod cluster;
pub(crate) mod control_plane;
pub mod diff;
mod edgelet;
mod enums;
pub mod iofog;
mod microservice;
mod placement;
mod quantity;
mod registry;
mod schema;
mod secret;
mod strings;
mod translate;
mod validate_set;
mod workload;

pub use cluster::{export, with_node_env};
pub use placement::override_rollout;
pub use secret::{parse_secret_key, render_secret};
use validate_set::ParseContext;
use workload::decode::{self, Document};

#[cfg(test)]
mod tests;

/// Size limits for manifests that the agent stored itself. They are higher than for input files,
/// because defaults are filled in.
const STORED: Bounds = Bounds {
    bytes: STORED_MANIFEST_BYTES,
    // A stored manifest was already checked when it was applied, so its YAML nodes and indicator
    // characters, such as `,` and `[`, are only limited by its size in bytes.
    nodes: STORED_MANIFEST_BYTES,
    indicators: STORED_MANIFEST_BYTES,
};

/// The workloads, registries, models and knowledge bases defined by a set of manifest files.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Documents {
    /// The workloads defined in the manifest files. No two have the same application and name.
    pub workloads: Vec<WorkloadManifest>,
    /// The image registries defined in the manifest files. No two have the same name.
    pub registries: Vec<Registry>,
    /// The models and knowledge bases defined in the manifest files. No two have the same key.
    pub items: Vec<CatalogItem>,
    /// The secrets defined in the manifest files. No two have the same application and name.
    pub secrets: Vec<SecretDocument>,
    /// The versions of `secrets`, which the agent fills in when it has stored their values.
    pub new_secrets: Vec<NewSecret>,
    /// The workload that a manifest of kind `ControlPlane` defines. It is not in `workloads`.
    pub control_plane: Option<WorkloadManifest>,
    /// The line of `kind: ControlPlane` in its file, or 0 if there is no control plane.
    pub control_plane_line: usize,
}

/// Parses manifest files that are applied together, given as `(name, text)`. Fields that `engine`
/// does not support are rejected. If `engine` is `None`, that check happens when the container is
/// created.
///
/// # Errors
/// Returns all errors in file order. Beyond [`MANIFEST_ERRORS`], a final entry says how many were
/// omitted.
pub fn parse(
    files: &[(String, String)],
    engine: Option<EngineKind>,
) -> Result<Documents, Vec<ValidationError>> {
    parse_with_registries(files, engine, &[])
}

/// Like [`parse`], but edgelet manifests can also refer to the node's existing `registries` by
/// their numeric IDs.
///
/// # Errors
/// Returns all errors, as [`parse`] does.
pub fn parse_with_registries(
    files: &[(String, String)],
    engine: Option<EngineKind>,
    registries: &[RegistryStatus],
) -> Result<Documents, Vec<ValidationError>> {
    let mut context = ParseContext::new(engine);
    context.edgelet_registries = edgelet::Registries::new(registries, files);
    let mut all = Documents::default();
    for document in decode_files(files, context)? {
        match document {
            Document::Workload(workload, _) => all.workloads.push(*workload),
            Document::Registry(registry) => all.registries.push(registry),
            Document::Secret(secret) => all.secrets.push(secret),
            Document::Item(item) => all.items.push(item),
            Document::ControlPlane(manifest, line) => {
                (all.control_plane, all.control_plane_line) = (Some(*manifest), line);
            }
            Document::Node(..) => unreachable!("a node is only decoded for a cluster"),
        }
    }
    Ok(all)
}

/// Parses manifest files that are deployed to a cluster together. Unlike [`parse`], it accepts
/// `spec.placement`, `spec.rollout` and `kind: Node`, and rejects inline registry passwords. A
/// workload without a placement gets `default`.
///
/// # Errors
/// Returns all errors, as [`parse`] does.
pub fn parse_for_cluster(
    files: &[(String, String)],
    default: Option<&Placement>,
) -> Result<ClusterDocuments, Vec<ValidationError>> {
    let mut all = ClusterDocuments::default();
    for document in decode_files(files, ParseContext::for_cluster())? {
        match document {
            Document::Workload(manifest, ClusterFields { placement, policy }) => {
                let placement = placement.or_else(|| default.cloned());
                all.workloads.push(WorkloadDocument { manifest: *manifest, placement, policy });
            }
            Document::Registry(registry) => all.registries.push(cluster::registry(registry)),
            Document::Secret(secret) => all.secrets.push(secret),
            Document::Item(_) => unreachable!("a catalog item is rejected in a cluster"),
            Document::ControlPlane(..) => unreachable!("a control plane is rejected in a cluster"),
            Document::Node(name, settings) => all.nodes.push((name, settings)),
        }
    }
    Ok(all)
}

/// Decodes all documents in `files`, of which there must be at least one.
fn decode_files<'a>(
    files: &'a [(String, String)],
    mut context: ParseContext<'a>,
) -> Result<Vec<Document>, Vec<ValidationError>> {
    let mut errors = ErrorList::default();
    let mut all = Vec::new();
    for (name, text) in files {
        context.begin_file(name);
        let mut diagnostics = RefCell::new(Diagnostics::default());
        for node in yaml::read(text, Bounds::FILE, diagnostics.get_mut()) {
            all.extend(decode::document(&Field::root(&node, &diagnostics), &mut context));
        }
        errors.add(name, diagnostics.take());
    }
    if all.is_empty() && errors.kept.is_empty() {
        let file = files.first().map(|(name, _)| name.as_str()).unwrap_or_default();
        let message = match files.len() {
            0 | 1 => "no workload is defined in this file",
            _ => "no workload is defined in this file or the following files",
        };
        errors.add_file_error(file, message);
    }
    errors.finish().map_or(Ok(all), Err)
}

/// Renders a manifest like [`WorkloadManifest::json`], but with `***` for each environment value.
pub fn masked_json(manifest: &WorkloadManifest) -> String {
    let mut spec = manifest.spec.clone();
    spec.env.iter_mut().for_each(|(_, value)| *value = "***".to_owned());
    workload::render::manifest(&manifest.key, &manifest.labels, &spec)
}

/// Parses a manifest that the agent stored as [`WorkloadManifest::json`]. Fails with a one-sentence
/// message if the text is not a valid stored manifest.
pub fn parse_stored(text: &str) -> Result<WorkloadManifest, String> {
    let mut diagnostics = RefCell::new(Diagnostics::default());
    let manifest = match yaml::read(text, STORED, diagnostics.get_mut()).as_slice() {
        [node] => {
            decode::document(&Field::root(node, &diagnostics), &mut ParseContext::for_stored())
        }
        _ => None,
    };
    match (diagnostics.take().into_parts().0.into_iter().next(), manifest) {
        (None, Some(Document::Workload(manifest, _))) => Ok(*manifest),
        (None, _) => Err("the stored manifest does not contain exactly one workload".to_owned()),
        (Some(mut diagnostic), _) => {
            // The message can quote a value, and the error appears in conditions and reports.
            diagnostic.message = "is not valid in this version of bargee".to_owned();
            Err(validation_error("stored manifest", diagnostic).to_string())
        }
    }
}

/// Converts a manifest file's bytes to text for [`parse`]. Fails if the file is too large or is not
/// UTF-8.
pub fn text(name: &str, bytes: Vec<u8>) -> Result<String, ValidationError> {
    yaml::text(bytes, BODY_BYTES).map_err(|diagnostic| validation_error(name, diagnostic))
}

fn validation_error(file: &str, diagnostic: Diagnostic) -> ValidationError {
    let Diagnostic { line, field, message, conflict } = diagnostic;
    ValidationError { file: file.to_owned(), line, field, message, conflict }
}

/// Collects the validation errors of manifest files that are applied together. The first ones are
/// kept and the rest are only counted.
#[derive(Default)]
struct ErrorList {
    kept: Vec<ValidationError>,
    omitted: usize,
}

impl ErrorList {
    fn add(&mut self, file: &str, diagnostics: Diagnostics) {
        let (diagnostics, omitted) = diagnostics.into_parts();
        let capacity = MANIFEST_ERRORS - self.kept.len();
        self.omitted += omitted + diagnostics.len().saturating_sub(capacity);
        let kept = diagnostics.into_iter().take(capacity);
        self.kept.extend(kept.map(|diagnostic| validation_error(file, diagnostic)));
    }

    fn add_file_error(&mut self, file: &str, message: &str) {
        self.kept.push(ValidationError::new(file.to_owned(), 0, String::new(), message.to_owned()));
    }

    /// Returns the collected manifest validation errors, or `None` if there are none.
    fn finish(mut self) -> Option<Vec<ValidationError>> {
        let file = self.kept.last()?.file.clone();
        if self.omitted > 0 {
            self.add_file_error(&file, &format!("and {} more", self.omitted));
        }
        Some(self.kept)
    }
}
