//! Builds the status reports that the node sends to its ioFog Controller.
//!
//! The Controller keeps the last value of everything that a report leaves out, and rejects a whole
//! report for one `null` or negative number. It expects the lists as strings that hold JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::definitions::REGISTRY_PREFIX;
use super::poller::Applied;
use super::protocol::{ControllerRequest, InvalidItem, NodeSnapshot, WorkloadSample};
use crate::domain::ids::{Source, Uid};
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::ItemKind;
use crate::domain::status::{
    ConditionType, ItemState, ItemStatus, NodeStatus, RegistryStatus, RolloutPhase, RuntimeState,
    State, WorkloadStatus,
};
use crate::limits;
use crate::util::text::truncate;

/// The node conditions that can keep the Controller's microservices from running.
const WARNING_CONDITIONS: [ConditionType; 4] = [
    ConditionType::StoreWriteFailed,
    ConditionType::EngineReplaced,
    ConditionType::EngineRestartRequired,
    ConditionType::DiskPressure,
];

/// A status report that is ready to be sent.
#[derive(Debug)]
pub struct Report {
    /// The `PUT` request that carries the status report to the ioFog Controller.
    pub request: ControllerRequest,
    /// The microservices that the status report for the ioFog Controller shows as `DELETED`.
    pub deleted: BTreeSet<Uid>,
}

/// Builds status reports for the ioFog Controller, and remembers which microservices they must
/// mention.
#[derive(Debug)]
pub struct Reporter {
    /// The microservices that were assigned to the node and have not been reported as `DELETED`.
    tracked: BTreeSet<Uid>,
    /// The first microservice that did not fit into the previous status report. The next report
    /// starts there, so that a node with many microservices reports all of them in turn.
    resume_at: Option<Uid>,
}

impl Reporter {
    /// Creates a reporter that still has to report on the `tracked` microservices.
    pub fn new(tracked: BTreeSet<Uid>) -> Self {
        Self { tracked, resume_at: None }
    }

    /// Returns the microservices that have not been reported as `DELETED`.
    pub fn tracked(&self) -> &BTreeSet<Uid> {
        &self.tracked
    }

    /// Notes that these microservices must be reported as `DELETED` once they are gone.
    pub fn track<'a>(&mut self, microservices: impl IntoIterator<Item = &'a Uid>) {
        for uid in microservices {
            // Bounds memory use if the ioFog Controller keeps replacing microservices and accepts
            // no status report.
            if self.tracked.len() < 2 * limits::MAX_WORKLOADS {
                self.tracked.insert(uid.clone());
            }
        }
    }

    /// Stops reporting microservices, after the Controller accepted their `DELETED` status.
    pub fn forget(&mut self, deleted: &BTreeSet<Uid>) {
        self.tracked.retain(|uid| !deleted.contains(uid));
    }

    /// Builds a status report for the ioFog Controller. `applied` summarizes the Controller's
    /// definitions that were last passed on to be applied.
    pub fn build(&mut self, snapshot: &NodeSnapshot, applied: Option<&Applied>) -> Report {
        let managed = snapshot.workloads.iter().filter(|w| w.status.source == Source::Managed);
        let workloads: BTreeMap<&Uid, &WorkloadSample> =
            managed.map(|workload| (&workload.status.uid, workload)).collect();
        let rejections = &snapshot.node.managed.rejections;
        self.track(workloads.keys().copied().chain(rejections.keys()));

        // Until the node has stored the ioFog Controller's definitions, a microservice may be
        // missing only because it has not been created yet.
        let stored = applied.filter(|applied| applied.is_stored);
        let (mut list, mut deleted) = (JsonList::default(), BTreeSet::new());
        let start = self.resume_at.take().unwrap_or_else(|| Uid::new(""));
        for uid in self.tracked.range(&start..).chain(self.tracked.range(..&start)) {
            let (workload, rejection) = (workloads.get(uid), rejections.get(uid));
            let is_absent = workload.is_none() && rejection.is_none();
            if is_absent && stored.is_none_or(|stored| stored.microservices.contains(uid)) {
                continue;
            }
            let mut entry = workload.map_or_else(deleted_entry, |w| workload_entry(w, snapshot));
            entry["id"] = json!(uid.as_str());
            if let Some(rejection) = rejection {
                entry["status"] = json!(RuntimeState::Failed);
                entry["errorMessage"] = json!(clip(&rejection.message));
            }
            if !list.push(entry, limits::IOFOG_REPORT_MICROSERVICES_BYTES) {
                self.resume_at = Some(uid.clone());
                break;
            }
            deleted.extend(is_absent.then(|| uid.clone()));
        }

        let mut body = node_fields(snapshot);
        body["microserviceStatus"] = list.into_string();
        body["activeVolumeMounts"] = json!(stored.map(|stored| stored.volume_mounts));
        let body = Some(without_nulls(body).to_string());
        Report { request: ControllerRequest { method: "PUT", path: "agent/status", body }, deleted }
    }
}

