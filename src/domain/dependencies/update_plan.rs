//! Finds the dependents that must stop or finish before a workload is updated, and keeps that
//! result current by looking only at the workloads that have changed.

use std::collections::{BTreeMap, BTreeSet};

use super::removal::{needs_dependencies, will_start};
use super::{DependencyGraph, MAX_CHECKED_DEPENDENTS};
use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::spec::{Dependency, OnUpdate, RestartPolicy};
use crate::domain::state::{ChangeCursor, Cx, PriorityQueue};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::Workload;
use crate::limits;

/// How an update affects one dependent.
#[derive(PartialEq, Debug)]
struct Member {
    key: WorkloadKey,
    /// The dependencies through which the update reaches the dependent, and what each requires.
    edges: Vec<(WorkloadKey, Handling)>,
    /// All dependencies of the dependent while it is alive, and otherwise `None`.
    in_use: Option<Vec<WorkloadKey>>,
    /// True if the update may not stop the dependent, and waits until it exits or is stopped.
    delays_update: bool,
    /// When the dependent no longer counts as a job. `u64::MAX` if its run has not begun.
    job_deadline: Option<BootInstant>,
}

/// Whether an update restarts a dependent or waits for it to exit.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Handling {
    Restart,
    Wait,
}

/// The direct and transitive dependents that a workload's update affects. All totals are derived
/// from `members`, and only [`Self::set`] changes them.
#[derive(Debug, Default)]
pub(super) struct UpdatePlan {
    cursor: ChangeCursor,
    /// The updated workload, and the restarted dependents that have dependents of their own.
    restarted: BTreeSet<WorkloadKey>,
    members: BTreeMap<Uid, Member>,
    alive: usize,
    delaying: usize,
    /// The number of alive members that depend on each workload. Holds no zeros.
    users: BTreeMap<WorkloadKey, usize>,
    job_deadlines: PriorityQueue<Uid, BootInstant>,
}

impl UpdatePlan {
    pub fn affects(&self, uid: &Uid) -> bool {
        self.members.contains_key(uid)
    }

    /// Returns true if the update waits for a dependent that it may not stop.
    pub fn must_wait(&self) -> bool {
        self.delaying > 0
    }

    /// Returns true if no dependent blocks the update.
    pub fn is_clear(&self) -> bool {
        self.alive == 0 && !self.must_wait()
    }

    /// Returns true if `uid` is to be stopped now. Its own dependents have to stop first.
    pub fn may_stop(&self, uid: &Uid) -> bool {
        let member = self.members.get(uid);
        !self.must_wait() && member.is_some_and(|member| !self.users.contains_key(&member.key))
    }

    /// Returns the earliest time at which the update stops waiting for a dependent job.
    pub fn deadline(&self, cx: &Cx) -> Option<BootInstant> {
        self.job_deadlines.lowest().map(|at| at.min(cx.deadline_in(limits::MAX_JOB_RUNTIME_MS)))
    }

    /// Replaces the entry of `uid`, and returns the keys whose last alive dependent may be gone.
    fn set(&mut self, uid: &Uid, member: Option<Member>) -> Vec<WorkloadKey> {
        let old = self.members.remove(uid);
        self.job_deadlines.remove(uid);
        if let Some(new) = member {
            self.alive += usize::from(new.in_use.is_some());
            self.delaying += usize::from(new.delays_update);
            for key in new.in_use.iter().flatten() {
                *self.users.entry(key.clone()).or_default() += 1;
            }
            if let Some(at) = new.job_deadline {
                self.job_deadlines.set(uid, at);
            }
            self.members.insert(uid.clone(), new);
        }
        let Some(old) = old else { return Vec::new() };
        self.alive -= usize::from(old.in_use.is_some());
        self.delaying -= usize::from(old.delays_update);
        let mut unused = Vec::new();
        for key in old.in_use.into_iter().flatten() {
            match self.users.get_mut(&key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    self.users.remove(&key);
                    unused.push(key);
                }
            }
        }
        unused
    }

    /// Returns how the update affects `workload`, if it does.
    fn evaluate(&self, cx: &Cx, workload: &Workload) -> Option<Member> {
        let spec = &workload.record().manifest.spec;
        let reached = spec.depends_on.iter().filter(|(key, _)| self.restarted.contains(*key));
        let edges: Vec<_> = reached
            .filter_map(|(key, edge)| Some((key.clone(), handling(cx, workload, *edge)?)))
            .collect();
        if edges.is_empty() {
            return None;
        }
        // Two kinds of dependent workloads delay their dependency's update instead of being stopped
        // for it. A running job would have to start over. A workload that is still preparing its
        // own update would be stopped twice.
        let readiness = workload.dependencies().readiness;
        let may_be_job = workload.is_alive() && !readiness.update_pending;
        let policy = may_be_job.then_some(spec.restart.policy);
        let job_deadline =
            job_deadline(cx, workload).filter(|_| policy == Some(RestartPolicy::OnFailure));
        let is_job = policy == Some(RestartPolicy::Never) || job_deadline.is_some();
        let delays_update = edges.iter().any(|(_, how)| match (*how, workload.record().desired) {
            (Handling::Restart, Desired::Running) => is_job || readiness.preparing_update,
            _ => needs_dependencies(cx, workload),
        });
        let in_use = workload.is_alive().then(|| spec.depends_on.keys().cloned().collect());
        Some(Member { key: workload.key().clone(), edges, in_use, delays_update, job_deadline })
    }
}

