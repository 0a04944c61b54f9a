//! The scheduler's filters, changes of placement, and one-off jobs.

use super::*;
use crate::domain::cluster::coordination::ApplyHead;
use crate::domain::cluster::desired::OneOff;
use crate::domain::coordinator::scheduler::{Mismatch, NotScheduled};
use crate::domain::ids::DnsLabel;
use crate::limits;

const PORT_80: &str = "ports: ['80:80']";
const PORT_81: &str = "ports: ['81:80']";

fn unfit(mismatch: Mismatch) -> Option<InstanceReason> {
    Some(InstanceReason::NotScheduled(NotScheduled::NoNodeFits([(mismatch, 1)].into())))
}

fn run(cluster: &mut Cluster, name: &str, auto_remove: bool) {
    cluster.deploy(name, everywhere(), "restart: {policy: never}");
    cluster.edit(name, |record| record.one_off = Some(OneOff { auto_remove, ..OneOff::default() }));
}

#[test]
fn selector_follows_labels_and_pool() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let labels: BTreeMap<_, _> = [("site".to_owned(), "oslo".to_owned())].into();
    let pool = DnsLabel::parse("edge").ok();
    cluster.edit_settings("a", |node| (node.labels, node.pool) = (labels.clone(), pool.clone()));
    cluster.edit_settings("b", |node| node.labels = labels.clone());
    cluster.edit_settings("c", |node| node.pool = pool.clone());
    cluster.deploy(
        "web",
        Some(Placement::Selector { labels, pool: pool.clone(), replicas: None }),
        "",
    );
    cluster.settle();
    assert_eq!(["a", "b", "c"].map(|name| cluster.instances(name).len()), [1, 0, 0]);

    cluster.edit_settings("a", |node| node.labels.clear());
    cluster.edit_settings("b", |node| node.pool = pool);
    cluster.settle();
    assert_eq!([cluster.instances("a"), cluster.instances("b")], [["-web"], ["web"]]);
}

#[test]
fn node_without_settings_loses_an_instance_only_to_a_changed_placement() {
    let mut cluster = Cluster::new(&["a"]);
    let labels: BTreeMap<_, _> = [("site".to_owned(), "oslo".to_owned())].into();
    let in_oslo = Some(Placement::Selector { labels: labels.clone(), pool: None, replicas: None });
    cluster.edit_settings("a", |node| node.labels = labels);
    cluster.deploy("kept", on("a"), "");
    cluster.deploy("moved", on("a"), "");
    cluster.sync("a");
    cluster.deploy("kept", in_oslo.clone(), "");
    cluster.sync("a");
    cluster.write([Entry::absent(&settings_key("a"))]);
    cluster.deploy_image("kept", in_oslo.clone(), "image:2", "");
    cluster.deploy("moved", in_oslo, "");
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-moved", "kept"]);
}

#[test]
fn each_filter_rejects_a_new_placement() {
    let cases = [
        ("platform: linux/amd64", "platform: linux/arm64", Mismatch::Architecture),
        ("", "log: {driver: k8s-file}", Mismatch::Engine),
        (PORT_80, PORT_80, Mismatch::HostPort),
        (
            "resources: {memoryReservation: 768Mi}",
            "resources: {memoryReservation: 8Mi}",
            Mismatch::Memory,
        ),
        (
            "resources: {cpus: 3, cpuBind: true}",
            "resources: {cpus: 1, cpuBind: true}",
            Mismatch::Cpus,
        ),
        ("resources: {cpus: 4}", "resources: {cpus: 5}", Mismatch::Cpus),
        ("resources: {gpus: 2}", "resources: {gpus: 1}", Mismatch::Gpus),
        ("resources: {storage: 1Gi}", "resources: {storage: 1Mi}", Mismatch::Storage),
    ];
    for (fitting, excessive, mismatch) in cases {
        let mut cluster = Cluster::new(&["a"]);
        cluster.edit_report("a", |report| report.other_sources.memory_bytes = 256 << 20);
        cluster.deploy("first", on("a"), fitting);
        cluster.deploy("second", on("a"), excessive);
        cluster.settle();
        assert_eq!(cluster.instances("a"), ["first"], "{excessive}");
        assert_eq!(cluster.status("second"), ("NotScheduled".to_owned(), unfit(mismatch)));
    }
}

#[test]
fn not_scheduled_counts_nodes_by_reason() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.edit_report("a", |report| report.memory_bytes = 0);
    cluster.edit_report("b", |report| report.other_sources.memory_bytes = u64::MAX);
    cluster.edit_settings("c", |node| node.bypass = true);
    cluster.deploy("web", everywhere(), "resources: {memoryReservation: 8Mi}");
    cluster.deploy("unplaced", None, "");
    cluster.settle();
    let reason = cluster.status("web").1.unwrap();
    assert_eq!(reason.to_string(), "2 nodes lack memory, 1 node is cordoned");
    let no_placement = InstanceReason::NotScheduled(NotScheduled::NoPlacement);
    assert_eq!(cluster.status("unplaced").1, Some(no_placement));

    cluster.edit_settings("c", |node| node.bypass = false);
    assert_eq!(cluster.status("web").1, Some(InstanceReason::WaitingForLeader));
}

