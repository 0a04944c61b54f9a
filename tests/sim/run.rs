//! Runs one simulation: executes the script's actions, ends all faults, and then checks the
//! convergence invariants.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bargee::domain::ids::{ContainerId, Source, Uid};
use bargee::domain::protocol::{Request, WorkloadAction};
use bargee::domain::record::Desired;
use bargee::domain::runtime::EngineErrorKind;
use bargee::domain::spec::RestartPolicy;

use super::agent::Agent;
use super::mutation::Mutation;
use super::world::{ExitCause, World};
use crate::generate::API_KEYS;
use crate::invariants::{Violation, dependency_order};
use crate::script::{Action, CallFault, DEFAULTS, ManifestFile, Script, TestWorkload};
use crate::workloads;

/// The time after the last fault within which all workloads must converge. The longest waits are
/// one hour before a failed update is retried, 300 s of restart backoff, and 10 minutes in the
/// crash-looping state.
const CONVERGENCE_MS: u64 = 100 * 60_000;
/// The longest time that the agent may take to notice a change when events and engine calls work
/// normally.
const NORMAL_DETECTION_MS: u64 = 2_000;
/// The longest time that the agent may take to notice a change when the script delays events or
/// engine calls.
const DELAYED_DETECTION_MS: u64 = 400_000;
/// How long the simulator watches a converged system to check that the agent stays idle.
const IDLE_MS: u64 = 10 * 60_000;
/// How long the simulator waits for the agent to restart or remove containers. It exceeds the
/// maximum restart backoff.
const PAUSE_MS: u64 = 400_000;

/// The result of one simulation run.
pub struct RunResult {
    /// The number of reconciler steps that were executed.
    pub steps: u64,
    pub violation: Option<Violation>,
    /// The last lines of the simulation trace, if tracing was enabled.
    pub trace: Vec<String>,
}

/// Runs a simulation script to its end or to the first invariant violation. A panic is reported as
/// a violation too.
pub fn run(script: &Script, mutation: Option<Mutation>, traced: bool) -> RunResult {
    let mut world = World::new(script, mutation, traced);
    let ran = catch_unwind(AssertUnwindSafe(|| simulate(&mut world, script)));
    if let Err(panic) = ran {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.report_violation("panic", text.unwrap_or_default());
    }
    RunResult { steps: world.steps, trace: world.trace(), violation: world.violation }
}

/// Runs a simulation script and returns its engine operations and store writes, one per line, as
/// encoded by `digest.rs`.
pub fn operation_log(script: &Script, mutation: Option<Mutation>) -> String {
    let mut world = World::new(script, mutation, false);
    world.operation_log = Some(String::new());
    simulate(&mut world, script);
    world.operation_log.unwrap_or_default()
}

fn simulate(world: &mut World, script: &Script) {
    let injects_rejection = |action: &Action| {
        matches!(
            action,
            Action::InjectFault(_, _, CallFault::NotExecuted(EngineErrorKind::InvalidSpec))
                | Action::FailCalls(_, EngineErrorKind::InvalidSpec, _)
        )
    };
    world.injects_rejection = script.actions.iter().any(|(_, action)| injects_rejection(action));
    let delays_agent = script.actions.iter().any(|(_, action)| action.can_delay_agent());
    let order = &mut world.checkers.order;
    order.enabled = script.actions.iter().any(|(_, action)| action.has_dependencies());
    order.lag_ms = if delays_agent {
        DELAYED_DETECTION_MS
    } else {
        script.max_latency_ms + NORMAL_DETECTION_MS
    };
    order.is_strict = !delays_agent;
    for (wait, action) in &script.actions {
        world.play_action(*wait, action);
        if world.violation.is_some() {
            return;
        }
    }
    world.end_faults();
    world.advance(70_000);
    // Finish with a valid manifests directory, whatever state the simulation script left it in.
    let files = final_manifest_files(world, script);
    world.set_directory(workloads::directory(&files));
    world.advance(5_000);
    world.confirm_conditions();
    world.advance(CONVERGENCE_MS);
    world.send_unrelated_event();
    world.advance(60_000);
    let final_checks: [fn(&mut World); 10] = [
        check_convergence,
        check_idle,
        World::check_drain,
        check_convergence,
        World::check_unhealthy_handling,
        check_convergence,
        World::check_reboot,
        check_convergence,
        check_restart_counts,
        check_remove_all,
    ];
    for check in final_checks {
        if world.violation.is_none() {
            check(world);
        }
    }
}

