//! Tests of `bargee logs` and its API route. Following a log never repeats a line, and marks every
//! gap.

use std::sync::Arc;

use bargee::domain::ids::ContainerId;
use bargee::domain::status::{PreviousRun, State, Transition, WorkloadStatus};
use insta::assert_snapshot;

use crate::api::http::Connection;
use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::fake_backend::{
    DB, FakeBackend, FakeState, NOW, TestServer, WEB, modified, serve, stopped, transition, view,
};

fn append_log(state: &mut FakeState, container: &str, lines: &[(u64, &str)]) {
    let log = state.streams.stored_logs.entry(container.to_owned()).or_default();
    log.extend(lines.iter().map(|(at, text)| (*at, format!("{text}\n"))));
}

/// Makes the fake agent report that workload `shop/web` has started again, in `container`.
fn start_run(state: &mut FakeState, container: &str) {
    let before = WorkloadStatus::clone(&state.views[0]);
    let (container, started_at_ms) =
        (Some(ContainerId::new(container)), before.container.started_at_ms + 1);
    let started = Transition::clone(&transition(None, State::RunningOk, ""));
    state.transitions.push(Arc::new(Transition { container: container.clone(), ..started }));
    state.views[0] = Arc::new(modified(before, |status| {
        status.container.id = container;
        status.container.started_at_ms = started_at_ms;
    }));
}

fn follow(query: &str, lines: &[(u64, &str)]) -> (TestServer, Connection) {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    server.fake.set(|state| append_log(state, "c-web", lines));
    let mut client = Connection::open(&server.socket);
    client.request("GET", &format!("/v1/ms/web/logs?follow{query}"), "", b"");
    assert_eq!(client.head().status, 200);
    (server, client)
}

#[track_caller]
fn expect(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        assert_eq!(client.chunk(), format!("{line}\n"));
    }
}

#[test]
fn follow_resumes_by_position_not_by_timestamp() {
    let (server, mut client) = follow("", &[(9, "a"), (5, "x"), (5, "b"), (5, "x")]);
    expect(&mut client, &["a", "x", "b", "x"]);
    server.fake.set(|state| {
        state.streams.logs_break = true;
        append_log(state, "c-web", &[(5, "x"), (1, "the clock was set")]);
    });
    expect(&mut client, &["x", "the clock was set"]);
    server.fake.set(|state| {
        state.streams.logs_break = false;
        append_log(state, "c-web", &[(2, "last")]);
        state.views[0] = Arc::new(modified(WorkloadStatus::clone(&state.views[0]), |status| {
            status.state = State::StoppedOk;
            status.container.pid = 0;
        }));
        start_run(state, "c-web");
    });
    expect(&mut client, &["last"]);
    assert_eq!(client.chunk(), "", "the stream ends when the workload stops");
}

#[test]
fn follow_does_not_replay_lines_excluded_by_tail() {
    for (tail, first) in [(0, &[][..]), (1, &["c"])] {
        let (server, mut client) =
            follow(&format!("&tail={tail}"), &[(1, "a"), (1, "b"), (1, "c")]);
        expect(&mut client, first);
        while server.fake.set(|state| state.streams.logs.iter().all(|(_, follows, _)| !follows)) {
            std::thread::yield_now();
        }
        server.fake.set(|state| append_log(state, "c-web", &[(2, "d")]));
        expect(&mut client, &["d"]);
    }
}

#[test]
fn follow_marks_lines_lost_to_rotation() {
    let (server, mut client) = follow("", &[(1, "a")]);
    expect(&mut client, &["a"]);
    server.fake.set(|state| {
        state.streams.stored_logs.clear();
        append_log(state, "c-web", &[(7, "g")]);
    });
    let marker = "[bargee: lines may be missing here: the log was rotated before they were read]";
    expect(&mut client, &[marker, "g"]);
}

#[test]
fn follow_switches_containers_on_update_and_rollback() {
    let (server, mut client) = follow("", &[(1, "old")]);
    expect(&mut client, &["old"]);
    server.fake.set(|state| {
        start_run(state, "c-gone");
        append_log(state, "c-new", &[(2, "new")]);
        start_run(state, "c-new");
    });
    let from = |container| format!("[bargee: switching to container {container}]");
    let gone =
        "[bargee: lines may be missing here: the container was removed before they were read]";
    expect(&mut client, &[&from("c-gone"), gone, &from("c-new"), "new"]);
    server.fake.set(|state| {
        append_log(state, "c-web", &[(3, "again")]);
        start_run(state, "c-web");
    });
    expect(&mut client, &[&from("c-web"), "again"]);
}