#[test]
fn filters_do_not_apply_to_existing_instances() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy("web", everywhere(), "");
    cluster.sync("a");
    cluster.edit_settings("a", |node| node.bypass = true);
    cluster.deploy("web", everywhere(), "resources: {memoryReservation: 2Gi}");
    cluster.settle();
    cluster.disconnect("a");
    cluster.settle();
    assert_eq!(cluster.assignment("a", "web").generation, 2);
}

#[test]
fn only_a_selector_needs_the_node_to_be_up() {
    let mut cluster = Cluster::new(&["down", "joining"]);
    cluster.disconnect("down");
    cluster.write([Entry::absent(&Key::NodeReport(node("joining")))]);
    cluster.edit_settings("test", |node| node.test = true);
    cluster.deploy("agent", everywhere(), "");
    cluster.deploy("one", on("down"), "");
    cluster.deploy("two", on("new"), "");
    cluster.settle();
    let placed = ["down", "new", "test"].map(|name| cluster.instances(name));
    assert_eq!(placed, [["one"], ["two"], ["agent"]]);
    assert_eq!(cluster.instances("joining"), NONE);
    assert_eq!(cluster.status("one").0, "AgentDisconnected");
    assert_eq!(cluster.status("two").0, "Pending(Initial)");

    cluster.connect("joining");
    cluster.settle();
    assert_eq!(cluster.instances("joining"), ["agent"]);
}

#[test]
fn tombstone_keeps_its_port_from_other_workloads_only() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy("web", on("a"), PORT_80);
    cluster.sync("a");
    cluster.delete("web");
    cluster.deploy("other", on("a"), PORT_80);
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-web"]);

    cluster.edit("web", |record| record.deletion = None);
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-web", "web"]);
}

#[test]
fn port_that_an_update_frees_is_reused_in_the_same_change() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy("web", on("a"), PORT_80);
    cluster.sync("a");
    cluster.deploy("web", on("a"), PORT_81);
    cluster.deploy("proxy", on("a"), PORT_80);
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["proxy", "web"]);
    assert_eq!(cluster.head("a").changes.len(), 2);
}

#[test]
fn workloads_with_one_port_swap_their_nodes() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("one", on("a"), PORT_80);
    cluster.deploy("two", on("b"), PORT_80);
    cluster.sync_all();
    cluster.deploy("one", on("b"), PORT_80);
    cluster.deploy("two", on("a"), PORT_80);
    cluster.sync_all();
    assert_eq!([cluster.instances("a"), cluster.instances("b")], [["two"], ["one"]]);
}

#[test]
fn jobs_go_to_the_least_allocated_nodes_and_stay_there() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.deploy("big", on("a"), "resources: {memoryReservation: 512Mi}");
    cluster.settle();
    run(&mut cluster, "one", false);
    run(&mut cluster, "two", false);
    cluster.settle();
    cluster.disconnect("b");
    cluster.connect("d");
    cluster.settle();
    assert_eq!(["a", "b", "c"].map(|name| cluster.instances(name)), [["big"], ["one"], ["two"]]);
    assert_eq!(cluster.instances("d"), NONE);
}

#[test]
fn job_waits_for_a_node_and_for_a_staged_apply() {
    let mut cluster = Cluster::new(&[]);
    run(&mut cluster, "job", false);
    cluster.settle();
    let head = ApplyHead { apply: Token::new("apply"), revision: 1, staged: true };
    cluster.put(&Key::ApplyHead, &head);
    cluster.connect("a");
    assert!(cluster.plan().is_empty());
    cluster.put(&Key::ApplyHead, &ApplyHead { staged: false, ..head });
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["job"]);
}

#[test]
fn finished_job_is_removed_after_its_retention_if_requested() {
    let mut cluster = Cluster::new(&["a"]);
    run(&mut cluster, "kept", false);
    run(&mut cluster, "removed", true);
    cluster.sync("a");
    assert_eq!(cluster.plan().deadline, None);
    cluster.succeed("a", "kept");
    cluster.succeed("a", "removed");
    let deadline = cluster.now + Millis(limits::ONE_OFF_RETENTION_MS);
    cluster.now = deadline - Millis(1);
    assert_eq!(cluster.plan(), Plan { deadline: Some(deadline), ..Plan::default() });
    cluster.now = deadline;
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-removed", "kept"]);
}

#[test]
fn abandoned_job_loses_its_volumes_only_if_the_user_asked_for_removal() {
    for auto_remove in [false, true] {
        let mut cluster = Cluster::new(&["a"]);
        run(&mut cluster, "job", auto_remove);
        cluster.edit("job", |job| job.one_off.as_mut().unwrap().abandoned = true);
        cluster.sync("a");
        cluster.succeed("a", "job");
        cluster.now = cluster.now + Millis(limits::ONE_OFF_RETENTION_MS);
        cluster.settle();
        let expected = Deletion { force: false, volumes: auto_remove };
        assert_eq!(cluster.record("job").unwrap().deletion, Some(expected));
    }
}
