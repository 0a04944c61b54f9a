//! Implements `bargee build`, which builds and delivers images without deploying them.

use crate::cli::build::deliver;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::input::InputArgs;
use crate::cli::scope::Scope;
use crate::compose::Selection;

const HELP: &str = "\
Runs 'docker build' or 'podman build' on this machine, for the device's architecture. Only the \
layers that the device lacks are sent. Running containers keep their image until the next deploy.

Examples:
  bargee build --host https://device.example:8443
  bargee build --no-cache --build-arg VERSION=1.5 web";

/// Build the images of Compose services, and send them to the device
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Services to build [default: all that have a build section]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
    /// Set a build argument (repeatable)
    #[arg(long = "build-arg", value_name = "NAME=VALUE")]
    build_args: Vec<String>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Pull newer versions of the base images
    #[arg(long)]
    pull: bool,
    /// Build for the cluster's nodes, and push the images to their registry
    #[arg(long)]
    cluster: bool,
}

impl Args {
    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        let scope = Scope::without_node(self.cluster);
        self.input.select(Selection { services: self.services.clone(), ..Selection::default() });
        let manifests = self.input.read(cx.io, &scope)?;
        let all = manifests.project().map_or(&[][..], |project| &project.builds[..]);
        let find = |name: &String| {
            let message = format!("the service {name} has no build section");
            all.iter().find(|it| it.service == *name).ok_or(CliError::new(Exit::Usage, message))
        };
        let wanted: Vec<_> = match self.services.is_empty() {
            true => all.iter().filter(|build| build.is_deployed).collect(),
            false => self.services.iter().map(find).collect::<Result<_>>()?,
        };
        if wanted.is_empty() {
            cx.io.note("no service has an image to build");
        }
        let mut options =
            Vec::from_iter(self.build_args.iter().map(|it| format!("--build-arg={it}")));
        options.extend(self.no_cache.then(|| "--no-cache".to_owned()));
        options.extend(self.pull.then(|| "--pull".to_owned()));
        deliver(cx, all, &wanted, &options, &scope)
    }
}
