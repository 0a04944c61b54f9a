//! Implements `bargee deploy`, which creates or updates workloads from manifests.

use std::path::PathBuf;

use crate::api::wire::{Applied, AppliedWorkload, ApplyBody, Change};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::cli::manifest_files;
use crate::cli::output::diagnostics;
use crate::cli::scope::PlacementArgs;
use crate::cli::wait::catalog::wait_for_items;
use crate::cli::wait::deploy::wait_for_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::domain::time::Millis;
use crate::limits;

const HELP: &str = "\
Either all manifests are applied or none. Stopped workloads stay stopped, and other workloads are \
not changed. Workloads from the agent's manifests directory can only be changed there.

With --wait, a workload is ready when it has run for 5s (and is healthy, if its manifest has a \
health check), has succeeded, or was stopped by request. An update is ready only when its \
rollout is complete, which takes 30s; if it is rolled back, the command exits with 1. With \
--wait-for=running, an update is ready like any other workload, and may be rolled back afterward. \
The wait fails early if a dependency cannot be met. Models and knowledge bases in the manifests \
are awaited first, and their download counts toward TIME.

With --cluster, --node or --selector is the placement of manifests that have none, and --wait \
waits for every instance, except for those on nodes that are down.

Examples:
  bargee deploy -f web.yaml
  bargee deploy -f manifests/ --prune --dry-run
  cat web.yaml | bargee deploy -f - --wait=5m
  bargee deploy --cluster -f web.yaml --selector site=oslo --wait";

/// Create or update workloads from manifests
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// YAML or JSON file, directory of *.yaml, *.yml and *.json files, or '-' for stdin
    /// (repeatable)
    #[arg(short, long = "file", value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Validate the manifests and show what would change
    #[arg(long)]
    dry_run: bool,
    /// Remove previously deployed workloads of the same applications that are not in the manifests
    #[arg(long)]
    prune: bool,
    /// Also start workloads that were stopped by request
    #[arg(long)]
    start: bool,
    /// Allow memory reservations to exceed the node's capacity
    #[arg(long, conflicts_with = "cluster")]
    overcommit: bool,
    /// Wait up to TIME for all workloads to be ready [default: 2m]
    #[arg(
        long,
        value_name = "TIME",
        require_equals = true,
        conflicts_with = "dry_run",
        value_parser = parse_duration
    )]
    wait: Option<Option<Millis>>,
    /// When an update counts as ready; implies --wait [default: complete]
    #[arg(long, value_name = "STAGE", conflicts_with = "dry_run")]
    wait_for: Option<WaitFor>,
    #[command(flatten)]
    placement: PlacementArgs,
}

impl Args {
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        if self.files.iter().filter(|file| file.as_os_str() == "-").count() > 1 {
            return Err("'-f -' can only be used once");
        }
        Ok(())
    }

    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let manifests = manifest_files::read(&self.files, cx.io.stdin)?;
        if self.prune && !self.dry_run {
            let preview = self.apply(cx, &manifests, true)?;
            for item in preview.items.iter().filter(|item| item.change == Change::Removed) {
                cx.io.note(&format!("{} will be removed: it is not in the manifests", item.key));
            }
        }
        let applied = self.apply(cx, &manifests, self.dry_run)?;
        self.print_changes(cx, &applied)?;
        for warning in &applied.warnings {
            cx.io.warn(warning);
        }
        if self.wait.is_none() && self.wait_for.is_none() {
            return Ok(());
        }
        let timeout = self.wait.flatten().unwrap_or(Millis(limits::DEPLOY_WAIT_MS));
        let wait_for = self.wait_for.unwrap_or_default();
        let start_ms = cx.io.clock.now_ms();
        wait_for_items(cx, &applied, start_ms, timeout)?;
        wait_for_rollouts(cx, &self.placement.scope(), &applied.items, wait_for, start_ms, timeout)
    }

    fn apply(&self, cx: &mut Context, manifests: &ApplyBody, dry_run: bool) -> Result<Applied> {
        let Self { prune, start, overcommit, .. } = self;
        let overcommit = if *overcommit { "&overcommit=true" } else { "" };
        let query = format!("dryRun={dry_run}&prune={prune}&start={start}{overcommit}");
        let path = self.placement.path(&format!("/v1/deploy/microservices:apply?{query}"));
        let body = manifest_files::encode(manifests)?;
        let result = cx.post(&path, &body);
        result.map_err(|error| match error {
            ApiError::Rejected(422, detail) => {
                diagnostics::report(&detail, &manifests.files, cx.io)
            }
            error => error.into(),
        })
    }

    fn print_changes(&self, cx: &mut Context, applied: &Applied) -> Result {
        if cx.format.is_structured() {
            return cx.print_data(applied);
        }
        for AppliedWorkload { key, change, generation, .. } in &applied.items {
            cx.io
                .println(&format!("{key} {} (generation {generation})", self.describe(*change)))?;
        }
        for (kind, items) in [("model", &applied.models), ("knowledge", &applied.knowledge)] {
            for item in items {
                let change = match item.change {
                    Change::Started if self.dry_run => "would be retried".to_owned(),
                    Change::Started => "is being retried".to_owned(),
                    change => self.describe(change),
                };
                cx.io.println(&format!("{kind}/{} {change}", item.name))?;
            }
        }
        for (kind, objects) in [("registry", &applied.registries), ("node", &applied.nodes)] {
            for object in objects {
                cx.io.println(&format!(
                    "{kind} {} {}",
                    object.name,
                    self.describe(object.change)
                ))?;
            }
        }
        Ok(())
    }

    fn describe(&self, change: Change) -> String {
        match change {
            Change::Unchanged if self.dry_run => "would stay unchanged".to_owned(),
            _ if self.dry_run => format!("would be {change}"),
            Change::Removed => "is being removed".to_owned(),
            _ => change.to_string(),
        }
    }
}