/// Returns the final contents of the manifests directory: the workloads of the simulation script's
/// last change to that directory, except those that are also applied through the API.
fn final_manifest_files(world: &World, script: &Script) -> Vec<(u8, ManifestFile)> {
    let mut workloads: Vec<TestWorkload> = Vec::new();
    for (_, action) in script.actions.iter().rev() {
        let Action::Files(files) = action else { continue };
        for (_, file) in files {
            let ManifestFile::Valid(contents) = file else { continue };
            for workload in contents.iter().filter(|workload| workload.key >= API_KEYS) {
                if workloads.iter().all(|other| other.key != workload.key) {
                    // Drop the host port, because another workload may have it by now.
                    workloads.push(TestWorkload { port: 0, ..*workload });
                }
            }
        }
        break;
    }
    if creates_cycle(world, &workloads) {
        workloads.iter_mut().for_each(|workload| workload.depends_on = DEFAULTS.depends_on);
    }
    if workloads.is_empty() { Vec::new() } else { vec![(9, ManifestFile::Valid(workloads))] }
}

/// Returns true if these workloads would form a dependency cycle with the existing ones, so that
/// the agent would reject them.
fn creates_cycle(world: &World, workloads: &[TestWorkload]) -> bool {
    let files: Vec<_> = workloads.iter().map(workloads::build_manifest).collect();
    let statuses = world.agent.iter().flat_map(|agent| agent.statuses.values());
    let others = statuses
        .filter(|status| status.source != Source::Directory && status.desired != Desired::Deleted);
    let all = others.map(|status| &status.manifest).chain(&files);
    let dependencies =
        all.map(|declared| (&declared.key, declared.spec.depends_on.keys().collect()));
    !dependency_order::keys_blocked_by_cycles(dependencies.collect()).is_empty()
}

fn check_convergence(world: &mut World) {
    // Wait briefly for the agent to become idle, because a periodic container list may be in
    // flight.
    for _ in 0..20 {
        if world.agent.as_ref().is_some_and(Agent::is_idle) {
            break;
        }
        world.advance(200);
    }
    if let Some(Violation { checker, text }) = world.convergence_violations().into_iter().next() {
        world.report_violation(checker, text);
    }
}

/// Checks that a converged agent only lists containers once a minute, with no other engine calls
/// and no commits.
fn check_idle(world: &mut World) {
    let before = world.store.durable.clone();
    let checkers = &mut world.checkers;
    (checkers.commits, checkers.operations, checkers.lists) = (0, 0, 0);
    world.trace_line(|| "=== idling".to_owned());
    world.advance(IDLE_MS);
    let (commits, steps, lists) =
        (world.checkers.commits, world.checkers.operations, world.checkers.lists);
    // Allow one container list request fewer than one per minute, because the latency of each
    // response adds to the interval.
    let list_count_ok = lists == IDLE_MS / 60_000 || lists + 1 == IDLE_MS / 60_000;
    if (commits, steps, list_count_ok) != (0, 0, true) {
        world.report_violation(
            "idle",
            format!("{commits} commits, {steps} operations and {lists} container lists while idle"),
        );
    }
    if world.store.durable != before {
        world.report_violation("idle", "the store changed");
    }
}

