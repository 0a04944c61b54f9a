//! Moves host ports from one workload to another.
//!
//! A workload does not start, or stop its old container for an update, while the outgoing container
//! of another workload (the *holder*) has one of its ports. Workloads that wait for each other, as
//! in a swap, stop their old containers together once all the new ones are ready. If the holder's
//! update fails, the update that needs its port is rolled back too, and both are retried together.
//! A workload that took the port and has nothing to roll back to is stopped until that retry.
//!
//! These decisions depend only on the workloads' records and the observed containers, so a
//! restarted agent continues moving a port without any additional stored state.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::Uid;
use crate::domain::reconcile::decision::{self, Decision};
use crate::domain::spec::{Port, RestartPolicy};
use crate::domain::state::Cx;
use crate::domain::status::{Blocker, PortWait};
use crate::domain::workload::{Slot, Workload};

/// Tracks the workloads that wait for another workload to release a host port.
#[derive(Debug, Default)]
pub(crate) struct PortHandover {
    /// The postponed decision of each workload that waits for a port, and why it waits.
    waiting: BTreeMap<Uid, (Decision, Obstacle)>,
    /// The updated workloads that must still be able to roll back, because they took a host port
    /// from a workload whose own update can still fail.
    verifying: BTreeSet<Uid>,
    /// The workloads that were asked to stop early to release a host port, each with the workload
    /// that needs the port.
    stopping: BTreeMap<Uid, Uid>,
}

/// A host port that another workload's container still has.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Obstacle {
    holder: Uid,
    port: Port,
    remedy: Remedy,
}

/// How a workload deals with a host port that it cannot have yet. Ordered by precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Remedy {
    /// The workload that has the port failed its update and keeps the port, so the update that
    /// needs the port fails too.
    FailUpdate,
    /// This workload was rolled back and needs its old port, so the workload that took the port is
    /// rolled back too.
    RollBackHolder,
    /// The workload that has the port must stop. Either it depends on this one and waits for it
    /// before updating, which would be a deadlock, or this one was rolled back and needs its old
    /// port from a workload that cannot be rolled back.
    StopHolder,
    /// The workload that has the port will release it without intervention.
    Wait,
}

/// Whether a workload's next step may run, given the host ports that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortGate {
    Open,
    /// The workload waits for a host port.
    Closed,
    /// The workload's update was rolled back, so its next step must be planned again.
    Replan,
}

impl PortHandover {
    /// Forgets which host port a workload was waiting for, before it is reconciled again. Also
    /// decides whether its update must stay reversible because it may have to give a port back.
    pub fn begin_pass(&mut self, cx: &mut Cx, uid: &Uid) {
        self.waiting.remove(uid);
        let is_held = cx.workloads.get(uid).is_some_and(|own| may_have_to_return_port(cx, own));
        if is_held {
            self.verifying.insert(uid.clone());
        } else {
            self.verifying.remove(uid);
        }
        cx.update(uid, |workload, _| workload.hold_verification(is_held));
    }

    /// Checks that the host ports which `decision` needs are free, and otherwise acts to free them.
    pub fn check(&mut self, cx: &mut Cx, uid: &Uid, decision: &Decision) -> PortGate {
        let Some(mut obstacle) = find_obstacle(cx, uid, decision) else { return PortGate::Open };
        let (Some(workload), Some(holder)) =
            (cx.workloads.get(uid), cx.workloads.get(&obstacle.holder))
        else {
            return PortGate::Open;
        };
        let port = obstacle.port.host_side();
        let wait = PortWait { port: port.clone(), holder: holder.key().clone() };
        let cause = |failed: &Workload| {
            let text = format!("host port {port} stays with {}, whose update failed", failed.key());
            (text, failed.update_retry_at())
        };
        match obstacle.remedy {
            Remedy::FailUpdate => {
                let (text, retry_at) = cause(holder);
                cx.update(uid, |own, context| own.fail_handover(text, retry_at, context));
                return PortGate::Replan;
            }
            Remedy::RollBackHolder => {
                let (text, retry_at) = cause(workload);
                cx.update_and_mark(&obstacle.holder, |holder, context| {
                    holder.fail_handover(text, retry_at, context);
                });
                obstacle.remedy = Remedy::Wait;
            }
            Remedy::StopHolder if !self.stopping.contains_key(&obstacle.holder) => {
                self.stopping.insert(obstacle.holder.clone(), uid.clone());
                cx.update_and_mark(&obstacle.holder, |holder, _| holder.stop_for_update_of(uid));
            }
            Remedy::StopHolder | Remedy::Wait => {}
        }
        cx.update(uid, |workload, _| workload.defer(Blocker::HostPort(wait)));
        self.waiting.insert(uid.clone(), (decision.clone(), obstacle));
        PortGate::Closed
    }

