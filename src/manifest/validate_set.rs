//! Checks that span all manifests that are applied together: duplicate names, duplicate host ports
//! and conflicting network options.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use super::edgelet;
use crate::domain::ids::{DnsLabel, EngineKind, NodeName, WorkloadKey};
use crate::domain::spec::{Attachment, ItemKey, NetworkOptions, Port, Protocol, SecretKey};
use crate::limits::MAX_RANGE_PORTS_PER_APPLY;
use crate::yaml::field::Field;

/// The names and host ports seen so far while parsing manifests that are applied together, used to
/// detect duplicates.
#[derive(Default)]
pub struct ParseContext<'a> {
    /// The engine that must support every field in the manifests. `None` skips that check, because
    /// it was done earlier or the engine is unknown.
    pub engine: Option<EngineKind>,
    /// True if the manifest comes from the store, and not from a user.
    pub is_stored: bool,
    /// True if the manifests are deployed to a cluster, and not to this device.
    pub is_cluster: bool,
    /// The registries that edgelet manifests can select by ID.
    pub edgelet_registries: edgelet::Registries,
    file: &'a str,
    names: BTreeMap<WorkloadKey, Location<'a>>,
    registries: BTreeMap<DnsLabel, Location<'a>>,
    items: BTreeMap<ItemKey, Location<'a>>,
    secrets: BTreeMap<SecretKey, Location<'a>>,
    nodes: BTreeMap<NodeName, Location<'a>>,
    control_plane: Option<Location<'a>>,
    /// The application and name of the workload being parsed, once they are known.
    current_workload: Option<Rc<WorkloadKey>>,
    ports: BTreeMap<PortKey, PortClaim<'a>>,
    /// The total number of ports in the port ranges parsed so far.
    range_ports: usize,
    /// The first definition of each network, by application and `spec.networks` key. A network with
    /// an explicit `engineName` is keyed by that name alone, because applications can share it.
    networks: BTreeMap<(Option<DnsLabel>, String), (NetworkOptions, Location<'a>)>,
}

#[derive(Clone, Copy)]
struct Location<'a> {
    file: &'a str,
    line: usize,
}

#[derive(Clone)]
struct PortClaim<'a> {
    location: Location<'a>,
    owner: Option<Rc<WorkloadKey>>,
}

/// Lookup key for detecting host port conflicts: a port number, a protocol, and a set of host
/// addresses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PortKey {
    port: u16,
    protocol: Protocol,
    scope: AddressScope,
}

/// The sets of host addresses under which a published port is indexed, so that port conflicts can
/// be found by lookup. Comparing all ports with the same number would take quadratic time on a
/// crafted manifest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AddressScope {
    /// A published port that is bound to one specific host address.
    One(IpAddr),
    /// A port bound to the wildcard address of one IP family. `true` means IPv6.
    Family(bool),
    /// A port bound to all addresses of both IP families.
    All,
    /// A key in the index that detects host port conflicts. Lists every published port that is
    /// bound to some address of one IP family. `true` means IPv6.
    AnyInFamily(bool),
    /// A key in the index that detects host port conflicts. Lists every published port, whatever
    /// host address it is bound to.
    Any,
}

impl<'a> ParseContext<'a> {
    /// Creates the state for parsing a set of manifests, whose fields `engine` must support.
    pub fn new(engine: Option<EngineKind>) -> Self {
        Self { engine, ..Self::default() }
    }

    /// Creates the state for parsing a manifest that the agent stored.
    pub fn for_stored() -> Self {
        Self { is_stored: true, ..Self::default() }
    }

    /// Creates the state for parsing a set of manifests that are deployed to a cluster.
    pub fn for_cluster() -> Self {
        Self { is_cluster: true, ..Self::default() }
    }

    /// Records the name of the manifest file that is parsed next, for use in error messages.
    pub fn begin_file(&mut self, file: &'a str) {
        self.file = file;
    }

    /// Starts parsing the next YAML document of a manifest file, whose workload name is not known
    /// yet.
    pub fn begin_document(&mut self) {
        self.current_workload = None;
        // Workloads of a cluster may publish the same host port on different nodes. The scheduler
        // keeps them apart.
        if self.is_cluster {
            self.ports.clear();
        }
    }

    /// Registers the application and name of the workload being parsed. Reports an error and
    /// returns false if another manifest being applied already uses them.
    pub fn claim_name(&mut self, field: &Field, key: &WorkloadKey) -> bool {
        self.current_workload = Some(Rc::new(key.clone()));
        if let Some(Location { file, line }) = self.names.get(key) {
            field.report_conflict(format_args!("{key} is already defined"), file, *line);
            return false;
        }
        self.names.insert(key.clone(), Location { file: self.file, line: field.line() });
        true
    }

    /// Registers the name of an image registry. Reports an error and returns false if another
    /// manifest being applied already defines a registry with that name.
    pub fn claim_registry(&mut self, metadata: &Field, name: &DnsLabel) -> bool {
        let location = Location { file: self.file, line: metadata.line() };
        let Some(first) = self.registries.insert(name.clone(), location) else { return true };
        let message = format!("registry {name} is already defined");
        let members = metadata.mapping("a mapping");
        let field = members.as_ref().and_then(|members| members.get("name"));
        field.as_ref().unwrap_or(metadata).report_conflict(message, first.file, first.line);
        false
    }

