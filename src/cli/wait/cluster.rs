//! The polling loop and progress output of `deploy --cluster --wait` and `rollout status --wait`.

use std::collections::{BTreeMap, BTreeSet};

use super::deploy::{blocked_reason, print_changes, print_pulls, report_failures, waiting_rows};
use super::rollout::{WaitFor, WaitState};
use super::staged::{Outcome, StagedWatch, done_nodes, missing_warning};
use crate::api::wire::{AppliedWorkload, ClusterRollout, RolloutReason};
use crate::cli::client::{ApiError, rollout_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::io::Io;
use crate::cli::output::progress::{Fraction, LiveDisplay, Row};
use crate::cli::scope::Scope;
use crate::cli::text;
use crate::domain::time::Millis;
use crate::limits;

/// Waits until every applied cluster workload is rolled out and its reachable instances are ready,
/// or its rollout has failed. `timeout` counts from `start_ms`; without one, the wait lasts as long
/// as the rollouts advance.
pub(crate) fn wait_for_staged_rollouts(
    cx: &mut Context,
    applied: &[AppliedWorkload],
    wait_for: WaitFor,
    start_ms: u64,
    timeout: Option<Millis>,
) -> Result {
    let mut watches: Vec<_> =
        applied.iter().map(|item| StagedWatch::new(item, wait_for, start_ms)).collect();
    let mut display = LiveDisplay::new(cx.io);
    let mut printed = Printed::default();
    let (mut outage_since_ms, mut next_pull_line_ms) = (None, 0);
    loop {
        let result = poll(cx, &mut watches);
        let now_ms = cx.io.clock.now_ms();
        let mut rows = Vec::new();
        match result {
            Ok(()) => {
                outage_since_ms = None;
                fail_blocked(&mut watches);
                conclude(&mut watches, timeout.map(|timeout| (start_ms, timeout)), now_ms);
            }
            Err(error) if is_outage(&error) => {
                let (error, is_new) = (CliError::from(error), outage_since_ms.is_none());
                let outage_ms = now_ms - *outage_since_ms.get_or_insert(now_ms);
                if outage_ms >= limits::DEPLOY_WAIT_MS
                    || timeout.is_some_and(|timeout| now_ms - start_ms >= timeout.0)
                {
                    return Err(error);
                }
                let text = format!("the coordinator is unavailable, retrying: {}", error.message);
                if is_new && display.is_none() {
                    cx.io.note(&text);
                }
                rows.push(Row { text, bar: None });
            }
            Err(error) => return Err(error.into()),
        }
        if watches.iter().all(|watch| watch.outcome.is_some()) {
            break;
        }
        match &mut display {
            Some(display) => {
                rows.extend(watches.iter().flat_map(progress_rows));
                display.draw(&rows);
            }
            None => printed.print_changes(cx.io, &watches),
        }
        if display.is_none() && now_ms >= next_pull_line_ms {
            for watch in watches.iter().filter(|watch| watch.outcome.is_none()) {
                if print_pulls(cx.io, &watch.instances) {
                    next_pull_line_ms = now_ms + limits::PROGRESS_LINE_INTERVAL_MS;
                }
            }
        }
        // A long rollout changes rarely, and the user may be on a slow link.
        let delay_ms = (now_ms - start_ms) / 10;
        cx.io.clock.sleep_ms(delay_ms.clamp(limits::DEPLOY_POLL_MS, limits::ROLLOUT_POLL_MS));
    }
    drop(display);
    printed.print_changes(cx.io, &watches);
    report(cx, watches)
}

/// Ends the waits that are over. `timeout` is the user's, with the time from which it counts.
fn conclude(watches: &mut Vec<StagedWatch>, timeout: Option<(u64, Millis)>, now_ms: u64) {
    // The workloads of a release wait for each other, so the progress of one counts for all.
    let defaults = watches.iter().filter(|watch| watch.outcome.is_none());
    let default = defaults.map(StagedWatch::default_timeout).max_by_key(|(at, it)| at + it.0);
    let Some((since_ms, timeout)) = timeout.or(default) else { return };
    for watch in watches.iter_mut().filter(|watch| watch.outcome.is_none()) {
        watch.conclude();
        watch.check_timeout(since_ms, timeout, now_ms);
    }
    // A pruned workload stays on the nodes that a halted release has not reached.
    if watches.iter().any(|watch| matches!(watch.outcome, Some(Outcome::Halted(_)))) {
        watches.retain(|watch| !watch.is_pruned());
    }
}

fn poll(cx: &mut Context, watches: &mut [StagedWatch]) -> Result<(), ApiError> {
    for watch in watches.iter_mut().filter(|watch| watch.outcome.is_none()) {
        let path = rollout_path(&watch.applied.uid);
        let rollout = match cx.get(&format!("{path}?instances={}", limits::WATCHED_INSTANCES)) {
            Err(ApiError::Rejected(404, _)) => None,
            result => Some(result?),
        };
        watch.observe(rollout, cx.io.clock.now_ms());
    }
    Ok(())
}

/// Returns true if the coordinator is restarting or has lost the cluster store. Rollouts survive
/// both.
fn is_outage(error: &ApiError) -> bool {
    match error {
        ApiError::Rejected(status, _) => matches!(status, 503 | 504),
        ApiError::NoResponse(error) => error.exit == Exit::Unreachable,
    }
}

/// Fails each watched instance whose dependencies cannot be met without the user's help.
fn fail_blocked(watches: &mut [StagedWatch]) {
    let all: Vec<_> = watches.iter().flat_map(|watch| watch.instances.clone()).collect();
    for watch in watches.iter_mut().filter(|watch| watch.outcome.is_none()) {
        for (instance, status) in watch.instances.iter_mut().zip(&watch.rollout.instances) {
            if let Some(reason) = blocked_reason(&all, status) {
                instance.fail(&reason);
            }
        }
    }
}

/// Returns a workload's lines on a terminal: a progress bar, and the instances that are not ready.
fn progress_rows(watch: &StagedWatch) -> Vec<Row> {
    let (done, total) = (done_nodes(&watch.rollout) as u64, watch.rollout.total as u64);
    let bar = Some(Fraction { done, total });
    let summary = watch.summary().map(|text| Row { text, bar });
    let instances = waiting_rows(&watch.instances).filter(|_| watch.outcome.is_none());
    summary.into_iter().chain(instances).collect()
}

/// The progress lines that were last printed without a terminal, by workload or instance name.
#[derive(Default)]
struct Printed {
    summaries: BTreeMap<String, String>,
    instances: BTreeMap<String, String>,
}

impl Printed {
    fn print_changes(&mut self, io: &mut Io, watches: &[StagedWatch]) {
        for watch in watches {
            // In a larger fleet the watched instances keep changing, so their lines would be noise.
            if watch.rollout.total <= limits::WATCHED_INSTANCES {
                print_changes(io, &watch.instances, &mut self.instances);
            }
            let Some(summary) = watch.summary() else { continue };
            let previous = self.summaries.insert(watch.applied.key.clone(), summary.clone());
            if previous.as_ref() != Some(&summary) {
                io.note(&summary);
            }
        }
    }
}

fn report(cx: &mut Context, watches: Vec<StagedWatch>) -> Result {
    let mut errors = ErrorCollector::new(cx.io.stderr_style());
    let (mut instances, mut printed) = (Vec::new(), BTreeSet::new());
    for watch in watches.iter().filter(|watch| matches!(watch.outcome, Some(Outcome::Halted(_)))) {
        print_failures(cx.io, watch, &mut printed);
    }
    for watch in watches {
        match &watch.outcome {
            Some(Outcome::Halted(error) | Outcome::Failed(error)) => {
                errors.report_with_one_hint(error, cx.io.stderr)
            }
            Some(Outcome::Instances) | None => {
                if watch.instances.iter().all(|one| matches!(one.state(), WaitState::Ready(_))) {
                    print_remaining_work(cx.io, &watch.rollout);
                }
                instances.extend(watch.instances);
            }
        }
    }
    if let Err(error) = report_failures(cx, &Scope::without_node(true), &instances) {
        errors.report_with_one_hint(&error, cx.io.stderr);
    }
    errors.finish()
}

/// Tells the user about the nodes that a successful wait has not covered.
fn print_remaining_work(io: &mut Io, rollout: &ClusterRollout) {
    if rollout.reason == Some(RolloutReason::WaitingForStart) {
        io.warn(&format!("{}: {}", rollout.key, rollout.message));
    } else if let Some(warning) = missing_warning(rollout) {
        io.warn(&warning);
    }
}

/// Prints the failures that are not in `printed` yet. The members of a release share theirs.
fn print_failures(io: &mut Io, watch: &StagedWatch, printed: &mut BTreeSet<String>) {
    let ClusterRollout { key, release, failures, .. } = &watch.rollout;
    let application = key.split_once('/').filter(|_| !release.is_empty());
    let subject = application.map_or(key.as_str(), |(application, _)| application);
    for failure in failures {
        let line = format!("{}: {}", text::on_node(subject, &failure.node), failure.message);
        if printed.insert(line.clone()) {
            io.report(&CliError::failed(line));
        }
    }
    if !watch.failed_output.is_empty() {
        io.note("last output:");
    }
    for line in &watch.failed_output {
        io.note(&format!("  {line}"));
    }
}
