//! Tests when `update.snapshot` copies and restores a workload's data.

use super::directory::valid_file;
use super::world::{CrashPoint, CrashTiming};
use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::spec::OnUpdateFailure;
use crate::domain::status::SnapshotWait;

const MINUTE: u64 = 60_000;

fn db_with(version: u32, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("db", |spec| {
        spec.image = format!("image:{version}");
        spec.mounts = vec![disk_mount()];
        spec.update.snapshot = vec!["/data".to_owned()];
        change(spec);
    })
}

fn db(version: u32) -> Arc<WorkloadManifest> {
    db_with(version, |_| {})
}

/// Returns a test world for each kind of engine, in which `db` runs `image:1`.
fn worlds() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.apply(&[&db(1)]);
        world.advance(MINUTE);
        world.engine.calls.clear();
        world
    })
}

/// Takes the logged calls that concern a snapshot, or that stop or start a container.
fn take_steps(world: &mut World) -> Vec<String> {
    let is_step = |call: &String| ["data", "SIG", "start"].iter().any(|it| call.starts_with(it));
    world.engine.calls.drain(..).filter(is_step).map(|call| call.replace("data ", "")).collect()
}

fn waits_for(wait: SnapshotWait) -> StatusReason {
    StatusReason::Blocked(Blocker::Snapshot(wait))
}

#[test]
fn each_attempt_takes_a_snapshot_and_only_the_last_two_verified_ones_are_kept() {
    let update = ["Check", "SIGTERM", "Take", "start"];
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        assert_eq!(take_steps(&mut world), update);
        assert!(world.status_of("db").rollout.snapshot.is_some());
        world.exit("db", 1);
        assert_eq!(take_steps(&mut world), ["Restore", "start"]);
        assert_reason!(world.status_of("db"), StatusReason::RolledBack { .. });
        let Request::Apply(apply) = world.build_apply(&[&db(2)]) else { unreachable!() };
        world.send_request(Request::Apply(Apply { start: true, ..apply }));
        world.advance(MINUTE);
        assert_eq!(take_steps(&mut world), update);
        assert_eq!(world.status_of("db").rollout.snapshot, None);
        for _ in 0..3 {
            world.request_action("db", WorkloadAction::Rebuild);
            world.advance(MINUTE);
            assert_eq!(take_steps(&mut world), update);
            assert_eq!(world.engine.data.snapshots.len(), 2);
        }
    }
}

#[test]
fn return_to_the_old_version_keeps_the_snapshot_of_its_data() {
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        world.advance(MINUTE);
        let old_data = world.engine.data.snapshots.clone();
        assert_eq!(old_data.len(), 1);
        world.apply(&[&db(1)]);
        world.exit("db", 1);
        world.advance(MINUTE);
        world.request_action("db", WorkloadAction::Rebuild);
        world.exit("db", 1);
        world.advance(MINUTE);
        assert_eq!(world.engine.data.snapshots, old_data);
        for (version, is_kept) in [(3, true), (4, false)] {
            world.apply(&[&db(version)]);
            world.advance(MINUTE);
            let snapshots = &world.engine.data.snapshots;
            assert_eq!(old_data.keys().all(|id| snapshots.contains_key(id)), is_kept);
        }
    }
}

/// Runs an update that fails, and crashes the agent at `point`. Returns false if it is not reached.
fn crash_during_failing_update(mut world: World, point: CrashPoint, cuts_power: bool) -> bool {
    (world.io_count, world.faults.crash_point) = (0, Some(point));
    let request = world.build_apply(&[&db(2)]);
    world.try_request(request);
    world.advance(MINUTE);
    let Some(crash) = world.crashed_at.clone() else { return false };
    world.faults.crash_point = None;
    if cuts_power {
        world.cut_power();
    }
    world.crash_and_restart();
    world.apply(&[&db(2)]);
    world.advance(2 * MINUTE);
    let status = world.status_of("db");
    assert!(matches!(status.reason, StatusReason::RolledBack { .. }), "{crash}: {status:?}");
    assert!(!world.engine.data.has_seen("image:1", "image:2"), "{crash}");
    assert!(world.engine.data.snapshots.is_empty(), "{crash}");
    true
}

