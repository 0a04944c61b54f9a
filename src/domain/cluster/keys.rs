//! The layout of the cluster store. All keys are relative to the configured prefix.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::domain::ids::{DnsLabel, InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::spec::SecretKey;

/// A key in the cluster store. Each variant names the type of its value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key {
    /// The cluster's [`Meta`](super::coordination::Meta).
    Meta,
    /// The cluster's [`Authority`](super::membership::Authority).
    Authority,
    /// The [`ClusterSettings`](super::membership::ClusterSettings).
    Settings,
    /// Present from a wipe or restore of the store until `bargee cluster confirm`. Holds the lost
    /// store's [`Self::Halt`] if a final backup had stopped it, and otherwise a [`Token`].
    Unconfirmed,
    /// The [`Halt`](super::coordination::Halt) that keeps coordinators from changing the store.
    Halt,
    /// A node's [`Member`](super::membership::Member) record.
    Member(NodeName),
    /// The revision of the cluster's CAs that a node has stored, as a number.
    Enrolled(NodeName),
    /// The name of the removed node whose public key has this fingerprint.
    Revoked(String),
    /// The [`StoredJoinToken`](super::membership::StoredJoinToken) with this ID.
    JoinToken(Token),
    /// The [`ApiToken`](super::api_token::ApiToken) with this name.
    ApiToken(DnsLabel),
    /// An entry of the audit log, in the JSON of the API: its section, a number that orders the
    /// section, and a random ID.
    Audit(String, u64, Token),
    /// The leased [`Challenge`](super::membership::Challenge) to a node's heartbeat.
    Challenge(NodeName),
    /// When a node that is down was last seen, in milliseconds since the Unix epoch.
    LastSeen(NodeName),
    /// The leased [`Holder`](super::coordination::Holder) that registers the coordinator with this
    /// address.
    Service(String),
    /// The leased [`Holder`](super::coordination::Holder) that makes a coordinator the leader.
    Leader,
    /// A [`Token`] that the leader replaces whenever it writes, so that it can tell when its cached
    /// copy of the cluster store has caught up with those writes.
    LeaderWrite,
    /// A [`Token`] that a coordinator replaces to check that its idle watch still delivers changes.
    Probe,
    /// The [`JournalEntry`](super::coordination::JournalEntry) with this coordinator address and
    /// sequence number.
    Journal(String, u64),
    /// The leased [`Holder`](super::coordination::Holder) that may replay the journal of the
    /// coordinator with this address.
    ReplayLock(String),
    /// The [`ApplyHead`](super::coordination::ApplyHead), which is the commit point of all applies.
    ApplyHead,
    /// An object of the desired state.
    Object(ObjectKey),
    /// The new value of an object in the large apply with this ID. JSON `null` deletes the object.
    Staged(Token, ObjectKey),
    /// The [`Processing`](super::coordination::Processing) counter of the apply with this ID.
    Processing(Token),
    /// A [`Token`] that asks the leader to recompute this node's allocated resources.
    Repair(NodeName),
    /// The [`Revision`](super::revision::Revision) of a workload with this generation.
    Revision(WorkloadKey, u64),
    /// The current [`Batch`](super::revision::Batch) of a workload's rollout.
    Batch(WorkloadKey),
    /// A node's [`Head`](super::assignment::Head).
    Head(NodeName),
    /// An [`Instance`](super::assignment::Instance) that the leader assigned to a node.
    Instance(NodeName, InstanceId),
    /// A [`RemoteDependency`](super::assignment::RemoteDependency) of a node's workloads.
    RemoteDependency(NodeName, WorkloadKey),
    /// A node's copy of the [`ObjectKey::SecretValue`] with this version.
    AssignedSecret(NodeName, Token),
    /// A node's [`Allocation`](super::assignment::Allocation).
    Allocation(NodeName),
    /// A node's leased [`Heartbeat`](crate::domain::report::Heartbeat).
    Heartbeat(NodeName),
    /// A node's [`NodeReport`](crate::domain::report::NodeReport).
    NodeReport(NodeName),
    /// A node's [`InstanceReport`](crate::domain::report::InstanceReport).
    InstanceReport(NodeName, InstanceId),
}

