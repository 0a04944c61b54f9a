//! The manifests directory: what a look at it means for what is declared. The shell watches, reads
//! and parses; here it is decided what is declared, removed and kept.
//!
//! A file that is wrong keeps what it held. A directory that is suspicious keeps everything.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::declared::{ValidationError, WorkloadManifest};
use super::gather::Gather;
use super::names::{DnsLabel, Source, Uid, WorkloadKey};
use super::record::Origin;
use super::registry::{Registries, Registry};
use crate::limits;

#[cfg(test)]
mod tests;

/// Where the directory is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestDirPath {
    /// Its path.
    pub path: Arc<str>,
    /// Nobody named it: that it was never made is no wonder.
    pub is_default: bool,
}

/// One look at the directory.
#[derive(Clone, PartialEq, Debug)]
pub struct Scan {
    /// What was found.
    pub result: ScanResult,
    /// Fresh identities, one for each workload of the good files, in their order; used where the
    /// workload is new.
    pub new_uids: Vec<Uid>,
}

/// What a look at the directory found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScanResult {
    /// There is no such directory.
    Missing,
    /// It cannot be read; why.
    Unreadable(String),
    /// It is there.
    Present(DirectoryListing),
}

/// What is in the directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirectoryListing {
    /// The source of the mount that it is on, with its kind; empty: not known.
    pub mount: Arc<str>,
    /// The manifests in it, by name.
    pub files: BTreeMap<Arc<str>, FileState>,
    /// What else is in it.
    pub ignored: Vec<String>,
}

/// What is in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileState {
    /// It is being written, or was just removed: it counts once it has settled.
    Changing,
    /// What it declares.
    Valid(FileContents),
    /// Something that is wrong.
    Invalid(Arc<[ValidationError]>),
}

/// What a good file declares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileContents {
    /// These workloads.
    pub workloads: Arc<[Arc<WorkloadManifest>]>,
    /// These registries, whoever they say has declared them.
    pub registries: Arc<[Registry]>,
}

impl FromIterator<Arc<WorkloadManifest>> for FileContents {
    fn from_iter<I: IntoIterator<Item = Arc<WorkloadManifest>>>(workloads: I) -> Self {
        Self { workloads: workloads.into_iter().collect(), registries: Arc::default() }
    }
}

impl FileContents {
    fn names(&self) -> impl Iterator<Item = UniqueName<'_>> {
        let workloads = self.workloads.iter().map(|one| UniqueName::Workload(&one.key));
        let registries = self.registries.iter();
        workloads.chain(
            registries
                .flat_map(|one| [UniqueName::Registry(&one.name), UniqueName::Host(&one.host)]),
        )
    }
}

/// What only one file may declare.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum UniqueName<'a> {
    Workload(&'a WorkloadKey),
    Registry(&'a DnsLabel),
    /// A registry has one name.
    Host(&'a str),
}

impl fmt::Display for UniqueName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(key) => key.fmt(f),
            Self::Registry(name) => write!(f, "registry {name}"),
            Self::Host(host) => write!(f, "the registry at {host}"),
        }
    }
}

/// Why nothing is taken from the directory for the moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SuspendReason {
    /// It is missing.
    Missing,
    /// It cannot be read; why.
    Unreadable(String),
    /// It is on another file system than before.
    Moved {
        /// The mount source before.
        before: Arc<str>,
        /// The mount source now.
        now: Arc<str>,
    },
    /// It is empty, and nobody saw how it became so.
    Emptied,
}

/// The workload that has a key.
#[derive(Clone, Copy, Debug)]
pub struct ExistingWorkload<'a> {
    /// Its identity.
    pub uid: &'a Uid,
    /// Who declared it.
    pub source: Source,
    /// The file that declares it.
    pub origin: Option<&'a Origin>,
}

/// One change of what is declared.
#[derive(Clone, PartialEq, Debug)]
pub enum DirectoryChange {
    /// Declare a workload. One that is there already may be the same.
    Apply {
        /// The workload that has the key; `None`: it is new.
        existing: Option<Uid>,
        /// Its identity if it is new.
        new_uid: Uid,
        /// What is declared.
        manifest: Arc<WorkloadManifest>,
        /// The file that declares it.
        origin: Origin,
    },
    /// The workload stays, and its origin is this from now on.
    Move(Uid, Origin),
    /// Remove the workload.
    Remove(Uid),
}

