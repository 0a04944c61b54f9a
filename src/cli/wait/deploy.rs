//! The polling loop and progress output of `deploy --wait`.

use std::collections::BTreeMap;

use super::instance::{Delivery, node_of};
use super::rollout::{RolloutWatch, WaitFor, WaitState, blocked_by};
use super::{Blocker, queued_error};
use crate::api::wire::{AppliedWorkload, Change, DesiredState, Workload};
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::io::Io;
use crate::cli::output::progress::{LiveDisplay, Row};
use crate::cli::scope::Scope;
use crate::cli::text::join_nonempty;
use crate::domain::time::Millis;
use crate::limits;

/// Waits until every applied workload, or in a cluster each of its instances, is ready or has
/// failed, or until `timeout` has passed since `start_ms`.
pub(crate) fn wait_for_rollouts(
    cx: &mut Context,
    scope: &Scope,
    applied: &[AppliedWorkload],
    wait_for: WaitFor,
    start_ms: u64,
    timeout: Millis,
) -> Result {
    let mut watches: Vec<_> =
        applied.iter().map(|item| RolloutWatch::new(item, wait_for)).collect();
    let mut display = LiveDisplay::new(cx.io);
    let mut printed = BTreeMap::new();
    loop {
        let mut workloads = fetch(cx, scope, &watches)?;
        if scope.is_cluster() {
            follow_placement(&mut watches, &mut workloads, applied, wait_for);
        }
        let now_ms = cx.io.clock.now_ms();
        for watch in watches.iter_mut().filter(|watch| !watch.is_finished()) {
            let workload = workloads.iter().find(|workload| watch.is_for(workload));
            if let Some(workload) = workload.filter(|it| it.quiesced && !scope.is_cluster()) {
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
    report_failures(cx, scope, &watches)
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

/// Adds a [`RolloutWatch`] for each new instance of the deployed cluster workloads, because the
/// leader assigns them to nodes while the CLI waits. Drops the instances that the deploy moves away
/// from their nodes.
fn follow_placement(
    watches: &mut Vec<RolloutWatch>,
    instances: &mut Vec<Workload>,
    applied: &[AppliedWorkload],
    wait_for: WaitFor,
) {
    let applied: BTreeMap<_, _> = applied.iter().map(|item| (&item.uid, item)).collect();
    instances.retain(|instance| {
        applied.get(&instance.uid).is_some_and(|item| {
            item.change == Change::Removed || instance.desired_state != DesiredState::Deleted
        })
    });
    for instance in instances.iter() {
        if !watches.iter().any(|watch| watch.is_for(instance)) {
            let mut watch = RolloutWatch::new(applied[&instance.uid], wait_for);
            watch.node = node_of(instance).to_owned();
            watches.push(watch);
        }
    }
    // Keep tracking a workload that has no instances left, so that `deploy --wait` can tell the
    // user that it was removed.
    watches.retain(|watch| {
        watch.is_finished()
            || instances.iter().any(|instance| watch.is_for(instance))
            || instances.iter().all(|instance| instance.uid != watch.uid)
    });
}

/// Ends the wait with an error for each deployed workload whose dependencies cannot be met without
/// the user's help.
fn fail_blocked(watches: &mut [RolloutWatch], workloads: &[Workload]) {
    for workload in workloads.iter().filter(|it| Delivery::of(it) == Delivery::Applied) {
        let reason = workload.dependencies.iter().find_map(|dependency| {
            // If the dependency has an instance on the same node, only that instance counts.
            // Otherwise any instance can meet the dependency.
            let instances = watches.iter().filter(|watch| watch.key == dependency.name);
            let deployed = instances.max_by_key(|watch| {
                let is_ready = matches!(watch.state(), WaitState::Ready(_));
                (watch.node == node_of(workload), !watch.is_finished(), is_ready)
            });
            blocked_by(workload, dependency, deployed.map(RolloutWatch::state))
        });
        if let Some(reason) = reason
            && let Some(watch) = watches.iter_mut().find(|watch| watch.is_for(workload))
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
            let text = format!("{}: {}", watch.name(), join_nonempty(&[stage, detail], ", "));
            rows.push(Row { text, pull: watch.pull });
        }
    }
    rows
}

/// Prints a progress line for each deployed workload whose status differs from the one last printed
/// for it, as recorded in `printed`.
fn print_changes(io: &mut Io, watches: &[RolloutWatch], printed: &mut BTreeMap<String, String>) {
    for watch in watches {
        let stage = match watch.state() {
            WaitState::Waiting { stage, .. } => stage.as_str(),
            WaitState::Ready(summary) => summary,
            WaitState::Failed(_) | WaitState::Queued(_) => continue,
        };
        let printed = printed.entry(watch.name()).or_default();
        if stage != printed {
            io.note(&format!("{}: {stage}", watch.name()));
            stage.clone_into(printed);
        }
    }
}

fn report_failures(cx: &mut Context, scope: &Scope, watches: &[RolloutWatch]) -> Result {
    let mut queued = ErrorCollector::new(cx.io.stderr_style());
    for watch in watches {
        if let WaitState::Queued(error) = watch.state() {
            queued.report(error, cx.io.stderr);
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
