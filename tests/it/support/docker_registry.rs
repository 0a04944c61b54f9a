//! Runs the real `docker-registry` (CNCF Distribution), and pushes images and artifacts to it.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::json;
use tempfile::TempDir;

use super::agent::write_file;
use super::images::{TestImage, descriptor};
use super::model_registry::{EMPTY_CONFIG, Layer, OCI_MANIFEST, artifact_manifest, sha256};
use super::{free_port, until};

pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// A `docker-registry` process on a loopback port, which is killed when this value is dropped.
pub struct DockerRegistry {
    /// The registry's `address:port`.
    pub host: String,
    process: Child,
    directory: TempDir,
}

impl DockerRegistry {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let host = format!("127.0.0.1:{}", free_port());
        let config = directory.path().join("config.yml");
        let text = format!(
            "version: 0.1\nhttp: {{addr: '{host}'}}\n\
             storage: {{filesystem: {{rootdirectory: '{}'}}}}\n",
            directory.path().display()
        );
        write_file(&config, text.as_bytes());
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(config).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().expect("the package docker-registry must be installed");
        let registry = Self { host, process, directory };
        until("docker-registry to listen", || TcpStream::connect(&registry.host).ok());
        registry
    }

    /// Returns the directory with the registry's data and its `config.yml`.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Pushes an artifact with `layers` as `repo:tag`.
    pub fn push(&self, repo: &str, tag: &str, layers: &[Layer]) {
        for blob in layers.iter().map(|layer| layer.content.as_slice()).chain([EMPTY_CONFIG]) {
            self.put_blob(repo, blob);
        }
        self.put_manifest(repo, tag, OCI_MANIFEST, &artifact_manifest(layers));
    }

    /// Pushes `image` under a tag or its digest, and returns the digest of its manifest.
    pub fn push_image(&self, repo: &str, reference: &str, image: &TestImage) -> String {
        for layer in &image.layers {
            self.put_blob(repo, &layer.blob);
        }
        self.put_blob(repo, &image.config());
        self.put_manifest(repo, reference, OCI_MANIFEST, &image.manifest())
    }

    /// Pushes an index of `images` by platform, such as `linux/arm/v7`, and returns its digest.
    pub fn push_index(&self, repo: &str, tag: &str, images: &[(&str, &TestImage)]) -> String {
        let entries = images.iter().map(|(platform, image)| {
            let manifest = image.manifest();
            self.push_image(repo, &sha256(&manifest), image);
            let mut entry = descriptor(OCI_MANIFEST, &manifest);
            for (key, value) in ["os", "architecture", "variant"].iter().zip(platform.split('/')) {
                entry["platform"][*key] = value.into();
            }
            entry
        });
        let entries: Vec<_> = entries.collect();
        let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": entries});
        self.put_manifest(repo, tag, OCI_INDEX, index.to_string().as_bytes())
    }

    /// Stores a manifest or an index under a tag or its digest, and returns its digest.
    pub fn put_manifest(
        &self,
        repo: &str,
        reference: &str,
        media_type: &str,
        bytes: &[u8],
    ) -> String {
        let url = format!("http://{}/v2/{repo}/manifests/{reference}", self.host);
        client().put(url).content_type(media_type).send(bytes).unwrap();
        sha256(bytes)
    }

    /// Stores a blob, and returns its digest.
    pub fn put_blob(&self, repo: &str, bytes: &[u8]) -> String {
        let url = format!("http://{}/v2/{repo}/blobs/uploads/", self.host);
        let upload = client().post(url).send_empty().unwrap();
        let (location, digest) = (upload.headers()["location"].to_str().unwrap(), sha256(bytes));
        client().put(format!("{location}&digest={digest}")).send(bytes).unwrap();
        digest
    }

    /// Returns an OCI manifest or index, or `None` if the registry does not have it.
    pub fn get_manifest(&self, repo: &str, reference: &str) -> Option<Vec<u8>> {
        let url = format!("http://{}/v2/{repo}/manifests/{reference}", self.host);
        match client().get(url).header("Accept", format!("{OCI_MANIFEST}, {OCI_INDEX}")).call() {
            Err(ureq::Error::StatusCode(404)) => None,
            response => Some(response.unwrap().body_mut().read_to_vec().unwrap()),
        }
    }

    /// Returns the file in which the registry keeps a blob, so that a test can damage it.
    pub fn blob_path(&self, digest: &str) -> PathBuf {
        let hex = digest.trim_start_matches("sha256:");
        let path = format!("docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2]);
        self.directory.path().join(path)
    }
}

fn client() -> ureq::Agent {
    ureq::Agent::config_builder().proxy(None).build().new_agent()
}

impl Drop for DockerRegistry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
