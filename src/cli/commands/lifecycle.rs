//! `bargee start`, `stop`, `restart`, `rebuild`, `kill` and `rm`. Each submits one task per
//! workload and then waits for all of them. In a cluster, each waits for the workloads' instances.

mod stages;

use std::collections::{BTreeSet, VecDeque};

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::stages::Target;
use crate::api::http::query::encode;
use crate::api::wire::{
    Accepted, Action, AppliedWorkload, Change, ClusterAccepted, List, Task, Workload,
};
use crate::cli::application::ApplicationArg;
use crate::cli::client::{ApiError, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::volumes;
use crate::cli::wait::Blocker;
use crate::cli::wait::action::check_action;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::deploy::wait_for_rollouts;
use crate::cli::wait::instance::{StoredChange, name_of};
use crate::cli::wait::rollout::WaitFor;
use crate::cli::wait::task::wait_for_action;
use crate::domain::time::Millis;
use crate::limits;

pub(crate) mod delete;

const STOP_HELP: &str = "\
The workloads stay stopped until 'bargee start', regardless of restart policy and reboots.";

const REBUILD_HELP: &str = "\
A rebuild is an update to a new generation of the same manifest. It is ordered, verified, rolled \
back and retried like any other update, and the command waits like 'bargee deploy --wait'. \
Workloads that are stopped or have failed get a fresh start, and the restart count is reset. \
Images with the pull policy 'never' are not pulled.

With --cluster, the instances are rebuilt in the batches of a rollout, unless --node is given.";

const RESTART_HELP: &str = "\
With --cluster, the instances are restarted in the batches of a rollout, unless --node is given.";

const RM_HELP: &str = "\
Named volumes are always kept. Volumes that the image declares with VOLUME are kept unless they \
are empty. If running workloads depend on a workload, its removal is queued until they are gone, \
and the command exits with code 5.

With --cluster, a workload is removed from all of its nodes. --node can only remove an instance \
that is Unassigned.";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Start workloads
    Start(ScopedTargets),
    /// Stop workloads
    #[command(after_help = STOP_HELP)]
    Stop {
        #[command(flatten)]
        targets: ScopedTargets,
        /// Stop dependent workloads first
        #[arg(long)]
        cascade: bool,
    },
    /// Restart workloads
    #[command(after_help = RESTART_HELP)]
    Restart(ScopedTargets),
    /// Pull the images of workloads and recreate their containers
    #[command(after_help = REBUILD_HELP)]
    Rebuild {
        #[command(flatten)]
        targets: ScopedTargets,
        /// Wait up to TIME for all workloads to be ready [default: 2m]
        #[arg(
long,
value_name = "TIME",
require_equals = true,
conflicts_with_all = ["no_wait", "cluster"],
value_parser = parse_duration
)]
        wait: Option<Option<Millis>>,
        /// When a workload counts as ready [default: complete]
        #[arg(long, value_name = "STAGE", conflicts_with_all = ["no_wait", "cluster"])]
        wait_for: Option<WaitFor>,
    },
    /// Send a signal to workloads
    #[command(after_help = "If a container exits, its restart policy decides what happens next.")]
    Kill {
        #[command(flatten)]
        targets: Targets,
        /// Signal name or number [default: SIGKILL]
        #[arg(short, long)]
        signal: Option<String>,
    },
    /// Remove workloads and their containers
    #[command(after_help = RM_HELP)]
    #[command(mut_arg("names", |names| names.required_unless_present("application")))]
    Rm {
        #[command(flatten)]
        targets: ScopedTargets,
        /// Remove dependent workloads first
        #[arg(long)]
        cascade: bool,
        /// Do not wait for dependent workloads
        #[arg(short, long)]
        force: bool,
        /// Also delete the volumes that the image declares, with their data
        #[arg(long)]
        volumes: bool,
    },
}

