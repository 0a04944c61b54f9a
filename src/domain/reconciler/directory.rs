//! Syncs the desired state with the manifests directory. The pure `directory` module decides what a
//! scan means; this module commits the result as one transaction, like an apply.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::Reconciler;
use super::requests::{PendingChange, Reply, classify_change};
use crate::domain::dependencies::cycle;
use crate::domain::ids::{RequestId, Source, Uid, WorkloadKey, format_names};
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::protocol::response::{Change, Rejection, Response};
use crate::domain::protocol::scan::{
    DirectoryListing, FileState, ManifestDirPath, Scan, ScanResult,
};
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::sources::directory::diff::{
    self, DirectoryChange, ExistingWorkload, SuspendReason,
};
use crate::domain::status::condition::ConditionType;
use crate::domain::status::node::ManifestDirStatus;
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use crate::limits;

/// The sync state of the manifests directory.
#[derive(Debug)]
pub(super) struct DirectorySource {
    location: ManifestDirPath,
    /// The latest scan of the manifests directory.
    scan: Option<Scan>,
    /// True if the latest scan has to be evaluated, for the first time or again.
    due: bool,
    /// The earliest time to evaluate the scan again after a failed commit.
    retry_at: Option<BootInstant>,
    /// True if the manifests directory has contained files since syncing was last suspended.
    had_files: bool,
    /// True if the manifests directory has been seen to exist.
    has_existed: bool,
    /// True if the user has confirmed that the manifests directory is meant to be missing or
    /// unreadable.
    confirmed: bool,
    /// True if some files were rejected. A change to other workloads or registries may make them
    /// acceptable.
    has_rejected_files: bool,
    status: Option<Arc<ManifestDirStatus>>,
}

impl DirectorySource {
    /// Creates the state for a manifests directory that has not been scanned yet.
    pub(super) fn new(location: ManifestDirPath) -> Self {
        Self {
            location,
            scan: None,
            due: false,
            retry_at: None,
            had_files: false,
            has_existed: false,
            confirmed: false,
            has_rejected_files: false,
            status: None,
        }
    }

    pub(super) fn path(&self) -> &str {
        &self.location.path
    }

    /// Returns the status of the manifests directory, or `None` if it could not be read.
    pub(super) fn status(&self) -> Option<Arc<ManifestDirStatus>> {
        self.status.clone()
    }

    /// Requests another evaluation of the latest scan if it had rejected files. Called when a key,
    /// a dependency or a registry that may have caused a rejection has changed.
    pub(super) fn request_rescan(&mut self) {
        self.due |= self.has_rejected_files;
    }

    fn build_status(&self, listing: &DirectoryListing) -> Arc<ManifestDirStatus> {
        let changing = listing.files.values().filter(|content| **content == FileState::Changing);
        let first = listing.ignored.iter().take(limits::MAX_MANIFEST_NAMES_LISTED);
        Arc::new(ManifestDirStatus {
            path: self.location.path.clone(),
            files: listing.files.len(),
            changing: changing.count(),
            ignored: first.cloned().collect(),
            ignored_count: listing.ignored.len(),
        })
    }

    /// Returns true if the suspended sync should be reported as a node condition. A default
    /// manifests directory that has never existed is not reported.
    fn should_report(&self, suspend_reason: &SuspendReason, managed_count: usize) -> bool {
        match suspend_reason {
            _ if managed_count > 0 => true,
            _ if self.confirmed => false,
            SuspendReason::Missing => self.has_existed || !self.location.is_default,
            _ => true,
        }
    }
}

impl Reconciler {
    pub(super) fn on_directory_scan(&mut self, scan: Scan) {
        self.directory.status = None;
        if let ScanResult::Present(listing) = &scan.result {
            self.directory.has_existed = true;
            self.directory.confirmed = false;
            self.directory.status = Some(self.directory.build_status(listing));
        }
        self.directory.scan = Some(scan);
        self.directory.due = true;
    }

    /// Returns when to retry syncing the manifests directory if no other event arrives first.
    pub(super) fn directory_deadline(&self) -> Option<BootInstant> {
        let is_idle = self.pending_commit.is_none() && self.drain.is_none();
        let is_waiting = self.directory.due && is_idle && self.accepts_changes();
        self.directory.retry_at.filter(|_| is_waiting)
    }

