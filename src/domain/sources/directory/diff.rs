//! Decides what a scan of the manifests directory means for the desired state: which workloads and
//! registries to apply, remove or keep. This module does no I/O; other modules watch, read and
//! parse the files.
//!
//! If a file is invalid, the workloads that it defined before remain unchanged. If the whole
//! directory looks wrong, for example because it is missing or on another file system, nothing
//! changes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::domain::ids::{Origin, Source, Uid, WorkloadKey};
use crate::domain::message::Message;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{DirectoryListing, FileContents, FileState, ScanResult, UniqueName};
use crate::domain::spec::{
    CatalogItem, LocalSecret, LocalSecrets, Registries, Registry, ValidationError, WorkloadManifest,
};
use crate::limits;

#[cfg(test)]
mod tests;

/// Why syncing from the manifests directory is suspended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SuspendReason {
    /// The manifests directory does not exist.
    Missing,
    /// The manifests directory cannot be read, for the given reason.
    Unreadable(String),
    /// The manifests directory is on a different file system than before.
    Moved {
        /// The mount source, such as `/dev/sda1 (ext4)`, that the manifests directory was on
        /// before.
        before: Arc<str>,
        /// The mount source, such as `/dev/sda1 (ext4)`, that the manifests directory is on now.
        now: Arc<str>,
    },
    /// The manifests directory is empty although workloads or registries came from it, and the
    /// agent did not see the files being removed.
    Emptied,
}

/// An existing workload, as needed to compare it with the files in the manifests directory.
#[derive(Clone, Copy, Debug)]
pub struct ExistingWorkload<'a> {
    /// The workload's unique ID, which it keeps if a manifest file updates it.
    pub uid: &'a Uid,
    /// Whether the workload came from the API or from the manifests directory.
    pub source: Source,
    /// The manifest file that defines the workload, if any.
    pub origin: Option<&'a Origin>,
}

/// One change to the desired state that results from a scan of the manifests directory.
#[derive(Clone, PartialEq, Debug)]
pub enum DirectoryChange {
    /// Apply a workload's manifest, which may be identical to the stored one.
    Apply {
        /// The UID of the existing workload with the same application and name, or `None` if the
        /// workload is new.
        existing: Option<Uid>,
        /// The UID to assign if the workload is new.
        new_uid: Uid,
        /// The desired manifest, as read from the file.
        manifest: Arc<WorkloadManifest>,
        /// The manifest file that defines the workload.
        origin: Origin,
    },
    /// Keep the workload unchanged, but record the new location (file and file system) of its
    /// manifest.
    Move(Uid, Origin),
    /// Remove the workload, because no file in the manifests directory defines it any more.
    Remove(Uid),
}

/// The changes that bring the desired state in line with the manifests directory.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SyncPlan {
    /// The workload changes that follow from a scan of the manifests directory, at most one per
    /// workload.
    pub changes: Vec<DirectoryChange>,
    /// The complete set of registries after syncing with the manifests directory.
    pub registries: Registries,
    /// The models and knowledge bases that come from the manifests directory after syncing with it.
    pub items: Vec<CatalogItem>,
    /// The complete set of the device's own secrets after syncing. The caller sets the time of the
    /// new versions.
    pub secrets: LocalSecrets,
    /// The errors of each rejected manifest file. The workloads that a rejected file defined before
    /// remain unchanged.
    pub rejected: BTreeMap<Arc<str>, Vec<ValidationError>>,
}

/// Returns the reason to suspend syncing from the manifests directory, such as the directory being
/// missing, or `None` if there is no reason.
///
/// `had_files` is true if the agent has seen files in the directory since syncing was last
/// suspended. The agent then assumes that the user emptied the directory on purpose.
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

