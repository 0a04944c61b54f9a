//! The files that the agent keeps for an ioFog Controller, in `iofog/` in the data directory:
//!
//! ```text
//! identity.json             the Controller's URL and the node's credential
//! state.json                the `SavedState` of the synchronization
//! mounts/NAME/              a volume mount (a secret or a config map)
//! config/UUID/config.json   a microservice's configuration
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::Identity;
use crate::domain::iofog::SavedState;
use crate::os::{atomic_file, projected_dir};

const IDENTITY_FILE: &str = "identity.json";
const STATE_FILE: &str = "state.json";
const PROBE_FILE: &str = "write-probe";
/// An upper bound on the size of the identity file, apart from its CA certificates.
const IDENTITY_BYTES: usize = 4_096;

/// Reads and writes the `iofog/` directory, which is created by the first write. Errors are
/// messages that name the file.
pub struct ControllerFiles {
    dir: PathBuf,
}

impl ControllerFiles {
    pub fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("iofog") }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the node's stored credentials, or `None` if it is not provisioned with an ioFog
    /// Controller. Fails if the identity file is unreadable or damaged.
    pub fn load_identity(&self) -> Result<Option<Identity>, String> {
        let path = self.dir.join(IDENTITY_FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            result => result.map_err(|error| failure("read", &path, error))?,
        };
        // The JSON parser's error is left out, because it may quote the credential.
        let identity = serde_json::from_slice::<Identity>(&bytes).ok();
        let identity = identity.filter(|identity| identity.validate().is_ok());
        identity.map(Some).ok_or_else(|| failure("read", &path, "the file is damaged"))
    }

    /// Checks that the disk accepts an identity file with `ca_bytes` of CA certificates.
    pub fn check_writable(&self, ca_bytes: usize) -> Result<(), String> {
        self.write(PROBE_FILE, &" ".repeat(IDENTITY_BYTES + ca_bytes))?;
        remove(&self.dir.join(PROBE_FILE))
    }

    /// Stores the node's credentials for the ioFog Controller durably.
    pub fn store_identity(&self, identity: &Identity) -> Result<(), String> {
        self.write(IDENTITY_FILE, identity)
    }

    /// Durably deletes the node's credentials for the ioFog Controller and the synchronization
    /// state, if they exist.
    pub fn delete_identity(&self) -> Result<(), String> {
        if !self.dir.exists() {
            return Ok(());
        }
        remove(&self.dir.join(STATE_FILE))?;
        let path = self.dir.join(IDENTITY_FILE);
        remove(&path)?;
        atomic_file::remove_leftover(&path)
            .and_then(|()| atomic_file::sync_directory(&self.dir))
            .map_err(|error| failure("delete", &path, error))
    }

    /// Returns the saved state of the synchronization with the ioFog Controller, or the default if
    /// its file is missing or damaged.
    pub fn load_state(&self) -> SavedState {
        let bytes = fs::read(self.dir.join(STATE_FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub fn store_state(&self, state: &SavedState) -> Result<(), String> {
        self.write(STATE_FILE, state)
    }

    /// Atomically replaces the files in `dir`, a directory that containers mount. Writes nothing
    /// and returns false if the files are unchanged.
    pub fn write_mounted(
        &self,
        dir: &Path,
        files: &BTreeMap<String, Vec<u8>>,
    ) -> Result<bool, String> {
        let written = self.create_dir().and_then(|()| projected_dir::write_files(dir, files));
        written.map_err(|error| failure("write", dir, error))
    }

    /// Lists the volume mount and configuration directories that exist on disk, and the leftovers
    /// of interrupted writes next to them.
    pub fn list_mounted(&self) -> Vec<PathBuf> {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let nested = entries(&self.dir).flat_map(|parent| entries(&parent.path()));
        nested.map(|entry| entry.path()).collect()
    }

    /// Deletes one of the paths that [`Self::list_mounted`] returns.
    pub fn delete_mounted(&self, dir: &Path) -> Result<(), String> {
        remove(dir)
    }

    fn write(&self, name: &str, value: &impl Serialize) -> Result<(), String> {
        let path = self.dir.join(name);
        let write = || {
            self.create_dir()?;
            atomic_file::replace(&path, 0o600, &mut |to| Ok(serde_json::to_writer(to, value)?))
        };
        write().map_err(|error| failure("write", &path, error))
    }

    fn create_dir(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.dir) {
            Ok(()) => self.dir.parent().map_or(Ok(()), atomic_file::sync_directory),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn remove(path: &Path) -> Result<(), String> {
    projected_dir::remove(path).map_err(|error| failure("delete", path, error))
}

fn failure(action: &str, path: &Path, cause: impl std::fmt::Display) -> String {
    format!("failed to {action} {}: {cause}", path.display())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::identity::Credential;
    use super::super::identity::tests::identity;
    use super::*;

    fn files() -> (tempfile::TempDir, ControllerFiles) {
        let data_dir = tempfile::tempdir().unwrap();
        let files = ControllerFiles::new(data_dir.path());
        (data_dir, files)
    }

    #[test]
    fn identity_is_private_and_leaves_nothing_behind_when_deleted() {
        let (_data_dir, files) = files();
        files.delete_identity().unwrap();
        assert!(files.load_identity() == Ok(None) && !files.dir.exists());
        files.check_writable(0).unwrap();
        files.store_identity(&identity("https://a:1")).unwrap();
        files.store_state(&SavedState::default()).unwrap();
        assert!(files.load_identity() == Ok(Some(identity("https://a:1"))));
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(&files.dir), mode(&files.dir.join(IDENTITY_FILE))], [0o700, 0o600]);
        files.delete_identity().unwrap();
        assert_eq!(fs::read_dir(&files.dir).unwrap().count(), 0);
    }

    #[test]
    fn stored_identity_format_stays_readable() {
        let (_data_dir, files) = files();
        let stored = r#"{"url":"https://a:1","uuid":"b","credential":{"token":"c"},"ca":"d"}"#;
        files.write(IDENTITY_FILE, &stored.parse::<serde_json::Value>().unwrap()).unwrap();
        let expected = Identity {
            url: "https://a:1".into(),
            uuid: "b".into(),
            credential: Credential::Token("c".into()),
            ca: Some("d".into()),
        };
        assert!(files.load_identity() == Ok(Some(expected)));
    }

    #[test]
    fn damaged_identity_is_an_error_that_does_not_quote_the_file() {
        let (_data_dir, files) = files();
        let credential = Credential::PrivateKey("s3cret".into());
        let invalid_key = serde_json::json!(Identity { credential, ..identity("") });
        for content in ["s3cret".into(), invalid_key] {
            files.write(IDENTITY_FILE, &content).unwrap();
            assert!(!files.load_identity().err().unwrap().contains("s3cret"));
        }
    }

    #[test]
    fn unwritable_directory_is_detected_before_provisioning() {
        let (_data_dir, files) = files();
        fs::File::create(&files.dir).unwrap();
        assert!(files.check_writable(0).is_err());
    }

    #[test]
    fn mounted_files_stay_inside_their_directory() {
        let (_data_dir, files) = files();
        files.store_identity(&identity("")).unwrap();
        let dir = files.dir.join("mounts/creds");
        let write = |key: &str| files.write_mounted(&dir, &[(key.into(), b"x".into())].into());
        write("d/f").unwrap();
        assert!(write("../evil").is_err());
        assert_eq!(fs::read(dir.join("d/f")).unwrap(), b"x");
        assert_eq!(files.list_mounted(), std::slice::from_ref(&dir));
        files.delete_mounted(&dir).unwrap();
        assert!(files.list_mounted().is_empty());
    }
}
