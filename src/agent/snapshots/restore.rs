//! Puts a snapshot back into its mount, and sets the failed version's data aside.
//!
//! The mounted directory itself stays, because it may be a mount point or be mounted by other
//! containers. Its entries are renamed, which takes no time or space, or else copied.

use std::ffi::OsString;
use std::{fs, io};

use super::job::Job;
use super::journal::{Entry, Root, SnapshotJournal, Stage};
use super::reserve;
use super::store_directory::open_store;
use super::take::at;
use crate::limits::RESTORE_RESERVE_FILES;
use crate::os::file_tree::{Copier, Node};

/// Restores every complete copy of the snapshot, or continues an interrupted restore. Nothing of
/// the snapshot remains afterward, so a repeated call does nothing.
pub fn run(journal: &SnapshotJournal, job: &Job) -> io::Result<()> {
    for mut entry in journal.owned_by(&job.snapshot_owner())? {
        reserve::release(&journal.directory(), RESTORE_RESERVE_FILES);
        reserve::release(&entry.store, RESTORE_RESERVE_FILES);
        if entry.stage == Stage::Complete || entry.stage.is_restoring() {
            restore(journal, job, &mut entry).map_err(|error| at(&entry.target, &error))?;
        }
        journal.delete(entry)?;
    }
    Ok(())
}

fn restore(journal: &SnapshotJournal, job: &Job, entry: &mut Entry) -> io::Result<()> {
    // After a reboot, the disk may be mounted only on access, which opening a handle is not.
    let _ = fs::metadata(entry.root.path.join("."));
    let store = open_store(&entry.store)?;
    let snapshot = store.child(entry.name.as_ref())?;
    let live = open_directory(&entry.root)?;
    if entry.stage == Stage::Complete {
        journal.record(entry, Stage::SettingAside)?;
    }
    if entry.stage == Stage::SettingAside {
        let name = record_failed_data(journal, job, entry)?;
        let failed = store.create_directory(name.as_ref())?;
        if !entry.root.is_file {
            failed.copy_attributes_from(&live)?;
        }
        transfer(&live, &live_names(&entry.root, &live)?, &failed)?;
        journal.record(entry, Stage::Clearing)?;
    }
    if entry.stage == Stage::Clearing {
        live_names(&entry.root, &live)?.iter().try_for_each(|name| live.remove(name))?;
        live.sync_file_system()?;
        journal.record(entry, Stage::MovingBack)?;
    }
    transfer(&snapshot, &snapshot.names()?, &live)?;
    if !entry.root.is_file {
        live.copy_attributes_from(&snapshot)?;
        live.set_times(entry.root.times)?;
    }
    live.sync_file_system()
}

/// Opens the directory that holds the mount's data.
fn open_directory(root: &Root) -> io::Result<Node> {
    let path = root.path.to_string_lossy();
    let parent = Node::open(root.path.parent().unwrap_or(&root.path)).map_err(|e| at(&path, &e))?;
    let Some(name) = root.path.file_name().filter(|_| !root.is_file) else { return Ok(parent) };
    let live = parent.child(name).map_err(|error| at(&path, &error))?;
    if !live.metadata.is_dir() {
        return Err(io::Error::other(format!("{path} is no longer a directory")));
    }
    if root.is_mount_point && live.mount_id() == parent.mount_id() {
        return Err(io::Error::other(format!("nothing is mounted at {path}")));
    }
    Ok(live)
}

/// Returns the names in `live` that belong to the mount.
fn live_names(root: &Root, live: &Node) -> io::Result<Vec<OsString>> {
    match root.path.file_name().filter(|_| root.is_file) {
        Some(file) => Ok(vec![file.to_owned()]),
        None => live.names(),
    }
}

/// Records the copy that gets the failed version's data, and returns its name.
fn record_failed_data(
    journal: &SnapshotJournal,
    job: &Job,
    snapshot: &Entry,
) -> io::Result<String> {
    let name = job.failed_data_owner().volume_name(&snapshot.target);
    let is_retry = journal.readable().iter().any(|other| {
        let is_same_mount = (&other.update, &other.target) == (&snapshot.update, &snapshot.target);
        other.stage == Stage::Failed && is_same_mount && other.name != name
    });
    let mut entry = Entry { name, ..snapshot.clone() };
    journal.record(&mut entry, if is_retry { Stage::FailedAgain } else { Stage::Failed })?;
    Ok(entry.name)
}

/// Durably moves or copies the entries `names` from one directory to another.
fn transfer(from: &Node, names: &[OsString], to: &Node) -> io::Result<()> {
    let proceed = || Ok(());
    let mut copier = Copier::new(to, &proceed);
    names.iter().try_for_each(|name| copier.move_or_copy(from, name))?;
    to.sync_file_system()
}
