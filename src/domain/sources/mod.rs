//! Workload sources: where desired state comes from besides the API. Currently the only one is the
//! manifests directory.
//!
//! A source always sends the complete set of its definitions. When no other change is being
//! committed, the reconciler asks each source how its latest definitions differ from the desired
//! state, and commits the differences as it would for an API request. To add a source, add a
//! [`Source`] variant and a field of `Sources`.

use crate::domain::admission::ChangeSet;
use crate::domain::ids::Source;
use crate::domain::protocol::Scan;
use crate::domain::resources::ResourceManager;
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::time::BootInstant;
use directory::DirectorySource;

pub mod directory;

/// The sync state of every source of workloads other than the API, which currently means the
/// manifests directory.
#[derive(Debug)]
pub(crate) struct Sources {
    pub directory: DirectorySource,
}

impl Sources {
    /// Records the latest contents of a workload source, such as a scan of the manifests directory.
    pub fn on_snapshot(&mut self, source: Source, snapshot: Scan) {
        match source {
            Source::Directory => self.directory.on_scan(snapshot),
            Source::Local => {}
        }
    }

    /// Returns the changes to the desired state from the first workload source, such as the
    /// manifests directory, that is out of sync.
    pub fn sync(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
    ) -> Option<ChangeSet> {
        self.directory.sync(cx, registries, resources)
    }

    /// Schedules another sync of a workload source, such as the manifests directory, whose changes
    /// the store failed to commit.
    pub fn on_commit_failed(&mut self, cx: &Cx, source: Source) {
        match source {
            Source::Directory => self.directory.retry(cx),
            Source::Local => {}
        }
    }

    /// Makes the workload sources, such as the manifests directory, reevaluate the manifests that
    /// they rejected. Called after a change to a workload, dependency or registry that may have
    /// caused a rejection.
    pub fn reconsider_rejected(&mut self) {
        self.directory.request_rescan();
    }

    /// Returns when a failed sync of a workload source, such as the manifests directory, is
    /// retried.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.directory.next_deadline()
    }
}
