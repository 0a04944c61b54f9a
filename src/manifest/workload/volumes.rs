//! Parses and renders mounts: `name:/path[:ro]`, `/host/path:/path[:ro,mounted]`, and the long
//! form `{source, target, readOnly, mounted}`.

use serde_json::{Value, json};

use super::devices::list_with_unique_targets;
use crate::domain::spec::{Mount, MountSource};
use crate::limits::MANIFEST_NAME_BYTES;
use crate::manifest::strings::is_object_name;
use crate::manifest::{enums, schema};
use crate::util::text::quoted;
use crate::yaml::field::Field;

const EXPECTED: &str =
    "a mount such as data:/var/lib/app, /etc/app:/etc/app:ro or /mnt/disk:/d:mounted";

/// The end of the error message for a mount or device whose short form has too many colons.
pub const LONG_FORM_HINT: &str = "; for a path with a colon, write {source: ..., target: ...}";

/// Parses `spec.volumes`. No two mounts may have the same path in the container.
pub fn mounts(field: &Field) -> Option<Vec<Mount>> {
    let expected = r#"a list of mounts such as ["data:/var/lib/app"]"#;
    let read = |item: &Field| match item.is_mapping() {
        true => long_mount(item),
        false => item.parse(EXPECTED, mount),
    };
    list_with_unique_targets(field, expected, read, |mount| &mount.target)
}

/// Renders a volume or bind mount in the short form, as in `data:/var/lib/app:ro`, or in the long
/// form if a path contains a colon.
pub fn render_mount(mount: &Mount) -> Value {
    let (source, mounted) = match &mount.source {
        MountSource::Volume(name) => (name, false),
        MountSource::Host { path, mounted } => (path, *mounted),
    };
    let Mount { target, read_only, .. } = mount;
    if source.contains(':') || target.contains(':') {
        return json!({
            "source": source, "target": target, "readOnly": read_only, "mounted": mounted,
        });
    }
    let options = match (read_only, mounted) {
        (false, false) => "",
        (true, false) => ":ro",
        (false, true) => ":mounted",
        (true, true) => ":ro,mounted",
    };
    format!("{source}:{target}{options}").into()
}

fn mount(text: &str) -> Result<Mount, String> {
    let invalid = |detail: &str| format!("must be {EXPECTED}, found {}{detail}", quoted(text));
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts.as_slice() {
        [source, target] => (*source, *target, "rw"),
        [source, target, options] => (*source, *target, *options),
        [_] => return Err(invalid("")),
        _ => return Err(invalid(LONG_FORM_HINT)),
    };
    if !target.starts_with('/') {
        return Err(invalid("; a mount target must be an absolute path"));
    }
    if normalize_path(target).is_empty() {
        return Err(invalid("; a mount target must not be /"));
    }
    let (read_only, mounted) = flags(options).ok_or_else(|| {
        let detail = "are not a valid combination of ro, rw and mounted";
        invalid(&format!("; the mount options {} {detail}", quoted(options)))
    })?;
    let source = mount_source(source, mounted).map_err(|detail| invalid(&format!("; {detail}")))?;
    Ok(Mount { source, target: target.to_owned(), read_only })
}

fn long_mount(field: &Field) -> Option<Mount> {
    let members = field.members(&schema::VOLUME)?;
    let read_only = members.or("readOnly", false, enums::flag);
    let mounted = members.or("mounted", false, enums::flag);
    let source = members.required("source", |field| {
        field.parse("an absolute path or a volume name", |text| mount_source(text, mounted))
    });
    let target = members.required("target", target);
    members.if_valid(Mount { source: source?, target: target?, read_only })
}

/// Parses the path of a mount or device in the container.
pub fn target(field: &Field) -> Option<String> {
    field
        .parse_opt("an absolute path other than /", |text| is_target(text).then(|| text.to_owned()))
}

/// Parses the options of a volume or bind mount into whether it is read-only and whether it has the
/// option `mounted`. Returns `None` for an unknown or repeated option, or for both `ro` and `rw`.
fn flags(options: &str) -> Option<(bool, bool)> {
    let (mut read_only, mut mounted) = (None, false);
    for option in options.split(',') {
        match option {
            "ro" | "rw" if read_only.is_none() => read_only = Some(option == "ro"),
            "mounted" if !mounted => mounted = true,
            _ => return None,
        }
    }
    Some((read_only.unwrap_or(false), mounted))
}

fn mount_source(source: &str, mounted: bool) -> Result<MountSource, String> {
    if source.starts_with('/') {
        return Ok(MountSource::Host { path: source.to_owned(), mounted });
    }
    if mounted {
        return Err("the 'mounted' option is only allowed for host paths".into());
    }
    if source.starts_with(['.', '~']) {
        return Err("a mount source must be an absolute path or a volume name".into());
    }
    if !is_object_name(source) {
        return Err(format!(
            "a volume name must have 1 to {MANIFEST_NAME_BYTES} letters, digits, '_', '.' or '-' \
             and begin with a letter or digit"
        ));
    }
    Ok(MountSource::Volume(source.to_owned()))
}

/// Returns true if `path` is a valid mount point in a container: absolute and not the root.
pub fn is_target(path: &str) -> bool {
    path.starts_with('/') && !normalize_path(path).is_empty()
}

/// Normalizes a path for comparison by removing empty and `.` components.
pub fn normalize_path(path: &str) -> String {
    let parts = path.split('/').filter(|part| !part.is_empty() && *part != ".");
    parts.collect::<Vec<_>>().join("/")
}
