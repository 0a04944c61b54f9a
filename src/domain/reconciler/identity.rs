//! Detects that the container engine was replaced, for example because its disk was not mounted in
//! time, its data root changed, or it was reinstalled. The original containers and volumes may come
//! back, so they are not recreated immediately.

use std::collections::BTreeSet;
use std::mem;

use super::Reconciler;
use super::full_compare::summary_matches;
use super::requests::PendingChange;
use crate::domain::ids::{EngineId, EngineKind, Uid, format_names};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::Write;
use crate::domain::record::Desired;
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::status::condition::ConditionType;
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use crate::limits;

/// Tracks whether the responding engine is the one that holds this store's containers.
#[derive(Debug, Default)]
pub(super) struct EngineIdentity {
    /// The ID of the engine that holds this store's containers.
    known_id: Option<EngineId>,
    /// The kind of engine: Docker, Podman or containerd.
    kind: Option<EngineKind>,
    /// True if the store has the current engine kind.
    kind_persisted: bool,
    /// True if the engine kind has to be written to the store, because an engine responded and the
    /// stored kind is out of date.
    kind_needs_write: bool,
    /// True if the store has `known_id`.
    id_persisted: bool,
    /// The ID reported by the engine that is currently responding.
    reported_id: Option<EngineId>,
    /// True if a container list has been checked since the engine last could have been replaced.
    verified: bool,
    /// The workloads that are waiting for their original engine to return.
    waiting: BTreeSet<Uid>,
    /// The earliest time at which one of the waiting workloads gives up on its original engine.
    wait_deadline: Option<BootInstant>,
    /// True if the set of waiting workloads or one of their specs has changed, so that the node
    /// condition must be updated.
    changed: bool,
    /// True if the engine ID may have changed since it was last compared with the stored one.
    id_needs_check: bool,
}

impl EngineIdentity {
    /// Creates the state from the engine ID and kind in the store. A configured engine kind takes
    /// precedence over the stored one.
    pub(super) fn new(
        known_id: Option<EngineId>,
        known_kind: Option<EngineKind>,
        configured: &str,
    ) -> Self {
        let kind = EngineKind::parse(configured).or(known_kind);
        let (id_persisted, kind_persisted) = (known_id.is_some(), known_kind == kind);
        Self { known_id, id_persisted, kind, kind_persisted, ..Self::default() }
    }

    /// Returns the kind of engine that last responded. It is remembered so that manifests can be
    /// validated against the engine's capabilities while the engine is unreachable.
    pub(super) fn engine_kind(&self) -> Option<EngineKind> {
        self.kind
    }

    /// Records the kind of the engine that responded. An unrecognized name is ignored.
    pub(super) fn set_reported_kind(&mut self, name: &str) {
        let Some(kind) = EngineKind::parse(name) else { return };
        self.kind_persisted &= self.kind == Some(kind);
        self.kind = Some(kind);
        self.kind_needs_write = !self.kind_persisted;
    }

    /// Returns true if the responding engine has been checked against the known one, whether or not
    /// it turned out to be the same.
    pub(super) fn is_verified(&self) -> bool {
        self.verified
    }

    /// Marks the engine's identity as unverified, because the engine may be replaced from now on.
    pub(super) fn invalidate(&mut self) {
        self.verified = false;
        self.reported_id = None;
    }

    /// Records the ID that the responding engine reports.
    pub(super) fn set_reported_id(&mut self, id: Option<EngineId>) {
        self.reported_id = id;
        // The node condition for the waiting workloads includes the reported engine ID, so it must
        // be updated.
        self.changed |= !self.waiting.is_empty();
    }

    /// Records that the desired state of workload `uid` has changed.
    pub(super) fn on_spec_changed(&mut self, uid: &Uid) {
        self.changed |= self.waiting.contains(uid);
    }

    /// Removes a workload from those waiting for their original engine.
    pub(super) fn stop_waiting(&mut self, uid: &Uid) {
        self.changed |= self.waiting.remove(uid);
    }

