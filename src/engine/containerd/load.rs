//! Loads images from a `docker save` archive into containerd.
//!
//! containerd has no RPC for this, so this module does what containerd's own client does. It
//! streams each file into the content store, writes a manifest for each image, and gives the
//! manifest a name. The layers are unpacked when the first container is created from the image.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use super::Containerd;
use super::client::{Client, Rpc, decode};
use super::grpc::Code;
use super::wire::containerd::{self, WriteContentRequest};
use crate::domain::runtime::EngineErrorKind::{Conflict, InvalidSpec, Timeout, Transient};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::image_ref;
use crate::engine::archive::{self, Kind};
use crate::limits::{
    ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, MAX_ARCHIVE_METADATA_BYTES,
    UPLOAD_CHUNK_BYTES,
};
use crate::os::clock;

/// How long to wait for containerd's CRI to register an image after it was loaded.
const ENGINE_LOADED_MS: u64 = 15_000;
/// Maximum number of files in an image archive. A layer takes up to five files, and an image has at
/// most 127 layers.
const ARCHIVE_FILES: usize = 10_000;
const MANIFEST_MEDIA_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG_MEDIA_TYPE: &str = "application/vnd.docker.container.image.v1+json";
/// The media type used for every layer, however it is compressed. containerd detects the
/// compression itself, and containerd 1.x has no media type for some formats that it can unpack.
const LAYER_MEDIA_TYPE: &str = "application/vnd.docker.image.rootfs.diff.tar";

/// The entry for one image in the `manifest.json` of a `docker save` archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ArchiveManifest {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// A file that has been written to containerd's content store.
#[derive(Clone, Debug)]
struct Blob {
    digest: String,
    size: u64,
}

/// Creates the image name `name`, or points it at another image if it exists.
fn name_image(
    client: &Client,
    name: &str,
    request: &containerd::NameImageRequest,
) -> EngineResult<()> {
    let create = Rpc::write("tag image", name, "/containerd.services.images.v1.Images/Create");
    let update = Rpc::write("tag image", name, "/containerd.services.images.v1.Images/Update");
    match client.call::<()>(&create, request)? {
        Ok(()) => Ok(()),
        Err(status) if status.code == Code::AlreadyExists => client.request(&update, request),
        Err(status) => Err(create.status_error(Transient, status)),
    }
}

impl Containerd {
    /// Points the tag `image` at the image with this ID, which is one of its names.
    pub(crate) fn restore_tag(&self, id: &str, image: &str) -> EngineResult<()> {
        let get = Rpc::read("find image", id, "/containerd.services.images.v1.Images/Get");
        let found: containerd::NameImageRequest =
            self.client.request(&get, &containerd::GetImageRequest { name: id.to_owned() })?;
        let name = image_ref::normalize(image);
        let image = found.image.map(|old| containerd::NamedImage { name: name.clone(), ..old });
        name_image(&self.client, &name, &containerd::NameImageRequest { image })
    }

    /// Loads the images in `archive` into containerd and returns their names. See
    /// [`Engine::load_images`](crate::engine::Engine::load_images) for the errors.
    pub(crate) fn load_images(&self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
        let rpc = Rpc::write("load images", "", "/containerd.services.content.v1.Content/Write");
        // Wait briefly for the image load lock, because `delete_stale_lease` also takes it for a
        // short time.
        let Some(_guard) = self.load_lock.try_lock_for(Duration::from_millis(ENGINE_STATE_LAG_MS))
        else {
            return Err(rpc.error(Conflict, "another archive is being loaded; try again later"));
        };
        let lease = self.dirs.lease_name();
        delete_lease(&self.client, &lease);
        let create = Rpc { method: "/containerd.services.leases.v1.Leases/Create", ..rpc };
        let request = containerd::Lease { id: lease.clone(), sync: false };
        self.client.request::<()>(&create, &request)?;
        let loader = ArchiveLoader { client: &self.client, rpc, lease: &lease, blob_count: 0 };
        let loaded = loader.load(archive);
        delete_lease(&self.client, &lease);
        loaded
    }

