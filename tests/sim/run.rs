//! A whole world, from its script to its end: the acts, then the end of all faults, and then
//! everything that has to hold.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bargee::domain::declared::RestartPolicy;
use bargee::domain::event::{Request, WorkloadAction};
use bargee::domain::fault::EngineErrorKind;
use bargee::domain::names::{ContainerId, Source, Uid};
use bargee::domain::record::Desired;

use super::acts::{Action, CallFault, DEFAULTS, ManifestFile, Script, TestWorkload};
use super::agent::Agent;
use super::checkers::{Violation, order};
use super::draw::API_KEYS;
use super::mutation::Mutation;
use super::wishes;
use super::world::{ExitCause, World};

/// Within this time after the last fault everything is as it was declared. The longest wait is that
/// of an update that failed, an hour; that of the backoff is 300 s, and being stuck lasts 10
/// minutes.
const CONVERGENCE_MS: u64 = 100 * 60_000;
/// How late an agent may know of what happens, where events and calls go as usual and where not.
const NORMAL_DETECTION_MS: u64 = 2_000;
const DELAYED_DETECTION_MS: u64 = 400_000;
/// How long an unchanged world is watched.
const IDLE_MS: u64 = 10 * 60_000;
/// Longer than any backoff.
const PAUSE_MS: u64 = 400_000;

/// How a world went.
pub struct RunResult {
    /// Steps of the machine.
    pub steps: u64,
    pub violation: Option<Violation>,
    /// Its last lines, if it was traced.
    pub trace: Vec<String>,
}

/// Runs a script to its end, or to the first thing that is wrong.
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

/// Runs a script and returns its engine operations and store writes, encoded by `digest.rs`.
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
    // In the end the files say this, whatever they said before.
    let files = final_manifest_files(world, script);
    world.set_directory(wishes::directory(&files));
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

/// What the last files held under keys that only files have.
fn final_manifest_files(world: &World, script: &Script) -> Vec<(u8, ManifestFile)> {
    let mut workloads: Vec<TestWorkload> = Vec::new();
    for (_, action) in script.actions.iter().rev() {
        let Action::Files(files) = action else { continue };
        for (_, file) in files {
            let ManifestFile::Valid(contents) = file else { continue };
            for workload in contents.iter().filter(|workload| workload.key >= API_KEYS) {
                if workloads.iter().all(|other| other.key != workload.key) {
                    workloads.push(*workload);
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

/// These would be refused beside what else there is.
fn creates_cycle(world: &World, workloads: &[TestWorkload]) -> bool {
    let files: Vec<_> = workloads.iter().map(wishes::build_manifest).collect();
    let statuses = world.agent.iter().flat_map(|agent| agent.statuses.values());
    let others = statuses
        .filter(|status| status.source != Source::Directory && status.desired != Desired::Deleted);
    let all = others.map(|status| &status.manifest).chain(&files);
    let dependencies =
        all.map(|declared| (&declared.key, declared.spec.depends_on.keys().collect()));
    !order::keys_blocked_by_cycles(dependencies.collect()).is_empty()
}

fn check_convergence(world: &mut World) {
    // A listing may be under way.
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

/// An unchanged world plans nothing: one listing a minute, no step, no commit.
fn check_idle(world: &mut World) {
    let before = world.store.durable.clone();
    let checkers = &mut world.checkers;
    (checkers.commits, checkers.operations, checkers.lists) = (0, 0, 0);
    world.trace_line(|| "=== idling".to_owned());
    world.advance(IDLE_MS);
    let (commits, steps, lists) =
        (world.checkers.commits, world.checkers.operations, world.checkers.lists);
    // The answers take their time, too.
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

/// Each process that runs ends twice: what the policy says follows, and is counted, over the death
/// of the agent too.
fn check_restart_counts(world: &mut World) {
    world.trace_line(|| "=== making all containers exit".to_owned());
    let live_restore = world.engine.model.behavior.capabilities().live_restore;
    for round in 0..if live_restore { 3 } else { 2 } {
        if round == 2 {
            // Containers that outlive their engine end by themselves while it is away.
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
            let count = status.map_or(u64::MAX, |status| status.restart_count);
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

/// Workloads that run, with their container, restarts so far, and policy.
fn running_workloads(world: &World) -> Vec<(Uid, ContainerId, u64, RestartPolicy)> {
    let Some(agent) = &world.agent else { return Vec::new() };
    let live = |id: &ContainerId| world.engine.model.find(id.as_str()).is_some_and(|m| m.is_live());
    // What stands in for an update cannot be made again if anything happens to it, or is replaced.
    let up_to_date = agent.statuses.values().filter(|status| order::is_up_to_date(status));
    let running = up_to_date.filter_map(|status| {
        let id = status.container.clone().filter(live)?;
        let policy = status.manifest.spec.restart.policy;
        Some((status.uid.clone(), id, status.restart_count, policy))
    });
    running.collect()
}

/// Once everything is removed, nothing is left.
fn check_remove_all(world: &mut World) {
    world.trace_line(|| "=== removing all workloads".to_owned());
    world.set_directory(wishes::directory(&[]));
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
