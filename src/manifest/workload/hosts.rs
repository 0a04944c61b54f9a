//! Parses the name resolution fields: `hostname`, `domainname`, `extraHosts` and the DNS settings.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::capabilities::list;
use crate::domain::spec::HostAddress;
use crate::limits::MANIFEST_NAME_BYTES;
use crate::manifest::strings::is_single_word;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::Field;

/// Maximum length of a host name: what every kernel accepts, minus one for software that counts the
/// terminating NUL.
const HOSTNAME_BYTES: usize = 63;

/// Parses `spec.hostname` or `spec.domainname`.
pub fn hostname(field: &Field) -> Option<String> {
    let expected = "a host name such as web or web.example";
    field.parse(expected, |text| {
        if text.len() > HOSTNAME_BYTES {
            return Err(format!(
                "the host name has more than {HOSTNAME_BYTES} bytes, found {}",
                quoted(text)
            ));
        }
        let invalid = || must_be(expected, text);
        is_host_name(text).then(|| text.to_owned()).ok_or_else(invalid)
    })
}

/// Parses `spec.extraHosts`, the additional entries for `/etc/hosts`.
pub fn extra_hosts(field: &Field) -> Option<BTreeMap<String, Vec<HostAddress>>> {
    let expected = "a mapping such as {plc1: 10.20.0.11}";
    let name_error = |name: &str| {
        let message =
            "the key is not a valid host name; use only letters, digits, '-', '_' and '.'";
        (name.len() > MANIFEST_NAME_BYTES || !is_host_name(name)).then(|| message.to_owned())
    };
    field.map_of(expected, name_error, host_addresses)
}

/// Parses the address, or the list of addresses, of one name in `spec.extraHosts`.
fn host_addresses(field: &Field) -> Option<Vec<HostAddress>> {
    let expected = "an IP address or host-gateway";
    let parse = |text: &str| text.parse().map_err(|_| must_be(expected, text));
    if !field.is_list() {
        return Some(vec![field.parse(expected, parse)?]);
    }
    let addresses = list(field, ("a list of addresses", expected), parse)?;
    if addresses.is_empty() {
        return field.reject("the host name needs at least one address");
    }
    Some(addresses)
}

/// Parses `spec.dns`, the list of DNS servers.
pub fn dns(field: &Field) -> Option<Vec<IpAddr>> {
    list(field, ("a list of DNS servers such as [10.0.0.1]", "an IP address"), address)
}

/// Parses `spec.dnsSearch`. As in Docker, `.` stands for no search domain.
pub fn dns_search(field: &Field) -> Option<Vec<String>> {
    let expected = "a domain such as example.com";
    list(field, ("a list of domains such as [example.com]", expected), |text| {
        let is_valid = text == "." || is_host_name(text.strip_suffix('.').unwrap_or(text));
        is_valid.then(|| text.to_owned()).ok_or_else(|| must_be(expected, text))
    })
}

/// Parses `spec.dnsOptions`, the `options` of `resolv.conf`.
pub fn dns_options(field: &Field) -> Option<Vec<String>> {
    let expected = "a resolver option such as ndots:1";
    list(field, (r#"a list of resolver options such as ["ndots:1"]"#, expected), |text| {
        is_single_word(text).then(|| text.to_owned()).ok_or_else(|| must_be(expected, text))
    })
}

fn address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| must_be("an IP address", text))
}

/// Returns true if `text` consists of dot-separated parts of letters, digits, `-` and `_`, none of
/// which starts or ends with `-`.
pub fn is_host_name(text: &str) -> bool {
    text.split('.').all(|part| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !part.is_empty()
            && part.len() <= 63
            && part.bytes().all(plain)
            && !part.starts_with('-')
            && !part.ends_with('-')
    })
}
