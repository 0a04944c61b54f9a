//! Types for what a container engine reports about containers. A container is present, absent or
//! unknown, and a failed engine call never counts as absent.

use crate::domain::ids::{
    ContainerId, ContainerName, DnsLabel, SpecHash, StoreId, Uid, WorkloadKey,
};
use crate::domain::runtime::PublishedPort;
use crate::domain::runtime::health::{Health, HealthResult};
use crate::domain::time::Millis;

/// Whether a container exists, according to the engine's last reliable response, and the
/// container's details if it does.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Observation {
    /// The container has not been inspected, or the inspect failed. The agent never starts a second
    /// container for the workload in this case.
    #[default]
    Unknown,
    /// The engine reported that the container does not exist.
    Absent,
    /// The container exists and has these details.
    Present(Box<ContainerDetails>),
}

impl Observation {
    /// Returns the container's details if it is known to exist.
    pub fn details(&self) -> Option<&ContainerDetails> {
        match self {
            Self::Present(details) => Some(details),
            Self::Unknown | Self::Absent => None,
        }
    }
}

/// A container's state as reported by the engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ContainerState {
    /// The container was created but never started, or its start failed.
    Created,
    /// The container was started, and the engine has not seen its main process exit.
    Running,
    /// The engine is restarting the container on its own. The agent never configures that.
    Restarting,
    /// The container was paused outside the agent.
    Paused,
    /// The container is being stopped. Podman reports this state.
    Stopping,
    /// The container is being removed.
    Removing,
    /// The container's main process has ended, and the container still exists.
    Exited,
    /// The container is only partly removed, or only partly created.
    Dead,
    /// The container is not running, and the engine cannot read its files, typically because a
    /// power cut left them empty. It can only be removed. Its start time and exit code are unknown.
    Damaged,
    /// The engine reports the container as running, but its process no longer exists.
    ProcessLost,
    /// A container state that the agent does not recognize. It is shown verbatim.
    Unknown(String),
}

impl ContainerState {
    /// Returns true if a container in this state may have a live process.
    pub fn is_live(&self) -> bool {
        match self {
            Self::Running | Self::Restarting | Self::Paused | Self::Stopping => true,
            Self::Created
            | Self::Removing
            | Self::Exited
            | Self::Dead
            | Self::Damaged
            | Self::ProcessLost => false,
            // Assume that a container in an unrecognized state is running, so that no second one is
            // started.
            Self::Unknown(_) => true,
        }
    }

    /// Returns true if the engine believes that the container's process exists. Includes
    /// `stopping`, which Podman reports forever after an interrupted stop.
    pub fn claims_process(&self) -> bool {
        matches!(self, Self::Running | Self::Stopping)
    }
}

/// The labels that the agent sets on a container to identify its workload and store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnerLabels {
    /// The UID of the container's workload, from the `bargee.uid` label.
    pub uid: Uid,
    /// The application and name of the container's workload, from the `bargee.application` and
    /// `bargee.name` labels.
    pub key: WorkloadKey,
    /// The name that the agent gave the container, from the `bargee.instance` label.
    pub container_name: ContainerName,
    /// The manifest generation that the container was created from, from the `bargee.generation`
    /// label.
    pub generation: u64,
    /// The hash of the spec that the container was created from, from the `bargee.spec-hash` label.
    pub spec_hash: SpecHash,
    /// The ID of the state store of the agent that created the container, from the `bargee.store`
    /// label.
    pub store: StoreId,
    /// The name of the node that created the container, from the `bargee.node` label.
    pub node: String,
    /// The containers whose network or IPC namespace this one shares, from the
    /// `bargee.network-owner` label.
    pub namespace_owners: Box<[NamespaceOwner]>,
    /// The CDI names of the container's GPUs, from the `bargee.gpus` label.
    pub gpus: Box<[String]>,
}

/// Identifies a container whose namespaces other containers share. Includes the start time,
/// because the container gets new namespaces at each start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamespaceOwner {
    /// The name of the container's workload.
    pub name: DnsLabel,
    /// The ID of the container that owns the namespaces.
    pub container: ContainerId,
    /// When that container started, in Unix nanoseconds on the engine's clock.
    pub started_at_ns: u64,
}

impl NamespaceOwner {
    /// Returns the value of the `bargee.network-owner` label, or `None` without an owner.
    pub fn to_label(owners: &[Self]) -> Option<String> {
        let entries = owners.iter().map(|Self { name, container, started_at_ns }| {
            format!("{name}/{}/{started_at_ns}", container.as_str())
        });
        (!owners.is_empty()).then(|| entries.collect::<Vec<_>>().join(","))
    }