#[test]
fn old_version_never_starts_on_the_failed_versions_data_whenever_the_agent_crashes() {
    for case in 0..8 {
        let [fails_at_start, cuts_power, is_before] = [1, 2, 4].map(|bit| case & bit != 0);
        let timing = if is_before { CrashTiming::Before } else { CrashTiming::After };
        let reaches = |at: &usize| {
            let crashed = worlds().map(|mut world| {
                match fails_at_start {
                    true => world.engine.crashing_images.push("image:2".to_owned()),
                    false => drop(world.engine.exiting_images.insert("image:2".into(), (9_000, 1))),
                }
                crash_during_failing_update(world, CrashPoint { at: *at, timing }, cuts_power)
            });
            crashed.contains(&true)
        };
        assert!((1..).take_while(reaches).count() > 10);
    }
}

#[test]
fn failed_check_stops_nothing_and_failed_copy_starts_the_old_version_again() {
    for mut world in worlds() {
        world.fail_next(FaultPoint::Snapshot, &[EngineErrorKind::Transient]);
        world.apply(&[&db(2)]);
        assert_eq!(take_steps(&mut world), ["Check"]);
        assert_reason!(world.status_of("db"), StatusReason::RolledBack { .. });
        world.faults.hanging_calls.push("data Check");
        world.apply(&[&db(3)]);
        world.fail_next(FaultPoint::Snapshot, &[EngineErrorKind::Transient]);
        world.release_responses();
        assert_eq!(take_steps(&mut world), ["Check", "SIGTERM", "Take", "Discard", "start"]);
        assert_reason!(world.status_of("db"), StatusReason::RolledBack { .. });
    }
}

#[test]
fn verified_snapshot_is_replaced_whenever_the_agent_crashes() {
    let reaches = |at: &usize| {
        let [mut world, _] = worlds();
        world.apply(&[&db(2)]);
        let verified = world.status_of("db").rollout.snapshot.clone().unwrap();
        world.advance(MINUTE);
        world.request_action("db", WorkloadAction::Rebuild);
        world.advance(MINUTE);
        let point = CrashPoint { at: *at, timing: CrashTiming::Before };
        (world.io_count, world.faults.crash_point) = (0, Some(point));
        let request = world.build_apply(&[&db(3)]);
        world.try_request(request);
        let Some(crash) = world.crashed_at.clone() else { return false };
        world.faults.crash_point = None;
        world.crash_and_restart();
        world.apply(&[&db(3)]);
        world.advance(2 * MINUTE);
        assert!(!world.engine.data.snapshots.contains_key(&verified), "{crash}");
        true
    };
    assert!((1..).take_while(reaches).count() > 5);
}

#[test]
fn long_copy_has_no_timeout_and_is_discarded_if_the_workload_is_stopped() {
    for mut world in worlds() {
        world.faults.hanging_calls.push("data Take");
        world.apply(&[&db(2)]);
        world.advance(120 * MINUTE);
        assert_eq!(world.status_of("db").reason, waits_for(SnapshotWait::Copying));
        world.request_action("db", WorkloadAction::Stop);
        world.release_responses();
        assert_eq!(take_steps(&mut world), ["Check", "SIGTERM", "Take", "Discard"]);
        assert_eq!(world.status_of("db").reason, StatusReason::Stopped);
    }
}

#[test]
fn nothing_starts_until_a_failing_restore_has_succeeded() {
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        world.fail_next(FaultPoint::Snapshot, &[EngineErrorKind::Transient; 4]);
        world.exit("db", 1);
        world.request_action("db", WorkloadAction::Restart);
        world.apply(&[&db(3)]);
        let failed = waits_for(SnapshotWait::RestoreFailed("Transient".to_owned()));
        assert_eq!((&world.status_of("db").reason, world.running_count()), (&failed, 0));
        world.advance(10 * MINUTE);
        assert_eq!(world.status_of("db").reason, RUNS_NORMALLY);
        assert!(!world.engine.data.has_seen("image:3", "image:2"));
    }
}

#[test]
fn restore_that_waits_for_the_store_reports_the_error() {
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        world.store.fails = true;
        world.exit("db", 1);
        world.advance(MINUTE);
        let failed = waits_for(SnapshotWait::RestoreFailed("disk full".to_owned()));
        assert_eq!(world.status_of("db").reason, failed);
        world.store.fails = false;
        world.advance(MINUTE);
        assert_reason!(world.status_of("db"), StatusReason::RolledBack { .. });
    }
}

