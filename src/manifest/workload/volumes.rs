//! Parses and renders mounts: `name:/path[:ro]` and `/host/path:/path[:ro,mounted]`.

use super::devices::list_with_unique_targets;
use crate::domain::spec::{Mount, MountSource};
use crate::limits::MANIFEST_NAME_BYTES;
use crate::manifest::strings::is_object_name;
use crate::util::text::quoted;
use crate::yaml::field::Field;

const EXPECTED: &str =
    "a mount such as data:/var/lib/app, /etc/app:/etc/app:ro or /mnt/disk:/d:mounted";

/// Parses `spec.volumes`. No two mounts may have the same path in the container.
pub fn mounts(field: &Field) -> Option<Vec<Mount>> {
    let expected = r#"a list of mounts such as ["data:/var/lib/app"]"#;
    list_with_unique_targets(field, (expected, EXPECTED), mount, |mount| &mount.target)
}

/// Formats a volume or bind mount in manifest syntax, as in `data:/var/lib/app:ro`.
pub fn format_mount(mount: &Mount) -> String {
    let (source, mounted) = match &mount.source {
        MountSource::Volume(name) => (name, false),
        MountSource::Host { path, mounted } => (path, *mounted),
    };
    let options = match (mount.read_only, mounted) {
        (false, false) => "",
        (true, false) => ":ro",
        (false, true) => ":mounted",
        (true, true) => ":ro,mounted",
    };
    format!("{source}:{}{options}", mount.target)
}

fn mount(text: &str) -> Result<Mount, String> {
    let invalid = |detail: &str| format!("must be {EXPECTED}, found {}{detail}", quoted(text));
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts.as_slice() {
        [source, target] => (*source, *target, "rw"),
        [source, target, options] => (*source, *target, *options),
        _ => return Err(invalid("")),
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
    let source = if source.starts_with('/') {
        MountSource::Host { path: source.to_owned(), mounted }
    } else if mounted {
        return Err(invalid("; the option mounted is only allowed for host paths"));
    } else {
        volume(source).map(MountSource::Volume).map_err(|detail| invalid(&detail))?
    };
    Ok(Mount { source, target: target.to_owned(), read_only })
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

fn volume(name: &str) -> Result<String, String> {
    if name.starts_with(['.', '~']) {
        return Err("; a mount source must be an absolute path or a volume name".into());
    }
    if !is_object_name(name) {
        return Err(format!(
            "; a volume name must have 1 to {MANIFEST_NAME_BYTES} letters, digits, '_', '.' \
             or '-' and begin with a letter or digit"
        ));
    }
    Ok(name.to_owned())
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
