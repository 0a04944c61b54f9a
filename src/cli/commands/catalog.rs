//! Implements `bargee model` and `bargee knowledge`, which manage models and knowledge bases.

use clap::builder::NonEmptyStringValueParser;

use crate::api::http::query::encode;
use crate::api::wire::{Accepted, CatalogItem, List};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::progress::describe_item;
use crate::cli::text;
use crate::cli::wait::task::wait_for_pull;
use crate::domain::spec::ItemKind;

const PULL_HELP: &str = "\
Retries a failed download, or checks whether a tag or branch now refers to other files. Running \
containers get the new files without a restart. The download continues if this command exits.";

const PRUNE_HELP: &str = "\
Removes both the declarations and the files. Keeps models and knowledge bases that are being \
downloaded, and those from the manifests directory or an ioFog Controller.";

#[derive(clap::Subcommand)]
#[command(after_help = "To add one, deploy a manifest of kind Model or Knowledge.")]
pub(crate) enum Command {
    /// List models or knowledge bases, their state and the workloads that use them
    Ls,
    /// Show the full status of models or knowledge bases
    Inspect {
        /// Names of models or knowledge bases
        #[arg(value_name = "NAME", required = true)]
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
    /// Download a model or knowledge base again
    #[command(after_help = PULL_HELP)]
    Pull {
        /// Name of a deployed model or knowledge base
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Return without waiting for the download to finish
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove models or knowledge bases and their files
    #[command(after_help = "Fails if a workload uses the model or knowledge base.")]
    Rm {
        /// Names of models or knowledge bases
        #[arg(value_name = "NAME", required = true)]
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
    /// Remove models or knowledge bases that no workload uses
    #[command(after_help = PRUNE_HELP)]
    Prune {
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context, kind: ItemKind) -> Result {
        let (noun, path) = (kind.as_str(), format!("/v1/{}", kind.plural()));
        let hint = format!("run `bargee {noun} ls` to see what is deployed");
        // Also accept `model/NAME`, which is how bargee prints the name.
        let prefix = format!("{noun}/");
        let bare = |name: &str| {
            name.strip_prefix(&prefix).filter(|rest| !rest.is_empty()).unwrap_or(name).to_owned()
        };
        let item_path = |name: &str| format!("{path}/{}", encode(&bare(name)));
        match self {
            Self::Ls => list(cx, &path),
            Self::Inspect { names } => cx.inspect_each(&names, |cx, name| {
                let item = cx.get::<CatalogItem>(&item_path(name));
                Ok(vec![item.map_err(|error| error.with_not_found_hint(&hint))?])
            }),
            Self::Pull { name, no_wait } => {
                let name = bare(&name);
                let accepted: Accepted = cx
                    .post(&format!("{path}:pull?name={}", encode(&name)), b"")
                    .map_err(|error| error.with_not_found_hint(&hint))?;
                let key = format!("{noun}/{name}");
                if no_wait {
                    let summary = format!("{key}: pull accepted (task {})", accepted.task);
                    return cx.print_data_or(&accepted, &summary);
                }
                let task = wait_for_pull(cx, &key, accepted.task, &format!("{noun} pull {name}"))?;
                cx.print_data_or(&task, &task.message)
            }
            Self::Rm { names } => {
                cx.send_each(&names, &hint, |cx, name| cx.delete(&item_path(name)))
            }
            Self::Prune { dry_run } => prune(cx, &path, dry_run),
        }
    }
}

fn list(cx: &mut Context, path: &str) -> Result {
    let list: List<CatalogItem> = cx.get(path)?;
    if cx.format.is_structured() {
        return cx.print_data(&list);
    }
    let now_ms = cx.io.clock.wall_ms();
    let rows = list.items.iter().map(|item| {
        let (failure, detail) = describe_item(item, now_ms);
        [
            item.name.clone(),
            item.source.clone(),
            item.state.to_string(),
            text::join_nonempty(&[&item.repo, &item.revision], "@"),
            item.size.map(text::bytes).unwrap_or_default(),
            item.used_by.join(", "),
            text::join_nonempty(&[&failure, &detail], "; "),
        ]
    });
    let header = ["NAME", "SOURCE", "STATE", "REPOSITORY", "SIZE", "USED BY", "MESSAGE"];
    cx.print_table(header, rows.collect())
}

fn prune(cx: &mut Context, path: &str, dry_run: bool) -> Result {
    let pruned: List<CatalogItem> = cx.post(&format!("{path}:prune?dryRun={dry_run}"), b"")?;
    if cx.format.is_structured() {
        return cx.print_data(&pruned);
    }
    if pruned.items.is_empty() {
        cx.io.note("nothing unused to remove");
    }
    let result = if dry_run { "would be removed" } else { "was removed" };
    pruned.items.iter().try_for_each(|CatalogItem { kind, name, size, .. }| {
        cx.io.println(&format!("{kind}/{name} {result} ({})", text::bytes(size.unwrap_or(0))))
    })
}
