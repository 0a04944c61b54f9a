//! The node's end of one connection to a coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use crossbeam_channel::{Receiver, TryRecvError};

use super::assignments::AssignmentCopy;
use super::{Connection, LocalNode, Reports};
use crate::cluster::Platform;
use crate::cluster::protocol::{
    Hello, LeaseTerms, Message, NodeIdentity, Outbox, Piece, PieceHash, Update, WaitReason,
    summarize,
};
use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::cluster::membership::{Enrollment, EnrollmentVersion, Refusal};
use crate::domain::cluster::timing::{ClusterTiming, limit_interval};
use crate::domain::ids::Token;
use crate::domain::status::ClusterConnection;
use crate::domain::time::{BootInstant, Millis, Now};
use crate::limits;

/// Why a connection has ended.
#[derive(Debug)]
pub(super) enum Disconnect {
    /// The coordinator or the network closed the connection.
    Closed,
    /// The node gave up on the connection, for the given reason.
    Failed(String),
    Refused(Refusal),
}

/// The coordinator's latest answer to the node's hello.
#[derive(Clone, Copy)]
enum Phase {
    Unanswered,
    /// The node has no lease, for this reason, and sends heartbeats at this interval.
    Waiting(WaitReason, Millis),
    Leased(LeaseTerms),
}

/// How far the node has come in learning which reports the store holds.
enum StoredReports {
    /// The hello has summarized the reports with these hashes.
    Offered(BTreeSet<PieceHash>),
    /// The coordinator is sending its inventory.
    Listing,
    /// The outbox knows the stored reports. They are these, if any have been compared yet.
    Known(Option<Box<Reports>>),
}

/// The state of an open connection.
pub(super) struct Exchange {
    connection: Connection,
    platform: Arc<dyn Platform>,
    timing: ClusterTiming,
    phase: Phase,
    /// The token of the lease that the coordinator has granted on this connection.
    lease_token: Option<Token>,
    is_broken: bool,
    opened_at: BootInstant,
    /// The duration of the last heartbeat's round trip, or else of those of the handshake.
    round_trip: Millis,
    heard_at: BootInstant,
    /// When the node sent the last hello or heartbeat that the coordinator has answered. The store
    /// renewed the lease after that.
    renewed_at: BootInstant,
    /// When the node sent the heartbeat that is not answered yet.
    heartbeat_sent_at: Option<BootInstant>,
    /// The clocks when the node last told the coordinator the time.
    told_time: Now,
    /// The lease as the local node last received it, if the node needs its renewals. `None` until
    /// this connection has delivered the assignments, because older ones may lack a tombstone that
    /// the leader wrote while the node had no lease.
    announced_lease: Option<HeartbeatLease>,
    /// True once the coordinator has stored a report, or has shown that it needs none.
    is_established: bool,
    /// Why the store rejects the node's reports, if it does.
    rejection: Option<String>,
    unsaved_enrollment: Option<Enrollment>,
    reports: StoredReports,
    outbox: Outbox,
    /// The number of received inventories and updates that are not acknowledged yet.
    unacknowledged: usize,
}

impl Exchange {
    /// Takes over a connection that the node began to open at `dialed_at`.
    pub fn new(
        connection: Connection,
        platform: Arc<dyn Platform>,
        timing: ClusterTiming,
        dialed_at: BootInstant,
    ) -> Self {
        let now = platform.now();
        Self {
            connection,
            platform,
            timing,
            phase: Phase::Unanswered,
            lease_token: None,
            is_broken: false,
            opened_at: now.instant,
            round_trip: Millis(now.instant.since(dialed_at).0 / 2),
            heard_at: now.instant,
            renewed_at: now.instant,
            heartbeat_sent_at: None,
            told_time: now,
            announced_lease: None,
            is_established: false,
            rejection: None,
            unsaved_enrollment: None,
            reports: StoredReports::Listing,
            outbox: Outbox::default(),
            unacknowledged: 0,
        }
    }

    /// Sends the hello.
    pub fn greet(
        &mut self,
        identity: NodeIdentity,
        last_lease: Option<Token>,
        enrollment: EnrollmentVersion,
        assignments: &AssignmentCopy,
        reports: Reports,
    ) {
        let hashes: BTreeSet<PieceHash> = reports.into_pieces().iter().map(Piece::hash).collect();
        let (assignments, reports) = (summarize(&assignments.hashes()), summarize(&hashes));
        self.reports = StoredReports::Offered(hashes);
        self.told_time = self.platform.now();
        let wall_ms = self.told_time.wall_ms;
        let hello = Hello { identity, wall_ms, enrollment, assignments, reports, last_lease };
        self.send(&Message::Hello(hello));
    }

    pub fn incoming(&self) -> &Receiver<Vec<u8>> {
        &self.connection.incoming
    }

