//! Syncs the desired state with the manifests directory. The `diff` module decides what a scan
//! means; this module validates the result and reports problems as node conditions.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::schedule::SyncSchedule;
use super::update_condition;
use crate::domain::admission::secrets::{bind_registries, bind_secrets, plan_secret_change};
use crate::domain::admission::{
    ChangeSet, PendingChange, Proposal, Requester, changed_manifests, check_workloads,
    classify_change, find_blocked_removal, find_problem, inherited_revision, plan_registry_change,
    summarize_changes,
};
use crate::domain::catalog::{Catalog, check_item_count};
use crate::domain::ids::{Source, Uid, WorkloadKey, format_names};
use crate::domain::protocol::{
    Change, DirectoryListing, FileState, ManifestDirPath, Rejection, Response, Scan, ScanResult,
    WorkloadAction,
};
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::resources::ResourceManager;
use crate::domain::spec::ambiguity::host_name_warnings;
use crate::domain::spec::{CatalogItem, LocalSecrets, Registries, Registry};
use crate::domain::state::Cx;
use crate::domain::status::{ConditionType, ManifestDirStatus};
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use crate::limits;
use diff::{DirectoryChange, ExistingWorkload, SuspendReason};

pub mod diff;

/// The sync state of the manifests directory.
#[derive(Debug, Default)]
pub(crate) struct DirectorySource {
    location: ManifestDirPath,
    /// The latest scan of the manifests directory.
    scan: Option<Arc<Scan>>,
    schedule: SyncSchedule,
    /// True if the manifests directory has contained files since syncing was last suspended.
    had_files: bool,
    /// True if the manifests directory has been seen to exist.
    has_existed: bool,
    /// True if the user has confirmed that the manifests directory is meant to be missing or
    /// unreadable.
    confirmed: bool,
    /// True if some files in the manifests directory were rejected. A change to other workloads or
    /// registries may make them acceptable.
    has_rejected_files: bool,
    status: Option<Arc<ManifestDirStatus>>,
}

impl DirectorySource {
    /// Creates the state for a manifests directory that has not been scanned yet.
    pub fn new(location: ManifestDirPath) -> Self {
        Self { location, ..Self::default() }
    }

    pub fn path(&self) -> &str {
        &self.location.path
    }

    /// Returns the status of the manifests directory, or `None` if it could not be read.
    pub fn status(&self) -> Option<Arc<ManifestDirStatus>> {
        self.status.clone()
    }

    /// Requests another evaluation of the latest scan of the manifests directory if it had rejected
    /// files. Called when a workload, dependency or registry that may have caused a rejection has
    /// changed.
    pub(super) fn request_rescan(&mut self) {
        if self.has_rejected_files {
            self.schedule.request();
        }
    }

    /// Requests another evaluation of the latest scan of the manifests directory, because another
    /// source may have taken or released the name of a model or knowledge base that a file defines.
    pub fn on_catalog_changed(&mut self) {
        self.schedule.request();
    }

    /// Returns true if the agent should set a node condition to report that syncing from the
    /// manifests directory is suspended. A default manifests directory that has never existed is
    /// not reported.
    fn should_report(&self, suspend_reason: &SuspendReason, managed_count: usize) -> bool {
        match suspend_reason {
            _ if managed_count > 0 => true,
            _ if self.confirmed => false,
            SuspendReason::Missing => self.has_existed || !self.location.is_default,
            _ => true,
        }
    }

    pub(super) fn on_scan(&mut self, scan: Scan) {
        self.status = None;
        if let ScanResult::Present(listing) = &scan.result {
            self.has_existed = true;
            self.confirmed = false;
            let changing = listing.files.values().filter(|file| **file == FileState::Changing);
            let ignored = listing.ignored.iter().take(limits::MAX_MANIFEST_NAMES_LISTED);
            self.status = Some(Arc::new(ManifestDirStatus {
                path: self.location.path.clone(),
                files: listing.files.len(),
                changing: changing.count(),
                ignored: ignored.cloned().collect(),
                ignored_count: listing.ignored.len(),
            }));
        }
        self.scan = Some(Arc::new(scan));
        self.schedule.request();
    }

    pub(super) fn retry(&mut self, cx: &Cx) {
        self.schedule.retry(cx);
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.schedule.next_deadline()
    }

    /// Evaluates the latest scan of the manifests directory if it is pending, and returns the
    /// resulting changes to the desired state, if any.
    pub(super) fn sync(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
        catalog: &Catalog,
    ) -> Option<ChangeSet> {
        if !self.schedule.take_due(cx.now()) {
            return None;
        }
        let scan = self.scan.clone()?;
        let suspend_reason = self.evaluate_suspend_reason(cx, registries, catalog, &scan);
        let keys = object_names(cx, registries, catalog);
        let path = &self.location.path;
        let reported =
            suspend_reason.as_ref().filter(|found| self.should_report(found, keys.len()));
        let until = match &scan.result {
            ScanResult::Present(_) => "it is restored",
            _ => "it is available again",
        };
        let text = reported.map(|found| match keys.is_empty() {
            true => format!("{path} {found}; syncing is suspended until {until}"),
            false => format!(
                "{path} {found}; keeping everything applied from it ({}) unchanged until \
                 {until}, or until you accept the change with `bargee confirm`",
                format_names(&keys)
            ),
        });
        let resumed = "manifests directory: syncing resumed";
        update_condition(cx, ConditionType::ManifestSyncSuspended, text, resumed);
        let (None, ScanResult::Present(listing)) = (suspend_reason, &scan.result) else {
            cx.out.conditions.clear(ConditionType::ManifestsRejected);
            return None;
        };
        let changes =
            self.plan_changes(cx, registries, resources, catalog, listing, &scan.new_uids);
        let summary = format!("manifests directory: {}", summarize_changes(cx, &changes));
        let requester = Requester::Source { source: Source::Directory, summary };
        (!changes.is_empty()).then_some(ChangeSet { changes, requester })
    }