#[derive(clap::Args)]
pub(crate) struct Targets {
    /// Workload names or UIDs
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Return as soon as the agent has accepted the request
    #[arg(long)]
    no_wait: bool,
}

#[derive(clap::Args)]
#[command(mut_arg("names", |names| names.required(false)))]
pub(crate) struct ScopedTargets {
    #[command(flatten)]
    targets: Targets,
    #[command(flatten)]
    application: ApplicationArg,
    #[command(flatten)]
    scope: Scope,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let stages = self.stages(cx)?;
        self.run_stages(cx, &stages)
    }

    fn run_stages(self, cx: &mut Context, stages: &[Vec<Target>]) -> Result {
        let (Targets { no_wait, .. }, scope) = self.targets();
        if scope.is_cluster() {
            return self.run_in_cluster(cx, &scope, stages, !no_wait);
        }
        let mut batch = Batch {
            command: &self,
            // The agent orders updates, but only those that it knows of.
            wait: !no_wait && self.action() != Action::Rebuild,
            submitted: VecDeque::new(),
            completed: Vec::new(),
            unfinished: BTreeSet::new(),
            errors: ErrorCollector::new(cx.io.stderr_style()),
        };
        for stage in stages {
            batch.wait_for_all(cx)?;
            stage.iter().try_for_each(|target| batch.submit(cx, target))?;
        }
        match self {
            Self::Rebuild { wait, wait_for, .. } if !no_wait => {
                batch.finish_updates(cx, wait_for.unwrap_or_default(), wait.flatten())
            }
            _ => batch.finish(cx),
        }
    }

    /// Returns the workloads to act on, grouped into stages. The command finishes one stage before
    /// it sends the requests for the next.
    fn stages(&self, cx: &mut Context) -> Result<Vec<Vec<Target>>> {
        let (Targets { names, .. }, scope) = self.targets();
        let application = self.scoped().map(|it| it.application.clone()).unwrap_or_default();
        let application = application.or_current_project(cx.io, names)?;
        let names: Vec<_> = names.iter().map(|name| application.qualify(name)).collect();
        project::reject_unresolvable(cx.io, &names)?;
        let mut names = project::resolve(cx, &scope, &names)?;
        // Skip duplicate workload names, because a second request for the same workload would
        // supersede the first.
        let mut seen = BTreeSet::new();
        names.retain(|name| seen.insert(name.clone()));
        if application.name().is_none() && self.action() == Action::Rebuild && names.len() > 1 {
            // A dependent must not be updated before the agent knows of its dependency's update.
            let key = |name: String| {
                let found = scope.instances(cx, &name).ok();
                found.and_then(|found| found.first().map(Workload::key)).unwrap_or(name)
            };
            let keys: Vec<_> = names.into_iter().map(key).collect();
            let workloads = scope.list(cx).map_err(|error| scope.error(error))?;
            return Ok(stages::plan(&workloads, &keys, self.action()));
        }
        if application.name().is_none() {
            return Ok(vec![names.into_iter().map(Target::named).collect()]);
        }
        let mut workloads = scope.list(cx).map_err(|error| scope.error(error))?;
        application.retain(&mut workloads)?;
        Ok(stages::plan(&workloads, &names, self.action()))
    }

    fn scoped(&self) -> Option<&ScopedTargets> {
        match self {
            Self::Start(scoped)
            | Self::Restart(scoped)
            | Self::Rebuild { targets: scoped, .. }
            | Self::Stop { targets: scoped, .. }
            | Self::Rm { targets: scoped, .. } => Some(scoped),
            Self::Kill { .. } => None,
        }
    }

    fn targets(&self) -> (&Targets, Scope) {
        match self {
            Self::Start(scoped)
            | Self::Restart(scoped)
            | Self::Rebuild { targets: scoped, .. }
            | Self::Stop { targets: scoped, .. }
            | Self::Rm { targets: scoped, .. } => (&scoped.targets, scoped.scope.clone()),
            Self::Kill { targets, .. } => (targets, Scope::default()),
        }
    }

    /// Like [`Self::run`], but after removing workloads also lists the volumes that they left
    /// behind.
    pub(crate) fn run_and_report_volumes(self, cx: &mut Context) -> Result {
        let (Targets { no_wait, .. }, scope) = self.targets();
        if self.action() != Action::Remove || *no_wait || scope.is_cluster() {
            return self.run(cx);
        }
        let before = volumes::workloads_before_removal(cx);
        let result = self.run(cx);
        // Ignore a failure to list the volumes, because it must not make the removal fail.
        let kept = volumes::left_behind(cx, &before).unwrap_or_default();
        volumes::report_kept(cx, &kept);
        result
    }

    fn action(&self) -> Action {
        match self {
            Self::Start(_) => Action::Start,
            Self::Stop { .. } => Action::Stop,
            Self::Restart(_) => Action::Restart,
            Self::Rebuild { .. } => Action::Rebuild,
            Self::Kill { .. } => Action::Kill,
            Self::Rm { .. } => Action::Remove,
        }
    }

    fn past_tense(&self) -> &'static str {
        match self {
            Self::Start(_) => "started",
            Self::Stop { .. } => "stopped",
            Self::Restart(_) => "restarted",
            Self::Rebuild { .. } => "rebuilt",
            Self::Kill { .. } => "signaled",
            Self::Rm { .. } => "removed",
        }
    }

    fn send<T: DeserializeOwned>(&self, cx: &mut Context, name: &str) -> Result<T, ApiError> {
        let (_, scope) = self.targets();
        let path = |suffix: String| scope.path(&(workload_path(name) + &suffix));
        match self {
            Self::Rm { cascade, force, volumes, .. } => {
                // An older agent that is still running rejects a parameter that it does not know.
                let volumes = if *volumes { "&volumes=true" } else { "" };
                cx.delete(&path(format!("?cascade={cascade}&force={force}{volumes}")))
            }
            Self::Stop { cascade, .. } => cx.post(&path(format!("/stop?cascade={cascade}")), b""),
            Self::Kill { signal: Some(signal), .. } => {
                cx.post(&path(format!("/kill?signal={}", encode(signal))), b"")
            }
            _ => cx.post(&path(format!("/{}", self.action())), b""),
        }
    }

    fn run_in_cluster(
        &self,
        cx: &mut Context,
        scope: &Scope,
        stages: &[Vec<Target>],
        wait: bool,
    ) -> Result {
        let (mut items, mut errors) = (Vec::new(), ErrorCollector::new(cx.io.stderr_style()));
        for stage in stages {
            items.extend(self.run_stage_in_cluster(cx, scope, stage, wait, &mut errors)?);
        }
        if cx.format.is_structured() {
            cx.print_data(&List { items })?;
        }
        errors.finish()
    }

    /// Sends the action (such as stop or restart) for each workload in `stage` to the cluster
    /// coordinator, then waits for the workloads' instances if `wait` is set.
    fn run_stage_in_cluster(
        &self,
        cx: &mut Context,
        scope: &Scope,
        stage: &[Target],
        wait: bool,
        errors: &mut ErrorCollector,
    ) -> Result<Vec<ClusterAccepted>> {
        let mut stored: Vec<(ClusterAccepted, Vec<Workload>)> = Vec::new();
        for Target { name, .. } in stage {
            match scope.instances(cx, name).and_then(|before| Ok((self.send(cx, name)?, before))) {
                Ok(request) => stored.push(request),
                Err(error) => errors.report(&scope.error(error), cx.io.stderr),
            }
        }
        let (action, accepted_ms) = (self.action(), cx.io.clock.now_ms());
        let mut staged = Vec::new();
        for (ClusterAccepted { key, uid, generation, .. }, before) in &stored {
            if !wait {
                cx.print_unless_structured(&format!("{key}: {action} accepted"))?;
                continue;
            }
            if let Some(generation) = *generation {
                let (key, uid, change) = (key.clone(), uid.clone(), Change::Replaced);
                staged.push(AppliedWorkload { key, uid, generation, change, ..Default::default() });
                continue;
            }
            let change = StoredChange { scope, uid, action: &action.to_string(), accepted_ms };
            let mut results =
                change.wait(cx, |cx, instance| check_action(cx, action, before, instance))?;
            if action == Action::Remove {
                for instance in before {
                    results.entry(name_of(instance)).or_insert(Ok(()));
                }
            } else if results.is_empty() {
                let message = format!("{key}: {action} was superseded by the workload's removal");
                errors.report(&CliError::new(Exit::Conflict, message), cx.io.stderr);
            }
            for (name, result) in results {
                match result {
                    Ok(()) => {
                        cx.print_unless_structured(&format!("{name} {}", self.past_tense()))?
                    }
                    Err(error) => errors.report(&error, cx.io.stderr),
                }
            }
        }
        if !staged.is_empty() {
            match wait_for_staged_rollouts(cx, &staged, WaitFor::default(), accepted_ms, None) {
                Ok(()) => staged.iter().try_for_each(|AppliedWorkload { key, .. }| {
                    cx.print_unless_structured(&format!("{key} {}", self.past_tense()))
                })?,
                Err(error) => errors.report(&error, cx.io.stderr),
            }
        }
        Ok(stored.into_iter().map(|(accepted, _)| accepted).collect())
    }
}

