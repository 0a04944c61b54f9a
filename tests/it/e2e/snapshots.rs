//! Tests `update.snapshot` on real engines, mostly with a real PostgreSQL.

use std::fs;
use std::path::Path;
use std::process::Command;

use bargee::api::wire::{List, Reason, Volume};
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{MIN_PROBE_TIMEOUT_S, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::mounts::TestMount;
use crate::support::registry::archive_with_volumes;
use crate::support::strace::Strace;
use crate::support::until;

const POSTGRES: &str = "docker.io/localtest/postgres:1";
const SERVER: &str = "su app -c 'exec postgres -D /data -h \"\" -k /tmp'";
const PSQL: &str = "psql -h /tmp -U app -d postgres -At";

/// Starts an agent that has the PostgreSQL image.
fn agent_with_postgres(engine: &TestEngine) -> Agent {
    let (agent, directory) = (Agent::on(engine), tempfile::tempdir().unwrap());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/engines/postgres.sh");
    assert!(Command::new(script).arg(directory.path()).arg(POSTGRES).status().unwrap().success());
    agent.ok(&["image", "load", directory.path().join("image.tar").to_str().unwrap()]);
    agent
}

fn postgres(application: &str, source: &str, line: &str) -> Manifest {
    Manifest::shell("db", line)
        .application(application)
        .with("image", POSTGRES)
        .with("volumes", json!([format!("{source}:/data")]))
        .with("stop.signal", "SIGINT")
}

/// Returns the command of a version that only runs the server.
fn serve() -> String {
    let initdb = "chown app /data && su app -c 'initdb -D /data -N -A trust --no-locale'";
    format!("test -e /data/PG_VERSION || {{ {initdb}; }}; exec {SERVER}")
}

/// Returns the command of a version that runs the statements `sql`, and then the command `then`.
fn migrate(sql: &str, then: &str) -> String {
    let wait = format!("until {PSQL} -c 'select 1'; do sleep 0.1; done");
    format!("{SERVER} & {wait}; {PSQL} -c '{sql}' && touch /data/migrated; {then}")
}

/// Runs a shell command in the workload `db` until it succeeds, and returns its output.
fn exec(agent: &Agent, line: &str) -> String {
    until(format_args!("`{line}` to succeed"), || {
        let output = agent.run(&["exec", "db", "--", "sh", "-c", line]);
        (output.code == 0).then_some(output.out)
    })
}

fn query(agent: &Agent, sql: &str) -> String {
    exec(agent, &format!("{PSQL} -c '{sql}'"))
}

fn create_orders(agent: &Agent) {
    let table = "orders as select id, id * 7 as cents from generate_series(1, 1000) id";
    query(agent, &format!("create table if not exists {table}"));
}

/// Returns the copies that `update.snapshot` has left.
fn copies(agent: &Agent) -> Vec<Volume> {
    let all: List<Volume> = agent.json(&["volume", "ls"]);
    all.items.into_iter().filter(|volume| volume.copy_directory.is_some()).collect()
}

fn file_in(copy: &Volume, name: &str) -> std::path::PathBuf {
    Path::new(copy.copy_directory.as_ref().unwrap()).join(name)
}

/// A moment during the copy or the restore at which the agent is killed.
#[derive(Clone, Copy, Debug)]
enum KillPoint {
    /// Right after this many changes to the journal of the snapshots.
    JournalWrite(u32),
    /// Before this call of a system call, which is given in the syntax of strace.
    Call(&'static str, u32),
}

use KillPoint::{Call, JournalWrite};

/// The database has about 1,000 files in 25 top-level entries. Each copied file gets its times set.
const DURING_COPY: [KillPoint; 4] =
    [JournalWrite(1), Call("utimensat", 500), Call("syncfs", 1), JournalWrite(2)];

/// Runs `trigger`, waits until the agent has been killed at `point`, and starts it again.
fn kill_at(agent: &mut Agent, point: KillPoint, trigger: impl FnOnce(&Agent)) {
    eprintln!("killing the agent at {point:?}");
    let journal = agent.data_dir().join("snapshots").display().to_string();
    let (call, count, mut args) = match point {
        JournalWrite(count) => ("fsync", count, vec!["-P", journal.as_str()]),
        Call(call, count) => (call, count, Vec::new()),
    };
    let [trace, inject] =
        [format!("trace={call}"), format!("inject={call}:signal=SIGKILL:when={count}")];
    args.extend(["-e", trace.as_str(), "-e", inject.as_str()]);
    let log = agent.data_dir().with_file_name("strace");
    let strace = Strace::attach(agent.pid(), &args, &log);
    trigger(agent);
    assert!(strace.wait().contains("killed by SIGKILL"));
    agent.kill9_and_start();
}

/// For each point in `during_restore`, runs an update whose migration changes the rows and then
/// fails, and kills the agent once during the copy and once at that point.
fn fail_migrations(mut agent: Agent, source: &str, during_restore: &[KillPoint]) {
    let version = |line: &str| {
        let update = json!({"snapshot": ["/data"], "verifyFor": "1h"});
        postgres("snapshots", source, line).with("update", update)
    };
    agent.deploy(&[version(&serve())]);
    create_orders(&agent);
    let sql = "update orders set cents = cents / 100; delete from orders where id % 2 = 0";
    let failing = migrate(sql, "until test -e /tmp/fail; do sleep 0.1; done; exit 1");
    let read = |agent: &Agent| query(agent, "select * from orders order by id");
    let points = DURING_COPY.iter().cycle().zip(during_restore);
    for (round, (copy_point, restore_point)) in points.enumerate() {
        query(&agent, &format!("insert into orders values (-1 - {round}, 0)"));
        let old_rows = read(&agent);
        let update = version(&failing).with("env", json!({"ROUND": round.to_string()}));
        kill_at(&mut agent, *copy_point, |agent| drop(agent.deploy_with(&[], &[update])));
        exec(&agent, "test -e /data/migrated");
        assert_ne!(read(&agent), old_rows);
        kill_at(&mut agent, *restore_point, |agent| {
            agent.run(&["exec", "db", "--", "touch", "/tmp/fail"]);
        });
        agent.until("db", "rolled back", |db| db.reason == Reason::RolledBack);
        assert_eq!(read(&agent), old_rows, "{copy_point:?}, {restore_point:?}");
        assert_eq!(exec(&agent, "find /data -name migrated"), "");

        let [failed] = &copies(&agent)[..] else { panic!("{:?}", copies(&agent)) };
        for name in ["migrated", "PG_VERSION", "global/pg_control", "pg_xact/0000"] {
            assert!(file_in(failed, name).exists(), "{name} should have been set aside");
        }
        agent.ok(&["volume", "rm", &format!("snapshots/{}", failed.name)]);
        assert!(!file_in(failed, "").exists());
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn postgres_in_a_volume_gets_its_old_rows_back_wherever_the_agent_is_killed() {
    let mut points: Vec<_> = (1..=6).map(JournalWrite).collect();
    points.extend([Call("/^rename", 10), Call("/^rename", 40)]);
    fail_migrations(agent_with_postgres(shared()), "data", &points);
}

/// The files cannot be renamed out of the mount, so the restore copies them.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn postgres_on_a_mount_point_gets_its_old_rows_back_wherever_the_agent_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let _disk = TestMount::tmpfs(directory.path());
    let engine = TestEngine::start();
    let [setting_aside, moving_back] = [500, 1_500].map(|count| Call("utimensat", count));
    let points = [setting_aside, Call("syncfs", 1), Call("/^unlink", 500), moving_back];
    fail_migrations(agent_with_postgres(&engine), directory.path().to_str().unwrap(), &points);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn postgres_migration_that_takes_three_times_what_the_health_check_allows_finishes() {
    let agent = agent_with_postgres(shared());
    let (test, timeout) = ("test -e /tmp/ready", format!("{MIN_PROBE_TIMEOUT_S}s"));
    let check = json!({"test": test, "interval": "2s", "timeout": timeout, "retries": 3});
    let deploy = |line: &str| {
        let manifest = postgres("slow-migration", "data", line).with("healthCheck", check.clone());
        agent.deploy_with(&["--wait"], &[manifest]).expect(0, &["deploy"]);
    };
    deploy(&format!("touch /tmp/ready; {}", serve()));
    create_orders(&agent);
    deploy(&migrate("update orders set cents = 1; select pg_sleep(18)", "touch /tmp/ready; wait"));
    assert_eq!(query(&agent, "select sum(cents) from orders"), "1000\n");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn anonymous_volume_is_restored_and_a_mistyped_path_stops_nothing() {
    const IMAGE: &str = "archive.test/shop/snapshots:1";
    let agent = Agent::on(shared());
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_with_volumes(IMAGE));
    agent.ok(&["image", "load", file.to_str().unwrap()]);
    let deploy = |line: &str, path: &str| {
        let db = Manifest::new("db", &["/busybox", "sh", "-c", line]).application("anonymous-copy");
        let db = db.with("image", IMAGE).with("stop.signal", "SIGKILL");
        agent.deploy_with(&["--wait"], &[db.with("update.snapshot", json!([path]))]).code
    };
    assert_eq!(deploy("echo old >>/data/seed; /busybox sleep 100000", "/data"), 0);
    for path in ["/dtaa", "/data"] {
        assert_eq!(deploy("echo new >>/data/seed; exit 1", path), 1);
    }
    agent.until("db", "rolled back", |db| db.reason == Reason::RolledBack);
    let read = || agent.ok(&["exec", "db", "--", "/busybox", "cat", "/data/seed"]);
    let data = until("the second run", || Some(read()).filter(|data| data != "seed\nold\n"));
    assert_eq!(data, "seed\nold\nold\n");
    let [failed] = &copies(&agent)[..] else { panic!("{:?}", copies(&agent)) };
    assert_eq!(fs::read_to_string(file_in(failed, "seed")).unwrap(), "seed\nold\nnew\n");
    assert_eq!((failed.workload.as_deref(), failed.path.as_deref()), (Some("db"), Some("/data")));
}

#[test]
#[ignore = "test.sh --full docker"]
fn snapshot_needs_space_on_the_disk_of_the_data_and_no_other_writer() {
    let directory = tempfile::tempdir().unwrap();
    let (disk, _mount) = (directory.path(), TestMount::tmpfs(directory.path()));
    let resize = |size: &str| {
        let options = format!("remount,size={size}");
        assert!(Command::new("mount").args(["-o", &options]).arg(disk).status().unwrap().success());
    };
    resize("90m");
    fs::create_dir(disk.join("db")).unwrap();
    write_file(&disk.join("db/file"), &vec![1; 20 << 20]);
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    let version = |number: &str| {
        [Manifest::service("db")
            .with("env", json!({"VERSION": number}))
            .with("volumes", json!([format!("{}/db:/data", disk.display())]))
            .with("update", json!({"snapshot": ["/data"], "verifyFor": "1h"}))]
    };
    agent.deploy(&version("1"));
    agent.until_running(&["db"]);
    let old = agent.container("db");
    let output = agent.deploy_with(&["--wait"], &version("2"));
    assert!(output.code == 1 && output.err.contains("not enough space"), "{output:?}");
    assert_eq!(agent.find(&old.id).unwrap().started_at, old.started_at);

    resize("120m");
    std::os::unix::fs::symlink("db", disk.join("alias")).unwrap();
    let alias = json!([format!("{}/alias:/other", disk.display())]);
    agent.deploy(&[Manifest::service("writer").with("volumes", alias)]);
    let output = agent.deploy_with(&["--wait", "--start"], &version("2"));
    assert!(output.code == 1 && output.err.contains("writer also writes"), "{output:?}");

    agent.ok(&["rm", "writer"]);
    agent.deploy(&version("3"));
    agent.until("db", "verifying", |db| db.reason == Reason::VerifyingRollout);
    let [snapshot] = &copies(&agent)[..] else { panic!("{:?}", copies(&agent)) };
    assert!(file_in(snapshot, "file").starts_with(disk.join(".bargee-snapshots")));
    assert_ne!(agent.run(&["volume", "rm", &snapshot.engine_name]).code, 0);
    assert!(file_in(snapshot, "file").exists(), "a rollback still needs the snapshot");

    let quick = |number: &str| version(number).map(|db| db.with("update.verifyFor", "1s"));
    assert_eq!(agent.deploy_with(&["--wait"], &quick("3")).code, 0);
    resize("90m");
    let output = agent.deploy_with(&["--wait"], &quick("4"));
    assert!(output.code == 1 && output.err.contains("not enough space"), "{output:?}");
    assert!(file_in(snapshot, "file").exists(), "a refused update should delete nothing");
    // The disk has room for two snapshots, so the third must take the place of the oldest.
    resize("150m");
    assert_eq!(agent.deploy_with(&["--wait"], &quick("5")).code, 0);
    assert!(file_in(snapshot, "file").exists());
    assert_eq!(agent.deploy_with(&["--wait"], &quick("6")).code, 0);
    assert!(!file_in(snapshot, "file").exists());
}

#[test]
#[ignore = "test.sh --full docker"]
fn rollback_restores_the_data_after_the_new_version_has_filled_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let (disk, _mount) = (directory.path(), TestMount::tmpfs(directory.path()));
    let options = ["-o", "remount,size=90m,nr_inodes=200"];
    assert!(Command::new("mount").args(options).arg(disk).status().unwrap().success());
    fs::create_dir(disk.join("db")).unwrap();
    write_file(&disk.join("db/file"), b"old");
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    let db = || {
        Manifest::service("db")
            .with("volumes", json!([format!("{}/db:/data", disk.display())]))
            .with("update", json!({"snapshot": ["/data"], "verifyFor": "1h"}))
    };
    agent.deploy(&[db()]);
    agent.until_running(&["db"]);
    let fill = "cat /dev/zero >/data/file; i=0; while touch /data/$i; do i=$((i+1)); done; exit 1";
    agent.deploy(&[db().with("command", json!(["sh", "-c", fill]))]);
    agent.until("db", "rolled back", |db| db.reason == Reason::RolledBack);
    assert_eq!(fs::read_to_string(disk.join("db/file")).unwrap(), "old");
}
