//! Tests of syncing workloads from the manifests directory. They cover files that are added,
//! replaced, half written, invalid or deleted; a directory that is unmounted, emptied or missing;
//! and agent crashes in between.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bargee::api::wire;
use bargee::domain::timing::Timing;
use bargee::limits;
use serde_json::Value;

use crate::support::device::{Device, TIMING, service, workload};
use crate::support::timing::{NEVER, SHORT};
use crate::support::{pause, until};

/// A wait that is longer than the agent's debounce delay for a changed manifest file.
const PAST_DEBOUNCE: Duration = Duration::from_millis(limits::MANIFEST_DEBOUNCE_MS + 1_500);

fn device_with_manifests_dir() -> Device {
    let device = Device::new();
    fs::create_dir_all(device.manifests("")).unwrap();
    device
}

fn write(path: &Path, text: &str) {
    File::create(path).unwrap().write_all(text.as_bytes()).unwrap();
}

/// Returns a manifest like that of [`service`] but with a different command, so that applying it
/// replaces the container.
fn changed(name: &str) -> String {
    workload(name, "serve, again", "restart: {delay: 1s}")
}

fn names(device: &Device) -> Vec<String> {
    device.workloads().into_iter().map(|workload| workload.name).collect()
}

fn until_names(device: &Device, expected: &[&str]) {
    until(format_args!("the workloads to be {expected:?}"), || {
        (names(device) == expected).then_some(())
    });
}

fn wait_until_only_running(device: &Device, expected: &[&str]) {
    until_names(device, expected);
    device.until_running(expected);
}

fn until_condition(device: &Device, kind: &str, parts: &[&str]) -> String {
    until(format_args!("{kind} with {parts:?}"), || {
        let text = device.condition(kind)?;
        parts.iter().all(|part| text.contains(part)).then_some(text)
    })
}

fn until_no_condition(device: &Device, kind: &str) {
    until(format_args!("no {kind}"), || device.condition(kind).is_none().then_some(()));
}

fn generation(device: &Device, name: &str) -> u64 {
    device.workload(name).generation
}

#[test]
fn applies_added_changed_renamed_and_removed_files() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    let web = device.workload("web");
    assert_eq!((web.source.as_str(), web.generation), ("directory", 1));

    write(&device.manifests("b.yml"), &service("db"));
    wait_until_only_running(&device, &["db", "web"]);
    // Change the manifest first by writing it in place, and then by renaming a new file over it, as
    // editors do.
    write(&device.manifests("a.yaml"), &changed("web"));
    device.until("web", |workload| workload.generation == 2 && workload.observed_generation == 2);
    write(&device.manifests(".a.yaml.new"), &service("web"));
    fs::rename(device.manifests(".a.yaml.new"), device.manifests("a.yaml")).unwrap();
    device.until("web", |workload| workload.generation == 3 && workload.observed_generation == 3);
    assert_eq!(device.workload("web").uid, web.uid);

    fs::remove_file(device.manifests("b.yml")).unwrap();
    until_names(&device, &["web"]);
    // Renaming a manifest file must not affect its workload's container.
    let container = device.container("web");
    fs::rename(device.manifests("a.yaml"), device.manifests("z.yaml")).unwrap();
    until("the new file name to be recorded", || {
        device.cli(&["rm", "web"]).err.contains("z.yaml").then_some(())
    });
    assert_eq!(device.container("web").id, container.id);
    assert_eq!(device.container("web").started, container.started);
}

#[test]
fn b122_file_is_not_applied_while_being_written() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &(service("web") + &service("db")));
    device.start();
    wait_until_only_running(&device, &["db", "web"]);
    let before = device.fingerprint();
    // The first half of the manifest file is valid on its own. Applying it would wrongly remove the
    // workload `db`.
    let mut file = File::create(device.manifests("a.yaml")).unwrap();
    file.write_all(changed("web").as_bytes()).unwrap();
    pause(PAST_DEBOUNCE);
    assert_eq!(device.fingerprint(), before);
    file.write_all(service("db").as_bytes()).unwrap();
    drop(file);
    device.until("web", |workload| workload.generation == 2 && workload.observed_generation == 2);
    assert_eq!(generation(&device, "db"), 1);
    device.until_running(&["db"]);
}