    /// Parses the value of the `bargee.network-owner` label, and skips malformed entries.
    pub fn from_label(text: &str) -> Box<[Self]> {
        text.split(',').filter_map(Self::parse).collect()
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_once('/')?;
        let (container, started_at_ns) = rest.split_once('/')?;
        let (name, started_at_ns) = (DnsLabel::parse(name).ok()?, started_at_ns.parse().ok()?);
        Some(Self { name, container: ContainerId::new(container), started_at_ns })
    }
}

/// Name prefix of the networks whose names the agent chooses. Manifests may not use it.
pub const NETWORK_PREFIX: &str = "bargee-";

/// Returns the engine's name for the network of `application`.
pub fn app_network_name(store: &StoreId, application: &DnsLabel) -> String {
    format!("{}-{application}", store_network_prefix(store))
}

/// Returns the engine's name for the network that an ioFog Controller's microservices share.
pub fn iofog_network_name(store: &StoreId) -> String {
    format!("{}.iofog", store_network_prefix(store))
}

fn store_network_prefix(store: &StoreId) -> String {
    let store = store.as_str();
    format!("{NETWORK_PREFIX}{}", store.get(..8).unwrap_or(store))
}

/// The keys of the labels that the agent sets on containers.
pub mod label {
    /// Container label that holds the workload's UID.
    pub const UID: &str = "bargee.uid";
    /// Container label that holds the name of the workload's application.
    pub const APPLICATION: &str = "bargee.application";
    /// Container label that holds the workload's name.
    pub const NAME: &str = "bargee.name";
    /// Container label that holds the name that the agent gave the container.
    pub const INSTANCE: &str = "bargee.instance";
    /// Container label that holds the generation of the manifest that the container was created
    /// from.
    pub const GENERATION: &str = "bargee.generation";
    /// Container label that holds the hash of the spec that the container was created from.
    pub const SPEC_HASH: &str = "bargee.spec-hash";
    /// Container label that holds the ID of the state store of the agent that created the
    /// container.
    pub const STORE: &str = "bargee.store";
    /// Container label that holds the name of the node on which the agent created the container.
    pub const NODE: &str = "bargee.node";
    /// Container label that says where the workload's manifest came from: the API, the manifests
    /// directory or the cluster.
    pub const SOURCE: &str = "bargee.source";
    /// Container label of a cluster workload that holds the cluster's identifier.
    pub const CLUSTER: &str = "bargee.cluster";
    /// Label that lists the environment variables whose values were read from secret files, if
    /// there are any.
    pub const SECRETS: &str = "bargee.secrets";
    /// Container label that is present if the workload is a `bargee run --rm` job.
    pub const AUTO_REMOVE: &str = "bargee.auto-remove";
    /// Container label that lists the CDI names of the GPUs that the agent assigned, if any.
    pub const GPUS: &str = "bargee.gpus";
    /// Container label that is present if the agent resolved a directory of links to devices.
    pub const LINKED_DEVICES: &str = "bargee.linked-devices";
    /// Container label that identifies the containers whose network or IPC namespace the labeled
    /// container shares, and their start times.
    pub const NAMESPACE_OWNERS: &str = "bargee.network-owner";
    /// Container label with a JSON list of the networks that the agent connects the container to
    /// before each start.
    pub const NETWORKS: &str = "bargee.networks";
    /// Network label with the options (as JSON) that the agent used to create a network listed in
    /// `spec.networks`.
    pub const NETWORK_OPTIONS: &str = "bargee.network-options";
    /// Label on an empty volume that names the legacy volume which holds the data in its place.
    pub const ALIAS_OF: &str = "bargee.alias-of";
    /// The prefix of all the agent's labels. Manifests may not use it.
    pub const PREFIX: &str = "bargee.";
}

impl OwnerLabels {
    /// Parses the agent's labels from a container. Returns `None` if any is missing or malformed,
    /// in which case the container is treated as not belonging to bargee.
    pub fn read<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        Some(Self {
            uid: Uid::new(get(label::UID)?),
            key: WorkloadKey {
                application: DnsLabel::parse(get(label::APPLICATION)?).ok()?,
                name: DnsLabel::parse(get(label::NAME)?).ok()?,
            },
            container_name: ContainerName::new(get(label::INSTANCE)?),
            generation: get(label::GENERATION)?.parse().ok()?,
            spec_hash: SpecHash::new(get(label::SPEC_HASH)?),
            store: StoreId::new(get(label::STORE)?),
            node: get(label::NODE)?.to_owned(),
            namespace_owners: get(label::NAMESPACE_OWNERS)
                .map_or_else(Box::default, NamespaceOwner::from_label),
            gpus: get(label::GPUS)
                .map_or_else(Box::default, |names| names.split(',').map(str::to_owned).collect()),
        })
    }
}

