//! Runs one crash scenario with a given set of crashes and faults, and collects the invariants that
//! are violated at the end.

use super::super::*;
use super::invariants::find_violations;
use super::scenario::{ExpectedState, Scenario, ScenarioStep, orphan, scenario_manifest};
use crate::domain::ids::{RequestId, Uid};
use crate::domain::protocol::Response;
use world::{ConcurrentEvent, CrashPoint, CrashTiming, InjectedFault, Interleaving};

/// The time that a crash test allows for convergence, long enough for every backoff, for the
/// removal of orphaned containers, and for create calls that complete late.
const CONVERGENCE_MS: u64 = 400_000;
/// Enough time for one update attempt to either fail or become stable.
const UPDATE_ATTEMPT_MS: u64 = 60_000;

/// The parameters of one run of a crash scenario: the crashes, faults and ordering to inject.
#[derive(Clone, Debug)]
pub struct Trial {
    pub scenario: &'static Scenario,
    /// If true, the crash test uses an engine that cannot start an exited container again.
    pub recreate_on_restart: bool,
    pub interleaving: Interleaving,
    /// One crash point per agent process: the first agent crashes at the first, its successor at
    /// the second, and so on.
    pub crash_points: Vec<CrashPoint>,
    pub injected_fault: Option<InjectedFault>,
    /// If set, the crash test sends its scenario's second step when the agent issues its nth store
    /// commit or engine call, counted from 1.
    pub second_step_at: Option<usize>,
    pub reserves_names: bool,
    /// A hook that runs after an agent crashes and before the next one starts.
    pub after_crash: fn(&mut World),
    /// The time in milliseconds that the system is given to converge.
    pub convergence_ms: u64,
}

/// The result of one run of a crash test scenario.
#[derive(Debug)]
pub struct TrialResult {
    /// The store commits or engine calls at which the test crashed the agent. Shorter than the list
    /// of planned crash points if one was never reached.
    pub crashes: Vec<String>,
    /// True if the crash test got far enough to inject its fault, or to send its second request
    /// while the first was still in progress.
    pub triggered: bool,
    /// The invariants that were still violated at the end of the crash test.
    pub violations: Vec<String>,
    /// The engine calls made since the crash test scenario finished its setup.
    pub calls: Vec<String>,
}

/// The state of a crash test after its first agent process has crashed or finished the scenario.
struct FirstAgentRun<F> {
    world: World,
    /// The states in which the crash test's workload may acceptably end up.
    acceptable: Vec<ExpectedState>,
    triggered: bool,
    /// The number of store commits and engine calls that the crash test's first agent process
    /// issued.
    io_count: usize,
    /// The planned crash points that are left for the restarted agents after the test's first agent
    /// process has crashed.
    crash_points: F,
}

/// A scenario step that was sent to the agent, with the request ID and time needed to evaluate it
/// later.
struct SubmittedStep {
    step: &'static ScenarioStep,
    uid: Uid,
    request_id: Option<RequestId>,
    at: u64,
}

impl Trial {
    pub fn new(scenario: &'static Scenario) -> Self {
        Self {
            scenario,
            recreate_on_restart: false,
            interleaving: Interleaving::InOrder,
            crash_points: Vec::new(),
            injected_fault: None,
            second_step_at: None,
            reserves_names: false,
            after_crash: |_| {},
            convergence_ms: CONVERGENCE_MS,
        }
    }

    /// Runs the crash test and panics if any invariant is violated at the end.
    pub fn check(&self) -> TrialResult {
        let result = self.run();
        assert!(
            result.violations.is_empty(),
            "{self:#?}\ncrashed at {:#?}\nviolations {:#?}\ncalls {:?}",
            result.crashes,
            result.violations,
            result.calls
        );
        result
    }

    /// Runs the crash test without checking invariants, and returns the store commits or engine
    /// calls at which the agent crashed.
    pub fn crashes(&self) -> Vec<String> {
        let FirstAgentRun { mut world, mut crash_points, .. } = self.run_first_agent();
        let mut crashes = Vec::new();
        while let Some(crash) = world.crashed_at.take() {
            crashes.push(crash);
            let Some(crash_point) = crash_points.next() else { break };
            (self.after_crash)(&mut world);
            world.faults.crash_point = Some(crash_point);
            world.faults.injected_fault = None;
            world.crash_and_restart();
            world.advance(self.convergence_ms);
        }
        crashes
    }

    /// Returns the number of store commits and engine calls that the crash test's first agent
    /// process issues.
    pub fn io_count(&self) -> usize {
        self.run_first_agent().io_count
    }

    /// Returns true if the crash test gets far enough to inject its fault, or to send its second
    /// request while the first is still in progress.
    pub fn is_triggered(&self) -> bool {
        self.run_first_agent().triggered
    }

