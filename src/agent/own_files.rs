//! Rejects workloads that could write the agent's own files, and so take over the device.

use std::path::{Path, PathBuf};

use super::snapshots::STORE_NAME;
use crate::config::Config;
use crate::domain::spec::WorkloadManifest;
use crate::domain::spec::trust::TrustRule;
use crate::os::links::RemoteMounts;

/// The subdirectories of the data directory that hold the agent's state, not a container's data.
const STATE_DIRECTORIES: [&str; 10] = [
    "audit",
    "catalog",
    "cluster",
    "configs",
    "downloads",
    "iofog",
    "logs",
    "secrets",
    "snapshots",
    "volume-names",
];

/// The directory in the data directory with an ioFog Controller's volume mounts, which the agent
/// mounts into microservices, and writable if the Controller says so.
const CONTROLLER_MOUNTS: &str = "iofog/mounts";

/// The files and directories that control the agent.
#[derive(Clone, Debug)]
pub struct OwnFiles {
    data_dir: PathBuf,
    manifests_dir: PathBuf,
    /// Each path with its name in messages.
    paths: Vec<(&'static str, PathBuf)>,
}

impl OwnFiles {
    /// Collects the paths that `config` names.
    pub fn new(config: &Config) -> Self {
        let Config { access, alerts, cluster, data_dir, manifests_dir, .. } = config;
        let (data_dir, manifests_dir) = (data_dir.value.clone(), manifests_dir.value.clone());
        let mut paths = vec![
            ("configuration file", config.file.clone()),
            ("environment file", config.paths.environment_file()),
            ("manifests directory", manifests_dir.clone()),
            ("data directory", data_dir.clone()),
            ("api.tokenFile", access.token_file.value.clone()),
            ("api.readTokenFile", access.read_token_file.value.clone()),
        ];
        paths.extend(STATE_DIRECTORIES.map(|name| ("state in", data_dir.join(name))));
        let optional = [
            ("api.certFile", &access.cert_file),
            ("api.keyFile", &access.key_file),
            ("alerts.urlFile", &alerts.url_file),
            ("alerts.tokenFile", &alerts.token_file),
            ("alerts.caFile", &alerts.ca_file),
            ("images.authFile", &config.images.auth_file),
            ("cluster.joinTokenFile", &cluster.join_token_file),
            ("cluster.credentialsFile", &cluster.credentials_file),
            ("cluster.caFile", &cluster.ca_file),
            ("cluster.certFile", &cluster.cert_file),
            ("cluster.keyFile", &cluster.key_file),
        ];
        paths.extend(optional.iter().filter_map(|(key, file)| Some((*key, file.value.clone()?))));
        for rule in config.images.trust.value.values() {
            if let TrustRule::SignedBy(files) = rule {
                paths.extend(files.iter().map(|file| ("images.trust key", file.clone())));
            }
        }
        Self { data_dir, manifests_dir, paths }
    }

    /// Returns the directory that holds the named volumes on containerd.
    pub fn volumes_dir(&self) -> PathBuf {
        self.data_dir.join("volumes")
    }

    /// Fails if the workload's container could write one of the agent's files.
    pub fn check(&self, manifest: &WorkloadManifest) -> Result<(), String> {
        let mut remote = None;
        for path in manifest.spec.untrusted_host_paths() {
            let remote = remote.get_or_insert_with(RemoteMounts::read);
            if let Some(found) = self.find_in(Path::new(path), remote) {
                return Err(format!(
                    "{} mounts {path} writable, so its container could take over this device by \
                     changing {found}; make the mount read-only with :ro, or mount a directory \
                     that holds only the container's data",
                    manifest.key
                ));
            }
        }
        Ok(())
    }

    /// Describes one of the agent's files that the mount of `source` contains.
    fn find_in(&self, source: &Path, remote: &RemoteMounts) -> Option<String> {
        let source = remote.resolve_local(source);
        let is_entry_of = |directory: &Path| {
            source.target().parent() == Some(remote.resolve_local(directory).target())
        };
        let is_mounted = |path: &Path| {
            remote.resolve_local(path).spellings().any(|path| path.starts_with(source.target()))
        };
        if let Some((name, path)) = self.paths.iter().find(|(_, path)| is_mounted(path)) {
            return Some(format!("the agent's {name} {}", path.display()));
        }
        let is_below = |name: &str| {
            let directory = remote.resolve_local(&self.data_dir.join(name));
            source.target().parent().is_some_and(|parent| parent.starts_with(directory.target()))
        };
        if let Some(name) = STATE_DIRECTORIES.into_iter().find(|name| is_below(name))
            && !is_below(CONTROLLER_MOUNTS)
        {
            return Some(format!("the agent's state in {}", self.data_dir.join(name).display()));
        }
        if source.target().iter().any(|name| name == STORE_NAME) {
            return Some(format!("the agent's snapshots in {STORE_NAME}"));
        }
        // The scan of the manifests directory skips hidden entries.
        let is_hidden = source.target().file_name()?.as_encoded_bytes().starts_with(b".");
        if is_entry_of(&self.manifests_dir) && !is_hidden {
            return Some("a manifest or Compose project in the manifests directory".to_owned());
        }
        let is_state_file = is_entry_of(&self.data_dir) && source.target().is_file();
        is_state_file.then(|| "a file in the agent's data directory".to_owned())
    }
}
