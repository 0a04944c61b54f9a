//! Lists and removes the fake engine's images and volumes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use serde_json::{Value, json};

use super::engine_state::{EngineState, HttpError, to_http_error};

/// Returns a deterministic image ID derived from the image name.
pub fn image_id(image: &str) -> String {
    let mut hasher = DefaultHasher::new();
    image.hash(&mut hasher);
    format!("sha256:{:064x}", hasher.finish())
}

/// Returns the body of `GET /images/json`.
pub fn images(state: &EngineState) -> Value {
    let line = |image: &Arc<str>| {
        json!({
            "Id": image_id(image), "RepoTags": [**image], "RepoDigests": null,
            "Created": 1_767_225_600, "Size": super::pull::LAYER_BYTES, "Labels": null
        })
    };
    state.model.images.iter().map(line).collect::<Vec<_>>().into()
}

/// Returns the body of `GET /volumes`.
pub fn volumes(state: &EngineState) -> Value {
    let volumes: Vec<_> = state.volumes.keys().map(|name| volume(state, name)).collect();
    json!({"Volumes": volumes, "Warnings": null})
}

/// Returns the body of `GET /volumes/{name}`, or `None` if the volume does not exist.
pub fn volume(state: &EngineState, name: &str) -> Option<Value> {
    let body = json!({"Name": name, "Driver": "local", "Mountpoint": "/none"});
    state.volumes.contains_key(name).then_some(body)
}

/// Finds an image by name or ID, and returns its name.
pub fn image(state: &EngineState, name_or_id: &str) -> Option<Arc<str>> {
    let mut images = state.model.images.iter();
    images.find(|image| image.as_ref() == name_or_id || image_id(image) == name_or_id).cloned()
}

/// Removes an image.
///
/// # Errors
/// 404: no such image. 409: a container uses the image.
pub fn remove_image(state: &mut EngineState, name_or_id: &str) -> Result<(), HttpError> {
    let image = image(state, name_or_id).unwrap_or_else(|| name_or_id.into());
    state.model.remove_image(&image).map_err(to_http_error)
}

/// Removes a volume.
///
/// # Errors
/// 404: no such volume. 409: a container mounts the volume.
pub fn remove_volume(state: &mut EngineState, name: &str) -> Result<(), HttpError> {
    let mut mounts = state.details.values().flat_map(|details| {
        details.request["HostConfig"]["Mounts"].as_array().into_iter().flatten()
    });
    if mounts.any(|mount| mount["Source"] == name) {
        return Err((409, format!("remove {name}: volume is in use")));
    }
    let missing = (404, format!("get {name}: no such volume"));
    state.volumes.remove(name).map(drop).ok_or(missing)
}
