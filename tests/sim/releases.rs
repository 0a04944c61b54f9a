//! Simulates `deploy --atomic`: under all faults, and with a check of the outcome under crashes.

use bargee::domain::spec::{Condition, OnUpdate};

use crate::random::Random;
use crate::script::{Action, DEFAULTS, Image, TestDependency, TestWorkload};
use crate::world::World;
use crate::{env_number, failure_report, run, script_of};

/// Returns the seeds to run. `BARGEE_SIM_SEED` selects a single one.
fn seeds(default_count: u64) -> std::ops::Range<u64> {
    let count = env_number("BARGEE_SIM_RELEASES").unwrap_or(default_count);
    env_number("BARGEE_SIM_SEED").map_or(0..count, |seed| seed..seed + 1)
}

#[test]
fn atomic_deploys_keep_all_invariants() {
    for seed in seeds(12) {
        let mut script = script_of(seed);
        script.actions.insert(0, (0, Action::DeployAtomically));
        let outcome = run::run(&script, None, env_number("BARGEE_SIM_SEED").is_some());
        match outcome.violation {
            Some(found) if env_number("BARGEE_SIM_SURVEY").is_some() => {
                println!("{}\nseed {seed}: {found}", outcome.trace.join("\n"))
            }
            Some(found) => panic!("seed {seed}:\n{}", failure_report(seed, &script, found.checker)),
            None => {}
        }
    }
}

/// Returns two workloads of one application, of which the second depends on the first.
fn pair(version: u8, images: [Image; 2]) -> Action {
    let dependency = TestDependency(0, Condition::Running, OnUpdate::Restart);
    // A workload with data is not retried, so the first attempt decides.
    let first = TestWorkload { version, image: images[0], needs_disk: true, ..DEFAULTS };
    let depends_on = [Some(dependency), None];
    Action::apply(vec![first, TestWorkload { key: 1, image: images[1], depends_on, ..first }])
}

fn running_images(world: &World) -> Vec<String> {
    let live = world.engine.model.all().filter(|container| container.is_live());
    live.map(|container| container.image.to_string()).collect()
}

#[test]
fn release_is_applied_entirely_or_not_at_all_despite_crashes_and_power_cuts() {
    for seed in seeds(40) {
        let mut random = Random::new(seed);
        let mut world = World::new(&script_of(seed), None, true);
        let mut images = [Image::App; 2];
        world.play_action(0, &Action::DeployAtomically);
        world.play_action(5_000, &pair(0, images));
        let bad = [Image::DelayedCrash, Image::AlmostStable, Image::Unstartable, Image::Unpullable];
        let is_bad = !random.one_in(3);
        if is_bad {
            images[usize::from(random.below_u8(2))] = random.pick(&bad);
        }
        world.play_action(120_000, &pair(1, images));
        world.advance(5_000 * random.below(2) + world.max_latency_ms * 2);
        for _ in 0..3 {
            let commit_durable = random.one_in(2);
            let fault = match random.one_in(2) {
                true => Action::KillAgent { commit_durable, restart_delay_ms: 100 },
                false => {
                    Action::PowerCut { commit_durable, agent_delay_ms: 100, engine_delay_ms: 100 }
                }
            };
            let longest_ms = random.pick(&[500, 5_000, 40_000]);
            world.play_action(200 + random.below(longest_ms), &fault);
        }
        // The first deploy may have been lost before it was acknowledged.
        world.play_action(30_000, &pair(1, images));
        world.advance(240_000);
        let expected = if is_bad { "app:0" } else { "app:1" };
        assert!(
            world.violation.is_none() && running_images(&world) == [expected; 2],
            "seed {seed}: {images:?} ended with {:?}\n{}",
            running_images(&world),
            world.trace().join("\n")
        );
    }
}
