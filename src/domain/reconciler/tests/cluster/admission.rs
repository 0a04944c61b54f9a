//! Tests that a node rejects only the assignments that it cannot run, and reconsiders them later.

use super::*;
use crate::limits::MAX_WORKLOADS;

fn with_memory(name: &str, mebibytes: u64) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.resources.memory_reservation_bytes = Some(mebibytes << 20))
}

#[test]
fn only_offending_assignments_are_rejected() {
    let (mut world, mut cluster) = node_with(&[]);
    world.apply(&[&plain("name"), &with_port("holder", 80), &dependent("local", "cycle")]);
    let cpus = workload("cpus", |spec| spec.resources.cpus_milli = Some(65_000));
    cluster.assign(&plain("name")).assign(&with_port("port", 80)).assign(&cpus);
    cluster.assign(&dependent("cycle", "local")).assign(&with_memory("memory", 1_000));
    cluster.assign_invalid("invalid").assign(&with_memory("good", 100));
    cluster.assign_as("twin", &plain("good")).send(&mut world);
    assert_eq!(world.rejected(), ["cpus", "cycle", "invalid", "memory", "name", "port", "twin"]);
    assert_eq!(world.report("port").status, None);
    assert!(world.report("port").rejection.unwrap().message.contains("default/holder"));
    assert_eq!((world.state("good"), world.store.durable.rows.len()), (State::RunningOk, 4));
    assert_eq!(world.node_report().applied_change.as_ref(), cluster.head().changes.last());
}

#[test]
fn rejected_assignment_is_applied_once_the_conflict_is_gone() {
    let (mut world, mut cluster) = node_with(&[]);
    let job = workload("job", |spec| {
        spec.ports = vec![tcp_port(80)];
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&plain("name"), &job]);
    cluster.assign(&plain("name")).assign(&with_port("port", 80)).send(&mut world);
    world.request_action("name", WorkloadAction::Remove);
    assert_eq!(world.rejected(), ["port"]);
    world.exit("job", 0);
    assert_eq!(world.rejected(), [""; 0]);
    assert_eq!([world.state("name"), world.state("port")], [State::RunningOk; 2]);
}

#[test]
fn rejected_update_keeps_the_old_version_under_the_operators_control() {
    for is_invalid in [false, true] {
        let (mut world, mut cluster) = node_with(&[&plain("web")]);
        match is_invalid {
            true => cluster.assign_invalid("web").send(&mut world),
            false => cluster.assign(&with_memory("web", 2_000)).send(&mut world),
        }
        assert_eq!(world.report("web").rejection.unwrap().generation, 2);
        let status = world.reported("web");
        assert_eq!((status.generation, status.state.as_str()), (1, "Running(Ok)"));
        assert_eq!(status.met, [Condition::Running, Condition::Started].into());
        cluster.control("web", |it| it.stopped = true).send(&mut world);
        assert_eq!((world.state("web"), world.reported("web").generation), (State::StoppedOk, 1));
    }
}

#[test]
fn applied_manifest_is_not_rejected_when_it_can_no_longer_be_resolved() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    cluster.0.assignments.get_mut(&id("web")).unwrap().manifest = Err("no such file".to_owned());
    cluster.send(&mut world);
    assert_eq!(world.rejected(), [""; 0]);
}

#[test]
fn workloads_swap_ports_although_another_assignment_is_rejected() {
    let (mut world, mut cluster) = node_with(&[&with_port("a", 80), &with_port("b", 81)]);
    cluster.assign(&with_port("a", 81)).assign(&with_port("b", 80));
    // A workload of the same application would be part of the release.
    let mut large = (*with_memory("large", 2_000)).clone();
    large.key.application = DnsLabel::parse("other").unwrap();
    cluster.assign(&Arc::new(large)).send(&mut world);
    assert_eq!(world.rejected(), ["large"]);
    assert_eq!([world.reported("a").generation, world.reported("b").generation], [2, 2]);
}

#[test]
fn start_is_rejected_while_another_workload_has_the_port() {
    let (mut world, mut cluster) = node_with(&[&with_port("web", 80)]);
    cluster.control("web", |it| it.stopped = true).send(&mut world);
    world.apply(&[&with_port("local", 80)]);
    cluster.control("web", |it| (it.stopped, it.starts) = (false, 1)).send(&mut world);
    assert_eq!((world.rejected(), world.state("web")), (vec!["web".to_owned()], State::StoppedOk));
    world.request_action("local", WorkloadAction::Stop);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn assignments_beyond_the_workload_limit_are_rejected() {
    let mut world = World::unconnected(Store::new(), Default::default());
    let mut cluster = Cluster::new("a");
    for number in 0..=MAX_WORKLOADS {
        cluster.assign(&plain(&format!("w{number}")));
    }
    cluster.send(&mut world);
    assert_eq!(world.status.cluster.rejections.len(), 1);
    assert_eq!(world.store.durable.rows.len(), MAX_WORKLOADS);
}
