//! Translates the fields that the ioFog Controller's microservices and edgelet's `Microservice`
//! manifests have in common to a workload's `spec`.
//!
//! An invalid field is reported and left out, so that the other fields are still validated.
//! `docs/reference/iofog-fields.md` documents the mapping.

use super::enums::{self, choice};
use super::quantity::number;
use super::translate::{self, Pair, copy, copy_given, given, mapping, text};
use crate::domain::spec::ItemKind;
use crate::yaml::field::{Field, Members, Schema};
use crate::yaml::{Node, Value};

mod lists;
mod registries;

pub use lists::{Volume, VolumeType, ports, volumes};
pub use registries::{ImageSource, registry_ca, registry_host};

/// The microservice fields whose values are copied to a workload unchanged, as
/// `(microservice field, workload field)`.
const RENAMED: &[(&str, &str)] = &[
    ("entrypoint", "entrypoint"),
    ("workingDir", "workingDir"),
    ("platform", "platform"),
    ("runtime", "runtime"),
    ("cdiDevices", "cdiDevices"),
    ("isPrivileged", "privileged"),
    ("readOnlyRootFilesystem", "readOnly"),
    ("capAdd", "capAdd"),
    ("capDrop", "capDrop"),
    ("pidMode", "pid"),
    ("ipcMode", "ipc"),
    ("sysctls", "sysctls"),
    ("ulimits", "ulimits"),
];

/// The format that a microservice is written in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The ioFog Controller's JSON. Unknown keys are ignored, because newer Controllers add some.
    Controller,
    /// An edgelet manifest. Unknown keys are errors.
    Edgelet,
}

impl Format {
    /// Returns the entries of a mapping whose known keys are `keys`.
    fn members<'a>(self, field: &'a Field, keys: &'static [&'static str]) -> Option<Members<'a>> {
        // Check the type here, because the default error would quote a possibly secret value.
        if !field.is_mapping() {
            return field.reject(format!("must be a mapping with the keys {}", keys.join(", ")));
        }
        match self {
            Self::Controller => field.mapping("a mapping"),
            Self::Edgelet => field.members(&Schema { path: "", keys }),
        }
    }
}

/// Translates a microservice's container settings, except for its image, ports and volumes.
pub fn container(members: &Members, format: Format) -> Vec<Pair<'static>> {
    let read = |key, translate: fn(&Field, Format) -> Option<Node>| {
        translate(&given(members, key)?, format)
    };
    let host_network =
        given(members, "hostNetworkMode").filter(|field| enums::flag(field) == Some(true));
    let mut pairs = vec![
        ("command", copy_given(members, "commands")),
        ("user", user(members)),
        ("network", host_network.map(|field| text(&field, "host"))),
        ("resources", resources(members)),
        ("shmSize", with_unit(members, "shmSize", "Mi")),
        ("healthCheck", read("healthCheck", health_check)),
        ("env", read("env", lists::env)),
        ("extraHosts", read("extraHosts", lists::extra_hosts)),
        ("devices", read("devices", lists::devices)),
        ("tmpfs", read("tmpfs", lists::tmpfs)),
    ];
    pairs.extend(RENAMED.iter().map(|(from, to)| (*to, copy_given(members, from))));
    pairs
}

/// Translates a microservice's `models` and `knowledge`.
pub fn catalog_mounts(members: &Members, format: Format) -> [Pair<'static>; 2] {
    ItemKind::ALL
        .map(ItemKind::plural)
        .map(|key| (key, given(members, key).and_then(|field| catalog_mount(&field, format))))
}

fn catalog_mount(field: &Field, format: Format) -> Option<Node> {
    let members = format.members(field, &["bindPath", "permissions", "items"])?;
    let items = given(&members, "items")?;
    let names = lists::each(&items, |item| {
        Some(mapping(item, [("name", copy_given(&format.members(item, &["name"])?, "name"))]))
    });
    let pairs = [
        ("bindPath", copy_given(&members, "bindPath")),
        ("permissions", copy_given(&members, "permissions")),
        ("items", Some(translate::list(&items, names))),
    ];
    Some(mapping(field, pairs))
}

