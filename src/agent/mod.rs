//! The shell that runs the machine: threads and channels around `step(now, event) -> effects`.
//!
//! `run` starts the rooms in order and stops them in order. Workloads are left running.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crossbeam_channel::{Receiver, Sender, bounded, never};

use crate::api;
use crate::config::Settled;
use crate::domain::cores;
use crate::domain::declared::Problem;
use crate::domain::effect::Effect;
use crate::domain::machine::capacity::Capacity;
use crate::domain::machine::{Machine, Start};
use crate::domain::names::{BootId, EngineName, StoreId};
use crate::domain::record::Record;
use crate::domain::time::{Now, Tick};
use crate::domain::timing::Timing;
use crate::limits;
use crate::manifest::{self, Documents};
use crate::os::lock_file::LockFile;
use crate::os::presence::Presence;
use crate::os::{self, boot, cgroup, clock, descriptors, random, signal};
use crate::store::{self, Opened, Store};

use backend::AgentBackend;
use changeover::{Change, hand_over};
use ending::Ends;
use engine::{Chosen, Finder, configured};
use inbox::Mail;
use left::Left;
use logins::Logins;
use published::Published;
use reload::{Reload, Settle};
use secrets::Secrets;
use stop::Threads;
use tokens::Tokens;

pub use changeover::{CHANGES_FAILED, changes_failed};
pub use ending::End;

mod backend;

mod census;

mod changeover;
mod ending;

mod engine;

mod host;

mod inbox;

mod jobs;

mod last_output;

mod left;

mod listening;

mod logins;

mod manifests;

mod monitor;

mod prober;

mod published;

mod puller;

mod reconcile_log;

mod reload;

mod secrets;

mod stats;

mod statsd;

mod stock;

mod stop;

mod tokens;

mod trusted;

mod watcher;

mod worker;

mod writer;

/// Why the agent could not start, or ended by itself.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// Another agent works in the data directory, or it cannot be written.
    #[error("{0}")]
    DataDir(String),
    /// The store could not be opened.
    #[error("{0}")]
    Store(#[from] store::error::StoreError),
    /// The configuration names something that cannot be used.
    #[error("{0}")]
    Config(String),
    /// The socket of the API could not be made.
    #[error("cannot listen on {path}: {cause}")]
    Socket {
        /// The socket.
        path: PathBuf,
        /// Why.
        cause: io::Error,
    },
    /// The system has no more threads, or no `/proc` or `/dev`.
    #[error("the system refused something basic: {0}")]
    System(#[from] io::Error),
    /// A bug: the thread that owns the state ended.
    #[error("the monitor thread ended by itself; see the log above, and please report it")]
    MonitorEnded,
}

/// Both clocks, read together.
pub fn now() -> Now {
    Now { tick: Tick(clock::boot_ms()), wall_ms: clock::wall_ms() }
}

/// Runs the agent until SIGTERM or SIGINT, or until it has to start again to change the engine.
/// `settle` reads the config again, at a SIGHUP.
///
/// # Errors
/// It could not start, or a bug ended it.
pub fn run(config: &Settled, settle: Settle) -> Result<End, AgentError> {
    descriptors::raise_limit(limits::OPEN_FILES);
    let (signals, reloads) = signal::stop_and_reload_signals()?;
    let data_dir = &config.data_dir.value;
    prepare_data_dir(data_dir)?;
    let _lock = LockFile::take(&data_dir.join("lock"), "bargee agent")
        .map_err(|error| AgentError::DataDir(error.to_string()))?;
    let mut opened = open_store(config)?;
    let has_workloads = !opened.records.is_empty();
    let known = opened.engine_name;
    let (home, to) = opened.changeover.course(configured(config), known, has_workloads);
    let left = left::quieted(config, &opened);
    let ways = home.zip(to);
    let change = ways.map(|ways| Change::new(config, &opened, ways));
    let (setup, tokens) = listening::listen(config)?;
    let outside = Outside { setup, tokens, signals: &signals, reloads: &reloads, settle };
    let outcome = run_rooms(config, Course { home, change, left }, opened, outside);
    let _ = fs::remove_file(&config.api_socket.value);
    let mut end = outcome?;
    if let (End::Engine, Some(ways)) = (end, ways)
        && let Err(error) = open_store(config).and_then(|opened| hand_over(opened, ways))
    {
        log::error!("the engine is not changed: {error}");
        end = End::SameEngine;
    }
    Ok(ending::unless_told(end, &signals))
}

/// Which engine the agent works with, and what there is to do with others.
struct Course {
    /// The one that it works with; `None`: it is looked for.
    home: Option<EngineName>,
    /// It is to be left for another one.
    change: Option<Change>,
    /// Engines that were left, and may still have containers.
    left: Vec<Left>,
}

/// How the world reaches the agent.
struct Outside<'a> {
    setup: api::Setup,
    tokens: Tokens,
    signals: &'a Receiver<i32>,
    reloads: &'a Receiver<i32>,
    settle: Settle<'a>,
}