#[test]
fn failing_restore_does_not_block_a_removal() {
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        world.fail_next(FaultPoint::Snapshot, &[EngineErrorKind::Transient; 99]);
        world.exit("db", 1);
        world.request_action("db", WorkloadAction::Remove);
        assert!(world.workload_statuses.is_empty());
    }
}

#[test]
fn return_to_the_old_manifest_restores_the_data_from_before_all_unverified_updates() {
    for mut world in worlds() {
        [2, 3, 1].into_iter().for_each(|version| drop(world.apply(&[&db(version)])));
        assert_eq!(world.status_of("db").reason, RUNS_NORMALLY);
        assert!(world.engine.data.has_seen("image:3", "image:2"));
        assert!(!world.engine.data.has_seen("image:1", "image:2"));
    }
}

#[test]
fn crash_on_restored_data_does_not_apply_the_update_again() {
    for mut world in worlds() {
        world.apply(&[&db(2)]);
        world.exit("db", 1);
        world.exit("db", 1);
        world.advance(MINUTE);
        assert_reason!(world.status_of("db"), StatusReason::RolledBack { .. });
        assert_eq!(world.call_count("create image:2"), 1);
    }
}

fn verify_slowly(spec: &mut Spec) {
    spec.update.verify_for = Some(Millis(10 * MINUTE));
}

#[test]
fn return_to_a_manifest_with_a_shorter_verification_restores_the_data() {
    for pull in [PullPolicy::Missing, PullPolicy::Always] {
        for mut world in worlds() {
            world.apply(&[&db_with(2, verify_slowly)]);
            world.advance(MINUTE);
            world.apply(&[&db_with(1, |spec| spec.pull = pull)]);
            assert_eq!(world.status_of("db").reason, RUNS_NORMALLY);
            assert!(!world.engine.data.has_seen("image:1", "image:2"), "{pull:?}");
        }
    }
}

#[test]
fn snapshot_of_a_kept_update_is_not_released_by_a_shorter_verification() {
    for mut world in worlds() {
        world.apply(&[&db_with(2, |spec| {
            verify_slowly(spec);
            spec.update.on_failure = OnUpdateFailure::Keep;
        })]);
        let snapshot = world.status_of("db").rollout.snapshot.clone().unwrap();
        world.exit("db", 1);
        world.advance(2 * MINUTE);
        for next in [db_with(1, |spec| spec.update.snapshot.clear()), db(3)] {
            world.apply(&[&next]);
            world.advance(MINUTE);
        }
        assert!(world.engine.data.snapshots.contains_key(&snapshot));
    }
}

#[test]
fn snapshot_of_a_failed_update_that_is_kept_outlives_later_updates() {
    for goes_forward in [false, true] {
        for mut world in worlds() {
            if goes_forward {
                let uncovered = Mount::new(MountSource::Volume("index".to_owned()), "/index");
                world.apply(&[&db_with(2, |spec| spec.mounts.push(uncovered))]);
                world.exit("db", 1);
                world.exit("db", 1);
            } else {
                world.apply(&[&db_with(2, |spec| spec.update.on_failure = OnUpdateFailure::Keep)]);
            }
            world.exit("db", 1);
            world.apply(&[&db(3)]);
            world.advance(MINUTE);
            assert!(world.engine.data.has_seen("image:3", "image:2"));
            let mut sizes: Vec<_> =
                world.engine.data.snapshots.values().map(|it| it.len()).collect();
            sizes.sort();
            assert_eq!(sizes, [1, 2], "the data of image:1 alone should still exist");
        }
    }
}

#[test]
fn old_container_that_is_removed_during_the_verification_is_recreated_with_its_data() {
    for fails in [true, false] {
        let [mut world, _] = worlds();
        let (id, uid) = (world.container_id("db"), world.status_of("db").uid.clone());
        world.apply(&[&db(2)]);
        world.engine.take(id.as_str());
        world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Removed }));
        world.advance(10_000);
        world.crash_and_restart();
        if fails {
            world.exit("db", 1);
        } else {
            world.apply(&[&db(1)]);
        }
        let images: Vec<_> = world.engine.model.all().map(|container| &*container.image).collect();
        assert_eq!((images, world.running_count()), (vec!["image:1"], 1));
        assert!(!world.engine.data.has_seen("image:1", "image:2"));
    }
}

