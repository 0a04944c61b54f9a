//! Maps an HTTP method and URL to a [`Route`]. Does no I/O.

pub mod catalog;
pub mod cluster;
pub mod coordinator;
pub mod dashboard;
pub mod parse;
mod query;
pub mod ui;

use self::catalog::CatalogRoute;
use self::coordinator::{ClusterRoute, ClusterStream};
use self::dashboard::Page;
pub use self::query::{AttachQuery, EventsQuery, Filter, LogsQuery, STATE_NAMES};
use self::ui::UiRoute;
use self::{InventoryRoute::*, Route::*, StreamingRoute::*, UnaryRoute::*};
use super::backend::ApplyOptions;
use super::backend::role::Role;
use super::error::{ApiError, ApiResult, Code};
use super::http::query::Query;
use crate::domain::ids::TaskId;
use crate::domain::protocol::{ImageChoice, Request, WorkloadAction};
use crate::domain::record::{OneOffRun, Seq};
use crate::domain::spec::{ItemKind, image_ref};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::signal;

/// The operation that an API request asks for. A workload is given by its name, `application/name`,
/// UID or UID prefix.
#[derive(Clone, PartialEq, Debug)]
pub enum Route {
    Unary(UnaryRoute),
    Streaming(StreamingRoute),
    Ui(UiRoute),
}

/// An API route that responds quickly with a single buffered response. Served by a tiny_http worker
/// thread.
#[derive(Clone, PartialEq, Debug)]
pub enum UnaryRoute {
    Live,
    Ready,
    Metrics,
    ListWorkloads(Filter),
    ShowWorkload(String),
    /// Start, stop, restart, signal, rebuild or remove a workload. With `cascade`, first stop or
    /// remove the workloads that depend on it.
    ChangeWorkload {
        name: String,
        action: WorkloadAction,
        cascade: bool,
    },
    SetResources(String),
    ShowHistory(String),
    /// Roll a workload back by reapplying the manifest that it had at generation `to`.
    RollBack {
        name: String,
        to: Option<u64>,
        options: ApplyOptions,
    },
    ListSessions(String),
    EndSession {
        name: String,
        id: u64,
    },
    ShowTask(TaskId),
    Apply(ApplyOptions),
    /// Create a workload that runs once, for `bargee run`. The `id` makes retries idempotent.
    Run {
        one_off: OneOffRun,
        id: Option<u128>,
    },
    ListJournal,
    ShowJournalEntry(Seq),
    PullImage(String),
    ListRegistries,
    RemoveRegistry(String),
    ListSecrets,
    /// Set a secret to the request body.
    SetSecret(String),
    RemoveSecret {
        name: String,
        force: bool,
    },
    Catalog(ItemKind, CatalogRoute),
    /// Report the node's resources, and containers whose actual limits differ from their spec.
    ShowNodeResources,
    /// Report the node's resources, and reapply the container limits that differ from their spec.
    FixNodeResources,
    Status,
    ShowControlPlane,
    ShowControlPlaneManifest,
    /// Restart or delete the control plane, which is the ioFog Controller that runs on this device.
    ChangeControlPlane(WorkloadAction),
    Version,
    Config,
    /// `bargee adopt`: make the agent manage existing containers that are labeled with another
    /// store's ID. Applies to the named workload or, if `None`, to all workloads.
    Adopt(Option<String>),
    RotateToken(Role),
    Audit,
    /// An API request that is passed to the reconciler unchanged, such as pausing or resuming
    /// reconciliation.
    Submit(Request),
    Coordinator(ClusterRoute),
}

