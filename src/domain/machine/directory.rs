//! The manifests directory as a source of declarations. What a look at it means is decided in
//! `domain::directory`; here that becomes one transaction like that of an apply.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::Machine;
use super::asks::{PendingChange, Reply, redeclared};
use super::changeover::{CHANGES, LEFT};
use super::replaced::REPLACED;
use crate::domain::dependencies::cycle;
use crate::domain::directory::{
    self, Change, Content, Found, Holder, Listing, Place, Scan, Suspicion, names,
};
use crate::domain::effect::{self, Answer, Level, Refusal};
use crate::domain::event::{AskId, Verb};
use crate::domain::gather::Gather;
use crate::domain::names::{Key, Source, Uid};
use crate::domain::record::{Desired, Record};
use crate::domain::time::Tick;
use crate::domain::view::Manifests;
use crate::limits;

/// The directory holds back what it would change.
const HELD: &str = "manifestsHeld";
/// Files of the directory are wrong.
const REFUSED: &str = "manifestsRefused";

/// What is known of the directory.
#[derive(Debug)]
pub(super) struct Directory {
    place: Place,
    /// The last look.
    scan: Option<Scan>,
    /// The last look is to be judged, for the first time or again.
    due: bool,
    /// But not before this.
    retry_at: Option<Tick>,
    /// Files were seen in it since it was last doubtful.
    filled: bool,
    /// It was seen there.
    was_there: bool,
    /// That it is not there, or cannot be read, is as it should be.
    confirmed: bool,
    /// Files were refused, which may change with what others declare.
    refused: bool,
    shown: Option<Arc<Manifests>>,
}

impl Directory {
    /// A directory at `place` that nobody has looked at.
    pub(super) fn new(place: Place) -> Self {
        Self {
            place,
            scan: None,
            due: false,
            retry_at: None,
            filled: false,
            was_there: false,
            confirmed: false,
            refused: false,
            shown: None,
        }
    }

    /// Its path.
    pub(super) fn path(&self) -> &str {
        &self.place.path
    }

    /// As people see it.
    pub(super) fn shown(&self) -> Option<Arc<Manifests>> {
        self.shown.clone()
    }

    /// A key or a dependency was given up, which may have stood in the way of a file.
    pub(super) fn way_is_free(&mut self) {
        self.due |= self.refused;
    }

    fn show(&self, listing: &Listing) -> Arc<Manifests> {
        let settling = listing.files.values().filter(|content| **content == Content::Settling);
        let first = listing.ignored.iter().take(limits::MANIFEST_NAMES_TOLD);
        Arc::new(Manifests {
            path: self.place.path.clone(),
            files: listing.files.len(),
            settling: settling.count(),
            ignored: first.cloned().collect(),
            ignored_count: listing.ignored.len(),
        })
    }

    /// Nobody is told of a directory that was never wanted.
    fn is_worth_telling(&self, suspicion: &Suspicion, declared: usize) -> bool {
        match suspicion {
            _ if declared > 0 => true,
            _ if self.confirmed => false,
            Suspicion::Missing => self.was_there || !self.place.is_default,
            _ => true,
        }
    }
}

impl Machine {
    pub(super) fn on_directory(&mut self, scan: Scan) {
        self.directory.shown = None;
        if let Found::There(listing) = &scan.found {
            self.directory.was_there = true;
            self.directory.confirmed = false;
            self.directory.shown = Some(self.directory.show(listing));
        }
        self.directory.scan = Some(scan);
        self.directory.due = true;
    }

    /// When the directory is to be judged again if nothing else happens before.
    pub(super) fn directory_deadline(&self) -> Option<Tick> {
        let free = self.pending.is_none() && self.drain.is_none();
        let waits = self.directory.due && free && self.is_open();
        self.directory.retry_at.filter(|_| waits)
    }

    /// Declares what the last look says, once nothing else is being declared.
    pub(super) fn tend_directory(&mut self) {
        let resting = self.directory.retry_at.is_some_and(|at| at > self.now.tick);
        let waits = self.pending.is_some() || self.drain.is_some();
        if !self.directory.due || resting || waits || !self.is_open() {
            return;
        }
        self.directory.due = false;
        self.directory.retry_at = None;
        let Some(scan) = self.directory.scan.take() else { return };
        let suspicion = self.suspicion(&scan);
        self.note_suspicion(&scan, suspicion.as_ref());
        if suspicion.is_none()
            && let Found::There(listing) = &scan.found
        {
            let changes = self.judge(listing, &scan.fresh);
            if !changes.is_empty() {
                let text = format!("manifests directory: {}", self.summary(&changes));
                self.declare(changes, Reply::Log(text));
            }
        }
        self.directory.scan = Some(scan);
    }

    /// The store did not take what was declared; it is tried again.
    pub(super) fn retry_directory(&mut self) {
        self.directory.due = true;
        self.directory.retry_at = Some(self.now.tick + self.timing.retry);
    }

