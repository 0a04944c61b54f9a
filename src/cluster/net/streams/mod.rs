//! A coordinator's end of the streams that carry `logs`, `exec` and the output of `run`.
//!
//! A node accepts no connections. The coordinator that needs a stream therefore issues a ticket,
//! the coordinator that holds the node's connection sends it to the node, and the node presents it
//! on a second connection. Behind a load balancer, that connection can reach any coordinator, which
//! forwards it to the ticket's issuer.

mod table;
#[cfg(test)]
mod tests;
mod ticket;

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, select};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::table::{Slot, Table};
use self::ticket::Recipient;
use super::{Peer, StreamHandler, TlsStream, dial_coordinator};
use crate::cluster::coordinator::Coordinator;
use crate::cluster::{NodeStream, NodeStreams, Platform, StreamError};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::NodeName;
use crate::domain::report::Heartbeat;
use crate::domain::time::Millis;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::tls::relay::RelayThread;
use crate::os::{clock, tcp, thread};

/// Sends a ticket to a node whose connection this coordinator holds. Must not block.
pub type SendTicket = Box<dyn Fn(&NodeName, String) + Send + Sync>;

/// The first frame of a connection between coordinators. A node's first frame is a bare ticket.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum CoordinatorMessage {
    /// Asks the coordinator that holds a node's connection to send it a ticket.
    Request { node: NodeName, ticket: String },
    /// Tells the issuer of a ticket that the rest of the connection is the node's stream.
    Forward { node: Recipient, ticket: String },
}

/// The streams of one coordinator.
pub struct Streams {
    coordinator: Coordinator,
    /// The address under which this coordinator registers.
    address: String,
    platform: Arc<dyn Platform>,
    send_ticket: SendTicket,
    relay: RelayThread,
    table: Mutex<Table>,
    is_draining: AtomicBool,
    /// Dropping this sender stops the thread that cuts off the streams of removed nodes.
    _stop: Sender<()>,
}

impl Streams {
    /// Starts two threads: one relays all streams, and one cuts off those of removed nodes. They
    /// exit after the result is dropped.
    pub fn start(
        coordinator: Coordinator,
        platform: Arc<dyn Platform>,
        send_ticket: SendTicket,
    ) -> io::Result<Arc<Self>> {
        let ((stop, stopped), changes) = (bounded::<()>(0), coordinator.subscribe());
        let streams = Arc::new(Self {
            address: coordinator.status().address,
            coordinator,
            platform,
            send_ticket,
            relay: RelayThread::spawn(())?,
            table: Mutex::default(),
            is_draining: AtomicBool::new(false),
            _stop: stop,
        });
        let weak = Arc::downgrade(&streams);
        thread::spawn("node-streams", move || {
            loop {
                let has_changed = select! {
                    recv(changes) -> change => change.is_ok(),
                    recv(stopped) -> _ => false,
                };
                match weak.upgrade().filter(|_| has_changed) {
                    Some(streams) => streams.cut_off_removed_nodes(),
                    None => return,
                }
            }
        })?;
        Ok(streams)
    }

    /// Returns the handler for the stream connections that the coordinator's server accepts.
    pub fn handler(self: &Arc<Self>) -> StreamHandler {
        let weak = Arc::downgrade(self);
        Box::new(move |peer, first, stream| {
            if let Some(streams) = weak.upgrade() {
                streams.accept(peer, &first, stream);
            }
        })
    }

    /// Refuses new requests, waits up to `limit` for the running streams to finish, and cuts off
    /// the rest. Streams of other coordinators are still forwarded meanwhile.
    pub fn drain(&self, limit: Duration) {
        self.is_draining.store(true, Ordering::Release);
        let (deadline_ms, running) = (clock::boot_ms_after(limit), || self.table.lock().slots());
        let count = running().len();
        if count > 0 {
            log::info!("waiting up to {}s for {count} streams to finish", limit.as_secs());
        }
        while !running().is_empty() && clock::boot_ms() < deadline_ms {
            self.platform.sleep(Millis(limits::CLUSTER_STREAM_DRAIN_POLL_MS));
        }
        running().iter().for_each(|slot| slot.cut_off());
    }