    /// Handles `bargee confirm`: accepts the current state of the manifests directory, such as
    /// being empty, although that state made the agent suspend syncing. Returns `None` if no
    /// suspension was reported.
    pub fn confirm(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
        catalog: &Catalog,
    ) -> Option<Proposal> {
        let scan = self.scan.clone()?;
        let reason = self.evaluate_suspend_reason(cx, registries, catalog, &scan)?;
        if !self.should_report(&reason, object_names(cx, registries, catalog).len()) {
            return None;
        }
        let empty = DirectoryListing::default();
        let listing =
            if let ScanResult::Present(listing) = &scan.result { listing } else { &empty };
        let changes =
            self.plan_changes(cx, registries, resources, catalog, listing, &scan.new_uids);
        let text =
            format!("{} {reason}: confirmed; {}", self.path(), summarize_changes(cx, &changes));
        // Only schedule another evaluation of the manifests directory. The `ManifestSyncSuspended`
        // condition stays set until the store has committed the confirmed changes.
        self.confirmed = true;
        self.schedule.request();
        Some(Proposal::new(changes, Response::Done(text)))
    }

    /// Returns the reason to suspend syncing from the manifests directory, such as the directory
    /// being missing, if there is one. Also remembers whether the directory had files.
    fn evaluate_suspend_reason(
        &mut self,
        cx: &Cx,
        registries: &Registries,
        catalog: &Catalog,
        scan: &Scan,
    ) -> Option<SuspendReason> {
        let origins = directory_records(cx).filter_map(|record| record.origin.as_ref());
        let registry_origins =
            directory_registries(registries).filter_map(|registry| registry.origin.as_ref());
        let item_origins = directory_items(catalog).filter_map(|item| item.origin.as_ref());
        let secret_origins = cx.env.secrets.values().filter_map(|secret| secret.origin.as_ref());
        let origins = origins.chain(registry_origins).chain(item_origins).chain(secret_origins);
        let suspend_reason = diff::suspend_reason(&scan.result, origins, self.had_files);
        match (&suspend_reason, &scan.result) {
            (None, ScanResult::Present(listing)) => self.had_files |= !listing.files.is_empty(),
            _ => self.had_files = false,
        }
        suspend_reason
    }

    /// Computes the changes to the desired state from a scan of the manifests directory, and
    /// reports the rejected files. Called only if the scan gave no reason to suspend syncing.
    fn plan_changes(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
        catalog: &Catalog,
        listing: &DirectoryListing,
        new_uids: &[Uid],
    ) -> Vec<PendingChange> {
        let owners = cx.workloads.active().map(Workload::record).map(|record| {
            let (uid, origin) = (&record.uid, record.origin.as_ref());
            (&record.manifest.key, ExistingWorkload { uid, source: record.source, origin })
        });
        let owners: BTreeMap<&WorkloadKey, ExistingWorkload> = owners.collect();
        let path = &self.location.path;
        let all = listing;
        let mut listing = Cow::Borrowed(all);
        let (items, secrets) = (catalog.items(), &cx.env.secrets);
        let (mut plan, mut changes) = loop {
            let new_uids = diff::uids_for_remaining(all, &listing, new_uids);
            let mut plan =
                diff::plan_sync(path, &listing, &new_uids, &owners, registries, items, secrets);
            let mut changes = Vec::new();
            for change in mem::take(&mut plan.changes) {
                add_changes(cx, change, &plan.secrets, &mut changes);
            }
            // Reject only the manifest files that cause a dependency cycle, port conflict or CPU
            // shortage, then plan the directory's changes again without those files.
            let rejected = find_problem(cx, resources, &changes).map(|problem| {
                diff::reject_files(path, &listing, &problem.keys, problem.field, &problem.message)
            });
            let rejected = rejected.unwrap_or_default();
            if rejected.is_empty() {
                break (plan, changes);
            }
            listing.to_mut().files.extend(rejected);
        };
        self.has_rejected_files = !plan.rejected.is_empty();
        let mut message = diff::summarize_rejected(&plan.rejected);
        bind_registries(plan.registries.values_mut(), &plan.secrets);
        let validation = plan_registry_change(registries, plan.registries).and_then(|change| {
            changes.extend(change);
            add_secret_changes(cx, plan.secrets, &mut changes)?;
            if let Some(all) = catalog.plan_source(Source::Directory, &plan.items) {
                check_item_count(&all)?;
                changes.push(PendingChange::Catalog(all));
            }
            check_workloads(cx, &changes)
        });
        if let Err(Rejection::Conflict(text) | Rejection::Manifest(text)) = validation {
            changes.clear();
            message = format!("{path}: {text}; no changes from the directory were applied").into();
        }
        let text = (!message.is_empty())
            .then(|| message.and("anything previously applied from these files is unchanged"));
        let resolved = "manifests directory: all files are valid again";
        update_condition(cx, ConditionType::ManifestsRejected, text, resolved);
        ambiguous_name_warnings(cx, &changes).into_iter().for_each(|text| cx.out.warn(text));
        changes
    }
}

