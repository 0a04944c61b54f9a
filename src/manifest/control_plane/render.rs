//! Rebuilds a manifest of kind `ControlPlane` from the workload that it was decoded to.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::fields::{self, DATABASE_VOLUME, MASK, ValueType};
use crate::domain::spec::{MountSource, Spec, WorkloadManifest};
use crate::manifest::enums;
use crate::manifest::workload::render::{Object, document};

/// Renders the `ControlPlane` manifest of the ioFog Controller's workload as one line of JSON.
/// Secrets, and all inline values in `spec.env`, are replaced with `***`.
pub fn render(manifest: &WorkloadManifest) -> String {
    let WorkloadManifest { key, spec, .. } = manifest;
    let mut root = Value::Null;
    for (path, value) in container_fields(spec) {
        *field_at(&mut root, path) = value;
    }
    let files = spec.env_files.iter().map(|(name, file)| (name, json!({"file": file.path})));
    let values = spec.env.iter().map(|(name, text)| (name, variable_json(name, text)));
    for (name, value) in values.chain(files) {
        if let Some((path, ..)) = fields::VARIABLES.iter().find(|row| row.1 == name) {
            *field_at(&mut root, path) = value;
        } else if fields::field_of_variable(name).is_none() {
            root["spec"]["env"][name] = value;
        }
    }
    let metadata = Object::default().with("name", &key.name).with("namespace", &key.application);
    let add_field = |object: Object, key: &&'static str| object.with(key, &root["spec"][*key]);
    document("ControlPlane", metadata, fields::SPEC.keys.iter().fold(Object::default(), add_field))
}

/// Returns the paths and values of the `ControlPlane` fields that configure the container itself,
/// such as its image, rather than an environment variable.
fn container_fields(spec: &Spec) -> Vec<(&'static str, Value)> {
    let mut all = vec![
        ("spec.controller.image", json!(spec.image)),
        ("spec.controller.pull", json!(enums::name_of(enums::PULL, &spec.pull))),
    ];
    all.extend(spec.registry.as_ref().map(|name| ("spec.controller.registry", json!(name))));
    let host_ports = spec.ports.iter().map(|port| match port.host_ip.zip(port.host_port) {
        Some(address) => json!(SocketAddr::from(address).to_string()),
        None => json!(port.host_port),
    });
    all.extend(["spec.controller.hostPort", "spec.console.hostPort"].into_iter().zip(host_ports));
    all.extend(spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => {
            (name == DATABASE_VOLUME).then(|| ("spec.controller.databasePath", json!(mount.target)))
        }
        MountSource::Host { path, .. } => Some(("spec.tls.path", json!(path))),
    }));
    all
}

/// Returns the value of the environment variable `name` as it appears in a rendered manifest.
fn variable_json(name: &str, text: &str) -> Value {
    match fields::VARIABLES.iter().find(|row| row.1 == name).map(|row| row.2) {
        Some(ValueType::Flag | ValueType::Count | ValueType::PortNumber) => {
            text.parse().unwrap_or_else(|_| text.into())
        }
        Some(value_type) if !value_type.is_secret() => text.into(),
        _ => MASK.into(),
    }
}

/// Returns the field at the dotted `path`, creating the mappings that lead to it.
fn field_at<'a>(root: &'a mut Value, path: &str) -> &'a mut Value {
    path.split('.').fold(root, |mapping, key| &mut mapping[key])
}
