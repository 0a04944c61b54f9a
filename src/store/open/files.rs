//! Locates the store's files, reads `store-id` and `workloads.json` next to the database, and moves
//! damaged files aside.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::limits::DAMAGED_FILES_KEPT;
use crate::os::atomic_file;

use crate::store::error::StoreError;
use crate::store::identity::RandomId;
use crate::store::snapshot::{self, SnapshotFile};

/// Suffixes of the auxiliary files that SQLite keeps next to a database. They are valid only with
/// that database, so they must move with it.
const SQLITE_FILE_SUFFIXES: [&str; 3] = ["-wal", "-shm", "-journal"];

/// The paths of the store's files.
#[derive(Debug)]
pub struct Files {
    directory: PathBuf,
    /// `bargee.db`, the SQLite database.
    pub database: PathBuf,
    /// `store-id`, which holds a copy of the store's random ID.
    pub id: PathBuf,
    /// `workloads.json`, a backup copy of the desired state.
    pub snapshot: PathBuf,
    /// The file that reserves disk space. It is deleted to free that space when the disk is full.
    pub reserve: PathBuf,
}

impl Files {
    /// Returns the paths of the store's files in `directory`. Creates the directory with owner-only
    /// access if it is missing, and removes temporary files left by interrupted writes.
    pub fn new(directory: &Path) -> Result<Self, StoreError> {
        let result = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        result.map_err(|source| StoreError::file("create directory", directory, source))?;
        let files = Self {
            directory: directory.to_owned(),
            database: directory.join("bargee.db"),
            id: directory.join("store-id"),
            snapshot: directory.join("workloads.json"),
            reserve: directory.join("reserve"),
        };
        for file in [&files.id, &files.snapshot, &files.reserve] {
            atomic_file::remove_leftover(file)
                .map_err(|source| StoreError::file("remove the temporary file of", file, source))?;
        }
        Ok(files)
    }

    /// Creates an empty database file that only its owner can read, because it will hold the
    /// workloads' environment variables. SQLite gives its auxiliary files the same permissions.
    pub fn create_database(&self) -> Result<(), StoreError> {
        let file = &self.database;
        let result =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(file);
        result.map(drop).map_err(|source| StoreError::file("create", file, source))
    }

    /// Returns true if the database has a non-empty write-ahead log.
    pub fn has_wal(&self) -> Result<bool, StoreError> {
        let log = with_suffix(&self.database, "-wal");
        Ok(file_size(&log)?.is_some_and(|length| length > 0))
    }

    /// Writes the store's random ID to the `store-id` file.
    pub fn write_id(&self, id: &RandomId) -> io::Result<()> {
        atomic_file::replace(&self.id, 0o600, &mut |out| writeln!(out, "{}", id.as_str()))
    }

    /// Renames the database and its auxiliary files so that they are kept for inspection. Returns
    /// the new name, or `None` if the database was missing. The database is renamed first, because
    /// without its write-ahead log it could be mistaken for a valid older database.
    pub fn set_database_aside(&self, wall_ms: u64) -> Result<Option<String>, StoreError> {
        let name = self.set_aside(&self.database, &SQLITE_FILE_SUFFIXES, wall_ms);
        name.map_err(|source| StoreError::file("move aside", &self.database, source))
    }

    /// Renames `workloads.json` so that it is kept for inspection. Returns the new name, or `None`
    /// if the file was missing.
    pub fn set_snapshot_aside(&self, wall_ms: u64) -> Result<Option<String>, StoreError> {
        let name = self.set_aside(&self.snapshot, &[], wall_ms);
        name.map_err(|source| StoreError::file("move aside", &self.snapshot, source))
    }

    fn set_aside(
        &self,
        file: &Path,
        suffixes: &[&str],
        wall_ms: u64,
    ) -> io::Result<Option<String>> {
        let base = file.file_name().unwrap_or_default().to_string_lossy();
        let prefix = format!("{base}.damaged-");
        let stamp = format_timestamp(wall_ms);
        let name = (1_u32..).map(|n| format!("{prefix}{stamp}-{n}")).find(|name| {
            let free = |suffix: &&str| !self.directory.join(format!("{name}{suffix}")).exists();
            free(&"") && suffixes.iter().all(free)
        });
        let name = name
            .ok_or_else(|| io::Error::other("no unused file name is available for the backup"))?;
        let aside = self.directory.join(&name);
        let existed = ignore_not_found(fs::rename(file, &aside))?;
        for suffix in suffixes {
            ignore_not_found(fs::rename(with_suffix(file, suffix), with_suffix(&aside, suffix)))?;
        }
        self.prune_damaged_files(&prefix, suffixes)?;
        atomic_file::sync_directory(&self.directory)?;
        Ok(existed.then_some(name))
    }

    /// Deletes the oldest of the damaged files that were moved aside, so that a disk that corrupts
    /// the store on every start does not fill up.
    fn prune_damaged_files(&self, prefix: &str, suffixes: &[&str]) -> io::Result<()> {
        let mut kept: Vec<String> = fs::read_dir(&self.directory)?
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| name.starts_with(prefix))
            .filter(|name| !suffixes.iter().any(|suffix| name.ends_with(suffix)))
            .collect();
        // The timestamp in the name of each damaged file has a fixed width, so sorting by name is
        // chronological, except within one second.
        kept.sort();
        let surplus = kept.len().saturating_sub(DAMAGED_FILES_KEPT);
        for name in &kept[..surplus] {
            let file = self.directory.join(name);
            ignore_not_found(fs::remove_file(&file))?;
            for suffix in suffixes {
                ignore_not_found(fs::remove_file(with_suffix(&file, suffix)))?;
            }
        }
        Ok(())
    }
}

