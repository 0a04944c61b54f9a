//! Tests of `bargee history`, `rollback` and `diff`, and of deploying a generation that has failed.

use std::sync::Arc;

use bargee::api::backend::WithUsers;
use bargee::domain::ids::{Source, Uid};
use bargee::domain::protocol::{Applied, Change, EarlierImage, ImageChoice};
use bargee::domain::record::history::HistoryEntry;
use bargee::domain::runtime::StoredVolume;
use bargee::domain::spec::{Digest, WorkloadManifest};
use bargee::domain::status::{PollProblem, RolloutPhase, WorkloadStatus};
use bargee::manifest;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, NOW, READ_ONLY_TOKEN, TestServer, WEB, modified, serve, view,
};

/// Returns the manifest of `shop/web` with the given fields of `spec`.
fn web_manifest(spec: &str) -> Arc<WorkloadManifest> {
    let text = format!(
        "{{apiVersion: bargee/v1, kind: Workload, metadata: {{name: web, application: shop}}, \
         spec: {{{spec}}}}}"
    );
    Arc::new(manifest::parse_stored(&text).unwrap())
}

/// The spec of each generation of `shop/web`. Generation 3 failed, generation 4 has the same spec
/// as generation 2, and generation 5 is currently failing.
const SPECS: [&str; 5] = [
    "image: 'app:1', env: {TOKEN: hunter1}",
    "image: 'app:2', env: {TOKEN: hunter2}",
    "image: 'app:3', env: {TOKEN: hunter2}",
    "image: 'app:2', env: {TOKEN: hunter2}",
    "image: 'app:5', env: {TOKEN: hunter2}, resources: {pids: 9}",
];

/// Starts a fake agent in which `shop/web` is at `generation`, with its history taken from
/// [`SPECS`]. The agent reports `change` as the result of every apply request.
fn agent(generation: u64, source: Source, change: Change) -> TestServer {
    let entry = |(generation, spec): (u64, &str)| HistoryEntry {
        generation,
        applied_at_ms: [0, 5_000].get(generation as usize - 1).copied().unwrap_or(NOW.wall_ms),
        failed: generation == 3,
        manifest: web_manifest(spec),
        image_id: None,
        digest: None,
    };
    let history: Vec<_> = (1..=generation).zip(SPECS).map(entry).collect();
    let manifest = history.last().unwrap().manifest.clone();
    let applied = Applied {
        key: manifest.key.clone(),
        uid: Uid::new(WEB),
        generation: generation + u64::from(change != Change::Unchanged),
        change,
    };
    let observed_generation = generation.min(4);
    let web = view("shop", "web", WEB);
    let web = WorkloadStatus { manifest, source, generation, observed_generation, ..web };
    let web = modified(web, |web| {
        if generation == 5 {
            web.rollout.phase = RolloutPhase::RolledBack;
            web.rollout.failed_update = Some((5, "no such image".into()));
            web.rollout.will_retry = true;
        }
    });
    let server = serve(FakeBackend::new().with([web]));
    server.fake.set(|state| {
        state.history = history;
        state.apply_results.push_back(Ok(vec![applied]));
    });
    server
}

#[test]
fn history_shows_which_generation_runs_and_which_failed() {
    let server = agent(5, Source::Local, Change::Replaced);
    let terminal = Terminal::of(&server);
    assert_snapshot!(terminal.transcript(&["history web", "history web --generation 9"]));
    let manifest = terminal.run("history web --generation 1 -o json").json();
    assert_eq!(manifest["spec"]["env"]["TOKEN"], "hunter1");
}

#[test]
fn history_hides_what_inspect_hides() {
    let managed = agent(2, Source::Managed, Change::Replaced);
    let output = Terminal::of(&managed).run("history web -o json");
    assert!(output.out.contains("TOKEN") && !output.out.contains("hunter"), "{}", output.out);

    let local = agent(2, Source::Local, Change::Replaced);
    let env = vec![("BARGEE_TOKEN".to_owned(), READ_ONLY_TOKEN.to_owned())];
    let terminal = Terminal { env, ..Terminal::without_agent() };
    let output = terminal.run(&format!("--host {} history web -o json", local.address));
    assert!(output.out.contains("app:2") && !output.out.contains("TOKEN"), "{output:?}");
}

#[test]
fn rollback_skips_failed_generations_and_those_with_the_current_manifest() {
    for (generation, options, restored) in [(5, "", 4), (4, "", 1), (2, "", 1), (4, "--to 3", 3)] {
        let server = agent(generation, Source::Local, Change::Replaced);
        let output = Terminal::of(&server).run(&format!("rollback web -o json {options}"));
        assert_eq!(output.json()["items"][0]["restoredGeneration"], restored);
        let files = server.fake.set(|state| state.applied[0].0.clone());
        assert_eq!(*files[0].text, *web_manifest(SPECS[restored - 1]).json);
    }
}

