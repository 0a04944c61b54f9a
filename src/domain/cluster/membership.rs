//! The values that decide who belongs to a cluster: its CA, its members, and its join tokens.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::domain::ids::{DnsLabel, NodeName, Token};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::address::split_address;
use crate::util::text::{hex, quoted};

/// A certificate, a public key (SubjectPublicKeyInfo) or a private key (PKCS #8) in DER. It is
/// serialized in Base64, and the `Debug` output has only its fingerprint.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq)]
#[serde(into = "String", try_from = "String")]
pub struct Der(pub Vec<u8>);

impl Der {
    /// Returns the SHA-256 of the bytes, in hex.
    pub fn fingerprint(&self) -> String {
        hex(&Sha256::digest(&self.0))
    }
}

impl From<Der> for String {
    fn from(der: Der) -> Self {
        STANDARD.encode(der.0)
    }
}

impl TryFrom<String> for Der {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        STANDARD.decode(text).map(Self).map_err(|_| "expected Base64")
    }
}

impl fmt::Debug for Der {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Der({})", self.fingerprint())
    }
}

/// A certificate authority.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Ca {
    /// The self-signed certificate.
    pub certificate: Der,
    /// The private key.
    pub key: Der,
}

/// The CAs of a cluster. Only `bargee cluster init` creates this value.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Authority {
    /// A random ID that rotations keep. A coordinator refuses a store that has a different one.
    pub id: Token,
    /// The value of the cluster label on the nodes' containers.
    pub identifier: String,
    /// Increases when a rotation begins or ends, so that an old copy never replaces a newer one.
    pub revision: u64,
    /// The CA that signs the coordinators' certificates, and that every node trusts.
    pub current: Ca,
    /// The CA that replaces `current` once every node has it. It signs new node certificates.
    pub next: Option<Ca>,
}

impl Authority {
    /// Returns the CAs that are trusted, `current` first.
    pub fn trusted(&self) -> impl Iterator<Item = &Ca> {
        std::iter::once(&self.current).chain(&self.next)
    }

    /// Returns the CA that signs new node certificates.
    pub fn newest(&self) -> &Ca {
        self.next.as_ref().unwrap_or(&self.current)
    }

    /// Returns the fingerprints of the trusted CAs' certificates.
    pub fn fingerprints(&self) -> Vec<String> {
        self.trusted().map(|ca| ca.certificate.fingerprint()).collect()
    }
}

/// The operator's settings for the whole cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterSettings {
    /// The public addresses to which nodes connect, each as `host:port`.
    pub addresses: Vec<String>,
    /// The interval between heartbeats of a node that has no setting of its own.
    pub heartbeat: Option<Millis>,
}

/// Validates an address to which nodes connect, and returns it as `host:port`. The port is
/// optional. The error states the violated rule.
pub fn parse_address(text: &str) -> Result<String, &'static str> {
    let has_port = text.contains(':') && !text.ends_with(']');
    let address =
        if has_port { text.to_owned() } else { format!("{text}:{}", limits::CLUSTER_DEFAULT_PORT) };
    if matches!(address.rsplit_once(':'), Some(("0.0.0.0" | "[::]", _))) {
        return Err("must be an address at which nodes can reach a coordinator, not a wildcard");
    }
    split_address(&address)
        .map(|(host, port)| format!("{host}:{port}"))
        .ok_or("must be HOST or HOST:PORT, such as fleet.example.com:7443 or [2001:db8::1]:7443")
}

/// Validates a cluster's public addresses, and returns each as `host:port`.
pub fn check_addresses(addresses: &[String]) -> Result<Vec<String>, String> {
    if !(1..=limits::CLUSTER_ADDRESSES).contains(&addresses.len()) {
        return Err(format!("a cluster must have 1 to {} addresses", limits::CLUSTER_ADDRESSES));
    }
    let parse = |text: &String| {
        parse_address(text).map_err(|rule| format!("address {} {rule}", quoted(text)))
    };
    addresses.iter().map(parse).collect()
}

/// A node that has joined. Its lease and reports are written only while this value is unchanged.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The fingerprint of the node's public key.
    pub key: String,
    /// False until an operator runs `bargee node approve`, if the node needs approval.
    pub approved: bool,
    /// The ID of the join token that the node used, if it is known.
    pub token: Option<Token>,
}

