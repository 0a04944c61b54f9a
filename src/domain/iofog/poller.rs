//! Runs one poll of the ioFog Controller: read the change flags, read the definitions, wait until
//! the node has stored them, and acknowledge the flags.
//!
//! The Controller does not update an application atomically, so a read of the microservice list can
//! be torn: it shows a microservice with only part of its ports or variables. A changed list is
//! therefore used only after several reads return the same list. Equal reads are not enough,
//! because back-to-back updates pass through the same torn states. The Controller sets its change
//! flags at the end of each update, so the flags must also show no new change after the last read.
//! A torn list then passes only if one update stalls for the whole time, or fails halfway.
//!
//! The other definitions are read between the equal reads, so they are never older than the
//! microservices that refer to them.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::mem;

use super::definitions::ControllerDefinitions;
use super::protocol::{ControllerRequest, ControllerResponse, SyncEffect};
use super::response::{self, Changes, Intervals, Resource};
use super::sessions::{Session, Sessions};
use crate::domain::ids::Uid;
use crate::domain::status::ControllerError;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The requests that together read everything the ioFog Controller defines for the node. The
/// microservice list must be last.
const DEFINITION_READS: [Resource; 5] = [
    Resource::Registries,
    Resource::VolumeMounts,
    Resource::Models,
    Resource::Knowledge,
    Resource::Microservices,
];

/// The change flags that announce a change of the microservice list.
const MICROSERVICE_FLAGS: [&str; 5] = [
    "microserviceList",
    "microserviceConfig",
    "microserviceModels",
    "microserviceKnowledge",
    "execSessions",
];

/// How a poll of the ioFog Controller ended.
#[derive(Debug)]
pub enum PollOutcome {
    /// Every request succeeded.
    Succeeded,
    /// A request to the ioFog Controller failed, or its microservice list kept changing.
    Failed(ControllerError),
}

/// The next step of a poll.
#[derive(Debug, Default)]
enum Phase {
    /// No poll is in progress. The next request begins one by reading the ioFog Controller's change
    /// flags.
    #[default]
    Idle,
    Reading(Box<Reading>),
    /// The poll waits for the node to store the ioFog Controller's definitions, until the given
    /// time.
    Storing(Changes, BootInstant),
    Acknowledging(Changes),
}

/// The progress of a poll that is reading the ioFog Controller's definitions.
#[derive(Debug)]
struct Reading {
    changes: Changes,
    /// The requests that this poll still has to send. The first one is in flight, or is sent at
    /// `not_before`.
    queue: VecDeque<Resource>,
    not_before: BootInstant,
    draft: ControllerDefinitions,
    /// The hash of the changed microservice list that the next reads must confirm.
    candidate: Option<u64>,
    /// The number of consecutive reads that returned `candidate`.
    equal_reads: u32,
    /// The time of the latest change that the change flags showed before `candidate` was read.
    latest_change: Option<String>,
    attempts: u32,
}

impl Reading {
    /// Restarts the confirmation of the microservice list. `candidate` is its hash, if known.
    fn start_attempt(&mut self, candidate: Option<u64>) -> Result<(), ControllerError> {
        if self.attempts == limits::IOFOG_CONFIRM_ATTEMPTS {
            let cause = "the Controller kept changing while the microservice list was read";
            return Err(response::bad_response(cause.to_owned()));
        }
        self.attempts += 1;
        (self.candidate, self.equal_reads) = (candidate, 1);
        Ok(())
    }

    /// Schedules another read of all definitions, after a delay.
    fn read_again(&mut self, now: BootInstant) {
        self.draft = ControllerDefinitions::default();
        self.not_before = now + Millis(limits::IOFOG_CONFIRM_DELAY_MS);
        self.queue = DEFINITION_READS.into();
    }
}

/// A summary of the ioFog Controller's definitions that were last passed on to be applied.
#[derive(Debug)]
pub struct Applied {
    /// A hash is kept instead of the definitions themselves, whose parsed JSON needs much memory.
    hash: u64,
    microservices_hash: u64,
    /// The UUIDs of the microservices in the definitions.
    pub microservices: BTreeSet<Uid>,
    /// The number of volume mounts in the definitions.
    pub volume_mounts: usize,
    /// True once the node has confirmed that the ioFog Controller's definitions are stored on disk.
    pub is_stored: bool,
}

