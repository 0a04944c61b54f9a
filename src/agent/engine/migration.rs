//! Performs the I/O of an engine migration, a deliberate switch to another container engine.
//! Contacts the new engine and pulls images onto it while the workloads keep running on the old
//! one, then records the switch in the store. The domain layer decides what to do next.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread::park_timeout;
use std::{env, io};

use crossbeam_channel::Sender;

use super::detect::{EngineDetector, EngineHandle};
use crate::agent::credentials::registry_auth;
use crate::agent::monitor::message::Message;
use crate::agent::workers::operation::catch_panic;
use crate::agent::{AgentContext, AgentError, now};
use crate::config::Config;
use crate::domain::engine::migration::{self, MigrationDecision, MigrationInputs, MissingImage};
use crate::domain::ids::{CommitId, ContainerId, EngineKind, ImageId};
use crate::domain::protocol::commit::Commit;
use crate::domain::protocol::event::{Event, MigrationProgress};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::workload::Image;
use crate::domain::time::BootInstant;
use crate::domain::workload::restart::backoff;
use crate::engine::Engine;
use crate::os::cancel::Cancel;
use crate::os::{cgroup, clock, thread};
use crate::store::OpenedStore;
use crate::store::error::StoreError;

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
    from: EngineKind,
    to: EngineKind,
    detector: EngineDetector,
    /// The handle of the new engine, set once that engine has been detected.
    target_engine: EngineHandle,
    /// The PID and container ID of each workload, as recorded in the store when the agent started.
    recorded_processes: Vec<(u32, ContainerId)>,
    /// When to retry the migration, if the previous attempt failed.
    retry_at: Option<BootInstant>,
}

impl PendingMigration {
    /// Prepares to migrate the workloads in the opened store from engine `from` to engine `to`.
    pub fn new(
        config: &Config,
        opened: &OpenedStore,
        (from, to): (EngineKind, EngineKind),
    ) -> Self {
        let current = opened.records.iter().filter_map(|record| record.current.as_ref());
        let recorded = current
            .filter_map(|container| Some((container.run.as_ref()?.pid, container.id.clone()?)));
        let failed = migration_failures();
        Self {
            from,
            to,
            detector: EngineDetector::new(config, opened, Some(to)),
            target_engine: EngineHandle::default(),
            recorded_processes: recorded.collect(),
            retry_at: (failed > 0).then(|| now().instant + backoff::update_delay(failed)),
        }
    }

    /// Starts the thread that prepares the engine migration. When it is time to switch, the thread
    /// sends a value on `switch_sender`: true if the running workloads must be stopped first. The
    /// thread is never joined, because process exit may safely interrupt all of its work.
    pub fn start(self, context: &AgentContext, switch_sender: Sender<bool>) -> io::Result<()> {
        let context = context.clone();
        let prepare = move || {
            let mut images = BTreeMap::new();
            loop {
                let run_step = || Ok(self.step(&context, &mut images));
                match catch_panic("migrate to the new engine", run_step)
                    .unwrap_or(MigrationAction::Pause)
                {
                    MigrationAction::Switch(drain_first) => return switch_sender.send(drain_first),
                    MigrationAction::Continue => {}
                    MigrationAction::Pause => park_timeout(context.timing.retry.into()),
                }
            }
        };
        thread::spawn("changeover", prepare).map(drop)
    }

