//! Tracks the progress of an engine migration, a deliberate switch to another container engine, and
//! handles the user's confirmations. The switch itself happens outside the reconciler and restarts
//! the agent.

use std::collections::BTreeSet;
use std::mem;

use super::EngineMonitor;
use crate::domain::ids::{EngineKind, format_names};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{MigrationProgress, Write};
use crate::domain::record::{EngineMigration, ManagedImages};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;

/// The reconciler's view of the progress of an engine migration.
#[derive(Debug, Default)]
pub(super) struct MigrationState {
    pub(super) persisted: EngineMigration,
    /// Set while the migration waits for the user's confirmation: the target engine, and the named
    /// volumes that would be left behind.
    pending_confirmation: Option<(EngineKind, BTreeSet<String>)>,
    /// The named volumes that the user has agreed to leave on the old container engine in a
    /// migration.
    pub(super) confirmed_volumes: BTreeSet<String>,
}

impl MigrationState {
    /// Restores the progress of an engine migration from the data in the store.
    pub(super) fn new(persisted: EngineMigration) -> Self {
        Self { persisted, ..Self::default() }
    }
}

impl EngineMonitor {
    /// Returns true if an engine migration is waiting for the user's confirmation.
    pub fn awaits_migration_confirmation(&self) -> bool {
        self.migration.pending_confirmation.is_some()
    }

    pub fn on_migration_progress(&mut self, cx: &mut Cx, progress: MigrationProgress) {
        match progress {
            MigrationProgress::Waiting(text) => {
                self.migration.pending_confirmation = None;
                cx.warn_condition(ConditionType::EngineMigrationPending, text);
            }
            MigrationProgress::AwaitingConfirmation(text, to, volumes) => {
                self.migration.pending_confirmation = Some((to, volumes));
                cx.warn_condition(ConditionType::EngineMigrationPending, text);
            }
            MigrationProgress::ImagePulled(id) => {
                if self.migration.persisted.pulled_images.add(id.as_str()) {
                    self.persist_migration(cx);
                }
            }
            MigrationProgress::CleanupDone(from) => {
                self.migration.persisted.old_engines.remove(&from);
                self.persist_migration(cx);
                if self.migration.persisted.old_engines.is_empty() {
                    cx.out.conditions.clear(ConditionType::OldEngineCleanupPending);
                }
            }
            // The user may have run `bargee confirm` in the meantime to skip removing the old
            // engine's containers.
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
                cx.warn_condition(ConditionType::OldEngineCleanupPending, text);
            }
        }
    }

    /// Records the user's confirmation that the listed named volumes may stay on the old engine.
    /// Returns `None` if the migration is not waiting for confirmation.
    pub fn confirm_migration(&mut self) -> Option<String> {
        let (to, volumes) = self.migration.pending_confirmation.take()?;
        self.migration.confirmed_volumes = volumes;
        let to = to.as_str();
        Some(format!("migrating to {to}; named volumes will start empty there"))
    }

    /// Returns the engine migration state to commit in order to skip removing the containers left
    /// on previous engines, and a message for the user.
    pub fn plan_cleanup_skip(&self) -> (EngineMigration, String) {
        let mut after = self.migration.persisted.clone();
        let engines = mem::take(&mut after.old_engines).into_keys().map(EngineKind::as_str);
        let engines = engines.collect::<Vec<_>>().join(" and ");
        (after, format!("skipped the cleanup of the containers left on {engines}"))
    }

    /// Forgets the containers left on previously used container engines, once the user's
    /// confirmation to skip their removal has been committed.
    pub fn on_cleanup_skipped(&mut self, cx: &mut Cx) {
        self.migration.persisted.old_engines.clear();
        cx.out.conditions.clear(ConditionType::OldEngineCleanupPending);
        // Store the engine migration's state again. A progress report may have arrived while the
        // user's confirmation was being committed, and stored an outdated list of previous engines.
        self.persist_migration(cx);
    }

    /// Takes the list of images that bargee pulled onto the migration's target engine, which is now
    /// the active engine.
    pub(super) fn take_migrated_images(&mut self, cx: &mut Cx) -> ManagedImages {
        let images = mem::take(&mut self.migration.persisted.pulled_images);
        if images != ManagedImages::default() {
            self.persist_migration(cx);
        }
        images
    }

    fn persist_migration(&self, cx: &mut Cx) {
        let write = Write::SetEngineMigration(self.migration.persisted.clone());
        cx.commit(CommitKind::Bookkeeping, vec![write]);
    }
}
