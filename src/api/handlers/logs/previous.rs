//! Sends the output of a workload's last run that has ended (`bargee logs --previous`).

use std::io;

use super::printer::{Printer, TEXT_CONTENT_TYPE};
use crate::api::backend::LogRequest;
use crate::api::context::RequestContext;
use crate::api::error::{ApiError, ApiResult};
use crate::api::route::LogsQuery;
use crate::domain::runtime::{EngineResult, LogItem};
use crate::domain::status::{PreviousRun, WorkloadStatus};

/// Sends the log of the workload's previous run. Fails if the workload has no previous run, or that
/// run's log no longer exists.
pub fn send(
    context: &RequestContext,
    query: &LogsQuery,
    workload: &WorkloadStatus,
) -> ApiResult<()> {
    let removed = || {
        let container = context.backend().container_with_kept_log(&workload.uid)?;
        Some(PreviousRun { container, from_ns: 0, until_ns: None })
    };
    let Some(run) = workload.container.previous_run.as_deref().cloned().or_else(removed) else {
        return match &workload.container.replaced_output {
            Some(output) => send_saved(context, query, "the replaced container", output),
            None => send_failed_update(context, query, workload),
        };
    };
    // Apply `tail` here, because the engine would count from the end of the container's whole log,
    // which includes later runs.
    let skipped = match query.tail {
        Some(tail) => excess(lines(context, &run)?.take_while(Result::is_ok).count(), tail),
        None => 0,
    };
    let mut lines = lines(context, &run)?.skip(skipped);
    context.stream_response(TEXT_CONTENT_TYPE, |body| {
        let mut printer = Printer::new(body, query);
        let printed = lines
            .try_for_each(|line| body.check_not_canceled().and_then(|()| printer.print(&line?)));
        printer.flush().and(printed)
    });
    Ok(())
}

/// Returns how many of `count` log lines to skip so that only the last `tail` lines remain.
fn excess(count: usize, tail: u64) -> usize {
    count.saturating_sub(usize::try_from(tail).unwrap_or(usize::MAX))
}

/// Reads the container's log and returns the first contiguous block of lines whose timestamps fall
/// within `run`.
fn lines<'a>(
    context: &RequestContext,
    run: &'a PreviousRun,
) -> EngineResult<impl Iterator<Item = io::Result<LogItem>> + use<'a>> {
    let (container, cancel) = (&run.container, &context.connection.cancel);
    let log =
        context.backend().logs(LogRequest { container, follow: false, tail: None, cancel })?;
    let is_outside = move |item: &io::Result<LogItem>| match item {
        Ok(LogItem::Text(at_ns, _)) => !run.contains(*at_ns),
        _ => false,
    };
    Ok(log.skip_while(is_outside).take_while(move |item| !is_outside(item)))
}

/// Sends the lines that the agent saved before it removed the container of a failed update.
fn send_failed_update(
    context: &RequestContext,
    query: &LogsQuery,
    workload: &WorkloadStatus,
) -> ApiResult<()> {
    let (key, output) = (&workload.manifest.key, &workload.rollout.failed_output);
    let Some((generation, _)) = &workload.rollout.failed_update else {
        return Err(ApiError::conflict(format!(
            "{key} has no log of a previous run: its container has not been restarted, and the \
             log of a replaced container is deleted with that container"
        )));
    };
    if output.is_empty() {
        let problem = match workload.rollout.output_pending {
            true => "its output has not been read yet; try again",
            false => "left no output",
        };
        return Err(ApiError::conflict(format!(
            "{key} has no log of a previous run: generation {generation} failed and {problem}"
        )));
    }
    send_saved(context, query, &format!("failed generation {generation}"), output)
}

/// Sends `output`, the lines that the agent saved from the container that `source` describes.
fn send_saved(
    context: &RequestContext,
    query: &LogsQuery,
    source: &str,
    output: &str,
) -> ApiResult<()> {
    // Saved lines have no timestamps.
    let query = LogsQuery { timestamps: false, ..query.clone() };
    let skipped = query.tail.map_or(0, |tail| excess(output.lines().count(), tail));
    context.stream_response(TEXT_CONTENT_TYPE, |body| {
        let mut printer = Printer::new(body, &query);
        printer.note(&format!("the last lines of {source}"))?;
        for line in output.lines().skip(skipped) {
            printer.print(&LogItem::Text(0, format!("{line}\n").into_bytes()))?;
        }
        printer.flush()
    });
    Ok(())
}
