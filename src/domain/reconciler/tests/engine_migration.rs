//! Tests deliberate migration to another container engine: the preconditions for leaving the
//! current engine, and the conditions reported to the user.

use std::collections::{BTreeMap, BTreeSet};

use super::world::Engine;
use super::*;
use crate::domain::engine::migration::{
    MigrationDecision, MigrationInputs, MissingImage, plan_migration,
};
use crate::domain::ids::EngineKind;
use crate::domain::protocol::{DrainOutcome, Effect, MigrationProgress, Rejection};
use crate::domain::record::EngineMigration;
use crate::domain::spec::Image;
use crate::domain::status::{ConditionType, WorkloadStatus};
use crate::domain::timing::Timing;
use crate::limits;

const MINUTE: u64 = 60_000;

/// Returns the next step of a migration from Docker to Podman, assuming that Podman already has all
/// images.
fn planned_step(world: &World, has_live_containers: bool) -> MigrationDecision {
    next_step_with(world, |inputs| inputs.has_live_processes = has_live_containers)
}

/// Returns the next step of a migration from Docker to Podman, after `change` has modified the
/// migration inputs.
fn next_step_with(world: &World, change: impl FnOnce(&mut MigrationInputs)) -> MigrationDecision {
    let statuses: Vec<_> = world.workload_statuses.values().cloned().collect();
    let images = statuses.iter().map(|status| (status.manifest.spec.image_ref(), Ok(()))).collect();
    next_step_from(world, &statuses, &images, change)
}

fn next_step_from(
    world: &World,
    statuses: &[Arc<WorkloadStatus>],
    images: &BTreeMap<Image, Result<(), MissingImage>>,
    change: impl FnOnce(&mut MigrationInputs),
) -> MigrationDecision {
    let mut inputs = MigrationInputs {
        old_engine_wait: Timing::DEFAULT.old_engine_wait,
        from: EngineKind::Docker,
        to: EngineKind::Podman,
        status: &world.status,
        workloads: statuses,
        images,
        has_live_processes: false,
        retry_at: None,
        now: BootInstant(world.now),
    };
    change(&mut inputs);
    plan_migration(&inputs)
}

fn assert_waits(next: &MigrationDecision, expected: &str) {
    assert!(matches!(next, MigrationDecision::Wait(why) if why.contains(expected)), "{next:?}");
}

#[test]
fn migration_waits_for_rollouts_and_quiesce() {
    let mut world = World::new();
    let image = |tag: u32| workload("web", |spec| spec.image = format!("image:{tag}"));
    world.apply(&[&image(1)]);
    world.advance(MINUTE);
    assert_eq!(planned_step(&world, false), MigrationDecision::DrainAndSwitch);
    // The engine migration must wait for the update, because the container kept for rollback exists
    // only on the old engine.
    world.apply(&[&image(2)]);
    assert_waits(&planned_step(&world, false), "default/web: its update is not stable yet");
    world.advance(MINUTE);
    assert_eq!(planned_step(&world, false), MigrationDecision::DrainAndSwitch);
    world.send_request(Request::Quiesce(Millis(MINUTE)));
    assert_waits(&planned_step(&world, false), "bargee resume");
}

#[test]
fn unreachable_engine_is_abandoned_after_timeout_if_nothing_runs() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(MINUTE);
    super::engine::kill_engine(&mut world);
    world.advance(limits::OLD_ENGINE_WAIT_MS / 2);
    assert_waits(&planned_step(&world, false), "waiting up to 60s for it to come back");
    world.advance(limits::OLD_ENGINE_WAIT_MS);
    assert_eq!(planned_step(&world, false), MigrationDecision::SwitchWithoutDrain);
    assert_waits(&planned_step(&world, true), "its containers are still running");
}

/// Returns an engine migration record in which each of `engines` still has leftover containers,
/// named by the space-separated list `containers`.
fn with_leftovers(engines: &[EngineKind], containers: &str) -> EngineMigration {
    let names: Vec<String> = containers.split(' ').map(str::to_owned).collect();
    let old_engines = engines.iter().map(|engine| (*engine, names.clone())).collect();
    EngineMigration { old_engines, ..EngineMigration::default() }
}

