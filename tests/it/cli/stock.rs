//! Images and volumes: what is listed, and what is said of what cannot go.

use std::collections::{BTreeSet, VecDeque};

use bargee::api::backend::{BackendError, PruneResult, WithUsers};
use bargee::api::convert::task;
use bargee::domain::ids::Uid;
use bargee::domain::protocol::request::Request;
use bargee::domain::protocol::response::Rejection;
use bargee::domain::runtime::error::{EngineError, EngineErrorKind, PullErrorReason};
use bargee::domain::runtime::inventory::{
    StoredImage, StoredVolume, users_of_image, users_of_volume,
};
use bargee::domain::spec::workload::{Mount, MountSource};
use bargee::domain::status::inventory::workload_usage;
use bargee::domain::status::task::{Task, TaskState};
use bargee::domain::status::workload::PullProgress;
use serde_json::json;

use crate::api::http::{call, get, post};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, NOW, PULL, TestServer, WEB, serve, view};

fn users(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn stocked() -> TestServer {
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
    let served = serve(FakeBackend::new());
    served.fake.set(|inner| {
        inner.images =
            vec![image("0a", &[], 1 << 20, &[]), image("0b", &["a:1", "b:2"], 3 << 20, &["s/w"])];
        inner.volumes = vec![
            volume("bargee-shop.many", None, &[]),
            volume("bargee-shop.data", Some(2048), &["container pg", "shop/web"]),
        ];
    });
    served
}

#[test]
fn the_largest_come_first_with_who_needs_them() {
    let served = stocked();
    let images = Terminal::of(&served).run("image ls");
    assert_eq!(
        images.out,
        "IMAGE     ID            SIZE     BUILT   USED BY\n\
         a:1, b:2  0b0b0b0b0b0b  3.0 MiB  3d ago  s/w\n\
         -         0a0a0a0a0a0a  1.0 MiB\n"
    );
    let volumes = Terminal::of(&served).run("volume ls");
    assert_eq!(
        volumes.out,
        "VOLUME     SIZE     USED BY\n\
         shop/data  2.0 KiB  container pg, shop/web\n\
         shop/many  -\n"
    );
    assert_eq!(
        get(&served.socket, "/v1/volumes").json()["items"][1],
        json!({
            "application": "shop", "name": "data", "engineName": "bargee-shop.data", "size": 2048,
            "usedBy": ["container pg", "shop/web"]
        })
    );
    let images = Terminal::of(&served).run("image ls -o json");
    let images: serde_json::Value = serde_json::from_str(&images.out).unwrap();
    assert_eq!(images["items"][0]["tags"], json!(["a:1", "b:2"]));
}

#[test]
fn what_is_removed_is_told_and_what_cannot_go_too() {
    let served = stocked();
    let run = |words: &str| Terminal::of(&served).run(words);
    let ran = run("image rm team/app:1 0b0b");
    assert_eq!((ran.exit, ran.out.lines().count()), (0, 2), "{}", ran.err);
    assert_eq!(run("volume rm shop/data").out, "volume shop/data was removed\n");
    let removed = served.fake.set(|inner| inner.removed.clone());
    assert_eq!(removed, ["image team/app:1", "image 0b0b", "volume shop/data"]);

    let refuse = |error| served.fake.set(|inner| inner.removal_error = Some(error));
    refuse(BackendError::Rejected(Rejection::Conflict("image a is in use by shop/web".into())));
    let ran = run("image rm a");
    assert_eq!((ran.exit, ran.err.as_str()), (5, "error: image a is in use by shop/web\n"));
    refuse(BackendError::Rejected(Rejection::NotFound("there is no image a".into())));
    let ran = run("image rm a");
    assert_eq!(ran.exit, 4);
    assert!(ran.err.contains("`bargee image ls` lists"), "{}", ran.err);
    refuse(EngineError::new(EngineErrorKind::Unreachable, "list images", "", "no socket").into());
    assert_eq!(call(&served.socket, "DELETE", "/v1/images/a").status, 503);
}

fn look(state: TaskState, message: &str) -> Task {
    Task {
        id: PULL,
        action: "pull",
        uid: None,
        key: "team/app:1".into(),
        state,
        message: message.into(),
        progress: None,
        pull_error_reason: None,
    }
}

#[test]
fn a_pull_is_waited_for_with_a_line_now_and_then() {
    let served = stocked();
    let coming = |done_bytes| Task {
        progress: Some(PullProgress { done_bytes, total_bytes: 8 << 20 }),
        ..look(TaskState::Running, "")
    };
    let mut looks: VecDeque<Task> = [look(TaskState::Pending, "")].into();
    looks.extend((0..40).map(|n| coming(n << 17)));
    looks.push_back(look(TaskState::Done, "team/app:1 was pulled"));
    served.fake.set(|inner| inner.pull_polls = looks);
    let ran = Terminal::of(&served).run("image pull team/app:1");
    assert_eq!((ran.exit, ran.out.as_str()), (0, "team/app:1 was pulled\n"));
    let told: Vec<&str> = ran.err.lines().collect();
    assert!(matches!(told.len(), 2 | 3), "not one for each look: {told:?}");
    assert!(told[0].starts_with("team/app:1: ") && told[0].ends_with(" of 8.0 MiB pulled"));
    assert_eq!(served.fake.set(|inner| inner.pulled.clone()), ["team/app:1"]);
    let ran = Terminal::of(&served).run("image pull --no-wait team/app:1");
    assert_eq!(ran.out, "team/app:1: pull accepted (task 1000)\n");
}

#[test]
fn a_pull_that_failed_tells_its_class() {
    let served = stocked();
    let failed = look(TaskState::Failed, "pull team/app:1: the registry refuses access");
    let failed = Task { pull_error_reason: Some(PullErrorReason::Auth), ..failed };
    served.fake.set(|inner| inner.pull_polls = [failed].into());
    let ran = Terminal::of(&served).run("image pull team/app:1");
    let said = "error: auth: pull team/app:1: the registry refuses access\n";
    assert_eq!((ran.exit, ran.err.as_str()), (1, said));
    let ran = Terminal::of(&served).run("image pull --cancel team/app:1");
    assert_eq!(ran.exit, 0, "{}", ran.err);
    let acts = served.fake.set(|inner| inner.requests.clone());
    assert_eq!(acts, [Request::CancelPull("team/app:1".into())]);
}

/// Another agent begins to count its tasks anew.
#[test]
fn a_pull_that_another_agent_knows_nothing_of_is_over() {
    let served = stocked();
    let held =
        |state, uid| task::task(&Task { uid, ..look(state, "") }, Some("held".into()), Vec::new());
    let other = Task { key: "team/other:1".into(), ..look(TaskState::Done, "") };
    served.fake.set(|inner| inner.pull_polls = [other].into());
    let ran = Terminal::of(&served).run("image pull team/app:1");
    assert_eq!(ran.exit, 1);
    assert!(ran.err.contains("the agent was restarted, which ended the pull"), "{}", ran.err);
    // What was begun goes on while reconciling is held, unless it is about a workload.
    assert!(held(TaskState::Pending, None).held && !held(TaskState::Running, None).held);
    assert!(held(TaskState::Running, Some(Uid::new("u"))).held);
}

#[test]
fn an_archive_is_handed_on_whole_and_a_refusal_comes_early() {
    let served = stocked();
    let archive = "x".repeat(3 << 20);
    let ran = Terminal { input: &archive, ..Terminal::of(&served) }.run("image load -");
    assert_eq!((ran.exit, ran.err.as_str()), (0, ""));
    assert!(ran.out.ends_with("a:1, b:2 was loaded (0b0b0b0b0b0b)\n"), "{}", ran.out);
    let junk = format!("junk{archive}");
    let ran = Terminal { input: &junk, ..Terminal::of(&served) }.run("image load -");
    assert_eq!((ran.exit, ran.err.contains("it is no archive")), (1, true), "{}", ran.err);
    assert_eq!(served.fake.set(|inner| inner.loaded.clone()), [3 << 20]);
    let ran = Terminal::of(&served).run("image load /nonexistent/images.tar");
    assert!(ran.exit == 1 && ran.err.contains("images.tar cannot be read"), "{}", ran.err);
    let ran = Terminal { input_is_terminal: true, ..Terminal::of(&served) }.run("image load -");
    assert_eq!(ran.exit, 2, "{}", ran.err);
}

/// curl declares how long a file is.
#[test]
fn an_archive_may_have_a_length_and_be_left_before_its_end() {
    let served = stocked();
    let load = |body: &str| {
        let kind = "application/x-tar";
        post(&served.socket, "/v1/images:load", kind, body.as_bytes()).status
    };
    let archive = "x".repeat(2 << 20);
    assert_eq!((load(&archive), load(&format!("junk{archive}"))), (200, 400));
}

#[test]
fn a_prune_tells_what_went_and_what_could_not() {
    let served = stocked();
    served.fake.set(|inner| {
        let removed = inner.images.iter().map(|held| held.item.clone()).collect();
        inner.pruned = PruneResult { removed, failed: vec![] };
    });
    let dry = Terminal::of(&served).run("image prune --dry-run");
    assert_eq!(
        (dry.exit, dry.out.as_str()),
        (
            0,
            "- would be removed (0a0a0a0a0a0a, 1.0 MiB)\n\
             a:1, b:2 would be removed (0b0b0b0b0b0b, 3.0 MiB)\n"
        )
    );
    served
        .fake
        .set(|inner| inner.pruned = PruneResult { removed: vec![], failed: vec!["no".into()] });
    let failed = Terminal::of(&served).run("image prune");
    assert_eq!((failed.exit, failed.err.as_str()), (1, "error: no\n"));
    served.fake.set(|inner| inner.pruned = PruneResult::default());
    let none = Terminal::of(&served).run("image prune -o json");
    assert_eq!((none.exit, none.out.contains("\"items\": []")), (0, true), "{}", none.out);
    assert_eq!(served.fake.set(|inner| inner.prunes.clone()), [true, false, false]);
}

#[test]
fn words_that_make_no_command() {
    let served = stocked();
    for (words, message) in [
        ("image", "'image' needs"),
        ("image pull", "IMAGE is missing"),
        ("image pull a b", "'b' is one word too many"),
        ("image pull --all a", "unknown option --all"),
        ("image load", "FILE is missing; - is standard input"),
        ("image prune web", "'web' is one word too many"),
        ("volume pull a", "'volume pull' is no command"),
        ("volume", "'volume' needs 'ls' or 'rm'"),
        ("image rm", "NAME is missing"),
        ("volume prune", "'volume prune' is no command"),
        ("image ls x", "one word too many"),
    ] {
        let ran = Terminal::of(&served).run(words);
        assert_eq!(ran.exit, 2, "{words}");
        assert!(ran.err.contains(message), "{words}: {}", ran.err);
    }
}

#[test]
fn a_workload_needs_what_it_may_return_to() {
    let mut web = view("shop", "web", WEB);
    let mut before = (*web.manifest).clone();
    before.spec.image = "nginx:1.26".into();
    let source = MountSource::Volume("old".into());
    before.spec.mounts = vec![Mount { source, target: "/data".into(), read_only: false }];
    web.rollback_manifests = vec![before.into()];
    let holders = workload_usage(&web, |image| Ok::<_, ()>(format!("id of {image}"))).unwrap();
    for image in ["id of nginx:1.26", "id of nginx:1.27"] {
        assert_eq!(users_of_image(image, &holders), users(&["shop/web"]));
    }
    assert_eq!(users_of_volume("bargee-shop.old", &holders), users(&["shop/web"]));
    assert_eq!(workload_usage(&web, |_| Err::<String, _>("away")), Err("away"));
}
