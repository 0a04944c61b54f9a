//! Manages container images: schedules pulls for workloads and for users, holds the registry
//! settings, tracks which images bargee pulled, and removes unused ones when the disk fills up.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{BootId, DnsLabel};
use crate::domain::persistence::CommitKind;
use crate::domain::record::{BootScopedInstant, ManagedImages};
use crate::domain::runtime::ImageGcThresholds;
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::status::{LastPull, PullTraffic};
use crate::domain::time::Millis;
use crate::limits;
use gc::ImageGc;
use pulls::Pulls;

pub(crate) mod download_plan;
mod gc;
pub(crate) mod origins;
pub(crate) mod polls;
pub(crate) mod pull_journal;
mod pulls;
mod rate;
mod registries;

/// The image pulls in progress, the configured registries, and the images that bargee pulled.
#[derive(Debug, Default)]
pub(crate) struct ImageManager {
    pulls: Pulls,
    gc: ImageGc,
    managed: Arc<ManagedImages>,
    registries: Arc<Registries>,
    /// The latest pull result by registry name.
    last_pull: BTreeMap<DnsLabel, LastPull>,
    /// The traffic of all pulls since the agent started.
    traffic: PullTraffic,
}

impl ImageManager {
    /// Creates the image manager from the stored registries and the stored set of images that
    /// bargee pulled.
    pub fn new(
        registries: Arc<Registries>,
        mut managed: ManagedImages,
        thresholds: ImageGcThresholds,
        boot: &BootId,
    ) -> Self {
        managed.enter_boot(boot);
        let gc = ImageGc::new(thresholds);
        Self { registries, gc, managed: Arc::new(managed), ..Self::default() }
    }

    /// Returns the images that bargee pulled and may prune.
    pub fn managed(&self) -> Arc<ManagedImages> {
        self.managed.clone()
    }

    /// Returns the traffic of all pulls since the agent started.
    pub fn traffic(&self) -> PullTraffic {
        self.traffic
    }

    /// Replaces the set of images that bargee pulled and may prune, after the container engine has
    /// changed. On the new engine, the set contains only the images pulled to prepare the
    /// migration.
    pub fn replace_managed(&mut self, cx: &mut Cx, images: &ManagedImages) {
        self.change_managed(cx, |managed| mem::replace(managed, images.clone()) != *images);
    }

    pub fn on_image_removed(&mut self, cx: &mut Cx, id: &str) {
        self.change_managed(cx, |pulled| pulled.remove(id));
    }

    /// Temporarily exempts an image that a user loaded from an archive from pruning. This matters
    /// if bargee pulled the same image earlier, because only pulled images are pruned.
    pub fn on_image_loaded(&mut self, cx: &mut Cx, id: &str) {
        self.stage(cx, id);
        if cx.store.has_unsaved_images() {
            cx.commit(CommitKind::Bookkeeping, Vec::new());
        }
    }

    /// Makes an old build prunable, because repeated builds would otherwise fill the disk.
    pub fn on_image_replaced(&mut self, cx: &mut Cx, id: &str) {
        self.change_managed(cx, |managed| managed.add(id));
        if cx.store.has_unsaved_images() {
            cx.commit(CommitKind::Bookkeeping, Vec::new());
        }
    }

    /// Retries the starts and updates that failed for lack of `image`, which a user has pulled or
    /// loaded.
    pub fn on_image_provided(cx: &mut Cx, image: &str) {
        cx.workloads.mark_if(|workload| workload.retry_with_image(image, cx.env.context()));
    }

    /// Exempts an image that a user pulled or loaded from pruning for `STAGED_IMAGE_MS`, so that it
    /// is still there when the user deploys a workload with it.
    fn stage(&mut self, cx: &mut Cx, id: &str) {
        let until = BootScopedInstant::after(Millis(limits::STAGED_IMAGE_MS), cx.env.context());
        self.change_managed(cx, |managed| managed.stage(id, until));
    }

    /// Edits the set of pulled images, and saves it with the next commit if `change` returns true.
    fn change_managed(&mut self, cx: &mut Cx, change: impl FnOnce(&mut ManagedImages) -> bool) {
        if change(Arc::make_mut(&mut self.managed)) {
            cx.store.save_images_later(self.managed.clone());
        }
    }
}