/// The state of the current poll of the ioFog Controller, and what earlier polls have read.
#[derive(Debug)]
pub struct Poller {
    phase: Phase,
    intervals: Intervals,
    /// A poll that begins at or after this time reads all of the ioFog Controller's definitions,
    /// whatever the change flags say.
    full_read_at: BootInstant,
    applied: Option<Applied>,
    /// The microservices that the ioFog Controller asked to rebuild, where the request has not been
    /// passed on to the reconciler yet.
    unsent_rebuilds: BTreeSet<Uid>,
    /// The microservices whose rebuild request was passed on to the reconciler but is not stored
    /// yet.
    unstored_rebuilds: BTreeSet<Uid>,
    sessions: Sessions,
    /// Whether the next poll reads the requests for logs, whatever the change flags say.
    must_read_log_sessions: bool,
}

impl Poller {
    /// Creates a poller. `rebuilds` are the microservices whose rebuild an earlier agent process
    /// was asked for but had not stored.
    pub fn new(rebuilds: BTreeSet<Uid>) -> Self {
        Self {
            phase: Phase::Idle,
            intervals: Intervals::DEFAULT,
            full_read_at: BootInstant(0),
            applied: None,
            unsent_rebuilds: rebuilds,
            unstored_rebuilds: BTreeSet::new(),
            sessions: Sessions::default(),
            must_read_log_sessions: false,
        }
    }

    /// Returns the poll and status intervals that the Controller has set.
    pub fn intervals(&self) -> Intervals {
        self.intervals
    }

    /// Returns a summary of the ioFog Controller's definitions that were last passed on to be
    /// applied, if any.
    pub fn applied(&self) -> Option<&Applied> {
        self.applied.as_ref()
    }

    /// Returns the rebuild requests that would be lost if the agent exited now.
    pub fn pending_rebuilds(&self) -> BTreeSet<Uid> {
        &self.unsent_rebuilds | &self.unstored_rebuilds
    }

    /// Makes the next poll read all of the ioFog Controller's definitions, changed or not.
    pub fn require_full_read(&mut self) {
        self.full_read_at = BootInstant(0);
    }

    /// Records the end of a session. If that lets another one open, the next poll looks for it.
    pub fn on_session_ended(&mut self, session: &Session) {
        if self.sessions.on_ended(session) {
            self.require_full_read();
            self.must_read_log_sessions = true;
        }
    }

    /// Returns when the current poll continues, or `None` between polls.
    pub fn continues_at(&self) -> Option<BootInstant> {
        match &self.phase {
            Phase::Idle => None,
            Phase::Reading(reading) => Some(reading.not_before),
            Phase::Storing(_, deadline) => Some(*deadline),
            Phase::Acknowledging(_) => Some(BootInstant(0)),
        }
    }

    /// Returns the next request of the poll, or `None` while the poll waits for the node to store
    /// the ioFog Controller's definitions.
    pub fn next_request(&self) -> Option<ControllerRequest> {
        match &self.phase {
            Phase::Idle => Some(Resource::Changes.request()),
            Phase::Reading(reading) => reading.queue.front().copied().map(Resource::request),
            Phase::Storing(..) => None,
            Phase::Acknowledging(changes) => {
                let body = serde_json::json!({ "lastUpdated": changes.last_updated }).to_string();
                let path = Resource::Changes.request().path;
                Some(ControllerRequest { method: "PATCH", path, body: Some(body) })
            }
        }
    }

