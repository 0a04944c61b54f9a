//! Tests how downloads of models and knowledge bases are scheduled, retried and recorded.

use super::*;
use crate::domain::ids::TaskId;
use crate::domain::protocol::catalog::CatalogEvent;
use crate::domain::spec::Registry;
use crate::domain::status::PullProgress;
use crate::limits;

fn pulling_a() -> World {
    let mut world = World::new();
    assert_eq!(world.deploy(&[model("a", "1")], &[]), Ok(vec![Change::Created]));
    world
}

fn request_pull(world: &mut World) -> TaskId {
    match world.request_catalog(CatalogRequest::Pull(key("a"))) {
        Response::Accepted(task) => task,
        other => panic!("{other:?}"),
    }
}

fn retry_in(world: &World) -> Option<u64> {
    let ItemState::Failed { retry_at, .. } = world.item_state("a") else { panic!("not failed") };
    retry_at.map(|at| at.0 - world.now)
}

#[test]
fn node_without_catalog_items_gets_no_layout() {
    let mut world = World::new();
    world.apply(&[&web("web:1", &[])]);
    world.crash_and_restart();
    assert_eq!(world.catalog.layout_count, 0);
}

#[test]
fn two_items_are_pulled_at_a_time() {
    let mut world = World::new();
    world.deploy(&["a", "b", "c"].map(|name| model(name, "1")), &[]).unwrap();
    assert_eq!((world.pulled_items(), world.item_state("c")), (vec!["a", "b"], ItemState::Pending));
    world.end_item_pull("a", Ok("a1"));
    assert_eq!((world.pulled_items(), world.item_state("a")), (vec!["b", "c"], ItemState::Ready));
}

#[test]
fn changed_spec_cancels_the_pull_and_ignores_its_result() {
    let mut world = pulling_a();
    let task = request_pull(&mut world);
    assert_eq!(world.deploy(&[model("a", "1")], &[]), Ok(vec![Change::Unchanged]));
    assert!(world.catalog.canceled.is_empty());
    assert_eq!(world.deploy(&[model("a", "2")], &[]), Ok(vec![Change::UpdatedInPlace]));
    assert_eq!((world.catalog.canceled.len(), world.task_state(task)), (1, TaskState::Superseded));
    assert_eq!(world.item_state("a"), ItemState::Pending);
    world.end_item_pull("a", Ok("a1"));
    assert_eq!(world.status.catalog[0].content, None);
    assert_eq!(world.catalog.pulls[&PullId(2)].spec, model("a", "2").spec);
    world.end_item_pull("a", Ok("a2"));
    assert_eq!(world.contents_on_disk(), ["a2"]);
}

#[test]
fn transient_failures_are_retried_with_backoff_and_without_writes() {
    let mut world = pulling_a();
    let commits = world.store.commits;
    for seconds in [10, 20, 40, 80, 160, 320, 600, 600] {
        world.end_item_pull("a", Err(OFFLINE));
        assert_eq!(retry_in(&world), Some(seconds * 1_000));
        world.advance(seconds * 1_000);
    }
    assert_eq!(world.store.commits, commits);
    assert_eq!(world.logs.iter().filter(|line| line.contains("model/a: ")).count(), 1);
}

#[test]
fn unusable_data_is_downloaded_again_after_a_delay_that_grows_with_its_size() {
    let mut world = pulling_a();
    for (mib, seconds) in [(0, 10), (100, 1_000), (100, 2_000), (1 << 40, 7 * 24 * 3_600)] {
        let progress = PullProgress { done_bytes: mib << 20, total_bytes: u64::MAX };
        let id = *world.catalog.pulls.keys().next().unwrap();
        world.feed(Event::Catalog(CatalogEvent::Progress(id, progress)));
        world.end_item_pull("a", Err(ItemErrorReason::DigestMismatch));
        assert_eq!(retry_in(&world), Some(seconds * 1_000));
        world.deploy(&[model("a", "1")], &[]).unwrap();
    }
}

#[test]
fn failed_refresh_does_not_hold_up_workloads_unless_the_files_are_lost() {
    let mut world = with_running_web(World::new());
    request_pull(&mut world);
    world.crash_and_restart();
    world.end_item_pull("a", Err(OFFLINE));
    world.deploy(&[], &[&web("web:2", &["a"])]).unwrap();
    assert_eq!(world.live_images(), ["web:2"]);
    world.catalog.contents.clear();
    world.crash_and_restart();
    world.end_item_pull("a", Err(OFFLINE));
    assert!(matches!(world.deploy(&[], &[&web("web:3", &["a"])]), Err(Rejection::Conflict(_))));
}

#[test]
fn return_to_the_downloaded_revision_needs_no_registry() {
    let mut world = with_running_web(World::new());
    world.deploy(&[model("a", "2")], &[]).unwrap();
    world.end_item_pull("a", Err(OFFLINE));
    world.deploy(&[model("a", "1")], &[]).unwrap();
    assert_eq!((world.item_state("a"), world.pulled_items()), (ItemState::Ready, vec![]));
}

#[test]
fn start_that_misses_a_host_path_checks_the_files_again() {
    let mut world = with_running_web(World::new());
    world.catalog.contents.clear();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::HostPath]);
    world.request_action("web", WorkloadAction::Restart);
    world.end_item_pull("a", Ok("a1"));
    world.advance(MINUTE);
    assert_eq!((world.state("web"), world.contents_on_disk()), (State::RunningOk, vec!["a1"]));
}