/// Stops the workloads `keys` on this device, each before its dependencies.
pub(super) fn stop_in_order(cx: &mut Context, keys: Vec<String>) -> Result {
    let stages = stages::plan(&Scope::default().list(cx)?, &keys, Action::Stop);
    let (application, scope) = Default::default();
    let targets =
        ScopedTargets { targets: Targets { names: keys, no_wait: false }, application, scope };
    Command::Stop { targets, cascade: false }.run_stages(cx, &stages)
}

#[derive(Serialize)]
struct SubmittedTask<'a> {
    name: &'a str,
    task: u64,
    revision: u64,
    #[serde(skip)]
    accepted_ms: u64,
}

/// The background tasks that one command, such as `bargee stop`, submits for its workloads. A
/// failure for one workload does not stop the others.
struct Batch<'a> {
    command: &'a Command,
    wait: bool,
    /// The tasks submitted to the agent that the command has not yet waited for, oldest first.
    submitted: VecDeque<SubmittedTask<'a>>,
    /// The finished background tasks, collected only for JSON and YAML output.
    completed: Vec<Task>,
    /// The names of the workloads whose action failed, or whose result the command did not wait
    /// for.
    unfinished: BTreeSet<&'a str>,
    errors: ErrorCollector,
}

impl<'a> Batch<'a> {
    /// Asks the agent to perform the command's action, such as a stop, on one workload. Retries
    /// while the agent's task queue is full.
    fn submit(&mut self, cx: &mut Context, target: &'a Target) -> Result {
        let name = target.name.as_str();
        // The agent remembers a limited number of finished tasks, so collect the oldest task's
        // result before submitting more.
        if self.wait && self.submitted.len() >= limits::TASK_QUEUE {
            self.wait_for_oldest(cx)?;
        }
        let deadline_ms = cx.io.clock.now_ms() + limits::TASK_WAIT_MS;
        let error = loop {
            match self.command.send(cx, name) {
                Ok(Accepted { task, revision }) => {
                    if let Some(other) = target.blocked_by(&self.unfinished).filter(|_| self.wait) {
                        let action = self.command.action();
                        cx.io.note(&format!("{name}: {action} accepted; it depends on {other}"));
                        self.unfinished.insert(name);
                        return Ok(());
                    }
                    let accepted_ms = cx.io.clock.now_ms();
                    self.submitted.push_back(SubmittedTask { name, task, revision, accepted_ms });
                    return Ok(());
                }
                Err(ApiError::Rejected(429, detail)) if cx.io.clock.now_ms() < deadline_ms => {
                    if let Some(blocker) = Blocker::current(cx) {
                        let (action, reason) = (self.command.action(), detail.message);
                        break blocker.error(&format!("{name}: {action} was rejected ({reason})"));
                    }
                }
                Err(error) => break error.into(),
            }
            if self.wait && !self.submitted.is_empty() {
                self.wait_for_oldest(cx)?;
            } else {
                cx.io.clock.sleep_ms(limits::RETRY_AFTER_S * 1_000);
            }
        };
        self.unfinished.insert(name);
        self.errors.report(&error, cx.io.stderr);
        Ok(())
    }