/// The options and remaining uses of a join token. The store never holds the token's secret.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct StoredJoinToken {
    /// The SHA-256 of the secret, in hex.
    pub secret_hash: String,
    /// When the token expires, in milliseconds since the Unix epoch on the coordinators' clocks.
    pub expires_ms: u64,
    /// How many more nodes may join with the token.
    pub uses_left: u32,
    /// The name that the joining node gets, if the token is for one node.
    pub name: Option<NodeName>,
    /// The labels that a joining node gets.
    pub labels: BTreeMap<String, String>,
    /// The pool that a joining node is put in.
    pub pool: Option<DnsLabel>,
    /// If true, a joining node receives nothing until an operator approves it.
    pub needs_approval: bool,
    /// The fingerprint of the newest CA when the token was created. A device that has the token
    /// trusts no later one.
    pub authority: String,
}

/// Whether a join token can be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenState {
    /// A node can join with the token.
    Usable,
    /// The token has no uses left.
    Used,
    /// The token's TTL has passed.
    Expired,
    /// The token was created before a rotation of the CA that has since ended.
    CaRetired,
}

impl StoredJoinToken {
    /// Returns the token's state at `now_ms`, in a cluster that has the CAs of `authority`.
    pub fn state(&self, authority: &Authority, now_ms: u64) -> TokenState {
        if self.uses_left == 0 {
            TokenState::Used
        } else if now_ms >= self.expires_ms {
            TokenState::Expired
        } else if !authority.fingerprints().contains(&self.authority) {
            TokenState::CaRetired
        } else {
            TokenState::Usable
        }
    }
}

/// Returns the [`StoredJoinToken::secret_hash`] of a secret.
pub fn secret_hash(secret: &str) -> String {
    hex(&Sha256::digest(secret))
}

/// Returns the ID of the join token that has this secret. The ID does not reveal the secret.
pub fn token_id(secret: &str) -> Token {
    Token::new(&secret_hash(secret)[..12])
}

/// The contents of the string that `bargee node token create` prints.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The cluster's public addresses, each as `host:port`.
    pub addresses: Vec<String>,
    /// The fingerprints of the cluster's CA certificates. There are two during a rotation.
    pub authorities: Vec<String>,
    /// The secret that proves the right to join.
    pub secret: String,
}

/// The start of every join token, which names the version of its format.
pub const TOKEN_PREFIX: &str = "bargee1-";

/// Returns the bytes that follow a token's text, so that a token that was copied wrongly is noticed
/// before it is used.
fn checksum(text: &[u8]) -> [u8; 4] {
    let digest = Sha256::digest(text);
    std::array::from_fn(|index| digest[index])
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (addresses, authorities) = (self.addresses.join(","), self.authorities.join(","));
        let text = format!("{addresses} {authorities} {}", self.secret).into_bytes();
        let bytes = [&text[..], &checksum(&text)[..]].concat();
        write!(f, "{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", token_id(&self.secret))
    }
}

impl FromStr for JoinToken {
    type Err = &'static str;

    /// Parses a token, and ignores whitespace in it, which a copy from a terminal may have added.
    /// The error never contains the token.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text: String = text.split_whitespace().collect();
        let encoded = text.strip_prefix(TOKEN_PREFIX).ok_or(
            "not a join token; `bargee node token create` prints one that starts with bargee1-",
        )?;
        let decode = || {
            let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
            let (text, sum) = bytes.split_last_chunk::<4>()?;
            let text = std::str::from_utf8(text).ok().filter(|_| checksum(text) == *sum)?;
            let (addresses, rest) = text.split_once(' ')?;
            let (authorities, secret) = rest.split_once(' ')?;
            let list = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
            let addresses = check_addresses(&list(addresses)).ok()?;
            Some(Self { addresses, authorities: list(authorities), secret: secret.to_owned() })
        };
        decode().ok_or("the join token is incomplete or damaged; copy all of it again")
    }
}

/// A device's request to join. Its public key is that of its TLS client certificate.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    /// The [`JoinToken::secret`].
    pub secret: String,
    /// The name that the device asks for. A token for one node overrides it.
    pub name: NodeName,
}

/// A coordinator's answer to a [`JoinRequest`].
pub type JoinResponse = Result<Joined, Refusal>;

