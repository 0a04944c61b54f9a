//! Regression tests: shrunk scripts with which the simulator once found a bug.

use super::run;
use crate::script::Action::*;
use crate::script::CallFault::*;
use crate::script::CommitFault::*;
use crate::script::EngineProfile::*;
use crate::script::ExternalChange::*;
use crate::script::Image::*;
use crate::script::Policy::*;
use crate::script::TestPullPolicy::*;
use crate::script::UserAction::*;
use crate::script::{
    Action, CallKind, CheckMode, DEFAULTS, EngineProfile, FailingWrites, ManifestFile, Script,
    TestWorkload,
};
use bargee::domain::runtime::EngineErrorKind;

mod dependencies;
mod lost_processes;

fn check_actions(seed: u64, engine: EngineProfile, actions: Vec<(u64, Action)>) {
    check_script(&Script { seed, engine, max_latency_ms: 2, actions });
}

fn check_script(script: &Script) {
    let outcome = run::run(script, None, true);
    if let Some(violation) = outcome.violation {
        panic!("{}\n{violation}", outcome.trace.join("\n"));
    }
}

/// Regression: when the engine answered "not found" for a container that an inspect then found, the
/// agent repeated both calls without a delay.
#[test]
fn backs_off_when_calls_contradict_the_inspect() {
    for call_kind in [CallKind::Signal, CallKind::Start] {
        check_actions(
            1,
            Docker,
            vec![
                (0, Action::apply(vec![DEFAULTS])),
                (1_000, FailCalls(call_kind, EngineErrorKind::ContainerNotFound, 60_000)),
                (0, Action::apply(vec![TestWorkload { label: 1, ..DEFAULTS }])),
                (20_000, Exit(0, 1)),
                (60_000, Resume),
            ],
        );
    }
}

/// Regression: after a reboot, the store could not record a container's start. The agent then
/// attributed the container's exits to the previous boot and did not count them, although it had
/// seen the container running in this boot.
#[test]
fn counts_exits_after_a_reboot_that_was_not_recorded() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 1, ..DEFAULTS }])),
            (1_000, StoreFails(FailingWrites::Everything)),
            (0, PowerCut { commit_durable: true, agent_delay_ms: 10, engine_delay_ms: 0 }),
            (5_861, StopAgent(3_000)),
        ],
    );
}

/// Regression: when a container was started externally after a reboot, its exits were wrongly
/// attributed to the previous boot and not counted.
#[test]
fn counts_exits_of_container_started_externally_after_reboot() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 3, fast_restart: true, ..DEFAULTS }])),
            (
                442_649,
                PowerCut { commit_durable: false, agent_delay_ms: 60_000, engine_delay_ms: 20 },
            ),
            (20, External(Duplicate, 7)),
        ],
    );
}

/// Regression: a reboot stopped a container with restart policy `never`, and a user then removed
/// the container. The agent reported the workload as lost instead of running it again.
#[test]
fn recreates_container_that_was_removed_after_a_reboot() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 0, policy: Never, ..DEFAULTS }])),
            (1_000, PowerCut { commit_durable: true, agent_delay_ms: 3_000, engine_delay_ms: 0 }),
            (0, External(RemoveContainer, 4)),
        ],
    );
}

/// Regression: the journal entry of an abandoned container creation stayed forever once the agent
/// no longer tried that container name.
#[test]
fn resolves_journal_entry_of_abandoned_create() {
    check_actions(
        1_915,
        Docker,
        vec![
            (0, InjectFault(CallKind::Create, 0, Hangs)),
            (10, Action::apply(vec![TestWorkload { key: 1, image: CreateRejected, ..DEFAULTS }])),
            (22, BlockRemoval(5)),
        ],
    );
}

/// Regression: restarting a workload that has no container never completed the stop phase of the
/// restart.
#[test]
fn restart_without_a_container_completes() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 1, image: CreateRejected, ..DEFAULTS }])),
            (10, Request(1, Restart)),
        ],
    );
}

/// Regression: the task that tracks a stop request stayed open after `bargee deploy --start` had
/// superseded it.
#[test]
fn apply_with_start_supersedes_a_stop_task() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 2, ..DEFAULTS }])),
            (1_000, Request(2, Stop)),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 2, label: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
        ],
    );
}

