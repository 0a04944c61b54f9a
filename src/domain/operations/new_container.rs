//! Builds the description of a container to create: its network, labels and environment.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{EngineKind, ImageId, Source, StoreId, WorkloadKey};
use crate::domain::ports;
use crate::domain::protocol::{AppNetwork, NewContainer};
use crate::domain::record::ContainerRecord;
use crate::domain::runtime::container::{app_network_name, label};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::runtime::redact::secret_names;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::network::DEFAULT_NETWORK;
use crate::domain::spec::{Attachment, Network, WorkloadManifest};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// Describes how to create `container` for a workload, on an engine of the given kind.
pub(crate) fn new_container(
    cx: &Cx,
    workload: &Workload,
    container: ContainerRecord,
    engine: Option<EngineKind>,
) -> NewContainer {
    let (env, mut manifest) = (&cx.env, workload.manifest_for_create());
    let (key, source) = (workload.key(), workload.record().source.as_str());
    let owner_labels = [
        (label::STORE, env.store.as_str()),
        (label::NODE, &env.node),
        (label::APPLICATION, key.application.as_str()),
    ];
    let (generation, hash) = (container.generation.to_string(), spec_hash(&manifest));
    let mut labels = manifest.labels.clone();
    labels.extend(owned(owner_labels).chain(owned([
        (label::UID, workload.uid().as_str()),
        (label::NAME, key.name.as_str()),
        (label::INSTANCE, container.name.as_str()),
        (label::GENERATION, &generation),
        (label::SPEC_HASH, hash.as_str()),
        (label::SOURCE, source),
    ])));
    let secrets = secret_names(&manifest.spec, workload.record().source);
    labels.extend(secrets.map(|names| (label::SECRETS.to_owned(), names)));
    if workload.is_auto_removed() {
        labels.extend(owned([(label::AUTO_REMOVE, "true")]));
    }
    if let Some(identifier) = env.cluster_store.as_deref().filter(|_| workload.is_from_cluster()) {
        labels.extend(owned([(label::CLUSTER, identifier)]));
    }
    let mut variables = manifest.spec.env.clone();
    variables.extend(owned([
        ("BARGEE_UID", workload.uid().as_str()),
        ("BARGEE_NAME", key.name.as_str()),
        ("BARGEE_APPLICATION", key.application.as_str()),
        ("BARGEE_NODE", &env.node),
        ("BARGEE_SOURCE", source),
        ("BARGEE_ENGINE", engine.map_or("", EngineKind::as_str)),
    ]));
    if workload.record().source == Source::ControlPlane {
        variables.extend(owned([("CONTROLLER_UUID", workload.uid().as_str())]));
    }
    let owner = manifest.spec.network.owner().and_then(|name| workload.running_network_owner(name));
    labels.extend(owner.map(|owner| (label::NETWORK_OWNER.to_owned(), owner.to_label())));
    let networks = networks(&env.store, &manifest, &owned(owner_labels).collect());
    let mut former_tag = None;
    if let Some(digest) = &container.repo_digest {
        former_tag = Some(manifest.spec.image.clone()).filter(|image| !image.contains('@'));
        Arc::make_mut(&mut manifest).spec.image.clone_from(digest);
    }
    NewContainer {
        name: container.name,
        image_id: container.image_id.map(ImageId::new),
        attach: None,
        former_tag,
        labels,
        env: variables,
        networks,
        volume_prefix: volume_prefix(&key.application),
        ports_to_check: ports::ports_to_check(cx, workload),
        manifest,
    }
}

/// Returns the networks that a container for `manifest` joins. `labels` are set on any of these
/// networks that the agent has to create.
fn networks(
    store: &StoreId,
    manifest: &WorkloadManifest,
    labels: &BTreeMap<String, String>,
) -> Vec<AppNetwork> {
    let WorkloadKey { application, name } = &manifest.key;
    let own_network = app_network_name(store, application);
    let own_aliases = [name.to_string(), format!("{name}.{application}")];
    let join = |key: &str, attachment: &Attachment| {
        let is_own = attachment.is_application_network(key);
        let aliases = attachment.aliases.iter().filter(|alias| !own_aliases.contains(alias));
        AppNetwork {
            name: match attachment.fixed_name(key) {
                Some(name) => name.to_owned(),
                None if is_own => own_network.clone(),
                None => format!("{own_network}.{key}"),
            },
            labels: (!attachment.external).then(|| labels.clone()),
            aliases: own_aliases.iter().chain(aliases).cloned().collect(),
            addresses: attachment.addresses.clone(),
            options: (!attachment.external && !is_own).then(|| attachment.options.clone()),
        }
    };
    let mut networks: Vec<AppNetwork> = match &manifest.spec.network {
        Network::Bridge => vec![join(DEFAULT_NETWORK, &Attachment::default())],
        Network::Named(name) => {
            vec![join(name, &Attachment { external: true, ..Attachment::default() })]
        }
        other => other.attachments().map(|(key, attachment)| join(key, attachment)).collect(),
    };
    networks.sort_by_key(|network| network.addresses.mac.is_none());
    networks
}

fn owned<const N: usize>(pairs: [(&str, &str); N]) -> impl Iterator<Item = (String, String)> {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()))
}
