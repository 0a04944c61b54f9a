//! Decides which models and knowledge bases belong in the directories that containers mount, and
//! keeps a workload from starting until its directories have been written.
//!
//! A directory switches to new content only when every model and knowledge base in the workload's
//! manifest has the files of its declared spec. Until then the directory is left as it is, so that
//! the workload keeps running and can restart. A rollback does not restore earlier content.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::downloads::Download;
use super::{Catalog, find_item, retry_delay};
use crate::domain::ids::{ContentDigest, Uid};
use crate::domain::protocol::Effect;
use crate::domain::protocol::catalog::{
    CatalogEffect, CatalogLayout, LayoutOutcome, MountContents, MountKey,
};
use crate::domain::spec::{ItemKey, ItemKind};
use crate::domain::state::Cx;
use crate::domain::status::{CatalogWait, ItemState};
use crate::domain::time::BootInstant;
use crate::domain::workload::{CatalogGate, Workload};

/// The model and knowledge base directories that containers mount, and the progress of writing
/// them.
#[derive(Debug, Default)]
pub(super) struct Mounts {
    /// The workloads that mount models or knowledge bases.
    users: BTreeMap<Uid, Usage>,
    /// The state of each mounted directory, as reported since the agent started.
    confirmed: BTreeMap<MountKey, Directory>,
    /// The directory layout for models and knowledge bases that a worker thread is writing to disk.
    in_flight: Option<Arc<CatalogLayout>>,
    needs_layout: bool,
    /// The completed downloads that the store referred to before its latest changes. The next
    /// cleanup deletes those that are unused now, without waiting for other downloads to end.
    pub formerly_used: BTreeSet<ContentDigest>,
    /// True if the last cleanup kept unknown model and knowledge base directories, because
    /// containers that are missing from the store may use them.
    awaits_complete_store: bool,
    /// The number of times in a row that a directory could not be written.
    failures: u32,
    /// When the directories that could not be written are tried again.
    retry_at: Option<BootInstant>,
}

/// The models and knowledge bases that one workload and its containers mount.
#[derive(Debug, Default)]
struct Usage {
    items: BTreeSet<ItemKey>,
    /// The wanted contents of each directory. `None` leaves the directory as it is.
    directories: BTreeMap<MountKey, Option<MountContents>>,
    /// True if a download for this workload has finished. The workload then skips its restart
    /// backoff once its directories have the new content.
    has_new_content: bool,
}

#[derive(Clone, PartialEq, Debug, Default)]
struct Directory {
    /// True if the directory was completely written at some time, so a container can mount it.
    exists: bool,
    /// The directory's contents, if they are known.
    contents: Option<MountContents>,
    /// The wanted contents that the agent last failed to write, and its error.
    failure: Option<(MountContents, String)>,
}

impl Mounts {
    pub fn new(needs_layout: bool) -> Self {
        Self { needs_layout, ..Self::default() }
    }

    /// Requests an update of the model and knowledge base directories on disk as soon as possible.
    pub fn request_layout(&mut self) {
        self.needs_layout = true;
    }

    pub fn is_deleting_contents(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|layout| layout.may_delete_contents)
    }

    fn can_send_layout(&self, cx: &Cx) -> bool {
        self.in_flight.is_none() && !cx.env.suspended
    }

    pub fn next_deadline(&self, cx: &Cx) -> Option<BootInstant> {
        self.retry_at.filter(|_| self.can_send_layout(cx))
    }

    /// Queues for reconciliation the workloads that mount the model or knowledge base `key`.
    pub fn wake_users(&mut self, cx: &mut Cx, key: &ItemKey, has_new_content: bool) {
        for (uid, usage) in self.users.iter_mut().filter(|(_, usage)| usage.items.contains(key)) {
            usage.has_new_content |= has_new_content;
            cx.workloads.mark(uid);
        }
    }

    /// Returns why a workload must wait for the directory `key`, unless `is_usable` accepts it.
    fn check(&self, key: &MountKey, is_usable: impl Fn(&Directory) -> bool) -> Option<CatalogWait> {
        match self.confirmed.get(key) {
            Some(directory) if is_usable(directory) => None,
            Some(Directory { failure: Some((_, error)), .. }) => {
                Some(CatalogWait::MountFailed(key.1, error.clone()))
            }
            _ => Some(CatalogWait::Mounting(key.1)),
        }
    }

    /// Returns the wanted contents of each mounted directory for the next update on disk, and marks
    /// the contents that it may overwrite as unknown. A directory that could not be written is left
    /// as it is unless `is_retry` is true.
    fn begin_update(&mut self, is_retry: bool) -> BTreeMap<MountKey, Option<MountContents>> {
        let wanted = self.users.values().flat_map(|usage| usage.directories.clone());
        let mut all: BTreeMap<_, _> = wanted.collect();
        self.confirmed.retain(|key, directory| {
            let Some(wanted) = all.get_mut(key) else { return false };
            directory.failure.take_if(|(failed, _)| wanted.as_ref() != Some(&*failed));
            if directory.failure.is_some() && !is_retry {
                *wanted = None;
            }
            directory.contents.take_if(|old| wanted.as_ref().is_some_and(|new| *new != *old));
            true
        });
        all
    }
}

