//! The JSON types of Docker API responses. Parsing is lenient: unknown fields are ignored, and a
//! `null` or malformed value in a non-essential field is treated as missing.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::domain::ids::EngineId;
use crate::limits;
use crate::util::text::truncate;

/// Deserializes a field, falling back to its default if the JSON value has the wrong type.
fn lenient<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(
    input: D,
) -> Result<T, D::Error> {
    let raw: &RawValue = Deserialize::deserialize(input)?;
    Ok(serde_json::from_str(raw.get()).unwrap_or_default())
}

/// Deserializes a label map, dropping only the labels whose value is not a string.
fn labels<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let raw: &RawValue = Deserialize::deserialize(input)?;
    let all: BTreeMap<String, &RawValue> = serde_json::from_str(raw.get()).unwrap_or_default();
    let text = |raw: &RawValue| serde_json::from_str(raw.get()).ok();
    Ok(all.into_iter().filter_map(|(name, value)| Some((name, text(value)?))).collect())
}

/// The response of `GET /version`.
#[derive(Deserialize, Debug)]
pub(super) struct Version {
    #[serde(rename = "Version", default, deserialize_with = "lenient")]
    pub version: String,
    #[serde(rename = "MinAPIVersion", default, deserialize_with = "lenient")]
    pub min_api_version: String,
}

/// One entry of `GET /containers/json`.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedContainer {
    pub id: String,
    #[serde(default, deserialize_with = "lenient")]
    pub names: Vec<String>,
    #[serde(default, deserialize_with = "lenient")]
    pub state: String,
    /// The container's human-readable status, such as `Up 5 minutes (healthy)`.
    #[serde(default, deserialize_with = "lenient")]
    pub status: String,
    #[serde(default, deserialize_with = "labels")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "lenient")]
    pub network_settings: NetworkSettings,
    /// The container's mounts. Empty in Podman's native list, which has only their targets.
    #[serde(default, deserialize_with = "lenient")]
    pub mounts: Vec<MountPoint>,
}

/// The response of `GET /containers/{id}/json`.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Container {
    pub id: String,
    pub state: State,
    #[serde(default, deserialize_with = "lenient")]
    pub image: String,
    pub config: Option<Config>,
    #[serde(default, deserialize_with = "lenient")]
    pub host_config: HostConfig,
    #[serde(default, deserialize_with = "lenient")]
    pub network_settings: NetworkSettings,
    /// The path of the container's log file.
    #[serde(default, deserialize_with = "lenient")]
    pub log_path: String,
    #[serde(default, deserialize_with = "lenient")]
    pub mounts: Vec<MountPoint>,
}

/// One of a container's mounts, in an inspect response or a container list.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct MountPoint {
    /// The volume's name, or empty if the mount is not a volume.
    pub name: String,
    pub source: String,
    pub destination: String,
    #[serde(rename = "RW")]
    pub is_writable: bool,
}

/// The `State` section of Docker's inspect response. The status, exit code and start time are
/// parsed strictly, because the reconciler depends on them.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct State {
    pub status: String,
    #[serde(rename = "OOMKilled", default, deserialize_with = "lenient")]
    pub oom_killed: bool,
    #[serde(default, deserialize_with = "lenient")]
    pub pid: u32,
    pub exit_code: i64,
    #[serde(default, deserialize_with = "lenient")]
    pub error: String,
    pub started_at: String,
    #[serde(default, deserialize_with = "lenient")]
    pub finished_at: String,
    #[serde(default, deserialize_with = "lenient")]
    pub health: Option<Health>,
}

/// The `State.Health` section of Docker's inspect response, present if the container has a health
/// check.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Health {
    #[serde(deserialize_with = "lenient")]
    pub status: String,
    /// The results of the container's last five health probes, oldest first. Some may be from
    /// before the container was last restarted.
    #[serde(deserialize_with = "lenient")]
    pub log: Vec<Probe>,
}

