//! The simulated world: a virtual clock, an agent that can die at any moment, and a store, engine
//! and container processes that outlive it. Everything runs on one thread from a single event
//! queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bargee::domain::ids::{BootId, ContainerId, ListId, OperationId, PullId, Uid};
use bargee::domain::protocol::{ContainerEvent, Event, OperationKind};
use bargee::domain::runtime::{EngineErrorKind, Health};
use bargee::domain::spec::WorkloadManifest;
use bargee::domain::time::{BootInstant, Now};
use bargee::testkit::EngineBehavior;

use super::agent::Agent;
use super::engine::Engine;
use super::faults::Faults;
use super::mutation::Mutation;
use super::random::Random;
use super::store::Store;
use crate::invariants::{Checkers, Violation};
use crate::script::{Action, EngineProfile, Script};

/// The wall-clock time at the start of a simulation, in Unix milliseconds.
const INITIAL_WALL_MS: u64 = 1_800_000_000_000;
/// The device's uptime at the start of a simulation, in milliseconds.
const INITIAL_UPTIME_MS: u64 = 1_000_000;
/// The number of most recent simulation trace lines that are kept.
const MAX_TRACE_LINES: usize = 400;

/// An event in the simulation's queue. A leading `u64` is the ID of the agent process that the
/// event belongs to.
#[derive(Debug)]
pub enum SimEvent {
    /// Delivers an event to the reconciler, if the agent process with the given ID is still
    /// running.
    Deliver(u64, Event),
    /// The simulated engine executes a call from the agent.
    Call(Call),
    /// The engine lists its containers, or fails with this error.
    List(u64, ListId, Option<EngineErrorKind>),
    /// An image pull completes, or fails with this error.
    PullFinished(u64, PullId, Arc<str>, Option<EngineErrorKind>),
    /// The agent removes the first unused image among those with these IDs.
    ImageGcStep(u64, Vec<String>),
    /// The store writes the agent's pending commits.
    Write(u64),
    /// A container's process exits with the given code. Ignored if the container has exited or
    /// restarted since its start with the given number.
    ProcessExit(ContainerId, u32, i32, ExitCause),
    /// A container's health check produces the given result. Ignored if the container has exited or
    /// restarted since its start with the given number.
    HealthResult(ContainerId, u32, Health),
    /// The agent runs its own health probe for this workload.
    Probe(u64, Uid),
    /// The agent checks whether the containers' processes still exist.
    PidCheck,
    /// The agent tries to open the engine's event stream.
    ConnectStream(u64),
    /// A container event arrives on the agent's event stream.
    StreamEvent(u64, ContainerEvent),
    /// The agent scans the manifests directory.
    ScanDirectory(u64),
    StartAgent,
    StartEngine,
    /// The engine exits for the restart command that the agent requested at this time.
    RestartEngine(u64, BootInstant),
}

/// An engine call that has been sent but not executed yet.
#[derive(Debug)]
pub struct Call {
    pub op: OperationKind,
    /// The agent process and operation that wait for the engine call's result, or `None` if the
    /// agent has died or stopped waiting.
    pub waiter: Option<(u64, OperationId)>,
    /// An error that the agent receives instead of the engine call's real result.
    pub error_override: Option<EngineErrorKind>,
}

/// Why a container's process exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitCause {
    /// The container's process exited or crashed without being stopped by the agent.
    Spontaneous,
    /// The agent stopped the container's process with a signal.
    Signal,
    /// The container's process was stopped externally, or by a signal that arrived after the agent
    /// had given up on the engine call that sent it.
    External,
    /// The container's process died together with the engine.
    Engine,
    /// The container's process died in a power cut.
    Reboot,
}

/// The complete state of a simulation: clock, event queue, engine, store, agent, faults and
/// invariant checkers.
pub struct World {
    /// The simulated time, in milliseconds since the simulation started.
    pub now: u64,
    pub clock: DeviceClock,
    pub random: Random,
    pub max_latency_ms: u64,
    scheduled: EventQueue,

