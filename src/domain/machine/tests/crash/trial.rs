//! One run of a scenario with everything that goes wrong in it, and what is wrong at its end.

use super::super::*;
use super::check::find_violations;
use super::scenario::{ExpectedState, Scenario, ScenarioStep, orphan, scenario_manifest};
use crate::domain::effect::Response;
use crate::domain::event::RequestId;
use crate::domain::names::Uid;
use world::{ConcurrentEvent, CrashPoint, CrashTiming, InjectedFault, Interleaving};

/// Long enough for every backoff, every sweep and every late create.
const CONVERGENCE_MS: u64 = 400_000;
/// Long enough for a try of an update, until it has failed or proved itself.
const UPDATE_ATTEMPT_MS: u64 = 60_000;

/// One run.
#[derive(Clone, Debug)]
pub struct Trial {
    pub scenario: &'static Scenario,
    /// On an engine whose containers run once.
    pub recreate_on_restart: bool,
    pub interleaving: Interleaving,
    /// The first agent dies at the first one, the second at the second, and so on.
    pub crash_points: Vec<CrashPoint>,
    pub injected_fault: Option<InjectedFault>,
    /// The second deed is asked for when so many things have left the agent.
    pub second_step_at: Option<usize>,
    pub reserves_names: bool,
    /// What is done between the death of an agent and the birth of the next.
    pub after_crash: fn(&mut World),
    /// How long it may take until everything is at rest.
    pub convergence_ms: u64,
}

/// How it went.
#[derive(Debug)]
pub struct TrialResult {
    /// What the agents died at; shorter than the fuses if one did not burn down.
    pub crashes: Vec<String>,
    /// The mishap, or the second deed, came about.
    pub triggered: bool,
    /// What is wrong at rest.
    pub violations: Vec<String>,
    /// Calls of the engine, from the first deed on.
    pub calls: Vec<String>,
}

/// After the life of the first agent.
struct FirstAgentRun<F> {
    world: World,
    /// How the workload may stand.
    acceptable: Vec<ExpectedState>,
    triggered: bool,
    /// How much left the first agent.
    io_count: usize,
    /// Those of the next agents.
    crash_points: F,
}

/// A deed that was asked for.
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

    /// Runs it, and panics if anything is wrong at its end.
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

    /// What its agents die at.
    pub fn crashes(&self) -> Vec<String> {
        let FirstAgentRun { mut world, mut crash_points, .. } = self.run_first_agent();
        let mut crashes = Vec::new();
        while let Some(crash) = world.crashed_at.take() {
            crashes.push(crash);
            let Some(crash_point) = crash_points.next() else { break };
            (self.after_crash)(&mut world);
            world.crash_point = Some(crash_point);
            world.injected_fault = None;
            world.crash_and_restart();
            world.advance(self.convergence_ms);
        }
        crashes
    }

    /// How much leaves the first agent.
    pub fn io_count(&self) -> usize {
        self.run_first_agent().io_count
    }

    /// Whether its mishap, or its second deed, comes about.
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

    /// The life of the first agent.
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
        world.interleaving = self.interleaving;
        world.reserves_names = self.reserves_names;
        world.injected_fault = self.injected_fault;
        world.io_count = 0;
        let mut crash_points = self.crash_points.iter().copied();
        world.crash_point = crash_points.next();
        let submitted = self.submit_steps(&mut world);
        let triggered = match (self.injected_fault, self.second_step_at) {
            (Some(_), _) => world.injected_fault.is_none(),
            (None, Some(_)) => submitted.len() == self.scenario.steps.len(),
            (None, None) => true,
        };
        let io_count = world.io_count;
        let acceptable = acceptable_states(&world, model, &submitted);
        FirstAgentRun { world, acceptable, triggered, io_count, crash_points }
    }

    /// Does the deeds one after the other, or the second while the first is under way.
    fn submit_steps(&self, world: &mut World) -> Vec<SubmittedStep> {
        let mut all = Vec::new();
        if let (Some(at), [first, second]) = (self.second_step_at, self.scenario.steps) {
            let first = prepare(world, first);
            let uid = first.1.uid.clone();
            let (event, second) = prepare_for(world, second, Some(uid));
            world.concurrent_event = Some(ConcurrentEvent { at, event });
            world.feed(first.0);
            all.push(first.1);
            world.advance(60_000);
            if world.concurrent_event.take().is_none() {
                all.push(second);
            }
        } else {
            for step in self.scenario.steps {
                // What was refused or waits for the store is not there to be stopped.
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

    /// One agent after the other, until one outlives its fuse; then all comes to rest.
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
            world.crash_point = crash_points.next().flatten();
            world.injected_fault = None;
            world.crash_and_restart();
            world.advance(self.convergence_ms);
        }
        crashes
    }

    /// Nothing ends that was not told to, and nothing is told late.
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
                world.workload_statuses.values().filter(|status| status.restart_count > 0);
            violations.extend(counted.map(|status| format!("{} restarts", status.restart_count)));
        }
        if self.scenario.has_no_orphans() {
            // What comes late is looked for; the sweep is for what nobody knows of.
            let swept =
                world.logs.iter().filter(|line| line.contains("removing orphaned container"));
            violations.extend(swept.cloned());
        }
        // Another death and birth changes nothing.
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

/// Milliseconds until an update that failed is tried again.
fn ms_until_next_retry(world: &World) -> u64 {
    let attempts = world.workload_statuses.values().filter_map(|status| status.next_attempt);
    attempts.map(|tick| tick.0.saturating_sub(world.now + 1)).min().unwrap_or(u64::MAX)
}

/// If an update that failed is tried again at the moment, or soon, that is waited for.
fn wait_for_update_attempts(world: &mut World) {
    while world.workload_statuses.values().any(|status| status.message.contains("must run for"))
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

/// What the agent hears when this is done; to the workload `uid`, if it is there already.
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

/// How the workload may stand: after all deeds that were acknowledged, and after any number of
/// those that were not.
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
