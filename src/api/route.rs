//! Maps an HTTP method and URL to an [`Action`]. Does no I/O.

use nix::sys::signal::Signal;

use super::backend::ApplyOptions;

use super::error::{ApiError, Code};
use super::http::query::{self, Query};
use crate::domain::ids::{DnsLabel, TaskId};
use crate::domain::protocol::request::WorkloadAction;
use crate::domain::record::journal_entry::Seq;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::status::state::State;
use crate::domain::time::Millis;
use crate::limits;

/// The operation that an API request asks for. Variants that name a workload accept its name,
/// `application/name`, UID or UID prefix.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Liveness check: whether the API responds at all.
    Live,
    /// Readiness check: whether the agent is able to reconcile workloads.
    Ready,
    /// List the workloads that match the filter.
    List(Filter),
    /// Show the status of one workload.
    Show(String),
    /// Perform an action (start, stop, ...) on one workload.
    Change(String, WorkloadAction),
    /// Perform an action on a workload and on all workloads that depend on it, dependents first.
    Cascade(String, WorkloadAction),
    /// Stream a workload's log.
    Logs(LogsQuery),
    /// Run the command given in the request body in a workload's container.
    Exec(String),
    /// List a workload's exec sessions.
    Sessions(String),
    /// Terminate one of a workload's exec sessions.
    EndSession(String, u64),
    /// Show the state of a background task.
    Task(TaskId),
    /// Change a workload's resource limits to those in the request body.
    SetResources(String),
    /// Apply the manifests in the request body.
    Apply(ApplyOptions),
    /// Create the workload in the request body as a one-off run, with an optional ID that makes
    /// retries idempotent.
    Run(OneOffRun, Option<u128>),
    /// Stream a workload's output until it finishes, then its exit code. If the flag is set, stop
    /// when the workload is no longer a one-off run.
    Output(String, bool),
    /// Stream workload state transitions.
    Events(EventsQuery),
    /// List the journal entries.
    Journal,
    /// Show one journal entry.
    Entry(Seq),
    /// Replay one journal entry now, or all failed entries if `None`.
    Replay(Option<Seq>),
    /// Delete a journal entry without replaying it.
    DropEntry(Seq),
    /// Adopt containers created under another store, for one workload or, if `None`, for all
    /// workloads blocked by such containers.
    Adopt(Option<String>),
    /// List the configured registries.
    Registries,
    /// Remove the configuration of the named registry.
    RemoveRegistry(String),
    /// Acknowledge the named condition that blocks reconciliation or, if `None`, the only condition
    /// that awaits confirmation.
    Confirm(Option<String>),
    /// Pause reconciliation for this duration.
    Quiesce(Millis),
    /// Resume reconciliation.
    Resume,
    /// List, load or remove images, or list or remove volumes.
    Inventory(InventoryRequest),
    /// Pull an image.
    Pull(String),
    /// Cancel the user-requested pulls of an image.
    CancelPull(String),
    /// Report the node's resources. If the flag is set, also reapply the limits of workloads whose
    /// actual limits have drifted.
    Node(bool),
    /// Show the agent's status.
    Status,
    /// Show the agent's version.
    Version,
    /// Show the agent's effective configuration.
    Config,
    /// Export Prometheus metrics.
    Metrics,
    /// Replace the admin tokens with a new one, or the read-only tokens if the flag is set.
    RotateToken(bool),
    /// Dump the stacks of the agent's threads.
    Threads,
    /// Sample a CPU profile of the agent for this many seconds.
    Profile(u64),
}

impl Action {
    /// Returns true if the action can be served while the journal is being replayed, because it
    /// only reads state that is already known.
    pub fn is_allowed_during_recovery(&self) -> bool {
        matches!(
            self,
            Self::Live
                | Self::Ready
                | Self::Status
                | Self::Version
                | Self::Journal
                | Self::Entry(_)
                | Self::Metrics
                | Self::Threads
                | Self::Profile(_)
        )
    }

    /// Returns true if the response is unbounded or may take long, so the request runs on its own
    /// thread instead of a tiny_http worker.
    pub fn is_stream(&self) -> bool {
        matches!(
            self,
            Self::Logs(_)
                | Self::Exec(_)
                | Self::Output(..)
                | Self::Events(_)
                | Self::Inventory(_)
                | Self::Threads
                | Self::Profile(_)
        )
    }

    /// Returns true if the request body is streamed to its consumer and therefore has no size
    /// limit.
    pub fn has_unlimited_body(&self) -> bool {
        matches!(self, Self::Inventory(InventoryRequest::LoadImages))
    }
}