    /// Handles the response to [`Self::next_request`]. Returns the outcome if the poll has ended.
    pub fn on_response(
        &mut self,
        now: BootInstant,
        response: Result<ControllerResponse, ControllerError>,
        effects: &mut Vec<SyncEffect>,
    ) -> Option<PollOutcome> {
        let (action, next) = match mem::take(&mut self.phase) {
            Phase::Idle => {
                let changes = response.and_then(|response| Changes::parse(&response));
                ("read changes from".to_owned(), changes.map(|changes| self.begin(now, changes)))
            }
            Phase::Reading(mut reading) => {
                let resource = reading.queue.pop_front()?;
                let next =
                    response.and_then(|found| self.on_read(now, reading, resource, found, effects));
                (format!("read {} from", resource.name()), next)
            }
            storing @ Phase::Storing(..) => (String::new(), Ok(storing)),
            Phase::Acknowledging(changes) => {
                let result = response.and_then(|response| response::accepted(&response));
                if result.is_ok() && changes.is_set("reboot") {
                    effects.push(SyncEffect::Reboot);
                }
                ("acknowledge changes to".to_owned(), result.map(|()| Phase::Idle))
            }
        };
        match next {
            Ok(Phase::Idle) => Some(PollOutcome::Succeeded),
            Ok(phase) => {
                self.phase = phase;
                None
            }
            Err(error) => {
                self.require_full_read();
                Some(PollOutcome::Failed(response::failed_to(&action, error)))
            }
        }
    }

    /// Records that the node has stored the ioFog Controller's latest definitions.
    pub fn on_stored(&mut self) {
        if let Some(applied) = &mut self.applied {
            applied.is_stored = true;
            self.unstored_rebuilds.clear();
        }
    }

    /// Advances a poll that is waiting for the node to store the ioFog Controller's definitions,
    /// once storing has succeeded or timed out. Returns the outcome if the poll ends.
    pub fn check_stored(
        &mut self,
        now: BootInstant,
        effects: &mut Vec<SyncEffect>,
    ) -> Option<PollOutcome> {
        let is_stored = self.applied.as_ref().is_some_and(|applied| applied.is_stored);
        self.phase = match mem::take(&mut self.phase) {
            Phase::Storing(changes, _) if is_stored && changes.is_any_set() => {
                // Pruning twice is harmless, so prune now: if the response to the acknowledgment
                // is lost, the flag is never seen again.
                effects.extend(changes.is_set("prune").then_some(SyncEffect::Prune));
                Phase::Acknowledging(changes)
            }
            Phase::Storing(_, deadline) if is_stored || deadline <= now => {
                return Some(PollOutcome::Succeeded);
            }
            phase => phase,
        };
        None
    }

    /// Chooses which definitions a poll reads, based on the ioFog Controller's change flags.
    fn begin(&mut self, now: BootInstant, changes: Changes) -> Phase {
        let is_full_read = self.full_read_at <= now;
        if is_full_read {
            self.full_read_at = now + Millis(limits::IOFOG_FULL_READ_INTERVAL_MS);
        }
        let mut queue = VecDeque::new();
        self.must_read_log_sessions |=
            changes.is_set("microserviceLogs") || changes.is_set("fogLogs");
        queue.extend(self.must_read_log_sessions.then_some(Resource::LogSessions));
        if is_full_read || changes.is_set("config") {
            queue.push_back(Resource::Config);
        }
        let expects_new_list =
            self.applied.is_none() || MICROSERVICE_FLAGS.iter().any(|flag| changes.is_set(flag));
        if expects_new_list {
            queue.push_back(Resource::Microservices);
        }
        let is_flagged = DEFINITION_READS.iter().any(|resource| changes.is_set(resource.name()));
        if is_full_read || expects_new_list || is_flagged {
            queue.extend(DEFINITION_READS);
        }
        let reading = Reading {
            latest_change: changes.latest_change(),
            changes,
            queue,
            not_before: now,
            draft: ControllerDefinitions::default(),
            candidate: None,
            equal_reads: 0,
            attempts: 0,
        };
        continue_reading(now, Box::new(reading))
    }

