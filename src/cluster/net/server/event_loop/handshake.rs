//! Takes a new connection from its handshake to a session, a join or a stream.

use std::io::{self, ErrorKind};

use mio::Token;

use super::{Connection, EventLoop, Next, State};
use crate::cluster::net::channel::Received;
use crate::cluster::net::server::node::NodeConnection;
use crate::cluster::net::server::transient::{Stage, Transient};
use crate::cluster::net::server::workers::Job;
use crate::cluster::net::{Peer, Protocol, tls};
use crate::cluster::pki::{self, Subject};
use crate::cluster::session::Session;
use crate::domain::cluster::membership::{Der, JoinResponse, NodePeer, Refusal, RefusalReason};
use crate::domain::time::BootInstant;
use crate::limits;

impl EventLoop {
    pub(super) fn take_transient_turn(
        &mut self,
        connection: &mut Connection,
        now: BootInstant,
    ) -> io::Result<Next> {
        if !self.transient.take_turn(connection.address.ip()) {
            return Ok(Next::Wait(Some(now)));
        }
        for _ in 0..limits::CLUSTER_READS_PER_TURN {
            let State::Transient(transient) = &mut connection.state else { break };
            if transient.deadline <= now {
                return Err(ErrorKind::TimedOut.into());
            } else if matches!(transient.stage, Stage::Handshake)
                && !connection.channel.is_handshaking()
            {
                self.authenticate(connection, now)?;
                continue;
            }
            let max_bytes = match transient.stage {
                Stage::Close => limits::CLUSTER_MESSAGE_BYTES,
                _ => limits::CLUSTER_HANDSHAKE_BYTES,
            };
            match (connection.channel.receive(max_bytes)?, &transient.stage) {
                (Received::Nothing, _) => {
                    connection.channel.flush()?;
                    return Ok(Next::Wait(Some(transient.deadline)));
                }
                (Received::Bytes(count), _) => {
                    let left = transient.bytes_left.checked_sub(count);
                    transient.bytes_left = left.ok_or_else(|| io::Error::other("too much data"))?;
                }
                (Received::Message(first), Stage::FirstFrame(peer)) => {
                    return Ok(Next::Stream(peer.clone(), first));
                }
                (Received::Message(request), Stage::JoinRequest(key)) => {
                    match self.submit_join(connection.token, &request, key.clone()) {
                        Ok(()) => *transient = Transient::new(Stage::JoinResponse, now),
                        Err(refusal) => return self.answer_join(connection, &Err(refusal)),
                    }
                }
                (Received::Message(_), _) => {}
            }
        }
        Ok(Next::Wait(Some(now)))
    }

    /// Decides what a client may do after its handshake. Only a join works without a certificate
    /// from one of the cluster's CAs.
    fn authenticate(&mut self, connection: &mut Connection, now: BootInstant) -> io::Result<()> {
        let channel = &connection.channel;
        let (Some(protocol), Some(certificate), Some(authority)) =
            (channel.protocol(), channel.peer_certificate(), &self.authority)
        else {
            return Err(io::Error::other("the client chose no protocol"));
        };
        let key = pki::certified_key(&certificate).map_err(io::Error::other)?;
        let stage = if protocol == Protocol::Join {
            Stage::JoinRequest(key)
        } else {
            let subject = pki::verify(&certificate, &tls::trusted_certificates(authority));
            let address = connection.address.to_string();
            let peer = match subject.map_err(io::Error::other)? {
                Subject::Node(name) => Peer::Node(NodePeer { name, key, address }),
                Subject::Coordinator => Peer::Coordinator,
            };
            match (protocol, peer) {
                (Protocol::Stream, peer) => Stage::FirstFrame(peer),
                (_, Peer::Node(peer)) => return self.start_session(connection, peer, now),
                (_, Peer::Coordinator) => return Err(io::Error::other("the client is not a node")),
            }
        };
        connection.state = State::Transient(Transient::new(stage, now));
        Ok(())
    }

    fn start_session(
        &mut self,
        connection: &mut Connection,
        peer: NodePeer,
        now: BootInstant,
    ) -> io::Result<()> {
        if self.node_connections >= self.max_node_connections {
            self.warn("too many nodes are connected; raise the agent's limit on open files");
            return Err(io::Error::other("too many nodes are connected"));
        }
        let session = Session::new(self.coordinator.clone(), peer.clone());
        self.set_state(connection, State::Node(NodeConnection::new(peer, session, now)));
        Ok(())
    }

    fn submit_join(&self, token: Token, request: &[u8], key: Der) -> Result<(), Refusal> {
        let refusal = |reason, message: &str| Refusal { reason, message: message.to_owned() };
        let request = serde_json::from_slice(request)
            .map_err(|_| refusal(RefusalReason::Protocol, "the join request is malformed"))?;
        if self.workers.submit(token, Job::Join(request, key)) {
            return Ok(());
        }
        Err(refusal(RefusalReason::Unavailable, "too many devices are joining; try again"))
    }

    pub(super) fn answer_join(
        &mut self,
        connection: &mut Connection,
        response: &JoinResponse,
    ) -> io::Result<Next> {
        connection.channel.send(&[serde_json::to_vec(response)?])?;
        Ok(self.begin_close(connection))
    }
}