/// The result of one health probe that Docker ran.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Probe {
    #[serde(deserialize_with = "lenient")]
    pub exit_code: i64,
    #[serde(deserialize_with = "lenient")]
    pub output: String,
}

/// The `Config` section of Docker's inspect response.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Config {
    #[serde(default, deserialize_with = "labels")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "lenient")]
    pub stop_signal: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    pub env: Option<Vec<String>>,
    #[serde(default, deserialize_with = "lenient")]
    pub tty: bool,
}

/// The fields that bargee reads from the `HostConfig` section of Docker's inspect response.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct HostConfig {
    #[serde(default, deserialize_with = "lenient")]
    pub network_mode: String,
    #[serde(default, deserialize_with = "lenient")]
    pub log_config: LogConfig,
    #[serde(default, deserialize_with = "lenient")]
    pub restart_policy: RestartPolicy,
}

/// The restart policies with which the engine starts a container by itself.
pub(super) const RESTARTING_POLICIES: [&str; 3] = ["always", "unless-stopped", "on-failure"];

/// The engine's own restart policy for a container.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RestartPolicy {
    name: String,
}

impl RestartPolicy {
    pub fn restarts(&self) -> bool {
        RESTARTING_POLICIES.contains(&self.name.as_str())
    }
}

/// A container's log driver and its options.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct LogConfig {
    #[serde(rename = "Type")]
    pub driver: String,
    pub config: BTreeMap<String, String>,
}

/// The `NetworkSettings` section of Docker's inspect response.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NetworkSettings {
    #[serde(default, deserialize_with = "lenient")]
    pub ports: BTreeMap<String, Option<Vec<HostPort>>>,
    #[serde(default, deserialize_with = "lenient")]
    pub networks: BTreeMap<String, Endpoint>,
}

/// The host address and port of a published port. Used in both inspect responses and create
/// requests.
#[derive(Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord, Clone, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct HostPort {
    pub host_ip: String,
    pub host_port: String,
}

/// A network in a list or inspect response of Docker, or of Podman's native API.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Network {
    #[serde(alias = "id")]
    pub id: String,
    #[serde(alias = "name")]
    pub name: String,
    #[serde(alias = "driver", deserialize_with = "lenient")]
    pub driver: String,
    #[serde(alias = "labels", deserialize_with = "labels")]
    pub labels: BTreeMap<String, String>,
    /// The network's subnets. Only Podman's native API has this field.
    #[serde(rename = "subnets", deserialize_with = "lenient")]
    pub subnets: Vec<Subnet>,
}

/// One subnet of a network in Podman's native API.
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
pub(super) struct Subnet {
    pub gateway: String,
}

/// A container's addresses and aliases on one network.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Endpoint {
    #[serde(default, rename = "NetworkID", deserialize_with = "lenient")]
    pub network_id: String,
    #[serde(default, rename = "IPAddress", deserialize_with = "lenient")]
    pub ip_address: String,
    #[serde(default, rename = "GlobalIPv6Address", deserialize_with = "lenient")]
    pub ipv6_address: String,
    #[serde(default, rename = "MacAddress", deserialize_with = "lenient")]
    pub mac_address: String,
    #[serde(default, deserialize_with = "lenient")]
    pub aliases: Vec<String>,
}

/// A Docker API response of which only the ID is read, such as that of a container create.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct IdResponse {
    pub id: String,
}

/// One event in the response stream of `GET /events`.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct EventLine {
    #[serde(rename = "Type")]
    pub kind: String,
    pub action: String,
    pub actor: Actor,
}

/// The object that a Docker event is about.
#[derive(Deserialize, Debug)]
pub(super) struct Actor {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Attributes")]
    pub attributes: ActorAttributes,
}

/// The attributes of a Docker event, which include the container's labels. Only the workload UID
/// label is read.
#[derive(Deserialize, Debug)]
pub(super) struct ActorAttributes {
    #[serde(rename = "bargee.uid")]
    pub uid: String,
}

