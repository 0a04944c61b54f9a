//! Creates the deltas from older images to a new one, and publishes them in its repository.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::apply::apply;
use super::artifact::{self, Delta, EMPTY_CONFIG};
use super::create::{PIECE_BYTES, write_delta};
use super::matching::Layer;
use crate::domain::spec::Digest;
use crate::os::random;
use crate::registry::error::invalid;
use crate::registry::{Compression, Descriptor, Platform, Repository, ResolvedImage, Result};

/// A delta must save this share of the compressed layer to be worth a device's extra work.
const MIN_SAVED_PERCENT: u64 = 20;

/// The result of [`publish`] for one layer that an older image lacks.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub struct LayerReport {
    /// The platform of both images, such as `linux/arm64`.
    pub platform: String,
    /// The tag or digest of the older image.
    pub from: String,
    /// The diff ID of the new layer.
    pub layer: Digest,
    /// The compressed size of the new layer.
    pub layer_bytes: u64,
    /// The size of the delta, if one was created.
    pub delta_bytes: Option<u64>,
    /// Whether the registry has a delta now.
    pub result: Outcome,
}

/// The result of publishing the delta for one layer.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Outcome {
    /// The delta was pushed.
    Published,
    /// The registry already had a delta between the two layers.
    Exists,
    /// The delta saves too little.
    TooLarge,
    /// No layer of the older image has a related file.
    Unrelated,
}

/// Publishes deltas to the image `version` from each of `older`, which are tags or digests, for
/// every Linux platform that both have. `note` gets a line of progress before each slow step.
///
/// The layers of one platform at a time are kept, uncompressed, in `$TMPDIR`.
pub fn publish(
    repository: &mut Repository,
    version: &str,
    older: &[&str],
    note: &mut dyn FnMut(&str),
) -> Result<Vec<LayerReport>> {
    let new_images = images(repository, version)?;
    let mut old_images = Vec::new();
    for &from in older {
        let images = images(repository, from)?;
        if !images.keys().any(|platform| new_images.contains_key(platform)) {
            return Err(invalid(format!("{from} and {version} have no Linux platform in common")));
        }
        old_images.push((from, images));
    }
    let mut reports = Vec::new();
    for (platform, new) in &new_images {
        let subject = &new.manifest.descriptor;
        let mut publisher = Publisher {
            existing: artifact::find(repository, &subject.digest)?,
            repository,
            scratch: Scratch::create()?,
            layers: BTreeMap::new(),
            pushed: Vec::new(),
        };
        for (from, images) in &old_images {
            let Some(old) = images.get(platform) else {
                note(&format!("{platform}: skipping {from}, which lacks this platform"));
                continue;
            };
            for (id, blob) in layers(new).filter(|(id, _)| !old.diff_ids.contains(id)) {
                note(&format!("{platform}: comparing layer {:.12} with {from}", id.hex()));
                let (result, delta_bytes) = publisher.push_delta(old, id, blob)?;
                reports.push(LayerReport {
                    platform: platform.clone(),
                    from: (*from).to_owned(),
                    layer: id.clone(),
                    layer_bytes: blob.size,
                    delta_bytes,
                    result,
                });
            }
        }
        publisher.attach_to(subject)?;
    }
    Ok(reports)
}

/// Returns the Linux images of the index or the single manifest `version`, by platform.
fn images(repository: &mut Repository, version: &str) -> Result<BTreeMap<String, ResolvedImage>> {
    let top = repository.manifest(version)?;
    let mut entries = top.manifests;
    if let Some(config) = &top.config {
        let platform: Platform = serde_json::from_slice(&repository.blob(config)?)
            .map_err(|error| invalid(format!("{version} is not a container image: {error}")))?;
        entries.push(Descriptor { platform: Some(platform), ..top.descriptor });
    }
    let mut images = BTreeMap::new();
    for entry in entries {
        if let Some(platform) = entry.platform.filter(|platform| platform.os == "linux") {
            // Builders disagree on whether to name the default variant.
            let name = platform.to_string().replace("arm64/v8", "arm64");
            images.insert(name, repository.resolve(entry.digest.as_str(), &platform)?);
        }
    }
    Ok(images)
}

fn layers(image: &ResolvedImage) -> impl Iterator<Item = (&Digest, &Descriptor)> {
    image.diff_ids.iter().zip(&image.manifest.layers)
}

