//! Carries out releases: updates within one application that succeed or fail together.
//!
//! 1. Each member gets its image and passes its checks, while all keep their containers.
//! 2. The members are updated as usual, in the order of their dependencies.
//! 3. Each keeps its rollback target until all are verified.
//!
//! If a member fails, the new versions stop, dependents first, and only then do the old ones start.
//! Each step is derived from the members' records, which are written in one commit afterward, so a
//! restarted agent continues the release.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{DnsLabel, Uid};
use crate::domain::record::{Desired, ReleaseStage, Retry};
use crate::domain::spec::Condition;
use crate::domain::state::Cx;
use crate::domain::status::WindowWait;
use crate::domain::timing::Context;
use crate::domain::workload::{ReleaseFailure, Workload};

/// Tracks the workloads that are members of a release.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    members: BTreeSet<Uid>,
}

/// The next thing that happens to some or all members of a release.
enum Step {
    /// The members may replace their containers.
    Switch,
    /// The members return from a version that has failed, to wait for the one that supersedes it.
    StartOver,
    /// The members return to their old versions.
    Fail(ReleaseFailure),
    /// The members' failed updates are not retried, because that of another member is not.
    GiveUp,
    /// The failed release is attempted again.
    Retry,
    /// The release is over, and the members are independent again.
    End,
}

impl Releases {
    /// Notes that the workload `uid` is a member of a release, if it is.
    pub fn track(&mut self, cx: &Cx, uid: &Uid) {
        if cx.workloads.get(uid).is_some_and(|workload| workload.release().is_some()) {
            self.members.insert(uid.clone());
        }
    }

    /// Takes the next step of each release if `may_act`, and queues the members for which anything
    /// has changed. Returns the workloads whose records must now be written in one commit.
    pub fn advance(&mut self, cx: &mut Cx, may_act: bool) -> BTreeSet<Uid> {
        let mut releases: BTreeMap<(DnsLabel, u64), Vec<Uid>> = BTreeMap::new();
        self.members.retain(|uid| {
            let workload = cx.workloads.get(uid);
            let id = workload.and_then(|it| Some((it.key().application.clone(), it.release()?.id)));
            id.map(|id| releases.entry(id).or_default().push(uid.clone())).is_some()
        });
        let mut changed = BTreeSet::new();
        for uids in releases.into_values() {
            update_deadlines(cx, &uids, may_act);
            let members: Vec<&Workload> = cx.workloads.select(&uids).collect();
            let is_frozen = !may_act || members.iter().any(|it| it.has_pending_commit());
            let next = if is_frozen { None } else { next_step(cx, &members) };
            if let Some((step, targets)) = next {
                for uid in &targets {
                    cx.update_and_mark(uid, |member, context| step.apply(member, context));
                }
                changed.extend(uids.iter().cloned());
            }
            update_waits(cx, &uids);
        }
        changed
    }
}

impl Step {
    fn apply(&self, member: &mut Workload, context: Context) {
        match self {
            Self::Switch => member.switch_with_release(),
            Self::StartOver => member.start_release_over(),
            Self::Fail(failure) => member.fail_with_release(failure, context),
            Self::GiveUp => member.set_release_retry(Retry::Never),
            Self::Retry => member.retry_with_release(),
            Self::End => member.leave_release(),
        }
    }
}

