//! Implements `bargee pull`, which is `bargee image pull` for the images in a set of files.

use std::collections::BTreeSet;

use crate::api::wire::List;
use crate::cli::commands::image;
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::input::InputArgs;
use crate::cli::scope::Scope;
use crate::compose::Selection;
use crate::domain::spec::PullPolicy;
use crate::limits;

const HELP: &str = "\
The device pulls the images. No container changes until the next 'bargee up'. Images with the \
pull policy 'never' are skipped, and a failure is only a warning if the image can be built.";

/// Pull the images of a Compose project's services
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Services whose images to pull [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
    /// Also pull the images of the services' dependencies
    #[arg(long)]
    include_deps: bool,
    /// Succeed even if an image cannot be pulled
    #[arg(long)]
    ignore_pull_failures: bool,
}

impl Args {
    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        let (services, with_dependencies) = (self.services, self.include_deps);
        self.input.select(Selection { services, with_dependencies, ..Selection::default() });
        let scope = Scope::default();
        let manifests = self.input.read(cx.io, &scope)?;
        manifests.validate(cx.io, &scope, None)?;
        let mut images = BTreeSet::new();
        for workload in manifests.workloads() {
            if workload.spec.pull == PullPolicy::Never {
                cx.io
                    .note(&format!("{}: skipped, because its image is never pulled", workload.key));
            } else {
                images.insert(workload.spec.image);
            }
        }
        cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
        let (mut items, mut errors) = (Vec::new(), ErrorCollector::new(cx.io.stderr_style()));
        let builds = manifests.project().map_or(&[][..], |project| &project.builds[..]);
        for name in images {
            let may_fail = self.ignore_pull_failures || builds.iter().any(|it| it.image == name);
            match image::pull(cx, &name) {
                Ok(task) => {
                    cx.print_unless_structured(&task.message)?;
                    items.push(task);
                }
                Err(error) if error.exit != Exit::Failure => return Err(error),
                Err(CliError { message, .. }) if may_fail => cx.io.warn(&message),
                Err(error) => errors.report(&error, cx.io.stderr),
            }
        }
        if cx.format.is_structured() {
            cx.print_data(&List { items })?;
        }
        errors.finish()
    }
}
