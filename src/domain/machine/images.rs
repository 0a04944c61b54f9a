//! Images apart from workloads: those that people pull, and which of all came by bargee's pulls.

use std::sync::Arc;

use super::Machine;
use super::commits::Purpose;
use crate::domain::declared::Image;
use crate::domain::effect::{Answer, CommitId, PullId, Refusal, Write};
use crate::domain::event::AskId;
use crate::domain::fault::Fault;
use crate::domain::pulled::Pulled;
use crate::domain::view::{TaskId, TaskState};
use crate::limits;

/// What is known of the images that bargee pulled.
#[derive(Debug, Default)]
pub(super) struct Images {
    pulled: Arc<Pulled>,
    /// The store was not asked to have them since they changed.
    is_news: bool,
    /// The last commit that has them.
    carried_by: Option<CommitId>,
}

impl Images {
    /// As the store has them.
    pub(super) fn new(pulled: Pulled) -> Self {
        Self { pulled: Arc::new(pulled), ..Self::default() }
    }

    /// For whoever prunes.
    pub(super) fn shown(&self) -> Arc<Pulled> {
        self.pulled.clone()
    }

    /// What `commit` is to write of them as well. They ride on whatever is written next, so that
    /// they cost no sync of their own: one that is forgotten in a crash is never pruned.
    pub(super) fn ride(&mut self, commit: CommitId) -> Option<Write> {
        let is_news = std::mem::take(&mut self.is_news);
        is_news.then(|| {
            self.carried_by = Some(commit);
            Write::PulledImages(self.pulled.clone())
        })
    }

    /// `commit` failed, and so did what rode on it.
    pub(super) fn fall_off(&mut self, commit: CommitId) {
        self.is_news |= self.carried_by == Some(commit);
    }

    fn change(&mut self, change: impl FnOnce(&mut Pulled) -> bool) {
        self.is_news |= change(Arc::make_mut(&mut self.pulled));
    }
}

impl Machine {
    /// Somebody wants an image on the device, whether or not a workload is made from it.
    pub(super) fn ask_pull(&mut self, ask: AskId, image: &Image) -> Result<(), Refusal> {
        if self.holds_still() {
            let text = "reconciling is held, and nothing is pulled before `bargee resume`";
            return Err(Refusal::Conflict(text.to_owned()));
        }
        self.check_task_room()?;
        let task = self.open_pull_task(&image.name);
        self.pulls.join_task(task, image, self.timing.pull_stall);
        self.grant_pulls();
        self.answer(ask, Answer::Accepted(task));
        Ok(())
    }

    /// Pulls that people asked for are not wanted any more. One that a workload waits for goes on.
    pub(super) fn ask_cancel_pull(&mut self, ask: AskId, image: &str) -> Result<(), Refusal> {
        let tasks = self.pulls.tasks_of(image);
        if tasks.is_empty() {
            let text = format!("nobody asked for a pull of {image} that is not over");
            return Err(Refusal::NotFound(text));
        }
        self.leave_tasks(tasks, "somebody cancelled it");
        self.answer(ask, Answer::Done(format!("the pull of {image} was cancelled")));
        Ok(())
    }

    /// These tasks wait for no pull any more.
    pub(super) fn leave_tasks(&mut self, tasks: Vec<TaskId>, why: &str) {
        for task in tasks {
            let left = self.pulls.leave_task(task);
            self.end_task(task, TaskState::Failed, why.to_owned());
            self.cancel_left(left);
        }
        self.grant_pulls();
    }

    /// What people hear of the end of a pull that they asked for.
    pub(super) fn end_pull_tasks(
        &mut self,
        tasks: impl IntoIterator<Item = TaskId>,
        (image, brought): (&Image, bool),
        result: &Result<(), Fault>,
    ) {
        let mut any = false;
        for task in tasks {
            any = true;
            let name = &image.name;
            match result {
                Ok(()) if brought => {
                    self.end_task(task, TaskState::Done, format!("{name} was pulled"));
                }
                Ok(()) => self.end_task(task, TaskState::Done, format!("{name} is up to date")),
                Err(fault) => self.fail_pull_task(task, fault),
            }
        }
        if any && self.images.is_news {
            // No step follows it whose commit it could ride on.
            self.persist(Purpose::Pulled, false, Vec::new());
        }
    }

    pub(super) fn on_pull_brought(&mut self, pull: PullId, id: &str) {
        self.pulls.note_brought(pull);
        self.images.change(|pulled| pulled.add(id));
    }

    pub(super) fn on_image_removed(&mut self, id: &str) {
        self.images.change(|pulled| pulled.forget(id));
    }

    /// The containers are on another engine from now on. What is there was brought by others, but
    /// for what it pulled before everything went over to it.
    pub(super) fn forget_images(&mut self) {
        let brought = self.take_brought();
        self.images.change(|pulled| std::mem::replace(pulled, brought.clone()) != brought);
    }

    /// Whether one more task may be under way.
    pub(super) fn check_task_room(&self) -> Result<(), Refusal> {
        if self.tasks.open() < limits::TASK_QUEUE {
            return Ok(());
        }
        let text = format!("{} tasks are under way already; try again", limits::TASK_QUEUE);
        Err(Refusal::Busy(text))
    }
}
