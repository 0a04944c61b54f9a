//! Randomized tests of dependencies. After any sequence of requests and crashes, every workload
//! must run its desired generation and none may be left waiting.

use super::interactions::assert_no_dependency_waits;
use super::*;
use crate::domain::spec::OnUpdate;

use Condition::Running;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A SplitMix64 generator, so that a seed produces the same test run on every platform.
struct Random(u64);

impl Random {
    fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((z ^ (z >> 31)) % n as u64).unwrap()
    }
}

/// Builds the manifest for `NAMES[index]` with random dependencies. A workload depends only on
/// names later in the alphabet, so there are no cycles.
fn random_manifest(random: &mut Random, index: usize, tag: u32) -> Arc<WorkloadManifest> {
    workload(NAMES[index], |spec| {
        spec.image = format!("image:{tag}");
        for other in &NAMES[index + 1..] {
            if random.below(2) == 0 {
                let on_update = [OnUpdate::Restart, OnUpdate::Ignore][random.below(4) / 3];
                let dependency = Dependency { condition: Running, on_update, required: true };
                spec.depends_on.insert(key(other), dependency);
            }
        }
    })
}

fn random_step(world: &mut World, random: &mut Random) {
    let index = random.below(NAMES.len());
    let name = NAMES[index];
    let exists = world.workload_statuses.values().any(|v| v.manifest.key.name.as_str() == name);
    match random.below(14) {
        0..4 => {
            let image_tags = [1, 2, 3, 8, 9];
            let count = 1 + random.below(3);
            let mut all = Vec::new();
            for index in index..NAMES.len().min(index + count) {
                let tag = image_tags[random.below(image_tags.len())];
                all.push(random_manifest(random, index, tag));
            }
            world.apply(&all.iter().collect::<Vec<_>>());
        }
        4 if exists => {
            let live = world.status_of(name).state == State::RunningOk;
            if live {
                world.exit(name, 1);
            }
        }
        5..10 if exists => {
            let verbs = [
                WorkloadAction::Stop,
                WorkloadAction::Start,
                WorkloadAction::Restart,
                WorkloadAction::Remove,
                WorkloadAction::Rebuild,
            ];
            let action = verbs[random.below(verbs.len())].clone();
            let uid = world.status_of(name).uid.clone();
            world.send_request(match random.below(4) {
                0 if matches!(action, WorkloadAction::Stop | WorkloadAction::Remove) => {
                    Request::Cascade(action, uid)
                }
                _ => Request::Action(action, uid),
            });
        }
        10 => world.engine.ignores_sigterm = vec![name],
        11 => world.crash_and_restart(),
        12 => drop(world.send_request(Request::Quiesce(Millis(30_000)))),
        _ => {}
    }
    world.advance([0, 1_000, 9_000, 40_000][random.below(4)]);
}

#[test]
fn all_workloads_run_after_random_requests() {
    for seed in 0..60 {
        let mut random = Random(seed);
        let mut world =
            if seed % 2 == 0 { World::new() } else { World::with_recreate_on_restart() };
        world.engine.exiting_images.insert("image:8".to_owned(), (3_000, 1));
        world.engine.rejected_images.push("image:9".to_owned());
        for _ in 0..25 {
            random_step(&mut world, &mut random);
        }
        // Finally, apply a working manifest for every workload and request that all of them run.
        world.advance(3_600_000);
        let all: Vec<_> =
            (0..NAMES.len()).map(|index| random_manifest(&mut random, index, 4)).collect();
        let Request::Apply(mut apply) = world.build_apply(&all.iter().collect::<Vec<_>>()) else {
            panic!("expected an apply request");
        };
        apply.start = true;
        world.send_request(Request::Apply(apply));
        world.advance(3_600_000);
        let states: Vec<_> = world
            .workload_statuses
            .values()
            .map(|v| {
                (
                    v.manifest.key.to_string(),
                    v.state,
                    v.reason.clone(),
                    v.observed_generation == v.generation,
                )
            })
            .collect();
        let converged = states.iter().all(|s| s.1 == State::RunningOk && s.3) && states.len() == 5;
        assert!(converged, "seed {seed}: {states:#?}");
        assert_no_dependency_waits(&world);
    }
}