/// Regression: the agent had chosen a name for a new container that it never created. That leftover
/// name kept the agent from taking over the workload's running container.
#[test]
fn adopts_running_container_despite_a_reserved_name() {
    check_actions(
        213,
        Docker,
        vec![
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (0, Action::apply(vec![TestWorkload { key: 0, image: CreateRejected, ..DEFAULTS }])),
            (
                1_000,
                Apply {
                    workloads: vec![TestWorkload { key: 0, pull: EachTime, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (11_532, StopAgent(60_000)),
            (36_860, IncompleteLists(1)),
        ],
    );
}

/// Regression: a container stop that the agent had recorded but never sent to the engine made every
/// later exit of that container count as caused by the agent.
#[test]
fn clears_recorded_stop_that_was_never_sent() {
    check_actions(
        2_109,
        Docker,
        vec![
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 2, version: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (16_290, Confirm),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 2, image: SlowToStop, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (13_672, Action::apply(vec![TestWorkload { key: 2, version: 1, ..DEFAULTS }])),
        ],
    );
}

/// Regression: the agent removed a container by name without first inspecting it to check who owned
/// it. The agent had never seen one of its own containers under that name.
#[test]
fn inspects_before_removing_a_name_taken_by_a_foreign_container() {
    check_actions(
        1_815,
        LiveRestore,
        vec![
            (
                10,
                Action::apply(vec![TestWorkload {
                    key: 1,
                    image: Unpullable,
                    fast_restart: true,
                    ..DEFAULTS
                }]),
            ),
            (0, InjectFault(CallKind::Create, 1, NotExecuted(EngineErrorKind::Timeout))),
            (10, External(TakeNextName, 3)),
            (6_628, StallStore(22_213)),
            (0, Action::apply(vec![TestWorkload { key: 1, ..DEFAULTS }])),
        ],
    );
}

/// Regression: a workload that the engine rejected was reported as waiting for a host path,
/// although the path existed by then.
#[test]
fn rejected_workload_does_not_wait_for_a_host_path() {
    check_actions(
        1,
        Docker,
        vec![
            (0, InjectFault(CallKind::Start, 0, NotExecuted(EngineErrorKind::HostPath))),
            (0, Action::apply(vec![TestWorkload { key: 0, image: Unstartable, ..DEFAULTS }])),
            (10_000, Confirm),
        ],
    );
}

/// Regression: a workload that was applied after the event stream had closed, and before the next
/// container list, was never reconciled.
#[test]
fn reconciles_workload_applied_while_event_stream_is_down() {
    let actions = vec![
        (1_000, CloseStream),
        (10, Action::apply(vec![TestWorkload { key: 0, ..DEFAULTS }])),
        (0, CloseStream),
    ];
    check_script(&Script { seed: 595, engine: Docker, max_latency_ms: 1_000, actions });
}

/// Regression: a second remove request never completed if it arrived while the workload's record
/// was being deleted from the store.
#[test]
fn repeated_removal_completes_while_record_is_being_deleted() {
    check_actions(
        5_000_619,
        Docker,
        vec![
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 3, image: CreateRejected, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (0, StallStore(5_126)),
            (17, Action::apply(vec![TestWorkload { key: 1, ..DEFAULTS }])),
            (0, Request(3, Remove)),
            (0, Action::apply(vec![TestWorkload { key: 1, needs_disk: true, ..DEFAULTS }])),
            (0, Request(3, Remove)),
        ],
    );
}

/// Regression: a client requested a long pause of reconciliation while the agent was storing a
/// shorter one. When the shorter pause expired, the agent deleted the longer one from the store, so
/// the next agent process was not paused.
#[test]
fn longer_quiesce_survives_expiry_of_a_shorter_one() {
    check_actions(
        10_000_577,
        Docker,
        vec![
            (0, StallStore(39_637)),
            (2_447, Quiesce(3_950)),
            (0, Quiesce(56_732)),
            (34_495, FailCommit(0, WrittenButFailed)),
            (7_535, NoDirectory),
            (0, Drain(10)),
            (10, InjectFault(CallKind::Signal, 0, ExecutedLate(EngineErrorKind::Timeout, 28))),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
        ],
    );
}

/// Regression: after a reboot, the agent starts a workload once more even if it had stopped
/// restarting that workload for crash looping. If this start failed, the status announced a retry
/// that never happened.
#[test]
fn retries_failed_start_of_crash_looping_workload_after_reboot() {
    let crash_looping =
        TestWorkload { key: 0, image: Crash, give_up: true, fast_restart: true, ..DEFAULTS };
    check_actions(
        1,
        Docker,
        vec![
            (10, Action::apply(vec![crash_looping])),
            (
                60_000,
                PowerCut { commit_durable: false, agent_delay_ms: 3_000, engine_delay_ms: 5_000 },
            ),
            (0, InjectFault(CallKind::Start, 0, NotExecuted(EngineErrorKind::Transient))),
            (8_838, ReplayJournal),
        ],
    );
}

/// Regression: a workload exited with code 0, was restarted, and then had its restart policy
/// changed to `never`. After a reboot, the agent treated the workload as finished, although the
/// reboot had stopped its running container.
#[test]
fn earlier_success_does_not_finish_a_run_interrupted_by_reboot() {
    check_actions(
        9_000_118,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 0, ..DEFAULTS }])),
            (28_720, Exit(5, 0)),
            (23_863, Action::apply(vec![TestWorkload { key: 0, policy: Never, ..DEFAULTS }])),
            (0, PowerCut { commit_durable: true, agent_delay_ms: 60_000, engine_delay_ms: 5_000 }),
        ],
    );
}

