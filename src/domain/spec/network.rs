//! The network settings of a workload: which networks its container joins, and how the agent
//! creates them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{AddrParseError, IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::domain::ids::DnsLabel;

/// The key in `spec.networks` that stands for the application's own network.
pub const DEFAULT_NETWORK: &str = "default";
/// The key in `spec.networks` of an ioFog Controller's microservice that stands for the network
/// that all such microservices on the device share.
pub const IOFOG_NETWORK: &str = "iofog";
/// The value in `spec.extraHosts` that stands for an address of the host.
pub const HOST_GATEWAY: &str = "host-gateway";

/// The network or networks that a workload's container joins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Network {
    /// The bridge network that the agent creates for the application. Workloads on it can resolve
    /// each other by name.
    Bridge,
    /// The container shares the host's network namespace.
    Host,
    /// The container has no network except loopback.
    None,
    /// An existing engine network with this name. The agent uses it but never creates or removes
    /// it.
    Named(String),
    /// The container shares the network namespace of this workload of the same application, which
    /// is called the namespace owner.
    Workload(DnsLabel),
    /// The entries of `spec.networks` by key. Never empty.
    Attached(BTreeMap<String, Attachment>),
}

impl Network {
    /// Returns the entries of `spec.networks`, each with its key.
    pub fn attachments(&self) -> impl Iterator<Item = (&str, &Attachment)> {
        let all = if let Self::Attached(all) = self { Some(all) } else { None };
        all.into_iter().flatten().map(|(key, attachment)| (key.as_str(), attachment))
    }

    /// Returns true if `spec.networks` configures anything other than DNS aliases on the
    /// application's default network.
    pub fn is_customized(&self) -> bool {
        self.attachments().any(|(key, attachment)| {
            !attachment.is_application_network(key)
                || attachment.addresses != StaticAddresses::default()
        })
    }

    /// Returns the name of the workload whose network namespace the container shares, if any.
    pub fn owner(&self) -> Option<&DnsLabel> {
        if let Self::Workload(name) = self { Some(name) } else { None }
    }
}

/// One entry of `spec.networks`: a network, and the container's names and addresses on it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Attachment {
    /// The container's DNS names on the network, in addition to the workload's name.
    pub aliases: Vec<String>,
    /// The container's fixed addresses on the network.
    pub addresses: StaticAddresses,
    /// If true, the agent waits for the network and never creates it.
    pub external: bool,
    /// The network's name on the engine, if the manifest sets one.
    pub engine_name: Option<String>,
    /// The options to create the network with.
    pub options: NetworkOptions,
}

impl Attachment {
    /// Returns the engine's name for the network that is listed under `key`, or `None` if the
    /// network is private to the application and the agent chooses its name.
    pub fn fixed_name<'a>(&'a self, key: &'a str) -> Option<&'a str> {
        self.engine_name.as_deref().or(self.external.then_some(key))
    }

    /// Returns true if the `spec.networks` entry `key` refers to the application's default network,
    /// which `network: bridge` also selects.
    pub fn is_application_network(&self, key: &str) -> bool {
        key == DEFAULT_NETWORK
            && self.fixed_name(key).is_none()
            && self.options == NetworkOptions::default()
    }
}

/// A container's fixed addresses on one network. The engine chooses those that are `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StaticAddresses {
    /// The container's IPv4 address.
    pub ipv4: Option<Ipv4Addr>,
    /// The container's IPv6 address.
    pub ipv6: Option<Ipv6Addr>,
    /// The container's MAC address in lowercase, such as `02:42:ac:11:00:02`.
    pub mac: Option<String>,
}

/// The settings of a network that the agent creates. Stored as JSON in container and network
/// labels, so changes to this type must be backward compatible.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NetworkOptions {
    /// The network driver. `None` selects `bridge`.
    pub driver: Option<String>,
    /// Options for the network driver, such as `parent` for `macvlan`.
    pub driver_options: BTreeMap<String, String>,
    /// If true, the network has no route to other networks.
    pub internal: bool,
    /// If true, containers on the network also get IPv6 addresses.
    pub ipv6: bool,
    /// The network's subnets. If there is none, the engine chooses one.
    pub subnets: Vec<Subnet>,
}

/// One subnet of a network that the agent creates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Subnet {
    /// The addresses that belong to the subnet.
    pub subnet: Cidr,
    /// The address of the subnet's gateway. `None` lets the engine choose.
    pub gateway: Option<IpAddr>,
    /// The part of the subnet from which the engine picks addresses. `None` means all of it.
    pub ip_range: Option<Cidr>,
}

/// A range of IP addresses in CIDR notation, such as `10.5.0.0/24`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cidr {
    address: IpAddr,
    prefix: u8,
}

impl Cidr {
    /// Parses CIDR notation. Returns `None` if `text` is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/')?;
        let (address, prefix): (IpAddr, u8) = (address.parse().ok()?, prefix.parse().ok()?);
        let bits = if address.is_ipv4() { 32 } else { 128 };
        (1..=bits).contains(&prefix).then_some(Self { address, prefix })
    }

    /// Returns true if `address` is in this range.
    pub fn contains(&self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= u32::from(self.prefix)
    }

    /// Returns true if all addresses of `other` are in this range.
    pub fn includes(&self, other: &Self) -> bool {
        other.prefix >= self.prefix && self.contains(other.address)
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

/// The address of an entry in `spec.extraHosts`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HostAddress {
    /// An IP address that the manifest specifies.
    Ip(IpAddr),
    /// An address under which the container reaches the host, written as `host-gateway`.
    Gateway,
}

impl FromStr for HostAddress {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == HOST_GATEWAY { Ok(Self::Gateway) } else { text.parse().map(Self::Ip) }
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => write!(f, "{address}"),
            Self::Gateway => f.write_str(HOST_GATEWAY),
        }
    }
}

impl Serialize for HostAddress {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
