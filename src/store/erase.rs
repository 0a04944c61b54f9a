//! Erases secrets from the store's files after the device has left its ioFog Controller, or after
//! the control plane was deleted.
//!
//! SQLite leaves deleted data in free pages and in its write-ahead log. The database is rewritten
//! once, because overwriting data as it is deleted would add writes to every node and still miss
//! the copies that SQLite leaves when it moves rows between pages.

use std::collections::BTreeSet;

use super::{Store, database};
use crate::domain::ids::Source;

impl Store {
    /// Returns which of the ioFog Controller and the control plane have a stored workload or
    /// registry.
    pub(super) fn iofog_sources_in_use(&self) -> BTreeSet<Source> {
        let workloads = self.snapshot.entries.values().map(|entry| entry.source);
        let registries = self.snapshot.registries.values().map(|registry| registry.source);
        let is_iofog = |source: &Source| matches!(source, Source::Managed | Source::ControlPlane);
        workloads.chain(registries).filter(is_iofog).collect()
    }

    /// Rewrites the store's files without deleted data. A failure is reported but not retried.
    pub(super) fn erase_deleted_data(&mut self) {
        // `workloads.json` normally lists a deleted workload until the desired state next changes.
        self.write_snapshot(self.last_seq);
        let Some(connection) = &self.connection else { return };
        let vacuumed = connection.execute_batch("VACUUM");
        // Truncate the write-ahead log even if `VACUUM` failed, which may have filled the disk.
        if let Err(error) = vacuumed.and(database::checkpoint(connection)) {
            let file = self.files.database.display();
            self.notices.push(format!("failed to erase deleted secrets from {file}: {error}"));
        }
    }
}
