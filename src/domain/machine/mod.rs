//! The machine: `step(now, event)` gives effects. The only mutator of the agent's state.
//!
//! An event is taken in (`asks`, `commits`, `answers`, `listing`, `stream`), which marks the
//! workloads it may matter to. Then one pass plans each marked workload, carries out what was
//! decided (`carry`), and publishes what people would see differently (`publish`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::cause::Cause;
use super::changeover::Changeover;
use super::directory::Place;
use super::effect::{Commit, CommitId, Effect, Level, ListId, StepId, Write};
use super::event::{AskId, Event, Request};
use super::fault::FaultKind;
use super::id_map::IdMap;
use super::intent::{Entry, Seq};
use super::lifecycle::{Context, Workload};
use super::names::{BootId, ContainerId, EngineId, EngineName, Key, Label, StoreId, Suffixes, Uid};
use super::pulled::Pulled;
use super::quiesce::Quiesce;
use super::record::{Desired, Record};
use super::registry::Registries;
use super::time::{Now, Tick};
use super::timing::Timing;
use super::view::Status;

use capacity::Capacity;
pub use passed::Passed;

mod answers;

mod asks;

pub mod capacity;

mod carry;

mod changeover;

mod clock;

mod commits;

mod deadlines;

mod dependencies;

mod directory;

mod drain;

mod errands;

mod gone;

mod journal;

mod leftovers;

mod listing;

mod networks;

mod pass;

mod passed;

mod probes;

mod publish;

mod pulls;

mod quiesce;

mod registries;

mod relimit;

mod images;

mod replaced;

mod starts;

mod stream;

mod tasks;

#[cfg(test)]
mod tests;

/// What a machine begins with.
#[derive(Debug)]
pub struct Start {
    /// Name of the device.
    pub node: String,
    /// Kind of the engine in the config; `auto`: that which answers.
    pub engine: &'static str,
    /// Identity of the store.
    pub store: StoreId,
    /// The store knows all that was ever made from it.
    pub whole: bool,
    /// The engine that the containers are on, as far as the store knows.
    pub known_engine: Option<EngineId>,
    /// The kind of engine that answered last, as far as the store knows.
    pub known_engine_name: Option<EngineName>,
    /// The present boot.
    pub boot: BootId,
    /// What the journal's entries of this process carry.
    pub token: String,
    /// What an earlier process left in the journal, by number.
    pub entries: Vec<Entry>,
    /// The first number that no entry ever had.
    pub next_seq: Seq,
    /// Random, so that instance names differ over restarts.
    pub seed: u64,
    /// What the store holds.
    pub records: Vec<Record>,
    /// What somebody should know about how the store was opened.
    pub notices: Vec<String>,
    /// Where the manifests directory is.
    pub manifests: Place,
    /// Reconciling was held when the last agent ended.
    pub quiesce: Option<Quiesce>,
    /// The registries that are declared.
    pub registries: Arc<Registries>,
    /// Images that bargee pulled.
    pub pulled: Pulled,
    /// What the store knows of a change of the engine on purpose.
    pub changeover: Changeover,
    /// What the device has for its workloads.
    pub capacity: Capacity,
    /// The policy periods.
    pub timing: Timing,
}

/// The state of the agent.
#[derive(Debug)]
pub struct Machine {
    node: String,
    store: StoreId,
    boot: BootId,
    suffixes: Suffixes,
    now: Now,
    timing: Timing,

    workloads: IdMap<Uid, Box<Workload>>,
    /// The workload that holds a key, removals under way not counted.
    by_key: BTreeMap<Key, Uid>,
    /// Workloads on their way out, by key.
    removals: BTreeMap<Key, BTreeSet<Uid>>,
    dependents: dependencies::Dependents,
    /// Workloads by the containers that were ever theirs; a hint, checked against the slots.
    by_container: IdMap<ContainerId, Uid>,
    /// Marked workloads, in the order in which a pass looks at them.
    due: BTreeSet<starts::Turn>,
    leftovers: leftovers::Leftovers,
    ghosts: gone::Ghosts,
    starts: starts::Starts,
    /// Deadlines, one for each workload.
    wakes: BTreeSet<(Tick, Uid)>,
    /// Counts events, step begins and step ends.
    order: u64,

