//! A Docker API client that is independent of the code under test, for checking what the engine
//! really has.

use std::collections::HashSet;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

use bargee::os::http::unix;
use serde_json::{Value, json};

use super::engine::IMAGE;
use super::{DEADLINE, until};

/// A plain client of the Docker API.
#[derive(Debug)]
pub struct DockerApi(ureq::Agent);

/// A container as reported by the engine.
#[derive(Clone, PartialEq, Debug)]
pub struct Container {
    pub id: String,
    /// The name of the container's workload, taken from its label.
    pub workload: String,
    /// The time of the container's last start, in the engine's format. A restart changes it.
    pub started_at: String,
    /// The container's exit time in the engine's format.
    pub finished_at: String,
    /// The container state that the engine reports, such as `running` or `exited`.
    pub status: String,
    /// The engine's full inspect response for the container.
    pub inspect: Value,
}

impl Container {
    pub fn is_running(&self) -> bool {
        self.status == "running"
    }
}

impl DockerApi {
    /// Returns a client of the engine that listens on `socket`.
    pub fn new(socket: &Path) -> Self {
        Self(unix::agent(socket, DEADLINE))
    }

    /// Sends a GET request. Returns the status and JSON body, or `None` if there was no response.
    pub fn get(&self, path: &str) -> Option<(u16, Value)> {
        // To describe a network, Podman inspects every container. It responds with 500 if another
        // test removes one in the meantime.
        until(format_args!("a response to GET {path} other than 500"), || {
            match self.get_once(path) {
                Some((500, _)) if path.starts_with("/networks") => None,
                response => Some(response),
            }
        })
    }

    fn get_once(&self, path: &str) -> Option<(u16, Value)> {
        let mut response = self.0.get(format!("http://engine{path}")).call().ok()?;
        let text = response.body_mut().read_to_string().ok()?;
        let body = serde_json::from_str(&text).unwrap_or(Value::Null);
        Some((response.status().as_u16(), body))
    }

    /// Sends a GET request, asserts that the status is 200, and returns the JSON body.
    pub fn read(&self, path: &str) -> Value {
        match self.get(path) {
            Some((200, body)) => body,
            other => panic!("GET {path}: {other:?}"),
        }
    }

    /// Sends a POST request, asserts that it succeeds, and returns the JSON body.
    pub fn post(&self, path: &str, body: &Value) -> Value {
        let url = format!("http://engine{path}");
        let request = self.0.post(url).content_type("application/json");
        let mut response = request.send(body.to_string()).unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        assert!(response.status().is_success(), "POST {path}: {} {text}", response.status());
        serde_json::from_str(&text).unwrap_or(Value::Null)
    }

    /// Sends a DELETE request and returns true if it succeeded.
    pub fn delete(&self, path: &str) -> bool {
        let response = self.0.delete(format!("http://engine{path}")).call();
        response.is_ok_and(|response| response.status().is_success())
    }

    /// Returns a node's containers sorted by workload and ID, or an empty list if the engine does
    /// not respond.
    pub fn containers(&self, node: &str) -> Vec<Container> {
        let path = format!("/containers/json?all=1&filters={}", node_label_filter(node));
        let Some((200, list)) = self.get(&path) else { return Vec::new() };
        let ids = list.as_array().unwrap().iter().map(|item| item["Id"].as_str().unwrap());
        let mut containers: Vec<_> = ids.filter_map(|id| self.container(id)).collect();
        containers.sort_by(|a, b| (&a.workload, &a.id).cmp(&(&b.workload, &b.id)));
        containers
    }

    /// Returns the container with this ID, or `None` if it does not exist.
    pub fn container(&self, id: &str) -> Option<Container> {
        let (status, inspect) = self.get(&format!("/containers/{id}/json"))?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        (status == 200).then(|| Container {
            id: text(&inspect["Id"]),
            workload: text(&inspect["Config"]["Labels"]["bargee.name"]),
            started_at: text(&inspect["State"]["StartedAt"]),
            finished_at: text(&inspect["State"]["FinishedAt"]),
            status: text(&inspect["State"]["Status"]),
            inspect,
        })
    }