fn open_store(config: &Settled) -> Result<Opened, AgentError> {
    // Asked for before the store is opened, so that it cannot fail in the middle.
    let mut seed = [0; 32];
    random::fill(&mut seed)?;
    let mut fill = |bytes: &mut [u8]| {
        for (byte, random) in bytes.iter_mut().zip(seed.iter().cycle()) {
            *byte = *random;
        }
    };
    let settings = store::Settings {
        directory: &config.data_dir.value,
        address: &config.node.value,
        token: format!("{:016x}", random::number()?),
        wall_ms: clock::wall_ms(),
        parse: &manifest::parse_stored,
        random: &mut fill,
    };
    Ok(store::open(settings)?)
}

fn run_rooms(
    config: &Settled,
    course: Course,
    mut opened: Opened,
    outside: Outside,
) -> Result<End, AgentError> {
    let engine = Arc::new(Chosen::by(config, course.home).map_err(AgentError::Config)?);
    for notice in &opened.notices {
        log::warn!("{notice}");
    }
    let published = Arc::new(Published::new(opened.store.revision(), opened.store.recall_events()));
    let finder = Finder::new(config, &opened, course.home);
    let timing = timing().map_err(AgentError::Config)?;
    let (machine, first) = make_machine(config, timing, course.home, &mut opened)?;
    // Nobody is served before it is known what there is, and what is being replayed.
    let first = first.into_iter().filter_map(|effect| published.take(effect)).collect();
    let (inbox, mails) = bounded(limits::INBOX);
    let (ended, monitor_ended) = bounded(0);
    let (drained, drain_ended) = bounded(1);
    published.begin_counting();
    let identity = identity(config, &opened);
    let store = opened.store_id.clone();
    let _presence = announce(&store);
    let (row_checks, checks) = bounded(0);
    let rooms = Rooms {
        row_checks,
        timing,
        engine: engine.clone(),
        published: published.clone(),
        inbox: inbox.clone(),
        store,
        secrets: Arc::new(Secrets::new(&config.data_dir.value)),
        logins: Arc::new(Logins::new(&config.data_dir.value)),
    };
    rooms.logins.put(opened.registries.clone());
    let reconcile_every = config.reconcile_every.value;
    let core = Core { machine, first, mails, drained, ended, reconcile_every };
    let mut threads = start_threads(&rooms, config, (opened.store, checks), core, finder)?;
    let (reader, mut manifests) = manifests::start(&rooms, config)?;
    threads.manifests = Some(reader);
    let leaving = attend_others(&rooms, course)?;
    let Outside { setup, tokens, signals, reloads, settle } = outside;
    let usages = threads.usage.clone();
    let backend = Arc::new(AgentBackend::new(identity, config, tokens, rooms, usages));
    let statsd = config.watching.statsd.value.clone();
    let statsd = statsd.map(|to| statsd::start(to, timing.statsd.into(), Arc::downgrade(&backend)));
    let _statsd = statsd.transpose()?;
    let server = api::serve(setup, backend.clone())?;
    let socket = config.api_socket.value.display();
    log::info!("bargee {} listens on {socket}", env!("CARGO_PKG_VERSION"));
    let AgentBackend { config: holding, tokens, .. } = &*backend;
    let mut reload = Reload { settle, config: holding, tokens, manifests: &mut manifests };
    let ends = Ends { signals, monitor: &monitor_ended, drained: &drain_ended, leaving: &leaving };
    let outcome = ends.wait(config, &inbox, (reloads, &mut || reload.run()));
    // The API's part of the stop counts too.
    let by = clock::boot_ms() + limits::STOP_MS;
    published.stopping.store(true, Ordering::Release);
    published.wake_readers();
    server.stop();
    drop(manifests);
    let written = stop::stop(threads, &engine, &inbox, by);
    // What is still to be written is about the engine of before.
    outcome.map(|end| if end == End::Engine && !written { End::SameEngine } else { end })
}

