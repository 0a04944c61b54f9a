//! Operations that the reconciler asks a worker to run on the container engine, and their results.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{CreateRequest, SnapshotRequest};
use crate::domain::ids::{
    CommitId, ContainerId, ContainerName, ImageId, OperationId, Uid, WorkloadKey,
};
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::anonymous_volume::{VolumeCleanup, VolumeOwner};
use crate::domain::runtime::inventory::EngineObject;
use crate::domain::runtime::{Attach, ContainerDetails, EngineError};
use crate::domain::spec::{NetworkOptions, Port, StaticAddresses, WorkloadManifest};

/// One engine operation for one workload.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation {
    /// ID that matches the operation's result to the operation.
    pub id: OperationId,
    /// The store commit that must be durable before the operation runs, if any.
    pub after: Option<CommitId>,
    /// The engine call to make, with its arguments.
    pub kind: OperationKind,
}

/// The operations that the reconciler can request from the container engine.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationKind {
    /// Inspect one container.
    Inspect(ContainerRef),
    /// Check whether all of these objects exist on the engine.
    FindObjects(Vec<EngineObject>),
    /// Check that the host paths and external volumes mounted by this manifest exist, without
    /// touching any container.
    CheckPaths(Arc<WorkloadManifest>),
    /// Check the preconditions of an update while the old container is still running: the host
    /// paths exist, these ports are free, and the image is on the device. The ID is that of a
    /// pinned image, which is looked up instead of the tag.
    Preflight(Arc<WorkloadManifest>, Vec<Port>, Option<ImageId>),
    /// Check that an update's host paths exist and that these host ports are free, then look up the
    /// repo digest of the image that [`Self::EvictImage`] would remove.
    FindRepoDigest(Arc<WorkloadManifest>, Vec<Port>, Box<ImageSwap>),
    /// Remove an image to free disk space for another one. Also succeeds if the image is missing or
    /// has to be kept.
    EvictImage(Box<ImageSwap>),
    /// Undo the changes that a failed update made to the engine.
    UndoUpdate(Box<UpdateLeftovers>),
    /// Check, take, restore or delete a snapshot of the workload's data. Has no timeout.
    Snapshot(Box<SnapshotRequest>),
    /// Check the host paths and ports, create the network if it is missing, then create the
    /// container.
    Create(Box<CreateRequest>),
    /// Start a container and then inspect it. Beforehand, check the host paths in its manifest, if
    /// that is known, and apply the resource update, if there is one.
    Start(ContainerId, Option<Arc<WorkloadManifest>>, Option<Box<ResourceUpdate>>),
    /// Change the resource limits of a running container.
    Resize(ContainerId, Box<ResourceUpdate>),
    /// Send a signal to a container.
    Signal(ContainerId, Signal),
    /// Read the last lines of a container's output, redacting the secret values that its manifest
    /// reads from files.
    ReadOutput(ContainerId, Arc<WorkloadManifest>),
    /// Force-remove a container, but none of its volumes. Succeeds if the container does not exist.
    Remove(ContainerRef),
    /// Delete anonymous volumes of a workload whose containers have been removed.
    RemoveVolumes(VolumeOwner, VolumeCleanup),
    /// Remove an application's network, and all unused networks that the agent created for
    /// `spec.networks`. Succeeds if the network does not exist, and leaves it alone if it is in
    /// use.
    RemoveNetwork(String),
}

impl OperationKind {
    /// Returns the manifest of the container that this operation prepares, creates or starts.
    pub fn manifest_to_run(&self) -> Option<&WorkloadManifest> {
        match self {
            Self::CheckPaths(manifest)
            | Self::Preflight(manifest, ..)
            | Self::FindRepoDigest(manifest, ..)
            | Self::Start(_, Some(manifest), _) => Some(manifest),
            Self::Create(request) => Some(&request.manifest),
            _ => None,
        }
    }

