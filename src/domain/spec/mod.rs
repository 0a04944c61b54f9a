//! Desired state: what a manifest says about a workload or a registry, after validation.

pub mod ambiguity;
mod catalog;
mod compose;
mod cron;
mod dependency;
mod digest;
pub mod engine_support;
pub mod hash;
pub mod health_check;
mod hooks;
pub mod image_ref;
mod image_settings;
mod mount;
pub mod network;
pub mod policy;
mod registry;
mod secret;
pub mod secret_digest;
pub mod security;
pub mod trust;
mod update;
mod window;
pub mod workload;

pub use catalog::{CatalogItem, CatalogMount, CatalogMounts, ItemKey, ItemKind, ItemSpec};
pub use compose::ComposeService;
pub use cron::Cron;
pub use dependency::{Condition, Dependency, OnUpdate, UnmetDependency};
pub use digest::Digest;
pub use engine_support::{FieldSupport, Support};
pub use health_check::{Check, HealthCheck, OnUnhealthy, Test};
pub use hooks::{Hook, HookPhase, Hooks};
pub use image_settings::{DeltaLookup, DownloadMode, DownloadSettings};
pub use mount::{ConfigContent, InlineConfig, MountOptions, Propagation, Relabel, VolumeNaming};
pub use network::{Attachment, HostAddress, Network, NetworkOptions, StaticAddresses};
pub use registry::{CaCertificate, Login, Password, Registries, Registry, RegistryKind, Secret};
pub(crate) use registry::{PEM_CERTIFICATE_HEADER, registry_for};
pub use secret::{
    HeldVersion, LocalSecret, LocalSecrets, NewSecret, SecretDocument, SecretKey, SecretRef,
    SecretValue, is_secret_version,
};
pub use security::{
    Device, DeviceCgroupRule, Ipc, SeccompProfile, SecurityContext, SecurityOpt, Tmpfs, Ulimit,
    UserNamespace,
};
pub use update::{OnUpdateFailure, UpdateSpec, UpdateStrategy};
pub use window::UpdateWindow;
pub use workload::{
    CrashLoopPolicy, EnvFile, Image, LogSpec, Mount, MountSource, Port, Protocol, PullPolicy,
    Rerun, Reservations, Resources, RestartPolicy, RestartSpec, Spec, StopSpec, StringMap,
    ValidationError, WorkloadManifest, string_map,
};
