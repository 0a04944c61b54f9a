//! One request: action in, answer out.

use tiny_http::Request;

use super::access::Rights;
use super::backend::{ApplyOptions, AskError, Backend, ManifestFile};
use super::dependencies::{self, Others};
use super::reply::{ApiError, Reply};
use super::route::{self, Action, Filter};
use super::select::select;
use super::settings::Settings;
use super::{Shared, body, journal, metrics, node, registry, set, wire, workload};
use crate::domain::errand::Errand;
use crate::domain::event::Request as Wish;
use crate::domain::names::Uid;
use crate::domain::view::{Status, TaskId};
use crate::os::doing;

/// The header in which the guard says who is calling: rights, number of the request, address.
pub const CALLER: &str = "Bargee-Caller";

/// Answers `request`; a refusal is an answer.
pub(super) fn handle(request: &mut Request, shared: &Shared) -> Reply {
    let mut who = header(request, CALLER).unwrap_or_default().split(' ');
    let mut word = || who.next().unwrap_or_default();
    let (sees_all, number) = (word() == Rights::Full.as_str(), word());
    doing::begin(word(), format!("request {number}"));
    let action = route::route(request.method().as_str(), request.url());
    let reply = action.and_then(|action| act(action, request, shared, sees_all));
    reply.unwrap_or_else(|error| Reply::from(&error))
}

/// Refuses what has to wait for the replay of the journal.
pub(super) fn expect_recovered(backend: &dyn Backend, action: &Action) -> Result<(), ApiError> {
    match backend.status().recovering.filter(|_| !action.is_served_early()) {
        Some((done, total)) => Err(ApiError::recovering(done, total)),
        None => Ok(()),
    }
}

fn act(
    action: Action,
    request: &mut Request,
    shared: &Shared,
    sees_all: bool,
) -> Result<Reply, ApiError> {
    let backend = &*shared.backend;
    expect_recovered(backend, &action)?;
    Ok(match action {
        Action::Live => Reply::json(200, &wire::Health { ok: true, cause: String::new() }),
        Action::Ready => ready(backend),
        Action::List(filter) => list(backend, &filter, sees_all),
        Action::Show(name) => show(backend, &name, sees_all)?,
        Action::Change(name, verb) => change(backend, &name, |uid| backend.verb(uid, verb))?,
        Action::Cascade(name, verb) => change(backend, &name, |uid| backend.cascade(uid, verb))?,
        Action::Sessions(name) => shared.sessions.list(backend, &name)?,
        Action::EndSession(name, id) => shared.sessions.end(backend, &name, id)?,
        Action::Task(id) => task(backend, id, sees_all)?,
        Action::Limit(name) => set::set(backend, request, &name)?,
        Action::Apply(options) => apply(backend, request, options)?,
        Action::Node(fix) => node::resources(backend, fix)?,
        Action::Run(errand, id) => run(backend, request, errand, id)?,
        Action::Status => Reply::json(200, &workload::status(backend)),
        Action::Version => {
            let version = backend.identity().version.to_owned();
            Reply::json(200, &wire::Version { version })
        }
        Action::Config => config(backend),
        Action::Metrics => {
            let body = metrics::prometheus(&metrics::gather(backend)).into_bytes();
            Reply { status: 200, content_type: metrics::PROMETHEUS, body, headers: Vec::new() }
        }
        Action::RotateToken(read_only) => {
            let rights = if read_only { Rights::Read } else { Rights::Full };
            Reply::json(200, &wire::Token { token: backend.rotate_token(rights)? })
        }
        Action::Journal => journal::list(backend),
        Action::Entry(seq) => journal::show(backend, seq)?,
        Action::Replay(seq) => journal::replay(backend, seq)?,
        Action::DropEntry(seq) => journal::drop_entry(backend, seq)?,
        Action::Registries => registry::list(backend),
        Action::RemoveRegistry(name) => registry::remove(backend, &name)?,
        Action::Confirm(kind) => journal::confirm(backend, kind)?,
        Action::Quiesce(span) => journal::quiesce(backend, span)?,
        Action::Resume => journal::resume(backend)?,
        Action::Adopt(name) => journal::adopt(backend, name.as_deref())?,
        Action::Pull(image) => {
            let (task, revision) = backend.pull_image(&image)?;
            Reply::json(202, &wire::Accepted { task: task.0, revision })
        }
        Action::CancelPull(image) => journal::act(backend, Wish::CancelPull(image))?,
        // The guard keeps these.
        Action::Stock(_)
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
    match workload::not_ready(&backend.status()) {
        None => Reply::json(200, &wire::Health { ok: true, cause: String::new() }),
        Some(cause) => Reply::json(503, &wire::Health { ok: false, cause }),
    }
}

fn list(backend: &dyn Backend, filter: &Filter, sees_all: bool) -> Reply {
    let status = backend.status();
    let views = backend.workloads();
    let shown: Vec<_> = views.iter().filter(|view| workload::passes(view, filter)).collect();
    let others = Others::of(&views, &shown);
    let common = common(backend, &status, &others, sees_all);
    let items = shown
        .iter()
        .map(|view| workload::workload(view, common, backend.usage(&view.uid)))
        .collect();
    Reply::json(200, &wire::List { items })
}

fn common<'a>(
    backend: &'a dyn Backend,
    status: &'a Status,
    others: &'a Others<'a>,
    sees_all: bool,
) -> workload::Common<'a> {
    workload::Common {
        node: &backend.identity().node,
        status,
        now: backend.now(),
        others,
        sees_all,
    }
}

