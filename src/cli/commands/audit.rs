//! Implements `bargee audit`, which shows who has asked for which change.

use crate::api::wire::{AuditEntry, List};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::cli::scope::Scope;
use crate::domain::time::Millis;
use crate::util::rfc3339;

const HELP: &str = "\
The log has the API requests that change something, backups, exec sessions and denied requests, \
oldest first. It is bounded, and drops its oldest entries.";

/// Show who changed what, and denied requests
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Show the cluster's requests to all coordinators instead of this agent's requests
    #[arg(long)]
    cluster: bool,
    /// Only show the entries of this recent period, such as 24h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    since: Option<Millis>,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let path = Scope::without_node(self.cluster).path("/v1/audit");
        let mut entries: List<AuditEntry> = cx.get(&path)?;
        let since_ms = self.since.map_or(0, |since| cx.io.clock.wall_ms().saturating_sub(since.0));
        entries.items.retain(|entry| entry.at >= since_ms);
        if cx.format.is_structured() {
            return cx.print_data(&entries);
        }
        let header = ["TIME", "USER", "FROM", "RESULT", "REQUEST"];
        cx.print_table(header, entries.items.into_iter().map(row).collect())
    }
}

fn row(entry: AuditEntry) -> [String; 5] {
    let AuditEntry { at, user, client, mut request, status, changes, skipped, .. } = entry;
    let result = match status {
        0..=399 => "ok".to_owned(),
        401 | 403 => "denied".to_owned(),
        _ => format!("error {status}"),
    };
    if !changes.is_empty() {
        // The changes say more than the options of a deploy, but do not name the selected nodes.
        if let Some((path, _)) = request.split_once('?').filter(|it| !it.0.ends_with("/nodes:set"))
        {
            request.truncate(path.len());
        }
        request += &format!(" ({})", changes.join(", "));
    }
    if skipped > 0 {
        request += &format!(" (after {skipped} unrecorded denials)");
    }
    [rfc3339::utc(at), user, client, result, request]
}
