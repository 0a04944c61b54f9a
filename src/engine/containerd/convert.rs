//! Converts containerd's responses to the engine-independent domain types. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::annotations::{self, Annotations};
use super::anonymous_volumes::OciMounts;
use super::wire::{containerd, cri};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, OwnerLabels, UserName,
};
use crate::domain::spec::Digest;
use crate::limits::MAX_ENGINE_MESSAGE_BYTES;
use crate::util::rfc3339;
use crate::util::text::truncate;

/// Builds the container list from the CRI's sandboxes and containers, omitting those without
/// bargee's labels. A sandbox without a container is left over from an interrupted create or
/// removal, and is reported as a dead container.
pub(super) fn list(
    sandboxes: Vec<cri::PodSandbox>,
    containers: Vec<cri::Container>,
) -> Vec<ContainerSummary> {
    let ready = sandboxes.iter().filter(|sandbox| sandbox.state == cri::sandbox_state::READY);
    let ready: BTreeSet<&str> = ready.map(|sandbox| sandbox.id.as_str()).collect();
    let occupied: BTreeSet<&str> =
        containers.iter().map(|container| container.pod_sandbox_id.as_str()).collect();
    let empty_sandboxes =
        sandboxes.iter().filter(|sandbox| !occupied.contains(sandbox.id.as_str()));
    let empty_sandboxes = empty_sandboxes.filter_map(|sandbox| {
        let name = sandbox.metadata.as_ref().map(|metadata| metadata.name.as_str());
        summary(&sandbox.id, name, &sandbox.labels, ContainerState::Dead)
    });
    let summaries = containers.iter().filter_map(|container| {
        let name = container.metadata.as_ref().map(|metadata| metadata.name.as_str());
        let container_state =
            state_from_cri(container.state, ready.contains(container.pod_sandbox_id.as_str()));
        summary(&container.id, name, &container.labels, container_state)
    });
    summaries.chain(empty_sandboxes).collect()
}

/// Returns the names of all the given sandboxes and containers.
pub(super) fn names<'a>(
    sandboxes: &'a [cri::PodSandbox],
    containers: &'a [cri::Container],
) -> BTreeSet<&'a str> {
    let container_names =
        containers.iter().filter_map(|container| Some(container.metadata.as_ref()?.name.as_str()));
    let sandbox_names =
        sandboxes.iter().filter_map(|sandbox| Some(sandbox.metadata.as_ref()?.name.as_str()));
    container_names.chain(sandbox_names).collect()
}

fn summary(
    id: &str,
    name: Option<&str>,
    labels: &BTreeMap<String, String>,
    container_state: ContainerState,
) -> Option<ContainerSummary> {
    let owner_labels = parse_owner_labels(labels)?;
    Some(ContainerSummary {
        id: ContainerId::new(id),
        state: container_state,
        misnamed: name.is_some_and(|name| name != owner_labels.container_name.as_str()),
        labels: owner_labels,
        health: None,
        max_uptime: None,
    })
}

fn parse_owner_labels(labels: &BTreeMap<String, String>) -> Option<OwnerLabels> {
    OwnerLabels::read(|name| labels.get(name).map(String::as_str))
}

fn state_from_cri(state: i32, is_sandbox_ready: bool) -> ContainerState {
    match state {
        cri::state::CREATED if is_sandbox_ready => ContainerState::Created,
        cri::state::RUNNING => ContainerState::Running,
        cri::state::EXITED => ContainerState::Exited,
        // A container whose sandbox is not ready, for example after a reboot, can never be started.
        // Its state is either created, or unknown because a power cut lost its status file.
        _ if !is_sandbox_ready => ContainerState::Dead,
        _ => ContainerState::Unknown("unknown".into()),
    }
}

/// containerd-specific fields from the verbose part of a CRI container status.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
struct Info {
    #[serde(rename = "sandboxID")]
    sandbox_id: String,
    pid: u32,
    removing: bool,
    runtime_spec: OciMounts,
}

fn info(response: &cri::ContainerStatusResponse) -> Info {
    let text = response.info.get("info").map_or("", String::as_str);
    serde_json::from_str(text).unwrap_or_default()
}

/// Returns the ID of a container's pod sandbox, or `None` if containerd does not report it.
pub(super) fn sandbox_id(response: &cri::ContainerStatusResponse) -> Option<String> {
    Some(info(response).sandbox_id).filter(|id| !id.is_empty())
}

