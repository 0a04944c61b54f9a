//! Implements `bargee events`, which shows workload state changes.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader};

use super::logs::{Since, parse_since};
use crate::api::wire::{Transition, TransitionReason, Workload, plain_state};
use crate::cli::application::ApplicationArg;
use crate::cli::client::{ApiError, Request, stream_error};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::{Format, escape_controls, reformat_json};
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::text::{join_nonempty, on_node};
use crate::limits;
use crate::util::rfc3339;

/// Show workload state changes
#[derive(clap::Args)]
#[command(after_help = format!(
    "Prints one event per line, oldest first, with its sequence number and reason. The agent \
     keeps the last {} events across restarts. With --cluster, the events are those that the \
     coordinator has seen since it started, and include rollouts and nodes going up and down.",
    limits::TRANSITIONS_KEPT
))]
pub(crate) struct Args {
    /// Only show the events of these workloads, which may have been removed
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    application: ApplicationArg,
    /// Keep printing new events
    #[arg(short, long)]
    follow: bool,
    /// Only show events since a relative time (10m) or a timestamp (2026-11-30T12:00:00Z), or after
    /// a sequence number
    #[arg(long, value_name = "TIME", value_parser = parse_start)]
    since: Option<Start>,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Clone, Copy)]
enum Start {
    AfterSeq(u64),
    Time(Since),
}

fn parse_start(text: &str) -> Result<Start, &'static str> {
    text.parse().map(Start::AfterSeq).or_else(|_| parse_since(text).map(Start::Time))
}

/// Requests events from the agent with a query string, and returns each in parsed and JSON form.
fn read_events(
    cx: &mut Context,
    scope: &Scope,
    query: &str,
) -> Result<impl Iterator<Item = Result<(Transition, String)>> + use<>> {
    let stream = cx.stream(Request::Get(&scope.path(&format!("/v1/events?{query}"))))?;
    // Empty lines in the agent's event stream are keep-alives.
    let lines = BufReader::new(stream).lines();
    let lines = lines.filter(|line| !line.as_ref().is_ok_and(String::is_empty));
    Ok(lines.map(|line: io::Result<String>| {
        let event = line.and_then(|line| Ok((serde_json::from_str(&line)?, line)));
        event.map_err(|error| stream_error("the event stream", &error))
    }))
}

impl Args {
    /// Returns the `application/name` of each workload that the user named. A name may also refer
    /// to a removed workload of which the agent still has events.
    fn resolve_names(&self, cx: &mut Context) -> Result<BTreeSet<String>> {
        let mut keys = BTreeSet::new();
        if self.names.is_empty() && self.application.name().is_none() {
            return Ok(keys);
        }
        let mut known = BTreeSet::new();
        for event in read_events(cx, &self.scope, "follow=false")? {
            let (Transition { key, uid, .. }, _) = event?;
            known.insert((key, uid));
        }
        known.extend(self.scope.list(cx)?.into_iter().map(|item| (item.key(), item.uid)));
        self.application.check(known.iter().filter_map(|(key, _)| Some(key.split_once('/')?.0)))?;
        let names: Vec<_> = self.names.iter().map(|name| self.application.qualify(name)).collect();
        for name in project::resolve(cx, &self.scope, &names)? {
            let is_named = |(key, uid): &&(String, String)| {
                let own_name = key.split_once('/').map(|(_, own_name)| own_name);
                own_name.is_some_and(|own_name| [key.as_str(), uid, own_name].contains(&&*name))
            };
            match self.scope.instances(cx, &name) {
                Ok(instances) => keys.extend(instances.iter().map(Workload::key)),
                Err(ApiError::Rejected(404, _)) if known.iter().any(|item| is_named(&item)) => {
                    keys.extend(known.iter().filter(is_named).map(|(key, _)| key.clone()))
                }
                Err(error) => return Err(self.scope.error(error)),
            }
        }
        Ok(keys)
    }

    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let keys = self.resolve_names(cx)?;
        // The agent evaluates a relative time, because its clock may differ from the client's.
        let (start, mut last_seq) = match self.since.unwrap_or(Start::AfterSeq(0)) {
            Start::AfterSeq(seq) => (format!("since={seq}"), seq),
            // The API accepts only positive durations.
            Start::Time(Since::Ago(age)) => (format!("within={}ms", age.0.max(1)), 0),
            Start::Time(Since::UnixMs(unix_ms)) => (format!("sinceTime={unix_ms}"), 0),
        };
        for event in read_events(cx, &self.scope, &format!("follow={}&{start}", self.follow))? {
            let (event, line) = event?;
            // The events of other nodes leave gaps in the sequence numbers.
            if last_seq != 0 && event.seq > last_seq + 1 && !self.scope.has_node() {
                cx.io.warn(&format!(
                    "events may be missing after {last_seq}: they expired, or the agent crashed"
                ));
            }
            last_seq = event.seq;
            let application = event.key.split_once('/').map(|(application, _)| application);
            if self.application.name().is_some_and(|name| application != Some(name))
                || !self.names.is_empty() && !keys.contains(&event.key)
            {
                continue;
            }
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
    let Transition { seq, key, node, reason, .. } = event;
    let time = rfc3339::utc(event.at);
    // The event of a node that went up or down has no workload.
    if key.is_empty() || *reason == TransitionReason::Rollout {
        let text = join_nonempty(&[key, &event.message], "  ");
        return format!("{seq}  {time}  {text}  [{reason}]");
    }
    let subject = on_node(key, node);
    let from = plain_state(if event.from.is_empty() { "new" } else { &event.from }, None);
    let to = event.status_text();
    let summary = format!("{seq}  {time}  {subject}  {from} -> {to}  [{reason}]");
    join_nonempty(&[&summary, &event.message], "  ")
}
