//! Other limits for what runs, taken back if the engine does not take them.

use std::sync::Arc;

use super::Machine;
use super::asks::{PendingChange, Reply, redeclared};
use crate::domain::declared::Declared;
use crate::domain::effect::{Answer, Applied, Change, Refusal};
use crate::domain::event::AskId;
use crate::domain::names::{Source, Uid};
use crate::domain::record::Desired;

impl Machine {
    pub(super) fn ask_limit(
        &mut self,
        ask: AskId,
        uid: Uid,
        of: u64,
        declared: Arc<Declared>,
    ) -> Result<(), Refusal> {
        let Some(w) = self.workloads.get(&uid) else {
            return Err(Refusal::NotFound(format!("there is no workload {uid} any more")));
        };
        let key = declared.key.clone();
        if w.record.desired == Desired::Deleted {
            return Err(Refusal::Conflict(format!("{key} is being removed")));
        }
        if w.record.source == Source::Directory {
            return Err(Refusal::Conflict(self.declared_by_other(&w.record)));
        }
        if w.record.generation != of {
            let text = format!("{key} was declared anew at the same time; try again");
            return Err(Refusal::Conflict(text));
        }
        if w.record.current.as_ref().is_some_and(|current| current.spec_hash != w.wanted_hash) {
            let text = format!(
                "{key}: what runs is not what is declared, since its update is under way or \
                 failed; set its limits when it is, or deploy them with its manifest"
            );
            return Err(Refusal::Conflict(text));
        }
        // The file of a secret may have another value by now, which is not asked for here.
        let declared = Arc::new(declared.with_seals_of(&w.record.declared).into_owned());
        let (generation, change) = redeclared(w, &declared);
        let applied = Applied { key, uid: uid.clone(), generation, change };
        let answer = Answer::Applied(vec![applied], Vec::new());
        if change == Change::Unchanged {
            self.answer(ask, answer);
        } else {
            let changes = vec![PendingChange::Limit(uid, declared)];
            self.check_capacity(&changes, false)?;
            self.declare(changes, Reply::Answer(ask, answer));
        }
        Ok(())
    }

    pub(super) fn ask_relimit(&mut self, ask: AskId, uids: &[Uid]) {
        for uid in uids {
            self.with(uid, |w, _| {
                w.distrust_limits();
                // Its row may be what differs.
                w.dirty = true;
            });
            self.mark(uid);
        }
        let count = uids.len();
        let text = if count == 1 { "workload is".to_owned() } else { "workloads are".to_owned() };
        self.answer(
            ask,
            Answer::Done(format!("{count} {text} given the limits that it should have")),
        );
    }

    /// If limits were refused, those before them are declared again as soon as that can be written.
    pub(super) fn note_refused_limits(&mut self, uid: &Uid) {
        let Some(w) = self.workloads.get(uid) else { return };
        let is_there = w.record.current.as_ref().is_some_and(|c| c.spec_hash == w.wanted_hash);
        if w.record.undo.is_some() && is_there && w.update_rests() && !w.held {
            self.refused_limits.insert(uid.clone());
        }
    }

    /// Declares again what was declared before limits that were refused, once nothing else is being
    /// declared.
    pub(super) fn tend_refused_limits(&mut self) {
        let waits = self.pending.is_some() || self.drain.is_some() || !self.store_writes();
        if self.refused_limits.is_empty() || waits || !self.is_open() {
            return;
        }
        let refused = std::mem::take(&mut self.refused_limits);
        let rows = refused.iter().filter_map(|uid| Some(&self.workloads.get(uid)?.record));
        let before = rows.filter_map(|row| Some((row.uid.clone(), row.undo.clone()?)));
        let changes: Vec<_> =
            before.map(|(uid, before)| PendingChange::TakeBack(uid, before)).collect();
        if !changes.is_empty() {
            let text = format!("limits that were refused: {}", self.summary(&changes));
            self.declare(changes, Reply::Log(text));
        }
    }
}
