//! Tracks the pulls whose data may not be on disk, and decides how to repair what a power cut did
//! to them.
//!
//! Engines do not sync the layers that they unpack. After a power cut, a layer can have empty files
//! although the engine lists it as complete, and later pulls reuse it. If the cut came before the
//! last layer, no image refers to the damaged layers, and Docker and Podman offer no call that
//! removes them. The repair therefore completes the image and removes it, along with its layers.

use serde::{Deserialize, Serialize};

use crate::domain::ids::DnsLabel;
use crate::domain::spec::image_ref::normalize;
use crate::domain::spec::{Digest, Image};
use crate::limits;

/// The unfinished image pulls on one engine, oldest first. The serde names are written to disk and
/// must not change.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct PullJournal(Vec<PullEntry>);

/// A pull that has not been synced to disk.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct PullEntry {
    /// The reference of the pulled image.
    pub image: String,
    platform: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    registry: Option<DnsLabel>,
    /// The index or manifest that is pulled, if the tag does not decide that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// The digest of the image's configuration, if known. It identifies an image that the engine
    /// has stored but not named yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<Digest>,
    /// The ID of the intact image that the reference resolved to before the pull.
    pub previous_id: Option<String>,
    state: PullState,
}

/// Whether the layers that an image pull has written are intact or may be damaged.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum PullState {
    /// The pulled layers are not synced to disk. They are intact unless the device has rebooted
    /// since the boot with this ID.
    Unsynced(String),
    /// The pulled image, if it exists, may be damaged and must be removed.
    Damaged,
    /// An interrupted pull may have left damaged layers that belong to no image. Any pull could
    /// reuse them, so the next pull removes them first.
    OrphanedLayers,
    /// Damaged layers may remain, because removing them requires pulling their image, and that pull
    /// failed. Only a later pull of the same image tries again, so that other pulls are not slowed
    /// down indefinitely.
    RepairDeferred,
}

impl PullEntry {
    pub fn new(image: &Image, previous_id: Option<String>, state: PullState) -> Self {
        let platform = image.platform.as_deref().map(str::to_owned);
        let (registry, digest) = (image.registry.clone(), image.digest.clone());
        let image = image.name.to_string();
        Self { image, platform, registry, digest, config: None, previous_id, state }
    }

    /// Returns true if the entry is a pull of `image`, however its reference is spelled.
    pub fn is_for(&self, image: &str) -> bool {
        normalize(&self.image) == normalize(image)
    }

    fn to_image(&self) -> Image {
        Image {
            name: self.image.as_str().into(),
            platform: self.platform.as_deref().map(Into::into),
            registry: self.registry.clone(),
            digest: self.digest.clone(),
        }
    }

    fn has_only_layers(&self) -> bool {
        matches!(self.state, PullState::OrphanedLayers | PullState::RepairDeferred)
    }
}

