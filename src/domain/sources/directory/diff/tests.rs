//! Tests for turning scans of the manifests directory into changes of the desired state.

use super::*;
use crate::domain::ids::DnsLabel;
use crate::domain::spec::Spec;

const DISK: &str = "/dev/sda1 (ext4)";

fn key(name: &str) -> WorkloadKey {
    let label = |text| DnsLabel::parse(text).unwrap();
    WorkloadKey { application: label("shop"), name: label(name) }
}

fn workload(name: &str) -> Arc<WorkloadManifest> {
    let (labels, spec) = (Default::default(), Spec::new("image:1"));
    Arc::new(WorkloadManifest { key: key(name), labels, spec, json: "{}".into() })
}

fn valid(names: &[&str]) -> FileState {
    FileState::Valid(names.iter().map(|name| workload(name)).collect())
}

fn invalid() -> FileState {
    let (file, field) = ("/m/x".to_owned(), "spec.image".to_owned());
    FileState::Invalid([ValidationError::new(file, 3, field, "is missing".to_owned())].into())
}

fn listing(files: &[(&str, FileState)]) -> DirectoryListing {
    let files = files.iter().map(|(name, content)| ((*name).into(), content.clone()));
    DirectoryListing { mount: DISK.into(), files: files.collect(), ignored: Vec::new() }
}

/// A stored workload: its name, which is also its UID, and its manifest file. A workload without a
/// file came from `bargee deploy`.
type StoredWorkload = (&'static str, Option<&'static str>);

fn origin(file: &str) -> Origin {
    Origin { file: file.into(), mount: DISK.into() }
}

/// Plans a sync of the manifests directory and summarizes the result: `+web<a.yaml` creates a
/// workload, `=web<a.yaml` applies to an existing one, `-web` removes one, and `!a.yaml` is a
/// rejected file.
fn sync_summary(rows: &[StoredWorkload], files: &[(&str, FileState)]) -> String {
    let rows: Vec<_> =
        rows.iter().map(|(name, file)| (key(name), Uid::new(*name), file.map(origin))).collect();
    let existing = rows.iter().map(|(key, uid, origin)| {
        let source = if origin.is_some() { Source::Directory } else { Source::Local };
        (key, ExistingWorkload { uid, source, origin: origin.as_ref() })
    });
    let new_uids: Vec<Uid> = (0..20).map(|n| Uid::new(format!("fresh-{n}"))).collect();
    let plan = plan_sync(
        "/m",
        &listing(files),
        &new_uids,
        &existing.collect(),
        &Registries::new(),
        &BTreeMap::new(),
        &BTreeMap::new(),
    );
    let changes = plan.changes.iter().map(|change| match change {
        DirectoryChange::Apply { existing: owner, manifest, origin, .. } => {
            let new = if owner.is_none() { "+" } else { "=" };
            format!("{new}{}<{}", manifest.key.name, origin.file)
        }
        DirectoryChange::Move(uid, origin) => format!("~{uid}<{}", origin.file),
        DirectoryChange::Remove(uid) => format!("-{uid}"),
    });
    let rejected = plan.rejected.keys().map(|file| format!("!{file}"));
    changes.chain(rejected).collect::<Vec<_>>().join(" ")
}

#[test]
fn valid_file_is_applied_and_invalid_file_keeps_its_workloads() {
    let a = Some("a.yaml");
    assert_eq!(sync_summary(&[], &[("a.yaml", valid(&["web", "db"]))]), "+web<a.yaml +db<a.yaml");
    assert_eq!(sync_summary(&[("web", a)], &[("a.yaml", valid(&["web"]))]), "=web<a.yaml");
    assert_eq!(sync_summary(&[("web", a)], &[("a.yaml", invalid())]), "!a.yaml");
    assert_eq!(sync_summary(&[("web", a)], &[("a.yaml", FileState::Changing)]), "");
    assert_eq!(
        sync_summary(&[("web", a), ("db", a)], &[("a.yaml", valid(&["db"]))]),
        "=db<a.yaml -web"
    );
}

