//! Decodes an edgelet `Microservice` manifest into a workload in the application named `edgelet`.

use super::image_source;
use crate::domain::ids::DnsLabel;
use crate::manifest::microservice::{self, Format, Volume, VolumeType};
use crate::manifest::translate::{self, Pair, copy, copy_given, given, list, mapping, text};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::workload::decode::{Document, label};
use crate::yaml::Node;
use crate::yaml::field::{Field, Members, Schema};

/// The application that edgelet puts all local microservices in.
const APPLICATION: &str = "edgelet";

/// The keys allowed under `metadata`. As in edgelet, `namespace` is accepted and has no effect.
const METADATA: Schema = Schema { path: "metadata", keys: &["name", "namespace", "labels"] };

/// The keys allowed under `spec`. As in edgelet, `config` is accepted and has no effect.
const SPEC: Schema = Schema {
    path: "spec",
    keys: &["image", "registry", "schedule", "config", "models", "knowledge", "container"],
};

const CONTAINER: Schema = Schema {
    path: "spec.container",
    keys: &[
        "env",
        "ports",
        "volumes",
        "entrypoint",
        "commands",
        "workingDir",
        "hostNetworkMode",
        "isPrivileged",
        "runAsUser",
        "runAsGroup",
        "readOnlyRootFilesystem",
        "ipcMode",
        "pidMode",
        "platform",
        "runtime",
        "cdiDevices",
        "capAdd",
        "capDrop",
        "annotations",
        "sysctls",
        "ulimits",
        "devices",
        "tmpfs",
        "shmSize",
        "extraHosts",
        "cpuSetCpus",
        "cpus",
        "memoryLimit",
        "memoryReservation",
        "memorySwap",
        "healthCheck",
    ],
};

/// Decodes a `Microservice` document, whose top-level entries are `document`. If it is invalid,
/// records validation errors.
pub fn microservice(
    root: &Field,
    document: &Members,
    context: &mut ParseContext,
) -> Option<Document> {
    let [metadata_field, spec_field] = ["metadata", "spec"].map(|key| document.required_field(key));
    let (metadata_field, spec_field) = (metadata_field?, spec_field?);
    let (metadata, spec) = (metadata_field.members(&METADATA), spec_field.members(&SPEC));
    let (metadata, spec) = (metadata?, spec?);
    let name = metadata.required("name", label);
    let image = spec.required_field("image").and_then(|image| {
        Some(image_source(&image, given(&spec, "registry"), context)?.pairs(&image))
    });

    let mut pairs = vec![("schedule", copy_given(&spec, "schedule"))];
    pairs.extend(microservice::catalog_mounts(&spec, Format::Edgelet));
    let container_field = given(&spec, "container");
    let container = container_field.as_ref().and_then(|field| field.members(&CONTAINER));
    if let Some(container) = &container {
        pairs.extend(container_pairs(container, name.as_ref()));
    }
    pairs.extend(image?);

    let annotations = container.and_then(|container| given(&container, "annotations"));
    let metadata = [
        ("name", Some(text(&metadata.get("name")?, name?))),
        ("application", Some(text(&metadata_field, APPLICATION))),
        ("labels", labels(&[annotations, given(&metadata, "labels")])),
    ];
    let sections = (mapping(&metadata_field, metadata), mapping(&spec_field, pairs));
    translate::decode(root, "Workload", sections, context)
}

/// Translates `spec.container`. `name` is `None` if the microservice's name is invalid.
fn container_pairs(container: &Members, name: Option<&DnsLabel>) -> Vec<Pair<'static>> {
    // All workloads of an application share one namespace for volumes, so add a prefix. A
    // microservice's name has no `_` or `.`, so private and shared volume names cannot collide.
    let source = |volume: Volume| match volume.kind {
        VolumeType::Bind => Ok(volume.name.to_owned()),
        VolumeType::Private => {
            Ok(format!("{}.{}", name.map_or(APPLICATION, DnsLabel::as_str), volume.name))
        }
        VolumeType::Shared => Ok(format!("shared_{}", volume.name)),
        VolumeType::VolumeMount => {
            Err("only the ioFog Controller can define a volumeMount; use type bind".to_owned())
        }
    };
    let ports = given(container, "ports").map(|field| microservice::ports(&field, Format::Edgelet));
    let volumes = given(container, "volumes")
        .map(|field| list(&field, microservice::volumes(&field, Format::Edgelet, source)));
    let mut pairs = microservice::container(container, Format::Edgelet);
    pairs.extend([("ports", ports), ("volumes", volumes)]);
    pairs
}

/// Merges the YAML mappings in `fields` into a workload's labels. Later mappings take precedence.
fn labels(fields: &[Option<Field>]) -> Option<Node> {
    let mappings = fields.iter().flatten().filter_map(|field| field.mapping("a mapping"));
    let pairs = mappings.flat_map(|members| members.all());
    let pairs = pairs.map(|(key, value)| (key, Some(copy(&value))));
    Some(mapping(fields.iter().flatten().next_back()?, pairs))
}
