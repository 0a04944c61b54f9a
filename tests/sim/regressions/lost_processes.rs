//! Simulator regression tests for container processes that disappear and for engines whose data
//! root is swapped.

use super::*;
use crate::script::Side;

/// Regression: the engine reported a container as running although its process was gone. The agent
/// inspected that container after every container list, even when no restart was needed.
#[test]
fn does_not_keep_inspecting_a_lost_process() {
    for engine in [Docker, LiveRestore, Podman, Cri] {
        let once = TestWorkload { key: 0, policy: Never, ..DEFAULTS };
        check_actions(171, engine, vec![(0, Action::apply(vec![once])), (1_000, LoseProcess(5))]);
    }
}

/// Regression in the simulator's invariant checker, not the agent: while the engine reports a
/// container as running, the agent learns that its process is gone only at its next periodic check
/// of the PID.
#[test]
fn checker_counts_lost_process_as_running_until_pid_check() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![DEFAULTS])),
            (40_000, Request(0, Rebuild)),
            (1_000, LoseProcess(0)),
        ],
    );
}

/// Regression: the agent chose a container name and wrote a journal entry, but never created the
/// container. After the workload was changed to never restart, the agent kept the name and the
/// entry forever.
#[test]
fn resolves_reserved_name_when_workload_will_not_restart() {
    let plain = TestWorkload { key: 1, policy: Never, ..DEFAULTS };
    let loaded = TestWorkload { pull: NeverPull, ..plain };
    let unpullable = TestWorkload { key: 1, image: Unpullable, needs_disk: true, ..DEFAULTS };
    check_actions(
        1,
        Cri,
        vec![
            (0, Apply { workloads: vec![loaded], prune: false, start: true }),
            (0, MountDisk(false)),
            (33_000, Exit(7, 1)),
            (0, InjectFault(CallKind::Create, 0, ResponseLost(EngineErrorKind::Unreachable))),
            (0, RemoveImage(0)),
            (0, Apply { workloads: vec![unpullable], prune: false, start: true }),
            (25_000, Action::apply(vec![plain])),
        ],
    );
}

/// Regression: a removed workload's container reappeared when the engine's original data root
/// directory was restored. The agent removed the container but left its network behind.
#[test]
fn removes_network_with_its_last_orphan_container() {
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 2, ..DEFAULTS }])),
            (1_000, SwapDataRoot),
            (1_000, StartEngine),
            (3_000, Request(2, Remove)),
        ],
    );
}

/// Regression: the agent recreated a container from the workload's previous manifest but could not
/// store that. It later mistook this container for the update's new one. When the update failed, no
/// manifest was left to roll back to.
#[test]
fn recreated_old_revision_is_not_mistaken_for_the_update() {
    let unstartable =
        TestWorkload { key: 0, image: Unstartable, version: 1, pull: NeverPull, ..DEFAULTS };
    check_actions(
        1_797_836_722_987_472,
        Cri,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 0, ..DEFAULTS }])),
            (10, BlockRemoval(1)),
            (0, Request(0, Kill)),
            (10, Apply { workloads: vec![unstartable], prune: true, start: false }),
            (0, Request(0, Restart)),
            (0, Quiesce(738_199)),
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (0, Resume),
            (28, CrashPoint(1, Side::After, 3_000)),
            (0, CloseStream),
            (0, StoreFails(FailingWrites::Nothing)),
            (39_685, Drain(10)),
        ],
    );
}

/// Regression: the process of an update's old container was gone, but the agent did not notice and
/// kept sending it SIGKILL forever.
#[test]
fn detects_lost_process_of_old_container_during_update() {
    check_actions(
        1_797_838_769_061_363,
        LiveRestore,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 0, ..DEFAULTS }])),
            (488, LoseProcess(3)),
            (44_656, CrashPoint(8, Side::After, 3_000)),
            (
                0,
                Apply {
                    workloads: vec![TestWorkload { key: 0, version: 1, ..DEFAULTS }],
                    prune: false,
                    start: true,
                },
            ),
            (39_935, CrashPoint(4, Side::After, 10)),
            (0, Request(0, Stop)),
            (10, Exit(4, 137)),
        ],
    );
}

/// Regression in the simulator's invariant checker, not the agent: if one of two duplicate
/// containers was started externally, the agent may remove either. This also holds if the external
/// one's process is gone but the agent cannot know that yet.
#[test]
fn checker_allows_keeping_external_duplicate_until_pid_check() {
    let other = TestWorkload { key: 0, pull: EachTime, needs_disk: true, ..DEFAULTS };
    let unhealthy = TestWorkload { key: 0, image: Unhealthy, version: 1, ..DEFAULTS };
    check_actions(
        1_797_839_728_278_021,
        LiveRestore,
        vec![
            (0, Action::apply(vec![DEFAULTS])),
            (0, InjectFault(CallKind::Inspect, 2, ExecutedLate(EngineErrorKind::Timeout, 85_880))),
            (10, Action::apply(vec![other])),
            (0, External(Duplicate, 4)),
            (34_483, Action::apply(vec![unhealthy])),
            (0, Drain(3_000)),
            (0, LoseProcess(6)),
        ],
    );
}

/// Regression: stopping a workload while its container was being created left a CRI pod sandbox and
/// its journal entry behind.
#[test]
fn removes_partially_created_container_of_stopped_workload() {
    check_actions(
        1_797_839_920_506_425,
        Cri,
        vec![
            (0, InjectFault(CallKind::Create, 1, NotExecuted(EngineErrorKind::InvalidResponse))),
            (
                0,
                Action::apply(vec![TestWorkload {
                    key: 1,
                    pull: EachTime,
                    schedule: 1,
                    ..DEFAULTS
                }]),
            ),
            (0, KillEngine),
            (0, StallStore(10_435)),
            (0, Action::apply(vec![TestWorkload { key: 1, ..DEFAULTS }, DEFAULTS])),
            (0, Action::apply(vec![TestWorkload { key: 2, ..DEFAULTS }])),
            (0, StallStore(27_587)),
            (0, StartEngine),
            (10, Request(1, Stop)),
            (28_928, Request(3, Rebuild)),
        ],
    );
}

/// Regression: while the store was failing, the agent updated a workload whose old version had
/// never run, and then rolled back to that version. The engine rejected the old version five times,
/// and the agent counted those rejections as failures of the update.
#[test]
fn does_not_roll_back_to_a_revision_that_never_ran() {
    let unstartable = TestWorkload { key: 1, image: Unstartable, fast_restart: true, ..DEFAULTS };
    check_actions(
        1_797_849_738_609_055,
        Cri,
        vec![
            (0, Action::apply(vec![unstartable])),
            (
                38_239,
                InjectFault(
                    CallKind::Network,
                    2,
                    ExecutedLate(EngineErrorKind::InvalidResponse, 10_022),
                ),
            ),
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (0, Action::apply(vec![TestWorkload { key: 1, image: OtherRegistry, ..DEFAULTS }])),
            (33_844, DropEvents(3)),
            (0, External(RemoveContainer, 2)),
            (0, PowerCut { commit_durable: false, agent_delay_ms: 10, engine_delay_ms: 0 }),
            (1_000, External(StopContainer, 1)),
        ],
    );
}
