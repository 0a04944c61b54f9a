//! The monitor thread, which owns the reconciler. It feeds incoming messages to the reconciler and
//! hands the resulting effects to the other threads, without ever blocking on them.

pub(crate) mod heartbeat;
pub(crate) mod message;
pub(crate) mod summary;

use std::any::type_name;
use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use crossbeam_channel::{Receiver, Sender};

use super::engine::recovery::RecoveryCommand;
use super::images::{gc, poll};
use super::snapshots;
use super::workers::catalog::CatalogWorkers;
use super::workers::hooks::HookThreads;
use super::workers::operation::Job;
use super::workers::prober::ProberHandle;
use super::workers::puller::PullJob;
use super::workers::queue::JobQueue;
use super::{AgentContext, now};
use crate::config::Config;
use crate::domain::ids::{CommitId, OperationId, PullId, RequestId};
use crate::domain::protocol::{
    Commit, DrainOutcome, Effect, Event, Level, Operation, OperationKind, Response, SnapshotRequest,
};
use crate::domain::reconciler::Reconciler;
use crate::domain::spec::Image;
use crate::domain::time::Millis;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::{clock, ffi, thread};
use crate::telemetry::log::writer;
use message::Message;
use summary::ReconcileLog;

/// The channels through which the monitor thread hands effects to other threads.
#[derive(Debug)]
pub struct EffectSenders {
    /// Sends batches of commits to the store writer thread.
    pub batches: Sender<Vec<Commit>>,
    /// Sends engine calls to the worker threads.
    pub jobs: Sender<Job>,
    /// Sends container starts to dedicated workers, so that hanging starts do not block other
    /// engine calls.
    pub starts: Sender<Job>,
    /// Sends image pulls to the puller threads.
    pub pulls: Sender<PullJob>,
    /// Tells the prober thread which containers to health check.
    pub probes: ProberHandle,
    /// Tells the main thread that the drain (stopping all workloads) has ended. Dropping this
    /// sender tells it that the monitor thread has exited.
    pub drained: Sender<DrainOutcome>,
}

struct Monitor {
    reconciler: Reconciler,
    context: AgentContext,
    messages: Receiver<Message>,
    senders: EffectSenders,
    work: PendingWork,
    catalog: CatalogWorkers,
    response_senders: HashMap<RequestId, Sender<(Response, u64)>>,
    last_request_id: u64,
    reconcile_log: ReconcileLog,
    recovery_command: Option<RecoveryCommand>,
    /// True once the wall clock was found to be set. It then stays right enough without NTP.
    is_clock_set: bool,
    /// The deadline for finishing the shutdown, in milliseconds on the boot clock. `None` until
    /// shutdown begins.
    shutdown_deadline_ms: Option<u64>,
}

/// The store commits, engine calls and image pulls that are queued for other threads or are running
/// on them.
#[derive(Default)]
struct PendingWork {
    /// Commits waiting for the store writer to become free. The writer combines them into one
    /// transaction.
    batch: Vec<Commit>,
    commits_in_flight: usize,
    /// Engine operations that may run only after the store commit that they depend on is durable.
    awaiting_commit: HashMap<CommitId, Vec<Operation>>,
    jobs: JobQueue,
    starts: VecDeque<Operation>,
    starts_in_flight: HashSet<OperationId>,
    /// The steps for snapshots, which each get a thread. The shutdown does not wait for them.
    snapshots: Vec<(OperationId, Box<SnapshotRequest>)>,
    snapshots_in_flight: HashSet<OperationId>,
    hooks: HookThreads,
    /// The running image pulls. They need no queue, because the reconciler limits their number.
    pulls_in_flight: HashMap<PullId, Arc<Cancel>>,
}

