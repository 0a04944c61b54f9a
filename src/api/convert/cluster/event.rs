//! Converts a coordinator's events to the lines of the event stream.

use crate::api::wire::{Transition, TransitionReason};
use crate::cluster::coordinator::{ClusterEvent, ClusterEventKind};
use crate::util::untrusted;

/// Converts an event to one line of the event stream. An event about a node going up or down has no
/// workload key.
pub fn transition(event: ClusterEvent) -> Transition {
    let ClusterEvent { seq, at_ms, node, kind } = event;
    let node = node.map(|node| node.to_string()).unwrap_or_default();
    let base = Transition { seq, at: at_ms, node: node.clone(), ..Transition::default() };
    let heartbeat = |base, to: &str| Transition {
        reason: TransitionReason::Heartbeat,
        to: to.to_owned(),
        message: format!("node {node} is {}", to.to_lowercase()),
        ..base
    };
    match kind {
        ClusterEventKind::NodeUp => heartbeat(base, "Up"),
        ClusterEventKind::NodeDown => heartbeat(base, "Down"),
        ClusterEventKind::NodePending => Transition {
            message: format!("node {node} is waiting for approval"),
            ..heartbeat(base, "PendingApproval")
        },
        ClusterEventKind::Rollout { workload, generation, phase, message, .. } => Transition {
            reason: TransitionReason::Rollout,
            key: workload.to_string(),
            generation,
            to: phase.as_str().to_owned(),
            message,
            ..base
        },
        ClusterEventKind::Instance { workload, instance, generation, from, to, exit_code } => {
            Transition {
                reason: TransitionReason::Report,
                uid: untrusted::text(instance.as_str()),
                key: workload.to_string(),
                generation,
                from: untrusted::text(&from.unwrap_or_default()),
                to: untrusted::text(&to),
                exit_code,
                ..base
            }
        }
    }
}
