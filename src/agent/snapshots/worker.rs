//! Connects snapshots to the rest of the agent: the reconciler's operations, container starts, and
//! the list of volumes.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::job::Job;
use super::journal::{Entry, SnapshotJournal};
use super::restore;
use super::take::{self, MountedData};
use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::protocol::{Event, OperationResult, SnapshotRequest, SnapshotStep};
use crate::domain::record::Desired;
use crate::domain::runtime::EngineErrorKind::{HostPath, InvalidSpec, Transient};
use crate::domain::runtime::anonymous_volume::{compose_candidates, normalize};
use crate::domain::runtime::data_source::{DataSource, mount_at, snapshot_sources};
use crate::domain::runtime::{EngineError, EngineResult, StoredVolume, UserName};
use crate::domain::spec::{MountSource, WorkloadManifest};
use crate::os::links::ResolvedPath;
use crate::os::log_context;
use crate::os::user_namespace::{Task, UserNamespace};

/// Starts a thread for one step, which reports the result to the reconciler. Does not block.
pub fn start(context: &AgentContext, id: OperationId, request: Box<SnapshotRequest>) {
    let call = call_name(request.step);
    let started = context.spawn("snapshot", move |context| {
        log_context::set("", format!("operation {}", id.0));
        let result = catch_panic(call, || run(&context, &request));
        context.send(Event::OperationDone(id, result.map(|()| OperationResult::SnapshotStepDone)));
    });
    if let Err(error) = started {
        let error = EngineError::new(Transient, call, "", error.to_string());
        context.try_send(Event::OperationDone(id, Err(error)));
    }
}

fn call_name(step: SnapshotStep) -> &'static str {
    match step {
        SnapshotStep::Check | SnapshotStep::Take => "take snapshot",
        SnapshotStep::Restore => "restore snapshot",
        SnapshotStep::Discard => "remove snapshot",
    }
}

/// Runs one step on the calling thread.
pub fn run(context: &AgentContext, request: &SnapshotRequest) -> EngineResult<()> {
    let mounts = match request.step {
        SnapshotStep::Check | SnapshotStep::Take => find_mounts(context, &request.manifest)?,
        SnapshotStep::Restore | SnapshotStep::Discard => Vec::new(),
    };
    let is_wanted = || {
        context.status_cache.workload(&request.uid).is_some_and(|status| {
            status.desired == Desired::Running && status.generation == request.generation
        })
    };
    let mut checked = mounts.iter().filter(|_| request.step == SnapshotStep::Check);
    let result = checked.try_for_each(|data| check_no_other_writer(context, &request.uid, data));
    let (journal, job) = (&context.snapshots, Job::from(request));
    let ids = context.engine.get().map(|engine| engine.id_mapping()).unwrap_or_default();
    let result = result.and_then(|()| match ids.helper_namespace() {
        Some(namespace) => delegate(namespace, journal, &job, &mounts, &is_wanted),
        None => execute(journal, &job, mounts, &is_wanted).map_err(explain_full_disk),
    });
    result.map_err(|error| {
        EngineError::new(Transient, call_name(request.step), "", error.to_string())
    })
}

fn explain_full_disk(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::StorageFull => io::Error::other(format!("the disk is full: {error}")),
        _ => error,
    }
}

/// Runs one step in a rootless engine's namespace, where the files of all container users can be
/// read and recreated.
fn delegate(
    namespace: &UserNamespace,
    journal: &SnapshotJournal,
    job: &Job,
    mounts: &[MountedData],
    is_wanted: &dyn Fn() -> bool,
) -> io::Result<()> {
    // The helper's own claims are not visible to the agent's other threads.
    let mut snapshots = BTreeSet::from([job.id.to_string()]);
    if job.step == SnapshotStep::Take {
        snapshots.extend(take::replaced(journal, job).into_iter().map(|entry| entry.snapshot));
    }
    let _claims = snapshots.iter().map(|id| journal.claim(id)).collect::<io::Result<Vec<_>>>()?;
    let step = serde_json::to_value((journal.data_dir(), job, mounts))?;
    namespace.run(&Task::Snapshot(step), is_wanted)
}

/// Runs a step that the agent has delegated to this helper process.
pub fn execute_in_helper(step: serde_json::Value, is_wanted: &dyn Fn() -> bool) -> io::Result<()> {
    let (data_dir, job, mounts): (PathBuf, Job, Vec<MountedData>) = serde_json::from_value(step)?;
    execute(&SnapshotJournal::new(&data_dir), &job, mounts, is_wanted).map_err(explain_full_disk)
}

pub(super) fn execute(
    journal: &SnapshotJournal,
    job: &Job,
    mounts: Vec<MountedData>,
    is_wanted: &dyn Fn() -> bool,
) -> io::Result<()> {
    let _claim = journal.claim(job.id.as_str())?;
    match job.step {
        SnapshotStep::Check => {
            let entries = take::plan(journal, job, mounts)?;
            take::check_space(&entries, &take::replaced(journal, job))
        }
        SnapshotStep::Take => {
            let entries = take::plan(journal, job, mounts)?;
            take::delete_replaced(journal, job)?;
            take::copy(journal, entries, is_wanted)
        }
        SnapshotStep::Restore => restore::run(journal, job),
        SnapshotStep::Discard => {
            let entries = journal.owned_by(&job.snapshot_owner())?;
            entries.into_iter().try_for_each(|entry| journal.delete(entry))
        }
    }
}

