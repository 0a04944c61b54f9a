//! Implements `bargee delete`, which is `bargee rm` for the workloads that a set of files defines.

use super::{Command, ScopedTargets, Targets, stages};
use crate::api::wire::{Action, List, Task};
use crate::cli::application::ApplicationArg;
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::input::{Contents, InputArgs};
use crate::cli::scope::Scope;
use crate::cli::{compose_checks, text, volumes};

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

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let scope = Scope::without_node(self.cluster);
        let deletes_named_volumes = self.volumes && !self.cluster;
        let Contents { workloads: keys, services, project, other_objects, volumes: declared } =
            match deletes_named_volumes {
                true => self.input.read(cx.io, &scope)?.validate(cx.io, &scope, None)?,
                false => self.input.read_names(cx.io, &scope)?,
            };
        let mut existing = scope.list(cx).map_err(|error| scope.error(error))?;
        existing.retain(|workload| keys.contains(&workload.key()));
        if let Some(project) = project {
            let own = existing.iter().filter(|workload| services.contains(&workload.key()));
            compose_checks::reject_other_project(&project, own)?;
        }
        let order = stages::plan(&existing, &[], Action::Remove).into_iter().flatten();
        let names: Vec<_> = order.map(|target| target.name).collect();
        let mut errors = ErrorCollector::new(cx.io.stderr_style());
        if !self.ignore_not_found {
            // Like `docker compose down`, skip the services that are not deployed.
            for key in keys.iter().filter(|key| !names.contains(key) && !services.contains(key)) {
                let error = CliError::new(Exit::NotFound, format!("workload '{key}' not found"));
                errors.report(&error, cx.io.stderr);
            }
            if !services.is_empty() && !services.iter().any(|key| names.contains(key)) {
                cx.io.warn("no enabled service is deployed; check the project name and --profile");
            }
        }
        if names.is_empty() && cx.format.is_structured() {
            cx.print_data(&List::<Task> { items: Vec::new() })?;
        }
        let removed = if names.is_empty() { Ok(()) } else { self.remove(cx, names, scope) };
        if !self.cluster {
            let remaining = volumes::left_behind(cx, &existing);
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

    fn remove(&self, cx: &mut Context, names: Vec<String>, scope: Scope) -> Result {
        let (targets, application) = (Targets { names, no_wait: false }, ApplicationArg::default());
        let targets = ScopedTargets { targets, application, scope };
        Command::Rm { targets, cascade: false, force: false, volumes: self.volumes }.run(cx)
    }
}
