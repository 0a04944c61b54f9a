//! One look after another at the directory. A file is read once it has settled, and parsed again
//! only when it is another one than before.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::domain::declared::ValidationError;
use crate::domain::directory::{DirectoryListing, FileContents, FileState, ScanResult};
use crate::domain::gather::Gather;
use crate::limits::{
    BODY_BYTES, MANIFEST_DEBOUNCE_MS, MANIFEST_FILES, MANIFEST_POLL_INTERVAL_MS,
    MANIFEST_WATCHED_POLL_INTERVAL_MS, MANIFEST_WRITING_MS,
};
use crate::manifest::{self, Documents};
use crate::os::directory_watch::{Change, DirectoryWatch};
use crate::os::{mount, open};

/// What files, as `(name, text)`, declare.
pub type ManifestParser =
    Box<dyn Fn(&[(String, String)]) -> Result<Documents, Vec<ValidationError>> + Send>;

/// What is known of the directory from looks before.
pub struct Reader {
    path: PathBuf,
    parser: ManifestParser,
    /// The directory by inode, device and mount; another one is a new acquaintance.
    directory: Option<(u64, u64, Arc<str>)>,
    files: BTreeMap<String, TrackedFile>,
    /// When each name was last told to change, since the last look.
    changed: BTreeMap<String, u64>,
    /// When each file that is open for writing was last written to.
    writing: BTreeMap<String, u64>,
    /// Every change is told, as of the last look.
    notifications_reliable: bool,
}

/// What is known of one file.
#[derive(Debug)]
struct TrackedFile {
    fingerprint: Fingerprint,
    /// It is so since then, on the boot clock.
    changed_at_ms: u64,
    /// What is in it, once it was read.
    content: Option<FileState>,
}

/// What tells one state of a file from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fingerprint {
    /// Device, inode, size; times of change and of modification, to the nanosecond.
    File([u64; 3], [i64; 4]),
    /// It cannot be looked at.
    Unknown(ErrorKind),
    /// It is gone.
    Deleted,
}

impl Fingerprint {
    fn of(meta: &Metadata) -> Self {
        let times = [meta.ctime(), meta.ctime_nsec(), meta.mtime(), meta.mtime_nsec()];
        Self::File([meta.dev(), meta.ino(), meta.size()], times)
    }
}

/// What a name in the directory stands for.
enum EntryKind {
    Manifest(Fingerprint),
    Other,
}

impl Reader {
    /// A reader that has not looked yet.
    pub fn new(path: &Path, parser: ManifestParser) -> Self {
        Self {
            path: path.to_owned(),
            parser,
            directory: None,
            files: BTreeMap::new(),
            changed: BTreeMap::new(),
            writing: BTreeMap::new(),
            notifications_reliable: false,
        }
    }

    /// Takes in what the kernel told at `now`, in milliseconds of the boot clock.
    pub fn record_changes(&mut self, changes: &[Change], now: u64) {
        for change in changes {
            match change {
                Change::Written(name) => drop(self.writing.insert(name.clone(), now)),
                Change::Closed(name) | Change::Removed(name) => drop(self.writing.remove(name)),
                Change::Other(_) => {}
                Change::Unknown => self.writing.clear(),
            }
            match change {
                Change::Written(name)
                | Change::Closed(name)
                | Change::Removed(name)
                | Change::Other(name) => drop(self.changed.insert(name.clone(), now)),
                Change::Unknown => {
                    self.files.values_mut().for_each(|tracked| tracked.changed_at_ms = now);
                }
            }
        }
    }

    /// When the next file may have settled, if there is one that has not.
    pub fn next_debounce_deadline(&self, now: u64) -> Option<u64> {
        let unread = self.files.iter().filter(|(_, tracked)| tracked.content.is_none());
        let times = unread.map(|(name, tracked)| match self.writing.get(name) {
            Some(written) => written + MANIFEST_WRITING_MS,
            None => tracked.changed_at_ms + MANIFEST_DEBOUNCE_MS,
        });
        times.min().map(|at| at.max(now + 1))
    }

    /// How long nobody need look when nothing is told.
    pub fn poll_interval_ms(&self) -> u64 {
        if self.notifications_reliable {
            MANIFEST_WATCHED_POLL_INTERVAL_MS
        } else {
            MANIFEST_POLL_INTERVAL_MS
        }
    }

