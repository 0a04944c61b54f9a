//! Scans the manifests directory. A file is read only after it has stopped changing, and is parsed
//! again only if it differs from the previous scan.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::projects::Projects;
use super::writable::reject_if_writable;
use crate::compose;
use crate::domain::protocol::{DirectoryListing, FileContents, FileState, ScanResult};
use crate::domain::spec::ValidationError;
use crate::limits::{
    BODY_BYTES, MANIFEST_DEBOUNCE_MS, MANIFEST_FILES, MANIFEST_POLL_INTERVAL_MS,
    MANIFEST_WATCHED_POLL_INTERVAL_MS, MANIFEST_WRITING_MS,
};
use crate::manifest::{self, Documents};
use crate::os::directory_watch::{Change, DirectoryWatch};
use crate::os::writable_mounts::WritableMounts;
use crate::os::{mount, open, path_guard};

/// A function that parses manifest files, given as `(name, text)` pairs.
pub type ManifestParser =
    Box<dyn Fn(&[(String, String)]) -> Result<Documents, Vec<ValidationError>> + Send>;

/// Scans the manifests directory and caches each file's state between scans.
pub struct Reader {
    path: PathBuf,
    parser: ManifestParser,
    /// The inode, device and mount source of the manifests directory. If any of them changes, the
    /// cached file states are discarded.
    directory: Option<(u64, u64, Arc<str>)>,
    files: BTreeMap<String, TrackedFile>,
    projects: Projects,
    writable_mounts: WritableMounts,
    /// The time of the latest change notification for each file since the last scan, in
    /// milliseconds on the boot clock. The files of Compose projects have absolute paths, here and
    /// in `writing`.
    changed: BTreeMap<String, u64>,
    /// The time of the latest write to each file that is still open for writing, in milliseconds on
    /// the boot clock.
    writing: BTreeMap<String, u64>,
    /// True if, as of the last scan, the kernel reports every change in the manifests directory, so
    /// that frequent polling is unnecessary.
    notifications_reliable: bool,
}

/// The cached state of one manifest file.
#[derive(Debug)]
struct TrackedFile {
    fingerprint: Fingerprint,
    /// When the manifest file last changed, in milliseconds on the boot clock.
    changed_at_ms: u64,
    /// The result of parsing the manifest file, or `None` if it has not been read yet.
    content: Option<FileState>,
}

/// The file metadata that is compared to detect that a file has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fingerprint {
    /// A manifest file's device, inode and size, then its ctime and mtime in seconds and
    /// nanoseconds.
    File([u64; 3], [i64; 4]),
    /// The manifest file's metadata could not be read.
    Unknown(ErrorKind),
    /// A manifest file found by an earlier directory scan no longer exists.
    Deleted,
}

impl Fingerprint {
    fn of(meta: &Metadata) -> Self {
        let times = [meta.ctime(), meta.ctime_nsec(), meta.mtime(), meta.mtime_nsec()];
        Self::File([meta.dev(), meta.ino(), meta.size()], times)
    }

    pub(super) fn of_path(path: &Path) -> Self {
        match path_guard::metadata(path) {
            Ok(meta) if meta.is_file() => Self::of(&meta),
            Ok(_) => Self::Unknown(ErrorKind::InvalidInput),
            Err(error) => Self::Unknown(error.kind()),
        }
    }
}

impl Reader {
    /// Creates a reader for the manifests directory at `path`, without scanning it.
    pub fn new(path: &Path, parser: ManifestParser) -> Self {
        Self {
            path: path.to_owned(),
            parser,
            directory: None,
            files: BTreeMap::new(),
            projects: Projects::default(),
            writable_mounts: WritableMounts::default(),
            changed: BTreeMap::new(),
            writing: BTreeMap::new(),
            notifications_reliable: false,
        }
    }

    /// Sets the writable mounts of the existing workloads. A file below one of them is rejected
    /// when it is read.
    pub fn set_writable_mounts(&mut self, mounts: WritableMounts) {
        self.writable_mounts = mounts;
    }

