//! Parses the `host:port` addresses at which cluster nodes and coordinators reach each other.

use std::net::Ipv6Addr;

use super::text::digits;

/// Splits `host:port`, or returns `None` if other machines cannot connect to that.
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok_and(|ip| !ip.is_unspecified()),
        None => (1..=253).contains(&host.len()) && host.bytes().all(is_plain) && host != "0.0.0.0",
    };
    Some((host, digits::<u16>(port).filter(|port| is_valid && *port != 0)?))
}
