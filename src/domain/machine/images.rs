//! Images apart from workloads: those that people pull, and which of all came by bargee's pulls.

use std::sync::Arc;

use super::Reconciler;
use super::commits::CommitKind;
use crate::domain::declared::Image;
use crate::domain::effect::{CommitId, PullId, Rejection, Response, Write};
use crate::domain::event::RequestId;
use crate::domain::fault::EngineError;
use crate::domain::pulled::ManagedImages;
use crate::domain::view::{TaskId, TaskState};
use crate::limits;

/// What is known of the images that bargee pulled.
#[derive(Debug, Default)]
pub(super) struct ImageTracker {
    pulled: Arc<ManagedImages>,
    /// The store was not asked to have them since they changed.
    dirty: bool,
    /// The last commit that has them.
    last_commit: Option<CommitId>,
}

impl ImageTracker {
    /// As the store has them.
    pub(super) fn new(pulled: ManagedImages) -> Self {
        Self { pulled: Arc::new(pulled), ..Self::default() }
    }

    /// For whoever prunes.
    pub(super) fn snapshot(&self) -> Arc<ManagedImages> {
        self.pulled.clone()
    }

    /// What `commit` is to write of them as well. They ride on whatever is written next, so that
    /// they cost no sync of their own: one that is forgotten in a crash is never pruned.
    pub(super) fn attach_to_commit(&mut self, commit: CommitId) -> Option<Write> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.then(|| {
            self.last_commit = Some(commit);
            Write::PulledImages(self.pulled.clone())
        })
    }

    /// `commit` failed, and so did what rode on it.
    pub(super) fn on_commit_failed(&mut self, commit: CommitId) {
        self.dirty |= self.last_commit == Some(commit);
    }

    fn modify(&mut self, change: impl FnOnce(&mut ManagedImages) -> bool) {
        self.dirty |= change(Arc::make_mut(&mut self.pulled));
    }
}

impl Reconciler {
    /// Somebody wants an image on the device, whether or not a workload is made from it.
    pub(super) fn handle_pull(
        &mut self,
        request_id: RequestId,
        image: &Image,
    ) -> Result<(), Rejection> {
        if self.is_suspended() {
            let text =
                "reconciliation is paused, so nothing can be pulled; run `bargee resume` first";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        self.check_task_limit()?;
        let task = self.open_pull_task(&image.name);
        self.pulls.join_task(task, image, self.timing.pull_stall);
        self.start_queued_pulls();
        self.respond(request_id, Response::Accepted(task));
        Ok(())
    }

    /// Pulls that people asked for are not wanted any more. One that a workload waits for goes on.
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
        self.respond(request_id, Response::Done(format!("canceled the pull of {image}")));
        Ok(())
    }

    /// These tasks wait for no pull any more.
    pub(super) fn abort_pull_tasks(&mut self, tasks: Vec<TaskId>, reason: &str) {
        for task in tasks {
            let unneeded_pull = self.pulls.leave_task(task);
            self.end_task(task, TaskState::Failed, reason.to_owned());
            self.cancel_unneeded_pull(unneeded_pull);
        }
        self.start_queued_pulls();
    }

    /// What people hear of the end of a pull that they asked for.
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
        if any && self.images.dirty {
            // No step follows it whose commit it could ride on.
            self.persist(CommitKind::ManagedImages, false, Vec::new());
        }
    }

    pub(super) fn on_image_pulled(&mut self, pull: PullId, id: &str) {
        self.pulls.mark_new_image(pull);
        self.images.modify(|pulled| pulled.add(id));
    }

    pub(super) fn on_image_removed(&mut self, id: &str) {
        self.images.modify(|pulled| pulled.remove(id));
    }

    /// The containers are on another engine from now on. What is there was brought by others, but
    /// for what it pulled before everything went over to it.
    pub(super) fn reset_managed_images(&mut self) {
        let migrated = self.take_migrated_images();
        self.images.modify(|pulled| std::mem::replace(pulled, migrated.clone()) != migrated);
    }

    /// Whether one more task may be under way.
    pub(super) fn check_task_limit(&self) -> Result<(), Rejection> {
        if self.tasks.open_count() < limits::TASK_QUEUE {
            return Ok(());
        }
        let text = format!("{} tasks are already in progress; retry later", limits::TASK_QUEUE);
        Err(Rejection::Busy(text))
    }
}
