//! Implements `bargee delete`, which is `bargee rm` for the workloads that a set of files defines,
//! and `bargee down`, which is its form for Compose users.

use super::{Command, ScopedTargets, Targets, stages};
use crate::api::wire::{Action, List, Task};
use crate::cli::application::ApplicationArg;
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::input::{Contents, InputArgs};
use crate::cli::project::Membership;
use crate::cli::scope::Scope;
use crate::cli::{compose_checks, text, volumes};
use crate::compose::Selection;

const HELP: &str = "\
Dependent workloads are removed first. Registries, models and other objects in the files are kept. \
Without --volumes, a Compose project does not have to be deployable.

--volumes also deletes the named volumes of the workloads that are removed, unless they are \
external or still in use. With --cluster, it deletes only the volumes that images declare. For the \
volumes of a workload that was removed earlier, use 'bargee volume rm'.

Examples:
  bargee delete -f web.yaml
  bargee delete -f compose.yaml -p shop --volumes";

/// Remove the workloads that manifests or Compose files define
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    input: InputArgs,
    /// Also delete the workloads' volumes, with their data
    #[arg(long)]
    volumes: bool,
    /// Succeed even if a workload does not exist
    #[arg(long)]
    ignore_not_found: bool,
    /// Use the workloads of the cluster instead of this device's
    #[arg(long)]
    cluster: bool,
}

const DOWN_HELP: &str = "\
Removes the named services, or all enabled ones, dependents first. Other workloads that depend on \
them keep running. Add --profile '*' to include the services of all profiles.

--volumes also deletes the services' named volumes, unless they are external or still in use. With \
--cluster, it deletes only the volumes that images declare.

Examples:
  bargee down
  bargee down --volumes --remove-orphans";

/// Stop and remove the services of a Compose project
#[derive(clap::Args)]
#[command(after_help = DOWN_HELP)]
pub(crate) struct DownArgs {
    /// Services to remove [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
    /// Also delete the services' volumes, with their data
    #[arg(short, long)]
    volumes: bool,
    /// Also remove the project's workloads whose service is not in the files
    #[arg(long)]
    remove_orphans: bool,
    /// Use the workloads of the cluster instead of this device's
    #[arg(long)]
    cluster: bool,
}

impl DownArgs {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let Self { services, mut input, volumes, remove_orphans, cluster } = self;
        input.select(Selection { services, ..Selection::default() });
        let args = Args { input, volumes, ignore_not_found: false, cluster };
        args.run_as(cx, Form::Down { remove_orphans })
    }
}

/// The command that the user has run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Delete,
    Down { remove_orphans: bool },
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        self.run_as(cx, Form::Delete)
    }

    fn run_as(self, cx: &mut Context, form: Form) -> Result {
        let scope = Scope::without_node(self.cluster);
        let deletes_named_volumes = self.volumes && !self.cluster;
        let Contents {
            workloads: keys,
            services,
            service_names,
            project,
            other_objects,
            volumes: declared,
        } = match deletes_named_volumes {
            true => self.input.read(cx.io, &scope)?.validate(cx.io, &scope, None)?,
            false => self.input.read_names(cx.io, &scope)?,
        };
        let mut existing = scope.list(cx).map_err(|error| scope.error(error))?;
        if form == (Form::Down { remove_orphans: false }) {
            let orphans = existing.iter().filter(|it| !keys.contains(&it.key()));
            let is_orphan =
                |it: &&_| Membership::of(it, &service_names, &scope) == Membership::Orphan;
            compose_checks::report_orphans(cx, orphans.filter(is_orphan), "--remove-orphans");
        }
        existing.retain(|workload| match Membership::of(workload, &service_names, &scope) {
            Membership::Selected => true,
            Membership::Orphan if form == (Form::Down { remove_orphans: true }) => true,
            _ => keys.contains(&workload.key()),
        });
        if let Some(project) = project {
            let own = existing
                .iter()
                .filter(|it| services.contains(&it.key()) || !keys.contains(&it.key()));
            compose_checks::reject_other_project(&project, own)?;
        }
        let stages = stages::plan(&existing, &[], Action::Remove);
        let names: Vec<_> = stages.iter().flatten().map(|target| target.name.clone()).collect();
        let mut errors = ErrorCollector::new(cx.io.stderr_style());
        if !self.ignore_not_found {
            // Like `docker compose down`, skip the services that are not deployed.
            for key in keys.iter().filter(|key| !names.contains(key) && !services.contains(key)) {
                let error = CliError::new(Exit::NotFound, format!("workload '{key}' not found"));
                errors.report(&error, cx.io.stderr);
            }
            if !services.is_empty()
                && names.iter().all(|key| keys.contains(key) && !services.contains(key))
            {
                cx.io.warn("no enabled service is deployed; check the project name and --profile");
            }
        }
        if names.is_empty() && cx.format.is_structured() {
            cx.print_data(&List::<Task> { items: Vec::new() })?;
        }
        let removed = match form {
            _ if names.is_empty() => Ok(()),
            Form::Delete => self.removal(names, scope, false).run(cx),
            // Other dependents must not hold up the removal, so the order is up to the CLI.
            Form::Down { .. } => self.removal(names, scope, true).run_stages(cx, &stages),
        };
        if !self.cluster {
            let mut remaining = volumes::left_behind(cx, &existing);
            if self.volumes && form != Form::Delete {
                // `down --volumes` also works after a plain `down`.
                remaining = remaining.and_then(|found| volumes::with_named(cx, found, &declared));
            }
            if self.volumes && !declared.is_empty() && (removed.is_err() || remaining.is_err()) {
                cx.io.warn(
                    "named volumes are kept if their workload is not removed yet or the container \
                     engine is unreachable; delete them later with `bargee volume rm`",
                );
            }
            let kept = match self.volumes {
                true => volumes::delete_unused(cx, remaining?, &declared, &mut errors)?,
                // Ignore a failure to list the volumes, because it must not make the removal fail.
                false => remaining.unwrap_or_default(),
            };
            volumes::report_kept(cx, &kept);
        }
        if other_objects > 0 {
            let objects = text::count(other_objects, "object", "objects");
            cx.io.note(&format!("kept {objects} of other kinds, such as registries or models"));
        }
        removed.and(errors.finish())
    }

    fn removal(&self, names: Vec<String>, scope: Scope, force: bool) -> Command {
        let (targets, application) = (Targets { names, no_wait: false }, ApplicationArg::default());
        let targets = ScopedTargets { targets, application, scope };
        Command::Rm { targets, cascade: false, force, volumes: self.volumes }
    }
}