/// A route whose response is unbounded or slow. Served on the request's own thread, as the last
/// request on its connection.
#[derive(Clone, PartialEq, Debug)]
pub enum StreamingRoute {
    Logs(LogsQuery),
    /// Stream the logs of several workloads, whose names are separated by commas.
    CombinedLogs(LogsQuery),
    Exec(String),
    /// Create a workload that runs once and attach the client to it, for `bargee run -it`.
    Attach(AttachQuery),
    /// Stream a workload's output until it finishes, then its exit code. With `one_off_only`, stop
    /// early if a deploy turns the workload created by `bargee run` into a regular workload.
    Output {
        name: String,
        one_off_only: bool,
    },
    Events(EventsQuery),
    Inventory(InventoryRoute),
    /// Provision the node with an ioFog Controller.
    Provision,
    /// Disconnect the node from its ioFog Controller, and remove that Controller's workloads.
    Deprovision,
    Setup(SetupRoute),
    /// Dump the stacks of the agent's threads.
    Threads,
    /// Read the statistics of the agent's allocator.
    Memory,
    /// Sample a CPU profile of the agent.
    Profile {
        seconds: u64,
    },
    CoordinatorStream(ClusterStream),
}

/// A route that changes the agent's own place in a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetupRoute {
    Init,
    /// Load the backup in the request body.
    Restore,
    Join,
    Leave,
}

/// A route for images or volumes.
#[derive(Clone, PartialEq, Debug)]
pub enum InventoryRoute {
    ListImages,
    /// Remove an image by name or ID.
    RemoveImage(String),
    /// Remove unused images that the agent itself pulled.
    PruneImages {
        dry_run: bool,
    },
    /// Load the images from the archive in the request body.
    LoadImages {
        /// The tag of the only image, if the archive may leave out layers.
        name: Option<String>,
        trust: bool,
    },
    /// List the layers that an upload of this image may leave out.
    ListLayers(String),
    /// Lists bargee's volumes, or only the engine's volume with this name, which may be any volume.
    ListVolumes(Option<String>),
    /// Remove a volume, given as `application/name` or by its name in the engine.
    RemoveVolume(String),
}

impl Route {
    /// Returns true if the route can be served while the agent replays its journal of unfinished
    /// container operations at startup, because the route only reads state that is already known,
    /// or concerns only the cluster.
    pub fn is_allowed_during_recovery(&self) -> bool {
        if let Ui(UiRoute::Page(page)) = self {
            return !matches!(
                page,
                Page::Home | Page::Workloads(_) | Page::Workload(_) | Page::Graph(_)
            );
        }
        matches!(
            self,
            Unary(Live | Ready | Metrics | Status | Version | ListJournal | ShowJournalEntry(_))
                | Unary(Audit | Coordinator(_))
                | Ui(_)
                | Streaming(Threads | Memory | Profile { .. } | CoordinatorStream(_))
        )
    }

    /// Returns true if the route needs an engine or a reconciler, which an agent with only the
    /// coordinator role does not have.
    pub fn needs_node_role(&self) -> bool {
        !matches!(
            self,
            Unary(Live | Ready | Metrics | Status | Version | Config | RotateToken(_))
                | Unary(Audit | Coordinator(_))
                | Ui(_)
                | Streaming(Threads | Memory | Profile { .. } | CoordinatorStream(_) | Setup(_))
        )
    }

    /// Returns true for the dashboard's static files and its login, which every client may use.
    pub fn is_needed_to_log_in(&self) -> bool {
        matches!(self, Ui(UiRoute::Redirect | UiRoute::Asset(_) | UiRoute::LogIn))
    }

    /// Returns true if the response can go on for as long as the client likes.
    pub fn is_open_ended(&self) -> bool {
        match self {
            Streaming(CoordinatorStream(route)) => matches!(
                route,
                ClusterStream::Events(..)
                    | ClusterStream::Logs(..)
                    | ClusterStream::Output { .. }
                    | ClusterStream::Exec(_)
            ),
            route => matches!(
                route,
                Streaming(Events(_) | Logs(_) | CombinedLogs(_) | Output { .. })
                    | Streaming(Exec(_) | Attach(_))
            ),
        }
    }

    /// Returns true if the request body is streamed to its consumer and therefore has no size
    /// limit.
    pub fn has_unlimited_body(&self) -> bool {
        matches!(self, Streaming(Inventory(LoadImages { .. }) | Setup(SetupRoute::Restore)))
    }
}