    /// Records file change notifications that the kernel delivered at `now`, in milliseconds on the
    /// boot clock.
    pub fn record_changes(&mut self, changes: &[Change], now: u64) {
        for change in changes {
            match change {
                Change::Written(name) => drop(self.writing.insert(name.clone(), now)),
                Change::Closed(name) | Change::RenamedTo(name) | Change::Removed(name) => {
                    self.writing.remove(name);
                }
                Change::Other(_) => {}
                Change::Unknown => self.writing.clear(),
            }
            match change {
                Change::Written(name)
                | Change::Closed(name)
                | Change::RenamedTo(name)
                | Change::Removed(name)
                | Change::Other(name) => drop(self.changed.insert(name.clone(), now)),
                Change::Unknown => {
                    self.files.values_mut().for_each(|tracked| tracked.changed_at_ms = now);
                }
            }
        }
    }

    /// Makes the next scan parse the invalid manifest files again, even if they have not changed.
    pub fn retry_invalid_files(&mut self) {
        for tracked in self.files.values_mut() {
            tracked.content.take_if(|content| matches!(content, FileState::Invalid(_)));
        }
    }

    /// Returns the earliest time at which a recently changed manifest file will have been unchanged
    /// long enough to be read, or `None` if all files have been read.
    pub fn next_debounce_deadline(&self, now: u64) -> Option<u64> {
        let unread = self.files.iter().filter(|(_, tracked)| tracked.content.is_none());
        let times = unread.map(|(name, tracked)| match self.writing.get(name) {
            Some(written) => written + MANIFEST_WRITING_MS,
            None => tracked.changed_at_ms + MANIFEST_DEBOUNCE_MS,
        });
        times.chain(self.projects.next_load_at_ms(&self.writing)).min().map(|at| at.max(now + 1))
    }

    /// Returns how many milliseconds to wait between scans of the manifests directory when no
    /// change notification arrives.
    pub fn poll_interval_ms(&self) -> u64 {
        if self.notifications_reliable {
            MANIFEST_WATCHED_POLL_INTERVAL_MS
        } else {
            MANIFEST_POLL_INTERVAL_MS
        }
    }

    /// Scans the manifests directory and points `watch` at it. While the directory is missing, its
    /// nearest existing ancestor is watched instead.
    pub fn scan(&mut self, watch: &mut DirectoryWatch, now: u64) -> ScanResult {
        if let Some(error) = path_guard::hang_of(&self.path) {
            self.notifications_reliable = false;
            self.reset();
            return ScanResult::Unreadable(error.to_string());
        }
        let mut opened = open::directory(&self.path);
        if opened.is_err() {
            watch.watch_files(&BTreeSet::new());
            self.watch_nearest_ancestor(watch);
            // Open the manifests directory again: it may have been created just before the watch on
            // its ancestor was set up.
            opened = open::directory(&self.path);
        }
        let found = opened.and_then(|directory| {
            // Start watching the manifests directory before listing its files, so that no change is
            // missed in between.
            watch.watch(&directory);
            let source = mount::source(&directory).unwrap_or_default();
            self.notifications_reliable =
                watch.is_watching() && mount::reports_all_changes(&source);
            self.list(&directory, source.into(), watch, now)
        });
        let found = match found {
            Ok(listing) => return ScanResult::Present(listing),
            Err(error) if error.kind() == ErrorKind::NotFound => ScanResult::Missing,
            Err(error) => {
                self.notifications_reliable = false;
                ScanResult::Unreadable(error.to_string())
            }
        };
        self.reset();
        found
    }

    /// Watches the nearest existing ancestor of the manifests directory, to notice when the
    /// directory is created.
    fn watch_nearest_ancestor(&mut self, watch: &mut DirectoryWatch) {
        self.notifications_reliable = false;
        let innermost = || self.path.ancestors().skip(1).find(|path| path.is_dir());
        // Repeat the search for the manifests directory's nearest existing ancestor if a deeper one
        // was created before the watch was set up.
        for _ in self.path.ancestors() {
            let found = innermost();
            let Some(outer) = found.and_then(|path| open::directory(path).ok()) else {
                return watch.unwatch();
            };
            watch.watch_for_new_entries(&outer);
            if found == innermost() {
                let source = mount::source(&outer).unwrap_or_default();
                // A manifests directory that exists but cannot be opened may become readable
                // without a change notification, so it has to be polled.
                let is_missing = fs::symlink_metadata(&self.path).is_err();
                self.notifications_reliable =
                    is_missing && watch.is_watching() && mount::reports_all_changes(&source);
                return;
            }
        }
    }

    fn reset(&mut self) {
        self.directory = None;
        self.files.clear();
        self.projects = Projects::default();
        self.changed.clear();
        self.writing.clear();
    }

