//! Lists the conformance cases that run on each engine, and checks that every omission has a stated
//! reason.

use bargee::domain::ids::EngineKind;
use bargee::domain::spec::engine_support::TABLE;
use bargee::domain::spec::{FieldSupport, Support};

/// Defines a test for each conformance case on one engine, and a list of the case names. Tests on a
/// real engine are marked `#[ignore]`.
macro_rules! on {
    // Tests on the in-memory engine get `cfg(test)`, which is always true, as a placeholder for the
    // `ignore` attribute.
    (memory: $($cases:tt)*) => { on! { #[cfg(test)] memory: $($cases)* } };
    ($engine:ident: $($cases:tt)*) => {
        on! { #[ignore = "test.sh conformance"] $engine: $($cases)* }
    };
    (#[$tier:meta] $engine:ident: $($module:ident::$case:ident),* $(,)?) => {
        mod $engine {
            pub const CASES: &[&str] = &[$(stringify!($case)),*];
            $(
                #[test]
                #[$tier]
                fn $case() {
                    let engine = crate::conformance::engines::$engine();
                    crate::conformance::cases::$module::$case(&engine);
                }
            )*
        }
    };
}

on! { docker:
    lifecycle::ping_returns_engine_name_and_version,
    lifecycle::engine_identity_is_stable,
    lifecycle::lists_created_container_with_its_labels,
    lifecycle::list_omits_foreign_containers,
    lifecycle::inspect_reports_started_container,
    lifecycle::inspect_reports_exit_code,
    lifecycle::inspect_reports_finish_time_of_each_run,
    lifecycle::restarts_exited_container_in_place,
    lifecycle::delivers_signal_to_main_process,
    lifecycle::removal_is_complete_and_idempotent,
    lifecycle::create_reports_name_conflict,
    lifecycle::create_reports_missing_or_invalid_image,
    lifecycle::start_rejects_missing_command,
    lifecycle::exceeding_memory_limit_kills_process,
    lifecycle::reports_oom_kill,
    health::reports_healthy_status,
    health::reports_unhealthy_status_with_probe_output,
    health::restart_resets_health_status,
    health::disabled_health_check_reports_no_status,
    create::runs_with_configured_command_environment_and_user,
    create::engine_stores_requested_labels_ports_and_mounts,
    create::bind_mounts_host_path_read_only,
    create::named_volumes_outlive_their_containers,
    mounts::applies_mount_options,
    mounts::mounts_volumes_by_their_engine_name,
    mounts::creates_volume_with_driver_options,
    create::rejects_missing_host_path_without_creating_it,
    create::anonymous_volumes_outlive_their_containers,
    fields::sets_supplementary_groups,
    fields::resolves_supplementary_group_names,
    fields::masks_sensitive_kernel_paths,
    fields::adds_and_drops_capabilities,
    fields::privileged_container_has_all_capabilities,
    fields::mounts_root_file_system_read_only,
    fields::applies_security_options,
    fields::sets_sysctls,
    fields::sets_ulimits,
    fields::shares_host_pid_and_ipc_namespaces,
    fields::sets_shm_size,
    fields::runs_init_as_pid_1,
    fields::mounts_tmpfs_with_options,
    fields::exposes_device_with_permissions,
    fields::special_characters_arrive_unchanged,
    fields::network_none_has_only_loopback,
    fields::uses_external_network_without_creating_it,
    fields::sets_hostname,
    fields::sets_hostname_on_host_network,
    fields::adds_extra_hosts,
    fields::sets_dns_servers,
    fields::sets_cpu_quota,
    fields::sets_cpuset_and_rejects_unknown_cpus,
    fields::sets_memory_reservation_and_swap_limit,
    fields::sets_pids_limit,
    fields::updates_limits_of_running_container,
    fields::updated_limits_apply_from_next_start,
    fields::limits_log_size,
    fields::log_driver_none_stores_nothing,
    runtime::empty_entrypoint_runs_the_command_of_the_image,
    runtime::log_of_container_with_terminal_is_readable,
    runtime::keeps_stdin_open_and_sets_oom_score,
    runtime::unknown_cdi_device_prevents_the_start,
    runtime::applies_device_cgroup_rules,
    runtime::sets_and_updates_cpu_shares,
    runtime::selects_runtime_and_rejects_unknown_one,
    runtime::runs_health_check_of_image_with_other_timings,
    runtime::passes_log_options,
    fields::create_requires_image_for_requested_platform,
    health::timed_out_probe_counts_as_failure,
    health::ignores_probe_failures_during_start_period,
    network::resolves_aliases_on_application_network,
    network::resolves_aliases_on_recreated_network,
    network::inspect_reports_published_port,
    network::published_port_accepts_connections,
    network::port_conflict_is_a_transient_error,
    network::host_network_container_has_no_ip_or_ports,
    attachments::keeps_addresses_on_several_networks_through_a_rollback,
    attachments::recreates_network_whose_options_changed,
    attachments::shares_network_namespace_of_another_container,
    attachments::resolves_host_gateway_and_exposes_ports,
    attachments::sets_search_domains_and_resolver_options,
    attachments::sets_domain_name,
    network::does_not_remove_network_in_use,
    network::start_recreates_removed_network,
    inventory::lists_image_and_removes_it_with_all_tags,
    inventory::reports_container_as_user_of_image_and_volumes,
    inventory::loads_images_from_archive,
    layers::updates_pulled_image_without_the_layers_that_it_has,
    layers::failed_load_leaves_the_tag_and_can_be_repeated,
    layers::image_loaded_by_digest_has_no_tag_until_it_gets_one,
    streams::delivers_events_in_order,
    streams::closing_event_stream_unblocks_reader,
    streams::log_contains_stdout_and_stderr,
    streams::log_contains_unterminated_last_line,
    streams::tail_counts_unterminated_last_line,
    streams::followed_log_streams_until_container_exits,
    streams::shutdown_unblocks_event_and_log_readers,
    streams::pull_makes_image_available,
    streams::pull_reports_progress,
    streams::classifies_pull_errors,
    streams::pulls_from_localhost_registry_without_tls,
    exec::exec_returns_stdout_stderr_and_exit_code,
    exec::exec_inherits_user_environment_and_working_dir,
    exec::exec_streams_output_as_it_is_written,
    exec::exec_of_unrunnable_command_exits_126_or_127,
    exec::exec_fails_unless_container_is_running,
    exec::killed_or_dropped_exec_leaves_no_processes,
    exec::exec_finishes_when_its_process_exits,
    exec::exec_ends_when_container_is_killed,
}

on! { podman:
    lifecycle::ping_returns_engine_name_and_version,
    lifecycle::engine_identity_is_stable,
    lifecycle::lists_created_container_with_its_labels,
    lifecycle::list_omits_foreign_containers,
    lifecycle::inspect_reports_started_container,
    lifecycle::inspect_reports_exit_code,
    lifecycle::inspect_reports_finish_time_of_each_run,
    lifecycle::restarts_exited_container_in_place,
    lifecycle::delivers_signal_to_main_process,
    lifecycle::removal_is_complete_and_idempotent,
    lifecycle::create_reports_name_conflict,
    lifecycle::create_reports_missing_or_invalid_image,
    lifecycle::start_rejects_missing_command,
    lifecycle::exceeding_memory_limit_kills_process,
    health::disabled_health_check_reports_no_status,
    create::runs_with_configured_command_environment_and_user,
    create::engine_stores_requested_labels_ports_and_mounts,
    create::bind_mounts_host_path_read_only,
    create::named_volumes_outlive_their_containers,
    mounts::applies_mount_options,
    mounts::mounts_volumes_by_their_engine_name,
    mounts::creates_volume_with_driver_options,
    create::rejects_missing_host_path_without_creating_it,
    create::anonymous_volumes_outlive_their_containers,
    network::resolves_aliases_on_application_network,
    network::resolves_aliases_on_recreated_network,
    network::inspect_reports_published_port,
    network::published_port_accepts_connections,
    network::port_conflict_is_a_transient_error,
    network::host_network_container_has_no_ip_or_ports,
    attachments::keeps_addresses_on_several_networks_through_a_rollback,
    attachments::recreates_network_whose_options_changed,
    attachments::shares_network_namespace_of_another_container,
    attachments::resolves_host_gateway_and_exposes_ports,
    attachments::sets_search_domains_and_resolver_options,
    network::does_not_remove_network_in_use,
    network::start_recreates_removed_network,
    inventory::lists_image_and_removes_it_with_all_tags,
    inventory::reports_container_as_user_of_image_and_volumes,
    inventory::loads_images_from_archive,
    layers::updates_pulled_image_without_the_layers_that_it_has,
    layers::failed_load_leaves_the_tag_and_can_be_repeated,
    layers::image_loaded_by_digest_has_no_tag_until_it_gets_one,
    streams::delivers_events_in_order,
    streams::closing_event_stream_unblocks_reader,
    streams::log_contains_stdout_and_stderr,
    streams::log_contains_unterminated_last_line,
    streams::followed_log_streams_until_container_exits,
    streams::shutdown_unblocks_event_and_log_readers,
    streams::pull_makes_image_available,
    streams::classifies_pull_errors,
    streams::pulls_from_localhost_registry_without_tls,
    fields::sets_supplementary_groups,
    fields::resolves_supplementary_group_names,
    fields::masks_sensitive_kernel_paths,
    fields::adds_and_drops_capabilities,
    fields::mounts_root_file_system_read_only,
    fields::applies_security_options,
    fields::sets_sysctls,
    fields::shares_host_pid_and_ipc_namespaces,
    fields::sets_shm_size,
    fields::runs_init_as_pid_1,
    fields::mounts_tmpfs_with_options,
    fields::exposes_device_with_permissions,
    fields::special_characters_arrive_unchanged,
    fields::network_none_has_only_loopback,
    fields::sets_hostname,
    fields::sets_hostname_on_host_network,
    fields::adds_extra_hosts,
    fields::sets_dns_servers,
    fields::sets_cpu_quota,
    fields::sets_memory_reservation_and_swap_limit,
    fields::sets_pids_limit,
    fields::updates_limits_of_running_container,
    fields::updated_limits_apply_from_next_start,
    fields::log_driver_none_stores_nothing,
    runtime::empty_entrypoint_runs_the_command_of_the_image,
    runtime::log_of_container_with_terminal_is_readable,
    runtime::keeps_stdin_open_and_sets_oom_score,
    runtime::unknown_cdi_device_prevents_the_start,
    runtime::applies_device_cgroup_rules,
    runtime::sets_and_updates_cpu_shares,
    exec::exec_returns_stdout_stderr_and_exit_code,
    exec::exec_inherits_user_environment_and_working_dir,
    exec::exec_streams_output_as_it_is_written,
    exec::exec_of_unrunnable_command_exits_126_or_127,
    exec::exec_fails_unless_container_is_running,
    exec::killed_or_dropped_exec_leaves_no_processes,
    exec::exec_finishes_when_its_process_exits,
    exec::exec_ends_when_container_is_killed,
}

on! { containerd:
    lifecycle::ping_returns_engine_name_and_version,
    lifecycle::engine_identity_is_stable,
    lifecycle::lists_created_container_with_its_labels,
    lifecycle::list_omits_foreign_containers,
    lifecycle::inspect_reports_started_container,
    lifecycle::inspect_reports_exit_code,
    lifecycle::inspect_reports_finish_time_of_each_run,
    lifecycle::delivers_signal_to_main_process,
    lifecycle::removal_is_complete_and_idempotent,
    lifecycle::create_reports_name_conflict,
    lifecycle::create_reports_missing_or_invalid_image,
    lifecycle::start_rejects_missing_command,
    lifecycle::exceeding_memory_limit_kills_process,
    lifecycle::reports_oom_kill,
    health::disabled_health_check_reports_no_status,
    create::runs_with_configured_command_environment_and_user,
    create::bind_mounts_host_path_read_only,
    create::named_volumes_outlive_their_containers,
    mounts::applies_mount_options,
    mounts::mounts_volumes_by_their_engine_name,
    create::rejects_missing_host_path_without_creating_it,
    network::inspect_reports_published_port,
    network::published_port_accepts_connections,
    network::port_conflict_is_a_transient_error,
    network::host_network_container_has_no_ip_or_ports,
    attachments::sets_search_domains_and_resolver_options,
    inventory::lists_image_and_removes_it_with_all_tags,
    inventory::reports_container_as_user_of_image_and_volumes,
    inventory::loads_images_from_archive,
    layers::updates_pulled_image_without_the_layers_that_it_has,
    layers::failed_load_leaves_the_tag_and_can_be_repeated,
    layers::image_loaded_by_digest_has_no_tag_until_it_gets_one,
    streams::delivers_events_in_order,
    streams::closing_event_stream_unblocks_reader,
    streams::log_contains_stdout_and_stderr,
    streams::log_contains_unterminated_last_line,
    streams::tail_counts_unterminated_last_line,
    streams::followed_log_streams_until_container_exits,
    streams::shutdown_unblocks_event_and_log_readers,
    streams::pull_makes_image_available,
    streams::pull_reports_progress,
    streams::classifies_pull_errors,
    streams::pulls_from_localhost_registry_without_tls,
    fields::sets_supplementary_groups,
    fields::adds_and_drops_capabilities,
    fields::privileged_container_has_all_capabilities,
    fields::masks_sensitive_kernel_paths,
    fields::mounts_root_file_system_read_only,
    fields::applies_security_options,
    fields::sets_sysctls,
    fields::sets_ulimits,
    fields::shares_host_pid_and_ipc_namespaces,
    fields::sets_shm_size,
    fields::mounts_tmpfs_with_options,
    fields::exposes_device_with_permissions,
    fields::special_characters_arrive_unchanged,
    fields::network_none_has_only_loopback,
    fields::sets_hostname,
    fields::sets_hostname_on_host_network,
    fields::sets_dns_servers,
    fields::sets_cpu_quota,
    fields::sets_cpuset_and_rejects_unknown_cpus,
    fields::sets_memory_reservation_and_swap_limit,
    fields::sets_pids_limit,
    fields::updates_limits_of_running_container,
    fields::log_driver_none_stores_nothing,
    runtime::empty_entrypoint_runs_the_command_of_the_image,
    runtime::log_of_container_with_terminal_is_readable,
    runtime::keeps_stdin_open_and_sets_oom_score,
    runtime::unknown_cdi_device_prevents_the_start,
    runtime::applies_device_cgroup_rules,
    runtime::sets_and_updates_cpu_shares,
    runtime::selects_runtime_and_rejects_unknown_one,
    cri::exited_container_cannot_be_restarted,
    cri::container_is_dead_after_failed_start,
    cri::partially_created_container_is_listed_and_removable,
    cri::removal_deletes_sandbox_and_logs_but_keeps_volumes,
    cri::first_container_to_start_gets_the_port,
    cri::followed_log_is_complete_across_rotations,
    cri::slow_pull_reports_progress_and_can_be_canceled,
    cri::exec_does_not_lose_final_output,
    exec::exec_returns_stdout_stderr_and_exit_code,
    exec::exec_inherits_user_environment_and_working_dir,
    exec::exec_streams_output_as_it_is_written,
    exec::exec_of_unrunnable_command_exits_126_or_127,
    exec::exec_fails_unless_container_is_running,
    exec::killed_or_dropped_exec_leaves_no_processes,
    exec::exec_finishes_when_its_process_exits,
    exec::exec_ends_when_container_is_killed,
}

on! { memory:
    lifecycle::ping_returns_engine_name_and_version,
    lifecycle::engine_identity_is_stable,
    lifecycle::lists_created_container_with_its_labels,
    lifecycle::list_omits_foreign_containers,
    lifecycle::inspect_reports_started_container,
    lifecycle::inspect_reports_exit_code,
    lifecycle::inspect_reports_finish_time_of_each_run,
    lifecycle::restarts_exited_container_in_place,
    lifecycle::delivers_signal_to_main_process,
    lifecycle::removal_is_complete_and_idempotent,
    lifecycle::create_reports_name_conflict,
    lifecycle::create_reports_missing_or_invalid_image,
    lifecycle::start_rejects_missing_command,
    lifecycle::exceeding_memory_limit_kills_process,
    lifecycle::reports_oom_kill,
    health::reports_healthy_status,
    health::disabled_health_check_reports_no_status,
    create::runs_with_configured_command_environment_and_user,
    create::engine_stores_requested_labels_ports_and_mounts,
    create::named_volumes_outlive_their_containers,
    mounts::mounts_volumes_by_their_engine_name,
    create::rejects_missing_host_path_without_creating_it,
    network::inspect_reports_published_port,
    network::port_conflict_is_a_transient_error,
    network::host_network_container_has_no_ip_or_ports,
    network::does_not_remove_network_in_use,
    network::start_recreates_removed_network,
    inventory::lists_image_and_removes_it_with_all_tags,
    inventory::reports_container_as_user_of_image_and_volumes,
    streams::delivers_events_in_order,
    streams::closing_event_stream_unblocks_reader,
    streams::log_contains_stdout_and_stderr,
    streams::log_contains_unterminated_last_line,
    streams::tail_counts_unterminated_last_line,
    streams::followed_log_streams_until_container_exits,
    streams::shutdown_unblocks_event_and_log_readers,
    streams::pull_makes_image_available,
    streams::pull_reports_progress,
    streams::classifies_pull_errors,
    exec::exec_returns_stdout_stderr_and_exit_code,
    exec::exec_inherits_user_environment_and_working_dir,
    exec::exec_of_unrunnable_command_exits_126_or_127,
    exec::exec_fails_unless_container_is_running,
    exec::exec_ends_when_container_is_killed,
}

/// The conformance cases that the in-memory engine cannot run, each with what the case requires.
const NOT_IN_MEMORY: &[(&str, &str)] = &[
    ("exec_streams_output_as_it_is_written", "concurrent commands that wait for each other"),
    ("killed_or_dropped_exec_leaves_no_processes", "real processes"),
    ("exec_finishes_when_its_process_exits", "real processes"),
    ("applies_mount_options", "real mounts"),
    ("creates_volume_with_driver_options", "volume drivers"),
    ("loads_images_from_archive", "images that contain files"),
    ("updates_pulled_image_without_the_layers_that_it_has", "images that contain files"),
    ("failed_load_leaves_the_tag_and_can_be_repeated", "images that contain files"),
    ("image_loaded_by_digest_has_no_tag_until_it_gets_one", "images that contain files"),
    ("reports_unhealthy_status_with_probe_output", "health probes that are really executed"),
    ("restart_resets_health_status", "health probes that are really executed"),
    (
        "bind_mounts_host_path_read_only",
        "real mounts; another case checks that the mount is requested",
    ),
    ("anonymous_volumes_outlive_their_containers", "committing a container to an image"),
    (
        "resolves_aliases_on_application_network",
        "two communicating processes; another case checks the aliases",
    ),
    (
        "resolves_aliases_on_recreated_network",
        "two communicating processes; another case checks the aliases",
    ),
    ("keeps_addresses_on_several_networks_through_a_rollback", "real networks"),
    ("recreates_network_whose_options_changed", "real networks"),
    ("shares_network_namespace_of_another_container", "real networks"),
    ("resolves_host_gateway_and_exposes_ports", "real networks"),
    ("sets_search_domains_and_resolver_options", "real networks"),
    ("sets_domain_name", "real networks"),
    ("pulls_from_localhost_registry_without_tls", "a real registry"),
    (
        "published_port_accepts_connections",
        "a listening process; another case checks that the port is reported",
    ),
    ("timed_out_probe_counts_as_failure", "health probes that are really executed"),
    ("ignores_probe_failures_during_start_period", "health probes that are really executed"),
];

/// The conformance cases that Podman cannot pass, each with the reason.
const NOT_ON_PODMAN: &[(&str, &str)] = &[
    ("timed_out_probe_counts_as_failure", AGENT_RUNS_PROBES),
    ("ignores_probe_failures_during_start_period", AGENT_RUNS_PROBES),
    (
        "privileged_container_has_all_capabilities",
        "Podman grants only the available capabilities if the host lacks some",
    ),
    ("sets_cpuset_and_rejects_unknown_cpus", "Podman reports unknown CPUs as a transient error"),
    (
        "sets_ulimits",
        "Podman also raises the process limit, which the tests have no permission for",
    ),
    (
        "uses_external_network_without_creating_it",
        "Podman cannot remove a network that a stopped container uses",
    ),
    ("limits_log_size", "the case uses Docker's log drivers, and Podman keeps only one file"),
    ("sets_domain_name", "apply rejects the domainname field on Podman"),
    ("create_requires_image_for_requested_platform", "apply rejects the platform field on Podman"),
    ("reports_healthy_status", AGENT_RUNS_PROBES),
    ("reports_unhealthy_status_with_probe_output", AGENT_RUNS_PROBES),
    ("restart_resets_health_status", AGENT_RUNS_PROBES),
    ("pull_reports_progress", "Podman reports progress once per second, so a short pull has none"),
    ("selects_runtime_and_rejects_unknown_one", "apply rejects the runtime field on Podman"),
    ("runs_health_check_of_image_with_other_timings", AGENT_RUNS_PROBES),
    ("passes_log_options", "Podman's Docker-compatible API does not report log options"),
    ("reports_oom_kill", "Podman does not detect OOM kills with cgroup v1"),
    (
        "tail_counts_unterminated_last_line",
        "in a tail, Podman joins an unterminated line to the previous one",
    ),
];
const AGENT_RUNS_PROBES: &str = "the agent runs health checks on Podman; see the health tests";

/// The conformance cases that a CRI engine cannot pass, each with the feature that the CRI lacks.
const NOT_ON_CONTAINERD: &[(&str, &str)] = &[
    (
        "resolves_supplementary_group_names",
        "group name lookup in the image; the CRI takes numeric IDs",
    ),
    ("creates_volume_with_driver_options", "volume drivers"),
    ("runs_init_as_pid_1", "an init process"),
    ("runs_health_check_of_image_with_other_timings", "health checks run by the engine"),
    ("passes_log_options", "log drivers"),
    ("uses_external_network_without_creating_it", "networks other than the pod network"),
    ("adds_extra_hosts", "extra hosts"),
    ("limits_log_size", "log size limits; another case checks bargee's own rotation"),
    ("create_requires_image_for_requested_platform", "platforms other than the device's"),
    ("timed_out_probe_counts_as_failure", "health checks run by the engine"),
    ("ignores_probe_failures_during_start_period", "health checks run by the engine"),
    (
        "restarts_exited_container_in_place",
        "restarting a container; another case checks that it is rejected",
    ),
    ("reports_healthy_status", "health checks run by the engine"),
    ("reports_unhealthy_status_with_probe_output", "health checks run by the engine"),
    ("restart_resets_health_status", "health checks run by the engine"),
    (
        "updated_limits_apply_from_next_start",
        "restarting a container; a recreated one is created with the new limits",
    ),
    (
        "engine_stores_requested_labels_ports_and_mounts",
        "the Docker API; unit tests check the CRI request instead",
    ),
    ("anonymous_volumes_outlive_their_containers", "committing a container to an image"),
    ("resolves_aliases_on_application_network", "name resolution on the pod network"),
    ("resolves_aliases_on_recreated_network", "networks managed by bargee"),
    ("does_not_remove_network_in_use", "networks managed by bargee"),
    ("start_recreates_removed_network", "networks managed by bargee"),
    ("keeps_addresses_on_several_networks_through_a_rollback", "networks managed by bargee"),
    ("recreates_network_whose_options_changed", "networks managed by bargee"),
    ("shares_network_namespace_of_another_container", "sharing a network between pods"),
    ("resolves_host_gateway_and_exposes_ports", "extra hosts"),
    ("sets_domain_name", "domain names"),
];

/// The source text of the files that define the conformance cases, except the CRI-only cases. The
/// first two entries must be the files with the manifest field cases.
const CASE_SOURCES: &[&str] = &[
    include_str!("cases/fields.rs"),
    include_str!("cases/runtime.rs"),
    include_str!("cases/health.rs"),
    include_str!("cases/lifecycle.rs"),
    include_str!("cases/create.rs"),
    include_str!("cases/mounts.rs"),
    include_str!("cases/network.rs"),
    include_str!("cases/attachments.rs"),
    include_str!("cases/inventory.rs"),
    include_str!("cases/layers.rs"),
    include_str!("cases/streams.rs"),
    include_str!("cases/exec.rs"),
];

const SEVERAL_NETWORKS: &str = "keeps_addresses_on_several_networks_through_a_rollback";

/// Maps each manifest field that an engine supports natively to the conformance case that covers
/// it.
const FIELD_COVERAGE: &[(&str, &str)] = &[
    ("metadata.labels", "engine_stores_requested_labels_ports_and_mounts"),
    ("spec.image", "create_reports_missing_or_invalid_image"),
    ("spec.platform", "create_requires_image_for_requested_platform"),
    ("spec.entrypoint", "runs_with_configured_command_environment_and_user"),
    ("spec.command", "runs_with_configured_command_environment_and_user"),
    ("spec.workingDir", "runs_with_configured_command_environment_and_user"),
    ("spec.user", "runs_with_configured_command_environment_and_user"),
    ("spec.tty", "log_of_container_with_terminal_is_readable"),
    ("spec.stdin", "keeps_stdin_open_and_sets_oom_score"),
    ("spec.runtime", "selects_runtime_and_rejects_unknown_one"),
    ("spec.groupAdd", "sets_supplementary_groups"),
    ("spec.groupAdd/a group name", "resolves_supplementary_group_names"),
    ("spec.env", "runs_with_configured_command_environment_and_user"),
    ("spec.ports", "port_conflict_is_a_transient_error"),
    ("spec.ports/a port without a host port", "published_port_accepts_connections"),
    ("spec.volumes", "bind_mounts_host_path_read_only"),
    ("spec.volumes/a named volume", "named_volumes_outlive_their_containers"),
    (
        "spec.volumes/a path with a comma, quote or line break",
        "special_characters_arrive_unchanged",
    ),
    ("spec.volumes[].source", "special_characters_arrive_unchanged"),
    ("spec.volumes[].target", "special_characters_arrive_unchanged"),
    ("spec.volumes[].readOnly", "bind_mounts_host_path_read_only"),
    ("spec.volumes[].selinux", "applies_mount_options"),
    ("spec.volumes[].propagation", "applies_mount_options"),
    ("spec.volumes[].propagation/non-recursive propagation", "applies_mount_options"),
    ("spec.volumes[].external", "mounts_volumes_by_their_engine_name"),
    ("spec.volumes[].engineName", "mounts_volumes_by_their_engine_name"),
    ("spec.volumes[].noCopy", "applies_mount_options"),
    ("spec.volumes[].driver", "creates_volume_with_driver_options"),
    ("spec.volumes[].driver/a volume plugin", "creates_volume_with_driver_options"),
    ("spec.volumes[].driverOptions", "creates_volume_with_driver_options"),
    ("spec.volumes[].driverOptions/a volume driver option", "creates_volume_with_driver_options"),
    ("spec.tmpfs", "mounts_tmpfs_with_options"),
    ("spec.tmpfs/the option uid or gid", "applies_mount_options"),
    ("spec.devices", "exposes_device_with_permissions"),
    ("spec.devices/a target with a colon", "special_characters_arrive_unchanged"),
    ("spec.devices[].source", "special_characters_arrive_unchanged"),
    ("spec.devices[].target", "special_characters_arrive_unchanged"),
    ("spec.devices[].permissions", "exposes_device_with_permissions"),
    ("spec.cdiDevices", "unknown_cdi_device_prevents_the_start"),
    ("spec.deviceCgroupRules", "applies_device_cgroup_rules"),
    ("spec.network", "resolves_aliases_on_application_network"),
    ("spec.network/an external network", "uses_external_network_without_creating_it"),
    ("spec.hostname", "sets_hostname"),
    ("spec.expose", "resolves_host_gateway_and_exposes_ports"),
    (
        "spec.network/the network of another workload",
        "shares_network_namespace_of_another_container",
    ),
    ("spec.networks", SEVERAL_NETWORKS),
    ("spec.networks/anything but aliases on default", SEVERAL_NETWORKS),
    ("spec.networks/a second MAC address", SEVERAL_NETWORKS),
    ("spec.networks/a Docker-only driver option", SEVERAL_NETWORKS),
    ("spec.networks.NAME.aliases", SEVERAL_NETWORKS),
    ("spec.networks.NAME.ipv4Address", SEVERAL_NETWORKS),
    ("spec.networks.NAME.ipv6Address", SEVERAL_NETWORKS),
    ("spec.networks.NAME.macAddress", SEVERAL_NETWORKS),
    ("spec.networks.NAME.external", SEVERAL_NETWORKS),
    ("spec.networks.NAME.engineName", SEVERAL_NETWORKS),
    ("spec.networks.NAME.driver", SEVERAL_NETWORKS),
    ("spec.networks.NAME.driverOptions", SEVERAL_NETWORKS),
    ("spec.networks.NAME.internal", SEVERAL_NETWORKS),
    ("spec.networks.NAME.ipv6", SEVERAL_NETWORKS),
    ("spec.networks.NAME.subnets", SEVERAL_NETWORKS),
    ("spec.networks.NAME.subnets[].subnet", SEVERAL_NETWORKS),
    ("spec.networks.NAME.subnets[].gateway", SEVERAL_NETWORKS),
    ("spec.networks.NAME.subnets[].ipRange", SEVERAL_NETWORKS),
    ("spec.domainname", "sets_domain_name"),
    ("spec.dnsSearch", "sets_search_domains_and_resolver_options"),
    ("spec.dnsSearch/a list without dns", "sets_search_domains_and_resolver_options"),
    ("spec.dnsOptions", "sets_search_domains_and_resolver_options"),
    ("spec.dnsOptions/a list without dns", "sets_search_domains_and_resolver_options"),
    ("spec.extraHosts", "adds_extra_hosts"),
    ("spec.dns", "sets_dns_servers"),
    ("spec.privileged", "privileged_container_has_all_capabilities"),
    ("spec.readOnly", "mounts_root_file_system_read_only"),
    ("spec.capAdd", "adds_and_drops_capabilities"),
    ("spec.capDrop", "adds_and_drops_capabilities"),
    ("spec.securityOpt", "applies_security_options"),
    // SELinux labels are passed to the engine unchanged. They are not tested directly, because no
    // test machine has SELinux.
    ("spec.securityOpt/an SELinux label", "applies_security_options"),
    ("spec.sysctls", "sets_sysctls"),
    ("spec.ulimits", "sets_ulimits"),
    ("spec.ulimits.NAME.soft", "sets_ulimits"),
    ("spec.ulimits.NAME.hard", "sets_ulimits"),
    ("spec.pid", "shares_host_pid_and_ipc_namespaces"),
    ("spec.ipc", "shares_host_pid_and_ipc_namespaces"),
    ("spec.shmSize", "sets_shm_size"),
    ("spec.init", "runs_init_as_pid_1"),
    ("spec.oomScoreAdj", "keeps_stdin_open_and_sets_oom_score"),
    ("spec.resources", "sets_cpu_quota"),
    ("spec.resources.cpus", "sets_cpu_quota"),
    ("spec.resources.cpuShares", "sets_and_updates_cpu_shares"),
    ("spec.resources.memory", "reports_oom_kill"),
    ("spec.resources.memoryReservation", "sets_memory_reservation_and_swap_limit"),
    ("spec.resources.memorySwap", "sets_memory_reservation_and_swap_limit"),
    ("spec.resources.cpuset", "sets_cpuset_and_rejects_unknown_cpus"),
    ("spec.resources.pids", "sets_pids_limit"),
    ("spec.healthCheck", "reports_healthy_status"),
    ("spec.healthCheck/a check without test", "runs_health_check_of_image_with_other_timings"),
    ("spec.healthCheck.startInterval", "runs_health_check_of_image_with_other_timings"),
    ("spec.healthCheck.test", "reports_unhealthy_status_with_probe_output"),
    ("spec.healthCheck.interval", "restart_resets_health_status"),
    ("spec.healthCheck.timeout", "timed_out_probe_counts_as_failure"),
    ("spec.healthCheck.startPeriod", "ignores_probe_failures_during_start_period"),
    ("spec.healthCheck.retries", "reports_unhealthy_status_with_probe_output"),
    ("spec.log", "limits_log_size"),
    // `k8s-file` is Podman's default log driver.
    ("spec.log.driver/k8s-file", "log_contains_stdout_and_stderr"),
    ("spec.log.driver", "limits_log_size"),
    ("spec.log.driver/json-file", "limits_log_size"),
    ("spec.log.driver/none", "log_driver_none_stores_nothing"),
    // The `journald` driver name is passed to the engine in the same way as `none`. It is not
    // tested directly, because no test machine has a journal.
    ("spec.log.driver/journald", "log_driver_none_stores_nothing"),
    ("spec.log.driver/a Docker-only log driver", "limits_log_size"),
    ("spec.log.maxSize", "limits_log_size"),
    ("spec.log.maxFiles", "limits_log_size"),
    ("spec.log.options", "passes_log_options"),
    ("spec.log.options/a Docker-only log option", "passes_log_options"),
];

/// Every manifest field that the field support table marks as native for an engine must be covered
/// by a conformance case.
#[test]
fn every_natively_supported_field_has_a_case() {
    let field_name = |row: &FieldSupport| match row.values {
        "" => row.field.to_owned(),
        values => format!("{}/{values}", row.field),
    };
    let mut native = Vec::new();
    let engines = [
        (EngineKind::Docker, docker::CASES, &[][..]),
        (EngineKind::Podman, podman::CASES, NOT_ON_PODMAN),
        (EngineKind::Containerd, containerd::CASES, NOT_ON_CONTAINERD),
    ];
    for (engine, cases, excluded) in engines {
        for row in TABLE.iter().filter(|row| row.support_on(engine) == Support::Native) {
            let name = field_name(row);
            let case =
                FIELD_COVERAGE.iter().find(|(field, _)| *field == name).map(|(_, case)| case);
            assert!(
                case.is_some_and(|case| {
                    cases.contains(case) || excluded.iter().any(|(name, _)| name == case)
                }),
                "{name} on {engine:?}: {case:?}"
            );
            native.push(name);
        }
    }
    for (field, _) in FIELD_COVERAGE {
        assert!(native.iter().any(|name| name == field), "no engine supports {field} natively");
    }
}

#[test]
fn every_case_runs_on_every_engine_or_has_an_exclusion() {
    let definitions = CASE_SOURCES.iter().flat_map(|text| text.split("\npub fn ").skip(1));
    let cases: Vec<&str> = definitions.filter_map(|text| text.split('(').next()).collect();
    assert_eq!(cases.len(), docker::CASES.len(), "{cases:?}");
    for case in cases {
        assert!(docker::CASES.contains(&case), "{case} does not run on Docker");
        // The conformance cases for manifest fields need a real kernel, so none of them runs on the
        // in-memory engine.
        let definition = format!("\npub fn {case}(");
        let needs_kernel = CASE_SOURCES[..2].iter().any(|text| text.contains(&definition));
        let is_excluded = needs_kernel
            || NOT_IN_MEMORY.iter().any(|(name, reason)| *name == case && !reason.is_empty());
        assert_ne!(memory::CASES.contains(&case), is_excluded, "{case}");
        let is_excluded =
            NOT_ON_PODMAN.iter().any(|(name, reason)| *name == case && !reason.is_empty());
        assert_ne!(podman::CASES.contains(&case), is_excluded, "{case}");
        let is_excluded =
            NOT_ON_CONTAINERD.iter().any(|(name, reason)| *name == case && !reason.is_empty());
        assert_ne!(containerd::CASES.contains(&case), is_excluded, "{case}");
    }
    for (name, _) in NOT_IN_MEMORY.iter().chain(NOT_ON_PODMAN).chain(NOT_ON_CONTAINERD) {
        assert!(docker::CASES.contains(name), "{name} is not a conformance case");
    }
}
