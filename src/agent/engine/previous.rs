//! Cleans up container engines that the agent has migrated away from. The agent's containers and
//! networks are removed from such an engine as soon as it is reachable.

use std::io;
use std::thread::park_timeout;
use std::time::Duration;

use super::detect::{EngineDetector, EngineHandle};
use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::config::Config;
use crate::domain::ids::EngineKind;
use crate::domain::protocol::{Event, MigrationProgress, Signal};
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::{ContainerSummary, EngineResult};
use crate::engine::Engine;
use crate::limits;
use crate::os::clock;
use crate::store::OpenedStore;

/// A container engine that the agent has migrated away from and that may still have some of the
/// agent's containers.
#[derive(Debug)]
pub struct PreviousEngine {
    kind: EngineKind,
    detector: EngineDetector,
    handle: EngineHandle,
}

/// Stops the agent's containers on every engine that the agent has migrated away from, and returns
/// those engines. Runs before any container starts on the new engine. An unreachable old engine is
/// safe to skip, because no containers were running there at the time of the migration.
pub fn stop_previous_engines(config: &Config, opened: &OpenedStore) -> Vec<PreviousEngine> {
    let stop_one = |&kind: &EngineKind| {
        let detector = EngineDetector::new(config, opened, Some(kind));
        let previous = PreviousEngine { kind, detector, handle: EngineHandle::default() };
        // A failure to stop the previous engine's containers is ignored, because the cleanup thread
        // reports it later along with the containers it cannot remove.
        let _ = catch_panic("stop the previous engine's containers", || previous.stop_containers());
        previous
    };
    opened.migration.old_engines.keys().map(stop_one).collect()
}

/// Starts the thread that removes the agent's containers from previously used engines as soon as
/// those are reachable. The thread is never joined, because the next agent process resumes any
/// unfinished cleanup.
pub fn start(context: &AgentContext, mut engines: Vec<PreviousEngine>) -> io::Result<()> {
    if engines.is_empty() {
        return Ok(());
    }
    let clean_up = move |context: AgentContext| {
        while !engines.is_empty() {
            // The user may have run `bargee confirm` to cancel the removal of leftover containers
            // from a previously used engine.
            let status = context.status_cache.status();
            engines.retain(|previous| {
                if !status.old_engines.contains(&previous.kind) {
                    return false;
                }
                let result = catch_panic("clean up the previous engine", || previous.clean_up());
                let progress = match &result {
                    Ok(()) => MigrationProgress::CleanupDone(previous.kind),
                    Err(error) => MigrationProgress::CleanupFailed(error.message.clone()),
                };
                context.send(Event::Migration(progress));
                result.is_err()
            });
            park_timeout(context.timing.old_engine_cleanup.into());
        }
    };
    context.spawn("engine-cleanup", clean_up).map(drop)
}

impl PreviousEngine {
    /// Stops all of the agent's running containers on an engine that it has migrated away from, and
    /// returns that engine.
    fn stop_containers(&self) -> EngineResult<&Engine> {
        let engine = self.detector.detect(&self.handle)?;
        engine.ping()?;
        let list_running = || -> EngineResult<Vec<ContainerSummary>> {
            let mut all = self.detector.list_own(engine)?;
            all.retain(|summary| summary.state.is_live());
            Ok(all)
        };
        let mut running = list_running()?;
        for summary in &running {
            // A container that does not exit on SIGTERM is force-removed after the grace period.
            let _ = engine.signal(&summary.id, Signal::Term.as_str());
        }
        let deadline_ms = clock::boot_ms() + limits::OLD_ENGINE_STOP_GRACE_MS;
        while !running.is_empty() && clock::boot_ms() < deadline_ms {
            // Poll until the containers have stopped, because the agent does not read the event
            // stream of an engine that it has migrated away from.
            park_timeout(Duration::from_millis(limits::OLD_ENGINE_STOP_GRACE_MS / 50));
            running = list_running()?;
        }
        for summary in &running {
            engine.remove(summary.id.as_str())?;
        }
        Ok(engine)
    }

    /// Removes all of the agent's containers and networks from an engine that it has migrated away
    /// from.
    fn clean_up(&self) -> EngineResult<()> {
        let engine = self.stop_containers()?;
        let containers = self.detector.list_own(engine)?;
        for summary in &containers {
            engine.remove(summary.id.as_str())?;
            log::info!("removed {} from {}", summary.labels.container_name, self.kind.as_str());
        }
        for summary in &containers {
            let labels = &summary.labels;
            engine.remove_network(&app_network_name(&labels.store, &labels.key.application))?;
        }
        containers.first().map_or(Ok(()), |summary| engine.prune_networks(&summary.labels.store))
    }
}
