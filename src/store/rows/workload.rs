//! Converts workload records to and from database rows. Rows have their own serde types, so domain
//! types can change without affecting the stored format.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::domain::ids::{BootId, ContainerId, ContainerName, SpecHash, Uid};
use crate::domain::message::Message;
use crate::domain::record::container::{
    ContainerRecord, Exit, ExitReason, NextStart, RollbackTarget, Run, RunHealth, StopRequest,
};
use crate::domain::record::restart_history::RestartHistory;
use crate::domain::record::{
    Backoff, BootScopedInstant, Errors, FailedUpdate, FailureOutput, RequestCount, Requests, Retry,
    RunHistory, WorkloadRecord,
};
use crate::domain::runtime::health::Health;
use crate::domain::time::BootInstant;

use super::common::{self, OneOffRunRow, OriginRow, SecretDigests, as_raw_json, secret_digests};
use super::resources::AppliedResourcesRow;
use crate::store::StoredManifestParser;
use crate::store::checksum::Checksum;
use crate::store::database::RawRow;

/// The columns of a workload's row, apart from its UID.
#[derive(Debug)]
pub struct EncodedRow {
    pub generation: i64,
    /// The workload's record as JSON, without its UID and generation.
    pub body: String,
    /// Checksum of the row's UID, generation and body.
    pub sum: String,
}

/// Encodes a workload's record as a database row.
pub fn encode(record: &WorkloadRecord) -> Result<EncodedRow, String> {
    let generation = i64::try_from(record.generation)
        .map_err(|_| format!("generation {} is too large", record.generation))?;
    let body = RecordRow::from_domain(record)?;
    let body = serde_json::to_string(&body).map_err(|error| error.to_string())?;
    let sum = sum(record.uid.as_str(), record.generation, &body);
    Ok(EncodedRow { generation, body, sum })
}

/// Verifies a database row and decodes it into a workload's record. The error says why the row is
/// invalid.
pub fn decode(row: &RawRow, parse: StoredManifestParser<'_>) -> Result<WorkloadRecord, String> {
    let generation = row.generation.ok_or("generation is not a valid number")?;
    if !has_valid_checksum(row) {
        return Err("checksum mismatch".to_owned());
    }
    let body: RecordRow<'_> =
        serde_json::from_str(&row.body).map_err(|error| format!("invalid JSON: {error}"))?;
    body.into_domain(Uid::new(row.uid.as_str()), generation, parse)
}

/// Returns true if the row's stored checksum matches its contents.
pub fn has_valid_checksum(row: &RawRow) -> bool {
    row.generation.is_some_and(|generation| row.sum == sum(&row.uid, generation, &row.body))
}

fn sum(uid: &str, generation: u64, body: &str) -> String {
    Checksum::of(&[uid.as_bytes(), &generation.to_be_bytes(), body.as_bytes()])
}

type Text<'a> = Cow<'a, str>;

/// Returns true if a field has its default value and can be omitted, which keeps most rows below
/// 1.5 KiB.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordRow<'a> {
    #[serde(borrow)]
    manifest: &'a RawValue,
    #[serde(default, skip_serializing_if = "is_default")]
    seals: SecretDigests,
    #[serde(borrow)]
    source: Text<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    origin: Option<OriginRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    errand: Option<OneOffRunRow>,
    #[serde(borrow)]
    desired: Text<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    leaves: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    observed_generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    created_at_ms: u64,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    current: Option<ContainerRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    next: Option<ContainerRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    undo: Option<&'a RawValue>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    previous: Option<RollbackTargetRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "Vec::is_empty")]
    discards: Vec<ContainerRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    failed_update: Option<FailedUpdateRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    own_stop: Option<StopRequestRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    last_exit: Option<ExitRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    owes_restart: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    restarts_asked: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    restarts_done: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    rebuilds_asked: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    rebuilds_done: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    restart_count: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    failure_count: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    streak: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    refusals: u32,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    diary: Option<RestartHistoryRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    stuck: bool,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    wait: Option<BootScopedInstantRow<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    error_message: Text<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    last_error: Text<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    last_error_at_ms: u64,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    boot: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    elsewhere: Option<BootScopedInstantRow<'a>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ContainerRow<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    container: Option<Text<'a>>,
    generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    rebuild: u64,
    #[serde(borrow)]
    spec_hash: Text<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    run: Option<RunRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    proved: bool,
    /// The manifest from which the container was created, if it differs from the workload's current
    /// manifest.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    manifest: Option<&'a RawValue>,
    #[serde(default, skip_serializing_if = "is_default")]
    seals: SecretDigests,
    /// The container's image, if it differs from the one in the workload's current manifest.
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    image: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    image_id: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    given: AppliedResourcesRow<'a>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RollbackTargetRow<'a> {
    #[serde(borrow)]
    instance: ContainerRow<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    last_exit: Option<ExitRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    observed_generation: u64,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct RunRow<'a> {
    started_at_ns: u64,
    #[serde(borrow)]
    since: BootScopedInstantRow<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    since_ms: u64,
    pid: u32,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    ip: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    ports: Vec<Text<'a>>,
    #[serde(borrow)]
    image_id: Text<'a>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    stop_signal: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    health: Option<HealthRow<'a>>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct HealthRow<'a> {
    #[serde(borrow)]
    health: Text<'a>,
    since_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    proved: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct BootScopedInstantRow<'a> {
    #[serde(borrow)]
    boot: Text<'a>,
    tick_ms: u64,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct RestartHistoryRow<'a> {
    #[serde(borrow)]
    boot: Text<'a>,
    ticks_ms: Vec<u64>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct StopRequestRow<'a> {
    #[serde(borrow)]
    container: Text<'a>,
    started_at_ns: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    unhealthy: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct ExitRow<'a> {
    #[serde(borrow)]
    container: Text<'a>,
    started_at_ns: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    code: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    oom_killed: bool,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    error: Text<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    interrupted: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    unhealthy: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    in_doubt: bool,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct FailedUpdateRow<'a> {
    generation: u64,
    #[serde(borrow)]
    cause: Text<'a>,
    at_ms: u64,
    /// ID of the failed container whose last output lines have yet to be read.
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    output_of: Option<Text<'a>>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    output: Text<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    tries: u32,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    retry_at: Option<BootScopedInstantRow<'a>>,
    #[serde(default, skip_serializing_if = "is_default")]
    retries_now: bool,
}

