//! The messages between a node and a coordinator in version 1 of the protocol, and their encoding.
//!
//! A message is a JSON object, or a marker byte followed by the object in DEFLATE format. Both ends
//! ignore unknown messages and fields, so later versions can add some.

use serde::{Deserialize, Serialize};

pub use self::transfer::{Bytes, Outbox, Piece, PieceHash, Update, summarize};
use crate::domain::cluster::membership::{Enrollment, EnrollmentVersion, Refusal};
use crate::domain::ids::Token;
use crate::domain::time::Millis;
use crate::limits;

mod transfer;

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;
/// Shorter messages are not worth compressing.
const MIN_COMPRESSED_BYTES: usize = 128;
/// The [`Piece::key`] of a node's report about itself.
pub const NODE_REPORT_KEY: &str = "node";
/// The [`Piece::key`] of a report about an instance is this prefix and the instance's ID.
pub const INSTANCE_REPORT_PREFIX: &str = "instances/";

/// A message on a node's connection.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(tag = "t", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Message {
    /// The node's first message.
    Hello(Hello),
    /// From the coordinator: the node has no lease yet, and keeps its connection open.
    Waiting {
        /// Why the node has no lease.
        reason: WaitReason,
        /// The interval between heartbeats, which only keep the connection open.
        interval: Millis,
    },
    /// From the coordinator: the node has a new lease, which began after all messages that the
    /// coordinator has answered so far.
    Welcome {
        /// The terms of the lease.
        terms: LeaseTerms,
        /// True if the store holds the reports of the [`Hello`]. Otherwise an inventory follows.
        has_reports: bool,
        /// The token of the lease, for the node's next [`Hello`].
        #[serde(skip_serializing_if = "Option::is_none")]
        lease: Option<Token>,
    },
    /// From the coordinator: the terms of the lease have changed.
    Terms(LeaseTerms),
    /// The coordinator's last message, if it has a reason for closing the connection.
    Refused(Refusal),
    /// From the node: a request to renew its lease. At most one is unanswered.
    #[serde(rename = "h")]
    Heartbeat,
    /// From the coordinator: the store has renewed the lease, if the node has one.
    #[serde(rename = "a")]
    HeartbeatAck,
    /// From the coordinator: a liveness check, because two connections claim one lease.
    Probe,
    /// The node's answer to a [`Self::Probe`].
    ProbeAck,
    /// From the node: its wall clock was set.
    Clock {
        /// The time in Unix milliseconds.
        wall_ms: u64,
    },
    /// From the coordinator: the cluster's CAs or addresses have changed.
    Enroll(Enrollment),
    /// From the node: it has durably stored the enrollment with this version.
    Enrolled(EnrollmentVersion),
    /// From the coordinator: a request for a second connection.
    OpenStream {
        /// The first frame of that connection.
        ticket: String,
    },
    /// From the coordinator: the store has begun or ceased to reject the node's reports.
    ReportsRejected {
        /// The store's error, or `None` if it accepts reports again.
        cause: Option<String>,
    },
    /// From the coordinator: a request for the inventory of the node's copy of its assignments.
    ListAssignments,
    /// One page of the pieces that the sender has.
    Inventory {
        /// The hashes of the pieces.
        hashes: Vec<PieceHash>,
        /// True on the last page.
        is_last: bool,
    },
    /// Changes to the assignments, or to the reports.
    Update(Update),
    /// Acknowledges inventories and updates, oldest first.
    Ack {
        /// The number of messages.
        count: usize,
    },
    /// A message that a later version of bargee has added.
    #[serde(other)]
    Unknown,
}

/// A node's introduction. Its name is in its certificate.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub struct Hello {
    /// Which machine and agent is connecting.
    pub identity: NodeIdentity,
    /// The node's wall clock in Unix milliseconds.
    pub wall_ms: u64,
    /// The version of the node's CAs and addresses.
    pub enrollment: EnrollmentVersion,
    /// The [summary](summarize) of the node's copy of its assignments.
    pub assignments: PieceHash,
    /// The [summary](summarize) of the node's current reports.
    pub reports: PieceHash,
    /// The token of the last lease that this agent process has had. It tells apart two copies of a
    /// running virtual machine, which have the same `identity`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_lease: Option<Token>,
}

/// The values that tell a restarted agent and a rebooted device from a clone.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub struct NodeIdentity {
    /// The kernel's ID of the current boot.
    pub boot_id: String,
    /// The inode number of the agent's data directory.
    pub data_dir_inode: u64,
    /// The IDs of the last boots before the current one.
    pub earlier_boots: Vec<String>,
}

/// How often a node sends a heartbeat, and how long its lease lasts without one.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseTerms {
    /// The longest interval between heartbeats.
    pub interval: Millis,
    /// The TTL of the lease.
    pub ttl: Millis,
}

/// Why a connected node has no lease.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitReason {
    /// An operator must run `bargee node approve`.
    Approval,
    /// Another machine with the node's identity holds the lease.
    NameInUse,
    /// An earlier boot or connection of the node holds the lease, and has a few seconds to show
    /// that it runs.
    Reboot,
    /// A reason that a later version of bargee has added.
    #[serde(other)]
    Other,
}