    /// Applies the latest scan of the manifests directory, once no other change to the desired
    /// state is in flight.
    pub(super) fn sync_directory(&mut self) {
        let is_backing_off = self.directory.retry_at.is_some_and(|at| at > self.cx.now());
        let is_waiting = self.pending_commit.is_some() || self.drain.is_some();
        if !self.directory.due || is_backing_off || is_waiting || !self.accepts_changes() {
            return;
        }
        self.directory.due = false;
        self.directory.retry_at = None;
        let Some(scan) = self.directory.scan.take() else { return };
        let suspend_reason = self.evaluate_suspend_reason(&scan);
        self.update_suspended_condition(&scan, suspend_reason.as_ref());
        if suspend_reason.is_none()
            && let ScanResult::Present(listing) = &scan.result
        {
            let changes = self.plan_directory_changes(listing, &scan.new_uids);
            if !changes.is_empty() {
                let text = format!("manifests directory: {}", self.summarize_changes(&changes));
                self.commit_changes(changes, Reply::Log(text));
            }
        }
        self.directory.scan = Some(scan);
    }

    /// Schedules another sync of the manifests directory after its commit failed.
    pub(super) fn retry_directory(&mut self) {
        self.directory.due = true;
        self.directory.retry_at = Some(self.cx.retry_at());
    }

    /// Handles `bargee confirm`, which acknowledges a condition that blocks reconciliation. If
    /// several conditions are waiting, the request must name one of them.
    pub(super) fn handle_confirm(
        &mut self,
        request_id: RequestId,
        kind: Option<ConditionType>,
    ) -> Result<(), Rejection> {
        let waiting = self.unconfirmed_conditions();
        let selected = match (kind, waiting.as_slice()) {
            (None, [_, _, ..]) => {
                let text = format!(
                    "several conditions are waiting for confirmation: {}; run `bargee status` \
                     for details, then confirm one by name, for example `bargee confirm {}`",
                    waiting.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
                    waiting[0]
                );
                return Err(Rejection::Conflict(text));
            }
            (None, waiting) => waiting.first(),
            (Some(kind), waiting) => waiting.iter().find(|condition| **condition == kind),
        };
        let confirmed = match selected.copied() {
            Some(ConditionType::ManifestSyncSuspended) => self.confirm_directory(),
            Some(ConditionType::EngineReplaced) => self.confirm_engine(),
            Some(ConditionType::EngineMigrationPending) => self.confirm_migration(),
            Some(_) => self.skip_old_engine_cleanup(),
            None => None,
        };
        let (text, changes) = match (confirmed, kind) {
            (Some(confirmed), _) => confirmed,
            (None, None) => ("nothing is waiting for confirmation".to_owned(), Vec::new()),
            (None, Some(kind)) => {
                return Err(Rejection::NotFound(format!(
                    "no {kind} condition is waiting for confirmation"
                )));
            }
        };
        let response = Response::Done(text);
        if changes.is_empty() {
            self.cx.out.respond(request_id, response);
        } else {
            self.commit_changes(changes, Reply::Response(request_id, response));
        }
        Ok(())
    }

    /// Returns the node conditions that are waiting for the user's confirmation.
    fn unconfirmed_conditions(&self) -> Vec<ConditionType> {
        let is_waiting = |kind: &ConditionType| {
            self.cx.out.conditions.contains(*kind)
                && (*kind != ConditionType::EngineMigrationPending
                    || self.migration.awaits_confirmation())
        };
        [
            ConditionType::ManifestSyncSuspended,
            ConditionType::EngineReplaced,
            ConditionType::EngineMigrationPending,
            ConditionType::OldEngineCleanupPending,
        ]
        .into_iter()
        .filter(is_waiting)
        .collect()
    }

    /// Accepts the current state of the manifests directory although syncing was suspended. Returns
    /// a message and the resulting changes, or `None` if no suspension was reported.
    fn confirm_directory(&mut self) -> Option<(String, Vec<PendingChange>)> {
        let scan = self.directory.scan.take();
        let suspend_reason = scan.as_ref().and_then(|scan| self.evaluate_suspend_reason(scan));
        let count = self.directory_object_names().len();
        let reported = suspend_reason.filter(|found| self.directory.should_report(found, count));
        let (Some(scan), Some(suspend_reason)) = (&scan, reported) else {
            self.directory.scan = scan;
            return None;
        };
        let empty = DirectoryListing::default();
        let listing =
            if let ScanResult::Present(listing) = &scan.result { listing } else { &empty };
        let changes = self.plan_directory_changes(listing, &scan.new_uids);
        let path = &self.directory.location.path;
        let text =
            format!("{path} {suspend_reason}: confirmed; {}", self.summarize_changes(&changes));
        // Only schedule another evaluation. The condition stays set until the store has committed
        // the changes.
        self.directory.confirmed = true;
        self.directory.due = true;
        self.directory.scan = Some(scan.clone());
        Some((text, changes))
    }