#[test]
fn follow_shows_the_output_of_a_missed_failed_update() {
    let (server, mut client) = follow("", &[(1, "old")]);
    expect(&mut client, &["old"]);
    server.fake.set(|state| {
        let (failed_update, failed_output) = (Some((2, "".into())), "no config".into());
        let before = WorkloadStatus::clone(&state.views[0]);
        state.views[0] = Arc::new(modified(before, |status| {
            status.generation = 2;
            status.rollout.failed_update = failed_update;
            status.rollout.failed_output = failed_output;
        }));
    });
    expect(&mut client, &["[bargee: output of failed generation 2: no config]"]);
    server.fake.set(|state| append_log(state, "c-web", &[(3, "again")]));
    expect(&mut client, &["again"]);
}

#[test]
fn since_filters_and_timestamps_prefix_lines() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let ago = |seconds: u64| (NOW.wall_ms - seconds * 1_000) * 1_000_000 + 7;
    let lines = [(ago(90), "old\n"), (ago(4), "in two "), (ago(3), "parts\n")];
    server.fake.set(|state| {
        state.streams.stored_logs.insert("c-web".into(), lines.map(|(at, t)| (at, t.into())).into())
    });
    for since in ["1m", "2026-11-30T13:03:00+01:00"] {
        let output = Terminal::of(&server).run(&format!("logs web -t --since {since}"));
        assert_eq!(output.out, "2026-11-30T12:03:00.000000007Z in two parts\n");
    }
}

#[test]
fn output_is_passed_through_unchanged() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let (log, chunks) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.log = Some(chunks));
    log.send(b"one\n\x1b[31mtwo".to_vec()).unwrap();
    drop(log);
    let output = Terminal::of(&server).run("logs web --tail 3");
    assert_eq!(output, CommandOutput::new(0, "one\n\x1b[31mtwo", ""));
    let requests = server.fake.set(|state| state.streams.logs.clone());
    assert_eq!(requests, [("c-web".to_owned(), false, Some(3))]);
}

#[test]
fn truncated_log_is_a_failure() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let (log, chunks) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.log = Some(chunks));
    log.send(b"one\n".to_vec()).unwrap();
    log.send(Vec::new()).unwrap();
    let output = Terminal::of(&server).run("logs web");
    assert_eq!((output.exit, output.out.as_str()), (1, "one\n"));
    assert!(output.err.starts_with("error: failed to read the log: "), "{}", output.err);
}

#[test]
fn workload_without_a_container_is_a_conflict() {
    let server = serve(FakeBackend::new().with([stopped("shop", "db", DB)]));
    assert_snapshot!(Terminal::of(&server).transcript(&["logs db"]));
}

#[test]
fn previous_shows_only_the_last_run_that_ended() {
    let previous = |from_ns, until_ns, options: &str| {
        let run = PreviousRun { container: ContainerId::new("c-web"), from_ns, until_ns };
        let web = modified(view("shop", "web", WEB), |status| {
            status.container.previous_run = Some(Box::new(run));
        });
        let server = serve(FakeBackend::new().with([web]));
        let lines = [(10, "a"), (20, "b"), (21, "c"), (30, "d"), (2, "1970"), (40, "e")];
        server.fake.set(|state| append_log(state, "c-web", &lines));
        Terminal::of(&server).run(&format!("logs web -p{options}")).out
    };
    assert_eq!(previous(20, Some(30), ""), "b\nc\n");
    assert_eq!(previous(20, Some(30), " --tail 1"), "c\n");
    assert_eq!(previous(30, Some(1), ""), "d\n", "the clock was set back before the next run");
}

#[test]
fn previous_shows_a_failed_update_or_fails() {
    let web = modified(view("shop", "web", WEB), |status| {
        status.rollout.failed_update = Some((2, "".into()));
        status.rollout.failed_output = "starting\nno config".into();
    });
    let server = serve(FakeBackend::new().with([web, view("shop", "db", DB)]));
    assert_snapshot!(Terminal::of(&server).transcript(&["logs -p web", "logs -p db"]));
}