    pub engine: Engine,
    pub store: Store,
    pub agent: Option<Agent>,
    pub agents_started: u64,
    pub faults: Faults,
    /// The cluster's identifier with which agents start, if the device is in a cluster.
    pub cluster_identifier: Option<String>,
    /// The current contents of the manifests directory.
    pub directory: bargee::domain::protocol::scan::ScanResult,
    /// The manifest that was last applied through the API for each workload key.
    pub last_applied: BTreeMap<u8, Arc<WorkloadManifest>>,
    /// A counter for generating unique workload UIDs and container names.
    pub id_counter: u64,
    /// True if the simulation script makes the engine reject at least one call as invalid.
    pub injects_rejection: bool,
    /// True if deploys have the flag `--atomic`.
    pub is_atomic: bool,

    pub checkers: Checkers,
    pub mutation: Option<Mutation>,
    /// The number of reconciler steps executed so far.
    pub steps: u64,
    pub violation: Option<Violation>,
    trace: Option<VecDeque<String>>,
    /// Engine operations and store writes, one per line, if a digest of the reconciler's behavior
    /// is being computed.
    pub operation_log: Option<String>,
}

/// How the simulated device's uptime clock and wall clock relate to the simulated time.
pub struct DeviceClock {
    pub booted_at: i64,
    pub boots: u32,
    pub wall_offset: i64,
}

/// Future events, ordered by time and then by the order in which they were scheduled.
#[derive(Default)]
struct EventQueue {
    events: BTreeMap<(u64, u64), SimEvent>,
    last_id: u64,
}

