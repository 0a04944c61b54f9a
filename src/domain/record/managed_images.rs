//! Tracks the images that the agent pulled. Only these may be pruned, because they can be pulled
//! again from their registry. The store keeps a short ID prefix for each.

use crate::domain::runtime::inventory::users_of_image;
use crate::domain::runtime::{ResourceUser, StoredImage};
use crate::limits;

/// Number of hex digits stored per image ID, enough to be unique on one device.
const ID_PREFIX_DIGITS: usize = 16;

/// ID prefixes of the images that the agent pulled, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ManagedImages(Vec<String>);

impl ManagedImages {
    /// Creates the list of images that the agent pulled from their IDs or ID prefixes, oldest
    /// first.
    pub(crate) fn from_ids<'a>(ids: impl Iterator<Item = &'a str>) -> Self {
        Self(ids.map(id_prefix).collect())
    }

    /// Returns the ID prefixes of the images that the agent pulled, oldest first.
    pub(crate) fn id_prefixes(&self) -> &[String] {
        &self.0
    }

    /// Returns true if the agent pulled the image with this ID.
    pub fn contains(&self, id: &str) -> bool {
        self.0.contains(&id_prefix(id))
    }

    /// Records that the agent pulled an image, and returns true if it was not recorded yet. When
    /// the limit of tracked images is reached, the oldest are forgotten and stay on the device
    /// until a user removes them.
    #[must_use]
    pub fn add(&mut self, id: &str) -> bool {
        let is_new = !self.contains(id);
        if is_new {
            let surplus = (self.0.len() + 1).saturating_sub(limits::MAX_MANAGED_IMAGES);
            self.0.drain(..surplus);
            self.0.push(id_prefix(id));
        }
        is_new
    }

    /// Drops a removed image from the list of images that the agent pulled, and returns true if it
    /// was listed.
    #[must_use]
    pub fn remove(&mut self, id: &str) -> bool {
        let (prefix, before) = (id_prefix(id), self.0.len());
        self.0.retain(|known| *known != prefix);
        self.0.len() != before
    }
}

/// Returns the part of an image ID that is stored: its first hex digits, without the algorithm.
fn id_prefix(id: &str) -> String {
    let digits = id.split_once(':').map_or(id, |(_, digits)| digits);
    digits.chars().take(ID_PREFIX_DIGITS).collect()
}

/// Returns the images that a prune removes: those that the agent pulled and that nothing uses. An
/// image with several tags is kept, because a user may have tagged it in order to keep it.
pub fn prunable(
    images: Vec<StoredImage>,
    managed: &ManagedImages,
    users: &[ResourceUser],
) -> Vec<StoredImage> {
    let is_prunable = |image: &StoredImage| {
        let is_unused = users_of_image(&image.id, users).is_empty();
        managed.contains(&image.id) && image.tags.len() <= 1 && is_unused
    };
    images.into_iter().filter(is_prunable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: char) -> String {
        format!("sha256:{}", String::from(digit).repeat(64))
    }

    #[test]
    fn pulled_images_are_recognized_by_id_prefix() {
        let mut managed = ManagedImages::default();
        assert!(managed.add(&id('a')) && managed.add(&id('b')));
        assert!(!managed.add(&id('a')), "the image is already recorded");
        assert_eq!(managed.0, ["aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"]);
        assert!(managed.contains(&id('b')) && !managed.contains(&id('c')));
        assert!(managed.remove(&id('a')) && !managed.remove(&id('a')));
        assert_eq!(managed.0, ["bbbbbbbbbbbbbbbb"]);
    }

    #[test]
    fn oldest_image_is_dropped_when_list_is_full() {
        let mut managed = ManagedImages::default();
        let id = |n: usize| format!("sha256:{n:016x}{}", "0".repeat(48));
        for n in 0..=limits::MAX_MANAGED_IMAGES {
            assert!(managed.add(&id(n)));
        }
        assert_eq!(managed.0.len(), limits::MAX_MANAGED_IMAGES);
        assert!(
            !managed.contains(&id(0))
                && managed.contains(&id(1))
                && managed.contains(&id(limits::MAX_MANAGED_IMAGES))
        );
    }

    #[test]
    fn prunes_only_unused_images_that_the_agent_pulled() {
        let image = |digit, tags: &[&str]| StoredImage {
            id: id(digit),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            ..StoredImage::default()
        };
        let mut managed = ManagedImages::default();
        for digit in ['1', '2', '3', '4'] {
            assert!(managed.add(&id(digit)));
        }
        let images = vec![
            image('1', &["web:1"]),
            image('2', &["web:2"]),
            image('3', &["web:3", "web:mine"]),
            image('4', &[]),
            image('5', &["by:hand"]),
        ];
        let user = ResourceUser { name: "shop/web".into(), image: id('2'), volumes: Vec::new() };
        let pruned = prunable(images, &managed, &[user]);
        let pruned: Vec<String> = pruned.into_iter().map(|image| image.id).collect();
        assert_eq!(pruned, [id('1'), id('4')]);
    }
}
