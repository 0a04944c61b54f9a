//! The state machine that interleaves polls and status reports on one connection to the ioFog
//! Controller, and derives the connection's state from their outcomes.

use std::collections::BTreeSet;

use super::poller::{PollOutcome, Poller};
use super::protocol::{ControllerResponse, SavedState, SyncEffect, SyncEvent};
use super::report::Reporter;
use super::response;
use super::schedule::Schedule;
use crate::domain::ids::Uid;
use crate::domain::status::{ControllerError, ControllerErrorReason, ControllerState};
use crate::domain::time::BootInstant;

/// The effect whose answer the state machine is waiting for.
#[derive(Debug)]
enum InFlight {
    PollRequest,
    StatusCollection,
    /// A status report, with the microservices that it reports as `DELETED`.
    StatusReport(BTreeSet<Uid>),
}

/// The two recurring exchanges with the ioFog Controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Exchange {
    Poll,
    Report,
}

/// Synchronizes the node with its ioFog Controller, with at most one request in flight.
///
/// No failure removes anything: the node keeps its last definitions until a complete set of new
/// ones has been read, however long the Controller is unreachable or rejects the node.
#[derive(Debug)]
pub struct ControllerSync {
    poller: Poller,
    reporter: Reporter,
    polls: Schedule,
    reports: Schedule,
    in_flight: Option<InFlight>,
    connection: ControllerState,
    saved: SavedState,
}

impl ControllerSync {
    /// Creates the state machine from the last [`SyncEffect::Save`] of an earlier agent process.
    pub fn new(saved: SavedState) -> Self {
        Self {
            poller: Poller::new(saved.rebuilds.clone()),
            reporter: Reporter::new(saved.microservices.clone()),
            polls: Schedule::default(),
            reports: Schedule::default(),
            in_flight: None,
            connection: ControllerState::Connecting,
            saved,
        }
    }

    /// Returns when a [`SyncEvent::Tick`] is due, or `None` while an effect is unanswered.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.in_flight.is_none().then(|| self.report_due_at().min(self.poll_due_at()))
    }

    /// Handles one event. An effect that must be answered before the next request is always last.
    pub fn step(&mut self, now: BootInstant, event: SyncEvent) -> Vec<SyncEffect> {
        let (mut effects, connection) = (Vec::new(), self.connection.clone());
        match event {
            SyncEvent::Tick => {}
            SyncEvent::Response(response) => self.on_response(now, response, &mut effects),
            SyncEvent::Stored => self.poller.on_stored(),
            SyncEvent::SessionEnded(session) => self.poller.on_session_ended(&session),
            SyncEvent::Status(snapshot) => {
                if matches!(self.in_flight, Some(InFlight::StatusCollection)) {
                    let report = self.reporter.build(&snapshot, self.poller.applied());
                    self.in_flight = Some(InFlight::StatusReport(report.deleted));
                    return self.with_save(vec![SyncEffect::Send(report.request)]);
                }
            }
        }
        if let Some(outcome) = self.poller.check_stored(now, &mut effects) {
            self.on_poll_ended(now, outcome);
        }
        if self.connection != connection {
            effects.push(SyncEffect::Connection(self.connection.clone()));
        }
        effects.extend(self.start_next(now));
        self.with_save(effects)
    }

    fn report_due_at(&self) -> BootInstant {
        self.reports.due_at(self.poller.intervals().status)
    }

    fn poll_due_at(&self) -> BootInstant {
        let next_poll = self.polls.due_at(self.poller.intervals().poll);
        self.poller.continues_at().unwrap_or(next_poll)
    }

    /// Starts the poll request or status report that is due. A status report goes first, even in
    /// the middle of a poll, because the Controller considers a node offline when its reports stop.
    fn start_next(&mut self, now: BootInstant) -> Option<SyncEffect> {
        if self.next_deadline()? > now {
            return None;
        }
        if self.report_due_at() <= now {
            self.in_flight = Some(InFlight::StatusCollection);
            return Some(SyncEffect::CollectStatus);
        }
        let request = self.poller.next_request()?;
        self.in_flight = Some(InFlight::PollRequest);
        Some(SyncEffect::Send(request))
    }

    fn on_response(
        &mut self,
        now: BootInstant,
        response: Result<ControllerResponse, ControllerError>,
        effects: &mut Vec<SyncEffect>,
    ) {
        match self.in_flight.take() {
            Some(InFlight::PollRequest) => {
                if let Some(outcome) = self.poller.on_response(now, response, effects) {
                    self.on_poll_ended(now, outcome);
                }
            }
            Some(InFlight::StatusReport(deleted)) => {
                match response.and_then(|response| response::accepted(&response)) {
                    Ok(()) => {
                        self.reporter.forget(&deleted);
                        self.on_success(now, Exchange::Report);
                    }
                    Err(error) => {
                        if error.reason != ControllerErrorReason::BadResponse {
                            self.poller.require_full_read();
                        }
                        let error = response::failed_to("send the status report to", error);
                        self.on_failure(now, Exchange::Report, error);
                    }
                }
            }
            other => self.in_flight = other,
        }
    }

    fn on_poll_ended(&mut self, now: BootInstant, outcome: PollOutcome) {
        match outcome {
            PollOutcome::Succeeded => self.on_success(now, Exchange::Poll),
            PollOutcome::Failed(error) => self.on_failure(now, Exchange::Poll, error),
        }
    }

    /// Returns the schedule of `exchange` (polls or status reports), followed by the other of the
    /// two schedules.
    fn schedules(&mut self, exchange: Exchange) -> (&mut Schedule, &mut Schedule) {
        match exchange {
            Exchange::Poll => (&mut self.polls, &mut self.reports),
            Exchange::Report => (&mut self.reports, &mut self.polls),
        }
    }

    fn on_success(&mut self, now: BootInstant, exchange: Exchange) {
        let (own, other) = self.schedules(exchange);
        if own.is_failing() {
            other.retry_now();
        }
        own.succeed(now);
        if other.error.is_none() {
            self.connection = ControllerState::Connected;
        }
    }

    fn on_failure(&mut self, now: BootInstant, exchange: Exchange, error: ControllerError) {
        let is_connected = self.connection == ControllerState::Connected;
        let (own, _) = self.schedules(exchange);
        // A single failure is routine: the Controller can answer 500 while it updates an
        // application. The connection counts as failed only if the retry fails too.
        if own.is_failing() || !is_connected {
            own.error = Some(error);
        }
        own.fail(now);
        if let Some(error) = self.polls.error.as_ref().or(self.reports.error.as_ref()) {
            self.connection = ControllerState::Failed(error.clone());
        }
    }

    /// Puts a [`SyncEffect::Save`] before `effects` if the state to be saved has changed.
    fn with_save(&mut self, mut effects: Vec<SyncEffect>) -> Vec<SyncEffect> {
        if let Some(applied) = self.poller.applied() {
            self.reporter.track(&applied.microservices);
        }
        let (microservices, rebuilds) = (self.reporter.tracked(), self.poller.pending_rebuilds());
        if *microservices != self.saved.microservices || rebuilds != self.saved.rebuilds {
            self.saved = SavedState { microservices: microservices.clone(), rebuilds };
            effects.insert(0, SyncEffect::Save(self.saved.clone()));
        }
        effects
    }
}