/// Regression: a workload had two running containers that were not in the store, one of them
/// started outside the agent. That start's event arrived while the agent was first listing
/// containers, so the agent discarded the list as outdated and started a third container.
#[test]
fn relists_when_an_event_races_with_listing_unrecorded_containers() {
    let brief = TestWorkload {
        key: 6,
        image: DelayedCrash,
        version: 2,
        fast_restart: true,
        schedule: 2,
        ..DEFAULTS
    };
    let stubborn = TestWorkload { key: 1, image: IgnoresSigterm, version: 1, ..DEFAULTS };
    let slow = TestWorkload { key: 3, image: SlowToStop, pull: EachTime, ..DEFAULTS };
    let actions = vec![
        (
            10,
            Apply {
                workloads: vec![TestWorkload { key: 1, ..DEFAULTS }],
                prune: false,
                start: true,
            },
        ),
        (0, Action::apply(vec![stubborn])),
        (0, IncompleteLists(1)),
        (1_000, Files(vec![])),
        (0, StoreFails(FailingWrites::ExceptDesiredState)),
        (1_000, StopAgent(10)),
        (711, Files(vec![(0, ManifestFile::Valid(vec![brief])), (1, ManifestFile::Changing)])),
        (1_000, Apply { workloads: vec![slow], prune: false, start: true }),
        (708_533, BlockRemoval(1)),
        (15_107, FailCommit(0, WrittenButFailed)),
        (0, StopAgent(10)),
        (212, External(Duplicate, 7)),
    ];
    check_script(&Script { seed: 2_002_303, engine: LiveRestore, max_latency_ms: 1_000, actions });
}