fn user(members: &Members) -> Option<Node> {
    let user = given(members, "runAsUser");
    let Some(group) = given(members, "runAsGroup") else { return user.as_ref().map(copy) };
    let Some(user) = user else { return group.reject("requires runAsUser; set both") };
    let names = (user.text("a user name or UID"), group.text("a group name or GID"));
    Some(text(&user, format!("{}:{}", names.0?, names.1?)))
}

fn resources(members: &Members) -> Option<Node> {
    let memory = nonzero(members, "memoryLimit");
    let swap = match nonzero(members, "memorySwap") {
        // Without a memory limit, swap is unlimited anyway.
        Some(swap) if scalar(&swap) == Some("-1") => memory.and_then(|_| {
            swap.reject("unlimited swap is not supported; set the total of memory and swap in MiB")
        }),
        _ => with_unit(members, "memorySwap", "Mi"),
    };
    let pairs = [
        ("cpus", nonzero(members, "cpus").as_ref().map(copy)),
        ("cpuset", copy_given(members, "cpuSetCpus")),
        ("memory", with_unit(members, "memoryLimit", "Mi")),
        ("memoryReservation", with_unit(members, "memoryReservation", "Mi")),
        ("memorySwap", swap),
    ];
    // An error about conflicting resource limits points to the first of these fields that is set.
    let keys = ["memoryLimit", "memorySwap", "memoryReservation", "cpus", "cpuSetCpus"];
    let original = keys.iter().find_map(|key| given(members, key))?;
    Some(mapping(&original, pairs))
}

fn health_check(field: &Field, format: Format) -> Option<Node> {
    let members =
        format.members(field, &["test", "interval", "timeout", "startPeriod", "retries"])?;
    let mut pairs = vec![
        ("test", copy_given(&members, "test")),
        ("interval", with_unit(&members, "interval", "s")),
        ("timeout", with_unit(&members, "timeout", "s")),
        ("startPeriod", with_unit(&members, "startPeriod", "s")),
        ("retries", nonzero(&members, "retries").as_ref().map(copy)),
    ];
    if pairs.iter().all(|(_, value)| value.is_none()) {
        return None;
    }
    let is_disabled = members.get("test").is_some_and(|test| match &test.node.value {
        Value::Sequence(words) => words.first().is_some_and(
            |word| matches!(&word.value, Value::Scalar(scalar) if scalar.text == "NONE"),
        ),
        _ => false,
    });
    if is_disabled {
        pairs.truncate(1);
    } else {
        // ioFog only reports an unhealthy container, and does not restart it.
        pairs.push(("onUnhealthy", Some(text(field, "none"))));
    }
    Some(mapping(field, pairs))
}

/// Returns the text of `field` if it is a scalar, without reporting an error otherwise.
fn scalar<'a>(field: &Field<'a>) -> Option<&'a str> {
    match &field.node.value {
        Value::Scalar(scalar) => Some(&scalar.text),
        _ => None,
    }
}

/// Returns the value of the numeric field `key`, unless it is missing, null or 0.
fn nonzero<'a>(members: &Members<'a>, key: &str) -> Option<Field<'a>> {
    given(members, key).filter(|field| !matches!(scalar(field), Some("0" | "0.0")))
}

/// Translates the whole number in the field `key` to a quantity such as `64Mi` or `5s`.
fn with_unit(members: &Members, key: &str, unit: &str) -> Option<Node> {
    let field = nonzero(members, key)?;
    Some(text(&field, format!("{}{unit}", number(0..=u32::MAX)(&field)?)))
}

/// Decodes the keyword in the field `key`. Returns the first of `names` if the field is not set.
fn keyword<T: Copy>(members: &Members, key: &str, names: &'static [(&str, T)]) -> Option<T> {
    given(members, key)
        .map_or(names.first().map(|(_, value)| *value), |field| choice(names)(&field))
}
