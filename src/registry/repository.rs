//! Reads the images and artifacts of one repository.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use ureq::http::Method;

use super::client::{Client, Payload};
use super::error::{self, Result};
use super::manifest::{self, ACCEPT, Descriptor, Manifest};
use super::platform::Platform;
use super::rate::Meter;
use super::transfer::{Checksum, Transfer};
use crate::domain::spec::image_ref::path_of;
use crate::domain::spec::{Digest, Registry};
use crate::limits::{
    DOWNLOAD_STALL_MS, PULL_LAYERS, REGISTRY_MANIFEST_BYTES, REGISTRY_METADATA_BYTES,
    REGISTRY_REFERRER_PAGES,
};
use crate::os::atomic_file;
use crate::os::cancel::Cancel;

/// One repository in an OCI registry.
pub struct Repository {
    pub(super) client: Client,
    /// The repository's name without the host.
    pub(super) path: String,
    cache: Option<PathBuf>,
}

/// An image for one platform. Every part is verified against the digest that refers to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResolvedImage {
    /// The digest of what the reference names, which is an index or `manifest`.
    pub digest: Digest,
    /// The manifest for the platform.
    pub manifest: Manifest,
    /// The digest of `config`.
    pub config_digest: Digest,
    /// The image's configuration, as JSON.
    pub config: Vec<u8>,
    /// The digest of the uncompressed content of each of the manifest's layers.
    pub diff_ids: Vec<Digest>,
    /// When the image was built, in Unix milliseconds, if its configuration says so.
    pub created_ms: Option<i64>,
}

#[derive(Deserialize)]
struct ImageConfig {
    created: Option<String>,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<Digest>>,
}

impl Repository {
    /// Prepares requests to the repository of `image`, without sending one. They fail once `cancel`
    /// is triggered, even if other calls have used that token in the meantime.
    pub fn open(
        registry: &Registry,
        image: &str,
        meter: Arc<Meter>,
        cancel: &Cancel,
    ) -> Result<Self> {
        let stall_timeout = Duration::from_millis(DOWNLOAD_STALL_MS);
        let client = Client::new(registry, stall_timeout, meter, cancel)?;
        Ok(Self { client, path: path_of(image), cache: None })
    }

    /// Keeps manifests and small blobs in `directory`, which is created when needed, so that
    /// reading one again by its digest takes no request. The caller deletes the directory.
    pub fn with_cache(self, directory: PathBuf) -> Self {
        Self { cache: Some(directory), ..self }
    }

