//! Reads the manifests and indexes of OCI registries, in the OCI format or in Docker's.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use super::client::Client;
use super::error::{self, Result};
use super::platform::Platform;
use crate::domain::spec::Digest;
use crate::limits::{REGISTRY_MANIFEST_BYTES, REGISTRY_NESTED_INDEXES};
use crate::util::text::{join_limited, quoted, truncate};

/// The media type of an OCI manifest.
pub const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The media type of an OCI index.
pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";

/// The header that asks for every supported kind of manifest.
pub(super) const ACCEPT: (&str, &str) = (
    "accept",
    "application/vnd.oci.image.manifest.v1+json, \
     application/vnd.oci.image.index.v1+json, \
     application/vnd.docker.distribution.manifest.v2+json, \
     application/vnd.docker.distribution.manifest.list.v2+json",
);

/// A reference to a blob or a manifest.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The format of the content.
    #[serde(default)]
    pub media_type: String,
    /// The digest of the content.
    pub digest: Digest,
    /// The size of the content in bytes.
    pub size: u64,
    /// The kind of artifact, if the content is the manifest of one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// Arbitrary metadata.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The platform of an image in an index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
}

impl Descriptor {
    /// Returns a descriptor without optional fields.
    pub fn new(media_type: &str, digest: Digest, size: u64) -> Self {
        let (media_type, annotations) = (media_type.to_owned(), BTreeMap::new());
        Self { media_type, digest, size, artifact_type: None, annotations, platform: None }
    }

    /// Returns the descriptor of `content`.
    pub fn of(media_type: &str, content: &[u8]) -> Self {
        Self::new(media_type, Digest::of(content), content.len() as u64)
    }
}

/// The manifest of an image or artifact, or an index of manifests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Manifest {
    /// Describes this manifest, with its artifact type and annotations. The digest is computed
    /// locally.
    pub descriptor: Descriptor,
    /// The JSON document.
    pub bytes: Vec<u8>,
    /// The configuration of an image or artifact.
    pub config: Option<Descriptor>,
    /// The layers of an image or artifact, lowest first.
    pub layers: Vec<Descriptor>,
    /// The entries of an index.
    pub manifests: Vec<Descriptor>,
    /// The manifest that this one refers to.
    pub subject: Option<Descriptor>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    media_type: Option<String>,
    artifact_type: Option<String>,
    annotations: Option<BTreeMap<String, String>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
    subject: Option<Descriptor>,
}

impl Manifest {
    /// Parses a manifest or an index.
    pub fn parse(bytes: Vec<u8>) -> Result<Self> {
        let document: Document = serde_json::from_slice(&bytes).map_err(|cause| {
            let message = format!("invalid OCI manifest: {}", truncate(&cause.to_string(), 200));
            // A captive portal may have sent what is not JSON at all, so that is worth a retry.
            if cause.is_data() { error::invalid(message) } else { error::other(message) }
        })?;
        let implied_type = if document.manifests.is_some() { OCI_INDEX } else { OCI_MANIFEST };
        let Document { media_type, artifact_type, annotations, config, subject, .. } = document;
        let layers = document.layers.unwrap_or_default();
        let manifests = document.manifests.unwrap_or_default();
        // An engine could read such a document differently, and run what was never verified.
        if !manifests.is_empty() && (config.is_some() || !layers.is_empty()) {
            return Err(error::invalid("the OCI manifest is both an index and an image"));
        }
        let descriptor = Descriptor {
            artifact_type,
            annotations: annotations.unwrap_or_default(),
            ..Descriptor::of(media_type.as_deref().unwrap_or(implied_type), &bytes)
        };
        Ok(Self { descriptor, bytes, config, layers, manifests, subject })
    }

    /// Returns true for an index, even an empty one.
    pub fn is_index(&self) -> bool {
        [OCI_INDEX, DOCKER_INDEX].contains(&self.descriptor.media_type.as_str())
    }

    /// Returns this manifest, unless it is an index. Then returns the index's manifest for
    /// `platform`, which `read` gets by its digest.
    pub(crate) fn for_platform(
        mut self,
        platform: &Platform,
        mut read: impl FnMut(&str) -> Result<Self>,
    ) -> Result<Self> {
        for _ in 0..=REGISTRY_NESTED_INDEXES {
            if !self.is_index() {
                return Ok(self);
            }
            self = read(select(&self.manifests, platform)?.digest.as_str())?;
        }
        Err(error::invalid("the OCI indexes are nested too deeply"))
    }
}

