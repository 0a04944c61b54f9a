//! Keeps the agent's image downloads on disk until the engine has the image safely.
//!
//! Each repository has a directory in `downloads`, so that a download is not lost when a tag moves
//! or another version is deployed. One pull at a time uses it. After a crash or a power cut, each
//! part is safe to use for its own reason:
//!
//! | Path | Content | Why it is safe |
//! |---|---|---|
//! | `manifests/` | Manifests and configurations | They are verified whenever they are read. |
//! | `manifests/*.*` | Notes for the next attempt | They are empty, or replaced atomically. |
//! | `blobs/` | Layers and deltas | The registry client knows how much of each was synced. |
//! | `layers/` | Layers to load, by diff ID | They are verified and synced before they move here. |
//! | `scratch/` | Exported and half-written layers | It is emptied before use. |

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use crate::domain::runtime::{ResourceUser, UserName};
use crate::domain::spec::Digest;
use crate::domain::spec::image_ref::{normalize, repository_of};
use crate::domain::spec::trust::Signer;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::{atomic_file, clock, disk};
use crate::registry::Compression;

const MANIFESTS: &str = "manifests";
const BLOBS: &str = "blobs";
const LAYERS: &str = "layers";
const SCRATCH: &str = "scratch";
const LINK_BROKEN: &str = "link.broken";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const BUFFER_BYTES: usize = 256 << 10;

/// The staging directories of all repositories.
#[derive(Debug)]
pub struct Downloads {
    root: PathBuf,
    /// The directories that are in use, each with the local images that its pull reads.
    in_use: Mutex<BTreeMap<PathBuf, Vec<ResourceUser>>>,
}

/// The staging directory of one repository, which no other pull can use until this is dropped.
#[derive(Debug)]
pub struct Staging<'a> {
    downloads: &'a Downloads,
    directory: PathBuf,
    cancel: &'a Cancel,
}

impl Downloads {
    pub fn new(data_dir: &Path) -> Self {
        let root = data_dir.join("downloads");
        Self { root, in_use: Mutex::default() }
    }

    fn directory(&self, image: &str) -> PathBuf {
        self.root.join(Digest::of(repository_of(image).as_bytes()).hex())
    }

    /// Returns the directory in which the registry client caches the manifests of `image`. Using it
    /// needs no lock.
    pub fn manifests(&self, image: &str) -> PathBuf {
        self.directory(image).join(MANIFESTS)
    }

    /// Returns true if a download from the repository of `image` has begun and not finished.
    pub fn is_unfinished(&self, image: &str) -> bool {
        self.directory(image).join(BLOBS).is_dir()
    }

    /// Returns the diff IDs of the layers of the repository of `image` that are ready to be loaded.
    pub fn staged_layers(&self, image: &str) -> Vec<Digest> {
        let files = entries(&self.directory(image).join(LAYERS));
        let diff_id =
            |file: &PathBuf| Digest::parse(&format!("sha256:{}", file.file_name()?.display()));
        files.iter().filter_map(diff_id).collect()
    }

    /// Makes [`Self::is_unfinished`] return true, also after a restart, because the engine's
    /// download of `image` was interrupted.
    pub fn mark_unfinished(&self, image: &str) {
        let blobs = self.directory(image).join(BLOBS);
        if let Err(error) = atomic_file::create_private_directory(&blobs) {
            log::warn!("failed to create {}: {error}", blobs.display());
        }
    }

    /// Waits until no other pull uses the directory of `image`. Returns `None` if canceled. Writes
    /// nothing.
    pub fn lock<'a>(&'a self, image: &str, cancel: &'a Cancel) -> Option<Staging<'a>> {
        loop {
            let staging = self.try_lock(image, cancel);
            if staging.is_some() || !cancel.sleep(Duration::from_millis(limits::PULL_PROGRESS_MS)) {
                return staging;
            }
        }
    }

    /// Like [`Self::lock`], but returns `None` instead of waiting.
    pub fn try_lock<'a>(&'a self, image: &str, cancel: &'a Cancel) -> Option<Staging<'a>> {
        let (directory, mut in_use) = (self.directory(image), self.in_use.lock());
        if in_use.contains_key(&directory) {
            return None;
        }
        in_use.insert(directory.clone(), Vec::new());
        Some(Staging { downloads: self, directory, cancel })
    }

