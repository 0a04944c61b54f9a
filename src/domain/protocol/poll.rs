//! The question that a workload with `update.poll` asks its registry, and the answer.

use crate::domain::spec::{Digest, Image};

/// A request to check whether a workload's tag has moved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PollRequest {
    /// The workload's generation. The answer is ignored if that changes meanwhile.
    pub generation: u64,
    /// The tag, with the platform and the registry to log in to.
    pub image: Image,
    /// The digest that the tag is known to have had. If it still has, nothing else is looked up.
    pub known: Option<Digest>,
    /// The ID of the image that the workload runs under this tag, if any.
    pub running_id: Option<String>,
}

/// The image that a tag names in its registry, and how it relates to the images on the device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolledImage {
    /// The digest of the tag's index or manifest.
    pub digest: Digest,
    /// When the image was built, in Unix milliseconds, if it says so.
    pub created_ms: Option<i64>,
    /// The image's ID, if the device has the image.
    pub image_id: Option<String>,
    /// The ID of the image that has the tag on the device.
    pub tagged_id: Option<String>,
    /// When the image [`PollRequest::running_id`] was built, if that is known.
    pub running_created_ms: Option<i64>,
}
