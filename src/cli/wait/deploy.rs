//! The polling loop and progress output of `deploy --wait`.

use super::rollout::{RolloutWatch, WaitFor, WaitState, blocked_by};
use super::{Blocker, queued_error};
use crate::api::wire::{AppliedWorkload, List, Workload};
use crate::cli::client::{ApiError, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::io::Io;
use crate::cli::output::progress::{LiveDisplay, Row};
use crate::cli::text::join_nonempty;
use crate::domain::time::Millis;
use crate::limits;

/// Waits until every applied workload is ready or has failed, or until `timeout`.
pub(crate) fn wait_for_rollouts(
    cx: &mut Context,
    applied: &[AppliedWorkload],
    wait_for: WaitFor,
    timeout: Millis,
) -> Result {
    let mut watches: Vec<_> =
        applied.iter().map(|item| RolloutWatch::new(item, wait_for)).collect();
    let mut display = LiveDisplay::new(cx.io);
    let mut printed = vec![String::new(); watches.len()];
    let start_ms = cx.io.clock.now_ms();
    loop {
        let workloads = fetch(cx, &watches)?;
        let now_ms = cx.io.clock.now_ms();
        for watch in watches.iter_mut().filter(|watch| !watch.is_finished()) {
            let workload = workloads.iter().find(|workload| workload.uid == watch.uid);
            if let Some(workload) = workload.filter(|workload| workload.quiesced) {
                let error = queued_error(&watch.key, "deploy", &workload.state_info);
                return Err(error.with_hint(Blocker::Quiesced.hint()));
            }
            watch.observe(workload, now_ms);
            if now_ms - start_ms >= timeout.0 {
                watch.time_out(timeout);
            }
        }
        fail_blocked(&mut watches, &workloads);
        if watches.iter().all(RolloutWatch::is_finished) {
            break;
        }
        match &mut display {
            Some(display) => display.draw(&rows(&watches)),
            None => print_changes(cx.io, &watches, &mut printed),
        }
        cx.io.clock.sleep_ms(limits::DEPLOY_POLL_MS);
    }
    drop(display);
    print_changes(cx.io, &watches, &mut printed);
    report_failures(cx, &watches)
}

/// Fetches, in one API request, the status of the workloads that `deploy --wait` is still waiting
/// for.
fn fetch(cx: &mut Context, watches: &[RolloutWatch]) -> Result<Vec<Workload>> {
    let unfinished: Vec<_> = watches.iter().filter(|watch| !watch.is_finished()).collect();
    match unfinished.as_slice() {
        [] => Ok(Vec::new()),
        [watch] => match cx.get(&workload_path(&watch.uid)) {
            Ok(workload) => Ok(vec![workload]),
            Err(ApiError::Rejected(404, _)) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        },
        _ => Ok(cx.get::<List<Workload>>("/v1/ms")?.items),
    }
}

/// Ends the wait with an error for each deployed workload whose dependencies cannot be met without
/// the user's help.
fn fail_blocked(watches: &mut [RolloutWatch], workloads: &[Workload]) {
    for workload in workloads {
        let reason = workload.dependencies.iter().find_map(|dependency| {
            let deployed = watches.iter().find(|watch| watch.key == dependency.name);
            blocked_by(workload, dependency, deployed.map(RolloutWatch::state))
        });
        if let Some(reason) = reason
            && let Some(watch) = watches.iter_mut().find(|watch| watch.uid == workload.uid)
        {
            watch.fail(&reason);
        }
    }
}

/// Returns the progress lines of `deploy --wait`: a summary, then one line for each workload that
/// is not ready yet.
fn rows(watches: &[RolloutWatch]) -> Vec<Row> {
    let finished = watches.iter().filter(|watch| watch.is_finished()).count();
    let mut rows = vec![Row { text: format!("{finished} of {} done", watches.len()), pull: None }];
    for watch in watches {
        if let WaitState::Waiting { stage, detail } = watch.state() {
            let text = format!("{}: {}", watch.key, join_nonempty(&[stage, detail], ", "));
            rows.push(Row { text, pull: watch.pull });
        }
    }
    rows
}

/// Prints a progress line for each deployed workload whose status differs from the one last printed
/// for it, as recorded in `printed`.
fn print_changes(io: &mut Io, watches: &[RolloutWatch], printed: &mut [String]) {
    for (watch, printed) in watches.iter().zip(printed) {
        let stage = match watch.state() {
            WaitState::Waiting { stage, .. } => stage.as_str(),
            WaitState::Ready(summary) => summary,
            WaitState::Failed(_) => continue,
        };
        if stage != printed {
            io.note(&format!("{}: {stage}", watch.key));
            stage.clone_into(printed);
        }
    }
}

fn report_failures(cx: &mut Context, watches: &[RolloutWatch]) -> Result {
    let mut first_failed = None;
    for watch in watches {
        let WaitState::Failed(message) = watch.state() else { continue };
        first_failed.get_or_insert(watch);
        CliError::failed(message).report(cx.io.stderr);
        if !watch.failed_output.is_empty() {
            cx.io.note("last output:");
        }
        for line in &watch.failed_output {
            cx.io.note(&format!("  {line}"));
        }
    }
    let Some(failed) = first_failed else { return Ok(()) };
    let name = &failed.key;
    let hint = if cx.status().is_ok_and(|status| !status.engine.up) {
        "the container engine is unreachable; run `bargee status` for details".to_owned()
    } else if failed.update_failed() {
        format!("run `bargee inspect {name}` for details")
    } else {
        format!("run `bargee inspect {name}` or `bargee logs {name}` for details")
    };
    Err(CliError::silent(Exit::Failure).with_hint(hint))
}