#[test]
fn deleted_file_removes_only_its_own_workloads() {
    let rows = [("web", Some("a.yaml")), ("db", Some("b.yaml")), ("own", None)];
    assert_eq!(sync_summary(&rows, &[("b.yaml", valid(&["db"]))]), "=db<b.yaml -web");
    assert_eq!(sync_summary(&rows, &[]), "-db -web");
    assert_eq!(sync_summary(&rows, &[("b.yaml", invalid())]), "-web !b.yaml");
}

#[test]
fn nothing_is_removed_while_any_file_is_changing() {
    let rows = [("web", Some("a.yaml")), ("db", Some("b.yaml"))];
    assert_eq!(sync_summary(&rows, &[("c.yaml", FileState::Changing)]), "");
    let files = [("a.yaml", valid(&["new"])), ("c.yaml", FileState::Changing)];
    assert_eq!(sync_summary(&rows, &files), "+new<a.yaml");
}

#[test]
fn workload_moves_to_another_file_without_being_removed() {
    let rows = [("web", Some("a.yaml")), ("db", Some("b.yaml"))];
    // Renaming a workload's manifest file does not remove the workload.
    let renamed = [("b.yaml", valid(&["db"])), ("c.yaml", valid(&["web"]))];
    assert_eq!(sync_summary(&rows, &renamed), "=db<b.yaml =web<c.yaml");
    // Two manifest files swap their workloads, and neither workload is removed.
    let swapped = [("a.yaml", valid(&["db"])), ("b.yaml", valid(&["web"]))];
    assert_eq!(sync_summary(&rows, &swapped), "=db<a.yaml =web<b.yaml");
    // A workload moves between manifest files. Its old file is still being written, so the new file
    // is not applied yet.
    let halfway = [("a.yaml", FileState::Changing), ("b.yaml", valid(&["db", "web"]))];
    assert_eq!(sync_summary(&rows, &halfway), "");
}

#[test]
fn name_in_two_files_stays_with_its_previous_file() {
    let both = [("a.yaml", valid(&["web", "x"])), ("b.yaml", valid(&["web", "y"]))];
    assert_eq!(sync_summary(&[("web", Some("b.yaml"))], &both), "=web<b.yaml +y<b.yaml !a.yaml");
    assert_eq!(sync_summary(&[("web", Some("a.yaml"))], &both), "=web<a.yaml +x<a.yaml !b.yaml");
    // Two manifest files define the same workload and neither defined it before, so both are
    // rejected.
    assert_eq!(sync_summary(&[], &both), "!a.yaml !b.yaml");
    // The workload's original manifest file was deleted, and two other files now both define the
    // workload. The agent does not remove a workload as long as any file defines it.
    assert_eq!(sync_summary(&[("web", Some("c.yaml"))], &both), "!a.yaml !b.yaml");
}

#[test]
fn rejected_file_keeps_its_names_from_other_files() {
    // `a.yaml` used to define the workload `db` and now defines only `web`. The file is rejected
    // because `web` belongs to `c.yaml`, so `db` still belongs to `a.yaml`.
    let rows = [("web", Some("c.yaml")), ("db", Some("a.yaml"))];
    let files =
        [("a.yaml", valid(&["web"])), ("b.yaml", valid(&["db", "z"])), ("c.yaml", valid(&["web"]))];
    assert_eq!(sync_summary(&rows, &files), "=web<c.yaml !a.yaml !b.yaml");
    // If a manifest file fails to parse, no other file may define the workloads that it defined
    // before.
    let files = [("a.yaml", invalid()), ("b.yaml", valid(&["db"])), ("c.yaml", valid(&["web"]))];
    assert_eq!(sync_summary(&rows, &files), "=web<c.yaml !a.yaml !b.yaml");
}

#[test]
fn file_is_rejected_when_another_source_owns_its_key() {
    let files = [("a.yaml", valid(&["own"])), ("b.yaml", valid(&["web"]))];
    assert_eq!(sync_summary(&[("own", None)], &files), "+web<b.yaml !a.yaml");
}

