//! The status and resources that coordinators derive from what the leader and the nodes wrote.

use super::*;
use crate::domain::cluster::assignment::Allocation;
use crate::domain::coordinator::resources::{Difference, node_resources, pool_resources};
use crate::domain::coordinator::status::ClusterCondition;
use crate::domain::ids::DnsLabel;
use crate::domain::report::AssignmentRejection;

#[test]
fn state_follows_an_instance_from_assignment_to_removal() {
    use InstanceReason::*;
    let mut cluster = Cluster::new(&["a"]);
    let check = |cluster: &mut Cluster, state: &str, reason| {
        cluster.settle();
        assert_eq!(cluster.status("web"), (state.to_owned(), reason));
        let one = status::instance(&cluster.view, &node("a"), &cluster.id("a", "web"));
        assert_eq!(Vec::from_iter(one), status::instances(&cluster.view));
    };
    cluster.deploy("web", on("a"), "");
    check(&mut cluster, "Pending(Initial)", Some(WaitingForNode));
    cluster.sync("a");
    check(&mut cluster, "Running(Ok)", None);
    cluster.edit_settings("a", |node| node.bypass = true);
    check(&mut cluster, "Running(Ok)", None);
    cluster.disconnect("a");
    check(&mut cluster, "AgentDisconnected", Some(AgentDisconnected));
    cluster.connect("a");
    cluster.delete("web");
    check(&mut cluster, "Stopping(RequestedAtRuntime)", Some(Removing));
    cluster.edit_report("a", |report| report.applied_change = Some(Token::new("lost")));
    check(&mut cluster, "Running(Ok)", Some(NeedsConfirm));
    cluster.sync("a");
    assert_eq!(status::instances(&cluster.view), []);
}

#[test]
fn rejection_is_shown_until_the_next_generation() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy("web", on("a"), "");
    cluster.sync("a");
    let rejection = AssignmentRejection { generation: 1, message: "no".to_owned() };
    cluster.edit_instance_report("a", "web", |report| {
        (report.status, report.rejection) = (None, Some(rejection.clone()));
    });
    let rejected = Some(InstanceReason::Rejected(rejection));
    assert_eq!(cluster.status("web"), ("Pending(StartingFailed)".to_owned(), rejected));
    cluster.deploy_image("web", on("a"), "image:2", "");
    assert_eq!(cluster.status("web").1, Some(InstanceReason::WaitingForNode));
}

#[test]
fn most_nodes_down_needs_more_than_half_of_at_least_three() {
    for (total, down, is_raised) in [(2, 2, false), (3, 1, false), (3, 2, true), (4, 2, false)] {
        let names = &["a", "b", "c", "d"][..total];
        let mut cluster = Cluster::new(names);
        cluster.edit_settings("never-connected", |_| {});
        names[..down].iter().for_each(|name| cluster.disconnect(name));
        let expected = is_raised.then_some(ClusterCondition::MostNodesDown { down, total });
        assert_eq!(status::conditions(&cluster.view), Vec::from_iter(expected));
    }
}

#[test]
fn conditions_name_unconfirmed_nodes_and_unreadable_objects() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.edit_report("b", |report| report.applied_change = Some(Token::new("lost")));
    cluster.deploy("valid", None, "");
    cluster.put(&record_key("web"), &"garbage");
    let expected = [
        ClusterCondition::NodesNeedConfirm(vec![node("b")]),
        ClusterCondition::UnreadableObjects(vec![ObjectKey::Workload(key("web"))]),
    ];
    assert_eq!(status::conditions(&cluster.view), expected);
}

#[test]
fn resources_list_differences_between_allocation_assignments_and_reports() {
    let mut cluster = Cluster::new(&["a", "b"]);
    let pool = DnsLabel::parse("edge").unwrap();
    cluster.edit_settings("a", |node| node.pool = Some(pool.clone()));
    let spec = "ports: ['80:80'], resources: {memoryReservation: 8Mi, cpus: 1, cpuBind: true}";
    cluster.deploy("web", on("a"), spec);
    cluster.sync("a");
    assert_eq!(pool_resources(&cluster.view, &pool)[0].differences, []);

    cluster.deploy_image("web", on("a"), "image:2", spec);
    cluster.deploy("new", on("a"), "");
    cluster.settle();
    cluster.report_unassigned("a", "old");
    cluster.put(&Key::Allocation(node("a")), &Allocation::default());
    let [resources] = &pool_resources(&cluster.view, &pool)[..] else { panic!("not one node") };
    let expected = [
        Difference::Memory { stored: 0, assigned: 8 << 20 },
        Difference::BoundCpus { stored: 0, assigned: 1_000 },
        Difference::Ports,
        Difference::Outdated { workload: key("web"), assigned: 2, reported: 1 },
        Difference::Missing(key("new")),
        Difference::Unassigned(key("old")),
    ];
    assert_eq!(resources.differences, expected);
    let summary = status::nodes(&cluster.view)[0];
    assert_eq!((summary.assignments, summary.tombstones, summary.unassigned), (2, 0, 1));

    cluster.deploy("early", on("never-connected"), "");
    cluster.settle();
    assert_eq!(node_resources(&cluster.view, &node("never-connected")).unwrap().differences, []);
}
