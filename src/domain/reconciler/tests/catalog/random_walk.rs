//! Applies random changes and faults to workloads that mount models or knowledge bases. The test
//! world checks that no container starts or runs without its directory, and that no recorded
//! content is deleted. After the faults stop, every workload must run with the latest content.

use super::super::random_walk::Random;
use super::super::world::Interleaving;
use super::*;

const MODELS: [&str; 3] = ["a", "b", "c"];
const WORKLOADS: [&str; 2] = ["x", "y"];

/// Ends the oldest download, with content that is named after its revision or with `error`.
fn end_a_pull(world: &mut World, error: Option<ItemErrorReason>) {
    let Some(pull) = world.catalog.pulls.values().next() else { return };
    let name = pull.key.name.to_string();
    let digest = format!("{name}{}", pull.spec.revision.as_deref().unwrap());
    world.end_item_pull(&name, error.map_or(Ok(digest.as_str()), Err));
}

fn take_step(world: &mut World, random: &mut Random) {
    let (name, item) = (*random.pick(&WORKLOADS), *random.pick(&MODELS));
    let mut statuses = world.workload_statuses.values();
    let status = statuses.find(|status| status.manifest.key.name.as_str() == name).cloned();
    match random.below(16) {
        0..=2 => {
            let models: Vec<_> = MODELS.into_iter().filter(|_| random.below(2) == 0).collect();
            let manifest = workload(name, |spec| {
                spec.image = format!("image:{}", random.below(2));
                mount_models(spec, &models, random.below(4) > 0);
            });
            let request = world.build_apply(&[&manifest]);
            world.try_request(request);
        }
        3 => {
            let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
            let items = vec![model(item, &random.below(3).to_string())];
            world.try_request(Request::Apply(Apply { items, ..apply }));
        }
        4 => {
            let requests = [CatalogRequest::Pull(key(item)), CatalogRequest::Remove(key(item))];
            let request = random.pick(&requests).clone();
            world.try_request(Request::Catalog(request));
        }
        5..=7 => end_a_pull(world, *random.pick(&[None, None, None, Some(OFFLINE), Some(DENIED)])),
        8 => {
            use WorkloadAction::{Rebuild, Remove, Restart, Start, Stop};
            let action = random.pick(&[Stop, Start, Restart, Rebuild, Remove]).clone();
            if let Some(status) = status {
                world.try_request(Request::Action(action, status.uid.clone()));
            }
        }
        9 => {
            let id = status.and_then(|status| status.container.id.clone());
            let container = id.and_then(|id| world.engine.find(id.as_str()));
            if container.is_some_and(|found| found.state == ContainerState::Running) {
                world.exit(name, 1);
            }
        }
        10 if random.below(2) == 0 => world.crash_and_restart(),
        10 => world.reboot_device(),
        11 => {
            world.catalog.holds_layouts = random.below(2) == 0;
            world.catalog.fails_mounts = random.below(4) == 0;
            world.store.fails = random.below(6) == 0;
        }
        12 | 13 => {
            world.apply_layout();
            world.advance(0);
        }
        _ => world.advance(random.below(MINUTE)),
    }
}

fn assert_converges(mut world: World, seed: u64) {
    (world.catalog.fails_mounts, world.store.fails) = (false, false);
    world.release_layouts();
    world.advance(MINUTE);
    world.deploy(&MODELS.map(|name| model(name, "9")), &[]).unwrap();
    while !world.catalog.pulls.is_empty() {
        end_a_pull(&mut world, None);
    }
    world.advance(15 * MINUTE);
    assert_eq!(world.contents_on_disk(), ["a9", "b9", "c9"], "seed {seed}");
    let mut expected = Vec::new();
    for status in world.workload_statuses.values() {
        expected.extend(status.manifest.spec.catalog_items().map(|key| format!("{}9", key.name)));
        if status.state != State::StoppedOk {
            let state = (status.state, status.rollout.phase);
            assert_eq!(
                state,
                (State::RunningOk, RolloutPhase::Complete),
                "seed {seed}: {status:?}"
            );
        }
    }
    let mounted = world.mounted();
    assert!(expected.iter().all(|one| mounted.contains(&one.as_str())), "seed {seed}: {mounted:?}");
    assert!(mounted.iter().all(|digest| digest.ends_with('9')), "seed {seed}: {mounted:?}");
    assert_eq!(world.live_duplicates, [""; 0], "seed {seed}");
}

#[test]
fn workloads_with_catalog_items_converge_after_random_changes_and_faults() {
    for seed in 0..10 {
        let mut world =
            if seed % 2 == 0 { World::new() } else { World::with_recreate_on_restart() };
        let mut random = Random(seed);
        world.faults.interleaving =
            *random.pick(&[Interleaving::SlowStore, Interleaving::SlowEngine]);
        world.deploy(&MODELS.map(|name| model(name, "0")), &[]).unwrap();
        // Name the seed if one of the test world's own checks fails.
        println!("seed {seed}");
        (0..80).for_each(|_| take_step(&mut world, &mut random));
        assert_converges(world, seed);
    }
}