/// The key of an object that operators create and change.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ObjectKey {
    /// A [`ClusterWorkload`](super::desired::ClusterWorkload).
    Workload(WorkloadKey),
    /// A [`ClusterRegistry`](super::desired::ClusterRegistry).
    Registry(DnsLabel),
    /// A node's [`NodeSettings`](super::desired::NodeSettings).
    Node(NodeName),
    /// A [`ClusterSecret`](super::secret::ClusterSecret).
    Secret(SecretKey),
    /// One version of a secret's [value](super::secret::encode_value).
    SecretValue(SecretKey, Token),
}

/// The prefix of all coordinator registrations.
pub const SERVICES_PREFIX: &str = "services/";
/// The prefix of all coordinators' write-ahead journals.
pub const JOURNALS_PREFIX: &str = "wal/";
/// The prefix of all requests to recompute a node's allocated resources.
pub const REPAIRS_PREFIX: &str = "repair/";
/// The prefix of the nodes that have joined.
pub const MEMBERS_PREFIX: &str = "members/";
/// The prefix of the revoked keys.
pub const REVOKED_PREFIX: &str = "revoked/";
/// The prefix of the join tokens.
pub const JOIN_TOKENS_PREFIX: &str = "tokens/";
/// The prefix of the named API tokens.
pub const API_TOKENS_PREFIX: &str = "api-tokens/";
/// The prefix of the audit log.
pub const AUDIT_PREFIX: &str = "audit/";
/// The prefix of the challenges to nodes' heartbeats.
pub const CHALLENGES_PREFIX: &str = "challenges/";

/// Returns the prefix of the keys that the leader writes for `node`.
pub fn assignments_prefix(node: &NodeName) -> String {
    format!("assign/{node}/")
}

/// Returns the prefix of the heartbeat and the reports of `node`.
pub fn reports_prefix(node: &NodeName) -> String {
    format!("report/{node}/")
}

/// Returns the prefix of a workload's revisions and of its rollout's batch.
pub fn rollout_prefix(workload: &WorkloadKey) -> String {
    format!("rollouts/{workload}/")
}

/// Returns the prefix of the journal of the coordinator with this address.
pub fn journal_prefix(address: &str) -> String {
    format!("{JOURNALS_PREFIX}{}/", escape(address))
}

/// Returns the prefix of the objects that the apply with this ID has staged.
pub fn staged_prefix(apply: &Token) -> String {
    format!("staged/{apply}/")
}

/// Percent-encodes a coordinator's address, which may be a URL, so that it is one key segment.
fn escape(address: &str) -> impl fmt::Display {
    const SEPARATORS: &AsciiSet = &CONTROLS.add(b'/').add(b'%');
    utf8_percent_encode(address, SEPARATORS)
}

