//! Stores deltas in a registry, as the layers of OCI artifacts that refer to an image's manifest.

use serde_json::json;

use crate::domain::spec::Digest;
use crate::registry::{self, Descriptor, ErrorKind, OCI_MANIFEST, Repository};

const ARTIFACT_TYPE: &str = "application/vnd.bargee.delta.v1";
const DELTA_TYPE: &str = "application/vnd.tar-diff";
const FROM: &str = "bargee.delta.from";
const TO: &str = "bargee.delta.to";
/// Each run of `bargee image delta` adds at most one artifact to a manifest.
const MAX_ARTIFACTS: usize = 16;

/// The configuration blob of an artifact that needs none.
pub(super) const EMPTY_CONFIG: &[u8] = b"{}";

/// A delta in a registry. Nothing vouches for what it claims.
#[derive(Clone, Debug)]
pub struct Delta {
    /// The diff ID of the layer that the delta is applied to.
    pub from: Digest,
    /// The diff ID of the layer that results.
    pub to: Digest,
    /// The delta itself.
    pub blob: Descriptor,
}

impl Delta {
    pub(super) fn new(from: &Digest, to: &Digest, content: Digest, size: u64) -> Self {
        let mut blob = Descriptor::new(DELTA_TYPE, content, size);
        blob.annotations = [(FROM.into(), from.to_string()), (TO.into(), to.to_string())].into();
        Self { from: from.clone(), to: to.clone(), blob }
    }

    fn parse(blob: Descriptor) -> Option<Self> {
        let diff_id = |key| Digest::parse(blob.annotations.get(key)?);
        let (from, to) = (diff_id(FROM)?, diff_id(TO)?);
        (blob.media_type == DELTA_TYPE).then_some(Self { from, to, blob })
    }
}

/// Returns the deltas that lead to layers of the platform's image manifest `manifest`.
///
/// This lists the referrers, and makes one more request for each of at most 16 artifacts. An
/// artifact that is malformed or was deleted is skipped.
pub fn find(repository: &mut Repository, manifest: &Digest) -> registry::Result<Vec<Delta>> {
    let mut artifacts = repository.referrers(manifest)?;
    artifacts.retain(|artifact| artifact.artifact_type.as_deref() == Some(ARTIFACT_TYPE));
    let mut deltas = Vec::new();
    for artifact in artifacts.iter().rev().take(MAX_ARTIFACTS) {
        match repository.manifest(artifact.digest.as_str()) {
            Ok(found) => deltas.extend(found.layers.into_iter().filter_map(Delta::parse)),
            Err(error) if error.is_not_found() => {}
            Err(error) if matches!(error.kind, ErrorKind::DigestMismatch | ErrorKind::Invalid) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(deltas)
}

/// Returns the manifest of an artifact that attaches `deltas` to the image manifest `subject`.
pub(super) fn manifest(subject: &Descriptor, deltas: &[Delta]) -> Vec<u8> {
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": OCI_MANIFEST,
        "artifactType": ARTIFACT_TYPE,
        "config": empty_config(),
        "layers": deltas.iter().map(|delta| &delta.blob).collect::<Vec<_>>(),
        "subject": Descriptor::new(&subject.media_type, subject.digest.clone(), subject.size),
    });
    manifest.to_string().into_bytes()
}

pub(super) fn empty_config() -> Descriptor {
    Descriptor::of("application/vnd.oci.empty.v1+json", EMPTY_CONFIG)
}
