//! Tests of `bargee image` and `bargee volume`, and their API routes.

use std::collections::{BTreeSet, VecDeque};

use bargee::api::backend::{BackendError, PruneResult, WithUsers};
use bargee::domain::ids::Uid;
use bargee::domain::protocol::{Applied, Change, Rejection, Request};
use bargee::domain::runtime::inventory::{users_of_image, users_of_volume};
use bargee::domain::runtime::{
    EngineError, EngineErrorKind, PullErrorReason, StoredImage, StoredVolume, UserName,
};
use bargee::domain::spec::{Mount, MountSource};
use bargee::domain::status::inventory::{anonymous_volume_usage, workload_usage};
use bargee::domain::status::{PullProgress, Task, TaskAction, TaskState};
use insta::assert_snapshot;
use serde_json::json;

use crate::api::http::{call, get, post};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, NOW, PULL, TestServer, WEB, serve, view};
use crate::support::user_name;

fn users(names: &[&str]) -> BTreeSet<UserName> {
    names.iter().copied().map(user_name).collect()
}

fn agent() -> TestServer {
    let image = |id: &str, tags: &[&str], size_bytes, names: &[&str]| WithUsers {
        item: StoredImage {
            id: format!("sha256:{}", id.repeat(32)),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            size_bytes,
            created_ms: if tags.is_empty() { 0 } else { NOW.wall_ms - 3 * 86_400_000 },
        },
        size_bytes: Some(size_bytes),
        users: users(names),
    };
    let volume = |name: &str, size_bytes, names: &[&str]| WithUsers {
        item: StoredVolume { name: name.into(), path: "/v".into() },
        size_bytes,
        users: users(names),
    };
    let server = serve(FakeBackend::new());
    server.fake.set(|state| {
        state.inventory.images =
            vec![image("0a", &[], 1 << 20, &[]), image("0b", &["a:1", "b:2"], 3 << 20, &["s/w"])];
        state.inventory.volumes = vec![
            volume("bargee-shop.many", None, &[]),
            volume("bargee-shop.data", Some(2048), &["pg", "shop/web"]),
            volume("bargee-shop._db_var_lib_db", Some(1024), &[]),
        ];
    });
    server
}

#[test]
fn ls_sorts_by_size_and_shows_users() {
    let server = agent();
    assert_snapshot!(Terminal::of(&server).transcript(&["image ls", "volume ls"]));
    assert_eq!(
        get(&server.socket, "/v1/volumes").json()["items"][1],
        json!({
            "application": "shop", "name": "data", "engineName": "bargee-shop.data", "size": 2048,
            "usedBy": ["container pg", "shop/web"], "unmanagedContainers": ["pg"]
        })
    );
    let images = Terminal::of(&server).run("image ls -o json").json();
    assert_eq!(images["items"][0]["tags"], json!(["a:1", "b:2"]));
}

#[test]
fn rm_reports_results_and_rejections() {
    let server = agent();
    let run = |command: &str| Terminal::of(&server).run(command);
    let output = run("image rm team/app:1 0b0b");
    assert_eq!((output.exit, output.out.lines().count()), (0, 2), "{}", output.err);
    assert_eq!(run("volume rm shop/data").out, "volume shop/data was removed\n");
    let removed = server.fake.set(|state| state.inventory.removed.clone());
    assert_eq!(removed, ["image team/app:1", "image 0b0b", "volume shop/data"]);

    let reject = |error| server.fake.set(|state| state.inventory.removal_error = Some(error));
    reject(BackendError::Rejected(Rejection::Conflict("image a is in use by shop/web".into())));
    let output = run("image rm a");
    assert_eq!((output.exit, output.err.as_str()), (5, "error: image a is in use by shop/web\n"));
    reject(BackendError::Rejected(Rejection::NotFound("there is no image a".into())));
    let output = run("image rm a");
    assert_eq!(output.exit, 4);
    assert!(output.err.contains("run `bargee image ls`"), "{}", output.err);
    reject(EngineError::new(EngineErrorKind::Unreachable, "list images", "", "no socket").into());
    assert_eq!(call(&server.socket, "DELETE", "/v1/images/a").status, 503);
}

