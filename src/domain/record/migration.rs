//! The persisted state of a migration to another container engine.

use std::collections::BTreeMap;

use crate::domain::ids::EngineKind;
use crate::domain::record::managed_images::ManagedImages;

/// The persisted state of a migration from one container engine to another.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EngineMigration {
    /// Engines that are no longer used, each with the names of containers that may still need to be
    /// removed from it.
    pub old_engines: BTreeMap<EngineKind, Vec<String>>,
    /// Images that the agent has pulled on the engine it is migrating to.
    pub pulled_images: ManagedImages,
}

impl EngineMigration {
    /// Returns the engine to use now and the engine to migrate to, if any. `configured` is the
    /// engine named in the config, and `known` is the engine that has the containers.
    pub fn select_engines(
        &mut self,
        configured: Option<EngineKind>,
        known: Option<EngineKind>,
        has_workloads: bool,
    ) -> (Option<EngineKind>, Option<EngineKind>) {
        let is_migration =
            has_workloads && known.is_some() && configured.is_some() && configured != known;
        let (active, to) =
            if is_migration { (known, configured) } else { (configured.or(known), None) };
        // Cancel any pending cleanup of leftover containers on the engine that is now active, so
        // that containers created there from now on are not mistaken for leftovers of a migration.
        self.old_engines.retain(|left, _| Some(*left) != active);
        (active, to)
    }
}
