//! Declarations and verbs: checked, made durable, then carried over into the state. Nothing is
//! changed or shown before its commit is durable. One declaration is on its way at a time, the rest
//! waits in a bounded queue, so that each is checked against what is really there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Machine;
use super::commits::Purpose;
use crate::domain::declared::Declared;
use crate::domain::effect::{Answer, Applied, Change, CommitId, Effect, Level, Refusal, Write};
use crate::domain::event::{Apply, AskId, Request, Verb};
use crate::domain::gather::Gather;
use crate::domain::lifecycle::{Slot, Workload};
use crate::domain::names::{Key, Label, Source, Uid};
use crate::domain::record::{Desired, Origin, OwedStart, Record};
use crate::domain::registry::Registries;
use crate::domain::spec_hash::spec_hash;
use crate::domain::view::TaskId;
use crate::limits;

/// The declaration that is on its way to the store.
#[derive(Debug)]
pub(super) struct Pending {
    commit: CommitId,
    changes: Vec<PendingChange>,
    reply: Reply,
}

/// Who hears of it once it is durable.
#[derive(Debug)]
pub(super) enum Reply {
    /// Who asked is answered with this.
    Answer(AskId, Answer),
    /// Who asked for a verb is answered with the task of this workload, which says this when it is
    /// done.
    Task(AskId, Uid, String),
    /// Nobody asked: a line of the log says this.
    Log(String),
}

#[derive(Debug)]
pub(super) enum PendingChange {
    Insert(Box<Record>),
    Redeclare(Uid, Arc<Declared>, Versions),
    /// Other limits are declared, and what was declared before comes back if they are refused.
    Limit(Uid, Arc<Declared>),
    /// They were: this is what was declared before.
    TakeBack(Uid, Arc<Declared>),
    /// Another file declares it, or the same one elsewhere.
    Move(Uid, Origin),
    Verb(Uid, Verb),
    /// Its removal, which still waits, is called off.
    Keep(Uid),
    /// It waits for another engine no longer.
    AcceptEngine(Uid),
    /// These are all registries.
    Registries(Arc<Registries>),
}

/// What becomes of the manifests that there are containers of, when something else is declared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Versions {
    /// Containers may have to be made of them anew: each keeps its own.
    Kept,
    /// The containers are all that is needed.
    Dropped,
}

impl PendingChange {
    /// The workload that changes; `None`: it is new, or none does.
    fn uid(&self) -> Option<&Uid> {
        match self {
            Self::Insert(_) | Self::Registries(_) => None,
            Self::Redeclare(uid, ..)
            | Self::Limit(uid, _)
            | Self::TakeBack(uid, _)
            | Self::Move(uid, _)
            | Self::Verb(uid, _)
            | Self::Keep(uid)
            | Self::AcceptEngine(uid) => Some(uid),
        }
    }

    /// Another manifest is declared for `key`.
    pub(super) fn declares(&self, key: &Key) -> bool {
        match self {
            Self::Insert(record) => record.declared.key == *key,
            Self::Redeclare(_, declared, _) => declared.key == *key,
            _ => false,
        }
    }
}

impl Machine {
    pub(super) fn on_ask(&mut self, ask: AskId, request: Request) {
        if let Err(refusal) = self.check_not_ending() {
            return self.answer(ask, Answer::Refused(refusal));
        }
        let is_change = !matches!(
            request,
            Request::Replay(_) | Request::DropEntry(_) | Request::Quiesce(_) | Request::Resume
        );
        if is_change && !self.is_open() {
            let text =
                "the agent brings to an end what was in flight when it last ended; try again";
            return self.answer(ask, Answer::Refused(Refusal::Busy(text.to_owned())));
        }
        if self.pending.is_none() || !is_change {
            return self.begin(ask, request);
        }
        if self.waiting_asks.len() >= limits::ASK_QUEUE {
            let text = "too many changes wait for the store already; try again".to_owned();
            return self.answer(ask, Answer::Refused(Refusal::Busy(text)));
        }
        self.waiting_asks.push_back((ask, request));
    }

    pub(super) fn answer(&mut self, ask: AskId, answer: Answer) {
        self.answers.push(Effect::Answer(ask, answer));
    }

