//! Rollouts of a tag that a coordinator resolves. A test names each image by one letter, and a later
//! letter stands for a later build.

use super::*;
use crate::domain::cluster::image::PinnedImage;
use crate::domain::coordinator::admission::{PolledTag, Proposal};
use crate::domain::coordinator::status::ClusterCondition;
use crate::domain::coordinator::tags::{self, ResolvedTags};
use crate::domain::report::PullSample;
use crate::domain::spec::Digest;

const POLLED: &str = "placement: {selector: {}}, update: {poll: 1h}, rollout: {batch: 2}";
const UNREACHABLE: char = '?';

fn answer(image: char) -> Result<PinnedImage, String> {
    let pinned = PinnedImage { digest: Digest::of(&[image as u8]), created_ms: Some(image as i64) };
    if image == UNREACHABLE { Err("connection refused".to_owned()) } else { Ok(pinned) }
}

/// Returns a cluster whose nodes have verified the image `b`.
fn running_b(spec: &str) -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_tag('b', spec);
    cluster.sync_all();
    cluster
}

impl Cluster {
    fn run_request(&mut self, request: &ClusterRequest) -> Proposal {
        let proposal = admit(&self.view, request, RequestInputs { now_ms: 0, seed: [0; 16] });
        self.commit_request(request).unwrap();
        self.settle();
        proposal.unwrap()
    }

    /// Deploys `web:1` while that tag names `image`.
    fn deploy_tag(&mut self, image: char, spec: &str) -> Proposal {
        let ClusterRequest::Apply(mut apply) = web_request(1, spec) else { unreachable!() };
        let lookups = tags::for_deploy(&self.view, &apply.documents).into_iter();
        apply.tags = ResolvedTags(lookups.map(|lookup| (lookup.image, answer(image))).collect());
        self.run_request(&ClusterRequest::Apply(apply))
    }

    fn polled(&self, image: char) -> ClusterRequest {
        let ClusterWorkload { uid, generation, .. } = self.record("web").unwrap();
        let (workload, generation) = (key("web"), (uid, generation));
        ClusterRequest::Poll(PolledTag { workload, generation, image: answer(image) })
    }

    /// Polls the tag while it names `image`. Returns true if that writes to the store.
    fn poll(&mut self, image: char) -> bool {
        !self.run_request(&self.polled(image)).objects.is_empty()
    }

    /// Returns the image that each node is assigned, with `-` for none.
    fn images(&self) -> String {
        let name = |at: &str| {
            let digest = self.assignment(at, "web").digest;
            ('a'..='z').find(|it| digest == Some(answer(*it).unwrap().digest)).unwrap_or('-')
        };
        NODES.into_iter().map(name).collect()
    }

    fn verify_batches(&mut self) {
        NODES.into_iter().for_each(|at| self.report_update(at, UpdateState::Verified));
    }

    /// Has node `a` report that it is still updating, with the changes of `edit`.
    fn report_delay(&mut self, edit: impl FnOnce(&mut InstanceStatus)) {
        self.commit_update_report("a", UpdateState::Progressing);
        self.edit_instance_report("a", "web", |report| edit(report.status.as_mut().unwrap()));
        self.settle();
    }
}

#[test]
fn redeploy_rolls_out_in_batches_only_if_the_tag_has_moved() {
    let mut cluster = running_b(IN_PAIRS);
    assert!(cluster.deploy_tag('b', IN_PAIRS).objects.is_empty());
    // Unlike a poll, a deploy accepts an older image.
    cluster.deploy_tag('a', IN_PAIRS);
    assert_eq!((&*cluster.images(), &*cluster.generations()), ("aabb", "2211"));
    cluster.connect("e");
    cluster.settle();
    assert_eq!(cluster.assignment("e", "web").digest, cluster.assignment("d", "web").digest);
    cluster.verify_batches();
    assert_eq!(cluster.images(), "aaaa");
}

#[test]
fn nodes_resolve_the_tag_of_a_new_manifest_if_the_coordinator_cannot() {
    let mut cluster = running_b(IN_PAIRS);
    let same = cluster.deploy_tag(UNREACHABLE, IN_PAIRS);
    assert_eq!((same.objects.len(), same.response.warnings.len()), (0, 1));

    let changed = format!("{IN_PAIRS}, user: app");
    assert_eq!(cluster.deploy_tag(UNREACHABLE, &changed).response.warnings.len(), 1);
    assert_eq!(cluster.images(), "--bb");
    // This is also the state of a workload that an earlier version of bargee deployed.
    assert!(cluster.deploy_tag('c', &changed).objects.is_empty());
}

