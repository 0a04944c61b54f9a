//! The node role: renews the node's heartbeat in the cluster store, passes its assignments to the
//! reconciler, and writes its status reports to the store.
//!
//! After any failure the [`NodeLink`] forgets what it knew about the cluster store and connects
//! again from the beginning, because the store may have been wiped or restored. Connecting also
//! replaces the heartbeat's token, so a write that timed out cannot take effect later.
//!
//! The exception is a write that the store rejects, usually because it is full. Connecting would
//! need a write too, so the link keeps its heartbeat and its watch, and retries only the reports.

use std::mem::discriminant;
use std::sync::Arc;

use crossbeam_channel::Receiver;

use self::assignments::Mirror;
pub use self::reports::Reports;
use self::reports::StoredReports;
use super::Platform;
use super::lease::HeldLease;
use super::store::{ClusterStore, ClusterStoreError};
use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::{Entry, Transaction, batches, encode};
use crate::domain::ids::NodeName;
use crate::domain::report::Heartbeat;
use crate::domain::status::ClusterConnection;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

mod assignments;
mod reports;

#[cfg(test)]
mod tests;

/// The part of a node that runs workloads: the agent's reconciler, or a simulated one.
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
    /// Receives each change in the state of the connection to the cluster store.
    fn set_connection(&mut self, connection: ClusterConnection);
}

/// The name of a node, and the values by which a restarted agent recognizes its own heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeIdentity {
    /// The node's name in the cluster.
    pub name: NodeName,
    /// The kernel's ID of the current boot.
    pub boot_id: String,
    /// The inode number of the agent's data directory.
    pub data_dir_inode: u64,
}

/// Connects a [`LocalNode`] to the cluster store. Dropping the link leaves the heartbeat to expire,
/// so that a quick restart of the agent does not mark the node down.
pub struct NodeLink {
    store: Arc<dyn ClusterStore>,
    platform: Arc<dyn Platform>,
    identity: NodeIdentity,
    timing: ClusterTiming,
    session: Option<Session>,
    /// The connection state that was last passed to [`LocalNode::set_connection`].
    connection: Option<ClusterConnection>,
    /// When the node last synchronized with the cluster store successfully.
    last_success_at: Option<BootInstant>,
    retry_at: BootInstant,
    retry_delay: Millis,
}

/// The state of an uninterrupted connection to the cluster store.
struct Session {
    heartbeat: HeldLease,
    reports: StoredReports,
    assignments: Mirror,
    started_at: BootInstant,
    resync_at: BootInstant,
    /// True if the cluster store rejected the last attempt to write or verify the node's reports.
    is_rejected: bool,
    /// The lease as the local node last received it, if the node needs its renewals. `None` until
    /// this session has read the assignments, because older ones may lack a tombstone that the
    /// leader wrote while the node had no heartbeat.
    announced_lease: Option<HeartbeatLease>,
}

impl Session {
    fn lease(&self) -> HeartbeatLease {
        let validity = self.heartbeat.validity();
        HeartbeatLease { renewed_at: validity.start, expires_at: validity.end }
    }

    /// Tells the local node if the heartbeat lease was renewed, unless the node has no use for it.
    fn announce_renewal(&mut self, local: &mut dyn LocalNode) {
        let lease = self.lease();
        if self.announced_lease.is_some_and(|announced| announced != lease) {
            self.announced_lease = Some(lease);
            local.renew_lease(lease);
        }
    }
}

/// Why a node's connection to the cluster store ended or could not be established.
#[derive(Debug)]
enum LinkError {
    Store(ClusterStoreError),
    /// Another agent, or this device before a reboot, holds the heartbeat.
    NameInUse,
    /// The heartbeat or the watch was lost, or the store does not hold what the link expected.
    OutOfSync,
}

impl From<ClusterStoreError> for LinkError {
    fn from(error: ClusterStoreError) -> Self {
        Self::Store(error)
    }
}

impl NodeLink {
    /// Creates a node's link to the cluster store. It does not connect until its first tick.
    pub fn new(
        store: Arc<dyn ClusterStore>,
        platform: Arc<dyn Platform>,
        identity: NodeIdentity,
        timing: ClusterTiming,
    ) -> Self {
        Self {
            store,
            platform,
            identity,
            timing,
            session: None,
            connection: None,
            last_success_at: None,
            retry_at: BootInstant(0),
            retry_delay: Millis(0),
        }
    }

