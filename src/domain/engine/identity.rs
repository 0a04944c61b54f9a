//! Detects that the container engine was replaced, for example because its disk was not mounted in
//! time, its data root changed, or it was reinstalled. The original containers and volumes may come
//! back, so they are not recreated immediately.

use std::collections::BTreeSet;
use std::mem;

use super::EngineMonitor;
use super::full_compare::owner_of;
use crate::domain::ids::{EngineId, EngineKind, OperationId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{ContainerRef, OperationKind, OperationResult, Write};
use crate::domain::record::{Desired, ManagedImages};
use crate::domain::runtime::inventory::EngineObject;
use crate::domain::runtime::{ContainerSummary, EngineErrorKind, EngineResult};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// Tracks whether the responding container engine is still the installation that holds this agent's
/// containers.
#[derive(Debug, Default)]
pub(crate) struct EngineIdentity {
    /// The ID of the engine installation that holds this agent's containers.
    known_id: Option<EngineId>,
    /// The kind of engine: Docker, Podman or containerd.
    kind: Option<EngineKind>,
    /// True if the state database records the current kind of container engine.
    kind_persisted: bool,
    /// True if the engine kind has to be written to the store, because an engine responded and the
    /// stored kind is out of date.
    kind_needs_write: bool,
    /// True if the ID of the engine that holds this agent's containers has been written to the
    /// state database.
    id_persisted: bool,
    /// The ID reported by the engine that is currently responding.
    reported_id: Option<EngineId>,
    /// True if the reported ID is stored in the engine's data root.
    is_id_in_data_root: bool,
    /// True if the engine's containers have been checked since the last disconnect, during which
    /// the engine could have been replaced.
    pub(super) verified: bool,
    /// The progress of the extra checks for a container list that has none of the recorded
    /// containers.
    cross_check: CrossCheck,
    /// The workloads whose containers vanished when the container engine was replaced, and that are
    /// waiting for the original engine to return.
    waiting: BTreeSet<Uid>,
    /// The earliest time at which a workload stops waiting for a replaced container engine to
    /// return.
    pub(super) wait_deadline: Option<BootInstant>,
    /// True if the workloads waiting for a replaced container engine, or their specs, have changed,
    /// so that the `EngineReplaced` node condition must be updated.
    changed: bool,
    /// True if the engine ID may have changed since it was last compared with the stored one.
    id_needs_check: bool,
}

/// The checks for a container list that has none of the recorded containers. An inspect shows
/// whether they are really gone. A search for their volumes, networks or images then shows whether
/// they were only removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum CrossCheck {
    #[default]
    NotSent,
    Inspecting(OperationId),
    ContainersGone,
    Searching(OperationId),
    /// The engine has the container after all, or the objects that the containers used.
    SameEngine,
    NothingFound,
}

impl EngineIdentity {
    /// Creates the engine identity tracker from the engine ID and kind in the store. A `configured`
    /// kind takes precedence over the stored one.
    pub fn new(
        known_id: Option<EngineId>,
        known_kind: Option<EngineKind>,
        configured: Option<EngineKind>,
    ) -> Self {
        let kind = configured.or(known_kind);
        let (id_persisted, kind_persisted) = (known_id.is_some(), known_kind == kind);
        Self { known_id, id_persisted, kind, kind_persisted, ..Self::default() }
    }

    /// Records the kind of the engine that responded. An unrecognized name is ignored.
    pub(super) fn set_reported_kind(&mut self, name: &str) {
        let Some(kind) = EngineKind::parse(name) else { return };
        self.kind_persisted &= self.kind == Some(kind);
        self.kind = Some(kind);
        self.kind_needs_write = !self.kind_persisted;
    }

    /// Marks the engine's identity as unverified, because the engine may be replaced from now on.
    pub(super) fn invalidate(&mut self) {
        self.verified = false;
        self.reported_id = None;
        self.cross_check = CrossCheck::NotSent;
    }
}

impl EngineMonitor {
    /// Returns the kind of engine that last responded. It is remembered so that manifests can be
    /// validated against the engine's capabilities while the engine is unreachable.
    pub fn kind(&self) -> Option<EngineKind> {
        self.identity.kind
    }

