//! Builds images of several layers in memory, for pushing to a registry.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Command;
use std::sync::Arc;

use bargee::domain::spec::Digest;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::engine::script;
use super::model_registry::OCI_MANIFEST;

/// An OCI image for this machine. The same calls always build the same bytes, so an engine that
/// tests share may already have a layer unless its content is unique.
#[derive(Clone, Default)]
pub struct TestImage {
    /// The layers, lowest first.
    pub layers: Vec<Arc<TestLayer>>,
    is_zstd: bool,
    mtime: u64,
    created: Option<String>,
    labels: BTreeMap<String, String>,
}

/// One layer of a [`TestImage`].
pub struct TestLayer {
    pub tar: Vec<u8>,
    pub diff_id: Digest,
    /// The compressed tar archive, as a registry stores it.
    pub blob: Vec<u8>,
    /// The digest of `blob`.
    pub digest: Digest,
}

impl TestImage {
    /// Returns an image whose only layer has `/busybox`.
    pub fn busybox() -> Self {
        Self::default().with_busybox()
    }

    /// Adds a layer that has `/busybox`.
    pub fn with_busybox(self) -> Self {
        let path = Command::new(script()).arg("busybox").output().unwrap().stdout;
        let program = std::fs::read(String::from_utf8(path).unwrap().trim()).unwrap();
        self.layer(&[("busybox", &program)])
    }

    /// Adds a layer with these paths and contents. All files are executable.
    pub fn layer(self, files: &[(&str, &[u8])]) -> Self {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Regular);
            header.set_size(content.len() as u64);
            header.set_mode(0o755);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(self.mtime);
            builder.append_data(&mut header, path.trim_start_matches('/'), *content).unwrap();
        }
        self.tar_layer(builder.into_inner().unwrap())
    }

    /// Adds an uncompressed tar archive as a layer.
    pub fn tar_layer(mut self, tar: Vec<u8>) -> Self {
        let blob = if self.is_zstd {
            zstd::encode_all(tar.as_slice(), 1).unwrap()
        } else {
            let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            gzip.write_all(&tar).unwrap();
            gzip.finish().unwrap()
        };
        let (diff_id, digest) = (Digest::of(&tar), Digest::of(&blob));
        self.layers.push(Arc::new(TestLayer { tar, diff_id, blob, digest }));
        self
    }

    /// Sets the modification time of the files in the layers that are added later.
    pub fn mtime(self, seconds: u64) -> Self {
        Self { mtime: seconds, ..self }
    }

    /// Compresses all layers with zstd instead of gzip.
    pub fn zstd(mut self) -> Self {
        self.is_zstd = true;
        let layers = std::mem::take(&mut self.layers);
        layers.iter().fold(self, |image, layer| image.tar_layer(layer.tar.clone()))
    }

    /// Sets the image's creation time, in RFC 3339 format.
    pub fn created(self, time: &str) -> Self {
        Self { created: Some(time.to_owned()), ..self }
    }

    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.labels.insert(key.to_owned(), value.to_owned());
        self
    }

    pub fn diff_ids(&self) -> Vec<Digest> {
        self.layers.iter().map(|layer| layer.diff_id.clone()).collect()
    }

    /// Returns the compressed size of each layer.
    pub fn layer_bytes(&self) -> Vec<u64> {
        self.layers.iter().map(|layer| layer.blob.len() as u64).collect()
    }

    pub fn config(&self) -> Vec<u8> {
        let config = json!({
            "os": "linux",
            "architecture": architecture(),
            "created": self.created.as_deref().unwrap_or("2024-01-01T00:00:00Z"),
            "config": {"Cmd": ["/busybox"], "Labels": self.labels},
            "rootfs": {"type": "layers", "diff_ids": self.diff_ids()},
            "history": vec![json!({"created_by": "test"}); self.layers.len()],
        });
        config.to_string().into_bytes()
    }

    pub fn config_digest(&self) -> Digest {
        Digest::of(&self.config())
    }

    pub fn manifest(&self) -> Vec<u8> {
        let compression = if self.is_zstd { "zstd" } else { "gzip" };
        let kind = format!("application/vnd.oci.image.layer.v1.tar+{compression}");
        let describe = |layer: &Arc<TestLayer>| {
            let (digest, size) = (&layer.digest, layer.blob.len());
            json!({"mediaType": kind, "digest": digest, "size": size})
        };
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": descriptor("application/vnd.oci.image.config.v1+json", &self.config()),
            "layers": self.layers.iter().map(describe).collect::<Vec<_>>(),
        });
        manifest.to_string().into_bytes()
    }
}

/// Returns the OCI descriptor of `content`.
pub fn descriptor(media_type: &str, content: &[u8]) -> Value {
    json!({"mediaType": media_type, "digest": Digest::of(content), "size": content.len()})
}

/// Returns this machine's architecture as images name it.
pub fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

/// Returns `len` bytes that cannot be compressed, and that depend only on `seed`.
pub fn noise(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(1).max(1);
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        // Marsaglia's xorshift generator, which is fast enough without optimization.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}
