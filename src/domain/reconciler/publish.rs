//! Publishes workload statuses, state transitions and the node status. Only changes are published.

use std::sync::Arc;

use super::Reconciler;
use crate::domain::admission::secrets::removed_secret;
use crate::domain::ids::Uid;
use crate::domain::message::Message;
use crate::domain::protocol::Effect;
use crate::domain::reconcile::status_builder;
use crate::domain::record::Exit;
use crate::domain::status::{
    ClusterNodeStatus, NodeStatus, PullTraffic, State, StatusReason, Transition, TransitionReason,
    WorkloadStatus,
};
use crate::domain::workload::Workload;
use crate::limits::TRANSITION_INFO_BYTES;

impl Reconciler {
    pub(super) fn publish(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let pull = self.images.pull_progress(uid);
        let context = self.cx.env.context();
        let mut status = status_builder::build_status(workload, context, pull);
        if let StatusReason::Running { unhealthy: None, .. } = status.reason
            && let Some(key) = removed_secret(&self.cx, workload.record())
        {
            status.reason = StatusReason::SecretRemoved(key);
        }
        status.instance = self.dependencies.instance_status(&self.cx, workload, &status);
        let before = workload.status();
        let exit = workload.unpublished_exit().cloned();
        if exit.is_none() && before.is_some_and(|before| **before == status) {
            return;
        }
        let from = before.map(|before| before.state);
        let health = before.and_then(|before| before.health);
        // Emit an event for a failed image pull too, although the workload's state does not change.
        let has_pull_failed = status.pull.failed
            && before.is_some_and(|before| {
                before.failures.last_error_at_ms != status.failures.last_error_at_ms
            });
        let reason = self.transition_reason.refine(before.map(|before| &**before), &status);
        let status = Arc::new(status);
        self.cx.update(uid, |workload, _| workload.on_published(status.clone()));
        let has_changed =
            from != Some(status.state) || status.health.is_some() && status.health != health;
        // Publish the status before the transition, so that a client that reacts to the transition
        // never reads the old status.
        self.cx.out.emit(Effect::Publish(uid.clone(), Some(status.clone())));
        // A container that exits at once is never seen running, so the state may be unchanged.
        if has_changed || has_pull_failed || exit.is_some() {
            let reason = if exit.is_some() { TransitionReason::Exit } else { reason };
            self.publish_transition(&status, from, status.state, reason, exit.as_ref());
        }
    }

    pub(super) fn publish_removed(&mut self, workload: &Workload) {
        self.cx.out.emit(Effect::Publish(workload.uid().clone(), None));
        if let Some(status) = workload.status() {
            let (from, reason) = (Some(status.state), TransitionReason::Request);
            self.publish_transition(status, from, State::Removed, reason, None);
        }
    }

    fn publish_transition(
        &mut self,
        status: &WorkloadStatus,
        from: Option<State>,
        to: State,
        reason: TransitionReason,
        exit: Option<&Exit>,
    ) {
        let message = match exit {
            Some(exit) => status.reason.message_after(exit),
            None if to == State::Removed => Message::default(),
            None => status.reason.message(None),
        };
        self.cx.out.emit(Effect::Transition(Transition {
            at_ms: self.cx.env.now.wall_ms,
            at: self.cx.now(),
            boot: self.cx.env.boot.clone(),
            reason,
            uid: status.uid.clone(),
            key: status.manifest.key.to_string(),
            generation: status.generation,
            from,
            to,
            health: status.health.filter(|_| to != State::Removed),
            message: message.truncated(TRANSITION_INFO_BYTES),
            exit_code: exit.and_then(Exit::code),
            container: status.container.id.clone(),
            traffic: PullTraffic::default(),
        }));
    }

    pub(super) fn publish_status(&mut self) {
        self.engine.update_foreign_condition(&mut self.cx);
        let status = NodeStatus {
            recovering: self.journal.replay_progress(),
            journal: self.journal.counts(),
            tasks: self.tasks.open_count(),
            quiesced: self.mode.quiesced().cloned(),
            registries: self.images.registry_statuses(),
            secrets: self.cx.env.secrets.clone(),
            managed_images: self.images.managed(),
            pull_traffic: self.images.traffic(),
            manifests: self.sources.directory.status(),
            cluster: ClusterNodeStatus {
                is_starting: self.dependencies.remote.startup_deadline().is_some(),
                ..self.sources.cluster.status()
            },
            managed: self.sources.managed.status().clone(),
            catalog: self.catalog.statuses(),
            conditions: self.cx.out.conditions.clone(),
            loop_overruns: self.loop_overruns,
            ..self.engine.status()
        };
        if *self.status != status {
            self.status = Arc::new(status);
            self.cx.out.emit(Effect::PublishStatus(self.status.clone()));
        }
    }
}