/// A JSON array that is sent as a string inside the status report for the ioFog Controller.
#[derive(Default)]
struct JsonList {
    entries: Vec<String>,
    /// The size of the array's entries in the status report, where they are escaped a second time.
    bytes: usize,
}

impl JsonList {
    /// Adds an entry and returns true, unless the list would then exceed `max_bytes`.
    fn push(&mut self, entry: Value, max_bytes: usize) -> bool {
        let entry = without_nulls(entry).to_string();
        let bytes = self.bytes + json!(entry).to_string().len();
        if bytes <= max_bytes {
            self.bytes = bytes;
            self.entries.push(entry);
        }
        bytes <= max_bytes
    }

    fn into_string(self) -> Value {
        Value::String(format!("[{}]", self.entries.join(",")))
    }
}

fn node_fields(snapshot: &NodeSnapshot) -> Value {
    let (node, host, time_ms) = (&*snapshot.node, &snapshot.host, snapshot.controller_time_ms);
    let warning = warning(node);
    let registries = node.registries.iter().filter(|registry| registry.source == Source::Managed);
    let registries: Vec<Value> = registries.filter_map(registry_entry).collect();
    let (models, active_models) = catalog_list(snapshot, ItemKind::Model);
    let (knowledge, active_knowledge) = catalog_list(snapshot, ItemKind::Knowledge);
    json!({
        "daemonStatus": if warning.is_empty() { "RUNNING" } else { "WARNING" },
        "warningMessage": clip(&warning),
        "daemonLastStart": time_ms.saturating_sub(host.agent_uptime_ms),
        "daemonOperatingDuration": host.agent_uptime_ms,
        "lastStatusTime": time_ms,
        "systemTime": snapshot.now.wall_ms,
        "version": clip(&host.version),
        "memoryUsage": host.agent_memory_bytes.map(|bytes| rounded(bytes as f64 / 1_048_576.0)),
        "cpuUsage": host.agent_cpu_percent.map(rounded),
        "systemTotalCpu": host.cpu_percent.map(rounded),
        "systemCpus": host.cpus,
        "systemTotalMemory": host.total_memory_bytes,
        "systemAvailableMemory": host.available_memory_bytes,
        "systemTotalDisk": host.total_disk_bytes,
        "systemAvailableDisk": host.available_disk_bytes,
        "systemOs": "linux",
        "systemKernelVersion": host.kernel_version.as_deref().map(clip),
        "ipAddress": host.ip_address.as_deref().map(clip),
        "repositoryCount": registries.len(),
        "repositoryStatus": json!(registries).to_string(),
        "tunnelStatus": "{}",
        // The Controller orders an upgrade of the agent only after the agent reports it is ready.
        "isReadyToUpgrade": false,
        "isReadyToRollback": false,
        "modelStatus": models,
        "activeModels": active_models,
        "knowledgeStatus": knowledge,
        "activeKnowledge": active_knowledge,
    })
}

