//! The reconciler's request to create a container, and the labels, environment and networks that
//! follow from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AppNetwork, NewContainer};
use crate::domain::ids::{
    ContainerName, EngineKind, ImageId, Source, SpecHash, StoreId, Uid, WorkloadKey,
};
use crate::domain::runtime::container::{
    NamespaceOwner, app_network_name, iofog_network_name, label,
};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::runtime::redact::secret_names;
use crate::domain::spec::network::{DEFAULT_NETWORK, IOFOG_NETWORK};
use crate::domain::spec::{Attachment, Digest, Network, Port, WorkloadManifest};

/// A request to create a workload's container.
///
/// A large deploy queues one request per workload. The [`NewContainer`] for the engine is several
/// times larger, so a worker builds it only when the request runs.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateRequest {
    /// The name chosen in advance for the container.
    pub name: ContainerName,
    /// The manifest that the container runs.
    pub manifest: Arc<WorkloadManifest>,
    /// The ID of the image of an earlier container with the same spec, to reuse if it still exists.
    pub image_id: Option<ImageId>,
    /// The digest that the revision is pinned to. The container is then never created from its tag.
    pub digest: Option<Digest>,
    /// True if the container replaces one of the same revision, so that it keeps `image_id` even if
    /// the trust policy has changed.
    pub is_deployed: bool,
    /// The tag that an update removed from the image `image_id`. On Docker and Podman, bargee adds
    /// it back before it creates the container.
    pub former_tag: Option<String>,
    /// The host ports that must be free before the container is created.
    pub ports_to_check: Vec<Port>,
    /// The UID of the container's workload.
    pub uid: Uid,
    /// The application and name of the container's workload.
    pub key: WorkloadKey,
    /// The source that manages the workload, such as the manifests directory or the cluster.
    pub source: Source,
    /// The workload generation that the container runs.
    pub generation: u64,
    /// The hash of the container's revision, which may differ from the spec hash of `manifest`.
    pub spec_hash: SpecHash,
    /// True for a `bargee run --rm` job.
    pub auto_remove: bool,
    /// The running containers whose namespaces the new one joins.
    pub namespace_owners: Box<[NamespaceOwner]>,
    /// The GPUs that the agent has added to the CDI devices of `manifest`.
    pub gpus: Box<[String]>,
    /// The ID of the agent's local store.
    pub store: StoreId,
    /// The name of the node.
    pub node: String,
    /// The cluster's identifier, if the workload comes from a cluster.
    pub cluster_identifier: Option<String>,
    /// The kind of container engine, if it has been detected.
    pub engine: Option<EngineKind>,
}

impl CreateRequest {
    /// Returns the description of the container for the engine.
    pub fn build(&self) -> NewContainer {
        NewContainer {
            name: self.name.clone(),
            manifest: self.manifest.clone(),
            image_id: self.image_id.clone(),
            former_tag: self.former_tag.clone(),
            attach: None,
            labels: self.labels(),
            env: self.env(),
            networks: networks(self, &self.owner_labels().collect()),
            volume_prefix: volume_prefix(&self.key.application),
            ports_to_check: self.ports_to_check.clone(),
        }
    }

    /// Returns the labels that the container has in common with its application's networks.
    fn owner_labels(&self) -> impl Iterator<Item = (String, String)> {
        owned([
            (label::STORE, self.store.as_str()),
            (label::NODE, &self.node),
            (label::APPLICATION, self.key.application.as_str()),
        ])
    }

    fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::from_iter(self.manifest.labels.clone());
        labels.extend(self.owner_labels().chain(owned([
            (label::UID, self.uid.as_str()),
            (label::NAME, self.key.name.as_str()),
            (label::INSTANCE, self.name.as_str()),
            (label::GENERATION, &self.generation.to_string()),
            (label::SPEC_HASH, self.spec_hash.as_str()),
            (label::SOURCE, self.source.as_str()),
        ])));
        let optional = [
            (label::SECRETS, secret_names(&self.manifest.spec, self.source)),
            (label::AUTO_REMOVE, self.auto_remove.then(|| "true".to_owned())),
            (label::GPUS, (!self.gpus.is_empty()).then(|| self.gpus.join(","))),
            (label::CLUSTER, self.cluster_identifier.clone()),
            ("edgelet.iofog.org/runtime-engine", self.iofog_engine()),
            (label::NAMESPACE_OWNERS, NamespaceOwner::to_label(&self.namespace_owners)),
        ];
        labels.extend(optional.into_iter().filter_map(|(name, value)| Some((name.into(), value?))));
        labels
    }

    /// Returns the engine's name for an ioFog Controller's microservice. The name is not part of
    /// the manifest, which can be stored before the engine has been detected.
    fn iofog_engine(&self) -> Option<String> {
        let engine = self.engine.filter(|_| self.source == Source::Managed);
        engine.map(|engine| engine.as_str().to_owned())
    }

    fn env(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::from_iter(self.manifest.spec.env.clone());
        variables.extend(owned([
            ("BARGEE_UID", self.uid.as_str()),
            ("BARGEE_NAME", self.key.name.as_str()),
            ("BARGEE_APPLICATION", self.key.application.as_str()),
            ("BARGEE_NODE", &self.node),
            ("BARGEE_SOURCE", self.source.as_str()),
            ("BARGEE_ENGINE", self.engine.map_or("", EngineKind::as_str)),
        ]));
        variables.extend(self.iofog_engine().map(|name| ("EDGELET_RUNTIME_ENGINE".into(), name)));
        if self.source == Source::ControlPlane {
            variables.extend(owned([("CONTROLLER_UUID", self.uid.as_str())]));
        }
        variables
    }
}

/// Returns the networks that the container of `request` joins. `labels` are set on any of these
/// networks that the agent has to create.
fn networks(request: &CreateRequest, labels: &BTreeMap<String, String>) -> Vec<AppNetwork> {
    let CreateRequest { store, manifest, source, .. } = request;
    let WorkloadKey { application, name } = &manifest.key;
    let own_network = app_network_name(store, application);
    let own_aliases = [name.to_string(), format!("{name}.{application}")];
    let join = |key: &str, attachment: &Attachment| {
        let is_own = attachment.is_application_network(key);
        let is_iofog = *source == Source::Managed && key == IOFOG_NETWORK;
        // A microservice's bare name must not resolve in other applications.
        let own_aliases = if is_iofog { &[][..] } else { &own_aliases[..] };
        let aliases = attachment.aliases.iter().filter(|alias| !own_aliases.contains(alias));
        AppNetwork {
            name: match attachment.fixed_name(key) {
                Some(name) => name.to_owned(),
                None if is_own => own_network.clone(),
                None if is_iofog => iofog_network_name(store),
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