    fn list(
        &mut self,
        directory: &File,
        mount: Arc<str>,
        watch: &mut DirectoryWatch,
        now: u64,
    ) -> io::Result<DirectoryListing> {
        let meta = directory.metadata()?;
        let identity = (meta.ino(), meta.dev(), mount.clone());
        if self.directory.as_ref() != Some(&identity) {
            self.reset();
            self.directory = Some(identity);
        }
        // Access files through the open directory's descriptor, so that the whole scan sees the
        // same directory even if the path is replaced.
        let directory_path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let (mut ignored, mut subdirectories) = (Vec::new(), Vec::new());
        let mut fingerprints = BTreeMap::new();
        for entry in fs::read_dir(&directory_path)? {
            let entry = entry?;
            let name = entry.file_name();
            // The kernel does not report changes to a symlink's target, so a directory with
            // symlinks has to be polled.
            self.notifications_reliable &= !entry.file_type()?.is_symlink();
            let text = name.to_string_lossy().into_owned();
            match manifest_fingerprint(&directory_path, &name) {
                Some(fingerprint) => drop(fingerprints.insert(text, fingerprint)),
                None if may_be_project(&name, entry.file_type()?) => subdirectories.push(text),
                None => ignored.push(text),
            }
            if fingerprints.len() + subdirectories.len() > MANIFEST_FILES {
                let text = format!("the directory contains more than {MANIFEST_FILES} manifests");
                return Err(io::Error::other(text));
            }
        }
        // Use an absolute path, because a Compose project's relative bind mounts are resolved
        // against its directory.
        let root = compose::clean_path(&std::path::absolute(&self.path)?);
        let mut to_watch = self.projects.files_to_watch(&root, &subdirectories);
        let wanted = to_watch.len();
        to_watch.retain(|path| path_guard::hang_of(path).is_none());
        self.notifications_reliable &= watch.watch_files(&to_watch) && to_watch.len() == wanted;
        self.projects.update(&root, &subdirectories, &self.changed, now);
        self.update_fingerprints(fingerprints, now);
        self.read_stable_files(&directory_path, now);
        self.projects.load_stable(&root, &self.writing, &self.parser, &self.writable_mounts, now);
        ignored.extend(subdirectories.into_iter().filter(|name| !self.projects.contains(name)));
        ignored.sort();
        let files = self.files.iter().map(|(name, tracked)| (name, tracked.content.as_ref()));
        let files = files.chain(self.projects.states()).map(|(name, content)| {
            (name.as_str().into(), content.cloned().unwrap_or(FileState::Changing))
        });
        Ok(DirectoryListing { mount, files: files.collect(), ignored })
    }

    /// Updates the cached state of each manifest file from its current metadata. Deletions are
    /// debounced like other changes, because the file may be about to reappear, possibly under
    /// another name.
    fn update_fingerprints(&mut self, mut fingerprints: BTreeMap<String, Fingerprint>, now: u64) {
        for name in self.files.keys() {
            fingerprints.entry(name.clone()).or_insert(Fingerprint::Deleted);
        }
        for (name, fingerprint) in fingerprints {
            let notified_at = self.changed.get(&name).copied();
            match self.files.get_mut(&name) {
                Some(tracked) if tracked.fingerprint == fingerprint => {
                    tracked.changed_at_ms = tracked.changed_at_ms.max(notified_at.unwrap_or(0));
                }
                _ => {
                    let changed_at_ms = notified_at.unwrap_or(now);
                    let tracked = TrackedFile { fingerprint, changed_at_ms, content: None };
                    self.files.insert(name, tracked);
                }
            }
        }
        self.changed.clear();
        let is_deletion_final = |tracked: &TrackedFile| {
            tracked.fingerprint == Fingerprint::Deleted
                && tracked.changed_at_ms + MANIFEST_DEBOUNCE_MS <= now
        };
        self.files.retain(|_, tracked| !is_deletion_final(tracked));
    }