/// Compares the contents of the manifests directory at `path` with the existing workloads and
/// registries, and returns the changes to make.
pub fn plan_sync(
    path: &str,
    listing: &DirectoryListing,
    new_uids: &[Uid],
    existing: &BTreeMap<&WorkloadKey, ExistingWorkload<'_>>,
    registries: &Registries,
    catalog: &StoredCatalog,
    secrets: &LocalSecrets,
) -> SyncPlan {
    let mut planner = SyncPlanner::new(path, listing, existing, registries, catalog, secrets);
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
    let rest = existing
        .iter()
        .filter(|(_, owner)| owner.source == Source::Directory && !kept.contains(owner.uid));
    for (key, owner) in rest {
        let origin = owner.origin.cloned().unwrap_or_default();
        if planner.is_gone(UniqueName::Workload(key), &origin) {
            changes.push(DirectoryChange::Remove(owner.uid.clone()));
        } else if origin.mount != listing.mount && !listing.mount.is_empty() {
            let origin = Origin { mount: listing.mount.clone(), ..origin };
            changes.push(DirectoryChange::Move(owner.uid.clone(), origin));
        }
    }
    let (registries, items) = (registries_after_sync(&planner), items_after_sync(&planner));
    let secrets = secrets_after_sync(&planner);
    SyncPlan { changes, registries, items, secrets, rejected: planner.rejected }
}

/// Returns the manifest files that define any of the workloads in `keys`, each marked invalid with
/// `message` as an error in the manifest field `field`.
pub fn reject_files(
    path: &str,
    listing: &DirectoryListing,
    keys: &[WorkloadKey],
    field: &str,
    message: &str,
) -> Vec<(Arc<str>, FileState)> {
    let invalid = listing.files.iter().filter_map(|(file, content)| {
        let FileState::Valid(contents) = content else { return None };
        let is_affected = contents.workloads.iter().any(|manifest| keys.contains(&manifest.key));
        let error = || ValidationError {
            file: format!("{path}/{file}"),
            line: 0,
            field: field.to_owned(),
            message: message.to_owned(),
            conflict: None,
        };
        is_affected.then(|| (file.clone(), FileState::Invalid([error()].into())))
    });
    invalid.collect()
}

/// Returns the UIDs in `new_uids` whose manifest files are still valid in the directory listing
/// `remaining`. The UIDs were generated for the full listing `all`. Filtering them lets each
/// workload keep its UID when the agent evaluates a scan again after rejecting some files.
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
        for registry in contents.registries.iter() {
            let origin = Some(Origin { file: file.clone(), mount: mount.clone() });
            let registry = Registry { source: Source::Directory, origin, ..registry.clone() };
            all.insert(registry.name.clone(), registry);
        }
    }
    for registry in planner.registries.values() {
        let is_taken = all.values().any(|new| new.conflicts_with(registry));
        let mut registry = registry.clone();
        if let Some(origin) =
            registry.origin.as_mut().filter(|_| registry.source == Source::Directory)
        {
            if is_taken || planner.is_gone(UniqueName::Registry(&registry.name), origin) {
                continue;
            }
            if !mount.is_empty() {
                origin.mount = mount.clone();
            }
        }
        all.insert(registry.name.clone(), registry);
    }
    all
}

fn items_after_sync(planner: &SyncPlanner<'_>) -> Vec<CatalogItem> {
    let mount = &planner.listing.mount;
    let mut all = BTreeMap::new();
    for item in planner.catalog.values().map(|stored| &stored.item) {
        if let Some(origin) = item.origin.as_ref().filter(|_| item.source == Source::Directory)
            && !planner.is_gone(UniqueName::Item(&item.key), origin)
        {
            let mount = if mount.is_empty() { &origin.mount } else { mount };
            all.insert(&item.key, (item, Origin { mount: mount.clone(), ..origin.clone() }));
        }
    }
    for (file, contents) in planner.valid_files().filter(|(file, _)| planner.is_accepted(file)) {
        let origin = Origin { file: file.clone(), mount: mount.clone() };
        all.extend(contents.items.iter().map(|item| (&item.key, (item, origin.clone()))));
    }
    let items = all.into_values();
    items.map(|(item, origin)| CatalogItem { origin: Some(origin), ..item.clone() }).collect()
}

