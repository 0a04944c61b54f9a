//! Implements `bargee ps`, which lists workloads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader};

use crate::api::wire::{
    ClusterRollout, List, PullProgress, Reason, RolloutPhase, Severity, State, Workload,
};
use crate::cli::application::ApplicationArg;
use crate::cli::client::{Request, stream_error};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::output::screen::Screen;
use crate::cli::output::table::{Column, Ellipsis, Table, severity_color};
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::style::Color;
use crate::cli::text;
use crate::cli::wait::instance::name_of;
use crate::domain::ids::Source;
use crate::limits;

const HELP: &str = "\
On a terminal, columns are left out or shortened to fit. If that cuts the message of a failing \
workload, the whole message follows the table. With --cluster, each instance of a workload has \
its own row, which shows its node and generation instead of CPU and memory usage.

Examples:
  bargee ps --application shop --watch
  bargee restart $(bargee ps -q)
  bargee ps -o json | jq -r '.items[].reason'";

/// The columns that are shortened on a narrow terminal.
const FREE_TEXT: [&str; 3] = ["IMAGE", "PORTS", "MESSAGE"];
const COMFORTABLE_TEXT_WIDTH: usize = 40;
const MIN_TEXT_WIDTH: usize = 16;

/// The columns to drop, in this order, if the terminal is too narrow. A column is kept if the table
/// fits after truncating the `FREE_TEXT` columns to the width listed with that column.
const OPTIONAL_COLUMNS: [(&str, usize); 7] = [
    ("SOURCE", COMFORTABLE_TEXT_WIDTH),
    ("CPU", COMFORTABLE_TEXT_WIDTH),
    ("MEMORY", COMFORTABLE_TEXT_WIDTH),
    ("PORTS", COMFORTABLE_TEXT_WIDTH),
    ("UP", MIN_TEXT_WIDTH),
    ("RESTARTS", MIN_TEXT_WIDTH),
    ("IMAGE", MIN_TEXT_WIDTH),
];

/// List workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Workload names or UIDs [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    // Accepted for compatibility with `docker ps -a`. All workloads are always listed.
    #[arg(short = 'a', long = "all", hide = true)]
    _all: bool,
    #[command(flatten)]
    application: ApplicationArg,
    /// List only the workloads from this source
    #[arg(long, conflicts_with = "cluster", value_parser = Source::ALL.map(Source::as_str))]
    source: Option<String>,
    /// Print only the workloads' names
    #[arg(short, long, conflicts_with_all = ["watch", "wide"])]
    quiet: bool,
    /// Keep the list up to date, without the columns UP, CPU and MEMORY
    #[arg(short, long)]
    watch: bool,
    /// Show all columns in full, even if they do not fit the terminal
    #[arg(long)]
    wide: bool,
    #[command(flatten)]
    scope: Scope,
}

