//! Derives the events of `bargee events --cluster` from the changes to a coordinator's cached copy
//! of the cluster store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::rollout::{self, Phase, Reason};
use super::status;
use super::view::{ClusterView, NodeState, NodeView};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey};
use crate::domain::status::State;
use crate::limits;
use crate::util::text::truncate;

/// Maximum length of an instance state in an event. Limited because a node can report any text.
const STATE_BYTES: usize = 64;

/// A change of a node's, an instance's or a rollout's state, as one coordinator saw it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterEvent {
    /// The event's number, starting at 1 in each coordinator process.
    pub seq: u64,
    /// When the coordinator saw the change, in Unix milliseconds.
    pub at_ms: u64,
    /// The node that changed or has the instance. `None` for a rollout.
    pub node: Option<NodeName>,
    /// The change.
    pub kind: ClusterEventKind,
}

/// The change that a [`ClusterEvent`] reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterEventKind {
    /// The node has connected.
    NodeUp,
    /// The node's heartbeat has expired.
    NodeDown,
    /// The node waits for `bargee node approve`.
    NodePending,
    /// An instance has changed its state.
    Instance {
        /// The workload's `application/name`.
        workload: WorkloadKey,
        /// The instance's ID.
        instance: InstanceId,
        /// The workload's desired generation, or 0 if the cluster has no such workload.
        generation: u64,
        /// The previous state, or `None` if the coordinator did not know the instance.
        from: Option<String>,
        /// The new state, such as `Running(Ok)`, or `Removed` if the instance is gone.
        to: String,
        /// The exit code, if the instance's container has crashed.
        exit_code: Option<i32>,
    },
    /// A workload's rollout has begun or changed its phase. A first generation has such an event
    /// only if it does not reach all of its nodes.
    Rollout {
        /// The workload's `application/name`.
        workload: WorkloadKey,
        /// The workload's latest generation.
        generation: u64,
        /// The rollout's new phase.
        phase: Phase,
        /// Why the rollout is paused or rolled back.
        reason: Option<Reason>,
        /// A description of the phase and the reason.
        message: String,
    },
}

/// The most recent cluster events, and the last seen node and instance states, which are used to
/// detect the next changes.
#[derive(Debug, Default)]
pub struct EventLog {
    events: VecDeque<ClusterEvent>,
    /// The number of `events` of each node.
    counts: BTreeMap<Option<NodeName>, usize>,
    /// The state of each node, and whether it waits for `bargee cluster confirm`.
    nodes: BTreeMap<NodeName, (NodeState, bool)>,
    instances: BTreeMap<(NodeName, InstanceId), (WorkloadKey, String)>,
    /// The generation and phase of each workload.
    rollouts: BTreeMap<WorkloadKey, (u64, Phase, Option<Reason>)>,
    /// False until the first changes, which are the listing of the whole store.
    has_started: bool,
}

impl EventLog {
    /// Records the events that follow from the `changed` keys of `view`.
    pub fn observe(&mut self, view: &ClusterView, changed: &BTreeSet<Key>, now_ms: u64) {
        let mut instances = BTreeSet::new();
        for key in changed {
            if let Some(workload) = key.rollout_of() {
                self.observe_rollout(view, workload, now_ms);
            }
            match key {
                Key::Instance(node, id) | Key::InstanceReport(node, id) => {
                    instances.insert((node.clone(), id.clone()));
                }
                Key::Object(ObjectKey::Workload(workload)) => {
                    let placed = view.instances_of(workload);
                    instances.extend(placed.map(|one| (one.node_name.clone(), one.id.clone())));
                }
                Key::Heartbeat(name)
                | Key::NodeReport(name)
                | Key::Member(name)
                | Key::LastSeen(name)
                | Key::Head(name)
                | Key::Object(ObjectKey::Node(name)) => {
                    let node = view.nodes().get(name);
                    if let (true, Some(node)) = (self.observe_node(name, node, now_ms), node) {
                        let ids = node.instances.keys().chain(node.instance_reports.keys());
                        instances.extend(ids.map(|id| (name.clone(), id.clone())));
                    }
                }
                _ => {}
            }
        }
        for instance in instances {
            self.observe_instance(view, instance, now_ms);
        }
        self.has_started = true;
    }

