//! Keeps the values of secrets in the data directory, one file of mode 0600 for each version.
//!
//! The database and the manifests hold only versions. A version's value never changes, and its file
//! is deleted once nothing refers to it.
//!
//! The device's own versions begin with [`LOCAL_PREFIX`], which a cluster may neither write nor
//! refer to. A local workload cannot reach a cluster's versions, because admission binds all of its
//! references again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fs, io};

use parking_lot::Mutex;

use crate::domain::ids::Token;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{HeldVersion, SecretRef, SecretValue, is_secret_version};
use crate::os::{atomic_file, random};

/// The start of each version that this device has generated.
const LOCAL_PREFIX: &str = "local-";

/// The directory with the values of all secrets on the device.
#[derive(Debug)]
pub struct SecretStore {
    dir: PathBuf,
    /// The handles that were given out. Locked while a file is written or deleted.
    held: Mutex<BTreeMap<Token, Weak<Token>>>,
    /// The values of the cluster's latest assignments that could not be written yet.
    unsaved: Mutex<BTreeMap<Token, SecretValue>>,
}

/// Returns true if `version` belongs to one of the device's own secrets.
pub fn is_local(version: &Token) -> bool {
    version.as_str().starts_with(LOCAL_PREFIX)
}

impl SecretStore {
    /// Keeps the values in a subdirectory of `data_dir`, which is created when first needed.
    pub fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("secrets"), held: Mutex::default(), unsaved: Mutex::default() }
    }

    /// Returns the value of `version`. Fails with `NotFound` if the device does not have it.
    pub fn get(&self, version: &Token) -> io::Result<SecretValue> {
        // Looked up first, because a value is written before it is removed from `unsaved`.
        let unsaved = self.unsaved.lock().get(version).cloned();
        self.read(version).or_else(|error| {
            let value = unsaved.ok_or(error)?;
            self.put(version, &value).map(|_| value)
        })
    }

    /// Sets the values for which [`Self::put`] has failed, for example on a full disk.
    /// [`Self::get`] writes them on demand, because an update can need one before the next retry.
    pub fn set_unsaved(&self, values: BTreeMap<Token, SecretValue>) {
        *self.unsaved.lock() = values;
    }

    /// Returns the value that a container needs for `secret`.
    ///
    /// # Errors
    /// `SecretMissing`, with the secret's name as the object, if the value cannot be read.
    pub fn resolve(&self, secret: &SecretRef) -> EngineResult<SecretValue> {
        let version = secret.version.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into());
        version.and_then(|version| self.get(version)).map_err(|error| {
            let text = format!("failed to read its value: {error}; set the secret again");
            EngineError::new(EngineErrorKind::SecretMissing, "secret", secret.name.as_str(), text)
        })
    }

    /// Durably stores a version of a cluster's secret. Writes nothing if the device has it already.
    pub fn put(&self, version: &Token, value: &SecretValue) -> io::Result<HeldVersion> {
        if is_local(version) {
            return Err(io::Error::other("the version is reserved for the device's own secrets"));
        }
        self.write(version, value)
    }

    /// Returns the version for a local secret's `value`: `current` if that has an equal value, and
    /// otherwise a new one.
    pub fn version_for(&self, value: &SecretValue, current: Option<&Token>) -> io::Result<Token> {
        match current.filter(|version| self.get(version).is_ok_and(|stored| stored == *value)) {
            Some(version) => Ok(version.clone()),
            None => Ok(Token::new(format!("{LOCAL_PREFIX}{:016x}", random::number()?))),
        }
    }

    /// Like [`Self::put`], for a version from [`Self::version_for`].
    pub fn write(&self, version: &Token, value: &SecretValue) -> io::Result<HeldVersion> {
        let (path, mut held) = (self.path(version)?, self.held.lock());
        if !self.read(version).is_ok_and(|stored| stored == *value) {
            atomic_file::create_private_directory(&self.dir)?;
            atomic_file::replace(&path, 0o600, &mut |out| out.write_all(value.reveal()))?;
        }
        let handle = held.get(version).and_then(Weak::upgrade);
        let handle = handle.unwrap_or_else(|| Arc::new(version.clone()));
        held.insert(version.clone(), Arc::downgrade(&handle));
        Ok(handle)
    }

    /// Deletes the values that are neither held nor in use. `in_use` is called only if values
    /// exist.
    pub fn delete_unused(&self, in_use: impl FnOnce() -> BTreeSet<Token>) {
        // Read the handles first: one is dropped only after its version's users are published.
        let mut held = self.held.lock();
        held.retain(|_, handle| handle.strong_count() > 0);
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut unused: BTreeSet<PathBuf> = entries.map(|entry| entry.path()).collect();
        if unused.is_empty() {
            return;
        }
        for version in in_use().iter().chain(held.keys()) {
            unused.remove(&self.dir.join(version.as_str()));
        }
        for path in unused {
            if let Err(error) = fs::remove_file(&path) {
                log::warn!("failed to delete the unused secret {}: {error}", path.display());
            }
        }
    }

    fn read(&self, version: &Token) -> io::Result<SecretValue> {
        SecretValue::new(fs::read(self.path(version)?)?).map_err(io::Error::other)
    }

    fn path(&self, version: &Token) -> io::Result<PathBuf> {
        let path = is_secret_version(version.as_str()).then(|| self.dir.join(version.as_str()));
        path.ok_or_else(|| io::Error::other("the version is not valid"))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn value(text: &str) -> SecretValue {
        SecretValue::new(text.as_bytes()).unwrap()
    }

    #[test]
    fn value_is_kept_while_it_is_held_or_used() {
        let directory = tempfile::tempdir().unwrap();
        let (store, version) = (SecretStore::new(directory.path()), Token::new("one"));
        let held = store.put(&version, &value("hunter2")).unwrap();
        let mode = fs::metadata(store.path(&version).unwrap()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        store.delete_unused(BTreeSet::new);
        drop(held);
        store.delete_unused(|| [version.clone()].into());
        assert_eq!(store.get(&version).unwrap(), value("hunter2"));
        store.delete_unused(BTreeSet::new);
        assert_eq!(store.get(&version).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn unsaved_value_is_written_when_it_is_needed() {
        let directory = tempfile::tempdir().unwrap();
        let (store, version) = (SecretStore::new(directory.path()), Token::new("one"));
        let local = store.version_for(&value("a"), None).unwrap();
        store.set_unsaved([(version.clone(), value("a")), (local.clone(), value("a"))].into());
        // A file in place of the directory makes writes fail.
        fs::File::create(&store.dir).unwrap();
        assert!(store.get(&version).is_err());
        fs::remove_file(&store.dir).unwrap();
        assert_eq!(store.get(&version).unwrap(), value("a"));
        assert_eq!(SecretStore::new(directory.path()).get(&version).unwrap(), value("a"));
        assert!(store.get(&local).is_err());
    }

    #[test]
    fn only_an_equal_value_keeps_its_version() {
        let directory = tempfile::tempdir().unwrap();
        let store = SecretStore::new(directory.path());
        let first = store.version_for(&value("a"), None).unwrap();
        store.write(&first, &value("a")).unwrap();
        assert_eq!(store.version_for(&value("a"), Some(&first)).unwrap(), first);
        assert_ne!(store.version_for(&value("b"), Some(&first)).unwrap(), first);
        assert_ne!(store.version_for(&value("a"), None).unwrap(), first);
    }

    #[test]
    fn cluster_cannot_write_local_versions_or_other_files() {
        let directory = tempfile::tempdir().unwrap();
        let store = SecretStore::new(directory.path());
        let local = store.version_for(&value("a"), None).unwrap();
        for version in [local, Token::new("../secret-key"), Token::new("")] {
            assert!(store.put(&version, &value("a")).is_err(), "{version}");
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
