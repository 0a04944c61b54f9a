//! Loads images into containerd, from a `docker save` archive or from layer files.
//!
//! containerd has no RPC for this, so this module does what containerd's own client does. It
//! streams each file into the content store, writes a manifest for each image, and gives the
//! manifest a name once its layers are unpacked.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde::Deserialize;

use super::Containerd;
use super::client::{Client, Rpc, decode};
use super::convert::RootFs;
use super::grpc::Code;
use super::layers::{BlobReader, READ};
use super::wire::containerd::{self, WriteContentRequest};
use crate::domain::runtime::EngineErrorKind::{Conflict, InvalidSpec, Timeout, Transient};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::image_ref;
use crate::engine::ImageLoad;
use crate::engine::archive::{self, ArchiveManifest, Kind};
use crate::engine::layers::{self, Blob, Interruptible, MANIFEST_MEDIA_TYPE};
use crate::limits::{
    ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, MAX_ARCHIVE_METADATA_BYTES,
    UPLOAD_CHUNK_BYTES,
};
use crate::os::cancel::Cancel;
use crate::os::clock;

/// How long to wait for containerd's CRI to register an image after it was loaded.
const ENGINE_LOADED_MS: u64 = 15_000;
/// Maximum number of files in an image archive. A layer takes up to five files, and an image has at
/// most 127 layers.
const ARCHIVE_FILES: usize = 10_000;
const WRITE: &str = "/containerd.services.content.v1.Content/Write";
/// How long a load waits for the load lock at a time. `delete_stale_lease` holds it briefly.
const LOCK_WAIT: Duration = Duration::from_millis(ENGINE_STATE_LAG_MS);

/// An image's configuration.
#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

/// Points the name `image` at `target`, then waits until the CRI reports the image `id` under that
/// name. The CRI learns of new names asynchronously, through an event.
fn name_image(
    client: &Client,
    image: &str,
    target: containerd::Descriptor,
    id: &str,
) -> EngineResult<()> {
    // The CRI ignores the tag of a reference that has a digest.
    let name = &match image.split_once('@') {
        Some((_, digest)) => format!("{}@{digest}", image_ref::repository_of(image)),
        None => image_ref::normalize(image),
    };
    let image = containerd::NamedImage { name: name.clone(), target: Some(target) };
    let request = &containerd::NameImageRequest { image: Some(image) };
    let create = Rpc::write("tag image", name, "/containerd.services.images.v1.Images/Create");
    let update = Rpc::write("tag image", name, "/containerd.services.images.v1.Images/Update");
    match client.call::<()>(&create, request)? {
        Ok(()) => {}
        Err(status) if status.code == Code::AlreadyExists => client.request(&update, request)?,
        Err(status) => return Err(create.status_error(Transient, status)),
    }
    let deadline_ms = clock::boot_ms() + ENGINE_LOADED_MS;
    while client.image_status(name)?.is_none_or(|image| image.id != id) {
        if clock::boot_ms() > deadline_ms {
            let message = "timed out waiting for the image to appear in the CRI";
            return Err(create.error(Timeout, message));
        }
        thread::park_timeout(Duration::from_millis(ENGINE_STATE_LAG_POLL_INTERVAL_MS));
    }
    Ok(())
}

impl Containerd {
    /// Points the name `image` at the image with this ID.
    pub(crate) fn restore_tag(&self, id: &str, image: &str) -> EngineResult<()> {
        name_image(&self.client, image, self.client.image_target(id)?, id)
    }

    /// Loads the images in `archive` into containerd and returns their names. See
    /// [`Engine::load_images`](crate::engine::Engine::load_images) for the errors.
    pub(crate) fn load_images(&self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
        let rpc = Rpc::write("load images", "", WRITE);
        let Some(_guard) = self.load_lock.try_lock_for(LOCK_WAIT) else {
            return Err(rpc.error(Conflict, "another image is being loaded; try again later"));
        };
        self.with_lease(rpc, |loader| loader.load_archive(archive))
    }

    pub(in crate::engine) fn load_image(
        &self,
        image: &ImageLoad,
        cancel: &Cancel,
    ) -> EngineResult<String> {
        while !cancel.is_cancelled() {
            if let Some(_guard) = self.load_lock.try_lock_for(LOCK_WAIT) {
                let rpc = Rpc::write("load", image.name, WRITE);
                return self.with_lease(rpc, |loader| loader.load_image(image, cancel));
            }
        }
        Err(image.error("the pull was canceled"))
    }