#[test]
fn snapshot_is_rejected_for_data_that_another_workload_writes() {
    let other = |path: &str, read_only| {
        let source = MountSource::Host { path: path.to_owned(), mounted: false };
        workload("other", |spec| spec.mounts = vec![Mount { source, read_only, ..disk_mount() }])
    };
    for (other, conflicts) in [
        (other("/mnt/disk/", false), true),
        (other("/mnt", false), true),
        (other("/mnt/disk/wal", false), true),
        (other("/mnt/disk", true), false),
        (other("/mnt/disk2", false), false),
    ] {
        let db = db(1);
        for (first, second) in [(vec![&db], vec![&other]), (vec![&other], vec![&db])]
            .into_iter()
            .chain([(Vec::new(), vec![&db, &other])])
        {
            let mut world = World::new();
            first.iter().for_each(|manifest| drop(world.apply(&[manifest])));
            let request = world.build_apply(&second);
            let response = world.send_request(request);
            let is_rejected = matches!(response, Response::Rejected(Rejection::Conflict(_)));
            assert_eq!(is_rejected, conflicts, "{:?}: {response:?}", other.spec.mounts);
        }
    }
}

/// Returns the first replica of the Compose service `db`, at a scale of one or of several.
fn replica(is_scaled: bool, version: u32) -> Arc<WorkloadManifest> {
    let (name, alternate) = if is_scaled { ("db-1", "db") } else { ("db", "db-1") };
    workload(name, |spec| {
        spec.image = format!("image:{version}");
        spec.ports = vec![tcp_port(5432 + u16::from(is_scaled))];
        spec.mounts = vec![Mount::new(MountSource::Volume(format!("{name}_data")), "/data")];
        spec.update.snapshot = vec!["/data".to_owned()];
        let mut compose = compose_service("default", Some(alternate)).unwrap();
        let owners = [name, alternate].map(|owner| DnsLabel::parse(owner).unwrap());
        compose.anonymous_volumes.insert("/data".to_owned(), owners.into());
        spec.compose = Some(compose);
    })
}

#[test]
fn scaling_is_rejected_if_it_also_updates_a_workload_with_a_snapshot() {
    let is_rejected = |world: &mut World, version| {
        let request = world.build_apply(&[&replica(true, version)]);
        matches!(world.send_request(request), Response::Rejected(Rejection::Conflict(_)))
    };
    let mut world = World::new();
    world.engine.tags.insert("image:1".to_owned(), "old".to_owned());
    world.apply(&[&replica(false, 1)]);
    world.advance(MINUTE);
    assert!(is_rejected(&mut world, 2));
    world.apply(&[&replica(false, 2)]);
    world.exit("db", 1);
    assert!(is_rejected(&mut world, 2), "the version that was rolled back is still an update");
    world.engine.tags.insert("image:1".to_owned(), "moved".to_owned());
    assert!(is_rejected(&mut world, 1));
    world.engine.tags.insert("image:1".to_owned(), "old".to_owned());
    assert!(!is_rejected(&mut world, 1));

    let mut world = World::new();
    for (is_scaled, version, running) in [(false, 1, "db"), (true, 2, "db"), (true, 1, "db-1")] {
        world.scan_files(&[("shop", valid_file(&[&replica(is_scaled, version)]))]);
        world.advance(MINUTE);
        assert_eq!((world.state(running), world.container_count()), (State::RunningOk, 1));
    }
}

#[test]
fn scaling_in_the_manifests_directory_keeps_the_image_whose_tag_has_moved() {
    let mut world = World::new();
    for (is_scaled, tagged, running) in [(false, "old", "db"), (true, "moved", "db-1")] {
        world.engine.tags.insert("image:1".to_owned(), tagged.to_owned());
        world.scan_files(&[("shop", valid_file(&[&replica(is_scaled, 1)]))]);
        world.advance(MINUTE);
        assert_eq!(world.status_of(running).container.image_id, "old");
    }
}
