//! Converts one of the ioFog Controller's microservices to a workload manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::{CONFIG_DIR, Environment, decode_json};
use crate::domain::ids::{DnsLabel, Uid};
use crate::domain::spec::WorkloadManifest;
use crate::manifest::microservice::{self, Format, Volume, VolumeType};
use crate::manifest::strings::label_error;
use crate::manifest::translate::{self, Pair, copy_given, given, list, mapping, text};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::workload::decode::Document;
use crate::manifest::workload::render;
use crate::util::text::{digits, hex, quoted};
use crate::yaml::Node;
use crate::yaml::field::{Field, Members};

/// The application name for microservices from ioFog Controller 3.0, which does not send one.
const DEFAULT_APPLICATION: &str = "iofog";
/// The directory in a container that holds the microservice's `config.json`.
const CONFIG_TARGET: &str = "/etc/bargee";
/// Maximum length of the readable prefix when a name is converted to a DNS label. A hyphen and an
/// 8-digit hash follow the prefix.
const DERIVED_PREFIX_BYTES: usize = 54;
/// Maximum size of a label's key and value together, which is containerd's limit.
const MAX_LABEL_BYTES: usize = 4096;
/// Maximum number of characters of a microservice's name in messages.
const MAX_DISPLAY_NAME_CHARS: usize = 200;

/// Returns a microservice's application name and its own name, as the ioFog Controller has them.
pub fn names<'a>(uid: &'a Uid, json: &'a Value) -> (&'a str, &'a str) {
    let name = |key: &str| json[key].as_str().filter(|name| !name.is_empty());
    (name("application").unwrap_or(DEFAULT_APPLICATION), name("name").unwrap_or(uid.as_str()))
}

/// Returns a microservice's `application/name` for messages.
pub fn display_name(uid: &Uid, json: &Value) -> String {
    let (application, name) = names(uid, json);
    let text = format!("{application}/{name}");
    text.chars().filter(|c| !c.is_control()).take(MAX_DISPLAY_NAME_CHARS).collect()
}

/// Returns `name` if it is a DNS label, and otherwise a similar label that ends in a hash of
/// `name`. Changing this function would rename workloads and their volumes.
fn dns_label(name: &str) -> String {
    if DnsLabel::parse(name).is_ok() {
        return name.to_owned();
    }
    let replace = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let prefix: String = name.chars().map(replace).take(DERIVED_PREFIX_BYTES).collect();
    let label = format!("{prefix}-{}", hex(&Sha256::digest(name)[..4]));
    label.trim_start_matches('-').to_owned()
}

/// Converts a microservice from the ioFog Controller to a workload manifest. The error message
/// lists the invalid fields under the names that the Controller uses. Adds a message to `warnings`
/// for each kind of setting that is left out.
pub fn manifest(
    uid: &Uid,
    json: &Value,
    environment: &Environment,
    warnings: &mut Vec<String>,
) -> Result<WorkloadManifest, String> {
    let fields = json.as_object().ok_or("the microservice is not a JSON object")?;
    let fields = normalize(fields, &mut |setting| {
        let name = display_name(uid, json);
        warnings.push(format!("the ioFog Controller's microservice {name}: ignoring {setting}"));
    });
    let Document::Workload(mut manifest, _) = decode_json(&fields, |root| {
        let members = root.mapping("a microservice")?;
        let (application, name) = names(uid, json);
        let metadata = [
            ("name", Some(text(root, dns_label(name)))),
            ("application", Some(text(root, dns_label(application)))),
            ("labels", copy_given(&members, "annotations")),
        ];
        let spec = mapping(root, spec(root, &members, uid, environment)?);
        let mut context = ParseContext::new(environment.engine);
        translate::decode(root, "Workload", (mapping(root, metadata), spec), &mut context)
    })?
    else {
        unreachable!("the document has the kind Workload");
    };
    let WorkloadManifest { key, labels, spec, json } = &mut *manifest;
    for (kind, mount) in &spec.catalog {
        let error =
            |name: &DnsLabel| environment.invalid_items.get(&(*kind, name.as_str())).cloned();
        if let Some(error) = mount.items.iter().find_map(error) {
            return Err(format!("{}: {error}", kind.plural()));
        }
    }
    // The Controller sends ports and volumes in varying order. Sort them, because a different order
    // would change the spec's hash and recreate the container.
    spec.ports.sort();
    spec.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    *json = render::manifest(key, labels, spec).into();
    Ok(*manifest)
}

