//! Tests with a corrupted store. The agent must start and report the damage, without removing,
//! duplicating or restarting any container.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use crate::support::device::{Device, Fingerprint, service, services};
use crate::support::{pause, run_in_parallel, until};
use bargee::api::wire;

/// The number of positions, spread evenly over the database file, at which a byte is corrupted.
const FLIPS: u64 = 20;

/// A function that damages the files of the agent's store.
type Damage = fn(&Device);

fn write(path: &Path, bytes: &[u8]) {
    File::create(path).unwrap().write_all(bytes).unwrap();
}

fn truncate(path: &Path, new_length: impl FnOnce(u64) -> u64) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    let length = file.metadata().unwrap().len();
    file.set_len(new_length(length)).unwrap();
}

fn flip(path: &Path, at: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x55], at).unwrap();
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

/// Kinds of database damage from which the agent recovers by rebuilding the database from
/// `workloads.json`.
const DAMAGE_NEEDING_REBUILD: [(&str, Damage); 7] = [
    ("empty", |device| write(&device.data("bargee.db"), b"")),
    ("garbage", |device| write(&device.data("bargee.db"), &[0xa5; 20_000])),
    ("text", |device| write(&device.data("bargee.db"), b"not a database at all\n")),
    ("no database", |device| remove(&device.data("bargee.db"))),
    ("empty log", |device| {
        write(&device.data("bargee.db"), b"");
        write(&device.data("bargee.db-wal"), b"");
    }),
    ("garbage as log", |device| {
        write(&device.data("bargee.db"), b"");
        write(&device.data("bargee.db-wal"), &[0x5a; 9_000]);
    }),
    ("no database, no id", |device| {
        remove(&device.data("bargee.db"));
        remove(&device.data("store-id"));
    }),
];

/// Kinds of damage after which the agent may not have to rebuild its database. The damage may
/// affect only unused data, or SQLite may repair it from the write-ahead log left by a crash.
const DAMAGE_MAYBE_HARMLESS: [(&str, Damage); 3] = [
    ("half", |device| truncate(&device.data("bargee.db"), |length| length / 2)),
    ("a page", |device| truncate(&device.data("bargee.db"), |_| 4_096)),
    ("all but one byte", |device| truncate(&device.data("bargee.db"), |length| length - 1)),
];

/// Starts an agent with two running workloads and one stopped workload.
fn device_with_workloads() -> Device {
    let device = Device::running(&["a", "b", "idle"]);
    let stopped = device.cli(&["stop", "idle"]);
    assert_eq!(stopped.code, 0, "{}", stopped.err);
    device
}

fn stop(device: &mut Device, by_kill: bool) {
    if by_kill {
        device.kill9();
        return;
    }
    device.sigterm();
}

/// Starts the agent after its store was damaged, and asserts that all workloads and containers are
/// unchanged. `case` names the damage in failure messages.
fn start_and_compare(device: &mut Device, before: &Fingerprint, case: &str) {
    device.engine.clear_requests();
    let logged = device.log().len();
    device.start();
    device.until_running(&["a", "b"]);
    device.until_state("idle", "Stopped(Ok)");
    pause(Duration::from_millis(300));
    assert_eq!(device.engine.count_changes(), 0, "{case}: {}", device.engine.request_summary());
    assert_eq!(device.fingerprint(), *before, "{case}");
    assert_eq!(device.workloads().len(), 3, "{case}");
    let log = device.log()[logged..].to_owned();
    let has_warning = log.lines().any(|line| line.contains("warn"));
    assert_eq!(has_warning, device.condition("StoreNotice").is_some(), "{case}: {log}");
}

fn assert_still_managed(device: &Device) {
    let before = device.container("a");
    device.engine.exit(&before.name, 1);
    assert_eq!(device.until_started_again("a", &before).id, before.id);
}

#[test]
fn damaged_database_is_rebuilt_and_reported() {
    run_in_parallel(&[("sigterm", false), ("kill", true)], |by_kill| {
        let mut device = device_with_workloads();
        let before = device.fingerprint();
        for (case, damage) in &DAMAGE_MAYBE_HARMLESS {
            stop(&mut device, *by_kill);
            damage(&device);
            start_and_compare(&mut device, &before, case);
        }
        for (case, damage) in &DAMAGE_NEEDING_REBUILD {
            stop(&mut device, *by_kill);
            damage(&device);
            start_and_compare(&mut device, &before, case);
            let notice = device.condition("StoreNotice").unwrap_or_else(|| panic!("{case}"));
            assert!(notice.contains("bargee.db"), "{case}: {notice}");
            assert!(notice.contains("workloads.json"), "{case}: {notice}");
        }
        assert_still_managed(&device);
        // The notice about the damaged store is gone after the next restart.
        stop(&mut device, false);
        device.start();
        assert_eq!(device.condition("StoreNotice"), None);
    });
}

