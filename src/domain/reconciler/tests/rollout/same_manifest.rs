//! Tests the updates that the spec hash does not show, such as a new image under the same tag or a
//! changed label, and the changes that look like an update but are none.

use super::*;
use crate::domain::protocol::{Apply, Found, ImageChoice};
use crate::domain::spec::{Condition, Dependency};

fn worlds() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        tag(&mut world, "image:1", "old");
        world
    })
}

fn tag(world: &mut World, image: &str, id: &str) {
    world.engine.tags.insert(image.to_owned(), id.to_owned());
}

fn deploy(world: &mut World, manifests: &[&Arc<WorkloadManifest>]) -> Vec<Change> {
    let changes = world.apply(manifests).into_iter().map(|(_, change)| change).collect();
    world.advance(MINUTE);
    changes
}

fn deploy_with(world: &mut World, change: impl FnOnce(&mut Apply)) {
    let Request::Apply(mut apply) = world.build_apply(&[&web_manifest(1)]) else { panic!() };
    change(&mut apply);
    world.send_request(Request::Apply(apply));
    world.advance(MINUTE);
}

fn image_id<'a>(world: &'a World, name: &str) -> &'a str {
    &world.status_of(name).container.image_id
}

fn labeled(value: &str) -> Arc<WorkloadManifest> {
    let labels = [("proxy".to_owned(), value.to_owned())].into_iter().collect();
    Arc::new(WorkloadManifest { labels, ..WorkloadManifest::clone(&web_manifest(1)) })
}

/// Rebuilds `web` to the image `bad`, which crashes.
fn fail_rebuild(world: &mut World) {
    world.engine.published.insert("image:1".to_owned(), "bad".to_owned());
    let task = world.request_action("web", WorkloadAction::Rebuild);
    assert_eq!(image_id(world, "web"), "bad");
    world.exit("web", 1);
    world.advance(MINUTE);
    assert_eq!((world.task_state(task), image_id(world, "web")), (TaskState::Failed, "old"));
}

#[test]
fn deploy_replaces_only_the_workloads_whose_tag_has_moved() {
    for mut world in worlds() {
        let other = workload("other", |spec| spec.image = "other:1".to_owned());
        tag(&mut world, "other:1", "same");
        let all = [&web_manifest(1), &other];
        deploy(&mut world, &all);
        tag(&mut world, "image:1", "new");
        vanish(&mut world);
        world.advance(MINUTE);
        assert_eq!(image_id(&world, "web"), "old", "only a deploy may change the image");
        assert_eq!(deploy(&mut world, &all), [Change::Replaced, Change::Unchanged]);
        assert_eq!(image_id(&world, "web"), "new");
        assert_eq!(deploy(&mut world, &all), [Change::Unchanged; 2]);
        let mut world = world.restart_agent(BOOT);
        world.advance(MINUTE);
        assert_eq!(world.call_count("create"), 0);
    }
}

#[test]
fn failed_image_is_not_deployed_again_until_its_tag_moves() {
    for (id, change) in [("old", Change::UpdatedInPlace), ("fixed", Change::Replaced)] {
        for mut world in worlds() {
            deploy(&mut world, &[&web_manifest(1)]);
            tag(&mut world, "image:1", "bad");
            world.apply(&[&web_manifest(1)]);
            world.exit("web", 1);
            assert_eq!(deploy(&mut world, &[&web_manifest(1)]), [Change::Unchanged]);
            assert_eq!((image_id(&world, "web"), world.call_count("undo")), ("old", 0));
            tag(&mut world, "image:1", id);
            assert_eq!(deploy(&mut world, &[&web_manifest(1)]), [change]);
            assert_eq!(image_id(&world, "web"), id);
            assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
        }
    }
}

#[test]
fn failed_update_without_a_known_image_is_deployed_again_only_if_it_lacked_the_image() {
    for (point, change) in
        [(FaultPoint::Pull, Change::Replaced), (FaultPoint::Create, Change::Unchanged)]
    {
        let [mut world, _] = worlds();
        deploy(&mut world, &[&web_manifest(1)]);
        if change == Change::Replaced {
            world.engine.missing_images.push("image:2".to_owned());
        }
        world.fail_next(point, &[EngineErrorKind::Transient]);
        world.apply(&[&web_manifest(2)]);
        assert!(world.status_of("web").rollout.failed_update.is_some());
        tag(&mut world, "image:2", "new");
        assert_eq!(deploy(&mut world, &[&web_manifest(2)]), [change]);
    }
}

#[test]
fn failed_rebuild_restores_the_tag_and_is_retried_only_with_a_pull() {
    for mut world in worlds() {
        deploy(&mut world, &[&web_manifest(1)]);
        fail_rebuild(&mut world);
        assert_eq!((&*world.engine.tags["image:1"], world.call_count("undo")), ("old", 1));
        assert_eq!(deploy(&mut world, &[&web_manifest(1)]), [Change::Unchanged]);
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        world.advance(5 * MINUTE);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
        world.engine.published.insert("image:1".to_owned(), "fixed".to_owned());
        world.advance(20 * MINUTE);
        assert_eq!(image_id(&world, "web"), "fixed");
    }
}

