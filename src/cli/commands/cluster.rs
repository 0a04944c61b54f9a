//! Implements `bargee cluster`, which creates, shows, backs up and recovers a cluster as a whole.

mod backup;
mod settings;

use super::setup;
use crate::api::wire::{
    ClusterCondition, ClusterConfirmation, ClusterExport, ClusterInfo, ConfirmedChange,
};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::text::{self, join_nonempty};
use crate::domain::runtime::container::label;
use crate::util::feature::{Feature, NotCompiledIn};

const EXPORT_HELP: &str = "\
The output is a backup that 'bargee deploy --cluster' accepts. It contains inline environment \
values in plain text, but no one-off runs and no stop requests.

Examples:
  bargee cluster export > cluster.yaml";

const CONFIRM_HELP: &str = "\
After the cluster store was wiped or restored from a backup, nodes keep their workloads as they \
are and report the condition ClusterStoreChanged. First deploy the manifests that should run, then \
confirm. Nodes keep the containers whose manifests have not changed.

No replicas are placed until you confirm, and after a restore no deploy reaches a node. The \
command lists the instances that change, and the workloads that nodes claim to run without an \
assignment. It gives replicas to those nodes first. A node can claim anything, so check the lists \
with --dry-run, and cordon a node to have its claims ignored.";

const LEAVE_HELP: &str = "\
Deletes this device's cluster identity, and turns its cluster workloads into local ones, which \
keep running. Then run 'bargee node rm --force NODE' on a coordinator, which revokes the identity.";

/// Manage the cluster
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create a cluster, with this agent as its coordinator
    Init(setup::InitArgs),
    /// Show the cluster's store, coordinators and conditions
    Info,
    /// Change the cluster's public addresses or heartbeat interval
    #[command(after_help = settings::UPDATE_HELP)]
    #[command(override_usage = "bargee cluster update <OPTIONS>")]
    Update(settings::Update),
    /// Replace the cluster's certificate authority
    #[command(after_help = settings::ROTATE_HELP)]
    RotateCa {
        /// End a rotation now; nodes that lack the new CA must then join again
        #[arg(long)]
        force: bool,
    },
    /// Print the manifests of all workloads, registries and nodes
    #[command(after_help = EXPORT_HELP)]
    Export,
    /// Have the nodes accept a cluster store that has lost data
    #[command(after_help = CONFIRM_HELP)]
    Confirm {
        /// Only list the instances that would change, and the nodes' claims
        #[arg(long)]
        dry_run: bool,
    },
    Backup(backup::Args),
    /// Load a backup into an empty cluster store
    Restore(setup::RestoreArgs),
    /// Take this device out of its cluster
    #[command(after_help = LEAVE_HELP)]
    Leave,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            // Every build can take over the workloads that a cluster has left on the device.
            Self::Leave => setup::leave(cx),
            _ if !Feature::Cluster.is_enabled() => Err(NotCompiledIn(Feature::Cluster).into()),
            Self::Init(args) => args.run(cx),
            Self::Restore(args) => args.run(cx),
            Self::Info => {
                let info: ClusterInfo = cx.get("/v1/cluster")?;
                cx.print_data_or_fields(&info, rows(&info))
            }
            Self::Update(update) => update.run(cx),
            Self::RotateCa { force } => {
                cx.post_and_print(&format!("/v1/cluster/ca:rotate?force={force}"))
            }
            Self::Export => {
                let export: ClusterExport = cx.get("/v1/cluster/export")?;
                cx.io.print(&export.text)
            }
            Self::Confirm { dry_run } => confirm(cx, dry_run),
            Self::Backup(args) => args.run(cx),
        }
    }
}

fn confirm(cx: &mut Context, dry_run: bool) -> Result {
    const PATH: &str = "/v1/cluster/confirm";
    let done: ClusterConfirmation = if dry_run { cx.get(PATH)? } else { cx.post(PATH, b"")? };
    if !cx.format.is_structured() && !done.changes.is_empty() {
        let rows = done.changes.iter().map(|it| [it.node.clone(), it.key.clone(), describe(it)]);
        cx.print_table(["NODE", "WORKLOAD", "CHANGE"], rows.collect())?;
    }
    if !cx.format.is_structured() && !done.claims.is_empty() {
        let rows = done.claims.iter().map(|claim| {
            let verdict = if claim.honored { "honored" } else { "ignored" };
            [claim.node.clone(), claim.key.clone(), join_nonempty(&[verdict, &claim.message], ": ")]
        });
        cx.print_table(["NODE", "WORKLOAD", "CLAIM"], rows.collect())?;
    }
    done.warnings.iter().for_each(|warning| cx.io.warn(warning));
    cx.print_data_or(&done, &done.message)
}

fn describe(change: &ConfirmedChange) -> String {
    match (change.from, change.to) {
        (_, None) => "is removed".to_owned(),
        (None, Some(to)) => format!("is created with generation {to}"),
        (Some(from), Some(to)) if to < from => format!("goes back from generation {from} to {to}"),
        (Some(from), Some(to)) => format!("is updated from generation {from} to {to}"),
    }
}

fn rows(info: &ClusterInfo) -> Vec<(&'static str, String)> {
    let or_none = |text: &str| if text.is_empty() { "none" } else { text }.to_owned();
    let mut rows = vec![
        ("cluster ID", or_none(&info.id)),
        ("store", info.store.clone()),
        ("store label", format!("{}={} (on cluster containers)", label::CLUSTER, info.identifier)),
        ("leader", or_none(&info.leader)),
        ("coordinators", or_none(&info.coordinators.join(", "))),
        ("nodes", format!("{}, {} up", info.nodes, info.nodes_up)),
        ("workloads", info.workloads.to_string()),
    ];
    rows.extend(settings::rows(info));
    if info.in_flight > 0 {
        rows.push(("deploying", text::count(info.in_flight, "object", "objects")));
    }
    if info.journal_entries > 0 {
        rows.push(("journal", text::count(info.journal_entries, "entry", "entries")));
    }
    for ClusterCondition { kind, message, node } in &info.conditions {
        rows.push(("condition", join_nonempty(&[&text::on_node(kind, node), message], ": ")));
    }
    rows
}