#[test]
fn denied_download_is_retried_later_or_by_an_unchanged_apply() {
    let mut world = pulling_a();
    world.end_item_pull("a", Err(DENIED));
    assert_eq!(retry_in(&world), Some(10_000));
    assert_eq!(world.deploy(&[model("a", "1")], &[]), Ok(vec![Change::Started]));
    assert_eq!(world.pulled_items(), ["a"]);
}

#[test]
fn download_that_the_build_cannot_do_is_retried_only_by_the_next_agent() {
    let mut world = pulling_a();
    world.end_item_pull("a", Err(ItemErrorReason::NotCompiledIn));
    assert_eq!(retry_in(&world), None);
    world.crash_and_restart();
    assert_eq!(world.pulled_items(), ["a"]);
}

#[test]
fn change_to_the_registry_retries_at_once() {
    let mut world = pulling_a();
    world.end_item_pull("a", Err(DENIED));
    for (name, expected) in [("other", vec![]), ("huggingface", vec!["a"])] {
        let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
        let registries = vec![Registry::new(label(name), format!("{name}.example"))];
        world.send_request(Request::Apply(Apply { registries, ..apply }));
        assert_eq!(world.pulled_items(), expected);
    }
    assert_eq!(world.catalog.pulls[&PullId(2)].registry.host, "huggingface.example");
}

#[test]
fn pull_is_canceled_after_six_hours() {
    let mut world = pulling_a();
    world.advance(limits::ITEM_PULL_TIMEOUT_MS - 1);
    assert!(world.catalog.canceled.is_empty());
    world.advance(1);
    assert_eq!((world.catalog.canceled.len(), retry_in(&world)), (1, Some(10_000)));
}

#[test]
fn requested_pull_resumes_after_a_restart_and_ready_item_is_not_pulled() {
    let mut world = with_running_web(World::new());
    world.reboot_device();
    assert_eq!((world.pulled_items(), world.state("web")), (vec![], State::RunningOk));
    request_pull(&mut world);
    world.crash_and_restart();
    assert_eq!(world.pulled_items(), ["a"]);
}

#[test]
fn pull_task_ends_with_its_download() {
    let mut world = with_running_web(World::new());
    let failed = request_pull(&mut world);
    assert_eq!(request_pull(&mut world), failed);
    world.end_item_pull("a", Err(OFFLINE));
    assert_eq!(world.task_state(failed), TaskState::Failed);
    assert_eq!(world.tasks[&failed].pull_error_reason, Some(PullErrorReason::Connect));
    let task = request_pull(&mut world);
    assert_eq!(world.task_state(task), TaskState::Running);
    world.end_item_pull("a", Ok("moved"));
    assert_eq!((world.task_state(task), world.mounted()), (TaskState::Done, vec!["moved"]));
    let repeated = request_pull(&mut world);
    world.end_item_pull("a", Ok("moved"));
    for (task, text) in [(failed, "model/a: "), (task, "updated"), (repeated, "unchanged")] {
        assert!(world.tasks[&task].message.contains(text), "{text}");
    }
}

#[test]
fn progress_is_published_at_a_bounded_rate_and_not_stored() {
    let mut world = pulling_a();
    let task = request_pull(&mut world);
    let commits = world.store.commits;
    let progress = |done_bytes| PullProgress { done_bytes, total_bytes: 100 };
    for (delay, reported, shown) in
        [(0, 1, 1), (limits::ITEM_PROGRESS_INTERVAL_MS - 1, 2, 1), (1, 3, 3)]
    {
        world.advance(delay);
        world.feed(Event::Catalog(CatalogEvent::Progress(PullId(1), progress(reported))));
        assert_eq!(world.item_state("a"), ItemState::Pulling(progress(shown)));
        assert_eq!(world.tasks[&task].progress, Some(progress(shown)));
    }
    assert_eq!(world.store.commits, commits);
}

#[test]
fn finished_download_is_kept_until_the_store_records_it() {
    let mut world = pulling_a();
    world.store.fails = true;
    world.end_item_pull("a", Ok("a1"));
    world.advance(MINUTE);
    assert!(matches!(world.item_state("a"), ItemState::Pulling(_)));
    world.store.fails = false;
    world.advance(MINUTE);
    assert_eq!((world.item_state("a"), world.contents_on_disk()), (ItemState::Ready, vec!["a1"]));
}

#[test]
fn unrecorded_download_survives_an_agent_crash() {
    let mut world = pulling_a();
    world.store.fails = true;
    world.end_item_pull("a", Ok("a1"));
    world.store.fails = false;
    world.crash_and_restart();
    assert_eq!((world.pulled_items(), world.contents_on_disk()), (vec!["a"], vec!["a1"]));
}

#[test]
fn missing_content_is_pulled_again() {
    let mut world = with_running_web(World::new());
    world.catalog.contents.clear();
    world.catalog.mounts.clear();
    world.reboot_device();
    assert_reason!(
        world.status_of("web"),
        StatusReason::Blocked(Blocker::Catalog(CatalogWait::Pulling(_)))
    );
    world.end_item_pull("a", Ok("a1"));
    assert_eq!((world.state("web"), world.mounted()), (State::RunningOk, vec!["a1"]));
}

#[test]
fn nothing_is_pulled_or_switched_while_reconciliation_is_paused() {
    let mut world = with_running_web(World::new());
    request_pull(&mut world);
    world.quiesce(10 * MINUTE);
    world.end_item_pull("a", Ok("a2"));
    world.deploy(&[model("b", "1")], &[]).unwrap();
    assert_eq!((world.pulled_items(), world.mounted()), (vec![], vec!["a1"]));
    world.resume();
    assert_eq!((world.pulled_items(), world.mounted()), (vec!["b"], vec!["a2"]));
}
