//! Handles foreign containers: those that have this node's name but were created by an agent with
//! another store (state database), for example before the store was lost. While the store is new, a
//! workload may adopt such a container instead of creating a second one.

use std::collections::BTreeSet;

use super::EngineMonitor;
use crate::domain::ids::{ContainerName, StoreId, Uid, WorkloadKey};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{Outcome, Rejection, Response, Write};
use crate::domain::record::{ContainerRecord, Desired};
use crate::domain::spec::hash::{is_comparable, without_generation};
use crate::domain::state::Cx;
use crate::domain::status::ConditionType;
use crate::domain::workload::Workload;

impl EngineMonitor {
    /// Records the state database IDs of other bargee agents running on this host, so that their
    /// containers are ignored.
    pub fn set_peer_agents(&mut self, stores: BTreeSet<StoreId>) {
        self.peer_agents = stores;
    }

    /// Returns the name of the container that keeps the workload named `key` from starting, because
    /// it was created for that workload name with another state database.
    pub fn foreign_container(&self, cx: &Cx, key: &WorkloadKey) -> Option<&str> {
        let found = self.unclaimed.get(key).filter(|_| !cx.store.is_complete())?;
        Some(found.labels.container_name.as_str())
    }

    /// Marks a new state database as complete, meaning that it has a record of every container of
    /// this node, once no unrecorded containers remain.
    pub(super) fn mark_store_complete_if_possible(&self, cx: &mut Cx) {
        if cx.store.is_complete() || !self.unclaimed.is_empty() {
            return;
        }
        cx.store.set_complete(true);
        cx.commit(CommitKind::MarkComplete, vec![Write::MarkComplete]);
    }

    /// While the state database is new, lets a workload adopt a container that was created with
    /// another database for the same workload name and spec. With `force`, which the user requests,
    /// the spec may differ. Returns the name of the adopted container.
    pub fn adopt(&mut self, cx: &mut Cx, uid: &Uid, force: bool) -> Option<ContainerName> {
        if cx.store.is_complete() || self.unclaimed.is_empty() {
            return None;
        }
        let workload = cx.workloads.get_mut(uid)?;
        let record = workload.record();
        let has_container = record.current.is_some() || record.next.is_some();
        if has_container || record.desired == Desired::Deleted || workload.has_pending_commit() {
            return None;
        }
        let key = workload.key();
        let found = self.unclaimed.get(key)?;
        let hash = &found.labels.spec_hash;
        let desired = workload.desired_hash();
        let has_spec =
            without_generation(hash) == without_generation(desired) && is_comparable(hash);
        if !force && !has_spec {
            return None;
        }
        let (key, mut container) = (key.clone(), ContainerRecord::from_summary(found));
        if !workload.record().manifest.spec.catalog.is_empty() {
            container.adopted_from = Some(found.labels.uid.clone());
        }
        if has_spec {
            container.spec_hash = desired.clone();
        }
        if force {
            // After `bargee adopt`, the agent must update the adopted container to the current
            // manifest. Limit the generation from the container's label to the workload's
            // generation, because a container that looks newer is not updated.
            container.generation = container.generation.min(workload.record().generation);
        }
        let (name, id) = (container.name.clone(), found.id.clone());
        self.unclaimed.remove(&key);
        let text = format!(
            "{key}: adopting container {name}, which was created by an agent \
             with a different database"
        );
        workload.adopt_foreign(container);
        cx.workloads.index_container(&id, uid);
        cx.out.info(text);
        Some(name)
    }

    /// Handles `bargee adopt`: takes over containers that were created with another state database,
    /// even if their spec differs from the workload's.
    pub fn handle_adopt(&mut self, cx: &mut Cx, uid: Option<Uid>) -> Outcome {
        let uids: Vec<Uid> = match uid {
            Some(uid) if !cx.workloads.contains(&uid) => {
                return Err(Rejection::NotFound(format!("workload {uid} no longer exists")));
            }
            Some(uid) => vec![uid],
            None => cx.workloads.active().map(Workload::uid).cloned().collect(),
        };
        let mut adopted = Vec::new();
        for uid in uids {
            if let Some(name) = self.adopt(cx, &uid, true) {
                adopted.push(name.to_string());
                cx.workloads.mark(&uid);
            }
        }
        let names = adopted.join(", ");
        let mut text = match adopted.len() {
            0 => "nothing was adopted".to_owned(),
            1 => format!("adopted {names}; it will be updated if it differs from its manifest"),
            n => format!(
                "adopted {n} containers ({names}); they will be updated if they differ from their \
                 manifests"
            ),
        };
        let unadopted = if cx.store.is_complete() { 0 } else { self.unclaimed.len() };
        if unadopted > 0 {
            text.push_str(&format!(
                "; unknown containers without a matching workload: {unadopted}; deploy a \
                 workload with the same name, or remove the container directly on the engine"
            ));
        }
        Ok(Response::Done(text))
    }

    /// Sets a node condition that lists the containers unknown to a new or repaired state database,
    /// or clears it if there are none.
    pub fn update_foreign_condition(&self, cx: &mut Cx) {
        if !cx.store.is_complete() && !self.unclaimed.is_empty() {
            let names = self.unclaimed.values().map(|found| found.labels.container_name.as_str());
            let text = format!(
                "the agent's database is new or has lost data, and these containers are \
                 unknown to it: {}; they are left untouched until you deploy a workload with \
                 the same name and spec, adopt them with `bargee adopt`, or remove them \
                 directly on the engine",
                names.collect::<Vec<_>>().join(", ")
            );
            cx.set_condition(ConditionType::ForeignContainers, text);
        } else {
            cx.out.conditions.clear(ConditionType::ForeignContainers);
        }
    }
}