/// What follows from a look.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SyncPlan {
    /// The changes, one at most for each workload.
    pub changes: Vec<DirectoryChange>,
    /// All registries that there are then.
    pub registries: Registries,
    /// What is wrong with files that keep what they held.
    pub rejected: BTreeMap<Arc<str>, Vec<ValidationError>>,
}

/// Whether the directory may be taken at its word. `filled`: files were seen in it since it was
/// last doubtful, so whoever emptied it meant it.
pub fn suspend_reason<'a>(
    result: &ScanResult,
    mut origins: impl Iterator<Item = &'a Origin>,
    had_files: bool,
) -> Option<SuspendReason> {
    let listing = match result {
        ScanResult::Missing => return Some(SuspendReason::Missing),
        ScanResult::Unreadable(reason) => return Some(SuspendReason::Unreadable(reason.clone())),
        ScanResult::Present(listing) => listing,
    };
    let now = &listing.mount;
    let mut has_origins = false;
    let moved = origins.find(|origin| {
        has_origins = true;
        !origin.mount.is_empty() && !now.is_empty() && origin.mount != *now
    });
    if let Some(origin) = moved {
        return Some(SuspendReason::Moved { before: origin.mount.clone(), now: now.clone() });
    }
    (has_origins && !had_files && listing.files.is_empty()).then_some(SuspendReason::Emptied)
}

/// What `listing` means for the workloads and registries there are. The directory is at `path`.
pub fn plan_sync(
    path: &str,
    listing: &DirectoryListing,
    new_uids: &[Uid],
    existing: &BTreeMap<&WorkloadKey, ExistingWorkload<'_>>,
    registries: &Registries,
) -> SyncPlan {
    let mut planner = SyncPlanner::new(path, listing, existing, registries);
    while planner.reject_conflicting_files() {}
    let mut changes = Vec::new();
    let mut kept = BTreeSet::new();
    let mut new_uids = new_uids.iter();
    for (file, contents) in planner.valid_files() {
        let accepted = planner.is_accepted(file);
        for manifest in contents.workloads.iter() {
            let Some(new_uid) = new_uids.next().filter(|_| accepted) else { continue };
            let owner = existing.get(&manifest.key).map(|owner| owner.uid.clone());
            kept.extend(owner.clone());
            let (new_uid, manifest) = (new_uid.clone(), manifest.clone());
            let origin = Origin { file: file.clone(), mount: listing.mount.clone() };
            changes.push(DirectoryChange::Apply { existing: owner, new_uid, manifest, origin });
        }
    }
    let rest =
        existing.iter().filter(|(_, h)| h.source == Source::Directory && !kept.contains(h.uid));
    for (key, owner) in rest {
        let origin = owner.origin.cloned().unwrap_or_default();
        if planner.is_gone(UniqueName::Workload(key), &origin) {
            changes.push(DirectoryChange::Remove(owner.uid.clone()));
        } else if origin.mount != listing.mount && !listing.mount.is_empty() {
            let origin = Origin { mount: listing.mount.clone(), ..origin };
            changes.push(DirectoryChange::Move(owner.uid.clone(), origin));
        }
    }
    SyncPlan { changes, registries: registries_after_sync(&planner), rejected: planner.rejected }
}

/// The files that declare one of `keys`, with `message` as what is wrong with them.
pub fn reject_cycle_files(
    path: &str,
    listing: &DirectoryListing,
    keys: &[&WorkloadKey],
    message: &str,
) -> Vec<(Arc<str>, FileState)> {
    let invalid = listing.files.iter().filter_map(|(file, content)| {
        let FileState::Valid(contents) = content else { return None };
        let is_in_cycle = contents.workloads.iter().any(|one| keys.contains(&&one.key));
        let error = || ValidationError {
            file: format!("{path}/{file}"),
            line: 0,
            field: "spec.dependsOn".to_owned(),
            message: message.to_owned(),
        };
        is_in_cycle.then(|| (file.clone(), FileState::Invalid([error()].into())))
    });
    invalid.collect()
}

/// Of `fresh`, the identities for all that `all` declares, those for what `rest` has of it: who got
/// one keeps it, whatever is left out when the same picture is judged again.
pub fn uids_for_remaining(
    all: &DirectoryListing,
    remaining: &DirectoryListing,
    new_uids: &[Uid],
) -> Vec<Uid> {
    let mut new_uids = new_uids.iter();
    let mut kept = Vec::new();
    for (file, content) in &all.files {
        let FileState::Valid(contents) = content else { continue };
        let own = new_uids.by_ref().take(contents.workloads.len());
        if matches!(remaining.files.get(file), Some(FileState::Valid(_))) {
            kept.extend(own.cloned());
        } else {
            own.for_each(drop);
        }
    }
    kept
}

