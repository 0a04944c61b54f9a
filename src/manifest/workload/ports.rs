//! Parses and renders published ports: `[[ip:]host:]container[/udp]`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::domain::spec::{Network, Port, Protocol};
use crate::manifest::validate_set::ParseContext;
use crate::util::text::{digits, quoted};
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
        _ => field.list_of(r#"a list of ports such as ["8080:80"]"#, |_, item| {
            item.parse(EXPECTED, port).filter(|port| context.claim_port(item, port))
        }),
    }
}

/// Formats a published port in manifest syntax, as in `127.0.0.1:5353:53/udp`.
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
        _ => return Err(invalid("; a port's protocol must be tcp or udp")),
    };
    let (host_ip, rest) = address(binding).map_err(invalid)?;
    if rest.contains('-') {
        return Err(invalid("; ranges are not supported, list each port"));
    }
    let number = |text: &str| {
        let port = digits::<u16>(text).filter(|port| *port > 0);
        port.ok_or_else(|| invalid("; a port is a number from 1 to 65535"))
    };
    let (host, container) = match rest.split_once(':') {
        Some((host, container)) => (host, container),
        None if host_ip.is_none() => ("", rest),
        None => return Err(invalid("")),
    };
    // As in Docker, an empty host port after an address lets the engine pick the port.
    let host_port = match host {
        "" if host_ip.is_some() || !rest.contains(':') => None,
        _ => Some(number(host)?),
    };
    Ok(Port { host_ip, host_port, container_port: number(container)?, protocol })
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
