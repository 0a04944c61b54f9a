//! The deterministic simulator. One seed reproduces a whole run of the real reconciler against an
//! in-memory engine, store and clock, including all injected faults. `docs/internals.md`
//! explains how to replay a seed and how to add a fault or an invariant.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::print_stderr, clippy::print_stdout, reason = "a failing test prints its trace")]

mod agent;
mod apply_order;
mod cluster;
mod digest;
mod driver;
mod engine;
mod engine_recovery;
mod faults;
mod generate;
mod generate_dependencies;
mod generate_features;
mod health;
mod images;
mod invariants;
mod iofog;
mod listing;
mod mutation;
mod ports;
mod pulls;
mod random;
mod regressions;
mod releases;
mod report;
mod run;
mod script;
mod shrink;
mod store;
mod stream;
mod workloads;
mod world;

use crate::script::{EngineProfile, Script};

/// The number of reconciler steps to simulate when `BARGEE_SIM_STEPS` is not set.
const DEFAULT_STEPS: u64 = 50_000;

/// Shrinks a failing simulation script, and returns a report with its trace, the violated invariant
/// and the shrunk script.
fn failure_report(seed: u64, script: &Script, checker: &'static str) -> String {
    let shrunk = shrink::shrink(script, checker, None);
    let outcome = run::run(&shrunk, None, true);
    let violation = outcome.violation.map_or_else(String::new, |found| found.to_string());
    let trace = outcome.trace.join("\n");
    let shrunk = report::script(&shrunk);
    format!(
        "{trace}\n\n{violation}\n\nSmallest script found that reproduces it:\n{shrunk}\n\nTo \
         replay the full run: BARGEE_SIM_SEED={seed} cargo test --test sim many"
    )
}

/// Generates the simulation script for `seed`, and overrides its engine if `BARGEE_SIM_ENGINE` is
/// set.
fn script_of(seed: u64) -> Script {
    let mut script = generate::script(seed);
    match std::env::var("BARGEE_SIM_ENGINE").as_deref() {
        Err(_) => {}
        Ok("docker") => script.engine = EngineProfile::Docker,
        Ok("live-restore") => script.engine = EngineProfile::LiveRestore,
        Ok("podman") => script.engine = EngineProfile::Podman,
        Ok("cri") => script.engine = EngineProfile::Cri,
        Ok(other) => panic!(
            "invalid BARGEE_SIM_ENGINE {other}: expected docker, live-restore, podman or cri"
        ),
    }
    script
}

/// Simulates `seed`, panics if an invariant is violated, and returns the number of reconciler
/// steps.
fn check_seed(seed: u64) -> u64 {
    let script = script_of(seed);
    let outcome = run::run(&script, None, false);
    if let Some(violation) = outcome.violation {
        panic!("seed {seed}:\n{}", failure_report(seed, &script, violation.checker));
    }
    outcome.steps
}

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number: {text}")))
}

/// Runs consecutive seeds from `BARGEE_SIM_SEED` for `BARGEE_SIM_STEPS` steps. With a seed and no
/// step count, runs only that seed. `scripts/test.sh --full seeds` starts from a new seed.
#[test]
fn many_seeds_converge() {
    let (first_seed, step_count) = (env_number("BARGEE_SIM_SEED"), env_number("BARGEE_SIM_STEPS"));
    if let (Some(seed), None) = (first_seed, step_count) {
        check_seed(seed);
        return;
    }
    let base = first_seed.unwrap_or(0);
    let min_steps = step_count.unwrap_or(DEFAULT_STEPS);
    println!("simulating {min_steps} steps, starting at seed {base}");
    let (mut steps, mut seed) = (0, base);
    while steps < min_steps {
        steps +=
            if env_number("BARGEE_SIM_SURVEY").is_some() { survey(seed) } else { check_seed(seed) };
        seed += 1;
    }
    println!("{steps} steps in {} seeds", seed - base);
}

/// Simulates `seed` and prints any violation instead of panicking. Returns the number of reconciler
/// steps.
fn survey(seed: u64) -> u64 {
    let outcome = run::run(&script_of(seed), None, false);
    if let Some(violation) = outcome.violation {
        println!("seed {seed}: {violation}");
    }
    outcome.steps
}

#[test]
fn same_seed_produces_the_same_trace() {
    for seed in [3, 71, 254] {
        let script = generate::script(seed);
        let (first, second) = (run::run(&script, None, true), run::run(&script, None, true));
        assert!(first.trace.len() > 10, "{:?}", first.trace);
        assert_eq!((first.steps, first.trace), (second.steps, second.trace), "seed {seed}");
    }
}
