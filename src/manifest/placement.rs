//! Decodes and renders the fields that only a cluster workload has: `spec.placement` and
//! `spec.rollout`.

use std::cell::RefCell;

use serde_json::{Map, Value, json};

use super::cluster::{labels, node_name};
use super::enums::{choice, name_of};
use super::quantity::{duration, number};
use super::schema;
use super::workload::decode::label;
use super::workload::render::Object;
use crate::domain::cluster::desired::{
    BatchSize, FailureAction, MaxFailures, NodeSelector, Placement, Replicas, RolloutPolicy,
    WorkloadPolicy, check_label,
};
use crate::domain::spec::Spec;
use crate::domain::time::Millis;
use crate::limits::{MAX_REPLICAS, PROGRESS_DEADLINE_MIN_MS, STOP_AFTER_DISCONNECT_MIN_MS};
use crate::util::text::digits;
use crate::yaml::field::{Field, Members};
use crate::yaml::{self, Bounds, Diagnostics};

/// Maximum number of items in `spec.rollout.batch`.
const MAX_BATCH_SIZES: usize = 32;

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
        rollout: spec.or_default("rollout", |field: &Field| rollout(field, Default::default())),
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

/// Decodes `spec.rollout`. The options that it does not set keep their values in `base`.
fn rollout(field: &Field, base: RolloutPolicy) -> Option<RolloutPolicy> {
    let members = field.members(&schema::ROLLOUT)?;
    let deadline = duration(PROGRESS_DEADLINE_MIN_MS);
    members.if_valid(RolloutPolicy {
        batch: members.or("batch", base.batch, batches),
        canary: members.optional("canary", canary).or(base.canary),
        soak: members.or("soak", base.soak, duration(0)),
        max_failures: members.or("maxFailures", base.max_failures, max_failures),
        on_failure: members.or("onFailure", base.on_failure, choice(ON_FAILURE)),
        progress_deadline: members.or("progressDeadline", base.progress_deadline, deadline),
    })
}

/// Returns `policy` with the `options` of `spec.rollout` replaced. The error names the first wrong
/// option, and says what it must be.
pub fn override_rollout(
    policy: &RolloutPolicy,
    options: &Map<String, Value>,
) -> Result<RolloutPolicy, String> {
    let mut errors = RefCell::new(Diagnostics::default());
    let nodes = yaml::read(&json!(options).to_string(), Bounds::FILE, errors.get_mut());
    let new = nodes.first().and_then(|node| rollout(&Field::root(node, &errors), policy.clone()));
    match errors.take().into_parts().0.first() {
        Some(error) => Err(format!("{}: {}", error.field, error.message)),
        None => new.ok_or_else(|| "the rollout options cannot be read".to_owned()),
    }
}

fn batches(field: &Field) -> Option<Vec<BatchSize>> {
    if !field.is_list() {
        return Some(vec![batch(field)?]);
    }
    let sizes = field.list_of("a list", |_, item| batch(item))?;
    if !(1..=MAX_BATCH_SIZES).contains(&sizes.len()) {
        return field.reject(format_args!("must have 1 to {MAX_BATCH_SIZES} sizes"));
    }
    Some(sizes)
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

fn max_failures(field: &Field) -> Option<MaxFailures> {
    field.parse_opt("a number of nodes such as 2, or a percentage from 0% to 100%", |text| {
        match text.strip_suffix('%') {
            Some(share) => digits(share).filter(|share| *share <= 100).map(MaxFailures::Percent),
            None => digits(text).map(MaxFailures::Count),
        }
    })
}

/// Decodes `spec.rollout.canary`. As in `--selector`, the key `pool` selects a pool.
fn canary(field: &Field) -> Option<NodeSelector> {
    let members = field.mapping("a mapping such as {ring: test}")?;
    if members.all().next().is_none() {
        return field.reject("must have a label or a pool, or every node would be a canary");
    }
    let labels = members.all().filter(|(key, _)| *key != "pool").map(|(key, value)| {
        value.parse("a string, number or boolean", |text| {
            check_label(key, text)?;
            Ok((key.to_owned(), text.to_owned()))
        })
    });
    let labels: Option<_> = labels.collect::<Vec<_>>().into_iter().collect();
    let pool = members.optional("pool", label);
    members.if_valid(NodeSelector { labels: labels?, pool })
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
    let rollout = Some(&policy.rollout).filter(|rollout| **rollout != RolloutPolicy::default());
    Object::default().with("placement", placement).with("rollout", rollout.map(render_rollout))
}

fn render_rollout(rollout: &RolloutPolicy) -> Object {
    let RolloutPolicy { batch, canary, soak, max_failures, on_failure, progress_deadline } =
        rollout;
    let canary = canary.clone().map(|NodeSelector { mut labels, pool }| {
        labels.extend(pool.map(|pool| ("pool".to_owned(), pool.to_string())));
        labels
    });
    Object::default()
        .with("batch", batch.iter().map(ToString::to_string).collect::<Vec<_>>())
        .with("canary", canary)
        .with("soak", (soak.0 > 0).then(|| soak.to_compact_string()))
        .with("maxFailures", max_failures.to_string())
        .with("onFailure", name_of(ON_FAILURE, on_failure))
        .with("progressDeadline", progress_deadline.to_compact_string())
}
