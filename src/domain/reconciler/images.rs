//! Handles image pulls that users request directly, and tracks which images bargee pulled so that
//! they can be pruned.

use std::mem;
use std::sync::Arc;

use super::Reconciler;
use crate::domain::ids::{PullId, RequestId, TaskId};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::record::managed_images::ManagedImages;
use crate::domain::runtime::error::EngineError;
use crate::domain::spec::workload::Image;
use crate::domain::status::task::TaskState;
use crate::limits;

impl Reconciler {
    /// Edits the set of pulled images, and saves it with the next commit if `change` returns true.
    fn change_managed_images(&mut self, change: impl FnOnce(&mut ManagedImages) -> bool) {
        if change(Arc::make_mut(&mut self.managed_images)) {
            self.cx.store.save_images_later(self.managed_images.clone());
        }
    }

    /// Handles a user's request to pull an image, whether or not a workload uses it.
    pub(super) fn handle_pull(
        &mut self,
        request_id: RequestId,
        image: &Image,
    ) -> Result<(), Rejection> {
        if self.cx.env.suspended {
            let text =
                "reconciliation is paused, so nothing can be pulled; run `bargee resume` first";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        self.check_task_limit()?;
        let task = self.open_pull_task(&image.name);
        self.pulls.join_task(task, image, self.cx.env.timing.pull_stall);
        self.start_queued_pulls();
        self.cx.out.respond(request_id, Response::Accepted(task));
        Ok(())
    }

    /// Cancels the pulls of `image` that users requested. The download continues if a workload is
    /// also waiting for it.
    pub(super) fn handle_cancel_pull(
        &mut self,
        request_id: RequestId,
        image: &str,
    ) -> Result<(), Rejection> {
        let tasks = self.pulls.tasks_of(image);
        if tasks.is_empty() {
            let text = format!("no user-requested pull of {image} is in progress");
            return Err(Rejection::NotFound(text));
        }
        self.abort_pull_tasks(tasks, "canceled by a user");
        self.cx.out.respond(request_id, Response::Done(format!("canceled the pull of {image}")));
        Ok(())
    }

    /// Fails the given pull tasks with `reason`, and cancels each pull that has no other waiter.
    pub(super) fn abort_pull_tasks(&mut self, tasks: Vec<TaskId>, reason: &str) {
        for task in tasks {
            let unneeded_pull = self.pulls.leave_task(task);
            self.end_task(task, TaskState::Failed, reason.to_owned());
            self.cancel_unneeded_pull(unneeded_pull);
        }
        self.start_queued_pulls();
    }

    /// Completes the tasks of user-requested pulls with the pull's result.
    pub(super) fn end_pull_tasks(
        &mut self,
        tasks: impl IntoIterator<Item = TaskId>,
        (image, is_new_image): (&Image, bool),
        result: &Result<(), EngineError>,
    ) {
        let mut any = false;
        for task in tasks {
            any = true;
            let name = &image.name;
            match result {
                Ok(()) if is_new_image => {
                    self.end_task(task, TaskState::Done, format!("{name} was pulled"));
                }
                Ok(()) => self.end_task(task, TaskState::Done, format!("{name} is up to date")),
                Err(error) => self.fail_pull_task(task, error),
            }
        }
        if any && self.cx.store.has_unsaved_images() {
            // No engine operation follows a user-requested pull, so the set of pulled images needs
            // a commit of its own.
            self.cx.commit(CommitKind::Bookkeeping, Vec::new());
        }
    }

    pub(super) fn on_image_pulled(&mut self, pull: PullId, id: &str) {
        self.pulls.mark_new_image(pull);
        self.change_managed_images(|pulled| pulled.add(id));
    }

    pub(super) fn on_image_removed(&mut self, id: &str) {
        self.change_managed_images(|pulled| pulled.remove(id));
    }

    /// Resets the set of pulled images after the engine has changed. On the new engine, only the
    /// images pulled in preparation for a migration count as bargee's.
    pub(super) fn reset_managed_images(&mut self) {
        let migrated = self.take_migrated_images();
        self.change_managed_images(|pulled| mem::replace(pulled, migrated.clone()) != migrated);
    }

    /// Rejects the request if the task queue is full.
    pub(super) fn check_task_limit(&self) -> Result<(), Rejection> {
        if self.tasks.open_count() < limits::TASK_QUEUE {
            return Ok(());
        }
        let text = format!("{} tasks are already in progress; retry later", limits::TASK_QUEUE);
        Err(Rejection::Busy(text))
    }
}
