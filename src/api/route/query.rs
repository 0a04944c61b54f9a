//! Parses the query parameters that the local routes and the routes of the cluster share.

use crate::api::backend::ApplyOptions;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::domain::ids::DnsLabel;
use crate::domain::record::OneOffRun;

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
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogsQuery {
    /// The workload's name, `application/name`, UID or UID prefix.
    pub name: String,
    /// Whether to keep streaming new log lines.
    pub follow: bool,
    /// Number of existing lines to send from the end of the log, or `None` for all of them.
    pub tail: Option<u64>,
    /// Send only lines written at or after this time, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Whether to prefix each log line with its timestamp.
    pub timestamps: bool,
}

/// The parameters of a request for workload state transitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventsQuery {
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
    let (follow, tail) = (query.flag("follow")?, query.number("tail")?);
    let (since_ms, timestamps) = (query.number("since")?, query.flag("timestamps")?);
    Ok(LogsQuery { name: name.into(), follow, tail, since_ms, timestamps })
}

/// Returns the query options of a request to apply manifests, except for `overcommit`, which a
/// cluster does not have.
pub(super) fn apply(query: &mut Query) -> ApiResult<ApplyOptions> {
    let (dry_run, prune) = (query.flag("dryRun")?, query.flag("prune")?);
    Ok(ApplyOptions { dry_run, prune, start: query.flag("start")?, overcommit: false })
}

/// Returns the options of a one-off run, and the ID that makes retries of the request idempotent.
pub(super) fn run(query: &mut Query) -> ApiResult<(OneOffRun, Option<u128>)> {
    let (auto_remove, timeout) = (query.flag("rm")?, query.duration("timeout")?);
    let id = query.parse("id", "up to 32 hex digits", |id| u128::from_str_radix(id, 16).ok())?;
    Ok((OneOffRun { auto_remove, timeout, timed_out: false }, id))
}

pub(super) fn events(query: &mut Query) -> ApiResult<EventsQuery> {
    let since = query.number("since")?.unwrap_or(0);
    Ok(EventsQuery { since, follow: query.flag("follow")? })
}