    pub fn opened_at(&self) -> BootInstant {
        self.opened_at
    }

    pub fn lease_token(&self) -> Option<Token> {
        self.lease_token.clone()
    }

    /// Returns the lease as of its last acknowledged renewal, if this connection has one.
    pub fn lease(&self) -> Option<HeartbeatLease> {
        let Phase::Leased(terms) = self.phase else { return None };
        Some(HeartbeatLease {
            renewed_at: self.renewed_at,
            expires_at: self.renewed_at + terms.ttl,
        })
    }

    /// Returns the state to show to the user, or `None` if it is not decided yet.
    pub fn state(&self) -> Option<ClusterConnection> {
        match (self.phase, &self.rejection) {
            (Phase::Waiting(WaitReason::Approval, _), _) => {
                Some(ClusterConnection::PendingApproval)
            }
            (Phase::Waiting(WaitReason::NameInUse, _), _) => Some(ClusterConnection::NameInUse),
            (Phase::Leased(_), Some(cause)) => Some(ClusterConnection::Rejected(cause.clone())),
            (Phase::Leased(_), None) if self.is_established => Some(ClusterConnection::Connected),
            _ => None,
        }
    }

    /// Handles the received messages and sends those that are due. Returns when to call again.
    pub fn tick(
        &mut self,
        local: &mut dyn LocalNode,
        assignments: &mut AssignmentCopy,
    ) -> Result<BootInstant, Disconnect> {
        self.receive_all(local, assignments)?;
        let now = self.platform.now();
        if self.stalls_at().is_some_and(|at| at <= now.instant) {
            let timeout = self.stall_timeout();
            return Err(Disconnect::Failed(format!("the coordinator was silent for {timeout}")));
        }
        if self.heartbeat_at(assignments).is_some_and(|at| at <= now.instant) {
            self.heartbeat_sent_at = Some(now.instant);
            self.send(&Message::Heartbeat);
            self.save_enrollment(local);
        }
        if now.clock_jump_since(self.told_time).unsigned_abs() >= limits::CLUSTER_CLOCK_STEP_MS {
            self.told_time = now;
            self.send(&Message::Clock { wall_ms: now.wall_ms });
        }
        if self.unacknowledged > 0 {
            let count = std::mem::take(&mut self.unacknowledged);
            self.send(&Message::Ack { count });
        }
        self.send_reports(local);
        if self.is_broken {
            // The coordinator may have given a reason.
            self.receive_all(local, assignments)?;
            return Err(Disconnect::Closed);
        }
        Ok(self.stalls_at().or(self.heartbeat_at(assignments)).unwrap_or(now.instant))
    }

    /// Returns when the next heartbeat is due, unless the node waits for an answer.
    fn heartbeat_at(&self, assignments: &AssignmentCopy) -> Option<BootInstant> {
        let interval = match self.phase {
            Phase::Unanswered => return None,
            Phase::Waiting(_, interval) => interval,
            Phase::Leased(terms) => limit_interval(terms.interval, assignments.shortest_stop()),
        };
        self.heartbeat_sent_at.is_none().then_some(self.renewed_at + interval)
    }

    /// Returns when the node gives up, if it waits for an answer. Any message counts as progress.
    fn stalls_at(&self) -> Option<BootInstant> {
        let asked_at = match self.phase {
            Phase::Unanswered => self.opened_at,
            _ => self.heartbeat_sent_at?,
        };
        Some(asked_at.max(self.heard_at) + self.stall_timeout())
    }

    /// Returns how long the node waits for an answer. Two thirds of an interval leave time to
    /// replace a dead connection before the next heartbeat is due. A slow link gets longer.
    fn stall_timeout(&self) -> Millis {
        let interval = match self.phase {
            Phase::Unanswered => return Millis(limits::CLUSTER_STALL_MAX_MS),
            Phase::Waiting(_, interval) | Phase::Leased(LeaseTerms { interval, .. }) => interval,
        };
        let timeout = (interval.0 / 3 * 2).max(self.timing.min_heartbeat_ttl.0 / 5);
        let timeout = timeout.max(4 * self.round_trip.0);
        Millis(timeout.clamp(limits::CLUSTER_STORE_TIMEOUT_MS, limits::CLUSTER_STALL_MAX_MS))
    }

    fn receive_all(
        &mut self,
        local: &mut dyn LocalNode,
        assignments: &mut AssignmentCopy,
    ) -> Result<(), Disconnect> {
        // Messages that keep arriving must not hold up a heartbeat.
        for _ in 0..=self.connection.incoming.len() {
            let bytes = match self.connection.incoming.try_recv() {
                Ok(bytes) => bytes,
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => return Err(Disconnect::Closed),
            };
            self.receive(Message::decode(&bytes).map_err(invalid)?, local, assignments)?;
            self.heard_at = self.platform.now().instant;
            if let Some(lease) = self.lease()
                && self.announced_lease.is_some_and(|announced| announced != lease)
            {
                self.announced_lease = Some(lease);
                local.renew_lease(lease);
            }
        }
        Ok(())
    }