impl<'a> RecordRow<'a> {
    fn from_domain(record: &'a WorkloadRecord) -> Result<Self, String> {
        Ok(Self {
            manifest: as_raw_json(&record.manifest.json)?,
            seals: secret_digests(&record.manifest),
            source: record.source.as_str().into(),
            origin: record.origin.as_ref().map(OriginRow::from_domain),
            errand: record.one_off.as_ref().map(OneOffRunRow::from_domain),
            desired: record.desired.as_str().into(),
            leaves: record.removal_unblocked,
            observed_generation: record.observed_generation,
            created_at_ms: record.created_at_ms,
            current: record.current.as_ref().map(ContainerRow::from_domain).transpose()?,
            next: record.next.as_ref().map(ContainerRow::from_domain).transpose()?,
            undo: record
                .pre_resize_manifest
                .as_ref()
                .map(|before| as_raw_json(&before.json))
                .transpose()?,
            previous: record.previous.as_ref().map(RollbackTargetRow::from_domain).transpose()?,
            discards: record
                .retired
                .iter()
                .map(ContainerRow::from_domain)
                .collect::<Result<_, _>>()?,
            failed_update: record.errors.failed_update.as_ref().map(FailedUpdateRow::from_domain),
            own_stop: record.requests.stop.as_ref().map(StopRequestRow::from_domain),
            last_exit: record.runs.last_exit.as_ref().map(ExitRow::from_domain),
            owes_restart: record.runs.next_start == NextStart::Restart,
            restarts_asked: record.requests.restart.requested,
            restarts_done: record.requests.restart.completed,
            rebuilds_asked: record.requests.rebuild.requested,
            rebuilds_done: record.requests.rebuild.completed,
            restart_count: record.runs.restart_count,
            failure_count: record.backoff.failures,
            streak: record.backoff.exponent,
            refusals: record.backoff.rejections,
            diary: RestartHistoryRow::from_domain(&record.runs.restart_history),
            stuck: record.runs.crash_looping,
            wait: record.backoff.until.as_ref().map(BootScopedInstantRow::from_domain),
            error_message: record.errors.current.full().into(),
            last_error: record.errors.last.full().into(),
            last_error_at_ms: record.errors.last_at_ms,
            boot: record.runs.boot.as_ref().map(|boot| boot.as_str().into()),
            elsewhere: record.engine_lost_since.as_ref().map(BootScopedInstantRow::from_domain),
        })
    }