#[test]
fn b121_duplicate_name_or_invalid_file_keeps_existing_workloads() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    write(&device.manifests("b.yaml"), &(changed("web") + &service("db")));
    let message = until_condition(&device, "ManifestsRejected", &["b.yaml", "default/web"]);
    assert!(message.contains("a.yaml"), "{message}");
    assert_eq!((names(&device), generation(&device, "web")), (vec!["web".to_owned()], 1));

    write(&device.manifests("b.yaml"), &service("db"));
    wait_until_only_running(&device, &["db", "web"]);
    until_no_condition(&device, "ManifestsRejected");

    write(&device.manifests("b.yaml"), &service("db").replace("pull: never", "pull: never, x: 1"));
    until_condition(&device, "ManifestsRejected", &["b.yaml:5: spec.x: "]);
    assert_eq!(device.workload("db").state, wire::State::Running);
    // After an agent crash, the workloads of a manifest file that has become invalid are restored
    // from the store.
    device.kill9();
    device.start();
    until_condition(&device, "ManifestsRejected", &["b.yaml:5: spec.x: "]);
    device.until_running(&["db", "web"]);
    // Editor backup and swap files are listed as ignored and are not applied.
    write(&device.manifests("b.yaml~"), &service("old"));
    write(&device.manifests(".b.yaml.swp"), &service("old"));
    until("the editor files to be listed as ignored", || {
        let status = device.status().manifests?;
        (status.ignored == [".b.yaml.swp", "b.yaml~"] && status.files == 2).then_some(())
    });
    assert_eq!(names(&device), ["db", "web"]);
}

#[test]
fn b61_removes_workloads_whose_file_was_deleted_while_agent_was_down() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    write(&device.manifests("b.yaml"), &service("db"));
    device.start();
    wait_until_only_running(&device, &["db", "web"]);
    // Wait until the agent's journal of unfinished operations is empty, because a container whose
    // creation is unfinished when the agent dies would be recreated.
    until("the journal to be empty", || device.journal().is_empty().then_some(()));
    let container = device.container("web");
    device.kill9();
    fs::remove_file(device.manifests("b.yaml")).unwrap();
    device.start();
    until_names(&device, &["web"]);
    assert_eq!(device.container("web").id, container.id);
    assert_eq!(device.container("web").started, container.started);
}

#[test]
fn directory_found_empty_at_start_suspends_sync_until_confirmed() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    device.kill9();
    fs::remove_file(device.manifests("a.yaml")).unwrap();
    device.start();
    until_condition(
        &device,
        "ManifestSyncSuspended",
        &["is empty", "default/web", "bargee confirm"],
    );
    pause(PAST_DEBOUNCE);
    assert_eq!(device.workload("web").state, wire::State::Running);
    // Syncing the emptied manifests directory stays suspended after another agent restart.
    device.kill9();
    device.start();
    until_condition(&device, "ManifestSyncSuspended", &["is empty"]);
    let output = device.cli(&["confirm"]);
    assert_eq!(output.code, 0, "{}", output.err);
    assert!(output.out.contains("removed default/web"), "{}", output.out);
    until_names(&device, &[]);
    until_no_condition(&device, "ManifestSyncSuspended");
    let output = device.cli(&["confirm"]);
    assert!(output.out.contains("nothing is waiting"), "{}", output.out);
}

#[test]
fn missing_directory_suspends_sync_until_restored_or_confirmed() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    fs::rename(device.manifests(""), device.path("etc/away")).unwrap();
    until_condition(&device, "ManifestSyncSuspended", &["is missing", "default/web"]);
    fs::rename(device.path("etc/away"), device.manifests("")).unwrap();
    until_no_condition(&device, "ManifestSyncSuspended");
    write(&device.manifests("a.yaml"), &changed("web"));
    device.until("web", |workload| workload.generation == 2);
    fs::remove_dir_all(device.manifests("")).unwrap();
    until_condition(&device, "ManifestSyncSuspended", &["is missing"]);
    assert_eq!(device.cli(&["confirm"]).code, 0);
    until_names(&device, &[]);
}

/// A file system mounted over the manifests directory to simulate a memory card. It is unmounted
/// when dropped.
struct MountedCard(PathBuf);

impl MountedCard {
    /// Mounts a tmpfs whose source is named `source`. Needs root.
    fn insert(device: &Device, source: &str) -> Self {
        let at = device.manifests("");
        let args = ["-t", "tmpfs", "-o", "size=1m", source];
        assert!(Command::new("mount").args(args).arg(&at).status().unwrap().success());
        Self(at)
    }
}

