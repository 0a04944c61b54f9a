//! Implements `bargee inspect`, which shows the full status and manifest of workloads.

use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::project;
use crate::cli::scope::Scope;

const HELP: &str = "\
Prints YAML unless '-o json' is given. Several names produce a list, and so does a cluster \
workload with several instances.";

/// Show the full status and manifest of workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Workload names or UIDs
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    scope: Scope,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let Self { names, scope } = self;
        let names = project::resolve(cx, &scope, &names)?;
        cx.inspect_each(&names, |cx, name| {
            scope.instances(cx, name).map_err(|error| scope.error(error))
        })
    }
}
