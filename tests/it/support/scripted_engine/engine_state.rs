//! Adapts the in-memory engine model [`FakeEngine`] to the Docker API.
//!
//! The model holds containers, networks and images, and decides state transitions and their errors.
//! This module translates its errors and events, and keeps the data that only Docker reports.

use std::collections::{BTreeMap, BTreeSet};

use bargee::domain::protocol::ContainerAction;
use bargee::domain::runtime::container::NETWORK_PREFIX;
use bargee::domain::runtime::{ContainerState, EngineError, EngineErrorKind, Health};
use bargee::os::clock;
use bargee::testkit::{FakeEngine, StartOutcome};
use serde_json::{Value, json};

use super::defect::Defect;
use super::program::Files;
use super::{container_json, exec, validation};

/// Fake PIDs start above the kernel's maximum, so they never match a real process.
const FIRST_PID: u32 = 5_000_000;
const NS_PER_SECOND: u64 = 1_000_000_000;
const NS_PER_MS: u64 = 1_000_000;

/// A snapshot of a container in the fake engine.
///
/// The first word of its command selects its behavior: `refused` fails to start, `stubborn` exits
/// only on SIGKILL, and `undying` ignores every signal. If the image was added with
/// `add_shell_image`, the command is emulated instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Container {
    /// The container ID, as 64 hex digits.
    pub id: String,
    /// The container name, without Docker's leading slash.
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The image reference that the container was created with.
    pub image: String,
    /// The container state: `created`, `running`, `exited`, or any value that a test sets.
    pub status: String,
    /// The code with which the container last exited.
    pub exit_code: i64,
    /// The container's process ID; 0 if there is no process.
    pub pid: u32,
    /// Logical time of the container's last start, which orders all starts; 0 if it never ran.
    pub started: u64,
    /// Unix time of the container's last exit in milliseconds; 0 if it never exited.
    pub finished_ms: u64,
    /// The network mode that the container was created with.
    pub network: String,
    /// The Docker-specific data that the shared engine model does not track.
    pub details: Details,
}

/// The Docker-specific data of a container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Details {
    /// The body of the request that created the container.
    pub request: Value,
    /// The error of the container's last start, if it failed.
    pub error: String,
    /// The container's output lines, each with its stream number (1 for stdout, 2 for stderr).
    pub log: Vec<(u8, String)>,
    /// True if the container last exited because it was killed for exceeding its memory limit.
    pub oom_killed: bool,
    /// The container's published host ports by container port, in the format of Docker's inspect
    /// response.
    pub published: serde_json::Map<String, Value>,
}

impl Details {
    /// Returns true if the container was created with an enabled health check.
    pub fn has_health_check(&self) -> bool {
        let check = &self.request["Healthcheck"];
        check.is_object() && check["Test"][0] != "NONE"
    }