    /// Returns the local images that running downloads build on, and that must not be pruned.
    pub fn resource_users(&self) -> Vec<ResourceUser> {
        self.in_use.lock().values().flatten().cloned().collect()
    }

    /// Deletes the downloads that have been unused for `min_age_ms`, except those from the
    /// repositories of the images that `wanted` returns.
    pub fn expire(&self, min_age_ms: u64, wanted: impl FnOnce() -> Vec<String>) {
        let mut old = entries(&self.root);
        old.retain(|directory| age_ms(directory).is_some_and(|age| age >= min_age_ms));
        if old.is_empty() {
            return;
        }
        let wanted: Vec<PathBuf> = wanted().iter().map(|image| self.directory(image)).collect();
        let in_use = self.in_use.lock();
        for directory in old.iter().filter(|it| !wanted.contains(it) && !in_use.contains_key(*it)) {
            log::info!("deleting the unfinished image download {}", directory.display());
            remove_tree(directory);
        }
    }
}

impl Staging<'_> {
    fn manifests(&self) -> PathBuf {
        self.directory.join(MANIFESTS)
    }

    /// Returns the path to which the layer or delta with this digest is downloaded.
    pub fn blob(&self, digest: &Digest) -> PathBuf {
        self.directory.join(BLOBS).join(digest.hex())
    }

    /// Returns the path of a layer that is ready to be loaded: a tar archive, possibly with gzip.
    pub fn layer(&self, diff_id: &Digest) -> PathBuf {
        self.directory.join(LAYERS).join(diff_id.hex())
    }

    pub fn scratch(&self) -> PathBuf {
        self.directory.join(SCRATCH)
    }

    /// Returns true if any blob or layer has been downloaded, even in part.
    fn has_data(&self) -> bool {
        let files = [BLOBS, LAYERS].into_iter().flat_map(|it| entries(&self.directory.join(it)));
        files.filter_map(|file| fs::metadata(file).ok()).any(|metadata| metadata.len() > 0)
    }

    /// Records whether an attempt has ended because the link broke after the agent had reached the
    /// registry.
    pub fn set_link_broken(&self, is_broken: bool) {
        let path = self.manifests().join(LINK_BROKEN);
        let _ = if is_broken { File::create(path).map(drop) } else { fs::remove_file(path) };
    }

    /// Returns true if the agent has begun a download that the engine could not continue.
    pub fn has_begun(&self) -> bool {
        self.has_data() || self.manifests().join(LINK_BROKEN).exists()
    }

    /// Returns how many bytes may still be staged. Some space is left for the agent's own state.
    pub fn free_bytes(&self) -> io::Result<u64> {
        Ok(disk::free_bytes(self.file_system())?
            .saturating_sub(limits::DOWNLOAD_DISK_RESERVE_BYTES))
    }

    /// Returns a directory that exists and is on the file system of the staged files.
    pub fn file_system(&self) -> &Path {
        self.directory.ancestors().find(|path| path.exists()).unwrap_or(&self.directory)
    }

    /// Creates the directories for a download, which also postpones their expiry.
    pub fn prepare(&self) -> io::Result<()> {
        self.delete_scratch();
        let directories = [BLOBS, LAYERS, SCRATCH].map(|name| self.directory.join(name));
        directories.iter().try_for_each(|it| atomic_file::create_private_directory(it))
    }

    pub fn delete_scratch(&self) {
        remove_tree(&self.scratch());
    }

    /// Protects the local images `ids` from pruning for as long as the pull of `image` runs.
    pub fn protect(&self, image: &str, ids: impl Iterator<Item = String>) {
        let name = UserName::Pull(image.to_owned());
        let users = ids.map(|image| ResourceUser { name: name.clone(), image, volumes: vec![] });
        self.downloads.in_use.lock().entry(self.directory.clone()).or_default().extend(users);
    }

    /// Stages what `fill` writes as the layer `diff_id`. Fails if that is longer than `max_bytes`
    /// or has another digest.
    pub fn write_layer(
        &self,
        diff_id: &Digest,
        max_bytes: u64,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.scratch().join("layer");
        let file = BufWriter::with_capacity(BUFFER_BYTES, File::create(&path)?);
        self.verify(diff_id, file, max_bytes, fill)?;
        self.move_to_layers(&path, diff_id)
    }

    /// Stages the tar archive `path`, which may be compressed with gzip, as the layer `diff_id`.
    /// Fails if its content has another digest.
    pub fn add_layer(&self, path: &Path, diff_id: &Digest) -> io::Result<()> {
        self.verify_file(path, diff_id)?;
        self.move_to_layers(path, diff_id)
    }

    /// Deletes a staged layer if the disk has damaged it.
    pub fn delete_if_damaged(&self, diff_id: &Digest) {
        let path = self.layer(diff_id);
        if self.verify_file(&path, diff_id).is_err() && !self.cancel.is_cancelled() {
            let _ = fs::remove_file(path);
        }
    }

    fn verify_file(&self, path: &Path, diff_id: &Digest) -> io::Result<()> {
        let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
        let is_gzip = file.fill_buf()?.starts_with(&GZIP_MAGIC);
        let compression = if is_gzip { Compression::Gzip } else { Compression::None };
        let mut tar: Box<dyn Read> = compression.decompress(file)?;
        self.verify(diff_id, io::sink(), u64::MAX, |out| io::copy(&mut tar, out).map(drop))
    }

    fn verify(
        &self,
        diff_id: &Digest,
        out: impl Write,
        room: u64,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut writer = LayerWriter { out, hasher: Sha256::new(), room, cancel: self.cancel };
        fill(&mut writer)?;
        writer.flush()?;
        let actual = Digest::finish(writer.hasher);
        if actual == *diff_id {
            return Ok(());
        }
        let text = format!("the layer has the digest {actual}, but the image names {diff_id}");
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }

    fn move_to_layers(&self, path: &Path, diff_id: &Digest) -> io::Result<()> {
        File::open(path)?.sync_all()?;
        fs::rename(path, self.layer(diff_id))?;
        atomic_file::sync_directory(&self.directory.join(LAYERS))
    }

    /// Records that a delta did not work, so that the next attempt does not export for it again.
    pub fn reject_delta(&self, digest: &Digest) {
        let _ = fs::remove_file(self.blob(digest));
        let _ = File::create(self.blob(digest).with_extension("rejected"));
    }

    pub fn is_rejected(&self, digest: &Digest) -> bool {
        self.blob(digest).with_extension("rejected").exists()
    }

    /// Records that everything for `image`, which resolved to `digest`, is staged. If the power
    /// fails during the load, the image can then be loaded again without a network.
    pub fn mark_complete(&self, image: &str, digest: &Digest) -> io::Result<()> {
        entries(&self.manifests()).iter().try_for_each(|file| File::open(file)?.sync_all())?;
        let fill = &mut |out: &mut dyn Write| out.write_all(digest.as_str().as_bytes());
        atomic_file::replace(&self.completion_file(image), 0o600, fill)
    }

    /// Returns the digest that [`Self::mark_complete`] has recorded for `image`.
    pub fn completed_digest(&self, image: &str) -> Option<Digest> {
        Digest::parse(&fs::read_to_string(self.completion_file(image)).ok()?)
    }

    /// Records who signed the staged image with this manifest, so that loading it again needs no
    /// network either.
    pub fn record_signer(&self, manifest: &Digest, signer: &Signer) -> io::Result<()> {
        let fill = &mut |out: &mut dyn Write| Ok(serde_json::to_writer(out, signer)?);
        atomic_file::replace(&self.signer_file(manifest), 0o600, fill)
    }

    /// Returns what [`Self::record_signer`] has recorded.
    pub fn signer(&self, manifest: &Digest) -> Option<Signer> {
        serde_json::from_slice(&fs::read(self.signer_file(manifest)).ok()?).ok()
    }

    fn signer_file(&self, manifest: &Digest) -> PathBuf {
        self.manifests().join(format!("{}.signer", manifest.hex()))
    }

    fn completion_file(&self, image: &str) -> PathBuf {
        self.manifests().join(format!("{}.complete", Digest::of(normalize(image).as_bytes()).hex()))
    }

    /// Deletes the blobs and layers with these digests, once the engine has their image safely.
    /// What remains belongs to another unfinished image of the repository.
    pub fn finish(self, digests: &[Digest]) {
        for file in [BLOBS, LAYERS].into_iter().flat_map(|it| entries(&self.directory.join(it))) {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            if digests.iter().any(|digest| name.starts_with(digest.hex())) {
                let _ = fs::remove_file(&file);
            }
        }
        remove_tree(&if self.has_data() { self.manifests() } else { self.directory.clone() });
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        self.delete_scratch();
        self.downloads.in_use.lock().remove(&self.directory);
    }
}

