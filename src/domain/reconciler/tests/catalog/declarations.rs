//! Tests how the API, the manifests directory and an ioFog Controller declare and remove models and
//! knowledge bases.

use super::super::directory::invalid_file;
use super::*;
use crate::domain::protocol::{FileContents, FileState, ManagedSnapshot, ManagedWorkload};
use crate::domain::spec::Registry;
use crate::domain::status::{ConditionType, ItemError};
use crate::limits;

fn file_with(items: &[CatalogItem]) -> FileState {
    FileState::Valid(FileContents { items: items.into(), ..FileContents::default() })
}

/// Sends the reconciler an ioFog Controller's definitions: `items` and a microservice named
/// `managed`.
fn send_snapshot(world: &mut World, items: &[CatalogItem], mounted: &[&str]) {
    let manifest = Ok(workload("managed", |spec| mount_models(spec, mounted, true)));
    let microservice = ManagedWorkload {
        display_name: "managed".into(),
        manifest,
        plain_manifest: None,
        rebuild: false,
    };
    let workloads = BTreeMap::from([(Uid::new("managed"), microservice)]);
    let snapshot = ManagedSnapshot { workloads, items: items.to_vec(), ..Default::default() };
    world.feed(Event::Managed(Box::new(snapshot)));
}

fn remove(world: &mut World, name: &str) -> Response {
    world.request_catalog(CatalogRequest::Remove(key(name)))
}

#[test]
fn apply_is_refused_if_a_workload_names_an_unknown_or_failed_item() {
    let (mut world, manifest) = (World::new(), web("web:1", &["a"]));
    assert!(matches!(world.deploy(&[], &[&manifest]), Err(Rejection::Manifest(_))));
    world.deploy(&[model("a", "1")], &[]).unwrap();
    world.end_item_pull("a", Err(DENIED));
    assert!(matches!(world.deploy(&[], &[&manifest]), Err(Rejection::Conflict(_))));
    assert!(world.workload_statuses.is_empty());
    assert_eq!(world.deploy(&[model("a", "1")], &[&manifest]), Ok(vec![Change::Started]));
}

#[test]
fn dry_run_and_failed_commit_declare_nothing() {
    let mut world = World::new();
    let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
    let dry_run = Apply { items: vec![model("a", "1")], dry_run: true, ..apply };
    let response = world.send_request(Request::Apply(dry_run));
    assert!(matches!(response, Response::Applied(.., items) if items.len() == 1));
    world.store.fails = true;
    assert!(matches!(world.deploy(&[model("a", "1")], &[]), Err(Rejection::Store(_))));
    assert!(world.item_names().is_empty() && world.pulled_items().is_empty());
}

#[test]
fn number_of_items_is_limited() {
    let items = (0..=limits::MAX_CATALOG_ITEMS).map(|n| model(&format!("m{n}"), "1"));
    let result = World::new().deploy(&items.collect::<Vec<_>>(), &[]);
    assert!(matches!(result, Err(Rejection::Conflict(_))));
}

#[test]
fn unknown_registry_is_refused_or_fails_the_item() {
    let (mut world, mut item) = (World::new(), model("a", "1"));
    item.spec.registry = label("corp");
    let items = [item];
    assert!(matches!(world.deploy(&items, &[]), Err(Rejection::Manifest(_))));
    world.scan_files(&[("a.yaml", file_with(&items))]);
    let ItemState::Failed { error: ItemError { reason, .. }, retry_at } = world.item_state("a")
    else {
        panic!("{:?}", world.item_state("a"));
    };
    assert_eq!((reason, retry_at), (ItemErrorReason::UnknownRegistry, None));
}

#[test]
fn item_cannot_be_removed_while_it_is_mounted() {
    let mut world = with_running_web(World::new());
    world.deploy(&[model("b", "1")], &[]).unwrap();
    assert!(matches!(remove(&mut world, "a"), Response::Rejected(Rejection::Conflict(_))));
    assert!(matches!(remove(&mut world, "c"), Response::Rejected(Rejection::NotFound(_))));
    world.end_item_pull("b", Err(OFFLINE));
    world.request_action("web", WorkloadAction::Remove);
    for name in ["a", "b"] {
        assert!(matches!(remove(&mut world, name), Response::Done(_)));
    }
    world.advance(MINUTE);
    assert!(world.contents_on_disk().is_empty() && world.catalog.mounts.is_empty());
    assert!(world.item_names().is_empty() && world.pulled_items().is_empty());
}

#[test]
fn removal_cancels_the_download_and_frees_space_while_others_run() {
    let mut world = World::new();
    world.deploy(&["a", "b", "c", "d"].map(|name| model(name, "1")), &[]).unwrap();
    world.end_item_pull("a", Ok("a1"));
    for name in ["a", "b", "d"] {
        assert!(matches!(remove(&mut world, name), Response::Done(_)));
    }
    assert_eq!((world.contents_on_disk(), &world.catalog.canceled), (vec![], &[PullId(2)].into()));
    world.end_item_pull("b", Err(ItemErrorReason::Other));
    world.advance(MINUTE);
    assert_eq!((world.item_names(), world.pulled_items()), (vec!["c"], vec!["c"]));
}

