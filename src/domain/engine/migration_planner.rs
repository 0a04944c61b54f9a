//! Keeps the state of a pending engine migration between its steps. The agent's migration thread
//! asks for the next decision, carries it out, and reports the result back.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::migration::{MigrationDecision, MigrationInputs, MissingImage, plan_migration};
use crate::domain::ids::{ContainerId, EngineKind};
use crate::domain::protocol::MigrationProgress;
use crate::domain::record::WorkloadRecord;
use crate::domain::spec::Image;
use crate::domain::status::{NodeStatus, WorkloadStatus};
use crate::domain::time::BootInstant;
use crate::domain::timing::Timing;
use crate::domain::workload::restart::backoff;

/// The source and target of a migration between container engines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EngineSwitch {
    /// The container engine to migrate from, which has the containers now.
    pub from: EngineKind,
    pub to: EngineKind,
}

/// Decides the steps of a migration between container engines, up to the point where the agent
/// switches to the new engine.
#[derive(Debug)]
pub(crate) struct MigrationPlanner {
    switch: EngineSwitch,
    timing: Timing,
    /// For each image checked so far, whether the container engine being migrated to has it, or why
    /// it does not.
    images: BTreeMap<Image, Result<(), MissingImage>>,
    /// The container ID and PID of each workload, as stored when the agent started.
    recorded_processes: Vec<(ContainerId, u32)>,
    /// When to retry switching to the new container engine, if the previous attempt failed.
    retry_at: Option<BootInstant>,
}

impl MigrationPlanner {
    /// Creates the planner for an engine migration. `failures` is the number of migration attempts
    /// that have failed in a row.
    pub(crate) fn new(
        switch: EngineSwitch,
        records: &[WorkloadRecord],
        failures: u32,
        timing: Timing,
        now: BootInstant,
    ) -> Self {
        let containers = records.iter().filter_map(|record| record.current.as_ref());
        let recorded_processes = containers
            .filter_map(|container| Some((container.id.clone()?, container.run.as_ref()?.pid)))
            .collect();
        let retry_at = (failures > 0).then(|| now + backoff::update_delay(failures));
        Self { switch, timing, images: BTreeMap::new(), recorded_processes, retry_at }
    }

    /// Decides the next step of the engine migration. Call this only once the new engine responds.
    pub(crate) fn decide(
        &self,
        status: &NodeStatus,
        workloads: &[Arc<WorkloadStatus>],
        now: BootInstant,
        is_alive: impl Fn(&ContainerId, u32) -> bool,
    ) -> MigrationDecision {
        let published = workloads
            .iter()
            .filter_map(|status| Some((status.container.id.clone()?, status.container.pid)));
        let mut processes = published.chain(self.recorded_processes.iter().cloned());
        plan_migration(&MigrationInputs {
            from: self.switch.from,
            to: self.switch.to,
            status,
            workloads,
            images: &self.images,
            has_live_processes: !status.engine_up
                && processes.any(|(id, pid)| pid != 0 && is_alive(&id, pid)),
            retry_at: self.retry_at,
            now,
            old_engine_wait: self.timing.old_engine_wait,
        })
    }

    /// Returns the progress message to show the user while the engine migration step `decision` is
    /// carried out, if any.
    pub(crate) fn progress(&self, decision: &MigrationDecision) -> Option<MigrationProgress> {
        let (from, to) = (self.switch.from.as_str(), self.switch.to.as_str());
        let pending = |reason: &str| format!("migration from {from} to {to} is pending: {reason}");
        Some(match decision {
            MigrationDecision::Wait(reason) => MigrationProgress::Waiting(pending(reason)),
            MigrationDecision::AwaitConfirmation(reason, volumes) => {
                let (text, volumes) = (pending(reason), volumes.clone());
                MigrationProgress::AwaitingConfirmation(text, self.switch.to, volumes)
            }
            MigrationDecision::EnsureImage { image, .. } => MigrationProgress::Waiting(pending(
                &format!("preparing image {} on {to}", image.name),
            )),
            MigrationDecision::DrainAndSwitch | MigrationDecision::SwitchWithoutDrain => {
                return None;
            }
        })
    }

    /// Records the result of getting an image onto the container engine being migrated to. An error
    /// is shown to the user.
    pub(crate) fn record_image(
        &mut self,
        image: Image,
        may_pull: bool,
        result: Result<(), String>,
        now: BootInstant,
    ) {
        let before = self.images.get(&image).and_then(|before| before.as_ref().err());
        let missing =
            |reason| MissingImage::after_failure(before, reason, may_pull, now, self.timing.retry);
        let result = result.map_err(missing);
        self.images.insert(image, result);
    }
}