/// Publishes the deltas for one platform's image.
struct Publisher<'a> {
    repository: &'a mut Repository,
    scratch: Scratch,
    /// The layers that have been downloaded, by diff ID.
    layers: BTreeMap<Digest, Layer>,
    existing: Vec<Delta>,
    pushed: Vec<Delta>,
}

impl Publisher<'_> {
    /// Pushes a delta to the layer `to` from the layer of `old` that has the most in common with
    /// it. Also returns the delta's size.
    fn push_delta(
        &mut self,
        old: &ResolvedImage,
        to: &Digest,
        blob: &Descriptor,
    ) -> Result<(Outcome, Option<u64>)> {
        for (id, blob) in layers(old).chain([(to, blob)]) {
            self.download(id, blob)?;
        }
        let new = &self.layers[to];
        let scores = old.diff_ids.iter().map(|id| (self.layers[id].overlap(new), id));
        let Some((1.., from)) = scores.max() else { return Ok((Outcome::Unrelated, None)) };
        for (deltas, outcome) in
            [(&self.existing, Outcome::Exists), (&self.pushed, Outcome::Published)]
        {
            if let Some(delta) = deltas.iter().find(|delta| (&delta.from, &delta.to) == (from, to))
            {
                return Ok((outcome, Some(delta.blob.size)));
            }
        }

        let (old, path) = (&self.layers[from], self.scratch.0.join("delta"));
        let mut out = Hashing::new(File::create(&path)?);
        write_delta(old, new, &mut out, PIECE_BYTES)?;
        let size = fs::metadata(&path)?.len();
        if size * 100 > blob.size * (100 - MIN_SAVED_PERCENT) {
            return Ok((Outcome::TooLarge, Some(size)));
        }
        // A device would notice a wrong delta too, but only after paying for it.
        let mut rebuilt = Hashing::new(io::sink());
        let applied = apply(File::open(&path)?, &old.tar, &mut rebuilt, u64::MAX);
        applied.map_err(|error| invalid(format!("failed to check the delta to {to}: {error}")))?;
        if rebuilt.digest() != *to {
            return Err(invalid(format!("the delta from {from} does not rebuild the layer {to}")));
        }
        let delta = Delta::new(from, to, out.digest(), size);
        self.repository.push_blob(&delta.blob, &path)?;
        self.pushed.push(delta);
        Ok((Outcome::Published, Some(size)))
    }

    fn download(&mut self, id: &Digest, blob: &Descriptor) -> Result<()> {
        let Entry::Vacant(entry) = self.layers.entry(id.clone()) else { return Ok(()) };
        let compression = Compression::of(&blob.media_type)?;
        let path = self.scratch.0.join(blob.digest.hex());
        self.repository.download(blob, &path, &mut |_| {})?;
        let tar = File::create_new(self.scratch.0.join(format!("layer-{}", id.hex())))?;
        let mut out = Hashing::new(&tar);
        io::copy(&mut compression.decompress(BufReader::new(File::open(&path)?))?, &mut out)?;
        fs::remove_file(&path)?;
        if out.digest() != *id {
            return Err(invalid(format!("layer {} does not have the diff ID {id}", blob.digest)));
        }
        entry.insert(Layer::index(tar)?);
        Ok(())
    }

    /// Makes the deltas that were pushed visible to devices.
    fn attach_to(self, subject: &Descriptor) -> Result<()> {
        if self.pushed.is_empty() {
            return Ok(());
        }
        let path = self.scratch.0.join("config");
        File::create(&path)?.write_all(EMPTY_CONFIG)?;
        self.repository.push_blob(&artifact::empty_config(), &path)?;
        self.repository.push_referrer(&artifact::manifest(subject, &self.pushed))
    }
}

/// A private temporary directory, which is deleted when this value is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn create() -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("bargee-delta-{:x}", random::number()?));
        DirBuilder::new().mode(0o700).create(&path).map_err(|error| {
            io::Error::new(error.kind(), format!("failed to create {}: {error}", path.display()))
        })?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Hashes everything that is written through it.
struct Hashing<W> {
    out: W,
    hasher: Sha256,
}

impl<W> Hashing<W> {
    fn new(out: W) -> Self {
        Self { out, hasher: Sha256::new() }
    }

    fn digest(self) -> Digest {
        Digest::finish(self.hasher)
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
