//! Crash recovery tests for engines that cannot start an exited container again. On these engines
//! the old container is removed before a new one is created, and a rollback has only the old
//! manifest to work from.

use super::*;

/// Returns a crash test for every scenario, on an engine that needs a new container for each
/// restart.
fn all_trials() -> impl Iterator<Item = Trial> {
    let scenarios = SCENARIOS.iter().chain(OVERLAPPING_SCENARIOS);
    scenarios.map(|scenario| Trial { recreate_on_restart: true, ..Trial::new(scenario) })
}

#[test]
#[ignore = "test.sh crash"]
fn converges_after_crash_at_any_point() {
    for trial in all_trials() {
        trial.check();
        let trials = for_each_crash_point(&trial, &ONE_COMPLETION, |trial| drop(trial.check()));
        assert!(trials > 10, "only {trials} trials for scenario {}", trial.scenario.name);
    }
}

/// Sends a test scenario's second API request at every point while the first is in progress, and
/// checks that the workload converges.
#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_overlapping_requests() {
    for scenario in OVERLAPPING_SCENARIOS {
        for interleaving in INTERLEAVINGS {
            for at in 1.. {
                let trial = Trial {
                    recreate_on_restart: true,
                    interleaving,
                    second_step_at: Some(at),
                    ..Trial::new(scenario)
                };
                if !trial.check().triggered {
                    break;
                }
            }
        }
    }
}

#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_power_cut_at_any_point() {
    for trial in all_trials() {
        let trial = Trial { after_crash: World::cut_power, ..trial };
        for_each_crash_point(&trial, &[], |trial| drop(trial.check()));
    }
}

#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_call_with_unknown_result() {
    let mut modes = Vec::new();
    for kind in [EngineErrorKind::Timeout, EngineErrorKind::InvalidResponse] {
        modes.extend([FaultMode::FailWithoutEffect(kind), FaultMode::FailAfterEffect(kind)]);
        modes.push(FaultMode::FailThenExecute(kind, Completion::DelayMs(10_000)));
    }
    for trial in all_trials() {
        for_each_fault(&trial, &modes, |trial| drop(trial.check()));
    }
}

#[test]
#[ignore = "test.sh --full crash-full"]
fn converges_after_commit_fails_or_stalls() {
    let modes = [FaultMode::CommitFails, FaultMode::CommitStalls(20_000)];
    for trial in all_trials() {
        for_each_fault(&trial, &modes, |trial| drop(trial.check()));
    }
}