    /// Queues a workload for reconciliation if it waits because of a host port and the reason for
    /// that wait has changed.
    pub fn wake(&mut self, cx: &mut Cx) {
        let mut due = Vec::new();
        self.waiting.retain(|uid, (decision, obstacle)| {
            let is_same = find_obstacle(cx, uid, decision).as_ref() == Some(&*obstacle);
            due.extend((!is_same).then(|| uid.clone()));
            is_same
        });
        self.verifying.retain(|uid| {
            let is_held = cx.workloads.get(uid).is_some_and(|own| may_have_to_return_port(cx, own));
            due.extend((!is_held).then(|| uid.clone()));
            is_held
        });
        let now = cx.now();
        self.stopping.retain(|holder, waiter| {
            let is_needed = cx.workloads.get(waiter).is_some_and(|own| own.is_being_replaced(now))
                || self.waiting.contains_key(waiter);
            let Some(workload) = cx.workloads.get_mut(holder) else { return false };
            if is_needed && workload.is_alive() {
                return true;
            }
            workload.resume_after_update_of(waiter, now);
            due.push(holder.clone());
            false
        });
        due.iter().for_each(|uid| cx.workloads.mark(uid));
    }
}

/// Returns the other workloads that have one of `ports`, each with that port.
fn holders<'a>(
    cx: &'a Cx,
    workload: &'a Workload,
    ports: &'a [Port],
) -> impl Iterator<Item = (&'a Workload, &'a Port)> {
    let others = cx.workloads.iter().filter(|other| other.uid() != workload.uid());
    others.flat_map(move |other| {
        // Rolled-back workloads ignore each other's reservations, so that they cannot deadlock.
        let has_port = move |port: &&Port| {
            other.binds(port) || !workload.update_in_backoff() && reserves(cx, other, port)
        };
        ports.iter().filter(has_port).map(move |port| (other, port))
    })
}

/// Returns true if another workload has a host port of this workload's current revision.
pub(crate) fn is_current_port_taken(cx: &Cx, workload: &Workload) -> bool {
    holders(cx, workload, workload.current_ports()).next().is_some()
}

/// Returns the other workloads that have a host port of a generation that has yet to start.
pub(crate) fn awaited_holders<'a>(
    cx: &'a Cx,
    workload: &'a Workload,
) -> impl Iterator<Item = &'a Workload> {
    let (record, ports) = (workload.record(), workload.claimed_ports());
    let needs_ports = record.observed_generation < record.generation
        && !workload.update_in_backoff()
        && ports.iter().any(|port| port.host_port.is_some());
    needs_ports.then(|| holders(cx, workload, ports)).into_iter().flatten().map(|(other, _)| other)
}

/// Returns true if the workload needs `port` to start its old revision again, because its update
/// was rolled back or waits for a window.
fn reserves(cx: &Cx, workload: &Workload, port: &Port) -> bool {
    let state = workload.dependencies();
    let is_postponed = workload.is_window_closed() && state.awaited_window.is_some();
    (is_postponed || workload.is_rolled_back_at(cx.now()) && state.unmet.is_empty())
        && port.overlaps_any(workload.current_ports())
        && !workload.will_not_restart(cx.env.context())
}

