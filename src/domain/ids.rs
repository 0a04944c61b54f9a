//! Validated names and IDs of workloads, containers, stores and engines.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::limits;
use crate::util::text::join_limited;

/// A DNS label as in RFC 1123: 1 to 63 characters from `a-z`, `0-9` and `-`, not starting or ending
/// with `-`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DnsLabel(Arc<str>);

impl DnsLabel {
    /// Validates `text` as a DNS label. The error states the violated rule, phrased to follow a
    /// field name.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.is_empty() || text.len() > 63 {
            return Err("must have 1 to 63 characters");
        }
        if !text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-') {
            return Err("may only contain lowercase letters, digits and '-'");
        }
        if text.starts_with('-') || text.ends_with('-') {
            return Err("must not start or end with '-'");
        }
        Ok(Self(text.into()))
    }

    /// Returns a placeholder that sorts before every valid label, for use as the start of a range.
    pub fn lowest() -> Self {
        Self("".into())
    }

    /// Returns the DNS label as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for DnsLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A workload's full name, `application/name`. Only one workload has a given name at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WorkloadKey {
    /// The application: a group of workloads that share a network.
    pub application: DnsLabel,
    /// The workload's name within its application.
    pub name: DnsLabel,
}

impl WorkloadKey {
    /// Parses `application/name`. The error states the violated rule.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let (application, name) = text.split_once('/').ok_or("must be application/name")?;
        Ok(Self { application: DnsLabel::parse(application)?, name: DnsLabel::parse(name)? })
    }
}

impl fmt::Display for WorkloadKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.application, self.name)
    }
}

/// The name of a node in a cluster: letters, digits, `.`, `_` and `-`. It is part of keys in the
/// cluster store, so it can contain neither a separator nor a wildcard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeName(Arc<str>);

impl NodeName {
    /// Validates `text` as a node name. The error states the violated rule.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.is_empty() || text.len() > limits::NODE_BYTES {
            return Err("must have 1 to 128 characters");
        }
        if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
            return Err("may only contain letters, digits, '.', '_' and '-'");
        }
        Ok(Self(text.into()))
    }

    /// Returns the node name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Serializes each type as its display text, and deserializes it with the given parser.
macro_rules! serde_as_text {
    ($($name:ident: $parse:expr,)*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let parse: fn(&str) -> Result<Self, &'static str> = $parse;
                parse(&String::deserialize(deserializer)?).map_err(de::Error::custom)
            }
        }
    )*};
}

serde_as_text! {
    DnsLabel: DnsLabel::parse,
    WorkloadKey: WorkloadKey::parse,
    NodeName: NodeName::parse,
    Uid: |text| Ok(Uid::new(text)),
    SnapshotId: |text| Ok(SnapshotId::new(text)),
    InstanceId: |text| Ok(InstanceId::new(text)),
    Token: |text| Ok(Token::new(text)),
    ContentDigest: |text| Ok(ContentDigest::new(text)),
}