    /// What is suspicious is as it should be: what it means is carried out. Where several things
    /// wait for that, one word does not answer them all.
    pub(super) fn ask_confirm(&mut self, ask: AskId, kind: Option<&str>) -> Result<(), Refusal> {
        let waiting: Vec<&str> = self.unconfirmed();
        let one = match (kind, waiting.as_slice()) {
            (None, [_, _, ..]) => {
                let text = format!(
                    "several things wait to be confirmed: {}; `bargee status` says what each \
                     means, and `bargee confirm {}` confirms that one alone",
                    waiting.join(", "),
                    waiting[0]
                );
                return Err(Refusal::Conflict(text));
            }
            (None, waiting) => waiting.first(),
            (Some(kind), waiting) => waiting.iter().find(|one| **one == kind),
        };
        let confirmed = match one.copied() {
            Some(HELD) => self.confirm_directory(),
            Some(REPLACED) => self.confirm_engine(),
            Some(CHANGES) => self.confirm_change(),
            Some(_) => self.forget_left(),
            None => None,
        };
        let (text, changes) = match (confirmed, kind) {
            (Some(confirmed), _) => confirmed,
            (None, None) => ("there is nothing that waits to be confirmed".to_owned(), Vec::new()),
            (None, Some(kind)) => {
                return Err(Refusal::NotFound(format!("no {kind} waits to be confirmed")));
            }
        };
        let answer = Answer::Done(text);
        if changes.is_empty() {
            self.answer(ask, answer);
        } else {
            self.declare(changes, Reply::Answer(ask, answer));
        }
        Ok(())
    }