#[test]
fn old_engine_leftovers_are_reported_until_removed_or_confirmed() {
    let cleanup_condition = |world: &World| {
        world.status.conditions.message(ConditionType::OldEngineCleanupPending).map(str::to_owned)
    };
    for is_confirmed in [false, true] {
        let mut store = Store::new();
        store.durable.migration =
            with_leftovers(&[EngineKind::Podman], "bargee-web-01234567 bargee-db-01234567");
        let mut world = World::unconnected(store, Engine::default());
        world.feed(Event::Migration(MigrationProgress::CleanupFailed("no socket".to_owned())));
        let text = cleanup_condition(&world).unwrap();
        assert!(text.contains("podman (bargee-web-01234567, bargee-db-01234567)"), "{text}");
        if is_confirmed {
            let response = world.send_request(Request::Confirm(None));
            assert_eq!(
                response,
                Response::Done("skipped the cleanup of the containers left on podman".to_owned())
            );
            world.feed(Event::Migration(MigrationProgress::CleanupFailed("no socket".to_owned())));
        } else {
            world.feed(Event::Migration(MigrationProgress::CleanupDone(EngineKind::Podman)));
        }
        assert_eq!(cleanup_condition(&world), None);
        assert_eq!(
            world.status.old_engines,
            BTreeSet::new(),
            "the old engine should no longer be polled"
        );
        assert_eq!(world.store.durable.migration, EngineMigration::default());
    }
}

#[test]
fn drain_reports_success_only_if_all_workloads_stopped() {
    let drained = |effects: &[Effect]| {
        effects.iter().find_map(|effect| match effect {
            Effect::Drained(outcome) => Some(*outcome == DrainOutcome::Complete),
            _ => None,
        })
    };
    let begin_drain = |world: &mut World| world.reconciler.step(world.clocks(), Event::Drain(None));
    assert_eq!(drained(&begin_drain(&mut World::new())), Some(true));

    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.send_request(Request::Quiesce(Millis(MINUTE)));
    assert_eq!(
        drained(&begin_drain(&mut world)),
        Some(false),
        "a drain cannot complete while quiesced"
    );

    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    super::engine::kill_engine(&mut world);
    assert_eq!(drained(&begin_drain(&mut world)), None);
    world.now += limits::DRAIN_BLOCKED_MS;
    let effects = world.reconciler.step(world.clocks(), Event::Deadline);
    assert_eq!(
        drained(&effects),
        Some(false),
        "a drain cannot complete while the engine is unreachable"
    );
}

#[test]
fn failed_migration_is_retried_after_delay() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(MINUTE);
    let again_at = BootInstant(world.now + MINUTE);
    let next = |world: &World| next_step_with(world, |inputs| inputs.retry_at = Some(again_at));
    assert_waits(&next(&world), "failed to stop all containers on docker");
    world.advance(MINUTE);
    assert_eq!(next(&world), MigrationDecision::DrainAndSwitch);
}

#[test]
fn returning_to_old_engine_clears_its_pending_cleanup() {
    let (docker, podman) = (Some(EngineKind::Docker), Some(EngineKind::Podman));
    let plan_and_leftovers = |configured, known, has_workloads| {
        let mut all = with_leftovers(&EngineKind::ALL, "a");
        let planned_step = all.select_engines(configured, known, has_workloads);
        (planned_step, all.old_engines.into_keys().map(EngineKind::as_str).collect::<Vec<_>>())
    };
    // Without workloads, the agent switches to the configured engine immediately. The agent must
    // not treat that engine as an old one to clean up, because new workloads will run on it.
    assert_eq!(
        plan_and_leftovers(docker, podman, false),
        ((docker, None), vec!["podman", "containerd"])
    );
    assert_eq!(
        plan_and_leftovers(docker, podman, true),
        ((podman, docker), vec!["docker", "containerd"])
    );
    assert_eq!(
        plan_and_leftovers(None, docker, true),
        ((docker, None), vec!["podman", "containerd"])
    );
}

