//! Remote dependency states, and the order of removals and stops.

use super::*;

const NEEDS_DB: &str = "dependsOn: {db: running}";

/// `web` on node `c` needs `api` on `b`, which needs `db` on `a`.
pub(super) fn chain() -> Cluster {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.deploy("db", on("a"), "");
    cluster.deploy("api", on("b"), NEEDS_DB);
    cluster.deploy("web", on("c"), "dependsOn: {api: running}");
    cluster.sync_all();
    cluster
}

#[test]
fn state_is_copied_only_for_existing_dependencies_on_other_nodes() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("local", on("a"), NEEDS_DB);
    cluster.deploy("remote", on("b"), NEEDS_DB);
    cluster.settle();
    assert_eq!(cluster.remote("b", "db"), None);

    let changes = cluster.head("b").changes;
    cluster.deploy("db", on("a"), "");
    cluster.settle();
    assert_eq!(cluster.met("b", "db"), []);
    cluster.sync("a");
    assert_eq!(cluster.met("b", "db"), [Condition::Running]);
    assert_eq!(cluster.remote("a", "db"), None);
    assert_eq!(cluster.head("b").changes, changes);
    assert!(cluster.is_committed("b"));
}

#[test]
fn only_the_current_instance_on_a_trusted_node_that_is_up_meets_a_condition() {
    let cases: [fn(&mut Cluster); 6] = [
        |cluster| cluster.deploy("db", on("a"), "schedule: 1"),
        |cluster| cluster.edit("db", |record| record.uid = Uid::new("other")),
        |cluster| cluster.edit("db", |record| record.controls.restarts = 1),
        |cluster| cluster.edit("db", |record| record.placement = on("c")),
        |cluster| cluster.edit_report("a", |node| node.applied_change = Some(Token::new("lost"))),
        |cluster| cluster.disconnect("a"),
    ];
    for (index, change) in cases.into_iter().enumerate() {
        let mut cluster = chain();
        change(&mut cluster);
        // Check the leader's first writes: the dependent's node may act on them before later ones.
        let mut plan = cluster.plan();
        // An update's revisions are stored before anything is written for a node.
        if plan.nodes.is_empty() {
            cluster.write(plan.rollouts);
            plan = cluster.plan();
        }
        cluster.write(plan.nodes.into_iter().flat_map(|node| node.writes));
        assert_eq!(cluster.met("b", "db"), [], "case {index}");
        cluster.settle();
        assert_eq!(cluster.met("b", "db"), [], "case {index}");
    }
}

#[test]
fn running_needs_one_instance_and_succeeded_needs_all() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("db", everywhere(), "");
    cluster.deploy("web", on("d"), NEEDS_DB);
    cluster.settle();
    cluster.connect("d");
    cluster.edit_settings("d", |node| node.bypass = true);
    cluster.sync_all();
    cluster.succeed("a", "db");
    assert_eq!(cluster.met("d", "db"), [Condition::Running]);
    cluster.succeed("b", "db");
    assert_eq!(cluster.met("d", "db"), [Condition::Succeeded]);
    cluster.disconnect("a");
    cluster.settle();
    assert_eq!(cluster.met("d", "db"), []);
}

#[test]
fn node_that_is_down_only_has_conditions_withdrawn() {
    let mut cluster = chain();
    cluster.disconnect("b");
    cluster.settle();
    assert_eq!(cluster.remote("c", "api").unwrap().state, "AgentDisconnected");
    assert_eq!(cluster.met("b", "db"), [Condition::Running]);
    cluster.succeed("a", "db");
    assert_eq!(cluster.met("b", "db"), []);

    let head = cluster.head("b");
    cluster.sync("a");
    assert_eq!(cluster.head("b"), head);
    cluster.connect("b");
    cluster.settle();
    assert_eq!(cluster.met("b", "db"), [Condition::Running]);
}

#[test]
fn report_makes_only_the_nodes_of_remote_dependents_due() {
    let mut cluster = chain();
    for (state, due) in [("Running(Ok)", vec![]), ("Failed(Lost)", vec![node("b")])] {
        cluster.edit_instance_report("a", "db", |report| {
            report.status.as_mut().unwrap().state = state.to_owned();
        });
        cluster.leader.refresh_dependencies(&cluster.view);
        assert_eq!(Vec::from_iter(cluster.leader.due_nodes.clone()), due);
    }
}

