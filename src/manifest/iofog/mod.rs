//! Converts the definitions received from an ioFog Controller to workloads, registries, models,
//! knowledge bases and mounted files. `docs/reference/iofog-fields.md` documents the mapping.
//!
//! The same definitions always give the same manifests, because any difference can recreate a
//! container. An invalid definition only fails the microservices that depend on it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};

use super::validate_set::ParseContext;
use super::workload::decode::{self, Document};
use crate::domain::ids::{EngineKind, Source};
use crate::domain::iofog::{ControllerDefinitions, ControllerItem, InvalidItem};
use crate::domain::protocol::{ManagedSnapshot, ManagedWorkload};
use crate::domain::spec::{CatalogItem, ItemKind};
use crate::util::text::quoted;
use crate::yaml::field::Field;
use crate::yaml::{self, Bounds, Diagnostic, Diagnostics};

mod conventions;
mod registries;
mod volume_mounts;
mod workload;

use conventions::Conventions;
use registries::Registries;
use volume_mounts::VolumeMounts;

/// The subdirectory that holds one directory per microservice, each with its `config.json`.
pub const CONFIG_DIR: &str = "config";
/// The name of the file that holds a microservice's configuration.
pub const CONFIG_FILE: &str = "config.json";
/// The subdirectory that holds one directory per volume mount.
pub const MOUNTS_DIR: &str = "mounts";

/// Maximum number of errors listed in the message about one invalid ioFog Controller definition.
const MAX_ERRORS_LISTED: usize = 5;

/// The contents of a directory's files, by relative path. The paths are validated.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The desired state that results from an ioFog Controller's definitions.
#[derive(Default)]
pub struct Conversion {
    /// The converted workloads, registries, models and knowledge bases. The caller must set
    /// `snapshot.sequence`.
    pub snapshot: ManagedSnapshot,
    /// The directories to write before `snapshot` is applied, keyed by absolute path.
    pub directories: BTreeMap<PathBuf, Files>,
    /// A log message for each invalid registry, volume mount, model or knowledge base, and for
    /// the settings of a microservice that were left out.
    pub warnings: Vec<String>,
    /// The invalid models and knowledge bases, for the status report to the ioFog Controller.
    pub invalid_items: Vec<InvalidItem>,
}

/// The settings and other definitions that the conversion of a microservice depends on.
struct Environment<'a> {
    directory: &'a Path,
    engine: Option<EngineKind>,
    registries: Registries,
    volume_mounts: VolumeMounts,
    /// The error message for each invalid model or knowledge base, by kind and name.
    invalid_items: BTreeMap<(ItemKind, &'a str), String>,
}

/// Converts an ioFog Controller's definitions for the agent with the UUID `agent_uuid`. `directory`
/// is the absolute path below which the mounted files are kept. A microservice with a field that
/// `engine` does not support is invalid.
pub fn convert(
    definitions: &ControllerDefinitions,
    agent_uuid: &str,
    directory: &Path,
    engine: Option<EngineKind>,
) -> Conversion {
    let mut result = Conversion::default();
    let mut environment = Environment {
        directory,
        engine,
        registries: Registries::new(&definitions.registries, &mut result),
        volume_mounts: VolumeMounts::new(&definitions.volume_mounts, directory, &mut result),
        invalid_items: BTreeMap::new(),
    };
    let models = definitions.models.iter().map(|item| (ItemKind::Model, item));
    let knowledge = definitions.knowledge.iter().map(|item| (ItemKind::Knowledge, item));
    for (kind, definition) in models.chain(knowledge) {
        match item(kind, definition, &environment.registries) {
            Ok(item) => result.snapshot.items.push(item),
            Err(error) => {
                let (noun, name) = (kind.as_str(), quoted(&definition.name));
                let message = format!("the ioFog Controller's {noun} {name} is invalid: {error}");
                result.warnings.push(message.clone());
                environment.invalid_items.insert((kind, &definition.name), message);
                let definition = definition.clone();
                result.invalid_items.push(InvalidItem { kind, definition, error });
            }
        }
    }
    let conventions = Conventions::new(agent_uuid, definitions);
    for (uid, microservice) in &definitions.microservices {
        // Write `config.json` for an invalid microservice too: its old container may still run.
        let config = directory.join(CONFIG_DIR).join(uid.as_str());
        result.directories.insert(config, config_files(&microservice.json["config"]));
        let plain = workload::manifest(uid, &microservice.json, &environment, &mut result.warnings)
            .map(Arc::new);
        let complete = |plain: Arc<_>| Arc::new(conventions.apply(uid, &microservice.json, &plain));
        let workload = ManagedWorkload {
            display_name: workload::display_name(uid, &microservice.json),
            manifest: plain.clone().map(complete),
            plain_manifest: plain.ok(),
            rebuild: microservice.rebuild,
        };
        result.snapshot.workloads.insert(uid.clone(), workload);
    }
    result
}

/// Returns the `config.json` file for a microservice's `config` field, which is normally a string
/// that holds JSON.
fn config_files(config: &Value) -> Files {
    let text = match config {
        Value::String(text) if !text.is_empty() => text.clone(),
        Value::String(_) | Value::Null => "{}".to_owned(),
        other => other.to_string(),
    };
    Files::from([(CONFIG_FILE.to_owned(), text.into_bytes())])
}

fn item(
    kind: ItemKind,
    item: &ControllerItem,
    registries: &Registries,
) -> Result<CatalogItem, String> {
    let id = item.registry_id.ok_or("registryId: is missing")?;
    let registry = registries.for_item(id).map_err(|error| format!("registryId: {error}"))?;
    let spec = json!({
        "registry": registry, "repo": item.repo, "revision": item.revision, "files": item.files,
        "format": item.format,
    });
    let document_kind = match kind {
        ItemKind::Model => "Model",
        ItemKind::Knowledge => "Knowledge",
    };
    let Document::Item(decoded) = decode_native(document_kind, &item.name, &spec)? else {
        unreachable!("the document has the kind of a catalog item");
    };
    let controller_id = Some(item.uuid.clone()).filter(|uuid| !uuid.is_empty());
    Ok(CatalogItem { source: Source::Managed, controller_id, ..decoded })
}

/// Decodes a `bargee/v1` document whose `spec` has the same keys as the Controller's definition.
fn decode_native(kind: &str, name: &str, spec: &Value) -> Result<Document, String> {
    let document = json!({
        "apiVersion": decode::API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec,
    });
    decode_json(&document, |root| decode::document(root, &mut ParseContext::new(None)))
}

/// Runs `decode` on `json`, within the size limits of a manifest file. The error message lists the
/// invalid fields.
fn decode_json<T>(json: &Value, decode: impl FnOnce(&Field) -> Option<T>) -> Result<T, String> {
    let mut diagnostics = RefCell::new(Diagnostics::default());
    let nodes = yaml::read(&json.to_string(), Bounds::FILE, diagnostics.get_mut());
    let decoded = nodes.first().and_then(|node| decode(&Field::root(node, &diagnostics)));
    let (errors, _) = diagnostics.take().into_parts();
    if errors.is_empty() {
        return decoded.ok_or_else(|| "the definition is empty".to_owned());
    }
    let describe = |Diagnostic { field, message, .. }: &Diagnostic| {
        let field = field.trim_start_matches("metadata.").trim_start_matches("spec.");
        let text = if field.is_empty() { message.clone() } else { format!("{field}: {message}") };
        text.replace(char::is_control, " ")
    };
    Err(errors.iter().take(MAX_ERRORS_LISTED).map(describe).collect::<Vec<_>>().join("; "))
}
