//! Changes a workload's resource limits (`bargee set`) by patching `spec.resources` in its
//! manifest.

use serde_json::{Map, Value};
use tiny_http::Request;

use crate::api::backend::{Backend, ManifestFile};
use crate::api::convert::deploy;
use crate::api::error::ApiError;
use crate::api::http::decode;
use crate::api::http::response::Reply;
use crate::api::select::select;

/// Applies the resource fields in the request body to the workload `name`. A `null` value removes
/// that limit. Fails if the body is invalid, the workload does not exist, or the agent rejects the
/// change.
pub fn set(backend: &dyn Backend, request: &mut Request, name: &str) -> Result<Reply, ApiError> {
    let patch = parse_patch(&decode::read_proxied(request)?)?;
    let views = backend.workloads();
    let view = select(&views, name)?;
    let text = patch_resources(&view.manifest.json, patch)
        .ok_or_else(|| ApiError::invalid("failed to parse the workload's manifest"))?;
    let file = ManifestFile { name: view.manifest.key.to_string(), text };
    let (applied, revision) = backend.set_resources(&view.uid, view.generation, &file)?;
    Ok(Reply::json(200, &deploy::applied(backend, &applied, &[], revision)))
}

fn parse_patch(body: &[u8]) -> Result<Map<String, Value>, ApiError> {
    match serde_json::from_slice(body) {
        Ok(Value::Object(fields)) if !fields.is_empty() => Ok(fields),
        _ => Err(ApiError::invalid(
            r#"the body must be an object with fields of spec.resources, such as {"cpus": 0.5, "memory": "64Mi"}"#,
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
