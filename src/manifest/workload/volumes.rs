//! Parses and renders mounts: the short form `SOURCE:/path[:OPTIONS]`, and the long form
//! `{source, target, ...}`.

use serde_json::{Value, json};

use super::devices::list_with_unique_targets;
use crate::domain::runtime::anonymous_volume::{is_anonymous, normalize};
use crate::domain::runtime::data_source::mount_at;
use crate::domain::spec::{
    Mount, MountOptions, MountSource, Propagation, Relabel, Spec, VolumeNaming,
};
use crate::limits::MANIFEST_NAME_BYTES;
use crate::manifest::enums::{self, choice};
use crate::manifest::schema;
use crate::manifest::strings::{is_object_name, is_single_word};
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

/// Parses `spec.update.snapshot`.
pub fn snapshot_paths(field: &Field) -> Option<Vec<String>> {
    let expected = "a list of paths in the container such as [/var/lib/app]";
    list_with_unique_targets(field, expected, target, String::as_str)
}

/// Rejects a path in `update.snapshot` whose data cannot change or cannot be restored. A path
/// without a mount may be a `VOLUME` of the image, which only the update can tell. `field` is the
/// `spec`.
pub fn check_snapshot_paths(field: &Field, spec: &Spec) -> Option<()> {
    let mut is_valid = true;
    for path in &spec.update.snapshot {
        let mut tmpfs = spec.security_context.tmpfs.iter();
        let problem = match mount_at(spec, path) {
            Some(mount) if mount.read_only => "mounted read-only, so there is nothing to restore",
            Some(mount) if mount.options.subpath.is_some() => {
                "a subpath, but a restore would replace the whole volume"
            }
            None if tmpfs.any(|tmpfs| normalize(&tmpfs.target) == normalize(path)) => {
                "a tmpfs, so there is nothing to restore"
            }
            _ => continue,
        };
        let message = format!("{path} is {problem}; remove the path");
        field.report_at("update.snapshot", message);
        is_valid = false;
    }
    is_valid.then_some(())
}

/// Renders a volume or bind mount in the short form, as in `data:/var/lib/app:ro`. Uses the long
/// form if a path contains a colon, or if the mount has options other than `ro` and `mounted`.
pub fn render_mount(mount: &Mount) -> Value {
    let Mount { source, target, read_only, options } = mount;
    let (source, mounted) = match source {
        MountSource::Volume(name) => (name, false),
        MountSource::Host { path, mounted } => (path, *mounted),
    };
    if source.contains(':') || target.contains(':') || *options != MountOptions::default() {
        let mut long = json!({
            "source": source, "target": target, "readOnly": read_only, "mounted": mounted,
        });
        for (key, value) in set_options(options) {
            long[key] = value;
        }
        return long;
    }
    let options = match (read_only, mounted) {
        (false, false) => "",
        (true, false) => ":ro",
        (false, true) => ":mounted",
        (true, true) => ":ro,mounted",
    };
    format!("{source}:{target}{options}").into()
}

/// Returns the mount options that differ from their defaults, as keys and values for the mount's
/// long form, `{source, target, ...}`.
fn set_options(options: &MountOptions) -> Vec<(&'static str, Value)> {
    #[rustfmt::skip]
    let MountOptions {
        selinux, propagation, create, naming, no_copy, subpath, driver, driver_options,
    } = options;
    let mut entries = vec![
        ("create", json!(create)),
        ("selinux", json!(selinux.map(Relabel::as_str))),
        ("propagation", json!(propagation.map(Propagation::as_str))),
        match naming {
            VolumeNaming::EngineName(name) => ("engineName", json!(name)),
            other => ("external", json!(*other == VolumeNaming::External)),
        },
        ("noCopy", json!(no_copy)),
        ("subpath", json!(subpath)),
        ("driver", json!(driver)),
        ("driverOptions", json!(driver_options)),
    ];
    let unset = [json!(null), json!(false), json!({})];
    entries.retain(|(_, value)| !unset.contains(value));
    entries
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
    let with_detail = |detail: String| invalid(&format!("; {detail}"));
    let (read_only, mounted, options) = short_options(options).map_err(with_detail)?;
    let source = mount_source(source, mounted).map_err(with_detail)?;
    let mount = Mount { source, target: target.to_owned(), read_only, options };
    option_conflict(&mount).map_or(Ok(mount), |detail| Err(with_detail(detail)))
}

