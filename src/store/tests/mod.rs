//! Shared helpers for the store's tests: a temporary data directory and sample records.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::error::StoreError;
use super::snapshot::Entry;
use super::{OpenedStore, Settings, Store};
use crate::domain::ids::{
    BootId, CommitId, ContainerId, ContainerName, DnsLabel, Origin, SnapshotId, Source, SpecHash,
    Uid, WorkloadKey,
};
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{
    AppliedResources, Backoff, BootScopedInstant, ContainerRecord, CronState, DataSnapshot,
    Desired, Entry as JournalEntry, Errors, Exit, ExitReason, FailedUpdate, FailureOutput,
    Fallback, Intent, MemberChange, NextStart, OneOffRun, ReleaseMember, ReleaseStage,
    RequestCount, Requests, RestartHistory, Retry, RollbackTarget, Run, RunHealth, RunHistory, Seq,
    SnapshotStage, StopRequest, UndoTarget, WorkloadRecord,
};
use crate::domain::runtime::{Health, PublishedPort};
use crate::domain::spec::{EnvFile, Resources, Spec, WorkloadManifest};
use crate::domain::time::{BootInstant, Millis};

mod applied_change;
mod bit_flips;
mod catalog;
mod commit;
mod damage;
mod disk_full;
pub(super) mod fault;
mod history;
mod inconsistent_files;
mod journal;
mod other_versions;
mod readback;
mod registries;
mod secrets;
mod unreadable_entries;

/// A fixed wall-clock time, used in the names of damaged files.
const WALL_MS: u64 = 1_709_251_200_000;
/// The node name with which tests open the store.
const ADDRESS: &str = "node-1";
/// The default process token in tests. The token identifies the agent process that owns a journal
/// entry.
const TOKEN: &str = "0123456789abcdef";

/// A temporary directory that holds a store.
struct TestDir(tempfile::TempDir);

impl TestDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns the path of the data directory, which the store creates when it is opened.
    fn dir(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    fn try_open(&self) -> Result<OpenedStore, StoreError> {
        open_at(&self.dir())
    }

    fn open(&self) -> OpenedStore {
        self.try_open().unwrap()
    }

    /// Opens the store with a different node name or process token (the ID of the agent process
    /// that owns journal entries).
    fn open_as(&self, address: &str, token: &str) -> OpenedStore {
        open_with(&self.dir(), address, token, &parse).unwrap()
    }

    fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir()).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Returns the names of the damaged files that were moved aside, excluding SQLite's auxiliary
    /// files.
    fn damaged_files(&self) -> Vec<String> {
        let is_main_file = |name: &String| !name.ends_with("-wal") && !name.ends_with("-shm");
        let names = self.file_names().into_iter().filter(|name| name.contains(".damaged-"));
        names.filter(is_main_file).collect()
    }

    /// Runs SQL on a separate connection, to modify the database in ways that bargee never would.
    fn sql(&self, sql: &str) {
        let connection = rusqlite::Connection::open(self.file("bargee.db")).unwrap();
        connection.execute_batch(sql).unwrap();
    }

    fn count(&self, table: &str) -> i64 {
        let connection = rusqlite::Connection::open(self.file("bargee.db")).unwrap();
        let sql = format!("SELECT count(*) FROM {table}");
        connection.query_row(&sql, [], |row| row.get(0)).unwrap()
    }
}

fn open_at(dir: &Path) -> Result<OpenedStore, StoreError> {
    open_with(dir, ADDRESS, TOKEN, &parse)
}