/// One line in the response stream of an image pull or load.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PullLine {
    #[serde(deserialize_with = "lenient")]
    pub status: String,
    #[serde(deserialize_with = "lenient")]
    pub id: String,
    #[serde(deserialize_with = "lenient")]
    pub progress_detail: ProgressDetail,
    /// A free-text progress message of an image pull or load. Podman's native pull endpoint sends
    /// this instead of the status, ID and progress fields.
    #[serde(deserialize_with = "lenient")]
    pub stream: String,
    error: Option<Value>,
    error_detail: Option<Value>,
}

/// The fields that bargee reads from the response of `GET /info`.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Info {
    /// A random ID that the engine generated when it first started with its data directory.
    #[serde(rename = "ID", deserialize_with = "lenient")]
    id: String,
    /// The engine's data directory, as a path in the engine's mount namespace.
    #[serde(deserialize_with = "lenient")]
    pub docker_root_dir: String,
    #[serde(deserialize_with = "lenient")]
    driver_status: Vec<(String, String)>,
    #[serde(deserialize_with = "lenient")]
    pub containerd: ContainerdInfo,
    /// Features such as `name=rootless`.
    #[serde(deserialize_with = "lenient")]
    pub security_options: Vec<String>,
    // These say whether the engine has the cgroup controller for a resource limit.
    #[serde(deserialize_with = "lenient")]
    pub memory_limit: Option<bool>,
    #[serde(deserialize_with = "lenient")]
    pub cpu_cfs_quota: Option<bool>,
    #[serde(rename = "CPUShares", deserialize_with = "lenient")]
    pub cpu_shares: Option<bool>,
    #[serde(rename = "CPUSet", deserialize_with = "lenient")]
    pub cpuset: Option<bool>,
    #[serde(deserialize_with = "lenient")]
    pub pids_limit: Option<bool>,
}

/// The containerd that Docker uses.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ContainerdInfo {
    /// The path of containerd's socket.
    pub address: String,
}

impl Info {
    /// Returns an engine ID made of Docker's own ID and its data directory. Both are needed,
    /// because older Docker versions store their ID outside the data directory.
    pub fn identity(&self) -> Option<EngineId> {
        let (id, root) = (self.id.as_str(), self.docker_root_dir.as_str());
        let both = [id, root].map(str::trim).join(" at ");
        (!id.is_empty()).then(|| EngineId::new(both))
    }

    /// Returns true if Docker stores images in its own data directory, and not in containerd's
    /// image store.
    pub fn stores_images_in_data_root(&self) -> bool {
        let is_containerd_store = |(name, value): &(String, String)| {
            name == "driver-type" && value.starts_with("io.containerd.")
        };
        !self.driver_status.iter().any(is_containerd_store)
    }
}

/// The current and total byte counts of one layer in an image pull.
#[derive(Deserialize, Debug, Default, Clone, Copy)]
#[serde(default)]
pub(super) struct ProgressDetail {
    pub current: u64,
    pub total: u64,
}

impl PullLine {
    /// Returns the engine's error message if this line reports that the pull or load failed.
    pub fn failure(&self) -> Option<String> {
        let detail = self.error_detail.as_ref();
        let message = detail.and_then(|detail| detail.get("message")).or(self.error.as_ref());
        match message.or(detail)? {
            Value::String(text) => Some(normalize_message(text)),
            other => Some(normalize_message(&other.to_string())),
        }
    }
}

/// Extracts the message from a Docker error response, falling back to the raw body and then to the
/// HTTP status.
pub(super) fn error_message(status: u16, body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Message {
        message: String,
    }
    let text = match serde_json::from_slice::<Message>(body) {
        Ok(parsed) => parsed.message,
        Err(_) => String::from_utf8_lossy(body).trim().to_owned(),
    };
    if text.is_empty() { format!("HTTP status {status}") } else { normalize_message(&text) }
}