    fn on_read(
        &mut self,
        now: BootInstant,
        mut reading: Box<Reading>,
        resource: Resource,
        response: ControllerResponse,
        effects: &mut Vec<SyncEffect>,
    ) -> Result<Phase, ControllerError> {
        match resource {
            Resource::Config => self.intervals = Intervals::parse(&response)?,
            Resource::Changes => {
                // The poll acknowledges only the flags that it began with, so the next poll handles
                // any other flag in this response.
                let latest_change = Changes::parse(&response)?.latest_change();
                if latest_change == reading.latest_change {
                    self.apply(mem::take(&mut reading.draft), effects);
                } else {
                    reading.latest_change = latest_change;
                    reading.start_attempt(None)?;
                    reading.read_again(now);
                }
            }
            Resource::Microservices => {
                self.on_microservices(now, &mut reading, &response, effects)?;
            }
            // A bad response is retried by the next poll, and must not hold up the definitions.
            Resource::LogSessions => {
                if let Ok(entries) = response::entries(resource, &response) {
                    self.must_read_log_sessions = false;
                    self.sessions.on_log_sessions(&entries, effects);
                }
            }
            _ if response.status == 404 && reading.changes.may_lack(resource) => {}
            _ => {
                let entries = response::entries(resource, &response)?;
                response::fill(&mut reading.draft, resource, entries)?;
            }
        }
        Ok(continue_reading(now, reading))
    }

    /// Handles a read of the ioFog Controller's microservice list. Applies the definitions if the
    /// list is unchanged, and otherwise schedules the next step of confirming it.
    fn on_microservices(
        &mut self,
        now: BootInstant,
        reading: &mut Reading,
        response: &ControllerResponse,
        effects: &mut Vec<SyncEffect>,
    ) -> Result<(), ControllerError> {
        let entries = response::entries(Resource::Microservices, response)?;
        // The ioFog Controller sends each `rebuild` flag only once, so remember the flags even if
        // the microservice list is invalid.
        let known_rebuilds = self.unsent_rebuilds.len();
        let room = limits::MAX_WORKLOADS.saturating_sub(known_rebuilds);
        self.unsent_rebuilds.extend(response::rebuild_requests(&entries).take(room));
        self.sessions.on_microservices(&entries, effects);
        response::fill(&mut reading.draft, Resource::Microservices, entries)?;

        let list_hash = hash(&reading.draft.microservices);
        let is_unchanged = self.unsent_rebuilds.is_empty()
            && self.applied.as_ref().is_some_and(|applied| applied.microservices_hash == list_hash);
        if is_unchanged {
            // A poll's first read of the microservice list comes before the other definitions have
            // been read.
            if reading.queue.is_empty() {
                self.apply(mem::take(&mut reading.draft), effects);
            }
            return Ok(());
        }
        // The ioFog Controller sets `rebuild` before it updates the rest of a microservice. Acting
        // on a new request at once could therefore replace the container twice.
        if reading.candidate == Some(list_hash) && self.unsent_rebuilds.len() == known_rebuilds {
            reading.equal_reads += 1;
        } else {
            reading.start_attempt(Some(list_hash))?;
        }
        if reading.equal_reads == limits::IOFOG_CONFIRM_READS {
            reading.queue.push_back(Resource::Changes);
        } else {
            reading.read_again(now);
        }
        Ok(())
    }

    /// Emits the ioFog Controller's definitions to be applied, unless they are unchanged and no
    /// rebuild is pending.
    fn apply(&mut self, mut definitions: ControllerDefinitions, effects: &mut Vec<SyncEffect>) {
        let (hash, microservices_hash) = (hash(&definitions), hash(&definitions.microservices));
        let mut rebuilds = mem::take(&mut self.unsent_rebuilds);
        rebuilds.retain(|uid| definitions.microservices.contains_key(uid));
        if rebuilds.is_empty() && self.applied.as_ref().is_some_and(|last| last.hash == hash) {
            return;
        }
        for (uid, microservice) in &mut definitions.microservices {
            microservice.rebuild = rebuilds.contains(uid);
        }
        self.unstored_rebuilds.append(&mut rebuilds);
        self.applied = Some(Applied {
            hash,
            microservices_hash,
            microservices: definitions.microservices.keys().cloned().collect(),
            volume_mounts: definitions.volume_mounts.len(),
            is_stored: false,
        });
        effects.push(SyncEffect::Apply(Box::new(definitions)));
    }
}

fn continue_reading(now: BootInstant, reading: Box<Reading>) -> Phase {
    if reading.queue.is_empty() {
        return Phase::Storing(reading.changes, now + Millis(limits::IOFOG_STORE_WAIT_MS));
    }
    Phase::Reading(reading)
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
