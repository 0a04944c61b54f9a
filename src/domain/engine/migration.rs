//! Migration to another container engine, used when the config names a different engine than the
//! one that has the containers.
//!
//! Workloads keep running on the old engine until the new one has all their images. Then all
//! workloads are stopped, the store forgets their containers, the old containers are removed, and
//! everything starts on the new engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{EngineKind, format_names};
use crate::domain::protocol::Write;
use crate::domain::record::{Desired, EngineMigration, WorkloadRecord};
use crate::domain::spec::{Image, MountSource, PullPolicy, RestartSpec, engine_support};
use crate::domain::status::{ConditionType, NodeStatus, State, WorkloadStatus};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::restart::backoff;

/// An image that the migration's target engine does not have yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingImage {
    /// Why the image is not available on the container engine being migrated to.
    pub reason: String,
    /// Number of failed attempts to get the image onto the container engine being migrated to.
    attempts: u32,
    /// Earliest time of the next attempt to get the image onto the container engine being migrated
    /// to.
    retry_at: BootInstant,
}

impl MissingImage {
    /// Records another failed attempt to get an image, adding to the attempts in `before`. A pull
    /// uses the network and backs off exponentially; a check for a local image is repeated after
    /// `retry`.
    pub fn after_failure(
        before: Option<&Self>,
        reason: String,
        is_pull: bool,
        now: BootInstant,
        retry: Millis,
    ) -> Self {
        let attempts = before.map_or(0, |before| before.attempts);
        let pause = backoff::restart_delay(RestartSpec::default(), attempts);
        let pause = if is_pull { pause } else { retry };
        Self { reason, attempts: attempts + 1, retry_at: now + pause }
    }
}

/// The inputs for deciding the next step of an engine migration, while the containers are still on
/// the old engine.
#[derive(Debug)]
pub struct MigrationInputs<'a> {
    /// The container engine to migrate from, which has the containers now.
    pub from: EngineKind,
    /// The engine to migrate to.
    pub to: EngineKind,
    /// The node status during an engine migration, while the agent is still connected to the old
    /// engine.
    pub status: &'a NodeStatus,
    /// Status of every workload.
    pub workloads: &'a [Arc<WorkloadStatus>],
    /// For each image checked so far, whether the container engine being migrated to has it, or why
    /// it does not.
    pub images: &'a BTreeMap<Image, Result<(), MissingImage>>,
    /// True if any container process is still alive, whether or not the old engine responds.
    pub has_live_processes: bool,
    /// When to try again, if the last migration attempt failed to stop all running containers.
    pub retry_at: Option<BootInstant>,
    /// The current time on the boot clock.
    pub now: BootInstant,
    /// How long an engine migration waits for the old container engine when it is unreachable.
    pub old_engine_wait: Millis,
}

/// The next step of an engine migration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationDecision {
    /// The migration to another container engine cannot proceed yet, for the given reason.
    Wait(String),
    /// Pause the engine migration and show the given message until the user confirms that these
    /// named volumes stay on the old engine.
    AwaitConfirmation(String, BTreeSet<String>),
    /// Make sure that the container engine being migrated to has this image.
    EnsureImage {
        /// The image that a workload needs on the container engine being migrated to.
        image: Image,
        /// False if the workload's pull policy is `never`, so the image must already be on the
        /// engine being migrated to.
        may_pull: bool,
    },
    /// Stop all running containers, then switch to the new engine.
    DrainAndSwitch,
    /// Switch to the new container engine without stopping workloads first, because the old engine
    /// is unreachable and none of its containers run.
    SwitchWithoutDrain,
}

