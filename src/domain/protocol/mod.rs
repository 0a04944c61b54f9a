//! The inputs and outputs of the reconciler: events go in, effects come out.

pub mod catalog;
mod commit;
mod create_request;
mod effect;
pub mod event;
mod hooks;
mod managed;
pub mod operation;
mod poll;
mod request;
pub mod response;
pub mod scan;
mod snapshot;

pub use commit::{Commit, CommitError, Write};
pub use create_request::CreateRequest;
pub use effect::{DrainOutcome, Effect, Level};
pub use event::{ContainerAction, ContainerEvent, Event, ImageGcStep, MigrationProgress, Pool};
pub use hooks::{HookOutcome, HookRun};
pub use managed::{ManagedSnapshot, ManagedWorkload};
pub(crate) use operation::StartLimits;
pub use operation::{
    AppNetwork, ContainerRef, ImageSwap, MovedTag, NewContainer, Operation, OperationKind,
    OperationResult, Signal, UpdateLeftovers,
};
pub use poll::{PollRequest, PolledImage};
pub use request::{Apply, EarlierImage, Found, HostListener, ImageChoice, Request, WorkloadAction};
pub(crate) use response::Outcome;
pub use response::{Applied, AppliedItem, AppliedRegistry, Change, Rejection, Response};
pub(crate) use scan::UniqueName;
pub use scan::{DirectoryListing, FileContents, FileState, ManifestDirPath, Scan, ScanResult};
pub use snapshot::{SnapshotRequest, SnapshotStep};

pub use crate::domain::status::ClusterConnection;