/// Returns the policy periods. Only a debug build for tests reads them from the environment.
fn timing() -> Result<Timing, String> {
    #[cfg(all(feature = "testkit", debug_assertions))]
    if let Ok(text) = std::env::var(crate::testkit::timing::VARIABLE) {
        return crate::testkit::timing::decode(&text);
    }
    Ok(Timing::DEFAULT)
}

fn identity(config: &Settled, opened: &Opened) -> api::backend::Identity {
    api::backend::Identity {
        node: config.node.value.clone(),
        store_id: opened.store_id.to_string(),
        version: env!("CARGO_PKG_VERSION"),
        token: opened.token.clone(),
        capacity: capacity(config),
    }
}

/// Starts what has to do with other engines than the present one. What is returned tells when that
/// is to be left, and whether what runs is stopped first.
fn attend_others(rooms: &Rooms, course: Course) -> io::Result<Receiver<bool>> {
    left::start(rooms, course.left)?;
    let Some(change) = course.change else { return Ok(never()) };
    let (leave, leaving) = bounded(1);
    change.start(rooms, leave)?;
    Ok(leaving)
}

/// What most threads share.
#[derive(Clone)]
struct Rooms {
    engine: Arc<Chosen>,
    published: Arc<Published>,
    inbox: Sender<Mail>,
    store: StoreId,
    secrets: Arc<Secrets>,
    logins: Arc<Logins>,
    row_checks: Sender<writer::RowCheck>,
    timing: Timing,
}

impl Rooms {
    /// What manifests declare, for the engine as far as it is known.
    fn declare(&self, files: &[(String, String)]) -> Result<Documents, Vec<Problem>> {
        self.secrets.declare(files, self.published.engine_name())
    }
}

/// Shows other agents on this device that this store is in use: they leave its containers alone.
fn announce(store: &StoreId) -> Option<Presence> {
    let told = |error: io::Error| {
        log::warn!(
            "cannot show that store {store} is in use: {error}; if another agent runs with a copy \
             of this data directory, stop it, because both will change the same containers"
        );
    };
    Presence::announce(&worker::presence_name(store)).map_err(told).ok()
}

/// What only the monitor has.
struct Core {
    machine: Machine,
    first: Vec<Effect>,
    mails: Receiver<Mail>,
    /// Told when a drain is over, and whether it stopped all.
    drained: Sender<bool>,
    /// Dropped when the monitor ends, however it ends.
    ended: Sender<()>,
    /// Passes that are told in one line; 0: none.
    reconcile_every: u64,
}

/// Forgets the pids that do not run in their container any more: what was recorded of those runs is
/// looked up again, and the rest is believed without a call. Where not one can be seen, the agent
/// looks at another `/proc` than the engine, and nothing follows from it.
fn forget_gone(records: &mut [Record]) {
    let proc = Path::new("/proc");
    let mut seen = false;
    let mut gone = Vec::new();
    for current in records.iter_mut().filter_map(|record| record.current.as_mut()) {
        let (Some(id), Some(run)) = (&current.container, &mut current.run) else { continue };
        if run.pid != 0 && !cgroup::holds(proc, run.pid, id.as_str()) {
            gone.push(&mut run.pid);
        } else {
            seen |= run.pid != 0;
        }
    }
    if seen {
        gone.into_iter().for_each(|pid| *pid = 0);
    }
}