impl Catalog {
    /// Recomputes the model and knowledge base directories that a workload needs, and tells the
    /// workload whether it may start. Called each time the workload is reconciled.
    pub fn update_workload(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        if !workload.uses_catalog() {
            self.forget_workload(uid);
            return workload.set_catalog_gate(CatalogGate::default());
        }
        let unready = self.find_unready_item(workload);
        let mut usage = self.plan_usage(workload, unready.is_none());
        let old = self.mounts.users.remove(uid).unwrap_or_default();
        self.mounts.needs_layout |= usage.directories != old.directories;

        let outdated = workload.record().manifest.spec.catalog.keys().find_map(|&kind| {
            let key = (uid.clone(), kind);
            let wanted = usage.directories.get(&key)?;
            self.mounts.check(&key, |directory| directory.contents == *wanted)
        });
        let mounted = workload.mounted_directories();
        let missing = mounted.iter().find_map(|key| self.mounts.check(key, |found| found.exists));
        // A directory that does not exist is written once the models and knowledge bases are
        // `Ready`.
        let restart = missing.map(|wait| unready.clone().unwrap_or(wait));
        let new_revision = unready.or(outdated);

        usage.has_new_content = old.has_new_content && new_revision.is_some();
        if old.has_new_content && new_revision.is_none() {
            workload.skip_backoff(cx.env.context());
        }
        workload.set_catalog_gate(CatalogGate { new_revision, restart });
        self.mounts.users.insert(uid.clone(), usage);
    }

    /// Schedules the deletion of a workload's model and knowledge base directories, after the
    /// workload was removed or stopped mounting them.
    pub fn forget_workload(&mut self, uid: &Uid) {
        self.mounts.needs_layout |= self.mounts.users.remove(uid).is_some();
    }

    /// Checks the directories on disk again after a workload found a host path missing, because
    /// its model or knowledge base directory may have been deleted.
    pub fn on_host_path_missing(&mut self, uid: &Uid) {
        self.mounts.needs_layout |= self.mounts.users.contains_key(uid);
    }

    /// Returns a model or knowledge base in the workload's manifest that lacks the files of its
    /// declared spec, preferably one that has failed.
    fn find_unready_item(&self, workload: &Workload) -> Option<CatalogWait> {
        let record = workload.record();
        let waits = record.manifest.spec.catalog_items().filter_map(|key| {
            if find_item(&self.stored, &key, record.source).is_none() {
                return Some(CatalogWait::Unknown(key));
            }
            match self.state_of(&key) {
                ItemState::Ready => None,
                _ if self.is_refreshing(&key) => None,
                ItemState::Pending => Some(CatalogWait::Pending(key)),
                ItemState::Pulling(_) => Some(CatalogWait::Pulling(key)),
                ItemState::Failed { error, retry_at } => {
                    Some(CatalogWait::Failed { key, error, is_retried: retry_at.is_some() })
                }
            }
        });
        waits.min_by_key(|wait| (!wait.is_permanent(), !wait.is_failure()))
    }

    /// Returns the model and knowledge base directories that a workload needs. `is_ready` is true
    /// if everything that its manifest mounts there is `Ready`.
    ///
    /// An old and a new container share a directory during an update. The directory therefore keeps
    /// the old container's files for a rollback, and holds copies instead of hard links as long as
    /// either container may write to it.
    fn plan_usage(&self, workload: &Workload, is_ready: bool) -> Usage {
        let record = workload.record();
        let containers = workload.container_manifests();
        let containers =
            containers.map(|(owner, known)| (owner, known.unwrap_or(&record.manifest)));
        let mut usage = Usage::default();
        let mut by_kind: BTreeMap<ItemKind, MountContents> = BTreeMap::new();
        for (owner, manifest) in containers.chain([(&record.uid, &record.manifest)]) {
            for (&kind, mount) in &manifest.spec.catalog {
                usage.directories.insert((owner.clone(), kind), None);
                let contents = by_kind.entry(kind).or_default();
                contents.is_writable |= !mount.read_only;
                contents.items.extend(mount.items.iter().filter_map(|name| {
                    let key = ItemKey { kind, name: name.clone() };
                    let content = find_item(&self.stored, &key, record.source)?.content.as_ref()?;
                    Some((key.name, content.digest.clone()))
                }));
            }
            usage.items.extend(manifest.spec.catalog_items());
        }
        for ((_, kind), wanted) in &mut usage.directories {
            *wanted = by_kind.get(kind).filter(|new| is_ready && !new.items.is_empty()).cloned();
        }
        usage
    }

