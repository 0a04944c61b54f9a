//! The coordinator's end of one node's connection: it holds the node's lease, sends it its
//! assignments, and writes its reports to the store.
//!
//! A node is not trusted. A [`Session`] touches only keys that it builds from the name in the
//! node's certificate, and bounds the size, number and rate of the node's writes. If a store call
//! has an unknown outcome, the session ends. The node's next connection replaces the lease token,
//! so the call cannot take effect later.

use self::active::Active;
use self::context::{Context, End};
use self::waiting::Waiting;
use super::coordinator::{Coordinator, NodeSignals, NotServing};
use super::protocol::{Hello, Message};
use crate::domain::cluster::membership::NodePeer;
use crate::domain::time::BootInstant;
use crate::limits;

mod active;
mod assignments;
mod context;
mod enrollment;
mod reports;
mod waiting;

#[cfg(test)]
mod tests;

/// An event for a [`Session`].
pub enum Input {
    /// A message from the node.
    Message(Vec<u8>),
    /// A request that the node opens a second connection, and sends this ticket on it.
    OpenStream(String),
}

/// The result of a [`Session::tick`].
pub struct Output {
    /// The messages to send to the node, in order.
    pub messages: Vec<Vec<u8>>,
    /// True if the connection must be closed after the messages are sent.
    pub close: bool,
    /// When to tick again, unless there is an input or the node's keys change first.
    pub deadline: BootInstant,
}

/// The state of one authenticated connection. Dropping it leaves the node's lease to expire.
pub struct Session {
    cx: Context,
    phase: Phase,
    enrollment: enrollment::Enrollments,
}

enum Phase {
    /// The node has not sent its hello.
    Opened,
    /// The node has no lease yet.
    Waiting(Box<Waiting>),
    Active(Box<Active>),
    Closed,
}

impl Session {
    /// Creates the session of a node that has completed its TLS handshake.
    pub fn new(coordinator: Coordinator, peer: NodePeer) -> Self {
        let cx = Context::new(coordinator, peer);
        Self { cx, phase: Phase::Opened, enrollment: Default::default() }
    }

    /// Handles `inputs` and does the work that is due, with blocking calls to the store. Also call
    /// it without inputs: at the deadline, and when [`Coordinator::take_node_changes`] names the
    /// node.
    pub fn tick(&mut self, inputs: Vec<Input>) -> Output {
        let deadline = self.step(inputs).unwrap_or_else(|end| {
            let reason = match &end {
                End::Refused(refusal) => refusal.message.as_str(),
                End::Closed(reason) => reason,
            };
            let NodePeer { name, address, .. } = &self.cx.peer;
            log::debug!("cluster: closing the connection of node {name} at {address}: {reason}");
            self.phase = Phase::Closed;
            if let End::Refused(refusal) = end {
                self.cx.send(&Message::Refused(refusal));
            }
            self.cx.now()
        });
        let messages = std::mem::take(&mut self.cx.messages);
        Output { messages, close: matches!(self.phase, Phase::Closed), deadline }
    }

    /// Returns true if this connection holds the node's lease.
    pub fn holds_lease(&self) -> bool {
        matches!(self.phase, Phase::Active(_))
    }

    fn step(&mut self, inputs: Vec<Input>) -> Result<BootInstant, End> {
        let has_message = inputs.iter().any(|input| matches!(input, Input::Message(_)));
        for input in inputs {
            match input {
                Input::Message(bytes) => {
                    self.receive(Message::decode(&bytes).map_err(End::protocol)?)?;
                }
                Input::OpenStream(ticket) if self.holds_lease() => {
                    self.cx.send(&Message::OpenStream { ticket });
                }
                Input::OpenStream(_) => {}
            }
        }
        if has_message && !matches!(self.phase, Phase::Opened) {
            self.cx.quiet_since = self.cx.now();
        }
        if self.cx.now() >= self.cx.quiet_since + self.cx.silence_limit {
            return Err(End::Closed("the node is silent"));
        }
        let deadline = self.advance()?;
        if has_message && !matches!(self.phase, Phase::Opened) {
            self.cx.coordinator.record_heard(&self.cx.peer.name);
        }
        let silent_at = self.cx.quiet_since + self.cx.silence_limit;
        Ok(deadline.map_or(silent_at, |deadline| deadline.min(silent_at)))
    }

    /// Does the work that is due, and returns when more is.
    fn advance(&mut self) -> Result<Option<BootInstant>, End> {
        self.cx.follow_own_clock();
        let signals = self.cx.coordinator.node_signals(&self.cx.peer.name);
        if let Phase::Waiting(waiting) = &mut self.phase
            && let Some(active) = waiting.tick(&mut self.cx, &signals)?
        {
            self.phase = Phase::Active(Box::new(active));
        }
        let deadline = match &mut self.phase {
            Phase::Opened => return Ok(None),
            Phase::Closed => return Err(End::Closed("the session has ended")),
            Phase::Waiting(waiting) => waiting.deadline(),
            Phase::Active(active) => {
                check_serving(&signals)?;
                active.tick(&mut self.cx, signals)?
            }
        };
        self.enrollment.tick(&mut self.cx);
        Ok(Some(deadline))
    }

    fn receive(&mut self, message: Message) -> Result<(), End> {
        match (message, &mut self.phase) {
            (_, Phase::Closed) => return Err(End::Closed("the session has ended")),
            (Message::Unknown, _) => {}
            (Message::Hello(hello), Phase::Opened) => {
                check_hello(&hello)?;
                self.cx.set_node_clock(hello.wall_ms);
                self.enrollment.on_hello(hello.enrollment.clone());
                self.phase = Phase::Waiting(Box::new(Waiting::new(hello)));
            }
            (_, Phase::Opened) => return Err(End::protocol("the first message is not a hello")),
            (Message::Heartbeat, _) => self.cx.has_heartbeat = true,
            (Message::Clock { wall_ms }, _) => self.cx.set_node_clock(wall_ms),
            (Message::Enrolled(version), _) => self.enrollment.on_stored(&version),
            (message, Phase::Active(active)) => return active.receive(message),
            (Message::ProbeAck, Phase::Waiting(waiting)) => waiting.on_probe_answered(),
            (_, Phase::Waiting(_)) => return Err(End::protocol("a message needs a lease")),
        }
        Ok(())
    }
}

fn check_hello(hello: &Hello) -> Result<(), End> {
    let boots = &hello.identity.earlier_boots;
    let ids = boots.iter().chain([&hello.identity.boot_id, &hello.enrollment.addresses]);
    let mut ids = ids.map(String::as_str).chain(hello.last_lease.iter().map(|it| it.as_str()));
    let is_valid = boots.len() <= limits::CLUSTER_EARLIER_BOOTS
        && ids.all(|id| id.len() <= limits::CLUSTER_ID_BYTES && !id.contains(char::is_control));
    is_valid.then_some(()).ok_or_else(|| End::protocol("the hello has invalid IDs"))
}

/// Fails if the coordinator must give up the node's lease. A session relies on the store and not on
/// the coordinator's copy of it, so it outlasts most reasons for refusing API requests.
fn check_serving(signals: &NodeSignals) -> Result<(), End> {
    use NotServing::{AddressNotExpired, Behind, Replaying, ShuttingDown, Store};
    match &signals.not_serving {
        None | Some(Store(_) | Behind(_) | AddressNotExpired(_) | Replaying) => Ok(()),
        Some(ShuttingDown) => Err(End::Closed("the coordinator stops")),
        Some(reason) => Err(End::unavailable(reason)),
    }
}
