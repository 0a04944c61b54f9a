//! What a containerd says, in the words in which tests read a Docker. The conformance suite holds
//! them against what the containers themselves say.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::declared::{Declared, Network, Spec};
use bargee::domain::effect::NewContainer;
use bargee::domain::names::{InstanceName, Key, Label};
use bargee::domain::observed::{Phase, Reading, Tags, label};
use bargee::engine::Engine;
use serde_json::{Value, json};

use super::docker_api::Container;
use super::engine::IMAGE;

/// All containers of a node, by workload and id; nothing when the engine does not answer.
pub fn containers(engine: &Engine, node: &str) -> Vec<Container> {
    let mut all = engine.list().unwrap_or_default();
    all.retain(|one| one.tags.node == node);
    let mut all: Vec<_> = all.iter().filter_map(|one| container(engine, one.id.as_str())).collect();
    all.sort_by(|a, b| (&a.workload, &a.id).cmp(&(&b.workload, &b.id)));
    all
}

/// One container, unless it is gone.
pub fn container(engine: &Engine, id: &str) -> Option<Container> {
    engine.inspect(id).ok()?.map(told)
}

fn told(reading: Reading) -> Container {
    let status = match &reading.phase {
        Phase::Created => "created",
        Phase::Running => "running",
        Phase::Exited => "exited",
        _ => "dead",
    };
    let labels = reading.tags.as_ref().map_or(Value::Null, labels);
    let text = |label: &str| labels[label].as_str().unwrap_or_default().to_owned();
    let workload = text(label::NAME);
    let inspect = json!({
        "Name": text(label::INSTANCE),
        "Config": {"Labels": labels},
        "HostConfig": {"NetworkMode": ""},
        "NetworkSettings": {"Networks": {}},
        "State": {"Pid": reading.pid, "ExitCode": reading.exit_code},
        "Image": reading.image_id,
    });
    Container {
        id: reading.id.to_string(),
        workload,
        started_at: reading.started_at_ns.to_string(),
        finished_at: reading.ended_at_ns.to_string(),
        status: status.to_owned(),
        inspect,
    }
}

fn labels(tags: &Tags) -> Value {
    json!({
        label::UID: tags.uid.as_str(),
        label::APPLICATION: tags.key.application.as_str(),
        label::NAME: tags.key.name.as_str(),
        label::INSTANCE: tags.instance.as_str(),
        label::GENERATION: tags.generation.to_string(),
        label::SPEC_HASH: tags.spec_hash.as_str(),
        label::STORE: tags.store.as_str(),
        label::NODE: tags.node,
        label::SOURCE: "local",
    })
}

/// Makes a container called `name` with these labels that sleeps, and starts it; its id.
pub fn run(engine: &Engine, name: &str, labels: BTreeMap<String, String>) -> String {
    let mut spec = Spec::new(IMAGE);
    spec.command = Some(["sleep", "100000"].map(str::to_owned).into());
    spec.network = Network::Host;
    let some = || Label::parse("some").unwrap();
    let key = Key { application: some(), name: some() };
    let declared = Declared { key, labels: BTreeMap::new(), spec, manifest: "{}".into() };
    let new = NewContainer {
        name: InstanceName::new(name),
        declared: Arc::new(declared),
        image_id: None,
        labels,
        env: BTreeMap::new(),
        network: None,
        volume_prefix: String::new(),
        ports_to_check: Vec::new(),
    };
    let id = engine.create(&new).unwrap();
    engine.start(&id).unwrap();
    id.to_string()
}