    fn id_differs(&self) -> bool {
        self.known_id
            .as_ref()
            .zip(self.reported_id.as_ref())
            .is_some_and(|(known, reported)| known != reported)
    }
}

impl Reconciler {
    /// Resumes a workload's wait for its original engine after an agent restart. After a reboot,
    /// the wait starts over.
    pub(super) fn restore_engine_wait(&mut self, workload: &mut Workload) {
        let Some(since) = &workload.record().engine_lost_since else { return };
        if since.boot != self.cx.env.boot {
            workload.mark_engine_lost(self.cx.env.context());
        }
        self.engine_identity.waiting.insert(workload.uid().clone());
        self.engine_identity.changed = true;
    }

    pub(super) fn on_stream_lost(&mut self) {
        // A stream that could not even be opened says nothing new about the engine's identity.
        if self.engine.stream_up {
            self.engine_identity.invalidate();
            self.engine.list_in_flight = None;
        }
    }

    /// Returns true if the workload's containers may be on a different engine, so that a "not
    /// found" result proves nothing.
    pub(super) fn may_be_on_lost_engine(&self, uid: &Uid) -> bool {
        !self.engine_identity.verified
            || self.cx.workloads.get(uid).is_some_and(|workload| workload.is_engine_lost())
    }

    /// Verifies the engine's identity using the first container list since it could have been
    /// replaced. If it was replaced, the workloads start waiting for their original engine.
    pub(super) fn verify_identity(&mut self, items: &[ContainerSummary]) {
        if mem::replace(&mut self.engine_identity.verified, true) {
            return;
        }
        self.engine_identity.id_needs_check = true;
        // Requests that arrived in the meantime were waiting for this verification.
        self.cx.workloads.mark_all();
        let present_uids = self.workloads_with_containers(items);
        if present_uids.iter().any(|uid| self.engine_identity.waiting.contains(uid)) {
            self.cx.out.info("the original container engine is back with its containers");
            self.end_engine_wait(|_| true);
        }
        let recorded = self.cx.workloads.iter().filter(|workload| {
            let record = workload.record();
            let has_container = record.current.as_ref().is_some_and(|current| current.id.is_some());
            has_container
                && record.desired != Desired::Deleted
                && record.engine_lost_since.is_none()
        });
        let recorded: Vec<Uid> = recorded.map(|workload| workload.uid().clone()).collect();
        let all_missing = !recorded.iter().any(|uid| present_uids.contains(uid));
        if all_missing && self.is_engine_replaced(&recorded) {
            for uid in recorded {
                self.cx.update(&uid, |workload, context| workload.mark_engine_lost(context));
                self.cx.workloads.mark(&uid);
                self.engine_identity.waiting.insert(uid);
            }
            self.engine_identity.changed = true;
            // Persist this immediately, because any container created on this engine from now on
            // would make it look like the original one.
            self.cx.store.expedite_flush();
        }
    }

    /// Returns true if the engine should be considered replaced, given that it has none of the
    /// containers of the `recorded` workloads.
    fn is_engine_replaced(&self, recorded: &[Uid]) -> bool {
        let identity = &self.engine_identity;
        if identity.id_differs() {
            return !recorded.is_empty();
        }
        if self.engine.up {
            // The engine was reachable all along, so the missing containers were just removed
            // outside bargee.
            return false;
        }
        // An engine that used to report an ID and no longer does is suspicious, so one missing
        // container is enough.
        let id_missing = identity.known_id.is_some() && identity.reported_id.is_none();
        let threshold = if id_missing { 1 } else { limits::ENGINE_REPLACED_CONTAINERS };
        // Containers of finished jobs are routinely pruned, so their absence proves nothing.
        let is_unfinished =
            |uid: &Uid| self.cx.workloads.get(uid).is_some_and(|workload| !workload.has_finished());
        recorded.len() >= threshold && recorded.iter().any(is_unfinished)
    }

