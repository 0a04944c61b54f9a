//! Tests how the leader commits assignments, writes tombstones, repairs allocations, and handles
//! data loss in the cluster store.

use super::*;
use crate::domain::cluster::assignment::{Allocation, Tombstone};
use crate::domain::cluster::desired::{ClusterRegistry, Controls};
use crate::domain::coordinator::admission::{ClusterRequest, NodeEdit, RequestInputs, admit};
use crate::domain::ids::DnsLabel;
use crate::limits;

fn running_web() -> Cluster {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy("web", on("a"), "resources: {memoryReservation: 64Mi}");
    cluster.sync("a");
    cluster
}

fn tombstone(cluster: &Cluster, name: &str) -> Tombstone {
    match cluster.node("a").instances.remove(&cluster.id("a", name)) {
        Some(Instance::Tombstone(tombstone)) => tombstone,
        other => panic!("not a tombstone: {other:?}"),
    }
}

#[test]
fn allocation_and_head_are_written_last() {
    let mut cluster = Cluster::new(&["a", "idle"]);
    cluster.deploy("web", on("a"), "");
    let plan = cluster.plan();
    let [only] = &plan.nodes[..] else { panic!("{plan:?}") };
    let written: Vec<&str> = only.writes.iter().map(|entry| entry.key.as_str()).collect();
    assert!(written[0].starts_with("assign/a/instances/"));
    assert_eq!(written[1..], ["alloc/a", "assign/a/head"]);
    assert_eq!(only.expected, [Entry::absent(&Key::Head(node("a")))]);
    assert_eq!(cluster.plan().nodes.len(), 1, "writes that were not made are planned again");
}

#[test]
fn new_leader_completes_a_change_that_was_abandoned_at_any_write() {
    for written in 0..5 {
        let mut cluster = running_web();
        let before = cluster.head("a");
        cluster.delete("web");
        cluster.deploy("one", on("a"), "resources: {memoryReservation: 8Mi}");
        cluster.deploy("two", on("a"), "");
        let writes = cluster.plan().nodes.remove(0).writes;
        assert_eq!(writes.len(), 5);
        cluster.write(writes.into_iter().take(written));
        assert_eq!(cluster.is_committed("a"), written == 0);

        cluster.leader = Leader::new(&cluster.view);
        for entry in cluster.plan().nodes.remove(0).writes {
            assert_eq!(cluster.head("a"), before);
            cluster.write([entry]);
        }
        assert!(cluster.is_committed("a"));
        assert_eq!(cluster.instances("a"), ["-web", "one", "two"]);
        assert_eq!(cluster.head("a").changes.len(), 2);
        assert_eq!(cluster.node("a").allocation.unwrap().memory_bytes, 72 << 20);
    }
}

#[test]
fn changes_start_at_the_acknowledged_one_and_are_bounded() {
    let mut cluster = running_web();
    let mut all = Vec::new();
    for restarts in 1..100 {
        cluster.edit("web", |record| record.controls.restarts = restarts);
        cluster.settle();
        all.extend(cluster.head("a").changes.pop());
        if restarts == 3 {
            cluster.sync("a");
        }
    }
    let changes = cluster.head("a").changes;
    assert_eq!(changes.len(), limits::CLUSTER_HEAD_CHANGES);
    assert_eq!(changes[..10], all[2..12]);
    assert!(changes.ends_with(&all[90..]));
}

#[test]
fn tombstone_keeps_its_allocation_until_the_removal_is_reported() {
    let mut cluster = running_web();
    cluster.disconnect("a");
    cluster.delete("web");
    cluster.settle();
    assert_eq!(tombstone(&cluster, "web").deletion, Deletion::default());
    assert_eq!(cluster.node("a").allocation.unwrap().memory_bytes, 64 << 20);

    let forced = Deletion { force: true, volumes: true };
    cluster.edit("web", |record| record.deletion = Some(forced));
    cluster.settle();
    assert_eq!(tombstone(&cluster, "web").deletion, forced);

    cluster.connect("a");
    cluster.sync("a");
    assert_eq!((cluster.instances("a").len(), cluster.record("web")), (0, None));
    assert_eq!(cluster.node("a").allocation, Some(Allocation::default()));
    assert!(cluster.is_committed("a"));
}

