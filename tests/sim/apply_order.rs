//! Tests that applying the same manifests in a different order, or all at once, leads to the same
//! final state.

use std::collections::BTreeMap;

use bargee::domain::spec::{Condition, OnUpdate};
use bargee::domain::status::State;
use bargee::limits;

use super::random::Random;
use super::world::World;
use crate::generate::API_KEYS;
use crate::script::{
    Action, CheckMode, DEFAULTS, EngineProfile, Image, Policy, Script, TestDependency, TestWorkload,
};

const ENGINES: [EngineProfile; 3] =
    [EngineProfile::Docker, EngineProfile::Podman, EngineProfile::Cri];
/// The simulated time allowed for convergence. It is long enough to start all workloads in
/// sequence, including pulls, updates and waiting for jobs.
const CONVERGENCE_MS: u64 = 2 * limits::MAX_JOB_RUNTIME_MS;

/// Generates one version of all workloads, each of which may depend on earlier ones. Only
/// dependency conditions that stay true once met are used. With a temporary condition, such as a
/// job being running, the result would depend on the apply order.
fn generate_workloads(random: &mut Random, version: u8) -> Vec<TestWorkload> {
    let mut workloads: Vec<TestWorkload> = Vec::new();
    for key in 0..API_KEYS {
        let mut workload = TestWorkload { key, version, ..DEFAULTS };
        match random.below(4) {
            0 => (workload.image, workload.policy) = (Image::Job, Policy::OnFailure),
            1 => workload.check = CheckMode::Restarts,
            _ => {}
        }
        for dependency in &mut workload.depends_on {
            if key == 0 || random.one_in(2) {
                continue;
            }
            let other = workloads[usize::from(random.below_u8(key))];
            let condition = match (other.image, other.check) {
                (Image::Job, _) => Condition::Succeeded,
                (_, CheckMode::Disabled) => Condition::Running,
                _ => Condition::Healthy,
            };
            let on_update = random.pick(&[OnUpdate::Restart, OnUpdate::Ignore]);
            *dependency = Some(TestDependency(other.key, condition, on_update));
        }
        workloads.push(workload);
    }
    workloads
}

/// Runs a simulation script, and returns each workload's final state and whether it reached its
/// desired generation.
fn final_states(script: &Script) -> BTreeMap<String, (State, bool)> {
    let mut world = World::new(script, None, true);
    world.checkers.order.enabled = true;
    world.checkers.order.lag_ms = 2_000;
    for (wait, action) in &script.actions {
        world.play_action(*wait, action);
    }
    world.advance(CONVERGENCE_MS);
    assert_eq!(world.violation, None, "{}", world.trace().join("\n"));
    let statuses = world.agent.iter().flat_map(|agent| agent.statuses.values());
    let summarize = |v: &bargee::domain::status::workload::WorkloadStatus| {
        (v.state, v.observed_generation == v.generation)
    };
    statuses.map(|status| (status.manifest.key.to_string(), summarize(status))).collect()
}

/// Tries 10 fixed seeds, or 100 seeds from `BARGEE_SIM_SEED`.
#[test]
fn final_state_is_independent_of_apply_order() {
    let seeds = crate::env_number("BARGEE_SIM_SEED").map_or(0..10, |first| first..first + 100);
    for seed in seeds {
        let mut random = Random::new(seed);
        let engine = random.pick(&ENGINES);
        let mut scripts = [const { Vec::new() }; 3];
        // The second version of the manifests updates the existing workloads, including their
        // dependencies.
        for version in 0..2 {
            let all = generate_workloads(&mut random, version);
            let mut shuffled = all.clone();
            for n in 1..shuffled.len() {
                let other =
                    usize::try_from(random.below(n as u64 + 1)).expect("the index fits in usize");
                shuffled.swap(n, other);
            }
            let wait = random.pick(&[0, 10, 2_000]);
            let apply_one = |workload: &TestWorkload| (wait, Action::apply(vec![*workload]));
            scripts[0].extend(all.iter().map(apply_one));
            scripts[1].extend(shuffled.iter().map(apply_one));
            scripts[2].push((wait, Action::apply(all)));
        }
        let results = scripts
            .map(|actions| final_states(&Script { seed, engine, max_latency_ms: 20, actions }));
        assert_eq!(results[0], results[1], "seed {seed}");
        assert_eq!(results[0], results[2], "seed {seed}");
        let good = |state| matches!(state, State::RunningOk | State::SucceededOk);
        assert!(
            results[0].values().all(|(state, new)| good(*state) && *new),
            "seed {seed}: {results:?}"
        );
    }
}
