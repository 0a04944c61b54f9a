//! Tests how setting and removing the device's own secrets affects workloads and registries.

use super::*;
use crate::domain::ids::Token;
use crate::domain::protocol::{FileContents, FileState, ImageChoice, Rejection};
use crate::domain::spec::{Login, NewSecret, Password, Registry, SecretKey, SecretRef};
use crate::domain::status::ConditionType;

const MINUTE: u64 = 60_000;

fn key() -> SecretKey {
    SecretKey::parse("default/pw").unwrap()
}

fn secret(version: &str) -> NewSecret {
    (key(), Arc::new(Token::new(version)))
}

/// Returns a workload that refers to the secret `default/pw`, with a `version` that the user wrote.
pub(super) fn user(name: &str, version: Option<&str>) -> Arc<WorkloadManifest> {
    let reference = SecretRef { name: key().name, version: version.map(Token::new) };
    workload(name, |spec| spec.env_secrets = [("PW".to_owned(), reference)].into())
}

fn file(workloads: &[Arc<WorkloadManifest>], secrets: &[NewSecret]) -> FileState {
    let (workloads, secrets) = (workloads.into(), secrets.into());
    FileState::Valid(FileContents { workloads, secrets, ..FileContents::default() })
}

fn version_in(manifest: &WorkloadManifest) -> Option<&str> {
    manifest.spec.secret_refs().next()?.version.as_ref().map(Token::as_str)
}

impl World {
    fn set_secret(&mut self, version: &str) -> Response {
        let Request::Apply(apply) = self.build_apply(&[]) else { unreachable!() };
        self.send_request(Request::Apply(Apply { secrets: vec![secret(version)], ..apply }))
    }

    fn remove_secret(&mut self, force: bool) -> Response {
        self.send_request(Request::RemoveSecret { key: key(), force })
    }

    /// Returns the generation of the workload, and the version that it is bound to.
    fn binding(&self, name: &str) -> (u64, Option<&str>) {
        let record = self.stored_record(name);
        (record.generation, version_in(&record.manifest))
    }

    /// Asserts that the first generation of `web` is restarted after a crash and after a reboot.
    fn assert_first_generation_survives(&mut self) {
        self.exit("web", 1);
        self.advance(MINUTE);
        assert_eq!(self.state("web"), State::RunningOk);
        self.cut_power();
        self.crash_and_restart();
        self.advance(MINUTE);
        let status = self.status_of("web");
        assert_eq!((status.state, status.observed_generation), (State::RunningOk, 1));
    }
}

fn with_stable_web(mut world: World) -> World {
    world.set_secret("one");
    world.apply(&[&user("web", None)]);
    world.advance(2 * MINUTE);
    world
}

#[test]
fn workload_waits_for_its_secret_whichever_version_the_user_wrote() {
    let mut world = World::new();
    world.apply(&[&user("web", Some("from-a-cluster"))]);
    assert_eq!(world.status_of("web").reason, StatusReason::Blocked(Blocker::Secret(key())));
    assert_eq!(world.call_count("create"), 0);
    world.set_secret("one");
    assert_eq!((world.state("web"), world.binding("web")), (State::RunningOk, (2, Some("one"))));
}

#[test]
fn only_a_new_version_updates_the_users() {
    let mut world = with_stable_web(World::new());
    world.apply(&[&workload("other", |_| {})]);
    world.set_secret("one");
    assert_eq!(world.apply(&[&user("web", None)]), [(1, Change::Unchanged)]);
    let Response::Applied(applied, ..) = world.set_secret("two") else { panic!() };
    assert_eq!(Vec::from_iter(applied.iter().map(|it| it.key.name.as_str())), ["web"]);
    assert_eq!((world.binding("web"), world.binding("other")), ((2, Some("two")), (1, None)));
    assert_reason!(world.status_of("web"), StatusReason::Verifying { .. });
}

