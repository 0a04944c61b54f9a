//! Translates a microservice's list fields: environment, ports, volumes, hosts, devices and tmpfs.

use std::collections::BTreeMap;

use super::{Format, keyword, nonzero};
use crate::manifest::enums;
use crate::manifest::quantity::number;
use crate::manifest::strings::is_object_name;
use crate::manifest::translate::{copy, copy_given, given, list, mapping, text};
use crate::util::text::{digits, must_be, quoted};
use crate::yaml::Node;
use crate::yaml::field::Field;

const PROTOCOLS: &[(&str, &str)] =
    &[("tcp", "tcp"), ("udp", "udp"), ("TCP", "tcp"), ("UDP", "udp")];
const ACCESS_MODES: &[(&str, bool)] = &[("rw", false), ("ro", true)];
const SCOPES: &[(&str, bool)] = &[("private", false), ("shared", true)];

/// The `type` of a microservice's volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum VolumeType {
    /// A path on the host.
    Bind,
    /// A named volume that only this microservice uses.
    Private,
    /// A named volume that all microservices on the device can use.
    Shared,
    /// A secret or config map of the ioFog Controller.
    VolumeMount,
}

/// The host side of a microservice's volume.
pub struct Volume<'a> {
    /// Whether the volume is a host path, a named volume or one of the Controller's volume mounts.
    pub kind: VolumeType,
    /// The volume's `hostDestination`.
    pub name: &'a str,
}

/// Translates each item of a list, and leaves out those for which `translate` returns `None`.
pub fn each<T>(field: &Field, mut translate: impl FnMut(&Field) -> Option<T>) -> Vec<T> {
    // Check the type here, because the error from `list_of` would quote a possibly secret value.
    if !field.is_list() {
        field.report("must be a list");
        return Vec::new();
    }
    let items = field.list_of("a list", |_, item| Some(translate(item)));
    items.into_iter().flatten().flatten().collect()
}

/// Translates `env`. If a variable is repeated, its last value is used.
pub fn env(field: &Field, format: Format) -> Option<Node> {
    let variables = each(field, |item| {
        let members = format.members(item, &["key", "value"])?;
        let name = members.required("key", |key| key.text("a variable name").map(str::to_owned));
        // Accept only a string: a mapping such as `{file: /path}` would read a file on the host.
        let value = given(&members, "value").map_or(Some(""), |value| value.text("a string"));
        Some((name?, Some(text(item, value?))))
    });
    Some(mapping(field, variables))
}

/// Translates `extraHosts`. A second address for the same host name is an error.
pub fn extra_hosts(field: &Field, format: Format) -> Option<Node> {
    let mut addresses = BTreeMap::new();
    let hosts = each(field, |item| {
        let (name, address) = extra_host(item, format)?;
        if *addresses.entry(name.clone()).or_insert_with(|| address.clone()) != address {
            let name = quoted(&name);
            return item.reject(format!("the host {name} already has another address; keep one"));
        }
        Some((name, Some(text(item, address))))
    });
    Some(mapping(field, hosts))
}

/// Decodes an item of `extraHosts`, which is `name:address` or `{name, address}`.
fn extra_host(item: &Field, format: Format) -> Option<(String, String)> {
    if !item.is_mapping() {
        return item.parse_opt("name:address, such as plc:192.0.2.7", |entry| {
            entry.split_once(':').map(|(name, address)| (name.to_owned(), address.to_owned()))
        });
    }
    let members = format.members(item, &["name", "address"])?;
    let read = |key, expected| members.required(key, |part| part.text(expected).map(str::to_owned));
    read("name", "a host name").zip(read("address", "an IP address"))
}

/// Translates a list of published ports.
pub fn ports(field: &Field, format: Format) -> Node {
    let ports = each(field, |item| {
        let members = format.members(item, &["internal", "external", "protocol"])?;
        // ioFog Controllers before 3.8 send `portInternal` and `portExternal` instead.
        let (internal, external) = match members.get("portInternal") {
            Some(_) => ("portInternal", "portExternal"),
            None => ("internal", "external"),
        };
        let internal = members.required(internal, number(1..=65_535));
        let host = match nonzero(&members, external) {
            Some(external) => format!("{}:", number(1..=65_535)(&external)?),
            None => String::new(),
        };
        let protocol = match given(&members, "isUdp").and_then(|field| enums::flag(&field)) {
            Some(true) => "udp",
            _ => keyword(&members, "protocol", PROTOCOLS)?,
        };
        Some(text(item, format!("{host}{}/{protocol}", internal?)))
    });
    list(field, ports)
}

