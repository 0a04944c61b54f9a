//! Images and volumes as the engine shows them, and their removal.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use serde_json::{Value, json};

use super::world::{Refusal, World, refusal};

/// The id of the image of a name.
pub fn image_id(image: &str) -> String {
    let mut hasher = DefaultHasher::new();
    image.hash(&mut hasher);
    format!("sha256:{:064x}", hasher.finish())
}

/// `GET /images/json`.
pub fn images(world: &World) -> Value {
    let line = |image: &Arc<str>| {
        json!({
            "Id": image_id(image), "RepoTags": [**image], "RepoDigests": null,
            "Created": 1_767_225_600, "Size": super::pull::LAYER_BYTES, "Labels": null
        })
    };
    world.model.images.iter().map(line).collect::<Vec<_>>().into()
}

/// `GET /volumes`.
pub fn volumes(world: &World) -> Value {
    let line = |name: &String| json!({"Name": name, "Driver": "local", "Mountpoint": "/none"});
    json!({"Volumes": world.volumes.keys().map(line).collect::<Vec<_>>(), "Warnings": null})
}

/// The name of an image by its name or its id.
pub fn image(world: &World, name_or_id: &str) -> Option<Arc<str>> {
    let mut images = world.model.images.iter();
    images.find(|image| image.as_ref() == name_or_id || image_id(image) == name_or_id).cloned()
}

/// Removes an image.
///
/// # Errors
/// 404: there is none. 409: a container is made from it.
pub fn remove_image(world: &mut World, name_or_id: &str) -> Result<(), Refusal> {
    let image = image(world, name_or_id).unwrap_or_else(|| name_or_id.into());
    world.model.remove_image(&image).map_err(refusal)
}

/// Removes a volume.
///
/// # Errors
/// 404: there is none. 409: a container has it.
pub fn remove_volume(world: &mut World, name: &str) -> Result<(), Refusal> {
    let mut mounts = world.details.values().flat_map(|details| {
        details.request["HostConfig"]["Mounts"].as_array().into_iter().flatten()
    });
    if mounts.any(|mount| mount["Source"] == name) {
        return Err((409, format!("remove {name}: volume is in use")));
    }
    let missing = (404, format!("get {name}: no such volume"));
    world.volumes.remove(name).map(drop).ok_or(missing)
}