fn registry(name: &str, host: &str) -> Registry {
    Registry {
        name: DnsLabel::parse(name).unwrap(),
        host: host.to_owned(),
        login: None,
        ca: None,
        insecure: false,
        kind: Default::default(),
        source: Source::Local,
        origin: None,
    }
}

/// Plans a sync of the manifests directory and summarizes the resulting registries as
/// `name@host<file`, followed by the rejected files. In `before`, a registry without a file came
/// from `bargee deploy`.
fn registry_summary(before: &[(&str, &str, Option<&str>)], files: &[(&str, FileState)]) -> String {
    let before = before.iter().map(|(name, host, file)| {
        let source = if file.is_some() { Source::Directory } else { Source::Local };
        let entry = Registry { source, origin: file.map(origin), ..registry(name, host) };
        (entry.name.clone(), entry)
    });
    let plan = plan_sync(
        "/m",
        &listing(files),
        &[],
        &BTreeMap::new(),
        &before.collect(),
        &BTreeMap::new(),
        &BTreeMap::new(),
    );
    let all = plan.registries.values().map(|entry| {
        let file = entry.origin.as_ref().map_or("", |origin| &origin.file);
        assert_eq!(entry.source == Source::Directory, entry.origin.is_some());
        format!("{}@{}<{file}", entry.name, entry.host)
    });
    let rejected = plan.rejected.keys().map(|file| format!("!{file}"));
    all.chain(rejected).collect::<Vec<_>>().join(" ")
}

fn file_with_registries(all: &[(&str, &str)]) -> FileState {
    let registries = all.iter().map(|(name, host)| registry(name, host)).collect();
    FileState::Valid(FileContents { registries, ..FileContents::default() })
}

#[test]
fn registries_are_added_and_removed_with_their_files() {
    let a = [("corp", "r:1", Some("a.yaml"))];
    assert_eq!(
        registry_summary(&[], &[("a.yaml", file_with_registries(&[("corp", "r:1")]))]),
        "corp@r:1<a.yaml"
    );
    assert_eq!(
        registry_summary(&a, &[("a.yaml", file_with_registries(&[("corp", "r:2")]))]),
        "corp@r:2<a.yaml"
    );
    assert_eq!(
        registry_summary(&a, &[("a.yaml", file_with_registries(&[("new", "r:1")]))]),
        "new@r:1<a.yaml"
    );
    assert_eq!(registry_summary(&a, &[("a.yaml", invalid())]), "corp@r:1<a.yaml !a.yaml");
    assert_eq!(registry_summary(&a, &[("b.yaml", FileState::Changing)]), "corp@r:1<a.yaml");
    assert_eq!(registry_summary(&a, &[]), "");
    assert_eq!(
        registry_summary(&a, &[("b.yaml", file_with_registries(&[("corp", "r:1")]))]),
        "corp@r:1<b.yaml"
    );
    // A registry is renamed and moved to another manifest file. The new definition replaces the old
    // one for that host, even though a third file is still being written and might define the old
    // name.
    let moved =
        [("b.yaml", file_with_registries(&[("new", "r:1")])), ("c.yaml", FileState::Changing)];
    assert_eq!(registry_summary(&a, &moved), "new@r:1<b.yaml");
}

#[test]
fn duplicate_registry_name_or_host_is_rejected() {
    let own = [("own", "r:1", None)];
    assert_eq!(registry_summary(&own, &[]), "own@r:1<");
    for taken in [("own", "r:2"), ("new", "r:1")] {
        assert_eq!(
            registry_summary(&own, &[("a.yaml", file_with_registries(&[taken]))]),
            "own@r:1< !a.yaml"
        );
        let both = [
            ("a.yaml", file_with_registries(&[taken])),
            ("b.yaml", file_with_registries(&[("own", "r:1")])),
        ];
        assert_eq!(registry_summary(&[], &both), "!a.yaml !b.yaml");
        let existing = [("own", "r:1", Some("b.yaml"))];
        assert_eq!(registry_summary(&existing, &both), "own@r:1<b.yaml !a.yaml");
    }
}

