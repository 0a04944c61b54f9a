//! With `workload:NAME` as its `network` or `ipc`, a workload shares a namespace of another one,
//! its namespace owner. This module notifies such workloads when their owner starts or stops.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::state::Cx;
use crate::domain::workload::namespace_owner::OwnerState;
use crate::domain::workload::{Slot, Workload};

/// Maps each namespace owner to the workloads that share its namespace. Unlike the dependency
/// index, this index also covers containers from older manifests, such as after a rollback.
#[derive(Debug, Default)]
pub(crate) struct NamespaceOwners(BTreeMap<WorkloadKey, BTreeSet<Uid>>);

impl NamespaceOwners {
    /// Updates the workload `uid` with the current state of the workloads whose namespace
    /// it shares. Called before the workload is reconciled.
    pub fn refresh(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        let mut states = BTreeMap::new();
        for name in workload.namespace_owner_names() {
            let application = workload.key().application.clone();
            let key = WorkloadKey { application, name: name.clone() };
            states.insert(name, owner_state(cx, &key));
            self.0.entry(key).or_default().insert(uid.clone());
        }
        if let Some(workload) = cx.workloads.get_mut(uid) {
            workload.set_namespace_owners(states);
        }
    }

    /// Queues for reconciliation each workload that shares a namespace of the workload
    /// `uid` and has an outdated copy of that workload's state.
    pub fn notify(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(key) = cx.workloads.get(uid).map(Workload::key) else { return };
        let Some(users) = self.0.get_mut(key) else { return };
        let state = owner_state(cx, key);
        let seen_by = |user: &Uid| cx.workloads.get(user)?.namespace_owner_state(&key.name);
        users.retain(|user| seen_by(user).is_some());
        let outdated: Vec<Uid> =
            users.iter().filter(|user| seen_by(user) != Some(&state)).cloned().collect();
        if users.is_empty() {
            self.0.remove(key);
        }
        outdated.iter().for_each(|user| cx.workloads.mark(user));
    }
}

/// Returns the state of the workload `key`, whose namespace other workloads share. Includes
/// a workload that is being removed, because it keeps running until its dependents have stopped.
fn owner_state(cx: &Cx, key: &WorkloadKey) -> OwnerState {
    let mut candidates = cx.workloads.being_removed(key).chain(cx.workloads.by_key(key));
    let owner = candidates.find(|workload| workload.container(Slot::Current).is_some());
    owner.map_or(OwnerState::Stopped(None), Workload::owner_state)
}