/// Hashes a layer on its way to `out`, and stops when it is too long or the pull is canceled.
struct LayerWriter<'a, W> {
    out: W,
    hasher: Sha256,
    room: u64,
    cancel: &'a Cancel,
}

impl<W: Write> Write for LayerWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.cancel.is_cancelled() {
            return Err(io::Error::other("the pull was canceled"));
        }
        self.room = self
            .room
            .checked_sub(bytes.len() as u64)
            .ok_or_else(|| io::Error::from_raw_os_error(nix::errno::Errno::ENOSPC as i32))?;
        self.out.write_all(bytes)?;
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Returns the time since `path` was changed. A time in the future counts too, because a device's
/// clock can jump back by years.
fn age_ms(path: &Path) -> Option<u64> {
    let changed = fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(clock::wall_ms().abs_diff(changed.as_millis().try_into().ok()?))
}

fn remove_tree(directory: &Path) {
    if let Err(error) = fs::remove_dir_all(directory)
        && error.kind() != io::ErrorKind::NotFound
    {
        log::warn!("failed to delete {}: {error}", directory.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stage(staging: &Staging<'_>, content: &[u8]) -> Digest {
        let diff_id = Digest::of(content);
        staging.prepare().unwrap();
        staging.write_layer(&diff_id, 100, |out| out.write_all(content)).unwrap();
        diff_id
    }

    #[test]
    fn only_a_layer_with_the_right_digest_and_size_is_staged() {
        let (data, cancel) = (tempfile::tempdir().unwrap(), Cancel::default());
        let downloads = Downloads::new(data.path());
        let staging = downloads.lock("web:1", &cancel).unwrap();
        staging.prepare().unwrap();
        let diff_id = Digest::of(b"layer");
        let write = |max, content| staging.write_layer(&diff_id, max, |out| out.write_all(content));
        assert_eq!(write(5, b"other").unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(write(4, b"layer").unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert!(!staging.has_data());

        write(5, b"layer").unwrap();
        staging.delete_if_damaged(&diff_id);
        assert_eq!(fs::read(staging.layer(&diff_id)).unwrap(), b"layer");
        File::create(staging.layer(&diff_id)).unwrap();
        staging.delete_if_damaged(&diff_id);
        assert!(!staging.layer(&diff_id).exists());
    }

    #[test]
    fn finished_image_leaves_the_layers_of_an_unfinished_one() {
        let (data, cancel) = (tempfile::tempdir().unwrap(), Cancel::default());
        let downloads = Downloads::new(data.path());
        let staging = downloads.lock("web:1", &cancel).unwrap();
        let [one, two] = [b"one", b"two"].map(|content| stage(&staging, content));
        let paths = [&one, &two].map(|diff_id| staging.layer(diff_id));
        staging.finish(&[one]);
        assert_eq!(paths.map(|path| path.exists()), [false, true]);
        assert!(downloads.is_unfinished("web:2"));
        downloads.lock("web:2", &cancel).unwrap().finish(&[two]);
        assert!(!downloads.is_unfinished("web:2"));
    }

    #[test]
    fn download_expires_only_if_it_is_old_unwanted_and_not_in_use() {
        let (data, cancel) = (tempfile::tempdir().unwrap(), Cancel::default());
        let downloads = Downloads::new(data.path());
        let images = ["wanted:1", "running:1", "abandoned:1"];
        images.iter().for_each(|image| downloads.mark_unfinished(image));
        let _running = downloads.lock("running:1", &cancel);
        downloads.expire(limits::DOWNLOAD_EXPIRY_MS, Vec::new);
        assert_eq!(images.map(|image| downloads.is_unfinished(image)), [true; 3]);
        downloads.expire(0, || vec!["docker.io/library/wanted:2".to_owned()]);
        assert_eq!(images.map(|image| downloads.is_unfinished(image)), [true, true, false]);
    }
}