#[test]
fn removal_waits_until_the_dependent_is_inactive_and_can_be_canceled() {
    let mut cluster = chain();
    let id = cluster.id("a", "db");
    cluster.delete("db");
    cluster.settle();
    let waiting = Some(InstanceReason::RemovalWaiting(keys(["api"])));
    assert_eq!(cluster.status("db"), ("Stopping(WaitingToStop)".to_owned(), waiting));
    assert_eq!(cluster.met("b", "db"), []);

    cluster.deploy("db", on("a"), "");
    cluster.settle();
    assert_eq!((cluster.id("a", "db"), cluster.status("db").1), (id, None));

    cluster.delete("db");
    cluster.settle();
    cluster.succeed("b", "api");
    assert_eq!(cluster.instances("a"), ["-db"]);
}

#[test]
fn dependent_on_a_node_that_is_down_holds_the_removal_until_it_is_forced() {
    let mut cluster = chain();
    cluster.succeed("b", "api");
    cluster.disconnect("b");
    cluster.delete("db");
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["db"]);
    cluster.edit("db", |record| record.deletion = Some(Deletion { force: true, volumes: false }));
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-db"]);
}

#[test]
fn removal_does_not_wait_for_dependents_that_cannot_need_the_workload() {
    let cases: [fn(&mut Cluster); 3] = [
        |cluster| cluster.deploy("api", on("b"), "dependsOn: {db: failed}"),
        |cluster| cluster.deploy("api", on("b"), ""),
        |cluster| {
            cluster.deploy("api", on("never-connected"), NEEDS_DB);
            cluster.sync("b");
        },
    ];
    for change in cases {
        let mut cluster = chain();
        cluster.delete("db");
        cluster.settle();
        change(&mut cluster);
        cluster.settle();
        assert_eq!(cluster.instances("a"), ["-db"]);
    }
}

#[test]
fn cascading_removal_goes_from_the_outermost_dependent_inward() {
    let mut cluster = chain();
    ["db", "api", "web"].iter().for_each(|name| cluster.delete(name));
    cluster.settle();
    assert_eq!(["a", "b", "c"].map(|at| cluster.instances(at)), [["db"], ["api"], ["-web"]]);
    cluster.sync("c");
    assert_eq!(["a", "b"].map(|at| cluster.instances(at)), [["db"], ["-api"]]);
    cluster.sync("b");
    cluster.sync("a");
    assert!(cluster.view.workloads().is_empty());
}

#[test]
fn dependent_holds_only_the_instance_on_its_own_node() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("db", everywhere(), "");
    cluster.deploy("web", on("a"), NEEDS_DB);
    cluster.sync_all();
    cluster.delete("db");
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["db", "web"]);
    assert_eq!(cluster.instances("b"), ["-db"]);
}

#[test]
fn move_does_not_wait_for_dependents() {
    let mut cluster = chain();
    cluster.deploy("db", on("b"), "");
    cluster.settle();
    let old = cluster.node("a").instances.into_values().next();
    assert!(matches!(old, Some(Instance::Tombstone(tombstone)) if tombstone.deletion.force));
    assert_eq!(cluster.instances("b"), ["api", "db"]);
    assert_eq!(cluster.remote("b", "db"), None);
}

#[test]
fn stop_waits_only_for_reachable_dependents_that_are_stopped_too() {
    let is_stopped = |cluster: &Cluster| {
        let instances = [("a", "db"), ("b", "api"), ("c", "web")];
        instances.map(|(at, name)| cluster.assignment(at, name).controls.stopped)
    };
    let stop = |names: &[&str]| {
        let mut cluster = chain();
        names.iter().for_each(|name| cluster.edit(name, |record| record.controls.stopped = true));
        cluster.settle();
        cluster
    };
    assert_eq!(is_stopped(&stop(&["db"])), [true, false, false]);

    let mut cluster = stop(&["db", "api", "web"]);
    assert_eq!(is_stopped(&cluster), [false, false, true]);
    assert_eq!(cluster.status("db").1, Some(InstanceReason::StopWaiting(keys(["api"]))));
    cluster.sync("c");
    assert_eq!(is_stopped(&cluster), [false, true, true]);
    cluster.disconnect("b");
    cluster.settle();
    assert_eq!(is_stopped(&cluster), [true, true, true]);
}
