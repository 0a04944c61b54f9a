//! Converts a Compose service's secrets and configs. A host file becomes a read-only bind mount,
//! and inline content becomes an item of `spec.configs`.

use super::mounts::{Mount, Mounts, clean_path};
use super::output::ManifestValue;
use super::values::{self, given, items, read, text, text_at};
use super::{Definitions, Project, keys, optional_section};
use crate::yaml::field::{Field, Members};

/// The source of a top-level Compose secret or config: a host file or inline content.
pub enum File {
    HostPath(ManifestValue),
    Content(ManifestValue),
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
    match definitions.get(source, item, |field| definition(project, field))? {
        File::HostPath(path) => {
            for field in [mode, uid, gid].iter().flatten() {
                let message = "is ignored, as in Docker Compose, because a mounted file keeps its \
                    owner and permissions";
                project.warn(field, message);
            }
            mounts.volumes.push(Mount::read_only_file(item, path.clone(), &target));
        }
        File::Content(content) => {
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
                ("content", Some(content.clone())),
            ];
            mounts.configs.push((target, ManifestValue::mapping(item, pairs)?));
        }
    }
    Some(())
}

fn definition(project: &Project, field: &Field) -> Option<File> {
    let members = project.section(field, &keys::FILE)?;
    if let Some(content) = members.get("content") {
        return text(&content).map(File::Content);
    }
    // `external` has already been reported as unsupported.
    if given(&members, "file").is_none() && !values::is_true(&members, "external") {
        field.report("must have file, environment or content");
    }
    read(&members, "file", text).map(File::HostPath)
}
