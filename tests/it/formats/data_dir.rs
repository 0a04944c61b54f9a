//! Checks that the fixture data directory, written by an older agent, opens without repairs and
//! yields the expected values.

use std::fs;

use bargee::domain::ids::{EngineKind, Source};
use bargee::domain::record::{
    Desired, FailureOutput, Intent, NextStart, Retry, Seq, WorkloadRecord,
};
use bargee::domain::runtime::Health;
use bargee::domain::spec::{CaCertificate, Password};
use bargee::store::OpenedStore;

use super::{DataDir, fixture_path, record};

/// Key, generation and desired state of every workload in the fixture data directory, in the order
/// in which they were applied.
const WORKLOADS: [(&str, u64, Desired); 28] = [
    ("shop/from-file", 1, Desired::Running),
    ("shop/db", 1, Desired::Running),
    ("shop/migrate", 1, Desired::Running),
    ("shop/failed-job", 1, Desired::Running),
    ("shop/web", 1, Desired::Running),
    ("shop/waiting", 1, Desired::Running),
    ("shop/crash-loop", 1, Desired::Running),
    ("shop/backoff", 1, Desired::Running),
    ("shop/unhealthy", 1, Desired::Running),
    ("shop/resized", 2, Desired::Running),
    ("shop/resizing", 2, Desired::Running),
    ("shop/verifying", 2, Desired::Running),
    ("shop/stopped", 1, Desired::Stopped),
    ("shop/stopping", 1, Desired::Stopped),
    ("shop/rolled-back", 2, Desired::Running),
    ("shop/replacing", 2, Desired::Running),
    ("shop/removing", 1, Desired::Deleted),
    ("shop/restarted", 1, Desired::Running),
    ("hash/minimal", 1, Desired::Running),
    ("hash/process", 1, Desired::Running),
    ("hash/security", 1, Desired::Running),
    ("hash/host", 1, Desired::Running),
    ("hash/no-network", 1, Desired::Running),
    ("hash/named-network", 1, Desired::Running),
    ("shop/one-off", 1, Desired::Running),
    ("shop/timed-out", 1, Desired::Running),
    ("shop/auto-remove", 1, Desired::Running),
    ("shop/creating", 1, Desired::Running),
];

/// The store ID of the fixture data directory, as found in the `bargee.store` label of its
/// containers.
const STORE_ID: &str = "a98f91155a06446734485c530181556d";

#[test]
fn opens_without_repairs() {
    let directory = DataDir::from_fixture();
    let mut opened = directory.open();
    assert_eq!(opened.notices, [""; 0]);
    assert_eq!(opened.store.damaged_rows().unwrap(), []);
    let actual: Vec<_> = opened
        .records
        .iter()
        .map(|record| (record.manifest.key.to_string(), record.generation, record.desired))
        .collect();
    let expected = WORKLOADS.map(|(key, generation, state)| (key.to_owned(), generation, state));
    assert_eq!(actual, expected);
    for name in ["workloads.json", "store-id"] {
        let original = fs::read_to_string(fixture_path("data-dir-v10").join(name)).unwrap();
        assert_eq!(fs::read_to_string(directory.file(name)).unwrap(), original, "{name}");
    }
}

#[test]
fn metadata_is_loaded() {
    let directory = DataDir::from_fixture();
    let mut opened = directory.open();
    assert_eq!(opened.store_id.as_str(), STORE_ID);
    assert!(opened.is_complete);
    assert_eq!(opened.store.revision(), 13);
    assert_eq!(opened.engine_kind, Some(EngineKind::Docker));
    assert!(opened.engine.unwrap().as_str().starts_with("JERO:M2MB:"));
    let quiesce = opened.quiesce.unwrap();
    assert_eq!((quiesce.since.0, quiesce.until.0), (664_959, 1_564_959));
    let (events, last_reserved) = opened.store.load_events();
    assert_eq!((events.len(), last_reserved), (84, 100_000));
}

#[test]
fn registries_are_loaded() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    let registries: Vec<_> = opened.registries.values().collect();
    let [from_file, private] = registries[..] else { panic!("{registries:?}") };

    assert_eq!((&*from_file.host, from_file.source), ("files.example", Source::Directory));
    assert_eq!(from_file.ca, Some(CaCertificate::File("/srv/secrets/ca.pem".to_owned())));
    let password = &from_file.login.as_ref().unwrap().password;
    assert!(matches!(password, Password::File(path) if path == "/srv/secrets/password"));

    assert_eq!((&*private.host, private.source), ("registry.example:5000", Source::Local));
    let login = private.login.as_ref().unwrap();
    assert_eq!(login.username, "device");
    let Password::Text(password) = &login.password else { panic!("{login:?}") };
    assert_eq!(password.reveal(), "not-a-real-password");
}

