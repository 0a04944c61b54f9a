//! Implements `bargee rollout`, which shows and controls the staged rollouts of cluster workloads.

use super::history::{HistoryArgs, RollbackArgs};
use crate::api::http::query::encode;
use crate::api::wire::{
    AppliedWorkload, Change, ClusterRelease, ClusterRollout, List, MessageResponse,
};
use crate::cli::application::ApplicationArg;
use crate::cli::client::{ApiError, rollout_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::domain::time::Millis;

const HELP: &str = "\
A cluster releases each new generation of a workload in batches of nodes, as set by spec.rollout. \
The workloads that one deploy changes in an application are a release: they share the batches, and \
are paused, resumed and undone together. These commands always go to a coordinator. For the \
workloads of a single device, use 'bargee history' and 'bargee rollback'.

Examples:
  bargee rollout status
  bargee rollout status --application shop --wait
  bargee rollout undo web --to 3 --wait";

const STATUS_HELP: &str = "\
With --wait, the command exits with 0 when the rollout is complete and the reachable instances are \
ready, with 1 if the rollout or an instance is failing, and with 5 if an operator has paused it.";

const UNDO_HELP: &str = "\
The earlier manifest becomes a new generation, and is rolled out like any other. Nodes that still \
run that manifest keep their containers.";

/// Show and control the staged rollouts of cluster workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
    // Accepted because the other commands need it to address a cluster.
    #[arg(long = "cluster", global = true, hide = true)]
    _cluster: bool,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the progress of a workload's or an application's rollout, or of all rollouts
    #[command(after_help = STATUS_HELP)]
    Status {
        #[command(flatten)]
        target: TargetArgs,
        /// Follow the rollout for up to TIME [default: as long as it advances]
        #[arg(long, short, alias = "watch", value_name = "TIME")]
        #[arg(require_equals = true, value_parser = parse_duration)]
        wait: Option<Option<Millis>>,
    },
    /// Release no further batches
    Pause(TargetArgs),
    /// Continue a paused rollout
    Resume(TargetArgs),
    /// Roll out the earlier manifests of a release again
    #[command(after_help = UNDO_HELP)]
    Undo {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        args: RollbackArgs,
    },
    /// List the recent generations of a workload's manifest
    History {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        args: HistoryArgs,
    },
}

// This is not a doc comment, because clap would show that as help text.
#[derive(clap::Args)]
struct TargetArgs {
    /// Workload name or UID
    name: Option<String>,
    #[command(flatten)]
    application: ApplicationArg,
}

/// The subject of a command.
enum Target {
    Workload(String),
    Application(String),
}

impl TargetArgs {
    fn resolve(&self, cx: &mut Context) -> Result<Target> {
        match (&self.name, self.application.name()) {
            (Some(name), _) => {
                let name = self.application.qualify(name);
                project::reject_unresolvable(cx.io, std::slice::from_ref(&name))?;
                project::resolve_one(cx, &Scope::without_node(true), &name).map(Target::Workload)
            }
            (None, Some(application)) => Ok(Target::Application(application.to_owned())),
            (None, None) => {
                Err(CliError::new(Exit::Usage, "name a workload, or use '--application APP'"))
            }
        }
    }
}

impl Target {
    fn path(&self) -> String {
        match self {
            Self::Workload(name) => rollout_path(name),
            Self::Application(name) => application_path(name),
        }
    }
}

fn application_path(name: &str) -> String {
    format!("/v1/cluster/applications/{}/rollout", encode(name))
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        self.command.run(cx).map_err(|error| explain_standalone(cx, error))
    }
}

impl Command {
    fn run(self, cx: &mut Context) -> Result {
        let scope = Scope::without_node(true);
        match self {
            Self::Status { target, wait } => match (target.resolve(cx), wait) {
                (Err(CliError { exit: Exit::Usage, .. }), None) => list(cx),
                (target, None) => status(cx, &target?),
                (target, Some(timeout)) => follow(cx, &target?, timeout),
            },
            Self::Pause(target) => target.resolve(cx).and_then(|it| control(cx, &it, "pause")),
            Self::Resume(target) => target.resolve(cx).and_then(|it| control(cx, &it, "resume")),
            Self::Undo { target, args } => match target.resolve(cx)? {
                Target::Workload(name) => args.run(cx, &scope, &name, false),
                Target::Application(name) => args.undo_release(cx, &application_path(&name)),
            },
            Self::History { target, args } => match target.resolve(cx)? {
                Target::Workload(name) => args.run(cx, &scope, &name),
                Target::Application(name) => {
                    let members = release(cx, &name)?.workloads.into_iter();
                    args.run_for_all(cx, members.map(|member| member.key).collect())
                }
            },
        }
    }
}

/// Points the user of an agent that is not in a cluster to the commands for a single device.
fn explain_standalone(cx: &mut Context, error: CliError) -> CliError {
    if error.exit == Exit::Conflict && cx.status().is_ok_and(|status| status.cluster.is_none()) {
        return error.with_hint("on a single device, use `bargee history` and `bargee rollback`");
    }
    error
}