    pub fn run(&self) -> TrialResult {
        let FirstAgentRun { mut world, acceptable, triggered, crash_points, .. } =
            self.run_first_agent();
        let crashes = self.restart_until_alive(&mut world, crash_points);
        if crashes.is_empty() {
            world.advance(self.convergence_ms);
        }
        wait_for_update_attempts(&mut world);
        let violations = self.collect_violations(&mut world, &acceptable);
        TrialResult { crashes, triggered, violations, calls: world.engine.calls.clone() }
    }

    /// Runs the crash test scenario's setup and steps until the first agent process crashes or
    /// finishes.
    fn run_first_agent(&self) -> FirstAgentRun<impl Iterator<Item = CrashPoint>> {
        let mut world =
            if self.recreate_on_restart { World::with_recreate_on_restart() } else { World::new() };
        world.engine.rejected_images.push("refused:2".to_owned());
        world.engine.crashing_images.push("crashing:2".to_owned());
        for (image, ms) in [("brief:2", 3_000), ("proving:2", 29_000)] {
            world.engine.exiting_images.insert(image.to_owned(), (ms, 1));
        }
        let mut model = ExpectedState { workload: None };
        for step in self.scenario.setup {
            let submitted = submit_step(&mut world, step);
            model = model.after(step, &submitted.uid, submitted.at);
            world.advance(60_000);
        }
        world.engine.calls.clear();
        world.faults.interleaving = self.interleaving;
        world.faults.reserves_names = self.reserves_names;
        world.faults.injected_fault = self.injected_fault;
        world.io_count = 0;
        let mut crash_points = self.crash_points.iter().copied();
        world.faults.crash_point = crash_points.next();
        let submitted = self.submit_steps(&mut world);
        let triggered = match (self.injected_fault, self.second_step_at) {
            (Some(_), _) => world.faults.injected_fault.is_none(),
            (None, Some(_)) => submitted.len() == self.scenario.steps.len(),
            (None, None) => true,
        };
        let io_count = world.io_count;
        let acceptable = acceptable_states(&world, model, &submitted);
        FirstAgentRun { world, acceptable, triggered, io_count, crash_points }
    }

    /// Submits the crash test scenario's steps to the agent in order, or injects the second while
    /// the first is still in progress.
    fn submit_steps(&self, world: &mut World) -> Vec<SubmittedStep> {
        let mut all = Vec::new();
        if let (Some(at), [first, second]) = (self.second_step_at, self.scenario.steps) {
            let first = prepare(world, first);
            let uid = first.1.uid.clone();
            let (event, second) = prepare_for(world, second, Some(uid));
            world.faults.concurrent_event = Some(ConcurrentEvent { at, event });
            world.feed(first.0);
            all.push(first.1);
            world.advance(60_000);
            if world.faults.concurrent_event.take().is_none() {
                all.push(second);
            }
        } else {
            for step in self.scenario.steps {
                // If the apply was rejected or still waits for the store, no workload exists for an
                // action to target.
                let possible = matches!(step, ScenarioStep::Apply(_) | ScenarioStep::Orphan(_))
                    || !world.workload_statuses.is_empty();
                if world.crashed_at.is_none() && possible {
                    all.push(submit_step(world, step));
                }
            }
        }
        world.advance(self.scenario.duration_ms());
        all
    }

    /// Restarts the agent after each crash until one agent survives, and lets the system converge.
    /// Returns the commits or calls at which the agents crashed.
    fn restart_until_alive(
        &self,
        world: &mut World,
        crash_points: impl Iterator<Item = CrashPoint>,
    ) -> Vec<String> {
        let mut crashes = Vec::new();
        let mut crash_points = crash_points.map(Some).chain([None]);
        while let Some(crash) = world.crashed_at.take() {
            crashes.push(crash);
            (self.after_crash)(world);
            world.faults.crash_point = crash_points.next().flatten();
            world.faults.injected_fault = None;
            world.crash_and_restart();
            world.advance(self.convergence_ms);
        }
        crashes
    }

    /// Returns true if the crash test should end with a restart count of 0: no container exits by
    /// itself, and no engine call is delayed or faulty.
    fn expects_no_restarts(&self) -> bool {
        let has_deferred_call = self
            .crash_points
            .iter()
            .any(|crash_point| matches!(crash_point.timing, CrashTiming::Deferred(_)));
        self.scenario.has_no_unrequested_exits()
            && !has_deferred_call
            && self.injected_fault.is_none()
    }

