//! Performs the I/O of an engine migration, a deliberate switch to another container engine.
//! Contacts the new engine and pulls images onto it while the workloads keep running on the old
//! one, then records the switch in the store. The domain layer decides what to do next.

use std::thread::park_timeout;
use std::{env, io};

use crossbeam_channel::{Receiver, bounded};

use super::detect::{EngineDetector, EngineHandle};
use crate::agent::images::journaled_pull::{Puller, reference_of};
use crate::agent::images::trust;
use crate::agent::panic::catch_panic;
use crate::agent::stats::usage::is_process_alive;
use crate::agent::{AgentContext, AgentError, now};
use crate::config::Config;
use crate::domain::engine::migration::{MigrationDecision, switch_engine_writes};
use crate::domain::engine::migration_planner::{EngineSwitch, MigrationPlanner};
use crate::domain::ids::{CommitId, ImageId};
use crate::domain::protocol::{Commit, Event, MigrationProgress};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::Image;
use crate::domain::timing::Timing;
use crate::os::cancel::Cancel;
use crate::os::clock;
use crate::store::OpenedStore;

/// The environment variable through which the agent tells its re-executed self how many engine
/// migration attempts have failed in a row. The name starts with an underscore because it is not a
/// user setting.
pub const MIGRATION_FAILURES_VAR: &str = "_BARGEE_CHANGES_FAILED";

/// Returns how many engine migration attempts failed in a row before this process was re-executed.
pub fn migration_failures() -> u32 {
    env::var(MIGRATION_FAILURES_VAR).ok().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// A migration to another container engine that has yet to be carried out.
#[derive(Debug)]
pub struct PendingMigration {
    planner: MigrationPlanner,
    detector: EngineDetector,
    /// The handle of the container engine being migrated to, set once that engine has been
    /// detected.
    target: EngineHandle,
}

impl PendingMigration {
    /// Prepares to migrate the workloads in the opened store to another container engine.
    pub fn new(
        config: &Config,
        opened: &OpenedStore,
        switch: EngineSwitch,
        timing: Timing,
    ) -> Self {
        let (failures, now) = (migration_failures(), now().instant);
        Self {
            planner: MigrationPlanner::new(switch, &opened.records, failures, timing, now),
            detector: EngineDetector::new(config, opened, Some(switch.to)),
            target: EngineHandle::default(),
        }
    }

    /// Starts the thread that prepares the migration to another container engine. The returned
    /// channel receives the decision to switch engines. The thread is never joined, because process
    /// exit may safely interrupt all its work.
    pub fn start(mut self, context: &AgentContext) -> io::Result<Receiver<MigrationDecision>> {
        let (sender, receiver) = bounded(1);
        context.spawn("migration", move |context| {
            loop {
                match catch_panic("migrate to the new engine", || Ok(self.step(&context))) {
                    Ok(MigrationDecision::EnsureImage { .. }) => {}
                    Ok(MigrationDecision::Wait(_) | MigrationDecision::AwaitConfirmation(..))
                    | Err(_) => park_timeout(context.timing.retry.into()),
                    Ok(switch) => return drop(sender.send(switch)),
                }
            }
        })?;
        Ok(receiver)
    }

    /// Decides the next step of the migration to another container engine, and reports the progress
    /// to the reconciler. If the next step is to fetch an image onto the new engine, also fetches
    /// the image.
    fn step(&mut self, context: &AgentContext) -> MigrationDecision {
        let cache = &context.status_cache;
        let decision = match self.detector.detect(&self.target).and_then(|engine| engine.ping()) {
            Ok(_) => {
                let (status, workloads) = (cache.status(), cache.workloads());
                self.planner.decide(&status, &workloads, now().instant, is_process_alive)
            }
            Err(error) => MigrationDecision::Wait(error.message),
        };
        if let Some(progress) = self.planner.progress(&decision) {
            context.send(Event::Migration(progress));
        }
        if let MigrationDecision::EnsureImage { image, may_pull } = &decision {
            let result = self.ensure_image(context, image, *may_pull).map_err(|e| e.message);
            self.planner.record_image(image.clone(), *may_pull, result, now().instant);
        }
        decision
    }

    fn ensure_image(
        &self,
        context: &AgentContext,
        image: &Image,
        may_pull: bool,
    ) -> EngineResult<()> {
        let engine = self.target.get()?;
        let puller = Puller::new(context, engine);
        puller.recover();
        let is_present = trust::trusted_id(context, engine, &reference_of(image))?.is_some();
        if is_present && puller.check_is_synced(&image.name).is_ok() {
            return Ok(());
        }
        if !may_pull {
            let (name, kind) = (&image.name, engine.kind().as_str());
            let text = match engine.has_image(name)? {
                true => format!("images.trust refuses the image {name} that is on {kind}"),
                false => format!(
                    "image {name} is not present on {kind} and is never pulled; load it there"
                ),
            };
            return Err(EngineError::new(EngineErrorKind::ImageNotFound, "find image", "", text));
        }
        let pulled = puller.pull(image, &Cancel::default(), &mut |_| {})?;
        context.send(Event::Migration(MigrationProgress::ImagePulled(ImageId::new(pulled.id))));
        pulled.synced
    }
}

/// Records in the store that the workloads have moved to the new engine. Call this after the
/// agent's threads have stopped. If the write fails, nothing changes.
pub fn commit_migration(opened: OpenedStore, switch: EngineSwitch) -> Result<(), AgentError> {
    let EngineSwitch { from, to } = switch;
    let OpenedStore { mut store, records, migration, .. } = opened;
    let writes = switch_engine_writes(records, &migration, from, to);
    let commit = Commit { id: CommitId(0), changes_desired_state: false, writes };
    store.commit(&[commit], clock::boot_ms()).into_iter().try_for_each(|result| result)?;
    log::warn!("switched container engine from {} to {}", from.as_str(), to.as_str());
    Ok(())
}
