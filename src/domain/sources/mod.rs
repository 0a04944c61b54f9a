//! Workload sources: where desired state comes from besides the API.
//!
//! A source sends complete snapshots of what it defines. Whenever no other change is being
//! committed, the reconciler asks the sources for the changes that their latest snapshots imply,
//! and commits them like an apply. To add a source, add a [`Source`] variant and a field of
//! `Sources`.

use crate::domain::admission::ChangeSet;
use crate::domain::ids::Source;
use crate::domain::protocol::Scan;
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::time::BootInstant;
use directory::DirectorySource;

pub mod directory;

/// The sync state of every workload source.
#[derive(Debug)]
pub(crate) struct Sources {
    pub directory: DirectorySource,
}

impl Sources {
    /// Records the latest snapshot of a source.
    pub fn on_snapshot(&mut self, source: Source, snapshot: Scan) {
        match source {
            Source::Directory => self.directory.on_scan(snapshot),
            Source::Local => {}
        }
    }

    /// Returns the changes of the first source that is out of sync.
    pub fn sync(&mut self, cx: &mut Cx, registries: &Registries) -> Option<ChangeSet> {
        self.directory.sync(cx, registries)
    }

    /// Schedules another sync of a source whose changes could not be committed.
    pub fn on_commit_failed(&mut self, cx: &Cx, source: Source) {
        match source {
            Source::Directory => self.directory.retry(cx),
            Source::Local => {}
        }
    }

    /// Makes the sources reconsider what they rejected, because a key, a dependency or a registry
    /// that may have caused a rejection has changed.
    pub fn reconsider_rejected(&mut self) {
        self.directory.request_rescan();
    }

    /// Returns when a failed sync is retried.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.directory.next_deadline()
    }
}