fn long_mount(field: &Field) -> Option<Mount> {
    let members = field.members(&schema::VOLUME)?;
    let read_only = members.or("readOnly", false, enums::flag);
    let mounted = members.or("mounted", false, enums::flag);
    let source = members.required("source", |field| {
        field.parse("an absolute path or a volume name", |text| mount_source(text, mounted))
    });
    let target = members.required("target", target);
    let is_external = members.or("external", false, enums::flag);
    let engine_name = members.optional("engineName", |field| match is_external {
        true => field.reject("is not allowed with external; put the engine's name in source"),
        false => field.parse("a volume name", volume_name),
    });
    let naming = if is_external { VolumeNaming::External } else { VolumeNaming::Prefixed };
    let options = MountOptions {
        selinux: members.optional("selinux", choice(Relabel::NAMES)),
        propagation: members.optional("propagation", choice(Propagation::NAMES)),
        create: members.or("create", false, enums::flag),
        naming: engine_name.map_or(naming, VolumeNaming::EngineName),
        no_copy: members.or("noCopy", false, enums::flag),
        subpath: members.optional("subpath", subpath),
        driver: members.optional("driver", driver).filter(|driver| driver != "local"),
        driver_options: members.or_default("driverOptions", |field| {
            let read = |value: &Field| value.text("a string").map(str::to_owned);
            field.map_of("a mapping such as {type: nfs}", |_| None, read)
        }),
    };
    let mount = members.if_valid(Mount { source: source?, target: target?, read_only, options })?;
    option_conflict(&mount).map_or(Some(mount), |conflict| field.reject(conflict))
}

fn subpath(field: &Field) -> Option<String> {
    field.parse_opt("a relative path in the volume without ..", |text| {
        let path = normalize_path(text);
        let leaves_volume = text.starts_with('/') || path.split('/').any(|part| part == "..");
        (!leaves_volume && !path.is_empty()).then_some(path)
    })
}

fn driver(field: &Field) -> Option<String> {
    field.parse_opt("a volume driver such as local", |text| {
        is_single_word(text).then(|| text.to_owned())
    })
}

/// Returns an error message if a mount's options contradict each other or its source.
fn option_conflict(mount: &Mount) -> Option<String> {
    let options = &mount.options;
    let (source, not_allowed, allowed_for): (_, &[&str], _) = match &mount.source {
        MountSource::Volume(name) => (name, &["create", "propagation"], "host paths"),
        MountSource::Host { path, .. } => (
            path,
            &["external", "engineName", "noCopy", "subpath", "driver", "driverOptions"],
            "volumes",
        ),
    };
    if let Some((key, _)) = set_options(options).iter().find(|(key, _)| not_allowed.contains(key)) {
        return Some(format!("the '{key}' option is only allowed for {allowed_for}"));
    }
    let waits_for_disk = matches!(mount.source, MountSource::Host { mounted: true, .. });
    let has_colon = source.contains(':') || mount.target.contains(':');
    // Reject the name of an anonymous volume, which the agent deletes together with its workload.
    let names_anonymous_volume = options.naming != VolumeNaming::Prefixed
        && mount.volume_name("").is_some_and(|name| is_anonymous(&name));
    let conflict = if options.create && waits_for_disk {
        "'create' would hide the missing disk that 'mounted' waits for; remove one of them"
    } else if options.naming == VolumeNaming::External && options.has_driver_settings() {
        "an external volume is never created, so it cannot have a driver or driverOptions"
    } else if options.subpath.is_some() && options.selinux.is_some() {
        "selinux is not supported with subpath"
    } else if has_colon && options.needs_colon_syntax() {
        "selinux, propagation and noCopy are not supported for a path with a colon"
    } else if names_anonymous_volume {
        "an anonymous volume cannot be mounted by name; copy its data to a named volume"
    } else {
        return None;
    };
    Some(conflict.to_owned())
}

/// Parses the path of a mount or device in the container.
pub fn target(field: &Field) -> Option<String> {
    field
        .parse_opt("an absolute path other than /", |text| is_target(text).then(|| text.to_owned()))
}

/// Parses the `OPTIONS` in `SOURCE:/path:OPTIONS`. Returns whether the mount is read-only, whether
/// it has the option `mounted` (wait for a disk to be mounted), and its other options.
fn short_options(text: &str) -> Result<(bool, bool, MountOptions), String> {
    let (mut read_only, mut mounted, mut options) = (None, false, MountOptions::default());
    for option in text.split(',') {
        match option {
            "ro" | "rw" if read_only.is_none() => read_only = Some(option == "ro"),
            "mounted" if !mounted => mounted = true,
            "create" if !options.create => options.create = true,
            "nocopy" if !options.no_copy => options.no_copy = true,
            "external" if options.naming == VolumeNaming::Prefixed => {
                options.naming = VolumeNaming::External;
            }
            "z" if options.selinux.is_none() => options.selinux = Some(Relabel::Shared),
            "Z" if options.selinux.is_none() => options.selinux = Some(Relabel::Private),
            _ => match Propagation::NAMES.iter().find(|(name, _)| *name == option) {
                Some((_, mode)) if options.propagation.is_none() => {
                    options.propagation = Some(*mode);
                }
                _ => {
                    return Err(format!(
                        "the mount options {} are not a valid combination of ro, rw, z, Z, \
                         mounted, create, nocopy, external and a propagation mode such as rslave",
                        quoted(text)
                    ));
                }
            },
        }
    }
    Ok((read_only.unwrap_or(false), mounted, options))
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
    volume_name(source).map(MountSource::Volume)
}

fn volume_name(text: &str) -> Result<String, String> {
    if !is_object_name(text) {
        return Err(format!(
            "a volume name must have 1 to {MANIFEST_NAME_BYTES} letters, digits, '_', '.' or '-' \
             and begin with a letter or digit"
        ));
    }
    Ok(text.to_owned())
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
