//! Invariant: while no commit is under way, a workload record that is not marked as dirty equals
//! the stored one. Otherwise a restart of the agent would lose a change.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::ids::Uid;
use bargee::domain::record::{Desired, WorkloadRecord};

use crate::mutation::Mutation;
use crate::world::World;

/// Remembers the records that the current agent adjusted when it loaded them. Every agent repeats
/// such adjustments, so they need no write.
#[derive(Debug, Default)]
pub struct RecordChecker {
    loaded: BTreeMap<Uid, LoadedRecord>,
}

#[derive(Debug)]
struct LoadedRecord {
    stored: Arc<WorkloadRecord>,
    adjusted: WorkloadRecord,
}

impl RecordChecker {
    /// Returns the record that the agent must have in memory if the store has `stored`.
    fn expected<'a>(&'a self, stored: &'a Arc<WorkloadRecord>) -> &'a WorkloadRecord {
        match self.loaded.get(&stored.uid) {
            Some(loaded) if Arc::ptr_eq(&loaded.stored, stored) => &loaded.adjusted,
            _ => stored,
        }
    }
}

impl World {
    /// Remembers the records of an agent that has just started and has written nothing yet.
    pub fn track_loaded_records(&mut self) {
        let records = self.agent.iter().flat_map(|agent| agent.reconciler.clean_records());
        let loaded = records.map(|record| {
            let stored = self.store.durable.records[&record.uid].clone();
            (record.uid.clone(), LoadedRecord { stored, adjusted: record.clone() })
        });
        self.checkers.records.loaded = loaded.collect();
    }

    /// Compares the agent's clean records with the store.
    pub fn check_clean_records(&mut self) {
        let Some(agent) = self.agent.as_ref().filter(|agent| !agent.is_committing()) else {
            return;
        };
        if self.mutation.as_ref().is_some_and(Mutation::damages_store_for_other_checker) {
            return;
        }
        let violation = agent.reconciler.clean_records().find_map(|record| {
            // The last changes before a record is deleted are not written, even if the deletion
            // has to be repeated.
            let is_removed =
                record.desired == Desired::Deleted && record.containers().next().is_none();
            let stored = self.store.durable.records.get(&record.uid);
            let expected = stored.map(|stored| self.checkers.records.expected(stored));
            let is_stored = expected.is_some_and(|expected| is_equivalent(expected, record));
            (!is_stored && !is_removed && !self.store.is_uncertain(&record.uid))
                .then(|| format!("the agent has {record:?}, but the store has {stored:?}"))
        });
        if let Some(text) = violation {
            self.report_violation("clean-records", text);
        }
    }
}

/// Returns true if the records are equal, apart from the image and limits of a container that is
/// not created yet. Those are only saved with the container's ID.
fn is_equivalent(a: &WorkloadRecord, b: &WorkloadRecord) -> bool {
    let saved_part = |record: &WorkloadRecord| {
        let mut record = record.clone();
        if let Some(next) = record.next.as_mut().filter(|next| next.id.is_none()) {
            (next.image_id, next.resources) = Default::default();
        }
        record
    };
    a == b || saved_part(a) == saved_part(b)
}
