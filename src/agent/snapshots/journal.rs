//! Records each copy that `update.snapshot` makes, and how far the work on it has come. There is
//! one small file per copy, which is replaced before every step, so a step can be repeated after a
//! crash.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::reserve;
use super::store_directory::open_store;
use crate::domain::runtime::anonymous_volume::VolumeOwner;
use crate::domain::runtime::data_source::DataSource;
use crate::os::atomic_file;
use crate::os::file_tree::{Node, Times};
use crate::os::user_namespace::{Task, run_in_engine};

/// The directory of the journal, in the data directory. It can also hold copies.
const DIRECTORY: &str = "snapshots";

/// A copy of one mount: a snapshot, or the data of a failed version. This is a stored format.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// The copy's name as a volume, and the name of its directory in `store`.
    pub name: String,
    /// The ID of the snapshot that the copy belongs to.
    pub snapshot: String,
    /// The update as `UID/GENERATION`, which its automatic retries have in common.
    pub update: String,
    pub stage: Stage,
    /// The mount's path in the container.
    pub target: String,
    pub source: DataSource,
    pub root: Root,
    /// The directory that holds the copy.
    pub store: PathBuf,
}

/// The file or directory that is mounted, as it was when the snapshot was taken.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Root {
    /// The path on the host, without symbolic links.
    pub path: PathBuf,
    pub is_file: bool,
    pub is_mount_point: bool,
    pub times: Times,
}

/// The contents of a copy, or the step that is in progress.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    /// The snapshot is incomplete.
    Copying,
    /// The snapshot is complete and durable.
    Complete,
    /// The failed version's files are being moved or copied out of the mount.
    SettingAside,
    /// The failed version's files are safe, and those that were copied are being deleted.
    Clearing,
    /// The snapshot's files are being moved or copied into the mount.
    MovingBack,
    /// The copy is no longer needed.
    Deleting,
    /// The copy holds the data of an update's first failed attempt.
    Failed,
    /// The copy holds the data of a later attempt, and makes room for the next one.
    FailedAgain,
}

impl Stage {
    /// Returns true if the mount may hold only a part of its files.
    pub fn is_restoring(self) -> bool {
        matches!(self, Self::SettingAside | Self::Clearing | Self::MovingBack)
    }
}

/// The journal of all copies on the device.
pub struct SnapshotJournal {
    data_dir: PathBuf,
    /// The IDs of the snapshots that a thread is working on.
    busy: Mutex<BTreeSet<String>>,
}

/// The exclusive right to change the copies of one snapshot.
pub struct Claim<'a>(&'a SnapshotJournal, String);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.busy.lock().remove(&self.1);
    }
}

impl SnapshotJournal {
    /// Keeps the journal in a subdirectory of `data_dir`, which is created when first needed.
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), busy: Mutex::default() }
    }

    /// Claims the snapshot with this ID. Fails if another thread is working on it.
    pub fn claim(&self, snapshot: &str) -> io::Result<Claim<'_>> {
        if !self.busy.lock().insert(snapshot.to_owned()) {
            return Err(io::Error::other("the snapshot is being copied, restored or removed"));
        }
        Ok(Claim(self, snapshot.to_owned()))
    }

    /// Creates the journal's directory if it is missing, and returns its path without links.
    pub fn create_directory(&self) -> io::Result<PathBuf> {
        let data_dir = self.data_dir.canonicalize()?;
        Node::open(&data_dir)?.create_directory(OsStr::new(DIRECTORY))?;
        atomic_file::sync_directory(&data_dir)?;
        Ok(data_dir.join(DIRECTORY))
    }

    /// Returns the agent's data directory.
    pub(super) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Returns the journal's directory, which may not exist.
    pub(super) fn directory(&self) -> PathBuf {
        self.data_dir.join(DIRECTORY)
    }

    /// Releases a part of the reserved space if the disk is full. Call this right before a store
    /// write that a rollback waits for.
    pub fn make_room(&self) {
        reserve::release(&self.directory(), 1);
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory().join(format!("{name}.json"))
    }

    fn names(&self) -> io::Result<BTreeSet<String>> {
        let files = match fs::read_dir(self.directory()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
            files => files?,
        };
        let mut names = BTreeSet::new();
        for file in files {
            let file = file?.file_name();
            names.extend(file.to_string_lossy().strip_suffix(".json").map(str::to_owned));
        }
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Entry> {
        Ok(serde_json::from_slice(&fs::read(self.file(name))?)?)
    }

    /// Returns the entries that can be read.
    pub fn readable(&self) -> Vec<Entry> {
        self.names().iter().flatten().filter_map(|name| self.read(name).ok()).collect()
    }

    /// Returns all entries whose names belong to `owner`. Never returns a partial list.
    pub fn owned_by(&self, owner: &VolumeOwner) -> io::Result<Vec<Entry>> {
        self.names()?.iter().filter(|name| owner.owns(name)).map(|name| self.read(name)).collect()
    }

    /// Durably records that the copy has reached `stage`.
    pub fn record(&self, entry: &mut Entry, stage: Stage) -> io::Result<()> {
        entry.stage = stage;
        let json = serde_json::to_vec(&*entry)?;
        atomic_file::replace(&self.file(&entry.name), 0o600, &mut |file| file.write_all(&json))
    }

    /// Deletes a copy and then its entry.
    pub fn delete(&self, mut entry: Entry) -> io::Result<()> {
        // A partly deleted snapshot must never be restored. Other copies need no record, so they
        // can be deleted on a full disk.
        if entry.stage == Stage::Complete || entry.stage.is_restoring() {
            self.record(&mut entry, Stage::Deleting)?;
        }
        match open_store(&entry.store) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            store => {
                let store = store?;
                match store.remove(entry.name.as_ref()) {
                    Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                        let task = Task::Remove(entry.store.join(&entry.name));
                        run_in_engine(&task).unwrap_or(Err(error))?;
                    }
                    removed => removed?,
                }
                store.sync_file_system()?;
            }
        }
        fs::remove_file(self.file(&entry.name))?;
        for store in [entry.store, self.directory()] {
            // A reserve that remains is used by the next snapshot.
            let _ = reserve::remove_if_unused(&store);
        }
        atomic_file::sync_directory(&self.directory())
    }
}