/// Makes every running container exit two or three times, and checks that restarts follow the
/// restart policy and are counted correctly, even across an agent crash.
fn check_restart_counts(world: &mut World) {
    world.trace_line(|| "=== making all containers exit".to_owned());
    let live_restore = world.engine.model.behavior.capabilities().live_restore;
    for round in 0..if live_restore { 3 } else { 2 } {
        if round == 2 {
            // On engines with live restore, make the containers exit once more, this time while the
            // engine is down.
            world.kill_engine();
        }
        let running: Vec<(Uid, ContainerId, u64, RestartPolicy)> = running_workloads(world);
        let code = i32::try_from(world.random.below(2)).expect("the value is 0 or 1");
        for (_, id, ..) in &running {
            world.end_current_run(id, code, ExitCause::Spontaneous);
            world.advance(1_000);
        }
        world.start_engine();
        world.advance(PAUSE_MS);
        if round == 0 {
            world.kill_agent(false);
            world.start_agent();
            world.advance(PAUSE_MS);
        }
        for (uid, _, before, policy) in running {
            let should_restart = match policy {
                RestartPolicy::Always => true,
                RestartPolicy::OnFailure => code != 0,
                RestartPolicy::Never => false,
            };
            let status = world.agent.as_ref().and_then(|agent| agent.statuses.get(&uid));
            let count = status.map_or(u64::MAX, |status| status.failures.restart_count);
            if count != before + u64::from(should_restart) {
                let text = format!(
                    "{uid} exited with code {code} under policy {policy:?}, and its restart \
                     count went from {before} to {count}"
                );
                return world.report_violation("counts", text);
            }
        }
        if world.violation.is_none() {
            check_convergence(world);
        }
    }
}

/// Returns each running workload with its container, restart count and restart policy.
fn running_workloads(world: &World) -> Vec<(Uid, ContainerId, u64, RestartPolicy)> {
    let Some(agent) = &world.agent else { return Vec::new() };
    let live = |id: &ContainerId| world.engine.model.find(id.as_str()).is_some_and(|m| m.is_live());
    // Skip workloads whose update is pending or has failed: if their old container exits, the agent
    // may be unable to recreate it or may replace it.
    let up_to_date =
        agent.statuses.values().filter(|status| dependency_order::is_up_to_date(status));
    let running = up_to_date.filter_map(|status| {
        let id = status.container.id.clone().filter(live)?;
        let policy = status.manifest.spec.restart.policy;
        Some((status.uid.clone(), id, status.failures.restart_count, policy))
    });
    running.collect()
}

/// Removes all workloads, and checks that no records, containers or networks are left.
fn check_remove_all(world: &mut World) {
    world.trace_line(|| "=== removing all workloads".to_owned());
    world.set_directory(workloads::directory(&[]));
    world.advance(5_000);
    let Some(agent) = &world.agent else { return };
    let remaining = agent.statuses.values().filter(|status| status.desired != Desired::Deleted);
    let uids: Vec<Uid> = remaining.map(|status| status.uid.clone()).collect();
    for uid in uids {
        world.send_request(Request::Action(WorkloadAction::Remove, uid));
        world.advance(10);
    }
    world.advance(PAUSE_MS);
    if let Some(agent) = world.agent.as_ref().filter(|agent| !agent.statuses.is_empty()) {
        let text = format!("workloads {:?} were not removed", agent.statuses.keys());
        return world.report_violation("converge", text);
    }
    if !world.store.durable.records.is_empty() {
        let text = format!("records {:?} were not deleted", world.store.durable.records.keys());
        return world.report_violation("converge", text);
    }
    let model = &world.engine.model;
    let used =
        |name: &String| model.all().any(|container| container.network.as_ref() == Some(name));
    let leftover: Vec<String> = model.networks.iter().filter(|name| !used(name)).cloned().collect();
    if !leftover.is_empty() && !world.checkers.network_leak_allowed {
        return world
            .report_violation("leftovers", format!("networks {leftover:?} were not removed"));
    }
    check_convergence(world);
}
