//! Identifies the Compose service that a workload was converted from.

use std::collections::BTreeMap;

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
