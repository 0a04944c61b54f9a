//! Pins the reconciler's behavior: a digest of all engine operations and store writes for each
//! simulation seed.
//!
//! A refactoring must leave `digests.txt` unchanged. The encoding is therefore spelled out in this
//! module and contains no `Debug` output and no message text. Keep its string literals when
//! renaming types.
//!
//! After an intended change of behavior, regenerate that file and give the reason in the commit:
//! `BARGEE_SIM_UPDATE_DIGESTS=1 cargo test --test sim digest`. To see what changed, run that test
//! with `BARGEE_SIM_LOG_DIR=<directory>` on both Git revisions and compare the logs written there.

use std::path::Path;

use bargee::domain::protocol::{OperationKind, Write};
use bargee::domain::record::{ContainerRecord, Desired, Entry, Intent, WorkloadRecord};
use sha2::{Digest, Sha256};

use super::mutation::{Mutation, PlantedBug};
use super::run;
use crate::generate;
use crate::script::EngineProfile;

const SEEDS: std::ops::Range<u64> = 0..20;
const DIGEST_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sim/digests.txt");

/// Encodes an engine operation as one line of the simulation log whose digest pins the reconciler's
/// behavior.
pub fn encode_op(op: &OperationKind) -> String {
    let limits = op.resource_update().map_or_else(String::new, |limits| {
        let to = &limits.to;
        let (memory, cpus) = (to.memory_bytes.unwrap_or(0), to.cpus_milli.unwrap_or(0));
        format!(" memory={memory} cpus={cpus} cpuset={}", to.cpuset.as_deref().unwrap_or("-"))
    });
    match op {
        OperationKind::Inspect(target) => format!("inspect {}", target.as_str()),
        OperationKind::CheckPaths(manifest) => format!("check-paths {}", manifest.key.name),
        OperationKind::Preflight(manifest, ..) => format!("check-update {}", manifest.key.name),
        OperationKind::FindRepoDigest(.., swap) => format!("find-digest {}", swap.unneeded),
        OperationKind::UndoUpdate(_) => "undo update".to_owned(),
        OperationKind::EvictImage(swap) => format!("evict {}", swap.unneeded),
        OperationKind::Snapshot(request) => format!("snapshot {:?} {}", request.step, request.id),
        OperationKind::Create(new) => format!("create {} {}", new.name, new.manifest.spec.image),
        OperationKind::Start(id, ..) => format!("start {id}{limits}"),
        OperationKind::Resize(id, _) => format!("update {id}{limits}"),
        OperationKind::Signal(id, signal) => format!("signal {id} {}", signal.as_str()),
        OperationKind::ReadOutput(id, _) => format!("logs {id}"),
        OperationKind::Remove(target) => format!("remove {}", target.as_str()),
        OperationKind::FindObjects(all) => format!("find {} objects", all.len()),
        OperationKind::RemoveVolumes(_, cleanup) => format!("remove-volumes {cleanup:?}"),
        OperationKind::RemoveNetwork(name) => format!("remove-network {name}"),
    }
}

/// Encodes a store write as one line of the simulation log whose digest pins the reconciler's
/// behavior.
pub fn encode_write(write: &Write) -> String {
    match write {
        Write::Insert(record) => format!("insert {}", encode_record(record)),
        Write::Update(record) => format!("replace {}", encode_record(record)),
        Write::Delete(uid) => format!("delete {uid}"),
        Write::MarkGenerationFailed(uid, generation) => format!("failed {uid} {generation}"),
        Write::JournalAppend(entry) => format!("journal-add {}", encode_entry(entry)),
        Write::JournalClaim(entry) => format!("journal-claim {}", encode_entry(entry)),
        Write::JournalResolve(seq) => format!("journal-complete {}", seq.0),
        Write::JournalDrop(seq) => format!("journal-drop {}", seq.0),
        Write::MarkComplete => "store-complete".to_owned(),
        Write::Quiesce(pause) => format!("pause {}", pause.is_some()),
        Write::SetEngineId(id) => format!("engine-id {id}"),
        Write::SetEngineKind(_) => "engine-kind".to_owned(),
        Write::Registries(_) => "registries".to_owned(),
        Write::Secrets(_) => "secrets".to_owned(),
        Write::Catalog(_) => "catalog".to_owned(),
        Write::PulledImages(_) => "pulled-images".to_owned(),
        Write::SetEngineMigration(_) => "engine-migration".to_owned(),
        Write::SetAppliedChange(_) => "applied-change".to_owned(),
    }
}