/// Criteria for listing workloads. A field that is `None` matches every workload.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    /// The source of the workload's manifest, such as `local` or `directory`.
    pub source: Option<String>,
    pub application: Option<String>,
    /// The workload's state without its substate, in lower case.
    pub state: Option<String>,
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
    /// Send only transitions with a sequence number above this one.
    pub since: u64,
    /// Whether to keep streaming new transitions.
    pub follow: bool,
}

/// Accepted values of the `source` filter, including sources that only future versions of the agent
/// will have.
const SOURCES: [&str; 4] = ["managed", "local", "directory", "controlplane"];

/// Returns the action for an HTTP method and URL. Fails if the route does not exist, does not
/// support the method, or has invalid parameters.
pub fn route(method: &str, url: &str) -> Result<Action, ApiError> {
    let (segments, mut query) = query::split(url)?;
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let action = match segments.as_slice() {
        ["health", "live"] => get(method, Action::Live),
        ["health", "ready"] => get(method, Action::Ready),
        ["metrics"] => get(method, Action::Metrics),
        ["v1", "ms"] => get(method, Action::List(filter(&mut query)?)),
        ["v1", "ms", name] if !name.is_empty() => workload_route(method, name, &mut query),
        ["v1", "ms", name, "logs"] => get(method, logs(name, &mut query)?),
        ["v1", "ms", name, "output"] => {
            get(method, Action::Output((*name).to_owned(), query.flag("run")?))
        }
        ["v1", "ms", name, "exec", "sessions"] => sessions(method, name),
        ["v1", "ms", name, "exec", "sessions", id] => require_method(
            method,
            "DELETE",
            Action::EndSession((*name).to_owned(), parse_number("session", id)?),
        ),
        ["v1", "ms", name, "set"] => post(method, Action::SetResources((*name).to_owned())),
        ["v1", "ms", name, verb] => post(method, parse_workload_action(name, verb, &mut query)?),
        ["v1", "tasks", id] => get(method, Action::Task(TaskId(parse_number("task", id)?))),
        ["v1", "deploy", "microservices:apply"] => post(method, apply(&mut query)?),
        ["v1", "deploy", "microservices:run"] => post(method, run(&mut query)?),
        ["v1", "events"] => get(method, events(&mut query)?),
        ["v1", "journal"] => get(method, Action::Journal),
        ["v1", "journal", "replay"] => post(method, Action::Replay(None)),
        ["v1", "journal", seq] => entry(method, parse_seq(seq)?),
        ["v1", "journal", seq, "replay"] => post(method, Action::Replay(Some(parse_seq(seq)?))),
        ["v1", "images"] => get(method, Action::Inventory(InventoryRequest::Images)),
        ["v1", "images", name] if !name.is_empty() => require_method(
            method,
            "DELETE",
            Action::Inventory(InventoryRequest::RemoveImage((*name).to_owned())),
        ),
        ["v1", "images:pull"] => pull(method, &mut query),
        ["v1", "images:prune"] => {
            let dry_run = query.flag("dryRun")?;
            post(method, Action::Inventory(InventoryRequest::PruneImages { dry_run }))
        }
        ["v1", "images:load"] => post(method, Action::Inventory(InventoryRequest::LoadImages)),
        ["v1", "volumes"] => get(method, Action::Inventory(InventoryRequest::Volumes)),
        ["v1", "volumes", name] if !name.is_empty() => require_method(
            method,
            "DELETE",
            Action::Inventory(InventoryRequest::RemoveVolume((*name).to_owned())),
        ),
        ["v1", "registries"] => get(method, Action::Registries),
        ["v1", "registries", name] => {
            require_method(method, "DELETE", Action::RemoveRegistry((*name).to_owned()))
        }
        ["v1", "node", "resources"] => get(method, Action::Node(false)),
        ["v1", "node", "resources:fix"] => post(method, Action::Node(true)),
        ["v1", "system", "status"] => get(method, Action::Status),
        ["v1", "system", "version"] => get(method, Action::Version),
        ["v1", "system", "config"] => get(method, Action::Config),
        ["v1", "system", "confirm"] => post(method, Action::Confirm(query.text("condition"))),
        ["v1", "system", "quiesce"] => post(method, quiesce(&mut query)?),
        ["v1", "system", "resume"] => post(method, Action::Resume),
        ["v1", "system", "adopt"] => post(method, Action::Adopt(query.text("name"))),
        ["v1", "system", "token:rotate"] => {
            post(method, Action::RotateToken(query.flag("readOnly")?))
        }
        ["v1", "debug", "threads"] => get(method, Action::Threads),
        ["v1", "debug", "profile"] => get(method, profile(&mut query)?),
        _ => Err(route_not_found(url)),
    }?;
    query.finish()?;
    Ok(action)
}