#[test]
fn failed_update_and_rollback_keep_the_old_version() {
    let mut world = with_stable_web(World::new());
    let first = world.stored_record("web").manifest.clone();
    world.set_secret("two");
    world.exit("web", 1);
    let rollout = &world.status_of("web").rollout;
    assert_eq!(rollout.phase, RolloutPhase::RolledBack);
    assert_eq!(version_in(&rollout.rollback_manifests[0]), Some("one"));

    let roll_back = |world: &mut World| {
        let Request::Apply(apply) = world.build_apply(&[&first]) else { unreachable!() };
        world.send_request(Request::Apply(Apply { image_choice: ImageChoice::Running, ..apply }));
    };
    roll_back(&mut world);
    assert_eq!(world.binding("web"), (3, Some("one")));
    // Once an update is verified, the old value is deleted.
    world.set_secret("three");
    world.advance(2 * MINUTE);
    roll_back(&mut world);
    assert_eq!(world.binding("web"), (4, Some("three")));
}

#[test]
fn old_container_keeps_running_and_restarting_until_the_update_has_its_secret() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&workload("web", |_| {})]);
        world.advance(2 * MINUTE);
        world.apply(&[&user("web", None)]);
        world.assert_first_generation_survives();
        let step = UpdateStep::Blocked(Blocker::Secret(key()));
        assert_eq!(world.status_of("web").reason, StatusReason::Updating(2, step));
        world.set_secret("one");
        assert_eq!(world.status_of("web").observed_generation, 3);
    }
}

#[test]
fn removing_a_used_secret_needs_force_and_stops_nothing() {
    for mut world in [World::new(), World::with_recreate_on_restart()].map(with_stable_web) {
        assert!(matches!(world.remove_secret(false), Response::Rejected(Rejection::Conflict(_))));
        assert!(matches!(world.remove_secret(true), Response::Done(_)));
        assert_eq!(world.status_of("web").reason, StatusReason::SecretRemoved(key()));
        assert_eq!(world.apply(&[&user("web", None)]), [(1, Change::Unchanged)]);
        world.assert_first_generation_survives();

        let mut changed = user("web", Some("one"));
        Arc::make_mut(&mut changed).spec.image = "image:2".to_owned();
        world.apply(&[&changed]);
        assert_eq!(world.binding("web"), (2, None));
    }
}

#[test]
fn workload_waits_for_a_value_that_is_not_on_disk() {
    let mut world = World::new();
    world.set_secret("one");
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::SecretMissing]);
    world.apply(&[&user("web", None)]);
    assert_reason!(world.status_of("web"), StatusReason::Blocked(Blocker::Secret(_)));
    world.advance(MINUTE);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn registry_password_follows_its_secret() {
    let mut world = World::new();
    let login = Some(Login {
        username: "me".to_owned(),
        password: Password::Secret { name: key(), version: None },
    });
    let registries = vec![Registry { login, ..Registry::new(key().name, "r.example") }];
    let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
    world.send_request(Request::Apply(Apply { registries, ..apply }));
    let bound =
        |world: &World| world.store.durable.registries[&key().name].secret_ref()?.1.cloned();
    world.set_secret("one");
    assert_eq!(bound(&world), Some(Token::new("one")));
    assert!(matches!(world.remove_secret(false), Response::Rejected(Rejection::Conflict(_))));
    world.remove_secret(true);
    assert_eq!(bound(&world), None);
}

#[test]
fn secret_in_the_manifests_directory_follows_its_file() {
    let mut world = World::new();
    let web = || ("web.yaml", file(&[user("web", None)], &[]));
    world.apply(&[&user("local", None)]);
    for version in ["one", "two"] {
        world.scan_files(&[web(), ("pw.yaml", file(&[], &[secret(version)]))]);
    }
    assert_eq!(
        [world.binding("web"), world.binding("local")],
        [(2, Some("two")), (3, Some("two"))]
    );
    for response in [world.set_secret("three"), world.remove_secret(true)] {
        assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
    }

    world.scan_files(&[web()]);
    assert!(world.store.durable.secrets.is_empty());
    assert_eq!(world.binding("web"), (2, Some("two")));
    world.set_secret("three");
    world.scan_files(&[web(), ("pw.yaml", file(&[], &[secret("four")]))]);
    assert!(world.condition(ConditionType::ManifestsRejected).is_some());
    assert_eq!(world.binding("web"), (3, Some("three")));
}
