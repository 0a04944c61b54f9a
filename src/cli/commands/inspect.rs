//! Implements `bargee inspect`, which shows the full status and manifest of workloads.

use crate::api::wire::Workload;
use crate::cli::client::workload_path;
use crate::cli::context::Context;
use crate::cli::error::{ErrorCollector, Result};

/// Show the full status and manifest of workloads
#[derive(clap::Args)]
#[command(after_help = "Prints YAML unless '-o json' is given. Several names produce a list.")]
pub(crate) struct Args {
    /// Workload names or UIDs
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let mut workloads = Vec::new();
        let mut errors = ErrorCollector::default();
        for name in &self.names {
            match cx.get::<Workload>(&workload_path(name)) {
                Ok(workload) => workloads.push(workload),
                Err(error) => errors.report(&error.into(), cx.io.stderr),
            }
        }
        match workloads.as_slice() {
            [] => {}
            [workload] if self.names.len() == 1 => cx.print_data(workload)?,
            _ => cx.print_data(&workloads)?,
        }
        errors.finish()
    }
}
