//! A fake Docker engine that keeps containers in a table and responds immediately. It supports more
//! workloads than a machine could run, and isolates the time spent in the agent.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::Builder;
use std::time::Instant;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Result;
use crate::http::{Request, begin_chunks, chunk, write_response};
use crate::stopwatch::now;

/// A fake Docker engine on a Unix socket. Its threads run until the process exits.
pub struct ScriptedEngine {
    directory: TempDir,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    containers: BTreeMap<String, Container>,
    streams: Vec<UnixStream>,
    calls: BTreeMap<String, usize>,
    created_count: u64,
}

struct Container {
    name: String,
    image: Value,
    labels: Value,
    status: &'static str,
}

impl ScriptedEngine {
    /// Starts the fake Docker engine on a new Unix socket.
    pub fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let listener = UnixListener::bind(directory.path().join("s"))?;
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let accept = move || {
            while let Ok((stream, _)) = listener.accept() {
                let shared = Arc::clone(&shared);
                let spawned = Builder::new().spawn(move || {
                    // Ignore connection errors: the agent may disconnect from the fake engine at
                    // any time.
                    let _ = serve_connection(stream, &shared);
                });
                drop(spawned);
            }
        };
        Builder::new().spawn(accept)?;
        Ok(Self { directory, state })
    }

    /// Returns the path of the fake engine's socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("s")
    }

    /// Returns how many calls of each kind the fake engine has received, and resets the counts.
    pub fn take_calls(&self) -> BTreeMap<String, usize> {
        std::mem::take(&mut self.state.lock().calls)
    }

    /// Marks container `id` as exited, and returns the time just before its `die` event was sent.
    pub fn exit_container(&self, id: &str) -> Result<Instant> {
        let mut state = self.state.lock();
        state.set_status(id, "exited");
        let at = now();
        state.emit_event(id, "die");
        Ok(at)
    }
}

impl State {
    fn set_status(&mut self, id: &str, status: &'static str) {
        if let Some(container) = self.containers.get_mut(id) {
            container.status = status;
        }
    }

    fn emit_event(&mut self, id: &str, action: &str) {
        let Some(container) = self.containers.get(id) else { return };
        let event = json!({
            "Type": "container", "Action": action, "scope": "local",
            "Actor": {"ID": id, "Attributes": container.labels},
        });
        let line = format!("{event}\n");
        self.streams.retain_mut(|stream| chunk(stream, &line).is_ok());
    }

    /// Returns the ID of the container that a request path such as `/containers/web/json` refers to
    /// by ID or name.
    fn find(&self, name: &str) -> Option<String> {
        if self.containers.contains_key(name) {
            return Some(name.to_owned());
        }
        let mut all = self.containers.iter();
        all.find(|(_, container)| container.name == name).map(|(id, _)| id.clone())
    }

    fn create(&mut self, name: &str, body: &[u8]) -> Result<String> {
        let body: Value = serde_json::from_slice(body)?;
        self.created_count += 1;
        let id = format!("{:064x}", self.created_count);
        let (image, labels) = (body["Image"].clone(), body["Labels"].clone());
        let container = Container { name: name.to_owned(), image, labels, status: "created" };
        self.containers.insert(id.clone(), container);
        Ok(json!({"Id": id, "Warnings": []}).to_string())
    }

    /// Returns the container list as JSON, padded to the size of a real Docker response.
    fn list(&self) -> String {
        let entry = |(id, c): (&String, &Container)| {
            json!({
                "Id": id, "Names": [c.name], "Image": c.image, "Labels": c.labels,
                "State": c.status, "Status": c.status, "Ports": [], "Mounts": [],
                "Command": "x".repeat(100), "NetworkSettings": "x".repeat(600),
            })
        };
        Value::Array(self.containers.iter().map(entry).collect()).to_string()
    }

    fn inspect(&self, id: &str) -> String {
        let c = &self.containers[id];
        let started_at =
            if c.status == "created" { "0001-01-01T00:00:00Z" } else { "2026-01-01T00:00:00Z" };
        // The fake engine reports a PID that no process has, so the agent concludes that container
        // PIDs are not visible to it.
        let pid = if c.status == "running" { i32::MAX } else { 0 };
        json!({
            "Id": id, "Image": format!("sha256:{:064x}", 1),
            "State": {
                "Status": c.status, "OOMKilled": false, "Pid": pid, "Error": "",
                "ExitCode": if c.status == "exited" { 137 } else { 0 },
                "StartedAt": started_at, "FinishedAt": "0001-01-01T00:00:00Z",
            },
            "Config": {"Labels": c.labels}, "HostConfig": "x".repeat(4_000),
            "NetworkSettings": {"Ports": {}, "Networks": {"n": {"IPAddress": "10.0.0.2"}}},
        })
        .to_string()
    }
}

fn serve_connection(mut stream: UnixStream, state: &Mutex<State>) -> Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    while let Some(request) = Request::read(&mut reader)? {
        let line = request.method_and_path();
        let mut state = state.lock();
        let segments: Vec<&str> =
            line.split(['/', ' ']).filter(|segment| !segment.is_empty()).collect();
        let kind = match segments.as_slice() {
            [method, "containers", _, action] => format!("{method} {action}"),
            _ => line.clone(),
        };
        *state.calls.entry(kind).or_default() += 1;
        if line == "GET /events" {
            begin_chunks(&mut stream)?;
            state.streams.push(stream.try_clone()?);
            continue;
        }
        let (status, body) = respond(&mut state, &request, &segments)?;
        drop(state);
        write_response(&mut stream, status, &body)?;
    }
    Ok(())
}

fn respond(state: &mut State, request: &Request, segments: &[&str]) -> Result<(u16, String)> {
    let empty = String::new();
    Ok(match segments {
        ["GET", "_ping"] => (200, "OK".to_owned()),
        ["GET", "version"] => {
            (200, json!({"Version": "scripted", "MinAPIVersion": "1.24"}).to_string())
        }
        ["GET", "containers", "json"] => (200, state.list()),
        ["POST", "containers", "create"] => {
            let name = request.target.split("name=").nth(1).unwrap_or_default();
            (201, state.create(name, request.body())?)
        }
        ["GET", "images", .., "json"] => {
            (200, json!({"Id": format!("sha256:{:064x}", 1), "Config": {}}).to_string())
        }
        ["POST", "networks", "create"] => (201, json!({"Id": "n"}).to_string()),
        ["DELETE", "networks", _] => (204, empty),
        [method, "containers", name, action @ ..] => match state.find(name) {
            None => (404, json!({"message": "no such container"}).to_string()),
            Some(id) => respond_for_container(state, method, &id, action),
        },
        _ => (404, json!({"message": "no such route"}).to_string()),
    })
}

fn respond_for_container(
    state: &mut State,
    method: &str,
    id: &str,
    action: &[&str],
) -> (u16, String) {
    match (method, action) {
        ("GET", ["json"]) => return (200, state.inspect(id)),
        ("POST", ["start"]) => {
            state.set_status(id, "running");
            state.emit_event(id, "start");
        }
        ("POST", ["kill"]) => {
            state.set_status(id, "exited");
            state.emit_event(id, "die");
        }
        ("DELETE", []) => {
            state.emit_event(id, "destroy");
            state.containers.remove(id);
        }
        _ => return (404, json!({"message": "no such route"}).to_string()),
    }
    (204, String::new())
}
