//! Downloads models and knowledge bases (together called catalog items) from OCI registries and
//! Hugging Face, and maintains the directories from which containers mount them. `domain::catalog`
//! decides what to download and what to keep.
//!
//! The root directory for models and knowledge bases contains:
//!
//! ```text
//! downloads/KIND-NAME/   an unfinished download, which is renamed into contents/ when complete
//!   partial/HASH         a file that is not verified yet
//! contents/DIGEST/       a completed download, which changes only when a pull repairs it
//!   parts/HASH           each verified file or unpacked archive, for reuse by later downloads
//!   files/               the files as a container sees them, hard-linked from parts/
//!   repair-id            a random number that changes with each repair, if there was one
//! mounts/UID-KIND/       a directory that a container mounts; see os::projected_dir
//! trash/                 directories that are being deleted
//! ```

mod error;
mod layout;
#[cfg_attr(not(feature = "catalog"), path = "pull/disabled.rs")]
mod pull;
mod tree;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::domain::ids::ContentDigest;
use crate::domain::protocol::catalog::MountKey;
use crate::domain::spec::ItemKey;
use crate::limits::DOWNLOAD_STALL_MS;
use crate::os::atomic_file::sync_directory;
use crate::os::{projected_dir, random};
use crate::registry::Meter;

const DOWNLOADS: &str = "downloads";
const CONTENTS: &str = "contents";
const MOUNTS: &str = "mounts";
const TRASH: &str = "trash";
const PARTS: &str = "parts";
const FILES: &str = "files";
const REPAIR_ID: &str = "repair-id";

/// Stores the files of the node's models and knowledge bases. Several of them can be downloaded at
/// the same time, even while [`Self::apply_layout`] runs.
#[derive(Debug)]
pub struct Catalog {
    dir: PathBuf,
    stall_timeout: Duration,
    meter: Arc<Meter>,
    /// The directories of the downloads in progress, which must not be deleted.
    active_downloads: Mutex<BTreeSet<PathBuf>>,
    /// Keeps a repair from replacing a completed download while mount directories are built from
    /// it.
    contents_lock: Mutex<()>,
}

impl Catalog {
    /// Returns a store for models and knowledge bases in `dir`, which is created when first needed.
    pub fn new(dir: PathBuf) -> Self {
        let stall_timeout = Duration::from_millis(DOWNLOAD_STALL_MS);
        Self {
            dir,
            stall_timeout,
            meter: Arc::default(),
            active_downloads: Mutex::default(),
            contents_lock: Mutex::default(),
        }
    }

    /// Makes downloads count toward the rate limit of `meter`.
    pub fn with_meter(self, meter: Arc<Meter>) -> Self {
        Self { meter, ..self }
    }

    /// Sets how long a registry may send nothing before a download fails.
    #[cfg(feature = "testkit")]
    pub fn with_stall_timeout(self, stall_timeout: Duration) -> Self {
        Self { stall_timeout, ..self }
    }

    /// Returns the host directory that a workload mounts to see its models or its knowledge bases.
    pub fn mount_path(&self, (uid, kind): &MountKey) -> PathBuf {
        self.dir.join(MOUNTS).join(format!("{uid}-{}", kind.plural()))
    }

    fn download_path(&self, key: &ItemKey) -> PathBuf {
        self.dir.join(DOWNLOADS).join(format!("{}-{}", key.kind.as_str(), key.name))
    }

    fn content_path(&self, digest: &ContentDigest) -> PathBuf {
        self.dir.join(CONTENTS).join(digest.as_str().replace(':', "-"))
    }

    /// Creates the root directory for models and knowledge bases. Other users get no access,
    /// because the files may be private, and a container can create setuid files in a writable
    /// mount.
    fn create_directory(&self) -> io::Result<()> {
        // Create `trash/` and the other subdirectories now, so that deleting works on a full disk.
        let subdirectories = [DOWNLOADS, CONTENTS, MOUNTS, TRASH].map(|name| self.dir.join(name));
        if subdirectories.iter().all(|path| path.exists()) {
            return Ok(());
        }
        for path in subdirectories {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        }
        self.dir.ancestors().take(2).try_for_each(sync_directory)
    }

    /// Deletes the entries of `directory` for which `is_kept` returns false. Each entry is first
    /// moved to `trash/`, so that a half-deleted directory is never mistaken for a complete one.
    fn retain(&self, directory: &Path, is_kept: impl Fn(&Path) -> bool) -> io::Result<()> {
        for path in tree::children(directory)?.into_iter().filter(|path| !is_kept(path)) {
            let trashed = self.dir.join(TRASH).join(random::number()?.to_string());
            projected_dir::reclaim(&path)?;
            fs::rename(&path, &trashed)?;
            sync_directory(directory)?;
            // If this fails, `apply_layout` tries again when it empties `trash/`, and logs errors.
            let _ = projected_dir::remove(&trashed);
        }
        Ok(())
    }
}