/// Returns the next step of a release and the members that it applies to, if a step is due.
fn next_step(cx: &Cx, members: &[&Workload]) -> Option<(Step, Vec<Uid>)> {
    let has_stage = |stage: ReleaseStage| {
        members.iter().any(|it| it.release().is_some_and(|member| member.stage == stage))
    };
    let active = || members.iter().filter(|it| is_active(it));
    let step = if members.len() == 1 {
        Step::End
    } else if members.iter().all(|it| it.release_failure().is_some()) {
        return step_after_failure(cx, members);
    } else if let Some(failure) = find_failure(cx, members) {
        let due = members.iter().filter(|it| may_fail_now(it, members, &failure));
        let due = uids(due);
        return (!due.is_empty()).then_some((Step::Fail(failure), due));
    } else if active().next().is_none() {
        // Stopped members may be started again, but a pruned one has nothing to wait for.
        members.iter().any(|it| it.stays_until_release()).then_some(Step::End)?
    } else if has_stage(ReleaseStage::Superseded) {
        members.iter().all(|it| !it.is_busy()).then_some(Step::StartOver)?
    } else if has_stage(ReleaseStage::Preparing) {
        active().all(|it| is_prepared(cx, it)).then_some(Step::Switch)?
    } else {
        active().all(|it| it.is_verified(cx.env.context())).then_some(Step::End)?
    };
    Some((step, uids(members.iter())))
}

/// Returns the next step of a release whose failure has reached all members.
fn step_after_failure(cx: &Cx, members: &[&Workload]) -> Option<(Step, Vec<Uid>)> {
    let failures = || members.iter().filter_map(|it| it.failed_update());
    // A pruned member runs again, and may have a host port that the new version needs.
    let is_final = failures().any(|failed| failed.retry == Retry::Never)
        || members.iter().any(|it| it.is_pruned());
    let retry_at = members.iter().filter_map(|it| it.update_retry_at()).min();
    let step = if members.iter().any(|it| it.requests_release_retry()) {
        Step::Retry
    } else if failures().next().is_none() {
        Step::End
    } else if is_final {
        retry_at.map(|_| Step::GiveUp)?
    } else {
        retry_at.filter(|at| *at <= cx.now()).map(|_| Step::Retry)?
    };
    Some((step, uids(members.iter())))
}

fn uids<'a>(members: impl Iterator<Item = &'a &'a Workload>) -> Vec<Uid> {
    members.map(|member| member.uid().clone()).collect()
}

/// Returns true if the release depends on the member. It does not if the member is stopped or
/// pruned, or only runs when another workload fails.
fn is_active(member: &Workload) -> bool {
    let mut unmet = member.dependencies().unmet.iter();
    member.record().desired == Desired::Running
        && !member.is_pruned()
        && !unmet.any(|dependency| dependency.condition == Condition::Failed)
}

/// Returns true if nothing is known that would keep the member from starting its new version.
fn is_prepared(cx: &Cx, member: &Workload) -> bool {
    let id = |workload: &Workload| {
        Some((workload.key().application.clone(), workload.release()?.id))
            .filter(|_| workload.record().desired == Desired::Running)
    };
    let mut dependencies = member.record().manifest.spec.depends_on.iter();
    let is_blocked = dependencies.any(|(key, dependency)| match cx.workloads.by_key(key) {
        _ if dependency.condition == Condition::Failed || !dependency.required => false,
        Some(other) => {
            let readiness = other.dependencies().readiness;
            id(other) != id(member)
                && !readiness.update_expected
                && !readiness.meets(dependency.condition)
                && !readiness.should_meet(dependency.condition)
        }
        // A workload on another node may itself be stopped until this release has been applied.
        None => !member.is_from_cluster(),
    });
    !member.waits_for_release() || member.is_ready_to_switch() && !is_blocked
}

/// Returns why the release has failed, if it has.
fn find_failure(cx: &Cx, members: &[&Workload]) -> Option<ReleaseFailure> {
    if let Some(cause) = members.iter().find_map(|it| it.release_failure()) {
        return Some(ReleaseFailure::new(cause, cx.workloads.by_key(cause)));
    }
    let failed = members.iter().find(|it| it.fails_release());
    let late = || members.iter().find_map(|it| it.missed_start_deadline(cx.now()));
    failed.map(|it| ReleaseFailure::new(it.key(), Some(it))).or_else(late).or_else(|| {
        members.iter().find_map(|member| {
            // The member's dependency is as the release wants it, and still does not suffice.
            let unmet = member.dependencies().unmet.iter().find(|unmet| {
                cx.workloads.by_key(&unmet.key).is_some_and(|other| {
                    other.is_verified(cx.env.context())
                        && !other.dependencies().readiness.should_meet(unmet.condition)
                })
            })?;
            let reason = format!("{} will never {}", unmet.key, unmet.condition.verb_phrase());
            let failure = ReleaseFailure::new(member.key(), None);
            (is_active(member) && !member.waits_for_release() && !member.current_has_desired_spec())
                .then(|| ReleaseFailure { reason: reason.into(), ..failure })
        })
    })
}