impl PullJournal {
    /// Marks the unsynced image pulls of earlier boots as damaged. A pull that only an agent
    /// restart interrupted has lost nothing, because its data is still in the page cache.
    pub fn enter_boot(&mut self, boot: &str) {
        for entry in &mut self.0 {
            if matches!(&entry.state, PullState::Unsynced(other) if other != boot) {
                entry.state = PullState::Damaged;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an image pull to the journal. If the journal is full, the oldest entry is dropped.
    pub fn add(&mut self, entry: PullEntry) {
        self.0.drain(..(self.0.len() + 1).saturating_sub(limits::MAX_PULL_JOURNAL_ENTRIES));
        self.0.push(entry);
    }

    /// Removes one pull from the journal. If a concurrent pull added an equal entry, that one
    /// stays.
    pub fn remove(&mut self, entry: &PullEntry) {
        if let Some(at) = self.0.iter().position(|other| other == entry) {
            self.0.remove(at);
        }
    }

    /// Returns the image pulls whose layers are intact but not yet synced to disk.
    pub fn unsynced(&self) -> Vec<PullEntry> {
        let is_unsynced = |entry: &&PullEntry| matches!(entry.state, PullState::Unsynced(_));
        self.0.iter().filter(is_unsynced).cloned().collect()
    }

    /// Returns the pulls whose images a power cut may have damaged, and which must be removed.
    pub fn damaged(&self) -> Vec<PullEntry> {
        self.0.iter().filter(|entry| entry.state == PullState::Damaged).cloned().collect()
    }

    /// Returns the unfinished pulls that may have changed which image the reference `image` points
    /// to. Until they finish, containers may only be created from the image that it pointed to
    /// before (`previous_id`).
    pub fn unfinished(&self, image: &str) -> Vec<PullEntry> {
        let entries = self.0.iter().filter(|entry| !entry.has_only_layers());
        entries.filter(|entry| entry.is_for(image)).cloned().collect()
    }

    /// Records that an interrupted pull created no image, but may have left damaged layers that
    /// belong to no image.
    pub fn mark_orphaned(&mut self, entry: &PullEntry) {
        self.remove(entry);
        self.mark_repaired(&entry.image);
        self.add(PullEntry { state: PullState::OrphanedLayers, ..entry.clone() });
    }

    /// Returns true if a damaged layer of `image` may remain.
    pub fn has_orphaned_layers(&self, image: &str) -> bool {
        self.0.iter().any(|entry| entry.has_only_layers() && entry.is_for(image))
    }

    /// Returns `None` if `image` can be pulled as usual. Otherwise it could reuse damaged layers of
    /// interrupted pulls. To delete those layers, `image` and the returned images must each be
    /// pulled and removed first.
    pub fn plan_repair(&self, image: &str) -> Option<Vec<Image>> {
        let orphaned = self.0.iter().filter(|entry| entry.state == PullState::OrphanedLayers);
        let others = orphaned.filter(|entry| !entry.is_for(image)).map(PullEntry::to_image);
        let others: Vec<Image> = others.collect();
        (self.has_orphaned_layers(image) || !others.is_empty()).then_some(others)
    }

    /// Returns the images of [`Self::plan_repair`], and the one that an interrupted pull of `image`
    /// was for if the tag has since moved to the configuration `config`.
    pub fn other_repairs(&self, image: &str, config: &Digest) -> Vec<Image> {
        let own = self.0.iter().filter(|entry| entry.has_only_layers() && entry.is_for(image));
        let moved = own.filter(|entry| match &entry.config {
            Some(old) => old != config,
            None => entry.digest.is_some(),
        });
        moved.map(PullEntry::to_image).chain(self.plan_repair(image).unwrap_or_default()).collect()
    }

    /// Records that the damaged layers left by an interrupted pull of `image` were removed.
    pub fn mark_repaired(&mut self, image: &str) {
        self.0.retain(|entry| !(entry.has_only_layers() && entry.is_for(image)));
    }

    /// Records that the damaged layers of `image` remain, because the pull that is needed to remove
    /// them failed.
    pub fn defer_repair(&mut self, image: &str) {
        let entries = self.0.iter_mut().filter(|entry| entry.has_only_layers());
        for entry in entries.filter(|entry| entry.is_for(image)) {
            entry.state = PullState::RepairDeferred;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(name: &str) -> Image {
        Image::new(name)
    }

    #[test]
    fn orphaned_layers_are_repaired_by_any_pull_until_the_repair_is_deferred() {
        let stored = r#"[{"image":"web","platform":null,"previousId":"sha256:1",
            "state":{"unsynced":"boot-1"}}]"#;
        let mut journal: PullJournal = serde_json::from_str(stored).unwrap();
        journal.enter_boot("boot-1");
        assert_eq!((journal.unsynced().len(), journal.damaged().len()), (1, 0));
        journal.enter_boot("boot-2");
        assert_eq!(journal.unfinished("docker.io/library/web:latest"), journal.damaged());

        journal.mark_orphaned(&journal.damaged()[0]);
        assert_eq!(journal.unfinished("web"), []);
        assert_eq!(journal.plan_repair("web:latest"), Some(Vec::new()));
        assert_eq!(journal.plan_repair("db:1"), Some(vec![image("web")]));
        journal.defer_repair("web");
        assert_eq!(journal.plan_repair("db:1"), None);
        assert_eq!(journal.plan_repair("web"), Some(Vec::new()));
        journal.mark_repaired("web");
        assert!(journal.is_empty());
    }

    #[test]
    fn image_that_a_tag_has_left_is_repaired_like_any_other() {
        let old = Image { digest: Some(Digest::of(b"manifest")), ..image("web") };
        let entry = PullEntry::new(&old, None, PullState::OrphanedLayers);
        let journal = PullJournal(vec![PullEntry { config: Some(Digest::of(b"old")), ..entry }]);
        assert_eq!(journal.other_repairs("web", &Digest::of(b"old")), []);
        assert_eq!(journal.other_repairs("web", &Digest::of(b"new")), [old]);
    }
}
