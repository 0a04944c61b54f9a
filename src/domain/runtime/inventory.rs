//! The inventory of images and named volumes on the device, and of the containers and workloads
//! that use them. Every container counts, even one that bargee did not create. A workload counts if
//! it may still create a container.

use std::collections::BTreeSet;
use std::fmt;

use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::limits::{IMAGE_GC_HIGH_PERCENT, IMAGE_GC_LOW_PERCENT};

/// An image on the device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredImage {
    /// The image ID that the engine assigned.
    pub id: String,
    /// The image's tags, as the engine reports them.
    pub tags: Vec<String>,
    /// The image's size in bytes, including layers shared with other images.
    pub size_bytes: u64,
    /// When the image was built, in Unix milliseconds, or 0 if unknown.
    pub created_ms: u64,
}

impl StoredImage {
    /// Returns true if the image has more than one tag. References by digest do not count, although
    /// Podman lists them as tags and an image without a tag is listed under them.
    pub fn has_several_tags(&self) -> bool {
        self.tags.iter().filter(|name| !name.contains('@')).count() > 1
    }
}

/// The disk usage, in percent of the engine's image file system, that image garbage collection
/// maintains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImageGcThresholds {
    /// Garbage collection starts at this usage. 100 turns garbage collection off.
    pub high_percent: u8,
    /// Garbage collection stops at this usage.
    pub low_percent: u8,
}

impl Default for ImageGcThresholds {
    fn default() -> Self {
        Self { high_percent: IMAGE_GC_HIGH_PERCENT, low_percent: IMAGE_GC_LOW_PERCENT }
    }
}

/// A named volume or an anonymous volume that the agent created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredVolume {
    /// The volume's name on the engine.
    pub name: String,
    /// Path of the volume's files, as the engine sees it.
    pub path: String,
}

/// An object that an engine keeps in its data root, and that outlives the containers that use it.
/// The variants are ordered by how well they identify that data root, best first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EngineObject {
    /// A volume, by the names that it may have on the engine.
    Volume(Vec<String>),
    /// A network, by its name on the engine.
    Network(String),
    /// An image, by its ID.
    Image(String),
}

/// Identifies a user of an image or a volume.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UserName {
    /// A container that belongs to no workload, by its name.
    Container(String),
    /// containerd, which needs the image of its pod sandboxes.
    Containerd,
    /// A workload, or one of its containers.
    Workload(WorkloadKey),
    /// A download that takes layers from the image, by the reference that it pulls.
    Pull(String),
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Container(name) => write!(f, "container {name}"),
            Self::Containerd => f.write_str("containerd itself"),
            Self::Workload(key) => key.fmt(f),
            Self::Pull(image) => write!(f, "the pull of {image}"),
        }
    }
}

/// A container or workload that uses an image and volumes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResourceUser {
    /// The container or workload.
    pub name: UserName,
    /// ID of the image that the container or workload uses. Empty if the image is not on the
    /// device.
    pub image: String,
    /// The engine's names of the volumes that the container or workload uses.
    pub volumes: Vec<String>,
}

/// Returns the prefix that an application's volume names have on the engine.
pub fn volume_prefix(application: &DnsLabel) -> String {
    format!("{VOLUME_PREFIX}{application}.")
}

const VOLUME_PREFIX: &str = "bargee-";

/// Splits a volume's name on the engine into application and volume name. Returns `None` if bargee
/// did not create the volume.
pub fn volume_parts(name: &str) -> Option<(&str, &str)> {
    let (application, volume) = name.strip_prefix(VOLUME_PREFIX)?.split_once('.')?;
    (DnsLabel::parse(application).is_ok() && !volume.is_empty()).then_some((application, volume))
}

/// Converts a volume name of the form `application/name` to its name on the engine. Any other name
/// is returned unchanged.
pub fn volume_name(text: &str) -> String {
    match text.split_once('/') {
        Some((application, volume)) => format!("{VOLUME_PREFIX}{application}.{volume}"),
        None => text.to_owned(),
    }
}

/// Returns the names of the containers and workloads that use the image with this ID.
pub fn users_of_image(id: &str, all_users: &[ResourceUser]) -> BTreeSet<UserName> {
    let users = all_users.iter().filter(|user| user.image == id);
    users.map(|user| user.name.clone()).collect()
}

/// Returns the names of the containers and workloads that use this volume.
pub fn users_of_volume(name: &str, all_users: &[ResourceUser]) -> BTreeSet<UserName> {
    let users = all_users.iter().filter(|user| user.volumes.iter().any(|volume| volume == name));
    users.map(|user| user.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_names_convert_between_user_and_engine_form() {
        assert_eq!(volume_prefix(&DnsLabel::parse("shop").unwrap()), "bargee-shop.");
        assert_eq!(volume_parts("bargee-shop.data.old"), Some(("shop", "data.old")));
        for other in ["data", "bargee-shop", "bargee-shop.", "bargee-.data", "bargee-Shop.data"] {
            assert_eq!(volume_parts(other), None, "{other}");
        }
        assert_eq!(volume_name("shop/data"), "bargee-shop.data");
        assert_eq!(volume_name("bargee-shop.data"), "bargee-shop.data");
    }

    #[test]
    fn each_user_is_listed_once() {
        let user = |name: &str, image: &str, volume: &str| ResourceUser {
            name: UserName::Container(name.into()),
            image: image.into(),
            volumes: vec![volume.into()],
        };
        let all = [user("b", "1", "v"), user("a", "1", "w"), user("b", "1", "x")];
        let users =
            |users: BTreeSet<UserName>| users.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(users(users_of_image("1", &all)), ["container a", "container b"]);
        assert_eq!(users(users_of_image("2", &all)), [""; 0]);
        assert_eq!(users(users_of_volume("w", &all)), ["container a"]);
    }
}
