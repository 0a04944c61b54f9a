//! Parses and renders devices (`/dev/a[:/dev/b[:rwm]]` or `{source, target, permissions}`) and
//! tmpfs mounts (`/path[:size=8Mi,mode=1777,exec]`).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::volumes::{self, is_target, normalize_path};
use crate::domain::spec::{Device, Tmpfs};
use crate::manifest::{schema, strings};
use crate::util::size::{format_size, size};
use crate::util::text::{number_in, quoted};
use crate::yaml::field::Field;

const DEVICE: &str = "a device such as /dev/ttyUSB0 or /dev/ttyUSB1:/dev/ttyS0:rw";
const PERMISSIONS: &str = "a combination of r, w and m without repeats";
const TMPFS: &str = "a tmpfs mount such as /tmp or /tmp:size=8Mi,mode=1777";

/// The largest valid user or group ID. chown(2) treats `u32::MAX` as "leave unchanged".
pub const MAX_ID: u32 = u32::MAX - 1;

/// Parses `spec.devices`. No two devices may have the same path in the container.
pub fn devices(field: &Field) -> Option<Vec<Device>> {
    let expected = r#"a list of devices such as ["/dev/ttyUSB0"]"#;
    let read = |item: &Field| match item.is_mapping() {
        true => long_device(item),
        false => item.parse(DEVICE, device),
    };
    list_with_unique_targets(field, expected, read, |device| &device.target)
}

/// Parses `spec.tmpfs`, a workload's list of tmpfs mounts.
pub fn tmpfs(field: &Field) -> Option<Vec<Tmpfs>> {
    let expected = r#"a list of tmpfs mounts such as ["/tmp:size=8Mi"]"#;
    let read = |item: &Field| item.parse(TMPFS, parse_tmpfs);
    list_with_unique_targets(field, expected, read, |tmpfs| &tmpfs.target)
}

/// Parses a manifest's list of mounts or devices, whose items must all have different paths in the
/// container.
pub fn list_with_unique_targets<T>(
    field: &Field,
    expected_list: &str,
    read: fn(&Field) -> Option<T>,
    target: fn(&T) -> &str,
) -> Option<Vec<T>> {
    let mut taken = BTreeMap::new();
    field.list_of(expected_list, |index, item| {
        let value = read(item)?;
        let target = target(&value);
        match taken.insert(normalize_path(target), index) {
            Some(first) => item.reject(format!("{target} is also the target of item [{first}]")),
            None => Some(value),
        }
    })
}

fn device(text: &str) -> Result<Device, String> {
    let invalid = |detail: &str| format!("must be {DEVICE}, found {}{detail}", quoted(text));
    let parts: Vec<&str> = text.split(':').collect();
    let (path, target, permissions) = match parts.as_slice() {
        [path] => (*path, *path, "rwm"),
        [path, target] => (*path, *target, "rwm"),
        [path, target, permissions] => (*path, *target, *permissions),
        _ => return Err(invalid(volumes::LONG_FORM_HINT)),
    };
    if !path.starts_with('/') {
        return Err(invalid("; the device path on the host must be absolute"));
    }
    if !is_target(target) {
        return Err(invalid("; the device path in the container must be absolute"));
    }
    let permissions = parse_permissions(permissions)
        .ok_or_else(|| invalid(&format!("; device permissions must be {PERMISSIONS}")))?;
    Ok(Device { path: path.to_owned(), target: target.to_owned(), permissions })
}

fn long_device(field: &Field) -> Option<Device> {
    let members = field.members(&schema::DEVICE)?;
    let path = members.required("source", strings::absolute);
    let target = members.optional("target", volumes::target);
    let permissions = members.or("permissions", "rwm".to_owned(), |field| {
        field.parse_opt(PERMISSIONS, parse_permissions)
    });
    let path = members.if_valid(path)??;
    let target = target.or_else(|| volumes::target(&members.get("source")?))?;
    Some(Device { path, target, permissions })
}

