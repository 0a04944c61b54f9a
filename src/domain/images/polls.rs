//! Runs the polls of `update.poll` one at a time, and turns a moved tag into a new generation.

use std::collections::VecDeque;

use crate::domain::ids::Uid;
use crate::domain::protocol::{Effect, PolledImage};
use crate::domain::record::DesiredRevision;
use crate::domain::state::Cx;
use crate::domain::status::PollProblem;

/// The polls that are due, running or waiting for a commit.
#[derive(Debug, Default)]
pub(crate) struct TagPolls {
    due: VecDeque<Uid>,
    /// The workload whose tag is being polled, and its generation.
    running: Option<(Uid, u64)>,
    /// The revision that the last poll has found for a workload at this generation.
    update: Option<(Uid, u64, DesiredRevision)>,
}

impl TagPolls {
    /// Queues the workload's poll if it is due.
    pub fn queue_if_due(&mut self, cx: &Cx, uid: &Uid) {
        let is_due = cx.workloads.get(uid).is_some_and(|it| it.due_poll(cx.now()).is_some());
        if is_due && !self.due.contains(uid) {
            self.due.push_back(uid.clone());
        }
    }

    /// Starts the next poll, unless the previous one has not been dealt with.
    pub fn start_next(&mut self, cx: &mut Cx) {
        while self.running.is_none()
            && self.update.is_none()
            && let Some(uid) = self.due.pop_front()
        {
            if let Some(request) = cx.workloads.get(&uid).and_then(|it| it.due_poll(cx.now())) {
                self.running = Some((uid, request.generation));
                cx.out.emit(Effect::PollTag(Box::new(request)));
            }
        }
    }

    /// Handles the result of the running poll.
    pub fn on_polled(&mut self, cx: &mut Cx, result: Result<Option<PolledImage>, String>) {
        let Some((uid, generation)) = self.running.take() else { return };
        let Some(workload) = cx.workloads.get_mut(&uid) else { return };
        let before = workload.poll_problem();
        let revision = workload.on_polled(generation, result, cx.env.context());
        if let Some(problem) = workload.poll_problem().filter(|new| Some(new) != before.as_ref()) {
            cx.out.warn(format!("{}: {problem}", workload.key()));
            // A failure gets no event, or a device that is often offline would keep writing them.
            if matches!(problem, PollProblem::OlderImage(_)) {
                cx.emit_event(&uid, &problem.to_string(), None);
            }
        }
        cx.workloads.mark(&uid);
        self.update = revision.map(|revision| (uid, generation, revision));
    }

    /// Takes the revision that a poll has found, unless its workload has changed since. If its
    /// commit fails, the next poll finds it again.
    pub fn take_update(&mut self, cx: &Cx) -> Option<(Uid, DesiredRevision)> {
        let (uid, generation, revision) = self.update.take()?;
        (cx.workloads.get(&uid)?.record().generation == generation).then_some((uid, revision))
    }
}
