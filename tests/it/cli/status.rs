//! Tests of `bargee status`, `bargee version` and `bargee node resources`.

use std::sync::Arc;

use bargee::domain::message::Message;
use bargee::domain::runtime::Health;
use bargee::domain::status::{
    ConditionType, JournalCounts, ManifestDirStatus, NodeStatus, StatusReason, WorkloadStatus,
};
use insta::assert_snapshot;
use serde_json::json;

use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, WEB, crashed, modified, rolled_back, serve, stopped, view,
};

#[test]
fn status_of_a_healthy_agent() {
    let server =
        serve(FakeBackend::new().with([view("shop", "web", WEB), stopped("shop", "db", DB)]));
    assert_snapshot!(Terminal::of(&server).transcript(&["status", "node resources"]));
}

#[test]
fn resources_fix_fails_while_a_difference_remains() {
    let web = view("shop", "web", WEB);
    let uid = web.uid.clone();
    let server = serve(FakeBackend::new().with([web]));
    server.fake.set(|state| state.damaged_rows = vec![uid]);
    let exit = |command: &str| Terminal::of(&server).run(command).exit;
    assert_eq!(exit("node resources"), 0);
    assert_eq!((exit("node resources --fix"), exit("node resources --fix -o json")), (1, 1));

    let terminal =
        Terminal::of(&server).on_sleep(|_| server.fake.set(|state| state.damaged_rows.clear()));
    assert_eq!(terminal.run("node resources --fix").exit, 0);
}

#[test]
fn status_of_a_degraded_agent() {
    let outdated = WorkloadStatus { generation: 2, ..view("shop", "web", WEB) };
    let server = serve(FakeBackend::new().with([outdated]));
    server.fake.set(|state| {
        state.status.engine_up = false;
        state.status.engine_error = "connection refused".into();
        state.status.stream_up = false;
        state.status.tasks = 2;
        state.status.journal = JournalCounts { entries: 4, failing: 2 };
        state.status.manifests = Some(Arc::new(ManifestDirStatus {
            path: "/m".into(),
            files: 3,
            changing: 1,
            ignored: vec!["a.yaml~".into()],
            ignored_count: 2,
        }));
        state.status.conditions.set(
            ConditionType::ForeignContainers,
            "3 containers need adoption",
            NOW.instant,
        );
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["status"]));
    let status = Terminal::of(&server).run("status -o json").json();
    assert_eq!(status["eventStream"], "down");
    assert_eq!(status["journal"], json!({"entries": 4, "failing": 2}));
    assert_eq!((status.get("recovering"), status.get("quiesced")), (None, None));
}

#[test]
fn status_names_the_workloads_that_degrade_it() {
    let unhealthy = modified(view("shop", "job", JOB), |status| {
        let error = Message::from("unhealthy").with_probe_output("secret");
        status.reason = StatusReason::Running { unhealthy: Some(error), crash_looping: false };
        status.health = Some(Health::Unhealthy);
    });
    let one_off = WorkloadStatus { is_one_off: true, ..crashed(view("shop", "run", "4"), 1) };
    let (web, db) = (rolled_back(view("shop", "web", WEB)), crashed(view("shop", "db", DB), 1));
    let server = serve(FakeBackend::new().with([web, db, unhealthy, one_off]));
    assert_snapshot!(Terminal::of(&server).transcript(&["status"]));
    let status = Terminal::of(&server).run("status -o json").json();
    let types = [0, 1, 2].map(|index| status["problems"][index]["type"].clone());
    assert_eq!(types, ["WorkloadRolledBack", "WorkloadFailing", "WorkloadUnhealthy"]);
}

#[test]
fn agent_that_has_just_started_is_not_degraded() {
    let server = serve(FakeBackend::new());
    server.fake.set(|state| state.status = NodeStatus::default());
    let status = Terminal::of(&server).run("status -o json").json();
    assert_eq!(status["health"], "starting");
    assert_eq!(status["engine"], json!({"up": false, "connecting": true}));
    assert!(Terminal::of(&server).run("status").out.contains("engine        connecting\n"));
}

#[test]
fn version_works_with_and_without_an_agent() {
    let client = env!("CARGO_PKG_VERSION");
    let features = ["tls", "iofog", "catalog", "cluster", "dashboard", "delta"];
    let build = format!("{client} ({})", features.join(", "));
    let expected =
        |agent| CommandOutput::new(0, &format!("client  {build}\nagent   {agent}\n"), "");
    assert_eq!(Terminal::of(&serve(FakeBackend::new())).run("version"), expected("9.9.9"));
    assert_eq!(Terminal::without_agent().run("version"), expected("not reachable"));
    assert_eq!(
        Terminal::without_agent().run("version -o json").json(),
        json!({"client": client, "features": features})
    );
}
