//! Tests of the `--application` option of the lifecycle commands and of `bargee logs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bargee::domain::ids::WorkloadKey;
use bargee::domain::spec::{Condition, Dependency, OnUpdate};
use bargee::domain::status::{TaskState, WorkloadStatus};
use bargee::limits::MAX_STREAMS;
use insta::assert_snapshot;

use crate::api::http::Connection;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, TestServer, modified, serve, stopped, view};

/// Returns a stopped workload of the application `my-app`, with its name as its UID.
fn service(name: &str, dependency: Option<&str>) -> WorkloadStatus {
    let key = dependency.map(|name| WorkloadKey::parse(&format!("my-app/{name}")).unwrap());
    let edge =
        Dependency { condition: Condition::Running, on_update: OnUpdate::Restart, required: true };
    modified(stopped("my-app", name, name), |status| {
        Arc::make_mut(&mut status.manifest).spec.depends_on.extend(key.map(|key| (key, edge)));
    })
}

fn agent() -> TestServer {
    serve(FakeBackend::new().with([
        service("api", Some("db")),
        service("db", None),
        modified(service("job", None), |status| status.is_one_off = true),
        service("web", Some("api")),
        view("other", "web", "other"),
    ]))
}

#[test]
fn actions_follow_the_dependency_order() {
    assert_snapshot!(Terminal::of(&agent()).transcript(&[
        "start --application my_app",
        "stop --application my-app",
        "rm --application my-app db wbe web",
        "restart --application my-ap",
    ]));
}

#[test]
fn start_does_not_wait_for_the_dependents_of_a_failed_workload() {
    let server = agent();
    server.fake.set(|state| {
        let states = [TaskState::Failed, TaskState::Pending, TaskState::Pending];
        state.tasks.extend((1..).zip(states.map(|state| [state].into())));
        state.task_message = "no such image".into();
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["start --application my-app"]));
    assert_eq!(server.fake.set(|state| state.actions.len()), 3);
}

#[test]
fn logs_are_merged_by_time_with_a_prefix() {
    let names = [("shop", "web"), ("shop", "cache"), ("shop", "gone"), ("lab", "db")];
    let server = serve(FakeBackend::new().with(names.map(|(app, name)| view(app, name, name))));
    server.fake.set(|state| {
        state.streams.stored_logs.extend([
            ("c-web".into(), vec![(1, "one\n".into()), (4, "unterminated".into())]),
            ("c-cache".into(), vec![(2, "two\n".into()), (5, "five\n".into())]),
            ("c-db".into(), vec![(3, "three\n".into())]),
        ])
    });
    assert_snapshot!(Terminal::of(&server).transcript(&[
        "logs --application shop",
        "logs --application shop cache",
        "logs --tail 1 cache db",
        "logs --application shop db",
    ]));
}

#[test]
fn one_stream_follows_more_logs_than_the_stream_limit() {
    let names: Vec<_> = (0..2 * MAX_STREAMS).map(|number| format!("w{number:02}")).collect();
    let server = serve(FakeBackend::new().with(names.iter().map(|name| view("shop", name, name))));
    let logs = names.iter().map(|name| (format!("c-{name}"), vec![(1, "up\n".to_owned())]));
    server.fake.set(|state| state.streams.stored_logs.extend(logs));
    let mut client = Connection::open(&server.socket);
    client.request("GET", &format!("/v1/logs/{}?follow", names.join(",")), "", b"");
    assert_eq!(client.head().status, 200);
    let lines: BTreeSet<_> = names.iter().map(|_| client.chunk()).collect();
    assert_eq!(lines, names.iter().map(|name| format!("{name} | up\n")).collect());
}