    /// Does all work that is due, and returns the time of the next tick. Call it earlier if the
    /// node's reports may have changed or [`Self::changes`] is ready.
    pub fn tick(&mut self, local: &mut dyn LocalNode) -> BootInstant {
        let now = self.platform.now().instant;
        let session = match self.session.take() {
            Some(session) => Ok(session),
            None if now < self.retry_at => return self.retry_at,
            None => match local.reports() {
                Some(reports) => self.connect(reports),
                None => return now + self.timing.max_retry,
            },
        };
        let mut session = match session {
            Ok(session) => session,
            // Only a failure to connect is reported. A session ends whenever an etcd member
            // restarts, and the next one usually begins at once.
            Err(error) => {
                if let Some(connection) = error.into_connection() {
                    self.set_connection(local, connection);
                }
                return self.schedule_retry();
            }
        };
        if !session.is_rejected {
            self.set_connection(local, ClusterConnection::Connected);
        }
        if let Err(error) = self.sync(&mut session, local) {
            log::debug!("reconnecting to the cluster store: {error:?}");
            // Keep backing off if sessions end as soon as they begin.
            if now.since(session.started_at) >= self.timing.max_retry {
                self.retry_delay = Millis(0);
            }
            return self.schedule_retry();
        }
        let report_at = if session.is_rejected {
            self.retry_at
        } else {
            self.last_success_at = Some(now);
            session.resync_at
        };
        let deadline = session.heartbeat.renew_at().min(report_at);
        self.session = Some(session);
        deadline
    }

    /// Returns the channel of the watch on the node's assignments, if connected. Wait until the
    /// channel is ready, but do not receive from it.
    pub fn changes(&self) -> Option<&Receiver<Vec<Entry>>> {
        self.session.as_ref().map(|session| session.assignments.changes())
    }

    fn connect(&self, current: Reports) -> Result<Session, LinkError> {
        let mut heartbeat = self.acquire_heartbeat()?;
        let mut reports = StoredReports::list(&*self.store, &self.identity.name)?;
        // Write the node's reports before reading its assignments. The leader may assume that a
        // node without a report has never seen its assignments.
        self.write(&mut heartbeat, reports.replace(current))?;
        let assignments = Mirror::open(&*self.store, &self.identity.name)?;
        let started_at = self.platform.now().instant;
        let resync_at = started_at + self.timing.resync;
        Ok(Session {
            heartbeat,
            reports,
            assignments,
            started_at,
            resync_at,
            is_rejected: false,
            announced_lease: None,
        })
    }

    fn acquire_heartbeat(&self) -> Result<HeldLease, LinkError> {
        let NodeIdentity { name, boot_id, data_dir_inode } = self.identity.clone();
        let key = Key::Heartbeat(name).to_string();
        let current = Entry { value: self.store.get(&key)?, key };
        let is_foreign =
            |other: Heartbeat| other.boot_id != boot_id || other.data_dir_inode != data_dir_inode;
        // An undecodable heartbeat is replaced, because no agent wrote it and it may never expire.
        if current.value.as_ref().is_some_and(|v| serde_json::from_slice(v).is_ok_and(is_foreign)) {
            return Err(LinkError::NameInUse);
        }
        let value = encode(&Heartbeat { boot_id, data_dir_inode, token: self.platform.token() });
        let ttl = self.timing.heartbeat_ttl;
        HeldLease::acquire(&*self.store, &*self.platform, &current, value, ttl)?
            .ok_or(LinkError::OutOfSync)
    }

