//! Converts a Compose service's networks and name resolution settings.

use std::collections::BTreeSet;

use super::output::{ManifestValue, Pair};
use super::values::{self, flag, given, integer, is_blank, is_word, items, read, strings, text};
use super::{Project, Service, Services, entries, keys, optional_section};
use crate::limits::MAX_NETWORKS;
use crate::yaml::field::{Field, Members};

/// The network that a Compose service joins if it lists none. In bargee, this is the network that
/// all workloads of one application share.
const DEFAULT: &str = "default";

/// The settings of a top-level Compose network, such as its driver and subnets. Manifests have no
/// top-level networks, so the settings are copied into every workload that joins the network.
pub type Network = Vec<Pair>;

/// A DNS alias of a service, as plain text and as a manifest value.
pub type Alias = (String, ManifestValue);

/// The meaning of a service's `network_mode`.
pub enum Mode {
    /// The service joins the networks in its `networks` key, or the default network if it has none.
    Attached,
    Host,
    None,
    /// The service shares another workload's network namespace (`is_shared`), or joins a network
    /// that the Compose file does not define. `network` is the manifest's `spec.network` value.
    Other {
        network: String,
        is_shared: bool,
    },
}

pub fn mode(services: &Services, service: &Service) -> Mode {
    let mode = read(&service.members, "network_mode", |field| {
        if given(&service.members, "networks").is_some() {
            return field
                .reject("a service cannot have both network_mode and networks; remove one");
        }
        let text = field.text("bridge, host, none or service:NAME")?;
        let owner = match text.split_once(':').unwrap_or((text, "")) {
            ("bridge" | DEFAULT, "") => return Some(Mode::Attached),
            ("host", "") => return Some(Mode::Host),
            ("none", "") => return Some(Mode::None),
            ("service", name) => services.find(name, field)?,
            ("container", name) => services.find_container(name, field)?,
            _ => return Some(Mode::Other { network: text.to_owned(), is_shared: false }),
        };
        let Some(workload) = owner.workloads.first() else {
            return field.reject("cannot share the network of a service that has no replicas");
        };
        Some(Mode::Other { network: format!("workload:{workload}"), is_shared: true })
    });
    mode.unwrap_or(Mode::Attached)
}

/// Returns the DNS aliases that `links` items such as `db:database` define, each with the index of
/// the linked service.
pub fn link_aliases(services: &Services) -> Vec<(usize, Alias)> {
    let lists = services.all.iter().filter_map(|service| given(&service.members, "links"));
    // Invalid links are reported when the dependencies are converted.
    let aliases = lists.filter(Field::is_list).flat_map(|list| {
        items(&list, |link| {
            let (name, alias) = values::scalar(link)?.split_once(':')?;
            Some((
                *services.by_name.get(name)?,
                (alias.to_owned(), ManifestValue::text(link, alias)),
            ))
        })
    });
    aliases.collect()
}

pub fn fields(project: &Project, service: &Service, mode: &Mode) -> Vec<Pair> {
    let members = &service.members;
    let is_shared = matches!(mode, Mode::Other { is_shared: true, .. });
    let is_offline = matches!(mode, Mode::None);
    let unless = |is_ignored: bool, key, convert: fn(&Field) -> Option<ManifestValue>| {
        read(members, key, |field| {
            if is_ignored {
                project.warn(field, "is ignored, because it has no effect with this network_mode");
                return None;
            }
            convert(field)
        })
    };
    let network = match mode {
        Mode::Attached => None,
        Mode::Host => Some("host"),
        Mode::None => Some("none"),
        Mode::Other { network, .. } => Some(network.as_str()),
    };
    let mac_address = unless(network.is_some(), "mac_address", text);
    let networks = network.is_none().then(|| attachments(project, service, mac_address));
    vec![
        (
            "network",
            members.get("network_mode").zip(network).map(|(f, n)| ManifestValue::text(&f, n)),
        ),
        ("networks", networks.flatten()),
        ("expose", unless(is_shared, "expose", strings)),
        ("hostname", read(members, "hostname", text)),
        ("domainname", unless(is_shared, "domainname", text)),
        ("extraHosts", read(members, "extra_hosts", |field| values::map_values(field, addresses))),
        ("dns", unless(is_offline, "dns", strings)),
        ("dnsSearch", unless(is_shared || is_offline, "dns_search", strings)),
        ("dnsOptions", unless(is_shared || is_offline, "dns_opt", strings)),
    ]
}

/// Converts the IP addresses of one host name in `extra_hosts`.
fn addresses(field: &Field) -> Option<ManifestValue> {
    if !field.is_list() {
        return text(field);
    }
    match items(field, text).as_slice() {
        [address] => Some(address.clone()),
        _ => strings(field),
    }
}