fn open_with(
    directory: &Path,
    address: &str,
    token: &str,
    parse: super::StoredManifestParser<'_>,
) -> Result<OpenedStore, StoreError> {
    // A counter gives each store a different ID, as real random numbers would.
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    let random = &mut |bytes: &mut [u8]| {
        bytes[..8].copy_from_slice(&NEXT_ID.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    };
    let token = token.to_owned();
    super::open(Settings { directory, address, token, wall_ms: WALL_MS, parse, random })
}

/// Returns the number of frames in SQLite's write-ahead log, and how many of them commit a
/// transaction.
fn count_wal_frames(test_dir: &TestDir) -> (usize, usize) {
    let log = fs::read(test_dir.file("bargee.db-wal")).unwrap_or_default();
    let frames: Vec<_> = log.get(32..).unwrap_or_default().chunks(24 + 4096).collect();
    let commits = frames.iter().filter(|frame| frame[4..8] != [0; 4]).count();
    (frames.len(), commits)
}

/// Limits the database to `pages` pages. SQLite never lowers the limit below the pages in use.
fn limit_pages(store: &Store, pages: i64) {
    let sql = format!("PRAGMA max_page_count = {pages}");
    let connection = store.connection.as_ref().unwrap();
    connection.query_row(&sql, [], |row| row.get::<_, i64>(0)).unwrap();
}

/// Overwrites a file to simulate damage. Does not sync, because many tests call this very often.
fn overwrite(path: &Path, bytes: &[u8]) {
    fs::File::create(path).unwrap().write_all(bytes).unwrap();
}

/// A minimal manifest parser that stands in for the real one.
fn parse(text: &str) -> Result<WorkloadManifest, String> {
    let json: serde_json::Value = serde_json::from_str(text).map_err(|e| e.to_string())?;
    let field = |name: &str| json[name].as_str().ok_or(format!("has no {name}"));
    let label = |name: &str| DnsLabel::parse(field(name)?).map_err(str::to_owned);
    let mut spec = Spec::new(field("image")?);
    spec.env_files.insert("PW".to_owned(), EnvFile { path: "/pw".to_owned(), secret_digest: None });
    Ok(WorkloadManifest {
        key: WorkloadKey { application: label("application")?, name: label("name")? },
        labels: Default::default(),
        spec,
        json: text.into(),
    })
}

fn sample_manifest(name: &str, image: &str) -> Arc<WorkloadManifest> {
    let text = serde_json::json!({
        "application": "shop",
        "name": name,
        "image": image,
        "text": "two\nlines, a \"quote\", a \\ and ünïcode",
    });
    let mut declared = parse(&text.to_string()).unwrap();
    // Secret digests are stored separately from the manifest text.
    declared.spec.env_files.get_mut("PW").unwrap().secret_digest = Some("5ea1".to_owned());
    Arc::new(declared)
}

/// Returns the record of a workload that was just accepted.
fn minimal_record(number: u64) -> WorkloadRecord {
    let uid = format!("00000000-0000-4000-8000-{number:012}");
    let entry = Entry {
        manifest: sample_manifest(&format!("w{number}"), "nginx:1").json.clone(),
        secret_digests: [("PW".to_owned(), "5ea1".to_owned())].into(),
        spec_hash: None,
        generation: 1,
        desired: Desired::Running,
        source: Source::Local,
        origin: None,
        assignment: None,
        one_off: None,
        created_at_ms: 1_700_000_000_000 + number,
        postdates_recreate: true,
    };
    entry.to_record(&Uid::new(uid), &parse).unwrap()
}

/// Returns a workload record with every field set.
fn full_record(number: u64) -> WorkloadRecord {
    WorkloadRecord {
        revision: crate::domain::record::DesiredRevision {
            hash: Some(SpecHash::new("2-ab-g3")),
            image_id: Some("sha256:89ab".into()),
            pull: true,
            digest: Some(crate::domain::spec::Digest::of(b"desired")),
        },
        source: Source::Directory,
        origin: Some(Origin { file: "ünï.yaml".into(), mount: "/dev/sda1 (ext4)".into() }),
        one_off: Some(full_one_off_run()),
        generation: 3,
        observed_generation: 2,
        remove_volumes: true,
        anonymous_volumes: ["/data".to_owned()].into(),
        current: Some(ContainerRecord {
            resources: AppliedResources {
                limits: resources(),
                resized: true,
                unconfirmed: Some(Box::new(resources())),
                retry_at: None,
            },
            ..container_record(number)
        }),
        pre_resize_manifest: Some(minimal_record(number).manifest),
        next: Some(Box::new(ContainerRecord {
            id: None,
            run: None,
            ..container_record(number + 1)
        })),
        previous: Some(Box::new(RollbackTarget {
            container: ContainerRecord {
                id: None,
                manifest: Some(minimal_record(number + 5).manifest),
                ..container_record(number + 4)
            },
            last_exit: Some(exit()),
            observed_generation: 1,
        })),
        retired: vec![container_record(number + 2), container_record(number + 3)],
        snapshot: Some(Box::new(DataSnapshot {
            id: SnapshotId::new("3-0123abcd"),
            stage: SnapshotStage::Restoring,
            container: ContainerName::new("bargee-web-1"),
            started_at_ns: 6,
            earlier: Some(SnapshotId::new("2-4567abcd")),
            replaces: Some(SnapshotId::new("2-4567abcd")),
        })),
        undo_targets: vec![UndoTarget {
            target: RollbackTarget {
                container: container_record(number + 6),
                last_exit: None,
                observed_generation: 1,
            },
            snapshot: SnapshotId::new("2-4567abcd"),
        }],
        release: Some(Box::new(ReleaseMember {
            id: 2,
            change: MemberChange::Added,
            stage: ReleaseStage::Failed(WorkloadKey::parse("shop/api").unwrap()),
            old_limits: Some(crate::domain::record::OldLimits {
                spec_hash: container_record(number).spec_hash,
                generation: 1,
                limits: container_record(number).resources.limits,
            }),
        })),
        requests: Requests {
            stop: Some(StopRequest {
                container: ContainerId::new("c1"),
                started_at_ns: 5,
                unhealthy: true,
            }),
            restart: RequestCount { requested: 7, completed: 8 },
            legacy_rebuild: RequestCount { requested: 9, completed: 9 },
        },
        runs: full_run_history(),
        backoff: Backoff {
            until: Some(boot_scoped_instant()),
            exponent: 10,
            failures: 9,
            rejections: 11,
        },
        errors: full_errors(),
        engine_lost_since: Some(boot_scoped_instant()),
        ..minimal_record(number)
    }
}

fn full_run_history() -> RunHistory {
    RunHistory {
        boot: Some(BootId::new("boot-1")),
        last_exit: Some(exit()),
        next_start: NextStart::Restart,
        restart_count: u64::MAX,
        failed_runs: 4,
        restart_history: RestartHistory::from_stored(
            BootId::new("boot-1"),
            vec![BootInstant(1), BootInstant(2)],
        ),
        crash_looping: true,
        in_place_unverified: true,
        cron: Some(Box::new(CronState {
            covered_until_ms: Some(1_800_000_000_000),
            is_run_due: true,
            last_run: Some(exit()),
        })),
    }
}

fn full_one_off_run() -> OneOffRun {
    OneOffRun { auto_remove: true, timeout: Some(Millis(60_000)), timed_out: true }
}

fn full_errors() -> Errors {
    Errors {
        current: "exitCode=1 \u{0}\u{7f} \"end\"".into(),
        exit: Some(Box::new(exit())),
        last: "läst".into(),
        last_at_ms: 13,
        failed_digest: Some(crate::domain::spec::Digest::of(b"failed")),
        abandoned_digests: [crate::domain::spec::Digest::of(b"abandoned")].into(),
        failed_update: Some(Box::new(FailedUpdate {
            output: FailureOutput::Captured("one\ntwo".into()),
            generation: 3,
            reason: "no image".into(),
            at_ms: 12,
            attempts: 2,
            retry: Retry::At(boot_scoped_instant()),
            fallback: Fallback::Crashed,
            maybe_shutdown: false,
        })),
    }
}

fn last_error(last: String) -> Errors {
    Errors { last: last.into(), ..Errors::default() }
}

fn exit() -> Exit {
    let reason = ExitReason::Exited { code: -137, error: "killed".into() };
    Exit {
        oom_killed: true,
        interrupted: true,
        unhealthy: true,
        post_start_failed: true,
        maybe_shutdown: true,
        ..Exit::new(Some(ContainerId::new("c2")), std::num::NonZeroU64::new(6), reason)
    }
}

fn container_record(number: u64) -> ContainerRecord {
    ContainerRecord {
        name: ContainerName::new(format!("bargee-w-{number:08x}")),
        id: Some(ContainerId::new(format!("{number:064x}"))),
        generation: 2,
        legacy_rebuild: 3,
        spec_hash: SpecHash::new("1-00112233445566778899aabbccddeeff"),
        run: Some(Run {
            started_at_ns: 1_700_000_000_123_456_789,
            since: boot_scoped_instant(),
            since_ms: 1_700_000_000_124,
            pid: 4_321,
            ip: Some("172.18.0.2".into()),
            ports: ["0.0.0.0:8080->80/tcp", "[::]:8080->80/tcp"]
                .map(|text| PublishedPort::from_stored(text).unwrap())
                .into(),
            image_id: "sha256:0123".into(),
            stop_signal: Some("SIGQUIT".into()),
            post_start: Some(Box::new(match number % 2 {
                0 => crate::domain::record::PostStartResult::Succeeded(BootInstant(8)),
                _ => crate::domain::record::PostStartResult::Failed("exitCode=1".into()),
            })),
            health: Some(RunHealth {
                health: Health::Unhealthy,
                since: BootInstant(7),
                was_stable: true,
                was_healthy: true,
            }),
        }),
        stable: true,
        manifest: None,
        image: Some("app:1".into()),
        image_id: Some("sha256:4567".into()),
        digest: Some(crate::domain::spec::Digest::of(b"old")),
        repo_digest: None,
        adopted_from: None,
        resources: AppliedResources::default(),
        gpus: ["a/gpu=0".to_owned()].into(),
    }
}

fn resources() -> Resources {
    Resources {
        cpus_milli: Some(250),
        cpu_shares: Some(512),
        memory_bytes: Some(64 << 20),
        memory_reservation_bytes: Some(32 << 20),
        memory_swap_bytes: Some(128 << 20),
        cpuset: Some("0-1".into()),
        pids: Some(64),
        cpu_bind: false,
    }
}

fn boot_scoped_instant() -> BootScopedInstant {
    BootScopedInstant { boot: BootId::new("boot-1"), instant: BootInstant(123_456) }
}

fn commit(changes_desired_state: bool, writes: Vec<Write>) -> Commit {
    Commit { id: CommitId(1), changes_desired_state, writes }
}

fn insert(record: &WorkloadRecord) -> Write {
    Write::Insert(Arc::new(record.clone()))
}

fn update(record: &WorkloadRecord) -> Write {
    Write::Update(Arc::new(record.clone()))
}

/// Commits `writes` and asserts that the commit succeeds.
fn commit_ok(store: &mut Store, changes_desired_state: bool, writes: Vec<Write>) {
    let results = store.commit(&[commit(changes_desired_state, writes)], 0);
    assert_eq!(results.len(), 1);
    results.into_iter().for_each(|result| result.unwrap());
}

/// Returns a journal entry owned by the agent process that tests simulate by default.
fn entry(seq: u64, intent: Intent) -> JournalEntry {
    JournalEntry {
        seq: Seq(seq),
        intent,
        token: TOKEN.into(),
        at_ms: WALL_MS + seq,
        attempts: 0,
        error: String::new(),
    }
}

/// Returns a journal entry for creating a workload's container.
fn create_entry(seq: u64) -> JournalEntry {
    let instance = ContainerName::new(format!("bargee-w-{seq:08x}"));
    entry(seq, Intent::Create { uid: minimal_record(seq).uid, container_name: instance })
}

fn append_entry(seq: u64) -> Write {
    Write::JournalAppend(create_entry(seq))
}

fn seqs(entries: &[JournalEntry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.seq.0).collect()
}

/// Creates a store that holds `records`, marks it as listing every workload, and closes it.
fn store_with(records: &[WorkloadRecord]) -> TestDir {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    let writes = records.iter().map(insert).chain([Write::MarkComplete]).collect();
    commit_ok(&mut opened.store, true, writes);
    test_dir
}

/// Returns the desired state of each workload record, keyed by UID.
fn desired_states(records: &[WorkloadRecord]) -> BTreeMap<Uid, Entry> {
    records.iter().map(|record| (record.uid.clone(), Entry::from_record(record))).collect()
}

/// Returns the record as it would be after a rebuild from `workloads.json`, with only its desired
/// state.
fn rebuilt(record: &WorkloadRecord) -> WorkloadRecord {
    Entry::from_record(record).to_record(&record.uid, &parse).unwrap()
}