#[test]
fn pending_journal_entries_are_loaded() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    let numbers: Vec<_> = opened.entries.iter().map(|entry| entry.seq).collect();
    assert_eq!((numbers, opened.next_seq), (vec![Seq(33), Seq(34), Seq(35)], Seq(36)));

    let creating = record(&opened, "shop/creating");
    let container_name = creating.next.clone().unwrap().name;
    assert_eq!(
        opened.entries[0].intent,
        Intent::Create { uid: creating.uid.clone(), container_name }
    );

    let replacing = record(&opened, "shop/replacing");
    let expected = Intent::Replace {
        uid: replacing.uid.clone(),
        old: replacing.retired[0].name.clone(),
        container: replacing.retired[0].id.clone(),
        new: replacing.current.clone().unwrap().name,
    };
    assert_eq!(opened.entries[1].intent, expected);

    let removing = record(&opened, "shop/removing");
    let expected = Intent::Remove {
        uid: removing.uid.clone(),
        container_name: removing.retired[0].name.clone(),
        container: removing.retired[0].id.clone(),
    };
    assert_eq!(opened.entries[2].intent, expected);
}

#[test]
fn container_and_restart_state_is_loaded() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    let run = |key| record(&opened, key).current.clone().unwrap().run.unwrap();
    let exit_code = |key| record(&opened, key).runs.last_exit.as_ref().unwrap().code();

    assert_eq!(run("shop/web").pid, 27_516);
    assert_eq!(crate::support::port_texts(&run("shop/web").ports), ["127.0.0.1:18081->8080/tcp"]);
    assert_eq!(run("shop/db").health.unwrap().health, Health::Healthy);
    assert_eq!(run("shop/unhealthy").health.unwrap().health, Health::Unhealthy);
    assert_eq!((exit_code("shop/migrate"), exit_code("shop/failed-job")), (Some(0), Some(3)));
    assert!(record(&opened, "shop/stopped").runs.last_exit.as_ref().unwrap().interrupted);

    let crash_loop = record(&opened, "shop/crash-loop");
    assert!(crash_loop.runs.crash_looping);
    assert_eq!((crash_loop.runs.restart_count, crash_loop.backoff.exponent), (10, 11));
    assert_eq!(crash_loop.runs.next_start, NextStart::Restart);

    let timed_out = record(&opened, "shop/timed-out").one_off.unwrap();
    assert!(timed_out.timed_out && !timed_out.auto_remove);
    assert_eq!(timed_out.timeout.unwrap().0, 1_000);
}

#[test]
fn update_and_resize_state_is_loaded() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    let current = |key| record(&opened, key).current.clone().unwrap();

    let previous = &record(&opened, "shop/verifying").previous.as_ref().unwrap().container;
    assert_eq!((previous.generation, previous.stable), (1, true));
    assert_eq!(
        (current("shop/verifying").generation, current("shop/verifying").stable),
        (2, false)
    );

    let failed = record(&opened, "shop/rolled-back").errors.failed_update.as_ref().unwrap();
    assert_eq!((failed.generation, current("shop/rolled-back").generation), (2, 1));
    assert_eq!(failed.output, FailureOutput::Captured("cannot start".into()));
    assert!(matches!(&failed.retry, Retry::At(at) if at.instant.0 == 928_613));

    let limits = current("shop/resized").resources.limits;
    assert_eq!(limits, record(&opened, "shop/resized").manifest.spec.resources);
    assert_eq!((limits.cpus_milli, limits.memory_bytes), (Some(500), Some(64 << 20)));
    let resizing = current("shop/resizing").resources;
    assert_eq!(resizing.limits.memory_bytes, Some(32 << 20));
    assert_eq!(resizing.unconfirmed.unwrap().memory_bytes, Some(48 << 20));
}

/// Returns the parts of each workload record that the backup file `workloads.json` holds, sorted by
/// uid.
fn desired_parts(opened: &OpenedStore) -> Vec<WorkloadRecord> {
    let desired_part = |full: &WorkloadRecord| WorkloadRecord {
        generation: full.generation,
        desired: full.desired,
        origin: full.origin.clone(),
        one_off: full.one_off,
        postdates_recreate: full.postdates_recreate,
        ..WorkloadRecord::new(
            full.uid.clone(),
            full.source,
            full.manifest.clone(),
            full.created_at_ms,
        )
    };
    let mut records: Vec<_> = opened.records.iter().map(desired_part).collect();
    records.sort_by_key(|record| record.uid.clone());
    records
}

#[test]
fn workloads_json_alone_restores_workloads_and_registries() {
    let (intact, damaged) = (DataDir::from_fixture(), DataDir::from_fixture());
    fs::remove_file(damaged.file("bargee.db")).unwrap();
    fs::remove_file(damaged.file("store-id")).unwrap();
    let (expected, restored) = (intact.open(), damaged.open());
    assert_eq!(restored.records.len(), WORKLOADS.len());
    assert_eq!(desired_parts(&restored), desired_parts(&expected));
    assert_eq!(restored.registries, expected.registries);
    assert_eq!(restored.store_id.as_str(), STORE_ID);
    // After the store is restored from the backup file `workloads.json`, journal sequence numbers
    // continue after the `lastSeq` value in that file.
    assert_eq!(restored.next_seq, Seq(1_001));
}

#[test]
fn store_id_file_alone_restores_the_store_id() {
    let directory = DataDir::from_fixture();
    fs::remove_file(directory.file("bargee.db")).unwrap();
    fs::remove_file(directory.file("workloads.json")).unwrap();
    assert_eq!(directory.open().store_id.as_str(), STORE_ID);
}
