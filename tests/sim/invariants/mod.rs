//! The simulator's invariant checkers. They use only the engine's real state, the responses sent to
//! clients and the published status. Only `clean_records` looks inside the reconciler.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bargee::domain::ids::{ContainerId, OperationId, RequestId, Uid};
use bargee::domain::protocol::{Effect, OperationKind, Request, Response};
use bargee::domain::status::WorkloadStatus;

mod call_rate;
mod clean_records;
pub mod containers;
pub mod convergence;
pub mod dependency_order;
mod dependency_waits;
mod drain;
mod durability;
mod health_checks;
mod host_ports;
mod image_gc;
mod published_status;
mod quiesce;
mod reboot;
mod requests;

use super::world::World;

/// A violation of one of the simulator's invariants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the invariant check that failed.
    pub checker: &'static str,
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {}", self.checker, self.text)
    }
}

/// The state of all invariant checkers.
#[derive(Debug, Default)]
pub struct Checkers {
    requests: requests::RequestChecker,
    pub call_rate: call_rate::CallRateChecker,
    pub durability: durability::DurabilityChecker,
    published: published_status::StatusChecker,
    records: clean_records::RecordChecker,
    pub quiesce: quiesce::QuiesceChecker,
    pub image_gc: image_gc::ImageGcChecker,
    pub order: dependency_order::OrderChecker,
    /// The number of store commits since the simulator began checking that the agent is idle. The
    /// `operations` and `lists` fields count engine operations and container lists in the same way.
    pub commits: u64,
    pub operations: u64,
    pub lists: u64,
    /// True if a network could not be removed for a legitimate reason, so leftover networks are not
    /// a violation.
    pub network_leak_allowed: bool,
    /// Names of the containers that an agent found on the engine without a reliable stored record.
    /// The agent cannot know how long they had been running.
    unknown_history: BTreeSet<String>,
    /// Names of the containers whose entries an operator dropped from the agent's journal of
    /// pending operations.
    pub dropped_entries: BTreeSet<String>,
}

impl Checkers {
    pub fn on_request(
        &mut self,
        request_id: RequestId,
        request: &Request,
        statuses: &BTreeMap<Uid, Arc<WorkloadStatus>>,
        now: u64,
    ) {
        self.requests.on_request(request_id);
        self.quiesce.on_request(request_id, request, now);
        self.order.on_request(request);
        self.durability.on_request(request_id, request, statuses);
    }

    pub fn on_agent_exit(&mut self) {
        self.requests.on_agent_exit();
        self.durability.on_agent_exit();
        self.published.on_agent_exit();
        self.quiesce.on_agent_exit();
        self.order.on_agent_exit();
    }

    pub fn on_directory_changed(&mut self) {
        self.durability.on_directory_changed();
    }
}

impl World {
    /// Checks an effect of the reconciler against the invariants before it is executed.
    pub fn check_effect(&mut self, effect: &Effect) {
        self.track_order(effect);
        self.track_run(effect);
        if matches!(effect, Effect::Run(_) | Effect::List(_) | Effect::Pull(..))
            && let Some((checker, text)) = self.checkers.call_rate.on_call(self.now)
        {
            self.report_violation(checker, text);
        }
        let violation = match effect {
            Effect::Respond(request_id, response) => self.check_response(*request_id, response),
            Effect::Publish(uid, status) => {
                self.checkers.published.on_status(uid, status.as_deref())
            }
            Effect::Transition(change) => self.checkers.published.on_transition(change),
            Effect::PublishTask(task) => {
                self.checkers.image_gc.on_task(task, self.now);
                self.checkers.published.on_task(task)
            }
            Effect::RemoveUnusedImage(ids) => {
                self.checkers.image_gc.check_candidates(ids, self.now)
            }
            Effect::DropTask(id) => self.checkers.published.on_task_dropped(*id),
            Effect::Persist(_) => {
                self.checkers.commits += 1;
                None
            }
            Effect::List(_) => {
                self.checkers.lists += 1;
                None
            }
            Effect::Run(operation) => {
                self.checkers.operations += 1;
                match &operation.kind {
                    OperationKind::Start(id, ..) => {
                        self.check_start_is_desired(id).or_else(|| self.check_ports_are_free(id))
                    }
                    OperationKind::Remove(target) => self.check_removal_is_safe(target.as_str()),
                    _ => None,
                }
            }
            Effect::Log(_, text) => {
                self.checkers.network_leak_allowed |=
                    text.contains("failed to remove an unused network");
                text.starts_with("bug").then(|| ("bug", text.clone()))
            }
            _ => None,
        };
        let during_quiesce = || self.checkers.quiesce.check_effect(effect, self.now);
        let is_draining = self.agent.as_ref().is_some_and(|agent| agent.draining);
        let in_drain = || if is_draining { drain::check_starts_nothing(effect) } else { None };
        if let Some((checker, text)) = violation.or_else(during_quiesce).or_else(in_drain) {
            self.report_violation(checker, text);
        }
    }

    fn check_response(
        &mut self,
        request_id: RequestId,
        response: &Response,
    ) -> Option<(&'static str, String)> {
        if let Some(violation) = self.checkers.requests.on_response(request_id) {
            return Some(violation);
        }
        self.checkers.quiesce.on_response(request_id, response);
        if let Response::Rejected(_) = response
            && let Some(request) = self.checkers.durability.pending_request(request_id)
        {
            self.checkers.order.on_rejection(request);
        }
        let statuses = &self.agent.as_ref()?.statuses;
        self.checkers.durability.on_response(request_id, response, statuses)
    }

    /// Checks an engine operation against the invariants at the moment the agent sends it.
    pub fn check_sent_operation(&mut self, id: OperationId, op: &OperationKind) {
        let violation =
            self.check_intent_is_durable(id, op).or_else(|| self.check_target_is_ours(op));
        if let Some((checker, text)) = violation.or_else(|| self.check_rollback_manifest_kept(op)) {
            self.report_violation(checker, text);
        }
    }

    /// Checks that a container that has just started has no running duplicate.
    pub fn check_no_duplicate(&mut self, id: &ContainerId) {
        if let Some((checker, text)) = self.find_running_duplicate(id) {
            self.report_violation(checker, text);
        }
    }

    /// Checks that an agent that has just started from the store has all acknowledged changes.
    pub fn check_agent_start(&mut self) {
        let Some(agent) = &self.agent else { return };
        if let Some((checker, text)) = self.checkers.durability.find_violation(&agent.statuses) {
            self.report_violation(checker, text);
        }
    }
}