    fn cut_off_removed_nodes(&self) {
        let slots = self.table.lock().slots();
        for slot in slots {
            // A coordinator that has lost the cluster store keeps its streams.
            if matches!(self.check_member(&slot.node), Err(StreamError::NotMember)) {
                slot.cut_off();
            }
        }
    }

    fn check_member(&self, node: &Recipient) -> Result<(), StreamError> {
        self.coordinator.read(|view| find_member(view, node).map(drop))?
    }

    /// Handles a new connection on the server's thread. Dropping `stream` refuses it.
    fn accept(self: Arc<Self>, peer: Peer, first: &[u8], stream: TlsStream) {
        match peer {
            Peer::Node(peer) => {
                let node = Recipient { key: peer.key.fingerprint(), name: peer.name };
                if let Ok(ticket) = std::str::from_utf8(first) {
                    self.accept_from_node(node, ticket, stream);
                }
            }
            Peer::Coordinator => match serde_json::from_slice(first) {
                Ok(CoordinatorMessage::Request { node, ticket }) => {
                    (self.send_ticket)(&node, ticket)
                }
                Ok(CoordinatorMessage::Forward { node, ticket }) => {
                    self.deliver(&node, &ticket, stream)
                }
                Err(_) => log::debug!("refused a stream with an unknown request of a coordinator"),
            },
        }
    }

    /// Delivers or forwards a node's stream. Forwarding costs a connection and, briefly, a thread,
    /// so a node gets it only once for each ticket that a coordinator has issued to it.
    fn accept_from_node(self: Arc<Self>, node: Recipient, ticket: &str, stream: TlsStream) {
        let authority = self.coordinator.authority();
        let Some(issuer) = authority.and_then(|it| ticket::verify(&it, ticket, &node)) else {
            return log::debug!("refused a stream of node {} with an invalid ticket", node.name);
        };
        if issuer == self.address {
            return self.deliver(&node, ticket, stream);
        }
        if !self.table.lock().redeem_forwarded(ticket) {
            return log::debug!("refused a stream of node {} with a used ticket", node.name);
        }
        let (name, issuer) = (node.name.clone(), issuer.to_owned());
        let warn = move |error: StreamError| {
            log::warn!("failed to forward a stream of node {name}: {error}");
        };
        let reserved = self.table.lock().reserve(node, ticket.to_owned(), None);
        let started = reserved.and_then(|slot| {
            let warn = warn.clone();
            let forward = move || self.forward(slot, &issuer, stream).unwrap_or_else(warn);
            thread::spawn("stream-forward", forward).map(drop).map_err(StreamError::from)
        });
        started.unwrap_or_else(warn);
    }

    /// Hands a node's stream to the API request that waits for it.
    fn deliver(&self, node: &Recipient, ticket: &str, stream: TlsStream) {
        let answer = self.table.lock().redeem(node, ticket);
        if answer.is_none_or(|answer| answer.try_send(stream).is_err()) {
            log::debug!("refused a stream of node {} that no request waits for", node.name);
        }
    }

    /// Connects a node's stream to the coordinator `issuer`. The relay thread then copies the data.
    fn forward(&self, slot: Arc<Slot>, issuer: &str, stream: TlsStream) -> Result<(), StreamError> {
        let socket = self.decrypt(&slot, stream)?;
        let (node, ticket) = (slot.node.clone(), slot.ticket.clone());
        let (tls, network) = self.dial(issuer, &CoordinatorMessage::Forward { node, ticket })?;
        tcp::set_stream_options(&network)?;
        Ok(self.relay.attach(tls, network, socket, Box::new(slot))?)
    }

    /// Returns the plaintext socket of a node's stream, if the node is still a member.
    fn decrypt(&self, slot: &Slot, (tls, network): TlsStream) -> Result<UnixStream, StreamError> {
        tcp::set_stream_options(&network)?;
        let socket = self.relay.add(tls, network)?;
        // Record the socket before the check, so that no removal falls between the two.
        slot.set_socket(socket.try_clone()?);
        self.check_member(&slot.node)?;
        Ok(socket)
    }

