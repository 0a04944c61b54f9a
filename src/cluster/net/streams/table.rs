//! Keeps track of a coordinator's streams, in order to limit them, match them with the nodes'
//! answers, and cut them off.

use std::collections::VecDeque;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Weak};

use crossbeam_channel::Sender;
use parking_lot::Mutex;

use super::ticket::Recipient;
use crate::cluster::StreamError;
use crate::cluster::net::TlsStream;
use crate::limits;

/// One stream, from its request to its end. It counts against the limits until it is dropped.
pub struct Slot {
    pub node: Recipient,
    pub ticket: String,
    /// Takes the node's connection to the waiting API request. `None` once it has been used, and
    /// for a stream that is forwarded to another coordinator.
    answer: Mutex<Option<Sender<TlsStream>>>,
    /// A duplicate of the plaintext socket, once the stream is open.
    socket: Mutex<Option<UnixStream>>,
}

impl Slot {
    /// Records the stream's socket for [`Self::cut_off`].
    pub fn set_socket(&self, socket: UnixStream) {
        *self.socket.lock() = Some(socket);
    }

    /// Ends an open stream in both directions, even if its reader or writer is blocked.
    pub fn cut_off(&self) {
        if let Some(socket) = &*self.socket.lock() {
            // The shutdown fails only if the stream has already ended.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// The streams that a coordinator has requested or forwards.
#[derive(Default)]
pub struct Table {
    slots: Vec<Weak<Slot>>,
    /// The latest tickets of other coordinators that nodes have presented here, oldest first.
    forwarded: VecDeque<String>,
}

impl Table {
    /// Returns the streams that have not ended.
    pub fn slots(&mut self) -> Vec<Arc<Slot>> {
        self.slots.retain(|slot| slot.strong_count() > 0);
        self.slots.iter().filter_map(Weak::upgrade).collect()
    }

    /// Adds a stream, unless that would exceed a limit.
    pub fn reserve(
        &mut self,
        node: Recipient,
        ticket: String,
        answer: Option<Sender<TlsStream>>,
    ) -> Result<Arc<Slot>, StreamError> {
        let slots = self.slots();
        let of_node = slots.iter().filter(|slot| slot.node.name == node.name).count();
        if slots.len() >= limits::CLUSTER_STREAMS || of_node >= limits::CLUSTER_STREAMS_PER_NODE {
            return Err(StreamError::TooMany);
        }
        let slot = Arc::new(Slot { node, ticket, answer: answer.into(), socket: Mutex::default() });
        self.slots.push(Arc::downgrade(&slot));
        Ok(slot)
    }

    /// Uses up a ticket of this coordinator. Returns the channel to the request that waits for
    /// `node` to present it, if there is one.
    pub fn redeem(&mut self, node: &Recipient, ticket: &str) -> Option<Sender<TlsStream>> {
        let slot = self.slots().into_iter().find(|it| it.node == *node && it.ticket == ticket)?;
        slot.answer.lock().take()
    }

    /// Uses up a ticket of another coordinator. Returns false if it was presented here before.
    pub fn redeem_forwarded(&mut self, ticket: &str) -> bool {
        if self.forwarded.iter().any(|used| used == ticket) {
            return false;
        }
        if self.forwarded.len() >= limits::CLUSTER_FORWARDED_TICKETS_KEPT {
            self.forwarded.pop_front();
        }
        self.forwarded.push_back(ticket.to_owned());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::ids::NodeName;

    #[test]
    fn streams_are_limited_per_node_and_in_total_until_they_end() {
        let mut table = Table::default();
        let mut fill = |number: usize| {
            let name = NodeName::parse(&format!("n{number}")).unwrap();
            let node = Recipient { name, key: String::new() };
            let reserve = || table.reserve(node.clone(), String::new(), None).ok();
            std::iter::from_fn(reserve).collect::<Vec<_>>()
        };
        let mut slots = fill(0);
        assert_eq!(slots.len(), limits::CLUSTER_STREAMS_PER_NODE);
        slots.extend((1..100).flat_map(&mut fill));
        assert_eq!(slots.len(), limits::CLUSTER_STREAMS);
        slots.pop();
        assert_eq!(fill(100).len(), 1);
    }
}