/// Downloads a manifest or an index from the repository at `path`, and verifies its digest.
pub(crate) fn read(client: &mut Client, path: &str, tag_or_digest: &str) -> Result<Manifest> {
    let manifest = client.retry(|client| {
        let url = client.url(&format!("v2/{path}/manifests/{tag_or_digest}"))?;
        let response = client.get(&url, &[ACCEPT])?;
        let announced = response.header("docker-content-digest").and_then(Digest::parse);
        let bytes = response.into_bytes(REGISTRY_MANIFEST_BYTES)?;
        let digest = Digest::of(&bytes);
        // A tag has no colon. A digest of another algorithm cannot be verified, and so is refused.
        let is_requested = !tag_or_digest.contains(':') || tag_or_digest == digest.as_str();
        if !is_requested || announced.is_some_and(|announced| announced != digest) {
            return Err(error::digest_mismatch());
        }
        Manifest::parse(bytes)
    });
    manifest.map_err(error::failed_to(format!("read the OCI manifest for {tag_or_digest}")))
}

/// Selects the entry of an index that fits `wanted` best, or else the first without a platform.
fn select<'a>(entries: &'a [Descriptor], wanted: &Platform) -> Result<&'a Descriptor> {
    let rank = |entry| Some((wanted.rank(platform_of(entry)?)?, entry));
    // Reversed, because the last of several maximums is returned.
    let best = entries.iter().rev().filter_map(rank).max_by(|a, b| a.0.cmp(&b.0));
    let neutral = || entries.iter().find(|entry| entry.platform.is_none());
    best.map(|(_, entry)| entry).or_else(neutral).ok_or_else(|| {
        let offered = entries.iter().filter_map(platform_of);
        let offered: Vec<_> = offered.map(|platform| quoted(&platform.to_string())).collect();
        let offered = join_limited(&offered, 8);
        error::invalid(format_args!(
            "the OCI index has no manifest for {wanted}; it has [{offered}]"
        ))
    })
}

fn platform_of(entry: &Descriptor) -> Option<&Platform> {
    entry.platform.as_ref().filter(|platform| !platform.is_attestation())
}

/// Reads `null`, which Go writes for an empty map, as the default value.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> std::result::Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::registry::ErrorKind;

    #[test]
    fn selects_the_newest_variant_that_the_device_runs() {
        let offered = "unknown/unknown windows/amd64 linux/amd64/v3 linux/amd64 linux/amd64/v1 \
                       linux/arm/v5 linux/arm/v7 linux/arm64/v9 linux/arm64/v8";
        let entry = |name: &str| Descriptor {
            platform: Platform::parse(name),
            ..Descriptor::of(OCI_MANIFEST, name.as_bytes())
        };
        let entries: Vec<_> = offered.split(' ').map(entry).collect();
        for (device, expected) in [
            ("linux/amd64", Some("linux/amd64")),
            ("linux/arm/v6", Some("linux/arm/v5")),
            ("linux/arm", Some("linux/arm/v7")),
            ("linux/arm64", Some("linux/arm64/v8")),
            ("linux/riscv64", None),
            ("unknown/unknown", None),
        ] {
            let selected = select(&entries, &Platform::parse(device).unwrap());
            assert_eq!(selected.ok().cloned(), expected.map(entry), "{device}");
        }
    }

    #[test]
    fn ambiguous_manifest_and_endless_index_are_refused() {
        let entry = json!({"digest": Digest::of(b""), "size": 0, "annotations": null});
        let parse = |document: serde_json::Value| Manifest::parse(document.to_string().into());
        let both = parse(json!({"manifests": [entry], "layers": [entry]}));
        assert_eq!(both.unwrap_err().kind, ErrorKind::Invalid);
        let index = parse(json!({"manifests": [entry]})).unwrap();
        let endless = index.clone().for_platform(&Platform::native(), |_| Ok(index.clone()));
        assert_eq!(endless.unwrap_err().kind, ErrorKind::Invalid);
    }
}