    fn collect_violations(&self, world: &mut World, acceptable: &[ExpectedState]) -> Vec<String> {
        let mut violations = find_violations(world, acceptable);
        if self.expects_no_restarts() {
            let counted =
                world.workload_statuses.values().filter(|status| status.failures.restart_count > 0);
            violations.extend(
                counted.map(|status| format!("{} restarts", status.failures.restart_count)),
            );
        }
        if self.scenario.has_no_orphans() {
            // A container whose create call completed after the crash must be found through the
            // journal. The periodic removal of orphans is only for containers that the agent has no
            // record of.
            let swept =
                world.logs.iter().filter(|line| line.contains("removing orphaned container"));
            violations.extend(swept.cloned());
        }
        // Once the system has converged, one more agent crash and restart must change no container
        // and no stored record.
        let (durable, containers) =
            (world.store.durable.clone(), world.engine.model.containers.clone());
        let calls = world.engine.calls.len();
        world.crash_and_restart();
        world.advance(ms_until_next_retry(world).min(self.convergence_ms));
        let mutating =
            |call: &&String| !matches!(call.as_str(), "list" | "inspect" | "late inspect");
        let extra_calls: Vec<&String> =
            world.engine.calls[calls..].iter().filter(mutating).collect();
        if !extra_calls.is_empty() {
            violations.push(format!("an extra agent restart made calls {extra_calls:?}"));
        }
        if world.store.durable.rows != durable.rows {
            violations.push(format!(
                "an extra agent restart changed records from {:?} to {:?}",
                durable.rows, world.store.durable.rows
            ));
        }
        if world.engine.model.containers != containers {
            let now = &world.engine.model.containers;
            violations.push(format!(
                "an extra agent restart changed containers from {containers:?} to {now:?}"
            ));
        }
        violations
    }
}

/// Returns the milliseconds until just before a failed update is retried, or `u64::MAX` if no retry
/// is scheduled.
fn ms_until_next_retry(world: &World) -> u64 {
    let attempts = world.workload_statuses.values().filter_map(|status| status.next_attempt);
    attempts.map(|tick| tick.0.saturating_sub(world.now + 1)).min().unwrap_or(u64::MAX)
}

/// Advances the clock until no update is being verified and no retry of a failed update is about to
/// start.
fn wait_for_update_attempts(world: &mut World) {
    while world
        .workload_statuses
        .values()
        .any(|status| matches!(status.reason, StatusReason::Verifying { .. }))
        || ms_until_next_retry(world) < UPDATE_ATTEMPT_MS
    {
        world.advance(UPDATE_ATTEMPT_MS);
    }
}

fn submit_step(world: &mut World, step: &'static ScenarioStep) -> SubmittedStep {
    let (event, submitted) = prepare(world, step);
    world.feed(event);
    submitted
}

fn prepare(world: &mut World, step: &'static ScenarioStep) -> (Event, SubmittedStep) {
    let uid = world.workload_statuses.values().next().map(|status| status.uid.clone());
    prepare_for(world, step, uid)
}

/// Builds the event that the agent receives for a scenario step. `uid` identifies the target
/// workload if it already exists.
fn prepare_for(
    world: &mut World,
    step: &'static ScenarioStep,
    uid: Option<Uid>,
) -> (Event, SubmittedStep) {
    let at = world.now;
    let (request, uid) = match step {
        ScenarioStep::Apply(image) => {
            let request = world.build_apply(&[&scenario_manifest(image)]);
            let Request::Apply(apply) = &request else { panic!("{request:?}") };
            let new_uid = apply.uids[0].clone();
            (request, new_uid)
        }
        ScenarioStep::Action(verb) => {
            let uid = uid.expect("the step needs an existing workload");
            (Request::Action(verb.clone(), uid.clone()), uid)
        }
        ScenarioStep::Orphan(phase) => {
            let (name, container) = orphan(phase.clone());
            let (id, uid) = (container.id.clone(), container.labels().uid.clone());
            world.engine.insert(&name, container);
            let submitted = SubmittedStep { step, uid: uid.clone(), request_id: None, at };
            let action = ContainerAction::Changed;
            return (Event::Container(ContainerEvent { id, uid, action }), submitted);
        }
        ScenarioStep::Exit | ScenarioStep::Vanish => {
            let (id, uid) =
                (world.container_id("web"), uid.expect("the step needs an existing workload"));
            let action = exit_or_remove_container(world, step, &id);
            let submitted = SubmittedStep { step, uid: uid.clone(), request_id: None, at };
            return (Event::Container(ContainerEvent { id, uid, action }), submitted);
        }
    };
    let request_id = world.next_request_id();
    (
        Event::Request(request_id, request),
        SubmittedStep { step, uid, request_id: Some(request_id), at },
    )
}

fn exit_or_remove_container(
    world: &mut World,
    step: &ScenarioStep,
    id: &ContainerId,
) -> ContainerAction {
    if *step == ScenarioStep::Vanish {
        world.engine.take(id.as_str());
        return ContainerAction::Removed;
    }
    let container = world.engine.find_mut(id.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 1);
    ContainerAction::Died
}

/// Returns the acceptable end states of the workload. Acknowledged steps must have taken effect,
/// while steps that got no response may or may not have.
fn acceptable_states(
    world: &World,
    before: ExpectedState,
    submitted: &[SubmittedStep],
) -> Vec<ExpectedState> {
    let mut models = vec![before];
    for SubmittedStep { step, uid, request_id, at } in submitted {
        let response = request_id.map(|request_id| world.responses.get(&request_id));
        if matches!(response, Some(Some(Response::Rejected(_)))) {
            continue;
        }
        let next = models.last().expect("the list of states is never empty").after(step, uid, *at);
        if !matches!(response, Some(None)) {
            models.clear();
        }
        models.push(next);
    }
    models
}