/// Returns true if it is the member's turn to be rolled back. The member that caused the failure
/// comes first, because the others copy its error and retry time. Dependents are next.
fn may_fail_now(member: &Workload, members: &[&Workload], failure: &ReleaseFailure) -> bool {
    let comes_first = |other: &&Workload| {
        let is_dependent = other.record().manifest.spec.depends_on.contains_key(member.key());
        *other.key() == failure.cause && other.release_failure().is_none()
            || is_dependent && other.may_run_failed_release()
    };
    member.can_fail_with_release()
        && (*member.key() == failure.cause || !members.iter().any(comes_first))
}

/// Sets a deadline for the members that keep a release half applied while no member makes progress,
/// for example by waiting for a workload outside the release.
fn update_deadlines(cx: &mut Cx, uids: &[Uid], may_act: bool) {
    let active = || cx.workloads.select(uids).filter(|it| is_active(it));
    let waits_for = |member: &Workload, other: &Workload| {
        member.dependencies().unmet.iter().any(|unmet| unmet.key == *other.key())
    };
    let is_progressing = active().any(|member| {
        // A stable job may be a migration that the others wait for.
        let is_awaited = || {
            member.record().current.as_ref().is_some_and(|current| !current.stable)
                || active().any(|other| waits_for(other, member))
        };
        member.is_pulling()
            || member.snapshot_wait().is_some()
            || member.current_has_desired_spec() && member.is_alive() && is_awaited()
    });
    let lagging = || active().filter(|it| it.lags_behind_release());
    let changes = cx.workloads.select(uids).filter_map(|member| {
        let is_stalled = may_act
            && !is_progressing
            && is_active(member)
            && member.lags_behind_release()
            && !lagging().any(|other| waits_for(member, other));
        (is_stalled != member.start_deadline().is_some())
            .then(|| (member.uid().clone(), is_stalled))
    });
    for (uid, is_stalled) in changes.collect::<Vec<_>>() {
        cx.update_and_mark(&uid, |member, context| member.set_stalled(is_stalled, context));
    }
}

/// Tells each member what it waits for, and queues those for which that has changed.
fn update_waits(cx: &mut Cx, uids: &[Uid]) {
    let members = || cx.workloads.select(uids).filter(|it| it.release().is_some());
    let has_failed = members().any(|it| it.release_failure().is_some() || it.fails_release());
    let is_stopping = has_failed && members().any(Workload::may_run_failed_release);
    let unprepared = || members().filter(|it| is_active(it) && !is_prepared(cx, it));
    let window = unprepared().find_map(|it| it.dependencies().awaited_window.clone());
    // Images are pulled in the order of the names, so the last one changes least often.
    let last = unprepared().map(Workload::key).max().cloned().map(Box::new);
    let awaited = window.map_or(WindowWait::Release(last), WindowWait::OtherWorkload);
    let changes = members().filter_map(|member| {
        let is_rolling_back = is_stopping || has_failed && member.release_failure().is_none();
        (!member.has_release_wait(&awaited, is_rolling_back))
            .then(|| (member.uid().clone(), is_rolling_back))
    });
    for (uid, is_rolling_back) in changes.collect::<Vec<_>>() {
        cx.update_and_mark(&uid, |member, _| member.set_release_wait(&awaited, is_rolling_back));
    }
}
