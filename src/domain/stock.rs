//! Images and named volumes on the device: who needs them. What a container has, whoever made it,
//! and what a workload may go on from count alike.

use std::collections::BTreeSet;

use super::declared::MountSource;
use super::names::DnsLabel;
use super::view::WorkloadStatus;

/// An image on the device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredImage {
    /// The engine's id of it.
    pub id: String,
    /// Its names, as the engine writes them.
    pub tags: Vec<String>,
    /// Bytes, those included that it shares with others.
    pub size_bytes: u64,
    /// When it was built, unix milliseconds; 0: nobody says.
    pub created_ms: u64,
}

/// A named volume of bargee's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredVolume {
    /// Its name on the engine.
    pub name: String,
    /// Where its files are, as the engine sees it.
    pub path: String,
}

/// Somebody who needs an image and volumes: a container, or a workload by what it declares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ResourceUser {
    /// `application/name` of a workload, or `container NAME`.
    pub name: String,
    /// The engine's id of the image; empty: it is not there.
    pub image: String,
    /// Names of volumes on the engine.
    pub volumes: Vec<String>,
}

/// What the names of an application's volumes begin with on the engine.
pub fn volume_prefix(application: &DnsLabel) -> String {
    format!("{VOLUME_PREFIX}{application}.")
}

const VOLUME_PREFIX: &str = "bargee-";

/// Application and name of a volume by its name on the engine; `None`: it is not bargee's.
pub fn volume_parts(name: &str) -> Option<(&str, &str)> {
    let (application, volume) = name.strip_prefix(VOLUME_PREFIX)?.split_once('.')?;
    (DnsLabel::parse(application).is_ok() && !volume.is_empty()).then_some((application, volume))
}

/// The name on the engine of a volume that people call `application/name`, or by that name.
pub fn volume_name(text: &str) -> String {
    match text.split_once('/') {
        Some((application, volume)) => format!("{VOLUME_PREFIX}{application}.{volume}"),
        None => text.to_owned(),
    }
}

/// What a workload needs: what it declares now, and what it may return to. `image_id` finds the id
/// of a reference; it is empty where there is no such image.
///
/// # Errors
/// Those of `image_id`.
pub fn workload_usage<E>(
    status: &WorkloadStatus,
    mut image_id: impl FnMut(&str) -> Result<String, E>,
) -> Result<Vec<ResourceUser>, E> {
    let name = status.manifest.key.to_string();
    let prefix = volume_prefix(&status.manifest.key.application);
    let mut all_users = Vec::new();
    for manifest in status.rollback_manifests.iter().chain([&status.manifest]) {
        let volumes = manifest.spec.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume(volume) => Some(format!("{prefix}{volume}")),
            MountSource::Host { .. } => None,
        });
        let image = image_id(&manifest.spec.image)?;
        all_users.push(ResourceUser { name: name.clone(), image, volumes: volumes.collect() });
    }
    let kept = status.kept_images.iter().cloned();
    all_users.extend(kept.map(|image| ResourceUser {
        name: name.clone(),
        image,
        volumes: Vec::new(),
    }));
    Ok(all_users)
}

/// Who needs an image, each once.
pub fn users_of_image(id: &str, all_users: &[ResourceUser]) -> BTreeSet<String> {
    let users = all_users.iter().filter(|user| user.image == id);
    users.map(|user| user.name.clone()).collect()
}

/// Who needs a volume, each once.
pub fn users_of_volume(name: &str, all_users: &[ResourceUser]) -> BTreeSet<String> {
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
            name: name.into(),
            image: image.into(),
            volumes: vec![volume.into()],
        };
        let all = [user("b", "1", "v"), user("a", "1", "w"), user("b", "1", "x")];
        let users = |users: BTreeSet<String>| users.into_iter().collect::<Vec<_>>();
        assert_eq!(users(users_of_image("1", &all)), ["a", "b"]);
        assert_eq!(users(users_of_image("2", &all)), [""; 0]);
        assert_eq!(users(users_of_volume("w", &all)), ["a"]);
    }
}