#[test]
fn rejected_file_does_not_shift_uids_of_other_workloads() {
    let rows = key("own");
    let uid = Uid::new("own");
    let owner = ExistingWorkload { uid: &uid, source: Source::Local, origin: None };
    let existing = BTreeMap::from([(&rows, owner)]);
    let files = listing(&[("a.yaml", valid(&["own", "x"])), ("b.yaml", valid(&["web"]))]);
    let new_uids: Vec<Uid> = (0..3).map(|n| Uid::new(format!("fresh-{n}"))).collect();
    let plan = plan_sync(
        "/m",
        &files,
        &new_uids,
        &existing,
        &Registries::new(),
        &BTreeMap::new(),
        &BTreeMap::new(),
    );
    let DirectoryChange::Apply { new_uid: new_uids, .. } = &plan.changes[0] else {
        panic!("{plan:?}")
    };
    assert_eq!(new_uids.as_str(), "fresh-2");
}

#[test]
fn origin_is_updated_after_confirmed_file_system_change() {
    let (web, uid) = (key("web"), Uid::new("web"));
    let before = Origin { file: "a.yaml".into(), mount: "/dev/sdb1 (ext4)".into() };
    let owner = ExistingWorkload { uid: &uid, source: Source::Directory, origin: Some(&before) };
    let existing = BTreeMap::from([(&web, owner)]);
    let plan = plan_sync(
        "/m",
        &listing(&[("a.yaml", FileState::Changing)]),
        &[],
        &existing,
        &Registries::new(),
        &BTreeMap::new(),
        &BTreeMap::new(),
    );
    assert_eq!(plan.changes, [DirectoryChange::Move(uid.clone(), origin("a.yaml"))]);
}

#[test]
fn sync_is_suspended_only_when_workloads_could_be_lost() {
    let present = |files: &[(&str, FileState)]| ScanResult::Present(listing(files));
    let (known, other) = (origin("a.yaml"), Origin { mount: "x (tmpfs)".into(), ..origin("a") });
    let unknown = Origin { mount: "".into(), ..origin("a.yaml") };
    let full = present(&[("a.yaml", invalid())]);
    let empty = present(&[]);
    let moved = Some(SuspendReason::Moved { before: other.mount.clone(), now: DISK.into() });
    let table = [
        (&full, vec![], false, None),
        (&empty, vec![], false, None),
        (&full, vec![&known], false, None),
        (&full, vec![&unknown], false, None),
        (&full, vec![&known, &other], true, moved),
        (&empty, vec![&known], false, Some(SuspendReason::Emptied)),
        (&empty, vec![&known], true, None),
        (&ScanResult::Missing, vec![&known], true, Some(SuspendReason::Missing)),
        (&ScanResult::Missing, vec![], true, Some(SuspendReason::Missing)),
    ];
    for (found, origins, had_files, expected) in table {
        let actual = suspend_reason(found, origins.iter().copied(), had_files);
        assert_eq!(actual, expected, "{found:?} {origins:?} {had_files}");
    }
}

#[test]
fn summary_lists_first_error_of_each_file() {
    let error = |line| ValidationError {
        file: "/m/a.yaml".to_owned(),
        line,
        field: "spec.image".to_owned(),
        message: "is missing".to_owned(),
        conflict: None,
    };
    let mut rejected = BTreeMap::from([("a.yaml".into(), vec![error(3), error(4)])]);
    assert_eq!(summarize_rejected(&rejected), "/m/a.yaml:3: spec.image: is missing (and 1 more)");
    assert_eq!(summarize_rejected(&rejected).redacted(), "/m/a.yaml:3 (and 1 more)");
    rejected.extend((0..20).map(|n| (format!("b{n}").into(), vec![error(n)])));
    assert!(summarize_rejected(&rejected).ends_with("; and 11 more files"));
}
