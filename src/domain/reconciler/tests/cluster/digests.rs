//! Tests how a node runs the digest that its coordinator has resolved a tag to.

use super::*;
use crate::domain::reconciler::tests::window::at_night;
use crate::domain::report::{PullSampler, UpdateState};
use crate::domain::spec::Digest;
use crate::domain::status::PullProgress;

/// Assigns the next generation of `web` with a digest that resolves to the image `id`.
fn assign(world: &mut World, cluster: &mut Cluster, digest: &str, id: &str) -> Option<Digest> {
    let digest = Some(world.move_tag(digest, id));
    let manifest = workload("web", |spec| spec.update.poll = Some(Millis(1_000)));
    cluster.assign(&manifest).edit("web", |it| it.digest.clone_from(&digest)).send(world);
    digest
}

/// Returns a node that has run the image `one` for a minute.
fn node() -> (World, Cluster) {
    let (mut world, mut cluster) = node_with(&[]);
    world.engine.tags.insert("image:1".to_owned(), "stale".to_owned());
    assign(&mut world, &mut cluster, "first", "one");
    world.advance(60_000);
    (world, cluster)
}

#[test]
fn node_pulls_each_assigned_digest_and_never_polls() {
    let (mut world, mut cluster) = node();
    assert_eq!(world.web_version(), (1, "one"));
    let digest = assign(&mut world, &mut cluster, "second", "two");
    assert_eq!((world.web_version(), world.pulled_digests.last()), ((2, "two"), Some(&digest)));

    world.advance(60_000);
    world.move_tag("third", "three");
    world.request_action("web", WorkloadAction::Rebuild);
    cluster.send(&mut world);
    assert_eq!((world.web_version(), world.pulled_digests.len()), ((3, "two"), 2));
    assert_eq!(world.polls, []);
}

#[test]
fn same_digest_same_image_or_no_digest_keeps_the_container() {
    let (mut world, mut cluster) = node();
    let container = world.container_id("web");
    assign(&mut world, &mut cluster, "first", "one");
    assign(&mut world, &mut cluster, "index with the same image", "one");
    assert_eq!(world.reported("web").update, UpdateState::Verified);
    cluster.edit("web", |it| it.digest = None).send(&mut world);
    world.advance(60_000);
    let mut world = world.restart_agent(BOOT);
    cluster.send(&mut world);
    assert_eq!((world.web_version(), world.container_id("web")), ((2, "one"), container));
}

#[test]
fn rollback_to_the_digest_that_still_runs_needs_no_registry() {
    let (mut world, mut cluster) = node();
    let container = world.container_id("web");
    assign(&mut world, &mut cluster, "second", "two");
    world.exit("web", 1);
    assign(&mut world, &mut cluster, "first", "one");
    assert_eq!((world.web_version(), world.container_id("web")), ((3, "one"), container));
    assert_eq!(world.pulled_digests.len(), 2);
}

#[test]
fn instance_that_waits_for_its_window_still_serves_its_dependents() {
    let (mut world, mut cluster) = node();
    let digest = Some(world.move_tag("second", "two"));
    cluster.assign(&workload("web", at_night)).edit("web", |it| it.digest = digest);
    cluster.send(&mut world);
    assert_eq!((world.web_version(), world.pulled_digests.len()), ((2, "one"), 2));
    let status = world.reported("web");
    assert!(status.met.contains(&Condition::Running));
    assert_eq!((status.awaits_window, status.update), (true, UpdateState::Progressing));
}

#[test]
fn progress_of_a_pull_changes_the_report_once_per_interval() {
    let (world, _) = node();
    let mut sampler = PullSampler::default();
    let mut sample = |second: u64, is_pulling: bool| {
        let mut status = (**world.workload_statuses.values().next().unwrap()).clone();
        status.pull.progress =
            is_pulling.then_some(PullProgress { done_bytes: second, total_bytes: 99 });
        let mut reports = world.instance_reports().unwrap();
        let next = sampler.add_to(&mut reports, &[status.into()], BootInstant(second * 1_000));
        let pull = reports[&id("web")].status.as_ref().unwrap().pull;
        (pull.map(|pull| pull.done_bytes), next.map(|at| at.0 / 1_000))
    };
    assert_eq!(sample(1, true), (None, Some(11)));
    assert_eq!(sample(11, true), (Some(11), Some(21)));
    assert_eq!(sample(20, true), (Some(11), Some(21)));
    assert_eq!(sample(21, true), (Some(21), Some(31)));
    assert_eq!(sample(22, false), (None, None));
}
