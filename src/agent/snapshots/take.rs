//! Finds the data behind the paths of `update.snapshot`, checks that it can be copied and restored,
//! and copies it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::job::Job;
use super::journal::{Entry, Root, SnapshotJournal, Stage};
use super::store_directory::open_store;
use super::{STORE_NAME, reserve};
use crate::domain::runtime::data_source::DataSource;
use crate::limits::SNAPSHOT_RESERVE_BYTES;
use crate::os::disk;
use crate::os::file_tree::{Copier, Node, Usage};
use crate::util::human;

/// A path of `update.snapshot`, and the data that is mounted there.
#[derive(Serialize, Deserialize)]
pub struct MountedData {
    pub target: String,
    pub source: DataSource,
    /// The path of the data on the host, without symbolic links.
    pub path: PathBuf,
}

/// Returns an entry for each copy that the snapshot still lacks.
pub fn plan(
    journal: &SnapshotJournal,
    job: &Job,
    mounts: Vec<MountedData>,
) -> io::Result<Vec<Entry>> {
    let (owner, own_store) = (job.snapshot_owner(), journal.create_directory()?);
    let mut entries = Vec::new();
    for MountedData { target, source, path } in mounts {
        let (root, store) = locate(path, &own_store).map_err(|error| at(&target, &error))?;
        let (snapshot, update) = (job.id.to_string(), job.update.clone());
        let (name, stage) = (owner.volume_name(&target), Stage::Copying);
        entries.push(Entry { name, snapshot, update, stage, target, source, root, store });
    }
    // The copy of a directory includes the mounts that have their data inside it.
    entries.sort_by(|a, b| a.root.path.cmp(&b.root.path));
    entries.dedup_by(|inner, outer| inner.root.path.starts_with(&outer.root.path));
    let existing = journal.owned_by(&owner)?;
    for done in existing.iter().filter(|entry| entry.stage == Stage::Complete) {
        let (name, path) = (&done.name, &done.root.path);
        entries.retain(|entry| {
            let overlaps = entry.root.path.starts_with(path) || path.starts_with(&entry.root.path);
            entry.name != *name && !overlaps
        });
    }
    Ok(entries)
}

/// Adds the path that an error concerns to its message.
pub fn at(path: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{path}: {error}"))
}

/// Describes the data at `path`, and chooses the directory for its copies. A directory in the same
/// mount is best, because it allows reflinks, and a restore that only renames files.
fn locate(path: PathBuf, own_store: &Path) -> io::Result<(Root, PathBuf)> {
    let node = Node::open(&path).map_err(|error| at(&path.to_string_lossy(), &error))?;
    let mount = node.mount_id();
    let is_in_mount = |path: &Path| Node::open(path).is_ok_and(|other| other.mount_id() == mount);
    let top = path.ancestors().skip(1).take_while(|path| is_in_mount(path)).last();
    let (is_file, is_mount_point) = (node.metadata.is_file(), top.is_none());
    let reject = |why: &str| Err(io::Error::other(format!("{} {why}", path.display())));
    if !node.metadata.is_dir() && (!is_file || is_mount_point) {
        return reject("is neither a directory nor a regular file that can be replaced");
    }
    if own_store.starts_with(&path) {
        return reject("contains the agent's data directory");
    }
    if disk::space(&path)?.is_read_only {
        return reject(
            "is read-only for the agent, so it could not be restored; under systemd, add it to \
             ReadWritePaths= with `systemctl edit bargee`",
        );
    }
    let nearby = top.filter(|_| !is_in_mount(own_store)).and_then(|top| {
        Node::open(top).ok()?.create_directory(STORE_NAME.as_ref()).ok()?;
        Some(top.join(STORE_NAME)).filter(|store| open_store(store).is_ok())
    });
    let store = nearby.unwrap_or_else(|| own_store.to_owned());
    Ok((Root { path, is_file, is_mount_point, times: node.times() }, store))
}

/// Returns the copies that the new snapshot replaces: the older of two verified snapshots, an
/// interrupted copy, and the data of this update's last retry. Retries therefore need no more
/// space.
pub fn replaced(journal: &SnapshotJournal, job: &Job) -> Vec<Entry> {
    let verified = job.replaces.as_ref().map(|id| id.as_str());
    let is_replaced = |entry: &Entry| match entry.stage {
        Stage::Complete | Stage::Deleting => Some(entry.snapshot.as_str()) == verified,
        Stage::FailedAgain => entry.update == job.update,
        Stage::Copying => entry.update.starts_with(&format!("{}/", job.uid)),
        _ => false,
    };
    journal.readable().into_iter().filter(is_replaced).collect()
}

