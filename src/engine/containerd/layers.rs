//! Reads the layers of an image from containerd's content store, and unpacks layers into snapshots.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes};
use serde::Deserialize;

use super::Containerd;
use super::client::{Client, Rpc, decode};
use super::grpc::connection::Stream;
use super::grpc::{Code, Status};
use super::wire::containerd;
use crate::domain::runtime::EngineErrorKind::{ImageNotFound, Transient};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Digest;
use crate::engine::layers::{Blob, LAYER_MEDIA_TYPE, LayerExport};
use crate::limits::{ENGINE_REPLY_BYTES, ENGINE_UNPACK_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

pub(super) const READ: &str = "/containerd.services.content.v1.Content/Read";
const STAT: &str = "/containerd.services.snapshots.v1.Snapshots/Stat";
const PREPARE: &str = "/containerd.services.snapshots.v1.Snapshots/Prepare";
const COMMIT: &str = "/containerd.services.snapshots.v1.Snapshots/Commit";
const APPLY: &str = "/containerd.services.diff.v1.Diff/Apply";

/// Maximum number of an image's manifests that are searched for that of the device's platform.
const SEARCHED_MANIFESTS: usize = 256;

/// An image manifest or an index.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Manifest {
    config: Option<Blob>,
    layers: Vec<Blob>,
    manifests: Vec<Blob>,
}

impl Containerd {
    pub(in crate::engine) fn image_layers(&self, id: &str) -> EngineResult<Option<Vec<Digest>>> {
        Ok(self.client.image_status(id)?.map(|image| image.diff_ids))
    }

    pub(in crate::engine) fn export_layers(&self, export: &mut LayerExport) -> EngineResult<()> {
        let rpc = Rpc::read("export image", export.id, READ);
        let diff_ids = self.image_layers(export.id)?;
        let diff_ids = diff_ids.ok_or_else(|| rpc.error(ImageNotFound, "no such image"))?;
        for (diff_id, blob) in diff_ids.iter().zip(self.client.layer_blobs(export.id)?) {
            if export.missing.contains(diff_id)
                && let Some(mut content) = BlobReader::open(&self.client, rpc, &blob.digest)?
            {
                export.offer(&mut content)?;
            }
        }
        Ok(())
    }
}

impl Client {
    /// Returns the layers in the manifest of the image with this ID. containerd may have discarded
    /// their blobs after unpacking them.
    pub fn layer_blobs(&self, id: &str) -> EngineResult<Vec<Blob>> {
        let rpc = Rpc::read("read the manifest of", id, READ);
        let mut digests = vec![self.image_target(id)?.digest];
        for index in 0..SEARCHED_MANIFESTS {
            let Some(digest) = digests.get(index) else { break };
            // The manifests of other platforms have usually not been pulled.
            let Some(content) = BlobReader::open(self, rpc, digest)? else { continue };
            let manifest: Manifest = serde_json::from_reader(content.take(ENGINE_REPLY_BYTES))
                .map_err(|error| rpc.error(Transient, error.to_string()))?;
            if manifest.config.is_some_and(|config| config.digest == id) {
                return Ok(manifest.layers);
            }
            digests.extend(manifest.manifests.into_iter().map(|child| child.digest));
        }
        Err(rpc.error(Transient, "containerd has no manifest for the image"))
    }

    /// Unpacks the layers that have no snapshot yet, under the lease of `rpc`. Returns the label
    /// that keeps the snapshots from being garbage collected.
    pub fn unpack(
        &self,
        rpc: Rpc,
        layers: &[Blob],
        diff_ids: &[Digest],
        cancel: &Cancel,
    ) -> EngineResult<(String, String)> {
        let snapshotter = self.snapshotter()?;
        let mut parent = String::new();
        for (blob, diff_id) in layers.iter().zip(diff_ids) {
            if cancel.is_cancelled() {
                return Err(rpc.error(Transient, "the pull was canceled"));
            }
            // A snapshot is named after its chain ID, which the OCI image specification defines.
            let chain_id = match parent.as_str() {
                "" => diff_id.to_string(),
                _ => Digest::of(format!("{parent} {diff_id}").as_bytes()).to_string(),
            };
            let snapshot = containerd::SnapshotRequest {
                snapshotter: snapshotter.clone(),
                key: chain_id.clone(),
                parent: std::mem::replace(&mut parent, chain_id),
            };
            match self.call::<()>(&Rpc { method: STAT, ..rpc }, &snapshot)? {
                Ok(()) => {}
                Err(status) if status.code == Code::NotFound => {
                    self.create_snapshot(rpc, snapshot, blob, diff_id)?;
                }
                Err(status) => return Err(rpc.status_error(Transient, status)),
            }
        }
        Ok((format!("containerd.io/gc.ref.snapshot.{snapshotter}"), parent))
    }