    fn sync(&mut self, session: &mut Session, local: &mut dyn LocalNode) -> Result<(), LinkError> {
        self.renew(&mut session.heartbeat)?;
        if let Some(snapshot) = session.assignments.next_snapshot()? {
            let mut assignments = snapshot.assignments.values();
            let needs_lease = assignments.any(|it| it.stored.stop_after_disconnect.is_some());
            session.announced_lease = needs_lease.then(|| session.lease());
            local.assign(AssignmentSnapshot { lease: session.lease(), ..snapshot });
        }
        session.announce_renewal(local);
        if session.is_rejected && self.platform.now().instant < self.retry_at {
            return Ok(());
        }
        let reported = self.report(session, local);
        session.announce_renewal(local);
        match reported {
            Ok(()) if session.is_rejected => {
                (session.is_rejected, self.retry_delay) = (false, Millis(0));
                self.set_connection(local, ClusterConnection::Connected);
            }
            Err(LinkError::Store(ClusterStoreError::Rejected(cause))) => {
                session.is_rejected = true;
                self.set_connection(local, ClusterConnection::Rejected(cause));
                self.schedule_retry();
            }
            result => return result,
        }
        Ok(())
    }

    /// Writes the node's changed reports, and periodically verifies what the cluster store holds.
    fn report(&self, session: &mut Session, local: &mut dyn LocalNode) -> Result<(), LinkError> {
        if session.is_rejected {
            // etcd can apply the write that exceeds its quota, and still return an error.
            session.reports = StoredReports::list(&*self.store, &self.identity.name)?;
        }
        if let Some(current) = local.reports() {
            self.write(&mut session.heartbeat, session.reports.replace(current))?;
        }
        let now = self.platform.now().instant;
        if now >= session.resync_at {
            // One read-only transaction detects a watch that died silently, and a heartbeat or
            // report that was deleted or overwritten while the lease lives on.
            let head = session.assignments.taken_head().ok_or(LinkError::OutOfSync)?.clone();
            let mut expected = vec![session.heartbeat.fence(), head];
            expected.extend(session.reports.next_sample());
            self.commit(expected, Vec::new())?;
            session.resync_at = now + self.timing.resync;
        }
        Ok(())
    }

    fn write(&self, heartbeat: &mut HeldLease, writes: Vec<Entry>) -> Result<(), LinkError> {
        for batch in batches(writes) {
            self.renew(heartbeat)?;
            self.commit(vec![heartbeat.fence()], batch)?;
        }
        Ok(())
    }

    fn renew(&self, heartbeat: &mut HeldLease) -> Result<(), LinkError> {
        heartbeat.renew(&*self.store, &*self.platform)?.then_some(()).ok_or(LinkError::OutOfSync)
    }

    fn commit(&self, expected: Vec<Entry>, writes: Vec<Entry>) -> Result<(), LinkError> {
        let succeeded = self.store.commit(&Transaction { expected, writes })?;
        succeeded.then_some(()).ok_or(LinkError::OutOfSync)
    }

    fn schedule_retry(&mut self) -> BootInstant {
        let now = self.platform.now().instant;
        let ClusterTiming { heartbeat_ttl, max_retry, .. } = self.timing;
        let doubled = Millis(self.retry_delay.0.saturating_mul(2));
        self.retry_delay = doubled.max(Millis(limits::CLUSTER_RECONNECT_MS)).min(max_retry);
        // Retry often for as long as that can keep the heartbeat from expiring.
        if self.last_success_at.is_some_and(|at| now < at + heartbeat_ttl) {
            self.retry_delay = self.retry_delay.min(Millis(heartbeat_ttl.0.div_ceil(10)));
        }
        self.retry_at = now + self.platform.jitter(self.retry_delay);
        self.retry_at
    }

    /// Tells the local node when the state of the cluster store connection changes. A new error
    /// message for the same state is not passed on, because it can change with every retry.
    fn set_connection(&mut self, local: &mut dyn LocalNode, connection: ClusterConnection) {
        if self.connection.as_ref().map(discriminant) != Some(discriminant(&connection)) {
            self.connection = Some(connection.clone());
            local.set_connection(connection);
        }
    }
}

impl LinkError {
    fn into_connection(self) -> Option<ClusterConnection> {
        Some(match self {
            Self::Store(ClusterStoreError::Denied(cause)) => ClusterConnection::AccessDenied(cause),
            Self::Store(ClusterStoreError::Unreachable(cause)) => {
                ClusterConnection::Unreachable(cause)
            }
            Self::Store(ClusterStoreError::Rejected(cause)) => ClusterConnection::Rejected(cause),
            Self::NameInUse => ClusterConnection::NameInUse,
            Self::OutOfSync => return None,
        })
    }
}
