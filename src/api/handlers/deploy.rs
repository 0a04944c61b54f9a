//! Handlers that apply manifests, and that resize a workload by patching its manifest.

use serde_json::{Map, Value};

use crate::api::backend::{ApplyOptions, Backend, ManifestFile};
use crate::api::convert::deploy::{applied, changed_fields, outdated_fields};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::select::find;
use crate::domain::protocol::Change;
use crate::domain::spec::WorkloadManifest;

/// Applies the manifests in `files` atomically. A dry run also lists the fields that would change.
pub fn apply(
    backend: &dyn Backend,
    files: &[ManifestFile],
    options: ApplyOptions,
) -> ApiResult<Reply> {
    let changes = backend.apply(files, options.clone())?;
    let mut response = applied(backend, &changes);
    if options.dry_run {
        for (item, workload) in response.items.iter_mut().zip(&changes.workloads) {
            let new = changes.manifests.iter().find(|manifest| manifest.key == workload.key);
            if let Some((old, new)) = backend.workload(&workload.uid).zip(new) {
                item.fields = changed_fields(&old.manifest, new);
                if workload.change == Change::Replaced {
                    let outdated = outdated_fields(&old, new, &changes.found, &item.fields);
                    item.fields.extend(outdated);
                }
            }
        }
    }
    Ok(Reply::ok(&response))
}

/// Changes a workload's resource limits (`bargee set`) by merging the fields in `body` into
/// `spec.resources` of its manifest. A `null` value removes that limit.
pub fn set_resources(backend: &dyn Backend, name: &str, body: &[u8]) -> ApiResult<Reply> {
    let patch = parse_patch(body)?;
    let workload = find(backend, name)?;
    let file = patched_file(&workload.manifest, patch)?;
    Ok(Reply::ok(&applied(backend, &backend.set_resources(&workload, file)?)))
}

/// Returns `manifest` with `patch` merged into `spec.resources`, as a file that is not validated
/// yet.
pub(super) fn patched_file(
    manifest: &WorkloadManifest,
    patch: Map<String, Value>,
) -> ApiResult<ManifestFile> {
    let text = patch_resources(&manifest.json, patch)
        .ok_or_else(|| ApiError::invalid("failed to parse the workload's manifest"))?;
    Ok(ManifestFile { name: manifest.key.to_string(), text })
}

pub(super) fn parse_patch(body: &[u8]) -> ApiResult<Map<String, Value>> {
    match serde_json::from_slice(body) {
        Ok(Value::Object(fields)) if fields.contains_key("gpus") => Err(ApiError::invalid(
            "gpus cannot change in place, because that needs a new container; deploy the manifest",
        )),
        Ok(Value::Object(fields)) if !fields.is_empty() => Ok(fields),
        _ => Err(ApiError::invalid(
            "the body must be an object with fields of spec.resources, such as \
             {\"cpus\": 0.5, \"memory\": \"64Mi\"}",
        )),
    }
}

/// Returns the JSON `manifest` with `patch` merged into `spec.resources`, or `None` if the manifest
/// is malformed.
fn patch_resources(manifest: &str, patch: Map<String, Value>) -> Option<String> {
    let mut manifest: Value = serde_json::from_str(manifest).ok()?;
    let mut resources = &mut manifest;
    for name in ["spec", "resources"] {
        let object = resources.as_object_mut()?;
        resources = object.entry(name).or_insert_with(|| Value::Object(Map::new()));
    }
    let resources = resources.as_object_mut()?;
    for (name, value) in patch {
        match value {
            Value::Null => drop(resources.remove(&name)),
            value => drop(resources.insert(name, value)),
        }
    }
    serde_json::to_string(&manifest).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_sets_removes_and_preserves_fields() {
        let change = |manifest: &str, patch: &str| {
            patch_resources(manifest, parse_patch(patch.as_bytes()).unwrap()).unwrap()
        };
        let manifest = r#"{"spec":{"image":"a","resources":{"cpus":1,"pids":9}}}"#;
        assert_eq!(
            change(manifest, r#"{"cpus":0.5,"pids":null,"memory":"1Mi"}"#),
            r#"{"spec":{"image":"a","resources":{"cpus":0.5,"memory":"1Mi"}}}"#
        );
        let bare = r#"{"spec":{"image":"a"}}"#;
        assert_eq!(
            change(bare, r#"{"pids":1}"#),
            r#"{"spec":{"image":"a","resources":{"pids":1}}}"#
        );
    }

    #[test]
    fn rejects_empty_or_non_object_patch() {
        for body in ["", "{}", "[]", "7", "{\"cpus\":"] {
            assert!(parse_patch(body.as_bytes()).is_err(), "{body}");
        }
    }
}
