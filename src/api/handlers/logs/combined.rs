//! Streams the logs of several workloads in one response, with the workload's name before each
//! line. The response counts once toward the limit on open streams, regardless of the number of
//! workloads.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::printer::Printer;
use super::{TEXT_CONTENT_TYPE, follow};
use crate::api::backend::LogRequest;
use crate::api::context::{BodyWriter, RequestContext};
use crate::api::error::ApiResult;
use crate::api::route::LogsQuery;
use crate::api::select::find;
use crate::domain::runtime::LogItem;
use crate::domain::status::WorkloadStatus;
use crate::os::cancel::Cancel;
use crate::os::thread;

/// A workload and the prefix of its log lines.
struct Source {
    workload: Arc<WorkloadStatus>,
    prefix: String,
}

/// Streams the logs of the workloads in `query`, whose names are separated by commas. Fails if a
/// workload does not exist or too many logs are open. If one log cannot be read, the error is
/// printed in the stream and the other logs continue.
pub fn send(context: &RequestContext, query: &LogsQuery) -> ApiResult<()> {
    let _permits = context.state.quotas.acquire_logs(query.name.split(',').count())?;
    let since = context.backend().last_transition();
    let mut workloads = BTreeMap::new();
    for name in query.name.split(',') {
        let workload = find(context.backend(), name)?;
        workloads.insert((workload.manifest.key.clone(), workload.uid.clone()), workload);
    }
    let sources = with_prefixes(workloads.into_values().collect());
    context.stream_response(TEXT_CONTENT_TYPE, |body| match query.follow {
        true => follow_all(body, query, &sources, since),
        false => merge(body, query, &sources),
    });
    Ok(())
}

/// Pairs each workload with the prefix for its log lines: the workload's name, or
/// `application/name` if the workloads belong to different applications.
fn with_prefixes(workloads: Vec<Arc<WorkloadStatus>>) -> Vec<Source> {
    let keys = || workloads.iter().map(|workload| &workload.manifest.key);
    let is_one_application =
        keys().zip(keys().skip(1)).all(|(a, b)| a.application == b.application);
    let labels: Vec<String> = keys()
        .map(|key| if is_one_application { key.name.as_str().into() } else { key.to_string() })
        .collect();
    let width = labels.iter().map(String::len).max().unwrap_or(0);
    let source = |(workload, label)| Source { workload, prefix: format!("{label:<width$} | ") };
    workloads.into_iter().zip(labels).map(source).collect()
}

/// Prints the existing lines of all logs in the order of their timestamps.
fn merge(body: &BodyWriter, query: &LogsQuery, sources: &[Source]) -> io::Result<()> {
    let (backend, cancel) = (body.context.backend(), &body.context.connection.cancel);
    let mut printer = Printer::new(body, query);
    let mut logs = Vec::new();
    for Source { workload, prefix } in sources {
        let Some(container) = &workload.container.id else { continue };
        let log = backend.logs(LogRequest { container, follow: false, tail: query.tail, cancel });
        let log =
            log.unwrap_or_else(|error| Box::new(std::iter::once(Err(io::Error::other(error)))));
        logs.push((prefix, log.peekable()));
    }
    loop {
        body.check_not_canceled()?;
        let next_times = logs.iter_mut().enumerate().filter_map(|(index, (_, log))| {
            Some((if let Ok(LogItem::Text(at_ns, _)) = log.peek()? { *at_ns } else { 0 }, index))
        });
        let Some((_, index)) = next_times.min() else { return printer.flush() };
        printer.prefix = logs[index].0;
        match logs[index].1.next() {
            Some(Ok(item)) => printer.print(&item)?,
            Some(Err(error)) => {
                printer.note(&error.to_string())?;
                drop(logs.remove(index));
            }
            None => {}
        }
    }
}

/// Streams new lines from each workload's log on a separate thread, until all workloads finish.
fn follow_all(
    body: &BodyWriter,
    query: &LogsQuery,
    sources: &[Source],
    since: u64,
) -> io::Result<()> {
    let connection = body.context.connection;
    let cancels: Arc<[Cancel]> = sources.iter().map(|_| Cancel::default()).collect();
    let all = Arc::clone(&cancels);
    // If the request is already canceled, each log thread detects that before its first read.
    connection.cancel.begin(move || all.iter().for_each(Cancel::cancel));
    std::thread::scope(|scope| {
        for (source, cancel) in sources.iter().zip(cancels.iter()) {
            let spawned = thread::spawn_scoped(scope, "api-log", move || {
                let mut printer = Printer::new(body, query);
                printer.prefix = &source.prefix;
                // Ignore errors: `follow` has already sent them to the client or canceled the
                // request.
                let _ = follow(printer, &source.workload, since, cancel);
            });
            spawned.inspect_err(|_| connection.cancel.cancel())?;
        }
        io::Result::Ok(())
    })?;
    body.check_not_canceled()
}