/// Returns the host port conflict that keeps the workload from executing `decision` now, if any.
fn find_obstacle(cx: &Cx, uid: &Uid, decision: &Decision) -> Option<Obstacle> {
    let workload = cx.workloads.get(uid)?;
    let ports = match *decision {
        Decision::Start(slot) => workload.ports_of(slot),
        // Do not wait for a host port if the container's stop has already begun, or if the update
        // of a dependency needs that stop.
        _ if workload.stop_is_recorded(Slot::Current) => return None,
        _ if workload.is_stopped_for_update() => return None,
        _ if decision::leads_to_start(workload, decision) => workload.claimed_ports(),
        _ => return None,
    };
    if ports.iter().all(|port| port.host_port.is_none()) {
        return None;
    }
    let obstacles = holders(cx, workload, ports).filter_map(|(holder, port)| {
        let remedy = choose_remedy(cx, workload, holder, port)?;
        Some(Obstacle { holder: holder.uid().clone(), port: port.clone(), remedy })
    });
    let obstacle = obstacles.min_by_key(|obstacle| obstacle.remedy)?;
    let is_stop = !matches!(decision, Decision::Start(_));
    let must_go_first =
        is_stop && obstacle.remedy == Remedy::Wait && is_in_ready_cycle(cx, workload);
    (!must_go_first).then_some(obstacle)
}

/// Decides how `workload` gets `port` from `holder`. Returns `None` if the holder keeps the port,
/// so that the start fails with the engine's error.
fn choose_remedy(cx: &Cx, workload: &Workload, holder: &Workload, port: &Port) -> Option<Remedy> {
    if port.overlaps_any(holder.claimed_ports()) {
        // The workload that has the port also declares it in its manifest. Two manifests cannot
        // normally share a port, so check whether only this workload's old revision needs it.
        if port.overlaps_any(workload.claimed_ports()) {
            return None;
        }
        if !workload.update_in_backoff() {
            // The old revision would only run until the update is ready, as during a pull.
            return Some(Remedy::Wait);
        }
        if holder.is_busy() || holder.has_pending_commit() || holder.retired_may_be_running() {
            return Some(Remedy::Wait);
        }
        if holder.can_roll_back() && !port.overlaps_any(holder.rollback_ports()) {
            return Some(Remedy::RollBackHolder);
        }
        // Do not stop a workload that would start again at once, a job that must run only once, or
        // a workload that this one may need in order to start.
        let stays_stopped = reserves(cx, workload, port) && !holder.update_in_backoff();
        let may_stop = stays_stopped
            && holder.record().manifest.spec.restart.policy != RestartPolicy::Never
            && (workload.is_admitted() || workload.record().manifest.spec.depends_on.is_empty());
        return Some(if may_stop { Remedy::StopHolder } else { Remedy::Wait });
    }
    if holder.is_rolled_back_at(cx.now()) && (workload.needs_update() || workload.can_roll_back()) {
        return Some(Remedy::FailUpdate);
    }
    let is_deadlock = is_ready(cx, holder) && waits_for_dependency(cx, holder, workload);
    Some(if is_deadlock { Remedy::StopHolder } else { Remedy::Wait })
}

/// Returns true if the workload's update only has to stop the old container and start the new one.
fn is_ready(cx: &Cx, workload: &Workload) -> bool {
    workload.needs_update()
        && !workload.is_window_closed()
        && !workload.is_preparing_update(cx.env.context())
}

/// Returns true if the workload is in a cycle of workloads that each need a host port of the next,
/// as in a port swap, and none of them is still preparing its update or waiting for a dependency.
fn is_in_ready_cycle(cx: &Cx, workload: &Workload) -> bool {
    let (mut seen, mut stack) = (BTreeSet::new(), vec![workload]);
    while let Some(waiter) = stack.pop() {
        for (holder, _) in holders(cx, waiter, waiter.claimed_ports()) {
            if !is_ready(cx, holder) || !holder.dependencies().unmet.is_empty() {
                return false;
            }
            if seen.insert(holder.uid()) {
                stack.push(holder);
            }
        }
    }
    seen.contains(workload.uid())
}

