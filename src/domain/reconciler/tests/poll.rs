//! Tests how `update.poll` follows a tag.

use super::*;
use crate::domain::protocol::{EarlierImage, ImageChoice, PolledImage};
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::Digest;
use crate::domain::status::PollProblem;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

fn polling(change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.update.poll = Some(Millis(HOUR));
        change(spec);
    })
}

impl World {
    /// Moves the tag `image:1` in the registry to a digest named `digest`, which resolves to the
    /// image `id`. The image counts as newer than the running one.
    pub(super) fn move_tag(&mut self, digest: &str, id: &str) -> Digest {
        let digest = Digest::of(digest.as_bytes());
        self.engine.published.insert("image:1".to_owned(), id.to_owned());
        self.polled_image = Some(PolledImage {
            digest: digest.clone(),
            created_ms: Some(2),
            image_id: Some(id.to_owned()),
            tagged_id: self.engine.tags.get("image:1").cloned(),
            running_created_ms: Some(1),
        });
        digest
    }

    /// Returns the generation of the workload `web`, and the ID of the image that it runs.
    pub(super) fn web_version(&self) -> (u64, &str) {
        let status = self.status_of("web");
        assert_eq!(status.state, State::RunningOk);
        (status.generation, &status.container.image_id)
    }

    fn poll_problem(&self) -> Option<&PollProblem> {
        self.status_of("web").pull.poll_problem.as_deref()
    }

    /// Rolls back from the digest `second` to the image `one`, whose digest is `first`.
    fn roll_back_to_first(&mut self, manifest: &Arc<WorkloadManifest>) {
        let image_choice = ImageChoice::Earlier(Box::new(EarlierImage {
            id: Some("one".to_owned()),
            digest: Some(Digest::of(b"first")),
            abandoned: [Digest::of(b"second")].into(),
        }));
        // The fake engine resolves a pull by its tag, whatever the digest.
        self.engine.published.insert("image:1".to_owned(), "one".to_owned());
        let Request::Apply(apply) = self.build_apply(&[manifest]) else { unreachable!() };
        self.send_request(Request::Apply(Apply { image_choice, ..apply }));
    }

    /// Advances the clock to the second in which the next poll is made.
    fn advance_to_poll(&mut self) {
        let (count, end) = (self.polls.len(), self.now + HOUR);
        while self.polls.len() == count {
            assert!(self.now <= end, "the tag is not polled");
            self.advance(1_000);
        }
    }
}

/// Deploys `manifest` with the image `one`, and lets it become stable and poll once.
fn deployed(mut world: World, manifest: &Arc<WorkloadManifest>) -> World {
    world.engine.tags.insert("image:1".to_owned(), "one".to_owned());
    world.move_tag("first", "one");
    world.apply(&[manifest]);
    world.advance(2 * MINUTE);
    assert_eq!(world.polls.len(), 1);
    assert_eq!(world.stored_record("web").revision.digest, Some(Digest::of(b"first")));
    world
}

#[test]
fn poll_that_finds_the_same_image_writes_and_restarts_nothing() {
    let mut world = deployed(World::new(), &polling(|_| {}));
    let (record, container) = (world.stored_record("web").clone(), world.container_id("web"));
    world.faults.store_hangs = true;
    world.advance(10 * HOUR);
    assert!((11..=13).contains(&world.polls.len()), "{}", world.polls.len());
    // The index moves, but not this platform's image.
    let moved = world.move_tag("second", "one");
    world.advance(2 * HOUR);
    assert_eq!(world.polls.last().unwrap().known, Some(moved));
    assert_eq!((world.in_flight.hung_commit, world.call_count("pull")), (None, 0));
    assert_eq!((world.stored_record("web"), world.container_id("web")), (&record, container));
}