#[test]
fn rollback_leaves_a_kept_update_and_names_its_snapshot() {
    let server = agent(2, Source::Local, Change::Replaced);
    server.fake.set(|state| {
        let web = Arc::make_mut(&mut state.views[0]);
        web.rollout.phase = RolloutPhase::Failed;
        web.rollout.failed_update = Some((2, "crashed".into()));
        for copy in ["web.snapshot-1", "web.snapshot-2", "web.failed-2", "db.snapshot-2"] {
            let name = format!("bargee-shop._{copy}-0123abcd_data");
            let item = StoredVolume { name, path: format!("/copies/{copy}") };
            state.inventory.volumes.push(WithUsers { item, size_bytes: None, users: [].into() });
        }
    });
    let applied = Terminal::of(&server).run("rollback web -o json").json();
    assert_eq!(applied["items"][0]["restoredGeneration"], 1);
    let [warning] = &applied["warnings"].as_array().unwrap()[..] else { panic!("{applied}") };
    assert!(warning.as_str().unwrap().ends_with("/copies/web.snapshot-2"), "{warning}");
}

#[test]
fn new_image_under_the_same_tag_is_listed_and_rolled_back_by_its_digest() {
    let server = agent(4, Source::Local, Change::Replaced);
    server.fake.set(|state| {
        for (entry, id) in state.history[1..].iter_mut().zip(["old", "new", "new"]) {
            (entry.manifest, entry.failed) = (web_manifest(SPECS[3]), false);
            entry.image_id = Some(format!("sha256:{id}"));
        }
        state.history[3].digest = Some(Digest::of(b"new"));
    });
    let terminal = Terminal::of(&server);
    let history = terminal.run("history web -o json").json();
    assert_eq!(history["items"][2]["fields"][0]["path"], "imageId");
    assert_eq!(history["items"][3]["fields"][0]["path"], "rebuild");
    assert_eq!(terminal.run("rollback web").exit, 0);
    let earlier = EarlierImage {
        id: Some("sha256:old".to_owned()),
        digest: Some(Digest::of(b"old")),
        abandoned: [Digest::of(b"new")].into(),
    };
    let choice = server.fake.set(|state| state.applied[0].1.image_choice.clone());
    assert_eq!(choice, ImageChoice::Earlier(Box::new(earlier)));
}

#[test]
fn followed_tag_shows_its_digests_and_rolls_back_to_the_running_one() {
    let server = agent(3, Source::Local, Change::UpdatedInPlace);
    let manifest = web_manifest(
        "image: 'app:stable', update: {poll: 1h, window: {days: [sat], start: 02:00, end: 04:00}}",
    );
    server.fake.set(|state| {
        for entry in &mut state.history {
            (entry.manifest, entry.failed) = (manifest.clone(), false);
            entry.digest = Some(Digest::of(&entry.generation.to_be_bytes()));
        }
        let web = Arc::make_mut(&mut state.views[0]);
        (web.manifest, web.observed_generation) = (manifest.clone(), 1);
        web.pull.poll_problem = Some(Box::new(PollProblem::Failed("offline".to_owned())));
    });
    let terminal = Terminal::of(&server);
    assert_snapshot!(terminal.transcript(&["history web", "describe web", "rollback web"]));
    let doctor = terminal.run("doctor -o json").json();
    let poll = doctor["items"].as_array().unwrap().iter().find(|check| check["name"] == "poll");
    assert_eq!(poll.unwrap()["result"], "warning");
}

#[test]
fn rollback_needs_an_earlier_manifest_of_a_local_workload() {
    let run = |generation, source, command| {
        Terminal::of(&agent(generation, source, Change::Replaced)).transcript(&[command])
    };
    assert_snapshot!(
        [
            run(2, Source::Local, "rollback web --wait=1s"),
            run(1, Source::Local, "rollback web"),
            run(2, Source::Local, "rollback web --to 7"),
            run(2, Source::Directory, "rollback web"),
        ]
        .join("\n")
    );
}

#[test]
fn deploying_a_failed_generation_again_reports_the_failure() {
    let server = agent(5, Source::Local, Change::Unchanged);
    assert_snapshot!(Terminal::of(&server).transcript(&["deploy -f -", "deploy -f - --wait"]));
}

#[test]
fn diff_lists_changed_fields_and_exits_with_1() {
    let server = agent(1, Source::Local, Change::Replaced);
    server.fake.set(|state| {
        state.applied_manifests = vec![web_manifest(SPECS[4])];
        let key = view("shop", "old", DB).manifest.key.clone();
        let removed = Applied { key, uid: Uid::new(DB), generation: 1, change: Change::Removed };
        state.apply_results[0].as_mut().unwrap().push(removed);
    });
    let terminal = Terminal::of(&server);
    assert_snapshot!(terminal.transcript(&["diff -f - --prune"]));
    let output = terminal.run("diff -f - -o json");
    assert_eq!((output.exit, &output.json()["items"][0]["fields"][1]["new"]), (1, &"app:5".into()));
    let requests = server.fake.set(|state| state.applied.clone());
    let flags: Vec<_> = requests.iter().map(|(_, it)| (it.dry_run, it.prune)).collect();
    assert_eq!(flags, [(true, true), (true, false)]);
}

#[test]
fn diff_exits_with_0_without_differences_and_with_2_on_errors() {
    let server = agent(1, Source::Local, Change::Unchanged);
    let output = Terminal::of(&server).run("diff -f -");
    assert_eq!((output.exit, output.out.as_str()), (0, ""));
    assert_eq!(Terminal::of(&server).run("diff -f /nonexistent").exit, 2);
}
