//! What is looked at across the documents and files of one apply: names and host ports that stand
//! twice.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use crate::domain::declared::{Port, Protocol};
use crate::domain::names::{DnsLabel, EngineKind, WorkloadKey};
use crate::yaml::Diagnostics;
use crate::yaml::field::Field;

/// One apply while it is read.
#[derive(Default)]
pub struct ParseContext<'a> {
    /// Flaws of the present file.
    pub diagnostics: Diagnostics,
    /// The engine that has to do what is asked for; `None`: that was asked before, or is not known.
    pub engine: Option<EngineKind>,
    file: &'a str,
    names: BTreeMap<WorkloadKey, Location<'a>>,
    registries: BTreeMap<DnsLabel, Location<'a>>,
    /// The workload that is being read, as far as its name is known.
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

/// A host port under one protocol, seen from one side.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PortKey {
    port: u16,
    protocol: Protocol,
    scope: AddressScope,
}

/// The sides from which two addresses can meet. Looking at every port of the same number instead
/// would be quadratic in a file made for it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AddressScope {
    /// One address.
    One(IpAddr),
    /// All addresses of one family; `true` for IPv6.
    Family(bool),
    /// All addresses.
    All,
    /// Anything of one family.
    AnyInFamily(bool),
    /// Anything at all.
    Any,
}

impl<'a> ParseContext<'a> {
    /// Begins with no file, for this engine.
    pub fn new(engine: Option<EngineKind>) -> Self {
        Self { engine, ..Self::default() }
    }

    /// Goes on to the next file.
    pub fn begin_file(&mut self, file: &'a str) {
        self.file = file;
    }

    /// A document begins; its name is not known yet.
    pub fn begin_document(&mut self) {
        self.current_workload = None;
    }

    /// The name of the workload that is being read; refused where another one has it.
    pub fn claim_name(&mut self, field: &Field<'_>, key: &WorkloadKey) -> bool {
        self.current_workload = Some(Rc::new(key.clone()));
        let location = Location { file: self.file, line: field.line() };
        match self.names.get(key) {
            Some(first) => {
                let message =
                    format_args!("{key} is already defined in {}:{}", first.file, first.line);
                field.report(&mut self.diagnostics, message);
                false
            }
            None => {
                self.names.insert(key.clone(), location);
                true
            }
        }
    }

    /// The name of a registry; refused where another one has it.
    pub fn claim_registry(&mut self, line: usize, name: &DnsLabel) -> bool {
        let location = Location { file: self.file, line };
        let Some(first) = self.registries.insert(name.clone(), location) else { return true };
        let (name, file, before) = (name.as_str(), first.file, first.line);
        let message = format_args!("registry {name} is already defined in {file}:{before}");
        self.diagnostics.add(line, || "metadata.name".to_owned(), message);
        false
    }

    /// The application of the workload that is being read; `None`: its name is wrong.
    pub fn application(&self) -> Option<DnsLabel> {
        self.current_workload.as_ref().map(|key| key.application.clone())
    }

    /// A port on the host; refused where this apply publishes it already.
    pub fn claim_port(&mut self, field: &Field<'_>, port: &Port) -> bool {
        let Some(number) = port.host_port else { return true };
        let slot = |scope| PortKey { port: number, protocol: port.protocol, scope };
        let (taken, conflicting) = scopes(port.host_ip);
        let first = conflicting.iter().find_map(|scope| self.ports.get(&slot(*scope)));
        let free = first.is_none();
        if let Some(first) = first {
            let protocol = port.protocol.as_str();
            let owner = first.owner.as_ref().map(|key| format!(" by {key}")).unwrap_or_default();
            let Location { file, line } = first.location;
            let message = format!(
                "host port {number}/{protocol} is already published{owner} in {file}:{line}"
            );
            field.report(&mut self.diagnostics, message);
        }
        let location = Location { file: self.file, line: field.line() };
        let claim = PortClaim { location, owner: self.current_workload.clone() };
        for scope in taken {
            self.ports.entry(slot(scope)).or_insert_with(|| claim.clone());
        }
        free
    }
}

/// The sides that an address takes, and those at which it meets another one.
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
