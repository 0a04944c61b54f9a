//! Invariants for a drain, in which the agent stops all workloads before it exits: the agent starts
//! nothing once a drain has begun, and the next agent restarts those workloads without increasing
//! their restart counts.

use bargee::domain::ids::Uid;
use bargee::domain::protocol::{Effect, OperationKind};
use bargee::domain::status::State;

use super::containers::is_ours;
use crate::world::World;

/// Reports a violation if the agent pulls an image, or creates or starts a container, while it is
/// stopping all workloads to shut down.
pub fn check_starts_nothing(effect: &Effect) -> Option<(&'static str, String)> {
    let starts_something = match effect {
        Effect::Run(operation) => {
            matches!(operation.kind, OperationKind::Start(..) | OperationKind::Create(_))
        }
        Effect::Pull(..) => true,
        _ => false,
    };
    starts_something.then(|| {
        ("drain", format!("unexpected effect during a drain: {}", crate::report::effect(effect)))
    })
}

/// How long the simulator waits for a restarted agent to start all workloads again.
const PAUSE_MS: u64 = 120_000;

impl World {
    /// Makes the agent stop all workloads and exit, without injected faults. Then starts a new
    /// agent, and checks that the workloads run again with the same restart counts.
    pub fn check_drain(&mut self) {
        self.trace_line(|| "=== draining the agent".to_owned());
        let before = self.restart_counts();
        self.drain_agent();
        let still_running = self.engine.model.all().find(|m| m.is_live() && is_ours(m));
        if let Some(name) = still_running.map(|container| container.name.clone()) {
            return self
                .report_violation("drain", format!("{name} is still running after the drain"));
        }
        self.advance(1_000);
        self.start_agent();
        self.advance(PAUSE_MS);
        let after = self.restart_counts();
        // After the agent restarts, a workload need not be running again: it may still be waiting
        // for its dependencies, or be a job that has finished in the meantime.
        let is_exempt = |uid: &Uid| self.is_blocked_after_restart(uid) || self.has_succeeded(uid);
        if before.iter().any(|item| !after.contains(item) && !is_exempt(&item.0)) {
            self.report_violation(
                "drain",
                format!(
                    "running workloads and restart counts differ across the drain: {before:?}, \
                     {after:?}"
                ),
            );
        }
    }

    /// Returns true if the agent reports the workload as succeeded.
    fn has_succeeded(&self, uid: &Uid) -> bool {
        let status = self.agent.as_ref().and_then(|agent| agent.statuses.get(uid));
        status.is_some_and(|status| status.state == State::SucceededOk)
    }

    /// Returns the restart count of each running workload. Rolled-back workloads are skipped,
    /// because their old container cannot be recreated if its network is gone.
    fn restart_counts(&self) -> Vec<(Uid, u64)> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let running = statuses.filter(|status| {
            status.state == State::RunningOk && status.rollout.failed_update.is_none()
        });
        running.map(|status| (status.uid.clone(), status.failures.restart_count)).collect()
    }
}
