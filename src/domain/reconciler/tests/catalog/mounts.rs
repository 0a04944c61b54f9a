//! Tests how workloads wait for their models and knowledge bases, and how new content reaches them.

use super::*;
use crate::domain::protocol::{ManagedSnapshot, ManagedWorkload};

fn assert_waits(world: &World, state: State, runtime: RuntimeState, wait: CatalogWait) {
    let status = world.status_of("web");
    let expected = (state, runtime, &StatusReason::Blocked(Blocker::Catalog(wait)));
    assert_eq!((status.state, status.runtime_state, &status.reason), expected);
}

#[test]
fn first_container_waits_until_its_directory_is_confirmed() {
    let (mut world, waiting) = (World::new(), State::PendingWaitingToStart);
    world.deploy(&[model("a", "1"), model("b", "1")], &[&web("web:1", &["a", "b"])]).unwrap();
    world.end_item_pull("a", Ok("a1"));
    assert_waits(&world, waiting, RuntimeState::Queued, CatalogWait::Pulling(key("b")));
    world.catalog.holds_layouts = true;
    world.end_item_pull("b", Ok("b1"));
    assert_waits(&world, waiting, RuntimeState::Queued, CatalogWait::Mounting(ItemKind::Model));
    assert_eq!(world.container_count(), 0);
    world.release_layouts();
    assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a1", "b1"]));

    let layouts = world.catalog.layout_count;
    world.advance(MINUTE);
    let commits = world.store.commits;
    world.advance(10 * MINUTE);
    assert_eq!((world.catalog.layout_count, world.store.commits), (layouts, commits));
}

#[test]
fn wait_for_an_item_is_reported_once_the_earlier_workload_is_gone() {
    let mut world = with_running_web(World::new());
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.request_action("web", WorkloadAction::Remove);
    world.deploy(&[model("b", "1")], &[&web("web:1", &["b"])]).unwrap();
    let waits = StatusReason::Blocked(Blocker::OldWorkload);
    assert!(world.workload_statuses.values().any(|status| status.reason == waits));
    world.advance(MINUTE);
    let wait = CatalogWait::Pulling(key("b"));
    assert_waits(&world, State::PendingWaitingToStart, RuntimeState::Queued, wait);
}