    engine: EngineLink,
    acquaintance: replaced::Acquaintance,
    changeover: changeover::State,
    store_state: StoreState,
    journal: journal::Journal,
    pulls: pulls::Pulls,
    /// Networks whose removal is under way, by application.
    closing: BTreeSet<Label>,
    abandoned: networks::Abandoned,
    /// A step of a workload with a timed-out call is in flight.
    slow_step: Option<StepId>,
    steps: IdMap<StepId, Uid>,
    pending: Option<asks::Pending>,
    waiting_asks: VecDeque<(AskId, Request)>,
    capacity: Capacity,
    /// Some workloads have processors of their own.
    shares_cores: bool,
    /// Whose limits were refused, and are to be as they were.
    refused_limits: BTreeSet<Uid>,
    tasks: tasks::Tasks,
    directory: directory::Directory,
    registries: registries::Known,
    images: images::Images,
    /// Reconciling is held.
    quiesced: Option<Quiesce>,
    drain: Option<drain::Drain>,
    status: Arc<Status>,
    conditions: BTreeMap<&'static str, String>,
    last_step: u64,
    out: Vec<Effect>,
    /// Answers leave after what they speak of was published.
    answers: Vec<Effect>,
    passed: Passed,
    /// What this step is about.
    cause: Cause,
}

/// What is known of the engine and its event stream.
#[derive(Debug, Default)]
struct EngineLink {
    up: bool,
    info: super::observed::EngineInfo,
    /// It was reached since the agent started, and said that.
    is_known: bool,
    error: String,
    away_since: Option<Tick>,
    stream_up: bool,
    /// When it was opened.
    stream_since: Tick,
    /// Our own start did not show on the stream: it is looked at like one that is down until it
    /// tells something again. That it could be opened anew says nothing.
    stream_doubted: bool,
    /// The stream was lost; exits first seen in the next listing are interruptions.
    gap: bool,
    listed: bool,
    /// The listing in flight and the order at which it was sent.
    listing: Option<(ListId, u64)>,
    next_list: Option<Tick>,
    last_list: u64,
    /// Other stores whose agents run on this device.
    neighbours: BTreeSet<StoreId>,
    /// Containers of this node that no record of this store knows, by key.
    unclaimed: BTreeMap<Key, super::observed::Listed>,
}

/// What is known of the store.
#[derive(Debug, Default)]
struct StoreState {
    whole: bool,
    last_commit: u64,
    /// What each commit in flight is for.
    commits: BTreeMap<CommitId, commits::Purpose>,
    /// Rows that wait for the next write of observations.
    dirty: BTreeSet<Uid>,
    /// No write of observations before this.
    next_flush: Option<Tick>,
    /// Something among them is to be written as soon as the writer is free.
    urgent: bool,
}

impl EngineLink {
    /// One that was not reached yet.
    fn away(since: Tick) -> Self {
        Self { away_since: Some(since), error: "not yet reached".to_owned(), ..Self::default() }
    }
}

