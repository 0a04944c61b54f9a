//! Workload sources: where desired state comes from besides the API. These are the manifests
//! directory, the cluster and an ioFog Controller.
//!
//! A source always sends the complete set of its definitions. When no other change is being
//! committed, the reconciler asks each source how its latest definitions differ from the desired
//! state, and commits the differences as it would for an API request. To add a source, add a
//! [`Source`] variant and a field of `Sources`.

use crate::domain::admission::ChangeSet;
use crate::domain::catalog::Catalog;
use crate::domain::ids::Source;
use crate::domain::message::Message;
use crate::domain::protocol::Scan;
use crate::domain::resources::ResourceManager;
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use cluster::ClusterSource;
use directory::DirectorySource;
use managed::ManagedSource;

mod admit;
pub(crate) mod cluster;
pub mod directory;
pub(crate) mod managed;
mod schedule;

/// The sync state of every source of workloads other than the API.
#[derive(Debug)]
pub(crate) struct Sources {
    pub directory: DirectorySource,
    pub cluster: ClusterSource,
    pub managed: ManagedSource,
}

impl Sources {
    /// Records the latest contents of a workload source, such as a scan of the manifests directory.
    pub fn on_snapshot(&mut self, source: Source, snapshot: Scan) {
        match source {
            Source::Directory => self.directory.on_scan(snapshot),
            Source::Local | Source::Cluster | Source::Managed | Source::ControlPlane => {}
        }
    }

    /// Returns the changes to the desired state from the first workload source, such as the
    /// manifests directory, that is out of sync.
    pub fn sync(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
        catalog: &Catalog,
    ) -> Option<ChangeSet> {
        self.managed
            .sync(cx, registries, resources, catalog)
            .or_else(|| self.directory.sync(cx, registries, resources, catalog))
            .or_else(|| self.cluster.sync(cx, registries, resources))
    }

    /// Schedules another sync of a workload source, such as the manifests directory, whose changes
    /// the store failed to commit.
    pub fn on_commit_failed(&mut self, cx: &Cx, source: Source) {
        match source {
            Source::Directory => self.directory.retry(cx),
            Source::Cluster => self.cluster.retry(cx),
            Source::Managed => self.managed.retry(cx),
            Source::Local | Source::ControlPlane => {}
        }
    }

    /// Requests another sync for the two workload sources that report their progress: the cluster
    /// and the ioFog Controller. Called after the desired state has changed or a workload is gone.
    pub fn request_sync(&mut self) {
        self.cluster.request_sync();
        self.managed.request_sync();
    }

    /// Makes the workload sources, such as the manifests directory, reevaluate the manifests that
    /// they rejected. Called after a change to a workload, dependency or registry that may have
    /// caused a rejection.
    pub fn reconsider_rejected(&mut self) {
        self.directory.request_rescan();
        self.cluster.reconsider_rejected();
        self.managed.reconsider_rejected();
    }

    /// Returns when a failed sync of a workload source, such as the manifests directory, is
    /// retried.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let deadlines = [
            self.directory.next_deadline(),
            self.cluster.next_deadline(),
            self.managed.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

/// Returns why a remote source cannot use the name of the workload `owner`, and how to free it.
fn name_conflict(owner: &Workload) -> String {
    let (key, source) = (owner.key(), owner.record().source);
    let advice = match source {
        Source::Local => format!("run `bargee rm {key}` on the node"),
        _ => "remove it there".to_owned(),
    };
    format!("the node already has a workload {key} from source {}; {advice}", source.as_str())
}

/// Sets a source's node condition to `text` and logs that, or clears the condition and logs
/// `resolved`. Logs nothing if the condition does not change.
fn update_condition(
    cx: &mut Cx,
    kind: ConditionType,
    text: Option<impl Into<Message>>,
    resolved: &str,
) {
    let Some(text) = text.map(Into::<Message>::into) else {
        if cx.out.conditions.clear(kind) {
            cx.out.info(resolved);
        }
        return;
    };
    if cx.out.conditions.message(kind) != Some(text.full()) {
        cx.out.warn(text.full().to_owned());
        cx.set_condition(kind, text);
    }
}
