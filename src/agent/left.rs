//! Engines that were left on purpose: what this store still has there is removed when they answer.

use std::io;
use std::thread::park_timeout;
use std::time::Duration;

use super::AgentContext;
use super::engine::{EngineDetector, EngineHandle};
use super::inbox::Message;
use super::worker::catch_panic;
use crate::config::Config;
use crate::domain::event::{Event, MigrationProgress};
use crate::domain::fault::EngineError;
use crate::domain::names::{EngineKind, StoreId};
use crate::domain::observed::{ContainerSummary, app_network_name};
use crate::engine::Engine;
use crate::limits;
use crate::os::{clock, thread};
use crate::store::OpenedStore;

/// An engine that was left.
#[derive(Debug)]
pub struct PreviousEngine {
    kind: EngineKind,
    detector: EngineDetector,
    handle: EngineHandle,
    store: StoreId,
    node: String,
}

/// The engines that were left. What still runs there ends before anything is started on another
/// one; where the engine is away, nothing ran when it was left.
pub fn stop_previous_engines(config: &Config, opened: &OpenedStore) -> Vec<PreviousEngine> {
    let stop_one = |name: &EngineKind| {
        let previous = PreviousEngine {
            kind: *name,
            detector: EngineDetector::new(config, opened, Some(*name)),
            handle: EngineHandle::default(),
            store: opened.store_id.clone(),
            node: config.node.value.clone(),
        };
        // It is said with what is not removed.
        let _ =
            catch_panic("stop containers on the previous engine", || previous.stop_containers());
        previous
    };
    opened.migration.old_engines.keys().map(stop_one).collect()
}

/// Starts the thread that removes what was left on engines, as soon as they answer. Nothing waits
/// for its end: the next agent goes on with what is still there.
///
/// # Errors
/// The system has no more threads.
pub fn start(context: &AgentContext, mut engines: Vec<PreviousEngine>) -> io::Result<()> {
    if engines.is_empty() {
        return Ok(());
    }
    let context = context.clone();
    let clean_up = move || {
        while !engines.is_empty() {
            // Somebody may have said that what is there does not count.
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
                let _ = context.inbox.send(Message::Event(Event::Migration(progress)));
                result.is_err()
            });
            park_timeout(context.timing.old_engine_cleanup.into());
        }
    };
    thread::spawn("left", clean_up).map(drop)
}

impl PreviousEngine {
    /// Ends all that this store has running there.
    fn stop_containers(&self) -> Result<&Engine, EngineError> {
        let engine = self.detector.detect(&self.handle)?;
        engine.ping()?;
        let list_running = || -> Result<Vec<ContainerSummary>, EngineError> {
            let mut all = self.list_own_containers(engine)?;
            all.retain(|summary| summary.state.is_live());
            Ok(all)
        };
        let mut running = list_running()?;
        for summary in &running {
            // One that does not take it is killed with its removal.
            let _ = engine.signal(&summary.id, "SIGTERM");
        }
        let deadline_ms = clock::boot_ms() + limits::OLD_ENGINE_STOP_GRACE_MS;
        while !running.is_empty() && clock::boot_ms() < deadline_ms {
            // Its event stream is not read.
            park_timeout(Duration::from_millis(limits::OLD_ENGINE_STOP_GRACE_MS / 50));
            running = list_running()?;
        }
        for summary in &running {
            engine.remove(summary.id.as_str())?;
        }
        Ok(engine)
    }

    /// Removes all that this store has there.
    fn clean_up(&self) -> Result<(), EngineError> {
        let engine = self.stop_containers()?;
        let containers = self.list_own_containers(engine)?;
        for summary in &containers {
            engine.remove(summary.id.as_str())?;
            log::info!("removed {} from {}", summary.labels.container_name, self.kind.as_str());
        }
        for summary in &containers {
            engine
                .remove_network(&app_network_name(&self.store, &summary.labels.key.application))?;
        }
        Ok(())
    }

    fn list_own_containers(&self, engine: &Engine) -> Result<Vec<ContainerSummary>, EngineError> {
        let mut all = engine.list()?;
        all.retain(|summary| {
            summary.labels.store == self.store && summary.labels.node == self.node
        });
        Ok(all)
    }
}