#[test]
fn renamed_model_keeps_its_files_for_the_new_download() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", file_with(&[model("a", "1")]))]);
    world.end_item_pull("a", Ok("a1"));
    world.scan_files(&[("a.yaml", file_with(&[model("b", "1")]))]);
    assert_eq!((world.item_names(), world.contents_on_disk()), (vec!["b"], vec!["a1"]));
}

#[test]
fn files_are_refused_with_an_oci_registry() {
    let mut item = model("a", "1");
    (item.spec.registry, item.spec.files) = (label("docker-hub"), vec!["*.gguf".to_owned()]);
    assert!(matches!(World::new().deploy(&[item], &[]), Err(Rejection::Manifest(_))));
}

#[test]
fn registry_in_use_can_be_removed_only_if_a_built_in_one_takes_over() {
    let mut world = World::new();
    let manifest = workload("web", |spec| {
        (spec.image, spec.registry) = ("images.example/web:1".to_owned(), Some(label("images")));
    });
    let mut items = vec![model("a", "1"), model("b", "1")];
    items[0].spec.registry = label("models");
    let names = ["images", "models", "huggingface"];
    let registries = names.map(|name| Registry::new(label(name), format!("{name}.example"))).into();
    let Request::Apply(apply) = world.build_apply(&[&manifest]) else { unreachable!() };
    world.send_request(Request::Apply(Apply { items, registries, ..apply }));
    let responses = names.map(|name| world.send_request(Request::RemoveRegistry(label(name))));
    for (response, user) in responses.iter().zip(["/web", "model/a"]) {
        let Response::Rejected(Rejection::Conflict(text)) = response else {
            panic!("{response:?}")
        };
        assert!(text.contains(user), "{text}");
    }
    assert!(matches!(responses[2], Response::Done(_)));
}

#[test]
fn prune_removes_only_unused_local_items_of_its_kind() {
    let mut world = with_running_web(World::new());
    let mut knowledge = model("knowledge", "1");
    knowledge.key.kind = ItemKind::Knowledge;
    world.deploy(&[model("unused", "1"), knowledge], &[]).unwrap();
    world.scan_files(&[("a.yaml", file_with(&[model("file", "1")]))]);
    send_snapshot(&mut world, &[model("remote", "1")], &[]);
    for name in ["unused", "knowledge", "file", "remote"] {
        world.end_item_pull(name, Ok(name));
    }
    world.deploy(&[model("pulling", "1")], &[]).unwrap();
    for (dry_run, left) in [(true, 6), (false, 5)] {
        let request = CatalogRequest::Prune { kind: ItemKind::Model, dry_run };
        let Response::PrunedItems(pruned) = world.request_catalog(request) else { panic!() };
        let pruned: Vec<_> = pruned.into_iter().map(|status| status.item.key).collect();
        assert_eq!((pruned, world.item_names().len()), (vec![key("unused")], left));
    }
    world.end_item_pull("pulling", Err(DENIED));
    assert_eq!(world.contents_on_disk(), ["a1", "file", "knowledge", "remote"]);
}

#[test]
fn items_follow_the_manifests_directory() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", file_with(&[model("a", "1")]))]);
    world.end_item_pull("a", Ok("a1"));
    assert!(matches!(remove(&mut world, "a"), Response::Rejected(Rejection::Conflict(_))));
    assert!(matches!(world.deploy(&[model("a", "2")], &[]), Err(Rejection::Conflict(_))));

    world.scan_files(&[("a.yaml", invalid_file())]);
    assert_eq!(world.item_state("a"), ItemState::Ready);
    world.scan_files(&[("moved.yaml", file_with(&[model("a", "1")]))]);
    assert_eq!(world.item_state("a"), ItemState::Ready);

    world.crash_and_restart();
    world.scan_files(&[]);
    assert!(world.condition(ConditionType::ManifestSyncSuspended).is_some());
    world.scan_files(&[("moved.yaml", file_with(&[]))]);
    assert!(world.item_names().is_empty());
}

#[test]
fn managed_item_takes_the_name_and_only_managed_workloads_mount_it() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", file_with(&[model("a", "1")]))]);
    world.end_item_pull("a", Ok("local"));
    world.apply(&[&web("web:1", &["a"])]);

    send_snapshot(&mut world, &[], &["a"]);
    let status = world.status_of("managed");
    assert_eq!(
        status.reason,
        StatusReason::Blocked(Blocker::Catalog(CatalogWait::Unknown(key("a"))))
    );
    assert_eq!(status.runtime_state, RuntimeState::Failed);

    send_snapshot(&mut world, &[model("a", "2")], &["a"]);
    assert!(world.logs.iter().any(|line| line.contains("model/a from source directory was")));
    world.end_item_pull("a", Ok("remote"));
    assert_eq!((world.running_count(), world.mounted()), (2, vec!["remote", "local"]));
    assert!(world.condition(ConditionType::ManifestsRejected).is_some());
    assert!(matches!(world.deploy(&[], &[&web("web:2", &["a"])]), Err(Rejection::Manifest(_))));

    send_snapshot(&mut world, &[], &[]);
    assert_eq!(world.status.catalog[0].item.source, Source::Directory);
}
