//! Parses the ioFog Controller's responses, which are untrusted.
//!
//! Error messages never quote a successful response, because it can hold secrets.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::definitions::{ControllerDefinitions, Microservice, VolumeMount};
use super::protocol::{ControllerRequest, ControllerResponse};
use crate::domain::ids::Uid;
use crate::domain::status::{ControllerError, ControllerErrorReason};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::quoted;

/// The longest microservice UUID that the agent accepts.
const MAX_UUID_BYTES: usize = 64;

/// The JSON pointers of the lists in a microservice whose order has no meaning. The Controller
/// returns some of them in a different order on each read.
const UNORDERED_LISTS: [&str; 10] = [
    "/portMappings",
    "/volumeMappings",
    "/extraHosts",
    "/capAdd",
    "/capDrop",
    "/cdiDevices",
    "/devices",
    "/tmpfs",
    "/models/items",
    "/knowledge/items",
];

/// The change flags, the requests for logs, or a part of the node's desired state. The ioFog
/// Controller serves each on its own route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    Changes,
    Config,
    Registries,
    VolumeMounts,
    Models,
    Knowledge,
    Microservices,
    LogSessions,
}

impl Resource {
    /// Returns the request that reads the resource.
    pub fn request(self) -> ControllerRequest {
        let path = match self {
            Self::Changes => "agent/config/changes",
            Self::Config => "agent/config",
            Self::Registries => "agent/registries",
            Self::VolumeMounts => "agent/volumeMounts",
            Self::Models => "agent/models",
            Self::Knowledge => "agent/knowledge",
            Self::Microservices => "agent/microservices",
            Self::LogSessions => "agent/logs/sessions",
        };
        ControllerRequest { method: "GET", path, body: None }
    }

    /// Returns the resource's name in the Controller's routes and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::LogSessions => "logSessions",
            _ => self.request().path.trim_start_matches("agent/"),
        }
    }
}

/// The ioFog Controller's change flags, which say what changed since the node last acknowledged.
#[derive(Debug)]
pub struct Changes {
    flags: BTreeMap<String, bool>,
    /// The time of the latest change. Sending this time back to the ioFog Controller clears the
    /// change flags that were set up to then.
    pub last_updated: String,
}

impl Changes {
    /// Parses the response to `GET agent/config/changes`.
    pub fn parse(response: &ControllerResponse) -> Result<Self, ControllerError> {
        let members = object(response)?;
        let last_updated = members.get("lastUpdated").and_then(Value::as_str);
        let last_updated = last_updated.ok_or_else(|| missing("lastUpdated"))?.to_owned();
        let flags = members.into_iter().filter_map(|(name, value)| Some((name, value.as_bool()?)));
        let changes = Self { flags: flags.collect(), last_updated };
        if changes.is_set("deleteNode") {
            return Err(unauthorized("this node was deleted from the Controller".to_owned()));
        }
        Ok(changes)
    }

    /// Returns true if the change flag with this name is set.
    pub fn is_set(&self, flag: &str) -> bool {
        self.flags.get(flag) == Some(&true)
    }

    /// Returns true if any change flag is set, including flags that the agent does not know.
    pub fn is_any_set(&self) -> bool {
        self.flags.values().any(|is_set| *is_set)
    }

    /// Returns the time of the latest unacknowledged change, if there is one. Without one, the
    /// ioFog Controller sends its current time as `lastUpdated`.
    pub fn latest_change(&self) -> Option<String> {
        self.is_any_set().then(|| self.last_updated.clone())
    }

    /// Returns true if the Controller's version may predate the route of `resource`. A Controller
    /// that has the route also has a change flag of the same name. A 404 for such a route comes
    /// from a proxy, and must not be read as an empty list.
    pub fn may_lack(&self, resource: Resource) -> bool {
        matches!(resource, Resource::VolumeMounts | Resource::Models | Resource::Knowledge)
            && !self.flags.contains_key(resource.name())
    }
}

