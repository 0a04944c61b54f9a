//! Tests startup with an abnormal journal: unreadable entries, ten thousand entries, or an entry
//! whose container hangs on inspect. The replay must take a bounded time, and the user must be able
//! to see and handle the remaining entries.

use std::time::Duration;

use bargee::api::wire::JournalEntry;
use bargee::os::clock;

use crate::crash::database::{JournalRow, corrupt, insert};
use crate::crash::helpers::QUICK_RECOVERY;
use crate::support::converged::{ExpectedState, ExpectedWorkload, until_converged};
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::timing::assert_within;
use crate::support::{run_in_parallel, until};

/// A journal sequence number above any that the agent assigns in these tests.
const SEQ: u64 = 1_000_000;
/// A UID that belongs to no workload.
const UID: &str = "01234567-89ab-4cde-8f01-23456789abcd";
/// The longest time that the agent may reject changes after startup, plus a margin for slow
/// machines.
const MAX_REPLAY_TIME: Duration = Duration::from_secs(60 + 15);

fn running(key: &str) -> ExpectedWorkload {
    ExpectedWorkload::exactly(key, ExpectedState::Running(1))
}

/// Returns a device that runs `web` and whose agent has just restarted with `rows` added to its
/// journal.
fn restart_with_journal_rows(rows: &[JournalRow]) -> Device {
    let mut device = Device::running_with(QUICK_RECOVERY, &["web"]);
    device.kill9();
    insert(&device.data("bargee.db"), rows);
    device.engine.clear_requests();
    device.launch();
    device
}

/// Waits until the agent accepts a change, and checks how long that took. `started_ms` is the
/// agent's start time on the boot clock.
fn until_accepted(device: &Device, started_ms: u64) {
    until("a change to be accepted", || {
        let (status, body) = device.apply(&service("new"));
        assert!(status == 200 || body.contains("recovering"), "{status}: {body}");
        (status == 200).then_some(())
    });
    assert_within(
        "the replay",
        Duration::from_millis(clock::boot_ms() - started_ms),
        MAX_REPLAY_TIME,
    );
}

/// Returns the line that `bargee journal ls` prints for the entry `seq`.
fn journal_ls_line(device: &Device, seq: u64) -> String {
    let listed = device.cli(&["journal", "ls"]);
    assert_eq!(listed.code, 0, "{}", listed.err);
    let has_seq = |line: &&str| line.split_whitespace().next() == Some(&seq.to_string());
    let line = listed.out.lines().find(has_seq);
    line.unwrap_or_else(|| panic!("entry {seq} is not listed: {}", listed.out)).to_owned()
}

/// Waits until the journal has exactly `failing` entries, and the agent reports all of them as
/// failing to replay.
fn until_failing_entries(device: &Device, failing: usize) {
    until(format_args!("{failing} entries to be left"), || {
        let counts = device.status().journal;
        ((counts.entries, counts.failing) == (failing, failing)).then_some(())
    });
}

fn seqs(entries: &[JournalEntry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.seq).collect()
}

#[test]
fn unreadable_entries_are_kept_and_counted_until_dropped() {
    let good = |seq| JournalRow::create_workload(seq, "remove", UID, "bargee-gone-0123abcd");
    let unknown = JournalRow { kind: "fold-space".to_owned(), ..good(SEQ) };
    let broken = JournalRow { body: "{\"uid\": \"0123".to_owned(), ..good(SEQ + 1) };
    let bad_direction =
        JournalRow::create_workload(SEQ + 2, "sideways", UID, "bargee-gone-0123abcd");
    let foreign = good(SEQ + 3);
    let damaged = good(SEQ + 4);

    let mut device = Device::running(&["web"]);
    device.kill9();
    let database = device.data("bargee.db");
    insert(&database, &[unknown, broken, bad_direction, foreign, damaged.clone()]);
    corrupt(&database, &damaged);
    device.start();
    // The journal's only valid entry comes from another agent process and asks to remove a
    // container. That container does not exist, so the agent treats the entry as finished.
    until("the valid entry to be resolved", || {
        (seqs(&device.journal()) == [SEQ, SEQ + 1, SEQ + 2, SEQ + 4]).then_some(())
    });
    device.deploy(&service("new"));
    device.until_running(&["web", "new"]);
    until_failing_entries(&device, 4);
    for (seq, kind, reason) in [
        (SEQ, "fold-space", "type"),
        (SEQ + 1, "create-workload", "invalid JSON"),
        (SEQ + 2, "create-workload", "sideways"),
        (SEQ + 4, "create-workload", "checksum"),
    ] {
        let line = journal_ls_line(&device, seq);
        assert!(line.contains(kind) && line.contains(reason), "{line}");
        let number = seq.to_string();
        let replayed = device.cli(&["journal", "replay", &number]);
        assert_eq!(replayed.code, 5, "{}", replayed.err);
        assert!(replayed.err.contains("drop it"), "{}", replayed.err);
        let shown = device.cli(&["journal", "show", &number]);
        assert!(shown.out.contains(kind), "{}", shown.out);
        let dropped = device.cli(&["journal", "drop", &number, "--yes"]);
        assert_eq!(dropped.code, 0, "{}", dropped.err);
    }
    let expected = [running("default/web"), running("default/new")];
    until_converged(&expected, || device.system_state());
    device.kill9();
    device.start();
    until_converged(&expected, || device.system_state());
}

