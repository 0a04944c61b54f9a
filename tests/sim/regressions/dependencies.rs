//! Simulator regression tests for dependencies between workloads.

use bargee::domain::spec::Condition;

use super::*;
use crate::script::{TestDependencies, TestDependency};

fn depends_on(key: u8, condition: Condition) -> TestDependencies {
    [Some(TestDependency(key, condition, condition.default_on_update())), None]
}

/// Regression: a workload that was waiting for its first start was started a minute after any
/// update of its dependency, although its dependency condition was unmet.
#[test]
fn dependency_update_does_not_start_a_dependent_that_never_ran() {
    let dependent =
        TestWorkload { version: 2, depends_on: depends_on(1, Condition::Healthy), ..DEFAULTS };
    let new = TestWorkload { key: 1, version: 2, ..DEFAULTS };
    check_actions(
        124,
        Docker,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 1, ..DEFAULTS }])),
            (769, Action::apply(vec![dependent, new])),
        ],
    );
}

/// Regression: when an update that had failed for another reason was retried, it no longer waited
/// for its dependencies.
#[test]
fn retried_update_still_waits_for_dependencies() {
    for engine in [LiveRestore, Podman, Cri] {
        let new = TestWorkload {
            image: OtherRegistry,
            needs_disk: true,
            depends_on: depends_on(5, Condition::Failed),
            ..DEFAULTS
        };
        check_actions(
            25,
            engine,
            vec![
                (0, MountDisk(false)),
                (0, Apply { workloads: vec![DEFAULTS], prune: false, start: true }),
                (1_000, Action::apply(vec![new])),
            ],
        );
    }
}

/// Regression: a removed workload was being kept running for its dependents. While stopping all
/// workloads to shut down, the agent stopped that workload before those dependents.
#[test]
fn drain_stops_dependents_before_a_dependency_pending_removal() {
    let other = TestWorkload { key: 4, depends_on: depends_on(3, Condition::Running), ..DEFAULTS };
    let files = vec![
        (0, ManifestFile::Valid(vec![other])),
        (
            1,
            ManifestFile::Valid(vec![TestWorkload {
                key: 3,
                image: IgnoresSigterm,
                pull: NeverPull,
                ..DEFAULTS
            }]),
        ),
    ];
    check_actions(665, Cri, vec![(0, Files(files))]);
}

/// Regression: the agent chose a name for the new container of an update that was waiting for
/// dependencies, and the journal entry for creating that container stayed open.
#[test]
fn waiting_revision_leaves_no_journal_entry() {
    let new = TestWorkload {
        key: 2,
        image: Unhealthy,
        version: 2,
        depends_on: depends_on(5, Condition::Running),
        ..DEFAULTS
    };
    check_actions(
        1_640,
        Podman,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 2, ..DEFAULTS }])),
            (1_000, Apply { workloads: vec![new], prune: true, start: true }),
            (0, Exit(3, 1)),
            (10, Request(3, Restart)),
        ],
    );
}

/// Regression: a workload version whose dependency conditions had been met crashed soon after
/// starting, and was replaced. The agent started the next version without waiting for that
/// version's dependencies.
#[test]
fn new_revision_does_not_inherit_permission_to_start() {
    let new =
        TestWorkload { policy: Never, depends_on: depends_on(1, Condition::Failed), ..DEFAULTS };
    check_actions(
        143,
        Podman,
        vec![
            (0, Action::apply(vec![TestWorkload { image: AlmostStable, ..DEFAULTS }])),
            (16, Apply { workloads: vec![new], prune: false, start: true }),
        ],
    );
}

/// Regression: the agent stopped a workload for a dependency's update. A minute later, the agent
/// started the workload with a new manifest whose dependency conditions had never been met.
#[test]
fn wait_timeout_does_not_start_a_new_revision() {
    let workload = |version, condition| TestWorkload {
        version,
        depends_on: depends_on(1, condition),
        ..DEFAULTS
    };
    let other = |version| TestWorkload { key: 1, version, ..DEFAULTS };
    check_actions(
        1,
        Docker,
        vec![
            (0, Action::apply(vec![workload(0, Condition::Running), other(0)])),
            (1_000, Action::apply(vec![workload(2, Condition::Healthy), other(2)])),
        ],
    );
}

/// Regression: dependents stayed stopped for an update that was itself waiting for a dependency.
#[test]
fn dependents_do_not_stay_stopped_for_a_blocked_update() {
    let new = TestWorkload { key: 1, depends_on: depends_on(3, Condition::Running), ..DEFAULTS };
    let dependent =
        TestWorkload { key: 3, depends_on: depends_on(5, Condition::Succeeded), ..DEFAULTS };
    check_actions(
        50_007_033,
        Podman,
        vec![
            (0, Action::apply(vec![TestWorkload { key: 3, version: 2, ..DEFAULTS }])),
            (0, StoreFails(FailingWrites::ExceptDesiredState)),
            (29_642, IgnoreSignals(2, 13_023)),
            (0, Action::apply(vec![new, TestWorkload { key: 3, ..DEFAULTS }])),
            (14_368, Action::apply(vec![dependent])),
        ],
    );
}
