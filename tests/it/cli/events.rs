//! Tests of the `bargee events` command.

use std::io::{self, Write};
use std::sync::Arc;

use bargee::cli::{Exit, Outcome};
use bargee::domain::ids::BootId;
use bargee::domain::runtime::Health;
use bargee::domain::status::{State, Transition, TransitionReason};
use bargee::domain::time::BootInstant;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{DB, FakeBackend, NOW, serve, transition, view};

#[test]
fn prints_one_event_per_line() {
    let server = serve(FakeBackend::new());
    let unhealthy = transition(Some(State::RunningOk), State::RunningOk, "unhealthy: exitCode=1");
    server.fake.set(|state| {
        state.transitions = vec![
            transition(None, State::PendingInitial, ""),
            transition(Some(State::PendingInitial), State::RunningOk, "pid 7"),
            Arc::new(Transition { health: Some(Health::Unhealthy), ..(*unhealthy).clone() }),
        ];
    });
    assert_snapshot!(Terminal::of(&server).transcript(&[
        "events",
        "events --since 1 -o json",
        "events --since 2 -o yaml",
        "events --since 4",
    ]));
}

#[test]
fn crash_is_shown_as_an_exit() {
    let server = serve(FakeBackend::new());
    let crash = transition(Some(State::RunningOk), State::PendingStarting, "restart 1 follows");
    let crash = Transition { reason: TransitionReason::Exit, ..(*crash).clone() };
    let events = [Some(3), None].map(|exit_code| Transition { exit_code, ..crash.clone() });
    server.fake.set(|state| state.transitions = events.map(Arc::new).into());
    let out = Terminal::of(&server).run("events").out;
    assert!(out.contains("Running -> Exited (3)  [") && out.contains("-> Exited  ["), "{out}");
}

#[test]
fn filters_by_workload_and_by_time_on_the_boot_clock() {
    let server = serve(FakeBackend::new().with([view("shop", "db", DB)]));
    let event = |key: &str, boot, uptime_ms, at_ms| {
        let base = Transition::clone(&transition(None, State::RunningOk, ""));
        let (key, boot, at) = (key.to_owned(), BootId::new(boot), BootInstant(uptime_ms));
        Arc::new(Transition { key, boot, at, at_ms, ..base })
    };
    // The device booted 100 s ago with its clock in 1970, and has set the clock since.
    server.fake.set(|state| {
        state.transitions = vec![
            event("lab/removed", "earlier", 99_000, NOW.wall_ms - 300_000),
            event("shop/db", "b007", 10_000, 10_000),
            event("shop/web", "b007", 70_000, 70_000),
            event("shop/db", "b007", 99_000, NOW.wall_ms - 1_000),
        ];
    });
    let shown = |options: &str| {
        let output = Terminal::of(&server).run(&format!("events {options}"));
        (output.exit, output.out.lines().map(|line| &line[..1]).collect::<String>())
    };
    for (options, exit, numbers) in [
        ("--since 1m", 0, "34"),
        ("--since 2m", 0, "234"),
        ("--since 10m", 0, "1234"),
        ("--since 2026-11-30T12:02:04Z", 0, "34"),
        ("db --since 1m", 0, "4"),
        ("removed db", 0, "124"),
        ("--application lab", 0, "1"),
        ("--application lab db", 4, ""),
        ("--application none", 4, ""),
    ] {
        assert_eq!(shown(options), (exit, numbers.to_owned()), "{options}");
    }
}

#[test]
fn follow_skips_keep_alives_and_fails_when_the_agent_stops() {
    let server = serve(FakeBackend::new());
    server.fake.set(|state| {
        state.empty_polls = 1;
        state.transitions.push(transition(None, State::PendingInitial, ""));
    });
    let mut stdout = StopAgentOnWrite { fake: &server.fake, text: String::new() };
    let outcome = Terminal::of(&server).run_into("events -f", &mut stdout, &mut Vec::new());
    assert_eq!(outcome, Outcome::Exit(Exit::Failure));
    assert_eq!(stdout.text, "1  2026-11-30T12:03:04Z  shop/web  new -> Pending  [engine]\n");
}

struct StopAgentOnWrite<'a> {
    fake: &'a FakeBackend,
    text: String,
}

impl Write for StopAgentOnWrite<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.push_str(&String::from_utf8_lossy(bytes));
        self.fake.set(|state| state.stopping = true);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
