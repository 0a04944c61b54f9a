//! Converts containerd's containers to the Docker format that the tests use. The conformance suite
//! checks these values against what the containers themselves report.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::ids::{ContainerName, DnsLabel, WorkloadKey};
use bargee::domain::protocol::NewContainer;
use bargee::domain::runtime::container::label;
use bargee::domain::runtime::{ContainerDetails, ContainerState, OwnerLabels};
use bargee::domain::spec::{Network, Spec, WorkloadManifest};
use bargee::engine::Engine;
use serde_json::{Value, json};

use super::docker_api::Container;
use super::engine::IMAGE;

/// Returns a node's containers sorted by workload and ID, or an empty list if the engine does not
/// respond.
pub fn containers(engine: &Engine, node: &str) -> Vec<Container> {
    let mut all = engine.list().unwrap_or_default();
    all.retain(|item| item.labels.node == node);
    let mut all: Vec<_> =
        all.iter().filter_map(|item| container(engine, item.id.as_str())).collect();
    all.sort_by(|a, b| (&a.workload, &a.id).cmp(&(&b.workload, &b.id)));
    all
}

/// Returns the container with this ID, or `None` if it does not exist.
pub fn container(engine: &Engine, id: &str) -> Option<Container> {
    engine.inspect(id).ok()?.map(to_docker_format)
}

fn to_docker_format(details: ContainerDetails) -> Container {
    let status = match &details.state {
        ContainerState::Created => "created",
        ContainerState::Running => "running",
        ContainerState::Exited => "exited",
        _ => "dead",
    };
    let labels = details.labels.as_deref().map_or(Value::Null, labels);
    let text = |label: &str| labels[label].as_str().unwrap_or_default().to_owned();
    let workload = text(label::NAME);
    let inspect = json!({
        "Name": text(label::INSTANCE),
        "Config": {"Labels": labels},
        "HostConfig": {"NetworkMode": ""},
        "NetworkSettings": {"Networks": {}},
        "State": {"Pid": details.pid, "ExitCode": details.exit_code},
        "Image": details.image_id,
    });
    Container {
        id: details.id.to_string(),
        workload,
        started_at: details.started_at_ns.to_string(),
        finished_at: details.ended_at_ns.to_string(),
        status: status.to_owned(),
        inspect,
    }
}

fn labels(tags: &OwnerLabels) -> Value {
    json!({
        label::UID: tags.uid.as_str(),
        label::APPLICATION: tags.key.application.as_str(),
        label::NAME: tags.key.name.as_str(),
        label::INSTANCE: tags.container_name.as_str(),
        label::GENERATION: tags.generation.to_string(),
        label::SPEC_HASH: tags.spec_hash.as_str(),
        label::STORE: tags.store.as_str(),
        label::NODE: tags.node,
        label::SOURCE: "local",
    })
}

/// Creates and starts a sleeping container with this name and these labels, and returns its ID.
pub fn run(engine: &Engine, name: &str, labels: BTreeMap<String, String>) -> String {
    let mut spec = Spec::new(IMAGE);
    spec.command = Some(["sleep", "100000"].map(str::to_owned).into());
    spec.network = Network::Host;
    let placeholder = || DnsLabel::parse("some").unwrap();
    let key = WorkloadKey { application: placeholder(), name: placeholder() };
    let workload_manifest =
        WorkloadManifest { key, labels: Default::default(), spec, json: "{}".into() };
    let new = NewContainer {
        name: ContainerName::new(name),
        manifest: Arc::new(workload_manifest),
        image_id: None,
        attach: None,
        former_tag: None,
        labels,
        env: BTreeMap::new(),
        networks: Vec::new(),
        volume_prefix: String::new(),
        ports_to_check: Vec::new(),
    };
    let id = engine.create(&new).unwrap();
    engine.start(&id).unwrap();
    id.to_string()
}
