//! The node role: keeps one connection to a coordinator, over which it renews the node's lease,
//! receives its assignments and sends its status reports.
//!
//! After any failure the [`NodeLink`] connects again from the beginning. Each connection gets a new
//! lease token, so a report from an earlier connection cannot take effect later.

use std::sync::Arc;

use crossbeam_channel::Receiver;

use self::assignments::AssignmentCopy;
use self::exchange::{Disconnect, Exchange};
pub use self::reports::Reports;
use super::Platform;
pub use super::protocol::NodeIdentity;
use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::cluster::membership::{Enrollment, EnrollmentVersion, RefusalReason};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::ids::Token;
use crate::domain::status::ClusterConnection;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

mod assignments;
mod exchange;
mod reports;

/// The part of a node that runs workloads and has a disk: the agent, or a simulated one.
pub trait LocalNode {
    /// Returns the node's current reports, or `None` while a starting node does not know the state
    /// of its containers. The [`NodeLink`] does not connect until then, because a heartbeat would
    /// make coordinators trust the reports from before a reboot.
    fn reports(&mut self) -> Option<Reports>;
    /// Receives the node's assignments after each change and each reconnect.
    fn assign(&mut self, snapshot: AssignmentSnapshot);
    /// Receives each renewal of the heartbeat lease under which the last assignments were read, as
    /// long as one of them has `stopAfterDisconnect`.
    fn renew_lease(&mut self, lease: HeartbeatLease);
    /// Receives each change in the state of the connection, or in the cause of that state.
    fn set_connection(&mut self, connection: ClusterConnection);
    /// Returns the bytes that were last passed to [`Self::save_assignments`], if they can be read.
    fn load_assignments(&mut self) -> Option<Vec<u8>>;
    /// Keeps a copy of the assignments for the next agent process. A failure costs only traffic.
    fn save_assignments(&mut self, copy: &[u8]);
    /// Returns the version of the node's stored enrollment.
    fn enrollment_version(&mut self) -> EnrollmentVersion;
    /// Durably replaces the node's enrollment. Returns false if that fails.
    fn save_enrollment(&mut self, enrollment: &Enrollment) -> bool;
    /// Opens a second connection for `logs` or `exec`, without blocking.
    fn open_stream(&mut self, ticket: String);
}

/// Opens a node's connections to the coordinators.
pub trait Dialer: Send {
    /// Blocks until a connection is open. The error is the cause, for the user.
    fn dial(&mut self) -> Result<Connection, String>;
}

/// An authenticated connection to a coordinator, which delivers messages in order.
pub struct Connection {
    /// The received messages. The channel disconnects when the connection closes.
    pub incoming: Receiver<Vec<u8>>,
    /// Sends a message without blocking for long, or returns false if the connection has closed.
    /// Dropping it closes the connection.
    pub send: Box<dyn FnMut(Vec<u8>) -> bool + Send>,
}

/// Connects a [`LocalNode`] to its cluster. Dropping the link leaves the lease to expire, so that a
/// quick restart of the agent does not mark the node down.
pub struct NodeLink {
    dialer: Box<dyn Dialer>,
    platform: Arc<dyn Platform>,
    identity: NodeIdentity,
    timing: ClusterTiming,
    /// `None` until the saved copy has been loaded.
    assignments: Option<AssignmentCopy>,
    exchange: Option<Exchange>,
    /// The connection state that was last passed to [`LocalNode::set_connection`].
    connection: Option<ClusterConnection>,
    /// The lease of the last connection that had one.
    last_lease: HeartbeatLease,
    /// The token of `last_lease`.
    last_token: Option<Token>,
    retry_at: BootInstant,
    retry_delay: Millis,
}

impl NodeLink {
    /// Creates a node's link to its cluster. It does not connect until its first tick.
    pub fn new(
        dialer: Box<dyn Dialer>,
        platform: Arc<dyn Platform>,
        identity: NodeIdentity,
        timing: ClusterTiming,
    ) -> Self {
        Self {
            dialer,
            platform,
            identity,
            timing,
            assignments: None,
            exchange: None,
            connection: None,
            last_lease: HeartbeatLease::default(),
            last_token: None,
            retry_at: BootInstant(0),
            retry_delay: Millis(0),
        }
    }