/// Truncates an engine error message and strips the IDs that the engine generates for each attempt,
/// so that the same cause always produces the same message.
pub(super) fn normalize_message(text: &str) -> String {
    without_ids(truncate(text, limits::MAX_ENGINE_MESSAGE_BYTES))
}

/// Removes every parenthesized ID of 64 hex digits from `text`, with the space before it.
fn without_ids(text: &str) -> String {
    const ID_DIGITS: usize = 64;
    let (mut kept, mut rest) = (String::new(), text);
    while let Some(at) = rest.find(" (") {
        let inside = &rest[at + 2..];
        let digits = inside.bytes().take_while(u8::is_ascii_hexdigit).count();
        kept.push_str(&rest[..at]);
        rest = match inside[digits..].strip_prefix(')') {
            Some(after) if digits == ID_DIGITS => after,
            _ => {
                kept.push_str(" (");
                inside
            }
        };
    }
    kept + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(line: &str) -> Option<String> {
        serde_json::from_str::<PullLine>(line).unwrap().failure()
    }

    #[test]
    fn reads_pull_error_from_either_field() {
        assert_eq!(failure(r#"{"status":"Downloading","id":"a1","progressDetail":{}}"#), None);
        assert_eq!(failure(r#"{"errorDetail":null,"error":null}"#), None);
        assert_eq!(
            failure(r#"{"errorDetail":{"message":"no space left"},"error":"no space"}"#),
            Some("no space left".into())
        );
        assert_eq!(failure(r#"{"error":"denied"}"#), Some("denied".into()));
        assert_eq!(failure(r#"{"errorDetail":{"code":5}}"#), Some(r#"{"code":5}"#.into()));
    }

    #[test]
    fn extracts_and_truncates_error_message() {
        assert_eq!(error_message(500, br#"{"message":"disk full"}"#), "disk full");
        assert_eq!(error_message(404, b"404 page not found\n"), "404 page not found");
        assert_eq!(error_message(503, b""), "HTTP status 503");
        assert_eq!(error_message(500, b"{\"message\":\"\"}"), "HTTP status 500");
        // Test truncation of an error message in which a three-byte character straddles the length
        // limit.
        let long = "\u{20ac}".repeat(limits::MAX_ENGINE_MESSAGE_BYTES);
        let kept = error_message(500, long.as_bytes());
        assert!(
            kept.len() <= limits::MAX_ENGINE_MESSAGE_BYTES
                && kept.len() + 3 > limits::MAX_ENGINE_MESSAGE_BYTES
        );
    }

    #[test]
    fn strips_generated_ids_from_error_message() {
        let message =
            |id: &str| format!("endpoint web-1 ({id}): Bind (tcp) failed: in use (\u{e9}");
        assert_eq!(
            normalize_message(&message(&"0f".repeat(32))),
            "endpoint web-1: Bind (tcp) failed: in use (\u{e9}"
        );
        for other in ["", "0f", &"0g".repeat(32), &"0f".repeat(33)] {
            assert_eq!(normalize_message(&message(other)), message(other));
        }
    }

    #[test]
    fn drops_only_non_string_labels() {
        let entry = r#"{"Id":"c1","State":7,"Labels":{"a":"1","b":2,"c":null},"New":[]}"#;
        let listed: ListedContainer = serde_json::from_str(entry).unwrap();
        assert_eq!(listed.state, "");
        assert_eq!(listed.labels.into_iter().collect::<Vec<_>>(), [("a".into(), "1".into())]);
    }

    /// The format of the engine ID must not change: the agent stores the ID, and concludes that the
    /// engine was replaced if the ID differs later.
    #[test]
    fn engine_id_format_is_unchanged() {
        let info: Info = serde_json::from_str(r#"{"ID":"A:B","DockerRootDir":"/data"}"#).unwrap();
        assert_eq!(info.identity(), Some(EngineId::new("A:B at /data")));
    }
}
