//! Implements `bargee journal`, which inspects and repairs the journal of unfinished container
//! operations.

use crate::api::http::query::encode;
use crate::api::wire::{ClusterJournalEntry, JournalEntry, List};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};

const LIST_HINT: &str = "run `bargee journal ls` to list the entries";

const CLUSTER_DROP_EFFECT: &str = "\
The leader still finishes or discards an interrupted deploy. Other operations stay unfinished: \
check the workloads with `bargee ps --cluster`, and the nodes with `bargee node resources`.";

const HELP: &str = "\
The journal records container operations that have started but not finished. Entries on an idle \
agent were left by a crash. The agent replays them on startup and retries those that fail.

With --cluster, the entries are unfinished changes of the coordinators to the cluster store.";

/// Inspect and repair the journal of unfinished operations
#[derive(clap::Subcommand)]
#[command(after_help = HELP)]
pub(crate) enum Command {
    /// List the entries
    Ls {
        /// Use the journals of the cluster's coordinators instead of this device's
        #[arg(long)]
        cluster: bool,
    },
    /// Show an entry as YAML or JSON
    Show {
        /// Entry number, as shown by 'bargee journal ls'
        seq: u64,
    },
    /// Replay an entry now
    Replay {
        /// Entry number [default: all failed entries]
        seq: Option<u64>,
    },
    /// Discard an entry without replaying it
    Drop {
        /// Entry number, as shown by 'bargee journal ls'
        seq: u64,
        /// Do not ask for confirmation; required without a terminal
        #[arg(short, long)]
        yes: bool,
        /// Use the journals of the cluster's coordinators instead of this device's
        #[arg(long)]
        cluster: bool,
        /// With --cluster, the entry's coordinator, if several have an entry with this number
        #[arg(long, value_name = "ADDRESS", requires = "cluster")]
        coordinator: Option<String>,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Ls { cluster: false } => list(cx),
            Self::Ls { cluster: true } => list_cluster(cx),
            Self::Show { seq } => {
                let entry = fetch(cx, seq)?;
                cx.print_data(&entry)
            }
            Self::Replay { seq } => {
                let seq = seq.map(|seq| format!("/{seq}")).unwrap_or_default();
                let result = cx.post_and_print(&format!("/v1/journal{seq}/replay"));
                result.map_err(|error| error.with_not_found_hint(LIST_HINT))
            }
            Self::Drop { seq, yes, cluster: true, coordinator } => {
                if !yes {
                    require_terminal(cx, "ls --cluster", &format!("--cluster {seq}"))?;
                    cx.io.note(CLUSTER_DROP_EFFECT);
                    confirm(cx, seq)?;
                }
                let query = coordinator.map(|it| format!("?coordinator={}", encode(&it)));
                let path = format!("/v1/cluster/journal/{seq}{}", query.unwrap_or_default());
                cx.delete_and_print(&path, "run `bargee journal ls --cluster` to list the entries")
            }
            Self::Drop { seq, yes, .. } => {
                if !yes {
                    confirm_drop(cx, seq)?;
                }
                cx.delete_and_print(&format!("/v1/journal/{seq}"), LIST_HINT)
            }
        }
    }
}

fn list(cx: &mut Context) -> Result {
    let entries: List<JournalEntry> = cx.get("/v1/journal")?;
    if cx.format.is_structured() {
        return cx.print_data(&entries);
    }
    let header = ["SEQ", "TYPE", "DIRECTION", "WORKLOAD", "CONTAINER", "AGE", "ATTEMPTS", "ERROR"];
    let rows = entries.items.iter().map(|entry| {
        [
            entry.seq.to_string(),
            entry.kind.clone(),
            entry.direction.clone(),
            workload_name(entry).to_owned(),
            entry.container_name.clone(),
            cx.age(entry.at),
            entry.attempts.to_string(),
            entry.error.clone(),
        ]
    });
    cx.print_table(header, rows.collect())?;
    if entries.items.is_empty() {
        cx.io.note("the journal is empty");
    }
    Ok(())
}

fn list_cluster(cx: &mut Context) -> Result {
    let entries: List<ClusterJournalEntry> = cx.get("/v1/cluster/journal")?;
    if cx.format.is_structured() {
        return cx.print_data(&entries);
    }
    let rows = entries.items.iter().cloned().map(|entry| {
        [entry.seq.to_string(), entry.coordinator, entry.kind, entry.object, entry.error]
    });
    cx.print_table(["SEQ", "COORDINATOR", "TYPE", "OBJECT", "ERROR"], rows.collect())?;
    if entries.items.is_empty() {
        cx.io.note("the coordinators' journals are empty");
    }
    Ok(())
}

fn fetch(cx: &mut Context, seq: u64) -> Result<JournalEntry> {
    cx.get(&format!("/v1/journal/{seq}")).map_err(|error| error.with_not_found_hint(LIST_HINT))
}

/// Returns the name of the workload that a journal entry concerns, or its UID if the workload no
/// longer exists.
fn workload_name(entry: &JournalEntry) -> &str {
    if entry.workload.is_empty() { &entry.uid } else { &entry.workload }
}

fn confirm_drop(cx: &mut Context, seq: u64) -> Result {
    require_terminal(cx, &format!("show {seq}"), &seq.to_string())?;
    let entry = fetch(cx, seq)?;
    cx.io.note(&format!("Replaying entry {seq} ({}) would {}.", entry.kind, replay_effect(&entry)));
    confirm(cx, seq)
}

/// Fails without a terminal. The hint has the subcommand `review`, and `drop` with `arguments`.
fn require_terminal(cx: &Context, review: &str, arguments: &str) -> Result {
    if cx.io.stdin_is_terminal && cx.io.stderr_is_terminal {
        return Ok(());
    }
    let hint = format!(
        "review the entry with `bargee journal {review}`, then run \
         `bargee journal drop {arguments} --yes`"
    );
    Err(CliError::new(Exit::Usage, "cannot ask for confirmation without a terminal")
        .with_hint(hint))
}

fn confirm(cx: &mut Context, seq: u64) -> Result {
    let confirmed = cx.io.confirm(&format!("Drop entry {seq}?"))?;
    if confirmed { Ok(()) } else { Err(CliError::failed("canceled")) }
}

fn replay_effect(entry: &JournalEntry) -> String {
    let JournalEntry { seq, container_name: container, replacement_name: replacement, .. } = entry;
    let workload = workload_name(entry);
    match entry.direction.as_str() {
        _ if container.is_empty() => format!(
            "have an unknown effect: this version cannot read it; see `bargee journal show {seq}`"
        ),
        "create" => format!("remove container {container}, unless {workload} uses it"),
        "remove" => format!("remove container {container} of {workload}"),
        _ => format!(
            "remove whichever of {container} (old) and {replacement} (new) {workload} does not use"
        ),
    }
}
