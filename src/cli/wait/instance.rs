//! Waits until nodes have carried out a change to a cluster workload. Unlike a local agent, a
//! coordinator returns no task to poll, so the CLI polls the status of the workload's instances.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::{Blocker, back_off, queued_error};
use crate::api::wire::{ClusterInstance, State, Workload};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::scope::Scope;
use crate::cli::text::{self, join_nonempty};
use crate::domain::time::Millis;
use crate::limits;

/// Whether the latest change to a workload has reached the node of one of its instances.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// The instance's status reflects the change. A local workload is always in this state.
    Applied,
    /// The node is up but has not reported the change yet, so the status is outdated.
    Pending,
    /// The node is not connected, or is waiting for `bargee cluster confirm`. It gets the change
    /// afterward.
    NodeUnavailable,
    /// No node fits the workload, or the node rejected it. Holds the explanation.
    Refused(String),
}

impl Delivery {
    pub(crate) fn of(workload: &Workload) -> Self {
        let Some(instance) = &workload.cluster else { return Self::Applied };
        if workload.state == State::NotScheduled {
            Self::Refused(describe_state(workload))
        } else if instance.node_problem().is_some() {
            Self::NodeUnavailable
        } else if !instance.rejection.is_empty() {
            Self::Refused(format!("rejected by the node: {}", instance.rejection))
        } else if instance.pending {
            Self::Pending
        } else {
            Self::Applied
        }
    }
}

/// Returns the node of a cluster workload's instance. The result is empty for a local workload, and
/// for a cluster workload that is not scheduled.
pub(crate) fn node_of(workload: &Workload) -> &str {
    if workload.cluster.is_some() { &workload.node } else { "" }
}

/// Returns the name of a workload or instance in messages, such as `shop/web on gateway-7`.
pub(crate) fn name_of(workload: &Workload) -> String {
    text::on_node(&workload.key(), node_of(workload))
}

/// Returns the workload's status, followed by its status message.
pub(crate) fn describe_state(workload: &Workload) -> String {
    join_nonempty(&[&workload.status_text(), workload.beyond_status(&workload.state_info)], ": ")
}

/// Says why the node of an instance is [`Delivery::NodeUnavailable`], such as `node n1 is down`.
pub(crate) fn describe_node(instance: &Workload) -> String {
    let problem = instance.cluster.as_ref().and_then(ClusterInstance::node_problem);
    format!("node {} {}", instance.node, problem.unwrap_or("is unavailable"))
}

/// Returns the error for a change that is stored for an instance whose node cannot apply it.
pub(crate) fn unavailable_error(instance: &Workload, action: impl Display) -> CliError {
    let hint = match &instance.cluster {
        Some(ClusterInstance { node_removed: true, .. }) => {
            "the change is stored; let the node join again, or change the workload's placement"
        }
        Some(ClusterInstance { node_never_connected: true, .. }) => {
            "the change is stored and will be applied when the node connects; run `bargee node ls` \
             to check its name"
        }
        Some(ClusterInstance { node_offline: false, .. }) => {
            "the cluster store may have lost data; check `bargee ps --cluster`, then run `bargee \
             cluster confirm`"
        }
        _ => "the change is stored and will be applied when the node returns",
    };
    queued_error(&name_of(instance), action, &describe_node(instance)).with_hint(hint)
}

/// Returns the error for a change that is stored for an instance whose node has reconciliation
/// paused.
pub(crate) fn quiesced_error(instance: &Workload, action: impl Display) -> CliError {
    queued_error(&name_of(instance), action, Blocker::Quiesced.reason())
        .with_hint(format!("run `bargee resume` on {} to resume it now", instance.node))
}

/// A change to a cluster workload that a coordinator has stored.
pub(crate) struct StoredChange<'a> {
    /// The instances that the change addresses.
    pub(crate) scope: &'a Scope,
    pub(crate) uid: &'a str,
    /// The name of the change in messages, such as `stop`.
    pub(crate) action: &'a str,
    /// When the coordinator stored the change. The timeout counts from then.
    pub(crate) accepted_ms: u64,
}

/// The state of the wait for one instance.
pub(crate) enum Progress {
    Waiting,
    Done,
    /// The change does not concern the instance.
    Unaffected,
}

impl StoredChange<'_> {
    /// Polls the instances until `check` returns an error or anything but [`Progress::Waiting`] for
    /// each of them. Returns the results by instance name. Instances that disappear first have no
    /// result.
    pub(crate) fn wait(
        &self,
        cx: &mut Context,
        mut check: impl FnMut(&mut Context, &Workload) -> Result<Progress>,
    ) -> Result<BTreeMap<String, Result>> {
        let mut results = BTreeMap::new();
        let mut delay_ms = limits::TASK_POLL_FIRST_MS;
        let mut has_noted_delay = false;
        loop {
            let instances = self.scope.remaining_instances(cx, self.uid)?;
            let elapsed_ms = cx.io.clock.now_ms() - self.accepted_ms;
            let mut waiting = Vec::new();
            for instance in &instances {
                let name = name_of(instance);
                if results.contains_key(&name) {
                    continue;
                }
                let result = match check(cx, instance) {
                    Ok(Progress::Unaffected) => continue,
                    Ok(Progress::Waiting) if elapsed_ms < limits::TASK_WAIT_MS => {
                        waiting.push(instance);
                        continue;
                    }
                    Ok(Progress::Waiting) => Err(self.timeout_error(instance)),
                    result => result.map(drop),
                };
                results.insert(name, result);
            }
            if waiting.is_empty() {
                return Ok(results);
            }
            if elapsed_ms >= limits::TASK_NOTICE_MS && !has_noted_delay {
                has_noted_delay = true;
                for instance in waiting {
                    let (name, state) = (name_of(instance), describe_state(instance));
                    cx.io.note(&format!("{name}: {} in progress: {state}", self.action));
                }
            }
            back_off(cx, &mut delay_ms);
        }
    }

    fn timeout_error(&self, instance: &Workload) -> CliError {
        let (name, timeout) = (name_of(instance), Millis(limits::TASK_WAIT_MS));
        CliError::failed(format!("{name}: timed out after {timeout} waiting for {}", self.action))
            .with_hint(format!(
                "the change stays stored; run `bargee describe --cluster {}` to see its state",
                instance.key()
            ))
    }
}