    /// Runs `load` under a new lease. The caller holds the load lock.
    fn with_lease<T>(
        &self,
        rpc: Rpc,
        load: impl FnOnce(Loader) -> EngineResult<T>,
    ) -> EngineResult<T> {
        let lease = self.dirs.lease_name();
        delete_lease(&self.client, &lease);
        let create = Rpc { method: "/containerd.services.leases.v1.Leases/Create", ..rpc };
        let request = containerd::Lease { id: lease.clone(), sync: false };
        self.client.request::<()>(&create, &request)?;
        let rpc = Rpc { lease: Some(&lease), ..rpc };
        let loaded = load(Loader { client: &self.client, rpc, blob_count: 0 });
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

/// The state of a load in progress.
struct Loader<'a> {
    client: &'a Client,
    rpc: Rpc<'a>,
    /// The number of blobs written to containerd so far during the image load, used to give each
    /// write a unique reference.
    blob_count: usize,
}

impl Loader<'_> {
    fn load_image(mut self, image: &ImageLoad, cancel: &Cancel) -> EngineResult<String> {
        let parsed = serde_json::from_slice::<Config>(image.config);
        let diff_ids = parsed.map(|config| config.rootfs.diff_ids()).unwrap_or_default();
        if diff_ids.len() != image.layers.len() {
            return Err(image.error("the image's configuration does not match its layers"));
        }
        let client = self.client;
        let list = |base: &str| Ok(client.layer_blobs(base)?.into_iter().map(Some).collect());
        let layers = image.blobs(list, |path: &Path| {
            let (file, size) = image.open(path)?;
            self.write_blob(size, &mut Interruptible(file, cancel), BTreeMap::new())
        })?;
        let size = image.config.len() as u64;
        let config = self.write_blob(size, &mut &*image.config, BTreeMap::new())?;
        // Unpack now and not at the first create, so that a full disk fails an update before it
        // stops anything, and the sync after the load covers the unpacked files.
        let snapshot_label = client.unpack(self.rpc, &layers, &diff_ids, cancel)?;
        let manifest = self.write_manifest(&config, &layers, snapshot_label)?;
        name_image(client, image.name, manifest, &config.digest)?;
        Ok(config.digest)
    }

    fn load_archive(mut self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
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
        let repo_tags = image.repo_tags.iter().flatten();
        let names: Vec<String> = repo_tags.map(|tag| image_ref::fully_qualified(tag)).collect();
        if names.is_empty() {
            let text = "an image has no tag, and containerd cannot store untagged images";
            return Err(self.invalid_archive(text));
        }
        // Unpacking checks the layers. Otherwise an archive could take the ID of another image, and
        // make every create from that ID fail.
        let content =
            BlobReader::open(self.client, Rpc { method: READ, ..self.rpc }, &config.digest)?;
        let diff_ids = content
            .and_then(|it| serde_json::from_reader(it.take(MAX_ARCHIVE_METADATA_BYTES)).ok())
            .map(|config: Config| config.rootfs.diff_ids())
            .filter(|diff_ids| diff_ids.len() == layers.len())
            .ok_or_else(|| self.invalid_archive("a configuration does not match its layers"))?;
        let snapshot_label =
            self.client.unpack(self.rpc, &layers, &diff_ids, &Cancel::default())?;
        let manifest = self.write_manifest(&config, &layers, snapshot_label)?;
        for name in &names {
            name_image(self.client, name, manifest.clone(), &config.digest)?;
        }
        Ok(names)
    }

    /// Writes an image's manifest, with the label that keeps its snapshots.
    fn write_manifest(
        &mut self,
        config: &Blob,
        layers: &[Blob],
        label: (String, String),
    ) -> EngineResult<containerd::Descriptor> {
        let manifest = layers::manifest(config, layers);
        // containerd's `gc.ref` labels on the image manifest keep the config and layers from being
        // garbage collected after the image load's lease is deleted.
        let referenced = [config].into_iter().chain(layers).enumerate();
        let gc_labels = referenced
            .map(|(n, blob)| (format!("containerd.io/gc.ref.content.{n}"), blob.digest.clone()));
        let size = manifest.len() as u64;
        let blob =
            self.write_blob(size, &mut manifest.as_bytes(), gc_labels.chain([label]).collect())?;
        Ok(containerd::Descriptor::new(MANIFEST_MEDIA_TYPE, &blob))
    }

    /// Streams `size` bytes into containerd's content store as one blob.
    fn write_blob(
        &mut self,
        size: u64,
        content: &mut dyn Read,
        labels: BTreeMap<String, String>,
    ) -> EngineResult<Blob> {
        self.blob_count += 1;
        let reference = format!("{}-{}", self.rpc.lease.unwrap_or_default(), self.blob_count);
        let total = i64::try_from(size).unwrap_or(i64::MAX);
        let action = containerd::WRITE;
        let mut request = WriteContentRequest { action, reference, total, ..Default::default() };
        let timeout = self.client.timeouts.stall;
        let failed = |failure| self.client.to_engine_error(&self.rpc, &failure, timeout);
        let mut stream = self.client.bidi_stream(&self.rpc)?;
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
