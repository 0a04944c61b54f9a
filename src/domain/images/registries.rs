//! Stores the configured image registries and the result of the latest pull from each.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use super::ImageManager;
use crate::domain::protocol::Effect;
use crate::domain::runtime::EngineErrorKind;
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::{Image, Registries, Registry, registry_for};
use crate::domain::state::Cx;
use crate::domain::status::{LastPull, RegistryStatus};
use crate::domain::time::Now;

impl ImageManager {
    pub fn registries(&self) -> &Registries {
        &self.registries
    }

    /// Returns the status of each configured registry, for the node status.
    pub fn registry_statuses(&self) -> Vec<RegistryStatus> {
        let to_status = |registry: &Registry| RegistryStatus {
            name: registry.name.clone(),
            kind: registry.kind,
            host: registry.host.clone(),
            source: registry.source,
            secret: registry.secret_ref().map(|(key, _)| key.clone()),
            last: self.last_pull.get(&registry.name).copied(),
        };
        self.registries.values().map(to_status).collect()
    }

    /// Activates a committed set of registries. Workloads that are backing off after a failure
    /// retry immediately if their registry changed, because wrong credentials may have been the
    /// cause.
    pub fn set_registries(&mut self, cx: &mut Cx, configured: Arc<Registries>) {
        let before = mem::replace(&mut self.registries, configured.clone());
        let differs = |a: &Registries, b: &Registries| -> BTreeSet<String> {
            let new = a.iter().filter(|(name, registry)| b.get(*name) != Some(*registry));
            new.map(|(_, registry)| registry.host.clone()).collect()
        };
        let mut changed = differs(&before, &configured);
        changed.extend(differs(&configured, &before));
        self.last_pull.retain(|name, _| before.get(name) == configured.get(name));
        cx.out.emit(Effect::UseRegistries(configured));
        let is_affected = |image: &str| changed.contains(host_of(image));
        cx.workloads.retry_failed_starts(|workload| is_affected(&workload.image_to_pull().name));
        cx.workloads.mark_if(|workload| {
            is_affected(&workload.record().manifest.spec.image)
                && workload.retry_update_now(cx.env.context())
        });
    }

    /// Records the result of a pull for the registry of `image`, if that registry is configured.
    pub(super) fn record_result(
        &mut self,
        now: Now,
        image: &Image,
        result: Result<(), EngineErrorKind>,
    ) {
        let Ok(Some(registry)) = registry_for(&self.registries, image) else { return };
        let outcome = match result {
            Ok(()) => "ok",
            // A pull that failed because the engine was unreachable or the puller panicked says
            // nothing about the registry's health.
            Err(EngineErrorKind::Unreachable | EngineErrorKind::Panicked) => return,
            Err(kind) => kind.pull_error_reason().map_or("failed", |reason| reason.as_str()),
        };
        let existing = self.last_pull.get(&registry.name);
        if existing.is_none_or(|last| last.result != outcome) {
            let last = LastPull { result: outcome, since: now };
            self.last_pull.insert(registry.name.clone(), last);
        }
    }
}