/// The only two settings that the agent takes from the ioFog Controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Intervals {
    /// The time between two polls for changes.
    pub poll: Millis,
    /// The time between two status reports.
    pub status: Millis,
}

impl Intervals {
    /// The intervals that apply until the Controller's settings have been read.
    pub const DEFAULT: Self = Self {
        poll: Millis(limits::IOFOG_POLL_INTERVAL_MS),
        status: Millis(limits::IOFOG_STATUS_INTERVAL_MS),
    };

    /// Parses the response to `GET agent/config`, and clamps the intervals to the agent's limits.
    pub fn parse(response: &ControllerResponse) -> Result<Self, ControllerError> {
        let members = object(response)?;
        let interval = |key: &str, default| {
            let seconds = members.get(key).and_then(Value::as_u64);
            let interval = seconds.map_or(default, Millis::seconds).0;
            Millis(interval.clamp(limits::IOFOG_INTERVAL_MIN_MS, limits::IOFOG_INTERVAL_MAX_MS))
        };
        Ok(Self {
            poll: interval("changeFrequency", Self::DEFAULT.poll),
            status: interval("statusFrequency", Self::DEFAULT.status),
        })
    }
}

/// Returns the entries of the list in a response to a read of `resource`.
pub fn entries(
    resource: Resource,
    response: &ControllerResponse,
) -> Result<Vec<Value>, ControllerError> {
    match object(response)?.remove(resource.name()) {
        Some(Value::Array(entries)) if entries.len() > limits::IOFOG_MAX_LIST_ENTRIES => {
            let (count, max) = (entries.len(), limits::IOFOG_MAX_LIST_ENTRIES);
            Err(bad_response(format!("the list has {count} entries, but the limit is {max}")))
        }
        Some(Value::Array(entries)) => Ok(entries),
        _ => Err(missing(resource.name())),
    }
}

/// Returns the UUIDs of the microservice list's entries that ask for a new container.
pub fn rebuild_requests(entries: &[Value]) -> impl Iterator<Item = Uid> {
    let requests = entries.iter().filter(|entry| entry["rebuild"] == true);
    requests.filter_map(|entry| parse_uuid(entry["uuid"].as_str()?))
}

/// Replaces the list of `resource` in `definitions` with `entries`.
///
/// An entry in the ioFog Controller's response without its ID or name fails the whole list, because
/// the node could not tell that entry from one that was deleted. An entry with any other defect
/// affects only itself.
pub fn fill(
    definitions: &mut ControllerDefinitions,
    resource: Resource,
    entries: Vec<Value>,
) -> Result<(), ControllerError> {
    let id_key = match resource {
        Resource::Microservices => "uuid",
        Resource::Registries => "id",
        _ => "name",
    };
    let mut by_id = BTreeMap::new();
    for entry in entries {
        let id = match &entry[id_key] {
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            _ => return Err(bad_response(format!("an entry has no \"{id_key}\""))),
        };
        if by_id.insert(id, entry).is_some() {
            return Err(bad_response(format!("two entries have the same \"{id_key}\"")));
        }
    }
    let mut ignored = BTreeSet::new();
    match resource {
        Resource::Changes | Resource::Config | Resource::LogSessions => {}
        Resource::Registries => definitions.registries = typed(by_id, &mut ignored),
        Resource::VolumeMounts => definitions.volume_mounts = volume_mounts(by_id, &mut ignored)?,
        Resource::Models => definitions.models = typed(by_id, &mut ignored),
        Resource::Knowledge => definitions.knowledge = typed(by_id, &mut ignored),
        Resource::Microservices => definitions.microservices = microservices(by_id, &mut ignored),
    }
    definitions.warnings.extend(ignored.iter().map(|id| {
        format!(
            "ignoring the malformed entry {} in the ioFog Controller's list of {}",
            quoted(id),
            resource.name()
        )
    }));
    Ok(())
}

