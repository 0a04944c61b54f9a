//! Tests host paths that respond slowly, or that change while a container runs.

use super::*;
use crate::domain::runtime::{MountCheck, StaleMount};

#[test]
fn slow_host_path_delays_an_update_without_failing_it() {
    for (mut world, point) in [
        (World::new(), FaultPoint::Create),
        (World::new(), FaultPoint::Start),
        (World::with_recreate_on_restart(), FaultPoint::Start),
    ] {
        world.apply(&[&workload("web", |_| {})]);
        world.advance(31_000);
        world.fail_next(point, &[EngineErrorKind::HostPathSlow]);
        world.apply(&[&workload("web", |spec| spec.mounts.push(disk_mount()))]);
        assert_reason!(
            world.status_of("web"),
            StatusReason::Blocked(Blocker::HostPath(_))
                | StatusReason::Updating(_, UpdateStep::Blocked(Blocker::HostPath(_)))
        );
        world.advance(crate::limits::HOST_PATH_POLL_INTERVAL_MS);
        let status = world.status_of("web");
        assert_eq!((status.observed_generation, &status.rollout.failed_update), (2, &None));
    }
}

#[test]
fn stale_mount_counts_only_for_the_run_that_was_checked() {
    let (mut world, web) = (World::new(), workload("web", |spec| spec.mounts.push(disk_mount())));
    world.apply(&[&web]);
    let (uid, pid) = (world.status_of("web").uid.clone(), world.status_of("web").container.pid);
    for (pid, change) in [(pid + 1, Change::Unchanged), (pid, Change::Restarted)] {
        let stale = Some(StaleMount::Replaced("/mnt/disk".to_owned()));
        world.feed(Event::MountsChecked(vec![MountCheck { uid: uid.clone(), pid, stale }]));
        assert_eq!(world.apply(&[&web]), [(1, change)]);
    }
}