fn registries_after_sync(planner: &SyncPlanner<'_>) -> Registries {
    let mount = &planner.listing.mount;
    let mut all = Registries::new();
    for (file, contents) in planner.valid_files().filter(|(file, _)| planner.is_accepted(file)) {
        for one in contents.registries.iter() {
            let origin = Some(Origin { file: file.clone(), mount: mount.clone() });
            let one = Registry { source: Source::Directory, origin, ..one.clone() };
            all.insert(one.name.clone(), one);
        }
    }
    for one in planner.registries.values() {
        let mut one = one.clone();
        if let Some(origin) = one.origin.as_mut().filter(|_| one.source == Source::Directory) {
            let is_taken = all.values().any(|new| new.name == one.name || new.host == one.host);
            if is_taken || planner.is_gone(UniqueName::Registry(&one.name), origin) {
                continue;
            }
            if !mount.is_empty() {
                origin.mount = mount.clone();
            }
        }
        all.insert(one.name.clone(), one);
    }
    all
}

/// A look while it is judged.
struct SyncPlanner<'a> {
    path: &'a str,
    listing: &'a DirectoryListing,
    existing: &'a BTreeMap<&'a WorkloadKey, ExistingWorkload<'a>>,
    registries: &'a Registries,
    /// Good files that name something, wrong in another way or not.
    claims: BTreeMap<UniqueName<'a>, Vec<&'a Arc<str>>>,
    rejected: BTreeMap<Arc<str>, Vec<ValidationError>>,
    /// Files that wait for another one to settle.
    waiting: BTreeSet<&'a Arc<str>>,
    any_file_changing: bool,
}

/// Why a file is not taken in.
enum FileRejection {
    /// Another file may be about to give up the name.
    Wait,
    /// It is wrong.
    Conflict(String),
}

impl<'a> SyncPlanner<'a> {
    fn new(
        path: &'a str,
        listing: &'a DirectoryListing,
        existing: &'a BTreeMap<&'a WorkloadKey, ExistingWorkload<'a>>,
        registries: &'a Registries,
    ) -> Self {
        let (claims, waiting) = (BTreeMap::new(), BTreeSet::new());
        let any_file_changing =
            listing.files.values().any(|content| *content == FileState::Changing);
        let rejected = listing.files.iter().filter_map(|(file, content)| match content {
            FileState::Invalid(errors) => Some((file.clone(), errors.to_vec())),
            _ => None,
        });
        let rejected = rejected.gather();
        let mut planner = Self {
            path,
            listing,
            existing,
            registries,
            claims,
            rejected,
            waiting,
            any_file_changing,
        };
        for (file, contents) in planner.valid_files() {
            for name in contents.names() {
                planner.claims.entry(name).or_default().push(file);
            }
        }
        planner
    }

