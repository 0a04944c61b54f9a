//! Lists the live Docker or Podman containers that bargee does not manage, with their mounts.

use super::transport::ApiRequest;
use super::wire::{ListedContainer, MountPoint};
use super::{Docker, convert};
use crate::domain::runtime::other_writers::{
    COMPOSE_PROJECT_LABEL, UnmanagedContainer, WritableMount,
};
use crate::domain::runtime::{EngineResult, OwnerLabels};

impl Docker {
    /// Lists the running and paused containers that have no bargee labels.
    pub(in crate::engine) fn unmanaged_containers(&self) -> EngineResult<Vec<UnmanagedContainer>> {
        // Podman's Docker-compatible list inspects every container, so it is slow, and one damaged
        // container makes it fail. Without `all`, Podman leaves out paused containers.
        let target =
            if self.is_podman() { "/libpod/containers/json?all=1" } else { "/containers/json" };
        let request = ApiRequest::get("list containers", "", target);
        let listed: Option<Vec<ListedContainer>> = self.transport.get_json(&request)?;
        let mut found = Vec::new();
        for ListedContainer { id, names, state, labels, mut mounts, .. } in
            listed.unwrap_or_default()
        {
            let is_managed = OwnerLabels::read(|key| labels.get(key).map(String::as_str)).is_some();
            if is_managed || !convert::parse_state(&state).is_live() {
                continue;
            }
            if self.is_podman() {
                let Some(container) = self.transport.inspect(&id)? else { continue };
                mounts = container.mounts;
            }
            found.push(UnmanagedContainer {
                name: names.first().unwrap_or(&id).trim_start_matches('/').to_owned(),
                compose_project: labels.get(COMPOSE_PROJECT_LABEL).cloned(),
                mounts: mounts.into_iter().filter_map(writable).collect(),
            });
        }
        Ok(found)
    }
}

fn writable(mount: MountPoint) -> Option<WritableMount> {
    let MountPoint { name, source, destination: target, is_writable } = mount;
    let volume = Some(name).filter(|name| !name.is_empty());
    is_writable.then_some(WritableMount { volume, source, target })
}
