use serde_json::json;

use super::*;
use crate::domain::report::NodeReport;

fn view() -> ClusterView {
    ClusterView::new(crate::manifest::parse_stored)
}

fn put(key: &str, value: serde_json::Value) -> Entry {
    Entry::json(&Key::parse(key).unwrap(), &value)
}

fn delete(key: &str) -> Entry {
    Entry::absent(&Key::parse(key).unwrap())
}

/// Returns the record of the workload `default/web`, which depends on `dependency`.
fn web(generation: u64, dependency: &str) -> serde_json::Value {
    let manifest = json!({
        "apiVersion": "bargee/v1",
        "kind": "Workload",
        "metadata": {"name": "web"},
        "spec": {"image": "web:1", "dependsOn": {dependency: "running"}},
    });
    json!({
        "uid": "uid", "generation": generation, "manifest": manifest.to_string(),
        "controls": {}, "nodeControls": {}, "createdAtMs": 0,
    })
}

fn generations(view: &ClusterView) -> Vec<u64> {
    view.workloads().values().map(|workload| workload.stored.generation).collect()
}

fn connected(node: &str) -> [Entry; 2] {
    let heartbeat = json!({"bootId": "boot", "dataDirInode": 1, "token": "token"});
    [
        put(&format!("report/{node}/heartbeat"), heartbeat),
        put(&format!("report/{node}/node"), json!({})),
    ]
}

fn states(view: &ClusterView) -> Vec<NodeState> {
    view.nodes().values().map(NodeView::state).collect()
}

#[test]
fn staged_objects_appear_together_when_their_apply_is_committed() {
    let head = |staged| put("apply/head", json!({"apply": "t", "revision": 1, "staged": staged}));
    let mut view = view();
    view.update([put("workloads/default/web", web(1, "db")), put("nodes/a", json!({}))]);
    view.update([
        put("staged/t/workloads/default/web", web(2, "db")),
        put("staged/t/nodes/a", json!(null)),
        put("staged/abandoned/nodes/b", json!({})),
    ]);
    assert_eq!((generations(&view), view.nodes().len()), (vec![1], 1));

    let changed = view.update([head(true)]);
    assert!(changed.contains(&Key::parse("workloads/default/web").unwrap()));
    assert_eq!((generations(&view), view.nodes().len()), (vec![2], 0));

    view.update([
        put("workloads/default/web", web(2, "db")),
        delete("staged/t/workloads/default/web"),
    ]);
    view.update([delete("nodes/a"), delete("staged/t/nodes/a"), head(false)]);
    assert_eq!((generations(&view), view.nodes().len()), (vec![2], 0));
}

#[test]
fn dependents_follow_the_current_manifests() {
    let mut view = view();
    let count = |view: &ClusterView| {
        let keys = ["default/db", "default/cache"].map(|key| WorkloadKey::parse(key).unwrap());
        keys.map(|key| view.dependents_of(&key).count())
    };
    view.update([put("workloads/default/web", web(1, "db"))]);
    assert_eq!(count(&view), [1, 0]);
    view.update([put("workloads/default/web", web(2, "cache"))]);
    assert_eq!(count(&view), [0, 1]);
    view.update([delete("workloads/default/web")]);
    assert!(view.dependents.is_empty());
}

#[test]
fn replace_deletes_the_keys_that_the_list_lacks() {
    let mut view = view();
    let report = json!({"workload": "default/web", "removed": true});
    view.update(connected("a"));
    view.update([put("workloads/default/web", web(1, "db")), put("report/a/instances/i", report)]);
    let changed = view.replace([put("nodes/b", json!({}))]);
    assert_eq!(changed.len(), 5);
    assert_eq!((generations(&view), states(&view)), (vec![], vec![NodeState::NeverConnected]));
}

#[test]
fn test_node_is_up_without_a_heartbeat_unless_it_is_cordoned() {
    use NodeState::*;
    let cases = [
        (json!({}), [NeverConnected, Up, Down]),
        (json!({"bypass": true}), [NeverConnected, Up, Down]),
        (json!({"test": true}), [Up, Up, Up]),
        (json!({"test": true, "bypass": true}), [NeverConnected, Up, Down]),
    ];
    for (settings, expected) in cases {
        let mut view = view();
        let steps = [
            vec![put("nodes/a", settings)],
            connected("a").into(),
            vec![delete("report/a/heartbeat")],
        ];
        let found = steps.map(|entries| {
            view.update(entries);
            states(&view)[0]
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn grace_period_delays_down_only_for_nodes_that_were_up() {
    use NodeState::*;
    let mut view = view();
    view.update(["a", "b", "c"].into_iter().flat_map(connected));
    view.update([delete("report/a/heartbeat")]);
    view.begin_grace(BootInstant(60));
    for _ in 0..2 {
        view.replace(["a", "b", "c"].map(|node| connected(node)[1].clone()));
        assert_eq!(states(&view), [Down, Up, Up]);
    }
    view.update(connected("b"));
    assert!(view.end_grace(BootInstant(59)).is_empty());
    assert_eq!(view.end_grace(BootInstant(60)), [Key::parse("report/c/heartbeat").unwrap()].into());
    assert_eq!((states(&view), view.grace_until()), (vec![Down, Up, Down], None));
    view.update([delete("report/b/heartbeat")]);
    assert_eq!(states(&view), [Down; 3]);
}

#[test]
fn grace_period_does_not_keep_a_removed_node() {
    for keys in [["heartbeat", "node"], ["node", "heartbeat"]] {
        let mut view = view();
        view.update(connected("a"));
        view.begin_grace(BootInstant(60));
        view.update(keys.map(|key| delete(&format!("report/a/{key}"))));
        assert_eq!(view.nodes().len(), 0, "{keys:?}");
    }
}

#[test]
fn invalid_or_oversized_report_counts_as_empty() {
    let oversized = json!({"version": "x".repeat(limits::CLUSTER_REPORT_BYTES)});
    for value in [json!("garbage"), oversized] {
        let mut view = view();
        view.update([put("report/a/node", value.clone()), put("report/a/instances/i", value)]);
        let expected = NodeView { report: Some(NodeReport::default()), ..NodeView::default() };
        assert_eq!(Vec::from_iter(view.nodes().values()), [&expected]);
    }
}
