//! Lists the layers of an artifact in an OCI registry, and decides which file each layer becomes.

use serde::Deserialize;

use super::client::{Client, parse_json};
use super::error::{self, Result};
use super::listing::{BoundedList, Hash, Listing, Part, Placement, hex_digits, sha256_digest};
use crate::domain::protocol::catalog::ItemPull;
use crate::domain::spec::ItemKind;
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::status::ItemErrorReason;
use crate::util::text::quoted;

const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, \
    application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, \
    application/vnd.docker.distribution.manifest.list.v2+json";
/// The media type of the placeholder layer in an OCI artifact that has no files.
const EMPTY_LAYER: &str = "application/vnd.oci.empty.v1+json";
/// The media type of a layer with model weights (GGUF) in Docker's model format.
const GGUF_LAYER: &str = "application/vnd.docker.ai.gguf.v3";
/// The media type that `oras push` gives to every file by default, whether or not it is an archive.
const ORAS_DEFAULT_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const UNSUPPORTED_ENCODINGS: [&str; 6] = ["zstd", "xz", "bzip2", "bz2", "lz4", "encrypted"];
const MAX_NESTED_INDEXES: usize = 3;

/// An OCI manifest, which has `layers`, or an OCI index, which has `manifests`.
#[derive(Deserialize)]
struct Manifest {
    layers: Option<BoundedList<Descriptor>>,
    manifests: Option<BoundedList<Descriptor>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
    size: u64,
    annotations: Option<Annotations>,
    platform: Option<Platform>,
}

/// The OCI annotations of a layer that decide where it is stored. The others are not kept.
#[derive(Deserialize)]
struct Annotations {
    /// The file name in ModelPack and ModelKit artifacts.
    #[serde(rename = "org.cncf.model.filepath")]
    filepath: Option<String>,
    #[serde(rename = "org.opencontainers.image.title")]
    title: Option<String>,
    /// `true` for a directory that `oras push` has packed.
    #[serde(rename = "io.deis.oras.content.unpack")]
    unpack: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Platform {
    os: String,
    architecture: String,
}

/// Resolves the tag or digest of a model or knowledge base, and returns its OCI artifact's layers.
pub(super) fn list(client: &mut Client, pull: &ItemPull) -> Result<Listing> {
    if !pull.spec.files.is_empty() {
        return Err(error::invalid("spec.files needs a registry of type hf; remove that field"));
    }
    let is_official = pull.registry.host == DOCKER_HUB && !pull.spec.repo.contains('/');
    let repo = format!("v2/{}{}", if is_official { "library/" } else { "" }, pull.spec.repo);
    let reference = pull.spec.revision.as_deref().unwrap_or("latest");
    let (revision, mut manifest) = read_manifest(client, &repo, reference)?;
    for _ in 0..MAX_NESTED_INDEXES {
        let Some(choices) = manifest.manifests.take() else { break };
        let digest = format!("sha256:{}", select_manifest(&choices.into_vec()?)?.sha256()?);
        manifest = read_manifest(client, &repo, &digest)?.1;
    }
    let mut layers = manifest.layers.map_or(Ok(Vec::new()), BoundedList::into_vec)?;
    layers.retain(|layer| layer.media_type != EMPTY_LAYER);
    let placements = place_layers(&layers, pull.key.kind)?;
    let parts = layers.iter().zip(placements).map(|(layer, placement)| {
        let digits = layer.sha256()?;
        let url = client.url(&format!("{repo}/blobs/sha256:{digits}"))?;
        Ok(Part { url, hash: Hash::Sha256(digits), size: layer.size, placement })
    });
    let parts = parts.collect::<Result<_>>()?;
    Ok(Listing { is_floating: revision != reference, revision, parts })
}

/// Downloads an OCI manifest or index, and returns it with its verified digest.
fn read_manifest(client: &mut Client, repo: &str, reference: &str) -> Result<(String, Manifest)> {
    let mut read = || {
        let url = client.url(&format!("{repo}/manifests/{reference}"))?;
        let response = client.get(&url, &[("accept", MANIFEST_TYPES)])?;
        let announced = response.header("docker-content-digest").unwrap_or_default().to_owned();
        let body = response.into_bytes()?;
        let digest = sha256_digest(&body);
        let is_wrong = |expected: &str| expected.starts_with("sha256:") && expected != digest;
        if is_wrong(reference) || is_wrong(&announced) {
            let message = format!("the registry sent the wrong OCI manifest, with digest {digest}");
            return Err(error::new(ItemErrorReason::DigestMismatch, message));
        }
        Ok((digest, parse_json(&body)?))
    };
    read().map_err(error::failed_to(format!("read the OCI manifest for {reference}")))
}

/// Selects from an OCI index the manifest for this device's platform, or else the first manifest
/// that specifies no platform.
fn select_manifest(choices: &[Descriptor]) -> Result<&Descriptor> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        other => other,
    };
    let is_native = |one: &Platform| one.os == "linux" && one.architecture == architecture;
    let native = choices.iter().find(|choice| choice.platform.as_ref().is_some_and(is_native));
    native.or_else(|| choices.iter().find(|choice| choice.platform.is_none())).ok_or_else(|| {
        error::invalid(format_args!(
            "the OCI index has no manifest for linux/{architecture}; set spec.revision to the \
             digest of one of its manifests"
        ))
    })
}

