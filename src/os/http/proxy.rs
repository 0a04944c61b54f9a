//! Chooses the HTTP proxy for an outgoing connection from `HTTPS_PROXY` and `NO_PROXY`.

use std::net::IpAddr;
use std::{env, io};

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use crate::util::text::digits;

/// Returns the proxy for a request to `url`. As in Docker, `HTTPS_PROXY` applies only to `https`
/// URLs, and never to a loopback address. Fails like [`for_host`].
pub fn for_url(url: &Uri) -> io::Result<Option<Proxy>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    if url.scheme_str() != Some("https") || is_excluded(host, "localhost,127.0.0.0/8,::1") {
        return Ok(None);
    }
    for_host(host)
}

/// Returns the proxy for a TLS connection to `host`, a DNS name or an IP address without brackets.
/// Fails if `HTTPS_PROXY` applies to the host and is invalid.
pub fn for_host(host: &str) -> io::Result<Option<Proxy>> {
    let variable = |name: &str| {
        let names = [name.to_owned(), name.to_lowercase()];
        names.into_iter().filter_map(|name| env::var(name).ok()).find(|text| !text.is_empty())
    };
    if variable("NO_PROXY").is_some_and(|list| is_excluded(host, &list)) {
        return Ok(None);
    }
    variable("HTTPS_PROXY").map(|url| parse(&url)).transpose()
}

/// Parses a proxy's URL. The error does not include it, because it may contain a password.
fn parse(url: &str) -> io::Result<Proxy> {
    let parsed = Proxy::new(url.trim()).ok();
    parsed.filter(|proxy| proxy.protocol() == ProxyProtocol::Http).ok_or_else(|| {
        io::Error::other("HTTPS_PROXY must have the form http://[USER:PASSWORD@]HOST[:PORT]")
    })
}

/// Returns true if the `NO_PROXY` value `list` covers `host`. As in curl, an entry is `*`, a domain
/// with its subdomains, an IP address, or a network in CIDR notation.
fn is_excluded(host: &str, list: &str) -> bool {
    let (host, list) = (host.to_ascii_lowercase(), list.to_ascii_lowercase());
    list.split([',', ' ']).filter(|entry| !entry.is_empty()).any(|entry| {
        let domain = entry.trim_start_matches(['*', '.']);
        entry == "*"
            || match host.parse::<IpAddr>() {
                Ok(ip) => is_in_network(ip, entry) == Some(true),
                Err(_) => host == domain || host.ends_with(&format!(".{domain}")),
            }
    })
}

fn is_in_network(ip: IpAddr, network: &str) -> Option<bool> {
    let (base, prefix) = network.split_once('/').unwrap_or((network, "128"));
    let (common_bits, width) = match (ip, base.trim_matches(['[', ']']).parse::<IpAddr>().ok()?) {
        (IpAddr::V4(a), IpAddr::V4(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 128),
        _ => return None,
    };
    Some(common_bits >= digits::<u32>(prefix)?.min(width))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_covers_domains_addresses_and_networks() {
        let list = "Example.com, .lan,*.corp,10.0.0.0/8,192.168.1.1,[::1]";
        for host in ["example.com", "a.example.com", "a.lan", "a.corp", "10.9.8.7", "::1"] {
            assert!(is_excluded(host, list), "{host}");
        }
        for host in ["badexample.com", "plan", "11.0.0.1", "192.168.1.10", "::2"] {
            assert!(!is_excluded(host, list), "{host}");
            assert!(is_excluded(host, "*"));
        }
    }

    #[test]
    fn unsupported_proxy_is_an_error_without_its_password() {
        let error = parse("socks5://user:hunter2@proxy:1080").err().unwrap();
        assert!(!error.to_string().contains("hunter2"));
    }
}
