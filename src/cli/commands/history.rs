//! Implements `bargee history` and `bargee rollback`, which list a workload's earlier manifests and
//! apply one of them again. With `--cluster`, they are `rollout history` and `rollout undo`.

use serde::de::IgnoredAny;

use crate::api::wire::{Applied, Change, HistoryEntry, List};
use crate::cli::client::{ApiError, rollout_path, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::output::changes;
use crate::cli::scope::Scope;
use crate::cli::text::join_nonempty;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::deploy::wait_for_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::domain::time::Millis;
use crate::util::rfc3339;
use crate::util::text::join_limited;

/// Maximum number of changed manifest fields that `bargee history` lists for one generation.
const MAX_FIELDS_LISTED: usize = 4;

const HISTORY_HELP: &str = "\
The agent keeps the last 10 generations of each workload. STATUS is 'current' for the desired \
generation, 'running' for the one that the container runs, and 'failed' for an update that was \
rolled back. With '-o yaml', the old and new values of the changed fields are shown too.";

const ROLLBACK_HELP: &str = "\
The earlier manifest becomes a new generation, and is rolled out like any other update. If its \
tag has moved since, the earlier image returns, and polls ignore the tag until it moves again. \
Volumes are not restored, and secret files have their present content. Without --cluster, only \
workloads from 'bargee deploy' on this device can be rolled back.";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List the recent generations of a workload's manifest
    #[command(after_help = HISTORY_HELP)]
    History {
        #[command(flatten)]
        args: HistoryArgs,
        /// Use the workloads of the cluster instead of this device's
        #[arg(long)]
        cluster: bool,
    },
    /// Apply an earlier manifest of a workload again
    #[command(after_help = ROLLBACK_HELP)]
    Rollback {
        #[command(flatten)]
        args: RollbackArgs,
        /// Allow memory reservations to exceed the node's capacity
        #[arg(long, conflicts_with = "cluster")]
        overcommit: bool,
        /// Use the workloads of the cluster instead of this device's
        #[arg(long)]
        cluster: bool,
    },
}

#[derive(clap::Args)]
pub(crate) struct HistoryArgs {
    /// Workload name or UID
    name: String,
    /// Print the manifest of this generation
    #[arg(long, alias = "revision", value_name = "N")]
    generation: Option<u64>,
}

#[derive(clap::Args)]
pub(crate) struct RollbackArgs {
    /// Workload name or UID
    name: String,
    /// Generation to restore [default: the newest different one that did not fail]
    #[arg(long, alias = "to-revision", value_name = "N")]
    to: Option<u64>,
    /// Wait up to TIME for the workload to be ready [default: as for deploy]
    #[arg(long, value_name = "TIME", require_equals = true, value_parser = parse_duration)]
    wait: Option<Option<Millis>>,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::History { args, cluster } => args.run(cx, &Scope::without_node(cluster)),
            Self::Rollback { args, overcommit, cluster } => {
                args.run(cx, &Scope::without_node(cluster), overcommit)
            }
        }
    }
}

impl HistoryArgs {
    pub(super) fn run(self, cx: &mut Context, scope: &Scope) -> Result {
        let path = scope.path(&format!("{}/history", workload_path(&self.name)));
        let history = cx.get(&path).map_err(|error| scope.error(error))?;
        match self.generation {
            Some(generation) => print_manifest(cx, scope, &self.name, &history, generation),
            None => print_history(cx, &history),
        }
    }
}

fn print_history(cx: &mut Context, history: &List<HistoryEntry>) -> Result {
    if cx.format.is_structured() {
        return cx.print_data(history);
    }
    let rows = history.items.iter().map(|entry| {
        let states =
            [(entry.current, "current"), (entry.running, "running"), (entry.failed, "failed")];
        let paths = entry.fields.iter().map(|field| field.path.trim_start_matches("spec."));
        [
            entry.generation.to_string(),
            if entry.applied_at == 0 { "-".to_owned() } else { rfc3339::utc(entry.applied_at) },
            // The first 12 digits, as the engines' tools show them.
            match entry.image_digest.get(..19) {
                Some(short) => format!("{} ({short})", entry.image),
                None => entry.image.clone(),
            },
            join_nonempty(&states.map(|(is_set, name)| if is_set { name } else { "" }), ", "),
            join_limited(&paths.collect::<Vec<_>>(), MAX_FIELDS_LISTED),
        ]
    });
    cx.print_table(["GENERATION", "APPLIED", "IMAGE", "STATUS", "CHANGED"], rows.collect())
}

fn print_manifest(
    cx: &mut Context,
    scope: &Scope,
    name: &str,
    history: &List<HistoryEntry>,
    generation: u64,
) -> Result {
    let Some(entry) = history.items.iter().find(|entry| entry.generation == generation) else {
        let message = format!("generation {generation} is not in the history of {name}");
        return Err(CliError::new(Exit::NotFound, message).with_hint(history_hint(scope, name)));
    };
    let denied = || CliError::new(Exit::PermissionDenied, "a read-only token cannot see manifests");
    cx.print_data(entry.manifest.as_ref().ok_or_else(denied)?)
}

fn history_hint(scope: &Scope, name: &str) -> String {
    format!("run `bargee history{} {name}` to list the generations", scope.flag())
}

impl RollbackArgs {
    pub(super) fn run(self, cx: &mut Context, scope: &Scope, overcommit: bool) -> Result {
        let Self { name, to, wait } = self;
        let hint = match to {
            Some(_) => history_hint(scope, &name),
            None => "deploy the earlier manifest with `bargee deploy -f FILE`".to_owned(),
        };
        let to = to.map(|to| format!("to={to}")).unwrap_or_default();
        let path = match scope.is_cluster() {
            true => format!("{}:undo?{to}", rollout_path(&name)),
            false => format!("{}/rollback?overcommit={overcommit}&{to}", workload_path(&name)),
        };
        let history_path = scope.path(&format!("{}/history", workload_path(&name)));
        let applied: Applied = match cx.post(&path, b"") {
            // A 404 for a workload that exists means that the requested generation was not found.
            Err(error @ ApiError::Rejected(404, _))
                if cx.get::<IgnoredAny>(&history_path).is_ok() =>
            {
                // A coordinator's message already has the hint.
                let hint = Some(hint).filter(|_| !scope.is_cluster());
                return Err(CliError { hint, ..error.into() });
            }
            result => result.map_err(|error| scope.error(error))?,
        };
        for item in &applied.items {
            let (line, restored) =
                (changes::describe_workload(item, false), item.restored_generation);
            let verb = if item.change == Change::Unchanged { "already has" } else { "now has" };
            let restored = restored.unwrap_or_default();
            let summary = format!("{line} and {verb} the manifest of generation {restored}");
            cx.print_data_or(&applied, &summary)?;
        }
        changes::print_warnings(cx.io, &applied, scope.flag());
        let Some(timeout) = wait else { return Ok(()) };
        let (wait_for, start_ms) = (WaitFor::Complete, cx.io.clock.now_ms());
        if scope.is_cluster() {
            return wait_for_staged_rollouts(cx, &applied.items, wait_for, start_ms, timeout);
        }
        wait_for_rollouts(cx, &applied.items, wait_for, start_ms, timeout)
    }
}
