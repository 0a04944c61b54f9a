//! A world with a made-up clock: an agent that may die at any moment, and a store, an engine and
//! processes that outlive it. One thread, and everything that is under way is in one agenda.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bargee::domain::declared::WorkloadManifest;
use bargee::domain::effect::{ListId, OperationId, OperationKind, PullId};
use bargee::domain::event::{ContainerEvent, Event};
use bargee::domain::fault::EngineErrorKind;
use bargee::domain::health_check::Health;
use bargee::domain::names::{BootId, ContainerId, Uid};
use bargee::domain::time::{BootInstant, Now};
use bargee::testkit::EngineBehavior;

use super::acts::{Action, EngineProfile, Script};
use super::agent::Agent;
use super::checkers::{Checkers, Violation};
use super::engine::Engine;
use super::faults::Faults;
use super::mutation::Mutation;
use super::random::Random;
use super::store::Store;

/// The wall clock when the world begins.
const INITIAL_WALL_MS: u64 = 1_800_000_000_000;
/// The boot clock when the world begins.
const INITIAL_UPTIME_MS: u64 = 1_000_000;
/// Lines of the trace that are kept.
const MAX_TRACE_LINES: usize = 400;

/// Something that is under way.
#[derive(Debug)]
pub enum SimEvent {
    /// An agent hears of this, if it is still that one.
    Deliver(u64, Event),
    /// The engine carries out a call.
    Call(Call),
    /// The engine reads its list.
    List(u64, ListId, Option<EngineErrorKind>),
    /// A pull has brought all of it, or has failed.
    PullFinished(u64, PullId, Arc<str>, Option<EngineErrorKind>),
    /// The store takes what it was given.
    Write(u64),
    /// The process of this run ends.
    ProcessExit(ContainerId, u32, i32, ExitCause),
    /// The check of this run comes to this.
    HealthResult(ContainerId, u32, Health),
    /// An agent probes the run that it was told to probe of this workload.
    Probe(u64, Uid),
    /// Whoever looks after the processes looks for those that are gone.
    PidCheck,
    /// The watcher of an agent tries to open the event stream.
    ConnectStream(u64),
    /// An event shows on the stream of an agent.
    StreamEvent(u64, ContainerEvent),
    /// The reader of the manifests directory tells what is there.
    ScanDirectory(u64),
    StartAgent,
    StartEngine,
}

/// A call on its way to the engine.
#[derive(Debug)]
pub struct Call {
    pub op: OperationKind,
    /// Who waits for the answer; `None`: nobody (any more).
    pub waiter: Option<(u64, OperationId)>,
    /// What the answer is instead of what came of it.
    pub error_override: Option<EngineErrorKind>,
}

/// Why a process ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitCause {
    /// By itself.
    Spontaneous,
    /// A signal of the agent.
    Signal,
    /// Somebody's hand, or a signal that came after everybody had given it up.
    External,
    /// With its engine.
    Engine,
    /// With the device.
    Reboot,
}

/// Everything.
pub struct World {
    /// Milliseconds since the world began.
    pub now: u64,
    pub booted_at: i64,
    pub boots: u32,
    pub wall_offset: i64,
    pub random: Random,
    pub max_latency_ms: u64,
    queue: BTreeMap<(u64, u64), SimEvent>,
    last_event_id: u64,

    pub engine: Engine,
    pub store: Store,
    pub agent: Option<Agent>,
    pub agents_started: u64,
    pub faults: Faults,
    /// What the files hold.
    pub directory: bargee::domain::directory::ScanResult,
    /// What was last asked for under each key.
    pub last_applied: BTreeMap<u8, Arc<WorkloadManifest>>,
    pub id_counter: u64,
    /// Somewhere in the script a call is refused as wrong.
    pub injects_rejection: bool,

    pub checkers: Checkers,
    pub mutation: Option<Mutation>,
    /// Steps of the machine.
    pub steps: u64,
    pub violation: Option<Violation>,
    trace: Option<VecDeque<String>>,
    /// Engine operations and store writes, one per line, if a digest is being computed.
    pub operation_log: Option<String>,
}

impl World {
    /// A world in which an agent is about to start.
    pub fn new(script: &Script, mutation: Option<Mutation>, traced: bool) -> Self {
        let mut world = Self {
            now: 0,
            booted_at: -i64::try_from(INITIAL_UPTIME_MS).expect("the uptime fits in i64"),
            boots: 1,
            wall_offset: 0,
            random: Random::new(script.seed ^ 0x5eed),
            max_latency_ms: script.max_latency_ms.max(1),
            queue: BTreeMap::new(),
            last_event_id: 0,
            engine: Engine::new(match script.engine {
                EngineProfile::Docker => EngineBehavior::DOCKER,
                EngineProfile::LiveRestore => EngineBehavior::DOCKER_LIVE_RESTORE,
                EngineProfile::Podman => EngineBehavior::PODMAN,
                EngineProfile::Cri => EngineBehavior::CRI,
            }),
            store: Store::new(),
            agent: None,
            agents_started: 0,
            faults: Faults::default(),
            directory: super::wishes::directory(&[]),
            last_applied: BTreeMap::new(),
            id_counter: 0,
            injects_rejection: false,
            checkers: Checkers::default(),
            mutation,
            steps: 0,
            violation: None,
            trace: traced.then(VecDeque::new),
            operation_log: None,
        };
        world.start_agent();
        world
    }

    // --- time ----------------------------------------------------------------------------------

    /// Both clocks.
    pub fn clocks(&self) -> Now {
        let now = i64::try_from(self.now).expect("the simulated time fits in i64");
        let tick = u64::try_from(now - self.booted_at).expect("the current time is after the boot");
        Now { instant: BootInstant(tick), wall_ms: self.wall_ms() }
    }