    /// The conditions that somebody may confirm.
    fn unconfirmed(&self) -> Vec<&'static str> {
        let waits = |kind: &&str| {
            self.conditions.contains_key(kind) && (*kind != CHANGES || self.changeover.asks())
        };
        [HELD, REPLACED, CHANGES, LEFT].into_iter().filter(waits).collect()
    }

    /// What it means that the directory is as it should be; `None`: nobody doubts that.
    fn confirm_directory(&mut self) -> Option<(String, Vec<PendingChange>)> {
        let scan = self.directory.scan.take();
        let suspicion = scan.as_ref().and_then(|scan| self.suspicion(scan));
        let count = self.names_of_directory().len();
        let told = suspicion.filter(|found| self.directory.is_worth_telling(found, count));
        let (Some(scan), Some(suspicion)) = (&scan, told) else {
            self.directory.scan = scan;
            return None;
        };
        let empty = Listing::default();
        let listing = if let Found::There(listing) = &scan.found { listing } else { &empty };
        let changes = self.judge(listing, &scan.fresh);
        let path = &self.directory.place.path;
        let text = format!("{path} {suspicion}: confirmed; {}", self.summary(&changes));
        // Not before the store has taken it; until then it is held, as ever.
        self.directory.confirmed = true;
        self.directory.due = true;
        self.directory.scan = Some(scan.clone());
        Some((text, changes))
    }

    fn declared_by_directory(&self) -> impl Iterator<Item = &Record> {
        let records = self.by_key.values().filter_map(|uid| self.workloads.get(uid));
        records.map(|w| &w.record).filter(|record| record.source == Source::Directory)
    }

    /// All that its files declare, in words.
    fn names_of_directory(&self) -> Vec<String> {
        let workloads = self.declared_by_directory().map(|record| record.declared.key.to_string());
        let registries = self.registries.of_directory().map(|one| format!("registry {}", one.name));
        workloads.chain(registries).collect()
    }

    fn suspicion(&mut self, scan: &Scan) -> Option<Suspicion> {
        let origins = self.declared_by_directory().filter_map(|record| record.origin.as_ref());
        let of_registries = self.registries.of_directory().filter_map(|one| one.origin.as_ref());
        let origins = origins.chain(of_registries);
        let suspicion = directory::suspicion(&scan.found, origins, self.directory.filled);
        match (&suspicion, &scan.found) {
            (None, Found::There(listing)) => self.directory.filled |= !listing.files.is_empty(),
            _ => self.directory.filled = false,
        }
        suspicion
    }

    /// The changes that follow from a listing that is believed.
    fn judge(&mut self, listing: &Listing, fresh: &[Uid]) -> Vec<PendingChange> {
        let held = self.by_key.iter().filter_map(|(key, uid)| {
            let record = &self.workloads.get(uid)?.record;
            let origin = record.origin.as_ref();
            Some((key, Holder { uid, source: record.source, origin }))
        });
        let held: BTreeMap<&Key, Holder> = held.gather();
        let path = &self.directory.place.path;
        let all = listing;
        let mut listing = Cow::Borrowed(all);
        let (verdict, mut changes) = loop {
            let registries = self.registries.declared();
            let fresh = directory::identities(all, &listing, fresh);
            let mut verdict = directory::decide(path, &listing, &fresh, &held, registries);
            let mut changes = Vec::new();
            for change in std::mem::take(&mut verdict.changes) {
                self.add_changes(change, &mut changes);
            }
            // Whoever closes a circle is wrong, and nobody else.
            let circle = self.circle(&changes).unwrap_or_default();
            let declares = |key: &&Key| changes.iter().any(|change| change.declares(key));
            let closing: Vec<&Key> = circle.iter().filter(declares).collect();
            let wrong = directory::closing(path, &listing, &closing, &cycle::words(&circle));
            if wrong.is_empty() {
                break (verdict, changes);
            }
            listing.to_mut().files.extend(wrong);
        };
        self.directory.refused = !verdict.refused.is_empty();
        let mut told = directory::told(&verdict.refused);
        let fits = self.change_registries(verdict.registries).and_then(|change| {
            changes.extend(change);
            self.check_room(&changes)?;
            self.check_cycles(&changes)
        });
        if let Err(Refusal::Conflict(text) | Refusal::Manifest(text)) = fits {
            changes.clear();
            told = format!("{}: {text}; nothing of it is taken in", self.directory.place.path);
        }
        if !told.is_empty() {
            told.push_str("; what these files held before stays as it was");
        }
        self.note(REFUSED, told);
        changes
    }

    fn add_changes(&self, change: Change, changes: &mut Vec<PendingChange>) {
        match change {
            Change::Move(uid, origin) => changes.push(PendingChange::Move(uid, origin)),
            Change::Remove(uid) => changes.push(PendingChange::Verb(uid, Verb::Remove)),
            Change::Declare { holder, fresh, declared, origin } => {
                let known = holder.and_then(|uid| self.workloads.get(&uid)).map(|w| &**w);
                let kept = || self.still_there(&declared.key, Source::Directory);
                let Some(w) = known.or_else(kept) else {
                    let wall_ms = self.now.wall_ms;
                    let record = Record::new(fresh, Source::Directory, declared, wall_ms);
                    let record = Record { origin: Some(origin), ..record };
                    return changes.push(PendingChange::Insert(Box::new(record)));
                };
                let uid = &w.record.uid;
                if w.record.desired == Desired::Deleted {
                    changes.push(PendingChange::Keep(uid.clone()));
                }
                let known = &w.record.declared;
                let as_known = declared.with_seals_of(known);
                // A value in a file elsewhere is looked at when a manifest changes, not whenever
                // its file is read again, as by the next agent.
                if redeclared(w, &as_known).1 != effect::Change::Unchanged {
                    changes.push(PendingChange::Redeclare(uid.clone(), declared, self.versions()));
                }
                if w.record.origin.as_ref() != Some(&origin) {
                    changes.push(PendingChange::Move(uid.clone(), origin));
                }
            }
        }
    }

    // --- what people are told ------------------------------------------------------------------

    fn note_suspicion(&mut self, scan: &Scan, suspicion: Option<&Suspicion>) {
        let keys = self.names_of_directory();
        let path = &self.directory.place.path;
        let told = suspicion.filter(|found| self.directory.is_worth_telling(found, keys.len()));
        let until = match &scan.found {
            Found::There(_) => "it is as before",
            _ => "it is there again",
        };
        let text = match told {
            None => String::new(),
            Some(found) if keys.is_empty() => {
                format!("{path} {found}; nothing is taken from it until {until}")
            }
            Some(found) => format!(
                "{path} {found}; what was declared in it ({}) is kept as it is until {until}, or \
                 until `bargee confirm` says that this is as it should be",
                names(&keys)
            ),
        };
        self.note(HELD, text);
        if suspicion.is_some() {
            self.conditions.remove(REFUSED);
        }
    }

    /// Shows a condition, or that it is over, with one line of the log for each change.
    fn note(&mut self, kind: &'static str, text: String) {
        let before = self.conditions.get(kind);
        if text.is_empty() {
            if self.conditions.remove(kind).is_some() {
                let over = match kind {
                    HELD => "manifests directory: nothing is held back any more",
                    _ => "manifests directory: its files are good again",
                };
                self.log(Level::Info, over);
            }
        } else if before != Some(&text) {
            self.log(Level::Warn, text.clone());
            self.conditions.insert(kind, text);
        }
    }

    /// What changes do, in words.
    pub(super) fn summary(&self, changes: &[PendingChange]) -> String {
        let key = |uid: &Uid| self.workloads.get(uid).map(|w| w.record.declared.key.to_string());
        let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for change in changes {
            let (word, key) = match change {
                PendingChange::Insert(record) => ("created", Some(record.declared.key.to_string())),
                PendingChange::Redeclare(uid, ..) | PendingChange::Limit(uid, _) => {
                    ("changed", key(uid))
                }
                PendingChange::TakeBack(uid, _) => ("as before:", key(uid)),
                PendingChange::Move(uid, _) => ("in another place now:", key(uid)),
                PendingChange::Verb(uid, _) => ("removed", key(uid)),
                PendingChange::Keep(uid) => ("kept after all", key(uid)),
                PendingChange::AcceptEngine(uid) => ("made anew", key(uid)),
                PendingChange::Registries(_) => ("registries changed", None),
            };
            groups.entry(word).or_default().extend(key);
        }
        if groups.is_empty() {
            return "no workload changes".to_owned();
        }
        let groups = groups.iter().map(|(word, keys)| match keys.as_slice() {
            [] => (*word).to_owned(),
            keys => format!("{word} {}", names(keys)),
        });
        groups.collect::<Vec<_>>().join("; ")
    }
}
