//! Builds the description of a container to create: its network, labels and environment.

use std::collections::BTreeMap;

use crate::domain::ids::{ContainerName, EngineKind, WorkloadKey};
use crate::domain::protocol::operation::{AppNetwork, NewContainer};
use crate::domain::record::WorkloadRecord;
use crate::domain::runtime::container::{app_network_name, label};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::runtime::redact::secret_names;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::workload::Network;
use crate::domain::state::Cx;

/// Describes the container to create for `record`, on an engine of the given kind.
pub(crate) fn new_container(
    cx: &Cx,
    record: &WorkloadRecord,
    name: ContainerName,
    engine: Option<EngineKind>,
) -> NewContainer {
    let manifest = &record.manifest;
    let key = &manifest.key;
    let (network_name, labels) = match &manifest.spec.network {
        Network::Bridge => {
            let name = app_network_name(&cx.env.store, &key.application);
            (Some(name), Some(network_labels(cx, key)))
        }
        Network::Named(name) => (Some(name.clone()), None),
        Network::Host | Network::None => (None, None),
    };
    let network = network_name.map(|name| AppNetwork {
        name,
        labels,
        aliases: vec![key.name.to_string(), format!("{}.{}", key.name, key.application)],
    });
    let mut labels = container_labels(cx, record, &name);
    labels.extend(secret_names(&manifest.spec).map(|names| (label::SECRETS.to_owned(), names)));
    NewContainer {
        labels,
        env: environment(cx, record, engine),
        name,
        manifest: manifest.clone(),
        image_id: None,
        network,
        volume_prefix: volume_prefix(&key.application),
        ports_to_check: Vec::new(),
    }
}

fn network_labels(cx: &Cx, key: &WorkloadKey) -> BTreeMap<String, String> {
    [
        (label::STORE.to_owned(), cx.env.store.to_string()),
        (label::NODE.to_owned(), cx.env.node.clone()),
        (label::APPLICATION.to_owned(), key.application.to_string()),
    ]
    .into_iter()
    .collect()
}

fn container_labels(
    cx: &Cx,
    record: &WorkloadRecord,
    name: &ContainerName,
) -> BTreeMap<String, String> {
    let key = &record.manifest.key;
    let hash = spec_hash(&record.manifest);
    let mut labels = record.manifest.labels.clone();
    labels.extend(
        [
            (label::UID, record.uid.to_string()),
            (label::APPLICATION, key.application.to_string()),
            (label::NAME, key.name.to_string()),
            (label::INSTANCE, name.to_string()),
            (label::GENERATION, record.generation.to_string()),
            (label::SPEC_HASH, hash.to_string()),
            (label::STORE, cx.env.store.to_string()),
            (label::NODE, cx.env.node.clone()),
            (label::SOURCE, record.source.as_str().to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    labels
}

fn environment(
    cx: &Cx,
    record: &WorkloadRecord,
    engine: Option<EngineKind>,
) -> BTreeMap<String, String> {
    let key = &record.manifest.key;
    let engine = engine.map_or("", EngineKind::as_str);
    let mut env = record.manifest.spec.env.clone();
    env.extend(
        [
            ("BARGEE_UID", record.uid.to_string()),
            ("BARGEE_NAME", key.name.to_string()),
            ("BARGEE_APPLICATION", key.application.to_string()),
            ("BARGEE_NODE", cx.env.node.clone()),
            ("BARGEE_SOURCE", record.source.as_str().to_owned()),
            ("BARGEE_ENGINE", engine.to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    env
}
