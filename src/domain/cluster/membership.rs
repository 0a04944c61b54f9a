//! The values that decide who belongs to a cluster: its CA, its members, and its join tokens.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::domain::ids::{DnsLabel, NodeName, Token};
use crate::domain::time::Millis;

/// A certificate, a public key (SubjectPublicKeyInfo) or a private key (PKCS #8) in DER. It is
/// serialized in Base64, and the `Debug` output has only its fingerprint.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq)]
#[serde(into = "String", try_from = "String")]
pub struct Der(pub Vec<u8>);

impl Der {
    /// Returns the SHA-256 of the bytes, in hex.
    pub fn fingerprint(&self) -> String {
        Sha256::digest(&self.0).iter().map(|byte| format!("{byte:02x}")).collect()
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

/// What a join token allows. The store never holds the token's secret.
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
    /// What the node needs to connect.
    pub enrollment: Enrollment,
    /// False if the node must wait for `bargee node approve`.
    pub approved: bool,
}

/// What a node needs to connect, apart from its private key. A join creates it, and a coordinator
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
    /// What is wrong and what to do, for the user.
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
}
