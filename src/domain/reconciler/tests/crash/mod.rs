//! The crash matrix: crashes the agent just before and just after every store commit and engine
//! call, then starts a new agent.
//!
//! After convergence, each workload that should run must have exactly one running container, of the
//! acknowledged generation, and no other containers may remain.

use super::*;
use crate::domain::record::Intent;
use world::{Completion, CrashPoint, CrashTiming, FaultMode, InjectedFault, Interleaving};

mod invariants;
mod recreate;
mod scenario;
mod trial;

use scenario::{OVERLAPPING_SCENARIOS, SCENARIOS};
use trial::Trial;

const INTERLEAVINGS: [Interleaving; 3] =
    [Interleaving::InOrder, Interleaving::SlowStore, Interleaving::SlowEngine];
/// The moments at which the engine may execute a call that it accepted before the agent crashed.
const ALL_COMPLETIONS: [Completion; 4] = [
    Completion::NextList,
    Completion::NextNotFound,
    Completion::DelayMs(1_000),
    Completion::DelayMs(10_000),
];
/// A single delay after which the engine completes a crashed agent's call, for crash tests in which
/// trying every timing would take too long.
const ONE_COMPLETION: [Completion; 1] = [Completion::DelayMs(10_000)];

/// Returns the moments at which a test should crash the agent around one store commit or engine
/// call, described by `crash`. The first moment is just before that commit or call.
///
/// Each moment has a flag that is true if a delayed create call reserves its container name before
/// the container exists.
fn crash_timings(crash: &str, completions: &[Completion]) -> Vec<(CrashTiming, bool)> {
    let is_call = crash.contains("call of");
    let read_only_calls = ["call of Inspect", "call of ReadOutput", "list"];
    let is_read_only = read_only_calls.iter().any(|call| crash.contains(call));
    let mut timings = vec![(CrashTiming::Before, false)];
    if !is_read_only {
        // Crashing after a read-only engine call is the same as crashing before it, so only writes
        // need a test that crashes afterward.
        timings.push((CrashTiming::After, false));
    }
    if is_call && !is_read_only {
        let deferred = completions.iter().map(|completion| CrashTiming::Deferred(*completion));
        timings.extend(deferred.clone().map(|deferred| (deferred, false)));
        if crash.contains("call of Create") {
            timings.extend(deferred.map(|deferred| (deferred, true)));
        }
    }
    timings
}

/// Calls `each` with a variant of the crash test `trial` for every store commit or engine call that
/// it reaches, and for every crash timing. Returns the number of variants.
fn for_each_crash_point(
    trial: &Trial,
    completions: &[Completion],
    mut each: impl FnMut(&Trial),
) -> usize {
    let mut trials = 0;
    // Skip crash points before the injected fault, because the fault would never trigger.
    let first = trial
        .injected_fault
        .filter(|_| trial.crash_points.is_empty())
        .map_or(1, |injected_fault| injected_fault.at);
    for at in first.. {
        let with_crash = |(timing, reserves_names): (CrashTiming, bool)| {
            let mut trial = Trial { reserves_names, ..trial.clone() };
            trial.crash_points.push(CrashPoint { at, timing });
            trial
        };
        let crashes = with_crash((CrashTiming::Before, false)).crashes();
        let Some(crash) = crashes.get(trial.crash_points.len()) else { break };
        for timing in crash_timings(crash, completions) {
            each(&with_crash(timing));
            trials += 1;
        }
    }
    trials
}

#[test]
#[ignore = "test.sh crash"]
fn converges_after_crash_at_any_point() {
    for scenario in SCENARIOS {
        for interleaving in INTERLEAVINGS {
            let trial = Trial { interleaving, ..Trial::new(scenario) };
            trial.check();
            let trials =
                for_each_crash_point(&trial, &ALL_COMPLETIONS, |trial| drop(trial.check()));
            assert!(trials > 10, "only {trials} trials for scenario {}", scenario.name);
        }
    }
}

