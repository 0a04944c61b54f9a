//! Finds out how Docker or Podman maps the user and group IDs of its containers.

use super::transport::ApiRequest;
use super::{Docker, wire};
use crate::os::user_namespace::{IdMapping, Owner};

impl Docker {
    pub(crate) fn id_mapping(&self) -> IdMapping {
        let request = ApiRequest::get("get engine information", "", "/info");
        let is_known = self.id_mapping.lock().is_some();
        if !is_known && let Ok(info) = self.transport.get_json::<wire::Info>(&request) {
            self.update_id_mapping(&info);
        }
        self.id_mapping.lock().clone().unwrap_or_default()
    }

    /// Remembers the mapping that `info` describes. If the engine is rootless and its process
    /// cannot be found, the mapping stays as it was.
    pub(super) fn update_id_mapping(&self, info: &wire::Info) {
        let has_option = |name: &str| info.security_options.iter().any(|option| option == name);
        let mapping = if has_option("name=rootless") {
            let Some(pid) = self.transport.server_pid() else { return };
            match IdMapping::of_rootless_engine(pid) {
                Ok(mapping) => mapping,
                Err(error) => {
                    log::warn!("failed to open the rootless engine's user namespace: {error}");
                    return;
                }
            }
        } else {
            let root = remapped_root(&info.docker_root_dir).filter(|_| has_option("name=userns"));
            root.map_or(IdMapping::Identity, IdMapping::Remapped)
        };
        *self.id_mapping.lock() = Some(mapping);
    }
}

/// With `userns-remap`, Docker's data directory is named `UID.GID` after the containers' root.
fn remapped_root(data_root: &str) -> Option<Owner> {
    let (uid, gid) = data_root.rsplit('/').next()?.split_once('.')?;
    uid.parse().ok().zip(gid.parse().ok())
}
