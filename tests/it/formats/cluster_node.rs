//! Checks that the data directory of a cluster node, with schema version 11, keeps its assignments.

use bargee::domain::cluster::desired::Controls;
use bargee::domain::ids::Source;
use bargee::domain::record::Desired::{Running, Stopped};

use super::{DataDir, record};

#[test]
fn assignments_and_the_applied_change_are_loaded() {
    let directory = DataDir::copy_of("data-dir-v11");
    let opened = directory.open();
    assert_eq!(opened.notices, [""; 0]);
    let applied = opened.applied_change.as_ref().unwrap();
    assert_eq!(applied.cluster.to_string(), "cf90aa1eb78b96a2");
    assert_eq!(applied.change.to_string(), "adf929364a00a126");

    let none = Controls::default();
    for (key, instance, desired, controls, restart_count) in [
        ("shop/running", "01d135fc-", Running, Controls { starts: 1, ..none }, 0),
        ("shop/stopped", "447f4632-", Stopped, Controls { stopped: true, ..none }, 0),
        ("shop/restarted", "6719ee01-", Running, Controls { restarts: 1, ..none }, 1),
    ] {
        let record = record(&opened, key);
        let state = (record.source, record.desired, record.runs.restart_count);
        assert_eq!(state, (Source::Cluster, desired, restart_count), "{key}");
        let assignment = record.assignment.as_ref().unwrap();
        assert!(assignment.instance.to_string().starts_with(instance), "{assignment:?}");
        assert_eq!((assignment.generation, assignment.controls), (1, controls), "{key}");
        assert!(assignment.stopped_for.is_empty() && !assignment.stopped_locally, "{key}");
    }
}