fn route_not_found(url: &str) -> ApiError {
    let path = url.split('?').next().unwrap_or(url);
    ApiError::not_found(format!("no route matches {path}"))
}

fn require_method(method: &str, allowed: &'static str, action: Action) -> Result<Action, ApiError> {
    if method == allowed { Ok(action) } else { Err(wrong_method(method, allowed)) }
}

fn get(method: &str, action: Action) -> Result<Action, ApiError> {
    require_method(method, "GET", action)
}

fn post(method: &str, action: Action) -> Result<Action, ApiError> {
    require_method(method, "POST", action)
}

fn wrong_method(method: &str, allow: &'static str) -> ApiError {
    let message = format!("this route does not support {method}; allowed: {allow}");
    ApiError { allow, ..ApiError::new(Code::MethodNotAllowed, message) }
}

fn workload_route(method: &str, name: &str, query: &mut Query) -> Result<Action, ApiError> {
    match method {
        "GET" => Ok(Action::Show(name.to_owned())),
        "DELETE" => {
            let cascade = query.flag("cascade")?;
            let action = if query.flag("force")? {
                WorkloadAction::RemoveNow
            } else {
                WorkloadAction::Remove
            };
            Ok(workload_action(name, action, cascade))
        }
        _ => Err(wrong_method(method, "GET, DELETE")),
    }
}

fn pull(method: &str, query: &mut Query) -> Result<Action, ApiError> {
    let image = query.text("image");
    let image = image.ok_or_else(|| ApiError::invalid("image=NAME is missing"));
    match method {
        "POST" => image.map(Action::Pull),
        "DELETE" => image.map(Action::CancelPull),
        _ => Err(wrong_method(method, "POST, DELETE")),
    }
}

fn entry(method: &str, seq: Seq) -> Result<Action, ApiError> {
    match method {
        "GET" => Ok(Action::Entry(seq)),
        "DELETE" => Ok(Action::DropEntry(seq)),
        _ => Err(wrong_method(method, "GET, DELETE")),
    }
}

/// Parses a journal entry's sequence number. Leading zeros, as in the entry's key, are accepted.
fn parse_seq(text: &str) -> Result<Seq, ApiError> {
    parse_number("entry", text).map(Seq)
}

/// Parses a numeric path segment. `label` names the value in the error message.
fn parse_number(label: &str, text: &str) -> Result<u64, ApiError> {
    text.parse().map_err(|_| ApiError::invalid(format!("{label} '{text}': must be a whole number")))
}

fn sessions(method: &str, name: &str) -> Result<Action, ApiError> {
    match method {
        "GET" => Ok(Action::Sessions(name.to_owned())),
        "POST" => Ok(Action::Exec(name.to_owned())),
        _ => Err(wrong_method(method, "GET, POST")),
    }
}

fn profile(query: &mut Query) -> Result<Action, ApiError> {
    match query.number("seconds")?.unwrap_or(limits::PROFILE_S) {
        seconds @ 1..=limits::PROFILE_MAX_S => Ok(Action::Profile(seconds)),
        other => {
            let max = limits::PROFILE_MAX_S;
            Err(ApiError::invalid(format!("seconds={other}: must be from 1 to {max}")))
        }
    }
}

fn filter(query: &mut Query) -> Result<Filter, ApiError> {
    let source = query.text("source");
    if let Some(source) = source.as_deref().filter(|source| !SOURCES.contains(source)) {
        let allowed = SOURCES.join(", ");
        return Err(ApiError::invalid(format!("source={source}: must be one of {allowed}")));
    }
    let application = query.text("application");
    if let Some(Err(rule)) = application.as_deref().map(DnsLabel::parse) {
        return Err(ApiError::invalid(format!("application: {rule}")));
    }
    let state = query.text("state").map(|state| state.to_ascii_lowercase());
    if let Some(state) = state.as_deref().filter(|state| !is_state_name(state)) {
        let allowed = "Pending, Running, Stopping, Stopped, Succeeded, Failed";
        return Err(ApiError::invalid(format!("state={state}: must be one of {allowed}")));
    }
    Ok(Filter { source, application, state })
}

