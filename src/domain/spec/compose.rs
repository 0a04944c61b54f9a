//! Identifies the Compose service that a workload was converted from.

use std::collections::BTreeMap;

use super::hash::needs_new_container;
use super::workload::{PullPolicy, WorkloadManifest};
use crate::domain::ids::DnsLabel;

/// The `spec.compose` section of a manifest, which the Compose converter writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComposeService {
    /// The project's name as Docker Compose spells it. Several names map to one application.
    pub project: String,
    /// The workload's name at the other scale: `db-1` for `db`, and `db` for `db-1`. Only a
    /// service's first replica has one, and only if no other service has that name.
    pub alternate_name: Option<DnsLabel>,
    /// The paths at which `spec.volumes` mounts an anonymous volume, each with the name and the
    /// alternate name of the workload that owns the volume. With `volumes_from`, that is another
    /// workload.
    pub anonymous_volumes: BTreeMap<String, Vec<DnsLabel>>,
}

impl WorkloadManifest {
    /// Checks that this workload may take over the data of `old`, the same replica at another
    /// scale. A new workload takes no snapshot and cannot be rolled back, so with `update.snapshot`
    /// it must run the same version. `has_new_image` is true if its tag may name another image.
    ///
    /// # Errors
    /// Returns the message with which to reject the deploy.
    pub fn check_takeover(&self, old: &Self, has_new_image: bool) -> Result<(), String> {
        let Some(compose) = &self.spec.compose else { return Ok(()) };
        if self.spec.update.snapshot.is_empty() {
            return Ok(());
        }
        // Scaling itself changes the host ports, the aliases and the names of anonymous volumes.
        let (mut before, mut after) =
            (old.clone(), self.with_secret_digests_from(old).into_owned());
        after.spec.ports.clone_from(&old.spec.ports);
        after.spec.network.clone_from(&old.spec.network);
        for spec in [&mut before.spec, &mut after.spec] {
            spec.mounts.retain(|mount| !compose.anonymous_volumes.contains_key(&mount.target));
        }
        let advice = if has_new_image || needs_new_container(&before, &after) {
            "scale the service first, with the version that is running, and then update it"
        } else if self.spec.pull == PullPolicy::Always && !self.spec.image.contains('@') {
            "scale the service first, with the pull policy `missing`, and then update it"
        } else {
            return Ok(());
        };
        Err(format!(
            "{} replaces {} and may change its container, but update.snapshot cannot protect the \
             data while a service is scaled; {advice}",
            self.key, old.key
        ))
    }
}