/// Reports to the reconciler that the engine migration needs the user's confirmation to leave named
/// volumes on the old engine. Returns the number of volumes, or 0 if no confirmation is needed.
fn report_pending_volumes(world: &mut World) -> usize {
    let MigrationDecision::AwaitConfirmation(text, volumes) = planned_step(world, false) else {
        return 0;
    };
    let count = volumes.len();
    world.feed(Event::Migration(MigrationProgress::AwaitingConfirmation(
        text,
        EngineKind::Podman,
        volumes,
    )));
    count
}

fn confirm(world: &mut World, kind: ConditionType) -> Response {
    world.send_request(Request::Confirm(Some(kind)))
}

/// Builds a manifest that mounts the given named volume.
fn with_named_volume(name: &str, volume: &str) -> Arc<WorkloadManifest> {
    let source = MountSource::Volume(volume.to_owned());
    let mount = Mount::new(source, "/data");
    workload(name, |spec| spec.mounts = vec![mount])
}

#[test]
fn confirmation_covers_only_reported_volumes() {
    let mut world = World::new();
    world.apply(&[&with_named_volume("a", "data")]);
    world.advance(MINUTE);
    assert_eq!(report_pending_volumes(&mut world), 1);
    assert!(matches!(
        confirm(&mut world, ConditionType::EngineMigrationPending),
        Response::Done(_)
    ));
    assert_eq!(planned_step(&world, false), MigrationDecision::DrainAndSwitch);
    world.apply(&[&with_named_volume("b", "data")]);
    world.advance(MINUTE);
    assert_eq!(
        report_pending_volumes(&mut world),
        2,
        "a volume added after the confirmation should need a new one"
    );
}

#[test]
fn volumes_need_confirmation_even_without_a_container() {
    let mut world = World::with_recreate_on_restart();
    world.apply(&[&with_named_volume("a", "data")]);
    world.request_action("a", WorkloadAction::Stop);
    world.advance(10 * MINUTE);
    world.engine.model.containers.clear();
    world.advance(10 * MINUTE);
    assert_eq!(world.status_of("a").container.id, None);
    assert_eq!(report_pending_volumes(&mut world), 1);
}

#[test]
fn long_name_lists_are_truncated_in_messages() {
    let mut world = World::new();
    let many: Vec<_> = (0..50).map(|n| with_named_volume(&format!("w{n}"), "data")).collect();
    world.apply(&many.iter().collect::<Vec<_>>());
    world.advance(10 * MINUTE);
    let MigrationDecision::AwaitConfirmation(text, volumes) = planned_step(&world, false) else {
        panic!("expected a request for confirmation")
    };
    assert!(volumes.len() == 50 && text.contains(" and 30 more"), "{text}");

    let names: Vec<String> = (0..50).map(|n| format!("bargee-w{n}-01234567")).collect();
    let mut store = Store::new();
    store.durable.migration = with_leftovers(&[EngineKind::Podman], &names.join(" "));
    let mut world = World::unconnected(store, Engine::default());
    world.feed(Event::Migration(MigrationProgress::CleanupFailed("no socket".to_owned())));
    let text = &world.status.conditions.message(ConditionType::OldEngineCleanupPending).unwrap();
    assert!(text.contains(" and 30 more"), "{text}");
}

