//! Routing: method and URL in, an action out. Pure.

use nix::sys::signal::Signal;

use super::backend::ApplyOptions;
use super::reply::{ApiError, Code};
use super::stock::InventoryRequest;
use super::url::{self, Query};
use crate::domain::errand::OneOffRun;
use crate::domain::event::WorkloadAction;
use crate::domain::intent::Seq;
use crate::domain::names::DnsLabel;
use crate::domain::time::Millis;
use crate::domain::view::{State, TaskId};
use crate::limits;

/// What a request asks for.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Is the socket served?
    Live,
    /// Does the agent do its work?
    Ready,
    /// All workloads that pass the filter.
    List(Filter),
    /// One workload, by any of its names.
    Show(String),
    /// Change one workload, by any of its names.
    Change(String, WorkloadAction),
    /// Change it and all workloads that depend on it, those first.
    Cascade(String, WorkloadAction),
    /// The log of a workload.
    Logs(LogsQuery),
    /// Run a command, which is in the body, in the container of a workload, by any of its names.
    Exec(String),
    /// The commands that run in a workload, by any of its names.
    Sessions(String),
    /// End one of them.
    EndSession(String, u64),
    /// How a task stands.
    Task(TaskId),
    /// Other limits for a workload, by any of its names; they are in the body.
    SetResources(String),
    /// Declare what is in the body.
    Apply(ApplyOptions),
    /// Declare the workload in the body, which somebody waits for, under this id.
    Run(OneOffRun, Option<u128>),
    /// What a workload writes until it is over, by any of its names, and its exit code.
    Output(String, bool),
    /// Transitions.
    Events(EventsQuery),
    /// The journal.
    Journal,
    /// One entry of it.
    Entry(Seq),
    /// Replay one entry now; `None`: all that failed.
    Replay(Option<Seq>),
    /// Drop an entry: nothing is done for it.
    DropEntry(Seq),
    /// Take over containers of another store, by any name of the workload; `None`: all that wait.
    Adopt(Option<String>),
    /// The registries that are declared.
    Registries,
    /// Forget one of them, by its name.
    RemoveRegistry(String),
    /// What is held because it is suspicious is as it should be: the condition of this name, or the
    /// only one that waits for it.
    Confirm(Option<String>),
    /// Hold reconciling for so long.
    Quiesce(Millis),
    /// Go on reconciling.
    Resume,
    /// Images and volumes.
    Inventory(InventoryRequest),
    /// Pull an image.
    Pull(String),
    /// End the pulls of an image that people asked for.
    CancelPull(String),
    /// What the device has for its workloads; whether those are given their limits again that have
    /// others.
    Node(bool),
    /// The agent.
    Status,
    /// Its version.
    Version,
    /// Its settings.
    Config,
    /// Its numbers.
    Metrics,
    /// Make a new token in the place of the old ones; whether of those that may only read.
    RotateToken(bool),
    /// Where its threads are.
    Threads,
    /// Where they spend their time, over so many seconds.
    Profile(u64),
}

impl Action {
    /// It only reads what is known while the journal is being replayed, so it is served by then.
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

    /// Its answer has no end or may take long, so it has a thread of its own.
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

    /// Its body is handed on as it comes.
    pub fn has_unlimited_body(&self) -> bool {
        matches!(self, Self::Inventory(InventoryRequest::LoadImages))
    }
}

/// Which workloads are listed; `None`: all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    /// Who declared it.
    pub source: Option<String>,
    /// Its application.
    pub application: Option<String>,
    /// The first word of its state, lower case.
    pub state: Option<String>,
}

/// Which lines of whose log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogsQuery {
    /// Any name of the workload.
    pub name: String,
    /// Go on with what is written later.
    pub follow: bool,
    /// Only the last lines; `None`: all.
    pub tail: Option<u64>,
    /// Only what was written from then on, in unix milliseconds.
    pub since_ms: Option<u64>,
    /// Each line begins with its time.
    pub timestamps: bool,
}

/// Which transitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventsQuery {
    /// Only those with a higher number.
    pub since: u64,
    /// Go on with what happens later.
    pub follow: bool,
}

/// Sources that a workload can have, now or in an agent to come.
const SOURCES: [&str; 4] = ["managed", "local", "directory", "controlplane"];

/// What `method` on `url` asks for.
///
/// # Errors
/// There is no such route, it has other methods, or its parameters are wrong.
pub fn route(method: &str, url: &str) -> Result<Action, ApiError> {
    let (segments, mut query) = url::split(url)?;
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

/// The number of an entry; the leading zeros of its key do not count.
fn parse_seq(text: &str) -> Result<Seq, ApiError> {
    parse_number("entry", text).map(Seq)
}

/// A segment that is the number of `what`.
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

/// The name with `SIG` of a signal given as `HUP`, `sighup` or `1`; SIGKILL where none is given.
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

#[cfg(test)]
mod tests;
