//! Implements `bargee registry`, which lists and removes image registries.

use crate::api::http::query::encode;
use crate::api::wire::{List, Registry};
use crate::cli::context::Context;
use crate::cli::error::Result;

const LS_HELP: &str = "\
Credentials are never shown. LAST PULL is 'ok' or the reason for the failure: dns, connect, tls, \
clockSkew (this device's clock is behind), auth, notFound, rateLimited, diskFull or stalled.";

/// Manage image registries
#[derive(clap::Subcommand)]
#[command(after_help = "To add a registry, deploy a manifest of kind Registry.")]
pub(crate) enum Command {
    /// List registries and the result of the last pull from each
    #[command(after_help = LS_HELP)]
    Ls,
    /// Remove a registry
    Rm {
        /// Registry name, as shown by 'bargee registry ls'
        name: String,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Ls => list(cx),
            Self::Rm { name } => {
                let hint = "run `bargee registry ls` to list registries";
                cx.delete_and_print(&format!("/v1/registries/{}", encode(&name)), hint)
            }
        }
    }
}

fn list(cx: &mut Context) -> Result {
    let registries: List<Registry> = cx.get("/v1/registries")?;
    if cx.format.is_structured() {
        return cx.print_data(&registries);
    }
    let rows = registries.items.iter().cloned().map(|registry| {
        let since = if registry.since == 0 { String::new() } else { cx.age(registry.since) };
        [registry.name, registry.host, registry.source, registry.last_pull, since]
    });
    cx.print_table(["NAME", "HOST", "SOURCE", "LAST PULL", "SINCE"], rows.collect())?;
    if registries.items.is_empty() {
        cx.io.note("no registries are configured; images are pulled anonymously");
    }
    Ok(())
}