    pub fn wall_ms(&self) -> u64 {
        let wall =
            i64::try_from(INITIAL_WALL_MS + self.now).expect("the simulated time fits in i64");
        u64::try_from((wall + self.wall_offset).max(1)).expect("the wall time is positive")
    }

    pub fn boot_id(&self) -> BootId {
        BootId::new(format!("boot-{}", self.boots))
    }

    /// How long something takes: mostly a moment, and at most the pace of this world.
    pub fn random_latency(&mut self) -> u64 {
        let max_ms = if self.random.one_in(4) { self.max_latency_ms } else { 2 };
        1 + self.random.below(max_ms)
    }

    pub fn schedule_after(&mut self, ms: u64, event: SimEvent) {
        self.schedule_at(self.now + ms, event);
    }

    pub fn schedule_at(&mut self, at: u64, event: SimEvent) {
        self.last_event_id += 1;
        self.queue.insert((at.max(self.now), self.last_event_id), event);
    }

    /// Takes back what is under way and fits.
    pub fn cancel_events(&mut self, predicate: impl Fn(&SimEvent) -> bool) -> Vec<SimEvent> {
        let matching = self.queue.iter().filter(|(_, event)| predicate(event));
        let keys: Vec<(u64, u64)> = matching.map(|(at, _)| *at).collect();
        keys.iter().filter_map(|at| self.queue.remove(at)).collect()
    }

    /// What is under way.
    pub fn queued_events(&mut self) -> impl Iterator<Item = &mut SimEvent> {
        self.queue.values_mut()
    }

    /// Lets time pass with everything that happens meanwhile.
    pub fn advance(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.violation.is_none() {
            let next_queued = self.queue.first_key_value().map(|((at, _), _)| *at);
            let deadline = self.next_deadline();
            let next = next_queued.into_iter().chain(deadline).min().filter(|at| *at <= end);
            let Some(next) = next else { break };
            self.now = self.now.max(next);
            if next_queued == Some(next) {
                let Some((_, queued)) = self.queue.pop_first() else { break };
                self.process_event(queued);
            } else {
                self.step_reconciler(Event::Deadline);
            }
        }
        self.now = self.now.max(end);
    }

    fn next_deadline(&self) -> Option<u64> {
        let agent = self.agent.as_ref().filter(|agent| !agent.stopping)?;
        let tick = agent.reconciler.next_deadline()?;
        let at = i64::try_from(tick.0).unwrap_or(i64::MAX).saturating_add(self.booted_at);
        Some(u64::try_from(at).unwrap_or(0))
    }

    fn process_event(&mut self, queued: SimEvent) {
        match queued {
            SimEvent::Deliver(agent_id, event) => {
                if self.is_current_agent(agent_id) {
                    self.step_reconciler(event);
                }
            }
            SimEvent::Call(call) => self.execute_call(call),
            SimEvent::List(agent_id, id, fault) => self.execute_list(agent_id, id, fault),
            SimEvent::PullFinished(agent_id, id, image, fault) => {
                self.finish_pull(agent_id, id, image, fault)
            }
            SimEvent::Write(agent_id) => self.complete_commits(agent_id),
            SimEvent::ProcessExit(id, run, code, cause) => self.end_run(&id, run, code, cause),
            SimEvent::HealthResult(id, run, health) => self.set_run_health(&id, run, health),
            SimEvent::Probe(agent_id, uid) => self.run_probe(agent_id, &uid),
            SimEvent::PidCheck => self.check_pids(),
            SimEvent::ConnectStream(agent_id) => self.connect_stream(agent_id),
            SimEvent::StreamEvent(agent_id, event) => {
                self.deliver_after(agent_id, 0, Event::Container(event))
            }
            SimEvent::ScanDirectory(agent_id) => self.scan_directory(agent_id),
            SimEvent::StartAgent => self.start_agent(),
            SimEvent::StartEngine => self.start_engine(),
        }
    }

    pub fn is_current_agent(&self, agent_id: u64) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.id == agent_id)
    }

    /// The agent of this life hears of `event` so many milliseconds from now.
    pub fn deliver_after(&mut self, agent_id: u64, ms: u64, event: Event) {
        self.schedule_after(ms, SimEvent::Deliver(agent_id, event));
    }

    // --- what goes wrong with the world itself -------------------------------------------------

    /// Notes the first thing that is wrong.
    pub fn report_violation(&mut self, checker: &'static str, text: impl Into<String>) {
        if self.violation.is_none() {
            let violation = Violation { checker, text: text.into() };
            self.trace_line(|| format!("VIOLATION {violation}"));
            self.violation = Some(violation);
        }
    }

    /// Writes a line of the trace, if there is one.
    pub fn trace_line(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            if trace.len() >= MAX_TRACE_LINES {
                trace.pop_front();
            }
            trace.push_back(format!("{:>9}.{:03}  {}", now / 1_000, now % 1_000, line()));
        }
    }

    /// Appends a line with the simulated time to the operation log, if that is enabled.
    pub fn log_operation(&mut self, line: impl FnOnce() -> String) {
        if let Some(log) = &mut self.operation_log {
            log.push_str(&format!("{} {}\n", self.now, line()));
        }
    }

    /// Somebody will read the trace.
    pub fn is_traced(&self) -> bool {
        self.trace.is_some()
    }

    /// The trace.
    pub fn trace(&self) -> Vec<String> {
        self.trace.iter().flatten().cloned().collect()
    }

    /// Carries out one act of the script.
    pub fn play_action(&mut self, delay_ms: u64, action: &Action) {
        self.advance(delay_ms);
        if self.violation.is_none() {
            self.trace_line(|| format!("--- {action:?}"));
            self.execute_action(action);
        }
    }
}