/// Starts the monitor thread, which executes `initial_effects` and then runs the reconciler.
pub fn start(
    context: &AgentContext,
    config: &Config,
    reconciler: Reconciler,
    initial_effects: Vec<Effect>,
    messages: Receiver<Message>,
    senders: EffectSenders,
) -> io::Result<JoinHandle<()>> {
    let mut monitor = Monitor {
        reconciler,
        context: context.clone(),
        messages,
        senders,
        work: PendingWork { jobs: JobQueue::new(config.workers.value), ..PendingWork::default() },
        catalog: CatalogWorkers::default(),
        response_senders: HashMap::new(),
        last_request_id: 0,
        reconcile_log: ReconcileLog::new(config.reconcile_every.value),
        recovery_command: RecoveryCommand::from_config(config),
        is_clock_set: false,
        shutdown_deadline_ms: None,
    };
    thread::spawn("monitor", move || {
        monitor.apply(initial_effects);
        monitor.run();
    })
}

impl Monitor {
    fn run(&mut self) {
        while !self.try_finish_shutdown() {
            self.work.dispatch(&self.senders);
            self.work.start_snapshots(&self.context);
            if let Some(message) = self.next_message() {
                self.handle_message(message);
                // Also handle the messages already queued in the monitor thread's inbox, so that
                // their store writes share one transaction.
                for _ in 0..limits::MAX_MESSAGES_PER_BATCH {
                    let Ok(message) = self.messages.try_recv() else { break };
                    self.handle_message(message);
                }
            } else if self.shutdown_deadline_ms.is_none() {
                self.step(Event::Deadline);
            }
        }
    }

    /// Waits for the next message in the monitor thread's inbox. Returns `None` when the
    /// reconciler's next deadline or the shutdown deadline is reached.
    fn next_message(&mut self) -> Option<Message> {
        if let Some(failure) = self.catalog.take_spawn_failure() {
            return Some(Message::Event(Box::new(failure)));
        }
        let reconciler_deadline = self.reconciler.next_deadline().map(|tick| tick.0);
        let deadline = self.shutdown_deadline_ms.or(reconciler_deadline);
        let timeout = deadline.map(|deadline| Millis(deadline.saturating_sub(clock::boot_ms())));
        self.context.status_cache.heartbeat.idle(timeout, || match timeout {
            Some(timeout) => self.messages.recv_timeout(timeout.into()).ok(),
            None => self.messages.recv().ok(),
        })
    }

    fn handle_message(&mut self, message: Message) {
        match message {
            Message::Event(event) => {
                self.work.track_completion(&event);
                self.catalog.track_completion(&event);
                // A container list precedes every update and then arrives once a minute.
                if matches!(*event, Event::ListDone(..))
                    && !self.is_clock_set
                    && clock::is_wall_clock_set()
                {
                    self.is_clock_set = true;
                    self.step(Event::ClockSet);
                }
                self.step(*event);
            }
            Message::Request(request, response_sender) => {
                self.last_request_id += 1;
                let request_id = RequestId(self.last_request_id);
                self.response_senders.insert(request_id, response_sender);
                self.step(Event::Request(request_id, *request));
            }
            Message::Stop => {
                self.shutdown_deadline_ms =
                    Some(clock::boot_ms() + limits::SHUTDOWN_OPERATIONS_TIMEOUT_MS);
                self.step(Event::Stopping);
                self.work.drop_queues();
                self.work.pulls_in_flight.values().for_each(|cancel| cancel.cancel());
                self.work.hooks.cancel_all();
            }
        }
    }

