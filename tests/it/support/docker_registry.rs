//! Runs the real `docker-registry` (CNCF Distribution), and pushes artifacts to it.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::agent::write_file;
use super::model_registry::{EMPTY_CONFIG, Layer, OCI_MANIFEST, artifact_manifest, sha256};
use super::{free_port, until};

/// A `docker-registry` process on a loopback port, which is killed when this value is dropped.
pub struct DockerRegistry {
    /// The registry's `address:port`.
    pub host: String,
    process: Child,
    _directory: TempDir,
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
        let registry = Self { host, process, _directory: directory };
        until("docker-registry to listen", || TcpStream::connect(&registry.host).ok());
        registry
    }

    /// Pushes an artifact with `layers` as `repo:tag`.
    pub fn push(&self, repo: &str, tag: &str, layers: &[Layer]) {
        let client = ureq::Agent::config_builder().proxy(None).build().new_agent();
        let base = format!("http://{}/v2/{repo}", self.host);
        for blob in layers.iter().map(|layer| layer.content.as_slice()).chain([EMPTY_CONFIG]) {
            let upload = client.post(format!("{base}/blobs/uploads/")).send_empty().unwrap();
            let location = upload.headers()["location"].to_str().unwrap();
            client.put(format!("{location}&digest={}", sha256(blob))).send(blob).unwrap();
        }
        let request = client.put(format!("{base}/manifests/{tag}")).content_type(OCI_MANIFEST);
        request.send(artifact_manifest(layers).as_slice()).unwrap();
    }
}

impl Drop for DockerRegistry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