fn secrets_after_sync(planner: &SyncPlanner<'_>) -> LocalSecrets {
    let mount = &planner.listing.mount;
    let mut all = planner.secrets.clone();
    all.retain(|key, secret| {
        let Some(origin) = &mut secret.origin else { return true };
        if !mount.is_empty() {
            origin.mount = mount.clone();
        }
        !planner.is_gone(UniqueName::Secret(key), origin)
    });
    for (file, contents) in planner.valid_files().filter(|(file, _)| planner.is_accepted(file)) {
        for (key, version) in contents.secrets.iter() {
            let origin = Some(Origin { file: file.clone(), mount: mount.clone() });
            let secret = LocalSecret::new(version, planner.secrets.get(key), 0);
            all.insert(key.clone(), LocalSecret { origin, ..secret });
        }
    }
    all
}

/// Working state for evaluating one scan of the manifests directory.
struct SyncPlanner<'a> {
    path: &'a str,
    listing: &'a DirectoryListing,
    existing: &'a BTreeMap<&'a WorkloadKey, ExistingWorkload<'a>>,
    registries: &'a Registries,
    catalog: &'a StoredCatalog,
    secrets: &'a LocalSecrets,
    /// For each workload name, registry name and registry host, the parsable manifest files that
    /// define it, including files that are rejected for a conflict.
    claims: BTreeMap<UniqueName<'a>, Vec<&'a Arc<str>>>,
    rejected: BTreeMap<Arc<str>, Vec<ValidationError>>,
    /// Manifest files that the agent cannot apply yet, because they may conflict with another file
    /// that is still being written.
    waiting: BTreeSet<&'a Arc<str>>,
}

/// Why a parsable manifest file is not applied.
enum FileRejection {
    /// The manifest file defines a workload or registry that belongs to a second file. The second
    /// file is still being written and may no longer define it afterward, so the agent waits.
    Wait,
    /// The manifest file conflicts with another definition of a workload or registry, as the
    /// message explains.
    Conflict(String),
}