    /// Returns the resource limits that this operation applies to a container, if any.
    pub fn resource_update(&self) -> Option<&ResourceUpdate> {
        match self {
            Self::Start(_, _, limits) => limits.as_deref(),
            Self::Resize(_, limits) => Some(limits),
            _ => None,
        }
    }
}

/// An image that a workload no longer needs, and the image that it needs instead.
///
/// The unneeded image stays if the needed one is already on the device. It also stays if it has no
/// repo digest, has several tags, or is used by another workload or container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImageSwap {
    /// The workload that is changing images. Its own use of the unneeded image does not prevent the
    /// removal.
    pub workload: WorkloadKey,
    /// The ID or reference of the image to remove.
    pub unneeded: String,
    /// A reference to the repository from which the unneeded image would be pulled again.
    pub repository: String,
    /// The reference of the image that will be pulled into the freed disk space.
    pub needed: String,
}

/// The changes to the engine that remain after a failed update's container is removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdateLeftovers {
    /// The tag that the update's pull moved.
    pub tag: Option<MovedTag>,
    /// True if the update may have created networks that nothing uses now.
    pub has_networks: bool,
}

/// A tag that a failed update moved to another image.
///
/// The tag stays if it has moved again, if bargee did not pull its image, or if another workload
/// uses the tag, because that workload's update may need the new image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MovedTag {
    /// The workload whose update failed.
    pub workload: Uid,
    /// The image reference.
    pub image: String,
    /// The ID of the image that the restored container runs.
    pub from: String,
    /// The ID of the update's image.
    pub to: String,
}

/// Identifies a container on the engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ContainerRef {
    /// Identifies a container by the ID that the engine assigned to it.
    Id(ContainerId),
    /// Identifies a container by the name chosen before its creation, because its ID is not known
    /// yet.
    Name(ContainerName),
}

impl ContainerRef {
    /// Refers to a container by its ID if that is known, and otherwise by its name.
    pub(crate) fn new(id: Option<&ContainerId>, name: &ContainerName) -> Self {
        id.cloned().map_or_else(|| Self::Name(name.clone()), Self::Id)
    }

    /// Returns the container's ID or name. Engine APIs accept either in the same place.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Id(id) => id.as_str(),
            Self::Name(name) => name.as_str(),
        }
    }
}

/// A signal for a container's main process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Signal {
    /// `SIGTERM`, the stop signal unless the manifest or the image names another.
    #[default]
    Term,
    /// `SIGKILL`. Engines respond to it only after the process has exited.
    Kill,
    /// A signal other than `SIGTERM` and `SIGKILL`, as spelled by the manifest, the image or the
    /// user.
    Other(String),
}

impl Signal {
    /// Returns the signal with this name.
    pub fn from_name(name: &str) -> Self {
        let known = [Self::Term, Self::Kill].into_iter().find(|signal| signal.as_str() == name);
        known.unwrap_or_else(|| Self::Other(name.to_owned()))
    }

    /// Returns the signal's name to send to the container engine, such as `SIGTERM`.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Term => "SIGTERM",
            Self::Kill => "SIGKILL",
            Self::Other(name) => name,
        }
    }
}

/// Everything that the engine needs to create a container.
#[derive(Clone, PartialEq, Debug)]
pub struct NewContainer {
    /// The name chosen in advance for the container to create.
    pub name: ContainerName,
    /// The version of the workload's manifest that the new container will run.
    pub manifest: Arc<WorkloadManifest>,
    /// The ID of the image that an earlier container with the same spec used. The new container is
    /// created from this image if it still exists, and otherwise, or with `None`, from the
    /// manifest's image reference.
    pub image_id: Option<ImageId>,
    /// The tag that the image had before an update removed it. Docker and Podman give it back to
    /// the image, unless another image has it.
    pub former_tag: Option<String>,
    /// Set if a client of `bargee run -i` or `-t` attaches to the container before it starts.
    pub attach: Option<Attach>,
    /// The container's labels, both the agent's and the user's.
    pub labels: BTreeMap<String, String>,
    /// The container's environment, including the variables that the agent injects.
    pub env: BTreeMap<String, String>,
    /// The networks to join, beginning with those that give the container a static MAC address.
    /// Empty if the container shares a network namespace or has no network.
    pub networks: Vec<AppNetwork>,
    /// Prefix that turns a volume's name in the manifest into its name on the engine.
    pub volume_prefix: String,
    /// Host ports that an update needs and the old container does not already use. They are checked
    /// before the create, because engines only detect a conflict at start, when the old container
    /// is already stopped.
    pub ports_to_check: Vec<Port>,
}

