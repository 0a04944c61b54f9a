//! One pass: each workload that is due is planned until there is nothing to do for it, and shown.

use super::Machine;
use crate::domain::effect::{Effect, Level};
use crate::domain::lifecycle::{Context, Workload};
use crate::domain::names::{Key, Label, Uid};
use crate::domain::plan::{self, Decision, Surroundings};
use crate::domain::record::Desired;
use crate::domain::slow::Slow;
use crate::limits;

impl Machine {
    pub(super) fn pass(&mut self) {
        // Workloads that mark each other without end would be a bug. Those that are left then come
        // with the next event, and hold up nothing until that.
        let mut turns = limits::PASS_TURNS * (self.workloads.len() + 1);
        loop {
            while let Some(turn) = self.due.pop_first() {
                self.attend_in_order(turn.uid);
                turns -= 1;
                if turns == 0 {
                    return self.log(Level::Warn, "bug: no end of a pass");
                }
            }
            // Starts that wait come after what is due, since that may come before them in order.
            let Some(turn) = self.starts.next(self.now.tick) else { break };
            self.attend_in_order(turn.uid);
        }
        self.clear_leftovers();
    }

    /// Plans one workload until there is nothing to do for it, arms its deadline, shows it.
    pub(super) fn attend(&mut self, uid: &Uid) {
        let is_idle = !self.engine_is_ready() || self.holds_still();
        let context = Context { now: self.now, boot: &self.boot, timing: &self.timing };
        let Some(w) = self.workloads.get_mut(uid) else { return };
        self.passed.due += 1;
        w.links.awaits_place = false;
        w.awaits_resume = false;
        w.settle(context);
        if !is_idle {
            w.take_up_update(context);
        }
        self.tell_news(uid);
        self.check_start_shown(uid);
        self.release_gate(uid);
        self.give_up_output(uid);
        self.adopt(uid, false);
        self.tend_pull(uid);
        self.take_pull_fault(uid);
        self.note_stand_in(uid);
        self.note_refused_limits(uid);
        // Each turn of this loop changes the record towards a step or sends one; the bound only
        // turns a bug into a logged one.
        let mut waits = false;
        for turn in 0.. {
            let Some(w) = self.workloads.get(uid) else { return };
            let decision = plan::plan(w, &self.surroundings(w));
            if decision == Decision::Nothing
                || self.queued_as_slow(w)
                || self.leftovers.take(w, &decision)
            {
                break;
            }
            waits = decision == Decision::Wait;
            if waits {
                break;
            }
            if decision == Decision::Held {
                self.with(uid, |w, _| w.awaits_resume = true);
                break;
            }
            if turn == 8 {
                self.log(Level::Warn, format!("bug: no end of decisions: {decision:?}"));
                break;
            }
            let starts = plan::leads_to_start(w, &decision);
            waits = self.drain.is_none() && !self.others_let(uid, &decision);
            if waits || self.drain.is_none() && starts && !self.may_start(uid) {
                break;
            }
            self.passed.actions += 1;
            self.carry_out(uid, decision);
        }
        if waits {
            self.clear_behind(uid);
        }
        self.note_waits(uid, waits);
        self.arm(uid);
        self.settle(uid);
        self.note_dirty(uid);
        self.tend_probe(uid);
        self.publish(uid);
        self.tell_others(uid);
        self.settle_tasks(uid);
        self.note_drained(uid);
        self.tend_errand(uid);
    }

    /// What versions before left behind goes while the next one waits for others.
    fn clear_behind(&mut self, uid: &Uid) {
        let Some(w) = self.workloads.get(uid).filter(|w| w.step.is_none()) else { return };
        let decision = plan::plan_discard(w, self.now.tick);
        self.carry_out(uid, decision);
    }

    /// What the log should know of a workload, once.
    fn tell_news(&mut self, uid: &Uid) {
        let context = Context { now: self.now, boot: &self.boot, timing: &self.timing };
        let Some(w) = self.workloads.get_mut(uid) else { return };
        for (level, news) in w.take_news(context) {
            self.out.push(Effect::Log(level, news));
        }
    }

    pub(super) fn surroundings<'a>(&'a self, w: &Workload) -> Surroundings<'a> {
        let key = &w.record.declared.key;
        let predecessor = self.by_key.get(key) == Some(&w.record.uid)
            && self.is_being_removed(key, &w.record.uid);
        let claim = self.engine.unclaimed.get(key).filter(|_| !self.store_state.whole);
        Surroundings {
            context: self.context(),
            engine_ready: self.engine_is_ready(),
            predecessor,
            network_closing: self.closing.contains(&key.application),
            claimed_by: claim.map(|listed| listed.tags.instance.as_str()),
            last_of_application: w.record.desired == Desired::Deleted
                && self.is_last_of(&key.application, &w.record.uid),
            mode: self.mode(w),
            standing: self.standing(w),
        }
    }

    /// It answers, and one listing was read since it came back, or became another one.
    pub(super) fn engine_is_ready(&self) -> bool {
        self.engine.up && self.engine.listed && self.acquaintance.is_met()
    }

    /// Another workload with this key is on its way out.
    fn is_being_removed(&self, key: &Key, uid: &Uid) -> bool {
        self.removals.get(key).is_some_and(|uids| uids.iter().any(|other| other != uid))
    }

    /// No other workload of `application` is wanted or still has a container.
    fn is_last_of(&self, application: &Label, uid: &Uid) -> bool {
        let first = Key { application: application.clone(), name: Label::lowest() };
        let wanted = self.by_key.range(first..).next();
        if wanted.is_some_and(|(key, _)| key.application == *application) {
            return false;
        }
        let leaving = self.removals.iter();
        let mut leaving = leaving.filter(|(key, _)| key.application == *application);
        !leaving.any(|(_, uids)| {
            uids.iter().filter(|other| *other != uid).any(|other| {
                self.workloads.get(other).is_some_and(|w| {
                    let r = &w.record;
                    r.instances().next().is_some()
                })
            })
        })
    }

    /// A workload whose calls time out shares one worker with others of its kind.
    fn queued_as_slow(&self, w: &Workload) -> bool {
        w.slow != Slow::No && self.slow_step.is_some()
    }
}
