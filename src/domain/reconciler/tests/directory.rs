//! Tests the manifests directory as a source of workloads: how file changes are applied, when
//! syncing is suspended, and what survives an agent restart.

use super::*;
use crate::domain::ids::Source;
use crate::domain::protocol::{Apply, DirectoryListing, FileState, Rejection, Scan, ScanResult};
use crate::domain::spec::{EnvFile, ValidationError};
use crate::domain::status::ConditionType;
use crate::limits;

pub(super) const FILE_SYSTEM: &str = "/dev/sda1 (ext4)";

/// Returns the result of a scan of the manifests directory that found `files` on the file system
/// `mount`.
fn scan_result(mount: &str, files: &[(&str, FileState)]) -> ScanResult {
    let files = files.iter().map(|(name, content)| ((*name).into(), content.clone()));
    ScanResult::Present(DirectoryListing {
        mount: mount.into(),
        files: files.collect(),
        ignored: Vec::new(),
    })
}

pub(super) fn valid_file(workloads: &[&Arc<WorkloadManifest>]) -> FileState {
    FileState::Valid(workloads.iter().map(|workload| (*workload).clone()).collect())
}

pub(super) fn invalid_file() -> FileState {
    let (file, field) = ("/m/a.yaml".to_owned(), "spec.image".to_owned());
    FileState::Invalid([ValidationError::new(file, 4, field, "is missing".to_owned())].into())
}

fn web_manifest(image: &str) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = image.to_owned())
}

impl World {
    pub(super) fn report_scan(&mut self, found: ScanResult) {
        let count = self.next_request_id().0 * 100;
        let fresh = (0..20).map(|n| Uid::new(format!("fresh-{}", count + n))).collect();
        self.feed(Event::SourceSnapshot(
            Source::Directory,
            Box::new(Scan { result: found, new_uids: fresh }),
        ));
    }

    pub(super) fn scan_files(&mut self, files: &[(&str, FileState)]) {
        self.report_scan(scan_result(FILE_SYSTEM, files));
    }

    pub(super) fn condition(&self, kind: ConditionType) -> Option<&str> {
        self.status.conditions.message(kind)
    }

    fn confirm(&mut self) -> String {
        match self.send_request(Request::Confirm(None)) {
            Response::Done(text) => text,
            other => panic!("{other:?}"),
        }
    }
}

/// A changed secret file takes effect only when the manifest itself changes. Otherwise restarting
/// the agent, which reads all files again, would update the workload.
#[test]
fn changed_secret_file_applies_with_next_manifest_change() {
    let with_secret = |image: &str, digest: &str| {
        workload("web", |spec| {
            image.clone_into(&mut spec.image);
            let file = EnvFile { path: "/pw".to_owned(), secret_digest: Some(digest.to_owned()) };
            spec.env_files.insert("PW".to_owned(), file);
        })
    };
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&with_secret("image:1", "one")]))]);
    world.scan_files(&[("a.yaml", valid_file(&[&with_secret("image:1", "two")]))]);
    assert_eq!(world.status_of("web").generation, 1);
    world.scan_files(&[("a.yaml", valid_file(&[&with_secret("image:2", "two")]))]);
    let status = world.status_of("web");
    assert_eq!(status.generation, 2);
    assert_eq!(status.manifest.spec.env_files["PW"].secret_digest.as_deref(), Some("two"));
    // An explicit apply, unlike a directory scan, also picks up a changed secret file.
    world.apply(&[&workload("db", |_| {})]);
    let db_with_secret = |digest: &str| {
        workload("db", |spec| {
            let file = EnvFile { path: "/pw".to_owned(), secret_digest: Some(digest.to_owned()) };
            spec.env_files.insert("PW".to_owned(), file);
        })
    };
    for (generation, digest) in [(2, "one"), (2, "one"), (3, "two")] {
        world.apply(&[&db_with_secret(digest)]);
        assert_eq!(world.status_of("db").generation, generation);
    }
}

