//! The device's trust policy, `images.trust`: which images may run, and who must have signed them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::Digest;
use super::image_ref::{self, DOCKER_HUB};

/// The DER encoding of a P-256 `SubjectPublicKeyInfo`, up to its uncompressed point.
const P256_HEADER: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\
                             \x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// The entry of a trust policy for the images that match no prefix.
pub const DEFAULT_ENTRY: &str = "default";

/// An ECDSA P-256 public key, as `cosign generate-key-pair` creates it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PublicKey([u8; 65]);

/// Identifies the key that signed an image: the SHA-256 digest of the key's DER encoding.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Signer(Digest);

impl PublicKey {
    /// Parses a PEM file with exactly one key. Returns `None` for any other type of key.
    pub fn from_pem(text: &str) -> Option<Self> {
        let body = text.trim().strip_prefix("-----BEGIN PUBLIC KEY-----")?;
        let body: String =
            body.strip_suffix("-----END PUBLIC KEY-----")?.split_whitespace().collect();
        STANDARD.decode(body).ok()?.strip_prefix(P256_HEADER)?.try_into().ok().map(Self)
    }

    /// Returns the uncompressed point on the curve.
    pub fn point(&self) -> &[u8] {
        &self.0
    }

    /// Returns the identity under which the images that this key signed are recorded.
    pub fn signer(&self) -> Signer {
        Signer(Digest::of(&[P256_HEADER, self.point()].concat()))
    }
}

/// The condition under which the images of a repository may run. `K` is a key, or its file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrustRule<K = PublicKey> {
    /// Every image may run.
    Allow,
    /// No image may be pulled.
    Reject,
    /// An image must be signed with one of these keys.
    SignedBy(Vec<K>),
}

/// The rules by [`parse_prefix`] or [`DEFAULT_ENTRY`]. An empty policy allows every image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TrustPolicy(pub BTreeMap<String, TrustRule>);

impl TrustPolicy {
    /// Returns the rule of the longest prefix of the repository of `image`, on path segments.
    pub fn rule_for(&self, image: &str) -> &TrustRule {
        let default = self.0.get(DEFAULT_ENTRY).unwrap_or(&TrustRule::Allow);
        let name = match image_ref::explicit_host(image).and(image.split_once('/')) {
            Some((host, rest)) => format!("{}/{rest}", canonical_host(host)),
            None => image.to_owned(),
        };
        let repository = image_ref::repository_of(&name);
        let shorter = repository.rmatch_indices('/').map(|(at, _)| &repository[..at]);
        match [repository.as_str()].into_iter().chain(shorter).find_map(|it| self.0.get(it)) {
            // An engine resolves an ID to any image, although it reads like a name on Docker Hub.
            Some(TrustRule::Allow) if may_be_image_id(image) => default,
            rule => rule.unwrap_or(default),
        }
    }
}

/// Normalizes a registry host that is followed by any number of path segments. Returns `None` if
/// `text` has no host, or has a tag, a digest or a wildcard.
pub fn parse_prefix(text: &str) -> Option<String> {
    let example = format!("{}/x", text.strip_suffix('/').unwrap_or(text));
    let host = image_ref::explicit_host(&example)?;
    let path = &example[host.len()..example.len() - "/x".len()];
    let prefix = format!("{}{path}", canonical_host(host));
    // A mistake such as `Default` must not count as a host just for its uppercase letter.
    let has_host = image_ref::explicit_host(&example.to_lowercase()).is_some();
    (has_host && image_ref::validation_error(&example).is_none()).then_some(prefix)
}

/// Returns one spelling for all names of a registry, so that another spelling avoids no rule.
fn canonical_host(host: &str) -> String {
    let host = host.to_ascii_lowercase();
    let with_port = host.rsplit_once(':').and_then(|(name, port)| Some((name, port.parse().ok()?)));
    let (name, port): (&str, u16) = with_port.unwrap_or((&host, 443));
    let name = match name.trim_matches(['[', ']']).parse().map(|it: Ipv6Addr| it.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.to_string(),
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        Err(_) => name.trim_end_matches('.').to_owned(),
    };
    match (name.as_str(), port) {
        ("index.docker.io" | "registry-1.docker.io", 80 | 443) => DOCKER_HUB.to_owned(),
        (_, 80 | 443) if name.contains('.') => name,
        // Without a port, a name that has no dot would read like a user on Docker Hub.
        (_, 80) => format!("{name}:443"),
        _ => format!("{name}:{port}"),
    }
}

fn may_be_image_id(image: &str) -> bool {
    image.trim_start_matches("sha256:").bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::TrustRule::{Allow, Reject, SignedBy};
    use super::*;

    #[test]
    fn longest_prefix_of_the_normalized_name_wins() {
        let signed = SignedBy(Vec::new());
        let rules = [
            (DEFAULT_ENTRY, Reject),
            ("docker.io", Allow),
            ("docker.io/library/redis", signed.clone()),
            ("example.com/shop", signed.clone()),
            ("example.com/shop/tools", Allow),
        ];
        let policy = TrustPolicy(rules.map(|(prefix, rule)| (prefix.to_owned(), rule)).into());
        for (image, expected) in [
            ("nginx:1", &Allow),
            ("redis", &signed),
            ("index.docker.io/redis:7", &signed),
            ("example.com/shop:1", &signed),
            ("Example.com:443/shop/api@sha256:12", &signed),
            ("example.com/shop/tools/curl", &Allow),
            ("example.com/shop/tools-2", &signed),
            ("example.com/shopping", &Reject),
            ("example.com:5000/shop", &Reject),
            ("Registry/shop", &Reject),
            ("sha256:0123abcd", &Reject),
            ("0123abcd", &Reject),
        ] {
            assert_eq!(policy.rule_for(image), expected, "{image}");
            assert_eq!(TrustPolicy::default().rule_for(image), &Allow);
        }
    }

    #[test]
    fn other_spelling_of_a_host_avoids_no_rule() {
        for (prefix, host) in [
            ("127.0.0.1:5000", "127.0.0.1:05000"),
            ("127.0.0.1:5000", "[::FFFF:7f00:1]:5000"),
            ("[::1]", "[0:0::0001]:443"),
            ("example.com", "example.com.:0443"),
            ("example.com", "example.com:80"),
            ("localhost", "localhost.:80"),
        ] {
            let policy = TrustPolicy([(parse_prefix(prefix).unwrap(), Reject)].into());
            assert_eq!(policy.rule_for(&format!("{host}/web:1")), &Reject, "{host}");
        }
    }

    #[test]
    fn prefix_is_a_host_and_path_segments() {
        assert_eq!(parse_prefix("Index.Docker.io/shop/").unwrap(), "docker.io/shop");
        assert_eq!(parse_prefix("localhost:5000").unwrap(), "localhost:5000");
        for bad in ["", "nginx", "shop/api", "Default", "a.io/x:1", "a.io/*", "https://a.io"] {
            assert_eq!(parse_prefix(bad), None, "{bad}");
        }
    }
}
