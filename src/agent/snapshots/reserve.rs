//! Reserves disk space next to the snapshots, so that a rollback gets through after the new version
//! has filled the disk. What the rollback leaves of it lets the old version start.
//!
//! The reserve consists of several files, so it can be released in steps, and frees inodes too.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use super::store_directory::open_store;
use crate::limits::{RESTORE_RESERVE_FILE_BYTES, RESTORE_RESERVE_FILES};
use crate::os::disk;
use crate::os::file_tree::Node;
use crate::store::allocate;

/// The directory of the reserve, in a directory that holds copies.
const DIRECTORY: &str = "reserve";

/// Returns true if the disk of `store` has no room for this many of the reserve's files.
fn lacks_space(store: &Node, files: u64) -> io::Result<bool> {
    let space = disk::space(&store.path())?;
    Ok(space.free_bytes < files * RESTORE_RESERVE_FILE_BYTES
        || space.free_inodes.is_some_and(|free| free < files))
}

/// Completes the reserve in `store`, but leaves at least as much space free.
pub fn fill(store: &Path) -> io::Result<()> {
    let store = open_store(store)?;
    for index in 0..RESTORE_RESERVE_FILES {
        if lacks_space(&store, RESTORE_RESERVE_FILES)? {
            break;
        }
        let reserve = store.create_directory(DIRECTORY.as_ref())?;
        allocate(&reserve.path().join(index.to_string()), RESTORE_RESERVE_FILE_BYTES)?;
    }
    Ok(())
}

/// Releases up to `files` files of the reserve in `store`, unless the disk has room for as many.
pub fn release(store: &Path, files: u64) {
    let try_release = || -> io::Result<()> {
        let node = open_store(store)?;
        if !lacks_space(&node, files)? {
            return Ok(());
        }
        let reserve = node.child(DIRECTORY.as_ref())?;
        for (name, _) in reserve.names()?.iter().zip(0..files) {
            reserve.remove(name)?;
        }
        // Some file systems reuse the blocks only after their next commit.
        reserve.sync_file_system()
    };
    if let Err(error) = try_release() {
        log::debug!("failed to release the reserved space in {}: {error}", store.display());
    }
}

/// Deletes the reserve in `store` if the directory holds nothing else.
pub fn remove_if_unused(store: &Path) -> io::Result<()> {
    let store = open_store(store)?;
    match store.names()?.iter().all(|name| name == OsStr::new(DIRECTORY)) {
        true => store.remove(DIRECTORY.as_ref()),
        false => Ok(()),
    }
}
