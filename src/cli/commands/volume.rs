//! Implements `bargee volume`, which lists and removes volumes.

use std::cmp::Reverse;

use clap::builder::NonEmptyStringValueParser;

use crate::api::wire::{List, Volume};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::text;
use crate::limits;

const LS_HELP: &str = "\
SIZE is '-' if a volume has too many files to measure. CREATED FOR shows the workload and path of \
a volume that an image declares with VOLUME, or of a copy that update.snapshot made.";

/// Manage volumes
#[derive(clap::Subcommand)]
#[command(after_help = "Volumes are kept when their workloads are removed.")]
pub(crate) enum Command {
    /// List volumes and their users, largest first
    #[command(after_help = LS_HELP)]
    Ls,
    /// Remove volumes and their data
    #[command(after_help = "Fails if a workload or container uses the volume.")]
    Rm {
        /// Volumes to remove, as `bargee volume ls` shows them
        #[arg(value_name = "APPLICATION/NAME", required = true)]
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
        match self {
            Self::Ls => list(cx),
            Self::Rm { names } => {
                cx.delete_each("/v1/volumes", &names, "run `bargee volume ls` to list volumes")
            }
        }
    }
}

fn list(cx: &mut Context) -> Result {
    let mut volumes: List<Volume> = cx.get("/v1/volumes")?;
    volumes.items.sort_by_key(|volume| Reverse(volume.size));
    if cx.format.is_structured() {
        return cx.print_data(&volumes);
    }
    let rows = volumes.items.iter().map(|volume| {
        let origin = volume.workload.as_ref().zip(volume.path.as_ref());
        let origin = origin.map(|(name, path)| format!("{}/{name}:{path}", volume.application));
        let directory = volume.copy_directory.as_ref().map(|path| format!(", in {path}"));
        [
            match volume.application.as_str() {
                "" => volume.name.clone(),
                application => format!("{application}/{}", volume.name),
            },
            volume.size.map_or_else(|| "-".to_owned(), text::bytes),
            volume.used_by.join(", "),
            origin.unwrap_or_default() + &directory.unwrap_or_default(),
        ]
    });
    cx.print_table(["VOLUME", "SIZE", "USED BY", "CREATED FOR"], rows.collect())
}
