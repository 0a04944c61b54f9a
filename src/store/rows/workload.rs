//! Converts workload records to and from database rows. Rows have their own serde types, so domain
//! types can change without affecting the stored format. The JSON keys, including those given with
//! `rename`, are stored names and must not change.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::assignment::AssignmentRow;
use super::common::{
    self, OneOffRunRow, OriginRow, SecretDigests, SubmissionRow, as_raw_json, is_default,
    secret_digests,
};
use super::release::ReleaseMemberRow;
use super::resources::AppliedResourcesRow;
use super::snapshot::DataSnapshotRow;
use crate::domain::ids::{BootId, ContainerId, ContainerName, SnapshotId, SpecHash, Uid};
use crate::domain::message::Message;
use crate::domain::record::{
    Backoff, BootScopedInstant, ContainerRecord, CronState, DesiredRevision, Errors, Exit,
    ExitReason, FailedUpdate, FailureOutput, Fallback, NextStart, PostStartResult, RequestCount,
    Requests, RestartHistory, Retry, RollbackTarget, Run, RunHealth, RunHistory, StopRequest,
    UndoTarget, WorkloadRecord,
};
use crate::domain::runtime::{Health, PublishedPort};
use crate::domain::spec::Digest;
use crate::domain::time::BootInstant;
use crate::store::StoredManifestParser;
use crate::store::checksum::Checksum;
use crate::store::database::RawRow;

/// The columns of a workload's row, apart from its UID.
#[derive(Debug)]
pub struct EncodedRow {
    pub generation: i64,
    /// The workload's record as JSON, without its UID and generation.
    pub body: String,
    /// Checksum of the UID, generation and JSON body in a workload's database row.
    pub sum: String,
}

/// Encodes a workload's record as a database row.
pub fn encode(record: &WorkloadRecord) -> Result<EncodedRow, String> {
    let generation = i64::try_from(record.generation)
        .map_err(|_| format!("workload generation {} is too large", record.generation))?;
    let body = RecordRow::from_domain(record)?;
    let body = serde_json::to_string(&body).map_err(|error| error.to_string())?;
    let sum = sum(record.uid.as_str(), record.generation, &body);
    Ok(EncodedRow { generation, body, sum })
}

/// Verifies a database row and decodes it into a workload's record. The error says why the row is
/// invalid.
pub fn decode(row: &RawRow, parse: StoredManifestParser<'_>) -> Result<WorkloadRecord, String> {
    let generation = row.generation.ok_or("workload generation is not a valid number")?;
    if !has_valid_checksum(row) {
        return Err("checksum mismatch".to_owned());
    }
    let body: RecordRow<'_> =
        serde_json::from_str(&row.body).map_err(|error| format!("invalid JSON: {error}"))?;
    let mut record = body.into_domain(Uid::new(row.uid.as_str()), generation, parse)?;
    if record.requests.legacy_rebuild.is_pending() {
        // An earlier version acknowledged the rebuild without creating a generation for it.
        let manifest = record.manifest.clone();
        record.set_revision(&manifest, record.rebuilt_revision());
        record.generation = record.next_generation();
        record.requests.legacy_rebuild.complete();
    }
    Ok(record)
}

/// Returns true if the checksum stored in a workload's database row matches the row's contents.
pub fn has_valid_checksum(row: &RawRow) -> bool {
    row.generation.is_some_and(|generation| row.sum == sum(&row.uid, generation, &row.body))
}

