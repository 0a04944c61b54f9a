//! Decodes manifests of `kind: Node`, and renders a cluster's objects as manifests.

use std::collections::BTreeMap;

use serde_json::json;

use super::validate_set::ParseContext;
use super::workload::decode::label;
use super::workload::render::{self, Object};
use super::{enums, placement, schema};
use crate::domain::cluster::desired::{
    ClusterDocuments, ClusterRegistry, NodeSettings, WorkloadDocument, check_heartbeat, check_label,
};
use crate::domain::cluster::node_env;
use crate::domain::ids::NodeName;
use crate::domain::spec::{CaCertificate, Password, Registry, WorkloadManifest};
use crate::domain::time::Millis;
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

/// Decodes a manifest document of kind `Node`. If it is invalid, records a validation error and
/// returns `None`.
pub fn node(document: &Members, context: &mut ParseContext) -> Option<(NodeName, NodeSettings)> {
    let metadata = document.required("metadata", |field| node_metadata(field, context));
    let settings = document.or_default("spec", node_spec);
    let (name, labels) = metadata?;
    document.if_valid((name, NodeSettings { labels, ..settings }))
}

fn node_metadata(
    field: &Field,
    context: &mut ParseContext,
) -> Option<(NodeName, BTreeMap<String, String>)> {
    let members = field.members(&schema::NODE_METADATA)?;
    let labels = members.or_default("labels", labels);
    let name = members.required("name", node_name)?;
    let is_first = context.claim_node(&members.get("name")?, &name);
    members.if_valid((name, labels)).filter(|_| is_first)
}

fn node_spec(field: &Field) -> Option<NodeSettings> {
    let members = field.members(&schema::NODE)?;
    members.if_valid(NodeSettings {
        pool: members.optional("pool", label),
        bypass: members.or("bypass", false, enums::flag),
        test: members.or("test", false, enums::flag),
        heartbeat: members.optional("heartbeat", heartbeat),
        env: members.or_default("env", node_values),
        ..NodeSettings::default()
    })
}

fn node_values(field: &Field) -> Option<BTreeMap<String, String>> {
    let entries = field.mapping("a mapping such as {STORE_ID: 17}")?.all().map(|(key, value)| {
        value.parse("a string, number or boolean", |text| {
            node_env::check(key, text)?;
            Ok((key.to_owned(), text.to_owned()))
        })
    });
    entries.collect::<Vec<_>>().into_iter().collect()
}

/// Replaces each `{nodeEnv: KEY}` in a manifest with the node's value. Fails if `values` lacks one.
pub fn with_node_env(
    mut manifest: WorkloadManifest,
    values: &BTreeMap<String, String>,
) -> Result<WorkloadManifest, String> {
    if manifest.spec.node_env.is_empty() {
        return Ok(manifest);
    }
    for (name, key) in std::mem::take(&mut manifest.spec.node_env) {
        let value = values.get(&key).ok_or_else(|| format!("the node has no value for {key}"))?;
        manifest.spec.env.insert(name, value.clone());
    }
    manifest.json = render::manifest(&manifest.key, &manifest.labels, &manifest.spec).into();
    Ok(manifest)
}

fn heartbeat(field: &Field) -> Option<Millis> {
    let expected = "a duration such as 30s or 2m";
    field.parse(expected, |text| {
        let interval = Millis::parse(text);
        check_heartbeat(
            interval.ok_or_else(|| format!("must be {expected}, found {}", quoted(text)))?,
        )
    })
}

pub(super) fn node_name(field: &Field) -> Option<NodeName> {
    field.parse("a node name such as gateway-7", |text| {
        NodeName::parse(text).map_err(|rule| format!("{rule}, found {}", quoted(text)))
    })
}

/// Decodes the labels of a node or of a selector.
pub(super) fn labels(field: &Field) -> Option<BTreeMap<String, String>> {
    let entries = field.mapping("a mapping such as {site: oslo}")?.all().map(|(key, value)| {
        value.parse("a string, number or boolean", |text| {
            check_label(key, text)?;
            Ok((key.to_owned(), text.to_owned()))
        })
    });
    entries.collect::<Vec<_>>().into_iter().collect()
}

/// Converts a registry to the form kept in the cluster store.
pub fn registry(Registry { name, host, login, ca, insecure, .. }: Registry) -> ClusterRegistry {
    ClusterRegistry { name, host, login, ca: ca.map(CaCertificate::into_text), insecure }
}

/// Renders a cluster's objects as a manifest file that [`parse_for_cluster`] reads back. Each
/// document is one line of JSON, which is also valid YAML.
///
/// [`parse_for_cluster`]: super::parse_for_cluster
pub fn export(documents: &ClusterDocuments) -> String {
    let nodes = documents.nodes.iter().map(|(name, settings)| {
        let NodeSettings { labels, pool, bypass, test, heartbeat, env, .. } = settings;
        let metadata = Object::default().with("name", name).with("labels", labels);
        let spec = Object::default().with("pool", pool).with("bypass", bypass).with("test", test);
        let spec = spec.with("heartbeat", heartbeat.map(Millis::to_compact_string));
        let spec = spec.with("env", env);
        render::document("Node", metadata, spec)
    });
    let registries = documents.registries.iter().map(|registry| {
        let login = registry.login.as_ref();
        let password = login.and_then(|login| match &login.password {
            Password::File(path) => Some(json!({"file": path})),
            Password::Secret { name, .. } => Some(json!({"secret": name})),
            Password::Text(_) => None,
        });
        let spec = Object::default()
            .with("url", &registry.host)
            .with("username", login.map(|login| &login.username))
            .with("password", password)
            .with("ca", &registry.ca)
            .with("insecure", registry.insecure);
        render::document("Registry", Object::default().with("name", &registry.name), spec)
    });
    let workloads =
        documents.workloads.iter().map(|WorkloadDocument { manifest, placement, policy }| {
            let fields = placement::render(placement.as_ref(), policy);
            render::cluster_manifest(&manifest.key, &manifest.labels, &manifest.spec, fields)
        });
    nodes.chain(registries).chain(workloads).map(|json| format!("---\n{json}\n")).collect()
}
