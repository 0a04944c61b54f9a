//! The fake engine's HTTP server: accepts connections, routes requests and applies injected faults.

use std::io::{self, BufReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bargee::testkit::StartOutcome;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use serde_json::{Value, json};

use super::breakpoint::Disposition;
use super::engine_state::{self, EngineState, HttpError};
use super::http::{self, Reply, Request};
use super::injected_fault::{InjectedFault, Route};
use super::{Shared, defect, exec, inventory, lock, logs, pull, validation};

/// How often an idle stream checks whether its client is still connected.
pub const STREAM_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Accepts connections to the fake engine until the test stops its listener.
pub fn accept(listener: &UnixListener, shared: &Arc<Shared>, generation: u64) {
    while let Ok((stream, _)) = listener.accept() {
        if shared.listener_generation.load(Ordering::Acquire) != generation {
            return;
        }
        // Register the connection before spawning its thread, so that stopping the listener closes
        // every accepted connection.
        let number = shared.register_connection(&stream);
        let shared = Arc::clone(shared);
        let connection_loop = move || {
            // Ignore I/O errors: a client that closes its connection is not a failure of the fake
            // engine.
            let _ = serve_connection(stream, &shared);
            shared.close_connection(number);
        };
        thread::Builder::new().spawn(connection_loop).unwrap();
    }
}

fn serve_connection(mut stream: UnixStream, shared: &Shared) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    while let Some(request) = http::read(&mut reader) {
        let (route, object) = route(&request);
        let disposition = shared.check_breakpoint(route, &object);
        if disposition == Disposition::Pause {
            shared.wait_for_release();
            return Ok(());
        }
        let fault = shared.record_request(route, &object);
        let _in_flight = InFlightGuard::begin(shared, route);
        if disposition == Disposition::ExecuteThenPause {
            if fault.is_none() {
                handle_request(route, &object, &request, shared);
            }
            shared.wait_for_release();
            return Ok(());
        }
        match fault {
            None if route == Route::Events => return stream_events(&mut stream, &request, shared),
            None if route == Route::StartExec => {
                return exec::start(&mut stream, &object, shared);
            }
            None if route == Route::Logs => logs::logs(&mut stream, &object, &request, shared)?,
            None => stream.write_all(&handle_request(route, &object, &request, shared).bytes())?,
            Some(fault) => {
                let should_close = respond_with_fault(&fault, &mut stream, shared, &|| {
                    handle_request(route, &object, &request, shared)
                })?;
                if should_close {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

/// Handles a request according to an injected fault. Returns true if the connection must be closed.
fn respond_with_fault(
    fault: &InjectedFault,
    stream: &mut UnixStream,
    shared: &Shared,
    respond: &dyn Fn() -> Reply,
) -> io::Result<bool> {
    match fault {
        InjectedFault::Hang => {
            shared.wait_for_script_change();
            return Ok(true);
        }
        InjectedFault::Postponed => {
            shared.wait_for_script_change();
            respond();
            return Ok(true);
        }
        InjectedFault::TruncatedResponse => {
            let bytes = respond().bytes();
            let head = bytes.windows(4).position(|end| end == b"\r\n\r\n").unwrap_or(0) + 4;
            stream.write_all(&bytes[..head + (bytes.len() - head) / 2])?;
            return Ok(true);
        }
        InjectedFault::Garbage => {
            stream.write_all(b"\x16\x03\x01\x00\xff\xfe{]}\r\n\r\n\x00\x00garbage")?;
            return Ok(true);
        }
        InjectedFault::LostResponse => {
            respond();
            return Ok(true);
        }
        InjectedFault::Status(status) => {
            let message = format!("the script says {status}");
            stream.write_all(&Reply::error(*status, &message).bytes())?;
        }
        InjectedFault::Body(body) => {
            let body = body.clone();
            stream.write_all(&Reply { status: 200, body }.bytes())?;
        }
        InjectedFault::Response(status, body) => {
            let (status, body) = (*status, body.clone());
            stream.write_all(&Reply { status, body }.bytes())?;
        }
        InjectedFault::DelayedResponse(time) => {
            let reply = respond();
            shared.wait_for_script_change_timeout(*time);
            stream.write_all(&reply.bytes())?;
        }
        InjectedFault::StalledPull => {
            serve_stalled_pull(stream, shared)?;
            return Ok(true);
        }
        InjectedFault::NameConflict => {
            stream.write_all(&respond().bytes())?;
        }
    }
    Ok(false)
}

/// Returns a request's route and the name or ID of the object that it refers to.
fn route(request: &Request) -> (Route, String) {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let (route, object) = match (request.method.as_str(), path.as_slice()) {
        ("GET", ["_ping"]) => (Route::Ping, ""),
        ("GET", ["version"]) => (Route::Version, ""),
        ("GET", ["events"]) => (Route::Events, ""),
        ("GET", ["containers", "json"]) => (Route::List, ""),
        ("POST", ["containers", "create"]) => {
            (Route::Create, request.query.get("name").map_or("", String::as_str))
        }
        ("GET", ["containers", id, "json"]) => (Route::Inspect, *id),
        ("GET", ["containers", id, "logs"]) => (Route::Logs, *id),
        ("POST", ["containers", id, "start"]) => (Route::Start, *id),
        ("POST", ["containers", id, "kill"]) => (Route::Kill, *id),
        ("POST", ["containers", id, "exec"]) => (Route::CreateExec, *id),
        ("POST", ["exec", id, "start"]) => (Route::StartExec, *id),
        ("GET", ["exec", id, "json"]) => (Route::InspectExec, *id),
        ("DELETE", ["containers", id]) => (Route::Remove, *id),
        ("POST", ["networks", "create"]) => (Route::CreateNetwork, ""),
        ("POST", ["networks", name, "connect"]) => (Route::ConnectNetwork, *name),
        ("GET", ["networks"]) => (Route::ListNetworks, ""),
        ("GET", ["networks", name]) => (Route::InspectNetwork, *name),
        ("DELETE", ["networks", name]) => (Route::RemoveNetwork, *name),
        ("POST", ["images", "create"]) => {
            (Route::Pull, request.query.get("fromImage").map_or("", String::as_str))
        }
        ("GET", ["images", name, "json"]) => (Route::Image, *name),
        ("GET", ["images", "json"]) => (Route::Images, ""),
        ("DELETE", ["images", name]) => (Route::RemoveImage, *name),
        ("GET", ["volumes"]) => (Route::Volumes, ""),
        ("GET", ["volumes", name]) => (Route::Volumes, *name),
        ("DELETE", ["volumes", name]) => (Route::RemoveVolume, *name),
        ("GET", ["info"]) => (Route::Info, ""),
        _ => (Route::Other, ""),
    };
    (route, object.to_owned())
}

/// Executes a request to the fake engine and returns its response. Injected per-request faults are
/// ignored, but the engine's deliberate defect, if any, applies.
fn handle_request(route: Route, object: &str, request: &Request, shared: &Shared) -> Reply {
    let mut state = lock(&shared.state);
    let before = state.events.len();
    let mut reply = match defect::intercept_request(&mut state, route, object, request) {
        Some(reply) => reply,
        None => execute(route, object, request, &mut state),
    };
    defect::corrupt_response(&mut state, route, &mut reply);
    let emitted_events = state.events.len() > before;
    drop(state);
    if emitted_events {
        shared.changed.notify_all();
    }
    reply
}

fn execute(route: Route, object: &str, request: &Request, state: &mut EngineState) -> Reply {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let to_reply = |done: Result<(), HttpError>, status| match done {
        Ok(()) => Reply::empty(status),
        Err((status, message)) => Reply::error(status, &message),
    };
    match route {
        Route::Ping => Reply { status: 200, body: "OK".to_owned() },
        Route::Version => Reply::json(200, &version()),
        Route::List => {
            let matching = state.filter_containers(request.query.get("filters"));
            let lines = matching.iter().map(engine_state::Container::to_list_item);
            Reply::json(200, &lines.collect::<Vec<_>>().into())
        }
        Route::Create => created_or_error(
            state.create(object, &body).map(|id| json!({"Id": id, "Warnings": []})),
        ),
        Route::Inspect => found_or_404(
            "container",
            object,
            state.find(object).map(|container| container.to_inspect_body()),
        ),
        Route::Start => match state.start(object) {
            Ok(StartOutcome::Started) => Reply::empty(204),
            Ok(StartOutcome::AlreadyRunning) => Reply::empty(304),
            Err((status, message)) => Reply::error(status, &message),
        },
        Route::Kill => {
            let signal = request.query.get("signal").map_or("SIGKILL", String::as_str);
            match validation::validate_signal(signal) {
                Ok(()) => to_reply(state.kill(object, signal), 204),
                rejected => to_reply(rejected, 204),
            }
        }
        Route::Remove => {
            let force = request.query.get("force").is_some_and(|value| value == "1");
            to_reply(state.remove(object, force), 204)
        }
        Route::CreateExec => {
            created_or_error(state.create_exec(object, &body).map(|id| json!({ "Id": id })))
        }
        Route::InspectExec => found_or_404("exec", object, state.inspect_exec(object)),
        Route::CreateNetwork => created_or_error(
            state.create_network(&body).map(|()| json!({"Id": body["Name"], "Warning": ""})),
        ),
        Route::RemoveNetwork => to_reply(state.remove_network(object), 204),
        Route::ConnectNetwork => to_reply(state.connect_network(object, &body), 200),
        Route::InspectNetwork => found_or_404("network", object, state.find_network(object)),
        Route::ListNetworks => {
            Reply::json(200, &state.filter_networks(request.query.get("filters")))
        }
        Route::Pull => {
            let tag = request.query.get("tag").map_or("", String::as_str);
            pull::pull(state, object, tag)
        }
        Route::Image if !validation::is_reference(object) => {
            Reply::error(400, "invalid reference format")
        }
        Route::Image => {
            let details = inventory::image(state, object)
                .map(|image| json!({"Id": inventory::image_id(&image)}));
            found_or_404("image", object, details)
        }
        Route::Images => Reply::json(200, &inventory::images(state)),
        Route::RemoveImage => to_reply(inventory::remove_image(state, object), 204),
        Route::Volumes if object.is_empty() => Reply::json(200, &inventory::volumes(state)),
        Route::Volumes => found_or_404("volume", object, inventory::volume(state, object)),
        Route::RemoveVolume => to_reply(inventory::remove_volume(state, object), 204),
        Route::Info => Reply::json(200, &info(state)),
        Route::Logs | Route::Events | Route::StartExec | Route::Other => {
            Reply::error(404, "page not found")
        }
    }
}

fn version() -> Value {
    json!({"Version": "20.10.24", "ApiVersion": "1.41", "MinAPIVersion": "1.12"})
}

fn info(state: &EngineState) -> Value {
    json!({
        "ID": "MADE:UP00:IN00:MEMO:RY00",
        "DockerRootDir": state.data_root,
        "DriverStatus": [["Backing Filesystem", "none"]]
    })
}

fn found_or_404(kind: &str, object: &str, body: Option<Value>) -> Reply {
    match body {
        Some(body) => Reply::json(200, &body),
        None => Reply::error(404, &format!("No such {kind}: {object}")),
    }
}

fn created_or_error(result: Result<Value, HttpError>) -> Reply {
    match result {
        Ok(body) => Reply::json(201, &body),
        Err((status, message)) => Reply::error(status, &message),
    }
}

/// Serves a pull that never makes progress, until the client disconnects or the test changes the
/// injected faults.
fn serve_stalled_pull(stream: &mut UnixStream, shared: &Shared) -> io::Result<()> {
    let revision = lock(&shared.script).revision;
    http::begin_chunks(stream)?;
    let detail = json!({"current": 1, "total": 4});
    let begin = json!({"status": "Downloading", "id": "a1", "progressDetail": detail});
    http::chunk(stream, format!("{begin}\n").as_bytes())?;
    while lock(&shared.script).revision == revision {
        if is_closed(stream) {
            lock(&shared.script).canceled_pulls += 1;
            return Ok(());
        }
        http::chunk(stream, b"{\"status\":\"Retrying in 1 second\",\"id\":\"a1\"}\n")?;
        shared.wait_for_script_change_timeout(STREAM_POLL_INTERVAL);
    }
    Ok(())
}

/// A guard that counts a request as in flight from its arrival until its response is sent.
struct InFlightGuard<'a>(&'a Shared, Route);

impl<'a> InFlightGuard<'a> {
    fn begin(shared: &'a Shared, route: Route) -> Self {
        let mut script = lock(&shared.script);
        let count = script.in_flight.entry(route).or_insert(0);
        *count += 1;
        let count = *count;
        let peak = script.max_in_flight.entry(route).or_insert(0);
        *peak = count.max(*peak);
        drop(script);
        Self(shared, route)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        if let Some(count) = lock(&self.0.script).in_flight.get_mut(&self.1) {
            *count -= 1;
        }
    }
}

/// Streams new events until the client disconnects or the test closes the stream.
fn stream_events(stream: &mut UnixStream, request: &Request, shared: &Shared) -> io::Result<()> {
    let filters = request.query.get("filters");
    let mut state = lock(&shared.state);
    let mut next = state.events.len();
    // Send the event stream's response head while holding the engine's state lock, so that no event
    // happens between subscribing and confirming the subscription.
    http::begin_chunks(stream)?;
    let deadline = lock(&shared.script).event_stream_lifetime.map(|time| shared.now() + time);
    let ends = || shared.stream_ends.load(Ordering::Acquire);
    let ends_before = ends();
    loop {
        if shared.is_paused() {
            drop(state);
            shared.wait_for_release();
            return Ok(());
        }
        for (labels, line) in &state.events[next..] {
            if engine_state::matches_filters(labels, filters) {
                http::chunk(stream, format!("{line}\n").as_bytes())?;
            }
        }
        next = state.events.len();
        let remaining = deadline.map(|deadline| deadline.saturating_sub(shared.now()));
        let should_close =
            remaining.is_some_and(|remaining| remaining.is_zero()) || ends() != ends_before;
        if should_close || is_closed(stream) {
            return Ok(());
        }
        let wait =
            remaining.map_or(STREAM_POLL_INTERVAL, |remaining| remaining.min(STREAM_POLL_INTERVAL));
        shared.changed.wait_for(&mut state, wait);
    }
}

/// Returns true if the client of a stream has disconnected.
pub fn is_closed(stream: &UnixStream) -> bool {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    recv(stream.as_raw_fd(), &mut [0], flags) != Err(Errno::EAGAIN)
}