fn pull_task(state: TaskState, message: &str) -> Task {
    Task {
        id: PULL,
        action: TaskAction::Pull,
        uid: None,
        key: "team/app:1".into(),
        state,
        message: message.into(),
        progress: None,
        pace: None,
        pull_error_reason: None,
    }
}

#[test]
fn pull_prints_progress_every_few_seconds() {
    let server = agent();
    let in_progress = |done_bytes| Task {
        progress: Some(PullProgress { done_bytes, total_bytes: 8 << 20 }),
        ..pull_task(TaskState::Running, "")
    };
    let mut polls: VecDeque<Task> = [pull_task(TaskState::Pending, "")].into();
    polls.extend((0..40).map(|n| in_progress(n << 17)));
    polls.push_back(pull_task(TaskState::Done, "team/app:1 was pulled"));
    server.fake.set(|state| state.inventory.pull_polls = polls);
    let output = Terminal::of(&server).run("image pull team/app:1");
    assert_eq!((output.exit, output.out.as_str()), (0, "team/app:1 was pulled\n"));
    let lines: Vec<&str> = output.err.lines().collect();
    assert!(matches!(lines.len(), 2 | 3), "{lines:?}");
    assert!(lines[0].starts_with("team/app:1: ") && lines[0].ends_with(" of 8.0 MiB pulled"));
    assert_eq!(server.fake.set(|state| state.inventory.pulled.clone()), ["team/app:1"]);
    let output = Terminal::of(&server).run("image pull --no-wait team/app:1");
    assert_eq!(output.out, "team/app:1: pull accepted (task 1000)\n");
}

#[test]
fn failed_pull_shows_its_reason_and_cancel_reaches_the_agent() {
    let server = agent();
    let failed = pull_task(TaskState::Failed, "pull team/app:1: the registry refuses access");
    let failed = Task { pull_error_reason: Some(PullErrorReason::Auth), ..failed };
    server.fake.set(|state| state.inventory.pull_polls = [failed].into());
    let output = Terminal::of(&server).run("image pull team/app:1");
    let error = "error: auth: pull team/app:1: the registry refuses access\n";
    assert_eq!((output.exit, output.err.as_str()), (1, error));
    let output = Terminal::of(&server).run("image pull --cancel team/app:1");
    assert_eq!(output.exit, 0, "{}", output.err);
    let acts = server.fake.set(|state| state.requests.clone());
    assert_eq!(acts, [Request::CancelPull("team/app:1".into())]);
}

#[test]
fn pull_fails_if_the_task_id_was_reused_after_a_restart() {
    let server = agent();
    let other = Task { key: "team/other:1".into(), ..pull_task(TaskState::Done, "") };
    server.fake.set(|state| state.inventory.pull_polls = [other].into());
    let output = Terminal::of(&server).run("image pull team/app:1");
    assert_eq!(output.exit, 1);
    assert!(output.err.contains("interrupted by an agent restart"), "{}", output.err);
}

#[test]
fn quiescing_blocks_queued_pulls_but_not_running_ones() {
    let task = |state, uid| Task { uid, ..pull_task(state, "") };
    assert!(task(TaskState::Pending, None).awaits_reconciliation());
    assert!(!task(TaskState::Running, None).awaits_reconciliation());
    assert!(task(TaskState::Running, Some(Uid::new("u"))).awaits_reconciliation());
}

#[test]
fn load_streams_the_archive_and_reports_errors() {
    let server = agent();
    let archive = "x".repeat(3 << 20);
    let output = Terminal { stdin: &archive, ..Terminal::of(&server) }.run("image load -");
    assert_eq!((output.exit, output.err.as_str()), (0, ""));
    assert!(output.out.ends_with("loaded a:1, b:2 (0b0b0b0b0b0b)\n"), "{}", output.out);
    let junk = format!("junk{archive}");
    let output = Terminal { stdin: &junk, ..Terminal::of(&server) }.run("image load -");
    assert_eq!((output.exit, output.err.contains("it is no archive")), (1, true), "{}", output.err);
    assert_eq!(server.fake.set(|state| state.inventory.loaded.clone()), [3 << 20]);
    let output = Terminal::of(&server).run("image load /nonexistent/images.tar");
    assert!(
        output.exit == 1 && output.err.contains("failed to read /nonexistent"),
        "{}",
        output.err
    );
    let output = Terminal { stdin_is_terminal: true, ..Terminal::of(&server) }.run("image load -");
    assert_eq!(output.exit, 2, "{}", output.err);
}

