//! Keeps the engine's restart policy of the agent's containers at `no`. With another policy, the
//! engine would start a stopped workload after a reboot, and bypass backoff and dependencies.

use std::sync::atomic::Ordering;

use crate::agent::AgentContext;
use crate::domain::protocol::{ContainerAction, ContainerEvent, Event};
use crate::domain::runtime::{ContainerDetails, ContainerSummary};
use crate::engine::Engine;

/// Makes the next container list look for policies whose change the agent may have missed.
pub(super) fn request_check(context: &AgentContext) {
    context.engine.policy_check_requested.store(true, Ordering::Release);
}

/// If a check was requested, has the reconciler inspect those of the `listed` containers that may
/// have a restart policy.
pub(super) fn check(context: &AgentContext, engine: &Engine, listed: &[ContainerSummary]) {
    if is_paused(context) || !context.engine.policy_check_requested.swap(false, Ordering::AcqRel) {
        return;
    }
    let mut own = listed.iter().filter(|item| item.labels.store == context.store).collect();
    engine.keep_if_restart_policy_possible(&mut own);
    for ContainerSummary { id, labels, .. } in own {
        let (id, uid, action) = (id.clone(), labels.uid.clone(), ContainerAction::Changed);
        context.send(Event::MissedContainerEvent(ContainerEvent { id, uid, action }));
    }
}

/// Resets the restart policy of an inspected container, if it has one and belongs to this agent. A
/// failure does not fail the inspect, because the workload must still be reconciled.
pub(super) fn reset(context: &AgentContext, engine: &Engine, details: &ContainerDetails) {
    let labels = details.labels.as_ref().filter(|labels| labels.store == context.store);
    let Some(labels) = labels.filter(|_| details.has_restart_policy) else { return };
    if is_paused(context) {
        return request_check(context);
    }
    let key = &labels.key;
    match engine.reset_restart_policy(&details.id) {
        Ok(()) => log::warn!(
            "{key}: reset the engine's restart policy to `no`; use `restart` in the manifest"
        ),
        Err(error) => {
            log::warn!("{key}: {error}");
            if error.kind.is_result_unknown() {
                request_check(context);
            }
        }
    }
}

fn is_paused(context: &AgentContext) -> bool {
    context.status_cache.status().quiesced.is_some()
}
