//! A fake of the threads that download and mount models and knowledge bases, and of their files on
//! disk. It checks the rules that keep a container's files and a finished download from being lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::World;
use crate::domain::ids::{ContentDigest, PullId};
use crate::domain::protocol::catalog::{
    CatalogEffect, CatalogEvent, CatalogLayout, ItemPull, LayoutOutcome, MountContents, MountKey,
};
use crate::domain::protocol::{Event, OperationKind};
use crate::domain::status::{ItemContent, ItemError, ItemErrorReason};
use crate::limits;

/// The fake model and knowledge base files on disk, and the downloads and the directory update in
/// progress.
#[derive(Default)]
pub struct CatalogDisk {
    pub contents: BTreeSet<ContentDigest>,
    pub mounts: BTreeMap<MountKey, MountContents>,
    /// The downloads in progress, which end only when the test says so.
    pub pulls: BTreeMap<PullId, ItemPull>,
    pub canceled: BTreeSet<PullId>,
    /// The model directories that the reconciler last asked for, until the test creates them with
    /// [`World::apply_layout`].
    pub layout: Option<Arc<CatalogLayout>>,
    /// The number of directory layouts that the reconciler has sent.
    pub layout_count: usize,
    /// If true, a directory layout is applied only when the test says so.
    pub holds_layouts: bool,
    /// If true, no mounted directory can be written.
    pub fails_mounts: bool,
    /// The directories that each container mounts, and whether it can write to them.
    container_mounts: BTreeMap<String, Vec<(MountKey, bool)>>,
}

impl CatalogDisk {
    /// Forgets the work in progress, as when the agent exits.
    pub fn abort(&mut self) {
        self.pulls.clear();
        self.canceled.clear();
        self.layout = None;
    }

    fn assert_mountable(&self, container: &str) {
        for (key, is_writable) in self.container_mounts.get(container).into_iter().flatten() {
            let found = self.mounts.get(key);
            let found = found.unwrap_or_else(|| panic!("{container} has no directory {key:?}"));
            assert!(found.is_writable || !is_writable, "{container} can write to hard links");
        }
    }
}

impl World {
    pub(super) fn handle_catalog_effect(&mut self, effect: CatalogEffect) {
        let disk = &mut self.catalog;
        match effect {
            CatalogEffect::Pull(id, pull) => {
                assert!(disk.pulls.len() < limits::MAX_CONCURRENT_ITEM_PULLS);
                assert!(disk.pulls.values().all(|other| other.key != pull.key), "{}", pull.key);
                assert!(disk.layout.as_ref().is_none_or(|layout| !layout.may_delete_contents));
                disk.pulls.insert(id, *pull);
            }
            CatalogEffect::CancelPull(id) => drop(disk.canceled.insert(id)),
            CatalogEffect::ApplyLayout(layout) => {
                assert!(disk.pulls.is_empty() || !layout.may_delete_contents);
                assert_eq!(disk.layout.replace(layout), None);
                disk.layout_count += 1;
                if !disk.holds_layouts {
                    self.apply_layout();
                }
            }
        }
    }

    /// Applies the waiting directory layout, if there is one, and queues its outcome for the
    /// reconciler.
    pub fn apply_layout(&mut self) {
        let disk = &mut self.catalog;
        let Some(layout) = disk.layout.take() else { return };
        let missing = layout.contents.difference(&disk.contents).cloned().collect();
        let mut outcome = LayoutOutcome { missing, ..LayoutOutcome::default() };
        for (key, wanted) in &layout.mounts {
            let existing = disk.mounts.get(key);
            let is_unchanged = existing.is_some_and(|old| wanted.iter().all(|new| new == old));
            let has_files = |new: &&MountContents| {
                !disk.fails_mounts && new.items.values().all(|one| disk.contents.contains(one))
            };
            match wanted.as_ref().filter(has_files) {
                _ if is_unchanged => {}
                Some(new) => drop(disk.mounts.insert(key.clone(), new.clone())),
                None => drop(outcome.failed_mounts.insert(key.clone(), "disk full".to_owned())),
            }
        }
        disk.mounts.retain(|key, _| !layout.may_delete_mounts || layout.mounts.contains_key(key));
        for stored in self.store.durable.catalog.values().filter(|_| layout.may_delete_contents) {
            let mut digests = stored.content.iter().map(|content| &content.digest);
            assert!(digests.all(|digest| layout.contents.contains(digest)), "{stored:?}");
        }
        disk.contents.retain(|one| !layout.may_delete_contents || layout.contents.contains(one));
        assert!(layout.discarded.is_disjoint(&layout.contents));
        disk.contents.retain(|one| !layout.discarded.contains(one));
        for container in self.engine.model.containers.values() {
            if container.state.is_live() {
                disk.assert_mountable(&container.name);
            }
        }
        self.queue(Event::Catalog(CatalogEvent::LayoutApplied(outcome)));
    }

    /// Ends the download of the model or knowledge base `name`, either with the content that has
    /// the given digest or with an error.
    pub fn end_item_pull(&mut self, name: &str, result: Result<&str, ItemErrorReason>) {
        let found = self.catalog.pulls.iter().find(|(_, pull)| pull.key.name.as_str() == name);
        let id = *found.unwrap_or_else(|| panic!("{name} is not being pulled")).0;
        self.catalog.pulls.remove(&id);
        self.catalog.contents.extend(result.ok().map(ContentDigest::new));
        let content = |digest: &str| ItemContent {
            digest: ContentDigest::new(digest),
            resolved_revision: digest.to_owned(),
            is_floating: true,
            total_bytes: 100,
        };
        let error = |reason| ItemError { reason, message: "injected fault".to_owned() };
        self.feed(Event::Catalog(CatalogEvent::Pulled(id, result.map(content).map_err(error))));
    }

    /// Asserts that a container is created or started only if its directories exist.
    pub(super) fn check_catalog_mounts(&mut self, operation: &OperationKind) {
        match operation {
            OperationKind::Create(new) => {
                let uid = &new.uid;
                let mounts = new.manifest.spec.catalog.iter();
                let mounts = mounts.map(|(&kind, mount)| ((uid.clone(), kind), !mount.read_only));
                self.catalog.container_mounts.insert(new.name.to_string(), mounts.collect());
                self.catalog.assert_mountable(new.name.as_str());
            }
            OperationKind::Start(id, ..) => {
                if let Some(container) = self.engine.find(id.as_str()) {
                    self.catalog.assert_mountable(&container.name);
                }
            }
            _ => {}
        }
    }
}