/// The image load route must accept a `Content-Length` body, as curl sends it, and not only the
/// CLI's chunked encoding.
#[test]
fn load_route_accepts_content_length_and_can_reject_early() {
    let server = agent();
    let load = |body: &str| {
        let kind = "application/x-tar";
        post(&server.socket, "/v1/images:load", kind, body.as_bytes()).status
    };
    let archive = "x".repeat(2 << 20);
    assert_eq!((load(&archive), load(&format!("junk{archive}"))), (200, 400));
}

#[test]
fn prune_reports_removed_images_and_failures() {
    let server = agent();
    server.fake.set(|state| {
        let removed = state.inventory.images.iter().map(|image| image.item.clone()).collect();
        state.inventory.pruned = PruneResult { removed, failed: vec![] };
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["image prune --dry-run"]));
    server.fake.set(|state| {
        state.inventory.pruned = PruneResult { removed: vec![], failed: vec!["no".into()] }
    });
    let failed = Terminal::of(&server).run("image prune");
    assert_eq!((failed.exit, failed.err.as_str()), (1, "error: no\n"));
    server.fake.set(|state| state.inventory.pruned = PruneResult::default());
    let none = Terminal::of(&server).run("image prune -o json");
    assert_eq!((none.exit, none.out.contains("\"items\": []")), (0, true), "{}", none.out);
    assert_eq!(server.fake.set(|state| state.inventory.prunes.clone()), [true, false, false]);
}

#[test]
fn rollback_target_keeps_its_image_and_volumes_in_use() {
    let mut web = view("shop", "web", WEB);
    let mut previous = (*web.manifest).clone();
    previous.spec.image = "nginx:1.26".into();
    let source = MountSource::Volume("old".into());
    previous.spec.mounts = vec![Mount::new(source, "/data")];
    web.rollout.rollback_manifests = vec![previous.into()];
    let usage = workload_usage(&web, |image| Ok::<_, ()>(format!("id of {image}"))).unwrap();
    for image in ["id of nginx:1.26", "id of nginx:1.27"] {
        assert_eq!(users_of_image(image, &usage), users(&["shop/web"]));
    }
    assert_eq!(users_of_volume("bargee-shop.old", &usage), users(&["shop/web"]));
    assert_eq!(workload_usage(&web, |_| Err::<String, _>("unreachable")), Err("unreachable"));
}

#[test]
fn workload_without_a_container_keeps_its_anonymous_volumes_in_use() {
    let web = view("shop", "web", WEB);
    let volumes = ["bargee-shop._web_data", "bargee-shop._db_data"]
        .map(|name| StoredVolume { name: name.into(), path: String::new() });
    let usage = anonymous_volume_usage(&web, &[], &volumes);
    assert_eq!(usage.volumes, ["bargee-shop._web_data"]);
    // A volume that the workload's container does not mount is left over from an older image.
    assert!(anonymous_volume_usage(&web, &[usage], &volumes).volumes.is_empty());
}

#[test]
fn failed_pull_of_a_deploy_names_the_workload_and_deploys_nothing() {
    let server = agent();
    let failed = pull_task(TaskState::Failed, "pull team/app:1: no such host");
    let failed = Task { pull_error_reason: Some(PullErrorReason::Dns), ..failed };
    let key = view("shop", "web", WEB).manifest.key.clone();
    let kept = Applied { key, uid: Uid::new(WEB), generation: 1, change: Change::Unchanged };
    server.fake.set(|state| {
        state.inventory.pull_polls = [failed].into();
        state.apply_results.push_back(Ok(vec![kept]));
    });
    let stdin = "{apiVersion: bargee/v1, kind: Workload, metadata: {name: web, application: \
                 shop}, spec: {image: 'team/app:1'}}";
    let output = Terminal { stdin, ..Terminal::of(&server) }.run("deploy -f - --pull");
    let error = "error: nothing was deployed: shop/web: pull team/app:1: no such host\n";
    assert!(output.exit == 1 && output.err.starts_with(error), "{output:?}");
    assert!(output.err.contains("pull_policy: never"), "{output:?}");
    assert!(server.fake.set(|state| state.applied.iter().all(|(_, options)| options.dry_run)));
}