#[test]
fn b19_flipped_bytes_are_detected_or_harmless() {
    run_in_parallel(&[("sigterm", false), ("kill", true)], |by_kill| {
        let mut device = device_with_workloads();
        let before = device.fingerprint();
        for number in 0..FLIPS {
            stop(&mut device, *by_kill);
            let file = device.data("bargee.db");
            // After a crash, most of the store's data is in SQLite's write-ahead log, so corrupt
            // that in every other round.
            let log = device.data("bargee.db-wal");
            let file = if *by_kill && number % 2 == 1 && log.exists() { log } else { file };
            let length = fs::metadata(&file).unwrap().len();
            if length > 0 {
                flip(&file, (length - 1) * number / (FLIPS - 1));
            }
            device.engine.clear_requests();
            device.start();
            device.until_running(&["a", "b"]);
            device.until_state("idle", "Stopped(Ok)");
            assert_eq!(
                device.engine.count_changes(),
                0,
                "{number}: {}",
                device.engine.request_summary()
            );
            assert_eq!(device.fingerprint(), before, "{number}");
            assert_eq!(device.workloads().len(), 3, "{number}");
        }
        assert_still_managed(&device);
    });
}

#[test]
fn damaged_sidecar_files_are_rewritten_from_database() {
    let mut device = device_with_workloads();
    let before = device.fingerprint();
    let store = device.status().store_id;
    let damages: [(&str, Damage); 3] = [
        ("workloads.json missing", |device| remove(&device.data("workloads.json"))),
        ("workloads.json damaged", |device| {
            truncate(&device.data("workloads.json"), |length| length / 2);
        }),
        ("store-id damaged", |device| write(&device.data("store-id"), b"\xff\xff\xff")),
    ];
    for (case, damage) in damages {
        device.sigterm();
        damage(&device);
        start_and_compare(&mut device, &before, case);
        assert!(device.condition("StoreNotice").is_some(), "{case}");
        assert_eq!(device.status().store_id, store, "{case}");
    }
    device.sigterm();
    remove(&device.data("store-id"));
    device.start();
    assert_eq!(device.status().store_id, store);
    assert!(device.data("store-id").exists());
    assert_eq!(device.fingerprint(), before);
    assert_still_managed(&device);
}

/// If all stored manifests are lost, the agent manages no workloads and must leave the existing
/// containers alone. Redeploying the same manifest adopts its container.
#[test]
fn agent_with_lost_store_leaves_containers_alone() {
    let damages: [(&str, Damage); 3] = [
        ("directory emptied", |device| {
            fs::remove_dir_all(device.path("data")).unwrap();
            fs::create_dir(device.path("data")).unwrap();
        }),
        ("database empty, workloads.json missing", |device| {
            write(&device.data("bargee.db"), b"");
            remove(&device.data("workloads.json"));
        }),
        ("both missing", |device| {
            remove(&device.data("bargee.db"));
            remove(&device.data("workloads.json"));
        }),
    ];
    run_in_parallel(&damages, |damage| {
        let mut device = Device::running(&["a", "b"]);
        let before = device.fingerprint();
        device.sigterm();
        damage(&device);
        device.engine.clear_requests();
        device.start();
        let message = until("the unknown containers to be reported", || {
            device.condition("ForeignContainers")
        });
        assert!(message.contains("bargee-a-") && message.contains("bargee-b-"), "{message}");
        assert_eq!(device.workloads().len(), 0);
        pause(Duration::from_secs(1));
        assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());

        // Redeploy after the store was lost. The agent adopts the existing container of the
        // unchanged workload `a`. The changed workload `b` waits, because its old container still
        // exists. The new workload `c` starts immediately.
        let other = service("b").replace("[serve]", "[serve, else]");
        device.deploy(&(service("a") + &other + &service("c")));
        device.until_running(&["a", "c"]);
        let waiting = device.until_state("b", "Pending(WaitingToStart)");
        assert_eq!(waiting.reason, wire::Reason::ForeignContainer);
        let after = device.fingerprint();
        assert!(before.iter().all(|container| after.contains(container)), "{before:?} {after:?}");
        assert_eq!(after.len(), 3);
        assert_still_managed(&device);
        assert_eq!(device.engine.count(crate::support::scripted_engine::Route::Remove), 0);
    });
}

#[test]
fn two_agents_cannot_share_a_directory() {
    let device = Device::running(&["a"]);
    let second = device.fail_to_start();
    assert_eq!(second.code, 1);
    assert!(second.err.contains("is locked by process"), "{}", second.err);
    device.deploy(&services(&["a", "b"]));
    device.until_running(&["a", "b"]);
}