fn show(backend: &dyn Backend, name: &str, sees_all: bool) -> Result<Reply, ApiError> {
    let views = backend.workloads();
    let view = select(&views, name)?;
    let status = backend.status();
    let others = Others::of(&views, &[view]);
    let common = common(backend, &status, &others, sees_all);
    Ok(Reply::json(200, &workload::workload(view, common, backend.usage(&view.uid))))
}

fn change(
    backend: &dyn Backend,
    name: &str,
    ask: impl FnOnce(&Uid) -> Result<(TaskId, u64), AskError>,
) -> Result<Reply, ApiError> {
    let views = backend.workloads();
    let view = select(&views, name)?;
    let (task, revision) = ask(&view.uid)?;
    Ok(Reply::json(202, &wire::Accepted { task: task.0, revision }))
}

fn task(backend: &dyn Backend, id: TaskId, sees_all: bool) -> Result<Reply, ApiError> {
    match backend.task(id) {
        Some(task) => {
            let held = workload::held(&backend.status(), backend.now());
            let holders = dependencies::holders(backend, &task);
            let task = workload::task(&task, held, holders);
            let message = workload::told(&task.message, sees_all);
            Ok(Reply::json(200, &wire::Task { message, ..task }))
        }
        None => Err(ApiError::not_found(format!(
            "there is no task {}: it ended long ago, or before the agent was restarted",
            id.0
        ))),
    }
}

fn apply(
    backend: &dyn Backend,
    request: &mut Request,
    options: ApplyOptions,
) -> Result<Reply, ApiError> {
    let (applied, registries, revision) = backend.apply(&files(request)?, options)?;
    Ok(Reply::json(200, &workload::applied(backend, &applied, &registries, revision)))
}

fn run(
    backend: &dyn Backend,
    request: &mut Request,
    errand: Errand,
    id: Option<u128>,
) -> Result<Reply, ApiError> {
    let (applied, revision) = backend.run(&files(request)?, errand, id)?;
    Ok(Reply::json(200, &workload::applied(backend, &applied, &[], revision)))
}

/// The manifests in the body.
fn files(request: &mut Request) -> Result<Vec<ManifestFile>, ApiError> {
    let content_type = header(request, "Content-Type").unwrap_or_default().to_owned();
    body::files(body::of(request)?, &content_type)
}

fn config(backend: &dyn Backend) -> Reply {
    let settings = backend.config();
    let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value));
    Reply::json(200, &Settings(settings.collect()))
}

/// The value of a header of `request`.
fn header<'a>(request: &'a Request, name: &'static str) -> Option<&'a str> {
    request
        .headers()
        .iter()
        .find(|header| header.field.equiv(name))
        .map(|header| header.value.as_str())
}