    /// Connects to another coordinator. Only registered addresses are ever dialed.
    fn dial(&self, address: &str, message: &CoordinatorMessage) -> Result<TlsStream, StreamError> {
        if !self.coordinator.status().coordinators.iter().any(|known| known == address) {
            return Err(StreamError::UnknownCoordinator(address.to_owned()));
        }
        let authority = self.coordinator.authority().ok_or(StreamError::NoAuthority)?;
        let first = serde_json::to_vec(message).map_err(io::Error::from)?;
        dial_coordinator(&authority, address, &first).map_err(|error| {
            let (address, cause) = (address.to_owned(), error.to_string());
            StreamError::UnreachableCoordinator { address, cause }
        })
    }

    /// Has the coordinator `holder` send the slot's ticket to the node. Returns the connection to
    /// another coordinator, which must stay open until that coordinator has read the request.
    fn request(&self, slot: &Slot, holder: &str) -> Result<Option<TlsStream>, StreamError> {
        let (node, ticket) = (slot.node.name.clone(), slot.ticket.clone());
        if holder == self.address {
            (self.send_ticket)(&node, ticket);
            return Ok(None);
        }
        self.dial(holder, &CoordinatorMessage::Request { node, ticket }).map(Some)
    }

    /// Requests a stream and waits for it. A ticket is lost if the node is between connections, so
    /// the request is repeated at intervals, and as soon as the node has reconnected.
    fn await_answer(
        &self,
        slot: &Slot,
        answer: &Receiver<TlsStream>,
        cancel: &Cancel,
        deadline_ms: u64,
    ) -> Result<TlsStream, StreamError> {
        let (changes, canceled) = (self.coordinator.subscribe(), cancel.receiver());
        let (mut asked, mut repeat_ms, mut _request) = (None, 0, None);
        loop {
            let heartbeat = self.coordinator.read(|view| find_heartbeat(view, &slot.node))??;
            let now_ms = clock::boot_ms();
            if now_ms >= deadline_ms {
                return Err(StreamError::TimedOut);
            }
            if heartbeat != asked || now_ms >= repeat_ms {
                if let Some(heartbeat) = &heartbeat {
                    _request = self.request(slot, &heartbeat.coordinator)?;
                }
                (asked, repeat_ms) = (heartbeat, now_ms + limits::CLUSTER_STREAM_REPEAT_MS);
            }
            let wait_ms = repeat_ms.min(deadline_ms).saturating_sub(clock::boot_ms());
            select! {
                recv(answer) -> stream => return stream.map_err(|_| StreamError::Canceled),
                recv(canceled) -> _ => return Err(StreamError::Canceled),
                recv(changes) -> _ => {}
                default(Duration::from_millis(wait_ms)) => {}
            }
        }
    }
}

impl NodeStreams for Streams {
    fn open(
        &self,
        name: &NodeName,
        cancel: &Cancel,
        deadline_ms: u64,
    ) -> Result<NodeStream, StreamError> {
        if self.is_draining.load(Ordering::Acquire) {
            return Err(StreamError::Stopping);
        }
        let authority = self.coordinator.authority().ok_or(StreamError::NoAuthority)?;
        let member = self.coordinator.read(|view| view.nodes().get(name)?.member.clone())?;
        let node = Recipient { name: name.clone(), key: member.ok_or(StreamError::NotMember)?.key };
        let ticket = ticket::issue(&authority, self.platform.random(), &node, &self.address);
        let (sender, answer) = bounded(1);
        let slot = self.table.lock().reserve(node, ticket, Some(sender))?;
        let stream = self.await_answer(&slot, &answer, cancel, deadline_ms)?;
        Ok(NodeStream { socket: self.decrypt(&slot, stream)?, guard: Box::new(slot) })
    }
}

/// Returns `node` if it is an approved member with the same key.
fn find_member<'a>(view: &'a ClusterView, node: &Recipient) -> Result<&'a NodeView, StreamError> {
    let found = view.nodes().get(&node.name).filter(|found| {
        found.member.as_ref().is_some_and(|member| member.approved && member.key == node.key)
    });
    found.ok_or(StreamError::NotMember)
}

/// Returns the heartbeat of `node`, or `None` while the node still has time to reconnect.
fn find_heartbeat(view: &ClusterView, node: &Recipient) -> Result<Option<Heartbeat>, StreamError> {
    let found = find_member(view, node)?;
    found.is_connected().then(|| found.heartbeat.clone()).ok_or(StreamError::Down)
}