impl World {
    /// Creates the simulated world for a script and starts its first agent.
    pub fn new(script: &Script, mutation: Option<Mutation>, traced: bool) -> Self {
        let mut world = Self {
            now: 0,
            clock: DeviceClock {
                booted_at: -i64::try_from(INITIAL_UPTIME_MS).expect("the uptime fits in i64"),
                boots: 1,
                wall_offset: 0,
            },
            random: Random::new(script.seed ^ 0x5eed),
            max_latency_ms: script.max_latency_ms.max(1),
            scheduled: EventQueue::default(),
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
            cluster_identifier: None,
            directory: crate::workloads::directory(&[]),
            last_applied: BTreeMap::new(),
            id_counter: 0,
            injects_rejection: false,
            is_atomic: false,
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

    /// Returns the simulated boot-clock and wall-clock time.
    pub fn clocks(&self) -> Now {
        let now = i64::try_from(self.now).expect("the simulated time fits in i64");
        let tick =
            u64::try_from(now - self.clock.booted_at).expect("the current time is after the boot");
        Now { instant: BootInstant(tick), wall_ms: self.wall_ms() }
    }

    pub fn wall_ms(&self) -> u64 {
        let wall =
            i64::try_from(INITIAL_WALL_MS + self.now).expect("the simulated time fits in i64");
        u64::try_from((wall + self.clock.wall_offset).max(1)).expect("the wall time is positive")
    }

    pub fn boot_id(&self) -> BootId {
        BootId::new(format!("boot-{}", self.clock.boots))
    }

    /// Returns a random latency in milliseconds: usually 1 or 2, and sometimes up to the simulation
    /// script's maximum.
    pub fn random_latency(&mut self) -> u64 {
        let max_ms = if self.random.one_in(4) { self.max_latency_ms } else { 2 };
        1 + self.random.below(max_ms)
    }

    pub fn schedule_after(&mut self, ms: u64, event: SimEvent) {
        self.schedule_at(self.now + ms, event);
    }

    pub fn schedule_at(&mut self, at: u64, event: SimEvent) {
        self.scheduled.last_id += 1;
        self.scheduled.events.insert((at.max(self.now), self.scheduled.last_id), event);
    }

    /// Removes the events that satisfy `predicate` from the simulation's queue, and returns them.
    pub fn cancel_events(&mut self, predicate: impl Fn(&SimEvent) -> bool) -> Vec<SimEvent> {
        let matching = self.scheduled.events.iter().filter(|(_, event)| predicate(event));
        let keys: Vec<(u64, u64)> = matching.map(|(at, _)| *at).collect();
        keys.iter().filter_map(|at| self.scheduled.events.remove(at)).collect()
    }

    /// Returns all events in the simulation's queue.
    pub fn queued_events(&mut self) -> impl Iterator<Item = &mut SimEvent> {
        self.scheduled.events.values_mut()
    }

    /// Advances the simulated time by `ms`, processing all queued events and reconciler deadlines
    /// on the way.
    pub fn advance(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.violation.is_none() {
            let next_queued = self.scheduled.events.first_key_value().map(|((at, _), _)| *at);
            let deadline = self.next_deadline();
            let next = next_queued.into_iter().chain(deadline).min().filter(|at| *at <= end);
            let Some(next) = next else { break };
            self.now = self.now.max(next);
            if next_queued == Some(next) {
                let Some((_, queued)) = self.scheduled.events.pop_first() else { break };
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
        let at = i64::try_from(tick.0).unwrap_or(i64::MAX).saturating_add(self.clock.booted_at);
        Some(u64::try_from(at).unwrap_or(0))
    }

    fn process_event(&mut self, queued: SimEvent) {
        match queued {
            SimEvent::Deliver(agent_id, event) => {
                if self.is_current_agent(agent_id) {
                    let is_restart = matches!(event, Event::EngineRecoveryDone(..));
                    if is_restart && !self.engine.model.behavior.live_restore {
                        self.checkers.order.on_engine_restarted();
                    }
                    self.step_reconciler(event);
                }
            }
            SimEvent::Call(call) => self.execute_call(call),
            SimEvent::List(agent_id, id, fault) => self.execute_list(agent_id, id, fault),
            SimEvent::PullFinished(agent_id, id, image, fault) => {
                self.finish_pull(agent_id, id, &image, fault)
            }
            SimEvent::ImageGcStep(agent_id, ids) => self.remove_unused_image(agent_id, &ids),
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
            SimEvent::RestartEngine(agent_id, at) => self.restart_engine(agent_id, at),
        }
    }

    pub fn is_current_agent(&self, agent_id: u64) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.id == agent_id)
    }

    /// Schedules the delivery of `event` to this agent process in `ms` milliseconds.
    pub fn deliver_after(&mut self, agent_id: u64, ms: u64, event: Event) {
        self.schedule_after(ms, SimEvent::Deliver(agent_id, event));
    }

    /// Records an invariant violation, unless one has already been recorded.
    pub fn report_violation(&mut self, checker: &'static str, text: impl Into<String>) {
        if self.violation.is_none() {
            let violation = Violation { checker, text: text.into() };
            self.trace_line(|| format!("VIOLATION {violation}"));
            self.violation = Some(violation);
        }
    }

    /// Appends a line to the simulation trace, if tracing is enabled.
    pub fn trace_line(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            if trace.len() >= MAX_TRACE_LINES {
                trace.pop_front();
            }
            trace.push_back(format!("{:>9}.{:03}  {}", now / 1_000, now % 1_000, line()));
        }
    }

    /// Appends a line with the simulated time to the log of engine operations and store writes, if
    /// that log is enabled.
    pub fn log_operation(&mut self, line: impl FnOnce() -> String) {
        if let Some(log) = &mut self.operation_log {
            log.push_str(&format!("{} {}\n", self.now, line()));
        }
    }

    /// Returns true if the simulation records a trace.
    pub fn is_traced(&self) -> bool {
        self.trace.is_some()
    }

    /// Returns the most recent lines of the simulation trace.
    pub fn trace(&self) -> Vec<String> {
        self.trace.iter().flatten().cloned().collect()
    }

    /// Advances the simulated time by `delay_ms`, and then executes one action of the script.
    pub fn play_action(&mut self, delay_ms: u64, action: &Action) {
        self.advance(delay_ms);
        if self.violation.is_none() {
            self.trace_line(|| format!("--- {action:?}"));
            self.execute_action(action);
        }
    }
}
