//! Rejects manifest fields that the installed version of Docker or Podman would silently ignore.

use super::version::ApiVersion;
use super::{Docker, Flavor};
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::InvalidSpec;
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::Spec;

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

impl Docker {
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