#[test]
fn workload_follows_file_creation_change_and_deletion() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").source, Source::Directory);
    assert_eq!(world.stored_record("web").origin.as_ref().unwrap().file.as_ref(), "a.yaml");
    let commits = world.store.commits;
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    assert_eq!(world.store.commits, commits, "an unchanged file should cause no commit");
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:2")]))]);
    assert_eq!(world.status_of("web").generation, 2);
    world.scan_files(&[("a.yaml", invalid_file())]);
    assert_eq!(world.status_of("web").generation, 2);
    let message = world.condition(ConditionType::ManifestsRejected).unwrap();
    assert!(message.starts_with("/m/a.yaml:4: spec.image: is missing"), "{message}");
    world.scan_files(&[]);
    assert!(world.workload_statuses.is_empty() && world.engine.model.containers.is_empty());
    assert_eq!(world.condition(ConditionType::ManifestsRejected), None);
}

#[test]
fn renaming_file_updates_only_the_origin() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    let (uid, container) = (world.status_of("web").uid.clone(), world.container_id("web"));
    world.scan_files(&[("b.yaml", valid_file(&[&web_manifest("image:1")]))]);
    assert_eq!((&world.status_of("web").uid, world.container_id("web")), (&uid, container));
    assert_eq!(world.status_of("web").generation, 1);
    assert_eq!(world.stored_record("web").origin.as_ref().unwrap().file.as_ref(), "b.yaml");
}

#[test]
fn rejects_apply_and_remove_of_directory_workload() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    let request = world.build_apply(&[&web_manifest("image:2")]);
    let uid = world.status_of("web").uid.clone();
    for request in [request, Request::Action(WorkloadAction::Remove, uid)] {
        match world.send_request(request) {
            Response::Rejected(Rejection::Conflict(text)) => {
                assert!(text.contains("directory") && text.contains("/m/a.yaml"), "{text}");
            }
            other => panic!("{other:?}"),
        }
    }
    // API actions other than remove are allowed on a workload from the manifests directory, and
    // their effect survives changes to its manifest file.
    world.request_action("web", WorkloadAction::Stop);
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:2")]))]);
    assert_eq!(world.state("web"), State::StoppedOk);
}

#[test]
fn file_is_applied_once_conflicting_local_workload_is_removed() {
    let mut world = World::new();
    world.apply(&[&web_manifest("image:1")]);
    world.scan_files(&[
        ("a.yaml", valid_file(&[&web_manifest("image:2")])),
        ("b.yaml", valid_file(&[&with_disk_mount("db")])),
    ]);
    assert_eq!(world.status_of("web").source, Source::Local);
    assert_eq!(world.status_of("db").source, Source::Directory);
    assert!(
        world
            .condition(ConditionType::ManifestsRejected)
            .unwrap()
            .contains("defined by source local")
    );
    world.request_action("web", WorkloadAction::Remove);
    assert_eq!(
        world.status_of("web").source,
        Source::Directory,
        "the file should be applied without another scan"
    );
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.condition(ConditionType::ManifestsRejected), None);
}

fn with_disk_mount(name: &str) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.mounts = vec![disk_mount()])
}

#[test]
fn next_agent_removes_workload_whose_file_was_deleted() {
    let mut world = World::new();
    let db = workload("db", |_| {});
    world.scan_files(&[
        ("a.yaml", valid_file(&[&web_manifest("image:1")])),
        ("b.yaml", valid_file(&[&db])),
    ]);
    let container = world.container_id("web");
    let mut world = world.restart_agent(BOOT);
    assert_eq!(world.running_count(), 2);
    // The first scan after the agent restart finds a manifest file that is still being written, so
    // no workload is removed yet.
    world.scan_files(&[("a.yaml", FileState::Changing)]);
    assert_eq!(world.running_count(), 2);
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    assert_eq!(world.workload_statuses.len(), 1);
    assert_eq!(world.container_id("web"), container);
}

#[test]
fn empty_directory_at_startup_suspends_sync_until_confirmed_or_filled() {
    for confirmed in [false, true] {
        let mut world = World::new();
        world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
        let mut world = world.restart_agent(BOOT);
        world.scan_files(&[]);
        assert_eq!(world.state("web"), State::RunningOk);
        let message = world.condition(ConditionType::ManifestSyncSuspended).unwrap();
        assert!(message.contains("is empty") && message.contains("default/web"), "{message}");
        if confirmed {
            let done = world.confirm();
            assert!(done.contains("removed default/web"), "{done}");
            assert!(world.workload_statuses.is_empty());
        } else {
            world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:2")]))]);
            assert_eq!(world.status_of("web").generation, 2);
        }
        assert_eq!(world.condition(ConditionType::ManifestSyncSuspended), None);
        // If the manifests directory is emptied while the agent is watching it, its workloads are
        // removed without confirmation.
        world.scan_files(&[]);
        assert!(world.workload_statuses.is_empty());
    }
}

