//! Decides which containers count as up to date.
//!
//! A container is up to date if it has its workload's *desired hash*. That is usually the spec hash
//! of the manifest. A change that needs a new container although the spec hash stays the same, such
//! as a rebuild, gets a hash that no container has yet. From then on it is an ordinary update.

use crate::domain::ids::{Source, SpecHash};
use crate::domain::record::{ContainerRecord, WorkloadRecord};
use crate::domain::spec::hash::{is_comparable, needs_new_container, spec_hash, with_generation};
use crate::domain::spec::{Digest, Image, PullPolicy, WorkloadManifest};

/// The properties of a workload's desired container that are not in its manifest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DesiredRevision {
    /// The desired hash, if it is not the spec hash of the manifest.
    pub hash: Option<SpecHash>,
    /// The ID of the image that the revision was last deployed, pulled or run with, if known.
    pub image_id: Option<String>,
    /// True if the user asked to pull the image even if it is on the device.
    pub pull: bool,
    /// The digest that a poll or the cluster has resolved the image's tag to. The revision runs
    /// that image, whichever one has the tag on the device.
    pub digest: Option<Digest>,
}

impl DesiredRevision {
    /// Returns the revision whose containers have `hash` and run `manifest`.
    fn new(hash: SpecHash, manifest: &WorkloadManifest) -> Self {
        Self { hash: Some(hash).filter(|hash| *hash != spec_hash(manifest)), ..Self::default() }
    }

    /// Returns the revision that `container` already satisfies.
    pub fn of(container: &ContainerRecord, manifest: &WorkloadManifest) -> Self {
        let image_id = container.known_image_id().map(str::to_owned);
        let digest = container.digest.clone();
        Self { image_id, digest, ..Self::new(container.spec_hash.clone(), manifest) }
    }

    /// Returns the ID of the image, if the revision has a digest and that has been pulled.
    pub fn pinned_image_id(&self) -> Option<&str> {
        self.digest.as_ref().and(self.image_id.as_deref())
    }

    /// Returns the desired hash of a workload that has this revision and `manifest`.
    pub fn hash_for(&self, manifest: &WorkloadManifest) -> SpecHash {
        self.hash.clone().unwrap_or_else(|| spec_hash(manifest))
    }
}

impl ContainerRecord {
    /// Returns true if this container of an earlier revision can run `manifest` as it is.
    pub fn can_run(&self, manifest: &WorkloadManifest) -> bool {
        let own = self.manifest.as_ref().filter(|_| is_comparable(&self.spec_hash));
        own.is_some_and(|own| !needs_new_container(own, manifest))
    }
}

impl WorkloadRecord {
    /// Returns the hash that an up-to-date container has.
    pub fn desired_hash(&self) -> SpecHash {
        self.revision.hash_for(&self.manifest)
    }

    /// Returns a generation higher than those of the workload and its current container, so that a
    /// new spec always counts as newer.
    pub fn next_generation(&self) -> u64 {
        let container_generation = self.current.as_ref().map_or(0, |current| current.generation);
        self.generation.max(container_generation) + 1
    }

    /// Returns the image that the desired revision pulls.
    pub fn desired_image(&self) -> Image {
        Image { digest: self.revision.digest.clone(), ..self.manifest.spec.image_ref() }
    }

    /// Returns true if the desired revision pulls its image even if it is on the device.
    pub fn pulls_image(&self) -> bool {
        match self.manifest.spec.pull {
            PullPolicy::Never => false,
            PullPolicy::Missing => self.revision.pull || self.revision.digest.is_some(),
            PullPolicy::Always => true,
        }
    }

    /// Returns the current, previous and next container, including those that must be recreated.
    /// Then returns the versions that an undo can restore.
    pub fn revisions(&self) -> impl Iterator<Item = &ContainerRecord> {
        let previous = self.previous.iter().map(|previous| &previous.container);
        let undo = self.undo_targets.iter().map(|undo| &undo.target.container);
        self.current.iter().chain(previous).chain(self.next.as_deref()).chain(undo)
    }