impl Key {
    /// Parses a key. Returns `None` if this version of bargee does not know it.
    pub fn parse(text: &str) -> Option<Self> {
        let node = |text| NodeName::parse(text).ok();
        let address = |text| Some(percent_decode_str(text).decode_utf8().ok()?.into_owned());
        let segments: Vec<&str> = text.split('/').collect();
        Some(match *segments {
            ["meta"] => Self::Meta,
            ["cluster", "authority"] => Self::Authority,
            ["cluster", "settings"] => Self::Settings,
            ["cluster", "unconfirmed"] => Self::Unconfirmed,
            ["members", name] => Self::Member(node(name)?),
            ["enrolled", name] => Self::Enrolled(node(name)?),
            ["revoked", fingerprint] => Self::Revoked(fingerprint.to_owned()),
            ["tokens", id] => Self::JoinToken(Token::new(id)),
            ["api-tokens", name] => Self::ApiToken(DnsLabel::parse(name).ok()?),
            ["audit", section, number, id] => {
                Self::Audit(section.to_owned(), number.parse().ok()?, Token::new(id))
            }
            ["challenges", name] => Self::Challenge(node(name)?),
            ["seen", name] => Self::LastSeen(node(name)?),
            ["services", at] => Self::Service(address(at)?),
            ["cluster", "halt"] => Self::Halt,
            ["selfmon", "active"] => Self::Leader,
            ["selfmon", "write"] => Self::LeaderWrite,
            ["selfmon", "probe"] => Self::Probe,
            ["wal", at, seq] => Self::Journal(address(at)?, seq.parse().ok()?),
            ["wal-replay", at] => Self::ReplayLock(address(at)?),
            ["apply", "head"] => Self::ApplyHead,
            ["staged", apply, ref object @ ..] => {
                Self::Staged(Token::new(apply), ObjectKey::parse(object)?)
            }
            ["processing", apply] => Self::Processing(Token::new(apply)),
            ["repair", name] => Self::Repair(node(name)?),
            ["rollouts", application, name, "revisions", generation] => {
                Self::Revision(workload_key(application, name)?, generation.parse().ok()?)
            }
            ["rollouts", application, name, "batch"] => {
                Self::Batch(workload_key(application, name)?)
            }
            ["assign", name, "head"] => Self::Head(node(name)?),
            ["assign", name, "instances", id] => Self::Instance(node(name)?, InstanceId::new(id)),
            ["assign", name, "remote", application, workload] => {
                Self::RemoteDependency(node(name)?, workload_key(application, workload)?)
            }
            ["assign", name, "secrets", version] => {
                Self::AssignedSecret(node(name)?, Token::new(version))
            }
            ["alloc", name] => Self::Allocation(node(name)?),
            ["report", name, "heartbeat"] => Self::Heartbeat(node(name)?),
            ["report", name, "node"] => Self::NodeReport(node(name)?),
            ["report", name, "instances", id] => {
                Self::InstanceReport(node(name)?, InstanceId::new(id))
            }
            ref object => Self::Object(ObjectKey::parse(object)?),
        })
    }

    /// Returns true if the key has no meaning once the coordinator process that wrote it has ended.
    pub fn ends_with_process(&self) -> bool {
        matches!(self, Self::Service(_) | Self::Leader | Self::ReplayLock(_) | Self::Probe)
    }

    /// Returns the workload whose record, revision or batch this key holds.
    pub fn rollout_of(&self) -> Option<&WorkloadKey> {
        match self {
            Self::Object(ObjectKey::Workload(key)) | Self::Revision(key, _) | Self::Batch(key) => {
                Some(key)
            }
            _ => None,
        }
    }
}

impl ObjectKey {
    fn parse(segments: &[&str]) -> Option<Self> {
        match *segments {
            ["workloads", application, name] => workload_key(application, name).map(Self::Workload),
            ["registries", name] => DnsLabel::parse(name).ok().map(Self::Registry),
            ["nodes", name] => NodeName::parse(name).ok().map(Self::Node),
            ["secrets", application, name] => workload_key(application, name).map(Self::Secret),
            ["secrets", application, name, version] => {
                Some(Self::SecretValue(workload_key(application, name)?, Token::new(version)))
            }
            _ => None,
        }
    }
}

