//! Runs bargee's benchmarks and prints each result next to its goal. `docs/benchmarks.md` explains
//! the results.
//!
//! Use `scripts/bench/run`, which builds the binary and starts an engine first.
#![expect(clippy::print_stdout, reason = "results are printed to standard output")]

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use clap::Parser;

use engine::TargetEngine;

mod agent;
mod bare_store;
mod cluster;
mod connections;
mod deploy;
mod engine;
mod fleet;
mod http;
mod nodes;
mod process;
mod proxy;
mod report;
mod scripted;
mod simulated;
mod step;
mod stopwatch;
mod stores;

/// The result type of the benchmarks. Any error aborts the run.
type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The command-line options of the benchmark runner.
#[derive(Parser)]
struct Options {
    /// Release binary to measure
    #[arg(long)]
    program: Option<PathBuf>,
    /// Engine to measure, as KIND=SOCKET (repeatable)
    #[arg(long = "engine", value_parser = TargetEngine::parse)]
    engines: Vec<TargetEngine>,
    /// Run fewer benchmark rounds
    #[arg(long)]
    quick: bool,
    /// Number of simulated nodes in the fleet benchmark
    #[arg(long, default_value_t = 1_000)]
    nodes: usize,
    /// Number of simulated nodes in the connections benchmark
    #[arg(long, default_value_t = 5_000)]
    connections: usize,
    /// Cluster store for the cluster and fleet benchmarks (repeatable)
    #[arg(long = "store", value_parser = stores::KINDS, default_values = stores::KINDS)]
    stores: Vec<String>,
    /// Run one benchmark: size, step, scripted, engine, deploy, cluster, fleet or connections
    #[arg(long)]
    only: Option<String>,
    /// A flag that `cargo bench` passes and the benchmark runner ignores
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

fn main() -> Result<()> {
    let options = Options::parse();
    let mut report = report::Report::default();
    note_load(&report, "before")?;
    let is_selected = |part: &str| options.only.as_ref().is_none_or(|only| only == part);
    if is_selected("step") {
        step::measure(&mut report)?;
    }
    if let Some(program) = &options.program {
        if is_selected("size") {
            let mib = fs::metadata(program)?.len() as f64 / f64::from(1 << 20);
            report.figure("binary size, static and stripped", mib, "MiB", Some(10.0));
        }
        if is_selected("scripted") {
            simulated::measure(&mut report, program)?;
        }
        for kind in &options.stores {
            if is_selected("cluster") {
                cluster::measure(&mut report, program, kind, options.quick)?;
            }
            if is_selected("fleet") {
                fleet::measure(&mut report, program, kind, options.nodes, options.quick)?;
            }
        }
        if is_selected("connections") {
            connections::measure(&mut report, program, options.connections, options.quick)?;
        }
        for engine in &options.engines {
            report.prefix = format!("{}: ", engine.name.as_str());
            if is_selected("engine") {
                engine::measure(&mut report, program, engine, options.quick)?;
            }
            if is_selected("deploy") {
                let rounds = if options.quick { 3 } else { 5 };
                deploy::measure(&mut report, program, engine, rounds)?;
            }
        }
    }
    note_load(&report, "after")?;
    report.print_summary();
    Ok(())
}

/// Prints the load average, because results from a busy machine are less reliable.
fn note_load(report: &report::Report, when: &str) -> Result<()> {
    let load = fs::read_to_string("/proc/loadavg")?;
    let load: Vec<&str> = load.split(' ').take(1).collect();
    let cores = std::thread::available_parallelism()?;
    report.note(&format!("{when}: 1-minute load average {} on {cores} cores", load.concat()));
    Ok(())
}