    /// Looks at the directory, and has `watch` watch it; or, while it is not there, what it would
    /// be in.
    pub fn scan(&mut self, watch: &mut DirectoryWatch, now: u64) -> ScanResult {
        let mut opened = open::directory(&self.path);
        if opened.is_err() {
            self.watch_nearest_ancestor(watch);
            // It may have come just before that.
            opened = open::directory(&self.path);
        }
        let found = opened.and_then(|directory| {
            // Before it is listed, so that nothing falls between the two.
            watch.watch(&directory);
            let source = mount::source(&directory).unwrap_or_default();
            self.notifications_reliable =
                watch.is_watching() && mount::reports_all_changes(&source);
            self.list(&directory, source.into(), now)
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

    /// Watches the innermost folder on the way to the directory that is there.
    fn watch_nearest_ancestor(&mut self, watch: &mut DirectoryWatch) {
        self.notifications_reliable = false;
        let innermost = || self.path.ancestors().skip(1).find(|path| path.is_dir());
        // Again if the next one came before the first one was watched.
        for _ in self.path.ancestors() {
            let found = innermost();
            let Some(outer) = found.and_then(|path| open::directory(path).ok()) else {
                return watch.unwatch();
            };
            watch.watch_for_new_entries(&outer);
            if found == innermost() {
                let source = mount::source(&outer).unwrap_or_default();
                // One that is there and cannot be opened may be readable at any moment.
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
        self.changed.clear();
        self.writing.clear();
    }

    fn list(
        &mut self,
        directory: &File,
        mount: Arc<str>,
        now: u64,
    ) -> io::Result<DirectoryListing> {
        let meta = directory.metadata()?;
        let identity = (meta.ino(), meta.dev(), mount.clone());
        if self.directory.as_ref() != Some(&identity) {
            self.reset();
            self.directory = Some(identity);
        }
        // Through the open directory, so that all of this is of one and the same.
        let directory_path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let mut ignored = Vec::new();
        let mut fingerprints = BTreeMap::new();
        for entry in fs::read_dir(&directory_path)? {
            let entry = entry?;
            let name = entry.file_name();
            // What a link leads to changes without a word.
            self.notifications_reliable &= !entry.file_type()?.is_symlink();
            match classify_entry(&directory_path, &name) {
                EntryKind::Manifest(fingerprint) => {
                    let name = name.to_string_lossy().into_owned();
                    fingerprints.insert(name, fingerprint);
                }
                EntryKind::Other => ignored.push(name.to_string_lossy().into_owned()),
            }
            if fingerprints.len() > MANIFEST_FILES {
                let text = format!("it contains more than {MANIFEST_FILES} manifests");
                return Err(io::Error::other(text));
            }
        }
        ignored.sort();
        self.update_fingerprints(fingerprints, now);
        self.read_stable_files(&directory_path, now);
        let files = self.files.iter().map(|(name, tracked)| {
            let content = tracked.content.clone().unwrap_or(FileState::Changing);
            (name.as_str().into(), content)
        });
        Ok(DirectoryListing { mount, files: files.gather(), ignored })
    }

    /// Takes in how the files look now. One that is gone has to settle too: it may be about to come
    /// back, or to come back under another name.
    fn update_fingerprints(&mut self, mut fingerprints: BTreeMap<String, Fingerprint>, now: u64) {
        for name in self.files.keys() {
            fingerprints.entry(name.clone()).or_insert(Fingerprint::Deleted);
        }
        for (name, fingerprint) in fingerprints {
            let notified_at = self.changed.get(&name).copied();
            match self.files.get_mut(&name) {
                Some(tracked) if tracked.fingerprint == fingerprint => {
                    if let Some(at) = notified_at {
                        tracked.changed_at_ms = tracked.changed_at_ms.max(at);
                    }
                }
                _ => {
                    let since = notified_at.unwrap_or(now);
                    self.files.insert(
                        name,
                        TrackedFile { fingerprint, changed_at_ms: since, content: None },
                    );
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
            *written + MANIFEST_WRITING_MS > now && self.files.contains_key(name)
        });
        for (name, tracked) in &mut self.files {
            let is_stable = tracked.changed_at_ms + MANIFEST_DEBOUNCE_MS <= now;
            if tracked.content.is_some() || !is_stable || self.writing.contains_key(name) {
                continue;
            }
            let display_path = self.path.join(name).display().to_string();
            match read(&directory_path.join(name), tracked.fingerprint) {
                Ok(Some(bytes)) => tracked.content = Some(parse(display_path, bytes, &self.parser)),
                // It changed while it was read.
                Ok(None) => tracked.changed_at_ms = now,
                Err(error) => tracked.content = Some(unreadable_file(display_path, &error)),
            }
        }
    }
}

/// A manifest is a file, or a link to one, that is called like one.
fn classify_entry(directory_path: &Path, name: &OsString) -> EntryKind {
    let Some(text) = name.to_str() else { return EntryKind::Other };
    let extensions = [".yaml", ".yml", ".json"];
    if text.starts_with('.') || !extensions.iter().any(|extension| text.ends_with(extension)) {
        return EntryKind::Other;
    }
    match fs::metadata(directory_path.join(name)) {
        Ok(meta) if meta.is_file() => EntryKind::Manifest(Fingerprint::of(&meta)),
        Ok(_) => EntryKind::Other,
        Err(error) => EntryKind::Manifest(Fingerprint::Unknown(error.kind())),
    }
}

/// The bytes of a file, one more than it may have at most; `None`: it is not the one that `print`
/// was taken of, or not any more.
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
    let parsed = match manifest::text(&name, bytes) {
        Ok(text) => parser(&[(name, text)]),
        Err(error) => Err(vec![error]),
    };
    match parsed {
        Ok(Documents { workloads, registries }) => FileState::Valid(FileContents {
            workloads: workloads.into_iter().map(Arc::new).collect(),
            registries: registries.into(),
        }),
        Err(errors) => FileState::Invalid(errors.into()),
    }
}

fn unreadable_file(file: String, error: &io::Error) -> FileState {
    let message = format!("cannot be read: {error}");
    let problem = ValidationError { file, line: 0, field: String::new(), message };
    FileState::Invalid([problem].into())
}