    /// Records the ID that the responding engine reports.
    pub fn set_reported_id(&mut self, id: Option<EngineId>, is_in_data_root: bool) {
        self.identity.reported_id = id;
        self.identity.is_id_in_data_root = is_in_data_root;
        // The message of the `EngineReplaced` node condition includes the reported engine ID, so it
        // must be refreshed.
        self.identity.changed |= !self.identity.waiting.is_empty();
    }

    /// Records that a workload's desired state has changed, which may change how long it waits for
    /// a replaced container engine to return.
    pub fn on_spec_changed(&mut self, uid: &Uid) {
        self.identity.changed |= self.identity.waiting.contains(uid);
    }

    /// Removes a workload from the set of workloads that wait for a replaced container engine to
    /// return.
    pub fn stop_waiting(&mut self, uid: &Uid) {
        self.identity.changed |= self.identity.waiting.remove(uid);
    }

    /// Returns the workloads whose containers vanished when the container engine was replaced, and
    /// that are waiting for the original engine to return.
    pub fn lost_workloads<'a>(&self, cx: &'a Cx) -> Vec<&'a Uid> {
        let waiting = cx.workloads.select(&self.identity.waiting);
        waiting.filter(|workload| workload.is_engine_lost()).map(Workload::uid).collect()
    }

    /// Records whether the engine ID was persisted. A failed write is retried the next time the
    /// engine's identity is verified.
    pub fn on_id_persisted(&mut self, written: bool) {
        self.identity.id_persisted = written;
    }

    /// Records whether the engine kind was persisted. A failed write is retried the next time the
    /// engine connects.
    pub fn on_kind_persisted(&mut self, written: bool) {
        self.identity.kind_persisted = written;
    }

    /// After an agent restart, resumes a workload's wait for a replaced container engine to return.
    /// After a reboot, the wait starts over.
    pub fn restore_wait(&mut self, cx: &Cx, workload: &mut Workload) {
        let Some(since) = &workload.record().engine_lost_since else { return };
        if since.boot != cx.env.boot {
            workload.mark_engine_lost(cx.env.context());
        }
        self.identity.waiting.insert(workload.uid().clone());
        self.identity.changed = true;
    }

    /// Returns true if the workload's containers may be on a different engine, so that a "not
    /// found" result proves nothing.
    pub fn may_be_on_lost_engine(&self, cx: &Cx, uid: &Uid) -> bool {
        !self.identity.verified || cx.workloads.get(uid).is_some_and(Workload::is_engine_lost)
    }

    /// Checks whether the container engine was replaced by another installation, using the first
    /// container list after a disconnect. If so, the workloads start waiting for the original
    /// engine to return. Returns false if the list has none of the recorded containers and further
    /// engine calls must first show why.
    pub(super) fn verify_identity(&mut self, cx: &mut Cx, items: &[ContainerSummary]) -> bool {
        if self.identity.verified {
            return true;
        }
        // A container created for an update does not prove that this is the original engine,
        // because it may have just been created on a replacement engine.
        let present = items.iter().filter_map(|summary| {
            let record = owner_of(cx, summary)?.record();
            let is_new = record.next.as_ref().is_some_and(|next| next.matches(summary));
            (!is_new).then(|| record.uid.clone())
        });
        let present_uids: BTreeSet<Uid> = present.collect();
        let is_back = |uid| self.has_same_data_root() || present_uids.contains(uid);
        if self.identity.waiting.iter().any(is_back) {
            cx.out.info("the original container engine is back");
            self.end_wait(cx, |_| true);
        }
        let recorded = cx.workloads.iter().filter(|workload| {
            let record = workload.record();
            workload.container_id(Slot::Current).is_some()
                && record.desired != Desired::Deleted
                && record.engine_lost_since.is_none()
        });
        let recorded: Vec<Uid> = recorded.map(|workload| workload.uid().clone()).collect();
        let all_missing = !recorded.iter().any(|uid| present_uids.contains(uid));
        let is_replaced = all_missing
            && self.identity.cross_check != CrossCheck::SameEngine
            && self.is_replaced(cx, &recorded);
        if is_replaced && !self.has_other_id() && self.advance_cross_check(cx, &recorded) {
            return false;
        }
        self.identity.verified = true;
        self.identity.id_needs_check = true;
        // Reconcile all workloads, because their pending work may have been waiting for the check
        // that the container engine was not replaced.
        cx.workloads.mark_all();
        if is_replaced {
            for uid in recorded {
                cx.update_and_mark(&uid, Workload::mark_engine_lost);
                self.identity.waiting.insert(uid);
            }
            self.identity.changed = true;
            // Store immediately that the container engine was replaced. Once the agent has created
            // a container on the new engine, a restarted agent could mistake that engine for the
            // original.
            cx.store.expedite_flush();
        }
        true
    }

    /// Sends the next engine call that checks what became of the containers of the `recorded`
    /// workloads. Returns false if no check is left to wait for.
    fn advance_cross_check(&mut self, cx: &mut Cx, recorded: &[Uid]) -> bool {
        self.identity.cross_check = match self.identity.cross_check {
            CrossCheck::NotSent => {
                // Finished jobs are chosen last, because their containers are routinely pruned.
                let workloads = cx.workloads.select(recorded);
                let first = workloads.min_by_key(|it| (it.has_finished(), it.uid()));
                let id = first.and_then(|workload| workload.container_id(Slot::Current)).cloned();
                let Some(id) = id else { return false };
                CrossCheck::Inspecting(cx.out.run(OperationKind::Inspect(ContainerRef::Id(id))))
            }
            CrossCheck::ContainersGone => {
                let objects = strongest_evidence(cx, recorded);
                if objects.is_empty() {
                    return false;
                }
                CrossCheck::Searching(cx.out.run(OperationKind::FindObjects(objects)))
            }
            CrossCheck::Inspecting(_) | CrossCheck::Searching(_) => return true,
            CrossCheck::SameEngine | CrossCheck::NothingFound => return false,
        };
        true
    }

    /// Handles the result of a check of what became of the recorded containers, and lists the
    /// containers again. Ignores other operations' results.
    pub fn on_operation_done(
        &mut self,
        cx: &mut Cx,
        operation: OperationId,
        result: &EngineResult<OperationResult>,
    ) {
        let is_search = self.identity.cross_check == CrossCheck::Searching(operation);
        if !is_search && self.identity.cross_check != CrossCheck::Inspecting(operation) {
            return;
        }
        self.identity.cross_check = match result {
            Ok(OperationResult::NotFound) => CrossCheck::ContainersGone,
            Ok(OperationResult::ObjectsFound(false)) => CrossCheck::NothingFound,
            Ok(_) => CrossCheck::SameEngine,
            // A socket proxy may block these calls, and a volume plugin may hang for good.
            Err(error) if is_search && error.kind != EngineErrorKind::Unreachable => {
                CrossCheck::NothingFound
            }
            Err(error) => return self.set_unreachable(cx, error),
        };
        self.next_list_at = Some(cx.now());
    }

    /// Returns true if the engine's ID proves that it has the same data root as before.
    fn has_same_data_root(&self) -> bool {
        let EngineIdentity { known_id, reported_id, is_id_in_data_root, .. } = &self.identity;
        *is_id_in_data_root && known_id.is_some() && known_id == reported_id
    }

    fn has_other_id(&self) -> bool {
        let EngineIdentity { known_id, reported_id, .. } = &self.identity;
        known_id.is_some() && reported_id.is_some() && known_id != reported_id
    }

    /// Returns true if the engine should be considered replaced, given that it has none of the
    /// containers of the `recorded` workloads.
    fn is_replaced(&self, cx: &Cx, recorded: &[Uid]) -> bool {
        let EngineIdentity { known_id, reported_id, .. } = &self.identity;
        if self.has_other_id() {
            return !recorded.is_empty();
        }
        if self.up || self.has_same_data_root() {
            // The missing containers were just removed outside bargee.
            return false;
        }
        // An engine that no longer reports its ID may be a different installation, so one missing
        // container is enough to consider the engine replaced.
        let id_missing = known_id.is_some() && reported_id.is_none();
        let threshold = if id_missing { 1 } else { limits::ENGINE_REPLACED_CONTAINERS };
        // Containers of finished jobs are routinely pruned, so their absence does not prove that
        // the engine was replaced. Nor does the absence of new containers after a power cut, if the
        // engine still has its ID.
        let has_same_id = known_id.is_some() && known_id == reported_id;
        let is_explained = |workload: &Workload| {
            workload.has_finished() || has_same_id && workload.was_new_at_reboot(cx.env.context())
        };
        recorded.len() >= threshold && !cx.workloads.select(recorded).all(is_explained)
    }

    /// Makes the workloads that match `filter` stop waiting for a replaced container engine to
    /// return, and returns them.
    fn end_wait(&mut self, cx: &mut Cx, filter: impl Fn(&Workload) -> bool) -> Vec<Uid> {
        let ended = cx.workloads.select(&self.identity.waiting).filter(|workload| filter(workload));
        let ended: Vec<Uid> = ended.map(Workload::uid).cloned().collect();
        ended.iter().for_each(|uid| self.accept_replacement(cx, uid));
        ended
    }

    /// Makes workloads stop waiting for a replaced container engine to return once their wait has
    /// timed out. Only workloads without named volumes time out.
    pub fn expire_waits(&mut self, cx: &mut Cx) {
        let now = cx.now();
        if !self.is_ready() || self.identity.wait_deadline.is_none_or(|at| at > now) {
            return;
        }
        let is_over = |lost: &Workload| lost.engine_lost_deadline().is_some_and(|at| at <= now);
        let ended = self.end_wait(cx, is_over);
        if !ended.is_empty() {
            let minutes = limits::ENGINE_REPLACED_MS / 60_000;
            let keys = cx.workloads.format_keys(&ended);
            cx.out.warn(format!(
                "the original container engine did not return within {minutes} minutes; \
                 recreating: {keys}"
            ));
        }
    }

    /// Ends a workload's wait for a replaced container engine to return, so that its container is
    /// recreated on the current engine.
    pub fn accept_replacement(&mut self, cx: &mut Cx, uid: &Uid) {
        cx.update_and_mark(uid, |workload, _| workload.clear_engine_lost());
        self.stop_waiting(uid);
    }

    /// Updates the node condition for a replaced engine and persists the engine kind. Also persists
    /// the engine ID, once no workload is waiting for another engine. If the ID has changed,
    /// `on_new_engine` first receives the images that a migration pulled onto the new engine.
    pub fn sync_identity(
        &mut self,
        cx: &mut Cx,
        on_new_engine: impl FnOnce(&mut Cx, &ManagedImages),
    ) {
        if mem::take(&mut self.identity.changed) {
            self.identity.id_needs_check = true;
            self.update_replaced_condition(cx);
        }
        let identity = &mut self.identity;
        let needs_write = mem::take(&mut identity.kind_needs_write);
        if let Some(kind) = identity.kind.filter(|_| needs_write) {
            identity.kind_persisted = true;
            cx.commit(CommitKind::EngineKind, vec![Write::SetEngineKind(kind)]);
        }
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
                let images = self.take_migrated_images(cx);
                on_new_engine(cx, &images);
            }
            cx.commit(CommitKind::EngineId, vec![Write::SetEngineId(id)]);
        }
    }

    fn update_replaced_condition(&mut self, cx: &mut Cx) {
        let waiting = self.lost_workloads(cx);
        let deadline = |uid: &Uid| cx.workloads.get(uid)?.engine_lost_deadline();
        self.identity.wait_deadline = waiting.iter().filter_map(|uid| deadline(uid)).min();
        if waiting.is_empty() {
            if cx.out.conditions.clear(ConditionType::EngineReplaced) {
                cx.out.info("no workload is waiting for the original container engine anymore");
            }
            return;
        }
        let (with_volumes, without_volumes): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|uid| deadline(uid).is_none());
        let identity = &self.identity;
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
            let keys = cx.workloads.format_keys(without_volumes);
            text.push_str(&format!("; recreated automatically after {minutes} min: {keys}"));
        }
        if !with_volumes.is_empty() {
            let keys = cx.workloads.format_keys(with_volumes);
            text.push_str(&format!(
                "; recreated only after `bargee confirm`, because of named volumes: {keys}"
            ));
        }
        cx.warn_condition(ConditionType::EngineReplaced, text);
    }
}

/// Returns the objects whose presence shows that the engine has the data root on which the
/// containers of the `recorded` workloads were created. If they had volumes, only those count,
/// because they hold the data. Images count last, because any data root can have the same ones.
fn strongest_evidence(cx: &Cx, recorded: &[Uid]) -> Vec<EngineObject> {
    let workloads = cx.workloads.select(recorded);
    let all: BTreeSet<_> =
        workloads.flat_map(|workload| workload.objects_in_data_root(&cx.env.store)).collect();
    let strongest = all.first().map(mem::discriminant);
    all.into_iter().filter(|object| Some(mem::discriminant(object)) == strongest).collect()
}