fn typed<T: DeserializeOwned>(
    entries: BTreeMap<String, Value>,
    ignored: &mut BTreeSet<String>,
) -> Vec<T> {
    let parse = |(id, entry)| serde_json::from_value(entry).map_err(|_| ignored.insert(id)).ok();
    entries.into_iter().filter_map(parse).collect()
}

fn volume_mounts(
    entries: BTreeMap<String, Value>,
    ignored: &mut BTreeSet<String>,
) -> Result<Vec<VolumeMount>, ControllerError> {
    let mounts: Vec<VolumeMount> = typed(entries, ignored);
    let count: usize = mounts.iter().map(|mount| mount.data.len()).sum();
    let max = limits::IOFOG_MAX_MOUNT_FILES;
    if count > max {
        return Err(bad_response(format!("the list has {count} files, but the limit is {max}")));
    }
    Ok(mounts)
}

fn microservices(
    entries: BTreeMap<String, Value>,
    ignored: &mut BTreeSet<String>,
) -> BTreeMap<Uid, Microservice> {
    let mut microservices = BTreeMap::new();
    for (id, json) in entries {
        // An `isController` entry describes the Controller's own container, which already runs.
        if json["delete"] == true || json["isController"] == true {
            continue;
        }
        if let Some(uid) = parse_uuid(&id) {
            microservices.insert(uid, Microservice { json: normalize(json), rebuild: false });
        } else {
            ignored.insert(id);
        }
    }
    microservices
}

/// Returns `text` as an ID if it is safe as a file name and in a URL.
pub fn parse_uuid(text: &str) -> Option<Uid> {
    let is_valid = (1..=MAX_UUID_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_valid.then(|| Uid::new(text))
}

/// Removes the differences between two reads of an unchanged microservice.
fn normalize(mut json: Value) -> Value {
    if let Some(members) = json.as_object_mut() {
        members.remove("rebuild");
        members.remove("execEnabled");
    }
    for pointer in UNORDERED_LISTS {
        if let Some(Value::Array(list)) = json.pointer_mut(pointer) {
            list.sort_by_cached_key(Value::to_string);
        }
    }
    // The last value of a repeated variable wins, so the sort must be stable.
    if let Some(Value::Array(variables)) = json.get_mut("env") {
        variables.sort_by(|a, b| a["key"].as_str().cmp(&b["key"].as_str()));
    }
    json
}

/// Checks that the Controller accepted a `PATCH` or `PUT`. A 200 with a web page, such as that of a
/// captive portal, does not count.
pub fn accepted(response: &ControllerResponse) -> Result<(), ControllerError> {
    if response.status == 204 { Ok(()) } else { object(response).map(drop) }
}

/// Returns the JSON object in a successful response.
fn object(response: &ControllerResponse) -> Result<Map<String, Value>, ControllerError> {
    let members = serde_json::from_slice::<Map<String, Value>>(&response.body).ok();
    if response.status == 200 {
        return members.ok_or_else(|| bad_response("the response is not a JSON object".to_owned()));
    }
    let message = members.as_ref().and_then(|members| members.get("message")?.as_str());
    let detail = message.map(|text| format!(" {}", quoted(text))).unwrap_or_default();
    let cause = format!("HTTP {}{detail}", response.status);
    Err(if response.status == 401 { unauthorized(cause) } else { bad_response(cause) })
}

fn missing(key: &str) -> ControllerError {
    bad_response(format!("the response has no valid \"{key}\""))
}

/// Returns the error for a response of the Controller that the agent cannot use.
pub fn bad_response(message: String) -> ControllerError {
    ControllerError { reason: ControllerErrorReason::BadResponse, message }
}

fn unauthorized(message: String) -> ControllerError {
    ControllerError { reason: ControllerErrorReason::Unauthorized, message }
}

/// Adds the failed action, such as `send the status report to`, to the error's message.
pub fn failed_to(action: &str, error: ControllerError) -> ControllerError {
    let message = format!("failed to {action} the ioFog Controller: {}", error.message);
    ControllerError { message, ..error }
}
