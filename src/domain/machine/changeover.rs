//! What the agent tells of a change of the engine on purpose, and what is answered to it. The
//! change itself ends the machine: its steps are decided in `domain/changeover.rs`.

use std::collections::BTreeSet;

use super::Reconciler;
use super::asks::PendingChange;
use super::commits::CommitKind;
use crate::domain::changeover::EngineMigration;
use crate::domain::directory::format_names;
use crate::domain::effect::Write;
use crate::domain::event::MigrationProgress;
use crate::domain::gather::Gather;
use crate::domain::names::EngineKind;
use crate::domain::pulled::ManagedImages;

/// The engine is to be changed.
pub(super) const MIGRATION_PENDING_CONDITION: &str = "engineChange";
/// Containers were left on an engine.
pub(super) const OLD_ENGINE_CLEANUP_CONDITION: &str = "engineLeft";

/// How far the change is.
#[derive(Debug, Default)]
pub(super) struct MigrationState {
    persisted: EngineMigration,
    /// It waits for somebody's word to go on to this engine without these named volumes.
    pending_confirmation: Option<(EngineKind, BTreeSet<String>)>,
    /// Those for which that was given.
    confirmed_volumes: BTreeSet<String>,
}

impl MigrationState {
    /// With what the store has of it.
    pub(super) fn new(persisted: EngineMigration) -> Self {
        Self { persisted, ..Self::default() }
    }

    /// It waits for somebody's word.
    pub(super) fn awaits_confirmation(&self) -> bool {
        self.pending_confirmation.is_some()
    }

    /// For whoever prepares the change: named volumes that may stay behind.
    pub(super) fn confirmed_volumes(&self) -> BTreeSet<String> {
        self.confirmed_volumes.clone()
    }

    /// For whoever clears them: engines that were left, and are not forgotten.
    pub(super) fn previous_engines(&self) -> BTreeSet<EngineKind> {
        self.persisted.old_engines.keys().copied().gather()
    }
}

impl Reconciler {
    pub(super) fn on_migration_progress(&mut self, progress: MigrationProgress) {
        match progress {
            MigrationProgress::Waiting(text) => {
                self.migration.pending_confirmation = None;
                self.set_condition(MIGRATION_PENDING_CONDITION, text);
            }
            MigrationProgress::AwaitingConfirmation(text, to, volumes) => {
                self.migration.pending_confirmation = Some((to, volumes));
                self.set_condition(MIGRATION_PENDING_CONDITION, text);
            }
            MigrationProgress::ImagePulled(id) => {
                if self.migration.persisted.pulled_images.add(&id) {
                    self.persist_migration();
                }
            }
            MigrationProgress::CleanupDone(from) => {
                self.migration.persisted.old_engines.remove(&from);
                self.persist_migration();
                if self.migration.persisted.old_engines.is_empty() {
                    self.conditions.remove(OLD_ENGINE_CLEANUP_CONDITION);
                }
            }
            // Somebody may have said that it does not count.
            MigrationProgress::CleanupFailed(_)
                if self.migration.persisted.old_engines.is_empty() => {}
            MigrationProgress::CleanupFailed(reason) => {
                let engines = self.migration.persisted.old_engines.iter();
                let engines = engines.map(|(from, containers)| {
                    format!("{} ({})", from.as_str(), format_names(containers))
                });
                let engines: Vec<String> = engines.collect();
                let text = format!(
                    "containers remain on a previous engine and will be removed when it is \
                     reachable; run `bargee confirm` to skip the cleanup: {}; {reason}",
                    engines.join("; ")
                );
                self.set_condition(OLD_ENGINE_CLEANUP_CONDITION, text);
            }
        }
    }

    /// The named volumes that were told may stay behind; `None`: nobody asked.
    pub(super) fn confirm_migration(&mut self) -> Option<(String, Vec<PendingChange>)> {
        let (to, volumes) = self.migration.pending_confirmation.take()?;
        self.migration.confirmed_volumes = volumes;
        let to = to.as_str();
        let text = format!("migrating to {to}; named volumes will start empty there");
        Some((text, Vec::new()))
    }

    /// What was left on engines does not count, and stays there; `None`: nothing was.
    pub(super) fn skip_old_engine_cleanup(&mut self) -> Option<(String, Vec<PendingChange>)> {
        self.conditions.remove(OLD_ENGINE_CLEANUP_CONDITION)?;
        let engines = std::mem::take(&mut self.migration.persisted.old_engines).into_keys();
        let engines: Vec<&str> = engines.map(EngineKind::as_str).collect();
        self.persist_migration();
        Some((
            format!("skipped the cleanup of the containers left on {}", engines.join(" and ")),
            Vec::new(),
        ))
    }

    /// Images that bargee pulled onto another engine than before, which is the present one now.
    pub(super) fn take_migrated_images(&mut self) -> ManagedImages {
        let images = std::mem::take(&mut self.migration.persisted.pulled_images);
        if images != ManagedImages::default() {
            self.persist_migration();
        }
        images
    }

    fn persist_migration(&mut self) {
        let write = Write::SetEngineMigration(self.migration.persisted.clone());
        self.persist(CommitKind::Bookkeeping, false, vec![write]);
    }
}