impl Message {
    /// Returns the bytes that represent the message on the wire.
    pub fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("messages have only string keys");
        let compressed = (json.len() >= MIN_COMPRESSED_BYTES).then(|| deflate(&json)).flatten();
        compressed.filter(|bytes| bytes.len() < json.len()).unwrap_or(json)
    }

    /// Decodes untrusted bytes, with bounded memory. The error never quotes them.
    pub fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.len() > limits::CLUSTER_MESSAGE_BYTES {
            return Err("a message is too large");
        }
        let decoded = match bytes {
            [COMPRESSED, compressed @ ..] => serde_json::from_slice(&inflate(compressed)?),
            _ => serde_json::from_slice(bytes),
        };
        decoded.map_err(|_| "a message is malformed")
    }
}

/// Returns true if a coordinator stores a report of `size_bytes` under the [`Piece::key`] `key`.
pub fn is_valid_report(key: &str, size_bytes: usize) -> bool {
    let is_id = |id: &str| {
        (1..=limits::CLUSTER_ID_BYTES).contains(&id.len())
            && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    size_bytes <= limits::CLUSTER_REPORT_BYTES
        && (key == NODE_REPORT_KEY || key.strip_prefix(INSTANCE_REPORT_PREFIX).is_some_and(is_id))
}

#[cfg(feature = "cluster")]
fn deflate(json: &[u8]) -> Option<Vec<u8>> {
    use std::io::Write;
    let level = flate2::Compression::default();
    let mut encoder = flate2::write::DeflateEncoder::new(vec![COMPRESSED], level);
    encoder.write_all(json).ok()?;
    encoder.finish().ok()
}

#[cfg(feature = "cluster")]
fn inflate(compressed: &[u8]) -> Result<Vec<u8>, &'static str> {
    use std::io::Read;
    let (mut json, limit) = (Vec::new(), limits::CLUSTER_DECODED_MESSAGE_BYTES);
    let mut decoder = flate2::bufread::DeflateDecoder::new(compressed).take(limit as u64 + 1);
    match decoder.read_to_end(&mut json) {
        Ok(length) if length <= limit => Ok(json),
        Ok(_) => Err("a message is too large"),
        Err(_) => Err("a message is malformed"),
    }
}

#[cfg(not(feature = "cluster"))]
fn deflate(_: &[u8]) -> Option<Vec<u8>> {
    None
}

#[cfg(not(feature = "cluster"))]
fn inflate(_: &[u8]) -> Result<Vec<u8>, &'static str> {
    Err("this build has no cluster mode")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes are upgraded long after coordinators, so these encodings must stay readable.
    #[test]
    fn version_1_is_stable() {
        let messages = [
            concat!(
                r#"{"t":"hello","identity":{"bootId":"b","dataDirInode":2,"earlierBoots":["a"]},"#,
                r#""wallMs":3,"enrollment":{"authority":1,"addresses":"x"},"assignments":4,"#,
                r#""reports":18446744073709551615,"lastLease":"l"}"#,
            ),
            r#"{"t":"waiting","reason":"Approval","interval":30000}"#,
            r#"{"t":"welcome","terms":{"interval":1,"ttl":3},"hasReports":true,"lease":"l"}"#,
            r#"{"t":"terms","interval":30000,"ttl":90000}"#,
            r#"{"t":"refused","reason":"Revoked","message":"m"}"#,
            r#"{"t":"h"}"#,
            r#"{"t":"a"}"#,
            r#"{"t":"probe"}"#,
            r#"{"t":"probeAck"}"#,
            r#"{"t":"clock","wallMs":1}"#,
            r#"{"t":"enrolled","authority":1,"addresses":"x"}"#,
            r#"{"t":"openStream","ticket":"x"}"#,
            r#"{"t":"reportsRejected","cause":null}"#,
            r#"{"t":"listAssignments"}"#,
            r#"{"t":"inventory","hashes":[1],"isLast":true}"#,
            concat!(
                r#"{"t":"update","put":[{"key":"k","index":0,"bytes":"ÿ"}],"remove":[1],"#,
                r#""isLast":true}"#,
            ),
            r#"{"t":"ack","count":1}"#,
        ];
        for json in messages {
            let message = Message::decode(json.as_bytes()).unwrap();
            assert_eq!(serde_json::to_string(&message).unwrap(), json);
            assert_eq!(Message::decode(&message.encode()), Ok(message));
        }
    }

    #[test]
    fn later_additions_are_ignored() {
        assert_eq!(Message::decode(br#"{"t":"new","field":[1]}"#), Ok(Message::Unknown));
        assert_eq!(Message::decode(br#"{"t":"h","field":[1]}"#), Ok(Message::Heartbeat));
    }

    #[test]
    fn message_that_expands_beyond_the_limit_is_rejected() {
        let ticket = "x".repeat(limits::CLUSTER_DECODED_MESSAGE_BYTES);
        assert!(Message::decode(&Message::OpenStream { ticket }.encode()).is_err());
    }
}