    fn directory_records(&self) -> impl Iterator<Item = &WorkloadRecord> {
        let records = self.cx.workloads.active().map(Workload::record);
        records.filter(|record| record.source == Source::Directory)
    }

    /// Returns the display names of all workloads and registries that come from the manifests
    /// directory.
    fn directory_object_names(&self) -> Vec<String> {
        let workloads = self.directory_records().map(|record| record.manifest.key.to_string());
        let registries = self
            .registries
            .managed_by_directory()
            .map(|registry| format!("registry {}", registry.name));
        workloads.chain(registries).collect()
    }

    fn evaluate_suspend_reason(&mut self, scan: &Scan) -> Option<SuspendReason> {
        let origins = self.directory_records().filter_map(|record| record.origin.as_ref());
        let registry_origins =
            self.registries.managed_by_directory().filter_map(|registry| registry.origin.as_ref());
        let origins = origins.chain(registry_origins);
        let suspend_reason = diff::suspend_reason(&scan.result, origins, self.directory.had_files);
        match (&suspend_reason, &scan.result) {
            (None, ScanResult::Present(listing)) => {
                self.directory.had_files |= !listing.files.is_empty()
            }
            _ => self.directory.had_files = false,
        }
        suspend_reason
    }

    /// Computes the changes to the desired state that follow from a trusted scan of the manifests
    /// directory, and reports the rejected files.
    fn plan_directory_changes(
        &mut self,
        listing: &DirectoryListing,
        new_uids: &[Uid],
    ) -> Vec<PendingChange> {
        let owners = self.cx.workloads.active().map(Workload::record).map(|record| {
            let (uid, origin) = (&record.uid, record.origin.as_ref());
            (&record.manifest.key, ExistingWorkload { uid, source: record.source, origin })
        });
        let owners: BTreeMap<&WorkloadKey, ExistingWorkload> = owners.collect();
        let path = &self.directory.location.path;
        let all = listing;
        let mut listing = Cow::Borrowed(all);
        let (plan, mut changes) = loop {
            let registries = self.registries.configured();
            let new_uids = diff::uids_for_remaining(all, &listing, new_uids);
            let mut plan = diff::plan_sync(path, &listing, &new_uids, &owners, registries);
            let mut changes = Vec::new();
            for change in mem::take(&mut plan.changes) {
                self.add_changes(change, &mut changes);
            }
            // Reject only the files whose changes create a dependency cycle, then plan again
            // without them.
            let cycle_keys = self.find_cycle(&changes).unwrap_or_default();
            let is_changed =
                |key: &&WorkloadKey| changes.iter().any(|change| change.applies_manifest_for(key));
            let cycle_members: Vec<&WorkloadKey> = cycle_keys.iter().filter(is_changed).collect();
            let rejected = diff::reject_cycle_files(
                path,
                &listing,
                &cycle_members,
                &cycle::describe(&cycle_keys),
            );
            if rejected.is_empty() {
                break (plan, changes);
            }
            listing.to_mut().files.extend(rejected);
        };
        self.directory.has_rejected_files = !plan.rejected.is_empty();
        let mut message = diff::summarize_rejected(&plan.rejected);
        let validation = self.plan_registry_change(plan.registries).and_then(|change| {
            changes.extend(change);
            self.check_workload_limit(&changes)?;
            self.check_cycles(&changes)
        });
        if let Err(Rejection::Conflict(text) | Rejection::Manifest(text)) = validation {
            changes.clear();
            message = format!(
                "{}: {text}; no changes from the directory were applied",
                self.directory.location.path
            );
        }
        if !message.is_empty() {
            message.push_str("; anything previously applied from these files is unchanged");
        }
        self.update_directory_condition(ConditionType::ManifestsRejected, message);
        changes
    }

