//! Deletes the volumes that belong to a workload that is being removed.

use std::fs;

use crate::domain::runtime::EngineResult;
use crate::domain::runtime::anonymous_volume::{VolumeCleanup, VolumeOwner};
use crate::domain::runtime::inventory::users_of_volume;
use crate::engine::Engine;
use crate::os::path_guard;

/// Deletes each volume of `owner` that `cleanup` selects and that no container uses.
pub fn run(engine: &Engine, owner: &VolumeOwner, cleanup: VolumeCleanup) -> EngineResult<()> {
    for volume in owner.select(&engine.volumes()?) {
        let name = &volume.name;
        if cleanup == VolumeCleanup::Empty && !is_known_empty(&volume.path) {
            log::info!("keeping volume {name}; run `bargee volume rm {name}` to delete its data");
        } else if let Some(user) = users_of_volume(name, &engine.resource_users()?).first() {
            log::warn!("keeping volume {name}, because it is in use by {user}");
        } else {
            engine.remove_volume(name)?;
            log::info!("removed volume {name}");
        }
    }
    Ok(())
}

/// Returns true only if the directory can be read and has no entries. An agent that does not run as
/// root usually cannot read the engine's volumes.
fn is_known_empty(path: &str) -> bool {
    path_guard::run(path, |path| Ok(fs::read_dir(path)?.next().is_none())).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_volume_does_not_count_as_empty() {
        let volume = tempfile::tempdir().unwrap();
        let path = volume.path().to_str().unwrap();
        assert!(is_known_empty(path));
        assert!(!is_known_empty(&format!("{path}/missing")));
        fs::File::create(volume.path().join(".db")).unwrap();
        assert!(!is_known_empty(path));
    }
}