    fn into_domain(
        self,
        uid: Uid,
        generation: u64,
        parse: StoredManifestParser<'_>,
    ) -> Result<WorkloadRecord, String> {
        Ok(WorkloadRecord {
            uid,
            source: common::parse_source(&self.source)?,
            origin: self.origin.map(OriginRow::into_domain),
            // The manifest from before a resize differs only in its limits, so it shares the
            // current secret digests.
            pre_resize_manifest: self.undo.and_then(|manifest| {
                common::parse_manifest(manifest, self.seals.clone(), parse).ok()
            }),
            manifest: common::parse_manifest(self.manifest, self.seals, parse)?,
            one_off: self.errand.map(OneOffRunRow::into_domain),
            generation,
            observed_generation: self.observed_generation,
            desired: common::parse_desired(&self.desired)?,
            removal_unblocked: self.leaves,
            created_at_ms: self.created_at_ms,
            current: self.current.map(|row| row.into_domain(parse)),
            next: self.next.map(|row| row.into_domain(parse)),
            previous: self.previous.map(|row| row.into_domain(parse)),
            retired: self.discards.into_iter().map(|row| row.into_domain(parse)).collect(),
            requests: Requests {
                stop: self.own_stop.map(StopRequestRow::into_domain),
                restart: RequestCount {
                    requested: self.restarts_asked,
                    completed: self.restarts_done,
                },
                rebuild: RequestCount {
                    requested: self.rebuilds_asked,
                    completed: self.rebuilds_done,
                },
            },
            runs: RunHistory {
                boot: self.boot.map(BootId::new),
                last_exit: self.last_exit.map(ExitRow::into_domain),
                next_start: if self.owes_restart { NextStart::Restart } else { NextStart::Fresh },
                restart_count: self.restart_count,
                restart_history: self.diary.map(RestartHistoryRow::into_domain).unwrap_or_default(),
                crash_looping: self.stuck,
            },
            backoff: Backoff {
                until: self.wait.map(BootScopedInstantRow::into_domain),
                exponent: self.streak,
                failures: self.failure_count,
                rejections: self.refusals,
            },
            errors: Errors {
                current: Message::from_stored(self.error_message.into_owned()),
                last: Message::from_stored(self.last_error.into_owned()),
                last_at_ms: self.last_error_at_ms,
                failed_update: self.failed_update.map(FailedUpdateRow::into_domain),
            },
            engine_lost_since: self.elsewhere.map(BootScopedInstantRow::into_domain),
        })
    }
}

impl<'a> ContainerRow<'a> {
    fn from_domain(container: &'a ContainerRecord) -> Result<Self, String> {
        let manifest = container.manifest.as_ref().map(|declared| as_raw_json(&declared.json));
        Ok(Self {
            name: container.name.as_str().into(),
            container: container.id.as_ref().map(|id| id.as_str().into()),
            generation: container.generation,
            rebuild: container.rebuild,
            spec_hash: container.spec_hash.as_str().into(),
            run: container.run.as_ref().map(RunRow::from_domain),
            proved: container.stable,
            manifest: manifest.transpose()?,
            seals: container.manifest.as_deref().map(secret_digests).unwrap_or_default(),
            image: container.image.as_deref().map(Into::into),
            image_id: container.image_id.as_deref().map(Into::into),
            given: AppliedResourcesRow::from_domain(&container.resources),
        })
    }