/// Deletes the [`replaced`] copies.
pub fn delete_replaced(journal: &SnapshotJournal, job: &Job) -> io::Result<()> {
    for entry in replaced(journal, job) {
        let is_claimed = entry.snapshot == job.id.as_str();
        let _claim = (!is_claimed).then(|| journal.claim(&entry.snapshot)).transpose()?;
        journal.delete(entry)?;
    }
    Ok(())
}

/// Returns the bytes and inodes that deleting `copies` would free on `device`. Blocks that may be
/// shared through reflinks do not count.
fn reclaimable(copies: &[Entry], device: u64) -> (u64, u64) {
    let measure = |entry: &Entry| {
        let store = open_store(&entry.store).ok().filter(|it| it.metadata.dev() == device)?;
        let usage = Usage::measure(store.child(entry.name.as_ref()).ok()?).ok()?;
        Some((if usage.can_reflink_into(&store) { 0 } else { usage.bytes }, usage.inodes))
    };
    copies.iter().filter_map(measure).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
}

/// Checks that the disks have room for the copies, and for what a rollback adds to them, once the
/// `replaced` copies are deleted.
pub fn check_space(entries: &[Entry], replaced: &[Entry]) -> io::Result<()> {
    let mut needed_by_device = BTreeMap::new();
    for entry in entries {
        let (root, store) = (Node::open(&entry.root.path)?, open_store(&entry.store)?);
        // Across mounts, a rollback has to copy the failed version's data as well.
        let copies = if root.mount_id() == store.mount_id() { 1 } else { 2 };
        let usage = Usage::measure(root).map_err(|error| at(&entry.target, &error))?;
        let size = if usage.can_reflink_into(&store) { 0 } else { usage.bytes };
        let (bytes, inodes) =
            needed_by_device.entry(store.metadata.dev()).or_insert((SNAPSHOT_RESERVE_BYTES, 0));
        *bytes = bytes.saturating_add(size.saturating_mul(copies));
        *inodes += usage.inodes * copies;
        let space = disk::space(&entry.store)?;
        let (more_bytes, more_inodes) = reclaimable(replaced, store.metadata.dev());
        let free_bytes = space.free_bytes.saturating_add(more_bytes);
        let (needed, free) = match space.free_inodes.map(|free| free.saturating_add(more_inodes)) {
            _ if free_bytes < *bytes => (human::bytes(*bytes), human::bytes(free_bytes)),
            Some(free) if free < *inodes => (format!("{inodes} inodes"), free.to_string()),
            _ => continue,
        };
        let (target, store) = (&entry.target, entry.store.display());
        return Err(io::Error::other(format!(
            "{target}: not enough space in {store}: needs {needed}, but has {free}; free up space, \
             for example with `bargee volume rm`"
        )));
    }
    Ok(())
}

/// Makes the copies, and returns once they are durable. After a failure, none of them remains.
pub fn copy(
    journal: &SnapshotJournal,
    mut entries: Vec<Entry>,
    is_wanted: &dyn Fn() -> bool,
) -> io::Result<()> {
    let result = entries.iter_mut().try_for_each(|entry| {
        copy_one(journal, entry, is_wanted).map_err(|error| at(&entry.target, &error))
    });
    for entry in entries.into_iter().filter(|_| result.is_err()) {
        // The restore that follows a failure deletes an incomplete copy too.
        let _ = journal.delete(entry);
    }
    result
}

fn copy_one(
    journal: &SnapshotJournal,
    entry: &mut Entry,
    is_wanted: &dyn Fn() -> bool,
) -> io::Result<()> {
    journal.record(entry, Stage::Copying)?;
    let (root, store) = (Node::open(&entry.root.path)?, open_store(&entry.store)?);
    let proceed = || {
        if !is_wanted() {
            return Err(io::Error::other("the update was canceled"));
        }
        // Other workloads may have used up the space since it was checked.
        let is_full = disk::free_bytes(&store.path())? < SNAPSHOT_RESERVE_BYTES / 2;
        if is_full { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    };
    match entry.root.path.file_name().filter(|_| entry.root.is_file) {
        Some(file) => {
            let directory = store.create_directory(entry.name.as_ref())?;
            Copier::new(&directory, &proceed).copy(&root, file)?;
        }
        None => Copier::new(&store, &proceed).copy(&root, entry.name.as_ref())?,
    }
    reserve::fill(&entry.store)?;
    reserve::fill(&journal.directory())?;
    store.sync_file_system()?;
    journal.record(entry, Stage::Complete)
}
