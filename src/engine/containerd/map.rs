//! What containerd replied, as what was observed. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::notes::{self, Notes};
use super::wire::{cri, own};
use crate::domain::gather::Gather;
use crate::domain::names::ContainerId;
use crate::domain::observed::{Listed, Phase, Reading, Tags};
use crate::domain::time::rfc3339;
use crate::limits::ENGINE_WORDS_BYTES;

/// Reads a listing. What is not bargee's is left out. A sandbox of bargee's without a container was
/// left half made or half removed, and is told as one.
pub(super) fn list(
    sandboxes: Vec<cri::PodSandbox>,
    containers: Vec<cri::Container>,
) -> Vec<Listed> {
    let ready: BTreeSet<&str> = sandboxes
        .iter()
        .filter(|sandbox| sandbox.state == cri::sandbox_state::READY)
        .map(|sandbox| sandbox.id.as_str())
        .gather();
    let filled: BTreeSet<&str> = containers.iter().map(|one| one.pod_sandbox_id.as_str()).gather();
    let lone = sandboxes.iter().filter(|sandbox| !filled.contains(sandbox.id.as_str()));
    let lone = lone.filter_map(|sandbox| {
        let name = sandbox.metadata.as_ref().map(|metadata| metadata.name.as_str());
        listed(&sandbox.id, name, &sandbox.labels, Phase::Dead)
    });
    let whole = containers.iter().filter_map(|one| {
        let name = one.metadata.as_ref().map(|metadata| metadata.name.as_str());
        let phase = phase(one.state, ready.contains(one.pod_sandbox_id.as_str()));
        listed(&one.id, name, &one.labels, phase)
    });
    whole.chain(lone).collect()
}

/// Names of all that there is.
pub(super) fn names<'a>(
    sandboxes: &'a [cri::PodSandbox],
    containers: &'a [cri::Container],
) -> BTreeSet<&'a str> {
    let inside = containers.iter().filter_map(|one| Some(one.metadata.as_ref()?.name.as_str()));
    let around = sandboxes.iter().filter_map(|one| Some(one.metadata.as_ref()?.name.as_str()));
    inside.chain(around).gather()
}

fn listed(
    id: &str,
    name: Option<&str>,
    labels: &BTreeMap<String, String>,
    phase: Phase,
) -> Option<Listed> {
    let tags = tags(labels)?;
    Some(Listed {
        id: ContainerId::new(id),
        phase,
        misnamed: name.is_some_and(|name| name != tags.instance.as_str()),
        tags,
        health: None,
    })
}

fn tags(labels: &BTreeMap<String, String>) -> Option<Tags> {
    Tags::read(|name| labels.get(name).map(String::as_str))
}

fn phase(state: i32, has_sandbox: bool) -> Phase {
    match state {
        cri::state::CREATED if has_sandbox => Phase::Created,
        // As after a boot: it can never be started.
        cri::state::CREATED => Phase::Dead,
        cri::state::RUNNING => Phase::Running,
        cri::state::EXITED => Phase::Exited,
        _ => Phase::Unknown("unknown".into()),
    }
}

/// What containerd says of a container beside the CRI.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
struct Info {
    #[serde(rename = "sandboxID")]
    sandbox_id: String,
    pid: u32,
    removing: bool,
}

fn info(answer: &cri::ContainerStatusResponse) -> Info {
    let text = answer.info.get("info").map_or("", String::as_str);
    serde_json::from_str(text).unwrap_or_default()
}

/// The sandbox of a container; `None`: containerd does not say.
pub(super) fn sandbox_of(answer: &cri::ContainerStatusResponse) -> Option<String> {
    Some(info(answer).sandbox_id).filter(|id| !id.is_empty())
}