impl Args {
    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        if cx.format.is_structured() && (self.quiet || self.watch) {
            let message = format!("'--quiet' and '--watch' cannot be used with '-o {}'", cx.format);
            return Err(CliError::new(Exit::Usage, message));
        }
        self.names = self.keys(cx)?;
        if self.watch {
            return self.watch(cx);
        }
        let items = self.list(cx)?;
        if cx.format.is_structured() {
            return cx.print_data(&List { items });
        }
        if self.quiet {
            let mut keys: Vec<_> = items.iter().map(Workload::key).collect();
            keys.dedup();
            return keys.iter().try_for_each(|key| cx.io.println(key));
        }
        let output = self.render(cx, &items) + &self.describe_missing(cx, &items)?;
        cx.io.print(&output)
    }

    /// Returns the `application/name` of each workload that the user named.
    fn keys(&self, cx: &mut Context) -> Result<Vec<String>> {
        let names: Vec<_> = self.names.iter().map(|name| self.application.qualify(name)).collect();
        let mut keys = Vec::new();
        for name in project::resolve(cx, &self.scope, &names)? {
            let found = self.scope.instances(cx, &name).map_err(|error| self.scope.error(error))?;
            keys.extend(found.first().map(Workload::key));
        }
        Ok(keys)
    }

    fn list(&self, cx: &mut Context) -> Result<Vec<Workload>> {
        let mut items = self.scope.list(cx)?;
        match self.application.name() {
            // The user may start watching an application before deploying it.
            Some(name) if self.watch => items.retain(|workload| workload.application == name),
            _ => self.application.retain(&mut items)?,
        }
        items.retain(|workload| self.source.as_ref().is_none_or(|name| workload.source == *name));
        items.retain(|workload| self.names.is_empty() || self.names.contains(&workload.key()));
        Ok(items)
    }

    /// Redraws the workload list after each event from the agent. Keep-alives also trigger a
    /// redraw, because a workload's status can change without an event.
    fn watch(&self, cx: &mut Context) -> Result {
        let mut screen = Screen::default();
        let mut refresh = |cx: &mut Context| -> Result {
            let items = self.list(cx)?;
            let output = self.render(cx, &items) + &self.describe_missing(cx, &items)?;
            screen.show(cx.io, output)
        };
        refresh(cx)?;
        // The event stream replays past events first, so no change since the first listing is
        // missed.
        let path = self.scope.path("/v1/events?follow=true");
        let mut events = BufReader::new(cx.stream(Request::Get(&path))?);
        loop {
            skip_available_lines(&mut events)
                .map_err(|error| stream_error("the event stream", &error))?;
            cx.io.clock.sleep_ms(limits::WATCH_SETTLE_MS);
            refresh(cx)?;
        }
    }

    /// Returns a line for each cluster workload that has instances, but fewer than its placement
    /// asks for. The table has no row for a matching node without an instance.
    fn describe_missing(&self, cx: &mut Context, items: &[Workload]) -> Result<String> {
        let mut lines = String::new();
        if !self.scope.is_cluster() || self.scope.has_node() {
            return Ok(lines);
        }
        let mut hosts = BTreeMap::<String, BTreeSet<&str>>::new();
        for item in items.iter().filter(|item| !item.node.is_empty()) {
            hosts.entry(item.key()).or_default().insert(&item.node);
        }
        for rollout in cx.get::<List<ClusterRollout>>("/v1/cluster/rollouts")?.items {
            let ClusterRollout { key, total, missing, .. } = &rollout;
            let Some(hosts) = hosts.get(key).filter(|hosts| hosts.len() < *total) else { continue };
            let missing = missing.iter().filter(|one| !hosts.contains(one.node.as_str()));
            let causes: Vec<_> = missing.map(|one| one.message.as_str()).collect();
            let count = format!("{key} is on {} of {total} nodes", hosts.len());
            lines += &text::sanitize(&text::join_nonempty(&[&count, &causes.join(", ")], ": "));
            lines.push('\n');
        }
        Ok(if lines.is_empty() { lines } else { format!("\n{lines}") })
    }

    fn render(&self, cx: &Context, items: &[Workload]) -> String {
        let mut table = full_table(cx, items);
        // Nodes do not report CPU and memory usage to a cluster.
        let unknown: &[_] =
            if self.scope.is_cluster() { &["CPU", "MEMORY", "SOURCE"] } else { &["NODE", "GEN"] };
        let volatile: &[_] = if self.watch { &["UP", "CPU", "MEMORY"] } else { &[] };
        unknown.iter().chain(volatile).for_each(|header| table.remove(header));
        if let Some(width) = cx.io.stdout_width.filter(|_| !self.wide) {
            fit_to_width(&mut table, width.into());
        }
        let style = cx.io.stdout_style();
        let mut notes = String::new();
        for (row, workload) in items.iter().enumerate() {
            if workload.summary().severity == Severity::Failing
                && table.is_truncated("MESSAGE", row)
            {
                let name = style.paint(Color::Red, &name_of(workload));
                notes += &format!("{name}: {}\n", text::sanitize(&message(workload)));
            }
        }
        text::join_nonempty(&[&table.render(style), &notes], "\n")
    }
}