    fn begin(&mut self, ask: AskId, request: Request) {
        let begun = match request {
            Request::Apply(apply) => self.begin_apply(ask, apply),
            Request::Limit(uid, of, declared) => self.ask_limit(ask, uid, of, declared),
            Request::Relimit(uids) => {
                self.ask_relimit(ask, &uids);
                Ok(())
            }
            Request::Run(declared, uid, errand) => self.ask_run(ask, declared, uid, errand),
            Request::Verb(verb, uid) => self.begin_verb(ask, verb, uid),
            Request::Cascade(verb, uid) => self.ask_cascade(ask, verb, uid),
            Request::Replay(seq) => self.ask_replay(ask, seq),
            Request::DropEntry(seq) => self.ask_drop(ask, seq),
            Request::Adopt(uid) => self.ask_adopt(ask, uid),
            Request::Confirm(kind) => self.ask_confirm(ask, kind.as_deref()),
            Request::RemoveRegistry(name) => self.ask_remove_registry(ask, &name),
            Request::Pull(image) => self.ask_pull(ask, &image),
            Request::CancelPull(image) => self.ask_cancel_pull(ask, &image),
            Request::Quiesce(span) => {
                self.ask_quiesce(ask, span);
                Ok(())
            }
            Request::Resume => {
                self.ask_resume(ask);
                Ok(())
            }
        };
        if let Err(refusal) = begun {
            self.answer(ask, Answer::Refused(refusal));
        }
    }

    // --- apply ---------------------------------------------------------------------------------

