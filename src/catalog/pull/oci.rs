//! Lists the layers of an artifact in an OCI registry, and decides which file each layer becomes.

use super::error::{self, Result};
use super::listing::{Hash, Listing, Part, Placement};
use crate::domain::protocol::catalog::ItemPull;
use crate::domain::spec::ItemKind;
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::registry::client::Client;
use crate::registry::{Descriptor, Platform, manifest};
use crate::util::text::quoted;

/// The media type of the placeholder layer in an OCI artifact that has no files.
const EMPTY_LAYER: &str = "application/vnd.oci.empty.v1+json";
/// The media type of a layer with model weights (GGUF) in Docker's model format.
const GGUF_LAYER: &str = "application/vnd.docker.ai.gguf.v3";
/// The media type that `oras push` gives to every file by default, whether or not it is an archive.
const ORAS_DEFAULT_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const UNSUPPORTED_ENCODINGS: [&str; 6] = ["zstd", "xz", "bzip2", "bz2", "lz4", "encrypted"];
/// The annotation with the file name in ModelPack and ModelKit artifacts.
const FILEPATH: &str = "org.cncf.model.filepath";
const TITLE: &str = "org.opencontainers.image.title";
/// The annotation that is `true` for a directory that `oras push` has packed.
const ORAS_UNPACK: &str = "io.deis.oras.content.unpack";

/// Resolves the tag or digest of a model or knowledge base, and returns its OCI artifact's layers.
pub(super) fn list(client: &mut Client, pull: &ItemPull) -> Result<Listing> {
    if !pull.spec.files.is_empty() {
        return Err(error::invalid("spec.files needs a registry of type hf; remove that field"));
    }
    let is_official = pull.registry.host == DOCKER_HUB && !pull.spec.repo.contains('/');
    let repo = format!("{}{}", if is_official { "library/" } else { "" }, pull.spec.repo);
    let reference = pull.spec.revision.as_deref().unwrap_or("latest");
    let mut read = |reference: &str| manifest::read(client, &repo, reference);
    let named = read(reference)?;
    let revision = named.descriptor.digest.to_string();
    let mut layers = named.for_platform(&Platform::native(), read)?.layers;
    layers.retain(|layer| layer.media_type != EMPTY_LAYER);
    let placements = place_layers(&layers, pull.key.kind)?;
    let parts = layers.iter().zip(placements).map(|(layer, placement)| Part {
        source: format!("v2/{repo}/blobs/{}", layer.digest),
        hash: Hash::Sha256(layer.digest.hex().to_owned()),
        size: layer.size,
        placement,
    });
    Ok(Listing { is_floating: revision != reference, revision, parts: parts.collect() })
}

fn place_layers(layers: &[Descriptor], kind: ItemKind) -> Result<Vec<Placement>> {
    let is_gguf = |layer: &Descriptor| kind == ItemKind::Model && layer.media_type == GGUF_LAYER;
    let shard_count = layers.iter().filter(|layer| is_gguf(layer)).count();
    let mut shard = 0;
    let place = |(index, layer): (usize, &Descriptor)| {
        if is_archive(layer)? {
            return Ok(Placement::Archive);
        }
        shard += usize::from(is_gguf(layer));
        Ok(Placement::File(match file_name(layer) {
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

fn file_name(layer: &Descriptor) -> Option<&str> {
    let mut names = [FILEPATH, TITLE].into_iter().filter_map(|key| layer.annotations.get(key));
    Some(names.find(|name| !name.is_empty())?.trim_start_matches("./"))
}

/// Returns true if `layer` is an archive to unpack. Fails if its compression is unsupported.
fn is_archive(layer: &Descriptor) -> Result<bool> {
    let has_word = |word: &str| layer.media_type.split(['/', '.', '+', '-']).any(|w| w == word);
    if has_word("tar") && UNSUPPORTED_ENCODINGS.into_iter().any(has_word) {
        return Err(error::invalid(format_args!(
            "layers of type {} are not supported; push the artifact with tar or tar+gzip",
            quoted(&layer.media_type)
        )));
    }
    let is_oras_file = layer.media_type == ORAS_DEFAULT_LAYER
        && file_name(layer).is_some_and(|name| !name.ends_with(".tar"));
    let is_packed = layer.annotations.get(ORAS_UNPACK).is_some_and(|value| value == "true");
    Ok(is_packed || (has_word("tar") && !is_oras_file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::status::ItemErrorReason;

    fn layer(media_type: &str, annotations: &[(&str, &str)]) -> Descriptor {
        let annotations = annotations.iter().map(|&(key, value)| (key.into(), value.into()));
        Descriptor { annotations: annotations.collect(), ..Descriptor::of(media_type, b"") }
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
        assert_eq!(is_archive(&zstd).unwrap_err().reason, ItemErrorReason::InvalidContent);
    }
}
