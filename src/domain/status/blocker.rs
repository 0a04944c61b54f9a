//! The reasons why a workload may not start a container, or go on with its update.

use std::fmt;

use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::spec::{SecretKey, UnmetDependency};
use crate::domain::status::catalog::CatalogWait;
use crate::domain::status::cluster::LeaseProblem;
use crate::limits;
use crate::util::rfc3339;
use crate::util::text::join_limited;

/// Maximum number of dependent workloads that a message lists by name.
const MAX_DEPENDENTS_LISTED: usize = 5;

/// A condition that holds back a workload's start or update. `reconcile::blocker` decides which one
/// applies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Blocker {
    /// The workload has `stopAfterDisconnect`, and the cluster has not confirmed that it is still
    /// assigned to this node.
    Cluster(LeaseProblem),
    /// These dependencies are not met.
    Dependencies(Vec<UnmetDependency>),
    /// A host path that the workload mounts is missing. The string contains the path and the error.
    HostPath(String),
    /// The external volume with this name does not exist.
    Volume(String),
    /// This secret does not exist, or the device does not have its value.
    Secret(SecretKey),
    /// A container or process outside bargee uses the workload's data, as the string explains.
    DataInUse(String),
    /// The device's `policy` forbids the container, as the string explains.
    Policy(String),
    /// A workload with the same name, or the network of the application, is still being removed.
    OldWorkload,
    /// This workload is the same Compose replica at another scale, and still has its volumes.
    Predecessor(WorkloadKey),
    /// Like `Predecessor`, but that workload is already being removed.
    PredecessorRemoval(WorkloadKey),
    /// The container with this name belongs to the workload, but was created by an agent with a
    /// different state store.
    ForeignContainer(String),
    /// The workload's models and knowledge bases are not downloaded and mounted yet.
    Catalog(CatalogWait),
    /// The workload's data is being copied or restored for `update.snapshot`.
    Snapshot(SnapshotWait),
    /// Reconciliation is paused.
    Quiesced,
    /// The command that restarts the engine is running.
    EngineRestart,
    /// Another workload has not released a host port yet.
    HostPort(PortWait),
    /// The workload's GPUs are not free yet.
    Gpu(GpuWait),
    /// Too many containers are starting at once, or another workload must start first.
    StartSlot,
    /// The old container keeps running until these dependents have stopped or finished.
    Dependents(BlockingDependents),
    /// The old container stays until `update.window` opens.
    UpdateWindow(WindowWait),
    /// The workload's release has failed, and its new versions must stop before an old one starts.
    ReleaseRollback,
    /// The workload has no old version to run, and its release has failed with this error.
    ReleaseFailed(Message),
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(problem) => problem.fmt(f),
            Self::Dependencies(unmet) => f.write_str(&waiting_for_dependencies(unmet)),
            Self::HostPath(error) | Self::DataInUse(error) | Self::Policy(error) => {
                f.write_str(error)
            }
            Self::Volume(name) => write!(f, "external volume {name} does not exist; create it"),
            Self::Secret(key) => {
                write!(f, "secret {key} is missing; set it with `bargee secret set [--cluster]`")
            }
            Self::OldWorkload => {
                f.write_str("an earlier workload with this name or network is still being removed")
            }
            Self::Predecessor(key) => write!(
                f,
                "waiting for the removal of {key}, to take over its anonymous volumes; deploy with \
                 --prune to remove it"
            ),
            Self::PredecessorRemoval(key) => {
                write!(f, "waiting for the removal of {key}, to take over its anonymous volumes")
            }
            Self::ForeignContainer(name) => write!(
                f,
                "container {name} was created by an agent with a different database; restore \
                 that database, or adopt the container with `bargee adopt`"
            ),
            Self::Catalog(wait) => wait.fmt(f),
            Self::Snapshot(wait) => wait.fmt(f),
            Self::Quiesced => f.write_str("paused (reconciliation is quiesced)"),
            Self::EngineRestart => f.write_str("waiting for engineRecovery.command to finish"),
            Self::HostPort(PortWait { port, holder }) => {
                write!(f, "waiting for {holder} to release host port {port}")
            }
            Self::Gpu(GpuWait::Release { gpu, holder }) => {
                write!(f, "waiting for {holder} to release the GPU {gpu}")
            }
            Self::Gpu(GpuWait::Free) => {
                f.write_str("too few GPUs are free; `bargee node resources` shows their use")
            }
            Self::StartSlot => {
                let limit = limits::MAX_CONCURRENT_STARTS;
                write!(f, "waiting for other containers to start ({limit} at a time)")
            }
            Self::Dependents(keys) => f.write_str(&after_dependents("replaced", keys)),
            Self::UpdateWindow(WindowWait::OpensAt(at_ms)) => {
                write!(f, "waiting for the update window, which opens at {}", rfc3339::utc(*at_ms))
            }
            Self::UpdateWindow(WindowWait::OtherWorkload(key)) => {
                write!(f, "waiting for the update of {key}, which waits for its window")
            }
            Self::UpdateWindow(WindowWait::Release(Some(key))) => {
                write!(f, "waiting until {key}, which is part of the release, can be updated")
            }
            Self::UpdateWindow(WindowWait::Release(None)) => {
                f.write_str("waiting until all workloads of the release can be updated")
            }
            Self::ReleaseRollback => {
                f.write_str("waiting for the workloads of the failed release to stop")
            }
            Self::ReleaseFailed(error) => write!(f, "not started: {}", error.redacted()),
            Self::UpdateWindow(WindowWait::ClockNotSet) => write!(
                f,
                "the update window counts as closed until the clock is set by NTP or a hardware \
                 clock; if it is set in another way, create {} after each boot",
                limits::CLOCK_SET_FILE
            ),
        }
    }
}

