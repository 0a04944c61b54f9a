//! Parses and renders `spec.network` and `spec.networks`, and rejects the fields that contradict
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::capabilities::list;
use super::render::Object;
use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::runtime::container::NETWORK_PREFIX;
use crate::domain::spec::network::{Cidr, DEFAULT_NETWORK, Subnet};
use crate::domain::spec::{
    Attachment, Condition, Dependency, Network, NetworkOptions, OnUpdate, Spec, StaticAddresses,
};
use crate::limits::{MANIFEST_NAME_BYTES, MAX_DEPENDENCIES, MAX_NETWORKS};
use crate::manifest::strings::{self, is_object_name};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::{enums, schema};
use crate::util::text::{must_be, quoted};
use crate::yaml::Value;
use crate::yaml::field::{Field, Members};

/// The prefix of a `spec.network` or `spec.ipc` value that names another workload.
pub const WORKLOAD_PREFIX: &str = "workload:";
/// The keys of a `spec.networks` entry that apply only when the agent creates the network.
const OPTION_KEYS: [&str; 5] = ["driver", "driverOptions", "internal", "ipv6", "subnets"];
/// The `spec` fields that a workload cannot set if it shares another workload's network namespace.
const OWNER_KEYS: [&str; 8] =
    ["ports", "expose", "hostname", "domainname", "extraHosts", "dns", "dnsSearch", "dnsOptions"];

/// Parses a workload's `spec.network` or `spec.networks`. `members` are the entries of `spec`.
pub fn network(spec: &Field, members: &Members, context: &mut ParseContext) -> Network {
    let attached = members.optional("networks", |field| {
        if members.get("network").is_some() {
            return field.reject("network and networks are mutually exclusive; remove one of them");
        }
        attachments(field, context)
    });
    let network = attached.unwrap_or_else(|| members.or("network", Network::Bridge, single));
    let is_explicit = |key| members.get(key).is_some();
    if network == Network::Bridge && !is_explicit("networks") {
        context.claim_network(spec, DEFAULT_NETWORK, &Attachment::default());
    }
    network
}

/// Parses `spec.network`.
fn single(field: &Field) -> Option<Network> {
    let expected = "bridge, host, none, workload:NAME or the name of a network";
    field.parse(expected, |text| match text {
        "bridge" => Ok(Network::Bridge),
        "host" => Ok(Network::Host),
        "none" => Ok(Network::None),
        // Engines treat the network name `default` as one of their built-in networks, so it cannot
        // refer to a network that the user created.
        "default" => Err(format!("must be {expected}, found \"default\"; use bridge instead")),
        _ if text.starts_with(NETWORK_PREFIX) => Err(format!(
            "{} is reserved for networks that bargee creates; use bridge",
            quoted(text)
        )),
        _ if is_object_name(text) => Ok(Network::Named(text.to_owned())),
        _ => {
            let name = text.strip_prefix(WORKLOAD_PREFIX).and_then(|it| DnsLabel::parse(it).ok());
            name.map(Network::Workload).ok_or_else(|| must_be(expected, text))
        }
    })
}

/// Parses `spec.networks`.
fn attachments(field: &Field, context: &mut ParseContext) -> Option<Network> {
    let members = field.mapping("a mapping such as {default: {aliases: [db]}}")?;
    if !(1..=MAX_NETWORKS).contains(&members.all().count()) {
        return field.reject(format_args!("a workload must join 1 to {MAX_NETWORKS} networks"));
    }
    let mut fixed_names = BTreeSet::new();
    let entries = members.all().map(|(key, entry)| {
        if !is_name(key) {
            return entry.reject("a network's key may contain only letters, digits and '._-'");
        }
        let attachment = attachment(&entry)?;
        if let Some(name) = attachment.fixed_name(key) {
            if let Some(message) = engine_name_error(name) {
                return entry.reject(message);
            }
            if !fixed_names.insert(name.to_owned()) {
                return entry.reject(format_args!("the network {name} is already listed"));
            }
        }
        context.claim_network(&entry, key, &attachment).then(|| (key.to_owned(), attachment))
    });
    let all: BTreeMap<_, _> = entries.collect::<Vec<_>>().into_iter().collect::<Option<_>>()?;
    let is_bridge = all.len() == 1 && all.get(DEFAULT_NETWORK) == Some(&Attachment::default());
    Some(if is_bridge { Network::Bridge } else { Network::Attached(all) })
}

