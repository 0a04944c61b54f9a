//! The lease TTLs, polling intervals and retry delays of cluster mode.

use crate::domain::time::Millis;

/// How long leases last, and how often nodes and coordinators poll and retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterTiming {
    /// Interval between a node's heartbeats, unless the cluster or the node has a setting for it.
    pub heartbeat: Millis,
    /// The shortest TTL of a node's lease.
    pub min_heartbeat_ttl: Millis,
    /// The longest delay between a node's attempts to connect.
    pub max_reconnect: Millis,
    /// How long a node waits after a coordinator has refused it.
    pub refused_retry: Millis,
    /// How long the holder of a node's lease has to answer before a later boot takes the lease.
    pub challenge_wait: Millis,
    /// TTL of a coordinator's registration. A coordinator renews a lease after a third of its TTL.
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
    /// How long after a coordinator starts or regains the cluster store no node is marked down, so
    /// that nodes have time to reconnect.
    pub reconnect_grace: Millis,
    /// The longest delay between attempts to reach the cluster store.
    pub max_retry: Millis,
}

impl ClusterTiming {
    /// The TTLs and intervals that apply unless the configuration sets them.
    pub const DEFAULT: Self = Self {
        heartbeat: Millis::seconds(30),
        min_heartbeat_ttl: Millis::seconds(30),
        max_reconnect: Millis::seconds(60),
        refused_retry: Millis::seconds(300),
        challenge_wait: Millis::seconds(5),
        service_ttl: Millis::seconds(15),
        leader_ttl: Millis::seconds(16),
        replay_lock_ttl: Millis::seconds(30),
        takeover: Millis::seconds(15),
        resync: Millis::seconds(60),
        reconnect_grace: Millis::seconds(120),
        max_retry: Millis::seconds(10),
    };

    /// Returns the TTL of the lease of a node that sends a heartbeat every `interval`.
    pub fn heartbeat_ttl(&self, interval: Millis) -> Millis {
        Millis(interval.0.saturating_mul(3)).max(self.min_heartbeat_ttl)
    }
}

/// Returns the interval between a node's heartbeats: the `configured` one, but at most a third of
/// the shortest `stopAfterDisconnect` of its workloads.
pub fn limit_interval(configured: Millis, shortest_stop: Option<Millis>) -> Millis {
    shortest_stop.map_or(configured, |stop| configured.min(Millis(stop.0 / 3)))
}
