//! Runs bargee's benchmarks and prints each result next to its goal. `docs/benchmarks.md` explains
//! the results.
//!
//! Use `scripts/bench/run`, which builds the binary and starts an engine first.
#![expect(clippy::print_stdout, reason = "results are printed to standard output")]

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use lexopt::{Arg, Parser, ValueExt};

use engine::TargetEngine;

mod agent;
mod deploy;
mod engine;
mod http;
mod process;
mod proxy;
mod report;
mod scripted;
mod simulated;
mod step;
mod stopwatch;

/// The result type of the benchmarks. Any error aborts the run.
type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Command-line options.
#[derive(Default)]
struct Options {
    /// Path of the release binary to measure.
    program: Option<PathBuf>,
    /// Real engines to measure on; each is reported separately.
    engines: Vec<TargetEngine>,
    quick: bool,
    /// If set, runs only this benchmark: `size`, `step`, `scripted`, `engine` or `deploy`.
    only: Option<String>,
}

fn main() -> Result<()> {
    let options = parse_options()?;
    let mut report = report::Report::default();
    note_load(&report, "before")?;
    let is_selected = |part: &str| options.only.as_ref().is_none_or(|only| only == part);
    if is_selected("step") {
        step::measure(&mut report)?;
    }
    if let Some(program) = &options.program {
        if is_selected("size") {
            let mib = fs::metadata(program)?.len() as f64 / f64::from(1 << 20);
            report.figure("binary size, static and stripped", mib, "MiB", Some(4.0));
        }
        if is_selected("scripted") {
            simulated::measure(&mut report, program)?;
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

fn parse_options() -> Result<Options> {
    let mut options = Options::default();
    let mut parser = Parser::from_env();
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Long("program") => options.program = Some(parser.value()?.into()),
            Arg::Long("engine") => {
                options.engines.push(TargetEngine::parse(&parser.value()?.string()?)?)
            }
            Arg::Long("quick") => options.quick = true,
            Arg::Long("only") => options.only = Some(parser.value()?.string()?),
            // `cargo bench` passes this flag itself.
            Arg::Long("bench") => {}
            other => return Err(other.unexpected().into()),
        }
    }
    Ok(options)
}

/// Prints the load average, because results from a busy machine are less reliable.
fn note_load(report: &report::Report, when: &str) -> Result<()> {
    let load = fs::read_to_string("/proc/loadavg")?;
    let load: Vec<&str> = load.split(' ').take(1).collect();
    let cores = std::thread::available_parallelism()?;
    report.note(&format!("{when}: 1-minute load average {} on {cores} cores", load.concat()));
    Ok(())
}
