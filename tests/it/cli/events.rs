//! Tests of the `bargee events` command.

use std::io::{self, Write};
use std::sync::Arc;

use bargee::cli::{Exit, Outcome};
use bargee::domain::runtime::Health;
use bargee::domain::status::{State, Transition};
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, serve, transition};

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
fn follow_skips_keep_alives_and_fails_when_the_agent_stops() {
    let server = serve(FakeBackend::new());
    server.fake.set(|state| {
        state.empty_polls = 1;
        state.transitions.push(transition(None, State::PendingInitial, ""));
    });
    let mut stdout = StopAgentOnWrite { fake: &server.fake, text: String::new() };
    let outcome = Terminal::of(&server).run_into("events -f", &mut stdout, &mut Vec::new());
    assert_eq!(outcome, Outcome::Exit(Exit::Failure));
    assert_eq!(
        stdout.text,
        "1  2026-11-30T12:03:04Z  shop/web  new -> Pending(Initial)  [engine]\n"
    );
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
