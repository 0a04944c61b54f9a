//! API requests that the reconciler handles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, Source, Uid, WorkloadKey};
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::record::{OneOffRun, Seq};
use crate::domain::spec::{
    CatalogItem, Digest, Image, NewSecret, Port, Registry, SecretKey, StringMap, WorkloadManifest,
};
use crate::domain::status::{ConditionType, TaskAction};
use crate::domain::time::Millis;

/// A request from the API to the reconciler.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Apply a set of manifests atomically.
    Apply(Apply),
    /// Replace the given generation of a workload with a manifest that differs only in its resource
    /// limits. If the engine rejects the limits, the previous manifest is restored.
    SetResources(Uid, u64, Arc<WorkloadManifest>),
    /// Apply these workloads' resource limits to their containers again, because the limits were
    /// changed outside the agent.
    ReapplyResources(Vec<Uid>),
    /// Create a workload that runs only once, as requested by `bargee run`, with the given UID.
    Run(Arc<WorkloadManifest>, Uid, OneOffRun),
    /// Perform an action, such as stop or restart, on one workload.
    Action(WorkloadAction, Uid),
    /// Perform an action on a workload and on all its dependents, which are stopped or removed
    /// first.
    Cascade(WorkloadAction, Uid),
    /// Restart or delete the control plane, which has this UID. Unlike [`Request::Action`], this
    /// may delete the control plane, and may restart it while the node is provisioned with an ioFog
    /// Controller.
    ControlPlane(WorkloadAction, Uid),
    /// Replay this journal entry now. `None` replays all failed entries.
    Replay(Option<Seq>),
    /// Delete this journal entry without replaying it.
    DropEntry(Seq),
    /// Adopt containers that were created with another state database, even if their spec differs.
    /// Applies to one workload, or with `None` to all that are blocked by such a container.
    Adopt(Option<Uid>),
    /// Give the user's confirmation (`bargee confirm`) for the node condition that blocks
    /// reconciliation. `None` means the only condition that is waiting for confirmation.
    Confirm(Option<ConditionType>),
    /// Remove a registry definition.
    RemoveRegistry(DnsLabel),
    /// Remove one of the device's own secrets.
    RemoveSecret {
        /// The secret's `application/name`.
        key: SecretKey,
        /// If true, remove the secret even if a workload or registry refers to it.
        force: bool,
    },
    /// Pull an image for the client, independently of any workload.
    Pull(Image),
    /// Cancel the pulls of this image that clients requested.
    CancelPull(String),
    /// Pull or remove models or knowledge bases.
    Catalog(CatalogRequest),
    /// Pause reconciliation for this long, starting now.
    Quiesce(Millis),
    /// Resume reconciliation.
    Resume,
    /// Turn the cluster's workloads and registries into local ones, and forget the cluster. The
    /// caller must delete the node's identity first.
    LeaveCluster,
}

/// A request to apply a set of workload, Registry, Model and Knowledge manifests.
#[derive(Clone, PartialEq, Debug)]
pub struct Apply {
    /// The source of the manifests to apply: an API client or the manifests directory.
    pub source: Source,
    /// The workload manifests to apply. No two have the same `application/name`.
    pub manifests: Vec<Arc<WorkloadManifest>>,
    /// The name of the workload in `manifests` that is the control plane (a local ioFog
    /// Controller), if any. Its source is always [`Source::ControlPlane`].
    pub control_plane: Option<WorkloadKey>,
    /// The registries to apply along with the workloads. Their names are unique.
    pub registries: Vec<Registry>,
    /// The secrets to set. The workloads that use them are updated too.
    pub secrets: Vec<NewSecret>,
    /// The models and knowledge bases to apply along with the workloads. No two have the same kind
    /// and name.
    pub items: Vec<CatalogItem>,
    /// Newly generated UIDs, one per manifest. A UID is only used if its workload is new.
    pub uids: Vec<Uid>,
    /// If true, report what applying the manifests would change, without changing anything.
    pub dry_run: bool,
    /// If true, remove the workloads that have the same source and application as an applied
    /// manifest, but no manifest in this request.
    pub prune: bool,
    /// The workloads that `prune` does not remove.
    pub keep: BTreeSet<WorkloadKey>,
    /// The applied workloads that get a new container even if nothing has changed.
    pub recreate: BTreeSet<WorkloadKey>,
    /// If true, `start` also runs the applied jobs that have succeeded again.
    pub rerun: bool,
    /// If true, start the applied workloads that are stopped or failed, and retry failed updates.
    pub start: bool,
    /// If true, the updates within each application succeed or fail together.
    pub atomic: bool,
    /// If true, allow the workloads to reserve more memory in total than is available for
    /// workloads.
    pub overcommit: bool,
    /// The host processes and unmanaged containers that were listening on host ports of the
    /// submitted manifests when the request arrived.
    pub host_listeners: Vec<HostListener>,
    /// Which image a workload gets if its tag has moved.
    pub image_choice: ImageChoice,
    /// The state of the engine's images and containers when the request arrived.
    pub found: Box<Found>,
}