    fn wait_for_oldest(&mut self, cx: &mut Context) -> Result {
        let Some(oldest) = self.submitted.pop_front() else { return Ok(()) };
        match wait_for_action(cx, oldest.name, oldest.task, oldest.accepted_ms) {
            Ok(task) => self.report_success(cx, task)?,
            Err(error) => {
                self.unfinished.insert(oldest.name);
                self.errors.report(&error, cx.io.stderr);
            }
        }
        Ok(())
    }

    fn report_success(&mut self, cx: &mut Context, task: Task) -> Result {
        if cx.format.is_structured() {
            self.completed.push(task);
            return Ok(());
        }
        cx.io.println(&format!("{} {}", task.key, self.command.past_tense()))?;
        if !task.message.is_empty() {
            cx.io.note(&format!("{}: {}", task.key, task.message));
        }
        Ok(())
    }

    /// Waits for the updates that the submitted rebuilds have begun, as `deploy --wait` does.
    fn finish_updates(
        mut self,
        cx: &mut Context,
        wait_for: WaitFor,
        timeout: Option<Millis>,
    ) -> Result {
        let (submitted, mut updates) = (std::mem::take(&mut self.submitted), Vec::new());
        for SubmittedTask { name, .. } in &submitted {
            let workload: Workload = cx.get(&workload_path(name))?;
            let (key, Workload { uid, generation, .. }) = (workload.key(), workload);
            let change = Change::Replaced;
            updates.push(AppliedWorkload { key, uid, generation, change, ..Default::default() });
        }
        let start_ms = cx.io.clock.now_ms();
        wait_for_rollouts(cx, &updates, wait_for, start_ms, timeout)?;
        for (SubmittedTask { task, .. }, update) in submitted.iter().zip(updates) {
            // The task only adds a note, and does not survive a restart of the agent.
            let task = cx.get::<Task>(&format!("/v1/tasks/{task}")).ok();
            match task.filter(|task| task.key == update.key) {
                Some(task) => self.report_success(cx, task)?,
                None => cx.print_unless_structured(&format!("{} rebuilt", update.key))?,
            }
        }
        self.wait = true;
        self.finish(cx)
    }

    /// Waits for all submitted tasks, unless `--no-wait` was given.
    fn wait_for_all(&mut self, cx: &mut Context) -> Result {
        while self.wait && !self.submitted.is_empty() {
            self.wait_for_oldest(cx)?;
        }
        Ok(())
    }

    fn finish(mut self, cx: &mut Context) -> Result {
        self.wait_for_all(cx)?;
        if self.wait {
            if cx.format.is_structured() {
                cx.print_data(&List { items: self.completed })?;
            }
        } else if cx.format.is_structured() {
            cx.print_data(&List { items: self.submitted.into() })?;
        } else {
            let action = self.command.action();
            for SubmittedTask { name, task, .. } in self.submitted {
                cx.io.println(&format!("{name}: {action} accepted (task {task})"))?;
            }
        }
        self.errors.finish()
    }
}
