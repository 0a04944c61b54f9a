//! Implements `bargee events`, which shows workload state changes.

use std::io::{self, BufRead, BufReader};

use crate::api::wire::Transition;
use crate::cli::client::{Request, stream_error};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::{Format, escape_controls, reformat_json};
use crate::cli::scope::Scope;
use crate::cli::text::{join_nonempty, on_node};
use crate::limits;
use crate::util::rfc3339;

/// Show workload state changes
#[derive(clap::Args)]
#[command(after_help = format!(
    "Prints one event per line, oldest first, with its sequence number and reason. The agent \
     keeps the last {} events across restarts. With --cluster, the events are those that the \
     coordinator has seen since it started, and include nodes going up and down.",
    limits::TRANSITIONS_KEPT
))]
pub(crate) struct Args {
    /// Keep printing new events
    #[arg(short, long)]
    follow: bool,
    /// Only show events after this sequence number
    #[arg(long, value_name = "NUMBER", default_value_t = 0, hide_default_value = true)]
    since: u64,
    #[command(flatten)]
    scope: Scope,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let path = format!("/v1/events?follow={}&since={}", self.follow, self.since);
        let read_error = |error: io::Error| stream_error("the event stream", &error);
        let mut last_seq = self.since;
        for line in BufReader::new(cx.stream(Request::Get(&self.scope.path(&path)))?).lines() {
            let line = line.map_err(read_error)?;
            // Empty lines in the agent's event stream are keep-alives.
            if line.is_empty() {
                continue;
            }
            let event: Transition =
                serde_json::from_str(&line).map_err(|error| read_error(error.into()))?;
            // The events of other nodes leave gaps in the sequence numbers.
            if last_seq != 0 && event.seq > last_seq + 1 && !self.scope.has_node() {
                cx.io.warn(&format!(
                    "events may be missing after {last_seq}: they expired, or the agent crashed"
                ));
            }
            last_seq = event.seq;
            match cx.format {
                Format::Json => cx.io.print(&(escape_controls(&line) + "\n"))?,
                Format::Yaml => {
                    cx.io.print(&format!("---\n{}", reformat_json(&line, cx.format)?))?
                }
                _ => cx.io.println(&describe(&event))?,
            }
        }
        Ok(())
    }
}

fn describe(event: &Transition) -> String {
    let Transition { seq, key, node, reason, to, .. } = event;
    let time = rfc3339::utc(event.at);
    // The event of a node that went up or down has no workload.
    if key.is_empty() {
        return format!("{seq}  {time}  {}  [{reason}]", event.message);
    }
    let subject = on_node(key, node);
    let from = if event.from.is_empty() { "new" } else { &event.from };
    let health = event.health.map(|health| format!(" {health}")).unwrap_or_default();
    let summary = format!("{seq}  {time}  {subject}  {from} -> {to}{health}  [{reason}]");
    join_nonempty(&[&summary, &event.message], "  ")
}