    fn create_snapshot(
        &self,
        rpc: Rpc,
        mut snapshot: containerd::SnapshotRequest,
        blob: &Blob,
        diff_id: &Digest,
    ) -> EngineResult<()> {
        // Snapshotters recognize an unpack by the prefix of the key.
        let key = format!("extract-{} {}", clock::boot_ms(), snapshot.key);
        let name = std::mem::replace(&mut snapshot.key, key);
        let containerd::PrepareSnapshotResponse { mounts } =
            self.request(&Rpc { method: PREPARE, ..rpc }, &snapshot)?;
        let diff = Some(containerd::Descriptor::new(LAYER_MEDIA_TYPE, blob));
        let (apply, timeout) =
            (Rpc { method: APPLY, ..rpc }, Duration::from_millis(ENGINE_UNPACK_MS));
        let containerd::ApplyResponse { applied } = self
            .call_with_timeout(&apply, &containerd::ApplyRequest { diff, mounts }, timeout)?
            .map_err(|status| rpc.status_error(Transient, status))?;
        if applied.is_none_or(|applied| applied.digest != diff_id.as_str()) {
            return Err(rpc.error(Transient, format!("{} is not layer {diff_id}", blob.digest)));
        }
        let containerd::SnapshotRequest { snapshotter, key, .. } = snapshot;
        let commit = containerd::CommitSnapshotRequest { snapshotter, name, key };
        match self.call_with_timeout::<()>(&Rpc { method: COMMIT, ..rpc }, &commit, timeout)? {
            // A pull may have unpacked the same layer in the meantime.
            Err(status) if status.code != Code::AlreadyExists => {
                Err(rpc.status_error(Transient, status))
            }
            _ => Ok(()),
        }
    }
}

/// Streams a blob from containerd's content store.
pub(super) struct BlobReader<'a> {
    client: &'a Client,
    rpc: Rpc<'a>,
    stream: Stream,
    chunk: Bytes,
}

impl<'a> BlobReader<'a> {
    /// Returns `None` if containerd does not have the blob.
    pub fn open(client: &'a Client, rpc: Rpc<'a>, digest: &str) -> EngineResult<Option<Self>> {
        let request = containerd::ReadContentRequest { digest: digest.to_owned() };
        let stream = client.stream(client.connect(&rpc)?, &rpc, &request)?;
        let mut reader = Self { client, rpc, stream, chunk: Bytes::new() };
        match reader.receive()? {
            Ok(()) => Ok(Some(reader)),
            Err(status) if status.code == Code::NotFound => Ok(None),
            Err(status) => Err(rpc.status_error(Transient, status)),
        }
    }

    /// Waits for the next chunk, which stays empty at the end of the blob.
    fn receive(&mut self) -> EngineResult<Result<(), Status>> {
        let timeout = self.client.timeouts.stall;
        while self.chunk.is_empty() {
            let next = self.stream.next(Some(clock::boot_ms_after(timeout)));
            match next.map_err(|it| self.client.to_engine_error(&self.rpc, &it, timeout))? {
                Ok(Some(message)) => {
                    self.chunk =
                        decode::<containerd::ReadContentResponse>(&self.rpc, message)?.data;
                }
                end => return Ok(end.map(drop)),
            }
        }
        Ok(Ok(()))
    }
}

impl Read for BlobReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let received = self.receive().map_err(io::Error::other)?;
        received.map_err(|status| io::Error::other(status.message))?;
        let length = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
