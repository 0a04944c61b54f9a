//! Handles workloads whose containers are on a lost engine: the engine that responds now has a
//! different ID or data root. The containers are not recreated until the lost engine has had time
//! to return, or the user confirms that it will not.

use super::{Slot, Workload};
use crate::domain::ids::StoreId;
use crate::domain::record::{BootScopedInstant, Desired};
use crate::domain::runtime::Observation;
use crate::domain::runtime::anonymous_volume::compose_candidates;
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::inventory::{EngineObject, volume_prefix};
use crate::domain::spec::{MountSource, Network, VolumeNaming};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::limits;

impl Workload {
    /// Returns true if the workload's containers are on an engine that was replaced, and the
    /// workload is waiting for that engine to return.
    pub fn is_engine_lost(&self) -> bool {
        // A workload that is being deleted does not wait for a replaced engine to return.
        self.record.engine_lost_since.is_some() && self.record.desired != Desired::Deleted
    }

    /// Returns when the workload stops waiting for the replaced engine that has its containers to
    /// return. Returns `None` if it has volumes on that engine, because then only the user
    /// can end the wait.
    pub fn engine_lost_deadline(&self) -> Option<BootInstant> {
        let since = self.record.engine_lost_since.as_ref()?;
        let may_recreate = self.volumes().next().is_none();
        may_recreate.then_some(since.instant + Millis(limits::ENGINE_REPLACED_MS))
    }

    /// Returns the names of the workload's named volumes, and the paths of its anonymous volumes.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        let mounts = self.record.manifest.spec.mounts.iter();
        let named = mounts.filter_map(|mount| match &mount.source {
            MountSource::Volume(name) => Some(name.as_str()),
            MountSource::Host { .. } => None,
        });
        named.chain(self.record.anonymous_volumes.iter().map(String::as_str))
    }

    /// Returns the objects that the current container has left in the engine's data root, and that
    /// would still be there after `docker rm`. Leaves out volumes that could also appear in an
    /// empty root: external ones, and those of a volume plugin.
    pub fn objects_in_data_root(&self, store: &StoreId) -> Vec<EngineObject> {
        let Some(manifest) = self.manifest_of(Slot::Current) else { return Vec::new() };
        let (spec, application) = (&manifest.spec, &self.key().application);
        let own = spec.mounts.iter().filter(|mount| {
            let is_local = mount.options.driver.as_deref().is_none_or(|driver| driver == "local");
            is_local && mount.options.naming != VolumeNaming::External
        });
        let names = |path: &str, own_name: String| {
            let candidates = compose_candidates(manifest, path);
            if candidates.is_empty() { vec![own_name] } else { candidates }
        };
        let (prefix, owner) = (volume_prefix(application), self.volume_owner());
        let named = own.filter_map(|mount| Some(names(&mount.target, mount.volume_name(&prefix)?)));
        let paths = self.record.anonymous_volumes.iter();
        let anonymous = paths.map(|path| names(path, owner.volume_name(path)));
        let uses_own_network = spec.network == Network::Bridge
            || spec.network.attachments().any(|(key, it)| it.is_application_network(key));
        let network = uses_own_network.then(|| app_network_name(store, application));
        let image = self.record.current.as_ref().and_then(|current| current.known_image_id());
        named
            .chain(anonymous)
            .map(EngineObject::Volume)
            .chain(network.map(EngineObject::Network))
            .chain(image.map(|id| EngineObject::Image(id.to_owned())))
            .collect()
    }

    /// Records that a different container engine is responding, and discards everything that was
    /// observed about the workload on the previous one.
    pub fn mark_engine_lost(&mut self, context: Context) {
        let since = BootScopedInstant::after(Millis(0), context);
        self.record.edit().engine_lost_since = Some(since);
        for slot in Slot::ALL {
            self.set_observation(slot, Observation::Unknown);
        }
        self.observed.untracked.clear();
        self.stop.deadline = None;
        self.cleanup.retired_deadline = None;
        self.stop.previous_deadline = None;
        self.operation.retry_at = None;
        self.blocked_on = None;
        self.observed.start_expected = None;
    }

    /// Ends the workload's wait for a replaced engine to return. A container that exited in the
    /// meantime counts as interrupted along with its engine, not as crashed.
    pub fn clear_engine_lost(&mut self) {
        self.record.edit().engine_lost_since = None;
        self.observed.missed_events = true;
        self.pull.pulled_generation = 0;
        self.operation.retry_at = None;
    }
}
