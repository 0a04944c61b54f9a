//! Calls the handler for a routed and authorized request.

use super::backend::role::Role;
use super::context::RequestContext;
use super::convert::deploy::applied;
use super::error::ApiResult;
use super::handlers::{
    attach, audit, catalog, cluster, control_plane, debug, deploy, events, exec, history,
    inventory, journal, logs, node, output, provision, registries, secrets, setup, system,
    workloads,
};
use super::http::body::{BodyReader, TimedReader};
use super::http::decode;
use super::http::response::Reply;
use super::route::{StreamingRoute, UnaryRoute};
use super::state::ApiState;

/// Handles a request that has a single, buffered response.
pub fn unary(
    state: &ApiState,
    route: UnaryRoute,
    role: Role,
    body: Vec<u8>,
    is_json: bool,
) -> ApiResult<Reply> {
    use UnaryRoute::*;
    let (backend, membership) = (&*state.backend, state.cluster.as_ref());
    let files = |body| decode::parse_manifest_files(body, is_json);
    let changed = |changes| Reply::ok(&applied(backend, &changes));
    Ok(match route {
        Live => system::live(backend),
        Ready => system::ready(backend, membership),
        Metrics => system::metrics(backend, membership),
        ListWorkloads(filter) => workloads::list(backend, &filter, role),
        ShowWorkload(name) => workloads::show(backend, &name, role)?,
        ChangeWorkload { name, action, cascade } => {
            workloads::change(backend, &name, action, cascade)?
        }
        SetResources(name) => deploy::set_resources(backend, &name, &body)?,
        ShowHistory(name) => history::list(backend, &name, role)?,
        RollBack { name, to, options } => history::roll_back(backend, &name, to, options)?,
        ListSessions(name) => exec::list_sessions(state, &name, role)?,
        EndSession { name, id } => exec::end_session(state, &name, id, role)?,
        ShowTask(id) => workloads::task(backend, id, role)?,
        Apply(options) => deploy::apply(backend, &files(body)?, options)?,
        Run { one_off, id } => changed(backend.run_one_off(&files(body)?, one_off, id)?),
        ListJournal => journal::list(backend, role),
        ShowJournalEntry(seq) => journal::show(backend, seq, role)?,
        PullImage(name) => inventory::pull(backend, &name)?,
        ListRegistries => registries::list(backend),
        RemoveRegistry(name) => registries::remove(backend, &name)?,
        ListSecrets => secrets::list(backend),
        SetSecret(name) => secrets::set(backend, &name, &body)?,
        RemoveSecret { name, force } => secrets::remove(backend, &name, force)?,
        Catalog(kind, route) => catalog::handle(backend, kind, route)?,
        ShowNodeResources => node::show_resources(backend, role)?,
        FixNodeResources => node::fix_resources(backend)?,
        Status => system::status(backend, membership, role),
        ShowControlPlane => control_plane::show(backend, role)?,
        ShowControlPlaneManifest => control_plane::show_manifest(backend)?,
        ChangeControlPlane(action) => control_plane::change(backend, action)?,
        Version => system::version(backend),
        Config => Reply::ok(&backend.config()),
        Adopt(name) => system::adopt(backend, name.as_deref())?,
        RotateToken(role) => system::rotate_token(backend, role)?,
        Audit => audit::list(&state.audit)?,
        Submit(request) => Reply::ok(&backend.submit(request)?),
        Coordinator(route) => cluster::unary(membership, route, role, body, is_json)?,
    })
}

/// Handles a streaming request. On error, nothing has been sent to the client.
pub fn streaming(
    context: &RequestContext,
    route: StreamingRoute,
    mut body: BodyReader<TimedReader>,
) -> ApiResult<()> {
    use StreamingRoute::*;
    // If a request cannot be canceled, do not watch for the client to disconnect: a client may
    // close its side of the connection after it has sent the body, such as an image archive.
    if !matches!(route, Inventory(_) | Provision | Deprovision | Setup(_)) {
        context.state.acceptor.watch_for_disconnect(context.number, context.connection);
    }
    let reply = match route {
        Logs(query) => return logs::send(context, &query),
        CombinedLogs(query) => return logs::combined::send(context, &query),
        Attach(query) => return attach::run(context, query, body),
        Events(query) => return events::send(context, query),
        Exec(name) => return exec::run(context, &name, body),
        Output { name, one_off_only } => return output::send(context, &name, one_off_only),
        CoordinatorStream(route) => return cluster::streaming(context, route, body),
        Inventory(route) => inventory::handle(context.backend(), route, &mut body)?,
        Provision => provision::provision(context.backend(), &mut body)?,
        Deprovision => provision::deprovision(context.backend())?,
        Setup(route) => {
            setup::handle(context, route, &mut body);
            return Ok(());
        }
        Threads => debug::threads(context)?,
        Memory => debug::memory(context)?,
        Profile { seconds } => debug::profile(context, seconds)?,
    };
    context.send_reply(reply);
    Ok(())
}