    /// Converts the row to a container record. A stored manifest that no longer passes validation
    /// is dropped: it cannot be rolled back to, and must not invalidate the whole row.
    fn into_domain(self, parse: StoredManifestParser<'_>) -> ContainerRecord {
        ContainerRecord {
            name: ContainerName::new(self.name),
            id: self.container.map(ContainerId::new),
            generation: self.generation,
            rebuild: self.rebuild,
            spec_hash: SpecHash::new(self.spec_hash),
            run: self.run.map(RunRow::into_domain),
            stable: self.proved,
            manifest: self
                .manifest
                .and_then(|manifest| common::parse_manifest(manifest, self.seals, parse).ok()),
            image: self.image.map(Text::into_owned),
            image_id: self.image_id.map(Text::into_owned),
            resources: self.given.into_domain(),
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

impl<'a> RunRow<'a> {
    fn from_domain(run: &'a Run) -> Self {
        Self {
            started_at_ns: run.started_at_ns,
            since: BootScopedInstantRow::from_domain(&run.since),
            since_ms: run.since_ms,
            pid: run.pid,
            ip: run.ip.as_deref().map(Into::into),
            ports: run.ports.iter().map(|port| port.as_str().into()).collect(),
            image_id: run.image_id.as_str().into(),
            stop_signal: run.stop_signal.as_deref().map(Into::into),
            health: run.health.as_ref().map(HealthRow::from_domain),
        }
    }

    fn into_domain(self) -> Run {
        Run {
            started_at_ns: self.started_at_ns,
            since: self.since.into_domain(),
            since_ms: self.since_ms,
            pid: self.pid,
            ip: self.ip.map(Cow::into_owned),
            ports: self.ports.into_iter().map(Cow::into_owned).collect(),
            image_id: self.image_id.into_owned(),
            stop_signal: self.stop_signal.map(Cow::into_owned),
            health: self.health.and_then(HealthRow::into_domain),
        }
    }
}

impl<'a> HealthRow<'a> {
    fn from_domain(run: &'a RunHealth) -> Self {
        let RunHealth { health, since, was_stable: proved } = run;
        Self { health: health.as_str().into(), since_ms: since.0, proved: *proved }
    }

    /// Returns `None` for a health value written by a newer version, so that the agent asks the
    /// engine instead.
    fn into_domain(self) -> Option<RunHealth> {
        let health = Health::parse(&self.health)?;
        Some(RunHealth { health, since: BootInstant(self.since_ms), was_stable: self.proved })
    }
}

impl<'a> BootScopedInstantRow<'a> {
    fn from_domain(at: &'a BootScopedInstant) -> Self {
        Self { boot: at.boot.as_str().into(), tick_ms: at.instant.0 }
    }

    fn into_domain(self) -> BootScopedInstant {
        BootScopedInstant { boot: BootId::new(self.boot), instant: BootInstant(self.tick_ms) }
    }
}

impl<'a> RestartHistoryRow<'a> {
    fn from_domain(history: &'a RestartHistory) -> Option<Self> {
        let (boot, ticks) = history.to_stored()?;
        let ticks_ms = ticks.iter().map(|tick| tick.0).collect();
        Some(Self { boot: boot.as_str().into(), ticks_ms })
    }

    fn into_domain(self) -> RestartHistory {
        RestartHistory::from_stored(
            BootId::new(self.boot),
            self.ticks_ms.into_iter().map(BootInstant).collect(),
        )
    }
}

impl<'a> StopRequestRow<'a> {
    fn from_domain(stop: &'a StopRequest) -> Self {
        Self {
            container: stop.container.as_str().into(),
            started_at_ns: stop.started_at_ns,
            unhealthy: stop.unhealthy,
        }
    }

    fn into_domain(self) -> StopRequest {
        StopRequest {
            container: ContainerId::new(self.container),
            started_at_ns: self.started_at_ns,
            unhealthy: self.unhealthy,
        }
    }
}

impl<'a> ExitRow<'a> {
    fn from_domain(exit: &'a Exit) -> Self {
        Self {
            container: exit.container.as_ref().map_or("", ContainerId::as_str).into(),
            started_at_ns: exit.started_at_ns.map_or(0, u64::from),
            code: exit.code(),
            oom_killed: matches!(exit.reason, ExitReason::Exited { oom_killed: true, .. }),
            error: exit.error().into(),
            // The row has one flag for both an interruption and a requested start.
            interrupted: exit.forces_restart(),
            unhealthy: exit.unhealthy,
            in_doubt: exit.maybe_shutdown,
        }
    }

    fn into_domain(self) -> Exit {
        let reason = match self.code {
            Some(code) => ExitReason::Exited {
                code,
                oom_killed: self.oom_killed,
                error: self.error.into_owned(),
            },
            None if self.error.is_empty() => ExitReason::Vanished,
            None => ExitReason::ProcessLost,
        };
        let container = (!self.container.is_empty()).then(|| ContainerId::new(self.container));
        Exit {
            interrupted: self.interrupted,
            unhealthy: self.unhealthy,
            maybe_shutdown: self.in_doubt,
            ..Exit::new(container, self.started_at_ns, reason)
        }
    }
}

impl<'a> FailedUpdateRow<'a> {
    fn from_domain(failed: &'a FailedUpdate) -> Self {
        Self {
            generation: failed.generation,
            cause: failed.reason.full().into(),
            at_ms: failed.at_ms,
            output_of: match &failed.output {
                FailureOutput::Pending(id) => Some(id.as_str().into()),
                FailureOutput::Captured(_) => None,
            },
            output: match &failed.output {
                FailureOutput::Pending(_) => Text::default(),
                FailureOutput::Captured(text) => (&**text).into(),
            },
            tries: failed.attempts,
            retry_at: match &failed.retry {
                Retry::At(at) => Some(BootScopedInstantRow::from_domain(at)),
                Retry::Never | Retry::Now => None,
            },
            retries_now: failed.retry == Retry::Now,
        }
    }

    fn into_domain(self) -> FailedUpdate {
        FailedUpdate {
            generation: self.generation,
            reason: Message::from_stored(self.cause.into_owned()),
            at_ms: self.at_ms,
            attempts: self.tries,
            retry: match self.retry_at {
                Some(at) => Retry::At(at.into_domain()),
                None if self.retries_now => Retry::Now,
                None => Retry::Never,
            },
            output: match self.output_of {
                Some(id) => FailureOutput::Pending(ContainerId::new(id)),
                None => FailureOutput::Captured(self.output.as_ref().into()),
            },
        }
    }
}