impl Machine {
    /// A machine that has seen nothing yet, and the effects that publish what the store holds.
    pub fn new(start: Start, now: Now) -> (Self, Vec<Effect>) {
        let mut machine = Self {
            node: start.node,
            store: start.store,
            boot: start.boot,
            suffixes: Suffixes::new(start.seed),
            now,
            timing: start.timing,
            workloads: IdMap::default(),
            by_key: BTreeMap::new(),
            removals: BTreeMap::new(),
            dependents: dependencies::Dependents::default(),
            by_container: IdMap::default(),
            due: BTreeSet::new(),
            leftovers: leftovers::Leftovers::default(),
            ghosts: gone::Ghosts::default(),
            starts: starts::Starts::default(),
            wakes: BTreeSet::new(),
            order: 0,
            engine: EngineLink::away(now.tick),
            acquaintance: replaced::Acquaintance::with(
                start.known_engine,
                start.known_engine_name,
                start.engine,
            ),
            changeover: changeover::State::new(start.changeover),
            store_state: StoreState { whole: start.whole, ..StoreState::default() },
            journal: journal::Journal::new(start.token, start.next_seq),
            pulls: pulls::Pulls::default(),
            closing: BTreeSet::new(),
            abandoned: networks::Abandoned::default(),
            slow_step: None,
            steps: IdMap::default(),
            pending: None,
            waiting_asks: VecDeque::new(),
            capacity: start.capacity,
            shares_cores: false,
            refused_limits: BTreeSet::new(),
            tasks: tasks::Tasks::default(),
            directory: directory::Directory::new(start.manifests),
            registries: registries::Known::new(start.registries),
            images: images::Images::new(start.pulled),
            quiesced: None,
            drain: None,
            status: Arc::new(Status::default()),
            conditions: BTreeMap::new(),
            last_step: 0,
            out: Vec::new(),
            answers: Vec::new(),
            passed: Passed::default(),
            cause: Cause::AgentStart,
        };
        if !start.notices.is_empty() {
            machine.conditions.insert("storeNotice", start.notices.join("; "));
        }
        let mut records = start.records;
        for key in give_way(&mut records) {
            let text = format!("{key} is declared by two rows of the store; one of them goes");
            machine.log(Level::Warn, text);
        }
        machine.wake_all(records);
        machine.share_cores();
        machine.take_quiesce(start.quiesce);
        machine.take_entries(start.entries);
        machine.pass();
        machine.tend_engine();
        machine.publish_status();
        let effects = std::mem::take(&mut machine.out);
        (machine, effects)
    }

    /// Takes in what the store holds.
    fn wake_all(&mut self, records: Vec<Record>) {
        for record in records {
            let mut w = Workload::new(record);
            let context = self.context();
            w.wake_up(context);
            w.rearm_update(context);
            self.go_on_waiting(&mut w);
            self.install(w);
        }
    }