    /// Gives each request one attempt of at most `timeout`, for a lookup that a user waits for.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.client.set_timeout(timeout);
        self
    }

    /// Returns the number of bytes in the response bodies so far.
    pub fn received_bytes(&self) -> u64 {
        self.client.received_bytes()
    }

    /// Returns the digest that `tag` points to, as the registry states it. Takes one HEAD request,
    /// unless the registry leaves the digest out.
    pub fn head(&mut self, tag: &str) -> Result<Digest> {
        let path = format!("v2/{}/manifests/{tag}", self.path);
        let announced = self.client.retry(|client| {
            let url = client.url(&path)?;
            let response = client.send(&Method::HEAD, &url, &[ACCEPT], Payload::None)?;
            response.check_status()?;
            Ok(response.header("docker-content-digest").and_then(Digest::parse))
        });
        match announced.map_err(error::failed_to(format!("look up the tag {tag}")))? {
            Some(digest) => Ok(digest),
            None => Ok(self.manifest(tag)?.descriptor.digest),
        }
    }

    /// Returns a manifest or an index. Fails with `Pull(NotFound)` if the registry has none.
    pub fn manifest(&mut self, tag_or_digest: &str) -> Result<Manifest> {
        if let Some(bytes) = Digest::parse(tag_or_digest).and_then(|digest| self.cached(&digest)) {
            return Manifest::parse(bytes);
        }
        let manifest = manifest::read(&mut self.client, &self.path, tag_or_digest)?;
        self.store(&manifest.descriptor.digest, &manifest.bytes);
        Ok(manifest)
    }

    /// Returns the verified content of a small blob, such as a configuration.
    pub fn blob(&mut self, blob: &Descriptor) -> Result<Vec<u8>> {
        if let Some(bytes) = self.cached(&blob.digest) {
            return Ok(bytes);
        }
        let path = self.blob_path(blob);
        let bytes = self.client.retry(|client| {
            let url = client.url(&path)?;
            let bytes =
                client.get(&url, &[])?.into_bytes(blob.size.min(REGISTRY_METADATA_BYTES))?;
            (Digest::of(&bytes) == blob.digest).then_some(bytes).ok_or_else(error::digest_mismatch)
        });
        let bytes = bytes.map_err(error::failed_to(format!("read the blob {}", blob.digest)))?;
        self.store(&blob.digest, &bytes);
        Ok(bytes)
    }

    /// Returns the image for `platform` that a tag or digest names.
    pub fn resolve(&mut self, tag_or_digest: &str, platform: &Platform) -> Result<ResolvedImage> {
        let named = self.manifest(tag_or_digest)?;
        let digest = named.descriptor.digest.clone();
        let manifest = named.for_platform(platform, |digest| self.manifest(digest))?;
        let not_an_image = || error::invalid(format_args!("{digest} is not a container image"));
        let descriptor = manifest.config.as_ref().ok_or_else(not_an_image)?;
        let (config_digest, config) = (descriptor.digest.clone(), self.blob(descriptor)?);
        let parsed: ImageConfig = serde_json::from_slice(&config).map_err(|_| not_an_image())?;
        let diff_ids = parsed.rootfs.diff_ids.unwrap_or_default();
        if diff_ids.len() != manifest.layers.len() || diff_ids.len() > PULL_LAYERS {
            return Err(error::invalid(format_args!(
                "the image's manifest has {} layers and its configuration {}; expected the same \
                 number, and at most {PULL_LAYERS}",
                manifest.layers.len(),
                diff_ids.len()
            )));
        }
        let created = parsed.created.and_then(|text| text.parse::<jiff::Timestamp>().ok());
        let created_ms = created.map(|created| created.as_millisecond());
        Ok(ResolvedImage { digest, manifest, config_digest, config, diff_ids, created_ms })
    }

    /// Lists the manifests that refer to `subject`, with the referrers API or else with its
    /// fallback tag. The list is empty only if the registry says that there are none.
    pub fn referrers(&mut self, subject: &Digest) -> Result<Vec<Descriptor>> {
        let path = format!("v2/{}/referrers/{subject}", self.path);
        let listed = self.client.retry(|client| list_referrers(client, &path));
        match listed.map_err(error::failed_to(format!("list the referrers of {subject}")))? {
            Some(referrers) => Ok(referrers),
            None => {
                Ok(self.fallback_index(subject)?.map_or_else(Vec::new, |index| index.manifests))
            }
        }
    }

    /// Downloads `blob` to `path`, verifies it and syncs it. Continues from what an earlier call
    /// left, and makes no request if that is the whole blob. Side files are named `PATH.*`.
    ///
    /// `progress` gets the number of bytes on disk, after every read from the network.
    pub fn download(
        &mut self,
        blob: &Descriptor,
        path: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let transfer = Transfer {
            source: &self.blob_path(blob),
            client: &mut self.client,
            size: blob.size,
            checksum: (Sha256::new(), &blob.digest),
            may_be_html: false,
            path,
            progress,
        };
        transfer.run().map_err(error::failed_to(format!("download {:.12}", blob.digest.hex())))?;
        Ok(path.parent().map_or(Ok(()), atomic_file::sync_directory)?)
    }

    /// Returns the manifest under the fallback tag of `subject`, which should be an index.
    pub(super) fn fallback_index(&mut self, subject: &Digest) -> Result<Option<Manifest>> {
        match manifest::read(&mut self.client, &self.path, &fallback_tag(subject)) {
            Err(error) if error.is_not_found() => Ok(None),
            result => result.map(Some),
        }
    }

    pub(super) fn blob_path(&self, blob: &Descriptor) -> String {
        format!("v2/{}/blobs/{}", self.path, blob.digest)
    }

    fn cached(&self, digest: &Digest) -> Option<Vec<u8>> {
        let path = self.cache.as_ref()?.join(digest.hex());
        // The caller may download layers to the same directory.
        path.metadata().ok().filter(|metadata| metadata.len() <= REGISTRY_METADATA_BYTES)?;
        fs::read(path).ok().filter(|bytes| Digest::of(bytes) == *digest)
    }

    fn store(&self, digest: &Digest, bytes: &[u8]) {
        let Some(directory) = &self.cache else { return };
        let write = || -> io::Result<()> {
            atomic_file::create_private_directory(directory)?;
            let path = directory.join(digest.hex());
            atomic_file::replace(&path, 0o600, &mut |file| file.write_all(bytes))
        };
        if self.cached(digest).is_none()
            && let Err(error) = write()
        {
            log::debug!("failed to cache {digest} in {}: {error}", directory.display());
        }
    }
}

/// Returns the tag of the index that lists the referrers of `subject` in a registry without the
/// referrers API.
pub(super) fn fallback_tag(subject: &Digest) -> String {
    format!("sha256-{}", subject.hex())
}

/// Reads all pages of the referrers API. Returns `None` if the registry does not have that API.
fn list_referrers(client: &mut Client, path: &str) -> Result<Option<Vec<Descriptor>>> {
    let mut url = client.url(path)?;
    let (mut referrers, mut remaining_bytes) = (Vec::new(), REGISTRY_MANIFEST_BYTES);
    for page in 0..REGISTRY_REFERRER_PAGES {
        let response = client.get(&url, &[ACCEPT])?;
        // The specification asks for 404, but registries also reject an unknown path in other ways.
        if page == 0 && matches!(response.status().as_u16(), 400 | 404..=406) {
            return Ok(None);
        }
        let next = response.next_page()?;
        let index = Manifest::parse(response.into_bytes(remaining_bytes)?)?;
        if !index.is_index() {
            return Err(error::invalid("the response is not an OCI index"));
        }
        remaining_bytes -= index.descriptor.size;
        referrers.extend(index.manifests);
        let Some(next) = next else { return Ok(Some(referrers)) };
        url = next;
    }
    Err(error::invalid(format_args!("the list has more than {REGISTRY_REFERRER_PAGES} pages")))
}

impl Checksum for (Sha256, &Digest) {
    fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn matches(self) -> bool {
        Digest::finish(self.0) == *self.1
    }
}
