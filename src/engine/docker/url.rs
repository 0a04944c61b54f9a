//! Builds percent-encoded paths and query values for Docker API URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::domain::runtime::container::label;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes every byte of `text` that is not an unreserved URL character.
pub(super) fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Returns the Docker API path of a network.
pub(super) fn network(name_or_id: &str) -> String {
    format!("/networks/{}", escape(name_or_id))
}

/// Returns the Docker API path of a container.
pub(super) fn container(name_or_id: &str) -> String {
    // An empty container name would produce the URL path of another endpoint, so use `-`, which is
    // never a valid container name.
    let name_or_id = if name_or_id.is_empty() { "-" } else { name_or_id };
    format!("/containers/{}", escape(name_or_id))
}

/// Returns the Docker API path and query that list all containers with bargee's labels.
pub(super) fn own_containers() -> String {
    let filter = escape(&format!(r#"{{"label":["{}"]}}"#, label::UID));
    format!("/containers/json?all=1&filters={filter}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_reserved_characters() {
        assert_eq!(escape("bargee-web-1a2b.3_c~"), "bargee-web-1a2b.3_c~");
        assert_eq!(escape("a/b?c=d&e f%g#\u{e9}"), "a%2Fb%3Fc%3Dd%26e%20f%25g%23%C3%A9");
        assert_eq!(container("../networks"), "/containers/..%2Fnetworks");
        assert_eq!(container(""), "/containers/-");
    }
}