fn workload_key(application: &str, name: &str) -> Option<WorkloadKey> {
    let (application, name) = (DnsLabel::parse(application).ok()?, DnsLabel::parse(name).ok()?);
    Some(WorkloadKey { application, name })
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Meta => f.write_str("meta"),
            Self::Authority => f.write_str("cluster/authority"),
            Self::Settings => f.write_str("cluster/settings"),
            Self::Unconfirmed => f.write_str("cluster/unconfirmed"),
            Self::Halt => f.write_str("cluster/halt"),
            Self::Member(node) => write!(f, "{MEMBERS_PREFIX}{node}"),
            Self::Enrolled(node) => write!(f, "enrolled/{node}"),
            Self::Revoked(fingerprint) => write!(f, "{REVOKED_PREFIX}{fingerprint}"),
            Self::JoinToken(id) => write!(f, "{JOIN_TOKENS_PREFIX}{id}"),
            Self::ApiToken(name) => write!(f, "{API_TOKENS_PREFIX}{name}"),
            Self::Audit(section, number, id) => {
                write!(f, "{AUDIT_PREFIX}{section}/{number:020}/{id}")
            }
            Self::Challenge(node) => write!(f, "{CHALLENGES_PREFIX}{node}"),
            Self::LastSeen(node) => write!(f, "seen/{node}"),
            Self::Service(address) => write!(f, "{SERVICES_PREFIX}{}", escape(address)),
            Self::Leader => f.write_str("selfmon/active"),
            Self::LeaderWrite => f.write_str("selfmon/write"),
            Self::Probe => f.write_str("selfmon/probe"),
            Self::Journal(address, seq) => write!(f, "{}{seq:020}", journal_prefix(address)),
            Self::ReplayLock(address) => write!(f, "wal-replay/{}", escape(address)),
            Self::ApplyHead => f.write_str("apply/head"),
            Self::Object(object) => object.fmt(f),
            Self::Staged(apply, object) => write!(f, "{}{object}", staged_prefix(apply)),
            Self::Processing(apply) => write!(f, "processing/{apply}"),
            Self::Repair(node) => write!(f, "{REPAIRS_PREFIX}{node}"),
            Self::Revision(key, generation) => write!(f, "rollouts/{key}/revisions/{generation}"),
            Self::Batch(key) => write!(f, "rollouts/{key}/batch"),
            Self::Head(node) => write!(f, "assign/{node}/head"),
            Self::Instance(node, id) => write!(f, "assign/{node}/instances/{id}"),
            Self::RemoteDependency(node, key) => write!(f, "assign/{node}/remote/{key}"),
            Self::AssignedSecret(node, version) => write!(f, "assign/{node}/secrets/{version}"),
            Self::Allocation(node) => write!(f, "alloc/{node}"),
            Self::Heartbeat(node) => write!(f, "report/{node}/heartbeat"),
            Self::NodeReport(node) => write!(f, "report/{node}/node"),
            Self::InstanceReport(node, id) => write!(f, "report/{node}/instances/{id}"),
        }
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(key) => write!(f, "workloads/{key}"),
            Self::Registry(name) => write!(f, "registries/{name}"),
            Self::Node(name) => write!(f, "nodes/{name}"),
            Self::Secret(key) => write!(f, "secrets/{key}"),
            Self::SecretValue(key, version) => write!(f, "secrets/{key}/{version}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip() {
        let keys = "meta services/https:%2F%2Fa:1 selfmon/active wal/a:1/00000000000000000007 \
            wal-replay/a apply/head workloads/shop/web registries/hub nodes/n.1 \
            cluster/authority cluster/settings cluster/unconfirmed members/n enrolled/n revoked/ab \
            cluster/halt tokens/t api-tokens/a audit/s/00000000000000000007/t \
            challenges/n seen/n \
            secrets/shop/db secrets/shop/db/v assign/n/secrets/v \
            selfmon/write selfmon/probe rollouts/shop/web/revisions/2 rollouts/shop/web/batch \
            staged/t/workloads/shop/web processing/t repair/n assign/n/head assign/n/instances/i \
            assign/n/remote/shop/db alloc/n report/n/heartbeat report/n/node report/n/instances/i";
        for text in keys.split(' ') {
            assert_eq!(Key::parse(text).map(|key| key.to_string()).as_deref(), Some(text));
        }
        for unknown in ["", "report/n/other", "report/*/node", "workloads/Shop/web", "staged/t"] {
            assert_eq!(Key::parse(unknown), None, "{unknown}");
        }
    }
}
