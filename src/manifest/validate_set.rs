//! Checks that span all documents and files of one apply: duplicate names and duplicate host ports.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use crate::domain::ids::{DnsLabel, EngineKind, WorkloadKey};
use crate::domain::spec::{Port, Protocol};
use crate::yaml::field::Field;

/// State that is collected while the manifests of one apply are parsed.
#[derive(Default)]
pub struct ParseContext<'a> {
    /// The engine whose supported fields are checked. `None` skips the check, because it was done
    /// earlier or the engine is unknown.
    pub engine: Option<EngineKind>,
    file: &'a str,
    names: BTreeMap<WorkloadKey, Location<'a>>,
    registries: BTreeMap<DnsLabel, Location<'a>>,
    /// The key of the workload being parsed, once it is known.
    current_workload: Option<Rc<WorkloadKey>>,
    ports: BTreeMap<PortKey, PortClaim<'a>>,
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

/// Lookup key for host port conflicts: a port number and protocol within one address scope.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PortKey {
    port: u16,
    protocol: Protocol,
    scope: AddressScope,
}

/// The address scopes under which a published port is indexed, so that conflicts can be found by
/// lookup. Comparing all ports with the same number would take quadratic time on a crafted file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AddressScope {
    /// A port bound to this one address.
    One(IpAddr),
    /// A port bound to the wildcard address of one IP family. `true` means IPv6.
    Family(bool),
    /// A port bound to all addresses of both IP families.
    All,
    /// Any binding that covers an address of this IP family. `true` means IPv6.
    AnyInFamily(bool),
    /// Any binding of the port, on whatever address.
    Any,
}

impl<'a> ParseContext<'a> {
    /// Creates the parsing state for an apply whose manifests are checked against `engine`.
    pub fn new(engine: Option<EngineKind>) -> Self {
        Self { engine, ..Self::default() }
    }

    /// Starts parsing the next file.
    pub fn begin_file(&mut self, file: &'a str) {
        self.file = file;
    }

    /// Starts parsing the next document, whose workload name is not known yet.
    pub fn begin_document(&mut self) {
        self.current_workload = None;
    }

    /// Registers the key of the workload being parsed. Reports an error and returns false if the
    /// apply already has that key.
    pub fn claim_name(&mut self, field: &Field, key: &WorkloadKey) -> bool {
        self.current_workload = Some(Rc::new(key.clone()));
        if let Some(Location { file, line }) = self.names.get(key) {
            field.report(format_args!("{key} is already defined in {file}:{line}"));
            return false;
        }
        self.names.insert(key.clone(), Location { file: self.file, line: field.line() });
        true
    }

    /// Registers a registry name. Reports an error and returns false if the apply already has a
    /// registry with that name.
    pub fn claim_registry(&mut self, metadata: &Field, name: &DnsLabel) -> bool {
        let location = Location { file: self.file, line: metadata.line() };
        let Some(first) = self.registries.insert(name.clone(), location) else { return true };
        let message =
            format!("registry {name} is already defined in {}:{}", first.file, first.line);
        metadata.report_key("name", metadata.line(), message);
        false
    }

    /// Returns the application of the workload being parsed, or `None` if the workload's name is
    /// invalid.
    pub fn application(&self) -> Option<DnsLabel> {
        self.current_workload.as_ref().map(|key| key.application.clone())
    }

    /// Registers a published host port. Reports an error and returns false if it conflicts with
    /// another port in the apply.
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
            field.report(format_args!("{port} is already published{owner} in {file}:{line}"));
        }
        let location = Location { file: self.file, line: field.line() };
        let claim = PortClaim { location, owner: self.current_workload.clone() };
        for scope in taken {
            self.ports.entry(slot(scope)).or_insert_with(|| claim.clone());
        }
        free
    }
}

/// Returns the scopes that a port bound to `ip` occupies, and the scopes in which an existing port
/// would conflict with it.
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