fn to_cli_error(error: ApiError) -> CliError {
    Scope::without_node(true).error(error)
}

fn control(cx: &mut Context, target: &Target, action: &str) -> Result {
    let path = format!("{}:{action}", target.path());
    let done: MessageResponse = cx.post(&path, b"").map_err(to_cli_error)?;
    cx.print_data_or(&done, &done.message)
}

fn release(cx: &mut Context, application: &str) -> Result<ClusterRelease> {
    cx.get(&application_path(application)).map_err(to_cli_error)
}

fn list(cx: &mut Context) -> Result {
    let all: List<ClusterRollout> = cx.get("/v1/cluster/rollouts").map_err(to_cli_error)?;
    if cx.format.is_structured() {
        return cx.print_data(&all);
    }
    print_table(cx, all.items)
}

fn print_table(cx: &mut Context, rollouts: Vec<ClusterRollout>) -> Result {
    let rows = rollouts.into_iter().map(|rollout| {
        let needs_attention = rollout.reason.is_some()
            || rollout.failed + rollout.left_out() > 0
            || rollout.total == 0
            || !rollout.is_in_progress() && rollout.updated < rollout.total;
        [
            rollout.key,
            rollout.generation.to_string(),
            rollout.phase.to_string(),
            format!("{}/{}", rollout.updated, rollout.total),
            rollout.failed.to_string(),
            rollout.unreachable.to_string(),
            if needs_attention { rollout.message } else { String::new() },
        ]
    });
    let header = ["NAME", "GENERATION", "PHASE", "UPDATED", "FAILED", "UNREACHABLE", "MESSAGE"];
    cx.print_table(header, rows.collect())
}

fn status(cx: &mut Context, target: &Target) -> Result {
    let Target::Application(name) = target else {
        let rollout: ClusterRollout = cx.get(&target.path()).map_err(to_cli_error)?;
        return cx.print_data_or_fields(&rollout, fields("workload", &rollout));
    };
    let release = release(cx, name)?;
    cx.print_data_or_fields(&release, fields("application", &release.summary))?;
    if cx.format.is_structured() {
        return Ok(());
    }
    cx.io.println("")?;
    print_table(cx, release.workloads)
}

/// Waits for the rollouts of `target`, which for a workload are those of its whole release.
fn follow(cx: &mut Context, target: &Target, timeout: Option<Millis>) -> Result {
    let rollouts = match target {
        Target::Application(name) => release(cx, name)?.workloads,
        Target::Workload(name) => {
            let named: ClusterRollout = cx.get(&rollout_path(name)).map_err(to_cli_error)?;
            match named.key.split_once('/').filter(|_| !named.release.is_empty()) {
                Some((application, _)) => {
                    let mut all = release(cx, application)?.workloads;
                    all.retain(|other| named.release.contains(&other.key));
                    all
                }
                None => vec![named],
            }
        }
    };
    let items = rollouts.into_iter().map(|rollout| {
        let ClusterRollout { key, uid, generation, failed_generation, .. } = rollout;
        // An automatic rollback is part of the failed generation's rollout, so it ends in an error.
        let generation = if failed_generation == 0 { generation } else { failed_generation };
        AppliedWorkload { key, uid, generation, change: Change::Unchanged, ..Default::default() }
    });
    let (items, start_ms): (Vec<_>, _) = (items.collect(), cx.io.clock.now_ms());
    let result = wait_for_staged_rollouts(cx, &items, WaitFor::Complete, start_ms, timeout);
    if cx.format.is_structured() {
        // The result of the wait matters more than a failure to show the final status.
        status(cx, target).ok();
    }
    result
}

/// Returns the lines that describe `rollout`. `subject` is the label of its key.
fn fields(subject: &'static str, rollout: &ClusterRollout) -> Vec<(&'static str, String)> {
    let ClusterRollout { total, updated, updating, waiting, failed, .. } = rollout;
    let unless_zero = |number: u64| if number == 0 { String::new() } else { number.to_string() };
    let mut nodes = format!(
        "{updated} of {total} updated, {updating} updating, {waiting} waiting, {failed} failed"
    );
    rollout.left_out_counts().for_each(|count| nodes += &format!(", {count}"));
    let mut fields = vec![
        (subject, rollout.key.clone()),
        ("release", rollout.release.join(", ")),
        ("generation", unless_zero(rollout.generation)),
        ("digest", rollout.image_digest.clone()),
        ("stable", unless_zero(rollout.stable_generation)),
        ("phase", rollout.phase.to_string()),
        ("reason", rollout.reason.map(|reason| reason.to_string()).unwrap_or_default()),
        ("message", rollout.message.clone()),
        ("batch", unless_zero(rollout.batch.into())),
        ("nodes", nodes),
    ];
    fields.extend(rollout.missing.iter().map(|one| ("missing", one.message.clone())));
    let failures = rollout.failures.iter();
    fields.extend(failures.map(|one| ("failed", format!("{}: {}", one.node, one.message))));
    fields.retain(|(_, value)| !value.is_empty());
    fields
}
