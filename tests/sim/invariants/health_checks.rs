//! Invariants for health checks: an unhealthy container is restarted, and the restart counted, if
//! its manifest says so. If the manifest only asks to report the failure, the container keeps
//! running.

use bargee::domain::ids::{ContainerId, Uid};
use bargee::domain::runtime::Health;
use bargee::domain::spec::{OnUnhealthy, RestartPolicy};
use bargee::domain::status::State;

use super::dependency_order::is_up_to_date;
use crate::world::World;

/// How long the simulator waits for the agent to react to a health change. It exceeds the maximum
/// restart backoff.
const PAUSE_MS: u64 = 400_000;

/// A running workload with a health check, captured before it is made unhealthy.
struct CheckedWorkload {
    uid: Uid,
    container: ContainerId,
    restarts: u64,
    expects_restart: bool,
}

impl World {
    /// Makes every container with a health check unhealthy once, without other faults, and checks
    /// the agent's reaction.
    pub fn check_unhealthy_handling(&mut self) {
        self.trace_line(|| "=== making all containers unhealthy".to_owned());
        let before = self.workloads_with_health_check();
        for item in &before {
            self.set_health(&item.container, Health::Unhealthy);
        }
        self.advance(PAUSE_MS);
        let mismatch = before.iter().find_map(|item| self.compare_after_unhealthy(item));
        if let Some(text) = mismatch {
            return self.report_violation("health", text);
        }
        self.make_all_healthy();
        self.advance(PAUSE_MS);
    }

    fn workloads_with_health_check(&self) -> Vec<CheckedWorkload> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        // Skip workloads with a pending update: if their container exits, the agent may replace it
        // instead of restarting it.
        let up_to_date = statuses.filter(|v| v.state == State::RunningOk && is_up_to_date(v));
        let all = up_to_date.filter_map(|status| {
            let container = status.container.id.clone()?;
            self.engine.model.find(container.as_str())?.health?;
            let spec = &status.manifest.spec;
            let restarts = spec.check()?.on_unhealthy == OnUnhealthy::Restart;
            Some(CheckedWorkload {
                uid: status.uid.clone(),
                container,
                restarts: status.failures.restart_count,
                expects_restart: restarts && spec.restart.policy != RestartPolicy::Never,
            })
        });
        all.collect()
    }

    fn compare_after_unhealthy(&self, before: &CheckedWorkload) -> Option<String> {
        let CheckedWorkload { uid, restarts, expects_restart, .. } = before;
        let status = self.agent.as_ref()?.statuses.get(uid);
        let actual =
            status.map(|status| (status.state, status.failures.restart_count, status.health));
        let health = if *expects_restart { Health::Healthy } else { Health::Unhealthy };
        let expected = (State::RunningOk, restarts + u64::from(*expects_restart), Some(health));
        (actual != Some(expected))
            .then(|| format!("{uid}: expected {expected:?}, found {actual:?}"))
    }
}