impl Drop for MountedCard {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
#[ignore = "test.sh system"]
fn unmounting_directory_removes_no_workloads() {
    let mut device = device_with_manifests_dir();
    device.start();
    let card = MountedCard::insert(&device, "card-1");
    write(&device.manifests("a.yaml"), &service("web"));
    wait_until_only_running(&device, &["web"]);
    let before = device.fingerprint();
    drop(card);
    until_condition(&device, "ManifestSyncSuspended", &["a different file system", "card-1"]);
    // Manifests in the directory beneath the mount point must not be mistaken for the contents of
    // the unmounted file system.
    write(&device.manifests("b.yaml"), &service("db"));
    pause(PAST_DEBOUNCE);
    assert_eq!((names(&device), device.fingerprint()), (vec!["web".to_owned()], before.clone()));

    let card = MountedCard::insert(&device, "card-1");
    write(&device.manifests("a.yaml"), &service("web"));
    until_no_condition(&device, "ManifestSyncSuspended");
    assert_eq!(device.fingerprint(), before);
    drop(card);
    until_condition(&device, "ManifestSyncSuspended", &["a different file system"]);
    let output = device.cli(&["confirm"]);
    assert_eq!(output.code, 0, "{}", output.err);
    wait_until_only_running(&device, &["db"]);
    until_no_condition(&device, "ManifestSyncSuspended");
}

#[test]
#[ignore = "test.sh system"]
fn directory_not_mounted_at_start_removes_no_workloads() {
    let mut device = device_with_manifests_dir();
    let card = MountedCard::insert(&device, "card-2");
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    let before = device.fingerprint();
    device.kill9();
    drop(card);
    device.start();
    until_condition(&device, "ManifestSyncSuspended", &["card-2"]);
    let _card = MountedCard::insert(&device, "card-2");
    write(&device.manifests("a.yaml"), &service("web"));
    until_no_condition(&device, "ManifestSyncSuspended");
    assert_eq!(device.fingerprint(), before);
}

#[test]
fn cli_changes_to_file_managed_workload_are_rejected_with_file_name() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    let file = device.manifests("a.yaml").display().to_string();
    let output = device.cli_with_stdin(&["deploy", "-f", "-"], changed("web").as_bytes());
    assert_eq!(output.code, 5, "{}", output.err);
    assert!(output.err.contains("directory") && output.err.contains(&file), "{}", output.err);
    let output = device.cli(&["rm", "web"]);
    assert_eq!(output.code, 5, "{}", output.err);
    assert!(output.err.contains(&file), "{}", output.err);
    let (status, body) = device.apply(&changed("web"));
    assert_eq!(status, 409, "{body}");
    assert_eq!(generation(&device, "web"), 1);
    assert_eq!(device.cli(&["stop", "web"]).code, 0);
    // Conversely, a manifest file cannot take over a workload that was deployed with the CLI.
    device.deploy(&service("own"));
    write(&device.manifests("b.yaml"), &service("own"));
    until_condition(&device, "ManifestsRejected", &["b.yaml", "default/own", "local"]);
    assert_eq!(device.cli(&["rm", "own"]).code, 0);
    device.until("own", |workload| workload.source == "directory");
}

#[test]
fn converges_to_manifest_files_despite_agent_crashes() {
    let mut device = device_with_manifests_dir();
    device.set_timing(Timing { stable: SHORT, late_create: SHORT, ..TIMING });
    device.start();
    for round in 0..6 {
        let name = format!("w{round}");
        write(&device.manifests(&format!("{name}.yaml")), &service(&name));
        write(
            &device.manifests("a.yaml"),
            &workload("web", "serve", &format!("user: \"{round}\"")),
        );
        if round > 1 {
            fs::remove_file(device.manifests(&format!("w{}.yaml", round - 2))).unwrap();
        }
        // Kill the agent around the time at which the debounce delay for the changed files expires.
        pause(Duration::from_millis(limits::MANIFEST_DEBOUNCE_MS - 100 + 60 * round));
        device.kill9();
        device.start();
    }
    wait_until_only_running(&device, &["w4", "w5", "web"]);
    let web = device.until("web", |workload| workload.observed_generation == workload.generation);
    let manifest: Value = serde_json::from_str(web.manifest.unwrap().get()).unwrap();
    assert_eq!(manifest["spec"]["user"], "5");
    until("the old containers to be removed", || {
        (device.engine.containers().len() == 3).then_some(())
    });
    until("an empty journal", || device.journal().is_empty().then_some(()));
}