fn sum(uid: &str, generation: u64, body: &str) -> String {
    Checksum::of(&[uid.as_bytes(), &generation.to_be_bytes(), body.as_bytes()])
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordRow<'a> {
    #[serde(borrow)]
    manifest: &'a RawValue,
    #[serde(rename = "seals", default, skip_serializing_if = "is_default")]
    secret_digests: SecretDigests,
    #[serde(flatten)]
    submission: SubmissionRow,
    #[serde(skip_serializing_if = "is_default")]
    spec_hash: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    image_id: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pull: bool,
    #[serde(skip_serializing_if = "is_default")]
    digest: Option<Digest>,
    desired: String,
    #[serde(rename = "leaves", default, skip_serializing_if = "is_default")]
    removal_unblocked: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    remove_volumes: bool,
    #[serde(rename = "imageVolumes", default, skip_serializing_if = "is_default")]
    anonymous_volumes: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    observed_generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    created_at_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    postdates_recreate: bool,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    current: Option<ContainerRow<'a>>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    next: Option<ContainerRow<'a>>,
    #[serde(rename = "undo", borrow, skip_serializing_if = "Option::is_none")]
    pre_resize_manifest: Option<&'a RawValue>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    previous: Option<RollbackTargetRow<'a>>,
    #[serde(rename = "discards", borrow, default, skip_serializing_if = "Vec::is_empty")]
    retired: Vec<ContainerRow<'a>>,
    #[serde(skip_serializing_if = "is_default")]
    snapshot: Option<DataSnapshotRow>,
    #[serde(borrow, default, skip_serializing_if = "Vec::is_empty")]
    undo_targets: Vec<UndoTargetRow<'a>>,
    #[serde(skip_serializing_if = "is_default")]
    release: Option<ReleaseMemberRow>,
    #[serde(skip_serializing_if = "is_default")]
    failed_update: Option<FailedUpdateRow>,
    #[serde(rename = "ownStop", skip_serializing_if = "is_default")]
    stop_request: Option<StopRequestRow>,
    #[serde(skip_serializing_if = "is_default")]
    last_exit: Option<ExitRow>,
    #[serde(rename = "owesRestart", default, skip_serializing_if = "is_default")]
    restart_due: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    in_place_unverified: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    cron: Option<CronRow>,
    #[serde(flatten)]
    requests: RequestCountsRow,
    #[serde(flatten)]
    failures: FailuresRow,
    #[serde(skip_serializing_if = "is_default")]
    boot: Option<String>,
    #[serde(rename = "elsewhere", skip_serializing_if = "is_default")]
    engine_lost_since: Option<InstantRow>,
}

#[derive(Serialize, Deserialize)]
struct UndoTargetRow<'a> {
    #[serde(borrow)]
    target: RollbackTargetRow<'a>,
    snapshot: String,
}