    fn step(&mut self, event: Event) {
        let started_at = clock::boot_us();
        let trigger = summary::trigger(&event);
        let now = now();
        let listed_at = matches!(event, Event::ListDone(_, Ok(_))).then_some(now.instant);
        let effects = self.reconciler.step(now, event);
        let step_micros = clock::boot_us().saturating_sub(started_at);
        self.context.status_cache.update_counters(|counters| {
            counters.steps.add(step_micros);
            counters.last_list = listed_at.or(counters.last_list);
        });
        let pass_stats = self.reconciler.take_pass_stats();
        if let Some(line) = self.reconcile_log.record(trigger, pass_stats, &effects, step_micros) {
            log::info!(target: writer::STATS_TARGET, "{line}");
        }
        self.apply(effects);
        // The engine's container list arrives about once a minute, so this needs no timer.
        if listed_at.is_some() {
            ffi::release_free_memory();
        }
        let elapsed_ms = clock::boot_us().saturating_sub(started_at) / 1_000;
        if elapsed_ms >= self.context.timing.slow_event.0 {
            log::warn!("the agent's main loop is slow: handling one event took {elapsed_ms} ms");
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn apply(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            let Some(effect) = self.context.status_cache.apply_effect(effect) else { continue };
            let engine = &self.context.engine;
            match effect {
                Effect::Persist(commit) => self.work.batch.push(commit),
                Effect::Run(operation) => self.work.add(operation),
                Effect::Release(operation) => self.work.release(operation),
                // Canceling a pull for the shutdown frees its slot, but the next must not start.
                Effect::Pull(..) if self.shutdown_deadline_ms.is_some() => {}
                Effect::Pull(pull, image) => self.work.start_pull(&self.senders, pull, image),
                Effect::CancelPull(pull) => self.work.cancel_pull(pull),
                Effect::PollTag(request) => poll::start(&self.context, *request),
                Effect::Catalog(effect) => self.catalog.execute(&self.context, effect),
                Effect::RemoveUnusedImage(candidates) => gc::start_step(&self.context, candidates),
                Effect::List(id) => self.work.jobs.add_list(id),
                Effect::Probe(uid, target) => self.senders.probes.set_target(uid, target),
                Effect::RunHooks(_) if self.shutdown_deadline_ms.is_some() => {}
                Effect::RunHooks(run) => self.work.hooks.start(&self.context, *run),
                Effect::CancelHooks(id) => self.work.hooks.cancel(id),
                Effect::Identify => engine.identity_requested.store(true, Ordering::Release),
                Effect::ReopenStream => {
                    engine.reopen_requested.store(true, Ordering::Release);
                    engine.close_events();
                }
                Effect::RecoverEngine(at) => {
                    self.recovery_command.iter().for_each(|it| it.start(&self.context, at))
                }
                Effect::UseRegistries(all) => self.context.credentials.set_registries(all),
                Effect::Respond(request_id, response) => self.respond(request_id, response),
                // The channel for the outcome of a drain (stopping all workloads) cannot be full: a
                // drain finishes only once, and the channel holds one value.
                Effect::Drained(outcome) => drop(self.senders.drained.try_send(outcome)),
                Effect::Log(Level::Warn, text) => log::warn!("{text}"),
                Effect::Log(Level::Info, text) => log::info!("{text}"),
                // The status cache has taken these.
                Effect::Publish(..)
                | Effect::PublishStatus(_)
                | Effect::PublishTask(_)
                | Effect::PublishEntry(..)
                | Effect::DropTask(_)
                | Effect::Transition(_) => {}
            }
        }
    }

    fn respond(&mut self, request_id: RequestId, response: Response) {
        let Some(response_sender) = self.response_senders.remove(&request_id) else { return };
        let revision = self.context.status_cache.revision();
        // Ignore a failure to send the response, because the API request may have timed out. The
        // channel always has space for the single response.
        let _ = response_sender.try_send((response, revision));
    }

    /// Returns true when a requested shutdown is complete: in-flight operations and commits have
    /// finished or timed out. Before returning true, sends the reconciler's unsaved state to the
    /// store writer.
    fn try_finish_shutdown(&mut self) -> bool {
        let Some(deadline_ms) = self.shutdown_deadline_ms else { return false };
        self.work.drop_queues();
        let timed_out = clock::boot_ms() >= deadline_ms;
        let operations_in_flight = self.work.jobs.in_flight()
            + self.work.starts_in_flight.len()
            + self.work.hooks.in_flight();
        if !timed_out && (operations_in_flight > 0 || self.work.commits_in_flight > 0) {
            return false;
        }
        let final_effects = self.reconciler.flush_all();
        self.apply(final_effects);
        // Send the last batch of commits to the store writer thread. The main thread waits for the
        // batch to be written when it joins the store writer at shutdown.
        self.work.dispatch(&self.senders);
        if !self.work.batch.is_empty() {
            log::warn!("timed out writing the latest workload state to the store during shutdown");
        }
        true
    }
}

impl PendingWork {
    /// Queues an engine operation, or holds it back until the store commit that it depends on is
    /// durable.
    fn add(&mut self, operation: Operation) {
        match operation.after {
            Some(commit) => self.awaiting_commit.entry(commit).or_default().push(operation),
            None => self.queue(operation),
        }
    }