    /// Returns the workloads that have a container in the list. The new container of an update does
    /// not count, because it may have just been created on a replacement engine.
    fn workloads_with_containers(&self, items: &[ContainerSummary]) -> BTreeSet<Uid> {
        let mut present_uids = BTreeSet::new();
        for summary in items {
            let by_label = || {
                let ours = summary.labels.store == self.cx.env.store && !summary.misnamed;
                ours.then_some(&summary.labels.uid)
            };
            let uid = self.cx.workloads.container_owners().get(&summary.id).or_else(by_label);
            let Some(workload) = uid.and_then(|uid| self.cx.workloads.get(uid)) else { continue };
            if workload.record().next.as_ref().is_none_or(|next| !summary_matches(summary, next)) {
                present_uids.insert(workload.uid().clone());
            }
        }
        present_uids
    }

    /// Ends the wait for the original engine for the workloads that match `filter`, marks them as
    /// due, and returns their keys.
    fn end_engine_wait(&mut self, filter: impl Fn(&Workload) -> bool) -> Vec<String> {
        let mut keys = Vec::new();
        for uid in self.engine_identity.waiting.clone() {
            let Some(workload) =
                self.cx.workloads.get_mut(&uid).filter(|workload| filter(workload))
            else {
                continue;
            };
            workload.clear_engine_lost();
            keys.push(workload.key().to_string());
            self.engine_identity.stop_waiting(&uid);
            self.cx.workloads.mark(&uid);
        }
        keys
    }

    /// Ends the wait for the original engine for workloads whose wait has timed out. Only workloads
    /// without named volumes time out.
    pub(super) fn expire_engine_waits(&mut self) {
        let now = self.cx.now();
        if !self.engine_is_ready() || self.engine_identity.wait_deadline.is_none_or(|at| at > now) {
            return;
        }
        let keys = self.end_engine_wait(|workload| {
            workload.engine_lost_deadline().is_some_and(|at| at <= now)
        });
        if !keys.is_empty() {
            let minutes = limits::ENGINE_REPLACED_MS / 60_000;
            let keys = format_names(&keys);
            let text = format!(
                "the original container engine did not return within {minutes} minutes; \
                 recreating: {keys}"
            );
            self.cx.out.warn(text);
        }
    }

    /// Returns the earliest time at which a workload stops waiting for its original engine.
    pub(super) fn engine_wait_deadline(&self) -> Option<BootInstant> {
        self.engine_identity.wait_deadline.filter(|_| self.engine_is_ready())
    }

    /// Handles the user's confirmation that the replacement engine is the right one. Returns a
    /// message and the changes that recreate the waiting workloads, or `None` if none is waiting.
    pub(super) fn confirm_engine(&self) -> Option<(String, Vec<PendingChange>)> {
        let waiting = self.cx.workloads.select(&self.engine_identity.waiting);
        let waiting: Vec<&Workload> =
            waiting.filter(|workload| workload.is_engine_lost()).collect();
        if waiting.is_empty() {
            return None;
        }
        let keys: Vec<String> = waiting.iter().map(|workload| workload.key().to_string()).collect();
        let text = format!(
            "accepted the new container engine; recreating with empty volumes: {}",
            format_names(&keys)
        );
        let accepted =
            waiting.iter().map(|workload| PendingChange::AcceptEngine(workload.uid().clone()));
        Some((text, accepted.collect()))
    }

    /// Ends a workload's wait for its original engine, after the user's confirmation has been
    /// committed.
    pub(super) fn on_engine_accepted(&mut self, uid: &Uid) {
        self.cx.update(uid, |workload, _| workload.clear_engine_lost());
        self.engine_identity.stop_waiting(uid);
        self.cx.workloads.mark(uid);
    }

