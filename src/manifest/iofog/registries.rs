//! Converts the ioFog Controller's registries, and looks them up by ID.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Conversion, decode_native};
use crate::domain::ids::{DnsLabel, Source};
use crate::domain::iofog::{ControllerRegistry, REGISTRY_PREFIX};
use crate::domain::spec::{Registry, RegistryKind};
use crate::manifest::microservice::{self, ImageSource};
use crate::manifest::workload::decode::Document;

/// The URL of the Controller's built-in registry for images that are never pulled.
const FROM_CACHE: &str = "from_cache";

/// The ioFog Controller's registries by ID, with an error message in place of each invalid one.
/// `Ok(None)` is the built-in pseudo-registry `from_cache`, whose images are never pulled.
pub struct Registries(BTreeMap<u64, Result<Option<Registry>, String>>);

impl Registries {
    /// Converts the Controller's registries. Adds the valid ones to `result`, and a warning for
    /// each of the others.
    pub fn new(definitions: &[ControllerRegistry], result: &mut Conversion) -> Self {
        let convert = |definition: &ControllerRegistry| {
            let id = definition.id;
            let registry = (definition.url != FROM_CACHE).then(|| registry(definition)).transpose();
            let describe =
                |error| format!("the ioFog Controller's registry {id} is invalid: {error}");
            (id, registry.map_err(describe))
        };
        let all = Self(definitions.iter().map(convert).collect());
        for registry in all.0.values().cloned() {
            match registry {
                Ok(registry) => result.snapshot.registries.extend(registry),
                Err(message) => result.warnings.push(message),
            }
        }
        all
    }

    fn get(&self, id: u64) -> Result<Option<&Registry>, String> {
        let unknown = || format!("the ioFog Controller has no registry with the ID {id}");
        self.0.get(&id).ok_or_else(unknown)?.as_ref().map(Option::as_ref).map_err(String::clone)
    }

    /// Returns how `image` is pulled from the ioFog Controller's registry with the ID `id`.
    pub fn for_image(&self, id: u64, image: &str) -> Result<ImageSource, String> {
        match self.get(id)? {
            None => Ok(ImageSource::cached(image)),
            Some(Registry { kind: RegistryKind::Oci, name, host, .. }) => {
                Ok(ImageSource::in_registry(image, Some(name.clone()), host))
            }
            Some(_) => {
                Err(format!("registry {id} has the type hf, which holds no container images"))
            }
        }
    }

    /// Returns the name of the `Registry` resource for the ioFog Controller's registry ID `id`, for
    /// use in a model or knowledge base.
    pub fn for_item(&self, id: u64) -> Result<&DnsLabel, String> {
        let from_cache = || format!("registry {id} ({FROM_CACHE}) only holds container images");
        self.get(id)?.map(|registry| &registry.name).ok_or_else(from_cache)
    }
}

fn registry(definition: &ControllerRegistry) -> Result<Registry, String> {
    let ControllerRegistry { id, url, username, ca, .. } = definition;
    let kind = match definition.kind.as_str() {
        "" | "oci" => RegistryKind::Oci,
        "hf" => RegistryKind::HuggingFace,
        _ => return Err("type: must be oci or hf".to_owned()),
    };
    let host = microservice::registry_host(url, kind).map_err(|error| format!("url: {error}"))?;
    let insecure = definition.insecure || url.starts_with("http://");
    let mut spec = json!({"type": kind.as_str(), "url": host, "insecure": insecure});
    if !ca.is_empty() && !insecure {
        spec["ca"] = microservice::registry_ca(ca).map_err(|error| format!("ca: {error}"))?.into();
    }
    if let Some(password) = definition.password.as_ref().filter(|_| !definition.is_public) {
        spec["password"] = password.reveal().into();
        // Hugging Face identifies the user by the access token alone.
        if kind == RegistryKind::Oci {
            spec["username"] = username.as_str().into();
        }
    }
    let name = format!("{REGISTRY_PREFIX}{id}");
    let Document::Registry(registry) = decode_native("Registry", &name, &spec)? else {
        unreachable!("the document has the kind Registry");
    };
    Ok(Registry { source: Source::Managed, ..registry })
}
