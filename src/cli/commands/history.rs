//! Implements `bargee history` and `bargee rollback`, which list a workload's earlier manifests and
//! apply one of them again. With `--cluster`, they are `rollout history` and `rollout undo`.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;

use crate::api::wire::{Applied, Change, HistoryEntry, List};
use crate::cli::client::{ApiError, rollout_path, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::output::changes;
use crate::cli::project;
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
        /// Workload name or UID
        name: String,
        #[command(flatten)]
        args: HistoryArgs,
        /// Use the workloads of the cluster instead of this device's
        #[arg(long)]
        cluster: bool,
    },
    /// Apply an earlier manifest of a workload again
    #[command(after_help = ROLLBACK_HELP)]
    Rollback {
        /// Workload name or UID
        name: String,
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
    /// Print the manifest of this generation
    #[arg(long, alias = "revision", value_name = "N")]
    generation: Option<u64>,
}

#[derive(clap::Args)]
pub(crate) struct RollbackArgs {
    /// Generation to restore [default: the newest different one that did not fail]
    #[arg(long, alias = "to-revision", value_name = "N")]
    to: Option<u64>,
    /// Wait up to TIME for the workload to be ready [default: as for deploy]
    #[arg(long, value_name = "TIME", require_equals = true, value_parser = parse_duration)]
    wait: Option<Option<Millis>>,
    /// In a cluster, allow the removal of more than a quarter of a workload's instances
    #[arg(long)]
    allow_removal: bool,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::History { name, args, cluster } => {
                args.run(cx, &Scope::without_node(cluster), &name)
            }
            Self::Rollback { name, args, overcommit, cluster } => {
                args.run(cx, &Scope::without_node(cluster), &name, overcommit)
            }
        }
    }
}

impl HistoryArgs {
    pub(super) fn run(self, cx: &mut Context, scope: &Scope, name: &str) -> Result {
        let name = &project::resolve_one(cx, scope, name)?;
        let history = fetch(cx, scope, name)?;
        match self.generation {
            Some(generation) => print_manifest(cx, scope, name, &history, generation),
            None if cx.format.is_structured() => cx.print_data(&history),
            None => {
                let header = ["GENERATION", "APPLIED", "IMAGE", "STATUS", "CHANGED"];
                cx.print_table(header, history.items.iter().map(row).collect())
            }
        }
    }

    /// Prints the histories of the cluster workloads `keys` in one table, oldest first.
    pub(super) fn run_for_all(self, cx: &mut Context, keys: Vec<String>) -> Result {
        reject_without_name("--generation", self.generation)?;
        let mut all = BTreeMap::new();
        for key in keys {
            let history = fetch(cx, &Scope::without_node(true), &key)?;
            all.insert(key, history);
        }
        if cx.format.is_structured() {
            return cx.print_data(&all);
        }
        let entries = all.iter().flat_map(|(key, it)| it.items.iter().map(move |it| (key, it)));
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by_key(|(_, entry)| (entry.release, entry.applied_at));
        let rows = entries.into_iter().map(|(key, entry)| {
            let [generation, applied, image, status, changed] = row(entry);
            let release = if entry.release == 0 { "-".into() } else { entry.release.to_string() };
            [release, key.clone(), generation, applied, image, status, changed]
        });
        let header = ["RELEASE", "NAME", "GENERATION", "APPLIED", "IMAGE", "STATUS", "CHANGED"];
        cx.print_table(header, rows.collect())
    }
}

/// Fails if `option` has a value, because each workload numbers its own generations.
fn reject_without_name(option: &str, generation: Option<u64>) -> Result {
    let message = format!("'{option}' needs the name of a workload");
    generation.map_or(Ok(()), |_| Err(CliError::new(Exit::Usage, message)))
}

fn fetch(cx: &mut Context, scope: &Scope, name: &str) -> Result<List<HistoryEntry>> {
    let path = scope.path(&format!("{}/history", workload_path(name)));
    cx.get(&path).map_err(|error| scope.error(error))
}

fn row(entry: &HistoryEntry) -> [String; 5] {
    let states = [(entry.current, "current"), (entry.running, "running"), (entry.failed, "failed")];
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
    pub(super) fn run(
        self,
        cx: &mut Context,
        scope: &Scope,
        name: &str,
        overcommit: bool,
    ) -> Result {
        project::reject_unresolvable(cx.io, &[name.to_owned()])?;
        let name = &project::resolve_one(cx, scope, name)?;
        let hint = match self.to {
            Some(_) => history_hint(scope, name),
            None => "deploy the earlier manifest with `bargee deploy -f FILE`".to_owned(),
        };
        let to = self.to.map(|to| format!("to={to}")).unwrap_or_default();
        let path = match scope.is_cluster() {
            true => format!("{}:undo?allowRemoval={}&{to}", rollout_path(name), self.allow_removal),
            false if self.allow_removal => {
                return Err(CliError::new(Exit::Usage, "'--allow-removal' requires '--cluster'"));
            }
            false => format!("{}/rollback?overcommit={overcommit}&{to}", workload_path(name)),
        };
        let history_path = scope.path(&format!("{}/history", workload_path(name)));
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
        self.finish(cx, scope, &applied)
    }

    /// Undoes the release whose rollout has the API path `path`.
    pub(super) fn undo_release(self, cx: &mut Context, path: &str) -> Result {
        reject_without_name("--to", self.to)?;
        let scope = Scope::without_node(true);
        let path = format!("{path}:undo?allowRemoval={}", self.allow_removal);
        let applied = cx.post(&path, b"").map_err(|error| scope.error(error))?;
        self.finish(cx, &scope, &applied)
    }

    fn finish(self, cx: &mut Context, scope: &Scope, applied: &Applied) -> Result {
        let lines = applied.items.iter().map(|item| {
            let line = changes::describe_workload(item, false);
            let verb = if item.change == Change::Unchanged { "already has" } else { "now has" };
            match item.restored_generation {
                Some(number) => format!("{line} and {verb} the manifest of generation {number}"),
                None => line,
            }
        });
        if cx.format.is_structured() {
            cx.print_data(applied)?;
        } else {
            let counts = applied.instances.iter().map(|it| changes::describe_instances(it, false));
            lines.chain(counts).try_for_each(|line| cx.io.println(&line))?;
        }
        changes::print_warnings(cx.io, applied, scope.flag());
        let Some(timeout) = self.wait else { return Ok(()) };
        let (wait_for, start_ms) = (WaitFor::Complete, cx.io.clock.now_ms());
        if scope.is_cluster() {
            return wait_for_staged_rollouts(cx, &applied.items, wait_for, start_ms, timeout);
        }
        wait_for_rollouts(cx, &applied.items, wait_for, start_ms, timeout)
    }
}