/// Parses device permissions, and returns them in the order `rwm`.
pub fn parse_permissions(text: &str) -> Option<String> {
    let in_order: String = "rwm".chars().filter(|right| text.contains(*right)).collect();
    (!in_order.is_empty() && in_order.len() == text.len()).then_some(in_order)
}

/// Renders a device in the short form, as in `/dev/a:/dev/b:rwm`, or in the long form if a path
/// contains a colon.
pub fn render_device(Device { path, target, permissions }: &Device) -> Value {
    if path.contains(':') || target.contains(':') {
        return json!({"source": path, "target": target, "permissions": permissions});
    }
    format!("{path}:{target}:{permissions}").into()
}

fn parse_tmpfs(text: &str) -> Result<Tmpfs, String> {
    let invalid = |detail: &str| format!("must be {TMPFS}, found {}{detail}", quoted(text));
    let (target, options) = text.split_once(':').unzip();
    let target = target.unwrap_or(text);
    if !is_target(target) {
        return Err(invalid("; a tmpfs path must be absolute and must not be /"));
    }
    let mut tmpfs = Tmpfs { target: target.to_owned(), ..Tmpfs::default() };
    let mut seen = BTreeSet::new();
    for option in options.into_iter().flat_map(|options| options.split(',')) {
        let (name, value) = option.split_once('=').unzip();
        let name = name.unwrap_or(option);
        // An option and its opposite, such as `exec` and `noexec`, count as the same option.
        let is_first = seen.insert(if name == "rw" { "ro" } else { name.trim_start_matches("no") });
        let id = |text: &str| {
            let id = number_in(0..=MAX_ID, text);
            id.map(Some).map_err(|detail| format!("{name} {detail}"))
        };
        match (name, value) {
            ("size", Some(text)) if is_first => {
                tmpfs.size_bytes = Some(size(text).map_err(|detail| format!("size {detail}"))?);
            }
            ("mode", Some(text)) if is_first => {
                let error = || invalid("; a tmpfs mode must be an octal number such as 1777");
                tmpfs.mode = Some(octal_mode(text, 0o7777).ok_or_else(error)?);
            }
            ("uid", Some(text)) if is_first => tmpfs.uid = id(text)?,
            ("gid", Some(text)) if is_first => tmpfs.gid = id(text)?,
            ("exec" | "noexec", None) if is_first => tmpfs.exec = name == "exec",
            ("suid" | "nosuid", None) if is_first => tmpfs.suid = name == "suid",
            ("dev" | "nodev", None) if is_first => tmpfs.dev = name == "dev",
            ("ro" | "rw", None) if is_first => tmpfs.read_only = name == "ro",
            _ => {
                let known = "size, mode, uid, gid, ro, rw, [no]exec, [no]suid or [no]dev";
                let detail =
                    format!("; the option {} is repeated or is not {known}", quoted(option));
                return Err(invalid(&detail));
            }
        }
    }
    Ok(tmpfs)
}

/// Parses octal file permissions. Returns `None` if they are invalid or greater than `max`.
pub fn octal_mode(text: &str, max: u32) -> Option<u32> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    u32::from_str_radix(text, 8).ok().filter(|mode| is_plain && *mode <= max)
}

/// Formats a tmpfs mount in the syntax that [`parse_tmpfs`] parses.
pub fn format_tmpfs(tmpfs: &Tmpfs) -> String {
    let size = tmpfs.size_bytes.map(|bytes| format!("size={}", format_size(bytes)));
    let mode = tmpfs.mode.map(|mode| format!("mode={mode:o}"));
    let exec = tmpfs.exec.then(|| "exec".to_owned());
    let options: Vec<String> =
        [size, mode, exec].into_iter().flatten().chain(tmpfs.access_options()).collect();
    if options.is_empty() {
        return tmpfs.target.clone();
    }
    format!("{}:{}", tmpfs.target, options.join(","))
}
