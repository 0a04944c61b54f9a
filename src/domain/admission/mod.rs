//! Processes changes to the desired state, such as apply, start and stop. Each is validated,
//! committed to the store, and only then applied in memory and published.
//!
//! Only one such commit is in flight at a time. Other requests wait in a bounded queue, so that
//! each one is validated against the current state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::domain::ids::{RequestId, Source, Uid};
use crate::domain::mode::draining_rejection;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{Rejection, Request, Response, Write};
use crate::domain::spec::ItemKey;
use crate::domain::state::Cx;
use crate::limits;

mod catalog;
mod change;
mod checks;
mod control_plane;
mod deploy;
mod release;
pub(crate) mod secrets;
mod snapshots;
mod validator;

pub(crate) use change::{PendingChange, change_record, classify_change, summarize_changes};
pub(crate) use checks::{
    Problem, changed_manifests, check_workloads, find_blocked_removal, find_problem,
    plan_registry_change,
};
pub(crate) use release::group_into_releases;
pub(crate) use snapshots::inherited_revision;
pub(crate) use validator::Validator;

/// The validated changes to the desired state that an API request asks for, and the reply to send
/// once they are committed.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub changes: Vec<PendingChange>,
    pub reply: Reply,
}

impl Proposal {
    pub fn new(changes: Vec<PendingChange>, response: Response) -> Self {
        Self { changes, reply: Reply::Response(response) }
    }
}

impl From<Response> for Proposal {
    fn from(response: Response) -> Self {
        Self::new(Vec::new(), response)
    }
}

/// The result of validating an API request.
pub(crate) type Verdict = Result<Proposal, Rejection>;

/// The reply to send to an API client once its requested changes are committed to the store.
#[derive(Debug)]
pub(crate) enum Reply {
    Response(Response),
    /// Create a background task that tracks the requested action on this workload, and respond with
    /// the task's ID.
    Task {
        uid: Uid,
        /// The message that the background task reports on success, unless there is a more specific
        /// one.
        done_message: String,
    },
    /// Respond with the ID of a background task that tracks the download of this model or knowledge
    /// base.
    ItemPull(ItemKey),
}

/// The requester of a change to the desired state, which is notified of the commit's outcome.
#[derive(Debug)]
pub(crate) enum Requester {
    /// An API client requested the change. It gets the reply if the commit succeeds, and a
    /// rejection otherwise.
    Api(RequestId, Reply),
    /// A source of manifests, such as the manifests directory, requested the change and is told to
    /// retry if the commit fails. `summary` is logged on success.
    Source { source: Source, summary: String },
    /// The agent itself requested the change, and detects the need for the change again if the
    /// commit fails. `summary` is logged on success, unless it is empty.
    Internal { summary: String },
}

/// Changes to the desired state that are committed in one transaction.
#[derive(Debug)]
pub(crate) struct ChangeSet {
    pub changes: Vec<PendingChange>,
    pub requester: Requester,
}

/// The change to the desired state that is being committed, and the requests waiting behind it.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    in_flight: Option<ChangeSet>,
    queue: VecDeque<(RequestId, Request)>,
}

impl Admission {
    /// Returns true if no change to the desired state is being committed.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_none()
    }

    /// Queues an API request until the running store commit has finished, or rejects it if the
    /// queue is full.
    pub fn enqueue(&mut self, cx: &mut Cx, request_id: RequestId, request: Request) {
        if self.queue.len() >= limits::REQUEST_QUEUE {
            let text = "too many changes are waiting for the store; retry in a few seconds";
            return cx.out.reject(request_id, Rejection::Busy(text.to_owned()));
        }
        self.queue.push_back((request_id, request));
    }

    /// Takes the next queued API request, unless a change to the desired state is still being
    /// committed.
    pub fn next_request(&mut self) -> Option<(RequestId, Request)> {
        if self.is_idle() { self.queue.pop_front() } else { None }
    }

    /// Rejects all queued API requests, because the agent has started to stop all workloads for
    /// shutdown.
    pub fn reject_queued(&mut self, cx: &mut Cx) {
        for (request_id, _) in self.queue.drain(..) {
            cx.out.reject(request_id, draining_rejection());
        }
    }

    /// Commits the changes of an API request, or responds immediately if there are none.
    pub fn submit(&mut self, cx: &mut Cx, request_id: RequestId, proposal: Proposal) {
        let Proposal { changes, reply } = proposal;
        match reply {
            Reply::Response(response) if changes.is_empty() => cx.out.respond(request_id, response),
            _ => {
                self.commit(cx, ChangeSet { changes, requester: Requester::Api(request_id, reply) })
            }
        }
    }

    /// Commits changes to the desired state that the agent itself has decided on. `summary` is
    /// logged on success.
    pub fn commit_internal(&mut self, cx: &mut Cx, changes: Vec<PendingChange>, summary: String) {
        self.commit(cx, ChangeSet { changes, requester: Requester::Internal { summary } });
    }

    /// Commits changes to the desired state. The affected workloads are frozen until the commit
    /// finishes, because an engine operation or a status write in between would be based on the old
    /// state.
    pub fn commit(&mut self, cx: &mut Cx, change_set: ChangeSet) {
        let mut writes = Vec::with_capacity(change_set.changes.len());
        let mut positions: BTreeMap<&Uid, usize> = BTreeMap::new();
        for change in &change_set.changes {
            writes.extend(change.own_write());
            let Some(uid) = change.uid() else { continue };
            let Some(workload) = cx.workloads.get_mut(uid) else { continue };
            workload.begin_commit();
            // Several changes to one workload share one write of its record.
            let position = *positions.entry(uid).or_insert_with(|| {
                writes.push(Write::Update(Arc::new(workload.record().clone())));
                writes.len() - 1
            });
            if let Write::Update(record) = &mut writes[position] {
                change_record(Arc::make_mut(record), change);
            }
            writes.extend(change.failure_write(workload));
        }
        cx.commit(CommitKind::DesiredState, writes);
        self.in_flight = Some(change_set);
    }

    /// Resumes reconciling the workloads that were paused while changes to their desired state were
    /// being committed. Returns those changes.
    pub fn on_committed(&mut self, cx: &mut Cx) -> Option<ChangeSet> {
        let change_set = self.in_flight.take()?;
        for uid in change_set.changes.iter().filter_map(PendingChange::uid) {
            cx.update_and_mark(uid, |workload, _| workload.end_commit());
        }
        Some(change_set)
    }
}