    /// Registers the kind and name of a model or knowledge base. Reports an error and returns false
    /// if another manifest being applied has the same kind and name.
    pub fn claim_item(&mut self, field: &Field, key: &ItemKey) -> bool {
        let location = Location { file: self.file, line: field.line() };
        let Some(first) = self.items.insert(key.clone(), location) else { return true };
        field.report_conflict(format_args!("{key} is already defined"), first.file, first.line);
        false
    }

    /// Registers the name of a secret. Reports an error and returns false if another manifest being
    /// applied already defines that secret.
    pub fn claim_secret(&mut self, field: &Field, key: &SecretKey) -> bool {
        let location = Location { file: self.file, line: field.line() };
        let Some(first) = self.secrets.insert(key.clone(), location) else { return true };
        let message = format!("secret {key} is already defined");
        field.report_conflict(message, first.file, first.line);
        false
    }

    /// Registers the name of a node. Reports an error and returns false if another manifest being
    /// applied already defines a node with that name.
    pub fn claim_node(&mut self, field: &Field, name: &NodeName) -> bool {
        let location = Location { file: self.file, line: field.line() };
        let Some(first) = self.nodes.insert(name.clone(), location) else { return true };
        let message = format!("node {name} is already defined");
        field.report_conflict(message, first.file, first.line);
        false
    }

    /// Registers a manifest of kind `ControlPlane`. Reports an error and returns false if another
    /// manifest being applied has that kind.
    pub fn claim_control_plane(&mut self, kind: &Field) -> bool {
        let location = Location { file: self.file, line: kind.line() };
        let Some(Location { file, line }) = self.control_plane.replace(location) else {
            return true;
        };
        kind.report_conflict("a ControlPlane is already defined", file, line);
        false
    }

    /// Returns the application of the workload being parsed, or `None` if the workload's name is
    /// invalid.
    pub fn application(&self) -> Option<DnsLabel> {
        self.current_workload.as_ref().map(|key| key.application.clone())
    }

    /// Records the options of the current workload's network `key`. Reports an error and returns
    /// false if another manifest in the same deploy defines that network with different options.
    pub fn claim_network(&mut self, field: &Field, key: &str, attachment: &Attachment) -> bool {
        let id = match (&attachment.engine_name, self.application()) {
            _ if attachment.external => return true,
            (Some(name), _) => (None, name.clone()),
            (None, Some(application)) => (Some(application), key.to_owned()),
            (None, None) => return true,
        };
        let location = Location { file: self.file, line: field.line() };
        let (options, Location { file, line }) =
            self.networks.entry(id).or_insert_with(|| (attachment.options.clone(), location));
        let agrees = *options == attachment.options;
        if !agrees {
            let message = format!(
                "the network {key} must have the same options in every workload that joins it, \
                 but has other options"
            );
            field.report_conflict(message, file, *line);
        }
        agrees
    }

    /// Registers a range of `count` ports. Reports an error and returns false if the ranges in the
    /// manifests being applied have too many ports.
    pub fn claim_port_range(&mut self, field: &Field, count: usize) -> bool {
        self.range_ports += count;
        let fits = self.range_ports <= MAX_RANGE_PORTS_PER_APPLY;
        if !fits {
            field.report(format_args!(
                "the port ranges of one deploy may have at most {MAX_RANGE_PORTS_PER_APPLY} ports"
            ));
        }
        fits
    }

    /// Registers a published host port. Reports an error and returns false if it conflicts with
    /// another port in the manifests being applied.
    pub fn claim_port(&mut self, field: &Field, port: &Port) -> bool {
        let Some(number) = port.host_port else { return true };
        let slot = |scope| PortKey { port: number, protocol: port.protocol, scope };
        let (taken, conflicting) = scopes(port.host_ip);
        let first = conflicting.iter().find_map(|scope| self.ports.get(&slot(*scope)));
        let free = first.is_none();
        if let Some(first) = first {
            let protocol = port.protocol.as_str();
            let owner = first.owner.as_ref().map(|key| format!(" by {key}")).unwrap_or_default();
            let Location { file, line } = first.location;
            let port = format!("host port {number}/{protocol}");
            field.report_conflict(format_args!("{port} is already published{owner}"), file, line);
        }
        let location = Location { file: self.file, line: field.line() };
        let claim = PortClaim { location, owner: self.current_workload.clone() };
        for scope in taken {
            self.ports.entry(slot(scope)).or_insert_with(|| claim.clone());
        }
        free
    }
}

/// Returns the keys for detecting conflicts with a host port bound to `ip`. The first list has the
/// address sets under which to record the port. The second has the address sets to search for
/// conflicting ports.
fn scopes(ip: Option<IpAddr>) -> (Vec<AddressScope>, Vec<AddressScope>) {
    use AddressScope::{All, Any, AnyInFamily, Family, One};
    let Some(ip) = ip else {
        return (vec![All, Any, AnyInFamily(false), AnyInFamily(true)], vec![Any]);
    };
    let is_ipv6 = ip.is_ipv6();
    if ip.is_unspecified() {
        return (vec![Family(is_ipv6), AnyInFamily(is_ipv6), Any], vec![All, AnyInFamily(is_ipv6)]);
    }
    (vec![One(ip), AnyInFamily(is_ipv6), Any], vec![All, Family(is_ipv6), One(ip)])
}