fn is_state_name(name: &str) -> bool {
    [
        State::PendingInitial,
        State::RunningOk,
        State::StoppingStopping,
        State::StoppedOk,
        State::SucceededOk,
        State::FailedUnknown,
    ]
    .iter()
    .any(|state| state.parts().0.eq_ignore_ascii_case(name))
}

fn logs(name: &str, query: &mut Query) -> Result<Action, ApiError> {
    let follow = query.flag("follow")?;
    let tail = query.number("tail")?;
    let (since_ms, timestamps) = (query.number("since")?, query.flag("timestamps")?);
    Ok(Action::Logs(LogsQuery { name: name.to_owned(), follow, tail, since_ms, timestamps }))
}

fn workload_action(name: &str, action: WorkloadAction, cascade: bool) -> Action {
    let name = name.to_owned();
    if cascade { Action::Cascade(name, action) } else { Action::Change(name, action) }
}

fn parse_workload_action(name: &str, action: &str, query: &mut Query) -> Result<Action, ApiError> {
    let action = match action {
        "start" => WorkloadAction::Start,
        "stop" => return Ok(workload_action(name, WorkloadAction::Stop, query.flag("cascade")?)),
        "restart" => WorkloadAction::Restart,
        "kill" => WorkloadAction::Kill(signal(query.text("signal").as_deref())?),
        "rebuild" => WorkloadAction::Rebuild,
        _ => return Err(ApiError::not_found(format!("unknown workload action '{action}'"))),
    };
    Ok(Action::Change(name.to_owned(), action))
}

/// Normalizes a signal given as `HUP`, `sighup` or `1` to its full name, such as `SIGHUP`. Defaults
/// to `SIGKILL`.
fn signal(text: Option<&str>) -> Result<String, ApiError> {
    let Some(text) = text else { return Ok("SIGKILL".to_owned()) };
    let upper = text.to_ascii_uppercase();
    let named = if upper.starts_with("SIG") { upper } else { format!("SIG{upper}") };
    let signal = match text.parse::<i32>() {
        Ok(number) => Signal::try_from(number),
        Err(_) => named.parse::<Signal>(),
    };
    signal.map(|signal| signal.as_str().to_owned()).map_err(|_| {
        ApiError::invalid(format!(
            "signal={text}: must be a name like SIGHUP or a number from 1 to 31"
        ))
    })
}

fn apply(query: &mut Query) -> Result<Action, ApiError> {
    let dry_run = query.flag("dryRun")?;
    let prune = query.flag("prune")?;
    let start = query.flag("start")?;
    let overcommit = query.flag("overcommit")?;
    Ok(Action::Apply(ApplyOptions { dry_run, prune, start, overcommit }))
}

fn run(query: &mut Query) -> Result<Action, ApiError> {
    let (auto_remove, timeout) = (query.flag("rm")?, query.duration("timeout")?);
    let id = query.text("id").map(|text| {
        u128::from_str_radix(&text, 16)
            .map_err(|_| ApiError::invalid(format!("id={text}: must be up to 32 hex digits")))
    });
    Ok(Action::Run(OneOffRun { auto_remove, timeout, timed_out: false }, id.transpose()?))
}

fn quiesce(query: &mut Query) -> Result<Action, ApiError> {
    let duration = query.duration("for")?.unwrap_or(Millis(limits::QUIESCE_MS));
    if duration > Millis(limits::QUIESCE_MAX_MS) {
        let max = Millis(limits::QUIESCE_MAX_MS).to_compact_string();
        return Err(ApiError::invalid(format!(
            "for={}: must not exceed {max}",
            duration.to_compact_string()
        )));
    }
    Ok(Action::Quiesce(duration))
}

fn events(query: &mut Query) -> Result<Action, ApiError> {
    let since = query.number("since")?.unwrap_or(0);
    Ok(Action::Events(EventsQuery { since, follow: query.flag("follow")? }))
}

/// An API request that concerns images or volumes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InventoryRequest {
    /// List all images.
    Images,
    /// Remove an image by name or ID.
    RemoveImage(String),
    /// Remove unused images that the agent itself pulled.
    PruneImages {
        /// Only report which images would be removed.
        dry_run: bool,
    },
    /// Load the images from the archive in the request body.
    LoadImages,
    /// List the named volumes managed by bargee.
    Volumes,
    /// Remove a volume, given as `application/name` or by its name in the engine.
    RemoveVolume(String),
}

#[cfg(test)]
mod tests;