#[test]
fn failed_item_fails_the_waiting_workload_until_it_is_ready() {
    let mut world = World::new();
    world.deploy(&[model("a", "1"), model("b", "1")], &[&web("web:1", &["a", "b"])]).unwrap();
    for (error, state) in [
        (DENIED, State::PendingWaitingToStart),
        (ItemErrorReason::UnknownRegistry, State::PendingStartingFailed),
    ] {
        world.end_item_pull("b", Err(error));
        let status = world.status_of("web");
        assert_reason!(status, StatusReason::Blocked(Blocker::Catalog(CatalogWait::Failed { .. })));
        assert_eq!((status.state, status.runtime_state), (state, RuntimeState::Failed));
        world.advance(MINUTE);
    }
    world.request_catalog(CatalogRequest::Pull(key("b")));
    world.end_item_pull("a", Ok("a1"));
    world.end_item_pull("b", Ok("b1"));
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn running_container_switches_in_place_once_all_items_are_ready() {
    let mut world = with_running_web(World::new());
    world.engine.calls.clear();
    world.deploy(&[model("a", "2"), model("b", "1")], &[&web("web:1", &["a", "b"])]).unwrap();
    world.end_item_pull("a", Ok("a2"));
    assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a1"]));
    world.end_item_pull("b", Ok("b1"));
    assert_eq!((world.mounted(), world.contents_on_disk()), (vec!["a2", "b1"], vec!["a2", "b1"]));
    assert_eq!(world.engine.calls, [""; 0]);
}

#[test]
fn workload_restarts_with_old_content_while_a_newer_pull_is_unfinished() {
    for mut world in on_both_engines() {
        world.deploy(&[model("a", "2"), model("b", "1")], &[&web("web:1", &["a", "b"])]).unwrap();
        world.end_item_pull("a", Err(DENIED));
        world.exit("web", 1);
        world.advance(MINUTE);
        assert_eq!(world.state("web"), State::RunningOk);
        world.reboot_device();
        assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a1"]));
    }
}

#[test]
fn new_content_skips_the_backoff_but_an_agent_restart_does_not() {
    let mut world = with_running_web(World::new());
    world.exit("web", 1);
    world.advance(15_000);
    world.exit("web", 1);
    world.advance(6_000);
    world.crash_and_restart();
    world.deploy(&[model("a", "2")], &[]).unwrap();
    world.catalog.holds_layouts = true;
    world.end_item_pull("a", Ok("a2"));
    assert_reason!(world.status_of("web"), StatusReason::Restarting { .. });
    world.release_layouts();
    assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a2"]));
}

#[test]
fn old_container_keeps_running_and_restarting_until_the_update_has_its_items() {
    for mut world in on_both_engines() {
        world.deploy(&[model("b", "1")], &[&web("web:2", &["b"])]).unwrap();
        let step = UpdateStep::Blocked(Blocker::Catalog(CatalogWait::Pulling(key("b"))));
        let waiting = StatusReason::Updating(2, step);
        assert_eq!(world.status_of("web").reason, waiting);
        world.exit("web", 1);
        world.advance(MINUTE);
        assert_eq!(world.live_images(), ["web:1"]);
        world.reboot_device();
        assert_eq!((world.live_images(), world.mounted()), (vec!["web:1"], vec!["a1"]));

        world.end_item_pull("b", Ok("b1"));
        assert_eq!((world.live_images(), world.mounted()), (vec!["web:2"], vec!["a1", "b1"]));
        world.advance(2 * MINUTE);
        assert_eq!(world.mounted(), ["b1"]);
    }
}

#[test]
fn rebuild_reports_that_it_waits_for_its_directory() {
    let mut world = with_running_web(World::new());
    world.catalog.holds_layouts = true;
    world.crash_and_restart();
    world.request_action("web", WorkloadAction::Rebuild);
    let step = UpdateStep::Blocked(Blocker::Catalog(CatalogWait::Mounting(ItemKind::Model)));
    assert_eq!(world.status_of("web").reason, StatusReason::Updating(2, step));
}

#[test]
fn managed_update_with_a_rebuild_also_keeps_the_old_container_restarting() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        for (manifest, rebuild) in [(web("web:1", &[]), false), (web("web:2", &["a"]), true)] {
            let web = ManagedWorkload {
                display_name: "web".into(),
                manifest: Ok(manifest),
                plain_manifest: None,
                rebuild,
            };
            let (workloads, items) = ([(Uid::new("web"), web)].into(), vec![model("a", "1")]);
            let snapshot = ManagedSnapshot { workloads, items, ..Default::default() };
            world.feed(Event::Managed(Box::new(snapshot)));
            world.advance(MINUTE);
        }
        world.exit("web", 1);
        world.advance(MINUTE);
        assert_eq!(world.live_images(), ["web:1"]);
        world.end_item_pull("a", Ok("a1"));
        world.advance(MINUTE);
        assert_eq!(world.live_images(), ["web:2"]);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn stopped_workload_does_not_run_its_old_container_on_the_way_to_an_update() {
    let mut world = with_running_web(World::new());
    world.request_action("web", WorkloadAction::Stop);
    world.deploy(&[model("b", "1")], &[&web("web:2", &["b"])]).unwrap();
    world.request_action("web", WorkloadAction::Start);
    assert_eq!(world.running_count(), 0);
    world.end_item_pull("b", Ok("b1"));
    assert_eq!(world.live_images(), ["web:2"]);
}

#[test]
fn rollback_still_has_its_items() {
    for new_items in [&[][..], &["b"]] {
        for mut world in on_both_engines() {
            world.deploy(&[model("b", "1")], &[&web("web:2", new_items)]).unwrap();
            world.end_item_pull("b", Ok("b1"));
            let removal = world.request_catalog(CatalogRequest::Remove(key("a")));
            assert!(matches!(removal, Response::Rejected(Rejection::Conflict(_))));
            world.exit("web", 1);
            assert_eq!((world.live_images(), world.mounted()[0]), (vec!["web:1"], "a1"));
            world.request_catalog(CatalogRequest::Prune { kind: ItemKind::Model, dry_run: false });
            world.reboot_device();
            assert_eq!((world.live_images(), world.mounted()[0]), (vec!["web:1"], "a1"));
        }
    }
}

#[test]
fn directory_holds_copies_as_long_as_a_container_can_write_to_it() {
    let mut world = with_running_web(World::new());
    let is_writable = |world: &World| world.catalog.mounts.values().all(|one| one.is_writable);
    for read_only in [false, true] {
        world.apply(&[&workload("web", |spec| mount_models(spec, &["a"], read_only))]);
        assert!(is_writable(&world));
        world.advance(2 * MINUTE);
        assert_eq!(is_writable(&world), !read_only);
    }
}

#[test]
fn failed_mount_is_reported_and_retried_with_backoff() {
    let mut world = World::new();
    world.catalog.fails_mounts = true;
    world.deploy(&[model("a", "1")], &[&web("web:1", &["a"])]).unwrap();
    world.end_item_pull("a", Ok("a1"));
    world.advance(60 * MINUTE);
    let wait = CatalogWait::MountFailed(ItemKind::Model, "disk full".to_owned());
    assert_waits(&world, State::PendingWaitingToStart, RuntimeState::Failed, wait);
    assert!(world.catalog.layout_count < 30, "{}", world.catalog.layout_count);
    world.catalog.fails_mounts = false;
    world.advance(10 * MINUTE);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn workload_restarts_with_old_content_if_the_new_content_cannot_be_mounted() {
    let mut world = with_running_web(World::new());
    world.catalog.fails_mounts = true;
    world.deploy(&[model("a", "2")], &[]).unwrap();
    world.end_item_pull("a", Ok("a2"));
    world.reboot_device();
    assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a1"]));
}

#[test]
fn container_from_a_lost_database_keeps_its_files_and_gets_new_content() {
    let mut world = with_running_web(World::new());
    let container = world.container_id("web");
    world.engine.find_mut(container.as_str()).labels_mut().store = StoreId::new("ffffffffffffffff");
    world.store = Store::default();
    world.crash_and_restart();
    world.deploy(&[model("other", "1")], &[]).unwrap();
    world.end_item_pull("other", Ok("other"));
    assert_eq!((world.mounted(), world.contents_on_disk()), (vec!["a1"], vec!["a1", "other"]));

    world.deploy(&[model("a", "2")], &[&web("web:1", &["a"])]).unwrap();
    world.advance(2 * MINUTE);
    assert!(world.store.durable.is_complete);
    world.crash_and_restart();
    world.end_item_pull("a", Ok("a2"));
    assert_eq!((world.container_id("web"), world.mounted()), (container, vec!["a2", "a2"]));
}