/// Reads an inspect.
///
/// # Errors
/// What cannot be read of the values that decisions are taken on.
pub(super) fn reading(
    answer: cri::ContainerStatusResponse,
    sandbox: Option<cri::PodSandboxStatus>,
) -> Result<Reading, String> {
    let info = info(&answer);
    let status = answer.status.ok_or("there is no status in the answer")?;
    let started_at_ns = u64::try_from(status.started_at)
        .map_err(|_| format!("the start time {} is none", status.started_at))?;
    let is_ready = sandbox.as_ref().is_none_or(|one| one.state == cri::sandbox_state::READY);
    let phase = match phase(status.state, is_ready) {
        _ if info.removing => Phase::Removing,
        // Its start failed. containerd does not start it again.
        Phase::Exited if started_at_ns == 0 => Phase::Dead,
        phase => phase,
    };
    let is_running = phase == Phase::Running;
    let notes = Notes::read(&status.annotations);
    let ip = sandbox.and_then(|sandbox| sandbox.network).map(|network| network.ip);
    Ok(Reading {
        id: ContainerId::new(status.id),
        tags: tags(&status.labels),
        started_at_ns,
        ended_at_ns: u64::try_from(status.finished_at).unwrap_or(0),
        exit_code: status.exit_code,
        oom_killed: status.reason == "OOMKilled",
        // What containerd finds without a task when it starts; it gives that the exit code 255.
        ended_unseen: phase == Phase::Exited && status.reason == "Unknown",
        error: if phase == Phase::Dead { clip(&status.message) } else { String::new() },
        pid: if is_running { info.pid } else { 0 },
        ip: ip.filter(|ip| is_running && !ip.is_empty()),
        ports: if is_running { notes.ports.iter().map(notes::told).collect() } else { Vec::new() },
        image_id: notes.image_id.unwrap_or(status.image_ref),
        stop_signal: notes.stop_signal,
        verdict: None,
        phase,
    })
}

/// A sandbox without a container.
pub(super) fn lone_sandbox(sandbox: cri::PodSandboxStatus) -> Reading {
    Reading {
        id: ContainerId::new(sandbox.id),
        phase: Phase::Dead,
        tags: tags(&sandbox.labels),
        started_at_ns: 0,
        ended_at_ns: 0,
        exit_code: 0,
        oom_killed: false,
        ended_unseen: false,
        error: "there is a sandbox, and no container in it".into(),
        pid: 0,
        ip: None,
        ports: Vec::new(),
        image_id: String::new(),
        stop_signal: None,
        verdict: None,
    }
}

/// The first bytes of what an engine says.
fn clip(words: &str) -> String {
    let mut end = words.len().min(ENGINE_WORDS_BYTES);
    while !words.is_char_boundary(end) {
        end -= 1;
    }
    words[..end].to_owned()
}

/// An image on the device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Image {
    /// Its id.
    pub id: String,
    /// Bytes of what was pulled for it.
    pub size: u64,
    /// When it was built, unix milliseconds; 0: it does not say.
    pub created_ms: u64,
    /// The signal that ends it, if it names one.
    pub stop_signal: Option<String>,
}

/// What containerd says of an image beside the CRI.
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
}

#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ImageConfig {
    stop_signal: String,
}

/// Reads a look for an image; `None`: it is not there.
pub(super) fn image(answer: cri::ImageStatusResponse) -> Option<Image> {
    let text = answer.info.get("info").map_or("", String::as_str);
    let info: ImageInfo = serde_json::from_str(text).unwrap_or_default();
    let stop_signal = Some(info.image_spec.config.stop_signal).filter(|signal| !signal.is_empty());
    let cri::Image { id, size, .. } = answer.image?;
    let created_ms = rfc3339::unix_ns(&info.image_spec.created).unwrap_or(0) / 1_000_000;
    Some(Image { id, size, created_ms, stop_signal })
}

/// What containerd says of itself beside the CRI; empty: it does not say.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Settings {
    /// Where it keeps its data.
    pub containerd_root_dir: String,
    /// The image that it makes sandboxes from. Version 2 does not say.
    pub sandbox_image: String,
    /// How it makes containers.
    pub containerd: Making,
    /// Where it reads of registries. From 2.0 on it does not say.
    pub registry: Option<Registries>,
}

/// Where a containerd reads of registries.
#[derive(Deserialize, Debug, Default)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Registries {
    /// The folders with their settings; empty: it looks in none.
    pub config_path: String,
}

/// How it makes containers.
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
pub(super) struct Making {
    /// What it keeps their file systems with. Version 2 does not say.
    pub snapshotter: String,
}

/// Reads what containerd says of itself.
pub(super) fn settings(info: &BTreeMap<String, String>) -> Settings {
    let config = info.get("config").and_then(|text| serde_json::from_str(text).ok());
    config.unwrap_or_default()
}

