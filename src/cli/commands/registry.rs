//! Implements `bargee registry`, which lists and removes image registries.

use crate::api::http::query::encode;
use crate::api::wire::{List, Registry};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::scope::Scope;

const LS_HELP: &str = "\
Credentials are never shown. LAST PULL is 'ok' or the reason for the failure: dns, connect, tls, \
clockSkew (this device's clock is behind), auth, notFound, rateLimited, diskFull, stalled or \
notTrusted. It is empty with --cluster, because each node pulls for itself.";

/// Manage image registries
#[derive(clap::Subcommand)]
#[command(after_help = "To add a registry, deploy a manifest of kind Registry.")]
pub(crate) enum Command {
    /// List registries and the result of the last pull from each
    #[command(after_help = LS_HELP)]
    Ls {
        /// Use the registries of the cluster instead of this device's
        #[arg(long)]
        cluster: bool,
    },
    /// Remove a registry
    Rm {
        /// Registry name, as shown by 'bargee registry ls'
        name: String,
        /// Use the registries of the cluster instead of this device's
        #[arg(long)]
        cluster: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Ls { cluster } => list(cx, &Scope::without_node(cluster)),
            Self::Rm { name, cluster } => {
                let scope = Scope::without_node(cluster);
                let hint = format!("run `bargee registry ls{}` to list registries", scope.flag());
                cx.delete_and_print(
                    &scope.path(&format!("/v1/registries/{}", encode(&name))),
                    &hint,
                )
            }
        }
    }
}

fn list(cx: &mut Context, scope: &Scope) -> Result {
    let registries: List<Registry> = cx.get(&scope.path("/v1/registries"))?;
    if cx.format.is_structured() {
        return cx.print_data(&registries);
    }
    let rows = registries.items.iter().cloned().map(|registry| {
        let since = if registry.since == 0 { String::new() } else { cx.age(registry.since) };
        [registry.name, registry.kind, registry.host, registry.source, registry.last_pull, since]
    });
    cx.print_table(["NAME", "TYPE", "HOST", "SOURCE", "LAST PULL", "SINCE"], rows.collect())?;
    if registries.items.is_empty() {
        cx.io.note("no registries are configured; images are pulled anonymously");
    }
    Ok(())
}
