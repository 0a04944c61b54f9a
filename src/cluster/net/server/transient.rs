//! Bounds the connections that have no session: handshakes, joins, streams before their first
//! frame, and connections that are closing. With a limit of their own, they never displace a node.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};

use mio::Token;

use super::Peer;
use crate::domain::cluster::membership::Der;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The state of a connection that has no session.
pub(super) struct Transient {
    pub stage: Stage,
    /// When the connection is closed, whatever its progress.
    pub deadline: BootInstant,
    /// How much more the peer may send.
    pub bytes_left: usize,
}

/// The event that a [`Transient`] connection waits for.
pub(super) enum Stage {
    Handshake,
    /// The join request of the device with this public key.
    JoinRequest(Der),
    /// The worker's answer to the join request.
    JoinResponse,
    FirstFrame(Peer),
    /// The peer's end of the data. Closing earlier could reset the connection before the peer has
    /// received the last message.
    Close,
}

impl Transient {
    pub fn new(stage: Stage, now: BootInstant) -> Self {
        let (timeout_ms, bytes_left) = match stage {
            Stage::Close => (limits::CLUSTER_CLOSE_TIMEOUT_MS, limits::CLUSTER_MESSAGE_BYTES),
            _ => (limits::CLUSTER_HANDSHAKE_TIMEOUT_MS, limits::CLUSTER_HANDSHAKE_BYTES),
        };
        Self { stage, deadline: now + Millis(timeout_ms), bytes_left }
    }
}

/// The transient connections, by their source network. One source may use the whole limit, because
/// a fleet may be behind one NAT or load balancer, but only until another source needs room.
pub(super) struct TransientSet {
    by_source: HashMap<IpAddr, Vec<Token>>,
    len: usize,
    limit: usize,
    /// How many turns each source has had in the event loop's current round.
    turns: HashMap<IpAddr, usize>,
}

impl TransientSet {
    pub fn new(limit: usize) -> Self {
        Self { by_source: HashMap::new(), len: 0, limit, turns: HashMap::new() }
    }

    pub fn begin_round(&mut self) {
        self.turns.clear();
    }

    /// Returns true if a connection from `ip` may have a turn in this round. A handshake costs far
    /// more than accepting and evicting a connection. Without this limit, one source could slow the
    /// loop down until the kernel's queue of new connections overflows for everyone.
    pub fn take_turn(&mut self, ip: IpAddr) -> bool {
        let turns = self.turns.entry(source(ip)).or_default();
        *turns += 1;
        *turns <= limits::CLUSTER_TURNS_PER_SOURCE
    }

    /// If the set is full, returns a connection of the source that has the most. The choice is
    /// random, because closing the oldest would let no handshake on a slow link finish in a flood.
    pub fn choose_eviction(&self, random: impl FnOnce() -> usize) -> Option<Token> {
        if self.len < self.limit {
            return None;
        }
        let largest = self.by_source.values().max_by_key(|tokens| tokens.len())?;
        Some(largest[random() % largest.len()])
    }

    pub fn insert(&mut self, ip: IpAddr, token: Token) {
        self.by_source.entry(source(ip)).or_default().push(token);
        self.len += 1;
    }

    pub fn remove(&mut self, ip: IpAddr, token: Token) {
        let Some(tokens) = self.by_source.get_mut(&source(ip)) else { return };
        let Some(index) = tokens.iter().position(|other| *other == token) else { return };
        tokens.swap_remove(index);
        self.len -= 1;
        if tokens.is_empty() {
            self.by_source.remove(&source(ip));
        }
    }
}

/// Returns an IPv4 address unchanged, and an IPv6 address's /64 network, which one host may own.
fn source(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64)).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_that_has_used_its_turns_waits_while_others_go_on() {
        let mut set = TransientSet::new(4);
        let (flood, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let turns = (0..100).filter(|_| set.take_turn(flood)).count();
        assert_eq!(turns, limits::CLUSTER_TURNS_PER_SOURCE);
        assert!(set.take_turn(other));
        set.begin_round();
        assert!(set.take_turn(flood));
    }

    #[test]
    fn flood_from_one_network_evicts_only_its_own_connections() {
        let mut set = TransientSet::new(4);
        let addresses = ["10.0.0.1", "fd00::1", "fd00::2", "fd00:1::1"];
        for (index, ip) in addresses.into_iter().enumerate() {
            assert_eq!(set.choose_eviction(|| 0), None);
            set.insert(ip.parse().unwrap(), Token(index));
        }
        let evicted = [0, 1, 2].map(|random| set.choose_eviction(|| random).unwrap().0);
        assert_eq!(evicted, [1, 2, 1]);
        set.remove("fd00::1".parse().unwrap(), Token(1));
        assert_eq!(set.choose_eviction(|| 0), None);
    }
}