/// Decides the next step of an engine migration. Call this only once the new engine responds.
pub fn plan_migration(inputs: &MigrationInputs) -> MigrationDecision {
    use MigrationDecision::Wait;
    let (from, to) = (inputs.from.as_str(), inputs.to.as_str());
    let status = inputs.status;
    if status.quiesced.is_some() {
        return Wait("reconciliation is paused; run `bargee resume` to continue".to_owned());
    }
    // Workloads that never ran on the old engine do not block the engine migration. Recognize them
    // by an observed generation of 0. A missing container proves nothing, because on some engines
    // the exited container is removed before each restart.
    let must_migrate = |workload: &&Arc<WorkloadStatus>| {
        let is_done = workload.state == State::SucceededOk && workload.cron.is_none();
        let should_run = workload.desired == Desired::Running && !is_done;
        should_run && workload.observed_generation != 0
    };
    for workload in inputs.workloads.iter().filter(must_migrate) {
        let (key, spec) = (&workload.manifest.key, &workload.manifest.spec);
        if let Some(row) = engine_support::unsupported(spec, inputs.to).next() {
            return Wait(format!("{key}: {} {}", row.field, row.unsupported_message(inputs.to)));
        }
        if workload.rollout.failed_update.is_some() {
            return Wait(format!(
                "{key}: its update has failed; deploy a fixed manifest or run `bargee rollback {key}`"
            ));
        }
        if workload.rollout.is_verifying {
            return Wait(format!(
                "{key}: its update is not stable yet, and the previous generation exists only on \
                 {from}"
            ));
        }
        if workload.reason.awaits_window() {
            return Wait(format!(
                "{key}: its update waits for an update window, and the running generation exists \
                 only on {from}"
            ));
        }
        let image = Image { digest: workload.rollout.digest.clone(), ..spec.image_ref() };
        match inputs.images.get(&image) {
            Some(Ok(())) => {}
            Some(Err(missing)) if missing.retry_at > inputs.now => {
                let (image, to, reason) = (&spec.image, inputs.to.as_str(), &missing.reason);
                return Wait(format!("{key}: failed to provide {to} with image {image}: {reason}"));
            }
            _ => {
                let may_pull = spec.pull != PullPolicy::Never;
                return MigrationDecision::EnsureImage { image, may_pull };
            }
        }
    }
    let volumes: BTreeSet<String> =
        inputs.workloads.iter().filter_map(|workload| describe_volumes(workload)).collect();
    if !volumes.is_subset(&status.abandoned_volumes) {
        let volume_names: Vec<String> = volumes.iter().cloned().collect();
        let text = format!(
            "named volumes and their data will stay on {from}: {}; copy any data you need, then \
             run `bargee confirm EngineMigrationPending` to migrate with empty volumes on {to}",
            format_names(&volume_names)
        );
        return MigrationDecision::AwaitConfirmation(text, volumes);
    }
    if status.recovering.is_some() || status.conditions.contains(ConditionType::StoreWriteFailed) {
        return Wait("the agent's database is recovering or cannot be written".to_owned());
    }
    match status.unreachable_since {
        None if inputs.retry_at.is_some_and(|at| at > inputs.now) => {
            let minutes = backoff::update_delay(u32::MAX).0 / 60_000;
            Wait(format!(
                "failed to stop all containers on {from} (see the log); retrying within {minutes} \
                 minutes, or when the agent restarts"
            ))
        }
        None if status.engine_up && status.listed => MigrationDecision::DrainAndSwitch,
        Some(_) if inputs.has_live_processes => Wait(format!(
            "{from} is unreachable but its containers are still running; start it so that they \
             can be stopped"
        )),
        Some(since) if inputs.now.since(since) >= inputs.old_engine_wait => {
            MigrationDecision::SwitchWithoutDrain
        }
        _ => Wait(format!(
            "{from} is unreachable; waiting up to {} for it to come back",
            inputs.old_engine_wait
        )),
    }
}

/// Describes a workload's volumes as `application/name (volume, ...)`. The volumes are listed even
/// if the workload has no container, because they outlive both containers and workloads.
fn describe_volumes(status: &WorkloadStatus) -> Option<String> {
    let names = status.manifest.spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(name.as_str()),
        MountSource::Host { .. } => None,
    });
    let anonymous_volumes = status.container.anonymous_volumes.iter().map(String::as_str);
    let names: Vec<&str> = names.chain(anonymous_volumes).collect();
    let is_left_behind = status.desired != Desired::Deleted && !names.is_empty();
    is_left_behind.then(|| format!("{} ({})", status.manifest.key, names.join(", ")))
}

/// Returns the store writes that switch from engine `from` to engine `to`, after all containers on
/// `from` have stopped. The writes detach each workload from its containers and list those
/// containers for removal.
pub fn switch_engine_writes(
    records: Vec<WorkloadRecord>,
    before: &EngineMigration,
    from: EngineKind,
    to: EngineKind,
) -> Vec<Write> {
    let containers = records.iter().flat_map(WorkloadRecord::containers);
    let names = containers.map(|container| container.name.to_string()).collect();
    let mut migration = before.clone();
    migration.old_engines.insert(from, names);
    migration.old_engines.remove(&to);
    let rows = records.into_iter().map(|mut record| {
        record.detach_containers();
        Write::Update(Arc::new(record))
    });
    rows.chain([Write::SetEngineKind(to), Write::SetEngineMigration(migration)]).collect()
}

impl WorkloadRecord {
    /// Makes a workload record forget its containers for an engine migration. The current
    /// container's spec is kept to recreate it from, so the migration does not count as a restart
    /// and finished jobs do not run again.
    fn detach_containers(&mut self) {
        if let Some(current) = &mut self.current {
            current.id = None;
            current.run = None;
        }
        self.next = None;
        self.previous = None;
        self.retired.clear();
        self.revision.image_id = None;
        self.requests.stop = None;
        self.engine_lost_since = None;
    }
}
