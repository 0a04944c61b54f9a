//! Parses and renders published ports: `[[ip:]host:]container[/udp]`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::domain::spec::workload::{Network, Port, Protocol};
use crate::manifest::validate_set::ParseContext;
use crate::util::text::{digits, quoted};
use crate::yaml::field::Field;

const EXPECTED: &str = "a port such as 8080:80, 127.0.0.1:5353:53/udp, [::1]:80:80 or 80";

/// Parses `spec.ports`. A host address and port may be published only once in an apply.
///
/// Ports are rejected on the networks `host` and `none`, where the engine would ignore them.
pub fn ports(
    field: &Field<'_>,
    network: Option<&Network>,
    context: &mut ParseContext<'_>,
) -> Option<Vec<Port>> {
    let ignored_on = match network {
        Some(Network::Host) => Some("host, which shares all ports with the host"),
        Some(Network::None) => Some("none"),
        _ => None,
    };
    if let Some(network) = ignored_on {
        let message = format!("has no effect with network {network}; remove it");
        return field.reject(&mut context.diagnostics, message);
    }
    let (mut ports, mut all_valid) = (Vec::new(), true);
    for item in field.items(r#"a list of ports such as ["8080:80"]"#, &mut context.diagnostics)? {
        match item.parse(EXPECTED, &mut context.diagnostics, port) {
            Some(port) => {
                all_valid &= context.claim_port(&item, &port);
                ports.push(port);
            }
            None => all_valid = false,
        }
    }
    all_valid.then_some(ports)
}

/// Formats a port in the syntax that [`port`] parses.
pub fn format_port(port: &Port) -> String {
    let host_port = port.host_port.map(|port| port.to_string()).unwrap_or_default();
    let host = match port.host_ip {
        Some(IpAddr::V4(ip)) => format!("{ip}:{host_port}:"),
        Some(IpAddr::V6(ip)) => format!("[{ip}]:{host_port}:"),
        None if host_port.is_empty() => String::new(),
        None => format!("{host_port}:"),
    };
    let protocol = match port.protocol {
        Protocol::Tcp => "",
        Protocol::Udp => "/udp",
    };
    format!("{host}{}{protocol}", port.container_port)
}

fn port(text: &str) -> Result<Port, String> {
    let invalid = |detail: &str| format!("must be {EXPECTED}, found {}{detail}", quoted(text));
    let (binding, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = match protocol {
        "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        _ => return Err(invalid(", whose protocol is not tcp or udp")),
    };
    let (host_ip, rest) = address(binding).map_err(invalid)?;
    if rest.contains('-') {
        return Err(invalid("; ranges are not supported, list each port"));
    }
    let number = |text: &str| digits::<u16>(text).filter(|port| *port > 0);
    let (host, container) = match rest.split_once(':') {
        Some((host, container)) => (host, container),
        None if host_ip.is_none() => ("", rest),
        None => return Err(invalid("")),
    };
    // As in Docker, an empty host port after an address lets the engine pick the port.
    let host_port = match host {
        "" if host_ip.is_some() || !rest.contains(':') => None,
        _ => Some(number(host).ok_or_else(|| invalid("; a port is a number from 1 to 65535"))?),
    };
    let container_port =
        number(container).ok_or_else(|| invalid("; a port is a number from 1 to 65535"))?;
    Ok(Port { host_ip, host_port, container_port, protocol })
}

/// Splits a port binding into its leading IP address, if any, and the rest.
fn address(binding: &str) -> Result<(Option<IpAddr>, &str), &'static str> {
    if let Some(after) = binding.strip_prefix('[') {
        let (ip, rest) = after.split_once("]:").ok_or("")?;
        let ip: Ipv6Addr = ip.parse().map_err(|_| ", whose address is not an IPv6 address")?;
        return Ok((Some(IpAddr::V6(ip)), rest));
    }
    match binding.bytes().filter(|byte| *byte == b':').count() {
        0 | 1 => Ok((None, binding)),
        2 => {
            let (ip, rest) = binding.split_once(':').ok_or("")?;
            let ip: Ipv4Addr = ip.parse().map_err(|_| ", whose address is not an IP address")?;
            Ok((Some(IpAddr::V4(ip)), rest))
        }
        _ => Err("; write an IPv6 address in brackets"),
    }
}