/// Finds the data on the host for each path of `update.snapshot`.
fn find_mounts(
    context: &AgentContext,
    manifest: &WorkloadManifest,
) -> EngineResult<Vec<MountedData>> {
    let mut mounts = Vec::new();
    for (target, declared) in snapshot_sources(manifest) {
        let candidates = compose_candidates(manifest, &normalize(target));
        let sources = candidates.into_iter().map(DataSource::Volume).chain([declared]);
        match first_existing(context, sources)? {
            Some((source, path)) => {
                // The old container may have replaced the path with a link since the last check.
                let resolved = ResolvedPath::new(&path);
                let failed = |text| EngineError::new(HostPath, "mount", source.to_string(), text);
                context.writable_mounts().check_links(&resolved).map_err(failed)?;
                let path = resolved.target().to_owned();
                mounts.push(MountedData { target: target.clone(), source, path });
            }
            // A volume that the new version introduces has no data yet.
            None if mount_at(&manifest.spec, target).is_some() => {}
            None => {
                let text = format!(
                    "{target} is neither a mount nor an existing VOLUME of the image; correct \
                     spec.update.snapshot"
                );
                return Err(EngineError::new(InvalidSpec, call_name(SnapshotStep::Take), "", text));
            }
        }
    }
    Ok(mounts)
}

/// Returns the first of `sources` that is not a missing volume, with its path on the host.
fn first_existing(
    context: &AgentContext,
    sources: impl Iterator<Item = DataSource>,
) -> EngineResult<Option<(DataSource, PathBuf)>> {
    for source in sources {
        let path = match &source {
            DataSource::Host(path) => Some(PathBuf::from(path)),
            DataSource::Volume(name) => context.engine.get()?.volume_directory(name)?,
        };
        if let Some(path) = path {
            return Ok(Some((source, path)));
        }
    }
    Ok(None)
}

/// Fails if another workload writes to `data` in a way that admission cannot see: through a
/// symbolic link, or with an old version that runs after a rollback.
fn check_no_other_writer(context: &AgentContext, uid: &Uid, data: &MountedData) -> io::Result<()> {
    let resolve = |path: &Path| {
        let resolved = ResolvedPath::with_timeout(path).ok()?;
        Some(DataSource::Host(resolved.target().display().to_string()))
    };
    let own = resolve(&data.path);
    // A host path that contains all volumes is meant for the engine's files, not for this data.
    let is_alias = |path: &str| match (&own, resolve(Path::new(path)), &data.source) {
        (Some(own), Some(other), DataSource::Host(_)) => own.overlaps(&other),
        (Some(own), Some(other), DataSource::Volume(_)) => *own == other,
        _ => false,
    };
    let writes = |manifest: &Arc<WorkloadManifest>| {
        let mut writable = manifest.spec.mounts.iter().filter(|mount| !mount.read_only);
        data.source.is_written_by(manifest)
            || writable.any(
                |mount| matches!(&mount.source, MountSource::Host { path, .. } if is_alias(path)),
            )
    };
    for other in context.status_cache.workloads().iter().filter(|other| other.uid != *uid) {
        let is_rolled_back = other.rollout.failed_update.is_some();
        let old = other.rollout.rollback_manifests.iter().filter(|_| is_rolled_back);
        if other.desired != Desired::Deleted && old.chain([&other.manifest]).any(writes) {
            let (target, key) = (&data.target, &other.manifest.key);
            let text =
                format!("{target}: {key} also writes to this data; mount it read-only there");
            return Err(io::Error::other(text));
        }
    }
    Ok(())
}

/// Fails with `HostPath` if a container for `manifest` would see a mount that is partly restored.
/// The reconciler holds back the workload that owns the snapshot. This check covers workloads that
/// only read the mount, and those that were deployed again after a removal.
pub fn check_not_restoring(
    journal: &SnapshotJournal,
    manifest: &WorkloadManifest,
) -> EngineResult<()> {
    let is_affected =
        |entry: &Entry| entry.stage.is_restoring() && entry.source.is_mounted_by(manifest);
    let Some(entry) = journal.readable().into_iter().find(is_affected) else { return Ok(()) };
    let text = format!(
        "snapshot {} is only partly restored; the workload starts once it is restored or removed",
        entry.name
    );
    Err(EngineError::new(HostPath, "mount", entry.source.to_string(), text))
}

/// Returns each copy as a volume, with the workload that still needs it.
pub fn list(context: &AgentContext) -> Vec<(StoredVolume, BTreeSet<UserName>)> {
    let describe = |entry: Entry| {
        let path = entry.store.join(&entry.name).display().to_string();
        let users = users(context, &entry);
        (StoredVolume { name: entry.name, path }, users)
    };
    context.snapshots.readable().into_iter().map(describe).collect()
}

fn users(context: &AgentContext, entry: &Entry) -> BTreeSet<UserName> {
    let all = context.status_cache.workloads().into_iter();
    let users = all.filter(|status| {
        status.rollout.snapshot.as_ref().is_some_and(|id| id.as_str() == entry.snapshot)
    });
    users.map(|status| UserName::Workload(status.manifest.key.clone())).collect()
}

/// Deletes the copy `name`. Succeeds if it does not exist.
pub fn remove(journal: &SnapshotJournal, name: &str) -> EngineResult<()> {
    let find = || journal.readable().into_iter().find(|entry| entry.name == name);
    let Some(entry) = find() else { return Ok(()) };
    // The entry may have changed before the claim.
    let delete = |_claim| find().map_or(Ok(()), |entry| journal.delete(entry));
    let result = journal.claim(&entry.snapshot).and_then(delete);
    result.map_err(|error| EngineError::new(Transient, "remove volume", name, error.to_string()))
}