/// Waits for a line of `stream`, and discards it together with the lines that have already arrived.
fn skip_available_lines(stream: &mut BufReader<impl io::Read>) -> io::Result<()> {
    loop {
        if stream.skip_until(b'\n')? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if stream.buffer().is_empty() {
            return Ok(());
        }
    }
}

fn full_table(cx: &Context, items: &[Workload]) -> Table {
    let column =
        |header, cell: &dyn Fn(&Workload) -> String| Column::new(header, items.iter().map(cell));
    let summaries = items.iter().map(Workload::summary);
    Table::new(vec![
        column("NAME", &Workload::key),
        column("NODE", &|item| item.node.clone()),
        Column::colored("STATUS", summaries.map(|one| (one.text, severity_color(one.severity)))),
        column("GEN", &generation),
        column("UP", &|item| match is_up(item) {
            true => cx.age(item.started_at),
            false => String::new(),
        }),
        column("RESTARTS", &|item| item.restart_count.to_string()),
        column("CPU", &|item| item.cpu_usage.map(text::percent).unwrap_or_default()),
        column("MEMORY", &|item| item.memory_usage.map(text::bytes).unwrap_or_default()),
        column("SOURCE", &|item| item.source.clone()),
        // Truncate the start of an image reference, because the name and tag are at its end.
        column("IMAGE", &|item| item.image.clone()).with_ellipsis(Ellipsis::Start),
        column("PORTS", &|item| item.ports.join(", ")),
        column("MESSAGE", &message),
    ])
}

/// Returns the generation that an instance should run, and says so if it runs an earlier one. That
/// one is not named, because a node does not know which of the cluster's generations it skipped.
fn generation(instance: &Workload) -> String {
    let Workload { generation, observed_generation, .. } = *instance;
    match instance.rollout.phase {
        _ if instance.node.is_empty() || instance.state == State::Unassigned => String::new(),
        RolloutPhase::RolledBack | RolloutPhase::Failed => format!("{generation} (failed)"),
        _ if observed_generation < generation => format!("{generation} (pending)"),
        _ => generation.to_string(),
    }
}

fn is_up(workload: &Workload) -> bool {
    workload.state == State::Running && workload.started_at > 0 && !workload.is_status_unknown()
}

fn fit_to_width(table: &mut Table, width: usize) {
    table.remove_empty_columns();
    for (header, text_width) in OPTIONAL_COLUMNS {
        if table.width_with_limit(&FREE_TEXT, text_width) > width {
            table.remove(header);
        }
    }
    table.narrow(&FREE_TEXT, width);
    table.narrow(&["NAME", "NODE"], width);
}

fn message(workload: &Workload) -> String {
    let pull = workload.pull_progress.map(PullProgress::describe).unwrap_or_default();
    let failure = match &workload.failed_update {
        // The status message (`state_info`) mentions a failed update only if nothing else is wrong.
        Some(_) if workload.reason == Reason::UpdateFailed => String::new(),
        Some(update)
            if !matches!(workload.reason, Reason::RolledBack | Reason::ImageNotTrusted)
                || workload.state_info.is_empty() =>
        {
            format!("generation {} failed: {}", update.generation, update.message)
        }
        _ if is_retrying(workload) => format!("last error: {}", workload.error_text()),
        _ => String::new(),
    };
    // The progress comes first, because a narrow terminal cuts off the end.
    text::join_nonempty(&[&pull, &workload.status_message(), &failure], "; ")
}

/// Returns true if the agent is currently retrying a failed workload. The workload's status message
/// then describes the retry instead of the failure.
fn is_retrying(workload: &Workload) -> bool {
    use Reason::{ContainerCreating, ContainerStarting, ImagePullQueued, PullingImage, Queued};
    let attempts = [Queued, ImagePullQueued, PullingImage, ContainerCreating, ContainerStarting];
    attempts.contains(&workload.reason) && !workload.error_message.is_empty()
}
