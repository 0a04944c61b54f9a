//! The lease TTLs, polling intervals and retry delays of cluster mode.

use crate::domain::time::Millis;

/// How long leases last, and how often nodes and coordinators poll and retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterTiming {
    /// TTL of a node's heartbeat. Every lease is renewed after a third of its TTL.
    pub heartbeat_ttl: Millis,
    /// TTL of a coordinator's registration.
    pub service_ttl: Millis,
    /// TTL of the leader's key. Other coordinators try to take it after a quarter of this time.
    pub leader_ttl: Millis,
    /// TTL of the lock that a coordinator holds while it replays a coordinator's journal.
    pub replay_lock_ttl: Millis,
    /// Interval at which the leader looks for the unfinished operations of dead coordinators in
    /// their write-ahead journals, and finishes or discards them.
    pub takeover: Millis,
    /// Interval between reads that check whether a watch on the cluster store has died silently.
    pub resync: Millis,
    /// How long after reconnecting to the cluster store no node is marked down, so that nodes have
    /// time to renew their heartbeats.
    pub reconnect_grace: Millis,
    /// The longest delay between attempts to reach the cluster store.
    pub max_retry: Millis,
}

impl ClusterTiming {
    /// The TTLs and intervals that a release build uses.
    pub const DEFAULT: Self = Self {
        heartbeat_ttl: Millis::seconds(30),
        service_ttl: Millis::seconds(15),
        leader_ttl: Millis::seconds(16),
        replay_lock_ttl: Millis::seconds(30),
        takeover: Millis::seconds(15),
        resync: Millis::seconds(60),
        reconnect_grace: Millis::seconds(60),
        max_retry: Millis::seconds(10),
    };
}