/// Builds the manifest's `spec.networks`. Returns `None` if the service joins only the default
/// network and needs no settings for it.
fn attachments(
    project: &Project,
    service: &Service,
    mac_address: Option<ManifestValue>,
) -> Option<ManifestValue> {
    let declared = given(&service.members, "networks");
    let listed = entries(declared.as_ref());
    let origin = declared.as_ref().unwrap_or(service.field);
    if listed.len() > MAX_NETWORKS {
        return origin.reject(format_args!("a service can join at most {MAX_NETWORKS} networks"));
    }
    let mut all: Vec<(&str, &Field, Option<Members>)> = listed
        .iter()
        .map(|(key, field)| {
            (*key, field, optional_section(project, Some(field), &keys::ATTACHMENT))
        })
        .collect();
    if all.is_empty() {
        all.push((DEFAULT, origin, None));
    }
    // Compose applies the service's `mac_address` to the network with the highest `priority`. Ties
    // are broken by network name.
    let primary = all.iter().min_by_key(|(key, _, members)| {
        let priority = members.as_ref().and_then(|members| read(members, "priority", integer));
        (std::cmp::Reverse(priority.unwrap_or(0)), *key)
    });
    let primary = primary.map(|(key, ..)| *key);
    let pairs = all.iter().map(|(key, field, members)| {
        let setting = |key| read(members.as_ref()?, key, text);
        let mac_address = mac_address.clone().filter(|_| primary == Some(*key));
        let own = [
            ("aliases", aliases(service, field, members.as_ref())),
            ("ipv4Address", setting("ipv4_address")),
            ("ipv6Address", setting("ipv6_address")),
            ("macAddress", setting("mac_address").or(mac_address)),
        ];
        let is_implicit = *key == DEFAULT && !project.networks.by_key.contains_key(DEFAULT);
        let network = (!is_implicit)
            .then(|| project.networks.get(key, field, |field| definition(project, key, field)));
        let shared = network.flatten().into_iter().flatten().cloned();
        // The engine picks the default route by network name, and bargee's names differ from
        // Compose's. Between bridge networks, the choice has no visible effect.
        if all.len() > 1 && shared.clone().any(|(key, value)| key == "driver" && value.is_some()) {
            let message = "with several networks, the default route may use another one than \
                under Docker Compose; make the other networks internal to choose this one";
            project.warn(field, message);
        }
        let value = ManifestValue::mapping(field, own.into_iter().chain(shared));
        let is_needed = *key != DEFAULT || all.len() > 1;
        (*key, value.or_else(|| is_needed.then(|| ManifestValue::empty_mapping(field))))
    });
    ManifestValue::mapping(origin, pairs)
}

/// Returns a service's DNS aliases on one network: its service name, `container_name`, `aliases`
/// and link aliases. The workload's own name is left out, unless the service has several replicas.
fn aliases(
    service: &Service,
    field: &Field,
    attachment: Option<&Members>,
) -> Option<ManifestValue> {
    let alias = |field: &Field| {
        let name = (!is_blank(field)).then(|| field.text("a host name"))??;
        Some((name.to_owned(), ManifestValue::text(field, name)))
    };
    let mut all = vec![(service.name.to_owned(), ManifestValue::text(service.field, service.name))];
    all.extend(read(&service.members, "container_name", alias));
    if let Some(list) = attachment.and_then(|attachment| given(attachment, "aliases")) {
        all.extend(items(&list, alias));
    }
    all.extend(service.link_aliases.iter().cloned());
    let mut seen = BTreeSet::new();
    if let [workload] = service.workloads.as_slice() {
        seen.insert(workload.to_string());
    }
    ManifestValue::list(
        field,
        all.into_iter().filter_map(|(name, alias)| seen.insert(name).then_some(alias)),
    )
}

fn definition(project: &Project, key: &str, field: &Field) -> Option<Network> {
    let members = optional_section(project, Some(field), &keys::NETWORK)?;
    let (is_external, name) = project.external_and_name(&members);
    let name = name.filter(|name| !is_external || name != key);
    let name = ("engineName", name.map(|name| ManifestValue::text(field, name)));
    if is_external {
        return Some(vec![("external", Some(ManifestValue::literal(field, true))), name]);
    }
    let driver = |field: &Field| text(field).filter(|_| !is_word(field, "bridge"));
    let subnets = |field: &Field| {
        let list = given(&project.section(field, &keys::IPAM)?, "config");
        let list = list.as_ref()?;
        ManifestValue::list(list, items(list, |item| subnet(project, item)))
    };
    Some(vec![
        name,
        ("driver", read(&members, "driver", driver)),
        ("driverOptions", read(&members, "driver_opts", values::string_map)),
        ("internal", read(&members, "internal", flag)),
        ("ipv6", read(&members, "enable_ipv6", flag)),
        ("subnets", read(&members, "ipam", subnets)),
    ])
}

fn subnet(project: &Project, item: &Field) -> Option<ManifestValue> {
    let members = optional_section(project, Some(item), &keys::SUBNET)?;
    let keys = [("subnet", "subnet"), ("gateway", "gateway"), ("ipRange", "ip_range")];
    ManifestValue::mapping(
        item,
        keys.map(|(native, compose)| (native, read(&members, compose, text))),
    )
}
