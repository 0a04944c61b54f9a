//! Syncs the desired state with the microservices, registries, models and knowledge bases that an
//! ioFog Controller defines for the node.
//!
//! The `plan` module turns a snapshot of those definitions into changes. The snapshot is planned
//! again after each commit, and counts as applied once no changes are left.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::schedule::SyncSchedule;
use super::update_condition;
use crate::domain::admission::{ChangeSet, PendingChange, Requester, summarize_changes};
use crate::domain::catalog::Catalog;
use crate::domain::ids::{Source, Uid, format_names};
use crate::domain::message::Message;
use crate::domain::protocol::ManagedSnapshot;
use crate::domain::resources::ResourceManager;
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::status::{
    ConditionType, ControllerConnection, ControllerErrorReason, ControllerState, ManagedRejection,
    ManagedStatus,
};
use crate::domain::time::BootInstant;
use crate::util::feature::Feature;
use crate::util::text::{count_of, quoted};

mod plan;

/// The sync state of the ioFog Controller's definitions.
#[derive(Debug, Default)]
pub(crate) struct ManagedSource {
    /// The latest snapshot of the Controller's definitions. Until the first one arrives,
    /// Controller-managed workloads run as they are stored.
    snapshot: Option<Box<ManagedSnapshot>>,
    schedule: SyncSchedule,
    /// The microservices whose requested rebuild has not been committed. The Controller reports
    /// each request only once, so the requests are kept when newer definitions arrive.
    rebuilds: BTreeSet<Uid>,
    /// The rebuild requests included in the changes being committed. They move back to `rebuilds`
    /// if the commit fails.
    planned_rebuilds: BTreeSet<Uid>,
    status: ManagedStatus,
}

impl ManagedSource {
    pub fn status(&self) -> &ManagedStatus {
        &self.status
    }

    /// Records the latest snapshot of the Controller's definitions.
    pub fn on_snapshot(&mut self, snapshot: Box<ManagedSnapshot>) {
        let rebuilds = snapshot.workloads.iter().filter(|(_, workload)| workload.rebuild);
        self.rebuilds.extend(rebuilds.map(|(uid, _)| uid.clone()));
        self.snapshot = Some(snapshot);
        self.schedule.request();
    }

    /// Sets or clears the conditions that describe the connection to the Controller. Repeated
    /// failures for the same reason are logged once.
    pub fn on_connection(&mut self, cx: &mut Cx, connection: Option<ControllerConnection>) {
        use ConditionType::{ControllerUnauthorized, ControllerUnavailable};
        use ControllerState::{Connected, Failed};
        let before = mem::replace(&mut self.status.connection, connection).map(|old| old.state);
        let state = self.status.connection.as_ref().map(|connection| &connection.state);
        let Some(Failed(error)) = state else {
            cx.out.conditions.clear(ControllerUnavailable);
            cx.out.conditions.clear(ControllerUnauthorized);
            if state == Some(&Connected) && before != Some(Connected) {
                cx.out.info("connected to the ioFog Controller");
            }
            return;
        };
        let (kind, other, advice) = match error.reason {
            ControllerErrorReason::Unauthorized => (
                ControllerUnauthorized,
                ControllerUnavailable,
                "if this lasts, run `bargee provision` with a new key, or `bargee deprovision` to \
                 remove the Controller's workloads",
            ),
            ControllerErrorReason::NotCompiledIn => {
                (ControllerUnavailable, ControllerUnauthorized, "install the full build")
            }
            _ => (ControllerUnavailable, ControllerUnauthorized, "the agent keeps retrying"),
        };
        let message = format!("{error}; workloads keep running; {advice}");
        if !matches!(before, Some(Failed(old)) if old.reason == error.reason) {
            cx.out.warn(message.clone());
        }
        cx.out.conditions.clear(other);
        cx.set_condition(kind, message);
    }

    /// Sets or clears the condition that says why the local API cannot be served.
    pub fn on_local_api(&self, cx: &mut Cx, problem: Option<String>) {
        let text = problem.map(|cause| format!("microservices cannot use the local API: {cause}"));
        let resolved = "the local API for microservices no longer fails";
        update_condition(cx, ConditionType::LocalApiUnavailable, text, resolved);
    }

    pub(super) fn request_sync(&mut self) {
        self.schedule.request();
    }

    pub(super) fn reconsider_rejected(&mut self) {
        if !self.status.rejections.is_empty() {
            self.schedule.request();
        }
    }

    pub(super) fn retry(&mut self, cx: &Cx) {
        self.rebuilds.append(&mut self.planned_rebuilds);
        self.schedule.retry(cx);
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.schedule.next_deadline()
    }

    /// Compares the ioFog Controller's latest definitions with the desired state if that is due,
    /// and returns the resulting changes, if any.
    pub(super) fn sync(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
        catalog: &Catalog,
    ) -> Option<ChangeSet> {
        if !self.schedule.take_due(cx.now()) || !Feature::Iofog.is_enabled() {
            return None;
        }
        let snapshot = self.snapshot.as_deref()?;
        let plan::Plan { mut changes, rejections, awaits_removal } =
            plan::workloads(cx, resources, snapshot, &self.rebuilds);
        // Removals are committed first and on their own. On a full disk only they get the reserved
        // space, and a workload that does not fit must not make them fail.
        let is_postponed =
            changes.iter().any(plan::is_removal) && !changes.iter().all(plan::is_removal);
        if is_postponed {
            changes.retain(plan::is_removal);
        } else {
            changes.extend(plan::registries(registries, snapshot));
            let items = catalog.plan_source(Source::Managed, &snapshot.items);
            changes.extend(items.map(PendingChange::Catalog));
        }
        // A rejected microservice keeps its container, so its rebuild waits until it is admitted.
        let must_wait = |uid: &Uid| is_postponed || rejections.contains_key(uid);
        (self.rebuilds, self.planned_rebuilds) =
            mem::take(&mut self.rebuilds).into_iter().partition(must_wait);
        if !changes.is_empty() {
            // The rejections are not reported yet, because these changes may resolve some of them.
            let summary = format!("ioFog Controller: {}", summarize_changes(cx, &changes));
            let requester = Requester::Source { source: Source::Managed, summary };
            return Some(ChangeSet { changes, requester });
        }
        if !awaits_removal {
            self.status.applied_sequence = snapshot.sequence;
        }
        let resolved = "ioFog Controller: no microservices are rejected anymore";
        update_condition(cx, ConditionType::MicroservicesRejected, describe(&rejections), resolved);
        self.status.rejections = rejections;
        None
    }
}

/// Returns the message of the `MicroservicesRejected` condition, or `None` if nothing is rejected.
fn describe(rejections: &BTreeMap<Uid, ManagedRejection>) -> Option<Message> {
    let reason =
        |one: &ManagedRejection| format!("{} ({})", quoted(&one.display_name), one.message);
    let reasons: Vec<String> = rejections.values().map(reason).collect();
    (!reasons.is_empty()).then(|| {
        let summary = format!(
            "rejected {} of the ioFog Controller, leaving any existing containers unchanged",
            count_of(reasons.len(), "microservice", "microservices"),
        );
        // The reasons can quote the invalid values.
        Message::from(summary).with_sensitive(&format!(": {}", format_names(&reasons)))
    })
}
