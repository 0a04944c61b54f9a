//! Manages container images: schedules pulls for workloads and for users, holds the registry
//! settings, and tracks which images bargee pulled so that they can be pruned.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{PullId, TaskId};
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::record::managed_images::ManagedImages;
use crate::domain::spec::registry::Registries;
use crate::domain::spec::workload::Image;
use crate::domain::state::Cx;
use crate::domain::status::node::LastPull;
use crate::domain::status::task::TaskState;
use crate::domain::tasks::Tasks;
use pulls::Pulls;

mod pulls;
mod registries;

/// The image pulls in progress, the configured registries, and the images that bargee pulled.
#[derive(Debug, Default)]
pub(crate) struct ImageManager {
    pulls: Pulls,
    managed: Arc<ManagedImages>,
    registries: Arc<Registries>,
    /// The latest pull result by registry host, for configured registries only.
    last_pull: BTreeMap<String, LastPull>,
}

impl ImageManager {
    /// Creates the manager from the registries and the pulled images in the store.
    pub fn new(registries: Arc<Registries>, managed: ManagedImages) -> Self {
        Self { registries, managed: Arc::new(managed), ..Self::default() }
    }

    /// Returns the images that bargee pulled and may prune.
    pub fn managed(&self) -> Arc<ManagedImages> {
        self.managed.clone()
    }

    /// Replaces the set of pulled images after the engine has changed. On the new engine, only the
    /// images pulled in preparation for a migration count as bargee's.
    pub fn replace_managed(&mut self, cx: &mut Cx, images: &ManagedImages) {
        self.change_managed(cx, |managed| mem::replace(managed, images.clone()) != *images);
    }

    pub(crate) fn on_image_pulled(&mut self, cx: &mut Cx, pull: PullId, id: &str) {
        self.pulls.mark_new_image(pull);
        self.change_managed(cx, |pulled| pulled.add(id));
    }

    pub(crate) fn on_image_removed(&mut self, cx: &mut Cx, id: &str) {
        self.change_managed(cx, |pulled| pulled.remove(id));
    }

    /// Edits the set of pulled images, and saves it with the next commit if `change` returns true.
    fn change_managed(&mut self, cx: &mut Cx, change: impl FnOnce(&mut ManagedImages) -> bool) {
        if change(Arc::make_mut(&mut self.managed)) {
            cx.store.save_images_later(self.managed.clone());
        }
    }

    /// Handles a user's request to pull an image, whether or not a workload uses it.
    pub(crate) fn handle_pull(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        image: &Image,
    ) -> Result<Response, Rejection> {
        if cx.env.suspended {
            let text =
                "reconciliation is paused, so nothing can be pulled; run `bargee resume` first";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        tasks.check_limit()?;
        let task = tasks.open_for_pull(cx, &image.name);
        self.pulls.join_task(task, image, cx.env.timing.pull_stall);
        self.start_queued_pulls(cx, tasks);
        Ok(Response::Accepted(task))
    }

    /// Cancels the pulls of `image` that users requested. The download continues if a workload is
    /// also waiting for it.
    pub(crate) fn handle_cancel_pull(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        image: &str,
    ) -> Result<Response, Rejection> {
        let ids = self.pulls.tasks_of(image);
        if ids.is_empty() {
            let text = format!("no user-requested pull of {image} is in progress");
            return Err(Rejection::NotFound(text));
        }
        self.abort_pull_tasks(cx, tasks, ids, "canceled by a user");
        Ok(Response::Done(format!("canceled the pull of {image}")))
    }

    /// Fails the given pull tasks with `reason`, and cancels each pull that has no other waiter.
    fn abort_pull_tasks(&mut self, cx: &mut Cx, tasks: &mut Tasks, ids: Vec<TaskId>, reason: &str) {
        for task in ids {
            tasks.end(cx, task, TaskState::Failed, reason.to_owned());
            self.pulls.leave_task(&mut cx.out, task);
        }
        self.start_queued_pulls(cx, tasks);
    }
}