fn place_layers(layers: &[Descriptor], kind: ItemKind) -> Result<Vec<Placement>> {
    let is_gguf = |layer: &Descriptor| kind == ItemKind::Model && layer.media_type == GGUF_LAYER;
    let shard_count = layers.iter().filter(|layer| is_gguf(layer)).count();
    let mut shard = 0;
    let place = |(index, layer): (usize, &Descriptor)| {
        if layer.is_archive()? {
            return Ok(Placement::Archive);
        }
        shard += usize::from(is_gguf(layer));
        Ok(Placement::File(match layer.file_name() {
            _ if is_gguf(layer) && shard_count == 1 => "model.gguf".to_owned(),
            Some(name) => name.to_owned(),
            // llama.cpp finds the shards of a model by this naming scheme.
            None if is_gguf(layer) => format!("model-{shard:05}-of-{shard_count:05}.gguf"),
            None if layers.len() == 1 => "model.bin".to_owned(),
            None => format!("layer-{index}"),
        }))
    };
    layers.iter().enumerate().map(place).collect()
}

impl Descriptor {
    fn sha256(&self) -> Result<String> {
        hex_digits(self.digest.strip_prefix("sha256:").unwrap_or(&self.digest), 64)
    }

    fn file_name(&self) -> Option<&str> {
        let Annotations { filepath, title, .. } = self.annotations.as_ref()?;
        let name = filepath.iter().chain(title).find(|name| !name.is_empty())?;
        Some(name.trim_start_matches("./"))
    }

    /// Returns true if the layer is an archive to unpack. Fails if its compression is unsupported.
    fn is_archive(&self) -> Result<bool> {
        let has_word = |word: &str| self.media_type.split(['/', '.', '+', '-']).any(|w| w == word);
        if has_word("tar") && UNSUPPORTED_ENCODINGS.into_iter().any(has_word) {
            return Err(error::invalid(format_args!(
                "layers of type {} are not supported; push the artifact with tar or tar+gzip",
                quoted(&self.media_type)
            )));
        }
        let is_oras_file = self.media_type == ORAS_DEFAULT_LAYER
            && self.file_name().is_some_and(|name| !name.ends_with(".tar"));
        let unpack = self.annotations.as_ref().and_then(|all| all.unpack.as_deref());
        Ok(unpack == Some("true") || (has_word("tar") && !is_oras_file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILEPATH: &str = "org.cncf.model.filepath";
    const TITLE: &str = "org.opencontainers.image.title";
    const ORAS_UNPACK: &str = "io.deis.oras.content.unpack";

    fn layer(media_type: &str, annotations: &[(&str, &str)]) -> Descriptor {
        let annotations = serde_json::from_value(annotations.iter().copied().collect()).unwrap();
        Descriptor { media_type: media_type.into(), annotations, ..Descriptor::default() }
    }

    fn names(layers: &[Descriptor]) -> Vec<String> {
        let name = |placement| match placement {
            Placement::File(path) => path,
            Placement::Archive => "unpacked".to_owned(),
        };
        place_layers(layers, ItemKind::Model).unwrap().into_iter().map(name).collect()
    }

    #[test]
    fn layers_are_named_or_unpacked_as_their_format_requires() {
        let model_pack = "application/vnd.cncf.model.weight.v1.raw";
        for (layer, expected) in [
            (layer(GGUF_LAYER, &[(FILEPATH, "smol.gguf")]), "model.gguf"),
            (layer(model_pack, &[(FILEPATH, "w/a.onnx"), (TITLE, "b")]), "w/a.onnx"),
            (layer("application/vnd.kitops.modelkit.model.v1.tar", &[(FILEPATH, "a")]), "unpacked"),
            (layer("application/vnd.docker.image.rootfs.diff.tar.gzip", &[]), "unpacked"),
            (layer(ORAS_DEFAULT_LAYER, &[(TITLE, "./a.txt")]), "a.txt"),
            (layer(ORAS_DEFAULT_LAYER, &[(TITLE, "a.tar")]), "unpacked"),
            (layer("text/plain", &[(TITLE, "docs"), (ORAS_UNPACK, "true")]), "unpacked"),
            (layer("application/vnd.starcoder", &[]), "model.bin"),
        ] {
            assert_eq!(names(&[layer]), [expected]);
        }
        let sharded = ["text/plain", GGUF_LAYER, GGUF_LAYER].map(|kind| layer(kind, &[]));
        let expected = ["layer-0", "model-00001-of-00002.gguf", "model-00002-of-00002.gguf"];
        assert_eq!(names(&sharded), expected);
    }

    #[test]
    fn unsupported_compression_is_rejected() {
        let zstd = layer("application/vnd.oci.image.layer.v1.tar+zstd", &[]);
        assert_eq!(zstd.is_archive().unwrap_err().reason, ItemErrorReason::InvalidContent);
    }
}