#[test]
fn instance_of_a_node_that_never_connected_is_dropped_on_condition() {
    let mut cluster = Cluster::new(&[]);
    cluster.deploy("web", on("a"), "");
    cluster.settle();
    cluster.delete("web");
    let expected = cluster.plan().nodes.remove(0).expected;
    assert!(expected.contains(&Entry::absent(&Key::Heartbeat(node("a")))));
    assert!(expected.contains(&Entry::absent(&Key::NodeReport(node("a")))));
    cluster.settle();
    assert_eq!(cluster.view.entries("").map(|(key, _)| key).collect::<Vec<_>>(), ["meta"]);
}

#[test]
fn missing_or_undecodable_values_cause_no_tombstone() {
    for key in [record_key("web"), settings_key("a"), Key::NodeReport(node("a"))] {
        for entry in [Entry::absent(&key), Entry::json(&key, &"garbage")] {
            let mut cluster = Cluster::new(&["a"]);
            let labels: BTreeMap<_, _> = [("site".to_owned(), "oslo".to_owned())].into();
            cluster.edit_settings("a", |settings| settings.labels = labels.clone());
            cluster.deploy(
                "web",
                Some(Placement::Selector { labels, pool: None, replicas: None }),
                "",
            );
            cluster.sync("a");
            cluster.write([entry]);
            assert!(cluster.plan().is_empty(), "{key}");
        }
    }
}

#[test]
fn edit_of_a_node_with_lost_settings_removes_only_what_it_deselects() {
    let site: BTreeMap<_, _> = [("site".to_owned(), "oslo".to_owned())].into();
    let pool = DnsLabel::parse("north").ok();
    let cases = [
        (NodeEdit { bypass: Some(true), ..NodeEdit::default() }, ["pooled", "web"]),
        (NodeEdit { pool: Some(None), ..NodeEdit::default() }, ["-pooled", "web"]),
        (
            NodeEdit { labels: [("site".to_owned(), None)].into(), ..NodeEdit::default() },
            ["-web", "pooled"],
        ),
    ];
    for (edit, expected) in cases {
        let mut cluster = Cluster::new(&["a"]);
        cluster.edit_settings("a", |node| (node.labels, node.pool) = (site.clone(), pool.clone()));
        cluster.deploy(
            "web",
            Some(Placement::Selector { labels: site.clone(), pool: None, replicas: None }),
            "",
        );
        let pooled =
            Placement::Selector { labels: BTreeMap::new(), pool: pool.clone(), replicas: None };
        cluster.deploy("pooled", Some(pooled), "");
        cluster.sync("a");
        cluster.write([Entry::absent(&settings_key("a"))]);

        let request = ClusterRequest::EditNode(node("a"), edit);
        let inputs = RequestInputs { now_ms: 0, seed: [0; 16] };
        let objects = admit(&cluster.view, &request, inputs).unwrap().objects.into_iter();
        cluster.write(objects.map(|(object, value)| Entry { key: object.to_string(), value }));
        cluster.settle();
        assert_eq!(cluster.instances("a"), expected);
    }
}

#[test]
fn garbage_among_a_nodes_keys_is_replaced() {
    let mut cluster = running_web();
    let unknown = Entry { key: "assign/a/other".to_owned(), value: Some(b"1"[..].into()) };
    let instance = Entry::json(&Key::Instance(node("a"), cluster.id("a", "web")), &"garbage");
    cluster.write([unknown, instance]);
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["web"]);
    assert_eq!(cluster.view.entries("assign/").count(), 2);
    assert!(cluster.is_committed("a"));
}

#[test]
fn reports_from_a_lost_history_count_only_after_the_node_accepts_the_store() {
    let mut cluster = running_web();
    let lost = Token::new("lost");
    cluster.delete("web");
    cluster.settle();
    cluster.edit_report("a", |report| report.applied_change = Some(lost.clone()));
    cluster.edit_instance_report("a", "web", |report| report.removed = true);
    cluster.settle();
    assert!(cluster.node("a").needs_confirm());
    assert_eq!(cluster.instances("a"), ["-web"]);

    let last = cluster.head("a").changes.pop();
    cluster.edit_settings("a", |settings| settings.confirmed_change = Some(lost.clone()));
    cluster.settle();
    assert!(cluster.head("a").changes.contains(&lost));
    assert_ne!(cluster.head("a").changes.pop(), last);
    assert_eq!(cluster.instances("a"), ["-web"]);

    cluster.sync("a");
    assert_eq!(cluster.instances("a"), NONE);
}

