//! Implements `bargee deploy`, which creates or updates workloads from manifests.

pub(crate) mod pull;
pub(crate) mod up;

use std::collections::BTreeSet;

use super::image;
use crate::api::http::query::encode;
use crate::api::wire::{Accepted, Applied, Change, TaskState};
use crate::cli::build::BuildArgs;
use crate::cli::compose_checks::{self, Prune};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::global::parse_duration;
use crate::cli::input::{InputArgs, Manifests};
use crate::cli::output::changes;
use crate::cli::scope::{PlacementArgs, RolloutArgs};
use crate::cli::wait::catalog::wait_for_items;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::deploy::wait_for_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::cli::wait::task::wait_for_end_of_pull;
use crate::domain::spec::PullPolicy;
use crate::domain::time::Millis;
use crate::limits;

const HELP: &str = "\
Either all manifests are applied or none. Stopped workloads stay stopped, and other workloads are \
not changed. Workloads from the agent's manifests directory can only be changed there.

A workload is also updated if its image's tag now names another image, as after 'bargee image \
pull'. Images with the pull policy 'always' are pulled first. In a cluster, the coordinator looks \
up each tag in its registry.

All Compose files are merged into one project. A directory stands for its compose.yaml if it has \
one, and otherwise for its *.yaml, *.yml and *.json files.

With --wait, a workload is ready when it has run for 5s (and is healthy, if its manifest has a \
health check), has succeeded, or was stopped by request. An update is ready only when its \
rollout is complete, which takes 30s by default; if it fails, the command exits with 1. With \
--wait-for=running, an update is ready like any other workload, and may be rolled back afterward. \
The wait fails early if a workload is unhealthy or a dependency cannot be met. Models and \
knowledge bases in the manifests are awaited first, and their download counts toward TIME.

With --cluster, --node or --selector is the placement of manifests that have none, and an update \
is released in batches of nodes. --batch, --soak and the like override spec.rollout. --wait \
follows the rollout, by default for as long as it advances, and names the nodes that it leaves out.

Examples:
  bargee deploy -f web.yaml
  bargee deploy -f compose.yaml -f compose.prod.yaml -p shop
  bargee deploy -f manifests/ --prune --dry-run
  cat web.yaml | bargee deploy -f - --wait=5m
  bargee deploy --cluster -f web.yaml --selector site=oslo --wait
  bargee deploy --cluster -f compose.yaml --canary ring=test --soak 3m --on-failure rollback";

/// Create or update workloads from manifests or Compose files
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    input: InputArgs,
    /// Validate the manifests and show what would change
    #[arg(long, conflicts_with = "build")]
    dry_run: bool,
    /// Remove previously deployed workloads of the same applications that are not in the manifests
    #[arg(long)]
    prune: bool,
    /// With --cluster, allow the removal of more than a quarter of a workload's instances
    #[arg(long, requires = "cluster")]
    allow_removal: bool,
    /// Also start stopped or failed workloads and retry failed updates; succeeded jobs stay done
    #[arg(long)]
    start: bool,
    /// Update each application's workloads together, and roll all of them back if one fails
    #[arg(long, conflicts_with_all = ["cluster", "prune"])]
    atomic: bool,
    /// Pull the images, and update the workloads whose image has changed
    #[arg(long, conflicts_with_all = ["cluster", "dry_run"])]
    pull: bool,
    #[command(flatten)]
    build: BuildArgs,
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
    #[command(flatten)]
    rollout: RolloutArgs,
}