    fn valid_files(&self) -> impl Iterator<Item = (&'a Arc<str>, &'a FileContents)> + use<'a> {
        self.listing.files.iter().filter_map(|(file, content)| match content {
            FileState::Valid(contents) => Some((file, contents)),
            _ => None,
        })
    }

    fn is_accepted(&self, file: &Arc<str>) -> bool {
        !self.rejected.contains_key(file) && !self.waiting.contains(file)
    }

    /// Judges what was not judged against before; whether anything changed. A file that is turned
    /// down keeps its names, which may stand in the way of another one.
    fn reject_conflicting_files(&mut self) -> bool {
        let mut changed = false;
        for (file, contents) in self.valid_files() {
            if !self.is_accepted(file) {
                continue;
            }
            for name in contents.names() {
                match self.check_name(file, name) {
                    None => continue,
                    Some(FileRejection::Wait) => drop(self.waiting.insert(file)),
                    Some(FileRejection::Conflict(message)) => {
                        let error = self.conflict_error(file, name, message);
                        self.rejected.insert(file.clone(), vec![error]);
                    }
                }
                changed = true;
                break;
            }
        }
        changed
    }

    fn conflict_error(&self, file: &str, name: UniqueName<'_>, message: String) -> ValidationError {
        let field = if let UniqueName::Host(_) = name { "spec.url" } else { "metadata.name" };
        let (file, field) = (format!("{}/{file}", self.path), field.to_owned());
        ValidationError { file, line: 0, field, message }
    }

    /// Who has declared `name`, in which file, and the command that removes it.
    fn current_owner(&self, name: UniqueName<'_>) -> Option<(Source, Option<&'a Origin>, String)> {
        let registry = match name {
            UniqueName::Workload(key) => {
                let ExistingWorkload { source, origin, .. } = *self.existing.get(key)?;
                return Some((source, origin, format!("bargee rm {key}")));
            }
            UniqueName::Registry(name) => self.registries.get(name)?,
            UniqueName::Host(host) => self.registries.values().find(|one| one.host == host)?,
        };
        let removal = format!("bargee registry rm {}", registry.name);
        Some((registry.source, registry.origin.as_ref(), removal))
    }

    /// What keeps `file` from declaring `name`.
    fn check_name(&self, file: &Arc<str>, name: UniqueName<'_>) -> Option<FileRejection> {
        let Some((source, origin, removal)) = self.current_owner(name) else {
            return self.duplicate_definition(file, name);
        };
        if source != Source::Directory {
            let source = source.as_str();
            return Some(FileRejection::Conflict(format!(
                "{name} is already defined by source {source}; remove it with `{removal}`, or \
                 delete it from this file"
            )));
        }
        let Some(owner) = origin.map(|origin| &origin.file) else {
            return self.duplicate_definition(file, name);
        };
        if owner == file {
            return None;
        }
        match self.listing.files.get(owner) {
            Some(FileState::Changing) => Some(FileRejection::Wait),
            Some(_) if self.waiting.contains(owner) => Some(FileRejection::Wait),
            Some(_) if self.claims.get(&name).is_some_and(|files| files.contains(&owner)) => {
                self.duplicate_definition(file, name)
            }
            Some(_) if self.rejected.contains_key(owner) => Some(FileRejection::Conflict(format!(
                "{name} is still defined by {owner}, which is invalid and keeps its previous \
                 definitions"
            ))),
            // It is gone, or has given up the name.
            _ => self.duplicate_definition(file, name),
        }
    }

    /// Another file that has the name as well.
    fn duplicate_definition(&self, file: &Arc<str>, name: UniqueName<'_>) -> Option<FileRejection> {
        let mut others = self.claims.get(&name)?.iter().filter(|other| **other != file);
        let other = others.next()?;
        let text = format!("{name} is also defined in {other}; remove it from one of the files");
        Some(FileRejection::Conflict(text))
    }

    /// No file wants what has this name any more. It may be on its way from one file to another, so
    /// this waits until all files have settled.
    fn is_gone(&self, name: UniqueName<'_>, origin: &Origin) -> bool {
        let is_released = match self.listing.files.get(&origin.file) {
            None => true,
            Some(FileState::Valid(_)) => self.is_accepted(&origin.file),
            Some(_) => false,
        };
        is_released && !self.any_file_changing && !self.claims.contains_key(&name)
    }
}

/// The part of a sentence that says what is the matter.
impl fmt::Display for SuspendReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("is missing"),
            Self::Unreadable(reason) => write!(f, "cannot be read: {reason}"),
            Self::Moved { before, now } => {
                write!(
                    f,
                    "is on a different file system than before (now {now}, previously {before})"
                )
            }
            Self::Emptied => f.write_str("is empty, but contained files at the last scan"),
        }
    }
}

/// The first of many names, and how many more there are.
pub fn format_names(keys: &[String]) -> String {
    let listed = keys.len().min(limits::MAX_MANIFEST_NAMES_LISTED);
    let mut text = keys[..listed].join(", ");
    if keys.len() > listed {
        text.push_str(&format!(" and {} more", keys.len() - listed));
    }
    text
}

/// What is wrong with files, in one line: the first problem of each.
pub fn summarize_rejected(rejected: &BTreeMap<Arc<str>, Vec<ValidationError>>) -> String {
    let first = |errors: &Vec<ValidationError>| {
        let more = match errors.len() {
            0 | 1 => String::new(),
            n => format!(" (and {} more)", n - 1),
        };
        errors.first().map(|error| format!("{error}{more}"))
    };
    let mut lines: Vec<String> =
        rejected.values().take(limits::MAX_MANIFEST_FILES_LISTED).filter_map(first).collect();
    if rejected.len() > limits::MAX_MANIFEST_FILES_LISTED {
        lines
            .push(format!("and {} more files", rejected.len() - limits::MAX_MANIFEST_FILES_LISTED));
    }
    lines.join("; ")
}