/// Sends a test scenario's second API request at every point while the first is in progress, and
/// crashes the agent at every store commit and engine call.
#[test]
#[ignore = "test.sh --full crash-pairs"]
fn converges_after_crash_during_overlapping_requests() {
    for scenario in OVERLAPPING_SCENARIOS {
        for interleaving in INTERLEAVINGS {
            for at in 1.. {
                let trial =
                    Trial { interleaving, second_step_at: Some(at), ..Trial::new(scenario) };
                if !trial.check().triggered {
                    break;
                }
                let completions: &[Completion] =
                    if interleaving == Interleaving::InOrder { &ONE_COMPLETION } else { &[] };
                for_each_crash_point(&trial, completions, |trial| drop(trial.check()));
            }
        }
    }
}

/// Crashes the agent at every store commit and engine call, then also crashes the restarted agent
/// at every point of its recovery.
#[test]
#[ignore = "test.sh --full crash-pairs"]
fn converges_after_second_crash_during_recovery() {
    for scenario in SCENARIOS {
        for_each_crash_point(&Trial::new(scenario), &ONE_COMPLETION, |trial| {
            for_each_crash_point(trial, &ONE_COMPLETION, |trial| drop(trial.check()));
        });
    }
}

/// Calls `each` with a variant of the crash test `trial` for every fault in `modes`, injected at
/// every store commit or engine call that the fault applies to.
fn for_each_fault(trial: &Trial, modes: &[FaultMode], mut each: impl FnMut(&Trial)) {
    for at in 1..=trial.io_count() {
        for &mode in modes {
            let trial = Trial { injected_fault: Some(InjectedFault { at, mode }), ..trial.clone() };
            if trial.is_triggered() {
                each(&trial);
            }
        }
    }
}

/// A power cut crashes the agent and also stops the engine and all running containers.
#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_power_cut_at_any_point() {
    for scenario in SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS) {
        let trial = Trial { after_crash: World::cut_power, ..Trial::new(scenario) };
        for_each_crash_point(&trial, &[], |trial| drop(trial.check()));
    }
}

/// Workloads must converge after an engine call returns an error that does not reveal whether the
/// call took effect.
#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_call_with_unknown_result() {
    let mut modes = Vec::new();
    for kind in
        [EngineErrorKind::Timeout, EngineErrorKind::Unreachable, EngineErrorKind::InvalidResponse]
    {
        modes.extend([FaultMode::FailWithoutEffect(kind), FaultMode::FailAfterEffect(kind)]);
        // Skip the case in which a failed engine call still takes effect after the next container
        // list. By then the agent may have stopped checking whether the call created a container.
        let soon =
            ALL_COMPLETIONS.into_iter().filter(|completion| *completion != Completion::NextList);
        modes.extend(soon.map(|completion| FaultMode::FailThenExecute(kind, completion)));
    }
    for scenario in SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS) {
        for_each_fault(&Trial::new(scenario), &modes, |trial| drop(trial.check()));
    }
}

/// An engine call is slow, and the agent crashes at every point before or after the call completes.
#[test]
#[ignore = "test.sh --full crash-pairs"]
fn converges_after_crash_during_slow_call() {
    let modes = [
        FaultMode::Slow(Completion::DelayMs(15_000)),
        FaultMode::FailThenExecute(EngineErrorKind::Timeout, Completion::DelayMs(15_000)),
    ];
    for scenario in OVERLAPPING_SCENARIOS {
        for_each_fault(&Trial::new(scenario), &modes, |trial| {
            trial.check();
            for_each_crash_point(trial, &ONE_COMPLETION, |trial| drop(trial.check()));
        });
    }
}

/// Each store commit in turn either fails once or stalls for 20 s.
#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_commit_fails_or_stalls() {
    let modes = [FaultMode::CommitFails, FaultMode::CommitStalls(20_000)];
    for scenario in SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS) {
        for_each_fault(&Trial::new(scenario), &modes, |trial| drop(trial.check()));
    }
}

/// A store commit fails or stalls, and the agent then crashes at every later point.
#[test]
#[ignore = "test.sh --full crash-pairs"]
fn converges_after_crash_following_store_failure() {
    let modes = [FaultMode::CommitFails, FaultMode::CommitStalls(20_000)];
    for scenario in OVERLAPPING_SCENARIOS {
        for_each_fault(&Trial::new(scenario), &modes, |trial| {
            for_each_crash_point(trial, &ONE_COMPLETION, |trial| drop(trial.check()));
        });
    }
}

/// A wait too short for the periodic removal of orphaned containers to run, so that only the
/// journal can clean up after a crash.
const BEFORE_ORPHAN_SWEEP_MS: u64 = 60_000;

