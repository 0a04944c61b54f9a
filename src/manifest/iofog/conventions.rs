//! Adds the host names, environment variables and labels that microservices expect from an ioFog
//! agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde_json::Value;

use super::workload::names;
use crate::domain::ids::{DnsLabel, Uid};
use crate::domain::iofog::ControllerDefinitions;
use crate::domain::runtime::redact::IDENTITY_VARIABLES;
use crate::domain::spec::network::{DEFAULT_NETWORK, IOFOG_NETWORK};
use crate::domain::spec::{Attachment, HostAddress, Network, StringMap, WorkloadManifest};
use crate::limits::MANIFEST_NAME_BYTES;
use crate::manifest::workload::hosts::is_host_name;
use crate::manifest::workload::render;

/// The DNS zone of the microservices on one device.
const ZONE: &str = "svc.bridge.local";
/// The host names of the agent, whose local API listens on the host.
const AGENT_NAMES: [&str; 2] = ["iofog", "edgelet.default.svc.bridge.local"];
/// The host names that belong to the microservice with a role. Microservices reach the Controller's
/// services through the router, at `service.local`.
const ROLE_NAMES: [(&str, Role); 3] = [
    ("router.default.svc.bridge.local", Role::Router),
    ("service.local", Role::Router),
    ("nats.default.svc.bridge.local", Role::Nats),
];
/// The setting for the groups that may ping. The SDKs use the name `iofog` only if it answers a
/// ping, and only Docker lets any user ping by default.
const PING_SYSCTL: &str = "net.ipv4.ping_group_range";
/// The groups that may ping. The kernel rejects a range whose end is not mapped in the container's
/// user namespace, which usually has 65,536 groups.
const PING_GROUPS: &str = "0 65535";

/// The role of a microservice in an ioFog installation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Router,
    Nats,
    Workload,
}

impl Role {
    fn of(microservice: &Value) -> Self {
        match (microservice["isRouter"] == true, microservice["isNats"] == true) {
            (true, _) => Self::Router,
            (_, true) => Self::Nats,
            _ => Self::Workload,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Nats => "nats",
            Self::Workload => "workload",
        }
    }
}

/// The facts about the node that a microservice's host names, variables and labels depend on.
pub struct Conventions<'a> {
    agent_uuid: &'a str,
    /// The roles of the microservices on the host's network, which cannot have network aliases.
    host_roles: BTreeSet<Role>,
}

impl<'a> Conventions<'a> {
    pub fn new(agent_uuid: &'a str, definitions: &ControllerDefinitions) -> Self {
        let all = definitions.microservices.values().map(|microservice| &microservice.json);
        let on_host =
            all.filter(|json| json["hostNetworkMode"] == true || json["rootHostAccess"] == true);
        Self { agent_uuid, host_roles: on_host.map(Role::of).collect() }
    }

    /// Returns `plain`, the manifest of the microservice `json`, with ioFog's additions.
    pub fn apply(&self, uid: &Uid, json: &Value, plain: &WorkloadManifest) -> WorkloadManifest {
        let WorkloadManifest { key, mut labels, mut spec, .. } = plain.clone();
        let (application, name) = names(uid, json);
        let (application, name) = (usable(application, &key.application), usable(name, &key.name));
        let (role, is_on_host) = (Role::of(json), spec.network == Network::Host);
        let is_system = role != Role::Workload || json["isSystem"] == true;

        let (id, node) = (uid.as_str(), self.agent_uuid);
        let values: [&str; IDENTITY_VARIABLES.len()] =
            [id, id, name, application, node, "managed", role.as_str()];
        set_all(&mut spec.env, IDENTITY_VARIABLES.into_iter().zip(values));
        if !spec.env.contains_key("TZ") {
            set_all(&mut spec.env, [("TZ", "UTC")]);
        }
        let own_labels = [
            ("app.kubernetes.io/name", name),
            ("app.kubernetes.io/instance", id),
            ("app.kubernetes.io/part-of", application),
            ("app.kubernetes.io/managed-by", "edgelet"),
            ("edgelet.iofog.org/microservice-uid", id),
            ("edgelet.iofog.org/node-uid", node),
            ("edgelet.iofog.org/scope", "managed"),
            ("edgelet.iofog.org/role", role.as_str()),
            ("edgelet.iofog.org/system", &is_system.to_string()),
            ("edgelet.iofog.org/host-network", &is_on_host.to_string()),
        ];
        set_all(&mut labels, own_labels);

        self.add_hosts(&mut spec.security_context_mut().extra_hosts, is_on_host);
        if !is_on_host {
            let aliases = aliases(uid, &format!("{application}.{name}"), role);
            let shared = (IOFOG_NETWORK.to_owned(), Attachment { aliases, ..Default::default() });
            let own = (DEFAULT_NETWORK.to_owned(), Attachment::default());
            spec.network = Network::Attached([own, shared].into());
            let sysctls = &mut spec.security_context_mut().sysctls;
            if !sysctls.contains_key(PING_SYSCTL) {
                sysctls.insert(PING_SYSCTL.to_owned(), PING_GROUPS.to_owned());
            }
        }
        let json = render::manifest(&key, &labels, &spec).into();
        WorkloadManifest { key, labels, spec, json }
    }

    /// Adds the reserved names that lead to the host, unless the microservice defines them itself.
    /// From the host's network, the router and NATS are reached through their published ports.
    fn add_hosts(&self, hosts: &mut BTreeMap<String, Vec<HostAddress>>, is_on_host: bool) {
        let loopback = HostAddress::Ip(Ipv4Addr::LOCALHOST.into());
        let address = if is_on_host { loopback } else { HostAddress::Gateway };
        let roles = ROLE_NAMES.iter().filter(|it| is_on_host || self.host_roles.contains(&it.1));
        for name in roles.map(|(name, _)| *name).chain(AGENT_NAMES) {
            if !hosts.keys().any(|own| own.eq_ignore_ascii_case(name)) {
                hosts.insert(name.to_owned(), vec![address]);
            }
        }
    }
}

/// Returns the Controller's `name` if it can be part of a host name, and otherwise the `label` that
/// was derived from it.
fn usable<'a>(name: &'a str, label: &'a DnsLabel) -> &'a str {
    if name.len() <= MANIFEST_NAME_BYTES && is_host_name(name) { name } else { label.as_str() }
}

fn set_all<'a>(map: &mut StringMap, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) {
    for (key, value) in pairs {
        map.insert(key.to_owned(), value.to_owned());
    }
}

/// Returns a microservice's names on the network that all microservices share. Leaves out a name
/// that is too long, or that spells a reserved one, as `router.default` would.
fn aliases(uid: &Uid, full_name: &str, role: Role) -> Vec<String> {
    let short = [full_name.to_owned(), format!("iofog_{uid}")];
    let own = short.iter().flat_map(|name| [name.clone(), format!("{name}.{ZONE}")]);
    let is_reserved =
        |name: &str| AGENT_NAMES.contains(&name) || ROLE_NAMES.iter().any(|it| it.0 == name);
    let own = own
        .map(|name| name.to_ascii_lowercase())
        .filter(|name| name.len() <= MANIFEST_NAME_BYTES && !is_reserved(name));
    let reserved = ROLE_NAMES.iter().filter(|it| it.1 == role).map(|it| it.0.to_owned());
    own.chain(reserved).collect::<BTreeSet<_>>().into_iter().collect()
}
