//! Implements `bargee diff`, which shows what `bargee deploy` would change.

use crate::api::wire::{Applied, Change};
use crate::cli::compose_checks::{Prune, prune_query};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::input::InputArgs;
use crate::cli::output::changes;
use crate::cli::scope::{PlacementArgs, RolloutArgs};

const HELP: &str = "\
Environment values, the content of config files and driver options are shown as ***. Commands and \
labels are shown as they are.

Exits with 0 if nothing would change, with 1 if something would, and with a higher code on errors.

Examples:
  bargee diff -f web.yaml
  bargee diff -f compose.yaml --prune -o json";

/// Show which fields a deploy would change, and which of them need a new container
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    input: InputArgs,
    /// Also show the workloads that 'deploy --prune' would remove
    #[arg(long)]
    prune: bool,
    /// Allow memory reservations to exceed the node's capacity
    #[arg(long, conflicts_with = "cluster")]
    overcommit: bool,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    rollout: RolloutArgs,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        // As with `kubectl diff`, exit code 1 is reserved for differences, so errors exit with 2.
        let applied = self.dry_run(cx).map_err(|error| match error.exit {
            Exit::Failure => CliError { exit: Exit::Usage, ..error },
            _ => error,
        })?;
        let lines = differences(&applied);
        if cx.format.is_structured() {
            cx.print_data(&applied)?;
        } else {
            lines.iter().try_for_each(|line| cx.io.println(line))?;
        }
        changes::print_warnings(cx.io, &applied, self.placement.scope().flag());
        if lines.is_empty() { Ok(()) } else { Err(CliError::silent(Exit::Failure)) }
    }

    fn dry_run(&self, cx: &mut Context) -> Result<Applied> {
        let overcommit = if self.overcommit { "&overcommit=true" } else { "" };
        let scope = self.placement.scope();
        let manifests = self.input.read_for_agent(cx, &scope)?;
        let prune = if self.prune { Prune::Orphans } else { Prune::Nothing };
        let query =
            format!("dryRun=true&{}{overcommit}", prune_query(cx, &scope, &manifests, prune)?);
        let path = self.placement.path(&format!("/v1/deploy/microservices:apply?{query}"))
            + &self.rollout.query();
        manifests.apply(cx, &path)
    }
}

/// Returns the lines of text that describe the changes of a dry run.
fn differences(applied: &Applied) -> Vec<String> {
    let mut lines = Vec::new();
    for item in applied.items.iter().filter(|item| item.change != Change::Unchanged) {
        lines.push(format!("{} {}", item.key, changes::describe(item.change, true)));
        lines.extend(item.fields.iter().map(|field| {
            let effect = if field.new_container { "new container" } else { "in place" };
            format!("  {} ({effect})", changes::describe_field(field))
        }));
    }
    let others = changes::describe_other_objects(applied, true).into_iter();
    lines.extend(others.filter(|(change, _)| *change != Change::Unchanged).map(|(_, line)| line));
    lines
}
