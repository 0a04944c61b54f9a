//! Rejects manifest fields that Docker or Podman would silently ignore, because the engine is too
//! old or lacks a cgroup controller.

use super::version::ApiVersion;
use super::wire::Info;
use super::{Docker, Flavor};
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::InvalidSpec;
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::{Resources, Spec};

/// A manifest field that needs a minimum version of one engine.
struct Feature {
    field: &'static str,
    flavor: Flavor,
    /// The first version of Docker's API, or the first Podman release, that supports the field.
    since: ApiVersion,
    /// The first engine release that supports the field, for error messages.
    release: &'static str,
    is_used: fn(&Spec) -> bool,
}

const FEATURES: &[Feature] = &[
    Feature {
        field: "healthCheck.startInterval",
        flavor: Flavor::Docker,
        since: ApiVersion::new(1, 44),
        release: "Docker 25",
        is_used: |spec| spec.check().is_some_and(|check| check.start_interval.is_some()),
    },
    Feature {
        field: "cdiDevices or resources.gpus",
        flavor: Flavor::Docker,
        since: ApiVersion::new(1, 44),
        release: "Docker 25",
        is_used: |spec| !spec.security_context.cdi_devices.is_empty(),
    },
    Feature {
        field: "cdiDevices or resources.gpus",
        flavor: Flavor::Podman,
        since: ApiVersion::new(5, 4),
        release: "Podman 5.4",
        is_used: |spec| !spec.security_context.cdi_devices.is_empty(),
    },
    Feature {
        field: "deviceCgroupRules",
        flavor: Flavor::Podman,
        since: ApiVersion::new(4, 4),
        release: "Podman 4.4",
        is_used: |spec| !spec.security_context.device_cgroup_rules.is_empty(),
    },
    Feature {
        field: "annotations",
        flavor: Flavor::Docker,
        since: ApiVersion::new(1, 43),
        release: "Docker 24",
        is_used: |spec| !spec.security_context.annotations.is_empty(),
    },
    Feature {
        field: "annotations",
        flavor: Flavor::Podman,
        since: ApiVersion::new(5, 1),
        release: "Podman 5.1",
        is_used: |spec| !spec.security_context.annotations.is_empty(),
    },
    Feature {
        field: "a volume's subpath",
        flavor: Flavor::Docker,
        since: ApiVersion::new(1, 45),
        release: "Docker 26",
        is_used: |spec| spec.mounts.iter().any(|mount| mount.options.subpath.is_some()),
    },
    Feature {
        field: "a volume's subpath",
        flavor: Flavor::Podman,
        since: ApiVersion::new(5, 4),
        release: "Podman 5.4",
        is_used: |spec| spec.mounts.iter().any(|mount| mount.options.subpath.is_some()),
    },
];

/// A resource limit that needs a cgroup controller.
#[derive(Debug)]
pub(super) struct Limit {
    field: &'static str,
    is_supported: fn(&Info) -> Option<bool>,
    is_used: fn(&Resources) -> bool,
}

const LIMITS: &[Limit] = &[
    Limit {
        field: "resources.memory or resources.memoryReservation",
        is_supported: |info| info.memory_limit,
        is_used: |it| it.memory_bytes.or(it.memory_reservation_bytes).is_some(),
    },
    Limit {
        field: "resources.cpus",
        is_supported: |info| info.cpu_cfs_quota,
        is_used: |it| it.cpus_milli.is_some(),
    },
    Limit {
        field: "resources.cpuShares",
        is_supported: |info| info.cpu_shares,
        is_used: |it| it.cpu_shares.is_some(),
    },
    Limit {
        field: "resources.cpuset or any workload's resources.cpuBind",
        is_supported: |info| info.cpuset,
        is_used: |it| it.cpuset.is_some(),
    },
    Limit {
        field: "resources.pids",
        is_supported: |info| info.pids_limit,
        is_used: |it| it.pids.is_some(),
    },
];

impl Docker {
    /// Remembers the limits that Docker would drop. Podman's `info` is wrong with cgroup v2, where
    /// Podman fails to start such a container anyway.
    pub(super) fn update_unsupported_limits(&self, info: &Info) {
        if !self.is_podman() {
            let limits = LIMITS.iter().filter(|limit| (limit.is_supported)(info) == Some(false));
            *self.unsupported_limits.lock() = limits.collect();
        }
    }

    /// Checks that the engine can enforce `resources`. `call` and `container` are for the error.
    ///
    /// # Errors
    /// `InvalidSpec` if the engine has reported that it lacks a cgroup controller.
    pub(super) fn check_limits(
        &self,
        resources: &Resources,
        call: &'static str,
        container: &str,
    ) -> EngineResult<()> {
        let unsupported = self.unsupported_limits.lock();
        let Some(Limit { field, .. }) = unsupported.iter().find(|it| (it.is_used)(resources))
        else {
            return Ok(());
        };
        let message = format!(
            "{field} needs a cgroup controller that Docker lacks; run `bargee doctor`, or remove \
             the limit"
        );
        Err(EngineError::new(InvalidSpec, call, container, message))
    }

    /// Checks that the engine version supports every manifest field of the container `new`. Returns
    /// the minimum Docker API version for the create request, if the manifest requires one.
    ///
    /// # Errors
    /// `InvalidSpec` if the engine is too old.
    pub(super) fn check_features(&self, new: &NewContainer) -> EngineResult<Option<ApiVersion>> {
        let used = FEATURES.iter().filter(|feature| {
            feature.flavor == self.transport.flavor && (feature.is_used)(&new.manifest.spec)
        });
        let Some(Feature { field, since, release, .. }) = used.max_by_key(|feature| feature.since)
        else {
            return Ok(None);
        };
        if self.transport.server_version()? < *since {
            let message =
                format!("{field} requires {release} or later; upgrade the engine or remove it");
            return Err(EngineError::new(
                InvalidSpec,
                "create container",
                new.name.as_str(),
                message,
            ));
        }
        Ok((!self.is_podman()).then_some(*since))
    }
}