#[test]
#[ignore = "test.sh crash"]
fn ten_thousand_entries_block_changes_for_a_bounded_time() {
    let rows: Vec<JournalRow> = (0..10_000)
        .map(|number| {
            let direction = if number % 2 == 0 { "create" } else { "remove" };
            JournalRow::create_workload(
                SEQ + number,
                direction,
                UID,
                &format!("bargee-x-{number:08x}"),
            )
        })
        .collect();
    let started_ms = clock::boot_ms();
    let device = restart_with_journal_rows(&rows);
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    assert!(device.status().journal.entries > 0);
    until_accepted(&device, started_ms);
    let expected = [running("default/web"), running("default/new")];
    until_converged(&expected, || device.system_state());
    assert_eq!(device.engine.count(Route::Remove), 0, "there was nothing to remove");
    println!("all entries resolved after {} ms", clock::boot_ms() - started_ms);
}

/// Returns a device whose agent was killed before it removed the container of `old`, and the time
/// at which the next agent was started. Every inspect or remove request for that container hangs.
fn restart_with_hanging_entry() -> (Device, u64) {
    let mut device = Device::running(&["web", "old"]);
    device.engine.clear_requests();
    device.engine.inject(Route::Remove, InjectedFault::Hang);
    assert_eq!(device.request("DELETE", "/v1/ms/old", "").unwrap().0, 202);
    until("the remove request", || (device.engine.count(Route::Remove) > 0).then_some(()));
    device.kill9();
    device.engine.clear_faults();
    for route in [Route::Inspect, Route::Remove] {
        device.engine.inject_for(route, "bargee-old-", InjectedFault::Hang);
    }
    let started_ms = clock::boot_ms();
    device.launch();
    (device, started_ms)
}

#[test]
fn hanging_entry_blocks_changes_only_until_its_timeout() {
    let cases: [(&str, fn()); 2] = [
        ("replayed on demand", hanging_entry_can_be_replayed),
        ("dropped", hanging_entry_can_be_dropped),
    ];
    run_in_parallel(&cases, |case| case());
}

fn hanging_entry_can_be_replayed() {
    let (device, started_ms) = restart_with_hanging_entry();
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    assert_eq!(device.status().recovering, "0 of 1");
    until_accepted(&device, started_ms);
    device.until_running(&["web", "new"]);

    until_failing_entries(&device, 1);
    let seq = device.journal()[0].seq;
    let line = journal_ls_line(&device, seq);
    assert!(line.contains("remove") && line.contains("bargee-old-"), "{line}");
    println!("{line}");

    device.engine.clear_faults();
    let replayed = device.cli(&["journal", "replay", &seq.to_string()]);
    assert_eq!(replayed.code, 0, "{}", replayed.err);
    let gone = ExpectedWorkload::exactly("default/old", ExpectedState::Gone);
    until_converged(&[running("default/web"), running("default/new"), gone], || {
        device.system_state()
    });
}

fn hanging_entry_can_be_dropped() {
    let (mut device, started_ms) = restart_with_hanging_entry();
    until_accepted(&device, started_ms);
    let seq = device.journal()[0].seq.to_string();
    let dropped = device.cli(&["journal", "drop", &seq, "--yes"]);
    assert_eq!(dropped.code, 0, "{}", dropped.err);
    until("the entry to be gone", || {
        let remaining = device.journal();
        remaining.iter().all(|entry| entry.seq.to_string() != seq).then_some(())
    });
    device.until_running(&["web", "new"]);
    // The store still records that the workload `old` is to be removed. The current or the
    // restarted agent therefore inspects its container again and finishes the removal.
    device.kill9();
    device.engine.clear_faults();
    device.launch();
    let gone = ExpectedWorkload::exactly("default/old", ExpectedState::Gone);
    until_converged(&[running("default/web"), running("default/new"), gone], || {
        device.system_state()
    });
}
