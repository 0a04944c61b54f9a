//! Decodes and renders the fields that only a cluster workload has: `spec.placement` and
//! `spec.rollout`.

use serde_json::{Value, json};

use super::cluster::{labels, node_name};
use super::enums::{choice, name_of};
use super::quantity::{duration, number};
use super::schema;
use super::workload::decode::label;
use super::workload::render::Object;
use crate::domain::cluster::desired::{
    BatchSize, FailureAction, Placement, Replicas, RolloutPolicy, WorkloadPolicy,
};
use crate::domain::spec::{OnUpdateFailure, Spec};
use crate::domain::time::Millis;
use crate::limits::{MAX_REPLICAS, PROGRESS_DEADLINE_MIN_MS, STOP_AFTER_DISCONNECT_MIN_MS};
use crate::yaml::field::{Field, Members};

/// The allowed values of `spec.rollout.onFailure`.
const ON_FAILURE: &[(&str, FailureAction)] =
    &[("pause", FailureAction::Pause), ("rollback", FailureAction::Rollback)];

/// The decoded `spec.placement` and `spec.rollout` of a workload.
#[derive(Default)]
pub struct ClusterFields {
    pub placement: Option<Placement>,
    pub policy: WorkloadPolicy,
}

/// Decodes the cluster's fields among the entries of a workload's `spec`.
pub fn decode(spec: &Members) -> ClusterFields {
    let (placement, stop_after_disconnect) = spec.optional("placement", placement).unzip();
    let policy = WorkloadPolicy {
        stop_after_disconnect: stop_after_disconnect.flatten(),
        rollout: spec.or_default("rollout", rollout),
    };
    ClusterFields { placement, policy }
}

/// Decodes `spec.placement` into the placement and its `stopAfterDisconnect`.
fn placement(field: &Field) -> Option<(Placement, Option<Millis>)> {
    let members = field.members(&schema::PLACEMENT)?;
    let node = members.optional("node", node_name);
    let labels = members.optional("selector", labels);
    let pool = members.optional("pool", label);
    let count = members.optional("replicas", number(1..=MAX_REPLICAS));
    let reschedule_after = members.optional("rescheduleAfter", duration(0));
    let stop_after =
        members.optional("stopAfterDisconnect", duration(STOP_AFTER_DISCONNECT_MIN_MS));
    members.if_valid(())?;
    if reschedule_after.is_some() && count.is_none() {
        return members.get("rescheduleAfter")?.reject("requires replicas");
    }
    let replicas = count.map(|count| Replicas { count, reschedule_after });
    let placement = match (node, labels, pool, replicas) {
        (Some(node), None, None, None) => Placement::Node(node),
        (Some(_), ..) => {
            return field.reject("node cannot be combined with selector, pool or replicas");
        }
        (None, None, _, None) => {
            return field
                .reject("node, selector or replicas must be set; selector: {} matches every node");
        }
        (None, labels, pool, replicas) => {
            Placement::Selector { labels: labels.unwrap_or_default(), pool, replicas }
        }
    };
    Some((placement, stop_after))
}

fn rollout(field: &Field) -> Option<RolloutPolicy> {
    let (members, default) = (field.members(&schema::ROLLOUT)?, RolloutPolicy::default());
    members.if_valid(RolloutPolicy {
        batch: members.or("batch", default.batch, |field| Some(vec![batch(field)?])),
        on_failure: members.or("onFailure", default.on_failure, choice(ON_FAILURE)),
        progress_deadline: members.or(
            "progressDeadline",
            default.progress_deadline,
            duration(PROGRESS_DEADLINE_MIN_MS),
        ),
        ..default
    })
}

fn batch(field: &Field) -> Option<BatchSize> {
    field.parse_opt("a number of nodes such as 5, or a percentage from 1% to 100%", |text| {
        match text.strip_suffix('%') {
            Some(share) => {
                share.parse().ok().filter(|share| (1..=100).contains(share)).map(BatchSize::Percent)
            }
            None => text.parse().ok().filter(|count| *count > 0).map(BatchSize::Count),
        }
    })
}

/// Rejects a `rescheduleAfter` that would replace a replica before its disconnected node has
/// stopped it. `field` is the workload's `spec`.
pub fn check_reschedule_after(field: &Field, fields: &ClusterFields, spec: &Spec) -> Option<()> {
    let replicas = fields.placement.as_ref().and_then(Placement::replicas);
    if let Err(message) = fields.policy.check_reschedule_after(replicas, spec.stop.grace) {
        field.report_at("placement.rescheduleAfter", message);
        return None;
    }
    Some(())
}

/// Rejects a cluster-wide rollback for a workload that must not be rolled back. `field` is the
/// workload's `spec`.
pub fn check_on_failure(field: &Field, fields: &ClusterFields, spec: &Spec) -> Option<()> {
    if fields.policy.rollout.on_failure == FailureAction::Rollback
        && spec.update.on_failure == OnUpdateFailure::Keep
    {
        let message = "rollback contradicts update.onFailure: keep; use pause";
        field.report_at("rollout.onFailure", message);
        return None;
    }
    Some(())
}

/// Renders `spec.placement`, and `spec.rollout` unless it is the default.
pub fn render(placement: Option<&Placement>, policy: &WorkloadPolicy) -> Object {
    let placement = placement.map(|placement| {
        let nodes = match placement {
            Placement::Node(node) => Object::default().with("node", node),
            Placement::Selector { labels, pool, .. } => {
                Object::default().with_unless("selector", labels, &[]).with("pool", pool)
            }
        };
        let replicas = placement.replicas();
        let reschedule_after = replicas.and_then(|replicas| replicas.reschedule_after);
        nodes
            .with("replicas", replicas.map(|replicas| replicas.count))
            .with("rescheduleAfter", reschedule_after.map(Millis::to_compact_string))
            .with(
                "stopAfterDisconnect",
                policy.stop_after_disconnect.map(Millis::to_compact_string),
            )
    });
    let rollout =
        (policy.rollout != RolloutPolicy::default()).then(|| rollout_json(&policy.rollout));
    Object::default().with("placement", placement).with("rollout", rollout)
}

fn rollout_json(rollout: &RolloutPolicy) -> Value {
    json!({
        "batch": rollout.batch.last().map(ToString::to_string),
        "onFailure": name_of(ON_FAILURE, &rollout.on_failure),
        "progressDeadline": rollout.progress_deadline.to_compact_string(),
    })
}
