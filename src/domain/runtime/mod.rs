//! Observed state: what a container engine reports about containers, images and its own errors.

pub mod anonymous_volume;
mod capabilities;
pub mod container;
pub mod data_source;
pub mod detect;
pub mod error;
pub mod health;
pub mod inventory;
pub mod other_writers;
mod probe;
mod published_port;
pub mod redact;
mod stale_mount;
mod streams;

pub use capabilities::{Capabilities, EngineInfo};
pub use container::{ContainerDetails, ContainerState, ContainerSummary, Observation, OwnerLabels};
pub use detect::{Candidate, Detection, DetectionContext, Ownership};
pub use error::{EngineError, EngineErrorKind, EngineResult, PullErrorReason};
pub use health::{Health, HealthResult};
pub use inventory::{ImageGcThresholds, ResourceUser, StoredImage, StoredVolume, UserName};
pub use probe::{Probe, ProbeOutcome, ProbeResult, ProbeTarget};
pub use published_port::PublishedPort;
pub use redact::Environment;
pub use stale_mount::{MountCheck, StaleMount};
pub use streams::{Attach, ExecCommand, Input, LogItem, Output, Size};
