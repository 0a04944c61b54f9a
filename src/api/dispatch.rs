//! Dispatches non-streaming API requests to their handlers and builds the responses.

use tiny_http::Request;

use super::backend::role::Role;
use super::backend::{ApplyOptions, Backend, BackendError, ManifestFile};
use super::convert::dependencies::DependencyIndex;
use super::convert::workload;
use super::error::ApiError;
use super::handlers::{journal, node, registries, resources};
use super::http::decode;
use super::http::response::Reply;
use super::route::{self, Action, Filter};
use super::select::select;
use super::state::ApiState;
use super::wire::config::Settings;
use super::{metrics, wire};
use crate::api::context::RequestContext;
use crate::api::convert::{deploy, system, task};
use crate::api::handlers::{debug, events, exec, inventory, logs, output};
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::metrics::collect;
use crate::domain::ids::{TaskId, Uid};
use crate::domain::protocol::request::Request as AgentRequest;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::status::node::NodeStatus;
use crate::os::log_context;

/// The header in which the HTTP front end tells tiny_http's handlers about the client: role,
/// request number and address, separated by spaces.
pub const CALLER_HEADER: &str = "Bargee-Caller";

/// Routes and handles a request. Errors are returned as error responses.
pub(super) fn handle(request: &mut Request, shared: &ApiState) -> Reply {
    let mut fields = header(request, CALLER_HEADER).unwrap_or_default().split(' ');
    let mut next_field = || fields.next().unwrap_or_default();
    let (is_admin, number) = (next_field() == Role::Admin.as_str(), next_field());
    log_context::set(next_field(), format!("request {number}"));
    let action = route::route(request.method().as_str(), request.url());
    let reply = action.and_then(|action| dispatch(action, request, shared, is_admin));
    reply.unwrap_or_else(|error| Reply::from(&error))
}

/// Rejects the request if the journal is still being replayed and `action` cannot be served until
/// that finishes.
pub(super) fn require_recovered(backend: &dyn Backend, action: &Action) -> Result<(), ApiError> {
    match backend.status().recovering.filter(|_| !action.is_allowed_during_recovery()) {
        Some((done, total)) => Err(ApiError::recovering(done, total)),
        None => Ok(()),
    }
}

fn dispatch(
    action: Action,
    request: &mut Request,
    shared: &ApiState,
    is_admin: bool,
) -> Result<Reply, ApiError> {
    let backend = &*shared.backend;
    require_recovered(backend, &action)?;
    Ok(match action {
        Action::Live => Reply::json(200, &wire::Health { ok: true, cause: String::new() }),
        Action::Ready => ready(backend),
        Action::List(filter) => list(backend, &filter, is_admin),
        Action::Show(name) => show(backend, &name, is_admin)?,
        Action::Change(name, workload_action) => submit_workload_action(backend, &name, |uid| {
            backend.request_action(uid, workload_action)
        })?,
        Action::Cascade(name, workload_action) => submit_workload_action(backend, &name, |uid| {
            backend.request_cascading_action(uid, workload_action)
        })?,
        Action::Sessions(name) => shared.sessions.list(backend, &name)?,
        Action::EndSession(name, id) => shared.sessions.terminate(backend, &name, id)?,
        Action::Task(id) => task(backend, id, is_admin)?,
        Action::SetResources(name) => resources::set(backend, request, &name)?,
        Action::Apply(options) => apply(backend, request, options)?,
        Action::Node(fix) => node::resources(backend, fix)?,
        Action::Run(one_off, id) => run(backend, request, one_off, id)?,
        Action::Status => Reply::json(200, &system::status(backend)),
        Action::Version => {
            let version = backend.identity().version.to_owned();
            Reply::json(200, &wire::Version { version })
        }
        Action::Config => config(backend),
        Action::Metrics => {
            let body = metrics::prometheus::render(&collect::gather(backend)).into_bytes();
            Reply {
                status: 200,
                content_type: metrics::prometheus::PROMETHEUS_CONTENT_TYPE,
                body,
                headers: Vec::new(),
            }
        }
        Action::RotateToken(read_only) => {
            let role = if read_only { Role::ReadOnly } else { Role::Admin };
            Reply::json(200, &wire::Token { token: backend.rotate_token(role)? })
        }
        Action::Journal => journal::list(backend),
        Action::Entry(seq) => journal::show(backend, seq)?,
        Action::Replay(seq) => journal::replay(backend, seq)?,
        Action::DropEntry(seq) => journal::drop_entry(backend, seq)?,
        Action::Registries => registries::list(backend),
        Action::RemoveRegistry(name) => registries::remove(backend, &name)?,
        Action::Confirm(kind) => journal::confirm(backend, kind)?,
        Action::Quiesce(duration) => journal::quiesce(backend, duration)?,
        Action::Resume => journal::resume(backend)?,
        Action::Adopt(name) => journal::adopt(backend, name.as_deref())?,
        Action::Pull(image) => {
            let (task, revision) = backend.pull_image(&image)?;
            Reply::json(202, &wire::Accepted { task: task.0, revision })
        }
        Action::CancelPull(image) => {
            journal::submit_request(backend, AgentRequest::CancelPull(image))?
        }
        // These actions are served on the connection's own thread and never proxied to tiny_http.
        Action::Inventory(_)
        | Action::Logs(_)
        | Action::Exec(_)
        | Action::Output(..)
        | Action::Events(_)
        | Action::Threads
        | Action::Profile(_) => {
            return Err(ApiError::bug(request.method().as_str(), request.url()));
        }
    })
}

