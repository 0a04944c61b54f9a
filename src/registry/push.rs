//! Publishes artifacts that refer to an image.

use std::path::Path;

use serde_json::{Value, json};
use ureq::http::Method;

use super::client::{Payload, Response};
use super::error::{self, Result};
use super::manifest::{Descriptor, Manifest, OCI_INDEX};
use super::repository::{Repository, fallback_tag};
use crate::domain::spec::Digest;

impl Repository {
    /// Uploads the file at `path` as `blob`, unless the repository has that blob.
    pub fn push_blob(&mut self, blob: &Descriptor, path: &Path) -> Result<()> {
        let (existing, uploads) =
            (self.blob_path(blob), format!("v2/{}/blobs/uploads/", self.path));
        let pushed = self.client.retry(|client| {
            let url = client.url(&existing)?;
            if client.send(&Method::HEAD, &url, &[], Payload::None)?.status().is_success() {
                return Ok(());
            }
            let url = client.url(&uploads)?;
            let session = client.send(&Method::POST, &url, &[], Payload::Bytes(&[]))?;
            session.check_status()?;
            let location = session.header("location");
            let location = location.ok_or_else(|| error::other("the response has no location"))?;
            let url = session.url.join(location)?.with_parameter("digest", blob.digest.as_str())?;
            let headers = [("content-type", "application/octet-stream")];
            client.send(&Method::PUT, &url, &headers, Payload::File(path))?.check_status()
        });
        pushed.map_err(error::failed_to(format!("push the blob {}", blob.digest)))
    }

    /// Uploads a manifest that has a `subject`, by its digest. In a registry without the referrers
    /// API, also adds it to the index under the subject's fallback tag.
    pub fn push_referrer(&mut self, manifest: &[u8]) -> Result<()> {
        let Manifest { mut descriptor, config, subject, .. } = Manifest::parse(manifest.to_vec())?;
        let subject = subject.ok_or_else(|| error::invalid("the OCI manifest has no subject"))?;
        let response =
            self.put_manifest(descriptor.digest.as_str(), &descriptor.media_type, manifest)?;
        if response.header("oci-subject").is_some() {
            return Ok(());
        }
        descriptor.artifact_type = descriptor.artifact_type.or(config.map(|one| one.media_type));
        self.add_to_fallback_index(&subject.digest, &descriptor)
    }

    fn add_to_fallback_index(&mut self, subject: &Digest, entry: &Descriptor) -> Result<()> {
        let tag = fallback_tag(subject);
        let mut index: Value = match self.fallback_index(subject)? {
            None => json!({"schemaVersion": 2, "mediaType": OCI_INDEX}),
            Some(old) if old.manifests.iter().any(|other| other.digest == entry.digest) => {
                return Ok(());
            }
            // Edited as JSON, which keeps the unknown fields in the entries of other tools.
            Some(old) => Some(&old)
                .filter(|old| old.is_index())
                .and_then(|old| serde_json::from_slice(&old.bytes).ok().filter(Value::is_object))
                .ok_or_else(|| error::invalid(format_args!("the tag {tag} is not an OCI index")))?,
        };
        match &mut index["manifests"] {
            Value::Array(entries) => entries.push(json!(entry)),
            missing => *missing = json!([entry]),
        }
        self.put_manifest(&tag, OCI_INDEX, index.to_string().as_bytes()).map(drop)
    }

    fn put_manifest(&mut self, name: &str, media_type: &str, bytes: &[u8]) -> Result<Response> {
        let path = format!("v2/{}/manifests/{name}", self.path);
        let response = self.client.retry(|client| {
            let (url, headers) = (client.url(&path)?, [("content-type", media_type)]);
            let response = client.send(&Method::PUT, &url, &headers, Payload::Bytes(bytes))?;
            response.check_status().map(|()| response)
        });
        response.map_err(error::failed_to(format!("push the OCI manifest {name}")))
    }
}