/// A network that a container joins, with the container's DNS names and addresses on it. Stored as
/// JSON in a container label, so changes to this type must be backward compatible.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AppNetwork {
    /// The network's name on the engine.
    pub name: String,
    /// Labels to create the network with. `None` for an external network, which the agent never
    /// creates.
    pub labels: Option<BTreeMap<String, String>>,
    /// The workload's DNS names on the network.
    pub aliases: Vec<String>,
    /// The container's fixed addresses on the network.
    pub addresses: StaticAddresses,
    /// The options to create the network with. `None` for the application's network and for an
    /// external one.
    pub options: Option<NetworkOptions>,
}

/// The result of a successful engine operation.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationResult {
    /// An inspect found the container.
    Found(Box<ContainerDetails>),
    /// An inspect found that the container does not exist.
    NotFound,
    /// Whether the engine has all of the objects that the operation looked for.
    ObjectsFound(bool),
    /// All host paths that the container needs exist.
    HostPathsOk,
    /// All preconditions of a workload update are met: the host paths exist, the ports are free and
    /// the image is present.
    PreflightOk,
    /// The reference by digest of the image that an update would remove, or `None` if that image
    /// has to be kept.
    RepoDigest(Option<String>),
    /// The step for a snapshot has finished, and its effect is durable.
    SnapshotStepDone,
    /// The container was created with this ID.
    Created(ContainerId),
    /// The container was started. Carries the result of an inspect right after the start.
    Started(Box<ContainerDetails>),
    /// The container was started, but the engine rejected the new resource limits that were sent
    /// with the start.
    StartedWithOldResources(Box<ContainerDetails>),
    /// The signal was sent to the container.
    Signaled,
    /// The container has its new resource limits.
    Resized,
    /// The last lines of the container's output.
    Output(String),
    /// The container no longer exists, or the attempt to remove an image to free space has
    /// finished.
    Removed,
    /// The volumes that the operation was asked to delete no longer exist.
    VolumesRemoved,
    /// The network no longer exists, or was left alone because it is still in use.
    NetworkRemoved,
    /// The failed update's changes to the engine were undone.
    Undone,
}

/// The resource limits that a container is started with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StartLimits {
    Desired,
    /// The container starts with its old resource limits, because the engine rejected the new ones.
    Old,
}

impl StartLimits {
    /// Decides whether a container is started after an attempt to change its resource limits.
    ///
    /// If the engine rejected the new limits, the container starts with the old ones to avoid
    /// downtime. The agent reports the rejection when it retries the limits on the running
    /// container. The start fails only if it is unknown which limits the container has.
    pub(crate) fn after_resize(result: Result<(), EngineError>) -> Result<Self, EngineError> {
        match result {
            Ok(()) => Ok(Self::Desired),
            Err(error) if error.kind.is_result_unknown() => Err(error),
            Err(_) => Ok(Self::Old),
        }
    }

    /// Returns the result of a successful container start, which tells whether the container got
    /// its new resource limits or kept the old ones.
    pub(crate) fn started(self, details: ContainerDetails) -> OperationResult {
        match self {
            Self::Desired => OperationResult::Started(details.into()),
            Self::Old => OperationResult::StartedWithOldResources(details.into()),
        }
    }
}