/// The options that `bargee up` adds to a deploy.
#[derive(Default)]
struct Additions {
    /// True to remove surplus replicas, and to run the jobs that have succeeded again.
    is_up: bool,
    /// The workloads that get a new container even if nothing has changed.
    recreate: Vec<String>,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let manifests = self.input.read_for_agent(cx, &self.placement.scope())?;
        let applied = self.apply(cx, &manifests, &Additions::default())?;
        if self.wait.is_none() && self.wait_for.is_none() {
            return Ok(());
        }
        self.wait(cx, &applied, self.wait_for.unwrap_or_default(), self.wait.flatten())
    }

    /// Sends the manifests to the agent, and prints what has changed.
    fn apply(
        &self,
        cx: &mut Context,
        manifests: &Manifests,
        additions: &Additions,
    ) -> Result<Applied> {
        let scope = self.placement.scope();
        if let Some(project) = manifests.project().filter(|_| !scope.is_cluster()) {
            compose_checks::reject_volumes_in_use(cx, project)?;
        }
        let prune = match (self.prune, additions.is_up) {
            (true, _) => Prune::Orphans,
            (false, true) => Prune::Replicas,
            (false, false) => Prune::Nothing,
        };
        let mut query = compose_checks::prune_query(cx, &scope, manifests, prune)?;
        if additions.is_up && !scope.is_cluster() {
            query += &format!("&rerun=true&recreate={}", encode(&additions.recreate.join(",")));
        }
        let preview_path = self.path(true, &query);
        if self.prune && !self.dry_run {
            let preview = manifests.apply(cx, &preview_path)?;
            for item in preview.items.iter().filter(|item| item.change == Change::Removed) {
                cx.io.note(&format!("{} will be removed: it is not in the manifests", item.key));
            }
        }
        if !self.dry_run {
            self.build.run(cx, manifests, &scope)?;
        }
        if !self.dry_run && !scope.is_cluster() {
            self.pull_images(cx, manifests, &preview_path)?;
        }
        let applied = manifests.apply(cx, &self.path(self.dry_run, &query))?;
        self.print_changes(cx, &applied)?;
        changes::print_warnings(cx.io, &applied, scope.flag());
        if let Some(project) = manifests.project().filter(|_| !self.prune) {
            let flag = if additions.is_up { "--remove-orphans" } else { "--prune" };
            compose_checks::warn_about_orphans(cx, &scope, project, &applied, flag);
        }
        Ok(applied)
    }

    fn wait(
        &self,
        cx: &mut Context,
        applied: &Applied,
        wait_for: WaitFor,
        timeout: Option<Millis>,
    ) -> Result {
        let start_ms = cx.io.clock.now_ms();
        if self.placement.scope().is_cluster() {
            return wait_for_staged_rollouts(cx, &applied.items, wait_for, start_ms, timeout);
        }
        wait_for_items(cx, applied, start_ms, timeout.unwrap_or(Millis(limits::DEPLOY_WAIT_MS)))?;
        wait_for_rollouts(cx, &applied.items, wait_for, start_ms, timeout)
    }

    /// Pulls the images of the workloads that would keep their container, so that the agent sees
    /// which have changed. The agent pulls the images of the other workloads itself.
    fn pull_images(&self, cx: &mut Context, manifests: &Manifests, preview_path: &str) -> Result {
        let mut workloads = manifests.workloads();
        workloads.retain(|workload| match workload.spec.pull {
            PullPolicy::Always => true,
            PullPolicy::Missing => self.pull,
            PullPolicy::Never => false,
        });
        if workloads.is_empty() {
            return Ok(());
        }
        let preview = manifests.apply(cx, preview_path)?.items.into_iter();
        let kept =
            preview.filter(|item| !matches!(item.change, Change::Created | Change::Replaced));
        let kept: BTreeSet<_> = kept.map(|item| item.key).collect();
        workloads.retain(|workload| kept.contains(&workload.key.to_string()));
        for name in workloads.iter().map(|it| &it.spec.image).collect::<BTreeSet<_>>() {
            match pull_image(cx, name) {
                Ok(message) => cx.io.note(&message),
                Err(error) if self.pull => {
                    let users = workloads.iter().filter(|it| it.spec.image == *name);
                    let users: Vec<_> = users.map(|it| it.key.to_string()).collect();
                    let message =
                        format!("nothing was deployed: {}: {}", users.join(", "), error.message);
                    return Err(CliError { message, ..error });
                }
                // An offline device must still accept other changes.
                Err(error) => cx
                    .io
                    .warn(&format!("failed to check {name} for a new image: {}", error.message)),
            }
        }
        Ok(())
    }

    /// Returns the path of the apply request. `query` has the parameters that name workloads.
    fn path(&self, dry_run: bool, query: &str) -> String {
        let Self { start, overcommit, .. } = self;
        let overcommit = if *overcommit { "&overcommit=true" } else { "" };
        let pull = if self.pull { "&pull=true" } else { "" };
        let atomic = if self.atomic { "&atomic=true" } else { "" };
        let removal = if self.allow_removal { "&allowRemoval=true" } else { "" };
        let query = format!("dryRun={dry_run}&{query}&start={start}{overcommit}{pull}");
        let query = query + &self.rollout.query();
        self.placement.path(&format!("/v1/deploy/microservices:apply?{query}{atomic}{removal}"))
    }

    fn print_changes(&self, cx: &mut Context, applied: &Applied) -> Result {
        if cx.format.is_structured() {
            return cx.print_data(applied);
        }
        for item in &applied.items {
            cx.io.println(&changes::describe_workload(item, self.dry_run))?;
        }
        let others = changes::describe_other_objects(applied, self.dry_run);
        others.iter().try_for_each(|(_, line)| cx.io.println(line))
    }
}

/// Pulls the image `name`, and returns the agent's message about the result.
fn pull_image(cx: &mut Context, name: &str) -> Result<String> {
    let accepted: Accepted = cx.post(&image::pull_path(name), b"")?;
    let task = wait_for_end_of_pull(cx, name, accepted.task, "deploy --pull")?;
    if task.state == TaskState::Done {
        return Ok(task.message);
    }
    Err(CliError::failed(task.message).with_hint(
        "if the image exists only on this device, set `pull: never`, or `pull_policy: never` in a \
         Compose file",
    ))
}