    /// Tells the agent which model and knowledge base files should be on disk, if that has changed.
    /// Must run after the reconcile pass, which updates the directories of the workloads.
    pub fn send_layout(&mut self, cx: &mut Cx) {
        let mounts = &mut self.mounts;
        if !mounts.can_send_layout(cx) {
            return;
        }
        let is_complete = cx.store.is_complete();
        let is_retry = mounts.retry_at.take_if(|at| *at <= cx.now()).is_some();
        let is_due = is_retry || mounts.awaits_complete_store && is_complete;
        if !mem::take(&mut mounts.needs_layout) && !is_due {
            return;
        }
        mounts.awaits_complete_store = !is_complete;
        let committed = self.stored.values().filter_map(|stored| stored.content.as_ref());
        let contents = committed.chain(self.downloads.values().filter_map(Download::uncommitted));
        // A running download may have written files that the reconciler does not know of yet. A
        // queued download may have done so too, just before the previous agent process exited.
        let is_pulling =
            !self.active_pulls.is_empty() || self.downloads.values().any(Download::is_queued);
        let contents: BTreeSet<_> = contents.map(|content| content.digest.clone()).collect();
        let mut discarded = mem::take(&mut mounts.formerly_used);
        discarded.retain(|digest| !contents.contains(digest));
        let layout = Arc::new(CatalogLayout {
            contents,
            discarded,
            downloads: self.downloads.keys().chain(self.active_pulls.values()).cloned().collect(),
            mounts: mounts.begin_update(is_retry),
            may_delete_contents: is_complete && !is_pulling,
            may_delete_mounts: is_complete,
        });
        mounts.in_flight = Some(layout.clone());
        cx.out.emit(Effect::Catalog(CatalogEffect::ApplyLayout(layout)));
    }

    pub(super) fn on_layout_applied(&mut self, cx: &mut Cx, outcome: &LayoutOutcome) {
        let Some(layout) = self.mounts.in_flight.take() else { return };
        for (key, stored) in self.stored.clone().iter() {
            let digest = stored.content.as_ref().map(|content| &content.digest);
            let is_missing = digest.is_some_and(|digest| outcome.missing.contains(digest));
            if is_missing
                && let download = self.downloads.entry(key.clone()).or_default()
                && !mem::replace(&mut download.replaces_lost_files, true)
            {
                cx.out.warn(format!("the files of {key} are missing; pulling it again"));
                self.on_item_changed(cx, key);
            }
        }
        self.mounts.record_outcome(cx, &layout, outcome);
    }
}

impl Mounts {
    /// Records the state of each directory after `layout` was written to disk, and queues the
    /// workloads whose directories have changed for reconciliation.
    fn record_outcome(&mut self, cx: &mut Cx, layout: &CatalogLayout, outcome: &LayoutOutcome) {
        let mut changed = BTreeSet::new();
        for (key, wanted) in &layout.mounts {
            let directory = self.confirmed.entry(key.clone()).or_default();
            let before = directory.clone();
            match (wanted.clone(), outcome.failed_mounts.get(key)) {
                (None, None) => directory.exists = true,
                (None, Some(_)) => (directory.exists, directory.contents) = (false, None),
                (contents, None) => {
                    *directory = Directory { exists: true, contents, failure: None }
                }
                (Some(contents), Some(error)) => {
                    if directory.failure.is_none() {
                        let (uid, kind) = (&key.0, key.1.plural());
                        let workload = cx.workloads.format_keys([uid]);
                        cx.out.warn(format!("failed to mount the {kind} of {workload}: {error}"));
                    }
                    (directory.contents, directory.failure) =
                        (None, Some((contents, error.clone())));
                    // Request another update that only checks this directory without writing it, to
                    // find out whether the workload can restart with the old content.
                    self.needs_layout |= !directory.exists;
                }
            }
            if *directory != before {
                changed.insert(key);
            }
        }
        for (uid, usage) in &self.users {
            if usage.directories.keys().any(|key| changed.contains(key)) {
                cx.workloads.mark(uid);
            }
        }
        if self.confirmed.values().all(|directory| directory.failure.is_none()) {
            (self.failures, self.retry_at) = (0, None);
        } else if self.retry_at.is_none() {
            self.failures = self.failures.saturating_add(1);
            self.retry_at = Some(cx.now() + retry_delay(self.failures));
        }
    }
}
