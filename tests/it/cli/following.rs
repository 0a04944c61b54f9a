//! `logs -f` over all that comes between: no line twice, and no gap without a word.

use std::sync::Arc;

use bargee::domain::ids::ContainerId;
use bargee::domain::status::state::State;
use bargee::domain::status::transition::Transition;
use bargee::domain::status::workload::WorkloadStatus;

use crate::api::http::Connection;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    FakeBackend, FakeState, NOW, TestServer, WEB, serve, transition, view,
};

fn write(inner: &mut FakeState, container: &str, lines: &[(u64, &str)]) {
    let log = inner.stored_logs.entry(container.to_owned()).or_default();
    log.extend(lines.iter().map(|(at, text)| (*at, format!("{text}\n"))));
}

/// `web` has another run, in `container`.
fn runs_in(inner: &mut FakeState, container: &str) {
    let before = WorkloadStatus::clone(&inner.views[0]);
    let (container, started_at_ms) = (Some(ContainerId::new(container)), before.started_at_ms + 1);
    let ran = Transition::clone(&transition(None, State::RunningOk, ""));
    inner.transitions.push(Arc::new(Transition { container: container.clone(), ..ran }));
    inner.views[0] = Arc::new(WorkloadStatus { container, started_at_ms, ..before });
}

fn follow(query: &str, lines: &[(u64, &str)]) -> (TestServer, Connection) {
    let served = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    served.fake.set(|inner| write(inner, "c-web", lines));
    let mut client = Connection::open(&served.socket);
    client.request("GET", &format!("/v1/ms/web/logs?follow{query}"), "", b"");
    assert_eq!(client.head().status, 200);
    (served, client)
}

#[track_caller]
fn expect(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        assert_eq!(client.chunk(), format!("{line}\n"));
    }
}

#[test]
fn it_goes_on_where_it_was_whatever_the_times_say() {
    let (served, mut client) = follow("", &[(9, "a"), (5, "x"), (5, "b"), (5, "x")]);
    expect(&mut client, &["a", "x", "b", "x"]);
    served.fake.set(|inner| {
        inner.logs_break = true;
        write(inner, "c-web", &[(5, "x"), (1, "the clock was set")]);
    });
    expect(&mut client, &["x", "the clock was set"]);
    served.fake.set(|inner| {
        inner.logs_break = false;
        write(inner, "c-web", &[(2, "last")]);
        inner.views[0] = Arc::new(WorkloadStatus {
            state: State::StoppedOk,
            pid: 0,
            ..WorkloadStatus::clone(&inner.views[0])
        });
        runs_in(inner, "c-web");
    });
    expect(&mut client, &["last"]);
    assert_eq!(client.chunk(), "", "it ends with the workload");
}

#[test]
fn what_was_left_out_by_a_tail_does_not_come_later() {
    for (tail, first) in [(0, &[][..]), (1, &["c"])] {
        let (served, mut client) =
            follow(&format!("&tail={tail}"), &[(1, "a"), (1, "b"), (1, "c")]);
        expect(&mut client, first);
        while served.fake.set(|inner| inner.logs.iter().all(|(_, follows, _)| !follows)) {
            std::thread::yield_now();
        }
        served.fake.set(|inner| write(inner, "c-web", &[(2, "d")]));
        expect(&mut client, &["d"]);
    }
}

#[test]
fn what_was_rotated_away_meanwhile_is_marked() {
    let (served, mut client) = follow("", &[(1, "a")]);
    expect(&mut client, &["a"]);
    served.fake.set(|inner| {
        inner.stored_logs.clear();
        write(inner, "c-web", &[(7, "g")]);
    });
    let mark = "[bargee: lines may be missing here: the log was rotated before they were read]";
    expect(&mut client, &[mark, "g"]);
}

#[test]
fn it_goes_into_each_container_and_back_into_the_one_before() {
    let (served, mut client) = follow("", &[(1, "old")]);
    expect(&mut client, &["old"]);
    served.fake.set(|inner| {
        runs_in(inner, "c-gone");
        write(inner, "c-new", &[(2, "new")]);
        runs_in(inner, "c-new");
    });
    let from = |container| format!("[bargee: from here on container {container}]");
    let gone =
        "[bargee: lines may be missing here: the container was removed before they were read]";
    expect(&mut client, &[&from("c-gone"), gone, &from("c-new"), "new"]);
    served.fake.set(|inner| {
        write(inner, "c-web", &[(3, "again")]);
        runs_in(inner, "c-web");
    });
    expect(&mut client, &[&from("c-web"), "again"]);
}

#[test]
fn an_update_that_failed_before_it_was_seen_is_told_by_its_last_lines() {
    let (served, mut client) = follow("", &[(1, "old")]);
    expect(&mut client, &["old"]);
    served.fake.set(|inner| {
        let (failed_update, failed_output) = (Some((2, String::new())), "no config".into());
        let before = WorkloadStatus::clone(&inner.views[0]);
        inner.views[0] =
            Arc::new(WorkloadStatus { generation: 2, failed_update, failed_output, ..before });
    });
    expect(&mut client, &["[bargee: generation 2 failed, and wrote: no config]"]);
    served.fake.set(|inner| write(inner, "c-web", &[(3, "again")]));
    expect(&mut client, &["again"]);
}

#[test]
fn times_are_shown_and_chosen_by() {
    let served = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let ago = |seconds: u64| (NOW.wall_ms - seconds * 1_000) * 1_000_000 + 7;
    let lines = [(ago(90), "old\n"), (ago(4), "in two "), (ago(3), "parts\n")];
    served.fake.set(|inner| {
        inner.stored_logs.insert("c-web".into(), lines.map(|(at, t)| (at, t.into())).into())
    });
    for since in ["1m", "2026-11-30T13:03:00+01:00"] {
        let ran = Terminal::of(&served).run(&format!("logs web -t --since {since}"));
        assert_eq!(ran.out, "2026-11-30T12:03:00.000000007Z in two parts\n");
    }
}