/// Converts a microservice's JSON fields from any ioFog Controller version to one form. Removes
/// fields that have no effect but would fail workload validation, such as ports on the host
/// network, and describes each to `warn`.
fn normalize(fields: &Map<String, Value>, warn: &mut dyn FnMut(&str)) -> Value {
    let mut fields = fields.clone();
    let is_true = |fields: &Map<String, Value>, key: &str| fields.get(key) == Some(&true.into());
    fields.remove("config");
    if is_true(&fields, "rootHostAccess") {
        fields.extend(["hostNetworkMode", "isPrivileged"].map(|key| (key.to_owned(), true.into())));
    }
    for (flag, key) in [("hostNetworkMode", "portMappings"), ("isPrivileged", "capDrop")] {
        if is_true(&fields, flag)
            && let Some(Value::Array(removed)) = fields.remove(key)
            && !removed.is_empty()
        {
            warn(&format!("{key}, which has no effect with {flag}"));
        }
    }
    for key in ["capAdd", "capDrop"] {
        if let Some(Value::Array(capabilities)) = fields.get_mut(key) {
            let mut seen = BTreeSet::new();
            capabilities.retain(|capability| seen.insert(capability.to_string()));
        }
    }
    if let Some(annotations) = fields.get_mut("annotations") {
        *annotations = labels(annotations, warn).into_iter().collect();
    }
    Value::Object(fields)
}

/// Returns the annotations that are valid labels. The others only cause a warning, because labels
/// do not affect how a container runs. `annotations` is an object, or a JSON string that holds one.
fn labels(annotations: &Value, warn: &mut dyn FnMut(&str)) -> BTreeMap<String, String> {
    let parsed = annotations.as_str().and_then(|text| serde_json::from_str::<Value>(text).ok());
    let annotations = parsed.as_ref().unwrap_or(annotations);
    let is_unset =
        annotations.is_null() || annotations == "" || *annotations == Value::Array(Vec::new());
    if !annotations.is_object() && !is_unset {
        warn("annotations, which is not a JSON object");
    }
    let entries = annotations.as_object().into_iter().flatten();
    let labels = entries.map(|(key, value)| {
        (key.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    });
    let is_valid = |(key, value): &(String, String)| {
        label_error(key).is_none()
            && !key.contains('=')
            && !value.contains('\0')
            && key.len() + value.len() <= MAX_LABEL_BYTES
    };
    let (valid, invalid): (BTreeMap<_, _>, _) = labels.partition(is_valid);
    if let Some(first) = invalid.keys().next() {
        let (count, first) = (invalid.len(), quoted(first));
        warn(&format!("annotations that are not valid labels: {first} ({count} in total)"));
    }
    valid
}

/// Translates the microservice `root`, whose entries are `members`, to a workload's `spec`.
fn spec(
    root: &Field,
    members: &Members,
    uid: &Uid,
    environment: &Environment,
) -> Option<Vec<Pair<'static>>> {
    let mut pairs = microservice::container(members, Format::Controller);
    if given(members, "commands").is_none() {
        pairs.push(("command", copy_given(members, "cmd")));
    }
    let ports = given(members, "portMappings");
    pairs.extend([
        ("ports", ports.map(|field| microservice::ports(&field, Format::Controller))),
        ("volumes", Some(volumes(root, members, uid, environment))),
        ("schedule", copy_given(members, "schedule")),
    ]);
    pairs.extend(microservice::catalog_mounts(members, Format::Controller));
    let image_field = members.required_field("imageId")?;
    let image = image_field.text("an image such as nginx:1.27")?;
    let source = members.required_field("registryId")?.parse("a number", |id| {
        environment.registries.for_image(digits(id).ok_or("must be a number")?, image)
    })?;
    pairs.extend(source.pairs(&image_field));
    Some(pairs)
}

/// Translates `volumeMappings`, and adds the mount for `config`. Every microservice gets that
/// mount, so that setting `config` later does not recreate its container.
fn volumes(root: &Field, members: &Members, uid: &Uid, environment: &Environment) -> Node {
    let source = |volume: Volume| match volume.kind {
        VolumeType::Bind => Ok(volume.name.to_owned()),
        // Workloads in one application share volumes by name, so add the microservice's UUID to
        // keep this volume private.
        VolumeType::Private => Ok(format!("{}-{uid}", volume.name)),
        VolumeType::Shared => Err("a volume with scope: shared is not supported; use type bind \
             to share a host directory"
            .to_owned()),
        VolumeType::VolumeMount => {
            environment.volume_mounts.host_path(volume.name).map(|path| path.display().to_string())
        }
    };
    let config = environment.directory.join(CONFIG_DIR).join(uid.as_str());
    let config = [
        ("source", Some(text(root, config.display()))),
        ("target", Some(text(root, CONFIG_TARGET))),
        ("readOnly", Some(text(root, true))),
    ];
    let config = Node { original_path: Some("config".into()), ..mapping(root, config) };
    let field = given(members, "volumeMappings");
    let volumes = field.map(|field| microservice::volumes(&field, Format::Controller, source));
    list(field.as_ref().unwrap_or(root), volumes.into_iter().flatten().chain([config]))
}
