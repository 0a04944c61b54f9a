//! A model of one mount and its snapshots. Every container writes to the mount when it starts.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::SnapshotId;
use crate::domain::protocol::{SnapshotRequest, SnapshotStep};

/// The images whose containers have written to a mount.
type Writers = BTreeSet<String>;

/// The content of the mount, and of its copies.
#[derive(Debug, Default)]
pub struct Data {
    writers: Writers,
    pub snapshots: BTreeMap<SnapshotId, Writers>,
    /// Each pair of a started container's image, and an image whose writes that container found.
    seen: BTreeSet<(String, String)>,
}

impl Data {
    pub fn on_start(&mut self, image: &str) {
        self.seen.extend(self.writers.iter().map(|writer| (image.to_owned(), writer.clone())));
        self.writers.insert(image.to_owned());
    }

    /// Returns true if a container of `reader` has ever started on data that `writer` had changed.
    pub fn has_seen(&self, reader: &str, writer: &str) -> bool {
        self.seen.contains(&(reader.to_owned(), writer.to_owned()))
    }

    pub fn execute(&mut self, request: &SnapshotRequest) {
        match request.step {
            SnapshotStep::Check => {}
            SnapshotStep::Take => {
                self.snapshots.retain(|id, _| request.replaces.as_ref() != Some(id));
                self.snapshots.entry(request.id.clone()).or_insert_with(|| self.writers.clone());
            }
            SnapshotStep::Restore => {
                if let Some(writers) = self.snapshots.remove(&request.id) {
                    self.writers = writers;
                }
            }
            SnapshotStep::Discard => drop(self.snapshots.remove(&request.id)),
        }
    }
}