    fn step(
        &self,
        context: &AgentContext,
        images: &mut BTreeMap<Image, Result<(), MissingImage>>,
    ) -> MigrationAction {
        let (from, to) = (self.from.as_str(), self.to.as_str());
        let report = |text: String, volumes: Option<BTreeSet<String>>| {
            let text = format!("migration from {from} to {to} is pending: {text}");
            let progress = match volumes {
                Some(volumes) => MigrationProgress::AwaitingConfirmation(text, self.to, volumes),
                None => MigrationProgress::Waiting(text),
            };
            let _ = context.inbox.send(Message::Event(Event::Migration(progress)));
        };
        let engine =
            match self.detector.detect(&self.target_engine).and_then(|one| one.ping().map(|_| one))
            {
                Ok(engine) => engine,
                Err(error) => {
                    report(error.message, None);
                    return MigrationAction::Pause;
                }
            };
        let (status, statuses) = (context.status_cache.status(), context.status_cache.workloads());
        let running = statuses.iter().filter_map(|view| Some((view.pid, view.container.clone()?)));
        let mut processes = running.chain(self.recorded_processes.iter().cloned());
        let is_alive = |(pid, id): (u32, ContainerId)| {
            pid != 0 && cgroup::is_alive_in_container(Path::new("/proc"), pid, id.as_str())
        };
        let inputs = MigrationInputs {
            from: self.from,
            to: self.to,
            status: &status,
            workloads: &statuses,
            images,
            has_live_processes: !status.engine_up && processes.any(is_alive),
            retry_at: self.retry_at,
            now: now().instant,
            old_engine_wait: context.timing.old_engine_wait,
        };
        match migration::plan_migration(&inputs) {
            MigrationDecision::DrainAndSwitch => MigrationAction::Switch(true),
            MigrationDecision::SwitchWithoutDrain => MigrationAction::Switch(false),
            MigrationDecision::Wait(text) => {
                report(text, None);
                MigrationAction::Pause
            }
            MigrationDecision::AwaitConfirmation(text, volumes) => {
                report(text, Some(volumes));
                MigrationAction::Pause
            }
            MigrationDecision::EnsureImage(image, may_pull) => {
                report(format!("preparing image {} on {to}", image.name), None);
                let result =
                    self.ensure_image(context, engine, &image, may_pull).map_err(|error| {
                        let previous_failure =
                            images.get(&image).and_then(|before| before.as_ref().err());
                        MissingImage::after_failure(
                            previous_failure,
                            error.message,
                            may_pull,
                            now().instant,
                            context.timing.retry,
                        )
                    });
                images.insert(image, result);
                MigrationAction::Continue
            }
        }
    }

    fn ensure_image(
        &self,
        context: &AgentContext,
        engine: &Engine,
        image: &Image,
        may_pull: bool,
    ) -> Result<(), EngineError> {
        if engine.has_image(&image.name)? {
            return Ok(());
        }
        if !may_pull {
            let text = format!(
                "image {} is not present on {} and the pull policy is never; load it there",
                image.name,
                self.to.as_str()
            );
            return Err(EngineError::new(EngineErrorKind::ImageNotFound, "find image", "", text));
        }
        let auth = context.credentials.prepare_pull(engine, &image.name)?;
        engine.pull(registry_auth::pull_request(image, &auth), &Cancel::default(), &mut |_| {})?;
        if let Some(id) = engine.image_id(&image.name)? {
            let progress = MigrationProgress::ImagePulled(ImageId::new(id));
            let _ = context.inbox.send(Message::Event(Event::Migration(progress)));
        }
        engine.sync_images()
    }
}

/// The action that the migration thread takes after one iteration.
enum MigrationAction {
    /// Switch engines now. True if the running workloads must be stopped first.
    Switch(bool),
    /// Run the next iteration immediately.
    Continue,
    /// Sleep for the retry interval before the next iteration.
    Pause,
}

/// Records in the store that the workloads have moved from engine `from` to engine `to`. If the
/// write fails, nothing changes.
pub fn commit_migration(
    opened: OpenedStore,
    (from, to): (EngineKind, EngineKind),
) -> Result<(), AgentError> {
    let OpenedStore { mut store, records, migration: before, .. } = opened;
    let writes = migration::switch_engine_writes(records, &before, from, to);
    let commit = Commit { id: CommitId(0), changes_desired_state: false, writes };
    store.commit(&[commit], clock::boot_ms()).into_iter().collect::<Result<(), StoreError>>()?;
    log::warn!("switched container engine from {} to {}", from.as_str(), to.as_str());
    Ok(())
}
