//! Tracks the images that the agent pulled. Only these may be pruned, because they can be pulled
//! again from their registry. The store keeps a short ID prefix for each.

use std::collections::BTreeMap;

use crate::domain::ids::BootId;
use crate::domain::record::BootScopedInstant;
use crate::domain::runtime::inventory::users_of_image;
use crate::domain::runtime::{ResourceUser, StoredImage};
use crate::domain::time::BootInstant;
use crate::limits;

/// Number of hex digits stored per image ID, enough to be unique on one device.
const ID_PREFIX_DIGITS: usize = 16;

/// The images that the agent pulled.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ManagedImages {
    /// The ID prefixes of the pulled images, oldest first. No timestamps are kept, because the
    /// device's clock may be wrong.
    pulled: Vec<String>,
    /// The ID prefixes of the images that a user staged with `image pull` or `image load`, each
    /// with the time until which the image is protected from pruning.
    staged: BTreeMap<String, BootScopedInstant>,
}

impl ManagedImages {
    /// Creates the list of images that the agent pulled from their IDs or ID prefixes, oldest
    /// first.
    pub(crate) fn from_ids<'a>(ids: impl Iterator<Item = &'a str>) -> Self {
        Self { pulled: ids.map(id_prefix).collect(), staged: BTreeMap::new() }
    }

    /// Returns the ID prefixes of the images that the agent pulled, oldest first.
    pub(crate) fn id_prefixes(&self) -> &[String] {
        &self.pulled
    }

    /// Returns true if the agent pulled the image with this ID.
    pub fn contains(&self, id: &str) -> bool {
        self.pulled.contains(&id_prefix(id))
    }

    /// Records that the agent pulled an image, and returns true if it was not recorded yet. When
    /// the limit of tracked images is reached, the oldest are forgotten and stay on the device
    /// until a user removes them.
    #[must_use]
    pub fn add(&mut self, id: &str) -> bool {
        let is_new = !self.contains(id);
        if is_new {
            let surplus = (self.pulled.len() + 1).saturating_sub(limits::MAX_MANAGED_IMAGES);
            for forgotten in self.pulled.drain(..surplus) {
                self.staged.remove(&forgotten);
            }
            self.pulled.push(id_prefix(id));
        }
        is_new
    }

    /// Drops a removed image from the list of images that the agent pulled, and returns true if it
    /// was listed.
    #[must_use]
    pub fn remove(&mut self, id: &str) -> bool {
        let (prefix, before) = (id_prefix(id), self.pulled.len());
        self.pulled.retain(|known| *known != prefix);
        self.staged.remove(&prefix);
        self.pulled.len() != before
    }

    /// Protects an image from pruning until the given time. Returns false if the agent did not pull
    /// the image, which is then never pruned anyway.
    pub fn stage(&mut self, id: &str, until: BootScopedInstant) -> bool {
        let is_managed = self.contains(id);
        if is_managed {
            self.staged.insert(id_prefix(id), until);
        }
        is_managed
    }

    /// Returns the ID prefixes of the images that are temporarily exempt from pruning, each with
    /// the time at which the exemption ends.
    pub(crate) fn staged(&self) -> &BTreeMap<String, BootScopedInstant> {
        &self.staged
    }

    /// Restarts the period for which an image is exempt from pruning if that period began in an
    /// earlier boot, because it is unknown how much of it has passed.
    pub(crate) fn enter_boot(&mut self, boot: &BootId) {
        for until in self.staged.values_mut().filter(|until| until.boot != *boot) {
            let instant = BootInstant(limits::STAGED_IMAGE_MS);
            *until = BootScopedInstant { boot: boot.clone(), instant };
        }
    }

    /// Makes images prunable again once their temporary exemption from pruning has expired. Returns
    /// true if any exemption expired.
    pub(crate) fn expire_staged(&mut self, now: BootInstant) -> bool {
        let before = self.staged.len();
        self.staged.retain(|_, until| until.instant > now);
        self.staged.len() != before
    }

    /// Returns the ID prefixes of the images that may be pruned if they are unused, oldest first.
    pub fn candidates(&self, now: BootInstant) -> Vec<String> {
        let is_staged = |id: &String| self.staged.get(id).is_some_and(|until| until.instant > now);
        self.pulled.iter().filter(|id| !is_staged(id)).cloned().collect()
    }
}

/// Returns the part of an image ID that is stored: its first hex digits, without the algorithm.
pub(crate) fn id_prefix(id: &str) -> String {
    let digits = id.split_once(':').map_or(id, |(_, digits)| digits);
    digits.chars().take(ID_PREFIX_DIGITS).collect()
}

/// Returns the images that a prune removes: those of [`ManagedImages::candidates`] that nothing
/// uses, in that order. An image with several tags is kept, because a user may have tagged it in
/// order to keep it.
pub fn prunable(
    images: Vec<StoredImage>,
    candidates: &[String],
    users: &[ResourceUser],
) -> Vec<StoredImage> {
    let is_unused = |image: &StoredImage| {
        !image.has_several_tags() && users_of_image(&image.id, users).is_empty()
    };
    let unused = images.into_iter().filter(is_unused);
    let mut unused: BTreeMap<_, _> = unused.map(|image| (id_prefix(&image.id), image)).collect();
    candidates.iter().filter_map(|prefix| unused.remove(prefix)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::runtime::UserName;

    fn id(digit: char) -> String {
        format!("sha256:{}", String::from(digit).repeat(64))
    }

    #[test]
    fn pulled_images_are_recognized_by_id_prefix() {
        let mut managed = ManagedImages::default();
        assert!(managed.add(&id('a')) && managed.add(&id('b')));
        assert!(!managed.add(&id('a')), "the image is already recorded");
        assert_eq!(managed.pulled, ["aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"]);
        assert!(managed.contains(&id('b')) && !managed.contains(&id('c')));
        assert!(managed.remove(&id('a')) && !managed.remove(&id('a')));
        assert_eq!(managed.pulled, ["bbbbbbbbbbbbbbbb"]);
    }

    #[test]
    fn oldest_image_is_dropped_when_list_is_full() {
        let mut managed = ManagedImages::default();
        let id = |n: usize| format!("sha256:{n:016x}{}", "0".repeat(48));
        for n in 0..=limits::MAX_MANAGED_IMAGES {
            assert!(managed.add(&id(n)));
        }
        assert_eq!(managed.pulled.len(), limits::MAX_MANAGED_IMAGES);
        assert!(
            !managed.contains(&id(0))
                && managed.contains(&id(1))
                && managed.contains(&id(limits::MAX_MANAGED_IMAGES))
        );
    }

    #[test]
    fn prunes_only_unused_images_that_the_agent_pulled_oldest_first() {
        let image = |digit, tags: &[&str]| StoredImage {
            id: id(digit),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            ..StoredImage::default()
        };
        let mut managed = ManagedImages::default();
        for digit in ['4', '2', '3', '1'] {
            assert!(managed.add(&id(digit)));
        }
        let images = vec![
            image('1', &["web:1", "web@sha256:1"]),
            image('2', &["web:2"]),
            image('3', &["web:3", "web:mine"]),
            image('4', &[]),
            image('5', &["by:hand"]),
        ];
        let user = ResourceUser { name: UserName::Containerd, image: id('2'), volumes: Vec::new() };
        let pruned = prunable(images, &managed.candidates(BootInstant(0)), &[user]);
        let pruned: Vec<String> = pruned.into_iter().map(|image| image.id).collect();
        assert_eq!(pruned, [id('4'), id('1')]);
    }
}
