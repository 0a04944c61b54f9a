//! Parses and renders published ports, `[[ip:]host:]container[/udp]`, and exposed ports. A range
//! such as `8000-8010` is expanded to single ports.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use crate::domain::spec::{Network, Port, Protocol};
use crate::limits::MAX_RANGE_PORTS;
use crate::manifest::validate_set::ParseContext;
use crate::util::text::{digits, must_be, quoted};
use crate::yaml::field::Field;

const EXPECTED: &str = "a port such as 8080:80, 127.0.0.1:5353:53/udp, [::1]:80:80 or 80";

/// Parses `spec.ports`. A host address and port may be published only once in the manifests that
/// are applied together.
///
/// Ports are rejected on the networks `host` and `none`, where the engine would ignore them.
pub fn ports(field: &Field, network: &Network, context: &mut ParseContext) -> Option<Vec<Port>> {
    match network {
        Network::Host => field.reject(
            "publishing a port has no effect with network host, which shares all ports with \
             the host; remove it",
        ),
        Network::None => {
            field.reject("publishing a port has no effect with network none; remove it")
        }
        _ => {
            let mut range_ports = 0;
            let items = field.list_of(r#"a list of ports such as ["8080:80"]"#, |_, item| {
                let ports = item.parse(EXPECTED, port)?.expand(item, &mut range_ports, context)?;
                ports.iter().all(|port| context.claim_port(item, port)).then_some(ports)
            });
            items.map(|items| items.concat())
        }
    }
}

/// Parses `spec.expose`.
pub fn expose(field: &Field, context: &mut ParseContext) -> Option<BTreeSet<(u16, Protocol)>> {
    let expected = "a container port such as 80, 53/udp or 8000-8010";
    let mut range_ports = 0;
    let items = field.list_of(r#"a list of ports such as ["80"]"#, |_, item| {
        let range = item.parse(expected, |text| {
            let range = port(text).ok().filter(|_| !text.contains(':'));
            range.ok_or_else(|| must_be(expected, text))
        });
        range?.expand(item, &mut range_ports, context)
    })?;
    Some(items.iter().flatten().map(|port| (port.container_port, port.protocol)).collect())
}

/// Consecutive container ports that are published on consecutive host ports.
struct PortRange {
    first: Port,
    /// The number of ports after the first.
    more: u16,
}

impl PortRange {
    /// Expands the port range to individual ports. `range_ports` is the running total for all
    /// ranges in the same list. Reports an error at `item` if there are too many ports.
    fn expand(
        self,
        item: &Field,
        range_ports: &mut usize,
        context: &mut ParseContext,
    ) -> Option<Vec<Port>> {
        let Self { first, more } = self;
        let count = if more == 0 { 0 } else { usize::from(more) + 1 };
        *range_ports += count;
        if count > 0 && *range_ports > MAX_RANGE_PORTS {
            return item.reject(format_args!(
                "a workload's port ranges may have at most {MAX_RANGE_PORTS} ports; for more, use \
                 network host"
            ));
        }
        let nth = |n: u16| Port {
            host_port: first.host_port.map(|port| port + n),
            container_port: first.container_port + n,
            ..first.clone()
        };
        (count == 0 || context.claim_port_range(item, count)).then(|| (0..=more).map(nth).collect())
    }
}

/// Formats an exposed port in manifest syntax, as in `53/udp`.
pub fn format_exposed(&(container_port, protocol): &(u16, Protocol)) -> String {
    format_port(&Port { host_ip: None, host_port: None, container_port, protocol })
}

/// Formats a published port in manifest syntax, as in `127.0.0.1:5353:53/udp`.
pub fn format_port(Port { host_ip, host_port, container_port, protocol }: &Port) -> String {
    let host_port = host_port.map(|port| port.to_string()).unwrap_or_default();
    let host = match host_ip {
        Some(IpAddr::V4(ip)) => format!("{ip}:{host_port}:"),
        Some(IpAddr::V6(ip)) => format!("[{ip}]:{host_port}:"),
        None if host_port.is_empty() => String::new(),
        None => format!("{host_port}:"),
    };
    let protocol = match protocol {
        Protocol::Tcp => "",
        Protocol::Udp => "/udp",
    };
    format!("{host}{container_port}{protocol}")
}

fn port(text: &str) -> Result<PortRange, String> {
    let invalid = |detail: &str| format!("must be {EXPECTED}, found {}{detail}", quoted(text));
    let (binding, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = match protocol {
        "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        _ => return Err(invalid("; a port's protocol must be tcp or udp")),
    };
    let (host_ip, rest) = address(binding).map_err(invalid)?;
    let number = |text: &str| {
        let port = digits::<u16>(text).filter(|port| *port > 0);
        port.ok_or_else(|| invalid("; a port is a number from 1 to 65535"))
    };
    let range = |text: &str| -> Result<RangeInclusive<u16>, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range = number(first)?..=number(last)?;
        if range.is_empty() {
            Err(invalid("; a range begins with its lowest port"))
        } else {
            Ok(range)
        }
    };
    let (host, container) = match rest.split_once(':') {
        Some((host, container)) => (host, container),
        None if host_ip.is_none() => ("", rest),
        None => return Err(invalid("")),
    };
    // As in Docker, an empty host port after an address lets the engine pick the port.
    let host = match host {
        "" if host_ip.is_some() || !rest.contains(':') => None,
        _ => Some(range(host)?),
    };
    let container = range(container)?;
    if host.as_ref().is_some_and(|host| host.len() != container.len()) {
        return Err(invalid("; the host and the container need the same number of ports"));
    }
    let (host_port, container_port) = (host.map(|host| *host.start()), *container.start());
    let first = Port { host_ip, host_port, container_port, protocol };
    Ok(PortRange { first, more: container.end() - container_port })
}

/// Splits a port binding into its leading IP address, if any, and the rest.
fn address(binding: &str) -> Result<(Option<IpAddr>, &str), &'static str> {
    if let Some(after) = binding.strip_prefix('[') {
        let (ip, rest) = after.split_once("]:").ok_or("")?;
        let ip: Ipv6Addr =
            ip.parse().map_err(|_| "; an address in brackets must be an IPv6 address")?;
        return Ok((Some(IpAddr::V6(ip)), rest));
    }
    match binding.bytes().filter(|byte| *byte == b':').count() {
        0 | 1 => Ok((None, binding)),
        2 => {
            let (ip, rest) = binding.split_once(':').ok_or("")?;
            let ip: Ipv4Addr =
                ip.parse().map_err(|_| "; the host address must be an IP address")?;
            Ok((Some(IpAddr::V4(ip)), rest))
        }
        _ => Err("; write an IPv6 address in brackets"),
    }
}
