//! Shows that the journal of unfinished operations is necessary. Each test deletes a journal entry
//! while the agent is stopped, and checks that a container is then left behind on the engine. The
//! tests pick a moment at which only the entry refers to the container. At all other times, the
//! workload's record refers to the container too.
//!
//! `replace-workload` entries cannot be tested this way. For as long as such an entry exists, the
//! workload's record also lists the old container as awaiting removal.

use crate::crash::database::delete_entries;
use crate::crash::late_create::{
    container_exists, crash_during_pending_create, until_container_requested,
};
use crate::support::converged::{ExpectedState, ExpectedWorkload, until_converged};
use crate::support::device::{Device, TIMING};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::timing::{NEVER, SHORT};
use crate::support::{pause, run_in_parallel, until};
use bargee::domain::timing::Timing;

const CASES: [(&str, bool); 2] = [("entry kept", true), ("entry deleted", false)];

/// Starts the agent, first deleting the journal entry that contains `entry_text` unless
/// `keep_entry` is set. Asserts that the container `name` is removed if the entry was kept, and
/// left behind otherwise.
fn assert_cleanup_needs_entry(
    device: &mut Device,
    entry_text: &str,
    name: &str,
    keep_entry: bool,
    expected: &[ExpectedWorkload],
) {
    if !keep_entry {
        assert_eq!(delete_entries(&device.data("bargee.db"), "create-workload", entry_text), 1);
    }
    device.launch();
    if keep_entry {
        until_converged(expected, || device.system_state());
        return assert!(!container_exists(device, name));
    }
    let converged_except_container = || {
        let problems = device.system_state()?.problems(expected);
        problems.iter().all(|problem| problem.contains(name)).then_some(())
    };
    until("everything but the leftover container to converge", converged_except_container);
    device.allow_retries(2);
    assert!(
        converged_except_container().is_some() && container_exists(device, name),
        "{:?}",
        device.system_state()
    );
}

/// The agent is killed while the engine is creating a container. The next agent removes the
/// workload and is killed too. Only then does the engine finish creating the container.
#[test]
fn late_create_is_cleaned_up_only_with_its_journal_entry() {
    run_in_parallel(&CASES, |keep_entry| {
        let (mut device, name) = crash_during_pending_create();
        device.start();
        until_container_requested(&device, &name);
        let removed = device.cli(&["rm", "web"]);
        assert_eq!(removed.code, 0, "{}", removed.err);
        device.kill9();
        device.engine.clear_faults();
        until("the late create to complete", || container_exists(&device, &name).then_some(()));
        let expected = [
            ExpectedWorkload::exactly("default/web", ExpectedState::Gone),
            ExpectedWorkload::exactly("default/other", ExpectedState::Running(1)),
        ];
        assert_cleanup_needs_entry(&mut device, "\"create\"", &name, *keep_entry, &expected);
    });
}

/// An orphan is a container with this agent's labels but no workload record. The agent removes an
/// orphan after a grace period (normally 2 minutes), and this test kills the agent during that
/// removal. The next agent resumes the removal if the journal entry for it exists, and otherwise
/// waits for the whole grace period again.
#[test]
fn orphan_removal_resumes_only_with_its_journal_entry() {
    run_in_parallel(&CASES, |keep_entry| {
        let mut device = Device::running_with(Timing { orphan: SHORT, ..TIMING }, &["other"]);
        let name = "bargee-orphan-0123abcd";
        let mut labels = device.container("other").labels;
        labels.insert("bargee.name".to_owned(), "orphan".to_owned());
        labels.insert("bargee.instance".to_owned(), name.to_owned());
        labels.insert("bargee.uid".to_owned(), "01234567-89ab-4cde-8f01-23456789abcd".to_owned());
        device.engine.inject_for(Route::Remove, name, InjectedFault::Hang);
        device.engine.add_labeled(name, labels);
        // The agent lists containers whenever it reopens the event stream. Trigger one list now and
        // another after the orphan grace period.
        device.engine.close_event_streams();
        let list_count = device.engine.count(Route::List);
        until("the agent to list the orphan", || {
            (device.engine.count(Route::List) > list_count).then_some(())
        });
        pause(device.timing().orphan.into());
        device.engine.close_event_streams();
        until("the request to remove the orphan", || {
            (device.engine.count(Route::Remove) > 0).then_some(())
        });
        device.kill9();
        device.engine.clear_faults();
        device.set_timing(Timing { orphan: NEVER, ..TIMING });
        let expected = [ExpectedWorkload::exactly("default/other", ExpectedState::Running(1))];
        assert_cleanup_needs_entry(&mut device, "\"remove\"", name, *keep_entry, &expected);
    });
}