/// Returns the status report entry of one of the Controller's registries, with the result of the
/// last pull from it.
fn registry_entry(registry: &RegistryStatus) -> Option<Value> {
    use PullErrorReason::{
        Auth, ClockSkew, Connect, Dns, NotFound, NotTrusted, RateLimited, Stalled, Tls,
    };
    let id: u64 = registry.name.as_str().strip_prefix(REGISTRY_PREFIX)?.parse().ok()?;
    let result = registry.last.map(|last| last.result);
    let is = |reasons: &[PullErrorReason]| reasons.iter().any(|it| Some(it.as_str()) == result);
    let link_status = match result {
        _ if is(&[Auth]) => "FAILED_LOGIN",
        _ if is(&[Tls, ClockSkew, NotTrusted]) => "FAILED_VERIFICATION",
        _ if is(&[Dns, Connect, Stalled]) => "NOT_CONNECTED",
        _ if is(&[NotFound, RateLimited]) => "CONNECTED",
        Some("ok") => "CONNECTED",
        _ => "UNKNOWN",
    };
    Some(json!({"id": id, "linkStatus": link_status}))
}

/// Describes the node's problems that affect microservices. Empty if there are none.
fn warning(node: &NodeStatus) -> String {
    let engine = node.unreachable_since.and(node.engine_problem());
    let conditions = WARNING_CONDITIONS.iter().filter_map(|kind| node.conditions.message(*kind));
    engine.as_deref().into_iter().chain(conditions).collect::<Vec<_>>().join("; ")
}

/// Returns the status report entry of a microservice that has no workload. It resets every value
/// that an earlier report may have set.
fn deleted_entry() -> Value {
    json!({
        "status": "DELETED",
        "errorMessage": "",
        "containerId": "",
        "ipAddress": "",
        "healthStatus": "",
        "startTime": 0,
        "operatingDuration": 0,
        "cpuUsage": 0,
        "memoryUsage": 0,
        "percentage": 0,
    })
}

fn workload_entry(workload: &WorkloadSample, snapshot: &NodeSnapshot) -> Value {
    let status = &*workload.status;
    let (container, failures) = (&status.container, &status.failures);
    // The device's clock may be wrong, so times are converted to the Controller's clock.
    let age_ms = |wall_ms: u64| snapshot.now.wall_ms.saturating_sub(wall_ms);
    let controller_time = |wall_ms: u64| {
        (wall_ms != 0).then(|| snapshot.controller_time_ms.saturating_sub(age_ms(wall_ms)))
    };
    let started_at_ms = container.corrected_start_ms(snapshot.now);
    // The last usage sample remains after the container's process exits.
    let is_running = container.pid != 0;
    let percentage = status
        .pull
        .progress
        .and_then(|pull| pull.done_bytes.saturating_mul(100).checked_div(pull.total_bytes));
    let last_error = failures.last_error.redacted();
    json!({
        "status": status.runtime_state,
        "errorMessage": clip(&error_message(status)),
        "containerId": clip(container.id.as_ref().map_or("", |id| id.as_str())),
        "ipAddress": clip(container.ip.as_deref().unwrap_or_default()),
        "healthStatus": status.health.map_or("", |health| health.as_str()),
        "startTime": controller_time(started_at_ms).unwrap_or(0),
        "operatingDuration": if is_running { age_ms(started_at_ms) } else { 0 },
        "cpuUsage": workload.cpu_percent.filter(|_| is_running).map_or(0.0, rounded),
        "memoryUsage": workload.memory_bytes.filter(|_| is_running).unwrap_or(0),
        "percentage": percentage.unwrap_or(0).min(100),
        "lastError": (!last_error.is_empty()).then(|| clip(&last_error)),
        "lastErrorAt": controller_time(failures.last_error_at_ms),
        "restartCount": (failures.restart_count > 0).then_some(failures.restart_count),
    })
}