/// Which image an apply deploys under a tag that a workload already runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum ImageChoice {
    /// The image that has the tag on the device.
    #[default]
    Local,
    /// Like [`Self::Local`], but a new container's image is pulled even if it is on the device.
    Pull,
    /// The image that the workload runs. `bargee rollback` uses this to give up a failed update.
    Running,
    /// The image of an earlier generation, for `bargee rollback` after the tag has moved.
    Earlier(Box<EarlierImage>),
}

/// The image that a rollback returns to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EarlierImage {
    /// The image's ID, if it was ever pulled.
    pub id: Option<String>,
    /// The image's digest in its registry, if known.
    pub digest: Option<Digest>,
    /// The digests of the other images that the workload has had under the same tag.
    pub abandoned: Box<[Digest]>,
}

/// The facts that can make a container outdated although its manifest is unchanged. Those that
/// could not be read are missing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// The image ID of each reference in the applied manifests.
    pub image_ids: BTreeMap<String, String>,
    /// The labels of each workload's container that does not have those of its stored manifest.
    /// Earlier versions of bargee kept a container when its labels changed.
    pub outdated_labels: BTreeMap<Uid, StringMap>,
    /// For each workload with a stale mount, a host path that was replaced after it started.
    pub replaced_paths: BTreeMap<Uid, String>,
}

/// A process of the host, or a container that bargee does not manage, that listens on a port which
/// a manifest publishes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostListener {
    /// The manifest's port mapping whose host port is in use.
    pub port: Port,
    /// The holder of the port, as in `process nginx (PID 612)` or `container proxy`.
    pub owner: String,
}

/// An action that a user can request for one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkloadAction {
    /// Set the workload's desired state to running.
    Start,
    /// Set the workload's desired state to stopped.
    Stop,
    /// Stop the container and start it again.
    Restart,
    /// Update the workload to a new generation of the same manifest, pulling its image again.
    Rebuild,
    /// Send the named signal to the container.
    Kill(String),
    /// Remove the workload and its containers.
    Remove,
    /// Remove the workload without waiting for its dependents.
    RemoveNow,
    /// Remove the workload, its containers and its anonymous volumes. For the control plane, also
    /// remove its named volumes.
    RemoveWithVolumes {
        /// If true, remove the workload without waiting for the workloads that depend on it.
        force: bool,
    },
}

impl WorkloadAction {
    /// Returns true if the action deletes the workload.
    pub(crate) fn is_removal(&self) -> bool {
        matches!(self, Self::Remove | Self::RemoveNow | Self::RemoveWithVolumes { .. })
    }

    /// Returns the workload action as shown in the background task that tracks it.
    pub fn task_action(&self) -> TaskAction {
        match self {
            Self::Start => TaskAction::Start,
            Self::Stop => TaskAction::Stop,
            Self::Restart => TaskAction::Restart,
            Self::Rebuild => TaskAction::Rebuild,
            Self::Kill(_) => TaskAction::Kill,
            Self::Remove | Self::RemoveNow | Self::RemoveWithVolumes { .. } => TaskAction::Remove,
        }
    }
}

impl Source {
    /// Returns true if an API client may perform `action` on a workload from this manifest source.
    /// Workloads from the manifests directory or the cluster cannot be removed through the API.
    pub(crate) fn allows(self, action: &WorkloadAction) -> bool {
        self.is_editable() || !action.is_removal()
    }

    /// Returns true if an API client may change or delete what this manifest source defines. The
    /// other sources would undo such a change the next time they are synced.
    pub(crate) fn is_editable(self) -> bool {
        match self {
            Self::Local => true,
            Self::Directory | Self::Cluster | Self::Managed | Self::ControlPlane => false,
        }
    }
}