#[test]
fn deploy_looks_up_each_tag_once_with_the_registries_that_it_defines() {
    let document = |kind: &str, name: &str, spec: &str| {
        format!(
            "apiVersion: bargee/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
        )
    };
    let text = [
        document("Registry", "own", "url: r.example, insecure: true"),
        document("Workload", "a", "image: web, update: {poll: 1h}"),
        document("Workload", "b", "image: 'docker.io/library/web:latest'"),
        document("Workload", "c", "image: 'r.example/api:1'"),
        document("Workload", "d", "image: local, pull: never"),
        document("Workload", "e", &format!("image: 'web@{}'", Digest::of(b""))),
    ];
    let files = [("all.yaml".to_owned(), text.join("---\n"))];
    let documents = crate::manifest::parse_for_cluster(&files, None).unwrap();
    let lookups = tags::for_deploy(&Cluster::new(&[]).view, &documents);
    let found = lookups.iter().map(|it| (&*it.image, it.registry.is_some(), it.needs_age));
    let expected =
        [("docker.io/library/web:latest", false, true), ("r.example/api:1", true, false)];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn poll_writes_only_a_new_outcome_and_rolls_out_only_a_newer_image() {
    let mut cluster = running_b(POLLED);
    let paused = ClusterCondition::PollingPaused(vec![key("web")], "connection refused".to_owned());
    let older = ClusterCondition::OlderImageRefused(vec![key("web")]);
    assert!(!cluster.poll('b'));
    for (image, condition, images) in [
        (UNREACHABLE, Some(paused), "bbbb"),
        ('a', Some(older), "bbbb"),
        ('b', None, "bbbb"),
        ('c', None, "ccbb"),
        // The stable image is older than the one that is being rolled out.
        ('b', None, "bbbb"),
    ] {
        let polls = [(); 2].map(|()| cluster.run_request(&cluster.polled(image)));
        let outcomes = polls.map(|it| (!it.objects.is_empty(), !it.response.warnings.is_empty()));
        assert_eq!(outcomes, [(true, condition.is_some()), (false, false)], "{image}");
        assert_eq!(status::conditions(&cluster.view), Vec::from_iter(condition));
        assert_eq!(cluster.images(), images);
    }
}

#[test]
fn poll_overrides_neither_a_later_deploy_nor_a_pause() {
    let mut cluster = running_b(POLLED);
    let late = cluster.polled('c');
    cluster.deploy_tag('d', POLLED);
    assert!(cluster.run_request(&late).objects.is_empty());
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    assert!(!cluster.poll('e'));
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    assert!(cluster.poll('e'));
}

#[test]
fn rollback_restores_the_digest_until_the_tag_moves_again() {
    for is_automatic in [true, false] {
        let mut cluster = running_b(&format!("{ROLLING_BACK}, update: {{poll: 1h}}"));
        cluster.poll('c');
        if is_automatic {
            cluster.report_update("a", crashed());
        } else {
            cluster.verify_batches();
            cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
        }
        cluster.verify_batches();
        assert!(!cluster.poll('c'));
        assert_eq!(cluster.images(), "bbbb");
        cluster.poll('a');
        assert_eq!(cluster.images(), "bbbb");
        cluster.poll('d');
        assert_eq!(cluster.images(), "ddbb");
    }
}

#[test]
fn leader_polls_soon_then_at_the_interval_and_sooner_after_a_failure() {
    let mut cluster = running_b(POLLED);
    let tick = |cluster: &mut Cluster, minute: u64| {
        let (polls, now) = (&mut cluster.leader.polls, BootInstant(minute * 60_000));
        let count = polls.take_due(&cluster.view, now, &mut |limit| limit).len();
        (count, polls.deadline().map(|at| at.0 / 60_000))
    };
    assert_eq!(tick(&mut cluster, 0), (0, Some(1)));
    assert_eq!(tick(&mut cluster, 1), (1, Some(61)));
    cluster.poll(UNREACHABLE);
    assert_eq!(tick(&mut cluster, 1), (0, Some(6)));
    assert_eq!(tick(&mut cluster, 6), (1, Some(11)));
    cluster.poll('c');
    assert_eq!(tick(&mut cluster, 6), (0, Some(66)));
    cluster.edit("web", |record| record.controls.restarts += 1);
    assert_eq!(tick(&mut cluster, 7), (0, Some(66)));
    cluster.deploy_tag('c', IN_PAIRS);
    assert_eq!(tick(&mut cluster, 66), (0, None));
}

#[test]
fn batch_outlasts_its_deadline_while_a_node_waits_for_its_window() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.report_delay(|status| status.awaits_window = true);
    cluster.wait_minutes(11);
    assert_eq!(cluster.rollout().phase, Phase::Paused, "no manifest has a window");

    let window = "update: {window: {start: '02:00', end: '03:00'}}";
    let mut cluster = rolling_out(&format!("{ONE_BY_ONE}, {window}"));
    cluster.report_delay(|status| status.awaits_window = true);
    (0..5).for_each(|_| cluster.wait_minutes(11));
    cluster.report_delay(|_| {});
    cluster.wait_minutes(11);
    cluster.assert_rollout("2111", Phase::Progressing, None);
    cluster.wait_minutes(11);
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::DeadlineExceeded));
}

#[test]
fn batch_outlasts_its_deadline_only_while_a_download_gets_further() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    for (done_bytes, phase) in
        [(1, Phase::Progressing), (9, Phase::Progressing), (8, Phase::Paused)]
    {
        for done_bytes in [0, done_bytes] {
            let pull = Some(PullSample { done_bytes, ..Default::default() });
            cluster.report_delay(|status| status.pull = pull);
        }
        cluster.wait_minutes(11);
        assert_eq!(cluster.rollout().phase, phase, "{done_bytes}");
    }
}