/// Returns true if `dependent` waits for `dependency`, directly or through other workloads.
fn waits_for_dependency(cx: &Cx, dependent: &Workload, dependency: &Workload) -> bool {
    let (mut seen, mut stack) = (BTreeSet::new(), vec![dependent]);
    while let Some(waiter) = stack.pop() {
        let keys = waiter.dependencies().unmet.iter().map(|unmet| &unmet.key);
        let new = keys.filter(|key| seen.insert(*key));
        stack.extend(new.filter_map(|key| cx.workloads.by_key(key)));
    }
    seen.contains(dependency.key())
}

/// Returns true if the workload's update took a host port from a workload whose own update can
/// still fail or is being rolled back. Also follows chains, where A took a port from B and B from
/// C.
fn may_have_to_return_port(cx: &Cx, workload: &Workload) -> bool {
    if !workload.can_roll_back() || workload.claimed_ports().is_empty() {
        return false;
    }
    let (mut seen, mut stack) = (BTreeSet::from([workload.uid()]), vec![workload]);
    while let Some(taker) = stack.pop() {
        for giver in cx.workloads.iter() {
            let mut old_ports = ports_at_stake(cx, giver).iter();
            if old_ports.any(|port| port.overlaps_any(taker.claimed_ports()))
                && seen.insert(giver.uid())
            {
                // The members of a release wait for each other in any case.
                let is_proven = giver.has_run_long_enough(cx.env.context())
                    || workload.is_in_open_release() && giver.is_verified(cx.env.context());
                if !giver.can_roll_back() || !is_proven {
                    return true;
                }
                stack.push(giver);
            }
        }
    }
    false
}

/// Returns the ports of the workload's old revision, if that revision may have to start again.
fn ports_at_stake<'a>(cx: &Cx, workload: &'a Workload) -> &'a [Port] {
    if workload.can_roll_back() {
        return workload.rollback_ports();
    }
    let is_between_revisions = workload.awaits_port()
        || workload.is_rolled_back_at(cx.now()) && !workload.will_not_restart(cx.env.context());
    if is_between_revisions { workload.current_ports() } else { &[] }
}

/// Returns the host ports that must be free before the workload's update begins. Leaves out the
/// ports that another workload is about to hand over.
pub(crate) fn ports_to_check(cx: &Cx, workload: &Workload) -> Vec<Port> {
    let is_handed_over = |port: &Port| {
        let mut all = cx.workloads.iter();
        all.any(|other| other.binds(port) && !port.overlaps_any(other.claimed_ports()))
    };
    let mut ports = workload.ports_to_check();
    ports.retain(|port| !is_handed_over(port));
    ports
}

/// Immediately retries the failed updates that take a host port from, or give one to, one of the
/// `changed` workloads, directly or through other failed updates.
pub(crate) fn retry_related_updates<'a>(cx: &mut Cx, changed: impl Iterator<Item = &'a Uid>) {
    let takes_from = |taker: &Workload, giver: &Workload| {
        giver.current_ports().iter().any(|port| port.overlaps_any(taker.claimed_ports()))
    };
    let mut failed: Vec<&Workload> =
        cx.workloads.iter().filter(|workload| workload.update_retry_at().is_some()).collect();
    let mut stack: Vec<&Workload> = cx.workloads.select(changed).collect();
    let mut related = Vec::new();
    while let Some(one) = stack.pop() {
        let is_related = |other: &mut &Workload| {
            one.uid() != other.uid() && (takes_from(one, other) || takes_from(other, one))
        };
        for other in failed.extract_if(.., is_related) {
            related.push(other.uid().clone());
            stack.push(other);
        }
    }
    for uid in &related {
        cx.update_and_mark(uid, |workload, context| {
            workload.retry_update_now(context);
        });
    }
}
