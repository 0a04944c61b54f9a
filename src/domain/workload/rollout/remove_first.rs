//! Implements the update strategy `remove-first`, for disks that have room for only one of the two
//! images.
//!
//! The agent first pulls the old image by its digest, which downloads nothing but proves that a
//! rollback could get the image back. It then begins to pull the new image, and cancels that pull
//! as soon as layers arrive. No other check of the tag, platform and credentials works on every
//! engine. Only then does the agent remove the old container and its image, and pull the new one.
//!
//! A rollback pulls the old image, and removes the new one only if the disk is too full for that
//! pull, so that an offline device keeps one of the two.
//!
//! Only the digest is persisted. The other steps are repeated after a crash.

use crate::domain::protocol::ImageSwap;
use crate::domain::spec::{Image, PullPolicy, UpdateStrategy, image_ref};
use crate::domain::workload::{Slot, Workload};

/// The progress of the checks that an update makes before it removes the workload's old image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum RemoveFirstStage {
    /// The old image's digest has not been looked up.
    #[default]
    Unchecked,
    /// The old image is being pulled by this reference, to confirm that the registry still has it.
    Confirming(Image),
    /// The new image is being pulled, until the registry begins to deliver it.
    Probing,
    /// The registry has both images, so the update may remove the local copy of the old one.
    Confirmed,
    /// Removing the old image is unsafe or would not help, so the update keeps it while pulling the
    /// new image.
    Declined,
}

impl Workload {
    /// Returns the progress of the checks before the old image is removed, or `None` if the pending
    /// update does not use the strategy `remove-first`.
    pub fn remove_first_stage(&self) -> Option<&RemoveFirstStage> {
        let spec = &self.record.manifest.spec;
        let applies = spec.update.strategy == UpdateStrategy::RemoveFirst
            && spec.pull != PullPolicy::Never
            && self.old_image().is_some()
            // The old version may be recreated while the update is postponed.
            && self.record.next.as_ref().is_none_or(|next| {
                next.spec_hash != self.desired_hash && self.is_window_closed()
            })
            && !self.is_verifying_rollout();
        applies.then_some(&self.rollout.remove_first)
    }

    /// Returns true if the pending update removes the old container before it pulls the new image.
    pub fn removes_first(&self) -> bool {
        self.remove_first_stage() == Some(&RemoveFirstStage::Confirmed)
    }

    /// Returns the current revision's image, if the desired manifest names another one.
    fn old_image(&self) -> Option<Image> {
        let old = &self.record.current.as_ref()?.manifest.as_ref()?.spec;
        (!image_ref::is_same(&old.image, &self.record.manifest.spec.image)).then(|| old.image_ref())
    }

    /// Returns the image that the pending update would remove, and the one that it needs.
    pub fn planned_image_swap(&self) -> Option<ImageSwap> {
        let old = self.old_image()?;
        // Prefer the image ID, because the tag may have moved since the container was created.
        let image = self.record.current.as_ref()?.known_image_id().unwrap_or(&old.name);
        Some(self.image_swap(image, &old.name, &self.record.manifest.spec.image))
    }

    fn image_swap(&self, unneeded: &str, repository: &str, needed: &str) -> ImageSwap {
        let [unneeded, repository, needed] = [unneeded, repository, needed].map(str::to_owned);
        ImageSwap { workload: self.key().clone(), unneeded, repository, needed }
    }

    /// Handles the result of looking up the old image's digest for the update to `generation`.
    /// `digest` is `None` if the old image must not be removed.
    pub fn on_repo_digest_found(&mut self, generation: u64, digest: Option<String>) {
        if generation != self.record.generation {
            return;
        }
        self.rollout.remove_first = match (digest, self.old_image()) {
            (Some(digest), Some(old)) => {
                RemoveFirstStage::Confirming(Image { name: digest.into(), ..old })
            }
            _ => RemoveFirstStage::Declined,
        };
    }

    /// Returns the old image's reference by digest while the agent confirms that it can be pulled.
    pub(in crate::domain::workload) fn image_to_confirm(&self) -> Option<&Image> {
        match &self.rollout.remove_first {
            RemoveFirstStage::Confirming(image) => Some(image),
            _ => None,
        }
    }

    /// Handles the result of pulling the old image by its digest, which tests whether a rollback
    /// could get that image back from the registry.
    pub(in crate::domain::workload) fn on_confirmation_done(&mut self, image: &Image, is_ok: bool) {
        self.rollout.remove_first = RemoveFirstStage::Declined;
        if is_ok && let Some(current) = self.edit_container(Slot::Current) {
            current.repo_digest = Some(image.name.to_string());
            self.rollout.remove_first = RemoveFirstStage::Probing;
        }
    }

    /// Handles evidence that the registry delivers the image which is being pulled. Returns true if
    /// the pull served only to find that out, in which case the workload has left it.
    pub fn on_image_available(&mut self) -> bool {
        let is_probe =
            self.is_pulling() && self.remove_first_stage() == Some(&RemoveFirstStage::Probing);
        if is_probe {
            self.rollout.remove_first = RemoveFirstStage::Confirmed;
            self.leave_pull();
        }
        is_probe
    }

    /// Handles a completed pull of the new image. If that was quicker than the report of its
    /// progress, both images fit on the disk and nothing has to be removed.
    pub(in crate::domain::workload) fn on_new_image_pulled(&mut self) {
        if self.rollout.remove_first == RemoveFirstStage::Probing {
            self.rollout.remove_first = RemoveFirstStage::Declined;
        }
    }

    /// Returns the reference by digest from which the next container is created, if that container
    /// restores a revision whose image was removed.
    pub fn pinned_image(&self) -> Option<Image> {
        let name = self.next_revision()?.repo_digest.as_deref()?.into();
        Some(Image { name, ..self.next_manifest().spec.image_ref() })
    }

    /// Returns the image to remove before the next container's image is pulled: the old image in an
    /// update, and the new one in a rollback whose pull has run out of space.
    pub fn pending_image_swap(&self) -> Option<ImageSwap> {
        let spec = &self.record.manifest.spec;
        if spec.update.strategy != UpdateStrategy::RemoveFirst || self.rollout.is_image_evicted {
            return None;
        }
        if self.record.current.is_some() {
            let old = self.pinned_image().filter(|_| self.rollout.rollback_needs_space)?;
            return Some(self.image_swap(&spec.image, &spec.image, &old.name));
        }
        let old = self.record.previous.as_ref()?.container.repo_digest.as_deref()?;
        Some(self.image_swap(old, old, &spec.image))
    }

    /// Handles a pull of `image` that ran out of space. Returns true if the pull is a rollback's,
    /// and is repeated after the failed update's image has been removed.
    pub(in crate::domain::workload) fn request_space_for_rollback(
        &mut self,
        image: &Image,
    ) -> bool {
        self.rollout.rollback_needs_space = self.pinned_image().as_ref() == Some(image);
        self.rollout.rollback_needs_space && self.pending_image_swap().is_some()
    }

    /// Records that the image which took the space of the next one was removed, or has to stay.
    pub fn on_image_evicted(&mut self) {
        self.rollout.is_image_evicted = true;
        self.pull.pulled_old_image = None;
    }
}
