//! Stores a node's private key and its enrollment in `{dataDir}/cluster/node/identity.json`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::pki;
use crate::domain::cluster::membership::{Der, Enrollment};
use crate::limits::CLUSTER_IDENTITY_FILE_BYTES;
use crate::os::{atomic_file, open};

const FILE_NAME: &str = "identity.json";

/// The identity of this device in a cluster. Each change is durable when its method returns, and
/// nothing is written unless something has changed.
pub struct IdentityFile {
    directory: PathBuf,
    /// `None` if there is no file.
    stored: Mutex<Option<Stored>>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
struct Stored {
    key: Der,
    /// The key that replaces `key` once a join has returned a certificate for it.
    next_key: Option<Der>,
    enrollment: Option<Enrollment>,
    last_address: Option<String>,
}

impl IdentityFile {
    /// Reads the identity in `data_dir`, if there is one, and creates nothing. Fails if the file is
    /// damaged or unreadable.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let directory = data_dir.join("cluster/node");
        let path = directory.join(FILE_NAME);
        let stored = match read(&path) {
            Ok(stored) => Some(stored),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed_to("read", &path, &error)),
        };
        Ok(Self { directory, stored: Mutex::new(stored) })
    }

    /// Returns the directory of the node's files, which exists once there is a key.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the private key to join with. Creates and stores it on first use.
    pub fn key(&self) -> io::Result<Der> {
        let stored = &mut *self.stored.lock();
        match stored.as_ref() {
            Some(Stored { key, next_key, .. }) => Ok(next_key.as_ref().unwrap_or(key).clone()),
            None => self.create_key(stored),
        }
    }

    /// Creates and stores a new private key to join with. The node connects with its old key until
    /// [`Self::set_enrollment`] gets a certificate for the new one, so a failed join loses nothing.
    pub fn replace_key(&self) -> io::Result<Der> {
        self.create_key(&mut self.stored.lock())
    }

    /// Returns the enrollment, or `None` if the device has not joined a cluster.
    pub fn enrollment(&self) -> Option<Enrollment> {
        self.stored.lock().as_ref()?.enrollment.clone()
    }

    /// Returns the enrollment and the private key of its certificate.
    pub fn credentials(&self) -> Option<(Enrollment, Der)> {
        let stored = self.stored.lock().clone()?;
        Some((stored.enrollment?, stored.key))
    }

    /// Stores `enrollment`. Fails if there is no key, such as after [`Self::delete`].
    pub fn set_enrollment(&self, enrollment: Enrollment) -> io::Result<()> {
        let stored = &mut *self.stored.lock();
        let mut new = stored.clone().ok_or_else(|| io::Error::other("the node has no key"))?;
        let is_certified = |key: &mut Der| {
            pki::public_key(key)
                .is_ok_and(|key| pki::certified_key(&enrollment.certificate) == Ok(key))
        };
        if let Some(key) = new.next_key.take_if(is_certified) {
            new.key = key;
        }
        new.enrollment = Some(enrollment);
        self.store(stored, new)
    }

    /// Returns the last address at which a coordinator served this node.
    pub fn last_address(&self) -> Option<String> {
        self.stored.lock().as_ref()?.last_address.clone()
    }

    /// Stores the address at which a coordinator serves this node. Does nothing if there is no key.
    pub fn set_last_address(&self, address: &str) -> io::Result<()> {
        let stored = &mut *self.stored.lock();
        let Some(old) = stored.clone() else { return Ok(()) };
        self.store(stored, Stored { last_address: Some(address.to_owned()), ..old })
    }

    /// Deletes [`Self::directory`] with everything in it.
    pub fn delete(&self) -> io::Result<()> {
        let stored = &mut *self.stored.lock();
        match fs::remove_dir_all(&self.directory).and_then(|()| self.sync_ancestors()) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(failed_to("delete", &self.directory, &error))
            }
            _ => {
                *stored = None;
                Ok(())
            }
        }
    }

    fn create_key(&self, stored: &mut Option<Stored>) -> io::Result<Der> {
        let key = pki::generate_key().map_err(io::Error::other)?;
        let new = match stored.clone() {
            Some(old) => Stored { next_key: Some(key.clone()), ..old },
            None => {
                Stored { key: key.clone(), next_key: None, enrollment: None, last_address: None }
            }
        };
        self.store(stored, new).map(|()| key)
    }

    fn store(&self, stored: &mut Option<Stored>, new: Stored) -> io::Result<()> {
        if stored.as_ref() == Some(&new) {
            return Ok(());
        }
        let path = self.directory.join(FILE_NAME);
        let write = || -> io::Result<()> {
            let json = serde_json::to_vec(&new)?;
            if json.len() as u64 > CLUSTER_IDENTITY_FILE_BYTES {
                return Err(ErrorKind::FileTooLarge.into());
            }
            atomic_file::create_private_directory(&self.directory)?;
            atomic_file::replace(&path, 0o600, &mut |out| out.write_all(&json))
        };
        write().map_err(|error| failed_to("write", &path, &error))?;
        *stored = Some(new);
        Ok(())
    }

    /// Syncs `{dataDir}/cluster` and the data directory.
    fn sync_ancestors(&self) -> io::Result<()> {
        self.directory.ancestors().skip(1).take(2).try_for_each(atomic_file::sync_directory)
    }
}