#[test]
fn multiple_conditions_must_be_confirmed_by_name() {
    let mut store = Store::new();
    store.durable.migration = with_leftovers(&[EngineKind::Containerd], "bargee-web-01234567");
    let mut world = World::unconnected(store, Engine::default());
    world.connect_engine();
    world.apply(&[&with_named_volume("a", "data")]);
    world.advance(MINUTE);
    report_pending_volumes(&mut world);
    world.feed(Event::Migration(MigrationProgress::CleanupFailed("no socket".to_owned())));
    let Response::Rejected(Rejection::Conflict(text)) = world.send_request(Request::Confirm(None))
    else {
        panic!("a confirmation without a name should be rejected as ambiguous")
    };
    assert!(text.contains("EngineMigrationPending, OldEngineCleanupPending"), "{text}");
    assert!(matches!(
        confirm(&mut world, ConditionType::ManifestSyncSuspended),
        Response::Rejected(Rejection::NotFound(_))
    ));
    assert!(matches!(
        confirm(&mut world, ConditionType::OldEngineCleanupPending),
        Response::Done(_)
    ));
    assert_eq!(
        report_pending_volumes(&mut world),
        1,
        "the volumes should still need their own confirmation"
    );
    assert!(matches!(world.send_request(Request::Confirm(None)), Response::Done(_)));
    assert_eq!(planned_step(&world, false), MigrationDecision::DrainAndSwitch);
}

#[test]
fn missing_image_is_retried_with_backoff_during_migration() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(MINUTE);
    let statuses: Vec<_> = world.workload_statuses.values().cloned().collect();
    let image = statuses[0].manifest.spec.image_ref();
    for (is_pull, seconds) in [(true, [10, 20, 40, 80, 160, 300, 300]), (false, [5; 7])] {
        let mut images = BTreeMap::new();
        for wait in seconds {
            assert_eq!(
                next_step_from(&world, &statuses, &images, |_| {}),
                MigrationDecision::EnsureImage { image: image.clone(), may_pull: true }
            );
            let before = images.get(&image).and_then(|found: &Result<_, _>| found.as_ref().err());
            let missing = MissingImage::after_failure(
                before,
                "no route".to_owned(),
                is_pull,
                BootInstant(world.now),
                Timing::DEFAULT.retry,
            );
            images.insert(image.clone(), Err(missing));
            world.now += wait * 1_000 - 1;
            assert_waits(&next_step_from(&world, &statuses, &images, |_| {}), "image:1: no route");
            world.now += 1;
        }
    }
    world.send_request(Request::Quiesce(Millis(MINUTE)));
    assert_waits(&next_step_from(&world, &statuses, &BTreeMap::new(), |_| {}), "bargee resume");
}

#[test]
fn skipping_the_cleanup_is_acknowledged_only_once_it_is_durable() {
    let mut store = Store::new();
    store.durable.migration = with_leftovers(&[EngineKind::Containerd], "bargee-web-01234567");
    let mut world = World::unconnected(store, Engine::default());
    world.feed(Event::Migration(MigrationProgress::CleanupFailed("no socket".to_owned())));
    let kind = ConditionType::OldEngineCleanupPending;

    world.store.fails = true;
    let response = confirm(&mut world, kind);
    assert!(matches!(response, Response::Rejected(Rejection::Store(_))), "{response:?}");
    assert!(world.status.conditions.contains(kind));
    assert_eq!(world.status.old_engines.len(), 1);

    world.store.fails = false;
    assert!(matches!(confirm(&mut world, kind), Response::Done(_)));
    assert!(world.store.durable.migration.old_engines.is_empty());
    assert!(!world.status.conditions.contains(kind) && world.status.old_engines.is_empty());
}

#[test]
fn migration_fetches_the_pinned_digest_and_waits_for_an_update_window() {
    let polling = |spec: &mut Spec| spec.update.poll = Some(Millis(60 * MINUTE));
    let mut world = World::new();
    world.engine.tags.insert("image:1".to_owned(), "one".to_owned());
    let digest = Some(world.move_tag("second", "two"));
    world.apply(&[&workload("web", polling)]);
    world.advance(3 * MINUTE);
    let image = Image { digest, ..world.status_of("web").manifest.spec.image_ref() };
    assert_eq!(
        planned_step(&world, false),
        MigrationDecision::EnsureImage { image, may_pull: true }
    );

    world.apply(&[&workload("web", |spec| {
        spec.image = "image:2".to_owned();
        super::window::at_night(spec);
    })]);
    assert_waits(&planned_step(&world, false), "update window");
}