/// Converts the CRI statuses of a container and its sandbox to an inspect result. Fails if a field
/// that the reconciler depends on is missing or invalid.
pub(super) fn container_details(
    response: cri::ContainerStatusResponse,
    sandbox: Option<cri::PodSandboxStatus>,
) -> Result<ContainerDetails, String> {
    let info = info(&response);
    let anonymous_volumes = info.runtime_spec.anonymous_volume_paths();
    let status = response.status.ok_or("containerd's response has no container status")?;
    let started_at_ns = u64::try_from(status.started_at)
        .map_err(|_| format!("invalid start time {}", status.started_at))?;
    let is_ready = sandbox.as_ref().is_none_or(|item| item.state == cri::sandbox_state::READY);
    let container_state = match state_from_cri(status.state, is_ready) {
        _ if info.removing => ContainerState::Removing,
        // The container failed to start, and containerd cannot start it again.
        ContainerState::Exited if started_at_ns == 0 => ContainerState::Dead,
        container_state => container_state,
    };
    let is_running = container_state == ContainerState::Running;
    let annotations = Annotations::decode(&status.annotations);
    let ports = if is_running { &annotations.ports[..] } else { &[] };
    let error = if container_state == ContainerState::Dead { &status.message } else { "" };
    let ip = sandbox.and_then(|sandbox| sandbox.network).map(|network| network.ip);
    Ok(ContainerDetails {
        id: ContainerId::new(status.id),
        labels: parse_owner_labels(&status.labels).map(Box::new),
        started_at_ns,
        ended_at_ns: u64::try_from(status.finished_at).unwrap_or(0),
        exit_code: status.exit_code,
        oom_killed: status.reason == "OOMKilled",
        // When containerd starts up and finds a container without a task, it reports the reason
        // `Unknown` and exit code 255.
        exit_code_unreliable: container_state == ContainerState::Exited
            && status.reason == "Unknown",
        has_restart_policy: false,
        error: truncate(error, MAX_ENGINE_MESSAGE_BYTES).to_owned(),
        pid: if is_running { info.pid } else { 0 },
        ip: ip.filter(|ip| is_running && !ip.is_empty()),
        ports: ports.iter().map(annotations::published_port).collect(),
        image_id: annotations.image_id.unwrap_or(status.image_ref),
        stop_signal: annotations.stop_signal,
        health: None,
        anonymous_volumes,
        has_linked_devices: false,
        state: container_state,
    })
}

/// Describes a pod sandbox that has no container as a dead container.
pub(super) fn empty_sandbox_details(sandbox: cri::PodSandboxStatus) -> ContainerDetails {
    ContainerDetails {
        labels: parse_owner_labels(&sandbox.labels).map(Box::new),
        error: "the pod sandbox has no container".into(),
        ..ContainerDetails::new(ContainerId::new(sandbox.id), ContainerState::Dead)
    }
}

/// An image that is present in containerd's image store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Image {
    pub id: String,
    /// The size in bytes of the content that was pulled for the image.
    pub size: u64,
    /// The image's build time in Unix milliseconds, or 0 if unknown.
    pub created_ms: u64,
    /// The stop signal from the image's configuration, if it sets one.
    pub stop_signal: Option<String>,
    /// The paths that the image declares with `VOLUME`.
    pub volumes: Vec<String>,
    /// The image's `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// The image's `CMD`.
    pub command: Vec<String>,
    /// The digests of the uncompressed layers.
    pub diff_ids: Vec<Digest>,
}

/// containerd-specific fields from the verbose part of a CRI image status.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
struct ImageInfo {
    image_spec: ImageSpec,
}

#[derive(Deserialize, Debug, Default)]
#[serde(default)]
struct ImageSpec {
    created: String,
    config: ImageConfig,
    rootfs: RootFs,
}

/// The layers in an image's configuration.
#[derive(Deserialize, Debug, Default)]
pub(super) struct RootFs {
    diff_ids: Option<Vec<String>>,
}

impl RootFs {
    /// Returns the diff IDs, or none if any of them is not a SHA-256 digest.
    pub fn diff_ids(&self) -> Vec<Digest> {
        let parsed = self.diff_ids.iter().flatten().map(|text| Digest::parse(text));
        parsed.collect::<Option<_>>().unwrap_or_default()
    }
}

#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ImageConfig {
    stop_signal: String,
    volumes: Option<BTreeMap<String, IgnoredAny>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
}

