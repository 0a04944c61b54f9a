//! Handles the parts of requests that involve dependencies: cycle detection, cascading stops and
//! removals, and canceling a blocked removal.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::dependencies::cycle;
use crate::domain::ids::{RequestId, Source, Uid, WorkloadKey, format_names};
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::protocol::response::Rejection;
use crate::domain::reconciler::Reconciler;
use crate::domain::reconciler::requests::{PendingChange, Reply};
use crate::domain::record::Desired;
use crate::domain::spec::workload::WorkloadManifest;
use crate::domain::workload::Workload;

impl Reconciler {
    /// Rejects `changes` if they would create a dependency cycle, across workloads of all sources.
    pub(in crate::domain::reconciler) fn check_cycles(
        &self,
        changes: &[PendingChange],
    ) -> Result<(), Rejection> {
        match self.find_cycle(changes) {
            Some(cycle_keys) => Err(Rejection::Manifest(cycle::describe(&cycle_keys))),
            None => Ok(()),
        }
    }

    /// Returns the workloads of a dependency cycle that would exist after `changes`, if there is
    /// one.
    pub(in crate::domain::reconciler) fn find_cycle(
        &self,
        changes: &[PendingChange],
    ) -> Option<Vec<WorkloadKey>> {
        let mut new: BTreeMap<&WorkloadKey, Option<&WorkloadManifest>> = BTreeMap::new();
        for change in changes {
            let manifest_of =
                |uid: &Uid| self.cx.workloads.get(uid).map(|workload| &*workload.record().manifest);
            match change {
                PendingChange::Insert(record) => {
                    new.insert(&record.manifest.key, Some(&record.manifest));
                }
                PendingChange::UpdateSpec(_, manifest, _) => {
                    new.insert(&manifest.key, Some(manifest));
                }
                PendingChange::CancelRemoval(uid) => {
                    if let Some(manifest) = manifest_of(uid) {
                        new.entry(&manifest.key).or_insert(Some(manifest));
                    }
                }
                PendingChange::Action(uid, WorkloadAction::Remove) => {
                    if let Some(manifest) = manifest_of(uid) {
                        new.entry(&manifest.key).or_insert(None);
                    }
                }
                _ => {}
            }
        }
        let depends_on = |key: &WorkloadKey| {
            let manifest = new.get(key).copied().unwrap_or_else(|| {
                let workload = self.cx.workloads.by_key(key)?;
                Some(&*workload.record().manifest)
            });
            manifest.map(|manifest| &manifest.spec.depends_on)
        };
        cycle::find(new.keys().copied(), depends_on)
    }

    /// Returns the workload with this key and source whose removal is still blocked by its
    /// dependents. Such a removal can still be canceled.
    pub(in crate::domain::reconciler) fn find_blocked_removal(
        &self,
        key: &WorkloadKey,
        source: Source,
    ) -> Option<&Workload> {
        let removed = self.cx.workloads.being_removed(key);
        let mut waiting = removed.filter(|workload| {
            !workload.record().removal_unblocked
                && !workload.dependencies.blocking_dependents.is_empty()
        });
        waiting.find(|workload| workload.record().source == source)
    }

    /// Stops or removes a workload together with its running dependents. The dependents go first.
    pub(in crate::domain::reconciler) fn handle_cascade(
        &mut self,
        request_id: RequestId,
        action: WorkloadAction,
        uid: Uid,
    ) -> Result<(), Rejection> {
        let mut all = self.all_dependents(&uid);
        let done_message = self.describe_cascade(&all);
        all.push(uid.clone());
        for uid in &all {
            self.check_action_allowed(&action, uid)?;
        }
        self.check_task_limit_for_action(&action, &uid)?;
        if action == WorkloadAction::Stop {
            all.iter().for_each(|uid| {
                self.cx
                    .update(uid, |workload, _| workload.dependencies.stops_after_dependents = true)
            });
        }
        let changes = all.into_iter().map(|uid| PendingChange::Action(uid, action.clone()));
        self.commit_changes(changes.collect(), Reply::Task(request_id, uid, done_message));
        Ok(())
    }

    /// Describes which dependents are included in a cascading action, or returns an empty string if
    /// there are none.
    fn describe_cascade(&self, uids: &[Uid]) -> String {
        let keys = self.cx.workloads.select(uids);
        let keys: Vec<String> = keys.map(|workload| workload.key().to_string()).collect();
        if keys.is_empty() {
            String::new()
        } else {
            format!("including dependents {}", format_names(&keys))
        }
    }

    /// Returns the workloads that need `uid` to be running, directly or transitively.
    fn all_dependents(&self, uid: &Uid) -> Vec<Uid> {
        let mut found = BTreeSet::from([uid.clone()]);
        let mut order = Vec::new();
        let mut stack = vec![uid.clone()];
        while let Some(workload) = stack.pop().and_then(|uid| self.cx.workloads.get(&uid)) {
            let key = workload.key();
            for uid in self.dependents.of(key) {
                let Some(other) = self.cx.workloads.get(uid) else { continue };
                let edge = other.record().manifest.spec.depends_on.get(key);
                let needs_running = edge.is_some_and(|edge| edge.condition.requires_running());
                // Follow dependents that are being removed, because their removal may be waiting
                // for their own dependents. Skip dependents that have finished or stopped, because
                // they do not need the dependency anymore.
                let should_run = other.record().desired == Desired::Running;
                let is_unaffected = match other.record().desired {
                    Desired::Running => {
                        let is_active = other.is_alive() || self.will_start(other);
                        !is_active && !other.is_engine_lost()
                    }
                    Desired::Stopped => true,
                    Desired::Deleted => false,
                };
                if needs_running && !is_unaffected && found.insert(uid.clone()) {
                    if should_run {
                        order.push(uid.clone());
                    }
                    stack.push(uid.clone());
                }
            }
        }
        order
    }
}
