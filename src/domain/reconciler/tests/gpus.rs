//! Tests how the device's two GPUs are assigned to workloads and move between them.

use super::releases::{member_with, running};
use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::status::GpuWait;

const MINUTE: u64 = 60_000;

fn with_gpus(image: &str, count: u32) -> Arc<WorkloadManifest> {
    member_with(image, |spec| spec.reservations.gpus = count)
}

/// Returns a test world for each kind of engine, in which `manifests` are stable.
fn worlds(manifests: &[&Arc<WorkloadManifest>]) -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.apply(manifests);
        world.advance(MINUTE);
        world
    })
}

/// Returns the image and the GPU numbers of each running container, such as `a:1=0,1 b:1=`.
fn assigned(world: &World) -> String {
    let live = world.engine.model.all().filter(|container| container.state.is_live());
    let mut all: Vec<_> =
        live.map(|one| format!("{}={}", one.image, one.labels().gpus.join(","))).collect();
    all.sort();
    all.join(" ").replace("a/gpu=", "")
}

/// Advances the time in small steps, and checks after each that no GPU is used twice.
fn advance_checked(world: &mut World, ms: u64) {
    for _ in 0..ms / 500 {
        let live = world.engine.model.all().filter(|container| container.state.is_live());
        let mut used: Vec<_> = live.flat_map(|one| one.labels().gpus.to_vec()).collect();
        used.sort();
        assert!(used.windows(2).all(|pair| pair[0] != pair[1]), "{}", assigned(world));
        world.advance(500);
    }
}

#[test]
fn workload_keeps_its_gpu_through_restarts_updates_and_rollbacks() {
    for mut world in worlds(&[&with_gpus("a:1", 1), &with_gpus("b:1", 1)]) {
        assert_eq!(assigned(&world), "a:1=0 b:1=1");
        world.request_action("a", WorkloadAction::Remove);
        world.exit("b", 1);
        world.advance(MINUTE);
        let mut world = world.restart_agent(BOOT);
        assert_eq!(assigned(&world), "b:1=1");
        world.engine.crashing_images.push("b:3".to_owned());
        for image in ["b:2", "b:3"] {
            world.apply(&[&with_gpus(image, 1)]);
            advance_checked(&mut world, 45_000);
            assert_eq!(assigned(&world), "b:2=1");
        }
    }
}

#[test]
fn gpus_cannot_be_overcommitted() {
    let [mut world, _] = worlds(&[&with_gpus("a:1", 2)]);
    let Request::Apply(apply) = world.build_apply(&[&with_gpus("b:1", 1)]) else { panic!() };
    let response = world.send_request(Request::Apply(Apply { overcommit: true, ..apply }));
    assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
}

#[test]
fn gpu_that_is_passed_by_name_is_assigned_last() {
    let named = member_with("a:1", |spec| {
        spec.security_context_mut().cdi_devices = vec!["a/gpu=0".to_owned()];
    });
    let [world, _] = worlds(&[&named, &with_gpus("b:1", 1)]);
    assert_eq!(assigned(&world), "a:1= b:1=1");
}

#[test]
fn gpu_moves_only_after_its_holder_can_no_longer_roll_back() {
    for (fails, expected) in [(false, "a:2=0 b:2=1"), (true, "a:1=0,1 b:1=")] {
        for mut world in worlds(&[&with_gpus("a:1", 2), &with_gpus("b:1", 0)]) {
            if fails {
                world.engine.exiting_images.insert("a:2".into(), (10_000, 1));
            }
            world.apply(&[&with_gpus("a:2", 1), &with_gpus("b:2", 1)]);
            advance_checked(&mut world, 5_000);
            assert_eq!(assigned(&world), "a:2=0 b:1=");
            advance_checked(&mut world, 45_000);
            assert_eq!(assigned(&world), expected);
        }
    }
}

#[test]
fn release_moves_a_gpu_and_its_rollback_moves_it_back() {
    for (fails, expected) in [(false, "a:2= b:2=0,1"), (true, "a:1=0,1 b:1=")] {
        for mut world in worlds(&[&with_gpus("a:1", 2), &with_gpus("b:1", 0)]) {
            if fails {
                world.engine.exiting_images.insert("b:2".into(), (10_000, 1));
            }
            let request = world.build_apply(&[&with_gpus("a:2", 0), &with_gpus("b:2", 2)]);
            let Request::Apply(apply) = request else { panic!() };
            world.send_request(Request::Apply(Apply { atomic: true, ..apply }));
            advance_checked(&mut world, 50_000);
            assert_eq!(assigned(&world), expected);
        }
    }
}

#[test]
fn new_workload_waits_until_a_removed_one_has_released_the_gpu() {
    for mut world in worlds(&[&with_gpus("old:1", 2)]) {
        world.engine.ignores_sigterm.push("old");
        world.request_action("old", WorkloadAction::Remove);
        world.apply(&[&with_gpus("new:1", 1)]);
        assert_eq!(running(&world), "old:1");
        assert_reason!(
            world.status_of("new"),
            StatusReason::Blocked(Blocker::Gpu(GpuWait::Release { .. }))
        );
        advance_checked(&mut world, 20_000);
        assert_eq!(assigned(&world), "new:1=0");
    }
}