    /// Takes in one event and says what is to be done.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.note_clock(now);
        self.order += 1;
        self.cause = Cause::of_event(&event, self.pending.is_some());
        match event {
            Event::Deadline => {}
            Event::Stopping => self.on_stopping(),
            Event::Drain(per_container) => self.on_drain(per_container),
            Event::Ask(ask, request) => self.on_ask(ask, request),
            Event::Committed(commit, result) => self.on_committed(commit, result),
            Event::StreamUp(info) => self.on_stream_up(info),
            Event::StreamDown(fault) => self.on_stream_down(&fault),
            Event::StreamLost => self.on_stream_lost(),
            Event::Changeover(news) => self.on_changeover(news),
            Event::Identity(id) => self.acquaintance.introduce(id),
            Event::Container(event) => self.on_container(&event),
            Event::ProcessGone(id, pid) => self.on_process_gone(&id, pid),
            Event::Judged(uid, judged) => self.on_judged(uid, judged),
            Event::Neighbours(stores) => self.engine.neighbours = stores,
            Event::Listing(list, result) => self.on_listing(list, result),
            Event::StepDone(step, result) => self.on_step_done(step, result),
            Event::PullProgress(pull, progress) => self.on_pull_progress(pull, progress),
            Event::PullSyncs(pull) => self.on_pull_syncs(pull),
            Event::PullBrought(pull, id) => self.on_pull_brought(pull, &id),
            Event::ImageRemoved(id) => self.on_image_removed(&id),
            Event::PullDone(pull, result) => self.on_pull_done(pull, &result),
            Event::Directory(scan) => self.on_directory(*scan),
            Event::DirectoryMoved(place) => self.directory = directory::Directory::new(place),
        }
        self.take_deadlines();
        self.end_waiting_in_time();
        self.pass();
        self.tend_drain();
        self.tend_engine();
        self.tend_journal();
        self.tend_refused_limits();
        self.tend_directory();
        self.flush();
        self.publish_status();
        self.out.append(&mut self.answers);
        std::mem::take(&mut self.out)
    }

    fn context(&self) -> Context<'_> {
        Context { now: self.now, boot: &self.boot, timing: &self.timing }
    }

    fn log(&mut self, level: Level, text: impl Into<String>) {
        self.out.push(Effect::Log(level, text.into()));
    }

    // --- workloads -----------------------------------------------------------------------------

    /// Takes a workload in under its keys and marks it.
    fn install(&mut self, mut w: Workload) {
        w.leave(self.engine.info.capabilities);
        let uid = w.record.uid.clone();
        let key = w.record.declared.key.clone();
        for instance in w.record.instances() {
            if let Some(id) = &instance.container {
                self.by_container.insert(id.clone(), uid.clone());
            }
        }
        if w.record.desired == Desired::Deleted {
            self.removals.entry(key).or_default().insert(uid.clone());
        } else {
            self.by_key.insert(key, uid.clone());
        }
        self.due.insert(starts::Turn::of(&w));
        self.workloads.insert(uid.clone(), Box::new(w));
        self.tie(&uid);
    }

    /// Something may have changed for it: the next pass looks at it.
    fn mark(&mut self, uid: &Uid) {
        if let Some(w) = self.workloads.get(uid) {
            self.due.insert(starts::Turn::of(w));
        }
    }

    fn mark_all(&mut self) {
        for w in self.workloads.values() {
            self.due.insert(starts::Turn::of(w));
        }
    }

    /// Forgets a workload whose row is gone, and marks what waited for its key.
    fn uninstall(&mut self, uid: &Uid) {
        self.untie(uid);
        self.release_followers(uid);
        let Some(w) = self.workloads.remove(uid) else { return };
        if let Some(wake) = w.wake {
            self.wakes.remove(&(wake, uid.clone()));
        }
        let key = w.record.declared.key.clone();
        let turn = starts::Turn::of(&w);
        self.due.remove(&turn);
        self.starts.forget(&turn);
        self.leave_pull(uid);
        self.leave_drain(&w);
        self.acquaintance.leave(uid);
        self.store_state.dirty.remove(uid);
        self.by_container.retain(|_, owner| owner != uid);
        if self.by_key.get(&key) == Some(uid) {
            self.by_key.remove(&key);
        }
        if let Some(uids) = self.removals.get_mut(&key) {
            uids.remove(uid);
            if uids.is_empty() {
                self.removals.remove(&key);
            }
        }
        self.share_cores();
        if let Some(successor) = self.by_key.get(&key).cloned() {
            self.mark(&successor);
        }
        if w.probed.is_some() {
            self.out.push(Effect::Probe(uid.clone(), None));
        }
        self.publish_removed(&w);
    }

    // --- commits -------------------------------------------------------------------------------

    /// Sends a transaction to the store.
    fn persist(
        &mut self,
        purpose: commits::Purpose,
        declares: bool,
        mut writes: Vec<Write>,
    ) -> CommitId {
        self.store_state.last_commit += 1;
        let id = CommitId(self.store_state.last_commit);
        writes.extend(self.images.ride(id));
        self.store_state.commits.insert(id, purpose);
        self.out.push(Effect::Persist(Commit { id, declares, writes }));
        id
    }

    fn next_step(&mut self) -> StepId {
        self.last_step += 1;
        StepId(self.last_step)
    }

    /// Whether a fault says that the engine as a whole is in trouble.
    fn engine_in_doubt(kind: FaultKind) -> bool {
        matches!(kind, FaultKind::Away)
    }
}

/// Of rows wanted under one key, all but one go: a declaration of unknown outcome was made again,
/// and holds all the same. The one that has a container stays, or else the one made last.
fn give_way(records: &mut [Record]) -> Vec<Key> {
    let mut rank: Vec<usize> = (0..records.len()).collect();
    rank.sort_by_key(|&n| {
        let record = &records[n];
        Reverse((record.current.is_some(), record.created_at_ms))
    });
    let mut held = BTreeSet::new();
    let mut shared = Vec::new();
    for n in rank {
        let record = &mut records[n];
        let key = record.declared.key.clone();
        if record.desired != Desired::Deleted && !held.insert(key.clone()) {
            record.desired = Desired::Deleted;
            shared.push(key);
        }
    }
    shared
}