#[derive(Serialize, Deserialize)]
struct RequestCountsRow {
    #[serde(rename = "restartsAsked", default, skip_serializing_if = "is_default")]
    restarts_requested: u64,
    #[serde(rename = "restartsDone", default, skip_serializing_if = "is_default")]
    restarts_completed: u64,
    #[serde(rename = "rebuildsAsked", default, skip_serializing_if = "is_default")]
    rebuilds_requested: u64,
    #[serde(rename = "rebuildsDone", default, skip_serializing_if = "is_default")]
    rebuilds_completed: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FailuresRow {
    #[serde(default, skip_serializing_if = "is_default")]
    restart_count: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    failed_runs: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    failure_count: u32,
    #[serde(rename = "streak", default, skip_serializing_if = "is_default")]
    backoff_exponent: u32,
    #[serde(rename = "refusals", default, skip_serializing_if = "is_default")]
    rejections: u32,
    #[serde(rename = "diary", skip_serializing_if = "is_default")]
    restart_history: Option<RestartHistoryRow>,
    #[serde(rename = "stuck", default, skip_serializing_if = "is_default")]
    crash_looping: bool,
    #[serde(rename = "wait", skip_serializing_if = "is_default")]
    backoff_until: Option<InstantRow>,
    #[serde(default, skip_serializing_if = "is_default")]
    error_message: String,
    #[serde(skip_serializing_if = "is_default")]
    error_exit: Option<ExitRow>,
    #[serde(default, skip_serializing_if = "is_default")]
    last_error: String,
    #[serde(default, skip_serializing_if = "is_default")]
    last_error_at_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    failed_digest: Option<Digest>,
    #[serde(default, skip_serializing_if = "is_default")]
    abandoned_digests: Box<[Digest]>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ContainerRow<'a> {
    name: String,
    #[serde(rename = "container", skip_serializing_if = "is_default")]
    id: Option<String>,
    generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    rebuild: u64,
    spec_hash: String,
    #[serde(skip_serializing_if = "is_default")]
    run: Option<RunRow>,
    #[serde(rename = "proved", default, skip_serializing_if = "is_default")]
    stable: bool,
    /// The manifest from which the container was created, if it differs from the workload's current
    /// manifest.
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    manifest: Option<&'a RawValue>,
    #[serde(rename = "seals", default, skip_serializing_if = "is_default")]
    secret_digests: SecretDigests,
    #[serde(skip_serializing_if = "is_default")]
    digest: Option<Digest>,
    /// The container's image, if it differs from the one in the workload's current manifest.
    #[serde(skip_serializing_if = "is_default")]
    image: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    image_id: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    repo_digest: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    adopted_from: Option<Uid>,
    #[serde(rename = "given", default, skip_serializing_if = "is_default")]
    resources: AppliedResourcesRow,
    #[serde(default, skip_serializing_if = "is_default")]
    gpus: Box<[String]>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RollbackTargetRow<'a> {
    #[serde(borrow)]
    instance: ContainerRow<'a>,
    #[serde(skip_serializing_if = "is_default")]
    last_exit: Option<ExitRow>,
    #[serde(default, skip_serializing_if = "is_default")]
    observed_generation: u64,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct RunRow {
    started_at_ns: u64,
    since: InstantRow,
    #[serde(default, skip_serializing_if = "is_default")]
    since_ms: u64,
    pid: u32,
    #[serde(skip_serializing_if = "is_default")]
    ip: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    ports: Vec<String>,
    image_id: String,
    #[serde(skip_serializing_if = "is_default")]
    stop_signal: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    health: Option<HealthRow>,
    #[serde(skip_serializing_if = "is_default")]
    post_start: Option<PostStartRow>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
enum PostStartRow {
    SucceededMs(u64),
    Failed(String),
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct HealthRow {
    health: String,
    since_ms: u64,
    #[serde(rename = "proved", default, skip_serializing_if = "is_default")]
    was_stable: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    was_healthy: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct InstantRow {
    boot: String,
    tick_ms: u64,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct RestartHistoryRow {
    boot: String,
    ticks_ms: Vec<u64>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct StopRequestRow {
    container: String,
    started_at_ns: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    unhealthy: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct CronRow {
    #[serde(skip_serializing_if = "is_default")]
    covered_until_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    run_due: bool,
    #[serde(skip_serializing_if = "is_default")]
    last_run: Option<ExitRow>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct ExitRow {
    container: String,
    started_at_ns: u64,
    #[serde(skip_serializing_if = "is_default")]
    code: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    oom_killed: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    error: String,
    #[serde(default, skip_serializing_if = "is_default")]
    interrupted: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    unhealthy: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    post_start_failed: bool,
    #[serde(rename = "inDoubt", default, skip_serializing_if = "is_default")]
    maybe_shutdown: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct FailedUpdateRow {
    generation: u64,
    cause: String,
    at_ms: u64,
    /// The ID of the container that failed during an update. Set only until the agent has read that
    /// container's last output lines.
    #[serde(skip_serializing_if = "is_default")]
    output_of: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    output: String,
    #[serde(rename = "tries", default, skip_serializing_if = "is_default")]
    attempts: u32,
    #[serde(skip_serializing_if = "is_default")]
    retry_at: Option<InstantRow>,
    #[serde(default, skip_serializing_if = "is_default")]
    retries_now: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    fallback: Fallback,
    #[serde(default, skip_serializing_if = "is_default")]
    maybe_shutdown: bool,
}

impl<'a> RecordRow<'a> {
    fn from_domain(record: &'a WorkloadRecord) -> Result<Self, String> {
        let pre_resize_manifest = record.pre_resize_manifest.as_ref();
        let WorkloadRecord { requests, runs, backoff, errors, .. } = record;
        let retired = record.retired.iter().map(ContainerRow::from_domain);
        let undo_targets = record.undo_targets.iter().map(|undo| {
            let snapshot = undo.snapshot.to_string();
            RollbackTargetRow::from_domain(&undo.target)
                .map(|target| UndoTargetRow { target, snapshot })
        });
        Ok(Self {
            manifest: as_raw_json(&record.manifest.json)?,
            secret_digests: secret_digests(&record.manifest),
            submission: SubmissionRow::new(
                record.source,
                record.origin.as_ref(),
                record.assignment.as_deref(),
                record.one_off,
            ),
            spec_hash: record.revision.hash.as_ref().map(ToString::to_string),
            image_id: record.revision.image_id.clone(),
            pull: record.revision.pull,
            digest: record.revision.digest.clone(),
            desired: record.desired.as_str().into(),
            removal_unblocked: record.removal_unblocked,
            remove_volumes: record.remove_volumes,
            anonymous_volumes: record.anonymous_volumes.iter().cloned().collect(),
            observed_generation: record.observed_generation,
            created_at_ms: record.created_at_ms,
            postdates_recreate: record.postdates_recreate,
            current: record.current.as_ref().map(ContainerRow::from_domain).transpose()?,
            next: record.next.as_deref().map(ContainerRow::from_domain).transpose()?,
            pre_resize_manifest: pre_resize_manifest
                .map(|old| as_raw_json(&old.json))
                .transpose()?,
            previous: record.previous.as_deref().map(RollbackTargetRow::from_domain).transpose()?,
            retired: retired.collect::<Result<_, _>>()?,
            snapshot: record.snapshot.as_deref().map(DataSnapshotRow::from_domain),
            undo_targets: undo_targets.collect::<Result<_, _>>()?,
            release: record.release.as_deref().map(ReleaseMemberRow::from_domain),
            failed_update: errors.failed_update.as_deref().map(FailedUpdateRow::from_domain),
            stop_request: requests.stop.as_ref().map(StopRequestRow::from_domain),
            last_exit: runs.last_exit.as_ref().map(ExitRow::from_domain),
            in_place_unverified: runs.in_place_unverified,
            cron: runs.cron.as_deref().map(CronRow::from_domain),
            restart_due: runs.next_start == NextStart::Restart,
            requests: RequestCountsRow {
                restarts_requested: requests.restart.requested,
                restarts_completed: requests.restart.completed,
                rebuilds_requested: requests.legacy_rebuild.requested,
                rebuilds_completed: requests.legacy_rebuild.completed,
            },
            failures: FailuresRow {
                restart_count: runs.restart_count,
                failed_runs: runs.failed_runs,
                failure_count: backoff.failures,
                backoff_exponent: backoff.exponent,
                rejections: backoff.rejections,
                restart_history: RestartHistoryRow::from_domain(&runs.restart_history),
                crash_looping: runs.crash_looping,
                backoff_until: backoff.until.as_ref().map(InstantRow::from_domain),
                error_message: errors.current.full().into(),
                error_exit: errors.exit.as_deref().map(ExitRow::from_domain),
                last_error: errors.last.full().into(),
                last_error_at_ms: errors.last_at_ms,
                failed_digest: errors.failed_digest.clone(),
                abandoned_digests: errors.abandoned_digests.clone(),
            },
            boot: runs.boot.as_ref().map(ToString::to_string),
            engine_lost_since: record.engine_lost_since.as_ref().map(InstantRow::from_domain),
        })
    }

    fn into_domain(
        self,
        uid: Uid,
        generation: u64,
        parse: StoredManifestParser<'_>,
    ) -> Result<WorkloadRecord, String> {
        let Self { submission, requests, failures, .. } = self;
        let count = |requested, completed| RequestCount { requested, completed };
        let restart_history = failures.restart_history.map(RestartHistoryRow::into_domain);
        let undo_targets = self.undo_targets.into_iter().map(|row| UndoTarget {
            target: row.target.into_domain(parse),
            snapshot: SnapshotId::new(row.snapshot),
        });
        Ok(WorkloadRecord {
            uid,
            source: common::parse_source(&submission.source)?,
            origin: submission.origin.map(OriginRow::into_domain),
            assignment: submission.assignment.map(AssignmentRow::into_domain),
            // The manifest saved before a change of resource limits differs from the current
            // manifest only in those limits. The current digests of secret files are therefore
            // valid for both manifests.
            pre_resize_manifest: self.pre_resize_manifest.and_then(|manifest| {
                common::parse_manifest(manifest, self.secret_digests.clone(), parse).ok()
            }),
            manifest: common::parse_manifest(self.manifest, self.secret_digests, parse)?,
            revision: DesiredRevision {
                hash: self.spec_hash.map(SpecHash::new),
                image_id: self.image_id,
                pull: self.pull,
                digest: self.digest,
            },
            one_off: submission.one_off.map(OneOffRunRow::into_domain),
            generation,
            observed_generation: self.observed_generation,
            desired: common::parse_desired(&self.desired)?,
            removal_unblocked: self.removal_unblocked,
            remove_volumes: self.remove_volumes,
            anonymous_volumes: self.anonymous_volumes.into_iter().collect(),
            created_at_ms: self.created_at_ms,
            postdates_recreate: self.postdates_recreate,
            current: self.current.map(|row| row.into_domain(parse)),
            next: self.next.map(|row| Box::new(row.into_domain(parse))),
            previous: self.previous.map(|row| Box::new(row.into_domain(parse))),
            retired: self.retired.into_iter().map(|row| row.into_domain(parse)).collect(),
            snapshot: self.snapshot.map(|row| Box::new(row.into_domain())),
            undo_targets: undo_targets.collect(),
            release: self.release.map(|row| Box::new(row.into_domain())),
            requests: Requests {
                stop: self.stop_request.map(StopRequestRow::into_domain),
                restart: count(requests.restarts_requested, requests.restarts_completed),
                legacy_rebuild: count(requests.rebuilds_requested, requests.rebuilds_completed),
            },
            runs: RunHistory {
                boot: self.boot.map(BootId::new),
                last_exit: self.last_exit.map(ExitRow::into_domain),
                next_start: if self.restart_due { NextStart::Restart } else { NextStart::Fresh },
                restart_count: failures.restart_count,
                failed_runs: failures.failed_runs,
                restart_history: restart_history.unwrap_or_default(),
                crash_looping: failures.crash_looping,
                in_place_unverified: self.in_place_unverified,
                cron: self.cron.map(|row| Box::new(row.into_domain())),
            },
            backoff: Backoff {
                until: failures.backoff_until.map(InstantRow::into_domain),
                exponent: failures.backoff_exponent,
                failures: failures.failure_count,
                rejections: failures.rejections,
            },
            errors: Errors {
                current: Message::from_stored(failures.error_message),
                exit: failures.error_exit.map(|row| Box::new(row.into_domain())),
                last: Message::from_stored(failures.last_error),
                last_at_ms: failures.last_error_at_ms,
                failed_digest: failures.failed_digest,
                abandoned_digests: failures.abandoned_digests,
                failed_update: self.failed_update.map(|row| Box::new(row.into_domain())),
            },
            engine_lost_since: self.engine_lost_since.map(InstantRow::into_domain),
        })
    }
}

impl<'a> ContainerRow<'a> {
    fn from_domain(container: &'a ContainerRecord) -> Result<Self, String> {
        let manifest = container.manifest.as_ref().map(|manifest| as_raw_json(&manifest.json));
        Ok(Self {
            name: container.name.as_str().into(),
            id: container.id.as_ref().map(|id| id.as_str().into()),
            generation: container.generation,
            rebuild: container.legacy_rebuild,
            spec_hash: container.spec_hash.as_str().into(),
            run: container.run.as_ref().map(RunRow::from_domain),
            stable: container.stable,
            manifest: manifest.transpose()?,
            secret_digests: container.manifest.as_deref().map(secret_digests).unwrap_or_default(),
            digest: container.digest.clone(),
            image: container.image.clone(),
            image_id: container.image_id.clone(),
            repo_digest: container.repo_digest.clone(),
            adopted_from: container.adopted_from.clone(),
            resources: AppliedResourcesRow::from_domain(&container.resources),
            gpus: container.gpus.clone(),
        })
    }

    /// Converts a container's stored form to its record. A stored manifest that no longer passes
    /// validation is dropped, so that the rest of the workload's row stays usable. The agent then
    /// cannot roll back to that manifest.
    fn into_domain(self, parse: StoredManifestParser<'_>) -> ContainerRecord {
        ContainerRecord {
            name: ContainerName::new(self.name),
            id: self.id.map(ContainerId::new),
            generation: self.generation,
            legacy_rebuild: self.rebuild,
            spec_hash: SpecHash::new(self.spec_hash),
            run: self.run.map(RunRow::into_domain),
            stable: self.stable,
            manifest: self.manifest.and_then(|manifest| {
                common::parse_manifest(manifest, self.secret_digests, parse).ok()
            }),
            digest: self.digest,
            image: self.image,
            image_id: self.image_id,
            repo_digest: self.repo_digest,
            adopted_from: self.adopted_from,
            resources: self.resources.into_domain(),
            gpus: self.gpus,
        }
    }
}

impl<'a> RollbackTargetRow<'a> {
    fn from_domain(previous: &'a RollbackTarget) -> Result<Self, String> {
        Ok(Self {
            instance: ContainerRow::from_domain(&previous.container)?,
            last_exit: previous.last_exit.as_ref().map(ExitRow::from_domain),
            observed_generation: previous.observed_generation,
        })
    }

    fn into_domain(self, parse: StoredManifestParser<'_>) -> RollbackTarget {
        RollbackTarget {
            container: self.instance.into_domain(parse),
            last_exit: self.last_exit.map(ExitRow::into_domain),
            observed_generation: self.observed_generation,
        }
    }
}

impl RunRow {
    fn from_domain(run: &Run) -> Self {
        Self {
            started_at_ns: run.started_at_ns,
            since: InstantRow::from_domain(&run.since),
            since_ms: run.since_ms,
            pid: run.pid,
            ip: run.ip.clone(),
            ports: run.ports.iter().map(ToString::to_string).collect(),
            image_id: run.image_id.clone(),
            stop_signal: run.stop_signal.clone(),
            health: run.health.as_ref().map(HealthRow::from_domain),
            post_start: run.post_start.as_deref().map(|result| match result {
                PostStartResult::Succeeded(at) => PostStartRow::SucceededMs(at.0),
                PostStartResult::Failed(error) => PostStartRow::Failed(error.full().to_owned()),
            }),
        }
    }

    fn into_domain(self) -> Run {
        Run {
            started_at_ns: self.started_at_ns,
            since: self.since.into_domain(),
            since_ms: self.since_ms,
            pid: self.pid,
            ip: self.ip,
            ports: self.ports.iter().filter_map(|text| PublishedPort::from_stored(text)).collect(),
            image_id: self.image_id,
            stop_signal: self.stop_signal,
            health: self.health.and_then(HealthRow::into_domain),
            post_start: self.post_start.map(|row| {
                Box::new(match row {
                    PostStartRow::SucceededMs(ms) => PostStartResult::Succeeded(BootInstant(ms)),
                    PostStartRow::Failed(text) => {
                        PostStartResult::Failed(Message::from_stored(text))
                    }
                })
            }),
        }
    }
}

impl HealthRow {
    fn from_domain(run: &RunHealth) -> Self {
        let RunHealth { health, since, was_stable, was_healthy } = *run;
        Self { health: health.as_str().into(), since_ms: since.0, was_stable, was_healthy }
    }

    /// Decodes a container's stored health status. Returns `None` for a value written by a newer
    /// version of bargee, so that the agent asks the engine instead.
    fn into_domain(self) -> Option<RunHealth> {
        let health = Health::parse(&self.health)?;
        let Self { was_stable, was_healthy, .. } = self;
        Some(RunHealth { health, since: BootInstant(self.since_ms), was_stable, was_healthy })
    }
}

impl InstantRow {
    fn from_domain(at: &BootScopedInstant) -> Self {
        Self { boot: at.boot.as_str().into(), tick_ms: at.instant.0 }
    }

    fn into_domain(self) -> BootScopedInstant {
        BootScopedInstant { boot: BootId::new(self.boot), instant: BootInstant(self.tick_ms) }
    }
}

impl RestartHistoryRow {
    fn from_domain(history: &RestartHistory) -> Option<Self> {
        let (boot, ticks) = history.to_stored()?;
        let ticks_ms = ticks.iter().map(|tick| tick.0).collect();
        Some(Self { boot: boot.as_str().into(), ticks_ms })
    }

    fn into_domain(self) -> RestartHistory {
        let ticks = self.ticks_ms.into_iter().map(BootInstant).collect();
        RestartHistory::from_stored(BootId::new(self.boot), ticks)
    }
}

impl StopRequestRow {
    fn from_domain(stop: &StopRequest) -> Self {
        let StopRequest { ref container, started_at_ns, unhealthy } = *stop;
        Self { container: container.as_str().into(), started_at_ns, unhealthy }
    }

    fn into_domain(self) -> StopRequest {
        let Self { container, started_at_ns, unhealthy } = self;
        StopRequest { container: ContainerId::new(container), started_at_ns, unhealthy }
    }
}

impl CronRow {
    fn from_domain(state: &CronState) -> Self {
        let last_run = state.last_run.as_ref().map(ExitRow::from_domain);
        Self { covered_until_ms: state.covered_until_ms, run_due: state.is_run_due, last_run }
    }

    fn into_domain(self) -> CronState {
        let last_run = self.last_run.map(ExitRow::into_domain);
        CronState { covered_until_ms: self.covered_until_ms, is_run_due: self.run_due, last_run }
    }
}

impl ExitRow {
    fn from_domain(exit: &Exit) -> Self {
        Self {
            container: exit.container.as_ref().map_or("", ContainerId::as_str).into(),
            started_at_ns: exit.started_at_ns.map_or(0, u64::from),
            code: exit.code(),
            oom_killed: exit.oom_killed,
            error: exit.error().into(),
            // A stored container exit has one flag that forces a restart. The flag is set if the
            // container was interrupted, for example by a reboot, or if a start was requested.
            interrupted: exit.forces_restart(),
            unhealthy: exit.unhealthy,
            post_start_failed: exit.post_start_failed,
            maybe_shutdown: exit.maybe_shutdown,
        }
    }

    fn into_domain(self) -> Exit {
        let reason = match self.code {
            Some(code) => ExitReason::Exited { code, error: self.error },
            None if self.error.is_empty() => ExitReason::Vanished,
            None => ExitReason::ProcessLost,
        };
        let container = (!self.container.is_empty()).then(|| ContainerId::new(self.container));
        Exit {
            oom_killed: self.oom_killed,
            interrupted: self.interrupted,
            unhealthy: self.unhealthy,
            post_start_failed: self.post_start_failed,
            maybe_shutdown: self.maybe_shutdown,
            ..Exit::new(container, NonZeroU64::new(self.started_at_ns), reason)
        }
    }
}

impl FailedUpdateRow {
    fn from_domain(failed: &FailedUpdate) -> Self {
        let (output_of, output) = match &failed.output {
            FailureOutput::Pending(id) => (Some(id.as_str().into()), String::new()),
            FailureOutput::Captured(text) => (None, (&**text).into()),
        };
        Self {
            generation: failed.generation,
            cause: failed.reason.full().into(),
            at_ms: failed.at_ms,
            output_of,
            output,
            attempts: failed.attempts,
            retry_at: match &failed.retry {
                Retry::At(at) => Some(InstantRow::from_domain(at)),
                Retry::Never | Retry::Now => None,
            },
            retries_now: failed.retry == Retry::Now,
            fallback: failed.fallback,
            maybe_shutdown: failed.maybe_shutdown,
        }
    }

    fn into_domain(self) -> FailedUpdate {
        FailedUpdate {
            generation: self.generation,
            reason: Message::from_stored(self.cause),
            at_ms: self.at_ms,
            attempts: self.attempts,
            fallback: self.fallback,
            maybe_shutdown: self.maybe_shutdown,
            retry: match self.retry_at {
                Some(at) => Retry::At(at.into_domain()),
                None if self.retries_now => Retry::Now,
                None => Retry::Never,
            },
            output: match self.output_of {
                Some(id) => FailureOutput::Pending(ContainerId::new(id)),
                None => FailureOutput::Captured(self.output.into()),
            },
        }
    }
}
