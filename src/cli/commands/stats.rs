//! Implements `bargee stats`, which shows the CPU and memory usage of workloads.

use serde::Serialize;

use crate::api::wire::{List, Workload};
use crate::cli::client::workload_path;
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::screen::Screen;
use crate::cli::output::table::{Column, Table};
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::text;
use crate::limits;

/// Show the CPU and memory usage of workloads
#[derive(clap::Args)]
#[command(after_help = format!(
    "On a terminal, the table is kept up to date until you press Ctrl-C. The agent measures usage \
     every {} seconds. CPU is in percent of one core.",
    limits::STATS_INTERVAL_MS / 1_000
))]
pub(crate) struct Args {
    /// Workload names or UIDs [default: all running workloads]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Print the usage once, as in a pipe or with --output
    #[arg(long)]
    no_stream: bool,
}

/// A workload's CPU and memory usage and limits, with the same field names and units as
/// [`Workload`]. Unknown values and unset limits are `null`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Stats {
    application: String,
    name: String,
    cpu_usage: Option<f64>,
    cpu_limit: Option<f64>,
    memory_usage: Option<u64>,
    memory_limit: Option<u64>,
}

impl From<Workload> for Stats {
    fn from(workload: Workload) -> Self {
        let Workload { application, name, cpu_usage, cpu_limit, .. } = workload;
        let (memory_usage, memory_limit) = (workload.memory_usage, workload.memory_limit);
        Self { application, name, cpu_usage, cpu_limit, memory_usage, memory_limit }
    }
}

impl Args {
    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        self.names = project::resolve(cx, &Scope::default(), &self.names)?;
        let mut items = self.fetch(cx)?;
        if cx.format.is_structured() {
            return cx.print_data(&List { items });
        }
        let style = cx.io.stdout_style();
        if self.no_stream || cx.io.stdout_width.is_none() {
            return cx.io.print(&table(&items).render(style));
        }
        let mut screen = Screen::default();
        loop {
            screen.show(cx.io, table(&items).render(style))?;
            cx.io.clock.sleep_ms(limits::STATS_REFRESH_MS);
            items = self.fetch(cx)?;
        }
    }

    fn fetch(&self, cx: &mut Context) -> Result<Vec<Stats>> {
        let scope = Scope::default();
        if self.names.is_empty() {
            let running = scope.list(cx)?.into_iter().filter(|workload| workload.pid != 0);
            return Ok(running.map(Stats::from).collect());
        }
        let named = self.names.iter().map(|name| cx.get::<Workload>(&workload_path(name)));
        named.map(|result| result.map(Stats::from).map_err(|error| scope.error(error))).collect()
    }
}

fn table(items: &[Stats]) -> Table {
    let column = |header, cell: fn(&Stats) -> Option<String>| {
        Column::new(header, items.iter().map(|item| cell(item).unwrap_or_else(|| "-".to_owned())))
    };
    Table::new(vec![
        column("NAME", |item| Some(format!("{}/{}", item.application, item.name))),
        column("CPU", |item| item.cpu_usage.map(text::percent)),
        column("CPU LIMIT", |item| item.cpu_limit.map(|cpus| text::percent(cpus * 100.0))),
        column("MEMORY", |item| item.memory_usage.map(text::bytes)),
        column("MEM LIMIT", |item| item.memory_limit.map(text::bytes)),
        column("MEM %", |item| {
            Some(text::percent(item.memory_usage? as f64 * 100.0 / item.memory_limit? as f64))
        }),
    ])
}