    /// Returns the revision for a change of the manifest to `new`, which keeps an existing
    /// container if possible.
    pub fn revision_for(&self, new: &WorkloadManifest) -> DesiredRevision {
        let desired = self.desired_hash();
        let pull = self.revision.pull && self.observed_generation < self.generation;
        if !needs_new_container(&self.manifest, new) {
            let hash = DesiredRevision::new(desired, new).hash;
            return DesiredRevision { hash, pull, ..self.revision.clone() };
        }
        if let Some(container) = self.revisions().find(|container| container.can_run(new)) {
            return DesiredRevision::of(container, new);
        }
        let hash = spec_hash(new);
        let is_taken = hash == desired
            || self.revisions().any(|old| old.manifest.is_some() && old.spec_hash == hash);
        let revision = if is_taken { self.new_revision(new) } else { DesiredRevision::default() };
        DesiredRevision { pull: pull && self.errors.failed_update.is_none(), ..revision }
    }

    /// Returns the revision for an assignment of `new` whose tag the cluster has resolved to
    /// `digest`, or `None` if the digest makes no difference to [`Self::revision_for`].
    pub fn revision_for_digest(
        &self,
        new: &WorkloadManifest,
        digest: Option<&Digest>,
    ) -> Option<DesiredRevision> {
        let is_same = self.revision.digest.as_ref() == digest;
        if is_same && (digest.is_none() || !needs_new_container(&self.manifest, new)) {
            return None;
        }
        let fits = |old: &&ContainerRecord| old.digest.as_ref() == digest && old.can_run(new);
        if let Some(container) = self.revisions().find(fits) {
            return Some(DesiredRevision::of(container, new));
        }
        let has_image = is_same && self.manifest.spec.image_ref() == new.spec.image_ref();
        let image_id = self.revision.image_id.clone().filter(|_| has_image);
        Some(DesiredRevision { image_id, digest: Some(digest?.clone()), ..self.new_revision(new) })
    }

    /// Returns a revision for the next generation that no existing container satisfies.
    pub fn new_revision(&self, manifest: &WorkloadManifest) -> DesiredRevision {
        let hash = with_generation(&spec_hash(manifest), self.next_generation());
        DesiredRevision::new(hash, manifest)
    }

    /// Returns the revision for `bargee rebuild`. A node keeps the digest that was assigned to it,
    /// and so does a pending rollback, which the user may only want to hurry past its window.
    pub fn rebuilt_revision(&self) -> DesiredRevision {
        let is_rolling_back =
            !self.errors.abandoned_digests.is_empty() && self.observed_generation < self.generation;
        let keeps_digest = self.source == Source::Cluster || is_rolling_back;
        let digest = self.revision.digest.clone().filter(|_| keeps_digest);
        let image_id = self.revision.image_id.clone().filter(|_| digest.is_some());
        DesiredRevision { pull: true, digest, image_id, ..self.new_revision(&self.manifest) }
    }

    /// Prepares a change of the manifest to `new`, and sets the revision that goes with it. The
    /// records of outdated containers keep the old manifest and its image name, so that the
    /// containers can be restarted or recreated after a failed update.
    pub fn set_revision(&mut self, new: &WorkloadManifest, revision: DesiredRevision) {
        let old_image = &self.manifest.spec.image;
        let image = (new.spec.image != *old_image).then(|| old_image.clone());
        let (old, new) = (self.desired_hash(), revision.hash_for(new));
        let generation = self.generation;
        let previous = self.previous.as_mut().map(|previous| &mut previous.container);
        // Include the container that is being created, because it may still become the current one.
        for container in self.current.iter_mut().chain(self.next.as_deref_mut()).chain(previous) {
            let has_legacy_hash =
                !is_comparable(&container.spec_hash) && container.generation >= generation;
            if container.spec_hash == new {
                (container.manifest, container.image, container.digest) = (None, None, None);
                continue;
            }
            let is_from_old = (container.spec_hash == old || has_legacy_hash) && old != new;
            if is_from_old && container.manifest.is_none() {
                container.manifest = Some(self.manifest.clone());
                container.digest.clone_from(&self.revision.digest);
            }
            // A container record's `image` is unset while the container has the current manifest's
            // image. Store that image before the manifest changes, so that status still shows it.
            container.image = container.image.take().or_else(|| image.clone());
        }
        self.revision = revision;
    }
}