/// Returns true if `text` is a valid network alias, or a valid key in `spec.networks`.
fn is_name(text: &str) -> bool {
    (1..=MANIFEST_NAME_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Returns an error message if `name` is reserved or invalid as a network name in the engine.
fn engine_name_error(name: &str) -> Option<String> {
    let problem = match name {
        "default" | "bridge" | "host" | "none" => "is the name of a built-in network of the engine",
        _ if name.starts_with(NETWORK_PREFIX) => "is reserved for networks that bargee names",
        _ if !is_object_name(name) => "is not a valid network name",
        _ => return None,
    };
    Some(format!("{} {problem}; set engineName to another name", quoted(name)))
}

fn attachment(field: &Field) -> Option<Attachment> {
    if matches!(&field.node.value, Value::Scalar(scalar) if scalar.is_null()) {
        return Some(Attachment::default());
    }
    let members = field.members(&schema::NETWORK)?;
    let text = |field: &Field| field.text("a string").map(str::to_owned);
    let addresses = StaticAddresses {
        ipv4: members.optional("ipv4Address", |field| parsed(field, "an IPv4 address")),
        ipv6: members.optional("ipv6Address", |field| parsed(field, "an IPv6 address")),
        mac: members.optional("macAddress", mac_address),
    };
    let options = NetworkOptions {
        driver: members.optional("driver", driver).filter(|driver| driver != "bridge"),
        driver_options: members.or_default("driverOptions", |field| {
            field.map_of("a mapping such as {parent: eth0}", option_name_error, text)
        }),
        internal: members.or("internal", false, enums::flag),
        ipv6: members.or("ipv6", false, enums::flag),
        subnets: members.or_default("subnets", |field| {
            field.list_of("a list such as [{subnet: 10.5.0.0/24}]", |_, item| subnet(item))
        }),
    };
    let attachment = members.if_valid(Attachment {
        aliases: members.or_default("aliases", aliases),
        external: members.or("external", false, enums::flag),
        engine_name: members.optional("engineName", text),
        addresses,
        options,
    })?;
    if !attachment.external {
        return check_addresses(&members, &attachment).map(|()| attachment);
    }
    match OPTION_KEYS.into_iter().find_map(|key| members.get(key)) {
        Some(option) => {
            option.reject("bargee never creates an external network; remove this field")
        }
        None => Some(attachment),
    }
}

/// Rejects a static IP address that is outside the network's subnets, or an IPv6 address on a
/// network without IPv6.
fn check_addresses(members: &Members, attachment: &Attachment) -> Option<()> {
    let Attachment { addresses, options, engine_name, .. } = attachment;
    if engine_name.is_some() && options.subnets.is_empty() {
        // The network may exist already, with subnets that the manifest does not list.
        return Some(());
    }
    let (ipv4, ipv6) = (addresses.ipv4.map(IpAddr::V4), addresses.ipv6.map(IpAddr::V6));
    for (key, address) in [("ipv4Address", ipv4), ("ipv6Address", ipv6)] {
        let Some((field, address)) = members.get(key).zip(address) else { continue };
        if !options.subnets.iter().any(|one| one.subnet.contains(address)) {
            return field.reject(format_args!("{address} is in none of the network's subnets"));
        }
        if address.is_ipv6() && !options.ipv6 {
            return field.reject("an IPv6 address requires ipv6: true for the network");
        }
    }
    Some(())
}

fn parsed<T: std::str::FromStr>(field: &Field, expected: &str) -> Option<T> {
    field.parse_opt(expected, |text| text.parse().ok())
}

fn aliases(field: &Field) -> Option<Vec<String>> {
    let expected = "a name of letters, digits and '._-'";
    list(field, ("a list of names such as [db]", expected), |text| {
        is_name(text).then(|| text.to_owned()).ok_or_else(|| must_be(expected, text))
    })
}

fn mac_address(field: &Field) -> Option<String> {
    let is_byte = |part: &str| part.len() == 2 && part.bytes().all(|it| it.is_ascii_hexdigit());
    field.parse_opt("a MAC address such as 02:42:ac:11:00:02", |text| {
        let text = text.to_ascii_lowercase().replace('-', ":");
        (text.split(':').count() == 6 && text.split(':').all(is_byte)).then_some(text)
    })
}

fn driver(field: &Field) -> Option<String> {
    field.parse_opt("a network driver such as bridge or macvlan", |text| {
        strings::is_single_word(text).then(|| text.to_owned())
    })
}

fn option_name_error(name: &str) -> Option<String> {
    let is_valid = strings::is_single_word(name) && name.len() <= MANIFEST_NAME_BYTES;
    let rule = || format!("an option's name must be one word of up to {MANIFEST_NAME_BYTES} bytes");
    (!is_valid).then(rule)
}

fn subnet(field: &Field) -> Option<Subnet> {
    let cidr = |field: &Field| field.parse_opt("an address range such as 10.5.0.0/24", Cidr::parse);
    let members = field.members(&schema::SUBNET)?;
    let subnet = members.required("subnet", cidr);
    let gateway = members.optional("gateway", |field| parsed::<IpAddr>(field, "an IP address"));
    let ip_range = members.optional("ipRange", cidr);
    let subnet = members.if_valid(subnet)??;
    let outside = match (gateway, ip_range) {
        (Some(gateway), _) if !subnet.contains(gateway) => "gateway",
        (_, Some(range)) if !subnet.includes(&range) => "ipRange",
        _ => return Some(Subnet { subnet, gateway, ip_range }),
    };
    members.get(outside)?.reject(format_args!("{outside} must be within the subnet {subnet}"))
}

/// Adds a dependency on each workload whose namespace this one shares (`workload:NAME`). With a
/// shared network, rejects fields such as `ports`, which must be set on its owner.
pub fn depend_on_owners(members: &Members, mut spec: Spec, context: &ParseContext) -> Option<Spec> {
    let mut is_valid = true;
    if let Some(name) = spec.network.owner() {
        for field in OWNER_KEYS.into_iter().filter_map(|key| members.get(key)) {
            field.report(format_args!(
                "this workload shares the network of {name}; set the field on {name} instead"
            ));
            is_valid = false;
        }
    }
    let owners: Vec<DnsLabel> = spec.namespace_owners().cloned().collect();
    for name in owners {
        let shared = if spec.network.owner() == Some(&name) { "network" } else { "IPC namespace" };
        let key = WorkloadKey { application: context.application()?, name: name.clone() };
        // The agent already restarts this workload whenever the workload that owns the namespace
        // restarts, so the dependency can ignore updates.
        let implied = Dependency {
            condition: Condition::Running,
            on_update: OnUpdate::Ignore,
            required: true,
        };
        let dependency = spec.depends_on.entry(key).or_insert(implied);
        dependency.required = true;
        if matches!(dependency.condition, Condition::Succeeded | Condition::Failed) {
            return members.get("dependsOn")?.reject(format_args!(
                "{name} must be running, because this workload shares its {shared}"
            ));
        }
        if dependency.condition != Condition::Healthy {
            dependency.condition = Condition::Running;
        }
        if spec.depends_on.len() > MAX_DEPENDENCIES {
            return members.get("dependsOn")?.reject(format_args!(
                "at most {MAX_DEPENDENCIES} dependencies are allowed, including {name}"
            ));
        }
    }
    is_valid.then_some(spec)
}

/// Renders `spec.network`. Returns `None` if the workload has `spec.networks` instead.
pub fn render_network(network: &Network) -> Option<String> {
    Some(match network {
        Network::Bridge => "bridge".to_owned(),
        Network::Host => "host".to_owned(),
        Network::None => "none".to_owned(),
        Network::Named(name) => name.clone(),
        Network::Workload(name) => format!("{WORKLOAD_PREFIX}{name}"),
        Network::Attached(_) => return None,
    })
}

/// Renders `spec.networks`.
pub fn render_attachments(network: &Network) -> BTreeMap<&str, Object> {
    network.attachments().map(|(key, attachment)| (key, render_attachment(attachment))).collect()
}

fn render_attachment(attachment: &Attachment) -> Object {
    let Attachment { aliases, addresses, external, engine_name, options } = attachment;
    let StaticAddresses { ipv4: ipv4_address, ipv6: ipv6_address, mac } = addresses;
    let NetworkOptions { driver, driver_options, internal, ipv6, subnets } = options;
    let subnets = subnets.iter().map(|Subnet { subnet, gateway, ip_range }| {
        Object::default()
            .with("subnet", subnet.to_string())
            .with("gateway", gateway)
            .with("ipRange", ip_range.map(|range| range.to_string()))
    });
    Object::default()
        .with("aliases", aliases)
        .with("ipv4Address", ipv4_address)
        .with("ipv6Address", ipv6_address)
        .with("macAddress", mac)
        .with("external", external)
        .with("engineName", engine_name)
        .with("driver", driver)
        .with("driverOptions", driver_options)
        .with("internal", internal)
        .with("ipv6", ipv6)
        .with("subnets", subnets.collect::<Vec<_>>())
}