/// Returns a warning for each host name that a changed application shares with another one.
fn ambiguous_name_warnings(cx: &Cx, changes: &[PendingChange]) -> Vec<String> {
    let changed: BTreeMap<_, _> = changed_manifests(cx, changes).into_iter().collect();
    let applied: Vec<_> = changed.values().flatten().map(|manifest| &***manifest).collect();
    let unchanged = cx.workloads.active().filter(|other| !changed.contains_key(other.uid()));
    host_name_warnings(&applied, unchanged.map(|other| &*other.record().manifest))
}

fn directory_registries(all: &Registries) -> impl Iterator<Item = &Registry> {
    all.values().filter(|registry| registry.source == Source::Directory)
}

fn directory_items(catalog: &Catalog) -> impl Iterator<Item = &CatalogItem> {
    let items = catalog.items().values().map(|stored| &stored.item);
    items.filter(|item| item.source == Source::Directory)
}

fn directory_records(cx: &Cx) -> impl Iterator<Item = &WorkloadRecord> {
    let records = cx.workloads.active().map(Workload::record);
    records.filter(|record| record.source == Source::Directory)
}

/// Returns the display names of all objects that come from the manifests directory.
fn object_names(cx: &Cx, registries: &Registries, catalog: &Catalog) -> Vec<String> {
    let workloads = directory_records(cx).map(|record| record.manifest.key.to_string());
    let registries =
        directory_registries(registries).map(|registry| format!("registry {}", registry.name));
    let items = directory_items(catalog).map(|item| item.key.to_string());
    let secrets = cx.env.secrets.iter().filter(|(_, secret)| secret.origin.is_some());
    let secrets = secrets.map(|(key, _)| format!("secret {key}"));
    workloads.chain(registries).chain(items).chain(secrets).collect()
}

/// Adds the change of the secrets to `all`, and the updates of the workloads outside the accepted
/// files that use a secret with a new version.
fn add_secret_changes(
    cx: &Cx,
    mut all: LocalSecrets,
    changes: &mut Vec<PendingChange>,
) -> Result<(), Rejection> {
    let mut keys = BTreeSet::new();
    for (key, secret) in &mut all {
        if cx.env.secrets.get(key).is_none_or(|old| old.version != secret.version) {
            secret.updated_at_ms = cx.env.now.wall_ms;
            keys.insert(key.clone());
        }
    }
    plan_secret_change(cx, all, &keys, changes).map(drop)
}

fn add_changes(
    cx: &Cx,
    change: DirectoryChange,
    secrets: &LocalSecrets,
    changes: &mut Vec<PendingChange>,
) {
    match change {
        DirectoryChange::Move(uid, origin) => changes.push(PendingChange::SetOrigin(uid, origin)),
        DirectoryChange::Remove(uid) => {
            changes.push(PendingChange::Action(uid, WorkloadAction::Remove))
        }
        DirectoryChange::Apply { existing: owner, new_uid, manifest, origin } => {
            let existing = owner.and_then(|uid| cx.workloads.get(&uid));
            let manifest =
                bind_secrets(&manifest, existing.map(|it| &*it.record().manifest), secrets);
            let blocked_removal = || find_blocked_removal(cx, &manifest.key, Source::Directory);
            let Some(workload) = existing.or_else(blocked_removal) else {
                let (wall_ms, revision) = (cx.env.now.wall_ms, inherited_revision(cx, &manifest));
                let record = WorkloadRecord::new(new_uid, Source::Directory, manifest, wall_ms);
                let record = WorkloadRecord { origin: Some(origin), revision, ..record };
                return changes.push(PendingChange::Insert(Box::new(record)));
            };
            let uid = workload.uid();
            if workload.record().desired == Desired::Deleted {
                changes.push(PendingChange::CancelRemoval(uid.clone()));
            }
            let current = &workload.record().manifest;
            let with_current_digests = manifest.with_secret_digests_from(current);
            // Ignore the digests of secret files when checking whether the manifest changed. A
            // changed secret file takes effect when the manifest changes, not whenever the manifest
            // is reread, such as after an agent restart.
            if classify_change(workload, &with_current_digests).1 != Change::Unchanged {
                changes.push(PendingChange::update(workload, manifest));
            }
            if workload.record().origin.as_ref() != Some(&origin) {
                changes.push(PendingChange::SetOrigin(uid.clone(), origin));
            }
        }
    }
}
