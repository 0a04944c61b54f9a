//! Decodes edgelet's `Registry` manifests, and the numeric IDs by which other edgelet manifests
//! refer to a registry. ID 4 becomes a `Registry` resource named `registry-4`, and so on. IDs 1 to
//! 3 are built in.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::API_VERSION;
use crate::domain::ids::DnsLabel;
use crate::domain::spec::RegistryKind;
use crate::domain::spec::image_ref::{self, DOCKER_HUB};
use crate::domain::status::RegistryStatus;
use crate::manifest::enums::{self, choice};
use crate::manifest::microservice::{self, ImageSource};
use crate::manifest::quantity::number;
use crate::manifest::translate::{self, Pair, copy, copy_given, given, mapping, text};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::workload::decode::Document;
use crate::util::text::digits;
use crate::yaml::field::{Field, Members, Schema};
use crate::yaml::{self, Bounds, Diagnostics};

const DOCKER_HUB_ID: u32 = 1;
/// The ID of edgelet's built-in pseudo-registry `from_cache`, whose images are never pulled.
const FROM_CACHE_ID: u32 = 2;
const HUGGING_FACE_ID: u32 = 3;
const FIRST_USER_ID: u32 = 4;
const NAME_PREFIX: &str = "registry-";

/// The keys allowed under `metadata`, which is optional and has no effect, because edgelet
/// identifies a registry by its numeric ID.
const METADATA: Schema = Schema { path: "metadata", keys: &["name", "namespace", "labels"] };

/// The keys allowed under `spec`. `email` is ignored, because registry servers no longer use it.
const SPEC: Schema = Schema {
    path: "spec",
    keys: &["id", "type", "url", "private", "username", "password", "email", "ca", "insecure"],
};

/// A registry's protocol and host.
type Address = (RegistryKind, String);

/// The registries that edgelet manifests can select, by ID.
#[derive(Default)]
pub struct Registries(BTreeMap<u32, Address>);

impl Registries {
    /// Collects the node's existing `Registry` resources and the ones defined in the manifest
    /// `files`, so that the order of documents does not matter. Errors in `files` are ignored here,
    /// and reported when the files are decoded.
    pub fn new(configured: &[RegistryStatus], files: &[(String, String)]) -> Self {
        let configured = configured.iter().filter_map(|registry| {
            let id = digits(registry.name.as_str().strip_prefix(NAME_PREFIX)?)?;
            let is_user_id = id >= FIRST_USER_ID && name(id) == registry.name;
            is_user_id.then(|| (id, (registry.kind, registry.host.clone())))
        });
        let mut all = Self(configured.collect());
        let mut without_id = Vec::new();
        for (_, text) in files.iter().filter(|(_, text)| text.contains(API_VERSION)) {
            let mut ignored = RefCell::new(Diagnostics::default());
            for node in yaml::read(text, Bounds::FILE, ignored.get_mut()) {
                match declaration(&Field::root(&node, &ignored)) {
                    Some((Some(id), address)) => drop(all.0.insert(id, address)),
                    Some((None, address)) => without_id.push(address),
                    None => {}
                }
            }
        }
        for address in without_id {
            all.0.insert(all.id_for(&address), address);
        }
        all
    }

    /// Returns the ID of the registry at `address`, or else the lowest free ID.
    fn id_for(&self, address: &Address) -> u32 {
        let existing = self.0.iter().find(|(_, known)| *known == address).map(|(id, _)| *id);
        let free = || (FIRST_USER_ID..).find(|id| !self.0.contains_key(id));
        existing.or_else(free).expect("there are fewer registries than IDs")
    }
}

fn name(id: u32) -> DnsLabel {
    DnsLabel::parse(&format!("{NAME_PREFIX}{id}")).expect("a number is valid in a DNS label")
}

/// Returns the ID and address of a registry, if the document `root` is an edgelet `Registry`.
fn declaration(root: &Field) -> Option<(Option<u32>, Address)> {
    let document = root.mapping("a mapping")?;
    let value = |key| document.get(key)?.text("a string");
    if (value("apiVersion")?, value("kind")?) != (API_VERSION, "Registry") {
        return None;
    }
    id_and_address(&document.get("spec")?.mapping("a mapping")?)
}

fn id_and_address(spec: &Members) -> Option<(Option<u32>, Address)> {
    let id = given(spec, "id").map_or(Some(None), |field| match number(0..=u32::MAX)(&field)? {
        0 => Some(None),
        1..FIRST_USER_ID => field.reject("the IDs 1 to 3 are built in; use 4 or higher"),
        id => Some(Some(id)),
    });
    let kind = given(spec, "type")
        .map_or(Some(RegistryKind::Oci), |field| choice(enums::REGISTRY_KIND)(&field))?;
    let host = spec.required("url", |field| {
        field.parse("a registry's host or URL", |url| microservice::registry_host(url, kind))
    });
    Some((id?, (kind, host?)))
}