#[test]
fn moved_tag_is_a_verified_update_to_its_digest() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let manifest = polling(|_| {});
        let mut world = deployed(world, &manifest);
        let digest = Some(world.move_tag("second", "two"));
        world.advance_to_poll();
        assert_eq!(world.web_version(), (2, "two"));
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Verifying);
        assert_eq!(world.pulled_digests, std::slice::from_ref(&digest));
        assert_eq!(world.stored_record("web").revision.digest, digest);
        let digest_text = digest.as_ref().unwrap().as_str();
        assert!(world.transitions.iter().any(|it| it.message.full().contains(digest_text)));

        let mut world = world.restart_agent(BOOT);
        world.advance(2 * HOUR);
        assert_eq!(world.polls.last().unwrap().known, digest);
        assert_eq!(world.apply(&[&manifest]), [(2, Change::Unchanged)]);
    }
}

#[test]
fn older_image_is_refused_once_until_a_rebuild_accepts_it() {
    let mut world = deployed(World::new(), &polling(|_| {}));
    let (digest, events) = (world.move_tag("older", "zero"), world.transitions.len());
    world.polled_image.as_mut().unwrap().created_ms = Some(0);
    world.advance(3 * HOUR);
    assert_eq!(world.web_version(), (1, "one"));
    assert_eq!(world.poll_problem(), Some(&PollProblem::OlderImage(digest.clone())));
    assert_eq!(world.polls.last().unwrap().known, Some(digest));
    assert_eq!(world.transitions.len(), events + 1);

    world.request_action("web", WorkloadAction::Rebuild);
    world.advance(HOUR);
    assert_eq!((world.web_version(), world.poll_problem()), ((2, "zero"), None));
}

#[test]
fn failed_poll_is_reported_and_retried_before_the_period_ends() {
    let mut world = deployed(World::new(), &polling(|_| {}));
    world.polled_image = None;
    world.advance_to_poll();
    assert!(matches!(world.poll_problem(), Some(PollProblem::Failed(_))));
    world.move_tag("first", "one");
    world.advance(5 * MINUTE);
    assert_eq!((world.web_version(), world.poll_problem()), ((1, "one"), None));
}

#[test]
fn failed_pull_is_retried_and_never_falls_back_to_the_local_image() {
    let mut world = deployed(World::new(), &polling(|_| {}));
    let container = world.container_id("web");
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Pull(PullErrorReason::NotTrusted)]);
    world.move_tag("second", "two");
    world.advance_to_poll();
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    assert_eq!(world.container_id("web"), container);
    world.advance(5 * MINUTE);
    assert_eq!(world.web_version(), (2, "two"));
}

#[test]
fn image_that_failed_on_data_is_not_run_again_but_the_next_one_is() {
    let data = Mount::new(MountSource::Volume("data".to_owned()), "/data");
    let manifest = polling(|spec| spec.mounts.push(data));
    let mut world = deployed(World::new(), &manifest);
    world.move_tag("second", "two");
    world.advance_to_poll();
    world.exit("web", 1);
    world.move_tag("index with the same image", "two");
    world.advance(3 * HOUR);
    assert_eq!((world.web_version(), world.call_count("create")), ((2, "one"), 2));

    // `bargee rollback` gives up the update.
    let Request::Apply(apply) = world.build_apply(&[&manifest]) else { unreachable!() };
    world.send_request(Request::Apply(Apply { image_choice: ImageChoice::Running, ..apply }));
    world.move_tag("second", "two");
    let mut world = world.restart_agent(BOOT);
    world.advance(3 * HOUR);
    assert_eq!(world.web_version(), (3, "one"));

    world.move_tag("third", "three");
    world.advance(HOUR);
    assert_eq!(world.web_version(), (4, "three"));
}

#[test]
fn tag_that_moves_back_ends_a_failed_update_without_a_restart() {
    let mut world = deployed(World::new(), &polling(|_| {}));
    let container = world.container_id("web");
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.move_tag("second", "two");
    world.advance_to_poll();
    world.move_tag("first", "one");
    world.advance_to_poll();
    assert_eq!((world.web_version(), world.container_id("web")), ((3, "one"), container));
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
}