    fn receive(
        &mut self,
        message: Message,
        local: &mut dyn LocalNode,
        assignments: &mut AssignmentCopy,
    ) -> Result<(), Disconnect> {
        let has_lease = self.lease().is_some();
        match message {
            Message::Refused(refusal) => return Err(Disconnect::Refused(refusal)),
            Message::Waiting { reason, interval } if !has_lease => {
                self.phase = Phase::Waiting(reason, interval);
            }
            Message::Welcome { terms, has_reports, lease } if !has_lease => {
                self.lease_token = lease;
                (self.phase, self.is_established) = (Phase::Leased(terms), has_reports);
                let offered = std::mem::replace(&mut self.reports, StoredReports::Listing);
                if let (StoredReports::Offered(hashes), true) = (offered, has_reports) {
                    self.outbox.add_received(hashes);
                    self.reports = StoredReports::Known(None);
                }
            }
            Message::Terms(terms) if has_lease => self.phase = Phase::Leased(terms),
            Message::HeartbeatAck => {
                if let Some(sent_at) = self.heartbeat_sent_at.take() {
                    self.renewed_at = sent_at;
                    self.round_trip = self.platform.now().instant.since(sent_at);
                }
                self.is_established |= has_lease;
            }
            Message::Probe => self.send(&Message::ProbeAck),
            Message::Enroll(enrollment) => {
                self.unsaved_enrollment = Some(enrollment);
                self.save_enrollment(local);
            }
            Message::OpenStream { ticket } => local.open_stream(ticket),
            Message::ReportsRejected { cause } => self.rejection = cause,
            Message::ListAssignments => self.outbox.queue_inventory(&assignments.hashes()),
            Message::Inventory { hashes, is_last } => {
                self.unacknowledged += 1;
                self.outbox.add_received(hashes);
                if is_last {
                    self.reports = StoredReports::Known(None);
                }
            }
            Message::Update(update) => return self.receive_update(update, local, assignments),
            Message::Ack { count } => {
                self.outbox.acknowledge(count);
                self.is_established = true;
            }
            Message::Unknown => {}
            _ => return Err(invalid("a message is unexpected")),
        }
        Ok(())
    }

    fn receive_update(
        &mut self,
        update: Update,
        local: &mut dyn LocalNode,
        assignments: &mut AssignmentCopy,
    ) -> Result<(), Disconnect> {
        let lease = self.lease().ok_or_else(|| invalid("assignments came without a lease"))?;
        self.unacknowledged += 1;
        self.is_established = true;
        let is_last = update.is_last;
        assignments.apply(update);
        if !is_last {
            return Ok(());
        }
        let snapshot = assignments.snapshot();
        let snapshot = snapshot.ok_or_else(|| invalid("the assignments have a wrong digest"))?;
        self.announced_lease = assignments.shortest_stop().map(|_| lease);
        local.assign(AssignmentSnapshot { lease, ..snapshot });
        if let Some(copy) = assignments.take_unsaved() {
            local.save_assignments(&copy);
        }
        Ok(())
    }

    /// Stores the enrollment that the coordinator has sent. After a failure, the node tries again
    /// with each heartbeat.
    fn save_enrollment(&mut self, local: &mut dyn LocalNode) {
        let Some(enrollment) = self.unsaved_enrollment.take() else { return };
        if enrollment.version.authority < local.enrollment_version().authority {
            return;
        }
        match local.save_enrollment(&enrollment) {
            true => self.send(&Message::Enrolled(enrollment.version)),
            false => self.unsaved_enrollment = Some(enrollment),
        }
    }

    /// Sends the changed reports. Changes during a transfer are merged into the next one.
    fn send_reports(&mut self, local: &mut dyn LocalNode) {
        self.flush();
        if let StoredReports::Known(known) = &mut self.reports
            && self.outbox.is_drained()
            && let Some(current) = local.reports()
            && known.as_deref() != Some(&current)
        {
            // No acknowledgment will come if the store already holds the reports.
            self.is_established |=
                !self.outbox.queue_changes(current.clone().into_pieces()) && known.is_none();
            *known = Some(Box::new(current));
            self.flush();
        }
    }

    fn flush(&mut self) {
        while let Some(bytes) = self.outbox.next_message() {
            self.is_broken |= !(self.connection.send)(bytes);
        }
    }

    fn send(&mut self, message: &Message) {
        self.is_broken |= !(self.connection.send)(message.encode());
    }
}

fn invalid(problem: &str) -> Disconnect {
    Disconnect::Failed(format!("the coordinator broke the protocol: {problem}"))
}
