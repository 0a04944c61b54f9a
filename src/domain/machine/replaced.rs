//! Another engine where the known one was: a disk that was not mounted in time, another data
//! directory, an engine that was installed anew. Its containers and volumes may come back, so that
//! nothing is made in their place at once.

use std::collections::BTreeSet;

use super::Reconciler;
use super::asks::PendingChange;
use super::commits::CommitKind;
use super::listing::summary_matches;
use crate::domain::directory::format_names;
use crate::domain::effect::{Level, Write};
use crate::domain::lifecycle::{Context, Workload};
use crate::domain::names::{EngineId, EngineKind, Uid};
use crate::domain::observed::ContainerSummary;
use crate::domain::record::Desired;
use crate::domain::time::BootInstant;
use crate::limits;

/// The engine is another one.
pub(super) const ENGINE_REPLACED_CONDITION: &str = "engineReplaced";

/// Whether the engine is the one that the containers of this store are on.
#[derive(Debug, Default)]
pub(super) struct EngineIdentity {
    /// The engine that they are on.
    known_id: Option<EngineId>,
    /// What kind it is.
    kind: Option<EngineKind>,
    /// The store has that.
    kind_persisted: bool,
    /// The store was not asked to have it since an engine answered.
    kind_needs_write: bool,
    /// The store has that.
    id_persisted: bool,
    /// The engine that answers, as it calls itself.
    reported_id: Option<EngineId>,
    /// A listing was read since the engine may have become another one.
    verified: bool,
    /// Workloads that wait for another engine.
    waiting: BTreeSet<Uid>,
    /// When the first of them need not wait any longer.
    wait_deadline: Option<BootInstant>,
    /// They changed, or what is declared of them.
    changed: bool,
    /// The store was not asked to know the engine since that may have changed.
    id_needs_check: bool,
}

impl EngineIdentity {
    /// With the engine that the store knows, and its kind: that of the config, or where that names
    /// none, the one that the store knows.
    pub(super) fn new(
        known_id: Option<EngineId>,
        known_kind: Option<EngineKind>,
        configured: &str,
    ) -> Self {
        let kind = EngineKind::parse(configured).or(known_kind);
        let (id_persisted, kind_persisted) = (known_id.is_some(), known_kind == kind);
        Self { known_id, id_persisted, kind, kind_persisted, ..Self::default() }
    }

    /// The kind of engine that answered last. It is remembered, so that an apply can be held
    /// against what the engine can do while it is away.
    pub(super) fn engine_kind(&self) -> Option<EngineKind> {
        self.kind
    }

    /// An engine of this kind answers. One that is not known says nothing.
    pub(super) fn set_reported_kind(&mut self, name: &str) {
        let Some(kind) = EngineKind::parse(name) else { return };
        self.kind_persisted &= self.kind == Some(kind);
        self.kind = Some(kind);
        self.kind_needs_write = !self.kind_persisted;
    }

    /// What is read of the engine is about the one that is known, or was found not to be.
    pub(super) fn is_verified(&self) -> bool {
        self.verified
    }

    /// The engine may be another one from now on.
    pub(super) fn invalidate(&mut self) {
        self.verified = false;
        self.reported_id = None;
    }

    /// What it calls itself.
    pub(super) fn set_reported_id(&mut self, id: Option<EngineId>) {
        self.reported_id = id;
        // Those that wait know now for what.
        self.changed |= !self.waiting.is_empty();
    }

    /// Something was declared for this workload.
    pub(super) fn on_spec_changed(&mut self, uid: &Uid) {
        self.changed |= self.waiting.contains(uid);
    }

    /// The workload is gone.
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
    /// A workload that waited for its engine when the last agent ended goes on with that; after a
    /// boot from the beginning.
    pub(super) fn restore_engine_wait(&mut self, workload: &mut Workload) {
        let Some(since) = &workload.record.engine_lost_since else { return };
        if since.boot != self.boot {
            workload.mark_engine_lost(Context {
                now: self.now,
                boot: &self.boot,
                timing: &self.timing,
            });
        }
        self.engine_identity.waiting.insert(workload.record.uid.clone());
        self.engine_identity.changed = true;
    }