/// Decodes a `Registry` document, whose top-level entries are `document`. If it is invalid, records
/// validation errors.
pub fn registry(root: &Field, document: &Members, context: &mut ParseContext) -> Option<Document> {
    if let Some(metadata) = given(document, "metadata") {
        metadata.members(&METADATA);
    }
    let field = document.required_field("spec")?;
    let spec = field.members(&SPEC)?;
    let is_private = spec.required("private", enums::flag);
    let (id, address) = id_and_address(&spec)?;
    let id = id.unwrap_or_else(|| context.edgelet_registries.id_for(&address));
    let ((kind, host), url) = (address, spec.get("url")?);
    let is_plain_http = url.text("a URL")?.starts_with("http://");
    let insecure = is_plain_http.then(|| text(&url, true));
    let ca = given(&spec, "ca").and_then(|field| {
        let pem = field.parse("a base64-encoded certificate", microservice::registry_ca)?;
        Some(text(&field, pem))
    });
    let mut pairs = vec![
        ("type", Some(text(&field, kind.as_str()))),
        ("url", Some(text(&url, host))),
        ("ca", ca),
        ("insecure", insecure.or_else(|| copy_given(&spec, "insecure"))),
    ];
    pairs.extend(login(&spec, kind, is_private?));
    // The resource's name is derived from `id`, or else from `url`, so an error about the name,
    // such as a duplicate, points to that field.
    let identity = given(&spec, "id").unwrap_or(url);
    let metadata = mapping(&identity, [("name", Some(text(&identity, name(id))))]);
    translate::decode(root, "Registry", (metadata, mapping(&field, pairs)), context)
}

fn login(spec: &Members, kind: RegistryKind, is_private: bool) -> Vec<Pair<'static>> {
    if !is_private {
        for field in ["username", "password"].iter().filter_map(|key| given(spec, key)) {
            field.report("has no effect with private: false; remove it or set private: true");
        }
        return Vec::new();
    }
    // Hugging Face identifies the user by the access token alone.
    let username = copy_given(spec, "username").filter(|_| kind == RegistryKind::Oci);
    vec![("username", username), ("password", spec.required("password", |field| Some(copy(field))))]
}

/// Decodes the ID by which an edgelet manifest selects a registry.
fn selected_id(field: &Field) -> Option<u32> {
    let expected = "a registry's numeric ID (built in: 1 for Docker Hub, 2 for from_cache, 3 for \
                    Hugging Face)";
    field.parse_opt(expected, |text| digits::<u32>(text).filter(|id| *id > 0))
}

/// Decodes the registry ID of a `Model` or `Knowledge` into the registry's name.
pub fn item_registry(field: &Field) -> Option<DnsLabel> {
    match selected_id(field)? {
        DOCKER_HUB_ID => DnsLabel::parse("docker-hub").ok(),
        FROM_CACHE_ID => field.reject("registry 2 (from_cache) only holds container images"),
        HUGGING_FACE_ID => DnsLabel::parse("huggingface").ok(),
        id => Some(name(id)),
    }
}

/// Decodes an image and the ID of its registry. As in edgelet, an image without a registry is never
/// pulled.
pub fn image_source(
    image: &Field,
    registry: Option<Field>,
    context: &ParseContext,
) -> Option<ImageSource> {
    let image = image.text("an image such as nginx:1.27")?;
    let Some(field) = registry else { return Some(ImageSource::cached(image)) };
    let id = selected_id(&field)?;
    match (id, context.edgelet_registries.0.get(&id)) {
        (DOCKER_HUB_ID, _) => Some(ImageSource::in_registry(image, None, DOCKER_HUB)),
        (FROM_CACHE_ID, _) => Some(ImageSource::cached(image)),
        (HUGGING_FACE_ID, _) | (_, Some((RegistryKind::HuggingFace, _))) => {
            field.reject(format!("registry {id} has the type hf, which holds no container images"))
        }
        (_, Some((RegistryKind::Oci, host))) => {
            Some(ImageSource::in_registry(image, Some(name(id)), host))
        }
        // The `Registry` may be defined later, for example by another file in the manifests
        // directory. The image already includes its host, so only the pull needs the `Registry`.
        (_, None) if image_ref::explicit_host(image).is_some() => {
            let source = ImageSource::in_registry(image, None, DOCKER_HUB);
            Some(ImageSource { registry: Some(name(id)), ..source })
        }
        (_, None) => field.reject(format!(
            "no registry has the ID {id}; deploy its Registry manifest first or together with \
             this one"
        )),
    }
}
