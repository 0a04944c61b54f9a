//! Tests registry definitions, and how changing their credentials affects workloads that wait for a
//! pull.

use super::*;
use crate::domain::ids::Source;
use crate::domain::protocol::{
    AppliedRegistry, Apply, FileContents, FileState, Rejection, ScanResult,
};
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::{Login, Password, Registry, Secret};
use crate::domain::status::ConditionType;

fn registry(name: &str, host: &str, password: &str) -> Registry {
    let password = Password::Text(Secret::new(password));
    Registry {
        name: DnsLabel::parse(name).unwrap(),
        host: host.to_owned(),
        login: Some(Login { username: "me".to_owned(), password }),
        ca: None,
        insecure: false,
        kind: Default::default(),
        source: Source::Local,
        origin: None,
    }
}

fn apply_registries(
    world: &mut World,
    registries: Vec<Registry>,
) -> Result<Vec<Change>, Rejection> {
    let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
    match world.send_request(Request::Apply(Apply { registries, ..apply })) {
        Response::Applied(_, applied, _) => {
            Ok(applied.iter().map(|AppliedRegistry { change, .. }| *change).collect())
        }
        Response::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

fn last_pull_result(world: &World) -> Option<&'static str> {
    world.status.registries[0].last.map(|last| last.result)
}

/// Returns a test world with two workloads whose pulls failed authentication. Only `a` uses the
/// configured registry.
fn auth_failed_world() -> World {
    let mut world = World::new();
    world.faults.hanging_calls.push("pull");
    for image in ["r1:5000/a", "r2:5000/b"] {
        world.engine.missing_images.push(image.to_owned());
    }
    let with_image = |name, image: &str| workload(name, |spec| image.clone_into(&mut spec.image));
    assert_eq!(
        apply_registries(&mut world, vec![registry("corp", "r1:5000", "old")]),
        Ok(vec![Change::Created])
    );
    world.apply(&[&with_image("a", "r1:5000/a"), &with_image("b", "r2:5000/b")]);
    for (pull, image) in [(1, "r1:5000/a"), (2, "r2:5000/b")] {
        let error =
            EngineError::new(EngineErrorKind::Pull(PullErrorReason::Auth), "pull", image, "denied");
        world.engine.missing_images.push(image.to_owned());
        world.feed(Event::PullDone(PullId(pull), Err(error)));
    }
    assert_eq!(world.status_of("a").pull.error_reason, Some(PullErrorReason::Auth));
    assert_eq!((world.call_count("pull"), last_pull_result(&world)), (2, Some("auth")));
    world
}

#[test]
fn new_credentials_retry_pulls_of_that_registry_immediately() {
    let mut world = auth_failed_world();
    let same = vec![registry("corp", "r1:5000", "old")];
    assert_eq!(apply_registries(&mut world, same), Ok(vec![Change::Unchanged]));
    assert_eq!(world.call_count("pull"), 2);
    let new = vec![registry("corp", "r1:5000", "new")];
    assert_eq!(apply_registries(&mut world, new), Ok(vec![Change::UpdatedInPlace]));
    assert_eq!(world.engine.calls.iter().filter(|call| *call == "pull r1:5000/a").count(), 2);
    assert_eq!(
        (world.call_count("pull"), last_pull_result(&world)),
        (3, None),
        "the pull from the other registry should keep backing off"
    );
    world.release_responses();
    assert_eq!((world.state("a"), last_pull_result(&world)), (State::RunningOk, Some("ok")));
}

#[test]
fn new_credentials_retry_failed_update_immediately() {
    let mut world = World::new();
    world.apply(&[&workload("a", |_| {})]);
    world.advance(60_000);
    world.faults.hanging_calls.push("pull");
    world.engine.missing_images.push("r1:5000/a".to_owned());
    world.apply(&[&workload("a", |spec| "r1:5000/a".clone_into(&mut spec.image))]);
    let error = EngineError::new(
        EngineErrorKind::Pull(PullErrorReason::Auth),
        "pull",
        "r1:5000/a",
        "denied",
    );
    world.engine.missing_images.push("r1:5000/a".to_owned());
    world.feed(Event::PullDone(PullId(1), Err(error)));
    assert_eq!((world.state("a"), world.call_count("pull")), (State::RunningOk, 1));
    assert_eq!(world.status_of("a").pull.error_reason, Some(PullErrorReason::Auth));
    apply_registries(&mut world, vec![registry("corp", "r1:5000", "new")]).unwrap();
    assert_eq!(world.call_count("pull"), 2);
}

#[test]
fn registry_hosts_are_unique_and_registries_can_be_removed() {
    let mut world = World::new();
    apply_registries(&mut world, vec![registry("corp", "r1:5000", "a")]).unwrap();
    let twice = apply_registries(&mut world, vec![registry("other", "r1:5000", "b")]);
    let Err(Rejection::Conflict(text)) = twice else { panic!("{twice:?}") };
    assert!(text.starts_with("r1:5000 would be configured twice"), "{text}");
    assert_eq!(world.status.registries.len(), 1);
    let name = || DnsLabel::parse("corp").unwrap();
    assert!(matches!(world.send_request(Request::RemoveRegistry(name())), Response::Done(_)));
    assert!(world.status.registries.is_empty() && world.store.durable.registries.is_empty());
    let second_removal = world.send_request(Request::RemoveRegistry(name()));
    assert!(
        matches!(second_removal, Response::Rejected(Rejection::NotFound(_))),
        "{second_removal:?}"
    );
}

#[test]
fn registry_from_manifest_file_exists_as_long_as_the_file() {
    let file = |password: &str| {
        let registries = [registry("corp", "r1:5000", password)].into();
        FileState::Valid(FileContents { registries, ..FileContents::default() })
    };
    let mut world = auth_failed_world();
    world.scan_files(&[("a.yaml", file("new"))]);
    assert!(
        world
            .status
            .conditions
            .message(ConditionType::ManifestsRejected)
            .unwrap()
            .contains("`bargee registry rm corp`")
    );
    // Removing the conflicting registry definition that was applied through the API lets the
    // definition in the manifest file take effect.
    let name = || DnsLabel::parse("corp").unwrap();
    assert!(matches!(world.send_request(Request::RemoveRegistry(name())), Response::Done(_)));
    assert_eq!(world.status.registries[0].source, Source::Directory);
    assert!(!world.status.conditions.contains(ConditionType::ManifestsRejected));
    assert!(world.engine.calls.iter().filter(|call| *call == "pull r1:5000/a").count() > 1);
    for result in [
        apply_registries(&mut world, vec![registry("corp", "r1:5000", "other")]).map(drop),
        match world.send_request(Request::RemoveRegistry(name())) {
            Response::Rejected(rejection) => Err(rejection),
            _ => Ok(()),
        },
    ] {
        let Err(Rejection::Conflict(text)) = result else { panic!("{result:?}") };
        assert!(
            text.starts_with("registry corp is managed by source directory, in a.yaml"),
            "{text}"
        );
    }
    world.report_scan(ScanResult::Missing);
    assert!(
        world
            .status
            .conditions
            .message(ConditionType::ManifestSyncSuspended)
            .unwrap()
            .contains("(registry corp)")
    );
    assert_eq!(world.status.registries.len(), 1);
    world.scan_files(&[("a.yaml", file("new"))]);
    world.scan_files(&[]);
    assert!(world.status.registries.is_empty() && world.store.durable.registries.is_empty());
}