/// Regression: the store was failing, so its outdated record named an old container that had never
/// started. The agent rolled an update back to that container, the engine rejected it repeatedly,
/// and the agent stopped retrying the workload.
#[test]
fn does_not_roll_back_to_a_container_that_never_ran() {
    check_actions(
        4_000_632,
        Podman,
        vec![
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (0, Action::apply(vec![TestWorkload { key: 1, image: Unstartable, ..DEFAULTS }])),
            (
                6_811,
                Apply {
                    workloads: vec![TestWorkload { key: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (11_839, KillAgent { commit_durable: false, restart_delay_ms: 0 }),
            (10, Exit(5, 1)),
        ],
    );
}

/// Regression in the simulator's invariant checker, not the agent: an agent cannot know how long a
/// container has run if the previous agent could not store its start.
#[test]
fn checker_allows_for_a_run_that_could_not_be_stored() {
    check_actions(
        4_000_714,
        Docker,
        vec![
            (10, Action::apply(vec![TestWorkload { key: 0, version: 2, ..DEFAULTS }])),
            (
                28_793,
                Apply {
                    workloads: vec![TestWorkload { key: 0, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (10, StoreFails(FailingWrites::ExceptDesiredState)),
            (1_083_330, KillAgent { commit_durable: false, restart_delay_ms: 0 }),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 0, version: 2, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
        ],
    );
}

/// Regression in the simulator's invariant checker: it expected a restarted agent to know how long
/// a container had been running. But the previous agent had died before storing the start time, and
/// a stalled store delayed the new agent's first inspect call.
#[test]
fn checker_allows_for_a_run_not_yet_stored_at_a_crash() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![DEFAULTS])),
            (40_000, Action::apply(vec![TestWorkload { version: 1, ..DEFAULTS }])),
            (4_500, KillAgent { commit_durable: false, restart_delay_ms: 0 }),
            (0, StallStore(40_000)),
            (0, Action::apply(vec![TestWorkload { version: 2, ..DEFAULTS }])),
        ],
    );
}

/// Regression in the simulator's invariant checker, not the agent: if the store does not have the
/// boot ID under which a container ran, the agent cannot know that a reboot stopped it.
#[test]
fn checker_allows_for_a_run_without_a_stored_boot_id() {
    check_actions(
        6_202_208,
        Docker,
        vec![
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (
                0,
                Action::apply(vec![TestWorkload {
                    key: 0,
                    image: IgnoresSigterm,
                    policy: Never,
                    ..DEFAULTS
                }]),
            ),
            (29_526, PowerCut { commit_durable: false, agent_delay_ms: 10, engine_delay_ms: 0 }),
            (24, Request(0, Restart)),
            (
                17_164,
                PowerCut { commit_durable: false, agent_delay_ms: 60_000, engine_delay_ms: 5_000 },
            ),
        ],
    );
}

/// Regression: an image pull failed while the agent was starting the new container of an earlier,
/// unfinished update. The agent attributed the start's result to the old container, and recorded
/// that container under the wrong ID.
#[test]
fn pull_failure_during_a_start_waits_for_the_start_result() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![DEFAULTS])),
            (40_000, Action::apply(vec![TestWorkload { version: 1, ..DEFAULTS }])),
            (10_000, InjectFault(CallKind::Start, 0, Delayed(20_000))),
            (0, InjectFault(CallKind::Pull, 0, NotExecuted(EngineErrorKind::Transient))),
            (0, PowerCut { commit_durable: true, agent_delay_ms: 10, engine_delay_ms: 20 }),
            (15, Action::apply(vec![TestWorkload { version: 2, ..DEFAULTS }])),
            (60_000, Confirm),
        ],
    );
}