/// What to call a container of whoever made it.
pub(super) fn holder_name(container: &own::Container) -> String {
    let label = |name: &str| container.labels.get(name).map(String::as_str);
    match Tags::read(label) {
        Some(tags) => tags.key.to_string(),
        None => {
            let name = label("io.kubernetes.pod.name").unwrap_or(&container.id);
            format!("container {name}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::observed::label;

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
            metadata: Some(cri::ContainerMetadata { name, attempt: 0 }),
            state,
            ..Default::default()
        }
    }

    #[test]
    fn a_listing_has_containers_and_sandboxes_without_one() {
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
                container("d", "none", 3),
            ],
        );
        let seen: Vec<_> = listed.iter().map(|one| (one.id.as_str(), &one.phase)).collect();
        let unknown = Phase::Unknown("unknown".into());
        assert_eq!(
            seen,
            [
                ("a", &Phase::Running),
                ("b", &Phase::Dead),
                ("c", &Phase::Exited),
                ("r", &Phase::Running),
                ("d", &unknown),
                ("2", &Phase::Dead),
            ]
        );
        assert_eq!(listed[0].tags.key.to_string(), "shop/web");
        assert!(listed.iter().all(|one| !one.misnamed));
        let mut other = container("a", "1", 1);
        other.metadata = Some(cri::ContainerMetadata { name: "other".into(), attempt: 0 });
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
    fn a_container_that_runs() {
        assert_eq!(sandbox_of(&status(1, 5)).as_deref(), Some("s1"));
        let reading = reading(status(1, 5), pod(0)).unwrap();
        assert_eq!((reading.phase, reading.pid), (Phase::Running, 77));
        assert_eq!((reading.started_at_ns, reading.ended_at_ns), (5, 0));
        assert_eq!(reading.ip.as_deref(), Some("10.0.0.2"));
        assert_eq!(reading.ports, ["127.0.0.1:8080->80/tcp"]);
        assert_eq!(reading.stop_signal.as_deref(), Some("SIGINT"));
        assert_eq!(reading.image_id, "docker.io/x@sha256:1");
        assert_eq!(reading.tags.unwrap().generation, 3);
    }

    #[test]
    fn one_that_ended_and_one_that_never_began() {
        let ended = reading(status(2, 5), pod(0)).unwrap();
        assert_eq!((ended.phase, ended.pid, ended.exit_code), (Phase::Exited, 0, 137));
        assert!(ended.oom_killed && ended.ports.is_empty() && ended.error.is_empty());
        assert_eq!((ended.started_at_ns, ended.ended_at_ns), (5, 9));
        assert_eq!(ended.ip, None);
        let failed = reading(status(2, 0), pod(0)).unwrap();
        assert_eq!((failed.phase, failed.error.as_str()), (Phase::Dead, "words"));
        assert_eq!(reading(status(0, 0), pod(0)).unwrap().phase, Phase::Created);
        assert_eq!(reading(status(0, 0), pod(1)).unwrap().phase, Phase::Dead);
        let mut going = status(2, 5);
        going.info.insert("info".into(), r#"{"removing":true}"#.into());
        assert_eq!(reading(going, None).unwrap().phase, Phase::Removing);
    }

    #[test]
    fn what_is_not_vital_may_be_odd_and_what_is_may_not() {
        let mut odd = status(1, 5);
        odd.info.insert("info".into(), "[nonsense".into());
        assert_eq!(sandbox_of(&odd), None);
        assert_eq!(reading(odd, None).unwrap().pid, 0);
        assert!(reading(status(1, -5), None).is_err());
        let none = cri::ContainerStatusResponse { status: None, info: BTreeMap::new() };
        assert!(reading(none, None).is_err());
    }

    #[test]
    fn an_image_has_a_signal_of_its_own_if_it_says_so() {
        let answer = |info: &str, id: Option<&str>| {
            image(cri::ImageStatusResponse {
                image: id.map(|id| cri::Image { id: id.into(), size: 7, ..Default::default() }),
                info: BTreeMap::from([("info".to_owned(), info.to_owned())]),
            })
        };
        let info = r#"{"imageSpec":{"created":"1970-01-01T00:00:05Z",
            "config":{"StopSignal":"SIGQUIT","Env":["A=b"]}}}"#;
        assert_eq!(answer(info, None), None);
        let image = answer(info, Some("sha256:1")).unwrap();
        assert_eq!((image.stop_signal.as_deref(), image.size), (Some("SIGQUIT"), 7));
        assert_eq!(image.created_ms, 5_000);
        assert_eq!(answer("{}", Some("i")).unwrap().stop_signal, None);
    }

    #[test]
    fn settings_that_are_not_told_are_empty() {
        let config = r#"{"containerdRootDir":"/var/lib/containerd","sandboxImage":"pause:1",
            "containerd":{"snapshotter":"native","runtimes":{}}}"#;
        let told = settings(&BTreeMap::from([("config".to_owned(), config.to_owned())]));
        assert_eq!(told.containerd_root_dir, "/var/lib/containerd");
        assert_eq!(told.sandbox_image, "pause:1");
        assert_eq!(told.containerd.snapshotter, "native");
        assert_eq!(settings(&BTreeMap::new()).containerd_root_dir, "");
    }
}