fn ready(backend: &dyn Backend) -> Reply {
    match system::not_ready_reason(&backend.status()) {
        None => Reply::json(200, &wire::Health { ok: true, cause: String::new() }),
        Some(cause) => Reply::json(503, &wire::Health { ok: false, cause }),
    }
}

fn list(backend: &dyn Backend, filter: &Filter, is_admin: bool) -> Reply {
    let status = backend.status();
    let views = backend.workloads();
    let shown: Vec<_> =
        views.iter().filter(|view| workload::matches_filter(view, filter)).collect();
    let dependency_index = DependencyIndex::new(&views, &shown);
    let context = response_context(backend, &status, &dependency_index, is_admin);
    let items = shown
        .iter()
        .map(|view| workload::workload(view, context, backend.usage(&view.uid)))
        .collect();
    Reply::json(200, &wire::List { items })
}

fn response_context<'a>(
    backend: &'a dyn Backend,
    status: &'a NodeStatus,
    dependency_index: &'a DependencyIndex<'a>,
    is_admin: bool,
) -> workload::ResponseContext<'a> {
    workload::ResponseContext {
        node: &backend.identity().node,
        status,
        now: backend.now(),
        dependency_index,
        is_admin,
    }
}

fn show(backend: &dyn Backend, name: &str, is_admin: bool) -> Result<Reply, ApiError> {
    let views = backend.workloads();
    let view = select(&views, name)?;
    let status = backend.status();
    let dependency_index = DependencyIndex::new(&views, &[view]);
    let context = response_context(backend, &status, &dependency_index, is_admin);
    Ok(Reply::json(200, &workload::workload(view, context, backend.usage(&view.uid))))
}

fn submit_workload_action(
    backend: &dyn Backend,
    name: &str,
    submit: impl FnOnce(&Uid) -> Result<(TaskId, u64), BackendError>,
) -> Result<Reply, ApiError> {
    let views = backend.workloads();
    let view = select(&views, name)?;
    let (task, revision) = submit(&view.uid)?;
    Ok(Reply::json(202, &wire::Accepted { task: task.0, revision }))
}

fn task(backend: &dyn Backend, id: TaskId, is_admin: bool) -> Result<Reply, ApiError> {
    match backend.task(id) {
        Some(task) => {
            let quiesce_message = system::quiesce_message(&backend.status(), backend.now());
            let blockers = task::blocking_dependents(backend, &task);
            let task = task::task(&task, quiesce_message, blockers);
            let message = workload::redact(&task.message, is_admin);
            Ok(Reply::json(200, &wire::Task { message, ..task }))
        }
        None => Err(ApiError::not_found(format!(
            "task {} not found: it finished long ago or before the agent restarted",
            id.0
        ))),
    }
}

fn apply(
    backend: &dyn Backend,
    request: &mut Request,
    options: ApplyOptions,
) -> Result<Reply, ApiError> {
    let (applied, registries, revision) = backend.apply(&read_manifest_files(request)?, options)?;
    Ok(Reply::json(200, &deploy::applied(backend, &applied, &registries, revision)))
}

fn run(
    backend: &dyn Backend,
    request: &mut Request,
    one_off: OneOffRun,
    id: Option<u128>,
) -> Result<Reply, ApiError> {
    let (applied, revision) = backend.run_one_off(&read_manifest_files(request)?, one_off, id)?;
    Ok(Reply::json(200, &deploy::applied(backend, &applied, &[], revision)))
}

/// Reads the manifest files from the request body.
fn read_manifest_files(request: &mut Request) -> Result<Vec<ManifestFile>, ApiError> {
    let content_type = header(request, "Content-Type").unwrap_or_default().to_owned();
    decode::parse_manifest_files(decode::read_proxied(request)?, &content_type)
}

fn config(backend: &dyn Backend) -> Reply {
    let settings = backend.config();
    let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value));
    Reply::json(200, &Settings(settings.collect()))
}

fn header<'a>(request: &'a Request, name: &'static str) -> Option<&'a str> {
    request
        .headers()
        .iter()
        .find(|header| header.field.equiv(name))
        .map(|header| header.value.as_str())
}

/// Dispatches a streaming request to its handler. On error, nothing has been sent to the client.
pub(super) fn dispatch_stream(
    context: &RequestContext,
    action: Action,
    mut body_reader: BodyReader<TimedReader>,
) -> Result<(), ApiError> {
    require_recovered(context.backend(), &action)?;
    if !matches!(action, Action::Inventory(_)) {
        context.shared.acceptor.watch_for_disconnect(context.number, context.connection);
    }
    let reply = match action {
        Action::Logs(query) => return logs::send(context, &query),
        Action::Events(since) => return events::send(context, since),
        Action::Exec(name) => return exec::run(context, &name, body_reader),
        Action::Output(name, one_off_only) => return output::send(context, &name, one_off_only),
        Action::Inventory(request) => {
            inventory::handle(context.backend(), &request, &mut body_reader)?
        }
        Action::Threads => debug::threads(context)?,
        Action::Profile(seconds) => debug::profile(context, seconds)?,
        _ => return Err(ApiError::bug(&context.head.method, &context.head.target)),
    };
    // A send failure means that the client is gone and needs no response.
    let _ = context.connection.send(&Reply::to_final_bytes(&reply));
    Ok(())
}
