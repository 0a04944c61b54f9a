//! The polling loop of `deploy --wait` on one device, and the progress output that it shares with
//! the loop for a cluster.

use std::collections::BTreeMap;

use super::instance::node_of;
use super::rollout::{RolloutWatch, WaitFor, WaitState};
use super::{Blocker, queued_error};
use crate::api::wire::{
    AppliedWorkload, DependencyCondition, DeployReason, Reason, Substate, Workload,
};
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::io::Io;
use crate::cli::output::progress::{LiveDisplay, Row};
use crate::cli::scope::Scope;
use crate::cli::text::join_nonempty;
use crate::domain::time::Millis;
use crate::limits;

/// Waits until every applied workload is ready or has failed, or until `timeout` has passed since
/// `start_ms`. Without a `timeout`, the default one starts over while an update is within a longer
/// period that its manifest allows, or while its download makes progress.
pub(crate) fn wait_for_rollouts(
    cx: &mut Context,
    applied: &[AppliedWorkload],
    wait_for: WaitFor,
    mut start_ms: u64,
    timeout: Option<Millis>,
) -> Result {
    let is_extensible = timeout.is_none();
    let timeout = timeout.unwrap_or(Millis(limits::DEPLOY_WAIT_MS));
    let scope = &Scope::default();
    let mut watches: Vec<_> =
        applied.iter().map(|item| RolloutWatch::new(item, wait_for)).collect();
    let mut display = LiveDisplay::new(cx.io);
    let (mut printed, mut next_pull_line_ms) = (BTreeMap::new(), 0);
    loop {
        let fetched = fetch(cx, scope, &watches);
        let now_ms = cx.io.clock.now_ms();
        let workloads = match fetched {
            // The update continues after a restart of the agent, so the wait does too.
            Err(error) if error.exit == Exit::Unreachable && now_ms - start_ms < timeout.0 => {
                cx.io.clock.sleep_ms(limits::DEPLOY_POLL_MS);
                continue;
            }
            other => other?,
        };
        let is_awaited = |it: &Workload| watches.iter().any(|watch| watch.is_for(it));
        if is_extensible && workloads.iter().any(|it| has_more_time(it) && is_awaited(it)) {
            start_ms = now_ms;
        }
        for watch in watches.iter_mut().filter(|watch| !watch.is_finished()) {
            let workload = workloads.iter().find(|workload| watch.is_for(workload));
            if let Some(workload) = workload.filter(|it| it.quiesced) {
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
        if display.is_none() && now_ms >= next_pull_line_ms && print_pulls(cx.io, &watches) {
            next_pull_line_ms = now_ms + limits::PROGRESS_LINE_INTERVAL_MS;
        }
        cx.io.clock.sleep_ms(limits::DEPLOY_POLL_MS);
    }
    drop(display);
    print_changes(cx.io, &watches, &mut printed);
    report_failures(cx, scope, &watches)
}

/// Returns true if the workload's image is arriving, or if the agent is verifying its update or
/// running its hooks and has said when that will end.
fn has_more_time(workload: &Workload) -> bool {
    let is_downloading = workload.pull_progress.is_some_and(|pull| pull.bytes_per_second > 0);
    let waits =
        [Reason::VerifyingRollout, Reason::RunningPostStartHook, Reason::RunningPreStopHook];
    let has_deadline = waits.contains(&workload.reason) && workload.next_attempt_at > 0;
    (is_downloading || has_deadline) && !workload.engine_unreachable
}

/// Prints a line for each download that has a rate or is stalled. Returns true if there is one.
pub(super) fn print_pulls(io: &mut Io, watches: &[RolloutWatch]) -> bool {
    let mut has_printed = false;
    for watch in watches.iter().filter(|watch| !watch.is_finished()) {
        if let Some(pull) = watch.pull.filter(|it| it.bytes_per_second > 0 || it.stalled_ms > 0) {
            io.note(&format!("{}: {}", watch.name(), pull.describe()));
            has_printed = true;
        }
    }
    has_printed
}

/// Fetches, in one API request, the status of the workloads that `deploy --wait` is still waiting
/// for.
fn fetch(cx: &mut Context, scope: &Scope, watches: &[RolloutWatch]) -> Result<Vec<Workload>> {
    let mut unfinished = watches.iter().filter(|watch| !watch.is_finished());
    match unfinished.next() {
        None => Ok(Vec::new()),
        Some(first) if unfinished.all(|watch| watch.uid == first.uid) => {
            scope.remaining_instances(cx, &first.uid)
        }
        Some(_) => Ok(scope.list(cx)?),
    }
}

/// Ends the wait with an error for each deployed workload whose dependencies cannot be met without
/// the user's help.
fn fail_blocked(watches: &mut [RolloutWatch], workloads: &[Workload]) {
    for workload in workloads {
        if let Some(reason) = blocked_reason(watches, workload)
            && let Some(watch) = watches.iter_mut().find(|watch| watch.is_for(workload))
        {
            watch.fail(&reason);
        }
    }
}

/// Returns the reason if a dependency of `workload` cannot be met without the user's help.
/// `watches` track the workloads that were deployed with it.
pub(super) fn blocked_reason(watches: &[RolloutWatch], workload: &Workload) -> Option<String> {
    let result = &workload.result;
    if result.reason == DeployReason::WaitingForNode {
        return None;
    }
    workload.dependencies.iter().filter(|it| !it.optional).find_map(|dependency| {
        // If the dependency has an instance on the same node, only that instance counts. Otherwise
        // any instance can meet the dependency.
        let instances = watches.iter().filter(|watch| watch.key == dependency.name);
        let deployed = instances.max_by_key(|watch| {
            let is_ready = matches!(watch.state(), WaitState::Ready(_));
            (watch.node == node_of(workload), !watch.is_finished(), is_ready)
        });
        let (name, is_down) = (&dependency.name, dependency.node_down);
        let is_waiting = (workload.substate == Substate::WaitingToStart || dependency.awaited)
            && !dependency.met;
        match deployed.map(RolloutWatch::state) {
            // In a cluster, the node may not know yet that this deploy changes the dependency.
            Some(WaitState::Waiting { .. }) if !dependency.unsatisfiable => None,
            _ if result.reason == DeployReason::DependencyBlocked
                && !dependency.blocked_reason.is_empty() =>
            {
                Some(result.message.clone())
            }
            _ if is_waiting && is_down => {
                Some(format!("dependency {name} is on a node that is down"))
            }
            Some(WaitState::Failed(_) | WaitState::Queued(_))
                if is_waiting && dependency.condition != DependencyCondition::Failed =>
            {
                Some(format!("dependency {name} did not become ready"))
            }
            _ => None,
        }
    })
}

/// Returns the progress lines of `deploy --wait`: a summary, then one line for each workload that
/// is not ready yet.
fn rows(watches: &[RolloutWatch]) -> Vec<Row> {
    let finished = watches.iter().filter(|watch| watch.is_finished()).count();
    let summary = Row { text: format!("{finished} of {} done", watches.len()), bar: None };
    std::iter::once(summary).chain(waiting_rows(watches)).collect()
}

/// Returns one progress line for each workload or instance that is not ready yet.
pub(super) fn waiting_rows(watches: &[RolloutWatch]) -> impl Iterator<Item = Row> {
    watches.iter().filter_map(|watch| {
        let WaitState::Waiting { stage, detail } = watch.state() else { return None };
        // The progress of a pull comes first, because a narrow terminal cuts off the end.
        let text = match watch.pull {
            Some(pull) => join_nonempty(&[&pull.describe(), stage], "; "),
            None => join_nonempty(&[stage, detail], ", "),
        };
        let text = format!("{}: {text}", watch.name());
        Some(Row { text, bar: watch.pull.map(Into::into) })
    })
}

/// Prints a progress line for each deployed workload whose status differs from the one last printed
/// for it, as recorded in `printed`.
pub(super) fn print_changes(
    io: &mut Io,
    watches: &[RolloutWatch],
    printed: &mut BTreeMap<String, String>,
) {
    for watch in watches {
        let stage = match (watch.state(), &watch.failed_stage) {
            (WaitState::Waiting { stage, .. }, _) => stage.as_str(),
            (WaitState::Ready(summary), _) => summary,
            (WaitState::Failed(_), Some(stage)) if !io.stderr_is_terminal => stage,
            (WaitState::Failed(_) | WaitState::Queued(_), _) => continue,
        };
        let printed = printed.entry(watch.name()).or_default();
        if stage != printed {
            io.note(&format!("{}: {stage}", watch.name()));
            stage.clone_into(printed);
        }
    }
}

/// Prints the error of each wait that did not succeed, and returns the command's result.
pub(super) fn report_failures(cx: &mut Context, scope: &Scope, watches: &[RolloutWatch]) -> Result {
    let mut queued = ErrorCollector::new(cx.io.stderr_style());
    for watch in watches {
        if let WaitState::Queued(error) = watch.state() {
            queued.report_with_one_hint(error, cx.io.stderr);
        }
    }
    let mut first_failed = None;
    for watch in watches {
        let WaitState::Failed(message) = watch.state() else { continue };
        first_failed.get_or_insert(watch);
        cx.io.report(&CliError::failed(message));
        if !watch.failed_output.is_empty() {
            cx.io.note("last output:");
        }
        for line in &watch.failed_output {
            cx.io.note(&format!("  {line}"));
        }
    }
    let Some(failed) = first_failed else { return queued.finish() };
    let (name, flag) = (&failed.key, scope.flag());
    let hint =
        if !scope.is_cluster() && cx.status().is_ok_and(|status| status.engine.is_unreachable()) {
            "the container engine is unreachable; run `bargee status` for details".to_owned()
        } else if !failed.has_log || failed.update_failed() || scope.is_cluster() {
            format!("run `bargee describe{flag} {name}` for details")
        } else {
            format!("run `bargee describe {name}` or `bargee logs {name}` for details")
        };
    Err(CliError::silent(Exit::Failure).with_hint(hint))
}
