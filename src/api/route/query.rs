//! Parses the query parameters that the local routes and the routes of the cluster share.

use std::collections::BTreeSet;

use crate::api::backend::ApplyOptions;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::record::OneOffRun;
use crate::domain::time::Millis;

/// Criteria for listing workloads. A field that is `None` matches every workload.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    /// The source of the workload's manifest, such as `local` or `directory`.
    pub source: Option<String>,
    pub application: Option<String>,
    /// The workload state to filter by, such as `running`: in lower case and without a substate.
    pub state: Option<String>,
}

impl Filter {
    /// Returns true if a workload with this source, application and state matches the filter.
    pub fn matches(&self, source: &str, application: &str, state: &str) -> bool {
        let fields =
            [(&self.source, source), (&self.application, application), (&self.state, state)];
        fields.into_iter().all(|(wanted, value)| {
            wanted.as_ref().is_none_or(|wanted| value.eq_ignore_ascii_case(wanted))
        })
    }
}

/// The parameters of a request for a workload's log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogsQuery {
    /// The workload's name, `application/name`, UID or UID prefix.
    pub name: String,
    /// Whether to keep streaming new log lines.
    pub follow: bool,
    /// Number of existing lines to send from the end of the log, or `None` for all of them.
    pub tail: Option<u64>,
    /// Send only lines written at or after this time, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Send only lines written at or before this time, in Unix milliseconds.
    pub until_ms: Option<u64>,
    /// Whether to prefix each log line with its timestamp.
    pub timestamps: bool,
    /// Whether to send only the output of the workload's last run that has ended.
    pub previous: bool,
}

/// The parameters of a request for an interactive one-off run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AttachQuery {
    pub one_off: OneOffRun,
    /// The initial width of the container's terminal in columns, or 0 for the default.
    pub cols: u16,
    /// The initial height of the container's terminal in rows, or 0 for the default.
    pub rows: u16,
}

/// The parameters of a request for workload state transitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EventsQuery {
    /// Send only the events at or after this time on the device's clock, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Send only the events that are at most this old.
    pub within: Option<Millis>,
    /// Send only workload state transitions whose sequence number is above this value.
    pub since: u64,
    /// Whether to keep streaming new workload state transitions.
    pub follow: bool,
}

/// Accepted values of the filter that lists workloads by the source of their manifest.
const SOURCES: [&str; 5] = ["managed", "local", "directory", "cluster", "controlplane"];

/// The states of a workload, without substates. A state's index is its value in the
/// `workload_state` metric.
pub const STATE_NAMES: [&str; 6] =
    ["Pending", "Running", "Stopping", "Stopped", "Succeeded", "Failed"];

/// Returns the filter of a list request. `states` are the accepted values of `state=`.
pub(super) fn filter(query: &mut Query, states: &[&str]) -> ApiResult<Filter> {
    let source = query.parse("source", &format!("one of {}", SOURCES.join(", ")), |text| {
        SOURCES.contains(&text).then(|| text.to_owned())
    })?;
    let application = query.text("application");
    if let Some(Err(rule)) = application.as_deref().map(DnsLabel::parse) {
        return Err(ApiError::invalid(format!("application: {rule}")));
    }
    let state = query.text("state");
    if let Some(text) = &state
        && !states.iter().any(|name| name.eq_ignore_ascii_case(text))
    {
        let states = states.join(", ");
        return Err(ApiError::invalid(format!("state={text}: must be one of {states}")));
    }
    Ok(Filter { source, application, state: state.map(|text| text.to_lowercase()) })
}

pub(super) fn logs(name: &str, query: &mut Query) -> ApiResult<LogsQuery> {
    let (lines, previous) = (log_lines(name, query)?, query.flag("previous")?);
    if previous && lines.follow {
        return Err(ApiError::invalid("previous and follow are mutually exclusive"));
    }
    Ok(LogsQuery { previous, ..lines })
}

/// Parses the query parameters that are common to log requests for one and for several workloads.
pub(super) fn log_lines(name: &str, query: &mut Query) -> ApiResult<LogsQuery> {
    let (follow, tail) = (query.flag("follow")?, query.number("tail")?);
    let (since_ms, timestamps) = (query.number("since")?, query.flag("timestamps")?);
    let until_ms = query.number("until")?;
    Ok(LogsQuery {
        name: name.into(),
        follow,
        tail,
        since_ms,
        until_ms,
        timestamps,
        previous: false,
    })
}

/// Returns the query options of a request to apply manifests, except for `overcommit`, which a
/// cluster does not have.
pub(super) fn apply(query: &mut Query) -> ApiResult<ApplyOptions> {
    let (dry_run, prune) = (query.flag("dryRun")?, query.flag("prune")?);
    let (keep, start) = (workload_keys(query, "keep")?, query.flag("start")?);
    Ok(ApplyOptions { dry_run, prune, keep, start, ..ApplyOptions::default() })
}

/// Returns the workloads that the parameter `name` lists.
pub(super) fn workload_keys(
    query: &mut Query,
    name: &'static str,
) -> ApiResult<BTreeSet<WorkloadKey>> {
    let parse = |text: &str| text.split(',').map(|key| WorkloadKey::parse(key).ok()).collect();
    Ok(query.parse(name, "a list such as shop/web,shop/db", parse)?.unwrap_or_default())
}

/// Returns the options of a one-off run, and the ID that makes retries of the request idempotent.
pub(super) fn run(query: &mut Query) -> ApiResult<(OneOffRun, Option<u128>)> {
    let (auto_remove, timeout) = (query.flag("rm")?, query.duration("timeout")?);
    let id = query.parse("id", "up to 32 hex digits", |id| u128::from_str_radix(id, 16).ok())?;
    Ok((OneOffRun { auto_remove, timeout, timed_out: false }, id))
}

pub(super) fn attach(query: &mut Query) -> ApiResult<AttachQuery> {
    let (auto_remove, timeout) = (query.flag("rm")?, query.duration("timeout")?);
    let mut size = |name| query.parse(name, "a number up to 65535", |text| text.parse().ok());
    let (cols, rows) = (size("cols")?.unwrap_or(0), size("rows")?.unwrap_or(0));
    Ok(AttachQuery { one_off: OneOffRun { auto_remove, timeout, timed_out: false }, cols, rows })
}

pub(super) fn events(query: &mut Query) -> ApiResult<EventsQuery> {
    let since = query.number("since")?.unwrap_or(0);
    let (since_ms, within) = (query.number("sinceTime")?, query.duration("within")?);
    Ok(EventsQuery { since, since_ms, within, follow: query.flag("follow")? })
}

/// Parses `engineName`, the engine's name of a volume.
pub fn engine_name(query: &mut Query) -> ApiResult<Option<String>> {
    let is_valid = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
    };
    match query.text("engineName") {
        Some(name) if !is_valid(&name) => {
            Err(ApiError::invalid("engineName must be a volume name"))
        }
        name => Ok(name),
    }
}