#[test]
fn confirming_an_empty_store_gives_the_node_a_head() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.edit_report("a", |report| report.applied_change = Some(Token::new("lost")));
    assert!(cluster.plan().is_empty());
    cluster.edit_settings("a", |settings| settings.confirmed_change = Some(Token::new("lost")));
    cluster.settle();
    assert!(cluster.is_committed("a") && !cluster.node("a").needs_confirm());
}

#[test]
fn deletion_leaves_an_unassigned_instance_of_the_same_name_alone() {
    let mut cluster = running_web();
    cluster.delete("web");
    cluster.report_unassigned("a", "web");
    cluster.sync("a");
    assert_eq!((cluster.instances("a").len(), cluster.record("web")), (0, None));
    assert_eq!(cluster.status("web").1, Some(InstanceReason::Unassigned));
}

#[test]
fn only_instances_without_a_workload_are_removed_on_request() {
    let mut cluster = running_web();
    cluster.deploy("orphan", on("a"), "");
    cluster.sync("a");
    cluster.write([Entry::absent(&record_key("orphan"))]);
    let stray = cluster.report_unassigned("a", "old");
    let ids = [stray, cluster.id("a", "orphan"), cluster.id("a", "web"), InstanceId::new("gone")];
    cluster.edit_settings("a", |settings| settings.remove_unassigned = ids.into());
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-old", "-orphan", "web"]);
    assert_eq!(cluster.node("a").settings, Some(NodeSettings::default()));
}

#[test]
fn workload_with_a_new_uid_gets_a_new_instance_id_and_no_tombstone() {
    let mut cluster = running_web();
    let old = cluster.id("a", "web");
    cluster.edit("web", |record| record.uid = Uid::new("other"));
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["web"]);
    assert_ne!(cluster.id("a", "web"), old);
}

#[test]
fn removed_node_keeps_only_what_is_placed_on_it_by_name() {
    let mut cluster = running_web();
    cluster.deploy("agent", everywhere(), "");
    cluster.deploy("old", on("a"), "");
    cluster.sync("a");
    cluster.delete("old");
    cluster.disconnect("a");
    cluster.settle();
    cluster.write([Entry::absent(&Key::NodeReport(node("a")))]);
    cluster.settle();
    assert_eq!((cluster.instances("a"), cluster.record("old")), (vec!["web".to_owned()], None));
}

#[test]
fn repair_derives_the_allocation_without_a_new_change() {
    let mut cluster = running_web();
    let before = cluster.node("a");
    cluster.put(&Key::Allocation(node("a")), &Allocation::default());
    cluster.put(&Key::Repair(node("a")), &Token::new("request"));
    cluster.settle();
    assert_eq!(cluster.node("a"), before);
    assert_eq!(cluster.view.entries("repair/").count(), 0);
}

#[test]
fn node_controls_apply_to_their_node_and_end_with_its_instance() {
    let mut cluster = running_web();
    let controls = Controls { restarts: 1, ..Controls::default() };
    cluster.edit("web", |record| record.node_controls = [(node("a"), controls)].into());
    cluster.settle();
    assert_eq!(cluster.assignment("a", "web").controls, controls);

    cluster.edit("web", |record| record.placement = on("b"));
    cluster.sync("a");
    assert_eq!(cluster.assignment("b", "web").controls, Controls::default());
    assert!(cluster.record("web").unwrap().node_controls.is_empty());
}

#[test]
fn registry_is_copied_only_into_assignments_that_pull_from_it() {
    let mut cluster = running_web();
    cluster.deploy_image("private", on("a"), "registry.example/app:1", "");
    cluster.settle();
    let (name, host) = (DnsLabel::parse("own").unwrap(), "registry.example".to_owned());
    let registry = ClusterRegistry { name, host, login: None, ca: None, insecure: true };
    cluster.put(&Key::Object(ObjectKey::Registry(registry.name.clone())), &registry);
    cluster.settle();
    assert_eq!(cluster.assignment("a", "private").registry, Some(registry));
    assert_eq!(cluster.assignment("a", "web").registry, None);
}
