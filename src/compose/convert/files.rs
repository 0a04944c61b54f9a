//! Converts a Compose service's secrets and configs. A host file becomes a read-only bind mount,
//! and inline content becomes an item of `spec.configs`. So does a reference to a bargee secret,
//! which is what an external secret is, and what every secret and env file becomes in a cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::mounts::{Mount, Mounts, clean_path};
use super::output::ManifestValue;
use super::values::{self, given, items, read, text, text_at};
use super::{Definitions, Project, Service, dns_label, keys, optional_section};
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

/// The source of a top-level Compose secret or config.
pub enum File {
    HostPath(ManifestValue),
    /// The key `content` or `secret` of an item in `spec.configs`, and its value.
    Config(&'static str, ManifestValue),
}

/// Adds a service's secrets and configs to `mounts`.
pub fn add_all(project: &Project, service: &Members, mounts: &mut Mounts) {
    for (definitions, directory) in [(&project.configs, ""), (&project.secrets, "/run/secrets")] {
        if let Some(list) = given(service, definitions.section) {
            items(&list, |item| add(project, definitions, directory, item, mounts));
        }
    }
}

/// Adds one secret or config to `mounts`. A relative target path is resolved against `directory`.
fn add(
    project: &Project,
    definitions: &Definitions<File>,
    directory: &str,
    item: &Field,
    mounts: &mut Mounts,
) -> Option<()> {
    let long = Some(item).filter(|item| item.is_mapping());
    let long = optional_section(project, long, &keys::FILE_REFERENCE);
    let source = match &long {
        Some(members) => members.required_field("source")?.text("a name")?,
        None => item.text("a name, or a mapping with source")?,
    };
    let target = long.as_ref().and_then(|members| text_at(members, "target")).unwrap_or(source);
    let directory = if target.starts_with('/') { "" } else { directory };
    let target = clean_path(&format!("{directory}/{target}"));
    let [mode, uid, gid] = ["mode", "uid", "gid"].map(|key| given(long.as_ref()?, key));
    let define = |field: &Field| match definitions.section {
        "secrets" => secret(project, source, field),
        _ => definition(project, field),
    };
    match definitions.get(source, item, define)? {
        File::HostPath(path) => {
            for field in [mode, uid, gid].iter().flatten() {
                let message = "is ignored, as in Docker Compose, because a mounted file keeps its \
                    owner and permissions";
                project.warn(field, message);
            }
            mounts.volumes.push(Mount::read_only_file(item, path.clone(), &target));
        }
        File::Config(key, value) => {
            let octal = |field: Field| {
                values::mode(&field).map(|mode| ManifestValue::text(&field, format!("{mode:04o}")))
            };
            let id =
                |field: Field| values::integer(&field).map(|id| ManifestValue::literal(&field, id));
            let pairs = [
                ("target", Some(ManifestValue::text(item, &target))),
                ("mode", mode.and_then(octal)),
                ("uid", uid.and_then(id)),
                ("gid", gid.and_then(id)),
                (*key, Some(value.clone())),
            ];
            mounts.configs.push((target, ManifestValue::mapping(item, pairs)?));
        }
    }
    Some(())
}

fn definition(project: &Project, field: &Field) -> Option<File> {
    let members = project.section(field, &keys::FILE)?;
    if let Some(content) = members.get("content") {
        return text(&content).map(|content| File::Config("content", content));
    }
    // `external` has already been reported as unsupported.
    if given(&members, "file").is_none() && !values::is_true(&members, "external") {
        field.report("must have file, environment or content");
    }
    read(&members, "file", text).map(File::HostPath)
}

/// Converts the top-level secret `key`.
fn secret(project: &Project, key: &str, field: &Field) -> Option<File> {
    let members = field.mapping("a mapping")?;
    let (is_external, name) = project.external_and_name(&members);
    let name = name.as_deref().unwrap_or(key);
    if !is_external && project.cluster.is_none() {
        return definition(project, field);
    }
    project.section(field, &keys::SECRET)?;
    let file = project.cluster.and_then(|cluster| cluster.files.get(key));
    let value = match (members.get("content"), file) {
        (Some(content), _) => Some(("value", text(&content)?)),
        (None, Some(bytes)) => {
            Some(("valueBase64", ManifestValue::text(field, STANDARD.encode(bytes))))
        }
        (None, None) => None,
    };
    let name = secret_name(field, name)?;
    match (value, is_external) {
        (Some((key, value)), false) => add_document(project, &name, key, value),
        (None, false) => return field.reject("must have file, environment, content or external"),
        (None, true) if given(&members, "file").is_none() => {}
        (_, true) => return field.reject("is external, so `bargee secret set` gives its value"),
    }
    Some(File::Config("secret", name))
}

/// Returns the `spec.envFile` of a service whose `env_file` becomes a secret.
pub fn env_file(project: &Project, service: &Service) -> Option<ManifestValue> {
    let (field, variables) = (service.field, project.cluster?.env_files.get(service.name)?);
    let name = secret_name(field, &format!("{}-env-file", service.name))?;
    add_document(project, &name, "value", ManifestValue::text(field, variables));
    ManifestValue::list(field, ManifestValue::mapping(field, [("secret", Some(name))]))
}

fn secret_name(field: &Field, name: &str) -> Option<ManifestValue> {
    match dns_label(name) {
        Ok(label) => Some(ManifestValue::text(field, label)),
        Err(rule) => field.reject(format_args!("the secret name {} {rule}", quoted(name))),
    }
}

/// Adds a document of kind `Secret` whose `spec` has `value` under `key`.
fn add_document(project: &Project, name: &ManifestValue, key: &'static str, value: ManifestValue) {
    let application = name.with_text(&project.application);
    let metadata = [("name", Some(name.clone())), ("application", Some(application))];
    project.secret_documents.borrow_mut().push(name.with_mapping([
        ("apiVersion", Some(name.with_text("bargee/v1"))),
        ("kind", Some(name.with_text("Secret"))),
        ("metadata", Some(name.with_mapping(metadata))),
        ("spec", Some(name.with_mapping([(key, Some(value))]))),
    ]));
}
