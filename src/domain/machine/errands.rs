//! What somebody runs and waits for: declared like everything else, but never in the place of
//! another workload; and removed once it is over.

use std::sync::Arc;

use super::Machine;
use super::asks::{PendingChange, Reply};
use crate::domain::declared::{Declared, RestartPolicy};
use crate::domain::effect::{Answer, Applied, Change, Refusal};
use crate::domain::errand::Errand;
use crate::domain::event::{AskId, Verb};
use crate::domain::names::{Source, Uid};
use crate::domain::record::Record;
use crate::limits;

impl Machine {
    /// Declares it. Who has not heard the answer asks again for the same `uid`.
    pub(super) fn ask_run(
        &mut self,
        ask: AskId,
        declared: Arc<Declared>,
        uid: Uid,
        errand: Errand,
    ) -> Result<(), Refusal> {
        let key = declared.key.clone();
        if declared.spec.restart.policy != RestartPolicy::Never {
            let text = format!("{key}: what is run and waited for has restart.policy: never");
            return Err(Refusal::Manifest(text));
        }
        let known = self.by_key.get(&key) == Some(&uid);
        if !known && (self.by_key.contains_key(&key) || self.workloads.contains_key(&uid)) {
            let text = format!("{key} is there already; remove it first, or take another name");
            return Err(Refusal::Conflict(text));
        }
        let change = if known { Change::Unchanged } else { Change::Created };
        let applied = Applied { key, uid: uid.clone(), generation: 1, change };
        let answer = Answer::Applied(vec![applied], Vec::new());
        if known {
            self.answer(ask, answer);
            return Ok(());
        }
        let record = Record::new(uid, Source::Local, declared, self.now.wall_ms);
        let record = Record { errand: Some(errand), ..record };
        let changes = vec![PendingChange::Insert(Box::new(record))];
        self.check_room(&changes)?;
        self.check_cycles(&changes)?;
        self.check_capacity(&changes, false)?;
        self.declare(changes, Reply::Answer(ask, answer));
        Ok(())
    }

    /// Removes what is over and was to go with it, if nobody did in time.
    pub(super) fn tend_errand(&mut self, uid: &Uid) {
        let now = self.now.tick;
        let (soon, later) = (self.later(limits::RUN_LOOK_MS), self.now.tick + self.timing.retry);
        let is_free = self.pending.is_none() && self.drain.is_none() && self.is_open();
        let Some(w) = self.workloads.get_mut(uid) else { return };
        let Some(at) = w.goes_at() else { return };
        let rests = w.retry_at.is_some_and(|at| at > now) || w.held;
        if at <= now && !rests {
            // Whatever the store says to it, it is not asked at once again.
            w.retry_at = Some(if is_free { later } else { soon });
            if is_free {
                let text = format!("{} is over, and goes", w.record.declared.key);
                let removal = PendingChange::Verb(uid.clone(), Verb::Remove);
                self.declare(vec![removal], Reply::Log(text));
            }
        }
        // How it is shown, which this goes by, has just changed.
        self.arm(uid);
    }
}
