//! Going over to another engine on purpose: the config names one, the containers are on another.
//!
//! Everything goes on where it is until the new engine has what is needed. Then all is stopped, as
//! in a drain, the store forgets the containers, what is left of them is removed, and everything
//! starts on the new engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::backoff;
use super::declared::{Image, MountSource, PullPolicy, RestartSpec};
use super::directory::format_names;
use super::effect::Write;
use super::fields;
use super::gather::Gather;
use super::names::EngineKind;
use super::pulled::ManagedImages;
use super::record::{Desired, WorkloadRecord};
use super::time::{BootInstant, Millis};
use super::view::{NodeStatus, State, WorkloadStatus};

/// What the store knows of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EngineMigration {
    /// Engines that were left, and the containers that they may still have.
    pub old_engines: BTreeMap<EngineKind, Vec<String>>,
    /// Images that bargee pulled onto the engine that it is going over to.
    pub pulled_images: ManagedImages,
}

impl EngineMigration {
    /// As text, for the store: a line for each engine, and one for the images.
    pub fn to_text(&self) -> String {
        let line = |(from, names): (&EngineKind, &Vec<String>)| {
            format!("left {} {}\n", from.as_str(), names.join(" "))
        };
        let mut text: String = self.old_engines.iter().map(line).collect();
        if self.pulled_images != ManagedImages::default() {
            text.push_str(&format!("brought {}\n", self.pulled_images.to_text()));
        }
        text
    }

    /// The inverse of [`Changeover::to_text`]. What cannot be read is left out.
    pub fn parse(text: &str) -> Self {
        let mut migration = Self::default();
        for line in text.lines() {
            if let Some(images) = line.strip_prefix("brought ") {
                migration.pulled_images = ManagedImages::parse(images);
            }
            let mut words = line.split_whitespace();
            let (keyword, engine) = (words.next(), words.next().and_then(EngineKind::parse));
            if let (Some("left"), Some(from)) = (keyword, engine) {
                migration.old_engines.insert(from, words.map(str::to_owned).collect());
            }
        }
        migration
    }

    /// The engine to work with, and the one to go over to. `wanted` is that of the config, `known`
    /// the one that the containers are on.
    pub fn select_engines(
        &mut self,
        configured: Option<EngineKind>,
        known: Option<EngineKind>,
        has_workloads: bool,
    ) -> (Option<EngineKind>, Option<EngineKind>) {
        let is_migration =
            has_workloads && known.is_some() && configured.is_some() && configured != known;
        let (active, to) =
            if is_migration { (known, configured) } else { (configured.or(known), None) };
        // What is made there from now on must not be taken for what was left.
        self.old_engines.retain(|left, _| Some(*left) != active);
        (active, to)
    }
}

/// An image that the new engine does not have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingImage {
    /// Why.
    pub reason: String,
    /// Tries to bring it that failed.
    attempts: u32,
    /// The next one comes at this time.
    retry_at: BootInstant,
}

impl MissingImage {
    /// Records another failed attempt after those in `before`. A pull uses the network and backs
    /// off exponentially; a check for a local image is repeated after `retry`.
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

/// What is known while the containers are still on the engine before.
#[derive(Debug)]
pub struct MigrationInputs<'a> {
    /// The engine that they are on.
    pub from: EngineKind,
    /// The one that is wanted.
    pub to: EngineKind,
    /// The agent, which works with the engine before.
    pub status: &'a NodeStatus,
    /// Its workloads.
    pub workloads: &'a [Arc<WorkloadStatus>],
    /// Images that were looked for on the new engine: it has them, or why not.
    pub images: &'a BTreeMap<Image, Result<(), MissingImage>>,
    /// Processes of the containers live, whatever their engine does.
    pub has_live_processes: bool,
    /// What runs could not be stopped at the last try, and the next one comes at this time.
    pub retry_at: Option<BootInstant>,
    /// The boot clock.
    pub now: BootInstant,
    /// How long to wait for the old engine when it is unreachable.
    pub old_engine_wait: Millis,
}

/// What is done next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationDecision {
    /// Nothing yet; why not.
    Wait(String),
    /// The same, until somebody confirms that these named volumes stay behind.
    AwaitConfirmation(String, BTreeSet<String>),
    /// See to it that the new engine has this image, and pull it if that is allowed.
    EnsureImage(Image, bool),
    /// Stop what runs, and go over.
    DrainAndSwitch,
    /// Go over: the engine before is away, and nothing of it runs.
    SwitchWithoutDrain,
}

