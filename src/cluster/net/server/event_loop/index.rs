//! Finds connections by their node or source, and enforces the limits on their number.

use mio::Token;

use super::{Connection, EventLoop, State};
use crate::cluster::net::server::node::NodeConnection;
use crate::domain::cluster::membership::NodePeer;
use crate::domain::ids::NodeName;
use crate::limits;

impl EventLoop {
    pub(super) fn set_state(&mut self, connection: &mut Connection, state: State) {
        self.unindex(connection);
        connection.state = state;
        self.index(connection);
    }

    /// Counts a connection toward the limit for its state, and closes another one to make room.
    pub(super) fn index(&mut self, connection: &Connection) {
        let evicted = match &connection.state {
            State::Transient(_) => self
                .transient
                .choose_eviction(|| u128::from_be_bytes(self.platform.random()) as usize),
            State::Node(node) => self.choose_eviction(&node.peer),
        };
        if let Some(token) = evicted {
            self.close(token);
        }
        match &connection.state {
            State::Transient(_) => self.transient.insert(connection.address.ip(), connection.token),
            State::Node(node) => {
                self.nodes.entry(node.peer.name.clone()).or_default().push(connection.token);
                self.node_connections += 1;
            }
        }
    }

    pub(super) fn unindex(&mut self, connection: &Connection) {
        let State::Node(node) = &connection.state else {
            return self.transient.remove(connection.address.ip(), connection.token);
        };
        let Some(tokens) = self.nodes.get_mut(&node.peer.name) else { return };
        tokens.retain(|token| *token != connection.token);
        self.node_connections -= 1;
        if tokens.is_empty() {
            self.nodes.remove(&node.peer.name);
        }
    }

    /// If `peer` has all the connections that it may have, returns the oldest without the lease.
    /// Only those with its key count, so a revoked key cannot displace the name's new owner.
    fn choose_eviction(&self, peer: &NodePeer) -> Option<Token> {
        let own = || self.connections_of(&peer.name).filter(|(_, node)| node.peer.key == peer.key);
        let oldest = own().min_by_key(|(_, node)| node.holds_lease()).map(|(token, _)| token);
        oldest.filter(|_| own().count() >= limits::CLUSTER_CONNECTIONS_PER_NODE)
    }

    /// Returns the connections of a node, oldest first.
    pub(super) fn connections_of(
        &self,
        name: &NodeName,
    ) -> impl Iterator<Item = (Token, &NodeConnection)> {
        let tokens = self.nodes.get(name).into_iter().flatten();
        tokens.filter_map(|token| match &self.connections.get(token)?.state {
            State::Node(node) => Some((*token, node)),
            State::Transient(_) => None,
        })
    }

    pub(super) fn node_mut(&mut self, token: Token) -> Option<&mut NodeConnection> {
        match &mut self.connections.get_mut(&token)?.state {
            State::Node(node) => Some(node),
            State::Transient(_) => None,
        }
    }
}
