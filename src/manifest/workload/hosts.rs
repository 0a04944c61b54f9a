//! Parses the name resolution fields: `hostname`, `extraHosts` and `dns`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::capabilities::list;
use crate::limits::MANIFEST_NAME_BYTES;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::Field;

/// Maximum length of a host name: what every kernel accepts, minus one for software that counts the
/// terminating NUL.
const HOSTNAME_BYTES: usize = 63;

/// Parses `spec.hostname`.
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
pub fn extra_hosts(field: &Field) -> Option<BTreeMap<String, IpAddr>> {
    let expected = "a mapping such as {plc1: 10.20.0.11}";
    let name_error = |name: &str| {
        let message =
            "the key is not a valid host name; use only letters, digits, '-', '_' and '.'";
        (name.len() > MANIFEST_NAME_BYTES || !is_host_name(name)).then(|| message.to_owned())
    };
    field.map_of(expected, name_error, |value| value.parse("an IP address", address))
}

/// Parses `spec.dns`, the list of DNS servers.
pub fn dns(field: &Field) -> Option<Vec<IpAddr>> {
    list(field, ("a list of DNS servers such as [10.0.0.1]", "an IP address"), address)
}

fn address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| must_be("an IP address", text))
}

/// Returns true if `text` consists of dot-separated parts of letters, digits, `-` and `_`, none of
/// which starts or ends with `-`.
fn is_host_name(text: &str) -> bool {
    text.split('.').all(|part| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !part.is_empty()
            && part.len() <= 63
            && part.bytes().all(plain)
            && !part.starts_with('-')
            && !part.ends_with('-')
    })
}