    pub(super) fn on_stream_lost(&mut self) {
        // One that could not be opened tells nothing new.
        if self.engine.stream_up {
            self.engine_identity.invalidate();
            self.engine.list_in_flight = None;
        }
    }

    /// That a container of this workload is not there says nothing: the engine may be another one.
    pub(super) fn may_be_on_lost_engine(&self, uid: &Uid) -> bool {
        !self.engine_identity.verified
            || self.workloads.get(uid).is_some_and(|workload| workload.is_engine_lost())
    }

    /// The first listing since the engine may have become another one.
    pub(super) fn verify_identity(&mut self, items: &[ContainerSummary]) {
        if std::mem::replace(&mut self.engine_identity.verified, true) {
            return;
        }
        self.engine_identity.id_needs_check = true;
        // What was asked for meanwhile waited for this.
        self.mark_all();
        let present_uids = self.workloads_with_containers(items);
        if present_uids.iter().any(|uid| self.engine_identity.waiting.contains(uid)) {
            self.log(Level::Info, "the original container engine is back with its containers");
            self.end_engine_wait(|_| true);
        }
        let recorded = self.workloads.values().filter(|workload| {
            let record = &workload.record;
            let has_container = record.current.as_ref().is_some_and(|current| current.id.is_some());
            has_container
                && record.desired != Desired::Deleted
                && record.engine_lost_since.is_none()
        });
        let recorded: Vec<Uid> = recorded.map(|workload| workload.record.uid.clone()).collect();
        let all_missing = !recorded.iter().any(|uid| present_uids.contains(uid));
        if all_missing && self.is_engine_replaced(&recorded) {
            for uid in recorded {
                self.with_workload(&uid, |workload, context| workload.mark_engine_lost(context));
                self.mark(&uid);
                self.engine_identity.waiting.insert(uid);
            }
            self.engine_identity.changed = true;
            // What is made on this engine from now on makes it look like the right one.
            self.store_state.next_flush = None;
            self.store_state.urgent = true;
        }
    }

    /// Whether the engine is another one if it has none of the containers of `recorded`.
    fn is_engine_replaced(&self, recorded: &[Uid]) -> bool {
        let identity = &self.engine_identity;
        if identity.id_differs() {
            return !recorded.is_empty();
        }
        if self.engine.up {
            // What is gone was taken away by somebody just now.
            return false;
        }
        // It said before who it is, and does not now.
        let id_missing = identity.known_id.is_some() && identity.reported_id.is_none();
        let threshold = if id_missing { 1 } else { limits::ENGINE_REPLACED_CONTAINERS };
        // Containers of jobs that are done are cleaned away like any litter.
        let is_unfinished =
            |uid: &Uid| self.workloads.get(uid).is_some_and(|workload| !workload.has_finished());
        recorded.len() >= threshold && recorded.iter().any(is_unfinished)
    }

    /// Workloads of which the engine has a container, but for successors that may just have been
    /// made.
    fn workloads_with_containers(&self, items: &[ContainerSummary]) -> BTreeSet<Uid> {
        let mut present_uids = BTreeSet::new();
        for summary in items {
            let by_label = || {
                let ours = summary.labels.store == self.store && !summary.misnamed;
                ours.then_some(&summary.labels.uid)
            };
            let uid = self.by_container.get(&summary.id).or_else(by_label);
            let Some(workload) = uid.and_then(|uid| self.workloads.get(uid)) else { continue };
            if workload.record.next.as_ref().is_none_or(|next| !summary_matches(summary, next)) {
                present_uids.insert(workload.record.uid.clone());
            }
        }
        present_uids
    }

    /// Workloads that `may` wait no longer, which are due then; their keys.
    fn end_engine_wait(&mut self, filter: impl Fn(&Workload) -> bool) -> Vec<String> {
        let mut keys = Vec::new();
        for uid in self.engine_identity.waiting.clone() {
            let Some(workload) = self.workloads.get_mut(&uid).filter(|workload| filter(workload))
            else {
                continue;
            };
            workload.clear_engine_lost();
            keys.push(workload.record.manifest.key.to_string());
            self.engine_identity.stop_waiting(&uid);
            self.mark(&uid);
        }
        keys
    }