/// Runs all crash tests of `scenarios`, calling `damage_journal` between each agent crash and
/// restart. Returns the invariant violations of those tests that pass with an intact journal.
fn violations_with_damaged_journal(
    scenarios: &[&str],
    damage_journal: fn(&mut World),
) -> Vec<String> {
    let slow = [FaultMode::Slow(Completion::DelayMs(15_000))];
    let mut violations = Vec::new();
    let mut each = |trial: &Trial| {
        let with_damage = Trial { after_crash: damage_journal, ..trial.clone() }.run().violations;
        if !with_damage.is_empty() && trial.run().violations.is_empty() {
            violations.extend(with_damage);
        }
    };
    let all = SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS);
    for scenario in all.filter(|scenario| scenarios.contains(&scenario.name)) {
        let trial = Trial { convergence_ms: BEFORE_ORPHAN_SWEEP_MS, ..Trial::new(scenario) };
        for_each_crash_point(&trial, &ONE_COMPLETION, &mut each);
        for_each_fault(&trial, &slow, |trial| {
            for_each_crash_point(trial, &ONE_COMPLETION, &mut each);
        });
    }
    violations
}

fn drop_entries(world: &mut World, predicate: impl Fn(&Intent) -> bool) {
    world.store.durable.entries.retain(|_, entry| !predicate(&entry.intent));
}

/// Makes the matching journal entries unreadable, as if the agent had no replay handler for them.
fn disable_handler(world: &mut World, predicate: impl Fn(&Intent) -> bool) {
    let stored = world.store.durable.entries.values_mut();
    for entry in stored.filter(|entry| predicate(&entry.intent)) {
        let kind = entry.intent.kind().to_owned();
        entry.intent = Intent::Unreadable { kind, text: "no handler".to_owned() };
    }
}

#[test]
fn entries_remain_when_their_handler_is_disabled() {
    let check = |scenario: &'static str, disable: fn(&mut World)| {
        let violations = violations_with_damaged_journal(&[scenario], disable);
        let entries_remain =
            violations.iter().any(|violation| violation.starts_with("entries are left"));
        assert!(entries_remain, "{scenario}: {violations:#?}");
    };
    check("create", |world| disable_handler(world, |i| matches!(i, Intent::Create { .. })));
    check("remove", |world| disable_handler(world, |i| matches!(i, Intent::Remove { .. })));
    check("update", |world| disable_handler(world, |i| matches!(i, Intent::Replace { .. })));
}

fn has_leaked_container(violations: &[String]) -> bool {
    violations.iter().any(|violation| violation.contains("is left behind"))
}

/// A workload and its record are deleted while the engine is still creating its container. Only the
/// journal's create entry knows about that container.
#[test]
fn containers_leak_without_create_entries() {
    let violations =
        violations_with_damaged_journal(&["apply and remove", "update and remove"], |world| {
            drop_entries(world, |intent| matches!(intent, Intent::Create { .. }));
        });
    assert!(has_leaked_container(&violations), "{violations:#?}");
}

/// An orphan container has been detected and belongs to no workload record. Only the journal's
/// remove entry knows about it.
#[test]
fn containers_leak_without_remove_entries() {
    let violations = violations_with_damaged_journal(&["orphan", "running orphan"], |world| {
        drop_entries(world, |intent| matches!(intent, Intent::Remove { .. }));
    });
    assert!(has_leaked_container(&violations), "{violations:#?}");
}

/// The agent can finish removing a workload's container after a crash even without the journal
/// entry, because the same commit also lists the container in the workload's record. Journal
/// entries for removals and replacements only block changes during replay and show which operations
/// are in progress.
#[test]
#[ignore = "test.sh --full crash-pairs"]
fn workload_removals_recover_from_record_alone() {
    let scenarios: Vec<&str> =
        SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS).map(|s| s.name).collect();
    let orphans = ["orphan", "running orphan"];
    let with_records: Vec<&str> = scenarios.into_iter().filter(|s| !orphans.contains(s)).collect();
    let violations = violations_with_damaged_journal(&with_records, |world| {
        drop_entries(world, |intent| !matches!(intent, Intent::Create { .. }));
    });
    assert!(violations.is_empty(), "{violations:#?}");
}