    fn begin_apply(&mut self, ask: AskId, apply: Apply) -> Result<(), Refusal> {
        let mut changes = Vec::new();
        let mut applied = Vec::new();
        let pruned = if apply.prune { self.pruned(&apply) } else { Vec::new() };
        for (declared, fresh) in apply.declared.into_iter().zip(apply.uids) {
            let key = declared.key.clone();
            let known = self.by_key.get(&key).and_then(|uid| self.workloads.get(uid));
            let known = known.map(|w| &**w).or_else(|| self.still_there(&key, apply.source));
            let Some(w) = known else {
                let record = Record::new(fresh, apply.source, declared, self.now.wall_ms);
                let uid = record.uid.clone();
                applied.push(Applied { key, uid, generation: 1, change: Change::Created });
                changes.push(PendingChange::Insert(Box::new(record)));
                continue;
            };
            let record = &w.record;
            if record.source != apply.source {
                return Err(Refusal::Conflict(self.declared_by_other(record)));
            }
            let uid = record.uid.clone();
            let (generation, mut change) = match redeclared(w, &declared) {
                // It was run and waited for, and stays from now on.
                (_, Change::Unchanged) if record.errand.is_some() => {
                    (next_generation(record), Change::Kept)
                }
                redeclared => redeclared,
            };
            if change != Change::Unchanged {
                changes.push(PendingChange::Redeclare(uid.clone(), declared, self.versions()));
            }
            if record.desired == Desired::Deleted {
                changes.push(PendingChange::Keep(uid.clone()));
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            if apply.start && record.desired == Desired::Stopped {
                changes.push(PendingChange::Verb(uid.clone(), Verb::Start));
                change = if change == Change::Unchanged { Change::Started } else { change };
            }
            applied.push(Applied { key, uid, generation, change });
        }
        for Applied { uid, .. } in &pruned {
            changes.push(PendingChange::Verb(uid.clone(), Verb::Remove));
        }
        applied.extend(pruned);
        let (registries, change) = self.declare_registries(apply.registries)?;
        changes.extend(change);
        self.check_room(&changes)?;
        self.check_cycles(&changes)?;
        self.check_capacity(&changes, apply.overcommit)?;
        if apply.dry_run || changes.is_empty() {
            self.answer(ask, Answer::Applied(applied, registries));
            return Ok(());
        }
        self.declare(changes, Reply::Answer(ask, Answer::Applied(applied, registries)));
        Ok(())
    }

    /// Workloads of the same source and the same applications that are not declared any more. What
    /// somebody runs and waits for never was in a file.
    fn pruned(&self, apply: &Apply) -> Vec<Applied> {
        let kept: BTreeSet<&Key> = apply.declared.iter().map(|one| &one.key).gather();
        let applications: BTreeSet<&Label> = kept.iter().map(|key| &key.application).gather();
        let others = self
            .by_key
            .iter()
            .filter(|(key, _)| applications.contains(&key.application) && !kept.contains(key));
        let others = others.filter_map(|(key, uid)| Some((key, &self.workloads.get(uid)?.record)));
        let own =
            others.filter(|(_, record)| record.source == apply.source && record.errand.is_none());
        own.map(|(key, record)| Applied {
            key: key.clone(),
            uid: record.uid.clone(),
            generation: record.generation,
            change: Change::Removed,
        })
        .collect()
    }

    /// Whether the device takes so many more.
    pub(super) fn check_room(&self, changes: &[PendingChange]) -> Result<(), Refusal> {
        let added = changes.iter().filter(|c| matches!(c, PendingChange::Insert(_))).count();
        if self.workloads.len() + added > limits::WORKLOADS {
            let most = limits::WORKLOADS;
            return Err(Refusal::Conflict(format!("a device holds at most {most} workloads")));
        }
        Ok(())
    }

    /// A key has one source.
    pub(super) fn declared_by_other(&self, record: &Record) -> String {
        let (key, source) = (&record.declared.key, record.source.as_str());
        match &record.origin {
            Some(Origin { file, .. }) => format!(
                "{key} is declared by {source}, in {}/{file}; change it there, or take it out of \
                 that file first",
                self.directory.path()
            ),
            None => format!("{key} is declared by {source}"),
        }
    }

    // --- verbs ---------------------------------------------------------------------------------

    fn begin_verb(&mut self, ask: AskId, verb: Verb, uid: Uid) -> Result<(), Refusal> {
        self.check_verb(&verb, &uid)?;
        self.check_room_for_task(&verb, &uid)?;
        if let Verb::Kill(signal) = &verb {
            let signal = signal.clone();
            let task = self.task_for(&verb, &uid, "");
            if let Some(w) = self.workloads.get_mut(&uid) {
                w.kill = Some((task, signal));
                w.retry_at = None;
            }
            self.mark(&uid);
            self.answer(ask, Answer::Accepted(task));
            return Ok(());
        }
        // Somebody who stops one alone does not wait, whatever was stopped with it before.
        self.with(&uid, |w, _| w.links.stops_last = false);
        let reply = Reply::Task(ask, uid.clone(), String::new());
        self.declare(vec![PendingChange::Verb(uid, verb)], reply);
        Ok(())
    }

    /// Whether this can be asked of the workload now.
    pub(super) fn check_verb(&self, verb: &Verb, uid: &Uid) -> Result<(), Refusal> {
        let Some(w) = self.workloads.get(uid) else {
            return Err(Refusal::NotFound(format!("there is no workload {uid} any more")));
        };
        let key = &w.record.declared.key;
        let removes = matches!(verb, Verb::Remove | Verb::RemoveNow);
        if w.record.desired == Desired::Deleted && !removes {
            return Err(Refusal::Conflict(format!("{key} is being removed")));
        }
        if removes && w.record.source == Source::Directory {
            return Err(Refusal::Conflict(self.declared_by_other(&w.record)));
        }
        if matches!(verb, Verb::Kill(_)) && w.kill.is_some() {
            return Err(Refusal::Busy(format!("{key}: a signal is on its way already")));
        }
        self.check_not_held(verb)
    }

    /// One that replaces an open task needs no place of its own, so that what waits for an engine
    /// that is away can always be stopped or removed.
    pub(super) fn check_room_for_task(&self, verb: &Verb, uid: &Uid) -> Result<(), Refusal> {
        let replaces = !matches!(verb, Verb::Kill(_)) && self.tasks.has_open(uid);
        if replaces { Ok(()) } else { self.check_task_room() }
    }

    fn task_for(&mut self, verb: &Verb, uid: &Uid, with: &str) -> TaskId {
        let (key, failures, count) = match self.workloads.get(uid) {
            Some(w) => {
                let Record { declared, restarts_asked, rebuilds_asked, .. } = &w.record;
                let count = if *verb == Verb::Rebuild { rebuilds_asked } else { restarts_asked };
                (declared.key.to_string(), w.failures, *count)
            }
            None => (String::new(), 0, 0),
        };
        let task = self.open_task(verb, (uid, key, failures, count), with);
        if !self.workloads.contains_key(uid) {
            // It was removed while this was being written: nobody else ends the task.
            self.end_tasks_of_removed(uid);
        }
        task
    }

    // --- the commit ----------------------------------------------------------------------------

    /// Sends the changes to the store. Their workloads are held until that ended: a step or a write
    /// of observations in between would be of the state before.
    pub(super) fn declare(&mut self, changes: Vec<PendingChange>, reply: Reply) {
        let mut records = Vec::with_capacity(changes.len());
        let mut places: BTreeMap<&Uid, usize> = BTreeMap::new();
        for change in &changes {
            if let PendingChange::Insert(record) = change {
                records.push((true, (**record).clone()));
            }
            let Some(uid) = change.uid() else { continue };
            let Some(w) = self.workloads.get_mut(uid) else { continue };
            w.held = true;
            let place = *places.entry(uid).or_insert(records.len());
            if place == records.len() {
                records.push((false, w.record.clone()));
            }
            change_record(&mut records[place].1, change);
        }
        let write = |(new, record): (bool, Record)| match (new, Arc::new(record)) {
            (true, record) => Write::Insert(record),
            (false, record) => Write::Update(record),
        };
        let registries = changes.iter().filter_map(|change| match change {
            PendingChange::Registries(all) => Some(Write::Registries(all.clone())),
            _ => None,
        });
        let writes = records.into_iter().map(write).chain(registries).collect();
        let commit = self.persist(Purpose::Declare, true, writes);
        self.pending = Some(Pending { commit, changes, reply });
    }

    /// The declaration is durable, or nothing of it is.
    pub(super) fn on_declared(&mut self, commit: CommitId, result: Result<(), String>) {
        let Some(pending) = self.pending.take_if(|pending| pending.commit == commit) else {
            return;
        };
        for uid in pending.changes.iter().filter_map(PendingChange::uid) {
            if let Some(w) = self.workloads.get_mut(uid) {
                w.held = false;
            }
            self.mark(uid);
        }
        match (result, pending.reply) {
            (Ok(()), reply) => self.carry_over(pending.changes, reply),
            (Err(text), Reply::Answer(ask, _) | Reply::Task(ask, ..)) => {
                let text = format!("the store could not write the change, nothing changed: {text}");
                self.answer(ask, Answer::Refused(Refusal::Store(text)));
            }
            (Err(_), Reply::Log(_)) => self.retry_directory(),
        }
        while self.pending.is_none() {
            let Some((ask, request)) = self.waiting_asks.pop_front() else { break };
            self.begin(ask, request);
        }
    }

    fn carry_over(&mut self, changes: Vec<PendingChange>, reply: Reply) {
        let mut task = None;
        for change in changes {
            match change {
                PendingChange::Insert(record) => self.install(Workload::new(*record)),
                PendingChange::Limit(ref uid, _) | PendingChange::TakeBack(ref uid, _) => {
                    let uid = uid.clone();
                    self.change_workload(&uid, &change);
                }
                PendingChange::Redeclare(ref uid, ..) => {
                    let uid = uid.clone();
                    self.change_workload(&uid, &change);
                    self.directory.way_is_free();
                }
                PendingChange::Move(ref uid, _) => {
                    if let Some(w) = self.workloads.get_mut(uid) {
                        change_record(&mut w.record, &change);
                    }
                }
                PendingChange::Keep(ref uid) => {
                    let uid = uid.clone();
                    self.keep(&uid);
                    self.change_workload(&uid, &change);
                }
                PendingChange::AcceptEngine(uid) => self.accepted_engine(&uid),
                PendingChange::Registries(all) => self.take_registries(all),
                PendingChange::Verb(ref uid, ref verb) => {
                    let (uid, verb) = (uid.clone(), verb.clone());
                    self.change_workload(&uid, &change);
                    if matches!(verb, Verb::Remove | Verb::RemoveNow) {
                        self.leave_key(&uid);
                    }
                    match &reply {
                        Reply::Task(_, asked, with) if *asked == uid => {
                            task = Some(self.task_for(&verb, &uid, with));
                        }
                        Reply::Task(..) => self.supersede_tasks(&uid, verb.as_str()),
                        _ => self.supersede_tasks(&uid, "apply"),
                    }
                }
            }
        }
        self.share_cores();
        if self.drain.is_some() {
            // It was on its way when that began, and may change the order.
            self.reorder_drain();
        }
        match (reply, task) {
            (Reply::Answer(ask, answer), _) => self.answer(ask, answer),
            (Reply::Task(ask, ..), Some(task)) => self.answer(ask, Answer::Accepted(task)),
            (Reply::Task(..), None) => {}
            (Reply::Log(text), _) => self.log(Level::Info, text),
        }
    }

    /// New wins: whatever it was waiting for, it is decided afresh.
    fn change_workload(&mut self, uid: &Uid, change: &PendingChange) {
        self.untie(uid);
        let Some(w) = self.workloads.get_mut(uid) else { return };
        change_record(&mut w.record, change);
        match change {
            PendingChange::Verb(_, Verb::Rebuild) => {
                w.rests_until_rebuilt = !w.may_live(Slot::Current);
            }
            // The pull may take hours, and it is wanted now.
            PendingChange::Verb(_, Verb::Start | Verb::Restart) => w.rests_until_rebuilt = false,
            _ => {}
        }
        let starts = matches!(change, PendingChange::Verb(_, Verb::Start)) && !w.is_alive();
        if starts || w.record.desired != Desired::Running {
            w.links.recall();
        }
        w.wanted_hash = spec_hash(&w.record.declared);
        w.match_generation();
        w.hold = None;
        w.retry_at = None;
        w.fits = None;
        w.unknowns = 0;
        w.recent_exits.clear();
        self.acquaintance.note_change(uid);
        self.tie(uid);
        self.mark(uid);
    }

    /// A workload on its way out holds its key no longer.
    fn leave_key(&mut self, uid: &Uid) {
        let Some(w) = self.workloads.get(uid) else { return };
        let key = w.record.declared.key.clone();
        if self.by_key.get(&key) == Some(uid) {
            self.by_key.remove(&key);
        }
        self.removals.entry(key).or_default().insert(uid.clone());
        self.directory.way_is_free();
    }
}

/// The generation after declaring `declared`, and what that changes.
pub(super) fn redeclared(w: &Workload, declared: &Declared) -> (u64, Change) {
    if same_manifest(&w.record.declared, declared) {
        return (w.record.generation, Change::Unchanged);
    }
    let kept = spec_hash(declared) == w.wanted_hash;
    let change = if kept { Change::Kept } else { Change::Replaced };
    (next_generation(&w.record), change)
}

fn same_manifest(a: &Declared, b: &Declared) -> bool {
    a.labels == b.labels && a.spec == b.spec
}

/// Above the row's and above what the container was made from, so that it always counts as newer.
fn next_generation(record: &Record) -> u64 {
    let made = record.current.as_ref().map_or(0, |current| current.generation);
    record.generation.max(made) + 1
}

fn change_record(record: &mut Record, change: &PendingChange) {
    match change {
        PendingChange::Insert(_) | PendingChange::Registries(_) => {}
        PendingChange::Move(_, origin) => record.origin = Some(origin.clone()),
        PendingChange::AcceptEngine(_) => record.elsewhere = None,
        PendingChange::Keep(_) => want_running(record),
        PendingChange::Redeclare(_, declared, versions) => {
            record.keep_versions(declared, *versions == Versions::Kept);
            redeclare(record, declared);
            record.errand = None;
        }
        PendingChange::Limit(_, declared) => {
            // Of several in a row, none of which was taken yet, the first one knows what was there.
            let before = record.undo.take().unwrap_or_else(|| record.declared.clone());
            redeclare(record, declared);
            record.undo = Some(before);
        }
        PendingChange::TakeBack(_, declared) => redeclare(record, declared),
        PendingChange::Verb(_, verb) => match verb {
            Verb::Start => want_running(record),
            Verb::Restart => {
                want_running(record);
                record.restarts_asked += 1;
            }
            Verb::Rebuild => {
                // What ended stays ended if the rebuild fails: it is no start.
                record.desired = Desired::Running;
                record.owed_start = OwedStart::Uncounted;
                fresh_tries(record);
                grant_time(record);
                record.rebuilds_asked += 1;
                record.restart_count = 0;
                record.failed_update = None;
            }
            Verb::Stop => {
                record.desired = Desired::Stopped;
                record.rebuilds_done = record.rebuilds_asked;
                fresh_tries(record);
            }
            Verb::Remove => record.desired = Desired::Deleted,
            Verb::RemoveNow => {
                record.desired = Desired::Deleted;
                record.leaves = true;
            }
            Verb::Kill(_) => {}
        },
    }
}

fn redeclare(record: &mut Record, declared: &Arc<Declared>) {
    record.generation = next_generation(record);
    record.declared = declared.clone();
    record.undo = None;
    if let Some(current) = &mut record.current {
        // What the engine refused was something else.
        current.given.rest_until = None;
    }
    record.failed_update = None;
    record.error_message.clear();
    fresh_tries(record);
}

fn want_running(record: &mut Record) {
    record.desired = Desired::Running;
    record.owed_start = OwedStart::Uncounted;
    fresh_tries(record);
    grant_time(record);
    // Whatever ended it before, the operator wants it to run now.
    if let Some(exit) = &mut record.last_exit {
        exit.interrupted = true;
    }
}

/// The next run may take as long as the first.
fn grant_time(record: &mut Record) {
    if let Some(errand) = &mut record.errand {
        errand.is_late = false;
    }
}

fn fresh_tries(record: &mut Record) {
    record.wait = None;
    record.streak = 0;
    record.refusals = 0;
    record.failure_count = 0;
    record.forget_restarts();
}