    /// Updates the node condition for a replaced engine and persists the engine kind. Also persists
    /// the engine ID, once no workload is waiting for another engine.
    pub(super) fn sync_engine_identity(&mut self) {
        if mem::take(&mut self.engine_identity.changed) {
            self.engine_identity.id_needs_check = true;
            self.update_engine_replaced_condition();
        }
        let identity = &mut self.engine_identity;
        let needs_write = mem::take(&mut identity.kind_needs_write);
        if let Some(kind) = identity.kind.filter(|_| needs_write) {
            identity.kind_persisted = true;
            self.cx.commit(CommitKind::EngineKind, vec![Write::SetEngineKind(kind)]);
        }
        let identity = &mut self.engine_identity;
        let can_persist =
            identity.id_needs_check && identity.verified && identity.waiting.is_empty();
        let Some(reported_id) = identity.reported_id.as_ref().filter(|_| can_persist) else {
            return;
        };
        identity.id_needs_check = false;
        if identity.known_id.as_ref() != Some(reported_id) || !identity.id_persisted {
            let id = reported_id.clone();
            let is_other = identity.known_id.replace(id.clone()).is_some_and(|known| known != id);
            identity.id_persisted = true;
            if is_other {
                self.reset_managed_images();
            }
            self.cx.commit(CommitKind::EngineId, vec![Write::SetEngineId(id)]);
        }
    }

    /// Records whether the engine ID was persisted. A failed write is retried the next time the
    /// engine's identity is verified.
    pub(super) fn on_engine_id_persisted(&mut self, written: bool) {
        self.engine_identity.id_persisted = written;
    }

    /// Records whether the engine kind was persisted. A failed write is retried the next time the
    /// engine connects.
    pub(super) fn on_engine_kind_persisted(&mut self, written: bool) {
        self.engine_identity.kind_persisted = written;
    }

    fn update_engine_replaced_condition(&mut self) {
        let waiting = self.cx.workloads.select(&self.engine_identity.waiting);
        let waiting: Vec<&Workload> =
            waiting.filter(|workload| workload.is_engine_lost()).collect();
        self.engine_identity.wait_deadline =
            waiting.iter().filter_map(|workload| workload.engine_lost_deadline()).min();
        if waiting.is_empty() {
            if self.cx.out.conditions.clear(ConditionType::EngineReplaced) {
                self.cx
                    .out
                    .info("no workload is waiting for the original container engine anymore");
            }
            return;
        }
        let keys = |has_volumes: bool| {
            let matching = waiting
                .iter()
                .filter(|workload| workload.engine_lost_deadline().is_none() == has_volumes);
            matching.map(|workload| workload.key().to_string()).collect::<Vec<_>>()
        };
        let text = self.engine_replaced_message(&keys(false), &keys(true));
        if self.cx.out.conditions.message(ConditionType::EngineReplaced) != Some(&text) {
            self.cx.warn_condition(ConditionType::EngineReplaced, text);
        }
    }

    fn engine_replaced_message(
        &self,
        without_volumes: &[String],
        with_volumes: &[String],
    ) -> String {
        let identity = &self.engine_identity;
        let mut text = match (&identity.known_id, &identity.reported_id) {
            (Some(known), Some(reported)) if known != reported => format!(
                "the container engine was replaced (now {reported}, previously {known}) and has \
                 none of the workloads' containers"
            ),
            _ => {
                "the container engine has none of the containers that were created on it".to_owned()
            }
        };
        text.push_str("; the workloads resume if the original engine or its disk returns");
        if !without_volumes.is_empty() {
            let minutes = limits::ENGINE_REPLACED_MS / 60_000;
            let keys = format_names(without_volumes);
            text.push_str(&format!("; recreated automatically after {minutes} min: {keys}"));
        }
        if !with_volumes.is_empty() {
            let keys = format_names(with_volumes);
            text.push_str(&format!(
                "; recreated only after `bargee confirm`, because of named volumes: {keys}"
            ));
        }
        text
    }
}