/// Why the window of an update is closed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WindowWait {
    /// The window opens at this time, in Unix milliseconds.
    OpensAt(u64),
    /// The device does not know the time.
    ClockNotSet,
    /// The window is that of this workload, whose update must come first.
    OtherWorkload(Box<WorkloadKey>),
    /// The update is part of a release, and this member of it is not ready to be updated.
    Release(Option<Box<WorkloadKey>>),
}

/// The work on a snapshot that a workload waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotWait {
    /// The data is being measured, before the old container is stopped.
    Checking,
    /// The data is being copied.
    Copying,
    /// The snapshot is being deleted, because the new version never started.
    Discarding,
    /// The snapshot is being restored.
    Restoring,
    /// The restore failed with this error, and is retried.
    RestoreFailed(String),
}

impl fmt::Display for SnapshotWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checking => f.write_str("checking the disk space for a snapshot"),
            Self::Copying => f.write_str("taking a snapshot of the data before the update"),
            Self::Discarding => f.write_str("removing a snapshot that is not needed"),
            Self::Restoring => f.write_str("restoring the data from before the update"),
            Self::RestoreFailed(error) => {
                write!(f, "failed to restore the data from before the update: {error}; retrying")
            }
        }
    }
}

/// The dependents that block a workload's update, stop or removal. Only some are named, so that the
/// cost of publishing a status does not grow with their number.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BlockingDependents {
    /// The named dependents. Those whose desired state is running are the last to be left out.
    pub listed: Vec<WorkloadKey>,
    /// The number of dependents that are not named.
    pub unlisted: usize,
    /// The number of dependents that are not named and whose desired state is running.
    pub unlisted_staying: usize,
}

impl BlockingDependents {
    /// Returns true if no dependent blocks the workload.
    pub fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }
}

/// The reason why a workload with `resources.gpus` is waiting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GpuWait {
    /// Enough GPUs that no other workload has reserved. The device has fewer than it had.
    Free,
    /// Another workload's release of a GPU.
    Release {
        /// The GPU's CDI name.
        gpu: String,
        /// The workload that still has the GPU.
        holder: Box<WorkloadKey>,
    },
}

/// A host port that a workload is waiting for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PortWait {
    /// The host's side of the port, such as `80/tcp`.
    pub port: String,
    /// The workload whose container still has the port.
    pub holder: WorkloadKey,
}

fn waiting_for_dependencies(unmet: &[UnmetDependency]) -> String {
    let phrases = unmet.iter().map(|unmet| match unmet.is_being_replaced {
        true => format!("for the update of {}", unmet.key),
        false => format!("for {} to {}", unmet.key, unmet.condition.verb_phrase()),
    });
    format!("waiting {}", phrases.collect::<Vec<_>>().join(", "))
}

pub(super) fn after_dependents(participle: &str, dependents: &BlockingDependents) -> String {
    format!(
        "will be {participle} after {} on it",
        list_dependents(&dependents.listed, dependents.unlisted)
    )
}

/// Formats a list of dependent workloads for a status message, such as `shop/a, shop/b, which
/// depend`. `unlisted` is the number of further dependents.
pub(crate) fn list_dependents(dependents: &[impl fmt::Display], unlisted: usize) -> String {
    let named = &dependents[..dependents.len().min(MAX_DEPENDENTS_LISTED)];
    let names = join_limited(named, named.len());
    match dependents.len() - named.len() + unlisted {
        0 if named.len() == 1 => format!("{names}, which depends"),
        0 => format!("{names}, which depend"),
        more => format!("{names} and {more} more, which depend"),
    }
}