    fn queue(&mut self, operation: Operation) {
        match operation.kind {
            OperationKind::Start(..) => self.starts.push_back(operation),
            OperationKind::Snapshot(request) => self.snapshots.push((operation.id, request)),
            _ => self.jobs.add(operation),
        }
    }

    fn start_snapshots(&mut self, context: &AgentContext) {
        for (id, request) in self.snapshots.drain(..) {
            self.snapshots_in_flight.insert(id);
            snapshots::worker::start(context, id, request);
        }
    }

    fn start_pull(&mut self, senders: &EffectSenders, pull: PullId, image: Image) {
        let cancel = Arc::<Cancel>::default();
        if hand_over(&senders.pulls, PullJob { pull, image, cancel: cancel.clone() }) {
            self.pulls_in_flight.insert(pull, cancel);
        }
    }

    fn cancel_pull(&self, pull: PullId) {
        if let Some(cancel) = self.pulls_in_flight.get(&pull) {
            cancel.cancel();
        }
    }

    fn release(&mut self, id: OperationId) {
        let waiting = self.awaiting_commit.values_mut();
        let released = waiting
            .flat_map(|operations| operations.extract_if(.., |operation| operation.id == id));
        let released: Vec<Operation> = released.collect();
        released.into_iter().for_each(|operation| self.queue(operation));
    }

    /// Updates the counts of in-flight engine calls, pulls and store commits when `event` reports a
    /// completion. After a successful commit, queues the engine operations that were waiting for
    /// it.
    fn track_completion(&mut self, event: &Event) {
        match event {
            Event::OperationDone(operation, _) if self.starts_in_flight.remove(operation) => {}
            Event::OperationDone(operation, _) if self.snapshots_in_flight.remove(operation) => {}
            Event::OperationDone(operation, _) => self.jobs.finish_operation(*operation),
            Event::ListDone(..) => self.jobs.finish_list(),
            Event::HooksDone(_, id, _) => self.hooks.finish(*id),
            Event::PullDone(pull, _) => drop(self.pulls_in_flight.remove(pull)),
            Event::Committed(commit, result) => {
                self.commits_in_flight -= 1;
                let operations = self.awaiting_commit.remove(commit).unwrap_or_default();
                if result.is_ok() {
                    operations.into_iter().for_each(|operation| self.queue(operation));
                }
            }
            _ => {}
        }
    }

    /// Hands queued work to the threads that have capacity for it. The in-flight counts keep each
    /// channel from filling up, so this never blocks.
    fn dispatch(&mut self, senders: &EffectSenders) {
        let commits = self.batch.len();
        if self.commits_in_flight == 0
            && commits > 0
            && hand_over(&senders.batches, take(&mut self.batch))
        {
            self.commits_in_flight = commits;
        }
        while self.jobs.next().is_some_and(|job| hand_over(&senders.jobs, job)) {}
        while self.starts_in_flight.len() < limits::MAX_CONCURRENT_STARTS {
            let Some(operation) = self.starts.pop_front() else { break };
            let id = operation.id;
            if hand_over(&senders.starts, Job::Operation(operation)) {
                self.starts_in_flight.insert(id);
            }
        }
    }

    fn drop_queues(&mut self) {
        self.jobs.clear();
        self.starts.clear();
        self.snapshots.clear();
        self.awaiting_commit.clear();
    }
}

/// Sends `work` to another thread without blocking. Returns false if that fails, which is a bug.
fn hand_over<T>(channel: &Sender<T>, work: T) -> bool {
    let result = channel.try_send(work);
    result
        .inspect_err(|error| {
            log::error!("bug: failed to send a {} to another thread: {error}", type_name::<T>())
        })
        .is_ok()
}