macro_rules! string_ids {
    ($($(#[$doc:meta])* $name:ident,)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Creates the ID from `text` without validating it.
            pub fn new(text: impl Into<Arc<str>>) -> Self {
                Self(text.into())
            }

            /// Returns the ID as a string, as it is stored and displayed.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )*};
}

string_ids! {
    /// A workload's unique ID, a lowercase UUID that does not change on updates.
    Uid,
    /// The ID that the engine assigned to a container.
    ContainerId,
    /// The name of a container created for a workload: `bargee-<name>-<8 hex digits>`.
    ContainerName,
    /// The ID that the engine assigned to an image, such as `sha256:<hex>`.
    ImageId,
    /// The ID of a snapshot of a workload's data: `<generation>-<8 hex digits>`.
    SnapshotId,
    /// The unique ID of an agent's state database. Every container that the agent creates carries
    /// it as a label.
    StoreId,
    /// The kernel's ID of one boot of the device.
    BootId,
    /// Identifies one engine installation by its self-reported ID and its data root. Containers and
    /// volumes exist on only one installation.
    EngineId,
    /// A hash of all settings that a container is created from, in the form `<version>-<hex>`.
    SpecHash,
    /// Identifies one placement of a cluster workload on one node. A lowercase UUID that is never
    /// reused: a workload that leaves a node and returns is a new instance.
    InstanceId,
    /// A random identifier in the cluster store, such as that of the cluster, of a leader's term or
    /// of one change.
    Token,
    /// Identifies the downloaded files of a model or knowledge base, as `sha256:` and 64
    /// hexadecimal digits.
    ContentDigest,
}

impl Uid {
    /// Builds a version 4 UUID from 16 random bytes.
    pub fn from_random(bytes: [u8; 16]) -> Self {
        Self::new(uuid::Builder::from_random_bytes(bytes).into_uuid().to_string())
    }
}

/// Generates container names with pseudo-random suffixes. The seed comes from outside, so that the
/// domain code stays deterministic.
#[derive(Debug)]
pub struct NameGenerator(u64);

impl NameGenerator {
    /// Creates a container name generator. The same seed always gives the same sequence of names.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a new container name for the workload called `name`.
    pub fn next_name(&mut self, name: &DnsLabel) -> ContainerName {
        ContainerName::new(format!("bargee-{name}-{:08x}", self.next_suffix()))
    }

    /// Returns a new ID for a snapshot that is taken before the update to `generation`.
    pub fn next_snapshot_id(&mut self, generation: u64) -> SnapshotId {
        SnapshotId::new(format!("{generation}-{:08x}", self.next_suffix()))
    }

    fn next_suffix(&mut self) -> u32 {
        // SplitMix64 is good enough to make container names distinct. The agent seeds it
        // differently on each start, so names also differ across restarts.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^= z >> 31;
        u32::try_from(z >> 32).unwrap_or(u32::MAX)
    }
}

/// Where a workload's manifest came from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    /// The manifest was applied through the API, as with `bargee deploy`.
    Local,
    /// The manifest is a file in the manifests directory. Such workloads have the same reconcile
    /// priority as those deployed through the API.
    Directory,
    /// The node's cluster assigned the workload to the node.
    Cluster,
    /// The ioFog Controller that the node is provisioned with defines the workload.
    Managed,
    /// The workload is the ioFog Controller itself, deployed with `kind: ControlPlane`.
    ControlPlane,
}

impl Source {
    /// All manifest sources, in the order that the documentation uses.
    pub const ALL: [Self; 5] =
        [Self::Local, Self::Directory, Self::Cluster, Self::Managed, Self::ControlPlane];

    /// Returns the manifest source's name as used in the API and in container labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Directory => "directory",
            Self::Cluster => "cluster",
            Self::Managed => "managed",
            Self::ControlPlane => "controlplane",
        }
    }

    /// Returns the order in which workloads from this manifest source are reconciled, lowest first.
    /// The ioFog Controller's own container comes first, because Controller-managed workloads
    /// depend on it.
    pub fn reconcile_order(self) -> u8 {
        match self {
            Self::ControlPlane => 0,
            Self::Managed => 1,
            Self::Local | Self::Directory | Self::Cluster => 2,
        }
    }

    /// Returns true if the environment values of this source's workloads must not be shown, because
    /// any of them may be a secret that is not marked as one.
    pub fn masks_env(self) -> bool {
        matches!(self, Self::Managed | Self::ControlPlane)
    }

    /// Parses the name of a manifest source, as returned by [`Source::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|source| source.as_str() == text)
    }
}

/// The container engines that bargee supports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineKind {
    /// Docker Engine, accessed through its HTTP API.
    Docker,
    /// Podman, accessed through its Docker-compatible API.
    Podman,
    /// containerd, accessed through its CRI API.
    Containerd,
}

impl EngineKind {
    /// All engines, in the order that the documentation uses.
    pub const ALL: [Self; 3] = [Self::Docker, Self::Podman, Self::Containerd];

    /// Returns the container engine's name as used in the config and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
        }
    }

    /// Parses the name of a container engine: `docker`, `podman` or `containerd`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|engine| engine.as_str() == text)
    }
}

/// Sequential ID of a store commit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommitId(pub u64);

/// Sequential ID of an engine operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId(pub u64);

/// Sequential ID of an image pull.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PullId(pub u64);

/// Sequential ID of a container list request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ListId(pub u64);

/// ID that routes the reconciler's response back to the client that sent the request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// The ID of a background task, such as a requested stop or image pull. Unique within one agent
/// process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TaskId(pub u64);

/// The file in the manifests directory that defines a workload or registry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// The manifest file's name within the manifests directory.
    pub file: Arc<str>,
    /// The device and filesystem type of the mount that held the manifests directory. Empty if
    /// unknown.
    pub mount: Arc<str>,
}

/// Joins names with commas. A long list is cut short and ends with "and N more".
pub fn format_names(keys: &[String]) -> String {
    join_limited(keys, limits::MAX_MANIFEST_NAMES_LISTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_follow_rfc_1123() {
        for good in ["a", "web", "web-1", "0", &"a".repeat(63)] {
            assert!(DnsLabel::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "a-", "Web", "a.b", "a_b", "ä", &"a".repeat(64)] {
            assert!(DnsLabel::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn uids_are_version_4() {
        let uid = Uid::from_random([0xff; 16]);
        assert_eq!(uid.as_str(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    }

    #[test]
    fn container_names_are_distinct_and_determined_by_seed() {
        let name = DnsLabel::parse("web").unwrap();
        let (mut a, mut b) = (NameGenerator::new(1), NameGenerator::new(1));
        let first = a.next_name(&name);
        assert_eq!(first, b.next_name(&name));
        assert_ne!(first, a.next_name(&name));
        assert_eq!(first.as_str().len(), "bargee-web-".len() + 8);
    }
}
