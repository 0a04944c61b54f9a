//! Parses the fields that give a container access to devices without naming their paths: CDI
//! devices and device cgroup rules.

use super::capabilities::list;
use super::devices::parse_permissions;
use crate::domain::spec::DeviceCgroupRule;
use crate::manifest::strings::is_object_name;
use crate::util::text::{digits, must_be};
use crate::yaml::field::Field;

const CDI_DEVICE: &str = "a CDI device name such as nvidia.com/gpu=all";
const RULE: &str = "a device cgroup rule such as \"c 189:* rwm\"";

/// Parses `spec.cdiDevices`.
pub fn cdi_devices(field: &Field) -> Option<Vec<String>> {
    list(field, ("a list of CDI devices such as [nvidia.com/gpu=all]", CDI_DEVICE), |text| {
        is_cdi_name(text).then(|| text.to_owned()).ok_or_else(|| must_be(CDI_DEVICE, text))
    })
}

/// Returns true if `text` has the form `vendor/class=name`. Only the name may contain colons.
fn is_cdi_name(text: &str) -> bool {
    let Some((kind, name)) = text.split_once('=') else { return false };
    let Some((vendor, class)) = kind.split_once('/') else { return false };
    [vendor, class].into_iter().chain(name.split(':')).all(is_object_name)
}

/// Parses `spec.deviceCgroupRules`.
pub fn cgroup_rules(field: &Field) -> Option<Vec<DeviceCgroupRule>> {
    list(field, ("a list of rules such as [\"c 189:* rwm\"]", RULE), |text| {
        cgroup_rule(text).ok_or_else(|| must_be(RULE, text))
    })
}

fn cgroup_rule(text: &str) -> Option<DeviceCgroupRule> {
    let words: Vec<&str> = text.split(' ').collect();
    let [kind @ ("a" | "b" | "c"), numbers, permissions] = words[..] else { return None };
    let (major, minor) = numbers.split_once(':')?;
    let number = |text: &str| if text == "*" { Some(None) } else { digits::<u32>(text).map(Some) };
    parse_permissions(permissions)?;
    Some(DeviceCgroupRule {
        kind: kind.chars().next()?,
        major: number(major)?,
        minor: number(minor)?,
        permissions: permissions.to_owned(),
    })
}