fn make_machine(
    config: &Settled,
    timing: Timing,
    home: Option<EngineName>,
    opened: &mut Opened,
) -> Result<(Machine, Vec<Effect>), AgentError> {
    forget_gone(&mut opened.records);
    let start = Start {
        node: config.node.value.clone(),
        engine: home.map_or("auto", EngineName::as_str),
        store: opened.store_id.clone(),
        whole: opened.whole,
        known_engine: opened.engine.clone(),
        known_engine_name: opened.engine_name,
        boot: BootId::new(boot::boot_id()?),
        token: opened.token.clone(),
        entries: std::mem::take(&mut opened.entries),
        next_seq: opened.next_seq,
        seed: random::number()?,
        records: std::mem::take(&mut opened.records),
        notices: std::mem::take(&mut opened.notices),
        manifests: manifests::place(config),
        quiesce: opened.quiesce.take(),
        registries: opened.registries.clone(),
        pulled: std::mem::take(&mut opened.pulled),
        changeover: opened.changeover.clone(),
        capacity: capacity(config),
        timing,
    };
    Ok(Machine::new(start, now()))
}

/// What the device has for its workloads: all processors, and the memory that the config says, else
/// 80 % of it.
fn capacity(config: &Settled) -> Capacity {
    let cpus = os::capacity::cpus_online().map(|online| cores::parse(&online));
    let memory = os::capacity::memory_bytes().map(|bytes| bytes / 100 * limits::MEMORY_PERCENT);
    Capacity {
        cpus: cpus.filter(|cpus| !cpus.is_empty()).unwrap_or_else(|| vec![0]),
        memory_bytes: config.memory.value.or(memory).unwrap_or(u64::MAX),
    }
}

fn start_threads(
    rooms: &Rooms,
    config: &Settled,
    (store, checks): (Store, Receiver<writer::RowCheck>),
    core: Core,
    finder: Finder,
) -> Result<Threads, AgentError> {
    let mut threads = Threads::default();
    let workers = config.workers.value;
    let (batches, batches_in) = bounded(1);
    threads.writer = Some(writer::start(store, batches_in, checks, rooms)?);
    let (jobs, jobs_in) = bounded(workers);
    for number in 1..=workers {
        threads.workers.push(worker::start(&format!("worker-{number}"), rooms, jobs_in.clone())?);
    }
    let (starts, starts_in) = bounded(limits::STARTS);
    for number in 1..=limits::STARTS {
        threads.workers.push(worker::start(&format!("start-{number}"), rooms, starts_in.clone())?);
    }
    let (pulls, pulls_in) = bounded(limits::PULLERS);
    for number in 1..=limits::PULLERS {
        threads.workers.push(puller::start(number, rooms, pulls_in.clone())?);
    }
    let (probes, prober) = prober::start(rooms)?;
    threads.prober = Some(prober);
    let out = monitor::Outlets { batches, jobs, workers, starts, pulls, probes };
    threads.monitor = Some(monitor::start(core, out, rooms)?);
    let (stop, stopped) = bounded(0);
    threads.watcher = Some(watcher::start(rooms, finder, stopped.clone())?);
    threads.stats = Some(stats::start(rooms, threads.usage.clone(), stopped)?);
    threads.stop = Some(stop);
    Ok(threads)
}

fn prepare_data_dir(dir: &Path) -> Result<(), AgentError> {
    let made = fs::create_dir_all(dir)
        .and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o700)));
    made.map_err(|cause| {
        let dir = dir.display();
        let text = "it has to be a directory that this user may write to, or another `dataDir`";
        AgentError::DataDir(format!("cannot use the data directory {dir}: {cause}; {text}"))
    })
}