    /// Returns the container's command, without the entrypoint.
    pub fn command(&self) -> Vec<&str> {
        self.request["Cmd"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    fn program_name(&self) -> &str {
        self.request["Cmd"][0].as_str().unwrap_or_default()
    }
}

impl Container {
    /// Returns the value of a label, or an empty string if it is not set.
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    /// Returns the container as an item of `GET /containers/json`.
    pub fn to_list_item(&self) -> Value {
        container_json::list_item(self)
    }

    /// Returns the container as the body of `GET /containers/{id}/json`.
    pub fn to_inspect_body(&self) -> Value {
        container_json::inspect_body(self)
    }
}

/// The HTTP status and the message of a rejected request.
pub type HttpError = (u16, String);

/// Translates an error of the in-memory engine model to Docker's status code and message.
pub fn to_http_error(error: EngineError) -> HttpError {
    let EngineError { kind, object, message, .. } = error;
    match kind {
        EngineErrorKind::ContainerNotFound => (404, format!("No such container: {object}")),
        EngineErrorKind::ImageNotFound => (404, format!("No such image: {object}")),
        EngineErrorKind::NetworkNotFound => (404, message),
        EngineErrorKind::NameConflict => {
            (409, format!("Conflict. The name \"{object}\" is already in use"))
        }
        EngineErrorKind::Conflict => (409, format!("{object}: {message}")),
        _ => (500, message),
    }
}

/// The state of the fake Docker engine.
#[derive(Debug, Default)]
pub struct EngineState {
    /// The fake engine's containers, networks and images.
    pub model: FakeEngine,
    /// The Docker-specific data of each container, by id.
    pub details: BTreeMap<String, Details>,
    /// The `GET /networks` entry of each network that was ever created, by name.
    network_details: BTreeMap<String, Value>,
    /// The contents of each named volume.
    pub volumes: BTreeMap<String, Files>,
    /// The images for whose containers the fake engine emulates shell commands.
    pub shell_images: BTreeSet<String>,
    /// The images that the fake engine can pull.
    pub registry: BTreeSet<String>,
    /// Every container event so far: the container's labels, and the JSON that `GET /events` sends.
    pub events: Vec<(BTreeMap<String, String>, String)>,
    /// The event actions, such as `die`, that the fake engine drops from every event stream.
    pub dropped_actions: BTreeSet<String>,
    /// The data root that `GET /info` reports.
    pub data_root: String,
    /// The fake engine's deliberate defect, if any, which the conformance suite must detect.
    pub defect: Option<Defect>,
    /// Containers whose start the fake engine has acknowledged but, as a deliberate defect, not
    /// carried out yet.
    pub deferred_starts: Vec<String>,
    /// ID of the most recently created container.
    pub last_created: String,
    /// Exec instances by ID.
    pub execs: BTreeMap<String, exec::Exec>,
    logical_time: u64,
}

impl EngineState {
    fn tick(&mut self) -> u64 {
        self.logical_time += 1;
        self.logical_time
    }

    /// Returns a snapshot of the container with this id or name.
    pub fn find(&self, id_or_name: &str) -> Option<Container> {
        let container = self.model.find(id_or_name)?;
        let details = self.details[container.id.as_str()].clone();
        let status = match &container.state {
            ContainerState::Created => "created",
            ContainerState::Running => "running",
            ContainerState::Exited => "exited",
            ContainerState::Unknown(word) => word,
            other => unreachable!("no request leads to {other:?}"),
        };
        Some(Container {
            id: container.id.to_string(),
            name: container.name.clone(),
            labels: labels(&details.request),
            image: container.image.to_string(),
            status: status.to_owned(),
            exit_code: container.exit_code.into(),
            pid: if container.pid() == 0 { 0 } else { FIRST_PID + container.pid() },
            started: container.started_at_ns / NS_PER_SECOND,
            finished_ms: container.ended_at_ns / NS_PER_MS,
            network: network_mode(&details.request).to_owned(),
            details,
        })
    }

    /// Returns the container with this ID or name, or a 404 error if there is none.
    pub fn get(&self, id_or_name: &str) -> Result<Container, HttpError> {
        self.find(id_or_name).ok_or_else(|| (404, format!("No such container: {id_or_name}")))
    }

    /// Returns the Docker-specific data of a container that exists.
    pub fn details_mut(&mut self, id: &str) -> &mut Details {
        self.details.get_mut(id).expect("the container exists")
    }

    /// Sends a container event to the Docker event streams. The fake engine calls this directly for
    /// actions, such as `create`, for which its in-memory model produces no event.
    pub fn emit(&mut self, container: &Container, action: &str, extra_attributes: &[(&str, &str)]) {
        if self.dropped_actions.contains(action) {
            return;
        }
        let Container { id, name, image, labels, .. } = container;
        let mut attributes = labels.clone();
        let extra_attributes = [("image", image.as_str()), ("name", name)]
            .into_iter()
            .chain(extra_attributes.to_vec());
        attributes
            .extend(extra_attributes.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let line = json!({
            "status": action, "id": id, "from": image, "Type": "container",
            "Action": action, "Actor": {"ID": id, "Attributes": attributes},
            "scope": "local", "time": 1_767_225_600 + self.logical_time,
            "timeNano": self.logical_time
        });
        self.events.push((labels.clone(), line.to_string()));
    }

    /// Sends the pending events of the in-memory engine model to the Docker event streams. All of
    /// the events must be about `container`.
    fn forward_events(&mut self, container: &Container, exit_code: i64) {
        for (id, action) in self.model.take_unfiltered_events() {
            assert_eq!(id.as_str(), container.id);
            match action {
                ContainerAction::Started => self.emit(container, "start", &[]),
                ContainerAction::Died => {
                    self.emit(container, "die", &[("exitCode", &exit_code.to_string())]);
                }
                ContainerAction::OutOfMemory => self.emit(container, "oom", &[]),
                ContainerAction::Removed => self.emit(container, "destroy", &[]),
                // The fake engine's only event for a changed container is a passed health check.
                ContainerAction::Changed => self.emit(container, "health_status: healthy", &[]),
            }
        }
    }

    /// Creates a container from the body of a `POST /containers/create` request.
    ///
    /// # Errors
    /// 409: the name is taken. 404: the image is missing. 400: the request is invalid.
    pub fn create(&mut self, name: &str, body: &Value) -> Result<String, HttpError> {
        validation::validate_create(body)?;
        let image = body["Image"].as_str().unwrap_or_default();
        self.model.check_image(image).map_err(to_http_error)?;
        // Built-in networks, and those that bargee does not own, are assumed to exist.
        let network = Some(network_mode(body))
            .filter(|mode| mode.starts_with(NETWORK_PREFIX) || self.model.networks.contains(*mode));
        let added = self.model.add(name, None, image.into(), network.map(str::to_owned));
        let id = added.map_err(to_http_error)?.to_string();
        let details = Details { request: body.clone(), ..Details::default() };
        self.model.find_mut(&id).unwrap().health =
            details.has_health_check().then_some(Health::Starting);
        self.details.insert(id.clone(), details);
        for mount in body["HostConfig"]["Mounts"].as_array().into_iter().flatten() {
            if let Some(volume) = mount["Source"].as_str().filter(|_| mount["Type"] == "volume") {
                self.volumes.entry(volume.to_owned()).or_default();
            }
        }
        self.last_created.clone_from(&id);
        self.tick();
        self.emit(&self.get(&id)?, "create", &[]);
        Ok(id)
    }

    /// Starts a container.
    ///
    /// # Errors
    /// 404: no such container, or its network is gone. 400: its command cannot be run.
    pub fn start(&mut self, id_or_name: &str) -> Result<StartOutcome, HttpError> {
        if self.model.check_start(id_or_name).map_err(to_http_error)?
            == StartOutcome::AlreadyRunning
        {
            return Ok(StartOutcome::AlreadyRunning);
        }
        let container = self.get(id_or_name)?;
        let (id, program) = (container.id.as_str(), container.details.program_name());
        let published = if program.starts_with("refused") || !self.can_run(&container) {
            self.model.fail_start(id);
            Err((400, format!("exec: \"{program}\": executable file not found in $PATH")))
        } else {
            self.publish_ports(&container)
        };
        let details = self.details_mut(id);
        details.published = published.inspect_err(|(_, error)| details.error.clone_from(error))?;
        (details.oom_killed, details.error) = (false, String::new());
        let now_ns = self.tick() * NS_PER_SECOND;
        let outcome = self.model.start(id, now_ns).map_err(to_http_error)?;
        // In the fake engine, a container's first health probe runs immediately and succeeds.
        self.model.set_health(id, Health::Healthy);
        self.forward_events(&container, 0);
        self.run(&container);
        Ok(outcome)
    }

    /// Sends a signal to a container.
    ///
    /// # Errors
    /// 404: no such container. 409: it is not running.
    pub fn kill(&mut self, id_or_name: &str, signal: &str) -> Result<(), HttpError> {
        self.model.check_signal(id_or_name).map_err(to_http_error)?;
        let container = self.get(id_or_name)?;
        let program = container.details.program_name();
        let is_sigkill = matches!(signal, "SIGKILL" | "KILL" | "9");
        let exits = (is_sigkill || program != "stubborn") && program != "undying";
        self.emit(&container, "kill", &[("signal", signal)]);
        let is_handled = !is_sigkill && self.signal_program(&container, signal);
        if exits && !is_handled {
            self.exit(&container, if is_sigkill { 137 } else { 143 });
        }
        Ok(())
    }

    /// Removes a container.
    ///
    /// # Errors
    /// 404: no such container. 409: it is running and `force` is not set.
    pub fn remove(&mut self, id_or_name: &str, force: bool) -> Result<(), HttpError> {
        let container = self.get(id_or_name)?;
        if container.pid != 0 {
            if !force {
                return Err((409, "You cannot remove a running container".to_owned()));
            }
            self.emit(&container, "kill", &[("signal", "9")]);
        }
        self.model.remove(&container.id);
        self.details.remove(&container.id);
        self.forward_events(&container, 137);
        Ok(())
    }

    /// Creates a network.
    ///
    /// # Errors
    /// 409: the name is taken.
    pub fn create_network(&mut self, body: &Value) -> Result<(), HttpError> {
        let name = body["Name"].as_str().ok_or((400, "no name".to_owned()))?;
        let taken = |_| (409, format!("network with name {name} already exists"));
        self.model.create_network(name).map_err(taken)?;
        let id = format!("{:064x}", self.tick());
        let network = json!({"Id": id, "Name": name, "Labels": body["Labels"]});
        self.network_details.insert(name.to_owned(), network);
        Ok(())
    }

    /// Connects a stopped container to a network, with the aliases in the request body. A missing
    /// network is reported only when the container starts.
    ///
    /// # Errors
    /// 404: no such container.
    pub fn connect_network(&mut self, name: &str, body: &Value) -> Result<(), HttpError> {
        let id = self.get(body["Container"].as_str().unwrap_or_default())?.id;
        self.details_mut(&id).request["NetworkingConfig"]["EndpointsConfig"][name] =
            body["EndpointConfig"].clone();
        Ok(())
    }

    /// Removes a network.
    ///
    /// # Errors
    /// 404: no such network. 403: a running container is connected to it.
    pub fn remove_network(&mut self, name_or_id: &str) -> Result<(), HttpError> {
        let by_id = self.network_details.iter().find(|(_, network)| network["Id"] == name_or_id);
        let name = by_id.map_or(name_or_id, |(name, _)| name);
        self.model.remove_network(name).map_err(|fault| match fault.kind {
            EngineErrorKind::Conflict => {
                (403, format!("error while removing {name}: {}", fault.message))
            }
            _ => to_http_error(fault),
        })
    }

    /// Makes the container's process exit with `code`, if it is running.
    pub fn exit(&mut self, container: &Container, code: i64) {
        self.tick();
        if self.model.exit(&container.id, code.try_into().unwrap(), clock::wall_ms() * NS_PER_MS) {
            self.details_mut(&container.id).published.clear();
            self.forward_events(container, code);
        }
    }

    /// Returns the containers that match the `filters` of a request.
    pub fn filter_containers(&self, filters: Option<&String>) -> Vec<Container> {
        let all = self.model.all().filter_map(|container| self.find(container.id.as_str()));
        all.filter(|container| matches_filters(&container.labels, filters)).collect()
    }

    /// Returns the body of `GET /networks/{name}`, if the network exists.
    pub fn find_network(&self, name: &str) -> Option<Value> {
        self.network_details.get(name).filter(|_| self.model.networks.contains(name)).cloned()
    }

    /// Returns the networks that match the `filters` of a request, as the body of `GET /networks`.
    pub fn filter_networks(&self, filters: Option<&String>) -> Value {
        let all = self.model.networks.iter().map(|name| &self.network_details[name]);
        all.filter(|network| matches_filters(&labels(network), filters)).cloned().collect()
    }
}

fn labels(object: &Value) -> BTreeMap<String, String> {
    serde_json::from_value(object["Labels"].clone()).unwrap_or_default()
}

fn network_mode(request: &Value) -> &str {
    request["HostConfig"]["NetworkMode"].as_str().unwrap_or("default")
}

/// Returns true if `labels` match the `label` filters of a request. Other filters are ignored.
pub fn matches_filters(labels: &BTreeMap<String, String>, filters: Option<&String>) -> bool {
    let filters = filters.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let Some(required) = filters.as_ref().and_then(|all| all["label"].as_array()) else {
        return true;
    };
    required.iter().filter_map(Value::as_str).all(|required| match required.split_once('=') {
        Some((name, value)) => labels.get(name).is_some_and(|found| found == value),
        None => labels.contains_key(required),
    })
}
