//! Shrinks a failing simulation script by delta debugging: removes actions and shortens delays for
//! as long as the same invariant checker still reports a violation.

use super::mutation::Mutation;
use super::run;
use crate::script::{Action, DEFAULTS, Image, Script, TestWorkload};

/// The maximum number of simulations spent on shrinking one failing script.
const MAX_RUNS: usize = 1_000;

struct Shrinker<'a> {
    checker: &'static str,
    mutation: Option<&'a Mutation>,
    runs_left: usize,
}

impl Shrinker<'_> {
    fn still_fails(&mut self, script: &Script) -> bool {
        if self.runs_left == 0 {
            return false;
        }
        self.runs_left -= 1;
        let outcome = run::run(script, self.mutation.cloned(), false);
        outcome.violation.is_some_and(|violation| violation.checker == self.checker)
    }

    /// Removes each chunk of `size` actions without which the simulation script still fails.
    /// Returns true if any was removed.
    fn remove_chunks(&mut self, script: &mut Script, size: usize) -> bool {
        let (mut at, mut any) = (script.actions.len().saturating_sub(size), false);
        loop {
            let mut smaller = script.clone();
            let end = (at + size).min(smaller.actions.len());
            smaller.actions.drain(at..end);
            if end > at && self.still_fails(&smaller) {
                *script = smaller;
                any = true;
            }
            if at == 0 || self.runs_left == 0 {
                return any;
            }
            at = at.saturating_sub(size);
        }
    }

    /// Shortens the delays of a failing simulation script and simplifies its manifests, as long as
    /// it still fails.
    fn simplify(&mut self, script: &mut Script) {
        for n in 0..script.actions.len() {
            for wait in [0, 10, 1_000] {
                let mut smaller = script.clone();
                if smaller.actions[n].0 <= wait {
                    continue;
                }
                smaller.actions[n].0 = wait;
                if self.still_fails(&smaller) {
                    *script = smaller;
                    break;
                }
            }
            self.remove_workloads(script, n);
            self.reset_workload_fields(script, n);
        }
    }

    /// Resets each workload field in action `n` to its default, if the simulation script still
    /// fails that way.
    fn reset_workload_fields(&mut self, script: &mut Script, n: usize) {
        let resets: [fn(&mut TestWorkload); 17] = [
            |workload| workload.version = DEFAULTS.version,
            |workload| workload.policy = DEFAULTS.policy,
            |workload| workload.give_up = DEFAULTS.give_up,
            |workload| workload.fast_restart = DEFAULTS.fast_restart,
            |workload| workload.label = DEFAULTS.label,
            |workload| workload.pull = DEFAULTS.pull,
            |workload| workload.needs_disk = DEFAULTS.needs_disk,
            |workload| workload.schedule = DEFAULTS.schedule,
            |workload| workload.rerun = DEFAULTS.rerun,
            |workload| workload.check = DEFAULTS.check,
            |workload| workload.depends_on = DEFAULTS.depends_on,
            |workload| workload.depends_on[0] = None,
            |workload| workload.depends_on[1] = None,
            |workload| workload.port = DEFAULTS.port,
            |workload| workload.tmpfs = DEFAULTS.tmpfs,
            |workload| workload.remove_first = DEFAULTS.remove_first,
            |workload| workload.keeps_updates = DEFAULTS.keeps_updates,
        ];
        for change in resets {
            let mut smaller = script.clone();
            let Action::Apply { workloads, .. } = &mut smaller.actions[n].1 else { return };
            let before = workloads.clone();
            // Do not reset the fields of jobs: with the default restart policy `Always`, a job
            // would never converge.
            workloads.iter_mut().filter(|workload| workload.image != Image::Job).for_each(change);
            if *workloads != before && self.still_fails(&smaller) {
                *script = smaller;
            }
        }
    }

    fn remove_workloads(&mut self, script: &mut Script, n: usize) {
        let mut at = 0;
        loop {
            let mut smaller = script.clone();
            let Action::Apply { workloads, .. } = &mut smaller.actions[n].1 else { return };
            if workloads.len() < 2 || at >= workloads.len() {
                return;
            }
            workloads.remove(at);
            if self.still_fails(&smaller) {
                *script = smaller;
            } else {
                at += 1;
            }
        }
    }
}

/// Returns the smallest simulation script found in which the invariant checker `checker` still
/// reports a violation.
pub fn shrink(script: &Script, checker: &'static str, mutation: Option<&Mutation>) -> Script {
    let mut shrinker = Shrinker { checker, mutation, runs_left: MAX_RUNS };
    let mut script = script.clone();
    let mut size = script.actions.len() / 2;
    while size > 0 {
        if !shrinker.remove_chunks(&mut script, size) || size > script.actions.len() {
            size /= 2;
        }
    }
    shrinker.simplify(&mut script);
    let low_latency = Script { max_latency_ms: 2, ..script.clone() };
    if shrinker.still_fails(&low_latency) { low_latency } else { script }
}