    /// Workloads without named volumes wait for a while only.
    pub(super) fn expire_engine_waits(&mut self) {
        let now = self.now.instant;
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
            self.log(Level::Warn, text);
        }
    }

    /// When the first of those that wait need not any longer.
    pub(super) fn engine_wait_deadline(&self) -> Option<BootInstant> {
        self.engine_identity.wait_deadline.filter(|_| self.engine_is_ready())
    }

    /// What it means that the engine is the right one; `None`: nobody doubts that.
    pub(super) fn confirm_engine(&self) -> Option<(String, Vec<PendingChange>)> {
        let waiting = self.engine_identity.waiting.iter().filter_map(|uid| self.workloads.get(uid));
        let waiting: Vec<&Workload> = waiting
            .map(|workload| &**workload)
            .filter(|workload| workload.is_engine_lost())
            .collect();
        if waiting.is_empty() {
            return None;
        }
        let keys: Vec<String> =
            waiting.iter().map(|workload| workload.record.manifest.key.to_string()).collect();
        let text = format!(
            "accepted the new container engine; recreating with empty volumes: {}",
            format_names(&keys)
        );
        let accepted =
            waiting.iter().map(|workload| PendingChange::AcceptEngine(workload.record.uid.clone()));
        Some((text, accepted.collect()))
    }

    /// It waits no longer, which is durable.
    pub(super) fn on_engine_accepted(&mut self, uid: &Uid) {
        self.with_workload(uid, |workload, _| workload.clear_engine_lost());
        self.engine_identity.stop_waiting(uid);
        self.mark(uid);
    }

    /// Tells what changed about it, and has the store know the engine once nothing waits for
    /// another.
    pub(super) fn sync_engine_identity(&mut self) {
        if std::mem::take(&mut self.engine_identity.changed) {
            self.engine_identity.id_needs_check = true;
            self.update_engine_replaced_condition();
        }
        let identity = &mut self.engine_identity;
        let needs_write = std::mem::take(&mut identity.kind_needs_write);
        if let Some(kind) = identity.kind.filter(|_| needs_write) {
            identity.kind_persisted = true;
            self.persist(CommitKind::EngineKind, false, vec![Write::SetEngineKind(kind)]);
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
            self.persist(CommitKind::EngineId, false, vec![Write::SetEngineId(id)]);
        }
    }

    /// The store did not take it: it is told again with the next acquaintance.
    pub(super) fn on_engine_id_persisted(&mut self, written: bool) {
        self.engine_identity.id_persisted = written;
    }

    /// The same of its kind.
    pub(super) fn on_engine_kind_persisted(&mut self, written: bool) {
        self.engine_identity.kind_persisted = written;
    }

    fn update_engine_replaced_condition(&mut self) {
        let waiting = self.engine_identity.waiting.iter().filter_map(|uid| self.workloads.get(uid));
        let waiting: Vec<&Workload> = waiting
            .map(|workload| &**workload)
            .filter(|workload| workload.is_engine_lost())
            .collect();
        self.engine_identity.wait_deadline =
            waiting.iter().filter_map(|workload| workload.engine_lost_deadline()).min();
        if waiting.is_empty() {
            if self.conditions.remove(ENGINE_REPLACED_CONDITION).is_some() {
                self.log(
                    Level::Info,
                    "no workload is waiting for the original container engine anymore",
                );
            }
            return;
        }
        let keys = |has_volumes: bool| {
            let matching = waiting
                .iter()
                .filter(|workload| workload.engine_lost_deadline().is_none() == has_volumes);
            matching.map(|workload| workload.record.manifest.key.to_string()).collect::<Vec<_>>()
        };
        let text = self.engine_replaced_message(&keys(false), &keys(true));
        if self.conditions.get(ENGINE_REPLACED_CONDITION) != Some(&text) {
            self.set_condition(ENGINE_REPLACED_CONDITION, text);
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