/// Converts a CRI image status response. Returns `None` if the image is not present.
pub(super) fn image(response: cri::ImageStatusResponse) -> Option<Image> {
    let text = response.info.get("info").map_or("", String::as_str);
    let info: ImageInfo = serde_json::from_str(text).unwrap_or_default();
    let stop_signal = Some(info.image_spec.config.stop_signal).filter(|signal| !signal.is_empty());
    let cri::Image { id, size, .. } = response.image?;
    let created_ms = rfc3339::unix_ns(&info.image_spec.created).unwrap_or(0) / 1_000_000;
    let volumes = info.image_spec.config.volumes.unwrap_or_default().into_keys().collect();
    let entrypoint = info.image_spec.config.entrypoint.unwrap_or_default();
    let command = info.image_spec.config.cmd.unwrap_or_default();
    let diff_ids = info.image_spec.rootfs.diff_ids();
    Some(Image { id, size, created_ms, stop_signal, volumes, entrypoint, command, diff_ids })
}

/// containerd's configuration, from the verbose part of the CRI status. Fields that containerd does
/// not report are empty.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Settings {
    /// The path of containerd's data directory.
    containerd_root_dir: String,
    /// The image from which containerd creates pod sandboxes. containerd 2 does not report it.
    pub sandbox_image: String,
    pub containerd: RuntimeSettings,
    /// containerd's registry configuration. containerd 2.0 and later do not report it.
    pub registry: Option<RegistrySettings>,
    /// The cgroup driver setting of the deprecated v1 shim. containerd 2 does not report it.
    systemd_cgroup: bool,
    #[serde(rename = "enableCDI")]
    enable_cdi: Option<bool>,
}

/// How the OCI runtime creates the cgroups of containers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CgroupDriver {
    /// The OCI runtime writes to the cgroup file system.
    Cgroupfs,
    /// The OCI runtime asks systemd for a scope unit.
    Systemd,
}

impl Settings {
    /// Returns containerd's data directory, if it is reported and the agent can see it.
    pub fn visible_root(&self) -> Option<&Path> {
        // Look for the database, because containerd 2 creates its content store only on first use.
        let root = Path::new(&self.containerd_root_dir);
        (root.is_absolute() && root.join("io.containerd.metadata.v1.bolt").is_dir()).then_some(root)
    }

    /// Returns true if containerd applies a container's CDI devices instead of ignoring them.
    pub fn has_cdi(&self) -> bool {
        // If `enable_cdi` is not reported, infer it from the version: containerd 1.6 has no CDI
        // support, while containerd 2 enables CDI by default. Only containerd 2 reports no sandbox
        // image.
        self.enable_cdi.unwrap_or(self.sandbox_image.is_empty())
    }

    /// Returns the cgroup driver of the named runtime, or of containerd's default runtime. The
    /// CRI's `RuntimeConfig` call reports it too, but containerd 1.x lacks that call.
    pub fn cgroup_driver(&self, runtime: Option<&str>) -> CgroupDriver {
        let RuntimeSettings { runtimes, default_runtime_name, .. } = &self.containerd;
        let options = runtimes[runtime.unwrap_or(default_runtime_name)]["options"].as_object();
        // Ignore case, because containerd reports runtime options as the user spelled them in its
        // configuration.
        let is_enabled = options.into_iter().flatten().any(|(name, value)| {
            name.eq_ignore_ascii_case("SystemdCgroup") && value.as_bool() == Some(true)
        });
        if is_enabled || self.systemd_cgroup {
            CgroupDriver::Systemd
        } else {
            CgroupDriver::Cgroupfs
        }
    }
}

/// The registry section of containerd's CRI configuration.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct RegistrySettings {
    /// The directories in which containerd looks for per-registry settings. If empty, containerd
    /// reads none.
    pub config_path: String,
}

/// The container runtime section of containerd's CRI configuration.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct RuntimeSettings {
    default_runtime_name: String,
    /// The settings of each OCI runtime that containerd is configured with, by name. They stay
    /// untyped because their `options` differ by runtime and can be null.
    runtimes: serde_json::Value,
}

/// Parses containerd's configuration from the verbose CRI status. Returns empty settings if it is
/// missing or invalid.
pub(super) fn settings(info: &BTreeMap<String, String>) -> Settings {
    let config = info.get("config").and_then(|text| serde_json::from_str(text).ok());
    config.unwrap_or_default()
}