#[test]
fn deploy_prune_removes_workloads_missing_from_input() {
    let mut device = device_with_manifests_dir();
    write(&device.manifests("a.yaml"), &service("filed"));
    device.start();
    wait_until_only_running(&device, &["filed"]);
    device.deploy(&(service("web") + &service("old")));
    device.until_running(&["web", "old"]);
    let deploy = |options: &[&str], text: &str| {
        device
            .cli_with_stdin(&[&["deploy", "-f", "-", "--prune"], options].concat(), text.as_bytes())
    };
    // `deploy --prune` rejects an empty input rather than removing every workload.
    let output = deploy(&[], "# nothing\n");
    assert_eq!(output.code, 1, "{}{}", output.out, output.err);
    let output = deploy(&["--dry-run"], &service("web"));
    assert_eq!(output.code, 0, "{}", output.err);
    assert!(output.out.contains("default/old would be removed"), "{}", output.out);
    assert_eq!(names(&device), ["filed", "old", "web"]);
    let output = deploy(&["-o", "json", "--wait"], &service("web"));
    assert_eq!(output.code, 0, "{}", output.err);
    assert!(output.err.contains("default/old will be removed"), "{}", output.err);
    let response: Value = serde_json::from_str(&output.out).unwrap();
    let items = response["items"].as_array().unwrap().iter();
    let changes = items.map(|item| format!("{} {}", item["key"], item["change"]));
    let expected = ["\"default/web\" \"unchanged\"", "\"default/old\" \"removed\""];
    assert_eq!(changes.collect::<Vec<_>>(), expected);
    assert_eq!(names(&device), ["filed", "web"]);
}

#[test]
fn deploy_with_start_flag_starts_stopped_workload() {
    let device = Device::running(&["web"]);
    assert_eq!(device.cli(&["stop", "web"]).code, 0);
    device.deploy(&changed("web"));
    assert_eq!(device.workload("web").desired_state, wire::DesiredState::Stopped);
    let output =
        device.cli_with_stdin(&["deploy", "-f", "-", "--start"], changed("web").as_bytes());
    assert_eq!((output.code, output.out.as_str()), (0, "default/web started (generation 2)\n"));
    device.until_running(&["web"]);
}

#[test]
fn a_comment_in_a_file_changes_nothing() {
    let mut device = device_with_manifests_dir();
    device.set_timing(Timing { stable: NEVER, ..TIMING });
    write(&device.manifests("a.yaml"), &service("web"));
    device.start();
    wait_until_only_running(&device, &["web"]);
    device.allow_batched_writes();
    let revision = device.status().revision;
    let mut file = OpenOptions::new().append(true).open(device.manifests("a.yaml")).unwrap();
    file.write_all(b"# a comment\n").unwrap();
    drop(file);
    pause(PAST_DEBOUNCE);
    assert_eq!((device.status().revision, generation(&device, "web")), (revision, 1));
}

#[test]
fn registry_is_added_and_removed_with_its_file() {
    let mut device = device_with_manifests_dir();
    let manifest = "apiVersion: bargee/v1\nkind: Registry\nmetadata: {name: corp}\n\
                    spec: {url: 'r.invalid:5000'}\n";
    write(&device.manifests("a.yaml"), manifest);
    device.start();
    let sources = |device: &Device| -> Vec<String> {
        device.status().registries.into_iter().map(|registry| registry.source).collect()
    };
    until("the registry to be applied", || (sources(&device) == ["directory"]).then_some(()));
    device.sigterm();
    fs::remove_file(device.manifests("a.yaml")).unwrap();
    device.start();
    // An empty manifests directory may just be unmounted, so the agent suspends syncing instead of
    // removing the image registry that a manifest declared.
    until_condition(&device, "ManifestSyncSuspended", &["registry corp"]);
    assert_eq!(sources(&device), ["directory"]);
    write(&device.manifests("b.yaml"), &service("web"));
    until("the registry to be removed", || sources(&device).is_empty().then_some(()));
}