/// The contents of the two files kept next to the database, from which a lost database can be
/// rebuilt.
#[derive(Debug)]
pub struct Sidecars {
    /// The contents of the `store-id` file.
    pub id: IdFile,
    /// The contents of `workloads.json`.
    pub snapshot: SnapshotFile,
}

/// The result of reading the `store-id` file.
#[derive(Debug)]
pub enum IdFile {
    Missing,
    /// The `store-id` file does not contain a valid ID.
    Damaged,
    Valid(RandomId),
}

impl Sidecars {
    /// Reads `store-id` and `workloads.json`.
    pub fn read(files: &Files) -> Result<Self, StoreError> {
        let id = read_id(&files.id).map_err(|e| StoreError::file("read", &files.id, e))?;
        let snapshot = snapshot::read(&files.snapshot)?;
        Ok(Self { id, snapshot })
    }

    /// Returns true if `store-id` or `workloads.json` exists, which shows that the directory held a
    /// store before.
    pub fn any_exists(&self) -> bool {
        !matches!((&self.id, &self.snapshot), (IdFile::Missing, SnapshotFile::Missing))
    }

    /// Returns the store ID to use for a database that lost its own, taken from `store-id` or else
    /// from `workloads.json`.
    pub fn random_id(&self) -> Option<&RandomId> {
        match (&self.id, &self.snapshot) {
            (IdFile::Valid(id), _) => Some(id),
            (_, SnapshotFile::Valid(snapshot)) => Some(&snapshot.id),
            _ => None,
        }
    }
}

fn read_id(file: &Path) -> io::Result<IdFile> {
    let opened = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(IdFile::Missing),
        other => other?,
    };
    let mut bytes = Vec::new();
    opened.take(256).read_to_end(&mut bytes)?;
    let text = std::str::from_utf8(&bytes).unwrap_or_default();
    Ok(RandomId::parse(text.trim_end()).map_or(IdFile::Damaged, IdFile::Valid))
}

/// Returns a file's size in bytes, or `None` if it does not exist.
pub fn file_size(file: &Path) -> Result<Option<u64>, StoreError> {
    match fs::metadata(file) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::file("stat", file, error)),
    }
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(file);
    name.push(suffix);
    name.into()
}

/// Converts the result of a file operation to true if it succeeded, and to false if the file did
/// not exist.
fn ignore_not_found(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Formats Unix milliseconds as a UTC timestamp such as `20240229T235959Z`.
fn format_timestamp(wall_ms: u64) -> String {
    let time = i64::try_from(wall_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(Timestamp::MAX).strftime("%Y%m%dT%H%M%SZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_timestamps_in_utc() {
        assert_eq!(format_timestamp(0), "19700101T000000Z");
        assert_eq!(format_timestamp(951_868_799_999), "20000229T235959Z");
        assert_eq!(format_timestamp(1_709_251_199_000), "20240229T235959Z");
        assert_eq!(format_timestamp(1_709_251_200_000), "20240301T000000Z");
        assert_eq!(format_timestamp(4_102_444_799_000), "20991231T235959Z");
        assert!(format_timestamp(u64::MAX).ends_with('Z'));
    }

    #[test]
    fn set_aside_moves_auxiliary_files_and_keeps_only_newest() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::new(dir.path()).unwrap();
        for second in 0..=DAMAGED_FILES_KEPT as u64 {
            for suffix in ["", "-wal", "-shm", "-journal"] {
                File::create(with_suffix(&files.database, suffix)).unwrap();
            }
            let name = files.set_database_aside(second * 1_000).unwrap().unwrap();
            assert_eq!(name, format!("bargee.db.damaged-19700101T00000{second}Z-1"));
        }
        assert!(!files.database.exists());
        let left = fs::read_dir(dir.path()).unwrap().count();
        assert_eq!(left, DAMAGED_FILES_KEPT * 4);
        assert!(!dir.path().join("bargee.db.damaged-19700101T000000Z-1").exists());
    }

    #[test]
    fn set_aside_never_reuses_a_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::new(dir.path()).unwrap();
        File::create(&files.snapshot).unwrap();
        let first = files.set_snapshot_aside(0).unwrap().unwrap();
        File::create(&files.snapshot).unwrap();
        let second = files.set_snapshot_aside(0).unwrap().unwrap();
        assert_eq!(first, "workloads.json.damaged-19700101T000000Z-1");
        assert_eq!(second, "workloads.json.damaged-19700101T000000Z-2");
        // A write-ahead log whose database is missing is moved aside too.
        File::create(with_suffix(&files.database, "-wal")).unwrap();
        assert_eq!(files.set_database_aside(0).unwrap(), None);
        assert!(dir.path().join("bargee.db.damaged-19700101T000000Z-1-wal").exists());
    }
}
