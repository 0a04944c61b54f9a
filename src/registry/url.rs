//! The URLs of a registry and of the servers that it redirects to.

use std::net::IpAddr;

use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use ureq::http::Uri;

use super::error::{self, Result};

/// An absolute `http` or `https` URL without a user name. There is no `Display`, because the query
/// of a redirect often contains a signature that grants access.
#[derive(Clone)]
pub(crate) struct Url(Uri);

impl Url {
    pub fn parse(text: &str) -> Result<Self> {
        const INVALID: &AsciiSet = &CONTROLS.add(b' ');
        let uri =
            utf8_percent_encode(text, INVALID).to_string().parse().ok().filter(|uri: &Uri| {
                matches!(uri.scheme_str(), Some("http" | "https"))
                    && uri.authority().is_some_and(|authority| !authority.as_str().contains('@'))
            });
        uri.map(Self).ok_or_else(|| error::other("the registry uses an invalid HTTP URL"))
    }

    /// Resolves `reference`, such as a `Location` header, against this URL, as in RFC 3986.
    pub fn join(&self, reference: &str) -> Result<Self> {
        let (scheme, host) = (if self.is_https() { "https" } else { "http" }, self.authority());
        let (path, query) =
            reference.split_at(reference.find(['?', '#']).unwrap_or(reference.len()));
        if path.starts_with("//") {
            return Self::parse(&format!("{scheme}:{reference}"));
        }
        if path.split('/').next().is_some_and(|first| first.contains(':')) {
            return Self::parse(reference);
        }
        let mut segments: Vec<&str> = self.0.path().split('/').skip(1).collect();
        if !path.is_empty() {
            let kept = if path.starts_with('/') { 0 } else { segments.len().saturating_sub(1) };
            segments.truncate(kept);
            for segment in path.strip_prefix('/').unwrap_or(path).split('/') {
                match segment {
                    "." => {}
                    ".." => drop(segments.pop()),
                    _ => segments.push(segment),
                }
            }
        }
        Self::parse(&format!("{scheme}://{host}/{}{query}", segments.join("/")))
    }

    /// Returns this URL with one more query parameter.
    pub fn with_parameter(&self, name: &str, value: &str) -> Result<Self> {
        let separator = if self.0.query().is_some() { '&' } else { '?' };
        Self::parse(&format!("{}{separator}{name}={}", self.0, encode_segment(value)))
    }

    pub fn with_scheme(&self, scheme: &str) -> Result<Self> {
        let path = self.0.path_and_query().map_or("/", |path| path.as_str());
        Self::parse(&format!("{scheme}://{}{path}", self.authority()))
    }

    pub fn uri(&self) -> &Uri {
        &self.0
    }

    /// Returns the host, and the port if the URL has one.
    pub fn authority(&self) -> &str {
        self.0.authority().map_or("", |authority| authority.as_str())
    }

    pub fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    pub fn is_loopback(&self) -> bool {
        let host = self.0.host().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    /// Returns true if both URLs have the same scheme, host and port.
    pub fn has_origin_of(&self, other: &Self) -> bool {
        let origin = |url: &Self| {
            let port = url.0.port_u16().unwrap_or(if url.is_https() { 443 } else { 80 });
            (url.is_https(), url.0.host().map(str::to_ascii_lowercase), port)
        };
        origin(self) == origin(other)
    }
}

/// Escapes `text` for use as one segment of a URL's path, or as a value in its query.
pub(crate) fn encode_segment(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Escapes each segment of `path`.
pub(crate) fn encode_path(path: &str) -> String {
    path.split('/').map(encode_segment).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_references() {
        let base = Url::parse("https://h:1/a/b/c?q").unwrap();
        for (reference, expected) in [
            ("http://x/y?z", "http://x/y?z"),
            ("//x/y", "https://x/y"),
            ("/sha256:y?u=http://x/../", "https://h:1/sha256:y?u=http://x/../"),
            ("y z#f", "https://h:1/a/b/y%20z"),
            ("../../../y", "https://h:1/y"),
            ("?p=2", "https://h:1/a/b/c?p=2"),
        ] {
            assert_eq!(base.join(reference).unwrap().0.to_string(), expected);
        }
        for reference in ["file:///etc/passwd", "https://h:1@evil/", "ftp://h/"] {
            assert!(base.join(reference).is_err(), "{reference}");
        }
    }

    #[test]
    fn origin_is_scheme_host_and_port() {
        let base = Url::parse("https://h/a").unwrap();
        let others = ["https://H:443/b", "http://h:443/a", "https://h:1/a", "https://cdn.h/a"];
        let is_same = others.map(|other| Url::parse(other).unwrap().has_origin_of(&base));
        assert_eq!(is_same, [true, false, false, false]);
    }
}
