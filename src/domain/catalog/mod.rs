//! Manages models and knowledge bases: their declarations, their downloads, and the directories
//! through which containers see them.
//!
//! The declarations and the results of downloads are desired state, so they change only through a
//! commit. `changes` plans those commits, `downloads` schedules the downloads, and `mounts` decides
//! which of their files are kept on disk and which workloads may start.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, PullId, Source};
use crate::domain::protocol::catalog::{CatalogEvent, StoredCatalog, StoredItem};
use crate::domain::spec::{ItemKey, Registries, Registry, RegistryKind};
use crate::domain::state::Cx;
use crate::domain::status::{ItemState, ItemStatus};
use crate::domain::tasks::Tasks;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use downloads::Download;
use mounts::Mounts;

mod changes;
mod downloads;
mod mounts;

pub(crate) use changes::check_item_count;

/// The node's models and knowledge bases, their downloads, and their mounts in workloads.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    stored: Arc<StoredCatalog>,
    /// The download of each model or knowledge base that is not `Ready`.
    downloads: BTreeMap<ItemKey, Download>,
    /// The downloads whose worker thread has not reported a result yet, including canceled ones.
    active_pulls: BTreeMap<PullId, ItemKey>,
    last_pull_id: u64,
    /// The earliest time to retry recording finished downloads in the store, after a failed write.
    commit_retry_at: Option<BootInstant>,
    mounts: Mounts,
    statuses: Arc<[ItemStatus]>,
    is_status_stale: bool,
}

impl Catalog {
    /// Restores the stored models and knowledge bases, and queues their unfinished downloads again.
    pub fn new(stored: Arc<StoredCatalog>) -> Self {
        let unfinished = stored.iter().filter(|(_, item)| item.needs_pull);
        let downloads = unfinished.map(|(key, _)| (key.clone(), Download::default())).collect();
        let mounts = Mounts::new(!stored.is_empty());
        Self { stored, downloads, mounts, is_status_stale: true, ..Self::default() }
    }

    /// Returns the committed models and knowledge bases.
    pub fn items(&self) -> &StoredCatalog {
        &self.stored
    }

    /// Returns the status of each model or knowledge base, for the node status.
    pub fn statuses(&mut self) -> Arc<[ItemStatus]> {
        if mem::take(&mut self.is_status_stale) {
            self.statuses = self.stored.values().map(|item| self.status_of(item)).collect();
        }
        self.statuses.clone()
    }

    /// Handles a report from the threads that download and mount models and knowledge bases.
    pub fn on_event(&mut self, cx: &mut Cx, tasks: &mut Tasks, event: CatalogEvent) {
        match event {
            CatalogEvent::Progress(id, progress) => self.on_progress(cx, tasks, id, progress),
            CatalogEvent::Pulled(id, result) => self.on_pulled(cx, tasks, id, result),
            CatalogEvent::LayoutApplied(outcome) => self.on_layout_applied(cx, &outcome),
        }
    }

    /// Returns when a download or a mount is retried, or a download times out. `can_commit` is true
    /// if a change to the desired state may be committed now.
    pub fn next_deadline(&self, cx: &Cx, can_commit: bool) -> Option<BootInstant> {
        let downloads = self.downloads.values().filter_map(Download::deadline);
        let commit = self.commit_retry_at.filter(|_| can_commit);
        downloads.chain(commit).chain(self.mounts.next_deadline(cx)).min()
    }

    fn status_of(&self, stored: &StoredItem) -> ItemStatus {
        let StoredItem { item, content, .. } = stored.clone();
        let (state, is_refreshing) = (self.state_of(&item.key), self.is_refreshing(&item.key));
        ItemStatus { item, state, content, is_refreshing }
    }

    /// Returns true if a model or knowledge base has an unfinished download, although the files of
    /// its declared spec are on disk.
    fn is_refreshing(&self, key: &ItemKey) -> bool {
        let is_current = |stored: &StoredItem| stored.content_spec() == Some(&stored.item.spec);
        self.downloads.get(key).is_some_and(|download| !download.replaces_lost_files)
            && self.stored.get(key).is_some_and(is_current)
    }

    /// Returns the state of a declared model or knowledge base.
    fn state_of(&self, key: &ItemKey) -> ItemState {
        self.downloads.get(key).map_or(ItemState::Ready, Download::state)
    }

    /// Publishes the new state of a model or knowledge base, and queues the workloads that mount it
    /// for reconciliation.
    fn on_item_changed(&mut self, cx: &mut Cx, key: &ItemKey) {
        self.is_status_stale = true;
        self.mounts.wake_users(cx, key, false);
    }
}

/// Returns the model or knowledge base `key` if a workload from `source` may mount it. Workloads
/// from the ioFog Controller mount only the ones that the Controller defines, and other workloads
/// mount only the rest.
fn find_item<'a>(all: &'a StoredCatalog, key: &ItemKey, source: Source) -> Option<&'a StoredItem> {
    let is_managed = source == Source::Managed;
    all.get(key).filter(|stored| (stored.item.source == Source::Managed) == is_managed)
}

/// Returns the Registry resource named `name`, or else the built-in registry with that name.
fn find_registry(registries: &Registries, name: &DnsLabel) -> Option<Registry> {
    registries.get(name).cloned().or_else(|| {
        let (kind, host) = match name.as_str() {
            "huggingface" => (RegistryKind::HuggingFace, "huggingface.co"),
            "docker-hub" => (RegistryKind::Oci, "docker.io"),
            _ => return None,
        };
        Some(Registry { kind, ..Registry::new(name.clone(), host) })
    })
}

fn describe_unknown_registry(name: &DnsLabel) -> String {
    format!(
        "registry {name} does not exist; deploy a Registry with that name, or use the built-in \
         huggingface or docker-hub"
    )
}

/// Returns the delay before a download or a mount is retried, after `failures` consecutive
/// failures.
fn retry_delay(failures: u32) -> Millis {
    let factor = 1_u64 << failures.saturating_sub(1).min(32);
    Millis((limits::ITEM_RETRY_DELAY_MS * factor).min(limits::ITEM_RETRY_MAX_DELAY_MS))
}
