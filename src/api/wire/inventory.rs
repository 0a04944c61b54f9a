//! JSON types for the images and volumes stored on the device.

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// An image stored on the device.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Image {
    /// The image ID assigned by the engine.
    pub id: String,
    /// The image's tags, or its digest references if it has no tags.
    pub tags: Vec<String>,
    /// The image's size in bytes, including layers shared with other images.
    pub size: u64,
    /// When the image was built, in Unix milliseconds.
    #[serde(skip_serializing_if = "is_zero")]
    pub created_at: u64,
    /// The users of the image: workloads as `application/name`, and other containers as `container
    /// NAME`.
    pub used_by: Vec<String>,
    /// The workloads that keep the image although `images.trust` would now refuse it for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub untrusted_for: Vec<String>,
}

/// The name of the image's configuration in an upload that may leave out layers.
pub const UPLOADED_CONFIG: &str = "config.json";

/// The device's platform and layers, which let a client build an image and upload only new layers.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ImageLayers {
    /// The device's platform, such as `linux/arm64`.
    pub platform: String,
    /// The ID of the image that has the requested name. Omitted if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The diff IDs of each image on the device, lowest layer first. An upload may leave out the
    /// leading layers that it shares with one of these images.
    pub images: Vec<Vec<String>>,
    /// The diff IDs of the layers that an unfinished upload has left. They may be left out too.
    pub received: Vec<String>,
}

/// The result of pruning unused images.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PrunedImages {
    /// Images that were removed, or would be removed in a dry run.
    pub items: Vec<Image>,
    /// One error message for each image that could not be removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<String>,
}

/// A named volume, an anonymous volume that an image declares with `VOLUME`, or a copy that
/// `update.snapshot` made.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Volume {
    /// The application that owns the volume. Empty for a volume that is mounted by `engineName`.
    pub application: String,
    /// The volume's name as used in manifests. An anonymous volume has a generated name.
    pub name: String,
    /// The volume's name in the container engine.
    pub engine_name: String,
    /// The name of the workload for which this volume backs one of the image's `VOLUME` paths.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
    /// The image's `VOLUME` path that an anonymous volume was created for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The directory on the host, if this is a copy that `update.snapshot` made. The engine does
    /// not know such a volume. `workload` and `path` say which mount was copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_directory: Option<String>,
    /// Disk usage in bytes. Omitted if the volume has too many files to measure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The users of the volume: workloads as `application/name`, and other containers as `container
    /// NAME`.
    pub used_by: Vec<String>,
    /// The names of the containers that use the volume and belong to no workload.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmanaged_containers: Vec<String>,
}