/// Translates the items of a list of volumes. `source` returns the host path or volume name to
/// mount, or an error message for the volume's `hostDestination`.
pub fn volumes(
    field: &Field,
    format: Format,
    source: impl Fn(Volume) -> Result<String, String>,
) -> Vec<Node> {
    let keys = &["hostDestination", "containerDestination", "accessMode", "type", "scope"];
    each(field, |item| {
        let members = format.members(item, keys)?;
        let is_shared = keyword(&members, "scope", SCOPES)?;
        let kind = match given(&members, "type") {
            Some(field) => volume_type(&field, format, is_shared)?,
            None => VolumeType::Bind,
        };
        let source = members.required("hostDestination", |field| {
            let source = field.parse("a host path or volume name", |name| match kind {
                VolumeType::Bind if !name.starts_with('/') => {
                    Err(must_be("an absolute path for a volume of type bind", name))
                }
                VolumeType::Private | VolumeType::Shared if !is_object_name(name) => {
                    Err(must_be("a volume name of letters, digits, '_', '.' and '-'", name))
                }
                _ => source(Volume { kind, name }),
            });
            Some(text(field, source?))
        });
        let target = members.required("containerDestination", |field| Some(copy(field)));
        // Like Kubernetes, always mount secrets and config maps read-only.
        let read_only =
            keyword(&members, "accessMode", ACCESS_MODES)? || kind == VolumeType::VolumeMount;
        let pairs = [("source", source?), ("target", target?), ("readOnly", text(item, read_only))];
        Some(mapping(item, pairs.map(|(key, value)| (key, Some(value)))))
    })
}

/// Decodes a volume's `type`. Returns `None` if the type is invalid or the volume is left out.
fn volume_type(field: &Field, format: Format, is_shared: bool) -> Option<VolumeType> {
    let expected = "bind, volume or volumeMount";
    let kind = field.parse_opt(expected, |name| match name.to_ascii_lowercase().as_str() {
        "bind" => Some(Some(VolumeType::Bind)),
        "volume" if is_shared => Some(Some(VolumeType::Shared)),
        "volume" => Some(Some(VolumeType::Private)),
        "volumemount" | "volume_mount" => Some(Some(VolumeType::VolumeMount)),
        // Skip the token volume that the Controller adds for edgelet's local API, because bargee
        // does not have that API.
        "serviceaccount" if format == Format::Controller => Some(None),
        _ => None,
    });
    kind.flatten()
}

/// Translates a microservice's `devices` list to the workload field of the same name.
pub fn devices(field: &Field, format: Format) -> Option<Node> {
    let devices = each(field, |item| {
        let members = format.members(item, &["hostPath", "containerPath", "permissions"])?;
        let pairs = [
            ("source", Some(members.required("hostPath", |field| Some(copy(field)))?)),
            ("target", copy_given(&members, "containerPath")),
            ("permissions", copy_given(&members, "permissions")),
        ];
        Some(mapping(item, pairs))
    });
    Some(list(field, devices))
}

/// Translates a microservice's `tmpfs` list to strings of the form `PATH[:OPTIONS]`.
pub fn tmpfs(field: &Field, format: Format) -> Option<Node> {
    let mounts = each(field, |item| {
        let members = format.members(item, &["containerPath", "size", "mode"])?;
        let size = nonzero(&members, "size").and_then(|size| number(1..=u32::MAX)(&size));
        let mode = given(&members, "mode")
            .and_then(|mode| mode.parse_opt("an octal number such as 1777", digits::<u32>));
        let path = members.required("containerPath", |field| {
            let expected = "an absolute path without a colon";
            field.parse_opt(expected, |path| (!path.contains(':')).then(|| path.to_owned()))
        })?;
        let options =
            [size.map(|size| format!("size={size}Mi")), mode.map(|mode| format!("mode={mode}"))];
        let options = options.into_iter().flatten().collect::<Vec<_>>().join(",");
        Some(text(item, if options.is_empty() { path } else { format!("{path}:{options}") }))
    });
    Some(list(field, mounts))
}