#[test]
fn retry_of_an_offline_rebuild_uses_the_same_local_image() {
    for id in ["old", "loaded"] {
        for mut world in worlds() {
            deploy(&mut world, &[&web_manifest(1)]);
            tag(&mut world, "image:1", id);
            world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 9]);
            world.request_action("web", WorkloadAction::Rebuild);
            world.exit("web", 1);
            world.advance(MINUTE);
            assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
            deploy_with(&mut world, |apply| apply.start = true);
            let status = world.status_of("web");
            assert_eq!(
                (status.rollout.phase, status.observed_generation),
                (RolloutPhase::Complete, 2)
            );
            assert_eq!(image_id(&world, "web"), id);
        }
    }
}

#[test]
fn explicit_rollback_gives_up_a_failed_rebuild() {
    for mut world in worlds() {
        deploy(&mut world, &[&web_manifest(1)]);
        fail_rebuild(&mut world);
        let container = world.container_id("web");
        deploy_with(&mut world, |apply| apply.image_choice = ImageChoice::Running);
        world.advance(60 * MINUTE);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
        assert_eq!(world.container_id("web"), container);
    }
}

#[test]
fn deploy_with_pull_pulls_the_image_of_a_new_workload() {
    let [mut world, _] = worlds();
    world.engine.published.insert("image:1".to_owned(), "new".to_owned());
    deploy_with(&mut world, |apply| apply.image_choice = ImageChoice::Pull);
    assert_eq!(image_id(&world, "web"), "new");
}

#[test]
fn rebuilt_dependent_waits_for_the_rebuilt_migration() {
    for code in [0, 1] {
        for mut world in worlds() {
            let job = workload("job", |spec| spec.restart.policy = RestartPolicy::Never);
            let condition = Condition::Succeeded;
            let edge = Dependency::new(condition);
            let web = workload("web", |spec| spec.depends_on = [(job.key.clone(), edge)].into());
            world.apply(&[&job, &web]);
            world.exit("job", 0);
            world.advance(MINUTE);
            let old = world.container_id("web");
            let tasks = ["job", "web"].map(|it| world.request_action(it, WorkloadAction::Rebuild));
            world.advance(10_000);
            assert_eq!(world.container_id("web"), old);
            world.exit("job", code);
            world.advance(MINUTE);
            let states = tasks.map(|task| world.task_state(task));
            assert_eq!(states[0], if code == 0 { TaskState::Done } else { TaskState::Failed });
            assert_eq!(states[1] == TaskState::Done, code == 0);
            assert_eq!(world.container_id("web") == old, code == 1);
            assert_eq!(world.status_of("job").reason == StatusReason::Completed, code == 0);
        }
    }
}

#[test]
fn changed_label_is_an_update_that_can_be_rolled_back() {
    for mut world in worlds() {
        deploy(&mut world, &[&labeled("on")]);
        let first = world.container_id("web");
        assert_eq!(deploy(&mut world, &[&labeled("off")]), [Change::Replaced]);
        assert_ne!(world.container_id("web"), first);
        world.apply(&[&labeled("on")]);
        world.exit("web", 1);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
        let restored = world.container_id("web");
        deploy(&mut world, &[&labeled("off")]);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
        assert_eq!(world.container_id("web"), restored);
    }
}

#[test]
fn deploy_replaces_a_container_with_outdated_labels() {
    let [mut world, _] = worlds();
    deploy(&mut world, &[&web_manifest(1)]);
    let (old, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    let outdated_labels = [(uid, labeled("on").labels.clone())].into();
    deploy_with(&mut world, |apply| *apply.found = Found { outdated_labels, ..Found::default() });
    assert_ne!(world.container_id("web"), old);
}

#[test]
fn removed_stop_signal_needs_a_new_container() {
    let [mut world, _] = worlds();
    deploy(&mut world, &[&workload("web", |spec| spec.stop.signal = Some("SIGINT".to_owned()))]);
    let old = world.container_id("web");
    assert_eq!(deploy(&mut world, &[&web_manifest(1)]), [Change::Replaced]);
    assert_ne!(world.container_id("web"), old);
}

#[test]
fn another_spelling_of_the_image_keeps_the_container() {
    let digest = format!("@sha256:{}", "0".repeat(64));
    let spellings = [
        ("app".to_owned(), "docker.io/library/app:latest".to_owned()),
        ("org/app:1".to_owned(), "index.docker.io/org/app:1".to_owned()),
        (format!("app:1{digest}"), format!("library/app{digest}")),
    ];
    for (first, second) in spellings {
        let manifest = |image: &String, schedule| {
            workload("web", |spec| (spec.image, spec.schedule) = (image.clone(), schedule))
        };
        let mut world = World::new();
        deploy(&mut world, &[&manifest(&first, 1)]);
        let old = world.container_id("web");
        assert_eq!(deploy(&mut world, &[&manifest(&second, 1)]), [Change::Unchanged]);
        assert_eq!(deploy(&mut world, &[&manifest(&second, 2)]), [Change::UpdatedInPlace]);
        let mut world = world.restart_agent(BOOT);
        world.advance(MINUTE);
        assert_eq!(world.container_id("web"), old, "{second}");
    }
}
