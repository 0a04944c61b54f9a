//! The state that all phases of a session share, and the reasons for which a session ends.

use std::fmt;

use serde::de::DeserializeOwned;

use crate::cluster::coordinator::{Admission, Coordinator, NodeSignals};
use crate::cluster::protocol::{LeaseTerms, Message};
use crate::cluster::store::{ClusterStore, ClusterStoreError};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{NodePeer, Refusal, RefusalReason};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::Entry;
use crate::domain::ids::{NodeName, Token};
use crate::domain::time::{BootInstant, Millis, Now};
use crate::limits;

/// How far a node's writes may run ahead of its quota.
const BURST: Millis = Millis(2 * limits::CLUSTER_QUOTA_PERIOD_MS);
/// The burst for acquiring a lease. It is larger, so that a node whose reports are being delayed
/// can still reconnect.
const LEASE_BURST: Millis = Millis(BURST.0 + 60_000);
/// The cost of acquiring a lease, which limits a node to one connection per second in the long run.
const LEASE_COST: Millis = Millis::seconds(1);

/// Why a session ends.
pub(super) enum End {
    /// The node is told why.
    Refused(Refusal),
    /// The node just connects again. The reason is for the debug log.
    Closed(&'static str),
}

impl End {
    pub fn protocol(problem: &str) -> Self {
        let message = format!("the node broke the protocol: {problem}");
        Self::Refused(Refusal { reason: RefusalReason::Protocol, message })
    }

    pub fn unavailable(cause: impl fmt::Display) -> Self {
        Self::Refused(Refusal { reason: RefusalReason::Unavailable, message: cause.to_string() })
    }
}

impl From<ClusterStoreError> for End {
    fn from(error: ClusterStoreError) -> Self {
        Self::unavailable(error)
    }
}

pub(super) struct Context {
    pub coordinator: Coordinator,
    pub peer: NodePeer,
    /// The messages that the current tick returns.
    pub messages: Vec<Vec<u8>>,
    /// True if the node waits for the answer to a heartbeat.
    pub has_heartbeat: bool,
    /// How far the node's wall clock is ahead of the coordinator's.
    pub clock_offset_ms: i64,
    /// The coordinator's clocks when `clock_offset_ms` was computed.
    compared_at: Now,
    /// When the node last sent a message or was given a new interval.
    pub quiet_since: BootInstant,
    /// How long after `quiet_since` the session ends.
    pub silence_limit: Millis,
}

impl Context {
    pub fn new(coordinator: Coordinator, peer: NodePeer) -> Self {
        Self {
            quiet_since: coordinator.now().instant,
            silence_limit: Millis(limits::CLUSTER_STALL_MAX_MS),
            compared_at: Now::default(),
            coordinator,
            peer,
            messages: Vec::new(),
            has_heartbeat: false,
            clock_offset_ms: 0,
        }
    }

    pub fn now(&self) -> BootInstant {
        self.coordinator.now().instant
    }

    pub fn token(&self) -> Token {
        self.coordinator.session_platform().token()
    }

    pub fn timing(&self) -> &ClusterTiming {
        self.coordinator.session_timing()
    }

    pub fn store(&self) -> &dyn ClusterStore {
        self.coordinator.session_store()
    }

    /// Reads one of the node's keys from the store.
    pub fn get(&self, key: fn(NodeName) -> Key) -> Result<Entry, End> {
        let key = key(self.peer.name.clone()).to_string();
        Ok(Entry { value: self.store().get(&key)?, key })
    }

    pub fn send(&mut self, message: &Message) {
        self.messages.push(message.encode());
    }

    /// Returns the node's member record from the store, or `None` if the node needs approval.
    pub fn admit(&self) -> Result<Option<Entry>, End> {
        match self.coordinator.admit(&self.peer).map_err(End::unavailable)? {
            Admission::Accepted { fence } => Ok(Some(fence)),
            Admission::Pending => Ok(None),
            Admission::Refused(refusal) => Err(End::Refused(refusal)),
        }
    }

    /// Returns the terms that the node's lease should have.
    pub fn terms(&self, signals: &NodeSignals) -> LeaseTerms {
        LeaseTerms {
            interval: signals.interval,
            ttl: self.timing().heartbeat_ttl(signals.interval),
        }
    }

    /// Records that the node is being told to follow `terms`.
    pub fn expect_heartbeats(&mut self, terms: LeaseTerms) {
        (self.quiet_since, self.silence_limit) = (self.now(), terms.ttl);
    }

    pub fn set_node_clock(&mut self, wall_ms: u64) {
        let signed = |ms| i64::try_from(ms).unwrap_or(i64::MAX);
        self.compared_at = self.coordinator.now();
        self.clock_offset_ms = signed(wall_ms) - signed(self.compared_at.wall_ms);
    }

    /// Corrects the node's clock offset if the coordinator's own clock was set.
    pub fn follow_own_clock(&mut self) {
        let now = self.coordinator.now();
        let jump_ms = now.clock_jump_since(self.compared_at);
        if jump_ms.unsigned_abs() >= limits::CLUSTER_CLOCK_STEP_MS {
            self.clock_offset_ms = self.clock_offset_ms.saturating_sub(jump_ms);
            self.compared_at = now;
        }
    }

    /// Charges a write of `bytes` to the node's `quota`. The error is when to try again.
    pub fn charge_write(&self, bytes: usize, quota: usize) -> Result<(), BootInstant> {
        let bytes = bytes.max(limits::CLUSTER_QUOTA_MIN_BYTES) as u64;
        let cost = Millis((bytes * limits::CLUSTER_QUOTA_PERIOD_MS).div_ceil(quota as u64));
        self.coordinator.charge(&self.peer.name, cost, BURST)
    }

    /// Charges the write of a leased key to the node's quota.
    pub fn charge_lease(&self) -> Result<(), End> {
        let charged = self.coordinator.charge(&self.peer.name, LEASE_COST, LEASE_BURST);
        charged.map_err(|_| End::unavailable("the node has connected too often"))
    }
}

/// Decodes a stored value. An undecodable one counts as absent.
pub(super) fn decode<T: DeserializeOwned>(entry: &Entry) -> Option<T> {
    serde_json::from_slice(entry.value.as_ref()?).ok()
}