fn read(path: &Path) -> io::Result<Stored> {
    let text = open::read_text(open::file(path)?, CLUSTER_IDENTITY_FILE_BYTES)?;
    // The parser's error is left out, because it may quote the key.
    serde_json::from_str(&text).map_err(|_| io::Error::other("the file is damaged"))
}

fn failed_to(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("failed to {verb} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::domain::cluster::membership::EnrollmentVersion;
    use crate::domain::ids::NodeName;

    fn enrollment_for(key: &Der) -> Enrollment {
        let (ca, name) = (pki::create_ca().unwrap(), NodeName::parse("a").unwrap());
        Enrollment {
            certificate: pki::issue_node(&ca, &name, &pki::public_key(key).unwrap()).unwrap(),
            name,
            authorities: vec![ca.certificate],
            addresses: Vec::new(),
            identifier: String::new(),
            version: EnrollmentVersion::default(),
        }
    }

    #[test]
    fn file_is_private_and_written_only_on_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let identity = IdentityFile::open(dir.path()).unwrap();
        assert!(!identity.directory().exists());
        let key = identity.key().unwrap();
        identity.set_last_address("a:1").unwrap();
        let metadata = || fs::metadata(identity.directory().join(FILE_NAME)).unwrap();
        assert_eq!(metadata().mode() & 0o777, 0o600);
        let inode = metadata().ino();
        identity.set_last_address("a:1").unwrap();
        assert_eq!(metadata().ino(), inode);
        let reopened = IdentityFile::open(dir.path()).unwrap();
        assert_eq!((reopened.key().unwrap(), reopened.last_address()), (key, Some("a:1".into())));
    }

    #[test]
    fn new_key_replaces_the_old_one_only_with_its_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let identity = IdentityFile::open(dir.path()).unwrap();
        let (old, new) = (identity.key().unwrap(), identity.replace_key().unwrap());
        for key in [old, new.clone()] {
            let enrollment = enrollment_for(&key);
            identity.set_enrollment(enrollment.clone()).unwrap();
            let reopened = IdentityFile::open(dir.path()).unwrap();
            assert_eq!(reopened.credentials(), Some((enrollment, key)));
            assert_eq!(reopened.key().unwrap(), new);
        }
    }

    #[test]
    fn open_connection_cannot_bring_back_a_deleted_identity() {
        let dir = tempfile::tempdir().unwrap();
        let identity = IdentityFile::open(dir.path()).unwrap();
        let enrollment = enrollment_for(&identity.key().unwrap());
        identity.delete().unwrap();
        identity.set_last_address("a:1").unwrap();
        assert!(identity.set_enrollment(enrollment).is_err());
        assert!(!identity.directory().exists());
    }

    #[test]
    fn damaged_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let identity = IdentityFile::open(dir.path()).unwrap();
        identity.key().unwrap();
        fs::File::create(identity.directory().join(FILE_NAME)).unwrap();
        assert!(IdentityFile::open(dir.path()).is_err());
    }
}