impl DependencyGraph {
    /// Brings the plan for the update of `updated` up to date. Returns it with the workloads that
    /// it may now treat differently.
    pub(super) fn refresh_plan(
        &mut self,
        cx: &Cx,
        updated: &Workload,
    ) -> (UpdatePlan, BTreeSet<Uid>) {
        let replayed = self.updates.remove(updated.uid()).and_then(|mut plan| {
            let changed = self.replay_changes(cx, &mut plan)?;
            if cfg!(debug_assertions) && plan.members.len() <= MAX_CHECKED_DEPENDENTS {
                let full = self.build_plan(cx, updated);
                assert_eq!(
                    (&plan.members, &plan.users, plan.alive, plan.delaying, plan.deadline(cx)),
                    (&full.members, &full.users, full.alive, full.delaying, full.deadline(cx))
                );
            }
            Some((plan, changed))
        });
        let (mut plan, changed) = replayed.unwrap_or_else(|| {
            let plan = self.build_plan(cx, updated);
            let previous = &updated.dependencies().affected_dependents;
            let all: BTreeSet<Uid> = plan.members.keys().chain(previous).cloned().collect();
            (plan, all)
        });
        plan.cursor = cx.workloads.changes().cursor();
        (plan, changed)
    }

    fn build_plan(&self, cx: &Cx, updated: &Workload) -> UpdatePlan {
        let mut plan = UpdatePlan::default();
        let mut found = BTreeSet::new();
        let mut stack = vec![updated.key()];
        while let Some(key) = stack.pop() {
            plan.restarted.insert(key.clone());
            for (workload, edge) in self.dependents_of(cx, key) {
                if let Some(how) = handling(cx, workload, edge)
                    && found.insert(workload.uid().clone())
                    && how == Handling::Restart
                    && self.dependents.contains_key(workload.key())
                {
                    stack.push(workload.key());
                }
            }
        }
        for workload in cx.workloads.select(&found) {
            let member = plan.evaluate(cx, workload);
            plan.set(workload.uid(), member);
        }
        plan
    }

    /// Applies the changes since `plan` was last refreshed, and returns the workloads that it may
    /// now treat differently. Returns `None` if the plan has to be built again.
    fn replay_changes(&self, cx: &Cx, plan: &mut UpdatePlan) -> Option<BTreeSet<Uid>> {
        let must_wait = plan.must_wait();
        let mut uids = cx.workloads.changes().since(plan.cursor, plan.members.len())?;
        uids.extend(std::iter::from_fn(|| plan.job_deadlines.pop_if(|at| *at <= cx.now())));
        let mut changed = BTreeSet::new();
        for uid in uids {
            let new = cx.workloads.get(&uid).and_then(|workload| plan.evaluate(cx, workload));
            let old = plan.members.get(&uid);
            let Some(member) = new.as_ref().or(old) else { continue };
            // This workload's dependencies have changed, which can change whether the update also
            // affects the workloads that depend on it. The plan must then be rebuilt.
            if self.dependents.contains_key(&member.key)
                && old.map(|old| &old.edges) != new.as_ref().map(|new| &new.edges)
            {
                return None;
            }
            for key in plan.set(&uid, new) {
                let unused = cx.workloads.being_removed(&key).chain(cx.workloads.by_key(&key));
                changed.extend(unused.map(Workload::uid).cloned());
            }
            changed.insert(uid);
        }
        if plan.must_wait() != must_wait {
            changed.extend(plan.members.keys().cloned());
        }
        Some(changed)
    }
}

/// Returns what an update of the dependency `edge` does about `workload`, if anything.
fn handling(cx: &Cx, workload: &Workload, edge: Dependency) -> Option<Handling> {
    // An update ignores a dependent that is not running and will not start. It also ignores one
    // that is already waiting for its own dependents before it stops or is removed.
    let is_blocked = workload.record().desired != Desired::Running
        && !workload.dependencies().blocking_dependents.is_empty();
    if is_blocked || !workload.is_alive() && !will_start(cx, workload) {
        return None;
    }
    match edge.on_update {
        OnUpdate::Ignore => None,
        // A dependent with a pending update of its own must stop anyway, so it is not waited for.
        OnUpdate::Wait if !workload.dependencies().readiness.update_pending => Some(Handling::Wait),
        OnUpdate::Restart | OnUpdate::Wait => Some(Handling::Restart),
    }
}

/// Returns when updates of this workload's dependencies stop waiting for it to finish. A workload
/// with restart policy `on-failure` may be a job or a long-running service, so updates wait only
/// during its first 10 minutes.
fn job_deadline(cx: &Cx, workload: &Workload) -> Option<BootInstant> {
    let Some(since) = workload.running_since(cx.env.context()) else {
        return Some(BootInstant(u64::MAX));
    };
    Some(since + Millis(limits::MAX_JOB_RUNTIME_MS)).filter(|until| *until > cx.now())
}