    /// Does all work that is due, and returns the time of the next tick. Call it earlier if the
    /// node's reports may have changed or [`Self::incoming`] is ready.
    pub fn tick(&mut self, local: &mut dyn LocalNode) -> BootInstant {
        let mut exchange = match self.exchange.take().map_or_else(|| self.connect(local), Ok) {
            Ok(exchange) => exchange,
            Err(retry_at) => return retry_at,
        };
        match exchange.tick(local, self.assignments.get_or_insert_default()) {
            Ok(deadline) => {
                if let Some(connection) = exchange.state() {
                    self.set_connection(local, connection);
                }
                self.exchange = Some(exchange);
                deadline
            }
            Err(disconnect) => self.on_disconnect(local, &exchange, disconnect),
        }
    }

    /// Returns the channel of the messages from the coordinator, if a connection is open. Wait
    /// until the channel is ready, but do not receive from it.
    pub fn incoming(&self) -> Option<&Receiver<Vec<u8>>> {
        self.exchange.as_ref().map(Exchange::incoming)
    }

    /// Opens a connection if that is due. The error is the time of the next attempt.
    fn connect(&mut self, local: &mut dyn LocalNode) -> Result<Exchange, BootInstant> {
        let now = self.platform.now().instant;
        if now < self.retry_at {
            return Err(self.retry_at);
        }
        let reports = local.reports().ok_or(now + self.timing.max_retry)?;
        let connection = match self.dialer.dial() {
            Ok(connection) => connection,
            Err(cause) => {
                self.set_connection(local, ClusterConnection::Unreachable(cause));
                return Err(self.schedule_retry());
            }
        };
        let mut exchange = Exchange::new(connection, self.platform.clone(), self.timing, now);
        let assignments =
            self.assignments.get_or_insert_with(|| AssignmentCopy::load(local.load_assignments()));
        let reports = local.reports().unwrap_or(reports);
        let (identity, last_lease) = (self.identity.clone(), self.last_token.clone());
        exchange.greet(identity, last_lease, local.enrollment_version(), assignments, reports);
        Ok(exchange)
    }

    fn on_disconnect(
        &mut self,
        local: &mut dyn LocalNode,
        exchange: &Exchange,
        disconnect: Disconnect,
    ) -> BootInstant {
        log::debug!("cluster: the connection to the coordinator has ended: {disconnect:?}");
        let now = self.platform.now().instant;
        self.last_lease = exchange.lease().unwrap_or(self.last_lease);
        self.last_token = exchange.lease_token().or(self.last_token.take());
        // Keep backing off if connections end as soon as they begin.
        let is_settled =
            exchange.state().is_some() && now.since(exchange.opened_at()) >= self.timing.max_retry;
        if is_settled {
            self.retry_delay = Millis(0);
        }
        let connection = match disconnect {
            // A coordinator closes connections when it stops, and the next one usually opens at
            // once. Only a failure of that is reported.
            Disconnect::Closed if is_settled => return self.schedule_retry(),
            Disconnect::Closed => {
                ClusterConnection::Unreachable("the coordinator closed the connection".to_owned())
            }
            Disconnect::Failed(cause) => ClusterConnection::Unreachable(cause),
            Disconnect::Refused(refusal) => match refusal.reason {
                RefusalReason::Unavailable => ClusterConnection::Unavailable(refusal.message),
                RefusalReason::Duplicate => ClusterConnection::NameInUse,
                _ => ClusterConnection::Refused(refusal),
            },
        };
        let is_refused =
            matches!(connection, ClusterConnection::NameInUse | ClusterConnection::Refused(_));
        self.set_connection(local, connection);
        if is_refused {
            let delay = self.timing.refused_retry;
            self.retry_at = now + delay + self.platform.jitter(Millis(delay.0 / 50));
            return self.retry_at;
        }
        self.schedule_retry()
    }

    fn schedule_retry(&mut self) -> BootInstant {
        let now = self.platform.now().instant;
        let doubled = Millis(self.retry_delay.0.saturating_mul(2));
        self.retry_delay =
            doubled.max(Millis(limits::CLUSTER_RECONNECT_MS)).min(self.timing.max_reconnect);
        // Retry often for as long as that can keep the lease from expiring.
        let HeartbeatLease { renewed_at, expires_at } = self.last_lease;
        if now < expires_at {
            let ttl = expires_at.since(renewed_at);
            self.retry_delay = self.retry_delay.min(Millis(ttl.0.div_ceil(10)));
        }
        self.retry_at = now + self.platform.jitter(self.retry_delay);
        self.retry_at
    }

    fn set_connection(&mut self, local: &mut dyn LocalNode, connection: ClusterConnection) {
        if self.connection.as_ref() != Some(&connection) {
            self.connection = Some(connection.clone());
            local.set_connection(connection);
        }
    }
}