/// The result of a successful join.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Joined {
    /// The node's certificate, CAs and addresses.
    pub enrollment: Enrollment,
    /// False if the node must wait for `bargee node approve`.
    pub approved: bool,
    /// True if the node had joined before with another token, so this one was not used.
    #[serde(default, rename = "wasMember")]
    pub was_member: bool,
}

/// The certificate, CAs and addresses of a node. A join creates this value, and a coordinator
/// replaces it when the cluster's addresses or CAs change.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Enrollment {
    /// The node's name in the cluster.
    pub name: NodeName,
    /// The node's certificate.
    pub certificate: Der,
    /// The certificates of the CAs that the node trusts.
    pub authorities: Vec<Der>,
    /// The cluster's public addresses, each as `host:port`.
    pub addresses: Vec<String>,
    /// The [`Authority::identifier`].
    pub identifier: String,
    /// Identifies `authorities` and `addresses`.
    pub version: EnrollmentVersion,
}

/// Lets a coordinator tell whether a node's [`Enrollment`] is current.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct EnrollmentVersion {
    /// The [`Authority::revision`]. A node never goes back to a lower one.
    pub authority: u64,
    /// A short hash of the addresses.
    pub addresses: String,
}

impl EnrollmentVersion {
    /// Returns the version of an enrollment that has these CAs and addresses.
    pub fn of(authority: &Authority, addresses: &[String]) -> Self {
        let addresses = hex(&checksum(addresses.join(",").as_bytes()));
        Self { authority: authority.revision, addresses }
    }
}

/// The other end of a connection, as its certificate identifies it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodePeer {
    /// The name in the certificate.
    pub name: NodeName,
    /// The public key in the certificate.
    pub key: Der,
    /// The IP address and port from which the node connected.
    pub address: String,
}

/// Why a coordinator refuses a join or a connection.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The reason, for programs.
    pub reason: RefusalReason,
    /// The cause and the advice, for the user.
    pub message: String,
}

/// The kinds of [`Refusal`].
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalReason {
    /// The cluster does not know the join token.
    UnknownToken,
    /// The join token has expired.
    TokenExpired,
    /// The join token has no uses left.
    TokenUsed,
    /// A node with another key has the name.
    NameTaken,
    /// The name has settings or appears in a placement, and the token was not made for it.
    NameReserved,
    /// The node's key was revoked by `bargee node rm`.
    Revoked,
    /// Another machine with the same identity holds the node's lease.
    Duplicate,
    /// The node broke the protocol or exceeded a limit.
    Protocol,
    /// The coordinator cannot serve the node at the moment. The node retries soon.
    Unavailable,
    /// A reason that a later version of bargee has added.
    #[serde(other)]
    Other,
}

/// A second machine's claim to the lease of a node. It expires by itself.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Challenge {
    /// The token of the heartbeat that is challenged.
    pub holder: Token,
    /// The address of the machine that holds the lease.
    pub holder_address: String,
    /// The address of the machine that wants the lease.
    pub newcomer_address: String,
    /// True if the holder has renewed its lease since, which shows that both machines run.
    pub answered: bool,
    /// Set, to a random value, while the newcomer waits for an answer. A clone that tries again
    /// keeps `answered`, so that the condition `DuplicateNode` does not flap.
    pub probe: Option<Token>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_token_survives_line_breaks_but_no_other_change() {
        let token = JoinToken {
            addresses: vec!["fleet.example.com:7443".into(), "[::1]:1".into()],
            authorities: vec!["ab".repeat(32), "cd".repeat(32)],
            secret: "top-secret".into(),
        };
        let text = token.to_string();
        assert_eq!(format!(" {}\n{}\n", &text[..80], &text[80..]).parse(), Ok(token.clone()));
        assert!(!format!("{token:?}").contains("top-secret"));
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            assert!(changed.parse::<JoinToken>().is_err(), "changed at {at}");
            assert!(text[..at].parse::<JoinToken>().is_err(), "cut at {at}");
        }
    }

    #[test]
    fn address_is_a_host_with_an_optional_port() {
        for (text, address) in
            [("a.b", "a.b:7443"), ("[::1]", "[::1]:7443"), ("10.0.0.1:1", "10.0.0.1:1")]
        {
            assert_eq!(parse_address(text).as_deref(), Ok(address));
        }
        for text in ["", ":1", "a:", "a:0", "a:65536", "::1", "https://a:1", "a,b", "0.0.0.0:1"] {
            assert!(parse_address(text).is_err(), "{text}");
        }
    }
}
