//! Implements `bargee rollout`, which shows and controls the staged rollouts of cluster workloads.

use super::history::{HistoryArgs, RollbackArgs};
use crate::api::wire::{AppliedWorkload, Change, ClusterRollout, List, MessageResponse};
use crate::cli::client::{ApiError, rollout_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::scope::Scope;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::cli::wait::staged::unreachable_nodes;
use crate::domain::time::Millis;

const HELP: &str = "\
A cluster releases each new generation of a workload in batches of nodes, as set by spec.rollout. \
These commands always go to a coordinator. For the workloads of a single device, use 'bargee \
history' and 'bargee rollback'.

Examples:
  bargee rollout status
  bargee rollout status web --wait
  bargee rollout undo web --to 3 --wait";

const STATUS_HELP: &str = "\
With --wait, the command exits with 0 when the rollout is complete and the reachable instances are \
ready, with 1 if the rollout fails, and with 5 if an operator has paused it.";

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
    /// Show the progress of a workload's rollout, or of all rollouts
    #[command(after_help = STATUS_HELP)]
    Status {
        /// Workload name or UID
        name: Option<String>,
        /// Follow the rollout for up to TIME [default: as long as it advances]
        #[arg(long, short, alias = "watch", value_name = "TIME")]
        #[arg(require_equals = true, requires = "name", value_parser = parse_duration)]
        wait: Option<Option<Millis>>,
    },
    /// Release no further batches
    Pause {
        /// Workload name or UID
        name: String,
    },
    /// Continue a paused rollout
    Resume {
        /// Workload name or UID
        name: String,
    },
    /// Roll out an earlier manifest of a workload again
    #[command(after_help = UNDO_HELP)]
    Undo(RollbackArgs),
    /// List the recent generations of a workload's manifest
    History(HistoryArgs),
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let scope = Scope::without_node(true);
        let result = match self.command {
            Command::Status { name: None, .. } => list(cx),
            Command::Status { name: Some(name), wait } => status(cx, &name, wait),
            Command::Pause { name } => control(cx, &name, "pause"),
            Command::Resume { name } => control(cx, &name, "resume"),
            Command::Undo(args) => args.run(cx, &scope, false),
            Command::History(args) => args.run(cx, &scope),
        };
        result.map_err(|error| explain_standalone(cx, error))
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

fn control(cx: &mut Context, name: &str, action: &str) -> Result {
    let path = format!("{}:{action}", rollout_path(name));
    let done: MessageResponse = cx.post(&path, b"").map_err(to_cli_error)?;
    cx.print_data_or(&done, &done.message)
}

fn list(cx: &mut Context) -> Result {
    let all: List<ClusterRollout> = cx.get("/v1/cluster/rollouts").map_err(to_cli_error)?;
    if cx.format.is_structured() {
        return cx.print_data(&all);
    }
    let rows = all.items.into_iter().map(|rollout| {
        [
            rollout.key,
            rollout.generation.to_string(),
            rollout.phase.to_string(),
            format!("{}/{}", rollout.updated, rollout.total),
            rollout.failed.to_string(),
            rollout.unreachable.to_string(),
            rollout.reason.map(|_| rollout.message).unwrap_or_default(),
        ]
    });
    let header = ["NAME", "GENERATION", "PHASE", "UPDATED", "FAILED", "UNREACHABLE", "MESSAGE"];
    cx.print_table(header, rows.collect())
}

fn status(cx: &mut Context, name: &str, wait: Option<Option<Millis>>) -> Result {
    let rollout: ClusterRollout = cx.get(&rollout_path(name)).map_err(to_cli_error)?;
    let Some(timeout) = wait else { return cx.print_data_or_fields(&rollout, fields(&rollout)) };
    let ClusterRollout { key, uid, generation, failed_generation, .. } = rollout;
    // An automatic rollback is part of the failed generation's rollout, so it ends in an error.
    let generation = if failed_generation == 0 { generation } else { failed_generation };
    let path = rollout_path(&uid);
    let item =
        AppliedWorkload { key, uid, generation, change: Change::Unchanged, ..Default::default() };
    let start_ms = cx.io.clock.now_ms();
    let result = wait_for_staged_rollouts(cx, &[item], WaitFor::Complete, start_ms, timeout);
    if cx.format.is_structured()
        && let Ok(last) = cx.get::<ClusterRollout>(&path)
    {
        cx.print_data(&last)?;
    }
    result
}

fn fields(rollout: &ClusterRollout) -> Vec<(&'static str, String)> {
    let ClusterRollout { total, updated, updating, waiting, failed, unreachable, .. } = rollout;
    let unless_zero = |number: u64| if number == 0 { String::new() } else { number.to_string() };
    let nodes = format!(
        "{total} total, {updated} updated, {updating} updating, {waiting} waiting, {failed} \
         failed, {unreachable} unreachable"
    );
    let mut fields = vec![
        ("workload", rollout.key.clone()),
        ("generation", rollout.generation.to_string()),
        ("digest", rollout.image_digest.clone()),
        ("stable", unless_zero(rollout.stable_generation)),
        ("phase", rollout.phase.to_string()),
        ("reason", rollout.reason.map(|reason| reason.to_string()).unwrap_or_default()),
        ("message", rollout.message.clone()),
        ("batch", unless_zero(rollout.batch.into())),
        ("nodes", nodes),
        ("unreachable", unreachable_nodes(rollout)),
    ];
    let failures = rollout.failures.iter();
    fields.extend(failures.map(|one| ("failed", format!("{}: {}", one.node, one.message))));
    fields.retain(|(_, value)| !value.is_empty());
    fields
}
