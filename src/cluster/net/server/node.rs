//! Collects the inputs of one node's session, and decides when the session needs a worker.

use std::mem;

use super::budget::Budget;
use super::workers::Job;
use crate::cluster::net::channel::{Channel, Received};
use crate::cluster::session::{Input, Session};
use crate::domain::cluster::membership::NodePeer;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The state of an authenticated node's connection.
pub(super) struct NodeConnection {
    pub peer: NodePeer,
    /// `None` while a worker has the session, so a connection occupies at most one worker.
    session: Option<Box<Session>>,
    phase: Phase,
    inputs: Vec<Input>,
    input_bytes: usize,
    /// When the session wants its next tick, or when a node that has sent nothing is disconnected.
    deadline: BootInstant,
    /// True if the node's keys have changed since the last tick began.
    has_changes: bool,
    /// True while the connection waits in the event loop's queue for a worker.
    is_queued: bool,
    holds_lease: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    BeforeFirstMessage,
    Open,
    /// The connection has failed, but the session still gets the messages that have arrived.
    Ended,
}

impl NodeConnection {
    pub fn new(peer: NodePeer, session: Session, now: BootInstant) -> Self {
        Self {
            peer,
            session: Some(Box::new(session)),
            phase: Phase::BeforeFirstMessage,
            inputs: Vec::new(),
            input_bytes: 0,
            deadline: now + Millis(limits::CLUSTER_HANDSHAKE_TIMEOUT_MS),
            has_changes: false,
            is_queued: false,
            holds_lease: false,
        }
    }

    /// Returns true if the session held the node's lease after its last tick.
    pub fn holds_lease(&self) -> bool {
        self.holds_lease
    }

    /// Reads and writes for one turn. Returns when to do so again even without an event. Data that
    /// the session cannot take yet stays in the socket, which slows the node down.
    pub fn transfer(
        &mut self,
        channel: &mut Channel,
        budget: &mut Budget,
        now: BootInstant,
    ) -> Option<BootInstant> {
        if channel.flush().is_err() {
            self.phase = Phase::Ended;
        }
        for _ in 0..limits::CLUSTER_READS_PER_TURN {
            if self.phase == Phase::Ended
                || self.inputs.len() >= limits::CLUSTER_TICK_MESSAGES
                || self.input_bytes >= limits::CLUSTER_MESSAGE_BYTES
            {
                return None;
            } else if let Some(until) = budget.exhausted_until(now) {
                return Some(until);
            }
            match channel.receive(limits::CLUSTER_MESSAGE_BYTES) {
                Ok(Received::Nothing) => return None,
                Ok(Received::Bytes(count)) => {
                    budget.spend(count.max(limits::CLUSTER_MESSAGE_COST_BYTES), now);
                }
                Ok(Received::Message(message)) => {
                    let cost = match mem::replace(&mut self.phase, Phase::Open) {
                        Phase::BeforeFirstMessage => limits::CLUSTER_SESSION_COST_BYTES,
                        Phase::Open | Phase::Ended => limits::CLUSTER_MESSAGE_COST_BYTES,
                    };
                    budget.spend(cost, now);
                    self.input_bytes += message.len();
                    self.inputs.push(Input::Message(message));
                }
                Err(error) => {
                    log::debug!("the connection of node {} has ended: {error}", self.peer.name);
                    self.phase = Phase::Ended;
                }
            }
        }
        Some(now)
    }

    /// Makes the session tick, because the node's keys have changed.
    pub fn notify(&mut self) {
        self.has_changes = true;
    }

    /// Asks the node to open a stream, unless too many inputs are waiting.
    pub fn request_stream(&mut self, ticket: String) {
        // The node's messages can take only half of this room.
        if self.inputs.len() < 2 * limits::CLUSTER_TICK_MESSAGES {
            self.inputs.push(Input::OpenStream(ticket));
        }
    }

    /// Returns true if the connection can be dropped.
    pub fn is_finished(&self, now: BootInstant) -> bool {
        match self.phase {
            Phase::BeforeFirstMessage => self.deadline <= now,
            Phase::Open => false,
            Phase::Ended => self.inputs.is_empty(),
        }
    }

    /// Returns true if the session has just become due, and so must be queued for a worker.
    pub fn enqueue(&mut self, now: BootInstant) -> bool {
        let has_work = self.has_changes || !self.inputs.is_empty() || self.deadline <= now;
        let is_due = has_work && self.is_idle() && self.phase != Phase::BeforeFirstMessage;
        self.is_queued |= is_due;
        is_due
    }

    /// Returns the deadline, unless a tick is already queued or running.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.is_idle().then_some(self.deadline)
    }

    fn is_idle(&self) -> bool {
        self.session.is_some() && !self.is_queued
    }

    /// Gives up the session and its inputs for a tick.
    pub fn begin_tick(&mut self) -> Option<Job> {
        let session = self.session.take()?;
        (self.is_queued, self.has_changes, self.input_bytes) = (false, false, 0);
        Some(Job::Tick(session, mem::take(&mut self.inputs)))
    }

    /// Takes the session back after a tick.
    pub fn end_tick(&mut self, session: Box<Session>, deadline: BootInstant) {
        self.holds_lease = session.holds_lease();
        (self.session, self.deadline) = (Some(session), deadline);
    }
}
