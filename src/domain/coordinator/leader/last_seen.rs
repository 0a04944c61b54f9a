//! Decides when the leader stores [`Key::LastSeen`]: once when a node goes down, so that heartbeats
//! cost no writes. The key also tells a starting coordinator which nodes were down already.

use std::collections::BTreeMap;

use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;

/// The heartbeats that the leader has seen in this term.
#[derive(Debug, Default)]
pub(super) struct LastSeen(BTreeMap<NodeName, Lease>);

#[derive(Clone, Copy, Debug)]
enum Lease {
    /// The heartbeat exists, and has this TTL.
    Held(Millis),
    /// The heartbeat has expired, and was last renewed at this time, in Unix milliseconds.
    Expired(u64),
}

impl LastSeen {
    /// Returns the write that brings a node's key up to date, if one is needed. The time is 0 if no
    /// leader saw the heartbeat expire.
    pub fn plan(&mut self, view: &ClusterView, name: &NodeName, now_ms: u64) -> Option<Entry> {
        let (key, node) = (Key::LastSeen(name.clone()), view.nodes().get(name));
        let heartbeat = node.and_then(|node| node.heartbeat.as_ref());
        let lease = match (heartbeat, self.0.remove(name)) {
            (Some(heartbeat), _) => Some(Lease::Held(heartbeat.ttl)),
            (None, Some(Lease::Held(ttl))) => Some(Lease::Expired(now_ms.saturating_sub(ttl.0))),
            (None, known) => known,
        };
        let lease = lease.filter(|_| node.is_some_and(|node| node.has_connected()));
        self.0.extend(lease.map(|lease| (name.clone(), lease)));
        let is_down = node.is_some_and(|node| node.has_connected() && !node.is_connected());
        let wanted = match lease {
            _ if !is_down => Entry::absent(&key),
            Some(Lease::Expired(at_ms)) => Entry::json(&key, &at_ms),
            _ => Entry::json(&key, &view.get::<u64>(&key).unwrap_or(0)),
        };
        (wanted != view.entry(&key)).then_some(wanted)
    }
}