/// One container in the engine's container list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerSummary {
    /// The ID that the engine assigned to the container.
    pub id: ContainerId,
    /// The container's lifecycle state when the engine listed it.
    pub state: ContainerState,
    /// The labels that bargee set at creation to identify the container's owner.
    pub labels: OwnerLabels,
    /// True if the container's name differs from the name in its bargee labels. Either a user
    /// renamed the container, or it inherited the labels from an image that `docker commit` made of
    /// a bargee container.
    pub misnamed: bool,
    /// The container's health, parsed from the human-readable status in the engine's container
    /// list. The agent uses this value only to notice that it may have missed a health event, never
    /// to decide on an action.
    pub health: Option<Health>,
    /// An upper bound on how long the container has been running by the wall clock, if the list
    /// shows one. The agent uses it only to notice a restart whose events it missed.
    pub max_uptime: Option<Millis>,
}

/// The result of inspecting a container: everything that the reconciler and the status need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerDetails {
    /// The ID that the engine assigned to the container.
    pub id: ContainerId,
    /// The container's lifecycle state at the time of the inspect.
    pub state: ContainerState,
    /// The agent's labels, or `None` if the container does not belong to bargee. Also `None` in a
    /// workload's cached copy, unless the container joined another's namespace. Check
    /// ownership only on a fresh inspect result.
    pub labels: Option<Box<OwnerLabels>>,
    /// When the container last started, in Unix nanoseconds on the engine's clock, or 0 if it never
    /// did. Together with the container ID, this time identifies one execution of the container,
    /// from start to exit.
    pub started_at_ns: u64,
    /// When the container last exited, in Unix nanoseconds on the engine's clock. 0 if the
    /// container is still running or never ran, or if the engine does not report the time.
    ///
    /// If the container exited immediately, this may be earlier than its start time, because Docker
    /// and Podman record the start time only when the start call completes.
    pub ended_at_ns: u64,
    /// The exit code with which the container last exited.
    pub exit_code: i32,
    /// True if the kernel's OOM killer killed the container.
    pub oom_killed: bool,
    /// True if the container died together with its supervisor process, such as Podman's conmon.
    /// The exit code that the engine reports then did not come from the container.
    pub exit_code_unreliable: bool,
    /// True if the engine would restart the container by itself.
    pub has_restart_policy: bool,
    /// The engine's error message if the container failed to start.
    pub error: String,
    /// PID of the container's main process, or 0 if it is not running.
    pub pid: u32,
    /// The container's IP address, if it has one.
    pub ip: Option<String>,
    /// The container's published ports.
    pub ports: Vec<PublishedPort>,
    /// The engine's ID of the image that the container was created from, as opposed to its tag.
    pub image_id: String,
    /// The stop signal that the image defines, if any.
    pub stop_signal: Option<String>,
    /// The result of the container's health check, if it has one. Meaningless once the container
    /// has exited.
    pub health: Option<HealthResult>,
    /// The image's `VOLUME` paths at which the manifest mounts nothing.
    pub anonymous_volumes: Vec<String>,
    /// True if the container has the devices that a directory linked to when it was created. Not
    /// reported by containerd, where every start creates a container.
    pub has_linked_devices: bool,
}

impl ContainerDetails {
    /// Returns the details of a container of which only the ID and the state are known.
    pub fn new(id: ContainerId, state: ContainerState) -> Self {
        Self {
            id,
            state,
            labels: None,
            started_at_ns: 0,
            ended_at_ns: 0,
            exit_code: 0,
            oom_killed: false,
            exit_code_unreliable: false,
            has_restart_policy: false,
            error: String::new(),
            pid: 0,
            ip: None,
            ports: Vec::new(),
            image_id: String::new(),
            stop_signal: None,
            health: None,
            anonymous_volumes: Vec::new(),
            has_linked_devices: false,
        }
    }

    /// Returns true if the engine has only partly created the container, for example a CRI pod
    /// sandbox that has no container in it yet. If a create call that the agent gave up on is still
    /// running, the container may appear even after its sandbox was removed.
    pub fn is_partially_created(&self) -> bool {
        self.state == ContainerState::Dead && self.started_at_ns == 0
    }
}