/// Regression: an update's new container, a service, exited with code 0. Before the agent saw the
/// exit, the user applied a manifest that turned the workload into a job. The agent treated the
/// exit as a job's success and removed the update's old container.
#[test]
fn classifies_exit_with_the_policy_of_its_own_generation() {
    check_actions(
        6_401_973,
        Podman,
        vec![
            (
                10,
                Apply {
                    workloads: vec![TestWorkload { key: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (
                44_964,
                Action::apply(vec![TestWorkload { key: 1, image: OtherRegistry, ..DEFAULTS }]),
            ),
            (667, KillEngine),
            (0, Exit(0, 0)),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload {
                        key: 1,
                        image: AlmostStable,
                        policy: Never,
                        ..DEFAULTS
                    }],
                    prune: false,
                    start: true,
                },
            ),
        ],
    );
}

/// Regression: during an update, the user applied a third version of the manifest that had no
/// health check and never started. The agent then removed the first version's container before the
/// second version's had been healthy for long enough.
#[test]
fn health_check_applies_until_its_container_is_replaced() {
    check_actions(
        6_501_043,
        Docker,
        vec![
            (0, Action::apply(vec![DEFAULTS])),
            (
                904_107,
                Apply {
                    workloads: vec![TestWorkload { check: CheckMode::Reports, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (
                1_000,
                Apply {
                    workloads: vec![TestWorkload { version: 1, pull: NeverPull, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (10, KillAgent { commit_durable: true, restart_delay_ms: 3_000 }),
        ],
    );
}

/// Regression: the agent recreated a container for a rollback while the store was failing, so the
/// store has no record of it. If the agent has to recreate that container again, it must use the
/// same manifest.
#[test]
fn unrecorded_rollback_container_keeps_its_manifest() {
    let stubborn = TestWorkload { key: 2, image: IgnoresSigterm, ..DEFAULTS };
    let inert = TestWorkload { key: 2, image: Unstartable, ..DEFAULTS };
    let other = TestWorkload { key: 3, ..DEFAULTS };
    check_actions(
        100_256,
        Cri,
        vec![
            (0, Action::apply(vec![stubborn])),
            (10, KillAgent { commit_durable: true, restart_delay_ms: 10 }),
            (1_000, Action::apply(vec![inert])),
            (10, Exit(3, 1)),
            (1_000, Action::apply(vec![other])),
            (0, StoreFails(FailingWrites::Everything)),
            (0, Request(2, Kill)),
            (5_453, Apply { workloads: vec![other], prune: true, start: false }),
            (0, BlockRemoval(1)),
            (5_893, Request(2, Restart)),
            (0, KillAgent { commit_durable: true, restart_delay_ms: 60_000 }),
        ],
    );
}

/// Regression: after a reboot, the agent starts a workload once more even if it had stopped
/// restarting that workload for crash looping. If this start had to wait for a host disk, the agent
/// never retried it.
#[test]
fn crash_looping_workload_waits_for_its_disk_after_reboot() {
    let crash_looping = TestWorkload {
        key: 3,
        image: InstantCrash,
        give_up: true,
        fast_restart: true,
        needs_disk: true,
        ..DEFAULTS
    };
    check_actions(
        7_304_358,
        Podman,
        vec![
            (0, Apply { workloads: vec![crash_looping], prune: true, start: false }),
            (23_363, PowerCut { commit_durable: false, agent_delay_ms: 0, engine_delay_ms: 5_000 }),
            (0, MountDisk(false)),
            (5_554, Confirm),
        ],
    );
}

/// Regression: the agent tried to create a job's container and found the name taken. The name was
/// no longer needed, because an earlier agent process had created the container under another name.
/// The agent still counted the conflict as a failed start of the job, which had already failed.
#[test]
fn ignores_conflict_on_a_name_that_is_no_longer_needed() {
    check_actions(
        7_503_096,
        Cri,
        vec![
            (0, FailCommit(1, WrittenButFailed)),
            (
                0,
                Action::apply(vec![TestWorkload {
                    key: 3,
                    image: Crash,
                    policy: Never,
                    ..DEFAULTS
                }]),
            ),
            (0, External(TakeNextName, 1)),
            (1_000, StoreFails(FailingWrites::Everything)),
            (26_353, KillAgent { commit_durable: false, restart_delay_ms: 10 }),
        ],
    );
}

/// Regression in the simulator's invariant checker, not the agent: if an externally created
/// container is using a network when the agent removes it, the removal is not retried, whatever
/// labels that container has.
#[test]
fn checker_allows_leftover_network_used_by_external_container() {
    check_actions(
        7_504_189,
        LiveRestore,
        vec![
            (10, Action::apply(vec![TestWorkload { key: 2, ..DEFAULTS }])),
            (1_000, InjectFault(CallKind::Network, 1, Delayed(7_545))),
            (0, Request(2, Remove)),
            (0, External(Duplicate, 7)),
        ],
    );
}

/// Regression: a workload had an exited container that was in the store and a running one that was
/// not. An event arrived while the agent was listing containers, so the agent ignored the running
/// one as outdated list data. It then restarted the exited one, and both ran at once.
#[test]
fn relists_before_restarting_next_to_an_unrecorded_container() {
    let rerun = TestWorkload { rerun: true, ..DEFAULTS };
    let far = TestWorkload { image: OtherRegistry, ..DEFAULTS };
    check_actions(
        7_406_550,
        Docker,
        vec![
            (
                22_606,
                Files(vec![
                    (
                        0,
                        ManifestFile::Valid(vec![TestWorkload {
                            key: 5,
                            image: CreateRejected,
                            check: CheckMode::Restarts,
                            ..rerun
                        }]),
                    ),
                    (
                        1,
                        ManifestFile::Valid(vec![TestWorkload {
                            key: 3,
                            image: OtherRegistry,
                            version: 1,
                            label: 1,
                            schedule: 1,
                            ..rerun
                        }]),
                    ),
                ]),
            ),
            (19_844, Action::apply(vec![TestWorkload { key: 2, ..far }])),
            (0, External(Duplicate, 1)),
            (0, External(TakeNextName, 0)),
            (21_741, Request(3, Stop)),
            (19_624, RemoveNetwork(1)),
            (0, Exit(2, 0)),
            (18_097, StoreFails(FailingWrites::ExceptDesiredState)),
            (0, External(StartContainer, 5)),
            (19_920, Exit(3, 0)),
            (28_212, Action::apply(vec![TestWorkload { key: 0, ..DEFAULTS }])),
            (20_632, InjectFault(CallKind::List, 2, Delayed(3_579))),
            (27_424, Request(3, Rebuild)),
            (18_012, InjectFault(CallKind::Network, 1, NotExecuted(EngineErrorKind::Transient))),
            (26_431, Request(2, Restart)),
            (0, KillAgent { commit_durable: true, restart_delay_ms: 3_000 }),
            (5_146, External(DuplicateMisnamed, 3)),
        ],
    );
}