/// Identifies a container by its workload if it is bargee's, and otherwise by its pod name or ID.
pub(super) fn user_name(container: &containerd::Container) -> UserName {
    let label = |name: &str| container.labels.get(name).map(String::as_str);
    match OwnerLabels::read(label) {
        Some(owner_labels) => UserName::Workload(owner_labels.key),
        None => {
            UserName::Container(label("io.kubernetes.pod.name").unwrap_or(&container.id).to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::runtime::container::label;

    fn labels(instance: &str) -> BTreeMap<String, String> {
        let pairs = [
            (label::UID, "u"),
            (label::APPLICATION, "shop"),
            (label::NAME, "web"),
            (label::INSTANCE, instance),
            (label::GENERATION, "3"),
            (label::SPEC_HASH, "1-a"),
            (label::STORE, "s"),
            (label::NODE, "n"),
        ];
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    fn sandbox(id: &str, state: i32) -> cri::PodSandbox {
        let name = format!("i-{id}");
        let labels = labels(&name);
        let metadata = Some(cri::PodSandboxMetadata { name, ..Default::default() });
        cri::PodSandbox { id: id.into(), metadata, state, labels, ..Default::default() }
    }

    fn container(id: &str, sandbox: &str, state: i32) -> cri::Container {
        let name = format!("i-{sandbox}");
        cri::Container {
            id: id.into(),
            pod_sandbox_id: sandbox.into(),
            labels: labels(&name),
            metadata: Some(cri::ContainerMetadata { name }),
            state,
            ..Default::default()
        }
    }

    #[test]
    fn list_includes_containers_and_empty_sandboxes() {
        let mut foreign = container("f", "6", 1);
        foreign.labels.remove(label::STORE);
        let mut renamed = container("r", "5", 1);
        renamed.metadata = None;
        let listed = list(
            vec![sandbox("1", 0), sandbox("2", 0), sandbox("3", 1), sandbox("4", 1)],
            vec![
                container("a", "1", 1),
                container("b", "3", 0),
                container("c", "4", 2),
                renamed,
                foreign,
                container("d", "1", 3),
                container("e", "3", 3),
            ],
        );
        let states: Vec<_> = listed.iter().map(|item| (item.id.as_str(), &item.state)).collect();
        let unknown = ContainerState::Unknown("unknown".into());
        assert_eq!(
            states,
            [
                ("a", &ContainerState::Running),
                ("b", &ContainerState::Dead),
                ("c", &ContainerState::Exited),
                ("r", &ContainerState::Running),
                ("d", &unknown),
                ("e", &ContainerState::Dead),
                ("2", &ContainerState::Dead),
            ]
        );
        assert_eq!(listed[0].labels.key.to_string(), "shop/web");
        assert!(listed.iter().all(|one| !one.misnamed));
        let mut other = container("a", "1", 1);
        other.metadata = Some(cri::ContainerMetadata { name: "other".into() });
        assert!(list(vec![], vec![other])[0].misnamed);
    }

    fn status(state: i32, started_at: i64) -> cri::ContainerStatusResponse {
        let info = r#"{"sandboxID":"s1","pid":77,"removing":false,"config":{"x":1}}"#;
        cri::ContainerStatusResponse {
            status: Some(cri::ContainerStatus {
                id: "c1".into(),
                state,
                started_at,
                finished_at: if state == cri::state::EXITED { 9 } else { 0 },
                exit_code: 137,
                reason: "OOMKilled".into(),
                message: "words".into(),
                image_ref: "docker.io/x@sha256:1".into(),
                labels: labels("i"),
                annotations: BTreeMap::from([
                    ("bargee.ports".to_owned(), "127.0.0.1:8080->80/tcp".to_owned()),
                    ("bargee.stop-signal".to_owned(), "SIGINT".to_owned()),
                ]),
                ..Default::default()
            }),
            info: BTreeMap::from([("info".to_owned(), info.to_owned())]),
        }
    }

    fn pod(state: i32) -> Option<cri::PodSandboxStatus> {
        let network = Some(cri::PodSandboxNetworkStatus { ip: "10.0.0.2".into() });
        Some(cri::PodSandboxStatus { state, network, ..Default::default() })
    }

    #[test]
    fn converts_running_container() {
        assert_eq!(sandbox_id(&status(1, 5)).as_deref(), Some("s1"));
        let details = container_details(status(1, 5), pod(0)).unwrap();
        assert_eq!((details.state, details.pid), (ContainerState::Running, 77));
        assert_eq!((details.started_at_ns, details.ended_at_ns), (5, 0));
        assert_eq!(details.ip.as_deref(), Some("10.0.0.2"));
        assert_eq!(details.ports, ["127.0.0.1:8080->80/tcp"]);
        assert_eq!(details.stop_signal.as_deref(), Some("SIGINT"));
        assert_eq!(details.image_id, "docker.io/x@sha256:1");
        assert_eq!(details.labels.unwrap().generation, 3);
    }

    #[test]
    fn converts_exited_unstarted_and_removing_containers() {
        let exited = container_details(status(2, 5), pod(0)).unwrap();
        assert_eq!((exited.state, exited.pid, exited.exit_code), (ContainerState::Exited, 0, 137));
        assert!(exited.oom_killed && exited.ports.is_empty() && exited.error.is_empty());
        assert_eq!((exited.started_at_ns, exited.ended_at_ns), (5, 9));
        assert_eq!(exited.ip, None);
        let failed = container_details(status(2, 0), pod(0)).unwrap();
        assert_eq!((failed.state, failed.error.as_str()), (ContainerState::Dead, "words"));
        assert_eq!(container_details(status(0, 0), pod(0)).unwrap().state, ContainerState::Created);
        assert_eq!(container_details(status(0, 0), pod(1)).unwrap().state, ContainerState::Dead);
        let mut going = status(2, 5);
        going.info.insert("info".into(), r#"{"removing":true}"#.into());
        assert_eq!(container_details(going, None).unwrap().state, ContainerState::Removing);
    }

    #[test]
    fn tolerates_invalid_optional_fields_but_not_required_ones() {
        let mut malformed = status(1, 5);
        malformed.info.insert("info".into(), "[nonsense".into());
        assert_eq!(sandbox_id(&malformed), None);
        assert_eq!(container_details(malformed, None).unwrap().pid, 0);
        assert!(container_details(status(1, -5), None).is_err());
        let none = cri::ContainerStatusResponse { status: None, info: BTreeMap::new() };
        assert!(container_details(none, None).is_err());
    }

    #[test]
    fn reads_stop_signal_size_and_build_time_of_image() {
        let convert = |info: &str, id: Option<&str>| {
            image(cri::ImageStatusResponse {
                image: id.map(|id| cri::Image { id: id.into(), size: 7, ..Default::default() }),
                info: BTreeMap::from([("info".to_owned(), info.to_owned())]),
            })
        };
        let info = r#"{"imageSpec":{"created":"1970-01-01T00:00:05Z",
            "config":{"StopSignal":"SIGQUIT","Env":["A=b"]}}}"#;
        assert_eq!(convert(info, None), None);
        let image = convert(info, Some("sha256:1")).unwrap();
        assert_eq!((image.stop_signal.as_deref(), image.size), (Some("SIGQUIT"), 7));
        assert_eq!(image.created_ms, 5_000);
        assert_eq!(convert("{}", Some("i")).unwrap().stop_signal, None);
    }

    #[test]
    fn parses_settings_and_defaults_missing_ones() {
        let config = r#"{"containerdRootDir":"/var/lib/containerd","sandboxImage":"pause:1",
            "containerd":{"snapshotter":"native","runtimes":{}}}"#;
        let parsed = settings(&BTreeMap::from([("config".to_owned(), config.to_owned())]));
        assert_eq!(parsed.containerd_root_dir, "/var/lib/containerd");
        assert_eq!(parsed.sandbox_image, "pause:1");
        assert_eq!(settings(&BTreeMap::new()).containerd_root_dir, "");
    }

    #[test]
    fn cgroup_driver_is_that_of_the_default_runtime() {
        use CgroupDriver::{Cgroupfs, Systemd};
        let driver = |config: serde_json::Value| {
            settings(&BTreeMap::from([("config".to_owned(), config.to_string())]))
                .cgroup_driver(None)
        };
        let runtimes = serde_json::json!({
            "runc": {"options": {"BinaryName": "", "SystemdCgroup": true}},
            "lowercase": {"options": {"systemdCgroup": true}},
            "disabled": {"options": {"SystemdCgroup": false}},
            "unset": {"options": null},
        });
        for (name, expected) in [
            ("runc", Systemd),
            ("lowercase", Systemd),
            ("disabled", Cgroupfs),
            ("unset", Cgroupfs),
            ("missing", Cgroupfs),
        ] {
            let section = serde_json::json!({"defaultRuntimeName": name, "runtimes": runtimes});
            assert_eq!(driver(serde_json::json!({"containerd": section})), expected, "{name}");
        }
        assert_eq!(driver(serde_json::json!({"systemdCgroup": true})), Systemd);
        assert_eq!(driver(serde_json::json!({})), Cgroupfs);
    }
}