fn encode_record(record: &WorkloadRecord) -> String {
    let desired = match record.desired {
        Desired::Running => "running",
        Desired::Stopped => "stopped",
        Desired::Deleted => "deleted",
    };
    let counters = [
        record.generation,
        record.observed_generation,
        record.runs.restart_count,
        record.backoff.failures.into(),
        record.backoff.exponent.into(),
        record.backoff.rejections.into(),
        record.requests.restart.requested,
        record.requests.restart.completed,
        record.backoff.until.as_ref().map_or(0, |until| until.instant.0),
        record.runs.crash_looping.into(),
        record.requests.stop.is_some().into(),
        record.errors.failed_update.is_some().into(),
    ];
    format!(
        "{} {desired} {} exit={} current={} next={} previous={} discards={}",
        record.uid,
        counters.map(|counter| counter.to_string()).join(","),
        record.runs.last_exit.as_ref().and_then(|exit| exit.code()).unwrap_or(-1),
        encode_instances(&record.current),
        encode_instances(record.next.as_deref()),
        encode_instances(record.previous.iter().map(|previous| &previous.container)),
        encode_instances(&record.retired),
    )
}

fn encode_instances<'a>(instances: impl IntoIterator<Item = &'a ContainerRecord>) -> String {
    let encode = |instance: &ContainerRecord| {
        let id = instance.id.as_ref().map_or("-", |id| id.as_str());
        let started_at_ns = instance.run.as_ref().map_or(0, |run| run.started_at_ns);
        format!("{}/{id}/{started_at_ns}/{}", instance.name, instance.stable)
    };
    instances.into_iter().map(encode).collect::<Vec<_>>().join(",")
}

fn encode_entry(entry: &Entry) -> String {
    let intent = match &entry.intent {
        Intent::Create { uid, container_name: instance } => format!("create {uid} {instance}"),
        Intent::Remove { uid, container_name: instance, .. } => format!("remove {uid} {instance}"),
        Intent::Replace { uid, old, new, .. } => format!("replace {uid} {old} {new}"),
        Intent::Unreadable { .. } => "unreadable".to_owned(),
    };
    format!("{} {intent} tries={}", entry.seq.0, entry.attempts)
}

/// Simulates a seed and returns its line of `digests.txt`: seed, engine, and the length and digest
/// of the log of engine operations and store writes.
fn digest_line(seed: u64, mutation: Option<Mutation>) -> String {
    let script = generate::script(seed);
    let log_dir = std::env::var_os("BARGEE_SIM_LOG_DIR").filter(|_| mutation.is_none());
    let log = run::operation_log(&script, mutation);
    if let Some(directory) = log_dir {
        write_file(&Path::new(&directory).join(format!("{seed}.log")), &log);
    }
    let engine = match script.engine {
        EngineProfile::Docker => "docker",
        EngineProfile::LiveRestore => "live-restore",
        EngineProfile::Podman => "podman",
        EngineProfile::Cri => "cri",
    };
    let hex: String = Sha256::digest(&log)[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{seed} {engine} {} {hex}", log.lines().count())
}

fn write_file(path: &Path, text: &str) {
    std::io::Write::write_all(&mut std::fs::File::create(path).unwrap(), text.as_bytes()).unwrap();
}

#[test]
fn operations_match_the_pinned_digests() {
    let actual: String = SEEDS.map(|seed| digest_line(seed, None) + "\n").collect();
    if std::env::var_os("BARGEE_SIM_UPDATE_DIGESTS").is_some() {
        write_file(Path::new(DIGEST_FILE), &actual);
    }
    let pinned = std::fs::read_to_string(DIGEST_FILE).unwrap();
    let changed: Vec<_> = actual.lines().zip(pinned.lines()).filter(|(a, b)| a != b).collect();
    assert!(actual == pinned, "behavior changed, see {}; (actual, pinned): {changed:#?}", file!());
    for engine in ["docker", "live-restore", "podman", "cri"] {
        assert!(actual.contains(&format!(" {engine} ")), "no pinned seed runs on {engine}");
    }
}

#[test]
fn changed_behavior_changes_the_digest() {
    // The digest must reflect both kinds of output: one of these deliberate bugs changes the
    // agent's engine operations, and the other changes its store writes.
    for fault in [PlantedBug::RemovesOldFirst, PlantedBug::LosesDesiredState] {
        let changes =
            |seed| digest_line(seed, Some(Mutation::new(fault))) != digest_line(seed, None);
        assert!(SEEDS.into_iter().any(changes), "{fault:?} changes no digest");
    }
}