/// Decides what is done next, once the new engine answers.
pub fn plan_migration(inputs: &MigrationInputs) -> MigrationDecision {
    let (from, to) = (inputs.from.as_str(), inputs.to.as_str());
    let status = inputs.status;
    if status.quiesced.is_some() {
        return MigrationDecision::Wait(
            "reconciliation is paused; run `bargee resume` to continue".to_owned(),
        );
    }
    // What never ran here is not waited for. There need not be a container now: some run once.
    let must_migrate = |view: &&Arc<WorkloadStatus>| {
        let should_run = view.desired == Desired::Running && view.state != State::SucceededOk;
        should_run && view.observed_generation != 0
    };
    for view in inputs.workloads.iter().filter(must_migrate) {
        let (key, spec) = (&view.manifest.key, &view.manifest.spec);
        if let Some(row) = fields::unsupported(spec, inputs.to).next() {
            return MigrationDecision::Wait(format!(
                "{key}: {} {}",
                row.field,
                row.unsupported_message(inputs.to)
            ));
        }
        if view.is_verifying_rollout || view.failed_update.is_some() {
            return MigrationDecision::Wait(format!(
                "{key}: its update is not stable yet, and the previous revision exists only on \
                 {from}"
            ));
        }
        match inputs.images.get(&spec.image_ref()) {
            Some(Ok(())) => {}
            Some(Err(missing)) if missing.retry_at > inputs.now => {
                return MigrationDecision::Wait(format!("{key}: {}", missing.reason));
            }
            _ => {
                return MigrationDecision::EnsureImage(
                    spec.image_ref(),
                    spec.pull != PullPolicy::Never,
                );
            }
        }
    }
    let volumes: BTreeSet<String> =
        inputs.workloads.iter().filter_map(|view| describe_volumes(view)).gather();
    if !volumes.is_subset(&status.abandoned_volumes) {
        let volume_names: Vec<String> = volumes.iter().cloned().collect();
        let text = format!(
            "named volumes and their data will stay on {from}: {}; copy any data you need, then \
             run `bargee confirm engineChange` to migrate with empty volumes on {to}",
            format_names(&volume_names)
        );
        return MigrationDecision::AwaitConfirmation(text, volumes);
    }
    if status.recovering.is_some() || status.conditions.contains_key("storeFailing") {
        return MigrationDecision::Wait("the store is recovering or cannot be written".to_owned());
    }
    match status.unreachable_since {
        None if inputs.retry_at.is_some_and(|at| at > inputs.now) => {
            MigrationDecision::Wait(format!(
                "failed to stop all containers on {from} (see the log); retrying within an hour, \
                 or when the agent restarts"
            ))
        }
        None if status.engine_up && status.listed => MigrationDecision::DrainAndSwitch,
        Some(_) if inputs.has_live_processes => MigrationDecision::Wait(format!(
            "{from} is unreachable but its containers are still running; start it so that they \
             can be stopped"
        )),
        Some(since) if inputs.now.since(since) >= inputs.old_engine_wait => {
            MigrationDecision::SwitchWithoutDrain
        }
        _ => MigrationDecision::Wait(format!(
            "{from} is unreachable; waiting up to a minute for it to come back"
        )),
    }
}

/// The named volumes of a workload, after its name. They may be there without a container: they
/// outlive it, and even the workload.
fn describe_volumes(status: &WorkloadStatus) -> Option<String> {
    let names = status.manifest.spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(name.as_str()),
        MountSource::Host { .. } => None,
    });
    let names: Vec<&str> = names.collect();
    let is_left_behind = status.desired != Desired::Deleted && !names.is_empty();
    is_left_behind.then(|| format!("{} ({})", status.manifest.key, names.join(", ")))
}

/// The engine `from` is left for `to`, with everything that runs on it stopped: the workloads
/// without their containers, and what is to be removed there.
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
    /// Its containers are no more. What stood for it is kept as what it is made anew from, so that
    /// nothing is counted, and what is done stays done.
    fn detach_containers(&mut self) {
        if let Some(current) = &mut self.current {
            current.id = None;
            current.run = None;
        }
        self.next = None;
        self.previous = None;
        self.retired.clear();
        self.stop_request = None;
        self.engine_lost_since = None;
    }
}
