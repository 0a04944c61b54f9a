//! Which cases run on which engine.

use bargee::domain::fields::{Ability, Row, TABLE};
use bargee::domain::names::EngineName;

/// Defines a test for each case and a list of their names. Tests on a real engine are ignored by
/// `cargo test`.
macro_rules! on {
    // `cfg(test)` is always true here; it only fills the place of the `ignore` attribute.
    (memory: $($cases:tt)*) => { on! { #[cfg(test)] memory: $($cases)* } };
    ($engine:ident: $($cases:tt)*) => {
        on! { #[ignore = "test.sh conformance"] $engine: $($cases)* }
    };
    (#[$tier:meta] $engine:ident: $($room:ident::$case:ident),* $(,)?) => {
        mod $engine {
            pub const CASES: &[&str] = &[$(stringify!($case)),*];
            $(
                #[test]
                #[$tier]
                fn $case() {
                    crate::conformance::cases::$room::$case(&crate::conformance::tested::$engine());
                }
            )*
        }
    };
}

on! { docker:
    life::ping_names_the_engine,
    life::the_engine_calls_itself_the_same_each_time,
    life::what_was_created_is_listed,
    life::containers_of_others_are_not_listed,
    life::a_started_container_is_read_back,
    life::an_exit_code_is_read_back,
    life::the_end_of_a_run_is_read_back,
    life::a_container_starts_again_in_place,
    life::a_signal_reaches_the_process,
    life::removal_is_final_and_may_be_repeated,
    life::a_taken_name_is_told,
    life::a_missing_image_is_told,
    life::a_command_that_is_not_there_is_refused,
    life::memory_that_ran_out_ends_the_process,
    life::memory_that_ran_out_is_told,
    health::a_good_verdict_is_told_and_read_back,
    health::a_bad_verdict_is_told_with_what_the_check_said,
    health::a_verdict_is_of_one_run,
    health::a_check_that_is_off_says_nothing,
    made::what_was_declared_is_what_runs,
    made::what_was_asked_for_is_kept,
    made::a_host_path_is_mounted,
    made::named_volumes_outlive_their_containers,
    made::a_missing_host_path_is_not_made_up,
    made::anonymous_volumes_go_with_their_container,
    fields::supplementary_groups_are_those_of_the_process,
    fields::groups_may_be_named,
    fields::files_of_the_kernel_are_hidden,
    fields::capabilities_are_given_and_taken,
    fields::a_privileged_container_has_all_rights,
    fields::a_root_file_system_may_be_read_only,
    fields::security_options_reach_the_process,
    fields::kernel_parameters_are_set,
    fields::limits_of_the_process_are_set,
    fields::namespaces_may_be_those_of_the_host,
    fields::shared_memory_has_its_size,
    fields::an_init_is_process_1,
    fields::a_file_system_in_memory_is_mounted,
    fields::a_device_is_there_with_its_rights,
    fields::a_container_may_have_no_network,
    fields::a_network_of_somebody_else_is_used,
    fields::a_host_name_is_its_own,
    fields::a_host_name_on_the_network_of_the_host,
    fields::further_hosts_are_known,
    fields::name_servers_are_asked,
    fields::a_share_of_the_processors_is_kept_to,
    fields::a_set_of_processors_is_kept_to,
    fields::memory_is_reserved_and_swap_is_limited,
    fields::the_number_of_processes_is_limited,
    fields::limits_are_changed_on_what_runs,
    fields::limits_are_there_when_the_next_run_begins,
    fields::a_log_keeps_to_its_limits,
    fields::a_log_may_be_kept_nowhere,
    fields::an_image_is_of_its_platform,
    health::a_check_that_takes_too_long_has_failed,
    health::failures_soon_after_a_start_do_not_count,
    network::names_resolve_on_the_network_of_an_application,
    network::names_resolve_on_a_network_that_was_made_again,
    network::a_published_port_is_told,
    network::a_published_port_answers,
    network::a_taken_port_is_trouble_that_time_heals,
    network::the_network_of_the_host_has_no_address,
    network::a_network_in_use_is_left,
    network::a_network_that_was_removed_is_made_again_at_the_start,
    stock::an_image_is_listed_and_goes_with_all_its_names,
    stock::a_container_holds_its_image_and_its_volumes,
    stock::an_archive_brings_its_images,
    streams::events_come_in_order,
    streams::closing_events_frees_their_reader,
    streams::both_outputs_are_in_the_log,
    streams::an_unfinished_line_is_in_the_log,
    streams::an_unfinished_line_is_a_line_of_its_own,
    streams::a_followed_log_comes_as_it_is_written_and_ends_with_the_container,
    streams::shutdown_frees_every_reader,
    streams::a_pull_brings_the_image,
    streams::a_pull_tells_how_far_it_is,
    streams::a_pull_that_cannot_be_is_told_by_kind,
    streams::a_registry_on_this_device_need_not_speak_tls,
    exec::a_command_tells_both_outputs_and_its_exit_code,
    exec::a_command_runs_as_the_container_does,
    exec::what_a_command_writes_comes_as_it_is_written,
    exec::a_command_that_cannot_be_run_ends_as_in_a_shell,
    exec::a_command_needs_a_container_that_runs,
    exec::a_command_that_is_left_ends_with_all_that_it_started,
    exec::a_command_is_over_when_its_process_is,
    exec::a_command_ends_with_its_container,
}

on! { podman:
    life::ping_names_the_engine,
    life::the_engine_calls_itself_the_same_each_time,
    life::what_was_created_is_listed,
    life::containers_of_others_are_not_listed,
    life::a_started_container_is_read_back,
    life::an_exit_code_is_read_back,
    life::the_end_of_a_run_is_read_back,
    life::a_container_starts_again_in_place,
    life::a_signal_reaches_the_process,
    life::removal_is_final_and_may_be_repeated,
    life::a_taken_name_is_told,
    life::a_missing_image_is_told,
    life::a_command_that_is_not_there_is_refused,
    life::memory_that_ran_out_ends_the_process,
    health::a_check_that_is_off_says_nothing,
    made::what_was_declared_is_what_runs,
    made::what_was_asked_for_is_kept,
    made::a_host_path_is_mounted,
    made::named_volumes_outlive_their_containers,
    made::a_missing_host_path_is_not_made_up,
    made::anonymous_volumes_go_with_their_container,
    network::names_resolve_on_the_network_of_an_application,
    network::names_resolve_on_a_network_that_was_made_again,
    network::a_published_port_is_told,
    network::a_published_port_answers,
    network::a_taken_port_is_trouble_that_time_heals,
    network::the_network_of_the_host_has_no_address,
    network::a_network_in_use_is_left,
    network::a_network_that_was_removed_is_made_again_at_the_start,
    stock::an_image_is_listed_and_goes_with_all_its_names,
    stock::a_container_holds_its_image_and_its_volumes,
    stock::an_archive_brings_its_images,
    streams::events_come_in_order,
    streams::closing_events_frees_their_reader,
    streams::both_outputs_are_in_the_log,
    streams::an_unfinished_line_is_in_the_log,
    streams::a_followed_log_comes_as_it_is_written_and_ends_with_the_container,
    streams::shutdown_frees_every_reader,
    streams::a_pull_brings_the_image,
    streams::a_pull_that_cannot_be_is_told_by_kind,
    streams::a_registry_on_this_device_need_not_speak_tls,
    fields::supplementary_groups_are_those_of_the_process,
    fields::groups_may_be_named,
    fields::files_of_the_kernel_are_hidden,
    fields::capabilities_are_given_and_taken,
    fields::a_root_file_system_may_be_read_only,
    fields::security_options_reach_the_process,
    fields::kernel_parameters_are_set,
    fields::namespaces_may_be_those_of_the_host,
    fields::shared_memory_has_its_size,
    fields::an_init_is_process_1,
    fields::a_file_system_in_memory_is_mounted,
    fields::a_device_is_there_with_its_rights,
    fields::a_container_may_have_no_network,
    fields::a_host_name_is_its_own,
    fields::a_host_name_on_the_network_of_the_host,
    fields::further_hosts_are_known,
    fields::name_servers_are_asked,
    fields::a_share_of_the_processors_is_kept_to,
    fields::memory_is_reserved_and_swap_is_limited,
    fields::the_number_of_processes_is_limited,
    fields::limits_are_changed_on_what_runs,
    fields::limits_are_there_when_the_next_run_begins,
    fields::a_log_may_be_kept_nowhere,
    exec::a_command_tells_both_outputs_and_its_exit_code,
    exec::a_command_runs_as_the_container_does,
    exec::what_a_command_writes_comes_as_it_is_written,
    exec::a_command_that_cannot_be_run_ends_as_in_a_shell,
    exec::a_command_needs_a_container_that_runs,
    exec::a_command_that_is_left_ends_with_all_that_it_started,
    exec::a_command_is_over_when_its_process_is,
    exec::a_command_ends_with_its_container,
}

on! { containerd:
    life::ping_names_the_engine,
    life::the_engine_calls_itself_the_same_each_time,
    life::what_was_created_is_listed,
    life::containers_of_others_are_not_listed,
    life::a_started_container_is_read_back,
    life::an_exit_code_is_read_back,
    life::the_end_of_a_run_is_read_back,
    life::a_signal_reaches_the_process,
    life::removal_is_final_and_may_be_repeated,
    life::a_taken_name_is_told,
    life::a_missing_image_is_told,
    life::a_command_that_is_not_there_is_refused,
    life::memory_that_ran_out_ends_the_process,
    life::memory_that_ran_out_is_told,
    health::a_check_that_is_off_says_nothing,
    made::what_was_declared_is_what_runs,
    made::a_host_path_is_mounted,
    made::named_volumes_outlive_their_containers,
    made::a_missing_host_path_is_not_made_up,
    network::a_published_port_is_told,
    network::a_published_port_answers,
    network::a_taken_port_is_trouble_that_time_heals,
    network::the_network_of_the_host_has_no_address,
    stock::an_image_is_listed_and_goes_with_all_its_names,
    stock::a_container_holds_its_image_and_its_volumes,
    stock::an_archive_brings_its_images,
    streams::events_come_in_order,
    streams::closing_events_frees_their_reader,
    streams::both_outputs_are_in_the_log,
    streams::an_unfinished_line_is_in_the_log,
    streams::an_unfinished_line_is_a_line_of_its_own,
    streams::a_followed_log_comes_as_it_is_written_and_ends_with_the_container,
    streams::shutdown_frees_every_reader,
    streams::a_pull_brings_the_image,
    streams::a_pull_tells_how_far_it_is,
    streams::a_pull_that_cannot_be_is_told_by_kind,
    streams::a_registry_on_this_device_need_not_speak_tls,
    fields::supplementary_groups_are_those_of_the_process,
    fields::capabilities_are_given_and_taken,
    fields::a_privileged_container_has_all_rights,
    fields::files_of_the_kernel_are_hidden,
    fields::a_root_file_system_may_be_read_only,
    fields::security_options_reach_the_process,
    fields::kernel_parameters_are_set,
    fields::limits_of_the_process_are_set,
    fields::namespaces_may_be_those_of_the_host,
    fields::shared_memory_has_its_size,
    fields::a_file_system_in_memory_is_mounted,
    fields::a_device_is_there_with_its_rights,
    fields::a_container_may_have_no_network,
    fields::a_host_name_is_its_own,
    fields::a_host_name_on_the_network_of_the_host,
    fields::name_servers_are_asked,
    fields::a_share_of_the_processors_is_kept_to,
    fields::a_set_of_processors_is_kept_to,
    fields::memory_is_reserved_and_swap_is_limited,
    fields::the_number_of_processes_is_limited,
    fields::limits_are_changed_on_what_runs,
    fields::a_log_may_be_kept_nowhere,
    cri::a_container_runs_once,
    cri::a_start_that_failed_has_to_be_made_anew,
    cri::half_made_ones_are_listed_and_removed,
    cri::a_removal_leaves_nothing_behind,
    cri::who_starts_first_has_the_port,
    cri::a_full_log_is_rotated_and_followed,
    cri::a_pull_that_takes_long_tells_how_far_it_is_and_can_be_cancelled,
    cri::the_last_words_of_a_command_are_not_lost,
    exec::a_command_tells_both_outputs_and_its_exit_code,
    exec::a_command_runs_as_the_container_does,
    exec::what_a_command_writes_comes_as_it_is_written,
    exec::a_command_that_cannot_be_run_ends_as_in_a_shell,
    exec::a_command_needs_a_container_that_runs,
    exec::a_command_that_is_left_ends_with_all_that_it_started,
    exec::a_command_is_over_when_its_process_is,
    exec::a_command_ends_with_its_container,
}

on! { memory:
    life::ping_names_the_engine,
    life::the_engine_calls_itself_the_same_each_time,
    life::what_was_created_is_listed,
    life::containers_of_others_are_not_listed,
    life::a_started_container_is_read_back,
    life::an_exit_code_is_read_back,
    life::the_end_of_a_run_is_read_back,
    life::a_container_starts_again_in_place,
    life::a_signal_reaches_the_process,
    life::removal_is_final_and_may_be_repeated,
    life::a_taken_name_is_told,
    life::a_missing_image_is_told,
    life::a_command_that_is_not_there_is_refused,
    life::memory_that_ran_out_ends_the_process,
    life::memory_that_ran_out_is_told,
    health::a_good_verdict_is_told_and_read_back,
    health::a_check_that_is_off_says_nothing,
    made::what_was_declared_is_what_runs,
    made::what_was_asked_for_is_kept,
    made::named_volumes_outlive_their_containers,
    made::a_missing_host_path_is_not_made_up,
    network::a_published_port_is_told,
    network::a_taken_port_is_trouble_that_time_heals,
    network::the_network_of_the_host_has_no_address,
    network::a_network_in_use_is_left,
    network::a_network_that_was_removed_is_made_again_at_the_start,
    stock::an_image_is_listed_and_goes_with_all_its_names,
    stock::a_container_holds_its_image_and_its_volumes,
    streams::events_come_in_order,
    streams::closing_events_frees_their_reader,
    streams::both_outputs_are_in_the_log,
    streams::an_unfinished_line_is_in_the_log,
    streams::an_unfinished_line_is_a_line_of_its_own,
    streams::a_followed_log_comes_as_it_is_written_and_ends_with_the_container,
    streams::shutdown_frees_every_reader,
    streams::a_pull_brings_the_image,
    streams::a_pull_tells_how_far_it_is,
    streams::a_pull_that_cannot_be_is_told_by_kind,
    exec::a_command_tells_both_outputs_and_its_exit_code,
    exec::a_command_runs_as_the_container_does,
    exec::a_command_that_cannot_be_run_ends_as_in_a_shell,
    exec::a_command_needs_a_container_that_runs,
    exec::a_command_ends_with_its_container,
}

/// Cases that no engine in memory can pass, and what they need.
const NOT_IN_MEMORY: &[(&str, &str)] = &[
    ("what_a_command_writes_comes_as_it_is_written", "commands that wait for each other"),
    ("a_command_that_is_left_ends_with_all_that_it_started", "processes"),
    ("a_command_is_over_when_its_process_is", "the same"),
    ("an_archive_brings_its_images", "files in its images"),
    ("a_bad_verdict_is_told_with_what_the_check_said", "a check that is carried out"),
    ("a_verdict_is_of_one_run", "time between two probes"),
    ("a_host_path_is_mounted", "a kernel that mounts; that it was asked for is in another case"),
    ("anonymous_volumes_go_with_their_container", "an image that is made from a container"),
    ("names_resolve_on_the_network_of_an_application", "two processes that talk; aliases are kept"),
    ("names_resolve_on_a_network_that_was_made_again", "the same; its aliases are kept, too"),
    ("a_registry_on_this_device_need_not_speak_tls", "a registry"),
    ("a_published_port_answers", "a process that listens; that the port is told is another case"),
    ("a_check_that_takes_too_long_has_failed", "a check that is carried out"),
    ("failures_soon_after_a_start_do_not_count", "a check that is carried out"),
];

/// Cases that Podman cannot pass, and what it lacks.
const NOT_ON_PODMAN: &[(&str, &str)] = &[
    ("a_check_that_takes_too_long_has_failed", HEALTH),
    ("failures_soon_after_a_start_do_not_count", HEALTH),
    (
        "a_privileged_container_has_all_rights",
        "where the machine lacks some it gives what there is",
    ),
    ("a_set_of_processors_is_kept_to", "that there are no such processors it tells as trouble"),
    (
        "limits_of_the_process_are_set",
        "it raises that of processes too, for which tests have no right",
    ),
    ("a_network_of_somebody_else_is_used", "one that a stopped container names cannot be removed"),
    (
        "a_log_keeps_to_its_limits",
        "the driver that is looked at is Docker's, and there is one file",
    ),
    ("an_image_is_of_its_platform", "platform is refused by the apply"),
    ("a_good_verdict_is_told_and_read_back", HEALTH),
    ("a_bad_verdict_is_told_with_what_the_check_said", HEALTH),
    ("a_verdict_is_of_one_run", HEALTH),
    ("a_pull_tells_how_far_it_is", "it tells once a second, and of what takes less nothing"),
    ("memory_that_ran_out_is_told", "with control groups of version 1 it does not see that"),
    (
        "an_unfinished_line_is_a_line_of_its_own",
        "it glues such a line to the one before, in a tail",
    ),
];
const HEALTH: &str = "an engine that runs checks: it leaves them to the agent, see tests/it/health";

/// Cases that no CRI can pass, and what it lacks.
const NOT_ON_CONTAINERD: &[(&str, &str)] = &[
    ("groups_may_be_named", "a look into the image; it takes numbers"),
    ("an_init_is_process_1", "an init"),
    ("a_network_of_somebody_else_is_used", "other networks than that of pods"),
    ("further_hosts_are_known", "further hosts"),
    ("a_log_keeps_to_its_limits", "logs with limits; that bargee keeps to them is another case"),
    ("an_image_is_of_its_platform", "platforms but that of the device"),
    ("a_check_that_takes_too_long_has_failed", "an engine that runs checks"),
    ("failures_soon_after_a_start_do_not_count", "an engine that runs checks"),
    (
        "a_container_starts_again_in_place",
        "a second run of a container; that it is refused is a case of its own",
    ),
    ("a_good_verdict_is_told_and_read_back", "an engine that runs checks"),
    ("a_bad_verdict_is_told_with_what_the_check_said", "the same"),
    ("a_verdict_is_of_one_run", "the same"),
    (
        "limits_are_there_when_the_next_run_begins",
        "a second run of a container; what is made anew is made with them",
    ),
    (
        "what_was_asked_for_is_kept",
        "the API of Docker; what is asked for is tested where it is made",
    ),
    ("anonymous_volumes_go_with_their_container", "an image that is made from a container"),
    ("names_resolve_on_the_network_of_an_application", "names on the network of pods"),
    ("names_resolve_on_a_network_that_was_made_again", "networks of bargee's own"),
    ("a_network_in_use_is_left", "the same"),
    ("a_network_that_was_removed_is_made_again_at_the_start", "the same"),
];

/// Text of the files with the cases. Those of `cases/cri.rs` are of the CRI alone.
const FILES: &[&str] = &[
    include_str!("cases/fields.rs"),
    include_str!("cases/health.rs"),
    include_str!("cases/life.rs"),
    include_str!("cases/made.rs"),
    include_str!("cases/network.rs"),
    include_str!("cases/stock.rs"),
    include_str!("cases/streams.rs"),
    include_str!("cases/exec.rs"),
];

/// The case that shows what the engine makes of each field that it does itself.
const SHOWN: &[(&str, &str)] = &[
    ("metadata.labels", "what_was_asked_for_is_kept"),
    ("spec.image", "a_missing_image_is_told"),
    ("spec.platform", "an_image_is_of_its_platform"),
    ("spec.entrypoint", "what_was_declared_is_what_runs"),
    ("spec.command", "what_was_declared_is_what_runs"),
    ("spec.workingDir", "what_was_declared_is_what_runs"),
    ("spec.user", "what_was_declared_is_what_runs"),
    ("spec.groupAdd", "supplementary_groups_are_those_of_the_process"),
    ("spec.groupAdd/a group by name", "groups_may_be_named"),
    ("spec.env", "what_was_declared_is_what_runs"),
    ("spec.ports", "a_taken_port_is_trouble_that_time_heals"),
    ("spec.ports/one without a host port", "a_published_port_answers"),
    ("spec.volumes", "a_host_path_is_mounted"),
    ("spec.volumes/a named volume", "named_volumes_outlive_their_containers"),
    ("spec.tmpfs", "a_file_system_in_memory_is_mounted"),
    ("spec.devices", "a_device_is_there_with_its_rights"),
    ("spec.network", "names_resolve_on_the_network_of_an_application"),
    ("spec.network/the name of one", "a_network_of_somebody_else_is_used"),
    ("spec.hostname", "a_host_name_is_its_own"),
    ("spec.extraHosts", "further_hosts_are_known"),
    ("spec.dns", "name_servers_are_asked"),
    ("spec.privileged", "a_privileged_container_has_all_rights"),
    ("spec.readOnly", "a_root_file_system_may_be_read_only"),
    ("spec.capAdd", "capabilities_are_given_and_taken"),
    ("spec.capDrop", "capabilities_are_given_and_taken"),
    ("spec.securityOpt", "security_options_reach_the_process"),
    // Its words are handed on; no machine of the tests has SELinux.
    ("spec.securityOpt/label", "security_options_reach_the_process"),
    ("spec.sysctls", "kernel_parameters_are_set"),
    ("spec.ulimits", "limits_of_the_process_are_set"),
    ("spec.ulimits.NAME.soft", "limits_of_the_process_are_set"),
    ("spec.ulimits.NAME.hard", "limits_of_the_process_are_set"),
    ("spec.pid", "namespaces_may_be_those_of_the_host"),
    ("spec.ipc", "namespaces_may_be_those_of_the_host"),
    ("spec.shmSize", "shared_memory_has_its_size"),
    ("spec.init", "an_init_is_process_1"),
    ("spec.resources", "a_share_of_the_processors_is_kept_to"),
    ("spec.resources.cpus", "a_share_of_the_processors_is_kept_to"),
    ("spec.resources.memory", "memory_that_ran_out_is_told"),
    ("spec.resources.memoryReservation", "memory_is_reserved_and_swap_is_limited"),
    ("spec.resources.memorySwap", "memory_is_reserved_and_swap_is_limited"),
    ("spec.resources.cpuset", "a_set_of_processors_is_kept_to"),
    ("spec.resources.pids", "the_number_of_processes_is_limited"),
    ("spec.healthCheck", "a_good_verdict_is_told_and_read_back"),
    ("spec.healthCheck.test", "a_bad_verdict_is_told_with_what_the_check_said"),
    ("spec.healthCheck.interval", "a_verdict_is_of_one_run"),
    ("spec.healthCheck.timeout", "a_check_that_takes_too_long_has_failed"),
    ("spec.healthCheck.startPeriod", "failures_soon_after_a_start_do_not_count"),
    ("spec.healthCheck.retries", "a_bad_verdict_is_told_with_what_the_check_said"),
    ("spec.log", "a_log_keeps_to_its_limits"),
    // It is what Podman takes where none is named.
    ("spec.log.driver/k8s-file", "both_outputs_are_in_the_log"),
    ("spec.log.driver", "a_log_keeps_to_its_limits"),
    ("spec.log.driver/json-file", "a_log_keeps_to_its_limits"),
    ("spec.log.driver/none", "a_log_may_be_kept_nowhere"),
    // Its name is handed on like that of the other; no machine of the tests has a journal.
    ("spec.log.driver/journald", "a_log_may_be_kept_nowhere"),
    ("spec.log.driver/local or another of Docker's", "a_log_keeps_to_its_limits"),
    ("spec.log.maxSize", "a_log_keeps_to_its_limits"),
    ("spec.log.maxFiles", "a_log_keeps_to_its_limits"),
];

/// The table of the fields is the list of what has to pass.
#[test]
fn every_field_that_an_engine_does_itself_has_a_case() {
    let named = |row: &Row| match row.values {
        "" => row.field.to_owned(),
        values => format!("{}/{values}", row.field),
    };
    let mut native = Vec::new();
    let engines = [
        (EngineName::Docker, docker::CASES, &[][..]),
        (EngineName::Podman, podman::CASES, NOT_ON_PODMAN),
        (EngineName::Containerd, containerd::CASES, NOT_ON_CONTAINERD),
    ];
    for (engine, cases, left_out) in engines {
        for row in TABLE.iter().filter(|row| row.on(engine) == Ability::Native) {
            let name = named(row);
            let case = SHOWN.iter().find(|(field, _)| *field == name).map(|(_, case)| case);
            assert!(
                case.is_some_and(|case| {
                    cases.contains(case) || left_out.iter().any(|(name, _)| name == case)
                }),
                "{name} on {engine:?}: {case:?}"
            );
            native.push(name);
        }
    }
    for (field, _) in SHOWN {
        assert!(native.iter().any(|name| name == field), "{field} is done by no engine itself");
    }
}

#[test]
fn every_case_runs_on_every_engine_or_says_why_not() {
    let begins = FILES.iter().flat_map(|text| text.split("\npub fn ").skip(1));
    let cases: Vec<&str> = begins.filter_map(|text| text.split('(').next()).collect();
    assert_eq!(cases.len(), docker::CASES.len(), "{cases:?}");
    for case in cases {
        assert!(docker::CASES.contains(&case), "{case} does not run on Docker");
        // What a field gives a container, a kernel gives.
        let is_of_kernel = FILES[0].contains(&format!("\npub fn {case}("));
        let is_out = is_of_kernel
            || NOT_IN_MEMORY.iter().any(|(name, why)| *name == case && !why.is_empty());
        assert_ne!(memory::CASES.contains(&case), is_out, "{case}");
        let is_out = NOT_ON_PODMAN.iter().any(|(name, why)| *name == case && !why.is_empty());
        assert_ne!(podman::CASES.contains(&case), is_out, "{case}");
        let is_out = NOT_ON_CONTAINERD.iter().any(|(name, why)| *name == case && !why.is_empty());
        assert_ne!(containerd::CASES.contains(&case), is_out, "{case}");
    }
    for (name, _) in NOT_IN_MEMORY.iter().chain(NOT_ON_PODMAN).chain(NOT_ON_CONTAINERD) {
        assert!(docker::CASES.contains(name), "{name} is no case");
    }
}