fn apply_workloads(query: &mut Query) -> ApiResult<Route> {
    let (options, overcommit) = (query::apply(query)?, query.flag("overcommit")?);
    let image_choice = if query.flag("pull")? { ImageChoice::Pull } else { ImageChoice::Local };
    let atomic = query.flag("atomic")?;
    let (recreate, rerun) = (query::workload_keys(query, "recreate")?, query.flag("rerun")?);
    Ok(Unary(Apply(ApplyOptions { recreate, rerun, atomic, overcommit, image_choice, ..options })))
}

/// Returns the allowed methods and the route for the path `segments` of a request that concerns
/// this agent itself.
fn local_route(
    method: &str,
    url: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<(&'static str, Route)> {
    let submit = |request| Unary(Submit(request));
    let inventory = |route| Streaming(Inventory(route));
    Ok(match *segments {
        ["health", "live"] => ("GET", Unary(Live)),
        ["health", "ready"] => ("GET", Unary(Ready)),
        ["metrics"] => ("GET", Unary(Metrics)),
        ["v1", "ms"] => ("GET", Unary(ListWorkloads(query::filter(query, &STATE_NAMES)?))),
        ["v1", "ms" | "images" | "volumes", ""] => return Err(not_found(url)),
        ["v1", "ms", name] if method == "DELETE" => ("DELETE", remove_workload(name, query)?),
        ["v1", "ms", name] => ("GET, DELETE", Unary(ShowWorkload(name.into()))),
        ["v1", "ms", name, "logs"] => ("GET", Streaming(Logs(query::logs(name, query)?))),
        ["v1", "ms", name, "output"] => {
            ("GET", Streaming(Output { name: name.into(), one_off_only: query.flag("run")? }))
        }
        ["v1", "ms", name, "exec", "sessions"] => match method {
            "POST" => ("POST", Streaming(Exec(name.into()))),
            _ => ("GET, POST", Unary(ListSessions(name.into()))),
        },
        ["v1", "ms", name, "exec", "sessions", id] => {
            ("DELETE", Unary(EndSession { name: name.into(), id: number("session", id)? }))
        }
        ["v1", "ms", name, "set"] => ("POST", Unary(SetResources(name.into()))),
        ["v1", "ms", name, "history"] => ("GET", Unary(ShowHistory(name.into()))),
        ["v1", "ms", name, "rollback"] => ("POST", roll_back(name, query)?),
        ["v1", "ms", name, action] => ("POST", change_workload(name, action, query)?),
        ["v1", "tasks", id] => ("GET", Unary(ShowTask(TaskId(number("task", id)?)))),
        ["v1", "deploy", "microservices:apply"] => ("POST", apply_workloads(query)?),
        ["v1", "deploy", "microservices:run"] => {
            let (one_off, id) = query::run(query)?;
            ("POST", Unary(Run { one_off, id }))
        }
        ["v1", "deploy", "microservices:attach"] => {
            ("POST", Streaming(Attach(query::attach(query)?)))
        }
        ["v1", "logs", names] => ("GET", Streaming(CombinedLogs(query::log_lines(names, query)?))),
        ["v1", "events"] => ("GET", Streaming(Events(query::events(query)?))),
        ["v1", "audit"] => ("GET", Unary(Audit)),
        ["v1", "journal"] => ("GET", Unary(ListJournal)),
        ["v1", "journal", "replay"] => ("POST", submit(Request::Replay(None))),
        ["v1", "journal", entry] => match method {
            "DELETE" => ("DELETE", submit(Request::DropEntry(seq(entry)?))),
            _ => ("GET, DELETE", Unary(ShowJournalEntry(seq(entry)?))),
        },
        ["v1", "journal", entry, "replay"] => ("POST", submit(Request::Replay(Some(seq(entry)?)))),
        ["v1", "images"] => ("GET", inventory(ListImages)),
        ["v1", "images", name] => ("DELETE", inventory(RemoveImage(name.into()))),
        ["v1", "images:pull"] => match method {
            "POST" => ("POST", Unary(PullImage(image(query)?))),
            "DELETE" => ("DELETE", submit(Request::CancelPull(image(query)?))),
            _ => return Err(wrong_method(method, "POST, DELETE")),
        },
        ["v1", "images:prune"] => {
            ("POST", inventory(PruneImages { dry_run: query.flag("dryRun")? }))
        }
        ["v1", "images:load"] => ("POST", inventory(load_images(query)?)),
        ["v1", "images:layers"] => ("GET", inventory(ListLayers(image(query)?))),
        ["v1", "volumes"] => ("GET", inventory(ListVolumes(query::engine_name(query)?))),
        ["v1", "volumes", name] => ("DELETE", inventory(RemoveVolume(name.into()))),
        ["v1", "registries"] => ("GET", Unary(ListRegistries)),
        ["v1", "registries", name] => ("DELETE", Unary(RemoveRegistry(name.into()))),
        ["v1", "secrets"] => ("GET", Unary(ListSecrets)),
        ["v1", "secrets", name] if method == "DELETE" => {
            ("DELETE", Unary(RemoveSecret { name: name.into(), force: query.flag("force")? }))
        }
        ["v1", "secrets", name] => ("PUT, DELETE", Unary(SetSecret(name.into()))),
        ["v1", "node", "resources"] => ("GET", Unary(ShowNodeResources)),
        ["v1", "node", "resources:fix"] => ("POST", Unary(FixNodeResources)),
        ["v1", "system", "status"] => ("GET", Unary(Status)),
        ["v1", "system", "controlplane"] => match method {
            "DELETE" => ("DELETE", delete_control_plane(query)?),
            _ => ("GET, DELETE", Unary(ShowControlPlane)),
        },
        ["v1", "system", "controlplane", "manifest"] => ("GET", Unary(ShowControlPlaneManifest)),
        ["v1", "system", "controlplane", "restart"] => ("POST", restart_control_plane(query)?),
        ["v1", "system", "version"] => ("GET", Unary(Version)),
        ["v1", "system", "config"] => ("GET", Unary(Config)),
        ["v1", "system", "confirm"] => ("POST", submit(confirm(query)?)),
        ["v1", "system", "quiesce"] => ("POST", submit(quiesce(query)?)),
        ["v1", "system", "resume"] => ("POST", submit(Request::Resume)),
        ["v1", "system", "adopt"] => ("POST", Unary(Adopt(query.text("name")))),
        ["v1", "system", "provision"] if method == "DELETE" => ("DELETE", Streaming(Deprovision)),
        ["v1", "system", "provision"] => ("POST, DELETE", Streaming(Provision)),
        ["v1", "system", "token:rotate"] => {
            let role = if query.flag("readOnly")? { Role::ReadOnly } else { Role::Admin };
            ("POST", Unary(RotateToken(role)))
        }
        ["v1", "debug", "threads"] => ("GET", Streaming(Threads)),
        ["v1", "debug", "memory"] => ("GET", Streaming(Memory)),
        ["v1", "debug", "profile"] => ("GET", profile(query)?),
        ["v1", "deploy", "models:apply" | "knowledge:apply"] => {
            let dry_run = query.flag("dryRun")?;
            ("POST", Unary(Apply(ApplyOptions { dry_run, ..ApplyOptions::default() })))
        }
        ["v1", ref rest @ ..] => {
            let found = catalog::route(method, rest, query)?;
            let (methods, kind, route) = found.ok_or_else(|| not_found(url))?;
            (methods, Unary(Catalog(kind, route)))
        }
        _ => return Err(not_found(url)),
    })
}

fn confirm(query: &mut Query) -> ApiResult<Request> {
    let parse = |name: &str| serde_json::from_value(name.into()).ok();
    let condition = query.parse("condition", "a node condition such as EngineReplaced", parse)?;
    Ok(Request::Confirm(condition))
}

fn not_found(url: &str) -> ApiError {
    let path = url.split('?').next().unwrap_or(url);
    ApiError::not_found(format!("no route matches {path}"))
}

fn wrong_method(method: &str, allow: &'static str) -> ApiError {
    let message = format!("this route does not support {method}; allowed: {allow}");
    ApiError { allow, ..ApiError::new(Code::MethodNotAllowed, message) }
}

/// Parses a numeric path segment. `label` names the value in the error message.
fn number(label: &str, text: &str) -> ApiResult<u64> {
    text.parse().map_err(|_| ApiError::invalid(format!("{label} '{text}': must be a whole number")))
}

/// Parses a journal entry's sequence number from a URL path. Accepts leading zeros, because the
/// entry's key in the store has them.
fn seq(text: &str) -> ApiResult<Seq> {
    number("entry", text).map(Seq)
}

fn image(query: &mut Query) -> ApiResult<String> {
    query.text("image").ok_or_else(|| ApiError::invalid("image=NAME is missing"))
}

fn load_images(query: &mut Query) -> ApiResult<InventoryRoute> {
    let name = query.parse("image", "an image name without a digest", |name| {
        (image_ref::validation_error(name).is_none() && !name.contains('@'))
            .then(|| name.to_owned())
    })?;
    Ok(LoadImages { name, trust: query.flag("trust")? })
}

fn remove_workload(name: &str, query: &mut Query) -> ApiResult<Route> {
    let (cascade, force) = (query.flag("cascade")?, query.flag("force")?);
    let action = match (query.flag("volumes")?, force) {
        (true, _) => WorkloadAction::RemoveWithVolumes { force },
        (false, true) => WorkloadAction::RemoveNow,
        (false, false) => WorkloadAction::Remove,
    };
    Ok(Unary(ChangeWorkload { name: name.into(), action, cascade }))
}

fn change_workload(name: &str, action: &str, query: &mut Query) -> ApiResult<Route> {
    let action = match action {
        "start" => WorkloadAction::Start,
        "stop" => WorkloadAction::Stop,
        "restart" => WorkloadAction::Restart,
        "kill" => WorkloadAction::Kill(signal(query)?),
        "rebuild" => WorkloadAction::Rebuild,
        _ => return Err(ApiError::not_found(format!("unknown workload action '{action}'"))),
    };
    let cascade = action == WorkloadAction::Stop && query.flag("cascade")?;
    Ok(Unary(ChangeWorkload { name: name.into(), action, cascade }))
}

fn roll_back(name: &str, query: &mut Query) -> ApiResult<Route> {
    let options = ApplyOptions { overcommit: query.flag("overcommit")?, ..ApplyOptions::default() };
    Ok(Unary(RollBack { name: name.into(), to: query.number("to")?, options }))
}

fn restart_control_plane(query: &mut Query) -> ApiResult<Route> {
    let action =
        if query.flag("pull")? { WorkloadAction::Rebuild } else { WorkloadAction::Restart };
    Ok(Unary(ChangeControlPlane(action)))
}

fn delete_control_plane(query: &mut Query) -> ApiResult<Route> {
    let action = match query.flag("volumes")? {
        true => WorkloadAction::RemoveWithVolumes { force: true },
        false => WorkloadAction::RemoveNow,
    };
    Ok(Unary(ChangeControlPlane(action)))
}

/// Returns the full name, such as `SIGHUP`, of a signal given as `HUP`, `sighup` or `1`. Defaults
/// to `SIGKILL`.
fn signal(query: &mut Query) -> ApiResult<String> {
    let expected = "a name like SIGHUP or a number from 1 to 64";
    Ok(query.parse("signal", expected, signal::normalize)?.unwrap_or("SIGKILL".into()))
}

fn quiesce(query: &mut Query) -> ApiResult<Request> {
    let duration = query.duration("for")?.unwrap_or(Millis(limits::DEFAULT_QUIESCE_MS));
    let max = Millis(limits::QUIESCE_MAX_MS);
    if duration > max {
        let [duration, max] = [duration, max].map(|time| time.to_compact_string());
        return Err(ApiError::invalid(format!("for={duration}: must not exceed {max}")));
    }
    Ok(Request::Quiesce(duration))
}

fn profile(query: &mut Query) -> ApiResult<Route> {
    let seconds = query.number("seconds")?.unwrap_or(limits::DEFAULT_PROFILE_S);
    let max = limits::PROFILE_MAX_S;
    if !(1..=max).contains(&seconds) {
        return Err(ApiError::invalid(format!("seconds={seconds}: must be from 1 to {max}")));
    }
    Ok(Streaming(Profile { seconds }))
}

#[cfg(test)]
mod tests;