    fn add_changes(&self, change: DirectoryChange, changes: &mut Vec<PendingChange>) {
        match change {
            DirectoryChange::Move(uid, origin) => {
                changes.push(PendingChange::SetOrigin(uid, origin))
            }
            DirectoryChange::Remove(uid) => {
                changes.push(PendingChange::Action(uid, WorkloadAction::Remove))
            }
            DirectoryChange::Apply { existing: owner, new_uid, manifest, origin } => {
                let existing = owner.and_then(|uid| self.cx.workloads.get(&uid));
                let blocked_removal =
                    || self.find_blocked_removal(&manifest.key, Source::Directory);
                let Some(workload) = existing.or_else(blocked_removal) else {
                    let wall_ms = self.cx.env.now.wall_ms;
                    let record = WorkloadRecord::new(new_uid, Source::Directory, manifest, wall_ms);
                    let record = WorkloadRecord { origin: Some(origin), ..record };
                    return changes.push(PendingChange::Insert(Box::new(record)));
                };
                let uid = workload.uid();
                if workload.record().desired == Desired::Deleted {
                    changes.push(PendingChange::CancelRemoval(uid.clone()));
                }
                let current = &workload.record().manifest;
                let with_current_digests = manifest.with_secret_digests_from(current);
                // Ignore secret digests in this comparison. A changed secret file takes effect when
                // the manifest changes, not whenever the manifest is reread, such as after an agent
                // restart.
                if classify_change(workload, &with_current_digests).1 != Change::Unchanged {
                    changes.push(PendingChange::UpdateSpec(
                        uid.clone(),
                        manifest,
                        self.old_manifest_policy(),
                    ));
                }
                if workload.record().origin.as_ref() != Some(&origin) {
                    changes.push(PendingChange::SetOrigin(uid.clone(), origin));
                }
            }
        }
    }

    // --- conditions and log messages ---

    fn update_suspended_condition(&mut self, scan: &Scan, suspend_reason: Option<&SuspendReason>) {
        let keys = self.directory_object_names();
        let path = &self.directory.location.path;
        let reported =
            suspend_reason.filter(|found| self.directory.should_report(found, keys.len()));
        let until = match &scan.result {
            ScanResult::Present(_) => "it is restored",
            _ => "it is available again",
        };
        let text = match reported {
            None => String::new(),
            Some(found) if keys.is_empty() => {
                format!("{path} {found}; syncing is suspended until {until}")
            }
            Some(found) => format!(
                "{path} {found}; keeping everything applied from it ({}) unchanged until \
                 {until}, or until you accept the change with `bargee confirm`",
                format_names(&keys)
            ),
        };
        self.update_directory_condition(ConditionType::ManifestSyncSuspended, text);
        if suspend_reason.is_some() {
            self.cx.out.conditions.clear(ConditionType::ManifestsRejected);
        }
    }

    /// Sets a node condition of the manifests directory, or clears it if `text` is empty. Logs one
    /// line for each change.
    fn update_directory_condition(&mut self, kind: ConditionType, text: String) {
        let previous = self.cx.out.conditions.message(kind);
        if text.is_empty() {
            if self.cx.out.conditions.clear(kind) {
                let message = match kind {
                    ConditionType::ManifestSyncSuspended => "manifests directory: syncing resumed",
                    _ => "manifests directory: all files are valid again",
                };
                self.cx.out.info(message);
            }
        } else if previous != Some(&text) {
            self.cx.out.warn(text.clone());
            self.cx.set_condition(kind, text);
        }
    }

    /// Describes changes to the desired state in one line, for a log message or a response.
    pub(super) fn summarize_changes(&self, changes: &[PendingChange]) -> String {
        let key = |uid: &Uid| self.cx.workloads.get(uid).map(|workload| workload.key().to_string());
        let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for change in changes {
            let (label, key) = match change {
                PendingChange::Insert(record) => ("created", Some(record.manifest.key.to_string())),
                PendingChange::UpdateSpec(uid, ..) | PendingChange::SetResources(uid, _) => {
                    ("changed", key(uid))
                }
                PendingChange::UndoResize(uid, _) => ("reverted", key(uid)),
                PendingChange::SetOrigin(uid, _) => ("moved", key(uid)),
                PendingChange::Action(uid, _) => ("removed", key(uid)),
                PendingChange::CancelRemoval(uid) => ("kept", key(uid)),
                PendingChange::AcceptEngine(uid) => ("recreated", key(uid)),
                PendingChange::Registries(_) => ("registries changed", None),
            };
            groups.entry(label).or_default().extend(key);
        }
        if groups.is_empty() {
            return "no workload changes".to_owned();
        }
        let groups = groups.iter().map(|(label, keys)| match keys.as_slice() {
            [] => (*label).to_owned(),
            keys => format!("{label} {}", format_names(keys)),
        });
        groups.collect::<Vec<_>>().join("; ")
    }
}