    fn read_stable_files(&mut self, directory_path: &Path, now: u64) {
        self.writing.retain(|name, written| {
            let is_tracked = self.files.contains_key(name) || name.starts_with('/');
            *written + MANIFEST_WRITING_MS > now && is_tracked
        });
        for (name, tracked) in &mut self.files {
            let is_stable = tracked.changed_at_ms + MANIFEST_DEBOUNCE_MS <= now;
            if tracked.content.is_some() || !is_stable || self.writing.contains_key(name) {
                continue;
            }
            let display_path = self.path.join(name).display().to_string();
            let fingerprint = tracked.fingerprint;
            match path_guard::run(directory_path.join(name), move |path| read(path, fingerprint)) {
                Ok(Some(bytes)) => {
                    let state = parse(display_path, bytes, &self.parser);
                    let (inputs, mounts) = ([self.path.join(name)], &self.writable_mounts);
                    tracked.content = Some(reject_if_writable(state, &inputs, mounts));
                }
                // The manifest file changed while it was being read, so restart its debounce
                // period.
                Ok(None) => tracked.changed_at_ms = now,
                Err(error) => {
                    if error.kind() == ErrorKind::TimedOut {
                        // Read the file again once its file system responds.
                        tracked.fingerprint = Fingerprint::Unknown(error.kind());
                    }
                    tracked.content = Some(unreadable_file(display_path, &error));
                }
            }
        }
    }
}

/// Returns the fingerprint of a directory entry if it is a manifest: a regular file, or a symlink
/// to one, that is not hidden and whose name ends in `.yaml`, `.yml` or `.json`.
fn manifest_fingerprint(directory_path: &Path, name: &OsStr) -> Option<Fingerprint> {
    let text = name.to_str()?;
    let extensions = [".yaml", ".yml", ".json"];
    if text.starts_with('.') || !extensions.iter().any(|extension| text.ends_with(extension)) {
        return None;
    }
    match path_guard::metadata(directory_path.join(name)) {
        Ok(meta) => meta.is_file().then(|| Fingerprint::of(&meta)),
        Err(error) => Some(Fingerprint::Unknown(error.kind())),
    }
}

/// Returns true if a directory entry may be the subdirectory of a Compose project. `lost+found` is
/// left out because only root can read it.
fn may_be_project(name: &OsStr, file_type: fs::FileType) -> bool {
    let is_visible =
        name.to_str().is_some_and(|name| !name.starts_with('.') && name != "lost+found");
    is_visible && (file_type.is_dir() || file_type.is_symlink())
}

/// Reads a manifest file, up to one byte more than the size limit. Returns `None` if the file's
/// metadata does not match `fingerprint` before or after the read.
fn read(path: &Path, fingerprint: Fingerprint) -> io::Result<Option<Vec<u8>>> {
    let mut file = open::file(path)?;
    if Fingerprint::of(&file.metadata()?) != fingerprint {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    (&mut file).take(BODY_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok((Fingerprint::of(&file.metadata()?) == fingerprint).then_some(bytes))
}

fn parse(name: String, bytes: Vec<u8>, parser: &ManifestParser) -> FileState {
    let files = match manifest::text(&name, bytes) {
        Ok(text) => [(name.clone(), text)],
        Err(error) => return FileState::Invalid([error].into()),
    };
    match parser(&files) {
        Ok(Documents { control_plane: Some(_), control_plane_line: line, .. }) => {
            let message = "a ControlPlane is not allowed in the manifests directory; deploy it \
                           with `bargee deploy`";
            let (field, message) = ("kind".to_owned(), message.to_owned());
            FileState::Invalid([ValidationError::new(name, line, field, message)].into())
        }
        Ok(documents) => valid_file(documents),
        Err(_) if compose::is_compose(&files[0].1) => {
            let message = "a Compose file needs its own subdirectory of the manifests directory; \
                           move it to PROJECT/compose.yaml";
            let (field, message) = (String::new(), message.to_owned());
            FileState::Invalid([ValidationError::new(name, 0, field, message)].into())
        }
        Err(errors) => FileState::Invalid(errors.into()),
    }
}

pub(super) fn valid_file(documents: Documents) -> FileState {
    let Documents { workloads, registries, items, new_secrets, .. } = documents;
    FileState::Valid(FileContents {
        workloads: workloads.into_iter().map(Arc::new).collect(),
        registries: registries.into(),
        items: items.into(),
        secrets: new_secrets.into(),
    })
}

pub(super) fn unreadable_file(file: String, error: &io::Error) -> FileState {
    let message = format!("cannot be read: {error}");
    let problem = ValidationError::new(file, 0, String::new(), message);
    FileState::Invalid([problem].into())
}