    /// Deletes the lease of an image load that was interrupted by a crash. containerd would
    /// otherwise keep the partly loaded content forever.
    pub(super) fn delete_stale_lease(&self) {
        if let Some(_guard) = self.load_lock.try_lock() {
            delete_lease(&self.client, &self.dirs.lease_name());
        }
    }
}

/// Deletes a containerd lease, which protects blobs that no image refers to yet from garbage
/// collection. An agent always uses the same lease name, so that it finds the lease after a crash.
fn delete_lease(client: &Client, name: &str) {
    let rpc = Rpc::write("load images", "", "/containerd.services.leases.v1.Leases/Delete");
    // Ignore errors: the containerd lease may not exist, and one that remains is deleted on the
    // next reconnect or image load.
    let _ = client.call::<()>(&rpc, &containerd::Lease { id: name.to_owned(), sync: true });
}

/// The state of an image archive that is being loaded into containerd.
struct ArchiveLoader<'a> {
    client: &'a Client,
    rpc: Rpc<'a>,
    lease: &'a str,
    /// The number of blobs written to containerd so far during the image load, used to give each
    /// write a unique reference.
    blob_count: usize,
}

impl ArchiveLoader<'_> {
    fn load(mut self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
        let (mut files, mut links) = (BTreeMap::new(), BTreeMap::new());
        let mut manifests = None;
        let rpc = self.rpc;
        let to_error = |error| read_error(&rpc, &error);
        archive::for_each_entry(archive, to_error, |name, kind, content| {
            match kind {
                Kind::File(size) if name == "manifest.json" => {
                    manifests = Some(self.read_manifests(size, content)?);
                }
                Kind::File(size) if size > 0 => {
                    files.insert(name, self.write_blob(size, content, BTreeMap::new())?);
                }
                Kind::Link(target) => drop(links.insert(name, target)),
                Kind::File(_) | Kind::Other => {}
            }
            if files.len() + links.len() > ARCHIVE_FILES {
                return Err(self.invalid_archive(&format!("more than {ARCHIVE_FILES} files")));
            }
            Ok(())
        })?;
        let manifests = manifests.ok_or_else(|| {
            self.invalid_archive(
                "manifest.json is missing; create the image archive with `docker save`",
            )
        })?;
        let find = |name: &str| files.get(links.get(name).map_or(name, String::as_str)).cloned();
        let mut names = Vec::new();
        for image in manifests {
            names.extend(self.create_image(&image, &find)?);
        }
        Ok(names)
    }

    fn read_manifests(&self, size: u64, file: &mut dyn Read) -> EngineResult<Vec<ArchiveManifest>> {
        if size > MAX_ARCHIVE_METADATA_BYTES {
            return Err(self.invalid_archive("manifest.json is too large"));
        }
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(|error| read_error(&self.rpc, &error))?;
        serde_json::from_slice(&text).map_err(|error| {
            self.invalid_archive(&format!("failed to parse manifest.json: {error}"))
        })
    }

    /// Creates an image from blobs that are already in containerd's content store, and returns the
    /// image's names.
    fn create_image(
        &mut self,
        image: &ArchiveManifest,
        find: &dyn Fn(&str) -> Option<Blob>,
    ) -> EngineResult<Vec<String>> {
        let blob = |name: &String| {
            find(name).ok_or_else(|| self.invalid_archive(&format!("{name} is missing")))
        };
        let config = blob(&image.config)?;
        let layers = image.layers.iter().map(blob).collect::<Result<Vec<_>, _>>()?;
        let manifest = manifest(&config, &layers).to_string();
        // containerd's `gc.ref` labels on the image manifest keep the config and layers from being
        // garbage collected after the image load's lease is deleted.
        let referenced = [&config].into_iter().chain(&layers).enumerate();
        let gc_labels = referenced
            .map(|(n, blob)| (format!("containerd.io/gc.ref.content.{n}"), blob.digest.clone()));
        let size = manifest.len() as u64;
        let manifest = self.write_blob(size, &mut manifest.as_bytes(), gc_labels.collect())?;
        let repo_tags = image.repo_tags.iter().flatten();
        let names: Vec<String> = repo_tags.map(|tag| image_ref::fully_qualified(tag)).collect();
        if names.is_empty() {
            let text = "an image has no tag, and containerd cannot store untagged images";
            return Err(self.invalid_archive(text));
        }
        for name in &names {
            self.tag_image(name, &manifest, &config.digest)?;
        }
        Ok(names)
    }

    /// Gives an image manifest a name in containerd, then waits until the CRI reports the image.
    /// The CRI learns of new images asynchronously, through an event.
    fn tag_image(&self, name: &str, manifest: &Blob, id: &str) -> EngineResult<()> {
        let target = containerd::Descriptor {
            media_type: MANIFEST_MEDIA_TYPE.to_owned(),
            digest: manifest.digest.clone(),
            size: i64::try_from(manifest.size).unwrap_or(i64::MAX),
        };
        let image = containerd::NamedImage { name: name.to_owned(), target: Some(target) };
        let request = containerd::NameImageRequest { image: Some(image) };
        name_image(self.client, name, &request)?;
        let deadline_ms = clock::boot_ms() + ENGINE_LOADED_MS;
        while self.client.image_status(name)?.is_none_or(|image| image.id != id) {
            if clock::boot_ms() > deadline_ms {
                let message = "timed out waiting for the image to appear in the CRI";
                return Err(EngineError::new(Timeout, "tag image", name, message));
            }
            thread::park_timeout(Duration::from_millis(ENGINE_STATE_LAG_POLL_INTERVAL_MS));
        }
        Ok(())
    }

    /// Streams `size` bytes into containerd's content store as one blob.
    fn write_blob(
        &mut self,
        size: u64,
        content: &mut dyn Read,
        labels: BTreeMap<String, String>,
    ) -> EngineResult<Blob> {
        self.blob_count += 1;
        let reference = format!("{}-{}", self.lease, self.blob_count);
        let total = i64::try_from(size).unwrap_or(i64::MAX);
        let action = containerd::WRITE;
        let mut request = WriteContentRequest { action, reference, total, ..Default::default() };
        let timeout = self.client.timeouts.stall;
        let failed = |failure| self.client.to_engine_error(&self.rpc, &failure, timeout);
        let mut stream = self.client.bidi_stream(&self.rpc, "containerd-lease", self.lease)?;
        let mut blob = Blob { digest: String::new(), size };
        let mut chunk = vec![0; UPLOAD_CHUNK_BYTES];
        loop {
            let length = content.read(&mut chunk).map_err(|error| read_error(&self.rpc, &error))?;
            request.data = chunk[..length].to_vec();
            if length == 0 {
                request.action = containerd::COMMIT;
                request.labels = labels.clone();
            }
            let deadline_ms = clock::boot_ms_after(timeout);
            match stream.round_trip(&request, deadline_ms).map_err(failed)? {
                Ok(response) => {
                    let response: containerd::WriteContentResponse = decode(&self.rpc, response)?;
                    request.offset = response.offset;
                    blob.digest = response.digest;
                }
                // containerd's content store already has the uploaded blob, from another image or
                // an earlier image load.
                Err(status) if length == 0 && status.code == Code::AlreadyExists => {}
                Err(status) => return Err(self.rpc.status_error(Transient, status)),
            }
            if length == 0 {
                return Ok(blob);
            }
        }
    }

    fn invalid_archive(&self, reason: &str) -> EngineError {
        self.rpc.error(InvalidSpec, format!("invalid image archive: {reason}"))
    }
}

fn read_error(rpc: &Rpc, error: &io::Error) -> EngineError {
    let text = match error.kind() {
        io::ErrorKind::InvalidData => "the upload is not a tar archive".to_owned(),
        _ => format!("the upload was interrupted: {error}"),
    };
    rpc.error(InvalidSpec, text)
}

fn manifest(config: &Blob, layers: &[Blob]) -> Value {
    let describe = |kind: &str, Blob { digest, size }: &Blob| -> Value {
        json!({"mediaType": kind, "digest": digest, "size": size})
    };
    json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_MEDIA_TYPE,
        "config": describe(CONFIG_MEDIA_TYPE, config),
        "layers": layers.iter().map(|layer| describe(LAYER_MEDIA_TYPE, layer)).collect::<Vec<_>>(),
    })
}