#[test]
fn tag_is_not_polled_while_verifying_paused_or_stopped() {
    let manifest = polling(|spec| spec.update.verify_for = Some(Millis(3 * HOUR)));
    let mut world = deployed(World::new(), &manifest);
    world.move_tag("second", "two");
    world.advance_to_poll();
    world.advance(3 * HOUR - MINUTE);
    world.send_request(Request::Quiesce(Millis(HOUR)));
    world.advance(30 * MINUTE);
    assert_eq!(world.polls.len(), 2);
    world.send_request(Request::Resume);
    world.advance(MINUTE);
    assert_eq!(world.polls.len(), 3);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(3 * HOUR);
    assert_eq!(world.polls.len(), 3);
}

#[test]
fn rollback_returns_to_the_earlier_digest_until_the_tag_moves_again() {
    for is_verified in [true, false] {
        for world in [World::new(), World::with_recreate_on_restart()] {
            let manifest = polling(|_| {});
            let mut world = deployed(world, &manifest);
            world.move_tag("second", "two");
            world.advance_to_poll();
            world.advance(if is_verified { MINUTE } else { 0 });
            world.roll_back_to_first(&manifest);
            world.advance(MINUTE);
            let pulled = is_verified.then(|| Some(Digest::of(b"first")));
            assert_eq!(world.pulled_digests.get(1), pulled.as_ref());

            let mut world = world.restart_agent(BOOT);
            world.move_tag("second", "two");
            world.advance(3 * HOUR);
            world.roll_back_to_first(&manifest);
            assert_eq!((world.web_version(), world.poll_problem()), ((3, "one"), None));

            world.move_tag("first", "one");
            world.advance_to_poll();
            world.move_tag("second", "two");
            world.advance_to_poll();
            assert_eq!(world.web_version(), (4, "two"));
        }
    }
}

#[test]
fn rollback_cancels_an_update_that_waits_for_its_window_without_a_restart() {
    let manifest = polling(super::window::at_night);
    let mut world = deployed(World::new(), &manifest);
    let container = world.container_id("web");
    world.move_tag("second", "two");
    world.advance_to_poll();
    world.roll_back_to_first(&manifest);
    world.feed(Event::ClockSet);
    world.advance(3 * HOUR);
    assert_eq!((world.web_version(), world.container_id("web")), ((3, "one"), container));
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
}

#[test]
fn rebuild_hurries_a_rollback_past_its_window() {
    let manifest = polling(super::window::at_night);
    let mut world = deployed(World::new(), &manifest);
    world.move_tag("second", "two");
    world.advance_to_poll();
    world.request_action("web", WorkloadAction::Rebuild);
    world.advance(MINUTE);
    world.roll_back_to_first(&manifest);
    assert_eq!(world.status_of("web").observed_generation, 3);
    world.request_action("web", WorkloadAction::Rebuild);
    assert_eq!(world.web_version(), (5, "one"));
    assert_eq!(world.stored_record("web").revision.digest, Some(Digest::of(b"first")));
}

#[test]
fn rollback_to_an_image_without_a_digest_needs_its_tag_on_the_device() {
    let manifest = polling(|_| {});
    let mut world = deployed(World::new(), &manifest);
    world.move_tag("second", "two");
    world.advance_to_poll();
    for (tagged, expected) in [("two", (2, "two")), ("one", (3, "one"))] {
        world.advance(MINUTE);
        world.engine.tags.insert("image:1".to_owned(), tagged.to_owned());
        let image = EarlierImage { id: Some("one".to_owned()), digest: None, abandoned: [].into() };
        let image_choice = ImageChoice::Earlier(Box::new(image));
        let Request::Apply(apply) = world.build_apply(&[&manifest]) else { unreachable!() };
        world.send_request(Request::Apply(Apply { image_choice, ..apply }));
        assert_eq!(world.web_version(), expected);
    }
}