    /// Returns true if the node has changed in a way that affects the state of its instances.
    fn observe_node(&mut self, name: &NodeName, node: Option<&NodeView>, now_ms: u64) -> bool {
        let Some(node) = node else { return self.nodes.remove(name).is_some() };
        let current = (node.state(), node.needs_confirm());
        let previous = self.nodes.insert(name.clone(), current);
        if previous.map(|(state, _)| state) != Some(current.0) {
            match current.0 {
                NodeState::Up => self.push(Some(name.clone()), ClusterEventKind::NodeUp, now_ms),
                NodeState::Down => {
                    self.push(Some(name.clone()), ClusterEventKind::NodeDown, now_ms)
                }
                NodeState::PendingApproval => {
                    self.push(Some(name.clone()), ClusterEventKind::NodePending, now_ms);
                }
                NodeState::NeverConnected => {}
            }
        }
        previous != Some(current)
    }

    fn observe_instance(&mut self, view: &ClusterView, key: (NodeName, InstanceId), now_ms: u64) {
        let summary = status::instance(view, &key.0, &key.1);
        let current = summary.as_ref().map(|summary| {
            (summary.workload.clone(), truncate(&summary.state(), STATE_BYTES).to_owned())
        });
        let previous = match &current {
            Some(current) => self.instances.insert(key.clone(), current.clone()),
            None => self.instances.remove(&key),
        };
        let (workload, from, to) = match (previous, current) {
            (previous, Some(current)) if previous.as_ref() != Some(&current) => {
                (current.0, previous.map(|(_, state)| state), current.1)
            }
            (Some((workload, from)), None) => (workload, Some(from), "Removed".to_owned()),
            _ => return,
        };
        let generation = view.workloads().get(&workload).map_or(0, |one| one.stored.generation);
        let may_have_crashed = from.as_deref().and_then(State::parse) == Some(State::RunningOk)
            && matches!(State::parse(&to), Some(State::PendingStarting | State::FailedExecFailed));
        let exit_code =
            summary.and_then(|it| it.status).filter(|_| may_have_crashed).and_then(|it| {
                let details = it.details.decode();
                details
                    .exit_code
                    .filter(|_| details.last_exit.is_some_and(|exit| !exit.interrupted))
            });
        let (node, instance) = key;
        let kind =
            ClusterEventKind::Instance { workload, instance, generation, from, to, exit_code };
        self.push(Some(node), kind, now_ms);
    }

    fn observe_rollout(&mut self, view: &ClusterView, key: &WorkloadKey, now_ms: u64) {
        let Some(workload) = view.workloads().get(key) else {
            self.rollouts.remove(key);
            return;
        };
        let (summary, generation) =
            (rollout::summarize(view, workload), workload.stored.generation);
        let (phase, reason, mut message) = (summary.phase, summary.reason, summary.message);
        // A rollback creates a new generation midway, so compare the generation that failed.
        let current = (summary.generation, phase, reason);
        let previous = self.rollouts.insert(key.clone(), current);
        // A coordinator that starts does not repeat the events of finished rollouts.
        if previous == Some(current) || !self.has_started && view.rollout(key).is_none() {
            return;
        }
        if phase == Phase::Complete
            && let Some(status) = rollout::status(view, key)
        {
            if previous.is_none() && status.counts.left_out() == 0 {
                return;
            }
            message = status.message;
        }
        let workload = key.clone();
        let kind = ClusterEventKind::Rollout { workload, generation, phase, reason, message };
        self.push(None, kind, now_ms);
    }

    fn push(&mut self, node: Option<NodeName>, kind: ClusterEventKind, at_ms: u64) {
        let count = self.counts.entry(node.clone()).or_default();
        *count += 1;
        let is_noisy = *count > limits::CLUSTER_EVENTS_PER_NODE;
        let seq = self.last_seq() + 1;
        self.events.push_back(ClusterEvent { seq, at_ms, node: node.clone(), kind });
        if self.events.len() <= limits::CLUSTER_EVENTS_KEPT {
            return;
        }
        // A node that floods the log must not erase the history of the others.
        let oldest = self.events.iter().position(|event| !is_noisy || event.node == node);
        if let Some(ClusterEvent { node, .. }) = oldest.and_then(|at| self.events.remove(at)) {
            let count = self.counts.remove(&node).filter(|count| *count > 1);
            self.counts.extend(count.map(|count| (node, count - 1)));
        }
    }

    /// Returns the number of the latest event, or 0 if there is none.
    pub fn last_seq(&self) -> u64 {
        self.events.back().map_or(0, |event| event.seq)
    }

    /// Returns the retained events whose number is higher than `seq`, oldest first.
    pub fn since(&self, seq: u64) -> Vec<ClusterEvent> {
        let first = self.events.partition_point(|event| event.seq <= seq);
        self.events.range(first..).cloned().collect()
    }
}
