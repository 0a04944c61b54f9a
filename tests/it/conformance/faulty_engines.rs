//! Checks that the conformance suite detects engine bugs. Each test injects one fault into the
//! in-memory engine and expects a specific case to fail. Without faults, the in-memory engine
//! passes all of these cases.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::conformance::cases::{create, lifecycle, network, streams};
use crate::conformance::engines::{EngineUnderTest, faulty};
use crate::support::scripted_engine::{Defect, InjectedFault, Route, ScriptedEngine};

/// Asserts that the conformance `case` fails on an in-memory engine that `inject_fault` has
/// modified.
fn assert_detects(case: impl Fn(&EngineUnderTest), inject_fault: impl Fn(&ScriptedEngine)) {
    let engine = faulty(inject_fault);
    let passed = catch_unwind(AssertUnwindSafe(|| case(&engine))).is_ok();
    assert!(!passed, "the case passes on a broken engine");
}

macro_rules! assert_detects {
    ($($name:ident: $module:ident::$case:ident, $inject_fault:expr;)*) => {
        $(
            #[test]
            fn $name() {
                assert_detects($module::$case, $inject_fault);
            }
        )*
    };
}

assert_detects! {
    detects_wrong_404_on_inspect: lifecycle::inspect_reports_started_container,
        |engine| engine.inject(Route::Inspect, InjectedFault::Status(404));
    detects_wrong_404_on_signal: lifecycle::delivers_signal_to_main_process,
        |engine| engine.inject(Route::Kill, InjectedFault::Status(404));
    detects_lost_start_event: streams::delivers_events_in_order,
        |engine| engine.drop_events("start");
    detects_lost_exit_event: lifecycle::inspect_reports_exit_code,
        |engine| engine.drop_events("die");
    detects_lost_removal_event: streams::delivers_events_in_order,
        |engine| engine.drop_events("destroy");
    detects_lost_oom_event: lifecycle::reports_oom_kill,
        |engine| engine.drop_events("oom");
    detects_premature_start_response: lifecycle::inspect_reports_started_container,
        |engine| engine.set_defect(Defect::StartAcknowledgedEarly);
    detects_incomplete_container_list: lifecycle::lists_created_container_with_its_labels,
        |engine| engine.set_defect(Defect::IncompleteList);
    detects_ignored_removal: lifecycle::removal_is_complete_and_idempotent,
        |engine| engine.set_defect(Defect::IgnoredRemoval);
    detects_ignored_signal: lifecycle::delivers_signal_to_main_process,
        |engine| engine.set_defect(Defect::IgnoredSignal);
    detects_accepted_duplicate_name: lifecycle::create_reports_name_conflict,
        |engine| engine.set_defect(Defect::DuplicateName);
    detects_wrong_exit_code: lifecycle::inspect_reports_exit_code,
        |engine| engine.set_defect(Defect::LostExitCode);
    detects_stale_start_time: lifecycle::restarts_exited_container_in_place,
        |engine| engine.set_defect(Defect::StaleStartTime);
    detects_stale_finish_time: lifecycle::inspect_reports_finish_time_of_each_run,
        |engine| engine.set_defect(Defect::StaleExitTime);
    detects_unreported_oom_kill: lifecycle::reports_oom_kill,
        |engine| engine.set_defect(Defect::UnreportedOomKill);
    detects_auto_created_host_path: create::rejects_missing_host_path_without_creating_it,
        |engine| engine.set_defect(Defect::MissingHostPathAccepted);
    detects_lost_volume: create::named_volumes_outlive_their_containers,
        |engine| engine.set_defect(Defect::LostVolume);
    detects_removal_of_network_in_use: network::does_not_remove_network_in_use,
        |engine| engine.set_defect(Defect::NetworkRemovedInUse);
    detects_lost_network_aliases: network::start_recreates_removed_network,
        |engine| engine.set_defect(Defect::LostAliases);
    detects_unreported_port: network::inspect_reports_published_port,
        |engine| engine.set_defect(Defect::UnreportedPort);
    detects_truncated_log: streams::log_contains_stdout_and_stderr,
        |engine| engine.set_defect(Defect::TruncatedLog);
    detects_image_missing_after_pull: streams::pull_makes_image_available,
        |engine| engine.inject(Route::Image, InjectedFault::Status(404));
}