#[test]
fn directory_that_disappears_and_returns_empty_suspends_sync() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    for unavailable in [ScanResult::Missing, ScanResult::Unreadable("no permission".to_owned())] {
        world.report_scan(unavailable);
        assert!(world.condition(ConditionType::ManifestSyncSuspended).is_some());
        world.scan_files(&[]);
        assert!(
            world.condition(ConditionType::ManifestSyncSuspended).unwrap().contains("is empty")
        );
        assert_eq!(world.state("web"), State::RunningOk);
        world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
        assert_eq!(world.condition(ConditionType::ManifestSyncSuspended), None);
    }
}

#[test]
fn different_file_system_suspends_sync_until_confirmed() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    let mut world = world.restart_agent(BOOT);
    let other =
        || scan_result("/dev/sdb1 (ext4)", &[("b.yaml", valid_file(&[&workload("db", |_| {})]))]);
    world.report_scan(other());
    assert_eq!(
        world.workload_statuses.len(),
        1,
        "no file from the other file system should be applied"
    );
    let message = world.condition(ConditionType::ManifestSyncSuspended).unwrap();
    assert!(message.contains("/dev/sdb1") && message.contains("/dev/sda1"), "{message}");
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    assert_eq!(world.condition(ConditionType::ManifestSyncSuspended), None);
    world.report_scan(other());
    world.confirm();
    assert_eq!(world.workload_statuses.len(), 1);
    assert_eq!(world.state("db"), State::RunningOk);
    assert_eq!(world.condition(ConditionType::ManifestSyncSuspended), None);
    let mut world = world.restart_agent(BOOT);
    world.report_scan(other());
    assert_eq!(
        world.condition(ConditionType::ManifestSyncSuspended),
        None,
        "the confirmation should survive an agent restart"
    );
}

#[test]
fn directory_that_never_existed_raises_no_condition() {
    let mut world = World::new();
    world.report_scan(ScanResult::Missing);
    assert!(world.status.conditions.iter().next().is_none());
    assert!(world.confirm().starts_with("nothing is waiting"));
    world.scan_files(&[]);
    world.report_scan(ScanResult::Missing);
    assert!(
        world.condition(ConditionType::ManifestSyncSuspended).is_some(),
        "a directory that existed before should raise the condition"
    );
    world.confirm();
    assert_eq!(world.condition(ConditionType::ManifestSyncSuspended), None);
    world.scan_files(&[]);
    world.report_scan(ScanResult::Missing);
    assert!(
        world.condition(ConditionType::ManifestSyncSuspended).is_some(),
        "the earlier confirmation should not cover a new disappearance"
    );
}

#[test]
fn directory_change_is_retried_after_store_failure() {
    let mut world = World::new();
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:1")]))]);
    world.store.fails = true;
    world.scan_files(&[("a.yaml", valid_file(&[&web_manifest("image:2")]))]);
    assert_eq!(world.status_of("web").generation, 1);
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    world.store.fails = false;
    world.advance(limits::ENGINE_POLL_INTERVAL_MS);
    assert_eq!(world.status_of("web").generation, 2);
    // If the user's confirmation that the manifests directory is gone cannot be persisted, syncing
    // from that directory stays suspended.
    world.report_scan(ScanResult::Missing);
    world.store.fails = true;
    assert!(matches!(
        world.send_request(Request::Confirm(None)),
        Response::Rejected(Rejection::Store(_))
    ));
    assert!(world.condition(ConditionType::ManifestSyncSuspended).is_some());
    assert_eq!(world.state("web"), State::RunningOk);
    world.store.fails = false;
    world.confirm();
    assert!(world.workload_statuses.is_empty());
}