/// Returns the workload's current error, or else why it is stopped, is waiting or was rolled back.
/// Health probe output is left out, because it can hold secrets.
fn error_message(status: &WorkloadStatus) -> String {
    // Only the device's user can stop a workload: a stop in the ioFog Controller removes it.
    if status.desired == Desired::Stopped {
        let key = &status.manifest.key;
        return format!("stopped on the device; run `bargee start {key}` there to start it again");
    }
    if let Some((_, error)) = &status.rollout.failed_update
        && status.rollout.phase == RolloutPhase::RolledBack
    {
        // The restored container may have failed since.
        let own = Some(&status.failures.message).filter(|message| message.full() != error.full());
        let rollback = Message::from("the update failed and was rolled back: ").then(error);
        let own = Message::from(own.map(Message::redacted).unwrap_or_default());
        return own.and(rollback).redacted();
    }
    let needs_explanation = status.state == State::PendingWaitingToStart
        || status.runtime_state == RuntimeState::Failed
        || status.rollout.failed_update.is_some();
    if status.failures.message.is_empty() && needs_explanation {
        return status.reason.to_string();
    }
    status.failures.message.redacted()
}

/// Returns the status report's list of either models or knowledge bases, and how many of them the
/// ioFog Controller manages. The Controller-managed ones come first, because the list has a size
/// limit.
fn catalog_list(snapshot: &NodeSnapshot, kind: ItemKind) -> (Value, usize) {
    let items = snapshot.node.catalog.iter().filter(|status| status.item.key.kind == kind);
    let (managed, local): (Vec<&ItemStatus>, Vec<_>) =
        items.partition(|status| status.item.source == Source::Managed);
    let invalid = snapshot.invalid_items.iter().filter(|item| item.kind == kind);
    let mut entries: Vec<Value> = managed.into_iter().map(item_entry).collect();
    entries.extend(invalid.map(invalid_item_entry));
    let (mut list, managed_count) = (JsonList::default(), entries.len());
    for entry in entries.into_iter().chain(local.into_iter().map(item_entry)) {
        list.push(entry, limits::IOFOG_REPORT_ITEMS_BYTES);
    }
    (list.into_string(), managed_count)
}

fn invalid_item_entry(InvalidItem { definition, error, .. }: &InvalidItem) -> Value {
    json!({
        "uuid": (!definition.uuid.is_empty()).then(|| clip(&definition.uuid)),
        "name": clip(&definition.name),
        "source": "managed",
        "state": "Failed",
        "lastError": clip(error),
    })
}

fn item_entry(status: &ItemStatus) -> Value {
    let (state, error) = match &status.state {
        ItemState::Pending => ("Pending", ""),
        ItemState::Pulling(_) => ("Pulling", ""),
        ItemState::Ready => ("Ready", ""),
        ItemState::Failed { error, .. } => ("Failed", error.message.as_str()),
    };
    let (item, content) = (&status.item, status.content.as_ref());
    json!({
        "uuid": item.controller_id.as_deref().map(clip),
        "name": item.key.name.as_str(),
        "source": if item.source == Source::Managed { "managed" } else { "local" },
        "state": state,
        "digest": content.map(|content| content.digest.as_str()),
        "resolvedRevision": content.map(|content| clip(&content.resolved_revision)),
        "revisionFloating": content.map(|content| content.is_floating),
        "totalBytes": content.map(|content| content.total_bytes),
        "lastError": clip(error),
    })
}

/// Shortens a text for the status report to the ioFog Controller, and replaces control characters,
/// whose escapes are long.
fn clip(text: &str) -> String {
    truncate(text, limits::IOFOG_REPORT_TEXT_BYTES).replace(char::is_control, " ")
}

/// Rounds a usage figure to two decimal places. A negative figure or NaN becomes 0.
fn rounded(usage: f64) -> f64 {
    (usage.max(0.0) * 100.0).round() / 100.0
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}
