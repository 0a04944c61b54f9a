//! Parses and renders devices (`/dev/a[:/dev/b[:rwm]]`) and tmpfs mounts
//! (`/path[:size=8Mi,mode=1777,exec]`).

use std::collections::BTreeMap;

use super::volumes::{is_target, normalize_path};
use crate::domain::spec::{Device, Tmpfs};
use crate::util::size::{format_size, size};
use crate::util::text::quoted;
use crate::yaml::field::Field;

const DEVICE: &str = "a device such as /dev/ttyUSB0 or /dev/ttyUSB1:/dev/ttyS0:rw";
const TMPFS: &str = "a tmpfs mount such as /tmp or /tmp:size=8Mi,mode=1777";

/// Parses `spec.devices`. No two devices may have the same path in the container.
pub fn devices(field: &Field) -> Option<Vec<Device>> {
    let expected = r#"a list of devices such as ["/dev/ttyUSB0"]"#;
    list_with_unique_targets(field, (expected, DEVICE), device, |device| &device.target)
}

/// Parses `spec.tmpfs`, a workload's list of tmpfs mounts.
pub fn tmpfs(field: &Field) -> Option<Vec<Tmpfs>> {
    let expected = r#"a list of tmpfs mounts such as ["/tmp:size=8Mi"]"#;
    list_with_unique_targets(field, (expected, TMPFS), parse_tmpfs, |tmpfs| &tmpfs.target)
}

/// Parses a manifest's list of mounts or devices, whose items must all have different paths in the
/// container.
pub fn list_with_unique_targets<T>(
    field: &Field,
    (expected_list, expected_item): (&str, &str),
    parse: fn(&str) -> Result<T, String>,
    target: fn(&T) -> &str,
) -> Option<Vec<T>> {
    let mut taken = BTreeMap::new();
    field.list_of(expected_list, |index, item| {
        let value = item.parse(expected_item, parse)?;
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
        _ => return Err(invalid("")),
    };
    if !path.starts_with('/') {
        return Err(invalid("; the device path on the host must be absolute"));
    }
    if !is_target(target) {
        return Err(invalid("; the device path in the container must be absolute"));
    }
    let in_order: String = "rwm".chars().filter(|right| permissions.contains(*right)).collect();
    if in_order.is_empty() || in_order.len() != permissions.len() {
        return Err(invalid(
            "; device permissions must be a combination of r, w and m without repeats",
        ));
    }
    let (path, target) = (path.to_owned(), target.to_owned());
    Ok(Device { path, target, permissions: in_order })
}

/// Formats a host device mapping in manifest syntax, as in `/dev/a:/dev/b:rwm`.
pub fn format_device(device: &Device) -> String {
    format!("{}:{}:{}", device.path, device.target, device.permissions)
}

fn parse_tmpfs(text: &str) -> Result<Tmpfs, String> {
    let invalid = |detail: &str| format!("must be {TMPFS}, found {}{detail}", quoted(text));
    let (target, options) = text.split_once(':').unzip();
    let target = target.unwrap_or(text);
    if !is_target(target) {
        return Err(invalid("; a tmpfs path must be absolute and must not be /"));
    }
    let mut tmpfs = Tmpfs { target: target.to_owned(), size_bytes: None, mode: None, exec: false };
    for option in options.into_iter().flat_map(|options| options.split(',')) {
        match option.split_once('=') {
            Some(("size", text)) if tmpfs.size_bytes.is_none() => {
                tmpfs.size_bytes = Some(size(text).map_err(|detail| format!("size {detail}"))?);
            }
            Some(("mode", text)) if tmpfs.mode.is_none() => {
                let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
                let plain = text.bytes().all(|byte| byte.is_ascii_digit());
                let error = || invalid("; a tmpfs mode must be an octal number such as 1777");
                tmpfs.mode = Some(mode.filter(|_| plain).ok_or_else(error)?);
            }
            None if option == "exec" && !tmpfs.exec => tmpfs.exec = true,
            _ => {
                let detail = "is repeated or is not size, mode or exec";
                return Err(invalid(&format!("; the option {} {detail}", quoted(option))));
            }
        }
    }
    Ok(tmpfs)
}

/// Formats a tmpfs mount in the syntax that [`parse_tmpfs`] parses.
pub fn format_tmpfs(tmpfs: &Tmpfs) -> String {
    let size = tmpfs.size_bytes.map(|bytes| format!("size={}", format_size(bytes)));
    let mode = tmpfs.mode.map(|mode| format!("mode={mode:o}"));
    let exec = tmpfs.exec.then(|| "exec".to_owned());
    let options: Vec<String> = [size, mode, exec].into_iter().flatten().collect();
    if options.is_empty() {
        return tmpfs.target.clone();
    }
    format!("{}:{}", tmpfs.target, options.join(","))
}