    /// Returns the sorted names of a node's networks.
    pub fn networks(&self, node: &str) -> Vec<String> {
        let Some((200, list)) = self.get(&format!("/networks?filters={}", node_label_filter(node)))
        else {
            return Vec::new();
        };
        let names = list.as_array().unwrap().iter();
        let mut names: Vec<_> =
            names.map(|item| item["Name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    }

    /// Returns the names of all volumes.
    pub fn volumes(&self) -> Vec<String> {
        let list = self.read("/volumes");
        let names = list["Volumes"].as_array().into_iter().flatten();
        names.map(|item| item["Name"].as_str().unwrap().to_owned()).collect()
    }

    /// Creates a container without starting it, calls `action` with its ID, and removes it again.
    fn with_temporary_container<T>(&self, action: impl FnOnce(&str) -> T) -> T {
        let created = self.post("/containers/create", &json!({"Image": IMAGE}));
        let id = created["Id"].as_str().unwrap();
        let result = action(id);
        assert!(self.delete(&format!("/containers/{id}")));
        result
    }

    /// Starts recording the engine's container events. They cannot be queried afterwards, because
    /// the engine keeps only the last 256, which cover a few seconds when many tests run.
    pub fn record_events(&self) -> EventRecorder<'_> {
        let url = "http://engine/events?filters=%7B%22type%22%3A%5B%22container%22%5D%7D";
        let stream = self.0.get(url).call().unwrap().into_body().into_reader();
        let events = Arc::new(Mutex::new(Vec::<Value>::new()));
        let written = Arc::clone(&events);
        let read = move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                written.lock().unwrap().push(serde_json::from_str(&line).unwrap());
            }
        };
        thread::Builder::new().spawn(read).unwrap();
        EventRecorder { docker: self, events }
    }

    /// Builds the image `name:1` by applying the Dockerfile instruction `change` to the test image.
    pub fn build_image(&self, name: &str, change: &str) {
        let change = change.replace(' ', "%20");
        self.with_temporary_container(|id| {
            let path = format!("/commit?container={id}&repo={name}&tag=1&changes={change}");
            self.post(&path, &Value::Null);
        });
    }
}

/// The container events that an engine has sent since recording started.
#[derive(Debug)]
pub struct EventRecorder<'a> {
    docker: &'a DockerApi,
    events: Arc<Mutex<Vec<Value>>>,
}

impl EventRecorder<'_> {
    /// Returns all recorded events of one container.
    pub fn for_container(&self, id: &str) -> Vec<Value> {
        self.matching(|event| event["id"] == id)
    }

    /// Returns all recorded events of the containers that belong to `node`.
    pub fn for_node(&self, node: &str) -> Vec<Value> {
        self.matching(|event| event["Actor"]["Attributes"]["bargee.node"] == node)
    }

    fn matching(&self, predicate: impl Fn(&Value) -> bool) -> Vec<Value> {
        let select = |predicate: &dyn Fn(&Value) -> bool| {
            let events = self.events.lock().unwrap();
            // Remove duplicates: Podman 4.3 sometimes resends old events with their original
            // timestamps.
            let mut seen = HashSet::new();
            let selected = events.iter().filter(|event| predicate(event));
            selected.filter(|event| seen.insert(event.to_string())).cloned().collect::<Vec<_>>()
        };
        // Engine events arrive in order, so create a marker container: once its event has arrived,
        // all earlier events have too.
        self.docker.with_temporary_container(|marker| {
            let marker_arrived = || !select(&|event| event["id"] == marker).is_empty();
            until("the event of the marker container", || marker_arrived().then_some(()));
        });
        select(&predicate)
    }

    /// Returns how many times a container was started since the test began recording engine events.
    pub fn start_count(&self, id: &str) -> usize {
        self.for_container(id).iter().filter(|event| event["Action"] == "start").count()
    }
}

fn node_label_filter(node: &str) -> String {
    format!("%7B%22label%22%3A%5B%22bargee.node%3D{node}%22%5D%7D")
}