impl<'a> SyncPlanner<'a> {
    fn new(
        path: &'a str,
        listing: &'a DirectoryListing,
        existing: &'a BTreeMap<&'a WorkloadKey, ExistingWorkload<'a>>,
        registries: &'a Registries,
        catalog: &'a StoredCatalog,
        secrets: &'a LocalSecrets,
    ) -> Self {
        let rejected = listing.files.iter().filter_map(|(file, content)| match content {
            FileState::Invalid(errors) => Some((file.clone(), errors.to_vec())),
            _ => None,
        });
        let (claims, rejected, waiting) = (BTreeMap::new(), rejected.collect(), BTreeSet::new());
        let mut planner = Self {
            path,
            listing,
            existing,
            registries,
            catalog,
            secrets,
            claims,
            rejected,
            waiting,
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

    /// Rejects or defers the manifest files that have a name conflict, and returns true if it found
    /// a new one. The caller repeats this until it returns false, because the workloads and
    /// registries that a rejected file defined before still exist and can conflict with another
    /// file.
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
        ValidationError::new(file, 0, field, message)
    }

    /// Returns who currently defines the workload or registry `name`: the source (API or manifests
    /// directory), the manifest file if any, and the CLI command that removes the definition.
    fn current_owner(&self, name: UniqueName<'_>) -> Option<(Source, Option<&'a Origin>, String)> {
        let registry = match name {
            UniqueName::Workload(key) => {
                let ExistingWorkload { source, origin, .. } = *self.existing.get(key)?;
                return Some((source, origin, format!("bargee rm {key}")));
            }
            UniqueName::Item(key) => {
                let item = &self.catalog.get(key)?.item;
                let removal = format!("bargee {} rm {}", key.kind.as_str(), key.name);
                return Some((item.source, item.origin.as_ref(), removal));
            }
            UniqueName::Secret(key) => {
                let (secret, removal) = (self.secrets.get(key)?, format!("bargee secret rm {key}"));
                return Some((secret.source(), secret.origin.as_ref(), removal));
            }
            UniqueName::Registry(name) => self.registries.get(name)?,
            UniqueName::Host(host) => self
                .registries
                .values()
                .find(|registry| registry.default_for_host() == Some(host))?,
        };
        let removal = format!("bargee registry rm {}", registry.name);
        Some((registry.source, registry.origin.as_ref(), removal))
    }

    /// Returns the reason why the manifest file `file` may not define the workload or registry
    /// `name`, if there is one.
    fn check_name(&self, file: &Arc<str>, name: UniqueName<'_>) -> Option<FileRejection> {
        let Some((source, origin, removal)) = self.current_owner(name) else {
            return self.duplicate_definition(file, name);
        };
        if source != Source::Directory {
            let how = match source {
                Source::Cluster => format!("with `{removal} --cluster` on a coordinator"),
                Source::Managed => "in the ioFog Controller".to_owned(),
                Source::ControlPlane => "with `bargee controlplane delete`".to_owned(),
                Source::Local | Source::Directory => format!("with `{removal}`"),
            };
            let source = source.as_str();
            return Some(FileRejection::Conflict(format!(
                "{name} is already defined by source {source}; remove it {how}, or delete it \
                 from this file"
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
            // The manifest file that used to define this workload or registry was deleted, or the
            // definition was removed from that file.
            _ => self.duplicate_definition(file, name),
        }
    }

    /// Returns a conflict if a manifest file other than `file` also defines the workload or
    /// registry `name`.
    fn duplicate_definition(&self, file: &Arc<str>, name: UniqueName<'_>) -> Option<FileRejection> {
        let mut others = self.claims.get(&name)?.iter().filter(|other| **other != file);
        let other = others.next()?;
        let text = format!("{name} is also defined in {other}; remove it from one of the files");
        Some(FileRejection::Conflict(text))
    }

    /// Returns true if no manifest file defines the workload or registry `name` any more. Returns
    /// false while any file is still being written, because the definition may be moving from one
    /// file to another.
    fn is_gone(&self, name: UniqueName<'_>, origin: &Origin) -> bool {
        let is_released = match self.listing.files.get(&origin.file) {
            None => true,
            Some(FileState::Valid(_)) => self.is_accepted(&origin.file),
            Some(_) => false,
        };
        let is_changing = || self.listing.files.values().any(|file| *file == FileState::Changing);
        is_released && !self.claims.contains_key(&name) && !is_changing()
    }
}

/// Formats why syncing is suspended as the end of a sentence about the manifests directory, such as
/// `is missing`.
impl fmt::Display for SuspendReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("is missing"),
            Self::Unreadable(reason) => write!(f, "cannot be read: {reason}"),
            Self::Moved { before, now } => write!(
                f,
                "is on a different file system than before (now {now}, previously {before})"
            ),
            Self::Emptied => f.write_str("is empty, but contained files at the last scan"),
        }
    }
}

/// Summarizes rejected manifest files in one line, with the first error of each. Only the file and
/// line are public, because both the field's name and the explanation can quote a secret.
pub fn summarize_rejected(rejected: &BTreeMap<Arc<str>, Vec<ValidationError>>) -> Message {
    let first = |errors: &Vec<ValidationError>| {
        let more = match errors.len() {
            0 | 1 => String::new(),
            n => format!(" (and {} more)", n - 1),
        };
        let error = errors.first()?;
        let details = format!(": {}", error.details());
        Some(Message::from(error.location()).with_sensitive(&details).then(more))
    };
    let max = limits::MAX_MANIFEST_FILES_LISTED;
    let listed = rejected.values().take(max).filter_map(first);
    let summary = listed.fold(Message::default(), |summary, line| summary.and(line));
    match rejected.len().saturating_sub(max) {
        0 => summary,
        more => summary.and(format!("and {more} more files")),
    }
}