#[test]
fn prune_removes_only_local_workloads_of_same_application() {
    let mut world = World::new();
    let other = Arc::new(WorkloadManifest {
        key: WorkloadKey {
            application: DnsLabel::parse("other").unwrap(),
            ..web_manifest("i").key.clone()
        },
        ..(*web_manifest("image:1")).clone()
    });
    world.apply(&[&web_manifest("image:1"), &workload("old", |_| {}), &other]);
    world.scan_files(&[("a.yaml", valid_file(&[&workload("filed", |_| {})]))]);
    let prune = |world: &mut World, dry_run| {
        let Request::Apply(apply) = world.build_apply(&[&web_manifest("image:2")]) else {
            panic!()
        };
        match world.send_request(Request::Apply(Apply { prune: true, dry_run, ..apply })) {
            Response::Applied(applied, ..) => applied
                .iter()
                .map(|workload| {
                    format!("{} {}", workload.key, crate::api::wire::Change::from(workload.change))
                })
                .collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    let expected = ["default/web replaced", "default/old removed"];
    assert_eq!(prune(&mut world, true), expected);
    assert_eq!(world.workload_statuses.len(), 4);
    assert_eq!(prune(&mut world, false), expected);
    let remaining = world.workload_statuses.values().map(|status| status.manifest.key.to_string());
    let mut remaining: Vec<String> = remaining.collect();
    remaining.sort();
    assert_eq!(remaining, ["default/filed", "default/web", "other/web"]);
    assert_eq!(prune(&mut world, false), ["default/web unchanged"]);
}

#[test]
fn apply_with_start_flag_starts_stopped_workloads() {
    let mut world = World::new();
    world.apply(&[&web_manifest("image:1"), &workload("db", |_| {})]);
    world.request_action("web", WorkloadAction::Stop);
    world.request_action("db", WorkloadAction::Stop);
    let Request::Apply(apply) =
        world.build_apply(&[&web_manifest("image:2"), &workload("db", |_| {})])
    else {
        panic!()
    };
    let response = world.send_request(Request::Apply(Apply { start: true, ..apply }));
    let Response::Applied(applied, ..) = response else { panic!("{response:?}") };
    let changes: Vec<Change> = applied.iter().map(|workload| workload.change).collect();
    assert_eq!(changes, [Change::Replaced, Change::Started]);
    for (name, generation) in [("web", 2), ("db", 1)] {
        assert_eq!(world.state(name), State::RunningOk);
        assert_eq!(world.stored_record(name).generation, generation);
    }
}

#[test]
fn application_belongs_to_one_compose_project() {
    let of = |name, project| workload(name, |spec| spec.compose = compose_service(project, None));
    let (own, other) = (valid_file(&[&of("web", "my_app")]), valid_file(&[&of("db", "my-app")]));
    let mut world = World::new();
    world.scan_files(&[("my_app", own.clone())]);
    world.scan_files(&[("my_app", own), ("my-app", other.clone())]);
    assert!(world.condition(ConditionType::ManifestsRejected).unwrap().contains("/my-app"));
    let apply = world.build_apply(&[&of("db", "my-app")]);
    assert!(matches!(world.send_request(apply), Response::Rejected(Rejection::Conflict(_))));
    assert_eq!(world.container_count(), 1);

    world.scan_files(&[("my-app", other)]);
    assert_eq!(world.condition(ConditionType::ManifestsRejected), None);
    assert_eq!((world.state("db"), world.container_count()), (State::RunningOk, 1));
}

#[test]
fn adding_the_compose_section_keeps_a_failed_update() {
    let job = |image: &str, compose| {
        workload("job", |spec| {
            (spec.image, spec.compose) = (image.to_owned(), compose);
            spec.restart.policy = RestartPolicy::Never;
        })
    };
    for is_directory in [false, true] {
        let mut world = World::new();
        let apply = |world: &mut World, manifest: Arc<WorkloadManifest>| match is_directory {
            true => world.scan_files(&[("shop", valid_file(&[&manifest]))]),
            false => drop(world.apply(&[&manifest])),
        };
        for (image, code) in [("image:1", 0), ("image:2", 1)] {
            apply(&mut world, job(image, None));
            world.exit("job", code);
        }
        world.advance(60_000);
        let (before, starts) = (world.stored_record("job").clone(), world.call_count("start"));
        assert!(before.errors.failed_update.is_some());
        let manifest = job("image:2", compose_service("default", None));
        apply(&mut world, manifest.clone());
        world.advance(60_000);
        let after = world.stored_record("job");
        assert_eq!((&after.manifest, after.generation), (&manifest, 2));
        assert_eq!(after.errors.failed_update, before.errors.failed_update);
        assert_eq!(world.call_count("start"), starts);
        assert!(world.store.durable.failed_generations.is_empty());
    }
}
