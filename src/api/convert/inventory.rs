//! Converts images and volumes to their JSON form.

use std::collections::BTreeSet;

use crate::api::backend::WithUsers;
use crate::api::wire;
use crate::domain::runtime::anonymous_volume::{VolumeOrigin, is_copy};
use crate::domain::runtime::inventory::volume_parts;
use crate::domain::runtime::{StoredImage, StoredVolume, UserName};

/// Converts an image to its JSON form without looking up which workloads use it.
pub fn image_without_users(item: StoredImage) -> wire::Image {
    image(WithUsers { item, size_bytes: None, users: BTreeSet::new() })
}

/// Converts an image to its JSON form.
pub fn image(entry: WithUsers<StoredImage>) -> wire::Image {
    let StoredImage { id, tags, size_bytes: size, created_ms: created_at } = entry.item;
    wire::Image { id, tags, size, created_at, used_by: used_by(&entry.users), ..Default::default() }
}

/// Converts a volume to its JSON form.
pub fn volume(entry: WithUsers<StoredVolume>) -> wire::Volume {
    let (application, name) = volume_parts(&entry.item.name).unwrap_or(("", &entry.item.name));
    let origin = VolumeOrigin::parse(&entry.item.name);
    let (workload, path) = origin.map(|origin| (origin.workload, origin.path)).unzip();
    let unmanaged = entry.users.iter().filter_map(|user| match user {
        UserName::Container(name) => Some(name.clone()),
        UserName::Containerd | UserName::Workload(_) | UserName::Pull(_) => None,
    });
    wire::Volume {
        application: application.to_owned(),
        name: name.to_owned(),
        engine_name: entry.item.name.clone(),
        workload,
        path,
        copy_directory: is_copy(&entry.item.name).then(|| entry.item.path.clone()),
        size: entry.size_bytes,
        used_by: used_by(&entry.users),
        unmanaged_containers: unmanaged.collect(),
    }
}

fn used_by(users: &BTreeSet<UserName>) -> Vec<String> {
    let mut names: Vec<String> = users.iter().map(ToString::to_string).collect();
    names.sort();
    names
}
